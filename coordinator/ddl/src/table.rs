//! Statements on tables.
//!
//! | file | statements |
//! | --- | --- |
//! | `create_table` | CREATE TABLE, CREATE TABLE AS |
//! | `alter_table`, `alteration` | the passes of ALTER TABLE; the state of one such statement |
//! | `only`, `alter_rows` | what ONLY may do; the one rewrite, and the validation of constraints |
//! | `add_column`, `drop_column`, `column_type`, `alter_column`, `identity` | actions on columns |
//! | `alter_constraints`, `alter_check`, `named_not_null` | actions on constraints |
//! | `add_key`, `drop_key`, `using_index`, `alter_foreign_key`, `collated_keys` | actions on keys |
//! | `storage_hints` | SET UNLOGGED, REPLICA IDENTITY and other actions that are only recorded |
//! | `rewrite` | copying all rows into a new definition, for the actions that need it |
//! | `conversion`, `copy_in_groups` | what groups can compute of a rewrite; how they copy a table |
//! | `split_merge`, `repartition` | SPLIT AT and MERGE AT; PARTITION BY and the parameters of partitioning |
//! | `mirror`,  `salting` | another key or salt while others write the table |
//! | `inherits`, `partitions`, `typed_tables` | INHERITS; PARTITION OF, ATTACH and DETACH; OF and NOT OF |
//! | `partition_bounds` | FOR VALUES |
//! | `truncate`, `temporary` | TRUNCATE; ON COMMIT and DISCARD TEMP |

mod add_key;
mod alter_check;
mod alter_column;
mod alter_constraints;
mod alter_foreign_key;
mod alter_rows;
pub(crate) mod alter_table;
mod alteration;
mod collated_keys;
mod conversion;
pub(crate) mod copy_in_groups;
pub(crate) mod create_table;
mod drop_column;
mod drop_key;
mod identity;
mod inherits;
mod mirror;
mod named_not_null;
mod only;
pub(crate) mod partition_bounds;
mod partitions;
pub(crate) mod repartition;
pub(crate) mod rewrite;
pub(crate) mod storage_hints;
pub(crate) mod temporary;
pub(crate) mod truncate;
mod typed_tables;
