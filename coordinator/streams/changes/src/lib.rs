//! Reads the change stream ([`rpc::stream_api`]) for a consumer.
//!
//! | module | contents |
//! | --- | --- |
//! | [`round`] | merges the groups' pieces into whole transactions, in the order of their commits |
//! | [`slots`] | creates, acquires, advances and drops replication slots |
//! | [`decoding`] | a slot at work: rounds through its plugin, and what the consumer confirms |
//! | [`output`], `pgoutput`, `test_decoding` | the output plugins |
//! | [`tables`] | the descriptions of tables in notes, and their rows |
//!
//! Invariant: what a reader gets after a position depends on nothing but that position. So a
//! consumer that comes back, to any node, finds the same changes under the same LSNs.

pub mod decoding;
pub mod output;
mod pgoutput;
pub mod round;
pub mod slots;
pub mod tables;
mod test_decoding;

pub use publisher::Lsn;

/// Microseconds from 1970 to 2000, where the times of the replication protocol begin.
pub const EPOCH_MICROS: i64 = 946_684_800_000_000;
