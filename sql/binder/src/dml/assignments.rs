//! SET lists, and the columns and parts of columns that take values.

use common::composites::Attribute;
use common::ids::attnum_of_reference;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use functions::resolve;
use syntax::ast::{self, Ident};
use tree::{Assignment, Expr, Kind, Span, Step, TargetColumn};

use crate::context::Binder;
use crate::error::{BindError, Result};
use crate::expr::columns::{runs_of, subscript_stand_ins};
use crate::schema::{ColumnInfo, RelationInfo};
use crate::scope::Environment;
use crate::typing::of_type;

/// What takes a value.
pub(super) struct Destination<'r> {
    pub(super) target: TargetColumn,
    /// That of the column, or of its last field.
    name: &'r str,
    /// That of the value, or of the container if the last step is a subscript.
    ty: SqlType,
}

impl<'r> Destination<'r> {
    pub(super) fn whole(column: &'r ColumnInfo, span: Span) -> Self {
        Self {
            target: TargetColumn { attnum: column.attnum, steps: Vec::new(), span },
            name: &column.name,
            ty: column.ty,
        }
    }
}

impl Binder<'_> {
    pub(super) fn assignments(
        &self,
        info: &RelationInfo,
        list: &[ast::Assignment],
        env: &Environment<'_>,
    ) -> Result<Vec<Assignment>> {
        let mut all = Vec::with_capacity(list.len());
        for assignment in list {
            let destinations =
                assignment.columns().iter().map(|it| self.destination(info, it, env));
            let destinations = destinations.collect::<Result<Vec<_>>>()?;
            let (ast::Assignment::Column(_, expr) | ast::Assignment::Row(_, expr)) = assignment;
            let check_count = |count| {
                let message = "number of columns does not match number of values";
                if count == destinations.len() {
                    Ok(())
                } else {
                    Err(BindError::syntax(message).at(expr.span))
                }
            };
            let values = match (assignment, &expr.kind) {
                (ast::Assignment::Column(..), _) => vec![self.value_or_default(expr, env)?],
                (_, ast::Kind::Row { entries, .. }) => self.given_row(entries, env)?,
                (_, ast::Kind::Subquery(query)) => {
                    let query = self.subquery(query, env)?;
                    check_count(query.columns().len())?;
                    all.push(Assignment::Row(
                        destinations.into_iter().map(|it| it.target).collect(),
                        query,
                    ));
                    continue;
                }
                _ => {
                    let message = "source for a multiple-column UPDATE item must be a sub-SELECT \
                                   or ROW() expression";
                    return Err(
                        BindError::new(SqlState::FEATURE_NOT_SUPPORTED, message).at(expr.span)
                    );
                }
            };
            check_count(values.len())?;
            for (destination, mut value) in destinations.into_iter().zip(values) {
                self.assign(&mut value, &destination)?;
                all.push(Assignment::Column(destination.target, value));
            }
        }
        Ok(all)
    }

    fn value_or_default(&self, expr: &ast::Expr, env: &Environment<'_>) -> Result<Expr> {
        match expr.kind {
            ast::Kind::Default => {
                Ok(Expr { span: expr.span, ..Expr::new(Kind::Default, Scalar::Unknown) })
            }
            _ => self.expression(expr, env),
        }
    }

    /// A list of values for columns.
    pub(super) fn given_row(&self, row: &[ast::Expr], env: &Environment<'_>) -> Result<Vec<Expr>> {
        let mut values = Vec::with_capacity(row.len());
        for expr in row {
            match self.expanded(expr, env)? {
                Some(columns) => values.extend(columns.into_iter().map(|column| column.value)),
                None => values.push(self.value_or_default(expr, env)?),
            }
        }
        Ok(values)
    }

    pub(super) fn destination<'r>(
        &self,
        info: &'r RelationInfo,
        written: &ast::TargetColumn,
        env: &Environment<'_>,
    ) -> Result<Destination<'r>> {
        let Ident { name, span } = &written.name;
        let attnum = attnum_of_reference(name);
        let mut columns = info.columns.iter();
        let Some(column) = columns.find(|it| it.name == *name || Some(it.attnum) == attnum) else {
            let message = format!("column \"{name}\" of relation \"{}\" does not exist", info.name);
            return Err(BindError::new(SqlState::UNDEFINED_COLUMN, message).at(*span));
        };
        let (mut found, mut selected) = (Destination::whole(column, *span), column.ty);
        for run in runs_of(&written.steps) {
            found.target.steps.push(match run {
                [ast::Step::Star] => {
                    let message = "row expansion via \"*\" is not supported here";
                    return Err(BindError::new(SqlState::FEATURE_NOT_SUPPORTED, message).at(*span));
                }
                [ast::Step::Field(field)] => {
                    let (at, field) = assigned_field(selected, &field.name, name)
                        .map_err(|error| error.at(*span))?;
                    (found.name, found.ty, selected) = (&field.name, field.ty, field.ty);
                    Step::Field(at)
                }
                _ => {
                    let (subscripts, element) =
                        self.subscripts(selected, run, env).map_err(|error| error.at(*span))?;
                    selected = element;
                    Step::Subscripts(subscripts)
                }
            });
        }
        Ok(found)
    }

    /// Casts a value to what its destination takes.
    pub(super) fn assign(
        &self,
        value: &mut Expr,
        Destination { target, name, ty }: &Destination<'_>,
    ) -> Result<()> {
        if value.ty == *ty && target.steps.is_empty() {
            return Ok(());
        }
        let span =
            if target.steps.is_empty() || value.is_unknown() { value.span } else { target.span };
        let refused = |what| {
            Err(BindError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                format!("cannot set {what} to DEFAULT"),
            ))
        };
        let cast = match (target.steps.last(), &value.kind) {
            (None, Kind::Default) => Ok(Expr { ty: *ty, ..value.take() }),
            (Some(Step::Field(_)), Kind::Default) => return refused("a subfield"),
            (Some(Step::Subscripts(_)), Kind::Default) => return refused("an array element"),
            (None, _) => self.assigned(value.take(), *ty, "column", name),
            (Some(Step::Field(_)), _) => self.assigned(value.take(), *ty, "subfield", name),
            (Some(Step::Subscripts(at)), _) => {
                let changed = self.probe(std::slice::from_mut(value), |cx, mut new| {
                    resolve::assign_subscript(
                        cx,
                        of_type(*ty),
                        subscript_stand_ins(at),
                        new.remove(0),
                        name,
                    )
                });
                changed.map(|_| value.take())
            }
        };
        cast.map(|cast| *value = cast).map_err(|error| error.at(span))
    }
}

fn assigned_field(row: SqlType, field: &str, column: &str) -> Result<(usize, &'static Attribute)> {
    let ty = row.plain_name();
    let (code, reason) = match row.row_definition().map(|row| row.named(field)) {
        Some(Some(found)) => return Ok(found),
        Some(None) => {
            (SqlState::UNDEFINED_COLUMN, format!("there is no such column in data type {ty}"))
        }
        None => (SqlState::DATATYPE_MISMATCH, format!("its type {ty} is not a composite type")),
    };
    let message =
        format!("cannot assign to field \"{field}\" of column \"{column}\" because {reason}");
    Err(BindError::new(code, message))
}
