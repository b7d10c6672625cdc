//! From an authenticated client to a session: whether its role may log in and connect to the
//! database, the limits on connections, and the settings that it begins with.

use catalog::backup::RESTORE_APPLICATION;
use std::sync::Arc;

use catalog::objects::privileges::{ObjectClass, Privileges};
use catalog::state::CatalogState;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use schema::privileges;
use schema::session_roles::{Identity, SessionRoles};
use schema::settings::Settings;
use schema::settings::login::stored_settings;
use txn::coordinator::{ConnectedSession, Coordinator, SessionUser};

use crate::dispatcher::Dispatcher;
use crate::session::Session;
use crate::wire::startup::Login;

/// A session's entry in the coordinator's list, which it leaves when this is dropped.
pub(super) struct Registration {
    coordinator: Arc<Coordinator>,
    pub(super) connected: Arc<ConnectedSession>,
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.connected.connection.raise();
        self.coordinator.disconnect(self.connected.pid);
    }
}

/// Opens the session, unless something forbids it. `ends` are the addresses of the client and of
/// the server.
pub(super) async fn admit(
    dispatcher: &Arc<Dispatcher>,
    login: Login,
    ends: [String; 2],
) -> Result<(Session, Registration), Report> {
    let coordinator = &dispatcher.coordinator;
    let role = &login.role;
    if !role.attributes.login {
        let message = format!("role \"{}\" is not permitted to log in", role.name);
        return Err(Report::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, message));
    }
    if let Some(restore) = coordinator.cache.current().restore()
        && !(role.attributes.superuser
            && login
                .parameters
                .get("application_name")
                .is_some_and(|name| name == RESTORE_APPLICATION))
    {
        let report = Report::new(
            SqlState::CANNOT_CONNECT_NOW,
            format!("the cluster is being restored from {}", restore.name),
        );
        return Err(report.with_hint("If \"partita restore\" was interrupted, run it again."));
    }
    let is_replication = super::replication::is_asked_for(&login)?;
    coordinator.await_database(&login.database).await?;
    let pid = coordinator.next_pid().await?;
    let user = SessionUser::client(role.oid, &role.name);
    let connected = coordinator.connect(pid, user, login.database.clone(), String::new(), ends)?;
    let registration =
        Registration { coordinator: Arc::clone(coordinator), connected: Arc::clone(&connected) };
    // The database's own state: its owner is a member of pg_database_owner there.
    let state = Arc::clone(connected.open_database.view(coordinator).state());
    if privileges::allowed(
        &state,
        role.oid,
        ObjectClass::Database,
        connected.database_oid(),
        Privileges::CONNECT,
    )
    .is_empty()
    {
        let report = privileges::denied("database", &format!("\"{}\"", login.database));
        return Err(report.with_detail("User does not have CONNECT privilege."));
    }
    let mut settings = settings(&state, &login, connected.database_oid())?;
    settings.set_fixed("max_connections", coordinator.options.connections_max.to_string());
    let database_limit =
        state.database(connected.database_oid()).map_or(-1, |database| database.connection_limit);
    check_connection_limits(coordinator, &login, database_limit).await?;
    if let Some(tls) = login.tls {
        connected.tls.get_or_init(|| tls);
    }
    let mut session = Session::new(dispatcher, connected, settings);
    session.is_replication = is_replication;
    Ok((session, registration))
}

/// Counts the clients of all coordinators. The new one is listed already, so that two logins at
/// once cannot both take the last slot.
async fn check_connection_limits(
    coordinator: &Coordinator,
    login: &Login,
    database_limit: i32,
) -> Result<(), Report> {
    let Login { role, database, .. } = login;
    if role.attributes.superuser || (role.connection_limit < 0 && database_limit < 0) {
        return Ok(());
    }
    let mut sessions = coordinator.all_sessions().await;
    sessions.retain(|session| !session.is_job);
    let counts = [
        (
            "role",
            &role.name,
            role.connection_limit,
            sessions.iter().filter(|session| session.role == role.oid).count(),
        ),
        (
            "database",
            database,
            database_limit,
            sessions.iter().filter(|session| session.database == *database).count(),
        ),
    ];
    match counts
        .into_iter()
        .find(|(_, _, limit, count)| usize::try_from(*limit).is_ok_and(|limit| *count > limit))
    {
        Some((kind, name, ..)) => Err(Report::new(
            SqlState::TOO_MANY_CONNECTIONS,
            format!("too many connections for {kind} \"{name}\""),
        )),
        None => Ok(()),
    }
}

/// The stored settings, then those that the startup packet asks for, `options` (`-c name=value`)
/// included.
fn settings(state: &CatalogState, login: &Login, database: Oid) -> Result<Settings, Report> {
    // Stored settings are applied as a superuser: privileges were checked when they were stored.
    let mut settings = Settings::new(&login.role.name, &login.database);
    settings.enter_database(state, database);
    let mut roles = SessionRoles::of_login(Identity::of(&login.role));
    if login.has_password {
        settings.set_fixed("partita.system_user", format!("scram-sha-256:{}", login.role.name));
    }
    settings.set_fixed("ssl", if login.offers_tls { "on" } else { "off" }.to_owned());
    let mut set = |settings: &mut Settings, name: &str, value: &str| {
        if !name.eq_ignore_ascii_case("role") {
            return settings.set_default(name, value);
        }
        roles = roles.with_default_role(state, value)?;
        Ok(())
    };
    for (name, value) in stored_settings(state, login.role.oid, database) {
        if let Err(error) = set(&mut settings, &name, &value) {
            tracing::warn!(%name, %error, "a setting that sessions begin with cannot be used");
        }
    }
    settings.set_roles(SessionRoles::of_login(Identity::of(&login.role)));
    for (name, value) in
        login.parameters.get("options").map(|text| options(text)).unwrap_or_default()
    {
        set(&mut settings, &name, &value)?;
    }
    for (name, value) in &login.parameters {
        if !matches!(name.as_str(), "user" | "database" | "replication" | "options") {
            set(&mut settings, name, value)?;
        }
    }
    settings.set_roles(roles);
    Ok(settings)
}

/// `-c name=value`, `-cname=value` and `--name=value`, separated by whitespace; a backslash takes
/// the next character as it is.
fn options(text: &str) -> Vec<(String, String)> {
    let (mut words, mut word, mut escaped) = (Vec::new(), String::new(), false);
    for c in text.chars() {
        match c {
            _ if std::mem::take(&mut escaped) => word.push(c),
            '\\' => escaped = true,
            c if c.is_whitespace() => words.push(std::mem::take(&mut word)),
            c => word.push(c),
        }
    }
    words.push(word);
    let mut words = words.into_iter().filter(|w| !w.is_empty());
    let mut found = Vec::new();
    while let Some(word) = words.next() {
        let assignment = match (word.strip_prefix("--"), word.strip_prefix("-c")) {
            (Some(rest), _) => rest.to_owned(),
            (None, Some("")) => words.next().unwrap_or_default(),
            (None, Some(rest)) => rest.to_owned(),
            (None, None) => continue,
        };
        if let Some((name, value)) = assignment.split_once('=') {
            found.push((name.replace('-', "_"), value.to_owned()));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn startup_options_are_assignments() {
        let found = options("-c geqo=off -csearch_path=a\\ b  --statement-timeout=5s -d");
        let pairs: Vec<(&str, &str)> =
            found.iter().map(|(n, v)| (n.as_str(), v.as_str())).collect();
        assert_eq!(pairs, [("geqo", "off"), ("search_path", "a b"), ("statement_timeout", "5s")]);
    }
}
