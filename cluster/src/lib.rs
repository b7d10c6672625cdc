//! A process as a member of a cluster: it holds the replicas that the catalog gives it, and serves
//! the groups that it leads.
//!
//! | module | contents |
//! | --- | --- |
//! | [`host`] | the [`Host`]: joining, following the catalog's placement, watching its links, leaving; the calls of `rpc::host_api` |
//! | [`view`] | what any node keeps of the cluster: the catalog's state, and the routes |
//! | `group_slot` | a replica of a group, and the worker that serves it while it leads |
//! | `catalog_slot` | a copy of the catalog, and the service that runs while it leads |
//! | `replica_slot` | what both do with their Raft replica: running it, and rebuilding a damaged copy |
//! | `context` | what the slots share once the host has joined |
//! | `gossip` | the health and load of all nodes |
//! | `leader_slot` | the door between calls and whoever serves a group now |
//! | `steering` | what a leader does beside serving: membership changes, and handing over |
//! | [`recovery`] | `partita recover` |
//!
//! A group, and the catalog, begin with one copy that is written directly, and pay nothing for
//! Raft. When the catalog wants a second copy, the founder stops serving for a moment, makes what
//! it has the first state of a Raft group, and goes on as that group's leader.
//!
//! Invariant: what a leader keeps in memory (locks, batches in flight, the oracle's counter) lives
//! for one term, and an answer that rests on it leaves the process only after the lease was
//! confirmed.

mod catalog_slot;
mod context;
mod gossip;
mod group_slot;
pub mod host;
mod leader_slot;
pub mod recovery;
mod replica_slot;
mod steering;
pub mod view;

pub use catalog_slot::DIRECTORY as CATALOG_DIRECTORY;
pub use host::{Host, HostOptions};
pub use view::View;
