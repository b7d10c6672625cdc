//! Databases, and the three that every cluster starts with.

use std::sync::Arc;

use common::collations::{Collation, CollationDefinition};
use common::ids::Oid;
use serde::{Deserialize, Serialize};

use crate::objects::placements::Placement;

/// The database that is there from the beginning, with PostgreSQL's oid; so are the next two.
pub const POSTGRES: Oid = Oid(5);

/// What a new database is made of, unless something else is named.
pub const TEMPLATE1: Oid = Oid(1);

/// The same, and nobody may change it.
pub const TEMPLATE0: Oid = Oid(4);

/// The order of texts in a new cluster's databases: that of code points.
pub const FIRST_COLLATE: &str = "C";

/// What their letters are.
pub const FIRST_CTYPE: &str = "C.UTF-8";

/// What [`Database::connection_limit`] is while a database is being dropped: nobody may connect any
/// more.
pub const BEING_DROPPED: i32 = -2;

/// A database.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Database {
    pub oid: Oid,
    pub name: String,
    /// The name of a role.
    pub owner: String,
    /// Whether everybody who may make databases may copy it.
    pub is_template: bool,
    pub allows_connections: bool,
    /// Sessions at once; -1 for as many as come, [`BEING_DROPPED`] for a database whose end has
    /// begun.
    pub connection_limit: i32,
    /// The operating system's locale that sorts texts, unless there is an `icu_locale`.
    pub collate: String,
    pub ctype: String,
    pub comment: Option<String>,
    /// What ALTER DATABASE … SET gives each new session, by name.
    pub settings: Vec<(String, String)>,
    /// Of a database whose locale provider is ICU.
    #[serde(default)]
    pub icu_locale: Option<String>,
    /// That of its new tables.
    #[serde(default)]
    pub placement: Option<Arc<Placement>>,
}

impl Database {
    /// One without anything special.
    pub fn new(oid: Oid, name: &str, owner: &str) -> Self {
        Self {
            oid,
            name: name.to_owned(),
            owner: owner.to_owned(),
            is_template: false,
            allows_connections: true,
            connection_limit: -1,
            collate: FIRST_COLLATE.to_owned(),
            ctype: FIRST_CTYPE.to_owned(),
            comment: None,
            settings: Vec::new(),
            icu_locale: None,
            placement: None,
        }
    }

    /// Its collation, unless it sorts by code points.
    pub fn collation(&self) -> Option<Collation> {
        CollationDefinition::of_database(&self.collate, self.icu_locale.as_deref())
            .map(Collation::intern)
    }
}

/// The database of whatever was stored before there were several.
pub(crate) fn first() -> Oid {
    POSTGRES
}
