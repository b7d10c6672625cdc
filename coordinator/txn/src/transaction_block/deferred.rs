//! Constraint checks and trigger firings that wait for the end of the transaction, and the modes
//! that SET CONSTRAINTS gives them.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher, Hash};
use std::sync::Arc;

use bytes::Bytes;
use catalog::objects::ReferentialAction;
use catalog::objects::triggers::ConstraintTiming;
use common::datum::Datum;
use common::error::Report;
use common::ids::{Oid, RelationId};
use common::sqlstate::SqlState;
use schema::foreign_keys::CompiledKey;
use schema::write_set::RowEvent;

/// What a constraint demands because of one row.
#[derive(Clone, Debug)]
pub struct Task {
    pub constraint: Oid,
    /// The referencing table.
    pub child: Oid,
    /// Its position among the statement's: of several violations the first is reported.
    pub number: usize,
    pub what: What,
}

/// See [`Task`].
#[derive(Clone, Debug)]
pub enum What {
    /// The row at that key references these values. `storage` is the key space that the referencing
    /// table had when the row was written. A row that `is_kept` had equal values before, under
    /// another key or in another spelling.
    Referencing { storage: RelationId, row: Bytes, values: Vec<Datum>, is_kept: bool },
    /// These values are no longer those of a referenced row of `table`; with the new ones, when it
    /// is still there.
    Gone { table: Oid, action: ReferentialAction, old: Vec<Datum>, new: Option<Vec<Datum>> },
    /// A constraint's trigger runs for this row.
    Fires(Box<RowEvent>),
}

/// Checks that a transaction may defer.
const DEFERRED_MAX: usize = 5_000_000;
/// Beyond so many missing parents in a transaction, an old orphan is checked like a new one.
const MISSING_PARENTS_MAX: usize = 1_000_000;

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
    /// The reasons that have come up, each with the hash of its missing parent.
    orphans: HashSet<(u64, Orphans)>,
    /// The same in their order, for a rollback to a savepoint.
    orphans_in_order: Vec<(u64, Orphans)>,
}

/// Why the checks of NOT VALID foreign keys have passed over rows without a parent. A new orphan
/// that moves gives both reasons, one for each of its checks, so a block may use only one for each
/// missing parent.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Orphans {
    /// They had their references before, so they may be older than the key.
    Old,
    /// They are no longer where they were written, or the transaction has removed their parent.
    Gone,
}

/// A position in [`Deferred`], to go back to.
#[derive(Clone, Debug, Default)]
pub struct DeferredMark {
    tasks: Arc<Vec<Task>>,
    modes: ConstraintModes,
    orphans: usize,
}

impl Deferred {
    /// Whether tasks of that constraint wait, if they can ([`Task::can_wait`]).
    pub fn defers(&self, key: &CompiledKey) -> bool {
        let key = &key.definition;
        self.defers_trigger(
            key.oid,
            ConstraintTiming {
                is_deferrable: key.is_deferrable,
                initially_deferred: key.initially_deferred,
            },
        )
    }

    /// Whether a constraint's trigger waits.
    pub fn defers_trigger(&self, trigger: Oid, timing: ConstraintTiming) -> bool {
        self.modes.defers(trigger, timing)
    }

    /// Whether nothing waits.
    pub fn is_empty(&self) -> bool {
        self.tasks.is_empty()
    }

    /// Whether the change of a row of a table has yet to be looked at.
    pub(crate) fn is_about(&self, table: Oid) -> bool {
        self.tasks.iter().any(|task| match task.what {
            What::Gone { table: referenced, .. } => referenced == table,
            What::Referencing { .. } | What::Fires(_) => task.child == table,
        })
    }

    /// Whether a constraint waits for nothing but rows that have kept their reference.
    pub(crate) fn follows_only_kept(&self, constraint: Oid) -> bool {
        let mut own = self.tasks.iter().filter(|task| task.constraint == constraint);
        own.all(|task| matches!(task.what, What::Referencing { is_kept: true, .. }))
    }

    /// Whether a check may pass over an orphan for this reason, which then excludes the other.
    pub(crate) fn excuses(&mut self, parent: impl Hash, reason: Orphans) -> bool {
        let hash = self.orphans.hasher().hash_one(parent);
        let is_full = self.orphans.len() >= MISSING_PARENTS_MAX;
        if !is_full && self.orphans.insert((hash, reason)) {
            self.orphans_in_order.push((hash, reason));
        }
        match reason {
            Orphans::Old => !is_full && !self.orphans.contains(&(hash, Orphans::Gone)),
            Orphans::Gone => !self.orphans.contains(&(hash, Orphans::Old)),
        }
    }

    /// Keeps tasks.
    pub fn add(&mut self, tasks: Vec<Task>) -> Result<(), Report> {
        if tasks.is_empty() {
            return Ok(());
        }
        Arc::make_mut(&mut self.tasks).extend(tasks);
        if self.tasks.len() > DEFERRED_MAX {
            return Err(Report::new(SqlState::OUT_OF_MEMORY, "out of memory").with_detail(
                format!("More than {DEFERRED_MAX} checks of foreign keys are deferred."),
            ));
        }
        Ok(())
    }

    /// Takes the tasks of these constraints, or all, in their order.
    pub fn take(&mut self, constraints: Option<&[Oid]>) -> Vec<Task> {
        let tasks = Arc::unwrap_or_clone(std::mem::take(&mut self.tasks));
        let Some(constraints) = constraints else { return tasks };
        let (taken, left) =
            tasks.into_iter().partition(|task| constraints.contains(&task.constraint));
        self.tasks = Arc::new(left);
        taken
    }

    /// The position that was reached.
    pub fn mark(&self) -> DeferredMark {
        let orphans = self.orphans_in_order.len();
        DeferredMark { tasks: Arc::clone(&self.tasks), modes: self.modes.clone(), orphans }
    }

    /// Forgets what came since, and has again what was taken since: what it was found to fulfil may
    /// be undone.
    pub fn back_to(&mut self, mark: &DeferredMark) {
        self.tasks = Arc::clone(&mark.tasks);
        self.modes = mark.modes.clone();
        let kept = mark.orphans.min(self.orphans_in_order.len());
        for undone in self.orphans_in_order.drain(kept..) {
            self.orphans.remove(&undone);
        }
    }

    /// SET CONSTRAINTS.
    pub fn set_modes(&mut self, constraints: Option<&[Oid]>, deferred: bool) {
        self.modes.set(constraints, deferred);
    }
}

impl Task {
    /// Whether it may wait at all.
    pub(crate) fn can_wait(&self) -> bool {
        match &self.what {
            What::Referencing { .. } | What::Fires(_) => true,
            What::Gone { action, .. } => *action == ReferentialAction::NoAction,
        }
    }
}
