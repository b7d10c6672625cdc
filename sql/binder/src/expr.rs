//! Expressions. This file dispatches on the kind of expression, and binds column references, casts
//! and arrays.
//!
//! | module | subject |
//! | --- | --- |
//! | `literal`, `variables`, `rows` | constants, variables of the enclosing routine, row values |
//! | `operators`, `user_operators` | operators |
//! | `call`, `routines` | calls of built-in and of user-defined functions |
//! | `aggregates`, `hypothetical`, `user_aggregates`, `windows` | aggregates and window functions |
//! | `case` | CASE |
//! | `subquery` | subqueries in expressions |
//! | [`type_name`], [`collation`], `domain` | names of types and collations; domain constraints |
//! | `standalone` | expressions outside a statement, such as defaults and checks |
//! | `positions`, `hints` | the position and the hint of an error |

pub(crate) mod aggregates;
pub mod call;
mod case;
mod changed_settings;
pub mod collation;
pub(crate) mod domain;
pub(crate) mod hints;
pub(crate) mod hypothetical;
pub(crate) mod literal;
pub(crate) mod operators;
pub(crate) mod positions;
pub(crate) mod routines;
pub(crate) mod rows;
pub(crate) mod standalone;
pub(crate) mod subquery;
pub mod type_name;
pub(crate) mod user_aggregates;
pub(crate) mod user_operators;
pub(crate) mod variables;
pub(crate) mod windows;

use common::array::Array;
use common::datum::Datum;
use common::error::Report;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use datafusion::logical_expr::Expr;
use functions::context::CastContext;
use functions::resolve;
use functions::typed_expr::TypedExpr;
use sqlparser::ast::{
    AccessExpr, BinaryOperator, CastKind, Expr as Tree, Ident, Subscript, UnaryOperator,
};
use syntax::ident::{ident_name, is_bare_function};
use syntax::operator::OperatorName;

use crate::context::Binder;
use crate::context::environment::{Environment, Truth};
use crate::error::{BindError, Result};

/// A set-returning function where no rows can come out.
pub(crate) fn sets_not_allowed(what: &str) -> BindError {
    let message = format!("set-returning functions are not allowed in {what}");
    Report::new(SqlState::FEATURE_NOT_SUPPORTED, message)
        .with_hint("You might be able to move the set-returning function into a LATERAL FROM item.")
        .into()
}

impl Binder<'_> {
    pub(crate) fn expression(&self, tree: &Tree, env: &Environment<'_>) -> Result<TypedExpr> {
        let Some(steps_left) = self.steps_left.get().checked_sub(1) else {
            let message = "the statement is too complex: its parts have too many meanings to try";
            return Err(BindError::new(SqlState::STATEMENT_TOO_COMPLEX, message));
        };
        self.steps_left.set(steps_left);
        let before = env.truth.get();
        env.truth.set(truth_below(tree, before));
        let bound = self.expression_of(tree, env);
        env.truth.set(before);
        self.with_changed_settings(tree, bound.map_err(|error| self.placed(tree, error))?, env)
    }

    fn expression_of(&self, tree: &Tree, env: &Environment<'_>) -> Result<TypedExpr> {
        match tree {
            Tree::Value(value) => self.literal(&value.value),
            Tree::Identifier(ident) => self.column(ident, env),
            Tree::CompoundIdentifier(parts) => self.qualified_column(parts, env),
            Tree::BinaryOp { left, op, right } => self.binary(left, op, right, env),
            Tree::UnaryOp { op: UnaryOperator::Not, expr } if is_in_subquery(expr) => {
                match unnested(expr) {
                    Tree::InSubquery { expr, subquery, negated } => {
                        let left = self.row_entries(expr, env)?;
                        self.in_subquery(left, subquery, !negated, env)
                    }
                    other => self.unary(UnaryOperator::Not, other, env),
                }
            }
            Tree::UnaryOp { op, expr } => self.unary(*op, expr, env),
            Tree::Nested(inner) => self.expression(inner, env),
            Tree::Function(function) => self.function(function, env),
            Tree::Cast { expr, data_type, .. }
                if let Some(wants_array) = type_name::polymorphic(data_type) =>
            {
                let value = self.expression(expr, env)?;
                if wants_array && !value.ty.is_array {
                    return Err(BindError::new(
                        SqlState::CANNOT_COERCE,
                        format!("cannot cast type {} to anyarray", value.ty),
                    ));
                }
                Ok(value)
            }
            Tree::Cast {
                kind: CastKind::Cast | CastKind::DoubleColon,
                expr,
                data_type,
                format: None,
            } => {
                let named = type_name::named_type(data_type, &self.settings).map_err(|error| {
                    self.at_cast(expr, data_type, self.missing_type(data_type, error))
                })?;
                let value = match expr.as_ref() {
                    Tree::Array(array) if array.named && named.ty.is_array => {
                        let array = self.array_as(array, named.ty.without_alias(), env)?;
                        return self.in_domain(self.cast_to(array, named.ty)?, &named, false);
                    }
                    expr => self.expression(expr, env)?,
                };
                if value.ty == named.ty && value.ty.alias == named.ty.alias {
                    return Ok(value);
                }
                let is_constant = value.is_unknown();
                let cast = self
                    .cast_to(value, named.ty)
                    .and_then(|value| self.in_domain(value, &named, is_constant));
                cast.map_err(|error| self.at_constant(expr, error))
            }
            Tree::TypedString(typed) => self.typed_string(typed),
            Tree::Interval(interval) => self.interval(interval),
            Tree::Case { operand, conditions, else_result, .. } => {
                self.case(operand.as_deref(), conditions, else_result.as_deref(), env)
            }
            Tree::Subquery(query) => self.scalar_subquery(query, env),
            Tree::Exists { subquery, negated } => self.exists(subquery, *negated, env),
            Tree::InSubquery { expr, subquery, negated } => {
                let left = self.row_entries(expr, env)?;
                self.in_subquery(left, subquery, *negated, env)
            }
            _ => self.predicate(tree, env),
        }
    }

    /// The left side of IN: a row's entries, or the one value. They are values, whatever becomes of
    /// the whole.
    pub(crate) fn row_entries(&self, tree: &Tree, env: &Environment<'_>) -> Result<Vec<TypedExpr>> {
        let truth = env.truth.replace(Truth::Value);
        let entries = match operators::spread_row(tree) {
            Some(entries) => self.entries(&entries, env),
            None => self.expression(tree, env).map(|value| vec![value]),
        };
        env.truth.set(truth);
        entries
    }

    /// Predicates with a syntax of their own.
    fn predicate(&self, tree: &Tree, env: &Environment<'_>) -> Result<TypedExpr> {
        match tree {
            Tree::InList { expr, list, negated } => self.in_list(expr, list, *negated, env),
            Tree::Between { expr, negated, low, high } => {
                self.between(expr, low, high, *negated, env)
            }
            Tree::IsNull(inner) => self.is_null(inner, false, env),
            Tree::IsNotNull(inner) => self.is_null(inner, true, env),
            Tree::IsTrue(inner) => self.truth(inner, Expr::IsTrue, "IS TRUE", env),
            Tree::IsNotTrue(inner) => self.truth(inner, Expr::IsNotTrue, "IS NOT TRUE", env),
            Tree::IsFalse(inner) => self.truth(inner, Expr::IsFalse, "IS FALSE", env),
            Tree::IsNotFalse(inner) => self.truth(inner, Expr::IsNotFalse, "IS NOT FALSE", env),
            Tree::IsUnknown(inner) => self.truth(inner, Expr::IsUnknown, "IS UNKNOWN", env),
            Tree::IsNotUnknown(inner) => {
                self.truth(inner, Expr::IsNotUnknown, "IS NOT UNKNOWN", env)
            }
            Tree::IsDistinctFrom(left, right) => self.is_distinct(left, right, false, env),
            Tree::IsNotDistinctFrom(left, right) => self.is_distinct(left, right, true, env),
            Tree::Like { negated, expr, pattern, escape_char, .. } => self.like(
                if *negated { "!~~" } else { "~~" },
                expr,
                pattern,
                escape_char.as_deref(),
                env,
            ),
            Tree::ILike { negated, expr, pattern, escape_char, .. } => self.like(
                if *negated { "!~~*" } else { "~~*" },
                expr,
                pattern,
                escape_char.as_deref(),
                env,
            ),
            Tree::SimilarTo { negated, expr, pattern, escape_char } => {
                self.similar(expr, pattern, escape_char.as_deref(), *negated, env)
            }
            Tree::AnyOp { left, compare_op, right, .. } => {
                self.any_all(left, &OperatorName::of_binary(compare_op), right, false, env)
            }
            Tree::AllOp { left, compare_op, right } => {
                self.any_all(left, &OperatorName::of_binary(compare_op), right, true, env)
            }
            Tree::AtTimeZone { timestamp, time_zone } => {
                self.at_time_zone(timestamp, time_zone, env)
            }
            Tree::Collate { expr, collation } => self.collate(expr, collation, env),
            Tree::Array(array) if array.named => self.array(array, env),
            Tree::Array(_) => {
                Err(BindError::new(SqlState::SYNTAX_ERROR, "syntax error at or near \"[\""))
            }
            Tree::CompoundFieldAccess { root, access_chain } => {
                self.access(root, access_chain, env)
            }
            Tree::Extract { .. }
            | Tree::Position { .. }
            | Tree::Substring { .. }
            | Tree::Trim { .. }
            | Tree::IsNormalized { .. }
            | Tree::Overlay { .. } => self.special_call(tree, env),
            Tree::Tuple(entries) => Ok(rows::constructor(self.entries(entries, env)?)),
            Tree::QualifiedWildcard(name, _) => self.row_of_item(name, env),
            Tree::Prefixed { prefix, value } => self.prefixed(prefix, value, env),
            other => Err(BindError::unsupported(format!("the expression {other}"))),
        }
    }

    /// `ARRAY[…]`; a bare list in square brackets inside it is a sub-array, which adds a dimension.
    fn array(&self, array: &sqlparser::ast::Array, env: &Environment<'_>) -> Result<TypedExpr> {
        let element = |tree: &Tree| match tree {
            Tree::Array(inner) if !inner.named => self.array(inner, env),
            tree => self.expression(tree, env),
        };
        let elements = array.elem.iter().map(element).collect::<Result<Vec<_>>>()?;
        resolve::array_constructor(&self.cx(), elements.clone()).map_err(|error| {
            let trees: Vec<&Tree> = array.elem.iter().collect();
            self.common_type(&trees, &elements, "ARRAY").err().unwrap_or_else(|| error.into())
        })
    }

    /// `ARRAY[…]::ty`: each element is cast for itself.
    fn array_as(
        &self,
        array: &sqlparser::ast::Array,
        ty: SqlType,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let mut elements = Vec::with_capacity(array.elem.len());
        for tree in &array.elem {
            elements.push(match tree {
                Tree::Array(inner) if !inner.named => self.array_as(inner, ty, env)?,
                tree => {
                    let value = self.expression(tree, env)?;
                    let part = if value.ty.is_array && !value.ty.is_domain_over_arrays() {
                        ty
                    } else {
                        ty.element()
                    };
                    self.cast_to(value, part).map_err(|error| self.placed(tree, error))?
                }
            });
        }
        let is_empty = |value: &TypedExpr| {
            resolve::constant(&value.expr, value.ty) == Some(Datum::Array(Array::default()))
        };
        if elements.iter().all(|value| value.ty == ty && is_empty(value)) {
            return Ok(resolve::literal(&Datum::Array(Array::default()), ty));
        }
        Ok(resolve::array_constructor(&self.cx(), elements)?)
    }

    pub(crate) fn is_null(
        &self,
        tree: &Tree,
        negated: bool,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let entries = match (operators::spread_row(tree), self.item_of(tree, env)?) {
            (Some(entries), _) => self.entries(&entries, env)?,
            (None, Some(item)) if !item.is_value => {
                self.note_row_read(item);
                item.row_columns().map(|column| column.value.clone()).collect()
            }
            (None, _) => {
                let value = self.expression(tree, env)?;
                if value.ty.scalar.is_row() && !value.ty.is_array {
                    return Ok(resolve::row_is_null(value, negated));
                }
                vec![value]
            }
        };
        let mut all: Option<Expr> = None;
        for entry in entries {
            let value = resolve::leave_open(&self.cx(), entry)?.expr;
            let test = if negated { value.is_not_null() } else { value.is_null() };
            all = Some(match all {
                None => test,
                Some(before) => before.and(test),
            });
        }
        Ok(TypedExpr::new(all.unwrap_or_else(|| datafusion::logical_expr::lit(true)), Scalar::Bool))
    }

    fn truth(
        &self,
        tree: &Tree,
        test: fn(Box<Expr>) -> Expr,
        name: &str,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        Ok(TypedExpr::new(test(Box::new(self.condition(tree, env, name)?)), Scalar::Bool))
    }

    fn collate(
        &self,
        tree: &Tree,
        collation: &sqlparser::ast::ObjectName,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let collation = collation::named_collation(collation, &self.settings)?;
        Ok(functions::collation::collate(self.expression(tree, env)?, collation)?)
    }

    /// `a[1]`, `t.a[1]`, `(t.c).f`: the names before the first subscript are a column's, those in
    /// other positions are of columns in rows.
    fn access(
        &self,
        root: &Tree,
        chain: &[AccessExpr],
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        // `(t).column.field` of a FROM item, where `t.column` is all that a name says.
        let is_item = matches!(root, Tree::Nested(_)) && self.item_of(root, env)?.is_some();
        let mut names = match (root, unnested(root)) {
            (Tree::Identifier(ident), _) => vec![ident.clone()],
            (_, Tree::Identifier(ident)) if is_item => vec![ident.clone()],
            _ => Vec::new(),
        };
        if !names.is_empty() {
            let dotted = chain.iter().map_while(|access| match access {
                AccessExpr::Dot(Tree::Identifier(ident)) => Some(ident.clone()),
                _ => None,
            });
            names.extend(dotted.take(if is_item { 1 } else { chain.len() }));
        }
        let qualified = names.len() > 1;
        let mut value = if qualified {
            self.qualified_column(&names, env)?
        } else {
            self.expression(root, env)?
        };
        let mut subscripts = Vec::new();
        for access in chain.iter().skip(names.len().saturating_sub(1)) {
            match access {
                AccessExpr::Subscript(subscript) => {
                    subscripts.push(self.subscript(subscript, env)?)
                }
                AccessExpr::Dot(Tree::Identifier(name)) if !matches!(root, Tree::Value(_)) => {
                    value = self.subscripted(value, std::mem::take(&mut subscripts))?;
                    value = self.field_or_call(value, name, env)?;
                }
                AccessExpr::Dot(other) => {
                    let near = if matches!(root, Tree::Value(_)) {
                        ".".to_owned()
                    } else {
                        other.to_string()
                    };
                    return Err(BindError::new(
                        SqlState::SYNTAX_ERROR,
                        format!("syntax error at or near \"{near}\""),
                    ));
                }
            }
        }
        self.subscripted(value, subscripts)
    }

    fn subscripted(
        &self,
        value: TypedExpr,
        subscripts: Vec<resolve::Subscript>,
    ) -> Result<TypedExpr> {
        match (subscripts.as_slice(), value.ty.scalar) {
            ([], _) => Ok(value),
            ([resolve::Subscript::Index(at)], Scalar::Name) if !value.ty.is_array => {
                self.character_of_name(value, at.clone())
            }
            _ => Ok(resolve::subscript(&self.cx(), value, subscripts)?),
        }
    }

    /// `name[i]`: PostgreSQL's names are arrays of 64 characters that count from 0.
    fn character_of_name(&self, name: TypedExpr, at: TypedExpr) -> Result<TypedExpr> {
        let cx = self.cx();
        let number = |n: i32| resolve::literal(&Datum::Int4(n), Scalar::Int4.into());
        let at = resolve::cast(&cx, at, Scalar::Int4.into(), CastContext::Assignment)?;
        let from_start = resolve::binary_operator(&cx, ">=", at.clone(), number(0))?.expr;
        let to_end = resolve::binary_operator(&cx, "<", at.clone(), number(64))?.expr;
        let text = resolve::cast(&cx, name, Scalar::Text.into(), CastContext::Explicit)?;
        let position = resolve::binary_operator(&cx, "+", at, number(1))?;
        let letter = resolve::call(&cx, "substr", vec![text, position, number(1)], false)?;
        let letter = resolve::cast(&cx, letter, Scalar::Char.into(), CastContext::Explicit)?;
        let within = datafusion::logical_expr::when(from_start.and(to_end), letter.expr).end()?;
        Ok(TypedExpr { expr: within, ..letter })
    }

    pub(crate) fn subscript(
        &self,
        subscript: &Subscript,
        env: &Environment<'_>,
    ) -> Result<resolve::Subscript> {
        let bound =
            |tree: &Option<Tree>| tree.as_ref().map(|tree| self.expression(tree, env)).transpose();
        Ok(match subscript {
            Subscript::Index { index } => resolve::Subscript::Index(self.expression(index, env)?),
            Subscript::Slice { lower_bound, upper_bound, stride: None } => {
                resolve::Subscript::Slice(bound(lower_bound)?, bound(upper_bound)?)
            }
            Subscript::Slice { stride: Some(_), .. } => {
                return Err(BindError::unsupported("an array slice with a stride"));
            }
        })
    }

    fn column(&self, ident: &Ident, env: &Environment<'_>) -> Result<TypedExpr> {
        let name = ident_name(ident);
        if name == "default" && ident.quote_style.is_none() {
            return Err(self.error_at(
                ident,
                BindError::new(SqlState::SYNTAX_ERROR, "DEFAULT is not allowed in this context"),
            ));
        }
        let found = self.find(env, |scope| Ok(scope.column(&name)?.cloned()));
        let found = found
            .and_then(|found| self.or_variable(found, std::slice::from_ref(&name)))
            .map_err(|e| self.error_at(ident, e))?;
        match found {
            Some(value) => {
                self.note_location(&value.expr, ident.span.start, env);
                Ok(value)
            }
            None if ident.quote_style.is_none() && is_bare_function(&name) => {
                self.bare_function(&name)
            }
            None => match self.whole_row(&name, env).map_err(|e| self.error_at(ident, e))? {
                Some(row) => Ok(row),
                None => Err(self.error_at(ident, self.missing_column(None, &name, env))),
            },
        }
    }

    /// The FROM item of this query that a name means, with or without parentheses, when no column
    /// is called so.
    pub(crate) fn item_of<'e>(
        &self,
        tree: &Tree,
        env: &Environment<'e>,
    ) -> Result<Option<&'e crate::context::scope::ScopeTable>> {
        match unnested(tree) {
            Tree::Identifier(ident)
                if env.scope.column(&ident_name(ident)).ok().flatten().is_none() =>
            {
                env.scope.table(None, &ident_name(ident))
            }
            _ => Ok(None),
        }
    }

    fn qualified_column(&self, parts: &[Ident], env: &Environment<'_>) -> Result<TypedExpr> {
        let names: Vec<String> = parts.iter().map(ident_name).collect();
        let (schema, table, column) = match names.as_slice() {
            [table, column] => (None, table, column),
            [schema, table, column] => (Some(schema.as_str()), table, column),
            [database, schema, table, column] if **database == *self.settings.database => {
                (Some(schema.as_str()), table, column)
            }
            [_, _, _, _] => {
                let message =
                    format!("cross-database references are not implemented: {}", names.join("."));
                return Err(self.error_at(
                    &parts[0],
                    BindError::new(SqlState::FEATURE_NOT_SUPPORTED, message),
                ));
            }
            _ => {
                return Err(BindError::new(
                    SqlState::SYNTAX_ERROR,
                    format!("improper qualified name (too many dotted names): {}", names.join(".")),
                ));
            }
        };
        let mut table_found = false;
        let found = self.find(env, |scope| {
            // The nearest item of the name hides those further out, with or without the column.
            let Some(item) = scope.table(schema, table)?.filter(|_| !table_found) else {
                return Ok(None);
            };
            table_found = true;
            Ok(item.column(column)?.cloned())
        });
        let first = &parts[0];
        let found = found.and_then(|found| self.or_variable(found, &names));
        match found.map_err(|e| self.error_at(first, e))? {
            Some(value) => {
                self.note_location(&value.expr, first.span.start, env);
                Ok(value)
            }
            None if table_found => {
                match self.computed_column(table, &parts[parts.len() - 1], env)? {
                    Some(value) => Ok(value),
                    None => {
                        Err(self.error_at(first, self.missing_column(Some(table), column, env)))
                    }
                }
            }
            None => Err(self.error_at(first, self.missing_item(table, env))),
        }
    }

    /// Looks in this query's scope, then in the enclosing ones'.
    fn find(
        &self,
        env: &Environment<'_>,
        mut look: impl FnMut(
            &crate::context::scope::Scope,
        ) -> Result<Option<crate::context::scope::ScopeColumn>>,
    ) -> Result<Option<TypedExpr>> {
        if let Some(column) = look(env.scope)? {
            self.note_read(&column);
            return Ok(Some(column.value));
        }
        let mut outer = env.outer;
        while let Some(enclosing) = outer {
            if let Some(column) = look(enclosing.scope)? {
                self.note_read(&column);
                let reference =
                    crate::context::outer_references::outer_reference(&column, enclosing.scope);
                return Ok(Some(TypedExpr { expr: reference, ..column.value }));
            }
            outer = enclosing.outer;
        }
        Ok(None)
    }

    fn bare_function(&self, name: &str) -> Result<TypedExpr> {
        Ok(resolve::call(&self.cx(), name, Vec::new(), false)?)
    }
}

/// What becomes of the parts of an expression of which `truth` becomes.
fn truth_below(tree: &Tree, truth: Truth) -> Truth {
    match tree {
        Tree::Nested(_)
        | Tree::InSubquery { .. }
        | Tree::Exists { .. }
        | Tree::AnyOp { .. }
        | Tree::AllOp { .. } => truth,
        Tree::BinaryOp { op: BinaryOperator::And, .. } => truth,
        Tree::BinaryOp { op: BinaryOperator::Or, .. } if truth == Truth::Conjunct => {
            Truth::Positive
        }
        Tree::BinaryOp { op: BinaryOperator::Or, .. } => truth,
        Tree::UnaryOp { op: UnaryOperator::Not, expr }
            if is_in_subquery(expr) || matches!(unnested(expr), Tree::Exists { .. }) =>
        {
            truth
        }
        _ => Truth::Value,
    }
}

fn is_in_subquery(tree: &Tree) -> bool {
    matches!(unnested(tree), Tree::InSubquery { .. })
}

pub(crate) fn unnested(tree: &Tree) -> &Tree {
    match tree {
        Tree::Nested(inner) => unnested(inner),
        other => other,
    }
}
