//! The objects and the rows of one moment. The versions of all backups of a chain are merged by
//! key, so each row comes once, as it was then.

use std::collections::{BTreeSet, HashMap};
use std::ops::RangeInclusive;

use bytes::Bytes;
use catalog::backup::{Image, restored, state_of};
use catalog::oracle::at_micros;
use catalog::oracle::diary::{ClockEvent, ClockNote, skipped_moments, uncertain_moments};
use catalog::state::delta::Entry;
use common::ids::{RelationId, Timestamp};
use futures::stream::LocalBoxStream;
use futures::{StreamExt, TryStreamExt};
use partition::range::KeyRange;
use rpc::maintenance_api::Versions;

use crate::chain::{Backup, Backups, show_moment};
use crate::error::{BackupError, Result};
use crate::files::{Plan, Rows, Version, plan_file};
use crate::location::Location;
use crate::pace::Pace;

/// A batch has so many rows, or so many bytes.
const BATCH_ROWS: usize = 4_096;
const BATCH_BYTES: usize = 1 << 20;
/// Plans, or pieces of the first backup, that are read at once; of the other backups, one piece.
const READ_AHEAD: usize = 4;

/// A moment that the backups of a location cover.
pub(crate) struct Past<'a> {
    /// Of the backup that has it.
    pub(crate) number: u32,
    /// Since 1970 UTC.
    pub(crate) micros: i64,
    pub(crate) objects: Vec<Entry>,
    /// The key spaces that have rows in the backups.
    pub(crate) relations: BTreeSet<RelationId>,
    chain: Vec<Backup>,
    location: &'a Location,
    pace: &'a Pace,
    at: Timestamp,
}

/// Rows of one key space, in the order of their keys.
pub(crate) struct Batch {
    pub(crate) relation: RelationId,
    pub(crate) rows: Vec<(Bytes, Bytes)>,
    pub(crate) bytes: usize,
}

/// The versions that one backup has of a key space.
struct Cursor<'a> {
    pieces: LocalBoxStream<'a, Result<Rows>>,
    versions: std::iter::Peekable<std::vec::IntoIter<Version>>,
}

impl<'a> Past<'a> {
    /// The moment `until`, or else that of the last backup.
    pub(crate) async fn open(
        location: &'a Location,
        until: Option<i64>,
        pace: &'a Pace,
        say: &(dyn Fn(String) + Sync),
    ) -> Result<Self> {
        let mut backups = Backups::require(location).await?;
        backups.warn(say);
        let number = backups.covering(until)?;
        // An older backup would lose commits, so only the operator may choose it.
        let chain = match backups.open_chain(number).await {
            Err(cause) if cause.is_of_one_file() => {
                return Err(BackupError::Unusable {
                    cause: cause.into(),
                    covered: backups.covered(),
                });
            }
            opened => opened?,
        };
        let (before, last) =
            (chain.iter().nth_back(1).map(|backup| &backup.plan), &chain[chain.len() - 1].plan);
        let micros = until.unwrap_or(last.image.micros);
        let later = backups.manifests.iter().filter(|(other, _)| **other > number);
        require_certain(last, micros, later.map(|(_, it)| it.moment.micros).min())?;
        if micros != last.image.micros {
            require_unrepeated(&backups, number, micros).await?;
        }
        let at = timestamp(last, micros);
        if backups.manifest(number)?.lost_before.is_some_and(|lost| at < lost) {
            return Err(BackupError::NotCovered {
                moment: show_moment(micros),
                covered: backups.covered(),
            });
        }
        let (objects, relations) = objects_at(before, last, at)?;
        Ok(Self { number, micros, objects, relations, chain, location, pace, at })
    }

    /// The catalog at the end of the backup that has it.
    pub(crate) fn image(&self) -> &Image {
        &self.chain[self.chain.len() - 1].plan.image
    }

    /// The backups that have a key space, the oldest first, each with its ranges of these keys.
    fn ranges(
        &'a self,
        relation: RelationId,
        keys: &KeyRange,
    ) -> impl Iterator<Item = (&'a Backup, std::ops::Range<usize>)> + use<'a> {
        let KeyRange { lo, hi } = keys.clone();
        let has_base = |ranges: &[Versions]| {
            ranges
                .binary_search_by_key(&relation, |range| range.relation)
                .is_ok_and(|at| ranges[at].with_base)
        };
        let base = self.chain.iter().rposition(|backup| has_base(&backup.plan.ranges)).unwrap_or(0);
        self.chain[base..].iter().map(move |backup| {
            let ranges = &backup.plan.ranges;
            let first = ranges.partition_point(|range| {
                range.relation < relation
                    || (range.relation == relation && range.hi.as_ref().is_some_and(|hi| *hi <= lo))
            });
            let end = ranges.partition_point(|range| {
                range.relation < relation
                    || (range.relation == relation && hi.as_ref().is_none_or(|hi| range.lo < hi))
            });
            (backup, first..end.max(first))
        })
    }

    /// The bytes that are read for these keys, at most.
    pub(crate) fn bytes(&'a self, relation: RelationId, keys: &KeyRange) -> u64 {
        self.ranges(relation, keys)
            .flat_map(|(backup, ranges)| &backup.manifest.pieces[ranges])
            .flatten()
            .sum()
    }

    /// The rows with these keys.
    pub(crate) fn batches(
        &'a self,
        relation: RelationId,
        keys: KeyRange,
    ) -> LocalBoxStream<'a, Result<Batch>> {
        let cursor = |(at, (backup, ranges)): (usize, (&'a Backup, _))| {
            let pieces = backup.rows(self.location, ranges, if at == 0 { READ_AHEAD } else { 1 });
            Cursor {
                pieces: pieces.inspect_ok(|rows| self.pace.advance(rows.size)).boxed_local(),
                versions: Vec::new().into_iter().peekable(),
            }
        };
        let cursors: Vec<Cursor<'a>> = self
            .ranges(relation, &keys)
            .filter(|(_, ranges)| !ranges.is_empty())
            .enumerate()
            .map(cursor)
            .collect();
        futures::stream::try_unfold((cursors, keys), move |(mut cursors, keys)| async move {
            let mut batch = Batch { relation, rows: Vec::new(), bytes: 0 };
            while batch.rows.len() < BATCH_ROWS && batch.bytes < BATCH_BYTES {
                let Some((key, row)) = self.next_row(&mut cursors).await? else { break };
                if keys.hi.as_ref().is_some_and(|hi| key >= hi) {
                    cursors.clear();
                } else if let Some(row) = row.filter(|_| key >= keys.lo) {
                    batch.bytes += key.len() + row.len();
                    batch.rows.push((key, row));
                }
            }
            Ok((!batch.rows.is_empty()).then_some((batch, (cursors, keys))))
        })
        .boxed_local()
    }

    /// The least key of all cursors, with its row at the snapshot if it had one.
    async fn next_row(
        &self,
        cursors: &mut Vec<Cursor<'_>>,
    ) -> Result<Option<(Bytes, Option<Bytes>)>> {
        let mut at = 0;
        while let Some(cursor) = cursors.get_mut(at) {
            if cursor.versions.peek().is_some() {
                at += 1;
            } else if let Some(rows) = cursor.pieces.try_next().await? {
                cursor.versions = rows.versions.into_iter().peekable();
            } else {
                cursors.remove(at);
            }
        }
        let Some(key) = cursors
            .iter_mut()
            .filter_map(|cursor| cursor.versions.peek())
            .map(|(key, ..)| key)
            .min()
            .cloned()
        else {
            return Ok(None);
        };
        let mut row = None;
        for cursor in cursors {
            while let Some((_, committed, value)) =
                cursor.versions.next_if(|(other, ..)| *other == key)
            {
                row = if committed <= self.at { value } else { row };
            }
        }
        Ok(Some((key, row)))
    }
}

/// Refuses a time within a backup for which [`timestamp`] might give an earlier or a later state.
/// `later` is the least time of the backups after it.
fn require_certain(plan: &Plan, micros: i64, later: Option<i64>) -> Result<()> {
    let Some(after) = plan.after.as_ref().filter(|_| micros != plan.image.micros) else {
        return Ok(());
    };
    let notes = plan.history.iter().filter_map(|it| Some((it.at, it.clock.as_ref()?)));
    let mut spans = uncertain_moments((after.micros, after.at), notes.clone());
    if let Some(later) = later {
        spans.extend(skipped_moments(notes.map(|(_, note)| note), later));
    }
    let Some(span) = spans.iter().find(|span| span.contains(&micros)) else { return Ok(()) };
    Err(BackupError::UncertainMoment {
        moment: show_moment(micros),
        from: show_moment(after.micros.max(*span.start())),
        to: show_moment(plan.image.micros.min(*span.end())),
    })
}

/// Refuses a time within a backup that the clock has shown again during a later one.
async fn require_unrepeated(backups: &Backups, number: u32, micros: i64) -> Result<()> {
    let is_later = |other: &u32| *other > number && backups.manifests[other].after.is_some();
    let later: Vec<u32> = backups.manifests.keys().copied().filter(is_later).collect();
    let read = |other: u32| async move { backups.location.get::<Plan>(&plan_file(other)).await };
    let mut plans = futures::stream::iter(later).map(read).buffered(READ_AHEAD);
    while let Some(found) = plans.next().await {
        let plan = match found {
            Ok((plan, _)) => plan,
            // The backups before a damaged one are still of use.
            Err(error) if error.is_of_one_file() => continue,
            Err(error) => return Err(error),
        };
        let Some(after) = &plan.after else { continue };
        let notes = plan.history.iter().filter_map(|revision| revision.clock.as_ref());
        let spans = shown_moments(after.micros, notes, plan.image.micros);
        if let Some(span) = spans.iter().find(|span| span.contains(&micros)) {
            return Err(BackupError::UncertainMoment {
                moment: show_moment(micros),
                from: show_moment(*span.start()),
                to: show_moment(backups.manifest(number)?.moment.micros.min(*span.end())),
            });
        }
    }
    Ok(())
}

/// The times of day that the clock is known to have run through between those of two backups.
fn shown_moments<'a>(
    start: i64,
    notes: impl Iterator<Item = &'a ClockNote>,
    end: i64,
) -> Vec<RangeInclusive<i64>> {
    let (mut first, mut last, mut spans) = (start, start, Vec::new());
    for note in notes {
        for event in &note.events {
            let (before, after) = match *event {
                ClockEvent::Set { before, after } => (before, after),
                ClockEvent::Began { micros, .. } => (last, micros),
                ClockEvent::Unrecorded { .. } => continue,
            };
            spans.push(first..=before);
            (first, last) = (after, after);
        }
        last = note.micros;
    }
    spans.push(first..=end);
    spans
}

/// The snapshot of a backup that has all commits until a time, or a little less where a transaction
/// was committing schema changes.
fn timestamp(plan: &Plan, micros: i64) -> Timestamp {
    let Some(after) = plan.after.as_ref().filter(|_| micros < plan.image.micros) else {
        return plan.image.hold.at;
    };
    let readings = plan
        .history
        .iter()
        .flat_map(|revision| &revision.readings)
        .filter(|(read, _)| *read <= micros);
    let at = readings
        .map(|(_, last)| *last)
        .fold(at_micros(micros), Timestamp::max)
        .clamp(after.at, plan.image.hold.at);
    let preparing = plan
        .history
        .iter()
        .rev()
        .skip_while(|revision| revision.at > at)
        .take_while(|revision| revision.is_preparing);
    preparing.last().map_or(at, |first| Timestamp(first.at.0 - 1))
}

/// The objects at a snapshot of the backup `last`, and the key spaces to fill.
fn objects_at(
    before: Option<&Plan>,
    last: &Plan,
    at: Timestamp,
) -> Result<(Vec<Entry>, BTreeSet<RelationId>)> {
    let (past, later) =
        last.history.split_at(last.history.partition_point(|revision| revision.at <= at));
    let state = match before.filter(|_| !later.is_empty()) {
        Some(before) => past
            .iter()
            .try_fold(state_of(&before.image.objects)?, |state, revision| revision.apply(&state))?,
        None => state_of(&last.image.objects)?,
    };
    // For each sequence, the first state recorded after the snapshot.
    let sequence_states: HashMap<_, _> = last
        .image
        .sequence_states
        .iter()
        .chain(later.iter().rev().flat_map(|revision| &revision.sequence_states))
        .copied()
        .collect();
    Ok(restored(&state, |sequence| sequence_states.get(&sequence).copied())?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_has_not_shown_the_times_that_it_has_jumped_over() {
        let note = |micros, event| ClockNote { micros, events: vec![event] };
        let notes = [
            note(12, ClockEvent::Set { before: 101, after: 10 }),
            note(106, ClockEvent::Set { before: 13, after: 105 }),
            note(91, ClockEvent::Began { micros: 90, mark: Timestamp::MIN }),
        ];
        assert_eq!(shown_moments(100, notes.iter(), 95), [100..=101, 10..=13, 105..=106, 90..=95]);
    }
}
