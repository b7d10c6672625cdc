//! What every other crate of Partita may use: names for things (ids), PostgreSQL's types and
//! values, the row format, SQLSTATE codes and the error trait, the clock, the task spawner, spare
//! memory and the interruption of long computations.
//!
//! Invariant: nothing here knows a node, a disk, a socket or a plan. Arrow is known (columns are
//! how batches travel), DataFusion is not.
//!
//! Start with [`types::SqlType`] and [`datum::Datum`], then [`row`] (how a row is stored) and
//! [`error`].

pub mod array;
pub mod clock;
pub mod collations;
pub mod columns;
pub mod composites;
pub mod datum;
pub mod enums;
pub mod error;
pub mod fail_point;
pub mod floats;
pub mod ids;
pub mod interned;
pub mod interval;
pub mod machine;
pub mod msgpack;
pub mod numeric;
pub mod ranges;
pub mod row;
pub mod simulation;

pub mod definitions;
pub mod sqlstate;
pub mod tasks;
pub mod type_aliases;
pub mod types;
pub mod unicode;
pub mod user_types;
pub mod vectors;
pub mod version;
