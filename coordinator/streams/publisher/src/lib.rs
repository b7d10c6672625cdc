//! A client of a PostgreSQL server that publishes changes.
//!
//! | module | contents |
//! | --- | --- |
//! | `server` | its connections, and their settings |
//! | `tables` | what its publications contain |
//! | `slots` | replication slots, and the snapshots that belong to their positions |
//! | `stream` | the changes of a slot, and the reports of what was stored |
//! | [`pgoutput`] | the messages in that stream |
//!
//! Invariants: values arrive as UTF-8 text that reads the same under any settings. A position is
//! reported to the publisher only when the caller has confirmed it.

mod lsn;
pub mod pgoutput;
mod server;
mod slots;
mod stream;
mod tables;

pub use lsn::Lsn;
pub use server::{Publisher, SETTINGS, failed};
pub use slots::{Snapshot, confirmed_position};
pub use stream::{Event, Stream};
pub use tables::{PublishedTable, missing_publications, published_tables};
