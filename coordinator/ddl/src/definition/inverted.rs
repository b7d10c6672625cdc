//! Which GIN, GiST and SP-GiST indexes get entries ([`batch::inverted`]).

use batch::inverted::{is_inverted, key_for};
use catalog::objects::{Index, IndexState, Table};
use common::error::Report;
use common::sqlstate::SqlState;

/// The index as it is built now, if it can be inverted or has graphs.
pub(crate) fn with_tokens(table: &Table, index: &Index) -> Option<Index> {
    if index.is_vector() {
        return Some(Index { state: IndexState::Building, ..index.clone() });
    }
    let key = key_for(table, index).filter(|_| !index.calls_routines())?;
    Some(Index { key, is_ordered: false, state: IndexState::Building, ..index.clone() })
}

/// The warning for a new index that has no entries.
pub(crate) fn unused_warning(index: &Index) -> Option<Report> {
    if index.has_entries() || is_inverted(index) || index.is_vector() {
        return None;
    }
    let detail = if index.calls_routines() {
        "Entries of this kind of index cannot be computed with its user-defined functions."
    } else {
        "Its access method is not implemented for the types of its columns."
    };
    let message = format!("index \"{}\" has no entries, and queries will not use it", index.name);
    Some(Report::new(SqlState::WARNING, message).with_detail(detail))
}
