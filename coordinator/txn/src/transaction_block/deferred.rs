//! Constraint checks and trigger firings that wait for the end of the transaction, and the modes
//! that SET CONSTRAINTS gives them.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher, Hash};
use std::sync::Arc;

use catalog::objects::triggers::ConstraintTiming;
use common::error::Report;
use common::ids::Oid;
use schema::foreign_keys::CompiledKey;

use super::tasks::{Task, Tasks};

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
    tasks: Arc<Tasks>,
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
    tasks: Arc<Tasks>,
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
        self.tasks.are_about(table)
    }

    /// Whether a constraint waits for nothing but rows that have kept their reference.
    pub(crate) fn follows_only_kept(&self, constraint: Oid) -> bool {
        self.tasks.are_all_kept(constraint)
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
        let all = Arc::make_mut(&mut self.tasks);
        tasks.into_iter().try_for_each(|task| all.push(task))
    }

    /// Takes the tasks of these constraints, or all.
    pub fn take(&mut self, constraints: Option<&[Oid]>) -> Result<Tasks, Report> {
        let Some(constraints) = constraints else {
            return Ok(Arc::unwrap_or_clone(std::mem::take(&mut self.tasks)));
        };
        let (taken, left) = Tasks::clone(&self.tasks).divide(constraints)?;
        self.tasks = Arc::new(left);
        Ok(taken)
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
