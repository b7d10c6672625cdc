//! The objects that depend on a role and so prevent DROP ROLE.

use common::user_types::text_search::SearchObject;
use std::collections::BTreeMap;

use catalog::objects::privileges::ObjectClass;
use catalog::objects::roles::DefaultPrivileges;
use catalog::state::CatalogState;
use common::ids::Oid;
use schema::built_in::lookup;
use types::text::quoting::quote_ident;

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
    if let Some(publication) = state.publication(oid) {
        return format!("publication {}", publication.name);
    }
    if let Some(subscription) = state.subscriptions().find(|known| known.oid == oid) {
        return format!("subscription {}", subscription.name);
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
    let subscription =
        || all.subscriptions().find(|known| known.oid == object).map(|known| known.database);
    all.schema(schema)
        .map(|schema| schema.database)
        .or_else(extension)
        .or_else(subscription)
        .or_else(|| Some(all.publication(object)?.database))
}

/// Whether an object is one of the database whose state this is, or a database itself.
pub(super) fn is_here(state: &CatalogState, object: Oid) -> bool {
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

/// The objects that depend on a role, one line each in oid order, followed by those in other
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
    all.extend(state.publications().map(|publication| (publication.oid, "publication")));
    all.extend(state.search_objects().map(|object| (object.oid, search_kind(object))));
    all
}

fn search_kind(object: &SearchObject) -> &'static str {
    if object.is_dictionary() { "text search dictionary" } else { "text search configuration" }
}
