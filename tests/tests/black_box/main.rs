//! Tests that start Partita as processes and use it as clients and operators do.
//!
//! `tests/part` assigns each module to a part of the tests; a module that it does not name runs in
//! the part `servers`.

mod authentication;
mod column_scans;
mod commit_kills;
mod crash;
mod crossings;
mod differential;
mod disk;
mod history;
mod identity;
mod interrupts;
mod locks;
mod manual;
mod memory;
mod migrations;
mod notifications;
mod operations;
mod pgbench;
mod protocol;
mod replication;
mod restarts;
mod schema_changes;
mod tls;
mod upgrade;
mod wire;
