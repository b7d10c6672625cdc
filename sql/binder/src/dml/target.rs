//! The relation and the columns that a statement writes to.

use std::sync::Arc;

use common::error::Report;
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

    /// A table that MERGE writes to.
    pub(crate) fn target(&self, name: &RelationName) -> Result<Arc<RelationInfo>> {
        let info = self.relation(name)?;
        match info.kind {
            RelationKind::Table => Ok(info),
            RelationKind::MaterializedView => {
                let message = format!("cannot change materialized view \"{}\"", info.name);
                Err(BindError::new(SqlState::WRONG_OBJECT_TYPE, message))
            }
            RelationKind::View => {
                let message = format!("cannot execute MERGE on relation \"{}\"", info.name);
                Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                    .with_detail("This operation is not supported for views.")
                    .into())
            }
            RelationKind::Sequence => Err(BindError::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("cannot change sequence \"{}\"", info.name),
            )),
            RelationKind::SystemView => Err(BindError::new(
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
