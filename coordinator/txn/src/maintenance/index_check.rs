//! Compares indexes with their tables. The groups do the work, a piece at a time, and the catalog
//! keeps the result for `partita.health`.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use batch::access::paths::partition_ref;
use batch::inverted::is_inverted;
use bytes::Bytes;
use catalog::objects::{Damage, Index, IndexState};
use catalog::state::CatalogState;
use catalog::state::changes::Change;
use common::error::Report;
use common::ids::{Oid, RelationId};
use common::sqlstate::SqlState;
use futures::future::{BoxFuture, Either, select};
use rand::seq::SliceRandom;
use rpc::beat::beat;
use rpc::maintenance_api::{IndexFault, MaintenanceReply, MaintenanceRequest, VerifyRequest};
use rpc::worker_api::PartitionRef;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::coordinator::Coordinator;
use crate::maintenance::owners;
use crate::snapshots::Snapshot;
use crate::transaction::is_stale;

/// Faults that are listed; all are counted.
const FAULTS_MAX: usize = 1_000;
/// A check ends after so many attempts that have not led further.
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
/// Between looks at whether one is due, and between its attempts.
const LOOK_PAUSE: Duration = Duration::from_secs(1);

/// How a check reads.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Pace {
    /// At one snapshot, as fast as it can.
    AtOnce,
    /// Slowly, each piece at a snapshot of its own, so that it keeps no old versions. After an
    /// error it goes on where it was.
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

impl Findings {
    fn add(&mut self, faults: Vec<IndexFault>) {
        for fault in faults {
            *(if fault.is_surplus { &mut self.surplus } else { &mut self.missing }) += 1;
            self.faults.extend((self.faults.len() < FAULTS_MAX).then_some(fault));
        }
    }
}

/// How far a check has come. It reads the partitions of the table, and then those of the index.
#[derive(Debug, Default)]
struct Progress {
    /// The [`storages`] and the known damage at the beginning of a background check.
    storages: Option<(RelationId, RelationId)>,
    known: Option<Damage>,
    findings: Findings,
    is_reported: bool,
    reads_entries: bool,
    /// The partitions below this key are finished.
    finished: Bytes,
    /// The partition that is begun, and its next key.
    begun: Option<(PartitionRef, Bytes)>,
    /// How often that partition has changed and was begun again. Its faults then count again.
    rereads: u32,
    /// The attempts that have failed without leading further.
    failures: u32,
}

/// The storages of an index and of its table, which REINDEX, TRUNCATE and rewrites replace.
fn storages(state: &CatalogState, oid: Oid) -> Option<(RelationId, RelationId)> {
    let index = state.index(oid)?;
    Some((index.storage, state.table(index.table)?.storage))
}

impl Coordinator {
    /// Checks an index and notes the result. One without entries has no faults.
    pub async fn check_index(&self, oid: Oid, pace: Pace) -> Result<Findings, Report> {
        let (storages_now, known) = (|| storages(&self.state(), oid), self.known_damage(oid));
        let mut progress = Progress { storages: storages_now(), known, ..Progress::default() };
        while let Err(error) = self.attempt_check(oid, pace, &mut progress).await {
            progress.failures += 1;
            match pace {
                _ if progress.failures >= ATTEMPTS_MAX => return Err(error),
                Pace::Background
                    if storages_now().is_some_and(|it| Some(it) == progress.storages) =>
                {
                    tokio::time::sleep(LOOK_PAUSE).await;
                }
                Pace::AtOnce if is_stale(&error) => {
                    progress = Progress { failures: progress.failures, ..Progress::default() };
                }
                _ => return Err(error),
            }
        }
        Ok(progress.findings)
    }

    fn known_damage(&self, oid: Oid) -> Option<Damage> {
        self.state().index(oid)?.known_damage()
    }

    async fn attempt_check(
        &self,
        oid: Oid,
        pace: Pace,
        progress: &mut Progress,
    ) -> Result<(), Report> {
        self.catch_up().await?;
        let state = self.state();
        let index = state.index(oid).ok_or_else(|| {
            let message = format!("index with OID {oid} does not exist, or is not committed");
            Report::new(SqlState::UNDEFINED_OBJECT, message)
        })?;
        let is_replaced = pace == Pace::Background && storages(&state, oid) != progress.storages;
        if is_replaced || index.state != IndexState::Ready {
            let what = if is_replaced { "was rebuilt" } else { "is being built" };
            let message = format!("index \"{}\" {what}", index.name);
            return Err(Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        self.compare(&state, &index, pace, progress).await?;
        // Another check may have found new damage in a part that the background check had passed.
        let is_overtaken = pace == Pace::Background && self.known_damage(oid) != progress.known;
        if is_overtaken && progress.findings.faults.is_empty() {
            return Ok(());
        }
        self.record_result(&index, &progress.findings).await
    }

    /// Reads the pieces from `progress` on. It finds each partition by key, so a later attempt can
    /// go on in a state with other partitions. After each piece it notes the faults and the place.
    /// The background check then pauses, and takes a new snapshot.
    async fn compare(
        &self,
        state: &CatalogState,
        index: &Index,
        pace: Pace,
        progress: &mut Progress,
    ) -> Result<(), Report> {
        let Some(table) =
            state.table(index.table).filter(|_| index.is_searchable() || is_inverted(index))
        else {
            return Ok(());
        };
        let of_table = state
            .routes(table.storage)
            .ok_or_else(|| Report::internal("a table has no partition map"))?;
        let of_index = state.routes(index.storage).unwrap_or(of_table);
        let mut snapshot = self.snapshot_with(state, index).await?;
        loop {
            let reads_entries = progress.reads_entries;
            let (map, bounds) = if reads_entries { of_index } else { of_table };
            let position = bounds.route(&progress.finished);
            let leader = self.leader(map.partitions[position].group)?;
            let partition = partition_ref(&map.partitions[position]);
            if progress.begun.take_if(|(begun, _)| *begun != partition).is_some() {
                progress.rereads += 1;
            }
            let request = VerifyRequest {
                version: state.version(),
                at: snapshot.at(),
                index: index.oid,
                reads_entries,
                partition,
                from: progress.begun.clone().map(|(_, key)| key),
            };
            let began = Instant::now();
            let MaintenanceReply::Verified { faults, bytes, next } =
                leader.maintenance(MaintenanceRequest::Verify(request)).await?
            else {
                return Err(Report::internal("not an answer to the check of an index"));
            };
            let pause = background_pause(bytes, began.elapsed());
            progress.findings.add(faults);
            progress.begun = next.map(|key| (partition, key));
            if progress.begun.is_none() {
                progress.rereads = 0;
                match bounds.range(position).hi {
                    Some(hi) => progress.finished = hi,
                    None if reads_entries => return Ok(()),
                    None => (progress.reads_entries, progress.finished) = (true, Bytes::new()),
                }
            }
            if pace == Pace::Background {
                drop(snapshot);
                // The check of a large index takes days, so its first fault is reported at once.
                let is_news = progress.known.is_none() && !progress.is_reported;
                if is_news && !progress.findings.faults.is_empty() {
                    self.record_result(index, &progress.findings).await?;
                    progress.is_reported = true;
                }
                // A piece makes up for earlier failures, but not for those that lost a partition's
                // place. Otherwise one that keeps changing would be read for ever.
                progress.failures = progress.rereads;
                tokio::time::sleep(pause).await;
                snapshot = self.snapshot_with(state, index).await?;
            }
        }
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
        let interval_ms = || coordinator.cache.current().cluster_settings().verify_interval_ms;
        let is_wanted = || interval_ms() > 0 && coordinator.is_caretaker();
        let (mut since, mut longest) = (Instant::now(), FIRST_CHECK);
        while stop.run_until_cancelled(beat(LOOK_PAUSE)).await.is_some() {
            if since.elapsed() < Duration::from_millis(interval_ms()).min(longest) || !is_wanted() {
                continue;
            }
            let unwanted = pin!(async {
                while is_wanted() {
                    beat(LOOK_PAUSE).await;
                }
            });
            let round = pin!(check_each(&coordinator));
            longest = match stop.run_until_cancelled(select(round, unwanted)).await {
                Some(Either::Left(_)) => Duration::MAX,
                Some(Either::Right(_)) | None => FIRST_CHECK,
            };
            since = Instant::now();
        }
    })
}

/// Checks the indexes in a random order, so that restarts do not always leave out the same ones.
async fn check_each(coordinator: &Coordinator) {
    let state = coordinator.state();
    let is_checked = |index: &&Arc<Index>| {
        index.state == IndexState::Ready
            && state.table(index.table).is_some_and(|table| !table.is_mirror())
    };
    let mut indexes: Vec<Oid> = state.indexes().filter(is_checked).map(|index| index.oid).collect();
    drop(state);
    indexes.shuffle(&mut rand::rng());
    for index in indexes {
        match coordinator.check_index(index, Pace::Background).await {
            Ok(findings) if findings.faults.is_empty() => {}
            Ok(_) => tracing::error!(%index, "an index differs from its table"),
            Err(error) => tracing::info!(%index, %error, "an index could not be checked"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_background_check_pauses_for_its_bytes_and_for_its_time() {
        let pause_ms = |bytes, ms| background_pause(bytes, Duration::from_millis(ms)).as_millis();
        assert_eq!(pause_ms(1_000_000, 1), 500);
        assert_eq!(pause_ms(1_000_000, 100), 1_900);
        assert_eq!((pause_ms(0, 0), pause_ms(0, 3_600_000)), (20, 60_000));
    }
}
