//! Weights that are spread over workers, and the choice of the next one to move.

use std::collections::BTreeSet;

/// Each weight has a key, which also decides between equal weights.
pub(super) struct Spread<K> {
    held: Vec<BTreeSet<(u64, K)>>,
    sums: Vec<u64>,
    mean: u64,
    /// Workers that have nothing to give.
    is_spent: Vec<bool>,
}

impl<K: Copy + Ord + Default> Spread<K> {
    /// Of weights with their workers and keys.
    pub(super) fn new(workers: usize, weights: impl Iterator<Item = (usize, u64, K)>) -> Self {
        let (mut held, mut sums) = (vec![BTreeSet::new(); workers], vec![0; workers]);
        for (worker, weight, key) in
            weights.filter(|(worker, weight, _)| *worker < workers && *weight > 0)
        {
            held[worker].insert((weight, key));
            sums[worker] += weight;
        }
        let mean = sums.iter().sum::<u64>() / workers.max(1) as u64;
        Self { held, sums, mean, is_spent: vec![false; workers] }
    }

    /// The fullest worker that may have something to give and the emptiest, unless they are even.
    /// `totals` decides between equals.
    pub(super) fn extremes(&self, tolerance: f64, totals: &[u64]) -> Option<(usize, usize)> {
        let fullness = |worker: &usize| (self.sums[*worker], totals[*worker]);
        let from =
            (0..self.sums.len()).filter(|worker| !self.is_spent[*worker]).max_by_key(fullness)?;
        let to = (0..self.sums.len()).min_by_key(fullness)?;
        let gap = self.sums[from] - self.sums[to];
        (gap > 1 && gap as f64 > tolerance * self.mean as f64).then_some((from, to))
    }

    /// Moves the largest weight that takes neither worker past the mean, or else the smallest that
    /// narrows the gap. Without one, `from` is spent.
    pub(super) fn shift(
        &mut self,
        from: usize,
        to: usize,
        weight_max: u64,
        may_move: impl Fn(K) -> bool,
    ) -> Option<K> {
        let (full, empty) = (self.sums[from], self.sums[to]);
        let weight_max = weight_max.min(full - empty - 1);
        let fitting =
            full.saturating_sub(self.mean).min(self.mean.saturating_sub(empty)).min(weight_max);
        let held = &self.held[from];
        let largest =
            held.range(..(fitting + 1, K::default())).rev().find(|(_, key)| may_move(*key));
        let least = largest.map_or(fitting + 1, |(weight, _)| *weight);
        let mut candidates =
            held.range((least, K::default())..).take_while(|(weight, _)| *weight <= weight_max);
        let Some(&(weight, key)) = candidates.find(|(_, key)| may_move(*key)) else {
            self.is_spent[from] = true;
            return None;
        };
        self.held[from].remove(&(weight, key));
        self.held[to].insert((weight, key));
        self.sums[from] -= weight;
        self.sums[to] += weight;
        Some(key)
    }
}
