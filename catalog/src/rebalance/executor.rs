//! Runs the stored plans, and removes the retired partitions that are no longer read.
//!
//! It keeps nothing that the catalog does not have: each change is worked out from the newest
//! state, and a new leader first ends the attempts of the last one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use common::error::Report;
use common::fail_point;
use common::ids::{CatalogVersion, GroupId, Oid, PartitionId, WorkerId};
use common::sqlstate::SqlState;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use rpc::catalog_api::CatalogApi;
use rpc::directory::WorkerDirectory;
use rpc::handover_api::{HandoverReply, HandoverRequest};
use tokio::time::{Instant, sleep};

use super::resolve::{self, Next};
use super::schedule::{self, Position};
use super::throttle::{Pace, Throttle};
use super::{planning, survey};
use crate::objects::IndexState;
use crate::objects::rebalancing::{Action, Handover, Plan, PlanId, PlanKind, PlanState, StepId};
use crate::service::CatalogService;
use crate::state::CatalogState;
use crate::state::rebalancing::PlanChange;

/// Before a step that is held up, or has met an error, is tried again.
const PAUSE: Duration = Duration::from_millis(200);
/// The same for a step that has begun early, and has filled a disk or passed a limit.
const EARLY_FAILURE_PAUSE: Duration = Duration::from_secs(10);
/// A plan fails when a step has met nothing but errors for this long.
const FAILURE_LIMIT: Duration = Duration::from_secs(300);
/// Between the beginning of a handover and its seal, so that the coordinators hear of it first.
const NOTICE: Duration = Duration::from_millis(20);
/// How long new transactions are held back for the old ones: doubled after every few failures,
/// since those may all be slower.
const PATIENCE: std::ops::RangeInclusive<u32> = 25..=1_600;
const FAILURES_PER_DOUBLING: u32 = 3;
/// On a slow group it grows sooner, by this factor at most: to what the last seal took besides.
const PATIENCE_GROWTH_MAX: u32 = 4;
/// The transactions that have kept a partition on a draining worker for this long are aborted.
const DRAIN_DEADLINE: Duration = Duration::from_secs(120);
/// How long an unfinished index holds handovers up; its builder may have died. One that lives keeps
/// the table in place by its lock, and begins again if a partition changes all the same.
const BUILD_PATIENCE: Duration = Duration::from_secs(30);
/// How long a group may take to answer. A sealed range waits as long if the answer is lost.
const SEAL_WAIT: Duration = Duration::from_secs(2);
const CALL_WAIT: Duration = Duration::from_secs(30);
/// Between looks at the retired partitions.
const EXPIRY_PAUSE: Duration = Duration::from_secs(1);

pub(super) struct Executor {
    service: Arc<CatalogService>,
    directory: Arc<dyn WorkerDirectory>,
    throttle: Throttle,
    /// Since when each unfinished index has held a handover up.
    building: Mutex<BTreeMap<Oid, Instant>>,
    /// Handovers whose seal has failed take turns. Two closed gates can each hold back a
    /// transaction for which the other waits.
    sealing: tokio::sync::Mutex<()>,
}

impl Executor {
    pub(super) fn new(service: Arc<CatalogService>, directory: Arc<dyn WorkerDirectory>) -> Self {
        let (throttle, building, sealing) = Default::default();
        Self { service, directory, throttle, building, sealing }
    }

    /// Runs the steps of the plans as they become [due](schedule).
    pub(super) async fn run_plans(&self) {
        let (mut states, mut steps) = (self.service.subscribe(), FuturesUnordered::new());
        let mut running = BTreeSet::new();
        loop {
            let state = Arc::clone(&states.borrow_and_update());
            for (position, step) in schedule::due(&state, &running) {
                running.insert(position);
                steps.push(self.run_step(step, position));
            }
            tokio::select! {
                biased;
                Some(ended) = steps.next() => running.retain(|other| *other != ended),
                changed = states.changed() => if changed.is_err() { return },
            }
        }
    }

    /// Returns when the step is done, or its plan has ended.
    async fn run_step(&self, step: StepId, (id, position): Position) -> Position {
        let (began, mut failing_since) = (Instant::now(), None);
        loop {
            let state = self.service.state();
            let Some(plan) = state
                .plan(id)
                .filter(|plan| plan.state == PlanState::Running && !plan.has_done(position))
            else {
                return (id, position);
            };
            let Err(error) = self.advance(&state, plan, step, began).await else {
                failing_since = None;
                continue;
            };
            tracing::debug!(plan = %id, %error, "a step of a plan is tried again");
            let is_final = error.sqlstate == SqlState::PROGRAM_LIMIT_EXCEEDED
                || error.sqlstate == SqlState::DISK_FULL;
            let is_late = failing_since.get_or_insert_with(Instant::now).elapsed() > FAILURE_LIMIT;
            // A step that has begun early leaves its workers to the earlier ones, and fails last.
            let is_early = position != plan.steps_done;
            let change = match !is_early && (is_final || is_late) {
                true => Some(failure(id, error.into_fields().message)),
                false => self.service.state().handover_of(step).map(|_| PlanChange::Abort(step)),
            };
            if let Err(error) = self.change(id, |_| change) {
                tracing::warn!(plan = %id, %error, "a handover could not be ended");
            }
            sleep(if is_early && is_final { EARLY_FAILURE_PAUSE } else { PAUSE }).await;
            if is_early {
                return (id, position);
            }
        }
    }

    /// Makes a change that concerns a plan, if that still runs.
    fn change(
        &self,
        id: PlanId,
        change: impl FnOnce(&CatalogState) -> Option<PlanChange>,
    ) -> Result<(), Report> {
        self.service.change(|state| {
            let is_running = state.plan(id).is_some_and(|plan| plan.state == PlanState::Running);
            Ok(Vec::from_iter(is_running.then(|| change(state)).flatten().map(Into::into)))
        })?;
        Ok(())
    }

    async fn advance(
        &self,
        state: &CatalogState,
        plan: &Plan,
        step: StepId,
        began: Instant,
    ) -> Result<(), Report> {
        let id = plan.id;
        if let Some(handover) = state.handover_of(step) {
            self.change(id, |_| Some(PlanChange::Retry(step)))?;
            return self.carry_out(plan, handover, began).await;
        }
        let action =
            state.steps(id).get(step.ahead.unwrap_or(plan.steps_done)).map(|it| &it.action);
        match action.map_or(Next::Done, |action| resolve::next(state, plan, action)) {
            Next::Gone(why)
                if plan.kind == PlanKind::Manual || action.and_then(Action::relation).is_none() =>
            {
                if step.ahead.is_some_and(|position| position != plan.steps_done) {
                    return Err(Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, why));
                }
                self.change(id, |_| Some(failure(id, why)))
            }
            Next::Done | Next::Gone(_) => self.change(id, |_| Some(PlanChange::Skip(step))),
            Next::Create(group, placement) => Ok(self.service.create_group(group, placement)?),
            Next::Unready(group) => Err(Report::new(
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                format!("the new group {group} does not get its copies"),
            )),
            Next::Delegated => {
                sleep(PAUSE).await;
                Ok(())
            }
            Next::Remove(worker) => self.remove(state, step, worker).await,
            Next::Handover(handover) => {
                let handover = Handover { ahead: step.ahead, ..handover };
                let Some(handover) = self.begin(state, handover).await? else {
                    sleep(PAUSE).await;
                    return Ok(());
                };
                fail_point::reached("handover.begun");
                tokio::try_join!(
                    self.call(
                        handover.from,
                        HandoverRequest::Begin { handover: handover.id },
                        CALL_WAIT
                    ),
                    async {
                        sleep(NOTICE).await;
                        Ok(())
                    }
                )?;
                self.carry_out(plan, &handover, began).await
            }
        }
    }

    /// Whether a handover has to wait for a schema change.
    fn is_held_up(&self, state: &CatalogState, handover: &Handover) -> bool {
        let mut since = self.building.lock();
        since.retain(|oid, _| {
            state.index(*oid).is_some_and(|index| index.state == IndexState::Building)
        });
        let mut building =
            handover.parts.iter().flat_map(|part| resolve::building(state, part.relation));
        building.any(|oid| since.entry(oid).or_insert_with(Instant::now).elapsed() < BUILD_PATIENCE)
            || resolve::meets_schema_change(state, handover)
    }

    /// Records a handover, unless something is in its way.
    async fn begin(
        &self,
        state: &CatalogState,
        handover: Handover,
    ) -> Result<Option<Arc<Handover>>, Report> {
        if let Some(group) =
            [handover.from, handover.to].into_iter().find(|group| !state.is_live(*group))
        {
            return Err(Report::new(
                SqlState::CONNECTION_FAILURE,
                format!("group {group} is down"),
            ));
        }
        let is_free = |state: &CatalogState, handover: &Handover| {
            !self.is_held_up(state, handover) && !resolve::meets_handover(state, handover)
        };
        if !is_free(state, &handover) {
            return Ok(None);
        }
        self.expire()?;
        self.clean(handover.to).await?;
        let count = handover.parts.iter().map(|part| part.targets.len()).sum::<usize>();
        let handover = resolve::numbered(
            handover,
            self.service.allocate_ids(u32::try_from(count).unwrap_or(u32::MAX)).await?,
        );
        let step = handover.step();
        self.change(step.plan, |state| {
            let may = is_free(state, &handover)
                && resolve::is_current(state, &handover)
                && !resolve::meets_retired(state, &handover);
            may.then_some(PlanChange::Begin(handover))
        })?;
        Ok(self.service.state().handover_of(step).cloned())
    }

    /// Copies, seals and switches. Returns when the handover has ended in any way.
    async fn carry_out(
        &self,
        plan: &Plan,
        handover: &Handover,
        began: Instant,
    ) -> Result<(), Report> {
        let (id, mut pace, mut failures) = (plan.id, Pace::default(), 0);
        let (mut caught_up, mut needed_ms) = (None, 0);
        loop {
            let state = self.service.state();
            let Some(attempt) = state.handover(handover.id).map(|handover| handover.attempt) else {
                return Ok(());
            };
            if !resolve::is_current(&state, handover) {
                return self.change(id, |_| Some(PlanChange::Abort(handover.step())));
            }
            if !self.copy(&state, handover, &mut pace).await? {
                continue;
            }
            fail_point::reached("handover.copied");
            if self.is_held_up(&state, handover) {
                sleep(PAUSE).await;
                continue;
            }
            let waited = caught_up.get_or_insert_with(Instant::now).elapsed();
            let evicts = matches!(plan.kind, PlanKind::Drain(_)) && waited > DRAIN_DEADLINE;
            let patience_ms = (PATIENCE.start() << (failures / FAILURES_PER_DOUBLING).min(16))
                .max(needed_ms)
                .min(*PATIENCE.end());
            let turn = if failures > 0 { Some(self.sealing.lock().await) } else { None };
            let asked = Instant::now();
            let seal =
                HandoverRequest::Seal { handover: handover.id, attempt, patience_ms, evicts };
            match self
                .call(handover.from, seal, SEAL_WAIT + Duration::from_millis(patience_ms.into()))
                .await
            {
                Ok(HandoverReply::Done) => self.switch(handover, attempt, began)?,
                Ok(HandoverReply::InUse) => {}
                Ok(HandoverReply::Lost) => return Err(lost()),
                // If the source is gone, the next copy finds out.
                Ok(_) | Err(_) => {
                    let took_ms = u32::try_from(asked.elapsed().as_millis()).unwrap_or(u32::MAX);
                    needed_ms =
                        took_ms.saturating_sub(patience_ms).min(PATIENCE_GROWTH_MAX * patience_ms);
                    self.change(id, |_| Some(PlanChange::Retry(handover.step())))?;
                    drop(turn);
                    failures += 1;
                    sleep(Duration::from_millis(4 * u64::from(patience_ms))).await;
                }
            }
        }
    }

    /// Has one chunk copied; answers whether the copy has caught up.
    async fn copy(
        &self,
        state: &CatalogState,
        handover: &Handover,
        pace: &mut Pace,
    ) -> Result<bool, Report> {
        let (settings, began) = (state.cluster_settings(), Instant::now());
        let rate = settings.rebalance_rate_kb.saturating_mul(1 << 10);
        let copy =
            HandoverRequest::Copy { handover: handover.id, bytes_max: pace.chunk_bytes(rate) };
        let HandoverReply::Copied { bytes, is_caught_up, has_clients } =
            self.call(handover.from, copy, CALL_WAIT).await?
        else {
            return Err(lost());
        };
        pace.has_clients = has_clients;
        pace.sender = state.home_of(handover.from).filter(|_| settings.is_rate_per_node);
        let next = self.throttle.next(pace, rate, bytes, began, Instant::now());
        if !is_caught_up {
            tokio::time::sleep_until(next).await;
        }
        Ok(is_caught_up)
    }

    fn switch(
        &self,
        handover: &Handover,
        attempt: CatalogVersion,
        began: Instant,
    ) -> Result<(), Report> {
        fail_point::reached("handover.sealed");
        let (plan, step) = (handover.plan, handover.step());
        self.change(plan, |state| {
            state.handover(handover.id).filter(|known| known.attempt == attempt)?;
            let may = resolve::is_current(state, handover) && !self.is_held_up(state, handover);
            Some(if may { PlanChange::Switch(step) } else { PlanChange::Retry(step) })
        })?;
        fail_point::reached("handover.switched");
        if self.service.state().handover(handover.id).is_none() {
            tracing::info!(
                %plan,
                from = %handover.from,
                to = %handover.to,
                ms = began.elapsed().as_millis(),
                "a handover has ended"
            );
        }
        Ok(())
    }

    /// The end of a drain. A worker inside the catalog's process is only emptied.
    async fn remove(&self, state: &CatalogState, step: StepId, id: WorkerId) -> Result<(), Report> {
        let plan = step.plan;
        let Some(worker) = state
            .worker(id)
            .filter(|worker| !worker.address.is_empty() && state.holds_replicas(id))
        else {
            return self.change(plan, |_| Some(PlanChange::Skip(step)));
        };
        if !worker.is_removed {
            if let Err(refused) = planning::require_spare_nodes(state, id) {
                return self.change(plan, |_| Some(failure(plan, refused.into_fields().message)));
            }
            self.service.remove_worker(id).await?;
        }
        sleep(PAUSE).await;
        Ok(())
    }

    pub(super) async fn remove_retired(&self) {
        loop {
            rpc::beat::beat(EXPIRY_PAUSE).await;
            if let Err(error) = self.expire() {
                tracing::warn!(%error, "former partitions could not be marked as expired");
            }
            let state = self.service.state();
            let groups: BTreeSet<GroupId> = state
                .retired_partitions()
                .filter(|retired| retired.is_expired)
                .map(|retired| retired.placed.partition.group)
                .collect();
            for cleaned in
                futures::future::join_all(groups.into_iter().map(|group| self.clean(group))).await
            {
                if let Err(error) = cleaned {
                    tracing::debug!(%error, "former partitions could not be removed yet");
                }
            }
        }
    }

    /// Marks the retired partitions that no snapshot reads, and that no handover may be copying
    /// onto.
    fn expire(&self) -> Result<(), Report> {
        let unread_below = self.service.unread_below();
        self.service.change(|state| {
            let due = state.retired_partitions().filter(|retired| {
                !retired.is_expired
                    && retired.until <= unread_below
                    && !state.is_moving(retired.relation, retired.placed.partition.group)
            });
            let due: Vec<PartitionId> = due.map(|retired| retired.placed.partition.id).collect();
            Ok(if due.is_empty() { Vec::new() } else { vec![PlanChange::Expire(due).into()] })
        })?;
        Ok(())
    }

    /// Has a group remove the rows of its expired partitions, and forgets these.
    async fn clean(&self, group: GroupId) -> Result<(), Report> {
        let state = self.service.state();
        let expired = state
            .retired_partitions()
            .filter(|retired| retired.is_expired && retired.placed.partition.group == group);
        let expired: Vec<PartitionId> =
            expired.map(|retired| retired.placed.partition.id).collect();
        if expired.is_empty() {
            return Ok(());
        }
        if state.group(group).is_some() {
            self.call(group, HandoverRequest::Clean { version: state.version() }, CALL_WAIT)
                .await?;
        }
        fail_point::reached("handover.cleaned");
        self.service.change(|_| Ok(vec![PlanChange::Forget(expired).into()]))?;
        Ok(())
    }

    async fn call(
        &self,
        group: GroupId,
        request: HandoverRequest,
        limit: Duration,
    ) -> Result<HandoverReply, Report> {
        survey::call(self.directory.as_ref(), group, request, limit).await
    }
}

fn failure(plan: PlanId, why: String) -> PlanChange {
    tracing::warn!(%plan, why, "a plan has failed");
    PlanChange::Advance { plan, from: PlanState::Running, to: PlanState::Failed, error: Some(why) }
}

fn lost() -> Report {
    Report::new(
        SqlState::CONNECTION_FAILURE,
        "the source of a handover has lost its place in the copy",
    )
}
