//! Unique keys. A row takes one slot in each unique key of its table: the row's own key, or an
//! entry of a unique index. A transaction that locks a slot learns which row has it, and no other
//! transaction can take or leave the slot before the commit.

use std::sync::Arc;

use batch::memory::SpillList;
use batch::stored_expression::IndexedValues;
use bytes::Bytes;
use catalog::objects::{Enforcement, Index, IndexScope, Table, UniqueConstraint};
use catalog::state::CatalogState;
use common::datum::Datum;
use common::error::{Report, ShownKey, SqlError, Violation};
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use rpc::worker_api::{LockMode, LockWait};
use schema::names;
use schema::sync_index::{SyncIndex, table_key};
use schema::target_table::{TargetTable, position};
use schema::write_set::RowEvent;
use syntax::ast::{Call, Expr, ObjectName, Query, Select, Source, Test, TypeName};
use txn::transaction::Transaction;

use crate::constraints::exclusion;
use crate::constraints::foreign_keys::check::run_deferred;
use crate::inner_queries::{index_names, index_value, is_present, rows_with};
use crate::locks::key_slots;
use crate::locks::lock_rows::{lock_at, lock_keys, lock_rows};
use crate::session::SessionState;
use crate::session::newest_rows::NewestRows;

/// One unique key of a table.
pub struct UniqueKey<'a> {
    target: &'a TargetTable,
    by: EnforcedBy<'a>,
}

enum EnforcedBy<'a> {
    TableKey,
    Global(&'a SyncIndex),
    /// Its entries lie in the partitions of their rows.
    Local(Arc<Index>, IndexedValues),
}

impl<'a> UniqueKey<'a> {
    /// Those of a table, or the one among them that is named by the oid of its index, or of the
    /// constraint that the table's key enforces.
    pub fn all(
        state: &CatalogState,
        target: &'a TargetTable,
        named: Option<Oid>,
    ) -> Result<Vec<Self>, Report> {
        let is_wanted = |oid: Option<Oid>| named.is_none() || named == oid;
        let mut all = Vec::new();
        if target.row_id.is_none() && is_wanted(target.key_constraint) {
            all.push(Self { target, by: EnforcedBy::TableKey });
        }
        for index in target
            .table
            .indexes
            .iter()
            .filter_map(|oid| state.index(*oid))
            .filter(|i| i.unique && is_wanted(Some(i.oid)))
        {
            let by = match index.scope {
                IndexScope::Local => {
                    let indexed = IndexedValues::new(&target.table, &index)?;
                    EnforcedBy::Local(index, indexed)
                }
                IndexScope::Global { .. } => {
                    match target.sync_indexes.iter().find(|sync| sync.index.oid == index.oid) {
                        Some(sync) => EnforcedBy::Global(sync),
                        None => continue,
                    }
                }
            };
            all.push(Self { target, by });
        }
        Ok(all)
    }

    /// Whether it was created before an index.
    pub fn is_older_than(&self, other: Oid) -> bool {
        match &self.by {
            EnforcedBy::TableKey => self.target.key_constraint.is_none_or(|oid| oid < other),
            EnforcedBy::Global(sync) => sync.index.oid < other,
            EnforcedBy::Local(index, _) => index.oid < other,
        }
    }

    /// Locks the slot of a stored row; returns the key of the row that already has it.
    pub async fn lock(
        &self,
        transaction: &mut Transaction,
        (key, stored): (&Bytes, &[Datum]),
        wait: LockWait,
    ) -> Result<Option<Bytes>, Report> {
        let Some(slot) = self.slot(key, stored)? else { return Ok(None) };
        self.lock_slot(transaction, slot, wait).await
    }

    /// The slot of a stored row; `None` for a row that may have duplicates.
    pub fn slot(&self, key: &Bytes, stored: &[Datum]) -> Result<Option<KeySlot>, Report> {
        let entry = match &self.by {
            EnforcedBy::TableKey => Some(key.clone()),
            EnforcedBy::Global(index) => {
                index.entry(stored, key)?.filter(|entry| entry.is_unique).map(|entry| entry.key)
            }
            EnforcedBy::Local(index, indexed) => {
                let values =
                    if indexed.covers(stored)? { indexed.of(stored)? } else { return Ok(None) };
                let mut entry = self.target.destination().route(key).1.id.0.to_be_bytes().to_vec();
                index.key.encode(&values, &mut entry).map_err(|e| e.report())?;
                indexed.are_unique(&values).then(|| entry.into())
            }
        };
        Ok(entry.map(|entry| KeySlot { row: key.clone(), entry }))
    }

    /// Locks a slot against other writers; returns the key of the row that already has it.
    pub async fn lock_slot(
        &self,
        transaction: &mut Transaction,
        slot: KeySlot,
        wait: LockWait,
    ) -> Result<Option<Bytes>, Report> {
        let (target, mode, keys) = (self.target, LockMode::ForNoKeyUpdate, vec![slot.entry]);
        let found = match &self.by {
            EnforcedBy::TableKey => {
                return Ok(lock_rows(transaction, target, keys, mode, wait)
                    .await?
                    .pop()
                    .flatten()
                    .map(|_| slot.row));
            }
            EnforcedBy::Global(index) => {
                lock_keys(transaction, target.version, index.destination(), keys, mode, wait)
                    .await?
                    .pop()
                    .flatten()
            }
            EnforcedBy::Local(index, _) => {
                let at = target.destination().route(&slot.row);
                lock_at(transaction, target.version, index.storage, at, keys, (mode, wait))
                    .await?
                    .pop()
                    .and_then(|row| row.found())
            }
        };
        found.map(|entry| table_key(&entry.row)).transpose()
    }
}

/// The key of a row, and the key that it takes in a table or an index.
pub struct KeySlot {
    row: Bytes,
    entry: Bytes,
}

/// When more keys are checked at once, the whole table is looked at.
const NAMED_MAX: usize = 50;

/// Looks whether rows that were written have a deferrable key that others have too: 23505.
///
/// Its index admits duplicates. A transaction that checks a key locks the slot that its entries
/// would have if they were unique, and then looks at the newest state: of two transactions that
/// write the same key, the one that checks later sees what the other has committed, or waits for
/// it.
pub async fn check(
    session: &mut SessionState,
    table: Oid,
    constraint: Oid,
    rows: SpillList<RowEvent>,
) -> Result<(), Report> {
    let view = session.view();
    let Some(target) = view.target_table(table, &session.expression_settings())? else {
        return Ok(());
    };
    let Some(unique) = target.table.uniques.iter().find(|unique| unique.oid == constraint) else {
        return Ok(());
    };
    let Enforcement::Index(index) = unique.enforced_by else { return Ok(()) };
    let state = Arc::clone(view.state());
    let index = state
        .index(index)
        .ok_or_else(|| Report::internal("the index of a deferrable key has gone"))?;
    if unique.is_exclusion() {
        return Box::pin(exclusion::check(session, &target, unique, rows)).await;
    }
    let key_of = |row: &Vec<Datum>| -> Vec<Datum> {
        unique.columns.iter().map(|attnum| row[position(*attnum)].clone()).collect()
    };
    let mut named = Vec::new();
    for piece in rows.into_pieces() {
        let (piece, mut written) = (piece?, Vec::new());
        for row in &piece {
            let Some((stored, new)) = row.new.as_ref().map(|it| (it.as_slice(), key_of(it))) else {
                continue;
            };
            let may_collide = index.nulls_not_distinct || !new.iter().any(Datum::is_null);
            if may_collide && row.old.as_ref().map(key_of).as_ref() != Some(&new) {
                written.push((stored, new));
            }
        }
        key_slots::lock(session, &view, &index, &written).await?;
        named.extend(written.into_iter().map(|(_, key)| key).take(NAMED_MAX + 1 - named.len()));
    }
    let (among, parameters) = match named.len() {
        0 => return Ok(()),
        // What waits to be checked is checked now: all others have keys of their own.
        many if many > NAMED_MAX => (true.into(), Vec::new()),
        _ => has_one_of(&target.table, &index, named),
    };
    let mut newest = NewestRows::of(session).await?;
    let session = newest.session();
    let found = duplicated_among(session, &state, &target.table, &index, among, parameters).await;
    let Some(key) = found? else { return Ok(()) };
    let message = format!("duplicate key value violates unique constraint \"{}\"", unique.name);
    let report = Report::new(SqlState::UNIQUE_VIOLATION, message)
        .with_violation(Violation::Duplicate { key, is_new: true });
    Err(target.named(report, Some(&unique.name)))
}

/// Runs the deferred checks of a table's keys now. Returns `false` if a key is there twice, and the
/// transaction must fail then. Only such a row has a pending check in PostgreSQL. Neither has a row
/// that keeps its reference and only moves, so its foreign keys are checked now too.
pub async fn hold_now(session: &mut SessionState, table: &Table) -> Result<bool, Report> {
    let references = table.foreign_keys.iter().map(|key| key.oid);
    let references = references.filter(|key| session.transaction.defers_only_kept(*key));
    let keys = table.triggers.iter().filter(|it| it.is_of_key()).map(|it| it.oid);
    let keys: Vec<Oid> = keys.chain(references).collect();
    match run_deferred(session, Some(&keys)).await {
        Err(error) if error.sqlstate.as_str().starts_with("23") => Ok(false),
        checked => checked.map(|()| true),
    }
}

/// The condition that a row has one of these keys, and its parameters.
fn has_one_of(
    table: &Table,
    index: &Index,
    keys: Vec<Vec<Datum>>,
) -> (Expr, Vec<(SqlType, Datum)>) {
    let (mut alternatives, mut parameters) = (Vec::new(), Vec::new());
    for values in keys {
        let mut conditions = Vec::new();
        for (column, value) in index.columns.iter().zip(values) {
            conditions.push(if value.is_null() {
                index_value(table, column).is(Test::Null)
            } else {
                parameters.push((column.ty(table).without_alias().without_typmod(), value));
                index_value(table, column).by_built_in("=", Expr::parameter(parameters.len()))
            });
        }
        alternatives.push(Expr::all(conditions));
    }
    (Expr::any(alternatives), parameters)
}

/// A key of an index that more than one row has, among those that a condition holds for.
pub async fn duplicated(
    session: &mut SessionState,
    state: &CatalogState,
    table: &Table,
    index: &Index,
    among: Expr,
) -> Result<Option<ShownKey>, Report> {
    duplicated_among(session, state, table, index, among, Vec::new()).await
}

/// The same for a condition with parameters.
async fn duplicated_among(
    session: &mut SessionState,
    state: &CatalogState,
    table: &Table,
    index: &Index,
    among: Expr,
    parameters: Vec<(SqlType, Datum)>,
) -> Result<Option<ShownKey>, Report> {
    let mut keys = Vec::new();
    for column in &index.columns {
        let value = index_value(table, column);
        keys.push(value.collated(column.collation.map(|it| names::collation_name(state, it))));
    }
    let not_null = keys.iter().filter(|_| !index.nulls_not_distinct).cloned().map(is_present);
    let predicate = index.predicate.as_ref().map(|it| Expr::stored(&it.definition));
    let condition = Expr::all([among].into_iter().chain(not_null).chain(predicate));
    let shown = keys.iter().map(|key| {
        let text = key.clone().cast(TypeName::built_in("text"));
        Expr::coalesce(text, Expr::string("null"))
    });
    let shown = Expr::call("concat_ws", [Expr::string(", ")].into_iter().chain(shown));
    let rows = Select::of([shown])
        .reading(Source::only(ObjectName::of_oid(table.oid)))
        .filtered(condition);
    let having = Some(Expr::from(Call::count()).by_built_in(">", Expr::number(1)));
    let order_by = keys.iter().cloned().map(Into::into).collect();
    let query = Query { order_by, ..Select { having, ..rows.grouped(keys) }.into() };
    let rows = rows_with(session, query.limited(1), parameters, &[Scalar::Text.into()]).await?;
    let Some(Datum::Text(values)) = rows.into_iter().flatten().next() else { return Ok(None) };
    Ok(Some(ShownKey { columns: index_names(state, table, index), values }))
}

/// The oldest index of a deferrable constraint among the arbiters of ON CONFLICT. PostgreSQL tries
/// the arbiters in the order of their oids, and fails when it reaches this one.
pub fn first_deferrable(table: &Table, arbiter: Option<Oid>) -> Option<Oid> {
    let is_asked = |unique: &&UniqueConstraint| {
        arbiter.is_none_or(|arbiter| unique.enforced_by == Enforcement::Index(arbiter))
    };
    let asked = table.uniques.iter().filter(is_asked);
    asked.filter(|unique| table.timing_of(unique).is_some()).map(index_oid).min()
}

/// The oid of a constraint's index. The table's own key has none, so the constraint stands for it.
pub fn index_oid(unique: &UniqueConstraint) -> Oid {
    match unique.enforced_by {
        Enforcement::TableKey => unique.oid,
        Enforcement::Index(index) => index,
    }
}

/// ON CONFLICT cannot go by keys that may be there twice for a while: 55000.
pub fn deferrable_arbiter() -> Report {
    let message = "ON CONFLICT does not support deferrable unique constraints/exclusion \
                   constraints as arbiters";
    Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
}
