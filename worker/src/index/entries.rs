//! From a row to its entry in an index. See [`catalog::objects::IndexScope`] for the forms of keys.

use std::borrow::Cow;

use batch::inverted::{SearchedColumn, is_inverted, searched_columns, tokens};
use batch::stored_expression::{IndexedValues, may_refuse_rows};
use bytes::Bytes;
use catalog::objects::{Index, IndexScope, IndexState, Table};
use catalog::state::CatalogState;
use common::datum::Datum;
use common::error::SqlError;
use common::ids::{Oid, PartitionId, RelationId, TransactionId};
use common::row::encode_bytea_row;
use common::row::{Field as StoredField, RowError, RowReader, encode_row, width_of};
use common::types::{Scalar, SqlType};
use partition::key::KeySchema;
use smallvec::SmallVec;
use storage::{RowColumn, RowLayout};

use crate::error::{Result, WorkerError};

/// Bytes of the partition in front of a local index's keys.
pub(crate) const PARTITION_PREFIX: usize = 8;

/// The beginning of all keys of a partition in a local index.
pub(crate) fn partition_prefix(partition: PartitionId) -> [u8; PARTITION_PREFIX] {
    partition.0.to_be_bytes()
}

/// A key of a local index, from one that leaves the partition out.
pub(crate) fn with_prefix(partition: PartitionId, key: &[u8]) -> Bytes {
    [&partition_prefix(partition), key].concat().into()
}

/// One entry of an index.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Entry {
    pub(crate) key: Bytes,
    pub(crate) value: Bytes,
    /// Whether another row may not have the same key.
    pub(crate) unique: bool,
}

/// Makes an index's entries from its table's rows.
#[derive(Clone, Debug)]
pub(crate) struct EntryMaker {
    pub(crate) oid: Oid,
    pub(crate) storage: RelationId,
    /// A duplicate is for the original table to refuse.
    pub(crate) is_of_mirror: bool,
    /// Until the build ends, the unique entry for a row's value may be another row's.
    pub(crate) is_building: bool,
    key: KeySchema,
    local: bool,
    indexed: IndexedValues,
    /// Of an inverted index: those of its columns that have tokens. A vector index has none.
    searched: Option<Vec<SearchedColumn>>,
    /// The positions of the indexed columns, if an entry has their values and nothing else.
    plain: Option<Vec<usize>>,
    /// Positions in the stored row.
    include: Vec<usize>,
    pub(crate) value_types: Vec<SqlType>,
    row_types: Vec<SqlType>,
    missing: Vec<Datum>,
    /// For each position of the stored row up to the last one that is read: whether it is read, and
    /// its width.
    read: Vec<(bool, Option<u8>)>,
}

/// The local indexes that a writer of a table maintains.
pub(crate) fn local_makers(
    state: &CatalogState,
    table: &Table,
    writer: Option<TransactionId>,
) -> Result<Vec<EntryMaker>> {
    makers(state, table, writer, |index| {
        // A write fails if the expression of a vector index does.
        let computes = index.is_vector() && index.computations().next().is_some();
        (index.has_entries() || is_inverted(index) || computes) && index.scope == IndexScope::Local
    })
}

/// The asynchronous indexes for which a writer must make sure that its rows can have entries: the
/// feed comes too late to refuse one.
pub(crate) fn checked_makers(
    state: &CatalogState,
    table: &Table,
    writer: Option<TransactionId>,
) -> Result<Vec<EntryMaker>> {
    makers(state, table, writer, |index| index.is_asynchronous() && may_refuse_rows(index))
}

/// Indexes that an open transaction has created or dropped count for that transaction alone.
fn makers(
    state: &CatalogState,
    table: &Table,
    writer: Option<TransactionId>,
    is_wanted: impl Fn(&Index) -> bool,
) -> Result<Vec<EntryMaker>> {
    let is_maintained = |index: &Index| {
        let is_retired = state
            .pending_tables(table.oid)
            .any(|own| Some(own.transaction) == writer && own.retired.contains(&index.oid));
        state.creator_of(index.storage).map_or(!is_retired, |creator| Some(creator) == writer)
    };
    state
        .indexes_of(table)
        .filter(|index| is_wanted(index) && is_maintained(index))
        .map(|index| EntryMaker::new(&with_pending_columns(state, table, index), index))
        .collect()
}

/// The table of an index that may read columns which its transaction has added and not yet
/// committed.
pub(crate) fn with_pending_columns<'t>(
    state: &CatalogState,
    table: &'t Table,
    index: &Index,
) -> Cow<'t, Table> {
    let pending = state
        .pending_tables(table.oid)
        .find(|own| Some(own.transaction) == state.creator_of(index.storage));
    match pending.and_then(|own| own.columns.as_ref()) {
        Some(columns) => Cow::Owned(Table { columns: columns.clone(), ..table.clone() }),
        None => Cow::Borrowed(table),
    }
}

impl EntryMaker {
    pub(crate) fn new(table: &Table, index: &Index) -> Result<Self> {
        let position = |attnum: i16| usize::try_from(attnum - 1).unwrap_or(0);
        let indexed = IndexedValues::new(table, index)?;
        // Tokens never answer without the row. Those of earlier formats have the columns anyway.
        let included =
            index.include.iter().filter(|_| !is_inverted(index) || index.key.columns.len() == 1);
        let include: Vec<usize> = included.map(|attnum| position(*attnum)).collect();
        // The feed of an asynchronous index begins again until the transaction that adds such a
        // column has committed.
        if indexed
            .positions()
            .chain(include.iter().copied())
            .any(|position| position >= table.columns.len())
        {
            return Err(WorkerError::UnknownIndex(index.oid));
        }
        let row_types = table.row_types();
        let value_types = std::iter::once(Scalar::Bytea.into())
            .chain(include.iter().map(|&position| row_types[position]))
            .chain(indexed.kept_types())
            .collect();
        let mut read = Vec::new();
        for position in indexed.positions().chain(include.iter().copied()) {
            read.extend(
                row_types[..=position].iter().skip(read.len()).map(|ty| (false, width_of(*ty))),
            );
            read[position].0 = true;
        }
        let (key, local) = match &index.scope {
            IndexScope::Local => (index.key.clone(), true),
            IndexScope::Global { partitioning, .. } => (partitioning.key.clone(), false),
        };
        let missing = table.missing_values();
        let searched = is_inverted(index)
            .then(|| searched_columns(table, index))
            .or_else(|| index.is_vector().then(Vec::new));
        let (oid, storage, is_of_mirror) = (index.oid, index.storage, table.is_mirror());
        Ok(Self {
            oid,
            storage,
            is_of_mirror,
            is_building: index.state == IndexState::Building,
            key,
            local,
            plain: indexed.plain_columns().filter(|_| searched.is_none() && include.is_empty()),
            indexed,
            searched,
            include,
            value_types,
            row_types,
            missing,
            read,
        })
    }

    /// The entry of a stored row; `None` for a row that a partial index does not have.
    pub(crate) fn entry(
        &self,
        partition: PartitionId,
        table_key: &[u8],
        row: &[u8],
    ) -> Result<Option<Entry>> {
        if self.is_plain() {
            let mut bytes = Vec::with_capacity(
                PARTITION_PREFIX + 12 * self.key.columns.len() + 2 * table_key.len() + 5,
            );
            let (key_len, unique) = self.write_plain(partition, table_key, row, &mut bytes)?;
            let mut value = Bytes::from(bytes);
            return Ok(Some(Entry { key: value.split_to(key_len), value, unique }));
        }
        let values = self.read(row)?;
        if !self.indexed.covers(&values)? {
            return Ok(None);
        }
        self.entry_of(partition, table_key, &values, &self.indexed.of(&values)?).map(Some)
    }

    /// The entry of a committed row in an asynchronous index. A row that can have none is left out,
    /// so that it does not stop the feed. Writers refuse such rows, so it is older than the index,
    /// whose creation then fails, or was written by an earlier release.
    pub(crate) fn fed_entry(&self, table_key: &[u8], row: &[u8]) -> Result<Option<Entry>> {
        /// The SQLSTATE classes of failures that say nothing about the row.
        const TRANSIENT: [&str; 4] = ["53", "57", "58", "XX"];
        // The partition is part of a local index's entries only.
        self.entry(PartitionId(0), table_key, row).or_else(|error| {
            let state = error.sqlstate();
            if TRANSIENT.iter().any(|class| state.as_str().starts_with(class)) {
                return Err(error);
            }
            tracing::warn!(index = %self.oid, %state, "an asynchronous index leaves out a row");
            Ok(None)
        })
    }

    /// The table's rows, of which it wants the columns that entries are made of.
    pub(crate) fn layout(&self) -> RowLayout {
        let read = self.read.iter().enumerate().filter(|(_, (is_read, _))| *is_read);
        let columns = read.map(|(position, _)| RowColumn::Stored(position)).collect();
        RowLayout { types: self.row_types.clone(), missing: self.missing.clone(), columns }
    }

    /// Whether [`Self::write_plain`] can make its entries.
    pub(crate) fn is_plain(&self) -> bool {
        self.plain.is_some()
    }

    /// Appends a row's entry, key and value, without copies in between. Returns the length of the
    /// key, and whether it is unique.
    pub(crate) fn write_plain(
        &self,
        partition: PartitionId,
        table_key: &[u8],
        row: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<(usize, bool)> {
        let (start, mut indexed) = (out.len(), SmallVec::<Datum, 3>::new());
        for &position in self.plain.iter().flatten() {
            let mut reader = RowReader::new(row)?;
            self.read[..position]
                .iter()
                .try_for_each(|(_, width)| reader.next_bytes(*width).map(drop))?;
            indexed.push(self.next_value(&mut reader, position)?);
        }
        let unique = self.write_key(partition, table_key, &indexed, out)?;
        let key_len = out.len() - start;
        encode_bytea_row(table_key, out);
        Ok((key_len, unique))
    }

    /// Returns whether the key is unique.
    fn write_key(
        &self,
        partition: PartitionId,
        table_key: &[u8],
        indexed: &[Datum],
        out: &mut Vec<u8>,
    ) -> Result<bool> {
        let unique = self.indexed.are_unique(indexed);
        if self.local {
            out.extend_from_slice(&partition_prefix(partition));
        }
        self.key.encode(indexed, out)?;
        if !unique {
            out.extend_from_slice(table_key);
        }
        Ok(unique)
    }

    #[inline]
    fn next_value(&self, reader: &mut RowReader<'_>, position: usize) -> Result<Datum> {
        let ty = self.row_types[position];
        Ok(match reader.next_field(ty)? {
            Some(field) => field.to_datum(ty)?,
            None => self.missing.get(position).cloned().unwrap_or(Datum::Null),
        })
    }

    /// The bytes of the value that a vector index has of a row. `Some(None)` for NULL, and `None`
    /// for a row that a partial index does not have.
    pub(crate) fn only_value<'r>(&self, row: &'r [u8]) -> Result<Option<Option<Cow<'r, [u8]>>>> {
        if self.indexed.is_one_column() {
            let mut reader = RowReader::new(row)?;
            let last =
                self.read.iter().try_fold(None, |_, (_, width)| reader.next_bytes(*width))?;
            if let Some(value) = last {
                return Ok(Some(value.map(Cow::Borrowed)));
            }
        }
        let values = self.read(row)?;
        if !self.indexed.covers(&values)? {
            return Ok(None);
        }
        Ok(Some(match self.indexed.originals(&values)?.pop() {
            Some(Datum::Bytea(vector)) => Some(Cow::Owned(vector.into())),
            Some(Datum::Text(bits)) => Some(Cow::Owned(bits.into())),
            _ => None,
        }))
    }

    /// Whether two rows are equal in the columns that their entries are made of.
    pub(crate) fn reads_the_same(&self, one: &[u8], other: &[u8]) -> Result<bool> {
        let (mut one, mut other) = (RowReader::new(one)?, RowReader::new(other)?);
        for &(is_read, width) in &self.read {
            let values = (one.next_bytes(width)?, other.next_bytes(width)?);
            if is_read && values.0 != values.1 {
                return Ok(false);
            }
        }
        Ok(true)
    }

    pub(crate) fn is_inverted(&self) -> bool {
        self.searched.is_some()
    }

    /// All entries of a stored row, in the order of their keys. Only an inverted index has several.
    pub(crate) fn entries(
        &self,
        partition: PartitionId,
        table_key: &[u8],
        row: &[u8],
    ) -> Result<Vec<Entry>> {
        let Some(searched) = &self.searched else {
            return Ok(self.entry(partition, table_key, row)?.into_iter().collect());
        };
        let values = self.read(row)?;
        if !self.indexed.covers(&values)? {
            return Ok(Vec::new());
        }
        tokens(searched, &self.indexed.of(&values)?)?
            .iter()
            .map(|token| self.entry_of(partition, table_key, &values, token))
            .collect()
    }

    fn entry_of(
        &self,
        partition: PartitionId,
        table_key: &[u8],
        values: &[Datum],
        indexed: &[Datum],
    ) -> Result<Entry> {
        let mut key = Vec::with_capacity(
            PARTITION_PREFIX + 10 * (indexed.len() + self.value_types.len()) + 2 * table_key.len(),
        );
        let unique = self.write_key(partition, table_key, indexed, &mut key)?;
        let included = self.include.iter().map(|&position| values[position].clone());
        let fields: SmallVec<Datum, 2> =
            std::iter::once(Datum::Bytea(Bytes::copy_from_slice(table_key)))
                .chain(included)
                .chain(self.indexed.kept(values)?)
                .collect();
        let key_len = key.len();
        encode_row(&self.value_types, &fields, &mut key)?;
        let mut value = Bytes::from(key);
        Ok(Entry { key: value.split_to(key_len), value, unique })
    }

    /// The values of the row's first columns; those that nobody wants are NULL.
    fn read(&self, row: &[u8]) -> Result<Vec<Datum>> {
        let mut reader = RowReader::new(row)?;
        let mut values = vec![Datum::Null; self.read.len()];
        for (position, value) in values.iter_mut().enumerate() {
            if let (false, width) = self.read[position] {
                reader.next_bytes(width)?;
                continue;
            }
            *value = self.next_value(&mut reader, position)?;
        }
        Ok(values)
    }
}

/// The table key in an entry's value.
pub(crate) fn table_key(value: &[u8]) -> Result<Bytes> {
    stored_key(value).map(Bytes::copy_from_slice)
}

/// The table key in an entry's value, without a copy.
pub(crate) fn stored_key(entry: &[u8]) -> Result<&[u8]> {
    match RowReader::new(entry)?.next_field(Scalar::Bytea.into())? {
        Some(StoredField::Bytea(key)) => Ok(key),
        _ => Err(RowError::Malformed("index entry without a table key").into()),
    }
}
