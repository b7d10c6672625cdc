//! WRITE ME

pub mod for_update;
pub mod lock_rows;
pub mod lock_table;
