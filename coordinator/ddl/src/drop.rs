//! DROP, and schemas.

use std::collections::BTreeSet;
use std::sync::Arc;

use catalog::changes::Change;
use catalog::objects::{Schema, Table};
use catalog::roles::{Rights, RoleChange};
use catalog::state::CatalogState;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::SqlType;
use executor::locks::lock_table::lock_to_drop;
use executor::result::StatementResult;
use executor::session::{SessionState, definer};
use schema::built_in::lookup;
use schema::names::split_name;
use sqlparser::ast::{DropBehavior, DropDomain, ObjectName, ObjectType, SchemaName, Statement};
use types::quoting::quote_ident;

use crate::create_index::with_next_epochs;
use crate::{ATTEMPTS_MAX, DdlContext, Ids, foreign_key, own_objects, partition_indexes, propose, too_many_attempts, user_types};

pub(super) async fn execute(session: &mut SessionState, tree: &Statement) -> Result<StatementResult, Report> {
    match tree {
        Statement::CreateSchema { schema_name, if_not_exists, .. } => create_schema(session, schema_name, *if_not_exists).await,
        Statement::Drop { object_type, if_exists, names, cascade, .. } => {
            let verb = match object_type {
                ObjectType::Table => "DROP TABLE",
                ObjectType::Index => "DROP INDEX",
                ObjectType::Schema => "DROP SCHEMA",
                ObjectType::Type => "DROP TYPE",
                ObjectType::Sequence => "DROP SEQUENCE",
                ObjectType::View => "DROP VIEW",
                ObjectType::MaterializedView => "DROP MATERIALIZED VIEW",
                ObjectType::Collation => "DROP COLLATION",
                other => return Err(Report::unsupported(format!("DROP {other}"))),
            };
            for _ in 0..ATTEMPTS_MAX {
                let around = DdlContext::of(session);
                let mut changes = Vec::new();
                let mut gone = Vec::new();
                for name in names {
                    match object_type {
                        ObjectType::Type => drop_type(&around, name, (*if_exists, *cascade), None, session, &mut changes)?,
                        ObjectType::Sequence => sequence(&around, name, *if_exists, *cascade, session, &mut changes)?,
                        ObjectType::Table => gone.extend(found_table(&around, name, false, *if_exists, session)?),
                        ObjectType::MaterializedView => gone.extend(found_table(&around, name, true, *if_exists, session)?),
                        ObjectType::View => gone.extend(found_view(&around, name, *if_exists, session)?),
                        ObjectType::Collation => match around.drop_collation(name, *cascade)? {
                            Some(change) => changes.push(change),
                            None if *if_exists => session.notices.push(skipped("collation", &user_types::plain(name))),
                            None => {
                                let message = format!("collation \"{}\" for encoding \"UTF8\" does not exist", user_types::plain(name));
                                return Err(Report::new(SqlState::UNDEFINED_OBJECT, message));
                            }
                        },
                        ObjectType::Index => drop_index(&around, name, (*if_exists, *cascade), session, &mut changes)?,
                        _ => crate::drop_schema::drop_schema(&around, name, *if_exists, *cascade, session, &mut changes)?,
                    }
                }
                crate::inherits::add_partitions(&around, &mut gone);
                let heirs = crate::inherits::heirs(&around, &gone);
                if !are_locked(session, &around, &gone).await? || !are_locked(session, &around, &heirs).await? {
                    continue;
                }
                crate::view::drop_dependents(&around, session, (&gone, &heirs), *cascade, &mut changes)?;
                used_rows(&around, session, &gone, *cascade, &mut changes)?;
                used_sequences(&around, session, (&gone, &heirs), *cascade, &mut changes)?;
                changes.extend(gone.iter().map(|oid| match object_type {
                    ObjectType::View => Change::DropView(*oid),
                    _ => Change::DropTable(*oid),
                }));
                changes.extend(partitioned_tables(&around.state, &gone)?);
                if changes.is_empty() || propose(session, around.state.version(), &changes).await?.is_some() {
                    return Ok(StatementResult::Command(verb.into()));
                }
            }
            Err(too_many_attempts())
        }
        Statement::DropDomain(drop) => drop_domain(session, drop).await,
        other => Err(Report::unsupported(format!("the statement {other}"))),
    }
}

/// The tables that lose partitions and stay: a snapshot from before has the partitions' rows in them ([`query::table_tree`]).
fn partitioned_tables(state: &CatalogState, gone: &[Oid]) -> Result<Vec<Change>, Report> {
    let of_partition = |oid: &Oid| state.table(*oid).filter(|table| table.partition_bound.is_some())?.parents.first().copied();
    let whole: BTreeSet<Oid> = gone.iter().filter_map(of_partition).filter(|whole| !gone.contains(whole)).collect();
    let tables = whole.into_iter().filter_map(|whole| state.table(whole));
    tables.map(|table| with_next_epochs(state, &table).map(Change::PutPartitionMap)).collect()
}

async fn drop_domain(session: &mut SessionState, drop: &DropDomain) -> Result<StatementResult, Report> {
    let cascade = matches!(drop.drop_behavior, Some(DropBehavior::Cascade));
    for _ in 0..ATTEMPTS_MAX {
        let around = DdlContext::of(session);
        let mut changes = Vec::new();
        drop_type(&around, &drop.name, (drop.if_exists, cascade), Some("domain"), session, &mut changes)?;
        if changes.is_empty() || propose(session, around.state.version(), &changes).await?.is_some() {
            return Ok(StatementResult::Command("DROP DOMAIN".into()));
        }
    }
    Err(too_many_attempts())
}

/// 55006 for a table whose constraints' triggers or foreign keys have yet to look at rows of this transaction.
pub(super) fn refuse_pending(session: &SessionState, table: &Table, command: &str) -> Result<(), Report> {
    if !session.transaction.has_deferred_of(table.oid) {
        return Ok(());
    }
    let message = format!("cannot {command} \"{}\" because it has pending trigger events", table.name);
    Err(Report::new(SqlState::OBJECT_IN_USE, message))
}

/// Locks the tables that go; `false` when they have changed before they were locked.
async fn are_locked(session: &mut SessionState, around: &DdlContext, gone: &[Oid]) -> Result<bool, Report> {
    for table in gone.iter().filter_map(|oid| around.state.table(*oid)) {
        refuse_pending(session, &table, "DROP TABLE")?;
        if !session.schema_changes.as_ref().is_some_and(|changes| changes.has_made(&table)) {
            lock_to_drop(session, &around.state, &table).await?;
        }
        if session.state().table(table.oid).is_none_or(|now| now != table) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// A table does not go while columns of others have its row type, unless they go too.
fn used_rows(
    around: &DdlContext,
    session: &mut SessionState,
    gone: &[Oid],
    cascade: bool,
    changes: &mut Vec<Change>,
) -> Result<(), Report> {
    for (relation, ty) in gone.iter().filter_map(|oid| Some((oid, around.state.user_types().of_relation(*oid)?))) {
        let used = around.dependents(ty, gone);
        if used.is_empty() {
            continue;
        }
        if !cascade {
            let kind = if around.state.view(*relation).is_some() { "view" } else { "table" };
            let message = format!("cannot drop {kind} {} because other objects depend on it", ty.name);
            return Err(Report::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                .with_detail(used.lines().join("\n"))
                .with_hint("Use DROP ... CASCADE to drop the dependent objects too."));
        }
        session.notices.push(crate::cascades_to(&used.names()));
        changes.extend(used.dropped(around)?);
    }
    Ok(())
}

/// The tables beside those that go which have a sequence in a default: without these defaults, and with their names.
pub(super) fn asking(around: &DdlContext, sequence: Oid, gone: &[Oid]) -> Vec<(Table, Vec<String>)> {
    let asks = format!("'{sequence}'::regclass");
    let mut found = Vec::new();
    for table in around.state.tables_mentioning(sequence).filter(|table| !gone.contains(&table.oid)) {
        let mut altered = Table::clone(table);
        let mut names = Vec::new();
        for column in altered.columns.iter_mut().filter(|column| column.default.as_deref().is_some_and(|default| default.contains(&asks))) {
            names.push(format!("default value for column {} of {}", quote_ident(&column.name), crate::view::described(around, table.oid)));
            column.default = None;
        }
        if !names.is_empty() {
            found.push((altered, names));
        }
    }
    found
}

/// A table does not go while a default elsewhere asks one of its sequences, unless that goes too.
fn used_sequences(
    around: &DdlContext,
    session: &mut SessionState,
    (gone, heirs): (&[Oid], &[Oid]),
    cascade: bool,
    changes: &mut Vec<Change>,
) -> Result<(), Report> {
    let all = [gone, heirs].concat();
    let (mut names, mut lines) = (Vec::new(), Vec::new());
    for sequence in all.iter().flat_map(|table| around.state.sequences_of(*table)) {
        for (table, defaults) in asking(around, sequence.oid, &all) {
            let on = crate::view::described(around, sequence.oid);
            lines.extend(defaults.iter().map(|name| format!("{name} depends on {on}")));
            names.extend(defaults);
            changes.push(Change::AlterTable(table));
        }
    }
    if names.is_empty() {
        return Ok(());
    }
    if !cascade {
        let what = if let [only] = gone { crate::view::described(around, *only) } else { "desired object(s)".to_owned() };
        let message = format!("cannot drop {what} because other objects depend on {}", if gone.len() == 1 { "it" } else { "them" });
        return Err(Report::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
            .with_detail(lines.join("\n"))
            .with_hint("Use DROP ... CASCADE to drop the dependent objects too."));
    }
    session.notices.push(crate::cascades_to(&names));
    Ok(())
}

/// DROP TYPE, or DROP DOMAIN, which wants a domain.
fn drop_type(
    around: &DdlContext,
    name: &ObjectName,
    (if_exists, cascade): (bool, bool),
    kind: Option<&str>,
    session: &mut SessionState,
    changes: &mut Vec<Change>,
) -> Result<(), Report> {
    match around.user_type(name)? {
        Some(ty) if kind.is_some() && ty.domain().is_none() => {
            return Err(Report::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is not a domain", user_types::plain(name))));
        }
        Some(ty) => changes.extend(user_types::drop_type(around, session, &ty, cascade)?),
        None if if_exists => session.notices.push(skipped("type", &user_types::plain(name))),
        None => {
            let own = own_objects::own_type(name).and_then(SqlType::from_oid);
            return Err(
                own.map_or_else(|| user_types::missing_type(name), |ty| own_objects::required(&format!("type {}", ty.plain_name())))
            );
        }
    }
    Ok(())
}

pub(super) fn skipped(kind: &str, name: &str) -> Report {
    Report::new(SqlState::SUCCESSFUL_COMPLETION, format!("{kind} \"{name}\" does not exist, skipping"))
}

fn sequence(
    around: &DdlContext,
    name: &ObjectName,
    if_exists: bool,
    cascade: bool,
    session: &mut SessionState,
    changes: &mut Vec<Change>,
) -> Result<(), Report> {
    match around.sequence(name)? {
        Some(sequence) => crate::sequence::drop_sequence(around, &sequence, cascade, session, changes),
        None => not_found(around, name, ("sequence", "a"), if_exists, session).map(|_| ()),
    }
}

fn found_table(
    around: &DdlContext,
    name: &ObjectName,
    materialized: bool,
    if_exists: bool,
    session: &mut SessionState,
) -> Result<Option<Oid>, Report> {
    let kind = if materialized { "materialized view" } else { "table" };
    match around.table(name)? {
        Some(table) if table.materialized.is_some() == materialized => Ok(Some(table.oid)),
        _ => not_found(around, name, (kind, "a"), if_exists, session),
    }
}

fn found_view(around: &DdlContext, name: &ObjectName, if_exists: bool, session: &mut SessionState) -> Result<Option<Oid>, Report> {
    match around.view(name)? {
        Some(view) => Ok(Some(view.oid)),
        None => not_found(around, name, ("view", "a"), if_exists, session),
    }
}

/// What there is in place of the object that was to be dropped: something of another kind, or nothing.
fn not_found(
    around: &DdlContext,
    name: &ObjectName,
    (kind, article): (&str, &str),
    if_exists: bool,
    session: &mut SessionState,
) -> Result<Option<Oid>, Report> {
    let (schema, bare) = split_name(name)?;
    let other = if around.table(name)?.is_some_and(|table| table.materialized.is_some()) {
        Some(("MATERIALIZED VIEW", "a materialized view"))
    } else if around.table(name)?.is_some() {
        Some(("TABLE", "a table"))
    } else if around.view(name)?.is_some() {
        Some(("VIEW", "a view"))
    } else if around.sequence(name)?.is_some() {
        Some(("SEQUENCE", "a sequence"))
    } else if around.index(name)?.is_some() {
        Some(("INDEX", "an index"))
    } else {
        None
    };
    if let Some((verb, what)) = other {
        return Err(Report::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{bare}\" is not {article} {kind}"))
            .with_hint(format!("Use DROP {verb} to remove {what}.")));
    }
    let schema = schema.map(|schema| around.settings.schema_meant(&schema).to_owned());
    if let Some(schema) = schema.filter(|s| around.state.schema_named(s).is_none() && !lookup::schema_exists(s)) {
        if if_exists {
            session.notices.push(skipped("schema", &schema));
            return Ok(None);
        }
        return Err(Report::new(SqlState::INVALID_SCHEMA_NAME, format!("schema \"{schema}\" does not exist")));
    }
    if if_exists {
        session.notices.push(skipped(kind, &bare));
        return Ok(None);
    }
    if own_objects::relation(name).is_some() {
        return Err(own_objects::refused_relation(name));
    }
    Err(Report::new(SqlState::UNDEFINED_TABLE, format!("{kind} \"{bare}\" does not exist")))
}

fn drop_index(
    around: &DdlContext,
    name: &ObjectName,
    (if_exists, cascade): (bool, bool),
    session: &mut SessionState,
    changes: &mut Vec<Change>,
) -> Result<(), Report> {
    match around.index(name)? {
        Some(index) => {
            let owner = around.state.table(index.table);
            let constraint =
                owner.as_ref().and_then(|t| t.uniques.iter().find(|u| u.enforced_by == catalog::objects::Enforcement::Index(index.oid)));
            if let (Some(table), Some(constraint)) = (&owner, constraint) {
                let message =
                    format!("cannot drop index {} because constraint {} on table {} requires it", index.name, constraint.name, table.name);
                return Err(Report::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                    .with_hint(format!("You can drop constraint {} on table {} instead.", constraint.name, table.name)));
            }
            if let Some(table) = &owner {
                partition_indexes::refuse_part(around, table, &index)?;
                changes.extend(partition_indexes::parts(around, table, &index).into_iter().map(Change::DropIndex));
                let what = format!("index {}", index.name);
                let keys = foreign_key::dependents(around, table, &what, |_, key| key.unique == index.oid);
                changes.extend(foreign_key::go_along(around, session, &what, &keys, cascade)?);
            }
            changes.push(Change::DropIndex(index.oid));
        }
        None => {
            if let Some((table, _)) = crate::rename::key_of(around, name)? {
                let index = split_name(name)?.1;
                let message = format!("cannot drop index {index} because constraint {index} on table {} requires it", table.name);
                return Err(Report::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                    .with_hint(format!("You can drop constraint {index} on table {} instead.", table.name)));
            }
            not_found(around, name, ("index", "an"), if_exists, session).map_err(|error| match error.sqlstate {
                SqlState::UNDEFINED_TABLE => Report { sqlstate: SqlState::UNDEFINED_OBJECT, ..error },
                _ => error,
            })?;
        }
    }
    Ok(())
}

/// The name of a type or a function, qualified unless its schema is searched.
pub(super) fn qualified(around: &DdlContext, schema: &Schema, name: &str) -> String {
    match around.settings.search_path.contains(&schema.name) {
        true => quote_ident(name),
        false => format!("{}.{}", quote_ident(&schema.name), quote_ident(name)),
    }
}

/// The name of a relation in a schema, qualified unless the search path finds it.
pub(super) fn shown(around: &DdlContext, schema: &Schema, name: &str) -> String {
    use types::quoting::quote_ident;
    let found = around.bare_relation(name);
    if found.is_some() && found == around.state.relation_named(&schema.name, name) {
        return quote_ident(name);
    }
    format!("{}.{}", quote_ident(&schema.name), quote_ident(name))
}

/// 42939 for the name of a schema that could be the system's.
pub(super) fn refuse_system_schema_name(name: &str) -> Result<(), Report> {
    if name.starts_with("pg_") {
        return Err(Report::new(SqlState::RESERVED_NAME, format!("unacceptable schema name \"{name}\""))
            .with_detail("The prefix \"pg_\" is reserved for system schemas."));
    }
    Ok(())
}

/// CREATE SCHEMA with statements, whose bare names are of the new schema.
pub(super) async fn create_schema_with(session: &mut SessionState, schema: &str, elements: &[String]) -> Result<StatementResult, Report> {
    // What others may need comes first.
    const KINDS: [&str; 6] = ["SEQUENCE", "TABLE", "VIEW", "INDEX", "TRIGGER", "GRANT"];
    let parsed = sql::parse::parse_generated(schema)?;
    let Some(sql::parse::Syntax::Statement(tree)) = parsed.first().map(|statement| &statement.syntax) else {
        return Err(Report::internal("CREATE SCHEMA is something else"));
    };
    let Statement::CreateSchema { schema_name, if_not_exists, .. } = tree.as_ref() else {
        return Err(Report::internal("CREATE SCHEMA is something else"));
    };
    if *if_not_exists {
        let message = "CREATE SCHEMA IF NOT EXISTS cannot include schema elements";
        return Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    let kind = |text: &String| {
        let words: Vec<String> = text.split(' ').take(4).map(str::to_ascii_uppercase).collect();
        KINDS.iter().position(|kind| words.iter().any(|word| word == kind)).unwrap_or(KINDS.len())
    };
    elements.iter().try_for_each(|text| refuse_elsewhere(text, &schema_called(schema_name)?))?;
    let mut elements: Vec<&String> = elements.iter().collect();
    elements.sort_by_key(|text| kind(text));
    create_schema(session, schema_name, false).await?;
    let path = session.settings.show("search_path")?;
    let name = match schema_name {
        SchemaName::UnnamedAuthorization(user) => role_named(session, user)?.name.clone(),
        name => schema_called(name)?,
    };
    let made = session.state().schema_named(&name).map(|schema| schema.oid);
    // What is in it belongs to its owner from the beginning.
    let _acting = definer::act_as_owner(session, made.ok_or_else(|| Report::internal("a schema that was made has gone"))?)?;
    session.settings.set("search_path", &format!("{}, {path}", quote_ident(&name)))?;
    let done = create_elements(session, &elements).await;
    session.settings.set("search_path", &path)?;
    definer::leave(session);
    done.map(|()| StatementResult::Command("CREATE SCHEMA".into()))
}

/// 42P15 for a part of a schema that names another one.
fn refuse_elsewhere(element: &str, schema: &str) -> Result<(), Report> {
    use sql::object_syntax::ObjectStatement;
    use sql::parse::Syntax;
    use sql::trigger_syntax::TriggerStatement;
    for statement in sql::parse::parse_generated(element)? {
        let name = match &statement.syntax {
            Syntax::Statement(tree) => match tree.as_ref() {
                Statement::CreateTable(create) => Some(create.name.clone()),
                Statement::CreateView(create) => Some(create.name.clone()),
                Statement::CreateIndex(create) => Some(create.table_name.clone()),
                _ => None,
            },
            Syntax::Object(object) => match object.as_ref() {
                ObjectStatement::CreateSequence { name, .. } => Some(name.clone()),
                ObjectStatement::Trigger(TriggerStatement::Create(create)) => Some(create.table.clone()),
                _ => None,
            },
            _ => None,
        };
        let Some((Some(other), _)) = name.map(|name| split_name(&name)).transpose()? else { continue };
        if other != schema {
            let message = format!("CREATE specifies a schema ({other}) different from the one being created ({schema})");
            return Err(Report::new(SqlState::INVALID_SCHEMA_DEFINITION, message));
        }
    }
    Ok(())
}

async fn create_elements(session: &mut SessionState, elements: &[&String]) -> Result<(), Report> {
    for text in elements {
        for statement in &sql::parse::parse_generated(text)? {
            let prepared = session.prepare(statement, Vec::new())?;
            executor::execute::execute_inside(session, &prepared).await?;
        }
    }
    Ok(())
}

fn schema_called(name: &SchemaName) -> Result<String, Report> {
    Ok(match name {
        SchemaName::Simple(name) | SchemaName::NamedAuthorization(name, _) => split_name(name)?.1,
        SchemaName::UnnamedAuthorization(user) => schema::names::folded(user),
    })
}

/// Whom AUTHORIZATION names; what is not there is no owner.
fn schema_owner(session: &SessionState, name: &SchemaName) -> Result<Option<Oid>, Report> {
    let (SchemaName::UnnamedAuthorization(user) | SchemaName::NamedAuthorization(_, user)) = name else { return Ok(None) };
    let owner = role_named(session, user)?;
    if !session.state().is_member_of(session.role(), owner.oid) {
        return Err(crate::roles::denied(format!("must be member of role \"{}\"", owner.name)));
    }
    Ok(Some(owner.oid))
}

fn role_named(session: &SessionState, name: &sqlparser::ast::Ident) -> Result<Arc<catalog::roles::Role>, Report> {
    let state = session.state();
    let folded = schema::names::folded(name);
    let found = match folded.as_str() {
        "current_user" | "current_role" if name.quote_style.is_none() => state.role(session.role()),
        "session_user" if name.quote_style.is_none() => state.role(session.settings.roles().session().oid),
        folded => state.role_named(folded),
    };
    found.map(Arc::clone).ok_or_else(|| crate::roles::missing(&folded))
}

async fn create_schema(session: &mut SessionState, name: &SchemaName, if_not_exists: bool) -> Result<StatementResult, Report> {
    let owner = schema_owner(session, name)?;
    let name = match name {
        SchemaName::UnnamedAuthorization(user) => role_named(session, user)?.name.clone(),
        name => schema_called(name)?,
    };
    refuse_system_schema_name(&name)?;
    for _ in 0..ATTEMPTS_MAX {
        let around = DdlContext::of(session);
        let exists = around.state.schema_named(&name).is_some() || matches!(name.as_str(), "information_schema" | "partita");
        if exists {
            let report = Report::new(SqlState::DUPLICATE_SCHEMA, format!("schema \"{name}\" already exists"));
            if if_not_exists {
                session.notices.push(Report { message: format!("{}, skipping", report.message), ..report });
                return Ok(StatementResult::Command("CREATE SCHEMA".into()));
            }
            return Err(report);
        }
        let oid = Ids::take(session, 1).await?.oid()?;
        let change = Change::CreateSchema(Schema { oid, name: name.clone(), owner: None, database: around.state.own_database() });
        let owned = owner.map(|owner| RoleChange::PutRights(Rights::of_owner(oid, owner)).into());
        let changes: Vec<Change> = std::iter::once(change).chain(owned).collect();
        if propose(session, around.state.version(), &changes).await?.is_some() {
            return Ok(StatementResult::Command("CREATE SCHEMA".into()));
        }
    }
    Err(too_many_attempts())
}
