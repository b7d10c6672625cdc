//! Which nodes hold the copies of a group.
//!
//! A group has the largest odd number of copies that the setting and the nodes allow, each on
//! another node, spread as evenly as possible over the regions, and then over their zones. A copy
//! stays where it is unless one of these rules needs it elsewhere; in particular it stays on a node
//! that is only down.
//! [`even_out`] also moves copies to nodes that hold fewer.

use common::ids::WorkerId;

/// A node that can hold a copy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Node<'a> {
    pub id: WorkerId,
    pub region: &'a str,
    pub zone: &'a str,
    /// So many copies go to its region before any goes to another.
    pub home_copies: usize,
    pub is_up: bool,
    /// The copies of other groups that it holds.
    pub load: usize,
}

/// The number of copies that a setting asks of so many nodes.
pub fn copies(setting: usize, nodes: usize) -> usize {
    (setting.min(nodes).max(1) - 1) | 1
}

/// The nodes that should hold a group that `current` hold now, the longest holder first. A current
/// holder that is not among `nodes` is leaving. The answer is `current` as long as too few nodes
/// are up for a change.
pub fn place(current: &[WorkerId], nodes: &[Node<'_>], setting: usize) -> Vec<WorkerId> {
    let mut chosen: Vec<Node<'_>> =
        current.iter().filter_map(|id| nodes.iter().find(|node| node.id == *id)).copied().collect();
    let mut spare: Vec<Node<'_>> =
        nodes.iter().filter(|node| node.is_up && !current.contains(&node.id)).copied().collect();
    let available = chosen.len() + spare.len();
    let count = copies(setting, available);
    if available == 0 || (count < copies(setting, nodes.len()) && count <= current.len()) {
        return current.to_vec();
    }
    while chosen.len() > count {
        chosen.remove(worst(&chosen));
    }
    while let Some(next) = best(&spare, &chosen).filter(|_| chosen.len() < count) {
        chosen.push(spare.remove(next));
    }
    while chosen.iter().all(|node| node.is_up) {
        let leaving = worst(&chosen);
        let rest = without(&chosen, leaving);
        let is_better =
            |next: &usize| crowding(&rest, &spare[*next]) < crowding(&rest, &chosen[leaving]);
        let Some(next) = best(&spare, &rest).filter(is_better) else { break };
        chosen.remove(leaving);
        chosen.push(spare.remove(next));
    }
    chosen.iter().map(|node| node.id).collect()
}

/// A better placement of a group with one copy moved, and the difference between the loads of the
/// two nodes. The first holder keeps its copy, and regions and zones are used no less evenly.
/// Here a node's load includes its copy of this group.
pub fn even_out(current: &[WorkerId], nodes: &[Node<'_>]) -> Option<(usize, Vec<WorkerId>)> {
    let holder = |id: &WorkerId| nodes.iter().find(|node| node.id == *id).copied();
    let holders: Vec<Node<'_>> = current.iter().map(holder).collect::<Option<_>>()?;
    let spare = nodes.iter().filter(|node| node.is_up && !current.contains(&node.id));
    let moves = spare.flat_map(|to| (1..holders.len()).map(move |at| (at, to)));
    let keeps_zones = |(at, to): &(usize, &Node<'_>)| {
        let rest = without(&holders, *at);
        crowding(&rest, to) <= crowding(&rest, &holders[*at])
    };
    let gap = |(at, to): &(usize, &Node<'_>)| holders[*at].load.saturating_sub(to.load);
    let best = moves.filter(keeps_zones).max_by_key(gap).filter(|best| gap(best) > 1)?;
    let mut next = current.to_vec();
    next[best.0] = best.1.id;
    Some((gap(&best), next))
}

/// How little a copy on a node adds to the others: by their number in its region, and in its zone.
fn crowding(others: &[Node<'_>], node: &Node<'_>) -> (usize, usize) {
    let near = || others.iter().filter(|other| other.region == node.region);
    let (in_region, in_zone) = (near().count(), near().filter(|it| it.zone == node.zone).count());
    (if in_region < node.home_copies { 0 } else { in_region + 1 }, in_zone)
}

fn without<'a>(chosen: &[Node<'a>], at: usize) -> Vec<Node<'a>> {
    [&chosen[..at], &chosen[at + 1..]].concat()
}

/// The position of the spare node that adds most.
fn best(spare: &[Node<'_>], chosen: &[Node<'_>]) -> Option<usize> {
    (0..spare.len())
        .min_by_key(|at| (crowding(chosen, &spare[*at]), spare[*at].load, spare[*at].id))
}

/// The position of the chosen node that adds least.
fn worst(chosen: &[Node<'_>]) -> usize {
    (0..chosen.len())
        .max_by_key(|at| (!chosen[*at].is_up, crowding(&without(chosen, *at), &chosen[*at]), *at))
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    fn nodes<'a>(described: &[(&'a str, bool)]) -> Vec<Node<'a>> {
        (1..)
            .zip(described)
            .map(|(id, (zone, is_up))| Node {
                id: WorkerId(id),
                region: "",
                zone,
                home_copies: 0,
                is_up: *is_up,
                load: 0,
            })
            .collect()
    }

    fn placed(current: &[u32], nodes: &[Node<'_>], setting: usize) -> Vec<u32> {
        place(&current.iter().copied().map(WorkerId).collect::<Vec<_>>(), nodes, setting)
            .iter()
            .map(|id| id.0)
            .collect()
    }

    #[test]
    fn copies_grow_in_odd_steps() {
        assert_eq!(placed(&[2], &nodes(&[("", true); 2]), 3), [2]);
        assert_eq!(placed(&[2], &nodes(&[("", true); 4]), 5), [2, 1, 3]);
        assert_eq!(placed(&[2], &nodes(&[("", true), ("", true), ("", false)]), 3), [2]);
    }

    #[test]
    fn a_node_that_is_down_keeps_its_copy_and_one_that_leaves_does_not() {
        let all = nodes(&[("", true), ("", true), ("", false), ("", true)]);
        assert_eq!(placed(&[1, 2, 3], &all, 3), [1, 2, 3]);
        assert_eq!(placed(&[1, 2, 3], &[all[0], all[1], all[3]], 3), [1, 2, 4]);
        assert_eq!(placed(&[1, 2, 4], &all[..3], 3), [1, 2, 4], "the replacement is down");
        assert_eq!(placed(&[3, 1, 2], &all, 1), [1]);
    }

    proptest! {
        #[test]
        fn five_copies_have_two_at_home_and_no_majority_in_a_region(
            sizes in prop::collection::vec(2..5usize, 3..6),
            current in prop::collection::btree_set(2..20u32, 0..5),
        ) {
            let regions = ["eu", "us", "asia", "africa", "oceania"].into_iter().zip(sizes);
            let regions: Vec<_> = regions.flat_map(|(name, size)| vec![name; size]).collect();
            let mut nodes = nodes(&vec![("", true); regions.len()]);
            for (node, region) in nodes.iter_mut().zip(&regions) {
                (node.region, node.home_copies) = (region, if *region == "eu" { 2 } else { 0 });
            }
            let first = placed(&Vec::from_iter([1].into_iter().chain(current)), &nodes, 5);
            let count = |name| first.iter().filter(|id| regions[**id as usize - 1] == name).count();
            prop_assert_eq!((first.len(), first[0], count("eu")), (5, 1, 2));
            prop_assert!(regions.iter().all(|region| count(region) <= 2), "{first:?}");
            prop_assert_eq!(placed(&first, &nodes, 5), first);
        }

        #[test]
        fn copies_are_evened_out_and_then_stay(zones in 1..4usize, per_zone in 2..8usize) {
            let described = ["a", "b", "c"][..zones].iter().cycle().take(zones * per_zone);
            let mut nodes = nodes(&described.map(|zone| (*zone, true)).collect::<Vec<_>>());
            // Each founder has placed its copies on the oldest nodes.
            let founded = |node: &Node<'_>| place(&[node.id], &nodes, 3);
            let mut groups: Vec<Vec<WorkerId>> = nodes.iter().map(founded).collect();
            loop {
                for node in &mut nodes {
                    node.load = groups.iter().filter(|group| group.contains(&node.id)).count();
                }
                let better = |at: usize| Some((even_out(&groups[at], &nodes)?, at));
                let Some(((_, next), at)) = (0..groups.len()).filter_map(better).max() else {
                    break;
                };
                prop_assert_eq!(next[0], groups[at][0]);
                prop_assert_eq!(&place(&next, &nodes, 3), &next);
                groups[at] = next;
            }
            let loads = || nodes.iter().map(|node| node.load);
            prop_assert!(loads().max().unwrap() <= loads().min().unwrap() + 2, "{nodes:?}");
        }

        #[test]
        fn copies_are_distinct_spread_over_zones_and_stable(
            zones in prop::collection::vec(prop::sample::select(vec!["a", "b", "c"]), 1..9),
            current in prop::collection::btree_set(1..10u32, 1..6),
            setting in 1..8usize,
        ) {
            let nodes = nodes(&zones.iter().map(|zone| (*zone, true)).collect::<Vec<_>>());
            let first = placed(&Vec::from_iter(current), &nodes, setting);
            prop_assert_eq!(BTreeSet::from_iter(&first).len(), copies(setting, nodes.len()));
            let used: BTreeSet<_> = first.iter().map(|id| zones[*id as usize - 1]).collect();
            prop_assert_eq!(used.len(), BTreeSet::from_iter(&zones).len().min(first.len()));
            prop_assert_eq!(placed(&first, &nodes, setting), first);
        }
    }
}
