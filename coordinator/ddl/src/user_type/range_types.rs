//! CREATE TYPE … AS RANGE: the types of ranges and multiranges over a type, and the functions that
//! make their values.

use binder::expr::type_name;
use binder::expr::type_name::sql_type;
use catalog::objects::Schema;
use catalog::objects::routines::{
    ArgumentMode, Routine, RoutineArgument, RoutineKind, RoutineType, Volatility,
};
use catalog::state::changes::Change;
use common::collations::{Collation, in_effect};
use common::error::{Report, SqlError};
use common::ids::Oid;
use common::ranges::{RangeDefinition, RangeName, RangeType};
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use common::user_types::{UserType, UserTypeKind};
use executor::result::StatementResult;
use executor::session::SessionState;
use schema::built_in::operator_classes;
use schema::names::split_name;
use schema::routine_signatures::INTERNAL;
use syntax::ast::{Call, Expr, Literal, ObjectName};
use syntax::clause::options::Parameter;

use crate::change::ids::Ids;
use crate::change::proposal::{ATTEMPTS_MAX, propose, too_many_attempts};
use crate::lookup::collation_names::column_collation;
use crate::lookup::context::DdlContext;
use crate::user_type::type_statements::display_name;

/// Makes the type, that of its multiranges, and their constructors.
pub(super) async fn create(
    session: &mut SessionState,
    name: &ObjectName,
    options: &[Parameter],
) -> Result<StatementResult, Report> {
    for _ in 0..ATTEMPTS_MAX {
        let context = DdlContext::of(session);
        let (schema, name) = context.new_type_name(name)?;
        let (element, collation) = subtype(&context, options)?;
        let multirange = multirange_name(&context, &schema, &name, options)?;
        let mut ids = Ids::take(session, 9).await?;
        let mut named = |name: String| {
            Ok::<_, Report>(RangeName {
                oid: ids.oid()?,
                array_oid: ids.oid()?,
                display_name: display_name(&schema, &name),
                name,
            })
        };
        let ty = RangeType::intern(RangeDefinition {
            range: named(name)?,
            multirange: named(multirange)?,
            element,
            collation,
        });
        let made = |of: &RangeName, kind| UserType {
            oid: of.oid,
            array_oid: of.array_oid,
            schema: schema.oid,
            name: of.name.clone(),
            kind,
        };
        let types = [
            made(&ty.definition().range, UserTypeKind::Range(ty)),
            made(&ty.definition().multirange, UserTypeKind::Multirange(ty)),
        ];
        let [range, ranges] = types.each_ref().map(UserType::value_type);
        let calls: [(&[SqlType], SqlType, &str); 5] = [
            (&[element, element], range, "range_constructor2"),
            (&[element, element, Scalar::Text.into()], range, "range_constructor3"),
            (&[], ranges, "multirange_constructor0"),
            (&[range], ranges, "multirange_constructor1"),
            (&[SqlType::array_of(range)], ranges, "multirange_constructor2"),
        ];
        let mut changes = Vec::from(types.map(Change::CreateType));
        for (types, result, body) in calls {
            changes.push(Change::PutRoutine(Box::new(constructor(
                ids.oid()?,
                &schema,
                types,
                result,
                body,
            ))));
        }
        if propose(session, context.state.version(), &changes).await?.is_some() {
            return Ok(StatementResult::Command("CREATE TYPE".into()));
        }
    }
    Err(too_many_attempts())
}

/// The name of the multirange type: the given one, or one derived from the name of the range type.
fn multirange_name(
    context: &DdlContext,
    schema: &Schema,
    name: &str,
    options: &[Parameter],
) -> Result<String, Report> {
    let given = options.iter().find(|option| option.name == "multirange_type_name");
    let given = given.map(|option| split_name(&option.object_name()?)).transpose()?;
    let multirange = match &given {
        Some((_, name)) => name.clone(),
        None if name.contains("range") => name.replacen("range", "multirange", 1),
        None => format!("{name}_multirange"),
    };
    context.refuse_taken_type(schema, &multirange).map_err(|taken| match given {
        Some(_) => taken,
        None => taken
            .with_detail(format!("Failed while creating a multirange type for type \"{name}\"."))
            .with_hint(
                "You can manually specify a multirange type name using the \
                     \"multirange_type_name\" attribute.",
            ),
    })?;
    Ok(multirange)
}

/// The type of the bounds, and their collation.
fn subtype(
    context: &DdlContext,
    options: &[Parameter],
) -> Result<(SqlType, Option<Collation>), Report> {
    let (mut subtype, mut collation, mut difference) = (None, None, None);
    let mut class = None;
    for option in options {
        match option.name.as_str() {
            "subtype" => {
                subtype = Some(
                    sql_type(&option.type_name()?, &context.settings)
                        .map_err(|error| error.report())?,
                )
            }
            "canonical" => {
                let message =
                    "cannot specify a canonical function without a pre-created shell type";
                let hint = "Create the type as a shell type, then create its canonicalization \
                            function, then do a full CREATE TYPE.";
                return Err(
                    Report::new(SqlState::INVALID_OBJECT_DEFINITION, message).with_hint(hint)
                );
            }
            "collation" => collation = Some(option.object_name()?),
            "subtype_diff" => difference = Some(option.object_name()?),
            "subtype_opclass" => class = Some(split_name(&option.object_name()?)?.1),
            "multirange_type_name" => {}
            other => {
                return Err(Report::new(
                    SqlState::SYNTAX_ERROR,
                    format!("type attribute \"{other}\" not recognized"),
                ));
            }
        }
    }
    let subtype = subtype.ok_or_else(|| {
        Report::new(SqlState::SYNTAX_ERROR, "type attribute \"subtype\" is required")
    })?;
    check_subtype(subtype)?;
    let collation = match collation {
        Some(_) if !functions::collation::is_collatable(subtype) => {
            return Err(Report::new(
                SqlState::WRONG_OBJECT_TYPE,
                "range collation specified but subtype does not support collation",
            ));
        }
        Some(name) => column_collation(&name, subtype, &context.settings)?,
        None => subtype.domain_collation(),
    };
    if collation.is_some_and(|collation| !collation.definition().compares_bytes()) {
        return Err(Report::unsupported("a range type in a nondeterministic collation"));
    }
    let subtype = if subtype.alias.is_some() { subtype } else { subtype.without_typmod() };
    // It would serve GiST indexes: it is looked for, and not kept.
    if let Some(name) = difference {
        let null = Expr::from(Literal::Null).cast(type_name::name_of(subtype.without_typmod())?);
        let call = Call::new(name, [null.clone(), null]).into();
        compiler::bind_expression(&call, &[], Scalar::Float8.into(), &context.settings)
            .map_err(|error| error.report().with(|fields| fields.hint = None))?;
    }
    let collation = in_effect(collation, subtype, context.settings.types.default_collation);
    if let Some(class) = class {
        check_class(&class, subtype, collation)?;
    }
    Ok((subtype, collation))
}

/// An operator class must order the bounds as their type does.
fn check_class(name: &str, subtype: SqlType, collation: Option<Collation>) -> Result<(), Report> {
    if operator_classes::named("btree", name).is_none() {
        let message =
            format!("operator class \"{name}\" does not exist for access method \"btree\"");
        return Err(Report::new(SqlState::UNDEFINED_OBJECT, message));
    }
    let has_locale = collation.is_some_and(|it| it.definition().locale.is_some());
    if operator_classes::has_other_equality(name, subtype)
        || has_locale && name.ends_with("_pattern_ops")
        || subtype.scalar == Scalar::Int4 && name == "oid_ops"
    {
        return Err(Report::unsupported(format!(
            "a range type in the order of operator class \"{name}\""
        )));
    }
    Ok(())
}

/// A subtype must be a concrete type with an ordering.
fn check_subtype(subtype: SqlType) -> Result<(), Report> {
    if matches!(subtype.scalar, Scalar::Record | Scalar::Cstring | Scalar::Void | Scalar::Unknown) {
        return Err(Report::new(
            SqlState::DATATYPE_MISMATCH,
            format!("range subtype cannot be {}", subtype.plain_name()),
        ));
    }
    if operator_classes::default_of("btree", subtype).is_none() {
        let message = format!(
            "data type {} has no default operator class for access method \"btree\"",
            subtype.plain_name()
        );
        let hint = "You must specify an operator class for the range type or define a default \
                    operator class for the subtype.";
        return Err(Report::new(SqlState::UNDEFINED_OBJECT, message).with_hint(hint));
    }
    Ok(())
}

fn constructor(
    oid: Oid,
    schema: &Schema,
    types: &[SqlType],
    result: SqlType,
    body: &str,
) -> Routine {
    let is_multirange = matches!(result.scalar, Scalar::Multirange(_));
    let argument = |ty: &SqlType| RoutineArgument {
        name: None,
        mode: if ty.is_array && is_multirange { ArgumentMode::Variadic } else { ArgumentMode::In },
        ty: RoutineType::Value(*ty),
        default: None,
        domain: ty.alias_oid(),
    };
    Routine {
        oid,
        schema: schema.oid,
        name: result.scalar.internal_name().to_owned(),
        kind: RoutineKind::Function,
        arguments: types.iter().map(argument).collect(),
        result: RoutineType::Value(result),
        returns_set: false,
        language: INTERNAL.into(),
        body: body.to_owned(),
        volatility: Volatility::Immutable,
        is_strict: is_multirange,
        options: Vec::new(),
        result_domain: None,
        knows_refcursor: true,
        resolved: Vec::new(),
        aggregate: None,
    }
}
