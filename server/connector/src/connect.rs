//! The attempts to log in: each host, each of its addresses, and there with and without TLS as
//! `sslmode` allows. `connect_timeout` limits all attempts at one address together.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use common::error::Report;
use futures::future::BoxFuture;
use rand::seq::SliceRandom;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;
use tokio_postgres::config::{ChannelBinding, SslMode, SslNegotiation};
use tokio_postgres::error::SqlState;
use tokio_postgres::tls::MakeTlsConnect;
use tokio_postgres::{Client, Config, NoTls};
use tokio_postgres_rustls::MakeRustlsConnect;
use tokio_rustls::TlsConnector;

use crate::certificate::end_point;
use crate::error::{ConnectError, cause};
use crate::hosts::{Address, DEFAULT_HOST, Host, Socket, SocketOptions};
use crate::parameters::{Given, Parameters};
use crate::passwords::{self, PasswordFile};
use crate::replication::Replication;
use crate::tls::{Encryption, Tls};

const DEFAULT_USER: &str = "postgres";
const DEFAULT_TIMEOUT_SECONDS: u32 = 10;
const TIMEOUT_SECONDS_MIN: u32 = 2;
const TIMED_OUT: &str = "no answer within connect_timeout";
const SSL_REQUEST: &[u8] = b"\0\0\0\x08\x04\xd2\x16\x2f";
const CHANNEL_BINDINGS: [(&str, ChannelBinding); 3] = [
    ("disable", ChannelBinding::Disable),
    ("prefer", ChannelBinding::Prefer),
    ("require", ChannelBinding::Require),
];
/// The values of `target_session_attrs`, each with the query that must return true. No node is a
/// standby, so there is none to prefer.
const SESSION_CHECKS: [(&str, Option<&str>); 6] = [
    ("any", None),
    ("read-write", Some("SELECT pg_catalog.current_setting('transaction_read_only') = 'off'")),
    ("read-only", Some("SELECT pg_catalog.current_setting('transaction_read_only') = 'on'")),
    ("primary", Some("SELECT NOT pg_catalog.pg_is_in_recovery()")),
    ("standby", Some("SELECT pg_catalog.pg_is_in_recovery()")),
    ("prefer-standby", None),
];

/// Opens connections as a connection string says.
pub struct Connector {
    /// Each with its password.
    hosts: Vec<(Host, Option<String>)>,
    /// The host that has answered last. Further connections begin there, so that a silent host
    /// costs one timeout.
    first: AtomicUsize,
    login: Config,
    /// With the defaults that differ from libpq's, and the first password of the password file.
    given: Vec<Given>,
    sockets: SocketOptions,
    tls: Tls,
    timeout: Duration,
    session_check: Option<&'static str>,
}

/// Why one attempt has failed.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Socket(#[from] io::Error),
    #[error("{0}")]
    Tls(String),
    #[error("{}", cause(.0))]
    Login(#[from] tokio_postgres::Error),
    #[error("{}", .0.message)]
    Replication(#[from] Report),
    #[error("the session does not match target_session_attrs")]
    Unsuitable,
}

impl Failure {
    fn code(&self) -> Option<&str> {
        match self {
            Self::Login(error) => error.code().map(SqlState::code),
            Self::Replication(report) => Some(report.sqlstate.as_str()),
            Self::Socket(_) | Self::Tls(_) | Self::Unsuitable => None,
        }
    }
}

/// The settings of TLS, and the server's name.
type Handshake = (ClientConfig, String);

/// What a login gives.
trait Session: Sized + Send {
    fn log_in(
        socket: Socket,
        tls: Option<Handshake>,
        login: Config,
    ) -> impl Future<Output = Result<Self, Failure>> + Send;

    /// The value of a boolean query.
    fn holds(&mut self, query: &str) -> impl Future<Output = Result<bool, Failure>> + Send;
}

impl Session for Client {
    async fn log_in(
        socket: Socket,
        tls: Option<Handshake>,
        mut login: Config,
    ) -> Result<Self, Failure> {
        let Some((config, name)) = tls else {
            let (client, connection) = login.connect_raw(socket, NoTls).await?;
            common::tasks::spawn("connection", connection);
            return Ok(client);
        };
        let Ok(tls) =
            MakeTlsConnect::<Socket>::make_tls_connect(&mut MakeRustlsConnect::new(config), &name);
        // The request for TLS has been sent already.
        login.ssl_mode(SslMode::Require).ssl_negotiation(SslNegotiation::Direct);
        let (client, connection) = login.connect_raw(socket, tls).await?;
        common::tasks::spawn("connection", connection);
        Ok(client)
    }

    async fn holds(&mut self, query: &str) -> Result<bool, Failure> {
        Ok(self.query_one(query, &[]).await?.try_get(0)?)
    }
}

impl Session for Replication {
    async fn log_in(
        socket: Socket,
        tls: Option<Handshake>,
        login: Config,
    ) -> Result<Self, Failure> {
        let Some((config, name)) = tls else {
            return Ok(Self::open(Box::new(socket), None, &login).await?);
        };
        let name = ServerName::try_from(name).map_err(|error| Failure::Tls(error.to_string()))?;
        let stream = TlsConnector::from(Arc::new(config)).connect(name, socket).await?;
        let certificates = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let certificate = certificates.first().and_then(|certificate| end_point(certificate));
        Ok(Self::open(Box::new(stream), certificate, &login).await?)
    }

    async fn holds(&mut self, query: &str) -> Result<bool, Failure> {
        Ok(self.query(query).await?.concat() == ["t"])
    }
}

impl Connector {
    /// What `text` leaves open comes from the `PG` variables and the files in the home directory.
    pub fn new(text: &str) -> Result<Self, ConnectError> {
        Self::from_parameters(&Parameters::parse(text)?.with_environment()?)
    }

    /// For a server that the environment does not describe.
    pub fn without_environment(text: &str) -> Result<Self, ConnectError> {
        Self::from_parameters(&Parameters::parse(text)?)
    }

    fn from_parameters(parameters: &Parameters) -> Result<Self, ConnectError> {
        parameters.refuse_unsupported()?;
        let user = parameters.get("user").unwrap_or(DEFAULT_USER);
        let database = parameters.get("dbname").unwrap_or(user);
        let mut login = Config::new();
        login.user(user).dbname(database);
        if let Some(options) = parameters.get("options") {
            login.options(options);
        }
        let fallback = parameters.get("fallback_application_name");
        if let Some(name) = parameters.get("application_name").or(fallback) {
            login.application_name(name);
        }
        if let Some(binding) = parameters.choice("channel_binding", &CHANNEL_BINDINGS)? {
            login.channel_binding(binding);
        }
        let given = parameters.get("password");
        let file = parameters.path("passfile", ".pgpass").filter(|_| given.is_none());
        let file = file.and_then(|path| PasswordFile::read(&path));
        let with_password = |host: Host| {
            let stored = file.as_ref().and_then(|file| file.find(&host, database, user));
            (host, given.map(str::to_owned).or(stored))
        };
        let mut hosts: Vec<_> = Host::all(parameters)?.into_iter().map(with_password).collect();
        let orders = [("disable", false), ("random", true)];
        if parameters.choice("load_balance_hosts", &orders)? == Some(true) {
            hosts.shuffle(&mut rand::rng());
        }
        let mut all: Vec<Given> = parameters.given().collect();
        let defaults = [
            ("user", "PGUSER", Some(user)),
            ("dbname", "PGDATABASE", Some(database)),
            ("host", "PGHOST", parameters.get("hostaddr").is_none().then_some(DEFAULT_HOST)),
            ("password", "PGPASSWORD", hosts.iter().find_map(|(_, password)| password.as_deref())),
        ];
        for (key, variable, value) in defaults {
            let value = value.filter(|_| parameters.get(key).is_none()).map(str::to_owned);
            all.extend(value.map(|value| Given { key, variable: Some(variable), value }));
        }
        Ok(Self {
            given: all,
            hosts,
            first: AtomicUsize::new(0),
            login,
            sockets: SocketOptions::new(parameters)?,
            tls: Tls::new(parameters)?,
            timeout: match parameters.number("connect_timeout")?.unwrap_or(DEFAULT_TIMEOUT_SECONDS)
            {
                0 => Duration::MAX,
                seconds => Duration::from_secs(seconds.max(TIMEOUT_SECONDS_MIN).into()),
            },
            session_check: parameters.choice("target_session_attrs", &SESSION_CHECKS)?.flatten(),
        })
    }

    /// Overrides the parameter.
    pub fn set_application_name(&mut self, name: &str) {
        self.login.application_name(name);
    }

    /// A connection string that needs no environment. It contains the password.
    pub fn to_text(&self) -> String {
        let quoted = |value: &str| value.replace('\\', "\\\\").replace('\'', "\\'");
        let pairs = self.given.iter().map(|it| format!("{}='{}'", it.key, quoted(&it.value)));
        pairs.collect::<Vec<_>>().join(" ")
    }

    /// The same as the environment of a program that uses libpq.
    pub fn variables(&self) -> impl Iterator<Item = (&str, &str)> {
        self.given.iter().filter_map(|it| Some((it.variable?, it.value.as_str())))
    }

    /// A session at the first host that gives one. The error lists what has failed at each.
    pub fn connect(&self) -> BoxFuture<'_, Result<Client, ConnectError>> {
        Box::pin(self.try_hosts())
    }

    /// The same for logical replication.
    pub fn connect_for_replication(&self) -> BoxFuture<'_, Result<Replication, ConnectError>> {
        Box::pin(self.try_hosts())
    }

    async fn try_hosts<S: Session>(&self) -> Result<S, ConnectError> {
        let (first, mut reasons) = (self.first.load(Ordering::Relaxed), Vec::new());
        for at in (first..self.hosts.len()).chain(0..first) {
            let ((host, password), mut failures) = (&self.hosts[at], Vec::new());
            let found = Box::pin(self.try_host(host, password.as_deref(), &mut failures)).await;
            if let Some(client) = found {
                self.first.store(at, Ordering::Relaxed);
                return Ok(client);
            }
            reasons.extend(failures.iter().map(|failure| format!("{host}: {failure}")));
            reasons.dedup();
            if is_refused(&failures) {
                return Err(ConnectError::Refused(reasons.join("; ")));
            }
        }
        Err(ConnectError::Unavailable(reasons.join("; ")))
    }

    async fn try_host<S: Session>(
        &self,
        host: &Host,
        password: Option<&str>,
        failures: &mut Vec<Failure>,
    ) -> Option<S> {
        let timed_out = || io::Error::new(io::ErrorKind::TimedOut, TIMED_OUT);
        let resolved = timeout(self.timeout, host.resolve()).await;
        let resolved = resolved.unwrap_or_else(|_| Err(timed_out()));
        for address in resolved.map_err(|error| failures.push(error.into())).ok()? {
            let attempts = Box::pin(self.try_address(host, &address, password, failures));
            let outcome = timeout(self.timeout, attempts).await;
            match outcome {
                Ok(Some(client)) => return Some(client),
                Ok(None) if is_refused(failures) => break,
                Ok(None) => {}
                Err(_) => failures.push(timed_out().into()),
            }
        }
        None
    }

    async fn try_address<S: Session>(
        &self,
        host: &Host,
        address: &Address,
        password: Option<&str>,
        failures: &mut Vec<Failure>,
    ) -> Option<S> {
        let attempts: &[Encryption] = match address {
            Address::Tcp(_) => self.tls.attempts(),
            Address::Unix(_) => &[Encryption::Off],
        };
        let forms: Vec<Option<Vec<u8>>> = match password {
            Some(password) => passwords::forms(password).into_iter().map(Some).collect(),
            None => vec![None],
        };
        let mut was_plain = false;
        for &encryption in attempts {
            if was_plain && encryption == Encryption::Off {
                break;
            }
            for form in &forms {
                let opened = self.open(address, encryption).await;
                let (socket, has_tls) = opened.map_err(|failure| failures.push(failure)).ok()?;
                was_plain = !has_tls;
                match Box::pin(self.log_in(host, socket, has_tls, form.as_deref())).await {
                    Ok(client) => return Some(client),
                    Err(failure) => failures.push(failure),
                }
                if failures.last()?.code() != Some(SqlState::INVALID_PASSWORD.code()) {
                    break;
                }
            }
        }
        None
    }

    /// A socket, and whether the server expects a TLS handshake on it.
    async fn open(
        &self,
        address: &Address,
        encryption: Encryption,
    ) -> Result<(Socket, bool), Failure> {
        let mut socket = self.sockets.open(address).await?;
        if encryption == Encryption::Off {
            return Ok((socket, false));
        }
        socket.write_all(SSL_REQUEST).await?;
        match socket.read_u8().await? {
            b'S' => Ok((socket, true)),
            b'N' if encryption == Encryption::IfOffered => Ok((socket, false)),
            b'N' => Err(Failure::Tls("the server does not support TLS".to_owned())),
            _ => Err(Failure::Tls("the answer is not in PostgreSQL's protocol".to_owned())),
        }
    }

    async fn log_in<S: Session>(
        &self,
        host: &Host,
        socket: Socket,
        has_tls: bool,
        password: Option<&[u8]>,
    ) -> Result<S, Failure> {
        let mut login = self.login.clone();
        if let Some(password) = password {
            login.password(password);
        }
        let handshake =
            || self.tls.client.clone().map(|it| (it, host.name.clone())).map_err(Failure::Tls);
        let mut session = S::log_in(socket, has_tls.then(handshake).transpose()?, login).await?;
        match self.session_check {
            Some(check) if !session.holds(check).await? => Err(Failure::Unsuitable),
            _ => Ok(session),
        }
    }
}

/// Whether authentication has failed. No other host is tried then.
fn is_refused(failures: &[Failure]) -> bool {
    failures.iter().filter_map(Failure::code).any(|code| code.starts_with("28"))
}
