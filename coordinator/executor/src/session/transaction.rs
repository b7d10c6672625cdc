//! A session's transaction: commit, rollback, savepoints, writes, and the notifications that go
//! with them.

use std::sync::Arc;

use common::error::Report;
use common::ids::{CatalogVersion, Timestamp};
use common::sqlstate::SqlState;
use futures::future::BoxFuture;
use rpc::worker_api::{LockWait, ReadAt, Reading, WaitLimit};
use schema::isolation::Modes;
use schema::write_set::{Refusal, WriteSet};
use syntax::parse::ParsedStatement;
use txn::commit_phase;
use txn::pending_notifications::Work;
use txn::schema_changes::SchemaChanges;
use txn::transaction::{Committed, commit_statement};
use txn::transaction_block::commit_taken;

use crate::constraints::foreign_keys::check::run_deferred;
use crate::footprint::Footprint;
use crate::prepared::Prepared;
use crate::session::SessionState;
use crate::session::temporary_tables::{require_schema, schema_after_commit};
use crate::transaction_control;

impl SessionState {
    /// Schema changes from here on belong to the open transaction.
    pub async fn begin_schema_changes(&mut self) -> Result<(), Report> {
        let coordinator = Arc::clone(&self.coordinator);
        if self.schema_changes.is_none()
            && let Some(transaction) = self.transaction.transaction(&coordinator).await?
        {
            let database = &self.connected.open_database;
            let changes = Arc::new(SchemaChanges::new(&coordinator, database, transaction.id()));
            self.sequences.follow(&changes);
            self.schema_changes = Some(changes);
        }
        Ok(())
    }

    /// Commits the open transaction, its rows and its schema changes together; the time of the
    /// rows' commit, if there were any.
    pub fn commit(&mut self) -> BoxFuture<'_, Result<Option<Timestamp>, Report>> {
        Box::pin(async move {
            if (self.transaction.has_deferred() || self.schema_changes.is_some())
                && let Err(error) = Box::pin(self.finish_writes()).await
            {
                self.rollback().await;
                return Err(error);
            }
            let temporary_schema = schema_after_commit(self);
            if let Err(lost) = self.locks.require_held().and_then(|()| require_schema(self)) {
                self.rollback().await;
                return Err(lost);
            }
            let version = self.coordinator.cache.peek().version();
            self.schema_marks.clear();
            self.new_labels.clear();
            let mut notifications = self.notifications.take();
            if let Some(work) = &mut notifications
                && let Err(error) = Box::pin(self.prepare_notifications(work)).await
            {
                self.rollback().await;
                return Err(error);
            }
            let at = match (self.schema_changes.take(), notifications) {
                (None, None) => self.transaction.commit(version).await,
                (changes, notifications) => {
                    Box::pin(self.commit_with(changes, notifications, version)).await
                }
            }?;
            self.committed_temporary_schema = temporary_schema;
            self.connected.effects.note();
            if self.temporary_work {
                Arc::clone(&self.hosts.statements).after_commit(self).await?;
            }
            Ok(at)
        })
    }

    /// Writes the messages for the change stream, and makes sure that the rest can be sent.
    async fn prepare_notifications(&mut self, work: &mut Work) -> Result<(), Report> {
        for mut note in std::mem::take(&mut work.emitted) {
            self.write(self.coordinator.state().version(), &mut note, self.lock_wait()).await?;
        }
        work.prepare(&self.coordinator, self.connected.pid, self.connected.database_oid())
    }

    /// Before a commit that needs the rows at their owners.
    async fn finish_writes(&mut self) -> Result<(), Report> {
        self.flush().await?;
        // A deferred trigger may write rows whose checks and triggers are deferred in turn.
        while self.transaction.has_deferred() {
            run_deferred(self, None).await?;
        }
        Ok(())
    }

    /// Sends the transaction's buffered writes to their owners.
    pub(crate) async fn flush(&mut self) -> Result<(), Report> {
        let wait = self.lock_wait();
        match self.transaction.with_buffered() {
            Some(transaction) => Box::pin(transaction.flush(wait)).await,
            None => Ok(()),
        }
    }

    async fn commit_with(
        &mut self,
        changes: Option<Arc<SchemaChanges>>,
        notifications: Option<Work>,
        version: CatalogVersion,
    ) -> Result<Option<Timestamp>, Report> {
        let changes =
            changes.map(|changes| (changes.settled(|made| self.sequences.settle(made)), changes));
        let transaction = self.transaction.take();
        let (coordinator, pid, database) =
            (Arc::clone(&self.coordinator), self.connected.pid, self.connected.database_oid());
        commit_phase::begin();
        // Once begun it is brought to its end, whether or not the client is still there.
        let committing = common::tasks::spawn("commit_with", async move {
            let committed = match changes {
                Some((made, changes)) => changes.commit(transaction, made).await,
                None => commit_taken(transaction, version).await,
            };
            if let Some(notifications) = notifications {
                notifications.settle(&coordinator, pid, database, committed.is_ok()).await;
            }
            committed
        });
        committing.await.map_err(|error| Report::internal(format!("a commit failed: {error}")))?
    }

    /// A savepoint: schema changes from here on can be undone alone.
    pub(crate) fn mark_schema(&mut self) {
        self.schema_marks.push(self.schema_changes.as_ref().map_or(0, |changes| changes.len()));
    }

    /// Undoes the schema changes that came after a savepoint, which stays.
    pub(crate) async fn roll_back_schema_to(&mut self, position: usize) -> Result<(), Report> {
        self.schema_marks.truncate(position + 1);
        match (&self.schema_changes, self.schema_marks.last()) {
            (Some(changes), Some(length)) => Box::pin(changes.back_to(*length)).await,
            _ => Ok(()),
        }
    }

    /// Sets a savepoint of all that a transaction can undo, and returns its index.
    pub fn set_savepoint(&mut self, name: String) -> usize {
        self.take_over_settings();
        self.transaction.set_savepoint(name);
        self.locks.set_savepoint();
        self.notifications.set_savepoint();
        self.mark_schema();
        self.settings_scope.begin();
        self.transaction.savepoints().saturating_sub(1)
    }

    /// Goes back to a savepoint, which stays.
    pub fn roll_back_to_savepoint(&mut self, position: usize) -> BoxFuture<'_, Result<(), Report>> {
        Box::pin(async move {
            self.take_over_settings();
            self.transaction.roll_back_to(position).await?;
            self.locks.roll_back_to(position).await;
            self.notifications.roll_back_to(position);
            self.roll_back_schema_to(position).await?;
            self.settings_scope.roll_back_to(position, &mut self.settings);
            self.cursors.roll_back_to(position);
            Ok(())
        })
    }

    /// Forgets a savepoint; what was done since stays.
    pub fn release_savepoint(&mut self, position: usize) {
        self.transaction.release(position);
        self.locks.release(position);
        self.notifications.release(position);
        self.schema_marks.truncate(position);
        self.settings_scope.release(position);
        self.cursors.release(position);
    }

    /// Ends the open transaction without its work.
    pub fn rollback(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.schema_marks.clear();
            self.new_labels.clear();
            self.temporary_work = false;
            self.notifications.take();
            Box::pin(self.transaction.rollback()).await;
            if let Some(changes) = self.schema_changes.take() {
                Box::pin(changes.discard()).await;
                self.sequences.forget_own();
            }
        })
    }

    /// Opens a block, unless there is one; answers whether it did.
    pub fn open_block(&mut self, implicit: bool) -> bool {
        let now = self.coordinator.clock.unix_micros();
        let opened = self.transaction.open(now, implicit, self.settings.default_modes());
        if opened {
            self.settings_scope.begin();
        }
        opened
    }

    /// Under `partita.read_staleness`, gives a stale snapshot to a read-only block at its first
    /// query, or to a query by itself that only reads. Answers whether it has opened a block for
    /// that.
    pub fn begin_stale_read<'a>(&'a mut self, prepared: &'a Prepared) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            // Even a read-only transaction may write temporary tables.
            let Some(bound) =
                self.settings.read_staleness().filter(|_| self.temporary_schema.is_none())
            else {
                return false;
            };
            let may = if self.transaction.is_begun() {
                self.transaction.may_read_stale()
            } else {
                prepared.footprint() == Footprint::Reads
            };
            if may && let Some(snapshot) = self.coordinator.stale_snapshot(bound).await {
                let opened = self.open_block(true);
                self.transaction.read_stale(snapshot);
                return opened;
            }
            false
        })
    }

    /// The modes of the transaction, or those that the next one will have.
    pub fn modes(&self) -> Modes {
        let modes = self.transaction.modes().unwrap_or_else(|| self.settings.default_modes());
        Modes {
            read_only: modes.read_only
                || (!self.entered.is_empty() && self.settings.is_read_only_by_function()),
            ..modes
        }
    }

    /// Lets go of the advisory locks of a transaction that has ended.
    pub async fn end_transaction_locks(&mut self) {
        if !self.transaction.keeps_locks() {
            self.locks.end_transaction().await;
        }
        self.notices.append(&mut self.locks.take_warnings());
    }

    /// 25P02 for anything but the end of a block that has failed.
    pub fn refuse_in_failed_block(&self, statement: &ParsedStatement) -> Result<(), Report> {
        if transaction_control::ends_block(statement) { Ok(()) } else { self.refuse_if_failed() }
    }

    /// 25P02 in a block that has failed.
    pub fn refuse_if_failed(&self) -> Result<(), Report> {
        if !self.transaction.is_failed() {
            return Ok(());
        }
        Err(Report::new(
            SqlState::IN_FAILED_SQL_TRANSACTION,
            "current transaction is aborted, commands ignored until end of transaction block",
        ))
    }

    /// A statement has failed: an open block takes nothing more, and by itself it leaves nothing.
    pub fn statement_failed(&mut self) {
        self.transaction.statement_failed();
        if !self.settings_scope.is_open() {
            self.set_by_functions.lock().clear();
        }
    }

    /// The end of a statement that is in no block.
    pub async fn end_notifications_alone(&mut self) -> Result<(), Report> {
        if self.transaction.is_begun() { Ok(()) } else { self.end_notifications(true).await }
    }

    /// The end of statements that were in no block: what they have notified goes out, unless one
    /// has failed.
    pub async fn end_notifications(&mut self, succeeded: bool) -> Result<(), Report> {
        let Some(mut work) = self.notifications.take().filter(|_| succeeded) else { return Ok(()) };
        let (coordinator, pid, database) =
            (Arc::clone(&self.coordinator), self.connected.pid, self.connected.database_oid());
        Box::pin(self.prepare_notifications(&mut work)).await?;
        let settling = common::tasks::spawn("notify", async move {
            work.settle(&coordinator, pid, database, true).await
        });
        settling.await.map_err(|error| {
            Report::internal(format!("notifications were not handed out: {error}"))
        })
    }

    /// How long this session waits for locks.
    pub fn lock_wait(&self) -> LockWait {
        let millis =
            |limit: std::time::Duration| u32::try_from(limit.as_millis()).unwrap_or(u32::MAX);
        let timeouts = self.settings.timeouts();
        LockWait {
            limit: timeouts
                .lock
                .map_or(WaitLimit::Forever, |limit| WaitLimit::Millis(millis(limit))),
            session: self.connected.pid,
            deadlock_ms: timeouts.deadlock.map_or(LockWait::DEADLOCK_MS, millis),
            restarts: self.statement.attempt.restarts,
            read_at: self.statement.attempt.read_at.get().copied(),
        }
    }

    /// What the reads of a statement that begins now carry.
    pub fn reading(&self, catalog_version: CatalogVersion, at: ReadAt) -> Reading {
        self.transaction.reading(catalog_version, at, self.lock_wait())
    }

    /// See [`txn::transaction::Transaction::buffer`].
    pub(crate) async fn buffer(
        &mut self,
        version: CatalogVersion,
        writes: &mut WriteSet,
    ) -> Result<bool, Report> {
        let transaction = self.transaction.transaction(&self.coordinator).await?;
        // A single write moves no row. If it is sent after all, a deletion is harmlessly noted
        // twice.
        let is_buffered = transaction.is_some_and(|transaction| {
            if writes.len() == 1
                && let Some(log) = self.cursors.note_writes(writes)
            {
                transaction.undo_with(log);
            }
            transaction.buffer(version, writes)
        });
        if is_buffered {
            self.statement.keep_events(writes.take_events())?;
        }
        Ok(is_buffered)
    }

    /// Writes a statement's rows.
    pub fn write<'a>(
        &'a mut self,
        version: CatalogVersion,
        writes: &'a mut WriteSet,
        wait: LockWait,
    ) -> BoxFuture<'a, Result<Option<Refusal>, Report>> {
        Box::pin(async move {
            self.statement.keep_events(writes.take_events())?;
            if let Some(transaction) = self.transaction.transaction(&self.coordinator).await? {
                if let Some(log) = self.cursors.note_writes(writes) {
                    transaction.undo_with(log);
                }
                return transaction.write(version, writes, wait).await;
            }
            self.locks.require_held()?;
            match commit_statement(&self.coordinator, version, writes, wait).await? {
                Committed::At(at) => {
                    self.last_commit = self.last_commit.max(at);
                    Ok(None)
                }
                Committed::Refused(refusal) => Ok(Some(refusal)),
            }
        })
    }
}
