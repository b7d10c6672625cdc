//! NOT NULL as a constraint with a name, which it is from PostgreSQL 18 on.
//!
//! A column stores a flag, and a name only if one was given. One that is NOT VALID is a CHECK
//! constraint until it is validated, so no plan relies on it.

use binder::definitions::columns_of;
use catalog::objects::{Check, Column, Table};
use catalog::state::CatalogState;
use common::ids::Oid;
use common::version::PostgresVersion;
use syntax::ast::{Expr, Test};

use crate::built_in::objects::default_oid;
use crate::names::generated_name;

/// The columns that have such a constraint.
pub fn columns(table: &Table) -> impl Iterator<Item = &Column> {
    table.visible_columns().filter(|column| column.not_null)
}

/// The constraint's oid, which follows from the column's position.
pub fn oid_of(table: &Table, column: &Column) -> Oid {
    default_oid(table.oid, column.attnum)
}

/// The table and the column of a constraint with such an oid.
pub fn by_oid(state: &CatalogState, oid: Oid) -> Option<(&Table, &Column)> {
    let table = state.table_ref(crate::built_in::objects::relation_of_default(oid))?;
    columns(table).find(|column| oid_of(table, column) == oid).map(|column| (table, column))
}

/// The parents that have the constraint too, each with its column.
pub fn inherited<'a>(
    state: &'a CatalogState,
    table: &'a Table,
    column: &'a Column,
) -> impl Iterator<Item = (&'a Table, &'a Column)> {
    let parents = table.parents.iter().filter_map(|parent| state.table_ref(*parent));
    parents.filter_map(|parent| {
        Some((parent, parent.column_named(&column.name).filter(|it| it.not_null)?))
    })
}

/// The name that was given, or else the parent's, or else PostgreSQL's default.
pub fn name_of(state: &CatalogState, table: &Table, column: &Column) -> String {
    if let Some(given) = &column.not_null_name {
        return given.clone();
    }
    match inherited(state, table, column).next() {
        Some((parent, column)) => name_of(state, parent, column),
        None => default_name(table, column),
    }
}

/// `table_column_not_null`, with a number if another constraint has that name.
pub fn default_name(table: &Table, column: &Column) -> String {
    let labels =
        std::iter::once("not_null".to_owned()).chain((1..).map(|at| format!("not_null{at}")));
    let mut names = labels.map(|label| generated_name(&table.name, &column.name, &label));
    names.find(|name| table.constraint_names().all(|taken| taken != name)).unwrap_or_default()
}

/// The column whose constraint has a name. Under 15 a name that was never given means nothing.
pub fn named<'a>(
    state: &CatalogState,
    table: &'a Table,
    name: &str,
    version: PostgresVersion,
) -> Option<&'a Column> {
    columns(table)
        .filter(|column| version == PostgresVersion::V18 || column.not_null_name.is_some())
        .find(|column| name_of(state, table, column) == name)
}

/// The condition of one that is NOT VALID.
pub fn condition(column: &str) -> Expr {
    Expr::column([column]).is_not(Test::Null)
}

/// The column's constraint that is NOT VALID, if it has one.
pub fn unvalidated<'a>(table: &'a Table, column: &Column) -> Option<&'a Check> {
    table
        .checks
        .iter()
        .find(|check| check.is_not_null && columns_of(&check.expression) == [&*column.name])
}

/// The column of a constraint that is NOT VALID.
pub fn column_of<'a>(table: &'a Table, check: &Check) -> Option<&'a Column> {
    table
        .visible_columns()
        .find(|column| unvalidated(table, column).is_some_and(|it| it.oid == check.oid))
}
