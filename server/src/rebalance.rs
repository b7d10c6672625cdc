//! `partita rebalance` and `partita drain`: clients of a running cluster that show a plan, ask, and follow it to its end.

use std::error::Error;
use std::io::{IsTerminal, Write};
use std::time::Duration;

use common::error::Report;
use common::sqlstate::SqlState;
use tokio_postgres::{Client, NoTls, SimpleQueryMessage};
use tokio_util::sync::CancellationToken;

use crate::arguments::OperatorArguments;
use crate::error::{ServerError, invalid};

const HOST: &str = "127.0.0.1";
const USER: &str = "postgres";
const CONNECT_LIMIT: Duration = Duration::from_secs(10);
/// Between looks at a running plan.
const PAUSE: Duration = Duration::from_millis(250);
const STEPS_SHOWN: usize = 40;
const BAR_WIDTH: usize = 40;

#[derive(Debug)]
pub(crate) struct Request {
    /// The worker to drain; without one, the cluster is rebalanced.
    pub(crate) drained: Option<u32>,
    pub(crate) operator: OperatorArguments,
}

/// Ends with an error unless the plan is done or declined. A plan that has begun goes on after `stop`.
pub(crate) async fn run(request: &Request, stop: &CancellationToken) -> Result<(), ServerError> {
    let work = async {
        let session = Session { client: connect(request.operator.url.as_deref()).await?, is_agreed: request.operator.yes };
        let plan = match request.drained {
            Some(worker) => session.drain(worker).await?,
            None => session.rebalance().await?,
        };
        match plan {
            Some(plan) => session.follow(&plan).await,
            None => Ok(()),
        }
    };
    let goes_on = || Report::new(SqlState::QUERY_CANCELED, "a running plan goes on until partita.cancel_plan stops it");
    stop.run_until_cancelled(work).await.unwrap_or_else(|| Err(ServerError::part("interrupted")(goes_on())))
}

async fn connect(url: Option<&str>) -> Result<Client, ServerError> {
    let mut config: tokio_postgres::Config = url.unwrap_or_default().parse().map_err(|error| invalid("--url", &cause(&error)))?;
    if config.get_hosts().is_empty() && config.get_hostaddrs().is_empty() {
        config.host(HOST);
    }
    if config.get_user().is_none() {
        config.user(USER);
    }
    if config.get_connect_timeout().is_none() {
        config.connect_timeout(CONNECT_LIMIT);
    }
    let (client, connection) = config.connect(NoTls).await.map_err(failed("cannot connect"))?;
    common::tasks::spawn("connection", connection);
    Ok(client)
}

fn cause(error: &tokio_postgres::Error) -> String {
    match (error.as_db_error(), error.source()) {
        (Some(error), _) => error.message().to_owned(),
        (None, Some(source)) => format!("{error}: {source}"),
        (None, None) => error.to_string(),
    }
}

fn failed(what: &str) -> impl FnOnce(tokio_postgres::Error) -> ServerError {
    move |error| ServerError::part(what)(Report::new(SqlState::CONNECTION_FAILURE, cause(&error)))
}

fn show(text: &str) -> Result<(), ServerError> {
    let mut out = std::io::stdout().lock();
    out.write_all(text.as_bytes()).and_then(|()| out.flush()).map_err(ServerError::Output)
}

struct Session {
    client: Client,
    is_agreed: bool,
}

impl Session {
    /// The first column of a query's rows, without NULLs.
    async fn lines(&self, sql: &str) -> Result<Vec<String>, ServerError> {
        let messages = self.client.simple_query(sql).await.map_err(failed("the cluster answers"))?;
        let values = messages.iter().filter_map(|message| if let SimpleQueryMessage::Row(row) = message { row.get(0) } else { None });
        Ok(values.map(str::to_owned).collect())
    }

    async fn value(&self, sql: &str) -> Result<String, ServerError> {
        Ok(self.lines(sql).await?.concat())
    }

    async fn agrees(&self) -> Result<bool, ServerError> {
        if self.is_agreed {
            return Ok(true);
        }
        show("Go on? [y/N] ")?;
        // The runtime would wait for one of its own threads when the process is interrupted.
        let (sender, answer) = tokio::sync::oneshot::channel();
        std::thread::spawn(move || sender.send(std::io::stdin().lines().next()));
        let is_yes = matches!(answer.await, Ok(Some(Ok(line))) if ["y", "yes"].contains(&line.trim().to_lowercase().as_str()));
        if !is_yes {
            show("Nothing was changed.\n")?;
        }
        Ok(is_yes)
    }

    /// Shows a plan's steps and figures; answers whether it has any steps.
    async fn describe(&self, plan: &str) -> Result<bool, ServerError> {
        let route = "' from worker ' || from_worker || ' to ' || to_worker || ', ' || pg_size_pretty(bytes)";
        let sql = format!("SELECT concat('  ', what, {route}, E'\\n') FROM partita.rebalance_steps WHERE plan = {plan} ORDER BY step");
        let steps = self.lines(&sql).await?;
        if steps.is_empty() {
            return Ok(false);
        }
        let figures = "pg_size_pretty(bytes), ', about ' || ceil(estimated_seconds) || ' s', \
            ', imbalance from ' || round(imbalance_before::numeric, 2) || ' to ' || round(imbalance_after::numeric, 2)";
        let figures = self.value(&format!("SELECT concat({figures}) FROM partita.rebalance_plans WHERE plan = {plan}")).await?;
        show(&format!("Plan {plan}: {} step(s), {figures}\n{}", steps.len(), steps[..steps.len().min(STEPS_SHOWN)].concat()))?;
        if steps.len() > STEPS_SHOWN {
            show("  partita.rebalance_steps has the rest.\n")?;
        }
        Ok(true)
    }

    async fn rebalance(&self) -> Result<Option<String>, ServerError> {
        let plan = self.value("SELECT partita.plan_rebalance()").await?;
        if !self.describe(&plan).await? {
            return show("No move would make the cluster more even.\n").map(|()| None);
        }
        let is_approved = self.agrees().await?;
        self.lines(&format!("SELECT partita.{}({plan})", if is_approved { "approve_plan" } else { "cancel_plan" })).await?;
        Ok(is_approved.then_some(plan))
    }

    async fn drain(&self, worker: u32) -> Result<Option<String>, ServerError> {
        let address = self.value(&format!("SELECT address FROM partita.workers WHERE worker = {worker}")).await?;
        // The cluster itself refuses a worker that it does not know.
        if !address.is_empty() {
            show(&format!("Worker {worker} ({address}) gives up all its partitions and copies, and leaves the cluster.\n"))?;
            if !self.agrees().await? {
                return Ok(None);
            }
        }
        let plan = self.value(&format!("SELECT partita.drain_worker({worker})")).await?;
        self.describe(&plan).await?;
        Ok(Some(plan))
    }

    async fn follow(&self, plan: &str) -> Result<(), ServerError> {
        let sql = format!("SELECT floor(progress * 100)::int FROM partita.rebalance_plans WHERE plan = {plan} AND state = 'running'");
        let is_terminal = std::io::stdout().is_terminal();
        while let Ok(percent) = self.value(&sql).await?.parse::<usize>() {
            if is_terminal {
                show(&format!("[{:BAR_WIDTH$}] {percent:3} %\r", "#".repeat(percent * BAR_WIDTH / 100)))?;
            }
            tokio::time::sleep(PAUSE).await;
        }
        if is_terminal {
            show("\x1b[K")?;
        }
        self.lines(&format!("SELECT partita.wait_plan({plan})")).await?;
        show(&format!("Plan {plan} is done.\n"))
    }
}
