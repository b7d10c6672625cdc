//! COPY. The formats are in the crate `types`, and the wire carries the client's data.
//!
//! - [`copy_in`] and [`copy_out`]: COPY FROM and COPY TO.
//! - `target`: the table and its columns. `options`: the option list. `files`: files on the server
//!   in place of the client. `skipped_rows`: ON_ERROR.
//! - `decoder`: fields become a row. `read_ahead`: other threads parse them.
//! - [`progress`]: what `pg_stat_progress_copy` shows.

pub mod copy_in;
pub mod copy_out;
mod decoder;
pub mod files;
mod options;
pub mod progress;
mod read_ahead;
mod serial_batch;
mod skipped_rows;
mod target;
