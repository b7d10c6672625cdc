//! Stored expressions: SQL text that refers to sequences by oid, so that they
//! may be renamed.

use common::error::Report;
use common::sqlstate::SqlState;
use schema::built_in::lookup;
use syntax::ast::visit::{self, changing::Node};
use syntax::ast::{Argument, Expr, Ident, Kind, Literal, ObjectName, TypeName};
use syntax::parse::parse_expression;

use crate::lookup::context::DdlContext;

/// A tree with oids in place of the names of relations in its constants.
pub(crate) fn with_oids<T: Clone + Node>(tree: &T, context: &DdlContext) -> Result<T, Report> {
    let mut tree = tree.clone();
    visit::try_change(&mut tree, |part| with_oid(part, context))?;
    Ok(tree)
}

/// An expression over a table's rows with `table.column` as `column`, so that the table may be
/// renamed.
pub(crate) fn unqualified(expr: &Expr, table: &str) -> Expr {
    let mut expr = expr.clone();
    visit::change(&mut expr, |part| {
        if let Kind::Column(ObjectName(parts)) = &mut part.kind
            && matches!(parts.as_slice(), [.., qualifier, _] if qualifier.name == table)
        {
            parts.drain(..parts.len() - 1);
        }
    });
    expr
}

/// The columns that an expression names.
pub(crate) fn column_names(expr: &Expr) -> Vec<String> {
    let mut names = Vec::new();
    visit::any(expr, |part| {
        if let Kind::Column(name) = &part.kind {
            names.push(name.last().to_owned());
        }
        false
    });
    names
}

/// Whether two stored texts are the same expression. Releases differ in how they print one.
pub(crate) fn is_same(one: &str, other: &str) -> bool {
    one == other
        || matches!((parse_expression(one), parse_expression(other)), (Ok(one), Ok(other)) if one == other)
}

/// The type `regclass` as it is stored. What depends on a sequence is found by this spelling.
pub(super) fn regclass() -> TypeName {
    ObjectName::new(["regclass"]).into()
}

/// Replaces the name with the oid in `nextval('name')` and its relatives, and in
/// `'name'::regclass`.
fn with_oid(part: &mut Expr, context: &DdlContext) -> Result<(), Report> {
    let is_regclass = |ty: &TypeName| ty.built_in_name() == Some("regclass") && !ty.is_array;
    match &mut part.kind {
        Kind::Cast(value, ty) if is_regclass(ty) => {
            **ty = regclass();
            if let Kind::Literal(Literal::String(text)) = &mut value.kind
                && text.parse::<u32>().is_err()
            {
                let found = context.named(&relation_name(text)?, |state, schema, name| {
                    state
                        .relation_named(schema, name)
                        .or_else(|| lookup::oid_of(state, schema, name))
                })?;
                found.iter().for_each(|oid| *text = oid.to_string());
            }
        }
        Kind::Call(call) if is_of_sequence(&call.name) => {
            let Some(Argument { name: None, value: argument }) = call.arguments.first_mut() else {
                return Ok(());
            };
            let literal = match &argument.kind {
                Kind::Cast(value, ty) if is_regclass(ty) => value,
                _ => &*argument,
            };
            let Some(text) = literal.as_string() else { return Ok(()) };
            let missing = || {
                literal.span.locate(Report::new(
                    SqlState::UNDEFINED_TABLE,
                    format!("relation \"{text}\" does not exist"),
                ))
            };
            let oid = match text.parse::<u32>() {
                Ok(oid) => oid,
                Err(_) => context.sequence(&relation_name(text)?)?.ok_or_else(missing)?.oid.0,
            };
            *argument = Expr::string(oid.to_string()).cast(regclass());
        }
        _ => {}
    }
    Ok(())
}

fn is_of_sequence(function: &ObjectName) -> bool {
    let is_built_in = function.single().is_some() || function.0[0].name == "pg_catalog";
    is_built_in && matches!(function.last(), "nextval" | "currval" | "setval")
}

/// The name that a text has in it.
fn relation_name(text: &str) -> Result<ObjectName, Report> {
    schema::names::split(text).map(ObjectName::new)
}

/// A stored expression with another name for a column.
pub(crate) fn renamed_in(text: &str, old: &str, new: &str) -> Result<String, Report> {
    let mut expr = parse_expression(text)?;
    visit::change(&mut expr, |part| {
        if let Kind::Column(ObjectName(parts)) = &mut part.kind
            && let Some(last) = parts.last_mut().filter(|last| last.name == old)
        {
            *last = Ident::new(new);
        }
    });
    Ok(expr.to_string())
}
