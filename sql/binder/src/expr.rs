//! Expressions. This file dispatches on their kind, and binds constants, casts, arrays and CASE.
//!
//! | module | subject |
//! | --- | --- |
//! | `columns`, `variables` | columns, whole rows, fields and subscripts; parameters and variables |
//! | `operators`, `comparisons` | operators; rows, IN, ANY and ALL |
//! | [`call`], `routines` | calls of built-in and of user-defined functions |
//! | `aggregates`, `windows` | aggregates and window functions; windows and sort items |
//! | `json` | the functions of SQL/JSON |
//! | [`type_name`], [`collation`] | names of types and collations |
//! | `hints` | the hints of errors |

mod aggregates;
pub mod call;
pub mod collation;
pub(crate) mod columns;
mod comparisons;
mod hints;
pub(crate) mod json;
mod operators;
mod routines;
pub mod type_name;
mod variables;
pub(crate) mod windows;

use common::datum::Datum;
use common::sqlstate::SqlState;
use common::tasks::stack;
use common::types::{Scalar, SqlType};
use functions::error::FunctionError;
use functions::resolve::{self, AggregateCall};
use syntax::ast::{self, Literal, ObjectName, OperatorName, TypeName};
use tree::{Call, Case, CastKind, Expr, Function, Kind, Query};

use crate::context::Binder;
use crate::error::{BindError, Result};
use crate::expr::collation::named_collation;
use crate::expr::type_name::sql_type;
use crate::positions::{at_beginning, placed};
use crate::scope::Environment;
use crate::typing::{of_type, row_of};

impl Binder<'_> {
    pub(crate) fn expression(&self, expr: &ast::Expr, env: &Environment<'_>) -> Result<Expr> {
        self.copies_left.set(self.copies_left.get() + 1);
        let value =
            stack::guarded(|| self.by_kind(expr, env)).map_err(|error| placed(expr, error))?;
        // What is left of a cast keeps its own.
        let focus = if value.focus.position().is_some() { value.focus } else { expr.focus };
        Ok(Expr { span: expr.span, focus, ..value })
    }

    pub(crate) fn all<'t>(
        &self,
        exprs: impl IntoIterator<Item = &'t ast::Expr>,
        env: &Environment<'_>,
    ) -> Result<Vec<Expr>> {
        let exprs = exprs.into_iter();
        let mut values = Vec::with_capacity(exprs.size_hint().0);
        for expr in exprs {
            values.push(self.expression(expr, env)?);
        }
        Ok(values)
    }

    fn by_kind(&self, expr: &ast::Expr, env: &Environment<'_>) -> Result<Expr> {
        use ast::Kind as Written;
        match &expr.kind {
            Written::Literal(value) => constant(value),
            Written::Parameter(number) => self.parameter(*number),
            Written::Column(name) => self.column(&name.0, env),
            Written::Star(name) => self.starred_row(name, env),
            Written::Indirection(root, steps) => self.access(root, steps, env),
            Written::Stored(stored) => self.stored_expression(stored, env),
            Written::Default => Err(BindError::syntax("DEFAULT is not allowed in this context")),
            Written::CurrentOf(cursor) => Ok(self.current_of(&cursor.name)),
            Written::SessionValue(name, digits) => self.session_value(name, *digits),
            Written::Prefix(name, operand) => self.operator(name, self.all([&**operand], env)?),
            Written::Binary(left, name, right) => self.binary(left, name, right, env),
            Written::And(operands) => self.logical(operands, "AND", env),
            Written::Or(operands) => self.logical(operands, "OR", env),
            Written::Not(operand) => {
                self.condition(operand, env, "NOT").map(|it| it.negated_if(true))
            }
            Written::Is { value, test, negated } => self.test(value, *test, *negated, env),
            Written::IsDistinct { left, right, negated } => {
                self.is_distinct(left, right, *negated, env)
            }
            Written::Between { value, low, high, negated, is_symmetric } => {
                self.between([value, low, high], *negated, *is_symmetric, env)
            }
            Written::Like { syntax, value, pattern, escape, negated } => {
                self.like((*syntax, *negated), [value, pattern], escape.as_deref(), env)
            }
            Written::InList { value, list, negated } => self.in_list(value, list, *negated, env),
            Written::InQuery { value, query, negated } => self
                .quantified(value, &OperatorName::bare("="), query, false, env)
                .map(|found| Expr { focus: expr.focus, ..found }.negated_if(*negated)),
            Written::Quantified { left, operator, right, all } => match &right.kind {
                Written::Subquery(query) => self.quantified(left, operator, query, *all, env),
                _ => self.any_all(left, operator, right, *all, env),
            },
            Written::Subquery(query) => self
                .of_one_column(query, env)
                .map(|(query, ty)| Expr::new(Kind::Subquery(query), ty)),
            Written::Exists(query) => {
                self.subquery(query, env).map(Kind::Exists).map(Expr::boolean)
            }
            Written::ArrayQuery(query) => self.array_query(query, env),
            Written::Array(elements) => self.array(self.all(elements, env)?),
            Written::Row { entries, .. } => self.row_constructor(entries, env),
            Written::Case(case) => self.case(case, env),
            Written::Cast(value, ty) => self.written_cast(value, ty, env),
            Written::Collate(value, collation) => self.collate(value, collation, env),
            Written::Call(call) => self.function(call, env),
            Written::Special(special, arguments) => {
                self.special(*special, self.all(arguments, env)?)
            }
        }
    }

    fn row_constructor(&self, entries: &[ast::Expr], env: &Environment<'_>) -> Result<Expr> {
        const ENTRIES_MAX: usize = 1_664;
        let entries = self.entries(entries, env)?;
        if entries.len() > ENTRIES_MAX {
            let message = format!("ROW expressions can have at most {ENTRIES_MAX} entries");
            return Err(BindError::new(SqlState::TOO_MANY_COLUMNS, message));
        }
        Ok(row_of(entries))
    }

    fn session_value(&self, name: &'static str, digits: Option<u32>) -> Result<Expr> {
        let digits = digits.iter().map(|digits| number(&digits.to_string()));
        let mut arguments = digits.collect::<Result<Vec<_>>>()?;
        let ty = self.probe(&mut arguments, |cx, it| resolve::call(cx, name, it, false))?.ty;
        Ok(Call::new(Function::Keyword(name), arguments).returning(ty))
    }

    /// A subquery that is a value, and the type of that.
    pub(crate) fn of_one_column(
        &self,
        query: &ast::Query,
        env: &Environment<'_>,
    ) -> Result<(Box<Query>, SqlType)> {
        let query = self.subquery(query, env)?;
        let [(_, ty)] = *query.columns() else {
            return Err(BindError::syntax("subquery must return only one column"));
        };
        Ok((query, ty))
    }

    fn array_query(&self, query: &ast::Query, env: &Environment<'_>) -> Result<Expr> {
        let (query, element) = self.of_one_column(query, env)?;
        if element.is_domain_over_arrays() {
            return Err(BindError::unsupported("ARRAY of a query of a domain over arrays"));
        }
        let all = AggregateCall::plain("array_agg", vec![of_type(element)]);
        let ty =
            SqlType { typmod: element.typmod.max(-1), ..resolve::aggregate(&self.cx(), all)?.ty };
        Ok(Expr::new(Kind::ArrayQuery(query), ty))
    }

    fn collate(&self, value: &ast::Expr, name: &ObjectName, env: &Environment<'_>) -> Result<Expr> {
        let (collation, value) =
            (named_collation(name, self.settings)?, self.expression(value, env)?);
        let ty = functions::collation::collate(of_type(value.ty), collation)?.ty;
        Ok(Expr::new(Kind::Collate(Box::new(value), collation), ty))
    }

    fn written_cast(
        &self,
        expr: &ast::Expr,
        name: &TypeName,
        env: &Environment<'_>,
    ) -> Result<Expr> {
        if let Some(wants_array) = type_name::polymorphic(name) {
            let value = self.expression(expr, env)?;
            if wants_array && !value.ty.is_array {
                let message = format!("cannot cast type {} to anyarray", value.ty);
                return Err(BindError::new(SqlState::CANNOT_COERCE, message));
            }
            return Ok(value);
        }
        let ty = sql_type(name, self.settings).map_err(|error| {
            self.check_schema(&name.name.parts()).err().unwrap_or(error).at(name.span)
        })?;
        if let (ast::Kind::Array(elements), true) = (&expr.kind, ty.is_array) {
            let array = self.array_as(elements, ty.without_alias(), expr.is_enclosed(), env)?;
            // A dump repeats the modifier after the array.
            return if ty.typmod >= 0 && array.ty == ty {
                Ok(array.cast(ty, CastKind::Explicit))
            } else {
                self.cast_to(array, ty)
            };
        }
        let cast = self.cast_to(self.expression(expr, env)?, ty);
        cast.map_err(|error| if expr.as_string().is_some() { error.at(expr.span) } else { error })
    }

    /// An explicit cast. It looks up the relation of `'orders'::regclass` at once.
    pub(crate) fn cast_to(&self, value: Expr, ty: SqlType) -> Result<Expr> {
        let value =
            match value.as_text().filter(|_| ty == Scalar::Regclass.into() && value.is_unknown()) {
                Some(name) if name != "-" && name.parse::<u32>().is_err() => {
                    Expr::constant(Datum::Oid(self.relation_oid(name)?.0), Scalar::Regclass)
                }
                _ => value,
            };
        self.cast(value, ty, CastKind::Explicit)
    }

    /// `ARRAY[…]`. An array among the elements adds a dimension.
    pub(crate) fn array(&self, mut elements: Vec<Expr>) -> Result<Expr> {
        let element = self.unify(&mut elements, "ARRAY")?;
        let model = elements.first().map(|_| of_type(element));
        let ty = resolve::array_constructor(&self.cx(), model.into_iter().collect())?.ty;
        Ok(Expr::new(Kind::Array(elements), ty))
    }

    /// The array of `ARRAY[…]::ty`, whose elements are cast one by one. Dumps have the cast of a
    /// whole array as `(ARRAY[…])::ty`, so that stays one if the elements are of one type.
    fn array_as(
        &self,
        written: &[ast::Expr],
        ty: SqlType,
        is_enclosed: bool,
        env: &Environment<'_>,
    ) -> Result<Expr> {
        let element = |expr: &ast::Expr| match &expr.kind {
            ast::Kind::Array(inner) => self.array_as(inner, ty, is_enclosed, env),
            _ => self.expression(expr, env),
        };
        let mut elements = written.iter().map(element).collect::<Result<Vec<_>>>()?;
        if let Some(first) =
            elements.first().filter(|it| is_enclosed && !it.is_unknown() && !it.ty.scalar.is_made())
            && elements.iter().all(|it| {
                it.ty == first.ty && resolve::casts_implicitly(it.ty.element(), ty.element())
            })
        {
            return self.array(elements);
        }
        for (value, expr) in elements.iter_mut().zip(written) {
            let is_inner = value.ty.is_array && !value.ty.is_domain_over_arrays();
            let cast = self.cast_to(value.take(), if is_inner { ty } else { ty.element() });
            *value = cast.map_err(|error| placed(expr, error))?;
        }
        if elements.is_empty() {
            Ok(Expr::new(Kind::Array(elements), ty))
        } else {
            self.array(elements)
        }
    }

    fn case(&self, written: &ast::Case, env: &Environment<'_>) -> Result<Expr> {
        let mut operand = self.all(&written.operand, env)?.pop();
        operand.iter_mut().try_for_each(|operand| self.settle(operand))?;
        let (mut operators, mut conditions, mut results) = (Vec::new(), Vec::new(), Vec::new());
        for (when, then) in &written.branches {
            conditions.push(match &operand {
                Some(operand) => {
                    let mut pair =
                        [Expr::constant(Datum::Null, operand.ty), self.expression(when, env)?];
                    let equal = self.resolve_operator(&OperatorName::bare("="), &mut pair);
                    operators.push(equal.map_err(|error| at_beginning(when, error))?.0);
                    pair[1].take()
                }
                None => self.condition(when, env, "CASE/WHEN")?,
            });
            results.push(self.expression(then, env)?);
        }
        let mut otherwise = self.all(&written.otherwise, env)?.pop();
        // PostgreSQL looks at ELSE first when it chooses the type.
        let what = if otherwise.is_some() { resolve::CASE_WITH_ELSE } else { "CASE" };
        let mut ty = self.unify(otherwise.iter_mut().chain(&mut results), what)?;
        if otherwise.is_none() {
            // The NULL that stands for ELSE is of no domain, and has no modifier.
            let is_domain = !ty.is_array || ty.is_domain_over_arrays();
            ty = if is_domain { ty.without_alias() } else { ty }.without_typmod();
        }
        let operand = operand.map(|operand| (operand, operators));
        Ok(Expr::new(Kind::Case(Box::new(Case { operand, conditions, results, otherwise })), ty))
    }
}

/// The value of a constant. A string has no type yet.
fn constant(value: &Literal) -> Result<Expr> {
    Ok(match value {
        Literal::Null => Expr::constant(Datum::Null, Scalar::Unknown),
        Literal::Bool(value) => Expr::constant(Datum::Bool(*value), Scalar::Bool),
        Literal::Number(digits) => number(digits)?,
        Literal::String(text) => Expr::constant(Datum::Text(text.clone()), Scalar::Unknown),
        Literal::Bits(text) => {
            let bits = types::text::bits::parse(text).map_err(FunctionError::Value)?;
            Expr::constant(Datum::Text(bits), Scalar::Bit)
        }
    })
}

/// A number: the smallest of integer, bigint and numeric that holds it.
fn number(digits: &str) -> Result<Expr> {
    if let Ok(value) = digits.parse() {
        return Ok(Expr::constant(Datum::Int4(value), Scalar::Int4));
    }
    if let Ok(value) = digits.parse() {
        return Ok(Expr::constant(Datum::Int8(value), Scalar::Int8));
    }
    let value = types::numeric::input::parse_numeric(digits).map_err(FunctionError::Value)?;
    Ok(Expr::constant(Datum::Numeric(value), Scalar::Numeric))
}
