//! WRITE ME

pub mod found_rows;
pub mod insert;
pub(crate) mod instead_of;
pub mod merge;
pub mod modifying_ctes;
pub mod on_conflict;
pub mod returning;
pub mod update_delete;
