//! `partita.plan_layout`: gathers the evidence from which the crate `layout` makes its proposal.

use std::sync::Arc;
use std::time::Duration;

use batch::statistics::Urgency;
use catalog::objects::rebalancing::{Action, Plan, PlanState};
use catalog::rebalance::planning::Draft;
use catalog::state::CatalogState;
use catalog::state::changes::Change;
use catalog::state::rebalancing::PlanChange;
use common::error::Report;
use common::ids::{CatalogVersion, Oid};
use common::sqlstate::SqlState;
use layout::Evidence;
use rpc::statistics::StatisticsCall;
use txn::coordinator::Coordinator;

use crate::context::SystemContext;
use crate::sizes::Sizes;

/// The samples of all coordinators together have so many accesses. That bounds the search.
const ACCESSES_MAX: usize = 60_000;
/// A table of this size gets no key of which one value has this share of its rows.
const LARGE_BYTES: u64 = 64 << 20;
const DOMINANT_SHARE: f64 = 0.5;
/// How long the statistics of such tables are waited for.
const STATISTICS_WAIT: Duration = Duration::from_secs(3);

/// The proposal for the session's database.
pub(super) async fn propose(
    system: &SystemContext,
    coordinator: &Coordinator,
    whole: &CatalogState,
) -> Result<Draft, Report> {
    let database = system.catalog.own_database();
    let state = Arc::new(whole.of_database(database));
    let accesses_max = ACCESSES_MAX.div_ceil(whole.coordinators().count().max(1));
    let call = StatisticsCall::Samples { database, after: CatalogVersion(0), accesses_max };
    let (statistics, sizes) = tokio::join!(
        coordinator.cluster_statistics(call),
        Sizes::ask(&state, &coordinator.directory)
    );
    let (mut evidence, mut large) = (Evidence::default(), Vec::new());
    evidence.samples = statistics.samples;
    for table in state.tables().filter(|table| state.partition_map(table.storage).is_some()) {
        let Some(size) = sizes.relation(&state, table.storage) else {
            let message = format!("the size of \"{}\" is not known: a group is silent", table.name);
            return Err(Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        };
        evidence.bytes.insert(table.oid, size.bytes);
        large.extend((size.bytes >= LARGE_BYTES).then(|| Arc::clone(table)));
    }
    let statistics = &coordinator.planner.statistics;
    _ = tokio::time::timeout(STATISTICS_WAIT, statistics.refresh(&large, Urgency::Shown)).await;
    for (table, known) in large.iter().filter_map(|table| Some((table, statistics.known(table)?))) {
        let is_dominated = |at: &usize| {
            let column = known.column(*at);
            let top =
                column.map(|it| it.common.first().map_or(0.0, |top| top.1).max(it.null_share));
            top.is_some_and(|share| share > DOMINANT_SHARE)
        };
        let dominated = (0..table.columns.len()).filter(is_dominated);
        evidence.dominated.extend(dominated.map(|at| (table.oid, table.columns[at].attnum)));
    }
    let proposing = common::tasks::blocking(move || layout::propose(&state, evidence));
    proposing.await.map_err(|error| Report::internal(format!("no layout was found: {error}")))
}

/// Outdates the database's earlier proposals, since a plan's inverse holds only for the layout that
/// it was made from. For the same reason there is no proposal while a layout changes.
pub(super) fn supersede(state: &CatalogState, database: Oid) -> Result<Vec<Change>, Report> {
    let is_own = |plan: &&Arc<Plan>| {
        state.steps(plan.id).iter().any(|step| {
            let Action::Rearrange(change) = &step.action else { return false };
            let schema = state.table(change.table).and_then(|table| state.schema(table.schema));
            schema.is_some_and(|schema| schema.database == database)
        })
    };
    let outdate = |plan: &Arc<Plan>| {
        if plan.state == PlanState::Running {
            let message = format!("plan {} is changing the layout of this database", plan.id);
            return Err(Report::new(SqlState::OBJECT_IN_USE, message));
        }
        let (from, to) = (PlanState::Proposed, PlanState::Outdated);
        let error = Some("a later proposal has replaced it".to_owned());
        Ok(PlanChange::Advance { plan: plan.id, from, to, error }.into())
    };
    state.plans().filter(|plan| plan.state.is_open()).filter(is_own).map(outdate).collect()
}
