//! Publications and replication slots: who wants which changes, and how far they have read.

use common::definitions::Stored;
use common::ids::{CatalogVersion, Oid, Timestamp};
use serde::{Deserialize, Serialize};

use crate::objects::{Column, Generated};

/// Replication slots of a cluster, without those of views.
pub const SLOTS_MAX: usize = 100;

/// A publication. The tables that it names have a [`Published`].
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Publication {
    pub oid: Oid,
    pub database: Oid,
    pub name: String,
    pub has_all_tables: bool,
    /// Each with its oid in `pg_publication_namespace`. A schema may have been dropped.
    pub schemas: Vec<(Oid, Oid)>,
    pub actions: Actions,
    /// A partition's changes are sent as those of its highest published ancestor.
    pub is_via_root: bool,
    /// Whether a table without a column list is sent with its stored generated columns.
    #[serde(default)]
    pub sends_generated: bool,
}

/// The kinds of change that are published.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Actions {
    pub insert: bool,
    pub update: bool,
    pub delete: bool,
    pub truncate: bool,
}

/// A table's entry in a publication.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Published {
    /// In `pg_publication_rel`.
    pub oid: Oid,
    pub publication: Oid,
    /// By attnum; `None` for all.
    pub columns: Option<Vec<i16>>,
    /// The row filter.
    pub filter: Option<Stored>,
}

/// A point between two commits.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Position {
    /// The commits up to this timestamp are before it.
    pub at: Timestamp,
    pub lsn: u64,
}

/// What reads a slot.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Consumer {
    PgOutput,
    TestDecoding,
    /// The maintenance of this materialized view.
    View(Oid),
}

/// A replication slot. Groups keep the changes after its `restart`.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Slot {
    pub name: String,
    pub database: Oid,
    pub consumer: Consumer,
    /// The version that created it, which no other slot of its name has.
    pub created: CatalogVersion,
    /// The session that uses it, which may have ended without saying so.
    pub pid: Option<i32>,
    /// It ends with that session.
    pub is_temporary: bool,
    /// Whether it has reached its consistent point. Until then it ends with its session too.
    pub is_ready: bool,
    /// Changes that it needs are gone.
    pub is_lost: bool,
    pub restart: Position,
    /// The consumer has all commits that begin below this LSN. Not below that of `restart`.
    pub confirmed: u64,
}

/// A group that may have a part of the stream.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct StreamMember {
    pub joined: CatalogVersion,
}

impl Publication {
    /// Whether it sends a column of a table, which has this entry.
    pub fn sends(&self, entry: Option<&Published>, column: &Column) -> bool {
        match entry.and_then(|entry| entry.columns.as_ref()) {
            Some(listed) => listed.contains(&column.attnum),
            None if column.generated == Some(Generated::Stored) => {
                self.sends_generated && !column.is_virtual
            }
            None => true,
        }
    }
}

impl Consumer {
    /// The name of its output plugin; `None` for one inside the server.
    pub fn plugin(self) -> Option<&'static str> {
        match self {
            Self::PgOutput => Some("pgoutput"),
            Self::TestDecoding => Some("test_decoding"),
            Self::View(_) => None,
        }
    }
}

impl Slot {
    /// The name of a view's slot. No user's slot has a space in its name.
    pub fn name_for(view: Oid) -> String {
        format!("view {view}")
    }

    /// Whether it is dropped when the session that has it ends.
    pub fn ends_with_session(&self) -> bool {
        self.is_temporary || !self.is_ready
    }
}
