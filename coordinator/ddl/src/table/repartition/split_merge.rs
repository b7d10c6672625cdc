//! SPLIT AT VALUES and MERGE AT VALUES, of a table or a global index that is partitioned by range.
//! Each makes a plan, and waits for it.

use catalog::objects::PartitionMethod;
use catalog::objects::rebalancing::PlanState;
use catalog::rebalance::planning;
use common::error::Report;
use common::ids::RelationId;
use common::sqlstate::SqlState;
use executor::session::SessionState;
use schema::names::split_name;
use syntax::ast::Expr;
use syntax::table::action::AlterTable;

use crate::definition::split_points::range_lowers;
use crate::lookup::context::DdlContext;

/// Runs one; the session holds nothing, and owns the relation.
pub(crate) async fn execute(
    session: &SessionState,
    alter: &AlterTable,
    splits: bool,
    bounds: &[Vec<Expr>],
) -> Result<(), Report> {
    let coordinator = &session.coordinator;
    let state = coordinator.state_for_plans().await?;
    let (context, name) = (DdlContext::of(session), split_name(&alter.name)?.1);
    let Some(relation) = find(&context, alter)? else {
        return if alter.if_exists { Ok(()) } else { Err(context.missing(&alter.name)) };
    };
    let table =
        state.table_of_storage(relation).filter(|table| !table.is_declaratively_partitioned());
    let partitioning = state
        .partitioned(relation)
        .map(|(_, partitioning)| partitioning)
        .filter(|layout| layout.method == PartitionMethod::Range);
    let (Some(table), Some(partitioning), Some(map)) =
        (table, partitioning, state.partition_map(relation))
    else {
        let report = Report::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!("\"{name}\" is not split by ranges of values"),
        );
        return Err(report.with_hint("Use partita.split_partition or partita.merge_partitions."));
    };
    if splits && bounds.iter().any(|values| values.len() > partitioning.columns.len()) {
        return Err(Report::new(
            SqlState::INVALID_TABLE_DEFINITION,
            "a split has more values than there are partition columns",
        ));
    }
    let column_name =
        |attnum: &i16| table.column(*attnum).map(|column| column.name.clone()).unwrap_or_default();
    let names: Vec<String> = partitioning.key_columns.iter().map(column_name).collect();
    let keys = range_lowers(&partitioning.key, &names, bounds, &context.state, &context.settings)?
        .split_off(1);
    let is_bound =
        |key: &_| map.partitions.binary_search_by(|partition| partition.lower.cmp(key)).is_ok();
    if let Some((values, _)) = bounds.iter().zip(&keys).find(|(_, key)| !splits && !is_bound(key)) {
        let values: Vec<String> = values.iter().map(Expr::to_string).collect();
        return Err(Report::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("\"{name}\" is not split at ({})", values.join(", ")),
        ));
    }
    for key in keys.iter().filter(|_| !splits) {
        planning::require_mergeable(&map, map.partitions.partition_point(|it| it.lower < key))?;
    }
    let draft = if splits {
        planning::split_at(&state, relation, keys)
    } else {
        planning::merge_at(&state, relation, keys)
    };
    session.connected.effects.note();
    coordinator.wait_plan(coordinator.submit_plan(&draft, PlanState::Running).await?).await
}

fn find(context: &DdlContext, alter: &AlterTable) -> Result<Option<RelationId>, Report> {
    let table = context.table(&alter.name)?.map(|table| table.storage);
    Ok(table.or(context.index(&alter.name)?.map(|index| index.storage)))
}
