//! Fills a new key space from the rows that this group owns. All groups of a table do so at once.
//!
//! Rows are read without locks ([`scan`]), and what is made of them is sorted ([`sorted_run`]):
//! written in order, the table files of one run need no merge.
//!
//! | key space | module | how a run is written |
//! | --- | --- | --- |
//! | a local index | [`local`] | into the shard of its rows, as [`files`] if it is large |
//! | a synchronous global index | [`global`] | by [`delivery`] to the groups that own its keys |
//! | the copy of a table | [`copy`] | likewise |
//!
//! An index has the rows as they are when it is complete, and as they are later. A snapshot from
//! before that may see older versions of rows that the index never had: as in PostgreSQL, such a
//! snapshot must not be read through it.

mod copy;
mod delivery;
mod files;
mod global;
mod local;
mod receipt;
mod scan;
mod sorted_run;

use std::sync::Arc;

use catalog::objects::IndexScope;
use common::ids::{CatalogVersion, Oid};
use rpc::locks::LockWait;

use self::scan::{Built, Scanner};
use crate::core::Core;
use crate::error::{Result, WorkerError};
use crate::index::entries::{EntryMaker, with_pending_columns};
use crate::locks::writers::OLD_WRITERS_LIMIT;

impl Core {
    /// See [`rpc::worker_api::WorkerApi::build_index`].
    pub(crate) async fn build_index(
        self: &Arc<Self>,
        version: CatalogVersion,
        oid: Oid,
        wait: Option<LockWait>,
    ) -> Result<Built> {
        let state = self.state(version).await?;
        let index = state.index(oid).ok_or(WorkerError::UnknownIndex(oid))?;
        let table = state.table(index.table).ok_or(WorkerError::UnknownIndex(oid))?;
        // An open transaction that builds an index has locked its table.
        let has_writers = state.creator_of(index.storage).is_none();
        if has_writers {
            self.writers
                .wait_for_version(table.storage, state.version(), OLD_WRITERS_LIMIT)
                .await?;
        }
        let maker =
            Arc::new(EntryMaker::new(&with_pending_columns(&state, &table, &index), &index)?);
        let sources = self.owned(&state, table.storage);
        let scanner = Scanner::new(self, table.storage, sources, Arc::clone(&maker) as _);
        if index.scope != IndexScope::Local {
            return global::Build::new(scanner, maker, has_writers, wait).run().await;
        }
        let is_unique = index.unique;
        let build = |scanner| {
            local::Build { scanner, maker: Arc::clone(&maker), has_writers, is_unique }.run()
        };
        let built = scanner.each_partition(build).await?;
        self.pipeline.sync().await?;
        Ok(built)
    }
}
