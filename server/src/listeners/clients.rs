//! Client listeners and their authentication: the port, the Unix sockets, the certificates,
//! the first password, and what SIGHUP reloads.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use coordinator::dispatcher::Dispatcher;
use coordinator::wire::{
    self, Access, Listeners, Policy, Relayed, Tls, TlsFiles, superuser_has_password,
};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::config::{self, ClientSettings};
use crate::error::{ServerError, invalid};
use crate::listeners::unix_sockets::{self, SocketFile};
use crate::listeners::{self, BoundPort};

/// There is no flag for it: every user of the machine could read that.
const PASSWORD_VARIABLE: &str = "PARTITA_PASSWORD";

/// Logins to the console that wait to be accepted.
const RELAYED_WAITING_MAX: usize = 16;

/// The clients' sockets, bound and not yet served.
pub(crate) struct Clients {
    address: SocketAddr,
    listeners: Listeners,
    socket_files: Vec<SocketFile>,
    reload: Reload,
    first_password: Option<String>,
    relay: mpsc::Sender<Relayed>,
}

impl Clients {
    /// Reads the certificates and takes the port, before the data directory is touched.
    pub(crate) async fn bind(settings: &ClientSettings) -> Result<Self, ServerError> {
        check_client_certificates(&settings.policy, settings.tls.as_ref())?;
        let tls = settings.tls.as_ref().map(load_tls).transpose()?;
        let first_password = first_password()?;
        let hangups = signal(SignalKind::hangup()).map_err(ServerError::Runtime)?;
        let BoundPort { listener: tcp, address } = listeners::bind(&settings.listen).await?;
        let (unix, socket_files) =
            unix_sockets::bind(settings.socket_directories.as_deref(), address.port()).await?;
        let access = Arc::new(Access::new(settings.policy.clone(), tls));
        let reload = Reload {
            hangups,
            access: Arc::clone(&access),
            tls: settings.tls.clone(),
            policy_file: settings.policy_file.clone(),
        };
        let (relay, relayed) = mpsc::channel(RELAYED_WAITING_MAX);
        Ok(Self {
            address,
            listeners: Listeners { tcp, unix, relayed, access },
            socket_files,
            reload,
            first_password,
            relay,
        })
    }

    /// What the console needs of them.
    pub(super) fn for_console(&self) -> (Arc<Access>, mpsc::Sender<Relayed>) {
        (Arc::clone(&self.listeners.access), self.relay.clone())
    }

    /// Whether it sets the first superuser's password.
    pub(crate) fn has_first_password(&self) -> bool {
        self.first_password.is_some()
    }

    /// Where it really is.
    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Sets the first password, and then serves clients until `stop`.
    pub(crate) async fn serve(
        self,
        dispatcher: Arc<Dispatcher>,
        stop: CancellationToken,
    ) -> Result<JoinHandle<()>, ServerError> {
        if let Some(password) = &self.first_password
            && !wire::set_first_password(&dispatcher.coordinator, password)
                .await
                .map_err(ServerError::part(format!("cannot set {PASSWORD_VARIABLE}")))?
        {
            tracing::warn!(
                "{PASSWORD_VARIABLE} is ignored: the superuser has another password already; \
                 change it with ALTER ROLE"
            );
        }
        if !superuser_has_password(&dispatcher.coordinator.state()) {
            warn_of_missing_password(&self.listeners.access.policy.load(), self.address);
        }
        common::tasks::spawn("reload", self.reload.run(stop.clone()));
        Ok(common::tasks::spawn("clients", async move {
            wire::serve(dispatcher, self.listeners, stop).await;
            drop(self.socket_files);
        }))
    }
}

fn first_password() -> Result<Option<String>, ServerError> {
    let given = std::env::var_os(PASSWORD_VARIABLE).filter(|password| !password.is_empty());
    given
        .map(|password| {
            password.into_string().map_err(|_| invalid(PASSWORD_VARIABLE, "it is not UTF-8"))
        })
        .transpose()
}

fn warn_of_missing_password(policy: &Policy, address: SocketAddr) {
    match policy {
        Policy::Automatic if !address.ip().to_canonical().is_loopback() => tracing::warn!(
            "anyone who reaches {address} can log in as any role without a password: give the \
             superuser one, with {PASSWORD_VARIABLE} or ALTER ROLE postgres PASSWORD '...', or \
             pass --auth trust if this is intended"
        ),
        Policy::Password => tracing::warn!(
            "the superuser has no password and cannot log in: start again with \
             {PASSWORD_VARIABLE} set"
        ),
        Policy::Automatic | Policy::Trust | Policy::Rules(_) => {}
    }
}

fn load_tls(files: &TlsFiles) -> Result<Tls, ServerError> {
    Tls::load(files).map_err(ServerError::part("cannot set up TLS"))
}

fn check_client_certificates(policy: &Policy, tls: Option<&TlsFiles>) -> Result<(), ServerError> {
    if policy.needs_client_certificates()
        && tls.is_none_or(|files| files.client_authorities.is_none())
    {
        return Err(invalid(
            "hba",
            "a rule asks for client certificates, which needs --tls-cert, --tls-key and \
             --tls-client-ca",
        ));
    }
    Ok(())
}

/// What SIGHUP reads again.
struct Reload {
    hangups: Signal,
    access: Arc<Access>,
    tls: Option<TlsFiles>,
    policy_file: Option<PathBuf>,
}

impl Reload {
    /// What cannot be read leaves in force what was.
    async fn run(mut self, stop: CancellationToken) {
        while let Some(Some(())) = stop.run_until_cancelled(self.hangups.recv()).await {
            match self.tls.as_ref().map(load_tls) {
                Some(Ok(tls)) => {
                    self.access.tls.store(Some(Arc::new(tls)));
                    tracing::info!("reloaded the TLS certificates");
                }
                Some(Err(error)) => {
                    tracing::error!(%error, "the previous TLS certificates stay in use")
                }
                None => {}
            }
            let checked =
                |policy| check_client_certificates(&policy, self.tls.as_ref()).map(|()| policy);
            match self
                .policy_file
                .as_deref()
                .map(|path| config::load_policy(path).and_then(checked))
            {
                Some(Ok(policy)) => {
                    self.access.policy.store(Arc::new(policy));
                    tracing::info!("reloaded the authentication rules");
                }
                Some(Err(error)) => {
                    tracing::error!(%error, "the previous authentication rules stay in use")
                }
                None => {}
            }
        }
    }
}
