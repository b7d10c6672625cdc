//! OWNER TO, REASSIGN OWNED, and the privileges that DROP OWNED revokes.

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::objects::policies::Policy;
use catalog::objects::privileges::{Acl, AclItem, Members};
use catalog::objects::roles::{DefaultPrivileges, FIRST_USER_OID, ObjectPrivileges, Role};
use catalog::state::changes::RoleChange;
use common::error::{Report, Severity};
use common::ids::Oid;
use common::sqlstate::SqlState;
use schema::built_in::lookup;
use schema::names::split_name;
use syntax::ast::ObjectName;
use syntax::clause::object_kind::ObjectKind;
use syntax::clause::role_name::RoleName;
use syntax::statement::role::OwnedObject;

use crate::lookup::context::DdlContext;
use crate::lookup::descriptions::qualified_name;
use crate::lookup::relations::{key_constraint, missing_relation, skipped_relation, wrong_kind};
use crate::lookup::signatures::{find_operator, find_routine};
use crate::permissions::privileges::{may_create_in, may_create_schemas, must_own};
use crate::role::role_dependents::is_here;
use crate::role::roles::{Work, denied};

impl Work<'_> {
    pub(crate) fn context(&self) -> DdlContext {
        DdlContext { state: Arc::clone(&self.state), settings: self.session.expression_settings() }
    }
}

/// OWNER TO; answers the statement's tag.
pub(crate) fn change(
    work: &mut Work<'_>,
    object: &OwnedObject,
    to: &RoleName,
) -> Result<&'static str, Report> {
    let context = work.context();
    match object {
        OwnedObject::Relation { kind, if_exists, name } => {
            change_relation(work, &context, *kind, *if_exists, name, to)?;
            Ok(match kind {
                ObjectKind::Table => "ALTER TABLE",
                ObjectKind::View => "ALTER VIEW",
                ObjectKind::Sequence => "ALTER SEQUENCE",
                ObjectKind::Index => "ALTER INDEX",
                ObjectKind::MaterializedView => "ALTER MATERIALIZED VIEW",
            })
        }
        OwnedObject::Schema(name) => {
            let missing = || {
                Report::new(
                    SqlState::INVALID_SCHEMA_NAME,
                    format!("schema \"{name}\" does not exist"),
                )
            };
            let schema = context.state.schema_named(name).ok_or_else(missing)?.oid;
            give(work, &[schema], ("schema", name), None, to)?;
            Ok("ALTER SCHEMA")
        }
        OwnedObject::Routine(word, name) => {
            let routine = find_routine(&context, *word, name)?;
            give(work, &[routine.oid], ("function", &routine.name), Some(routine.schema), to)?;
            Ok(match word {
                syntax::statement::routine::RoutineWord::Function => "ALTER FUNCTION",
                syntax::statement::routine::RoutineWord::Procedure => "ALTER PROCEDURE",
                syntax::statement::routine::RoutineWord::Aggregate => "ALTER AGGREGATE",
                syntax::statement::routine::RoutineWord::Routine => "ALTER ROUTINE",
            })
        }
        OwnedObject::Type { is_domain, name } => {
            change_type(work, &context, *is_domain, name, to)?;
            Ok(if *is_domain { "ALTER DOMAIN" } else { "ALTER TYPE" })
        }
        OwnedObject::Collation(name) => {
            change_collation(work, &context, name, to)?;
            Ok("ALTER COLLATION")
        }
        OwnedObject::Operator(wanted) => {
            let operator = find_operator(&context, wanted)?;
            give(work, &[operator.oid], ("operator", &operator.name), Some(operator.schema), to)?;
            Ok("ALTER OPERATOR")
        }
        OwnedObject::Language(name) => {
            let oid = lookup::language_named(name).ok_or_else(|| {
                Report::new(
                    SqlState::UNDEFINED_OBJECT,
                    format!("language \"{name}\" does not exist"),
                )
            })?;
            give(work, &[oid], ("language", name), None, to)?;
            Ok("ALTER LANGUAGE")
        }
    }
}

fn change_type(
    work: &mut Work<'_>,
    context: &DdlContext,
    is_domain: bool,
    name: &ObjectName,
    to: &RoleName,
) -> Result<(), Report> {
    let ty = context.existing_type(name)?;
    let wrong = |message: String| Report::new(SqlState::WRONG_OBJECT_TYPE, message);
    if is_domain && ty.domain().is_none() {
        return Err(wrong(format!("{} is not a domain", name.dotted())));
    }
    if context.state.user_type(ty.oid).is_none() {
        return Err(wrong(format!("{} is a table's row type", ty.name))
            .with_hint("Use ALTER TABLE instead."));
    }
    let schema = context.state.schema(ty.schema);
    let shown = schema
        .map_or_else(|| ty.name.to_string(), |schema| qualified_name(context, schema, &ty.name));
    give(work, &[ty.oid], ("type", &shown), Some(ty.schema), to)?;
    Ok(())
}

fn change_collation(
    work: &mut Work<'_>,
    context: &DdlContext,
    name: &ObjectName,
    to: &RoleName,
) -> Result<(), Report> {
    let (schema, bare) = split_name(name)?;
    let in_schema = |oid: Oid| {
        schema
            .as_ref()
            .is_none_or(|schema| context.state.schema_named(schema).is_some_and(|s| s.oid == oid))
    };
    let found = context
        .state
        .collations()
        .find(|known| known.name == bare && in_schema(known.schema))
        .cloned();
    let message = || format!("collation \"{bare}\" for encoding \"UTF8\" does not exist");
    let found = found.ok_or_else(|| Report::new(SqlState::UNDEFINED_OBJECT, message()))?;
    give(work, &[found.oid], ("collation", &bare), Some(found.schema), to)?;
    Ok(())
}

fn change_relation(
    work: &mut Work<'_>,
    context: &DdlContext,
    kind: ObjectKind,
    if_exists: bool,
    name: &ObjectName,
    to: &RoleName,
) -> Result<(), Report> {
    let bare = split_name(name)?.1;
    if context.index(name)?.is_some() || key_constraint(context, name)?.is_some() {
        if !matches!(kind, ObjectKind::Index | ObjectKind::Table) {
            return Err(wrong_kind(name, kind));
        }
        let warning = Report::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!("cannot change owner of index \"{bare}\""),
        );
        let warning = warning.with(|warning| warning.severity = Some(Severity::Warning));
        work.notices.push(warning.with_hint("Change the ownership of the index's table, instead."));
        return Ok(());
    }
    if let Some(sequence) = context.sequence(name)? {
        if !matches!(kind, ObjectKind::Sequence | ObjectKind::Table) {
            return Err(wrong_kind(name, kind));
        }
        if let Some(table) = sequence.owner.and_then(|owner| context.state.table(owner.table)) {
            return Err(Report::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                format!("cannot change owner of sequence \"{bare}\""),
            )
            .with_detail(format!("Sequence \"{bare}\" is linked to table \"{}\".", table.name)));
        }
        return give(work, &[sequence.oid], ("sequence", &bare), Some(sequence.schema), to);
    }
    if let Some(view) = context.view(name)? {
        if !matches!(kind, ObjectKind::View | ObjectKind::Table) {
            return Err(wrong_kind(name, kind));
        }
        return give(work, &[view.oid], ("view", &bare), Some(view.schema), to);
    }
    match context.table(name)? {
        Some(table) => {
            let is_kind = match kind {
                ObjectKind::Table => true,
                ObjectKind::MaterializedView => table.materialized.is_some(),
                _ => false,
            };
            if !is_kind {
                return Err(wrong_kind(name, kind));
            }
            give_table(work, table.oid, to)
        }
        None if if_exists => {
            work.notices.push(skipped_relation(name));
            Ok(())
        }
        None => Err(missing_relation(name)),
    }
}

/// Gives a table with its sequences to another role.
pub(crate) fn give_table(work: &mut Work<'_>, table: Oid, to: &RoleName) -> Result<(), Report> {
    let Some(table) = work.state.table(table) else { return Ok(()) };
    let mut objects = vec![table.oid];
    objects.extend(work.state.sequences_of(table.oid).map(|sequence| sequence.oid));
    let what = if table.materialized.is_some() { "materialized view" } else { "table" };
    give(work, &objects, (what, &table.name), Some(table.schema), to)
}

/// Gives an object, and what goes with it, to another role.
pub(crate) fn give(
    work: &mut Work<'_>,
    objects: &[Oid],
    (kind, name): (&str, &str),
    schema: Option<Oid>,
    to: &RoleName,
) -> Result<(), Report> {
    let to = work.role(to)?;
    let Some(first) = objects.first() else { return Ok(()) };
    if work.state.owner(*first) == to.oid {
        return Ok(());
    }
    if !work.is_superuser {
        must_own(&work.state, work.user, *first, kind, name)?;
        if !work.state.may_become(work.user, to.oid) {
            return Err(denied(format!("must be member of role \"{}\"", to.name)));
        }
        match schema {
            Some(schema) => may_create_in(&work.state, to.oid, schema)?,
            None if kind == "schema" => {
                may_create_schemas(&work.state, work.user, &work.session.settings)?
            }
            None => {}
        }
    }
    objects.iter().try_for_each(|object| put_owner(work, *object, to.oid))
}

fn put_owner(work: &mut Work<'_>, object: Oid, to: Oid) -> Result<(), Report> {
    let from = work.state.owner(object);
    let known = work.state.privileges(object).map_or_else(
        || ObjectPrivileges::of_owner(object, from),
        |known| ObjectPrivileges::clone(known),
    );
    let acl = work.state.said_acl(object).map(|acl| acl.owned_by(from, to));
    let columns =
        known.columns.iter().map(|(attnum, acl)| (*attnum, acl.owned_by(from, to))).collect();
    work.make(RoleChange::PutPrivileges(ObjectPrivileges { owner: to, acl, columns, ..known }))
}

/// REASSIGN OWNED.
pub(super) fn reassign(
    work: &mut Work<'_>,
    roles: &[RoleName],
    to: &RoleName,
) -> Result<(), Report> {
    let from = roles_of(work, roles, "permission denied to reassign objects")?;
    let to = work.role(to)?;
    if !work.state.has_privileges_of(work.user, to.oid) {
        return Err(denied("permission denied to reassign objects"));
    }
    for role in &from {
        if role.oid < FIRST_USER_OID {
            return Err(required(&format!(
                "cannot reassign ownership of objects owned by role {}",
                role.name
            )));
        }
    }
    let is_moved = |owner: Oid| from.iter().any(|role| role.oid == owner);
    let here = work.session.state();
    let moved = work
        .state
        .all_privileges()
        .filter(|privileges| is_moved(privileges.owner) && is_here(&here, privileges.object));
    let objects: Vec<Oid> = moved.map(|privileges| privileges.object).collect();
    objects.into_iter().try_for_each(|object| put_owner(work, object, to.oid))
}

pub(crate) fn required(what: &str) -> Report {
    let message = format!("{what} because they are required by the database system");
    Report::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
}

/// The roles that a statement names, whose privileges the user must have.
pub(crate) fn roles_of(
    work: &Work<'_>,
    roles: &[RoleName],
    refusal: &str,
) -> Result<Vec<Arc<Role>>, Report> {
    let roles = roles.iter().map(|role| work.role(role)).collect::<Result<Vec<_>, _>>()?;
    match roles.iter().all(|role| work.state.has_privileges_of(work.user, role.oid)) {
        true => Ok(roles),
        false => Err(denied(refusal)),
    }
}

/// What DROP OWNED does besides dropping: privileges that the roles have are taken back.
pub(super) fn drop_owned(
    work: &mut Work<'_>,
    roles: &[RoleName],
    _cascade: bool,
) -> Result<(), Report> {
    let here = work.session.state();
    for role in roles_of(work, roles, "permission denied to drop objects")? {
        let defaults: Vec<Arc<DefaultPrivileges>> =
            work.state.default_privileges().cloned().collect();
        for said in defaults {
            if said.role == role.oid {
                work.make(RoleChange::DropDefaults(said.oid))?;
            } else if said.acl.names(role.oid) {
                let acl = without(&said.acl, role.oid, said.role, &*work.state);
                let born = if said.schema == Oid(0) {
                    said.class.default_acl(said.role)
                } else {
                    Acl::default()
                };
                work.make(match acl.sorted() == born.sorted() {
                    true => RoleChange::DropDefaults(said.oid),
                    false => RoleChange::PutDefaults(DefaultPrivileges {
                        acl,
                        ..DefaultPrivileges::clone(&said)
                    }),
                })?;
            }
        }
        let targeting: Vec<Arc<Policy>> = {
            let is_it = |policy: &&Arc<Policy>| {
                policy.roles.contains(&role.oid) && is_here(&here, policy.table)
            };
            work.state.policies().filter(is_it).cloned().collect()
        };
        for policy in targeting {
            let mut policy = Policy::clone(&policy);
            policy.roles.retain(|of| *of != role.oid);
            work.make(if policy.roles.is_empty() {
                RoleChange::DropPolicy(policy.oid)
            } else {
                RoleChange::PutPolicy(policy)
            })?;
        }
        let named: Vec<Arc<ObjectPrivileges>> = {
            let is_it = |privileges: &&Arc<ObjectPrivileges>| {
                privileges.names(role.oid) && is_here(&here, privileges.object)
            };
            work.state.all_privileges().filter(is_it).cloned().collect()
        };
        for privileges in named {
            let less = |acl: &Acl| without(acl, role.oid, privileges.owner, &*work.state);
            let mut columns: BTreeMap<i16, _> =
                privileges.columns.iter().map(|(attnum, acl)| (*attnum, less(acl))).collect();
            columns.retain(|_, acl| !acl.0.is_empty());
            let privileges = ObjectPrivileges {
                acl: privileges.acl.as_ref().map(less),
                columns,
                ..ObjectPrivileges::clone(&privileges)
            };
            work.make(RoleChange::PutPrivileges(privileges))?;
        }
    }
    Ok(())
}

/// A list without what a role has been given, and what others have from it.
fn without(acl: &Acl, role: Oid, owner: Oid, members: &dyn Members) -> Acl {
    let mut list = acl.clone();
    let given: Vec<AclItem> =
        acl.0.iter().filter(|item| item.grantee == role && role != owner).copied().collect();
    for item in given {
        let all = item.privileges.and(item.grantable);
        let gone = AclItem { privileges: all, grantable: all, ..item };
        list = list.revoked(gone, owner, true, members).unwrap_or(list);
    }
    list
}
