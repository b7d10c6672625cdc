//! A client's connection to a coordinator, built from the same parts as a real one: a statement
//! arrives, is executed, and is answered; when the client disconnects, its statement and its
//! session end at once.

use std::sync::Arc;

use catalog::objects::roles::BOOTSTRAP;
use common::datum::Datum;
use common::error::Report;
use common::sqlstate::SqlState;
use coordinator::dispatcher::Dispatcher;
use coordinator::session::Session;
use executor::result::RowReader;
use executor::result::StatementResult;
use executor::transaction_control::end_implicit;
use rpc::error::RpcError;
use schema::settings::Settings;
use tokio::sync::{mpsc, oneshot};
use txn::coordinator::SessionUser;

use crate::cluster::Cluster;
use crate::network::{Address, Network};

/// The rows of a result, as text.
pub(crate) type Table = Vec<Vec<String>>;

type Request = (String, oneshot::Sender<Result<Table, Report>>);

/// The client's end of a connection. Dropping it closes the connection.
pub(crate) struct Connection {
    requests: mpsc::Sender<Request>,
    network: Arc<Network>,
}

impl Connection {
    /// Connects, if the coordinator is there.
    pub(crate) fn open(
        cluster: &Arc<Cluster>,
        address: Address,
        settings: &[(&str, &str)],
    ) -> Result<Self, Report> {
        let refused = || {
            Report::from(RpcError::NotConnected {
                peer: format!("{address:?}"),
                cause: "connection refused".to_owned(),
            })
        };
        let (node, coordinator) = cluster.coordinator(address).ok_or_else(refused)?;
        let mut chosen = Settings::new("postgres", "postgres");
        for (name, value) in settings {
            chosen.set(name, value)?;
        }
        let (requests, coming) = mpsc::channel(1);
        Network::start(node, "client", serve(coordinator, chosen, coming));
        Ok(Self { requests, network: Arc::clone(&cluster.network) })
    }

    /// Runs a statement; `None` when the connection has broken.
    pub(crate) async fn run(&self, text: &str) -> Option<Result<Table, Report>> {
        tokio::time::sleep(self.network.random.delay()).await;
        let (answer, answered) = oneshot::channel();
        self.requests.send((text.to_owned(), answer)).await.ok()?;
        let answer = answered.await.ok()?;
        tokio::time::sleep(self.network.random.delay()).await;
        Some(answer)
    }

    /// As [`Self::run`], but the client is gone before the answer.
    pub(crate) async fn run_and_vanish(self, text: &str) {
        let limit =
            self.network.random.millis(if self.network.random.permille(500) { 30 } else { 4_000 });
        let _late = tokio::time::timeout(limit, self.run(text)).await;
    }
}

async fn serve(
    dispatcher: Arc<Dispatcher>,
    settings: Settings,
    mut requests: mpsc::Receiver<Request>,
) {
    let coordinator = &dispatcher.coordinator;
    let Ok(pid) = coordinator.next_pid().await else { return };
    let text = |text: &str| text.to_owned();
    let Ok(connected) = coordinator.connect(
        pid,
        SessionUser::client(BOOTSTRAP, "postgres"),
        text("postgres"),
        String::new(),
        [text("client"), text("server")],
    ) else {
        return;
    };
    let mut session = Session::new(&dispatcher, Arc::clone(&connected), settings);
    while let Some((text, mut answer)) = requests.recv().await {
        let done = tokio::select! {
            biased;
            done = statement(&mut session, &text) => done,
            () = answer.closed() => break,
        };
        let _gone = answer.send(done);
    }
    drop(session);
    connected.connection.raise();
    coordinator.disconnect(pid);
}

/// One simple query.
async fn statement(session: &mut Session, text: &str) -> Result<Table, Report> {
    let done = Box::pin(run(session, text)).await;
    if done.is_err() {
        session.transaction.statement_failed();
    }
    let ended = end_implicit(session, done.is_ok()).await;
    session.end_transaction_locks().await;
    let table = done?;
    ended.map(|()| table)
}

async fn run(session: &mut Session, text: &str) -> Result<Table, Report> {
    if !session.transaction.is_failed()
        && let Some(templated) = session.dispatcher.statements.get_or_parameterise(session, text)
    {
        session.literals = templated.literals;
        let result = session.execute(&templated.prepared, templated.values).await;
        session.literals.clear();
        return table(result?).await;
    }
    let mut last = Vec::new();
    for statement in session.dispatcher.statements.get_or_parse(text)?.iter() {
        let prepared = session.prepare(statement, Vec::new())?;
        let result = session.execute(&prepared, Vec::new()).await?;
        last = table(result).await?;
    }
    Ok(last)
}

async fn table(result: StatementResult) -> Result<Table, Report> {
    let (columns, rows) = match result {
        StatementResult::Rows { columns, rows, .. } => (columns, rows),
        StatementResult::Command(tag) => return Ok(vec![vec![tag]]),
        StatementResult::CopyIn(_) | StatementResult::CopyOut(_) => {
            return Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, "COPY is not simulated"));
        }
        StatementResult::Empty => return Ok(Vec::new()),
    };
    let (mut table, mut rows) = (Vec::new(), RowReader::new(rows, &columns)?);
    while let Some(row) = rows.next().await? {
        table.push(row.iter().map(shown).collect());
    }
    Ok(table)
}

fn shown(value: &Datum) -> String {
    match value {
        Datum::Null => String::new(),
        Datum::Int4(number) => number.to_string(),
        Datum::Int8(number) => number.to_string(),
        Datum::Text(text) => text.clone(),
        other => format!("{other:?}"),
    }
}
