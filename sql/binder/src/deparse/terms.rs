//! Columns, casts, CASE, arrays, subqueries.

use common::types::{Scalar, SqlType};
use functions::resolve;
use sqlparser::ast::{
    AccessExpr, CaseWhen, CastKind, Expr as Tree, Ident, Query, Subscript, UnaryOperator, Value,
};
use syntax::ident::{ident_name, is_bare_function};
use types::text::quoting::quote_ident;

use super::operators::{symbol, texts};
use super::{BY_ITSELF, Form, Level, Naming, QueryContext, Writer, Written};
use crate::context::scope::ScopeTable;
use crate::error::{BindError, Result};
use crate::expr::type_name::{NamedType, named_type};
use crate::expr::unnested;

/// How much further the parts of a subquery, and those of CASE, begin.
pub(super) const QUERY_INDENT: usize = 8;
const CASE_INDENT: usize = 4;

impl Writer<'_, '_> {
    /// An expression. `indent`: where a line begins that it needs.
    pub(super) fn expression(
        &self,
        tree: &Tree,
        level: &Level<'_>,
        indent: usize,
    ) -> Result<Written> {
        self.by_rule(tree, level, indent).or_else(|error| match tree {
            // Their parts are not all operands.
            Tree::Identifier(_)
            | Tree::CompoundIdentifier(_)
            | Tree::CompoundFieldAccess { .. }
            | Tree::Nested(_) => Err(error),
            _ => self.verbatim(tree, level, indent),
        })
    }

    fn by_rule(&self, tree: &Tree, level: &Level<'_>, indent: usize) -> Result<Written> {
        let part = |tree: &Tree| self.expression(tree, level, indent);
        match tree {
            Tree::QualifiedWildcard(name, _) => self.row_of(name, level, indent),
            Tree::Value(value) => self.value(&value.value, tree, level),
            Tree::TypedString(_) | Tree::Interval(_) => {
                let bound = self.binder.expression(tree, level.env)?;
                self.bound_constant(&bound).ok_or_else(|| unwritten(tree))
            }
            Tree::Identifier(_) | Tree::CompoundIdentifier(_) => self.column(tree, level),
            Tree::Nested(inner) => part(inner),
            Tree::BinaryOp { left, op, right } => self.binary(left, op, right, level, indent),
            Tree::UnaryOp { op: UnaryOperator::Not, expr } => {
                Ok(self.not(self.decided(part(expr)?, Scalar::Bool.into())?))
            }
            Tree::UnaryOp { op, expr } => self.unary(*op, expr, level, indent),
            Tree::Function(function) => self.function(function, tree, level, indent),
            Tree::Cast {
                kind: CastKind::Cast | CastKind::DoubleColon,
                expr,
                data_type,
                format: None,
            } => {
                let named = named_type(data_type, &self.binder.settings)?;
                // As in binding, an array in parentheses is cast as a whole.
                match expr.as_ref() {
                    Tree::Array(array) if array.named && named.ty.is_array => {
                        self.array(&array.elem, Some(named.ty), level, indent)
                    }
                    expr => self.cast(part(expr)?, &named),
                }
            }
            Tree::Case { operand, conditions, else_result, .. } => {
                self.case(operand.as_deref(), conditions, else_result.as_deref(), level, indent)
            }
            Tree::Subquery(query) => {
                let ty = self.binder.expression(tree, level.env)?.ty;
                Ok(Written {
                    has_columns: true,
                    ..Written::new(self.subquery(query, level, indent)?, ty, Form::Subquery)
                })
            }
            Tree::Exists { subquery, negated } => {
                let exists = Written::new(
                    format!("(EXISTS {})", self.subquery(subquery, level, indent)?),
                    Scalar::Bool,
                    Form::Subquery,
                );
                Ok(if *negated { self.not(exists) } else { exists })
            }
            Tree::InSubquery { expr, subquery, negated } => {
                let found = self.quantified(expr, "IN", subquery, level, indent)?;
                Ok(if *negated { self.not(found) } else { found })
            }
            Tree::Array(array) => self.array(&array.elem, None, level, indent),
            Tree::Tuple(entries) => self.row_constructor(entries, level, indent),
            Tree::CompoundFieldAccess { root, access_chain } => {
                self.access(root, access_chain, tree, level, indent)
            }
            Tree::Collate { expr, collation } => {
                let value = self.settled(part(expr)?)?;
                let text =
                    format!("{} COLLATE {}", self.operand(&value), self.collation_name(collation)?);
                Ok(self.enclosed(text, value.ty, Form::Operator).of([&value]))
            }
            _ => self.predicate(tree, level, indent),
        }
    }

    fn predicate(&self, tree: &Tree, level: &Level<'_>, indent: usize) -> Result<Written> {
        let part = |tree: &Tree| self.expression(tree, level, indent);
        let test = |tree: &Tree, words: &str| {
            Ok(self.test(&self.settled(self.expression(tree, level, indent)?)?, words))
        };
        match tree {
            Tree::IsNull(inner) => test(inner, "IS NULL"),
            Tree::IsNotNull(inner) => test(inner, "IS NOT NULL"),
            Tree::IsTrue(inner) => test(inner, "IS TRUE"),
            Tree::IsNotTrue(inner) => test(inner, "IS NOT TRUE"),
            Tree::IsFalse(inner) => test(inner, "IS FALSE"),
            Tree::IsNotFalse(inner) => test(inner, "IS NOT FALSE"),
            Tree::IsUnknown(inner) => test(inner, "IS UNKNOWN"),
            Tree::IsNotUnknown(inner) => test(inner, "IS NOT UNKNOWN"),
            Tree::IsDistinctFrom(left, right) => {
                self.is_distinct(left, right, false, level, indent)
            }
            Tree::IsNotDistinctFrom(left, right) => {
                self.is_distinct(left, right, true, level, indent)
            }
            Tree::InList { expr, list, negated } => {
                self.in_list(expr, list, *negated, level, indent)
            }
            Tree::Between { expr, negated, low, high } => {
                self.between(part(expr)?, part(low)?, part(high)?, *negated)
            }
            Tree::Like { negated, any, expr, pattern, escape_char } => {
                let symbol = if *negated { "!~~" } else { "~~" };
                self.like(
                    symbol,
                    part(expr)?,
                    part(pattern)?,
                    escape_char.as_deref().map(part).transpose()?,
                    *any,
                )
            }
            Tree::ILike { negated, any, expr, pattern, escape_char } => {
                let symbol = if *negated { "!~~*" } else { "~~*" };
                self.like(
                    symbol,
                    part(expr)?,
                    part(pattern)?,
                    escape_char.as_deref().map(part).transpose()?,
                    *any,
                )
            }
            Tree::SimilarTo { negated, expr, pattern, escape_char } => {
                let given = std::iter::once(pattern.as_ref())
                    .chain(escape_char.as_deref())
                    .map(part)
                    .collect::<Result<Vec<_>>>()?;
                let pattern = self.call("similar_to_escape", given)?;
                self.operator(if *negated { "!~" } else { "~" }, part(expr)?, pattern)
            }
            Tree::AnyOp { left, compare_op, right, .. } => {
                self.any_or_all(left, &symbol(compare_op)?, right, false, level, indent)
            }
            Tree::AllOp { left, compare_op, right } => {
                self.any_or_all(left, &symbol(compare_op)?, right, true, level, indent)
            }
            _ => self.special_call(tree, level, indent),
        }
    }

    fn like(
        &self,
        symbol: &str,
        value: Written,
        pattern: Written,
        escape: Option<Written>,
        any: bool,
    ) -> Result<Written> {
        match escape {
            _ if any => self.any_all(value, symbol, pattern, false),
            Some(escape) => {
                self.operator(symbol, value, self.call("like_escape", vec![pattern, escape])?)
            }
            None => self.operator(symbol, value, pattern),
        }
    }

    fn any_or_all(
        &self,
        left: &Tree,
        symbol: &str,
        right: &Tree,
        all: bool,
        level: &Level<'_>,
        indent: usize,
    ) -> Result<Written> {
        match (unnested(right), symbol) {
            (Tree::Subquery(query), "=") if !all => {
                self.quantified(left, "IN", query, level, indent)
            }
            (Tree::Subquery(query), _) => self.quantified(
                left,
                &format!("{symbol} {}", if all { "ALL" } else { "ANY" }),
                query,
                level,
                indent,
            ),
            (array, _) => self.any_all(
                self.expression(left, level, indent)?,
                symbol,
                self.expression(array, level, indent)?,
                all,
            ),
        }
    }

    fn quantified(
        &self,
        left: &Tree,
        words: &str,
        query: &Query,
        level: &Level<'_>,
        indent: usize,
    ) -> Result<Written> {
        let left = self.entries(left, level, indent)?;
        let columns = self.binder.query(query, Some(level.env), level.env.ctes)?.columns;
        let symbol = words.split(' ').next().filter(|word| *word != "IN").unwrap_or("=");
        let mut taken = Vec::with_capacity(left.len());
        for (value, column) in left.into_iter().zip(&columns) {
            let signature = resolve::operator_signature(
                &self.binder.cx(),
                symbol,
                &[value.ty, column.value.ty],
            );
            taken.push(self.taken_as(value, signature.and_then(|signature| signature.args[0]))?);
        }
        let shown = if let [only] = taken.as_slice() {
            only.text.clone()
        } else {
            format!("({})", texts(&taken))
        };
        let text = format!("({shown} {words} {})", self.subquery(query, level, indent)?);
        Ok(Written { has_columns: true, ..Written::new(text, Scalar::Bool, Form::Subquery) })
    }

    /// `( SELECT …)`
    pub(super) fn subquery(
        &self,
        query: &Query,
        level: &Level<'_>,
        indent: usize,
    ) -> Result<String> {
        let around =
            QueryContext { level: Some(level), ctes: level.env.ctes, taken: level.names() };
        let base = if level.env.clause == BY_ITSELF { indent } else { indent + QUERY_INDENT };
        Ok(format!(
            "({})",
            self.query(query, &around, &Naming { names: None, is_visible: false }, base)?
        ))
    }

    fn value(&self, value: &Value, tree: &Tree, level: &Level<'_>) -> Result<Written> {
        match (value, crate::expr::literal::string(value)) {
            (Value::Null, _) => Ok(self.open(None)),
            (_, Some(text)) => Ok(self.open(Some(text))),
            _ => self
                .bound_constant(&self.binder.expression(tree, level.env)?)
                .ok_or_else(|| unwritten(tree)),
        }
    }

    fn column(&self, tree: &Tree, level: &Level<'_>) -> Result<Written> {
        let bound = self.binder.expression(tree, level.env)?;
        let parts = match tree {
            Tree::CompoundIdentifier(parts) => parts.as_slice(),
            Tree::Identifier(ident) => std::slice::from_ref(ident),
            _ => &[],
        };
        let (Some(last), before) = (parts.last(), &parts[..parts.len().saturating_sub(1)]) else {
            return Err(unwritten(tree));
        };
        let (table, name) = (before.last().map(ident_name), ident_name(last));
        let schema = before.iter().rev().nth(1).map(ident_name);
        let mut around = Some(level);
        while let Some(inside) = around {
            if let Some(text) = inside.column(schema.as_deref(), table.as_deref(), &name) {
                return Ok(Written {
                    has_columns: true,
                    ..Written::new(text, bound.ty, Form::Column)
                });
            }
            if table.is_none()
                && let Some(at) = inside.env.scope.tables.iter().position(|t| t.name == name)
            {
                return Ok(self.whole_row(inside, at, bound.ty));
            }
            around = inside.outer;
        }
        match table {
            None if last.quote_style.is_none() && is_bare_function(&name) => {
                Ok(Written::new(name.to_ascii_uppercase(), bound.ty, Form::Plain))
            }
            _ => Err(unwritten(tree)),
        }
    }

    /// What an operator or a function makes of an argument.
    pub(super) fn taken_as(&self, value: Written, ty: Option<SqlType>) -> Result<Written> {
        let Some(ty) = ty.filter(|_| self.shows_casts) else { return Ok(value) };
        if value.open.is_some() {
            return self.decided(value, ty);
        }
        if value.entries.is_some() && ty.row_definition().is_some() {
            return self.row_as(value, ty, &self.type_name(ty));
        }
        let is_same =
            value.ty.without_typmod() == ty.without_typmod() || ty == Scalar::Record.into();
        Ok(if is_same {
            value
        } else {
            self.cast_text(&value, &self.type_name(ty.without_typmod()), ty)
        })
    }

    fn cast(&self, value: Written, named: &NamedType) -> Result<Written> {
        let name = match &named.domain {
            Some(domain) => {
                let name = self.type_name(domain.value_type());
                if named.of_elements { format!("{name}[]") } else { name }
            }
            None => self.type_name(named.ty),
        };
        if value.open.is_some() {
            let decided = self.typed(value, named.ty)?;
            return Ok(if named.domain.is_some() {
                self.cast_text(&decided, &name, named.ty)
            } else {
                decided
            });
        }
        if value.ty == named.ty
            && value.ty.alias == named.ty.alias
            && named.domain.is_none()
            && self.shows_casts
        {
            return Ok(value);
        }
        // A whole row is printed with a cast to its type, which for an anonymous one is `record`.
        if value.form == Form::WholeRow
            && named.ty.scalar == Scalar::Record
            && value.ty.row_definition().is_some_and(|row| row.is_anonymous())
        {
            return Ok(value);
        }
        if value.entries.is_some() && named.ty.row_definition().is_some() {
            return self.row_as(value, named.ty, &name);
        }
        Ok(self.cast_text(&value, &name, named.ty))
    }

    /// `ROW(…)::name`; that of an anonymous type needs no cast.
    fn row_as(&self, row: Written, ty: SqlType, name: &str) -> Result<Written> {
        let row = self.typed(row, ty)?;
        let is_anonymous = ty.row_definition().is_some_and(|row| row.is_anonymous());
        Ok(Written {
            text: if is_anonymous { row.text.clone() } else { format!("{}::{name}", row.text) },
            ty,
            entries: None,
            ..row
        })
    }

    fn cast_text(&self, value: &Written, name: &str, ty: SqlType) -> Written {
        let text = match self.pretty {
            true => {
                // The type and its modifier are two steps.
                let steps = ty.typmod >= 0
                    && value.ty.without_typmod() != ty.without_typmod()
                    && self.operand(value) != value.text;
                let operand = self.operand(value);
                if steps { format!("({operand})") } else { operand }
            }
            false => format!("({})", value.text),
        };
        let is_text =
            |ty: SqlType| matches!(ty.scalar, Scalar::Text | Scalar::Varchar) && ty.typmod < 0;
        let form = if is_text(value.ty.without_typmod()) && is_text(ty) || value.ty.is_array {
            Form::Plain
        } else {
            Form::Cast
        };
        Written::new(format!("{text}::{name}"), ty, form).of([value])
    }

    fn case(
        &self,
        operand: Option<&Tree>,
        conditions: &[CaseWhen],
        otherwise: Option<&Tree>,
        level: &Level<'_>,
        indent: usize,
    ) -> Result<Written> {
        let inner = indent + CASE_INDENT;
        let operand = operand.map(|tree| self.expression(tree, level, inner)).transpose()?;
        let results = conditions.iter().map(|when| &when.result).chain(otherwise);
        let results =
            results.map(|tree| self.expression(tree, level, inner)).collect::<Result<Vec<_>>>()?;
        // PostgreSQL looks at ELSE first when it chooses the type.
        let last = results.last().filter(|_| otherwise.is_some()).map(|result| result.ty);
        let ty = self
            .common_type(last.into_iter().chain(results.iter().map(|result| result.ty)))
            .unwrap_or(Scalar::Text.into());
        let results = results
            .into_iter()
            .map(|result| self.taken_as(result, Some(ty)))
            .collect::<Result<Vec<_>>>()?;
        let (start, when_start) =
            (Self::line(indent + QUERY_INDENT), Self::line(inner + QUERY_INDENT));
        let mut text = format!("{start}CASE");
        let mut parts: Vec<Written> = operand.iter().cloned().collect();
        if let Some(operand) = &operand {
            text.push_str(&format!(" {}", operand.text));
        }
        for (when, result) in conditions.iter().zip(&results) {
            let condition = self.expression(&when.condition, level, inner)?;
            let condition = match &operand {
                Some(operand) => {
                    let signature = resolve::operator_signature(
                        &self.binder.cx(),
                        "=",
                        &[operand.ty, condition.ty],
                    );
                    self.taken_as(condition, signature.and_then(|signature| signature.args[1]))?
                }
                None => self.decided(condition, Scalar::Bool.into())?,
            };
            text.push_str(&format!("{when_start}WHEN {} THEN {}", condition.text, result.text));
            parts.push(condition);
        }
        let otherwise = match otherwise.and(results.last()) {
            Some(result) => result.text.clone(),
            None => format!("NULL::{}", self.type_name(ty.without_typmod())),
        };
        text.push_str(&format!("{when_start}ELSE {otherwise}{start}END"));
        Ok(Written::new(text, ty, Form::Plain).of(parts.iter().chain(&results)))
    }

    /// `ARRAY[…]`; when it is cast, each element is.
    fn array(
        &self,
        elements: &[Tree],
        cast: Option<SqlType>,
        level: &Level<'_>,
        indent: usize,
    ) -> Result<Written> {
        let element = |tree: &Tree| match tree {
            Tree::Array(inner) => self.array(&inner.elem, cast, level, indent),
            tree => self.expression(tree, level, indent),
        };
        let written = elements.iter().map(element).collect::<Result<Vec<_>>>()?;
        let is_nested = written.iter().any(|element| element.ty.is_array);
        let common = match cast {
            Some(ty) => Some(if is_nested { ty } else { ty.element() }),
            None => self.common_type(written.iter().map(|element| element.ty)),
        };
        let ty = common.ok_or_else(|| super::operators::unknown("ARRAY"))?;
        let written = written
            .into_iter()
            .map(|element| self.taken_as(element, Some(ty)))
            .collect::<Result<Vec<_>>>()?;
        let array = cast.unwrap_or(if ty.is_array { ty } else { SqlType::array_of(ty) });
        let mut text = format!("ARRAY[{}]", texts(&written));
        if written.is_empty()
            || cast.is_some()
                && (!self.shows_casts || array.typmod >= 0 || array.is_domain_over_arrays())
        {
            text.push_str(&format!("::{}", self.type_name(array)));
        }
        Ok(Written::new(text, array, Form::Plain).of(&written))
    }

    /// `a[1]`, `t.a[1]`, `(t.c).f`.
    fn access(
        &self,
        root: &Tree,
        chain: &[AccessExpr],
        tree: &Tree,
        level: &Level<'_>,
        indent: usize,
    ) -> Result<Written> {
        let ty = self.binder.expression(tree, level.env)?.ty;
        let mut names: Vec<Ident> = match (root, unnested(root)) {
            (Tree::Identifier(ident), _) => vec![ident.clone()],
            // `(t).column` of a FROM item.
            (_, Tree::Identifier(ident)) if self.binder.item_of(root, level.env)?.is_some() => {
                vec![ident.clone()]
            }
            _ => Vec::new(),
        };
        if !names.is_empty() {
            names.extend(chain.iter().map_while(|access| match access {
                AccessExpr::Dot(Tree::Identifier(ident)) => Some(ident.clone()),
                _ => None,
            }));
        }
        let value = match names.len() {
            0 | 1 => self.expression(root, level, indent)?,
            _ => self.column(&Tree::CompoundIdentifier(names.clone()), level)?,
        };
        let (mut text, mut is_column) = (value.text.clone(), value.form == Form::Column);
        for access in chain.iter().skip(names.len().saturating_sub(1)) {
            match access {
                AccessExpr::Dot(field) => text = format!("({text}).{field}"),
                AccessExpr::Subscript(subscript) => {
                    let base = if is_column { text } else { format!("({text})") };
                    text =
                        format!("{base}[{}]", self.subscript(subscript, value.ty, level, indent)?);
                    is_column = true;
                }
            }
        }
        let form = if chain.len() < names.len() { Form::Column } else { Form::Plain };
        Ok(Written::new(text, ty, form).of([&value]))
    }

    fn subscript(
        &self,
        subscript: &Subscript,
        of: SqlType,
        level: &Level<'_>,
        indent: usize,
    ) -> Result<String> {
        let ty = if of == Scalar::Jsonb.into() { Scalar::Text } else { Scalar::Int4 };
        let bound =
            |tree: &Tree| Ok(self.decided(self.expression(tree, level, indent)?, ty.into())?.text);
        let optional = |tree: &Option<Tree>| {
            tree.as_ref().map(bound).transpose().map(Option::unwrap_or_default)
        };
        match subscript {
            Subscript::Index { index } => bound(index),
            Subscript::Slice { lower_bound, upper_bound, .. } => {
                Ok(format!("{}:{}", optional(lower_bound)?, optional(upper_bound)?))
            }
        }
    }
}

impl Level<'_> {
    /// The column of a name as it is written; `None` when there is none in this query.
    fn column(&self, schema: Option<&str>, table: Option<&str>, name: &str) -> Option<String> {
        let scope = self.env.scope;
        if table.is_none()
            && let Some(merged) =
                scope.tables.iter().flat_map(|item| &item.joined).find(|column| column.name == name)
        {
            return Some(self.merged(merged));
        }
        let is_named = |t: &ScopeTable| {
            table.is_none_or(|table| t.name == table)
                && (schema.is_none() || t.schema.as_deref() == schema)
        };
        let mut tables = scope.tables.iter().enumerate().filter(|(_, t)| is_named(t));
        let own = tables.clone().find_map(|(at, t)| {
            let position = t
                .columns
                .iter()
                .position(|column| column.name == name && (table.is_some() || !column.merged))?;
            Some(self.at(at, position))
        });
        own.or_else(|| {
            let (at, _) =
                tables.find(|(_, t)| t.system.iter().any(|column| column.name == name))?;
            Some(format!("{}.{name}", quote_ident(&self.items[at].name)))
        })
    }

    /// A column of a join with USING: that of the side that it comes from, or one of the join's
    /// own.
    pub(super) fn merged(&self, merged: &crate::context::scope::ScopeColumn) -> String {
        let position = self.env.scope.tables.iter().enumerate().find_map(|(item, table)| {
            Some((
                item,
                table.columns.iter().position(|column| column.value.expr == merged.value.expr)?,
            ))
        });
        position
            .map_or_else(|| quote_ident(&merged.name), |(item, position)| self.at(item, position))
    }

    pub(super) fn at(&self, item: usize, position: usize) -> String {
        let item = &self.items[item];
        let column = item.columns.get(position).map_or("", String::as_str);
        if item.name.is_empty() {
            column.to_owned()
        } else {
            format!("{}.{column}", quote_ident(&item.name))
        }
    }

    /// The names of items here and around.
    pub(super) fn names(&self) -> Vec<String> {
        self.taken.iter().chain(self.items.iter().map(|item| &item.name)).cloned().collect()
    }
}

pub(super) fn unwritten(tree: &Tree) -> BindError {
    BindError::unsupported(format!("writing {tree}"))
}
