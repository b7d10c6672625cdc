//! Raft for storage engines: a [`Replica`] is one copy of a group, and its state machine is a
//! [`storage::Engine`]. The catalog is a group too, whose frames hold only metadata.
//!
//! An entry is one frame. All replicas of a process append to one [`Journal`] and share its syncs;
//! a committed frame is then appended to the group's engine without a sync, together with the
//! entry's id. So an engine knows how far it has come, and is its own snapshot.
//!
//! | module | contents |
//! | --- | --- |
//! | [`replica`] | opening a replica, its messages, its membership, and the trimming of its log |
//! | [`leadership`] | one term as leader: proposals and the lease |
//! | `progress` | what a leader sends its followers outside of the log: closed timestamps and horizons |
//! | [`store`] | a process's replicas on disk |
//! | `journal`, `log_store` | the shared log, and one replica's part of it |
//! | `machine` | applying entries to the engine |
//! | `network`, `snapshots` | messages to other replicas; sending and receiving snapshots |
//! | [`recovery`] | making a replica the only member of its group, offline |
//! | `raft`, `clock` | the types, the runtime, the timing and the clock that `openraft` is given |
//!
//! Invariants:
//! - A group begins with data that is not in its log, so a new replica always begins with a
//!   snapshot.
//! - A replica id is never used again after the loss of its log.
//! - A follower grants no vote within the election timeout of its leader's last message, nor that
//!   soon after its own start. The leader's lease is shorter than that by a fifth, which covers
//!   clocks whose rates differ by as much. A sole voter needs no vote, so it waits as long before
//!   it serves.

mod clock;
mod journal;
pub mod leadership;
mod log_store;
mod machine;
mod network;
mod progress;
mod raft;
pub mod recovery;
pub mod replica;
mod snapshots;
pub mod store;

pub use journal::Journal;
pub use leadership::{Deposed, Leadership};
pub use machine::is_replica;
pub use raft::Peer;
pub use replica::Replica;
pub use store::{ReplicaKey, Store};
