//! Builds the catalog object and the partition map of an index from its draft.

use bytes::Bytes;
use catalog::objects::{
    Index, IndexColumn, IndexScope, IndexState, Maintenance, PartitionMap, PartitionMethod,
    PartitionPolicy, Partitioning, RowComputation, Table,
};
use catalog::placement;
use common::error::Report;
use common::sqlstate::SqlState;
use partition::hash::{buckets_for, buckets_to_grow};
use partition::key::{KeyColumn, KeySchema};
use schema::storage_parameters::IndexShape;
use syntax::table::partition_clause::{Method, PartitionClause};

use crate::definition::index_keys::{KeyUse, assign_classes, key_columns};
use crate::definition::partition_policy;
use crate::definition::split_points::{hash_lowers, partition_columns, range_lowers};
use crate::definition::table_builder::TableBuilder;
use crate::expression::index_expression::{bound_again, index_column_name};

impl TableBuilder<'_> {
    /// An index with its map, if it has one of its own.
    pub(crate) fn index(
        &mut self,
        table: &Table,
        mut draft: IndexDraft<'_>,
    ) -> Result<(Index, Option<PartitionMap>), Report> {
        let mut computations = draft
            .columns
            .iter()
            .filter_map(|column| column.expression.as_ref())
            .chain(&draft.predicate);
        let is_definition =
            draft.local && computations.any(|computation| computation.calls_routines);
        let has_entries =
            !is_definition && (draft.is_ordered || Index::has_entries_by(draft.method.as_deref()));
        if has_entries && !draft.is_ordered {
            let usage = KeyUse {
                method: draft.method.as_deref(),
                is_range_partitioned: draft.clause.is_some_and(|by| by.method == Method::Range),
            };
            assign_classes(self.state, self.settings, table, &mut draft.columns, usage)?;
        }
        let key_columns =
            if has_entries { key_columns(table, &draft.columns)? } else { Vec::new() };
        let key = KeySchema {
            columns: key_columns.clone(),
            hash_columns: 0,
            hash_buckets: 0,
            salts: Vec::new(),
        };
        let storage = self.ids.relation()?;
        let (scope, map) = if draft.local {
            (IndexScope::Local, None)
        } else {
            let (partitioning, lowers) = self.index_partitioning(table, &draft, &key_columns)?;
            let position = if lowers.len() == 1 && table.partitioning.is_unasked() {
                placement::place_at_home
            } else {
                placement::place
            };
            let home = self.state.placement_of(table);
            let map = position(self.state, home, storage, &lowers, self.ids.run(lowers.len())?)?;
            (IndexScope::Global { partitioning, maintenance: draft.maintenance }, Some(map))
        };
        let index = Index {
            oid: self.ids.oid()?,
            schema: table.schema,
            name: draft.name,
            table: table.oid,
            storage,
            columns: draft.columns,
            include: draft.include,
            key,
            unique: draft.unique,
            scope,
            state: draft.state,
            options: draft.options,
            predicate: draft.predicate,
            nulls_not_distinct: draft.nulls_not_distinct,
            method: draft.method,
            damage: None,
            is_ordered: draft.is_ordered,
        };
        Ok((index, map))
    }

    /// A global index is hashed on its columns, in as many partitions as its table, unless its
    /// clause says otherwise.
    fn index_partitioning(
        &self,
        table: &Table,
        draft: &IndexDraft<'_>,
        columns: &[KeyColumn],
    ) -> Result<(Partitioning, Vec<Bytes>), Report> {
        let attnums: Vec<i16> = draft.columns.iter().map(|c| c.attnum).collect();
        let count = self.state.partition_map(table.storage).map_or(1, |m| m.partitions.len());
        let given = partition_policy::given(&draft.options)?;
        let follows =
            draft.partitions.is_none() && table.partitioning.policy != PartitionPolicy::Fixed;
        let policy = given.unwrap_or(if follows {
            PartitionPolicy::Dynamic
        } else {
            PartitionPolicy::Fixed
        });
        let count = draft
            .partitions
            .or(partition_policy::first_partitions(given, self.state))
            .unwrap_or_else(|| u32::try_from(count).unwrap_or(1));
        let hash_buckets = if given.is_some_and(|given| given != PartitionPolicy::Fixed) {
            buckets_to_grow(count)
        } else {
            buckets_for(count)
        };
        let (method, hashed) = match draft.clause {
            Some(clause) if clause.method == Method::Range => (PartitionMethod::Range, 0),
            Some(clause) => {
                let named = partition_columns(&table.columns, &clause.columns)?;
                if !attnums.starts_with(&named) {
                    return Err(Report::new(
                        SqlState::INVALID_TABLE_DEFINITION,
                        "an index is partitioned by its first columns",
                    ));
                }
                (PartitionMethod::Hash, named.len())
            }
            None => (PartitionMethod::Hash, attnums.len()),
        };
        let key = KeySchema {
            columns: columns.to_vec(),
            hash_columns: hashed,
            hash_buckets,
            salts: Vec::new(),
        };
        let lowers = match draft.clause {
            Some(clause) if method == PartitionMethod::Range => {
                range_lowers(&key, &clause.columns, &clause.splits, self.state, self.settings)?
            }
            _ => hash_lowers(count),
        };
        let partition_columns =
            if hashed > 0 { attnums[..hashed].to_vec() } else { attnums.clone() };
        Ok((
            Partitioning { method, policy, columns: partition_columns, key_columns: attnums, key },
            lowers,
        ))
    }
}

/// An index as written.
pub(crate) struct IndexDraft<'a> {
    pub(crate) name: String,
    pub(crate) columns: Vec<IndexColumn>,
    pub(crate) include: Vec<i16>,
    pub(crate) unique: bool,
    pub(crate) local: bool,
    pub(crate) maintenance: Maintenance,
    pub(crate) partitions: Option<u32>,
    pub(crate) clause: Option<&'a PartitionClause>,
    pub(crate) state: IndexState,
    pub(crate) options: Vec<(String, String)>,
    pub(crate) predicate: Option<RowComputation>,
    pub(crate) nulls_not_distinct: bool,
    pub(crate) method: Option<String>,
    pub(crate) is_ordered: bool,
}

/// The same index over a table that has copies of the columns.
pub(crate) fn copied_index<'a>(
    index: &Index,
    from: &Table,
    to: &Table,
    builder: &mut TableBuilder<'_>,
) -> Result<IndexDraft<'a>, Report> {
    let position = |attnum: i16| {
        let name = from.column(attnum).map(|column| column.name.as_str()).unwrap_or_default();
        let copy = to.column_named(name).map(|column| column.attnum);
        copy.ok_or_else(|| Report::internal(format!("column \"{name}\" was not copied")))
    };
    let mut copy = bound_again(index, &to.columns, builder.settings)?;
    let mut plain = copy.columns.iter_mut().filter(|column| column.expression.is_none());
    plain.try_for_each(|column| position(column.attnum).map(|attnum| column.attnum = attnum))?;
    let shown: Vec<String> =
        copy.columns.iter().filter_map(|column| index_column_name(to, column)).collect();
    let name =
        builder.constraint_name(None, &shown.iter().map(String::as_str).collect::<Vec<_>>(), "idx");
    let shape = IndexShape { columns: &copy.columns, unique: index.unique, has_entries: true };
    let can_be_local = shape.can_be_local(to, builder.state.partition_map(to.storage).as_deref());
    let maintenance = match &index.scope {
        IndexScope::Local => Maintenance::Sync,
        IndexScope::Global { maintenance, .. } => *maintenance,
    };
    Ok(IndexDraft {
        name,
        include: index.include.iter().map(|attnum| position(*attnum)).collect::<Result<_, _>>()?,
        unique: index.unique,
        local: matches!(index.scope, IndexScope::Local) && can_be_local,
        maintenance,
        partitions: None,
        clause: None,
        state: IndexState::Ready,
        options: copy.options,
        columns: copy.columns,
        predicate: copy.predicate,
        nulls_not_distinct: index.nulls_not_distinct,
        method: copy.method,
        is_ordered: copy.is_ordered,
    })
}
