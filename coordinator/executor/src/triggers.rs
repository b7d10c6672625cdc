//! Triggers: which of them a statement fires, and when.
//!
//! A statement that writes a table with triggers runs in a transaction block, as one that foreign
//! keys are concerned with does ([`crate::constraints::foreign_keys`]), and goes through these
//! steps:
//!
//! 1. [`before_statement`];
//! 2. for each row, before it is checked and written: the triggers of [`before_row`], which may
//!    change it or leave it out. Once it is written: the conditions of those of [`after_row`];
//! 3. what foreign keys demand. Their actions go through the first two steps too, and each level of
//!    a cascade is a [`Round`];
//! 4. [`after_statement`]: for each round the triggers AFTER its rows, as the [`RowEvent`]s record
//!    them, and then those AFTER its statements.
//!
//! `session_replication_role` and ENABLE [REPLICA | ALWAYS] decide which triggers fire at all
//! ([`Trigger::is_active`]).

pub(crate) mod after_row;
pub(crate) mod before_row;
pub mod firing;
pub mod schema_events;

use std::collections::HashSet;
use std::sync::Arc;

use batch::memory::SpillList;
use binder::definitions::columns_of;
use catalog::objects::triggers::Trigger;
use catalog::objects::{Generated, Table, View};
use common::datum::Datum;
use common::error::Report;
use common::ids::{IdMap, Oid};
use compiler::bound::{BoundStatement, ConflictAction, MergeAction};
use functions::context::SessionSettings;
use futures::future::BoxFuture;
use schema::schema_view::SchemaView;
use schema::target_table::{self, TargetTable, watchers};
use schema::write_set::RowEvent;

use crate::routine_calls::function_call::FunctionCall;
use crate::session::SessionState;
use crate::session::statement_state::Assigned;
use crate::triggers::firing::{Firing, FiringStage, Relation};

/// What happens to rows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Event {
    Insert,
    Update,
    Delete,
    Truncate,
}

impl Event {
    fn operation(self) -> &'static str {
        match self {
            Self::Insert => "INSERT",
            Self::Update => "UPDATE",
            Self::Delete => "DELETE",
            Self::Truncate => "TRUNCATE",
        }
    }

    fn concerns(self, trigger: &Trigger) -> bool {
        let events = trigger.events;
        match self {
            Self::Insert => events.insert,
            Self::Update => events.update,
            Self::Delete => events.delete,
            Self::Truncate => events.truncate,
        }
    }

    fn fires(self, trigger: &Trigger, session: &SessionState) -> bool {
        self.concerns(trigger) && session.settings.activates(trigger)
    }
}

/// What has triggers.
#[derive(Clone)]
enum Owner {
    Table(Arc<TargetTable>),
    /// With the name of its schema.
    View(Arc<View>, String),
}

impl Owner {
    fn triggers(&self) -> &[Trigger] {
        match self {
            Self::Table(target) => &target.table.triggers,
            Self::View(view, _) => &view.triggers,
        }
    }

    fn relation(&self) -> Relation<'_> {
        match self {
            Self::Table(target) => Relation::of(target),
            Self::View(view, schema) => {
                Relation { oid: view.oid, name: &view.name, schema, view: Some(view) }
            }
        }
    }
}

/// A relation that is written, and how.
#[derive(Clone)]
pub struct Written {
    owner: Owner,
    event: Event,
    /// The statement names it: of tables that inherit from that one, only the triggers FOR EACH ROW
    /// fire.
    is_named: bool,
}

impl Written {
    /// Whether it fires the same triggers FOR EACH STATEMENT as another.
    fn is_like(&self, other: &Self) -> bool {
        (self.owner.relation().oid, self.event, self.is_named)
            == (other.owner.relation().oid, other.event, other.is_named)
    }
}

/// What a statement has done itself, or through one level of foreign key actions.
#[derive(Default)]
pub(crate) struct Round {
    written: Vec<Written>,
    assigned: Assigned,
    /// The rows that AFTER triggers must know of.
    pub events: SpillList<RowEvent>,
    /// The constraints whose actions have run in it, each with the number of its first task.
    pub actions: HashSet<(Oid, usize)>,
    /// How many events there were after each of its actions.
    pub action_ends: Vec<usize>,
}

impl Round {
    /// Whether no trigger fires for it.
    pub(crate) fn is_empty(&self) -> bool {
        self.written.is_empty() && self.events.is_empty()
    }

    /// The first one.
    pub(crate) fn of_statement(session: &SessionState, written: &[Written]) -> Self {
        let assigned = session.statement.assigned.clone();
        Self { written: written.to_vec(), assigned, ..Self::default() }
    }

    fn has(&self, written: &Written) -> bool {
        self.written.iter().any(|own| own.is_like(written))
    }

    /// Adds a relation that an action writes. `assigned` has the columns of the action.
    fn add(&mut self, written: Written, assigned: &Assigned) {
        let relation = written.owner.relation().oid;
        let own = self.assigned.entry(relation).or_default();
        for column in assigned.get(&relation).into_iter().flatten() {
            if !own.contains(column) {
                own.push(*column);
            }
        }
        if !self.has(&written) {
            // They fire from the last to the first.
            self.written.insert(0, written);
        }
    }
}

/// A foreign key action on a table with rules. It runs as a statement, but its steps leave their
/// constraints and AFTER triggers to the rounds of the statement that has caused it.
pub(crate) struct RewrittenAction {
    /// What those rounds have written before it.
    earlier: Vec<Written>,
    own: Round,
}

impl RewrittenAction {
    /// One that follows these rounds.
    pub(crate) fn after(rounds: &[Round]) -> Self {
        let earlier = rounds.iter().flat_map(|round| &round.written).cloned().collect();
        Self { earlier, own: Round::default() }
    }

    /// Forgets the steps of an attempt that has been undone.
    pub(crate) fn forget_steps(&mut self) {
        self.own = Round::default();
    }

    /// Adds what a step writes, and returns the part of it that nothing has written before.
    fn add_step(&mut self, written: &[Written], assigned: &Assigned) -> Vec<Written> {
        let is_new =
            |it: &&Written| !self.own.has(it) && !self.earlier.iter().any(|old| old.is_like(it));
        let new = written.iter().filter(is_new).cloned().collect();
        written.iter().rev().for_each(|it| self.own.add(it.clone(), assigned));
        new
    }

    /// Ends a step, after which there are so many events. The next one may change the same rows.
    pub(crate) fn end_step(&mut self, events: usize) {
        self.own.action_ends.push(events);
    }

    /// Makes its steps a part of the last round, whose actions have left so many events.
    pub(crate) fn join(self, rounds: &mut [Round], events: usize) {
        let Some(round) = rounds.last_mut() else { return };
        let Round { written, assigned, action_ends, .. } = self.own;
        round.action_ends.extend(action_ends.into_iter().map(|end| events + end));
        written.into_iter().rev().for_each(|it| round.add(it, &assigned));
    }
}

/// Begins a foreign key action in the last of the rounds. A table's triggers BEFORE the statement
/// fire only for the first action of a kind.
pub(crate) async fn before_action(
    session: &mut SessionState,
    rounds: &mut [Round],
    target: &Arc<TargetTable>,
    event: Event,
) -> Result<(), Report> {
    let Some(written) = of_table(target, event).pop() else { return Ok(()) };
    if !rounds.iter().any(|round| round.has(&written)) {
        fire_for_statement(session, std::slice::from_ref(&written), true).await?;
    }
    if let Some(round) = rounds.last_mut() {
        round.add(written, &session.statement.assigned);
    }
    Ok(())
}

/// Fires all AFTER triggers. Those FOR EACH STATEMENT fire in the last round that has their event.
pub(crate) async fn after_statement(
    session: &mut SessionState,
    rounds: Vec<Round>,
) -> Result<(), Report> {
    // A statement that has failed has left its rows.
    session.statement.changed_rows.clear();
    for round in &rounds {
        let mut follows_move = false;
        round.events.visit(|piece| keep_changed(session, piece, &mut follows_move))?;
    }
    let (own, mut rounds) = (session.statement.assigned.clone(), rounds.into_iter());
    let mut all_assigned = Assigned::new();
    while let Some(Round { mut written, assigned, events, .. }) = rounds.next() {
        after_row::fire_all(session, events).await?;
        written.retain(|written| !rounds.as_slice().iter().any(|later| later.has(written)));
        for (table, columns) in assigned {
            all_assigned.entry(table).or_default().extend(columns);
        }
        session.statement.assigned = all_assigned;
        fire_for_statement(session, &written, false).await?;
        // For the rows of an action, UPDATE OF goes by the values.
        all_assigned = std::mem::take(&mut session.statement.assigned);
    }
    session.statement.assigned = own;
    session.statement.changed_rows.clear();
    Ok(())
}

/// Whether a statement writes a table that has triggers, or whose definition calls user-defined
/// functions.
pub(crate) fn concern(
    statement: &BoundStatement,
    view: &SchemaView,
    settings: &SessionSettings,
) -> Result<bool, Report> {
    Ok(!written(statement, view, settings)?.is_empty())
}

/// The tables with triggers that a statement writes.
fn written(
    statement: &BoundStatement,
    view: &SchemaView,
    settings: &SessionSettings,
) -> Result<Vec<(Written, Vec<usize>)>, Report> {
    let mut out = Vec::new();
    let mut add = |table: Oid, events: &[(Event, Vec<usize>)]| {
        add_written(&mut out, table, events, view, settings)
    };
    match statement {
        BoundStatement::Insert(insert) => {
            let mut events = vec![(Event::Insert, Vec::new())];
            if let Some(ConflictAction::Update { assignments, .. }) =
                insert.on_conflict.as_ref().map(|on_conflict| &on_conflict.action)
            {
                events.push((Event::Update, assignments.iter().map(|(at, _)| *at).collect()));
            }
            add(insert.target, &events)?;
        }
        BoundStatement::Update(update) => {
            add(update.target, &[(Event::Update, update.assigned.clone())])?
        }
        BoundStatement::Delete(delete) => add(delete.target, &[(Event::Delete, Vec::new())])?,
        BoundStatement::Merge(merge) => {
            let events = [
                (MergeAction::Insert, Event::Insert),
                (MergeAction::Update, Event::Update),
                (MergeAction::Delete, Event::Delete),
            ];
            let events = events.into_iter().filter(|(action, _)| merge.actions.contains(action));
            let events: Vec<_> = events.map(|(_, event)| (event, merge.assigned.clone())).collect();
            add(merge.target, &events)?;
        }
        BoundStatement::Parts(parts) => {
            for part in &parts.parts {
                out.extend(written(&part.statement, view, settings)?);
            }
            out.extend(written(&parts.main, view, settings)?);
        }
        BoundStatement::Explain { statement, analyze: true, .. } => {
            out.extend(written(statement, view, settings)?)
        }
        _ => {}
    }
    Ok(out)
}

/// Adds a relation and its descendants, where they run functions, once for each event. An event
/// comes with the positions of the columns that it assigns.
fn add_written(
    out: &mut Vec<(Written, Vec<usize>)>,
    table: Oid,
    events: &[(Event, Vec<usize>)],
    view: &SchemaView,
    settings: &SessionSettings,
) -> Result<(), Report> {
    let descendants = view
        .state()
        .children(table)
        .next()
        .map(|_| view.state().descendants(table))
        .unwrap_or_default();
    let Some(named) = view.state().table(table) else {
        let found = view.state().view(table).filter(|found| !found.triggers.is_empty());
        if let Some(found) = found {
            let schema = view
                .state()
                .schema(found.schema)
                .map(|schema| schema.name.clone())
                .unwrap_or_default();
            let owner = Owner::View(found, schema);
            let written = |(event, assigned): &(Event, Vec<usize>)| {
                (Written { owner: owner.clone(), event: *event, is_named: true }, assigned.clone())
            };
            out.extend(events.iter().map(written));
        }
        return Ok(());
    };
    for member in std::iter::once(&named).chain(&descendants) {
        let target = view.target_table(member.oid, settings)?;
        let runs_functions = |target: &Arc<TargetTable>| {
            !member.triggers.is_empty() || target.is_watched || target.calls_routines
        };
        let Some(target) = target.filter(runs_functions) else { continue };
        let position =
            |name: &String| member.visible_columns().position(|column| column.name == *name);
        let names: Vec<&String> = named.visible_columns().map(|column| &column.name).collect();
        for (event, assigned) in events {
            let assigned = assigned.iter().filter_map(|at| position(names.get(*at)?)).collect();
            let owner = Owner::Table(Arc::clone(&target));
            out.push((Written { owner, event: *event, is_named: member.oid == table }, assigned));
        }
    }
    Ok(())
}

/// Begins a statement: the tables whose triggers it fires, after those BEFORE it.
pub(crate) async fn before_statement(
    session: &mut SessionState,
    statement: &BoundStatement,
) -> Result<Vec<Written>, Report> {
    if session.statement.ignores_row_events {
        return Ok(Vec::new());
    }
    let found = written(statement, session.view().as_ref(), &session.expression_settings())?;
    session.statement.assigned = assigned_in(&found);
    let mut named: Vec<Written> = Vec::new();
    for (written, _) in found {
        if written.is_named && !named.iter().any(|known| known.is_like(&written)) {
            named.push(written);
        }
    }
    if let Some(action) = &mut session.statement.action {
        named = action.add_step(&named, &session.statement.assigned);
    }
    fire_for_statement(session, &named, true).await?;
    Ok(named)
}

/// The columns that one part of a statement assigns.
pub(crate) fn assigned_by_part(
    session: &SessionState,
    part: &BoundStatement,
) -> Result<Assigned, Report> {
    let found = written(part, session.view().as_ref(), &session.expression_settings())?;
    Ok(assigned_in(&found))
}

fn assigned_in(found: &[(Written, Vec<usize>)]) -> Assigned {
    let mut all = Assigned::new();
    for (written, assigned) in found.iter().filter(|(it, _)| it.event == Event::Update) {
        let columns: Vec<i16> = match &written.owner {
            Owner::Table(target) => target.table.visible_columns().map(|it| it.attnum).collect(),
            Owner::View(view, _) => (1..=i16::MAX).take(view.columns.len()).collect(),
        };
        let attnums = assigned.iter().filter_map(|at| columns.get(*at).copied());
        all.entry(written.owner.relation().oid).or_default().extend(attnums);
    }
    all
}

/// One event of one table, for statements that are not bound: COPY and TRUNCATE.
pub fn of_table(target: &Arc<TargetTable>, event: Event) -> Vec<Written> {
    if target.table.triggers.is_empty() {
        Vec::new()
    } else {
        vec![Written { owner: Owner::Table(Arc::clone(target)), event, is_named: true }]
    }
}

/// The same of a view.
pub fn of_view(session: &SessionState, view: &Arc<View>, event: Event) -> Vec<Written> {
    let schema =
        session.state().schema(view.schema).map(|schema| schema.name.clone()).unwrap_or_default();
    vec![Written { owner: Owner::View(Arc::clone(view), schema), event, is_named: true }]
}

/// Runs the triggers FOR EACH STATEMENT.
pub fn fire_for_statement<'a>(
    session: &'a mut SessionState,
    written: &'a [Written],
    is_before: bool,
) -> BoxFuture<'a, Result<(), Report>> {
    Box::pin(async move {
        // The AFTER triggers finish what the BEFORE triggers began.
        let in_order: Vec<&Written> =
            if is_before { written.iter().collect() } else { written.iter().rev().collect() };
        for Written { owner, event, .. } in in_order.into_iter().filter(|written| written.is_named)
        {
            let relation = owner.relation();
            for trigger in owner
                .triggers()
                .iter()
                .filter(|trigger| !trigger.is_row && trigger.is_before == is_before)
            {
                if event.fires(trigger, session)
                    && (*event != Event::Update
                        || is_assigned(session, trigger, relation.oid, None))
                {
                    let firing = Firing {
                        trigger,
                        relation,
                        operation: event.operation(),
                        old: None,
                        new: None,
                        stage: FiringStage::Whole,
                    };
                    fire(session, &firing).await?;
                }
            }
        }
        Ok(())
    })
}

/// UPDATE OF: whether the statement assigns one of the columns. Of a change that no statement made,
/// whether one has another value.
fn is_assigned(
    session: &SessionState,
    trigger: &Trigger,
    table: Oid,
    rows: Option<(&[Datum], &[Datum])>,
) -> bool {
    if trigger.columns.is_empty() {
        return true;
    }
    match (session.statement.assigned.get(&table), rows) {
        (Some(assigned), _) => {
            let view = session.view();
            let table = view.state().table_ref(table);
            trigger.columns.iter().any(|column| {
                assigned.contains(column)
                    || table.is_some_and(|table| is_recomputed(table, *column, assigned))
            })
        }
        (None, Some((old, new))) => trigger.columns.iter().any(|column| {
            let at = target_table::position(*column);
            old.get(at) != new.get(at)
        }),
        (None, None) => true,
    }
}

/// Whether a column is generated from an assigned one. A trigger BEFORE the row may assign any.
fn is_recomputed(table: &Table, attnum: i16, assigned: &[i16]) -> bool {
    let column = table.visible_columns().find(|it| it.attnum == attnum);
    let generated = column.filter(|it| it.generated == Some(Generated::Stored));
    let Some(expression) = generated.and_then(|it| it.default.as_ref()) else { return false };
    let read = columns_of(expression);
    let mut sources = table.visible_columns().filter(|it| read.contains(&it.name));
    table.triggers.iter().any(|it| it.is_row && it.is_before && it.events.update)
        || sources.any(|it| assigned.contains(&it.attnum))
}

/// Whether triggers must know of any of these rows. Each partition has its own triggers.
pub(crate) fn need_any(session: &SessionState, events: &[RowEvent]) -> Result<bool, Report> {
    let view = session.view();
    let mut seen = HashSet::new();
    for event in events.iter().filter(|event| seen.insert(event.table)) {
        let target = session.target_table(&view, event.table)?;
        if target.is_some_and(|target| target.fires_after_rows()) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Of what was written, the rows that triggers must know of.
pub(crate) fn after_row_events(
    session: &SessionState,
    events: &[RowEvent],
) -> Result<Vec<RowEvent>, Report> {
    let view = session.view();
    let mut fires: IdMap<Oid, bool> = IdMap::default();
    let mut out = Vec::new();
    for event in events {
        let known = fires.get(&event.table).copied();
        let fires_here = match known {
            Some(known) => known,
            None => session
                .target_table(&view, event.table)?
                .is_some_and(|target| target.fires_after_rows()),
        };
        fires.insert(event.table, fires_here);
        if fires_here {
            out.push(event.clone());
        }
    }
    Ok(out)
}

/// Keeps the rows that triggers read as tables, with those of tables that inherit.
fn keep_changed(
    session: &mut SessionState,
    events: &[RowEvent],
    follows_move: &mut bool,
) -> Result<(), Report> {
    let view = session.view();
    for event in events {
        // An UPDATE that moves a row to another partition deletes and inserts it.
        let is_move = event.moved_to.is_some() || (*follows_move && event.old.is_none());
        *follows_move = event.moved_to.is_some();
        let Some(target) = session.target_table(&view, event.table)? else { continue };
        let own = Some(Arc::clone(&target.table))
            .filter(|table| table.triggers.iter().any(Trigger::has_transition_tables));
        let is_named = |table: &Arc<Table>| event.part_target.is_none_or(|it| it == table.oid);
        for table in own.into_iter().chain(watchers(view.state(), &target.table)).filter(is_named) {
            let operation =
                if is_move { Event::Update } else { event_of(versions(event)) }.operation();
            let position =
                |name: &str| target.table.visible_columns().position(|column| column.name == name);
            let positions: Vec<usize> =
                table.visible_columns().filter_map(|column| position(&column.name)).collect();
            let shown = |row: &Vec<Datum>| {
                let visible = target.visible_of(row);
                positions.iter().map(|at| visible[*at].clone()).collect::<Vec<Datum>>()
            };
            let (old, new) =
                session.statement.changed_rows.entry((table.oid, operation)).or_default();
            old.extend(event.old.as_ref().map(shown));
            new.extend(event.new.as_ref().map(shown));
        }
    }
    Ok(())
}

/// What has happened to a row that was `old`, and is `new`.
fn event_of((old, new): Versions<'_>) -> Event {
    match (old, new) {
        (None, _) => Event::Insert,
        (Some(_), Some(_)) => Event::Update,
        (Some(_), None) => Event::Delete,
    }
}

/// A stored row before and after a change.
type Versions<'a> = (Option<&'a [Datum]>, Option<&'a [Datum]>);

fn versions(event: &RowEvent) -> Versions<'_> {
    (event.old.as_deref(), event.new.as_deref())
}

/// Carries out the change of a view's row by its triggers: the row that comes of it; `None`: there
/// was nothing to change.
pub(crate) async fn instead_of(
    session: &mut SessionState,
    view: &Arc<View>,
    event: Event,
    old: Option<Vec<Datum>>,
    mut new: Option<Vec<Datum>>,
) -> Result<Option<Vec<Datum>>, Report> {
    let schema =
        session.state().schema(view.schema).map(|schema| schema.name.clone()).unwrap_or_default();
    let relation = Relation { oid: view.oid, name: &view.name, schema: &schema, view: Some(view) };
    for trigger in view.triggers.iter().filter(|trigger| trigger.is_instead) {
        if !event.fires(trigger, session) {
            continue;
        }
        let firing = Firing {
            trigger,
            relation,
            operation: event.operation(),
            old: old.as_deref(),
            new: new.as_deref(),
            stage: FiringStage::Whole,
        };
        match fire(session, &firing).await? {
            Some(row) if event != Event::Delete => new = Some(row),
            Some(_) => {}
            None => return Ok(None),
        }
    }
    Ok(new.or(old))
}

async fn fire(
    session: &mut SessionState,
    firing: &Firing<'_>,
) -> Result<Option<Vec<Datum>>, Report> {
    let call = FunctionCall::begin(session, firing.trigger.function);
    let returned = Arc::clone(&session.hosts.routines).fire(session, firing).await;
    call.end(session, returned)
}
