//! What constraints demand because of written rows, at the end of a statement or a transaction.

use std::collections::BTreeSet;

use batch::memory::{SpillList, Spillable};
use bytes::Bytes;
use catalog::objects::ReferentialAction;
use common::datum::Datum;
use common::error::Report;
use common::ids::{Oid, RelationId};
use functions::sizes::row_bytes;
use schema::write_set::RowEvent;
use serde::{Deserialize, Serialize};

/// What a constraint demands because of one row.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Task {
    pub constraint: Oid,
    /// The referencing table.
    pub child: Oid,
    /// Its position among the statement's: of several violations the first is reported.
    pub number: usize,
    pub what: What,
}

/// See [`Task`].
#[derive(Clone, Debug, Serialize, Deserialize)]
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

/// Any number of tasks. Each list has one variant of [`What`], in the order of the rows.
#[derive(Clone, Debug, Default)]
pub struct Tasks {
    pub referencing: SpillList<Task>,
    pub gone: SpillList<Task>,
    pub fires: SpillList<Task>,
    kinds: BTreeSet<Kind>,
}

/// What can be asked about tasks without reading them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Kind {
    constraint: Oid,
    child: Oid,
    /// The table of the row that has changed.
    written: Oid,
    is_kept: bool,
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

impl Spillable for Task {
    fn heap_bytes(&self) -> usize {
        match &self.what {
            What::Referencing { row, values, .. } => row.len() + row_bytes(values),
            What::Gone { old, new, .. } => row_bytes(old) + new.as_deref().map_or(0, row_bytes),
            What::Fires(event) => size_of::<RowEvent>() + event.heap_bytes(),
        }
    }
}

impl Tasks {
    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.kinds.is_empty()
    }

    /// Adds a task.
    pub fn push(&mut self, task: Task) -> Result<(), Report> {
        let Task { constraint, child, .. } = task;
        let (list, written, is_kept) = match task.what {
            What::Referencing { is_kept, .. } => (&mut self.referencing, child, is_kept),
            What::Gone { table, .. } => (&mut self.gone, table, false),
            What::Fires(_) => (&mut self.fires, child, false),
        };
        self.kinds.insert(Kind { constraint, child, written, is_kept });
        list.push(task)
    }

    /// Their constraints, each with its referencing table.
    pub fn constraints(&self) -> impl Iterator<Item = (Oid, Oid)> {
        self.kinds.iter().map(|kind| (kind.constraint, kind.child))
    }

    /// Whether one is about the change of a row of a table.
    pub(super) fn are_about(&self, table: Oid) -> bool {
        self.kinds.iter().any(|kind| kind.written == table)
    }

    /// Whether those of a constraint are all about rows that have kept their reference.
    pub(super) fn are_all_kept(&self, constraint: Oid) -> bool {
        self.kinds.iter().all(|kind| kind.constraint != constraint || kind.is_kept)
    }

    /// Those of these constraints, and the others.
    pub(super) fn divide(self, constraints: &[Oid]) -> Result<(Self, Self), Report> {
        if !self.constraints().any(|(constraint, _)| constraints.contains(&constraint)) {
            return Ok((Self::default(), self));
        }
        let (mut named, mut others) = (Self::default(), Self::default());
        let lists = [self.referencing, self.gone, self.fires];
        for piece in lists.into_iter().flat_map(SpillList::into_pieces) {
            for task in piece? {
                match constraints.contains(&task.constraint) {
                    true => named.push(task)?,
                    false => others.push(task)?,
                }
            }
        }
        Ok((named, others))
    }
}
