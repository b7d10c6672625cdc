//! Hosts on one machine whose links can be cut: a network namespace for each, a veth pair between
//! any two, and nftables rules that drop packets.
//!
//! The machine's own network is not changed, and has no route to them. Clients reach a host's Unix
//! socket through a relay on loopback, so no cut affects them.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rand::RngExt;

/// The first three numbers of the hosts' addresses.
pub const SUBNET: &str = "10.0.0";
const CHAIN: &str = "inet partita input";

/// Which packets are dropped from one host to another.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cut {
    /// Every packet.
    Packets,
    /// The packets of connections that the sender has opened. Calls in the other direction are
    /// answered.
    Calls,
}

/// The hosts, counted from 0. Dropping it removes them.
#[derive(Debug)]
pub struct Network {
    namespaces: Vec<String>,
    sockets: tempfile::TempDir,
    ports: Vec<u16>,
    is_closed: Arc<AtomicBool>,
}

impl Network {
    /// Creates so many hosts. `Err` says why this machine cannot: it takes root, iproute2 and
    /// nftables.
    pub fn create(hosts: usize) -> Result<Self, String> {
        let sockets = tempfile::Builder::new().prefix("partita-sockets-").tempdir().unwrap();
        let mut network =
            Self { namespaces: Vec::new(), sockets, ports: Vec::new(), is_closed: Arc::default() };
        let id: u32 = rand::rng().random();
        for host in 0..hosts {
            let name = format!("partita-test-{id:x}-{host}");
            ip(&format!("netns add {name}"))?;
            network.namespaces.push(name.clone());
            ip(&format!("-n {name} link set dev lo up"))?;
            network.nft(
                host,
                &format!(
                    "add table inet partita ; add chain {CHAIN} {{ type filter hook input \
                     priority 0 ; }}"
                ),
            )?;
            for other in 0..host {
                network.link(host, other)?;
            }
            network.relay();
        }
        Ok(network)
    }

    /// The port on loopback that leads to a host's clients' socket, if its node listens on that
    /// port number.
    pub fn client_port(&self, host: usize) -> u16 {
        self.ports[host]
    }

    /// The command of a node, to be run on a host.
    pub fn inside(&self, host: usize, node: &Command) -> Command {
        let mut command = Command::new("ip");
        command
            .args(["netns", "exec", &self.namespaces[host]])
            .arg(node.get_program())
            .args(node.get_args());
        command.arg("--insecure").arg("--socket-dir").arg(self.sockets.path());
        for (name, value) in node.get_envs() {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        command
    }

    /// Drops packets from one host to another silently, until [`Self::heal`].
    pub fn cut(&self, from: usize, to: usize, cut: Cut) {
        let only = if cut == Cut::Calls {
            format!("tcp dport {}", super::RPC_PORT)
        } else {
            String::new()
        };
        self.nft(to, &format!("add rule {CHAIN} ip saddr {} {only} drop", address(from))).unwrap();
    }

    /// Ends all cuts.
    pub fn heal(&self) {
        (0..self.namespaces.len())
            .for_each(|host| self.nft(host, &format!("flush chain {CHAIN}")).unwrap());
    }

    fn link(&self, one: usize, other: usize) -> Result<(), String> {
        let names = &self.namespaces;
        ip(&format!(
            "-n {} link add name to{other} type veth peer name to{one} netns {}",
            names[one], names[other]
        ))?;
        for (near, far) in [(one, other), (other, one)] {
            ip(&format!(
                "-n {} address add {} peer {} dev to{far}",
                names[near],
                address(near),
                address(far)
            ))?;
            ip(&format!("-n {} link set dev to{far} up", names[near]))?;
        }
        Ok(())
    }

    fn nft(&self, host: usize, commands: &str) -> Result<(), String> {
        ip(&format!("netns exec {} nft {commands}", self.namespaces[host]))
    }

    fn relay(&mut self) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        self.ports.push(port);
        let (socket, is_closed): (PathBuf, _) =
            (self.sockets.path().join(format!(".s.PGSQL.{port}")), Arc::clone(&self.is_closed));
        std::thread::spawn(move || {
            for client in
                listener.incoming().flatten().take_while(|_| !is_closed.load(Ordering::SeqCst))
            {
                let socket = socket.clone();
                std::thread::spawn(move || {
                    UnixStream::connect(socket).map(|server| forward(&client, &server))
                });
            }
        });
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        self.is_closed.store(true, Ordering::SeqCst);
        // A relay notices at its next connection.
        self.ports.iter().for_each(|port| _ = TcpStream::connect(("127.0.0.1", *port)));
        self.namespaces.iter().for_each(|name| _ = ip(&format!("netns delete {name}")));
    }
}

/// Copies both ways until one side ends.
fn forward(client: &TcpStream, server: &UnixStream) {
    let copy = |from: &mut dyn Read, to: &mut dyn Write| {
        _ = std::io::copy(from, to);
        _ = (client.shutdown(Shutdown::Both), server.shutdown(Shutdown::Both));
    };
    _ = client.set_nodelay(true);
    std::thread::scope(|scope| {
        scope.spawn(|| copy(&mut { client }, &mut { server }));
        copy(&mut { server }, &mut { client });
    });
}

fn address(host: usize) -> String {
    format!("{SUBNET}.{}", host + 1)
}

fn ip(arguments: &str) -> Result<(), String> {
    let output = Command::new("ip")
        .args(arguments.split_whitespace())
        .output()
        .map_err(|error| format!("ip: {error}"))?;
    if output.status.success() {
        Ok(())
    } else {
        Err(format!("ip {arguments}: {}", String::from_utf8_lossy(&output.stderr).trim()))
    }
}
