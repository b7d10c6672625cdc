//! Row security: which rows of a table a role sees, and which it may write.

use std::sync::Arc;

use common::ids::Oid;
use serde::{Deserialize, Serialize};

use crate::objects::ViewQuery;
use crate::state::CatalogState;
use crate::terms::Term;

/// A policy of a table. It counts only while the table's row security is on ([`crate::roles::Rights::row_security`]).
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Policy {
    pub oid: Oid,
    pub name: String,
    pub table: Oid,
    /// As pg_policy has it: `r`, `a`, `w`, `d` for SELECT, INSERT, UPDATE and DELETE; `*` for all.
    pub command: char,
    /// One of the permissive ones must hold; restrictive ones must all.
    pub is_permissive: bool,
    /// [`crate::privileges::PUBLIC`] for everybody.
    pub roles: Vec<Oid>,
    /// The condition on rows that are there: that of `SELECT 1 FROM table WHERE …`.
    pub using: Option<ViewQuery>,
    /// The same on new rows.
    pub check: Option<ViewQuery>,
}

/// Whether policies count for a table.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RowSecurity {
    pub is_enabled: bool,
    /// For the table's owner too.
    pub is_forced: bool,
}

impl CatalogState {
    /// The policies of a table, by name.
    pub fn policies_of(&self, table: Oid) -> Vec<&Arc<Policy>> {
        let mut found: Vec<&Arc<Policy>> = self.contents().policies.find(Term::table(table)).collect();
        found.sort_by(|a, b| a.name.cmp(&b.name));
        found
    }

    /// All policies, by oid.
    pub fn policies(&self) -> impl Iterator<Item = &Arc<Policy>> {
        self.contents().policies.values()
    }

    /// Whether policies count for a table.
    pub fn row_security(&self, table: Oid) -> RowSecurity {
        self.rights(table).map(|rights| rights.row_security).unwrap_or_default()
    }
}
