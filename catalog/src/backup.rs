//! The catalog's part in backups and restores.
//!
//! A backup begins by placing a [`Hold`]. The version that has it is the backup's moment, and the
//! backup gets an [`Image`] of that version. While there is a hold, the catalog stores a
//! [`Revision`] with each change. An incremental backup gets the revisions since the hold of the
//! one before, so it knows the schema at every moment in between.
//!
//! Neither has anything that belongs to the machines: workers, groups, plans, the cluster's
//! settings, replication slots, or uncommitted schema changes.

pub mod tenancy;
pub mod text_form;

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use common::ids::{CatalogVersion, Oid, RelationId, Timestamp};
use common::msgpack;
use rpc::identity::ClusterId;
use rpc::maintenance_api::{Exported, Versions};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use self::tenancy::Tenancy;
use crate::error::CatalogError;
use crate::objects::backups::{Hold, Restore};
use crate::objects::subscriptions::Subscription;
use crate::objects::{Enforcement, IndexState, PartitionMap, Sequence, Table};
use crate::oracle::diary::ClockNote;
use crate::sequences::SequenceState;
use crate::state::CatalogState;
use crate::state::changes::Change;
use crate::state::delta::{Delta, Entry};

/// The application name of the only sessions that a cluster admits while it is restored.
pub const RESTORE_APPLICATION: &str = "partita restore";
/// The kinds of entries that belong to one cluster's machines.
const OF_MACHINES: [&str; 13] = [
    "worker",
    "group",
    "settings",
    "coordinator",
    "plan",
    "steps",
    "handover",
    "former",
    "hold",
    "restore",
    "dropped",
    "slot",
    "stream_member",
];

/// What the command line asks of a coordinator, through `partita.backup_call`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Request {
    Catalog(Call),
    Read(Versions),
    /// Writes rows of a restore, as keys and values.
    Write {
        relation: RelationId,
        rows: Vec<(Bytes, Bytes)>,
    },
    /// Describes the tables that are co-located with this one.
    Tenancy(Oid),
}

/// What is asked of the catalog. Each can be repeated.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Call {
    /// Takes a hold for so many seconds. The answer has the history since the hold `after`, if
    /// that is still there.
    Begin { name: String, location: String, seconds: u64, after: Option<String> },
    /// Lets a hold last so many seconds from now; 0 ends it.
    Keep { name: String, seconds: u64 },
    /// Where a key space was when it was dropped.
    LastMap(RelationId),
    /// Puts the objects into a new cluster, unless that restore has begun already. `ids` and `at`
    /// are what the counters must pass.
    BeginRestore { name: String, objects: Vec<Entry>, ids: u64, at: Timestamp },
    /// Notes how far the restore is; `None` ends it.
    GoOn { name: String, reached: Option<(RelationId, Bytes)> },
}

/// The answer to a [`Request`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Reply {
    Done,
    Begun {
        image: Box<Image>,
        history: Option<Vec<Revision>>,
    },
    /// Whether the hold was still there.
    Kept(bool),
    /// With the time of the drop.
    LastMap(Option<(PartitionMap, Timestamp)>),
    Restoring(Restore),
    Rows(Exported),
    /// The key space was dropped at that time, and a group that had its rows is gone.
    Lost(Timestamp),
    Tenancy(Tenancy),
}

/// The catalog at a backup's moment.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Image {
    pub cluster: ClusterId,
    pub hold: Hold,
    /// The catalog's clock at that moment, in microseconds since 1970 UTC.
    pub micros: i64,
    pub objects: Vec<Entry>,
    /// Read after the moment, so no value that was in use then is beyond them.
    #[serde(rename = "stands")]
    pub sequence_states: Vec<(Oid, SequenceState)>,
    /// No object id is as high.
    pub ids: u64,
}

/// One change of the catalog.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Revision {
    pub at: Timestamp,
    pub entries: Vec<Entry>,
    /// Whether a transaction may from now on have committed its rows, and not yet its schema
    /// changes.
    pub is_preparing: bool,
    /// Where the sequences stood that it changes or drops.
    #[serde(rename = "stands")]
    pub sequence_states: Vec<(Oid, SequenceState)>,
    pub dropped_maps: Vec<PartitionMap>,
    /// Since the last revision: clock readings with the last timestamp at each, where the oracle
    /// was ahead of the clock, as it is after a failover.
    pub readings: Vec<(i64, Timestamp)>,
    /// Absent if a catalog of protocol 16 or earlier has written the revision.
    #[serde(default)]
    pub clock: Option<ClockNote>,
}

/// As calls and answers travel.
pub fn encode(value: &impl Serialize) -> Bytes {
    rmp_serde::to_vec_named(value).expect("plain data always serialises").into()
}

/// Reads what [`encode`] wrote.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CatalogError> {
    Ok(msgpack::decode(bytes)?)
}

/// Gives each message one encoder and one decoder. Generic ones would be compiled again in each
/// crate that calls them.
macro_rules! messages {
    ($($message:ident),*) => {$(
        impl $message {
            /// Returns the message as it is sent.
            pub fn encode(&self) -> Bytes {
                encode(self)
            }

            /// Reads what [`Self::encode`] wrote.
            pub fn decode(bytes: &[u8]) -> Result<Self, CatalogError> {
                decode(bytes)
            }
        }
    )*};
}

messages!(Request, Call, Reply);

/// The entries that a backup keeps.
pub(crate) fn objects(delta: Delta) -> Vec<Entry> {
    let is_kept = |entry: &Entry| {
        entry.key.split_once('/').is_some_and(|(kind, _)| !OF_MACHINES.contains(&kind))
    };
    delta.entries.into_iter().filter(is_kept).collect()
}

/// The state that consists of these objects.
pub fn state_of(objects: &[Entry]) -> Result<CatalogState, CatalogError> {
    CatalogState::from_snapshot(&delta(CatalogVersion(0), objects))
}

/// Returns the state that consists of these objects, without the temporary ones.
pub fn permanent_state_of(objects: &[Entry]) -> Result<CatalogState, CatalogError> {
    let state = state_of(objects)?;
    state.apply(&state.abandoned(|_| false), Timestamp::MIN)
}

fn delta(from: CatalogVersion, entries: &[Entry]) -> Delta {
    let version = CatalogVersion(from.0 + 1);
    Delta {
        from,
        version,
        schema_version: version,
        made_at: Timestamp::MIN,
        entries: entries.to_vec(),
    }
}

impl Revision {
    /// The state after it.
    pub fn apply(&self, state: &CatalogState) -> Result<CatalogState, CatalogError> {
        state.with_delta(&delta(state.version(), &self.entries))
    }

    /// The tables that it creates or changes, or whose indexes it does, in the state after it.
    pub fn tables(&self, state: &CatalogState) -> impl Iterator<Item = Arc<Table>> {
        self.entries.iter().filter_map(|entry| match entry.key.split_once('/')? {
            ("table", oid) => state.table(Oid(oid.parse().ok()?)),
            ("index", oid) => state.table(state.index(Oid(oid.parse().ok()?))?.table),
            _ => None,
        })
    }
}

/// The key spaces of a table that a backup copies: its rows, and its synchronous global indexes.
/// The other indexes are built from the rows.
pub fn copied<'a>(
    state: &'a CatalogState,
    table: &'a Table,
) -> impl Iterator<Item = RelationId> + 'a {
    let is_temporary = state.schema(table.schema).is_none_or(|schema| schema.owner.is_some());
    let indexes = state
        .indexes_of(table)
        .filter(|index| index.state == IndexState::Ready && !index.is_asynchronous());
    let storages = std::iter::once(table.storage).chain(indexes.map(|index| index.storage));
    storages.filter(move |storage| !is_temporary && state.partition_map(*storage).is_some())
}

/// What is restored of a state: its objects without unfinished indexes, and the key spaces to
/// fill. Temporary tables stay empty. `sequence_state` finds where a sequence stood.
pub fn restored(
    state: &CatalogState,
    sequence_state: impl Fn(Oid) -> Option<SequenceState>,
) -> Result<(Vec<Entry>, BTreeSet<RelationId>), CatalogError> {
    let state = state.apply(&state.temporary_schemas_restored(), Timestamp::MIN)?;
    let mut changes = Vec::new();
    for table in state.tables() {
        let unfinished: Vec<Oid> = state
            .indexes_of(table)
            .filter(|index| index.state == IndexState::Building)
            .map(|index| index.oid)
            .collect();
        if !unfinished.is_empty() {
            let mut table = Table::clone(table);
            table.uniques.retain(|key| {
                !matches!(key.enforced_by, Enforcement::Index(index)
                if unfinished.contains(&index))
            });
            table.forget_key_checks();
            changes.extend(
                [Change::AlterTable(table)]
                    .into_iter()
                    .chain(unfinished.into_iter().map(Change::DropIndex)),
            );
        }
    }
    for sequence in state.contents().sequences.values() {
        let position = sequence_state(sequence.oid)
            .unwrap_or_else(|| SequenceState::first(sequence))
            .brought_up_to(sequence)
            .position;
        changes.push(Change::PutSequence(Sequence::clone(sequence).restarted(position)));
    }
    // The slot may still be the original's.
    changes.extend(state.subscriptions().map(|original| {
        let detached =
            Subscription { is_enabled: false, slot: None, ..Subscription::clone(original) };
        Change::PutSubscription(Box::new(detached))
    }));
    let state = state.apply(&changes, Timestamp::MIN)?;
    Ok((
        objects(state.snapshot()),
        state.tables().flat_map(|table| copied(&state, table)).collect(),
    ))
}
