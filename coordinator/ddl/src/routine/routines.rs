//! CREATE, ALTER, DROP and COMMENT ON functions and procedures.

use std::sync::Arc;

use binder::definitions::to_store;
use binder::expr::type_name::named_type;
use catalog::objects::Comment;
use catalog::objects::routines::{
    ArgumentMode, Routine, RoutineArgument, RoutineKind, RoutineType, Volatility,
};
use catalog::state::changes::Change;
use common::definitions::Stored;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::Scalar;
use executor::prepared::Prepared;
use executor::result::StatementResult;
use executor::session::SessionState;
use schema::privileges::check_routine;
use schema::settings::split_identifiers;
use syntax::ast::{Expr, ObjectName, TypeName, visit};
use syntax::statement::operator_and_cast::{CastStatement, OperatorStatement};
use syntax::statement::routine::{
    ArgumentSyntax, ArgumentWord, CreateRoutine, ReturnsSyntax, RoutineChange, RoutineName,
    RoutineOption, RoutineStatement, RoutineWord,
};
use syntax::statement::setting::SettingChange;

use crate::change::consequences::Consequences;
use crate::change::ids::Ids;
use crate::change::proposal::{ATTEMPTS_MAX, propose, too_many_attempts};
use crate::change::temporary_schema::prepare_temporary_schema;
use crate::change::transaction::end_alone;
use crate::expression::stored_expression::with_oids;
use crate::lookup::built_in_objects;
use crate::lookup::context::DdlContext;
use crate::lookup::descriptions::routine_signature;
use crate::lookup::signatures::{find_routine, routine_type};
use crate::permissions::privileges::must_own;
use crate::permissions::statement_checks;
use crate::routine::callers::without_callers;
use crate::routine::{aggregates, casts, operators, parameters, standard_body};

/// Runs one of these.
pub(crate) async fn execute(
    session: &mut SessionState,
    prepared: &Prepared,
    statement: &RoutineStatement,
) -> Result<StatementResult, Report> {
    let tag = tag(statement)?;
    if session.modes().read_only {
        return Err(executor::read_only::refused(&tag));
    }
    statement_checks::of_routine(session, statement)?;
    let is_alone = session.open_block(true);
    let consequences = Consequences::begin(session);
    let done = match Box::pin(execute_open(session, prepared, statement, tag)).await {
        Ok(done) => {
            Box::pin(consequences.carry_out(session, cascades(statement))).await.map(|()| done)
        }
        failed => failed,
    };
    end_alone(session, is_alone, done).await
}

fn cascades(statement: &RoutineStatement) -> bool {
    match statement {
        RoutineStatement::Drop { cascade, .. } => *cascade,
        RoutineStatement::Operator(it) => {
            matches!(**it, OperatorStatement::Drop { cascade: true, .. })
        }
        _ => false,
    }
}

async fn execute_open(
    session: &mut SessionState,
    prepared: &Prepared,
    statement: &RoutineStatement,
    tag: String,
) -> Result<StatementResult, Report> {
    session.begin_schema_changes().await?;
    let is_temporary = match statement {
        RoutineStatement::Create(create) => {
            prepare_temporary_schema(session, &create.name, false).await?
        }
        RoutineStatement::CreateAggregate(create) => {
            prepare_temporary_schema(session, &create.name, false).await?
        }
        _ => false,
    };
    for _ in 0..ATTEMPTS_MAX {
        let context = DdlContext::of(session);
        let changes = match statement {
            RoutineStatement::Create(create) => {
                let options = with_current_values(session, &create.options)?;
                let routine = definition(
                    &context,
                    &CreateRoutine { options, ..CreateRoutine::clone(create) },
                )?;
                let name = (&create.name, is_temporary);
                vec![put(session, prepared, &context, name, routine, create.or_replace).await?]
            }
            RoutineStatement::CreateAggregate(create) => {
                for name in &create.unknown {
                    session.notices.push(Report::new(
                        SqlState::WARNING,
                        format!("aggregate attribute \"{name}\" not recognized"),
                    ));
                }
                let routine = aggregates::definition(&context, create)?;
                let name = (&create.name, is_temporary);
                vec![put(session, prepared, &context, name, routine, create.or_replace).await?]
            }
            RoutineStatement::Drop { kind, if_exists, routines, cascade } => {
                dropped(session, &context, (*kind, routines), *if_exists, *cascade)?
            }
            RoutineStatement::Alter { kind, routine, change } => {
                let found = find_routine(&context, *kind, routine)?;
                altered(session, &context, &found, change)?
            }
            RoutineStatement::Comment { kind, routine, text } => {
                vec![comment_change(&context, *kind, routine, text.as_deref())?]
            }
            RoutineStatement::Operator(operator) => {
                operators::changes(session, &context, operator).await?
            }
            RoutineStatement::Cast(cast) => casts::changes(session, &context, cast).await?,
            RoutineStatement::Do { .. } | RoutineStatement::Call(_) => Vec::new(),
        };
        if changes.is_empty()
            || propose(session, context.state.version(), &changes).await?.is_some()
        {
            if let (RoutineStatement::Create(create), [Change::PutRoutine(new)]) =
                (statement, changes.as_slice())
                && create.has_standard_body
            {
                standard_body::record(session, new).await?;
            }
            return Ok(StatementResult::Command(tag));
        }
    }
    Err(too_many_attempts())
}

fn comment_change(
    context: &DdlContext,
    kind: RoutineWord,
    routine: &RoutineName,
    text: Option<&str>,
) -> Result<Change, Report> {
    let own = |error| built_in_objects::routine(context, routine).map(|(oid, _)| oid).ok_or(error);
    let object = find_routine(context, kind, routine).map(|found| found.oid).or_else(own)?;
    Ok(match text {
        None | Some("") => Change::DropComment(object, 0),
        Some(text) => Change::PutComment(Comment { object, attnum: 0, text: text.to_owned() }),
    })
}

/// The command tag of a statement.
pub(crate) fn tag(statement: &RoutineStatement) -> Result<String, Report> {
    Ok(match statement {
        RoutineStatement::Create(create) => format!("CREATE {}", kind_of(create).keyword()),
        RoutineStatement::CreateAggregate(_) => "CREATE AGGREGATE".to_owned(),
        RoutineStatement::Drop { kind, .. } => format!("DROP {}", kind.keyword()),
        RoutineStatement::Alter { kind, .. } => format!("ALTER {}", kind.keyword()),
        RoutineStatement::Comment { .. } => "COMMENT".to_owned(),
        RoutineStatement::Operator(operator) => match operator.as_ref() {
            OperatorStatement::Create(_) => "CREATE OPERATOR".to_owned(),
            OperatorStatement::Drop { .. } => "DROP OPERATOR".to_owned(),
            OperatorStatement::Alter { .. } => "ALTER OPERATOR".to_owned(),
            OperatorStatement::Comment { .. } => "COMMENT".to_owned(),
        },
        RoutineStatement::Cast(cast) => match cast.as_ref() {
            CastStatement::Create { .. } => "CREATE CAST".to_owned(),
            CastStatement::Drop { .. } => "DROP CAST".to_owned(),
            CastStatement::Comment { .. } => "COMMENT".to_owned(),
        },
        RoutineStatement::Do { .. } | RoutineStatement::Call(_) => {
            return Err(Report::internal("no schema change"));
        }
    })
}

/// What drops routines.
fn dropped(
    session: &mut SessionState,
    context: &DdlContext,
    (kind, routines): (RoutineWord, &[RoutineName]),
    if_exists: bool,
    cascade: bool,
) -> Result<Vec<Change>, Report> {
    let mut changes = Vec::new();
    for routine in routines {
        match find_routine(context, kind, routine) {
            Ok(found) => {
                changes.extend(without_callers(session, context, &found, cascade)?);
                changes.push(Change::DropRoutine(found.oid));
            }
            Err(error) if if_exists && error.sqlstate == SqlState::UNDEFINED_FUNCTION => {
                session.notices.push(skipping(kind, routine));
            }
            Err(error) => {
                return Err(built_in_objects::routine(context, routine)
                    .map_or(error, |(_, shown)| built_in_objects::required(&shown)));
            }
        }
    }
    Ok(changes)
}

/// What IF EXISTS says of a routine that is not there: its types as they are written, those of the
/// standard with their schema.
fn skipping(kind: RoutineWord, routine: &RoutineName) -> Report {
    let types: Vec<String> =
        routine.arguments.iter().flatten().map(|argument| argument.ty.dotted()).collect();
    let message = format!(
        "{} {}({}) does not exist, skipping",
        kind.keyword().to_lowercase(),
        routine.name,
        types.join(",")
    );
    Report::new(SqlState::SUCCESSFUL_COMPLETION, message)
}

fn kind_of(create: &CreateRoutine) -> RoutineWord {
    if create.is_procedure { RoutineWord::Procedure } else { RoutineWord::Function }
}

/// Stores a routine under a new name, or replaces an existing one where that is allowed.
async fn put(
    session: &mut SessionState,
    prepared: &Prepared,
    context: &DdlContext,
    (name, is_temporary): (&ObjectName, bool),
    mut routine: Routine,
    or_replace: bool,
) -> Result<Change, Report> {
    let (schema, name) = context.new_name(name, is_temporary)?;
    (routine.schema, routine.name) = (schema.oid, name);
    let before = context
        .state
        .routines_named(routine.schema, &routine.name)
        .find(|known| known.takes_the_same(&routine));
    routine.oid = match before {
        Some(known) if !or_replace => {
            let message =
                format!("function \"{}\" already exists with same argument types", known.name);
            return Err(Report::new(SqlState::DUPLICATE_FUNCTION, message));
        }
        Some(known) => {
            must_own(&context.state, session.role(), known.oid, "function", &known.name)?;
            if !known.is_declared_as(&known.result, &routine.result)
                || known.returns_set != routine.returns_set
            {
                return Err(Report::new(
                    SqlState::INVALID_FUNCTION_DEFINITION,
                    "cannot change return type of existing function",
                )
                .with_hint(format!("Use DROP FUNCTION {} first.", routine_signature(known))));
            }
            let inputs = |routine: &Routine| {
                let is_input = |argument: &&RoutineArgument| {
                    !matches!(argument.mode, ArgumentMode::Out | ArgumentMode::Table)
                };
                routine
                    .arguments
                    .iter()
                    .filter(is_input)
                    .map(|argument| argument.name.clone())
                    .collect::<Vec<_>>()
            };
            let renamed = inputs(known)
                .into_iter()
                .zip(inputs(&routine))
                .find(|(old, new)| old.is_some() && old != new);
            if let Some((Some(old), _)) = renamed {
                let message = format!("cannot change name of input parameter \"{old}\"");
                return Err(Report::new(SqlState::INVALID_FUNCTION_DEFINITION, message)
                    .with_hint(format!("Use DROP FUNCTION {} first.", routine_signature(known))));
            }
            if known.kind != routine.kind {
                let message = "cannot change routine kind";
                return Err(Report::new(SqlState::WRONG_OBJECT_TYPE, message));
            }
            known.oid
        }
        None => Ids::take(session, 1).await?.oid()?,
    };
    for step in routine
        .aggregate
        .iter()
        .flat_map(|aggregate| std::iter::once(&aggregate.transition).chain(&aggregate.last))
    {
        check_routine(&context.state, session.role(), step.oid)?;
    }
    if routine.aggregate.is_none() && session.settings.show("check_function_bodies")? == "on" {
        let source = prepared.statement.source();
        Arc::clone(&session.hosts.routines)
            .validate(session, routine.clone())
            .map_err(|error| schema::names::in_statement(error, &routine.body, source))?;
    }
    Ok(Change::PutRoutine(Box::new(routine)))
}

/// What CREATE says, without name and oid.
fn definition(context: &DdlContext, create: &CreateRoutine) -> Result<Routine, Report> {
    let wrong = |message: &str| Err(Report::new(SqlState::INVALID_FUNCTION_DEFINITION, message));
    let mut arguments = create
        .arguments
        .iter()
        .map(|argument| self::argument(context, argument))
        .collect::<Result<Vec<_>, _>>()?;
    let (mut result, mut result_domain, mut returns_set) = (None, None, false);
    match &create.returns {
        Some(ReturnsSyntax::Table(columns)) => {
            returns_set = true;
            for column in columns {
                arguments.push(RoutineArgument {
                    mode: ArgumentMode::Table,
                    ..argument(context, column)?
                });
            }
        }
        Some(ReturnsSyntax::Type { ty, is_set }) => {
            returns_set = *is_set;
            result = Some(routine_type(context, ty)?);
            result_domain = domain_of(context, ty);
        }
        None => {}
    }
    let result = result_type(result, &arguments, create.is_procedure)?;
    parameters::check(&arguments, &result)?;
    let mut routine = Routine {
        oid: Oid(0),
        schema: Oid(0),
        name: String::new(),
        kind: if create.is_procedure { RoutineKind::Procedure } else { RoutineKind::Function },
        arguments,
        result,
        returns_set,
        language: String::new(),
        body: String::new(),
        volatility: Volatility::Volatile,
        is_strict: false,
        options: Vec::new(),
        result_domain,
        aggregate: None,
        knows_refcursor: true,
        resolved: Vec::new(),
    };
    apply(&mut routine, &create.options);
    if create.has_standard_body {
        routine.body = standard_body::qualified(&routine.body, context);
    }
    if !create.options.iter().any(|option| matches!(option, RoutineOption::Body(_))) {
        return wrong("no function body specified");
    }
    match routine.language.as_str() {
        "sql" | "plpgsql" => Ok(routine),

        "" => wrong("no language specified"),
        "c" | "internal" => Err(Report::unsupported(format!("LANGUAGE {}", routine.language))),
        other => Err(Report::new(
            SqlState::UNDEFINED_OBJECT,
            format!("language \"{other}\" does not exist"),
        )),
    }
}

/// The result type of a routine: the declared one, which must agree with the OUT parameters, or the
/// one that they imply.
fn result_type(
    result: Option<RoutineType>,
    arguments: &[RoutineArgument],
    is_procedure: bool,
) -> Result<RoutineType, Report> {
    let wrong = |message: &str| Err(Report::new(SqlState::INVALID_FUNCTION_DEFINITION, message));
    let outputs: Vec<&RoutineType> =
        arguments.iter().filter(|a| a.mode.is_output()).map(|a| &a.ty).collect();
    let of_outputs = match outputs.as_slice() {
        [] => None,
        [only] if !is_procedure => Some(RoutineType::clone(only)),
        _ => Some(RoutineType::Value(Scalar::Record.into())),
    };
    let result = match (result, of_outputs) {
        (None, Some(outputs)) => outputs,
        (None, None) if is_procedure => RoutineType::Value(Scalar::Void.into()),
        (None, None) => return wrong("function result type must be specified"),
        (Some(result), Some(outputs)) if result != outputs => {
            return wrong("function result type must match type of OUT parameters");
        }
        (Some(result), _) => result,
    };
    Ok(result)
}

/// The options with the session's value in place of each FROM CURRENT.
fn with_current_values(
    session: &SessionState,
    options: &[RoutineOption],
) -> Result<Vec<RoutineOption>, Report> {
    let resolved = |option: &RoutineOption| {
        let RoutineOption::Current(name) = option else { return Ok(option.clone()) };
        let value = session.settings.show(name)?;
        let values = match name.as_str() {
            "search_path" => split_identifiers(&value).filter(|names| !names.is_empty()),
            _ => Some(vec![value]),
        };
        let values = values.unwrap_or_else(|| vec![String::new()]);
        Ok(RoutineOption::Other(SettingChange::Set { name: name.clone(), values }.clause()))
    };
    options.iter().map(resolved).collect()
}

fn apply(routine: &mut Routine, options: &[RoutineOption]) {
    for option in options {
        match option {
            RoutineOption::Language(language) => routine.language.clone_from(language),
            RoutineOption::Body(body) => routine.body.clone_from(body),
            RoutineOption::Volatility(letter) => {
                routine.volatility = match letter {
                    'i' => Volatility::Immutable,
                    's' => Volatility::Stable,
                    _ => Volatility::Volatile,
                }
            }
            RoutineOption::Strict(strict) => routine.is_strict = *strict,
            // `with_current_values` has replaced it.
            RoutineOption::Current(_) => {}
            RoutineOption::Other(text) if text.is_empty() => {}
            RoutineOption::Other(text) if text == "SECURITY INVOKER" => {
                routine.options.retain(|known| !known.starts_with("SECURITY "))
            }
            RoutineOption::Other(text) if text == "RESET all" => {
                routine.options.retain(|known| !known.starts_with("SET "))
            }
            RoutineOption::Other(text) => {
                // One of each kind, and one for each setting.
                let mut words = text.split(' ');
                let said =
                    match (words.next().unwrap_or_default(), words.next().unwrap_or_default()) {
                        ("SET" | "RESET", setting) => format!("SET {setting} TO "),
                        (word, _) => word.to_owned(),
                    };
                routine
                    .options
                    .retain(|known| !known.to_lowercase().starts_with(&said.to_lowercase()));
                routine
                    .options
                    .extend(Some(text.clone()).filter(|text| !text.starts_with("RESET ")));
            }
        }
    }
}

pub(super) fn argument(
    context: &DdlContext,
    argument: &ArgumentSyntax,
) -> Result<RoutineArgument, Report> {
    let ty = routine_type(context, &argument.ty)?;
    Ok(RoutineArgument {
        name: argument.name.clone(),
        mode: match argument.mode {
            ArgumentWord::In => ArgumentMode::In,
            ArgumentWord::Out => ArgumentMode::Out,
            ArgumentWord::InOut => ArgumentMode::InOut,
            ArgumentWord::Variadic => ArgumentMode::Variadic,
        },
        default: argument
            .default
            .as_ref()
            .map(|default| stored_default(default, &ty, context))
            .transpose()?,
        ty,
        domain: domain_of(context, &argument.ty),
    })
}

/// An argument's default as the catalog keeps it.
fn stored_default(
    default: &Expr,
    ty: &RoutineType,
    context: &DdlContext,
) -> Result<Stored, Report> {
    if visit::has_query(default) {
        return Err(Report::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "cannot use subquery in DEFAULT expression",
        ));
    }
    let ty = if let RoutineType::Value(ty) = ty { Some(*ty) } else { None };
    to_store(&with_oids(default, context)?, &[], ty, &context.settings)
}

fn domain_of(context: &DdlContext, ty: &TypeName) -> Option<Oid> {
    named_type(ty, &context.settings).ok()?.domain_oid()
}

fn altered(
    session: &SessionState,
    context: &DdlContext,
    routine: &Routine,
    change: &RoutineChange,
) -> Result<Vec<Change>, Report> {
    let mut new = routine.clone();
    match change {
        RoutineChange::Rename(name) => new.name = name.name.clone(),
        RoutineChange::SetSchema(schema) => {
            let name = schema.name.clone();
            let missing = || {
                Report::new(
                    SqlState::INVALID_SCHEMA_NAME,
                    format!("schema \"{name}\" does not exist"),
                )
            };
            new.schema = context.state.schema_named(&name).ok_or_else(missing)?.oid;
        }
        RoutineChange::Options(options) => apply(&mut new, &with_current_values(session, options)?),
    }
    let is_taken = |known: &Arc<Routine>| known.oid != new.oid && known.takes_the_same(&new);
    if context.state.routines_named(new.schema, &new.name).any(is_taken) {
        let schema =
            context.state.schema(new.schema).map(|schema| schema.name.clone()).unwrap_or_default();
        let message =
            format!("function {} already exists in schema \"{schema}\"", routine_signature(&new));
        return Err(Report::new(SqlState::DUPLICATE_FUNCTION, message));
    }
    Ok(vec![Change::PutRoutine(Box::new(new))])
}
