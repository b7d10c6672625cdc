//! Rows as values: of FROM items, of constructors, and their columns.

use common::error::Report;
use common::types::{Scalar, SqlType};
use datafusion::common::Column;
use datafusion::logical_expr::{Expr, lit, when};
use functions::resolve;
use functions::typed_expr::TypedExpr;
use tree::{ItemId, Step};

use crate::context::Compiler;
use crate::context::environment::Environment;
use crate::context::relation::Output;
use crate::context::scope::{MissingRows, ScopeColumn, Source, dropped_column};
use crate::error::{CompileError, Result};

/// The system column of a FROM item that is NULL where an outer join has no row of it.
pub(crate) const PRESENT: &str = "\u{1}present";

impl Compiler<'_> {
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
            }));
        }
        let plan = mark
            .into_iter()
            .try_fold(plan, |plan, mark| self.with_column(plan, mark, lit(true)))?;
        Ok(Source { plan, scope })
    }

    /// The row of a FROM item.
    pub(super) fn whole_row(
        &self,
        id: ItemId,
        ty: SqlType,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let ((item, outer), Scalar::Row(of)) = (env.item(id)?, ty.scalar) else {
            return Err(no_row());
        };
        let fields = of.definition().visible().zip(&item.columns);
        let fields =
            fields.map(|((_, field), column)| (field.name.clone(), self.read(column, outer)));
        let row = resolve::row_value(
            fields.collect(),
            (!of.definition().is_anonymous()).then_some(of),
            false,
        );
        if item.optional && !item.is_join {
            if let Some(marker) = item
                .primary_key
                .first()
                .map(|at| &item.columns[*at])
                .or(item.system_column(PRESENT))
            {
                return Ok(TypedExpr {
                    expr: when(self.read(marker, outer).expr.is_not_null(), row.expr).end()?,
                    ..row
                });
            }
            if self.missing_rows.replace(MissingRows::Wanted) == MissingRows::Marked {
                return Err(Report::internal("an outer join has not marked its rows").into());
            }
        }
        Ok(row)
    }

    /// The value of a column with the part replaced that `steps` lead to.
    pub(crate) fn with_part(
        &self,
        whole: TypedExpr,
        column: &str,
        steps: &[Step],
        env: &Environment<'_>,
        value: TypedExpr,
    ) -> Result<TypedExpr> {
        let cx = self.cx();
        match steps {
            [] => Ok(resolve::assignment_cast(&cx, value, whole.ty, column)?),
            [Step::Field(at), inner @ ..] => {
                let name = &whole.ty.row_definition().ok_or_else(no_row)?.attributes[*at].name;
                let changed = self.with_part(field(&whole, *at)?, name, inner, env, value)?;
                resolve::with_row_field(whole, name, changed).ok_or_else(no_row)
            }
            [Step::Subscripts(subscripts), inner @ ..] => {
                let subscripts = self.subscripts(subscripts, env)?;
                let changed = match inner {
                    [] => value,
                    _ => self.with_part(
                        resolve::subscript(&cx, whole.clone(), subscripts.clone())?,
                        column,
                        inner,
                        env,
                        value,
                    )?,
                };
                Ok(resolve::assign_subscript(&cx, whole, subscripts, changed, column)?)
            }
        }
    }
}

/// `ROW(a, b)`, `(a, b)`.
pub(crate) fn constructor(values: Vec<TypedExpr>) -> TypedExpr {
    let fields =
        values.into_iter().enumerate().map(|(at, value)| (format!("f{}", at + 1), value)).collect();
    resolve::row_value(fields, None, false)
}

/// The field at a position of a row's definition.
pub(crate) fn field(row: &TypedExpr, at: usize) -> Result<TypedExpr> {
    let field =
        row.ty.row_definition().and_then(|row| row.attributes.get(at)).ok_or_else(no_row)?;
    Ok(resolve::field_at(row, at, field.ty))
}

/// The same by its position in the type that the tree has `declared`. In a stored query, the row of
/// a join or a function may have lost or gained fields since.
pub(crate) fn field_of(row: &TypedExpr, declared: SqlType, at: usize) -> Result<TypedExpr> {
    let Some((old, new)) = declared.row_definition().zip(row.ty.row_definition()) else {
        return Err(no_row());
    };
    let name = &old.attributes.get(at).ok_or_else(no_row)?.name;
    match new.named(name) {
        _ if new.attributes.get(at).is_some_and(|it| it.name == *name) => field(row, at),
        Some((moved, _)) => field(row, moved),
        None if old.attributes.len() == new.attributes.len() => field(row, at),
        None => Err(dropped_column()),
    }
}

/// The fields of a row, with their names.
pub(crate) fn fields(row: &TypedExpr) -> Result<Vec<(String, TypedExpr)>> {
    resolve::row_fields(row).ok_or_else(no_row)
}

fn no_row() -> CompileError {
    Report::internal("a value is not the row that its tree says").into()
}

/// The columns of a row as output columns.
pub(crate) fn row_outputs(row: &TypedExpr) -> Result<Vec<Output>> {
    Ok(fields(row)?.into_iter().map(|(name, value)| Output { name, value, origin: None }).collect())
}
