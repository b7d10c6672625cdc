//! Values for columns: SET lists, defaults, and the columns that refuse a value.

use common::datum::Datum;
use common::error::{Report, SqlError};
use common::sqlstate::SqlState;
use datafusion::logical_expr::Expr;
use functions::resolve;
use functions::typed_expr::TypedExpr;
use syntax::ast::{Assignment, Expr as Tree, Kind, Step, TargetColumn};

use crate::context::Binder;
use crate::context::environment::Environment;
use crate::context::scope::Scope;
use crate::error::{BindError, Result};
use crate::expr::positions::at_beginning;
use crate::schema::{ColumnInfo, Generated, RelationInfo};
use crate::view::updatable::assigned_twice;

/// How many parts of one column a statement may assign to.
const PARTS_MAX: usize = 200;

impl Binder<'_> {
    /// SET lists: (index of the column, its new value).
    pub(crate) fn assignments(
        &self,
        info: &RelationInfo,
        list: &[Assignment],
        env: &Environment<'_>,
    ) -> Result<Vec<(usize, Expr)>> {
        let mut assigned = Assigned::default();
        for assignment in list {
            let (targets, tree) = match assignment {
                Assignment::Column(target, tree) => {
                    self.assign_one(info, target, tree, env, &mut assigned)?;
                    continue;
                }
                Assignment::Row(targets, tree) => (targets, tree),
            };
            let check_count = |count: usize| {
                let message = "number of columns does not match number of values";
                let error = || BindError::new(SqlState::SYNTAX_ERROR, message).at(tree.span);
                if count == targets.len() { Ok(()) } else { Err(error()) }
            };
            match &tree.kind {
                Kind::Row { entries, .. } if entries.iter().any(Tree::is_star) => {
                    let values = self.row_entries(tree, env)?;
                    check_count(values.len())?;
                    self.assign_values(info, targets, values, env, &mut assigned)?;
                }
                Kind::Row { entries, .. } => {
                    check_count(entries.len())?;
                    for (target, tree) in targets.iter().zip(entries) {
                        self.assign_one(info, target, tree, env, &mut assigned)?;
                    }
                }
                Kind::Subquery(query) => {
                    let values = self.assigned_subquery(query, targets.len(), env)?;
                    self.assign_values(info, targets, values, env, &mut assigned)?;
                }
                _ => {
                    let message = "source for a multiple-column UPDATE item must be a sub-SELECT \
                                   or ROW() expression";
                    return Err(
                        BindError::new(SqlState::FEATURE_NOT_SUPPORTED, message).at(tree.span)
                    );
                }
            }
        }
        Ok(assigned.values)
    }

    /// Several targets and as many values.
    fn assign_values(
        &self,
        info: &RelationInfo,
        targets: &[TargetColumn],
        values: Vec<TypedExpr>,
        env: &Environment<'_>,
        assigned: &mut Assigned,
    ) -> Result<()> {
        for (TargetColumn { name, steps }, value) in targets.iter().zip(values) {
            let at = self.column_index(info, name)?;
            let column = &info.columns[at];
            refuse_generated(column, |name| {
                format!("column \"{name}\" can only be updated to DEFAULT")
            })?;
            if steps.is_empty() {
                assigned.whole(
                    column,
                    at,
                    resolve::assignment_cast(&self.cx(), value, column.ty, &column.name)?.expr,
                )?;
            } else {
                self.assign_part(column, (at, steps), value, env, assigned)?;
            }
        }
        Ok(())
    }

    /// One target and its value.
    fn assign_one(
        &self,
        info: &RelationInfo,
        TargetColumn { name, steps }: &TargetColumn,
        tree: &Tree,
        env: &Environment<'_>,
        assigned: &mut Assigned,
    ) -> Result<()> {
        let at = self.column_index(info, name)?;
        let column = &info.columns[at];
        if tree.kind == Kind::Default {
            refuse_default(steps)?;
            return assigned.whole(column, at, self.default_value(info, at)?);
        }
        refuse_generated(column, |name| {
            format!("column \"{name}\" can only be updated to DEFAULT")
        })?;
        if !steps.is_empty() {
            return self
                .assign_part(column, (at, steps), self.expression(tree, env)?, env, assigned)
                .map_err(|error| match error.report().sqlstate {
                    SqlState::DATATYPE_MISMATCH => error.at(name.span),
                    _ => error,
                });
        }
        assigned.whole(column, at, self.assigned(self.expression(tree, env)?, column, Some(tree))?)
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
                    BindError::new(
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
        let changed = self.with_part(whole, column, steps, env, &mut || Ok(value.clone()))?;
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
            Some(text) => {
                let tree = syntax::parse::parse_expression(text)?;
                let scope = Scope::default();
                let env = Environment::new(&scope, None, None, "DEFAULT expressions");
                self.in_definition(|| {
                    Ok(resolve::assignment_cast(
                        &self.cx(),
                        self.expression(&tree, &env)?,
                        column.ty,
                        &column.name,
                    )?
                    .expr)
                })
            }
        }
    }

    /// A value as a column takes it.
    pub(super) fn assigned(
        &self,
        value: TypedExpr,
        column: &ColumnInfo,
        tree: Option<&Tree>,
    ) -> Result<Expr> {
        let is_constant = value.is_unknown();
        match (resolve::assignment_cast(&self.cx(), value, column.ty, &column.name), tree) {
            (Ok(value), Some(tree)) if is_constant => {
                self.check_parts(&value).map_err(|error| error.at(tree.span))?;
                Ok(value.expr)
            }
            (Ok(value), _) => Ok(value.expr),
            (Err(error), Some(tree)) => Err(at_beginning(tree, error.into())),
            (Err(error), None) => Err(error.into()),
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

/// A part of a column has no default.
pub(super) fn refuse_default(steps: &[Step]) -> Result<()> {
    let what = match steps.last() {
        None => return Ok(()),
        Some(Step::Index(_) | Step::Slice(..)) => "an array element",
        Some(Step::Field(_) | Step::Star) => "a subfield",
    };
    Err(BindError::new(SqlState::FEATURE_NOT_SUPPORTED, format!("cannot set {what} to DEFAULT")))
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
