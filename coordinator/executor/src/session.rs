//! A client's session: its settings, prepared statements and transaction.
//!
//! [`SessionState`] is state only: it knows nothing of messages, and does not dispatch statements.
//! The files of this folder hold its parts, and its methods by subject.

pub mod call_frame;
pub mod call_stack;
pub mod definer;
pub mod job_code;
pub mod newest_rows;
pub mod prepared_statements;
mod roles;
mod settings;
pub mod statement_state;
pub mod temporary_tables;
mod transaction;
pub mod window_states;

use std::borrow::Cow;
use std::sync::{Arc, Weak};

use catalog::state::CatalogState;
use common::error::Report;
use common::ids::{Oid, Timestamp};
use common::types::SqlType;
use functions::context::CatalogLookup;
use parking_lot::Mutex;
use schema::schema_view::SchemaView;
use schema::settings::Settings;
use schema::settings::scope::{SetByFunction, SettingsScope};
use schema::target_table::TargetTable;
use schema::target_tree::TargetTree;
use syntax::literals::Literal;
use syntax::parse::ParsedStatement;
use txn::advisory_locks::SessionLocks;
use txn::coordinator::{ConnectedSession, Coordinator};
use txn::pending_notifications::Pending;
use txn::schema_changes::SchemaChanges;
use txn::sequences::{SequenceMemory, SequenceReader};
use txn::transaction_block::TransactionBlock;
use txn::transaction_numbers::TransactionNumbers;
use types::system::object_names::{self, ObjectNames};

use crate::cursors::Cursors;
use crate::hosts::Hosts;
use crate::prepared::Prepared;
use crate::session::call_stack::CallStack;
use crate::session::prepared_statements::PreparedStatements;
use crate::session::statement_state::StatementState;
use crate::triggers::firing::TransitionTables;
use crate::triggers::schema_events::EventFiring;

/// Receives the plan that ran, for a caller that reports it.
pub type ObservedPlan = Arc<Mutex<Option<Vec<String>>>>;

/// Notices of code that has no access to its session: system functions, and results that end later.
pub type SharedNotices = Arc<Mutex<Vec<Report>>>;

/// A client's session.
pub struct SessionState {
    pub coordinator: Arc<Coordinator>,
    pub connected: Arc<ConnectedSession>,
    pub settings: Settings,
    /// What `set_config` has set while a statement ran; the session takes it over before it does
    /// anything else.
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
    /// When the message came that is carried out, or the first of a pipeline, in microseconds since
    /// 1970 UTC.
    pub asked_micros: Option<i64>,
    /// What the wire shall send before the next result: notices, and parameters that changed.
    pub notices: Vec<Report>,
    /// Who runs the statement wants its rows as batches: a client that takes them in parts may go
    /// on to take them by FETCH.
    pub wants_batches: bool,
    /// Whether the client may know the columns of its statement before that runs.
    pub is_described: bool,
    /// The [literals](crate::literals) that the client's statement has as its parameters, if any.
    pub literals: Vec<Literal>,
    /// Whether the transaction has a [sample](telemetry::sample).
    pub(crate) is_sampled: bool,
    /// Where a statement that is being analyzed leaves the plan that it ran.
    pub observed_plan: Option<ObservedPlan>,
    pub shared_notices: SharedNotices,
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
    /// What the running statement has noted of its rows.
    pub statement: StatementState,
    /// The tables that the trigger's function that runs has besides those of the catalog.
    pub transition_tables: TransitionTables,
    /// The event whose trigger is running.
    pub schema_event: Weak<EventFiring>,
    /// The schema of its temporary objects, once there was one.
    pub temporary_schema: Option<Arc<str>>,
    /// The oid of that schema, once its creation has committed.
    committed_temporary_schema: Option<Oid>,
    /// Whether the end of the transaction has something to do with temporary tables.
    pub temporary_work: bool,
    /// What functions that run have changed of it, the innermost last.
    pub entered: Vec<definer::Entered>,
    pub calls: CallStack,
    pub hosts: Hosts,
    /// See [`Self::clock_options`].
    clock_options: Mutex<Option<settings::ClockOptions>>,
}

impl SessionState {
    /// A session for a client that was admitted.
    pub fn new(
        coordinator: Arc<Coordinator>,
        connected: Arc<ConnectedSession>,
        settings: Settings,
        hosts: Hosts,
    ) -> Self {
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
            is_described: false,
            literals: Vec::new(),
            is_sampled: false,
            observed_plan: None,
            shared_notices: Arc::default(),
            sequences: Arc::default(),
            numbers: Arc::default(),
            schema_changes: None,
            new_labels: Vec::new(),
            schema_marks: Vec::new(),
            statement: StatementState::default(),
            transition_tables: TransitionTables::default(),
            schema_event: Weak::new(),
            temporary_schema: None,
            committed_temporary_schema: None,
            temporary_work: false,
            entered: Vec::new(),
            calls: CallStack::default(),
            clock_options: Mutex::default(),
            hosts,
        }
    }

    /// The catalog as this session's statements see it, with all that is computed once for each
    /// version.
    pub fn view(&self) -> Arc<SchemaView> {
        self.schema_changes.as_ref().map_or_else(
            || self.connected.open_database.view(&self.coordinator),
            |changes| changes.view(),
        )
    }

    /// Whether [`Self::view`] is that state of the catalog.
    pub(crate) fn sees(&self, view: &Arc<SchemaView>) -> bool {
        if self.schema_changes.is_none()
            && self.connected.open_database.is_newest(view, &self.coordinator)
        {
            return true;
        }
        let own = self.view();
        own.state().version() == view.state().version() && own.number() == view.number()
    }

    /// The catalog as this session's statements see it.
    pub fn state(&self) -> Arc<CatalogState> {
        Arc::clone(self.view().state())
    }

    /// When the client asked for what runs now: one time for all that its message makes the session
    /// do.
    pub fn asked_at(&self) -> i64 {
        self.asked_micros.unwrap_or_else(|| self.coordinator.clock.unix_micros())
    }

    /// Binds a statement; `declared` are the parameter types that the client gave.
    pub fn prepare(
        &self,
        statement: &ParsedStatement,
        declared: Vec<Option<SqlType>>,
    ) -> Result<Arc<Prepared>, Report> {
        self.refuse_in_failed_block(statement)?;
        let prepared = self.hosts.statements.prepare(self, statement, declared);
        temporary_tables::require_schema(self).and(prepared)
    }

    /// What answers the functions that read the catalog or the session, in a statement that was
    /// bound against `view`.
    pub fn catalog_lookup(&self, view: &SchemaView) -> Arc<dyn CatalogLookup> {
        self.hosts.catalog.lookup(self, view)
    }

    /// The sequences as a statement sees them.
    pub fn sequence_reader(&self, state: &Arc<CatalogState>) -> SequenceReader {
        SequenceReader {
            coordinator: Arc::clone(&self.coordinator),
            memory: Arc::clone(&self.sequences),
            state: Arc::clone(state),
            locks: Arc::clone(&self.locks),
            wait: self.lock_wait(),
        }
    }

    /// The lookup for object names, if the texts of these types may contain any.
    pub fn object_names(&self, of: &[SqlType]) -> Option<Arc<dyn ObjectNames>> {
        of.iter()
            .any(|ty| object_names::are_in(*ty))
            .then(|| self.catalog_lookup(&self.view()) as _)
    }

    /// Types as the newest catalog version has them: an enum may have got labels, a row columns.
    pub fn current_types<'a>(&self, types: &'a [SqlType]) -> Cow<'a, [SqlType]> {
        let is_made = |ty: &SqlType| ty.scalar.is_made() || ty.alias.is_some();
        if !types.iter().any(is_made) {
            return types.into();
        }
        let view = self.view();
        let current = |ty: &SqlType| {
            let newest =
                if is_made(ty) { view.state().user_types().value_type(ty.oid()) } else { None };
            newest.map_or(*ty, |newest| SqlType { typmod: ty.typmod, ..newest })
        };
        types.iter().map(current).collect()
    }

    /// A table as statements write it.
    pub fn target_table(
        &self,
        view: &SchemaView,
        oid: Oid,
    ) -> Result<Option<Arc<TargetTable>>, Report> {
        view.known_target(oid).map_or_else(
            || view.target_table(oid, &self.expression_settings()),
            |known| Ok(Some(known)),
        )
    }

    /// The same with the tables that inherit from it.
    pub fn target_tree(&self, view: &SchemaView, oid: Oid) -> Result<Arc<TargetTree>, Report> {
        view.known_tree(oid).map_or_else(|| view.target_tree(oid, &self.expression_settings()), Ok)
    }
}
