//! Tests that start Partita as processes and use it as clients and operators do.
//!
//! `tests/part` assigns each module to a part of the tests; a module that it does not name runs in
//! the part `servers`.

mod clients;
mod cluster;
mod operations;
mod sql;
mod transactions;
mod upgrade;
