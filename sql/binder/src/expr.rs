//! Expressions. This file dispatches on the kind of expression, and binds column references, casts
//! and arrays.
//!
//! | module | subject |
//! | --- | --- |
//! | `literal`, `variables`, `rows` | constants, variables of the enclosing routine, row values |
//! | `operators`, `user_operators` | operators |
//! | `call`, `routines` | calls of built-in and of user-defined functions |
//! | `aggregates`, `hypothetical`, `user_aggregates`, `windows` | aggregates and window functions |
//! | `case`, `json` | CASE; the functions of SQL/JSON |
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
pub(crate) mod json;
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
use syntax::ast::{Expr as Tree, Ident, Kind, ObjectName, Special, Step, Test, TypeName};

use crate::context::Binder;
use crate::context::environment::{Environment, Truth};
use crate::error::{BindError, Result};
use crate::expr::positions::placed;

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
        self.with_changed_settings(tree, bound.map_err(|error| placed(tree, error))?, env)
    }

    fn expression_of(&self, tree: &Tree, env: &Environment<'_>) -> Result<TypedExpr> {
        match &tree.kind {
            Kind::Literal(value) => literal::literal(value),
            Kind::Parameter(number) => self.parameter(*number),
            Kind::Column(name) => match name.single() {
                Some(ident) => self.column(ident, env),
                None => self.qualified_column(&name.0, env),
            },
            Kind::Star(name) => self.row_of_item(name, env),
            Kind::Indirection(root, steps) => self.access(root, steps, env),
            Kind::Default => Err(BindError::new(
                SqlState::SYNTAX_ERROR,
                "DEFAULT is not allowed in this context",
            )),
            Kind::CurrentOf(_) => Err(BindError::unsupported("WHERE CURRENT OF on this relation")),
            Kind::SessionValue(name, digits) => {
                let digits = digits.iter().map(|digits| literal::number(&digits.to_string()));
                Ok(resolve::call(&self.cx(), name, digits.collect::<Result<_>>()?, false)?)
            }
            Kind::Prefix(name, operand) => {
                self.named_operator(name, vec![self.expression(operand, env)?])
            }
            Kind::Binary(left, name, right) => self.binary(left, name, right, env),
            Kind::And(operands) => self.logical(operands, "AND", env),
            Kind::Or(operands) => self.logical(operands, "OR", env),
            Kind::Not(operand) => self.negation(operand, env),
            Kind::Is { value, test, negated } => self.test(value, *test, *negated, env),
            Kind::IsDistinct { left, right, negated } => {
                self.is_distinct(left, right, *negated, env)
            }
            Kind::Between { value, low, high, negated, is_symmetric: false } => {
                self.between(value, low, high, *negated, env)
            }
            Kind::Between { value, low, high, negated, is_symmetric: true } => {
                let [one, other] = [(low, high), (high, low)]
                    .map(|(low, high)| self.between(value, low, high, *negated, env));
                let both = if *negated { Expr::and } else { Expr::or };
                Ok(TypedExpr::new(both(one?.expr, other?.expr), Scalar::Bool))
            }
            Kind::Like { syntax, value, pattern, escape, negated } => {
                self.like((*syntax, *negated), value, pattern, escape.as_deref(), env)
            }
            Kind::InList { value, list, negated } => self.in_list(value, list, *negated, env),
            Kind::InQuery { value, query, negated } => {
                self.in_subquery(self.row_entries(value, env)?, query, *negated, env)
            }
            Kind::Quantified { left, operator, right, all } => {
                self.any_all(left, operator, right, *all, env)
            }
            Kind::Subquery(query) => self.scalar_subquery(query, env),
            Kind::Exists(query) => self.exists(query, false, env),
            Kind::ArrayQuery(query) => self.array_subquery(query, env),
            Kind::Array(elements) => self.array(elements, env),
            Kind::Row { entries, .. } => Ok(rows::constructor(self.entries(entries, env)?)),
            Kind::Case(case) => self.case(case, env),
            Kind::Cast(value, ty) => self.cast(value, ty, env),
            Kind::Collate(value, collation) => self.collate(value, collation, env),
            Kind::Call(call) => self.function(call, env),
            Kind::Special(Special::IsJson, arguments) => self.is_json(arguments, env),
            Kind::Special(Special::FormatJson, arguments) => self.document(&arguments[0], env),
            Kind::Special(special, arguments) => self.special_call(*special, arguments, env),
        }
    }

    fn cast(&self, tree: &Tree, ty: &TypeName, env: &Environment<'_>) -> Result<TypedExpr> {
        if let Some(wants_array) = type_name::polymorphic(ty) {
            let value = self.expression(tree, env)?;
            if wants_array && !value.ty.is_array {
                let message = format!("cannot cast type {} to anyarray", value.ty);
                return Err(BindError::new(SqlState::CANNOT_COERCE, message));
            }
            return Ok(value);
        }
        let named = type_name::named_type(ty, &self.settings).map_err(|error| {
            self.check_schema(&ty.name.parts()).err().unwrap_or(error).at(ty.span)
        })?;
        if let (Kind::Array(elements), true) = (&tree.kind, named.ty.is_array) {
            let array = self.array_as(elements, named.ty.without_alias(), env)?;
            return self.in_domain(self.cast_to(array, named.ty)?, &named, false);
        }
        let value = self.expression(tree, env)?;
        if value.ty == named.ty && value.ty.alias == named.ty.alias {
            return Ok(value);
        }
        let is_constant = value.is_unknown();
        let cast =
            self.cast_to(value, named.ty).and_then(|it| self.in_domain(it, &named, is_constant));
        cast.map_err(|error| if tree.as_string().is_some() { error.at(tree.span) } else { error })
    }

    /// NOT goes into a subquery's test, which can then become a join.
    fn negation(&self, operand: &Tree, env: &Environment<'_>) -> Result<TypedExpr> {
        match &operand.kind {
            Kind::InQuery { value, query, negated } => {
                self.in_subquery(self.row_entries(value, env)?, query, !negated, env)
            }
            Kind::Exists(query) => self.exists(query, true, env),
            _ => Ok(TypedExpr::new(
                Expr::Not(Box::new(self.condition(operand, env, "NOT")?)),
                Scalar::Bool,
            )),
        }
    }

    /// The left side of IN: a row's entries, or the one value. They are values, whatever becomes of
    /// the whole.
    pub(crate) fn row_entries(&self, tree: &Tree, env: &Environment<'_>) -> Result<Vec<TypedExpr>> {
        let truth = env.truth.replace(Truth::Value);
        let entries = match tree.as_row() {
            Some(entries) => self.entries(entries, env),
            None => self.expression(tree, env).map(|value| vec![value]),
        };
        env.truth.set(truth);
        entries
    }

    /// `ARRAY[…]`. An array among the elements adds a dimension.
    fn array(&self, trees: &[Tree], env: &Environment<'_>) -> Result<TypedExpr> {
        let elements = self.all(trees, env)?;
        resolve::array_constructor(&self.cx(), elements.clone()).map_err(|error| {
            let trees: Vec<&Tree> = trees.iter().collect();
            self.common_type(&trees, &elements, "ARRAY").err().unwrap_or_else(|| error.into())
        })
    }

    /// `ARRAY[…]::ty`: each element is cast for itself.
    fn array_as(&self, trees: &[Tree], ty: SqlType, env: &Environment<'_>) -> Result<TypedExpr> {
        let mut elements = Vec::with_capacity(trees.len());
        for tree in trees {
            elements.push(match &tree.kind {
                Kind::Array(inner) => self.array_as(inner, ty, env)?,
                _ => {
                    let value = self.expression(tree, env)?;
                    let part = if value.ty.is_array && !value.ty.is_domain_over_arrays() {
                        ty
                    } else {
                        ty.element()
                    };
                    self.cast_to(value, part).map_err(|error| placed(tree, error))?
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
        let entries = match (tree.as_row(), self.item_of(tree, env)?) {
            (Some(entries), _) => self.entries(entries, env)?,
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

    fn test(
        &self,
        tree: &Tree,
        test: Test,
        negated: bool,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let (node, name): (fn(Box<Expr>) -> Expr, _) = match (test, negated) {
            (Test::Null, _) => return self.is_null(tree, negated, env),
            (Test::True, false) => (Expr::IsTrue, "IS TRUE"),
            (Test::True, true) => (Expr::IsNotTrue, "IS NOT TRUE"),
            (Test::False, false) => (Expr::IsFalse, "IS FALSE"),
            (Test::False, true) => (Expr::IsNotFalse, "IS NOT FALSE"),
            (Test::Unknown, false) => (Expr::IsUnknown, "IS UNKNOWN"),
            (Test::Unknown, true) => (Expr::IsNotUnknown, "IS NOT UNKNOWN"),
        };
        Ok(TypedExpr::new(node(Box::new(self.condition(tree, env, name)?)), Scalar::Bool))
    }

    fn collate(
        &self,
        tree: &Tree,
        collation: &ObjectName,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let collation = collation::named_collation(collation, &self.settings)?;
        Ok(functions::collation::collate(self.expression(tree, env)?, collation)?)
    }

    /// `a[1]`, `(t.c).f`. With `.*` at its end, it is the row as one value.
    pub(crate) fn access(
        &self,
        root: &Tree,
        steps: &[Step],
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        // `(t).column` of a FROM item is `t.column`.
        let (mut value, steps) = match (root.as_name(), steps) {
            (Some(item), [Step::Field(column), rest @ ..])
                if self.item_of(root, env)?.is_some() =>
            {
                (self.qualified_column(&[item.clone(), column.clone()], env)?, rest)
            }
            _ => (self.expression(root, env)?, steps),
        };
        let mut subscripts = Vec::new();
        for step in steps {
            if let Step::Field(name) = step {
                value = self.subscripted(value, std::mem::take(&mut subscripts))?;
                value = self.field_or_call(value, name, env)?;
            }
            subscripts.extend(self.subscript(step, env)?);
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

    /// `None` for a step that is no subscript.
    pub(crate) fn subscript(
        &self,
        step: &Step,
        env: &Environment<'_>,
    ) -> Result<Option<resolve::Subscript>> {
        let bound =
            |tree: &Option<Box<Tree>>| tree.as_ref().map(|it| self.expression(it, env)).transpose();
        Ok(match step {
            Step::Index(index) => Some(resolve::Subscript::Index(self.expression(index, env)?)),
            Step::Slice(low, high) => Some(resolve::Subscript::Slice(bound(low)?, bound(high)?)),
            Step::Field(_) | Step::Star => None,
        })
    }

    fn column(&self, ident: &Ident, env: &Environment<'_>) -> Result<TypedExpr> {
        let name = &ident.name;
        let found = self.find(env, |scope| Ok(scope.column(name)?.cloned()))?;
        match self.or_variable(found, std::slice::from_ref(name))? {
            Some(value) => {
                self.note_location(&value.expr, ident.span, env);
                Ok(value)
            }
            // It is no keyword, so that it stays usable as a name.
            None if name == "system_user" => {
                let setting = Tree::call("current_setting", [Tree::string("partita.system_user")]);
                let is_known = setting.clone().binary("<>", Tree::string(""));
                self.expression(&Tree::when(is_known, setting, None), env)
            }
            None => self.whole_row(name, env)?.ok_or_else(|| self.missing_column(None, name, env)),
        }
    }

    /// The FROM item of this query that a name means, when no column is called so.
    pub(crate) fn item_of<'e>(
        &self,
        tree: &Tree,
        env: &Environment<'e>,
    ) -> Result<Option<&'e crate::context::scope::ScopeTable>> {
        match tree.as_name() {
            Some(ident) if env.scope.column(&ident.name).ok().flatten().is_none() => {
                env.scope.table(None, &ident.name)
            }
            _ => Ok(None),
        }
    }

    fn qualified_column(&self, parts: &[Ident], env: &Environment<'_>) -> Result<TypedExpr> {
        let names: Vec<String> = parts.iter().map(|it| it.name.clone()).collect();
        let (schema, table, column) = match names.as_slice() {
            [table, column] => (None, table, column),
            [schema, table, column] => (Some(schema.as_str()), table, column),
            [database, schema, table, column] if **database == *self.settings.database => {
                (Some(schema.as_str()), table, column)
            }
            [_, _, _, _] => {
                let message =
                    format!("cross-database references are not implemented: {}", names.join("."));
                return Err(
                    BindError::new(SqlState::FEATURE_NOT_SUPPORTED, message).at(parts[0].span)
                );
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
        match found.map_err(|e| e.at(first.span))? {
            Some(value) => {
                self.note_location(&value.expr, first.span, env);
                Ok(value)
            }
            None if table_found => {
                match self.computed_column(table, &parts[parts.len() - 1], env)? {
                    Some(value) => Ok(value),
                    None => Err(self.missing_column(Some(table), column, env).at(first.span)),
                }
            }
            None => Err(self.missing_item(table, env).at(first.span)),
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
}

/// What becomes of the parts of an expression of which `truth` becomes.
fn truth_below(tree: &Tree, truth: Truth) -> Truth {
    let is_subquery = |tree: &Tree| matches!(tree.kind, Kind::InQuery { .. } | Kind::Exists(_));
    match &tree.kind {
        Kind::Or(_) if truth == Truth::Conjunct => Truth::Positive,
        Kind::And(_) | Kind::Or(_) | Kind::Quantified { .. } => truth,
        Kind::Not(operand) if is_subquery(operand) => truth,
        _ if is_subquery(tree) => truth,
        _ => Truth::Value,
    }
}
