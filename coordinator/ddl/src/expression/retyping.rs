//! Stored expressions whose columns get other types. As in PostgreSQL, one is resolved again as its
//! dump would be, so the casts that were implicit stay.

use std::sync::Arc;

use binder::Binder;
use binder::definitions::{columns_of, to_store, unresolved};
use binder::expr::type_name;
use binder::schema::NoCatalog;
use catalog::objects::Table;
use common::definitions::Stored;
use common::error::Report;
use functions::context::{ParameterTypes, SessionSettings};
use schema::sync_index::stored_columns;
use syntax::ast::{Expr, Kind, TypeName, visit};
use tree::Item;

/// Adapts the checks, generated columns and trigger conditions that read a column to its new type.
pub(crate) fn follow_type(
    table: &mut Table,
    column: &str,
    settings: &SessionSettings,
) -> Result<(), Report> {
    let (named, reader) = (stored_columns(&table.columns), settings.for_definition());

    let (row, both) = (compiler::one_row_of(&named), compiler::trigger_rows(&named));
    let values = table.columns.iter_mut().flat_map(|it| &mut it.default);
    let own =
        values.chain(table.checks.iter_mut().map(|it| &mut it.expression)).map(|it| (it, &row[..]));
    let conditions =
        table.triggers.iter_mut().flat_map(|it| &mut it.condition).map(|it| (it, &both[..]));
    let reads_it = |stored: &Stored| columns_of(stored).iter().any(|name| name == column);
    for (stored, rows) in own.chain(conditions).filter(|(stored, _)| reads_it(stored)) {
        *stored = to_store(&over_rows(stored, rows, &reader)?, rows, None, &reader)?;
    }
    Ok(())
}

/// A stored expression, ready to be bound over rows whose columns may have other types now.
pub(crate) fn over_rows(
    stored: &Stored,
    rows: &[Arc<Item>],
    settings: &SessionSettings,
) -> Result<Expr, Report> {
    let Stored::Tree(tree) = stored else { return Ok(Expr::stored(stored)) };
    let value = tree::stored::decode(tree, &settings.types)?.intact()?;
    let retyped = |part: &tree::Expr| {
        let tree::Kind::Column(it) = part.kind else { return None };
        let name = tree.columns.get(usize::try_from(it.number - 1).ok()?)?;
        rows[0].columns.iter().find(|it| it.name == *name && it.ty.oid() != part.ty.oid())
    };
    // Only a trigger's condition has a subquery. The compiler adapts that.
    if value.has_query() {
        return Ok(Expr::stored(stored));
    }
    let Some(column) = value.parts().find_map(retyped) else {
        // Another modifier changes no operator.
        let linked = Binder::new(&NoCatalog, settings, &ParameterTypes::default()).to_store(
            &Expr::stored(stored),
            rows,
            None,
        );
        return Ok(Expr::stored(&linked?));
    };
    let mut expr = unresolved(stored, settings)?;
    if to_store(&expr, rows, None, settings).is_err() {
        retype_constants(&mut expr, column)?;
    }
    Ok(expr)
}

/// Reads the strings beside a column as its new type, so `status = 'new'` outlives a change to an
/// enum. PostgreSQL refuses that, but formats 1 to 13 did not.
fn retype_constants(expr: &mut Expr, column: &tree::Column) -> Result<(), Report> {
    let new = type_name::name_of(column.ty.without_typmod())?;
    let is_it = |it: &Expr| matches!(&it.kind, Kind::Column(name) if name.last() == column.name);
    let retype = |it: &mut Expr| {
        if let Kind::Cast(value, ty) = &mut it.kind
            && value.as_string().is_some()
        {
            **ty = TypeName { is_array: ty.is_array, ..new.clone() };
        }
    };
    visit::change(expr, |part| match &mut part.kind {
        Kind::Binary(left, _, right)
        | Kind::Quantified { left, right, .. }
        | Kind::IsDistinct { left, right, .. }
            if is_it(left) || is_it(right) =>
        {
            visit::change(&mut **left, retype);
            visit::change(&mut **right, retype);
        }
        Kind::Case(case) if case.operand.as_ref().is_some_and(is_it) => {
            case.branches.iter_mut().for_each(|(when, _)| retype(when))
        }
        _ => {}
    });
    Ok(())
}
