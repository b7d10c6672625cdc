//! Schema changes.
//!
//! A statement works out a list of catalog changes against the newest state and proposes it; when the catalog has moved on meanwhile, it
//! begins again. What needs data (an index over existing rows, a new primary key) is done between two proposals: the first makes every writer
//! keep the new structure, the second lets readers use it. Inside a transaction, what is proposed is kept with the session ([`txn::schema_changes`]).
//!
//! A schema change by itself is a transaction too, so that all of a statement happens or nothing, and a failure needs no other undoing than the
//! transaction's. Until its end a table that it changes is locked ACCESS EXCLUSIVE, and names that it gives or takes are claimed. CREATE INDEX and TRUNCATE by
//! themselves propose their changes at once: the first lets others write to the table meanwhile.
//!
//! | file | statements |
//! | --- | --- |
//! | `definition` | what a table definition consists of: columns, keys, constraints |
//! | `definer` | what the catalog keeps of it: ids, names, keys, partitions |
//! | `create_table` | CREATE TABLE, CREATE TABLE AS |
//! | `create_index` | CREATE INDEX, and building an index over rows |
//! | `reindex` | REINDEX |
//! | `maintenance` | VACUUM, ANALYZE, CLUSTER, CHECKPOINT |
//! | `hints` | checks of storage options that have no effect |
//! | `index_expression` | expressions and conditions of indexes |
//! | `materialized` | CREATE and REFRESH MATERIALIZED VIEW |
//! | `own_rows` | rows of tables that the open transaction has made |
//! | `alter_relation`, `alter_table`, `alter_column`, `identity` | ALTER TABLE, and its like for other relations |
//! | `add_key` | ADD PRIMARY KEY, ADD UNIQUE |
//! | `storage_parameters` | partitioning as `WITH (…)`, which pg_dump carries |
//! | `partitions`, `partition_indexes` | PARTITION OF, ATTACH and DETACH PARTITION |
//! | `inherits`, `alter_children` | INHERITS, and ALTER TABLE where tables inherit |
//! | `foreign_key`, `alter_foreign_key` | FOREIGN KEY in definitions, and in ALTER TABLE |
//! | `claims` | names that open transactions give or take |
//! | `collations` | CREATE COLLATION |
//! | `comment` | COMMENT ON |
//! | `databases`, `database_options`, `database_copy` | CREATE, ALTER and DROP DATABASE |
//! | `executed_query` | CREATE TABLE … AS EXECUTE |
//! | `like` | CREATE TABLE … LIKE |
//! | `drop`, `drop_schema`, `truncate` | DROP, schemas, TRUNCATE |
//! | `user_types`, `composites`, `range_types` | CREATE TYPE, ALTER TYPE |
//! | `domains` | CREATE DOMAIN, ALTER DOMAIN |
//! | `typed_tables` | CREATE TABLE … OF, ALTER TABLE … OF |
//! | `type_dependents` | what hangs on a type, and goes with it |
//! | `sequence` | CREATE, ALTER and DROP SEQUENCE |
//! | `routines`, `aggregates`, `triggers` | functions and procedures; aggregates; triggers |
//! | `operators`, `casts`, `callee` | CREATE, ALTER and DROP OPERATOR and CAST; the functions that they are made of |
//! | `roles`, `grants`, `owners` | roles, their memberships, privileges, and who owns what |
//! | `policies` | row security |
//! | `permissions` | who may run these statements, and what new objects are born with |
//! | `rename` | RENAME TO and SET SCHEMA of relations, RENAME of schemas |
//! | `using_index` | ADD CONSTRAINT … USING INDEX |
//! | `swap` | giving a table's rows another form |
//! | `temporary` | the session's own schema, and what ends with the session or the transaction |
//! | `view` | CREATE and DROP VIEW |
//! | `stored_expression` | defaults and the like, as the catalog keeps them |
//! | `callers` | what calls functions and operators, and goes with them |
//! | `own_objects` | what the server is born with, which these statements refuse |
//! | `places` | where in a definition an error is |
//! | `statistics` | CREATE, ALTER and DROP STATISTICS |

use std::sync::Arc;

use catalog::changes::Change;
use catalog::objects::Table;
use catalog::state::CatalogState;
use common::error::Report;
use common::ids::{CatalogVersion, Oid};
use common::sqlstate::SqlState;
use executor::constraints::set_constraints;
use executor::locks::lock_table::lock_table;
use executor::prepared::Prepared;
use executor::result::StatementResult;
use executor::session::SessionState;
use executor::transaction_control::end_implicit;
use functions::context::{SessionSettings, TEMPORARY_SCHEMA};
use rpc::worker_api::LockMode;
use schema::built_in::lookup;
use schema::names::{folded, split_name};
use sql::domain_syntax::domain_name;
use sql::object_syntax::ObjectStatement;
use sql::parse::ParsedStatement;
use sqlparser::ast::{ObjectName, ObjectNamePart, Statement};

mod add_key;
mod aggregates;
mod alter_children;
mod alter_column;
mod alter_foreign_key;
mod alter_relation;
mod alter_table;
mod callee;
mod callers;
mod casts;
mod claims;
mod collations;
mod comment;
mod composites;
mod create_index;
mod create_table;
mod cuts;
mod database_copy;
mod database_options;
pub mod databases;
mod definer;
mod definition;
mod domains;
mod drop;
mod drop_schema;
mod executed_query;
pub mod extension;
mod foreign_key;
mod grants;
mod hints;
mod identity;
mod index_expression;
mod inherits;
mod like;
pub mod maintenance;
mod materialized;
mod operators;
mod own_objects;
mod own_rows;
mod owners;
mod parameters;
mod partition_indexes;
pub(crate) mod partitions;
mod permissions;
mod places;
mod policies;
pub(crate) mod range_types;
mod reindex;
mod rename;
mod roles;
pub mod routines;
mod sequence;
mod statistics;
pub(crate) mod storage_parameters;
mod stored_expression;
mod swap;
pub mod temporary;
mod triggers;
mod truncate;
mod type_dependents;
mod type_uses;
mod typed_tables;
mod user_types;
mod using_index;
mod view;

pub(crate) use permissions::of_extension;

/// How often a statement begins again when the catalog changes under it.
const ATTEMPTS_MAX: usize = 50;

/// Runs a schema change; `None` when the statement is something else.
pub async fn execute(session: &mut SessionState, prepared: &Arc<Prepared>, tree: &Statement) -> Result<Option<StatementResult>, Report> {
    let is_ddl = matches!(
        tree,
        Statement::CreateTable(_)
            | Statement::CreateIndex(_)
            | Statement::CreateView(_)
            | Statement::Comment { .. }
            | Statement::CreateSchema { .. }
            | Statement::Drop { .. }
            | Statement::Truncate(_)
            | Statement::CreateType { .. }
            | Statement::AlterType(_)
            | Statement::DropDomain(_)
            | Statement::CreateCollation(_)
    );
    if !is_ddl {
        return Ok(None);
    }
    if let Statement::Truncate(truncate) = tree {
        permissions::of_statement(session, prepared, tree)?;
        let is_alone = session.open_block(true);
        let done = truncate::truncate(session, truncate, is_alone).await;
        return end_alone(session, is_alone, done).await.map(Some);
    }
    let is_online = matches!(tree, Statement::CreateIndex(_));
    let is_alone = !is_online && session.open_block(true);
    let begun = session.begin_schema_changes().await;
    // It concerns all rows that there are now, whatever the transaction sees.
    let snapshot = if is_online { session.transaction.exchange_snapshot(None) } else { None };
    let done = match begun {
        Ok(()) => execute_open(session, prepared, tree).await,
        Err(error) => Err(error),
    };
    let has_query = matches!(tree, Statement::CreateView(_)) || matches!(tree, Statement::CreateTable(create) if create.query.is_some());
    let done = done.map_err(|error| if has_query { error } else { places::located(error, &prepared.statement) });
    if is_online {
        session.transaction.exchange_snapshot(snapshot);
    }
    end_alone(session, is_alone, done).await.map(Some)
}

/// Ends the transaction of a statement by itself.
async fn end_alone(session: &mut SessionState, is_alone: bool, done: Result<StatementResult, Report>) -> Result<StatementResult, Report> {
    if !is_alone {
        return done;
    }
    let ended = end_implicit(session, done.is_ok()).await;
    done.and_then(|done| ended.map(|()| done))
}

async fn execute_open(session: &mut SessionState, prepared: &Arc<Prepared>, tree: &Statement) -> Result<StatementResult, Report> {
    permissions::of_statement(session, prepared, tree)?;
    claims::of_statement(session, tree).await?;
    let clause = prepared.statement.partitioning.clone();
    Ok(match tree {
        Statement::CreateTable(create) if let (Some(name), [column]) = (domain_name(&create.name), create.columns.as_slice()) => {
            domains::create(session, &name, column).await?
        }
        Statement::CreateType { .. } | Statement::AlterType(_) => user_types::execute(session, tree).await?,
        Statement::CreateCollation(create) => collations::create(session, create).await?,
        Statement::CreateTable(create) => Box::pin(create_table::execute(session, prepared, create, clause.as_deref())).await?,
        Statement::CreateIndex(create) => Box::pin(create_index::execute(session, create, clause.as_deref())).await?,
        Statement::Comment { .. } => comment::execute(session, tree).await?,
        Statement::CreateView(create) if create.materialized => materialized::create(session, prepared, create).await?,
        Statement::CreateView(create) => view::create(session, prepared, create).await?,
        other => drop::execute(session, other).await?,
    })
}

/// Runs a statement about an object that the parser does not know.
pub async fn execute_object(
    session: &mut SessionState,
    parsed: &ParsedStatement,
    statement: &ObjectStatement,
) -> Result<StatementResult, Report> {
    if let ObjectStatement::SetConstraints { names, deferred } = statement {
        return set_constraints::set_constraints(session, names, *deferred).await;
    }
    let is_alone = session.open_block(true);
    let done = execute_object_open(session, statement).await.map_err(|error| places::located(error, parsed));
    end_alone(session, is_alone, done).await
}

async fn execute_object_open(session: &mut SessionState, statement: &ObjectStatement) -> Result<StatementResult, Report> {
    session.begin_schema_changes().await?;
    permissions::of_object(session, statement)?;
    claims::of_object(session, statement).await?;
    match statement {
        ObjectStatement::CreateSequence { temporary, if_not_exists, name, options } => {
            sequence::create(session, *temporary, *if_not_exists, name, options).await
        }
        ObjectStatement::AlterSequence { if_exists, name, options } => sequence::alter(session, *if_exists, name, options).await,
        ObjectStatement::AlterTable(alter) => {
            // It concerns all rows that there are now, whatever the transaction sees.
            let snapshot = session.transaction.exchange_snapshot(None);
            let done = Box::pin(alter_relation::execute(session, alter)).await;
            session.transaction.exchange_snapshot(snapshot);
            done
        }
        ObjectStatement::RenameSchema { name, to } => rename::schema(session, &folded(name), &folded(to)).await,
        ObjectStatement::SchemaWithElements { schema, elements } => drop::create_schema_with(session, schema, elements).await,
        ObjectStatement::SetConstraints { .. } => Err(Report::internal("SET CONSTRAINTS is no schema change")),
        ObjectStatement::AlterAttributes { name, changes } => composites::alter(session, name, changes).await,
        ObjectStatement::SetTypeSchema { name, schema } => user_types::set_schema(session, name, &folded(schema)).await,
        ObjectStatement::Role(statement) => roles::execute(session, statement).await,
        ObjectStatement::Statistics(statement) => statistics::execute(session, statement).await,
        ObjectStatement::Trigger(statement) => triggers::execute(session, statement).await,
        ObjectStatement::Refresh { name, with_data } => materialized::refresh(session, name, *with_data).await,
        ObjectStatement::CommentOnTrigger { .. }
        | ObjectStatement::CommentOnPolicy { .. }
        | ObjectStatement::CommentOnConstraint { .. } => comment::on_part(session, statement).await,
    }
}

/// A table that is to be changed, locked against all others until the end of the transaction.
async fn locked(session: &mut SessionState, oid: Oid) -> Result<Arc<Table>, Report> {
    let table = locked_in(session, oid, LockMode::AccessExclusive).await?;
    table.ok_or_else(|| Report::new(SqlState::UNDEFINED_TABLE, "the table was dropped meanwhile"))
}

/// A table as it is once it is locked until the end of the transaction; `None` when it has gone.
async fn locked_in(session: &mut SessionState, oid: Oid, mode: LockMode) -> Result<Option<Arc<Table>>, Report> {
    for _ in 0..ATTEMPTS_MAX {
        let state = session.state();
        let Some(table) = state.table(oid) else { return Ok(None) };
        if session.schema_changes.as_ref().is_some_and(|changes| changes.has_made(&table)) {
            return Ok(Some(table));
        }
        lock_table(session, &state, &table, mode).await?;
        // Who was waited for may have given its rows another place.
        if let Some(now) = session.state().table(oid).filter(|now| now.storage == table.storage) {
            return Ok(Some(now));
        }
    }
    Err(too_many_attempts())
}

/// What working out a change looks at.
struct DdlContext {
    state: Arc<CatalogState>,
    settings: SessionSettings,
}

impl DdlContext {
    fn of(session: &SessionState) -> Self {
        Self { state: session.state(), settings: session.expression_settings() }
    }

    /// Schema and name of something new. What is `temporary`, or named as such, goes to the session's own schema, which is there.
    fn new_name(&self, name: &ObjectName, temporary: bool) -> Result<(Arc<catalog::objects::Schema>, String), Report> {
        self.refuse_other_database(name)?;
        let (schema, name) = split_name(name)?;
        let schema_name = match schema {
            Some(schema) => self.settings.schema_meant(&schema).to_owned(),
            None if temporary => self.settings.schema_meant(TEMPORARY_SCHEMA).to_owned(),
            None => {
                let mut path = self.settings.search_path.iter().map(|schema| self.settings.schema_meant(schema));
                path.find(|schema| self.state.schema_named(schema).is_some())
                    .ok_or_else(|| Report::new(SqlState::INVALID_SCHEMA_NAME, "no schema has been selected to create in"))?
                    .to_owned()
            }
        };
        let schema = self
            .state
            .schema_named(&schema_name)
            .ok_or_else(|| Report::new(SqlState::INVALID_SCHEMA_NAME, format!("schema \"{schema_name}\" does not exist")))?;
        temporary::check_place(schema, temporary, &self.settings)?;
        Ok((Arc::clone(schema), name))
    }

    /// What `find` finds for a name, in its schema or in those that bare names are looked up in.
    fn named<T>(&self, name: &ObjectName, find: impl Fn(&CatalogState, &str, &str) -> Option<T>) -> Result<Option<T>, Report> {
        self.refuse_other_database(name)?;
        let (schema, name) = split_name(name)?;
        Ok(match schema {
            Some(schema) => find(&self.state, self.settings.schema_meant(&schema), &name),
            None => self.settings.relation_schemas().find_map(|schema| find(&self.state, schema, &name)),
        })
    }

    /// 0A000 for a name that begins with another database's.
    fn refuse_other_database(&self, name: &ObjectName) -> Result<(), Report> {
        let [database, schema, object] = name.0.as_slice() else { return Ok(()) };
        match database.as_ident().map(folded) {
            Some(database) if *database != *self.settings.database => {
                let part = |part: &ObjectNamePart| part.as_ident().map(folded).unwrap_or_default();
                let shown = format!("{database}.{}.{}", part(schema), part(object));
                let message = format!("cross-database references are not implemented: \"{shown}\"");
                Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message))
            }
            _ => Ok(()),
        }
    }

    /// The oid of an existing table, index, sequence or view, by its bare name.
    fn bare_relation(&self, name: &str) -> Option<Oid> {
        self.settings.relation_schemas().find_map(|schema| self.state.relation_named(schema, name))
    }

    /// What is told of a relation that is not there: its schema may be missing, too.
    fn missing(&self, name: &ObjectName) -> Report {
        let is_missing = |schema: &String| {
            let schema = self.settings.schema_meant(schema);
            self.state.schema_named(schema).is_none() && !lookup::schema_exists(schema)
        };
        match split_name(name).ok().and_then(|(schema, _)| schema).filter(is_missing) {
            Some(schema) => Report::new(SqlState::INVALID_SCHEMA_NAME, format!("schema \"{schema}\" does not exist")),
            None => missing_relation(name),
        }
    }

    /// An existing table.
    fn table(&self, name: &ObjectName) -> Result<Option<Arc<Table>>, Report> {
        self.named(name, CatalogState::table_named)
    }

    /// An existing view.
    fn view(&self, name: &ObjectName) -> Result<Option<Arc<catalog::objects::View>>, Report> {
        self.named(name, CatalogState::view_named)
    }

    /// An existing sequence.
    fn sequence(&self, name: &ObjectName) -> Result<Option<Arc<catalog::objects::Sequence>>, Report> {
        self.named(name, CatalogState::sequence_named)
    }

    /// An existing index.
    fn index(&self, name: &ObjectName) -> Result<Option<Arc<catalog::objects::Index>>, Report> {
        self.named(name, CatalogState::index_named)
    }
}

fn missing_relation(name: &ObjectName) -> Report {
    if own_objects::relation(name).is_some() {
        return own_objects::refused_relation(name);
    }
    Report::new(SqlState::UNDEFINED_TABLE, format!("relation \"{}\" does not exist", user_types::plain(name)))
}

/// The notice of IF EXISTS.
fn skipped_relation(name: &ObjectName) -> Report {
    let bare = name.0.last().and_then(|part| part.as_ident()).map(folded).unwrap_or_default();
    Report::new(SqlState::SUCCESSFUL_COMPLETION, format!("relation \"{bare}\" does not exist, skipping"))
}

/// The notice of CASCADE.
fn cascades_to(dependents: &[String]) -> Report {
    match dependents {
        [only] => Report::new(SqlState::SUCCESSFUL_COMPLETION, format!("drop cascades to {only}")),
        many => {
            let lines: Vec<String> = many.iter().map(|d| format!("drop cascades to {d}")).collect();
            Report::new(SqlState::SUCCESSFUL_COMPLETION, format!("drop cascades to {} other objects", many.len()))
                .with_detail(lines.join("\n"))
        }
    }
}

/// Proposes changes, or adds them to those of the open transaction; `None` when the catalog had moved on and the statement must look again.
async fn propose(session: &SessionState, base: CatalogVersion, changes: &[Change]) -> Result<Option<CatalogVersion>, Report> {
    type_uses::check(session, &session.state(), changes)?;
    let changes = permissions::with_owners(session, &session.state(), changes);
    if let Some(own) = &session.schema_changes {
        return own.add(base, &changes).await;
    }
    match session.coordinator.propose(base, &changes).await {
        Ok(version) => Ok(Some(version)),
        Err(error) if error.retryable => {
            session.coordinator.cache.wait_for(CatalogVersion(base.0 + 1), txn::coordinator::CATALOG_WAIT).await?;
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

fn too_many_attempts() -> Report {
    Report::new(SqlState::SERIALIZATION_FAILURE, "the schema kept changing while the statement ran")
}

/// Ids for new objects, taken from the catalog in one go.
struct Ids {
    next: u64,
    end: u64,
}

impl Ids {
    async fn take(session: &SessionState, count: usize) -> Result<Self, Report> {
        let count = u32::try_from(count).map_err(|_| Report::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "too many objects at once"))?;
        let next = session.coordinator.catalog.allocate_ids(count).await?;
        Ok(Self { next, end: next + u64::from(count) })
    }

    fn next(&mut self) -> Result<u64, Report> {
        if self.next >= self.end {
            return Err(Report::internal("more ids are needed than were taken"));
        }
        self.next += 1;
        Ok(self.next - 1)
    }

    fn oid(&mut self) -> Result<Oid, Report> {
        let id = u32::try_from(self.next()?).map_err(|_| Report::internal("object ids are used up"))?;
        Ok(Oid(id))
    }

    fn relation(&mut self) -> Result<common::ids::RelationId, Report> {
        Ok(common::ids::RelationId(self.oid()?.0))
    }

    /// The first of `count` consecutive ids.
    fn run(&mut self, count: usize) -> Result<u64, Report> {
        let first = self.next;
        for _ in 0..count {
            self.next()?;
        }
        Ok(first)
    }
}
