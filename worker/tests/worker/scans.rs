//! Scans: the size of their batches, and what happens when their versions go while they run.

use std::sync::Arc;

use arrow::array::{AsArray, RecordBatch};
use arrow::datatypes::Int64Type;
use batch::scan::{AccessPath, MergeColumn, ScanColumn, ScanPiece, ScanSpec};
use bytes::Bytes;
use catalog::state::changes::Change;
use common::datum::Datum;
use common::error::Report;
use common::ids::Timestamp;
use common::sqlstate::SqlState;
use datafusion::error::DataFusionError;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use futures::TryStreamExt;
use rpc::worker_api::*;

use crate::cluster::{Cluster, TestTable, row, types, until};

const ROW_BYTES: usize = 300 << 10;

/// A table with so many wide rows in each partition.
async fn wide_table(cluster: &Cluster, partitions: usize, rows: i64) -> TestTable {
    let table = cluster.table(partitions).await;
    let text = "x".repeat(ROW_BYTES);
    for id in
        (0..partitions as i64).flat_map(|partition| (0..rows).map(move |id| partition * 1_000 + id))
    {
        cluster.put(&table, id, Some(row(id, None, &text)), Precondition::None).await;
    }
    table
}

/// Of the columns id and t, in one stream.
fn spec(cluster: &Cluster, table: &TestTable) -> ScanSpec {
    let (map, bounds) =
        (cluster.map(table.storage), cluster.state().bounds(table.storage).unwrap());
    let piece = |at: usize| {
        let (owner, range) = (&map.partitions[at], bounds.range(at));
        ScanPiece {
            partition: PartitionRef { id: owner.id, epoch: owner.epoch, shard: owner.shard },
            lo: range.lo,
            hi: range.hi,
            is_of_whole: false,
        }
    };
    ScanSpec {
        table: table.oid,
        storage: table.storage,
        access: AccessPath::Table,
        streams: vec![(0..map.partitions.len()).map(piece).collect()],
        row_types: types().to_vec(),
        missing: Vec::new(),
        columns: vec![ScanColumn::Stored(0), ScanColumn::Stored(2)],
        reverse: false,
        merge: Vec::new(),
        limit: None,
        bounds: Vec::new(),
        size: batch::scan::TableSize::Small,
        join_keys: Vec::new(),
    }
}

fn open(cluster: &Cluster, spec: &ScanSpec, at: Timestamp) -> SendableRecordBatchStream {
    let (schema, context) = (
        spec.schema(&["id".to_owned(), "t".to_owned()]).unwrap(),
        cluster.context(ReadAt::Snapshot(at), None),
    );
    cluster
        .worker(1)
        .scan_source()
        .open(spec, 0, context, Arc::clone(&schema), &TaskContext::default())
        .unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batches_of_wide_rows_are_limited_in_bytes() {
    let cluster = Cluster::start(1).await;
    let table = wide_table(&cluster, 8, 6).await;
    let plain = spec(&cluster, &table);
    let merged = ScanSpec {
        merge: vec![MergeColumn { position: 0, descending: false, nulls_first: false }],
        ..plain.clone()
    };
    // As after ADD COLUMN with a wide default: the rows do not have it.
    let narrow = cluster.table(1).await;
    for id in 0..48 {
        cluster.insert(&narrow, id, None).await;
    }
    let mut added = spec(&cluster, &narrow);
    added.row_types.push(types()[2]);
    added.missing = vec![Datum::Null, Datum::Null, Datum::Null, Datum::Text("x".repeat(ROW_BYTES))];
    added.columns[1] = ScanColumn::Stored(3);
    for spec in [plain, merged, added] {
        let batches: Vec<RecordBatch> =
            open(&cluster, &spec, cluster.now().await).try_collect().await.unwrap();
        let ids: Vec<i64> = batches
            .iter()
            .flat_map(|batch| batch.column(0).as_primitive::<Int64Type>().values().to_vec())
            .collect();
        assert!(ids.len() == 48 && ids.is_sorted(), "{ids:?}");
        let rows: Vec<usize> = batches.iter().map(RecordBatch::num_rows).collect();
        assert!(rows.iter().all(|rows| (rows - 1) * ROW_BYTES <= 4 << 20), "{rows:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_scan_that_the_horizon_overtakes_fails_where_it_could_miss_rows() {
    let cluster = Cluster::start(1).await;
    let (one, two, dropped) = (
        wide_table(&cluster, 1, 16).await,
        wide_table(&cluster, 2, 16).await,
        wide_table(&cluster, 1, 16).await,
    );
    let at = cluster.now().await;
    let mut scans = [&one, &two, &dropped].map(|table| open(&cluster, &spec(&cluster, table), at));
    let mut first_rows = 0;
    for scan in &mut scans {
        first_rows = scan.try_next().await.unwrap().unwrap().num_rows();
    }
    cluster.change(&[Change::DropTable(dropped.oid)]).await;
    cluster.let_a_minute_pass();
    let (worker, partition) = cluster.route(&one, 0);
    let request = GetRequest {
        context: cluster.context(ReadAt::Snapshot(at), None),
        relation: one.storage,
        partition,
        keys: vec![Bytes::new()],
    };
    until(async || worker.get(request.clone()).await.is_err()).await;

    let [one, two, dropped] = scans;
    // It holds a view with all that it still reads.
    let rest: Vec<RecordBatch> = one.try_collect().await.unwrap();
    assert_eq!(first_rows + rest.iter().map(RecordBatch::num_rows).sum::<usize>(), 16);
    for scan in [two, dropped] {
        let Err(DataFusionError::External(error)) = scan.try_collect::<Vec<_>>().await else {
            panic!("the scan went on")
        };
        assert_eq!(error.downcast_ref::<Report>().unwrap().sqlstate, SqlState::SNAPSHOT_TOO_OLD);
    }
}
