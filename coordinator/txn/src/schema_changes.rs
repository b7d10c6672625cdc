//! Schema changes inside a transaction.
//!
//! They are kept in the session, which binds its statements against the catalog with them applied.
//! Workers learn what they must know of new tables and indexes through the transaction's pending
//! catalog changes ([`catalog::state::pending`]). The end of the transaction publishes all of it in
//! one step, together with the rows, or discards it.
//!
//! The changes are validated against each later state of the catalog, by their claims
//! ([`catalog::state::claims`]). A statement locks them at its end, and runs again if they
//! conflict by then (see the crate `ddl`). A later conflict, with a change that takes no such
//! locks, fails the transaction with 40001.
//!
//! A change that has locked a table relies on the rows that it has seen there. A failover can take
//! the lock at any moment, so the catalog must hold the table before the groups confirm the lock:
//! the changes are prepared, the rows commit or the locks are confirmed, and the changes are
//! finished.

mod announcement;
mod cleanup;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use catalog::error::CatalogError;
use catalog::objects::Table;
use catalog::state::CatalogState;
use catalog::state::changes::Change;
use catalog::state::claims::{Claims, is_redefined};
use catalog::state::pending::{Prepared, Step};
use catalog::transaction_state::TransactionState;
use common::error::Report;
use common::fail_point;
use common::ids::{CatalogVersion, GroupId, Oid, Timestamp, TransactionId};
use common::sqlstate::SqlState;
use parking_lot::Mutex;
use rpc::error::is_lost_answer;
use rpc::worker_api::LockWait;
use schema::schema_view::SchemaView;
use schema::write_set::WriteSet;

pub use self::cleanup::{drop_abandoned, tend_schema_changes};
use crate::coordinator::{CATALOG_WAIT, Coordinator};
use crate::databases::OpenDatabase;
use crate::transaction::{Committed, Transaction};

/// How often a change is proposed again when the catalog changes under it.
const ATTEMPTS_MAX: usize = 1_000;
/// Between two attempts to reach a catalog that does not answer.
const CATALOG_PAUSE: Duration = Duration::from_millis(200);

/// The schema changes of one open transaction. Dropping it discards them.
pub struct SchemaChanges {
    coordinator: Arc<Coordinator>,
    /// Whose objects the transaction sees.
    database: Arc<OpenDatabase>,
    transaction: TransactionId,
    changes: Mutex<Changes>,
}

#[derive(Default)]
struct Changes {
    made: Vec<Change>,
    /// The claims that are locked.
    locked: Claims,
    /// The tables that the running statement has locked, as they were committed then.
    read: HashMap<Oid, Arc<Table>>,
    /// Whether any statement has locked a table that others use.
    has_locked_table: bool,
    /// The newest version that `made` could be applied to.
    state: Option<Arc<TransactionState>>,
    /// The last view, and the state that it shows.
    view: Option<(Arc<SchemaView>, Arc<TransactionState>)>,
    status: PendingStatus,
    ended: bool,
}

/// What the catalog has of the transaction.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
enum PendingStatus {
    #[default]
    Absent,
    /// What workers must know of the changes.
    Complete,
    /// The answer to a step did not arrive.
    Unknown,
}

/// Numbers for views that one session sees.
static VIEWS: AtomicU64 = AtomicU64::new(1);

impl SchemaChanges {
    /// None yet.
    pub fn new(
        coordinator: &Arc<Coordinator>,
        database: &Arc<OpenDatabase>,
        transaction: TransactionId,
    ) -> Self {
        coordinator.schema_changes.lock().insert(transaction);
        Self {
            coordinator: Arc::clone(coordinator),
            database: Arc::clone(database),
            transaction,
            changes: Mutex::default(),
        }
    }

    /// The catalog as the transaction sees it.
    pub fn view(&self) -> Arc<SchemaView> {
        // When another transaction has changed the same things, the commit will say so.
        let state = self.state_on(self.coordinator.state()).ok();
        let mut changes = self.changes.lock();
        let previous = match (&changes.view, &state) {
            (Some((view, shown)), Some(state)) if !Arc::ptr_eq(shown, state) => Arc::clone(view),
            (Some((view, _)), _) => return Arc::clone(view),
            (None, _) => self.database.view(&self.coordinator),
        };
        let Some(state) = state else { return previous };
        let view = Arc::new(previous.successor(
            state.of_database_after(previous.state()),
            VIEWS.fetch_add(1, Ordering::Relaxed),
        ));
        changes.view = Some((Arc::clone(&view), state));
        view
    }

    /// A database as the transaction has it.
    pub fn state_of(&self, database: Oid) -> Result<CatalogState, Report> {
        Ok(self.state_on(self.coordinator.state())?.of_database(database))
    }

    /// The changes on top of a public state; an error when they conflict with what others have
    /// changed.
    fn state_on(&self, public: Arc<CatalogState>) -> Result<Arc<TransactionState>, Report> {
        let mut changes = self.changes.lock();
        if let Some(state) =
            changes.state.as_ref().filter(|state| state.before().version() == public.version())
        {
            return Ok(Arc::clone(state));
        }
        let state = match &changes.state {
            Some(state) => state
                .validated_on(public, &changes.made, &changes.locked)
                .ok_or_else(concurrent_change)?,
            None => TransactionState::new(self.transaction, public),
        };
        Ok(Arc::clone(changes.state.insert(Arc::new(state))))
    }

    /// The transaction that makes them. Its id is a timestamp from before the first.
    pub fn transaction(&self) -> TransactionId {
        self.transaction
    }

    /// All claims of the transaction, and those that are locked.
    pub fn claims(&self) -> (Claims, Claims) {
        let changes = self.changes.lock();
        let all = changes.state.as_ref().map(|state| state.claims().clone());
        (all.unwrap_or_default(), changes.locked.clone())
    }

    /// These claims are locked now.
    pub fn set_locked(&self, claims: Claims) {
        self.changes.lock().locked = claims;
    }

    /// The running statement relies on the present definition of a table. Its lock does not keep
    /// that from changing through a type or a cascade.
    pub fn note_read(&self, table: Oid) {
        if let Some(committed) = self.coordinator.state().table(table) {
            let mut changes = self.changes.lock();
            changes.read.entry(table).or_insert(committed);
            changes.has_locked_table = true;
        }
    }

    /// Ends a statement. Answers false if others have changed what it or the transaction relies on.
    pub fn validate_statement(&self) -> bool {
        let (public, read) =
            (self.coordinator.state(), std::mem::take(&mut self.changes.lock().read));
        let holds = |old: &Arc<Table>| {
            public
                .table(old.oid)
                .is_some_and(|now| Arc::ptr_eq(old, &now) || !is_redefined(old, &now))
        };
        read.values().all(holds) && self.state_on(public).is_ok()
    }

    /// Whether nobody else sees the table's rows: the transaction itself made it, or has rewritten
    /// its rows.
    pub fn has_made(&self, table: &Table) -> bool {
        self.changes.lock().state.as_ref().is_some_and(|state| state.has_created(table.storage))
    }

    /// Adds changes, and sends the workers what they must know of them; `None` when the catalog has
    /// moved on since `base`.
    pub async fn add(
        &self,
        base: CatalogVersion,
        added: &[Change],
    ) -> Result<Option<CatalogVersion>, Report> {
        let (whole, public) = self.newest();
        let earlier = self.state_on(Arc::clone(&public))?;
        if base < whole.schema_version() {
            return Ok(None);
        }
        let made: Vec<Change> = added.iter().map(|change| as_made(&public, change)).collect();
        let version = self.put(&whole, Some(&earlier), earlier.with(&made)?).await?;
        if version.is_some() {
            self.changes.lock().made.extend(made);
        }
        Ok(version)
    }

    /// The newest state, and its public part.
    fn newest(&self) -> (Arc<CatalogState>, Arc<CatalogState>) {
        let public = self.coordinator.state();
        let whole = self.coordinator.cache.current();
        let public =
            if public.version() == whole.version() { public } else { whole.public_after(&public) };
        (whole, public)
    }

    /// How many changes there are.
    pub fn len(&self) -> usize {
        self.changes.lock().made.len()
    }

    /// Those after the first `length`.
    pub fn since(&self, length: usize) -> Vec<Change> {
        self.changes.lock().made.iter().skip(length).cloned().collect()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Undoes all but the first `length` changes.
    pub async fn back_to(&self, length: usize) -> Result<(), Report> {
        if length >= self.len() && self.changes.lock().status != PendingStatus::Unknown {
            return self.state_on(self.coordinator.state()).map(drop);
        }
        for _ in 0..ATTEMPTS_MAX {
            let (whole, public) = self.newest();
            let earlier = self.state_on(Arc::clone(&public)).ok();
            let (state, locked) = {
                let changes = self.changes.lock();
                let Some(state) = &changes.state else { return Ok(()) };
                let kept = &changes.made[..length.min(changes.made.len())];
                let state = state.with_only(kept)?;
                let locked = state.claims().shared_with(&changes.locked);
                (state.validated_on(public, kept, &locked).ok_or_else(concurrent_change)?, locked)
            };
            if self.put(&whole, earlier.as_deref(), state).await?.is_some() {
                let mut changes = self.changes.lock();
                changes.made.truncate(length);
                changes.locked = locked;
                return Ok(());
            }
        }
        Err(Report::internal("the catalog kept changing"))
    }

    /// Puts a state in place of the earlier one, both on top of `whole`; `None` when the catalog
    /// has moved on.
    async fn put(
        &self,
        whole: &CatalogState,
        earlier: Option<&TransactionState>,
        mut state: TransactionState,
    ) -> Result<Option<CatalogVersion>, Report> {
        let (node, status) = (&self.coordinator.options.name, self.changes.lock().status);
        if status == PendingStatus::Complete
            && !whole.pending_changes().any(|(id, _)| id == self.transaction)
        {
            return Err(CatalogError::Discarded.into());
        }
        let step = match earlier.filter(|_| status != PendingStatus::Unknown) {
            Some(earlier) => state.pending_since(earlier, node),
            None if status == PendingStatus::Absent => None,
            None => Some(state.all_pending(whole, node)),
        };
        let mut version = whole.version();
        if let Some(step) = step {
            self.changes.lock().status = PendingStatus::Unknown;
            let next = CatalogVersion(version.0 + 1);
            version = match self
                .coordinator
                .propose(version, &[Change::OfTransaction(self.transaction, Step::Add(step))])
                .await
            {
                Ok(version) => version,
                Err(error) if error.retryable => {
                    self.changes.lock().status = status;
                    self.coordinator.await_next_version(version, error).await?;
                    return Ok(None);
                }
                Err(error) => return Err(error),
            };
            fail_point::reached("coordinator.shadow");
            self.changes.lock().status = PendingStatus::Complete;
            let public = self.coordinator.state();
            if public.version() == next {
                state = state.at_version_of(public);
            }
        }
        self.changes.lock().state = Some(Arc::new(state));
        Ok(Some(version))
    }

    /// The changes, ready to be published: the state of the session's own sequences is written into
    /// them.
    pub fn settled(&self, settle: impl FnOnce(&mut [Change])) -> Vec<Change> {
        let mut made = self.changes.lock().made.clone();
        settle(&mut made);
        made
    }

    /// Commits them together with the rows; answers the time of the rows' commit, if there were
    /// any.
    pub async fn commit(
        self: Arc<Self>,
        rows: Option<Transaction>,
        changes: Vec<Change>,
    ) -> Result<Option<Timestamp>, Report> {
        let Some(mut rows) = rows else {
            return self.publish(Step::Publish(changes)).await.map(|()| None);
        };
        if changes.iter().any(|change| matches!(change, Change::DropTable(_))) {
            rows.note_dropped_rows();
        }
        let participants = rows.prepare_participants();
        if participants.is_empty() {
            return self.commit_without_rows(rows, changes).await.map(|()| None);
        }
        rows.precede_schema_changes();
        if let Err(error) = self.prepare(participants, changes).await {
            rows.abort().await;
            self.discard().await;
            return Err(error);
        }
        fail_point::reached("coordinator.schema_prepared");
        // The workers know what is prepared when they let go of the locks.
        let version = self.coordinator.cache.current().version();
        match rows.commit(version, &mut WriteSet::default(), LockWait::FOREVER).await {
            Ok(Committed::At(at)) => {
                fail_point::reached("coordinator.schema_rows_committed");
                self.finish().await;
                Ok(Some(at))
            }
            Ok(Committed::Refused(_)) => {
                self.discard().await;
                Err(Report::internal("a commit without writes was refused"))
            }
            Err(error) => {
                // When the outcome of the rows is not known, whoever finds out decides about the
                // changes.
                if error.sqlstate == SqlState::STATEMENT_COMPLETION_UNKNOWN {
                    self.end()
                } else {
                    self.discard().await
                }
                Err(error)
            }
        }
    }

    /// Commits a transaction that has only locked and changed the schema.
    async fn commit_without_rows(
        self: Arc<Self>,
        locks: Transaction,
        changes: Vec<Change>,
    ) -> Result<(), Report> {
        let holders = locks.lock_holders();
        // The locks of names and objects only spare conflicts that the catalog would find itself.
        // Version 0.1.0 never discards prepared changes that have no participants.
        let needs_hold = self.coordinator.is_upgraded()
            && self.changes.lock().has_locked_table
            && !changes.is_empty()
            && !holders.is_empty();
        let publishing = async {
            if needs_hold {
                self.prepare(Vec::new(), changes).await?;
                locks.confirm_locks(self.coordinator.cache.current().version()).await?;
                self.publish(Step::Finish).await
            } else {
                locks.confirm_locks(CatalogVersion::default()).await?;
                self.publish(Step::Publish(changes)).await
            }
        };
        let published = publishing.await;
        if published.is_ok() {
            // What was locked for the changes stays locked until its workers know them.
            locks.release(self.coordinator.cache.current().version()).await;
            return published;
        }
        locks.abort().await;
        if needs_hold {
            // Dropping the changes then discards them, which leaves finished ones alone.
            self.changes.lock().status = PendingStatus::Unknown;
        }
        published
    }

    /// Takes the step that commits a transaction without rows.
    async fn publish(&self, step: Step) -> Result<(), Report> {
        fail_point::reached("coordinator.before_publish");
        match self.propose_last(step).await {
            Ok(()) => self.end(),
            Err(error) if is_lost_answer(&error) => {
                // It may have been made.
                return Err(Report::new(
                    SqlState::STATEMENT_COMPLETION_UNKNOWN,
                    "the outcome of the transaction is unknown",
                )
                .with_detail(format!(
                    "The catalog stopped answering while the transaction committed: {error}"
                )));
            }
            Err(error) => return Err(error),
        }
        fail_point::reached("coordinator.published");
        Ok(())
    }

    /// Makes sure that the changes can follow the commit of the rows.
    async fn prepare(
        &self,
        participants: Vec<GroupId>,
        changes: Vec<Change>,
    ) -> Result<(), Report> {
        let prepared = Prepared { participants, changes };
        let node = self.coordinator.options.name.clone();
        self.propose_last(Step::Prepare { node, prepared }).await
    }

    /// The rows are committed: the changes follow.
    async fn finish(&self) {
        // Whatever becomes of this attempt, nobody may discard them any more. They are this
        // transaction's until they are made, or until it gives up: then who finds them prepared
        // makes them.
        self.changes.lock().ended = true;
        if let Err(error) = conclude(&self.coordinator, self.transaction, Step::Finish).await {
            tracing::warn!(
                %error,
                "schema changes of a transaction that has committed could not be made yet"
            );
        }
        self.end();
    }

    /// Nothing of it happens.
    pub async fn discard(&self) {
        let is_known = self.changes.lock().status != PendingStatus::Absent || self.is_prepared();
        self.end();
        if is_known
            && let Err(error) = conclude(&self.coordinator, self.transaction, Step::Discard).await
        {
            tracing::warn!(%error, "schema changes of a transaction could not be discarded yet");
        }
    }

    fn is_prepared(&self) -> bool {
        self.coordinator
            .cache
            .current()
            .pending_changes()
            .any(|(id, pending)| id == self.transaction && pending.prepared.is_some())
    }

    fn end(&self) {
        self.changes.lock().ended = true;
        self.coordinator.schema_changes.lock().remove(&self.transaction);
    }

    async fn propose_last(&self, step: Step) -> Result<(), Report> {
        let finishes = step == Step::Finish;
        let change = Change::OfTransaction(self.transaction, step);
        for _ in 0..ATTEMPTS_MAX {
            let before = self.coordinator.state();
            let base = before.version();
            if !finishes {
                self.state_on(before)?;
            } else if !self.is_prepared() {
                // Another coordinator has taken this one for dead. If it does so after this look,
                // the proposal is stale.
                return Err(CatalogError::Discarded.into());
            }
            match self.coordinator.propose(base, std::slice::from_ref(&change)).await {
                Ok(_) => return Ok(()),
                Err(error) if error.retryable => {
                    self.coordinator.await_next_version(base, error).await?
                }
                Err(error) => return Err(error),
            }
        }
        Err(concurrent_change())
    }
}

impl Coordinator {
    /// Waits until this coordinator sees the schema changes of every transaction that has released
    /// its locks. One that has written rows releases them while its changes are only prepared.
    pub async fn await_committed_changes(&self) -> Result<(), Report> {
        self.catch_up().await?;
        self.await_prepared_changes(|_| true).await;
        Ok(())
    }

    /// The same for a change that `matters`, if this coordinator has heard of it. It calls nobody.
    pub async fn await_prepared_changes(&self, matters: impl Fn(&[Change]) -> bool) {
        let prepared = || {
            let state = self.cache.current();
            state
                .pending_changes()
                .find(|(_, pending)| {
                    pending.prepared.as_ref().is_some_and(|it| matters(&it.changes))
                })
                .map(|(id, _)| id)
        };
        let mut versions = self.cache.subscribe();
        if let Some(id) = prepared() {
            // Validation finds the conflicts with one that takes longer.
            _ = tokio::time::timeout(CATALOG_WAIT, versions.wait_for(|_| prepared() != Some(id)))
                .await;
        }
    }
}

impl Drop for SchemaChanges {
    fn drop(&mut self) {
        let changes = self.changes.get_mut();
        if changes.ended {
            self.coordinator.schema_changes.lock().remove(&self.transaction);
            return;
        }
        let (coordinator, transaction) = (Arc::clone(&self.coordinator), self.transaction);
        let is_known = changes.status != PendingStatus::Absent;
        common::tasks::spawn("discard_schema_changes", async move {
            if is_known && let Err(error) = conclude(&coordinator, transaction, Step::Discard).await
            {
                tracing::warn!(
                    %error,
                    "schema changes of a transaction could not be discarded yet"
                );
            }
            coordinator.schema_changes.lock().remove(&transaction);
        });
    }
}

/// A change as it is kept: a map whose epochs rise becomes just that, for the map may change until
/// the commit.
fn as_made(before: &CatalogState, change: &Change) -> Change {
    if let Change::PutPartitionMap(map) = change
        && let Some(known) = before.partition_map(map.relation)
        && known.partitions.iter().map(|p| p.id).eq(map.partitions.iter().map(|p| p.id))
    {
        return Change::RaiseEpochs(map.relation);
    }
    change.clone()
}

/// Proposes what nobody can object to until it is made.
async fn conclude(
    coordinator: &Coordinator,
    transaction: TransactionId,
    step: Step,
) -> Result<(), Report> {
    let change = Change::OfTransaction(transaction, step);
    let (mut failure, began) = (None, coordinator.clock.monotonic());
    for _ in 0..ATTEMPTS_MAX {
        let base = coordinator.cache.current().version();
        match coordinator.propose(base, std::slice::from_ref(&change)).await {
            Ok(_) => return Ok(()),
            Err(error)
                if is_unanswered(&error)
                    && coordinator.clock.monotonic().saturating_sub(began) > CATALOG_WAIT =>
            {
                return Err(error);
            }
            // To propose it again does no harm.
            Err(error) if is_unanswered(&error) => {
                failure = Some(error);
                tokio::time::sleep(CATALOG_PAUSE).await;
            }
            Err(error) if error.retryable => {
                coordinator.cache.wait_for(CatalogVersion(base.0 + 1), CATALOG_WAIT).await?;
            }
            Err(error) => return Err(error),
        }
    }
    Err(failure.unwrap_or_else(|| Report::internal("the catalog kept changing")))
}

fn concurrent_change() -> Report {
    Report::new(
        SqlState::SERIALIZATION_FAILURE,
        "could not serialize access due to concurrent schema change",
    )
}

/// Whether the catalog has not answered, whether or not the call has reached it.
fn is_unanswered(error: &Report) -> bool {
    matches!(error.sqlstate, SqlState::CONNECTION_FAILURE | SqlState::ADMIN_SHUTDOWN)
}
