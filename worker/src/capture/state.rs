//! What the capture has saved, and how far it has read the log.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use common::ids::{CatalogVersion, LogPosition, ShardId, Timestamp};
use common::msgpack;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use storage::{Engine, Frame, Record};

use crate::error::{Result, WorkerError};
use crate::index::feed_log::LogReader;

pub(super) const SHARD: ShardId = ShardId(0);
const SAVED_KEY: &[u8] = b"capture";
pub(super) const LOST_KEY: &[u8] = b"capture_lost";

/// What is on disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Saved {
    /// From where to read the log; `None` while the capture does not run.
    pub(super) position: Option<LogPosition>,
    /// When the group has joined the stream.
    pub(super) joined: CatalogVersion,
    /// Every commit at or below it is stored.
    pub(super) closed: Timestamp,
    /// The weight of those commits, from any origin.
    pub(super) total: u64,
    /// The commits at or below it are gone.
    pub(super) trimmed: Timestamp,
}

/// How far this leader has come.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// `None` after a step that has failed: the next one begins at the saved position.
    pub(super) log: Option<LogReader>,
    /// The last commit that it has stored.
    pub(super) newest: Timestamp,
}

/// See [`crate::capture`].
#[derive(Debug)]
pub(crate) struct Capture {
    /// Whether notes may enter the log: its position is saved and held.
    is_running: AtomicBool,
    pub(super) saved: Mutex<Saved>,
    /// Held by whoever begins, ends, steps or saves.
    pub(super) turn: Arc<tokio::sync::Mutex<Progress>>,
}

/// What a recovery appends to a log that may have lost its end. The slots are then given up.
pub fn mark_of_lost_changes() -> Frame {
    vec![(SHARD, Record::Metadata { key: LOST_KEY.into(), value: Some(Bytes::from_static(&[1])) })]
}

impl Saved {
    pub(super) fn record(self) -> (ShardId, Record) {
        let value = rmp_serde::to_vec_named(&self).expect("plain data always serialises");
        (SHARD, Record::Metadata { key: SAVED_KEY.into(), value: Some(value.into()) })
    }
}

impl Capture {
    pub(crate) fn load(engine: &Engine) -> Result<Self> {
        let stored = engine.metadata(SHARD, SAVED_KEY).map(|it| msgpack::decode(&it));
        let saved: Saved = (stored.transpose())
            .map_err(|error| WorkerError::Background(error.to_string()))?
            .unwrap_or_default();
        let is_running = saved.position.is_some().into();
        Ok(Self { is_running, saved: saved.into(), turn: Arc::default() })
    }

    /// The log is needed from here on.
    pub(crate) fn held_log(&self) -> Option<LogPosition> {
        self.saved().position
    }

    pub(super) fn saved(&self) -> Saved {
        *self.saved.lock()
    }

    pub(super) fn is_running(&self) -> bool {
        self.is_running.load(Ordering::SeqCst)
    }

    pub(super) fn set_running(&self, is_running: bool) {
        self.is_running.store(is_running, Ordering::SeqCst);
    }

    /// Whether changes are missing that no slot has been given up for yet.
    pub(super) fn is_broken(&self, engine: &Engine) -> bool {
        let start = engine.log_start();
        engine.metadata(SHARD, LOST_KEY).is_some() || self.held_log().is_some_and(|it| it < start)
    }
}
