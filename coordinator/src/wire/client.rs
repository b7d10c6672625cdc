//! The message loop of one client: receives and handles one message at a time.

use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;

use common::error::Report;
use common::ids::CatalogVersion;
use common::sqlstate::SqlState;
use executor::transaction_control::end_implicit;
use pgwire::messages::response::{EmptyQueryResponse, ReadyForQuery, TransactionStatus};
use pgwire::messages::startup::{BackendKeyData, SecretKey};
use pgwire::messages::{PgWireBackendMessage, PgWireFrontendMessage};
use rpc::coordinator_api::ActivityState;
use schema::settings::Revision;

use crate::session::Session;
use crate::wire::connection::{Connection, ConnectionError, is_wanted};
use crate::wire::deadline::Deadline;
use crate::wire::extended::SYNC;
use crate::wire::frames::{Bind, Describe, Execute};
use crate::wire::guard::caught;
use crate::wire::guard::{Failure, Guard, shut_down, without_panic};
use crate::wire::messages::Incoming;
use crate::wire::portal::Portals;

/// A client and its connection.
pub(super) struct Client {
    pub(super) connection: Connection,
    pub(super) session: Session,
    pub(super) portals: Portals,
    /// The limits of the last statement, for the next one.
    pub(super) spare_guard: Option<Guard>,
    /// The portal whose error has failed the open block. It has gone, but keeps its name.
    pub(super) failed_portal: Option<String>,
    /// The values of reported settings that the client last received.
    reported: Vec<(&'static str, String)>,
    /// Under `partita.report_routes`: the version of the routes that was reported last.
    routes: Option<(CatalogVersion, u64)>,
    /// The state of the settings that the client and the socket know.
    revision: Option<Revision>,
    /// An extended statement has failed: messages up to the next Sync are passed over.
    skipping: bool,
    /// An Execute message is running COPY FROM STDIN.
    pub(super) executes_copy: bool,
    /// How many the last statement has returned or changed.
    pub(super) rows: u64,
}

impl Client {
    /// Welcomes a client that was admitted.
    pub(super) fn new(connection: Connection, session: Session) -> Self {
        let key =
            BackendKeyData::new(session.connected.pid, SecretKey::I32(session.connected.secret));
        let mut client = Self {
            connection,
            session,
            portals: Portals::default(),
            spare_guard: None,
            failed_portal: None,
            reported: Vec::new(),
            routes: None,
            revision: None,
            skipping: false,
            executes_copy: false,
            rows: 0,
        };
        client.publish_settings();
        client.connection.put(&PgWireBackendMessage::BackendKeyData(key));
        client
            .connection
            .put(&PgWireBackendMessage::ReadyForQuery(ReadyForQuery::new(TransactionStatus::Idle)));
        client.connection.flush_soon();
        client
    }

    /// The limits of a statement that begins now.
    pub(super) fn guard(&mut self) -> Guard {
        let renewed = self.spare_guard.take().and_then(|guard| guard.renewed(&self.session));
        renewed.unwrap_or_else(|| Guard::new(&self.session, false)).watching(&self.connection)
    }

    /// Serves the client until it goes or has to go.
    pub(super) async fn run(mut self) -> io::Result<()> {
        let served = match self.serve().await {
            Ok(()) => Ok(()),
            Err(ConnectionError::Io(error)) => Err(error),
            Err(ConnectionError::Fatal(report)) => self.connection.farewell(&report).await,
        };
        let Self { mut session, connection, portals, .. } = self;
        drop((connection, portals));
        Box::pin(session.drop_temporary_objects()).await;
        served
    }

    async fn serve(&mut self) -> Result<(), ConnectionError> {
        let end = Arc::clone(&self.session.connected.connection);
        let mut ended = pin!(end.raised());
        // Whether nothing has run or waited since the session was last brought up to date.
        let mut is_current = false;
        loop {
            if !is_current && self.has_to_go() {
                return Err(shut_down().into());
            }
            let mut message = self.connection.received()?;
            if message.is_none() {
                (message, is_current) = (self.next_message(ended.as_mut()).await?, false);
            }
            let Some(message) = message else { return Ok(()) };
            if !is_current {
                if self.session.coordinator.has_lost_schema_lease() {
                    Box::pin(self.session.coordinator.try_schema_lease()).await;
                }
                self.session.take_over_settings();
                self.session.renew_roles();
                self.session.asked_micros = Some(self.session.asked_at());
            }
            is_current = matches!(message, Incoming::Bind(_) | Incoming::Describe(_));
            let result = match message {
                Incoming::Message(message)
                    if matches!(*message, PgWireFrontendMessage::Terminate(_)) =>
                {
                    // A pipeline may end with it, and its client may or may not still read.
                    _ = self.connection.flush().await;
                    return Ok(());
                }
                Incoming::Sync => Ok(self.sync().await?),
                _ if self.skipping => continue,
                Incoming::Bind(frame) => caught(|| Ok(self.bind(&Bind::read(&frame)?)?)),
                Incoming::Describe(frame) => caught(|| Ok(self.describe(Describe::read(&frame)?)?)),
                Incoming::Execute(frame) => {
                    without_panic(pin!(self.execute(Execute::read(&frame)?))).await
                }
                Incoming::Message(message) => match &*message {
                    PgWireFrontendMessage::Query(query) => {
                        Ok(self.simple_query(&query.query).await?)
                    }
                    _ => without_panic(pin!(self.extended(*message))).await,
                },
                Incoming::Refused { report, stands_alone } => {
                    self.or_skip(Err(Failure::Statement(report)))?;
                    if stands_alone {
                        self.sync().await?;
                    }
                    continue;
                }
            };
            self.or_skip(result)?;
            // A client that sends a long pipeline stops when it sees the error.
            if self.skipping && !self.connection.next_is(SYNC) {
                self.connection.flush().await?;
            }
        }
    }

    /// Messages that have arrived already do not outlive the session; only a Sync that acknowledges
    /// finished work does.
    fn has_to_go(&self) -> bool {
        (self.session.transaction.is_begun() || !self.connection.next_is(SYNC))
            && self.session.connected.connection.is_raised()
    }

    /// Carries out one of the rarer messages of the extended protocol.
    async fn extended(&mut self, message: PgWireFrontendMessage) -> Result<(), Failure> {
        match message {
            PgWireFrontendMessage::Parse(parse) => {
                let (guard, version) =
                    (self.guard(), self.session.coordinator.cache.current().version());
                let parsed = match guard.compute(|| self.parse(&parse)) {
                    Err(failure) if self.has_caught_up(&failure, version).await => {
                        guard.compute(|| self.parse(&parse))
                    }
                    parsed => parsed,
                };
                // A later Bind must not run the previous unnamed statement in its place.
                if parsed.is_err() && parse.name.as_deref().unwrap_or_default().is_empty() {
                    self.session.prepared.remove("");
                }
                parsed?;
            }

            PgWireFrontendMessage::Close(close) => {
                self.close(close.target_type, close.name.as_deref().unwrap_or_default())?
            }
            PgWireFrontendMessage::Flush(_) => self.connection.flush().await?,
            // What is left of a COPY that has failed.
            PgWireFrontendMessage::CopyData(_)
            | PgWireFrontendMessage::CopyDone(_)
            | PgWireFrontendMessage::CopyFail(_) => {}
            PgWireFrontendMessage::Query(_)
            | PgWireFrontendMessage::Bind(_)
            | PgWireFrontendMessage::Describe(_)
            | PgWireFrontendMessage::Execute(_)
            | PgWireFrontendMessage::Sync(_)
            | PgWireFrontendMessage::Terminate(_)
            | PgWireFrontendMessage::SslNegotiation(_)
            | PgWireFrontendMessage::Startup(_)
            | PgWireFrontendMessage::CancelRequest(_)
            | PgWireFrontendMessage::PasswordMessageFamily(_)
            | PgWireFrontendMessage::PortalSuspended(_) => {
                return Err(ConnectionError::violation("unexpected message type").into());
            }
        }
        Ok(())
    }

    /// The next message, unless the client is idle for too long or its connection is ended.
    async fn next_message(
        &mut self,
        mut ended: Pin<&mut impl Future<Output = ()>>,
    ) -> Result<Option<Incoming>, ConnectionError> {
        let deadline = Deadline::of_silence(&self.session);
        let too_long = async {
            match deadline {
                Some(deadline) => {
                    tokio::time::sleep_until(deadline.at).await;
                    deadline.error()
                }
                None => std::future::pending().await,
            }
        };
        tokio::pin!(too_long);
        let listens =
            self.session.notifications.has_listened() && !self.session.transaction.is_begun();
        let pid = self.session.connected.pid;
        let report = loop {
            tokio::select! {
                biased;
                message = self.connection.receive() => return message,
                () = &mut ended => break shut_down(),
                () = self.session.coordinator.notifications.coming(pid), if listens => {}
                report = &mut too_long => break report,
            }
            self.put_notifications();
            self.connection.flush_soon();
        };
        Err(ConnectionError::Fatal(report))
    }

    /// Sends what others have notified, and the session itself.
    fn put_notifications(&mut self) {
        if !self.session.notifications.has_listened() {
            return;
        }
        for message in self.session.coordinator.notifications.take(self.session.connected.pid) {
            self.connection.put_texts(
                b'A',
                &message.pid.to_be_bytes(),
                [&message.channel, &message.payload],
            );
        }
    }

    /// Reports a failure of an extended statement; messages up to Sync are skipped.
    fn or_skip(&mut self, result: Result<(), Failure>) -> Result<(), ConnectionError> {
        match result {
            Ok(()) => Ok(()),
            Err(Failure::Connection(error)) => Err(error),
            Err(Failure::Statement(report)) => {
                self.failed(&report)?;
                // Drivers send a Flush, which is skipped like the rest, and wait for the error.
                self.connection.flush_soon();
                self.skipping = true;
                Ok(())
            }
        }
    }

    /// A statement failed: the client receives the error, and an open block accepts nothing more.
    /// `Err` if that ends the session.
    pub(super) fn failed(&mut self, report: &Report) -> Result<(), ConnectionError> {
        self.session.statement_failed();
        // A statement that was cancelled while it was analyzed leaves it set.
        self.session.observed_plan = None;
        self.session.coordinator.count_error(report.sqlstate);
        self.connection.discard_unfinished();
        self.put_notices();
        let is_terminated = report.sqlstate == SqlState::ADMIN_SHUTDOWN
            && self.session.connected.connection.is_raised();
        if is_terminated || self.session.settings.exits_on_error() {
            return Err(report.clone().into());
        }
        self.connection.put_error(report);
        Ok(())
    }

    async fn sync(&mut self) -> Result<(), ConnectionError> {
        let succeeded = !std::mem::take(&mut self.skipping);
        self.end_statements(succeeded).await
    }

    /// The end of a simple query or of a pipeline: what they did together commits, and the client
    /// may send the next.
    pub(super) async fn end_statements(&mut self, succeeded: bool) -> Result<(), ConnectionError> {
        if self.session.transaction.is_begun()
            && !self.session.transaction.is_explicit()
            && let Err(report) = Box::pin(self.end_implicit_block(succeeded)).await
        {
            self.failed(&report)?;
        }
        self.session.end_transaction_locks().await;
        if !self.session.transaction.is_begun()
            && let Err(report) = self.session.end_notifications(succeeded).await
        {
            self.failed(&report)?;
        }
        if !self.session.transaction.is_explicit() {
            self.portals.clear();
            self.failed_portal = None;
            self.session.cursors.end_block(true);
        }
        self.session.take_over_settings();
        self.put_notices();
        self.publish_settings();
        self.session.asked_micros = None;
        let status =
            match (self.session.transaction.is_explicit(), self.session.transaction.is_failed()) {
                (true, true) => TransactionStatus::Error,
                (true, false) => TransactionStatus::Transaction,
                (false, _) => TransactionStatus::Idle,
            };
        let began = self.session.transaction.began_micros();
        let state = match status {
            TransactionStatus::Idle => ActivityState::Idle,
            TransactionStatus::Transaction => ActivityState::IdleInTransaction,
            TransactionStatus::Error => ActivityState::IdleInFailedTransaction,
        };
        self.session.connected.activity.lock().rest(
            state,
            began,
            self.session.coordinator.clock.unix_micros(),
        );
        if status == TransactionStatus::Idle {
            executor::usage::sampling::next_transaction(&mut self.session);
            self.put_notifications();
        }
        self.connection.put_raw(b'Z', |out| out.push(status as u8));
        self.connection.flush_soon();
        Ok(())
    }

    /// Commits or rolls back an implicit block. Its deferred triggers can be interrupted like a
    /// statement.
    pub(super) async fn end_implicit_block(&mut self, succeeded: bool) -> Result<(), Report> {
        if !succeeded {
            return end_implicit(&mut self.session, succeeded).await;
        }
        let report = match self
            .guard()
            .writing(true)
            .run(&mut self.connection, end_implicit(&mut self.session, true))
            .await
        {
            Ok(()) => return Ok(()),
            Err(Failure::Statement(report)) => report,
            // The next read finds that the connection has ended.
            Err(Failure::Connection(_)) => shut_down(),
        };
        end_implicit(&mut self.session, false).await?;
        Err(report)
    }

    /// Sends the notices that statements have left.
    pub(super) fn put_notices(&mut self) {
        let session = &mut *self.session;
        session.notices.append(&mut session.locks.take_warnings());
        session.notices.append(&mut session.shared_notices.lock());
        if self.session.notices.is_empty() {
            return;
        }
        let wanted = self.session.settings.show("client_min_messages").unwrap_or_default();
        for notice in std::mem::take(&mut self.session.notices) {
            if is_wanted(notice.notice_severity(), &wanted) {
                self.connection.put_notice(&notice);
            }
        }
    }

    /// Reports the end of a statement. An encoding that it has set holds from the next message on.
    pub(super) fn complete(&mut self, tag: Option<String>) {
        let count = tag
            .as_ref()
            .and_then(|tag| tag[tag.bytes().rposition(|byte| byte == b' ')? + 1..].parse().ok());
        self.before_tag(count.unwrap_or(0));
        match tag {
            Some(tag) => self.connection.put_tag(&tag, None),
            None => self
                .connection
                .put(&PgWireBackendMessage::EmptyQueryResponse(EmptyQueryResponse::new())),
        }
    }

    /// The same for a statement whose tag counts the rows that were sent.
    pub(super) fn complete_rows(&mut self, verb: &str, rows: u64) {
        self.before_tag(rows);
        self.connection.put_tag(verb, Some(rows));
    }

    fn before_tag(&mut self, rows: u64) {
        self.rows = rows;
        self.connection.set_encoding(self.session.settings.client_encoding());
        self.put_notices();
    }

    /// Reports changed settings to the client and applies them to the socket, whatever changed
    /// them: SET, `set_config`, the end of a transaction.
    fn publish_settings(&mut self) {
        self.publish_routes();
        let settings = &self.session.settings;
        if self.revision.replace(settings.revision()) == Some(settings.revision()) {
            return;
        }
        let reports_routes =
            settings.show("partita.report_routes").is_ok_and(|value| value == "on");
        self.routes = reports_routes.then(|| self.routes.unwrap_or_default());
        self.connection.set_encoding(settings.client_encoding());
        self.connection.set_keepalive(settings.keepalive());
        let now: Vec<(&'static str, String)> = settings.reported().collect();
        for (name, value) in now.iter().filter(|setting| !self.reported.contains(setting)) {
            self.connection.put_texts(b'S', &[], [name, value]);
            if *name == "application_name" {
                self.session.connected.application_name.lock().clone_from(value);
            }
        }
        self.reported = now;
        self.publish_routes();
    }

    /// Notifies a partition-aware client that partitions or leaders may have changed.
    fn publish_routes(&mut self) {
        let Some(reported) = &mut self.routes else { return };
        let now = (
            self.session.coordinator.cache.current().schema_version(),
            rpc::route::leader_changes(),
        );
        if std::mem::replace(reported, now) != now {
            self.connection.put_texts(
                b'S',
                &[],
                ["partita.routes_version", &format!("{}.{}", now.0, now.1)],
            );
        }
    }
}
