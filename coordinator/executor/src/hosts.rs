//! The interfaces through which the executor calls the crates above it.
//!
//! Statements nest: a trigger runs a function, the function runs DDL, the DDL runs a query. These
//! three traits turn the dependencies around, so that the executor imports none of its callers.
//! Reads and writes by key call none of them.

use std::sync::Arc;

use batch::context::StatementContext;
use bytes::Bytes;
use catalog::objects::routines::Routine;
use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;
use common::types::SqlType;
use compiler::bound::{BoundCall, BoundStatement};
use functions::context::CatalogLookup;
use functions::routines::Invocation;
use futures::future::BoxFuture;
use partition::key::KeyColumn;
use schema::schema_view::SchemaView;
use schema::settings::Settings;
use syntax::parse::ParsedStatement;

use crate::prepared::Prepared;
use crate::result::StatementResult;
use crate::session::SessionState;
use crate::triggers::firing::Firing;
use crate::triggers::schema_events::EventFiring;

/// The implementations that a session uses.
pub struct Hosts {
    pub statements: Arc<dyn StatementRunner>,
    pub routines: Arc<dyn RoutineHost>,
    pub catalog: &'static dyn CatalogFunctions,
}

/// Runs statements on behalf of other statements, like PostgreSQL's SPI. The dispatcher implements
/// it.
pub trait StatementRunner: Send + Sync {
    /// The statements of a text.
    fn parse(&self, text: &str) -> Result<Arc<[ParsedStatement]>, Report>;

    /// Binds a statement; `declared` are the types that the caller gives its parameters.
    fn prepare(
        &self,
        session: &SessionState,
        statement: &ParsedStatement,
        declared: Vec<Option<SqlType>>,
    ) -> Result<Arc<Prepared>, Report>;

    /// Runs a statement as if the client had sent it.
    fn execute<'a>(
        &self,
        session: &'a mut SessionState,
        prepared: &'a Arc<Prepared>,
        parameters: Vec<Datum>,
    ) -> Running<'a, StatementResult>;

    /// Runs a statement that is neither a query nor DML: DDL, DO, CALL, SET, transaction control
    /// and so on.
    fn execute_utility<'a>(
        &self,
        session: &'a mut SessionState,
        prepared: &'a Arc<Prepared>,
        statement: &'a BoundStatement,
        parameters: &'a [Datum],
    ) -> Running<'a, StatementResult>;

    /// Runs a query that reads incremental materialized views, in a block.
    fn execute_over_views<'a>(
        self: Arc<Self>,
        session: &'a mut SessionState,
        prepared: &'a Arc<Prepared>,
        parameters: Vec<Datum>,
    ) -> Running<'a, StatementResult>;

    /// Salts or unsalts a key, in an internal session.
    fn salt(self: Arc<Self>, change: SaltChange) -> Running<'static, ()>;

    /// Runs the ON COMMIT actions of the session's temporary tables.
    fn after_commit<'a>(&self, session: &'a mut SessionState) -> Running<'a, ()>;
}

/// What `partita.salt_key` and `partita.unsalt_key` ask for. Who asks has the right to.
#[derive(Clone, Debug)]
pub struct SaltChange {
    pub database: String,
    pub table: Oid,
    /// The columns of the key for which the value is encoded.
    pub key: Vec<KeyColumn>,
    /// See [`partition::salt::Salt::value`].
    pub value: Bytes,
    /// `None` removes the salt.
    pub partitions: Option<i32>,
    /// The session that waits for it; `None` for `auto_salt`.
    pub caller: Option<i32>,
}

/// Runs user-defined functions. The crate `routines` implements it, with one instance for each
/// session.
pub trait RoutineHost: Send + Sync {
    /// Calls a function. The result is its value, or the rows of its set as an array.
    fn call<'a>(
        &'a self,
        session: &'a mut SessionState,
        invocation: &'a Invocation,
        arguments: Vec<Datum>,
    ) -> Running<'a, Datum>;

    /// CALL.
    fn call_procedure<'a>(
        &'a self,
        session: &'a mut SessionState,
        prepared: &'a Arc<Prepared>,
        call: &'a BoundCall,
        parameters: &'a [Datum],
    ) -> Running<'a, StatementResult>;

    /// Calls a trigger's function. The result is the row that it returns, `None` for NULL.
    fn fire<'a>(
        &'a self,
        session: &'a mut SessionState,
        firing: &'a Firing<'a>,
    ) -> Running<'a, Option<Vec<Datum>>>;

    /// Calls an event trigger's function.
    fn fire_event<'a>(
        &'a self,
        session: &'a mut SessionState,
        function: Oid,
        firing: Arc<EventFiring>,
    ) -> Running<'a, ()>;

    /// Checks the body of a routine that is being created.
    fn validate(&self, session: &mut SessionState, routine: Routine) -> Result<(), Report>;
}

/// Answers the functions that read the catalog or the session, such as `pg_get_indexdef` and
/// `nextval`. The crate `pg_catalog` implements it.
pub trait CatalogFunctions: Sync {
    /// What the kernels of one statement ask; the statement was bound against `view`.
    fn lookup(&self, session: &SessionState, view: &SchemaView) -> Arc<dyn CatalogLookup>;

    /// Lets a statement's expressions see the settings that a user-defined function has left.
    fn show_settings(&self, statement: &StatementContext, settings: Settings);
}

/// Work that borrows the session.
pub type Running<'a, T> = BoxFuture<'a, Result<T, Report>>;
