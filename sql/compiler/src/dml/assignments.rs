//! Values for columns: SET lists, defaults, and the columns that refuse a value.

use std::sync::Arc;

use binder::schema::{ColumnInfo, Generated, RelationInfo};
use common::datum::Datum;
use common::error::Report;
use common::sqlstate::SqlState;
use common::types::SqlType;
use datafusion::logical_expr::Expr;
use functions::resolve;
use functions::typed_expr::TypedExpr;
use tree::{Assignment, Expr as Tree, Kind, Step, TargetColumn};

use crate::context::Compiler;
use crate::context::environment::Environment;
use crate::context::scope::ScopeTable;
use crate::dml::target::column_index;
use crate::error::{CompileError, Result};
use crate::expr::domain::domain_conditions;
use crate::view::updatable::assigned_twice;

/// How many parts of one column a statement may assign to.
const PARTS_MAX: usize = 200;

impl Compiler<'_> {
    /// SET lists: (index of the column, its new value).
    pub(crate) fn assignments(
        &self,
        info: &RelationInfo,
        list: &[Assignment],
        env: &Environment<'_>,
    ) -> Result<Vec<(usize, Expr)>> {
        let mut assigned = Assigned::default();
        for assignment in list {
            match assignment {
                Assignment::Column(target, Tree { kind: Kind::Default, .. }) => {
                    let at = column_index(info, target.attnum)?;
                    assigned.whole(&info.columns[at], at, self.default_value(info, at)?)?;
                }
                Assignment::Column(target, tree) => {
                    self.assign_one(info, target, self.expression(tree, env)?, env, &mut assigned)?
                }
                Assignment::Row(targets, query) => {
                    for (target, value) in targets.iter().zip(self.row_subquery(query, env)?) {
                        self.assign_one(info, target, value, env, &mut assigned)?;
                    }
                }
            }
        }
        Ok(assigned.values)
    }

    /// One target and its value.
    fn assign_one(
        &self,
        info: &RelationInfo,
        TargetColumn { attnum, steps, .. }: &TargetColumn,
        value: TypedExpr,
        env: &Environment<'_>,
        assigned: &mut Assigned,
    ) -> Result<()> {
        let at = column_index(info, *attnum)?;
        let column = &info.columns[at];
        refuse_update(column)?;
        if !steps.is_empty() {
            return self.assign_part(column, (at, steps), value, env, assigned);
        }
        // Binding gives a constant its column's type, and checks nothing.
        let may_stay = matches!(value.expr, Expr::Literal(..)) && self.is_unvalidated(column.ty);
        let enters_domain =
            column.ty.alias.is_some() && (may_stay || value.ty.alias != column.ty.alias);
        let mut value = resolve::assignment_cast(&self.cx(), value, column.ty, &column.name)?;
        // The write checks only values that change. One that is assigned must satisfy its domain
        // even if the row has had it since before a NOT VALID constraint.
        if enters_domain
            && let Some(conditions) =
                domain_conditions(column.ty, column.ty.alias_oid(), &self.settings)?
            && !conditions.calls_routines()
        {
            value = resolve::in_domain(value, Arc::new(conditions));
        }
        assigned.whole(column, at, value.expr)
    }

    /// Whether a type is a domain with a NOT VALID constraint.
    fn is_unvalidated(&self, ty: SqlType) -> bool {
        let own = ty.alias_oid().and_then(|oid| self.settings.types.by_either_oid(oid));
        own.and_then(|(own, _)| own.domain())
            .is_some_and(|it| it.checks.iter().any(|it| it.not_valid))
    }

    /// `SET a[1] = x`, `SET c.f = x`: the column with one part changed, on top of the parts that
    /// were changed before.
    fn assign_part(
        &self,
        column: &ColumnInfo,
        (at, steps): (usize, &[Step]),
        value: TypedExpr,
        env: &Environment<'_>,
        assigned: &mut Assigned,
    ) -> Result<()> {
        let before = assigned.values.iter().position(|(other, _)| *other == at);
        if before.is_some() && !assigned.parts.contains(&at) {
            return Err(assigned_twice(column));
        }
        // Each is written around the one before.
        if assigned.parts.iter().filter(|part| **part == at).count() >= PARTS_MAX {
            return Err(Report::new(SqlState::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded")
                .with_detail(format!("A statement may assign to {PARTS_MAX} parts of one column."))
                .into());
        }
        let whole = match before {
            Some(position) => TypedExpr::new(assigned.values[position].1.clone(), column.ty),
            None => {
                let missing = || {
                    CompileError::new(
                        SqlState::UNDEFINED_COLUMN,
                        format!("column \"{}\" does not exist", column.name),
                    )
                };
                env.scope
                    .tables
                    .first()
                    .and_then(|t| t.columns.get(at))
                    .map(|c| c.value.clone())
                    .ok_or_else(missing)?
            }
        };
        let changed = self.with_part(whole, &column.name, steps, env, value)?;
        let changed = resolve::assignment_cast(&self.cx(), changed, column.ty, &column.name)?.expr;
        assigned.parts.push(at);
        match before {
            Some(position) => assigned.values[position].1 = changed,
            None => assigned.values.push((at, changed)),
        }
        Ok(())
    }

    /// The default of a column: its expression, or NULL.
    pub(crate) fn default_value(&self, info: &RelationInfo, at: usize) -> Result<Expr> {
        let column = &info.columns[at];
        match &column.default {
            None => Ok(resolve::literal(&Datum::Null, column.ty).expr),
            Some(default) => {
                let value = self.stored(
                    default,
                    ScopeTable::default(),
                    Some(column.ty),
                    "DEFAULT expressions",
                )?;
                Ok(resolve::assignment_cast(&self.cx(), value, column.ty, &column.name)?.expr)
            }
        }
    }
}

/// What a SET list has assigned so far.
#[derive(Default)]
struct Assigned {
    /// By column index.
    values: Vec<(usize, Expr)>,
    /// The column of each part that was assigned: other parts may follow.
    parts: Vec<usize>,
}

impl Assigned {
    fn whole(&mut self, column: &ColumnInfo, at: usize, value: Expr) -> Result<()> {
        if self.values.iter().any(|(other, _)| *other == at) {
            return Err(assigned_twice(column));
        }
        self.values.push((at, value));
        Ok(())
    }
}

/// [`refuse_generated`] for an assignment.
pub(super) fn refuse_update(column: &ColumnInfo) -> Result<()> {
    refuse_generated(column, |name| format!("column \"{name}\" can only be updated to DEFAULT"))
}

/// 428C9 for a value of a column that makes its own always.
pub(super) fn refuse_generated(
    column: &ColumnInfo,
    message: impl Fn(&str) -> String,
) -> Result<()> {
    let what = match column.generated {
        None | Some(Generated::IdentityByDefault) => return Ok(()),
        Some(Generated::Stored) => "a generated column",
        Some(Generated::IdentityAlways) => "an identity column defined as GENERATED ALWAYS",
    };
    let report = Report::new(SqlState::GENERATED_ALWAYS, message(&column.name));
    Err(report.with_detail(format!("Column \"{}\" is {what}.", column.name)).into())
}
