//! The trace of events: always as a hash, and as text on request.

use std::sync::Arc;

use common::simulation::current_node;
use parking_lot::Mutex;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::prelude::*;
use xxhash_rust::xxh3::Xxh3;

use crate::interposed::now_micros;

/// Prints the nodes' own log as far as a filter such as `info,openraft=warn` says. Whatever the
/// filter is, the run stays the same.
pub(crate) fn log(filter: &str) {
    let targets: Targets = filter.parse().ok().filter(|_| !filter.is_empty()).unwrap_or_default();
    let now: fn(&mut Writer<'_>) -> std::fmt::Result = |out| {
        write!(
            out,
            "{:>10.3} {}",
            now_micros() as f64 / 1_000_000.0,
            current_node().map_or(0, |node| node.0)
        )
    };
    tracing_subscriber::registry()
        .with(tracing_subscriber::fmt::layer().with_ansi(false).with_timer(now))
        .with(targets)
        .init();
}

/// The trace. Clones share it.
#[derive(Clone)]
pub(crate) struct Trace(Arc<Mutex<State>>);

struct State {
    hash: Xxh3,
    is_printed: bool,
}

impl std::fmt::Debug for Trace {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Trace")
    }
}

impl Trace {
    pub(crate) fn new() -> Self {
        Self(Arc::new(Mutex::new(State { hash: Xxh3::new(), is_printed: false })))
    }

    /// Restarts the trace; with `is_printed`, it also goes to standard output.
    pub(crate) fn begin(&self, is_printed: bool) {
        *self.0.lock() = State { hash: Xxh3::new(), is_printed };
    }

    /// Notes an event.
    pub(crate) fn note(&self, what: &str, numbers: [u64; 3], detail: impl FnOnce() -> String) {
        let mut state = self.0.lock();
        let now = now_micros();
        state.hash.update(what.as_bytes());
        for number in numbers.iter().chain([&now]) {
            state.hash.update(&number.to_le_bytes());
        }
        if state.is_printed {
            println!("{:>10.3} {what} {}", now as f64 / 1_000_000.0, detail());
        }
    }

    /// The hash of everything so far.
    pub(crate) fn hash(&self) -> u64 {
        self.0.lock().hash.digest()
    }
}
