//! Stored expressions: SQL text that refers to sequences by oid, so that they
//! may be renamed.

use catalog::objects::Table;
use std::ops::ControlFlow;

use common::error::{Report, SqlError};
use schema::built_in::lookup;
use schema::names::folded;
use sqlparser::ast::{
    CastKind, DataType, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, ObjectName,
    Query, Value, VisitMut, VisitorMut, visit_expressions, visit_expressions_mut,
};
use types::text::quoting::quote_ident;

use crate::lookup::context::DdlContext;

/// The text of a default, a check or a generation expression.
pub(crate) fn stored_text(expr: &Expr, context: &DdlContext) -> Result<String, Report> {
    let mut expr = expr.clone();
    let found = visit_expressions_mut(&mut expr, |part| {
        match with_oid(part, context).and_then(|()| with_type_name(part, context)) {
            Ok(()) => ControlFlow::Continue(()),
            Err(report) => ControlFlow::Break(report),
        }
    });
    match found {
        ControlFlow::Break(report) => Err(report),
        ControlFlow::Continue(()) => Ok(expr.to_string().replace("'::REGCLASS", "'::regclass")),
    }
}

/// An expression over a table's rows with `table.column` as `column`, so that the table may be
/// renamed.
pub(crate) fn unqualified(expr: &Expr, table: &Table) -> Expr {
    without_qualifier(expr, &table.name)
}

/// The same for SQL text.
pub(crate) fn unqualified_text(text: &str, table: &str) -> Result<String, Report> {
    let expr = syntax::parse::parse_expression(text)?;
    let bare = without_qualifier(&expr, table);
    Ok(if bare == expr { text.to_owned() } else { bare.to_string() })
}

fn without_qualifier(expr: &Expr, table: &str) -> Expr {
    let mut expr = expr.clone();
    let _ = visit_expressions_mut(&mut expr, |part| {
        if let Expr::CompoundIdentifier(parts) = part
            && let [.., qualifier, column] = parts.as_slice()
            && folded(qualifier) == table
        {
            *part = Expr::Identifier(column.clone());
        }
        ControlFlow::<()>::Continue(())
    });
    expr
}

/// Whether an expression names columns; words that are functions without parentheses are none.
pub(super) fn names_columns(expr: &Expr) -> bool {
    const FUNCTIONS: &[&str] = &[
        "current_date",
        "current_time",
        "current_timestamp",
        "localtime",
        "localtimestamp",
        "current_user",
        "session_user",
        "user",
        "current_role",
        "current_catalog",
        "current_schema",
    ];
    let found = visit_expressions(expr, |part| match part {
        Expr::Identifier(ident)
            if ident.quote_style.is_some()
                || !FUNCTIONS.contains(&ident.value.to_ascii_lowercase().as_str()) =>
        {
            ControlFlow::Break(())
        }
        Expr::CompoundIdentifier(_) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    found.is_break()
}

/// The name that an expression consists of, bare or qualified by the name of a row.
pub(crate) fn column_names(text: &str) -> Result<Vec<String>, Report> {
    let mut names = Vec::new();
    let _ = visit_expressions(&syntax::parse::parse_expression(text)?, |part| {
        match part {
            Expr::Identifier(ident) => names.push(folded(ident)),
            Expr::CompoundIdentifier(parts) => names.extend(parts.last().map(folded)),
            _ => {}
        }
        ControlFlow::<()>::Continue(())
    });
    Ok(names)
}

/// Replaces the names of sequences in a query with their oids.
pub(super) fn with_oids(query: &mut Query, context: &DdlContext) -> Result<(), Report> {
    let found = visit_expressions_mut(query, |part| match with_oid(part, context) {
        Ok(()) => ControlFlow::Continue(()),
        Err(report) => ControlFlow::Break(report),
    });
    match found {
        ControlFlow::Break(report) => Err(report),
        ControlFlow::Continue(()) => Ok(()),
    }
}

/// Writes the type of a cast as PostgreSQL does: the parser would write what was written, in
/// capitals.
fn with_type_name(part: &mut Expr, context: &DdlContext) -> Result<(), Report> {
    // Which fields an interval has is not in its type's name.
    let has_fields = |ty: &DataType| {
        matches!(
            ty,
            DataType::Interval { fields: Some(_), .. }
                | DataType::Interval { precision: Some(_), .. }
        )
    };
    if let Expr::Cast { data_type, .. } = part
        && !matches!(data_type, DataType::Custom(..) | DataType::Regclass)
        && !has_fields(data_type)
    {
        let named = binder::expr::type_name::named_type(data_type, &context.settings)
            .map_err(|e| e.report())?;
        // The name of a user-defined type may need its schema; pinning replaces it.
        if named.ty.oid() < common::ids::FIRST_USER_OID {
            *data_type = DataType::Custom(
                ObjectName::from(vec![Ident::new(named.ty.to_string())]),
                Vec::new(),
            );
        }
    }
    Ok(())
}

/// Replaces the name with the oid in `nextval('name')` and its relatives, and in
/// `'name'::regclass`.
fn with_oid(part: &mut Expr, context: &DdlContext) -> Result<(), Report> {
    if let Expr::Cast { expr, data_type: DataType::Regclass, .. } = part
        && let Expr::Value(value) = expr.as_mut()
        && let Value::SingleQuotedString(text) = &mut value.value
        && text.parse::<u32>().is_err()
    {
        let found = context.named(&relation_name(text)?, |state, schema, name| {
            state.relation_named(schema, name).or_else(|| lookup::oid_of(state, schema, name))
        })?;
        found.iter().for_each(|oid| *text = oid.to_string());
    }
    let Expr::Function(call) = part else { return Ok(()) };
    let name = call.name.to_string().to_lowercase();
    if !matches!(name.trim_start_matches("pg_catalog."), "nextval" | "currval" | "setval") {
        return Ok(());
    }
    let FunctionArguments::List(list) = &mut call.args else { return Ok(()) };
    let Some(FunctionArg::Unnamed(FunctionArgExpr::Expr(argument))) = list.args.first_mut() else {
        return Ok(());
    };
    let literal = match &*argument {
        Expr::Cast { expr, data_type: DataType::Regclass, .. } => expr.as_ref(),
        value @ Expr::Value(_) => value,
        _ => return Ok(()),
    };
    let Expr::Value(value) = literal else { return Ok(()) };
    let Value::SingleQuotedString(text) = &value.value else { return Ok(()) };
    let oid = if text.parse::<u32>().is_ok() {
        text.clone()
    } else {
        match context.sequence(&relation_name(text)?)? {
            Some(sequence) => sequence.oid.to_string(),
            // Binding reports the error.
            None => {
                return Err(Report::new(
                    common::sqlstate::SqlState::UNDEFINED_TABLE,
                    format!("relation \"{text}\" does not exist"),
                ));
            }
        }
    };
    *argument = Expr::Cast {
        kind: CastKind::DoubleColon,
        expr: Box::new(Expr::value(Value::SingleQuotedString(oid))),
        data_type: DataType::Regclass,
        format: None,
    };
    Ok(())
}

/// The name that a text has in it.
fn relation_name(text: &str) -> Result<ObjectName, Report> {
    let parts = schema::names::split(text)?;
    Ok(ObjectName::from(
        parts.into_iter().map(|part| Ident::with_quote('"', part)).collect::<Vec<_>>(),
    ))
}

pub(crate) fn renamed_in(text: &str, old: &str, new: &str) -> Result<String, Report> {
    struct Rename<'a>(&'a str, &'a str);
    impl VisitorMut for Rename<'_> {
        type Break = ();
        fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
            let ident = match expr {
                Expr::Identifier(ident) => Some(ident),
                Expr::CompoundIdentifier(parts) => parts.last_mut(),
                _ => None,
            };
            if let Some(ident) = ident.filter(|i| folded(i) == self.0) {
                let quoted = quote_ident(self.1) != self.1;
                *ident = if quoted { Ident::with_quote('"', self.1) } else { Ident::new(self.1) };
            }
            ControlFlow::Continue(())
        }
    }
    let mut expr = syntax::parse::parse_expression(text)?;
    let _ = expr.visit(&mut Rename(old, new));
    Ok(expr.to_string().replace("'::REGCLASS", "'::regclass"))
}
