//! When, where and how an expression is evaluated.
//!
//! - [`barrier`]: security barriers, and the leakproof expressions that may pass them.
//! - [`call_order`]: whether volatile calls must take turns row by row.
//! - [`chains`]: lists of conditions as one expression of little depth.
//! - [`live_settings`]: calls that see what their statement has set.
//! - [`scalar`]: evaluation over single values.

pub mod barrier;
pub mod call_order;
pub mod chains;
pub mod live_settings;
pub mod scalar;
