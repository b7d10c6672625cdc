//! `partita demo`: three nodes in a temporary folder, an example table under a skewed load, and a
//! prompt that changes the cluster.
//!
//! Each node is a process of this program, so stopping one is what it would be anywhere.

mod load;
mod shop;

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use crate::arguments::{ConnectionArguments, OperatorArguments};
use crate::error::{ServerError, invalid};
use crate::operator::session::{Session, show};
use crate::operator::{rebalance, status};

const NODES: u32 = 3;
const NODES_MAX: u32 = 9;
const NODE_MEMORY_MB: &str = "512";
const ZONES: [&str; 3] = ["a", "b", "c"];
/// The first ports that are tried, for clients, the console, and other nodes.
const FIRST_PORTS: [u16; 3] = [5441, 8081, 7441];
const HELP: &str = "\
Commands: add          starts another node; then approve the plan in the console, or type rebalance
          stop N       stops node N; start N brings it back
          drain N      moves everything off node N, and removes it
          layout       gives the database shop the proposed layout
          rebalance, status, help, quit
";

struct Node {
    /// As [`FIRST_PORTS`].
    ports: [u16; 3],
    process: Option<Child>,
}

struct Demo {
    folder: PathBuf,
    /// By worker.
    nodes: BTreeMap<u32, Node>,
    /// The clients' ports of those that run.
    running: watch::Sender<Vec<u16>>,
}

pub(crate) async fn run(stop: &CancellationToken) -> Result<(), ServerError> {
    let folder = tempfile::Builder::new()
        .prefix("partita-demo-")
        .tempdir()
        .map_err(|cause| ServerError::DataIo { path: std::env::temp_dir(), cause })?;
    let mut demo = Demo {
        folder: folder.path().to_owned(),
        nodes: BTreeMap::new(),
        running: watch::Sender::default(),
    };
    let ended = stop.run_until_cancelled(Box::pin(demo.serve())).await.unwrap_or(Ok(()));
    for mut process in demo.nodes.into_values().filter_map(|node| node.process) {
        _ = process.kill().await;
    }
    ended
}

fn connection(ports: &[u16]) -> ConnectionArguments {
    let list = |part: &dyn Fn(&u16) -> String| ports.iter().map(part).collect::<Vec<_>>().join(",");
    ConnectionArguments {
        ignores_environment: true,
        url: Some(format!(
            "host={} port={}",
            list(&|_| "127.0.0.1".to_owned()),
            list(&u16::to_string)
        )),
    }
}

fn in_shop(connection: ConnectionArguments) -> ConnectionArguments {
    ConnectionArguments { url: connection.url.map(|url| url + " dbname=shop"), ..connection }
}

impl Demo {
    async fn serve(&mut self) -> Result<(), ServerError> {
        show(&format!(
            "Starting {NODES} nodes in {}, which is removed at the end.\n",
            self.folder.display()
        ))?;
        for _ in 0..NODES {
            self.add().await?;
        }
        let session = Session::connect(&self.connection()).await?;
        for statements in [load::EXAMPLE, "CREATE DATABASE shop"] {
            session.rows(statements).await?;
        }
        let shop = Session::connect(&in_shop(self.connection())).await?;
        shop::fill(&shop).await?;
        show("The tables of the database shop have no partition clause. The cluster proposes:\n")?;
        rebalance::propose_layout(&shop).await?;
        let _load = load::start(&self.running);
        show(&format!(
            "The table cars is under load, and dealer 42 is a hot key. Log in to the console as \
             postgres, without a password.\n{HELP}> "
        ))?;
        // The runtime would wait for one of its own threads when the process is interrupted.
        let (sender, mut lines) = mpsc::channel(1);
        std::thread::spawn(move || {
            std::io::stdin()
                .lines()
                .map_while(Result::ok)
                .try_for_each(|line| sender.blocking_send(line))
        });
        while let Some(line) = lines.recv().await {
            if matches!(line.trim(), "quit" | "exit") {
                return Ok(());
            }
            match self.carry_out(&line).await {
                Ok(()) | Err(ServerError::Unhealthy) => show("> ")?,
                Err(error) => show(&format!("{error}\n> "))?,
            }
        }
        // Without input it runs until it is interrupted.
        std::future::pending().await
    }

    fn connection(&self) -> ConnectionArguments {
        connection(&self.running.borrow())
    }

    async fn carry_out(&mut self, line: &str) -> Result<(), ServerError> {
        let words: Vec<&str> = line.split_whitespace().collect();
        let worker = words
            .get(1)
            .and_then(|word| word.parse().ok())
            .filter(|worker| self.nodes.contains_key(worker));
        let operator = OperatorArguments { connection: self.connection(), yes: true };
        match (words.as_slice(), worker) {
            ([], _) => Ok(()),
            (["add"], _) => self.add().await,
            (["start", _], Some(worker)) => self.start(worker).await,
            (["stop", _], Some(worker)) => self.stop(worker).await,
            (["start" | "stop" | "drain", other], None) => {
                show(&format!("There is no node {other}.\n"))
            }
            (["drain", _] | ["rebalance" | "status" | "layout"], _)
                if self.running.borrow().is_empty() =>
            {
                show("No node is running.\n")
            }
            (["drain", _], Some(worker)) => {
                let own = self.nodes[&worker].ports[0];
                let mut ports = self.running.borrow().clone();
                // Its own coordinator ends with it.
                ports.sort_by_key(|port| *port == own);
                rebalance::run(
                    Some(worker),
                    &OperatorArguments { connection: connection(&ports), ..operator },
                )
                .await?;
                self.stop(worker).await
            }
            (["rebalance"], _) => rebalance::run(None, &operator).await,
            (["layout"], _) => {
                let connection = in_shop(operator.connection);
                rebalance::lay_out(&OperatorArguments { connection, yes: true }).await
            }
            (["status"], _) => status::run(&operator.connection).await,
            _ => show(HELP),
        }
    }

    async fn add(&mut self) -> Result<(), ServerError> {
        let worker = self.nodes.keys().next_back().map_or(1, |last| last + 1);
        if worker > NODES_MAX {
            return show(&format!("The demo has {NODES_MAX} nodes at most.\n"));
        }
        let is_free = |port: &u16| {
            !self.nodes.values().any(|node| node.ports.contains(port))
                && std::net::TcpListener::bind(("127.0.0.1", *port)).is_ok()
        };
        let ports = FIRST_PORTS.map(|first| (first..u16::MAX).find(is_free).unwrap_or(first));
        self.nodes.insert(worker, Node { ports, process: None });
        self.start(worker).await.inspect_err(|_| drop(self.nodes.remove(&worker)))
    }

    async fn start(&mut self, worker: u32) -> Result<(), ServerError> {
        let (data, [sql, http, rpc]) =
            (self.folder.join(format!("node{worker}")), self.nodes[&worker].ports);
        let others: Vec<String> = self
            .nodes
            .iter()
            .filter(|(other, _)| **other != worker)
            .map(|(_, node)| format!("127.0.0.1:{}", node.ports[2]))
            .collect();
        let Some(node) = self.nodes.get_mut(&worker).filter(|node| node.process.is_none()) else {
            return show(&format!("Node {worker} is running.\n"));
        };
        let (log, failed) =
            (data.with_extension("log"), |cause| ServerError::DataIo { path: data.clone(), cause });
        let mut command = Command::new(std::env::current_exe().map_err(failed)?);
        command.arg("node").arg("--data").arg(&data).args([
            "--rpc",
            &format!("127.0.0.1:{rpc}"),
            "--listen",
            &format!("127.0.0.1:{sql}"),
        ]);
        command.args([
            "--http",
            &http.to_string(),
            "--join",
            &others.join(","),
            "--socket-dir",
            "",
            "--memory-mb",
            NODE_MEMORY_MB,
        ]);
        command
            .args(["--zone", ZONES[(worker as usize - 1) % ZONES.len()]])
            .env_clear()
            .kill_on_drop(true);
        let mut process = command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(std::fs::File::create(&log).map_err(failed)?)
            .spawn()
            .map_err(failed)?;
        let mut ready = BufReader::new(
            process.stdout.take().ok_or_else(|| failed(ErrorKind::BrokenPipe.into()))?,
        )
        .lines();
        node.process = Some(process);
        // Without a majority it is not ready before another node has started too.
        let answer =
            tokio::time::timeout(std::time::Duration::from_secs(20), ready.next_line()).await;
        if let Ok(Ok(None) | Err(_)) = answer {
            node.process = None;
            return Err(invalid(
                &format!("node {worker}"),
                std::fs::read_to_string(log).unwrap_or_default().lines().last().unwrap_or_default(),
            ));
        }
        self.running.send_modify(|ports| ports.push(sql));
        let waits = if answer.is_err() { " (it waits for a majority)" } else { "" };
        show(&format!(
            "Node {worker}: psql -h 127.0.0.1 -p {sql} -U postgres    console: \
             http://127.0.0.1:{http}/{waits}\n"
        ))
    }

    async fn stop(&mut self, worker: u32) -> Result<(), ServerError> {
        if let Some(Node { ports, process: slot @ Some(_) }) = self.nodes.get_mut(&worker) {
            self.running.send_modify(|running| running.retain(|port| *port != ports[0]));
            if let Some(mut process) = slot.take() {
                _ = process
                    .id()
                    .and_then(|id| Pid::from_raw(id.cast_signed()))
                    .map(|pid| kill_process(pid, Signal::TERM));
                _ = process.wait().await;
            }
        }
        show(&format!("Node {worker} is stopped.\n"))
    }
}
