//! Which table files make up a base, and when the others are removed.
//!
//! A table file and its name are durable before a commit names it. It is removed after a commit
//! that no longer names it, once no view has it. A crash leaves files that nothing names, which the
//! next opening removes.
//!
//! A commit that fails may be on the disk or not. The manifest in memory stays as it was, and the
//! next commit writes again all that the failed one has touched. Until then no file is removed.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use common::ids::{RelationId, TransactionId};
use redb::WriteTransaction;
use table_files::{File, FileId, KeySpan, Runs};

use super::store::{FILES, METADATA, PIECE_BYTES, PIECES, RUNS};
use super::{BaseState, NewFile, Relations, TableFiles};
use crate::error::StorageError;

/// About what the store has of a file beside its contents.
const DESCRIPTION_BYTES: u64 = 256;

/// See the module.
#[derive(Debug)]
pub(crate) struct Manifest {
    pub(crate) tables: TableFiles,
    pub(crate) state: BaseState,
    pub(crate) relations: Arc<Relations>,
    /// The size of the named files that are not in the store.
    pub(crate) table_bytes: u64,
    /// The sizes of the files that are in the store, and their sum.
    small: HashMap<FileId, u64>,
    pub(crate) small_bytes: u64,
    /// What a failed commit has changed, if the last one has failed.
    unsure: Option<BTreeSet<RelationId>>,
    /// The files that are no longer named, and that views may have.
    retired: Vec<(FileId, Weak<File>)>,
    /// The files that the store still describes or has, although nothing needs them.
    unused: BTreeSet<FileId>,
}

/// What one commit changes.
#[derive(Debug, Default)]
pub(crate) struct Edit {
    pub(crate) state: BaseState,
    pub(crate) relations: BTreeMap<RelationId, Runs>,
    /// The files that those runs are the first to have.
    pub(crate) files: Vec<NewFile>,
    pub(crate) metadata: Vec<(Bytes, Option<Bytes>)>,
}

fn files_of(runs: &Runs) -> impl Iterator<Item = &Arc<File>> {
    runs.slices(KeySpan::ALL).map(|slice| &slice.file)
}

impl Manifest {
    /// That of a store which is empty until the first commit.
    pub(super) fn empty(tables: TableFiles) -> Self {
        Self {
            tables,
            state: BaseState::default(),
            relations: Arc::default(),
            table_bytes: 0,
            small: HashMap::new(),
            small_bytes: 0,
            unsure: None,
            retired: Vec::new(),
            unused: BTreeSet::new(),
        }
    }

    /// Reads it from the store. It reads no table file, but each must be there with its length.
    pub(crate) fn load(tables: TableFiles) -> Result<Self, StorageError> {
        let store = Arc::clone(&tables.store);
        let (described, stored) = (store.entries(FILES)?, store.entries(RUNS)?);
        let mut manifest = Self { state: store.state()?, ..Self::empty(tables) };
        let mut files = HashMap::new();
        for (id, bytes) in &described {
            let is_small = bytes.first() == Some(&1);
            let description = bytes.slice(bytes.len().min(1)..);
            let (file, on_disk) = manifest.tables.described(FileId(*id), &description, is_small)?;
            if is_small {
                manifest.add_small(&file);
            }
            files.insert(file.id(), (file, on_disk));
        }
        let mut named = HashSet::new();
        for (relation, bytes) in stored {
            let runs = Runs::parse(&bytes, |id| files.get(&id).map(|(file, _)| Arc::clone(file)));
            let runs = runs.map_err(|error| manifest.tables.error(error))?;
            for file in files_of(&runs).filter(|file| named.insert(file.id())) {
                if let Some(on_disk) = &files[&file.id()].1 {
                    on_disk.open(file.bytes())?;
                    manifest.table_bytes += file.bytes();
                }
            }
            Arc::make_mut(&mut manifest.relations).insert(RelationId(relation), Arc::new(runs));
        }
        manifest.unused = described
            .into_iter()
            .map(|(id, _)| FileId(id))
            .filter(|id| !named.contains(id))
            .collect();
        Ok(manifest)
    }

    /// The named files. One that is in several slices comes as often.
    pub(crate) fn files(&self) -> impl Iterator<Item = &Arc<File>> {
        self.relations.values().flat_map(|runs| files_of(runs))
    }

    /// The transactions that have intents here.
    pub(crate) fn tags(&self) -> impl Iterator<Item = TransactionId> {
        self.files().flat_map(|file| file.summary().tags.keys().copied())
    }

    /// Whether the store on disk is known to say the same.
    pub(crate) fn is_sure(&self) -> bool {
        self.unsure.is_none()
    }

    /// An edit that changes nothing yet.
    pub(crate) fn edit(&self) -> Edit {
        Edit { state: self.state, ..Edit::default() }
    }

    /// The runs that a relation has after an edit.
    pub(crate) fn runs_after(&self, edit: &Edit, relation: RelationId) -> Runs {
        let stored = || self.relations.get(&relation).map(|runs| &**runs);
        edit.relations.get(&relation).or_else(stored).cloned().unwrap_or_default()
    }

    /// Makes an edit durable. After an error nothing has changed in memory.
    pub(crate) fn commit(&mut self, mut edit: Edit) -> Result<(), StorageError> {
        self.tables.files.reopen_if_failed(&self.tables.store)?;
        // The store itself may be a copy whose name is new.
        self.tables.files.sync()?;
        for relation in self.unsure.iter().flatten() {
            let runs = self.runs_after(&edit, *relation);
            edit.relations.insert(*relation, runs);
        }
        edit.files.iter_mut().for_each(NewFile::keep);
        let written = self.tables.store.write(|transaction| Self::write(&mut edit, transaction));
        for new in edit.files.iter().filter(|new| new.contents.is_some()) {
            self.add_small(&new.file);
        }
        if let Err(error) = written {
            self.note_failure(edit.relations.into_keys());
            self.retired.extend(edit.files.iter().map(|new| (new.file.id(), Weak::new())));
            return Err(error);
        }
        self.apply(edit);
        Ok(())
    }

    fn note_failure(&mut self, changed: impl IntoIterator<Item = RelationId>) {
        self.unsure.get_or_insert_default().extend(changed);
        // After a failed read redb serves no other, and unwritten pages take memory.
        if let Err(error) = self.tables.files.reopen_if_failed(&self.tables.store) {
            tracing::warn!(%error, "a base file could not be reopened");
        }
    }

    fn write(edit: &mut Edit, transaction: &WriteTransaction) -> Result<(), redb::Error> {
        let mut files = transaction.open_table(FILES)?;
        let mut pieces = transaction.open_table(PIECES)?;
        for NewFile { file, contents, .. } in &edit.files {
            let description = [vec![u8::from(contents.is_some())], file.description()].concat();
            files.insert(file.id().0, &*description)?;
            for (number, piece) in (0..).zip(contents.iter().flat_map(|it| it.chunks(PIECE_BYTES)))
            {
                pieces.insert((file.id().0, number), piece)?;
            }
        }
        let mut table = transaction.open_table(RUNS)?;
        for (relation, runs) in &edit.relations {
            match files_of(runs).next() {
                Some(_) => table.insert(relation.0, &*runs.encode())?,
                None => table.remove(relation.0)?,
            };
        }
        let mut metadata = transaction.open_table(METADATA)?;
        for (key, value) in &edit.metadata {
            if let Some(value) = value {
                metadata.insert(&**key, &**value)?;
            } else if let Some(removed) = metadata.remove(&**key)? {
                edit.state.removed += removed.value().len() as u64;
            }
        }
        edit.state.write(transaction)
    }

    fn apply(&mut self, edit: Edit) {
        let large = edit.files.iter().filter(|new| new.contents.is_none());
        self.table_bytes += large.map(|new| new.file.bytes()).sum::<u64>();
        for (relation, runs) in edit.relations {
            let mut seen: HashSet<FileId> = files_of(&runs).map(|file| file.id()).collect();
            let relations = Arc::make_mut(&mut self.relations);
            let before = match seen.is_empty() {
                true => relations.remove(&relation),
                false => relations.insert(relation, Arc::new(runs)),
            };
            for file in before.iter().flat_map(|it| files_of(it)).filter(|it| seen.insert(it.id()))
            {
                self.retired.push((file.id(), Arc::downgrade(file)));
                if !self.small.contains_key(&file.id()) {
                    self.table_bytes -= file.bytes();
                }
            }
        }
        (self.state, self.unsure) = (edit.state, None);
    }

    fn add_small(&mut self, file: &File) {
        self.small.insert(file.id(), file.bytes());
        self.small_bytes += file.bytes();
    }

    /// Removes the files that nothing needs any more; small ones stay until [`Self::purge`].
    /// Returns whether others still wait for that.
    pub(crate) fn remove_retired(&mut self) -> bool {
        let is_sure = self.is_sure();
        for (id, _) in self.retired.extract_if(.., |(_, file)| is_sure && file.strong_count() == 0)
        {
            if !self.small.contains_key(&id) {
                self.tables.discard(id);
            }
            self.unused.insert(id);
        }
        !self.retired.is_empty()
    }

    /// About how much of the store [`Self::purge`] frees.
    pub(crate) fn unused_bytes(&self) -> u64 {
        self.unused.iter().map(|id| DESCRIPTION_BYTES + self.small.get(id).unwrap_or(&0)).sum()
    }

    /// Removes the unused files from the store. That reads their pages, so it is part of no other
    /// commit, and the store is copied without them if one is damaged.
    pub(crate) fn purge(&mut self) -> Result<(), StorageError> {
        self.tables.files.reopen_if_failed(&self.tables.store)?;
        let state = BaseState { removed: self.state.removed + self.unused_bytes(), ..self.state };
        let removed = self.tables.store.write(|transaction| {
            let mut files = transaction.open_table(FILES)?;
            let mut pieces = transaction.open_table(PIECES)?;
            for id in &self.unused {
                files.remove(id.0)?;
                pieces.retain_in((id.0, 0)..=(id.0, u32::MAX), |_, _| false)?;
            }
            state.write(transaction)
        });
        if let Err(error) = removed {
            self.note_failure([]);
            return if error.is_damage() { self.rewrite() } else { Err(error) };
        }
        self.forget_unused(state.removed);
        Ok(())
    }

    /// Replaces the store by a copy without unused files and free pages.
    pub(crate) fn rewrite(&mut self) -> Result<(), StorageError> {
        let TableFiles { files, store } = &self.tables;
        files.reopen_if_failed(store)?;
        let size =
            |id| (!self.unused.contains(&id)).then(|| self.small.get(&id).copied().unwrap_or(0));
        let copy = |new: TableFiles| new.store.copy_from(store, size).map(|()| new.store);
        store.take_file(&*files.write(store.shard, store.file().sequence(), copy)?);
        self.forget_unused(0);
        Ok(())
    }

    fn forget_unused(&mut self, removed: u64) {
        for id in std::mem::take(&mut self.unused) {
            self.small_bytes -= self.small.remove(&id).unwrap_or(0);
        }
        self.state.removed = removed;
    }
}
