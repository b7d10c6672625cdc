//! Runs seeds, each in a process of its own: a copy of this one, in which the cluster is already
//! set up.

use std::collections::BTreeMap;
use std::io::{PipeReader, PipeWriter, Read, Write};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::ValueEnum;
use futures::FutureExt;
use tokio::runtime::Runtime;

use crate::cluster::{Cluster, Topology};
use crate::random::FaultProfile;
use crate::{Arguments, interposed, replicated, scenario, wide};

/// A seed may take this long, in its own time.
const SEED_LIMIT: Duration = Duration::from_secs(600);
/// And this much processor time: simulated time does not advance while a task spins.
const SEED_PROCESSOR_SECONDS: u64 = 120;
/// A child's report must fit into a pipe.
const REPORT_BYTES_MAX: usize = 32 << 10;
/// The interval between progress reports.
const PROGRESS_EVERY_SECONDS: u64 = 30;

struct Child {
    seed: u64,
    is_again: bool,
    report: PipeReader,
}

#[derive(Default)]
struct Totals {
    passed: u64,
    failed: u64,
    transactions: u64,
    hashes: BTreeMap<u64, String>,
}

/// Runs them all.
pub(crate) fn run(
    arguments: &Arguments,
    runtime: &Runtime,
    cluster: &Arc<Cluster>,
) -> Result<ExitCode, String> {
    let begun = interposed::real_seconds();
    let mut last_progress = begun;
    let repeats = if arguments.twice { 2 } else { 1 };
    let mut next = (arguments.from..arguments.from.saturating_add(arguments.seeds))
        .flat_map(|seed| (0..repeats).map(move |n| (seed, n > 0)));
    let mut children: BTreeMap<i32, Child> = BTreeMap::new();
    let mut totals = Totals::default();
    loop {
        let now = interposed::real_seconds();
        let is_late = arguments.seconds.is_some_and(|limit| now - begun >= limit);
        while children.len() < arguments.jobs.max(1)
            && !is_late
            && totals.failed < arguments.failures
        {
            let Some((seed, is_again)) = next.next() else { break };
            let (id, report) =
                start(arguments, runtime, cluster, seed).map_err(|error| error.to_string())?;
            children.insert(id, Child { seed, is_again, report });
        }
        if children.is_empty() {
            break;
        }
        let (id, code) = interposed::wait_for_child().map_err(|error| error.to_string())?;
        if let Some(child) = children.remove(&id) {
            totals.take(arguments, child, code);
        }
        if now - last_progress >= PROGRESS_EVERY_SECONDS {
            last_progress = now;
            println!(
                "{} seeds passed, {} failed, after {} s",
                totals.passed,
                totals.failed,
                now - begun
            );
        }
    }
    let seconds = interposed::real_seconds() - begun;
    println!(
        "{} seeds passed from {} on, {} failed, {} transactions committed, {seconds} s",
        totals.passed, arguments.from, totals.failed, totals.transactions
    );
    Ok(if totals.failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

impl Totals {
    fn take(&mut self, arguments: &Arguments, mut child: Child, code: i32) {
        let mut report = String::new();
        if child.report.read_to_string(&mut report).is_err() {
            report.push_str("what it told cannot be read");
        }
        let seed = child.seed;
        if code != 0 {
            self.failed += 1;
            let why = match code {
                interposed::STANDSTILL => "nothing can happen any more".to_owned(),
                interposed::SPINNING => "a task runs without ever waiting".to_owned(),
                _ => report,
            };
            println!("seed {seed} FAILED: {why}");
            println!(
                "again, with its trace: simulation --from {seed} --seeds 1 {}--trace",
                options(arguments)
            );
            return;
        }
        let (hash, transactions) = report.split_once(' ').unwrap_or_default();
        if arguments.twice
            && !child.is_again
            && self.hashes.insert(seed, hash.to_owned()).is_none()
            && arguments.jobs <= 1
        {
            return;
        }
        if let Some(first) = self.hashes.remove(&seed).filter(|first| first != hash) {
            self.failed += 1;
            println!("seed {seed} FAILED: it is not deterministic: {first} and then {hash}");
            return;
        }
        if arguments.seeds == 1 {
            println!("seed {seed}: trace {hash}");
        }
        self.passed += 1;
        self.transactions += transactions.parse::<u64>().unwrap_or(0);
    }
}

/// What a seed is repeated with.
fn options(arguments: &Arguments) -> String {
    let fault_profile = arguments
        .fault_profile
        .to_possible_value()
        .map_or_else(String::new, |name| format!("--climate {} ", name.get_name()));
    let bug = arguments
        .bug
        .and_then(|bug| Some(format!("--plant {} ", bug.to_possible_value()?.get_name())));
    let topology = arguments
        .cluster
        .to_possible_value()
        .map_or_else(String::new, |name| format!("--cluster {} ", name.get_name()));
    topology + &fault_profile + &bug.unwrap_or_default()
}

fn start(
    arguments: &Arguments,
    runtime: &Runtime,
    cluster: &Arc<Cluster>,
    seed: u64,
) -> std::io::Result<(i32, PipeReader)> {
    let (reader, writer) = std::io::pipe()?;
    std::io::stdout().flush()?;
    if let Some(child) = interposed::fork()? {
        return Ok((child, reader));
    }
    drop(reader);
    let code = one(arguments, runtime, cluster, seed, &writer);
    let _closed = std::io::stdout().flush();
    interposed::exit_at_once(code)
}

fn send_report(writer: &PipeWriter, text: &str) {
    let mut end = text.len().min(REPORT_BYTES_MAX);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    // The parent waits for it.
    let _written = (&*writer).write_all(&text.as_bytes()[..end]);
}

/// One seed, in the process made for it.
fn one(
    arguments: &Arguments,
    runtime: &Runtime,
    cluster: &Arc<Cluster>,
    seed: u64,
    writer: &PipeWriter,
) -> i32 {
    if let Ok(writer) = writer.try_clone() {
        std::panic::set_hook(Box::new(move |panic| {
            send_report(&writer, &format!("something panicked: {panic}"));
            interposed::exit_at_once(1);
        }));
    }
    interposed::limit_processor_time(SEED_PROCESSOR_SECONDS);
    interposed::seed(seed);
    cluster.network.random.reseed(seed);
    cluster.network.set_bug(arguments.bug);
    cluster.network.trace.begin(arguments.trace);
    let done = runtime.block_on(async {
        let run = match cluster.topology {
            _ if arguments.fault_profile == FaultProfile::Wide => wide::run(cluster).boxed_local(),
            Topology::Unreplicated => scenario::run(cluster, arguments.fault_profile).boxed_local(),
            Topology::Replicated | Topology::Growing | Topology::Regions => {
                replicated::run(cluster, arguments.fault_profile).boxed_local()
            }
        };
        tokio::time::timeout(SEED_LIMIT, run).await
    });
    match done {
        Ok(Ok(passed)) => {
            send_report(
                writer,
                &format!("{:016x} {}", cluster.network.trace.hash(), passed.transactions),
            );
            0
        }
        Ok(Err(why)) => {
            send_report(writer, &why);
            1
        }
        Err(_) => {
            send_report(writer, "it takes too long");
            1
        }
    }
}
