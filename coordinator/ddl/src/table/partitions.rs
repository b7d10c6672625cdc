//! Declarative partitions: CREATE TABLE … PARTITION OF, ATTACH PARTITION, DETACH PARTITION.
//!
//! A partition is a table that inherits from the partitioned one, with a bound, and with its own
//! copies of the parent's keys and indexes. A plain PARTITION BY HASH or RANGE creates a table that
//! stores its rows itself, in Partita's own partitions, until it gets its first partition.

use std::sync::Arc;

use catalog::objects::declarative_partitions::{PartitionBound, PartitionKey, PartitionStrategy};
use catalog::objects::{ForeignKey, Table, UniqueConstraint};
use catalog::state::changes::Change;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::SqlType;
use executor::inner_queries::rows_of;
use executor::session::SessionState;
use executor::session::definer::AsOwner;
use schema::counterparts::Counterparts;
use schema::names::generated_name;
use schema::partition_routing::Membership;
use schema::storage_parameters::Parameter;
use syntax::ast::{Expr, ObjectName, Select, Source};
use syntax::table::partition_clause;

use crate::change::ids::Ids;
use crate::change::proposal::{redefine, with_next_epochs};
use crate::change::table_locks::locked;
use crate::change::transaction::refuse_in_use;
use crate::definition::draft::{TableDraft, UniqueDraft};
use crate::definition::partition_key::{locale_orders, refuse_keys, refuse_unique_index};
use crate::definition::{like, partition_triggers};
use crate::index::create_index;
use crate::lookup::context::DdlContext;
use crate::lookup::relations::missing_relation;
use crate::table::add_key::add_unique;
use crate::table::alter_rows::has_row_where;
use crate::table::alteration::{Alteration, current};
use crate::table::partition_bounds::{bound, condition, has_row_now};
use crate::table::{alter_foreign_key, inherits};

/// The partitioned table of a new partition, locked, with nothing in the way of its having one.
pub(super) async fn prepare(session: &mut SessionState, table: Oid) -> Result<Arc<Table>, Report> {
    let table = locked(session, table).await?;
    refuse_in_use(session, &table, "CREATE TABLE .. PARTITION OF")?;
    let Some(key) = &table.partition_key else {
        return Err(Report::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!("\"{}\" is not partitioned", table.name),
        ));
    };
    let context = DdlContext::of(session);
    let mut key = key.clone();
    if context.state.children(table.oid).next().is_none() {
        key.orders = locale_orders(&table, &key, &context.settings)?;
        if key.strategy != PartitionStrategy::Range && !key.orders.is_empty() {
            // Version 0.1.0 would route the rows by their bytes.
            context.state.require_upgraded("a partition by a nondeterministic collation")?;
        }
    }
    let table = Arc::new(Table { partition_key: Some(key.clone()), ..Table::clone(&table) });
    if key.is_declaratively_partitioned {
        return Ok(table);
    }
    refuse_keys(&table, &PartitionKey { is_declaratively_partitioned: true, ..key })?;
    for index in context.state.indexes_of(&table).filter(|index| index.unique) {
        refuse_unique_index(&table, &index.columns)?;
    }
    if context.state.children(table.oid).next().is_some() {
        return Err(Report::unsupported("a partition of a table that others inherit from"));
    }
    if has_row_where(session, &table, true.into()).await? {
        let message = format!(
            "cannot give table \"{}\" a partition because it has rows of its own",
            table.name
        );
        return Err(Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .with_detail(
                "A table that is declared with PARTITION BY holds its rows itself until it has \
                 its first partition.",
            )
            .with_hint(
                "Move the rows to another table, create the partitions, and insert the rows again.",
            ));
    }
    Ok(table)
}

/// 42809 for a partition that lives longer than its table, or not as long.
pub(super) fn refuse_persistence(
    context: &DdlContext,
    parent: &Table,
    is_temporary: bool,
    verb: &str,
) -> Result<(), Report> {
    let of_session =
        context.state.schema(parent.schema).is_some_and(|schema| schema.owner.is_some());
    let word = |is_temporary| if is_temporary { "temporary" } else { "permanent" };
    if of_session == is_temporary {
        return Ok(());
    }
    let (own, other) = (word(is_temporary), word(of_session));
    let message = format!(
        "cannot {verb} a {own} relation as partition of {other} relation \"{}\"",
        parent.name
    );
    Err(Report::new(SqlState::WRONG_OBJECT_TYPE, message))
}

/// The changes of a partitioned table that gets another partition.
pub(super) fn mark_partitioned(context: &DdlContext, table: &Table) -> Result<Vec<Change>, Report> {
    let is_first = context.state.children(table.oid).next().is_none();
    let Some(key) = table.partition_key.clone().filter(|_| is_first) else {
        // Who has planned to write to the default partition plans again.
        let state = &context.state;
        let default = state
            .children(table.oid)
            .find(|other| other.partition_bound == Some(PartitionBound::Default));
        let members = default.into_iter().flat_map(|default| {
            std::iter::once(Arc::clone(default)).chain(state.descendants(default.oid))
        });
        return members
            .map(|member| with_next_epochs(state, &member).map(Change::PutPartitionMap))
            .collect();
    };
    let partitioned = Table {
        partition_key: Some(PartitionKey { is_declaratively_partitioned: true, ..key }),
        ..table.clone()
    };
    // As who has planned to write to the table itself.
    Ok(vec![
        Change::AlterTable(partitioned),
        Change::PutPartitionMap(with_next_epochs(&context.state, table)?),
    ])
}

/// The definition of a new partition: what the partitioned table has, and what is said beside.
pub(super) fn complete(
    own: TableDraft,
    name: &str,
    parent: &Arc<Table>,
    context: &DdlContext,
) -> Result<TableDraft, Report> {
    let mut draft =
        inherits::merge(own, name, std::slice::from_ref(parent), &mut Vec::new(), context)?;
    like::take_indexes(&mut draft, parent, context);
    Ok(draft)
}

/// The foreign keys of the partitioned table, for a new partition.
pub(super) fn foreign_keys(
    parent: &Table,
    partition: &Table,
    ids: &mut Ids,
) -> Result<Vec<ForeignKey>, Report> {
    let mut copies = partition.clone();
    for key in &parent.foreign_keys {
        let copy = copied_foreign_key(parent, key, &copies, ids.oid()?);
        copies.foreign_keys.push(copy);
    }
    Ok(copies.foreign_keys.split_off(partition.foreign_keys.len()))
}

/// The counterpart of a foreign key, for a partition that lacks one. It has the same name if that
/// is free.
fn copied_foreign_key(whole: &Table, key: &ForeignKey, partition: &Table, oid: Oid) -> ForeignKey {
    let names = |attnums: &[i16]| -> Vec<&str> {
        attnums.iter().filter_map(|attnum| Some(whole.column(*attnum)?.name.as_str())).collect()
    };
    let own = |attnums: &[i16]| -> Vec<i16> {
        names(attnums)
            .iter()
            .filter_map(|name| Some(partition.column_named(name)?.attnum))
            .collect()
    };
    let columns = names(&key.columns).join("_");
    let labels = std::iter::once("fkey".to_owned()).chain((1..).map(|at| format!("fkey{at}")));
    let others = labels.map(|label| generated_name(&partition.name, &columns, &label));
    let is_free = |name: &String| partition.constraint_names().all(|taken| taken != name);
    ForeignKey {
        oid,
        name: std::iter::once(key.name.clone()).chain(others).find(is_free).unwrap_or_default(),
        columns: own(&key.columns),
        set_columns: own(&key.set_columns),
        ..key.clone()
    }
}

/// ALTER TABLE … ATTACH PARTITION.
pub(super) async fn attach(
    alteration: &mut Alteration,
    session: &mut SessionState,
    partition: &ObjectName,
    tree: Option<&partition_clause::PartitionBound>,
) -> Result<(), Report> {
    let parent = prepare(session, alteration.named).await?;
    let found = DdlContext::of(session).table(partition)?;
    let found = found.ok_or_else(|| missing_relation(partition))?;
    let members = alteration.open_tree(session, found.oid).await?;
    let (context, table) = (DdlContext::of(session), &members[0]);
    refuse_unfit(&context, &parent, table)?;
    let bound = bound(session, &parent, &table.name, tree).await?;
    // Its columns and checks must fit before anything is built over them.
    inherits::inherit(&mut Table::clone(table), &parent, &context.settings)?;
    for member in &members {
        add_keys(session, &parent, member.oid, |_| Some(Vec::new())).await?;
        Box::pin(create_index::add_missing(session, &parent, member.oid)).await?;
        add_foreign_keys(alteration, session, &parent, member.oid).await?;
    }
    if has_row_outside(session, &parent, table, &bound).await? {
        let message =
            format!("partition constraint of relation \"{}\" is violated by some row", table.name);
        return Err(Report::new(SqlState::CHECK_VIOLATION, message));
    }
    redefine(session, table.oid, |table, context| {
        inherits::inherit(table, &parent, &context.settings)?;
        // A partition has nothing of its own.
        let columns = table.columns.iter_mut().map(|column| &mut column.inheritance);
        let inherited = columns
            .chain(table.checks.iter_mut().map(|check| &mut check.inheritance))
            .filter(|i| i.is_inherited());
        inherited.for_each(|inheritance| inheritance.is_inherited_only = true);
        table.partition_bound = Some(bound.clone());
        mark_partitioned(context, &parent)
    })
    .await?;
    partition_triggers::spread(session, table.oid, None).await
}

/// Gives a table the counterparts that it lacks of a partitioned table's keys. `wanted` returns the
/// parameters of the new index, or `None` to leave a key out.
pub(super) async fn add_keys(
    session: &mut SessionState,
    whole: &Arc<Table>,
    table: Oid,
    wanted: impl Fn(&UniqueConstraint) -> Option<Vec<Parameter>>,
) -> Result<(), Report> {
    let (context, table) = (DdlContext::of(session), current(session, table)?);
    for (key, own) in Counterparts::new(&context.state, whole, &table).keys() {
        if own.is_none()
            && let Some(parameters) = wanted(key)
        {
            let copy = UniqueDraft { parameters, ..like::copied_key(&context, whole, key) };
            Box::pin(add_unique(session, table.oid, copy)).await?;
        }
    }
    Ok(())
}

/// Gives a table the counterparts that it lacks of a partitioned table's foreign keys.
pub(super) async fn add_foreign_keys(
    alteration: &mut Alteration,
    session: &mut SessionState,
    whole: &Table,
    table: Oid,
) -> Result<(), Report> {
    let (state, found) = (session.state(), current(session, table)?);
    for (key, own) in Counterparts::new(&state, whole, &found).foreign_keys() {
        if own.is_none() {
            let oid = Ids::take(session, 1).await?.oid()?;
            let copy = copied_foreign_key(whole, key, &*current(session, table)?, oid);
            Box::pin(alter_foreign_key::put(alteration, session, table, copy)).await?;
        }
    }
    Ok(())
}

/// Whether a table has a row that does not belong into a partition with that bound, or into one
/// that the partitioned table is in.
async fn has_row_outside(
    session: &mut SessionState,
    parent: &Arc<Table>,
    table: &Table,
    bound: &PartitionBound,
) -> Result<bool, Report> {
    let context = DdlContext::of(session);
    let mut outside = Vec::new();
    let mut has_hash = false;
    let (mut whole, mut of_part) = (Arc::clone(parent), Some(bound.clone()));
    while let Some(bound) = of_part {
        match (&bound, condition(&whole, &bound)) {
            (_, Some(condition)) => outside.push(!condition),
            (PartitionBound::Default, None) => {
                for other in
                    context.state.children(whole.oid).filter_map(|it| it.partition_bound.as_ref())
                {
                    outside.extend(condition(&whole, other));
                }
            }
            (_, None) => has_hash = true,
        }
        let Some(next) = whole
            .parents
            .first()
            .filter(|_| whole.partition_bound.is_some())
            .and_then(|next| context.state.table(*next))
        else {
            break;
        };
        (of_part, whole) = (whole.partition_bound.clone(), next);
    }

    if has_row_now(session, table, Expr::any(outside)).await? {
        return Ok(true);
    }
    if !has_hash {
        return Ok(false);
    }
    // No SQL condition can express it.
    let membership = Membership::under(&context.state, table, Arc::clone(parent), bound.clone());
    let types: Vec<SqlType> = table.visible_columns().map(|column| column.ty).collect();
    // Row security must hide no row from the validation.
    let session = &mut *AsOwner::of(session, table.oid)?;
    let snapshot = session.transaction.exchange_snapshot(None);
    let all = Select::of([Expr::star(None)]).reading(Source::table(ObjectName::of_oid(table.oid)));
    let rows = rows_of(session, all.into(), &types).await;
    session.transaction.exchange_snapshot(snapshot);
    for row in rows? {
        if !membership.holds(&row)? {
            return Ok(true);
        }
    }
    Ok(false)
}

fn refuse_unfit(context: &DdlContext, parent: &Table, table: &Table) -> Result<(), Report> {
    let wrong = |message: String| Err(Report::new(SqlState::WRONG_OBJECT_TYPE, message));
    if table.materialized.is_some() {
        let name = &table.name;
        let message =
            format!("ALTER action ATTACH PARTITION cannot be performed on relation \"{name}\"");
        return Err(Report::new(SqlState::WRONG_OBJECT_TYPE, message)
            .with_detail("This operation is not supported for materialized views."));
    }
    if table.partition_bound.is_some() {
        return wrong(format!("\"{}\" is already a partition", table.name));
    }
    if table.of_type.is_some() {
        return wrong("cannot attach a typed table as partition".to_owned());
    }
    if !table.parents.is_empty() {
        return wrong("cannot attach inheritance child as partition".to_owned());
    }
    if !table.is_declaratively_partitioned() && context.state.children(table.oid).next().is_some() {
        return wrong("cannot attach inheritance parent as partition".to_owned());
    }
    inherits::refuse_circle(context, table, parent)?;
    let is_temporary =
        context.state.schema(table.schema).is_some_and(|schema| schema.owner.is_some());
    refuse_persistence(context, parent, is_temporary, "attach")?;
    if let Some(column) =
        table.visible_columns().find(|column| parent.column_named(&column.name).is_none())
    {
        let message = format!(
            "table \"{}\" contains column \"{}\" not found in parent \"{}\"",
            table.name, column.name, parent.name
        );
        return Err(Report::new(SqlState::DATATYPE_MISMATCH, message)
            .with_detail("The new partition may contain only the columns present in parent."));
    }
    Ok(())
}

/// ALTER TABLE … DETACH PARTITION.
pub(super) async fn detach(
    session: &mut SessionState,
    parent: Oid,
    partition: &ObjectName,
    finalize: bool,
) -> Result<(), Report> {
    let parent = locked(session, parent).await?;
    let context = DdlContext::of(session);
    if !parent.is_declaratively_partitioned() {
        return Err(Report::new(
            SqlState::INVALID_OBJECT_DEFINITION,
            format!("table \"{}\" is not partitioned", parent.name),
        ));
    }
    let found = context.table(partition)?.ok_or_else(|| missing_relation(partition))?;
    let table = locked(session, found.oid).await?;
    if !table.parents.contains(&parent.oid) {
        let message = format!(
            "relation \"{}\" is not a partition of relation \"{}\"",
            table.name, parent.name
        );
        return Err(Report::new(SqlState::UNDEFINED_TABLE, message));
    }
    if finalize {
        // CONCURRENTLY leaves nothing to be done.
        let message = format!("cannot complete detaching partition \"{}\"", table.name);
        return Err(Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .with_detail("There's no pending concurrent detach."));
    }
    // Writers and the checks of foreign keys lock only the partitions that hold rows.
    let mut parents = vec![table.oid];
    while let Some(oid) = parents.pop() {
        let children: Vec<Oid> = session.state().children(oid).map(|child| child.oid).collect();
        for child in children {
            parents.push(locked(session, child).await?.oid);
        }
    }
    redefine(session, table.oid, |table, context| {
        inherits::leave(table, &parent)?;
        table.partition_bound = None;
        table.hints.count_unnoted_change();
        // A snapshot from before has the partition's rows in the table
        // ([`batch::access::table_tree`]).
        Ok(vec![Change::PutPartitionMap(with_next_epochs(&context.state, &parent)?)])
    })
    .await?;
    for (whole, child) in context.state.referencing_rows_of(&parent) {
        for key in child.foreign_keys.iter().filter(|it| it.referenced == whole && !it.not_enforced)
        {
            Box::pin(alter_foreign_key::refuse_references(session, (child, key), &table)).await?;
        }
    }
    partition_triggers::spread(session, table.oid, None).await
}
