//! Merges sorted runs in a tree of losers, which takes one comparison on each level for a record.

use std::hint::select_unpredictable;

use bytes::{Buf, Bytes};
use common::error::Report;
use common::tasks::interrupt;
use parking_lot::Mutex;

use super::record::{Record, head};
use super::runs::{Run, Store};

pub(super) struct Merge {
    rests: Vec<Rest>,
    /// The run with the least key, and then the loser at each node. Node n has the children 2n and
    /// 2n + 1, and the runs stand for the nodes after the last.
    tree: Vec<Player>,
    /// So many first bytes are the same in all keys.
    prefix: usize,
}

/// What is left of a run.
struct Rest {
    /// It is empty only after the run's last record.
    block: Bytes,
    later: Run,
}

/// A run in the tree.
#[derive(Clone, Copy, Default)]
struct Player {
    /// The [`head`] of its next key, or the greatest number if it has ended.
    head: u128,
    run: usize,
}

impl Merge {
    pub(super) fn new(
        runs: impl IntoIterator<Item = Run>,
        store: &Mutex<Store>,
    ) -> Result<Self, Report> {
        let prefix = store.lock().prefix.as_ref().map_or(0, Vec::len);
        let rests = runs.into_iter().map(|later| Rest { block: Bytes::new(), later }).collect();
        let mut merge = Self { rests, tree: Vec::new(), prefix };
        let count = merge.rests.len();
        let mut winners = vec![Player::default(); count];
        for run in 0..count {
            winners.push(merge.player(run, store)?);
        }
        merge.tree.resize(count, Player::default());
        for node in (1..count).rev() {
            (winners[node], merge.tree[node]) =
                merge.play(winners[2 * node], winners[2 * node + 1]);
        }
        if count > 0 {
            merge.tree[0] = winners[1];
        }
        Ok(merge)
    }

    /// Gives `take` the next record, after the block that it lies in.
    #[inline]
    pub(super) fn next<T>(
        &mut self,
        store: &Mutex<Store>,
        take: impl FnOnce(&Bytes, Record<'_>) -> Result<T, Report>,
    ) -> Result<Option<T>, Report> {
        interrupt::tick();
        let Some(&Player { run, .. }) = self.tree.first() else { return Ok(None) };
        let block = &mut self.rests[run].block;
        if block.is_empty() {
            return Ok(None);
        }
        let record = Record::first_of(block);
        let (length, taken) = (record.bytes().len(), take(block, record)?);
        block.advance(length);
        let (mut winner, mut node) = (self.player(run, store)?, self.rests.len() + run);
        while node > 1 {
            node /= 2;
            (winner, self.tree[node]) = self.play(winner, self.tree[node]);
        }
        self.tree[0] = winner;
        Ok(Some(taken))
    }

    /// A run at its next record. It takes the next block if the present one is used up.
    #[inline]
    fn player(&mut self, run: usize, store: &Mutex<Store>) -> Result<Player, Report> {
        let Rest { block, later } = &mut self.rests[run];
        if block.is_empty() {
            let next = later.pop_front().map(|next| store.lock().take(next));
            *block = next.transpose()?.unwrap_or_default();
        }
        Ok(Player { head: self.key(run).map_or(u128::MAX, |key| head(key, self.prefix)), run })
    }

    #[inline]
    fn key(&self, run: usize) -> Option<&[u8]> {
        let block = &self.rests[run].block;
        (!block.is_empty()).then(|| Record::first_of(block).key())
    }

    /// Returns the winner and the loser.
    #[inline]
    fn play(&self, one: Player, other: Player) -> (Player, Player) {
        let wins = match one.head == other.head {
            true => self.precedes(one.run, other.run),
            false => one.head < other.head,
        };
        (select_unpredictable(wins, one, other), select_unpredictable(wins, other, one))
    }

    fn precedes(&self, run: usize, other: usize) -> bool {
        self.key(run).is_some_and(|key| self.key(other).is_none_or(|other| key < other))
    }
}
