//! Finds the versions that the target of a handover does not have yet.
//!
//! It scans the sources once, and follows the log from before the scan. A committed record goes out
//! as it is. Of an open transaction only the keys are kept, and read again when it has ended.
//! Sending a version twice changes nothing. The scan of a large span goes out as table files.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use catalog::objects::rebalancing::Handover;
use catalog::state::CatalogState;
use common::ids::{LogPosition, RelationId, ShardId, Timestamp, TransactionId};
use partition::range::KeyRange;
use storage::{Attachment, Change, Engine, Frame, History, Record, ScanRange};

use super::batch::{Batch, Span};
use super::shipment::Shipment;
use super::tasks::{Task, Tasks, size_of_key};
use crate::error::Result;
use crate::read::after;
use crate::shapes::file_shape;

/// Bytes of one import, but for the versions of its last key and those that waited for a file.
pub(super) const BATCH_BYTES_MAX: usize = 4 << 20;
/// Memory for the keys of open transactions, and again for those of ended ones that wait to be
/// read. Beyond it, all is scanned again for what such a transaction has written.
const KEY_BYTES_MAX: usize = 8 << 20;
/// A round stops after so many keys, even if it has found nothing to send.
const SCANNED_KEYS_MAX: usize = 1 << 17;
/// A round that fills files holds up no commit, and scans so many times as much as another sends.
const FILLING_FACTOR: usize = 4;

/// The copy of one handover.
#[derive(Debug)]
pub(crate) struct Copier {
    pub(crate) handover: Arc<Handover>,
    /// Where the log is read next.
    pub(crate) position: LogPosition,
    /// The transactions that used the sources when a seal was first asked for, and still do.
    pub(crate) awaited: Option<Vec<TransactionId>>,
    /// No horizon passes this while the handover lasts. One that was announced while the handover
    /// was being recorded may be above [`Handover::began`].
    pub(crate) began: Timestamp,
    /// Whether all transactions that were prepared at or before `began` are known to be decided.
    pub(crate) may_scan: bool,
    spans: Vec<Span>,
    tasks: Tasks,
    /// That of the first scan among the tasks, or of one that has ended.
    shipment: Option<Shipment>,
    /// What each open transaction has written, by span; `None` if that is too much.
    open: BTreeMap<TransactionId, Option<Vec<(usize, Bytes)>>>,
    key_bytes: usize,
    /// The keys that the present round has looked at.
    scanned_keys: usize,
}

impl Copier {
    /// Everything before `position` is applied by the time that it first scans.
    pub(crate) fn new(handover: Arc<Handover>, position: LogPosition, began: Timestamp) -> Self {
        let spans: Vec<Span> = handover.parts.iter().flat_map(Span::all_of).collect();
        let mut tasks = Tasks::default();
        for (span, Span { range, .. }) in spans.iter().enumerate() {
            tasks.add_scan(span, range.clone());
        }
        Self {
            handover,
            position,
            awaited: None,
            began,
            may_scan: false,
            spans,
            tasks,
            shipment: None,
            open: BTreeMap::new(),
            key_bytes: 0,
            scanned_keys: 0,
        }
    }

    /// Whether nothing has to be copied at all.
    pub(crate) fn is_empty(&self) -> bool {
        self.spans.is_empty()
    }

    /// Whether [`Self::read`] has something to do.
    pub(crate) fn has_tasks(&self) -> bool {
        !self.tasks.is_empty() || self.shipment.is_some()
    }

    /// Takes the frames at its position.
    pub(crate) fn follow(
        &mut self,
        frames: Vec<(LogPosition, Frame)>,
        batch: &mut Batch,
    ) -> Result<()> {
        for (next, frame) in frames {
            for (shard, record) in frame {
                let (at, writer, changes) = match record {
                    Record::Write { at, changes } => (at, None, changes),
                    Record::Provisional { transaction, at, changes } => {
                        (at, Some(transaction), changes)
                    }
                    Record::Attach(Attachment { relation, lo, hi, .. }) => {
                        self.scan_attached((shard, relation), &KeyRange { lo, hi: Some(hi) });
                        continue;
                    }
                    _ => continue,
                };
                for Change { relation, key, value, .. } in changes {
                    let is_in = |span: &Span| {
                        span.relation == relation
                            && span.shard == shard
                            && span.range.contains(&key)
                    };
                    match (self.spans.iter().position(is_in), writer) {
                        (Some(span), Some(writer)) => self.note_open(writer, span, &key),
                        (Some(span), None) => self.add((span, &key), at, value.as_ref(), batch)?,
                        (None, _) => {}
                    }
                }
            }
            self.position = next;
        }
        Ok(())
    }

    /// Has the keys of a file read, whose versions the log does not show.
    fn scan_attached(&mut self, place: (ShardId, RelationId), keys: &KeyRange) {
        let spans = self.spans.iter().enumerate();
        for (span, Span { range, .. }) in spans.filter(|(_, it)| (it.shard, it.relation) == place) {
            self.tasks.add_scan(span, range.intersect(keys));
        }
    }

    fn note_open(&mut self, writer: TransactionId, span: usize, key: &[u8]) {
        let written = self.open.entry(writer).or_insert_with(|| Some(Vec::new()));
        let Some(keys) = written else { return };
        // A copy: the key may be a slice of a large frame.
        keys.push((span, Bytes::copy_from_slice(key)));
        self.key_bytes += size_of_key(key);
        if self.key_bytes > KEY_BYTES_MAX {
            self.key_bytes -=
                written.take().iter().flatten().map(|(_, key)| size_of_key(key)).sum::<usize>();
        }
    }

    /// Has the keys of the transactions that have ended read again, unless they were aborted.
    pub(crate) fn release(&mut self, engine: &Engine, has_ended: impl Fn(TransactionId) -> bool) {
        let ended: Vec<_> = self.open.extract_if(.., |id, _| has_ended(*id)).collect();
        for (id, written) in ended {
            // An id is older than all that its transaction writes.
            let since = Timestamp(id.0);
            let bytes: usize = written.iter().flatten().map(|(_, key)| size_of_key(key)).sum();
            self.key_bytes -= bytes;
            // A drain that has aborted a load must seal before the load begins again.
            if engine.is_surely_aborted(id) {
                continue;
            }
            if let Some(keys) = written.filter(|_| self.tasks.key_bytes() + bytes <= KEY_BYTES_MAX)
            {
                for (span, key) in keys {
                    self.tasks.add_key(span, &key, since);
                }
            } else {
                for (span, Span { range, .. }) in self.spans.iter().enumerate() {
                    self.tasks.add_rescan(span, range, since);
                }
            }
        }
    }

    /// Whether a batch takes no more rows, counting those that wait for a file.
    pub(crate) fn is_full(&self, batch: &Batch) -> bool {
        batch.bytes + self.shipment.as_ref().map_or(0, |it| it.deferred.bytes) >= BATCH_BYTES_MAX
    }

    /// Adds a version as a row: to the batch, unless it is a deletion that must wait for a file.
    fn add(
        &mut self,
        (span, key): (usize, &[u8]),
        at: Timestamp,
        value: Option<&Bytes>,
        batch: &mut Batch,
    ) -> Result<()> {
        let is_removable = value.is_none() && at <= self.began;
        let awaited = self.shipment.as_mut().filter(|it| is_removable && it.covers(span, key));
        awaited.map_or(batch, |it| &mut it.deferred).add(&self.spans[span], key, at, value)
    }

    /// Reads until the batch has `bytes_max`. What it reads for ended transactions counts for
    /// nothing. Answers the bytes that count. Blocks.
    pub(crate) fn read(
        &mut self,
        (engine, state): (&Engine, &CatalogState),
        batch: &mut Batch,
        bytes_max: usize,
    ) -> Result<usize> {
        let mut counted = 0;
        self.scanned_keys = 0;
        while counted < bytes_max
            && self.scanned_keys < SCANNED_KEYS_MAX
            && !self.is_full(batch)
            && let Some(task) = self.tasks.pop()
        {
            if !task.is_first() {
                self.read_rows(engine, task, batch, usize::MAX)?;
                continue;
            }
            if self.shipment.is_none() {
                self.shipment = self.begin_shipment(engine, state, &task)?;
            }
            match &self.shipment {
                None => counted += self.read_rows(engine, task, batch, bytes_max - counted)?,
                Some(shipment) => {
                    match shipment.is_open() {
                        true => {
                            self.fill(engine, task, bytes_max.saturating_mul(FILLING_FACTOR))?
                        }
                        false => self.tasks.resume(task),
                    }
                    break;
                }
            }
        }
        Ok(counted + self.send(batch, bytes_max.saturating_sub(counted)))
    }

    fn scan_range<'a>(&self, task: &'a Task) -> (ShardId, ScanRange<'a>) {
        let (Span { shard, relation, .. }, range) = (&self.spans[task.span], &task.range);
        let (lo, hi) = (&*range.lo, range.hi.as_deref());
        (*shard, ScanRange { relation: *relation, lo, hi, reverse: false })
    }

    /// A shipment for the next keys of a scan, if enough of them are left.
    fn begin_shipment(
        &self,
        engine: &Engine,
        state: &CatalogState,
        task: &Task,
    ) -> Result<Option<Shipment>> {
        let (shard, range) = self.scan_range(task);
        let shape = file_shape(state, range.relation, engine.view(shard).stored_bytes(range)?);
        let span = (task.span, &self.spans[task.span]);
        Ok(shape.map(|shape| Shipment::new(engine, span, task.range.lo.clone(), &shape)))
    }

    /// Gives `take` the versions of a task's keys until it says that it is full, and puts the rest
    /// of the task back. Returns whether there is none.
    fn scan(
        &mut self,
        engine: &Engine,
        task: Task,
        mut take: impl FnMut(&mut Self, History) -> Result<bool>,
    ) -> Result<bool> {
        let (shard, range) = self.scan_range(&task);
        let (mut last, mut is_full, mut noted) = (Vec::new(), Ok(false), 0);
        let is_done = engine.view(shard).histories(range, task.since, &mut |history| {
            self.scanned_keys += 1;
            // Later writers are in the log.
            for writer in history.undecided.iter().filter(|_| task.is_first()) {
                self.note_open(*writer, task.span, &history.key);
                noted += size_of_key(&history.key);
            }
            (*history.key).clone_into(&mut last);
            is_full = take(self, history);
            match is_full {
                Ok(false) if noted < BATCH_BYTES_MAX && self.scanned_keys < SCANNED_KEYS_MAX => {
                    ControlFlow::Continue(())
                }
                _ => ControlFlow::Break(()),
            }
        })?;
        is_full?;
        if !is_done {
            let range = KeyRange { lo: after(&last), hi: task.range.hi };
            self.tasks.resume(Task { range, ..task });
        }
        Ok(is_done)
    }

    /// Adds about so many bytes of a task as rows. Returns the bytes that the round has used up.
    fn read_rows(
        &mut self,
        engine: &Engine,
        task: Task,
        batch: &mut Batch,
        bytes_max: usize,
    ) -> Result<usize> {
        let (span, before) = (task.span, batch.bytes);
        let is_done = self.scan(engine, task, |copier, History { key, committed, .. }| {
            for (at, value) in &committed {
                copier.add((span, &key), *at, value.as_ref(), batch)?;
            }
            Ok(batch.bytes - before >= bytes_max || copier.is_full(batch))
        })?;
        Ok((batch.bytes - before).max(if is_done { 0 } else { bytes_max }))
    }

    /// Adds about so many bytes of a task to the shipment, which ends with the task at the latest.
    fn fill(&mut self, engine: &Engine, task: Task, bytes_max: usize) -> Result<()> {
        let Some(mut shipment) = self.shipment.take() else { return Ok(()) };
        let mut bytes = 0;
        let is_done = self.scan(engine, task, |copier, history| {
            bytes += shipment.add(&copier.spans[shipment.span], history)?;
            Ok(bytes >= bytes_max || shipment.is_full())
        })?;
        if is_done || shipment.is_full() {
            shipment.close(&self.spans[shipment.span]);
        }
        self.shipment = Some(shipment);
        Ok(())
    }

    /// Adds the next part of the shipment, if that is closed. Returns the bytes that count.
    fn send(&mut self, batch: &mut Batch, bytes_max: usize) -> usize {
        let Some(shipment) = &mut self.shipment else { return 0 };
        // It must end before the deletions that wait for it stop its scan.
        if shipment.deferred.bytes >= BATCH_BYTES_MAX / 2 {
            shipment.close(&self.spans[shipment.span]);
        }
        let sent = shipment.send(batch, bytes_max);
        if let Some(shipment) = self.shipment.take_if(|shipment| shipment.is_sent()) {
            batch.append(shipment.deferred);
        }
        sent
    }
}
