//! Schema changes: CREATE, ALTER, DROP and the other statements that change the catalog.
//!
//! A module uses only those in earlier rows.
//!
//! | module | contents |
//! | --- | --- |
//! | `lookup/` | `DdlContext`: resolving names, and naming objects in messages |
//! | `permissions/` | who may run a statement; the owner and privileges of new objects |
//! | `change/` | proposing catalog changes; ids, table locks and object locks |
//! | `expression/` | defaults, index expressions and queries in their stored form |
//! | `dependency/` | what depends on an object, and what CASCADE drops with it |
//! | `sequence`, `trigger`, `statistics`, `comment`, `cluster_settings` | sequences, triggers, CREATE STATISTICS, COMMENT ON, ALTER SYSTEM |
//! | `rule`, `event_trigger` | rules; event triggers, and when they fire |
//! | `definition/` | from a table or index as written to its catalog objects |
//! | `role/`, `routine/` | roles, grants, owners and policies; functions, aggregates, operators and casts |
//! | `index/` | CREATE INDEX, REINDEX |
//! | `table/` | CREATE TABLE, the actions of ALTER TABLE, TRUNCATE |
//! | `view/`, `user_type/`, `maintenance` | views; types, domains and collations; VACUUM and similar commands |
//! | `database/` | databases, schemas, extensions, text search objects |
//! | `publication/` | publications |
//! | `subscription/` | subscriptions, and their slots at the publisher |
//! | `dispatch/` | the entry points, and statements that apply to many kinds of object, such as DROP |
//!
//! # Invariants
//!
//! - **Changes are optimistic.** A statement computes a list of catalog changes against the newest
//!   state and proposes it. If the catalog has changed meanwhile, it starts again.
//! - **Work on rows happens between two proposals.** For an index over existing rows, the first
//!   makes every writer maintain it and the second lets readers use it.
//! - **DDL is transactional.** The session keeps its pending changes ([`txn::schema_changes`]) and
//!   sees the catalog with them applied; workers get the part that they need from
//!   [`catalog::state::pending`]. Commit publishes the changes in one step. If the transaction also
//!   writes rows, the changes are prepared before the rows commit and finished afterwards. A table
//!   whose rows are rewritten has a transient table among the pending changes until the commit.
//! - **A statement outside a block is a transaction of its own,** so a failure needs no cleanup
//!   other than rollback. CREATE INDEX and TRUNCATE outside a block propose their changes at once
//!   instead; for CREATE INDEX this lets others keep writing to the table.
//! - **Locks last until the transaction ends.** A changed table is locked ACCESS EXCLUSIVE, and
//!   whatever else a statement writes or refers to is locked at its end (`change::object_locks`).
//! - **Partitioning survives a dump.** `pg_class.reloptions` shows it as storage parameters derived
//!   from the catalog ([`schema::storage_parameters`]), pg_dump copies them into `WITH (…)`, and
//!   `definition::storage_parameters` reads them back. docs/use/partitioning.md and
//!   docs/use/indexes.md list the parameters.

mod change;
mod cluster_settings;
mod comment;
mod database;
mod definition;
mod dependency;
mod dispatch;
mod event_trigger;
mod expression;
mod index;
mod lookup;
mod maintenance;
mod permissions;
mod publication;
mod role;
mod routine;
mod rule;
mod sequence;
mod statistics;
mod subscription;
mod table;
mod trigger;
mod user_type;
mod view;

pub use dispatch::execute;
pub use expression::legacy::{convert_definitions, has_unconverted};
pub use index::reindex::{fill_index, unfilled_indexes};

pub use table::repartition::hash_table;
pub use table::repartition::rearrange::rearrange;
pub use table::repartition::salting::change_salt;
pub use table::temporary::{
    after_commit as run_on_commit_actions, discard as discard_temporary, drop_abandoned_schema,
};
pub use view::state::{drop_view_state, provide_view_state};
