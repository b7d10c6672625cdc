//! Constraints that involve more than one row. NOT NULL and CHECK are in `schema::target_table`.
//!
//! - [`exclusion`]: EXCLUDE constraints.
//! - [`foreign_keys`]: checks and referential actions, at the end of the statement or at commit.
//!   Workers know nothing of foreign keys.
//! - `unique_keys`: finds and locks the row that holds a unique key, for ON CONFLICT and deferrable
//!   keys.
//! - [`set_constraints`]: SET CONSTRAINTS.

pub mod exclusion;
pub mod foreign_keys;
pub mod set_constraints;
pub mod unique_keys;
