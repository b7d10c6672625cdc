//! Functions of triggers: NEW, OLD and TG_… are variables of theirs, and what they return is the row that goes on.

use std::collections::HashMap;
use std::sync::Arc;

use catalog::objects::View;
use catalog::triggers::Trigger;
use common::composites::{RowDefinition, RowType};
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::ids::{CatalogVersion, Oid};
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use datafusion::logical_expr::TableSource;
use futures::future::BoxFuture;
use plpgsql::{Returns, Signature};

use super::call::{deeper, on_stack};
use super::definer;
use super::instance::Instance;
use super::interpreter::Interpreter;
use super::slots::{Shape, Slot};
use crate::execute::given::source_of;
use crate::session::Session;
use crate::target_table::TargetTable;

/// The tables of REFERENCING while a trigger's function runs.
#[derive(Clone, Default)]
pub struct TransitionTables {
    /// The type of their rows, by name.
    pub rows: HashMap<String, RowType>,
    /// The rows, as plans name them.
    pub sources: HashMap<String, Arc<dyn TableSource>>,
}

/// The variables, in the order of [`Firing::slots`].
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

/// What a trigger belongs to.
#[derive(Clone, Copy)]
pub(crate) struct Relation<'a> {
    pub(crate) oid: Oid,
    pub(crate) name: &'a str,
    pub(crate) schema: &'a str,
    pub(crate) view: Option<&'a View>,
}

impl<'a> Relation<'a> {
    pub(crate) fn of(target: &'a TargetTable) -> Self {
        Self { oid: target.table.oid, name: &target.table.name, schema: &target.schema_name, view: None }
    }
}

/// One call of a trigger's function.
pub(crate) struct Firing<'a> {
    pub(crate) trigger: &'a Trigger,
    pub(crate) relation: Relation<'a>,
    /// `INSERT`, `UPDATE`, `DELETE` or `TRUNCATE`.
    pub(crate) operation: &'static str,
    /// Visible rows.
    pub(crate) old: Option<&'a [Datum]>,
    pub(crate) new: Option<&'a [Datum]>,
}

/// A trigger whose function can be run.
pub(super) struct ReadyTrigger {
    version: (CatalogVersion, u64),
    /// The row type of the table.
    row: SqlType,
    function: Arc<Instance>,
    /// WHEN, as the body of a function.
    condition: Option<Arc<Instance>>,
}

/// Runs a trigger's function; the row that it returns, `None` for NULL. One whose WHEN does not hold returns what it was given.
pub(crate) fn run<'a>(session: &'a mut Session, firing: &'a Firing<'a>) -> BoxFuture<'a, Result<Option<Vec<Datum>>, Report>> {
    on_stack(async move {
        let _depth = deeper(session)?;
        let tables = transition_tables(session, firing)?;
        let outer = session.set_aside_events();
        let outer_tables = std::mem::replace(&mut session.transition_tables, tables);
        let function = session.state().routine(firing.trigger.function).cloned();
        let has_entered = function.map_or(Ok(false), |function| definer::enter(session, &function));
        let returned = match has_entered {
            Ok(_) => run_here(session, firing).await,
            Err(ref error) => Err(error.clone()),
        };
        if has_entered == Ok(true) {
            definer::leave(session);
        }
        session.transition_tables = outer_tables;
        session.resume_events(outer);
        returned
    })
}

async fn run_here(session: &mut Session, firing: &Firing<'_>) -> Result<Option<Vec<Datum>>, Report> {
    let ready = ready(session, firing)?;
    if let Some(condition) = &ready.condition
        && interpret(session, condition, firing, (ready.row, Scalar::Bool.into())).await? != Datum::Bool(true)
    {
        return Ok(firing.new.or(firing.old).map(<[Datum]>::to_vec));
    }
    session.programs.trigger_depth += 1;
    let returned = interpret(session, &ready.function, firing, (ready.row, ready.row)).await;
    session.programs.trigger_depth -= 1;
    match Slot::row(ready.row, &returned?)? {
        Slot::Row(_, values) => Ok(values),
        Slot::Value(..) => Err(Report::internal("a trigger returned no row")),
    }
}

async fn interpret(
    session: &mut Session,
    instance: &Arc<Instance>,
    firing: &Firing<'_>,
    (row, result): (SqlType, SqlType),
) -> Result<Datum, Report> {
    let given = firing.slots(row, session)?;
    let mut interpreter = Interpreter::new(session, Arc::clone(instance), given, false);
    interpreter.result = result;
    interpreter.run().await?;
    interpreter.returned.take().ok_or_else(|| {
        let message = "control reached end of trigger procedure without RETURN";
        let mut error = Report::new(SqlState::FUNCTION_EXECUTED_NO_RETURN_STATEMENT, message);
        super::evaluate::add_context(&mut error, &format!("PL/pgSQL function {}", instance.name));
        error
    })
}

/// The type of a relation's rows.
fn row_type(session: &Session, relation: Relation<'_>) -> Result<SqlType, Report> {
    let known = session.view().state().user_types().of_relation(relation.oid).map(|ty| ty.value_type());
    let of_view = || relation.view.map(|view| Scalar::Row(RowType::intern(RowDefinition::anonymous(view.columns.iter().cloned()))).into());
    known.or_else(of_view).ok_or_else(|| Report::internal("a relation has no row type"))
}

/// The rows that the function reads under the names of REFERENCING.
fn transition_tables(session: &Session, firing: &Firing<'_>) -> Result<TransitionTables, Report> {
    let trigger = firing.trigger;
    if !trigger.has_transition_tables() {
        return Ok(TransitionTables::default());
    }
    let row = row_type(session, firing.relation)?;
    let Scalar::Row(shape) = row.scalar else { return Err(Report::internal("a table's row type is no row")) };
    let types: Vec<SqlType> = shape.definition().visible().map(|(_, attribute)| attribute.ty).collect();
    let none = (Vec::new(), Vec::new());
    let (old, new) = session.changed_rows.get(&(firing.relation.oid, firing.operation)).unwrap_or(&none);
    let mut tables = TransitionTables::default();
    for (name, rows) in [(&trigger.old_table, old), (&trigger.new_table, new)] {
        if let Some(name) = name {
            tables.rows.insert(name.clone(), shape);
            tables.sources.insert(sql::names::rows_of(name), source_of(&types, rows)?);
        }
    }
    Ok(tables)
}

fn ready(session: &mut Session, firing: &Firing<'_>) -> Result<Arc<ReadyTrigger>, Report> {
    let view = session.view();
    let version = (view.state().version(), view.number());
    if let Some(known) = session.programs.triggers.get(&firing.trigger.oid).filter(|known| known.version == version) {
        return Ok(Arc::clone(known));
    }
    let missing = || Report::new(SqlState::UNDEFINED_FUNCTION, format!("function with OID {} does not exist", firing.trigger.function));
    let routine = view.state().routine(firing.trigger.function).ok_or_else(missing)?;
    if routine.language != "plpgsql" {
        return Err(Report::unsupported(format!("a trigger function in the language {}", routine.language)));
    }
    let row = row_type(session, firing.relation)?;
    let shapes: Vec<Shape> = firing.slots(row, session)?.iter().map(Slot::shape).collect();
    let instance = |name: &str, body: &str, is_generated: bool| {
        let signature = Signature { name, arguments: &[], others: &VARIABLES, returns: Returns::Value, returns_set: false };
        let mut instance = Instance::new(session, format!("{name}()"), plpgsql::parse(body, &signature)?, &shapes)?;
        instance.is_generated = is_generated;
        Ok::<_, Report>(Arc::new(instance))
    };
    let condition = firing.trigger.condition.as_ref();
    let ready = Arc::new(ReadyTrigger {
        version,
        row,
        function: instance(&routine.name, &routine.body, false)?,
        condition: condition.map(|text| instance(&routine.name, &format!("BEGIN RETURN ({text}); END"), true)).transpose()?,
    });
    session.programs.keep_trigger(firing.trigger.oid, &ready);
    Ok(ready)
}

impl Firing<'_> {
    /// The values of [`VARIABLES`].
    fn slots(&self, row: SqlType, session: &Session) -> Result<Vec<Slot>, Report> {
        let Scalar::Row(shape) = row.scalar else { return Err(Report::internal("a table's row type is no row")) };
        let trigger = self.trigger;
        let text = |text: &str| Slot::Value(Scalar::Text.into(), Datum::Text(text.to_owned()));
        let name = |text: &str| Slot::Value(Scalar::Name.into(), Datum::Text(text.to_owned()));
        let count = i32::try_from(trigger.arguments.len()).unwrap_or(i32::MAX);
        Ok(vec![
            Slot::Row(Some(shape), self.new.map(<[Datum]>::to_vec)),
            Slot::Row(Some(shape), self.old.map(<[Datum]>::to_vec)),
            name(&trigger.name),
            text(match (trigger.is_before, trigger.is_instead) {
                (true, _) => "BEFORE",
                (_, true) => "INSTEAD OF",
                _ => "AFTER",
            }),
            text(if trigger.is_row { "ROW" } else { "STATEMENT" }),
            text(self.operation),
            Slot::Value(Scalar::Oid.into(), Datum::Oid(self.relation.oid.0)),
            name(self.relation.name),
            name(self.relation.name),
            name(self.relation.schema),
            Slot::Value(Scalar::Int4.into(), Datum::Int4(count)),
            arguments(&trigger.arguments, session)?,
        ])
    }
}

/// TG_ARGV, whose subscripts begin at 0.
fn arguments(given: &[String], session: &Session) -> Result<Slot, Report> {
    let ty = SqlType::array_of(Scalar::Text.into());
    let quoted: Vec<String> = given.iter().map(|text| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))).collect();
    let bounds = given.len().checked_sub(1).map(|last| format!("[0:{last}]=")).unwrap_or_default();
    let value = types::text_input::parse(&format!("{bounds}{{{}}}", quoted.join(",")), ty, session.settings.format());
    value.map(|value| Slot::Value(ty, value)).map_err(|error| error.report())
}

/// A trigger's oid with what was made of it.
pub(super) type ReadyTriggers = HashMap<Oid, Arc<ReadyTrigger>>;
