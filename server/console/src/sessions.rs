//! Login sessions: one SQL session for each token. Passwords are not kept.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::Deserialize;
use tokio::net::UnixStream;
use tokio::time::Instant;
use tokio_postgres::config::SslMode;
use tokio_postgres::{Client, Config, NoTls};

/// Sessions at once; one more ends the one that was used least lately.
const SESSIONS_MAX: usize = 64;
/// An open page asks every few seconds.
const IDLE_TIME: Duration = Duration::from_secs(600);
/// No user-defined object can hide one that the queries name, and no query outlasts its
/// request.
const OPTIONS: &str =
    "-c search_path=pg_catalog -c statement_timeout=30s -c idle_session_timeout=0";

/// What the form sends.
#[derive(Deserialize)]
pub(crate) struct Login {
    user: String,
    pub(crate) password: String,
    database: String,
}

/// By token, with the time of the last use.
#[derive(Default)]
pub(crate) struct Sessions(Mutex<HashMap<u128, (Arc<Client>, Instant)>>);

impl Sessions {
    /// Logs in with one form of the login's password, and returns the token.
    pub(crate) async fn open(
        &self,
        stream: UnixStream,
        Login { user, database, .. }: &Login,
        password: &[u8],
    ) -> Result<String, tokio_postgres::Error> {
        let mut config = Config::new();
        config
            .user(user)
            .password(password)
            .dbname(database)
            .application_name("partita console")
            .options(OPTIONS)
            .ssl_mode(SslMode::Disable);
        let (client, connection) = config.connect_raw(stream, NoTls).await?;
        common::tasks::spawn("console_session", connection);
        let (token, mut sessions) = (rand::random::<u128>(), self.0.lock());
        if let Some(oldest) = sessions
            .iter()
            .min_by_key(|(_, (_, used))| *used)
            .map(|(token, _)| *token)
            .filter(|_| sessions.len() >= SESSIONS_MAX)
        {
            sessions.remove(&oldest);
        }
        sessions.insert(token, (Arc::new(client), Instant::now()));
        Ok(format!("{token:032x}"))
    }

    pub(crate) fn client(&self, token: &str) -> Option<Arc<Client>> {
        let mut sessions = self.0.lock();
        let (client, used) =
            sessions.get_mut(&parse(token)?).filter(|(client, _)| !client.is_closed())?;
        *used = Instant::now();
        Some(Arc::clone(client))
    }

    pub(crate) fn close(&self, token: &str) {
        parse(token).and_then(|token| self.0.lock().remove(&token));
    }

    pub(crate) fn expire(&self) {
        self.0.lock().retain(|_, (_, used)| used.elapsed() < IDLE_TIME);
    }
}

fn parse(token: &str) -> Option<u128> {
    u128::from_str_radix(token, 16).ok()
}
