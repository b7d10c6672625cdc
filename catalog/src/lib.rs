//! The versioned record of schemas, tables, indexes, partitions, placements and workers.
//!
//! | module | contents |
//! | --- | --- |
//! | [`objects`] | the definitions of tables, indexes, routines, roles and all other objects, as plain values |
//! | [`definitions`] | the stored expressions and queries of each kind of object |
//! | [`state`] | [`state::CatalogState`], an immutable snapshot of them all, and the changes that lead to the next one |
//! | [`transaction_state`] | the catalog as a transaction with uncommitted schema changes sees it |
//! | [`dependencies`] | what a bound statement depends on, so that a cached statement need not hold a state |
//! | [`placement`] | partition maps for new relations |
//! | [`partition_value`] | a value of a partition key as users write it |
//! | [`rebalance`] | makes and runs the plans that move, split and merge partitions |
//! | [`backup`] | the catalog as a backup has it, its history, and the calls of backups and restores |
//! | [`service`] | what a catalog node does: accept proposals, serve watchers, hand out timestamps and ids, register nodes |
//! | [`oracle`], [`sequences`] | timestamps and sequence values, which are stored outside the state |
//! | [`store`] | the catalog node's disk (redb); every change is durable before it is visible |
//! | [`client`] | [`client::CatalogCache`], the newest state at any other node; a node that cannot follow the catalog stops |
//!
//! Invariant: a state never changes; a change creates a new one with the next version. Readers hold
//! a snapshot by `Arc` and take no lock. States share what they have in common, and no step from
//! one to the next scans the objects that it leaves alone.

pub mod backup;
pub mod client;
pub mod definitions;
pub mod dependencies;
pub mod error;
pub mod objects;
pub mod oracle;
pub mod partition_value;
pub mod placement;
pub mod rebalance;
pub mod sequences;
pub mod service;
pub mod state;
pub mod store;
pub mod transaction_state;
