//! Sessions that meet each other and faults: locks, schema changes, commits and histories.

mod commit_kills;
mod crash;
mod crossings;
mod history;
mod locks;
mod notifications;
mod pgbench;
mod schema_changes;
