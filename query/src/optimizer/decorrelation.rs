//! Decorrelation: DataFusion turns some correlated subqueries into joins; the others become
//! [`Apply`]s.
//!
//! DataFusion's rules pull a subquery's correlated conditions up through everything above them.
//! That keeps the meaning for filters, projections, inner joins, and for one aggregate without
//! groups when each condition is `inner column = outer expression`. It does not for outer joins,
//! windows, limits and set operations, so only subqueries of those shapes are left to it
//! ([`Shape`]); and where it gives one up after all, [`ApplyTheRest`] makes an apply of it.
//! So is a subquery without correlation of which DataFusion would not see that it may be NULL.

mod shape;
mod tolerant;

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, JoinType, ScalarValue};
use datafusion::error::{DataFusionError, Result};
use datafusion::logical_expr::expr::{Exists, InSubquery};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{
    BinaryExpr, Case, Expr, Filter, Join, LogicalPlan, LogicalPlanBuilder, Operator, Projection,
    Subquery, ident, lit,
};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};
use functions::effects::{
    fails_readily, has_part, has_subquery, hides_null, is_volatile_plan, plan_has_part, subquery_of,
};

use self::shape::Shape;
pub(crate) use self::tolerant::Tolerant;
use crate::optimizer::apply::{Apply, ApplyKind};
use crate::optimizer::correlated_names::distinguish;

/// Makes applies of what DataFusion must not turn into joins.
pub(crate) fn prepare(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !plan_has_subquery(&plan)? {
        return Ok(plan);
    }
    Applier { next: 0, prefix: "apply", trusts: true, guard: None, rewritten: HashMap::new() }
        .plan(plan)
}

/// Makes applies of the correlated subqueries that are left.
#[derive(Debug)]
pub(crate) struct ApplyTheRest;

impl OptimizerRule for ApplyTheRest {
    fn name(&self) -> &str {
        "apply_the_rest"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        None
    }

    fn rewrite(
        &self,
        plan: LogicalPlan,
        _: &dyn OptimizerConfig,
    ) -> Result<Transformed<LogicalPlan>> {
        if !plan_has_subquery(&plan)? {
            return Ok(Transformed::no(plan));
        }
        Ok(Transformed::yes(
            Applier {
                next: 0,
                prefix: "rest",
                trusts: false,
                guard: None,
                rewritten: HashMap::new(),
            }
            .plan(plan)?,
        ))
    }
}

/// Whether a node's own expressions hold subqueries.
fn node_has_subquery(node: &LogicalPlan) -> Result<bool> {
    let mut found = false;
    node.apply_expressions(|expr| {
        found |= has_subquery(expr);
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(found)
}

/// Whether a plan holds a subquery, in an expression or after LATERAL.
fn plan_has_subquery(plan: &LogicalPlan) -> Result<bool> {
    Ok(plan.exists(|node| Ok(matches!(node, LogicalPlan::Subquery(_))))?
        || plan_has_part(plan, |part| subquery_of(part).is_some()))
}

/// Whether an expression is a subquery that cannot stay as it is.
fn needs_more(expr: &Expr) -> bool {
    match expr {
        Expr::ScalarSubquery(Subquery { subquery: plan, outer_ref_columns, .. }) => {
            !outer_ref_columns.is_empty()
                || hides_null(plan)
                || is_volatile_plan(plan)
                || crate::exec::recursion::reads_working_table(plan)
        }
        other => subquery_of(other).is_some(),
    }
}

/// Whether a plan may have more rows than one.
fn may_have_rows(plan: &LogicalPlan) -> bool {
    plan.max_rows().is_none_or(|rows| rows > 1)
}

/// Whether computing a plan may end in an error that the data make: then it must not run where CASE
/// does not ask for it.
fn may_fail(plan: &LogicalPlan) -> bool {
    may_have_rows(plan)
        || plan_has_part(plan, |part| matches!(part, Expr::ScalarFunction(_) | Expr::Cast(_)))
}

/// Whether an operand of AND or OR keeps rows from a subquery in the next one that would fail for
/// them.
fn is_guard(first: &Expr, next: &Expr) -> bool {
    let is_risky = |part: &Expr| match part {
        Expr::ScalarSubquery(inner)
            if !inner.outer_ref_columns.is_empty() && may_have_rows(&inner.subquery) =>
        {
            true
        }
        _ => subquery_of(part).is_some_and(|inner| plan_has_part(&inner.subquery, fails_readily)),
    };
    has_part(next, is_risky) && !has_subquery(first) && !first.is_volatile()
}

/// Rewrites a plan from its leaves up.
struct Applier {
    next: usize,
    prefix: &'static str,
    /// Whether a subquery of a shape that DataFusion turns into a join is left to it.
    trusts: bool,
    /// Where the expression that is being rewritten counts: inside of a branch of CASE, its
    /// condition.
    guard: Option<Expr>,
    /// Inner plans by their address, each with what it became. A condition may be rewritten twice,
    /// which would double the work at each level of nesting.
    rewritten: HashMap<*const LogicalPlan, [Arc<LogicalPlan>; 2]>,
}

impl Applier {
    fn name(&mut self) -> String {
        self.next += 1;
        format!("{}{}", self.prefix, self.next)
    }

    fn plan(&mut self, plan: LogicalPlan) -> Result<LogicalPlan> {
        common::interrupt::check();
        let plan = plan.map_children(|child| Ok(Transformed::yes(self.plan(child)?)))?.data;
        match plan {
            LogicalPlan::Filter(filter) => self.filter(filter),
            LogicalPlan::Join(join) => self.join(join),
            other if node_has_subquery(&other)? => self.node(other),
            other => Ok(other),
        }
    }

    /// The inner plan of a subquery, rewritten.
    fn inside(&mut self, subquery: Subquery) -> Result<Subquery> {
        let address = Arc::as_ptr(&subquery.subquery);
        if let Some([_, inner]) = self.rewritten.get(&address) {
            return Ok(Subquery { subquery: Arc::clone(inner), ..subquery });
        }
        let guard = self.guard.take();
        let inner = Arc::new(self.plan(LogicalPlan::clone(&subquery.subquery))?);
        self.guard = guard;
        // The original is kept so that no other plan gets its address.
        self.rewritten.insert(address, [Arc::clone(&subquery.subquery), Arc::clone(&inner)]);
        Ok(Subquery { subquery: inner, ..subquery })
    }

    /// The subquery as DataFusion can make a join of it.
    fn distinguished(&mut self, subquery: Subquery) -> Result<Subquery> {
        distinguish(subquery, || self.name())
    }

    /// Replaces the subqueries of an expression that have to be applied by columns of applies on
    /// `input`.
    fn expression(
        &mut self,
        expr: Expr,
        input: &mut Arc<LogicalPlan>,
        in_filter: bool,
        in_projection: bool,
    ) -> Result<Expr> {
        let rewritten = expr.transform_down(|part| {
            let done = |expr| Ok(Transformed::new(expr, true, TreeNodeRecursion::Jump));
            match part {
                Expr::Case(case)
                    if case.expr.as_deref().is_none_or(|operand| *operand == lit(true))
                        && holds_subquery(&case) =>
                {
                    done(self.case(case, input, in_filter, in_projection)?)
                }
                Expr::BinaryExpr(BinaryExpr {
                    left,
                    op: op @ (Operator::And | Operator::Or),
                    right,
                }) if is_guard(&left, &right) => {
                    let is_open = if op == Operator::Or {
                        left.clone().is_not_true()
                    } else {
                        left.clone().is_not_false()
                    };
                    let right = self.case(
                        Case::new(None, vec![(Box::new(is_open), right)], None),
                        input,
                        false,
                        false,
                    )?;
                    done(Expr::BinaryExpr(BinaryExpr { left, op, right: Box::new(right) }))
                }
                Expr::ScalarSubquery(subquery) => {
                    done(self.scalar(subquery, input, in_filter, in_projection)?)
                }
                Expr::Exists(Exists { subquery, negated }) => {
                    let subquery = self.inside(subquery)?;
                    let trusted =
                        in_filter && self.trusts && Shape::Rows.fits(&subquery, input.schema())?;
                    if trusted {
                        return done(Expr::Exists(Exists {
                            subquery: self.distinguished(subquery)?,
                            negated,
                        }));
                    }
                    let found = self.apply(input, subquery.subquery, ApplyKind::Exists)?;
                    done(if negated { Expr::Not(Box::new(found)) } else { found })
                }
                Expr::InSubquery(within) => done(self.in_subquery(within, input, in_filter)?),
                other => Ok(Transformed::no(other)),
            }
        })?;
        Ok(rewritten.data)
    }

    /// A scalar subquery: left to DataFusion, or applied.
    fn scalar(
        &mut self,
        subquery: Subquery,
        input: &mut Arc<LogicalPlan>,
        in_filter: bool,
        in_projection: bool,
    ) -> Result<Expr> {
        let subquery = self.inside(subquery)?;
        let is_correlated = !subquery.outer_ref_columns.is_empty();
        let trusted = is_correlated
            && (in_filter || in_projection)
            && self.trusts
            && Shape::Aggregate.fits(&subquery, input.schema())?;
        // One that stays is run before any row has asked for it. In a filter that is
        // worth it: its value goes to the scans.
        let may_have_more = !is_correlated && !in_filter && may_have_rows(&subquery.subquery);
        let is_needless = may_have_more || self.guard.is_some() && may_fail(&subquery.subquery);
        if !is_needless && trusted {
            return Ok(Expr::ScalarSubquery(self.distinguished(subquery)?));
        }
        if !is_needless && !needs_more(&Expr::ScalarSubquery(subquery.clone())) {
            return Ok(Expr::ScalarSubquery(subquery));
        }
        self.apply(input, subquery.subquery, ApplyKind::Value)
    }

    /// IN with a subquery: left to DataFusion, or applied as EXISTS.
    fn in_subquery(
        &mut self,
        InSubquery { expr, subquery, negated }: InSubquery,
        input: &mut Arc<LogicalPlan>,
        in_filter: bool,
    ) -> Result<Expr> {
        // A join's condition can hold no subquery.
        let expr = Box::new(self.expression(*expr, input, false, false)?);
        let subquery = self.inside(subquery)?;
        // A value of the query around would become a condition for the rows of both
        // sides, and its NULL one that holds for none.
        let is_own = !expr.contains_outer();
        let trusted =
            is_own && in_filter && self.trusts && Shape::Rows.fits(&subquery, input.schema())?;
        if trusted {
            return Ok(Expr::InSubquery(InSubquery {
                expr,
                subquery: self.distinguished(subquery)?,
                negated,
            }));
        }
        // The binder leaves IN as it is only where NULL means the same as FALSE.
        let column = Expr::Column(Column::from(subquery.subquery.schema().qualified_field(0)));
        let equal = to_outer(*expr, input.schema())?.eq(column);
        let condition = if negated { Expr::IsNotFalse(Box::new(equal)) } else { equal };
        let matching = LogicalPlan::Filter(Filter::try_new(condition, subquery.subquery)?);
        let found = self.apply(input, Arc::new(matching), ApplyKind::Exists)?;
        Ok(if negated { Expr::Not(Box::new(found)) } else { found })
    }

    /// The subqueries of a branch are asked for the rows that take it alone.
    fn case(
        &mut self,
        case: Case,
        input: &mut Arc<LogicalPlan>,
        in_filter: bool,
        in_projection: bool,
    ) -> Result<Expr> {
        let around = self.guard.take();
        // Which of the conditions so far is the first to hold: as a CASE, so that none is computed
        // where an earlier one holds.
        let guard = |conditions: &[Expr], wanted: Option<usize>| -> Expr {
            let outside = around.iter().map(|around| (around.clone().is_not_true(), false));
            let within = conditions
                .iter()
                .enumerate()
                .map(|(at, condition)| (condition.clone(), wanted == Some(at)));
            let whens: Vec<_> = outside
                .chain(within)
                .map(|(when, holds)| (Box::new(when), Box::new(lit(holds))))
                .collect();
            if whens.is_empty() {
                lit(true)
            } else {
                Expr::Case(Case::new(None, whens, Some(Box::new(lit(wanted.is_none())))))
            }
        };
        let mut conditions = Vec::with_capacity(case.when_then_expr.len());
        let mut when_then_expr = Vec::with_capacity(case.when_then_expr.len());
        for (when, then) in case.when_then_expr {
            self.guard = Some(guard(&conditions, None));
            let when = self.expression(*when, input, in_filter, in_projection)?;
            // A condition that still holds a subquery is known only later, and a volatile one may
            // answer otherwise then.
            if !has_subquery(&when) && !when.is_volatile() {
                conditions.push(when.clone());
                self.guard = Some(guard(&conditions, Some(conditions.len() - 1)));
            }
            let then = self.expression(*then, input, in_filter, in_projection)?;
            when_then_expr.push((Box::new(when), Box::new(then)));
        }
        self.guard = Some(guard(&conditions, None));
        let else_expr = match case.else_expr {
            Some(otherwise) => {
                Some(Box::new(self.expression(*otherwise, input, in_filter, in_projection)?))
            }
            None => None,
        };
        self.guard = around;
        Ok(Expr::Case(Case { expr: case.expr, when_then_expr, else_expr }))
    }

    fn apply(
        &mut self,
        input: &mut Arc<LogicalPlan>,
        dependent: Arc<LogicalPlan>,
        kind: ApplyKind,
    ) -> Result<Expr> {
        // Binding may say one subquery twice, as for COALESCE: it runs once.
        let guard = self.guard.clone().filter(|guard| *guard != lit(true));
        let is_same = |known: &&Apply| {
            known.kind == kind
                && known.dependent == dependent
                && (known.guard.is_none() || known.guard == guard)
        };
        if let Some(known) =
            std::iter::successors(Apply::of(input), |apply| Apply::of(&apply.input)).find(is_same)
        {
            return Ok(known.result());
        }
        let apply = Apply::new(Arc::clone(input), dependent, kind, self.name())?.guarded(guard);
        let result = apply.result();
        *input = Arc::new(apply.into_plan());
        Ok(result)
    }

    /// Conditions that need no apply go below those that do.
    fn filter(&mut self, filter: Filter) -> Result<LogicalPlan> {
        let columns = filter.input.schema().columns();
        let (mut below, mut above) = (Vec::new(), Vec::new());
        let mut applied = Arc::clone(&filter.input);
        let (plain, subqueries): (Vec<Expr>, Vec<Expr>) =
            split_conjunction_owned(filter.predicate).into_iter().partition(|e| !has_subquery(e));
        below.extend(plain);
        let mut untrusted = Vec::new();
        for condition in subqueries {
            let before = Arc::clone(&applied);
            let rewritten = self.expression(condition.clone(), &mut applied, true, false)?;
            if Arc::ptr_eq(&before, &applied) {
                below.push(rewritten);
            } else {
                applied = before;
                untrusted.push(condition);
            }
        }
        let mut input = filter.input;
        if let Some(condition) = conjunction(below) {
            input = Arc::new(LogicalPlan::Filter(Filter::try_new(condition, input)?));
        }
        if untrusted.is_empty() {
            return Ok(Arc::unwrap_or_clone(input));
        }
        for condition in untrusted {
            above.push(self.expression(condition, &mut input, false, false)?);
        }
        if let Some(condition) = conjunction(above) {
            input = Arc::new(LogicalPlan::Filter(Filter::try_new(condition, input)?));
        }
        restore(input, columns)
    }

    /// A node of one input.
    fn node(&mut self, node: LogicalPlan) -> Result<LogicalPlan> {
        let inputs = node.inputs();
        let [input] = inputs.as_slice() else { return self.leaf(node) };
        let before = Arc::new(LogicalPlan::clone(input));
        let mut input = Arc::clone(&before);
        let columns = node.schema().columns();
        let in_projection = matches!(node, LogicalPlan::Projection(_));
        let names = NamePreserver::new(&node);
        let mut exprs = Vec::new();
        for expr in node.expressions() {
            let name = names.save(&expr);
            exprs.push(name.restore(self.expression(expr, &mut input, false, in_projection)?));
        }
        let is_applied = !Arc::ptr_eq(&before, &input);
        let rewritten = node.with_new_exprs(exprs, vec![Arc::unwrap_or_clone(input)])?;
        if is_applied && rewritten.schema().fields().len() != columns.len() {
            return restore(Arc::new(rewritten), columns);
        }
        Ok(rewritten)
    }

    /// A node without an input, or with several: only the plans inside its subqueries are
    /// rewritten.
    fn leaf(&mut self, node: LogicalPlan) -> Result<LogicalPlan> {
        Ok(node.map_subqueries(|inner| Ok(Transformed::yes(self.plan(inner)?)))?.data)
    }

    fn join(&mut self, join: Join) -> Result<LogicalPlan> {
        if let LogicalPlan::Subquery(subquery) = join.right.as_ref() {
            let trusted = self.trusts
                && (Shape::Rows.fits(subquery, join.left.schema())?
                    || Shape::Aggregate.fits(subquery, join.left.schema())?);
            let plain = !join.filter.as_ref().is_some_and(has_subquery);
            if trusted && plain && join.join_type == JoinType::Inner {
                let right = Arc::new(LogicalPlan::Subquery(self.distinguished(subquery.clone())?));
                return Ok(LogicalPlan::Join(Join { right, ..join }));
            }
            let dependent = Arc::clone(&subquery.subquery);
            return self.lateral(join, dependent);
        }
        let node = LogicalPlan::Join(join.clone());
        if !node_has_subquery(&node)? {
            return Ok(node);
        }
        let needs_apply = join
            .filter
            .as_ref()
            .is_some_and(|filter| filter.exists(|part| Ok(needs_more(part))).unwrap_or(true));
        if !needs_apply {
            return self.leaf(node);
        }
        match join.join_type {
            JoinType::Inner | JoinType::Left => {
                let dependent = Arc::clone(&join.right);
                self.lateral(join, dependent)
            }
            JoinType::Right => {
                let columns = join.schema.columns();
                let dependent = Arc::clone(&join.left);
                let swapped =
                    Join { left: Arc::clone(&join.right), join_type: JoinType::Left, ..join };
                let plan = self.lateral(swapped, dependent)?;
                restore(Arc::new(plan), columns)
            }
            _ => self.full_join(join),
        }
    }

    /// The left join, and the right side's rows that have no partner.
    fn full_join(&mut self, join: Join) -> Result<LogicalPlan> {
        let columns = join.schema.columns();
        let condition =
            to_outer(condition_of(&join).unwrap_or_else(|| lit(true)), join.right.schema())?;
        let partners = Arc::new(self.filter(Filter::try_new(condition, Arc::clone(&join.left))?)?);
        let mut right = Arc::clone(&join.right);
        let has_partner = self.apply(&mut right, partners, ApplyKind::Exists)?;
        let nulls = join
            .left
            .schema()
            .fields()
            .iter()
            .map(|field| ScalarValue::try_from(field.data_type()).map(lit));
        let padded: Vec<Expr> = nulls
            .chain(join.right.schema().columns().into_iter().map(|c| Ok(Expr::Column(c))))
            .collect::<Result<_>>()?;
        // A union's columns have no qualifiers.
        let names: Vec<String> = columns.iter().map(|_| self.name()).collect();
        let named = |values: Vec<Expr>| {
            values
                .into_iter()
                .zip(&names)
                .map(|(value, name)| value.alias(name))
                .collect::<Vec<_>>()
        };
        let lonely = LogicalPlanBuilder::from(right)
            .filter(!has_partner)?
            .project(named(padded))?
            .build()?;
        let dependent = Arc::clone(&join.right);
        let left = LogicalPlanBuilder::from(
            self.lateral(Join { join_type: JoinType::Left, ..join }, dependent)?,
        );
        let both = left
            .project(named(columns.iter().cloned().map(Expr::Column).collect()))?
            .union(lonely)?;
        both.project(
            names
                .iter()
                .zip(columns)
                .map(|(name, column)| ident(name).alias_qualified(column.relation, column.name)),
        )?
        .build()
    }

    /// A join whose right side, or whose condition, is computed for each row of the left side.
    fn lateral(&mut self, join: Join, dependent: Arc<LogicalPlan>) -> Result<LogicalPlan> {
        let condition = condition_of(&join);
        let left = Arc::clone(&join.left);
        match join.join_type {
            JoinType::Left => {
                let mut dependent = dependent;
                if let Some(condition) = condition {
                    let condition = to_outer(condition, left.schema())?;
                    dependent = Arc::new(self.filter(Filter::try_new(condition, dependent)?)?);
                }
                Ok(Apply::new(left, dependent, ApplyKind::Left, self.name())?.into_plan())
            }
            _ => {
                let applied =
                    Apply::new(left, dependent, ApplyKind::Inner, self.name())?.into_plan();
                match condition {
                    Some(condition) => self.filter(Filter::try_new(condition, Arc::new(applied))?),
                    None => Ok(applied),
                }
            }
        }
    }
}

fn condition_of(join: &Join) -> Option<Expr> {
    let equalities = join.on.iter().map(|(left, right)| left.clone().eq(right.clone()));
    conjunction(equalities.chain(join.filter.clone())).filter(|condition| *condition != lit(true))
}

fn holds_subquery(case: &Case) -> bool {
    case.when_then_expr.iter().any(|(when, then)| has_subquery(when) || has_subquery(then))
        || case.else_expr.as_deref().is_some_and(has_subquery)
}

fn restore(input: Arc<LogicalPlan>, columns: Vec<Column>) -> Result<LogicalPlan> {
    if input.schema().columns() == columns {
        return Ok(Arc::unwrap_or_clone(input));
    }
    Ok(LogicalPlan::Projection(Projection::try_new(
        columns.into_iter().map(Expr::Column).collect(),
        input,
    )?))
}

/// An expression over a row as the row's dependent plan says it. Subqueries in it name these
/// columns as outer ones already.
fn to_outer(expr: Expr, schema: &DFSchema) -> Result<Expr> {
    let outer = expr.transform_up(|part| match part {
        Expr::Column(column) if schema.has_column(&column) => {
            let field = schema.qualified_field_from_column(&column)?.1;
            Ok::<_, DataFusionError>(Transformed::yes(Expr::OuterReferenceColumn(
                Arc::clone(field),
                column,
            )))
        }
        other => Ok(Transformed::no(other)),
    })?;
    Ok(outer.data)
}
