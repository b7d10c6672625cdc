//! Names for what a correlated subquery becomes joined by.
//!
//! DataFusion gives the subquery one alias when it turns it into a join, and looks for the inner
//! columns of the correlated conditions under that alias, by name alone: of
//! `t.a = i.a AND u.a = i.a` both sides would mean `t.a`. Where such a name means two columns, the
//! conditions read copies with names of their own.

use std::collections::BTreeSet;
use std::sync::Arc;

use datafusion::common::Column;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Expr, Filter, LogicalPlan, Projection, Subquery};

/// The subquery, with columns of correlated conditions that can be distinguished by their names.
/// `fresh` gives a prefix that no other name has.
pub(crate) fn distinguish(subquery: Subquery, fresh: impl FnOnce() -> String) -> Result<Subquery> {
    let mut columns: BTreeSet<Column> = subquery.subquery.schema().columns().into_iter().collect();
    for_each_correlated(&subquery.subquery, &mut |condition| {
        columns.extend(condition.column_refs().into_iter().cloned())
    })?;
    let names: BTreeSet<&str> = columns.iter().map(|column| column.name.as_str()).collect();
    if names.len() == columns.len() {
        return Ok(subquery);
    }
    let prefix = fresh();
    let renamed = Arc::unwrap_or_clone(subquery.subquery).transform_up(|node| match node {
        LogicalPlan::Filter(filter) if filter.predicate.contains_outer() => {
            Ok(Transformed::yes(with_copies(filter, &prefix)?))
        }
        other => Ok(Transformed::no(other)),
    })?;
    Ok(Subquery { subquery: Arc::new(renamed.data), ..subquery })
}

fn for_each_correlated(plan: &LogicalPlan, found: &mut dyn FnMut(&Expr)) -> Result<()> {
    plan.apply(|node| {
        if let LogicalPlan::Filter(filter) = node {
            let conditions = split_conjunction(&filter.predicate);
            conditions
                .into_iter()
                .filter(|condition| condition.contains_outer())
                .for_each(&mut *found);
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(())
}

/// The filter over copies of the columns that it reads, without them in what it gives.
fn with_copies(filter: Filter, prefix: &str) -> Result<LogicalPlan> {
    let columns = filter.input.schema().columns();
    let position = |column: &Column| columns.iter().position(|other| other == column);
    let copy = |at: usize| format!("{prefix}_{at}");
    let read: BTreeSet<usize> =
        filter.predicate.column_refs().into_iter().filter_map(position).collect();
    let own = columns.iter().cloned().map(Expr::Column);
    let copies = read.iter().map(|at| Expr::Column(columns[*at].clone()).alias(copy(*at)));
    let input = Projection::try_new(own.chain(copies).collect(), filter.input)?;
    let predicate = filter.predicate.transform(|part| match &part {
        Expr::Column(column) => match position(column) {
            Some(at) => Ok(Transformed::yes(Expr::Column(Column::new_unqualified(copy(at))))),
            None => Ok(Transformed::no(part)),
        },
        _ => Ok(Transformed::no(part)),
    })?;
    let filtered = Filter::try_new(predicate.data, Arc::new(LogicalPlan::Projection(input)))?;
    let given = columns.into_iter().map(Expr::Column).collect();
    Ok(LogicalPlan::Projection(Projection::try_new(
        given,
        Arc::new(LogicalPlan::Filter(filtered)),
    )?))
}
