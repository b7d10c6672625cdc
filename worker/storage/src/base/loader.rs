//! Fills a new base, from versions in their order or from whole table files.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use common::ids::RelationId;
use table_files::{File, FileId, Runs, Stamp, Version};

use super::table_file::Arriving;
use super::{BaseState, Edit, Manifest, NewFile, RunWriter, TableFiles};
use crate::error::StorageError;
use crate::shapes;
use crate::version::{Content, VersionKey};

/// Small files of this size are committed, so that they leave the memory.
const UNWRITTEN_BYTES_MAX: u64 = 8 << 20;

/// See the module.
pub(crate) struct Loader {
    manifest: Manifest,
    edit: Edit,
    unwritten: u64,
    /// The stored shapes, by their keys in the metadata.
    shapes: HashMap<Bytes, Bytes>,
    writing: Option<(RelationId, RunWriter)>,
    /// The files of the next runs.
    files: HashMap<FileId, Arc<File>>,
    arriving: Arriving,
}

impl std::fmt::Debug for Loader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Loader")
            .field("path", &self.manifest.tables.store.path)
            .finish_non_exhaustive()
    }
}

impl Loader {
    /// For a store that is empty.
    pub(crate) fn new(tables: TableFiles, state: BaseState) -> Self {
        Self {
            manifest: Manifest::empty(tables),
            edit: Edit { state: BaseState { removed: 0, ..state }, ..Edit::default() },
            unwritten: 0,
            shapes: HashMap::new(),
            writing: None,
            files: HashMap::new(),
            arriving: Arriving::default(),
        }
    }

    /// Metadata comes before versions, whose shapes it has.
    pub(crate) fn add_metadata(&mut self, key: Bytes, value: Bytes) {
        if shapes::relation_of(&key).is_some() {
            self.shapes.insert(key.clone(), value.clone());
        }
        self.edit.metadata.push((key, Some(value)));
    }

    /// Adds the next version, which is encoded as [`crate::version`] says.
    pub(crate) fn add_version(
        &mut self,
        position: &[u8],
        content: &[u8],
    ) -> Result<(), StorageError> {
        let decoded = VersionKey::decode(position).zip(Content::decode(content));
        let ((relation, key, written), Content { tag, value }) = decoded.ok_or_else(|| {
            StorageError::malformed(&self.manifest.tables.store.path, "a version is not understood")
        })?;
        if self.writing.as_ref().is_some_and(|(current, _)| *current != relation) {
            self.end_relation()?;
        }
        let (_, writer) = self.writing.get_or_insert_with(|| {
            let shape = shapes::parse(self.shapes.get(&shapes::key(relation)[..]));
            (relation, RunWriter::new(&self.manifest.tables, shape.unwrap_or_default()))
        });
        writer.push(&Version { key, stamp: Stamp { written, tag }, value }, &mut |_| Ok(()))
    }

    fn end_relation(&mut self) -> Result<(), StorageError> {
        let Some((relation, writer)) = self.writing.take() else { return Ok(()) };
        let mut files = Vec::new();
        let runs = Runs::of_level(writer.finish(&mut |_| Ok(()), &mut files)?);
        files.into_iter().for_each(|new| self.add_new(new));
        self.add(relation, runs)
    }

    /// Adds the next piece of a table file.
    pub(crate) fn add_piece(&mut self, id: FileId, piece: &[u8]) -> Result<(), StorageError> {
        self.arriving.add(&self.manifest.tables, id, piece)
    }

    /// Makes the pieces durable that have come so far.
    pub(crate) fn sync_pieces(&mut self) -> Result<(), StorageError> {
        self.arriving.sync(&self.manifest.tables)
    }

    /// Ends the file whose pieces have come. [`Self::add_runs`] will name it.
    pub(crate) fn end_file(&mut self, id: FileId) -> Result<(), StorageError> {
        let new = self.arriving.finish(&self.manifest.tables, id)?;
        self.add_file(new);
        Ok(())
    }

    /// The same for a file that is on the disk already. One that is not intact is removed.
    pub(crate) fn add_held_file(&mut self, id: FileId, len: u64) -> Result<(), StorageError> {
        let tables = &self.manifest.tables;
        let verified = self.arriving.adopt(tables, id, len).and_then(|new| {
            new.file.verify().map_err(|error| tables.error(error))?;
            Ok(new)
        });
        if verified.as_ref().is_err_and(StorageError::is_unreadable) {
            tables.discard(id);
        }
        self.add_file(verified?);
        Ok(())
    }

    fn add_file(&mut self, new: NewFile) {
        self.files.insert(new.file.id(), Arc::clone(&new.file));
        self.add_new(new);
    }

    /// Adds the stored runs of a relation, whose files have come since the last such call.
    pub(crate) fn add_runs(
        &mut self,
        relation: RelationId,
        runs: &Bytes,
    ) -> Result<(), StorageError> {
        let files = std::mem::take(&mut self.files);
        let runs = Runs::parse(&Bytes::copy_from_slice(runs), |id| files.get(&id).cloned());
        self.add(relation, runs.map_err(|error| self.manifest.tables.error(error))?)
    }

    fn add_new(&mut self, new: NewFile) {
        self.unwritten += new.unwritten_bytes();
        self.edit.files.push(new);
    }

    fn add(&mut self, relation: RelationId, runs: Runs) -> Result<(), StorageError> {
        self.edit.relations.insert(relation, runs);
        if self.unwritten >= UNWRITTEN_BYTES_MAX { self.commit() } else { Ok(()) }
    }

    fn commit(&mut self) -> Result<(), StorageError> {
        self.sync_pieces()?;
        self.manifest.commit(std::mem::take(&mut self.edit))?;
        (self.edit, self.unwritten) = (self.manifest.edit(), 0);
        Ok(())
    }

    /// Commits what is left.
    pub(crate) fn finish(mut self) -> Result<Manifest, StorageError> {
        self.end_relation()?;
        self.commit().map(|()| self.manifest)
    }
}
