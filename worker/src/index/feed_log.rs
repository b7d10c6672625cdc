//! Reads the log for an asynchronous index or the change stream: committed changes, in the order in
//! which they were decided.

use std::collections::HashMap;

use common::ids::{LogPosition, RelationId, ShardId, Timestamp, TransactionId};
use storage::{Change, Frame, Record};

use crate::error::Result;

/// The listener that is notified of a committed change, with its commit's timestamp.
pub(crate) type Listener<'a> = dyn FnMut(Timestamp, &Change) -> Result<()> + Send + 'a;

/// Changes of open transactions that are kept in memory; more are read from the log again when they
/// are decided.
const OPEN_BYTES_MAX: usize = 64 << 20;
/// The same for notes. Their reader runs whenever there is a slot, in every group.
const OPEN_NOTES_BYTES_MAX: usize = 4 << 20;

/// Precedes versions that come from another partition, and are no changes. They end at the first
/// record that is no write, and not with the frame: a replicated group joins the frames of one Raft
/// entry.
pub(crate) fn import_marker() -> (ShardId, Record) {
    (ShardId(0), Record::Opaque(bytes::Bytes::from_static(b"import")))
}

/// A transaction without a decision.
#[derive(Debug)]
struct Open {
    first: LogPosition,
    /// By the timestamp of their writing.
    writes: Vec<(Timestamp, Vec<Change>)>,
    /// Above which and below which timestamps writes were undone.
    undone: Vec<(Timestamp, Timestamp)>,
    bytes: usize,
    /// Its changes are not kept.
    spilled: bool,
    prepared_at: Option<Timestamp>,
}

/// A committed transaction whose changes must be read from the log again.
#[derive(Debug)]
pub(crate) struct Reread {
    transaction: TransactionId,
    at: Timestamp,
    undone: Vec<(Timestamp, Timestamp)>,
    pub(crate) from: LogPosition,
    pub(crate) to: LogPosition,
}

impl Reread {
    /// Takes the transaction's changes from one frame.
    pub(crate) fn take(
        &self,
        table: RelationId,
        frame: Frame,
        listener: &mut Listener<'_>,
    ) -> Result<()> {
        for (_, record) in frame {
            if let Record::Provisional { transaction, at, changes } = record
                && transaction == self.transaction
                && !self.undone.iter().any(|(after, before)| *after < at && at < *before)
            {
                notify(table, self.at, &changes, listener)?;
            }
        }
        Ok(())
    }
}

/// A position in the log, and what is undecided there.
#[derive(Debug)]
pub(crate) struct LogReader {
    position: LogPosition,
    /// Commits at or below it are known.
    snapshot: Timestamp,
    open: HashMap<TransactionId, Open>,
    bytes: usize,
}

impl LogReader {
    pub(crate) fn new(position: LogPosition, snapshot: Timestamp) -> Self {
        Self { position, snapshot, open: HashMap::new(), bytes: 0 }
    }

    /// What is read next.
    pub(crate) fn position(&self) -> LogPosition {
        self.position
    }

    /// From where a new reader would have to begin.
    pub(crate) fn restart_position(&self) -> LogPosition {
        self.open.values().map(|open| open.first).min().unwrap_or(self.position).min(self.position)
    }

    /// Whether a prepare waits for its decision.
    pub(crate) fn has_prepares(&self) -> bool {
        self.open.values().any(|open| open.prepared_at.is_some())
    }

    /// The highest timestamp that no undecided transaction can commit at or below.
    pub(crate) fn below_prepares(&self) -> Timestamp {
        let lowest = self.open.values().filter_map(|open| open.prepared_at).min();
        lowest.map_or(Timestamp::MAX, |prepared_at| Timestamp(prepared_at.0.saturating_sub(1)))
    }

    /// The changes of the undecided transactions that may commit at or below a timestamp; `None` if
    /// some are not kept.
    pub(crate) fn prepared_changes(&self, at: Timestamp) -> Option<impl Iterator<Item = &Change>> {
        let prepared = self.open.values().filter(move |it| it.prepared_at.is_some_and(|p| p <= at));
        let writes = prepared.clone().flat_map(|open| &open.writes);
        prepared.clone().all(|open| !open.spilled).then(|| writes.flat_map(|(_, changes)| changes))
    }

    /// Takes the frames at its position, and reports what they commit of a table's rows.
    pub(crate) fn take(
        &mut self,
        table: RelationId,
        frames: Vec<(LogPosition, Frame)>,
        listener: &mut Listener<'_>,
    ) -> Result<Vec<Reread>> {
        let (mut rereads, (_, marker)) = (Vec::new(), import_marker());
        for (next, frame) in frames {
            let mut is_import = false;
            for (_, record) in frame {
                is_import =
                    record == marker || (is_import && matches!(record, Record::Write { .. }));
                if !is_import {
                    self.take_record(table, record, next, listener, &mut rereads)?;
                }
            }
            self.position = next;
        }
        Ok(rereads)
    }

    fn take_record(
        &mut self,
        table: RelationId,
        record: Record,
        next: LogPosition,
        listener: &mut Listener<'_>,
        rereads: &mut Vec<Reread>,
    ) -> Result<()> {
        match record {
            Record::Write { at, changes } if at > self.snapshot => {
                notify(table, at, &changes, listener)?
            }
            Record::Provisional { transaction, at, changes } => {
                self.keep(table, transaction, at, changes)
            }
            Record::Undo { transaction, after, at } => {
                if let Some(open) = self.open.get_mut(&transaction) {
                    open.writes.retain(|(written, _)| *written <= after);
                    open.undone.push((after, at));
                }
            }
            Record::Prepare { transaction, at, .. } => {
                if let Some(open) = self.open.get_mut(&transaction) {
                    open.prepared_at = Some(at);
                }
            }
            Record::Decide { transaction, outcome } => {
                let Some(open) = self.open.remove(&transaction) else { return Ok(()) };
                self.bytes -= open.bytes;
                match outcome.filter(|at| *at > self.snapshot) {
                    Some(at) if open.spilled => {
                        rereads.push(Reread {
                            transaction,
                            at,
                            undone: open.undone,
                            from: open.first,
                            to: next,
                        });
                    }
                    Some(at) => open
                        .writes
                        .iter()
                        .try_for_each(|(_, changes)| notify(table, at, changes, listener))?,
                    None => {}
                }
            }
            Record::Write { .. }
            | Record::Metadata { .. }
            | Record::DropRange { .. }
            | Record::FilePiece { .. }
            | Record::Attach(_)
            | Record::Opaque(_) => {}
        }
        Ok(())
    }

    fn keep(
        &mut self,
        table: RelationId,
        transaction: TransactionId,
        at: Timestamp,
        mut changes: Vec<Change>,
    ) {
        changes.retain(|change| change.relation == table);
        if changes.is_empty() {
            return;
        }
        let first = self.position;
        let new = || Open {
            first,
            writes: Vec::new(),
            undone: Vec::new(),
            bytes: 0,
            spilled: false,
            prepared_at: None,
        };
        let open = self.open.entry(transaction).or_insert_with(new);
        if open.spilled {
            return;
        }
        let is_notes = table == RelationId::NOTES;
        // They would keep the rows of their frames in memory.
        for note in changes.iter_mut().filter(|_| is_notes) {
            note.key = note.key.to_vec().into();
            note.value = note.value.as_deref().map(bytes::Bytes::copy_from_slice);
        }
        changes.shrink_to_fit();
        let size = |bytes: &Option<bytes::Bytes>| bytes.as_ref().map_or(0, bytes::Bytes::len);
        let bytes: usize = changes
            .iter()
            .map(|c| size_of::<Change>() + c.key.len() + size(&c.value) + size(&c.before))
            .sum();
        open.bytes += bytes;
        open.writes.push((at, changes));
        self.bytes += bytes;
        if self.bytes > if is_notes { OPEN_NOTES_BYTES_MAX } else { OPEN_BYTES_MAX }
            && let Some(largest) = self.open.values_mut().max_by_key(|open| open.bytes)
        {
            self.bytes -= std::mem::take(&mut largest.bytes);
            largest.writes = Vec::new();
            largest.spilled = true;
        }
    }
}

fn notify(
    table: RelationId,
    at: Timestamp,
    changes: &[Change],
    listener: &mut Listener<'_>,
) -> Result<()> {
    changes
        .iter()
        .filter(|change| change.relation == table)
        .try_for_each(|change| listener(at, change))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    const TABLE: RelationId = RelationId(7);

    fn write(at: u64) -> (ShardId, Record) {
        let change = Change {
            relation: TABLE,
            key: Bytes::from_static(b"key"),
            value: Some(Bytes::new()),
            before: None,
        };
        (ShardId(0), Record::Write { at: Timestamp(at), changes: vec![change] })
    }

    #[test]
    fn commits_are_kept_beside_imports_in_the_same_frame() {
        let floor =
            || (ShardId(0), Record::Metadata { key: Bytes::from_static(b"floor"), value: None });
        let import_first = vec![import_marker(), write(1), write(2), floor(), write(10)];
        let commit_first = vec![write(11), import_marker(), write(3), floor(), write(12)];
        let (frames, mut stamps) =
            (vec![(LogPosition(1), import_first), (LogPosition(2), commit_first)], Vec::new());
        let mut listener = |at: Timestamp, _: &Change| {
            stamps.push(at.0);
            Ok(())
        };
        LogReader::new(LogPosition(0), Timestamp::MIN).take(TABLE, frames, &mut listener).unwrap();
        assert_eq!(stamps, [10, 11, 12]);
    }
}
