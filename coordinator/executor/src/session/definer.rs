//! The execution context of code: functions that run with their owner's privileges (SECURITY
//! DEFINER) or with their own settings (SET), and statements that the server runs on behalf of a
//! role.
//!
//! The previous context is restored when the function ends. A cancelled function does not get that
//! far, so the session restores what remains before it runs its next statement. Running code holds
//! a [`Depth`], by which the session knows that there is nothing to restore yet.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use catalog::objects::routines::Routine;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::SqlType;
use schema::routine_signatures::{is_apart, settings};
use schema::session_roles::{Identity, SessionRoles};
use schema::settings::Settings;
use schema::settings::scope::SettingsScope;
use syntax::parse::ParsedStatement;

use crate::prepared::Prepared;
use crate::session::SessionState;
use crate::session::call_stack::Depth;

/// What a function has changed of its session.
pub struct Entered {
    roles: SessionRoles,
    settings: Vec<(String, String)>,
    /// All settings, where nothing that is set meanwhile shall stay.
    all: Option<Box<(Settings, SettingsScope)>>,
}

/// Binds an internal statement, which may read and write whatever it names. The functions that it
/// calls run with the privileges of the role that executes it.
pub fn prepare_as_server(
    session: &mut SessionState,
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
    session.settings.set_roles(roles.with_definer(Identity::bootstrap("postgres")));
    let elevated = Elevated(session, roles);
    elevated.0.prepare(statement, declared)
}

/// Binds a statement again, with the privileges that it was bound with.
pub(crate) fn prepare_again(
    session: &mut SessionState,
    prepared: &Prepared,
) -> Result<Arc<Prepared>, Report> {
    let declared = prepared.bound.parameters.iter().copied().map(Some).collect();
    match prepared.role == session.role() {
        true => session.prepare(&prepared.statement, declared),
        false => prepare_as_server(session, &prepared.statement, declared),
    }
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
    _depth: Depth,
}

impl<'a> AsOwner<'a> {
    /// Takes on the role of a table's owner, until this is dropped.
    pub fn of(session: &'a mut SessionState, table: Oid) -> Result<Self, Report> {
        let outer = session.entered.len();
        let depth = act(session, table, true)?;
        Ok(Self { session, outer, _depth: depth })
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
        // A cancelled function has not left its own.
        while self.session.entered.len() > self.outer {
            leave(self.session);
        }
    }
}

fn act(session: &mut SessionState, object: Oid, is_restricted: bool) -> Result<Depth, Report> {
    let depth = session.calls.deeper()?;
    let state = session.state();
    let owner = state.owner(object);
    let missing =
        || Report::new(SqlState::UNDEFINED_OBJECT, format!("role with OID {owner} does not exist"));
    let owner = Identity::of(state.role(owner).ok_or_else(missing)?);
    let roles = session.settings.roles().clone();
    session.settings_scope.keep(&session.settings);
    let all =
        is_restricted.then(|| Box::new((session.settings.clone(), session.settings_scope.clone())));
    let definer = roles.with_definer(owner);
    session.settings.set_roles(if is_restricted { definer.restricted() } else { definer });
    session.entered.push(Entered { roles, settings: Vec::new(), all });
    Ok(depth)
}

/// Takes on what a function wants; answers whether there is something to put back.
pub fn enter(session: &mut SessionState, routine: &Routine) -> Result<bool, Report> {
    if !is_apart(routine) {
        return Ok(false);
    }
    let roles = session.settings.roles().clone();
    let (of_role, wanted): (Vec<_>, Vec<_>) =
        settings(routine).into_iter().partition(|(name, _)| SessionRoles::is_setting(name));
    let before = wanted.iter().map(|(name, _)| Ok((name.clone(), session.settings.show(name)?)));
    let before = before.collect::<Result<Vec<_>, Report>>()?;
    session.settings_scope.keep(&session.settings);
    session.entered.push(Entered { roles: roles.clone(), settings: before, all: None });
    let taken = take_on(session, routine, roles, &of_role, &wanted);
    if taken.is_err() {
        leave(session);
    }
    taken.map(|()| true)
}

fn take_on(
    session: &mut SessionState,
    routine: &Routine,
    roles: SessionRoles,
    of_role: &[(String, String)],
    wanted: &[(String, String)],
) -> Result<(), Report> {
    if routine.options.iter().any(|option| option == "SECURITY DEFINER") {
        let state = session.state();
        if let Some(owner) = state.role(state.owner(routine.oid)) {
            session.settings.set_roles(roles.with_definer(Identity::of(owner)));
        }
    }
    for (name, value) in of_role {
        let roles = session.settings.roles().with(&session.state(), name, Some(value))?;
        session.settings.set_roles(roles);
    }
    wanted.iter().try_for_each(|(name, value)| session.settings.set(name, value))
}

/// Puts back what was there before the last function.
pub fn leave(session: &mut SessionState) {
    let Some(entered) = session.entered.pop() else { return };
    if let Some(all) = entered.all {
        session.set_by_functions.lock().clear();
        (session.settings, session.settings_scope) = *all;
    }
    put_back(&mut session.settings, &entered.settings, entered.roles);
}

fn put_back(settings: &mut Settings, values: &[(String, String)], roles: SessionRoles) {
    for (name, value) in values {
        // It was valid before.
        let _ = settings.set(name, value);
    }
    settings.set_roles(roles);
}

/// The settings without what functions that run have brought along.
pub(crate) fn own_settings(session: &SessionState) -> Settings {
    let mut settings = session.settings.clone();
    for entered in session.entered.iter().rev() {
        put_back(&mut settings, &entered.settings, entered.roles.clone());
    }
    settings
}

/// Restores the context that cancelled functions have left changed.
pub(crate) fn leave_all(session: &mut SessionState) {
    while !session.entered.is_empty() {
        leave(session);
    }
}
