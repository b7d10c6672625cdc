//! The entries of synchronous global indexes, which a coordinator writes together with their rows.

use std::sync::Arc;

use batch::row_expression::RowExpression;
use batch::stored_expression::IndexedValues;
use binder::schema::NoCatalog;
use bytes::Bytes;
use catalog::objects::{
    Column, Index, IndexScope, IndexState, Maintenance, PartitionMap, RowComputation, Table,
};
use catalog::state::CatalogState;
use common::datum::Datum;
use common::definitions::Stored;
use common::error::{Report, SqlError};
use common::row::{self, Field, RowReader};
use common::types::{Scalar, SqlType};
use functions::context::SessionSettings;
use functions::typed_expr::TypedExpr;
use partition::bounds::Bounds;
use printer::Printer;
use rpc::worker_api::Precondition;

use crate::routine_signatures;
use crate::target_table::position;
use crate::write_set::Destination;

/// A synchronous global index: its entries are written with the row.
pub struct SyncIndex {
    pub index: Arc<Index>,
    pub map: Arc<PartitionMap>,
    pub bounds: Arc<Bounds>,
    indexed: IndexedValues,
    /// Positions of the included columns in the stored row.
    include: Vec<usize>,
    /// Types of the entry's value: the table key, then the included columns.
    value_types: Vec<SqlType>,
    /// Whether rows that the build has not compared yet may have the same unique value.
    may_have_duplicates: bool,
}

/// An entry of a synchronous global index.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct IndexEntry {
    pub key: Bytes,
    pub value: Bytes,
    /// Whether no other row may have it.
    pub is_unique: bool,
}

impl IndexEntry {
    /// What must hold of its key when it is written.
    pub fn precondition(&self) -> Precondition {
        if self.is_unique { Precondition::Absent } else { Precondition::None }
    }
}

impl SyncIndex {
    /// All of a table.
    pub(crate) fn all_of(
        state: &CatalogState,
        table: &Table,
        settings: &SessionSettings,
    ) -> Result<Vec<Self>, Report> {
        let is_one = |index: &&Arc<Index>| {
            matches!(index.scope, IndexScope::Global { maintenance: Maintenance::Sync, .. })
        };
        state
            .indexes_of(table)
            .filter(is_one)
            .map(|index| Self::new(state, index, table, settings))
            .collect()
    }

    /// Collects what writing entries needs.
    pub fn new(
        state: &CatalogState,
        index: &Arc<Index>,
        table: &Table,
        settings: &SessionSettings,
    ) -> Result<Self, Report> {
        let missing_map =
            || Report::internal(format!("index \"{}\" has no partition map", index.name));
        let include: Vec<usize> = index.include.iter().map(|a| position(*a)).collect();
        let mut value_types = vec![Scalar::Bytea.into()];
        value_types.extend(include.iter().map(|&at| table.columns[at].ty));
        let indexed = indexed_values(table, index, settings)?;
        value_types.extend(indexed.kept_types());
        Ok(Self {
            map: state.partition_map(index.storage).ok_or_else(missing_map)?,
            bounds: state.bounds(index.storage).ok_or_else(missing_map)?,
            indexed,
            include,
            value_types,
            may_have_duplicates: index.state == IndexState::Building && state.is_upgraded(),
            index: Arc::clone(index),
        })
    }

    /// Where the index's entries go.
    pub fn destination(&self) -> Destination<'_> {
        Destination {
            relation: self.index.storage,
            map: &self.map,
            bounds: &self.bounds,
            constraint: Some(self.index.oid),
        }
    }

    /// What must hold of a row's `entry` when it is removed or replaced.
    pub(crate) fn ownership(&self, entry: &IndexEntry, row_key: &[u8]) -> Precondition {
        if entry.is_unique && self.may_have_duplicates {
            Precondition::entry_of(row_key)
        } else {
            Precondition::None
        }
    }

    /// Whether two forms of a row certainly have the same entry, if they have one key.
    pub(crate) fn reads_the_same(&self, old: &[Datum], new: &[Datum]) -> bool {
        self.positions().all(|at| old[at].is_identical(&new[at]))
    }

    /// The positions in the stored row that an entry is made of.
    pub(crate) fn positions(&self) -> impl Iterator<Item = usize> {
        self.indexed.positions().chain(self.include.iter().copied())
    }

    /// The entry of a stored row; `None` for a row that a partial index does not have.
    pub fn entry(&self, stored: &[Datum], table_key: &Bytes) -> Result<Option<IndexEntry>, Report> {
        if !self.indexed.covers(stored)? {
            return Ok(None);
        }
        let values = self.indexed.of(stored)?;
        let is_unique = self.indexed.are_unique(&values);
        let key_schema = match &self.index.scope {
            IndexScope::Global { partitioning, .. } => &partitioning.key,
            IndexScope::Local => &self.index.key,
        };
        let mut key = Vec::with_capacity(48);
        key_schema.encode(&values, &mut key).map_err(|e| e.report())?;
        if !is_unique {
            key.extend_from_slice(table_key);
        }
        let mut value = vec![Datum::Bytea(table_key.clone())];
        value.extend(self.include.iter().map(|&at| stored[at].clone()));
        value.extend(self.indexed.kept(stored)?);
        let mut out = Vec::with_capacity(32);
        row::encode_row(&self.value_types, &value, &mut out).map_err(|e| e.report())?;
        Ok(Some(IndexEntry { key: key.into(), value: out.into(), is_unique }))
    }
}

/// The columns of a stored row as the expressions of indexes name them.
pub fn stored_columns(columns: &[Column]) -> Vec<compiler::NamedColumn> {
    // What has no name cannot be named.
    let name = |column: &Column| {
        if column.dropped || column.hidden {
            format!("\u{1}{}", column.attnum)
        } else {
            column.name.clone()
        }
    };
    columns.iter().map(|column| (name(column), column.ty, column.collation)).collect()
}

/// What an index takes from rows, also where it calls user-defined functions.
pub fn indexed_values(
    table: &Table,
    index: &Index,
    settings: &SessionSettings,
) -> Result<IndexedValues, Report> {
    IndexedValues::bound_by(table, index, |computation| {
        let reader = compiler::for_shared_definition(settings);
        let bound = bind_computation(table, computation, &reader)?;
        RowExpression::compile(
            &bound.expr,
            &[("t", &table.row_types())],
            &[],
            computation.ty,
            settings,
        )
    })
}

/// An index's expression or predicate over the stored row, bound from its text.
pub fn bind_computation(
    table: &Table,
    computation: &RowComputation,
    settings: &SessionSettings,
) -> Result<TypedExpr, Report> {
    let (columns, reader) = (stored_columns(&table.columns), settings.for_definition());
    compiler::bind_stored(&computation.definition, &columns, computation.ty, &reader)
        .map_err(|e| e.report())
}

/// The table key in the value of an index entry.
pub fn table_key(value: &[u8]) -> Result<Bytes, Report> {
    match RowReader::new(value)
        .and_then(|mut reader| reader.next_field(Scalar::Bytea.into()))
        .map_err(|e| e.report())?
    {
        Some(Field::Bytea(key)) => Ok(Bytes::copy_from_slice(key)),
        _ => Err(Report::internal("an index entry has no table key")),
    }
}

/// An expression of an index as errors show it: in parentheses, unless it is a column or a call.
pub fn index_expression_text(state: &CatalogState, table: &Table, stored: &Stored) -> String {
    let mut settings = SessionSettings {
        types: Arc::clone(state.user_types()),
        search_path: ["public".to_owned()].into(),
        ..SessionSettings::default()
    };
    if stored
        .named()
        .into_iter()
        .any(|oid| state.routine(oid).is_some() || state.operator(oid).is_some())
    {
        settings.routines = Arc::new(routine_signatures::all(state));
    }
    let columns: Vec<_> = table.visible_columns().map(Column::named).collect();
    let shown = Printer::new(&NoCatalog, &settings, true).stored(
        stored,
        &compiler::one_row_of(&columns),
        None,
    );
    if shown.is_name_or_call { shown.text } else { format!("({})", shown.text) }
}
