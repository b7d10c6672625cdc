//! Roles and tablespaces.

use catalog::objects::roles::{LoginSettings, MAINTAIN, Role};
use common::datum::Datum;
use common::ids::Oid;
use schema::built_in::objects::default_oid;

use super::databases;
use crate::roles::{self, OWNER_OID};
use crate::rows::{NULL, Reading, Row, oid, text};

/// PostgreSQL's oid of the tablespace pg_default.
pub(crate) const PG_DEFAULT: Oid = Oid(1663);

/// Whether a tablespace has that oid.
pub(crate) fn is_tablespace(wanted: u32) -> bool {
    wanted == PG_DEFAULT.0
}

/// `{name=value, …}`.
fn configuration(settings: Option<&std::sync::Arc<LoginSettings>>) -> Datum {
    let values = |settings: &std::sync::Arc<LoginSettings>| {
        settings.values.iter().map(|(name, value)| text(format!("{name}={value}"))).collect()
    };
    settings.map_or(NULL, |settings| Datum::Array(values(settings)))
}

fn valid_until(role: &Role) -> Datum {
    role.valid_until.map_or(NULL, Datum::Timestamp)
}

/// The roles that the version has.
fn listed<'a>(reading: &Reading<'a>) -> impl Iterator<Item = &'a std::sync::Arc<Role>> {
    let is_18 = reading.is_18();
    reading.catalog.roles().filter(move |role| is_18 || role.oid != MAINTAIN)
}

pub(crate) fn pg_authid(reading: &Reading<'_>) -> Vec<Row> {
    let row = |role: &Role| {
        let a = role.attributes;
        let mut row = vec![oid(role.oid), text(&role.name)];
        let attributes = [
            a.superuser,
            a.inherit,
            a.create_role,
            a.create_database,
            a.login,
            a.replication,
            a.bypass_row_security,
        ];
        row.extend(attributes.map(Datum::Bool));
        row.extend([
            Datum::Int4(role.connection_limit),
            role.password.as_ref().map_or(NULL, text),
            valid_until(role),
        ]);
        row
    };
    listed(reading).map(|role| row(role)).collect()
}

pub(crate) fn pg_roles(reading: &Reading<'_>) -> Vec<Row> {
    let row = |role: &Role| {
        let a = role.attributes;
        let mut row = vec![text(&role.name)];
        row.extend(
            [a.superuser, a.inherit, a.create_role, a.create_database, a.login, a.replication]
                .map(Datum::Bool),
        );
        row.extend([
            Datum::Int4(role.connection_limit),
            text("********"),
            valid_until(role),
            Datum::Bool(a.bypass_row_security),
        ]);
        row.extend([
            configuration(reading.catalog.login_settings_of(Oid(0), role.oid)),
            oid(role.oid),
        ]);
        row
    };
    listed(reading).map(|role| row(role)).collect()
}

fn users(reading: &Reading<'_>, password: impl Fn(&Role) -> Datum) -> Vec<Row> {
    let row = |role: &std::sync::Arc<Role>| {
        let a = role.attributes;
        let mut row = vec![text(&role.name), oid(role.oid)];
        row.extend(
            [a.create_database, a.superuser, a.replication, a.bypass_row_security].map(Datum::Bool),
        );
        row.extend([
            password(role),
            valid_until(role),
            configuration(reading.catalog.login_settings_of(Oid(0), role.oid)),
        ]);
        row
    };
    listed(reading).filter(|role| role.attributes.login).map(row).collect()
}

pub(crate) fn pg_user(reading: &Reading<'_>) -> Vec<Row> {
    users(reading, |_| text("********"))
}

pub(crate) fn pg_shadow(reading: &Reading<'_>) -> Vec<Row> {
    users(reading, |role| role.password.as_ref().map_or(NULL, text))
}

pub(crate) fn pg_group(reading: &Reading<'_>) -> Vec<Row> {
    let row = |role: &std::sync::Arc<Role>| {
        let members = role.members.iter().map(|member| oid(member.role)).collect();
        vec![text(&role.name), oid(role.oid), Datum::Array(members)]
    };
    listed(reading).filter(|role| !role.attributes.login).map(row).collect()
}

pub(crate) fn pg_auth_members(reading: &Reading<'_>) -> Vec<Row> {
    let of = |role: &std::sync::Arc<Role>| {
        let group = role.oid;
        let rows = role.members.iter();
        rows.zip(1..)
            .map(|(member, number)| {
                let mut row = vec![
                    oid(group),
                    oid(member.role),
                    oid(member.grantor),
                    Datum::Bool(member.admin),
                ];
                if reading.is_18() {
                    let by_attribute =
                        reading.catalog.role(member.role).is_some_and(|it| it.attributes.inherit);
                    row.extend([
                        oid(default_oid(group, number)),
                        Datum::Bool(member.inherit.unwrap_or(by_attribute)),
                        Datum::Bool(!member.no_set),
                    ]);
                }
                row
            })
            .collect::<Vec<_>>()
    };
    listed(reading).flat_map(of).collect()
}

pub(crate) fn pg_db_role_setting(reading: &Reading<'_>) -> Vec<Row> {
    let row = |settings: &std::sync::Arc<LoginSettings>| {
        vec![oid(settings.database), oid(settings.role), configuration(Some(settings))]
    };
    reading
        .catalog
        .login_settings()
        .map(row)
        .chain(databases::pg_db_role_setting(reading))
        .collect()
}

pub(crate) fn pg_default_acl(reading: &Reading<'_>) -> Vec<Row> {
    let said = reading.catalog.default_privileges();
    said.map(|said| {
        let kind = text(said.class.letter().to_string().replace('s', "S"));
        vec![
            oid(said.oid),
            oid(said.role),
            oid(said.schema),
            kind,
            roles::shown_acl(reading.system, said.class, &said.acl),
        ]
    })
    .collect()
}

pub(crate) fn pg_tablespace(_: &Reading<'_>) -> Vec<Row> {
    vec![vec![oid(PG_DEFAULT), text("pg_default"), oid(OWNER_OID)]]
}
