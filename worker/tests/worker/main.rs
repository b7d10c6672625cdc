//! A worker over real storage and a real catalog, called as coordinators and other workers call it.

#![allow(clippy::unwrap_used, reason = "all of this is tests")]

mod cluster;
mod deliveries;
mod early_release;
mod failures;
mod feed;
mod indexes;
mod legacy;
mod scans;
mod statements;
mod transactions;
