//! Indexes and constraints.

use std::collections::HashSet;
use std::sync::Arc;

use catalog::objects::storage_hints::ReplicaIdentity;
use catalog::objects::{
    Check, Column, Enforcement, ForeignKey, ReferentialAction, Table, UniqueConstraint,
};
use catalog::state::CatalogState;
use common::datum::Datum;
use common::definitions::Stored;
use common::ids::Oid;
use common::user_types::{DomainCheck, UserType};
use schema::built_in::objects::ListedIndex;
use schema::built_in::{functions, pg_type};
use schema::counterparts::Counterparts;
use schema::not_null;

use super::{relations, types};
use crate::context::SystemContext;
use crate::definition_text;
use crate::rows::{FALSE, NONE, NULL, Reading, Row, TRUE, count, int2s, oid, text};

pub(crate) fn pg_index(reading: &Reading<'_>) -> Vec<Row> {
    reading.indexes().map(|index| index_row(reading.system, &index)).collect()
}

fn index_row(system: &SystemContext, index: &ListedIndex<'_>) -> Row {
    let (keys, bits) = relations::index_keys(index);
    let column_types: Vec<_> =
        index.named_columns().take(index.columns.len()).map(|(_, ty)| ty).collect();
    let shown =
        |stored: &Stored| definition_text::of_table(system, index.table, stored, None, false).text;
    let expressions: Vec<String> = index
        .columns
        .iter()
        .filter_map(|c| Some(shown(&c.expression.as_ref()?.definition)))
        .collect();
    let predicate = index.index.and_then(|index| index.predicate.as_ref());
    let collations = column_types.iter().zip(&index.columns).map(|(ty, column)| {
        match column.collation_in(index.table) {
            Some(collation) => oid(collation.definition().oid),
            None => pg_type::by_oid(ty.without_alias().oid()).map_or(NONE, |f| oid(f.collation)),
        }
    });
    let named = index.columns.iter().map(|column| column.operator_class.as_deref());
    let classes = column_types
        .iter()
        .zip(named)
        .map(|(ty, name)| oid(types::class_of(index.method(), name, *ty)));
    vec![
        oid(index.oid),
        oid(index.table.oid),
        count(index.columns.len() + index.include.len()),
        count(index.columns.len()),
        Datum::Bool(index.unique || index.constraint.is_some_and(|it| it.temporal.is_some())),
        Datum::Bool(index.nulls_not_distinct()),
        Datum::Bool(index.constraint.is_some_and(UniqueConstraint::is_declared_primary)),
        Datum::Bool(index.constraint.is_some_and(|constraint| constraint.is_exclusion())),
        Datum::Bool(index.constraint.is_none_or(|unique| index.table.timing_of(unique).is_none())),
        Datum::Bool(index.table.hints.clustered_on == Some(index.oid)),
        Datum::Bool(index.ready),
        FALSE, // indcheckxmin
        TRUE,  // indisready: every write maintains it
        TRUE,  // indislive
        Datum::Bool(index.table.hints.replica_identity == ReplicaIdentity::Index(index.oid)),
        keys,
        Datum::Array(collations.collect()),
        Datum::Array(classes.collect()),
        bits,
        if expressions.is_empty() { NULL } else { text(expressions.join(", ")) },
        predicate.map_or(NULL, |predicate| text(shown(&predicate.definition))),
    ]
}

pub(crate) fn pg_constraint(reading: &Reading<'_>) -> Vec<Row> {
    let mut rows = Vec::new();
    for table in reading.tables() {
        // 18 has `conenforced` and `conperiod` besides.
        let in_version = |mut row: Row, flags: [bool; 2]| {
            row.extend(flags.map(Datum::Bool).into_iter().filter(|_| reading.is_18()));
            row
        };
        rows.extend(
            table
                .checks
                .iter()
                .map(|it| in_version(check_row(reading, table, it), [!it.not_enforced, false])),
        );
        rows.extend(
            table.uniques.iter().map(|it| {
                in_version(unique_row(reading, table, it), [true, it.temporal.is_some()])
            }),
        );
        rows.extend(table.foreign_keys.iter().map(|it| {
            in_version(
                foreign_key_row(reading.catalog, table, it),
                [!it.not_enforced, it.has_period],
            )
        }));
        let not_null = not_null::columns(table).filter(|_| reading.is_18());
        rows.extend(not_null.map(|column| not_null_row(reading.catalog, table, column)));
    }
    for ty in reading.catalog.all_user_types() {
        rows.extend(
            ty.domain()
                .into_iter()
                .flat_map(|domain| &domain.checks)
                .map(|check| domain_row(reading.system, ty, check)),
        );
    }
    rows
}

/// The oids of all constraints but those that are relations too.
pub(crate) fn all(state: &CatalogState) -> HashSet<Oid> {
    let of_table = |table: &Arc<Table>| -> Vec<Oid> {
        let checks = table.checks.iter().map(|check| check.oid);
        checks
            .chain(table.uniques.iter().map(|unique| unique.oid))
            .chain(table.foreign_keys.iter().map(|key| key.oid))
            .chain(not_null::columns(table).map(|it| not_null::oid_of(table, it)))
            .collect()
    };
    let domains = state
        .all_user_types()
        .filter_map(|ty| ty.domain())
        .flat_map(|domain| &domain.checks)
        .map(|check| check.oid);
    state.tables().flat_map(of_table).chain(domains).collect()
}

fn domain_row(system: &SystemContext, ty: &UserType, check: &DomainCheck) -> Row {
    let mut row = constraint_row(
        (ty.schema, Oid(0)),
        (check.oid, &check.name, "c"),
        Oid(0),
        FALSE,
        NULL,
        text(definition_text::domain_condition(system, ty.value_type(), &check.expression, false)),
    );
    row[6] = Datum::Bool(!check.not_valid);
    row[8] = oid(ty.oid);
    row
}

/// The index that enforces a unique constraint.
pub(crate) fn enforcing_index(unique: &UniqueConstraint) -> Oid {
    match unique.enforced_by {
        Enforcement::TableKey => unique.oid,
        Enforcement::Index(index) => index,
    }
}

fn not_null_row(state: &CatalogState, table: &Table, column: &Column) -> Row {
    let (name, key) = (not_null::name_of(state, table, column), int2s([column.attnum].into_iter()));
    let mut row = constraint_row(
        (table.schema, table.oid),
        (not_null::oid_of(table, column), &name, "n"),
        Oid(0),
        FALSE,
        key,
        NULL,
    );
    let parents = not_null::inherited(state, table, column).count();
    (row[15], row[16]) =
        (Datum::Bool(parents == 0), Datum::Int4(parents.try_into().unwrap_or(i32::MAX)));
    row
}

fn check_row(reading: &Reading<'_>, table: &Table, check: &Check) -> Row {
    let columns = columns_of(table, check);
    let keys = if columns.is_empty() { NULL } else { int2s(columns.into_iter()) };
    let mut row = constraint_row(
        (table.schema, table.oid),
        (check.oid, &check.name, "c"),
        Oid(0),
        FALSE,
        keys,
        text(definition_text::node_tree(reading.system, table, &check.expression)),
    );
    row[6] = Datum::Bool(!check.not_valid);
    row[15] = Datum::Bool(!check.inheritance.is_inherited_only);
    row[16] = Datum::Int4(i32::from(check.inheritance.parents));
    row[17] = Datum::Bool(check.no_inherit);
    if check.is_not_null && reading.is_18() {
        (row[3], row[25]) = (text("n"), NULL);
    }
    row
}

fn unique_row(reading: &Reading<'_>, table: &Table, unique: &UniqueConstraint) -> Row {
    // pg_dump 15 writes a key from its columns, and would lose WITHOUT OVERLAPS.
    let kind = if unique.is_exclusion() && (unique.temporal.is_none() || !reading.is_18()) {
        "x"
    } else if unique.is_declared_primary() {
        "p"
    } else {
        "u"
    };
    let keys = int2s(unique.columns.iter().copied());
    let mut row = constraint_row(
        (table.schema, table.oid),
        (unique.oid, &unique.name, kind),
        enforcing_index(unique),
        TRUE,
        keys,
        NULL,
    );
    if let Some(timing) = table.timing_of(unique) {
        (row[4], row[5]) =
            (Datum::Bool(timing.is_deferrable), Datum::Bool(timing.initially_deferred));
    }
    row
}

/// The letter of an action.
fn action(action: ReferentialAction) -> &'static str {
    match action {
        ReferentialAction::NoAction => "a",
        ReferentialAction::Restrict => "r",
        ReferentialAction::Cascade => "c",
        ReferentialAction::SetNull => "n",
        ReferentialAction::SetDefault => "d",
    }
}

fn foreign_key_row(state: &CatalogState, table: &Table, key: &ForeignKey) -> Row {
    let mut row = constraint_row(
        (table.schema, table.oid),
        (key.oid, &key.name, "f"),
        key.unique,
        TRUE,
        int2s(key.columns.iter().copied()),
        NULL,
    );
    row[4] = Datum::Bool(key.is_deferrable);
    row[5] = Datum::Bool(key.initially_deferred);
    row[6] = Datum::Bool(key.is_validated);
    let inherited = Counterparts::with_parent(state, table).and_then(|above| {
        let mut pairs = above.foreign_keys().into_iter();
        pairs.find(|(_, own)| own.is_some_and(|own| own.oid == key.oid)).map(|(model, _)| model)
    });
    if let Some(inherited) = inherited {
        (row[10], row[15], row[16]) = (oid(inherited.oid), FALSE, Datum::Int4(1));
    }
    row[11] = oid(key.referenced);
    row[12] = text(action(key.on_update));
    row[13] = text(action(key.on_delete));
    row[14] = text(if key.is_full { "f" } else { "s" });
    row[19] = int2s(key.referenced_columns.iter().copied());
    let parent = state.table(key.referenced);
    let column = |table: Option<&Table>, attnum: &i16| {
        table.and_then(|table| table.column(*attnum)).map(|column| column.ty)
    };
    let pairs = key.columns.iter().zip(&key.referenced_columns);
    let types: Vec<_> = pairs
        .filter_map(|(from, to)| Some((column(Some(table), from)?, column(parent.as_deref(), to)?)))
        .collect();
    // Where no operator compares the two types, the referencing value is cast.
    let mixed = types.iter().map(|(from, to)| {
        functions::equality(*to, *from).or_else(|| functions::equality(*to, *to))
    });
    row[20] = operators(mixed);
    row[21] = operators(types.iter().map(|(_, to)| functions::equality(*to, *to)));
    row[22] = operators(types.iter().map(|(from, _)| functions::equality(*from, *from)));
    if !key.set_columns.is_empty() {
        row[23] = int2s(key.set_columns.iter().copied());
    }
    row
}

fn operators(operators: impl Iterator<Item = Option<Oid>>) -> Datum {
    Datum::Array(operators.map(|operator| oid(operator.unwrap_or(Oid(0)))).collect())
}

fn constraint_row(
    (schema, table): (Oid, Oid),
    (constraint, name, kind): (Oid, &str, &str),
    index: Oid,
    no_inherit: Datum,
    keys: Datum,
    expression: Datum,
) -> Row {
    vec![
        oid(constraint),
        text(name),
        oid(schema),
        text(kind),
        FALSE, // condeferrable
        FALSE, // condeferred
        TRUE,  // convalidated
        oid(table),
        NONE, // contypid
        oid(index),
        NONE,      // conparentid
        NONE,      // confrelid
        text(" "), // confupdtype
        text(" "), // confdeltype
        text(" "), // confmatchtype
        TRUE,      // conislocal
        Datum::Int4(0),
        no_inherit,
        keys,
        NULL, // confkey
        NULL, // conpfeqop
        NULL, // conppeqop
        NULL, // conffeqop
        NULL, // confdelsetcols
        NULL, // conexclop
        expression,
    ]
}

/// The columns that a check names, found by its words: the text is the only form that is kept.
pub(crate) fn columns_of(table: &Table, check: &Check) -> Vec<i16> {
    let names = binder::definitions::columns_of(&check.expression);
    names.iter().filter_map(|name| Some(table.column_named(name)?.attnum)).collect()
}
