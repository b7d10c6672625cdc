//! CREATE, DROP and COMMENT ON CAST.

use std::sync::Arc;

use binder::expr::type_name::named_type;
use catalog::objects::operators::{Cast, CastContext, CastMethod};
use catalog::objects::privileges::Members;
use catalog::objects::roles::BOOTSTRAP;
use catalog::objects::routines::RoutineType;
use catalog::state::changes::Change;
use common::composites::relation_of_row_type;
use common::error::{ErrorKind, Report};
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use executor::session::SessionState;
use functions::context::{CastContext as Context, ExprContext, ParameterTypes};
use syntax::ast::TypeName;
use syntax::statement::operator_and_cast::{
    CastContextSyntax, CastMethodSyntax, CastStatement, CastTypes,
};
use syntax::statement::routine::{ArgumentSyntax, RoutineName, RoutineWord};

use crate::change::ids::Ids;
use crate::comment;
use crate::lookup::context::DdlContext;
use crate::lookup::signatures::{find_routine, routine_type};
use crate::lookup::support_functions::{Callee, function_of_oid, function_of_types};

/// What a statement changes.
pub(super) async fn changes(
    session: &mut SessionState,
    context: &DdlContext,
    statement: &CastStatement,
) -> Result<Vec<Change>, Report> {
    match statement {
        CastStatement::Create { types, method, context: syntax } => {
            let (from, to) = (
                value_type(context, &types.from, "source")?,
                value_type(context, &types.to, "target")?,
            );
            must_own_one(context, types, (from, to))?;
            if *method == CastMethodSyntax::WithoutFunction
                && !context.state.is_superuser(context.settings.role)
            {
                let message = "must be superuser to create a cast WITHOUT FUNCTION";
                return Err(Report::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
            }
            if let Some(ignored) = domain_among(from, to) {
                let message =
                    format!("cast will be ignored because the {ignored} data type is a domain");
                session.notices.push(Report::new(SqlState::WARNING, message));
                if *method == CastMethodSyntax::WithoutFunction {
                    return Err(wrong("domain data types must not be marked binary-compatible"));
                }
            }
            let method = self::method(context, method, from, to)?;
            let names = format!(
                "cast from type {} to type {} already exists",
                from.plain_name(),
                to.plain_name()
            );
            if cast_between(context, from, to).is_some() || is_built_in(from, to) {
                return Err(Report::new(SqlState::DUPLICATE_OBJECT, names));
            }
            let oid = Ids::take(session, 1).await?.oid()?;
            Ok(vec![Change::PutCast(Cast {
                oid,
                from,
                to,
                context: cast_context(*syntax),
                method,
                database: context.state.own_database(),
            })])
        }
        CastStatement::Drop { types, if_exists } => match existing(context, types) {
            Ok(cast) => Ok(vec![Change::DropCast(cast.oid)]),
            Err(error) if *if_exists && error.sqlstate == SqlState::UNDEFINED_OBJECT => {
                let message = match error.is(&ErrorKind::UndefinedCast) {
                    true => {
                        format!(
                            "cast from type {} to type {} does not exist",
                            types.from.dotted(),
                            types.to.dotted()
                        )
                    }
                    false => error.message.clone(),
                };
                session.notices.push(Report::new(
                    SqlState::SUCCESSFUL_COMPLETION,
                    format!("{message}, skipping"),
                ));
                Ok(Vec::new())
            }
            Err(error) => Err(error),
        },
        CastStatement::Comment { types, text } => {
            Ok(vec![comment::change(existing(context, types)?.oid, 0, text.as_deref())])
        }
    }
}

fn cast_context(context: CastContextSyntax) -> CastContext {
    match context {
        CastContextSyntax::Explicit => CastContext::Explicit,
        CastContextSyntax::Assignment => CastContext::Assignment,
        CastContextSyntax::Implicit => CastContext::Implicit,
    }
}

fn wrong(message: &str) -> Report {
    Report::new(SqlState::INVALID_OBJECT_DEFINITION, message)
}

fn value_type(context: &DdlContext, ty: &TypeName, which: &str) -> Result<SqlType, Report> {
    match routine_type(context, ty)? {
        RoutineType::Value(ty) => Ok(ty),
        RoutineType::Pseudo(name) => Err(Report::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!("{which} data type {name} is a pseudo-type"),
        )),
    }
}

fn domain_among(from: SqlType, to: SqlType) -> Option<&'static str> {
    from.alias_oid().map(|_| "source").or(to.alias_oid().map(|_| "target"))
}

/// 42501 unless the current role owns one of the types: whoever uses the other would run what the
/// cast runs.
fn must_own_one(
    context: &DdlContext,
    types: &CastTypes,
    (from, to): (SqlType, SqlType),
) -> Result<(), Report> {
    let (state, role) = (&context.state, context.settings.role);
    let owner = |written: &TypeName, ty: SqlType| {
        let domain =
            named_type(written, &context.settings).ok().and_then(|named| named.domain_oid());
        let known = state.user_types().by_either_oid(domain.unwrap_or_else(|| ty.oid()));
        // The type of a relation's rows is the relation's owner's.
        known.map_or(BOOTSTRAP, |(ty, _)| {
            state.owner(relation_of_row_type(ty.oid).unwrap_or(ty.oid))
        })
    };
    if state.has_privileges_of(role, owner(&types.from, from))
        || state.has_privileges_of(role, owner(&types.to, to))
    {
        return Ok(());
    }
    let message =
        format!("must be owner of type {} or type {}", from.plain_name(), to.plain_name());
    Err(Report::new(SqlState::INSUFFICIENT_PRIVILEGE, message))
}

fn cast_between(context: &DdlContext, from: SqlType, to: SqlType) -> Option<Arc<Cast>> {
    context
        .state
        .casts()
        .find(|cast| (cast.from.oid(), cast.to.oid()) == (from.oid(), to.oid()))
        .cloned()
}

fn existing(context: &DdlContext, types: &CastTypes) -> Result<Arc<Cast>, Report> {
    let (from, to) =
        (value_type(context, &types.from, "source")?, value_type(context, &types.to, "target")?);
    let missing = || {
        format!("cast from type {} to type {} does not exist", from.plain_name(), to.plain_name())
    };
    let found = cast_between(context, from, to).ok_or_else(|| {
        Report::new(SqlState::UNDEFINED_OBJECT, missing()).with_kind(ErrorKind::UndefinedCast)
    })?;
    must_own_one(context, types, (from, to))?;
    Ok(found)
}

fn is_built_in(from: SqlType, to: SqlType) -> bool {
    schema::built_in::functions::is_built_in_cast(from.oid(), to.oid())
}

fn method(
    context: &DdlContext,
    method: &CastMethodSyntax,
    from: SqlType,
    to: SqlType,
) -> Result<CastMethod, Report> {
    match method {
        CastMethodSyntax::InOut => Ok(CastMethod::ThroughText),
        CastMethodSyntax::WithoutFunction => {
            let kind = |ty: SqlType| match ty.scalar {
                _ if ty.is_array => Some("array"),
                Scalar::Row(_) => Some("composite"),
                Scalar::Enum(_) => Some("enum"),
                _ => None,
            };
            if let Some(kind) = kind(from).or_else(|| kind(to)) {
                return Err(wrong(&format!("{kind} data types are not binary-compatible")));
            }
            if from == to {
                return Err(wrong("source data type and target data type are the same"));
            }
            if from.arrow() != to.arrow() {
                return Err(wrong("source and target data types are not physically compatible"));
            }
            Ok(CastMethod::Relabel)
        }
        CastMethodSyntax::Function(name) => {
            let function = function(context, name)?;
            check(&function, from, to)?;
            Ok(CastMethod::Function(function.oid))
        }
    }
}

fn function(context: &DdlContext, name: &RoutineName) -> Result<Callee, Report> {
    let Some(arguments) = &name.arguments else {
        let oid = find_routine(context, RoutineWord::Function, name)?.oid;
        return function_of_oid(context, oid)
            .ok_or_else(|| Report::internal("a function went away"));
    };
    let types = arguments
        .iter()
        .map(|ArgumentSyntax { ty, .. }| routine_type(context, ty))
        .collect::<Result<Vec<_>, _>>()?;
    function_of_types(context, &name.name, &types)
}

fn check(function: &Callee, from: SqlType, to: SqlType) -> Result<(), Report> {
    let is_wrong = |at: usize, ty: Scalar| {
        function.types.get(at).is_some_and(|found| *found != RoutineType::Value(ty.into()))
    };
    let fits = |from: &RoutineType, to: &RoutineType| match (from, to) {
        (RoutineType::Value(from), RoutineType::Value(to)) => is_coercible(*from, *to),
        _ => false,
    };
    let is_same = from.oid() == to.oid();
    let (from, to) = (RoutineType::Value(from), RoutineType::Value(to));
    if function.types.is_empty() || function.types.len() > 3 {
        return Err(wrong("cast function must take one to three arguments"));
    }
    if !fits(&from, &function.types[0]) {
        return Err(wrong(
            "argument of cast function must match or be binary-coercible from source data type",
        ));
    }
    if is_wrong(1, Scalar::Int4) {
        return Err(wrong("second argument of cast function must be type integer"));
    }
    if is_wrong(2, Scalar::Bool) {
        return Err(wrong("third argument of cast function must be type boolean"));
    }
    if !fits(&function.result, &to) {
        return Err(wrong(
            "return data type of cast function must match or be binary-coercible to target data \
             type",
        ));
    }
    if function.returns_set {
        return Err(wrong("cast function must not return a set"));
    }
    if is_same && function.types.len() < 2 {
        return Err(wrong("source data type and target data type are the same"));
    }
    Ok(())
}

/// Whether a value of one type is one of the other as it stands.
fn is_coercible(from: SqlType, to: SqlType) -> bool {
    if from == to {
        return true;
    }
    let (settings, parameters) =
        (functions::context::SessionSettings::default(), ParameterTypes::default());
    let cx = ExprContext { settings: &settings, parameters: &parameters };
    let column = datafusion::logical_expr::Expr::Column("t.0".into());
    let cast = functions::resolve::cast(
        &cx,
        functions::typed_expr::TypedExpr::new(column.clone(), from),
        to,
        Context::Implicit,
    );
    cast.is_ok_and(|cast| cast.expr == column)
}
