//! Referencing rows: found in the newest state, through an index or the table's key where there is
//! one that fits, by a scan otherwise.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use arrow::array::{Array, AsArray, RecordBatch};
use arrow::datatypes::UInt64Type;
use batch::context::StatementContext;
use batch::freshness::IndexFreshness;
use batch::memory::Spillable;
use binder::expr::type_name;
use bytes::Bytes;
use catalog::objects::ReferentialAction;
use catalog::state::CatalogState;
use common::columns;
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::ids::{Timestamp, column_reference};
use common::types::{Scalar, SqlType};
use compiler::bound::{BoundStatement, ROW_IDENTITY};
use futures::StreamExt;
use rpc::worker_api::{LockMode, ReadAt};
use schema::foreign_keys::{CompiledKey, Conversion, as_integer};
use schema::isolation::concurrent_change;
use schema::names::collation_name;
use schema::schema_view::SchemaView;
use schema::target_table::TargetTable;
use serde::{Deserialize, Serialize};
use syntax::ast::{Expr, ObjectName, Query, RelationName};
use syntax::parse::ParsedStatement;

use super::ATTEMPTS_MAX;
use super::parents::{self, ParentKey};
use crate::locks::lock_rows::lock_rows;
use crate::prepared::Prepared;
use crate::read::select::{run_plan, statement_context};
use crate::session::{SessionState, definer};
use crate::stale_map::stale;

/// Keys that are looked for together through an index.
const KEYS_BY_INDEX: usize = 1_024;
/// Keys that are looked for by one scan.
const KEYS_BY_SCAN: usize = 16_384;
/// So many integers may be looked for as a range.
const DENSE_FROM: i64 = 8;

/// A referenced row that is gone, or has another key now.
pub(super) struct RemovedParent {
    pub number: usize,
    pub action: ReferentialAction,
    pub canonical: Bytes,
    pub old: Vec<Datum>,
    pub new: Option<Vec<Datum>>,
}

/// A referencing row.
#[derive(Serialize, Deserialize)]
pub(super) struct Child {
    pub key: Bytes,
    pub version: Timestamp,
    /// What it references, as bytes.
    pub parent: Bytes,
}

impl Spillable for Child {
    fn heap_bytes(&self) -> usize {
        self.key.len() + self.parent.len()
    }
}

/// The referencing table as the session sees it now.
pub(super) fn child_table(
    session: &SessionState,
    key: &CompiledKey,
) -> Result<Arc<TargetTable>, Report> {
    child_table_in(session, &session.view(), key)
}

/// The statement is bound again if the key has been dropped, by itself or with its table.
fn child_table_in(
    session: &SessionState,
    view: &SchemaView,
    key: &CompiledKey,
) -> Result<Arc<TargetTable>, Report> {
    let has_key = |target: &Arc<TargetTable>| {
        target.table.foreign_keys.iter().any(|it| it.oid == key.definition.oid && !it.not_enforced)
    };
    view.target_table(key.child, &session.expression_settings())?.filter(has_key).ok_or_else(stale)
}

/// NO ACTION and RESTRICT: the first of the rows that is still referenced. With NO ACTION another
/// row may have replaced it.
pub(super) async fn refuse(
    session: &mut SessionState,
    key: &Arc<CompiledKey>,
    gone: &[RemovedParent],
    may_be_replaced: bool,
) -> Result<Option<(usize, Report)>, Report> {
    for _ in 0..ATTEMPTS_MAX {
        let mut firsts: HashMap<Bytes, Child> = HashMap::new();
        let mut keep = |child: Child| {
            firsts.entry(child.parent.clone()).or_insert(child);
            Ok(())
        };
        find(session, key, gone, &mut keep).await?;
        if firsts.is_empty() {
            return Ok(None);
        }
        let firsts = firsts.into_values().collect();
        let Some(mut referenced) = locked_references(session, key, firsts).await? else {
            continue;
        };
        if may_be_replaced {
            let wanted = gone.iter().filter(|gone| referenced.contains(&gone.canonical));
            let wanted: Vec<ParentKey> = wanted
                .map(|gone| ParentKey {
                    values: gone.old.clone(),
                    canonical: gone.canonical.clone(),
                })
                .collect();
            let is_there = parents::lock(session, key, &wanted).await?;
            for (wanted, _) in wanted.iter().zip(is_there).filter(|(_, is_there)| *is_there) {
                referenced.remove(&wanted.canonical);
            }
        }
        let first = gone.iter().find(|gone| referenced.contains(&gone.canonical));
        return Ok(first.map(|gone| {
            (gone.number, key.still_referenced(&gone.old, session.settings.format()))
        }));
    }
    Err(concurrent_change(false))
}

/// What one row for each referenced key references, under its lock; `None` when one has changed
/// meanwhile.
async fn locked_references(
    session: &mut SessionState,
    key: &CompiledKey,
    firsts: Vec<Child>,
) -> Result<Option<HashSet<Bytes>>, Report> {
    let target = child_table(session, key)?;
    let (wait, coordinator) = (session.lock_wait(), Arc::clone(&session.coordinator));
    let keeps_snapshot = session.transaction.snapshot().is_some();
    let transaction = session.transaction.transaction(&coordinator).await?;
    let transaction = transaction
        .ok_or_else(|| Report::internal("a foreign key is checked outside of a transaction"))?;
    let keys = firsts.iter().map(|child| child.key.clone()).collect();
    let locked = lock_rows(transaction, &target, keys, LockMode::ForKeyShare, wait).await?;
    let mut referenced = HashSet::new();
    for (child, found) in firsts.into_iter().zip(locked) {
        let Some(found) = found else {
            // Who keeps a snapshot cannot look again.
            return if keeps_snapshot { Err(concurrent_change(false)) } else { Ok(None) };
        };
        if found.version != child.version
            && !key.references(&target.decode(&found.row)?, &child.parent)?
        {
            return Ok(None);
        }
        referenced.insert(child.parent);
    }
    Ok(Some(referenced))
}

type Visit<'a> = &'a mut (dyn FnMut(Child) -> Result<(), Report> + Send);

/// Visits the rows of the referencing table that reference one of these.
pub(super) async fn find(
    session: &mut SessionState,
    key: &CompiledKey,
    gone: &[RemovedParent],
    visit: Visit<'_>,
) -> Result<(), Report> {
    let wanted: HashSet<&Bytes> = gone.iter().map(|gone| &gone.canonical).collect();
    let is_indexed = has_access(session, &*child_table(session, key)?, key);
    let at_once = if is_indexed { KEYS_BY_INDEX } else { KEYS_BY_SCAN };
    let mut in_order: Vec<&RemovedParent> = gone.iter().collect();
    in_order.sort_by(|a, b| a.canonical.cmp(&b.canonical));
    for chunk in in_order.chunks(at_once) {
        let Some((prepared, values)) = search(session, key, chunk)? else { continue };
        // Nothing locks the table yet, so its columns may change at any time. The plan and the
        // reading of its rows must follow the state that the search is bound in.
        let target = child_table_in(session, &prepared.view, key)?;
        let context = newest(session, &prepared.view).await?;
        let BoundStatement::Delete(delete) = &prepared.bound.statement else {
            return Err(Report::internal("the search for referencing rows is another statement"));
        };
        let mut stream = run_plan(session, &context, &prepared, &delete.source, &values).await?;
        while let Some(batch) = stream.next().await {
            read(&batch?, &target, key, &wanted, visit)?;
        }
    }
    // If the key was dropped before the snapshot, these rows may have been written without it.
    child_table(session, key).map(drop)
}

/// Whether the table's key or an index begins with a referencing column.
fn has_access(session: &SessionState, target: &TargetTable, key: &CompiledKey) -> bool {
    let state = session.state();
    let first_of_indexes =
        state.indexes_of(&target.table).filter_map(|index| index.columns.first().map(|c| c.attnum));
    let first_of_key = target.table.partitioning.key_columns.first().copied();
    first_of_indexes.chain(first_of_key).any(|attnum| key.definition.columns.contains(&attnum))
}

/// The newest committed state, with what the transaction wrote, whatever snapshot it keeps.
async fn newest(
    session: &SessionState,
    view: &Arc<SchemaView>,
) -> Result<Arc<StatementContext>, Report> {
    let mut context = statement_context(session, view).await?;
    let coordinator = &session.coordinator;
    let snapshot = coordinator.snapshots.keep(coordinator.timestamp().await?);
    let changed = Arc::make_mut(&mut context);
    changed.read.at = ReadAt::Snapshot(snapshot.at());
    changed.kept = Some(snapshot);
    // The locks say all that the commit must know, unless a return to a savepoint frees them.
    changed.reads = session.transaction.work().and_then(|work| work.lock_reads()).cloned();
    changed.freshness = IndexFreshness::Strong;
    Ok(context)
}

pub(super) type Parameters = Vec<(SqlType, Datum)>;

/// A statement with the values of its parameters.
type Search = (Arc<Prepared>, Vec<Datum>);

/// A DELETE whose source has the rows that reference these keys, and maybe more; `None` when no row
/// can.
fn search(
    session: &mut SessionState,
    key: &CompiledKey,
    gone: &[&RemovedParent],
) -> Result<Option<Search>, Report> {
    let found = condition(&session.state(), key, &key.definition.columns, gone)?;
    let Some((filter, parameters)) = found else { return Ok(None) };
    let query = Query::delete(RelationName::only(ObjectName::of_oid(key.child)), Some(filter));
    let (declared, values) = parameters.into_iter().map(|(ty, value)| (Some(ty), value)).unzip();
    // Whoever changes a row need not be allowed to read those that reference it.
    match definer::prepare_as_server(session, &ParsedStatement::built(query), declared) {
        Ok(prepared) => Ok(Some((prepared, values))),
        Err(error) => child_table(session, key).and(Err(error)),
    }
}

/// The condition of [`search`], for a table in which the key's columns have these `attnums`. For a
/// single key it is exact.
pub(super) fn condition(
    state: &CatalogState,
    key: &CompiledKey,
    attnums: &[i16],
    gone: &[&RemovedParent],
) -> Result<Option<(Expr, Parameters)>, Report> {
    let mut parameters = Parameters::new();
    let mut conditions = Vec::new();
    for (at, attnum) in attnums.iter().enumerate() {
        let (child, parent) = (key.child_types[at], key.parent_types[at]);
        let mut values: Vec<Datum> = match &key.conversions[at] {
            Conversion::Same | Conversion::Cast(_) => {
                gone.iter().map(|gone| gone.old[at].clone()).collect()
            }
            Conversion::Narrowing(_) => {
                gone.iter().map(|gone| key.as_child(at, &gone.old[at])).collect::<Result<_, _>>()?
            }
            Conversion::Integers(_) => {
                gone.iter().filter_map(|gone| as_integer(&gone.old[at], child.scalar)).collect()
            }
        };
        if values.is_empty() {
            return Ok(None);
        }
        values.sort_by(Datum::sql_cmp);
        values.dedup_by(|a, b| a.sql_cmp(b) == std::cmp::Ordering::Equal);
        let (name, next) = (Expr::column([column_reference(*attnum)]), parameters.len() + 1);
        if let Some((first, last)) = dense_run(&values) {
            conditions.push(name.clone().by_built_in(">=", Expr::parameter(next)));
            conditions.push(name.by_built_in("<=", Expr::parameter(next + 1)));
            parameters.extend([(child, first), (child, last)]);
            continue;
        }
        // Few forms of the statement, so that it is bound once.
        let last = values[values.len() - 1].clone();
        values.resize(values.len().next_power_of_two(), last);
        let (column, ty) = match key.conversions[at] {
            Conversion::Cast(_) => (name.cast(type_name::name_of(parent)?), parent),
            Conversion::Same | Conversion::Integers(_) | Conversion::Narrowing(_) => (name, child),
        };
        let collation = key.collations[at].filter(|_| !parent.scalar.is_row());
        let column = column.collated(collation.map(|it| collation_name(state, it)));
        let wanted = (next..next + values.len()).map(Expr::parameter);
        // IN cannot name the schema of its operator.
        conditions.push(if values.len() == 1 || state.operators().any(|it| it.name == "=") {
            Expr::any(wanted.map(|value| column.clone().by_built_in("=", value)))
        } else {
            column.is_in(wanted.collect())
        });
        parameters.extend(values.into_iter().map(|value| (ty, value)));
    }
    Ok(Some((Expr::all(conditions), parameters)))
}

/// The first and the last of many integers between which there are few others: a range says as
/// much, in less.
fn dense_run(values: &[Datum]) -> Option<(Datum, Datum)> {
    let integer = |value: &Datum| match as_integer(value, Scalar::Int8) {
        Some(Datum::Int8(value)) => Some(value),
        _ => None,
    };
    let (first, last) = (values.first()?, values.last()?);
    let width = integer(last)?.checked_sub(integer(first)?)?;
    let count = i64::try_from(values.len()).ok()?;
    (count >= DENSE_FROM && width < count.saturating_mul(2)).then(|| (first.clone(), last.clone()))
}

fn read(
    batch: &RecordBatch,
    target: &TargetTable,
    key: &CompiledKey,
    wanted: &HashSet<&Bytes>,
    visit: Visit<'_>,
) -> Result<(), Report> {
    let form = || Report::internal("the search for referencing rows gives other columns");
    let keys = batch.column(0).as_binary_opt::<i32>().ok_or_else(form)?;
    let versions = batch.column(1).as_primitive_opt::<UInt64Type>().ok_or_else(form)?;
    let positions = key
        .child_columns
        .iter()
        .map(|(at, _)| target.visible.iter().position(|visible| visible == at));
    let positions: Vec<usize> = positions.collect::<Option<_>>().ok_or_else(form)?;
    for row in 0..batch.num_rows() {
        if keys.is_null(row) {
            continue;
        }
        let value = |(position, ty): (&usize, &SqlType)| {
            columns::cell(batch.column(ROW_IDENTITY + position), row, *ty).map_err(|e| e.report())
        };
        let values: Vec<Datum> =
            positions.iter().zip(&key.child_types).map(value).collect::<Result<_, _>>()?;
        if values.iter().any(Datum::is_null) {
            continue;
        }
        if let Some(parent) = key.canonical_of_child(&values)?
            && wanted.contains(&parent)
        {
            let version = Timestamp(versions.value(row));
            visit(Child { key: Bytes::copy_from_slice(keys.value(row)), version, parent })?;
        }
    }
    Ok(())
}
