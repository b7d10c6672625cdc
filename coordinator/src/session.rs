//! What one client has: settings, prepared statements, a transaction.
//!
//! The wire owns a session and calls it; a session knows nothing of messages. Portals belong to the wire: they are results that have
//! been begun.

use std::sync::Arc;

use catalog::state::CatalogState;
use common::datum::Datum;
use common::error::Report;
use common::ids::{CatalogVersion, Oid, Timestamp};
use common::sqlstate::SqlState;
use common::types::SqlType;
use datafusion::physical_plan::ExecutionPlan;
use functions::context::SessionSettings;
use parking_lot::Mutex;
use sql::bound::OutputColumn;
use sql::parse::ParsedStatement;
use types::format_settings::FormatSettings;
use types::object_names::{self, ObjectNames};

use crate::coordinator::{ConnectedSession, Coordinator};
use crate::cursors::Cursors;
use crate::ddl::temporary;
use crate::execute::{read_only, transaction_control};
use crate::foreign_keys::RowEvent;
use crate::foreign_keys::check::{FoundKeys, run_deferred};
use crate::isolation::Modes;
use crate::notifications::pending::{Pending, Work};
use crate::prepared::Prepared;
use crate::prepared_statements::PreparedStatements;
use crate::result::StatementResult;
use crate::routines::call::Programs;
use crate::routines::trigger::TransitionTables;
use crate::schema_changes::SchemaChanges;
use crate::schema_view::SchemaView;
use crate::sequences::SequenceMemory;
use crate::session_locks::SessionLocks;
use crate::settings::Settings;
use crate::settings_scope::{SetByFunction, SettingsScope};
use crate::transaction_block::{TransactionBlock, commit_taken};
use crate::transaction_numbers::TransactionNumbers;
use crate::triggers::{Assigned, ChangedRows};

/// Statements that a session may hold prepared.
pub const PREPARED_MAX: usize = 10_000;

/// Where a plan that ran is left for whoever wants to tell of it.
pub type ObservedPlan = Arc<Mutex<Option<Arc<dyn ExecutionPlan>>>>;

/// A client's session.
pub struct Session {
    pub coordinator: Arc<Coordinator>,
    pub connected: Arc<ConnectedSession>,
    pub settings: Settings,
    /// What `set_config` has set while a statement ran; the session takes it over before it does anything else.
    pub set_by_functions: Arc<Mutex<Vec<SetByFunction>>>,
    /// SQL PREPARE and the protocol's Parse share one name space, as in PostgreSQL.
    pub prepared: PreparedStatements,
    pub transaction: TransactionBlock,
    pub cursors: Arc<Cursors>,
    /// Its advisory locks.
    pub locks: Arc<SessionLocks>,
    /// What it notifies with the next commit.
    pub notifications: Arc<Pending>,
    /// What the end of the block, or of a savepoint, does to the settings.
    pub settings_scope: SettingsScope,
    /// The newest commit of this session: what `index_freshness = 'session'` must see.
    pub last_commit: Timestamp,
    /// When the message came that is carried out, or the first of a pipeline, in microseconds since 1970 UTC.
    pub asked_micros: Option<i64>,
    /// What the wire shall send before the next result: notices, and parameters that changed.
    pub notices: Vec<Report>,
    /// Who runs the statement wants its rows as batches: a client that takes them in parts may go on to take them by FETCH.
    pub wants_batches: bool,
    /// Where a statement that is being analyzed leaves the plan that it ran.
    pub observed_plan: Option<ObservedPlan>,
    /// What it has seen of sequences.
    pub sequences: Arc<SequenceMemory>,
    /// The transactions that had numbers.
    pub numbers: Arc<TransactionNumbers>,
    /// What the open transaction has changed in the schema.
    pub schema_changes: Option<Arc<SchemaChanges>>,
    /// Labels of enums that the open transaction has added.
    pub new_labels: Vec<Oid>,
    /// For each savepoint, how many of these changes came before it.
    pub schema_marks: Vec<usize>,
    /// What the running statement wrote, as far as foreign keys must know of it.
    pub row_events: Vec<RowEvent>,
    /// What it has found of what its rows reference.
    pub found_keys: FoundKeys,
    /// The columns that it assigns, for triggers.
    pub assigned: Assigned,
    /// The rows that it has changed, for triggers that read them.
    pub changed_rows: ChangedRows,
    /// The tables that the trigger's function that runs has besides those of the catalog.
    pub transition_tables: TransitionTables,
    /// TRUNCATE is at work: no row is looked at for foreign keys or triggers.
    pub ignores_row_events: bool,
    /// The schema of its temporary objects, once there was one.
    pub temporary_schema: Option<Arc<str>>,
    /// Whether the end of the transaction has something to do with temporary tables.
    pub temporary_work: bool,
    /// What functions that run have changed of it, the innermost last.
    pub entered: Vec<crate::routines::definer::Entered>,
    /// The functions that it has called, ready to run again, and how deep it is in calls of them.
    pub programs: Programs,
}

/// See [`Session::set_aside_events`].
pub struct OuterEvents {
    rows: Vec<RowEvent>,
    found: FoundKeys,
    assigned: Assigned,
    changed: ChangedRows,
    ignores: bool,
}

impl Session {
    /// A session for a client that was admitted.
    pub fn new(coordinator: Arc<Coordinator>, connected: Arc<ConnectedSession>, settings: Settings) -> Self {
        Self {
            locks: SessionLocks::new(&coordinator, &connected),
            notifications: Arc::default(),
            coordinator,
            connected,
            settings,
            set_by_functions: Arc::default(),
            prepared: PreparedStatements::default(),
            transaction: TransactionBlock::default(),
            cursors: Arc::default(),
            settings_scope: SettingsScope::default(),
            last_commit: Timestamp::MIN,
            asked_micros: None,
            notices: Vec::new(),
            wants_batches: false,
            observed_plan: None,
            sequences: Arc::default(),
            numbers: Arc::default(),
            schema_changes: None,
            new_labels: Vec::new(),
            schema_marks: Vec::new(),
            row_events: Vec::new(),
            found_keys: FoundKeys::new(),
            assigned: Assigned::new(),
            changed_rows: ChangedRows::new(),
            transition_tables: TransitionTables::default(),
            ignores_row_events: false,
            temporary_schema: None,
            temporary_work: false,
            entered: Vec::new(),
            programs: Programs::default(),
        }
    }

    /// Puts aside what the running statement has noted of its rows, while a function runs others.
    pub fn set_aside_events(&mut self) -> OuterEvents {
        let ignores = std::mem::replace(&mut self.ignores_row_events, false);
        OuterEvents {
            rows: std::mem::take(&mut self.row_events),
            found: std::mem::take(&mut self.found_keys),
            assigned: std::mem::take(&mut self.assigned),
            changed: std::mem::take(&mut self.changed_rows),
            ignores,
        }
    }

    /// Goes on with it.
    pub fn resume_events(&mut self, outer: OuterEvents) {
        self.row_events = outer.rows;
        self.found_keys = outer.found;
        self.assigned = outer.assigned;
        self.changed_rows = outer.changed;
        self.ignores_row_events = outer.ignores;
    }

    /// The catalog as this session's statements see it, with all that is computed once for each version.
    pub fn view(&self) -> Arc<SchemaView> {
        self.schema_changes.as_ref().map_or_else(|| self.connected.open_database.view(&self.coordinator), |changes| changes.view())
    }

    /// The catalog as this session's statements see it.
    pub fn state(&self) -> Arc<CatalogState> {
        Arc::clone(self.view().state())
    }

    /// Schema changes from here on belong to the open transaction.
    pub async fn begin_schema_changes(&mut self) -> Result<(), Report> {
        let coordinator = Arc::clone(&self.coordinator);
        if self.schema_changes.is_none()
            && let Some(transaction) = self.transaction.transaction(&coordinator).await?
        {
            self.schema_changes = Some(Arc::new(SchemaChanges::new(&coordinator, &self.connected.open_database, transaction.id())));
        }
        Ok(())
    }

    /// Commits the open transaction, its rows and its schema changes together; the time of the rows' commit, if there were any.
    pub async fn commit(&mut self) -> Result<Option<Timestamp>, Report> {
        if self.transaction.has_deferred()
            && let Err(error) = run_deferred(self, None).await
        {
            self.rollback().await;
            return Err(error);
        }
        let version = self.coordinator.cache.current().version();
        self.schema_marks.clear();
        self.new_labels.clear();
        let notifications = self.notifications.take();
        if let Some(work) = &notifications
            && let Err(error) = work.prepare(&self.coordinator, self.connected.pid, self.connected.database_oid())
        {
            self.rollback().await;
            return Err(error);
        }
        let at = match (self.schema_changes.take(), notifications) {
            (None, None) => self.transaction.commit(version).await,
            (changes, notifications) => self.commit_with(changes, notifications, version).await,
        }?;
        if self.temporary_work {
            Box::pin(temporary::after_commit(self)).await?;
        }
        Ok(at)
    }

    async fn commit_with(
        &mut self,
        changes: Option<Arc<SchemaChanges>>,
        notifications: Option<Work>,
        version: CatalogVersion,
    ) -> Result<Option<Timestamp>, Report> {
        let changes = changes.map(|changes| (changes.settled(&self.sequences), changes));
        let transaction = self.transaction.take();
        let (coordinator, pid, database) = (Arc::clone(&self.coordinator), self.connected.pid, self.connected.database_oid());
        crate::commit_phase::begin();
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
    pub fn mark_schema(&mut self) {
        self.schema_marks.push(self.schema_changes.as_ref().map_or(0, |changes| changes.len()));
    }

    /// Undoes the schema changes that came after a savepoint, which stays.
    pub async fn roll_back_schema_to(&mut self, place: usize) -> Result<(), Report> {
        self.schema_marks.truncate(place + 1);
        match (&self.schema_changes, self.schema_marks.last()) {
            (Some(changes), Some(length)) => Box::pin(changes.back_to(*length)).await,
            _ => Ok(()),
        }
    }

    /// A savepoint of all that a transaction can undo; its place.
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
    pub async fn roll_back_to_savepoint(&mut self, place: usize) -> Result<(), Report> {
        self.take_over_settings();
        self.transaction.roll_back_to(place).await?;
        self.locks.roll_back_to(place).await?;
        self.notifications.roll_back_to(place);
        self.roll_back_schema_to(place).await?;
        self.settings_scope.roll_back_to(place, &mut self.settings);
        self.cursors.roll_back_to(place);
        Ok(())
    }

    /// Forgets a savepoint; what was done since stays.
    pub fn release_savepoint(&mut self, place: usize) {
        self.transaction.release(place);
        self.locks.release(place);
        self.notifications.release(place);
        self.schema_marks.truncate(place);
        self.settings_scope.release(place);
        self.cursors.release(place);
    }

    /// Ends the open transaction without its work.
    pub async fn rollback(&mut self) {
        self.schema_marks.clear();
        self.new_labels.clear();
        self.temporary_work = false;
        self.notifications.take();
        self.transaction.rollback().await;
        if let Some(changes) = self.schema_changes.take() {
            Box::pin(changes.discard()).await;
            self.sequences.forget_own();
        }
    }

    /// When the client asked for what runs now: one time for all that its message makes the session do.
    pub fn asked_at(&self) -> i64 {
        self.asked_micros.unwrap_or_else(|| self.coordinator.clock.unix_micros())
    }

    /// How texts of values are read: `now` and `today` are of the transaction's time.
    pub fn input_format(&self) -> FormatSettings {
        let transaction_micros = self.transaction.began_micros().unwrap_or_else(|| self.asked_at());
        FormatSettings { transaction_micros, ..*self.settings.format() }
    }

    /// The settings that expressions read, for a statement that begins now.
    pub fn expression_settings(&self) -> SessionSettings {
        let asked = self.asked_at();
        let transaction_micros = self.transaction.began_micros().unwrap_or(asked);
        // A block begins when its first statement runs, a little after the client has asked.
        let now = asked.max(transaction_micros);
        let settings = self.settings.for_expressions(&self.connected, transaction_micros, now);
        let view = self.view();
        let (search_path, barred_schemas) = view.open_schemas(self.role(), &settings.search_path);
        SessionSettings {
            search_path,
            barred_schemas,
            types: Arc::clone(view.state().user_types()),
            routines: Arc::clone(view.routines()),
            temporary_schema: self.temporary_schema.clone(),
            new_labels: self.new_labels.as_slice().into(),
            trigger_depth: self.programs.trigger_depth,
            ..settings
        }
    }

    /// Binds a statement; `declared` are the parameter types that the client gave.
    pub fn prepare(&self, statement: &ParsedStatement, declared: Vec<Option<SqlType>>) -> Result<Arc<Prepared>, Report> {
        self.refuse_in_failed_block(statement)?;
        self.coordinator.statements.get_or_bind(self, statement, declared)
    }

    /// Takes over what functions have set. What is local to a transaction has ended with a statement that was one by itself.
    pub fn take_over_settings(&mut self) {
        if !self.programs.is_running() {
            self.programs.forget_steps();
            crate::routines::definer::leave_all(self);
        }
        let changes = std::mem::take(&mut *self.set_by_functions.lock());
        for change in changes {
            let is_over = change.is_local && !self.settings_scope.is_open();
            if matches!(change.name.as_str(), "role" | "session_authorization") {
                if !is_over && let Some(done) = self.set_authority_by_name(change.is_local, &change.name, Some(&change.value)) {
                    self.notices.extend(done.err());
                }
                continue;
            }
            if change.name.starts_with("transaction_")
                && let Some(done) = transaction_control::set_mode_by_name(self, &change.name, &change.value)
            {
                self.notices.extend(done.err());
                continue;
            }
            if is_over {
                self.settings.know(&change.name);
                continue;
            }
            // The function has checked it.
            if let Err(report) = self.change_settings(change.is_local, |settings| settings.set(&change.name, &change.value)) {
                self.notices.push(report);
            }
        }
    }

    /// A statement has failed: an open block takes nothing more, and by itself it leaves nothing.
    pub fn statement_failed(&mut self) {
        self.transaction.statement_failed();
        if !self.settings_scope.is_open() {
            self.set_by_functions.lock().clear();
        }
    }

    /// Runs a bound statement with its parameters' values.
    pub async fn execute(&mut self, prepared: &Arc<Prepared>, parameters: Vec<Datum>) -> Result<StatementResult, Report> {
        self.take_over_settings();
        self.refuse_in_failed_block(&prepared.statement)?;
        // A TRUNCATE that was cut off leaves it set.
        self.ignores_row_events = false;
        let current = self.refreshed(prepared)?;
        if self.temporary_schema.is_some()
            && let Some(written) = current.bound.statement.written_tables()
        {
            temporary::note_work(self, written.as_deref());
        }
        let kind = transaction_control::StatementKind::of(&current.bound.statement);
        // A statement by itself that keeps a snapshot, or whose reads are validated, is a block of one statement.
        // So is one whose functions run statements of their own.
        let keeps_together = current.bound.calls_routines || self.settings.default_modes().isolation.keeps_snapshot();
        let is_alone = kind.queries() && keeps_together && self.open_block(true);
        let result = match read_only::check(self, &current.bound) {
            Ok(()) => self.run(&current, parameters, kind).await,
            Err(refused) => Err(refused),
        };
        match result {
            Ok(result) if is_alone && !result.goes_on() => {
                transaction_control::end_implicit(self, true).await?;
                Ok(result)
            }
            Ok(result) => {
                if self.temporary_work && !self.transaction.is_open() {
                    Box::pin(temporary::after_commit(self)).await?;
                }
                Ok(result)
            }
            Err(error) => {
                self.statement_failed();
                Err(error)
            }
        }
    }

    async fn run(
        &mut self,
        prepared: &Arc<Prepared>,
        parameters: Vec<Datum>,
        kind: transaction_control::StatementKind,
    ) -> Result<StatementResult, Report> {
        if kind.queries() {
            let coordinator = Arc::clone(&self.coordinator);
            self.transaction.begin_query(&coordinator).await?;
        }
        crate::execute::execute(self, prepared, parameters).await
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

    /// The modes of the transaction, or those that the next one will have.
    pub fn modes(&self) -> Modes {
        let modes = self.transaction.modes().unwrap_or_else(|| self.settings.default_modes());
        Modes { read_only: modes.read_only || (!self.entered.is_empty() && self.settings.is_read_only_by_function()), ..modes }
    }

    /// The settings with those that follow the transaction.
    pub fn shown_settings(&self) -> Settings {
        let mut settings = self.settings.clone();
        if self.modes() == Modes::default() {
            return settings;
        }
        for name in ["transaction_isolation", "transaction_read_only", "transaction_deferrable"] {
            // A value that is shown is one that can be set.
            let _ = self.show(name).and_then(|value| settings.set(name, &value));
        }
        settings
    }

    /// Changes settings, for the session or (`local`) for what is left of the block.
    pub fn change_settings(&mut self, local: bool, change: impl Fn(&mut Settings) -> Result<(), Report>) -> Result<(), Report> {
        let own = local.then(|| crate::routines::definer::own_settings(self));
        self.settings_scope.change(&mut self.settings, own, change)
    }

    /// The value that SHOW prints.
    pub fn show(&self, name: &str) -> Result<String, Report> {
        let modes = self.modes();
        let on_off = |on: bool| Ok(if on { "on" } else { "off" }.to_owned());
        match name.to_ascii_lowercase().as_str() {
            "transaction_isolation" => Ok(modes.isolation.name().to_owned()),
            "transaction_read_only" => on_off(modes.read_only),
            "transaction_deferrable" => on_off(modes.deferrable),
            _ => self.settings.show(name),
        }
    }

    /// Lets go of the advisory locks of a transaction that has ended.
    pub async fn end_transaction_locks(&mut self) {
        if !self.transaction.keeps_locks()
            && let Err(error) = self.locks.end_transaction().await
        {
            tracing::warn!(%error, "advisory locks of a transaction stay until the session ends");
        }
        self.notices.extend(self.locks.take_warnings());
    }

    /// 25P02 for anything but the end of a block that has failed.
    pub fn refuse_in_failed_block(&self, statement: &ParsedStatement) -> Result<(), Report> {
        if !self.transaction.is_failed() || transaction_control::ends_block(statement) {
            return Ok(());
        }
        Err(Report::new(
            SqlState::IN_FAILED_SQL_TRANSACTION,
            "current transaction is aborted, commands ignored until end of transaction block",
        ))
    }

    /// What tells the names of objects, if the texts of these types may have some.
    pub(crate) fn object_names(&self, of: &[SqlType]) -> Option<Arc<dyn ObjectNames>> {
        of.iter().any(|ty| object_names::are_in(*ty)).then(|| Arc::new(crate::system_views::SystemContext::new(self, &self.view())) as _)
    }

    /// Types as the newest catalog version has them: an enum may have got labels, a row columns.
    pub fn current_types(&self, types: &[SqlType]) -> Vec<SqlType> {
        let view = self.view();
        let current = |ty: &SqlType| {
            let is_made = ty.scalar.is_made() || ty.alias.is_some();
            let newest = if is_made { view.state().user_types().value_type(ty.oid()) } else { None };
            newest.map_or(*ty, |newest| SqlType { typmod: ty.typmod, ..newest })
        };
        types.iter().map(current).collect()
    }

    /// The statement as the newest catalog version understands it: bound again when the schema has changed since.
    fn refreshed(&self, prepared: &Arc<Prepared>) -> Result<Arc<Prepared>, Report> {
        if prepared.is_current(self) {
            return Ok(Arc::clone(prepared));
        }
        let declared = self.current_types(&prepared.bound.parameters).into_iter().map(Some).collect();
        let fresh = self.prepare(&prepared.statement, declared)?;
        // Where a column comes from may change.
        let told = |column: &OutputColumn| OutputColumn { origin: None, ..column.clone() };
        if !fresh.columns().iter().map(told).eq(prepared.columns().iter().map(told)) {
            return Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, "cached plan must not change result type"));
        }
        Ok(fresh)
    }
}
