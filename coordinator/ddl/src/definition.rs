//! From a table or index as written to its catalog objects, for CREATE TABLE, ALTER TABLE and
//! CREATE INDEX alike.
//!
//! A `draft` collects the columns and constraints of a statement, including those from `like` and
//! `of_type`. The `table_builder` and `index_builder` then assign ids, names, keys and partitions.
//!
//! | file | contents |
//! | --- | --- |
//! | `foreign_key` | resolving FOREIGN KEY constraints |
//! | `storage_parameters`, `split_points` | partitioning as given in `WITH (…)`; the bounds of the initial partitions |
//! | `exclusion` | EXCLUDE constraints |
//! | `index_keys` | which columns of an index are stored as sort keys |
//! | `inverted` | which indexes have entries of tokens |
//! | `partition_triggers` | the copies of row triggers in partitions |
//! | `partition_key` | the key of a declaratively partitioned table |
//! | `partition_policy` | who decides the number of partitions |
//! | `ignored_options` | PostgreSQL's storage and planner options, which are checked and have no effect |

pub(crate) mod draft;
mod exclusion;
pub(crate) mod expiry;
pub(crate) mod foreign_key;
pub(crate) mod ignored_options;
pub(crate) mod index_builder;
pub(crate) mod index_keys;
pub(crate) mod inverted;
pub(crate) mod like;
pub(crate) mod of_type;
pub(crate) mod partition_key;
pub(crate) mod partition_policy;
pub(crate) mod partition_triggers;
pub(crate) mod split_points;
pub(crate) mod storage_parameters;
pub(crate) mod switches;
pub(crate) mod table_builder;
pub(crate) mod vector_index;
