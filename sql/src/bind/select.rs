//! One SELECT.
//!
//! The order of the steps: FROM, then the select list, WHERE, HAVING and ORDER BY are bound over the rows; what they hold of aggregates, window
//! functions and set-returning functions is collected; grouping, windows and unnesting are put on the plan; the bound expressions are rewritten
//! to read their results; and the projection, DISTINCT and the sort end it.

use std::sync::Arc;

use common::sqlstate::SqlState;
use common::types::SqlType;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{Column, TableReference};
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, Window};
use functions::resolve::{self, AggregateCall};
use functions::typed_expr::TypedExpr;
use sqlparser::ast::{
    Distinct as DistinctTree, Expr as Tree, Ident, ObjectName, OrderBy, Select, SelectItem, SelectItemQualifiedWildcardKind,
};

use super::Binder;
use super::ctes::Ctes;
use super::environment::{Collected, Environment};
use super::expression::unnested;
use super::grouping::Grouping;
use super::query::{direction, order_expressions};
use super::relation::{Output, Relation, filter};
use super::row_order::{called, tells_order};
use super::scope::{Scope, ScopeColumn, folded};
use crate::error::{BindError, Result};
use crate::rewrites::NO_COLUMN;

/// One ORDER BY item, bound: an output column by place, or an expression of its own.
pub(super) enum OrderItem {
    Output(usize),
    Value(TypedExpr),
}

/// Chooses columns of the FROM items.
type RowColumns<'a> = &'a mut dyn FnMut(&Scope) -> Result<Vec<Output>>;

/// A SELECT's expressions.
pub(super) struct Expressions {
    pub(super) outputs: Vec<Output>,
    pub(super) order: Vec<(OrderItem, bool, bool)>,
    pub(super) distinct_on: Vec<TypedExpr>,
    having: Option<Expr>,
    /// What is not in the plan yet of [`Collected`].
    windows: Vec<Expr>,
    sets: Vec<resolve::SetReturning>,
    exported: Vec<(Column, Expr)>,
}

/// The type of the output column that an item of ORDER BY means.
fn type_of_item(item: &OrderItem, outputs: &[Output]) -> SqlType {
    match item {
        OrderItem::Output(at) => outputs[*at].value.ty,
        OrderItem::Value(value) => value.ty,
    }
}

impl Binder<'_> {
    pub(crate) fn select(
        &self,
        select: &Select,
        order: Option<&OrderBy>,
        outer: Option<&Environment<'_>>,
        ctes: Option<&Ctes<'_>>,
    ) -> Result<Relation> {
        self.select_rows(select, order, outer, ctes, None)
    }

    /// A SELECT for a locking clause (worded `clause`): the columns that `rows` chooses stand behind its own.
    pub(crate) fn select_with_rows(
        &self,
        select: &Select,
        order: Option<&OrderBy>,
        outer: Option<&Environment<'_>>,
        ctes: Option<&Ctes<'_>>,
        clause: &str,
        mut rows: impl FnMut(&Scope) -> Result<Vec<Output>>,
    ) -> Result<Relation> {
        self.select_rows(select, order, outer, ctes, Some((clause, &mut rows)))
    }

    fn select_rows(
        &self,
        select: &Select,
        order: Option<&OrderBy>,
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
            plan = filter(plan, self.condition(condition, &Environment::new(&source.scope, outer, ctes, "WHERE").filtering(), "WHERE")?)?;
        }
        let mut parts = self.expressions(select, outputs, order, &env)?;
        let grouping = self.grouping(select, &mut parts.outputs, &env)?;
        self.check_windows(&env)?;
        let is_grouped = grouping.is_some() || parts.having.is_some() || !collected.aggregates.borrow().is_empty();
        (parts.windows, parts.sets, parts.exported) = (collected.windows.take(), collected.sets.take(), collected.exported.take());
        if let Some((clause, rows)) = locking {
            super::row_locks::check_calls(clause, is_grouped, !parts.windows.is_empty(), !parts.sets.is_empty())?;
            parts.outputs.extend(rows(&source.scope)?);
        }
        if is_grouped {
            plan = self.grouped(plan, grouping.unwrap_or_default(), &mut parts, &collected, &source.scope)?;
        }
        if parts.windows.iter().any(has_set) {
            plan = self.with_sets(plan, &mut parts)?.0;
        }
        if !parts.windows.is_empty() {
            let mut calls = Vec::new();
            let places: Vec<usize> = parts.windows.drain(..).map(|call| super::aggregates::place_among(call, &mut calls)).collect();
            let results: Vec<Expr> = places.iter().map(|at| Expr::Column(result_column(&calls[*at]))).collect();
            plan = window_plan(plan, calls)?;
            parts.rewrite(|value| replace_placeholders(value, WINDOW, &results))?;
        }
        plan = parts.export(plan)?;
        if !parts.sets.is_empty() {
            plan = self.with_sets(plan, &mut parts)?.0;
            if !parts.order.is_empty() && select.distinct.is_none() {
                // The rows of one call keep their order through the sort.
                let (number, name) = (self.row_number(Vec::new(), Vec::new())?, self.unique("n"));
                plan = window_plan(plan, vec![number.expr.alias(&name)])?;
                parts.order.push((OrderItem::Value(TypedExpr::new(Expr::Column(Column::from_name(name)), number.ty)), false, false));
            }
        }
        self.finish(plan, parts, select.distinct.as_ref(), keeps_open)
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
            aggregates
                .push(resolve::aggregate(&self.cx(), AggregateCall { star: true, ..AggregateCall::plain("count", Vec::new()) })?.expr);
        }
        let groups = parts.export(grouping.plan(self, plan, aggregates)?)?;
        parts.having.take().into_iter().try_fold(groups, filter)
    }

    /// The rows of the set-returning functions, and the result of each.
    fn with_sets(&self, plan: LogicalPlan, parts: &mut Expressions) -> Result<(LogicalPlan, Vec<Expr>)> {
        let (plan, results) = self.unnest_select_list(plan, std::mem::take(&mut parts.sets))?;
        parts.rewrite(|value| replace_placeholders(value, SET, &results))?;
        Ok((plan, results))
    }

    /// The rows of FROM; when an aggregate tells their order, with that.
    fn with_row_order(&self, select: &Select, plan: LogicalPlan) -> Result<(LogicalPlan, Collected)> {
        let is_one = matches!(select.from.as_slice(), [item] if item.joins.is_empty());
        let numbered = if is_one && called(select, tells_order).is_some() { self.numbered_by_sort(&plan)? } else { None };
        let (numbered, row_order) = numbered.unzip();
        let has_groups = matches!(&select.group_by, sqlparser::ast::GroupByExpr::Expressions(items, _) if !items.is_empty());
        Ok((numbered.unwrap_or(plan), Collected { row_order, has_groups, ..Collected::default() }))
    }

    /// Binds HAVING, ORDER BY and DISTINCT ON over the rows of FROM.
    fn expressions(&self, select: &Select, outputs: Vec<Output>, order: Option<&OrderBy>, env: &Environment<'_>) -> Result<Expressions> {
        let having = select
            .having
            .as_ref()
            .map(|tree| self.condition(tree, &env.inside("HAVING", true, false).filtering(), "HAVING"))
            .transpose()?;
        if let Some(DistinctTree::Distinct) = &select.distinct {
            for (at, output) in outputs.iter().enumerate() {
                resolve::check_equality(output.value.ty).map_err(|error| match select.projection.get(at) {
                    Some(SelectItem::UnnamedExpr(tree) | SelectItem::ExprWithAlias { expr: tree, .. }) => {
                        self.at_beginning(tree, error.into())
                    }
                    _ => error.into(),
                })?;
            }
        }
        let mut items = Vec::new();
        if let Some(order) = order {
            for item in order_expressions(order)? {
                let (descending, nulls_first) = direction(item)?;
                let bound = self.order_item(&item.expr, "ORDER BY", &outputs, env)?;
                let ty = type_of_item(&bound, &outputs);
                resolve::check_order(ty).map_err(|error| self.at_beginning(&item.expr, error.into()))?;
                if matches!((&bound, &select.distinct), (OrderItem::Value(_), Some(DistinctTree::Distinct))) {
                    let message = "for SELECT DISTINCT, ORDER BY expressions must appear in select list";
                    return Err(self.at_beginning(&item.expr, BindError::new(SqlState::INVALID_COLUMN_REFERENCE, message)));
                }
                items.push((bound, descending, nulls_first));
            }
        }
        let mut distinct_on = Vec::new();
        if let Some(DistinctTree::On(trees)) = &select.distinct {
            for tree in trees {
                distinct_on.push(match self.order_item(tree, "DISTINCT ON", &outputs, env)? {
                    OrderItem::Output(at) => outputs[at].value.clone(),
                    OrderItem::Value(value) => value,
                });
            }
        }
        Ok(Expressions { outputs, order: items, distinct_on, having, windows: Vec::new(), sets: Vec::new(), exported: Vec::new() })
    }

    /// The output columns of a select list.
    pub(crate) fn select_list(&self, items: &[SelectItem], env: &Environment<'_>) -> Result<Vec<Output>> {
        let star = |column: &ScopeColumn| Output { name: column.name.clone(), value: column.value.clone(), origin: column.origin };
        let mut outputs = Vec::with_capacity(items.len());
        for item in items {
            match item {
                SelectItem::Wildcard(options) => {
                    let place = options.wildcard_token.0.span.start;
                    if env.scope.tables.is_empty() {
                        let error = BindError::new(SqlState::SYNTAX_ERROR, "SELECT * with no tables specified is not valid");
                        return Err(error.at(crate::parse::position_of(place, self.source)));
                    }
                    env.scope.star().for_each(|column| {
                        self.note_place(&column.value.expr, place, env);
                        self.note_read(column);
                    });
                    outputs.extend(env.scope.star().map(star));
                }
                SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(name), options) => {
                    let parts = super::from_clause::name_parts(name)?;
                    let (schema, table) = match parts.as_slice() {
                        [table] => (None, table),
                        [.., schema, table] => (Some(schema.as_str()), table),
                        [] => continue,
                    };
                    match (env.scope.table(schema, table)?, parts.len()) {
                        (Some(found), _) => {
                            if let Some(ident) = name.0.first().and_then(|part| part.as_ident()) {
                                found.columns.iter().for_each(|column| self.note_place(&column.value.expr, ident.span.start, env));
                            }
                            // What a CYCLE or SEARCH clause leaves out.
                            let excepted =
                                options.opt_except.iter().flat_map(|e| std::iter::once(&e.first_element).chain(&e.additional_elements));
                            let excepted: Vec<String> = excepted.map(folded).collect();
                            found.columns.iter().for_each(|column| self.note_read(column));
                            outputs.extend(found.columns.iter().filter(|column| !excepted.contains(&column.name)).map(star));
                        }
                        // `(c).*` of a column.
                        (None, 1) if env.scope.column(table)?.is_some() => {
                            let row = self.expression(&Tree::Identifier(Ident::with_quote('"', table)), env)?;
                            outputs.extend(row_outputs(&row)?);
                        }
                        (None, _) => match self.or_variable(None, &parts)? {
                            Some(row) => outputs.extend(row_outputs(&row)?),
                            None => outputs.extend(self.outer_star(name, (schema, table), env)?),
                        },
                    }
                }
                SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::Expr(tree), _) => {
                    outputs.extend(row_outputs(&self.expression(tree, env)?)?);
                }
                SelectItem::UnnamedExpr(Tree::Identifier(ident)) if ident.value == NO_COLUMN => {}
                SelectItem::ExprWithAliases { .. } => return Err(BindError::unsupported("several names for one column")),
                SelectItem::UnnamedExpr(tree) => match super::rows::starred(tree) {
                    Some(row) => outputs.extend(row_outputs(&self.expression(&row, env)?)?),
                    None => outputs.push(named_by_subquery(self.output(tree, super::output_name::of(tree), env)?)),
                },
                SelectItem::ExprWithAlias { expr, alias } => outputs.push(self.output(expr, folded(alias), env)?),
            }
        }
        Ok(outputs)
    }

    /// The columns of `t.*` where `t` is a FROM item of an enclosing query.
    fn outer_star(&self, name: &ObjectName, (schema, table): (Option<&str>, &str), env: &Environment<'_>) -> Result<Vec<Output>> {
        let mut level = env.outer;
        while let Some(around) = level {
            if let Some(found) = around.scope.table(schema, table)? {
                let column = |column: &ScopeColumn| {
                    let mut parts: Vec<Ident> = name.0.iter().filter_map(|part| part.as_ident().cloned()).collect();
                    parts.push(Ident::with_quote('"', &column.name));
                    let value = self.expression(&Tree::CompoundIdentifier(parts), env)?;
                    Ok(Output { name: column.name.clone(), value, origin: None })
                };
                return found.columns.iter().map(column).collect();
            }
            level = around.outer;
        }
        Err(self.missing_item(table, env))
    }

    fn output(&self, tree: &Tree, name: String, env: &Environment<'_>) -> Result<Output> {
        let value = self.expression(tree, env)?;
        let is_unique =
            |all: &&Collected| functions::effects::has_subquery(&value.expr) || all.aggregates.borrow().iter().any(Expr::is_volatile);
        if let Some(collected) = env.collected.filter(is_unique) {
            collected.listed.borrow_mut().push((unnested(tree).clone(), value.clone()));
        }
        let origin = match &value.expr {
            Expr::Column(_) => env.scope.tables.iter().flat_map(|t| &t.columns).find(|c| c.value.expr == value.expr).and_then(|c| c.origin),
            _ => None,
        };
        Ok(Output { name, value, origin })
    }

    /// An expression that may repeat an item of the select list.
    pub(super) fn listed_or_new(&self, tree: &Tree, env: &Environment<'_>) -> Result<TypedExpr> {
        let listed = env.collected.and_then(|all| all.listed.borrow().iter().find(|(item, _)| item == unnested(tree)).cloned());
        listed.map_or_else(|| self.expression(tree, env), |(_, value)| Ok(value))
    }

    /// An ORDER BY item means an output column by name or number, or else an expression over the rows.
    fn order_item(&self, tree: &Tree, clause: &str, outputs: &[Output], env: &Environment<'_>) -> Result<OrderItem> {
        if let Some(at) = self.output_meant(tree, clause, outputs)? {
            return Ok(OrderItem::Output(at));
        }
        let value = self.listed_or_new(tree, env)?;
        // The same expression as an output column: that column.
        let is_same = |o: &Output| o.value.expr == value.expr && o.value.collation == value.collation;
        match outputs.iter().position(is_same) {
            Some(at) => Ok(OrderItem::Output(at)),
            None => Ok(OrderItem::Value(value)),
        }
    }
}

impl Expressions {
    /// The plan with columns for what subqueries name, as far as it can be computed by now.
    fn export(&mut self, plan: LogicalPlan) -> Result<LogicalPlan> {
        let mut ready = self.exported.extract_if(.., |(_, value)| placeholders(value, WINDOW).is_empty());
        ready.try_fold(plan, |plan, (column, value)| super::relation::with_column(plan, column, value))
    }

    /// Says all expressions over the next step's rows.
    fn rewrite(&mut self, mut step: impl FnMut(Expr) -> Result<Expr>) -> Result<()> {
        let outputs = self.outputs.iter_mut().map(|o| &mut o.value.expr);
        let order = self.order.iter_mut().filter_map(|(item, ..)| match item {
            OrderItem::Value(value) => Some(&mut value.expr),
            OrderItem::Output(_) => None,
        });
        let sets = self.sets.iter_mut().map(|set| &mut set.expr.expr);
        let collected = self.windows.iter_mut().chain(sets).chain(self.exported.iter_mut().map(|(_, value)| value));
        for value in
            outputs.chain(order).chain(self.distinct_on.iter_mut().map(|v| &mut v.expr)).chain(self.having.iter_mut()).chain(collected)
        {
            *value = step(std::mem::take(value))?;
        }
        Ok(())
    }
}

/// Qualifier of the columns that stand for window functions and for set-returning functions until these are in the plan.
pub(crate) const WINDOW: &str = "\u{1}w";
pub(crate) const SET: &str = "\u{1}s";

/// A subquery goes by its column's name, which the text does not tell where that is a star.
fn named_by_subquery(output: Output) -> Output {
    let (Expr::ScalarSubquery(query), "?column?") = (&output.value.expr, &*output.name) else { return output };
    match query.subquery.schema().field(0).name().split_once(functions::typed_expr::PLAN_NAME_SEPARATOR) {
        Some((name, _)) if !name.is_empty() => Output { name: name.to_owned(), ..output },
        _ => output,
    }
}

/// The columns of a row as output columns.
pub(super) fn row_outputs(row: &TypedExpr) -> Result<Vec<Output>> {
    Ok(super::rows::fields(row)?.into_iter().map(|(name, value)| Output { name, value, origin: None }).collect())
}

/// The column that stands for the `at`-th of them.
pub(crate) fn placeholder(kind: &str, at: usize) -> Expr {
    Expr::Column(Column::new(Some(TableReference::bare(kind)), at.to_string()))
}

/// The numbers of the placeholders of a kind in an expression.
pub(crate) fn placeholders(expr: &Expr, kind: &str) -> Vec<usize> {
    let is_one = |c: &&Column| c.relation.as_ref().is_some_and(|r| r.table() == kind);
    expr.column_refs().into_iter().filter(is_one).filter_map(|c| c.name.parse().ok()).collect()
}

/// Whether an expression calls a set-returning function.
pub(crate) fn has_set(expr: &Expr) -> bool {
    !placeholders(expr, SET).is_empty()
}

pub(crate) fn replace_placeholders(expr: Expr, kind: &str, results: &[Expr]) -> Result<Expr> {
    let replaced = expr.transform_down(|e| {
        let found = match &e {
            Expr::Column(Column { relation: Some(relation), name, .. }) if relation.table() == kind => {
                name.parse::<usize>().ok().and_then(|at| results.get(at))
            }
            _ => None,
        };
        Ok(match found {
            Some(result) => Transformed::yes(result.clone()),
            None => Transformed::no(e),
        })
    })?;
    Ok(replaced.data)
}

/// The column by which a plan node gives the result of an expression.
pub(crate) fn result_column(expr: &Expr) -> Column {
    let (relation, name) = expr.qualified_name();
    Column::new(relation, name)
}

/// Window functions on a plan; those with the same partitions and order are computed together.
pub(crate) fn window_plan(plan: LogicalPlan, windows: Vec<Expr>) -> Result<LogicalPlan> {
    let mut plan = plan;
    let mut rest = windows;
    rest.dedup();
    while !rest.is_empty() {
        let key = |e: &Expr| match e.clone().unalias() {
            Expr::WindowFunction(w) => Some((w.params.partition_by.clone(), w.params.order_by.clone())),
            _ => None,
        };
        let first = key(&rest[0]);
        let (same, others): (Vec<Expr>, Vec<Expr>) = rest.into_iter().partition(|e| key(e) == first);
        plan = LogicalPlan::Window(Window::try_new(same, Arc::new(plan))?);
        rest = others;
    }
    Ok(plan)
}

/// What carries a value in a plan.
pub(crate) fn arrow_type(value: &TypedExpr, plan: &LogicalPlan) -> Result<DataType> {
    Ok(value.expr.get_type(plan.schema())?)
}

pub(crate) fn missing_from(table: &str) -> BindError {
    BindError::new(SqlState::UNDEFINED_TABLE, format!("missing FROM-clause entry for table \"{table}\""))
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
