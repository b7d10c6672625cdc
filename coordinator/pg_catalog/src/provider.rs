//! A system relation in a plan: its rows are computed when the scan is planned, from the statement's own catalog state.

pub(super) mod kept;

use std::sync::Arc;

use arrow::array::{ArrayRef, UInt32Array};
use arrow::datatypes::{Field, Schema, SchemaRef};
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use async_trait::async_trait;
use binder::schema::TABLE_OID;
use common::array::{Array, Dimension};
use common::columns::array_from;
use common::datum::Datum;
use common::error::SqlError;
use common::types::{Scalar, SqlType};
use datafusion::catalog::{Session, TableProvider};
use datafusion::error::{DataFusionError, Result};
use datafusion::logical_expr::{Expr, TableType};
use datafusion::physical_plan::ExecutionPlan;
use query::context::StatementContext;
use schema::built_in::definitions::SystemRelation;

use crate::context::SystemContext;
use crate::rows::{Reading, Row, RowSource, information_schema, partita, pg_catalog};

/// The provider of one system relation.
pub(super) struct SystemView {
    relation: &'static SystemRelation,
    schema: SchemaRef,
}

impl SystemView {
    pub(super) fn new(relation: &'static SystemRelation) -> Self {
        let mut fields: Vec<Field> = relation.columns.iter().map(|c| Field::new(c.name, c.ty.arrow(), true)).collect();
        fields.push(Field::new(TABLE_OID, SqlType::from(Scalar::Oid).arrow(), false));
        Self { relation, schema: Arc::new(Schema::new(fields)) }
    }
}

impl std::fmt::Debug for SystemView {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "SystemView({}.{})", self.relation.schema.name, self.relation.name)
    }
}

#[async_trait]
impl TableProvider for SystemView {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::View
    }

    async fn scan(
        &self,
        state: &dyn Session,
        projection: Option<&Vec<usize>>,
        _filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let statement = state.config().get_extension::<StatementContext>();
        let statement = statement.ok_or_else(|| DataFusionError::Internal("a system view is planned outside of a statement".into()))?;
        let system = SystemContext::of(&statement);
        let system = system.ok_or_else(|| DataFusionError::Internal("a system view is read outside of a coordinator".into()))?;
        let reading = Reading { catalog: &statement.catalog, system };
        let all = || (0..self.schema.fields().len()).collect::<Vec<usize>>();
        let wanted = projection.cloned().unwrap_or_else(all);
        let of = |rows: Vec<Row>, columns: &[usize]| batch(self.relation, &self.schema, columns, &rows);
        let batch = match source(self.relation.schema.name, self.relation.name) {
            RowSource::Empty => of(Vec::new(), &wanted)?,
            RowSource::Computed(rows) if kept::is_kept(self.relation) => {
                kept::rows(self.relation.oid, &reading, || of(rows(&reading), &all()))?.project(&wanted)?
            }
            RowSource::Computed(rows) => of(rows(&reading), &wanted)?,
            RowSource::Asked(rows) => of(rows(reading).await, &wanted)?,
        };
        let batch = batch.slice(0, batch.num_rows().min(limit.unwrap_or(usize::MAX)));
        query::exec::system_rows::scan(self.relation.name, &batch)
    }
}

/// The source of a relation's rows.
pub(super) fn source(schema: &str, name: &str) -> RowSource {
    match schema {
        "pg_catalog" => pg_catalog::source(name),
        "information_schema" => information_schema::source(name),
        _ => partita::source(name),
    }
}

/// A list as the value of an `int2vector` or `oidvector`: its subscripts count from 0.
fn vector(list: &Datum) -> Datum {
    let Datum::Array(list) = list else { return list.clone() };
    let length = i32::try_from(list.len()).unwrap_or(i32::MAX);
    let shape = vec![Dimension { length, lower: 0 }];
    Array::new(shape, list.to_vec()).map_or(Datum::Null, Datum::Array)
}

/// Rows as columns: those that are wanted.
pub(super) fn batch(relation: &SystemRelation, schema: &SchemaRef, wanted: &[usize], rows: &[Row]) -> Result<RecordBatch> {
    let column = |at: &usize| -> Result<ArrayRef> {
        let Some(column) = relation.columns.get(*at) else {
            return Ok(Arc::new(UInt32Array::from(vec![relation.oid.0; rows.len()])));
        };
        let values = rows.iter().map(|row| row.get(*at).unwrap_or(&Datum::Null));
        let vectors: Vec<Datum>;
        let made = if column.ty.is_vector() {
            vectors = values.map(vector).collect();
            array_from(column.ty, &vectors)
        } else {
            array_from(column.ty, values)
        };
        made.map_err(|e| DataFusionError::Internal(format!("column {} of {}: {}", column.name, relation.name, e.report().message)))
    };
    let arrays = wanted.iter().map(column).collect::<Result<Vec<_>>>()?;
    let options = RecordBatchOptions::new().with_row_count(Some(rows.len()));
    Ok(RecordBatch::try_new_with_options(Arc::new(schema.project(wanted)?), arrays, &options)?)
}
