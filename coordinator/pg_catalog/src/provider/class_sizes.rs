//! `relpages` and `reltuples`. They come from the workers, so only a statement that reads them gets
//! them, and they are not kept with the other columns of `pg_class`.

use std::sync::Arc;

use arrow::array::{AsArray, Float32Array, Int32Array, RecordBatch};
use arrow::datatypes::UInt32Type;
use batch::system::SystemRows;
use catalog::objects::Table;
use catalog::state::CatalogState;
use common::ids::Oid;
use datafusion::error::Result;
use schema::built_in::definitions::SystemRelation;
use schema::built_in::objects::{self, Listed};

use crate::context::SystemContext;
use crate::sizes::{Estimate, table_of};

const BLOCKS: &str = "relpages";
const ROWS: &str = "reltuples";

/// Whether they are among these columns of a relation.
pub(super) fn are_read(relation: &SystemRelation, columns: &[usize]) -> bool {
    let mut read = columns.iter().filter_map(|at| relation.columns.get(*at));
    relation.name == "pg_class" && read.any(|column| [BLOCKS, ROWS].contains(&column.name))
}

/// Rows of `pg_class` with their sizes. An unknown size is 0 blocks and -1 rows.
pub(super) async fn measured(
    system: &SystemContext,
    state: &CatalogState,
    rows: Arc<SystemRows>,
) -> Result<Arc<SystemRows>> {
    let Some(coordinator) = &system.coordinator else { return Ok(rows) };
    let (schema, mut columns) = (rows.batch.schema(), rows.batch.columns().to_vec());
    let oids = rows.batch.column(schema.index_of("oid")?).as_primitive::<UInt32Type>().values();
    let relations: Vec<Option<Listed<'_>>> =
        oids.iter().map(|oid| objects::listed(state, Oid(*oid))).collect();
    let mut tables: Vec<&Table> = Vec::new();
    for relation in relations.iter().flatten() {
        tables.extend(table_of(relation));
        if let Listed::Table(table) = relation {
            let below = state.descendants(table.oid);
            tables.extend(below.iter().filter_map(|partition| state.table_ref(partition.oid)));
        }
    }
    let sizes = system.sizes.of(state, &coordinator.directory, tables).await;
    let estimates: Vec<Estimate> = relations
        .iter()
        .map(|found| found.as_ref().and_then(|of| sizes.estimate(state, of)).unwrap_or_default())
        .collect();
    let blocks = estimates.iter().map(|size| i32::try_from(size.blocks).unwrap_or(i32::MAX));
    let counts = estimates.iter().map(|size| size.rows.map_or(-1.0, |rows| rows as f32));
    columns[schema.index_of(BLOCKS)?] = Arc::new(Int32Array::from_iter_values(blocks));
    columns[schema.index_of(ROWS)?] = Arc::new(Float32Array::from_iter_values(counts));
    Ok(Arc::new(SystemRows::new(RecordBatch::try_new(schema, columns)?)))
}
