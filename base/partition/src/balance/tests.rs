//! Properties of the balancer.

use proptest::prelude::*;

use super::*;

const MB: u64 = 1 << 20;

fn after(tables: &[Vec<Unit>], moves: &[Move]) -> Vec<Vec<Unit>> {
    let mut tables = tables.to_vec();
    moves.iter().for_each(|step| tables[step.table][step.partition].owner = step.to);
    tables
}

fn by_worker(units: &[Unit], workers: usize, measure: impl Fn(&Unit) -> u64) -> Vec<u64> {
    let mut sums = vec![0; workers];
    units.iter().for_each(|unit| sums[unit.owner] += measure(unit));
    sums
}

fn gap(sums: &[u64]) -> u64 {
    sums.iter().max().unwrap() - sums.iter().min().unwrap()
}

/// Partitions of very different sizes, assigned to the emptiest worker.
fn assigned(sizes: impl Iterator<Item = u64>, workers: usize) -> Vec<Unit> {
    let mut sums = vec![0; workers];
    let deal = |bytes| {
        let owner = (0..workers).min_by_key(|worker| sums[*worker]).unwrap();
        sums[owner] += bytes;
        Unit { owner, bytes, load: 0 }
    };
    sizes.map(deal).collect()
}

/// Workers are added: the bytes end within a tenth, and at most a fifth more moves than the new
/// workers' share.
fn check_growth(units: Vec<Unit>, old: usize, new: usize) {
    let (tables, workers) = ([units], old + new);
    let moves = rebalance(&tables, workers);
    let mean = tables[0].iter().map(|unit| unit.bytes).sum::<u64>() / workers as u64;
    let sums = by_worker(&after(&tables, &moves)[0], workers, |unit| unit.bytes);
    assert!(gap(&sums) * 10 <= mean, "{sums:?}");
    let moved: u64 = moves.iter().map(|step| tables[0][step.partition].bytes).sum();
    assert!(moved * 10 <= mean * new as u64 * 12, "{moved} of {mean}");
}

proptest! {
    #[test]
    fn equal_partitions_are_evened_by_the_fewest_moves(
        owners in proptest::collection::vec(0usize..5, 0..60),
        bytes in 0..100 * MB
    ) {
        let tables =
            [owners.iter().map(|&owner| Unit { owner, bytes, load: 0 }).collect::<Vec<_>>()];
        let moves = rebalance(&tables, 5);
        prop_assert!(gap(&by_worker(&after(&tables, &moves)[0], 5, |_| 1)) < 2);
        let mut before = by_worker(&tables[0], 5, |_| 1);
        before.sort_unstable_by(|a, b| b.cmp(a));
        let (share, spare) = (owners.len() as u64 / 5, owners.len() % 5);
        let needed: u64 = before
            .iter()
            .enumerate()
            .map(|(at, count)| count.saturating_sub(share + u64::from(at < spare)))
            .sum();
        prop_assert_eq!(moves.len() as u64, needed);
    }

    #[test]
    fn unequal_partitions_are_evened_by_bytes(
        sizes in proptest::collection::vec(MB..200 * MB, 300..600),
        old in 1usize..8,
        new in 1usize..4
    ) {
        check_growth(assigned(sizes.into_iter(), old), old, new);
    }

    #[test]
    fn every_table_ends_even(
        tables in proptest::collection::vec(
            (proptest::collection::vec(0usize..6, 1..30), 0..50 * MB),
            1..12,
        )
    ) {
        let units = |(owners, bytes): &(Vec<usize>, u64)| {
            owners.iter().map(|&owner| Unit { owner, bytes: *bytes, load: 0 }).collect()
        };
        let tables: Vec<Vec<Unit>> = tables.iter().map(units).collect();
        // The sixth worker leaves.
        let even = after(&tables, &rebalance(&tables, 5));
        for units in &even {
            prop_assert!(gap(&by_worker(units, 5, |_| 1)) < 2);
        }
        let leaving = tables.iter().flatten().filter(|unit| unit.owner == 5).count();
        let moves = evacuate(&tables, 5);
        prop_assert_eq!(moves.len(), leaving);
        prop_assert!(after(&tables, &moves).iter().flatten().all(|unit| unit.owner < 5));
    }
}

#[test]
fn a_large_cluster_grows() {
    let sizes = (0..100_000_u64).map(|at| MB + at.wrapping_mul(0x9e37_79b9_7f4a_7c15) % (255 * MB));
    check_growth(assigned(sizes, 180), 180, 20);
}

#[test]
fn tables_of_one_partition_are_spread() {
    let tables = vec![vec![Unit { owner: 0, bytes: MB, load: 0 }]; 12];
    let moves = rebalance(&tables, 4);
    assert_eq!(by_worker(&after(&tables, &moves).concat(), 4, |_| 1), [3; 4]);
    assert!(imbalance(&tables, 4, &[]) > 3.9 && imbalance(&tables, 4, &moves) == 0.0);
    assert_eq!(rebalance(&tables[..1], 4), []);
}

#[test]
fn busy_partitions_are_spread() {
    let tables = [(0..16)
        .map(|at| Unit { owner: at / 8, bytes: MB, load: if at < 4 { 1_000 } else { 0 } })
        .collect::<Vec<_>>()];
    let even = after(&tables, &rebalance(&tables, 2));
    assert!(gap(&by_worker(&even[0], 2, |unit| unit.load)) <= 2_000);
}

#[test]
fn new_partitions_go_where_there_are_few() {
    assert_eq!(place(4, &[3, 0, 1]), [1, 1, 2, 1]);
    assert_eq!(place(3, &[]), Vec::<usize>::new());
}
