//! WRITE ME

pub mod foreign_keys;
pub mod set_constraints;
pub mod unique_keys;
