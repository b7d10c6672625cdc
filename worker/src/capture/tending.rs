//! Once a second: stores what nobody has asked for yet, saves the position, drops the pieces that
//! all slots have passed, and gives up the oldest slot when it keeps too many. Writers never wait
//! for a consumer.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catalog::state::CatalogState;
use catalog::state::streams::StreamChange;
use common::ids::{RelationId, Timestamp};
use rpc::beat::beat;
use rpc::stream_api::PieceKey;
use storage::Record;
use tokio_util::sync::CancellationToken;

use crate::capture::pieces::{mark_of, total_at};
use crate::capture::state::{LOST_KEY, Progress, SHARD, Saved};
use crate::commit::Job;
use crate::core::Core;
use crate::error::Result;
use crate::index::feed_source::hold;
use crate::read::read;

const PAUSE: Duration = Duration::from_secs(1);
/// The position in the log is saved when it is this far behind.
const SAVE_BYTES: u64 = 4 << 20;
/// Less is not worth a drop, nor a slot when the disk is short.
const TRIMMED_WEIGHT_MIN: u64 = 1 << 20;

pub(crate) async fn run(core: Arc<Core>, stop: CancellationToken) {
    let mut weighed = None;
    while stop.run_until_cancelled(beat(PAUSE)).await.is_some() {
        if let Some(Err(error)) = stop.run_until_cancelled(core.tend_capture(&mut weighed)).await {
            tracing::debug!(%error, "the change stream could not be tended");
        }
    }
}

fn oldest_restart(state: &CatalogState) -> Option<Timestamp> {
    state.live_slots().map(|slot| slot.restart.at).min()
}

impl Core {
    /// `weighed` is the last timestamp that the total was computed for, with that total.
    async fn tend_capture(self: &Arc<Self>, weighed: &mut Option<(Timestamp, u64)>) -> Result<()> {
        let mut progress = self.capture.turn.lock().await;
        let (state, saved) = (self.cache.current(), self.capture.saved());
        // An older state may lack a slot.
        if state.version() < self.fence.floor.max(saved.joined) {
            return Ok(());
        }
        if self.capture.is_broken(&self.engine) {
            return self.give_up_all(&mut progress).await;
        }
        if !self.capture.is_running() {
            return self.leave_stream(&state).await;
        }
        let Some(oldest) = oldest_restart(&state) else {
            return self.stop_capture(&mut progress, |state| oldest_restart(state).is_none()).await;
        };
        let saved = self.save_progress(&mut progress).await?;
        let passed = oldest.min(saved.closed).max(saved.trimmed);
        let before = match weighed.filter(|(at, _)| *at == passed) {
            Some((_, total)) => total,
            None => weighed.insert((passed, self.total_at(saved, passed).await?)).1,
        };
        let kept = saved.total.saturating_sub(before);
        let is_drained = state.partitions_on(self.id) == 0;
        if is_drained && kept == 0 && progress.newest <= saved.closed {
            let (log, end) = (progress.log.as_ref(), self.engine.log_end());
            let is_read = log.is_some_and(|log| log.restart_position() >= end);
            let is_idle = || self.participants.is_empty() && self.writers.is_empty();
            let is_done = |_: &CatalogState| is_read && is_idle() && self.engine.log_end() == end;
            return self.stop_capture(&mut progress, is_done).await;
        }
        if passed > saved.trimmed
            && before.saturating_sub(self.total_at(saved, saved.trimmed).await?)
                >= TRIMMED_WEIGHT_MIN
        {
            self.trim(Saved { trimmed: passed, ..saved }, Some(passed)).await?;
        }
        let is_short = self.engine.is_space_tight() && kept >= TRIMMED_WEIGHT_MIN;
        if is_short || kept > state.cluster_settings().stream_size_kb << 10 {
            let slots = || state.live_slots().filter(|slot| slot.restart.at == oldest);
            for slot in slots() {
                tracing::warn!(
                    slot = slot.name,
                    kept,
                    "a replication slot is too far behind, and is lost"
                );
            }
            self.propose_stream(StreamChange::lose(slots())).await?;
        }
        Ok(())
    }

    async fn total_at(&self, saved: Saved, at: Timestamp) -> Result<u64> {
        let engine = Arc::clone(&self.engine);
        read(false, move || total_at(&engine, saved, at)).await
    }

    /// Reads what the log has, and saves if that is worth a sync.
    async fn save_progress(&self, progress: &mut Progress) -> Result<Saved> {
        let before = self.capture.saved();
        let is_read =
            progress.log.as_ref().is_some_and(|it| it.position() >= self.engine.log_end());
        let behind = |progress: &Progress| {
            let (now, saved) = (progress.log.as_ref()?.restart_position(), before.position?);
            Some(now).filter(|now| progress.newest > before.closed || now.0 >= saved.0 + SAVE_BYTES)
        };
        if is_read && behind(progress).is_none() {
            return Ok(before);
        }
        let now = self.timestamp().await?;
        self.pipeline.settle(now).await;
        self.pipeline.confirm().await?;
        let closed = self.store_committed(progress, now).await?.max(before.closed);
        let Some(position) = behind(progress).filter(|_| !self.pipeline.has_doubts()) else {
            return Ok(before);
        };
        let total = self.total_at(before, closed).await?;
        let saved = Saved { position: Some(position), closed, total, ..before };
        let mark = (total > before.total).then(|| mark_of(saved));
        self.pipeline
            .submit(Job::plain(mark.into_iter().chain([saved.record()]).collect()))
            .await?;
        *self.capture.saved.lock() = saved;
        hold(self);
        Ok(saved)
    }

    /// Saves, and drops the pieces up to a timestamp, or all.
    async fn trim(&self, saved: Saved, up_to: Option<Timestamp>) -> Result<()> {
        self.capture.saved.lock().trimmed = saved.trimmed;
        let hi = up_to.map(|up_to| PieceKey::after(up_to).encode());
        let drop = Record::DropRange { relation: RelationId::STREAM, lo: Bytes::new(), hi };
        self.pipeline.submit(Job::plain(vec![saved.record(), (SHARD, drop)])).await?;
        *self.capture.saved.lock() = saved;
        hold(self);
        Ok(())
    }

    /// Ends the capture, if a condition holds once no further note is admitted.
    async fn stop_capture(
        &self,
        progress: &mut Progress,
        may_stop: impl FnOnce(&CatalogState) -> bool,
    ) -> Result<()> {
        self.capture.set_running(false);
        let (state, saved) = (self.cache.current(), self.capture.saved());
        if !may_stop(&state) {
            self.capture.set_running(true);
            return Ok(());
        }
        let trimmed = oldest_restart(&state).unwrap_or(state.made_at()).max(saved.trimmed);
        *progress = Progress::default();
        let stopped = self.trim(Saved { position: None, trimmed, ..saved }, None).await;
        stopped.inspect_err(|_| self.capture.set_running(true))
    }

    async fn leave_stream(&self, state: &CatalogState) -> Result<()> {
        let Some(joined) = state.stream_joined(self.id) else { return Ok(()) };
        // A start that has failed may be in the log all the same. The capture then runs after a
        // restart without joining again.
        if self.capture.held_log().is_some() {
            return Ok(());
        }
        // A later leader may have joined.
        self.pipeline.confirm().await?;
        self.propose_stream(StreamChange::Leave(self.id, joined)).await.map(drop)
    }

    /// Changes are missing, so no slot can go on.
    async fn give_up_all(&self, progress: &mut Progress) -> Result<()> {
        let state = self.cache.current();
        if oldest_restart(&state).is_some() {
            tracing::warn!(group = %self.id, "changes are missing, so all replication slots are lost");
            self.propose_stream(StreamChange::lose(state.live_slots())).await?;
        }
        if self.capture.is_running() {
            self.stop_capture(progress, |state| oldest_restart(state).is_none()).await?;
        }
        if !self.capture.is_running() {
            let unmarked = Record::Metadata { key: LOST_KEY.into(), value: None };
            self.pipeline.submit(Job::plain(vec![(SHARD, unmarked)])).await?;
        }
        Ok(())
    }
}
