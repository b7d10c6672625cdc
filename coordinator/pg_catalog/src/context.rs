//! What the system views and the functions that read the catalog know of the session, and how it
//! resolves names of relations and types.

use binder::expr::type_name::STANDARD_DOMAINS;
use common::version::PostgresVersion;
use executor::triggers::schema_events::EventFiring;
use std::any::Any;
use std::sync::{Arc, OnceLock, Weak};

use batch::context::StatementContext;
use batch::system::SystemRows;
use catalog::state::CatalogState;
use common::error::{Report, SqlError};
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::SqlType;
use common::user_types::UserType;
use common::user_types::extensions::Extension;
use executor::cursors::Cursors;
use executor::hosts::StatementRunner;
use executor::session::prepared_statements::PreparedStatements;
use executor::session::{SessionState, SharedNotices};
use functions::context::SessionSettings;
use rpc::locks::LockWait;
use schema::built_in::{definitions, lookup, objects};
use schema::names;
use schema::schema_view::{SchemaView, SystemCatalog};
use schema::settings::Settings;
use schema::settings::scope::SetByFunction;
use txn::advisory_locks::SessionLocks;
use txn::coordinator::{ConnectedSession, Coordinator};
use txn::exported_snapshots::Exporter;
use txn::pending_notifications::Pending;
use txn::sequences::{SequenceMemory, SequenceReader};
use txn::transaction_numbers::TransactionNumbers;
use types::text::quoting::quote_ident;

use crate::matched_tids::MatchedTids;
use crate::sizes::StatementSizes;

/// A system relation with the columns of one version.
pub(super) type RelationForm = (Oid, Option<PostgresVersion>);

/// A session's view of the catalog while one statement runs.
pub(crate) struct SystemContext {
    /// This very context, for a function that must lend it.
    pub(super) shared: Weak<Self>,
    pub(super) catalog: Arc<CatalogState>,
    system_catalog: &'static dyn SystemCatalog,
    /// `catalog` as binding sees it, once a definition is written.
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
    /// Whether it holds anything in a group.
    pub(super) has_locked: bool,
    pub(super) has_schema_changes: bool,
    /// Opens internal sessions; none in a test.
    pub(super) statements: Option<Arc<dyn StatementRunner>>,
    /// What `pg_export_snapshot` exports.
    pub(super) exporter: Option<Exporter>,
    /// The session as others see it; none in a test.
    pub(super) connected: Option<Arc<ConnectedSession>>,
    pub(super) cursors: Arc<Cursors>,
    pub(super) prepared: PreparedStatements,
    pub(super) sizes: StatementSizes,
    /// `pg_class` with the sizes of all relations, once it has been read, for each version.
    pub(super) measured_classes: [OnceLock<Arc<SystemRows>>; 2],
    pub(super) matched_tids: MatchedTids,
    /// The system relations whose rows the statement has computed.
    pub(super) computed: parking_lot::Mutex<Vec<(RelationForm, Arc<SystemRows>)>>,
    /// What the session notifies.
    pub(super) notifications: Arc<Pending>,
    pub(super) notices: SharedNotices,
    /// The session's advisory locks, and how it waits for more of them.
    pub(super) locks: Option<Arc<SessionLocks>>,
    pub(super) wait: LockWait,
    /// The event whose trigger runs the statement.
    pub(super) schema_event: Option<Arc<EventFiring>>,
    /// The settings that the statement's last user-defined function has left.
    pub(crate) after_calls: parking_lot::Mutex<Option<Settings>>,
}

impl SystemContext {
    /// The context of a statement that was bound against `view`.
    pub(crate) fn new(
        session: &SessionState,
        view: &SchemaView,
        system_catalog: &'static dyn SystemCatalog,
    ) -> Self {
        Self {
            shared: Weak::new(),
            catalog: Arc::clone(view.state()),
            system_catalog,
            schema_view: OnceLock::new(),
            settings: session.expression_settings(),
            parameters: session.shown_settings(),
            read_only: session.modes().read_only,
            set_by_functions: Arc::clone(&session.set_by_functions),
            coordinator: Some(Arc::clone(&session.coordinator)),
            sequences: Arc::clone(&session.sequences),
            numbers: Arc::clone(&session.numbers),
            has_written: !session.transaction.prepare_participants().is_empty(),
            has_locked: session.transaction.has_work(),
            has_schema_changes: session.schema_changes.is_some(),
            statements: Some(Arc::clone(&session.hosts.statements)),
            exporter: session.transaction.exporter(),
            connected: Some(Arc::clone(&session.connected)),
            cursors: Arc::clone(&session.cursors),
            prepared: session.prepared.clone(),
            sizes: StatementSizes::default(),
            measured_classes: Default::default(),
            matched_tids: MatchedTids::default(),
            computed: parking_lot::Mutex::default(),
            notifications: Arc::clone(&session.notifications),
            notices: Arc::clone(&session.shared_notices),
            locks: Some(Arc::clone(&session.locks)),
            wait: session.lock_wait(),
            schema_event: session.schema_event.upgrade(),
            after_calls: parking_lot::Mutex::default(),
        }
    }

    /// The context of a session without a cluster.
    #[cfg(test)]
    pub(super) fn alone(
        catalog: Arc<CatalogState>,
        settings: SessionSettings,
        parameters: Settings,
        system_catalog: &'static dyn SystemCatalog,
    ) -> Self {
        let sequences = Arc::default();
        Self {
            shared: Weak::new(),
            catalog,
            system_catalog,
            schema_view: OnceLock::new(),
            settings,
            parameters,
            read_only: false,
            set_by_functions: Arc::default(),
            coordinator: None,
            sequences,
            numbers: Arc::default(),
            has_written: false,
            has_locked: false,
            has_schema_changes: false,
            statements: None,
            exporter: None,
            connected: None,
            cursors: Arc::default(),
            prepared: PreparedStatements::default(),
            sizes: StatementSizes::default(),
            measured_classes: Default::default(),
            matched_tids: MatchedTids::default(),
            computed: parking_lot::Mutex::default(),
            notifications: Arc::default(),
            notices: Arc::default(),
            locks: None,
            wait: LockWait::FOREVER,
            schema_event: None,
            after_calls: parking_lot::Mutex::default(),
        }
    }

    /// The context of a statement whose plan is being built.
    pub(super) fn of(statement: &StatementContext) -> Option<&Self> {
        (statement.lookup.as_deref()? as &dyn Any).downcast_ref()
    }

    /// The text of the statement that runs.
    pub(super) fn query(&self) -> Option<String> {
        self.connected.as_ref().map(|connected| connected.activity.lock().query.to_string())
    }

    pub(super) fn schema_view(&self) -> &SchemaView {
        self.schema_view
            .get_or_init(|| SchemaView::new(Arc::clone(&self.catalog), self.system_catalog))
    }

    /// The sequences as the statement sees them.
    pub(super) fn sequence_reader(&self) -> Result<SequenceReader, Report> {
        let (coordinator, locks) = self
            .coordinator
            .as_ref()
            .zip(self.locks.as_ref())
            .ok_or_else(|| Report::internal("sequences are asked outside of a coordinator"))?;
        Ok(SequenceReader {
            coordinator: Arc::clone(coordinator),
            memory: Arc::clone(&self.sequences),
            state: Arc::clone(&self.catalog),
            locks: Arc::clone(locks),
            wait: self.wait,
        })
    }

    /// The schemas that unqualified names are looked up in: pg_catalog comes first unless it is
    /// named.
    pub(super) fn search_path(&self) -> Vec<&str> {
        self.settings.relation_schemas().collect()
    }

    fn relation_in(&self, schema: &str, name: &str) -> Option<Oid> {
        self.catalog
            .relation_named(schema, name)
            .or_else(|| lookup::oid_of(&self.catalog, schema, name))
    }

    /// The relation that a name means.
    pub(super) fn relation_by_name(&self, text: &str) -> Result<Option<Oid>, Report> {
        let parts = names::split(text)?;
        Ok(match parts.as_slice() {
            [name] => {
                self.search_path().into_iter().find_map(|schema| self.relation_in(schema, name))
            }
            [schema, name] => self.relation_in(self.settings.schema_meant(schema), name),
            [database, schema, name] if *database == *self.settings.database => {
                self.relation_in(self.settings.schema_meant(schema), name)
            }
            [_, _, _] => {
                let message = format!(
                    "cross-database references are not implemented: \"{}\"",
                    parts.join(".")
                );
                return Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message));
            }
            _ => {
                let message =
                    format!("improper relation name (too many dotted names): {}", parts.join("."));
                return Err(Report::new(SqlState::SYNTAX_ERROR, message));
            }
        })
    }

    /// Whether a bare name finds the relation; `None` when there is no such relation.
    pub(super) fn is_relation_visible(&self, oid: Oid) -> Option<bool> {
        let (name, _) = objects::by_oid(&self.catalog, oid)?;
        Some(
            self.search_path().into_iter().find_map(|schema| self.relation_in(schema, &name))
                == Some(oid),
        )
    }

    /// The type that a text names as SQL does; or one that no value here has, by its name in
    /// pg_type.
    pub(super) fn type_by_name(&self, text: &str) -> Result<Option<Oid>, Report> {
        if text.trim().is_empty() {
            return Err(Report::new(
                SqlState::SYNTAX_ERROR,
                format!("invalid type name \"{text}\""),
            ));
        }
        let written = syntax::parse::parse_type(text)?;
        match binder::expr::type_name::sql_type(&written, &self.settings)
            .map_err(|error| error.report())
        {
            Ok(ty) => Ok(Some(ty.oid())),
            Err(error)
                if matches!(
                    error.sqlstate,
                    SqlState::UNDEFINED_OBJECT | SqlState::FEATURE_NOT_SUPPORTED
                ) =>
            {
                let name = text.trim().trim_start_matches("pg_catalog.").trim_matches('"');
                let (schema, relation) = name.split_once('.').unwrap_or(("pg_catalog", name));
                let row_type = || {
                    definitions::named(schema, relation)
                        .map(|relation| common::composites::row_type_oids(relation.oid).0)
                };
                Ok(lookup::own_type_named(name).or_else(row_type))
            }
            Err(error) => Err(error),
        }
    }

    /// A type that a user made, by its oid or by its array's; whether it is the array's.
    fn user_type(&self, oid: Oid) -> Option<(&Arc<UserType>, bool)> {
        let own = self.catalog.user_types().by_either_oid(oid);
        own.or_else(|| self.settings.types.by_either_oid(oid))
    }

    pub(super) fn is_in_search_path(&self, schema: Oid) -> bool {
        self.settings
            .search_path
            .iter()
            .any(|name| self.catalog.schema_named(name).is_some_and(|found| found.oid == schema))
    }

    pub(super) fn is_user_type_visible(&self, oid: Oid) -> Option<bool> {
        let (ty, _) = self.user_type(oid)?;
        let schemas: Vec<String> = self.settings.relation_schemas().map(str::to_owned).collect();
        let found = self.settings.types.visible(&schemas, &ty.name);
        Some(found.is_some_and(|found| found.oid == ty.oid))
    }

    /// The name of a type that a user made, as `format_type` prints it.
    pub(super) fn user_type_name(&self, oid: Oid) -> Option<String> {
        if let Some((ty, extension)) =
            SqlType::from_oid(oid).and_then(|ty| Some((ty, Extension::of_type(ty.scalar)?)))
        {
            let name =
                self.shown_in(self.settings.types.schema_of(extension)?, ty.scalar.internal_name());
            return Some(if ty.is_array { name + "[]" } else { name });
        }
        if let Some((name, own, ..)) =
            STANDARD_DOMAINS.into_iter().find(|domain| domain.1 == oid || domain.1.0 - 1 == oid.0)
        {
            return Some(
                self.shown_in("information_schema", name) + if own == oid { "" } else { "[]" },
            );
        }
        if let Some(relation) =
            common::composites::relation_of_row_type(oid).and_then(definitions::by_oid)
        {
            let name = self.shown_in(relation.schema.name, relation.name);
            return Some(if oid == common::composites::row_type_oids(relation.oid).0 {
                name
            } else {
                name + "[]"
            });
        }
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

    /// A name, with its schema unless that is in the search path.
    pub(super) fn shown_in(&self, schema: &str, name: &str) -> String {
        if self.search_path().contains(&schema) {
            quote_ident(name)
        } else {
            names::qualified(schema, name)
        }
    }

    pub(super) fn relation_name(&self, oid: Oid) -> Option<String> {
        let (name, schema) = objects::by_oid(&self.catalog, oid)?;
        if self.is_relation_visible(oid)? {
            return Some(quote_ident(&name));
        }
        Some(names::qualified(objects::schema_name(&self.catalog, schema)?, &name))
    }
}

impl std::fmt::Debug for SystemContext {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SystemContext")
            .field("catalog_version", &self.catalog.version())
            .finish_non_exhaustive()
    }
}
