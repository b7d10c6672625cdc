//! A portal: a statement with its parameters' values, and its result as far as it was sent.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;

use compiler::bound::{BoundCursor, BoundStatement, OutputColumn};

use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use executor::cursors::paced::PacedRows;
use executor::cursors::pinned::PinnedSnapshot;
use executor::cursors::{Cursor, CursorParts, Scroll, ScrollRows, duplicate, statements};
use executor::footprint::Footprint;
use executor::prepared::Prepared;
use executor::result::stream::ResultStream;
use executor::result::{Rows, RowsTag, StatementResult};
use pgwire::messages::PgWireBackendMessage;
use pgwire::messages::extendedquery::PortalSuspended;
use pgwire::messages::response::CommandComplete;
use syntax::statement::Statement;
use syntax::statement::cursor::Movement;
use syntax::statement::transaction::TransactionStatement;
use types::text::encodings::Charset;

use crate::wire::client::Client;
use crate::wire::connection::Connection;
use crate::wire::guard::{Failure, Guard};
use crate::wire::rows::RowCursor;

/// Which columns go out in binary: none, all (one code), or each by its own code.
#[derive(Clone, Debug, Default)]
pub(super) struct Formats(Vec<i16>);

impl Formats {
    /// 22023 for a code that is neither text (0) nor binary (1).
    pub(super) fn new(codes: &[[u8; 2]]) -> Result<Self, Report> {
        if matches!(codes, [] | [[0, 0]]) {
            return Ok(Self::default());
        }
        let codes: Vec<i16> = codes.iter().copied().map(i16::from_be_bytes).collect();
        match codes.iter().find(|code| !matches!(code, 0 | 1)) {
            Some(code) => Err(Report::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("unsupported format code: {code}"),
            )),
            None => Ok(Self(codes)),
        }
    }

    /// Those of a cursor.
    pub(super) fn of_cursor(cursor: &Cursor) -> Self {
        Self(cursor.formats.clone())
    }

    pub(super) fn codes(&self) -> &[i16] {
        &self.0
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn is_binary(&self, column: usize) -> bool {
        let code = if self.0.len() == 1 { self.0.first() } else { self.0.get(column) };
        code == Some(&1)
    }
}

enum State {
    Ready(Vec<Datum>),
    Started(Box<StatementResult>),
    Rows { cursor: Box<RowCursor>, tag: RowsTag },
    Done { was_query: bool },
}

/// A portal.
pub(super) struct Portal {
    pub(super) prepared: Arc<Prepared>,
    pub(super) formats: Formats,
    guard: Option<Guard>,
    state: State,
    /// What its query reads, if a statement has written before it started.
    pinned: Option<PinnedSnapshot>,
    /// The rows after those of its state.
    rest: Option<Box<PacedRows>>,
    /// How many savepoints its block had when it was bound, not counting released ones.
    pub(super) level: usize,
    /// The search path at Bind, if that message has made it.
    pub(super) search_path: Option<Arc<[String]>>,
}

impl Portal {
    pub(super) fn new(prepared: Arc<Prepared>, parameters: Vec<Datum>, formats: Formats) -> Self {
        let state = State::Ready(parameters);
        Self {
            prepared,
            formats,
            guard: None,
            state,
            pinned: None,
            rest: None,
            level: 0,
            search_path: None,
        }
    }

    /// The same under the limits that its statement was bound under.
    pub(super) fn under(self, guard: Guard) -> Self {
        Self { guard: Some(guard), ..self }
    }

    /// The limits that it was put under.
    pub(super) fn take_guard(&mut self) -> Option<Guard> {
        self.guard.take()
    }

    /// The values of its parameters, until it is started.
    pub(super) fn parameters(&self) -> Option<&[Datum]> {
        if let State::Ready(parameters) = &self.state { Some(parameters) } else { None }
    }

    /// Whether it is a query that has neither started nor got a snapshot.
    fn lacks_snapshot(&self) -> bool {
        matches!(self.state, State::Ready(_))
            && self.pinned.is_none()
            && self.prepared.footprint() != Footprint::NoRows
            && !writes(&self.prepared)
            && matches!(self.prepared.bound.statement, BoundStatement::Query { .. })
    }

    /// Whether all of its result has been given out.
    pub(super) fn is_done(&self) -> bool {
        matches!(self.state, State::Done { .. })
    }

    /// The columns of the result that was started, if it has rows.
    pub(super) fn row_columns(&self) -> Option<&Arc<[OutputColumn]>> {
        match &self.state {
            State::Started(result) => match result.as_ref() {
                StatementResult::Rows { columns, .. } => Some(columns),
                _ => None,
            },
            State::Ready(_) | State::Rows { .. } | State::Done { .. } => None,
        }
    }
}

/// A client's portals by name. Nearly all statements use the unnamed one.
#[derive(Default)]
pub(super) struct Portals {
    unnamed: Option<Portal>,
    named: HashMap<String, Portal>,
}

impl Portals {
    pub(super) fn len(&self) -> usize {
        self.named.len() + usize::from(self.unnamed.is_some())
    }

    pub(super) fn get(&self, name: &str) -> Option<&Portal> {
        if name.is_empty() { self.unnamed.as_ref() } else { self.named.get(name) }
    }

    pub(super) fn contains_key(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    pub(super) fn insert(&mut self, name: &str, portal: Portal) {
        if name.is_empty() {
            self.unnamed = Some(portal);
        } else {
            self.named.insert(name.to_owned(), portal);
        }
    }

    pub(super) fn remove(&mut self, name: &str) -> Option<Portal> {
        if name.is_empty() { self.unnamed.take() } else { self.named.remove(name) }
    }

    pub(super) fn clear(&mut self) {
        self.unnamed = None;
        self.named.clear();
    }

    /// Ends the portals of a transaction or a savepoint that a statement has ended. `savepoints`
    /// are left.
    fn follow(&mut self, statement: &TransactionStatement, savepoints: usize) {
        match statement {
            TransactionStatement::End { .. } | TransactionStatement::Prepare(_) => self.clear(),
            TransactionStatement::RollbackTo(_) => {
                self.unnamed.take_if(|portal| portal.level >= savepoints);
                self.named.retain(|_, portal| portal.level < savepoints);
            }
            TransactionStatement::Release(_) => {
                for portal in self.unnamed.iter_mut().chain(self.named.values_mut()) {
                    portal.level = portal.level.min(savepoints);
                }
            }
            _ => {}
        }
    }
}

/// Whether a statement may change something that outlives it.
fn writes(prepared: &Prepared) -> bool {
    let reads = matches!(
        prepared.bound.statement,
        BoundStatement::Query { .. } | BoundStatement::Explain { .. } | BoundStatement::Cursor(_)
    );
    !prepared.bound.locking.is_empty() || !reads
}

/// Whether a statement is CLOSE.
fn closes(prepared: &Prepared) -> bool {
    let BoundStatement::Cursor(cursor) = &prepared.bound.statement else { return false };
    matches!(cursor.as_ref(), BoundCursor::Close(_))
}

/// Adds a RowDescription.
pub(super) fn describe(
    connection: &mut Connection,
    columns: &[OutputColumn],
    formats: &Formats,
) -> Result<(), Report> {
    let encoding = connection.encoding();
    connection.try_put_raw(b'T', |out| put_columns(columns, formats, encoding, out))
}

/// The same for the result of a query or of DML, which the binding determines.
pub(super) fn describe_result(
    connection: &mut Connection,
    prepared: &Prepared,
    formats: &Formats,
) -> Result<(), Report> {
    if formats.len() > 0 || connection.encoding() != Charset::UTF8 {
        return describe(connection, prepared.columns(), formats);
    }
    connection.try_put_raw(b'T', |out| {
        if let Some(known) = prepared.description.get() {
            out.extend_from_slice(known);
            return Ok(());
        }
        let start = out.len();
        put_columns(prepared.columns(), formats, Charset::UTF8, out)?;
        prepared.description.get_or_init(|| out[start..].into());
        Ok(())
    })
}

fn put_columns(
    columns: &[OutputColumn],
    formats: &Formats,
    encoding: Charset,
    out: &mut Vec<u8>,
) -> Result<(), Report> {
    out.extend_from_slice(&u16::to_be_bytes(u16::try_from(columns.len()).unwrap_or(u16::MAX)));
    for (at, column) in columns.iter().enumerate() {
        let (table, attnum) = column.origin.map_or((0, 0), |(oid, attnum)| (oid.0, attnum));
        let width = if column.ty.is_array { -1 } else { column.ty.scalar.width() };
        encoding.encode(column.name.as_bytes(), out)?;
        out.push(0);
        out.extend_from_slice(&u32::to_be_bytes(table));
        out.extend_from_slice(&i16::to_be_bytes(attnum));
        out.extend_from_slice(&u32::to_be_bytes(column.ty.reported_oid().0));
        out.extend_from_slice(&i16::to_be_bytes(width));
        out.extend_from_slice(&i32::to_be_bytes(column.ty.reported_typmod()));
        out.extend_from_slice(&i16::to_be_bytes(i16::from(formats.is_binary(at))));
    }
    Ok(())
}

impl Client {
    /// Runs a portal's statement up to its first result, of which the client takes at most
    /// `max_rows` rows at a time (0: all).
    pub(super) async fn start_portal(
        &mut self,
        portal: &mut Portal,
        max_rows: u64,
    ) -> Result<(), Failure> {
        let State::Ready(parameters) = &mut portal.state else { return Ok(()) };
        let parameters = std::mem::take(parameters);
        if let Some(name) = statements::named(&portal.prepared).map(str::to_owned) {
            Box::pin(self.adopt(&name, closes(&portal.prepared))).await?;
        }
        self.require_same_objects(portal)?;
        self.session.wants_batches = max_rows > 0;
        if let Some(declare) = statements::declared(&portal.prepared)
            && self.portals.contains_key(&declare.name)
        {
            return Err(duplicate(&declare.name).into());
        }
        let guard =
            portal.guard.take().unwrap_or_else(|| self.guard()).writing(writes(&portal.prepared));
        let (began, now) = (self.session.transaction.began_micros(), self.session.asked_at());
        self.session.connected.activity.lock().begin(portal.prepared.shared_text(), began, now);
        let pinned = portal.pinned.take();
        if pinned.is_some() || self.portals.len() > 0 {
            Box::pin(self.keep_snapshots(&portal.prepared, pinned.as_ref(), &guard)).await?;
        }
        self.session.pace(&portal.prepared, (max_rows > 0).then_some(max_rows));
        let result = guard
            .run(&mut self.connection, pin!(self.session.execute(&portal.prepared, parameters)))
            .await;
        portal.rest = self.session.paced_rest();
        let result = result?;
        if let Statement::Transaction(statement) = &*portal.prepared.statement.tree {
            self.portals.follow(statement, self.session.transaction.savepoints());
        }
        portal.guard = Some(guard);
        portal.state = State::Started(Box::new(result));
        Ok(())
    }

    /// A statement's names are resolved when it starts. Refuses one whose names now lead to other
    /// objects than when its portal was bound.
    fn require_same_objects(&self, portal: &mut Portal) -> Result<(), Report> {
        if portal.search_path.take().is_none_or(|it| it == *self.session.settings.search_path()) {
            return Ok(());
        }
        let then = &portal.prepared;
        let declared = self.session.current_types(&then.bound.parameters);
        let declared = declared.iter().copied().map(Some).collect();
        let now = self.session.prepare(&then.as_prepared(), declared)?;
        let objects = |statement: &Prepared| -> Vec<Oid> {
            let accesses = &statement.bound.accesses;
            let relations = accesses.relations.iter().map(|access| access.relation);
            relations.chain(accesses.routines.iter().copied()).collect()
        };
        match objects(then) == objects(&now) {
            true => Ok(()),
            false => Err(Report::unsupported(
                "a change of search_path that gives a bound portal other tables or functions",
            )),
        }
    }

    /// Before a statement starts: hides its writes from the queries that were bound earlier, and
    /// gives it its own snapshot, if it is such a query.
    async fn keep_snapshots(
        &mut self,
        statement: &Prepared,
        own: Option<&PinnedSnapshot>,
        guard: &Guard,
    ) -> Result<(), Failure> {
        let may_write = statement.footprint() == Footprint::Other
            && !matches!(*statement.statement.tree, Statement::Transaction(_) | Statement::Empty);
        for other in self.portals.unnamed.iter_mut().chain(self.portals.named.values_mut()) {
            if may_write && other.lacks_snapshot() {
                let taking = Box::pin(PinnedSnapshot::take(&mut self.session, &other.prepared));
                other.pinned = Some(guard.run(&mut self.connection, taking).await?);
            }
        }
        if let Some(own) = own {
            guard.run(&mut self.connection, Box::pin(own.apply(&mut self.session))).await?;
        }
        Ok(())
    }

    /// Runs the statement of a portal that FETCH or MOVE is the first to use. It takes the way of
    /// Execute, so that it has its triggers, constraints and snapshot.
    async fn start_for_cursor(&mut self, portal: &mut Portal) -> Result<(), Failure> {
        let State::Ready(parameters) = &mut portal.state else { return Ok(()) };
        let parameters = std::mem::take(parameters);
        self.require_same_objects(portal)?;
        let guard = Guard::new(&self.session, writes(&portal.prepared));
        // What it writes commits with the statement that has named it.
        self.session.open_block(true);
        (self.session.wants_batches, self.session.is_described) = (true, true);
        self.keep_snapshots(&portal.prepared, portal.pinned.as_ref(), &guard).await?;
        self.session.pace(&portal.prepared, Some(0));
        let result = guard
            .run(&mut self.connection, pin!(self.session.execute(&portal.prepared, parameters)))
            .await;
        portal.rest = self.session.paced_rest();
        portal.state = State::Started(Box::new(result?));
        Ok(())
    }

    /// Makes a cursor of the portal that a statement names, if it is a query's. One that is only
    /// closed does not start.
    async fn adopt(&mut self, name: &str, is_closed: bool) -> Result<(), Failure> {
        let is_query = |portal: &Portal| {
            matches!(
                portal.prepared.bound.statement,
                BoundStatement::Query { .. } | BoundStatement::Parts(_)
            )
        };
        if !self.portals.get(name).is_some_and(is_query) {
            return Ok(());
        }
        let Some(mut portal) = self.portals.remove(name) else { return Ok(()) };
        if is_closed {
            portal.state = State::Done { was_query: false };
        }
        Box::pin(self.start_for_cursor(&mut portal)).await?;
        let prepared = Arc::clone(&portal.prepared);
        let rest = portal.rest;
        let (rows, passed) = match portal.state {
            State::Started(result) => match *result {
                StatementResult::Rows { columns, rows, .. } => (rows.into_stream(&columns)?, 0),
                _ => return Err(Report::unsupported("FETCH from a portal without rows").into()),
            },
            State::Rows { cursor, .. } => match cursor.into_batches() {
                Some(left) => left,
                None => {
                    return Err(Report::unsupported("FETCH from a portal that reads by key").into());
                }
            },
            State::Ready(_) | State::Done { .. } => {
                let none: ResultStream = Box::pin(futures::stream::empty());
                (none, 0)
            }
        };
        let parts = CursorParts {
            name: name.to_owned(),
            statement: prepared.statement.source().into(),
            columns: Arc::clone(prepared.columns()),
            keys: Vec::new(),
            relations: Vec::new(),
            state: Arc::clone(prepared.view.state()),
            is_binary: false,
            formats: portal.formats.codes().to_vec(),
            is_holdable: false,
            created_micros: self.session.coordinator.clock.unix_micros(),
            rows: ScrollRows::new(rows, Scroll::WhileKept, passed).with_rest(rest),
        };
        Ok(self.session.cursors.open(parts, portal.level)?)
    }

    /// Execute of a cursor: its next rows, at most so many (0: all).
    pub(super) async fn run_cursor(
        &mut self,
        cursor: &Arc<Cursor>,
        max_rows: u64,
    ) -> Result<(), Failure> {
        self.session.refuse_if_failed()?;
        let limit = if max_rows == 0 { u64::MAX } else { max_rows };
        let guard = Guard::new(&self.session, false);
        let movement = Movement::Forward(i64::try_from(limit).unwrap_or(i64::MAX));
        let computing = statements::compute(&mut self.session, cursor, movement);
        guard.run(&mut self.connection, computing).await?;
        let rows = Rows::Batches(statements::rows_on(
            Arc::clone(cursor),
            statements::Walk::forward(limit),
        ));
        let mut rows = RowCursor::new(
            rows,
            Arc::clone(&cursor.columns),
            &Formats::of_cursor(cursor),
            &self.session,
        );
        let (sent, _) = rows.send(&mut self.connection, &guard, limit).await?;
        self.put_notices();
        self.connection.put(&if sent == limit {
            PgWireBackendMessage::PortalSuspended(PortalSuspended::new())
        } else {
            PgWireBackendMessage::CommandComplete(CommandComplete::new(format!("SELECT {sent}")))
        });
        Ok(())
    }

    /// Sends what a started portal has: at most `max_rows` rows (0: all), then the end or the mark
    /// that there is more.
    pub(super) async fn run_portal(
        &mut self,
        portal: &mut Portal,
        max_rows: u64,
    ) -> Result<(), Failure> {
        self.start_portal(portal, max_rows).await?;
        let state = std::mem::replace(&mut portal.state, State::Done { was_query: false });
        let (mut cursor, tag) = match state {
            State::Started(result) => match *result {
                StatementResult::Rows { columns, rows, tag } => {
                    (Box::new(RowCursor::new(rows, columns, &portal.formats, &self.session)), tag)
                }
                StatementResult::Command(tag) => {
                    self.spare_guard = portal.guard.take();
                    self.complete(Some(tag));
                    return Ok(());
                }
                StatementResult::Empty => {
                    self.complete(None);
                    return Ok(());
                }
                StatementResult::CopyIn(copy) => return Box::pin(self.copy_in(*copy)).await,
                StatementResult::CopyOut(copy) => return Box::pin(self.copy_out(*copy)).await,
            },
            State::Rows { cursor, tag } => (cursor, tag),
            State::Done { was_query: true } => {
                portal.state = State::Done { was_query: true };
                self.complete(Some("SELECT 0".to_owned()));
                return Ok(());
            }
            State::Done { was_query: false } | State::Ready(_) => {
                return Err(Report::new(
                    SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                    "portal cannot be run anymore",
                )
                .into());
            }
        };
        let guard = match portal.guard.take() {
            Some(guard) => guard,
            None => Guard::new(&self.session, false),
        };
        let limit = if max_rows == 0 { u64::MAX } else { max_rows };
        if let Some(rest) = &mut portal.rest {
            let total = cursor.sent().saturating_add(limit);
            let computing = rest.up_to(&mut self.session, total);
            cursor.append(guard.run(&mut self.connection, computing).await?);
        }
        let (sent, more) = cursor.send(&mut self.connection, &guard, limit).await?;
        if more {
            (portal.state, self.rows) = (State::Rows { cursor, tag }, sent);
            self.put_notices();
            self.connection.put(&PgWireBackendMessage::PortalSuspended(PortalSuspended::new()));
            return Ok(());
        }
        portal.state = State::Done { was_query: tag == RowsTag::Select };
        self.spare_guard = Some(guard);
        match tag {
            RowsTag::Select => self.complete_rows("SELECT", sent),
            RowsTag::Verb(verb) => self.complete_rows(verb, sent),
            RowsTag::Fixed(tag) => self.complete(Some(tag)),
        }
        Ok(())
    }
}
