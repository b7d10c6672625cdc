//! An operator's connection to a cluster, and what is printed to the terminal.

use std::io::Write;
use std::time::Duration;

use backup::error::cause;
use common::error::Report;
use common::sqlstate::SqlState;
use tokio_postgres::{Client, Config, NoTls, SimpleQueryMessage};

use crate::arguments::ConnectionArguments;
use crate::error::{ServerError, invalid};

const HOST: &str = "127.0.0.1";
const USER: &str = "postgres";
const CONNECT_LIMIT: Duration = Duration::from_secs(10);
const BAR_WIDTH: usize = 40;

/// The URL with its defaults.
pub(crate) fn config(arguments: &ConnectionArguments) -> Result<Config, ServerError> {
    let mut config: Config = arguments
        .url
        .as_deref()
        .unwrap_or_default()
        .parse()
        .map_err(|error| invalid("--url", &cause(&error)))?;
    if config.get_hosts().is_empty() && config.get_hostaddrs().is_empty() {
        config.host(HOST);
    }
    if config.get_user().is_none() {
        config.user(USER);
    }
    if config.get_connect_timeout().is_none() {
        config.connect_timeout(CONNECT_LIMIT);
    }
    Ok(config)
}

pub(crate) struct Session(pub(crate) Client);

impl Session {
    pub(crate) async fn connect(arguments: &ConnectionArguments) -> Result<Self, ServerError> {
        let (client, connection) =
            config(arguments)?.connect(NoTls).await.map_err(failed("cannot connect"))?;
        common::tasks::spawn("connection", connection);
        Ok(Self(client))
    }

    /// A query's rows as texts. NULL is empty.
    pub(crate) async fn rows(&self, sql: &str) -> Result<Vec<Vec<String>>, ServerError> {
        let messages = self.0.simple_query(sql).await.map_err(failed("the cluster answers"))?;
        let rows = messages.iter().filter_map(|message| {
            if let SimpleQueryMessage::Row(row) = message { Some(row) } else { None }
        });
        Ok(rows
            .map(|row| {
                (0..row.len()).map(|at| row.get(at).unwrap_or_default().to_owned()).collect()
            })
            .collect())
    }

    /// Those of a query with one column.
    pub(crate) async fn lines(&self, sql: &str) -> Result<Vec<String>, ServerError> {
        Ok(self.rows(sql).await?.concat())
    }

    pub(crate) async fn value(&self, sql: &str) -> Result<String, ServerError> {
        Ok(self.lines(sql).await?.concat())
    }
}

fn failed(what: &str) -> impl FnOnce(tokio_postgres::Error) -> ServerError {
    move |error| ServerError::part(what)(Report::new(SqlState::CONNECTION_FAILURE, cause(&error)))
}

pub(crate) fn show(text: &str) -> Result<(), ServerError> {
    let mut out = std::io::stdout().lock();
    out.write_all(text.as_bytes()).and_then(|()| out.flush()).map_err(ServerError::Output)
}

/// A progress bar.
pub(crate) fn bar(percent: u64) -> String {
    format!(
        "[{:BAR_WIDTH$}] {percent:3} %",
        "#".repeat(percent.min(100) as usize * BAR_WIDTH / 100)
    )
}
