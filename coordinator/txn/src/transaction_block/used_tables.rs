//! The tables that a block has used under its snapshot.
//!
//! In PostgreSQL a schema change waits for a table's readers. Here readers take no lock, so another
//! transaction can give a table's name to a copy, or take rows from it with a child. The snapshot
//! would find less than before, so the block's next statement on that table fails instead.

use std::collections::BTreeSet;
use std::sync::Arc;

use catalog::state::CatalogState;
use common::error::Report;
use common::ids::{CatalogVersion, Oid};
use common::sqlstate::SqlState;

use super::{Block, TransactionBlock};
use crate::coordinator::Coordinator;

pub(super) struct UsedTables {
    /// The committed schema at the last check, without the block's own changes.
    state: Arc<CatalogState>,
    version: CatalogVersion,
    used: BTreeSet<Oid>,
    replaced: BTreeSet<Oid>,
}

impl TransactionBlock {
    /// 40001 if one of a statement's relations stands for a table that the block has used, and has
    /// lost rows or values of the snapshot.
    pub fn refuse_replaced(
        &mut self,
        coordinator: &Coordinator,
        mut relations: impl Iterator<Item = Oid>,
    ) -> Result<(), Report> {
        let Some(block) = self.keeping_snapshot() else { return Ok(()) };
        let version = coordinator.cache.peek().schema_version();
        let tables = block.used_tables.get_or_insert_with(|| UsedTables {
            state: coordinator.state(),
            version,
            used: BTreeSet::new(),
            replaced: BTreeSet::new(),
        });
        if tables.version != version {
            let now = coordinator.state();
            let replaced =
                tables.used.iter().filter_map(|it| now.replacement_of(*it, &tables.state));
            tables.replaced.extend(replaced);
            (tables.state, tables.version) = (now, version);
        }
        if relations.any(|relation| tables.replaced.contains(&relation)) {
            let message = "could not serialize access due to concurrent schema change";
            return Err(Report::new(SqlState::SERIALIZATION_FAILURE, message)
                .with_hint("The transaction might succeed if retried."));
        }
        Ok(())
    }

    /// Notes the relations of a statement that has run.
    pub fn note_used(&mut self, relations: impl Iterator<Item = Oid>) {
        if let Some(tables) = self.0.as_mut().and_then(|block| block.used_tables.as_mut()) {
            tables.used.extend(relations);
        }
    }

    fn keeping_snapshot(&mut self) -> Option<&mut Block> {
        let block = self.0.as_deref_mut()?;
        (block.modes.isolation.keeps_snapshot() && block.snapshot.is_some()).then_some(block)
    }
}
