//! Operators and conditions.

use common::types::{Scalar, SqlType};
use functions::resolve;
use functions::resolve::routines::{choose_operator, concrete};
use functions::routines::RoutineType;
use syntax::ast::{Expr as Tree, Kind, OperatorName};
use types::text::quoting::quote_ident;

use super::{Form, Level, Writer, Written};
use crate::error::{BindError, Result};

impl Writer<'_, '_> {
    pub(super) fn binary(
        &self,
        left: &Tree,
        op: &OperatorName,
        right: &Tree,
        level: &Level<'_>,
        indent: usize,
    ) -> Result<Written> {
        if let Some(written) = self.users_operator(left, op, right, level, indent)? {
            return Ok(written);
        }
        let symbol = symbol(op)?;
        if let (Some(_), Some(_)) = (left.as_row(), right.as_row()) {
            let (left, right) =
                (self.entries(left, level, indent)?, self.entries(right, level, indent)?);
            return self.row_comparison(left, symbol, right);
        }
        if let (Some(_), Kind::Subquery(query)) = (left.as_row(), &right.kind) {
            let left = self.entries(left, level, indent)?;
            let query = self.subquery(query, level, indent)?;
            return Ok(Written::new(
                format!("(({}) {symbol} {query})", texts(&left)),
                Scalar::Bool,
                Form::Subquery,
            )
            .of(&left));
        }
        let (left, right) =
            (self.expression(left, level, indent)?, self.expression(right, level, indent)?);
        self.operator(symbol, left, right)
    }

    /// A user-defined operator, with its schema where the symbol alone means another one or
    /// none.
    fn users_operator(
        &self,
        left: &Tree,
        name: &OperatorName,
        right: &Tree,
        level: &Level<'_>,
        indent: usize,
    ) -> Result<Option<Written>> {
        let settings = &self.binder.settings;
        if settings
            .routines
            .operators(&settings.search_path, name.schema.as_deref(), &name.symbol)
            .is_empty()
        {
            return Ok(None);
        }
        let (left, right) =
            (self.expression(left, level, indent)?, self.expression(right, level, indent)?);
        let Some(found) = self.binder.found_operator(name, left.ty, right.ty) else {
            return Ok(None);
        };
        let by_symbol =
            self.settings.routines.operators(&self.settings.search_path, None, &name.symbol);
        let bare = choose_operator(&self.binder.cx(), &by_symbol, true, &[left.ty, right.ty])
            .ok()
            .flatten();
        let shown = match bare {
            Some(bare) if bare.signature.oid == found.signature.oid => name.symbol.clone(),
            _ => format!("OPERATOR({}.{})", quote_ident(&found.signature.schema), name.symbol),
        };
        let given = [left.ty, right.ty];
        let parameters: Vec<RoutineType> =
            found.signature.parameters.iter().map(|parameter| parameter.ty.clone()).collect();
        let result = concrete(&parameters, &found.signature.result, &given)
            .ok_or_else(|| unknown(&name.symbol))?;
        let taken = |part: Written, at: usize| match parameters.get(at) {
            Some(RoutineType::Value(ty)) => self.taken_as(part, Some(*ty)),
            _ => self.settled(part),
        };
        let (left, right) = (taken(left, 0)?, taken(right, 1)?);
        let text = format!("{} {shown} {}", self.operand(&left), self.operand(&right));
        Ok(Some(self.enclosed(text, result, Form::Operator).of([&left, &right])))
    }

    /// `left op right`, both cast to what the operator takes.
    pub(super) fn operator(&self, symbol: &str, left: Written, right: Written) -> Result<Written> {
        let signature =
            resolve::operator_signature(&self.binder.cx(), symbol, &[left.ty, right.ty])
                .ok_or_else(|| unknown(symbol))?;
        // PostgreSQL has operators for integers of different sizes.
        let is_integer = |part: &Written| {
            matches!(part.ty.scalar, Scalar::Int2 | Scalar::Int4 | Scalar::Int8)
                && !part.ty.is_array
        };
        let takes_both =
            matches!(symbol, "+" | "-" | "*" | "/") && is_integer(&left) && is_integer(&right);
        let (left, right) = match takes_both {
            true => (left, right),
            false => {
                (self.taken_as(left, signature.args[0])?, self.taken_as(right, signature.args[1])?)
            }
        };
        let form = match symbol {
            "+" | "-" => Form::Sum,
            "*" | "/" | "%" => Form::Product,
            _ => Form::Operator,
        };
        // Multiplication comes before addition, and what stands first is done first.
        let needs_none = |part: &Written, is_left: bool| match (form, part.form) {
            (Form::Sum, Form::Product) => true,
            (Form::Sum | Form::Product, other) => is_left && other == form,
            _ => false,
        };
        let side = |part: &Written, is_left| {
            if needs_none(part, is_left) { part.text.clone() } else { self.operand(part) }
        };
        let text = format!("{} {symbol} {}", side(&left, true), side(&right, false));
        Ok(self.enclosed(text, signature.result, form).of([&left, &right]))
    }

    pub(super) fn unary(
        &self,
        op: &OperatorName,
        operand: &Tree,
        level: &Level<'_>,
        indent: usize,
    ) -> Result<Written> {
        let symbol = symbol(op)?;
        let part = self.expression(operand, level, indent)?;
        let signature = resolve::operator_signature(&self.binder.cx(), symbol, &[part.ty])
            .ok_or_else(|| unknown(symbol))?;
        let part = self.taken_as(part, signature.args[0])?;
        Ok(self
            .enclosed(format!("{symbol} {}", self.operand(&part)), signature.result, Form::Operator)
            .of([&part]))
    }

    pub(super) fn not(&self, part: Written) -> Written {
        let text = match part.form {
            Form::And | Form::Or | Form::Not | Form::AnyAll | Form::Rows if self.pretty => {
                format!("({})", part.text)
            }
            _ => part.text.clone(),
        };
        self.enclosed(format!("NOT {text}"), Scalar::Bool, Form::Not).of([&part])
    }

    /// AND or OR.
    pub(super) fn logical(
        &self,
        form: Form,
        operands: &[Tree],
        level: &Level<'_>,
        indent: usize,
    ) -> Result<Written> {
        let part = |tree| self.decided(self.expression(tree, level, indent)?, Scalar::Bool.into());
        Ok(self.all_or_any(form, operands.iter().map(part).collect::<Result<_>>()?))
    }

    /// Conditions that must all hold, or one of them.
    pub(super) fn all_or_any(&self, form: Form, parts: Vec<Written>) -> Written {
        if let [only] = parts.as_slice() {
            return only.clone();
        }
        let needs_them = |part: &Written| match part.form {
            Form::Or => form == Form::And,
            other => matches!(other, Form::AnyAll | Form::Rows),
        };
        let text = |part: &Written| {
            if self.pretty && needs_them(part) {
                format!("({})", part.text)
            } else {
                part.text.clone()
            }
        };
        let joined = parts.iter().map(text).collect::<Vec<_>>().join(if form == Form::And {
            " AND "
        } else {
            " OR "
        });
        self.enclosed(joined, Scalar::Bool, form).of(&parts)
    }

    fn row_comparison(
        &self,
        left: Vec<Written>,
        symbol: &str,
        right: Vec<Written>,
    ) -> Result<Written> {
        if matches!(symbol, "=" | "<>") {
            let parts = left
                .into_iter()
                .zip(right)
                .map(|(left, right)| self.operator(symbol, left, right))
                .collect::<Result<Vec<_>>>()?;
            return Ok(self.all_or_any(if symbol == "=" { Form::And } else { Form::Or }, parts));
        }
        let (mut lefts, mut rights) = (Vec::new(), Vec::new());
        for (left, right) in left.into_iter().zip(right) {
            let signature =
                resolve::operator_signature(&self.binder.cx(), symbol, &[left.ty, right.ty])
                    .ok_or_else(|| unknown(symbol))?;
            lefts.push(self.taken_as(left, signature.args[0])?);
            rights.push(self.taken_as(right, signature.args[1])?);
        }
        let text = format!("(ROW({}) {symbol} ROW({}))", texts(&lefts), texts(&rights));
        Ok(Written::new(text, Scalar::Bool, Form::Rows).of(lefts.iter().chain(&rights)))
    }

    /// The entries of a row, or the one value.
    pub(super) fn entries(
        &self,
        tree: &Tree,
        level: &Level<'_>,
        indent: usize,
    ) -> Result<Vec<Written>> {
        match tree.as_row() {
            Some(entries) => self.spread(entries, level, indent),
            None => Ok(vec![self.expression(tree, level, indent)?]),
        }
    }

    pub(super) fn between(
        &self,
        value: Written,
        low: Written,
        high: Written,
        negated: bool,
    ) -> Result<Written> {
        let (above, below, form) =
            if negated { ("<", ">", Form::Or) } else { (">=", "<=", Form::And) };
        let parts =
            vec![self.operator(above, value.clone(), low)?, self.operator(below, value, high)?];
        Ok(self.all_or_any(form, parts))
    }

    /// `value IN (…)`: constants become an array, what names columns is compared by itself.
    pub(super) fn in_list(
        &self,
        value: &Tree,
        list: &[Tree],
        negated: bool,
        level: &Level<'_>,
        indent: usize,
    ) -> Result<Written> {
        let (symbol, form) = if negated { ("<>", Form::And) } else { ("=", Form::Or) };
        if value.as_row().is_some() {
            let left = self.entries(value, level, indent)?;
            let compared = list.iter().map(|item| {
                self.row_comparison(left.clone(), symbol, self.entries(item, level, indent)?)
            });
            return Ok(self.all_or_any(form, compared.collect::<Result<_>>()?));
        }
        let value = self.expression(value, level, indent)?;
        let items = list
            .iter()
            .map(|item| self.expression(item, level, indent))
            .collect::<Result<Vec<_>>>()?;
        let (mut constants, mut others): (Vec<_>, Vec<_>) =
            items.iter().cloned().partition(|item| !item.has_columns);
        let mut parts = Vec::new();
        let common =
            self.common_type(std::iter::once(&value).chain(&constants).map(|item| item.ty));
        match common.filter(|_| constants.len() > 1) {
            Some(ty) => {
                constants = constants
                    .into_iter()
                    .map(|item| self.taken_as(item, Some(ty)))
                    .collect::<Result<_>>()?;
                let array = Written::new(
                    format!("ARRAY[{}]", texts(&constants)),
                    SqlType::array_of(ty),
                    Form::Plain,
                );
                parts.push(self.any_all(value.clone(), symbol, array, negated)?);
            }
            None => others = items,
        }
        for item in others {
            parts.push(self.operator(symbol, value.clone(), item)?);
        }
        Ok(self.all_or_any(form, parts))
    }

    /// `value op ANY (array)`, `value op ALL (array)`.
    pub(super) fn any_all(
        &self,
        value: Written,
        symbol: &str,
        array: Written,
        all: bool,
    ) -> Result<Written> {
        let element = if array.open.is_some() { array.ty } else { array.ty.element() };
        let signature =
            resolve::operator_signature(&self.binder.cx(), symbol, &[value.ty, element])
                .ok_or_else(|| unknown(symbol))?;
        let value = self.taken_as(value, signature.args[0])?;
        let array = self.taken_as(array, signature.args[1].map(SqlType::array_of))?;
        // Without a cast it would be a subquery of the elements.
        let cast = if array.form == Form::Subquery && array.text.starts_with('(') {
            format!("::{}", self.type_name(array.ty))
        } else {
            String::new()
        };
        let text = format!(
            "{} {symbol} {} ({}{cast})",
            self.operand(&value),
            if all { "ALL" } else { "ANY" },
            array.text
        );
        Ok(self.enclosed(text, Scalar::Bool, Form::AnyAll).of([&value, &array]))
    }

    /// `IS NULL`, `IS TRUE` and their like.
    pub(super) fn test(&self, part: &Written, words: &str) -> Written {
        self.enclosed(format!("{} {words}", self.operand(part)), Scalar::Bool, Form::Test)
            .of([part])
    }

    pub(super) fn is_distinct(
        &self,
        left: &Tree,
        right: &Tree,
        negated: bool,
        level: &Level<'_>,
        indent: usize,
    ) -> Result<Written> {
        let (left, right) =
            (self.expression(left, level, indent)?, self.expression(right, level, indent)?);
        for (side, other) in [(&right, &left), (&left, &right)] {
            if side.open == Some(None) {
                return Ok(self.test(
                    &self.settled(other.clone())?,
                    if negated { "IS NULL" } else { "IS NOT NULL" },
                ));
            }
        }
        let signature = resolve::operator_signature(&self.binder.cx(), "=", &[left.ty, right.ty])
            .ok_or_else(|| unknown("="))?;
        let (left, right) =
            (self.taken_as(left, signature.args[0])?, self.taken_as(right, signature.args[1])?);
        let text = format!("{} IS DISTINCT FROM {}", self.operand(&left), self.operand(&right));
        let distinct = self.enclosed(text, Scalar::Bool, Form::Test).of([&left, &right]);
        Ok(if negated { self.not(distinct) } else { distinct })
    }

    /// The type that several have in common.
    pub(super) fn common_type(&self, types: impl Iterator<Item = SqlType>) -> Option<SqlType> {
        let null =
            datafusion::logical_expr::Expr::Literal(datafusion::common::ScalarValue::Null, None);
        let all: Vec<_> =
            types.map(|ty| functions::typed_expr::TypedExpr::new(null.clone(), ty)).collect();
        resolve::common_type(&self.binder.cx(), &all, "").ok()
    }
}

pub(super) fn unknown(name: &str) -> BindError {
    BindError::unsupported(format!("writing {name}"))
}

/// Expressions beside each other.
pub(super) fn texts(parts: &[Written]) -> String {
    parts.iter().map(|part| part.text.as_str()).collect::<Vec<_>>().join(", ")
}

/// The symbol of a built-in operator.
pub(super) fn symbol(name: &OperatorName) -> Result<&str> {
    match name.schema.as_deref() {
        None | Some("pg_catalog") => Ok(&name.symbol),
        Some(_) => Err(unknown(&name.symbol)),
    }
}
