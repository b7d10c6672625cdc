//! The rows of a cursor that other transactions have deleted, or given another key.
//!
//! Under READ COMMITTED, WHERE CURRENT OF runs at a later snapshot than its cursor. The versions of
//! the key between the two show whether it still has the same row. They do not show where a row has
//! gone, so the statement fails unless the row was certainly deleted. A change after the
//! statement's snapshot makes the statement, and so this check, run again.

use batch::replacement;
use bytes::Bytes;
use common::error::Report;
use common::ids::{GroupId, Timestamp};
use common::sqlstate::SqlState;
use compiler::bound::BoundStatement;
use rpc::worker_api::{FoundRow, GetRequest, PartitionRef, RangeRequest, ReadAt, ReadContext};
use schema::target_table::TargetTable;

use crate::cursors::statements::declared;
use crate::prepared::Prepared;
use crate::session::SessionState;

/// So many rows are searched for one that may be the cursor's under another key.
const SEARCHED_ROWS_MAX: usize = 100_000;
/// One call reads so many of them.
const CALL_ROWS: u32 = 4_096;

/// Whether a statement's snapshot is one of the two that [`check`] compares.
pub(crate) fn needs_snapshot(prepared: &Prepared) -> bool {
    !prepared.bound.accesses.cursors.is_empty()
        || declared(prepared).is_some_and(|it| !it.locks_rows && !it.keys.is_empty())
}

/// Notes which of the rows that a statement names by cursors are deleted, and fails with 40001 for
/// one that may have moved. It also refuses a cursor that has no row.
pub(crate) async fn check(session: &SessionState, prepared: &Prepared) -> Result<(), Report> {
    let runs = !matches!(prepared.bound.statement, BoundStatement::Explain { analyze: false, .. });
    let Some(now) = session.held_snapshot().filter(|_| runs) else { return Ok(()) };
    for (name, relation) in &prepared.bound.accesses.cursors {
        let cursors = &session.cursors;
        // The statement asks for the cursor's row only if it meets a row itself.
        if let Some(table) = prepared.view.state().table_ref(*relation)
            && cursors.get(name).is_some_and(|cursor| cursor.current.lock().is_none())
        {
            cursors.row_key(prepared.view.state(), name, *relation, &table.name)?;
        }
        let since = cursors.by_name.lock().get(name).and_then(|entry| entry.snapshot.clone());
        let Some((cursor, since)) = cursors.get(name).zip(since) else { continue };
        let Ok((key, table)) = cursor.row_key(*relation, "") else { continue };
        if now.at() <= since.at()
            || cursors.row_key(prepared.view.state(), name, *relation, "").is_err()
        {
            continue;
        }
        let targets = session.target_tree(&prepared.view, table)?;
        let history = History { session, target: targets.root(), key: key.clone().into() };
        let Some(left) = history.departure(since.at(), now.at()).await? else { continue };
        if history.may_have_moved(left).await? {
            let message = format!(
                "could not serialize access due to concurrent delete or key change of the current \
                 row of cursor \"{name}\""
            );
            return Err(Report::new(SqlState::SERIALIZATION_FAILURE, message)
                .with_hint("Declare the cursor FOR UPDATE."));
        }
        *cursor.deleted.lock() = Some((key, table));
    }
    Ok(())
}

/// The committed versions of one key.
struct History<'a> {
    session: &'a SessionState,
    target: &'a TargetTable,
    key: Bytes,
}

impl History<'_> {
    /// The commit at which the row of the snapshot `since` has left the key, if it has by `at`.
    async fn departure(
        &self,
        since: Timestamp,
        mut at: Timestamp,
    ) -> Result<Option<Timestamp>, Report> {
        let mut left = None;
        // A row id is never changed or used again.
        let is_row_id = |position: &usize| Some(*position) == self.target.row_id;
        if self.target.key_positions.iter().all(is_row_id) {
            return Ok(None);
        }
        while at > since {
            let (commit, has_left) = match self.row(at).await? {
                Some(found) if found.version <= since => break,
                Some(found) => (found.version, replacement::is_marked(&found.row)),
                // The cursor has read a row that its own transaction has written.
                None if self.row(since).await?.is_none() => return Ok(None),
                None => (self.deletion(since, at).await?, true),
            };
            left = if has_left { Some(commit) } else { left };
            at = Timestamp(commit.min(at).0 - 1);
        }
        Ok(left)
    }

    /// Finds a commit that has freed the key, between a time with a row and a later one without.
    async fn deletion(
        &self,
        mut with: Timestamp,
        mut without: Timestamp,
    ) -> Result<Timestamp, Report> {
        while without.0 - with.0 > 1 {
            let middle = Timestamp(with.0.midpoint(without.0));
            match self.row(middle).await? {
                Some(_) => with = middle,
                None => without = middle,
            }
        }
        Ok(without)
    }

    /// Whether the commit may have kept the row, which it has not if it has only deleted rows.
    async fn may_have_moved(&self, commit: Timestamp) -> Result<bool, Report> {
        let mut searched = 0;
        for part in self.target.map.partitions.iter() {
            let partition = PartitionRef { id: part.id, epoch: part.epoch, shard: part.shard };
            let mut next = Some(Bytes::new());
            while let Some(lo) = next {
                let request = RangeRequest {
                    context: self.context(part.group, commit),
                    relation: self.target.table.storage,
                    partition,
                    lo,
                    hi: None,
                    reverse: false,
                    limit: CALL_ROWS,
                };
                let found = self.session.coordinator.leader(part.group)?.range(request).await?;
                searched += found.rows.len();
                if searched > SEARCHED_ROWS_MAX
                    || found.rows.iter().any(|(_, row)| row.version == commit)
                {
                    return Ok(true);
                }
                let last = found.rows.last().filter(|_| found.more);
                next = last.map(|(key, _)| key.iter().copied().chain([0]).collect());
            }
        }
        Ok(false)
    }

    async fn row(&self, at: Timestamp) -> Result<Option<FoundRow>, Report> {
        let (group, partition) = self.target.destination().route(&self.key);
        let request = GetRequest {
            context: self.context(group, at),
            relation: self.target.table.storage,
            partition,
            keys: vec![self.key.clone()],
        };
        Ok(self.session.coordinator.leader(group)?.get(request).await?.pop().flatten())
    }

    /// A read names its transaction, whose locks must not stop it, but sees none of its writes.
    fn context(&self, group: GroupId, at: Timestamp) -> ReadContext {
        let reading = self.session.reading(self.target.version, ReadAt::Snapshot(at));
        let mut context = reading.at_group(group);
        if let Some(own) = &mut context.own {
            own.up_to = Timestamp::MIN;
        }
        context
    }
}
