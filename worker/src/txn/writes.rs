//! From the rows that a request writes to what the log says: checks what the sender demands, and
//! maintains the table's local indexes.
//!
//! All of it happens under the locks of the rows, and of the unique index entries that come or go,
//! so the newest committed state is the one that the commit follows. Locks are taken in the order
//! of relation and key, rows before entries: two statements that commit by themselves never wait
//! for each other in a circle.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use batch::replacement;
use bytes::Bytes;
use catalog::state::CatalogState;
use common::ids::{Oid, OwnWrites, RelationId, ShardId, Timestamp, TransactionId};
use rpc::locks::{LockMode, LockWait};
use rpc::worker_api::{PartitionWrites, Precondition, RowWrite, WriteOutcome};
use smallvec::SmallVec;
use storage::{Change, Engine, ReadOutcome};

use crate::core::Core;
use crate::error::{Result, WorkerError};
use crate::index::entries::{Entry, EntryMaker, table_key};
use crate::locks::{Held, LockKey};
use crate::maintenance::activity::{Touched, Use};
use crate::sizes::SizeChange;
use crate::txn::participants::{Dependency, Participant};
use crate::txn::plan::Plan;
use crate::txn::targets::Target;

/// More rows than this are planned away from the runtime's threads.
const INLINE_ROWS: usize = 128;

/// How planning ended.
pub(crate) enum Planned {
    Ready(Plan),
    Refused(WriteOutcome),
}

/// A step that met a transaction whose outcome must be learnt first.
enum Step<T> {
    Done(T),
    Refused(WriteOutcome),
    Undecided(TransactionId),
}

/// What becomes of one index entry.
struct Edit {
    shard: ShardId,
    value: Option<Bytes>,
    /// For an entry that comes: whose it is.
    row: Bytes,
    at: (u32, u32),
    index: Oid,
    unique: bool,
}

type Edits = BTreeMap<(RelationId, Bytes), Edit>;

/// Plans one request. Owned values only, so that it can move to a blocking thread and back.
struct Planner {
    engine: Arc<Engine>,
    parts: Vec<PartitionWrites>,
    own: Option<TransactionId>,
    /// Rows that are newer than those in storage.
    dependencies: Vec<Dependency>,
    /// For each part.
    targets: SmallVec<Arc<Target>, 4>,
    /// A key is written twice in this request.
    repeats: bool,
    /// Those of its relations in which earlier requests of the transaction have deleted rows.
    deleted_from: BTreeSet<RelationId>,
    plan: Plan,
    edits: Edits,
    removed: HashSet<(RelationId, Bytes)>,
    /// For each unique entry of an index that is being built: the rows that take it for their own.
    claimants: HashMap<(RelationId, Bytes), Vec<Bytes>>,
}

/// Takes the locks that the writes need (into `held`) and plans them.
pub(crate) async fn plan(
    core: &Arc<Core>,
    state: Arc<CatalogState>,
    parts: Vec<PartitionWrites>,
    participant: Option<&Participant>,
    held: &mut Held,
    wait: LockWait,
) -> Result<Planned> {
    for PartitionWrites { relation, partition, writes, .. } in &parts {
        let used = Use {
            relation: *relation,
            partition: partition.id,
            keys: writes.len(),
            is_write: true,
        };
        core.activity.count(core.clock.as_ref(), used, |at| Touched::write(&writes[at]));
    }
    let rows = parts.iter().map(|part| part.writes.len()).sum();
    if core.graphs.lags(&parts) {
        Box::pin(core.graphs.throttle(&parts, rows)).await;
    }
    let repeats = lock_rows(&parts, rows, held, wait).await?;
    let own = participant.map(|participant| participant.id);
    let targets =
        parts.iter().map(|p| core.targets.get(&state, p.relation, own)).collect::<Result<_>>()?;
    let deleted_from = participant.map(|it| note_deletions(it, &parts)).unwrap_or_default();
    let mut planner = Planner {
        engine: Arc::clone(&core.engine),
        parts,
        own,
        dependencies: participant.map(|it| it.dependencies.lock().clone()).unwrap_or_default(),
        targets,
        repeats,
        deleted_from,
        plan: Plan::default(),
        edits: Edits::new(),
        removed: HashSet::new(),
        claimants: HashMap::new(),
    };
    if let Some(refused) = planner.until_decided(core, rows, Planner::plan_rows).await? {
        return Ok(Planned::Refused(refused));
    }
    if planner.edits.is_empty() {
        return Ok(Planned::Ready(planner.plan));
    }
    for ((relation, key), edit) in &planner.edits {
        if edit.unique {
            held.take(LockKey::row(*relation, key.clone()), LockMode::ForUpdate, wait).await?;
        }
    }
    if let Some(refused) = planner.until_decided(core, rows, Planner::check_unique).await? {
        return Ok(Planned::Refused(refused));
    }
    planner.add_edits();
    Ok(Planned::Ready(planner.plan))
}

/// Notes the relations that a request deletes from. Returns those of its relations that were noted
/// before.
fn note_deletions(participant: &Participant, parts: &[PartitionWrites]) -> BTreeSet<RelationId> {
    let mut noted = participant.deleted_from.lock();
    let earlier = parts.iter().map(|part| part.relation).filter(|it| noted.contains(it)).collect();
    let deleting = parts.iter().filter(|part| part.writes.iter().any(|write| write.row.is_none()));
    noted.extend(deleting.map(|part| part.relation));
    earlier
}

/// Locks the rows that are written. Returns whether one is written twice.
async fn lock_rows(
    parts: &[PartitionWrites],
    rows: usize,
    held: &mut Held,
    wait: LockWait,
) -> Result<bool> {
    let mut keys = Vec::with_capacity(rows);
    for part in parts {
        keys.extend(part.writes.iter().map(|write| ((part.relation, &write.key), mode_of(write))));
    }
    // Of one key's modes the strongest comes first.
    keys.sort_by(|(a, mode), (b, other)| a.cmp(b).then(other.cmp(mode)));
    keys.dedup_by(|(a, _), (b, _)| a == b);
    let repeats = keys.len() < rows;
    for ((relation, key), mode) in keys {
        if !held.take_free_row(relation, key, mode) {
            held.take(LockKey::row(relation, key.clone()), mode, wait).await?;
        }
    }
    Ok(repeats)
}

/// A row that stays where it is lets others look at its key meanwhile. (Who changes other unique
/// columns has locked the row for that before.)
fn mode_of(write: &RowWrite) -> LockMode {
    match (&write.row, write.precondition) {
        (None, _) | (Some(_), Precondition::Absent) => LockMode::ForUpdate,
        (Some(_), _) => LockMode::ForNoKeyUpdate,
    }
}

impl Planner {
    /// Runs a step until no undecided transaction stops it; large ones on a thread that may block.
    async fn until_decided(
        &mut self,
        core: &Arc<Core>,
        rows: usize,
        step: fn(&mut Self) -> Result<Step<()>>,
    ) -> Result<Option<WriteOutcome>> {
        loop {
            let done = if rows <= INLINE_ROWS {
                step(self)?
            } else {
                let mut moved = std::mem::replace(self, self.empty());
                let (moved, done) = common::tasks::blocking(move || {
                    let done = step(&mut moved);
                    (moved, done)
                })
                .await
                .map_err(|error| WorkerError::Background(error.to_string()))?;
                *self = moved;
                done?
            };
            match done {
                Step::Done(()) => return Ok(None),
                Step::Refused(outcome) => return Ok(Some(outcome)),
                Step::Undecided(transaction) => Box::pin(core.resolve(transaction)).await?,
            }
        }
    }

    /// The placeholder while the planner is on another thread.
    fn empty(&self) -> Self {
        Self {
            engine: Arc::clone(&self.engine),
            parts: Vec::new(),
            own: None,
            dependencies: Vec::new(),
            targets: SmallVec::new(),
            repeats: false,
            deleted_from: BTreeSet::new(),
            plan: Plan::default(),
            edits: Edits::new(),
            removed: HashSet::new(),
            claimants: HashMap::new(),
        }
    }

    fn read(&self, shard: ShardId, relation: RelationId, key: &[u8]) -> Result<ReadOutcome> {
        Ok(self.engine.view(shard).get(
            relation,
            key,
            Timestamp::MAX,
            self.own.map(OwnWrites::all),
        )?)
    }

    /// The rows' own changes, and the index entries that follow from them.
    fn plan_rows(&mut self) -> Result<Step<()>> {
        let parts = std::mem::take(&mut self.parts);
        let step = self.plan_parts(&parts);
        self.parts = parts;
        step
    }

    fn plan_parts(&mut self, parts: &[PartitionWrites]) -> Result<Step<()>> {
        self.plan = Plan::default();
        self.edits.clear();
        self.removed.clear();
        self.claimants.clear();
        // Rows that storage does not have yet: offered ones, and those that this request writes
        // twice.
        let offered = |it: &Dependency| (it.row.clone(), Some(it.offer.row.clone()));
        let mut written: HashMap<_, _> = self.dependencies.iter().map(offered).collect();
        for (part_at, part) in (0_u32..).zip(parts) {
            let target = Arc::clone(&self.targets[part_at as usize]);
            if part.writes.len() > INLINE_ROWS {
                let changes = part.writes.len() * (1 + target.indexes.len());
                self.plan.changes_of(part.partition.shard).reserve(changes);
            }
            match self.plan_part(part_at, part, &target, &mut written)? {
                Step::Done(()) => {}
                other => return Ok(other),
            }
        }
        if self.repeats {
            self.plan.shards.iter_mut().for_each(|(_, changes)| keep_last(changes));
        }
        Ok(Step::Done(()))
    }

    fn plan_part(
        &mut self,
        part_at: u32,
        part: &PartitionWrites,
        target: &Target,
        written: &mut HashMap<(RelationId, Bytes), Option<Bytes>>,
    ) -> Result<Step<()>> {
        let mut size = SizeChange::default();
        // The rows are locked: what is committed of them stays as it is.
        let (view, own) = (self.engine.view(part.partition.shard), self.own.map(OwnWrites::all));
        for (write_at, write) in (0_u32..).zip(&part.writes) {
            let at = (part_at, write_at);
            let may_replace = target.is_table && write.row.is_some() && self.may_replace(part);
            let must_read = target.is_fed
                || may_replace
                || !target.indexes.is_empty()
                || write.precondition != Precondition::None;
            let lookup = (!written.is_empty()).then(|| (part.relation, write.key.clone()));
            let earlier = lookup.and_then(|key| written.get(&key).cloned());
            let old = match earlier {
                Some(row) => row.map(|row| (Timestamp::MAX, row)),
                None if !must_read => None,
                None => match view.get(part.relation, &write.key, Timestamp::MAX, own)? {
                    ReadOutcome::Missing => None,
                    ReadOutcome::Row { version, value } => Some((version, value)),
                    ReadOutcome::Undecided(transaction) => return Ok(Step::Undecided(transaction)),
                },
            };
            if let Some(refused) = unmet_precondition(part, target, at, old.as_ref())? {
                if write.row.is_none() && matches!(write.precondition, Precondition::EntryOf(_)) {
                    continue;
                }
                return Ok(Step::Refused(refused));
            }
            let value = match may_replace && self.replaces(part, &write.key, old.as_ref())? {
                true => write.row.as_deref().map(replacement::marked),
                false => write.row.clone(),
            };
            let old = old.map(|(_, row)| row);
            size.count(must_read, &write.key, old.as_ref(), value.as_ref());
            for maker in &target.indexes {
                if let Some((old, new)) = old.as_ref().zip(write.row.as_ref())
                    && maker.reads_the_same(old, new)?
                {
                    continue;
                }
                if maker.is_inverted() {
                    self.edit_tokens(maker, part, at, old.as_deref(), write.row.as_deref())?;
                } else if let Some(refused) =
                    self.edit(maker, part, at, old.as_deref(), write.row.as_deref())?
                {
                    return Ok(Step::Refused(refused));
                }
            }
            target.check(part.partition.id, write, old.as_deref())?;
            if self.repeats {
                written.insert((part.relation, write.key.clone()), value.clone());
            }
            let before = if target.is_fed { old } else { None };
            let change = Change { relation: part.relation, key: write.key.clone(), value, before };
            self.plan.push(part.partition.shard, change);
        }
        self.plan.sizes.push((part.partition.id, size));
        Ok(Step::Done(()))
    }

    /// Whether the transaction may have freed one of the keys that a part writes.
    fn may_replace(&self, part: &PartitionWrites) -> bool {
        part.relation != RelationId::NOTES
            && (self.repeats || self.deleted_from.contains(&part.relation))
    }

    /// Whether a row that is written is a [`replacement`] of the committed one. `old` is what the
    /// transaction sees at the key.
    fn replaces(
        &self,
        part: &PartitionWrites,
        key: &[u8],
        old: Option<&(Timestamp, Bytes)>,
    ) -> Result<bool> {
        if let Some((version, row)) = old {
            return Ok(*version == Timestamp::MAX && replacement::is_marked(row));
        }
        let view = self.engine.view(part.partition.shard);
        Ok(view.get(part.relation, key, Timestamp::MAX, None)? != ReadOutcome::Missing)
    }

    /// Removes and adds the entries of a row in an inverted index.
    fn edit_tokens(
        &mut self,
        maker: &EntryMaker,
        part: &PartitionWrites,
        at: (u32, u32),
        old: Option<&[u8]>,
        new: Option<&[u8]>,
    ) -> Result<()> {
        let (row_key, shard) = (&part.writes[at.1 as usize].key, part.partition.shard);
        let entries = |row: Option<&[u8]>| {
            row.map_or(Ok(Vec::new()), |row| maker.entries(part.partition.id, row_key, row))
        };
        let (old, new) = (entries(old)?, entries(new)?);
        let lacks = |entries: &[Entry], entry: &Entry| {
            entries.binary_search_by(|other| other.key.cmp(&entry.key)).is_err()
        };
        let gone = old.iter().filter(|entry| lacks(&new, entry)).map(|entry| (entry, None));
        let come = new
            .iter()
            .filter(|entry| lacks(&old, entry))
            .map(|entry| (entry, Some(entry.value.clone())));
        for (entry, value) in gone.chain(come) {
            let edit =
                Edit { shard, value, row: row_key.clone(), at, index: maker.oid, unique: false };
            self.edits.insert((maker.storage, entry.key.clone()), edit);
        }
        Ok(())
    }

    /// Moves a row's entry in one index.
    fn edit(
        &mut self,
        maker: &EntryMaker,
        part: &PartitionWrites,
        at: (u32, u32),
        old: Option<&[u8]>,
        new: Option<&[u8]>,
    ) -> Result<Option<WriteOutcome>> {
        let (row_key, is_mirror) = (&part.writes[at.1 as usize].key, maker.is_of_mirror);
        let entry = |row: Option<&[u8]>| {
            row.map(|row| maker.entry(part.partition.id, row_key, row)).transpose()
        };
        let (old, new) = (entry(old)?.flatten(), entry(new)?.flatten());
        if old == new {
            return Ok(None);
        }
        let shard = part.partition.shard;
        let edit = |value, unique| Edit {
            shard,
            value,
            row: row_key.clone(),
            at,
            index: maker.oid,
            unique,
        };
        let same_key = matches!((&old, &new), (Some(old), Some(new)) if old.key == new.key);
        // Entries that end with their row's key meet no other edit.
        if !self.repeats && !old.iter().chain(&new).any(|entry| entry.unique) {
            let gone = old.filter(|_| !same_key).map(|entry| (entry.key, None));
            for (key, value) in
                gone.into_iter().chain(new.map(|entry| (entry.key, Some(entry.value))))
            {
                self.plan.push(shard, Change { relation: maker.storage, key, value, before: None });
            }
            return Ok(None);
        }
        if let Some(old) = old.as_ref().filter(|it| it.unique && maker.is_building && !is_mirror) {
            let position = (maker.storage, old.key.clone());
            self.claimants.entry(position).or_default().push(row_key.clone());
        }
        if let Some(Entry { key, unique, .. }) = old.filter(|_| !same_key) {
            let position = (maker.storage, key);
            self.removed.insert(position.clone());
            // An entry that another row of this request has brought stays.
            if self
                .edits
                .get(&position)
                .is_none_or(|edit| edit.value.is_none() || edit.row == *row_key)
            {
                self.edits.insert(position, edit(None, unique));
            }
        }
        if let Some(Entry { key, value, unique }) = new {
            let position = (maker.storage, key);
            if let Some(other) = self.edits.get(&position)
                && unique
                && !is_mirror
                && other.value.is_some()
                && other.row != *row_key
            {
                return Ok(Some(WriteOutcome::Duplicate {
                    at,
                    constraint: Some(maker.oid),
                    existing: other.row.clone(),
                    is_contested: false,
                }));
            }
            // Where the row's own entry stays, nobody else's can be.
            if same_key || is_mirror {
                self.removed.insert(position.clone());
            }
            self.edits.insert(position, edit(Some(value), unique));
        }
        Ok(None)
    }

    /// Under the locks of the unique entries: refuses one that comes and is there already, and
    /// keeps one that would go but is another row's.
    fn check_unique(&mut self) -> Result<Step<()>> {
        let mut foreign = Vec::new();
        for (position, edit) in self.edits.iter().filter(|(_, edit)| edit.unique) {
            let claimants = self.claimants.get(position).map_or(&[][..], Vec::as_slice);
            if claimants.is_empty() && (edit.value.is_none() || self.removed.contains(position)) {
                continue;
            }
            let existing = match self.read(edit.shard, position.0, &position.1)? {
                ReadOutcome::Missing => continue,
                ReadOutcome::Undecided(transaction) => return Ok(Step::Undecided(transaction)),
                ReadOutcome::Row { value, .. } => table_key(&value)?,
            };
            if existing == edit.row || claimants.contains(&existing) {
                continue;
            }
            if edit.value.is_some() {
                let (at, constraint) = (edit.at, Some(edit.index));
                let refusal =
                    WriteOutcome::Duplicate { at, constraint, existing, is_contested: false };
                return Ok(Step::Refused(refusal));
            }
            foreign.push(position.clone());
        }
        foreign.iter().for_each(|position| _ = self.edits.remove(position));
        Ok(Step::Done(()))
    }

    fn add_edits(&mut self) {
        for ((relation, key), edit) in std::mem::take(&mut self.edits) {
            let change = Change { relation, key, value: edit.value, before: None };
            self.plan.push(edit.shard, change);
        }
    }
}

/// The refusal of a write whose precondition does not hold for the row `old`.
fn unmet_precondition(
    part: &PartitionWrites,
    target: &Target,
    at: (u32, u32),
    old: Option<&(Timestamp, Bytes)>,
) -> Result<Option<WriteOutcome>> {
    let write = &part.writes[at.1 as usize];
    let duplicate = |existing| WriteOutcome::Duplicate {
        at,
        constraint: part.constraint,
        existing,
        is_contested: false,
    };
    Ok(match (write.precondition, old) {
        (Precondition::Absent, Some((_, row))) => {
            Some(duplicate(if target.is_table { write.key.clone() } else { table_key(row)? }))
        }
        (wanted @ Precondition::EntryOf(_), Some((_, entry))) => {
            Some(table_key(entry)?).filter(|it| Precondition::entry_of(it) != wanted).map(duplicate)
        }
        (Precondition::Version(wanted), old) if old.map(|it| it.0) != Some(wanted) => {
            Some(WriteOutcome::Changed { at })
        }
        _ => None,
    })
}

/// Of several changes of a key, the last one, with what was there before the first.
fn keep_last(changes: &mut Vec<Change>) {
    let mut first_of: HashMap<(RelationId, Bytes), usize> = HashMap::new();
    let mut kept: Vec<Change> = Vec::with_capacity(changes.len());
    for change in changes.drain(..) {
        match first_of.get(&(change.relation, change.key.clone())) {
            Some(&at) => kept[at].value = change.value,
            None => {
                first_of.insert((change.relation, change.key.clone()), kept.len());
                kept.push(change);
            }
        }
    }
    *changes = kept;
}
