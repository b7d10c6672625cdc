//! Partita as processes: one for everything, or one for each node of a cluster.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use crate::client::Address;
use crate::process::{Process, Signal};

/// The database that is always there.
const DATABASE: &str = "postgres";
const ANY_PORT: &str = "127.0.0.1:0";

/// The program: `PARTITA_BIN`, or else the one of this workspace, which is built first.
pub fn binary() -> &'static Path {
    static BINARY: OnceLock<PathBuf> = OnceLock::new();
    BINARY.get_or_init(|| {
        if let Some(given) = std::env::var_os("PARTITA_BIN") {
            return given.into();
        }
        let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
        // As the tests themselves are built, with a test that needs the program: `cargo build`
        // would choose other features, and build all dependencies again.
        let arguments = ["test", "--quiet", "--workspace", "--no-run", "--test", "process"];
        let mut build = Command::new(cargo);
        // Build scripts watch the variables that cargo sets for this test; inherited, they would
        // cause a rebuild on every run.
        for (name, _) in std::env::vars_os() {
            if ["CARGO_PKG_", "CARGO_MANIFEST_"]
                .iter()
                .any(|prefix| name.to_string_lossy().starts_with(prefix))
            {
                build.env_remove(name);
            }
        }
        let built =
            build.args(arguments).current_dir(crate::workspace_directory()).output().unwrap();
        assert!(
            built.status.success(),
            "the program does not build:\n{}",
            String::from_utf8_lossy(&built.stderr)
        );
        // A test's program is target/debug/build/package/hash/out/name.
        let test = std::env::current_exe().unwrap();
        test.ancestors().nth(5).unwrap().join("partita")
    })
}

/// The program with these arguments, and without the settings of the test's own environment.
pub fn command(arguments: &[&str]) -> Command {
    command_of(binary(), arguments)
}

/// The same for another build.
pub(crate) fn command_of(program: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new(program);
    command.args(arguments);
    let is_setting =
        |name: &str| ["PARTITA_", "PG", "AWS_"].iter().any(|own| name.starts_with(own));
    for (name, _) in std::env::vars_os().filter(|(name, _)| is_setting(&name.to_string_lossy())) {
        command.env_remove(name);
    }
    let log = std::env::var("PARTITA_TEST_LOG").unwrap_or_else(|_| "warn".to_owned());
    // A server that is killed would leave its Unix socket behind.
    command.env("PARTITA_SOCKET_DIR", "");
    command.env("RUST_LOG", log).env("RUST_BACKTRACE", "1");
    command
}

/// Starts a process; gives what follows `is ready: ` too.
pub fn start(
    arguments: &[&str],
    environment: &[(&str, &str)],
    log: &Path,
) -> Result<(Process, String), String> {
    let (process, line) =
        Process::start_ready(command(arguments).envs(environment.iter().copied()), log)?;
    let ready_line =
        line.split_once("is ready: ").ok_or_else(|| format!("not a ready line: {line:?}"))?;
    Ok((process, ready_line.1.trim_end().to_owned()))
}

/// From `psql -h 127.0.0.1 -p PORT -U postgres`.
pub fn client_address(ready_line: &str) -> Address {
    let port = ready_line
        .split_once(" -p ")
        .and_then(|(_, rest)| rest.split(' ').next())
        .and_then(|port| port.parse().ok());
    Address {
        port: port.unwrap_or_else(|| panic!("no port in {ready_line:?}")),
        database: DATABASE.to_owned(),
        executor: None,
    }
}

/// The one process of `partita start`. Dropping it kills it; its directory stays.
#[derive(Debug)]
pub struct Partita {
    pub process: Process,
    address: Address,
}

impl Partita {
    /// Starts it on a free port. `directory` holds its data and its log.
    pub fn start(directory: &Path, workers: u32) -> Result<Self, String> {
        Self::start_at(directory, workers, ANY_PORT)
    }

    /// Starts it at an address: for one that comes back and is to be found where it was.
    pub fn start_at(directory: &Path, workers: u32, listen: &str) -> Result<Self, String> {
        Self::start_with(directory, &["--listen", listen, "--workers", &workers.to_string()], &[])
    }

    /// Starts it with more arguments and environment variables; on a free port unless they have
    /// `--listen`.
    pub fn start_with(
        directory: &Path,
        more: &[&str],
        environment: &[(&str, &str)],
    ) -> Result<Self, String> {
        let data = directory.join("data");
        let listen: &[&str] =
            if more.contains(&"--listen") { &[] } else { &["--listen", ANY_PORT] };
        let arguments = [&["start", "--data", data.to_str().unwrap()], listen, more].concat();
        let (process, ready_line) = start(&arguments, environment, &directory.join("log"))?;
        Ok(Self { process, address: client_address(&ready_line) })
    }

    /// Where clients connect.
    pub fn address(&self) -> &Address {
        &self.address
    }

    /// Asks it to end, and asserts that it does so as it should.
    pub fn stop(mut self) {
        let code = self.process.stop(Signal::Terminate);
        assert_eq!(code, Some(0), "{}", self.process.log_end());
    }
}

/// A worker's process and how it was started.
#[derive(Debug)]
pub struct Worker {
    pub process: Process,
    name: String,
}

/// A coordinator's process and where its clients connect.
#[derive(Debug)]
pub struct Coordinator {
    pub process: Process,
    name: String,
    address: Address,
}

/// A catalog, workers and coordinators, each in a process, with one copy of everything
/// ([`crate::nodes`] replicates). Dropping it kills them; the directory stays.
#[derive(Debug)]
pub struct Cluster {
    directory: PathBuf,
    pub catalog: Process,
    catalog_address: String,
    pub workers: Vec<Worker>,
    pub coordinators: Vec<Coordinator>,
}

impl Cluster {
    /// Starts a cluster with that many workers and one coordinator, all on free ports.
    pub fn start(directory: &Path, workers: usize) -> Result<Self, String> {
        let (catalog, catalog_address) = start_catalog(directory, ANY_PORT, &[])?;
        let started = (1..=workers)
            .map(|n| start_worker(directory, &format!("worker-{n}"), &catalog_address, &[]))
            .collect::<Result<_, _>>()?;
        let mut cluster = Self {
            directory: directory.to_path_buf(),
            catalog,
            catalog_address,
            workers: started,
            coordinators: Vec::new(),
        };
        cluster.add_coordinator()?;
        Ok(cluster)
    }

    /// Where clients of the first coordinator connect.
    pub fn address(&self) -> &Address {
        self.address_of(0)
    }

    /// What nodes join.
    pub fn catalog_address(&self) -> &str {
        &self.catalog_address
    }

    /// Where clients of a coordinator connect.
    pub fn address_of(&self, coordinator: usize) -> &Address {
        &self.coordinators[coordinator].address
    }

    /// Starts a worker that has ended again.
    pub fn restart_worker(&mut self, at: usize) -> Result<(), String> {
        self.restart_worker_with(at, &[])
    }

    /// The same, with something more in its environment.
    pub fn restart_worker_with(
        &mut self,
        at: usize,
        environment: &[(&str, &str)],
    ) -> Result<(), String> {
        self.workers[at].process.kill();
        self.workers[at] = start_worker(
            &self.directory,
            &self.workers[at].name,
            &self.catalog_address,
            environment,
        )?;
        Ok(())
    }

    /// Starts the catalog again, where it was.
    pub fn restart_catalog(&mut self) -> Result<(), String> {
        self.restart_catalog_with(&[])
    }

    /// The same, with something more in its environment.
    pub fn restart_catalog_with(&mut self, environment: &[(&str, &str)]) -> Result<(), String> {
        self.catalog.kill();
        (self.catalog, _) = start_catalog(&self.directory, &self.catalog_address, environment)?;
        Ok(())
    }

    /// Starts a coordinator again, where it was.
    pub fn restart_coordinator(&mut self, at: usize) -> Result<(), String> {
        self.restart_coordinator_with(at, &[])
    }

    /// The same, with something more in its environment.
    pub fn restart_coordinator_with(
        &mut self,
        at: usize,
        environment: &[(&str, &str)],
    ) -> Result<(), String> {
        let coordinator = &mut self.coordinators[at];
        coordinator.process.kill();
        let listen = format!("127.0.0.1:{}", coordinator.address.port);
        *coordinator = start_coordinator(
            &self.directory,
            &coordinator.name,
            &self.catalog_address,
            &listen,
            environment,
        )?;
        Ok(())
    }

    /// Starts one more coordinator; returns its index.
    pub fn add_coordinator(&mut self) -> Result<usize, String> {
        let name = format!("coordinator-{}", self.coordinators.len() + 1);
        self.coordinators.push(start_coordinator(
            &self.directory,
            &name,
            &self.catalog_address,
            ANY_PORT,
            &[],
        )?);
        Ok(self.coordinators.len() - 1)
    }

    /// The last lines of all logs.
    pub fn log_end(&self) -> String {
        let workers = self.workers.iter().map(|w| (w.name.as_str(), &w.process));
        let coordinators = self.coordinators.iter().map(|c| (c.name.as_str(), &c.process));
        let all = [("catalog", &self.catalog)].into_iter().chain(coordinators).chain(workers);
        all.map(|(name, process)| format!("--- {name}\n{}\n", process.log_end())).collect()
    }
}

fn start_catalog(
    directory: &Path,
    rpc: &str,
    environment: &[(&str, &str)],
) -> Result<(Process, String), String> {
    let data = directory.join("catalog");
    start(
        &["catalog", "--data", data.to_str().unwrap(), "--rpc", rpc, "--replicas", "1"],
        environment,
        &directory.join("catalog.log"),
    )
}

fn start_worker(
    directory: &Path,
    name: &str,
    join: &str,
    environment: &[(&str, &str)],
) -> Result<Worker, String> {
    let data = directory.join(name);
    let arguments = ["worker", "--data", data.to_str().unwrap(), "--rpc", ANY_PORT, "--join", join];
    let (process, _) = start(&arguments, environment, &directory.join(format!("{name}.log")))?;
    Ok(Worker { process, name: name.to_owned() })
}

fn start_coordinator(
    directory: &Path,
    name: &str,
    join: &str,
    listen: &str,
    environment: &[(&str, &str)],
) -> Result<Coordinator, String> {
    let arguments = ["coordinator", "--listen", listen, "--rpc", ANY_PORT, "--join", join];
    let (process, ready_line) =
        start(&arguments, environment, &directory.join(format!("{name}.log")))?;
    Ok(Coordinator { process, name: name.to_owned(), address: client_address(&ready_line) })
}
