//! Which GIN indexes get entries ([`query::inverted`]).

use catalog::objects::{Index, IndexState, Table};
use catalog::rebalance::planning::require_protocol;
use catalog::state::CatalogState;

/// The index as it is built now, if it can be inverted. A worker of an earlier release would not
/// maintain the entries.
pub(crate) fn with_tokens(state: &CatalogState, table: &Table, index: &Index) -> Option<Index> {
    let key = query::inverted::key_for(table, index).filter(|_| {
        require_protocol(state).is_ok() && !index.has_entries() && !index.calls_routines()
    })?;
    Some(Index { key, state: IndexState::Building, ..index.clone() })
}
