//! A statement that asks about a few relations gets only their rows computed. Kept rows do not help
//! a migration, which changes the catalog between its questions.

use batch::system::{Sought, oid_of};
use catalog::state::CatalogState;
use common::datum::Datum;
use common::ids::Oid;
use schema::built_in::definitions::SystemRelation;
use schema::built_in::{objects, pg_type};

/// For more values it is better to compute all rows, and keep them.
const VALUES_MAX: usize = 32;

/// The columns that name the relation which a row is about, by oid or by name. The functions that
/// compute these rows must go by [`crate::rows::Reading::only`].
pub(crate) const COLUMNS: &[(&str, &str)] = &[
    ("pg_class", "oid"),
    ("pg_class", "relname"),
    ("pg_attribute", "attrelid"),
    ("pg_attrdef", "adrelid"),
    ("pg_index", "indrelid"),
    ("pg_constraint", "conrelid"),
    ("pg_tables", "tablename"),
    ("pg_indexes", "tablename"),
    ("tables", "table_name"),
    ("columns", "table_name"),
];
/// The same of relations whose rows come from the workers.
const ASKED_COLUMNS: &[(&str, &str)] = &[("pg_stats", "tablename")];

/// The relations that all sought rows are about, in the order of their oids. For `pg_type` they are
/// built-in types.
pub(crate) fn relations(
    relation: &SystemRelation,
    state: &CatalogState,
    sought: &[Sought<'_>],
) -> Option<Vec<Oid>> {
    let mut oids = named(relation, state, sought)
        .or_else(|| sought.iter().find_map(|sought| implied(relation, state, sought)))?;
    oids.sort_unstable();
    oids.dedup();
    Some(oids)
}

/// By one of [`COLUMNS`].
fn named(
    relation: &SystemRelation,
    state: &CatalogState,
    sought: &[Sought<'_>],
) -> Option<Vec<Oid>> {
    let names_relations = |sought: &&Sought<'_>| {
        relation.columns.get(sought.column).is_some_and(|column| {
            [COLUMNS, ASKED_COLUMNS].iter().any(|all| all.contains(&(relation.name, column.name)))
        })
    };
    let fewest = sought.iter().filter(names_relations).min_by_key(|sought| sought.values.len())?;
    if fewest.values.len() > VALUES_MAX {
        return None;
    }
    let mut oids = Vec::new();
    for value in &fewest.values {
        match value {
            Datum::Text(name) => oids.extend(objects::named(state, name)),
            other => oids.extend(oid_of(other).map(Oid)),
        }
    }
    Some(oids)
}

/// By a column of which only some values lead to few rows.
fn implied(
    relation: &SystemRelation,
    state: &CatalogState,
    sought: &Sought<'_>,
) -> Option<Vec<Oid>> {
    if sought.values.len() > VALUES_MAX {
        return None;
    }
    let oids = || sought.values.iter().filter_map(|value| oid_of(value).map(Oid));
    match (relation.name, relation.columns.get(sought.column)?.name) {
        // It is 0 for all constraints that are not foreign keys.
        ("pg_constraint", "confrelid") if oids().all(|oid| oid.0 != 0) => {
            Some(oids().flat_map(|oid| state.referencing(oid)).map(|table| table.oid).collect())
        }
        ("pg_type", "oid") if oids().all(|oid| pg_type::by_oid(oid).is_some()) => {
            Some(oids().collect())
        }
        _ => None,
    }
}
