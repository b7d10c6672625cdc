//! Joins: by commas, ON, USING and NATURAL, and with LATERAL items.

use common::datum::Datum;
use common::sqlstate::SqlState;
use common::types::Scalar;
use datafusion::common::JoinType;
use datafusion::logical_expr::{Expr, lit};
use functions::context::CastContext;
use functions::evaluation::chains::conjunction;
use functions::resolve;
use tree::keywords::JoinKind;
use tree::{Expr as Tree, FromItem, Item, Join, JoinCondition, Merged, SourceKind};

use crate::context::Compiler;
use crate::context::ctes::Ctes;
use crate::context::environment::Environment;
use crate::context::outer_references::referenced;
use crate::context::plan::Plan;
use crate::context::scope::{Scope, ScopeColumn, ScopeTable, Source};
use crate::error::{CompileError, Result};
use crate::query::set_returning::FunctionItem;

/// What stands left of a lateral item, as messages call it.
const OWN_FROM: &str = "FROM clause of their own query level";

impl Compiler<'_> {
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
        if item.first.is_lateral && item.joins.iter().all(is_plain) {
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
        let right = if item.sources().any(|source| source.is_lateral) {
            alone(Some(&Environment::new(&left.scope, outer, ctes, OWN_FROM)))?
        } else {
            alone(outer)?
        };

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
            source = if join.right.is_lateral {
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
        let mut scope = left.scope;
        scope.tables.extend(right.scope.tables);
        match constraint {
            JoinCondition::Cross => {
                let plan = self.join_plan(left.plan, right.plan, kind, lit(true))?;
                Ok(Source { plan, scope })
            }
            JoinCondition::On(condition) => {
                let env = Environment::new(&scope, outer, ctes, "JOIN conditions").filtering();
                let on = self.condition(condition, &env, "JOIN/ON")?;
                let on = self.with_full_tids(on, &[&left.plan, &right.plan]);
                let plan = self.join_plan(left.plan, right.plan, kind, on)?;
                Ok(Source { plan, scope })
            }
            JoinCondition::Using(item, merged) => {
                self.join_using([left.plan, right.plan], scope, kind, item, merged)
            }
        }
    }

    /// The merged columns are an item of their own. Those that are computed become plain columns.
    fn join_using(
        &self,
        [left, right]: [Plan; 2],
        mut scope: Scope,
        kind: JoinType,
        item: &Item,
        merged: &[Merged],
    ) -> Result<Source> {
        let env = Environment::new(&scope, None, None, "JOIN conditions");
        let equal = self.all(merged.iter().map(|column| &column.condition), &env)?;
        let on = conjunction(equal.into_iter().map(|it| it.expr)).unwrap_or_else(|| lit(true));
        let (mut plan, mut columns) = (self.join_plan(left, right, kind, on)?, Vec::new());
        for Merged { value: tree, .. } in merged {
            let mut value = resolve::cast(
                &self.cx(),
                self.expression(tree, &env)?,
                tree.ty,
                CastContext::Implicit,
            )?;
            if !matches!(value.expr, Expr::Column(_)) {
                let computed = value.expr.clone();
                (plan, value) = self.extend(plan, value)?;
                self.merged_values.borrow_mut().insert(value.expr.clone(), computed);
            }
            columns.push(ScopeColumn {
                name: String::new(),
                arrow: plan.arrow_type(&value),
                value,
                origin: None,
            });
        }
        scope.tables.push(ScopeTable { is_join: true, ..ScopeTable::of(item, columns) });
        Ok(Source { plan, scope })
    }

    /// An item that may name what stands left of it.
    fn lateral(
        &self,
        left: Source,
        factor: &tree::Source,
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
            let error = CompileError::new(SqlState::INVALID_COLUMN_REFERENCE, message).with_detail(
                "The combining JOIN type must be INNER or LEFT for a LATERAL reference.",
            );
            return Err(match &factor.kind {
                SourceKind::Subquery(query) => error.at(query.column_span(0)),
                _ => error,
            });
        }

        if let Some(call) = call.filter(|_| !is_inlined)
            && (matches!(constraint, JoinCondition::Cross)
                || *constraint
                    == JoinCondition::On(Tree::constant(Datum::Bool(true), Scalar::Bool)))
            && (kind == JoinType::Inner
                || self.missing_rows.get() != crate::context::scope::MissingRows::Marked)
        {
            return self.function_item(left, &call, kind == JoinType::Left, (outer, ctes));
        }

        self.join(left, right, kind, constraint, outer, ctes)
    }
}

/// The first FROM item whose columns a plan names.
fn item_named_by<'s>(plan: &Plan, scope: &'s Scope) -> Option<&'s ScopeTable> {
    scope.tables.iter().find(|item| {
        plan.references.iter().filter_map(referenced).any(|column| item.has_column(column))
    })
}

fn join_type(kind: JoinKind) -> JoinType {
    match kind {
        JoinKind::Inner => JoinType::Inner,
        JoinKind::Left => JoinType::Left,
        JoinKind::Right => JoinType::Right,
        JoinKind::Full => JoinType::Full,
    }
}
