//! Reads format 1: three tables in `catalog.redb`, with positional MessagePack and no checksum but
//! redb's.
//!
//! | table | key | value |
//! | --- | --- | --- |
//! | `objects` | kind and id, as `table/16384` | the object |
//! | `counters` | `version`, `schema_version`, `oracle`, `ids` | u64 |
//! | `sequence_states` | oid of a sequence | its state |

use std::collections::HashMap;

use bytes::Bytes;
use common::ids::{CatalogVersion, Oid, Timestamp};
use redb::{ReadTransaction, ReadableTable, TableDefinition, TableError, WriteTransaction};

use crate::sequences::SequenceState;
use crate::state::delta::{Delta, Entry};
use crate::store::{Fault, unpack};

const OBJECTS: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("objects");
const COUNTERS: TableDefinition<'_, &str, u64> = TableDefinition::new("counters");
const SEQUENCE_STATES: TableDefinition<'_, u32, &[u8]> = TableDefinition::new("stands");

#[derive(Debug)]
pub(super) struct Contents {
    pub(super) snapshot: Delta,
    pub(super) sequence_states: HashMap<Oid, SequenceState>,
    pub(super) oracle_mark: u64,
    pub(super) ids_mark: Option<u64>,
}

/// `None` for a file in which no state was saved.
pub(super) fn read(read: &ReadTransaction) -> Result<Option<Contents>, Fault> {
    let counters = match read.open_table(COUNTERS) {
        Err(TableError::TableDoesNotExist(_)) => return Ok(None),
        other => other?,
    };
    let counter = |name: &str| counters.get(name).map(|found| found.map(|value| value.value()));
    let Some(version) = counter("version")? else { return Ok(None) };
    let mut entries = Vec::new();
    for entry in read.open_table(OBJECTS)?.iter()? {
        let (key, value) = entry?;
        entries.push(Entry {
            key: key.value().to_owned(),
            value: Some(Bytes::copy_from_slice(value.value())),
        });
    }
    let mut sequence_states = HashMap::new();
    for entry in read.open_table(SEQUENCE_STATES)?.iter()? {
        let (sequence, sequence_state) = entry?;
        sequence_states.insert(Oid(sequence.value()), unpack(sequence_state.value())?);
    }
    let schema_version = CatalogVersion(counter("schema_version")?.unwrap_or(version));
    let snapshot = Delta {
        from: CatalogVersion(0),
        version: CatalogVersion(version),
        schema_version,
        made_at: Timestamp::MIN,
        entries,
    };
    Ok(Some(Contents {
        snapshot,
        sequence_states,
        oracle_mark: counter("oracle")?.unwrap_or(0),
        ids_mark: counter("ids")?,
    }))
}

/// Removes the tables, in the commit that writes their content in the current format.
pub(super) fn remove(transaction: &WriteTransaction) -> Result<(), Fault> {
    transaction.delete_table(OBJECTS)?;
    transaction.delete_table(COUNTERS)?;
    transaction.delete_table(SEQUENCE_STATES)?;
    Ok(())
}
