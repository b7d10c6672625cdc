//! Where in the text an error is, as PostgreSQL points at it: at the operator that does not exist,
//! at the constant that cannot be read, or else where the expression begins.
//!
//! The syntax tree has positions only for names and values. Anything next to these is looked for
//! in the text, which costs nothing until there is an error.

use std::ops::ControlFlow;

use common::error::{ClauseProblem, Report, SqlError};
use common::types::SqlType;
use datafusion::logical_expr::Expr;
use functions::resolve;
use functions::typed_expr::TypedExpr;
use sqlparser::ast::{
    ArrayElemTypeDef, CastKind, DataType, Expr as Tree, ObjectName, Query, SelectItem, SetExpr,
    Spanned, TypedString, UnaryOperator, Value, visit_expressions,
};
use syntax::position::{Location, char_position, offset_of, position_of};

use crate::context::Binder;
use crate::context::environment::Environment;
use crate::error::{BindError, Result};

impl Binder<'_> {
    /// An error of an expression, at its position.
    pub(crate) fn placed(&self, tree: &Tree, error: BindError) -> BindError {
        let report = error.report();
        if report.position.is_some() || !self.views.borrow().is_empty() {
            return error;
        }
        // PostgreSQL has forgotten by then where the call was.
        if report.message.starts_with("could not determine polymorphic type") {
            return error;
        }
        let is_about_data = report.sqlstate.as_str().starts_with("22");
        let position = match is_about_data {
            // An error that no constant makes is one of computing, which PostgreSQL does later.
            true => constant_in(tree, &report.message)
                .and_then(|constant| offset_of(constant, self.source)),
            false => self.operator_offset(tree).or_else(|| self.beginning(tree)),
        };
        error.at(position.map(|offset| char_position(self.source, offset)))
    }

    /// An error where an expression begins.
    pub(crate) fn at_beginning(&self, tree: &Tree, error: BindError) -> BindError {
        if error.report().sqlstate.as_str().starts_with("22") || !self.views.borrow().is_empty() {
            return self.placed(tree, error);
        }
        error.at(self.beginning(tree).map(|offset| char_position(self.source, offset)))
    }

    /// An error of a parenthesised query, at the first parenthesis.
    pub(crate) fn at_parenthesis(&self, query: &Query, error: BindError) -> BindError {
        let position = offset_of(query.span().start, self.source)
            .and_then(|start| self.source.get(..start)?.rfind('('));
        error.at(position
            .filter(|_| self.views.borrow().is_empty())
            .map(|offset| char_position(self.source, offset)))
    }

    /// An error of a type, at its name.
    pub(crate) fn at_type(&self, ty: &DataType, error: BindError) -> BindError {
        match ty {
            DataType::Custom(name, _) => self.at_name(name, error),
            DataType::Array(ArrayElemTypeDef::SquareBracket(element, _)) => {
                self.at_type(element, error)
            }
            _ => error,
        }
    }

    /// An error of the type that an expression is cast to: at its name, or else after what stands
    /// between the two.
    pub(crate) fn at_cast(&self, expr: &Tree, ty: &DataType, error: BindError) -> BindError {
        let position = || {
            let end = offset_of(expr.span().end, self.source)?;
            let after = self.source.get(end..)?.to_ascii_lowercase();
            let sign = after
                .find("::")
                .map(|at| at + 2)
                .into_iter()
                .chain(after.find(" as ").map(|at| at + 4))
                .min()?;
            let spaces = after.get(sign..)?.len() - after.get(sign..)?.trim_start().len();
            Some(char_position(self.source, end + sign + spaces))
        };
        let error = self.at_type(ty, error);
        if self.views.borrow().is_empty() { error.at(position()) } else { error }
    }

    /// An error of reading a constant, if the expression is one: at the constant.
    pub(crate) fn at_constant(&self, tree: &Tree, error: BindError) -> BindError {
        match super::unnested(tree) {
            Tree::Value(value)
                if super::literal::string(&value.value).is_some()
                    && self.views.borrow().is_empty() =>
            {
                error.at(position_of(value.span.start, self.source))
            }
            _ => error,
        }
    }

    /// An expression as the condition of a clause.
    pub(crate) fn condition(
        &self,
        tree: &Tree,
        env: &Environment<'_>,
        clause: &str,
    ) -> Result<Expr> {
        let bound = self.expression(tree, env)?;
        let condition = resolve::to_boolean(&self.cx(), bound, clause)
            .map_err(|e| self.at_beginning(tree, e.into()))?
            .expr;
        // CASE has words of its own for it.
        if clause != "CASE/WHEN" && crate::context::placeholders::has_set(&condition) {
            let code = common::sqlstate::SqlState::DATATYPE_MISMATCH;
            let report = Report::in_clause(code, clause, ClauseProblem::ReturnsSet);
            return Err(self.at_beginning(tree, report.into()));
        }
        Ok(condition)
    }

    /// Remembers where a column stands, for [`Self::at_ungrouped_column`].
    pub(crate) fn note_location(&self, column: &Expr, position: Location, env: &Environment<'_>) {
        let (Expr::Column(column) | Expr::OuterReferenceColumn(_, column)) = column else { return };
        // Inside of an aggregate a column is no matter of the groups.
        if env.collected.is_some()
            && (env.aggregates_allowed || env.clause == super::aggregates::DIRECT_ARGUMENTS)
        {
            self.column_locations.borrow_mut().entry(column.clone()).or_insert(position);
        }
    }

    /// An error of a column of the rows, which was found only when these were grouped.
    pub(crate) fn at_ungrouped_column(&self, column: &Expr, error: BindError) -> BindError {
        let positions = self.column_locations.borrow();
        let position = if let Expr::Column(column) = column { positions.get(column) } else { None };
        error.at(position
            .filter(|_| self.views.borrow().is_empty())
            .and_then(|position| position_of(*position, self.source)))
    }

    /// An error of an output column of a query, at its expression there.
    pub(crate) fn at_column(&self, query: &SetExpr, at: usize, error: BindError) -> BindError {
        match column_tree(query, at) {
            Some(tree) => self.at_beginning(tree, error),
            None => error,
        }
    }

    /// An error of what a name stands for, unless it has a position already.
    pub(crate) fn at_name(&self, name: &ObjectName, error: BindError) -> BindError {
        match name.0.first().and_then(|part| part.as_ident()) {
            Some(ident) => self.error_at(ident, error),
            None => error,
        }
    }

    /// The common type of expressions; an error points at the first one that does not match.
    pub(crate) fn common_type(
        &self,
        trees: &[&Tree],
        values: &[TypedExpr],
        what: &str,
    ) -> Result<SqlType> {
        let cx = self.cx();
        let ty = resolve::common_type(&cx, values, what).map_err(|error| {
            let fits = |count: &usize| resolve::common_type(&cx, &values[..*count], what).is_err();
            let first = (1..=values.len()).find(fits).and_then(|count| trees.get(count - 1));
            match first {
                Some(tree) => self.at_beginning(tree, error.into()),
                None => error.into(),
            }
        })?;
        self.check_literals(values, ty).map(|()| ty)
    }

    /// The byte where an expression begins.
    fn beginning(&self, tree: &Tree) -> Option<usize> {
        let before = |position: usize, word: &str| {
            self.source.get(..position)?.to_ascii_lowercase().rfind(word)
        };
        match tree {
            Tree::Nested(inner) => self.beginning(inner),
            Tree::BinaryOp { left, .. } => self.beginning(left),
            Tree::UnaryOp { op, expr } => {
                let word =
                    if *op == UnaryOperator::Not { "not".to_owned() } else { op.to_string() };
                before(self.beginning(expr)?, &word)
            }
            Tree::Prefixed { prefix, value } => {
                let name = syntax::operator::OperatorName::of_prefix(prefix)?;
                before(self.beginning(value)?, &name.symbol)
            }
            Tree::Cast { kind: CastKind::DoubleColon, expr, .. } => self.beginning(expr),
            Tree::Cast { expr, .. } => before(self.beginning(expr)?, "cast"),
            Tree::Subquery(query) => before(offset_of(query.span().start, self.source)?, "("),
            Tree::Exists { subquery, .. } => {
                before(offset_of(subquery.span().start, self.source)?, "exists")
            }
            Tree::Tuple(entries) => before(self.beginning(entries.first()?)?, "("),
            Tree::Array(array) => before(self.beginning(array.elem.first()?)?, "array"),
            Tree::Extract { expr, .. } => before(self.beginning(expr)?, "extract"),
            Tree::Position { expr, .. } => before(self.beginning(expr)?, "position"),
            Tree::Substring { expr, .. } => before(self.beginning(expr)?, "substr"),
            Tree::Overlay { expr, .. } => before(self.beginning(expr)?, "overlay"),
            Tree::Trim { expr, .. } => before(self.beginning(expr)?, "trim"),
            Tree::Case { operand: Some(operand), .. } => before(self.beginning(operand)?, "case"),
            Tree::Case { operand: None, conditions, .. } => {
                before(self.beginning(&conditions.first()?.condition)?, "case")
            }
            other => offset_of(other.span().start, self.source),
        }
    }

    /// The byte where the operator stands that an expression is made with.
    fn operator_offset(&self, tree: &Tree) -> Option<usize> {
        let (left, word) = match tree {
            Tree::Nested(inner) => return self.operator_offset(inner),
            Tree::BinaryOp { left, op, .. } => (left, op.to_string()),
            Tree::AnyOp { left, compare_op, .. } | Tree::AllOp { left, compare_op, .. } => {
                (left, compare_op.to_string())
            }
            Tree::InSubquery { expr, negated, .. } | Tree::InList { expr, negated, .. } => {
                (expr, negated_word(*negated, "in"))
            }
            Tree::Between { expr, negated, .. } => (expr, negated_word(*negated, "between")),
            Tree::Like { expr, negated, .. } => (expr, negated_word(*negated, "like")),
            Tree::ILike { expr, negated, .. } => (expr, negated_word(*negated, "ilike")),
            Tree::SimilarTo { expr, negated, .. } => (expr, negated_word(*negated, "similar")),
            Tree::IsDistinctFrom(left, _) | Tree::IsNotDistinctFrom(left, _) => {
                (left, "is".to_owned())
            }
            Tree::AtTimeZone { timestamp, .. } => (timestamp, "at".to_owned()),
            Tree::Collate { expr, .. } => (expr, "collate".to_owned()),
            Tree::Cast { kind: CastKind::DoubleColon, expr, .. } => (expr, "::".to_owned()),
            _ => return None,
        };
        let end = offset_of(left.span().end, self.source)?;
        let after =
            self.source.get(end..)?.to_ascii_lowercase().find(&word.to_ascii_lowercase())?;
        Some(end + after)
    }
}

/// The expression of an output column, where the query has one expression for it.
pub(crate) fn column_tree(query: &SetExpr, at: usize) -> Option<&Tree> {
    match query {
        // A star stands for any number of columns.
        SetExpr::Select(select) => match (select.projection.get(at)?, select.projection.get(..at)?)
        {
            (
                SelectItem::UnnamedExpr(tree) | SelectItem::ExprWithAlias { expr: tree, .. },
                before,
            ) => {
                let is_one = |item: &SelectItem| {
                    matches!(item, SelectItem::UnnamedExpr(_) | SelectItem::ExprWithAlias { .. })
                };
                before.iter().all(is_one).then_some(tree)
            }
            _ => None,
        },
        SetExpr::Query(query) => column_tree(&query.body, at),
        SetExpr::SetOperation { left, .. } => column_tree(left, at),
        SetExpr::Values(values) => values.rows.first()?.content.get(at),
        _ => None,
    }
}

fn negated_word(negated: bool, word: &str) -> String {
    if negated { "not" } else { word }.to_owned()
}

/// Where the constant text begins that a message is about: the one that it names, or else the first
/// in the expression.
fn constant_in(tree: &Tree, message: &str) -> Option<Location> {
    let mut first = None;
    let named = visit_expressions(tree, |part| match part {
        Tree::Value(value)
            if matches!(&value.value, Value::Number(digits, _)
                if types::numeric::input::parse_numeric(digits).is_err()) =>
        {
            ControlFlow::Break(value.span.start)
        }
        Tree::Value(value) | Tree::TypedString(TypedString { value, .. }) => {
            match super::literal::string(&value.value) {
                Some(text) if message.contains(&format!("\"{text}\"")) => {
                    ControlFlow::Break(value.span.start)
                }
                None if !matches!(
                    value.value,
                    Value::HexStringLiteral(_) | Value::SingleQuotedByteStringLiteral(_)
                ) =>
                {
                    ControlFlow::Continue(())
                }
                _ => {
                    first = first.or(Some(value.span.start));
                    ControlFlow::Continue(())
                }
            }
        }
        _ => ControlFlow::Continue(()),
    });
    named.break_value().or(first)
}
