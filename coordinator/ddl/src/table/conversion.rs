//! The new rows of a rewrite, as a [`RowConversion`] that the owners of the old ones run.

use batch::row_conversion::RowConversion;
use bytes::Bytes;
use catalog::objects::{Enforcement, Table, UniqueConstraint};
use catalog::state::CatalogState;
use common::types::Scalar;
use functions::context::SessionSettings;
use schema::sync_index::stored_columns;
use schema::target_table::position;
use syntax::ast::Expr;

/// The conversion into `new`, which has only the generated columns, domains and checks that the
/// rewrite computes. `values` are those that do not stay, by attnum.
///
/// It is `None` if only a session can make or check the rows: for new row ids, domains, constraints
/// that no unique index enforces, and functions that workers lack.
pub(super) fn of_rewrite(
    state: &CatalogState,
    (old, new): (&Table, &Table),
    values: &[(i16, Expr)],
    settings: &SessionSettings,
) -> Option<Bytes> {
    let is_plain = |key: &UniqueConstraint| match key.enforced_by {
        Enforcement::TableKey => true,
        Enforcement::Index(index) => state.index(index).is_some_and(|index| index.unique),
    };
    if old.columns.len() != new.columns.len() || !new.uniques.iter().all(is_plain) {
        return None;
    }
    // The statement that this replaces is bound as the server.
    let settings = SessionSettings { barred_schemas: Default::default(), ..settings.clone() };
    let reader = compiler::for_shared_definition(&settings);
    let (old_columns, new_columns) = (stored_columns(&old.columns), stored_columns(&new.columns));
    let (mut dropped, mut computed, mut generated) = (Vec::new(), Vec::new(), Vec::new());
    for (at, (before, column)) in old.columns.iter().zip(&new.columns).enumerate() {
        let value = values.iter().find(|(attnum, _)| *attnum == column.attnum);
        if column.dropped {
            dropped.push(at);
            continue;
        } else if let Some(stored) = column.default.as_ref().filter(|_| !column.hidden) {
            let bound = compiler::bind_stored(stored, &new_columns, column.ty, &reader).ok()?;
            generated.push((at, bound.expr));
        } else if let Some((_, value)) = value {
            let bound =
                compiler::bind_expression(value, &old_columns, column.ty, &settings).ok()?;
            computed.push((at, bound.expr));
        } else if (before.ty, before.hidden, before.dropped) == (column.ty, column.hidden, false) {
            continue;
        } else {
            return None;
        }
        if compiler::domain_conditions(column.ty, column.domain, &reader).ok()?.is_some() {
            return None;
        }
    }
    let checks = new.checks.iter().filter(|check| !check.not_enforced).map(|check| {
        let ty = Scalar::Bool.into();
        Some(compiler::bind_stored(&check.expression, &new_columns, ty, &reader).ok()?.expr)
    });
    let required = new.visible_columns().filter(|column| column.not_null);
    let conversion = RowConversion {
        old_types: old.row_types(),
        missing: old.missing_values(),
        new_types: new.row_types(),
        dropped,
        values: computed,
        generated,
        not_null: required.map(|column| position(column.attnum)).collect(),
        checks: checks.collect::<Option<_>>()?,
        key: new.partitioning.key.clone(),
        key_positions: new.partitioning.key_columns.iter().copied().map(position).collect(),
    };
    conversion.encode(&settings).ok()
}
