//! Calls of aggregates, and of GROUPING. A call belongs to the innermost query whose columns it
//! names, which may be one that encloses the call.

use binder::expr::call::is_hypothetical;
use common::error::Report;
use common::sqlstate::SqlState;
use common::types::Scalar;
use datafusion::common::Column;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::functions_aggregate::grouping::grouping_udaf;
use datafusion::logical_expr::{Expr, when};
use functions::collation::Derivation;
use functions::effects::{has_subquery, needs_guard};
use functions::resolve::{self, AggregateCall, SortKey};
use functions::rewrite::Rewrite;
use functions::typed_expr::TypedExpr;
use tree::{Aggregate, Expr as Tree, Function, SortItem};

use crate::context::environment::{Collected, Environment};
use crate::context::outer_references::refers_to;
use crate::context::sort_keys::{depends_on_order, sorted_by};
use crate::context::{Compiler, plan_name};
use crate::error::{CompileError, Result};
use crate::expr::positions::at_beginning;

/// The clause of an ordered-set aggregate's arguments that are the same for all rows of a group.
pub(crate) const DIRECT_ARGUMENTS: &str = "direct arguments";

impl Compiler<'_> {
    /// An aggregate or a window function of any kind.
    pub(super) fn any_aggregate(
        &self,
        aggregate: &Aggregate,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        match &aggregate.call.function {
            Function::BuiltIn(name) => self.built_in_aggregate(name, aggregate, env),
            Function::User(function) => self.user_aggregate(function.oid, aggregate, env),
            Function::Json(function, json) => self.json_aggregate(*function, json, aggregate, env),
            Function::Keyword(_) | Function::Special(_) => {
                Err(Report::internal("a function as an aggregate").into())
            }
        }
    }

    /// The built-in one of a name, with the arguments and clauses of a call.
    pub(super) fn built_in_aggregate(
        &self,
        name: &str,
        function: &Aggregate,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        match &function.over {
            Some(over) => self.window_function(name, function, over, env),
            None if is_hypothetical(name) => self.hypothetical(name, function, env),
            None => self.aggregate(name, function, env),
        }
    }

    pub(crate) fn aggregate(
        &self,
        name: &str,
        function: &Aggregate,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let mut call =
            self.aggregate_call(name, function, &env.inside("aggregate", false, false))?;
        // The arguments before WITHIN GROUP do not determine which query the aggregate belongs to.
        let args = call
            .args
            .iter()
            .filter(|_| !call.within_group)
            .chain(call.order_by.iter().map(|key| &key.expr));
        if let Some(owner) = outer_owner(args.map(|arg| &arg.expr).chain(&call.filter), env) {
            let collected = collector(owner, "aggregate functions")?;
            return Ok(self.exported(self.aggregate(name, function, owner)?, collected));
        }
        let collected = collector(env, "aggregate functions")?;
        if call.order_by.is_empty() && !call.distinct && depends_on_order(name) {
            call.order_by.extend(collected.row_order.clone());
        }

        if call.within_group {
            collected
                .direct_arguments
                .borrow_mut()
                .extend(call.args.iter().map(|arg| arg.expr.clone()));
        }
        let bound = resolve::aggregate(&self.cx(), call)?;
        // What the aggregate is wrapped in (a cast, say) stays around the column that stands for
        // it.
        let expr = take_aggregates(bound.expr.clone(), &collected.aggregates)?;
        Ok(TypedExpr { expr, ..bound })
    }

    /// `GROUPING(…)`: which of the arguments the row's grouping set leaves out.
    pub(crate) fn grouping_call(&self, keys: &[Tree], env: &Environment<'_>) -> Result<TypedExpr> {
        let args = self.all(keys, &env.inside("GROUPING", false, false))?;
        let args: Vec<Expr> = args.into_iter().map(|arg| arg.expr).collect();
        let owner = outer_owner(args.iter(), env);
        let collected = collector(owner.unwrap_or(env), "grouping operations")?;
        Ok(match owner {
            Some(owner) => self.exported(self.grouping_call(keys, owner)?, collected),
            None => TypedExpr::new(
                take_aggregates(grouping_udaf().call(args), &collected.aggregates)?,
                Scalar::Int4,
            ),
        })
    }

    pub(crate) fn aggregate_call(
        &self,
        name: &str,
        function: &Aggregate,
        env: &Environment<'_>,
    ) -> Result<AggregateCall> {
        let within_group = function.is_within_group;
        let direct = within_group.then(|| env.inside(DIRECT_ARGUMENTS, false, false));

        let mut call = AggregateCall {
            name: name.to_owned(),
            args: self.all(&function.call.arguments, direct.as_ref().unwrap_or(env))?,
            star: function.is_star,
            distinct: function.is_distinct,
            order_by: self.sort_keys(&function.order_by, env)?,
            filter: None,
            within_group,
        };
        self.check_distinct_order(&call, &function.order_by)?;
        self.mark_arguments(&mut call)?;
        if let Some(filter) = &function.filter {
            let inside = env.inside("FILTER", false, false);
            let condition = self.condition(filter, &inside, "FILTER")?;
            // Arguments are computed for whole batches, before the filter is looked at.
            let may_guard = !(call.within_group
                || condition.is_volatile()
                || call.distinct && !call.order_by.is_empty());
            for arg in call
                .args
                .iter_mut()
                .filter(|arg| may_guard && (needs_guard(&arg.expr) || has_subquery(&arg.expr)))
            {
                arg.expr = when(condition.clone(), std::mem::take(&mut arg.expr)).end()?;
            }
            call.filter = Some(condition);
        }
        Ok(call)
    }

    /// An aggregate of DISTINCT values has an order of these alone.
    fn check_distinct_order(&self, call: &AggregateCall, items: &[SortItem]) -> Result<()> {
        if !call.distinct || items.is_empty() {
            return Ok(());
        }
        let keys = call
            .args
            .iter()
            .map(|arg| Ok(resolve::sort_key_expr(&self.cx(), arg.clone())?))
            .collect::<Result<Vec<_>>>()?;
        let is_argument = |order: &SortKey| {
            keys.iter()
                .any(|key| key.expr == order.expr.expr && key.ty.scalar == order.expr.ty.scalar)
        };
        match call.order_by.iter().position(|order| !is_argument(order)) {
            Some(at) => {
                let message = "in an aggregate with DISTINCT, ORDER BY expressions must appear in \
                               argument list";
                Err(at_beginning(
                    &items[at].value,
                    CompileError::new(SqlState::INVALID_COLUMN_REFERENCE, message),
                ))
            }
            None => Ok(()),
        }
    }

    pub(crate) fn sort_keys(
        &self,
        items: &[SortItem],
        env: &Environment<'_>,
    ) -> Result<Vec<SortKey>> {
        let key = |item: &SortItem| {
            let (descending, nulls_first) = (item.descending, item.nulls_first);
            let value = self.expression(&item.value, env)?;
            // An ordered-set aggregate returns values with this collation.
            let collation = value.collation.of_column();
            let key = resolve::sort_key_expr(&self.cx(), sorted_by(value, item))?;
            Ok(SortKey {
                expr: if key.collation == Derivation::Default {
                    TypedExpr { collation, ..key }
                } else {
                    key
                },
                descending,
                nulls_first,
            })
        };
        items.iter().map(key).collect()
    }
}

/// The enclosing query that a call with these arguments belongs to; `None`: to the query in which
/// it stands.
fn outer_owner<'a, 'e>(
    args: impl Iterator<Item = &'a Expr> + Clone,
    env: &Environment<'e>,
) -> Option<&'e Environment<'e>> {
    let is_named = |level: &Environment<'_>| {
        args.clone().any(|arg| refers_to(arg, |column| level.has_column(column)))
    };
    if args.clone().any(Expr::any_column_refs) || is_named(env) {
        return None;
    }
    std::iter::successors(env.outer, |level| level.outer).find(|level| is_named(level))
}

/// The collector for the aggregates of the current clause; 42803 where none are allowed.
pub(super) fn collector<'e>(env: &Environment<'e>, what: &str) -> Result<&'e Collected> {
    env.collected.filter(|_| env.aggregates_allowed).ok_or_else(|| match env.clause {
        "aggregate" | DIRECT_ARGUMENTS => {
            CompileError::new(SqlState::GROUPING_ERROR, "aggregate function calls cannot be nested")
        }
        clause => CompileError::not_allowed(SqlState::GROUPING_ERROR, what, clause),
    })
}

/// The aggregates of a list, each with the column that stands for it.
pub(crate) fn named_aggregates(list: Vec<Expr>) -> Vec<(Column, Expr)> {
    list.into_iter().enumerate().map(|(at, call)| (result_name(at), call)).collect()
}

fn result_name(at: usize) -> Column {
    Column::from_name(plan_name("aggregate", &at.to_string()))
}

/// Moves the aggregates of an expression to the list; columns stand for them.
pub(crate) fn take_aggregates(expr: Expr, list: &std::cell::RefCell<Vec<Expr>>) -> Result<Expr> {
    let taken = expr.rewrite_down(|e| {
        if !matches!(e, Expr::AggregateFunction(_)) {
            return Ok(Transformed::no(e));
        }
        let mut list = list.borrow_mut();
        let at =
            list.iter().position(|known| *known == e).filter(|_| !e.is_volatile()).unwrap_or_else(
                || {
                    list.push(e);
                    list.len() - 1
                },
            );
        Ok(Transformed::new(Expr::Column(result_name(at)), true, TreeNodeRecursion::Jump))
    })?;
    Ok(taken.data)
}
