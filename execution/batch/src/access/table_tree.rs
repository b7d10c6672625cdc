//! A table that others inherit from, partitions too: its name means the rows of all of them.
//!
//! In a logical plan it is one leaf, however many tables there are, so that planning costs the
//! same. Its operators are made when the filters are known: a union of one scan for each table that
//! may have rows for them, with the columns that the named table has itself, found by their names.
//! Whatever stands above finds the row's key and version, and the oid of its own table, as further
//! columns.

use std::sync::Arc;

use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use async_trait::async_trait;
use catalog::objects::Table;
use common::error::Report;
use common::ids::Oid;
use common::row::{ROW_KEY, ROW_VERSION, ROW_XMIN, TABLE_OID};
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::datasource::provider_as_source;
use datafusion::error::{DataFusionError, Result};
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableSource, TableType};
use datafusion::physical_expr::expressions::{Column, Literal};
use datafusion::physical_expr::{PhysicalExpr, create_physical_expr};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::empty::EmptyExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::union::UnionExec;
use functions::evaluation::chains::conjunction;
use rpc::worker_api::ReadAt;

use crate::access::constraints::Constraints;
use crate::access::partition_pruning;
use crate::access::table::PartitaTable;
use crate::context::{Reader, StatementContext};
use crate::optimizer::short_circuit;

/// See the module.
#[derive(Debug)]
pub struct TableTree {
    oid: Oid,
    schema: SchemaRef,
    /// Of the columns before the hidden ones.
    types: Vec<SqlType>,
}

impl TableTree {
    /// The table and those that inherit from it, as plans name them.
    pub fn source(table: &Table) -> Arc<dyn TableSource> {
        let columns = table.visible_columns();
        let mut fields: Vec<Field> =
            columns.map(|column| Field::new(&column.name, column.ty.arrow(), true)).collect();
        fields.push(Field::new(ROW_KEY, DataType::Binary, false));
        fields.push(Field::new(ROW_VERSION, DataType::UInt64, false));
        fields.push(Field::new(ROW_XMIN, DataType::UInt32, false));
        fields.push(Field::new(TABLE_OID, SqlType::from(Scalar::Oid).arrow(), false));
        let types = table.visible_columns().map(|column| column.ty).collect();
        provider_as_source(Arc::new(Self {
            oid: table.oid,

            schema: Arc::new(Schema::new(fields)),
            types,
        }))
    }

    fn type_of(&self, name: &str) -> Option<SqlType> {
        self.types.get(self.schema.index_of(name).ok()?).copied()
    }

    /// The rows of one of the tables, with the columns at `read`.
    async fn member(
        &self,
        state: &dyn Session,
        table: &Table,
        read: &[usize],
        asked: &ScanRequest<'_>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let provider = PartitaTable::new(table);
        let own = provider.schema();
        let stored = read.iter().filter(|at| self.schema.field(**at).name() != TABLE_OID);
        let positions = stored
            .map(|at| Ok(own.index_of(self.schema.field(*at).name())?))
            .collect::<Result<Vec<usize>>>()?;
        let scan = provider.scan(state, Some(&positions), asked.filters, asked.limit).await?;
        if positions.len() == read.len() {
            return Ok(scan);
        }
        let mut appended = 0;
        let outputs = read.iter().map(|at| {
            let name = self.schema.field(*at).name();
            let expr: Arc<dyn PhysicalExpr> = if name == TABLE_OID {
                Arc::new(Literal::new(ScalarValue::UInt32(Some(table.oid.0))))
            } else {
                appended += 1;
                Arc::new(Column::new(name, appended - 1))
            };
            (expr, name.clone())
        });
        let outputs: Vec<_> = outputs.collect();
        Ok(Arc::new(ProjectionExec::try_new(outputs, scan)?))
    }
}

/// What a query wants of each of the tables.
struct ScanRequest<'a> {
    /// Those that the tables can answer: none is about [`TABLE_OID`].
    filters: &'a [Expr],
    limit: Option<usize>,
}

#[async_trait]
impl TableProvider for TableTree {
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
        // Each table's rows are filtered beside them.
        Ok(vec![TableProviderFilterPushDown::Exact; filters.len()])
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
        refuse_older_snapshot(&statement.reader(), &table)?;
        let wanted: Vec<usize> =
            projection.map_or_else(|| (0..self.schema.fields().len()).collect(), <[usize]>::to_vec);
        let known = Constraints::of(filters, |name| self.type_of(name));
        let temporary_schema = statement.settings.temporary_schema.as_deref();
        let members =
            partition_pruning::members(&statement.catalog, &table, &known, temporary_schema);
        let is_never = |filter: &Expr| {
            matches!(
                filter,
                Expr::Literal(ScalarValue::Boolean(Some(false) | None) | ScalarValue::Null, _)
            )
        };
        if members.is_empty() || filters.iter().any(is_never) {
            return Ok(Arc::new(EmptyExec::new(Arc::new(self.schema.project(&wanted)?))));
        }
        let mut read = wanted.clone();
        for column in filters.iter().flat_map(|filter| filter.column_refs()) {
            let at = self.schema.index_of(&column.name)?;
            if !read.contains(&at) {
                read.push(at);
            }
        }
        let of_table =
            |filter: &&Expr| filter.column_refs().iter().any(|column| column.name == TABLE_OID);
        let below: Vec<Expr> = filters.iter().filter(|filter| !of_table(filter)).cloned().collect();
        let asked = ScanRequest { filters: &below, limit: limit.filter(|_| filters.is_empty()) };
        let schema = Arc::new(self.schema.project(&read)?);
        let predicate = match conjunction(filters.iter().cloned()) {
            Some(condition) => {
                let schema = DFSchema::try_from(Schema::clone(&schema))?;
                Some(create_physical_expr(
                    &short_circuit::condition(condition)?,
                    &schema,
                    state.execution_props(),
                    &PhysicalPlanningContext::default(),
                )?)
            }
            None => None,
        };
        let mut scans = Vec::with_capacity(members.len());
        for member in &members {
            let mut plan = self.member(state, member, &read, &asked).await?;
            if let Some(predicate) = &predicate {
                plan = Arc::new(FilterExec::try_new(Arc::clone(predicate), plan)?);
            }
            if read.len() > wanted.len() {
                let column = |(at, position): (usize, &usize)| {
                    let name = self.schema.field(*position).name();
                    (Arc::new(Column::new(name, at)) as Arc<dyn PhysicalExpr>, name.clone())
                };
                plan = Arc::new(ProjectionExec::try_new(
                    wanted.iter().enumerate().map(column).collect::<Vec<_>>(),
                    plan,
                )?);
            }
            scans.push(plan);
        }
        UnionExec::try_new(scans)
    }
}

/// 40001 for a snapshot from before another transaction took a partition from a table: its rows
/// were the table's then.
pub fn refuse_older_snapshot(statement: &Reader<'_>, table: &Table) -> Result<()> {
    let ReadAt::Snapshot(at) = statement.read.at else { return Ok(()) };
    let catalog = statement.committed.unwrap_or(statement.catalog);
    let table = catalog.table_ref(table.oid).filter(|it| it.is_declaratively_partitioned());
    let Some(table) = table else { return Ok(()) };
    let map = catalog.partition_map(table.storage);
    match map.is_some_and(|map| at < map.raised_at) {
        true => {
            let message = format!(
                "could not serialize access due to a concurrent change of partitioned table \"{}\"",
                table.name
            );
            Err(crate::errors::raise(Report::new(SqlState::SERIALIZATION_FAILURE, message)))
        }
        false => Ok(()),
    }
}
