//! The only contract between nodes.
//!
//! | module | contents |
//! | --- | --- |
//! | [`worker_api`] | what a group's leader does for coordinators and other groups |
//! | [`reads`] | the messages of its batched lookups |
//! | [`row_change`] | those of an UPDATE or DELETE that it runs whole |
//! | [`advisory_api`] | what it does as the keeper of advisory locks |
//! | [`handover_api`] | what it does when partitions move, split or merge |
//! | [`maintenance_api`] | what it does for those who look after its tables |
//! | [`build_api`] | what it does to fill a global index or the copy of a table |
//! | [`catalog_api`] | what the catalog does for everybody |
//! | [`coordinator_api`] | what a coordinator does for other coordinators |
//! | [`statistics`] | the counts that coordinators exchange |
//! | [`calls`] | the methods of the first two as values |
//! | [`host_api`] | a process that holds replicas: it takes those values, and Raft's messages |
//! | [`route`] | finds the leader of a group or of the catalog, and repeats calls after a failover |
//! | [`stream_api`] | the change stream: what writers note, and how readers get it |
//! | [`directory`] | from a group's id to something that can be called |
//! | [`hedging`] | sends a late request of a scatter to a follower too |
//! | [`beat`] | the timers of periodic messages |
//! | [`identity`] | how nodes recognise each other |
//!
//! The crate `transport` carries these calls over the network. Inside one process they are made
//! directly, without a copy.
//!
//! Errors cross as [`common::error::Report`], so that a worker's code, detail and hint survive the
//! trip.

pub mod advisory_api;
pub mod beat;
pub mod build_api;
pub mod calls;
pub mod catalog_api;
pub mod coordinator_api;
pub mod directory;
pub mod error;
pub mod handover_api;
pub mod hedging;
pub mod host_api;
pub mod identity;
pub mod locks;
pub mod maintenance_api;
pub mod reads;
pub mod route;
pub mod row_change;
pub mod statistics;
pub mod stream_api;
pub mod worker_api;

/// The version of the messages, which rises once for each release. Nodes report it to the catalog,
/// and use what it has added once all speak it (`CatalogState::is_upgraded`).
pub const PROTOCOL: u32 = 17;
/// The largest message, in bytes; a larger answer or request is an error.
pub const MESSAGE_MAX: usize = 256 << 20;
