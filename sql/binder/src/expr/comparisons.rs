//! Comparisons of rows, IN, ANY and ALL.

use common::datum::Datum;
use common::error::{Report, SqlError};
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use syntax::ast::{self, OperatorName};
use tree::{Compared, Comparison, Expr, Kind, Operator, Query, RowOperator};

use crate::context::Binder;
use crate::error::{BindError, Result};
use crate::scope::Environment;
use crate::typing::types_of;

/// The operators that order rows.
const ORDERS: [&str; 8] = ["<", "<=", ">", ">=", "~<~", "~<=~", "~>~", "~>=~"];

impl Binder<'_> {
    /// `left op right`.
    pub(super) fn compared_with(
        &self,
        left: Expr,
        name: &OperatorName,
        right: &ast::Expr,
        env: &Environment<'_>,
    ) -> Result<Expr> {
        let right = self.right_side(&left, right, env)?;
        self.compare(left, name, right)
    }

    /// The operand after `left`. After a row constructor, a subquery may have several columns.
    pub(super) fn right_side(
        &self,
        left: &Expr,
        right: &ast::Expr,
        env: &Environment<'_>,
    ) -> Result<Expr> {
        match (&left.kind, &right.kind) {
            (Kind::Row(_), ast::Kind::Subquery(query)) => {
                Ok(Expr::new(Kind::Subquery(self.subquery(query, env)?), Scalar::Record))
            }
            _ => self.expression(right, env),
        }
    }

    /// An operator between two values, or between the entries of two rows.
    pub(super) fn compare(&self, left: Expr, name: &OperatorName, right: Expr) -> Result<Expr> {
        match (left, right) {
            (Expr { kind: Kind::Row(mut left), .. }, Expr { kind: Kind::Row(mut right), .. }) => {
                check_widths(&left, &right)?;
                let operator = self.row_operator(&mut left, name, &mut right)?;
                Ok(comparison(left, operator, Compared::Row(right)))
            }
            (Expr { kind: Kind::Row(left), .. }, Expr { kind: Kind::Subquery(query), .. }) => {
                self.with_query(left, name, query, Compared::Only)
            }
            (left, right) => self.operator(name, vec![left, right]),
        }
    }

    /// `left op ANY (query)`, or ALL.
    pub(super) fn quantified(
        &self,
        left: &ast::Expr,
        name: &OperatorName,
        query: &ast::Query,
        all: bool,
        env: &Environment<'_>,
    ) -> Result<Expr> {
        let left =
            left.as_row().map_or_else(|| self.all([left], env), |row| self.entries(row, env))?;
        self.with_query(
            left,
            name,
            self.subquery(query, env)?,
            if all { Compared::All } else { Compared::Any },
        )
    }

    fn with_query(
        &self,
        mut left: Vec<Expr>,
        name: &OperatorName,
        query: Box<Query>,
        rows: fn(Box<Query>) -> Compared,
    ) -> Result<Expr> {
        let mut right: Vec<_> =
            query.columns().iter().map(|(_, ty)| Expr::constant(Datum::Null, *ty)).collect();
        if left.len() != right.len() {
            let amount = if right.len() < left.len() { "few" } else { "many" };
            return Err(BindError::syntax(format!("subquery has too {amount} columns")));
        }
        let operator = self.row_operator(&mut left, name, &mut right)?;
        Ok(comparison(left, operator, rows(query)))
    }

    /// Resolves an operator for each pair of entries, and casts them.
    fn row_operator(
        &self,
        left: &mut [Expr],
        name: &OperatorName,
        right: &mut [Expr],
    ) -> Result<RowOperator> {
        let unsupported = |message: String| Report::new(SqlState::FEATURE_NOT_SUPPORTED, message);
        let (symbol, width, mut user_defined) = (&*name.symbol, left.len(), Vec::new());
        if width == 0 {
            return Err(unsupported("cannot compare rows of zero length".to_owned()).into());
        }
        // Rows differ if they are not equal.
        let equal = &OperatorName::bare("=");
        let name = if width > 1 && symbol == "<>" { equal } else { name };
        for (at, (left, right)) in left.iter_mut().zip(right).enumerate() {
            let mut pair = [left.take(), right.take()];
            let (operator, ty) = self.resolve_operator(name, &mut pair)?;
            if ty != Scalar::Bool.into() {
                let message = format!(
                    "row comparison operator must yield type boolean, not type {}",
                    ty.plain_name()
                );
                return Err(BindError::new(SqlState::DATATYPE_MISMATCH, message));
            }
            user_defined.push((at, operator));
            if at + 1 < width && ORDERS.contains(&symbol) {
                for other in [equal, &OperatorName::bare(symbol.replace('=', ""))] {
                    let oid =
                        self.user_operator(other, &types_of(&pair))?.map(|it| it.signature.oid);
                    user_defined.push((at, Operator { symbol: other.symbol.clone(), oid }));
                }
            } else if width > 1 && name.symbol != "=" && !ORDERS.contains(&symbol) {
                let message = format!(
                    "could not determine interpretation of row comparison operator {symbol}"
                );
                let hint =
                    "Row comparison operators must be associated with btree operator families.";
                return Err(unsupported(message).with_hint(hint).into());
            }
            [*left, *right] = pair;
        }
        user_defined.retain(|(_, operator)| operator.oid.is_some());
        Ok(RowOperator { symbol: symbol.to_owned(), user_defined })
    }

    /// `value IN (…)`. The items that name no columns are one list of their common type.
    pub(super) fn in_list(
        &self,
        value: &ast::Expr,
        list: &[ast::Expr],
        negated: bool,
        env: &Environment<'_>,
    ) -> Result<Expr> {
        let (value, equal) = (self.expression(value, env)?, OperatorName::bare("="));
        let mut items = Vec::with_capacity(list.len());
        for item in list {
            items.push(self.right_side(&value, item, env)?);
        }
        let list_type = self.list_type(&value, &items);
        if let Some(ty) = list_type {
            let mut listed = items.iter_mut().filter(|item| !varies(item));
            listed.try_for_each(|item| self.convert(item, ty))?;
        }
        let unequal = OperatorName::bare("<>");
        let compared_as = |item: &Expr| list_type.filter(|_| !varies(item)).unwrap_or(item.ty);
        let mut types: Vec<SqlType> = items.iter().map(compared_as).collect();
        types.dedup_by_key(|ty| (*ty, ty.alias_oid()));
        let is_user_defined = |name: &OperatorName| {
            types.iter().any(|ty| !matches!(self.user_operator(name, &[value.ty, *ty]), Ok(None)))
        };
        let is_built_in = !(is_user_defined(&equal) || negated && is_user_defined(&unequal));
        let mut parts = Vec::new();
        if negated && !is_built_in {
            for item in items {
                // Earlier releases accept NOT IN for types that have only a user-defined `=`.
                let by = |name| self.compare(self.repeated(&value)?, name, self.repeated(&item)?);
                parts.push(match by(&unequal) {
                    Err(error) if error.report().sqlstate == SqlState::UNDEFINED_FUNCTION => {
                        by(&equal)?.negated_if(true)
                    }
                    compared => compared?,
                });
            }
            return Ok(Expr::connected(false, parts));
        }
        if let Some(ty) = list_type.filter(|_| is_built_in) {
            let others = items.extract_if(.., |item| varies(item)).collect();
            let items = std::mem::replace(&mut items, others);
            let mut pair = [self.repeated(&value)?, Expr::constant(Datum::Null, ty)];
            self.built_in_operator("=", &mut pair)?;
            let (value, compared) = (Box::new(pair[0].take()), Box::new(pair[1].ty));
            parts.push(Expr::boolean(Kind::In { value, items, compared }));
        }
        for item in items {
            parts.push(self.compare(self.repeated(&value)?, &equal, item)?);
        }
        Ok(if negated { Expr::boolean(Kind::NotIn(parts)) } else { Expr::connected(true, parts) })
    }

    /// The type of that list, if there is one.
    fn list_type(&self, value: &Expr, items: &[Expr]) -> Option<SqlType> {
        let listed = || items.iter().filter(|item| !varies(item));
        listed().nth(1)?;
        let ty = self
            .common_type([value].into_iter().chain(listed()).map(|it| (it.ty, it.span)), "IN")
            .ok()?;
        (!ty.is_array && !ty.scalar.is_row()).then(|| ty.without_typmod())
    }

    /// `value op ANY (array)`, or ALL.
    pub(super) fn any_all(
        &self,
        value: &ast::Expr,
        name: &OperatorName,
        array: &ast::Expr,
        all: bool,
        env: &Environment<'_>,
    ) -> Result<Expr> {
        let refused = |what| {
            Err(BindError::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("op ANY/ALL (array) requires {what}"),
            ))
        };
        let (value, mut array) = (self.expression(value, env)?, self.expression(array, env)?);
        if !array.ty.is_array && !array.is_unknown() {
            return refused("array on right side");
        }
        // Beside a `regclass` or its like, a constant may list names, though oids are compared.
        if types::system::object_names::are_in(value.ty) && !value.ty.is_array {
            self.decide(&mut array, SqlType::array_of(value.ty))?;
        }
        let mut pair = [value, Expr::constant(Datum::Null, array.ty.element())];
        let (operator, ty) = self.resolve_operator(name, &mut pair)?;
        if ty != Scalar::Bool.into() {
            return refused("operator to yield boolean");
        }
        let [value, element] = pair;
        let is_open = element.is_unknown() || element.ty.scalar == Scalar::Record;
        if array.is_unknown() || !is_open && !element.ty.is_array {
            self.convert(
                &mut array,
                SqlType::array_of(if is_open { value.ty } else { element.ty }),
            )?;
        }
        Ok(Expr::boolean(Kind::AnyAll { operator, operands: Box::new([value, array]), all }))
    }
}

fn comparison(left: Vec<Expr>, operator: RowOperator, right: Compared) -> Expr {
    Expr::boolean(Kind::Comparison(Box::new(Comparison { left, operator, right })))
}

pub(super) fn check_widths(left: &[Expr], right: &[Expr]) -> Result<()> {
    if left.len() == right.len() {
        Ok(())
    } else {
        Err(BindError::syntax("unequal number of entries in row expressions"))
    }
}

/// Whether a value may differ from row to row because of what it names.
fn varies(value: &Expr) -> bool {
    let is_of_rows =
        |part: &Expr| matches!(part.kind, Kind::Column(_) | Kind::WholeRow(_) | Kind::Aggregate(_));
    value.as_constant().is_none() && (value.parts().any(is_of_rows) || value.has_query())
}
