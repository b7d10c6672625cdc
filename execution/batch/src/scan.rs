//! What a scan reads: plain data that travels inside a plan.

use std::sync::Arc;

use arrow::compute::SortOptions;
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use bytes::Bytes;
use common::datum::Datum;
use common::ids::{GroupId, Oid, RelationId};
use common::types::SqlType;
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{LexOrdering, PhysicalSortExpr};
use partition::bounds::Bounds;
use rpc::worker_api::{BatchStream, FragmentRequest, PartitionRef, ReadContext};
use serde::{Deserialize, Serialize};

use self::keys::JoinKeys;

pub mod keys;

/// One contiguous piece of a partition to read.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ScanPiece {
    pub partition: PartitionRef,
    /// Encoded keys without the relation id (of the index, when an index is read: without the
    /// partition prefix of a local index).
    pub lo: Bytes,
    pub hi: Option<Bytes>,
    /// Whether other streams read all the rest of its partition. A worker before protocol 17 cannot
    /// read it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_of_whole: bool,
}

impl ScanPiece {
    /// A piece that has not been divided among streams.
    pub fn new(partition: PartitionRef, lo: Bytes, hi: Option<Bytes>) -> Self {
        Self { partition, lo, hi, is_of_whole: false }
    }

    /// Whether it is all of one of these partitions.
    pub(crate) fn is_all_of(&self, bounds: &Bounds) -> bool {
        let own = bounds.range(bounds.route(&self.lo));
        own.lo == self.lo && own.hi == self.hi
    }
}

/// Through which structure the rows are found.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum AccessPath {
    /// The table's own key order.
    Table,
    /// A local index of the table: entries of the partition give row keys, the rows are read beside
    /// them.
    LocalIndex { index: Oid, storage: RelationId },
    /// The worker's copy of a reference table, which that group owns. Each stream reads all of it.
    /// `is_known` is as in a read at the owner.
    Copy { owner: GroupId, is_known: bool },
    /// Blocks of the table's rows, so that each row has the probability `share`. The same seed and
    /// keys give the same blocks. Never in reverse.
    Sample { share: f64, seed: u64 },
}

/// A stored column's position among the wanted ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScanColumn {
    /// Position in the stored row.
    Stored(usize),
    RowKey,
    RowVersion,
    RowXmin,
}

/// A column by which the rows of several pieces are merged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MergeColumn {
    /// Position among the output columns.
    #[serde(rename = "place")]
    pub position: usize,
    pub descending: bool,
    pub nulls_first: bool,
}

/// A scan of one table on one worker, beside the data.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ScanSpec {
    pub table: Oid,
    pub storage: RelationId,
    pub access: AccessPath,
    /// For each output stream of the leaf, the pieces that it reads, in key order.
    pub streams: Vec<Vec<ScanPiece>>,
    /// Types and missing values of the stored row.
    pub row_types: Vec<SqlType>,
    pub missing: Vec<Datum>,
    /// The output columns.
    pub columns: Vec<ScanColumn>,
    pub reverse: bool,
    /// In which order the pieces of each stream, all of them sorted so, are merged; without columns
    /// they are read one after the other.
    pub merge: Vec<MergeColumn>,
    /// At most this many rows for each stream.
    pub limit: Option<usize>,
    /// Rows outside of these may be left out. A worker before protocol 17 cannot read them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub bounds: Vec<ScanBounds>,
    /// It travels beside the spec.
    #[serde(skip)]
    pub size: TableSize,
    /// Rows without one of these keys may be left out.
    #[serde(skip)]
    pub join_keys: Vec<JoinKeys>,
}

/// What the planner takes a scanned table for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum TableSize {
    /// Or its rows must not be sieved.
    #[default]
    Small,
    /// It has rows for several streams, and may exceed the column cache.
    Large,
    /// It exceeds any cache: `partita.large_join_rows = 0` plans as for such tables.
    Huge,
}

impl TableSize {
    pub fn is_small(&self) -> bool {
        *self == Self::Small
    }
}

/// The values that are wanted in a column which is stored as an integer. NULL is none of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScanBounds {
    /// Position in the stored row.
    pub column: usize,
    pub least: i64,
    pub greatest: i64,
}

impl ScanSpec {
    /// The order of merged streams of that schema.
    pub fn merge_order(&self, schema: &SchemaRef) -> Option<LexOrdering> {
        LexOrdering::new(self.merge.iter().filter_map(|column| {
            let field = schema.fields().get(column.position)?;
            let options =
                SortOptions { descending: column.descending, nulls_first: column.nulls_first };
            Some(PhysicalSortExpr::new(
                Arc::new(Column::new(field.name(), column.position)),
                options,
            ))
        }))
    }

    /// The schema of the output columns under these names; `None` when there are too few names or
    /// types.
    pub fn schema(&self, names: &[String]) -> Option<SchemaRef> {
        let mut fields = Vec::with_capacity(self.columns.len());
        for (column, name) in self.columns.iter().zip(names) {
            fields.push(match column {
                ScanColumn::Stored(at) => Field::new(name, self.row_types.get(*at)?.arrow(), true),
                ScanColumn::RowKey => Field::new(name, DataType::Binary, false),
                ScanColumn::RowVersion => Field::new(name, DataType::UInt64, false),
                ScanColumn::RowXmin => Field::new(name, DataType::UInt32, false),
            });
        }
        (names.len() == self.columns.len()).then(|| Arc::new(Schema::new(fields)) as SchemaRef)
    }
}

/// Who reads: the worker, over its storage. Found in the `TaskContext`'s session config as an
/// extension (`Arc<dyn ScanSource>` in a wrapper).
pub trait ScanSource: Send + Sync + std::fmt::Debug {
    /// Opens stream `stream` of `spec` at `context`, giving batches of `schema`.
    fn open(
        &self,
        spec: &ScanSpec,
        stream: usize,
        context: ReadContext,
        schema: SchemaRef,
        task: &TaskContext,
    ) -> Result<SendableRecordBatchStream>;

    /// The batches of a fragment that runs at a group.
    fn fetch(&self, group: GroupId, request: FragmentRequest) -> BatchStream;
}
