//! Serves the partitions of one group: the whole of a worker in `partita start`, and in a cluster
//! the leader of one group.
//!
//! A [`Worker`] lives for one term of leadership. To everybody else a failover looks like a
//! restart: the next leader finds the group's log as the last one left it, aborts the transactions
//! that were open, and gives the prepared ones their locks back.
//!
//! | module | contents |
//! | --- | --- |
//! | [`worker`] | the [`Worker`]: start, shutdown, and the dispatch of each call of `rpc::worker_api` |
//! | `core` | `Core`, which owns the state of all parts, and the checks that admit a request to a partition |
//! | `read` | point reads, range reads, scans and plan fragments |
//! | `txn` | the participant's side of transactions: writes, commit, prepare, serializable validation, recovery |
//! | `locks` | row, table and advisory locks; deadlock detection |
//! | `commit` | the commit pipeline: timestamps, group commit, and what happens when the log fails |
//! | `index` | index entries, and the feeds of asynchronous indexes |
//! | `build` | fills a new index or the copy of a table from the group's rows |
//! | `vector` | the graphs of vector indexes, and searches for the nearest rows |
//! | `capture` | the group's part of the change stream |
//! | `handover` | moves, splits and merges of partitions: copying and seals |
//! | `maintenance` | the sample of requests, and checks of indexes |
//! | `shapes` | what table files know of a table or an index |
//! | `file_senders` | who may write the pieces of table files |
//! | `sizes` | estimated rows and bytes of each partition |
//! | `background` | periodic tasks |
//! | `identity` | which worker of which cluster a data directory is; registration at the catalog |
//!
//! A part's state and its operations are in separate files. `core` imports the state, which knows
//! nothing of `Core`. The operations import `core`, and most of them are `impl Core` blocks. Each
//! folder says which of its files are which.
//!
//! Invariant: stored state changes only through the log. Every append but those of `identity`,
//! which leaves a replicated group alone, goes through the commit pipeline.

mod background;
mod build;
mod capture;
mod commit;
mod core;
mod error;
mod file_senders;
mod handover;
pub mod identity;
mod index;
mod locks;
mod maintenance;
mod read;
mod shapes;
mod sizes;
mod txn;
mod vector;
pub mod worker;

pub use capture::state::mark_of_lost_changes;
pub use commit::replicated::ReplicatedLog;
pub use error::WorkerError;
pub use worker::{Environment, Worker};
