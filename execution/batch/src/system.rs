//! System relations as the row executor reads them: rows in memory, which the coordinator computes,
//! with indexes that are made at first use.

use std::fmt::Debug;
use std::sync::{Arc, OnceLock};

use arrow::array::{Array, AsArray, RecordBatch};
use arrow::datatypes::{DataType, SchemaRef, UInt32Type};
use common::datum::Datum;
use datafusion::error::Result;
use futures::future::BoxFuture;
use xxhash_rust::xxh3::xxh3_64;

use crate::context::StatementContext;

/// A request for only the rows that have one of some values in a column.
#[derive(Clone, Debug)]
pub struct Sought<'a> {
    pub column: usize,
    pub values: Vec<&'a Datum>,
}

/// Where the rows of a system relation come from. The crate `pg_catalog` implements it.
pub trait SystemSource: Debug + Send + Sync {
    /// Whether it is known which rows there are without asking another node.
    fn is_local(&self) -> bool;

    /// About how many rows have one value in a column; how many there are in all, without a column.
    fn guess(&self, column: Option<usize>) -> f64;

    /// At least the rows that satisfy all of `sought`. Only `columns` will be read.
    fn rows<'a>(
        &'a self,
        statement: &'a StatementContext,
        sought: &'a [Sought<'a>],
        columns: &'a [usize],
    ) -> BoxFuture<'a, Result<Arc<SystemRows>>>;
}

/// A system relation in a plan.
#[derive(Clone, Debug)]
pub struct SystemTable {
    pub name: &'static str,
    pub schema: SchemaRef,
    pub source: Arc<dyn SystemSource>,
}

/// Rows with all columns of their relation.
#[derive(Debug)]
pub struct SystemRows {
    pub batch: RecordBatch,
    /// For each column: the hashes of its values with their rows, in order.
    indexes: Vec<OnceLock<Vec<(u32, u32)>>>,
}

impl SystemRows {
    /// Without any index yet.
    pub fn new(batch: RecordBatch) -> Self {
        Self { indexes: vec![OnceLock::new(); batch.num_columns()], batch }
    }

    /// Whether a column of this type can be searched: oids and names.
    pub fn is_searchable(ty: &DataType) -> bool {
        matches!(ty, DataType::UInt32 | DataType::Utf8)
    }

    /// Its memory, once all indexes are made.
    pub fn bytes_max(&self) -> usize {
        let searchable = self
            .batch
            .columns()
            .iter()
            .filter(|column| Self::is_searchable(column.data_type()))
            .count();
        self.batch.get_array_memory_size()
            + searchable * self.batch.num_rows() * size_of::<(u32, u32)>()
    }

    /// In order, the rows that have a value in a searchable column, and rarely some others.
    pub fn find(
        &self,
        column: usize,
        value: &Datum,
    ) -> impl ExactSizeIterator<Item = u32> + use<'_> {
        let index = self.indexes[column].get_or_init(|| index(self.batch.column(column)));
        let hash = match value {
            Datum::Text(text) => Some(hash(text)),
            other => oid_of(other),
        };
        let found = hash.map(|hash| {
            index.partition_point(|entry| entry.0 < hash)
                ..index.partition_point(|entry| entry.0 <= hash)
        });
        index[found.unwrap_or_default()].iter().map(|(_, row)| *row)
    }
}

/// The oid that a number equals.
pub fn oid_of(value: &Datum) -> Option<u32> {
    match value {
        Datum::Oid(oid) => Some(*oid),
        Datum::Int8(number) => u32::try_from(*number).ok(),
        _ => None,
    }
}

fn hash(text: &str) -> u32 {
    u32::try_from(xxh3_64(text.as_bytes()) >> 32).expect("32 bits")
}

fn index(column: &dyn Array) -> Vec<(u32, u32)> {
    let oids = column.as_primitive_opt::<UInt32Type>().into_iter().flatten();
    let texts = column.as_string_opt::<i32>().into_iter().flatten().map(|text| text.map(hash));
    let mut index: Vec<(u32, u32)> =
        oids.chain(texts).zip(0..).filter_map(|(hash, row)| Some((hash?, row))).collect();
    index.sort_unstable();
    index
}
