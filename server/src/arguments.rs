//! The command line. Every argument can also come from the environment; what is not given here
//! comes from the file or the defaults, so that nothing has a default here.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand, ValueEnum};
use clap_complete::Shell;
use serde::Deserialize;

/// The text at the end of the top-level help.
const MORE_HELP: &str = "\
A tour with three nodes, an example table and the console:
  partita demo

One process:
  partita                                        # then: psql -h localhost -U postgres

A replicated cluster; clients connect to any node:
  partita node --data n1 --rpc 127.0.0.1:7401 --listen 127.0.0.1:5431
  partita node --data n2 --rpc 127.0.0.1:7402 --listen 127.0.0.1:5432 --join 127.0.0.1:7401
  partita node --data n3 --rpc 127.0.0.1:7403 --listen 127.0.0.1:5433 --join 127.0.0.1:7401

A cluster with a process for each role:
  partita catalog --data catalog --rpc 127.0.0.1:7400
  partita worker --data worker1 --rpc 127.0.0.1:7411 --join 127.0.0.1:7400
  partita worker --data worker2 --rpc 127.0.0.1:7412 --join 127.0.0.1:7400
  partita coordinator --listen 127.0.0.1:5432 --join 127.0.0.1:7400

The order does not matter, and nodes may come later. On several machines, --rpc is an address that \
                         the others reach, or --advertise names one.
Each command's options: partita COMMAND --help. Ctrl-C and SIGTERM stop a node cleanly; a second \
                         one at once.
Clients on this machine are trusted. Others need a password as soon as the superuser has one: \
                         PARTITA_PASSWORD sets it.
Without --cluster-tls, whoever reaches an --rpc address can read and change everything.";

/// A PostgreSQL-compatible distributed SQL database. Without a command: `start`.
#[derive(Debug, Parser)]
#[command(name = "partita", bin_name = "partita", version)]
#[command(args_conflicts_with_subcommands = true, after_help = MORE_HELP)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    pub(crate) command: Option<Command>,
    #[command(flatten)]
    pub(crate) start: StartArguments,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// A whole database in one process: the catalog, one or more workers, and a coordinator.
    Start(StartArguments),
    /// A node of a replicated cluster, with all three roles. Without --join it founds a cluster.
    Node(NodeArguments),
    /// A node that keeps schemas, placements and time. Without --join it founds a cluster.
    Catalog(CatalogArguments),
    /// A node that keeps partitions. A cluster has as many as it likes.
    Worker(WorkerArguments),
    /// A node that clients talk to. A cluster has as many as it likes.
    Coordinator(CoordinatorArguments),
    /// Starts three nodes in a temporary folder, with an example table under a skewed load, and
    /// lets you add, stop and drain nodes.
    Demo,
    /// Prints the nodes, the health and the open plans of a running cluster. Ends with 2 if
    /// something is wrong.
    Status(ConnectionArguments),
    /// Backs up a running cluster at one timestamp, or goes on with an interrupted backup.
    Backup(BackupArguments),
    /// Fills a new, running cluster from a backup, or goes on with an interrupted restore. With
    /// --key it rewinds or exports one tenant.
    Restore(RestoreArguments),
    /// Moves a running PostgreSQL database in: checks, copies, follows and verifies it, or goes on
    /// with that.
    Import(ImportArguments),
    /// Plans the moves that make a running cluster even, shows them, asks, and follows them to
    /// their end.
    Rebalance(OperatorArguments),
    /// Proposes partition keys for the tables of a database, with their reasons, asks, and follows
    /// the plan to its end.
    Layout(OperatorArguments),
    /// Moves everything off a worker of a running cluster, and removes the worker.
    Drain {
        /// Its number, as in partita.workers.
        worker: u32,
        #[command(flatten)]
        operator: OperatorArguments,
    },
    /// Verifies the checksums and the completeness of a stopped node's data directory; changes
    /// nothing.
    Check(CheckArguments),
    /// Makes a stopped node usable again after a majority of the replicas is lost for good. It may
    /// lose acknowledged commits.
    Recover(RecoverArguments),
    /// Creates the certificates that --cluster-tls takes.
    Certs(CertsArguments),
    /// Prints the completion script for a shell.
    Completions {
        /// The shell that will load the script.
        shell: Shell,
    },
}

#[derive(Debug, Args)]
pub(crate) struct ConnectionArguments {
    /// How to reach the cluster as a superuser: a PostgreSQL URL, or pairs such as "host=db1,db2
    /// sslmode=verify-full". The PG variables and ~/.pgpass apply as for psql
    /// [default: host=127.0.0.1 user=postgres].
    #[arg(long, env = "PARTITA_URL", value_name = "URL", hide_env_values = true)]
    pub(crate) url: Option<String>,
    /// For the demo, which must not reach the cluster that the PG variables describe.
    #[arg(skip)]
    pub(crate) ignores_environment: bool,
}

#[derive(Debug, Args)]
pub(crate) struct OperatorArguments {
    #[command(flatten)]
    pub(crate) connection: ConnectionArguments,
    /// Does not ask.
    #[arg(long)]
    pub(crate) yes: bool,
}

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(crate) struct BackupArguments {
    #[command(subcommand)]
    pub(crate) command: Option<BackupCommand>,
    /// A folder of this machine, or s3://BUCKET/PREFIX with the AWS_ variables of the environment.
    #[arg(long, value_name = "URL", required = true)]
    pub(crate) to: Option<String>,
    /// Adds what has changed since the last backup there, so that any moment in between can be
    /// restored.
    #[arg(long)]
    pub(crate) incremental: bool,
    /// For how long the cluster keeps all changes for the next incremental backup; 0 for not at all
    /// [default: 4].
    #[arg(long, value_name = "HOURS", value_parser = clap::value_parser!(u64).range(..=24 * 366))]
    pub(crate) hold_hours: Option<u64>,
    /// Megabytes a second; 0 for no limit [default: 64, and 16 beside clients].
    #[arg(long, value_name = "MB")]
    pub(crate) rate_mb: Option<u32>,
    /// Partitions that are read at once [default: 4].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=64))]
    pub(crate) jobs: Option<u16>,
    #[command(flatten)]
    pub(crate) connection: ConnectionArguments,
}

#[derive(Debug, Subcommand)]
pub(crate) enum BackupCommand {
    /// Reads and checks all backups of a location, and lists the moments that can be restored. It
    /// needs no cluster.
    Verify {
        /// Where the backups are.
        #[arg(long, value_name = "URL")]
        from: String,
    },
}

#[derive(Debug, Args)]
pub(crate) struct RestoreArguments {
    /// Where the backups are.
    #[arg(long, value_name = "URL")]
    pub(crate) from: String,
    /// The moment to restore, as in "2031-05-04 17:30:00+02"; without an offset, in this machine's
    /// time zone [default: that of the last backup].
    #[arg(long, value_name = "TIMESTAMP", value_parser = backup::parse_moment)]
    pub(crate) until: Option<i64>,
    /// Rewinds only this tenant, in the database of --url: the rows with that partition key in the
    /// table and in those that are co-located with it.
    #[arg(long, value_name = "TABLE=VALUE", value_parser = tenant)]
    pub(crate) key: Option<(String, String)>,
    /// Writes the tenant's rows to a file as SQL instead. It needs no cluster.
    #[arg(long, value_name = "FILE", requires = "key")]
    pub(crate) to_file: Option<PathBuf>,
    /// The database of that table in the backup [default: the only one that has it].
    #[arg(long, value_name = "NAME", requires = "to_file")]
    pub(crate) database: Option<String>,
    /// Does not ask before a rewind.
    #[arg(long, requires = "key")]
    pub(crate) yes: bool,
    /// Megabytes a second [default: no limit].
    #[arg(long, value_name = "MB")]
    pub(crate) rate_mb: Option<u32>,
    /// Transactions that write at once [default: 4].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=64))]
    pub(crate) jobs: Option<u16>,
    #[command(flatten)]
    pub(crate) connection: ConnectionArguments,
}

/// Splits at the first `=` outside of a quoted name.
fn tenant(text: &str) -> Result<(String, String), &'static str> {
    let mut signs = text.match_indices('=').map(|(at, _)| at);
    let at = signs.find(|at| text[..*at].matches('"').count().is_multiple_of(2));
    let at = at.filter(|at| *at > 0).ok_or("expected a table and a value, as in accounts=42")?;
    Ok((text[..at].to_owned(), text[at + 1..].to_owned()))
}

#[derive(Debug, Args)]
pub(crate) struct ImportArguments {
    /// The PostgreSQL database, as this machine and all of the cluster's coordinators reach it. The
    /// PG variables and ~/.pgpass apply as for psql.
    #[arg(long, env = "PARTITA_IMPORT_FROM", value_name = "URL", hide_env_values = true)]
    pub(crate) from: String,
    /// An empty database of the cluster, as a superuser [default: host=127.0.0.1 user=postgres].
    #[arg(long, env = "PARTITA_URL", value_name = "URL", hide_env_values = true)]
    pub(crate) to: Option<String>,
    /// Only reports what is in the way.
    #[arg(long, group = "step")]
    pub(crate) check: bool,
    /// Blocks the source's writers, waits for their last rows, and reverses the subscription.
    #[arg(long, group = "step")]
    pub(crate) cutover: bool,
    /// Ends the import. After a cutover it blocks the target's writers, and gives the source their
    /// changes.
    #[arg(long, group = "step")]
    pub(crate) rollback: bool,
    /// The folder of pg_dump, pg_restore and psql, in the source's version or a later one
    /// [default: the path].
    #[arg(long, value_name = "DIR")]
    pub(crate) pg_bin: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub(crate) struct CheckArguments {
    /// The data directory of `start`, `node`, `catalog` or `worker` [default: partita-data].
    #[arg(long, env = "PARTITA_DATA", value_name = "DIR")]
    pub(crate) data: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) common: CommonArguments,
}

#[derive(Debug, Args)]
pub(crate) struct RecoverArguments {
    /// The data directory of `node`, `catalog` or `worker` [default: partita-data].
    #[arg(long, env = "PARTITA_DATA", value_name = "DIR")]
    pub(crate) data: Option<PathBuf>,
    /// The workers that will never come back, separated by commas; the same on every survivor.
    /// Without it, the replicas are only listed.
    #[arg(long, value_name = "WORKER", value_delimiter = ',')]
    pub(crate) lost: Vec<u32>,
    /// As the node is started with [default: 4].
    #[arg(long, env = "PARTITA_GROUPS", value_name = "N")]
    pub(crate) groups: Option<u64>,
    #[command(flatten)]
    pub(crate) common: CommonArguments,
}

#[derive(Debug, Args)]
pub(crate) struct CertsArguments {
    /// Where the files go; created if it is not there.
    #[arg(value_name = "DIR")]
    pub(crate) directory: PathBuf,
    /// The names and addresses under which nodes reach each other.
    #[arg(value_name = "HOST", required = true)]
    pub(crate) hosts: Vec<String>,
}

#[derive(Debug, Default, Args)]
pub(crate) struct ClusterArguments {
    /// A directory from `partita certs`: nodes use mutual TLS, and refuse whoever has no
    /// certificate of the cluster.
    #[arg(long, env = "PARTITA_CLUSTER_TLS", value_name = "DIR")]
    pub(crate) cluster_tls: Option<PathBuf>,
    /// The address under which other nodes reach this one; without a port, the one of --rpc
    /// [default: where --rpc listens].
    #[arg(long, env = "PARTITA_ADVERTISE", value_name = "HOST[:PORT]")]
    pub(crate) advertise: Option<String>,
    /// This node's failure domain: copies go to different zones, and stale reads stay in the zone
    /// where they can [default: none].
    #[arg(long, env = "PARTITA_ZONE", value_name = "NAME")]
    pub(crate) zone: Option<String>,
    /// This node's region: copies go to different regions, unless their rows are placed in one
    /// [default: none].
    #[arg(long, env = "PARTITA_REGION", value_name = "NAME")]
    pub(crate) region: Option<String>,
}

#[derive(Debug, Default, Args)]
pub(crate) struct CommonArguments {
    /// A file of settings (TOML); arguments and the environment override it.
    #[arg(long, env = "PARTITA_CONFIG", value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
    /// What to log, as in `info,worker=debug` [default: info].
    #[arg(long, env = "RUST_LOG", value_name = "FILTER")]
    pub(crate) log: Option<String>,
    /// How to write the log [default: text].
    #[arg(long, env = "PARTITA_LOG_FORMAT", value_name = "FORMAT")]
    pub(crate) log_format: Option<LogFormat>,
    /// The threads that this process divides its work among [default: one for each core].
    #[arg(long, env = "PARTITA_THREADS", value_name = "N")]
    pub(crate) threads: Option<u64>,
}

#[derive(Clone, Copy, Debug, Default, Deserialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum LogFormat {
    #[default]
    Text,
    Json,
}

#[derive(Debug, Default, Args)]
pub(crate) struct HttpArguments {
    /// Serves the console, /metrics, /health and /ready there; a port by itself is one of 127.0.0.1
    /// [default: nowhere].
    #[arg(long, env = "PARTITA_HTTP", value_name = "[HOST:]PORT")]
    pub(crate) http: Option<String>,
    /// Further names under which that port is reached, separated by commas. Requests under other
    /// names are refused.
    #[arg(long, env = "PARTITA_HTTP_HOSTS", value_name = "NAME,…")]
    pub(crate) http_hosts: Option<String>,
}

#[derive(Clone, Copy, Debug, Deserialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Auth {
    Trust,
    Password,
}

#[derive(Debug, Default, Args)]
pub(crate) struct ClientArguments {
    /// Where PostgreSQL's clients connect; port 0 takes a free one [default: 127.0.0.1:5432].
    #[arg(long, env = "PARTITA_LISTEN", value_name = "HOST:PORT")]
    pub(crate) listen: Option<String>,
    /// Directories for Unix sockets, separated by commas; empty for none [default:
    /// /var/run/postgresql and /tmp, where possible].
    #[arg(long, env = "PARTITA_SOCKET_DIR", value_name = "DIR")]
    pub(crate) socket_dir: Option<String>,
    /// What every client must prove [default: nothing on this machine; a password elsewhere, once
    /// the superuser has one, which PARTITA_PASSWORD sets].
    #[arg(long, env = "PARTITA_AUTH", value_name = "METHOD")]
    pub(crate) auth: Option<Auth>,
    /// The server's certificate chain (PEM): clients may use TLS. SIGHUP reads it again.
    #[arg(long, env = "PARTITA_TLS_CERT", value_name = "FILE")]
    pub(crate) tls_cert: Option<PathBuf>,
    /// The private key of that certificate (PEM).
    #[arg(long, env = "PARTITA_TLS_KEY", value_name = "FILE")]
    pub(crate) tls_key: Option<PathBuf>,
    /// The authorities that sign clients' certificates (PEM); `hba` in the configuration file says
    /// who needs one.
    #[arg(long, env = "PARTITA_TLS_CLIENT_CA", value_name = "FILE")]
    pub(crate) tls_client_ca: Option<PathBuf>,
    /// Connections at once [default: 2000].
    #[arg(long, env = "PARTITA_CONNECTIONS_MAX", value_name = "N")]
    pub(crate) connections_max: Option<u64>,
    /// The memory budget of this process, in MB: statements, and the caches of its workers
    /// [default: a quarter of the memory].
    #[arg(long, env = "PARTITA_MEMORY_MB", value_name = "MB")]
    pub(crate) memory_mb: Option<u64>,
}

#[derive(Debug, Default, Args)]
pub(crate) struct StartArguments {
    /// The data directory; made if it is not there [default: partita-data].
    #[arg(long, env = "PARTITA_DATA", value_name = "DIR")]
    pub(crate) data: Option<PathBuf>,
    /// Workers in this process; can grow, not shrink [default: as many as the directory has; 1 in a
    /// new one].
    #[arg(long, env = "PARTITA_WORKERS", value_name = "N")]
    pub(crate) workers: Option<u64>,
    /// Base files of each worker; can grow, not shrink [default: 4].
    #[arg(long, env = "PARTITA_GROUPS", value_name = "N")]
    pub(crate) groups: Option<u64>,
    #[command(flatten)]
    pub(crate) client: ClientArguments,
    #[command(flatten)]
    pub(crate) http: HttpArguments,
    #[command(flatten)]
    pub(crate) common: CommonArguments,
}

#[derive(Debug, Args)]
pub(crate) struct CatalogArguments {
    /// The data directory; made if it is not there [default: partita-catalog].
    #[arg(long, env = "PARTITA_DATA", value_name = "DIR")]
    pub(crate) data: Option<PathBuf>,
    /// Where other nodes connect; port 0 takes a free one [default: 127.0.0.1:7400].
    #[arg(long, env = "PARTITA_RPC", value_name = "HOST:PORT")]
    pub(crate) rpc: Option<String>,
    /// Addresses of a cluster's catalog, separated by commas: this node adds a replica to it. Not
    /// read from the environment or the file, whose value is meant for workers and coordinators.
    #[arg(long, value_name = "HOST:PORT,…")]
    pub(crate) join: Option<String>,
    /// The copies of a cluster that this node founds; later, ALTER SYSTEM SET partita.replicas
    /// [default: 3].
    #[arg(long, env = "PARTITA_REPLICAS", value_name = "N")]
    pub(crate) replicas: Option<u64>,
    #[command(flatten)]
    pub(crate) cluster: ClusterArguments,
    #[command(flatten)]
    pub(crate) http: HttpArguments,
    #[command(flatten)]
    pub(crate) common: CommonArguments,
}

#[derive(Debug, Args)]
pub(crate) struct WorkerArguments {
    /// The data directory; made if it is not there [default: partita-worker].
    #[arg(long, env = "PARTITA_DATA", value_name = "DIR")]
    pub(crate) data: Option<PathBuf>,
    /// Where other nodes connect; port 0 takes a free one [default: 127.0.0.1:0].
    #[arg(long, env = "PARTITA_RPC", value_name = "HOST:PORT")]
    pub(crate) rpc: Option<String>,
    /// Addresses of the catalog or of `partita node`s, separated by commas [default:
    /// 127.0.0.1:7400].
    #[arg(long, env = "PARTITA_JOIN", value_name = "HOST:PORT,…")]
    pub(crate) join: Option<String>,
    /// Base files of this worker's own group; can grow until it is replicated, not shrink [default:
    /// 4].
    #[arg(long, env = "PARTITA_GROUPS", value_name = "N")]
    pub(crate) groups: Option<u64>,
    /// The memory budget of this process, in MB: fragments of statements, and caches [default: a
    /// quarter of the memory].
    #[arg(long, env = "PARTITA_MEMORY_MB", value_name = "MB")]
    pub(crate) memory_mb: Option<u64>,
    #[command(flatten)]
    pub(crate) cluster: ClusterArguments,
    #[command(flatten)]
    pub(crate) http: HttpArguments,
    #[command(flatten)]
    pub(crate) common: CommonArguments,
}

#[derive(Debug, Args)]
pub(crate) struct CoordinatorArguments {
    /// Addresses of the catalog or of `partita node`s, separated by commas [default:
    /// 127.0.0.1:7400].
    #[arg(long, env = "PARTITA_JOIN", value_name = "HOST:PORT,…")]
    pub(crate) join: Option<String>,
    /// Where other nodes connect; port 0 takes a free one [default: 127.0.0.1:0].
    #[arg(long, env = "PARTITA_RPC", value_name = "HOST:PORT")]
    pub(crate) rpc: Option<String>,
    #[command(flatten)]
    pub(crate) client: ClientArguments,
    #[command(flatten)]
    pub(crate) cluster: ClusterArguments,
    #[command(flatten)]
    pub(crate) http: HttpArguments,
    #[command(flatten)]
    pub(crate) common: CommonArguments,
}

#[derive(Debug, Args)]
pub(crate) struct NodeArguments {
    /// The data directory; made if it is not there. One of `start` or `worker` is taken over
    /// [default: partita-data].
    #[arg(long, env = "PARTITA_DATA", value_name = "DIR")]
    pub(crate) data: Option<PathBuf>,
    /// Where other nodes connect [default: 127.0.0.1:7400].
    #[arg(long, env = "PARTITA_RPC", value_name = "HOST:PORT")]
    pub(crate) rpc: Option<String>,
    /// Addresses of nodes of a cluster, separated by commas; needed for the first start only.
    #[arg(long, env = "PARTITA_JOIN", value_name = "HOST:PORT,…")]
    pub(crate) join: Option<String>,
    /// The copies of a cluster that this node founds; later, ALTER SYSTEM SET partita.replicas
    /// [default: 3].
    #[arg(long, env = "PARTITA_REPLICAS", value_name = "N")]
    pub(crate) replicas: Option<u64>,
    /// Base files of this node's own group; can grow until it is replicated, not shrink [default:
    /// 4].
    #[arg(long, env = "PARTITA_GROUPS", value_name = "N")]
    pub(crate) groups: Option<u64>,
    /// Listen beyond loopback although clients are not authenticated, or --cluster-tls is not
    /// given.
    #[arg(long, env = "PARTITA_INSECURE")]
    pub(crate) insecure: bool,
    #[command(flatten)]
    pub(crate) client: ClientArguments,
    #[command(flatten)]
    pub(crate) cluster: ClusterArguments,
    #[command(flatten)]
    pub(crate) http: HttpArguments,
    #[command(flatten)]
    pub(crate) common: CommonArguments,
}
