//! CREATE INDEX: locks the table and defines the index. [`super::build`] writes its entries.

use catalog::objects::{Enforcement, Index, IndexState, PartitionMap, Table};
use catalog::state::changes::Change;
use catalog::state::claims::{Resource, WRITES};
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::user_types::extensions::Extension;
use executor::result::StatementResult;
use executor::session::SessionState;
use rpc::worker_api::LockMode;
use schema::storage_parameters::IndexShape;
use syntax::ast::{IndexElement, ObjectName};
use syntax::table::CreateIndex;
use syntax::table::partition_clause::PartitionClause;

use crate::change::ids::Ids;
use crate::change::object_locks;
use crate::change::proposal::{
    ATTEMPTS_MAX, propose, propose_now, too_many_attempts, with_next_epochs,
};
use crate::change::table_locks::{locked_as, locked_members};
use crate::change::transaction::{end_alone, refuse_in_use};
use crate::definition::index_builder::{IndexDraft, copied_index};
use crate::definition::inverted::{unused_warning, with_tokens};
use crate::definition::partition_key::refuse_unique_index;
use crate::definition::storage_parameters::{self, written_parameters};
use crate::definition::table_builder::TableBuilder;
use crate::definition::vector_index;
use crate::dependency::temporary_keys;
use crate::expression::index_expression;
use crate::index::build::{build, build_unused, put_to_use};
use crate::index::partition_indexes;
use crate::lookup::context::DdlContext;
use crate::lookup::relations::missing_relation;

pub(crate) async fn execute(
    session: &mut SessionState,
    create: &CreateIndex,
) -> Result<StatementResult, Report> {
    if create.partitioning.as_ref().is_some_and(PartitionClause::is_declarative) {
        return Err(Report::unsupported("PARTITION BY a list or an expression of an index"));
    }
    // By itself it has a transaction for its locks alone: the others write meanwhile, and the table
    // stays what it is.
    let is_alone = session.open_block(true);
    let (effects, mut created) = (session.connected.effects.count(), Vec::new());
    let done = create_all(session, create, &mut created).await;
    if done.is_err() && is_alone {
        created.retain(|index| session.state().index(*index).is_some());
        let drops: Vec<Change> = created.into_iter().map(Change::DropIndex).collect();
        if drops.is_empty() || propose_now(session, &drops).await.is_ok() {
            session.connected.effects.take_back_to(effects);
        }
    }
    end_alone(session, is_alone, done.map(|()| StatementResult::Command("CREATE INDEX".into())))
        .await
}

/// Creates the index and those of the table's partitions, and lists them in `created`.
async fn create_all(
    session: &mut SessionState,
    create: &CreateIndex,

    created: &mut Vec<Oid>,
) -> Result<(), Report> {
    create_one(session, create, created).await?;
    let state = session.state();
    let Some(index) = created.first().and_then(|oid| state.index(*oid)) else { return Ok(()) };
    let whole = state.table(index.table).filter(|table| table.is_declaratively_partitioned());
    let Some(whole) = whole.filter(|_| !create.table.is_only) else { return Ok(()) };
    let mode = lock_mode(session);
    for partition in locked_members(session, whole.oid, mode).await?.into_iter().skip(1) {
        // One that is there already becomes a part of it.
        if partition_indexes::has_all(&DdlContext::of(session), &partition, &whole, &index) {
            continue;
        }
        let schema = session
            .state()
            .schema(partition.schema)
            .map(|schema| schema.name.clone())
            .unwrap_or_default();
        let table = ObjectName::new([&schema, &partition.name]).into();
        let create = CreateIndex { name: None, table, ..create.clone() };
        create_one(session, &create, created).await?;
    }
    for index in created.iter().rev() {
        if session.state().index(*index).is_some_and(|it| it.state == IndexState::Building) {
            put_to_use(session, *index).await?;
        }
    }
    Ok(())
}

/// Only an online build lets others write.
fn lock_mode(session: &SessionState) -> LockMode {
    if session.schema_changes.is_none() { LockMode::ShareUpdateExclusive } else { LockMode::Share }
}

/// Locks the table and the index's name, which waits for a build of the same name. An index that
/// an interrupted build has left under that name is dropped: IF NOT EXISTS must not accept it.
async fn lock(
    session: &mut SessionState,
    table: &ObjectName,
    name: Option<&str>,
) -> Result<Oid, Report> {
    let table = DdlContext::of(session).table(table)?.ok_or_else(|| missing_relation(table))?;
    let mode = lock_mode(session);
    let table = locked_as(session, table.oid, mode).await?;
    let Some(name) = name else { return Ok(table.oid) };
    object_locks::lock(session, Resource::relation_name(table.schema, name), WRITES).await?;
    session.coordinator.await_committed_changes().await?;
    let state = session.state();
    let left = state
        .indexes_of(&table)
        .find(|index| index.name == name && index.state == IndexState::Building)
        .map(|index| index.oid);
    if let Some(left) = left {
        propose_now(session, &[Change::DropIndex(left)]).await?;
    }
    Ok(table.oid)
}

async fn create_one(
    session: &mut SessionState,
    create: &CreateIndex,

    created: &mut Vec<Oid>,
) -> Result<(), Report> {
    let given = create.name.as_ref().map(|name| name.name.clone());
    let locked = lock(session, &create.table.name, given.as_deref()).await?;
    for _ in 0..ATTEMPTS_MAX {
        let context = DdlContext::of(session);
        let table = context.table(&create.table.name)?.filter(|table| table.oid == locked);
        let table = table.ok_or_else(object_locks::outdated)?;
        refuse_in_use(session, &table, "CREATE INDEX")?;
        let schema_name =
            context.state.schema(table.schema).map(|s| s.name.clone()).unwrap_or_default();
        if let Some(name) = &given
            && context.state.relation_named(&schema_name, name).is_some()
        {
            let report = Report::new(
                SqlState::DUPLICATE_TABLE,
                format!("relation \"{name}\" already exists"),
            );
            if create.if_not_exists {
                session.notices.push(
                    report.with(|report| report.message = format!("{}, skipping", report.message)),
                );
                return Ok(());
            }
            return Err(report);
        }
        let partitions = storage_parameters::index_partitions_max(
            &context.state,
            &table,
            create.partitioning.as_ref(),
            &written_parameters(&create.options),
        )?;
        let mut ids = Ids::take(session, 4 + partitions).await?;
        let (index, map) = define(create, &context, &table, given.clone(), &mut ids)?;
        if index.unique {
            refuse_unique_index(&table, &index.columns)?;
        }
        temporary_keys::check_index(&context, &table, &index)?;
        let (oid, is_built) = (index.oid, index.state == IndexState::Ready);
        let warning = unused_warning(&index).filter(|_| created.is_empty());
        let mut changes = vec![Change::CreateIndex(index)];
        changes.extend(map.map(Change::PutPartitionMap));
        changes.push(Change::PutPartitionMap(with_next_epochs(&context.state, &table)?));
        if let Some(version) = propose(session, context.state.version(), &changes).await? {
            let command =
                if create.concurrently { "CREATE INDEX CONCURRENTLY" } else { "CREATE INDEX" };
            created.push(oid);
            session.notices.extend(warning);
            return if is_built {
                Ok(())
            } else if table.is_declaratively_partitioned() && !create.table.is_only {
                build_unused(session, version, oid, command).await
            } else {
                build(session, version, oid, command).await
            };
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
        if index.unique && table.is_declaratively_partitioned() {
            refuse_unique_index(&table, &index.columns)?;
        }
        let plain = Index {
            state: if index.has_entries() { IndexState::Building } else { IndexState::Ready },
            ..index
        };
        let index = with_tokens(&table, &plain).unwrap_or(plain);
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

fn define(
    create: &CreateIndex,

    context: &DdlContext,
    table: &Table,
    given: Option<String>,
    ids: &mut Ids,
) -> Result<(Index, Option<PartitionMap>), Report> {
    let (method, clause) = (access_method(create, context)?, create.partitioning.as_ref());
    let (columns, shown) =
        index_expression::elements(&create.elements, table, &context.settings, method.as_deref())?;
    if create.is_unique {
        index_expression::check_unique_classes(&columns, table)?;
    }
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
    let has_entries = Index::has_entries_by(method.as_deref());
    let include: Result<Vec<i16>, Report> =
        create.include.iter().map(|it| included_column(table, it)).collect();
    let shape = IndexShape { columns: &columns, unique: create.is_unique, has_entries };
    let placement = if calls_routines && has_entries {
        storage_parameters::function_index_placement(
            table,
            shape,
            clause,
            &written_parameters(&create.options),
        )?
    } else {
        storage_parameters::index_placement(
            table,
            context.state.partition_map(table.storage).as_deref(),
            shape,
            clause,
            &written_parameters(&create.options),
        )?
    };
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
        unique: create.is_unique,
        local: placement.local,
        maintenance: placement.maintenance,
        partitions: placement.partitions,
        clause: placement.clause.as_ref(),
        state: if has_entries { IndexState::Building } else { IndexState::Ready },
        options: written_parameters(&create.options),
        predicate,
        nulls_not_distinct: create.nulls_not_distinct,
        method,
        is_ordered: false,
    };
    let (index, map) = builder.index(table, draft)?;
    vector_index::check(table, &index)?;
    Ok((with_tokens(table, &index).unwrap_or(index), map))
}

/// The access method, if it is none but the usual one. Those whose indexes find no more than
/// ordinary ones do are taken for these; those that look into values are known
/// ([`Index::has_entries`]).
fn access_method(create: &CreateIndex, context: &DdlContext) -> Result<Option<String>, Report> {
    let Some(name) = create.method.clone() else { return Ok(None) };
    let refused = |what: &str| {
        Err(Report::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!("access method \"{name}\" does not support {what}"),
        ))
    };
    match name.as_str() {
        "btree" => return Ok(None),
        "hash" | "brin" | "gin" | "gist" | "spgist" => {}
        _ if let extension @ Some(_) = Extension::of_method(&name)
            && context.settings.types.extensions().has(extension) => {}
        _ => {
            return Err(Report::new(
                SqlState::UNDEFINED_OBJECT,
                format!("access method \"{name}\" does not exist"),
            ));
        }
    }
    if create.is_unique {
        return refused("unique indexes");
    }
    if !create.include.is_empty() && !matches!(name.as_str(), "gist" | "spgist") {
        return refused("included columns");
    }
    if matches!(name.as_str(), "hash" | "spgist" | "hnsw" | "ivfflat") && create.elements.len() > 1
    {
        return refused("multicolumn indexes");
    }
    if create.elements.iter().any(|c| c.is_descending.is_some()) {
        return refused("ASC/DESC options");
    }
    if create.elements.iter().any(|c| c.nulls_first.is_some()) {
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

/// A column of INCLUDE.
fn included_column(table: &Table, element: &IndexElement) -> Result<i16, Report> {
    let Some(name) = element.value.as_name() else {
        return Err(Report::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "expressions are not supported in included columns",
        ));
    };
    let options = [
        (element.collation.is_some(), "a collation"),
        (element.class.is_some(), "an operator class"),
        (element.is_descending.is_some(), "ASC/DESC options"),
        (element.nulls_first.is_some(), "NULLS FIRST/LAST options"),
    ];
    match options.iter().find(|(is_given, _)| *is_given) {
        Some((_, what)) => Err(Report::new(
            SqlState::INVALID_OBJECT_DEFINITION,
            format!("including column does not support {what}"),
        )),
        None => column_of(table, &name.name),
    }
}
