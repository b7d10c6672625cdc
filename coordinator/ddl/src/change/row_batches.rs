//! Reads a table's stored rows for a schema change, without a plan.

use bytes::Bytes;
use catalog::objects::Partition;
use common::error::Report;
use common::ids::{CatalogVersion, Timestamp};
use executor::session::SessionState;
use rpc::worker_api::{RangeRequest, RangeResponse, ReadAt};
use schema::target_table::TargetTable;
use schema::write_set::Destination;
use txn::transaction::is_stale;

use crate::change::proposal::{ATTEMPTS_MAX, too_many_attempts};

/// Rows that are read and written at a time.
const ROWS_AT_ONCE: u32 = 2_000;

/// A table's rows as the transaction sees them, piece by piece.
pub(crate) struct RowBatches<'a> {
    source: Destination<'a>,
    version: CatalogVersion,
    read_at: ReadAt,
    /// The partition that is read, and from which key on.
    at: (usize, Option<Bytes>),
}

impl<'a> RowBatches<'a> {
    /// From the first row.
    pub(crate) fn new(target: &'a TargetTable) -> Self {
        Self::of(target.destination(), target.version)
    }

    /// The same for any key space, such as the entries of a global index.
    pub(crate) fn of(source: Destination<'a>, version: CatalogVersion) -> Self {
        Self { source, version, read_at: ReadAt::Newest, at: (0, None) }
    }

    /// The same at a snapshot, in place of the newest rows.
    pub(crate) fn at(self, read_at: ReadAt) -> Self {
        Self { read_at, ..self }
    }

    /// Whether the partition of the last rows has more.
    pub(crate) fn is_within_partition(&self) -> bool {
        self.at.1.is_some()
    }

    /// The next rows, by key; none at the end.
    pub(crate) async fn next(
        &mut self,
        session: &SessionState,
    ) -> Result<Vec<(Bytes, Bytes)>, Report> {
        while let Some(partition) = self.source.map.partitions.get(self.at.0) {
            let range = self.source.bounds.range(self.at.0);
            let request = RangeRequest {
                context: session.reading(self.version, self.read_at).at_group(partition.group),
                relation: self.source.relation,
                partition: batch::access::paths::partition_ref(partition),
                lo: self.at.1.take().unwrap_or(range.lo),
                hi: range.hi,
                reverse: false,
                limit: ROWS_AT_ONCE,
            };
            let found = read_range(session, partition, request).await?;
            match found.rows.last() {
                Some((last, _)) if found.more => {
                    let mut next = last.to_vec();
                    next.push(0);
                    self.at.1 = Some(next.into());
                }
                _ => self.at = (self.at.0 + 1, None),
            }
            if !found.rows.is_empty() {
                return Ok(found.rows.into_iter().map(|(key, row)| (key, row.row)).collect());
            }
        }
        Ok(Vec::new())
    }
}

/// Follows the partition's epoch, which rises when another transaction commits an index.
async fn read_range(
    session: &SessionState,
    partition: &Partition,
    mut request: RangeRequest,
) -> Result<RangeResponse, Report> {
    for _ in 0..ATTEMPTS_MAX {
        let refusal =
            match session.coordinator.leader(partition.group)?.range(request.clone()).await {
                Err(error) if is_stale(&error) => error,
                answer => return answer,
            };
        session.coordinator.catch_up().await?;
        let (state, known) = (session.coordinator.state(), request.partition);
        let is_readable =
            state.is_still_readable(request.relation, known.id, known.epoch, Timestamp::MAX);
        let epoch = state.partition(request.relation, known.id).map(|now| now.epoch);
        request.partition.epoch =
            epoch.filter(|epoch| is_readable && *epoch != known.epoch).ok_or(refusal)?;
        request.context.catalog_version = state.version();
    }
    Err(too_many_attempts())
}
