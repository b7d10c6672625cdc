//! What is done to an expression before it is stored, and how stored ones are compared.

use binder::Binder;
use binder::expr::collation::named_collation;
use binder::schema::NoCatalog;
use catalog::objects::Column;
use catalog::objects::routines::RoutineKind;
use common::definitions::Stored;
use common::error::Report;
use common::ids::{FIRST_USER_OID, Oid};
use common::sqlstate::SqlState;
use functions::context::{ParameterTypes, SessionSettings};
use functions::resolve::function_exists;
use printer::Printer;
use schema::built_in::functions::is_built_in_operator;
use schema::built_in::lookup;
use schema::built_in::pg_type::type_oid;
use schema::names::split;
use schema::sync_index::stored_columns;
use syntax::ast::visit::{self, changing::Node};
use syntax::ast::{Argument, Expr, Kind, Literal, ObjectName, OperatorName, TypeName};
use syntax::parse::{parse_routine_name, parse_type};
use syntax::statement::operator_and_cast::OperatorSignature;
use syntax::statement::routine::RoutineWord;

use crate::lookup::context::DdlContext;
use crate::lookup::signatures::{find_operator, find_routine};

/// From this protocol on, nodes read the user-defined object in a stored constant.
const OBJECT_CONSTANTS_PROTOCOL: u32 = 17;

/// A tree with oids in place of the names of objects in its constants.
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

/// The user-defined object that a text names as a value of a relative of `regclass`.
fn named_by(text: &str, ty: &str, context: &DdlContext) -> Option<Oid> {
    let (state, settings) = (&context.state, &context.settings);
    match ty {
        "regtype" => {
            let named =
                binder::expr::type_name::sql_type(&parse_type(text).ok()?, settings).ok()?;
            state.user_types().by_either_oid(named.oid()).map(|_| named.oid())
        }
        "regproc" | "regprocedure" => {
            let name = parse_routine_name(text).ok()?;
            let found = find_routine(context, RoutineWord::Routine, &name).ok()?;
            let is_hidden = name.name.single().is_some()
                && function_exists(&found.name, settings.types.extensions());
            // The printer would list the OUT arguments of a procedure in its signature.
            let can_be_printed = found.kind != RoutineKind::Procedure
                || found.inputs().count() == found.arguments.len();
            let fits = match name.arguments {
                Some(_) => ty == "regprocedure" && can_be_printed,
                None => ty == "regproc",
            };
            (fits && !is_hidden).then_some(found.oid)
        }
        "regoperator" => operator_named(text, context),
        "regnamespace" => {
            let [name] = <[String; 1]>::try_from(split(text).ok()?).ok()?;
            let schema = state.schema_named(&name).filter(|it| it.owner.is_none())?;
            Some(schema.oid).filter(|oid| *oid >= FIRST_USER_OID)
        }
        "regcollation" => {
            let found = named_collation(&ObjectName::new(split(text).ok()?), settings).ok()?;
            Some(found.definition().oid).filter(|oid| state.collation(*oid).is_some())
        }
        _ => None,
    }
}

/// The user-defined operator of a text such as `own.+(integer,NONE)`.
fn operator_named(text: &str, context: &DdlContext) -> Option<Oid> {
    let (name, operands) = text.trim().strip_suffix(')')?.split_once('(')?;
    let (left, right) = operands.split_once(',')?;
    let left = match left.trim().eq_ignore_ascii_case("none") {
        true => None,
        false => Some(parse_type(left).ok()?),
    };
    let (schema, symbol) = match name.rsplit_once('.') {
        Some((schema, symbol)) => (split(schema).ok()?.pop(), symbol),
        None => (None, name),
    };
    let name = OperatorName { schema, ..OperatorName::bare(symbol.trim()) };
    let wanted = OperatorSignature { name, operands: vec![left, parse_type(right).ok()] };
    let found = find_operator(context, &wanted).ok()?;
    let is_hidden = wanted.name.schema.is_none()
        && is_built_in_operator(
            &found.name,
            found.left.as_ref().map(type_oid),
            type_oid(&found.right),
        );
    (!is_hidden).then_some(found.oid)
}

/// Replaces the name with the oid in `nextval('name')` and its relatives, and in
/// casts of a name to `regclass` and its relatives.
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
        Kind::Cast(value, ty) if !ty.is_array => {
            if let Kind::Literal(Literal::String(text)) = &mut value.kind
                && let Some(oid) = ty.built_in_name().and_then(|ty| named_by(text, ty, context))
                && context.state.all_speak(OBJECT_CONSTANTS_PROTOCOL)
            {
                *text = oid.to_string();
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
    split(text).map(ObjectName::new)
}

/// A stored expression as SQL that means the same under the settings for definitions.
pub(crate) fn as_sql(stored: &Stored, settings: &SessionSettings, pretty: bool) -> String {
    Printer::new(&NoCatalog, &settings.for_definition(), pretty).stored(stored, &[], None).text
}
