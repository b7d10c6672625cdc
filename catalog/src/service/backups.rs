//! What backups and restores ask of the catalog ([`crate::backup`]): holds, the history that they
//! keep, and the objects of a restore.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use common::ids::{CatalogVersion, RelationId, Timestamp};

use super::CatalogService;
use crate::backup::{self, Call, Image, Reply, Revision};
use crate::error::CatalogError;
use crate::objects::PartitionMap;
use crate::objects::backups::{Hold, Restore};
use crate::objects::roles::{BOOTSTRAP, Role};
use crate::oracle::diary::DiaryPage;
use crate::placement::place_restored;
use crate::state::CatalogState;
use crate::state::changes::{Change, RoleChange};
use crate::state::delta::Entry;
use crate::store::revision_entry;

/// With more history the oldest hold ends.
const HISTORY_BYTES_MAX: usize = 128 << 20;
const HOLDS_MAX: usize = 64;

/// The revisions after the oldest hold, encoded.
#[derive(Debug)]
pub(super) struct History {
    revisions: BTreeMap<CatalogVersion, Bytes>,
    bytes: usize,
    /// The maps of dropped key spaces, found in the revisions up to that version.
    last_maps: (CatalogVersion, BTreeMap<RelationId, (PartitionMap, Timestamp)>),
}

impl History {
    pub(super) fn new(revisions: BTreeMap<CatalogVersion, Bytes>) -> Self {
        Self {
            bytes: revisions.values().map(Bytes::len).sum(),
            revisions,
            last_maps: Default::default(),
        }
    }

    fn after(&self, version: CatalogVersion) -> Result<Vec<Revision>, CatalogError> {
        self.revisions
            .range(CatalogVersion(version.0 + 1)..)
            .map(|(_, revision)| backup::decode(revision))
            .collect()
    }

    fn last_map(
        &mut self,
        relation: RelationId,
    ) -> Result<Option<(PartitionMap, Timestamp)>, CatalogError> {
        for Revision { at, dropped_maps, .. } in self.after(self.last_maps.0)? {
            self.last_maps.1.extend(dropped_maps.into_iter().map(|map| (map.relation, (map, at))));
        }
        self.last_maps.0 = self.revisions.keys().next_back().copied().unwrap_or_default();
        Ok(self.last_maps.1.get(&relation).cloned())
    }
}

impl CatalogService {
    /// Makes a step durable, with its revision if a backup holds the state before it.
    pub(super) fn save(
        &self,
        from: &Arc<CatalogState>,
        to: &Arc<CatalogState>,
        proposal: u64,
    ) -> Result<(), CatalogError> {
        let mut history = self.history.lock();
        let oldest = to.holds().map(|hold| hold.version).min().unwrap_or(to.version());
        let needless: Vec<CatalogVersion> =
            history.revisions.range(..=oldest).map(|(version, _)| *version).collect();
        let revision = self.oracle.with_diary(|page| {
            let revision = if oldest < to.version() { self.revision(from, to, page) } else { None };
            let removals = needless.iter().map(|version| revision_entry(*version, None));
            let added = revision.clone().map(|it| revision_entry(to.version(), Some(it)));
            self.store.save(from, to, proposal, removals.chain(added).collect())?;
            Ok(revision)
        })?;
        if !needless.is_empty() {
            *history = History::new(history.revisions.split_off(&CatalogVersion(oldest.0 + 1)));
        }
        if let Some(revision) = revision {
            history.bytes += revision.len();
            history.revisions.insert(to.version(), revision);
        }
        Ok(())
    }

    /// `None` if backups need not know of the step.
    fn revision(
        &self,
        from: &Arc<CatalogState>,
        to: &Arc<CatalogState>,
        page: &DiaryPage,
    ) -> Option<Bytes> {
        let (old, new) = (from.public(), to.public());
        let (entries, is_preparing) = (backup::objects(new.delta_from(&old)), to.is_preparing());
        if entries.is_empty() && page.is_empty() && is_preparing == from.is_preparing() {
            return None;
        }
        let (old, new) = (old.contents(), new.contents());
        let sequence_states = new
            .sequences
            .changed_keys(&old.sequences)
            .filter_map(|oid| Some((*oid, self.sequences.state(*oid)?)))
            .collect();
        let dropped = new.maps.differences(&old.maps).filter(|difference| difference.new.is_none());
        let dropped_maps = dropped
            .filter_map(|difference| difference.old)
            .map(|map| PartitionMap::clone(map))
            .collect();
        Some(backup::encode(&Revision {
            at: new.made_at,
            entries,
            is_preparing,
            sequence_states,
            dropped_maps,
            readings: page.readings.clone(),
            clock: Some(page.clock.clone()),
        }))
    }

    /// Writes a revision for the sake of the oracle's diary, so that a crash loses little of it,
    /// and a restore knows what is lost. Readings alone fill only a part of the history.
    pub(super) fn save_diary(&self) -> Result<(), CatalogError> {
        if self.state().holds().next().is_none() {
            return Ok(());
        }
        // The oracle looks at its clock only when it is used.
        self.oracle.take(1)?;
        let has_room = self.history.lock().bytes < HISTORY_BYTES_MAX / 4;
        if self.oracle.has_news(has_room) {
            let unchanged = |state: &CatalogState| {
                Ok(state.holds().take(1).map(|hold| Change::PutHold(Hold::clone(hold))).collect())
            };
            self.change(unchanged)?;
        }
        Ok(())
    }

    pub(super) fn expire_holds(&self) -> Result<(), CatalogError> {
        let due = |state: &CatalogState| {
            let is_full = self.history.lock().bytes > HISTORY_BYTES_MAX;
            let oldest = state.holds().map(|hold| hold.version).min().filter(|_| is_full);
            let due = state.holds().filter(|hold| {
                hold.expires < self.clock.unix_micros() || Some(hold.version) == oldest
            });
            Ok(due.map(|hold| Change::DropHold(hold.name.clone())).collect())
        };
        self.change(due).map(drop)
    }

    pub(super) fn backup_call(&self, call: Call) -> Result<Reply, CatalogError> {
        let expiry = |seconds: u64| {
            self.clock.unix_micros().saturating_add_unsigned(seconds.saturating_mul(1_000_000))
        };
        match call {
            Call::Begin { name, location, seconds, after } => {
                let hold = Hold {
                    name,
                    location,
                    version: CatalogVersion(0),
                    at: Timestamp::MIN,
                    expires: expiry(seconds),
                };
                self.begin_backup(hold, after.as_deref())
            }
            Call::Keep { name, seconds } => {
                let mut was_there = false;
                self.change(|state| {
                    let Some(hold) = state.hold(&name) else { return Ok(Vec::new()) };
                    was_there = true;
                    Ok(vec![if seconds == 0 {
                        Change::DropHold(name)
                    } else {
                        Change::PutHold(Hold { expires: expiry(seconds), ..Hold::clone(hold) })
                    }])
                })?;
                Ok(Reply::Kept(was_there))
            }
            Call::LastMap(relation) => self.history.lock().last_map(relation).map(Reply::LastMap),
            Call::BeginRestore { name, objects, ids, at } => {
                self.begin_restore(name, &objects, ids, at)
            }
            Call::GoOn { name, reached } => {
                self.change(|state| {
                    let restore = state
                        .restore()
                        .filter(|restore| restore.name == name)
                        .map(|_| name.clone());
                    let change = |name| match reached {
                        Some(reached) => Change::PutRestore(Restore { name, reached }),
                        None => Change::DropRestore(name),
                    };
                    Ok(restore.map(change).into_iter().collect())
                })?;
                Ok(Reply::Done)
            }
        }
    }

    /// A call that is repeated replaces the hold of the first.
    fn begin_backup(&self, hold: Hold, after: Option<&str>) -> Result<Reply, CatalogError> {
        let (name, mut before) = (hold.name.clone(), None);
        let version = self.change(|state| {
            match state.restore() {
                Some(restore) => return Err(CatalogError::Restoring(restore.name.clone())),
                None if state.is_preparing() => return Err(CatalogError::Preparing),
                None if state.holds().count() >= HOLDS_MAX => {
                    return Err(CatalogError::TooManyHolds(HOLDS_MAX));
                }
                None => before = Some((self.state(), self.clock.unix_micros())),
            }
            Ok(vec![Change::DropHold(name.clone()), Change::PutHold(hold)])
        })?;
        // The states belong to the sequences of the image only while no other change has come
        // between.
        let (_no_change, state) = (self.proposals.lock(), self.state());
        let is_alone = |(before, _): &(Arc<CatalogState>, i64)| {
            !state.contents().sequences.differs_from(&before.contents().sequences)
        };
        let hold = state.hold(&name).filter(|hold| hold.version == version);
        let ((before, micros), hold) =
            before.filter(is_alone).zip(hold).ok_or(CatalogError::Preparing)?;
        let sequence_states = before
            .contents()
            .sequences
            .values()
            .filter_map(|sequence| Some((sequence.oid, self.sequences.state(sequence.oid)?)))
            .collect();
        let (objects, ids) = (backup::objects(before.public().snapshot()), self.ids.lock().next);
        let mut history = after
            .and_then(|after| state.hold(after))
            .map(|after| self.history.lock().after(after.version))
            .transpose()?;
        history
            .iter_mut()
            .for_each(|revisions| revisions.retain(|revision| revision.at <= hold.at));
        Ok(Reply::Begun {
            image: Box::new(Image {
                cluster: self.cluster(),
                hold: Hold::clone(hold),
                micros,
                objects,
                sequence_states,
                ids,
            }),
            history,
        })
    }

    fn begin_restore(
        &self,
        name: String,
        objects: &[Entry],
        ids: u64,
        at: Timestamp,
    ) -> Result<Reply, CatalogError> {
        let backup = backup::state_of(objects)?;
        self.change(|state| {
            match state.restore() {
                Some(restore) if restore.name == name => return Ok(Vec::new()),
                Some(restore) => return Err(CatalogError::Restoring(restore.name.clone())),
                None => require_new(state)?,
            }
            self.oracle.advance_beyond(at);
            let partitions =
                backup.partition_maps().map(|map| map.partitions.len() as u64).sum::<u64>();
            let mut numbers = self.ids.lock();
            let passed = u32::try_from(ids.saturating_sub(numbers.next) + partitions)
                .map_err(|_| CatalogError::OutOfIds)?;
            numbers.take(&*self.store, passed, u32::MAX.into())?;
            let maps = place_restored(state, &backup, numbers.next - partitions)?;
            let removals = backup::objects(state.snapshot())
                .into_iter()
                .map(|entry| Entry { value: None, ..entry });
            let additions = objects.iter().filter(|entry| !entry.key.starts_with("map/")).cloned();
            let restore = Restore { name, reached: Default::default() };
            let mut changes = vec![
                Change::BeginRestore(removals.chain(additions).collect()),
                Change::PutRestore(restore),
            ];
            changes.extend(maps.into_iter().map(Change::PutPartitionMap));
            // Without it the cluster could be left open, or closed to whoever restores it.
            if let Some((own, restored)) = state
                .role(BOOTSTRAP)
                .filter(|own| own.password.is_some())
                .zip(backup.role(BOOTSTRAP))
            {
                changes.push(
                    RoleChange::Put(Role {
                        password: own.password.clone(),
                        ..Role::clone(restored)
                    })
                    .into(),
                );
            }
            Ok(changes)
        })?;
        Ok(self
            .state()
            .restore()
            .map_or(Reply::Done, |restore| Reply::Restoring(Restore::clone(restore))))
    }
}

/// Workers remove the rows of a key space that was ever dropped, whoever has its id now.
fn require_new(state: &CatalogState) -> Result<(), CatalogError> {
    let keys = |state: &CatalogState| {
        backup::objects(state.snapshot())
            .into_iter()
            .map(|entry| entry.key)
            .collect::<BTreeSet<_>>()
    };
    if state.contents().dropped.is_empty() && keys(state).is_subset(&keys(&CatalogState::new())) {
        Ok(())
    } else {
        Err(CatalogError::NotNew)
    }
}
