//! Divides a worker's partitions among several groups. Each group has its copies on other nodes, so
//! many nodes rebuild the copies of a lost one at the same time.
//!
//! A transaction within one group commits in one round, and small groups share fewer syncs. So a
//! worker keeps one group until that has twice `partita.group_size`.

use common::ids::GroupId;

/// The groups that a worker's data is divided into, at most.
const GROUPS: u64 = 8;
/// The least size of groups that have their copies on all nodes anyway. Dividing those only makes
/// each rebuild shorter, and lets several run at once.
pub(super) const UNSPREAD_BYTES_MIN: u64 = 32 << 30;
/// A worker that has taken over groups of others keeps so many.
const GROUPS_MAX: usize = 12;

/// The partitions of one group of a worker.
#[derive(Clone, Debug)]
pub(super) struct Holding<T> {
    pub(super) group: GroupId,
    /// The bytes of those that stay.
    pub(super) fixed: u64,
    /// The others, with their bytes.
    pub(super) units: Vec<(T, u64)>,
}

impl<T> Holding<T> {
    pub(super) fn new(group: GroupId) -> Self {
        Self { group, fixed: 0, units: Vec::new() }
    }

    fn bytes(&self) -> u64 {
        self.fixed + self.units.iter().map(|(_, bytes)| bytes).sum::<u64>()
    }
}

/// Which units go to which groups; each moves once at most. The first holding is never emptied.
/// `new` names the groups that may be created.
pub(super) fn divide<T>(
    mut holdings: Vec<Holding<T>>,
    size_min: u64,
    mut new: impl Iterator<Item = GroupId>,
) -> Vec<(T, GroupId)> {
    let mut moves = Vec::new();
    while holdings.len() > GROUPS_MAX
        && let Some(at) = (1..holdings.len()).min_by_key(|at| holdings[*at].bytes())
    {
        for unit in holdings.remove(at).units {
            let to = smallest(&holdings);
            put(unit, &mut holdings[to], &mut moves);
        }
    }
    let largest = |all: &[Holding<T>]| (0..all.len()).max_by_key(|at| all[*at].bytes());
    let most = |all: &[Holding<T>]| largest(all).map_or(0, |at| all[at].bytes());
    let total: u64 = holdings.iter().map(Holding::bytes).sum();
    let size = size_min.max(total / GROUPS).max(1);
    let (before, needed) = (most(&holdings), moves.len());
    while before >= 2 * size
        && let Some(from) = largest(&holdings).filter(|at| holdings[*at].bytes() > size + size / 4)
    {
        let own = holdings[from].bytes();
        // A move must leave the other group clearly smaller than this one was.
        let helps = |bytes: u64, theirs: u64| bytes > 0 && theirs + bytes + size / 4 < own;
        let spare = holdings[from].units.iter().map(|(_, bytes)| *bytes).filter(|it| helps(*it, 0));
        let (spare, least) = (spare.sum::<u64>(), holdings[smallest(&holdings)].bytes());
        if (holdings.len() as u64) < GROUPS.min(total / size) && spare.min(least) > size / 2 {
            holdings.extend(new.next().map(Holding::new));
        }
        let to = smallest(&holdings);
        let theirs = holdings[to].bytes();
        let (wanted, units) = (size.saturating_sub(theirs), &mut holdings[from].units);
        let helping = (0..units.len()).filter(|at| helps(units[*at].1, theirs));
        let Some(best) = helping.min_by_key(|at| units[*at].1.abs_diff(wanted)) else { break };
        let unit = units.swap_remove(best);
        put(unit, &mut holdings[to], &mut moves);
    }
    if 3 * most(&holdings) > 2 * before {
        moves.truncate(needed);
    }
    moves
}

fn smallest<T>(holdings: &[Holding<T>]) -> usize {
    (0..holdings.len()).min_by_key(|at| holdings[*at].bytes()).unwrap_or_default()
}

fn put<T>((unit, bytes): (T, u64), to: &mut Holding<T>, moves: &mut Vec<(T, GroupId)>) {
    to.fixed += bytes;
    moves.push((unit, to.group));
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    /// The sizes in each group after a division with groups of at least 100 bytes.
    fn divided(groups: &[Vec<u64>]) -> Vec<Vec<u64>> {
        let holding = |(group, sizes): (u32, &Vec<u64>)| Holding {
            units: sizes.iter().enumerate().map(|(at, bytes)| ((group, at), *bytes)).collect(),
            ..Holding::new(GroupId(group))
        };
        let holdings: Vec<_> = (0..).zip(groups).map(holding).collect();
        let moves = BTreeMap::from_iter(divide(holdings.clone(), 100, (100..).map(GroupId)));
        let mut after: BTreeMap<GroupId, Vec<u64>> = BTreeMap::new();
        for (unit, bytes) in holdings.into_iter().flat_map(|holding| holding.units) {
            after
                .entry(moves.get(&unit).copied().unwrap_or(GroupId(unit.0)))
                .or_default()
                .push(bytes);
        }
        after.into_values().collect()
    }

    #[test]
    fn groups_follow_the_data_up_to_eight() {
        let counts = [19, 20, 40, 80, 800].map(|units| divided(&[vec![10; units]]).len());
        assert_eq!(counts, [1, 2, 4, 8, 8]);
        assert_eq!(divided(&[vec![1_000, 10]]), [vec![1_000, 10]], "one partition has nearly all");
        assert_eq!(divided(&[vec![135, 135, 1, 1]]).len(), 2, "no group for the small ones alone");
        assert_eq!(divided(&vec![vec![10]; 20]).len(), GROUPS_MAX);
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: proptest::test_runner::RngSeed::Fixed(1),
            ..ProptestConfig::default()
        })]

        #[test]
        fn divisions_come_to_rest(
            mut groups in prop::collection::vec(prop::collection::vec(0..300_u64, 1..30), 1..16),
        ) {
            for _ in 0..8 {
                groups = divided(&groups);
            }
            prop_assert!(groups.len() <= GROUPS_MAX);
            prop_assert_eq!(divided(&groups), groups);
        }
    }
}
