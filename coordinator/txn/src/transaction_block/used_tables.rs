//! The tables and views that a block has read under its snapshot.
//!
//! In PostgreSQL a schema change waits for a table's readers. Here readers take no lock, so another
//! transaction can give a table's name to a copy, or take rows from it with a child. The snapshot
//! would find less than before, so the block's next statement that reads that name fails instead.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use catalog::state::CatalogState;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;

use super::{Block, TransactionBlock};
use crate::coordinator::Coordinator;

pub(super) struct UsedTables {
    earlier: Vec<FirstUses>,
    /// Its schema is that of the last check.
    current: FirstUses,
    /// The relations that are known to be whole in that schema.
    checked: BTreeSet<Oid>,
    /// The schema in which each relation was last read.
    used: BTreeMap<Oid, Arc<CatalogState>>,
}

/// The relations whose definitions a block has read for the first time under one schema.
struct FirstUses {
    /// The committed schema, without the block's own changes.
    state: Arc<CatalogState>,
    relations: BTreeSet<Oid>,
}

impl UsedTables {
    fn new(state: Arc<CatalogState>) -> Self {
        Self {
            earlier: Vec::new(),
            current: FirstUses { state, relations: BTreeSet::new() },
            checked: BTreeSet::new(),
            used: BTreeMap::new(),
        }
    }

    fn advance(&mut self, state: Arc<CatalogState>) {
        let current = FirstUses { state, relations: BTreeSet::new() };
        let ended = std::mem::replace(&mut self.current, current);
        self.earlier.extend((!ended.relations.is_empty()).then_some(ended));
        self.checked.clear();
    }

    fn note(&mut self, relation: Oid) {
        let now = &self.current.state;
        let last = self.used.get(&relation);
        if last.is_some_and(|last| Arc::ptr_eq(last, now)) {
            return;
        }
        if last.is_none_or(|last| !now.defines_alike(relation, last)) {
            self.current.relations.insert(relation);
        }
        self.used.insert(relation, Arc::clone(now));
    }

    fn is_replaced(&mut self, relation: Oid) -> bool {
        if self.earlier.is_empty() || self.checked.contains(&relation) {
            return false;
        }
        let now = &self.current.state;
        if self.earlier.iter().any(|then| now.replaces(relation, &then.state, &then.relations)) {
            return true;
        }
        self.checked.insert(relation);
        false
    }
}

impl TransactionBlock {
    /// 40001 if one of the relations that a statement reads has lost rows or values which the block
    /// has read.
    pub fn refuse_replaced(
        &mut self,
        coordinator: &Coordinator,
        mut relations: impl Iterator<Item = Oid>,
    ) -> Result<(), Report> {
        let Some(block) = self.keeping_snapshot() else { return Ok(()) };
        let tables = block.used_tables.get_or_insert_with(|| UsedTables::new(coordinator.state()));
        if tables.current.state.schema_version() != coordinator.cache.peek().schema_version() {
            tables.advance(coordinator.state());
        }
        if relations.any(|relation| tables.is_replaced(relation)) {
            let message = "could not serialize access due to concurrent schema change";
            return Err(Report::new(SqlState::SERIALIZATION_FAILURE, message)
                .with_hint("The transaction might succeed if retried."));
        }
        Ok(())
    }

    /// Notes the relations that a statement has read.
    pub fn note_used(&mut self, relations: impl Iterator<Item = Oid>) {
        if let Some(tables) = self.0.as_mut().and_then(|block| block.used_tables.as_mut()) {
            relations.for_each(|relation| tables.note(relation));
        }
    }

    fn keeping_snapshot(&mut self) -> Option<&mut Block> {
        let block = self.0.as_deref_mut()?;
        (block.modes.isolation.keeps_snapshot() && block.snapshot.is_some()).then_some(block)
    }
}
