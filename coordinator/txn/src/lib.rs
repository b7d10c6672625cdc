//! The coordinator's side of transactions, and the state that its sessions share. This crate runs
//! no statements.
//!
//! - [`coordinator`]: what all sessions of a node share. Start here. [`peers`] reaches the other
//!   coordinators, and [`databases`] tracks who is connected where.
//! - [`transaction`]: the work at the groups under one id, and its commit. [`transaction_block`]:
//!   BEGIN … COMMIT and savepoints. [`transaction_block::deferred`]: checks and triggers that
//!   wait for the commit.
//!   [`commit_phase`]: when a statement cannot be cancelled. [`keep_alive`]: heartbeats to
//!   participants. `ids`: of transactions and rows, taken in runs. [`transaction::moved_rows`]:
//!   where the rows of cursors have gone.
//! - [`snapshots`], [`exported_snapshots`] and [`transaction_numbers`]: the snapshots in use,
//!   `pg_export_snapshot`, and `pg_xact_status`.
//! - [`replicas`]: who leads each group, and how far its copies are. `stale_reads`: a snapshot that
//!   followers can serve. [`effects`]: whether a statement may be run again after a failover.
//! - [`schema_changes`]: DDL inside a transaction. [`schema_lease`]: when it holds on all nodes.
//! - [`maintenance`]: load, statistics, checks of indexes, and backups. [`row_cache`]: rows for
//!   stale reads.
//! - [`advisory_locks`] and [`sequences`]. `sequence_locks`: the advisory locks that keep a change
//!   of a sequence and its users apart.
//! - `notifications`, [`pending_notifications`] and `notification_outbox`: LISTEN and NOTIFY.
//!
//! Invariants:
//!
//! - A commit at one group is one message; at several it is one round of prepares, and the
//!   transaction is committed once all of them are durable (`rpc::worker_api`). A commit that has
//!   begun is finished even if its client disconnects.
//! - A transaction's schema changes are hidden from other sessions until its commit publishes them
//!   in one step. If it also wrote rows, the changes are prepared before the rows commit and
//!   finished afterwards.
//! - A session sees only its database's part of the catalog state, so the code that binds and runs
//!   its statements need not know about databases.
//! - Coordinators find each other through the catalog and send it heartbeats. It forgets a silent
//!   one, with the pending changes of its open transactions.
//! - After commit, NOTIFY messages go to all other coordinators, and are retried until each has
//!   received them or has left the cluster.
//! - Advisory locks belong to sessions, whose ids are unique in the cluster.

pub mod advisory_locks;
pub mod commit_phase;
pub mod coordinator;
pub mod databases;
pub mod effects;
pub mod exported_snapshots;
mod ids;
pub mod keep_alive;
pub mod maintenance;
mod notification_outbox;
mod notifications;
pub mod peers;
pub mod pending_notifications;
pub mod replicas;
pub mod row_cache;
pub mod schema_changes;
pub mod schema_lease;
mod sequence_locks;
pub mod sequences;
pub mod snapshots;
mod stale_reads;
pub mod transaction;
pub mod transaction_block;
pub mod transaction_numbers;
pub mod used_tables;
