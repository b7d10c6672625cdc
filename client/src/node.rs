//! The connection to one node.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;

use tokio_postgres::tls::MakeTlsConnect;
use tokio_postgres::{Client, Config, Error, Socket};

/// The parameter by which a node reports that routes have changed.
const ROUTES_VERSION: &str = "partita.routes_version";
/// Unless the configuration has a limit of its own.
const CONNECT_LIMIT: Duration = Duration::from_secs(2);

/// Connects, and sets `is_stale` whenever the node reports other routes or the connection ends.
pub(crate) async fn connect<T>(
    config: &Config,
    tls: T,
    is_stale: &Arc<AtomicBool>,
) -> Result<Client, Error>
where
    T: MakeTlsConnect<Socket>,
    T::Stream: Send + 'static,
{
    let (client, mut connection) = config.connect(tls).await?;
    let (is_stale, mut version) =
        (Arc::clone(is_stale), connection.parameter(ROUTES_VERSION).map(str::to_owned));
    let driven = std::future::poll_fn(move |context| {
        let polled = loop {
            match connection.poll_message(context) {
                Poll::Ready(Some(Ok(_))) => {}
                Poll::Ready(Some(Err(_)) | None) => break Poll::Ready(()),
                Poll::Pending => break Poll::Pending,
            }
        };
        if polled.is_ready() || connection.parameter(ROUTES_VERSION) != version.as_deref() {
            version = connection.parameter(ROUTES_VERSION).map(str::to_owned);
            is_stale.store(true, Ordering::Relaxed);
        }
        polled
    });
    common::tasks::spawn("connection", driven);
    Ok(client)
}

/// The configuration for the node at `host:port`. A `Config` cannot lose its hosts, so its other
/// settings are copied.
pub(crate) fn config_of(seed: &Config, address: &str) -> Config {
    let (host, port) = address.rsplit_once(':').unwrap_or((address, ""));
    let mut config = Config::new();
    config.host(host.trim_matches(['[', ']'])).port(port.parse().unwrap_or(5432));
    config
        .ssl_mode(seed.get_ssl_mode())
        .ssl_negotiation(seed.get_ssl_negotiation())
        .channel_binding(seed.get_channel_binding());
    config.connect_timeout(seed.get_connect_timeout().copied().unwrap_or(CONNECT_LIMIT));
    seed.get_user().map(|user| config.user(user));
    seed.get_password().map(|password| config.password(password));
    seed.get_dbname().map(|database| config.dbname(database));
    seed.get_options().map(|options| config.options(options));
    seed.get_application_name().map(|name| config.application_name(name));
    config
}
