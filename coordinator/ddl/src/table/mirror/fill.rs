//! Copies the rows of a table to its [mirror](super), a few at a time, while others write
//! both.
//!
//! Each row is locked while it is copied, so no change slips between. A batch only tries its locks,
//! and a row that another transaction has locked is copied by itself later, so the copy never takes
//! part in a deadlock.

use std::sync::Arc;
use std::time::Duration;

use batch::access::paths::partition_ref;
use bytes::Bytes;
use catalog::objects::Table;
use common::error::Report;
use common::sqlstate::SqlState;
use executor::locks::lock_rows::try_lock_keys;
use executor::routine_calls::answering;
use executor::session::SessionState;
use executor::session::definer::AsOwner;
use rpc::worker_api::{LockMode, LockWait, LockedRow, RangeRequest, ReadAt, WaitLimit};
use schema::target_table::TargetTable;
use schema::write_set::WriteSet;
use tokio::time::Instant;
use txn::transaction::{Committed, Transaction};

use crate::table::mirror::changed;

/// Rows of a batch: the fewer beside other sessions, which wait for the locks.
const BATCH_ROWS: u32 = 2_048;
const BUSY_BATCH_ROWS: u32 = 128;
/// Beside other sessions a batch is followed by a pause of so many times its duration.
const BUSY_PAUSE: u32 = 3;
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// Between looks at whether there are any.
const LOOK_PAUSE: Duration = Duration::from_millis(500);
/// How often a batch is tried that meets a failover or a move, and the pause before each further
/// attempt.
const ATTEMPTS_MAX: u32 = 40;
const ATTEMPT_PAUSE: Duration = Duration::from_millis(50);

/// Copies all rows, at no more than `partita.rebalance_rate`.
pub(super) async fn copy(session: &mut SessionState, table: &Table) -> Result<(), Report> {
    let (mut from, mut failures) = (Some(Bytes::new()), 0);
    let (mut is_busy, mut look_at) = (true, Instant::now() + LOOK_PAUSE);
    while let Some(lo) = &from {
        if Instant::now() >= look_at {
            (is_busy, look_at) = (has_clients(session).await, Instant::now() + LOOK_PAUSE);
        }
        let (view, began) = (session.view(), Instant::now());
        let target = view.target_table(table.oid, &session.expression_settings())?;
        let target = target
            .filter(|target| target.table.mirroring == table.mirroring)
            .ok_or_else(changed)?;
        match piece(session, &target, lo, if is_busy { BUSY_BATCH_ROWS } else { BATCH_ROWS }).await
        {
            Ok((next, bytes)) => {
                (from, failures) = (next, 0);
                let rate = view.state().cluster_settings().rebalance_rate_kb as f64 * 1024.0;
                if rate > 0.0 && from.is_some() {
                    let pause = if is_busy {
                        PAUSE_MAX.min(began.elapsed() * BUSY_PAUSE)
                    } else {
                        Duration::ZERO
                    };
                    tokio::time::sleep_until(
                        (began + Duration::from_secs_f64(bytes as f64 / rate))
                            .max(Instant::now() + pause),
                    )
                    .await;
                }
            }
            Err(error) if is_transient(&error) && failures < ATTEMPTS_MAX => {
                failures += 1;
                tokio::time::sleep(ATTEMPT_PAUSE).await;
            }
            Err(error) => return Err(error.with(|error| error.retryable = false)),
        }
    }
    Ok(())
}

/// Whether another session has run a statement since the last look.
async fn has_clients(session: &SessionState) -> bool {
    let since = session.coordinator.clock.unix_micros()
        - 2 * i64::try_from(LOOK_PAUSE.as_micros()).unwrap_or(0);
    session
        .coordinator
        .all_sessions()
        .await
        .iter()
        .any(|other| other.query_micros.is_some_and(|began| began >= since))
}

/// A batch can be copied twice.
fn is_transient(error: &Report) -> bool {
    let passing = [
        SqlState::SERIALIZATION_FAILURE,
        SqlState::STATEMENT_COMPLETION_UNKNOWN,
        SqlState::CONNECTION_FAILURE,
    ];
    error.retryable || passing.contains(&error.sqlstate)
}

/// Copies the next rows from `lo` on; answers where to go on, and their bytes.
async fn piece(
    session: &mut SessionState,
    target: &TargetTable,
    lo: &Bytes,
    limit: u32,
) -> Result<(Option<Bytes>, usize), Report> {
    let position = target.bounds.route(lo);
    let (partition, hi) = (&target.map.partitions[position], target.bounds.range(position).hi);
    let mut reading = session.reading(target.version, ReadAt::Newest);
    // It reads for the batches, and not for the transaction that holds the table's lock.
    reading.own = None;
    let (context, relation) = (reading.at_group(partition.group), target.table.storage);
    let request = RangeRequest {
        context,
        relation,
        partition: partition_ref(partition),
        lo: lo.clone(),
        hi: hi.clone(),
        reverse: false,
        limit,
    };
    let found = session.coordinator.leader(partition.group)?.range(request).await?;
    let next = found
        .rows
        .last()
        .filter(|_| found.more)
        .map(|(last, _)| Bytes::from([last, &[0][..]].concat()))
        .or(hi);
    let bytes = found.rows.iter().map(|(key, row)| key.len() + row.row.len()).sum();
    let (keys, wait): (Vec<Bytes>, _) =
        (found.rows.into_iter().map(|(key, _)| key).collect(), session.lock_wait());
    for key in batch(session, target, keys, wait.with_limit(WaitLimit::Skip)).await? {
        batch(session, target, vec![key], wait).await?;
    }
    Ok((next, bytes))
}

/// Copies rows in one transaction; answers those that were skipped.
async fn batch(
    session: &mut SessionState,
    target: &TargetTable,
    keys: Vec<Bytes>,
    wait: LockWait,
) -> Result<Vec<Bytes>, Report> {
    let session = &mut *AsOwner::of(session, target.table.oid)?;
    let (mirror, coordinator) =
        (target.mirror.as_ref().ok_or_else(changed)?, Arc::clone(&session.coordinator));
    let (mut transaction, mut writes, mut skipped) =
        (Transaction::begin(&coordinator).await?, WriteSet::default(), Vec::new());
    // Writing the copy takes this mode in the mirror, where it must not wait for a row's sharers.
    let rows = try_lock_keys(
        &mut transaction,
        target.version,
        target.destination(),
        &keys,
        LockMode::ForNoKeyUpdate,
        wait,
    )
    .await?;
    for (key, row) in keys.into_iter().zip(rows) {
        match row {
            LockedRow::Found(found) => {
                let stored = target.decode(&found.row)?;
                answering(session, target, |_| mirror.put(&mut writes, &stored, found.row.clone()))
                    .await?;
            }
            LockedRow::Skipped => skipped.push(key),
            LockedRow::Missing => {}
        }
    }
    let committed = transaction.commit(target.version, &mut writes, session.lock_wait()).await;
    txn::commit_phase::end();
    match committed? {
        Committed::At(_) => Ok(skipped),
        Committed::Refused(_) => Err(Report::internal("a mirror has refused a row")),
    }
}
