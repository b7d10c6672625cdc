//! Converts a base of version 0.1.0 or earlier, whose redb file has the versions themselves.
//!
//! They are written to table files, and a new store then takes the place of the old one by a
//! rename. So an interrupted conversion begins that shard again. The files have no shape, until the
//! worker has described their relations and merges have written them again.

use std::sync::Arc;

use redb::TableDefinition;

use super::unwind::guarded;
use super::{BaseFiles, Loader, Manifest, Store};
use crate::error::StorageError;
use crate::version::VersionKey;

const VERSIONS: TableDefinition<'static, VersionKey, &'static [u8]> =
    TableDefinition::new("versions");

impl BaseFiles {
    /// Replaces the file of `old`. The new one's name is durable on return.
    pub(crate) fn convert(self: &Arc<Self>, old: &Store) -> Result<Manifest, StorageError> {
        tracing::info!(path = %old.path.display(), "converting a base to table files");
        let leftovers = self.list_tables()?.into_iter().filter(|(shard, _)| *shard == old.shard);
        self.discard_tables(leftovers);
        let manifest = self.write(old.shard, old.file().sequence(), |tables| {
            let mut loader = Loader::new(tables, old.state()?);
            for (key, value) in old.metadata()? {
                loader.add_metadata(key.into(), value.into());
            }
            // Nothing else uses the old store, so this read may outlive its call.
            let mut versions = old.read(VERSIONS, |table| table.range_owned(..))?;
            while let Some((position, content)) =
                guarded(|| versions.next().transpose().map_err(StorageError::base(&old.path)))?
            {
                loader.add_version(position.value(), content.value())?;
            }
            loader.finish()
        })?;
        self.sync().map(|()| manifest)
    }
}
