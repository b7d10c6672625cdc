//! The tables and views that have been read under one snapshot, of a block or of a statement.
//!
//! In PostgreSQL a schema change waits for a table's readers. Here readers take no lock, so another
//! transaction can give a table's name to a copy, or take rows from it with a child. The snapshot
//! would find less than before, so its next query that reads that name fails instead.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use catalog::state::CatalogState;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;

use crate::coordinator::Coordinator;

/// See the module.
pub struct UsedTables {
    earlier: Vec<FirstUses>,
    /// Its schema is that of the last check.
    current: FirstUses,
    /// The relations that are known to be whole in that schema.
    checked: BTreeSet<Oid>,
    /// The schema in which each relation was last read.
    used: BTreeMap<Oid, Arc<CatalogState>>,
    /// The tables that show newer rows than the snapshot has, and their ancestors.
    overtaken: BTreeSet<Oid>,
}

/// The relations whose definitions were read for the first time under one schema.
struct FirstUses {
    /// The committed schema, without the block's own changes.
    state: Arc<CatalogState>,
    relations: BTreeSet<Oid>,
}

impl UsedTables {
    /// Those of a snapshot that has read nothing yet.
    pub fn new(coordinator: &Coordinator) -> Self {
        Self {
            earlier: Vec::new(),
            current: FirstUses { state: coordinator.state(), relations: BTreeSet::new() },
            checked: BTreeSet::new(),
            used: BTreeMap::new(),
            overtaken: BTreeSet::new(),
        }
    }

    /// Notes the relations that a statement is about to read. It fails with 40001 if one of them
    /// has lost rows or values that were read earlier.
    pub fn admit(
        &mut self,
        coordinator: &Coordinator,
        relations: impl Iterator<Item = Oid>,
    ) -> Result<(), Report> {
        if self.current.state.schema_version() != coordinator.cache.peek().schema_version() {
            self.advance(coordinator.state());
        }
        for relation in relations {
            if self.overtaken.contains(&relation) || self.is_replaced(relation) {
                let message = "could not serialize access due to concurrent schema change";
                return Err(Report::new(SqlState::SERIALIZATION_FAILURE, message)
                    .with_hint("The transaction might succeed if retried."));
            }
            self.note(relation);
        }
        Ok(())
    }

    pub(crate) fn has_any(&self) -> bool {
        !self.used.is_empty()
    }

    /// Notes that the transaction has written rows into a table that others have committed since
    /// its snapshot. It cannot read that table any more.
    pub(crate) fn note_overtaken(&mut self, state: &CatalogState, table: Oid) {
        let mut open = vec![table];
        while let Some(next) = open.pop() {
            if self.overtaken.insert(next) {
                open.extend(state.table_ref(next).into_iter().flat_map(|table| &table.parents));
            }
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
