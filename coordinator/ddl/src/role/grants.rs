//! GRANT and REVOKE of privileges, and ALTER DEFAULT PRIVILEGES.

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::objects::privileges::{Acl, AclItem, Members, ObjectClass, PUBLIC, Privileges};
use catalog::objects::roles::{DefaultPrivileges, ObjectPrivileges};
use catalog::state::changes::RoleChange;
use common::error::{Report, Severity};
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::version::PostgresVersion;
use schema::privileges::{self, denied};
use syntax::clause::role_name::RoleName;
use syntax::statement::grant::{
    DefaultPrivilegesStatement, Grant, GrantTarget, ManyObjects, PrivilegeName,
};

use crate::change::ids::Ids;
use crate::role::grant_targets::{Target, schema, targets, word_of};
use crate::role::role_dependents::column_name;
use crate::role::roles::{Work, denied as refused};

/// What is granted or revoked, in the terms of one kind of object.
struct PrivilegeRequest {
    /// `None`: ALL.
    privileges: Option<Privileges>,
    /// Of columns: their names, and `None` for ALL.
    columns: Vec<(Option<Privileges>, Vec<String>)>,
    grantees: Vec<Oid>,
    is_grant: bool,
    option: bool,
    cascade: bool,
}

fn invalid(message: String) -> Report {
    Report::new(SqlState::INVALID_GRANT_OPERATION, message)
}

/// The privileges that a statement may name for an object.
fn nameable(class: ObjectClass) -> Privileges {
    if class == ObjectClass::Table { class.all().and(Privileges::MAINTAIN) } else { class.all() }
}

/// Under 15, GRANT ALL gives no more than it does in PostgreSQL 15.
fn meant_by_all(work: &Work<'_>, class: ObjectClass, wanted: &PrivilegeRequest) -> Privileges {
    let is_15 = work.session.settings.version() == PostgresVersion::V15;
    if wanted.is_grant && is_15 { class.all() } else { nameable(class) }
}

/// The privileges of some names; `all` are those that fit.
fn named(
    names: &[PrivilegeName],
    all: Privileges,
    what: &str,
) -> Result<Option<Privileges>, Report> {
    let mut found = Privileges::NONE;
    for name in names.iter().filter(|name| name.columns.is_empty()) {
        let Some(name) = &name.name else { return Ok(None) };
        found = found.and(fitting(name, all, what)?);
    }
    Ok(Some(found))
}

fn fitting(name: &str, all: Privileges, what: &str) -> Result<Privileges, Report> {
    let unknown =
        || Report::new(SqlState::SYNTAX_ERROR, format!("unrecognized privilege type \"{name}\""));
    let privilege = Privileges::named(name).ok_or_else(unknown)?;
    if all.has(privilege) {
        return Ok(privilege);
    }
    let word = privilege.each().next().map_or("", |(_, _, word)| word);
    Err(invalid(format!("invalid privilege type {word} for {what}")))
}

fn grantees(work: &Work<'_>, names: &[RoleName]) -> Result<Vec<Oid>, Report> {
    names
        .iter()
        .map(|name| {
            if *name == RoleName::Public {
                Ok(PUBLIC)
            } else {
                work.role(name).map(|role| role.oid)
            }
        })
        .collect()
}

pub(super) fn execute(work: &mut Work<'_>, grant: &Grant) -> Result<(), Report> {
    if let Some(by) = &grant.granted_by
        && work.role(by)?.oid != work.user
    {
        return Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, "grantor must be current user"));
    }
    let grantees = grantees(work, &grant.grantees)?;
    let (all, what) = kind_of(&grant.target)?;
    let privileges = named(&grant.privileges, all, what)?;
    let mut columns = Vec::new();
    for name in grant.privileges.iter().filter(|name| !name.columns.is_empty()) {
        if !matches!(grant.target, GrantTarget::Tables(_)) {
            return Err(invalid("column privileges are only valid for relations".to_owned()));
        }
        let privilege = name
            .name
            .as_ref()
            .map(|name| fitting(name, ObjectClass::Column.all(), "column"))
            .transpose()?;
        columns.push((privilege, name.columns.clone()));
    }
    let wanted = PrivilegeRequest {
        privileges,
        columns,
        grantees,
        is_grant: grant.is_grant,
        option: grant.option,
        cascade: grant.cascade,
    };
    for target in targets(work, &grant.target)? {
        if matches!(target.class, ObjectClass::Table | ObjectClass::Sequence) {
            of_relation(work, &target, &wanted, matches!(grant.target, GrantTarget::Tables(_)))?;
        } else {
            let privileges = wanted.privileges.unwrap_or_else(|| target.class.all());
            change(work, &target, &wanted, privileges)?;
        }
    }
    Ok(())
}

/// The privileges that may be said of such objects, and what messages call these.
fn kind_of(target: &GrantTarget) -> Result<(Privileges, &'static str), Report> {
    Ok(match target {
        GrantTarget::Tables(_) => {
            (nameable(ObjectClass::Table).and(ObjectClass::Sequence.all()), "relation")
        }
        GrantTarget::Sequences(_) | GrantTarget::AllIn(ManyObjects::Sequences, _) => {
            (ObjectClass::Sequence.all(), "sequence")
        }
        GrantTarget::AllIn(ManyObjects::Tables, _) => (nameable(ObjectClass::Table), "relation"),
        GrantTarget::Databases(_) => (ObjectClass::Database.all(), "database"),
        GrantTarget::Schemas(_) => (ObjectClass::Schema.all(), "schema"),
        GrantTarget::Languages(_) => (ObjectClass::Language.all(), "language"),
        GrantTarget::Types { are_domains, .. } => {
            (ObjectClass::Type.all(), if *are_domains { "domain" } else { "type" })
        }
        GrantTarget::Routines(word, _) => (ObjectClass::Routine.all(), word_of(*word)),
        GrantTarget::AllIn(ManyObjects::Functions, _) => (ObjectClass::Routine.all(), "function"),
        GrantTarget::AllIn(ManyObjects::Procedures, _) => (ObjectClass::Routine.all(), "procedure"),
        GrantTarget::AllIn(ManyObjects::Routines, _) => (ObjectClass::Routine.all(), "routine"),
        GrantTarget::AllIn(ManyObjects::Types | ManyObjects::Schemas, _) => {
            return Err(Report::new(SqlState::SYNTAX_ERROR, "syntax error at or near \"IN\""));
        }
        GrantTarget::Other(what) => return Err(Report::unsupported(format!("GRANT on {what}"))),
    })
}

fn of_relation(
    work: &mut Work<'_>,
    target: &Target,
    wanted: &PrivilegeRequest,
    said_table: bool,
) -> Result<(), Report> {
    let all = nameable(target.class);
    let mut privileges = match wanted.privileges {
        // ALL of some columns says nothing of the table.
        None if wanted.columns.is_empty()
            || wanted.columns.iter().all(|(which, _)| which.is_some()) =>
        {
            meant_by_all(work, target.class, wanted)
        }
        None => Privileges::NONE,
        Some(privileges) => privileges,
    };
    if said_table && !all.has(privileges) {
        if target.class == ObjectClass::Table {
            return Err(invalid("invalid privilege type USAGE for table".to_owned()));
        }
        let message = format!(
            "sequence \"{}\" only supports USAGE, SELECT, and UPDATE privileges",
            target.name
        );
        work.notices
            .push(invalid(message).with(|fields| fields.severity = Some(Severity::Warning)));
        privileges = privileges.common(all);
    }
    let columns = columns_of(work, target, wanted, privileges)?;
    // What is said of the table alone counts for whoever grants its columns too.
    if !privileges.is_empty() && !change(work, target, wanted, privileges)? && !wanted.is_grant {
        warn_of_unnamed_columns(work, target, &columns);
    }
    columns.into_iter().try_for_each(|(attnum, privileges)| {
        change_column(work, target, wanted, attnum, privileges)
    })
}

/// The columns that are concerned: those that are named, and all when something of the whole table
/// is revoked.
fn columns_of(
    work: &Work<'_>,
    target: &Target,
    wanted: &PrivilegeRequest,
    of_table: Privileges,
) -> Result<BTreeMap<i16, Privileges>, Report> {
    let mut found: BTreeMap<i16, Privileges> = BTreeMap::new();
    let known = privileges::columns(&work.state, target.oid);
    for (privilege, names) in &wanted.columns {
        for name in names {
            let attnum =
                known.iter().find(|attnum| column_name(&work.state, target.oid, **attnum) == *name);
            let missing =
                || format!("column \"{name}\" of relation \"{}\" does not exist", target.name);
            let attnum =
                attnum.ok_or_else(|| Report::new(SqlState::UNDEFINED_COLUMN, missing()))?;
            let all = found.entry(*attnum).or_default();
            *all = all.and(privilege.unwrap_or_else(|| ObjectClass::Column.all()));
        }
    }
    let of_columns = of_table.common(ObjectClass::Column.all());
    if !wanted.is_grant && !of_columns.is_empty() && target.class == ObjectClass::Table {
        let said = work
            .state
            .privileges(target.oid)
            .map(|privileges| privileges.columns.keys().copied().collect::<Vec<_>>())
            .unwrap_or_default();
        for attnum in said {
            let all = found.entry(attnum).or_default();
            *all = all.and(of_columns);
        }
    }
    Ok(found)
}

fn privileges_of(work: &Work<'_>, target: &Target) -> ObjectPrivileges {
    let known = work.state.privileges(target.oid).map(|known| ObjectPrivileges::clone(known));
    known.unwrap_or_else(|| ObjectPrivileges {
        acl: work.state.said_acl(target.oid),
        ..ObjectPrivileges::of_owner(target.oid, work.state.owner(target.oid))
    })
}

/// Answers whether the user could do any of it.
fn change(
    work: &mut Work<'_>,
    target: &Target,
    wanted: &PrivilegeRequest,
    privileges: Privileges,
) -> Result<bool, Report> {
    let grants = privileges_of(work, target);
    let acl = privileges::acl(&work.state, target.class, target.oid);
    let heirs = work.state.memberships(work.user, true);
    let (grantor, passes) = acl.best_grantor(&heirs, work.is_superuser, grants.owner, privileges);
    let has_any =
        !privileges::allowed(&work.state, grantor, target.class, target.oid, target.class.all())
            .is_empty();
    if passes.is_empty() && !has_any && !privileges.is_empty() {
        return Err(denied(target.kind, &target.name));
    }
    warn_if_unchanged(
        work,
        wanted,
        (privileges, passes),
        wanted.privileges.is_none(),
        &format!("\"{}\"", target.name),
    );
    let acl = changed(&acl, wanted, passes, (grantor, grants.owner), &*work.state)?;
    work.make(RoleChange::PutPrivileges(ObjectPrivileges { acl: Some(acl), ..grants }))?;
    Ok(!passes.is_empty())
}

/// Revoking on a table also revokes on each column, so the warning that nothing was revoked is also
/// sent for columns that the statement did not name.
fn warn_of_unnamed_columns(work: &mut Work<'_>, target: &Target, said: &BTreeMap<i16, Privileges>) {
    const SYSTEM: [&str; 6] = ["tableoid", "cmax", "xmax", "cmin", "xmin", "ctid"];
    let system = SYSTEM
        .iter()
        .filter(|_| work.state.table(target.oid).is_some())
        .map(|name| (*name).to_owned());
    let own = privileges::columns(&work.state, target.oid)
        .into_iter()
        .filter(|attnum| !said.contains_key(attnum));
    let own = own.map(|attnum| column_name(&work.state, target.oid, attnum));
    let lines: Vec<String> = system.chain(own).collect();
    for name in lines {
        let message = format!(
            "no privileges could be revoked for column \"{name}\" of relation \"{}\"",
            target.name
        );
        work.notice(SqlState::PRIVILEGE_NOT_REVOKED, message);
    }
}

fn change_column(
    work: &mut Work<'_>,
    target: &Target,
    wanted: &PrivilegeRequest,
    attnum: i16,
    privileges: Privileges,
) -> Result<(), Report> {
    let mut grants = privileges_of(work, target);
    let own = grants.columns.get(&attnum).cloned().unwrap_or_default();
    let of_table = privileges::acl(&work.state, target.class, target.oid);
    let both = Acl(of_table.0.iter().chain(&own.0).copied().collect());
    let heirs = work.state.memberships(work.user, true);
    let (grantor, passes) = both.best_grantor(&heirs, work.is_superuser, grants.owner, privileges);
    let name = column_name(&work.state, target.oid, attnum);
    if passes.is_empty()
        && both.allowed(grantor, ObjectClass::Column.all(), &*work.state).is_empty()
    {
        return Err(refused(format!(
            "permission denied for column \"{name}\" of relation \"{}\"",
            target.name
        )));
    }
    let is_all = privileges == ObjectClass::Column.all();
    warn_if_unchanged(
        work,
        wanted,
        (privileges, passes),
        is_all,
        &format!("column \"{name}\" of relation \"{}\"", target.name),
    );
    let acl = changed(&own, wanted, passes, (grantor, grants.owner), &*work.state)?;
    if acl.0.is_empty() {
        grants.columns.remove(&attnum);
    } else {
        grants.columns.insert(attnum, acl);
    }
    work.make(RoleChange::PutPrivileges(grants))
}

/// Warns that not all happens that was asked for.
fn warn_if_unchanged(
    work: &mut Work<'_>,
    wanted: &PrivilegeRequest,
    (asked, done): (Privileges, Privileges),
    is_all: bool,
    what: &str,
) {
    let how_many = match done.is_empty() {
        true if asked.is_empty() => return,
        true => "no privileges",
        false if done != asked && !is_all => "not all privileges",
        false => return,
    };
    let (code, verb) = match wanted.is_grant {
        true => (SqlState::PRIVILEGE_NOT_GRANTED, "were granted"),
        false => (SqlState::PRIVILEGE_NOT_REVOKED, "could be revoked"),
    };
    work.notice(code, format!("{how_many} {verb} for {what}"));
}

/// A list with the privileges given to all grantees, or taken from them.
fn changed(
    acl: &Acl,
    wanted: &PrivilegeRequest,
    privileges: Privileges,
    (grantor, owner): (Oid, Oid),
    members: &dyn Members,
) -> Result<Acl, Report> {
    let mut acl = acl.clone();
    for grantee in &wanted.grantees {
        if wanted.is_grant && wanted.option && *grantee == PUBLIC {
            return Err(invalid("grant options can only be granted to roles".to_owned()));
        }
        // REVOKE takes the option with the privilege, or the option alone.
        let of = |is_there: bool| if is_there { privileges } else { Privileges::NONE };
        let item = AclItem {
            grantee: *grantee,
            grantor,
            privileges: of(wanted.is_grant || !wanted.option),
            grantable: of(!wanted.is_grant || wanted.option),
        };
        let done = if wanted.is_grant {
            acl.granted(item, owner, members)
        } else {
            acl.revoked(item, owner, wanted.cascade, members)
        };
        acl = done.map_err(|refusal| match refusal {
            catalog::objects::privileges::AclRefusal::Circular => {
                invalid(refusal.message().to_owned())
            }
            catalog::objects::privileges::AclRefusal::DependentPrivileges => {
                Report::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, refusal.message())
                    .with_hint("Use CASCADE to revoke them too.")
            }
        })?;
    }
    Ok(acl)
}

/// ALTER DEFAULT PRIVILEGES.
pub(super) fn default_privileges(
    work: &mut Work<'_>,
    statement: &DefaultPrivilegesStatement,
    ids: &mut Ids,
) -> Result<(), Report> {
    let (class, what) = match statement.objects {
        ManyObjects::Tables => (ObjectClass::Table, "relation"),
        ManyObjects::Sequences => (ObjectClass::Sequence, "sequence"),
        ManyObjects::Functions | ManyObjects::Procedures | ManyObjects::Routines => {
            (ObjectClass::Routine, "function")
        }
        ManyObjects::Types => (ObjectClass::Type, "type"),
        ManyObjects::Schemas => (ObjectClass::Schema, "schema"),
    };
    if statement.privileges.iter().any(|name| !name.columns.is_empty()) {
        return Err(invalid("default privileges cannot be set for columns".to_owned()));
    }
    let privileges = named(&statement.privileges, nameable(class), what)?;
    if class == ObjectClass::Schema && !statement.schemas.is_empty() {
        return Err(invalid(
            "cannot use IN SCHEMA clause when using GRANT/REVOKE ON SCHEMAS".to_owned(),
        ));
    }
    let wanted = PrivilegeRequest {
        privileges,
        columns: Vec::new(),
        grantees: grantees(work, &statement.grantees)?,
        is_grant: statement.is_grant,
        option: statement.option,
        cascade: statement.cascade,
    };
    let roles = match statement.roles.as_slice() {
        [] => vec![work.user],
        names => names
            .iter()
            .map(|name| work.role(name).map(|role| role.oid))
            .collect::<Result<Vec<_>, _>>()?,
    };
    for role in roles {
        if !work.state.is_member_of(work.user, role) {
            let name = work.state.role(role).map(|role| role.name.clone()).unwrap_or_default();
            return Err(refused(format!("must be member of role \"{name}\"")));
        }
        let context = work.context();
        let schemas = match statement.schemas.as_slice() {
            [] => vec![Oid(0)],
            names => names
                .iter()
                .map(|name| schema(&context, name).map(|schema| schema.oid))
                .collect::<Result<Vec<_>, _>>()?,
        };
        for schema in schemas {
            put_defaults(work, &wanted, (role, schema, class), ids.oid()?)?;
        }
    }
    Ok(())
}

fn put_defaults(
    work: &mut Work<'_>,
    wanted: &PrivilegeRequest,
    (role, schema, class): (Oid, Oid, ObjectClass),
    oid: Oid,
) -> Result<(), Report> {
    let same = |said: &&Arc<DefaultPrivileges>| {
        (said.role, said.schema, said.class) == (role, schema, class)
    };
    let known = work.state.default_privileges().find(same).cloned();
    // In a schema there is nothing to begin with: what is said there comes on top.
    let born = if schema == Oid(0) { class.default_acl(role) } else { Acl::default() };
    let before = known.as_ref().map_or_else(|| born.clone(), |known| known.acl.clone());
    let acl = changed(
        &before,
        wanted,
        wanted.privileges.unwrap_or_else(|| meant_by_all(work, class, wanted)),
        (role, role),
        &*work.state,
    )?
    .sorted();
    match known {
        Some(known) if acl == born.sorted() => work.make(RoleChange::DropDefaults(known.oid)),
        None if acl == born.sorted() => Ok(()),
        known => {
            let oid = known.map_or(oid, |known| known.oid);
            work.make(RoleChange::PutDefaults(DefaultPrivileges {
                oid,
                role,
                schema,
                class,
                acl,
                database: work.session.state().own_database(),
            }))
        }
    }
}
