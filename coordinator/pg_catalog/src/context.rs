//! What the system views and the functions that read the catalog know of the session.

use std::any::Any;
use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use catalog::privileges::Members;
use catalog::roles::SIGNAL_BACKEND;
use catalog::state::CatalogState;
use common::collations::{built_in, built_in_named};
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::Scalar;
use common::user_types::UserType;
use datafusion::logical_expr::LogicalPlan;
use executor::cursors::Cursors;
use executor::routine_calls::Caller;
use executor::session::SessionState;
use executor::session::prepared_statements::PreparedStatements;
use functions::context::{CatalogLookup, SessionSettings};
use query::context::StatementContext;
use rpc::coordinator_api::{SessionEnd, SessionInfo};
use rpc::locks::LockWait;
use schema::built_in::definitions::PG_CATALOG;
use schema::built_in::{lookup, objects, pg_type};
use schema::names;
use schema::schema_view::SchemaView;
use schema::settings::Settings;
use schema::settings::scope::SetByFunction;
use txn::advisory_locks::SessionLocks;
use txn::coordinator::{ConnectedSession, Coordinator};
use txn::exported_snapshots::Exporter;
use txn::pending_notifications::Pending;
use txn::sequences::{SequenceMemory, SequenceReader};
use txn::transaction_numbers::TransactionNumbers;
use types::object_names::ObjectNames;
use types::quoting::quote_ident;

use crate::host::PgCatalog;
use crate::rows::locks;
use crate::sizes::{self, Asked, Sizes};
use crate::{call, roles, signatures};

/// A session's view of the catalog while one statement runs.
pub(crate) struct SystemContext {
    pub(super) catalog: Arc<CatalogState>,
    /// The same as binding sees it, once a definition is written.
    schema_view: OnceLock<SchemaView>,
    pub(super) settings: SessionSettings,
    pub(super) parameters: Settings,
    /// The transaction must not write.
    pub(super) read_only: bool,
    /// What `set_config` sets; see [`SessionState::set_by_functions`].
    pub(super) set_by_functions: Arc<parking_lot::Mutex<Vec<SetByFunction>>>,
    /// None in a test that has no cluster.
    pub(super) coordinator: Option<Arc<Coordinator>>,
    pub(super) sequences: Arc<SequenceMemory>,
    pub(super) numbers: Arc<TransactionNumbers>,
    /// Whether the open transaction has written rows.
    pub(super) has_written: bool,
    /// What `pg_export_snapshot` exports.
    exporter: Option<Exporter>,
    /// The session as others see it; none in a test.
    pub(super) connected: Option<Arc<ConnectedSession>>,
    pub(super) cursors: Arc<Cursors>,
    pub(super) prepared: PreparedStatements,
    /// What was asked of the workers before the statement's plan, for functions such as `pg_relation_size`.
    pub(super) sizes: OnceLock<Sizes>,
    /// What the session notifies.
    pub(super) notifications: Arc<Pending>,
    /// The session's advisory locks, and how it waits for more of them.
    locks: Option<Arc<SessionLocks>>,
    wait: LockWait,
    /// Who runs the functions of the statement's plan that users made.
    pub(crate) caller: parking_lot::Mutex<Option<Caller>>,
}

impl SystemContext {
    /// The context of a statement that was bound against `view`.
    pub(crate) fn new(session: &SessionState, view: &SchemaView) -> Self {
        Self {
            catalog: Arc::clone(view.state()),
            schema_view: OnceLock::new(),
            settings: session.expression_settings(),
            parameters: session.shown_settings(),
            read_only: session.modes().read_only,
            set_by_functions: Arc::clone(&session.set_by_functions),
            coordinator: Some(Arc::clone(&session.coordinator)),
            sequences: Arc::clone(&session.sequences),
            numbers: Arc::clone(&session.numbers),
            has_written: !session.transaction.voters().is_empty(),
            exporter: session.transaction.exporter(),
            connected: Some(Arc::clone(&session.connected)),
            cursors: Arc::clone(&session.cursors),
            prepared: session.prepared.clone(),
            sizes: OnceLock::new(),
            notifications: Arc::clone(&session.notifications),
            locks: Some(Arc::clone(&session.locks)),
            wait: session.lock_wait(),
            caller: parking_lot::Mutex::default(),
        }
    }

    /// The context of a session without a cluster.
    #[cfg(test)]
    pub(super) fn alone(catalog: Arc<CatalogState>, settings: SessionSettings, parameters: Settings) -> Self {
        let sequences = Arc::default();
        Self {
            catalog,
            schema_view: OnceLock::new(),
            settings,
            parameters,
            read_only: false,
            set_by_functions: Arc::default(),
            coordinator: None,
            sequences,
            numbers: Arc::default(),
            has_written: false,
            exporter: None,
            connected: None,
            cursors: Arc::default(),
            prepared: PreparedStatements::default(),
            sizes: OnceLock::new(),
            notifications: Arc::default(),
            locks: None,
            wait: LockWait::FOREVER,
            caller: parking_lot::Mutex::default(),
        }
    }

    /// The context of a statement whose plan is being built.
    pub(super) fn of(statement: &StatementContext) -> Option<&Self> {
        (statement.lookup.as_deref()? as &dyn Any).downcast_ref()
    }

    /// What must be asked of the workers before a plan is optimised: the sizes of partitions, if the plan has a function that tells them. Kernels
    /// cannot wait.
    pub(crate) async fn prepare(plan: &LogicalPlan, statement: &StatementContext) {
        let Some(context) = Self::of(statement) else { return };
        let Some(coordinator) = &context.coordinator else { return };
        if let Some(asked) = sizes::are_asked_for(plan) {
            let all = coordinator.cache.current();
            let state = if asked == Asked::Databases { &all } else { &context.catalog };
            let sizes = Sizes::ask(state, &coordinator.directory).await;
            // It is set at most once for each statement.
            let _ = context.sizes.set(sizes);
        }
    }

    /// The text of the statement that runs.
    pub(super) fn query(&self) -> Option<String> {
        self.connected.as_ref().map(|connected| connected.activity.lock().query.to_string())
    }

    pub(super) fn schema_view(&self) -> &SchemaView {
        self.schema_view.get_or_init(|| SchemaView::new(Arc::clone(&self.catalog), &PgCatalog))
    }

    /// The sequences as the statement sees them.
    pub(super) fn sequence_reader(&self) -> Result<SequenceReader, Report> {
        let coordinator = self.coordinator.as_ref().ok_or_else(|| Report::internal("sequences are asked outside of a coordinator"))?;
        Ok(SequenceReader { coordinator: Arc::clone(coordinator), memory: Arc::clone(&self.sequences), state: Arc::clone(&self.catalog) })
    }

    /// The schemas that unqualified names are looked up in: pg_catalog comes first unless it is named.
    pub(super) fn search_path(&self) -> Vec<&str> {
        self.settings.relation_schemas().collect()
    }

    fn relation_in(&self, schema: &str, name: &str) -> Option<Oid> {
        self.catalog.relation_named(schema, name).or_else(|| lookup::oid_of(&self.catalog, schema, name))
    }

    /// The relation that a name means.
    pub(super) fn relation_by_name(&self, text: &str) -> Result<Option<Oid>, Report> {
        let parts = names::split(text)?;
        Ok(match parts.as_slice() {
            [name] => self.search_path().into_iter().find_map(|schema| self.relation_in(schema, name)),
            [schema, name] => self.relation_in(self.settings.schema_meant(schema), name),
            [database, schema, name] if *database == *self.settings.database => self.relation_in(self.settings.schema_meant(schema), name),
            [_, _, _] => {
                let message = format!("cross-database references are not implemented: \"{}\"", parts.join("."));
                return Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message));
            }
            _ => {
                let message = format!("improper relation name (too many dotted names): {}", parts.join("."));
                return Err(Report::new(SqlState::SYNTAX_ERROR, message));
            }
        })
    }

    /// Whether a bare name finds the relation; `None` when there is no such relation.
    pub(super) fn is_relation_visible(&self, oid: Oid) -> Option<bool> {
        let (name, _) = objects::by_oid(&self.catalog, oid)?;
        Some(self.search_path().into_iter().find_map(|schema| self.relation_in(schema, &name)) == Some(oid))
    }

    /// Ends a session's statement, or the session, in the whole cluster.
    async fn end_session(&self, coordinator: &Coordinator, pid: i32, end: SessionEnd) -> Result<Datum, Report> {
        let sessions = coordinator.all_sessions().await;
        let session = sessions.iter().find(|session| session.pid == pid);
        session.map_or(Ok(()), |session| may_end(&self.catalog, self.settings.role, session, end))?;
        let found = coordinator.end_any_session(pid, end).await;
        // A statement that ends itself goes no further: it returns no row and commits nothing.
        match end {
            _ if pid != self.settings.backend_pid => Ok(Datum::Bool(found)),
            SessionEnd::Connection => Err(Report::new(SqlState::ADMIN_SHUTDOWN, "terminating connection due to administrator command")),
            SessionEnd::Statement => Err(Report::new(SqlState::QUERY_CANCELED, "canceling statement due to user request")),
        }
    }

    fn collation_by_name(&self, text: &str) -> Result<Option<Oid>, Report> {
        let types = self.catalog.user_types();
        let found = match names::split(text)?.as_slice() {
            [name] => built_in_named(name)
                .or_else(|| self.settings.search_path.iter().find_map(|schema| types.collation(self.settings.schema_meant(schema), name))),
            [schema, name] if schema == "pg_catalog" => built_in_named(name),
            [schema, name] => types.collation(self.settings.schema_meant(schema), name),
            _ => None,
        };
        Ok(found.map(|collation| collation.definition().oid))
    }

    fn collation_name(&self, oid: Oid) -> Option<String> {
        let all = built_in().iter().copied().chain(self.catalog.user_types().collations());
        let found = all.map(|collation| collation.definition()).find(|collation| collation.oid == oid)?;
        if found.schema == PG_CATALOG || self.is_in_search_path(found.schema) {
            return Some(quote_ident(&found.name));
        }
        Some(names::qualified(objects::schema_name(&self.catalog, found.schema)?, &found.name))
    }

    /// The type that a text names as SQL does; or one that no value here has, by its name in pg_type.
    pub(super) fn type_by_name(&self, text: &str) -> Result<Option<Oid>, Report> {
        if text.trim().is_empty() {
            return Err(Report::new(SqlState::SYNTAX_ERROR, format!("invalid type name \"{text}\"")));
        }
        let written = sql::parse::parse_type(text).map_err(|error| Report { position: None, ..error })?;
        match sql::bind::type_name::sql_type(&written, &self.settings).map_err(|error| error.report()) {
            Ok(ty) => Ok(Some(ty.oid())),
            Err(error) if matches!(error.sqlstate, SqlState::UNDEFINED_OBJECT | SqlState::FEATURE_NOT_SUPPORTED) => {
                Ok(lookup::own_type_named(text.trim().trim_start_matches("pg_catalog.").trim_matches('"')))
            }
            Err(error) => Err(error),
        }
    }

    /// A type that a user made, by its oid or by its array's; whether it is the array's.
    fn user_type(&self, oid: Oid) -> Option<(&Arc<UserType>, bool)> {
        self.catalog.user_types().by_either_oid(oid)
    }

    pub(super) fn is_in_search_path(&self, schema: Oid) -> bool {
        self.settings.search_path.iter().any(|name| self.catalog.schema_named(name).is_some_and(|found| found.oid == schema))
    }

    /// The only function that a user made under a name; 42725 when there are several.
    fn routine_by_name(&self, text: &str) -> Result<Option<Oid>, Report> {
        match self.routines_named(text)?.as_slice() {
            [] => Ok(None),
            [only] => Ok(Some(only.oid)),
            _ => Err(Report::new(SqlState::AMBIGUOUS_FUNCTION, format!("more than one function named \"{text}\""))),
        }
    }

    fn is_user_type_visible(&self, oid: Oid) -> Option<bool> {
        let (ty, _) = self.user_type(oid)?;
        let found = self.catalog.user_types().found(&self.settings.search_path, &ty.name);
        Some(found.is_some_and(|found| found.oid == ty.oid))
    }

    /// The name of a type that a user made, as `format_type` prints it.
    pub(super) fn user_type_name(&self, oid: Oid) -> Option<String> {
        let (ty, is_array) = self.user_type(oid)?;
        let mut name = if self.is_user_type_visible(oid)? {
            quote_ident(&ty.name)
        } else {
            names::qualified(objects::schema_name(&self.catalog, ty.schema)?, &ty.name)
        };
        if is_array {
            name.push_str("[]");
        }
        Some(name)
    }

    pub(super) fn relation_name(&self, oid: Oid) -> Option<String> {
        let (name, schema) = objects::by_oid(&self.catalog, oid)?;
        if self.is_relation_visible(oid)? {
            return Some(quote_ident(&name));
        }
        Some(names::qualified(objects::schema_name(&self.catalog, schema)?, &name))
    }
}

/// 42501 for a session that the current role may not end, nor what it does.
fn may_end(state: &CatalogState, role: Oid, session: &SessionInfo, end: SessionEnd) -> Result<(), Report> {
    let refused = |message: &str| Err(Report::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
    let is_statement = matches!(end, SessionEnd::Statement);
    let other = state.role_named(&session.user).map(|role| role.oid);
    if other.is_none_or(|other| state.is_superuser(other)) && !state.is_superuser(role) {
        return refused(match is_statement {
            true => "must be a superuser to cancel superuser query",
            false => "must be a superuser to terminate superuser process",
        });
    }
    if other.is_none_or(|other| state.has_rights_of(role, other)) || state.has_rights_of(role, SIGNAL_BACKEND) {
        return Ok(());
    }
    refused(match is_statement {
        true => "must be a member of the role whose query is being canceled or member of pg_signal_backend",
        false => "must be a member of the role whose process is being terminated or member of pg_signal_backend",
    })
}

impl ObjectNames for SystemContext {
    fn object_by_name(&self, kind: Scalar, name: &str) -> Result<Option<u32>, Report> {
        let single = || match <[String; 1]>::try_from(names::split(name)?) {
            Ok([only]) => Ok(only),
            Err(_) => Err(Report::new(SqlState::INVALID_NAME, "invalid name syntax")),
        };
        let found = match kind {
            Scalar::Regclass => self.relation_by_name(name)?,
            Scalar::Regnamespace => objects::schema_oid(&self.catalog, &single()?),
            Scalar::Regrole => self.catalog.role_named(&single()?).map(|role| role.oid),
            Scalar::Regproc => match schema::built_in::functions::by_name(name)? {
                Some(oid) => Some(oid),
                None => self.routine_by_name(name)?,
            },
            Scalar::Regprocedure => signatures::function(self, name)?,
            Scalar::Regoper => signatures::operator(name)?,
            Scalar::Regoperator => signatures::operator_of_types(self, name)?,
            Scalar::Regtype => self.type_by_name(name)?,
            Scalar::Regcollation => self.collation_by_name(name)?,
            _ => None,
        };
        Ok(found.map(|oid| oid.0))
    }

    fn object_name(&self, kind: Scalar, oid: u32) -> Option<String> {
        let oid = Oid(oid);
        match kind {
            Scalar::Regclass => self.relation_name(oid),
            Scalar::Regnamespace => objects::schema_name(&self.catalog, oid).map(quote_ident),
            Scalar::Regrole => roles::role_name(&self.catalog, oid).map(|name| quote_ident(&name)),
            Scalar::Regtype => self.user_type_name(oid).or_else(|| pg_type::pseudo_type_name(oid).map(quote_ident)),
            Scalar::Regproc => match self.catalog.routine(oid) {
                Some(routine) => self.routine_name(routine),
                None => schema::built_in::functions::name(oid).map(str::to_owned),
            },
            Scalar::Regprocedure => signatures::function_text(self, oid),
            Scalar::Regoper => signatures::operator_text(self, oid, false),
            Scalar::Regoperator => signatures::operator_text(self, oid, true),
            Scalar::Regcollation => self.collation_name(oid),
            _ => None,
        }
    }
}

#[async_trait]
impl CatalogLookup for SystemContext {
    fn is_visible(&self, kind: Scalar, oid: u32) -> Option<bool> {
        let oid = Oid(oid);
        match kind {
            Scalar::Regclass => self.is_relation_visible(oid),
            Scalar::Regtype => match pg_type::by_oid(oid) {
                Some(_) => Some(true),
                None => self.is_user_type_visible(oid),
            },
            Scalar::Regproc => match self.catalog.routine(oid) {
                Some(routine) => Some(self.is_in_search_path(routine.schema)),
                None => schema::built_in::functions::name(oid).map(|_| true),
            },
            _ => None,
        }
    }

    fn call(&self, name: &str, args: &[Datum]) -> Result<Datum, Report> {
        call::call(self, name, args)
    }

    async fn ask(&self, name: &str, args: &[Datum]) -> Result<Datum, Report> {
        let Some((coordinator, session)) = self.coordinator.as_ref().zip(self.locks.as_ref()) else {
            return Err(Report::unsupported(format!("function {name}()")));
        };
        match (name, args) {
            ("pg_blocking_pids", [Datum::Int4(pid)]) => Ok(locks::blocking_pids(coordinator, *pid).await),
            ("pg_export_snapshot", []) if let Some(connected) = &self.connected => {
                txn::exported_snapshots::export(coordinator, connected, self.exporter.as_ref()).await.map(Datum::Text)
            }
            ("pg_cancel_backend", [Datum::Int4(pid)]) => self.end_session(coordinator, *pid, SessionEnd::Statement).await,
            ("pg_terminate_backend", [Datum::Int4(pid), ..]) => self.end_session(coordinator, *pid, SessionEnd::Connection).await,
            _ => session.call(name, args, self.wait).await,
        }
    }

    fn run_routine(&self, invocation: functions::routines::Invocation, rows: Vec<Vec<Datum>>) -> Result<Vec<Datum>, Report> {
        let caller = self.caller.lock().clone();
        let missing = || Report::unsupported("a call of a function of this kind in this place");
        caller.ok_or_else(missing)?.call(invocation, rows)
    }
}

impl std::fmt::Debug for SystemContext {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SystemContext").field("catalog_version", &self.catalog.version()).finish_non_exhaustive()
    }
}
