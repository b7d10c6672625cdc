//! User-defined aggregates.
//!
//! The compiler collects the input into an array: of the values themselves, or of anonymous rows
//! with one field for each argument. The state and the arguments of one row are the variables of a
//! program without statements, whose two expressions call the transition and the final function.

use std::sync::Arc;

use catalog::objects::routines::{Aggregate, ArgumentMode, Routine, Step};
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::types::{Scalar, SqlType};
use executor::session::SessionState;
use executor::session::window_states::{Position, WindowState};
use functions::resolve::routines::concrete;
use functions::routines::Invocation;
use plpgsql::tree::{Fragment, Target, VariableId};
use plpgsql::{Returns, Signature};
use schema::routine_signatures::called_type;
use syntax::ast::{Call, Expr, ObjectName};
use types::system::object_names;
use types::value::{record_text, text_input};

use crate::instance::Instance;
use crate::interpreter::Interpreter;
use crate::slots::{Shape, Slot};

/// The variable `$1`. Those of the arguments follow it.
const STATE: VariableId = VariableId(1);

/// An aggregate that can be run for arguments of some types.
pub(super) struct Aggregation {
    pub(super) instance: Arc<Instance>,
    state: SqlType,
    result: SqlType,
    /// The type of the input's elements, if they are rows of arguments.
    packed: Option<SqlType>,
    arguments: Vec<SqlType>,
    /// How many of the arguments precede WITHIN GROUP.
    direct: usize,
    initial: Option<String>,
    is_strict: bool,
    transition: Fragment,
    last: Option<Fragment>,
}

impl Aggregation {
    pub(super) fn new(
        session: &SessionState,
        routine: &Routine,
        aggregate: &Aggregate,
        invocation: &Invocation,
    ) -> Result<Self, Report> {
        let element = invocation.types.first().map_or(Scalar::Int4.into(), |rows| rows.element());
        let fields = element.row_definition().filter(|row| row.is_anonymous());
        let parameters: Vec<_> = routine.inputs().map(|input| called_type(&input.ty)).collect();
        let arguments: Vec<SqlType> = match fields {
            _ if parameters.is_empty() => Vec::new(),
            Some(row) => row.visible().map(|(_, attribute)| attribute.ty).collect(),
            None => vec![element],
        };
        let state = concrete(&parameters, &called_type(&aggregate.state), &arguments);
        let state = state.ok_or_else(|| {
            let name = &routine.name;
            Report::unsupported(format!("the aggregate {name} over values of these types"))
        })?;

        // Each call takes the state, and then a range of the arguments.
        let (count, direct) = (arguments.len(), aggregate.kind.direct_arguments());
        let direct = direct.min(count);
        let mut transition = call_of(session, &aggregate.transition, direct..count);
        transition.is_variadic = count == parameters.len()
            && arguments.last().is_some_and(|last| last.is_array)
            && routine.arguments.iter().any(|argument| argument.mode == ArgumentMode::Variadic);
        let of_last = if aggregate.last_takes_arguments { 0..count } else { 0..direct };
        let last = aggregate.last.as_ref().map(|last| call_of(session, last, of_last));

        let names = vec![None; 1 + count];
        let signature = Signature {
            name: &routine.name,
            arguments: &names,
            others: &[],
            returns: Returns::Value,
            returns_set: false,
        };
        let steps = std::iter::once(&aggregate.transition).chain(&aggregate.last);
        let (program, fragments) =
            plpgsql::sql_body(steps.map(|it| it.name.clone()), &signature, 0..=count)?;
        let shapes: Vec<Shape> =
            std::iter::once(&state).chain(&arguments).copied().map(Shape::Value).collect();
        let mut instance = Instance::new(session, routine.name.clone(), program, &shapes)?;
        instance.built = std::iter::once(transition).chain(last).map(Expr::from).collect();
        let mut fragments = fragments.into_iter();
        let catalog = session.state();
        let step = &aggregate.transition;
        Ok(Self {
            instance: Arc::new(instance.collated(invocation.collation)),
            state,
            result: invocation.result,
            packed: fields.map(|_| element),
            arguments,
            direct,
            initial: aggregate.initial.clone(),
            is_strict: catalog.routine(step.oid).map_or(step.is_strict, |it| it.is_strict),
            transition: fragments
                .next()
                .ok_or_else(|| Report::internal("an aggregate is empty"))?,
            last: fragments.next(),
        })
    }

    /// The result for the collected input, which is NULL if there are no rows. The direct arguments
    /// follow it. A last argument names the partition of a window that begins with those rows.
    pub(super) async fn run(
        &self,
        session: &mut SessionState,
        arguments: Vec<Datum>,
    ) -> Result<Datum, Report> {
        let mut arguments = arguments.into_iter();
        let elements = match arguments.next() {
            Some(Datum::Array(elements)) => elements.into_elements(),
            _ => Vec::new(),
        };
        let direct: Vec<_> = arguments.by_ref().take(self.direct).collect();
        let partition = if let Some(Datum::Uuid(it)) = arguments.next() { Some(it) } else { None };
        let count = elements.len();
        let known = partition.and_then(|it| session.calls.window_states.nearest((it, count)));
        let (done, initial) = match known {
            Some((done, WindowState { result: Some(it), .. })) if done == count => return Ok(it),
            Some((done, known)) => (done, known.state),
            None => (0, self.initial_state(session)?),
        };
        let mut run = Interpreter::new(session, Arc::clone(&self.instance), Vec::new(), false);
        // Without an initial value, a strict aggregate takes its first input as the state.
        let mut has_state = initial.is_some() || !self.is_strict;
        if let Some(initial) = initial {
            run.store(STATE, initial)?;
        }
        let target = Target { variable: STATE, name: String::new(), path: Vec::new() };
        let first = STATE.0 + 1 + self.direct;
        for (at, element) in elements.into_iter().enumerate().skip(done) {
            run.step().await;
            if let Some(partition) = partition.filter(|_| at > done) {
                keep_state(&mut run, (partition, at), has_state, None)?;
            }
            self.set_arguments(&mut run.slots[STATE.0 + 1..], element)?;
            let values = &run.slots[first..first + self.arguments.len() - self.direct];
            if self.is_strict && values.iter().any(|value| value.part(None).is_null()) {
                continue;
            }
            if !has_state && let Some(Slot::Value(ty, value)) = values.first() {
                let value = run.convert(value.clone(), *ty, self.state)?;
                run.store(STATE, value)?;
                has_state = true;
                continue;
            }
            run.assign_expression(&target, &self.transition, &self.transition.text).await?;
        }
        for (at, value) in direct.into_iter().enumerate() {
            run.slots[STATE.0 + 1 + at] = Slot::Value(self.arguments[at], value);
        }
        // The final function gets the types of the aggregated arguments, and not their values.
        run.slots[first..].iter_mut().for_each(|slot| *slot = Slot::empty(slot.shape()));
        let result = match &self.last {
            Some(last) => run.value(last, self.result).await?,
            None => run.convert(run.slots[STATE.0].whole()?, self.state, self.result)?,
        };
        if let Some(partition) = partition {
            let result = self.last.is_some().then(|| result.clone());
            keep_state(&mut run, (partition, count), has_state, result)?;
        }
        Ok(result)
    }

    fn initial_state(&self, session: &mut SessionState) -> Result<Option<Datum>, Report> {
        let initial = self.initial.as_ref().map(|text| {
            let (names, format) = (session.object_names(&[self.state]), session.input_format());
            object_names::with(names, || text_input::parse(text, self.state, &format))
        });
        initial.transpose().map_err(|error| error.report())
    }

    fn set_arguments(&self, slots: &mut [Slot], element: Datum) -> Result<(), Report> {
        let values = match (self.packed, &element) {
            (Some(row), Datum::Bytea(bytes)) => {
                let fields = record_text::visible_columns(bytes, row).map_err(|it| it.report())?;
                fields.into_iter().map(|(_, value)| value).collect()
            }
            _ => vec![element],
        };
        for ((slot, ty), value) in slots.iter_mut().zip(&self.arguments).zip(values) {
            *slot = Slot::Value(*ty, value);
        }
        Ok(())
    }
}

/// Keeps the present state for the other frames of its partition.
fn keep_state(
    run: &mut Interpreter<'_>,
    position: Position,
    has_state: bool,
    result: Option<Datum>,
) -> Result<(), Report> {
    let state = has_state.then(|| run.slots[STATE.0].whole()).transpose()?;
    run.session.calls.window_states.keep(position, WindowState { state, result });
    Ok(())
}

/// The call of a support function with the state and some of the arguments. A user-defined one is
/// named by its oid, because it may have been renamed or moved.
fn call_of(session: &SessionState, step: &Step, arguments: std::ops::Range<usize>) -> Call {
    let variables = std::iter::once(STATE.0).chain(arguments.map(|at| STATE.0 + 1 + at));
    let values = variables.map(Expr::parameter);
    match session.state().routine(step.oid) {
        Some(own) => Call::new(ObjectName::new([step.oid.reference(), own.name.clone()]), values),
        None => {
            let name = step.name.strip_prefix("pg_catalog.").unwrap_or(&step.name);
            Call::built_in(name.trim_matches('"'), values)
        }
    }
}
