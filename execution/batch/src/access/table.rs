//! The provider of a table: which partitions a scan reads, and the leaf for it.

use std::sync::Arc;
use telemetry::tally::{self, Use};

use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use async_trait::async_trait;
use catalog::objects::{PartitionMap, Partitioning, Table};
use common::error::Report;
use common::ids::Oid;
use common::row::{ROW_KEY, ROW_VERSION, ROW_XMIN};
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use datafusion::catalog::{Session, TableProvider};
use datafusion::datasource::provider_as_source;
use datafusion::error::{DataFusionError, Result};
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableSource, TableType};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::empty::EmptyExec;
use partition::bounds::Bounds;
use rpc::worker_api::ReadAt;

use crate::access::constraints::Constraints;
use crate::access::division::{Division, divide};
use crate::access::paths::{self, Access};
use crate::access::{bounds, partition_pruning};
use crate::context::StatementContext;
use crate::distributed::layout::{Layout, streams};
use crate::distributed::scatter::ScatterExec;
use crate::errors::raise;
use crate::exec::scan::{BucketOrder, ScanExec};
use crate::scan::{
    AccessPath, MergeColumn, ScanBounds, ScanColumn, ScanPiece, ScanSpec, TableSize,
};
use crate::statistics::PlanStatistics;

/// A table in a plan.
#[derive(Debug)]
pub struct PartitaTable {
    oid: Oid,
    schema: SchemaRef,
    /// For each column of the schema but the hidden ones: its position in the stored row, and its
    /// type.
    columns: Vec<(usize, SqlType)>,
}

impl PartitaTable {
    /// The table as plans name it.
    pub fn source(table: &Table) -> Arc<dyn TableSource> {
        provider_as_source(Arc::new(Self::new(table)))
    }

    pub(crate) fn new(table: &Table) -> Self {
        let mut fields = Vec::new();
        let mut columns = Vec::new();
        for column in table.visible_columns() {
            fields.push(Field::new(&column.name, column.ty.arrow(), true));
            columns.push((usize::try_from(column.attnum - 1).unwrap_or(0), column.ty));
        }
        fields.push(Field::new(ROW_KEY, DataType::Binary, false));
        fields.push(Field::new(ROW_VERSION, DataType::UInt64, false));
        fields.push(Field::new(ROW_XMIN, DataType::UInt32, false));
        Self { oid: table.oid, schema: Arc::new(Schema::new(fields)), columns }
    }

    /// The table.
    pub fn oid(&self) -> Oid {
        self.oid
    }

    fn type_of(&self, name: &str) -> Option<SqlType> {
        let at = self.schema.index_of(name).ok()?;
        Some(self.columns.get(at)?.1)
    }

    fn bounds(&self, constraints: &Constraints) -> Vec<ScanBounds> {
        let columns = self.schema.fields().iter().zip(&self.columns);
        let of_column = columns.filter_map(|(field, (stored, ty))| {
            bounds::of(*stored, *ty, constraints.get(field.name())?)
        });
        of_column.collect()
    }

    fn scan_column(&self, at: usize) -> ScanColumn {
        match self.columns.get(at) {
            Some((stored, _)) => ScanColumn::Stored(*stored),
            None if at == self.columns.len() => ScanColumn::RowKey,
            None if at == self.columns.len() + 1 => ScanColumn::RowVersion,
            None => ScanColumn::RowXmin,
        }
    }
}

#[async_trait]
impl TableProvider for PartitaTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(
        &self,
        filters: &[&Expr],
    ) -> Result<Vec<TableProviderFilterPushDown>> {
        // Filters choose partitions and blocks here; the rows are filtered above.
        Ok(vec![TableProviderFilterPushDown::Inexact; filters.len()])
    }

    async fn scan(
        &self,
        state: &dyn Session,
        projection: Option<&[usize]>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let statement = state.config().get_extension::<StatementContext>().ok_or_else(|| {
            DataFusionError::Internal("a table is planned outside of a statement".into())
        })?;
        let table = statement.catalog.table(self.oid).ok_or_else(|| {
            DataFusionError::Internal(format!(
                "table {} is gone from the statement's catalog",
                self.oid
            ))
        })?;
        let wanted: Vec<usize> =
            projection.map_or_else(|| (0..self.schema.fields().len()).collect(), <[usize]>::to_vec);
        let schema = Arc::new(self.schema.project(&wanted)?);
        let columns: Vec<ScanColumn> = wanted.iter().map(|at| self.scan_column(*at)).collect();
        let constraints = Constraints::of(filters, |name| self.type_of(name));
        if partition_pruning::is_left_out(&statement.catalog, &table, &constraints) {
            return Ok(Arc::new(EmptyExec::new(schema)));
        }
        let limit = if filters.is_empty() { limit } else { None };
        let is_upgraded = statement.catalog.is_upgraded();
        let planned = PlanStatistics::of(state.config_options())?;
        let streams = planned.all.streams(&statement, &table);
        // A count of sieved rows would reveal the values that a policy or a view hides.
        let hides = planned.has_barriers || statement.catalog.row_security(self.oid).is_enabled;
        let size = match planned.joins.large_rows {
            _ if streams == 1 || hides => TableSize::Small,
            0 => TableSize::Huge,
            _ => TableSize::Large,
        };
        let rows = (limit, if is_upgraded { self.bounds(&constraints) } else { Vec::new() }, size);
        let (table, map, bounds) = match retired_layout(&statement, &table).map_err(raise)? {
            Some(_) if columns.contains(&ScanColumn::RowKey) => {
                return Err(raise(repartitioned(&table.name)));
            }
            Some((retired, map)) => {
                let lowers = map.partitions.iter().skip(1).map(|it| it.lower.clone()).collect();
                (retired, Arc::new(map), Arc::new(Bounds::new(lowers)))
            }
            None => {
                let (map, bounds) = statement
                    .catalog
                    .partition_map(table.storage)
                    .zip(statement.catalog.bounds(table.storage))
                    .ok_or_else(|| DataFusionError::Internal("a relation without a map".into()))?;
                (table, map, bounds)
            }
        };
        let access = paths::by_table_key(&table, (&map, &bounds), &constraints).map_err(raise)?;
        let streams = planned.divides.then_some(if limit.is_some() { 1 } else { streams });
        let stored = (&*table, &*map, &*bounds);
        let division = divide((&statement, planned), stored, &access.groups, streams).await;
        Ok(plan(&statement, stored, (access, division), columns, schema, rows))
    }
}

/// The table as it was stored at the statement's snapshot, if it has got another key space since.
fn retired_layout(
    statement: &StatementContext,
    table: &Table,
) -> Result<Option<(Arc<Table>, PartitionMap)>, Report> {
    let (ReadAt::Snapshot(at), Some(map)) =
        (statement.read.at, statement.catalog.partition_map(table.storage))
    else {
        return Ok(None);
    };
    if !map.is_newer_than(at) {
        return Ok(None);
    }
    let origin = map.origin_at(at).filter(|origin| !origin.map.is_newer_than(at));
    let origin = origin.ok_or_else(|| repartitioned(&table.name))?;
    // What the transaction has written since then may not be there.
    if statement.read.own.as_ref().is_some_and(|own| own.writes.up_to >= origin.complete_from) {
        return Err(repartitioned(&table.name));
    }
    let retired = Table {
        storage: origin.map.relation,
        partitioning: origin.partitioning.clone(),
        indexes: Vec::new(),
        ..table.clone()
    };
    Ok(Some((Arc::new(retired), origin.map.clone())))
}

/// The error of a transaction that cannot go on with a table because its storage was replaced.
pub fn repartitioned(table: &str) -> Report {
    Report::new(
        SqlState::SERIALIZATION_FAILURE,
        format!(
            "could not serialize access because table \"{table}\" was repartitioned or rewritten"
        ),
    )
    .with_hint("The transaction might succeed if retried.")
}

fn plan(
    statement: &Arc<StatementContext>,
    (table, map, partitions): (&Table, &PartitionMap, &Bounds),
    (path, division): (Access, Division),
    columns: Vec<ScanColumn>,
    schema: SchemaRef,
    (limit, bounds, size): (Option<usize>, Vec<ScanBounds>, TableSize),
) -> Arc<dyn ExecutionPlan> {
    count_scan(statement, table, &path);
    let route = Arc::new(path.route);
    let (slots, targets, streams) = streams(&path.groups, (map, partitions), &division.cuts);
    if streams.is_empty() {
        return Arc::new(EmptyExec::new(schema));
    }
    let positions = (slots.into(), targets.into());
    let layout = Layout::of_scan(table, map, &columns).filter(|_| division.follows_layout);
    let spec = ScanSpec {
        table: table.oid,
        storage: table.storage,
        access: AccessPath::Table,
        streams,
        row_types: table.row_types(),
        missing: table.missing_values(),
        columns,
        reverse: false,
        merge: Vec::new(),
        limit,
        bounds,
        size,
        join_keys: Vec::new(),
    };

    let columns = key_order(&table.partitioning, table, &spec);
    let leaf = match table.partitioning.key.hash_columns {
        0 => in_key_order(spec, schema, columns),
        _ if path.is_one_hash => in_key_order(spec, schema, columns),
        _ => {
            let buckets = BucketOrder { columns, buckets: table.partitioning.key.hash_buckets };
            ScanExec::new(Arc::new(spec), schema).in_buckets(Some(Arc::new(buckets)))
        }
    };
    let copies = match map.partitions.as_slice() {
        [only] if table.is_reference() => Some(AccessPath::Copy {
            owner: only.group,
            is_known: statement.read.at_group(only.group).is_known,
        }),
        _ => None,
    };
    Arc::new(ScatterExec::new(Arc::new(leaf), positions, layout, vec![route]).with_copies(copies))
}

/// The groups count the rows.
fn count_scan(statement: &StatementContext, table: &Table, access: &Access) {
    let (pieces, bounds) = (
        || access.groups.iter().flat_map(|group| &group.pieces),
        statement.catalog.bounds(table.storage),
    );
    let is_whole = |piece: &ScanPiece| bounds.as_ref().is_some_and(|it| piece.is_all_of(it));
    let kind = if pieces().all(is_whole) { Use::Scan } else { Use::Key };
    tally::count(table.oid.0, kind, 1, 0);
    tally::touch(pieces().map(|piece| piece.partition.id.0));
    telemetry::sample::reach(access.groups.iter().map(|group| group.group.0));
}

/// A scan whose streams are in the order of these columns.
fn in_key_order(spec: ScanSpec, schema: SchemaRef, columns: Vec<MergeColumn>) -> ScanExec {
    let order = ScanSpec { merge: columns, ..spec.clone() }.merge_order(&schema);
    ScanExec::in_order(Arc::new(spec), schema, order)
}

/// The order of the table's rows, apart from their hash values, as far as the scan gives the
/// columns.
fn key_order(partitioning: &Partitioning, table: &Table, spec: &ScanSpec) -> Vec<MergeColumn> {
    let mut keys = Vec::new();
    for (attnum, column) in partitioning.key_columns.iter().zip(&partitioning.key.columns) {
        let stored = usize::try_from(attnum - 1).ok();
        let position = spec
            .columns
            .iter()
            .position(|c| stored.is_some_and(|stored| *c == ScanColumn::Stored(stored)));
        let (Some(position), Some(ty)) = (position, table.column(*attnum).map(|c| c.ty)) else {
            break;
        };
        if !sorts_as_stored(ty) {
            break;
        }
        keys.push(MergeColumn {
            position,
            descending: column.descending,
            nulls_first: column.nulls_first,
        });
    }
    keys
}

/// Whether the keys' order of a type is that of its columns in batches, without a sort key in
/// between.
fn sorts_as_stored(ty: SqlType) -> bool {
    let plain = matches!(
        ty.scalar,
        Scalar::Bool
            | Scalar::Int2
            | Scalar::Int4
            | Scalar::Int8
            | Scalar::Text
            | Scalar::Varchar
            | Scalar::Bytea
            | Scalar::Uuid
            | Scalar::Date
            | Scalar::Time
            | Scalar::Timestamp
            | Scalar::Timestamptz
    );
    plain && !ty.is_array
}
