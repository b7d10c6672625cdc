//! Expressions. This file dispatches on the kind of expression, and compiles columns, casts, tests
//! and arrays.
//!
//! | module | subject |
//! | --- | --- |
//! | `rows` | row values and their fields |
//! | `operators` | operators, comparisons of rows, IN, ANY and ALL |
//! | `call`, `routines` | calls of built-in and of user-defined functions |
//! | `aggregates`, `hypothetical`, `user_aggregates`, `windows` | aggregates and window functions |
//! | `direct_arguments` | ordered-set aggregates under grouping sets |
//! | `relabelled_keys` | keys of grouping sets that differ only in their type or collation |
//! | `case`, `json` | CASE; the functions of SQL/JSON |
//! | `subquery` | subqueries in expressions |
//! | `domain` | domain constraints |
//! | `standalone` | expressions outside a statement, such as defaults and checks |
//! | `extent` | the limits on the size and the height of the result |
//! | `positions` | the position of an error |

pub(crate) mod aggregates;
mod call;
mod case;
mod changed_settings;

mod direct_arguments;
pub(crate) mod domain;

mod extent;
pub(crate) mod hypothetical;
pub(crate) mod json;

pub(crate) mod operators;
pub(crate) mod positions;
pub(crate) mod relabelled_keys;
pub(crate) mod routines;
pub(crate) mod rows;
pub(crate) mod standalone;
pub(crate) mod subquery;

pub(crate) mod user_aggregates;

pub(crate) mod windows;

use binder::cast_context;
use common::array::Array;
use common::datum::Datum;
use common::error::Report;
use common::sqlstate::SqlState;
use common::tasks::stack;
use common::types::{Scalar, SqlType};
use datafusion::logical_expr::Expr;
use functions::collation::{Derivation, collate};
use functions::context::CastContext;
use functions::evaluation::chains::conjunction;
use functions::resolve;
use functions::typed_expr::TypedExpr;
use tree::keywords::Test;
use tree::{CastKind, ColumnRef, Compared, Comparison, Expr as Tree, Kind, Query, Span, Subscript};

use crate::context::Compiler;
use crate::context::environment::{Environment, Truth};
use crate::context::outer_references::outer_reference;
use crate::context::scope::{Scope, ScopeColumn};
use crate::error::{CompileError, Result};
use crate::expr::positions::placed;
use crate::expr::relabelled_keys::converted;

/// A set-returning function where no rows can come out.
pub(crate) fn sets_not_allowed(what: &str) -> CompileError {
    let message = format!("set-returning functions are not allowed in {what}");
    Report::new(SqlState::FEATURE_NOT_SUPPORTED, message)
        .with_hint("You might be able to move the set-returning function into a LATERAL FROM item.")
        .into()
}

impl Compiler<'_> {
    pub(crate) fn expression(&self, tree: &Tree, env: &Environment<'_>) -> Result<TypedExpr> {
        let steps_left =
            self.steps_left.get().checked_sub(1).ok_or_else(extent::too_many_repeated)?;
        self.steps_left.set(steps_left);
        let before = env.truth.get();
        env.truth.set(truth_below(tree, before));
        let bound = stack::guarded(|| self.expression_of(tree, env));
        env.truth.set(before);

        let bound = bound.map_err(|error| placed(tree, error))?;
        self.check_extent(&tree.kind, &bound.expr, steps_left)?;
        self.with_changed_settings(tree, bound, env)
    }

    fn expression_of(&self, tree: &Tree, env: &Environment<'_>) -> Result<TypedExpr> {
        match &tree.kind {
            Kind::Constant(value) => {
                self.check_parts(value, tree.ty).map(|()| resolve::literal(value, tree.ty))
            }
            Kind::Parameter(number, collation) => Ok(resolve::parameter(&self.cx(), *number)
                .collated(collation.map_or(Derivation::Default, Derivation::Implicit))),
            Kind::Argument(at) => Ok(self.arguments[*at].clone()),
            Kind::Column(column) => self.column(*column, tree.span, env),
            Kind::WholeRow(item) => self.whole_row(*item, tree.ty, env),
            Kind::Output(at) if *at < env.direct_arguments.len() => {
                Ok(env.direct_arguments[*at].clone())
            }
            Kind::Output(_) | Kind::Default => {
                Err(Report::internal("a node outside of its clause").into())
            }
            Kind::Field(row, at) => rows::field_of(&self.expression(row, env)?, row.ty, *at),
            Kind::Subscripts(value, subscripts) => {
                self.subscripted(self.expression(value, env)?, self.subscripts(subscripts, env)?)
            }
            Kind::CurrentOf(_) => {
                Err(CompileError::unsupported("WHERE CURRENT OF on this relation"))
            }
            Kind::Operator(operator, operands) => self.operator(operator, self.all(operands, env)?),
            Kind::And(operands) => self.logical(operands, "AND", env),
            Kind::Or(operands) => self.logical(operands, "OR", env),
            Kind::Not(operand) => self.negation(operand, env),
            Kind::Is { value, test, negated } => self.test(value, *test, *negated, env),
            Kind::IsDistinct { operands, negated } => {
                self.is_distinct(&operands[0], &operands[1], *negated, env)
            }
            Kind::In { value, items, .. } => self.in_list(value, items, env),
            Kind::NotIn(parts) => self
                .logical(parts, "OR", env)
                .map(|any| TypedExpr::new(Expr::Not(Box::new(any.expr)), Scalar::Bool)),
            Kind::AnyAll { operator, operands, all } => self.any_all(operator, operands, *all, env),
            Kind::Comparison(comparison) => self.comparison(comparison, env),
            Kind::Subquery(query) => self.scalar_subquery(query, env),
            Kind::Exists(query) => self.exists(query, false, env),
            Kind::ArrayQuery(query) => self.array_subquery(query, env),
            Kind::Array(elements) => self.array(elements, tree.ty, env),
            Kind::Row(entries) => self.all(entries, env).map(rows::constructor),
            Kind::Case(case) => self.case(case, env),
            Kind::Cast(value, kind) => converted(tree, self.expression(value, env)?, env, |it| {
                self.cast(value, it, tree.ty, *kind)
            }),
            Kind::Collate(value, to) => {
                Ok(converted(tree, self.expression(value, env)?, env, |it| collate(it, *to))?)
            }
            Kind::Call(call) => self.function(call, env),
            Kind::Aggregate(call) if call.is_within_group => self.ordered_set(call, env),
            Kind::Aggregate(aggregate) => self.any_aggregate(aggregate, env),
            Kind::Grouping(keys) => self.grouping_call(keys, env),
        }
    }

    /// Casts `value`, which is the compiled form of `tree`.
    fn cast(
        &self,
        tree: &Tree,
        value: TypedExpr,
        ty: SqlType,
        kind: CastKind,
    ) -> Result<TypedExpr> {
        let cast = resolve::coerce(&self.cx(), value, ty, cast_context(kind))?;
        // Whoever stores a value, or takes it as an argument, checks its domain.
        let is_checked = match kind {
            CastKind::Explicit => true,
            CastKind::Implicit => {
                ty.alias.is_some()
                    && !ty.is_domain_over_arrays()
                    && matches!(tree.kind, Kind::Constant(_) | Kind::Parameter(..))
            }
            CastKind::Assignment => false,
        };
        if is_checked { self.in_domain(cast, ty) } else { Ok(cast) }
    }

    /// NOT goes into a subquery's test, which can then become a join.
    fn negation(&self, operand: &Tree, env: &Environment<'_>) -> Result<TypedExpr> {
        match &operand.kind {
            Kind::Comparison(it) if let Some(query) = in_query(it) => {
                self.in_subquery(self.row_entries(&it.left, env)?, &it.operator, query, true, env)
            }
            Kind::Exists(query) => self.exists(query, true, env),
            _ => Ok(TypedExpr::new(
                Expr::Not(Box::new(self.condition(operand, env, "NOT")?)),
                Scalar::Bool,
            )),
        }
    }

    /// The left side of a comparison. Its entries are values, whatever becomes of the whole.
    pub(crate) fn row_entries(
        &self,
        trees: &[Tree],
        env: &Environment<'_>,
    ) -> Result<Vec<TypedExpr>> {
        let truth = env.truth.replace(Truth::Value);
        let entries = self.all(trees, env);
        env.truth.set(truth);
        entries
    }

    /// `ARRAY[…]`. An array among the elements adds a dimension.
    fn array(&self, trees: &[Tree], ty: SqlType, env: &Environment<'_>) -> Result<TypedExpr> {
        let (elements, empty) = (self.all(trees, env)?, Datum::Array(Array::default()));
        if elements
            .iter()
            .all(|it| it.ty == ty && resolve::constant(&it.expr, ty).as_ref() == Some(&empty))
        {
            return Ok(resolve::literal(&empty, ty));
        }
        Ok(resolve::array_constructor(&self.cx(), elements)?)
    }

    pub(crate) fn is_null(
        &self,
        tree: &Tree,
        negated: bool,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let entries = match &tree.kind {
            Kind::Row(entries) => self.all(entries, env)?,
            Kind::WholeRow(item) if let Some(item) = env.scope.table(*item) => {
                item.columns.iter().for_each(|column| self.note_read(column));
                item.columns.iter().map(|column| column.value.clone()).collect()
            }
            _ => {
                let value = self.expression(tree, env)?;
                if value.ty.scalar.is_row() && !value.ty.is_array {
                    return Ok(resolve::row_is_null(value, negated));
                }
                vec![value]
            }
        };
        let mut tests = Vec::with_capacity(entries.len());
        for entry in entries {
            let value = resolve::leave_open(&self.cx(), entry)?.expr;
            tests.push(if negated { value.is_not_null() } else { value.is_null() });
        }
        let all = conjunction(tests);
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

    fn subscripted(
        &self,
        value: TypedExpr,
        subscripts: Vec<resolve::Subscript>,
    ) -> Result<TypedExpr> {
        match (subscripts.as_slice(), value.ty.scalar) {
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

    /// The values of subscripts.
    pub(crate) fn subscripts(
        &self,
        trees: &[Subscript],
        env: &Environment<'_>,
    ) -> Result<Vec<resolve::Subscript>> {
        let bound =
            |tree: &Option<Tree>| tree.as_ref().map(|it| self.expression(it, env)).transpose();
        let subscript = |tree: &Subscript| {
            Ok(match tree {
                Subscript::Index(index) => resolve::Subscript::Index(self.expression(index, env)?),
                Subscript::Slice(low, high) => resolve::Subscript::Slice(bound(low)?, bound(high)?),
            })
        };
        trees.iter().map(subscript).collect()
    }

    fn column(&self, reference: ColumnRef, span: Span, env: &Environment<'_>) -> Result<TypedExpr> {
        let (item, outer) = env.item(reference.item)?;
        let value = self.read(item.column(reference.number)?, outer);
        self.note_location(&value.expr, span, env);
        Ok(value)
    }

    /// The value of a column, which may be one of an `outer` scope.
    fn read(&self, column: &ScopeColumn, outer: Option<&Scope>) -> TypedExpr {
        self.note_read(column);
        let expr =
            outer.map_or_else(|| column.value.expr.clone(), |scope| outer_reference(column, scope));
        TypedExpr { expr, ..column.value }
    }
}

/// What becomes of the parts of an expression of which `truth` becomes.
fn truth_below(tree: &Tree, truth: Truth) -> Truth {
    let is_in_query =
        |tree: &Tree| matches!(&tree.kind, Kind::Comparison(it) if in_query(it).is_some());
    match &tree.kind {
        Kind::Or(_) if truth == Truth::Conjunct => Truth::Positive,
        Kind::And(_) | Kind::Or(_) | Kind::Exists(_) => truth,
        Kind::Comparison(it) if matches!(it.right, Compared::Any(_) | Compared::All(_)) => truth,
        Kind::Not(operand) if is_in_query(operand) => truth,
        _ => Truth::Value,
    }
}

/// The query of `IN (query)`.
fn in_query(comparison: &Comparison) -> Option<&Query> {
    match &comparison.right {
        Compared::Any(query) if comparison.operator.symbol == "=" => Some(query),
        _ => None,
    }
}
