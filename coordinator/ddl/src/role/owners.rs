//! OWNER TO, REASSIGN OWNED, the privileges that DROP OWNED revokes, and what keeps a role from
//! being dropped.

use common::user_types::text_search::SearchObject;
use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::objects::policies::Policy;
use catalog::objects::privileges::{Acl, AclItem, Members, ObjectClass};
use catalog::objects::roles::{DefaultPrivileges, FIRST_USER_OID, ObjectPrivileges, Role};
use catalog::state::CatalogState;
use catalog::state::changes::RoleChange;
use common::error::{Report, Severity};
use common::ids::Oid;
use common::sqlstate::SqlState;
use schema::built_in::lookup;
use schema::names::split_name;
use sqlparser::ast::ObjectName;
use syntax::statement::object::ObjectKind;
use syntax::statement::role::{OwnedObject, RoleName};
use types::text::quoting::quote_ident;

use crate::lookup::context::DdlContext;
use crate::lookup::descriptions::{plain_name, qualified_name};
use crate::lookup::relations::{key_constraint, missing_relation, skipped_relation, wrong_kind};
use crate::lookup::signatures::{find_operator, find_routine};
use crate::permissions::privileges::{may_create_in, may_create_schemas, must_own};
use crate::role::roles::{Work, denied};

impl Work<'_> {
    pub(crate) fn around(&self) -> DdlContext {
        DdlContext { state: Arc::clone(&self.state), settings: self.session.expression_settings() }
    }
}

/// OWNER TO; answers the statement's tag.
pub(crate) fn change(
    work: &mut Work<'_>,
    object: &OwnedObject,
    to: &RoleName,
) -> Result<&'static str, Report> {
    let around = work.around();
    match object {
        OwnedObject::Relation { kind, if_exists, name } => {
            change_relation(work, &around, *kind, *if_exists, name, to)?;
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
            let schema = around.state.schema_named(name).ok_or_else(missing)?.oid;
            give(work, &[schema], ("schema", name), None, to)?;
            Ok("ALTER SCHEMA")
        }
        OwnedObject::Routine(word, name) => {
            let routine = find_routine(&around, *word, name)?;
            give(work, &[routine.oid], ("function", &routine.name), Some(routine.schema), to)?;
            Ok(match word {
                syntax::statement::routine::RoutineWord::Function => "ALTER FUNCTION",
                syntax::statement::routine::RoutineWord::Procedure => "ALTER PROCEDURE",
                syntax::statement::routine::RoutineWord::Aggregate => "ALTER AGGREGATE",
                syntax::statement::routine::RoutineWord::Routine => "ALTER ROUTINE",
            })
        }
        OwnedObject::Type { is_domain, name } => {
            let ty = around.existing_type(name)?;
            let wrong = |message: String| Report::new(SqlState::WRONG_OBJECT_TYPE, message);
            if *is_domain && ty.domain().is_none() {
                return Err(wrong(format!("{} is not a domain", plain_name(name))));
            }
            if around.state.user_type(ty.oid).is_none() {
                return Err(wrong(format!("{} is a table's row type", ty.name))
                    .with_hint("Use ALTER TABLE instead."));
            }
            let schema = around.state.schema(ty.schema);
            let shown = schema.map_or_else(
                || ty.name.to_string(),
                |schema| qualified_name(&around, schema, &ty.name),
            );
            give(work, &[ty.oid], ("type", &shown), Some(ty.schema), to)?;
            Ok(if *is_domain { "ALTER DOMAIN" } else { "ALTER TYPE" })
        }
        OwnedObject::Collation(name) => {
            let (schema, bare) = split_name(name)?;
            let in_schema = |oid: Oid| {
                schema.as_ref().is_none_or(|schema| {
                    around.state.schema_named(schema).is_some_and(|s| s.oid == oid)
                })
            };
            let found = around
                .state
                .collations()
                .find(|known| known.name == bare && in_schema(known.schema))
                .cloned();
            let message = || format!("collation \"{bare}\" for encoding \"UTF8\" does not exist");
            let found = found.ok_or_else(|| Report::new(SqlState::UNDEFINED_OBJECT, message()))?;
            give(work, &[found.oid], ("collation", &bare), Some(found.schema), to)?;
            Ok("ALTER COLLATION")
        }
        OwnedObject::Operator(wanted) => {
            let operator = find_operator(&around, wanted)?;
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

fn change_relation(
    work: &mut Work<'_>,
    around: &DdlContext,
    kind: ObjectKind,
    if_exists: bool,
    name: &ObjectName,
    to: &RoleName,
) -> Result<(), Report> {
    let bare = split_name(name)?.1;
    if around.index(name)?.is_some() || key_constraint(around, name)?.is_some() {
        if !matches!(kind, ObjectKind::Index | ObjectKind::Table) {
            return Err(wrong_kind(name, kind));
        }
        let warning = Report::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!("cannot change owner of index \"{bare}\""),
        );
        let warning = Report { severity: Some(Severity::Warning), ..warning };
        work.notices.push(warning.with_hint("Change the ownership of the index's table, instead."));
        return Ok(());
    }
    if let Some(sequence) = around.sequence(name)? {
        if !matches!(kind, ObjectKind::Sequence | ObjectKind::Table) {
            return Err(wrong_kind(name, kind));
        }
        if let Some(table) = sequence.owner.and_then(|owner| around.state.table(owner.table)) {
            return Err(Report::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                format!("cannot change owner of sequence \"{bare}\""),
            )
            .with_detail(format!("Sequence \"{bare}\" is linked to table \"{}\".", table.name)));
        }
        return give(work, &[sequence.oid], ("sequence", &bare), Some(sequence.schema), to);
    }
    if let Some(view) = around.view(name)? {
        if !matches!(kind, ObjectKind::View | ObjectKind::Table) {
            return Err(wrong_kind(name, kind));
        }
        return give(work, &[view.oid], ("view", &bare), Some(view.schema), to);
    }
    match around.table(name)? {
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
        if !work.state.is_member_of(work.user, to.oid) {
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

/// The objects of the catalog that have owners: oid, and what they are called.
pub(crate) fn owned_objects(state: &CatalogState) -> BTreeMap<Oid, &'static str> {
    let mut all = BTreeMap::new();
    all.extend(
        state
            .schemas()
            .filter(|schema| schema.owner.is_none())
            .map(|schema| (schema.oid, "schema")),
    );
    all.extend(state.tables().map(|table| {
        (table.oid, if table.materialized.is_some() { "materialized view" } else { "table" })
    }));
    all.extend(state.views().map(|view| (view.oid, "view")));
    all.extend(state.sequences().map(|sequence| (sequence.oid, "sequence")));
    all.extend(state.routines().map(|routine| (routine.oid, "function")));
    all.extend(state.all_user_types().map(|ty| (ty.oid, "type")));
    all.extend(state.collations().map(|collation| (collation.oid, "collation")));
    all.extend(state.operators().map(|operator| (operator.oid, "operator")));
    all.extend(state.extensions().map(|installed| (installed.oid, "extension")));
    all.extend(state.search_objects().map(|object| (object.oid, search_kind(object))));
    all
}

fn search_kind(object: &SearchObject) -> &'static str {
    if object.is_dictionary() { "text search dictionary" } else { "text search configuration" }
}

/// What an object is, as PostgreSQL describes it.
fn described(state: &CatalogState, oid: Oid) -> String {
    let named = |kind: &str, schema: Oid, name: &str| {
        let schema = state.schema(schema).map(|schema| schema.name.as_str()).unwrap_or_default();
        match schema {
            "public" => format!("{kind} {}", quote_ident(name)),
            _ => format!("{kind} {}.{}", quote_ident(schema), quote_ident(name)),
        }
    };
    if let Some(table) = state.table(oid) {
        return named(
            if table.materialized.is_some() { "materialized view" } else { "table" },
            table.schema,
            &table.name,
        );
    }
    if let Some(view) = state.view(oid) {
        return named("view", view.schema, &view.name);
    }
    if let Some(sequence) = state.sequence(oid) {
        return named("sequence", sequence.schema, &sequence.name);
    }
    if let Some(routine) = state.routine(oid) {
        return format!(
            "{}({})",
            named("function", routine.schema, &routine.name),
            routine.input_names().join(",")
        );
    }
    if let Some(ty) = state.user_type(oid) {
        return named("type", ty.schema, &ty.name);
    }
    if let Some(schema) = state.schema(oid) {
        return format!("schema {}", quote_ident(&schema.name));
    }
    if let Some(collation) = state.collations().find(|collation| collation.oid == oid) {
        return named("collation", collation.schema, &collation.name);
    }
    if let Some(operator) = state.operators().find(|operator| operator.oid == oid) {
        return format!("operator {}", operator.name);
    }
    if let Some(installed) = state.extensions().find(|installed| installed.oid == oid) {
        return format!("extension {}", installed.extension.name());
    }
    if let Some(object) = state.search_objects().find(|object| object.oid == oid) {
        return named(search_kind(object), object.schema, &object.name);
    }
    lookup::described(state, oid)
}

/// The database that an object of the whole catalog is in.
fn database_of(all: &CatalogState, object: Oid) -> Option<Oid> {
    let relation = all
        .table(object)
        .map(|table| table.schema)
        .or_else(|| all.view(object).map(|view| view.schema));
    let relation = relation.or_else(|| all.sequence(object).map(|sequence| sequence.schema));
    let code = || {
        all.routine(object)
            .map(|routine| routine.schema)
            .or_else(|| all.user_type(object).map(|ty| ty.schema))
    };
    let collation = || all.collations().find(|known| known.oid == object).map(|known| known.schema);
    let operator = || all.operators().find(|known| known.oid == object).map(|known| known.schema);
    let searched =
        || all.search_objects().find(|known| known.oid == object).map(|known| known.schema);
    let schema = relation
        .or_else(code)
        .or_else(collation)
        .or_else(operator)
        .or_else(searched)
        .unwrap_or(object);
    let extension =
        || all.extensions().find(|known| known.oid == object).map(|known| known.database);
    all.schema(schema).map(|schema| schema.database).or_else(extension)
}

/// Whether an object is one of the database whose state this is, or a database itself.
fn is_here(state: &CatalogState, object: Oid) -> bool {
    state.database(object).is_some() || database_of(state, object) == Some(state.own_database())
}

/// How many objects of other databases depend on a role, a line for each.
fn dependents_elsewhere(state: &CatalogState, all: &CatalogState, role: Oid) -> Vec<String> {
    let mut counts: BTreeMap<Oid, usize> = BTreeMap::new();
    for privileges in
        all.all_privileges().filter(|privileges| privileges.owner == role || privileges.names(role))
    {
        if let Some(database) =
            database_of(all, privileges.object).filter(|database| *database != state.own_database())
        {
            *counts.entry(database).or_default() += 1;
        }
    }
    let line = |(database, count): (Oid, usize)| {
        let name = all.database(database).map(|database| database.name.clone()).unwrap_or_default();
        format!(
            "{count} object{} in database {}",
            if count == 1 { "" } else { "s" },
            quote_ident(&name)
        )
    };
    counts.into_iter().map(line).collect()
}

/// What depends on a role, a line each, in the order of oids; behind it what does in other
/// databases.
pub(super) fn dependents(state: &CatalogState, all: &CatalogState, role: Oid) -> Vec<String> {
    let mut lines: Vec<((Oid, i16), String)> = Vec::new();
    let is_here = |object: Oid| {
        database_of(all, object).is_none_or(|database| database == state.own_database())
    };
    for privileges in state.all_privileges().filter(|privileges| is_here(privileges.object)) {
        let what = || described(state, privileges.object);
        if privileges.owner == role {
            lines.push(((privileges.object, 0), format!("owner of {}", what())));
        } else if privileges.acl.as_ref().is_some_and(|acl| acl.names(role)) {
            lines.push(((privileges.object, 0), format!("privileges for {}", what())));
        }
        for (attnum, _) in
            privileges.columns.iter().filter(|(_, acl)| acl.names(role) && privileges.owner != role)
        {
            let column = column_name(state, privileges.object, *attnum);
            lines.push((
                (privileges.object, *attnum),
                format!("privileges for column {} of {}", quote_ident(&column), what()),
            ));
        }
    }
    for database in state.databases().filter(|database| state.owner(database.oid) == role) {
        lines.push((
            (database.oid, 0),
            format!("owner of database {}", quote_ident(&database.name)),
        ));
    }
    for policy in
        state.policies().filter(|policy| policy.roles.contains(&role) && is_here(policy.table))
    {
        let what = format!(
            "target of policy {} on {}",
            quote_ident(&policy.name),
            described(state, policy.table)
        );
        lines.push(((policy.oid, 0), what));
    }
    for said in state.default_privileges() {
        let what = described_defaults(state, said);
        if said.role == role {
            lines.push(((said.oid, 0), format!("owner of {what}")));
        } else if said.acl.names(role) {
            lines.push(((said.oid, 0), format!("privileges for {what}")));
        }
    }
    lines.sort();
    lines.into_iter().map(|(_, line)| line).chain(dependents_elsewhere(state, all, role)).collect()
}

fn described_defaults(state: &CatalogState, said: &DefaultPrivileges) -> String {
    let what = match said.class {
        ObjectClass::Table => "relations",
        ObjectClass::Sequence => "sequences",
        ObjectClass::Routine => "functions",
        ObjectClass::Type => "types",
        _ => "schemas",
    };
    let role = state.role(said.role).map(|role| role.name.clone()).unwrap_or_default();
    let schema = state
        .schema(said.schema)
        .map(|schema| format!(" in schema {}", quote_ident(&schema.name)))
        .unwrap_or_default();
    format!("default privileges on new {what} belonging to role {}{schema}", quote_ident(&role))
}

pub(super) fn column_name(state: &CatalogState, relation: Oid, attnum: i16) -> String {
    let of_table = || {
        state
            .table(relation)
            .and_then(|table| table.column(attnum).map(|column| column.name.clone()))
    };
    let of_view = || {
        Some(
            state
                .view(relation)?
                .columns
                .get(usize::try_from(attnum).ok()?.checked_sub(1)?)?
                .0
                .clone(),
        )
    };
    of_table().or_else(of_view).unwrap_or_default()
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

/// The roles that a statement names, whose rights the user must have.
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
