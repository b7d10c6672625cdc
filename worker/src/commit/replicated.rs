//! The end of the pipeline in a replicated group.
//!
//! Every frame is a Raft proposal, and is applied when a majority has it. A proposal that is not
//! answered may still commit, so the log *ends* before it reports that: from then on this leader
//! confirms nothing, and the next one finds out what became of the frame.
//!
//! A decision does not wait for the log. It is [deferred](super::appender), and travels with the
//! next proposal.

use std::time::Duration;

use async_trait::async_trait;
use futures::future::BoxFuture;
use storage::Frame;

use crate::error::WorkerError;

/// A group's Raft log during one term of this replica's leadership.
#[async_trait]
pub trait ReplicatedLog: Send + Sync {
    /// Proposes frames, in order. What it returns waits until they and all earlier ones are applied
    /// to the engine; an error of that means that the term has ended.
    async fn propose<'a>(&'a self, frames: Vec<Frame>) -> BoxFuture<'a, Result<(), WorkerError>>;

    /// Succeeds if no other replica has led the group at any moment up to this call, and no
    /// proposal has failed.
    async fn confirm(&self) -> Result<(), WorkerError>;

    /// Waits for the next heartbeat, so that periodic work costs no wake-up of its own. A log
    /// without other replicas has none.
    async fn heartbeat(&self) {
        std::future::pending().await
    }

    /// The largest frame, in bytes.
    fn frame_bytes_max(&self) -> usize;

    /// The measured round trip to the most distant replica.
    fn round_trip(&self) -> Duration;

    /// The round trip to a majority, if that is so far away that proposals should overlap.
    fn distance(&self) -> Option<Duration> {
        None
    }
}
