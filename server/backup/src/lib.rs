//! Backups of a running cluster in a folder or an S3-compatible store, and restores from them. It
//! is a client: it reaches the cluster through SQL.
//!
//! A *location* holds numbered backups. A full one has all rows at one timestamp; an incremental
//! one has every version since the backup before it, and the catalog's history (`catalog::backup`).
//! So a restore can stop at any moment in between.
//!
//! | module | contents |
//! | --- | --- |
//! | [`take`], [`restore`], [`verify`] | the commands |
//! | [`tenant`] | the rewind and the export of one tenant |
//! | `past` | the objects and rows of one moment |
//! | `chain` | which backups a location has, and which of them lead to a moment |
//! | `files` | what the files hold, and their names |
//! | [`location`] | the store, and the checksum of each file |
//! | `stalls` | the time limits of requests to a store |
//! | `cluster` | connections to the cluster |
//! | [`pace`] | the limit of the rate, and progress |
//!
//! Invariants: a file is written whole and never changed, but for `LATEST`. A backup's manifest is
//! written after all its other files are durable.

mod chain;
mod cluster;
pub mod error;
mod files;
pub mod location;
pub mod pace;
mod past;
pub mod restore;
mod stalls;
pub mod take;
pub mod tenant;
pub mod verify;

pub use chain::parse_moment;
