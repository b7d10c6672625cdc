//! The pure arithmetic of partitioning: no IO, no async, no clock.
//!
//! - [`key`]: values to keys whose byte order is SQL order ([`key::KeySchema`]).
//! - [`json_key`]: the keys of jsonb.
//! - [`range`]: half-open ranges of keys. [`bounds`]: the partitions of a relation: route a key,
//!   find what a range overlaps.
//! - [`hash`]: the hash prefix, and split points that divide the hash space evenly.
//! - [`hot_keys`]: finds hot spots in a sample of requests. [`salt`]: spreads the rows of one.
//! - [`prune`]: from what a condition says of the key columns to the ranges that it can meet.
//! - [`routing_map`]: what a partition-aware client routes by.
//! - [`balance`]: where new partitions go, and which moves even out the load. [`split_point`]:
//!   where a partition may be split.
//!
//! Invariant: all ranges are half-open; a boundary key belongs to the right-hand partition.

pub mod balance;
pub mod bounds;
pub mod error;
pub mod hash;
pub mod hot_keys;
pub mod json_key;
pub mod key;
pub mod prune;
pub mod range;
pub mod range_set;
pub mod replicas;
pub mod routing_map;
pub mod salt;
pub mod split_point;
