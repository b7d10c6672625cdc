//! Constraints.
//!
//! A NOT NULL is a CHECK to the standard, under a name made of numbers as in PostgreSQL.

use std::sync::Arc;

use catalog::objects::{Check, Column, ForeignKey, ReferentialAction, Table, UniqueConstraint};
use common::datum::Datum;
use common::version::PostgresVersion;
use types::text::quoting::quote_ident;

use super::relations::{is_changed, is_open_column, is_own};
use crate::definition_text;
use crate::rows::pg_catalog::constraints::{columns_of, enforcing_index};
use crate::rows::{NULL, Reading, Row, text, yes_or_no};

/// `catalog, schema, name` of a constraint or of a table.
fn qualified(reading: &Reading<'_>, table: &Table, name: &str) -> [Datum; 3] {
    [reading.database(), reading.schema(table.schema), text(name)]
}

fn not_null_columns(table: &Table) -> impl Iterator<Item = &Column> {
    table.visible_columns().filter(|c| c.not_null)
}

/// Primary keys and UNIQUE constraints, also those with WITHOUT OVERLAPS.
fn keys(table: &Table) -> impl Iterator<Item = &UniqueConstraint> {
    table.uniques.iter().filter(|unique| !unique.is_exclusion() || unique.temporal.is_some())
}

fn checks(table: &Table) -> impl Iterator<Item = &Check> {
    table.checks.iter().filter(|check| !check.is_not_null)
}

fn not_null_name(reading: &Reading<'_>, table: &Table, column: &Column) -> String {
    if reading.version == PostgresVersion::V18 {
        return schema::not_null::name_of(reading.catalog, table, column);
    }
    format!("{}_{}_{}_not_null", table.schema, table.oid, column.attnum)
}

pub(crate) fn table_constraints(reading: &Reading<'_>) -> Vec<Row> {
    let mut rows = Vec::new();
    for table in reading.catalog.tables().filter(|table| is_changed(reading, table.oid)) {
        let mut push =
            |name: &str, kind: &str, (deferrable, deferred): (bool, bool), enforced: bool| {
                let mut row = Vec::from(qualified(reading, table, name));
                row.extend(qualified(reading, table, &table.name));
                let nulls = if kind == "UNIQUE" { yes_or_no(true) } else { NULL };
                row.extend([
                    text(kind),
                    yes_or_no(deferrable),
                    yes_or_no(deferred),
                    yes_or_no(enforced),
                    nulls,
                ]);
                rows.push(row);
            };
        for unique in keys(table) {
            let timing = table.timing_of(unique).unwrap_or_default();
            let kind = if unique.is_declared_primary() { "PRIMARY KEY" } else { "UNIQUE" };
            push(&unique.name, kind, (timing.is_deferrable, timing.initially_deferred), true);
        }
        for check in checks(table) {
            push(&check.name, "CHECK", (false, false), !check.not_enforced);
        }
        for column in not_null_columns(table) {
            push(&not_null_name(reading, table, column), "CHECK", (false, false), true);
        }
        for key in &table.foreign_keys {
            push(
                &key.name,
                "FOREIGN KEY",
                (key.is_deferrable, key.initially_deferred),
                !key.not_enforced,
            );
        }
    }
    rows
}

/// The columns of what a foreign key rests on, in their order.
fn unique_columns(reading: &Reading<'_>, key: &ForeignKey) -> Vec<i16> {
    if let Some(index) = reading.catalog.index(key.unique) {
        return index.columns.iter().map(|c| c.attnum).collect();
    }
    let parent = reading.catalog.table(key.referenced);
    let unique = parent
        .as_ref()
        .and_then(|parent| parent.uniques.iter().find(|unique| unique.oid == key.unique));
    unique.map(|unique| unique.columns.clone()).unwrap_or_default()
}

fn rule(action: ReferentialAction) -> &'static str {
    match action {
        ReferentialAction::NoAction => "NO ACTION",
        ReferentialAction::Restrict => "RESTRICT",
        ReferentialAction::Cascade => "CASCADE",
        ReferentialAction::SetNull => "SET NULL",
        ReferentialAction::SetDefault => "SET DEFAULT",
    }
}

pub(crate) fn referential_constraints(reading: &Reading<'_>) -> Vec<Row> {
    let mut rows = Vec::new();
    for table in reading.catalog.tables().filter(|table| is_changed(reading, table.oid)) {
        for key in &table.foreign_keys {
            let mut row = Vec::from(qualified(reading, table, &key.name));
            let parent = reading.catalog.table(key.referenced);
            let rests_on = |unique: &&UniqueConstraint| enforcing_index(unique) == key.unique;
            let unique = parent.as_ref().and_then(|parent| {
                parent.uniques.iter().find(rests_on).map(|unique| (parent, unique))
            });
            row.extend(unique.map_or([NULL, NULL, NULL], |(parent, unique)| {
                qualified(reading, parent, &unique.name)
            }));
            row.extend([
                text(if key.is_full { "FULL" } else { "NONE" }),
                text(rule(key.on_update)),
                text(rule(key.on_delete)),
            ]);
            rows.push(row);
        }
    }
    rows
}

/// The foreign keys with the tables that they reference.
fn references<'a>(
    reading: &'a Reading<'_>,
    table: &'a Table,
) -> impl Iterator<Item = (&'a ForeignKey, Arc<Table>)> {
    table.foreign_keys.iter().filter_map(|key| Some((key, reading.catalog.table(key.referenced)?)))
}

pub(crate) fn key_column_usage(reading: &Reading<'_>) -> Vec<Row> {
    let mut rows = Vec::new();
    for table in reading.catalog.tables() {
        for unique in keys(table) {
            let columns = unique.columns.iter().filter_map(|a| table.column(*a)).zip(1..);
            for (column, position) in
                columns.filter(|(column, _)| is_open_column(reading, table.oid, column.attnum))
            {
                let mut row = Vec::from(qualified(reading, table, &unique.name));
                row.extend(qualified(reading, table, &table.name));
                row.extend([text(&column.name), Datum::Int4(position), NULL]);
                rows.push(row);
            }
        }
        for key in &table.foreign_keys {
            let order = unique_columns(reading, key);
            for ((column, referenced), position) in
                key.columns.iter().zip(&key.referenced_columns).zip(1..)
            {
                let open = table
                    .column(*column)
                    .filter(|column| is_open_column(reading, table.oid, column.attnum));
                let Some(column) = open else { continue };
                let in_unique = order
                    .iter()
                    .position(|attnum| attnum == referenced)
                    .and_then(|at| i32::try_from(at + 1).ok());
                let mut row = Vec::from(qualified(reading, table, &key.name));
                row.extend(qualified(reading, table, &table.name));
                row.extend([
                    text(&column.name),
                    Datum::Int4(position),
                    in_unique.map_or(NULL, Datum::Int4),
                ]);
                rows.push(row);
            }
        }
    }
    rows
}

pub(crate) fn constraint_column_usage(reading: &Reading<'_>) -> Vec<Row> {
    let mut rows = Vec::new();
    for table in reading.catalog.tables() {
        let checks = checks(table).map(|check| (&check.name, columns_of(table, check)));
        let uniques = keys(table).map(|unique| (&unique.name, unique.columns.clone()));
        for (name, columns) in checks.chain(uniques).filter(|_| is_own(reading, table.oid)) {
            for column in columns.iter().filter_map(|a| table.column(*a)) {
                let mut row = Vec::from(qualified(reading, table, &table.name));
                row.push(text(&column.name));
                row.extend(qualified(reading, table, name));
                rows.push(row);
            }
        }
        for (key, parent) in
            references(reading, table).filter(|(_, parent)| is_own(reading, parent.oid))
        {
            for column in key.referenced_columns.iter().filter_map(|attnum| parent.column(*attnum))
            {
                let mut row = Vec::from(qualified(reading, &parent, &parent.name));
                row.push(text(&column.name));
                row.extend(qualified(reading, table, &key.name));
                rows.push(row);
            }
        }
    }
    rows
}

pub(crate) fn constraint_table_usage(reading: &Reading<'_>) -> Vec<Row> {
    let mut rows = Vec::new();
    for table in reading.catalog.tables() {
        for unique in keys(table).filter(|_| is_own(reading, table.oid)) {
            let mut row = Vec::from(qualified(reading, table, &table.name));
            row.extend(qualified(reading, table, &unique.name));
            rows.push(row);
        }
        for (key, parent) in
            references(reading, table).filter(|(_, parent)| is_own(reading, parent.oid))
        {
            let mut row = Vec::from(qualified(reading, &parent, &parent.name));
            row.extend(qualified(reading, table, &key.name));
            rows.push(row);
        }
    }
    rows
}

pub(crate) fn check_constraints(reading: &Reading<'_>) -> Vec<Row> {
    let mut rows = Vec::new();
    for table in reading.catalog.tables().filter(|table| is_own(reading, table.oid)) {
        let checks = checks(table).map(|check| {
            (
                check.name.clone(),
                format!(
                    "({})",
                    definition_text::of_table(
                        reading.system,
                        table,
                        &check.expression,
                        None,
                        false
                    )
                    .text
                ),
            )
        });
        let not_nulls = not_null_columns(table).map(|c| {
            (not_null_name(reading, table, c), format!("{} IS NOT NULL", quote_ident(&c.name)))
        });
        for (name, clause) in checks.chain(not_nulls) {
            let mut row = Vec::from(qualified(reading, table, &name));
            row.push(text(clause));
            rows.push(row);
        }
    }
    rows
}
