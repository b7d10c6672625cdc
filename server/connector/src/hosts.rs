//! The hosts of a connection string, their addresses, and sockets to them.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fmt, io};

use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpStream, UnixStream};
use tokio_util::either::Either;

use crate::error::{Result, invalid};
use crate::parameters::{Parameters, wrong};

pub(crate) const DEFAULT_HOST: &str = "127.0.0.1";
const DEFAULT_PORT: u16 = 5432;
/// Where a node has its Unix sockets by default.
const SOCKET_DIRECTORIES: [&str; 2] = ["/var/run/postgresql", "/tmp"];

pub(crate) type Socket = Either<TcpStream, UnixStream>;

/// One position of the lists `host`, `hostaddr` and `port`.
pub(crate) struct Host {
    /// A host name, an address, or the directory of a Unix socket.
    pub(crate) name: String,
    pub(crate) port: u16,
    /// Whether the password file's entries for `localhost` apply to it.
    pub(crate) is_default: bool,
    address: Option<IpAddr>,
}

pub(crate) enum Address {
    Tcp(SocketAddr),
    Unix(PathBuf),
}

impl Host {
    /// At least one.
    pub(crate) fn all(parameters: &Parameters) -> Result<Vec<Self>> {
        let [names, addresses, ports] = ["host", "hostaddr", "port"].map(|k| parameters.list(k));
        let count = names.len().max(addresses.len()).max(1);
        let ports = if ports.len() == 1 { ports.repeat(count) } else { ports };
        let lists = [names, addresses, ports];
        if lists.iter().any(|list| !list.is_empty() && list.len() != count) {
            return Err(invalid("the lists host, hostaddr and port differ in length"));
        }
        let column = |at: usize| {
            lists.each_ref().map(|list| list.get(at).copied().filter(|value| !value.is_empty()))
        };
        (0..count).map(column).map(Self::new).collect()
    }

    fn new([name, address, port]: [Option<&str>; 3]) -> Result<Self> {
        let parse_port = |text: &str| {
            let port = text.trim().parse::<u16>().ok().filter(|port| *port > 0);
            // Not quoted: in a URL with an unescaped "/", it is a part of the password.
            port.ok_or_else(|| invalid("a port must be between 1 and 65535"))
        };
        let parse_address = |text: &str| {
            text.parse::<IpAddr>().map_err(|_| wrong("hostaddr", text, "an IP address"))
        };
        let name = name.or(address);
        Ok(Self {
            name: name.unwrap_or(DEFAULT_HOST).to_owned(),
            port: port.map_or(Ok(DEFAULT_PORT), parse_port)?,
            is_default: name.is_none_or(|name| SOCKET_DIRECTORIES.contains(&name)),
            address: address.map(parse_address).transpose()?,
        })
    }

    pub(crate) async fn resolve(&self) -> io::Result<Vec<Address>> {
        Ok(match self.address {
            Some(address) => vec![Address::Tcp(SocketAddr::new(address, self.port))],
            None if self.name.starts_with('/') => {
                vec![Address::Unix(Path::new(&self.name).join(format!(".s.PGSQL.{}", self.port)))]
            }
            None => {
                let found = tokio::net::lookup_host((self.name.as_str(), self.port)).await?;
                found.map(Address::Tcp).collect()
            }
        })
    }
}

impl fmt::Display for Host {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} port {}", self.name, self.port)
    }
}

/// How TCP detects a dead peer.
pub(crate) struct SocketOptions {
    keepalive: Option<TcpKeepalive>,
    user_timeout: Option<Duration>,
}

impl SocketOptions {
    pub(crate) fn new(parameters: &Parameters) -> Result<Self> {
        let positive = |key: &str| parameters.number(key).map(|found| found.filter(|n| *n > 0));
        let mut keepalive = TcpKeepalive::new();
        if let Some(seconds) = positive("keepalives_idle")? {
            keepalive = keepalive.with_time(Duration::from_secs(seconds.into()));
        }
        if let Some(seconds) = positive("keepalives_interval")? {
            keepalive = keepalive.with_interval(Duration::from_secs(seconds.into()));
        }
        if let Some(count) = positive("keepalives_count")? {
            keepalive = keepalive.with_retries(count);
        }
        Ok(Self {
            keepalive: (parameters.number("keepalives")? != Some(0)).then_some(keepalive),
            user_timeout: positive("tcp_user_timeout")?.map(|ms| Duration::from_millis(ms.into())),
        })
    }

    pub(crate) async fn open(&self, address: &Address) -> io::Result<Socket> {
        let stream = match address {
            Address::Tcp(address) => TcpStream::connect(address).await?,
            Address::Unix(path) => return UnixStream::connect(path).await.map(Either::Right),
        };
        stream.set_nodelay(true)?;
        if let Some(keepalive) = &self.keepalive {
            SockRef::from(&stream).set_tcp_keepalive(keepalive)?;
        }
        #[cfg(target_os = "linux")]
        SockRef::from(&stream).set_tcp_user_timeout(self.user_timeout)?;
        Ok(Either::Left(stream))
    }
}
