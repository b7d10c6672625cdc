//! One merge of one relation: its choice, its files and its commit. [`super::merges`] schedules it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use common::error::SqlError;
use common::ids::{LogPosition, ShardId, Timestamp};
use table_files::{Chores, File, KeySpan, Merge, MergePolicy, Retention, Rewrite, Runs};
use telemetry::metrics::METRICS;

use super::Shared;
use super::merges::{Place, Turn};
use crate::base::{NewFile, RunWriter};
use crate::error::StorageError;
use crate::space::COMMIT_SPACE;

/// A file below this part of a full one is merged with its neighbours.
const SMALL_FILE_PART: u64 = 16;
/// On a disk that is nearly full, a relation is compacted for this part of its versions.
const GARBAGE_PART: u64 = 64;
/// A compaction gives way to other merges at so many times the fresh runs that make one due.
const FRESH_FACTOR: usize = 2;

/// A relation whose turn it is.
pub(super) struct Claim {
    pub(super) place: Place,
    /// Where its compaction stands, if one is under way.
    pub(super) from: Option<Bytes>,
    /// Whether it was claimed on request, or when rows were refused for lack of room.
    pub(super) is_urgent: bool,
}

/// A merge whose files are written.
pub(super) struct Job {
    place: Place,
    pub(super) input_bytes: u64,
    kind: Kind,
    /// Where the relation's compaction stood when it was chosen, if one was under way.
    from: Option<Bytes>,
    oldest: Timestamp,
    rewrite: Rewrite,
    files: Vec<Arc<File>>,
    new: Vec<NewFile>,
}

impl std::fmt::Debug for Job {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Job").field("place", &self.place).finish_non_exhaustive()
    }
}

pub(super) enum Kind {
    Levels,
    Cleanup,
    /// It frees the file of a narrowed slice.
    Trim,
    /// A step of a compaction, which ends at this key.
    Compaction(Bytes),
}

/// What is left to do for a relation.
pub(super) enum Outcome {
    /// Nothing, with its compaction at `from`.
    Done {
        from: Option<Bytes>,
    },
    /// It may need another merge. A step of its compaction has led from one key to another.
    Again {
        fresh: usize,
        has_narrowed: bool,
        compacted: Option<(Bytes, Bytes)>,
    },
    /// It had no room, and was not urgent when it began.
    PutOff,
    Failed(StorageError),
}

impl Outcome {
    fn again(runs: &Runs, compacted: Option<(Bytes, Bytes)>) -> Self {
        let has_narrowed = runs.slices(KeySpan::ALL).any(table_files::Slice::is_narrowed);
        Self::Again { fresh: runs.fresh(), has_narrowed, compacted }
    }
}

/// What a cleanup changes, if it achieves anything.
fn measure(runs: &Runs) -> Vec<(u64, usize, usize)> {
    let of_run = |run: &[table_files::Slice]| {
        let summaries = run.iter().map(|slice| (slice.file.summary(), slice.is_narrowed()));
        summaries.fold((0, 0, runs.fresh()), |(versions, tags, others), (summary, is_narrowed)| {
            let flaws = usize::from(is_narrowed) + usize::from(summary.columns == 0);
            (versions + summary.versions, tags + summary.tags.len(), others + flaws)
        })
    };
    runs.runs().map(of_run).collect()
}

impl Shared {
    /// Only decisions up to the last checkpoint count: their transactions have nothing in memory.
    fn with_retention<T>(&self, work: impl FnOnce(Retention<'_>) -> T) -> T {
        let fate =
            self.transactions.fates(LogPosition(self.checkpoint_position.load(Ordering::Acquire)));
        work(Retention {
            oldest: Timestamp(self.oldest_snapshot.load(Ordering::Acquire)),
            fate: &fate,
        })
    }

    pub(super) fn wants_compaction(&self, runs: &Runs) -> bool {
        self.space.is_tight() && {
            let (garbage, all) = self.with_retention(|retention| runs.garbage(retention));
            garbage * GARBAGE_PART >= all
        }
    }

    /// The next merge of a relation, whose compaction stands at `from` if one is under way.
    pub(super) fn choose_merge(
        &self,
        (shard, relation): Place,
        runs: &Runs,
        from: Option<&Bytes>,
    ) -> Option<(Merge, Kind)> {
        let small_file_bytes = self.bases.file_bytes() as u64 / SMALL_FILE_PART;
        let policy = MergePolicy { small_file_bytes, ..MergePolicy::default() };
        let levels = || runs.next_merge(&policy).map(|merge| (merge, Kind::Levels));
        self.with_retention(|retention| match from {
            Some(_)
                if runs.fresh() >= FRESH_FACTOR * policy.fresh_runs && !self.space.is_tight() =>
            {
                levels()
            }
            Some(from) => {
                runs.next_compaction(from, retention).map(|(it, end)| (it, Kind::Compaction(end)))
            }
            None => levels().or_else(|| {
                let shape = self.shards[shard.0 as usize].shape(relation);
                let chores = Chores {
                    intents: self.remembers_too_much.load(Ordering::Relaxed),
                    columns: shape.is_some_and(|shape| !shape.widths.is_empty()),
                };
                runs.next_cleanup(&policy, retention, chores).map(|merge| (merge, Kind::Cleanup))
            }),
        })
    }

    /// On a disk that is nearly full, an urgent relation first frees the files of narrowed slices.
    pub(super) fn choose_trim(&self, runs: &Runs, is_urgent: bool) -> Option<(Merge, Kind)> {
        (is_urgent && self.space.is_tight()).then(|| Some((runs.next_trim()?, Kind::Trim)))?
    }

    /// Writes the files of a relation's next merge, if it needs one.
    pub(super) fn write_merge(&self, claim: &Claim) -> Result<Option<Job>, StorageError> {
        match self.write_chosen(claim, |runs| self.choose_trim(runs, claim.is_urgent)) {
            Ok(None) => {}
            // A trim copies rows that newer runs have deleted, so the next step may need less.
            Err(error) if error.is_disk_full() && claim.from.is_some() => {}
            trimmed => return trimmed,
        }
        self.write_chosen(claim, |runs| self.choose_merge(claim.place, runs, claim.from.as_ref()))
    }

    fn write_chosen(
        &self,
        claim: &Claim,
        choose: impl FnOnce(&Runs) -> Option<(Merge, Kind)>,
    ) -> Result<Option<Job>, StorageError> {
        let (place, from) = (claim.place, claim.from.clone());
        let shard = &self.shards[place.0.0 as usize];
        let Some(base) = shard.layers.load().base.clone() else { return Ok(None) };
        let Some((merge, kind)) = base.runs(place.1).and_then(choose) else { return Ok(None) };
        // The view would keep the files of all other relations.
        let tables = base.tables.clone();
        drop(base);
        let (input_bytes, mut rewrite) = (merge.input_bytes(), merge.rewrite());
        // A merge that takes the reserve stops all new rows, so it must be small and urgent.
        let may_take_reserve = matches!(kind, Kind::Compaction(_) | Kind::Trim) && claim.is_urgent;
        if !may_take_reserve && !self.space.has(input_bytes + self.memtable_bytes() as u64) {
            return Err(self.space.no_room());
        }
        let mut writer = RunWriter::new(&tables, shard.shape(place.1).unwrap_or_default());
        let room = &mut |bytes| self.room_for_merge(bytes);
        let oldest = self.with_retention(|retention| {
            while self.fill(&mut rewrite, &mut writer, retention)? {
                writer.end_file(room)?;
                if self.shut.load(Ordering::Acquire) {
                    return Err(StorageError::ShutDown);
                }
            }
            Ok(retention.oldest)
        })?;
        let mut new = Vec::new();
        let files = writer.finish(room, &mut new)?;
        METRICS.merged_bytes.inc_by(files.iter().map(|file| file.bytes()).sum());
        Ok(Some(Job { place, input_bytes, kind, from, oldest, rewrite, files, new }))
    }

    /// Fills the next file of a merge, if there is one.
    fn fill(
        &self,
        rewrite: &mut Rewrite,
        writer: &mut RunWriter,
        retention: Retention<'_>,
    ) -> Result<bool, StorageError> {
        let _turn = self.has_thread.then(Turn::take);
        let filled =
            rewrite.fill(&mut writer.writer, retention).map_err(|it| writer.tables.error(it));
        if filled.as_ref().is_err_and(StorageError::is_unreadable) {
            rewrite.note_damage();
        }
        filled
    }

    /// As a flush does, a merge leaves the part of the reserve that a DROP needs.
    fn room_for_merge(&self, bytes: u64) -> Result<(), StorageError> {
        if self.space.room_for_checkpoint() <= bytes {
            return Err(self.space.no_room());
        }
        self.space.provide(bytes + COMMIT_SPACE);
        Ok(())
    }

    /// Commits merges, those of each shard together.
    pub(super) fn commit_merges(&self, jobs: Vec<Job>) -> Vec<(Place, Outcome)> {
        let mut by_shard: BTreeMap<ShardId, Vec<Job>> = BTreeMap::new();
        jobs.into_iter().for_each(|job| by_shard.entry(job.place.0).or_default().push(job));
        by_shard.into_iter().flat_map(|(shard, jobs)| self.commit_in(shard, jobs)).collect()
    }

    fn commit_in(&self, shard: ShardId, jobs: Vec<Job>) -> Vec<(Place, Outcome)> {
        let mut checkpointer = self.checkpointer.lock();
        let base = checkpointer.bases.get_mut(&shard).expect("only a base has merges");
        let (mut edit, mut outcomes) = (base.manifest.edit(), Vec::new());
        for Job { place, kind, from, oldest, rewrite, files, new, .. } in jobs {
            let before = base.manifest.runs_after(&edit, place.1);
            let Some(after) = before.with_merge(rewrite, files) else {
                outcomes.push((place, Outcome::again(&before, None)));
                continue;
            };
            outcomes.push((
                place,
                match kind {
                    Kind::Cleanup if measure(&before) == measure(&after) => Outcome::Done { from },
                    Kind::Levels | Kind::Cleanup | Kind::Trim => Outcome::again(&after, None),
                    Kind::Compaction(end) => Outcome::again(&after, from.zip(Some(end))),
                },
            ));
            edit.state.oldest = edit.state.oldest.max(oldest);
            let raised = after.slices(KeySpan::ALL).map(|slice| slice.file.summary().newest);
            edit.state.newest = raised.fold(edit.state.newest, Timestamp::max);
            edit.relations.insert(place.1, after);
            edit.files.extend(new);
        }
        let merged: Vec<_> = edit.relations.keys().copied().collect();
        if merged.is_empty() {
            return outcomes;
        }
        if let Err(error) = self.files.check_invariants().and_then(|()| base.commit(edit, |_| ())) {
            self.space.note(&error);
            let (cause, sqlstate) = (error.to_string(), error.sqlstate());
            let failed = || Outcome::Failed(StorageError::Merge { cause: cause.clone(), sqlstate });
            return outcomes.into_iter().map(|(place, _)| (place, failed())).collect();
        }
        merged.into_iter().for_each(|relation| base.resident.remove_fragile(relation));
        self.publish_base(&mut checkpointer, shard);
        checkpointer.bases.values_mut().for_each(|base| _ = base.manifest.remove_retired());
        outcomes
    }
}
