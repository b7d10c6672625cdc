//! The catalog as keys and values in a Raft group. It has the entries of [`super`], and these:
//!
//! | key | value (MessagePack with named fields) |
//! | --- | --- |
//! | `replicated/cluster` | the cluster's id |
//! | `replicated/head` | the versions of the state |
//! | `replicated/Oracle`, `replicated/Ids`, `replicated/Sessions` | the counters' marks |
//!
//! Each leader runs a service of its own, as a new run. The service uses write-behind: it changes
//! its memory at once and hands the entries to a [`Sink`]. So nothing that it has computed may
//! leave the node before the sink's entries are committed, and it is thrown away when one of them
//! is not.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use rpc::identity::{ClusterId, RunId};

use super::load::{decode, load};
use super::{Backend, Counter, Fault, Head, Store, Stored, entry, file, unpack};
use crate::error::CatalogError;
use crate::oracle;
use crate::state::CatalogState;
use crate::state::delta::Entry;

const KIND: &str = "replicated";
const COUNTERS: [Counter; 3] = [Counter::Oracle, Counter::Ids, Counter::Sessions];

/// Takes the writes of a replicated catalog, in order.
pub trait Sink: Send + Sync + std::fmt::Debug {
    /// Proposes entries that take effect as a whole. `moves_oracle`: timestamps that are issued
    /// from now on depend on them.
    fn write(&self, entries: Vec<Entry>, moves_oracle: bool);
}

/// The keys and values of a replica, read.
#[derive(Debug)]
pub struct Contents {
    cluster: ClusterId,
    marks: [u64; 3],
    stored: Stored,
}

impl Contents {
    /// Reads all keys and values of the replica in that directory.
    pub fn decode(directory: &Path, entries: Vec<(String, Bytes)>) -> Result<Self, CatalogError> {
        let (own, entries): (Vec<_>, Vec<_>) =
            entries.into_iter().partition(|(key, _)| key.starts_with(KIND));
        let own: HashMap<String, Bytes> = own.into_iter().collect();
        let get = |name: &str| {
            own.get(&format!("{KIND}/{name}"))
                .ok_or_else(|| Fault::damaged(format_args!("it has no {name}")))
        };
        let read = || {
            let mut marks = [0; 3];
            for counter in COUNTERS {
                marks[counter as usize] = unpack(get(&format!("{counter:?}"))?)?;
            }
            Ok(Self {
                cluster: unpack(get("cluster")?)?,
                marks,
                stored: decode(unpack(get("head")?)?, entries)?,
            })
        };
        read().map_err(|fault: Fault| fault.at(directory))
    }

    /// The state that they hold.
    pub fn state(&self) -> &CatalogState {
        &self.stored.state
    }

    /// Entries that move the counters past whatever entries that were lost with a majority may have
    /// handed out.
    pub fn skip_counters(&self, now_micros: i64) -> Vec<Entry> {
        const SKIPPED: u64 = 100_000;
        let next = |counter| match counter {
            Counter::Oracle => {
                self.marks[counter as usize].max(oracle::at_micros(now_micros).0) + oracle::WINDOW
            }
            Counter::Ids | Counter::Sessions => self.marks[counter as usize] + SKIPPED,
        };
        COUNTERS.into_iter().map(|counter| mark(counter, next(counter))).collect()
    }

    /// Begins a run.
    pub(crate) fn into_backend(self, sink: Arc<dyn Sink>) -> (Arc<dyn Backend>, Stored) {
        let backend = Replicated {
            cluster: self.cluster,
            run: RunId::random(),
            marks: Mutex::new(self.marks),
            sink,
        };
        backend.sink.write(vec![entry("run", backend.run.0, &self.stored.state.version())], false);
        (Arc::new(backend), self.stored)
    }
}

impl Store {
    /// What the files of a retired store hold, as the keys and values of a replicated catalog.
    pub fn export(&self) -> Result<Vec<Entry>, CatalogError> {
        let contents =
            |file| file::contents(file).map_err(|error| Fault::Io(error).at(&self.directory));
        let writer = self.writer.lock();
        if writer.has_undo() {
            return Err(Fault::Io(std::io::Error::other("a failed commit is not undone yet"))
                .at(&self.directory));
        }
        let mut loaded = load(
            &self.directory,
            contents(writer.file.as_ref())?,
            &contents(self.marks_file.as_ref())?,
        )?;
        let Stored { state, sequence_states, nodes, runs, proposals, revisions } = &loaded.stored;
        let snapshot = state.snapshot();
        let mut entries = vec![
            entry(KIND, "cluster", &loaded.marks.cluster),
            entry(KIND, "head", &Head::of(&snapshot)),
        ];
        entries.extend(COUNTERS.map(|counter| mark(counter, *counter.of(&mut loaded.marks))));
        entries.extend(snapshot.entries);
        entries.extend(
            sequence_states.iter().map(|(oid, sequence_state)| entry("stand", oid, sequence_state)),
        );
        entries.extend(nodes.iter().map(|(id, record)| entry("node", id, record)));
        entries.extend(runs.iter().map(|(run, version)| entry("run", run.0, version)));
        entries.extend(
            proposals
                .iter()
                .map(|proposal| entry("proposal", proposal.1.0 % super::PROPOSALS_KEPT, proposal)),
        );
        entries.extend(
            revisions
                .iter()
                .map(|(version, value)| super::revision_entry(*version, Some(value.clone()))),
        );
        Ok(entries)
    }
}

fn mark(counter: Counter, mark: u64) -> Entry {
    entry(KIND, format_args!("{counter:?}"), &mark)
}

#[derive(Debug)]
struct Replicated {
    cluster: ClusterId,
    run: RunId,
    marks: Mutex<[u64; 3]>,
    sink: Arc<dyn Sink>,
}

impl Backend for Replicated {
    fn cluster(&self) -> ClusterId {
        self.cluster
    }

    fn run(&self) -> RunId {
        self.run
    }

    fn write(&self, head: Option<Head>, mut entries: Vec<Entry>) -> Result<(), CatalogError> {
        entries.extend(
            head.iter().flat_map(|head| {
                [entry(KIND, "head", head), entry("run", self.run.0, &head.version)]
            }),
        );
        self.sink.write(entries, false);
        Ok(())
    }

    fn repair(&self) -> Result<(), CatalogError> {
        Ok(())
    }

    fn mark(&self, counter: Counter) -> u64 {
        self.marks.lock()[counter as usize]
    }

    fn set_mark(&self, counter: Counter, value: u64) -> Result<(), CatalogError> {
        let mut marks = self.marks.lock();
        marks[counter as usize] = value;
        self.sink.write(vec![mark(counter, value)], matches!(counter, Counter::Oracle));
        Ok(())
    }
}
