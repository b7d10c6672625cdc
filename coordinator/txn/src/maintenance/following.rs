//! In a cluster of several regions, the leader of a group without a placement goes to the region
//! that most of its clients are in. So does the catalog's. One coordinator notes that region in the
//! catalog, and the group's leader hands over (`cluster::steering`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use catalog::state::changes::Change;
use common::ids::{CatalogVersion, GroupId};
use futures::future::BoxFuture;
use rpc::beat::beat;
use rpc::statistics::{Demand, StatisticsCall};
use tokio_util::sync::CancellationToken;

use crate::coordinator::Coordinator;

/// Between two looks. Each is at the transactions of so long.
pub(super) const LOOK: Duration = Duration::from_secs(5);
/// A region must have this share of a group's transactions, and so many a second, at so many looks
/// in a row.
const SHARE_MIN: f64 = 2.0 / 3.0;
const RATE_MIN: f64 = 1.0;
const LOOKS_MIN: u32 = 3;

/// For each group, the region that has dominated it lately, and for how many looks.
#[derive(Debug, Default)]
struct Streaks(BTreeMap<GroupId, (String, u32)>);

impl Streaks {
    /// Takes a look's demand, and returns the groups whose region is settled.
    fn look(&mut self, demand: &[Demand]) -> impl Iterator<Item = (GroupId, &str)> {
        let mut rates: BTreeMap<GroupId, BTreeMap<&str, f64>> = BTreeMap::new();
        for Demand { group, region, transactions_per_s } in demand {
            *rates.entry(*group).or_default().entry(region).or_default() += transactions_per_s;
        }
        let before = std::mem::take(&mut self.0);
        for (group, regions) in rates {
            let least = RATE_MIN.max(SHARE_MIN * regions.values().sum::<f64>());
            if let Some((region, _)) = regions.into_iter().find(|(_, rate)| *rate >= least) {
                let streak = before.get(&group).filter(|it| it.0 == region).map_or(0, |it| it.1);
                self.0.insert(group, (region.to_owned(), streak.saturating_add(1)));
            }
        }
        let settled = self.0.iter().filter(|(_, (_, looks))| *looks >= LOOKS_MIN);
        settled.map(|(group, (region, _))| (*group, region.as_str()))
    }
}

/// Does that, if it is this coordinator's job, until `stop`.
pub fn follow_clients(
    coordinator: Arc<Coordinator>,
    stop: CancellationToken,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let mut streaks = Streaks::default();
        let following = async {
            loop {
                beat(LOOK).await;
                let state = coordinator.cache.current();
                let is_due = coordinator.is_caretaker() && state.regions().len() > 1;
                let mut demand = Vec::new();
                if is_due {
                    demand = coordinator.cluster_statistics(StatisticsCall::Demand).await.demand;
                }
                let is_news = |(id, region): &(GroupId, &str)| {
                    let free = state.group(*id).filter(|group| group.placement.is_none());
                    !region.is_empty()
                        && free.is_some_and(|it| it.clients_in.as_deref() != Some(region))
                };
                let news = streaks.look(&demand).filter(is_news);
                let changes: Vec<_> =
                    news.map(|(id, region)| Change::FollowClients(id, region.to_owned())).collect();
                if !changes.is_empty()
                    && let Err(error) =
                        coordinator.propose(CatalogVersion(u64::MAX), &changes).await
                {
                    tracing::debug!(%error, "leaders could not be sent to their clients");
                }
            }
        };
        stop.run_until_cancelled(following).await;
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_region_is_followed_only_when_it_dominates_for_a_while() {
        let mut streaks = Streaks::default();
        let looks =
            [(9, 1), (9, 1), (1, 9), (9, 1), (9, 1), (9, 1), (6, 5), (1, 9), (1, 9), (1, 9)];
        let followed = looks.map(|(eu, us)| {
            let demand = [("eu", eu), ("us", us)].map(|(region, rate)| Demand {
                group: GroupId(1),
                region: region.to_owned(),
                transactions_per_s: f64::from(rate),
            });
            streaks.look(&demand).map(|(_, region)| region).collect::<String>()
        });
        assert_eq!(followed, ["", "", "", "", "", "eu", "", "", "", "us"]);
    }
}
