//! Immutable, sorted and compressed files of row versions, and the runs that they form.
//!
//! # The idea
//!
//! A flush writes a relation's new versions in their order and reads nothing, so scattered keys
//! cost no more than ascending ones. Its files are a new *run*. Merges keep the number of runs
//! logarithmic in the relation's size, and remove the versions that no snapshot needs.
//!
//! Every block is stored column by column, in encodings that give one value without decoding its
//! neighbours. So one kind of block serves scans and reads by key, tables and indexes, and rows
//! with any history.
//!
//! The crate does no IO and has no threads. A [`FileWriter`] returns bytes, a [`File`] reads
//! through a [`Source`], and [`Runs`] is a value that its owner replaces.
//!
//! # Map
//!
//! | modules | contents |
//! | --- | --- |
//! | `chunk`, `codec` | the encodings of one column in one block; integers of variable length |
//! | `shape`, `rows`, `block` | a relation's columns and the parts of its keys; a row as cells and back; a block of versions |
//! | `file` | the layout of a file, its writer, its index and filter, and cursors |
//! | `cache`, `misses` | the pages that all files keep in memory under one budget; which of them enter |
//! | `runs` | slices and runs, reads across them, samples, the choice of merges, and what a merge keeps |

mod block;
mod cache;
mod chunk;
mod codec;
mod error;
mod file;
mod file_id;
#[doc(hidden)]
pub mod fuzzing;
mod misses;
mod rows;
mod runs;
mod shape;
mod version;

pub use cache::PageCache;
pub use chunk::{Cells, Column, Decoded};
pub use error::FileError;
pub use file::{
    Access, ColumnBounds, File, FileOptions, FileSummary, FileWriter, PlainRows, Projection, Source,
};
pub use file_id::FileId;
pub use misses::RecentMisses;
pub use rows::Width;
pub use runs::{
    Chores, Fate, KeySpan, Merge, MergePolicy, Retention, Rewrite, Runs, RunsCursor, Sample, Slice,
    VersionFilter,
};
pub use shape::{KeyPart, KeyParts, Shape};
pub use version::{Stamp, Version};
