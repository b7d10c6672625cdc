//! A system relation in a plan: its rows are computed when they are read, from the statement's own
//! catalog state.

pub(super) mod kept;
pub(super) mod narrowing;

use std::sync::Arc;

use arrow::array::{ArrayRef, UInt32Array};
use arrow::datatypes::{Field, Schema, SchemaRef};
use arrow::record_batch::RecordBatch;
use async_trait::async_trait;
use binder::schema::TABLE_OID;
use common::array::Array;
use common::columns::array_from;
use common::datum::Datum;
use common::error::SqlError;
use common::types::{Scalar, SqlType};
use datafusion::error::{DataFusionError, Result};
use query::context::StatementContext;
use query::system::{Sought, SystemRows, SystemSource, SystemTable};
use schema::built_in::definitions::SystemRelation;

use crate::context::SystemContext;
use crate::rows::{Reading, Row, RowSource, information_schema, partita, pg_catalog};

/// Guesses that order a statement's joins: the rows of a relation that has some for each table, and
/// of any other.
const MANY_ROWS: f64 = 3_000.0;
const FEW_ROWS: f64 = 20.0;
/// The rows that refer to one object, or have one name.
const RELATED_ROWS: f64 = 4.0;

/// The table that plans read for a relation.
pub(super) fn table(relation: &'static SystemRelation) -> SystemTable {
    let mut fields: Vec<Field> =
        relation.columns.iter().map(|c| Field::new(c.name, c.ty.arrow(), true)).collect();
    fields.push(Field::new(TABLE_OID, SqlType::from(Scalar::Oid).arrow(), false));
    let schema = Arc::new(Schema::new(fields));
    let view = SystemView {
        relation,
        schema: Arc::clone(&schema),
        source: source(relation.schema.name, relation.name),
    };
    SystemTable { name: relation.name, schema, source: Arc::new(view) }
}

struct SystemView {
    relation: &'static SystemRelation,
    schema: SchemaRef,
    source: RowSource,
}

impl std::fmt::Debug for SystemView {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "SystemView({}.{})", self.relation.schema.name, self.relation.name)
    }
}

#[async_trait]
impl SystemSource for SystemView {
    fn is_local(&self) -> bool {
        !matches!(self.source, RowSource::Asked(_))
    }

    fn guess(&self, column: Option<usize>) -> f64 {
        let all = match self.source {
            RowSource::Empty => return 1.0,
            _ if kept::is_kept(self.relation) => MANY_ROWS,
            _ => FEW_ROWS,
        };
        let Some(column) = column.and_then(|at| self.relation.columns.get(at)) else { return all };
        let is_broad = ["namespace", "schema", "schemaname", "catalog", "owner", "classid"]
            .iter()
            .any(|end| column.name.ends_with(end));
        match column.ty.scalar {
            _ if column.name == "oid" => 1.0,
            Scalar::Oid | Scalar::Name if !is_broad => RELATED_ROWS,
            _ => all / 2.0,
        }
    }

    async fn rows(
        &self,
        statement: &StatementContext,
        sought: &[Sought<'_>],
    ) -> Result<Arc<SystemRows>> {
        let system = SystemContext::of(statement);
        let system = system.ok_or_else(|| {
            DataFusionError::Internal("a system view is read outside of a coordinator".into())
        })?;
        let (reading, oid) = (Reading::new(&statement.catalog, system), self.relation.oid);
        let of = |rows: Vec<Row>| {
            batch(self.relation, &self.schema, &rows).map(|batch| Arc::new(SystemRows::new(batch)))
        };
        let compute = match self.source {
            RowSource::Empty => return of(Vec::new()),
            RowSource::Asked(rows) => return of(rows(reading).await),
            RowSource::Computed(compute) => compute,
        };
        let is_kept = kept::is_kept(self.relation);
        let own = system
            .computed
            .lock()
            .iter()
            .find(|(relation, _)| *relation == oid)
            .map(|(_, rows)| Arc::clone(rows));
        if let Some(rows) = own.or_else(|| is_kept.then(|| kept::find(oid, &reading)).flatten()) {
            return Ok(rows);
        }
        if let Some(only) = narrowing::relations(self.relation, &statement.catalog, sought) {
            return of(compute(&Reading { only: Some(&only), ..reading }));
        }
        let rows = of(compute(&reading))?;
        if is_kept {
            kept::keep(oid, &reading, &rows);
        }
        system.computed.lock().push((oid, Arc::clone(&rows)));
        Ok(rows)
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
    Datum::Array(Array::vector(list.to_vec()))
}

/// Rows as columns.
pub(super) fn batch(
    relation: &SystemRelation,
    schema: &SchemaRef,
    rows: &[Row],
) -> Result<RecordBatch> {
    let column = |at: usize| -> Result<ArrayRef> {
        let Some(column) = relation.columns.get(at) else {
            return Ok(Arc::new(UInt32Array::from(vec![relation.oid.0; rows.len()])));
        };
        let values = rows.iter().map(|row| row.get(at).unwrap_or(&Datum::Null));
        let vectors: Vec<Datum>;
        let made = if column.ty.is_vector() {
            vectors = values.map(vector).collect();
            array_from(column.ty, &vectors)
        } else {
            array_from(column.ty, values)
        };
        made.map_err(|e| {
            DataFusionError::Internal(format!(
                "column {} of {}: {}",
                column.name,
                relation.name,
                e.report().message
            ))
        })
    };
    Ok(RecordBatch::try_new(
        Arc::clone(schema),
        (0..schema.fields().len()).map(column).collect::<Result<_>>()?,
    )?)
}
