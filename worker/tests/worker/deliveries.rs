//! The entries that a build sends to the owner of a global index, while writers maintain that.

use bytes::Bytes;
use catalog::objects::{Index, Maintenance};
use common::datum::Datum;
use common::ids::Timestamp;
use common::row::encode_bytea_row;
use rpc::build_api::{DeliveredEntry, Delivery, Receipt};
use rpc::maintenance_api::{MaintenanceReply, MaintenanceRequest};
use rpc::worker_api::*;

use crate::cluster::{Cluster, entry_key};

/// A unique index, whose entries lead from a number to a row with a key of one byte.
struct Target {
    cluster: Cluster,
    index: Index,
    partition: PartitionRef,
}

impl Target {
    async fn start() -> Self {
        let cluster = Cluster::start(1).await;
        let index = cluster.index(&cluster.table(1).await, true, Some(Maintenance::Sync)).await;
        let partition =
            batch::access::paths::partition_ref(&cluster.map(index.storage).partitions[0]);
        Self { cluster, index, partition }
    }

    fn entry(&self, (n, row): (i32, u8)) -> DeliveredEntry {
        let (key, mut value) = (self.index.key.key(&[Datum::Int4(n)]).unwrap().into(), Vec::new());
        encode_bytea_row(&[row], &mut value);
        DeliveredEntry { key, value: value.into(), version: Timestamp::MIN, is_unique: true }
    }

    /// Writes or removes an entry as a statement does.
    async fn write(&self, n: i32, row: Option<u8>) {
        let DeliveredEntry { key, value, .. } = self.entry((n, row.unwrap_or(0)));
        let writes =
            vec![RowWrite { key, row: row.map(|_| value), precondition: Precondition::None }];
        let (relation, partition) = (self.index.storage, self.partition);
        let part = PartitionWrites { relation, partition, writes, constraint: None };
        self.cluster.commit(&self.cluster.worker(1), vec![part]).await;
    }

    async fn deliver(&self, since: Timestamp, entries: &[(i32, u8)]) -> Receipt {
        let request = MaintenanceRequest::Deliver(Delivery {
            version: self.cluster.version(),
            relation: self.index.storage,
            partition: self.partition,
            read_since: Some(since),
            wait: None,
            entries: entries.iter().map(|entry| self.entry(*entry)).collect(),
        });
        match self.cluster.worker(1).maintenance(request).await.unwrap() {
            MaintenanceReply::Delivered(receipt) => receipt,
            other => panic!("{other:?}"),
        }
    }

    /// The keys of the rows that have entries, in the order of those.
    async fn rows(&self) -> Bytes {
        let map = self.cluster.map(self.index.storage);
        let entries = self.cluster.all(self.index.storage, &map, ReadAt::Newest).await;
        entries.iter().flat_map(|(_, found)| entry_key(&found.row)).collect()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_entry_is_written_only_if_its_key_has_not_changed_since_its_row_was_read() {
    let target = Target::start().await;
    target.write(5, None).await;
    let read = target.cluster.now().await;
    // Row b is deleted, row c is updated, and row x takes the value of row d.
    target.write(2, None).await;
    target.write(3, Some(b'c')).await;
    target.write(4, Some(b'x')).await;
    let entries = [(1, b'a'), (2, b'b'), (3, b'c'), (4, b'd'), (5, b'e')];
    let taken = |contested: &[u32]| Receipt::Taken { contested: contested.to_vec() };
    assert_eq!(target.deliver(read, &entries).await, taken(&[1, 3]));
    assert_eq!(target.rows().await, "acxe");

    // A delivery that comes again does not bring back the entry of a row that has gone since.
    target.write(1, None).await;
    assert_eq!(target.deliver(read, &entries).await, taken(&[0, 1, 3]));
    assert_eq!(target.rows().await, "cxe");

    let read = target.cluster.now().await;
    assert_eq!(target.deliver(read, &[(4, b'd')]).await, Receipt::Duplicate);
    assert_eq!(target.deliver(read, &[(6, b'f'), (6, b'g')]).await, Receipt::Duplicate);
    assert_eq!(target.rows().await, "cxe");
}
