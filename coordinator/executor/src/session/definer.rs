//! The execution context of code: functions that run with their owner's privileges (SECURITY
//! DEFINER) or with their own settings (SET), and statements that the server runs on behalf of a
//! role.
//!
//! Jobs and commands act for a superuser, and set `partita.run_as_owner`. There an owner whose
//! privileges are taken on also becomes the session user, with the settings that its clients begin
//! with. Their changes and triggers take on the table's owner ([`AsOwner::in_job`]). If that leaves
//! a superuser to call another role's function, the function runs as its own owner ([`enter`]).
//!
//! What `set_config` has set is taken over at both ends of a context, so it takes effect on the
//! side where it was called. A function leaves its context with its frame ([`super::call_frame`]).
//! A cancelled statement of the server does not get as far as [`leave`], so the session restores
//! what remains before it runs its next statement. Running code holds a [`Depth`], by which the
//! session knows that there is nothing to restore yet.

use std::ops::{Deref, DerefMut};
use std::sync::{Arc, Weak};

use catalog::objects::routines::Routine;
use catalog::state::CatalogState;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::SqlType;
use compiler::accesses::Accesses;
use schema::routine_signatures::{is_apart, settings};
use schema::session_roles::{Identity, SessionRoles};
use schema::settings::Settings;
use schema::settings::scope::SettingsScope;
use syntax::parse::ParsedStatement;

use crate::prepared::Prepared;
use crate::session::call_stack::Depth;
use crate::session::{SessionState, job_code};

/// A context that the session is in.
pub struct Entered {
    /// All settings, where nothing that is set meanwhile shall stay.
    all: Option<Box<(Settings, SettingsScope)>>,
    /// Of a function with a SET clause for a custom setting: see [`custom_clause`].
    clause: Option<Arc<()>>,
}

/// A reference that is alive as long as the innermost running function that has a SET clause for a
/// custom setting; `None` if there is no such function.
pub(crate) fn custom_clause(session: &SessionState) -> Option<Weak<()>> {
    session.entered.iter().rev().find_map(|it| it.clause.as_ref()).map(Arc::downgrade)
}

/// Binds an internal statement, which may read and write whatever it names. The functions that it
/// calls run with the privileges of the role that executes it.
pub fn prepare_as_server(
    session: &mut SessionState,
    statement: &ParsedStatement,
    declared: Vec<Option<SqlType>>,
) -> Result<Arc<Prepared>, Report> {
    prepare_as(session, Identity::bootstrap("postgres"), statement, declared)
}

fn prepare_as(
    session: &mut SessionState,
    role: Identity,
    statement: &ParsedStatement,
    declared: Vec<Option<SqlType>>,
) -> Result<Arc<Prepared>, Report> {
    /// Restores the session's role, also when binding is interrupted.
    struct Elevated<'a>(&'a mut SessionState, SessionRoles);
    impl Drop for Elevated<'_> {
        fn drop(&mut self) {
            self.0.settings.set_roles(self.1.clone());
        }
    }
    let roles = session.settings.roles().clone();
    session.settings.set_roles(roles.with_definer(role));
    let elevated = Elevated(session, roles);
    elevated.0.prepare(statement, declared)
}

/// Binds a running statement again, for the role that it was bound for. Its names may mean other
/// objects by now, so it fails if that role may not run it.
pub(crate) fn prepare_again(
    session: &mut SessionState,
    prepared: &Prepared,
    declared: Vec<Option<SqlType>>,
) -> Result<Arc<Prepared>, Report> {
    let again = if prepared.role == session.role() {
        session.prepare(&prepared.statement, declared)?
    } else {
        let role = identity(&session.state(), prepared.role)?;
        prepare_as(session, role, &prepared.statement, declared)?
    };
    again.denied.clone().map_or(Ok(again), Err)
}

fn identity(state: &CatalogState, role: Oid) -> Result<Identity, Report> {
    let missing =
        || Report::new(SqlState::UNDEFINED_OBJECT, format!("role with OID {role} does not exist"));
    Ok(Identity::of(state.role(role).ok_or_else(missing)?))
}

/// Gives the session the privileges of an object's owner, until [`leave`].
pub fn act_as_owner(session: &mut SessionState, object: Oid) -> Result<Depth, Report> {
    act(session, object, false)
}

/// A session while it maintains a table: builds its indexes, copies or validates its rows.
///
/// Whoever has asked for that, the functions in the table's definition run as its owner. They
/// cannot change the role, nor leave anything that would later run with the caller's privileges.
pub struct AsOwner<'a> {
    session: &'a mut SessionState,
    /// How many contexts the session was in before.
    outer: usize,
    _depth: Option<Depth>,
}

impl<'a> AsOwner<'a> {
    /// Takes on the role of a table's owner, until this is dropped.
    pub fn of(session: &'a mut SessionState, table: Oid) -> Result<Self, Report> {
        let outer = session.entered.len();
        let depth = act(session, table, true)?;
        Ok(Self { session, outer, _depth: Some(depth) })
    }

    /// The same in a job that still acts for a superuser. Any other session stays as it is.
    pub fn in_job(session: &'a mut SessionState, table: Oid) -> Result<Self, Report> {
        let outer = session.entered.len();
        let depth = is_superuser_job(session).then(|| act(session, table, false)).transpose()?;
        Ok(Self { session, outer, _depth: depth })
    }

    /// The same for one row of a job's statement, which may go to another role's partition or child
    /// of a superuser's table.
    pub(crate) fn for_row(session: &'a mut SessionState, table: Oid) -> Result<Self, Report> {
        let is_of_other = is_superuser_job(session) && {
            let state = session.state();
            !state.is_superuser(state.owner(table))
        };
        if is_of_other {
            return Self::in_job(session, table);
        }
        let outer = session.entered.len();
        Ok(Self { session, outer, _depth: None })
    }
}

impl Deref for AsOwner<'_> {
    type Target = SessionState;

    fn deref(&self) -> &SessionState {
        self.session
    }
}

impl DerefMut for AsOwner<'_> {
    fn deref_mut(&mut self) -> &mut SessionState {
        self.session
    }
}

impl Drop for AsOwner<'_> {
    fn drop(&mut self) {
        leave_to(self.session, self.outer);
    }
}

/// Whether the session is a job's or a command's, and has not taken on an ordinary role yet.
pub fn is_superuser_job(session: &SessionState) -> bool {
    session.settings.runs_as_owner() && session.settings.roles().session().is_superuser
}

/// 42501 if other roles' domains would use the privileges of a job that acts for a superuser.
pub fn check_job(session: &SessionState, accesses: &Accesses) -> Result<(), Report> {
    if !is_superuser_job(session) {
        return Ok(());
    }
    job_code::check_domains(&session.state(), accesses, || session.expression_settings())
}

fn act(session: &mut SessionState, object: Oid, is_restricted: bool) -> Result<Depth, Report> {
    let depth = session.calls.deeper()?;
    let state = session.state();
    let owner = identity(&state, state.owner(object))?;
    let is_job = is_superuser_job(session);
    let is_restricted = is_restricted || (is_job && !owner.is_superuser);
    save(session, is_restricted || is_job);
    let roles = if is_job {
        session.settings.begin_as(&state, owner.oid, session.connected.database_oid());
        session.settings.roles().with_user(owner)
    } else {
        session.settings.roles().with_definer(owner)
    };
    session.settings.set_roles(if is_restricted { roles.restricted() } else { roles });
    Ok(depth)
}

/// Begins a context whose end restores the roles, and with `has_all` every setting.
fn save(session: &mut SessionState, has_all: bool) {
    session.take_over_pending();
    session.settings_scope.enter(&session.settings, Vec::new(), true);
    let all = has_all.then(|| Box::new((session.settings.clone(), session.settings_scope.clone())));
    session.entered.push(Entered { all, clause: None });
}

/// Keeps a job's own privileges from a function; answers whether that has taken a context.
fn enter_in_job(session: &mut SessionState, routine: &Routine) -> Result<bool, Report> {
    let (state, outer) = (session.state(), session.entered.len());
    if is_superuser_job(session) && !state.is_superuser(state.owner(routine.oid)) {
        // The function's frame has a depth of its own.
        drop(act(session, routine.oid, true)?);
    }
    // What the function writes to other tables must not get past their triggers.
    if session.settings.replaces_rows() && !is_superuser_job(session) {
        save(session, true);
        session.settings.stop_replacing_rows();
    }
    Ok(session.entered.len() > outer)
}

/// Takes on what a function wants; answers whether it wants anything. After an error the context
/// must be left too.
pub(super) fn enter(session: &mut SessionState, routine: &Routine) -> Result<bool, Report> {
    let has_entered = session.settings.runs_as_owner() && enter_in_job(session, routine)?;
    if !is_apart(routine) {
        return Ok(has_entered);
    }
    session.take_over_pending();
    let (of_role, wanted): (Vec<_>, Vec<_>) =
        settings(routine).into_iter().partition(|(name, _)| SessionRoles::is_setting(name));
    let is_definer = routine.options.iter().any(|option| option == "SECURITY DEFINER");
    let names = wanted.iter().map(|(name, _)| name.clone()).collect();
    session.settings_scope.enter(&session.settings, names, is_definer || !of_role.is_empty());
    let clause = wanted.iter().any(|(name, _)| name.contains('.')).then(Arc::default);
    session.entered.push(Entered { all: None, clause });
    let state = session.state();
    if is_definer && let Some(owner) = state.role(state.owner(routine.oid)) {
        let roles = session.settings.roles().with_definer(Identity::of(owner));
        session.settings.set_roles(roles);
    }
    for (name, value) in &of_role {
        let roles = session.settings.roles().with(&state, name, Some(value))?;
        session.settings.set_roles(roles);
    }
    wanted.iter().try_for_each(|(name, value)| session.settings.set(name, value))?;
    Ok(true)
}

/// Puts back what was there before the last context.
pub fn leave(session: &mut SessionState) {
    let Some(entered) = session.entered.pop() else { return };
    if let Some(all) = entered.all {
        session.set_by_functions.lock().clear();
        (session.settings, session.settings_scope) = *all;
    } else if std::thread::panicking() {
        // The statement is cancelled, and what it has set would be rolled back.
        session.set_by_functions.lock().clear();
    }
    session.take_over_pending();
    session.settings_scope.leave(&mut session.settings);
}

/// Leaves contexts until so many are left.
pub(super) fn leave_to(session: &mut SessionState, outer: usize) {
    while session.entered.len() > outer {
        leave(session);
    }
}
