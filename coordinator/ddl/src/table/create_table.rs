//! CREATE TABLE and CREATE TABLE AS.

mod as_execute;

use std::sync::Arc;

use catalog::objects::declarative_partitions::PartitionBound;
use catalog::objects::{Column, Inheritance, Materialized, OnCommit, Table};
use catalog::state::changes::Change;
use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::SqlType;
use compiler::bound::BoundStatement;
use executor::execute::Origin;
use executor::prepared::Prepared;
use executor::result::StatementResult;
use executor::session::{SessionState, temporary_tables};
use syntax::ast::{ObjectName, Persistence, Query};
use syntax::statement::Statement;
use syntax::table::create;
use syntax::table::create::{CreateTable, TableContents, TableElement, TableSource};
use syntax::table::partition_clause::PartitionClause;
use syntax::variables::Filling;

use crate::change::ids::Ids;
use crate::change::proposal::{ATTEMPTS_MAX, propose, too_many_attempts};
use crate::change::temporary_schema::prepare_temporary_schema;
use crate::definition::draft::{self, TableDraft};
use crate::definition::inverted::unused_warning;
use crate::definition::partition_key::partition_key;
use crate::definition::storage_parameters::{self, partition_options, table_parameters};
use crate::definition::table_builder::{NewTable, PartitionOptions, TableBuilder};
use crate::definition::{expiry, like, partition_triggers, switches};
use crate::expression::stored_query::stored_query;
use crate::lookup::columns::attnum;
use crate::lookup::context::DdlContext;
use crate::lookup::new_names::is_name_taken;
use crate::lookup::relations::missing_relation;
use crate::table::{alter_check, inherits, partition_bounds, partitions, storage_hints};

pub(crate) async fn execute(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    create: &CreateTable,
    parameters: &[Datum],
) -> Result<StatementResult, Report> {
    let resolved;
    let create = match &create.contents {
        Some(TableContents { source: TableSource::Execute(named), with_data }) => {
            let source = TableSource::Query(Box::new(as_execute::resolved(session, named)?));
            resolved = CreateTable {
                contents: Some(TableContents { source, with_data: *with_data }),
                ..create.clone()
            };
            &resolved
        }
        _ => create,
    };
    match (define(session, prepared, create, None).await?, create.query()) {
        (Some(table), Some(query)) => {
            let filled = fill(session, prepared, (create, table), query, parameters).await?;
            // The table does not depend on its sources, so their changes matter only to a failure.
            if let Some(changes) = &session.schema_changes {
                changes.validate_statement();
            }
            Ok(filled)
        }
        _ => Ok(StatementResult::Command("CREATE TABLE".into())),
    }
}

/// The table of a materialized view, without rows; `None` when there is something of the name
/// already.
pub(crate) async fn materialized(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    create: &CreateTable,
    query: &Query,
    options: Vec<(String, String)>,
) -> Result<Option<Oid>, Report> {
    define(session, prepared, create, Some((query, options))).await
}

fn existing(session: &SessionState, name: &ObjectName) -> Result<Oid, Report> {
    Ok(DdlContext::of(session).table(name)?.ok_or_else(|| missing_relation(name))?.oid)
}

fn creation(NewTable { table, indexes, maps, sequences }: NewTable) -> Vec<Change> {
    let mut changes = vec![Change::CreateTable(table)];
    changes.extend(indexes.into_iter().map(Change::CreateIndex));
    changes.extend(maps.into_iter().map(Change::PutPartitionMap));
    changes.extend(sequences.into_iter().map(Change::PutSequence));
    changes
}

/// Makes the table; `None` when there is something of the name already, and that is no error.
async fn define(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    create: &CreateTable,
    materialized: Option<(&Query, Vec<(String, String)>)>,
) -> Result<Option<Oid>, Report> {
    let is_asked_for = create.persistence == Persistence::Temporary;
    let temporary = prepare_temporary_schema(session, &create.name, is_asked_for).await?;
    let on_commit = on_commit(create, temporary)?;
    let options = match &materialized {
        Some((_, options)) => options.clone(),
        None => table_parameters(&create.options)?,
    };
    let declared = storage_parameters::clause(create.partitioning.as_ref(), &options)?;
    let clause = declared.as_ref().filter(|clause| !clause.is_declarative());
    for _ in 0..ATTEMPTS_MAX {
        let whole = match &create.partition_of {
            Some((name, _)) => Some(partitions::prepare(session, existing(session, name)?).await?),
            None => None,
        };
        let context = DdlContext::of(session);
        let Some((schema, name)) = free_name(session, prepared, create, &context, temporary)?
        else {
            return Ok(None);
        };
        let draft = draft(session, prepared, (create, whole.as_deref()), &name, &context)?;
        let of_type = draft.of_type;
        let (draft, ancestry) =
            Ancestry::of(session, &context, create, (draft, &name), (whole, temporary)).await?;
        let mut wish = partition_options(&options, clause, &context)?;
        if temporary && clause.is_none() && wish.colocate_with.is_none() {
            wish.partitions.get_or_insert(1);
        }
        let count = partition_count(&context, &wish, clause);
        let mut ids = Ids::take(session, draft.ids_needed(count) + ancestry.ids_needed()).await?;
        let builder = TableBuilder {
            state: &context.state,
            settings: &context.settings,
            schema,
            name: &name,
            ids: &mut ids,
            wish,
            taken: Vec::new(),
        };
        let NewTable { mut table, indexes, maps, sequences } =
            builder.define(draft, options.clone())?;
        // The changes that make indexes name them in the table.
        table.indexes.clear();
        let map = maps.iter().find(|map| map.relation == table.storage);
        switches::settle(&mut table, map.map_or(1, |map| map.partitions.len()))?;
        (table.on_commit, table.of_type) = (on_commit, of_type);
        table.hints.is_unlogged = create.persistence == Persistence::Unlogged;
        table.partition_key =
            partition_key(declared.as_ref(), &options, &table, &indexes, &context.settings)?;
        table.checks.iter().try_for_each(|check| alter_check::refuse_no_inherit(&table, check))?;
        let of_parent = ancestry.settle(&context, &mut table, &mut ids)?;
        let query = materialized.as_ref().map(|(query, _)| stored_query(session, &context, query));
        table.materialized =
            query.transpose()?.map(|query| Materialized { query, is_populated: false });
        expiry::settle(&context, &mut table)?;
        storage_hints::check_maintenance(&mut table)?;
        let unused: Vec<_> = indexes.iter().filter_map(unused_warning).collect();
        let oid = table.oid;
        let changes = [creation(NewTable { table, indexes, maps, sequences }), of_parent].concat();
        if propose(session, context.state.version(), &changes).await?.is_some() {
            session.notices.extend(ancestry.notices.into_iter().chain(unused));
            if on_commit.is_some() {
                temporary_tables::note_work(session, None);
            }
            return Ok(Some(oid));
        }
    }
    Err(too_many_attempts())
}

/// The schema and the name of the table; `None` if that is taken under IF NOT EXISTS.
fn free_name(
    session: &mut SessionState,
    prepared: &Prepared,
    create: &CreateTable,
    context: &DdlContext,
    temporary: bool,
) -> Result<Option<(Oid, String)>, Report> {
    let free = context.new_name(&create.name, temporary).and_then(|(schema, name)| {
        match is_name_taken(&context.state, schema.oid, &name) {
            true => skip_or_refuse_existing(session, &name, create.if_not_exists).map(|()| None),
            false => Ok(Some((schema.oid, name))),
        }
    });
    free.or_else(|refusal| check_query(session, prepared, create).and(Err(refusal)))
}

/// PostgreSQL binds the table's query first, so an error in that comes before one about the name
/// or the privileges.
pub(crate) fn check_query(
    session: &SessionState,
    prepared: &Prepared,
    create: &CreateTable,
) -> Result<(), Report> {
    create.query().map_or(Ok(()), |query| bind(session, prepared, query).map(drop))
}

fn bind(
    session: &SessionState,
    prepared: &Prepared,
    query: &Query,
) -> Result<Arc<Prepared>, Report> {
    let parsed = prepared.statement.with_statement(Statement::Query(Box::new(query.clone())));
    session.prepare(&parsed, parameter_types(prepared))
}

/// How many partitions the table starts with.
fn partition_count(
    context: &DdlContext,
    wish: &PartitionOptions<'_>,
    clause: Option<&PartitionClause>,
) -> usize {
    let count = wish
        .partitions
        .map_or(1, |n| usize::try_from(n).unwrap_or(usize::MAX))
        .max(clause.map_or(1, |c| c.splits.len() + 1));
    wish.colocate_with
        .as_ref()
        .and_then(|t| context.state.partition_map(t.storage))
        .map_or(count, |m| m.partitions.len())
}

/// Reports that the name is taken: with a notice under IF NOT EXISTS, and otherwise with an error.
fn skip_or_refuse_existing(
    session: &mut SessionState,
    name: &str,
    if_not_exists: bool,
) -> Result<(), Report> {
    let report =
        Report::new(SqlState::DUPLICATE_TABLE, format!("relation \"{name}\" already exists"));
    if if_not_exists {
        session
            .notices
            .push(report.with(|report| report.message = format!("{}, skipping", report.message)));
        return Ok(());
    }
    Err(report)
}

/// What a new table inherits from.
struct Ancestry {
    /// The tables of INHERITS, or the one of PARTITION OF.
    parents: Vec<Arc<Table>>,
    /// Of a partition.
    bound: Option<PartitionBound>,
    notices: Vec<Report>,
}

impl Ancestry {
    /// With the definition that comes of it; `whole` is the table of PARTITION OF.
    async fn of(
        session: &mut SessionState,
        context: &DdlContext,
        create: &CreateTable,
        (draft, name): (TableDraft, &str),
        (whole, temporary): (Option<Arc<Table>>, bool),
    ) -> Result<(TableDraft, Self), Report> {
        if let Some(whole) = whole {
            partitions::refuse_persistence(context, &whole, temporary, "create")?;
            let bound = partition_bounds::bound(
                session,
                &whole,
                name,
                create.partition_of.as_ref().map(|(_, bound)| bound),
            )
            .await?;
            let draft = partitions::complete(draft, name, &whole, context)?;
            return Ok((
                draft,
                Self { parents: vec![whole], bound: Some(bound), notices: Vec::new() },
            ));
        }
        let parents = inherits::parents(context, &create.inherits, temporary)?;
        if parents.is_empty() {
            return Ok((draft, Self { parents, bound: None, notices: Vec::new() }));
        }
        let mut notices = Vec::new();
        let merged = inherits::merge(draft, name, &parents, &mut notices, context);
        if merged.is_err() {
            session.notices.append(&mut notices);
        }
        Ok((merged?, Self { parents, bound: None, notices }))
    }

    fn whole(&self) -> Option<&Arc<Table>> {
        self.parents.first().filter(|_| self.bound.is_some())
    }

    fn ids_needed(&self) -> usize {
        self.whole().map_or(0, |whole| whole.foreign_keys.len() + whole.triggers.len())
    }

    /// Says it in the table; gives the changes of the partitioned one.
    fn settle(
        &self,
        context: &DdlContext,
        table: &mut Table,
        ids: &mut Ids,
    ) -> Result<Vec<Change>, Report> {
        table.parents = self.parents.iter().map(|parent| parent.oid).collect();
        table.partition_bound.clone_from(&self.bound);
        let Some(whole) = self.whole() else { return Ok(Vec::new()) };
        let keys = partitions::foreign_keys(whole, table, ids)?;
        table.foreign_keys.extend(keys);
        partition_triggers::follow(Some(whole), table, ids)?;
        partitions::mark_partitioned(context, whole)
    }
}

/// What ON COMMIT says, which only a temporary table may have.
fn on_commit(create: &CreateTable, temporary: bool) -> Result<Option<OnCommit>, Report> {
    if create.on_commit.is_some() && !temporary {
        return Err(Report::new(
            SqlState::INVALID_TABLE_DEFINITION,
            "ON COMMIT can only be used on temporary tables",
        ));
    }
    Ok(match create.on_commit {
        Some(create::OnCommit::DeleteRows) => Some(OnCommit::DeleteRows),
        Some(create::OnCommit::Drop) => Some(OnCommit::Drop),
        Some(create::OnCommit::PreserveRows) | None => None,
    })
}

fn no_collation(column: &str, ty: SqlType) -> Report {
    let ty = ty.plain_name();
    let message =
        format!("no collation was derived for column \"{column}\" with collatable type {ty}");
    Report::new(SqlState::INDETERMINATE_COLLATION, message)
        .with_hint("Use the COLLATE clause to set the collation explicitly.")
}

/// The table as the statement says it; `whole` is that of PARTITION OF, which has the columns.
fn draft(
    session: &SessionState,
    prepared: &Prepared,
    (create, whole): (&CreateTable, Option<&Table>),
    name: &str,
    context: &DdlContext,
) -> Result<TableDraft, Report> {
    let mut draft = TableDraft::default();
    for (at, column) in whole.iter().flat_map(|whole| whole.visible_columns()).enumerate() {
        let plain =
            Column { attnum: attnum(at)?, default: None, generated: None, ..column.clone() };
        draft.columns.push(Column { inheritance: Inheritance::default(), ..plain });
    }
    if let Some(query) = create.query() {
        let bound = bind(session, prepared, query)?;
        if let Some(changes) = &session.schema_changes {
            bound.bound.accesses.relations.iter().for_each(|used| changes.note_read(used.relation));
        }
        let main = if let BoundStatement::Parts(parts) = &bound.bound.statement {
            &parts.main
        } else {
            &bound.bound.statement
        };
        let BoundStatement::Query { query, .. } = main else {
            return Err(Report::unsupported("CREATE TABLE AS of something that is no query"));
        };
        if create.columns().count() > query.columns.len() {
            return Err(Report::new(
                SqlState::SYNTAX_ERROR,
                "too many column names were specified",
            ));
        }
        for (at, column) in query.columns.iter().enumerate() {
            let shown = create
                .columns()
                .nth(at)
                .map_or_else(|| column.name.clone(), |c| c.name.name.clone());
            if draft.columns.iter().any(|c| c.name == shown) {
                return Err(Report::new(
                    SqlState::DUPLICATE_COLUMN,
                    format!("column \"{shown}\" specified more than once"),
                ));
            }
            draft::refuse_pseudo_type(&shown, column.ty)?;
            // The dump of an earlier release may have such a materialized view.
            if column.has_two_collations
                && !matches!(*prepared.statement.tree, Statement::CreateView(_))
            {
                return Err(no_collation(&shown, column.ty));
            }
            draft.columns.push(Column {
                domain: column.ty.alias_oid(),
                collation: column.collation,
                ..Column::new(attnum(at)?, shown, column.ty)
            });
        }
        return Ok(draft);
    }
    if let Some(of) = &create.of_type {
        draft.add_type(&of.clone().into(), context)?;
    }
    for element in &create.elements {
        match element {
            TableElement::Like(like) => like::expand(&mut draft, like, context)?,
            TableElement::Column(column) if column.ty.is_none() => {
                draft.add_options(column, name, context)?
            }
            TableElement::Column(column) => draft.add_column(column, name, context)?,
            TableElement::Constraint(_) => {}
        }
    }
    create.constraints().try_for_each(|constraint| draft.add_constraint(constraint))?;
    draft.merge_repeated_keys();
    if whole.is_some() {
        // The others are as the partitioned table has them.
        draft.columns.retain(|column| create.columns().any(|said| said.name.name == column.name));
    }
    Ok(draft)
}

fn parameter_types(prepared: &Prepared) -> Vec<Option<SqlType>> {
    prepared.bound.parameters.iter().copied().map(Some).collect()
}

/// The rows of CREATE TABLE AS.
async fn fill(
    session: &mut SessionState,
    prepared: &Prepared,
    (create, table): (&CreateTable, Oid),
    query: &Query,
    parameters: &[Datum],
) -> Result<StatementResult, Report> {
    if create.contents.as_ref().is_some_and(|contents| !contents.with_data) {
        return Ok(StatementResult::Command("CREATE TABLE AS".into()));
    }
    // The search path may lead to another table of the same name.
    let state = session.state();
    let name = state.table(table).and_then(|table| {
        let schema = state.schema(table.schema)?;
        Some(ObjectName::new([&schema.name, &table.name]))
    });
    let name = name.ok_or_else(|| missing_relation(&create.name))?;
    // Changes in WITH stand before the whole statement.
    let mut source = query.clone();
    let with = source.with.take_if(|with| with.queries.iter().any(|it| it.query.is_dml()));
    let insert = Query { with, ..source.inserted(name, Vec::new(), None) };
    let parsed = prepared.statement.with_statement(Statement::Query(Box::new(insert)));
    let parsed = parsed.with_names(Arc::new(Filling { table, own: parsed.names.clone() }));
    let insert = Arc::new(Prepared::bind(session, &parsed, parameter_types(prepared))?);
    let inserted =
        executor::execute::execute(session, &insert, parameters.to_vec(), Origin::Nested);
    match Box::pin(inserted).await? {
        StatementResult::Command(tag) => {
            let count = tag.rsplit(' ').next().unwrap_or("0").to_owned();
            Ok(StatementResult::Command(format!("SELECT {count}")))
        }
        _ => Ok(StatementResult::Command("SELECT 0".into())),
    }
}
