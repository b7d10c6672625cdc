//! Casts and common types.
//!
//! The rules are those of `functions::resolve`. Where a signature does not tell a type, the binder
//! resolves the operation on stand-ins for its operands, and keeps only the types
//! ([`Binder::probe`]). So a tree and its plan cannot follow different rules.

use common::composites::{RowDefinition, RowType};
use common::datum::Datum;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use functions::collation::is_collatable;
use functions::context::{CastContext, ExprContext, ParameterTypes};
use functions::error::FunctionError;
use functions::resolve::{self, Signature};
use functions::typed_expr::TypedExpr;
use syntax::ast;
use tree::{CastKind, Expr, Kind, Span};

use crate::context::Binder;
use crate::error::{BindError, Result};
use crate::positions::at_beginning;
use crate::scope::Environment;

/// The context in which `functions` applies a cast.
pub fn cast_context(kind: CastKind) -> CastContext {
    match kind {
        CastKind::Implicit => CastContext::Implicit,
        CastKind::Assignment => CastContext::Assignment,
        CastKind::Explicit => CastContext::Explicit,
    }
}

/// An operand that resolves as the expression would.
pub(crate) fn stand_in(value: &Expr) -> TypedExpr {
    match &value.kind {
        Kind::Constant(constant) => resolve::literal(constant, value.ty),
        Kind::Parameter(number, _) => resolve::placeholder(*number, value.ty),
        Kind::Collate(value, _) => stand_in(value),
        Kind::Row(entries) => {
            resolve::row_value(numbered(entries.iter().map(stand_in)).collect(), None, false)
        }
        _ => of_type(value.ty),
    }
}

/// An operand of which only the type is known.
pub(crate) fn of_type(ty: SqlType) -> TypedExpr {
    // An open parameter would be decided.
    if ty.scalar == Scalar::Unknown {
        resolve::literal(&Datum::Null, ty)
    } else {
        resolve::placeholder(0, ty)
    }
}

/// The entries of a row constructor with their names.
pub(crate) fn numbered<T>(
    entries: impl IntoIterator<Item = T>,
) -> impl Iterator<Item = (String, T)> {
    (1..).zip(entries).map(|(number, entry)| (format!("f{number}"), entry))
}

/// The anonymous type of rows with these columns.
pub(crate) fn record_of(columns: impl IntoIterator<Item = (String, SqlType)>) -> SqlType {
    Scalar::Row(RowType::intern(RowDefinition::anonymous(columns))).into()
}

/// `ROW(…)`.
pub(crate) fn row_of(entries: Vec<Expr>) -> Expr {
    let ty = record_of(numbered(entries.iter().map(|entry| entry.ty)));
    Expr::new(Kind::Row(entries), ty)
}

pub(crate) fn types_of(values: &[Expr]) -> Vec<SqlType> {
    values.iter().map(|value| value.ty).collect()
}

impl Binder<'_> {
    /// Resolves an operation on stand-ins. Operands without a type get the one that it gives them.
    pub(crate) fn probe<T>(
        &self,
        operands: &mut [Expr],
        operation: impl Fn(&ExprContext<'_>, Vec<TypedExpr>) -> Result<T, FunctionError>,
    ) -> Result<T> {
        let result = operation(&self.cx(), operands.iter().map(stand_in).collect())?;
        if !operands.iter().any(Expr::is_unknown) {
            return Ok(result);
        }
        // Unlike a constant, a parameter remembers what it was taken for.
        let parameters = &ParameterTypes::default();
        let open = |(value, number): (&Expr, _)| {
            if value.is_unknown() {
                resolve::placeholder(number, value.ty)
            } else {
                of_type(value.ty)
            }
        };
        let cx = ExprContext { settings: self.settings, parameters };
        if operation(&cx, operands.iter().zip(1..).map(open).collect()).is_ok() {
            for (value, number) in operands.iter_mut().zip(1..) {
                parameters.get(number).map_or(Ok(()), |ty| self.convert(value, ty))?;
            }
        }
        Ok(result)
    }

    /// Casts a value; 42846 if there is no such cast of this kind.
    pub(crate) fn cast(&self, mut value: Expr, to: SqlType, kind: CastKind) -> Result<Expr> {
        if value.ty == to && value.ty.alias == to.alias {
            return Ok(value);
        }
        // A text that names a text search object is looked up once, as in a stored definition.
        let names_object = !to.is_array
            && matches!(to.scalar, Scalar::Regconfig | Scalar::Regdictionary)
            && kind == CastKind::Explicit
            && value.as_text().is_some();
        if value.is_unknown() || names_object {
            return self.decided(value, to, kind);
        }
        let mut ty = to;
        self.decide(&mut value, to)?;
        if value.ty.scalar.is_made() || !resolve::casts_implicitly(value.ty, to) {
            ty = resolve::coerce(&self.cx(), stand_in(&value), to, cast_context(kind))?.ty;
        }

        Ok(value.cast(ty, kind))
    }

    /// The same for a value without a type.
    fn decided(&self, mut value: Expr, to: SqlType, kind: CastKind) -> Result<Expr> {
        let (cx, context) = (self.cx(), cast_context(kind));
        // A domain's conditions, and a modifier that is written, are a step of their own.
        let is_domain = !to.is_array || to.is_domain_over_arrays();
        let base = if is_domain { to.without_alias() } else { to };
        let keeps_modifier = kind == CastKind::Assignment || to.scalar == Scalar::Interval;
        let mut ty = if keeps_modifier { base } else { base.without_typmod() };
        match &mut value.kind {
            Kind::Constant(Datum::Text(text)) => {
                let read = |ty| {
                    resolve::read_literal(&cx, text, ty, context)
                        .map_err(|error| BindError::from(error).at(value.span))
                };
                if ty != to {
                    read(to)?;
                }
                match read(ty)? {
                    Some(read) => value.kind = Kind::Constant(read),
                    None => return Ok(value.cast(to, kind)),
                }
            }
            Kind::Constant(_) => {}
            Kind::Parameter(..) => {
                resolve::coerce(&cx, stand_in(&value), to, context)?;
                ty = base.without_typmod();
                // The cast checks the domains inside of the value.
                if kind == CastKind::Explicit && (to.scalar.is_made() || to.alias.is_some()) {
                    return Ok(Expr { ty, ..value }.cast(to, kind));
                }
            }
            Kind::Collate(inner, _) if is_collatable(to) => {
                (**inner, ty) = (self.decided(inner.take(), to, kind)?, to)
            }
            _ => return Ok(value.cast(to, kind)),
        }
        value.ty = ty;
        Ok(if ty == to && ty.alias == to.alias { value } else { value.cast(to, kind) })
    }

    /// Gives a type to a value that has none, or to such entries of a row constructor.
    pub(crate) fn decide(&self, value: &mut Expr, ty: SqlType) -> Result<()> {
        if value.is_unknown() {
            let ty = if ty.scalar == Scalar::Interval { ty } else { ty.without_typmod() };
            *value = self.cast(value.take(), ty, CastKind::Implicit)?;
        } else if let (Kind::Row(entries), Some(row)) = (&mut value.kind, ty.row_definition())
            && !row.is_anonymous()
        {
            for (entry, (_, field)) in entries.iter_mut().zip(row.visible()) {
                self.decide(entry, field.ty.without_alias())?;
            }
            value.ty = record_of(numbered(types_of(entries)));
        }
        Ok(())
    }

    /// A value without a type becomes a text.
    pub(crate) fn settle(&self, value: &mut Expr) -> Result<()> {
        self.decide(value, Scalar::Text.into())
    }

    /// Adds the implicit cast that resolution has found. Modifiers and domains stay, and so does
    /// the type of a row that is taken as any record.
    pub(crate) fn convert(&self, value: &mut Expr, to: SqlType) -> Result<()> {
        let is_record = to.scalar == Scalar::Record && value.ty.scalar.is_row();
        if value.ty.without_typmod() != to.without_typmod() && !is_record {
            *value = self.cast(value.take(), to.without_typmod(), CastKind::Implicit)?;
        }
        Ok(())
    }

    /// Casts arguments to the types of a signature.
    pub(crate) fn convert_all(&self, values: &mut [Expr], signature: &Signature) -> Result<()> {
        values.iter_mut().zip(&signature.args).try_for_each(|(value, ty)| match ty {
            Some(ty) => self.convert(value, *ty),
            None => self.leave_open(value),
        })
    }

    /// Notes that a value stands where any type is accepted, which decides no parameter.
    pub(crate) fn leave_open(&self, value: &Expr) -> Result<()> {
        if value.is_unknown() {
            resolve::leave_open(&self.cx(), stand_in(value))?;
        }
        Ok(())
    }

    /// An open parameter with the type that it has been given since it was bound.
    pub(crate) fn refreshed(&self, value: Expr) -> Expr {
        match value.kind {
            Kind::Parameter(number, _) if value.is_unknown() => {
                Expr { ty: self.parameters.get(number).unwrap_or(value.ty), ..value }
            }
            _ => value,
        }
    }

    /// The type that values have in common. An error points at the first that does not match.
    pub(crate) fn common_type(
        &self,
        values: impl IntoIterator<Item = (SqlType, Span)>,
        what: &str,
    ) -> Result<SqlType> {
        let mut runs: Vec<(SqlType, Span)> = Vec::new();
        for (ty, span) in values {
            if runs.last().is_none_or(|(last, _)| (*last, last.alias) != (ty, ty.alias)) {
                runs.push((ty, span));
            }
        }
        let operands: Vec<_> = runs.iter().map(|(ty, _)| of_type(*ty)).collect();
        let common = |count| resolve::common_type(&self.cx(), &operands[..count], what);
        common(runs.len()).map_err(|error| {
            let first = (0..runs.len()).find(|at| common(at + 1).is_err());
            BindError::from(error).at(first.map_or(Span::NONE, |at| runs[at].1))
        })
    }

    /// Casts values to that type.
    pub(crate) fn unify<'v>(
        &self,
        values: impl IntoIterator<Item = &'v mut Expr>,
        what: &str,
    ) -> Result<SqlType> {
        let values: Vec<_> = values.into_iter().collect();
        let ty = self.common_type(values.iter().map(|value| (value.ty, value.span)), what)?;
        for value in values {
            let span = value.span;
            self.convert(value, ty).map_err(|error| error.at(span))?;
        }
        Ok(ty)
    }

    /// A value that is assigned to a column or a subfield, which is its `kind`.
    pub(crate) fn assigned(
        &self,
        value: Expr,
        to: SqlType,
        kind: &str,
        name: &str,
    ) -> Result<Expr> {
        let from = value.ty;
        self.cast(value, to, CastKind::Assignment).map_err(|error| match error {
            BindError::Function(FunctionError::CannotCast { .. }) => {
                FunctionError::Unassignable { target: format!("{kind} \"{name}\""), from, to }
                    .into()
            }
            other => other,
        })
    }

    /// An expression as the condition of a clause.
    pub(crate) fn condition(
        &self,
        expr: &ast::Expr,
        env: &Environment<'_>,
        clause: &str,
    ) -> Result<Expr> {
        let (value, ty) = (self.expression(expr, env)?, Scalar::Bool.into());
        if value.ty == ty {
            return Ok(value);
        }
        resolve::to_boolean(&self.cx(), stand_in(&value), clause)
            .map_err(|error| at_beginning(expr, error.into()))?;
        self.cast(value, ty, CastKind::Assignment)
    }

    /// The same for a clause that may be absent.
    pub(crate) fn filter(
        &self,
        expr: Option<&ast::Expr>,
        env: &Environment<'_>,
        clause: &str,
    ) -> Result<Option<Expr>> {
        expr.map(|expr| self.condition(expr, env, clause)).transpose()
    }

    /// What a clause such as LIMIT is given, cast as in an assignment.
    pub(crate) fn clause_argument(
        &self,
        expr: &ast::Expr,
        env: &Environment<'_>,
        ty: Scalar,
        clause: &str,
    ) -> Result<Expr> {
        let cast = self.cast(self.expression(expr, env)?, ty.into(), CastKind::Assignment);
        cast.map_err(|error| {
            let BindError::Function(FunctionError::CannotCast { from, to }) = error else {
                return at_beginning(expr, error);
            };
            let (from, to) = (from.plain_name(), to.plain_name());
            let message = format!("argument of {clause} must be type {to}, not type {from}");
            BindError::new(SqlState::DATATYPE_MISMATCH, message).at(expr.span)
        })
    }
}
