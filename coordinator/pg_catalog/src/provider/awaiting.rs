//! Tables that await their first declarative partition.
//!
//! A table with a plain PARTITION BY stores rows until it gets a partition. Tools that add
//! partitions expect `relkind = 'p'`, but pg_dump copies no rows of such a relation. So it is shown
//! as partitioned exactly when the statement's snapshot has no rows in it.

use std::time::Duration;

use batch::context::StatementContext;
use batch::system::Sought;
use bytes::Bytes;
use catalog::objects::Table;
use common::ids::Oid;
use futures::future::join_all;
use rpc::reads::{ReadOrder, ReadRequest, ReadResponse, ReadSource, Span, SpanEnd};
use rpc::worker_api::PartitionRef;
use schema::built_in::definitions::SystemRelation;
use schema::storage_parameters::{OF_TABLES, value};

use crate::provider::narrowing;

/// The tables that are looked into at once.
const CONCURRENT_MAX: usize = 32;
/// The catalog stays readable without the workers. A table that cannot be read may have rows.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// Those that the sought rows of a system relation depend on, in order.
pub(super) async fn tables(
    relation: &SystemRelation,
    statement: &StatementContext,
    sought: &[Sought<'_>],
) -> Vec<Oid> {
    let state = &statement.catalog;
    if !matches!(relation.name, "pg_class" | "pg_partitioned_table")
        || state.partitionable_tables().next().is_none()
    {
        return Vec::new();
    }
    let mut tables: Vec<&Table> = match narrowing::relations(relation, state, sought) {
        Some(only) => only.iter().filter_map(|oid| state.table_ref(*oid)).collect(),
        None => state.partitionable_tables().map(AsRef::as_ref).collect(),
    };
    // PARTITION BY must say all that a dump has to restore.
    tables.retain(|table| {
        table.partition_key.is_some()
            && !table.is_declaratively_partitioned()
            && OF_TABLES.iter().all(|name| value(&table.options, name).is_none())
            && state.children(table.oid).next().is_none()
            && !state
                .tables_mentioning(table.oid)
                .any(|other| other.colocated_with == Some(table.oid))
    });
    let mut found = Vec::new();
    for chunk in tables.chunks(CONCURRENT_MAX) {
        let reads: Vec<_> = chunk.iter().map(|table| if_empty(statement, table)).collect();
        let Ok(empty) = tokio::time::timeout(WAIT_MAX, join_all(reads)).await else { break };
        found.extend(empty.into_iter().flatten());
    }
    found.sort_unstable();
    found
}

/// The oid of a table that has not been split, and is known to have no row.
async fn if_empty(statement: &StatementContext, table: &Table) -> Option<Oid> {
    let map = statement.catalog.partition_map(table.storage)?;
    let [only] = map.partitions.as_slice() else { return None };
    let partition = PartitionRef { id: only.id, epoch: only.epoch, shard: only.shard };
    let request = ReadRequest {
        context: statement.read.at_group(only.group),
        relation: table.storage,
        source: ReadSource::Relation,
        lookups: vec![vec![Span { partition, lo: Bytes::new(), end: SpanEnd::Open }]],
        order: ReadOrder::default(),
        limit: Some(1),
        rows_max: 1,
        bytes_max: 1,
        rows_of: None,
        nearest: None,
    };
    let leader = statement.directory.leader(only.group).ok()?;
    let ReadResponse::Found(hits) = leader.read(request).await.ok()? else { return None };
    hits.iter().all(Vec::is_empty).then_some(table.oid)
}
