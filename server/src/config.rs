//! Settings, in rising precedence: defaults, the file, the environment, the command line.

use catalog::objects::ClusterSettings;
use common::ids::WorkerId;
use rpc::route::Locality;
use std::path::{Path, PathBuf};

use clap_complete::Shell;
use coordinator::wire::{Policy, Rule, TlsFiles};
use serde::Deserialize;

use crate::arguments::{
    Arguments, Auth, CatalogArguments, ClientArguments, ClusterArguments, Command, CommonArguments,
    CoordinatorArguments, HttpArguments, LogFormat, NodeArguments, StartArguments, WorkerArguments,
};
use crate::data_directory::Kind;
use crate::default_memory;
use crate::error::{ServerError, invalid, plain};
use crate::operator;

const DATA: &str = "partita-data";
const LISTEN: &str = "127.0.0.1:5432";
const CATALOG_RPC: &str = "127.0.0.1:7400";
const ANY_RPC: &str = "127.0.0.1:0";
const LOG: &str = "info";
const THREADS_MAX: u64 = 1_024;
const WORKERS_MAX: u64 = 64;
const GROUPS: u32 = 4;
const GROUPS_MAX: u64 = 64;
const CONNECTIONS: u64 = 2_000;
const CONNECTIONS_MAX: u64 = 100_000;
const MEMORY_MB_MIN: u64 = 64;
const MEMORY_MB_MAX: u64 = 16 << 20;

/// What a process is to do.
#[derive(Debug)]
pub(crate) struct Config {
    pub(crate) log: String,
    pub(crate) log_format: LogFormat,
    /// Without a number, the process has one thread for each core.
    pub(crate) threads: Option<usize>,
    pub(crate) settings: Settings,
}

#[derive(Clone, Debug)]
pub(crate) struct HttpSettings {
    pub(crate) listen: String,
    /// The names under which it may be reached.
    pub(crate) hosts: Vec<String>,
}

#[derive(Debug)]
pub(crate) enum Settings {
    Start(StartSettings),
    Host(Box<HostSettings>),
    Coordinator(CoordinatorSettings),
    Check { data: PathBuf },
    Recover { data: PathBuf, lost: Vec<WorkerId>, groups: u32 },
    Operator(operator::Request),
    Demo,
    Certs { directory: PathBuf, hosts: Vec<String> },
    Completions { shell: Shell },
}

#[derive(Debug)]
pub(crate) struct ClientSettings {
    pub(crate) listen: String,
    /// `None`: the default ones, where that is possible.
    pub(crate) socket_directories: Option<Vec<PathBuf>>,
    pub(crate) policy: Policy,
    /// The file that decides the policy, unless an argument does.
    pub(crate) policy_file: Option<PathBuf>,
    pub(crate) tls: Option<TlsFiles>,
    pub(crate) connections_max: usize,
    pub(crate) memory_bytes_max: usize,
}

#[derive(Debug)]
pub(crate) struct StartSettings {
    pub(crate) data: PathBuf,
    /// `None`: as many as there are.
    pub(crate) workers: Option<u32>,
    pub(crate) groups: u32,
    pub(crate) client: ClientSettings,
    pub(crate) http: Option<HttpSettings>,
}

/// How a node takes part in a cluster.
#[derive(Debug)]
pub(crate) struct NetworkSettings {
    pub(crate) rpc: String,
    pub(crate) advertise: Option<String>,
    pub(crate) cluster_tls: Option<PathBuf>,
    pub(crate) locality: Locality,
    pub(crate) join: Vec<String>,
}

/// Of `node`, `catalog` and `worker`.
#[derive(Debug)]
pub(crate) struct HostSettings {
    pub(crate) kind: Kind,
    pub(crate) data: PathBuf,
    pub(crate) network: NetworkSettings,
    /// 0 for a node that stores no partitions.
    pub(crate) groups: u32,
    pub(crate) memory_bytes_max: usize,
    pub(crate) replicas: u32,
    /// Of a node with a coordinator.
    pub(crate) client: Option<ClientSettings>,
    pub(crate) is_insecure: bool,
    pub(crate) http: Option<HttpSettings>,
}

#[derive(Debug)]
pub(crate) struct CoordinatorSettings {
    pub(crate) network: NetworkSettings,
    pub(crate) client: ClientSettings,
    pub(crate) http: Option<HttpSettings>,
}

/// The file's keys. One file can serve all kinds of nodes: each reads the keys that it knows.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    log: Option<String>,
    log_format: Option<LogFormat>,
    threads: Option<u64>,
    http: Option<String>,
    http_hosts: Option<String>,
    data: Option<PathBuf>,
    listen: Option<String>,
    socket_dir: Option<String>,
    auth: Option<Auth>,
    hba: Option<Vec<String>>,
    tls_cert: Option<PathBuf>,
    tls_key: Option<PathBuf>,
    tls_client_ca: Option<PathBuf>,
    connections_max: Option<u64>,
    memory_mb: Option<u64>,
    workers: Option<u64>,
    groups: Option<u64>,
    rpc: Option<String>,
    advertise: Option<String>,
    join: Option<String>,
    cluster_tls: Option<PathBuf>,
    zone: Option<String>,
    region: Option<String>,
    replicas: Option<u64>,
    insecure: Option<bool>,
}

impl File {
    fn load(path: Option<&Path>) -> Result<Self, ServerError> {
        let Some(path) = path else { return Ok(Self::default()) };
        let failed = |cause: String| ServerError::ConfigFile { path: path.to_path_buf(), cause };
        let text = std::fs::read_to_string(path).map_err(|error| failed(plain(&error)))?;
        Self::parse(&text).map_err(failed)
    }

    fn parse(text: &str) -> Result<Self, String> {
        toml::from_str(text).map_err(|error| {
            let line = error.span().map(|span| {
                1 + text.bytes().take(span.start).filter(|byte| *byte == b'\n').count()
            });
            let message = error.message().replace('\n', " ");
            line.map_or(message.clone(), |line| format!("line {line}: {message}"))
        })
    }

    fn policy(&self) -> Result<Policy, ServerError> {
        let rule = |line: &String| {
            line.parse::<Rule>()
                .map_err(|cause| invalid(&format!("the hba rule \"{line}\""), &cause))
        };
        match (self.auth, &self.hba) {
            (Some(_), Some(_)) => Err(invalid(
                "both auth and hba",
                "the configuration file can have only one of them",
            )),
            (_, Some(lines)) => lines.iter().map(rule).collect::<Result<_, _>>().map(Policy::Rules),
            (auth, None) => Ok(auth.map(simple_policy).unwrap_or_default()),
        }
    }
}

/// What a configuration file says now about authentication.
pub(crate) fn load_policy(path: &Path) -> Result<Policy, ServerError> {
    File::load(Some(path))?.policy()
}

fn simple_policy(auth: Auth) -> Policy {
    match auth {
        Auth::Trust => Policy::Trust,
        Auth::Password => Policy::Password,
    }
}

impl Config {
    /// All sources together.
    pub(crate) fn load(arguments: Arguments) -> Result<Self, ServerError> {
        let command = arguments.command.unwrap_or(Command::Start(arguments.start));
        let common = match &command {
            Command::Start(a) => &a.common,
            Command::Node(a) => &a.common,
            Command::Recover(a) => &a.common,
            Command::Catalog(a) => &a.common,
            Command::Worker(a) => &a.common,
            Command::Coordinator(a) => &a.common,
            Command::Check(a) => &a.common,
            Command::Demo
            | Command::Status(_)
            | Command::Backup(_)
            | Command::Restore(_)
            | Command::Import(_)
            | Command::Rebalance(_)
            | Command::Layout(_)
            | Command::Drain { .. }
            | Command::Certs(_)
            | Command::Completions { .. } => &CommonArguments::default(),
        };
        let CommonArguments { config, log, log_format, threads } = common;
        let file = File::load(config.as_deref())?;
        let log = log.clone().or_else(|| file.log.clone()).unwrap_or_else(|| LOG.to_owned());
        let log_format = log_format.or(file.log_format).unwrap_or_default();
        let threads = thread_count(threads.or(file.threads))?;
        let settings = match command {
            Command::Start(arguments) => Settings::Start(start(arguments, file)?),
            Command::Node(arguments) => Settings::Host(Box::new(node(arguments, file)?)),
            Command::Catalog(arguments) => Settings::Host(Box::new(catalog(arguments, file)?)),
            Command::Worker(arguments) => Settings::Host(Box::new(worker(arguments, file)?)),
            Command::Recover(arguments) => Settings::Recover {
                data: arguments.data.or(file.data).unwrap_or_else(|| DATA.into()),
                lost: arguments.lost.into_iter().map(WorkerId).collect(),
                groups: groups(arguments.groups.or(file.groups))?,
            },
            Command::Coordinator(arguments) => Settings::Coordinator(coordinator(arguments, file)?),
            Command::Check(arguments) => Settings::Check {
                data: arguments.data.or(file.data).unwrap_or_else(|| DATA.into()),
            },
            Command::Demo => Settings::Demo,
            Command::Status(connection) => {
                Settings::Operator(operator::Request::Status(connection))
            }
            Command::Backup(arguments) => Settings::Operator(operator::Request::Backup(arguments)),
            Command::Import(arguments) => Settings::Operator(operator::Request::Import(arguments)),
            Command::Restore(arguments) => {
                Settings::Operator(operator::Request::Restore(arguments))
            }
            Command::Layout(operator) => Settings::Operator(operator::Request::Layout(operator)),
            Command::Rebalance(operator) => {
                Settings::Operator(operator::Request::Rebalance { drained: None, operator })
            }
            Command::Drain { worker, operator } => {
                Settings::Operator(operator::Request::Rebalance { drained: Some(worker), operator })
            }
            Command::Certs(arguments) => {
                Settings::Certs { directory: arguments.directory, hosts: arguments.hosts }
            }
            Command::Completions { shell } => Settings::Completions { shell },
        };
        Ok(Self { log, log_format, threads, settings })
    }
}

fn start(arguments: StartArguments, file: File) -> Result<StartSettings, ServerError> {
    let client = client(arguments.client, &file, arguments.common.config)?;
    Ok(StartSettings {
        http: http(&arguments.http, None, &file),
        data: arguments.data.or(file.data).unwrap_or_else(|| DATA.into()),
        workers: arguments
            .workers
            .or(file.workers)
            .map(|n| within("workers", n, 1, WORKERS_MAX))
            .transpose()?
            .map(small),
        groups: groups(arguments.groups.or(file.groups))?,
        client,
    })
}

fn node(arguments: NodeArguments, file: File) -> Result<HostSettings, ServerError> {
    let client = client(arguments.client, &file, arguments.common.config)?;
    Ok(HostSettings {
        kind: Kind::Node,
        http: http(&arguments.http, Some(&arguments.cluster), &file),
        network: network(
            arguments.cluster,
            &file,
            arguments.rpc,
            CATALOG_RPC,
            arguments.join.as_ref().or(file.join.as_ref()).map_or("", String::as_str),
        ),
        data: arguments.data.or(file.data).unwrap_or_else(|| DATA.into()),
        groups: groups(arguments.groups.or(file.groups))?,
        memory_bytes_max: client.memory_bytes_max,
        replicas: replicas(arguments.replicas.or(file.replicas))?,
        client: Some(client),
        is_insecure: arguments.insecure || file.insecure.unwrap_or(false),
    })
}

fn catalog(arguments: CatalogArguments, file: File) -> Result<HostSettings, ServerError> {
    Ok(HostSettings {
        kind: Kind::Catalog,
        http: http(&arguments.http, Some(&arguments.cluster), &file),
        network: network(
            arguments.cluster,
            &file,
            arguments.rpc,
            CATALOG_RPC,
            arguments.join.as_deref().unwrap_or(""),
        ),
        data: arguments.data.or(file.data).unwrap_or_else(|| "partita-catalog".into()),
        groups: 0,
        memory_bytes_max: 0,
        replicas: replicas(arguments.replicas.or(file.replicas))?,
        client: None,
        is_insecure: true,
    })
}

fn worker(arguments: WorkerArguments, file: File) -> Result<HostSettings, ServerError> {
    Ok(HostSettings {
        kind: Kind::Worker,
        http: http(&arguments.http, Some(&arguments.cluster), &file),
        network: joining(arguments.cluster, &file, arguments.rpc, arguments.join)?,
        data: arguments.data.or(file.data).unwrap_or_else(|| "partita-worker".into()),
        groups: groups(arguments.groups.or(file.groups))?,
        memory_bytes_max: memory(arguments.memory_mb.or(file.memory_mb))?,
        replicas: ClusterSettings::REPLICAS,
        client: None,
        is_insecure: true,
    })
}

fn coordinator(
    arguments: CoordinatorArguments,
    file: File,
) -> Result<CoordinatorSettings, ServerError> {
    let client = client(arguments.client, &file, arguments.common.config)?;
    let http = http(&arguments.http, Some(&arguments.cluster), &file);
    Ok(CoordinatorSettings {
        network: joining(arguments.cluster, &file, arguments.rpc, arguments.join)?,
        client,
        http,
    })
}

/// Of a node that cannot found a cluster.
fn joining(
    arguments: ClusterArguments,
    file: &File,
    rpc: Option<String>,
    join: Option<String>,
) -> Result<NetworkSettings, ServerError> {
    let network = network(
        arguments,
        file,
        rpc,
        ANY_RPC,
        join.or_else(|| file.join.clone()).as_deref().unwrap_or(CATALOG_RPC),
    );
    if network.join.is_empty() {
        Err(invalid("--join", "it names no address"))
    } else {
        Ok(network)
    }
}

fn network(
    arguments: ClusterArguments,
    file: &File,
    rpc: Option<String>,
    default_rpc: &str,
    join: &str,
) -> NetworkSettings {
    NetworkSettings {
        rpc: rpc.or_else(|| file.rpc.clone()).unwrap_or_else(|| default_rpc.to_owned()),
        advertise: arguments.advertise.or_else(|| file.advertise.clone()),
        cluster_tls: arguments.cluster_tls.or_else(|| file.cluster_tls.clone()),
        locality: Locality {
            region: arguments.region.or_else(|| file.region.clone()).unwrap_or_default(),
            zone: arguments.zone.or_else(|| file.zone.clone()).unwrap_or_default(),
        },
        join: join
            .split(',')
            .map(str::trim)
            .filter(|address| !address.is_empty())
            .map(str::to_owned)
            .collect(),
    }
}

/// It may be reached under the name that it listens on, and under the one that the node advertises.
fn http(
    arguments: &HttpArguments,
    cluster: Option<&ClusterArguments>,
    file: &File,
) -> Option<HttpSettings> {
    let given =
        arguments.http.as_ref().or(file.http.as_ref()).filter(|address| !address.is_empty())?;
    let listen = given
        .trim_start_matches(':')
        .parse::<u16>()
        .map_or_else(|_| given.clone(), |port| format!("127.0.0.1:{port}"));
    let advertised =
        cluster.and_then(|cluster| cluster.advertise.as_ref().or(file.advertise.as_ref()));
    let lists =
        [Some(&listen), advertised, arguments.http_hosts.as_ref().or(file.http_hosts.as_ref())];
    let hosts = lists
        .into_iter()
        .flatten()
        .flat_map(|list| list.split(','))
        .filter_map(|name| name.trim().split(':').next())
        .map(str::to_owned)
        .collect();
    Some(HttpSettings { listen, hosts })
}

fn replicas(asked: Option<u64>) -> Result<u32, ServerError> {
    asked.map_or(Ok(ClusterSettings::REPLICAS), |n| {
        within("replicas", n, 1, ClusterSettings::REPLICAS_MAX.into()).map(small)
    })
}

fn client(
    arguments: ClientArguments,
    file: &File,
    path: Option<PathBuf>,
) -> Result<ClientSettings, ServerError> {
    let connections = arguments.connections_max.or(file.connections_max).unwrap_or(CONNECTIONS);
    let directories = |list: &String| {
        list.split(',').map(str::trim).filter(|name| !name.is_empty()).map(PathBuf::from).collect()
    };
    Ok(ClientSettings {
        socket_directories: arguments
            .socket_dir
            .as_ref()
            .or(file.socket_dir.as_ref())
            .map(directories),
        policy: arguments.auth.map_or_else(|| file.policy(), |auth| Ok(simple_policy(auth)))?,
        policy_file: path.filter(|_| arguments.auth.is_none()),
        tls: tls(&arguments, file)?,
        listen: arguments
            .listen
            .or_else(|| file.listen.clone())
            .unwrap_or_else(|| LISTEN.to_owned()),
        connections_max: size(within("connections_max", connections, 1, CONNECTIONS_MAX)?),
        memory_bytes_max: memory(arguments.memory_mb.or(file.memory_mb))?,
    })
}

fn tls(arguments: &ClientArguments, file: &File) -> Result<Option<TlsFiles>, ServerError> {
    let given = |argument: &Option<PathBuf>, key: &Option<PathBuf>| {
        argument.as_ref().or(key.as_ref()).cloned()
    };
    let client_authorities = given(&arguments.tls_client_ca, &file.tls_client_ca);
    match (given(&arguments.tls_cert, &file.tls_cert), given(&arguments.tls_key, &file.tls_key)) {
        (Some(certificate), Some(key)) => {
            Ok(Some(TlsFiles { certificate, key, client_authorities }))
        }
        (None, None) if client_authorities.is_none() => Ok(None),
        _ => Err(invalid("TLS", "it needs both --tls-cert and --tls-key")),
    }
}

fn memory(asked_mb: Option<u64>) -> Result<usize, ServerError> {
    let asked_mb =
        asked_mb.unwrap_or_else(|| default_memory::budget_mb().clamp(MEMORY_MB_MIN, MEMORY_MB_MAX));
    Ok(size(within("memory_mb", asked_mb, MEMORY_MB_MIN, MEMORY_MB_MAX)? << 20))
}

fn thread_count(asked: Option<u64>) -> Result<Option<usize>, ServerError> {
    asked.map(|n| within("threads", n, 1, THREADS_MAX).map(size)).transpose()
}

fn groups(asked: Option<u64>) -> Result<u32, ServerError> {
    asked.map_or(Ok(GROUPS), |n| within("groups", n, 1, GROUPS_MAX).map(small))
}

fn within(name: &'static str, found: u64, min: u64, max: u64) -> Result<u64, ServerError> {
    if (min..=max).contains(&found) {
        Ok(found)
    } else {
        Err(ServerError::OutOfRange { name, min, max, found })
    }
}

fn small(checked: u64) -> u32 {
    u32::try_from(checked).unwrap_or(u32::MAX)
}

fn size(checked: u64) -> usize {
    usize::try_from(checked).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    const EXAMPLE: &str = include_str!("../../partita.example.toml");

    fn load(arguments: &[&str]) -> Result<Config, ServerError> {
        Config::load(Arguments::try_parse_from([&["partita"], arguments].concat()).unwrap())
    }

    fn file(text: &str) -> tempfile::NamedTempFile {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), text).unwrap();
        file
    }

    /// The example unchanged, and with every line `# key = value` uncommented.
    #[test]
    fn the_example_has_every_key_and_says_the_defaults() {
        let untouched = File::parse(EXAMPLE).unwrap();
        assert!(format!("{untouched:?}").matches("None").count() == 25, "{untouched:?}");
        let is_key = |line: &str| {
            line.strip_prefix("# ")
                .is_some_and(|l| l.split_once(" = ").is_some_and(|(k, _)| !k.contains(' ')))
        };
        let switched_on: Vec<&str> =
            EXAMPLE.lines().map(|l| if is_key(l) { &l[2..] } else { l }).collect();
        let all = File::parse(&switched_on.join("\n")).unwrap();
        assert!(!format!("{all:?}").contains("None"), "{all:?}");
        assert_eq!(all.listen.as_deref(), Some(LISTEN));
        assert_eq!(all.join.as_deref(), Some(CATALOG_RPC));
        assert_eq!(all.log.as_deref(), Some(LOG));
        assert_eq!(
            (all.connections_max, all.memory_mb, all.groups),
            (Some(CONNECTIONS), Some(default_memory::USUAL_MB), Some(u64::from(GROUPS)))
        );
    }

    #[test]
    fn no_command_is_start() {
        let config = load(&["--listen", "127.0.0.1:0", "--workers", "3"]).unwrap();
        let Settings::Start(start) = config.settings else { panic!("{config:?}") };
        assert_eq!(
            (start.client.listen.as_str(), start.workers, start.data.to_str()),
            ("127.0.0.1:0", Some(3), Some("partita-data"))
        );
        assert!(matches!(load(&["start"]).unwrap().settings, Settings::Start(_)));
    }

    #[test]
    fn arguments_come_before_the_file() {
        let file =
            file("listen = \"0.0.0.0:1\"\nworkers = 2\nlog = \"warn\"\njoin = \"there:1\"\n");
        let path = file.path().to_str().unwrap();
        let config = load(&["start", "--config", path, "--workers", "4"]).unwrap();
        assert_eq!(config.log, "warn");
        let Settings::Start(start) = config.settings else { panic!() };
        assert_eq!((start.client.listen.as_str(), start.workers), ("0.0.0.0:1", Some(4)));
        let Settings::Host(worker) = load(&["worker", "--config", path]).unwrap().settings else {
            panic!()
        };
        assert_eq!((worker.network.join, worker.groups), (vec!["there:1".to_owned()], GROUPS));
    }

    #[test]
    fn threads_come_from_the_flag_or_the_file_and_have_limits() {
        let file = file("threads = 3\n");
        let path = file.path().to_str().unwrap();
        assert_eq!(load(&[]).unwrap().threads, None);
        assert_eq!(load(&["worker", "--config", path]).unwrap().threads, Some(3));
        assert_eq!(load(&["--config", path, "--threads", "1"]).unwrap().threads, Some(1));
        for count in ["0", "1025"] {
            let error = load(&["--threads", count]).unwrap_err().to_string();
            assert_eq!(error, format!("threads must be between 1 and 1024, not {count}"));
        }
    }

    #[test]
    fn mistakes_are_reported_in_one_line() {
        let unknown = file("listen = \"x\"\n\nlisten_on = 1\n");
        let error = load(&["--config", unknown.path().to_str().unwrap()]).unwrap_err().to_string();
        assert!(
            error.contains("line 3: unknown field `listen_on`") && !error.contains('\n'),
            "{error}"
        );
        let wrong = file("workers = \"two\"\n");
        let error = load(&["--config", wrong.path().to_str().unwrap()]).unwrap_err().to_string();
        assert!(error.contains("line 1: invalid type"), "{error}");
        let error = load(&["--config", "/nowhere/partita.toml"]).unwrap_err().to_string();
        assert!(
            error.starts_with("cannot read configuration file /nowhere/partita.toml: "),
            "{error}"
        );
        let error = load(&["--workers", "0"]).unwrap_err().to_string();
        assert_eq!(error, "workers must be between 1 and 64, not 0");
    }
}
