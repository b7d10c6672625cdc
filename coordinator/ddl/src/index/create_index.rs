//! CREATE INDEX: locks the table and defines the index. [`super::build`] writes its entries.

use common::user_types::extensions::Extension;

use catalog::objects::{Enforcement, Index, IndexState, PartitionMap, Table};
use catalog::state::changes::Change;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use executor::result::StatementResult;
use executor::session::SessionState;
use rpc::worker_api::LockMode;
use schema::names::folded;
use schema::storage_parameters::IndexShape;
use sqlparser::ast::{CreateIndex, Expr, Ident, ObjectName};
use syntax::ident::{is_only, without_only};
use syntax::statement::partition_clause::PartitionClause;

use crate::change::ids::Ids;
use crate::change::name_locks;
use crate::change::proposal::{
    ATTEMPTS_MAX, propose, propose_now, too_many_attempts, with_next_epochs,
};
use crate::change::table_locks::locked_in;
use crate::change::transaction::end_alone;
use crate::definition::index_builder::{IndexDraft, copied_index};
use crate::definition::inverted::with_tokens;
use crate::definition::partition_key::refuse_unique_index;
use crate::definition::storage_parameters::{self, option_value};
use crate::definition::table_builder::TableBuilder;
use crate::expression::index_expression;
use crate::index::build::build;
use crate::index::partition_indexes;
use crate::lookup::columns::folded_names;
use crate::lookup::context::DdlContext;
use crate::lookup::relations::missing_relation;

pub(crate) async fn execute(
    session: &mut SessionState,
    create: &CreateIndex,
    clause: Option<&PartitionClause>,
) -> Result<StatementResult, Report> {
    if clause.is_some_and(PartitionClause::is_declarative) {
        return Err(Report::unsupported("PARTITION BY a list or an expression of an index"));
    }
    let is_alone = is_only(&create.table_name);
    let create = &CreateIndex { table_name: without_only(&create.table_name), ..create.clone() };
    let found = DdlContext::of(session).table(&create.table_name)?.filter(|_| !is_alone);
    let done = execute_alone(session, create, clause).await?;
    let partitions = found
        .filter(|table| table.is_declaratively_partitioned())
        .map(|table| session.state().descendants(table.oid))
        .unwrap_or_default();
    for partition in partitions {
        let context = DdlContext::of(session);
        let whole = context.table(&create.table_name)?;
        // One that is there already becomes a part of it.
        let new = whole.as_ref().and_then(|whole| {
            context.state.indexes_of(whole).max_by_key(|index| index.oid).zip(Some(whole))
        });
        if new.is_some_and(|(index, whole)| {
            partition_indexes::has_all(&context, &partition, whole, index)
        }) {
            continue;
        }
        let schema = session
            .state()
            .schema(partition.schema)
            .map(|schema| schema.name.clone())
            .unwrap_or_default();
        let name = [schema, partition.name.clone()].map(|part| Ident::with_quote('"', part));
        let create = CreateIndex {
            name: None,
            table_name: ObjectName::from(name.to_vec()),
            ..create.clone()
        };
        execute_alone(session, &create, clause).await?;
    }
    Ok(done)
}

async fn execute_alone(
    session: &mut SessionState,
    create: &CreateIndex,
    clause: Option<&PartitionClause>,
) -> Result<StatementResult, Report> {
    // By itself it has a transaction for its lock alone: the others write meanwhile, and the table
    // stays what it is.
    let is_alone = session.open_block(true);
    let mode = if is_alone { LockMode::ShareUpdateExclusive } else { LockMode::Share };
    let done = execute_locking(session, create, clause, mode).await;
    end_alone(session, is_alone, done).await
}

async fn execute_locking(
    session: &mut SessionState,
    create: &CreateIndex,
    clause: Option<&PartitionClause>,
    mode: LockMode,
) -> Result<StatementResult, Report> {
    let done = || StatementResult::Command("CREATE INDEX".into());
    for _ in 0..ATTEMPTS_MAX {
        let context = DdlContext::of(session);
        let table = context
            .table(&create.table_name)?
            .ok_or_else(|| missing_relation(&create.table_name))?;
        let schema_name =
            context.state.schema(table.schema).map(|s| s.name.clone()).unwrap_or_default();
        let given = create
            .name
            .as_ref()
            .map(|n| schema::names::split_name(n).map(|(_, name)| name))
            .transpose()?;
        if let Some(name) = &given
            && context.state.relation_named(&schema_name, name).is_some()
        {
            let report = Report::new(
                SqlState::DUPLICATE_TABLE,
                format!("relation \"{name}\" already exists"),
            );
            if create.if_not_exists {
                session
                    .notices
                    .push(Report { message: format!("{}, skipping", report.message), ..report });
                return Ok(done());
            }
            return Err(report);
        }
        if let Some(name) = &given {
            name_locks::claim(session, &schema_name, name).await?;
        }
        let is_moved = locked_in(session, table.oid, mode).await?.is_none_or(|now| now != table);
        if is_moved
            || given
                .as_ref()
                .is_some_and(|name| session.state().relation_named(&schema_name, name).is_some())
        {
            continue;
        }
        let partitions = storage_parameters::index_partitions_max(
            &context.state,
            &table,
            clause,
            &options(create),
        )?;
        let mut ids = Ids::take(session, 4 + partitions).await?;
        let (index, map) = define(create, clause, &context, &table, given, &mut ids)?;
        if index.unique {
            refuse_unique_index(&table, &index.columns)?;
        }
        let (oid, is_built) = (index.oid, index.state == IndexState::Ready);
        let mut changes = vec![Change::CreateIndex(index)];
        changes.extend(map.map(Change::PutPartitionMap));
        changes.push(Change::PutPartitionMap(with_next_epochs(&context.state, &table)?));
        let effects = session.connected.effects.count();
        if let Some(version) = propose(session, context.state.version(), &changes).await? {
            let command =
                if create.concurrently { "CREATE INDEX CONCURRENTLY" } else { "CREATE INDEX" };
            if !is_built && let Err(error) = build(session, version, oid, command).await {
                if session.state().index(oid).is_none() {
                    session.connected.effects.take_back_to(effects);
                }
                return Err(error);
            }
            return Ok(done());
        }
    }
    Err(too_many_attempts())
}

/// Gives a table that becomes a partition those indexes of the partitioned table that it lacks,
/// apart from those of constraints.
pub(crate) async fn add_missing(
    session: &mut SessionState,
    whole: &Table,
    table: Oid,
) -> Result<(), Report> {
    let state = session.state();
    let of_constraint = |index: &Index| {
        whole.uniques.iter().any(|unique| unique.enforced_by == Enforcement::Index(index.oid))
    };
    for model in state.indexes_of(whole).filter(|index| !of_constraint(index)) {
        let context = DdlContext::of(session);
        let Some(table) = context
            .state
            .table(table)
            .filter(|table| !partition_indexes::has_all(&context, table, whole, model))
        else {
            continue;
        };
        let mut ids = Ids::take(
            session,
            4 + storage_parameters::index_partitions_max(
                &context.state,
                &table,
                None,
                &model.options,
            )?,
        )
        .await?;
        let mut builder = TableBuilder::of(&context, &table, &mut ids);
        let draft = copied_index(model, whole, &table, &mut builder)?;
        let (index, map) = builder.index(&table, draft)?;
        let plain = Index {
            state: if index.has_entries() { IndexState::Building } else { IndexState::Ready },
            ..index
        };
        let index = with_tokens(&context.state, &table, &plain).unwrap_or(plain);
        let (oid, is_built) = (index.oid, index.state == IndexState::Ready);
        let maps = map
            .into_iter()
            .chain([with_next_epochs(&context.state, &table)?])
            .map(Change::PutPartitionMap);
        propose_now(
            session,
            &std::iter::once(Change::CreateIndex(index)).chain(maps).collect::<Vec<_>>(),
        )
        .await?;
        if !is_built {
            build(session, session.state().version(), oid, "ALTER TABLE").await?;
        }
    }
    Ok(())
}

/// The options of `WITH (name = value, …)`.
fn options(create: &CreateIndex) -> Vec<(String, String)> {
    let pair = |expr: &Expr| match expr {
        Expr::BinaryOp { left, right, .. } => {
            Some((left.to_string().to_lowercase(), option_value(right)))
        }
        Expr::Identifier(name) => Some((folded(name), "true".to_owned())),
        _ => None,
    };
    create.with.iter().filter_map(pair).collect()
}

fn define(
    create: &CreateIndex,
    clause: Option<&PartitionClause>,
    context: &DdlContext,
    table: &Table,
    given: Option<String>,
    ids: &mut Ids,
) -> Result<(Index, Option<PartitionMap>), Report> {
    let method = access_method(create, context)?;
    let (columns, shown) =
        index_expression::elements(&create.columns, table, &context.settings, method.as_deref())?;
    let predicate = create
        .predicate
        .as_ref()
        .map(|tree| index_expression::predicate(tree, table, &context.settings))
        .transpose()?;
    let calls_routines = columns
        .iter()
        .filter_map(|column| column.expression.as_ref())
        .chain(&predicate)
        .any(|part| part.calls_routines);
    let has_entries =
        Index::has_entries_by(method.as_deref()) && (create.unique || !calls_routines);
    let include: Result<Vec<i16>, Report> =
        folded_names(&create.include).iter().map(|name| column_of(table, name)).collect();
    let shape = IndexShape { columns: &columns, unique: create.unique, has_entries };
    let placement = storage_parameters::index_placement(table, shape, clause, &options(create))?;
    let mut builder = TableBuilder::of(context, table, ids);
    let name = builder.constraint_name(
        given,
        &shown.iter().map(String::as_str).collect::<Vec<_>>(),
        "idx",
    );
    let draft = IndexDraft {
        name,
        columns,
        include: include?,
        unique: create.unique,
        local: placement.local && !(calls_routines && create.unique),
        maintenance: placement.maintenance,
        partitions: placement.partitions,
        clause: placement.clause.as_ref(),
        state: if has_entries { IndexState::Building } else { IndexState::Ready },
        options: options(create),
        predicate,
        nulls_not_distinct: create.nulls_distinct == Some(false),
        method,
        is_ordered: false,
    };
    let (index, map) = builder.index(table, draft)?;
    Ok((with_tokens(&context.state, table, &index).unwrap_or(index), map))
}

/// The access method, if it is none but the usual one. Those whose indexes find no more than
/// ordinary ones do are taken for these; those that look into values are known
/// ([`Index::has_entries`]).
fn access_method(create: &CreateIndex, context: &DdlContext) -> Result<Option<String>, Report> {
    let Some(using) = &create.using else { return Ok(None) };
    let name = using.to_string().to_lowercase();
    let refused = |what: &str| {
        Err(Report::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!("access method \"{name}\" does not support {what}"),
        ))
    };
    match name.as_str() {
        "btree" => return Ok(None),
        "hash" | "brin" | "gin" | "gist" | "spgist" => {}
        "bloom" if context.settings.types.extensions().has(Some(Extension::Bloom)) => {}
        _ => {
            return Err(Report::new(
                SqlState::UNDEFINED_OBJECT,
                format!("access method \"{name}\" does not exist"),
            ));
        }
    }
    if create.unique {
        return refused("unique indexes");
    }
    if !create.include.is_empty() && !matches!(name.as_str(), "gist" | "spgist") {
        return refused("included columns");
    }
    if matches!(name.as_str(), "hash" | "spgist") && create.columns.len() > 1 {
        return refused("multicolumn indexes");
    }
    if create.columns.iter().any(|c| c.column.options.sort.is_some()) {
        return refused("ASC/DESC options");
    }
    if create.columns.iter().any(|c| c.column.options.nulls_first.is_some()) {
        return refused("NULLS FIRST/LAST options");
    }
    Ok(Some(name))
}

fn column_of(table: &Table, name: &str) -> Result<i16, Report> {
    let column = table.column_named(name).ok_or_else(|| {
        Report::new(SqlState::UNDEFINED_COLUMN, format!("column \"{name}\" does not exist"))
    })?;
    Ok(column.attnum)
}
