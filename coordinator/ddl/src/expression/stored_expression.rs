//! What is done to an expression before it is stored, and how stored ones are compared.

use binder::Binder;
use binder::expr::collation::named_collation;
use binder::schema::NoCatalog;
use catalog::objects::Column;
use common::datum::Datum;
use common::definitions::Stored;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use functions::context::{ParameterTypes, SessionSettings};
use functions::resolve::function_exists;
use printer::Printer;
use schema::built_in::functions::{by_name, by_signature, only_operator, operators};
use schema::built_in::lookup;
use schema::built_in::pg_type::type_oid;
use schema::names::split;
use schema::sync_index::stored_columns;
use syntax::ast::visit::{self, changing::Node};
use syntax::ast::{Argument, Expr, Kind, Literal, ObjectName, OperatorName, TypeName};
use syntax::parse::{parse_routine_name, parse_type};
use syntax::statement::operator_and_cast::OperatorSignature;
use syntax::statement::routine::RoutineWord;
use tree::Changer;
use types::value::text_input;
use types::value::text_output::to_text;

use crate::lookup::context::DdlContext;
use crate::lookup::signatures::{find_operator, find_routine, routine_type};

/// A tree with oids in place of the names of objects in its constants.
pub(crate) fn with_oids<T: Clone + Node>(tree: &T, context: &DdlContext) -> Result<T, Report> {
    let mut tree = tree.clone();
    visit::try_change(&mut tree, |part| with_oid(part, context))?;
    Ok(tree)
}

/// Puts oids in place of the strings that binding has given the type `regclass` or a relative, as
/// in `pg_relation_size('t')`.
pub(crate) struct ImplicitNames<'a>(pub(crate) &'a DdlContext);

impl Changer for ImplicitNames<'_> {
    fn expr(&mut self, expr: &mut tree::Expr) {
        expr.change_parts(self);
        if let tree::Kind::Cast(value, _) = &expr.kind
            && expr.ty.alias.is_none()
            && let Some(name) = value.as_text().filter(|_| value.is_unknown())
            && let Some(oid) = element_named(name, &expr.ty.plain_name(), self.0)
        {
            expr.kind = tree::Kind::Constant(Datum::Oid(oid.0));
        }
    }
}

/// An expression with `oid` in the `regclass` constants that name a relation which is being
/// created.
pub(crate) fn with_own_oid(
    expr: &Expr,
    (schema, table): (Oid, &str),
    oid: Oid,
    context: &DdlContext,
) -> Expr {
    let own = |text: &str| {
        let found = context.named(&relation_name(text).ok()?, |state, within, name| {
            let is_own =
                name == table && state.schema_named(within).is_some_and(|it| it.oid == schema);
            if is_own { Some(oid) } else { state.relation_named(within, name) }
        });
        (found.ok()? == Some(oid)).then(|| oid.to_string())
    };
    let mut expr = expr.clone();
    visit::change(&mut expr, |part| {
        if let Kind::Call(call) = &mut part.kind
            && is_of_sequence(&call.name)
            && let Some(first) = call.arguments.first_mut()
            && let Some(number) = first.value.as_string().and_then(own)
        {
            first.value = Expr::string(number);
        }
        if let Kind::Cast(value, ty) = &mut part.kind
            && ty.built_in_name() == Some("regclass")
            && let Kind::Literal(Literal::String(text)) = &mut value.kind
        {
            let replaced = match ty.is_array {
                true => array_with(text, context, |it| own(it).or_else(|| Some(it.to_owned()))),
                false => own(text),
            };
            if let Some(replaced) = replaced {
                *text = replaced;
            }
        }
    });
    expr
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
                && function_exists(&found.name, settings.types.extensions())
                && (ty == "regproc" || built_in_routine(text, context).is_some());
            let fits = match name.arguments {
                Some(_) => ty == "regprocedure",
                None => ty == "regproc",
            };
            (fits && !is_hidden).then_some(found.oid)
        }
        "regoper" => only_operator_named(text, context),
        "regoperator" => operator_named(text, context),
        "regnamespace" => {
            let [name] = <[String; 1]>::try_from(split(text).ok()?).ok()?;
            state.schema_named(&name).filter(|it| it.owner.is_none()).map(|it| it.oid)
        }
        "regcollation" => {
            let found = named_collation(&ObjectName::new(split(text).ok()?), settings).ok()?;
            Some(found.definition().oid).filter(|oid| state.collation(*oid).is_some())
        }
        _ => None,
    }
}

/// The object, built-in or not, that an element of an array of such a type names.
fn element_named(text: &str, ty: &str, context: &DdlContext) -> Option<Oid> {
    let settings = &context.settings;
    named_by(text, ty, context).or_else(|| match ty {
        "regclass" => relation_named(text, context).ok()?,
        "regtype" => {
            let named = binder::expr::type_name::sql_type(&parse_type(text).ok()?, settings);
            Some(named.ok()?.oid())
        }
        "regproc" => by_name(text).ok()?,
        "regprocedure" => built_in_routine(text, context),
        "regoper" => {
            let name = operator_name(text).filter(may_be_built_in)?;
            let (path, schema) = (&settings.search_path, name.schema.as_deref());
            let namesakes = settings.routines.operators(path, schema, &name.symbol);
            only_operator(&name.symbol).filter(|_| namesakes.is_empty())
        }
        "regoperator" => built_in_operator(&operator_signature(text)?, context),
        "regnamespace" => {
            let [name] = <[String; 1]>::try_from(split(text).ok()?).ok()?;
            lookup::schema_named(&context.state, &name).filter(|_| lookup::schema_exists(&name))
        }
        "regcollation" => {
            let found = named_collation(&ObjectName::new(split(text).ok()?), settings);
            Some(found.ok()?.definition().oid)
        }
        _ => None,
    })
}

/// The text of an array of `regclass` or a relative, with oids in place of names; `None` if one of
/// the names has to be looked up when the definition runs.
fn array_with_oids(text: &str, ty: &str, context: &DdlContext) -> Option<String> {
    array_with(text, context, |name| element_named(name, ty, context).map(|oid| oid.to_string()))
}

/// The text of an array with what `replace` gives for each name.
fn array_with(
    text: &str,
    context: &DdlContext,
    replace: impl Fn(&str) -> Option<String>,
) -> Option<String> {
    let (texts, format) = (SqlType::array_of(Scalar::Text.into()), &context.settings.format);
    let Datum::Array(names) = text_input::parse(text, texts, format).ok()? else { return None };
    let oids = names.try_map(|element| match element {
        Datum::Text(name) if name != "-" && name.parse::<u32>().is_err() => {
            replace(name).map(Datum::Text).ok_or(())
        }
        other => Ok(other.clone()),
    });
    Some(to_text(&Datum::Array(oids.ok()?), texts, format))
}

/// Replaces the names with oids in a value that is cast to `ty`, or to an array of it.
fn replace_names(value: &mut Expr, ty: &str, is_array: bool, context: &DdlContext) {
    match &mut value.kind {
        Kind::Literal(Literal::String(text)) => {
            let replaced = match is_array {
                true => array_with_oids(text, ty, context),
                false => named_by(text, ty, context).map(|oid| oid.to_string()),
            };
            if let Some(replaced) = replaced {
                *text = replaced;
            }
        }
        Kind::Array(elements) if is_array => {
            for element in elements {
                let is_inner = matches!(element.kind, Kind::Array(_));
                replace_names(element, ty, is_inner, context);
            }
        }
        _ => {}
    }
}

/// The relation that a text names.
fn relation_named(text: &str, context: &DdlContext) -> Result<Option<Oid>, Report> {
    context.named(&relation_name(text)?, |state, schema, name| {
        state.relation_named(schema, name).or_else(|| lookup::oid_of(state, schema, name))
    })
}

/// The user-defined operator of a text such as `own.+`, if no other one has that name.
fn only_operator_named(text: &str, context: &DdlContext) -> Option<Oid> {
    let SessionSettings { routines, search_path, .. } = &context.settings;
    let OperatorName { schema, symbol, .. } = operator_name(text)?;
    let is_hidden = schema.is_none() && operators().any(|it| it.symbol == symbol);
    match routines.operators(search_path, schema.as_deref(), &symbol).as_slice() {
        [only] if !is_hidden => Some(only.signature.oid),
        _ => None,
    }
}

/// The user-defined operator of a text such as `own.+(integer,NONE)`.
fn operator_named(text: &str, context: &DdlContext) -> Option<Oid> {
    let wanted = operator_signature(text)?;
    let found = find_operator(context, &wanted).ok()?;
    built_in_operator(&wanted, context).is_none().then_some(found.oid)
}

fn operator_name(text: &str) -> Option<OperatorName> {
    let (schema, symbol) = match text.rsplit_once('.') {
        Some((schema, symbol)) => (split(schema.trim()).ok()?.pop(), symbol),
        None => (None, text),
    };
    Some(OperatorName { schema, ..OperatorName::bare(symbol.trim()) })
}

fn operator_signature(text: &str) -> Option<OperatorSignature> {
    let (name, operands) = text.trim().strip_suffix(')')?.split_once('(')?;
    let (left, right) = operands.split_once(',')?;
    let left = match left.trim().eq_ignore_ascii_case("none") {
        true => None,
        false => Some(parse_type(left).ok()?),
    };
    let operands = vec![left, parse_type(right).ok()];
    Some(OperatorSignature { name: operator_name(name)?, operands })
}

fn may_be_built_in(name: &OperatorName) -> bool {
    name.schema.as_deref().is_none_or(|schema| schema == "pg_catalog")
}

/// The built-in operator of a signature.
fn built_in_operator(wanted: &OperatorSignature, context: &DdlContext) -> Option<Oid> {
    let operand = |ty: &Option<TypeName>| ty.as_ref().map_or(Some(0), |it| type_named(it, context));
    let operands = wanted.operands.iter().map(operand).collect::<Option<Vec<u32>>>()?;
    let found =
        operators().find(|it| it.symbol == wanted.name.symbol && operands == [it.left, it.right]);
    found.filter(|_| may_be_built_in(&wanted.name)).map(|it| it.oid)
}

/// The built-in function of a text such as `abs(integer)`.
fn built_in_routine(text: &str, context: &DdlContext) -> Option<Oid> {
    let wanted = parse_routine_name(text).ok()?;
    let types = wanted.arguments.as_ref()?.iter().map(|it| type_named(&it.ty, context));
    by_signature(&wanted.name.parts(), &types.collect::<Option<Vec<u32>>>()?)
}

/// The oid of a type in the signature of a built-in object, which may have any pseudo-type.
fn type_named(ty: &TypeName, context: &DdlContext) -> Option<u32> {
    let usual = routine_type(context, ty).ok().map(|it| type_oid(&it));
    usual.or_else(|| lookup::own_type_named(ty.built_in_name()?)).map(|oid| oid.0)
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
                let found = relation_named(text, context)?;
                found.iter().for_each(|oid| *text = oid.to_string());
            }
        }
        Kind::Cast(value, ty) => {
            // Version 0.1.0 cannot read a user-defined object in a stored constant.
            if let Some(name) = ty.built_in_name().filter(|name| name.starts_with("reg"))
                && context.state.is_upgraded()
            {
                replace_names(value, name, ty.is_array, context);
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
