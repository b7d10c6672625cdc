//! Where rows are at home, and which loss their copies survive.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::objects::Worker;

/// No fewer zones, or regions, keep a majority without one of them.
const DOMAINS_MIN: usize = 3;
/// The copies that survive a region, and how many of them one region may have.
const ACROSS_REGIONS: usize = 5;
const IN_A_REGION: usize = ACROSS_REGIONS / 2;

/// What may be lost without an interruption.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Survival {
    /// A zone of the home region, which has all copies.
    Zone,
    /// Any region.
    Region,
}

impl Survival {
    /// As users write it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Zone => "zone",
            Self::Region => "region",
        }
    }

    /// The one with that name.
    pub fn named(name: &str) -> Option<Self> {
        [Self::Zone, Self::Region].into_iter().find(|it| it.name().eq_ignore_ascii_case(name))
    }
}

/// What a partition asks of its group, and what a group gives all its partitions.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Placement {
    /// Where the leader is.
    pub region: String,
    pub survives: Survival,
}

impl std::fmt::Display for Placement {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "region \"{}\", surviving a {}", self.region, self.survives.name())
    }
}

impl Placement {
    /// Whether a node may hold a copy.
    pub fn admits(&self, worker: &Worker) -> bool {
        match self.survives {
            Survival::Zone => worker.region == self.region,
            Survival::Region => !worker.region.is_empty(),
        }
    }

    /// How many of these nodes are in each zone, or in each region. A node without a zone is one by
    /// itself.
    fn domains(&self, nodes: &[&Worker]) -> Vec<usize> {
        let mut counts = BTreeMap::new();
        for node in nodes {
            let domain = match self.survives {
                Survival::Zone => (&node.zone, node.zone.is_empty().then_some(node.id)),
                Survival::Region => (&node.region, None),
            };
            *counts.entry(domain).or_default() += 1;
        }
        counts.into_values().collect()
    }

    fn at_home(&self, nodes: &[&Worker]) -> usize {
        nodes.iter().filter(|node| node.region == self.region).count()
    }

    /// How many copies it takes, among the nodes that it admits. Three in three regions survive one
    /// too, but their leader leaves home with the failure of a single node.
    pub fn copies(&self, nodes: &[&Worker]) -> usize {
        let room = self.domains(nodes).into_iter().map(|count| count.min(IN_A_REGION));
        let has_room = room.sum::<usize>() >= ACROSS_REGIONS && self.at_home(nodes) >= IN_A_REGION;
        if self.survives == Survival::Region && has_room { ACROSS_REGIONS } else { DOMAINS_MIN }
    }

    /// Why the nodes that it admits cannot meet it.
    pub fn obstacle(&self, nodes: &[&Worker]) -> Option<String> {
        let (region, count) = (&self.region, self.domains(nodes).len());
        if self.at_home(nodes) == 0 {
            return Some(format!("no node that stores partitions is in region \"{region}\""));
        }
        (count < DOMAINS_MIN).then(|| match self.survives {
            Survival::Zone => format!(
                "surviving a zone takes nodes in {DOMAINS_MIN} zones of the region, and \
                 \"{region}\" has them in {count}"
            ),
            Survival::Region => format!(
                "surviving a region takes nodes in {DOMAINS_MIN} regions, and the cluster has them \
                 in {count}"
            ),
        })
    }

    /// Why copies on these nodes do not meet it.
    pub fn shortfall(&self, voters: &[&Worker]) -> Option<String> {
        if let Some(outside) = voters.iter().find(|voter| !self.admits(voter)) {
            return Some(format!("it has a copy on worker {}, which is outside", outside.id));
        }
        if self.at_home(voters) == 0 {
            return Some("it has no copy at home".to_owned());
        }
        let most = self.domains(voters).into_iter().max().unwrap_or(0);
        (2 * most >= voters.len()).then(|| {
            format!("one {} has {most} of its {} copies", self.survives.name(), voters.len())
        })
    }
}

#[cfg(test)]
mod tests {
    use common::ids::WorkerId;

    use super::*;

    /// Of nodes that are written as `region/zone`: the copies, and the two kinds of complaint.
    fn judged(survives: Survival, nodes: &str) -> (usize, bool, bool) {
        let worker = |(id, locality): (u32, &str)| {
            let (region, zone) = locality.split_once('/').unwrap_or((locality, ""));
            let plain = Worker::new(WorkerId(id), String::new(), 1);
            Worker { region: region.to_owned(), zone: zone.to_owned(), ..plain }
        };
        let all: Vec<Worker> = (1..).zip(nodes.split(' ')).map(worker).collect();
        let (all, wish) = (Vec::from_iter(&all), Placement { region: "eu".to_owned(), survives });
        let admitted: Vec<_> = all.iter().copied().filter(|node| wish.admits(node)).collect();
        (wish.copies(&admitted), wish.obstacle(&admitted).is_some(), wish.shortfall(&all).is_some())
    }

    #[test]
    fn a_zone_is_survived_by_three_zones_at_home() {
        assert_eq!(judged(Survival::Zone, "eu/a eu/b eu/c"), (3, false, false));
        assert_eq!(judged(Survival::Zone, "eu eu eu"), (3, false, false));
        assert_eq!(judged(Survival::Zone, "eu/a eu/a eu/b"), (3, true, true));
        assert_eq!(judged(Survival::Zone, "eu/a eu/b us/c"), (3, true, true));
    }

    #[test]
    fn a_region_is_survived_by_three_regions() {
        assert_eq!(judged(Survival::Region, "eu eu us us asia"), (5, false, false));
        assert_eq!(judged(Survival::Region, "eu us asia"), (3, false, false));
        assert_eq!(judged(Survival::Region, "eu eu eu us asia"), (3, false, true));
        assert_eq!(judged(Survival::Region, "eu eu us us us"), (3, true, true));
        assert_eq!(judged(Survival::Region, "us asia africa"), (3, true, true));
    }
}
