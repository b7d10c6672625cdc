//! The source of a handover: copies its partitions, and seals them.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use catalog::objects::rebalancing::Handover;
use common::fail_point;
use common::ids::{
    CatalogVersion, GroupId, LogPosition, PartitionId, RelationId, Timestamp, TransactionId,
};
use futures::future::join_all;
use rpc::handover_api::{HandoverReply, HandoverRequest};
use storage::TransactionState;
use tokio::time::{sleep, timeout};

use super::batch::Batch;
use super::copier::{BATCH_BYTES_MAX, Copier};
use super::fence::{Closed, Seal};
use crate::core::Core;
use crate::error::{Result, WorkerError};
use crate::index::feed_source::{READ_BYTES, hold};
use crate::locks::{LockKey, Owner};
use crate::read::read;
use crate::txn::participants::Phase;

/// A copy whose last batch was smaller has caught up.
const CAUGHT_UP_BYTES: usize = 256 << 10;
/// Bytes of the log that one batch looks at.
const LOG_BYTES_MAX: u64 = 32 << 20;
/// How long one call waits, holding nobody back, for the transactions that use the sources.
const QUIET_WAIT: Duration = Duration::from_millis(500);
/// How long the rest of the copy may take while the gate is closed, beside the wait for
/// transactions.
const TAIL_WAIT: Duration = Duration::from_millis(100);
/// Between looks at those transactions, without and with a closed gate.
const QUIET_POLL: Duration = Duration::from_millis(5);
const DRAIN_POLL: Duration = Duration::from_millis(1);
/// Between looks at whether a copy is still wanted.
const TEND: Duration = Duration::from_secs(1);

impl Core {
    /// See [`rpc::worker_api::WorkerApi::handover`].
    pub(crate) async fn handover(
        self: &Arc<Self>,
        request: HandoverRequest,
    ) -> Result<HandoverReply> {
        match request {
            HandoverRequest::Begin { handover } => self.begin_copy(handover).await,
            HandoverRequest::Copy { handover, bytes_max } => {
                let mut slot = self.copies.slot(handover).lock_owned().await;
                let Some(copier) = slot.take() else { return Ok(HandoverReply::Lost) };
                let (copier, round) = self.copy_round(copier, bytes_max as usize).await?;
                *slot = Some(copier);
                let (is_caught_up, has_clients) = (
                    round.is_complete && round.bytes < CAUGHT_UP_BYTES,
                    self.activity.is_busy(self.clock.monotonic()),
                );
                Ok(HandoverReply::Copied { bytes: round.scanned as u64, is_caught_up, has_clients })
            }
            HandoverRequest::Seal { handover, attempt, patience_ms, evicts } => {
                let mut slot = self.copies.slot(handover).lock_owned().await;
                let Some(copier) = slot.take() else { return Ok(HandoverReply::Lost) };
                let (copier, reply) = Box::pin(self.seal(
                    copier,
                    attempt,
                    Duration::from_millis(patience_ms.into()),
                    evicts,
                ))
                .await?;
                *slot = Some(copier);
                Ok(reply)
            }
            HandoverRequest::Import { handover, frame } => self.import(handover, &frame).await,
            HandoverRequest::Accept { handover, attempt, marks } => {
                self.accept(handover, attempt, marks).await
            }
            HandoverRequest::Clean { version } => self.clean(version).await,
            HandoverRequest::Sample { version, relation, partition } => {
                self.sample(version, relation, partition).await
            }
            HandoverRequest::Activity => Ok(HandoverReply::Activity(
                self.activity.report(&self.cache.current(), self.clock.monotonic()),
            )),
        }
    }

    async fn begin_copy(self: &Arc<Self>, id: CatalogVersion) -> Result<HandoverReply> {
        let state = self.state(id).await?;
        let Some(handover) = state.handover(id).filter(|handover| handover.from == self.id) else {
            return Ok(HandoverReply::Lost);
        };
        let now = self.catalog.timestamps(1).await?;
        let position = self.engine.log_end();
        self.copies.0.lock().entry(id).or_insert_with(|| {
            common::tasks::spawn("handover", tend(Arc::downgrade(self), id));
            (position, Arc::new(Some(Copier::new(Arc::clone(handover), position, now)).into()))
        });
        hold(self);
        Ok(HandoverReply::Done)
    }

    /// Sends what the log has got since the last round, and scans about `bytes_max`.
    async fn copy_round(
        self: &Arc<Self>,
        mut copier: Copier,
        bytes_max: usize,
    ) -> Result<(Copier, Round)> {
        if !copier.may_scan && !copier.is_empty() {
            let decided = self.await_prepared(&copier.handover, copier.began);
            copier.may_scan = timeout(QUIET_WAIT, decided).await.is_ok();
            // Nothing has been sent yet, so the scan will find all that the log has so far.
            copier.position = self.engine.log_end();
            if !copier.may_scan {
                self.copies.note_position(&copier);
                return Ok((copier, Round { scanned: 0, bytes: 0, is_complete: false }));
            }
        }
        let end = self.engine.log_end();
        self.engine.assert_invariant(
            copier.position <= end,
            "a handover's copy never passes the end of the log",
        );
        if copier.is_empty() {
            copier.position = end;
        } else {
            // A frame can be read from the log a moment before it is applied.
            self.pipeline.sync().await?;
        }
        let core = Arc::clone(self);
        let (copier, frame, round) =
            read(copier.is_empty(), move || core.gather(copier, end, bytes_max)).await?;
        let Handover { id, to, .. } = *copier.handover;
        if round.bytes > 0
            && self.call_group(to, HandoverRequest::Import { handover: id, frame }).await?
                != HandoverReply::Done
        {
            return Err(WorkerError::StaleMap);
        }
        telemetry::metrics::METRICS.moved_bytes.inc_by(round.bytes as u64);
        self.copies.note_position(&copier);
        Ok((copier, round))
    }

    /// Waits for the decisions of the transactions whose commit timestamps may be at or below
    /// `began`. The horizon does not protect their deletions, so a merge could remove one after the
    /// row has been sent, and before its key is read again.
    async fn await_prepared(&self, handover: &Handover, began: Timestamp) {
        self.pipeline.settle(began).await;
        let partitions = source_partitions(handover);
        let is_early = |id: &TransactionId| {
            let state = self.engine.transaction_state(*id);
            matches!(state, TransactionState::Prepared { at, .. } if at <= began)
        };
        while self.users(&partitions).iter().any(is_early) {
            sleep(QUIET_POLL).await;
        }
    }

    fn gather(
        &self,
        mut copier: Copier,
        end: LogPosition,
        bytes_max: usize,
    ) -> Result<(Copier, Bytes, Round)> {
        let (mut batch, limit) =
            (Batch::default(), end.min(LogPosition(copier.position.0 + LOG_BYTES_MAX)));
        while copier.position < limit && !copier.is_full(&batch) {
            let mut frames = self.engine.read_log(copier.position, READ_BYTES)?;
            // A later frame may not be applied yet. Its deletion would go out now, and the scan
            // below would put the deleted version into a file that follows it.
            frames.retain(|(next, _)| *next <= end);
            if frames.is_empty() {
                break;
            }
            copier.follow(frames, &mut batch)?;
        }
        copier.release(&self.engine, |id| self.participants.get(id).is_none());
        let scanned = copier.read((&self.engine, &self.cache.current()), &mut batch, bytes_max)?;
        let round = Round {
            scanned,
            bytes: batch.bytes,
            is_complete: copier.position >= end && !copier.has_tasks(),
        };
        let mut body = Vec::with_capacity(batch.bytes);
        storage::encode_body(&batch.frame(), &mut body);
        Ok((copier, body.into(), round))
    }

    async fn call_group(&self, group: GroupId, request: HandoverRequest) -> Result<HandoverReply> {
        Ok(self.directory.leader(group)?.handover(request).await?)
    }

    async fn seal(
        self: &Arc<Self>,
        mut copier: Copier,
        attempt: CatalogVersion,
        patience: Duration,
        evicts: bool,
    ) -> Result<(Copier, HandoverReply)> {
        if self.fence.is_complete(attempt) {
            return Ok((copier, HandoverReply::Done));
        }
        let handover = Arc::clone(&copier.handover);
        self.engine.assert_invariant(
            handover.from == self.id,
            "only the source of a handover seals its partitions",
        );
        let seal = Seal {
            handover: handover.id,
            attempt,
            relations: handover.parts.iter().map(|part| part.relation).collect(),
            partitions: source_partitions(&handover),
        };
        // Nobody is held back for a transaction that is known to be long.
        let awaited = copier.awaited.take().unwrap_or_else(|| self.users(&seal.partitions));
        let quiet = async {
            self.drain(&seal, Some(&awaited), evicts, QUIET_POLL).await;
            self.deliver_feeds(&handover).await
        };
        if timeout(QUIET_WAIT, quiet).await.is_err() {
            copier.awaited = Some(awaited);
            return Ok((copier, HandoverReply::InUse));
        }
        let stored = self.store_seal(&seal).await?;
        let (copier, round) = self.copy_round(copier, BATCH_BYTES_MAX).await?;
        if !stored || !round.is_complete {
            return Ok((copier, HandoverReply::Late));
        }
        let closed = self.fence.close(seal.clone());
        if timeout(patience, self.drain(&seal, None, evicts, DRAIN_POLL)).await.is_err() {
            return Ok((copier, HandoverReply::Late));
        }
        fail_point::reached("handover.drained");
        self.finish(copier, closed, attempt, patience + TAIL_WAIT).await
    }

    /// Sends the rest. If that takes longer than `limit`, the gate opens, and the copy goes on.
    async fn finish(
        self: &Arc<Self>,
        copier: Copier,
        closed: Closed<'_>,
        attempt: CatalogVersion,
        limit: Duration,
    ) -> Result<(Copier, HandoverReply)> {
        let handover = Arc::clone(&copier.handover);
        let late = sleep(limit);
        let tail = self.copy_round(copier, BATCH_BYTES_MAX);
        tokio::pin!(late, tail);
        let (copier, round) = tokio::select! {
            biased;
            copied = &mut tail => copied?,
            () = &mut late => {
                drop(closed);
                return Ok((tail.await?.0, HandoverReply::Late));
            }
        };
        let is_ready = round.is_complete
            && tokio::select! {
                biased;
                accepted = self.hand_over_feeds(&handover, attempt) => accepted.unwrap_or(false),
                () = late => false,
            };
        if !is_ready {
            return Ok((copier, HandoverReply::Late));
        }
        closed.complete();
        Ok((copier, HandoverReply::Done))
    }

    /// The transactions that hold something in these partitions. What a prepared one of an earlier
    /// term holds is not known.
    pub(crate) fn users(&self, partitions: &[PartitionId]) -> Vec<TransactionId> {
        let all = self.participants.all().into_iter();
        all.filter(|user| user.is_recovered() || partitions.iter().any(|id| user.uses(*id)))
            .map(|user| user.id)
            .collect()
    }

    /// Waits for the statements that write the sealed relations now, for their table locks, and for
    /// the users of the partitions, or some of them.
    pub(super) async fn drain(
        self: &Arc<Self>,
        seal: &Seal,
        among: Option<&[TransactionId]>,
        evicts: bool,
        poll: Duration,
    ) {
        let before = self.writers.next_number();
        let is_in_use = |relation: &RelationId| {
            self.writers.has_statement(*relation, before)
                || self.locks.is_table_announced(*relation)
        };
        loop {
            let mut users = self.users(&seal.partitions);
            users.retain(|id| among.is_none_or(|among| among.contains(id)));
            if users.is_empty() && !seal.relations.iter().any(is_in_use) {
                return;
            }
            if evicts {
                let lockers = seal
                    .relations
                    .iter()
                    .flat_map(|relation| self.locks.holders(&LockKey::Table(*relation)));
                users.extend(lockers.filter_map(|(owner, _)| {
                    if let Owner::Transaction(id) = owner { Some(id) } else { None }
                }));
                self.evict(users).await;
            }
            sleep(poll).await;
        }
    }

    async fn evict(self: &Arc<Self>, users: Vec<TransactionId>) {
        let open = users
            .into_iter()
            .filter_map(|id| self.participants.get(id))
            .filter(|user| user.phase() == Phase::Open);
        let aborts = open.map(|user| {
            tracing::warn!(
                id = %user.id,
                "a transaction is aborted: it has held up a drain beyond its deadline"
            );
            let core = Arc::clone(self);
            common::tasks::spawn("abort", async move { core.abort_unless_prepared(&user).await })
        });
        join_all(aborts.collect::<Vec<_>>()).await;
    }

    /// Whether the target is ready for what asynchronous indexes need, and all their changes have
    /// left this group.
    async fn hand_over_feeds(
        self: &Arc<Self>,
        handover: &Handover,
        attempt: CatalogVersion,
    ) -> Result<bool> {
        let state = self.cache.current();
        let marks: Vec<_> =
            handover.parts.iter().flat_map(|part| self.marks_of(&state, part.relation)).collect();
        if handover.from == handover.to || (marks.is_empty() && self.fed_by(handover).is_empty()) {
            return Ok(true);
        }
        let delivered = async {
            self.note_delivered(&self.fed_by(handover), self.deliver_feeds(handover).await?).await
        };
        let ((), reply) = tokio::try_join!(
            delivered,
            self.call_group(
                handover.to,
                HandoverRequest::Accept { handover: handover.id, attempt, marks }
            )
        )?;
        Ok(reply == HandoverReply::Done)
    }
}

/// What one round of a copy has done.
struct Round {
    /// Bytes of the first scan, which count for the rate, and all bytes.
    scanned: usize,
    bytes: usize,
    /// The target has all that was committed when the round began.
    is_complete: bool,
}

fn source_partitions(handover: &Handover) -> Vec<PartitionId> {
    let sources = handover.parts.iter().flat_map(|part| &part.sources);
    sources.map(|source| source.partition.id).collect()
}

/// Lets go of the log that a copy has read, and of the copy when its handover has ended or it holds
/// too much.
async fn tend(core: Weak<Core>, id: CatalogVersion) {
    loop {
        sleep(TEND).await;
        let Some(core) = core.upgrade().filter(|core| !core.pipeline.is_closed()) else { return };
        let lag =
            core.copies.0.lock().get(&id).map_or(u64::MAX, |(position, _)| {
                core.engine.log_end().0.saturating_sub(position.0)
            });
        let is_wanted = core.cache.current().handover(id).is_some()
            && lag <= core.feeds.backlog_bytes_max.max(LOG_BYTES_MAX);
        if !is_wanted {
            core.copies.0.lock().remove(&id);
        }
        hold(&core);
        if !is_wanted {
            return;
        }
    }
}
