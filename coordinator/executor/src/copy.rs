//! WRITE ME

pub mod copy_in;
pub mod copy_out;
pub mod files;
pub mod options;
pub mod target;
