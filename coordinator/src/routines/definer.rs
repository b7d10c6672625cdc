//! Whose rights code runs with: functions that run with the rights of their owner (SECURITY DEFINER), or with settings of their own (SET), and statements
//! that the server runs for somebody.
//!
//! What was there before is put back when the function has ended. One that is cut off does not get so far: the session puts back what is left before it
//! runs its next statement. Who acts holds a [`Depth`] meanwhile, by which the session knows that nothing is left yet.

use std::sync::Arc;

use catalog::routines::Routine;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::SqlType;
use sql::parse::ParsedStatement;

use super::call::{Depth, deeper};
use crate::authority::{Authority, Identity};
use crate::prepared::Prepared;
use crate::session::Session;
use crate::settings::Settings;
use crate::settings_scope::SettingsScope;

/// What a function has changed of its session.
pub struct Entered {
    authority: Authority,
    settings: Vec<(String, String)>,
    /// All settings, where nothing that is set meanwhile shall stay.
    all: Option<Box<(Settings, SettingsScope)>>,
}

/// What SET says of a function: names and values.
pub(crate) fn settings(routine: &Routine) -> Vec<(String, String)> {
    let parts = |option: &String| {
        let (name, value) = option.strip_prefix("SET ")?.split_once(" TO ")?;
        let unquoted = |text: &str| text.strip_prefix('\'').and_then(|text| text.strip_suffix('\'')).map(|text| text.replace("''", "'"));
        let values: Vec<String> = value.split(", ").map(|text| unquoted(text).unwrap_or_else(|| text.to_owned())).collect();
        Some((name.to_owned(), values.join(", ")))
    };
    routine.options.iter().filter_map(parts).collect()
}

/// Whether a routine runs as its owner, or with settings of its own: its body means something else than the same text in the place of its call.
pub(crate) fn is_apart(routine: &Routine) -> bool {
    routine.options.iter().any(|option| option == "SECURITY DEFINER" || option.starts_with("SET "))
}

/// Binds a statement that is nobody's business but the server's: it reads and writes whatever it names. The functions that it calls run with the rights of
/// whoever executes it.
pub(crate) fn prepare_as_server(
    session: &mut Session,
    statement: &ParsedStatement,
    declared: Vec<Option<SqlType>>,
) -> Result<Arc<Prepared>, Report> {
    /// Restores the session's role, also when binding is interrupted.
    struct Elevated<'a>(&'a mut Session, Authority);
    impl Drop for Elevated<'_> {
        fn drop(&mut self) {
            self.0.settings.set_authority(self.1.clone());
        }
    }
    let authority = session.settings.authority().clone();
    session.settings.set_authority(authority.with_definer(Identity::bootstrap("postgres")));
    let elevated = Elevated(session, authority);
    elevated.0.prepare(statement, declared)
}

/// Binds a statement again, with the rights that it was bound with.
pub(crate) fn prepare_again(session: &mut Session, prepared: &Prepared) -> Result<Arc<Prepared>, Report> {
    let declared = prepared.bound.parameters.iter().copied().map(Some).collect();
    match prepared.role == session.role() {
        true => session.prepare(&prepared.statement, declared),
        false => prepare_as_server(session, &prepared.statement, declared),
    }
}

/// Gives the session the rights of an object's owner, until [`leave`].
pub(crate) fn act_as_owner(session: &mut Session, object: Oid) -> Result<Depth, Report> {
    act(session, object, false)
}

/// The same for code that somebody else makes run: it leaves nothing behind that would run with the rights of that one.
pub(crate) fn act_restricted(session: &mut Session, object: Oid) -> Result<Depth, Report> {
    act(session, object, true)
}

fn act(session: &mut Session, object: Oid, is_restricted: bool) -> Result<Depth, Report> {
    let depth = deeper(session)?;
    let state = session.state();
    let owner = state.owner(object);
    let missing = || Report::new(SqlState::UNDEFINED_OBJECT, format!("role with OID {owner} does not exist"));
    let owner = Identity::of(state.role(owner).ok_or_else(missing)?);
    let authority = session.settings.authority().clone();
    session.settings_scope.keep(&session.settings);
    let all = is_restricted.then(|| Box::new((session.settings.clone(), session.settings_scope.clone())));
    let definer = authority.with_definer(owner);
    session.settings.set_authority(if is_restricted { definer.restricted() } else { definer });
    session.entered.push(Entered { authority, settings: Vec::new(), all });
    Ok(depth)
}

/// Takes on what a function wants; answers whether there is something to put back.
pub(super) fn enter(session: &mut Session, routine: &Routine) -> Result<bool, Report> {
    if !is_apart(routine) {
        return Ok(false);
    }
    let authority = session.settings.authority().clone();
    let (of_role, wanted): (Vec<_>, Vec<_>) = settings(routine).into_iter().partition(|(name, _)| Authority::is_setting(name));
    let before = wanted.iter().map(|(name, _)| Ok((name.clone(), session.settings.show(name)?)));
    let before = before.collect::<Result<Vec<_>, Report>>()?;
    session.settings_scope.keep(&session.settings);
    session.entered.push(Entered { authority: authority.clone(), settings: before, all: None });
    let taken = take_on(session, routine, authority, &of_role, &wanted);
    if taken.is_err() {
        leave(session);
    }
    taken.map(|()| true)
}

fn take_on(
    session: &mut Session,
    routine: &Routine,
    authority: Authority,
    of_role: &[(String, String)],
    wanted: &[(String, String)],
) -> Result<(), Report> {
    if routine.options.iter().any(|option| option == "SECURITY DEFINER") {
        let state = session.state();
        if let Some(owner) = state.role(state.owner(routine.oid)) {
            session.settings.set_authority(authority.with_definer(Identity::of(owner)));
        }
    }
    for (name, value) in of_role {
        let authority = session.settings.authority().with(&session.state(), name, Some(value))?;
        session.settings.set_authority(authority);
    }
    wanted.iter().try_for_each(|(name, value)| session.settings.set(name, value))
}

/// Puts back what was there before the last function.
pub(crate) fn leave(session: &mut Session) {
    let Some(entered) = session.entered.pop() else { return };
    if let Some(all) = entered.all {
        session.set_by_functions.lock().clear();
        (session.settings, session.settings_scope) = *all;
    }
    put_back(&mut session.settings, &entered.settings, entered.authority);
}

fn put_back(settings: &mut Settings, values: &[(String, String)], authority: Authority) {
    for (name, value) in values {
        // It was valid before.
        let _ = settings.set(name, value);
    }
    settings.set_authority(authority);
}

/// The settings without what functions that run have brought along.
pub(crate) fn own_settings(session: &Session) -> Settings {
    let mut settings = session.settings.clone();
    for entered in session.entered.iter().rev() {
        put_back(&mut settings, &entered.settings, entered.authority.clone());
    }
    settings
}

/// Puts back what functions have left that were cut off.
pub(crate) fn leave_all(session: &mut Session) {
    while !session.entered.is_empty() {
        leave(session);
    }
}
