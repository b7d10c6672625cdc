//! Where in the text an error is, as PostgreSQL points at it: at the operator that does not exist,
//! at the constant that cannot be read, or else where the expression begins.

use common::error::{ErrorKind, SqlError};
use syntax::ast::{self, Literal, visit};
use tree::Span;

use crate::error::BindError;

/// An error of an expression, at its operator or its first token.
pub(crate) fn placed(tree: &ast::Expr, error: BindError) -> BindError {
    // PostgreSQL finds these when it no longer knows where the call was.
    if matches!(error, BindError::Function(functions::error::FunctionError::UndecidedPolymorphic)) {
        return error;
    }
    at(tree.focus, tree, error)
}

/// An error where an expression begins.
pub(crate) fn at_beginning(tree: &ast::Expr, error: BindError) -> BindError {
    at(tree.span, tree, error)
}

/// An error about data is at the constant that causes it. Without one it is an error of
/// computing, which PostgreSQL does later.
fn at(span: Span, tree: &ast::Expr, error: BindError) -> BindError {
    if !error.sqlstate().as_str().starts_with("22") {
        return error.at(span);
    }
    let report = error.report();
    if report.position.is_some() {
        return error;
    }
    let invalid = match report.kind.as_deref() {
        Some(ErrorKind::InvalidLiteral { text }) => Some(text.as_str()),
        _ => None,
    };
    let named = visit::find(tree, |it| (it.as_string()? == invalid?).then_some(it.span));
    let first = || {
        let is_text = |it: &ast::Expr| {
            matches!(it.kind, ast::Kind::Literal(Literal::String(_) | Literal::Bits(_)))
        };
        visit::find(tree, |it| {
            (is_text(it) || it.as_number().is_some() && std::ptr::eq(it, tree)).then_some(it.span)
        })
    };
    error.at(named.or_else(first).unwrap_or(Span::NONE))
}
