//! Trigger functions. NEW, OLD and TG_… are variables in them, and the operation continues with the
//! row that they return.

use std::sync::Arc;

use catalog::objects::routines::Routine;
use catalog::objects::triggers::SEARCH_TRIGGERS;
use common::composites::{RowDefinition, RowType};
use common::datum::Datum;
use common::definitions::Stored;
use common::error::{Report, SqlError};
use common::ids::CatalogVersion;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use executor::read::local_rows::source_of;
use executor::session::SessionState;
use executor::session::call_frame::CallFrame;
use executor::session::definer::AsOwner;
use executor::session::job_code::authors;
use executor::triggers::firing::{Firing, FiringStage, Relation, TransitionTables};
use futures::future::BoxFuture;
use plpgsql::{Returns, Signature};
use syntax::ast::Expr;

use crate::call::on_stack;
use crate::instance::Instance;
use crate::interpreter::Interpreter;
use crate::programs::Programs;
use crate::slots::{Shape, Slot};
use crate::{evaluate, search_trigger};

/// The variables, in the order of [`slots`].
const VARIABLES: [&str; 12] = [
    "new",
    "old",
    "tg_name",
    "tg_when",
    "tg_level",
    "tg_op",
    "tg_relid",
    "tg_relname",
    "tg_table_name",
    "tg_table_schema",
    "tg_nargs",
    "tg_argv",
];

/// A trigger whose function can be run.
pub(super) struct ReadyTrigger {
    version: (CatalogVersion, u64),
    /// The row type of the table.
    row: SqlType,
    /// `None` for one of [`SEARCH_TRIGGERS`].
    function: Option<(Arc<Routine>, Arc<Instance>)>,
    /// WHEN, as the body of a function.
    condition: Option<Arc<Instance>>,
}

/// Runs a trigger's function; the row that it returns, `None` for NULL. One whose WHEN does not
/// hold returns what it was given.
pub(crate) fn run<'a>(
    programs: &'a Programs,
    session: &'a mut SessionState,
    firing: &'a Firing<'a>,
) -> BoxFuture<'a, Result<Option<Vec<Datum>>, Report>> {
    on_stack(run_here(programs, session, firing))
}

async fn run_here(
    programs: &Programs,
    session: &mut SessionState,
    firing: &Firing<'_>,
) -> Result<Option<Vec<Datum>>, Report> {
    let session = &mut *AsOwner::in_job(session, firing.relation.oid)?;
    let ready = ready(programs, session, firing)?;
    let tables = transition_tables(session, firing)?;
    let mut frame = CallFrame::new(session)?;
    // The condition belongs to the statement, and has its role and settings.
    let holds = match ready.condition.as_ref().filter(|_| firing.stage != FiringStage::Function) {
        Some(condition) => {
            interpret(&mut frame, condition, firing, (ready.row, Scalar::Bool.into())).await?
                == Datum::Bool(true)
        }
        None => true,
    };
    if firing.stage == FiringStage::Condition {
        return Ok(holds.then(Vec::new));
    }
    if !holds {
        return Ok(firing.new.or(firing.old).map(<[Datum]>::to_vec));
    }
    let Some((routine, function)) = &ready.function else {
        return search_trigger::run(firing, ready.row, &frame.expression_settings()).map(Some);
    };
    frame.enter(routine)?;
    frame.transition_tables = tables;
    frame.calls.trigger_depth += 1;
    let returned = interpret(&mut frame, function, firing, (ready.row, ready.row)).await?;
    match Slot::row(ready.row, &returned)? {
        Slot::Row(_, values) => Ok(values),
        Slot::Value(..) => Err(Report::internal("a trigger returned no row")),
    }
}

async fn interpret(
    session: &mut SessionState,
    instance: &Arc<Instance>,
    firing: &Firing<'_>,
    (row, result): (SqlType, SqlType),
) -> Result<Datum, Report> {
    let given = slots(firing, row, session)?;
    let mut interpreter = Interpreter::new(session, Arc::clone(instance), given, false);
    interpreter.result = result;
    interpreter.run().await?;
    interpreter.returned.take().ok_or_else(|| {
        let message = "control reached end of trigger procedure without RETURN";
        let mut error = Report::new(SqlState::FUNCTION_EXECUTED_NO_RETURN_STATEMENT, message);
        evaluate::add_context(&mut error, &format!("PL/pgSQL function {}", instance.name));
        error
    })
}

/// The type of a relation's rows.
fn row_type(session: &SessionState, relation: Relation<'_>) -> Result<SqlType, Report> {
    let known =
        session.view().state().user_types().of_relation(relation.oid).map(|ty| ty.value_type());
    let of_view = || {
        relation.view.map(|view| {
            Scalar::Row(RowType::intern(RowDefinition::anonymous(view.columns.iter().cloned())))
                .into()
        })
    };
    known.or_else(of_view).ok_or_else(|| Report::internal("a relation has no row type"))
}

/// The rows that the function reads under the names of REFERENCING.
fn transition_tables(
    session: &SessionState,
    firing: &Firing<'_>,
) -> Result<TransitionTables, Report> {
    let trigger = firing.trigger;
    if !trigger.has_transition_tables() {
        return Ok(TransitionTables::default());
    }
    let row = row_type(session, firing.relation)?;
    let Scalar::Row(shape) = row.scalar else {
        return Err(Report::internal("a table's row type is no row"));
    };
    let types: Vec<SqlType> =
        shape.definition().visible().map(|(_, attribute)| attribute.ty).collect();
    let none = (Vec::new(), Vec::new());
    let (old, new) = session
        .statement
        .changed_rows
        .get(&(firing.relation.oid, firing.operation))
        .unwrap_or(&none);
    let mut tables = TransitionTables::default();
    for (name, rows) in [(&trigger.old_table, old), (&trigger.new_table, new)] {
        if let Some(name) = name {
            tables.rows.insert(name.clone(), shape);
            tables.sources.insert(syntax::variables::rows_of(name), source_of(&types, rows)?);
        }
    }
    Ok(tables)
}

fn ready(
    programs: &Programs,
    session: &mut SessionState,
    firing: &Firing<'_>,
) -> Result<Arc<ReadyTrigger>, Report> {
    let view = session.view();
    let version = (view.state().version(), view.number());
    if let Some(known) =
        programs.triggers.lock().get(&firing.trigger.oid).filter(|known| known.version == version)
    {
        return Ok(Arc::clone(known));
    }
    let missing = || {
        Report::new(
            SqlState::UNDEFINED_FUNCTION,
            format!("function with OID {} does not exist", firing.trigger.function),
        )
    };
    let routine = view.state().routine(firing.trigger.function);
    let built_in = || {
        SEARCH_TRIGGERS.iter().find(|known| known.0 == firing.trigger.function).map(|known| known.1)
    };
    let name =
        routine.map(|routine| routine.name.as_str()).or_else(built_in).ok_or_else(missing)?;
    if let Some(routine) = routine.filter(|routine| routine.language != "plpgsql") {
        return Err(Report::unsupported(format!(
            "a trigger function in the language {}",
            routine.language
        )));
    }
    let row = row_type(session, firing.relation)?;
    let shapes: Vec<Shape> = slots(firing, row, session)?.iter().map(Slot::shape).collect();
    // The function's own settings decide what the names of its types mean.
    let mut frame = CallFrame::new(session)?;
    if let Some(routine) = routine {
        frame.enter(routine)?;
    }
    let instance = |name: &str, body: &str, condition: Option<&Stored>| {
        let signature = Signature {
            name,
            arguments: &[],
            others: &VARIABLES,
            returns: Returns::Value,
            returns_set: false,
        };
        let program = plpgsql::parse(body, &signature)?;
        let mut instance = Instance::new(&frame, format!("{name}()"), program, &shapes)?;
        instance.built.extend(condition.map(Expr::stored));
        instance.written_by = condition
            .map(|_| authors(view.state(), firing.relation.oid, firing.trigger))
            .filter(|authors| !authors.is_empty())
            .map(|authors| (firing.trigger.name.clone(), authors));
        Ok::<_, Report>(Arc::new(instance))
    };
    let condition = firing.trigger.condition.as_ref();
    let function = routine.map(|routine| instance(name, &routine.body, None)).transpose()?;
    let ready = Arc::new(ReadyTrigger {
        version,
        row,
        function: routine.cloned().zip(function),
        condition: condition
            .map(|it| instance(name, "BEGIN RETURN (condition); END", Some(it)))
            .transpose()?,
    });
    programs.keep_trigger(firing.trigger.oid, &ready);
    Ok(ready)
}

/// TG_ARGV, whose subscripts begin at 0. It is NULL if there are no arguments.
fn arguments(given: &[String], session: &SessionState) -> Result<Slot, Report> {
    let ty = SqlType::array_of(Scalar::Text.into());
    let Some(last) = given.len().checked_sub(1) else { return Ok(Slot::Value(ty, Datum::Null)) };
    let quoted: Vec<String> = given
        .iter()
        .map(|text| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\"")))
        .collect();
    let value = types::value::text_input::parse(
        &format!("[0:{last}]={{{}}}", quoted.join(",")),
        ty,
        session.settings.format(),
    );
    value.map(|value| Slot::Value(ty, value)).map_err(|error| error.report())
}

/// The values of [`VARIABLES`].
fn slots(firing: &Firing<'_>, row: SqlType, session: &SessionState) -> Result<Vec<Slot>, Report> {
    let Scalar::Row(shape) = row.scalar else {
        return Err(Report::internal("a table's row type is no row"));
    };
    let trigger = firing.trigger;
    let text = |text: &str| Slot::Value(Scalar::Text.into(), Datum::Text(text.to_owned()));
    let name = |text: &str| Slot::Value(Scalar::Name.into(), Datum::Text(text.to_owned()));
    let count = i32::try_from(trigger.arguments.len()).unwrap_or(i32::MAX);
    Ok(vec![
        Slot::Row(Some(shape), firing.new.map(<[Datum]>::to_vec)),
        Slot::Row(Some(shape), firing.old.map(<[Datum]>::to_vec)),
        name(&trigger.name),
        text(match (trigger.is_before, trigger.is_instead) {
            (true, _) => "BEFORE",
            (_, true) => "INSTEAD OF",
            _ => "AFTER",
        }),
        text(if trigger.is_row { "ROW" } else { "STATEMENT" }),
        text(firing.operation),
        Slot::Value(Scalar::Oid.into(), Datum::Oid(firing.relation.oid.0)),
        name(firing.relation.name),
        name(firing.relation.name),
        name(firing.relation.schema),
        Slot::Value(Scalar::Int4.into(), Datum::Int4(count)),
        arguments(&trigger.arguments, session)?,
    ])
}
