//! The commands that are clients of a running cluster.
//!
//! - [`session`]: the connection, and what is printed.
//! - [`rebalance`]: `rebalance`, `drain` and `layout`. [`status`]: `status`. `backups`: `backup`
//!   and `restore`. `import`: `import`.

mod backups;
mod import;
pub(crate) mod rebalance;
pub(crate) mod session;
pub(crate) mod status;

use common::error::Report;
use common::sqlstate::SqlState;
use tokio_util::sync::CancellationToken;

use crate::arguments::{
    BackupArguments, ConnectionArguments, ImportArguments, OperatorArguments, RestoreArguments,
};
use crate::error::ServerError;

#[derive(Debug)]
pub(crate) enum Request {
    Status(ConnectionArguments),
    Backup(BackupArguments),
    Restore(RestoreArguments),
    Import(ImportArguments),
    Rebalance { drained: Option<u32>, operator: OperatorArguments },
    Layout(OperatorArguments),
}

pub(crate) async fn run(request: Request, stop: &CancellationToken) -> Result<(), ServerError> {
    let (ended, what_is_left) = match request {
        Request::Status(connection) => (
            stop.run_until_cancelled(status::run(&connection)).await,
            "the cluster has not answered",
        ),
        Request::Backup(arguments) => (
            stop.run_until_cancelled(Box::pin(backups::backup(arguments))).await,
            "run the same command to go on",
        ),
        Request::Restore(arguments) => (
            stop.run_until_cancelled(Box::pin(backups::restore(arguments))).await,
            "run the same command to go on",
        ),
        Request::Import(arguments) => {
            (import::run(arguments, stop).await, "run the same command to go on")
        }
        Request::Layout(operator) => (
            stop.run_until_cancelled(rebalance::lay_out(&operator)).await,
            "a running plan goes on until partita.cancel_plan stops it",
        ),
        Request::Rebalance { drained, operator } => (
            stop.run_until_cancelled(rebalance::run(drained, &operator)).await,
            "a running plan goes on until partita.cancel_plan stops it",
        ),
    };
    ended.unwrap_or_else(|| {
        Err(ServerError::part("interrupted")(Report::new(SqlState::QUERY_CANCELED, what_is_left)))
    })
}
