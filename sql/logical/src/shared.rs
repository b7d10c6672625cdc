//! Queries without outer references that run once in a statement, however often they are read: WITH
//! queries, and the subqueries of a plan that runs for each written row.
//!
//! A [`Relation::Shared`] is a leaf of the query that reads it. So no condition moves into the
//! shared query, and a chain of queries that each read the one before twice stays linear in size.

use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{Expr, ExprSchemable};

use crate::relation::{Compound, Item, Query, Relation};
use crate::slots::{Slot, Slots};

/// The aggregates whose result does not depend on the order of their rows, unless they add floats.
const EXACT_AGGREGATES: [&str; 8] =
    ["count", "sum", "avg", "min", "max", "bool_and", "bool_or", "grouping"];

/// See the module.
#[derive(Debug)]
pub struct SharedQuery {
    /// A slot without a value, which identifies it in all plans of the statement.
    pub id: Slot,
    /// It has at least one output.
    pub query: Query,
    /// Each reader would compute the same rows by itself, and the user has not asked otherwise.
    pub may_inline: bool,
    /// Its readers inherit the order of its rows.
    pub is_sorted: bool,
    /// Several plans of the statement may read it.
    pub spans_plans: bool,
}

impl Query {
    /// Whether two runs on one snapshot are known to give the same rows, without any effect.
    pub fn is_deterministic(&self, slots: &Slots) -> bool {
        !self.is_volatile() && self.relations().all(|it| is_deterministic(it, slots))
    }
}

/// The same of one operator. Rows that a sort or a window cannot tell apart come in any order.
fn is_deterministic(operator: &Relation, slots: &Slots) -> bool {
    match operator {
        Relation::Limit { skip, fetch, .. } => skip.is_none() && fetch.is_none(),
        Relation::Window { .. } | Relation::Provided { .. } => false,
        Relation::Aggregate { calls, .. } => calls.iter().all(|(_, call)| is_exact(call, slots)),
        Relation::Compound { operator: Compound::GroupingSets { calls, .. }, .. } => calls
            .iter()
            .all(|call| matches!(call, Expr::AggregateFunction(call) if is_exact(call, slots))),
        Relation::Join(block) => !block.items.iter().any(|item| matches!(item, Item::System(_))),
        _ => true,
    }
}

fn is_exact(call: &AggregateFunction, slots: &Slots) -> bool {
    let is_no_float = |arg: &Expr| arg.get_type(slots).is_ok_and(|ty| !ty.is_floating());
    call.func.name().split('(').next().is_some_and(|name| EXACT_AGGREGATES.contains(&name))
        && call.params.args.iter().all(is_no_float)
}
