//! The table that a COPY names, and the columns that it copies.

use std::sync::Arc;

use binder::schema::{CatalogView, ColumnInfo, Generated, RelationInfo, RelationKind};
use common::error::{Report, SqlError};
use common::ids::Oid;
use common::sqlstate::SqlState;
use compiler::accesses::{AccessKind, Accesses};
use schema::privileges;
use syntax::ast::{Ident, ObjectName};

use crate::session::SessionState;

/// A table, or a view whose trigger takes new rows, and some of its visible columns, by position.
pub(crate) struct CopyTable {
    pub relation: Arc<RelationInfo>,
    pub columns: Vec<usize>,
}

impl CopyTable {
    /// Finds a table by name; without a list all of its columns are meant that are not generated.
    pub(crate) fn find(
        session: &SessionState,
        name: &ObjectName,
        columns: &[Ident],
        is_from: bool,
    ) -> Result<Self, Report> {
        let view = session.view();
        let by_oid = name.single().and_then(|it| view.relation_of(Oid::of_reference(&it.name)?));
        let by_name = || binder::find_relation(name, view.as_ref(), &session.expression_settings());
        let relation = by_oid.map_or_else(by_name, Ok).map_err(|e| e.report())?;
        // COPY applies no rules, so only a trigger can take the rows of a view.
        let has_trigger = is_from
            && view.state().view(relation.oid).is_some_and(|view| {
                view.triggers.iter().any(|it| it.is_instead && it.is_enabled && it.events.insert)
            });
        if relation.kind != RelationKind::Table && !has_trigger {
            let (direction, hint) = match is_from {
                true => {
                    ("to", "To enable copying to a view, provide an INSTEAD OF INSERT trigger.")
                }
                false => ("from", "Try the COPY (SELECT ...) TO variant."),
            };
            let message = format!("cannot copy {direction} view \"{}\"", relation.name);
            return Err(Report::new(SqlState::WRONG_OBJECT_TYPE, message).with_hint(hint));
        }
        if columns.is_empty() {
            let all = (0..relation.columns.len())
                .filter(|at| !is_generated(&relation.columns[*at]))
                .collect();
            return Self { relation, columns: all }.allowed(session, is_from);
        }
        let mut positions = Vec::with_capacity(columns.len());
        for ident in columns {
            let column = ident.name.clone();
            let at = relation.columns.iter().position(|c| c.name == column).ok_or_else(|| {
                let message =
                    format!("column \"{column}\" of relation \"{}\" does not exist", relation.name);
                Report::new(SqlState::UNDEFINED_COLUMN, message)
            })?;
            if is_generated(&relation.columns[at]) {
                let message = format!("column \"{column}\" is a generated column");
                let report = Report::new(SqlState::INVALID_COLUMN_REFERENCE, message);
                return Err(report.with_detail("Generated columns cannot be used in COPY."));
            }
            if positions.contains(&at) {
                return Err(Report::new(
                    SqlState::DUPLICATE_COLUMN,
                    format!("column \"{column}\" specified more than once"),
                ));
            }
            positions.push(at);
        }
        Self { relation, columns: positions }.allowed(session, is_from)
    }

    /// The same, if the current role may copy it.
    fn allowed(self, session: &SessionState, is_from: bool) -> Result<Self, Report> {
        let kind = if is_from { AccessKind::Insert } else { AccessKind::Select };
        let mut accesses = Accesses::default();
        accesses
            .of(self.relation.oid, None, kind)
            .columns
            .extend(self.columns.iter().map(|at| self.relation.columns[*at].attnum));
        let state = session.state();
        if is_from
            && privileges::row_security(&state, session.role(), self.relation.oid, None, true)?
                .is_some()
        {
            let report = Report::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "COPY FROM not supported with row-level security",
            );
            return Err(report.with_hint("Use INSERT statements instead."));
        }
        privileges::refusal(&session.state(), session.role(), &accesses).map_or(Ok(self), Err)
    }
}

/// Whether the column's values come from the row's others.
fn is_generated(column: &ColumnInfo) -> bool {
    column.generated == Some(Generated::Stored)
}
