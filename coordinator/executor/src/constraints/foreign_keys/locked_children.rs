//! The rows that a referential action changes: all are found and locked before any is changed.

use std::collections::HashMap;
use std::sync::Arc;

use batch::memory::SpillList;
use batch::sorter::{Sorted, Sorter};
use bytes::{Buf, Bytes};
use common::error::Report;
use rpc::worker_api::{LockMode, LockedRow};
use schema::foreign_keys::CompiledKey;
use schema::isolation::concurrent_change;
use schema::target_tree::TargetTree;

use super::ATTEMPTS_MAX;
use super::children::{self, Child, RemovedParent};
use crate::locks::lock_rows::lock_each_tree_row;
use crate::session::SessionState;

/// A table with referencing rows: its copy of the key, and how they are locked.
pub(super) type Source<'a> = (&'a CompiledKey, LockMode);

/// Any number of locked rows, in the order of their parents.
pub(super) struct LockedChildren {
    /// A record's key has the indexes of the parent, the table, the search and the row, and then
    /// the row's key. Its value is the row.
    sorted: Sorted,
    next: Option<(Bytes, Bytes)>,
    /// For each table, the search whose rows had not changed when they were locked.
    searches: Vec<usize>,
}

/// One of them.
pub(super) struct LockedChild {
    /// The index of its [`Source`].
    pub table: usize,
    pub key: Bytes,
    pub row: Bytes,
}

impl LockedChildren {
    /// Finds the rows that reference these parents, and locks them.
    pub(super) async fn find(
        session: &mut SessionState,
        (targets, tables): (&TargetTree, &[Source<'_>]),
        gone: &[RemovedParent],
    ) -> Result<Self, Report> {
        // Of equal parents the first gets the rows.
        let parents: HashMap<&Bytes, usize> =
            gone.iter().enumerate().rev().map(|(at, parent)| (&parent.canonical, at)).collect();
        let (mut sorter, mut searches) = (Sorter::new("the referencing rows"), Vec::new());
        'tables: for (table, &(key, mode)) in tables.iter().enumerate() {
            for search in 0..ATTEMPTS_MAX as usize {
                let mut found = SpillList::default();
                children::find(session, key, gone, &mut |child| found.push(child)).await?;
                // All are locked even if one has changed, so that the next search can succeed.
                let (mut is_current, mut before) = (true, 0);
                for piece in found.into_pieces() {
                    let piece = piece?;
                    let keep = |at: usize, row: &[u8]| {
                        let place = [parents[&piece[at].parent], table, search, before + at];
                        let place = place.map(|index| (index as u64).to_be_bytes());
                        sorter.push(&[place.as_flattened(), &piece[at].key], &[row])
                    };
                    is_current &= lock(session, targets, (key, mode), &piece, keep).await?;
                    before += piece.len();
                }
                if is_current {
                    searches.push(search);
                    continue 'tables;
                }
            }
            return Err(concurrent_change(false));
        }
        let mut sorted = sorter.sorted()?;
        Ok(Self { next: sorted.next_record()?, sorted, searches })
    }

    /// Takes the next row of the parent with this index. Those of earlier parents are passed over.
    pub(super) fn next_of(&mut self, parent: usize) -> Result<Option<LockedChild>, Report> {
        let is_due = |(key, _): &mut (Bytes, Bytes)| key.as_ref().get_u64() <= parent as u64;
        while let Some((mut key, row)) = self.next.take_if(is_due) {
            self.next = self.sorted.next_record()?;
            let [own, table, search, _] = [(); 4].map(|()| key.get_u64() as usize);
            if own == parent && self.searches[table] == search {
                return Ok(Some(LockedChild { table, key, row }));
            }
        }
        Ok(None)
    }
}

/// Locks rows, and passes each to `keep` with its index. Returns false if one has changed since it
/// was found.
async fn lock(
    session: &mut SessionState,
    targets: &TargetTree,
    (key, mode): Source<'_>,
    found: &[Child],
    mut keep: impl FnMut(usize, &[u8]) -> Result<(), Report>,
) -> Result<bool, Report> {
    let (wait, bound, coordinator) =
        (session.lock_wait(), session.transaction.bound(), Arc::clone(&session.coordinator));
    let transaction = session.transaction.transaction(&coordinator).await?;
    let transaction = transaction
        .ok_or_else(|| Report::internal("a foreign key acts outside of a transaction"))?;
    let rows: Vec<_> = found.iter().map(|child| (key.child, child.key.clone())).collect();
    let mut is_current = true;
    let take = |at: usize, locked: LockedRow| match locked.found() {
        Some(row) if row.version == found[at].version => {
            bound.check(row.version)?;
            keep(at, &row.row)
        }
        // Who keeps a snapshot cannot look again.
        row if !bound.is_none() => Err(concurrent_change(row.is_none())),
        _ => {
            is_current = false;
            Ok(())
        }
    };
    lock_each_tree_row(transaction, targets, &rows, (mode, wait), take).await?;
    Ok(is_current)
}
