//! The node that clients talk to: PostgreSQL's wire protocol, sessions, planning for partitions, execution, the coordinator's side of
//! transactions, and the system views.
//!
//! - [`coordinator`]: [`txn::coordinator::Coordinator`], what all sessions share; start here.
//! - [`wire`]: the connection loop and the messages. [`session`]: what one client has: settings, prepared statements, a transaction.
//! - [`prepared`]: a statement parsed, bound and, where its shape allows, turned into a point template; cached by text.
//! - [`execute`]: one file for each kind of statement. `ddl`: schema changes. `system_views`: pg_catalog, information_schema, partita.
//! - `routines`: functions and procedures in SQL and PL/pgSQL. [`triggers`]: which functions run with a statement's changes, and when.
//! - [`foreign_keys`]: what statements demand of other tables' rows, checked at their end or at the commit.
//! - [`target_table`]: all that writing to a table needs, computed once for each catalog version.
//! - [`databases`]: who may connect, and what each sees of the catalog. [`notifications`]: LISTEN and NOTIFY.
//! - [`write_set`] and [`transaction`]: where rows go and how they commit. [`transaction_block`]: BEGIN … COMMIT, savepoints, isolation levels.
//!
//! Invariant: stateless on disk. Nothing here survives a restart, and nothing that was acknowledged needs to.

pub mod dispatcher;
pub mod session;
mod statement_cache;
pub mod utility;
pub mod wire;
