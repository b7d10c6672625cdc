//! Stores, approves, cancels and awaits the plans that move partitions. The catalog's leader runs
//! them: see [`catalog::rebalance`].

use std::sync::Arc;

use catalog::objects::rebalancing::{Plan, PlanId, PlanState};
use catalog::rebalance::planning::{self, Draft};
use catalog::rebalance::undoing;
use catalog::state::CatalogState;
use catalog::state::changes::Change;
use catalog::state::rebalancing::PlanChange;
use common::error::Report;
use common::ids::{CatalogVersion, PartitionId, WorkerId};
use common::sqlstate::SqlState;

use crate::coordinator::Coordinator;

/// How often a change of a plan is proposed while others get ahead of it.
const ATTEMPTS_MAX: u32 = 50;

impl Coordinator {
    /// The newest state, on which plans are made.
    pub async fn state_for_plans(&self) -> Result<Arc<CatalogState>, Report> {
        self.catch_up().await?;
        Ok(self.cache.current())
    }

    /// Proposes what `work_out` finds for the newest state, if anything.
    async fn change_plans<T, C: IntoIterator<Item = Change>>(
        &self,
        work_out: impl Fn(&CatalogState) -> Result<(T, C), Report>,
    ) -> Result<T, Report> {
        let mut attempts = 1..ATTEMPTS_MAX;
        loop {
            self.catch_up().await?;
            let (result, changes) =
                work_out(&self.cache.current()).map(|(it, all)| (it, Vec::from_iter(all)))?;
            // It depends on no schema, so no version is too old for it.
            match self.propose(CatalogVersion(u64::MAX), &changes).await {
                Err(error)
                    if error.sqlstate == SqlState::SERIALIZATION_FAILURE
                        && attempts.next().is_some() => {}
                proposed => return proposed.map(|_| result),
            }
        }
    }

    /// Gives the group of a partition a read replica on a worker, or takes it away.
    pub async fn set_read_replica(
        &self,
        partition: PartitionId,
        worker: WorkerId,
        is_wanted: bool,
    ) -> Result<(), Report> {
        self.state_for_plans().await?;
        self.change_plans(|state| {
            Ok(((), catalog::rebalance::readers::change(state, partition, worker, is_wanted)?))
        })
        .await
    }

    /// Stores a plan, as proposed or as running.
    pub async fn submit_plan(&self, draft: &Draft, as_state: PlanState) -> Result<PlanId, Report> {
        self.submit_plan_with(draft, as_state, |_| Ok(Vec::new())).await
    }

    /// The same together with further changes.
    pub async fn submit_plan_with(
        &self,
        draft: &Draft,
        as_state: PlanState,
        more: impl Fn(&CatalogState) -> Result<Vec<Change>, Report>,
    ) -> Result<PlanId, Report> {
        self.change_plans(|state| {
            let (id, change) = draft.submission(state, as_state);
            Ok((id, more(state)?.into_iter().chain([change])))
        })
        .await
    }

    /// Notes that the step at a position of a plan is done.
    pub async fn end_step(&self, id: PlanId, step: usize) -> Result<(), Report> {
        self.change_plans(|_| Ok(((), [PlanChange::EndStep(id, step).into()]))).await
    }

    /// The plan that undoes another, which is cancelled if it still runs.
    pub async fn inverse_of(&self, id: PlanId) -> Result<Draft, Report> {
        let state = self.state_for_plans().await?;
        undoing::inverse(&state, find(&state, id)?)?;
        self.cancel_plan(id).await?;
        let state = self.cache.current();
        undoing::inverse(&state, find(&state, id)?)
    }

    /// Lets a proposed plan run, unless the cluster has outgrown it.
    pub async fn approve_plan(&self, id: PlanId) -> Result<(), Report> {
        let refusal = self.change_plans(|state| {
            let plan = find(state, id)?;
            match plan.state {
                PlanState::Proposed => {
                    let error = planning::outgrown(state, plan);
                    let to = if error.is_some() { PlanState::Outdated } else { PlanState::Running };
                    let refusal = error.is_some().then(|| {
                        not_done(&Plan { state: to, error: error.clone(), ..Plan::clone(plan) })
                    });
                    Ok((
                        refusal,
                        Some(
                            PlanChange::Advance { plan: id, from: PlanState::Proposed, to, error }
                                .into(),
                        ),
                    ))
                }
                PlanState::Running | PlanState::Done => Ok((None, None)),
                PlanState::Failed | PlanState::Cancelled | PlanState::Outdated => {
                    Err(not_done(plan))
                }
            }
        });
        refusal.await?.map_or(Ok(()), Err)
    }

    /// Ends a plan; the steps that are done stay done. One that has ended is left alone.
    pub async fn cancel_plan(&self, id: PlanId) -> Result<(), Report> {
        self.end_plan(id, PlanState::Cancelled, None).await
    }

    /// The same because a step has failed.
    pub async fn fail_plan(&self, id: PlanId, why: String) -> Result<(), Report> {
        self.end_plan(id, PlanState::Failed, Some(why)).await
    }

    async fn end_plan(
        &self,
        plan: PlanId,
        to: PlanState,
        error: Option<String>,
    ) -> Result<(), Report> {
        self.change_plans(|state| {
            let (from, error) = (find(state, plan)?.state, error.clone());
            Ok(((), from.is_open().then(|| PlanChange::Advance { plan, from, to, error }.into())))
        })
        .await
    }

    /// Waits until a plan is done; an error if it ends otherwise.
    pub async fn wait_plan(&self, id: PlanId) -> Result<(), Report> {
        self.catch_up().await?;
        let mut versions = self.cache.subscribe();
        loop {
            let state = self.cache.current();
            match find(&state, id)? {
                plan if plan.state == PlanState::Done => return Ok(()),
                plan if !plan.state.is_open() => return Err(not_done(plan)),
                _ => drop(state),
            }
            // The sender lives as long as the cache.
            _ = versions.changed().await;
        }
    }
}

fn find(state: &CatalogState, id: PlanId) -> Result<&Arc<Plan>, Report> {
    state
        .plan(id)
        .ok_or_else(|| Report::new(SqlState::UNDEFINED_OBJECT, format!("plan {id} does not exist")))
}

fn not_done(plan: &Plan) -> Report {
    let what = match plan.state {
        PlanState::Cancelled => "was cancelled",
        PlanState::Outdated => "is outdated",
        PlanState::Failed | PlanState::Proposed | PlanState::Running | PlanState::Done => {
            "has failed"
        }
    };
    let why = plan.error.as_ref().map(|why| format!(": {why}")).unwrap_or_default();
    let report = Report::new(
        SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
        format!("plan {} {what}{why}", plan.id),
    );
    if plan.state == PlanState::Outdated {
        let maker = if plan.forecast.is_some() { "plan_layout" } else { "plan_rebalance" };
        report.with_hint(format!("Make a new one with partita.{maker}()."))
    } else {
        report
    }
}
