//! The definitions of catalog objects: plain values that are serialised into the catalog's store
//! and sent to every node.
//!
//! Schemas, tables, columns, constraints, indexes, views, sequences, partition maps and nodes are
//! exported here. The other kinds of object have public modules of their own. Nothing in this
//! folder depends on [`crate::state`].
//!
//! SQL expressions (defaults, checks) are stored as SQL text, as PostgreSQL deparses them; whoever
//! needs one binds it once per catalog version.

pub mod backups;
pub mod databases;
pub mod declarative_partitions;

pub mod layouts;
pub mod operators;
pub mod placements;
pub mod policies;
pub mod privileges;
pub mod rebalancing;
pub mod roles;
pub mod routines;

pub mod statistics;
pub mod storage_hints;
pub mod streams;
pub mod subscriptions;
pub mod triggers;

mod columns;
mod constraints;
mod indexes;
mod nodes;
mod partitioning;
mod schemas;
mod sequences;
mod tables;
mod views;

pub use columns::{Column, Generated, Inheritance};
pub use constraints::{
    Check, Enforcement, ForeignKey, ReferentialAction, TemporalKey, UniqueConstraint,
};
pub use indexes::{
    Damage, Index, IndexColumn, IndexScope, IndexState, Maintenance, RowComputation,
};
pub use nodes::{
    ClusterSettings, Coordinator, Group, RebalanceMode, TimestampSource, Worker, WorkerState,
};
pub use partitioning::{
    Arrival, FIRST_EPOCH, Origin, Partition, PartitionMap, PartitionMethod, PartitionPolicy,
    Partitioning,
};
pub use schemas::{Comment, Schema, SchemaOwner};
pub use sequences::{Sequence, SequenceOwner, SequencePosition, SequenceRestart};
pub use tables::{AUTO_SALT, EXPIRE_AT, MAINTENANCE, Mirroring, OnCommit, REFERENCE, Table};
pub use triggers::event_triggers;
pub use views::{Materialized, View, ViewQuery, ViewUse, rules};
