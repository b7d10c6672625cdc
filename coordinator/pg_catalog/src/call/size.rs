//! The size functions: the space of one copy in table files and memtables, in whole blocks.

use std::sync::Arc;

use catalog::objects::Table;
use catalog::state::CatalogState;
use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use schema::built_in::objects::{self, Listed};

use super::Arguments;
use crate::context::SystemContext;
use crate::sizes::{BLOCK_BYTES, Sizes, table_of};

/// `pg_relation_size` and its relatives; NULL when an owner did not answer.
pub(super) fn size(
    system: &SystemContext,
    name: &str,
    args: &Arguments<'_>,
) -> Result<Datum, Report> {
    let Some(coordinator) = &system.coordinator else { return Ok(Datum::Null) };
    let ask = |state: &CatalogState, tables: Vec<&Table>| -> Result<Arc<Sizes>, Report> {
        let sizes = system.sizes.of(state, &coordinator.directory, tables);
        txn::sequences::wait(async { Ok(sizes.await) })
    };
    let of_database = |database: Oid| -> Result<Option<u64>, Report> {
        let other = coordinator.cache.current().of_database(database);
        let state: &CatalogState =
            if database == system.catalog.own_database() { &system.catalog } else { &other };
        let sizes = ask(state, state.tables().map(AsRef::as_ref).collect())?;
        Ok(state.tables().map(|table| total(state, &sizes, &Listed::Table(table))).sum())
    };
    let state = &system.catalog;
    let blocks = match name {
        "pg_database_size" => database(state, args.value(0))?.map_or(Ok(None), of_database)?,
        "pg_tablespace_size" => {
            let each = state.databases().map(|database| of_database(database.oid));
            each.sum::<Result<Option<u64>, Report>>()?
        }
        _ => {
            let Some(relation) = objects::listed(state, Oid(args.oid(0)?)) else {
                return Ok(Datum::Null);
            };
            if args.len() > 1 && !is_main_fork(args.text(1)?)? {
                return Ok(Datum::Int8(0));
            }
            let sizes = ask(state, table_of(&relation).into_iter().collect())?;
            match name {
                "pg_indexes_size" => indexes(state, &sizes, &relation),
                "pg_total_relation_size" => total(state, &sizes, &relation),
                _ => sizes.estimate(state, &relation).map(|size| size.blocks),
            }
        }
    };
    let bytes = |blocks: u64| Datum::Int8(i64::try_from(blocks * BLOCK_BYTES).unwrap_or(i64::MAX));
    Ok(blocks.map_or(Datum::Null, bytes))
}

fn total(state: &CatalogState, sizes: &Sizes, relation: &Listed<'_>) -> Option<u64> {
    Some(sizes.estimate(state, relation)?.blocks + indexes(state, sizes, relation)?)
}

fn indexes(state: &CatalogState, sizes: &Sizes, relation: &Listed<'_>) -> Option<u64> {
    let Listed::Table(table) = relation else { return Some(0) };
    let blocks = |index| sizes.estimate(state, &Listed::Index(index)).map(|size| size.blocks);
    objects::indexes_of(state, table).map(blocks).sum()
}

/// The other forks are empty.
fn is_main_fork(name: &str) -> Result<bool, Report> {
    match name {
        "main" => Ok(true),
        "fsm" | "vm" | "init" => Ok(false),
        _ => Err(Report::new(SqlState::INVALID_PARAMETER_VALUE, "invalid fork name")
            .with_hint("Valid fork names are \"main\", \"fsm\", \"vm\", and \"init\".")),
    }
}

fn database(state: &CatalogState, named: &Datum) -> Result<Option<Oid>, Report> {
    match named {
        Datum::Text(name) => {
            state.database_named(name).map(|found| Some(found.oid)).ok_or_else(|| {
                let message = format!("database \"{name}\" does not exist");
                Report::new(SqlState::INVALID_CATALOG_NAME, message)
            })
        }
        Datum::Oid(oid) => Ok(state.database(Oid(*oid)).map(|found| found.oid)),
        _ => Ok(None),
    }
}
