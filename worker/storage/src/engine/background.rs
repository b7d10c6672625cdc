//! Checkpoint scheduling, and backpressure on appends while checkpoints lag or fail.
//!
//! The checkpoint thread sleeps until it is asked for something. It wakes by itself, once a second,
//! while table files wait for their readers or disk space is tight.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::task::Wake;
use std::time::Duration;

use common::error::SqlError;
use common::sqlstate::SqlState;

use super::{SHORT_BYTES, Shared};
use crate::error::StorageError;
use crate::record::{Frame, Record};
use crate::shapes;
use crate::space::Demand;

/// Active and frozen memtables together take this many times their limit at most; the active ones
/// half of that.
pub(super) const MEMTABLES_HELD: usize = 4;
/// While checkpoints fail, deletions are accepted up to this many times the limit: they may be what
/// makes room.
const MEMTABLES_HELD_FOR_DELETIONS: usize = 6;
/// A checkpoint begins when the log has grown by this much since the last, or by so many times the
/// memtables' limit if that is more.
const LOG_BYTES_PER_CHECKPOINT: u64 = 192 << 20;
const LOG_PER_MEMTABLE: u64 = 2;
/// On a disk that is nearly full it begins earlier, while there is room for it: at this part of the
/// free space, but not below [`LOG_BYTES_MIN`].
const AVAILABLE_PART: u64 = 4;
const LOG_BYTES_MIN: u64 = 1 << 20;
/// An attached file of this size is flushed at once: only a base keeps the leaves that are read,
/// and the checkpoint then meets few pieces of the next file.
const FLUSHED_FILE_MIN: u64 = 32 << 10;
/// How long the thread waits after a failure, and between looks at retired files.
const PAUSE: Duration = Duration::from_secs(1);
/// How long it waits after it has met damage, which does not go away; a drop ends the wait.
const DAMAGE_PAUSE: Duration = Duration::from_secs(30);
/// How long an append waits for room before it looks at the checkpoints' state again.
const ROOM_WAIT: Duration = Duration::from_millis(100);

/// What the checkpoint thread is asked for.
#[derive(Debug, Default)]
pub(crate) struct Control {
    /// A checkpoint.
    pub(super) wanted: bool,
    /// A look at what was dropped.
    pub(super) reclaim: bool,
    /// A look at which merges are due.
    pub(super) tidy: bool,
    /// A look at the files that merges have retired.
    pub(super) collect: bool,
    pub(super) trim: bool,
    preload: bool,
    pub(super) stop: bool,
    /// Why the last checkpoint failed, until the next begins.
    failure: Option<(String, SqlState)>,
}

/// What the checkpoint thread does next.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Task {
    Checkpoint,
    /// A checkpoint if enough was dropped.
    Reclaim,
    TrimLog,
    Preload,
    Tidy,
    Collect,
}

/// Asks the checkpoint thread to preload leaves.
pub(super) struct Preloader(pub(super) Weak<Shared>);

impl Wake for Preloader {
    fn wake(self: Arc<Self>) {
        if let Some(shared) = self.0.upgrade() {
            shared.wake(|control| control.preload = true);
        }
    }
}

impl Control {
    fn take_request(&mut self) -> Option<Task> {
        // A checkpoint does all that a look at the drops would.
        self.reclaim &= !self.wanted;
        let requests = [
            (&mut self.wanted, Task::Checkpoint),
            (&mut self.reclaim, Task::Reclaim),
            (&mut self.tidy, Task::Tidy),
            (&mut self.collect, Task::Collect),
            (&mut self.trim, Task::TrimLog),
            (&mut self.preload, Task::Preload),
        ];
        requests
            .into_iter()
            .find_map(|(is_requested, task)| std::mem::take(is_requested).then_some(task))
    }
}

impl Shared {
    /// How much the log has grown since the last freeze.
    fn log_growth(&self) -> u64 {
        self.files.end().0.saturating_sub(self.frozen_end.load(Ordering::Acquire))
    }

    pub(super) fn memtable_limit(&self) -> usize {
        self.memtable_bytes_max.load(Ordering::Relaxed)
    }

    pub(super) fn memtable_bytes(&self) -> usize {
        self.active_bytes.load(Ordering::Acquire) + self.frozen_bytes.load(Ordering::Acquire)
    }

    /// How much log makes a checkpoint due while the disk has room.
    fn log_limit(&self) -> u64 {
        (LOG_PER_MEMTABLE * self.memtable_limit() as u64).max(LOG_BYTES_PER_CHECKPOINT)
    }

    pub(super) fn wants_checkpoint(&self) -> bool {
        let log_bytes_max =
            (self.space.available() / AVAILABLE_PART).clamp(LOG_BYTES_MIN, self.log_limit());
        self.active_bytes.load(Ordering::Acquire) > self.memtable_limit()
            || self.log_growth() > log_bytes_max
    }

    /// Whether an append of that size must wait for a checkpoint, for memory or for disk space.
    pub(super) fn must_wait(&self, demand: Demand, bytes: usize) -> bool {
        let unflushed = self.memtable_bytes();
        self.is_full()
            || (demand == Demand::Rows && unflushed > 0 && !self.has_space_for(bytes, unflushed))
    }

    /// Whether an append of that size has room at once.
    pub(super) fn has_room(&self, demand: Demand, bytes: usize) -> bool {
        !self.must_wait(demand, bytes) && (demand < Demand::Rows || self.has_space_for(bytes, 0))
    }

    /// Whether the disk has room for new frames in the log, and for them and the memtables in the
    /// bases, where they may not shrink.
    fn has_space_for(&self, frame_bytes: usize, memtable_bytes: usize) -> bool {
        let flushed = (frame_bytes + memtable_bytes) as u64;
        let has_space = self.space.has(frame_bytes as u64 + flushed + flushed / 4);
        // A checkpoint may still make the room that memtables lack.
        if !has_space && memtable_bytes == 0 {
            self.space.note_refusal();
        }
        has_space
    }

    fn is_full(&self) -> bool {
        let unflushed =
            self.files.end().0.saturating_sub(self.checkpoint_position.load(Ordering::Acquire));
        self.active_bytes.load(Ordering::Acquire) > MEMTABLES_HELD / 2 * self.memtable_limit()
            || self.memtable_bytes() > MEMTABLES_HELD * self.memtable_limit()
            || unflushed > MEMTABLES_HELD as u64 * self.log_limit()
    }

    /// Asks for what is due after an append, successful or not. The caller holds no lock.
    pub(super) fn request_work(&self, frames: &[Frame]) {
        let records = || frames.iter().flatten().map(|(_, record)| record);
        let has_dropped = records().any(|record| matches!(record, Record::DropRange { .. }));
        let has_shape = records()
            .any(|it| matches!(it, Record::Metadata { key, value: Some(_) } if shapes::relation_of(key).is_some()));
        let has_file = records()
            .any(|it| matches!(it, Record::Attach(file) if file.bytes >= FLUSHED_FILE_MIN));
        let wanted = has_file || self.wants_checkpoint();
        if wanted || has_dropped || has_shape || self.space.is_tight() {
            self.wake(|control| {
                control.wanted |= wanted;
                control.reclaim |= has_dropped;
                control.tidy |= has_shape;
            });
        }
    }

    /// Wakes the thread; without one its work is done here and now.
    pub(super) fn wake(&self, request: impl FnOnce(&mut Control)) {
        request(&mut self.control.lock());
        if self.has_thread {
            self.work.notify_one();
            return;
        }
        loop {
            let next = self.control.lock().take_request();
            let Some(task) = next else { return };
            if let Err(error) = self.do_task(task) {
                tracing::error!(%error, "a checkpoint failed");
            }
        }
    }

    /// Waits until there is room for an append of that size, in memory and on the disk.
    pub(super) fn wait_for_room(&self, demand: Demand, bytes: usize) -> Result<(), StorageError> {
        if bytes > SHORT_BYTES && self.has_thread {
            std::thread::sleep(self.merges.delay(bytes));
        }
        if demand < Demand::Rows {
            return self.wait_for_checkpoint(demand, bytes);
        }
        if self.space.recover() {
            self.wait_for_checkpoint(demand, bytes).inspect_err(|error| {
                if error.is_disk_full() {
                    self.space.note_refusal();
                }
            })?;
            if self.has_space_for(bytes, 0) || self.wait_for_log_removal(bytes) {
                return Ok(());
            }
        }
        self.request_work(&[]);
        Err(self.space.no_room())
    }

    /// Waits for a checkpoint that has flushed and is about to remove the log. Returns whether the
    /// disk has room for frames of that size then.
    fn wait_for_log_removal(&self, bytes: usize) -> bool {
        drop(self.checkpointer.try_lock_for(PAUSE));
        self.has_space_for(bytes, 0)
    }

    fn wait_for_checkpoint(&self, demand: Demand, bytes: usize) -> Result<(), StorageError> {
        while self.must_wait(demand, bytes) {
            // A failed assertion may have ended the checkpoint thread.
            self.files.check_invariants()?;
            if !self.has_thread {
                self.wake(|control| control.wanted = true);
            }
            let mut control = self.control.lock();
            if control.stop || self.shut.load(Ordering::Acquire) {
                return Err(StorageError::ShutDown);
            }
            match (&control.failure, demand) {
                (Some(_), Demand::Control) => return Ok(()),
                (Some(_), Demand::Deletions)
                    if self.memtable_bytes()
                        <= MEMTABLES_HELD_FOR_DELETIONS * self.memtable_limit() =>
                {
                    return Ok(());
                }
                (Some((cause, sqlstate)), _) => {
                    return Err(StorageError::CheckpointFailing {
                        cause: cause.clone(),
                        sqlstate: *sqlstate,
                    });
                }
                (None, _) if self.has_thread => {
                    control.wanted = true;
                    self.work.notify_one();
                    self.room.wait_for(&mut control, ROOM_WAIT);
                }
                (None, _) => {}
            }
        }
        Ok(())
    }

    /// Returns whether retired files are left to remove, if the task has looked.
    fn do_task(&self, task: Task) -> Result<Option<bool>, StorageError> {
        if task == Task::Preload {
            let bases = self.shards.iter().filter_map(|shard| shard.layers.load().base.clone());
            let steps = bases.filter(|base| base.preload()).count();
            self.control.lock().preload |= steps > 0;
            return Ok(None);
        }
        if task == Task::TrimLog {
            return self.remove_log().map(|()| None);
        }
        if task == Task::Collect || (task == Task::Reclaim && !self.has_dropped_much()) {
            return self.collect().map(Some);
        }
        let mut flushed = Ok(());
        if task != Task::Tidy {
            self.control.lock().failure = None;
            flushed = self.run_checkpoint();
            self.control.lock().failure =
                flushed.as_ref().err().map(|error| (error.to_string(), error.sqlstate()));
            self.room.notify_all();
        }
        // Also after a failure: it may make the room that the next checkpoint needs.
        let tidied = self.tidy();
        flushed.and(tidied).map(Some)
    }

    /// Waits for the next task; `None` at the end.
    fn next_task(&self, is_unfinished: bool) -> Option<Task> {
        let mut control = self.control.lock();
        let mut is_due = false;
        while !control.stop {
            if control.failure.is_some() || (is_due && self.space.is_tight()) {
                control.wanted = true;
            }
            if let Some(task) = control.take_request().or(is_due.then_some(Task::Collect)) {
                return Some(task);
            }
            if is_unfinished || self.space.is_tight() {
                let is_idle = |control: &mut Control| {
                    !(control.stop
                        || control.wanted
                        || control.reclaim
                        || control.tidy
                        || control.collect
                        || control.trim
                        || control.preload)
                };
                is_due = self.work.wait_while_for(&mut control, is_idle, PAUSE).timed_out();
            } else {
                self.work.wait(&mut control);
            }
        }
        None
    }

    /// The checkpoint thread.
    pub(super) fn run(&self) {
        let mut is_unfinished = false;
        let mut logged = String::new();
        while let Some(task) = self.next_task(is_unfinished) {
            let error = match self.do_task(task) {
                Ok(None) => continue,
                Ok(Some(more)) => {
                    (is_unfinished, logged) = (more, String::new());
                    continue;
                }
                Err(StorageError::ShutDown) => return,
                Err(error) => error,
            };
            if logged != error.to_string() {
                tracing::error!(%error, "a checkpoint failed, and will be tried again");
                logged = error.to_string();
            }
            let mut control = self.control.lock();
            // Tidying that has met damage is tried again only after the next checkpoint.
            is_unfinished = !error.is_damage();
            if control.failure.is_some() {
                let pause = if error.is_damage() { DAMAGE_PAUSE } else { PAUSE };
                self.work.wait_while_for(
                    &mut control,
                    |control| !control.stop && !control.reclaim,
                    pause,
                );
            }
        }
    }
}
