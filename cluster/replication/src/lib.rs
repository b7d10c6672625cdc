//! Raft for storage engines: a [`Replica`] is one copy of a group, and its state machine is a
//! [`storage::Engine`]. The catalog is a group too, whose frames hold only metadata.
//!
//! An entry is one frame. All replicas of a process append to one [`Journal`] and share its syncs;
//! a committed frame is then appended to the group's engine without a sync, together with the
//! entry's id. So an engine knows how far it has come, and is its own snapshot.
//!
//! | module | contents |
//! | --- | --- |
//! | [`replica`] | opening a replica, its messages, heartbeats, elections and membership, the trimming of its log, and giving way when it cannot commit |
//! | [`leadership`] | one term as leader: proposals and the lease |
//! | `promise`, `contacts` | the two sides of a lease: what a member has promised, and what its leader has heard |
//! | `timing` | the timeouts, from the measured round trip and sync time |
//! | `progress` | what a leader sends its followers outside of the log: closed timestamps and horizons |
//! | [`store`] | a process's replicas on disk |
//! | `journal`, `log_store` | the shared log, and one replica's part of it |
//! | `retention` | the entries that are kept for the receivers of snapshots |
//! | `watched_disk` | for how long an engine has been waiting for its files |
//! | `machine` | applying entries to the engine |
//! | `network`, `notices`, `thrift`, `pipelining`, `snapshots` | messages to other replicas; sparing them; overlapping them; sending and receiving snapshots |
//! | `wire` | the messages whose form is ours, so that it stays the same when `openraft` changes |
//! | [`scrub`], [`rebuild`] | finding damage; replacing a damaged engine by a snapshot of another copy |
//! | [`recovery`] | making a replica the only member of its group, offline |
//! | `raft`, `clock` | the types, the runtime and the clock that `openraft` is given |
//!
//! Invariants:
//! - A group begins with data that is not in its log, so a new replica always begins with a
//!   snapshot.
//! - A replica id is never used again after the loss of its log.
//! - A replica neither votes nor campaigns before its promise to a leader has ended, nor within the
//!   longest promise after its own start. The leader relies on four fifths of what each member has
//!   promised in its answer, so no measurement is needed for safety.

mod clock;
mod contacts;
mod journal;
pub mod leadership;
mod log_store;
mod machine;
mod network;
mod notices;
mod pipelining;
mod progress;
mod promise;
mod raft;
pub mod rebuild;
pub mod recovery;
pub mod replica;
mod retention;
pub mod scrub;
mod snapshots;
pub mod store;
mod thrift;
mod timing;
mod watched_disk;
mod wire;

pub use journal::Journal;
pub use leadership::{Deposed, Leadership};
pub use machine::is_replica;
pub use raft::Peer;
pub use replica::Replica;
pub use store::{ReplicaKey, Store};
pub use timing::BLOCKED;
