//! Repartitioning of an existing table: PARTITION BY, and SET of `partitions`,
//! `colocate_with` or a policy.
//!
//! A policy is only noted. All else makes the rows again: through a [mirror](super::mirror) while
//! others go on, or inside a transaction block by a [rewrite](super::rewrite), for which writers
//! wait. Unique keys that the new partitions cannot check by themselves get global indexes.

pub(crate) mod rearrange;
pub(crate) mod salting;
pub(crate) mod split_merge;

use std::sync::Arc;

use catalog::objects::{
    Enforcement, Index, IndexColumn, IndexScope, IndexState, Maintenance, PartitionMap,
    PartitionMethod, PartitionPolicy, Partitioning, Table,
};
use catalog::placement;
use catalog::state::changes::Change;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use executor::result::StatementResult;
use executor::session::SessionState;
use futures::future::BoxFuture;
use partition::hash::buckets_for;
use rpc::worker_api::LockMode;
use schema::storage_parameters::{
    COLOCATE_WITH, COLOCATION_GROUP, IndexShape, OF_POLICIES, OF_TABLES, PARTITIONS, POLICY,
    Parameter, SCOPE, SWITCHES, colocation, value,
};
use syntax::table::partition_clause::{Method, PartitionClause};

use crate::change::ids::Ids;
use crate::change::proposal::{propose_now, redefine};
use crate::change::table_locks::locked_in;
use crate::change::transaction::{end_alone, refuse_new_keys};
use crate::definition::index_builder::IndexDraft;
use crate::definition::partition_policy::{self, can_be_set};
use crate::definition::split_points::{hash_lowers, partition_columns, range_lowers};
use crate::definition::storage_parameters::partition_options;
use crate::definition::switches;
use crate::definition::table_builder::{PartitionOptions, TableBuilder, key_schema, sorted};
use crate::dependency::temporary_keys;
use crate::index::build::require_valid;
use crate::lookup::context::DdlContext;
use crate::table::mirror;
use crate::table::rewrite::{Rewrite, rewrite_into};

/// SET or RESET of parameters as they are parsed.
pub(crate) type Options = [syntax::table::action::ChangedOption];

/// Those that are set.
pub(crate) fn parameters(options: &Options) -> Vec<Parameter> {
    options.iter().filter_map(|(name, value)| Some((name.clone(), value.clone()?))).collect()
}

/// The parameters of a relation with those of its policy set or reset, and the policy that they
/// give. A new policy takes the old one's parameter away.
fn with_policy(
    before: &[Parameter],
    options: &Options,
) -> Result<(Vec<Parameter>, Option<PartitionPolicy>), Report> {
    let mut set = parameters(options);
    set.retain(|(name, _)| OF_POLICIES.contains(&name.as_str()));
    let is_other = value(&set, POLICY).is_some_and(|policy| Some(policy) != value(before, POLICY));
    let goes = |name: &String| {
        OF_POLICIES.contains(&name.as_str())
            && (is_other || options.iter().any(|(given, _)| given == name))
    };
    let after: Vec<Parameter> =
        before.iter().filter(|(name, _)| !goes(name)).cloned().chain(set).collect();
    partition_policy::given(&after).map(|policy| (after, policy))
}

/// Whether setting these options moves rows.
pub(crate) fn moves_rows(options: &Options) -> bool {
    parameters(options)
        .iter()
        .any(|(name, _)| can_be_set(name) && !OF_POLICIES.contains(&name.as_str()))
}

/// Sets or resets the switches among some options.
fn set_switches(table: &mut Table, options: &Options) {
    let is_switch = |name: &String| SWITCHES.contains(&name.as_str());
    table
        .options
        .retain(|(name, _)| !(is_switch(name) && options.iter().any(|(given, _)| given == name)));
    table.options.extend(parameters(options).into_iter().filter(|(name, _)| is_switch(name)));
}

/// Carries out the switches, and those of the options that [`can_be_set`] names. The table is
/// locked.
pub(crate) async fn set(
    session: &mut SessionState,
    table: &Table,
    options: &Options,
) -> Result<(), Report> {
    if moves_rows(options) {
        return repartition(session, table, None, options).await;
    }
    if !options
        .iter()
        .map(|(name, _)| name)
        .any(|name| OF_POLICIES.contains(&name.as_str()) || SWITCHES.contains(&name.as_str()))
    {
        return Ok(());
    }
    refuse_declarative(table)?;
    redefine(session, table.oid, |table, context| {
        let (with_policy, policy) = with_policy(&table.options, options)?;
        (table.options, table.partitioning.policy) =
            (with_policy, policy.unwrap_or(table.partitioning.policy));
        set_switches(table, options);
        switches::settle(
            table,
            context.state.partition_map(table.storage).map_or(1, |map| map.partitions.len()),
        )?;
        Ok(Vec::new())
    })
    .await
}

/// The same for the policy of a global index.
pub(crate) async fn set_of_index(
    session: &SessionState,
    index: &Index,
    options: &Options,
) -> Result<(), Report> {
    let mut index = index.clone();
    let IndexScope::Global { partitioning, .. } = &mut index.scope else {
        return Err(Report::new(
            SqlState::INVALID_TABLE_DEFINITION,
            "a local index has the partitions of its table",
        ));
    };
    let (options, policy) = with_policy(&index.options, options)?;
    (index.options, partitioning.policy) = (options, policy.unwrap_or(partitioning.policy));
    propose_now(session, &[Change::AlterIndex(index)]).await
}

/// PARTITION BY. The table is locked.
pub(crate) async fn partition_by(
    session: &mut SessionState,
    table: &Table,
    clause: &PartitionClause,
    options: &Options,
) -> Result<(), Report> {
    repartition(session, table, Some(clause), options).await
}

/// Hashes a table for a plan, in a session that has no transaction, unless it has changed its
/// partitioning since `seen`. Its partitions go on splitting as they grow.
pub fn hash_table<'a>(
    session: &'a mut SessionState,
    seen: &'a Table,
    partitions: u32,
) -> BoxFuture<'a, Result<(), Report>> {
    Box::pin(async move {
        let option = |name: &str, value: String| (name.to_owned(), Some(value));
        let options =
            [option(PARTITIONS, partitions.to_string()), option(POLICY, "dynamic".to_owned())];
        let is_alone = session.open_block(true);
        let done = match locked_in(session, seen.oid, LockMode::ShareUpdateExclusive).await {
            Ok(Some(table)) if table.storage == seen.storage => {
                Box::pin(repartition(session, &table, None, &options)).await
            }
            locked => locked.map(drop),
        };
        end_alone(session, is_alone, done.map(|()| StatementResult::Empty)).await.map(drop)
    })
}

fn refuse_declarative(table: &Table) -> Result<(), Report> {
    let refused = || {
        Report::unsupported(
            "changing the partitioning of a table that has tables as its partitions",
        )
    };
    if table.is_declaratively_partitioned() {
        Err(refused().with_hint("Change its partitions."))
    } else {
        Ok(())
    }
}

/// Without a clause the table keeps its partition columns, or takes those that a partner needs.
async fn repartition(
    session: &mut SessionState,
    old: &Table,
    clause: Option<&PartitionClause>,
    options: &Options,
) -> Result<(), Report> {
    refuse_declarative(old)?;
    refuse_new_keys(session, old)?;
    let mut given = parameters(options);
    given.retain(|(name, _)| {
        !SWITCHES.contains(&name.as_str()) && (clause.is_some() || can_be_set(name))
    });
    let context = DdlContext::of(session);
    let hashed = PartitionClause::plain(Method::Hash, vec![String::new()]);
    let wish = partition_options(
        &given,
        clause.or(value(&given, COLOCATE_WITH).is_none().then_some(&hashed)),
        &context,
    )?;
    let (partitioning, template) = layout(session, &context, old, (clause, &wish)).await?;
    let mut table = Table { partitioning, partition_key: None, ..old.clone() };
    table.options.retain(|(name, _)| !OF_TABLES.contains(&name.as_str()));
    table.options.extend(given.iter().filter(|(name, _)| name != COLOCATE_WITH).cloned());
    // A link to a table that leads back here would be a cycle.
    let partner =
        wish.colocate_with.as_ref().map(|partner| colocation::root(&context.state, partner));
    table.colocated_with = partner
        .filter(|root| *root != old.oid)
        .or(old.colocated_with.filter(|_| partner.is_some()));
    if let Some(group) =
        wish.colocate_with.as_ref().and_then(|partner| value(&partner.options, COLOCATION_GROUP))
    {
        table.options.push((COLOCATION_GROUP.to_owned(), group.to_owned()));
    }
    temporary_keys::check_table(&context, &table)?;
    set_switches(&mut table, options);
    switches::settle(&mut table, template.partitions.len())?;
    carry_out(session, old, table, &template, session.connected.pid).await
}

/// Gives a locked table a new definition with another key, and the partitions of `template`.
/// `caller` is the session that waits for it.
pub(super) async fn carry_out(
    session: &mut SessionState,
    old: &Table,
    mut table: Table,
    template: &PartitionMap,
    caller: i32,
) -> Result<(), Report> {
    // The copy of an index is valid, and a mirror looks for no duplicates.
    let state = session.state();
    state.indexes_of(old).filter(|index| index.unique).try_for_each(|it| require_valid(it))?;
    let changes =
        global_indexes(session, &DdlContext::of(session), old, &mut table, template).await?;
    let rewrite = rewrite_to(table);
    if session.schema_changes.is_none() {
        return Box::pin(mirror::repartition(session, &changes, rewrite, template, caller)).await;
    }
    if !changes.is_empty() {
        propose_now(session, &changes).await?;
    }
    let plan = |_: &Arc<_>, now: &Table| {
        Ok(Rewrite { table: Table { indexes: now.indexes.clone(), ..rewrite.table }, ..rewrite })
    };
    rewrite_into(session, old.oid, Some(template), plan).await.map(drop)
}

/// The same rows under a definition with another key.
fn rewrite_to(mut table: Table) -> Rewrite {
    let dropped = Vec::from_iter(spare_index(&mut table));
    let (values, fresh, more) = Default::default();
    Rewrite { table, values, fresh, dropped, more, source: None }
}

/// Lets the table's own key enforce a constraint again that an earlier change has given an index;
/// returns that index.
fn spare_index(table: &mut Table) -> Option<Oid> {
    let key_columns = sorted(&table.partitioning.key_columns);
    let key = table.uniques.iter_mut().find(|key| {
        key.enforced_by == Enforcement::Index(key.oid) && sorted(&key.columns) == key_columns
    })?;
    key.enforced_by = Enforcement::TableKey;
    Some(key.oid)
}

/// The new partitioning, and a map with its bounds and groups.
async fn layout(
    session: &SessionState,
    context: &DdlContext,
    old: &Table,
    (clause, wish): (Option<&PartitionClause>, &PartitionOptions<'_>),
) -> Result<(Partitioning, PartitionMap), Report> {
    let theirs = wish.colocate_with.as_ref().map(|partner| &partner.partitioning);
    let columns = match (clause, theirs) {
        (Some(clause), _) => partition_columns(&old.columns, &clause.columns)?,
        (None, Some(theirs)) => {
            old.partitioning.key_columns.iter().copied().take(theirs.columns.len()).collect()
        }
        (None, None) => old.partitioning.columns.clone(),
    };
    refuse_repeated_column(old, &columns)?;
    let key_columns = key_columns(old, &columns);
    let is_range = clause
        .map_or(theirs.is_some_and(|theirs| theirs.method == PartitionMethod::Range), |clause| {
            clause.method == Method::Range
        });
    let count = wish.partitions.unwrap_or(1);
    let buckets =
        theirs.map(|theirs| theirs.key.hash_buckets).or(wish.buckets).unwrap_or(buckets_for(count));
    let key =
        key_schema(&old.columns, &key_columns, if is_range { 0 } else { columns.len() }, buckets)?;
    let method = if is_range { PartitionMethod::Range } else { PartitionMethod::Hash };
    let policy =
        wish.policy.or(theirs.map(|theirs| theirs.policy)).unwrap_or(PartitionPolicy::Fixed);
    let partitioning = Partitioning { method, policy, columns, key_columns, key };
    if let Some(partner) = &wish.colocate_with {
        return colocated(context, old, partner, &partitioning).map(|map| (partitioning, map));
    }
    let names: Vec<String> = partitioning
        .key_columns
        .iter()
        .filter_map(|attnum| Some(old.column(*attnum)?.name.clone()))
        .collect();
    let splits = clause.map_or(&[][..], |clause| &clause.splits);
    if splits.iter().any(|values| values.len() > partitioning.columns.len()) {
        return Err(Report::new(
            SqlState::INVALID_TABLE_DEFINITION,
            "a split has more values than there are partition columns",
        ));
    }
    let lowers = if is_range {
        range_lowers(&partitioning.key, &names, splits, &context.state, &context.settings)?
    } else {
        hash_lowers(count)
    };
    let first = Ids::take(session, lowers.len()).await?.run(lowers.len())?;
    let home = context.state.placement_of(old);
    Ok((partitioning, placement::place(&context.state, home, old.storage, &lowers, first)?))
}

/// Partition columns, followed by the others that identify a row of the table.
fn key_columns(table: &Table, columns: &[i16]) -> Vec<i16> {
    let own = &table.partitioning.key_columns;
    let by_key = table
        .uniques
        .iter()
        .find(|unique| unique.enforced_by == Enforcement::TableKey)
        .or(table.primary_key());
    let row_id = own.iter().find(|attnum| table.column(**attnum).is_some_and(|it| it.hidden));
    let identity = row_id
        .map_or_else(|| by_key.map_or(own, |key| &key.columns).as_slice(), std::slice::from_ref);
    columns.iter().chain(identity.iter().filter(|it| !columns.contains(it))).copied().collect()
}

fn refuse_repeated_column(old: &Table, columns: &[i16]) -> Result<(), Report> {
    if let Some(twice) = columns
        .iter()
        .enumerate()
        .find(|(at, attnum)| columns[..*at].contains(attnum))
        .and_then(|(_, a)| old.column(*a))
    {
        return Err(Report::new(
            SqlState::DUPLICATE_COLUMN,
            format!("column \"{}\" appears more than once in partition key", twice.name),
        ));
    }
    Ok(())
}

fn colocated(
    context: &DdlContext,
    table: &Table,
    partner: &Table,
    own: &Partitioning,
) -> Result<PartitionMap, Report> {
    let types = |partitioning: &Partitioning| {
        partitioning
            .key
            .columns
            .iter()
            .take(partitioning.columns.len())
            .map(|c| c.ty.without_typmod())
            .collect::<Vec<_>>()
    };
    let is_alike = own.method == partner.partitioning.method
        && types(own) == types(&partner.partitioning)
        && partner.oid != table.oid;
    let map =
        context.state.partition_map(partner.storage).filter(|_| is_alike).ok_or_else(|| {
            Report::new(
                SqlState::INVALID_TABLE_DEFINITION,
                format!("cannot colocate \"{}\" with \"{}\"", table.name, partner.name),
            )
            .with_detail(
                "Colocated tables are partitioned by the same method and by columns of the same \
                 types.",
            )
            .with_hint("Name the columns with PARTITION BY.")
        })?;
    Ok(PartitionMap::clone(&map))
}

/// The changes that give the old table an empty global index for each unique key that `new` cannot
/// check in one partition of `map`, which are noted in `new`.
pub(super) async fn global_indexes(
    session: &SessionState,
    context: &DdlContext,
    old: &Table,
    new: &mut Table,
    map: &PartitionMap,
) -> Result<Vec<Change>, Report> {
    let partitions = map.partitions.len();
    let must_be_global = |index: &&Arc<Index>| {
        let shape = IndexShape {
            columns: &index.columns,
            unique: old.has_key_in(index),
            has_entries: index.has_entries(),
        };
        index.scope == IndexScope::Local && !shape.can_be_local(new, Some(map))
    };
    let rescoped: Vec<&Arc<Index>> = context.state.indexes_of(old).filter(must_be_global).collect();
    let mut ids = Ids::take(session, (rescoped.len() + 1) * (partitions + 2)).await?;
    let mut builder = TableBuilder::of(context, old, &mut ids);
    let draft = |name: &str, columns: Vec<IndexColumn>| IndexDraft {
        name: name.to_owned(),
        columns,
        include: Vec::new(),
        unique: true,
        local: false,
        maintenance: Maintenance::Sync,
        partitions: u32::try_from(partitions).ok(),
        clause: None,
        state: IndexState::Building,
        options: Vec::new(),
        predicate: None,
        nulls_not_distinct: false,
        method: None,
        is_ordered: false,
    };
    let mut changes = Vec::new();
    for index in rescoped {
        let (Index { storage, scope, state, columns, key, .. }, map) =
            builder.index(old, draft(&index.name, index.columns.clone()))?;
        let options = index.options.iter().filter(|(name, _)| name != SCOPE).cloned().collect();
        changes.push(Change::AlterIndex(Index {
            storage,
            scope,
            state,
            columns,
            key,
            options,
            ..Index::clone(index)
        }));
        changes.extend(map.map(Change::PutPartitionMap));
    }
    let key_columns = sorted(&new.partitioning.key_columns);
    if let Some(key) = new
        .uniques
        .iter_mut()
        .find(|key| key.enforced_by == Enforcement::TableKey && sorted(&key.columns) != key_columns)
    {
        let columns = key.columns.iter().copied().map(IndexColumn::plain).collect();
        // The constraint keeps its list, for the day when the table's key enforces it again.
        let include = key.include.clone();
        let (index, map) =
            builder.index(old, IndexDraft { include, ..draft(&key.name, columns) })?;
        // Foreign keys name it by the oid that its index has had in pg_class.
        key.enforced_by = Enforcement::Index(key.oid);
        changes.push(Change::CreateIndex(Index { oid: key.oid, ..index }));
        changes.extend(map.map(Change::PutPartitionMap));
    }
    Ok(changes)
}
