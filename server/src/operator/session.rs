//! An operator's connection to a cluster, and what is printed to the terminal.

use std::io::Write;

use common::error::Report;
use common::sqlstate::SqlState;
use connector::Connector;
use connector::error::cause;
use tokio_postgres::{Client, SimpleQueryMessage};

use crate::arguments::ConnectionArguments;
use crate::error::ServerError;

const BAR_WIDTH: usize = 40;

/// How the command reaches its cluster.
pub(crate) fn connector(arguments: &ConnectionArguments) -> Result<Connector, ServerError> {
    let url = arguments.url.as_deref().unwrap_or_default();
    Ok(if arguments.ignores_environment {
        Connector::without_environment(url)?
    } else {
        Connector::new(url)?
    })
}

pub(crate) struct Session(pub(crate) Client);

impl Session {
    pub(crate) async fn connect(arguments: &ConnectionArguments) -> Result<Self, ServerError> {
        Ok(Self(connector(arguments)?.connect().await?))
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

/// Asks the operator whether to go on.
pub(crate) async fn confirm() -> Result<bool, ServerError> {
    show("Go on? [y/N] ")?;
    // The runtime would wait for one of its own threads when the process is interrupted.
    let (sender, answer) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || sender.send(std::io::stdin().lines().next()));
    let is_yes = matches!(
        answer.await,
        Ok(Some(Ok(line))) if ["y", "yes"].contains(&line.trim().to_lowercase().as_str())
    );
    if !is_yes {
        show("Nothing was changed.\n")?;
    }
    Ok(is_yes)
}

/// Escapes control characters: a name that a user has chosen must not drive the terminal.
pub(crate) fn printable(text: &str) -> String {
    let escaped =
        |c: char| if c.is_control() { c.escape_default().to_string() } else { c.to_string() };
    text.chars().map(escaped).collect()
}

/// A progress bar.
pub(crate) fn bar(percent: u64) -> String {
    format!(
        "[{:BAR_WIDTH$}] {percent:3} %",
        "#".repeat(percent.min(100) as usize * BAR_WIDTH / 100)
    )
}
