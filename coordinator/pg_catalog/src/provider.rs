//! A system relation in a plan: its rows are computed when they are read, from the statement's own
//! catalog state.

mod awaiting;
mod class_sizes;
pub(super) mod kept;
mod later;
pub(super) mod narrowing;

use std::sync::Arc;

use arrow::array::{ArrayRef, UInt32Array};
use arrow::datatypes::{Field, Schema, SchemaRef};
use arrow::record_batch::RecordBatch;
use batch::context::StatementContext;
use batch::system::{Sought, SystemRows, SystemSource, SystemTable};
use binder::schema::TABLE_OID;
use common::array::Array;
use common::columns::array_from;
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::types::{Scalar, SqlType};
use common::version::PostgresVersion;
use datafusion::error::{DataFusionError, Result};
use futures::future::BoxFuture;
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
    let view = SystemView::new(relation);
    SystemTable { name: relation.name, schema: Arc::clone(&view.schema), source: Arc::new(view) }
}

/// All rows of a view, for a function that reads it. They are computed once for a statement.
pub(super) fn rows_for_function(
    system: &SystemContext,
    relation: &'static SystemRelation,
) -> Result<Arc<SystemRows>, Report> {
    if let Some(rows) = computed_before(system, relation) {
        return Ok(rows);
    }
    let (view, reading) =
        (SystemView::new(relation), Reading::new(&system.catalog, system).of(relation));
    let rows = txn::sequences::wait(async {
        view.computed(reading, &[]).await.map_err(|error| batch::errors::report(&error))
    })?;
    system.computed.lock().push(((relation.oid, relation.version), Arc::clone(&rows)));
    Ok(rows)
}

fn computed_before(system: &SystemContext, relation: &SystemRelation) -> Option<Arc<SystemRows>> {
    let computed = system.computed.lock();
    computed
        .iter()
        .find(|(oid, _)| *oid == (relation.oid, relation.version))
        .map(|(_, rows)| Arc::clone(rows))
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

    fn rows<'a>(
        &'a self,
        statement: &'a StatementContext,
        sought: &'a [Sought<'a>],
        columns: &'a [usize],
    ) -> BoxFuture<'a, Result<Arc<SystemRows>>> {
        Box::pin(async move {
            let system = SystemContext::of(statement);
            let system = system.ok_or_else(|| {
                DataFusionError::Internal("a system view is read outside of a coordinator".into())
            })?;
            let (state, reading) =
                (&statement.catalog, Reading::new(&statement.catalog, system).of(self.relation));
            let has_sizes = class_sizes::are_read(self.relation, columns);
            let known = if has_sizes {
                system.measured_classes[reading.version as usize].get().cloned()
            } else {
                computed_before(system, self.relation)
            };
            if let Some(all) = known {
                return Ok(all);
            }
            let awaiting = awaiting::tables(self.relation, statement, sought).await;
            let reading = Reading { awaiting: &awaiting, ..reading };
            if !has_sizes {
                return self.computed(reading, sought).await;
            }
            if let Some(only) = narrowing::relations(self.relation, state, sought) {
                let rows =
                    pg_catalog::relations::pg_class(&Reading { only: Some(&only), ..reading });
                return class_sizes::measured(system, state, self.in_columns(rows)?).await;
            }
            let all =
                class_sizes::measured(system, state, self.computed(reading, &[]).await?).await?;
            Ok(Arc::clone(system.measured_classes[reading.version as usize].get_or_init(|| all)))
        })
    }
}

impl SystemView {
    fn new(relation: &'static SystemRelation) -> Self {
        let mut fields: Vec<Field> =
            relation.columns.iter().map(|c| Field::new(c.name, c.ty.arrow(), true)).collect();
        fields.push(Field::new(TABLE_OID, SqlType::from(Scalar::Oid).arrow(), false));
        let source = source(relation.schema.name, relation.name);
        Self { relation, schema: Arc::new(Schema::new(fields)), source }
    }

    fn in_columns(&self, mut rows: Vec<Row>) -> Result<Arc<SystemRows>> {
        if self.relation.version == Some(PostgresVersion::V18) {
            later::convert(self.relation, &mut rows);
        }
        batch(self.relation, &self.schema, &rows).map(|batch| Arc::new(SystemRows::new(batch)))
    }

    async fn computed(
        &self,
        reading: Reading<'_>,
        sought: &[Sought<'_>],
    ) -> Result<Arc<SystemRows>> {
        let (system, oid) = (reading.system, (self.relation.oid, self.relation.version));
        let of = |rows: Vec<Row>| self.in_columns(rows);
        let compute = match self.source {
            RowSource::Empty => return of(Vec::new()),
            RowSource::Asked(rows) => {
                let only = narrowing::relations(self.relation, reading.catalog, sought);
                return of(rows(Reading { only: only.as_deref(), ..reading }).await);
            }
            RowSource::Computed(compute) => compute,
        };
        let is_kept = kept::is_kept(self.relation) && reading.awaiting.is_empty();
        let own = computed_before(system, self.relation);
        if let Some(rows) = own.or_else(|| is_kept.then(|| kept::find(oid, &reading)).flatten()) {
            return Ok(rows);
        }
        if let Some(only) = narrowing::relations(self.relation, reading.catalog, sought) {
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
