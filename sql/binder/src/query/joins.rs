//! Joins: by commas, ON, USING and NATURAL, and with LATERAL items.

use common::sqlstate::SqlState;
use datafusion::common::JoinType;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, lit};
use functions::resolve;
use functions::typed_expr::TypedExpr;
use syntax::ast::{self, FromItem, Join, JoinCondition, JoinKind, SourceKind};

use crate::context::Binder;
use crate::context::ctes::Ctes;
use crate::context::environment::Environment;
use crate::context::outer_references::{as_subquery, referenced, references_of};
use crate::context::relation::filter;
use crate::context::scope::{Scope, ScopeColumn, ScopeTable, Source};
use crate::error::{BindError, Result};
use crate::expr::positions::at_column;
use crate::query::set_returning::FunctionItem;

/// What stands left of a lateral item, as messages call it.
const OWN_FROM: &str = "FROM clause of their own query level";

impl Binder<'_> {
    /// One comma-separated item with its joins, beside what stands left of it.
    pub(crate) fn item_with_joins(
        &self,
        left: Option<Source>,
        item: &FromItem,
        outer: Option<&Environment<'_>>,
        ctes: Option<&Ctes<'_>>,
    ) -> Result<Source> {
        let alone = |outer: Option<&Environment<'_>>| {
            self.joins(self.factor(&item.first, outer, ctes)?, &item.joins, outer, ctes)
        };
        let Some(left) = left else { return alone(outer) };
        // Such joins mean the same when what stands before the comma is a part of their left side,
        // and need not run once for each of its rows.
        let is_plain = |join: &Join| {
            !join.kind.may_miss_left()
                && matches!(join.condition, JoinCondition::Cross | JoinCondition::On(_))
        };
        if is_lateral(&item.first) && item.joins.iter().all(is_plain) {
            let joined = self.lateral(
                left,
                &item.first,
                JoinType::Inner,
                &JoinCondition::Cross,
                outer,
                ctes,
            )?;
            return self.joins(joined, &item.joins, outer, ctes);
        }
        let mut right = if has_lateral(item) {
            alone(Some(&Environment::new(&left.scope, outer, ctes, OWN_FROM)))?
        } else {
            alone(outer)?
        };
        if item_named_by(&right.plan, &left.scope).is_some() {
            right.plan = LogicalPlan::Subquery(as_subquery(right.plan));
        }
        self.join(left, right, JoinType::Inner, &JoinCondition::Cross, outer, ctes)
    }

    fn joins(
        &self,
        mut source: Source,
        joins: &[Join],
        outer: Option<&Environment<'_>>,
        ctes: Option<&Ctes<'_>>,
    ) -> Result<Source> {
        for join in joins {
            let (kind, constraint) = (join_type(join.kind), &join.condition);
            source = if is_lateral(&join.right) {
                self.lateral(source, &join.right, kind, constraint, outer, ctes)?
            } else {
                let right = self.factor(&join.right, outer, ctes)?;
                self.join(source, right, kind, constraint, outer, ctes)?
            };
        }
        Ok(source)
    }

    pub(crate) fn join(
        &self,
        left: Source,
        right: Source,
        kind: JoinType,
        constraint: &JoinCondition,
        outer: Option<&Environment<'_>>,
        ctes: Option<&Ctes<'_>>,
    ) -> Result<Source> {
        let left = if matches!(kind, JoinType::Right | JoinType::Full) {
            self.optional(left)?
        } else {
            left
        };
        let right = if matches!(kind, JoinType::Left | JoinType::Full) {
            self.optional(right)?
        } else {
            right
        };
        match constraint {
            JoinCondition::Cross => {
                let mut scope = left.scope;
                scope.append(right.scope)?;
                let plan = join_plan(left.plan, right.plan, kind, lit(true))?;
                Ok(Source { plan, scope })
            }
            JoinCondition::On(condition) => {
                let mut scope = left.scope;
                scope.append(right.scope)?;
                let env = Environment::new(&scope, outer, ctes, "JOIN conditions").filtering();
                let on = self.condition(condition, &env, "JOIN/ON")?;
                let on = self.with_full_tids(on, &[&left.plan, &right.plan]);
                let plan = if kind == JoinType::Inner && crate::context::needs_plan(&on) {
                    filter(join_plan(left.plan, right.plan, kind, lit(true))?, on)?
                } else {
                    join_plan(left.plan, right.plan, kind, on)?
                };
                Ok(Source { plan, scope })
            }
            JoinCondition::Using(names, alias) => {
                let names: Vec<String> = names.iter().map(|name| name.name.clone()).collect();
                let mut source = self.join_using(left, right, kind, &names)?;
                if let Some(alias) = alias {
                    // Under this name alone: without it they are the join's merged columns.
                    let columns = source.scope.star().take(names.len());
                    let columns =
                        columns.map(|it| ScopeColumn { merged: true, ..it.clone() }).collect();
                    let table =
                        ScopeTable { name: alias.name.clone(), columns, ..ScopeTable::default() };
                    source.scope.append(Scope { tables: vec![table] })?;
                }
                Ok(source)
            }
            JoinCondition::Natural => {
                let mut names = Vec::new();
                for column in left.scope.star() {
                    if right.scope.column(&column.name)?.is_some() && !names.contains(&column.name)
                    {
                        names.push(column.name.clone());
                    }
                }
                self.join_using(left, right, kind, &names)
            }
        }
    }

    fn join_using(
        &self,
        left: Source,
        right: Source,
        kind: JoinType,
        names: &[String],
    ) -> Result<Source> {
        let cx = self.cx();
        let mut on = lit(true);
        let mut merged: Vec<(String, TypedExpr)> = Vec::with_capacity(names.len());
        for name in names {
            if merged.iter().any(|(other, ..)| other == name) {
                let message =
                    format!("column name \"{name}\" appears more than once in USING clause");
                return Err(BindError::new(SqlState::DUPLICATE_COLUMN, message));
            }
            let side = |scope: &Scope, side: &str| -> Result<ScopeColumn> {
                let column = scope.column(name).map_err(|_| {
                    let message = format!(
                        "common column name \"{name}\" appears more than once in {side} table"
                    );
                    BindError::new(SqlState::AMBIGUOUS_COLUMN, message)
                })?;
                column.cloned().ok_or_else(|| {
                    let message = format!(
                        "column \"{name}\" specified in USING clause does not exist in {side} \
                         table"
                    );
                    BindError::new(SqlState::UNDEFINED_COLUMN, message)
                })
            };
            let (l, r) = (side(&left.scope, "left")?, side(&right.scope, "right")?);
            self.note_read(&l);
            self.note_read(&r);
            let ty = resolve::common_type(&cx, &[l.value.clone(), r.value.clone()], "JOIN/USING")?;
            let equal = self.operator("=", l.value.clone(), r.value.clone())?.expr;
            on = if on == lit(true) { equal } else { on.and(equal) };
            let value = match kind {
                JoinType::Right => r.value.clone(),
                JoinType::Full => {
                    resolve::call(&cx, "coalesce", vec![l.value.clone(), r.value.clone()], false)?
                }
                // Equal values may look different: the side that has the type already shows.
                JoinType::Inner if l.value.ty != ty && r.value.ty == ty => r.value.clone(),
                _ => l.value.clone(),
            };
            let value = resolve::cast(&cx, value, ty, functions::context::CastContext::Implicit)?;
            merged.push((name.clone(), value));
        }
        let plan = join_plan(left.plan, right.plan, kind, on)?;
        let (mut scope, mut right_scope) = (left.scope, right.scope);
        hide(&mut scope, names);
        hide(&mut right_scope, names);
        scope.append(right_scope)?;
        self.merge_columns(plan, scope, merged)
    }

    /// Makes plain columns of merged values that are computed.
    fn merge_columns(
        &self,
        plan: LogicalPlan,
        mut scope: Scope,
        merged: Vec<(String, TypedExpr)>,
    ) -> Result<Source> {
        let mut plan = plan;
        let mut columns = Vec::with_capacity(merged.len());
        for (name, mut value) in merged {
            if !matches!(value.expr, Expr::Column(_)) {
                let (extended, column) = self.extend(plan, value.clone())?;
                self.merged_values.borrow_mut().insert(column.expr.clone(), value.expr);
                plan = extended;
                value = column;
            }
            let arrow = crate::context::relation::arrow_type(&value, &plan)?;
            let mut sides = scope.tables.iter().flat_map(|table| &table.columns);
            let origin =
                sides.find(|side| side.value.expr == value.expr).and_then(|side| side.origin);
            columns.push(ScopeColumn { name, value, arrow, origin, merged: false });
        }
        if let Some(first) = scope.tables.first_mut() {
            first.joined.splice(0..0, columns);
        }
        Ok(Source { plan, scope })
    }

    /// An item that may name what stands left of it.
    fn lateral(
        &self,
        left: Source,
        factor: &ast::Source,
        kind: JoinType,
        constraint: &JoinCondition,
        outer: Option<&Environment<'_>>,
        ctes: Option<&Ctes<'_>>,
    ) -> Result<Source> {
        let env = Environment::new(&left.scope, outer, ctes, OWN_FROM);
        let call = FunctionItem::of(factor);
        let (right, is_inlined) = match &call {
            Some(call) => self.function_source(call, Some(&env), ctes)?,
            None => (self.factor(factor, Some(&env), ctes)?, false),
        };
        let Some(named) = item_named_by(&right.plan, &left.scope) else {
            return self.join(left, right, kind, constraint, outer, ctes);
        };
        if !matches!(kind, JoinType::Inner | JoinType::Left) {
            let message =
                format!("invalid reference to FROM-clause entry for table \"{}\"", named.name);
            let error = BindError::new(SqlState::INVALID_COLUMN_REFERENCE, message).with_detail(
                "The combining JOIN type must be INNER or LEFT for a LATERAL reference.",
            );
            return Err(match &factor.kind {
                SourceKind::Subquery(query) => at_column(query, 0, error),
                _ => error,
            });
        }

        if let Some(call) = call.filter(|_| !is_inlined)
            && (matches!(constraint, JoinCondition::Cross)
                || *constraint == JoinCondition::On(true.into()))
            && (kind == JoinType::Inner
                || self.missing_rows.get() != crate::context::scope::MissingRows::Marked)
        {
            return self.function_item(left, &call, kind == JoinType::Left, (outer, ctes));
        }
        let right = Source { plan: LogicalPlan::Subquery(as_subquery(right.plan)), ..right };
        self.join(left, right, kind, constraint, outer, ctes)
    }
}

/// The first FROM item whose columns a plan names.
fn item_named_by<'s>(plan: &LogicalPlan, scope: &'s Scope) -> Option<&'s ScopeTable> {
    let references = references_of(plan);
    scope
        .tables
        .iter()
        .find(|item| references.iter().filter_map(referenced).any(|column| item.has_column(column)))
}

pub(crate) fn join_plan(
    left: LogicalPlan,
    right: LogicalPlan,
    kind: JoinType,
    on: Expr,
) -> Result<LogicalPlan> {
    let builder = LogicalPlanBuilder::from(left);
    if kind == JoinType::Inner && on == lit(true) && !matches!(right, LogicalPlan::Subquery(_)) {
        return Ok(builder.cross_join(right)?.build()?);
    }
    Ok(builder.join_on(right, kind, [on])?.build()?)
}

fn has_lateral(item: &FromItem) -> bool {
    item.sources().any(is_lateral)
}

fn is_lateral(factor: &ast::Source) -> bool {
    match &factor.kind {
        SourceKind::Joined(item) => has_lateral(item),
        SourceKind::Functions { .. } => true,
        _ => factor.is_lateral,
    }
}

fn join_type(kind: JoinKind) -> JoinType {
    match kind {
        JoinKind::Inner => JoinType::Inner,
        JoinKind::Left => JoinType::Left,
        JoinKind::Right => JoinType::Right,
        JoinKind::Full => JoinType::Full,
    }
}

fn hide(scope: &mut Scope, names: &[String]) {
    for column in scope.tables.iter_mut().flat_map(|t| &mut t.columns) {
        if names.contains(&column.name) {
            column.merged = true;
        }
    }
    scope
        .tables
        .iter_mut()
        .for_each(|item| item.joined.retain(|column| !names.contains(&column.name)));
}
