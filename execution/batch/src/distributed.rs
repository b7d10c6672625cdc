//! Distributed execution. A scatter sends one fragment of the plan to each worker that owns data;
//! the rest runs on the coordinator, over the gathered batches.
//!
//! - [`scatter`]: the operator. [`layout`]: how its streams follow a table's partitions, which
//!   decides whether two tables are co-located.
//! - [`pushdown`]: the rules that move operators into fragments. `checkpoints`: the rule that makes
//!   a plan and its fragments interruptible.
//! - `joins`: where a join runs. `exchange`: a fragment's input from other fragments. `shares`: how
//!   a worker divides a fragment's rows among such readers.
//! - `join_keys`: lets a scan leave out the rows that a join above it has no partner for.
//! - [`codec`]: serialises fragments. [`fragment`]: runs one on a worker.

pub(crate) mod checkpoints;
pub mod codec;
pub(crate) mod exchange;
pub mod fragment;
pub(crate) mod join_keys;
mod joins;
pub mod layout;
pub mod pushdown;
pub mod reference;
pub mod scatter;
mod shares;
