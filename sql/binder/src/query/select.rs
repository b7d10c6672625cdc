//! One SELECT.
//!
//! The order of the steps: FROM, then the select list, WHERE, HAVING and ORDER BY are bound over
//! the rows; what they hold of aggregates, window functions and set-returning functions is
//! collected; grouping, windows and unnesting are put on the plan; the bound expressions are
//! rewritten to read their results; and the projection, DISTINCT and the sort end it.

use std::sync::Arc;

use common::error::Report;
use common::sqlstate::SqlState;
use datafusion::common::Column;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::logical_expr::{Expr, LogicalPlan, Window};
use functions::resolve::{self, AggregateCall};
use functions::typed_expr::TypedExpr;
use sqlparser::ast::{
    Distinct as DistinctTree, Expr as Tree, OrderBy, Query, Select, SelectItem,
    SelectItemQualifiedWildcardKind,
};
use syntax::ident::ident_name;
use syntax::rewrite::NO_COLUMN;

use crate::context::Binder;
use crate::context::ctes::Ctes;
use crate::context::environment::{Collected, Environment};
use crate::context::outer_references::outer_reference;
use crate::context::placeholders::{SET, WINDOW, has_set, placeholders, replace_placeholders};
use crate::context::relation::{Output, Relation, filter, result_column};
use crate::context::scope::{Scope, ScopeColumn};
use crate::context::sort_keys::{direction, sorted_by, tells_order};
use crate::error::{BindError, Result};
use crate::expr::unnested;
use crate::query::grouping::Grouping;
use crate::query::order_expressions;
use crate::query::row_order::called;

/// One ORDER BY item, bound: an output column by place, or an expression of its own.
pub(crate) enum OrderItem {
    Output(usize),
    Value(TypedExpr),
}

/// Chooses columns of the FROM items.
type RowColumns<'a> = &'a mut dyn FnMut(&Scope) -> Result<Vec<Output>>;

/// A SELECT's expressions.
pub(crate) struct Expressions {
    pub(crate) outputs: Vec<Output>,
    pub(crate) order: Vec<(OrderItem, bool, bool)>,
    pub(crate) distinct_on: Vec<TypedExpr>,
    having: Option<Expr>,
    /// What is not in the plan yet of [`Collected`].
    windows: Vec<Expr>,
    sets: Vec<resolve::SetReturning>,
    exported: Vec<(Column, Expr)>,
}

impl OrderItem {
    pub(crate) fn value<'a>(&'a self, outputs: &'a [Output]) -> &'a TypedExpr {
        match self {
            Self::Output(at) => &outputs[*at].value,
            Self::Value(value) => value,
        }
    }
}

impl Binder<'_> {
    /// A SELECT, with the ORDER BY of the query that it is the body of, if there is one.
    pub(crate) fn select(
        &self,
        select: &Select,
        query: Option<&Query>,
        outer: Option<&Environment<'_>>,
        ctes: Option<&Ctes<'_>>,
    ) -> Result<Relation> {
        self.select_rows(select, query, outer, ctes, None)
    }

    /// A SELECT for a locking clause (worded `clause`): the columns that `rows` chooses stand
    /// behind its own.
    pub(crate) fn select_with_rows(
        &self,
        select: &Select,
        query: &Query,
        outer: Option<&Environment<'_>>,
        ctes: Option<&Ctes<'_>>,
        clause: &str,
        mut rows: impl FnMut(&Scope) -> Result<Vec<Output>>,
    ) -> Result<Relation> {
        self.select_rows(select, Some(query), outer, ctes, Some((clause, &mut rows)))
    }

    fn select_rows(
        &self,
        select: &Select,
        query: Option<&Query>,
        outer: Option<&Environment<'_>>,
        ctes: Option<&Ctes<'_>>,
        locking: Option<(&str, RowColumns<'_>)>,
    ) -> Result<Relation> {
        let keeps_open = self.keeps_open.take();
        reject_foreign_clauses(select)?;
        let source = self.sources(&select.from, outer, ctes)?;
        let (mut plan, collected) = self.with_row_order(select, source.plan)?;
        let named_windows = self.named_windows(&select.named_window)?;
        let env = Environment {
            collected: Some(&collected),
            aggregates_allowed: true,
            windows_allowed: true,
            sets_allowed: true,
            named_windows: &named_windows,
            ..Environment::new(&source.scope, outer, ctes, "SELECT")
        };
        let outputs = self.select_list(&select.projection, &env)?;
        if let Some(condition) = &select.selection {
            plan = filter(
                plan,
                self.condition(
                    condition,
                    &Environment::new(&source.scope, outer, ctes, "WHERE").filtering(),
                    "WHERE",
                )?,
            )?;
        }
        let mut parts = self.expressions(
            select,
            outputs,
            query.and_then(|query| query.order_by.as_ref()),
            &env,
        )?;
        let grouping = self.grouping(select, &mut parts.outputs, &env)?;
        query.into_iter().try_for_each(|query| self.refuse_own_columns(query, &env))?;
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
            parts.outputs.extend(rows(&source.scope)?);
        }
        if is_grouped {
            plan = self.grouped(
                plan,
                grouping.unwrap_or_default(),
                &mut parts,
                &collected,
                &source.scope,
            )?;
        }
        if parts.windows.iter().any(has_set) {
            plan = self.with_sets(plan, &mut parts)?.0;
        }
        if !parts.windows.is_empty() {
            let mut calls = Vec::new();
            let positions: Vec<usize> = parts
                .windows
                .drain(..)
                .map(|call| crate::expr::aggregates::place_among(call, &mut calls))
                .collect();
            let results: Vec<Expr> =
                positions.iter().map(|at| Expr::Column(result_column(&calls[*at]))).collect();
            plan = window_plan(plan, calls)?;
            parts.rewrite(|value| replace_placeholders(value, WINDOW, &results))?;
        }
        plan = parts.export(plan)?;
        let mut distinct = select.distinct.as_ref();
        if !parts.sets.is_empty() {
            if parts.is_distinct_before_sets() {
                (plan, distinct) = (self.first_of_each(plan, &mut parts)?, None);
            }
            plan = self.with_sets(plan, &mut parts)?.0;
            let with_ties = query.is_some_and(super::limit::has_ties);
            if !parts.order.is_empty() && distinct.is_none() && !with_ties {
                // The rows of one call keep their order through the sort.
                let number;
                (plan, number) =
                    self.with_number(plan, self.row_number(Vec::new(), Vec::new())?)?;
                parts.order.push((OrderItem::Value(number), false, false));
            }
        }
        self.finish(plan, parts, distinct, keeps_open)
    }

    /// The plan with the result of a window function as one more column, under a name of its own.
    pub(crate) fn with_number(
        &self,
        plan: LogicalPlan,
        call: TypedExpr,
    ) -> Result<(LogicalPlan, TypedExpr)> {
        let name = self.unique("n");
        Ok((
            window_plan(plan, vec![call.expr.alias(&name)])?,
            TypedExpr::new(Expr::Column(Column::from_name(name)), call.ty),
        ))
    }

    /// The groups for which HAVING holds; the expressions become ones over these.
    fn grouped(
        &self,
        mut plan: LogicalPlan,
        mut grouping: Grouping,
        parts: &mut Expressions,
        collected: &Collected,
        scope: &Scope,
    ) -> Result<LogicalPlan> {
        if grouping.names_sets() {
            let results;
            (plan, results) = self.with_sets(plan, parts)?;
            grouping.with_sets(&results)?;
        }
        parts.rewrite(|value| self.over_groups(value, &mut grouping, scope))?;
        self.check_direct_arguments(collected, &mut grouping, scope)?;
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
        let groups = parts.export(grouping.plan(self, plan, aggregates)?)?;
        parts.having.take().into_iter().try_fold(groups, filter)
    }

    /// The rows of the set-returning functions, and the result of each.
    fn with_sets(
        &self,
        plan: LogicalPlan,
        parts: &mut Expressions,
    ) -> Result<(LogicalPlan, Vec<Expr>)> {
        let (plan, results) = self.unnest_select_list(plan, std::mem::take(&mut parts.sets))?;
        parts.rewrite(|value| replace_placeholders(value, SET, &results))?;
        Ok((plan, results))
    }

    /// The rows of FROM; when an aggregate tells their order, with that.
    fn with_row_order(
        &self,
        select: &Select,
        plan: LogicalPlan,
    ) -> Result<(LogicalPlan, Collected)> {
        let is_one = matches!(select.from.as_slice(), [item] if item.joins.is_empty());
        let numbered = if is_one && called(select, tells_order).is_some() {
            self.numbered_by_sort(&plan)?
        } else {
            None
        };
        let (numbered, row_order) = numbered.unzip();
        let has_groups = matches!(&select.group_by, sqlparser::ast::GroupByExpr::Expressions(items, _) if !items.is_empty());
        Ok((numbered.unwrap_or(plan), Collected { row_order, has_groups, ..Collected::default() }))
    }

    /// Binds HAVING, ORDER BY and DISTINCT ON over the rows of FROM.
    fn expressions(
        &self,
        select: &Select,
        outputs: Vec<Output>,
        order: Option<&OrderBy>,
        env: &Environment<'_>,
    ) -> Result<Expressions> {
        let having = select
            .having
            .as_ref()
            .map(|tree| {
                self.condition(tree, &env.inside("HAVING", true, false).filtering(), "HAVING")
            })
            .transpose()?;
        if let Some(DistinctTree::Distinct) = &select.distinct {
            for (at, output) in outputs.iter().enumerate() {
                resolve::check_equality(output.value.ty).map_err(|error| {
                    match select.projection.get(at) {
                        Some(
                            SelectItem::UnnamedExpr(tree)
                            | SelectItem::ExprWithAlias { expr: tree, .. },
                        ) => self.at_beginning(tree, error.into()),
                        _ => error.into(),
                    }
                })?;
            }
        }
        let mut items = Vec::new();
        if let Some(order) = order {
            for item in order_expressions(order)? {
                let (descending, nulls_first) = direction(item)?;
                let bound = self.order_item(&item.expr, "ORDER BY", &outputs, env)?;
                let value = bound.value(&outputs);
                resolve::check_order(value.ty)
                    .map_err(|error| self.at_beginning(&item.expr, error.into()))?;
                if matches!(
                    (&bound, &select.distinct),
                    (OrderItem::Value(_), Some(DistinctTree::Distinct))
                ) {
                    let message =
                        "for SELECT DISTINCT, ORDER BY expressions must appear in select list";
                    return Err(self.at_beginning(
                        &item.expr,
                        BindError::new(SqlState::INVALID_COLUMN_REFERENCE, message),
                    ));
                }
                let key = sorted_by(value.clone(), item);
                items.push((
                    if key.collation == value.collation { bound } else { OrderItem::Value(key) },
                    descending,
                    nulls_first,
                ));
            }
        }
        let mut distinct_on = Vec::new();
        if let Some(DistinctTree::On(trees)) = &select.distinct {
            for tree in trees {
                distinct_on.push(
                    self.order_item(tree, "DISTINCT ON", &outputs, env)?.value(&outputs).clone(),
                );
            }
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

    /// The output columns of a select list.
    pub(crate) fn select_list(
        &self,
        items: &[SelectItem],
        env: &Environment<'_>,
    ) -> Result<Vec<Output>> {
        let star = |column: &ScopeColumn| Output {
            name: column.name.clone(),
            value: column.value.clone(),
            origin: column.origin,
        };
        let mut outputs = Vec::with_capacity(items.len());
        for item in items {
            match item {
                SelectItem::Wildcard(options) => {
                    let position = options.wildcard_token.0.span.start;
                    if env.scope.tables.is_empty() {
                        let error = BindError::new(
                            SqlState::SYNTAX_ERROR,
                            "SELECT * with no tables specified is not valid",
                        );
                        return Err(error.at(syntax::position::position_of(position, self.source)));
                    }
                    env.scope.star().for_each(|column| {
                        self.note_place(&column.value.expr, position, env);
                        self.note_read(column);
                    });
                    outputs.extend(env.scope.star().map(star));
                }
                SelectItem::QualifiedWildcard(
                    SelectItemQualifiedWildcardKind::ObjectName(name),
                    options,
                ) => {
                    let parts = syntax::ident::name_parts(name)?;
                    let (schema, table) = match parts.as_slice() {
                        [table] => (None, table),
                        [schema, table] | [_, schema, table] => (Some(schema.as_str()), table),
                        [_, _, _, _, ..] => {
                            let message = format!(
                                "improper qualified name (too many dotted names): {}.*",
                                parts.join(".")
                            );
                            return Err(BindError::new(SqlState::SYNTAX_ERROR, message));
                        }
                        [] => continue,
                    };
                    match env.scope.table(schema, table)? {
                        Some(found) => {
                            if let Some(ident) = name.0.first().and_then(|part| part.as_ident()) {
                                found.columns.iter().for_each(|column| {
                                    self.note_place(&column.value.expr, ident.span.start, env)
                                });
                            }
                            // What a CYCLE or SEARCH clause leaves out.
                            let excepted = options.opt_except.iter().flat_map(|e| {
                                std::iter::once(&e.first_element).chain(&e.additional_elements)
                            });
                            let excepted: Vec<String> = excepted.map(ident_name).collect();
                            found.columns.iter().for_each(|column| self.note_read(column));
                            outputs.extend(
                                found
                                    .columns
                                    .iter()
                                    .filter(|column| !excepted.contains(&column.name))
                                    .map(star),
                            );
                        }
                        None => outputs.extend(self.outer_star(&parts, (schema, table), env)?),
                    }
                }
                SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::Expr(tree), _) => {
                    outputs.extend(row_outputs(&self.expanded_row(tree, env)?)?);
                }
                SelectItem::UnnamedExpr(Tree::Identifier(ident)) if ident.value == NO_COLUMN => {}
                SelectItem::UnnamedExpr(tree)
                    if let Tree::QualifiedWildcard(name, _) = unnested(tree) =>
                {
                    let item = SelectItem::QualifiedWildcard(
                        SelectItemQualifiedWildcardKind::ObjectName(name.clone()),
                        Default::default(),
                    );
                    outputs.extend(self.select_list(&[item], env)?);
                }
                SelectItem::ExprWithAliases { .. } => {
                    return Err(BindError::unsupported("several names for one column"));
                }
                SelectItem::UnnamedExpr(tree) => match crate::expr::rows::starred(tree) {
                    Some(row) => outputs.extend(row_outputs(&self.expanded_row(&row, env)?)?),
                    None => outputs.push(named_by_subquery(self.output(
                        tree,
                        syntax::output_name::of(tree),
                        env,
                    )?)),
                },
                SelectItem::ExprWithAlias { expr, alias } => {
                    outputs.push(self.output(expr, ident_name(alias), env)?)
                }
            }
        }
        Ok(outputs)
    }

    /// The columns of `t.*` where `t` is no FROM item of this query.
    fn outer_star(
        &self,
        name: &[String],
        (schema, table): (Option<&str>, &str),
        env: &Environment<'_>,
    ) -> Result<Vec<Output>> {
        let is_own_column = name.len() == 1 && env.scope.column(table)?.is_some();
        for around in
            std::iter::successors(env.outer, |level| level.outer).filter(|_| !is_own_column)
        {
            let Some(found) = around.scope.table(schema, table)? else { continue };
            let column = |column: &ScopeColumn| {
                self.note_read(column);
                let value = TypedExpr {
                    expr: outer_reference(column, around.scope),
                    ..column.value.clone()
                };
                Output { name: column.name.clone(), value, origin: None }
            };
            return Ok(found.columns.iter().map(column).collect());
        }
        let row = self.starred_value(name, env)?.ok_or_else(|| self.missing_item(table, env))?;
        row_outputs(&self.with_fields_read(row, None))
    }

    fn output(&self, tree: &Tree, name: String, env: &Environment<'_>) -> Result<Output> {
        let value = self.expression(tree, env)?;
        let is_unique = |all: &&Collected| {
            functions::effects::has_subquery(&value.expr)
                || all.aggregates.borrow().iter().any(Expr::is_volatile)
        };
        if let Some(collected) = env.collected.filter(is_unique) {
            collected.listed.borrow_mut().push((unnested(tree).clone(), value.clone()));
        }
        let origin = match &value.expr {
            Expr::Column(_) => env
                .scope
                .tables
                .iter()
                .flat_map(|t| &t.columns)
                .find(|c| c.value.expr == value.expr)
                .and_then(|c| c.origin),
            _ => None,
        };
        Ok(Output { name, value, origin })
    }

    /// An expression that may repeat an item of the select list.
    pub(crate) fn listed_or_new(&self, tree: &Tree, env: &Environment<'_>) -> Result<TypedExpr> {
        let listed = env.collected.and_then(|all| {
            all.listed.borrow().iter().find(|(item, _)| item == unnested(tree)).cloned()
        });
        listed.map_or_else(|| self.expression(tree, env), |(_, value)| Ok(value))
    }

    /// An ORDER BY item means an output column by name or number, or else an expression over the
    /// rows.
    fn order_item(
        &self,
        tree: &Tree,
        clause: &str,
        outputs: &[Output],
        env: &Environment<'_>,
    ) -> Result<OrderItem> {
        if let Some(at) = self.output_meant(tree, clause, outputs)? {
            return Ok(OrderItem::Output(at));
        }
        let value = self.listed_or_new(tree, env)?;
        // The same expression as an output column: that column.
        let is_same =
            |o: &Output| o.value.expr == value.expr && o.value.collation == value.collation;
        match outputs.iter().position(is_same) {
            Some(at) => Ok(OrderItem::Output(at)),
            None => Ok(OrderItem::Value(value)),
        }
    }
}

impl Expressions {
    /// Set-returning functions come behind a sort that none of them is a key of, and so behind its
    /// DISTINCT ON.
    fn is_distinct_before_sets(&self) -> bool {
        let mut keys =
            self.order.iter().map(|(item, ..)| item.value(&self.outputs)).chain(&self.distinct_on);
        !self.distinct_on.is_empty()
            && !self.order.is_empty()
            && !keys.any(|key| has_set(&key.expr) || key.expr.is_volatile())
    }

    /// The plan with columns for what subqueries name, as far as it can be computed by now.
    fn export(&mut self, plan: LogicalPlan) -> Result<LogicalPlan> {
        let mut ready =
            self.exported.extract_if(.., |(_, value)| placeholders(value, WINDOW).is_empty());
        ready.try_fold(plan, |plan, (column, value)| {
            crate::context::relation::with_column(plan, column, value)
        })
    }

    /// Says all expressions over the next step's rows.
    fn rewrite(&mut self, mut step: impl FnMut(Expr) -> Result<Expr>) -> Result<()> {
        let outputs = self.outputs.iter_mut().map(|o| &mut o.value.expr);
        let order = self.order.iter_mut().filter_map(|(item, ..)| match item {
            OrderItem::Value(value) => Some(&mut value.expr),
            OrderItem::Output(_) => None,
        });
        let sets = self.sets.iter_mut().map(|set| &mut set.expr.expr);
        let collected = self
            .windows
            .iter_mut()
            .chain(sets)
            .chain(self.exported.iter_mut().map(|(_, value)| value));
        for value in outputs
            .chain(order)
            .chain(self.distinct_on.iter_mut().map(|v| &mut v.expr))
            .chain(self.having.iter_mut())
            .chain(collected)
        {
            *value = step(std::mem::take(value))?;
        }
        Ok(())
    }
}

/// A subquery goes by its column's name, which the text does not tell where that is a star.
fn named_by_subquery(output: Output) -> Output {
    let (Expr::ScalarSubquery(query), "?column?") = (&output.value.expr, &*output.name) else {
        return output;
    };
    match query
        .subquery
        .schema()
        .field(0)
        .name()
        .split_once(functions::typed_expr::PLAN_NAME_SEPARATOR)
    {
        Some((name, _)) if !name.is_empty() => Output { name: name.to_owned(), ..output },
        _ => output,
    }
}

/// The columns of a row as output columns.
pub(crate) fn row_outputs(row: &TypedExpr) -> Result<Vec<Output>> {
    Ok(crate::expr::rows::fields(row)?
        .into_iter()
        .map(|(name, value)| Output { name, value, origin: None })
        .collect())
}

/// Window functions on a plan; those with the same partitions and order are computed together.
pub(crate) fn window_plan(plan: LogicalPlan, windows: Vec<Expr>) -> Result<LogicalPlan> {
    let mut plan = plan;
    let mut rest = windows;
    rest.dedup();
    while !rest.is_empty() {
        let key = |e: &Expr| match e.clone().unalias() {
            Expr::WindowFunction(w) => {
                Some((w.params.partition_by.clone(), w.params.order_by.clone()))
            }
            _ => None,
        };
        let first = key(&rest[0]);
        let (same, others): (Vec<Expr>, Vec<Expr>) =
            rest.into_iter().partition(|e| key(e) == first);
        let (input, same) = with_drawn_keys(plan, same)?;
        plan = LogicalPlan::Window(Window::try_new(same, Arc::new(input))?);
        rest = others;
    }
    Ok(plan)
}

/// Calls over one window, of which the keys that are volatile or have subqueries are columns of the
/// plan: the sort and the window would each compute them for themselves, and not know them for the
/// same.
fn with_drawn_keys(mut plan: LogicalPlan, calls: Vec<Expr>) -> Result<(LogicalPlan, Vec<Expr>)> {
    let width = plan.schema().fields().len();
    let mut changed = Vec::with_capacity(calls.len());
    for call in calls {
        let mut bare = call.clone().unalias();
        let Expr::WindowFunction(window) = &mut bare else {
            return Err(Report::internal("a window has no window function").into());
        };
        let keys = window
            .params
            .partition_by
            .iter_mut()
            .chain(window.params.order_by.iter_mut().map(|key| &mut key.expr));
        let mut drawn = Vec::new();
        for (at, key) in keys
            .filter(|key| key.is_volatile() || functions::effects::has_subquery(key))
            .enumerate()
        {
            let column =
                Column::from_name(crate::context::plan_name("", &format!("drawn{}", width + at)));
            let value = std::mem::replace(key, Expr::Column(column.clone()));
            drawn.push((value.clone(), key.clone()));
            if changed.is_empty() {
                plan = crate::context::relation::with_column(plan, column, value)?;
            }
        }
        // A frame of distances has the key among the arguments.
        let known = |part: Expr| {
            Ok(drawn
                .iter()
                .find(|(value, _)| *value == part)
                .map_or(Transformed::no(part), |(_, key)| Transformed::yes(key.clone())))
        };
        changed.push(if drawn.is_empty() {
            call
        } else {
            bare.transform_down(known)?.data.alias(result_column(&call).name)
        });
    }
    Ok((plan, changed))
}

fn reject_foreign_clauses(select: &Select) -> Result<()> {
    if select.into.is_some() {
        return Err(BindError::new(SqlState::SYNTAX_ERROR, "SELECT ... INTO is not allowed here"));
    }
    let foreign = [
        (select.top.is_some(), "TOP"),
        (!select.lateral_views.is_empty(), "LATERAL VIEW"),
        (select.prewhere.is_some(), "PREWHERE"),
        (!select.connect_by.is_empty(), "CONNECT BY"),
        (!select.cluster_by.is_empty(), "CLUSTER BY"),
        (!select.distribute_by.is_empty(), "DISTRIBUTE BY"),
        (!select.sort_by.is_empty(), "SORT BY"),
        (select.qualify.is_some(), "QUALIFY"),
        (select.value_table_mode.is_some(), "SELECT AS VALUE"),
        (select.exclude.is_some(), "EXCLUDE"),
    ];
    match foreign.iter().find(|(is_there, _)| *is_there) {
        Some((_, name)) => Err(BindError::unsupported(name)),
        None => Ok(()),
    }
}
