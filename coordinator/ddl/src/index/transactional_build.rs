//! Writes the entries of a new index inside the open transaction, for a table that it has created
//! or locked against other writers.

use std::sync::Arc;

use batch::stored_expression::may_refuse_rows;
use bytes::Bytes;
use catalog::objects::{Index, Partition, Table};
use catalog::state::CatalogState;
use common::error::Report;
use common::ids::CatalogVersion;
use common::ids::Timestamp;
use executor::routine_calls::answering;
use executor::session::SessionState;
use executor::session::definer::AsOwner;
use rpc::worker_api::{Precondition, RangeRequest, RangeResponse, ReadAt};
use schema::sync_index::SyncIndex;
use schema::target_table::TargetTable;
use schema::write_set::{Destination, Refusal, WriteSet};
use txn::transaction::is_stale;

use crate::change::overtaken_snapshot;
use crate::change::proposal::{ATTEMPTS_MAX, too_many_attempts};
use crate::index::build::duplicate_in_build;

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

/// Rewrites all rows of a table, so that they get their entries in a new index.
pub(super) async fn write_again(
    session: &mut SessionState,
    state: &CatalogState,
    table: &Arc<Table>,
    index: &Index,
) -> Result<(), Report> {
    overtaken_snapshot::note(session, table, false).await?;
    let mut target = TargetTable::new(state, table, &session.expression_settings())?;
    // No row changes, so the stream gets nothing, and publications have nothing to forbid.
    target.captured = None;
    let session = &mut *AsOwner::of(session, table.oid)?;
    let wait = session.lock_wait();
    let mut pieces = RowBatches::new(&target);
    loop {
        let rows = pieces.next(session).await?;
        if rows.is_empty() {
            return Ok(());
        }
        let (mut removals, mut rows_again) = (WriteSet::default(), WriteSet::default());
        for (key, row) in rows {
            let stored = target.decode(&row)?;
            answering(session, &target, |_| {
                target.add_delete(&mut removals, key.clone(), &stored, Precondition::None)
            })
            .await?;
            answering(session, &target, |_| {
                target.add_insert(&mut rows_again, key.clone(), &stored)
            })
            .await?;
        }
        for writes in [&mut removals, &mut rows_again] {
            // The rows stay what they were.
            writes.take_events();
            if let Some(refusal) = session.write(target.version, writes, wait).await? {
                return Err(not_unique(session, state, &target, &refusal, &index.name));
            }
        }
    }
}

/// Makes the entries of a new global index.
pub(super) async fn write_entries(
    session: &mut SessionState,
    state: &CatalogState,
    table: &Arc<Table>,
    index: &Arc<Index>,
) -> Result<(), Report> {
    let target = TargetTable::new(state, table, &session.expression_settings())?;
    let maker = SyncIndex::new(state, index, table, &session.expression_settings())?;
    let session = &mut *AsOwner::of(session, table.oid)?;
    let wait = session.lock_wait();
    let mut pieces = RowBatches::new(&target);
    loop {
        let rows = pieces.next(session).await?;
        if rows.is_empty() {
            return Ok(());
        }
        let mut writes = WriteSet::default();
        for (key, row) in rows {
            let stored = target.decode(&row)?;
            if let Some(entry) = answering(session, &target, |_| maker.entry(&stored, &key)).await?
            {
                let precondition = entry.precondition();
                writes.add(maker.destination(), entry.key, Some(entry.value), precondition);
            }
        }
        if let Some(refusal) = session.write(target.version, &mut writes, wait).await? {
            return Err(not_unique(session, state, &target, &refusal, &index.name));
        }
    }
}

/// Fails if a row can have no entry in a new asynchronous index, whose feed would leave it out.
pub(super) async fn check_rows(
    session: &SessionState,
    state: &CatalogState,
    table: &Arc<Table>,
    index: &Arc<Index>,
) -> Result<(), Report> {
    if !may_refuse_rows(index) {
        return Ok(());
    }
    let target = TargetTable::new(state, table, &session.expression_settings())?;
    let maker = SyncIndex::new(state, index, table, &session.expression_settings())?;
    let mut pieces = RowBatches::new(&target);
    loop {
        let rows = pieces.next(session).await?;
        if rows.is_empty() {
            return Ok(());
        }
        for (key, row) in rows {
            maker.entry(&target.decode(&row)?, &key)?;
        }
    }
}

/// The error of a key that is there twice.
fn not_unique(
    session: &SessionState,
    state: &CatalogState,
    target: &TargetTable,
    refusal: &Refusal,
    name: &str,
) -> Report {
    duplicate_in_build(
        name,
        target.duplicate_error(refusal, state, session.settings.format()).as_ref(),
    )
}
