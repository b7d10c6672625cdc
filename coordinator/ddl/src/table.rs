//! Statements on tables.
//!
//! | file | statements |
//! | --- | --- |
//! | `create_table` | CREATE TABLE, CREATE TABLE AS |
//! | `alter_children`, `alter_table` | an action of ALTER TABLE on an inheritance tree; on one table |
//! | `inherited_constraints` | actions on constraints in an inheritance tree |
//! | `alter_column`, `identity` | actions on columns |
//! | `add_key`, `drop_key`, `using_index`, `alter_foreign_key`, `collated_keys` | actions on keys |
//! | `storage_hints` | SET UNLOGGED, REPLICA IDENTITY and other actions that are only recorded |
//! | `rewrite` | copying all rows into a new definition, for the actions that need it |
//! | `split_merge`, `repartition` | SPLIT AT and MERGE AT; PARTITION BY and the parameters of partitioning |
//! | `mirror`,  `salting` | another key or salt while others write the table |
//! | `inherits`, `partitions`, `typed_tables` | INHERITS; PARTITION OF, ATTACH and DETACH; OF and NOT OF |
//! | `partition_bounds` | FOR VALUES |
//! | `truncate`, `temporary` | TRUNCATE; ON COMMIT and DISCARD TEMP |

mod add_key;
pub(crate) mod alter_children;
mod alter_column;
mod alter_foreign_key;
pub(crate) mod alter_table;
mod collated_keys;
pub(crate) mod create_table;
mod drop_key;
mod identity;
mod inherited_constraints;
mod inherits;
mod mirror;
mod named_not_null;
mod partition_bounds;
mod partitions;
pub(crate) mod repartition;
pub(crate) mod rewrite;
pub(crate) mod salting;
mod set_expression;
pub(crate) mod split_merge;
pub(crate) mod storage_hints;
pub(crate) mod temporary;
pub(crate) mod truncate;
mod typed_tables;
mod using_index;
