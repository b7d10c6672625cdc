//! ADD PRIMARY KEY and ADD UNIQUE.

use catalog::changes::Change;
use catalog::objects::{Enforcement, IndexState, PartitionMethod, Partitioning, Table, UniqueConstraint};
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use sqlparser::ast::AlterColumnOperation;

use super::create_index::{build, refuse_duplicates, with_next_epochs};
use super::definer::{Definer, NewTable, PartitionWish, attnums, key_schema};
use super::definition::UniqueDraft;
use super::swap::{Rewrite, rewrite};
use super::{ATTEMPTS_MAX, Ids, Surroundings, alter_column, foreign_key, partitions, propose, too_many_attempts};
use crate::session::Session;

pub(super) async fn add_unique(session: &mut Session, table: Oid, unique: UniqueDraft) -> Result<(), Report> {
    let around = Surroundings::of(session);
    let found = around.state.table(table).ok_or_else(|| Report::new(SqlState::UNDEFINED_TABLE, "the table was dropped meanwhile"))?;
    partitions::refuse_new_key(&found, &unique)?;
    if unique.is_primary {
        if found.primary_key().is_some() {
            let message = format!("multiple primary keys for table \"{}\" are not allowed", found.name);
            return Err(Report::new(SqlState::INVALID_TABLE_DEFINITION, message));
        }
        if unique.timing.is_none() {
            return add_key(session, table, unique).await;
        }
        // Rows cannot be kept by a key that may be there twice for a while.
        for column in &unique.columns {
            alter_column::alter(session, table, column, &AlterColumnOperation::SetNotNull).await?;
        }
    }
    for _ in 0..ATTEMPTS_MAX {
        let around = Surroundings::of(session);
        let Some(found) = around.state.table(table) else { return Err(too_many_attempts()) };
        let partitions = around.state.partition_map(found.storage).map_or(1, |m| m.partitions.len());
        let mut ids = Ids::take(session, 8 + partitions).await?;
        let mut definer = Definer {
            state: &around.state,
            settings: &around.settings,
            schema: found.schema,
            name: &found.name,
            ids: &mut ids,
            wish: PartitionWish::default(),
            taken: Vec::new(),
        };
        let mut new = NewTable { table: Table::clone(&found), indexes: Vec::new(), maps: Vec::new(), sequences: Vec::new() };
        definer.unique(&mut new, unique.clone(), IndexState::Building)?;
        let Some(index) = new.indexes.pop() else { return Err(Report::unsupported("this unique constraint on a table with rows")) };
        let oid = index.oid;
        new.table.indexes.retain(|i| *i != oid);
        let epochs = with_next_epochs(&around.state, &found)?;
        let mut changes = vec![Change::AlterTable(new.table), Change::CreateIndex(index)];
        changes.extend(new.maps.into_iter().map(Change::PutPartitionMap));
        changes.push(Change::PutPartitionMap(epochs));
        if let Some(version) = propose(session, around.state.version(), &changes).await? {
            build(session, version, oid).await?;
            return if unique.timing.is_some() { refuse_duplicates(session, oid).await } else { Ok(()) };
        }
    }
    Err(too_many_attempts())
}

/// ADD PRIMARY KEY to a table without one: the key takes the place of the hidden row id.
async fn add_key(session: &mut Session, oid: Oid, draft: UniqueDraft) -> Result<(), Report> {
    let constraint = Ids::take(session, 1).await?.oid()?;
    rewrite(session, oid, |_, old| {
        let mut table = old.clone();
        let wanted = attnums(&table.columns, &draft.columns, true)?;
        let row_id = table.columns.iter().find(|c| c.hidden && !c.dropped).map(|c| c.attnum);
        let is_cut_by_row_id = row_id.is_some_and(|id| table.partitioning.columns == [id]);
        let columns = if is_cut_by_row_id { wanted.clone() } else { table.partitioning.columns.clone() };
        if !columns.iter().all(|c| wanted.contains(c)) {
            return Err(Report::unsupported("a primary key that lacks a column by which its table is cut, on a table with rows"));
        }
        for column in &mut table.columns {
            column.not_null |= wanted.contains(&column.attnum);
            if column.hidden {
                column.dropped = true;
                column.not_null = false;
            }
        }
        let mut key_columns = columns.clone();
        key_columns.extend(wanted.iter().copied().filter(|a| !columns.contains(a)));
        let hashed = if table.partitioning.method == PartitionMethod::Hash { columns.len() } else { 0 };
        let key = key_schema(&table.columns, &key_columns, hashed, table.partitioning.key.hash_buckets)?;
        table.partitioning = Partitioning { columns, key_columns, key, ..table.partitioning.clone() };
        let name = draft.name.clone().unwrap_or_else(|| foreign_key::made_name(&table.name, "", "pkey"));
        let unique = UniqueConstraint { oid: constraint, name, is_primary: true, columns: wanted, enforced_by: Enforcement::TableKey };
        table.uniques.push(unique);
        Ok(Rewrite { table, values: Vec::new(), fresh: Vec::new(), dropped: Vec::new(), more: Vec::new(), source: None })
    })
    .await
    .map(|_| ())
}
