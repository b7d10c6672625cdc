//! The relations that a tree names, and what gives their rows.

use std::sync::Arc;

use binder::schema::{Provider, RelationInfo, RelationKind};
use common::error::Report;
use common::ids::Oid;
use common::version::PostgresVersion;
use logical::RowSource;
use tree::{RelationRef, Rows};

use crate::context::Compiler;
use crate::error::Result;

/// A source of rows as [`RelationInfo`] holds it.
pub fn provider(source: RowSource) -> Provider {
    Provider(Arc::new(source))
}

/// The source in what [`provider`] has made.
pub fn source_of(provider: &Provider) -> Option<RowSource> {
    provider.0.downcast_ref().cloned()
}

impl Compiler<'_> {
    pub(crate) fn relation_of(&self, oid: Oid) -> Result<Arc<RelationInfo>> {
        self.relation(RelationRef { oid, rows: Rows::All, version: PostgresVersion::V15 })
    }

    /// A relation with the rows and columns that a reference means.
    pub(crate) fn relation(&self, reference: RelationRef) -> Result<Arc<RelationInfo>> {
        let found = self.view.relation_in_version(reference.oid, reference.version);
        let mut info = found
            .ok_or_else(|| Report::internal(format!("relation {} has gone", reference.oid)))?;
        match reference.rows {
            Rows::Only if info.tree.is_some() => {
                let alone = Arc::make_mut(&mut info);
                (alone.tree, alone.is_declaratively_partitioned) = (None, false);
            }
            Rows::All | Rows::Only => {}
            Rows::Defined => Arc::make_mut(&mut info).kind = RelationKind::View,
            Rows::Stored => Arc::make_mut(&mut info).view = None,
        }
        Ok(info)
    }
}
