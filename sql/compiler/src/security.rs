//! Privileges, row security and security barriers.
//!
//! - `privileges` records the relations and columns that a statement uses. The caller checks them.
//! - `target_uses` finds what a change reads and writes of its target.
//! - `row_security` turns policies into conditions on the rows that are read and written.
//! - `barriers` keeps functions that could leak a value away from rows that a policy or a view
//!   hides.

pub(crate) mod barriers;
pub(crate) mod privileges;
pub(crate) mod row_security;
pub(crate) mod target_uses;
