//! What is done to an expression before it is stored, and how stored ones are compared.

use binder::Binder;
use binder::schema::NoCatalog;
use catalog::objects::Column;
use common::definitions::Stored;
use common::error::Report;
use common::sqlstate::SqlState;
use functions::context::{ParameterTypes, SessionSettings};
use functions::resolve::function_exists;
use printer::Printer;
use schema::built_in::lookup;
use schema::sync_index::stored_columns;
use syntax::ast::visit::{self, changing::Node};
use syntax::ast::{Argument, Expr, Kind, Literal, ObjectName, TypeName};
use syntax::statement::routine::RoutineWord;

use crate::lookup::context::DdlContext;
use crate::lookup::signatures::find_routine;

/// From this protocol on, nodes read the user-defined type or function in a stored constant.
const OBJECT_CONSTANTS_PROTOCOL: u32 = 17;

/// A tree with oids in place of the names of relations, types and functions in its constants.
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

/// Whether two expressions over some columns mean the same, whichever casts are written.
pub(crate) fn is_same(
    one: &Expr,
    other: &Expr,
    columns: &[Column],
    settings: &SessionSettings,
) -> bool {
    let (row, parameters) =
        (compiler::one_row_of(&stored_columns(columns)), ParameterTypes::default());
    let bound =
        |expr| Binder::new(&NoCatalog, settings, &parameters).to_store(expr, &row, None).ok();
    one == other
        || bound(one).zip(bound(other)).is_some_and(|(one, other)| {
            as_sql(&one, settings, false) == as_sql(&other, settings, false)
        })
}

/// The type `regclass`.
pub(super) fn regclass() -> TypeName {
    ObjectName::new(["regclass"]).into()
}

/// Replaces the name with the oid in `nextval('name')` and its relatives, and in
/// casts of a name to `regclass`, `regtype`, `regproc` and `regprocedure`.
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
        Kind::Cast(value, ty)
            if ty.built_in_name() == Some("regtype")
                && !ty.is_array
                && context.state.all_speak(OBJECT_CONSTANTS_PROTOCOL) =>
        {
            if let Kind::Literal(Literal::String(text)) = &mut value.kind
                && let Ok(name) = syntax::parse::parse_type(text)
                && let Ok(named) = binder::expr::type_name::sql_type(&name, &context.settings)
                && context.state.user_types().by_either_oid(named.oid()).is_some()
            {
                *text = named.oid().to_string();
            }
        }
        Kind::Cast(value, ty)
            if matches!(ty.built_in_name(), Some("regproc" | "regprocedure"))
                && !ty.is_array
                && context.state.all_speak(OBJECT_CONSTANTS_PROTOCOL) =>
        {
            if let Kind::Literal(Literal::String(text)) = &mut value.kind
                && let Ok(name) = syntax::parse::parse_routine_name(text)
                && name.arguments.is_some() == (ty.built_in_name() == Some("regprocedure"))
                && let Ok(found) = find_routine(context, RoutineWord::Function, &name)
                && (name.name.single().is_none()
                    || !function_exists(&found.name, context.settings.types.extensions()))
            {
                *text = found.oid.to_string();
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

/// A stored expression as SQL that means the same under the settings for definitions.
pub(crate) fn as_sql(stored: &Stored, settings: &SessionSettings, pretty: bool) -> String {
    Printer::new(&NoCatalog, &settings.for_definition(), pretty).stored(stored, &[], None).text
}
