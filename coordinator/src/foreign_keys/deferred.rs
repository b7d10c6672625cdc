//! What waits for the end of the transaction, and SET CONSTRAINTS.

use std::collections::HashMap;
use std::sync::Arc;

use catalog::objects::ForeignKey;
use catalog::triggers::ConstraintTiming;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use sql::object_syntax::ConstraintNames;

use super::{CompiledKey, Task, What, check};
use crate::result::StatementResult;
use crate::session::Session;

/// Checks that a transaction may defer.
const DEFERRED_MAX: usize = 5_000_000;

/// What SET CONSTRAINTS has said in this transaction.
#[derive(Clone, Debug, Default)]
pub struct ConstraintModes {
    all: Option<bool>,
    by_constraint: HashMap<Oid, bool>,
}

impl ConstraintModes {
    fn defers(&self, constraint: Oid, timing: ConstraintTiming) -> bool {
        let said = self.by_constraint.get(&constraint).copied().or(self.all);
        timing.is_deferrable && said.unwrap_or(timing.initially_deferred)
    }

    fn set(&mut self, constraints: Option<&[Oid]>, deferred: bool) {
        match constraints {
            None => *self = Self { all: Some(deferred), by_constraint: HashMap::new() },
            Some(oids) => self.by_constraint.extend(oids.iter().map(|oid| (*oid, deferred))),
        }
    }
}

/// What a transaction block has deferred.
#[derive(Debug, Default)]
pub struct Deferred {
    /// Shared with the savepoints, until one of them has others.
    tasks: Arc<Vec<Task>>,
    modes: ConstraintModes,
}

/// A place in it, to go back to.
#[derive(Clone, Debug, Default)]
pub struct DeferredMark {
    tasks: Arc<Vec<Task>>,
    modes: ConstraintModes,
}

impl Deferred {
    /// Whether tasks of that constraint wait, if they can ([`Task::can_wait`]).
    pub fn defers(&self, key: &CompiledKey) -> bool {
        let key = &key.definition;
        self.defers_trigger(key.oid, ConstraintTiming { is_deferrable: key.is_deferrable, initially_deferred: key.initially_deferred })
    }

    /// Whether a constraint's trigger waits.
    pub fn defers_trigger(&self, trigger: Oid, timing: ConstraintTiming) -> bool {
        self.modes.defers(trigger, timing)
    }

    /// Whether nothing waits.
    pub fn is_empty(&self) -> bool {
        self.tasks.is_empty()
    }

    /// Whether a row of a table has yet to be looked at.
    pub fn is_about(&self, table: Oid) -> bool {
        self.tasks.iter().any(|task| task.child == table && !matches!(task.what, What::Gone { .. }))
    }

    /// Keeps tasks.
    pub fn add(&mut self, tasks: Vec<Task>) -> Result<(), Report> {
        if tasks.is_empty() {
            return Ok(());
        }
        Arc::make_mut(&mut self.tasks).extend(tasks);
        if self.tasks.len() > DEFERRED_MAX {
            return Err(Report::new(SqlState::OUT_OF_MEMORY, "out of memory")
                .with_detail(format!("More than {DEFERRED_MAX} checks of foreign keys are deferred.")));
        }
        Ok(())
    }

    /// Takes the tasks of these constraints, or all, in their order.
    pub fn take(&mut self, constraints: Option<&[Oid]>) -> Vec<Task> {
        let tasks = Arc::unwrap_or_clone(std::mem::take(&mut self.tasks));
        let Some(constraints) = constraints else { return tasks };
        let (taken, left) = tasks.into_iter().partition(|task| constraints.contains(&task.constraint));
        self.tasks = Arc::new(left);
        taken
    }

    /// The place that was reached.
    pub fn mark(&self) -> DeferredMark {
        DeferredMark { tasks: Arc::clone(&self.tasks), modes: self.modes.clone() }
    }

    /// Forgets what came since, and has again what was taken since: what it was found to fulfil may be undone.
    pub fn back_to(&mut self, mark: &DeferredMark) {
        self.tasks = Arc::clone(&mark.tasks);
        self.modes = mark.modes.clone();
    }

    /// SET CONSTRAINTS.
    pub fn set_modes(&mut self, constraints: Option<&[Oid]>, deferred: bool) {
        self.modes.set(constraints, deferred);
    }
}

impl Task {
    /// Whether it may wait at all.
    pub fn can_wait(&self) -> bool {
        match &self.what {
            What::Referencing { .. } | What::Fires(_) => true,
            What::Gone { action, .. } => *action == catalog::objects::ReferentialAction::NoAction,
        }
    }
}

/// Runs SET CONSTRAINTS.
pub async fn set_constraints(session: &mut Session, names: &ConstraintNames, deferred: bool) -> Result<StatementResult, Report> {
    let done = || Ok(StatementResult::Command("SET CONSTRAINTS".to_owned()));
    if !session.transaction.is_begun() {
        let message = "SET CONSTRAINTS can only be used in transaction blocks";
        session.notices.push(Report::new(SqlState::NO_ACTIVE_SQL_TRANSACTION, message));
    }
    let constraints = match names {
        ConstraintNames::All => None,
        ConstraintNames::These(names) => {
            let mut oids = Vec::new();
            for name in names {
                oids.extend(named(session, name, deferred)?);
            }
            Some(oids)
        }
    };
    session.transaction.set_constraints(constraints.as_deref(), deferred);
    if !deferred {
        check::run_deferred(session, constraints.as_deref()).await?;
    }
    done()
}

/// The deferrable constraints of a name, in the first schema that has one; another kind is refused when it is to be deferred.
fn named(session: &Session, name: &sqlparser::ast::ObjectName, deferred: bool) -> Result<Vec<Oid>, Report> {
    let (schema, bare) = crate::ddl::split_name(name)?;
    let (state, settings) = (session.state(), session.expression_settings());
    if let Some(schema) = schema.as_ref().filter(|schema| state.schema_named(schema).is_none()) {
        return Err(Report::new(SqlState::INVALID_SCHEMA_NAME, format!("schema \"{schema}\" does not exist")));
    }
    let path = schema.map_or_else(|| settings.search_path.to_vec(), |schema| vec![schema]);
    for schema in path.iter().filter_map(|name| state.schema_named(name)) {
        let tables: Vec<_> = state.tables_in(schema.oid).collect();
        let uniques: Vec<_> =
            tables.iter().flat_map(|table| table.uniques.iter().filter(|u| u.name == bare).map(|u| (u.oid, table.timing_of(u)))).collect();
        let is_other = uniques.iter().any(|(_, timing)| timing.is_none())
            || tables.iter().any(|table| table.checks.iter().any(|check| check.name == bare));
        let keys: Vec<&ForeignKey> = tables.iter().flat_map(|table| &table.foreign_keys).filter(|key| key.name == bare).collect();
        let deferrable: Vec<Oid> = keys.iter().filter(|key| key.is_deferrable).map(|key| key.oid).collect();
        let fired: Vec<_> = tables.iter().flat_map(|table| &table.triggers).filter(|trigger| trigger.name == bare).collect();
        let fired: Vec<(Oid, ConstraintTiming)> = fired
            .into_iter()
            .map(|trigger| (trigger.oid, trigger.constraint))
            .chain(uniques)
            .filter_map(|(oid, t)| Some((oid, t?)))
            .collect();
        let waiting = fired.iter().filter(|(_, timing)| timing.is_deferrable).map(|(oid, _)| *oid);
        let deferrable: Vec<Oid> = deferrable.into_iter().chain(waiting).collect();
        let is_other = is_other || deferrable.len() < keys.len() + fired.len();
        if is_other && deferred {
            return Err(Report::new(SqlState::WRONG_OBJECT_TYPE, format!("constraint \"{bare}\" is not deferrable")));
        }
        if is_other || !deferrable.is_empty() {
            return Ok(deferrable);
        }
    }
    Err(Report::new(SqlState::UNDEFINED_OBJECT, format!("constraint \"{bare}\" does not exist")))
}
