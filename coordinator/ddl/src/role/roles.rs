//! CREATE, ALTER and DROP ROLE, and the settings of roles.

use std::sync::Arc;

use catalog::objects::roles::{Attributes, BOOTSTRAP, FIRST_USER_OID, LoginSettings, Role};
use catalog::state::CatalogState;
use catalog::state::changes::{Change, RoleChange};
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::ids::{CatalogVersion, Oid, Timestamp};
use common::sqlstate::SqlState;
use common::types::Scalar;
use executor::result::StatementResult;
use executor::session::SessionState;
use schema::built_in::lookup;
use schema::passwords;
use schema::settings::Settings;
use syntax::clause::role_name::RoleName;
use syntax::statement::grant::MemberOptions;
use syntax::statement::role::{RoleOption, RoleStatement};
use syntax::statement::setting::SettingChange;
use types::value::text_input;

use crate::change::ids::Ids;
use crate::change::proposal::{ATTEMPTS_MAX, propose, too_many_attempts};
use crate::role::memberships::{MemberChange, change_members, grant_roles};
use crate::role::{grants, owners, policies, role_dependents};

/// A statement about roles while it is worked out: the state with what it has changed so far.
pub(crate) struct Work<'a> {
    pub(crate) session: &'a SessionState,
    pub(crate) state: Arc<CatalogState>,
    base: CatalogVersion,
    /// The role whose privileges are checked.
    pub(crate) user: Oid,
    pub(crate) is_superuser: bool,
    pub(crate) changes: Vec<Change>,
    pub(crate) notices: Vec<Report>,
}

impl<'a> Work<'a> {
    pub(crate) fn of(session: &'a SessionState) -> Self {
        let (state, user) = (session.state(), session.role());
        let (base, is_superuser) = (state.version(), state.is_superuser(user));
        Self { session, state, base, user, is_superuser, changes: Vec::new(), notices: Vec::new() }
    }

    /// Adds a change; what comes later sees it.
    pub(crate) fn make(&mut self, change: impl Into<Change>) -> Result<(), Report> {
        let change = change.into();
        self.state = Arc::new(self.state.apply(std::slice::from_ref(&change), Timestamp::MIN)?);
        self.changes.push(change);
        Ok(())
    }

    pub(crate) fn notice(&mut self, sqlstate: SqlState, message: String) {
        self.notices.push(Report::new(sqlstate, message));
    }

    /// The role that a statement names; 42704 when there is none.
    pub(crate) fn role(&self, name: &RoleName) -> Result<Arc<Role>, Report> {
        let found = match name {
            RoleName::Named(name) => self.state.role_named(name),
            RoleName::Current => self.state.role(self.user),
            RoleName::Session => self.state.role(self.session.settings.roles().session().oid),
            RoleName::Public => None,
        };
        found.map(Arc::clone).ok_or_else(|| missing(text_of(name)))
    }

    pub(super) fn may_create_roles(&self) -> bool {
        self.is_superuser
            || self.state.role(self.user).is_some_and(|role| role.attributes.create_role)
    }
}

fn text_of(name: &RoleName) -> &str {
    match name {
        RoleName::Named(name) => name,
        RoleName::Current => "current_user",
        RoleName::Session => "session_user",
        RoleName::Public => "public",
    }
}

pub(crate) fn missing(name: &str) -> Report {
    Report::new(SqlState::UNDEFINED_OBJECT, format!("role \"{name}\" does not exist"))
}

pub(crate) fn denied(message: impl Into<String>) -> Report {
    Report::new(SqlState::INSUFFICIENT_PRIVILEGE, message.into())
}

/// Runs a statement about roles, owners or privileges.
pub(crate) async fn execute(
    session: &mut SessionState,
    statement: &RoleStatement,
) -> Result<StatementResult, Report> {
    let ids = match statement {
        RoleStatement::Create { .. } | RoleStatement::Policy(_) => 1,
        RoleStatement::DefaultPrivileges(defaults) => {
            (defaults.roles.len() + 1) * (defaults.schemas.len() + 1)
        }
        _ => 0,
    };
    let tag = work_through(session, ids, |work, ids| work_out(work, statement, ids)).await?;
    Ok(StatementResult::Command(tag.into()))
}

/// Proposes the changes that a step comes to; the step again when the catalog has moved on.
pub(crate) async fn work_through<T>(
    session: &mut SessionState,
    ids: usize,
    step: impl Fn(&mut Work<'_>, &mut Ids) -> Result<T, Report>,
) -> Result<T, Report> {
    for _ in 0..ATTEMPTS_MAX {
        let mut ids = Ids::take(session, ids).await?;
        let mut work = Work::of(session);
        let done = step(&mut work, &mut ids)?;
        let Work { base, changes, notices, .. } = work;
        if changes.is_empty() || propose(session, base, &changes).await?.is_some() {
            session.notices.extend(notices);
            return Ok(done);
        }
    }
    Err(too_many_attempts())
}

/// The changes of a statement; answers its tag.
fn work_out(
    work: &mut Work<'_>,
    statement: &RoleStatement,
    ids: &mut Ids,
) -> Result<&'static str, Report> {
    match statement {
        RoleStatement::Create { name, options } => {
            create(work, name, options, ids.oid()?)?;
            Ok("CREATE ROLE")
        }
        RoleStatement::Alter { role, options } => {
            alter(work, role, options)?;
            Ok("ALTER ROLE")
        }
        RoleStatement::AlterMembers { group, adds, members } => {
            let group = work.role(group)?;
            let change =
                MemberChange { adds: *adds, options: MemberOptions::default(), grantor: work.user };
            change_members(work, group.oid, members, &change)?;
            Ok("ALTER ROLE")
        }
        RoleStatement::Rename { from, to } => {
            rename(work, from, to)?;
            Ok("ALTER ROLE")
        }
        RoleStatement::AlterSettings { role, database, change } => {
            alter_settings(work, role.as_ref(), database.as_deref(), change)?;
            Ok("ALTER ROLE")
        }
        RoleStatement::Drop { if_exists, roles } => {
            drop(work, *if_exists, roles)?;
            Ok("DROP ROLE")
        }
        RoleStatement::GrantRole(grant) => {
            grant_roles(work, grant)?;
            Ok(if grant.is_grant { "GRANT ROLE" } else { "REVOKE ROLE" })
        }
        RoleStatement::Grant(grant) => {
            grants::execute(work, grant)?;
            Ok(if grant.is_grant { "GRANT" } else { "REVOKE" })
        }
        RoleStatement::DefaultPrivileges(defaults) => {
            grants::default_privileges(work, defaults, ids)?;
            Ok("ALTER DEFAULT PRIVILEGES")
        }
        RoleStatement::ChangeOwner { object, to } => owners::change(work, object, to),
        RoleStatement::ReassignOwned { roles, to } => {
            owners::reassign(work, roles, to)?;
            Ok("REASSIGN OWNED")
        }
        RoleStatement::Policy(policy) => policies::work_out(work, policy, ids),
        RoleStatement::DropOwned { roles, cascade } => {
            owners::drop_owned(work, roles, *cascade)?;
            Ok("DROP OWNED")
        }
    }
}

/// 42939 for a name that only PostgreSQL's own roles have.
fn refuse_reserved(name: &str, detail: &str) -> Result<(), Report> {
    if !name.starts_with("pg_") {
        return Ok(());
    }
    Err(Report::new(SqlState::RESERVED_NAME, format!("role name \"{name}\" is reserved"))
        .with_detail(detail))
}

const RESERVED: &str = "Role names starting with \"pg_\" are reserved.";

/// Whether an attribute is asked for, or to be taken away; `None` when nothing is said.
fn said(options: &[RoleOption], find: impl Fn(&RoleOption) -> Option<bool>) -> Option<bool> {
    options.iter().find_map(find)
}

fn superuser(option: &RoleOption) -> Option<bool> {
    if let RoleOption::Superuser(on) = option { Some(*on) } else { None }
}

fn replication(option: &RoleOption) -> Option<bool> {
    if let RoleOption::Replication(on) = option { Some(*on) } else { None }
}

fn bypasses(option: &RoleOption) -> Option<bool> {
    if let RoleOption::BypassRowSecurity(on) = option { Some(*on) } else { None }
}

fn create(work: &mut Work<'_>, name: &str, options: &[RoleOption], oid: Oid) -> Result<(), Report> {
    if !work.is_superuser {
        let refused = [
            (superuser as fn(&RoleOption) -> Option<bool>, "superusers"),
            (replication, "replication users"),
            (bypasses, "bypassrls users"),
        ];
        if let Some((_, what)) = refused.iter().find(|(find, _)| said(options, find) == Some(true))
        {
            return Err(denied(format!("must be superuser to create {what}")));
        }
        if !work.may_create_roles() {
            return Err(denied("permission denied to create role"));
        }
    }
    refuse_reserved(name, RESERVED)?;
    if work.state.role_named(name).is_some() {
        return Err(Report::new(
            SqlState::DUPLICATE_OBJECT,
            format!("role \"{name}\" already exists"),
        ));
    }
    let mut role = Role {
        oid,
        name: name.to_owned(),
        attributes: Attributes::PLAIN,
        connection_limit: -1,
        password: None,
        valid_until: None,
        members: Vec::new(),
    };
    apply(work, &mut role, options)?;
    work.make(RoleChange::Put(role))?;
    let grantor = work.user;
    for option in options {
        match option {
            RoleOption::InRoles(groups) => {
                for group in groups {
                    let group = work.role(group)?;
                    let change =
                        MemberChange { adds: true, options: MemberOptions::default(), grantor };
                    change_members(work, group.oid, &[RoleName::Named(name.to_owned())], &change)?;
                }
            }
            RoleOption::Admins(members) => change_members(
                work,
                oid,
                members,
                &MemberChange {
                    adds: true,
                    options: MemberOptions { admin: Some(true), ..MemberOptions::default() },
                    grantor,
                },
            )?,
            RoleOption::Members(members) => change_members(
                work,
                oid,
                members,
                &MemberChange { adds: true, options: MemberOptions::default(), grantor },
            )?,
            _ => {}
        }
    }
    Ok(())
}

/// Puts what options say into a role.
fn apply(work: &mut Work<'_>, role: &mut Role, options: &[RoleOption]) -> Result<(), Report> {
    let attributes = &mut role.attributes;
    for option in options {
        match option {
            RoleOption::Superuser(on) => attributes.superuser = *on,
            RoleOption::Inherit(on) => attributes.inherit = *on,
            RoleOption::CreateRole(on) => attributes.create_role = *on,
            RoleOption::CreateDatabase(on) => attributes.create_database = *on,
            RoleOption::Login(on) => attributes.login = *on,
            RoleOption::Replication(on) => attributes.replication = *on,
            RoleOption::BypassRowSecurity(on) => attributes.bypass_row_security = *on,
            RoleOption::ConnectionLimit(limit) if *limit < -1 => {
                return Err(Report::new(
                    SqlState::INVALID_PARAMETER_VALUE,
                    format!("invalid connection limit: {limit}"),
                ));
            }
            RoleOption::ConnectionLimit(limit) => role.connection_limit = *limit,
            RoleOption::Password(password) => {
                let with_md5 =
                    work.session.settings.show("password_encryption").is_ok_and(|way| way == "md5");
                role.password = password
                    .as_ref()
                    .and_then(|password| passwords::verifier(password, &role.name, with_md5));
                if password.is_some() && role.password.is_none() {
                    let message = "empty string is not a valid password, clearing password";
                    work.notice(SqlState::SUCCESSFUL_COMPLETION, message.to_owned());
                }
            }
            RoleOption::ValidUntil(text) => {
                let parsed = text_input::parse(
                    text,
                    Scalar::Timestamptz.into(),
                    work.session.settings.format(),
                );
                let Datum::Timestamp(at) = parsed.map_err(|error| error.report())? else {
                    continue;
                };
                role.valid_until = Some(at);
            }
            RoleOption::SystemId => work.notice(
                SqlState::SUCCESSFUL_COMPLETION,
                "SYSID can no longer be specified".to_owned(),
            ),
            RoleOption::InRoles(_) | RoleOption::Members(_) | RoleOption::Admins(_) => {}
        }
    }
    Ok(())
}

fn alter(work: &mut Work<'_>, name: &RoleName, options: &[RoleOption]) -> Result<(), Report> {
    if let RoleName::Named(name) = name {
        refuse_reserved(name, "Cannot alter reserved roles.")?;
    }
    let role = work.role(name)?;
    if !work.is_superuser {
        let concerns = |find: fn(&RoleOption) -> Option<bool>| said(options, find).is_some();
        if role.attributes.superuser || concerns(superuser) {
            return Err(denied(
                "must be superuser to alter superuser roles or change superuser attribute",
            ));
        }
        if role.attributes.replication || concerns(replication) {
            return Err(denied(
                "must be superuser to alter replication roles or change replication attribute",
            ));
        }
        if concerns(bypasses) {
            return Err(denied("must be superuser to change bypassrls attribute"));
        }
        let is_own_password = role.oid == work.user && matches!(options, [RoleOption::Password(_)]);
        if !work.may_create_roles() && !is_own_password {
            return Err(denied("permission denied"));
        }
    }
    let mut altered = Role::clone(&role);
    apply(work, &mut altered, options)?;
    if altered != *role {
        work.make(RoleChange::Put(altered))?;
    }
    let grantor = work.user;
    for option in options {
        if let RoleOption::Members(members) = option {
            change_members(
                work,
                role.oid,
                members,
                &MemberChange { adds: true, options: MemberOptions::default(), grantor },
            )?;
        }
    }
    Ok(())
}

fn rename(work: &mut Work<'_>, from: &str, to: &str) -> Result<(), Report> {
    let role = Arc::clone(work.state.role_named(from).ok_or_else(|| missing(from))?);
    let in_use = |who: &str| {
        Report::new(SqlState::FEATURE_NOT_SUPPORTED, format!("{who} user cannot be renamed"))
    };
    if role.oid == work.session.settings.roles().session().oid {
        return Err(in_use("session"));
    }
    if role.oid == work.user {
        return Err(in_use("current"));
    }
    refuse_reserved(from, RESERVED)?;
    refuse_reserved(to, RESERVED)?;
    if work.state.role_named(to).is_some() {
        return Err(Report::new(
            SqlState::DUPLICATE_OBJECT,
            format!("role \"{to}\" already exists"),
        ));
    }
    if role.attributes.superuser && !work.is_superuser {
        return Err(denied("must be superuser to rename superusers"));
    }
    if !work.may_create_roles() {
        return Err(denied("permission denied to rename role"));
    }
    let mut renamed = Role { name: to.to_owned(), ..Role::clone(&role) };
    if renamed.password.as_deref().is_some_and(passwords::is_md5) {
        renamed.password = None;
        work.notice(
            SqlState::SUCCESSFUL_COMPLETION,
            "MD5 password cleared because of role rename".to_owned(),
        );
    }
    work.make(RoleChange::Put(renamed))
}

fn drop(work: &mut Work<'_>, if_exists: bool, roles: &[RoleName]) -> Result<(), Report> {
    if !work.may_create_roles() {
        return Err(denied("permission denied to drop role"));
    }
    let mut gone = Vec::with_capacity(roles.len());
    for name in roles {
        let RoleName::Named(name) = name else {
            return Err(Report::new(
                SqlState::INVALID_PARAMETER_VALUE,
                "cannot use special role specifier in DROP ROLE",
            ));
        };
        let Some(role) = work.state.role_named(name).map(Arc::clone) else {
            if !if_exists {
                return Err(missing(name));
            }
            work.notice(
                SqlState::SUCCESSFUL_COMPLETION,
                format!("role \"{name}\" does not exist, skipping"),
            );
            continue;
        };
        if role.oid == work.user {
            return Err(Report::new(SqlState::OBJECT_IN_USE, "current user cannot be dropped"));
        }
        if role.oid == work.session.settings.roles().session().oid {
            return Err(Report::new(SqlState::OBJECT_IN_USE, "session user cannot be dropped"));
        }
        if role.attributes.superuser && !work.is_superuser {
            return Err(denied("must be superuser to drop superusers"));
        }
        gone.push(role);
    }
    for role in gone {
        if role.oid < FIRST_USER_OID {
            let message = format!(
                "cannot drop role {} because it is required by the database system",
                role.name
            );
            return Err(Report::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message));
        }
        let dependents = role_dependents::dependents(
            &work.state,
            &work.session.coordinator.cache.current(),
            role.oid,
        );
        if !dependents.is_empty() {
            let message = format!(
                "role \"{}\" cannot be dropped because some objects depend on it",
                role.name
            );
            return Err(Report::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                .with_detail(dependents.join("\n")));
        }
        // It may have gone with another name of the list.
        if work.state.role(role.oid).is_some() {
            work.make(RoleChange::Drop(role.oid))?;
        }
    }
    Ok(())
}

fn alter_settings(
    work: &mut Work<'_>,
    role: Option<&RoleName>,
    database: Option<&str>,
    change: &SettingChange,
) -> Result<(), Report> {
    let role = match role {
        Some(name) => {
            if let RoleName::Named(name) = name {
                refuse_reserved(name, "Cannot alter reserved roles.")?;
            }
            let role = work.role(name)?;
            if role.attributes.superuser && !work.is_superuser {
                return Err(denied("must be superuser to alter superusers"));
            }
            if !work.may_create_roles() && role.oid != work.user {
                return Err(denied("permission denied"));
            }
            role.oid
        }
        None if !work.is_superuser && database.is_none() => {
            return Err(denied("must be superuser to alter settings globally"));
        }
        None => Oid(0),
    };
    let database = match database {
        None => Oid(0),
        Some(name) => lookup::database_named(&work.state, name).ok_or_else(|| {
            Report::new(
                SqlState::INVALID_CATALOG_NAME,
                format!("database \"{name}\" does not exist"),
            )
        })?,
    };
    let known = work.state.login_settings_of(database, role);
    let mut values = known.map(|known| known.values.clone()).unwrap_or_default();
    change_values(&work.session.settings, &mut values, change)?;
    work.make(RoleChange::PutSettings(LoginSettings { database, role, values }))
}

/// What SET and RESET do to a list of settings.
fn change_values(
    settings: &Settings,
    values: &mut Vec<(String, String)>,
    change: &SettingChange,
) -> Result<(), Report> {
    let (name, value) = match change {
        SettingChange::ResetAll => {
            // What only a superuser may set, only a superuser takes away.
            values.retain(|(name, _)| !settings.may_set(name));
            return Ok(());
        }
        SettingChange::Reset(name) => (name.clone(), None),
        SettingChange::FromCurrent(name) => (name.clone(), Some(settings.show(name)?)),
        SettingChange::Set { name, .. } => (name.clone(), change.assigned().and_then(|it| it.1)),
    };
    let canonical = Settings::canonical_name(&name);
    settings.check_stored(&name, value.as_deref())?;
    match (values.iter().position(|(known, _)| *known == canonical), value) {
        (Some(at), Some(value)) => values[at].1 = value,
        (Some(at), None) => {
            values.remove(at);
        }
        (None, Some(value)) => values.push((canonical, value)),
        (None, None) => {}
    }
    Ok(())
}

/// Whether a role is the one that is always there.
pub(crate) fn is_bootstrap(role: Oid) -> bool {
    role == BOOTSTRAP
}
