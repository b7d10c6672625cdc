//! Compares indexes with their tables. The groups do the work, a piece at a time, and the catalog
//! keeps the result for `partita.health`.

use std::sync::Arc;
use std::time::Duration;

use batch::access::paths::partition_ref;
use batch::inverted::is_inverted;
use catalog::objects::{Damage, Index, IndexState};
use catalog::state::CatalogState;
use catalog::state::changes::Change;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use futures::future::BoxFuture;
use rpc::beat::beat;
use rpc::maintenance_api::{IndexFault, MaintenanceReply, MaintenanceRequest, VerifyRequest};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::coordinator::Coordinator;
use crate::maintenance::owners;
use crate::snapshots::Snapshot;
use crate::transaction::is_stale;

/// Faults that are listed; all are counted.
const FAULTS_MAX: usize = 1_000;
/// How often a check begins again because partitions have moved.
const ATTEMPTS_MAX: u32 = 10;
/// How long an asynchronous index may take to reach a snapshot.
const FRESH_WAIT_MS: u32 = 30_000;
/// So many snapshots are tried within that time.
const SNAPSHOTS_MAX: usize = 5;
/// The background check scans at most so many bytes a second.
const BACKGROUND_RATE: f64 = 2e6;
/// The lookups for a piece can cost far more than its bytes, so the background check also pauses
/// for this multiple of the piece's time. The pause stays within the two limits.
const BACKGROUND_PAUSE_FACTOR: u32 = 19;
const BACKGROUND_PAUSE_MIN: Duration = Duration::from_millis(20);
const BACKGROUND_PAUSE_MAX: Duration = Duration::from_secs(60);
/// The first background check begins no later than this after the start, so that restarts do not
/// prevent it.
const FIRST_CHECK: Duration = Duration::from_secs(3_600);
/// Between looks at whether one is due.
const LOOK_PAUSE: Duration = Duration::from_secs(1);

/// How a check reads.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Pace {
    /// At one snapshot, as fast as it can.
    AtOnce,
    /// Slowly, each piece at a snapshot of its own, so that it keeps no old versions.
    Background,
}

/// What a check has found.
#[derive(Debug, Default)]
pub struct Findings {
    /// The first ones.
    pub faults: Vec<IndexFault>,
    missing: u64,
    surplus: u64,
}

impl Coordinator {
    /// Checks an index and notes the result. One without entries has no faults.
    pub async fn check_index(&self, oid: Oid, pace: Pace) -> Result<Findings, Report> {
        let mut attempts = 1..ATTEMPTS_MAX;
        loop {
            self.catch_up().await?;
            let state = self.state();
            let gone = || {
                Report::new(
                    SqlState::UNDEFINED_OBJECT,
                    format!("index with OID {oid} does not exist, or is not committed"),
                )
            };
            let index = state.index(oid).ok_or_else(gone)?;
            if index.state != IndexState::Ready {
                return Err(Report::new(
                    SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                    format!("index \"{}\" is being built", index.name),
                ));
            }
            match self.compare(&state, &index, pace).await {
                Ok(findings) => {
                    return self.record_result(&index, &findings).await.map(|()| findings);
                }
                Err(error) if is_stale(&error) && attempts.next().is_some() => {}
                Err(error) => return Err(error),
            }
        }
    }

    async fn compare(
        &self,
        state: &CatalogState,
        index: &Index,
        pace: Pace,
    ) -> Result<Findings, Report> {
        let mut findings = Findings::default();
        let Some(table) =
            state.table(index.table).filter(|_| index.is_searchable() || is_inverted(index))
        else {
            return Ok(findings);
        };
        let of_table = state
            .partition_map(table.storage)
            .ok_or_else(|| Report::internal("a table has no partition map"))?;
        let of_index = state.partition_map(index.storage).unwrap_or_else(|| Arc::clone(&of_table));
        let mut snapshot = self.snapshot_with(state, index).await?;
        let sides = of_table.partitions.iter().map(|partition| (partition, false));
        for (partition, reads_entries) in
            sides.chain(of_index.partitions.iter().map(|partition| (partition, true)))
        {
            let (leader, partition, mut from) =
                (self.leader(partition.group)?, partition_ref(partition), None);
            loop {
                let request = VerifyRequest {
                    version: state.version(),
                    at: snapshot.at(),
                    index: index.oid,
                    reads_entries,
                    partition,
                    from,
                };
                let began = Instant::now();
                let MaintenanceReply::Verified { faults, bytes, next } =
                    leader.maintenance(MaintenanceRequest::Verify(request)).await?
                else {
                    return Err(Report::internal("not an answer to the check of an index"));
                };
                *(if reads_entries { &mut findings.surplus } else { &mut findings.missing }) +=
                    faults.len() as u64;
                findings.faults.extend(faults.into_iter().take(FAULTS_MAX - findings.faults.len()));
                if pace == Pace::Background {
                    tokio::time::sleep(background_pause(bytes, began.elapsed())).await;
                    snapshot = self.snapshot_with(state, index).await?;
                }
                from = next;
                if from.is_none() {
                    break;
                }
            }
        }
        Ok(findings)
    }

    /// A new snapshot, once the index has all its commits.
    async fn snapshot_with(
        &self,
        state: &CatalogState,
        index: &Index,
    ) -> Result<Arc<Snapshot>, Report> {
        let begun = Instant::now();
        // An index that is built from a later snapshot never serves this one, so it gets another.
        for _ in 0..SNAPSHOTS_MAX {
            let snapshot = self.snapshots.keep(self.timestamp().await?);
            let mut is_fresh = true;
            for group in owners(state, index.is_asynchronous().then_some(index.storage)) {
                let at = snapshot.at();
                is_fresh = is_fresh
                    && self
                        .leader(group)?
                        .index_fresh(state.version(), index.oid, index.storage, at, FRESH_WAIT_MS)
                        .await?;
            }
            if is_fresh {
                return Ok(snapshot);
            }
            if begun.elapsed().as_millis() >= u128::from(FRESH_WAIT_MS) {
                break;
            }
        }
        let message = format!("index \"{}\" has not caught up with its table", index.name);
        Err(Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .with_hint("See partita.index_lag."))
    }

    async fn record_result(
        &self,
        checked: &Index,
        Findings { missing, surplus, .. }: &Findings,
    ) -> Result<(), Report> {
        let damage = (missing + surplus > 0).then_some(Damage {
            storage: checked.storage,
            missing: *missing,
            surplus: *surplus,
        });
        let mut attempts = 1..ATTEMPTS_MAX;
        loop {
            let state = self.state();
            let now = state
                .index(checked.oid)
                .filter(|now| now.storage == checked.storage && now.known_damage() != damage);
            let Some(now) = now else { return Ok(()) };
            match self
                .propose(
                    state.version(),
                    &[Change::AlterIndex(Index { damage, ..Index::clone(&now) })],
                )
                .await
            {
                Err(error) if error.retryable && attempts.next().is_some() => {
                    self.await_next_version(state.version(), error).await?
                }
                proposed => return proposed.map(drop),
            }
        }
    }
}

/// The pause after a piece of so many bytes, which took so long.
fn background_pause(bytes: u64, took: Duration) -> Duration {
    let for_bytes = Duration::from_secs_f64(bytes as f64 / BACKGROUND_RATE);
    for_bytes.max(took * BACKGROUND_PAUSE_FACTOR).clamp(BACKGROUND_PAUSE_MIN, BACKGROUND_PAUSE_MAX)
}

/// Checks all indexes every `partita.verify_interval`, if that is this coordinator's job, until
/// `stop`.
pub fn check_indexes(
    coordinator: Arc<Coordinator>,
    stop: CancellationToken,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let (mut since, mut longest) = (Instant::now(), FIRST_CHECK);
        while stop.run_until_cancelled(beat(LOOK_PAUSE)).await.is_some() {
            let interval = Duration::from_millis(
                coordinator.cache.current().cluster_settings().verify_interval_ms,
            );
            if interval.is_zero()
                || since.elapsed() < interval.min(longest)
                || !coordinator.is_caretaker()
            {
                continue;
            }
            let state = coordinator.state();
            let is_checked = |index: &&Arc<Index>| {
                state.table(index.table).is_some_and(|table| !table.is_mirror())
            };
            let indexes: Vec<Oid> =
                state.indexes().filter(is_checked).map(|index| index.oid).collect();
            drop(state);
            for index in indexes {
                match stop
                    .run_until_cancelled(coordinator.check_index(index, Pace::Background))
                    .await
                {
                    Some(Ok(findings)) if !findings.faults.is_empty() => {
                        tracing::error!(%index, "an index differs from its table")
                    }
                    Some(Err(error)) => {
                        tracing::info!(%index, %error, "an index could not be checked")
                    }
                    Some(Ok(_)) => {}
                    None => return,
                }
            }
            (since, longest) = (Instant::now(), Duration::MAX);
        }
    })
}
