//! Distributed execution. A scatter sends one fragment of the plan to each worker that owns data; the rest runs on the coordinator, over the gathered batches.
//!
//! - [`scatter`]: the operator. [`layout`]: how its streams follow a table's partitions, which decides whether two tables are co-located.
//! - [`pushdown`]: the rules that move operators into fragments. `checkpoints`: the rule that makes a plan and its fragments interruptible.
//! - [`codec`]: serialises fragments. [`fragment`]: runs one on a worker.

pub(crate) mod checkpoints;
pub mod codec;
pub mod fragment;
pub mod layout;
pub mod pushdown;
pub mod reference;
pub mod scatter;
