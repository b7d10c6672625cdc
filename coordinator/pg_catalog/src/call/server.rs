//! Settings, when the server began, notifications, and comments on what all databases share.

use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use functions::context::SessionSettings;
use schema::session_roles::SessionRoles;
use schema::settings::Settings;
use schema::settings::scope::SetByFunction;
use types::system::object_names::ObjectNames;

use super::Arguments;
use crate::context::SystemContext;

/// `current_setting` and its relatives.
pub(super) fn call(
    system: &SystemContext,
    name: &str,
    args: &Arguments<'_>,
) -> Result<Datum, Report> {
    match name {
        "set_config" => set_config(system, args),
        "current_setting" => match current(system)?.show(args.text(0)?) {
            Ok(value) => Ok(Datum::Text(value)),
            Err(_) if args.is_true(1) => Ok(Datum::Null),
            Err(unknown) => Err(unknown),
        },
        "pg_postmaster_start_time" | "pg_conf_load_time" => Ok(system
            .coordinator
            .as_ref()
            .map_or(Datum::Null, |c| Datum::Timestamp(c.started_micros))),
        _ => Err(Report::unsupported(format!("function {name}()"))),
    }
}

/// `inet_client_addr` and its relatives; `None` for a session without a connection.
pub(super) fn address(system: &SystemContext, name: &str) -> Option<Datum> {
    let session = system.connected.as_ref()?;
    let end: std::net::SocketAddr =
        if name.contains("client") { &session.client_address } else { &session.server_address }
            .parse()
            .ok()?;
    match name.ends_with("port") {
        true => Some(Datum::Int4(end.port().into())),
        false => types::value::text_input::parse(
            &end.ip().to_string(),
            common::types::Scalar::Inet.into(),
            &system.settings.format,
        )
        .ok(),
    }
}

/// `pg_notify` and its relatives.
pub(super) fn notification_call(
    system: &SystemContext,
    name: &str,
    args: &Arguments<'_>,
) -> Result<Datum, Report> {
    let Some(coordinator) = &system.coordinator else {
        return Err(Report::unsupported(format!("function {name}()")));
    };
    let text = |at| if *args.value(at) == Datum::Null { Ok("") } else { args.text(at) };
    Ok(match name {
        "pg_notify" => {
            system.notifications.notify(text(0)?, text(1)?)?;
            Datum::Null
        }
        "pg_notification_queue_usage" => Datum::Float8(coordinator.notifications.usage()),
        _ => Datum::Array(
            coordinator
                .notifications
                .channels(system.settings.backend_pid)
                .into_iter()
                .map(Datum::Text)
                .collect(),
        ),
    })
}

/// The comment on a database.
pub(super) fn shared_comment(system: &SystemContext, object: Oid, catalog: &str) -> Datum {
    let database = system.catalog.database(object).filter(|_| catalog == "pg_database");
    database.and_then(|database| database.comment.clone()).map_or(Datum::Null, Datum::Text)
}

/// The settings with what this statement and the functions that it calls have set.
fn current(system: &SystemContext) -> Result<Settings, Report> {
    let after_calls = system.after_calls.lock().clone();
    let mut settings = after_calls.unwrap_or_else(|| system.parameters.clone());
    for SetByFunction { name, value, .. } in system.set_by_functions.lock().iter() {
        if SessionRoles::is_setting(name) {
            settings.set_roles(settings.roles().with(&system.catalog, name, Some(value))?);
        } else {
            settings.set(name, value)?;
        }
    }
    Ok(settings)
}

impl SystemContext {
    /// The same settings as expressions read them.
    pub(crate) fn current_expression_settings(&self) -> Result<SessionSettings, Report> {
        let first = &self.settings;
        let SessionSettings { format, user, role, session_user, search_path, .. } = current(self)?
            .for_expressions(
                first.backend_pid,
                first.transaction_micros,
                first.statement_micros,
                (&first.types, &first.routines),
            );
        let (search_path, _) = self.schema_view().open_schemas(role, &search_path);
        Ok(SessionSettings { format, user, role, session_user, search_path, ..first.clone() })
    }
}

/// What SET ROLE and SET SESSION AUTHORIZATION do, as far as it is allowed.
fn set_roles(
    system: &SystemContext,
    name: &str,
    role: Option<&str>,
    is_local: bool,
) -> Result<Datum, Report> {
    let roles = current(system)?.roles().with(&system.catalog, name, role)?;
    let value = if name == "role" {
        roles.shown_role().to_owned()
    } else {
        roles.session().name.to_string()
    };
    system.set_by_functions.lock().push(SetByFunction {
        name: name.to_owned(),
        value: value.clone(),
        is_local,
    });
    Ok(Datum::Text(value))
}

/// 25001 for a change of the transaction's modes that comes too late: the caller is a query, so
/// only READ ONLY can still be set.
fn check_modes(name: &str, before: &str, after: &str) -> Result<(), Report> {
    let message = match name {
        "transaction_isolation" if before != after => {
            "SET TRANSACTION ISOLATION LEVEL must be called before any query"
        }
        "transaction_read_only" if before == "on" && after == "off" => {
            "transaction read-write mode must be set before any query"
        }
        "transaction_deferrable" => {
            "SET TRANSACTION [NOT] DEFERRABLE must be called before any query"
        }
        _ => return Ok(()),
    };
    Err(Report::new(SqlState::ACTIVE_SQL_TRANSACTION, message))
}

/// `set_config(name, value, is_local)`; NULL as the value sets the default.
fn set_config(system: &SystemContext, args: &Arguments<'_>) -> Result<Datum, Report> {
    let name = match args.value(0) {
        Datum::Null => {
            return Err(Report::new(
                SqlState::NULL_VALUE_NOT_ALLOWED,
                "SET requires parameter name",
            ));
        }
        _ => &args.text(0)?.to_ascii_lowercase(),
    };
    if SessionRoles::is_setting(name) {
        let role = if *args.value(1) == Datum::Null { None } else { Some(args.text(1)?) };
        return set_roles(system, name, role, args.is_true(2));
    }
    let mut settings = current(system)?;
    let before = settings.show(name).unwrap_or_default();
    let value = match args.value(1) {
        Datum::Null => {
            settings.reset(name)?;
            settings.show(name)?
        }
        _ => args.text(1)?.to_owned(),
    };
    settings.set(name, &value)?;
    check_modes(name, &before, &settings.show(name)?)?;
    let (mut changes, is_local) = (system.set_by_functions.lock(), args.is_true(2));
    // A call for each row must not make the list grow.
    changes.retain(|change| change.name != *name || change.is_local != is_local);
    changes.push(SetByFunction { name: name.to_owned(), value, is_local });
    Ok(Datum::Text(settings.show(name)?))
}

/// The keywords of SQL: word, class, whether it is a label without AS, and both in words.
pub(super) fn keywords() -> Datum {
    let row = |(word, class, is_label): (&str, &str, bool)| {
        let described = match class {
            "U" => "unreserved",
            "C" => "unreserved (cannot be function or type name)",
            "T" => "reserved (can be function or type name)",
            _ => "reserved",
        };
        let labelled = if is_label { "can be bare label" } else { "requires AS" };
        let text = |text: &str| Datum::Text(text.to_owned());
        [text(word), text(class), Datum::Bool(is_label), text(described), text(labelled)]
    };
    Datum::Array(types::text::keywords::keywords().flat_map(row).collect())
}

/// `pg_get_catalog_foreign_keys`, of the catalogs that are here: the rows' values as a flat list.
pub(super) fn catalog_foreign_keys(system: &SystemContext) -> Datum {
    let table = |name: &str| {
        system
            .object_by_name(common::types::Scalar::Regclass, &format!("pg_catalog.{name}"))
            .ok()?
            .map(Datum::Oid)
    };
    let columns = |names: &str| {
        Datum::Array(names.split(',').map(|name| Datum::Text(name.to_owned())).collect())
    };
    let row = |line: &str| {
        let [from, its, to, theirs, is_array, is_optional] =
            line.split(' ').collect::<Vec<_>>()[..]
        else {
            return None;
        };
        Some([
            table(from)?,
            columns(its),
            table(to)?,
            columns(theirs),
            Datum::Bool(is_array == "t"),
            Datum::Bool(is_optional == "t"),
        ])
    };
    Datum::Array(
        include_str!("catalog_foreign_keys.txt")
            .lines()
            .skip(1)
            .filter_map(row)
            .flatten()
            .collect(),
    )
}

/// `pg_settings_get_flags`; NULL for what is no setting.
pub(super) fn setting_flags(system: &SystemContext, name: &str) -> Datum {
    let flags =
        include_str!("setting_flags.txt").lines().skip(1).filter_map(|line| line.split_once(' '));
    let flags = flags.filter(|(_, settings)| {
        settings.split(' ').any(|setting| setting.eq_ignore_ascii_case(name))
    });
    let value = call(system, "current_setting", &Arguments(&[Datum::Text(name.to_owned())]));
    value.map_or(Datum::Null, |_| {
        Datum::Array(flags.map(|(flag, _)| Datum::Text(flag.to_owned())).collect())
    })
}

/// `pg_tablespace_databases`: all are in `pg_default`.
pub(super) fn databases_in(system: &SystemContext, tablespace: u32) -> Datum {
    const PG_DEFAULT: u32 = 1663;
    Datum::Array(
        system
            .catalog
            .databases()
            .filter(|_| tablespace == PG_DEFAULT)
            .map(|database| Datum::Oid(database.oid.0))
            .collect(),
    )
}
