//! The names that PostgreSQL gives to output columns without an alias.

use crate::ast::{Body, Expr, Kind, Output, Query, Special, Step};

/// The name of an expression's column.
pub fn of(expr: &Expr) -> &str {
    strong(expr).or_else(|| weak(expr)).unwrap_or("?column?")
}

/// The name of an item of a select list.
pub fn of_output(output: &Output) -> &str {
    output.alias.as_ref().map_or_else(|| of(&output.value), |alias| &alias.name)
}

/// Names that also show through a cast.
fn strong(expr: &Expr) -> Option<&str> {
    match &expr.kind {
        Kind::Column(name) | Kind::Star(name) => name.0.last().map(|last| last.name.as_str()),
        Kind::Call(call) => Some(call.name.last()),
        Kind::Special(Special::Xml(function), _) => Some(function.names().0),

        Kind::Special(special, _) if *special != Special::IsJson => Some(special.function()),
        Kind::SessionValue(name, _) => Some(name),
        Kind::Subquery(query) => query_name(query),
        Kind::Exists(_) => Some("exists"),
        Kind::Array(_) | Kind::ArrayQuery(_) => Some("array"),
        Kind::Row { .. } => Some("row"),
        Kind::Indirection(value, steps) => {
            let field = steps.iter().rev().find_map(|step| match step {
                Step::Field(name) => Some(name.name.as_str()),
                _ => None,
            });
            field.or_else(|| strong(value)).or_else(|| weak(value))
        }
        Kind::Cast(value, _) | Kind::Collate(value, _) => strong(value),
        Kind::Case(case) => strong(case.otherwise.as_ref()?),
        _ => None,
    }
}

/// Names that a cast's type comes before.
fn weak(expr: &Expr) -> Option<&str> {
    match &expr.kind {
        Kind::Collate(value, _) => weak(value),
        Kind::Cast(_, ty) => Some(ty.name.last()),
        Kind::Case(_) => Some("case"),
        _ => None,
    }
}

fn query_name(query: &Query) -> Option<&str> {
    match &query.leftmost().body {
        Body::Select(select) => {
            select.outputs.first().filter(|first| !first.value.is_star()).map(of_output)
        }
        Body::Values(_) => Some("column1"),
        _ => None,
    }
}
