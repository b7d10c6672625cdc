//! The rows of a system relation, which are in memory and keep the relation's name for EXPLAIN.
//!
//! The name is that of one more column, which the source projects away. So the optimizer sees an
//! ordinary source, and no schema has metadata.

use std::sync::Arc;

use arrow::array::{NullArray, RecordBatch};
use arrow::datatypes::{DataType, Field, Schema};
use datafusion::datasource::memory::MemorySourceConfig;
use datafusion::datasource::source::DataSourceExec;
use datafusion::error::Result;
use datafusion::physical_plan::ExecutionPlan;

/// No column's name begins so.
const PREFIX: &str = "\u{1}relation ";

/// The operator that gives these rows.
pub fn scan(relation: &str, rows: &RecordBatch) -> Result<Arc<dyn ExecutionPlan>> {
    let (mut fields, mut columns) = (rows.schema().fields().to_vec(), rows.columns().to_vec());
    fields.push(Arc::new(Field::new(format!("{PREFIX}{relation}"), DataType::Null, true)));
    columns.push(Arc::new(NullArray::new(rows.num_rows())));
    let named = RecordBatch::try_new(Arc::new(Schema::new(fields)), columns)?;
    let schema = named.schema();
    Ok(MemorySourceConfig::try_new_exec(
        &[vec![named]],
        schema,
        Some((0..rows.num_columns()).collect()),
    )?)
}

/// The relation of a source that [`scan`] has returned.
pub(crate) fn relation_of(source: &DataSourceExec) -> Option<String> {
    let schema = source.data_source().downcast_ref::<MemorySourceConfig>()?.original_schema();
    schema.fields().last()?.name().strip_prefix(PREFIX).map(str::to_owned)
}
