//! Functions and operators of values with parts: arrays, ranges, multiranges, records, and sets of
//! records.

pub(super) mod arrays;
pub(crate) mod multiranges;
pub(crate) mod ranges;
pub(super) mod record_images;
pub(crate) mod record_sets;
pub(crate) mod records;
pub(crate) mod reordering;
