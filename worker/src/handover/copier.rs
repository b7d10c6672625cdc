//! Finds the versions that the target of a handover does not have yet.
//!
//! It scans the sources once, and follows the log from before the scan. A committed record goes out
//! as it is. Of an open transaction only the keys are kept, and read again when it has ended.
//! Sending a version twice changes nothing.

use std::collections::{BTreeMap, VecDeque};
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use catalog::objects::rebalancing::{Handover, Part, Placed};
use common::ids::{LogPosition, RelationId, ShardId, Timestamp, TransactionId};
use partition::range::KeyRange;
use storage::{Change, Engine, Frame, Record, ScanRange};

use crate::error::Result;
use crate::index::entries::{PARTITION_PREFIX, partition_prefix, stored_key, with_prefix};
use crate::read::after;

/// Memory for the keys of open transactions. Beyond it, all is scanned again for what such a
/// transaction has written.
const KEY_BYTES_MAX: usize = 8 << 20;
/// What a version takes beside its key and value.
const VERSION_BYTES: usize = 16;

/// Stored keys that are copied: the rows of a source, or its entries in a local index.
#[derive(Debug)]
struct Span {
    relation: RelationId,
    shard: ShardId,
    range: KeyRange,
    is_index: bool,
    /// Those that get its keys.
    targets: Vec<Placed>,
}

/// Keys of a span whose versions from `since` on are to be read.
#[derive(Debug)]
struct Task {
    span: usize,
    range: KeyRange,
    since: Timestamp,
}

/// Versions for the target.
#[derive(Debug, Default)]
pub(crate) struct Batch {
    records: BTreeMap<(ShardId, Timestamp), Vec<Change>>,
    pub(crate) bytes: usize,
}

impl Batch {
    /// An index entry gets the prefix of its row's new partition. The deletion of one does not name
    /// its row, and goes to all. So do the links of a vector index's graph.
    fn add(&mut self, span: &Span, key: &Bytes, at: Timestamp, value: Option<Bytes>) -> Result<()> {
        let row_key = if span.is_index {
            value.as_deref().map(stored_key).transpose()?.filter(|key| !key.is_empty())
        } else {
            Some(&**key)
        };
        for target in span.targets.iter().filter(|target| {
            span.targets.len() == 1 || row_key.is_none_or(|key| target.range().contains(key))
        }) {
            let key = if span.is_index {
                with_prefix(target.partition.id, &key[PARTITION_PREFIX..])
            } else {
                key.clone()
            };
            self.bytes += VERSION_BYTES + key.len() + value.as_ref().map_or(0, Bytes::len);
            let change =
                Change { relation: span.relation, key, value: value.clone(), before: None };
            self.records.entry((target.partition.shard, at)).or_default().push(change);
        }
        Ok(())
    }

    /// All versions of a key are in one frame, so that the target never has a deletion without what
    /// it deletes.
    pub(crate) fn frame(self) -> Frame {
        self.records
            .into_iter()
            .map(|((shard, at), changes)| (shard, Record::Write { at, changes }))
            .collect()
    }
}

/// The copy of one handover.
#[derive(Debug)]
pub(crate) struct Copier {
    pub(crate) handover: Arc<Handover>,
    /// Where the log is read next.
    pub(crate) position: LogPosition,
    /// The transactions that used the sources when a seal was first asked for, and still do.
    pub(crate) awaited: Option<Vec<TransactionId>>,
    spans: Vec<Span>,
    tasks: VecDeque<Task>,
    /// What each open transaction has written, by span; `None` if that is too much.
    open: BTreeMap<TransactionId, Option<Vec<(usize, Bytes)>>>,
    key_bytes: usize,
}

impl Copier {
    /// Everything before `position` is applied by the time that it first scans.
    pub(crate) fn new(handover: Arc<Handover>, position: LogPosition) -> Self {
        let spans: Vec<Span> = handover.parts.iter().flat_map(spans_of).collect();
        let mut copier = Self {
            handover,
            position,
            awaited: None,
            spans,
            tasks: VecDeque::new(),
            open: BTreeMap::new(),
            key_bytes: 0,
        };
        copier.scan_all(Timestamp::MIN);
        copier
    }

    /// Whether nothing has to be copied at all.
    pub(crate) fn is_empty(&self) -> bool {
        self.spans.is_empty()
    }

    /// Whether [`Self::read`] has something to do.
    pub(crate) fn has_tasks(&self) -> bool {
        !self.tasks.is_empty()
    }

    fn scan_all(&mut self, since: Timestamp) {
        self.tasks.extend(self.spans.iter().enumerate().map(|(span, Span { range, .. })| Task {
            span,
            range: range.clone(),
            since,
        }));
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
                        (Some(span), None) => batch.add(&self.spans[span], &key, at, value)?,
                        (None, _) => {}
                    }
                }
            }
            self.position = next;
        }
        Ok(())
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

    /// Has the keys of the transactions that have ended read again.
    pub(crate) fn release(&mut self, has_ended: impl Fn(TransactionId) -> bool) {
        let ended: Vec<_> = self.open.extract_if(.., |id, _| has_ended(*id)).collect();
        for (id, written) in ended {
            // An id is older than all that its transaction writes.
            let since = Timestamp(id.0);
            let Some(keys) = written else {
                self.scan_all(since);
                continue;
            };
            for (span, key) in keys {
                self.key_bytes -= size_of_key(&key);
                self.tasks.push_front(Task { span, range: KeyRange::point(&key), since });
            }
        }
    }

    /// Reads until the batch has `bytes_max`; the keys of ended transactions come first, and count
    /// for nothing. Answers the bytes that count. Blocks.
    pub(crate) fn read(
        &mut self,
        engine: &Engine,
        batch: &mut Batch,
        bytes_max: usize,
        batch_bytes_max: usize,
    ) -> Result<usize> {
        let mut scanned = 0;
        while scanned < bytes_max
            && batch.bytes < batch_bytes_max
            && let Some(task) = self.tasks.pop_front()
        {
            let (span, is_first) = (&self.spans[task.span], task.since == Timestamp::MIN);
            let (before, mut undecided, mut last, mut added) =
                (batch.bytes, Vec::new(), Bytes::new(), Ok(()));
            let limit = if is_first { before + bytes_max - scanned } else { batch_bytes_max };
            let range = ScanRange {
                relation: span.relation,
                lo: &task.range.lo,
                hi: task.range.hi.as_deref(),
                reverse: false,
            };
            let is_done = engine.view(span.shard).histories(range, task.since, &mut |history| {
                // Later writers are in the log.
                undecided.extend(
                    history
                        .undecided
                        .iter()
                        .filter(|_| is_first)
                        .map(|id| (*id, history.key.clone())),
                );
                added = history
                    .committed
                    .into_iter()
                    .try_for_each(|(at, value)| batch.add(span, &history.key, at, value));
                last = history.key;
                if added.is_ok() && batch.bytes + undecided.len() * size_of_key(&last) < limit {
                    ControlFlow::Continue(())
                } else {
                    ControlFlow::Break(())
                }
            })?;
            added?;
            undecided.into_iter().for_each(|(writer, key)| self.note_open(writer, task.span, &key));
            scanned += if is_first { batch.bytes - before } else { 0 };
            if !is_done {
                self.tasks.push_front(Task {
                    range: KeyRange { lo: after(&last), hi: task.range.hi },
                    ..task
                });
                break;
            }
        }
        Ok(scanned)
    }
}

fn size_of_key(key: &[u8]) -> usize {
    size_of::<(usize, Bytes)>() + key.len()
}

/// Rows that stay in their shard are left alone; index entries always get a new prefix.
fn spans_of(part: &Part) -> Vec<Span> {
    let mut spans = Vec::new();
    for source in &part.sources {
        let span = |relation, range, is_index| Span {
            relation,
            shard: source.partition.shard,
            range,
            is_index,
            targets: part.targets.clone(),
        };
        if part.targets.iter().any(|target| !source.is_beside(&target.partition)) {
            spans.push(span(part.relation, source.range(), false));
        }
        spans.extend(part.indexes.iter().map(|index| {
            span(*index, KeyRange::prefix(&partition_prefix(source.partition.id)), true)
        }));
    }
    spans
}
