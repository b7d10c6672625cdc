//! Building indexes.
//!
//! `create_index` defines an index. `build` describes the steps of an online build, which `reindex`
//! repeats for a copy. `transactional_build` writes the entries inside the open transaction when
//! nobody else can write the table. `partition_indexes` relates the indexes of a partitioned table
//! to those of its partitions. `placement` changes the scope or maintenance of an index, and
//! `progress` shows a build.

pub(crate) mod build;
pub(crate) mod create_index;
mod graphs;
pub(crate) mod partition_indexes;
pub(crate) mod placement;
mod progress;
pub(crate) mod reindex;
pub(crate) mod transactional_build;
