//! The file `catalog.redb`: one table of named entries under a header, changed by commits that
//! happen whole or not at all.
//!
//! redb verifies its checksums only when it recovers from a crash. So the file is never closed
//! cleanly, is read once, at the start, and what was read must add up to the header's digest. redb
//! answers damage by going back one commit; the caller notices that by [`Header::commits`].

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use common::ids::{CatalogVersion, Timestamp};
use redb::backends::InMemoryBackend;
use redb::{
    Database, ReadableDatabase, ReadableTable, StorageBackend, TableDefinition, TableError,
};
use rpc::identity::{ClusterId, RunId};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::state::delta::Entry;
use crate::store::file::Lease;
use crate::store::{Fault, legacy, pack, unpack};

const ENTRIES: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("entries");
const HEADER: TableDefinition<'_, (), &[u8]> = TableDefinition::new("header");
const CACHE_BYTES: usize = 4 << 20;

/// What every commit records.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Header {
    pub(super) format: u64,
    pub(super) cluster: ClusterId,
    /// The run of the catalog that wrote it.
    pub(super) run: RunId,
    /// The number of this commit.
    pub(super) commits: u64,
    /// [`super::marks::Marks::syncs`] at the time.
    pub(super) marks_syncs: u64,
    pub(super) version: CatalogVersion,
    pub(super) schema_version: CatalogVersion,
    pub(super) made_at: Timestamp,
    /// The wrapping sum of the hashes of all entries.
    pub(super) digest: u64,
}

/// What the file holds.
#[derive(Debug)]
pub(super) enum Found {
    Nothing,
    Format1(legacy::Contents),
    Entries(Header, Vec<(String, Bytes)>),
}

/// Verifies and reads the bytes of a file. Recovery works on a copy, so that a damaged file stays
/// as it is.
pub(super) fn read(bytes: Vec<u8>) -> Result<Found, Fault> {
    if bytes.is_empty() {
        return Ok(Found::Nothing);
    }
    let read = move || -> Result<Found, Fault> {
        let copy = InMemoryBackend::new();
        copy.set_len(bytes.len() as u64)?;
        copy.write(0, &bytes)?;
        drop(bytes);
        let mut database =
            Database::builder().set_cache_size(CACHE_BYTES).create_with_backend(copy)?;
        database.check_integrity()?;
        read_tables(&database)
    };
    match std::panic::catch_unwind(read) {
        // Memory does not fail: what was asked for lies outside of the file.
        Ok(Err(Fault::Io(error))) => Err(Fault::damaged(error)),
        Ok(result) => result,
        Err(_) => Err(Fault::damaged("its structure cannot be read")),
    }
}

fn read_tables(database: &Database) -> Result<Found, Fault> {
    let read = database.begin_read()?;
    let header: Header = match read.open_table(HEADER) {
        Ok(table) => {
            unpack(table.get(())?.ok_or_else(|| Fault::damaged("it has no header"))?.value())?
        }
        Err(TableError::TableDoesNotExist(_)) => {
            return Ok(legacy::read(&read)?.map_or(Found::Nothing, Found::Format1));
        }
        Err(error) => return Err(error.into()),
    };
    let (mut entries, mut digest) = (Vec::new(), 0u64);
    for entry in read.open_table(ENTRIES)?.iter()? {
        let (key, value) = entry?;
        digest = digest.wrapping_add(hash(key.value(), Some(value.value())));
        entries.push((key.value().to_owned(), Bytes::copy_from_slice(value.value())));
    }
    if digest == header.digest {
        Ok(Found::Entries(header, entries))
    } else {
        Err(Fault::damaged("its checksum does not match"))
    }
}

fn hash(key: &str, value: Option<&[u8]>) -> u64 {
    value.map_or(0, |value| xxh3_64_with_seed(value, xxh3_64(key.as_bytes())))
}

/// The writing side. After a failed commit redb takes no other; the next one opens the file again.
#[derive(Debug)]
pub(super) struct Writer {
    pub(super) file: Arc<dyn StorageBackend>,
    open: Option<Open>,
    /// Of the last commit that succeeded.
    pub(super) header: Header,
    /// What failed commits have overwritten, if they reached the disk after all.
    undo: BTreeMap<String, Option<Bytes>>,
}

#[derive(Debug)]
struct Open {
    lease: Lease,
    database: Database,
}

impl Drop for Open {
    fn drop(&mut self) {
        self.lease.end();
    }
}

impl Writer {
    pub(super) fn new(file: Arc<dyn StorageBackend>, header: Header) -> Self {
        Self { file, open: None, header, undo: BTreeMap::new() }
    }

    /// Whether a failed commit may still be in the file.
    pub(super) fn has_undo(&self) -> bool {
        !self.undo.is_empty()
    }

    /// Commits entries under the next header, whose number and digest are worked out here.
    pub(super) fn commit<'a>(
        &mut self,
        header: Header,
        entries: impl Iterator<Item = &'a Entry>,
    ) -> Result<(), Fault> {
        let open = match self.open.take() {
            Some(open) => open,
            None => {
                let lease = Lease::new(&self.file);
                Open {
                    database: Database::builder()
                        .set_cache_size(CACHE_BYTES)
                        .create_with_backend(lease.clone())?,
                    lease,
                }
            }
        };
        match self.write(&open.database, header, entries) {
            Ok(header) => {
                (self.header, self.open) = (header, Some(open));
                self.undo.clear();
                Ok(())
            }
            Err(Fault::Io(error)) if open.lease.is_uncertain() => Err(Fault::Uncertain(error)),
            Err(fault) => Err(fault),
        }
    }

    fn write<'a>(
        &mut self,
        database: &Database,
        header: Header,
        entries: impl Iterator<Item = &'a Entry>,
    ) -> Result<Header, Fault> {
        let transaction = database.begin_write()?;
        if self.header.commits == 0 {
            legacy::remove(&transaction)?;
        }
        let mut table = transaction.open_table(ENTRIES)?;
        let mut put = |key: &str, value: Option<&[u8]>| -> Result<Option<Bytes>, Fault> {
            let old = match value {
                Some(value) => table.insert(key, value)?,
                None => table.remove(key)?,
            };
            Ok(old.map(|old| Bytes::copy_from_slice(old.value())))
        };
        for (key, value) in &self.undo {
            put(key, value.as_deref())?;
        }
        let mut digest = self.header.digest;
        for Entry { key, value } in entries {
            let old = put(key, value.as_deref())?;
            digest = digest
                .wrapping_sub(hash(key, old.as_deref()))
                .wrapping_add(hash(key, value.as_deref()));
            self.undo.entry(key.clone()).or_insert(old);
        }
        drop(table);
        let header = Header { commits: self.header.commits + 1, digest, ..header };
        transaction.open_table(HEADER)?.insert((), pack(&header).as_ref())?;
        transaction.commit()?;
        Ok(header)
    }
}
