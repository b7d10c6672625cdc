//! A shard's base: everything that checkpoints have flushed.
//!
//! The versions of each relation are in [runs of table files](table_files::Runs). One redb file,
//! the [`store`], has the [`manifest`] that lists them, the shard's metadata, the applied log
//! position, and the contents of small table files. So one commit of it changes the base
//! atomically.
//!
//! Readers share a published [`BaseView`], the [leaves](resident) that they have read of it, and
//! the columns that they have made of it ([`crate::column_cache`]).

use std::collections::BTreeMap;
use std::sync::Arc;

use common::ids::{LogPosition, RelationId, Timestamp};
use table_files::{FileError, KeySpan, Runs};

use self::resident::Resident;
use crate::column_cache::{Blocks, ColumnCache, Survivors};
use crate::error::StorageError;
use crate::transactions::TransactionTable;

mod conversion;
mod files;
pub(crate) mod header;
mod leaves;
mod loader;
mod manifest;
mod pace;
mod page_file;
mod preload;
pub(crate) mod resident;
mod store;
mod table_file;
mod unwind;

pub(crate) use files::BaseFiles;
pub(crate) use leaves::{LeafRead, Needs, read_leaf};
pub(crate) use loader::Loader;
pub(crate) use manifest::{Edit, Manifest};
pub(crate) use store::{Metadata, Store};
pub(crate) use table_file::{NewFile, RunWriter, TableFiles};

/// The runs of each relation that has any version.
pub(crate) type Relations = BTreeMap<RelationId, Arc<Runs>>;

/// The numbers that each commit of a base stores.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct BaseState {
    /// The base has everything of the log up to here.
    pub(crate) applied: LogPosition,
    /// No version is newer.
    pub(crate) newest: Timestamp,
    /// Versions that only snapshots below this see may have been removed.
    pub(crate) oldest: Timestamp,
    /// Bytes of small table files and metadata that were removed since the store was last shrunk.
    pub(crate) removed: u64,
}

/// A base of a running engine.
#[derive(Debug)]
pub(crate) struct Base {
    pub(crate) manifest: Manifest,
    columns: Arc<ColumnCache>,
    /// Those of the newest state.
    blocks: Arc<Blocks>,
    pub(crate) resident: Arc<Resident>,
    transactions: Arc<TransactionTable>,
}

/// The base as of one moment, for readers. It keeps its table files from being removed.
pub(crate) struct BaseView {
    pub(crate) state: BaseState,
    pub(crate) relations: Arc<Relations>,
    /// The size of the table files that are not in the store.
    pub(crate) table_bytes: u64,
    /// What scans have made columns of.
    pub(crate) blocks: Arc<Blocks>,
    resident: Arc<Resident>,
    /// See [`resident`].
    generation: u64,
    transactions: Arc<TransactionTable>,
    pub(crate) tables: TableFiles,
}

impl std::fmt::Debug for BaseView {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BaseView")
            .field("path", &self.tables.store.path)
            .field("state", &self.state)
            .finish_non_exhaustive()
    }
}

impl Base {
    pub(crate) fn new(manifest: Manifest, transactions: &Arc<TransactionTable>) -> Self {
        let files = &manifest.tables.files;
        Self {
            columns: Arc::clone(&files.columns),
            blocks: Arc::new(Blocks::new(&files.columns)),
            resident: Resident::new(&files.leaves),
            transactions: Arc::clone(transactions),
            manifest,
        }
    }

    /// The base as it is now.
    pub(crate) fn view(&self) -> Arc<BaseView> {
        Arc::new(BaseView {
            state: self.manifest.state,
            relations: Arc::clone(&self.manifest.relations),
            table_bytes: self.manifest.table_bytes,
            blocks: Arc::clone(&self.blocks),
            resident: Arc::clone(&self.resident),
            generation: self.resident.generation(),
            transactions: Arc::clone(&self.transactions),
            tables: self.manifest.tables.clone(),
        })
    }

    /// Commits a change of the versions. `touch` names the rows that it changes, whose columns are
    /// then forgotten. The caller corrects the resident leaves, and publishes a new view.
    pub(crate) fn commit(
        &mut self,
        edit: Edit,
        touch: impl FnOnce(&mut Survivors),
    ) -> Result<(), StorageError> {
        self.manifest.commit(edit)?;
        self.resident.begin_generation();
        let mut survivors = self.blocks.survivors();
        touch(&mut survivors);
        self.blocks = Arc::new(Blocks::of(&self.columns, survivors));
        Ok(())
    }
}

impl BaseView {
    #[inline]
    pub(crate) fn runs(&self, relation: RelationId) -> Option<&Runs> {
        self.relations.get(&relation).map(|runs| &**runs)
    }

    /// False if bounds and filters show that it has none of these keys.
    pub(crate) fn may_have(&self, relation: RelationId, keys: KeySpan<'_>) -> bool {
        self.runs(relation).is_some_and(|runs| runs.may_have(keys).unwrap_or(true))
    }

    /// The size of the files that have some of these keys.
    pub(crate) fn bytes_in(&self, relation: RelationId, keys: KeySpan<'_>) -> u64 {
        let slices = self.runs(relation).into_iter().flat_map(|runs| runs.slices(keys));
        slices.map(|slice| slice.file.bytes()).sum()
    }

    /// Reports a failure to read one of its table files.
    pub(crate) fn error(&self) -> impl Fn(FileError) -> StorageError {
        |error| self.tables.error(error)
    }
}
