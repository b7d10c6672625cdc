//! Incremental materialized views.
//!
//! A view's table has the rows of its query at one timestamp, the *watermark*. The changes of its
//! tables after that are in the change stream. From them come a *correction* of the rows, and of
//! the view's *state*, which has what the rows do not show. Maintenance writes a correction,
//! together with the new watermark. A reader applies it to what it reads, and writes nothing.
//!
//! | module | contents |
//! | --- | --- |
//! | `definition`, `grouping` | what a query is made of, and why it cannot be maintained |
//! | `sources` | the tables that a view reads, and their changes |
//! | `plan` | the statements that compute a correction |
//! | `correction` | runs them; `groups` and `rows` apply their results to the state |
//! | `weighted` | rows, each with the number of its added or removed copies |
//! | `touched` | the recently changed rows, by which a read of a few keys avoids a correction |
//! | `store` | the state's table, and the progress in it |
//! | [`programs`] | what a coordinator keeps of each view |
//! | [`read`], [`maintain`], `status` | the three users of all that |
//!
//! Invariants:
//!
//! - The rows, the state and the progress change in one transaction, which begins by checking that
//!   the progress is the one that it has read. So each change counts once, whoever maintains.
//! - A reader in any doubt runs the defining query. So a view that lags, fails or is being built is
//!   slow, and not wrong.

mod correction;
mod definition;
mod grouping;
mod groups;
pub mod maintain;
mod plan;
pub mod programs;
pub mod read;
mod rows;
mod sources;
mod status;
mod store;
mod touched;
mod weighted;

pub use correction::Scoped;
pub use plan::{check, count};
pub use status::{Status, await_built, status};
pub use store::{STATE_COLUMNS, STATE_SCHEMA, state_name, view_of_state};
