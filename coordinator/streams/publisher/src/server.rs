//! The connections to a publisher.

use common::error::Report;
use common::sqlstate::SqlState;
use connector::error::{ConnectError, cause};
use connector::{Connector, Replication};
use futures::future::BoxFuture;
use tokio_postgres::Client;

/// Makes the text of values exact, and a policy an error where it would hide rows.
pub const SETTINGS: &str = "
    SET search_path = ''; SET DateStyle = ISO; SET IntervalStyle = postgres; SET TimeZone = UTC;
    SET extra_float_digits = 3; SET bytea_output = hex; SET lc_monetary = 'C';
    SET row_security = off;
    SET statement_timeout = 0; SET lock_timeout = 0; SET idle_in_transaction_session_timeout = 0";

/// A server, and how to log in there.
pub struct Publisher(Connector);

impl Publisher {
    /// Only the connection string counts, not the environment of this process.
    pub fn new(connection: &str, application: &str) -> Result<Self, Report> {
        let mut connector = Connector::without_environment(connection).map_err(unreachable)?;
        connector.set_application_name(application);
        Ok(Self(connector))
    }

    /// A session for SQL.
    pub fn session(&self) -> BoxFuture<'_, Result<Client, Report>> {
        Box::pin(async move {
            let client = self.0.connect().await.map_err(unreachable)?;
            client.batch_execute(SETTINGS).await.map_err(failed)?;
            Ok(client)
        })
    }

    pub(crate) async fn replication(&self) -> Result<Replication, Report> {
        let mut connection = self.0.connect_for_replication().await.map_err(unreachable)?;
        connection.query(SETTINGS).await?;
        Ok(connection)
    }
}

fn unreachable(error: ConnectError) -> Report {
    match error {
        ConnectError::Parameters(what) => {
            Report::new(SqlState::SYNTAX_ERROR, format!("invalid connection string syntax: {what}"))
        }
        ConnectError::Refused(why) | ConnectError::Unavailable(why) => Report::new(
            SqlState::CONNECTION_FAILURE,
            format!("could not connect to the publisher: {why}"),
        ),
    }
}

/// An error of a session at the publisher.
pub fn failed(error: tokio_postgres::Error) -> Report {
    let sqlstate = error.code().map(|code| SqlState::parse(code.code()));
    let message = format!("error from the publisher: {}", cause(&error));
    Report::new(sqlstate.unwrap_or(SqlState::CONNECTION_FAILURE), message)
}
