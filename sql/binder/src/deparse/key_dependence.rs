//! Whether a view needs a table's primary key: with `GROUP BY id` it may select the other columns
//! only because `id` is the key.

use std::sync::Arc;

use common::error::SqlError;
use common::ids::Oid;
use common::sqlstate::SqlState;

use super::Deparser;
use crate::schema::{CatalogView, RelationInfo, ViewInfo};

impl Deparser<'_> {
    /// Whether the view could not be created while the table has no primary key.
    pub fn needs_primary_key(&self, view: &Arc<ViewInfo>, table: Oid) -> bool {
        let bind = || {
            crate::view::bind_view(
                view,
                &WithoutKey { catalog: self.view, table },
                &self.settings.for_definition(),
            )
        };
        view.query.contains("GROUP BY")
            && bind().is_err_and(|error| error.report().sqlstate == SqlState::GROUPING_ERROR)
    }
}

struct WithoutKey<'a> {
    catalog: &'a dyn CatalogView,
    table: Oid,
}

impl CatalogView for WithoutKey<'_> {
    fn relation(&self, schema: &str, name: &str) -> Option<Arc<RelationInfo>> {
        let found = self.catalog.relation(schema, name)?;
        Some(if found.oid == self.table {
            Arc::new(RelationInfo { unique_keys: Vec::new(), ..RelationInfo::clone(&found) })
        } else {
            found
        })
    }

    fn schema_exists(&self, schema: &str) -> bool {
        self.catalog.schema_exists(schema)
    }

    fn relation_by_oid(&self, oid: Oid) -> Option<(String, String)> {
        self.catalog.relation_by_oid(oid)
    }

    fn relation_oid(&self, schema: &str, name: &str) -> Option<Oid> {
        self.catalog.relation_oid(schema, name)
    }
}
