//! Vector indexes: a graph in memory for each partition that this group leads.
//!
//! The rows are the truth, and a graph only proposes which of them to compare. A search reads each
//! proposed row at its snapshot, and computes its exact distance.
//!
//! A write stores nothing for the index. The storage engine reports the keys that it applies, and
//! they are *pending* until a task has put their committed versions into the graph. A search
//! compares the pending rows too, so no commit waits for the graph, and none is missed.
//!
//! Pending keys need not survive the leader: the next one reads all vectors from the rows anyway.
//! It takes the links from the last saved graph, removes the nodes that have no row, and links the
//! others. A move, a split, a merge and a restore are the same case. Meanwhile the partition is
//! scanned.
//!
//! | module | contents |
//! | --- | --- |
//! | `definition` | from a stored row to its vector |
//! | `pending`, `contents`, [`graphs`] | state: pending keys, a graph with its rows' versions, and all graphs of the group |
//! | [`supervisor`] | starts a task for each graph that the catalog asks for |
//! | `tending` | that task: loads, follows writes, removes nodes |
//! | `saved_links` | links in the index's key space |
//! | `search` | [`rpc::reads::Nearest`] |

mod contents;
mod definition;
pub(crate) mod graphs;
mod pending;
mod saved_links;
mod search;
pub(crate) mod supervisor;
mod tending;

/// A row's key, which several tables share.
type Key = std::sync::Arc<[u8]>;
