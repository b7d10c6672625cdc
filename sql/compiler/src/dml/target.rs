//! The relation and the columns that a statement writes to.

use std::sync::Arc;

use binder::definitions::default_in_view;
use binder::schema::{RelationInfo, RelationKind};
use common::error::Report;
use tree::RelationRef;

use crate::context::Compiler;
use crate::error::{CompileError, Result};
use crate::security::target_uses::TargetUses;
use crate::view::updatable::{ViewChange, ViewTarget};

impl Compiler<'_> {
    /// The table that is written to, be it through a view.
    pub(crate) fn written(
        &self,
        relation: RelationRef,
        change: ViewChange,
    ) -> Result<(Arc<RelationInfo>, Option<ViewTarget>)> {
        let info = self.with_domain_defaults(self.relation(relation)?);
        let is_replica = self.settings.is_replica;
        match (info.kind, &info.view) {
            // Where triggers or rules carry it out, it is written like a table.
            (RelationKind::View, Some(view)) if !change.is_instead_of(view, is_replica) => {
                let target = self.view_target(&info, view, change)?;
                if target.chain.iter().any(|level| self.has_rules(level.view, change.access())) {
                    return Err(CompileError::unsupported(
                        "a rule on a view that is updated automatically",
                    ));
                }
                Ok((Arc::clone(&target.base), Some(target)))
            }
            _ => Ok((info, None)),
        }
    }

    /// The same for a statement that does `uses` with it, which are recorded.
    pub(crate) fn used_target(
        &self,
        relation: RelationRef,
        change: ViewChange,
        uses: &TargetUses,
    ) -> Result<(Arc<RelationInfo>, Option<ViewTarget>)> {
        let (info, view) = self.written(relation, change)?;
        self.note_target(&info, ViewTarget::levels(view.as_ref()), uses);
        Ok((info, view))
    }

    /// A view whose columns without a default have that of their domain, as a table's have.
    pub(crate) fn with_domain_defaults(&self, mut info: Arc<RelationInfo>) -> Arc<RelationInfo> {
        if info.kind != RelationKind::View {
            return info;
        }
        let columns = Arc::make_mut(&mut info).columns.iter_mut();
        for column in columns.filter(|column| column.default.is_none()) {
            column.default = default_in_view(column.ty, &self.settings.types);
        }
        info
    }
}

/// The position of a target's column. The shape of a view has the numbers of its table.
pub(super) fn column_index(info: &RelationInfo, attnum: i16) -> Result<usize> {
    let found = match info.kind {
        RelationKind::View => usize::try_from(attnum - 1).ok(),
        _ => info.columns.iter().position(|column| column.attnum == attnum),
    };
    found.ok_or_else(|| Report::internal("an assigned column has gone").into())
}
