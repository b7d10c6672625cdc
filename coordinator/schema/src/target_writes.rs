//! Adds the insertion, update or deletion of a row to a [`WriteSet`], with its synchronous index
//! entries, mirror copies, row events and its note for the change stream.

use bytes::Bytes;
use catalog::objects::Column;
use common::datum::Datum;
use common::error::Report;
use partition::key::KeyColumn;
use rpc::worker_api::Precondition;
use telemetry::sample::{self, Access, Kind, Known, Origin, Sample};
use telemetry::tally::{self, Use};

use crate::target_table::TargetTable;
use crate::write_set::{RowEvent, WriteSet};

/// A sample has the hashes of so many columns of a row, and of no longer text.
const SAMPLED_COLUMNS: usize = 32;
const SAMPLED_BYTES: usize = 128;

impl TargetTable {
    /// Leaves an event with a write, if a foreign key or a trigger is concerned.
    fn note(
        &self,
        writes: &mut WriteSet,
        key: &Bytes,
        old: Option<&[Datum]>,
        new: Option<&[Datum]>,
        moves: bool,
    ) {
        if self.foreign_keys.as_ref().is_some_and(|keys| keys.concern(old, new, moves))
            || self.fires_after_rows()
        {
            let (old, new) = (old.map(<[Datum]>::to_vec), new.map(<[Datum]>::to_vec));
            writes.add_event(RowEvent {
                table: self.table.oid,
                storage: self.table.storage,
                // The event may outlast the other keys of an arena.
                key: Bytes::copy_from_slice(key),
                old,
                new,
                moved_to: None,
                due_triggers: None,
                part_target: None,
            });
        }
    }

    /// Notes the change of a stored row for the stream, unless a publication forbids it.
    fn publish(
        &self,
        writes: &mut WriteSet,
        key: &Bytes,
        old: Option<&[Datum]>,
        new: Option<&[Datum]>,
    ) -> Result<(), Report> {
        let Some(captured) = self.captured.as_ref().filter(|_| !writes.is_truncating) else {
            return Ok(());
        };
        old.map_or(Ok(()), |_| captured.allow(new.is_some()))?;
        let (old, new) = (old.map(|it| self.visible_in(it)), new.map(|it| self.visible_in(it)));
        captured.note((writes, self.destination().route(key).0), old.as_deref(), new.as_deref())
    }

    /// Fails for a missing result of a user-defined function before anything is added, so that the
    /// step can be repeated.
    fn ask_functions(&self, key: &Bytes, rows: &[&[Datum]]) -> Result<(), Report> {
        let mut calling = self
            .sync_indexes
            .iter()
            .filter(|sync| self.calls_routines && sync.index.calls_routines());
        calling
            .try_for_each(|index| rows.iter().try_for_each(|row| index.entry(row, key).map(drop)))
    }

    /// Adds a new row and its synchronous index entries.
    pub fn add_insert(
        &self,
        writes: &mut WriteSet,
        key: Bytes,
        stored: &[Datum],
    ) -> Result<(), Report> {
        self.ask_functions(&key, &[stored])?;
        self.publish(writes, &key, None, Some(stored))?;
        self.note(writes, &key, None, Some(stored), false);
        tally::count(self.table.oid.0, Use::Insert, 0, 1);
        sample::with(|sample| self.note_insert(sample, stored));
        self.put(writes, key, stored)
    }

    fn note_insert(&self, sample: &mut Sample, stored: &[Datum]) {
        if !sample.wants_insert() {
            return;
        }
        let is_short =
            |value: &Datum| !matches!(value, Datum::Text(it) if it.len() > SAMPLED_BYTES);
        let known = |(column, value): (&Column, &Datum)| {
            let may = column.may_identify() && !value.is_null() && is_short(value);
            let hash = may.then(|| KeyColumn::ascending(column.ty).short_hash(value))??;
            Some(Known(column.attnum, Origin::Value, hash))
        };
        let values = self.table.columns.iter().zip(stored).filter_map(known);
        sample.add(Access {
            table: self.table.oid.0,
            kind: Kind::Insert,
            statement: sample.statements,
            rows: 1,
            values: values.take(SAMPLED_COLUMNS).collect(),
            assigned: Vec::new(),
        });
    }

    fn put(&self, writes: &mut WriteSet, key: Bytes, stored: &[Datum]) -> Result<(), Report> {
        let row = self.encode(writes, stored)?;
        for index in &self.sync_indexes {
            if let Some(entry) = index.entry(stored, &key)? {
                let precondition = entry.precondition();
                writes.add(index.destination(), entry.key, Some(entry.value), precondition);
            }
        }
        self.mirror.iter().try_for_each(|mirror| mirror.put(writes, stored, row.clone()))?;
        writes.add(self.destination(), key, Some(row), Precondition::Absent);
        Ok(())
    }

    /// Adds the removal of a row and of its synchronous index entries.
    pub fn add_delete(
        &self,
        writes: &mut WriteSet,
        key: Bytes,
        old: &[Datum],
        precondition: Precondition,
    ) -> Result<(), Report> {
        self.ask_functions(&key, &[old])?;
        self.publish(writes, &key, Some(old), None)?;
        self.note(writes, &key, Some(old), None, false);
        tally::count(self.table.oid.0, Use::Delete, 0, 1);
        self.remove(writes, key, old, precondition)
    }

    fn remove(
        &self,
        writes: &mut WriteSet,
        key: Bytes,
        old: &[Datum],
        precondition: Precondition,
    ) -> Result<(), Report> {
        for index in &self.sync_indexes {
            if let Some(entry) = index.entry(old, &key)? {
                let precondition = index.ownership(&entry, &key);
                writes.add(index.destination(), entry.key, None, precondition);
            }
        }
        self.mirror.iter().try_for_each(|mirror| mirror.remove(writes, old))?;
        writes.add(self.destination(), key, None, precondition);
        Ok(())
    }

    /// Adds the change of a row: in place, or from one key to another.
    pub fn add_update(
        &self,
        writes: &mut WriteSet,
        key: Bytes,
        old: &[Datum],
        new: &[Datum],
        precondition: Precondition,
    ) -> Result<(), Report> {
        self.ask_functions(&key, &[old, new])?;
        let new_key = self.key(new)?;
        self.publish(writes, &key, Some(old), Some(new))?;
        self.note(writes, &new_key, Some(old), Some(new), new_key != key);
        tally::count(self.table.oid.0, Use::Update, 0, 1);
        if new_key != key {
            writes.note_new_key(self.table.storage, key.clone(), new_key.clone());
            self.remove(writes, key, old, precondition)?;
            return self.put(writes, new_key, new);
        }
        for index in self.sync_indexes.iter().filter(|index| !index.reads_the_same(old, new)) {
            let (before, after) = (index.entry(old, &key)?, index.entry(new, &key)?);
            let stays =
                matches!((&before, &after), (Some(before), Some(after)) if before.key == after.key);
            if before == after || common::fail_point::is_due("index.entry_lost") {
                continue;
            }
            if let Some(before) = before.filter(|_| !stays) {
                let precondition = index.ownership(&before, &key);
                writes.add(index.destination(), before.key, None, precondition);
            }
            if let Some(after) = after {
                let precondition =
                    if stays { index.ownership(&after, &key) } else { after.precondition() };
                writes.add(index.destination(), after.key, Some(after.value), precondition);
            }
        }
        let row = self.encode(writes, new)?;
        self.mirror.iter().try_for_each(|mirror| mirror.update(writes, old, new, row.clone()))?;
        writes.add(self.destination(), key, Some(row), precondition);
        Ok(())
    }
}
