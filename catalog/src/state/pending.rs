//! Schema changes of transactions that have not committed.
//!
//! A session keeps its transaction's changes, and sees the catalog with them applied
//! ([`crate::transaction_state`]). Before the commit, the catalog gets only what workers need to
//! read and write for the transaction: the key spaces of new tables and indexes. These are its
//! [`PendingChanges`], called its *shadow* in stored names. They have names that no client can
//! write, and other sessions do not see them ([`CatalogState::public`]). They include a new index
//! on an existing table; the table is locked against other writers, so only the transaction
//! maintains the index. A table that the transaction has rewritten is represented by a transient
//! table, whose oid and index oids are the ids of the new key spaces.
//!
//! The commit removes the pending objects and applies the changes in one step ([`Step::Publish`]).
//! If the transaction has also written rows, that step must not fail after they commit. So the
//! changes are *prepared* first, which checks them and blocks every other schema change until the
//! outcome is known ([`Step::Prepare`], then [`Step::Finish`] or [`Step::Discard`]). Meanwhile
//! nobody can write to the affected tables ([`CatalogState::is_held`]), because the transaction's
//! locks are released when its rows commit, before the changes are visible. Whoever finds a
//! prepared transaction whose coordinator is gone asks the participants named in it. Changes that
//! are not prepared are removed when their coordinator falls silent.
//!
//! A transaction without rows prepares its changes too if it has locked a table, because a lock can
//! be lost and a hold cannot. It names no participants, and [`Step::Finish`] is its commit.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use common::ids::{GroupId, Oid, RelationId, TransactionId};
use serde::{Deserialize, Serialize};

use crate::error::CatalogError;
use crate::objects::{Column, Index, PartitionMap, Table};
use crate::state::CatalogState;
use crate::state::apply::apply_all;
use crate::state::changes::Change;
use crate::state::contents::Contents;
use crate::state::terms::Term;

/// What a transaction has in the catalog before its commit, or adds to that in one step.
///
/// A state keeps the tables, indexes and maps among all others, and marks their key spaces as
/// [`PendingStorage`]. The lists of the pending changes that it keeps are empty, so a step costs
/// the same however many came before it.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(rename = "Shadow")]
pub struct PendingChanges {
    /// The coordinator's name.
    pub node: String,
    pub tables: Vec<Table>,
    pub indexes: Vec<Index>,
    pub maps: Vec<PartitionMap>,
    pub prepared: Option<Prepared>,
    /// The key spaces that the prepared changes replace, or give other epochs.
    #[serde(default)]
    pub held: BTreeSet<RelationId>,
    /// Key spaces whose objects the step withdraws. Their rows stay until the transaction ends,
    /// because ROLLBACK TO may bring them back.
    #[serde(default)]
    pub left: BTreeSet<RelationId>,
    /// In place of what was said of the same tables before.
    #[serde(default)]
    pub altered: Vec<PendingTable>,
    /// The sequences that the transaction locks. They stay listed until it ends, and meanwhile
    /// their users must take a lock too.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub sequences: BTreeMap<Oid, AwaitedUsers>,
}

/// The open transactions that a change of a sequence waits for, of those that have used it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum AwaitedUsers {
    All,
    /// Not those that have used it only in the statement that they are running.
    OfEarlierStatements,
}

/// What a transaction's own writes must take into account of a table that everybody uses.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct PendingTable {
    pub transaction: TransactionId,
    pub table: Oid,
    /// The columns as the transaction has them, if it has added both columns and indexes.
    pub columns: Option<Vec<Column>>,
    /// Indexes that the transaction has dropped, or rebuilt in another key space: its writes no
    /// longer maintain them.
    pub retired: BTreeSet<Oid>,
}

impl PendingTable {
    /// One that says that nothing has changed.
    pub(crate) fn unchanged(transaction: TransactionId, table: Oid) -> Self {
        Self { transaction, table, columns: None, retired: BTreeSet::new() }
    }

    pub(crate) fn is_unchanged(&self) -> bool {
        self.columns.is_none() && self.retired.is_empty()
    }

    fn key(&self) -> String {
        format!("{}.{}", self.table, self.transaction)
    }
}

/// A key space that an open transaction has created.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct PendingStorage {
    pub(crate) transaction: TransactionId,
}

/// Changes that take effect when the transaction's rows are committed.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Prepared {
    /// The groups that know the outcome; none if the transaction has no rows.
    pub participants: Vec<GroupId>,
    pub changes: Vec<Change>,
}

/// A step of a transaction that changes the schema.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Step {
    /// What workers must know from now on, in place of what they knew of the same key spaces.
    #[serde(rename = "Shadow")]
    Add(PendingChanges),
    /// Changes that follow when the transaction's rows are committed; they can be made, and no
    /// other schema change comes between.
    Prepare {
        /// The coordinator's name.
        node: String,
        prepared: Prepared,
    },
    /// The changes, which replace the pending ones.
    Publish(Vec<Change>),
    /// The changes that are prepared; nothing, if they are made already.
    Finish,
    /// Discards the pending changes, prepared or not.
    Discard,
}

impl CatalogState {
    /// The pending changes of open transactions.
    pub fn pending_changes(&self) -> impl Iterator<Item = (TransactionId, &PendingChanges)> {
        self.contents().pending_changes.iter().map(|(id, uncommitted)| (*id, uncommitted.as_ref()))
    }

    /// What open transactions have changed of a table that everybody uses.
    pub fn pending_tables(&self, table: Oid) -> impl Iterator<Item = &Arc<PendingTable>> {
        self.contents().pending_tables.find(Term::table(table))
    }

    /// What each open transaction that locks a sequence waits for.
    pub fn sequence_lockers(&self, sequence: Oid) -> impl Iterator<Item = AwaitedUsers> {
        self.pending_changes().filter_map(move |(_, it)| it.sequences.get(&sequence).copied())
    }

    /// The open transaction that has created a key space.
    pub fn creator_of(&self, storage: RelationId) -> Option<TransactionId> {
        self.contents().pending.get(&storage).map(|pending| pending.transaction)
    }

    /// Whether a schema change is about to be finished, so that no other may come between.
    pub(crate) fn is_preparing(&self) -> bool {
        self.pending_changes().any(|(_, uncommitted)| uncommitted.prepared.is_some())
    }

    /// Whether nobody may write to a key space until a schema change that concerns it is made or
    /// discarded.
    pub fn is_held(&self, relation: RelationId) -> bool {
        !self.contents().pending_changes.is_empty()
            && self.pending_changes().any(|(_, uncommitted)| uncommitted.held.contains(&relation))
    }
}

/// The name of a pending object.
pub(crate) fn hidden_name(id: u32, name: &str) -> String {
    format!("\u{1}{id} {name}")
}

/// The name that an object has for its transaction, and will have for all: whoever runs into it may
/// hear of it before it is published.
pub fn own_name(name: &str) -> &str {
    name.strip_prefix('\u{1}')
        .and_then(|hidden| hidden.split_once(' '))
        .map_or(name, |(_, own)| own)
}

/// The number of the transient table for a table. Objects and key spaces have their numbers from
/// one sequence.
pub(crate) fn transient_oid(table: &Table) -> Oid {
    Oid(table.storage.0)
}

impl PendingChanges {
    pub(crate) fn storages(&self) -> BTreeSet<RelationId> {
        let tables = self.tables.iter().map(|table| table.storage);
        let indexes = self.indexes.iter().map(|index| index.storage);
        tables.chain(indexes).chain(self.maps.iter().map(|map| map.relation)).collect()
    }
}

/// The key spaces that a transaction has created, whether they are still in use or not.
pub(crate) fn storages_of(contents: &Contents, transaction: TransactionId) -> Vec<RelationId> {
    contents
        .pending
        .keys_of(Term::transaction(transaction))
        .copied()
        .filter(|storage| is_own(contents, transaction, *storage))
        .collect()
}

/// What has been reported to the catalog of a transaction's changes to existing tables.
pub(crate) fn altered_by(
    contents: &Contents,
    transaction: TransactionId,
) -> Vec<Arc<PendingTable>> {
    contents
        .pending_tables
        .find(Term::transaction(transaction))
        .filter(|table| table.transaction == transaction)
        .cloned()
        .collect()
}

fn is_own(contents: &Contents, transaction: TransactionId, storage: RelationId) -> bool {
    contents.pending.get(&storage).is_some_and(|pending| pending.transaction == transaction)
}

/// Takes the table or index of a pending key space out of a state, with its map; the rows stay on
/// the workers.
fn withdraw(contents: &mut Contents, storage: RelationId) {
    let term = Term::storage(storage);
    let positions: Vec<Oid> = contents.indexes.keys_of(term).copied().collect();
    for position in positions {
        if let Some(index) = contents.indexes.remove(&position) {
            contents
                .tables
                .edit(&index.table, |table| table.indexes.retain(|oid| *oid != position));
        }
    }
    contents.tables.remove_all(term);
    contents.maps.remove(&storage);
}

/// Marks the key spaces of pending changes that list their objects themselves, as those of format 1
/// do.
pub(crate) fn mark_listed(contents: &mut Contents) {
    for (transaction, uncommitted) in contents.pending_changes.clone().iter() {
        for storage in uncommitted.storages().union(&uncommitted.left) {
            contents.pending.insert(*storage, PendingStorage { transaction: *transaction });
        }
        let PendingChanges { node, prepared, held, .. } = PendingChanges::clone(uncommitted);
        contents.pending_changes.insert(
            *transaction,
            PendingChanges { node, prepared, held, ..PendingChanges::default() },
        );
    }
}

pub(crate) fn take_step(
    contents: &mut Contents,
    transaction: TransactionId,
    step: &Step,
) -> Result<(), CatalogError> {
    match step {
        Step::Add(uncommitted) => put(contents, transaction, uncommitted),
        Step::Prepare { node, prepared } => prepare(contents, transaction, node, prepared),
        Step::Publish(changes) => publish(contents, transaction, changes),
        Step::Finish => finish(contents, transaction),
        Step::Discard => {
            discard(contents, transaction);
            Ok(())
        }
    }
}

/// Adds to the transaction's pending changes.
fn put(
    contents: &mut Contents,
    transaction: TransactionId,
    uncommitted: &PendingChanges,
) -> Result<(), CatalogError> {
    let storages = uncommitted.storages();
    require_storages(contents, &storages)?;
    for storage in storages.union(&uncommitted.left) {
        if is_own(contents, transaction, *storage) {
            withdraw(contents, *storage);
        }
    }
    for storage in storages {
        contents.pending.insert(storage, PendingStorage { transaction });
    }
    for map in &uncommitted.maps {
        super::cluster::put_map(contents, map.clone())?;
    }
    for table in &uncommitted.tables {
        contents.tables.insert(table.oid, table.clone());
    }
    for index in &uncommitted.indexes {
        let table =
            contents.tables.get(&index.table).ok_or(CatalogError::MissingObject(index.table))?;
        // A rewritten or rebuilt index exists beside the one that everybody else uses.
        let position = if contents.indexes.contains_key(&index.oid) {
            Oid(index.storage.0)
        } else {
            index.oid
        };
        if !table.indexes.contains(&position) {
            contents.tables.edit(&index.table, |table| table.indexes.push(position));
        }
        contents.indexes.insert(position, index.clone());
    }
    for table in &uncommitted.altered {
        if table.is_unchanged() {
            contents.pending_tables.remove(&table.key());
        } else {
            contents.pending_tables.insert(table.key(), table.clone());
        }
    }
    let mut sequences = locked_sequences(contents, transaction);
    sequences.extend(&uncommitted.sequences);
    contents.pending_changes.insert(
        transaction,
        PendingChanges { node: uncommitted.node.clone(), sequences, ..PendingChanges::default() },
    );
    Ok(())
}

fn locked_sequences(
    contents: &Contents,
    transaction: TransactionId,
) -> BTreeMap<Oid, AwaitedUsers> {
    contents.pending_changes.get(&transaction).map(|it| it.sequences.clone()).unwrap_or_default()
}

/// Checks the changes and keeps them until the transaction's outcome is known.
fn prepare(
    contents: &mut Contents,
    transaction: TransactionId,
    node: &str,
    prepared: &Prepared,
) -> Result<(), CatalogError> {
    let mut tried = contents.clone();
    publish(&mut tried, transaction, &prepared.changes)?;
    let replaced = tried
        .maps
        .differences(&contents.maps)
        .filter(|map| map.old.is_some() && map.old != map.new);
    let held = replaced
        .map(|map| *map.key)
        .filter(|storage| !is_own(contents, transaction, *storage))
        .collect();
    let sequences = locked_sequences(contents, transaction);
    contents.pending_changes.insert(
        transaction,
        PendingChanges {
            node: node.to_owned(),
            prepared: Some(prepared.clone()),
            held,
            sequences,
            ..PendingChanges::default()
        },
    );
    Ok(())
}

/// Replaces the pending changes with the committed ones.
fn publish(
    contents: &mut Contents,
    transaction: TransactionId,
    changes: &[Change],
) -> Result<(), CatalogError> {
    let storages = remove(contents, transaction);
    let start = contents.clone();
    apply_all(contents, changes)?;
    super::outdated_writers::refuse(&start, contents);
    let kept = contents
        .changed_storages(&start)
        .into_iter()
        .filter(|storage| contents.table_of_storage(*storage).is_some())
        .collect();
    require_storages(contents, &kept)?;
    // What the transaction created and dropped again.
    storages
        .into_iter()
        .filter(|storage| !kept.contains(storage))
        .for_each(|storage| contents.drop_storage(storage));
    Ok(())
}

/// Takes pending changes out of a state, and returns their key spaces.
fn remove(contents: &mut Contents, transaction: TransactionId) -> Vec<RelationId> {
    contents.pending_changes.remove(&transaction);
    for table in altered_by(contents, transaction) {
        contents.pending_tables.remove(&table.key());
    }
    let storages = storages_of(contents, transaction);
    for storage in &storages {
        withdraw(contents, *storage);
        contents.pending.remove(storage);
    }
    storages
}

/// Takes away what the open transactions of a coordinator have here that is gone. Prepared ones
/// have participants to ask.
pub(crate) fn forget_node(contents: &mut Contents, node: &str) {
    let is_left =
        |uncommitted: &PendingChanges| uncommitted.node == node && uncommitted.prepared.is_none();
    let left: Vec<TransactionId> = contents
        .pending_changes
        .iter()
        .filter(|(_, uncommitted)| is_left(uncommitted))
        .map(|(id, _)| *id)
        .collect();
    left.into_iter().for_each(|transaction| discard(contents, transaction));
}

/// A transaction whose coordinator was taken for dead has lost its pending changes, and the key
/// spaces with it.
fn require_storages(
    contents: &Contents,
    storages: &BTreeSet<RelationId>,
) -> Result<(), CatalogError> {
    let is_gone = storages.iter().any(|storage| contents.dropped.contains_key(storage));
    if is_gone { Err(CatalogError::Discarded) } else { Ok(()) }
}

/// Makes prepared changes; a transaction that is not (or no more) prepared is let be.
fn finish(contents: &mut Contents, transaction: TransactionId) -> Result<(), CatalogError> {
    let prepared = contents
        .pending_changes
        .get(&transaction)
        .and_then(|uncommitted| uncommitted.prepared.clone());
    prepared.map_or(Ok(()), |prepared| publish(contents, transaction, &prepared.changes))
}

/// Discards pending changes with all that was stored for them.
fn discard(contents: &mut Contents, transaction: TransactionId) {
    remove(contents, transaction).into_iter().for_each(|storage| contents.drop_storage(storage));
}
