//! A session's transaction block, from BEGIN to COMMIT.
//!
//! A block is made explicit by BEGIN, or implicit by the protocol: the statements of one simple
//! query, a pipeline up to its Sync, and a single statement above READ COMMITTED. Its work at the
//! groups ([`Transaction`]) begins with its first write or lock.
//!
//! A savepoint is a [`Mark`] in that work, taken without asking anybody. A block whose statement
//! has failed keeps its work as long as it has a savepoint to go back to; without one the work is
//! undone at once, so that its locks are free.

pub mod deferred;
pub mod tasks;

use std::sync::Arc;

use batch::read_log::ReadLog;
use bytes::Bytes;
use catalog::objects::triggers::ConstraintTiming;
use common::error::Report;
use common::ids::{CatalogVersion, GroupId, Oid, RelationId, Timestamp};
use common::sqlstate::SqlState;
use rpc::worker_api::{FoundRow, LockWait, ReadAt, Reading};
use schema::foreign_keys::CompiledKey;
use schema::isolation::{Isolation, Modes, NewModes, concurrent_change};
use schema::write_set::WriteSet;

use crate::coordinator::Coordinator;
use crate::exported_snapshots::Exporter;
use crate::snapshots::Snapshot;
use crate::transaction::{Committed, Mark, SerializableReads, Transaction, late_refusal};
use crate::transaction_block::deferred::{Deferred, DeferredMark, Orphans};
use crate::transaction_block::tasks::{Task, Tasks};
use crate::used_tables::UsedTables;

struct Savepoint {
    name: String,
    mark: Mark,
    modes: Modes,
    deferred: DeferredMark,
}

struct Block {
    implicit: bool,
    failed: bool,
    began_micros: i64,
    modes: Modes,
    /// A statement has read or written: the isolation level stands.
    has_queried: bool,
    /// What all statements read at, above READ COMMITTED.
    snapshot: Option<Arc<Snapshot>>,
    /// The stale snapshot that it was given, which followers may serve.
    stale: Option<Timestamp>,
    /// Of a serializable block. They stay while its snapshot is exchanged.
    reads: Option<SerializableReads>,
    /// From its first statement under a snapshot that it keeps.
    used_tables: Option<UsedTables>,
    transaction: Option<Transaction>,
    savepoints: Vec<Savepoint>,
    /// What foreign keys demand before the commit.
    deferred: Deferred,
}

impl Block {
    fn read_at(&mut self, snapshot: Arc<Snapshot>) {
        self.reads = (self.modes.isolation == Isolation::Serializable)
            .then(|| SerializableReads { snapshot: snapshot.at(), log: Arc::default() });
        self.snapshot = Some(snapshot);
        // LOCK TABLE has begun the work before the snapshot.
        if let Some(transaction) = &mut self.transaction {
            transaction.validate(self.reads.clone());
        }
        self.note_snapshot();
    }

    /// Passes the block's snapshot on to its work. Under READ COMMITTED a block has one only
    /// while it reads or maintains an incremental view, and later writes must not carry that.
    fn note_snapshot(&mut self) {
        if !self.modes.isolation.keeps_snapshot() {
            return;
        }
        if let (Some(transaction), Some(snapshot)) = (&mut self.transaction, &self.snapshot) {
            transaction.keep_snapshot(snapshot.at());
        }
    }

    /// Tells the work whether a return to a savepoint could free locks that stand for reads.
    fn note_savepoints(&mut self) {
        let is_due = self.modes.isolation == Isolation::Serializable && !self.savepoints.is_empty();
        if let Some(transaction) = &mut self.transaction {
            transaction.note_lock_reads(is_due);
        }
    }
}

/// The newest version of a row that a block may change: others' changes after its snapshot are
/// conflicts.
#[derive(Clone, Copy, Debug)]
pub struct VersionBound(Option<Timestamp>);

impl VersionBound {
    /// Whether rows of any version may be changed, as under READ COMMITTED.
    pub fn is_none(self) -> bool {
        self.0.is_none()
    }

    /// 40001 for a version that is newer. The block's own is [`Timestamp::MAX`].
    pub fn check(self, version: Timestamp) -> Result<(), Report> {
        let is_newer =
            self.0.is_some_and(|snapshot| version > snapshot && version != Timestamp::MAX);
        if is_newer { Err(concurrent_change(false)) } else { Ok(()) }
    }
}

/// A session's block, if it is in one.
#[derive(Default)]
pub struct TransactionBlock(Option<Box<Block>>);

impl TransactionBlock {
    /// Whether there is a block, failed ones included.
    pub fn is_begun(&self) -> bool {
        self.0.is_some()
    }

    /// Whether a statement failed in this block.
    pub fn is_failed(&self) -> bool {
        self.0.as_ref().is_some_and(|block| block.failed)
    }

    /// Whether the client opened a block with BEGIN: what ReadyForQuery reports.
    pub fn is_explicit(&self) -> bool {
        self.0.as_ref().is_some_and(|block| !block.implicit)
    }

    /// Whether statements here commit together.
    pub fn is_open(&self) -> bool {
        self.0.as_ref().is_some_and(|block| !block.failed)
    }

    /// Whether what it has locked stays locked: as long as it is open, or can be opened again by
    /// going back to a savepoint.
    pub fn keeps_locks(&self) -> bool {
        self.0.as_ref().is_some_and(|block| !block.failed || !block.savepoints.is_empty())
    }

    /// When the block began.
    pub fn began_micros(&self) -> Option<i64> {
        self.0.as_ref().map(|block| block.began_micros)
    }

    /// What `pg_export_snapshot` needs of the block; `None` outside of one.
    pub fn exporter(&self) -> Option<Exporter> {
        let block = self.0.as_ref()?;
        Some(Exporter {
            snapshot: block.snapshot.as_ref().map(|snapshot| snapshot.at()),
            modes: block.modes,
            is_nested: !block.savepoints.is_empty(),
        })
    }

    /// The modes of the block.
    pub fn modes(&self) -> Option<Modes> {
        self.0.as_ref().map(|block| block.modes)
    }

    /// What the reads of a statement that begins now carry, of this block's writes too.
    pub fn reading(&self, catalog_version: CatalogVersion, at: ReadAt, wait: LockWait) -> Reading {
        let transaction = self.0.as_ref().and_then(|block| block.transaction.as_ref());
        let may_follow = self
            .0
            .as_ref()
            .and_then(|block| block.stale)
            .is_some_and(|stale| at == ReadAt::Snapshot(stale));
        Reading {
            catalog_version,
            at,
            own: transaction.map(Transaction::reading),
            wait,
            may_follow,
        }
    }

    /// Lets go of what a block without writes has locked, at leaders that know this version of the
    /// catalog. Its commit then no longer depends on those locks.
    pub async fn release_locks(&mut self, version: CatalogVersion) {
        let has_only_locks = |work: &mut Transaction| work.prepare_participants().is_empty();
        if let Some(transaction) =
            self.0.as_mut().and_then(|block| block.transaction.take_if(has_only_locks))
        {
            transaction.release(version).await;
        }
    }

    /// Whether the block has asked any group to lock or write.
    pub fn has_work(&self) -> bool {
        self.0.as_ref().is_some_and(|block| block.transaction.is_some())
    }

    /// The groups that must prepare the block's writes; none when it has not written.
    pub fn prepare_participants(&self) -> Vec<GroupId> {
        self.0
            .as_ref()
            .and_then(|block| block.transaction.as_ref())
            .map(Transaction::prepare_participants)
            .unwrap_or_default()
    }

    /// Whether the block has written rows (or entries) of a key space.
    pub fn has_written(&self, relation: RelationId) -> bool {
        self.0
            .as_ref()
            .and_then(|block| block.transaction.as_ref())
            .is_some_and(|transaction| transaction.has_written(relation))
    }

    /// Notes that groups have filled a key space that the block has created. It then counts as
    /// written.
    pub fn note_filled(&mut self, relation: RelationId) {
        if let Some(transaction) = self.0.as_mut().and_then(|block| block.transaction.as_mut()) {
            transaction.note_filled(relation);
        }
    }

    /// The snapshot of a block that keeps one.
    pub fn snapshot(&self) -> Option<&Arc<Snapshot>> {
        self.0.as_ref()?.snapshot.as_ref()
    }

    /// What has been read under the block's snapshot, if all its statements read at one.
    pub fn used_tables(&mut self, coordinator: &Coordinator) -> Option<&mut UsedTables> {
        let block = self.0.as_deref_mut()?;
        let keeps_snapshot = block.modes.isolation.keeps_snapshot() || block.stale.is_some();
        (keeps_snapshot && block.snapshot.is_some())
            .then(|| block.used_tables.get_or_insert_with(|| UsedTables::new(coordinator)))
    }

    /// Whether a statement has read a table or a view under the block's snapshot.
    pub fn has_read_tables(&self) -> bool {
        self.0
            .as_ref()
            .and_then(|block| block.used_tables.as_ref())
            .is_some_and(UsedTables::has_any)
    }

    /// See [`UsedTables::note_overtaken`].
    pub fn note_overtaken(&mut self, coordinator: &Coordinator, table: Oid) {
        if let Some(block) = &mut self.0 {
            let used = block.used_tables.get_or_insert_with(|| UsedTables::new(coordinator));
            used.note_overtaken(&coordinator.state(), table);
        }
    }

    /// Gives a block another snapshot, or none, as under READ COMMITTED; answers the one that it
    /// had.
    pub fn exchange_snapshot(&mut self, snapshot: Option<Arc<Snapshot>>) -> Option<Arc<Snapshot>> {
        let block = self.0.as_mut()?;
        let earlier = std::mem::replace(&mut block.snapshot, snapshot);
        block.note_snapshot();
        earlier
    }

    /// Where a read of one row reads: at the block's snapshot, or at the newest state.
    pub fn read_at(&self) -> ReadAt {
        self.snapshot().map_or(ReadAt::Newest, |snapshot| ReadAt::Snapshot(snapshot.at()))
    }

    /// Notes what a serializable block reads.
    pub fn reads(&self) -> Option<&Arc<ReadLog>> {
        self.0.as_ref()?.reads.as_ref().map(|reads| &reads.log)
    }

    /// The block's transaction, if it has begun one.
    pub fn work(&self) -> Option<&Transaction> {
        self.0.as_ref()?.transaction.as_ref()
    }

    /// What rows that this block wants to change must not be newer than.
    pub fn bound(&self) -> VersionBound {
        VersionBound(self.snapshot().map(|snapshot| snapshot.at()))
    }

    /// A statement failed. Without a savepoint the block's work is undone, in the background.
    pub fn statement_failed(&mut self) {
        let Some(block) = &mut self.0 else { return };
        block.failed = true;
        if block.savepoints.is_empty() {
            block.transaction = None;
            block.snapshot = None;
        }
    }

    /// Opens a block; inside one, nothing happens. Answers whether it has opened one.
    pub fn open(&mut self, began_micros: i64, implicit: bool, modes: Modes) -> bool {
        if self.0.is_some() {
            return false;
        }
        self.0 = Some(Box::new(Block {
            implicit,
            failed: false,
            began_micros,
            modes,
            has_queried: false,
            snapshot: None,
            stale: None,
            reads: None,
            used_tables: None,
            transaction: None,
            savepoints: Vec::new(),
            deferred: Deferred::default(),
        }));
        true
    }

    /// BEGIN inside an implicit block makes it one that only COMMIT or ROLLBACK ends.
    pub fn make_explicit(&mut self) {
        if let Some(block) = &mut self.0 {
            block.implicit = false;
        }
    }

    /// Changes the modes, as long as they can be changed.
    pub fn set_modes(&mut self, new: NewModes) -> Result<(), Report> {
        let Some(block) = &mut self.0 else { return Ok(()) };
        let refuse = |message: &str| Err(Report::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
        let is_nested = !block.savepoints.is_empty();
        if let Some(isolation) = new.isolation.filter(|new| *new != block.modes.isolation) {
            if block.has_queried {
                return refuse("SET TRANSACTION ISOLATION LEVEL must be called before any query");
            }
            if is_nested {
                return refuse(
                    "SET TRANSACTION ISOLATION LEVEL must not be called in a subtransaction",
                );
            }
            block.modes.isolation = isolation;
        }
        if let Some(read_only) = new.read_only {
            if !read_only && block.modes.read_only {
                if block.savepoints.iter().any(|savepoint| savepoint.modes.read_only) {
                    return refuse(
                        "cannot set transaction read-write mode inside a read-only transaction",
                    );
                }
                if block.has_queried {
                    return refuse("transaction read-write mode must be set before any query");
                }
            }
            block.modes.read_only = read_only;
        }
        if let Some(deferrable) = new.deferrable {
            if is_nested {
                return refuse(
                    "SET TRANSACTION [NOT] DEFERRABLE cannot be called within a subtransaction",
                );
            }
            if block.has_queried {
                return refuse("SET TRANSACTION [NOT] DEFERRABLE must be called before any query");
            }
            block.modes.deferrable = deferrable;
        }
        Ok(())
    }

    /// A statement that reads or writes begins: the first one of a block that keeps a snapshot
    /// takes it.
    pub async fn begin_query(&mut self, coordinator: &Coordinator) -> Result<(), Report> {
        let Some(block) = self.0.as_mut().filter(|block| !block.failed) else { return Ok(()) };
        // A later statement that finds no snapshot runs inside work that reads the newest rows.
        if !block.has_queried && block.snapshot.is_none() && block.modes.isolation.keeps_snapshot()
        {
            block.read_at(coordinator.snapshots.keep(coordinator.timestamp().await?));
        }
        block.has_queried = true;
        Ok(())
    }

    /// Whether the block has neither run a query nor set a savepoint, so that it can still import a
    /// snapshot.
    pub fn is_fresh(&self) -> bool {
        self.0.as_ref().is_none_or(|block| !block.has_queried && block.savepoints.is_empty())
    }

    /// Whether the block is read-only for good, and has neither read nor locked anything.
    pub fn may_read_stale(&self) -> bool {
        self.is_fresh()
            && self.0.as_ref().is_some_and(|block| {
                block.modes.read_only && !block.failed && block.transaction.is_none()
            })
    }

    /// All statements of the block read at this stale snapshot, whatever its isolation level.
    pub fn read_stale(&mut self, snapshot: Arc<Snapshot>) {
        if let Some(block) = &mut self.0 {
            block.stale = Some(snapshot.at());
        }
        self.import_snapshot(snapshot);
    }

    /// SET TRANSACTION SNAPSHOT.
    pub fn import_snapshot(&mut self, snapshot: Arc<Snapshot>) {
        if let Some(block) = &mut self.0 {
            block.has_queried = true;
            block.read_at(snapshot);
        }
    }

    /// Ends the block, with its work: answers when it committed, and `None` when it wrote nothing
    /// or had failed.
    pub async fn commit(&mut self, version: CatalogVersion) -> Result<Option<Timestamp>, Report> {
        commit_taken(self.take(), version).await
    }

    /// Ends the block; its work, if it has not failed, is the caller's.
    pub fn take(&mut self) -> Option<Transaction> {
        self.0.take().filter(|block| !block.failed)?.transaction
    }

    /// Ends the block without its work.
    pub async fn rollback(&mut self) {
        if let Some(transaction) = self.0.take().and_then(|block| block.transaction) {
            transaction.abort().await;
        }
    }

    /// The block's transaction, begun now if the block has not written yet; `None` outside a block.
    pub async fn transaction(
        &mut self,
        coordinator: &Arc<Coordinator>,
    ) -> Result<Option<&mut Transaction>, Report> {
        let Some(block) = self.0.as_mut().filter(|block| !block.failed) else { return Ok(None) };
        if block.transaction.is_none() {
            let mut transaction = Transaction::begin(coordinator).await?;
            transaction.validate(block.reads.clone());
            block.transaction = Some(transaction);
            block.note_savepoints();
            block.note_snapshot();
        }
        Ok(block.transaction.as_mut())
    }

    /// See [`Transaction::buffered`].
    pub fn buffered(&self, relation: RelationId, key: &[u8]) -> Option<Option<FoundRow>> {
        self.0.as_ref()?.transaction.as_ref()?.buffered(relation, key)
    }

    /// The same, if [`Transaction::may_show_buffered`].
    pub fn shown_buffered(&self, relation: RelationId, key: &[u8]) -> Option<Option<FoundRow>> {
        let transaction = self.0.as_ref()?.transaction.as_ref();
        transaction.filter(|it| it.may_show_buffered())?.buffered(relation, key)
    }

    /// Whether a buffered insert may hide a row that the block's snapshot has under the same key.
    pub fn may_hide_row(&self, relation: RelationId, key: &[u8]) -> bool {
        self.snapshot().is_some()
            && self.modes().is_some_and(|modes| modes.isolation.keeps_snapshot())
            && self.work().is_some_and(|work| work.has_buffered_insert(relation, key))
    }

    /// Takes the work of a block that goes on without any.
    pub fn take_work(&mut self) -> Option<Transaction> {
        self.0.as_mut()?.transaction.take()
    }

    /// See [`Transaction::note_inserted`].
    pub fn note_inserted(&mut self, relation: RelationId, key: Bytes) {
        if let Some(transaction) = self.0.as_mut().and_then(|block| block.transaction.as_mut()) {
            transaction.note_inserted(relation, key);
        }
    }

    /// See [`Transaction::has_inserted`].
    pub fn has_inserted(&self, relation: RelationId, key: &[u8]) -> bool {
        let transaction = self.0.as_ref().and_then(|block| block.transaction.as_ref());
        transaction.is_some_and(|transaction| transaction.has_inserted(relation, key))
    }

    /// See [`Transaction::require_unmoved`].
    pub fn require_unmoved(&mut self) -> Result<(), Report> {
        let transaction = self.0.as_mut().and_then(|block| block.transaction.as_mut());
        transaction.map_or(Ok(()), Transaction::require_unmoved)
    }

    /// The block's transaction, if it has buffered writes and has not failed.
    pub fn with_buffered(&mut self) -> Option<&mut Transaction> {
        self.0
            .as_mut()
            .filter(|block| !block.failed)?
            .transaction
            .as_mut()
            .filter(|transaction| transaction.has_buffered())
    }

    /// The position that the block's writes have reached.
    pub fn mark(&mut self) -> Mark {
        let transaction = self.0.as_mut().and_then(|block| block.transaction.as_mut());
        transaction.map(Transaction::mark).unwrap_or_default()
    }

    /// Undoes what was written and locked since.
    pub async fn undo(&mut self, to: &Mark) -> Result<(), Report> {
        match self.0.as_mut().and_then(|block| block.transaction.as_mut()) {
            Some(transaction) => transaction.undo(to).await,
            None => Ok(()),
        }
    }

    /// See [`Transaction::undo_writes`].
    pub async fn undo_writes(&mut self, to: &Mark, was_refused: bool) -> Result<(), Report> {
        match self.0.as_mut().and_then(|block| block.transaction.as_mut()) {
            Some(transaction) => transaction.undo_writes(to, was_refused).await,
            None => Ok(()),
        }
    }

    /// Continues the transaction of a statement by itself, in a block that has no work yet.
    pub fn adopt(&mut self, transaction: Transaction) {
        if let Some(block) = &mut self.0 {
            block.transaction = Some(transaction);
        }
    }

    /// Moves the savepoints from that index on to the present, so that no return to them undoes the
    /// writes so far. Nothing may have been written or locked under them but those writes.
    pub fn advance_savepoints(&mut self, from: usize) {
        let mark = self.mark();
        let savepoints = self.0.iter_mut().flat_map(|block| &mut block.savepoints).skip(from);
        savepoints.for_each(|savepoint| savepoint.mark = mark.clone());
    }

    /// Whether a task of that constraint waits for the end of the transaction.
    pub fn defers(&self, key: &CompiledKey, task: &Task) -> bool {
        task.can_wait() && self.0.as_ref().is_some_and(|block| block.deferred.defers(key))
    }

    /// Whether a constraint's trigger waits for the end of the transaction.
    pub fn defers_trigger(&self, trigger: Oid, timing: ConstraintTiming) -> bool {
        self.0.as_ref().is_some_and(|block| block.deferred.defers_trigger(trigger, timing))
    }

    /// Keeps tasks for the end of the transaction.
    pub fn defer(&mut self, tasks: Vec<Task>) -> Result<(), Report> {
        self.0.as_mut().map_or(Ok(()), |block| block.deferred.add(tasks))
    }

    /// Whether something waits for the end of the transaction.
    pub fn has_deferred(&self) -> bool {
        self.0.as_ref().is_some_and(|block| !block.failed && !block.deferred.is_empty())
    }

    /// Whether something waits that looks at rows of a table.
    pub fn has_deferred_of(&self, table: Oid) -> bool {
        self.0.as_ref().is_some_and(|block| block.deferred.is_about(table))
    }

    /// Whether a foreign key waits for nothing but rows that have kept their reference.
    pub fn defers_only_kept(&self, constraint: Oid) -> bool {
        self.0.as_ref().is_some_and(|block| block.deferred.follows_only_kept(constraint))
    }

    /// Whether a check may pass over an orphan of this parent; see [`Orphans`].
    pub fn excuses(&mut self, parent: (Oid, Option<&[u8]>), reason: Orphans) -> bool {
        self.0.as_mut().is_some_and(|block| block.deferred.excuses(parent, reason))
    }

    /// Takes what waits, of these constraints or of all.
    pub fn take_deferred(&mut self, constraints: Option<&[Oid]>) -> Result<Tasks, Report> {
        self.0.as_mut().map_or(Ok(Tasks::default()), |block| block.deferred.take(constraints))
    }

    /// SET CONSTRAINTS.
    pub fn set_constraints(&mut self, constraints: Option<&[Oid]>, deferred: bool) {
        if let Some(block) = &mut self.0 {
            block.deferred.set_modes(constraints, deferred);
        }
    }

    /// The position that the deferred tasks have reached.
    pub fn deferred_mark(&self) -> DeferredMark {
        self.0.as_ref().map(|block| block.deferred.mark()).unwrap_or_default()
    }

    /// Forgets the tasks that were deferred since.
    pub fn forget_deferred(&mut self, mark: &DeferredMark) {
        if let Some(block) = &mut self.0 {
            block.deferred.back_to(mark);
        }
    }

    /// SAVEPOINT: costs no message.
    pub fn set_savepoint(&mut self, name: String) {
        let mark = self.mark();
        if let Some(block) = &mut self.0 {
            block.savepoints.push(Savepoint {
                name,
                mark,
                modes: block.modes,
                deferred: block.deferred.mark(),
            });
            block.note_savepoints();
        }
    }

    /// How many savepoints there are.
    pub fn savepoints(&self) -> usize {
        self.0.as_ref().map_or(0, |block| block.savepoints.len())
    }

    /// The index of the newest savepoint of that name.
    pub fn savepoint(&self, name: &str) -> Result<usize, Report> {
        let position = self.0.as_ref().and_then(|block| {
            block.savepoints.iter().rposition(|savepoint| savepoint.name == name)
        });
        let missing = || format!("savepoint \"{name}\" does not exist");
        position.ok_or_else(|| Report::new(SqlState::INVALID_SAVEPOINT_SPECIFICATION, missing()))
    }

    /// RELEASE: the savepoint and later ones go, their work stays.
    pub fn release(&mut self, position: usize) {
        if let Some(block) = &mut self.0 {
            block.savepoints.truncate(position);
            block.note_savepoints();
        }
    }

    /// ROLLBACK TO: the work since goes, with the later savepoints; a failed block takes
    /// statements again.
    pub async fn roll_back_to(&mut self, position: usize) -> Result<(), Report> {
        let Some(block) = &mut self.0 else { return Ok(()) };
        block.savepoints.truncate(position + 1);
        let Some(savepoint) = block.savepoints.last() else { return Ok(()) };
        let (mark, modes, deferred) =
            (savepoint.mark.clone(), savepoint.modes, savepoint.deferred.clone());
        // Until the work is undone, the block has failed.
        block.failed = true;
        if let Some(transaction) = &mut block.transaction {
            transaction.keep_lock_reads();
            transaction.undo(&mark).await?;
        }
        block.deferred.back_to(&deferred);
        block.modes = modes;
        block.failed = false;
        Ok(())
    }
}

/// Commits the work that [`TransactionBlock::take`] has given.
pub async fn commit_taken(
    work: Option<Transaction>,
    version: CatalogVersion,
) -> Result<Option<Timestamp>, Report> {
    let Some(transaction) = work else { return Ok(None) };
    let coordinator = Arc::clone(transaction.coordinator());
    match transaction.commit(version, &mut WriteSet::default(), LockWait::FOREVER).await? {
        Committed::At(at) => Ok(Some(at)),
        Committed::Refused(refusal) => Err(late_refusal(&coordinator, &refusal)),
    }
}
