//! What a vector index takes from a stored row.

use std::borrow::Cow;

use batch::vector_index::VectorIndex;
use catalog::objects::Index;
use catalog::state::CatalogState;
use common::ids::{Oid, RelationId};

use crate::error::{Result, WorkerError};
use crate::index::entries::{EntryMaker, with_pending_columns};

pub(super) struct Definition {
    pub(super) oid: Oid,
    pub(super) storage: RelationId,
    pub(super) table: RelationId,
    pub(super) index: VectorIndex,
    maker: EntryMaker,
}

impl Definition {
    /// `None` for an index without graphs.
    pub(super) fn of(state: &CatalogState, index: &Index) -> Option<Self> {
        let table = with_pending_columns(state, state.table_ref(index.table)?, index);
        let warn = |error: &WorkerError| {
            tracing::warn!(%error, index = %index.oid, "a vector index gets no graph");
        };
        Some(Self {
            oid: index.oid,
            storage: index.storage,
            table: table.storage,
            index: VectorIndex::of(&table, index)?,
            maker: EntryMaker::new(&table, index).inspect_err(warn).ok()?,
        })
    }

    /// See [`EntryMaker::only_value`].
    pub(super) fn vector<'r>(&self, row: &'r [u8]) -> Result<Option<Option<Cow<'r, [u8]>>>> {
        self.maker.only_value(row)
    }
}
