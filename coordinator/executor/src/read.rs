//! WRITE ME

pub mod local_rows;
pub mod select;
