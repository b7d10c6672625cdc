//! The rows of a statement's target tables that its functions and triggers have written.
//!
//! The statement has found its rows at a snapshot that has none of those writes, so it must not
//! write such a row. An owner cannot tell: all of a transaction's own versions look alike. So the
//! transaction notes the keys as it sends them, for as long as the statement holds its watch.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use batch::memory::Reservation;
use bytes::Bytes;
use catalog::state::CatalogState;
use common::error::Report;
use common::ids::RelationId;
use parking_lot::Mutex;
use rpc::worker_api::PartitionWrites;
use schema::target_tree::TargetTree;

use super::Transaction;

/// What a noted row takes beside its key.
const ROW_BYTES: usize = 64;

/// See the module.
pub struct RowWatch {
    state: Arc<CatalogState>,
    tables: Vec<Arc<TargetTree>>,
    /// Whether the statement's own writes are noted too.
    notes_all: bool,
    noted: Mutex<Noted>,
    memory: Reservation,
}

#[derive(Default)]
struct Noted {
    /// The stage of the transaction in which each row was first written.
    rows: HashMap<(RelationId, Bytes), u32>,
    bytes: usize,
    is_paused: bool,
}

impl Transaction {
    /// Notes its writes in a watch, for as long as that exists.
    pub fn watch(&mut self, watch: &Arc<RowWatch>) {
        self.watches.retain(|known| known.strong_count() > 0);
        self.watches.push(Arc::downgrade(watch));
    }

    pub(super) fn live_watches(&self) -> impl Iterator<Item = Arc<RowWatch>> + '_ {
        self.watches.iter().filter_map(Weak::upgrade)
    }
}

impl RowWatch {
    /// A watch on the rows of these tables.
    pub fn new(state: Arc<CatalogState>, tables: Vec<Arc<TargetTree>>, notes_all: bool) -> Self {
        let memory = Reservation::new("the keys of the rows that functions have changed");
        Self { state, tables, notes_all, noted: Mutex::default(), memory }
    }

    /// Whether a row was written. It fails if the keys have outgrown the memory budget.
    pub fn has(&self, relation: RelationId, key: &Bytes) -> Result<bool, Report> {
        let noted = self.noted.lock();
        if noted.rows.is_empty() {
            return Ok(false);
        }
        self.memory.resize(noted.bytes)?;
        Ok(noted.rows.contains_key(&(relation, key.clone())))
    }

    /// Forgets all rows, for a caller that reads them again. Returns whether there were any.
    pub fn reset(&self) -> bool {
        !std::mem::take(&mut *self.noted.lock()).rows.is_empty()
    }

    /// Says whether the next writes are the statement's own.
    pub fn pause(&self, is_paused: bool) {
        self.noted.lock().is_paused = is_paused && !self.notes_all;
    }

    pub(super) fn note(&self, part: &PartitionWrites, stage: u32) {
        let noted = &mut *self.noted.lock();
        if noted.is_paused || !self.covers(part.relation) {
            return;
        }
        for write in &part.writes {
            let before = noted.rows.len();
            // The original would keep the other keys of its allocation.
            noted.rows.entry((part.relation, Bytes::copy_from_slice(&write.key))).or_insert(stage);
            noted.bytes += (noted.rows.len() - before) * (ROW_BYTES + write.key.len());
        }
    }

    /// Forgets the writes after a stage, which were undone.
    pub(super) fn go_back(&self, stage: u32) {
        let Noted { rows, bytes, .. } = &mut *self.noted.lock();
        for ((_, key), _) in rows.extract_if(|_, written| *written > stage) {
            *bytes -= ROW_BYTES + key.len();
        }
    }

    fn covers(&self, relation: RelationId) -> bool {
        let table = self.state.table_of_storage(relation).filter(|it| it.storage == relation);
        table.is_some_and(|table| self.tables.iter().any(|tree| tree.position(table.oid).is_ok()))
    }
}
