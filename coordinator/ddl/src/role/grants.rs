//! GRANT and REVOKE of privileges, and ALTER DEFAULT PRIVILEGES.

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::objects::privileges::{Acl, AclItem, Members, ObjectClass, PUBLIC, Privileges};
use catalog::objects::roles::{DefaultPrivileges, ObjectPrivileges};
use catalog::objects::routines::RoutineKind;
use catalog::state::changes::RoleChange;
use common::error::{Report, Severity};
use common::ids::Oid;
use common::sqlstate::SqlState;
use schema::built_in::{functions, lookup};
use schema::names::split_name;
use schema::privileges::{self, denied, routine_kind};
use sqlparser::ast::ObjectName;
use syntax::statement::grant::{
    DefaultPrivilegesStatement, Grant, GrantTarget, ManyObjects, PrivilegeName,
};
use syntax::statement::role::RoleName;
use syntax::statement::routine::RoutineWord;

use crate::change::ids::Ids;
use crate::lookup::context::DdlContext;
use crate::lookup::descriptions::plain_name;
use crate::lookup::relations::{key_constraint, missing_relation};
use crate::lookup::signatures::{find_routine, routine_type};
use crate::lookup::type_names::missing_type;
use crate::role::owners::column_name;
use crate::role::roles::{Work, denied as refused};

/// What is granted or revoked, in the terms of one kind of object.
struct Wanted {
    /// `None`: ALL.
    privileges: Option<Privileges>,
    /// Of columns: their names, and `None` for ALL.
    columns: Vec<(Option<Privileges>, Vec<String>)>,
    grantees: Vec<Oid>,
    is_grant: bool,
    option: bool,
    cascade: bool,
}

/// An object whose list changes.
struct Target {
    oid: Oid,
    class: ObjectClass,
    kind: &'static str,
    name: String,
}

fn invalid(message: String) -> Report {
    Report::new(SqlState::INVALID_GRANT_OPERATION, message)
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
    let wanted = Wanted {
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
            (ObjectClass::Table.all().and(ObjectClass::Sequence.all()), "relation")
        }
        GrantTarget::Sequences(_) | GrantTarget::AllIn(ManyObjects::Sequences, _) => {
            (ObjectClass::Sequence.all(), "sequence")
        }
        GrantTarget::AllIn(ManyObjects::Tables, _) => (ObjectClass::Table.all(), "relation"),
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

fn word_of(word: RoutineWord) -> &'static str {
    match word {
        RoutineWord::Function => "function",
        RoutineWord::Procedure => "procedure",
        RoutineWord::Aggregate => "aggregate",
        RoutineWord::Routine => "routine",
    }
}

fn targets(work: &Work<'_>, target: &GrantTarget) -> Result<Vec<Target>, Report> {
    let around = work.around();
    match target {
        GrantTarget::Tables(names) => names.iter().map(|name| relation(&around, name)).collect(),
        GrantTarget::Sequences(names) => {
            let sequence = |name: &ObjectName| {
                let found = relation(&around, name)?;
                let wrong = || {
                    Report::new(
                        SqlState::WRONG_OBJECT_TYPE,
                        format!("\"{}\" is not a sequence", found.name),
                    )
                };
                if found.class == ObjectClass::Sequence { Ok(found) } else { Err(wrong()) }
            };
            names.iter().map(sequence).collect()
        }
        GrantTarget::Schemas(names) => names.iter().map(|name| schema(&around, name)).collect(),
        GrantTarget::Databases(names) => names.iter().map(|name| database(&around, name)).collect(),
        GrantTarget::Languages(names) => names.iter().map(|name| language(name)).collect(),
        GrantTarget::Types { are_domains, names } => {
            names.iter().map(|name| ty(&around, name, *are_domains)).collect()
        }
        GrantTarget::Routines(word, names) => {
            let find = |name| match (find_routine(&around, *word, name), word) {
                // Aggregates are functions here.
                (Err(wrong), RoutineWord::Function) => {
                    find_routine(&around, RoutineWord::Aggregate, name).map_err(|_| wrong)
                }
                (found, _) => found,
            };
            let routine = |name| match find(name) {
                Ok(routine) => Ok(of_routine(&routine)),
                Err(missing) => built_in(&around, name).ok_or(missing),
            };
            names.iter().map(routine).collect()
        }
        GrantTarget::AllIn(objects, schemas) => {
            let mut all = Vec::new();
            for name in schemas {
                let schema = schema(&around, name)?.oid;
                all.extend(in_schema(&around, *objects, schema));
            }
            Ok(all)
        }
        GrantTarget::Other(what) => Err(Report::unsupported(format!("GRANT on {what}"))),
    }
}

fn relation(around: &DdlContext, name: &ObjectName) -> Result<Target, Report> {
    let bare = split_name(name)?.1;
    if around.index(name)?.is_some() || key_constraint(around, name)?.is_some() {
        return Err(Report::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{bare}\" is an index")));
    }
    let found = around.named(name, |state, schema, name| {
        state.relation_named(schema, name).or_else(|| lookup::oid_of(state, schema, name))
    })?;
    let oid = found.ok_or_else(|| missing_relation(name))?;
    let class = if around.state.sequence(oid).is_some() {
        ObjectClass::Sequence
    } else {
        ObjectClass::Table
    };
    Ok(Target { oid, class, kind: kind_word(class), name: bare })
}

/// Views are called tables here.
fn kind_word(class: ObjectClass) -> &'static str {
    if class == ObjectClass::Sequence { "sequence" } else { "table" }
}

fn schema(around: &DdlContext, name: &str) -> Result<Target, Report> {
    let missing =
        || Report::new(SqlState::INVALID_SCHEMA_NAME, format!("schema \"{name}\" does not exist"));
    let oid = lookup::schema_named(&around.state, name).ok_or_else(missing)?;
    Ok(Target { oid, class: ObjectClass::Schema, kind: "schema", name: name.to_owned() })
}

fn database(around: &DdlContext, name: &str) -> Result<Target, Report> {
    let missing = || {
        Report::new(SqlState::INVALID_CATALOG_NAME, format!("database \"{name}\" does not exist"))
    };
    let oid = lookup::database_named(&around.state, name).ok_or_else(missing)?;
    Ok(Target { oid, class: ObjectClass::Database, kind: "database", name: name.to_owned() })
}

fn language(name: &str) -> Result<Target, Report> {
    let missing =
        || Report::new(SqlState::UNDEFINED_OBJECT, format!("language \"{name}\" does not exist"));
    if matches!(name, "c" | "internal") {
        let detail = "GRANT and REVOKE are not allowed on untrusted languages, because only \
                      superusers can use untrusted languages.";
        return Err(Report::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!("language \"{name}\" is not trusted"),
        )
        .with_detail(detail));
    }
    let oid = lookup::language_named(name).ok_or_else(missing)?;
    Ok(Target { oid, class: ObjectClass::Language, kind: "language", name: name.to_owned() })
}

fn ty(around: &DdlContext, name: &ObjectName, is_domain: bool) -> Result<Target, Report> {
    let plain = plain_name(name);
    let target = |oid| Target { oid, class: ObjectClass::Type, kind: "type", name: plain.clone() };
    let is_array = plain
        .strip_prefix('_')
        .is_some_and(|element| around.state.all_user_types().any(|ty| *ty.name == *element));
    match around.user_type(name)? {
        None if is_array => Err(Report::new(
            SqlState::INVALID_GRANT_OPERATION,
            "cannot set privileges of array types",
        )
        .with_hint("Set the privileges of the element type instead.")),
        Some(ty) if is_domain && ty.domain().is_none() => {
            Err(Report::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{plain}\" is not a domain")))
        }
        Some(ty) => Ok(target(ty.oid)),
        None => lookup::own_type_named(&plain).map(target).ok_or_else(|| missing_type(name)),
    }
}

fn of_routine(routine: &catalog::objects::routines::Routine) -> Target {
    Target {
        oid: routine.oid,
        class: ObjectClass::Routine,
        kind: routine_kind(routine),
        name: routine.name.clone(),
    }
}

/// One of the server's own functions.
fn built_in(
    around: &DdlContext,
    wanted: &syntax::statement::routine::RoutineName,
) -> Option<Target> {
    let name = split_name(&wanted.name).ok()?.1;
    let oid = match &wanted.arguments {
        None => functions::any_function_named(&name),
        Some(arguments) => {
            let types =
                arguments.iter().map(|argument| match routine_type(around, &argument.ty).ok()? {
                    catalog::objects::routines::RoutineType::Value(ty) => Some(ty.oid().0),
                    catalog::objects::routines::RoutineType::Pseudo(_) => None,
                });
            functions::built_in_function(&name, &types.collect::<Option<Vec<u32>>>()?)
                .map(|found| found.oid)
        }
    }?;
    Some(Target { oid, class: ObjectClass::Routine, kind: "function", name })
}

fn in_schema(around: &DdlContext, objects: ManyObjects, schema: Oid) -> Vec<Target> {
    let state = &around.state;
    let target = |oid, class, name: &str| Target {
        oid,
        class,
        kind: kind_word(class),
        name: name.to_owned(),
    };
    let of_kind = |kinds: &'static [RoutineKind]| {
        state
            .routines()
            .filter(move |routine| routine.schema == schema && kinds.contains(&routine.kind))
            .map(|routine| of_routine(routine))
    };
    match objects {
        ManyObjects::Tables => {
            let tables = state
                .tables()
                .filter(|table| table.schema == schema)
                .map(|table| target(table.oid, ObjectClass::Table, &table.name));
            let views = state
                .views()
                .filter(|view| view.schema == schema)
                .map(|view| target(view.oid, ObjectClass::Table, &view.name));
            tables.chain(views).collect()
        }
        ManyObjects::Sequences => {
            let sequences = state.sequences().filter(|sequence| sequence.schema == schema);
            sequences
                .map(|sequence| target(sequence.oid, ObjectClass::Sequence, &sequence.name))
                .collect()
        }
        ManyObjects::Functions => {
            of_kind(&[RoutineKind::Function, RoutineKind::Aggregate]).collect()
        }
        ManyObjects::Procedures => of_kind(&[RoutineKind::Procedure]).collect(),
        ManyObjects::Routines => {
            of_kind(&[RoutineKind::Function, RoutineKind::Aggregate, RoutineKind::Procedure])
                .collect()
        }
        ManyObjects::Types | ManyObjects::Schemas => Vec::new(),
    }
}

fn of_relation(
    work: &mut Work<'_>,
    target: &Target,
    wanted: &Wanted,
    said_table: bool,
) -> Result<(), Report> {
    let all = target.class.all();
    let mut privileges = match wanted.privileges {
        // ALL of some columns says nothing of the table.
        None if wanted.columns.is_empty()
            || wanted.columns.iter().all(|(which, _)| which.is_some()) =>
        {
            all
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
        work.notices.push(Report { severity: Some(Severity::Warning), ..invalid(message) });
        privileges = privileges.common(all);
    }
    let columns = columns_of(work, target, wanted, privileges)?;
    // What is said of the table alone counts for whoever grants its columns too.
    if !privileges.is_empty() && !change(work, target, wanted, privileges)? && !wanted.is_grant {
        tell_columns(work, target, &columns);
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
    wanted: &Wanted,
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
    wanted: &Wanted,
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
    tell(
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

/// What is revoked of a table is revoked of each column: of those too of which nothing was said, a
/// warning tells that nothing happens.
fn tell_columns(work: &mut Work<'_>, target: &Target, said: &BTreeMap<i16, Privileges>) {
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
    wanted: &Wanted,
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
    tell(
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
fn tell(
    work: &mut Work<'_>,
    wanted: &Wanted,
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
    wanted: &Wanted,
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
    let privileges = named(&statement.privileges, class.all(), what)?;
    if class == ObjectClass::Schema && !statement.schemas.is_empty() {
        return Err(invalid(
            "cannot use IN SCHEMA clause when using GRANT/REVOKE ON SCHEMAS".to_owned(),
        ));
    }
    let wanted = Wanted {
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
        let around = work.around();
        let schemas = match statement.schemas.as_slice() {
            [] => vec![Oid(0)],
            names => names
                .iter()
                .map(|name| schema(&around, name).map(|schema| schema.oid))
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
    wanted: &Wanted,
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
        wanted.privileges.unwrap_or_else(|| class.all()),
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
