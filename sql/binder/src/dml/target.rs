//! The relation and the columns that a statement writes to.

use std::sync::Arc;

use common::sqlstate::SqlState;
use syntax::ast::{Ident, RelationName};

use crate::context::Binder;
use crate::error::{BindError, Result};
use crate::schema::{RelationInfo, RelationKind};
use crate::view::updatable::{ViewChange, ViewTarget};

impl Binder<'_> {
    /// The table that is written to, be it through a view.
    pub(crate) fn written(
        &self,
        name: &RelationName,
        change: ViewChange,
    ) -> Result<(Arc<RelationInfo>, Option<ViewTarget>)> {
        let info = self.relation(name)?;
        match (info.kind, &info.view) {
            // Triggers carry it out: it is written like a table.
            (RelationKind::View, Some(view)) if change.is_instead_of(view.instead) => {
                self.note_write(&info, None, change);
                Ok((info, None))
            }
            (RelationKind::View, Some(view)) => {
                let target = self.view_target(&info, view, change)?;
                if target.chain.iter().any(|(view, _)| self.has_rules(*view, change.access())) {
                    return Err(BindError::unsupported(
                        "a rule on a view that is updated automatically",
                    ));
                }
                self.note_write(&info, Some(&target), change);
                let mut base = Arc::clone(&target.base);
                // The view's own defaults come before the table's.
                for (at, column) in
                    info.columns.iter().enumerate().filter(|(_, column)| column.default.is_some())
                {
                    if let Ok(position) = target.position(at, change) {
                        Arc::make_mut(&mut base).columns[position]
                            .default
                            .clone_from(&column.default);
                    }
                }
                Ok((base, Some(target)))
            }
            _ => {
                let target = self.target(name)?;
                self.note_write(&target, None, change);
                Ok((target, None))
            }
        }
    }

    /// A table that is written to.
    pub(crate) fn target(&self, name: &RelationName) -> Result<Arc<RelationInfo>> {
        let info = self.relation(name)?;
        match info.kind {
            RelationKind::Table => Ok(info),
            RelationKind::MaterializedView => {
                let message = format!("cannot change materialized view \"{}\"", info.name);
                Err(BindError::new(SqlState::WRONG_OBJECT_TYPE, message))
            }

            RelationKind::Sequence => Err(BindError::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("cannot change sequence \"{}\"", info.name),
            )),
            RelationKind::SystemView | RelationKind::View => Err(BindError::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("cannot change relation \"{}\"", info.name),
            )),
        }
    }

    pub(crate) fn column_index(&self, info: &RelationInfo, name: &Ident) -> Result<usize> {
        let wanted = &name.name;
        info.columns.iter().position(|c| c.name == *wanted).ok_or_else(|| {
            let message =
                format!("column \"{wanted}\" of relation \"{}\" does not exist", info.name);
            BindError::new(SqlState::UNDEFINED_COLUMN, message).at(name.span)
        })
    }
}
