//! Looks up the row security policies of a table.

use std::sync::Arc;

use common::ids::Oid;

use crate::objects::policies::{Policy, RowSecurity};
use crate::state::CatalogState;
use crate::state::terms::Term;

impl CatalogState {
    /// The policies of a table, by name.
    pub fn policies_of(&self, table: Oid) -> Vec<&Arc<Policy>> {
        let mut found: Vec<&Arc<Policy>> =
            self.contents().policies.find(Term::table(table)).collect();
        found.sort_by(|a, b| a.name.cmp(&b.name));
        found
    }

    /// All policies, by oid.
    pub fn policies(&self) -> impl Iterator<Item = &Arc<Policy>> {
        self.contents().policies.values()
    }

    /// Whether policies count for a table.
    pub fn row_security(&self, table: Oid) -> RowSecurity {
        self.privileges(table).map(|privileges| privileges.row_security).unwrap_or_default()
    }
}
