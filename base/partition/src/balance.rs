//! Where new partitions go, and which moves even out the load. Pure: sizes in, decisions out.
//!
//! [`rebalance`] works in three passes, each of which moves a partition from the fullest worker to
//! the emptiest only if that narrows the gap:
//!
//! 1. The partitions of workers that leave go to the emptiest of the others.
//! 2. Each table is evened out by itself: by the number of its partitions if they are of about one
//!    size, otherwise by their weight.
//! 3. The workers' totals are evened out, with moves that leave every table as even as it was. This
//!    spreads tables of few partitions.

pub mod load;
mod spread;

use std::collections::HashMap;

use self::spread::Spread;

/// Workers are even if the gap between them is at most this share of their mean.
const TOLERANCE: f64 = 0.08;
/// Partitions are of one size if their standard deviation is at most this share of their mean.
const SIZE_DEVIATION_MAX: f64 = 0.2;
/// Below this weight, differences in size are noise. In a worker's total each partition counts for
/// this much more than its bytes.
const SMALL_BYTES: u64 = 32 << 10;

/// Places `count` new partitions on workers that hold `loads` partitions each: for every partition
/// the index of its worker. Runs of neighbouring partitions are assigned round-robin, starting at
/// the least loaded worker, so that a scan's ranges spread.
pub fn place(count: usize, loads: &[usize]) -> Vec<usize> {
    let mut loads = loads.to_vec();
    (0..count)
        .filter_map(|_| {
            let least = (0..loads.len()).min_by_key(|&worker| loads[worker])?;
            loads[least] += 1;
            Some(least)
        })
        .collect()
}

/// A partition, together with those that are co-located with it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Unit {
    /// Its worker. One at or above the number of workers is leaving.
    pub owner: usize,
    pub bytes: u64,
    /// Requests a second.
    pub load: u64,
}

/// One move of a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Move {
    /// Indexes into the tables given, and into that table's partitions.
    pub table: usize,
    pub partition: usize,
    pub to: usize,
}

/// The moves after which `workers` workers are even. No partition moves twice.
pub fn rebalance(tables: &[Vec<Unit>], workers: usize) -> Vec<Move> {
    let mut cluster = Cluster::new(tables, workers);
    cluster.evacuate();
    (0..tables.len())
        .filter(|table| tables[*table].len() > 1)
        .for_each(|table| cluster.even_table(table));
    cluster.even_totals();
    cluster.moves(tables)
}

/// The moves that empty the workers that leave, and no others.
pub fn evacuate(tables: &[Vec<Unit>], workers: usize) -> Vec<Move> {
    let mut cluster = Cluster::new(tables, workers);
    cluster.evacuate();
    cluster.moves(tables)
}

/// The gap between the fullest and the emptiest worker after some moves, as a share of the mean: 0
/// for an even cluster.
pub fn imbalance(tables: &[Vec<Unit>], workers: usize, moves: &[Move]) -> f64 {
    let mut cluster = Cluster::new(tables, workers);
    moves.iter().for_each(|step| cluster.assign(step.table, step.partition, step.to));
    let totals = &cluster.totals;
    let gap = totals.iter().max().zip(totals.iter().min()).map_or(0, |(most, least)| most - least);
    if gap == 0 { 0.0 } else { gap as f64 * workers as f64 / totals.iter().sum::<u64>() as f64 }
}

#[derive(Clone, Copy)]
struct Weighed {
    owner: usize,
    /// What it counts for in its table, and in its worker's total.
    in_table: u64,
    in_total: u64,
}

struct Cluster {
    tables: Vec<Vec<Weighed>>,
    /// By worker; those that leave are left out.
    totals: Vec<u64>,
}

impl Cluster {
    fn new(tables: &[Vec<Unit>], workers: usize) -> Self {
        let tables: Vec<Vec<Weighed>> = tables.iter().map(|units| weigh(units)).collect();
        let mut totals = vec![0; workers];
        tables
            .iter()
            .flatten()
            .filter(|unit| unit.owner < workers)
            .for_each(|unit| totals[unit.owner] += unit.in_total);
        Self { tables, totals }
    }

    fn assign(&mut self, table: usize, partition: usize, to: usize) {
        let unit = &mut self.tables[table][partition];
        if let Some(total) = self.totals.get_mut(std::mem::replace(&mut unit.owner, to)) {
            *total -= unit.in_total;
        }
        self.totals[to] += unit.in_total;
    }

    fn moves(&self, before: &[Vec<Unit>]) -> Vec<Move> {
        let all = self.tables.iter().enumerate().flat_map(|(table, units)| {
            units.iter().enumerate().map(move |(partition, unit)| Move {
                table,
                partition,
                to: unit.owner,
            })
        });
        all.filter(|step| before[step.table][step.partition].owner != step.to).collect()
    }

    fn evacuate(&mut self) {
        let workers = self.totals.len();
        for table in 0..self.tables.len() {
            let units = &self.tables[table];
            let mut leaving: Vec<usize> =
                (0..units.len()).filter(|at| units[*at].owner >= workers).collect();
            if leaving.is_empty() {
                continue;
            }
            leaving.sort_by_key(|at| std::cmp::Reverse(units[*at].in_total));
            let mut shares = vec![0; workers];
            units
                .iter()
                .filter(|unit| unit.owner < workers)
                .for_each(|unit| shares[unit.owner] += unit.in_table);
            for partition in leaving {
                let Some(to) =
                    (0..workers).min_by_key(|worker| (shares[*worker], self.totals[*worker]))
                else {
                    return;
                };
                shares[to] += self.tables[table][partition].in_table;
                self.assign(table, partition, to);
            }
        }
    }

    fn even_table(&mut self, table: usize) {
        let units = &self.tables[table];
        let is_counted = units.iter().all(|unit| unit.in_table == 1);
        let mean = units.iter().map(|unit| unit.in_total).sum::<u64>() / units.len().max(1) as u64;
        // Of partitions that count the same, the most ordinary ones move, so that the bytes follow
        // the numbers.
        let held = units
            .iter()
            .enumerate()
            .map(|(at, unit)| (unit.owner, unit.in_table, (unit.in_total.abs_diff(mean), at)));
        let mut spread = Spread::new(self.totals.len(), held);
        let tolerance = if is_counted { 0.0 } else { TOLERANCE };
        while let Some((from, to)) = spread.extremes(tolerance, &self.totals) {
            if let Some((_, partition)) = spread.shift(from, to, u64::MAX, |_| true) {
                self.assign(table, partition, to);
            }
        }
    }

    fn even_totals(&mut self) {
        let mut shares: HashMap<(usize, usize), u64> = HashMap::new();
        let mut held = Vec::new();
        for (table, units) in self.tables.iter().enumerate() {
            for (partition, unit) in units.iter().enumerate() {
                *shares.entry((table, unit.owner)).or_default() += unit.in_table;
                held.push((unit.owner, unit.in_total, (table, partition)));
            }
        }
        let mut spread = Spread::new(self.totals.len(), held.into_iter());
        while let Some((from, to)) = spread.extremes(TOLERANCE, &self.totals) {
            let share = |table, worker| shares.get(&(table, worker)).copied().unwrap_or(0);
            let keeps_even = |(table, partition): (usize, usize)| {
                share(table, from) >= share(table, to) + self.tables[table][partition].in_table
            };
            // A larger one would cost much and gain little.
            let weight_max = (self.totals[from] - self.totals[to]) / 2;
            if let Some((table, partition)) = spread.shift(from, to, weight_max, keeps_even) {
                let weight = self.tables[table][partition].in_table;
                *shares.entry((table, from)).or_default() -= weight;
                *shares.entry((table, to)).or_default() += weight;
                self.assign(table, partition, to);
            }
        }
    }
}

/// A table's load weighs as much as its bytes.
fn weigh(units: &[Unit]) -> Vec<Weighed> {
    let bytes = units
        .iter()
        .map(|unit| unit.bytes as f64)
        .sum::<f64>()
        .max((SMALL_BYTES * units.len() as u64) as f64);
    let load = units.iter().map(|unit| unit.load as f64).sum::<f64>().max(1.0);
    let weights: Vec<u64> =
        units.iter().map(|unit| unit.bytes + (unit.load as f64 * bytes / load) as u64).collect();
    let count = weights.len().max(1) as f64;
    let mean = weights.iter().sum::<u64>() as f64 / count;
    let deviation =
        (weights.iter().map(|weight| (*weight as f64 - mean).powi(2)).sum::<f64>() / count).sqrt();
    let is_counted = deviation <= SIZE_DEVIATION_MAX * mean
        || weights.iter().all(|weight| *weight < SMALL_BYTES);
    let weighed = |(unit, weight): (&Unit, u64)| Weighed {
        owner: unit.owner,
        in_table: if is_counted { 1 } else { weight },
        in_total: weight + SMALL_BYTES,
    };
    units.iter().zip(weights).map(weighed).collect()
}

#[cfg(test)]
mod tests;
