//! Limits on when and where a plan may evaluate an expression.
//!
//! - [`barrier`]: security barriers, and the leakproof expressions that may pass them.
//! - [`call_order`]: whether volatile calls must take turns row by row.
//! - [`live_settings`]: calls that see what their statement has set.

pub mod barrier;
pub mod call_order;
pub mod live_settings;
