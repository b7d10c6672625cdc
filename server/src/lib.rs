//! The `partita` binary: one process as a whole database (`partita start`), or as one node of a
//! cluster (`partita node`, or `catalog`, `worker`, `coordinator` for one role).
//!
//! - [`arguments`]: the command line. [`config`]: what it, the environment, a file and the defaults
//!   come to. [`default_memory`]: the default budget.
//! - [`data_directory`]: whose directory this is, and that no other process has it.
//! - [`check`]: verifies a stopped node's directory. [`recover`]: recovers one from the loss of a
//!   majority. [`completions`]: completion scripts for shells.
//! - [`operator`]: the commands that are clients of a running cluster. [`demo`]: a cluster to try
//!   things on.
//! - [`log_filter`] and [`log_text`]: what is logged, and how users' texts appear there.
//! - [`nodes`]: what each kind of process consists of, how it starts and how it stops.
//!
//! Invariants: a process that cannot start says why in one line on stderr and ends with 1; one that
//! is signalled to stop (SIGINT, SIGTERM) closes its storage cleanly and ends with 0. The first
//! line on stdout says that it is ready, and where.

mod arguments;
mod check;
mod completions;
mod config;
mod data_directory;
mod default_memory;
mod demo;
mod error;
mod listeners;
mod log_filter;
mod log_text;
mod nodes;
mod operator;
mod recover;
mod signals;

use std::io::IsTerminal;
use std::process::ExitCode;

use clap::Parser;
// Linking it is all that it takes to replace `malloc`.
use mimalloc as _;
use rustix::fs::Mode;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tracing_subscriber::EnvFilter;

use crate::arguments::{Arguments, LogFormat};
use crate::config::{Config, Settings};
use crate::error::ServerError;

/// Runs the command that the arguments of this process name.
pub fn main() -> ExitCode {
    // A node reads its stored definitions on this thread, whose stack is small.
    match common::tasks::stack::guarded(|| run(Arguments::parse())) {
        Ok(()) => ExitCode::SUCCESS,
        Err(ServerError::Unhealthy) => ExitCode::from(2),
        Err(error) => {
            eprintln!("partita: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: Arguments) -> Result<(), ServerError> {
    let config = Config::load(arguments)?;
    start_log(&config.log, config.log_format)?;
    prepare_process();
    if let Some(count) = config.threads {
        common::tasks::set_threads(count);
    }
    let runtime =
        common::tasks::runtime("partita").enable_all().build().map_err(ServerError::Runtime)?;
    let stop = tokio_util::sync::CancellationToken::new();
    runtime.block_on(async {
        signals::watch(stop.clone())?;
        match config.settings {
            Settings::Start(settings) => nodes::start::run(settings, stop).await,
            Settings::Host(settings) => Box::pin(nodes::host::run(*settings, stop)).await,
            Settings::Recover { data, lost, groups } => {
                Box::pin(recover::run(&data, &lost, groups)).await
            }
            Settings::Coordinator(settings) => nodes::coordinator::run(settings, stop).await,
            Settings::Operator(request) => Box::pin(operator::run(request, &stop)).await,
            Settings::Demo => Box::pin(demo::run(&stop)).await,
            Settings::Check { data } => check::run(&data),
            Settings::Certs { directory, hosts } => listeners::certs::run(&directory, &hosts),
            Settings::Completions { shell } => completions::run(shell),
        }
    })
}

/// Makes the files of this process private, and raises its soft limit of open files, which is
/// commonly below `connections_max`.
fn prepare_process() {
    rustix::process::umask(Mode::RWXG | Mode::RWXO);
    let limit = getrlimit(Resource::Nofile);
    if let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit }) {
        tracing::warn!(
            %error,
            limit = limit.current,
            "the limit of open files could not be raised"
        );
    }
}

fn start_log(filter: &str, format: LogFormat) -> Result<(), ServerError> {
    let filter = EnvFilter::try_new(log_filter::with_parts(filter)).map_err(|error| {
        ServerError::LogFilter { filter: filter.to_owned(), cause: error.to_string() }
    })?;
    log_text::escape_panics();
    let log = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr);
    match format {
        LogFormat::Text => log
            .with_ansi(std::io::stderr().is_terminal())
            .fmt_fields(log_text::EscapedFields)
            .init(),
        LogFormat::Json => log.json().flatten_event(true).with_span_list(false).init(),
    }
    Ok(())
}
