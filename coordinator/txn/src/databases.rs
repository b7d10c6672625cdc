//! Databases as their sessions use them: who may connect, what they see of the catalog, and who is
//! connected anywhere.
//!
//! Whoever drops a database must know that nobody is in it, nor comes in. So he marks it in the
//! catalog first ([`BEING_DROPPED`]) and then asks each coordinator for its sessions as of a moment
//! when it knows that mark ([`CoordinatorApi::sessions_at`]). A new session is listed before it
//! looks for the mark: either it is seen, or it sees.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use catalog::objects::databases::{BEING_DROPPED, Database};
use catalog::state::CatalogState;
use common::error::Report;
use common::ids::{CatalogVersion, Oid};
use common::sqlstate::SqlState;
use parking_lot::Mutex;
use rpc::coordinator_api::{CoordinatorApi, SessionInfo};
use schema::schema_view::SchemaView;

use crate::coordinator::Coordinator;

/// How long a client waits for the outcome of a DROP DATABASE.
const DROP_WAIT: Duration = Duration::from_secs(10);
/// How long a coordinator that does not answer is asked for its sessions: before that the catalog
/// forgets one that has gone.
const SESSIONS_WAIT: Duration = Duration::from_secs(15);
/// Before it is asked again.
const SESSIONS_PAUSE: Duration = Duration::from_millis(200);

/// A database that a client has connected to.
#[derive(Default)]
pub struct OpenDatabase {
    /// Its number in the catalog.
    pub oid: Oid,
    view: ArcSwapOption<SchemaView>,
}

impl OpenDatabase {
    /// Whether [`Self::view`] would return this very one. It touches no shared reference count.
    pub fn is_newest(&self, view: &Arc<SchemaView>, coordinator: &Coordinator) -> bool {
        view.state().version() == coordinator.cache.peek().version()
            && self.view.load().as_ref().is_some_and(|own| Arc::ptr_eq(own, view))
    }

    /// The newest state of the database, with everything that is computed once for each version of
    /// the catalog.
    pub fn view(&self, coordinator: &Coordinator) -> Arc<SchemaView> {
        let version = coordinator.cache.peek().version();
        let fresh = match self.view.load_full() {
            Some(view) if view.state().version() == version => return view,
            Some(view) => {
                view.successor(coordinator.state().of_database_after(view.state()), view.number())
            }
            None => SchemaView::of_database(
                Arc::new(coordinator.state().of_database(self.oid)),
                coordinator.system_catalog,
            ),
        };
        let fresh = Arc::new(fresh);
        self.view.store(Some(Arc::clone(&fresh)));
        fresh
    }
}

impl std::fmt::Debug for OpenDatabase {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("OpenDatabase").field("oid", &self.oid).finish_non_exhaustive()
    }
}

/// The databases that a client has connected to; there are never more than the catalog has.
#[derive(Debug, Default)]
pub struct OpenDatabases(Mutex<HashMap<Oid, Arc<OpenDatabase>>>);

impl OpenDatabases {
    pub(crate) fn get(&self, state: &CatalogState, oid: Oid) -> Arc<OpenDatabase> {
        let mut all = self.0.lock();
        if !all.contains_key(&oid) {
            all.retain(|known, _| state.database(*known).is_some());
        }
        Arc::clone(
            all.entry(oid)
                .or_insert_with(|| Arc::new(OpenDatabase { oid, ..OpenDatabase::default() })),
        )
    }
}

/// 3D000.
pub fn missing(name: &str) -> Report {
    Report::new(SqlState::INVALID_CATALOG_NAME, format!("database \"{name}\" does not exist"))
}

/// Why nobody may connect to a database.
fn refusal(database: &Database) -> Option<Report> {
    let name = &database.name;
    let refused =
        |message: String| Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message);
    if database.connection_limit == BEING_DROPPED {
        let report = refused(format!("cannot connect to invalid database \"{name}\""));
        return Some(report.with_hint("Use DROP DATABASE to drop invalid databases."));
    }
    (!database.allows_connections)
        .then(|| refused(format!("database \"{name}\" is not currently accepting connections")))
}

impl Coordinator {
    /// Waits until it is clear whether clients can connect to a database of that name.
    pub async fn await_database(&self, name: &str) -> Result<(), Report> {
        let is_known = |state: &CatalogState| state.database_named(name).is_some();
        if !is_known(&self.cache.current()) {
            // Another coordinator may just have made it.
            self.catch_up().await?;
        }
        let mut versions = self.cache.subscribe();
        let is_settled = |_: &CatalogVersion| {
            let state = self.cache.current();
            state
                .database_named(name)
                .is_none_or(|database| database.connection_limit != BEING_DROPPED)
        };
        // One whose end was begun and given up stays as it is.
        let _settled = tokio::time::timeout(DROP_WAIT, versions.wait_for(is_settled)).await;
        let state = self.cache.current();
        let database = state.database_named(name).ok_or_else(|| missing(name))?;
        refusal(database).map_or(Ok(()), Err)
    }

    /// The database of a name, as its sessions use it.
    pub fn open_database(&self, name: &str) -> Result<Arc<OpenDatabase>, Report> {
        let state = self.cache.current();
        let database = state.database_named(name).ok_or_else(|| missing(name))?;
        match refusal(database) {
            Some(refused) => Err(refused),
            None => Ok(self.databases.get(&state, database.oid)),
        }
    }

    /// The sessions of a database on all coordinators, as of a moment when each knew this version
    /// of the catalog.
    pub async fn sessions_of(
        &self,
        database: &str,
        version: CatalogVersion,
    ) -> Result<Vec<SessionInfo>, Report> {
        let mut sessions = self.sessions_at(version).await?;
        let asked = self.others().into_iter().map(|other| async move {
            let began = self.clock.monotonic();
            loop {
                let answer = tokio::time::timeout(SESSIONS_WAIT, other.sessions_at(version)).await;
                let failure = match answer {
                    Ok(Ok(sessions)) => return Ok(sessions),
                    Ok(Err(error)) => error,
                    Err(_) => {
                        Report::new(SqlState::CONNECTION_FAILURE, "a coordinator does not answer")
                    }
                };
                let is_gone = !self.others().iter().any(|known| known.name() == other.name());
                if is_gone {
                    return Ok(Vec::new());
                }
                if self.clock.monotonic().saturating_sub(began) > SESSIONS_WAIT {
                    return Err(failure);
                }
                tokio::time::sleep(SESSIONS_PAUSE).await;
            }
        });
        for answer in futures::future::join_all(asked).await {
            sessions.extend(answer?);
        }
        sessions.retain(|session| session.database == database);
        Ok(sessions)
    }
}
