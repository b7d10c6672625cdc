//! The rows that a statement writes, sorted by the group and partition that own them.

pub(crate) mod duplicate_keys;

use std::collections::BTreeMap;

use batch::memory::{Reservation, Spillable};
use bytes::Bytes;
use catalog::objects::PartitionMap;
use catalog::state::CatalogState;
use common::datum::Datum;
use common::error::Report;
use common::ids::{GroupId, Oid, RelationId};
use functions::sizes::row_bytes;
use partition::bounds::Bounds;
use rpc::worker_api::{PartitionRef, PartitionWrites, Precondition, RowWrite};
use serde::{Deserialize, Serialize};

use crate::arena::Arena;
use crate::notes::{Note, Notes};
use crate::rerouting::has_moved;

/// Where a relation's rows go.
#[derive(Clone, Copy)]
pub struct Destination<'a> {
    pub relation: RelationId,
    pub map: &'a PartitionMap,
    pub bounds: &'a Bounds,
    /// What a duplicate is worded with.
    pub constraint: Option<Oid>,
}

impl<'a> Destination<'a> {
    /// The owner of a key.
    pub fn route(&self, key: &[u8]) -> (GroupId, PartitionRef) {
        let partition = &self.map.partitions[self.bounds.route(key)];
        (
            partition.group,
            PartitionRef { id: partition.id, epoch: partition.epoch, shard: partition.shard },
        )
    }
}

/// Writes by group, and within a group by relation and partition.
#[derive(Debug, Default)]
pub struct WriteSet {
    /// Both lists are sorted, and no inner one is empty.
    by_group: Vec<(GroupId, Vec<PartitionWrites>)>,
    /// The relations that are written with [`Self::add_copy`].
    copied: Vec<RelationId>,
    bytes: usize,
    rows: usize,
    /// For the bytes of its rows.
    pub(crate) arena: Arena,
    /// What foreign keys must know of the rows.
    events: Vec<RowEvent>,
    event_bytes: usize,
    /// The new keys of the rows that an UPDATE takes from their old ones.
    new_keys: BTreeMap<(RelationId, Bytes), Bytes>,
    /// Of a set that has grown large: see [`Self::reserve`].
    memory: Option<Reservation>,
    /// The `xmin` that the next rows of tables are [stamped](common::row::stamp) with.
    pub stamp: Option<u32>,
    /// For the change stream.
    notes: Option<Box<Notes>>,
    /// The next rows go with a TRUNCATE, which the stream has as one note.
    pub is_truncating: bool,
}

impl WriteSet {
    /// Adds one row's change.
    pub fn add(
        &mut self,
        to: Destination<'_>,
        key: Bytes,
        row: Option<Bytes>,
        precondition: Precondition,
    ) {
        let (group, partition) = to.route(&key);
        let write = RowWrite { key, row, precondition };
        self.bytes += bytes_of(&write);
        self.rows += 1;
        let at =
            self.by_group.binary_search_by_key(&group, |(group, _)| *group).unwrap_or_else(|at| {
                self.by_group.insert(at, (group, Vec::new()));
                at
            });
        let parts = &mut self.by_group[at].1;
        match parts.binary_search_by_key(&(to.relation, partition.id), |part| {
            (part.relation, part.partition.id)
        }) {
            Ok(at) => parts[at].writes.push(write),
            Err(at) => {
                telemetry::tally::touch([partition.id.0]);
                parts.insert(
                    at,
                    PartitionWrites {
                        relation: to.relation,
                        partition,
                        writes: vec![write],
                        constraint: to.constraint,
                    },
                );
            }
        }
    }

    /// Adds a note. All notes of a set go to the group of the first, with its rows.
    pub fn add_note(
        &mut self,
        to: (GroupId, RelationId),
        database: Oid,
        table: &Bytes,
        note: &Note<&[u8]>,
    ) {
        self.notes.get_or_insert_with(|| Box::new(Notes::new(to, database))).add(table, note);
    }

    /// Adds a change to a mirror. Of these the removals are made first, so a key that passes from
    /// one row to another stays.
    pub(crate) fn add_copy(&mut self, to: Destination<'_>, key: Bytes, row: Option<Bytes>) {
        if !self.copied.contains(&to.relation) {
            self.copied.push(to.relation);
        }
        self.add(to, key, row, Precondition::None);
    }

    fn order_copies(&mut self) {
        let parts = self
            .by_group
            .iter_mut()
            .flat_map(|(_, parts)| parts)
            .filter(|part| self.copied.contains(&part.relation));
        parts.for_each(|part| part.writes.sort_by_key(|write| write.row.is_some()));
    }

    /// Sends the writes of partitions that have moved, split or merged to the owners in a newer
    /// state. Those of a relation that has changed in another way stay as they are, and will be
    /// refused.
    pub fn reroute(&mut self, state: &CatalogState) {
        let mut moved = Vec::new();
        for (_, parts) in &mut self.by_group {
            moved.extend(
                parts.extract_if(.., |part| has_moved(state, part.relation, part.partition)),
            );
        }
        self.by_group.retain(|(_, parts)| !parts.is_empty());
        for PartitionWrites { relation, writes, constraint, .. } in moved {
            let Some((map, bounds)) = state.partition_map(relation).zip(state.bounds(relation))
            else {
                continue;
            };
            for write in writes {
                (self.bytes, self.rows) = (self.bytes - bytes_of(&write), self.rows - 1);
                self.add(
                    Destination { relation, map: &map, bounds: &bounds, constraint },
                    write.key,
                    write.row,
                    write.precondition,
                );
            }
        }
        let Some((group, rows)) = self.notes.as_ref().map(|it| (it.group, it.rows)) else { return };
        let owners = || self.partitions().filter(|it| it.1 == rows).map(|(owner, ..)| owner);
        let owner = owners().find(|owner| *owner == group).or_else(|| owners().next());
        self.notes.iter_mut().for_each(|notes| notes.group = owner.unwrap_or(group));
    }

    /// The partitions that it writes.
    pub fn partitions(&self) -> impl Iterator<Item = (GroupId, RelationId, PartitionRef)> + '_ {
        self.by_group.iter().flat_map(|(group, parts)| {
            parts.iter().map(|part| (*group, part.relation, part.partition))
        })
    }

    /// Notes a row that foreign keys must know of.
    pub(crate) fn add_event(&mut self, event: RowEvent) {
        self.event_bytes += size_of::<RowEvent>() + event.heap_bytes();
        self.events.push(event);
    }

    /// Notes that a row has got another key in the same key space.
    pub(crate) fn note_new_key(&mut self, relation: RelationId, old: Bytes, new: Bytes) {
        self.new_keys.insert((relation, old), new);
    }

    /// The keys that rows leave in the wanted key spaces, each with the row's new key, or `None` if
    /// the row is deleted.
    pub fn left_keys(
        &self,
        is_wanted: impl Fn(RelationId) -> bool,
    ) -> impl Iterator<Item = ((RelationId, Bytes), Option<Bytes>)> {
        let parts = self.by_group.iter().flat_map(|(_, parts)| parts);
        parts.filter(move |part| is_wanted(part.relation)).flat_map(move |part| {
            part.writes.iter().filter(|write| write.row.is_none()).map(move |write| {
                let old = (part.relation, write.key.clone());
                let new = self.new_keys.get(&old).cloned();
                (old, new)
            })
        })
    }

    /// The events of its rows, in their order.
    pub fn events_mut(&mut self) -> &mut [RowEvent] {
        &mut self.events
    }

    /// The rows that foreign keys must know of; they are not given again.
    pub fn take_events(&mut self) -> Vec<RowEvent> {
        self.event_bytes = 0;
        std::mem::take(&mut self.events)
    }

    /// Memory that its events take. They have the old rows, which may be larger than the writes.
    pub fn event_bytes(&self) -> usize {
        self.event_bytes
    }

    /// Memory that it takes, roughly.
    pub fn bytes(&self) -> usize {
        self.bytes + self.notes.as_ref().map_or(0, |notes| notes.bytes())
    }

    /// Reserves the memory that it takes now, for a set that cannot be sent as it grows.
    pub fn reserve(&mut self) -> Result<(), Report> {
        let bytes = self.bytes();
        if bytes < UNRESERVED_BYTES_MAX {
            return Ok(());
        }
        self.memory.get_or_insert_with(|| Reservation::new("the rows to write")).resize(bytes)
    }

    /// Takes out the first writes of a set that is too large for one request; `None`: what is left
    /// fits. The events go with the last writes.
    pub fn take_piece(&mut self) -> Option<Self> {
        if self.bytes() <= REQUEST_BYTES_MAX {
            return None;
        }
        self.order_copies();
        let notes = self.notes.as_mut().map(|notes| Box::new(notes.split(REQUEST_BYTES_MAX / 2)));
        self.notes.take_if(|notes| notes.bytes() == 0);
        let room = REQUEST_BYTES_MAX / if notes.is_some() { 2 } else { 1 };
        let mut piece = Self { notes, ..Self::default() };
        for (group, parts) in &mut self.by_group {
            let mut taken = Vec::new();
            for part in parts.iter_mut() {
                let mut count = 0;
                while count < part.writes.len() && piece.bytes < room {
                    piece.bytes += bytes_of(&part.writes[count]);
                    count += 1;
                }
                if count > 0 {
                    let writes = part.writes.drain(..count).collect();
                    taken.push(PartitionWrites { writes, ..*part });
                    piece.rows += count;
                }
            }
            parts.retain(|part| !part.writes.is_empty());
            piece.by_group.extend((!taken.is_empty()).then_some((*group, taken)));
        }
        self.by_group.retain(|(_, parts)| !parts.is_empty());
        self.bytes -= piece.bytes;
        if !self.new_keys.is_empty() {
            let left = piece.left_keys(|_| true);
            piece.new_keys = left.filter_map(|(old, _)| self.new_keys.remove_entry(&old)).collect();
        }
        self.rows -= piece.rows;
        if self.is_empty() {
            piece.events = self.take_events();
        }
        Some(piece)
    }

    /// Changes of rows, index entries included.
    pub fn len(&self) -> usize {
        self.rows
    }

    /// Whether there is nothing to write.
    pub fn is_empty(&self) -> bool {
        self.rows == 0 && self.notes.is_none()
    }

    /// The groups that own the rows, or get the notes.
    pub fn groups(&self) -> impl Iterator<Item = GroupId> + '_ {
        let of_rows = || self.by_group.iter().map(|(group, _)| *group);
        let of_notes = self.notes.as_ref().map(|notes| notes.group);
        of_rows().chain(of_notes.filter(|own| of_rows().all(|group| group != *own)))
    }

    /// Takes everything out, as requests carry it: many rows in the order of their keys, so that
    /// the group finds each key near the last.
    pub fn take(&mut self) -> Vec<(GroupId, Vec<PartitionWrites>)> {
        self.order_copies();
        self.bytes = 0;
        self.rows = 0;
        self.memory = None;
        self.new_keys.clear();
        for part in self
            .by_group
            .iter_mut()
            .flat_map(|(_, parts)| parts)
            .filter(|part| part.writes.len() >= SORTED_FROM)
        {
            part.writes.sort_by(|a, b| a.key.cmp(&b.key));
        }
        let mut all = std::mem::take(&mut self.by_group);
        if let Some(notes) = self.notes.take() {
            match all.iter_mut().find(|(group, _)| *group == notes.group) {
                Some((_, parts)) => parts.push(notes.into_part()),
                None => all.push((notes.group, vec![notes.into_part()])),
            }
        }
        all
    }
}

/// Fewer rows than this are sent as they came.
const SORTED_FROM: usize = 64;
/// What a write takes beside its key and row.
const PER_WRITE_BYTES: usize = 96;
/// A smaller set is not worth a reservation.
const UNRESERVED_BYTES_MAX: usize = 256 << 10;
/// What one request carries, but for its last row: well below the largest message between nodes,
/// and the largest frame of the log.
const REQUEST_BYTES_MAX: usize = 32 << 20;

fn bytes_of(write: &RowWrite) -> usize {
    write.key.len() + write.row.as_ref().map_or(0, Bytes::len) + PER_WRITE_BYTES
}

/// A write that a group refused, found again in the request that was sent.
#[derive(Clone, Debug)]
pub struct Refusal {
    pub relation: RelationId,
    pub key: Bytes,
    /// The row that was to be written, if one was.
    pub row: Option<Bytes>,
    pub kind: RefusalKind,
}

/// Why a write was refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RefusalKind {
    /// A row with that key, or in that unique index, exists.
    Duplicate { constraint: Option<Oid>, existing: Bytes },
    /// The row changed since it was read.
    Changed,
}

impl Refusal {
    /// Names the refused write of a request.
    pub fn find(
        request: &[PartitionWrites],
        outcome: &rpc::worker_api::WriteOutcome,
    ) -> Result<Option<Self>, Report> {
        use rpc::worker_api::WriteOutcome;
        let (at, kind) = match outcome {
            WriteOutcome::Done => return Ok(None),
            WriteOutcome::Duplicate { at, constraint, existing, .. } => (
                *at,
                RefusalKind::Duplicate { constraint: *constraint, existing: existing.clone() },
            ),
            WriteOutcome::Changed { at } => (*at, RefusalKind::Changed),
        };
        let found = request
            .get(at.0 as usize)
            .and_then(|p| Some((p.relation, p.writes.get(at.1 as usize)?)));
        let (relation, write) =
            found.ok_or_else(|| Report::internal("a worker refused a write that was not sent"))?;
        Ok(Some(Self { relation, key: write.key.clone(), row: write.row.clone(), kind }))
    }
}

/// A row that a statement wrote.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RowEvent {
    pub table: Oid,
    /// The key space that the table had when the row was written.
    pub storage: RelationId,
    /// Its key there, after the write.
    pub key: Bytes,
    /// The stored row before; `None` for a new one.
    pub old: Option<Vec<Datum>>,
    /// The stored row after; `None` for a deleted one.
    pub new: Option<Vec<Datum>>,
    /// Of a row that an UPDATE has moved to another partition: what it has become, as a stored row
    /// of this table.
    pub moved_to: Option<Vec<Datum>>,
    /// The AFTER triggers with WHEN or UPDATE OF that are due for it. The point path, which writes
    /// one row, leaves their conditions to the end of the statement, and has `None`.
    pub due_triggers: Option<Vec<Oid>>,
    /// In a statement of several parts: the table that the row's part names. Only that table's
    /// transition tables get the row.
    pub part_target: Option<Oid>,
}

impl Spillable for RowEvent {
    fn heap_bytes(&self) -> usize {
        let rows = [&self.old, &self.new, &self.moved_to].into_iter().flatten();
        self.key.len() + rows.map(|row| row_bytes(row)).sum::<usize>()
    }
}
