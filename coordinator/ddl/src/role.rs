//! Access control statements: `roles` and their `memberships`, `grant_targets` and `grants`,
//! `owners`, and row security `policies`.
//!
//! All of them collect their changes in a [`roles::Work`], in which each step sees the steps before
//! it, and propose them together.

mod grant_targets;
mod grants;
mod memberships;
pub(crate) mod owners;
pub(crate) mod policies;
pub(crate) mod role_dependents;
pub(crate) mod roles;
