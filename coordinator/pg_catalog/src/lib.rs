//! The system relations: `pg_catalog`, `information_schema` and `partita`, computed from the statement's own catalog state.
//!
//! A relation is a name, an oid and columns (`definitions`, from the lists beside it, which are PostgreSQL's own) and a function that makes its rows
//! (`rows`, one file for each family). A relation without such a function is empty because nothing of its kind exists here. `provider` puts the rows
//! into a plan. [`SystemContext`] is the session's side: it answers functions that read the catalog, such as `'t'::regclass` and `pg_get_indexdef`.
//!
//! PostgreSQL's own objects (types, schemas, collations) have PostgreSQL's oids. The whole cluster is one database that every name connects to.

mod call;
mod context;
mod definition_text;
pub mod host;
mod partition_constraint;
mod provider;
mod roles;
mod rows;
mod sequence_row;
mod signatures;
mod sizes;
#[cfg(test)]
mod tests;
mod view_text;
