//! What a coordinator keeps of each view until the catalog changes.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use catalog::objects::Table;
use catalog::state::CatalogState;
use common::error::Report;
use common::ids::Oid;
use executor::session::SessionState;
use parking_lot::Mutex;
use rpc::locks::{LockWait, WaitLimit};
use rpc::worker_api::{ReadAt, Reading};
use txn::coordinator::Coordinator;

use crate::plan::Plan;
use crate::sources::Sources;
use crate::store::{Access, STATE_SCHEMA, state_name};
use crate::touched::Touched;

/// Those of the views that were used under the newest version of the catalog.
#[derive(Default)]
pub struct Programs(Mutex<HashMap<Oid, Arc<Program>>>);

pub(crate) struct Program {
    state: Arc<CatalogState>,
    pub(crate) sources: Sources,
    /// `None` until maintenance has created it.
    pub(crate) store: Option<Arc<Table>>,
    plan: OnceLock<Plan>,
    pub(crate) touched: Mutex<Touched>,
}

impl Programs {
    /// `None` unless it is a populated incremental view. `state` is of its database.
    pub(crate) fn of(&self, state: &Arc<CatalogState>, view: Oid) -> Option<Arc<Program>> {
        if let Some(known) =
            self.0.lock().get(&view).filter(|it| it.state.version() == state.version())
        {
            return Some(Arc::clone(known));
        }
        let (program, mut all) = (Arc::new(Program::new(state, view)?), self.0.lock());
        all.retain(|_, known| known.state.version() >= state.version());
        all.entry(view).or_insert_with(|| Arc::clone(&program));
        Some(program)
    }
}

impl Program {
    pub(crate) fn new(state: &Arc<CatalogState>, view: Oid) -> Option<Self> {
        let table = state.table(view).filter(|table| is_maintained(table))?;
        Some(Self {
            state: Arc::clone(state),
            sources: Sources::of(state, table),
            store: state.table_named(STATE_SCHEMA, &state_name(view)),
            plan: OnceLock::new(),
            touched: Mutex::default(),
        })
    }

    pub(crate) fn plan(&self, session: &mut SessionState) -> Result<&Plan, Report> {
        match self.plan.get() {
            Some(plan) => Ok(plan),
            None => Plan::new(session, &self.sources).map(|plan| self.plan.get_or_init(|| plan)),
        }
    }

    /// Reads the newest commits, without a session.
    pub(crate) fn access<'a>(&self, coordinator: &'a Coordinator) -> Access<'a> {
        let reading = Reading {
            catalog_version: self.state.version(),
            at: ReadAt::Newest,
            own: None,
            wait: LockWait::new(WaitLimit::No),
            may_follow: false,
        };
        Access { coordinator, state: Arc::clone(&self.state), reading }
    }
}

/// Whether a relation is an incremental view that is to have rows.
pub fn is_maintained(table: &Table) -> bool {
    table.is_incremental() && table.materialized.as_ref().is_some_and(|view| view.is_populated)
}

/// The newest state of a table's database, with that database's name.
pub fn database_of(coordinator: &Coordinator, table: Oid) -> Option<(String, Arc<CatalogState>)> {
    let all = coordinator.state();
    let name = all.database(all.schema(all.table(table)?.schema)?.database)?.name.clone();
    let view = coordinator.open_database(&name).ok()?.view(coordinator);
    Some((name, Arc::clone(view.state())))
}
