//! What one statement records about the rows that it writes, for constraints and triggers.

use std::collections::{HashMap, HashSet};

use batch::memory::SpillList;
use bytes::Bytes;
use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;
use schema::write_set::RowEvent;

/// The records of the running statement. A function that it calls starts with an empty one.
#[derive(Default)]
pub struct StatementState {
    /// The rows that it wrote, as far as foreign keys and triggers must know of them.
    pub row_events: SpillList<RowEvent>,
    /// The referenced rows that it has found.
    pub found_keys: FoundKeys,
    /// The columns that it assigns, for UPDATE OF triggers.
    pub assigned: Assigned,
    /// The table that its running part writes, if it has parts and fires triggers.
    pub(crate) part_target: Option<Oid>,
    /// The rows that it has changed, for transition tables.
    pub changed_rows: ChangedRows,
    /// Set if it carries out a foreign key's action through rules.
    pub(crate) action: Option<Box<crate::triggers::RewrittenAction>>,
    /// Set by TRUNCATE and table rewrites: no row is looked at for foreign keys or triggers.
    pub ignores_row_events: bool,
    /// Whether the point path may leave its write in the transaction's buffer.
    pub may_buffer: bool,
    /// Whether it is all of its block, so that the point path may commit the block's work.
    pub(crate) may_commit: bool,
    /// The `xmin` of the rows that it writes, if it returns that.
    pub(crate) stamp: Option<u32>,
    /// The running attempt at it.
    pub(crate) attempt: crate::execute::attempt::Attempt,
    /// Set if its reader may stop early.
    pub(crate) pace: crate::cursors::paced::Pace,
    /// What its plans need to call its locking queries.
    pub(crate) locking: Option<Box<crate::locks::called_locking::CalledLocking>>,
}

impl StatementState {
    /// Forgets the rows of an earlier statement, attempt or step. The steps of an action keep
    /// theirs, because they are followed up together.
    pub(crate) fn forget_rows(&mut self, is_step: bool) {
        match &mut self.action {
            Some(_) if is_step => return,
            Some(action) => action.forget_steps(),
            None => {}
        }
        self.row_events.clear();
        self.found_keys.clear();
    }

    /// Keeps the events of rows that are sent.
    pub(crate) fn keep_events(&mut self, events: Vec<RowEvent>) -> Result<(), Report> {
        if self.ignores_row_events { Ok(()) } else { self.row_events.extend(events) }
    }
}

/// What a statement has found of rows that it references; they are locked.
pub type FoundKeys = HashSet<(Oid, Bytes)>;

/// The rows that a statement has changed, before and after, by table and event: for triggers that
/// read them as tables.
pub type ChangedRows = HashMap<(Oid, &'static str), (Vec<Vec<Datum>>, Vec<Vec<Datum>>)>;

/// The columns that a statement assigns, by table: UPDATE OF asks for them.
pub type Assigned = HashMap<Oid, Vec<i16>>;
