//! Access control statements: `roles` and their memberships, `grants`, `owners`, and row security
//! `policies`.
//!
//! All of them collect their changes in a [`roles::Work`], in which each step sees the steps before
//! it, and propose them together.

mod grants;
pub(crate) mod owners;
pub(crate) mod policies;
pub(crate) mod roles;
