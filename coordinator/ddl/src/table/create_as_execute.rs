//! CREATE TABLE … AS EXECUTE: replaces the EXECUTE with the prepared query and the values of its
//! parameters.

use std::ops::ControlFlow;

use common::error::Report;
use common::sqlstate::SqlState;
use executor::session::SessionState;
use schema::names::split_name;
use sqlparser::ast::{
    CastKind, CreateTable, Expr, FunctionArg, FunctionArgExpr, ObjectName, Query, SetExpr,
    Statement, TableFactor, Value, visit_expressions_mut,
};
use syntax::parse::{Syntax, parse_type};
use syntax::rewrite::EXECUTED;

/// The statement with the query that it names; `None` when it has one of its own.
pub(super) fn resolved(
    session: &SessionState,
    create: &CreateTable,
) -> Result<Option<CreateTable>, Report> {
    let Some((name, arguments)) = create.query.as_deref().and_then(executed) else {
        return Ok(None);
    };
    let missing = || {
        Report::new(
            SqlState::INVALID_SQL_STATEMENT_NAME,
            format!("prepared statement \"{name}\" does not exist"),
        )
    };
    let prepared = session.prepared.get(&name).ok_or_else(missing)?;
    let Syntax::Statement(tree) = &prepared.statement.syntax else { return Err(no_query()) };
    let Statement::Query(query) = tree.as_ref() else { return Err(no_query()) };
    let types = &prepared.bound.parameters;
    if types.len() != arguments.len() {
        let message = format!("wrong number of parameters for prepared statement \"{name}\"");
        let detail = format!("Expected {} parameters but got {}.", types.len(), arguments.len());
        return Err(Report::new(SqlState::SYNTAX_ERROR, message).with_detail(detail));
    }
    let mut values = Vec::with_capacity(types.len());
    for (expr, ty) in arguments.into_iter().zip(types) {
        let (expr, data_type) =
            (Box::new(Expr::Nested(Box::new(expr))), parse_type(&ty.to_string())?);
        values.push(Expr::Cast { kind: CastKind::DoubleColon, expr, data_type, format: None });
    }
    let mut query = query.clone();
    let _all = visit_expressions_mut(&mut query, |part| {
        let number = match part {
            Expr::Value(value) => match &value.value {
                Value::Placeholder(name) => name.trim_start_matches('$').parse::<usize>().ok(),
                _ => None,
            },
            _ => None,
        };
        if let Some(value) = number.and_then(|number| values.get(number.checked_sub(1)?)) {
            *part = value.clone();
        }
        ControlFlow::<()>::Continue(())
    });
    Ok(Some(CreateTable { query: Some(query), ..create.clone() }))
}

fn no_query() -> Report {
    Report::new(SqlState::WRONG_OBJECT_TYPE, "prepared statement is not a SELECT")
}

/// The name and the arguments of an EXECUTE, as `syntax::rewrite` has written it.
fn executed(query: &Query) -> Option<(String, Vec<Expr>)> {
    let SetExpr::Select(select) = query.body.as_ref() else { return None };
    let TableFactor::Table { name, args: Some(args), .. } = &select.from.first()?.relation else {
        return None;
    };
    let name = bare(name)?;
    let arguments = args.args.iter().map(|argument| match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr.clone()),
        _ => None,
    });
    Some((name, arguments.collect::<Option<_>>()?))
}

fn bare(name: &ObjectName) -> Option<String> {
    split_name(name).ok()?.1.strip_prefix(EXECUTED).map(str::to_owned)
}
