//! One SELECT.
//!
//! The order of the steps: FROM, then the select list, WHERE, HAVING and ORDER BY are compiled over
//! the rows; what they hold of aggregates, window functions and set-returning functions is
//! collected; grouping, windows and unnesting are put on the plan; the expressions are
//! rewritten to read their results; and the projection, DISTINCT and the sort end it.

use common::sqlstate::SqlState;
use common::tasks::interrupt;
use datafusion::common::Column;
use datafusion::logical_expr::Expr;
use functions::resolve::{self, AggregateCall};
use functions::typed_expr::TypedExpr;
use tree::{Expr as Tree, GroupItem, Kind, Query, Select, SortItem, Span};

use crate::context::Compiler;
use crate::context::ctes::Ctes;
use crate::context::environment::{Collected, Environment};
use crate::context::placeholders::{SET, WINDOW, has_set, placeholders, replace_placeholders};
use crate::context::plan::Plan;
use crate::context::relation::{Output, Relation};
use crate::context::scope::Scope;
use crate::context::sort_keys::sorted_by;
use crate::error::{CompileError, Result};
use crate::expr::positions::at_beginning;
use crate::expr::relabelled_keys::relabelled_keys;
use crate::operators::groups::window_of;
use crate::operators::repeated_arguments::replace;
use crate::query::after_locks::LateColumns;
use crate::query::grouping::{Grouping, Kept};
use crate::query::row_order::needs_order;

/// One ORDER BY item, compiled: an output column by index, or an expression of its own.
#[derive(Clone)]
pub(crate) enum OrderItem {
    Output(usize),
    Value(TypedExpr),
}

/// Adds columns of the FROM items to the select list.
type RowColumns<'a> = &'a mut dyn FnMut(&Plan, &Scope, &mut Expressions) -> Result<()>;

/// A SELECT's expressions.
pub(crate) struct Expressions {
    pub(crate) outputs: Vec<Output>,
    pub(crate) order: Vec<(OrderItem, bool, bool)>,
    pub(crate) distinct_on: Vec<OrderItem>,
    having: Option<Expr>,
    /// What is not in the plan yet of [`Collected`].
    pub(super) windows: Vec<Expr>,
    pub(super) sets: Vec<resolve::SetReturning>,
    exported: Vec<(Column, Expr)>,
}

impl OrderItem {
    /// Returns the value. This is an interruption point, because any number of short keys may name
    /// one large output.
    pub(crate) fn value<'a>(&'a self, outputs: &'a [Output]) -> &'a TypedExpr {
        interrupt::check();
        match self {
            Self::Output(at) => &outputs[*at].value,
            Self::Value(value) => value,
        }
    }
}

impl Compiler<'_> {
    /// A SELECT, with the ORDER BY of the query that it is the body of.
    pub(crate) fn select(
        &self,
        select: &Select,
        query: &Query,
        outer: Option<&Environment<'_>>,
        ctes: Option<&Ctes<'_>>,
    ) -> Result<Relation> {
        self.select_rows(select, query, outer, ctes, None)
    }

    /// A SELECT for a locking clause (worded `clause`): the columns that `rows` chooses stand
    /// after its own, and after the inputs of those that are computed later.
    pub(super) fn select_with_rows(
        &self,
        select: &Select,
        query: &Query,
        outer: Option<&Environment<'_>>,
        ctes: Option<&Ctes<'_>>,
        clause: &str,
        mut rows: impl FnMut(&Scope) -> Result<Vec<Output>>,
    ) -> Result<(Relation, LateColumns)> {
        let mut late = LateColumns::default();
        let mut extend = |plan: &Plan, scope: &Scope, parts: &mut Expressions| {
            if self.locks_rows.get() && parts.exported.is_empty() {
                late = self.take_late_columns(plan, scope, parts);
            }
            rows(scope).map(|rows| parts.outputs.extend(rows))
        };
        let relation = self.select_rows(select, query, outer, ctes, Some((clause, &mut extend)))?;
        Ok((relation, late))
    }

    pub(super) fn select_rows(
        &self,
        select: &Select,
        query: &Query,
        outer: Option<&Environment<'_>>,
        ctes: Option<&Ctes<'_>>,
        locking: Option<(&str, RowColumns<'_>)>,
    ) -> Result<Relation> {
        let source = self.sources(&select.from, outer, ctes)?;
        let (mut plan, mut collected) = self.with_row_order(select, source.plan)?;
        if collected.has_grouping_sets {
            collected.relabelled_keys = relabelled_keys(select, &source.scope);
        }

        let env = Environment {
            collected: Some(&collected),
            aggregates_allowed: true,
            windows_allowed: true,
            sets_allowed: true,
            named_windows: &select.windows,
            ..Environment::new(&source.scope, outer, ctes, "SELECT")
        };
        let outputs = self.select_list(&select.outputs, &env)?;
        if let Some(condition) = &select.filter {
            let env = Environment::new(&source.scope, outer, ctes, "WHERE").filtering();
            let holds = self.with_full_tids(self.condition(condition, &env, "WHERE")?, &[&plan]);
            plan = self.filter(plan, holds)?;
        }
        let mut parts = self.expressions(select, outputs, &query.order_by, &env)?;
        let grouping = self.grouping(select, &mut parts.outputs, &env)?;

        self.check_windows(&env)?;
        let is_grouped = grouping.is_some()
            || parts.having.is_some()
            || !collected.aggregates.borrow().is_empty();
        (parts.windows, parts.sets, parts.exported) =
            (collected.windows.take(), collected.sets.take(), collected.exported.take());
        if let Some((clause, rows)) = locking {
            super::row_locks::check_calls(
                clause,
                is_grouped,
                !parts.windows.is_empty(),
                !parts.sets.is_empty(),
            )?;
            rows(&plan, &source.scope, &mut parts)?;
        }
        let with_ties = query.with_ties;
        if is_grouped {
            let grouping = grouping.unwrap_or_default();
            plan = self.grouped(plan, grouping, &mut parts, &collected, &source.scope)?;
        } else if !with_ties {
            plan = self.inherit_order(plan, &mut parts, select.distinct.as_deref())?;
        }
        if parts.windows.iter().any(has_set) {
            plan = self.with_sets(plan, &mut parts)?.0;
        }
        if !parts.windows.is_empty() {
            let results;
            plan = self.with_shared_keys(plan, &mut parts)?;
            (plan, results) = self.windows(plan, std::mem::take(&mut parts.windows))?;
            parts.rewrite(|value| replace_placeholders(value, WINDOW, &results))?;
        }
        plan = parts.export(self, plan)?;
        let mut distinct = select.distinct.as_deref();
        if !parts.sets.is_empty() {
            if parts.is_distinct_before_sets() {
                (plan, distinct) = (self.first_of_each(plan, &mut parts)?, None);
            }
            plan = self.with_ordered_sets(plan, &mut parts, distinct.is_none() && !with_ties)?;
        }

        self.finish(plan, parts, distinct)
    }

    /// The columns of a select list.
    pub(crate) fn select_list(
        &self,
        list: &[tree::Output],
        env: &Environment<'_>,
    ) -> Result<Vec<Output>> {
        let output = |tree::Output { name, value: tree }: &tree::Output| {
            let value = self.expression(tree, env)?;
            let own = match tree.kind {
                Kind::Column(it) if it.number > 0 => {
                    env.scope.table(it.item).map(|table| table.column(it.number))
                }
                _ => None,
            };
            Ok(Output {
                name: name.clone(),
                value,
                origin: own.transpose()?.and_then(|it| it.origin),
            })
        };
        list.iter().map(output).collect()
    }

    /// Adds the set-returning functions of the select list. With `is_stable`, the rows of one call
    /// keep their order through the sort.
    fn with_ordered_sets(
        &self,
        plan: Plan,
        parts: &mut Expressions,
        is_stable: bool,
    ) -> Result<Plan> {
        let plan = self.with_sets(plan, parts)?.0;
        if parts.order.is_empty() || !is_stable {
            return Ok(plan);
        }
        let (plan, number) = self.with_number(plan, self.row_number(Vec::new(), Vec::new())?)?;
        parts.order.push((OrderItem::Value(number), false, false));
        Ok(plan)
    }

    /// The groups for which HAVING holds; the expressions become ones over these.
    fn grouped(
        &self,
        mut plan: Plan,
        mut grouping: Grouping,
        parts: &mut Expressions,
        collected: &Collected,
        scope: &Scope,
    ) -> Result<Plan> {
        if grouping.names_sets() {
            let results;
            (plan, results) = self.with_sets(plan, parts)?;
            grouping.with_sets(&results)?;
        }
        let having = parts.having.take();
        parts.rewrite(|value| self.value_over_groups(value, &mut grouping, scope))?;
        let having = having.map(|it| self.over_groups(it, Kept::Literals, &mut grouping, scope));
        parts.having = having.transpose()?;
        plan = self.with_direct_arguments(plan, collected, &mut grouping, scope)?;
        let mut aggregates = collected.aggregates.take();
        if aggregates.is_empty() && grouping.is_empty() {
            // One group of all rows, of which nothing is asked.
            aggregates.push(
                resolve::aggregate(
                    &self.cx(),
                    AggregateCall { star: true, ..AggregateCall::plain("count", Vec::new()) },
                )?
                .expr,
            );
        }
        let groups = parts.export(self, grouping.plan(self, plan, aggregates)?)?;
        parts
            .having
            .take()
            .into_iter()
            .try_fold(groups, |groups, having| self.filter(groups, having))
    }

    /// The rows of the set-returning functions, and the result of each.
    fn with_sets(&self, plan: Plan, parts: &mut Expressions) -> Result<(Plan, Vec<Expr>)> {
        let (plan, results) = self.unnest_select_list(plan, std::mem::take(&mut parts.sets))?;
        parts.rewrite(|value| replace_placeholders(value, SET, &results))?;
        Ok((plan, results))
    }

    /// The rows of FROM, with their order if an aggregate depends on it.
    fn with_row_order(&self, select: &Select, mut plan: Plan) -> Result<(Plan, Collected)> {
        let mut collected = Collected {
            has_groups: !select.group_by.is_empty(),
            has_grouping_sets: select.group_by.iter().any(|it| !matches!(it, GroupItem::Keys(_))),
            ..Collected::default()
        };
        if needs_order(select) {
            plan = self.in_inherited_order(plan, select.filter.is_some())?;
            collected.row_order = self.number_at_sort(&mut plan.relation)?;
        }
        Ok((plan, collected))
    }

    /// Compiles HAVING, ORDER BY and DISTINCT ON over the rows of FROM.
    fn expressions(
        &self,
        select: &Select,
        outputs: Vec<Output>,
        order: &[SortItem],
        env: &Environment<'_>,
    ) -> Result<Expressions> {
        let having = select
            .having
            .as_ref()
            .map(|tree| {
                self.condition(tree, &env.inside("HAVING", true, false).filtering(), "HAVING")
            })
            .transpose()?;
        let is_distinct = matches!(select.distinct.as_deref(), Some([]));
        for (at, output) in outputs.iter().enumerate().filter(|_| is_distinct) {
            let span = select.outputs.get(at).map_or(Span::NONE, |output| output.value.span);
            resolve::check_equality(output.value.ty)
                .map_err(|error| CompileError::from(error).at(span))?;
        }
        let mut items = Vec::new();
        for item in order {
            let (descending, nulls_first) = (item.descending, item.nulls_first);
            let bound = match same_output(select, &item.value) {
                Some(at) => OrderItem::Output(at),
                None => self.order_item(&item.value, &outputs, env)?,
            };
            let value = bound.value(&outputs);
            resolve::check_order(value.ty)
                .map_err(|error| at_beginning(&item.value, error.into()))?;
            if is_distinct && matches!(bound, OrderItem::Value(_)) {
                let message =
                    "for SELECT DISTINCT, ORDER BY expressions must appear in select list";
                return Err(at_beginning(
                    &item.value,
                    CompileError::new(SqlState::INVALID_COLUMN_REFERENCE, message),
                ));
            }
            let key = sorted_by(value.clone(), item);
            items.push((
                if key.collation == value.collation { bound } else { OrderItem::Value(key) },
                descending,
                nulls_first,
            ));
        }
        let mut distinct_on = Vec::new();
        for tree in select.distinct.iter().flatten() {
            interrupt::check();
            // A key that ORDER BY has too is compiled once, because it may be volatile.
            let sorted = order.iter().position(|it| it.value == *tree && !it.by_code_points);
            distinct_on.push(match sorted {
                Some(at) => items[at].0.clone(),
                None => self.order_item(tree, &outputs, env)?,
            });
        }
        Ok(Expressions {
            outputs,
            order: items,
            distinct_on,
            having,
            windows: Vec::new(),
            sets: Vec::new(),
            exported: Vec::new(),
        })
    }

    /// Computes a volatile output that is also a key of a window, once for both.
    fn with_shared_keys(&self, mut plan: Plan, parts: &mut Expressions) -> Result<Plan> {
        for output in parts.outputs.iter_mut().filter(|it| self.is_volatile(&it.value.expr)) {
            let value = output.value.expr.clone();
            let forms = [
                resolve::sort_key_expr(&self.cx(), output.value.clone()),
                resolve::group_key_expr(&self.cx(), output.value.clone()),
            ];
            let is_in = |key: &Expr| forms.iter().flatten().any(|form| form.expr == *key);
            let is_key = |call: &Expr| {
                let (partition, order) = window_of(call);
                partition.iter().chain(order.iter().map(|key| &key.expr)).any(is_in)
            };
            if parts.windows.iter().any(is_key) {
                plan = self.as_column(plan, &mut output.value.expr)?;
                for call in parts.windows.iter_mut().filter(|call| is_key(call)) {
                    replace(call, &value, &output.value.expr)?;
                }
            }
        }
        Ok(plan)
    }

    /// An ORDER BY item means an output column by name or number, or else an expression over the
    /// rows.
    pub(super) fn order_item(
        &self,
        tree: &Tree,
        outputs: &[Output],
        env: &Environment<'_>,
    ) -> Result<OrderItem> {
        if let Kind::Output(at) = tree.kind {
            return Ok(OrderItem::Output(at));
        }
        let value = self.expression(tree, env)?;
        // The same expression as an output column: that column.
        let is_same =
            |o: &Output| o.value.collation == value.collation && self.sort_alike(&o.value, &value);
        match outputs.iter().position(is_same) {
            Some(at) => Ok(OrderItem::Output(at)),
            None => Ok(OrderItem::Value(value)),
        }
    }
}

impl Expressions {
    /// Set-returning functions come after a sort that none of them is a key of, and so after its
    /// DISTINCT ON.
    fn is_distinct_before_sets(&self) -> bool {
        let mut keys = self
            .order
            .iter()
            .map(|(item, ..)| item)
            .chain(&self.distinct_on)
            .map(|item| item.value(&self.outputs));
        !self.distinct_on.is_empty()
            && !self.order.is_empty()
            && !keys.any(|key| has_set(&key.expr) || key.expr.is_volatile())
    }

    /// The plan with columns for what subqueries name, as far as it can be computed by now.
    fn export(&mut self, compiler: &Compiler<'_>, plan: Plan) -> Result<Plan> {
        let mut ready =
            self.exported.extract_if(.., |(_, value)| placeholders(value, WINDOW).is_empty());
        ready.try_fold(plan, |plan, (column, value)| compiler.with_column(plan, column, value))
    }

    /// Says all expressions over the next step's rows.
    fn rewrite(&mut self, mut step: impl FnMut(Expr) -> Result<Expr>) -> Result<()> {
        let outputs = self.outputs.iter_mut().map(|o| &mut o.value.expr);
        let keys = self.order.iter_mut().map(|(item, ..)| item).chain(&mut self.distinct_on);
        let keys = keys.filter_map(|item| match item {
            OrderItem::Value(value) => Some(&mut value.expr),
            OrderItem::Output(_) => None,
        });
        let sets = self.sets.iter_mut().map(|set| &mut set.expr.expr);
        let collected = self
            .windows
            .iter_mut()
            .chain(sets)
            .chain(self.exported.iter_mut().map(|(_, value)| value));
        for value in outputs.chain(keys).chain(self.having.iter_mut()).chain(collected) {
            *value = step(std::mem::take(value))?;
        }
        Ok(())
    }
}

/// The output that is written like a sort key with an aggregate or a window function. Their
/// compiled forms would differ if the call is volatile.
fn same_output(select: &Select, key: &Tree) -> Option<usize> {
    let has_calls = key.parts().any(|part| matches!(part.kind, Kind::Aggregate(_)));
    select.outputs.iter().position(|it| has_calls && it.value == *key)
}
