//! Rows as values: of FROM items, of constructors, and their columns.

use std::sync::Arc;

use common::error::Report;
use common::sqlstate::SqlState;
use common::types::Scalar;
use datafusion::common::Column;
use datafusion::logical_expr::{Expr, LogicalPlan, lit, when};
use functions::error::FunctionError;
use functions::resolve;
use functions::typed_expr::TypedExpr;
use syntax::ast::{Expr as Tree, Kind, ObjectName, Step};

use crate::context::Binder;
use crate::context::environment::Environment;
use crate::context::outer_references::{as_subquery, outer_reference};
use crate::context::relation::{Output, with_column};
use crate::context::scope::{MissingRows, ScopeColumn, Source};
use crate::error::{BindError, Result};
use crate::schema::ColumnInfo;

/// The system column of a FROM item that is NULL where an outer join has no row of it.
pub(crate) const PRESENT: &str = "\u{1}present";

impl Binder<'_> {
    /// The side of an outer join that may be missing.
    pub(crate) fn optional(&self, Source { plan, mut scope }: Source) -> Result<Source> {
        let mark = (self.missing_rows.get() == MissingRows::Marked).then(|| {
            Column::new(Some(self.unique("p")), crate::context::plan_name("", &self.unique("p")))
        });
        for item in scope.tables.iter_mut().filter(|item| !item.optional) {
            item.optional = true;
            let value = mark
                .clone()
                .filter(|_| item.primary_key.is_empty())
                .map(|mark| TypedExpr::new(Expr::Column(mark), Scalar::Bool));
            item.system.extend(value.map(|value| ScopeColumn {
                name: PRESENT.into(),
                arrow: value.arrow(),
                value,
                origin: None,
                merged: false,
            }));
        }
        let plan = match (mark, plan) {
            (None, plan) => plan,
            (Some(mark), LogicalPlan::Subquery(lateral)) => LogicalPlan::Subquery(as_subquery(
                with_column(Arc::unwrap_or_clone(lateral.subquery), mark, lit(true))?,
            )),
            (Some(mark), plan) => with_column(plan, mark, lit(true))?,
        };
        Ok(Source { plan, scope })
    }

    /// The row of a FROM item, or the value of a function there that answers one.
    pub(crate) fn whole_row(&self, name: &str, env: &Environment<'_>) -> Result<Option<TypedExpr>> {
        for (depth, level) in std::iter::successors(Some(env), |level| level.outer).enumerate() {
            let Some(item) = level.scope.table(None, name)? else { continue };
            self.note_row_read(item);
            let value = |column: &ScopeColumn| match depth {
                0 => column.value.clone(),
                _ => {
                    TypedExpr { expr: outer_reference(column, level.scope), ..column.value.clone() }
                }
            };
            let row = match item.columns.as_slice() {
                [only] if item.is_value => return Ok(Some(value(only))),
                _ => {
                    let columns = item.row_columns().map(|it| (it.name.clone(), value(it)));
                    resolve::row_value(columns.collect(), item.row_type, false)
                }
            };
            if item.optional {
                if let Some(marker) =
                    item.primary_key.first().map(|at| &item.columns[*at]).or(item.column(PRESENT)?)
                {
                    return Ok(Some(TypedExpr {
                        expr: when(value(marker).expr.is_not_null(), row.expr).end()?,
                        ..row
                    }));
                }
                if self.missing_rows.replace(MissingRows::Wanted) == MissingRows::Marked {
                    return Err(Report::internal("an outer join has not marked its rows").into());
                }
            }
            return Ok(Some(row));
        }
        Ok(None)
    }

    /// The columns that `*`, `t.*` or `(row).*` stands for; `None` for any other expression.
    pub(crate) fn expanded(
        &self,
        tree: &Tree,
        env: &Environment<'_>,
    ) -> Result<Option<Vec<Output>>> {
        let columns = match &tree.kind {
            Kind::Star(name) => self.star(name, tree.span, env),
            Kind::Indirection(root, steps) if tree.is_star() => match (root.as_name(), steps.len())
            {
                (Some(name), 1) if self.item_of(root, env)?.is_some() => {
                    self.star(&name.clone().into(), tree.span, env)
                }
                _ => self
                    .access(root, steps, env)
                    .and_then(|row| row_outputs(&self.with_fields_read(row, None))),
            },
            _ => return Ok(None),
        };
        columns.map(Some).map_err(|error| error.at(tree.span))
    }

    /// The row that a field is selected from, or without a name all.
    pub(crate) fn with_fields_read(&self, row: TypedExpr, name: Option<&str>) -> TypedExpr {
        self.note_field(&row, name);
        self.row_as_in_view(&row).unwrap_or(row)
    }

    /// `t.*` as an argument.
    pub(crate) fn row_of_item(
        &self,
        name: &ObjectName,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let parts = name.parts();
        let table = parts.last().map_or("", String::as_str);
        match self.whole_row(table, env)? {
            Some(row) => Ok(row),
            None => self
                .starred_value(&parts, env)?
                .ok_or_else(|| crate::context::scope::missing_from(table)),
        }
    }

    /// What stands before `.*` if it is no FROM item: a column, for which earlier releases
    /// stored `(c).*` as `c.*`, or a variable.
    pub(crate) fn starred_value(
        &self,
        name: &[String],
        env: &Environment<'_>,
    ) -> Result<Option<TypedExpr>> {
        let mut levels = std::iter::successors(Some(env), |level| level.outer);
        match name {
            [column]
                if levels.any(|level| level.scope.star().any(|found| found.name == *column)) =>
            {
                self.expression(&Tree::column([column]), env).map(Some)
            }
            _ => self.or_variable(None, name),
        }
    }

    /// A column of a table with a part of it replaced, to which `steps` lead; `value` is bound for
    /// the last. Subscripts are bound in `env`.
    pub(crate) fn with_part(
        &self,
        whole: TypedExpr,
        column: &ColumnInfo,
        steps: &[Step],
        env: &Environment<'_>,
        value: &mut dyn FnMut() -> Result<TypedExpr>,
    ) -> Result<TypedExpr> {
        let count = steps
            .iter()
            .take_while(|step| matches!(step, Step::Index(_) | Step::Slice(..)))
            .count();
        match steps.split_at(count) {
            ([], []) => Ok(resolve::assignment_cast(&self.cx(), value()?, whole.ty, &column.name)?),
            ([], [Step::Field(field), inner @ ..]) => {
                self.with_field(whole, column, (&field.name, inner), env, value)
            }
            ([], _) => {
                let message = "row expansion via \"*\" is not supported here";
                Err(BindError::new(SqlState::FEATURE_NOT_SUPPORTED, message))
            }
            (subscripts, inner) => {
                let subscripts =
                    subscripts.iter().filter_map(|step| self.subscript(step, env).transpose());
                let subscripts = subscripts.collect::<Result<Vec<_>>>()?;
                let changed = if inner.is_empty() {
                    value()?
                } else {
                    let element =
                        resolve::subscript(&self.cx(), whole.clone(), subscripts.clone())?;
                    self.with_part(element, column, inner, env, value)?
                };
                Ok(resolve::assign_subscript(&self.cx(), whole, subscripts, changed, &column.name)?)
            }
        }
    }

    fn with_field(
        &self,
        row: TypedExpr,
        column: &ColumnInfo,
        (field, inner): (&str, &[Step]),
        env: &Environment<'_>,
        value: &mut dyn FnMut() -> Result<TypedExpr>,
    ) -> Result<TypedExpr> {
        let refused = |code, what: String| {
            BindError::new(
                code,
                format!(
                    "cannot assign to field \"{field}\" of column \"{}\" because {what}",
                    column.name
                ),
            )
        };
        let Some(definition) = row.ty.row_definition() else {
            let what = format!("its type {} is not a composite type", row.ty.plain_name());
            return Err(refused(SqlState::DATATYPE_MISMATCH, what));
        };
        let Some((_, attribute)) = definition.named(field) else {
            let what = format!("there is no such column in data type {}", row.ty.plain_name());
            return Err(refused(SqlState::UNDEFINED_COLUMN, what));
        };
        let changed = if inner.is_empty() {
            let cast = resolve::assignment_cast(&self.cx(), value()?, attribute.ty, field);
            cast.map_err(|error| field_mismatch(error, field))?
        } else {
            let part = resolve::row_field(&row, field)
                .ok_or_else(|| BindError::unsupported("this assignment to a part of a column"))?;
            self.with_part(part, column, inner, env, value)?
        };
        resolve::with_row_field(row, field, changed)
            .ok_or_else(|| BindError::unsupported("this assignment to a part of a column"))
    }
}

/// The words for a value that a column in a row cannot take.
fn field_mismatch(error: FunctionError, field: &str) -> BindError {
    match error {
        FunctionError::Unassignable { from, to, .. } => {
            FunctionError::Unassignable { target: format!("subfield \"{field}\""), from, to }.into()
        }
        other => other.into(),
    }
}

/// `ROW(a, b)`, `(a, b)`.
pub(crate) fn constructor(values: Vec<TypedExpr>) -> TypedExpr {
    let fields =
        values.into_iter().enumerate().map(|(at, value)| (format!("f{}", at + 1), value)).collect();
    resolve::row_value(fields, None, false)
}

/// `(row).name`.
pub(crate) fn field(row: &TypedExpr, name: &str) -> Result<TypedExpr> {
    if let Some(value) = resolve::row_field(row, name) {
        return Ok(value);
    }
    Err(match row.ty.row_definition() {
        Some(definition) if !definition.is_anonymous() => {
            let message =
                format!("column \"{name}\" not found in data type {}", row.ty.plain_name());
            BindError::new(SqlState::UNDEFINED_COLUMN, message)
        }
        None if row.ty.scalar != Scalar::Record || row.ty.is_array => {
            let message = format!(
                "column notation .{name} applied to type {}, which is not a composite type",
                row.ty.plain_name()
            );
            BindError::new(SqlState::WRONG_OBJECT_TYPE, message)
        }
        _ => BindError::new(
            SqlState::UNDEFINED_COLUMN,
            format!("could not identify column \"{name}\" in record data type"),
        ),
    })
}

/// The columns of a value, for `(row).*`.
pub(crate) fn fields(row: &TypedExpr) -> Result<Vec<(String, TypedExpr)>> {
    resolve::row_fields(row).ok_or_else(|| {
        let message = match row.ty.scalar {
            Scalar::Record => "record type has not been registered".to_owned(),
            _ => format!("type {} is not composite", row.ty.plain_name()),
        };
        BindError::new(SqlState::WRONG_OBJECT_TYPE, message)
    })
}

/// The columns of a row as output columns.
pub(crate) fn row_outputs(row: &TypedExpr) -> Result<Vec<Output>> {
    Ok(fields(row)?.into_iter().map(|(name, value)| Output { name, value, origin: None }).collect())
}
