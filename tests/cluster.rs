//! Several processes as one database: their identities, replication and restarts.

mod identity;
pub(crate) mod replication;
mod restarts;
