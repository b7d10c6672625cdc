//! Functions and procedures, run for given arguments.

use std::borrow::Cow;
use std::collections::HashMap;
use std::future::Future;
use std::sync::Arc;

use catalog::objects::routines::{Routine, RoutineArgument, RoutineKind, RoutineType};
use common::composites::version_of;
use common::datum::Datum;
use common::error::{ErrorKind, Report};
use common::ids::{CatalogVersion, Oid};
use common::sqlstate::SqlState;
use common::tasks::stack;
use common::types::{Scalar, SqlType};
use compiler::bound::{BoundCall, OutputColumn};
use executor::cursors::pinned::PinnedSnapshot;
use executor::prepared::Prepared;
use executor::result::{Rows, RowsTag, StatementResult};
use executor::routine_calls::expression::{Expression, calls_share_snapshot};
use executor::session::SessionState;
use executor::session::call_frame::CallFrame;
use executor::transaction_control::end_implicit;
use executor::transcoder::Transcoder;
use functions::context::SessionSettings;
use functions::routines::{Invocation, as_call, set};
use futures::future::BoxFuture;
use plpgsql::tree::{Fragment, VariableId};
use plpgsql::{Returns, Signature};
use schema::privileges::check_routine;
use schema::routine_signatures::{self, inputs};
use syntax::parse::{ResolvedStatement, parse_statements};
use types::value::text_output::to_text;

use crate::aggregates::Aggregation;
use crate::conversion::is_assignable;
use crate::domains::{DomainValue, take_all};
use crate::evaluate::{Outcome, add_context, drain};
use crate::instance::Instance;
use crate::interpreter::Interpreter;
use crate::names::VariableNames;
use crate::programs::{PROGRAMS_MAX, Programs};
use crate::returned::row_value;
use crate::slots::{Shape, Slot};

/// A function that can be run for arguments of some types.
pub(crate) struct Ready {
    routine: Arc<Routine>,
    /// The catalog that its variables' types are of.
    version: (CatalogVersion, u64),
    invocation: Invocation,
    instance: Arc<Instance>,
    /// The statements of a function in SQL.
    statements: Option<Vec<Fragment>>,
    aggregation: Option<Aggregation>,
    argument_domains: Vec<DomainValue>,
    result_domains: Vec<DomainValue>,
}

impl Ready {
    /// The answer with its values as their domains have them.
    fn checked(&self, answer: Datum, settings: &SessionSettings) -> Result<Datum, Report> {
        match answer {
            answer if self.result_domains.is_empty() => Ok(answer),
            Datum::Array(rows) if self.routine.returns_set => Ok(set(rows
                .iter()
                .map(|row| self.checked_value(row.clone(), settings))
                .collect::<Result<_, _>>()?)),
            answer => self.checked_value(answer, settings),
        }
    }

    fn checked_value(&self, value: Datum, settings: &SessionSettings) -> Result<Datum, Report> {
        let is_row =
            self.routine.kind == RoutineKind::Procedure || self.routine.outputs().nth(1).is_some();
        let checked = if is_row {
            Slot::row(self.invocation.result, &value).and_then(|mut row| {
                if let Slot::Row(_, Some(columns)) = &mut row {
                    take_all(columns, &self.result_domains, settings)?;
                }
                row.whole()
            })
        } else {
            let mut values = [value];
            take_all(&mut values, &self.result_domains, settings)
                .map(|()| values.into_iter().next().unwrap_or(Datum::Null))
        };
        checked.map_err(|mut error| {
            let context = match &self.statements {
                None => format!(
                    "PL/pgSQL function {} while casting return value to function's return type",
                    self.instance.name
                ),
                Some(statements) => {
                    format!("SQL function \"{}\" statement {}", self.routine.name, statements.len())
                }
            };
            add_context(&mut error, &context);
            error
        })
    }
}

/// A call as one level of a recursion.
pub(super) fn on_stack<'a, T: 'a>(
    running: impl Future<Output = T> + Send + 'a,
) -> BoxFuture<'a, T> {
    Box::pin(stack::Guarded::new(running))
}

/// Runs a function: its value, or the rows of its set as an array.
pub(crate) fn run<'a>(
    programs: &'a Programs,
    session: &'a mut SessionState,
    invocation: &'a Invocation,
    arguments: Vec<Datum>,
) -> BoxFuture<'a, Result<Datum, Report>> {
    on_stack(run_here(programs, session, invocation, arguments))
}

async fn run_here(
    programs: &Programs,
    session: &mut SessionState,
    invocation: &Invocation,
    arguments: Vec<Datum>,
) -> Result<Datum, Report> {
    // What a function does belongs to the transaction of who calls it.
    session.open_block(true);
    run_ready(programs, session, invocation, arguments, false).await
}

async fn run_ready(
    programs: &Programs,
    session: &mut SessionState,
    invocation: &Invocation,
    arguments: Vec<Datum>,
    is_outermost: bool,
) -> Result<Datum, Report> {
    let (state, oid) = (session.state(), invocation.oid);
    // Binding has looked at the functions that a statement names, and not at those of casts,
    // domains, defaults and the like.
    if !session.calls.steps.contains(&oid) {
        check_routine(&state, session.role(), oid)?;
    }
    let routine = state.routine(oid).cloned();
    let aggregate = routine.as_ref().and_then(|routine| routine.aggregate.as_ref());
    let steps: Vec<Oid> = aggregate
        .iter()
        .flat_map(|a| std::iter::once(&a.transition).chain(&a.last))
        .map(|step| step.oid)
        .collect();
    steps.iter().try_for_each(|step| check_routine(&state, state.owner(oid), *step))?;
    let mut frame = CallFrame::new(session)?;
    frame.calls.steps = steps;
    // What it has taken on would not outlast the transaction.
    let has_entered = routine.map_or(Ok(false), |routine| frame.enter(&routine))?;
    run_entered(programs, &mut frame, invocation, arguments, is_outermost && !has_entered).await
}

async fn run_entered(
    programs: &Programs,
    session: &mut SessionState,
    invocation: &Invocation,
    mut arguments: Vec<Datum>,
    is_outermost: bool,
) -> Result<Datum, Report> {
    let ready = ready(programs, session, invocation)?;
    let has_domains = !ready.argument_domains.is_empty() || !ready.result_domains.is_empty();
    let settings = has_domains.then(|| session.expression_settings());
    if let Some(settings) = &settings {
        take_all(&mut arguments, &ready.argument_domains, settings)?;
    }
    let answer = match &ready.aggregation {
        Some(aggregation) => Box::pin(aggregation.run(session, arguments)).await?,
        None => run_body(session, &ready, arguments, invocation.result, is_outermost).await?,
    };
    match &settings {
        Some(settings) => ready.checked(answer, settings),
        None => Ok(answer),
    }
}

/// The calls that share a [`Ready`] may each list other columns for a `result` of type record.
async fn run_body(
    session: &mut SessionState,
    ready: &Ready,
    arguments: Vec<Datum>,
    result: SqlType,
    is_outermost: bool,
) -> Result<Datum, Report> {
    let given = given(ready, arguments)?;
    let mut interpreter =
        Interpreter::new(session, Arc::clone(&ready.instance), given, is_outermost);
    interpreter.result = result;
    interpreter.outputs = outputs(&ready.routine);
    interpreter.is_sql = ready.statements.is_some();
    match &ready.statements {
        Some(statements) => Box::pin(interpreter.sql_function(&ready.routine, statements)).await,
        None => {
            interpreter.run().await?;
            interpreter.finished(&ready.routine)
        }
    }
}

/// The variables of a routine's output arguments.
fn outputs(routine: &Routine) -> Vec<VariableId> {
    let all = routine.arguments.iter().enumerate();
    all.filter(|(_, argument)| argument.mode.is_output())
        .map(|(at, _)| VariableId(at + 1))
        .collect()
}

/// The values of all arguments, those that the caller does not give being NULL.
fn given(ready: &Ready, arguments: Vec<Datum>) -> Result<Vec<Slot>, Report> {
    let shapes = ready.instance.declared[1..=ready.routine.arguments.len()]
        .iter()
        .map(|declared| declared.shape);
    let mut slots: Vec<Slot> = shapes.map(Slot::empty).collect();
    let all = inputs(&ready.routine).zip(arguments).zip(&ready.invocation.types);
    // CALL has a value for an OUT argument too, which the procedure must not see.
    for (((at, _), value), ty) in all.filter(|(((_, it), _), _)| it.mode.is_input()) {
        slots[at] = match Shape::of(*ty) {
            Shape::Row(_) => Slot::row(*ty, &value)?,
            Shape::Value(ty) => Slot::Value(ty, value),
        };
    }
    Ok(slots)
}

fn ready(
    programs: &Programs,
    session: &mut SessionState,
    invocation: &Invocation,
) -> Result<Arc<Ready>, Report> {
    let (view, oid) = (session.view(), invocation.oid);
    let version = (view.state().version(), view.number());
    let known = programs.functions.lock().get(&oid).and_then(|all| {
        all.iter()
            .find(|ready| {
                ready.version == version
                    && ready.invocation == *invocation
                    && are_alike(&ready.invocation.types, &invocation.types)
            })
            .map(Arc::clone)
    });
    if let Some(known) = known {
        return Ok(known);
    }
    let missing = || {
        Report::new(SqlState::UNDEFINED_FUNCTION, format!("function with OID {oid} does not exist"))
    };
    let routine = Arc::clone(view.state().routine(oid).ok_or_else(missing)?);
    let ready = Arc::new(match &routine.aggregate {
        Some(aggregate) => {
            let aggregation = Aggregation::new(session, &routine, aggregate, invocation)?;
            let (result, settings) =
                (std::iter::once(&routine.result), session.expression_settings());
            Ready {
                routine: Arc::clone(&routine),
                version,
                invocation: invocation.clone(),
                instance: Arc::clone(&aggregation.instance),
                statements: None,
                aggregation: Some(aggregation),
                argument_domains: Vec::new(),
                result_domains: DomainValue::among(result, &settings)?,
            }
        }
        None => prepare(session, Arc::clone(&routine), version, invocation)?,
    });
    let mut functions = programs.functions.lock();
    if functions.len() >= PROGRAMS_MAX {
        functions.clear();
    }
    let all = functions.entry(oid).or_default();
    all.retain(|old| old.version == version);
    all.push(Arc::clone(&ready));
    Ok(ready)
}

/// Whether equal types are of the same domains, and the rows in them, at any depth, have the same
/// columns: those without a name need not.
fn are_alike(these: &[SqlType], those: &[SqlType]) -> bool {
    these.iter().zip(those).all(|(this, that)| version_of(*this) == version_of(*that))
}

fn prepare(
    session: &SessionState,
    routine: Arc<Routine>,
    version: (CatalogVersion, u64),
    invocation: &Invocation,
) -> Result<Ready, Report> {
    let (types, result) = (&invocation.types, invocation.result);
    let names = argument_names(&routine);
    let returns = if routine.kind == RoutineKind::Procedure {
        Returns::Procedure
    } else if routine.outputs().next().is_some() {
        Returns::Columns
    } else if result.scalar == Scalar::Void {
        Returns::Void
    } else {
        Returns::Value
    };
    let signature = Signature {
        name: &routine.name,
        arguments: &names,
        others: &[],
        returns,
        returns_set: routine.returns_set,
    };
    let (program, statements) = match routine.language.as_str() {
        "sql" => {
            let texts = parse_statements(&routine.body)?
                .iter()
                .map(|statement| statement.text().to_owned())
                .collect::<Vec<_>>();
            let (program, statements) = plpgsql::sql_body(texts, &signature, numbered(&routine))?;
            (program, Some(statements))
        }
        _ => (plpgsql::parse(&routine.body, &signature)?, None),
    };
    let mut given_types =
        inputs(&routine).map(|(at, _)| at).zip(types).collect::<HashMap<usize, &SqlType>>();
    let mut output_types =
        match result.row_definition().filter(|_| routine.outputs().nth(1).is_some()) {
            Some(row) => row.attributes.iter().map(|column| column.ty).collect(),
            None => vec![result],
        }
        .into_iter();
    let shape = |(at, argument): (usize, &RoutineArgument)| {
        let of_output = argument.mode.is_output().then(|| output_types.next()).flatten();
        match (given_types.remove(&at), &argument.ty) {
            (Some(ty), _) | (None, RoutineType::Value(ty)) => Shape::of(*ty),
            (None, RoutineType::Pseudo(_)) => Shape::of(of_output.unwrap_or(result)),
        }
    };
    let shapes: Vec<Shape> = routine.arguments.iter().enumerate().map(shape).collect();
    let shown: Vec<String> = types.iter().map(|ty| ty.plain_name()).collect();
    let name = format!("{}({})", routine.name, shown.join(","));
    let mut instance = Instance::new(session, name, program, &shapes)?;
    instance.resolved = resolved_statements(&routine);
    let settings = session.expression_settings();
    let argument_domains =
        DomainValue::among(inputs(&routine).map(|(_, argument)| &argument.ty), &settings)?;
    let of_outputs: Vec<&RoutineType> = routine.outputs().map(|argument| &argument.ty).collect();
    let of_result = if of_outputs.is_empty() { vec![&routine.result] } else { of_outputs };
    let result_domains = DomainValue::among(of_result.into_iter(), &settings)?;
    Ok(Ready {
        routine,
        version,
        invocation: invocation.clone(),
        instance: Arc::new(instance.collated(invocation.collation)),
        statements,
        aggregation: None,
        argument_domains,
        result_domains,
    })
}

/// Returns the names by which a body knows the arguments. A body in SQL knows only the inputs.
fn argument_names(routine: &Routine) -> Vec<Option<String>> {
    let is_known = |it: &RoutineArgument| it.mode.is_input() || routine.language != "sql";
    routine.arguments.iter().map(|it| it.name.clone().filter(|_| is_known(it))).collect()
}

/// Returns the positions of the arguments that `$1` and the like name in SQL. Only a stored tree
/// also numbers the OUT arguments of a procedure.
fn numbered(routine: &Routine) -> impl Iterator<Item = usize> {
    let is_tree = !routine.resolved.is_empty();
    inputs(routine).filter(move |(_, it)| is_tree || it.mode.is_input()).map(|(at, _)| at)
}

/// The statements of a body in RETURN or BEGIN ATOMIC form; none for any other.
fn resolved_statements(routine: &Routine) -> Vec<Arc<ResolvedStatement>> {
    let statements = routine
        .resolved
        .iter()
        .map(|tree| ResolvedStatement { tree: tree.clone(), is_first_row_only: false });
    statements.map(Arc::new).collect()
}

/// Whether a routine can be run at all: its syntax, and for SQL its statements too.
pub(crate) fn check(session: &mut SessionState, routine: Routine) -> Result<(), Report> {
    let types = inputs(&routine).map(|(_, argument)| match &argument.ty {
        RoutineType::Value(ty) => Some(*ty),
        RoutineType::Pseudo(_) => None,
    });
    let Some(types) = types.collect::<Option<Vec<SqlType>>>() else { return Ok(()) };
    let (RoutineType::Value(result), _) = routine_signatures::result(&routine) else {
        return Ok(());
    };
    // What its names mean is a matter of its own settings.
    let mut frame = CallFrame::new(session)?;
    frame.enter(&routine)?;
    let invocation = Invocation { oid: routine.oid, types, result, collation: None, parts: None };
    let ready = prepare(&frame, Arc::new(routine), (CatalogVersion(0), 0), &invocation)?;
    if ready.statements.is_some() { check_sql(&frame, &ready) } else { Ok(()) }
}

/// Whether the error is that no function of this name exists, in whichever schema.
fn is_missing_call_of(error: &Report, function: &str) -> bool {
    let Some(ErrorKind::UndefinedFunction { name }) = error.kind.as_deref() else { return false };
    name.strip_suffix(function).is_some_and(|schema| schema.is_empty() || schema.ends_with('.'))
}

/// Binds the statements of a function in SQL; the last one gives the result.
fn check_sql(session: &SessionState, ready: &Ready) -> Result<(), Report> {
    let slots: Vec<Slot> =
        ready.instance.declared.iter().map(|declared| Slot::empty(declared.shape)).collect();
    let mut columns: Option<Arc<[OutputColumn]>> = Some(Arc::from([]));
    for (statement, fragment) in
        parse_statements(&ready.routine.body)?.iter().zip(ready.statements.iter().flatten())
    {
        let names = VariableNames::new(&fragment.scope, &ready.instance, &slots);
        match session.prepare(&statement.with_names(Arc::new(names)), Vec::new()) {
            Ok(prepared) => columns = Some(Arc::clone(prepared.columns())),
            // It may call itself, and is not there yet.
            Err(error) if is_missing_call_of(&error, &ready.routine.name) => {
                return Ok(());
            }
            // A constant that does not fit its column fails only when the statement runs.
            Err(error) if error.sqlstate == SqlState::STRING_DATA_RIGHT_TRUNCATION => {
                columns = None
            }
            Err(error) => return Err(error),
        }
    }
    let Some(columns) = columns else { return Ok(()) };
    let detail = match &*columns {
        _ if ready.invocation.result.scalar == Scalar::Void => return Ok(()),
        [] => "Function's final statement must be SELECT or INSERT/UPDATE/DELETE RETURNING."
            .to_owned(),
        _ if ready.invocation.result.scalar.is_row() => return Ok(()),
        [only]
            if is_assignable(only.ty, ready.invocation.result, &session.expression_settings()) =>
        {
            return Ok(());
        }
        [only] => format!("Actual return type is {}.", only.ty.plain_name()),
        _ => "Final statement must return exactly one column.".to_owned(),
    };
    let message = format!(
        "return type mismatch in function declared to return {}",
        ready.invocation.result.plain_name()
    );
    let mut error = Report::new(SqlState::INVALID_FUNCTION_DEFINITION, message).with_detail(detail);
    add_context(&mut error, &format!("SQL function \"{}\"", ready.routine.name));
    Err(error)
}

impl Interpreter<'_> {
    /// What a function in PL/pgSQL has returned.
    fn finished(&mut self, routine: &Routine) -> Result<Datum, Report> {
        if routine.returns_set {
            return Ok(set(std::mem::take(&mut self.rows)));
        }
        if !self.outputs.is_empty() {
            return self.output_value();
        }
        match self.returned.take() {
            Some(value) => Ok(value),
            None if self.result.scalar == Scalar::Void => Ok(Datum::VOID),
            None => {
                let message = "control reached end of function without RETURN";
                let mut error =
                    Report::new(SqlState::FUNCTION_EXECUTED_NO_RETURN_STATEMENT, message);
                add_context(&mut error, &format!("PL/pgSQL function {}", self.instance.name));
                Err(error)
            }
        }
    }

    /// Runs the statements of a function in SQL: the last one's rows are its result.
    async fn sql_function(
        &mut self,
        routine: &Routine,
        statements: &[Fragment],
    ) -> Result<Datum, Report> {
        let mut last: Option<Outcome> = None;
        for (number, statement) in statements.iter().enumerate() {
            drain(last.take()).await?;
            let is_value = !routine.returns_set && self.result.scalar != Scalar::Void;
            let rows = (is_value && number + 1 == statements.len()).then_some(1);
            let outcome = self.first_rows(statement, &statement.text, rows).await;
            let outcome = outcome.map_err(|mut error| {
                error.context = None;
                add_context(
                    &mut error,
                    &format!("SQL function \"{}\" statement {}", routine.name, number + 1),
                );
                error
            })?;
            last = Some(outcome);
        }
        if self.result.scalar == Scalar::Void {
            drain(last).await?;
            return Ok(Datum::Null);
        }
        let Some((columns, mut rows)) =
            last.and_then(|outcome| Some((outcome.columns, outcome.rows?)))
        else {
            let message = format!(
                "return type mismatch in function declared to return {}",
                self.result.plain_name()
            );
            let detail =
                "Function's final statement must be SELECT or INSERT/UPDATE/DELETE RETURNING.";
            return Err(
                Report::new(SqlState::INVALID_FUNCTION_DEFINITION, message).with_detail(detail)
            );
        };
        let columns: Vec<(String, SqlType)> =
            columns.iter().map(|column| (column.name.clone(), column.ty)).collect();
        let settings = self.session.expression_settings();
        if routine.result == RoutineType::Value(Scalar::Record.into()) {
            check_record(&routine.name, &columns, self.result, &settings)?;
        }
        if !routine.returns_set {
            let Some(row) = rows.next().await? else { return Ok(Datum::Null) };
            return row_value(&columns, row, self.result, &settings, self.session);
        }
        while let Some(row) = rows.next().await? {
            let row = row_value(&columns, row, self.result, &settings, self.session)?;
            self.add_row(row)?;
        }
        Ok(set(std::mem::take(&mut self.rows)))
    }
}

/// The columns of a record that a function returns are those of the column definition list.
fn check_record(
    name: &str,
    columns: &[(String, SqlType)],
    wanted: SqlType,
    settings: &SessionSettings,
) -> Result<(), Report> {
    let Some(wanted) = wanted.row_definition() else { return Ok(()) };
    if let [(_, only)] = columns
        && only.scalar.is_row()
    {
        return Ok(());
    }
    let wanted: Vec<SqlType> = wanted.visible().map(|(_, attribute)| attribute.ty).collect();
    let other = columns
        .iter()
        .zip(&wanted)
        .position(|((_, from), to)| !is_assignable(*from, *to, settings));
    let detail = match (columns.len().cmp(&wanted.len()), other) {
        (_, Some(at)) => {
            let (found, wanted) = (columns[at].1.plain_name(), wanted[at].plain_name());
            format!("Final statement returns {found} instead of {wanted} at column {}.", at + 1)
        }
        (std::cmp::Ordering::Greater, None) => {
            "Final statement returns too many columns.".to_owned()
        }
        (std::cmp::Ordering::Less, None) => "Final statement returns too few columns.".to_owned(),
        (std::cmp::Ordering::Equal, None) => return Ok(()),
    };
    let message = "return type mismatch in function declared to return record";
    let mut error = Report::new(SqlState::INVALID_FUNCTION_DEFINITION, message).with_detail(detail);
    add_context(&mut error, &format!("SQL function \"{name}\" during startup"));
    Err(error)
}

/// CALL.
pub(crate) async fn procedure(
    programs: &Programs,
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    call: &BoundCall,
    parameters: &[Datum],
) -> Result<StatementResult, Report> {
    let called = as_call(&call.call).ok_or_else(|| Report::internal("CALL of something else"))?;
    let is_alone = session.open_block(true);
    let is_passed = std::mem::take(&mut session.calls.passes_transaction);
    let may_end = is_alone || is_passed;
    let result = called_procedure(programs, session, prepared, &called, parameters, may_end).await;
    // The statement may run again.
    session.calls.passes_transaction = is_passed;
    // Output values that the client's encoding lacks fail the call before it commits.
    let result = result.and_then(|row| match Transcoder::of(session) {
        Some(transcoder) if is_alone && !call.columns.is_empty() => {
            let text = to_text(&row, called.invocation.result, session.settings.format());
            transcoder.encode(text.as_bytes(), Scalar::Text.into(), &mut Vec::new())?;
            Ok(row)
        }
        _ => Ok(row),
    });
    let ended = if is_alone { end_implicit(session, result.is_ok()).await } else { Ok(()) };
    let row = result?;
    ended?;
    if call.columns.is_empty() {
        return Ok(StatementResult::Command("CALL".into()));
    }
    let Slot::Row(_, Some(values)) = Slot::row(called.invocation.result, &row)? else {
        return Err(Report::internal("a procedure gave no row"));
    };
    Ok(StatementResult::Rows {
        columns: Arc::clone(prepared.columns()),
        rows: Rows::Values(vec![values]),
        tag: RowsTag::Fixed("CALL".into()),
    })
}

async fn called_procedure(
    programs: &Programs,
    session: &mut SessionState,
    prepared: &Prepared,
    call: &functions::routines::RoutineCall<'_>,
    parameters: &[Datum],
    may_end: bool,
) -> Result<Datum, Report> {
    let types = &prepared.bound.parameters;
    let parameters: Vec<_> = parameters.iter().map(Cow::Borrowed).collect();
    let mut snapshot = None;
    if calls_share_snapshot(&prepared.view, call.args) {
        let taken = Box::pin(PinnedSnapshot::take(session, prepared)).await?;
        Box::pin(taken.apply(session)).await?;
        snapshot = Some(taken);
    }
    let mut arguments = Vec::with_capacity(call.args.len());
    for (expr, ty) in call.args.iter().zip(&call.invocation.types) {
        let settings = session.expression_settings();
        let argument = Expression::new(expr, *ty, types, &settings)?;
        let argument =
            argument.ok_or_else(|| Report::unsupported("an argument of this kind in CALL"))?;
        arguments.push(argument.compute(session, &prepared.view, types, &parameters).await?);
    }
    drop(snapshot);
    run_ready(programs, session, &call.invocation, arguments, may_end).await
}
