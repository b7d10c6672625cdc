//! CREATE, ALTER and DROP SEQUENCE, and the sequences that go with columns.

use std::sync::Arc;

use binder::expr::type_name::sql_type;
use catalog::objects::{Sequence, SequenceOwner, SequencePosition, SequenceRestart, Table};
use catalog::state::changes::Change;
use catalog::state::pending::AwaitedUsers;
use common::datum::Datum;
use common::definitions::Stored;
use common::error::{Report, SqlError};
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use executor::result::StatementResult;
use executor::session::SessionState;
use rpc::worker_api::ReadAt;
use schema::names::split_name;
use syntax::ast::ObjectName;
use syntax::clause::sequence::SequenceOptions;

use crate::change::ids::Ids;
use crate::change::proposal::{ATTEMPTS_MAX, propose, too_many_attempts};
use crate::change::temporary_schema::prepare_temporary_schema;
use crate::lookup::context::DdlContext;
use crate::lookup::descriptions::cascades_to;
use crate::lookup::relations::{missing_relation, skipped_relation};

pub(crate) async fn create(
    session: &mut SessionState,
    temporary: bool,
    if_not_exists: bool,
    name: &ObjectName,
    options: &SequenceOptions,
) -> Result<StatementResult, Report> {
    let temporary = prepare_temporary_schema(session, name, temporary).await?;
    for _ in 0..ATTEMPTS_MAX {
        let context = DdlContext::of(session);
        let (schema, name) = context.new_name(name, temporary)?;
        if context.state.relation_named(&schema.name, &name).is_some() {
            let report = Report::new(
                SqlState::DUPLICATE_TABLE,
                format!("relation \"{name}\" already exists"),
            );
            if if_not_exists {
                session.notices.push(
                    report.with(|report| report.message = format!("{}, skipping", report.message)),
                );
                return Ok(StatementResult::Command("CREATE SEQUENCE".into()));
            }
            return Err(report);
        }
        let oid = Ids::take(session, 1).await?.oid()?;
        let mut sequence = new_sequence(oid, schema.oid, name, options)?;
        if let Some(owned_by) = &options.owned_by {
            sequence.owner = owner(&context, schema.oid, owned_by.as_ref())?;
        }
        if propose(session, context.state.version(), &[Change::PutSequence(sequence)])
            .await?
            .is_some()
        {
            return Ok(StatementResult::Command("CREATE SEQUENCE".into()));
        }
    }
    Err(too_many_attempts())
}

pub(crate) async fn alter(
    session: &mut SessionState,
    if_exists: bool,
    name: &ObjectName,
    options: &SequenceOptions,
) -> Result<StatementResult, Report> {
    for _ in 0..ATTEMPTS_MAX {
        let context = DdlContext::of(session);
        let Some(sequence) = context.sequence(name)? else {
            if if_exists {
                session.notices.push(skipped_relation(name));
                return Ok(StatementResult::Command("ALTER SEQUENCE".into()));
            }
            return Err(missing_relation(name));
        };
        if lock(session, sequence.oid).await? {
            continue;
        }
        let mut altered = with_options(session, &context, &sequence, options).await?;
        if let Some(owned_by) = &options.owned_by {
            if sequence.owner.is_some_and(|o| o.is_identity) {
                return Err(Report::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    "cannot change ownership of identity sequence",
                )
                .with_detail(identity_detail(&context, &sequence)));
            }
            altered.owner = owner(&context, sequence.schema, owned_by.as_ref())?;
        }
        if propose(session, context.state.version(), &[Change::PutSequence(altered)])
            .await?
            .is_some()
        {
            return Ok(StatementResult::Command("ALTER SEQUENCE".into()));
        }
    }
    Err(too_many_attempts())
}

/// Keeps other transactions from a sequence until this one ends. Returns whether the lock is new:
/// the catalog may then have changed.
pub(crate) async fn lock(session: &SessionState, sequence: Oid) -> Result<bool, Report> {
    let public = session.coordinator.state();
    let changes = session.schema_changes.as_ref().filter(|_| public.sequence(sequence).is_some());
    let Some(changes) = changes else { return Ok(false) };
    // A running statement may be waiting for what this transaction holds.
    let own = session.reading(public.version(), ReadAt::Newest).own;
    let holds_locks = own.is_some_and(|own| !own.known_at.is_empty());
    let awaited = if holds_locks { AwaitedUsers::OfEarlierStatements } else { AwaitedUsers::All };
    let announce = changes.announce_sequence(sequence, awaited);
    let locking = session.locks.lock_sequence(announce, sequence, session.lock_wait());
    let is_new = Box::pin(locking).await?;
    if is_new {
        session.sequences.forget_positions(sequence);
    }
    Ok(is_new)
}

/// The sequence with other options.
async fn with_options(
    session: &SessionState,
    context: &DdlContext,
    sequence: &Sequence,
    options: &SequenceOptions,
) -> Result<Sequence, Report> {
    // An owner does not concern the values, so the sequence stays shared.
    if *options == (SequenceOptions { owned_by: options.owned_by.clone(), ..Default::default() }) {
        return Ok(sequence.clone());
    }
    let reader = session.sequence_reader(&context.state);
    reader.give_back(sequence).await?;
    let mut altered = defined(sequence.clone(), options, false)?;
    if options.restart.is_none() {
        // The sequence continues from its current state; any reserved ranges belong to the old
        // definition.
        check_position(&altered, reader.position(sequence).await?.last)?;
        altered.generation += 1;
    }
    Ok(altered)
}

/// Changes the sequence of an identity column.
pub(crate) async fn alter_by_oid(
    session: &mut SessionState,
    oid: Oid,
    options: &SequenceOptions,
) -> Result<(), Report> {
    lock(session, oid).await?;
    for _ in 0..ATTEMPTS_MAX {
        let context = DdlContext::of(session);
        let sequence = context
            .state
            .sequence(oid)
            .ok_or_else(|| Report::internal("an identity column has no sequence"))?;
        let altered = with_options(session, &context, &sequence, options).await?;
        if propose(session, context.state.version(), &[Change::PutSequence(altered)])
            .await?
            .is_some()
        {
            return Ok(());
        }
    }
    Err(too_many_attempts())
}

fn identity_detail(context: &DdlContext, sequence: &Sequence) -> String {
    let table = sequence
        .owner
        .and_then(|o| context.state.table(o.table))
        .map(|t| t.name.clone())
        .unwrap_or_default();
    format!("Sequence \"{}\" is linked to table \"{table}\".", sequence.name)
}

/// The column that OWNED BY names.
fn owner(
    context: &DdlContext,
    schema: Oid,
    name: Option<&ObjectName>,
) -> Result<Option<SequenceOwner>, Report> {
    let Some(name) = name else { return Ok(None) };
    let mut parts = name.0.clone();
    let column = match parts.pop() {
        Some(column) if !parts.is_empty() => column,
        _ => {
            return Err(Report::new(SqlState::SYNTAX_ERROR, "invalid OWNED BY option")
                .with_hint("Specify OWNED BY table.column or OWNED BY NONE."));
        }
    };
    let table_name = ObjectName(parts);
    let table = context.table(&table_name)?.ok_or_else(|| missing_relation(&table_name))?;
    if table.schema != schema {
        return Err(Report::new(
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            "sequence must be in same schema as table it is linked to",
        ));
    }
    let column = split_name(&ObjectName(vec![column]))?.1;
    let found = table.column_named(&column).ok_or_else(|| {
        let message = format!("column \"{column}\" of relation \"{}\" does not exist", table.name);
        Report::new(SqlState::UNDEFINED_COLUMN, message)
    })?;
    Ok(Some(SequenceOwner { table: table.oid, attnum: found.attnum, is_identity: false }))
}

/// A sequence by its options.
fn new_sequence(
    oid: Oid,
    schema: Oid,
    name: String,
    options: &SequenceOptions,
) -> Result<Sequence, Report> {
    let position = SequencePosition { last: 1, is_called: false };
    let initial = Sequence {
        oid,
        schema,
        name,
        ty: Scalar::Int8.into(),
        start: 1,
        increment: 1,
        min: 1,
        max: i64::MAX,
        cache: 1,
        cycle: false,
        owner: None,
        generation: 1,
        restart: SequenceRestart { generation: 1, position },
    };
    let mut sequence = defined(initial, options, true)?;
    sequence.restart.position.last = options.restart.flatten().unwrap_or(sequence.start);
    Ok(sequence)
}

fn bounds_of_type(ty: SqlType) -> (i64, i64) {
    match ty.scalar {
        Scalar::Int2 => (i64::from(i16::MIN), i64::from(i16::MAX)),
        Scalar::Int4 => (i64::from(i32::MIN), i64::from(i32::MAX)),
        _ => (i64::MIN, i64::MAX),
    }
}

fn invalid(message: String) -> Report {
    Report::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// The sequence with the options applied: PostgreSQL's defaults, checks and their order.
fn defined(mut s: Sequence, options: &SequenceOptions, is_new: bool) -> Result<Sequence, Report> {
    let (mut reset_max, mut reset_min) = (false, false);
    if let Some(ty) = &options.ty {
        let ty = sql_type(ty, &functions::context::SessionSettings::default())
            .map_err(|e| e.report())?;
        if ty.is_array || !matches!(ty.scalar, Scalar::Int2 | Scalar::Int4 | Scalar::Int8) {
            return Err(invalid("sequence type must be smallint, integer, or bigint".into()));
        }
        let (low, high) = bounds_of_type(s.ty);
        // A limit of the old type becomes that of the new one, in either direction.
        reset_max = !is_new && s.max == high;
        reset_min = !is_new && s.min == low;
        s.ty = ty;
    }
    if let Some(increment) = options.increment {
        if increment == 0 {
            return Err(invalid("INCREMENT must not be zero".into()));
        }
        s.increment = increment;
    }
    s.cycle = options.cycle.unwrap_or(s.cycle);
    let (low, high) = bounds_of_type(s.ty);
    let ascends = s.increment > 0;
    match options.max {
        Some(Some(max)) => s.max = max,
        None if !reset_max && !is_new => {}
        _ => s.max = if ascends || reset_max { high } else { -1 },
    }
    let name = s.ty.display_name();
    if s.max < low || s.max > high {
        return Err(invalid(format!(
            "MAXVALUE ({}) is out of range for sequence data type {name}",
            s.max
        )));
    }
    match options.min {
        Some(Some(min)) => s.min = min,
        None if !reset_min && !is_new => {}
        _ => s.min = if ascends && !reset_min { 1 } else { low },
    }
    if s.min < low || s.min > high {
        return Err(invalid(format!(
            "MINVALUE ({}) is out of range for sequence data type {name}",
            s.min
        )));
    }
    if s.min >= s.max {
        return Err(invalid(format!(
            "MINVALUE ({}) must be less than MAXVALUE ({})",
            s.min, s.max
        )));
    }
    match options.start {
        Some(start) => s.start = start,
        None if is_new => s.start = if ascends { s.min } else { s.max },
        None => {}
    }
    check_bounds("START", s.start, &s)?;
    if let Some(restart) = options.restart {
        let at = restart.unwrap_or(s.start);
        check_bounds("RESTART", at, &s)?;
        s = s.restarted(SequencePosition { last: at, is_called: false });
    }
    if let Some(cache) = options.cache {
        if cache <= 0 {
            return Err(invalid(format!("CACHE ({cache}) must be greater than zero")));
        }
        s.cache = cache;
    }
    Ok(s)
}

fn check_bounds(what: &str, value: i64, s: &Sequence) -> Result<(), Report> {
    if value < s.min {
        return Err(invalid(format!(
            "{what} value ({value}) cannot be less than MINVALUE ({})",
            s.min
        )));
    }
    if value > s.max {
        return Err(invalid(format!(
            "{what} value ({value}) cannot be greater than MAXVALUE ({})",
            s.max
        )));
    }
    Ok(())
}

fn check_position(s: &Sequence, last: i64) -> Result<(), Report> {
    check_bounds("RESTART", last, s)
}

/// The default that takes its values from a sequence.
pub(crate) fn next_value(sequence: Oid) -> Result<Stored, Report> {
    let argument = tree::Expr::constant(Datum::Oid(sequence.0), Scalar::Regclass);
    let call = tree::Call::new(tree::Function::BuiltIn("nextval".to_owned()), vec![argument]);
    tree::stored::encode(call.returning(Scalar::Int8), &[])
}

/// A sequence that a column brings with it.
#[derive(Clone, Debug)]
pub(crate) struct OwnedSequence {
    /// The column's name.
    pub(crate) column: String,
    pub(crate) ty: SqlType,
    pub(crate) options: SequenceOptions,
    pub(crate) is_identity: bool,
}

impl OwnedSequence {
    /// The sequence, for a column of the table; the column's default is to ask it.
    pub(crate) fn make(
        &self,
        oid: Oid,
        name: String,
        table: &Table,
        attnum: i16,
    ) -> Result<Sequence, Report> {
        let mut options = self.options.clone();
        options.ty = None;
        let base = new_sequence_of_type(oid, table.schema, name, self.ty, &options)?;
        Ok(Sequence {
            owner: Some(SequenceOwner { table: table.oid, attnum, is_identity: self.is_identity }),
            ..base
        })
    }
}

fn new_sequence_of_type(
    oid: Oid,
    schema: Oid,
    name: String,
    ty: SqlType,
    options: &SequenceOptions,
) -> Result<Sequence, Report> {
    let initial = new_sequence(oid, schema, name, &SequenceOptions::default())?;
    let mut sequence = defined(Sequence { ty, ..initial }, options, true)?;
    sequence.restart.position.last = options.restart.flatten().unwrap_or(sequence.start);
    Ok(sequence)
}

/// DROP SEQUENCE: the sequence with the defaults that ask it, if `cascade`.
pub(crate) fn drop_sequence(
    context: &DdlContext,
    sequence: &Arc<Sequence>,
    cascade: bool,
    session: &mut SessionState,
    changes: &mut Vec<Change>,
) -> Result<(), Report> {
    if let Some(owner) = sequence.owner.filter(|o| o.is_identity) {
        let table = context.state.table(owner.table);
        let (table, column) = table
            .as_ref()
            .and_then(|t| t.column(owner.attnum).map(|c| (t.name.as_str(), c.name.as_str())))
            .unwrap_or_default();
        let message = format!(
            "cannot drop sequence {} because column {column} of table {table} requires it",
            sequence.name
        );
        return Err(Report::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
            .with_hint(format!("You can drop column {column} of table {table} instead.")));
    }
    let mut dependents = Vec::new();
    for table in context.state.tables_mentioning(sequence.oid) {
        let mut altered = Table::clone(table);
        let mut names = false;
        for column in &mut altered.columns {
            if column.default.as_ref().is_some_and(|it| it.classes().contains(&sequence.oid)) {
                dependents.push(format!(
                    "default value for column {} of table {}",
                    column.name, table.name
                ));
                column.default = None;
                names = true;
            }
        }
        if names && cascade {
            changes.push(Change::AlterTable(altered));
        }
    }
    if !dependents.is_empty() && !cascade {
        let lines: Vec<String> = dependents
            .iter()
            .map(|d| format!("{d} depends on sequence {}", sequence.name))
            .collect();
        return Err(Report::new(
            SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
            format!("cannot drop sequence {} because other objects depend on it", sequence.name),
        )
        .with_detail(lines.join("\n"))
        .with_hint("Use DROP ... CASCADE to drop the dependent objects too."));
    }
    if !dependents.is_empty() {
        session.notices.push(cascades_to(&dependents));
    }
    changes.push(Change::DropSequence(sequence.oid));
    Ok(())
}
