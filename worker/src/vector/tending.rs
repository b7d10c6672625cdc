//! The task of one graph: it loads the graph, adds what is written, and removes unused nodes.
//!
//! All computing happens in short steps on other threads, so the task can be dropped at any time.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use batch::memory::GraphMemory;
use common::ids::Timestamp;
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::RwLock;
use partition::range::KeyRange;
use rpc::maintenance_api::GraphPhase;
use storage::{History, ScanRange};
use vectors::graph::{Graph, NodeId, Saved};
use vectors::space::{Point, Space};

use super::contents::Contents;
use super::graphs::{PartitionGraph, State, cores};
use super::{Key, saved_links};
use crate::core::Core;
use crate::error::{Result, WorkerError};
use crate::read::{after, read};

/// The rows that one step reads, and the nodes that it links.
const STEP_ROWS: usize = 1_024;
const STEP_NODES: usize = 128;
/// Writes are collected for this long.
const GATHERING: Duration = Duration::from_millis(2);
/// Between looks at open transactions, and at the horizon.
const TRANSACTION_PAUSE: Duration = Duration::from_millis(50);
const HORIZON_PAUSE: Duration = Duration::from_secs(2);
/// After a failure, the pause doubles between these.
const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(60);
/// The pauses after which a graph is tried again although no memory has become free.
const MEMORY_LOOKS: usize = 10;
/// Nodes are removed when one in so many is unused, and links saved when as many have changed.
const CHANGED_PART: usize = 10;
/// A smaller graph is built faster than it is saved.
const SAVED_NODES_MIN: usize = 1_000;

/// Why a graph is given up.
enum End {
    /// It is built again, from these links if they suit.
    Rebuild(Option<Vec<u8>>),
    Blurred,
    /// It needs at least so many bytes.
    NoMemory(usize),
    Failed(WorkerError),
}

impl From<WorkerError> for End {
    fn from(error: WorkerError) -> Self {
        Self::Failed(error)
    }
}

/// What the steps work on.
struct Shared {
    core: Arc<Core>,
    graph: Arc<PartitionGraph>,
    space: Space,
    contents: Arc<RwLock<Contents>>,
}

struct Tender {
    shared: Arc<Shared>,
    memory: GraphMemory,
    /// Nodes that were added or removed since the links were saved.
    changes: usize,
}

/// Never returns.
pub(super) async fn run(core: Arc<Core>, graph: Arc<PartitionGraph>) {
    let (index, mut links, mut pause) = (graph.definition.index, None, RETRY_MIN);
    let mut space = index.space;
    loop {
        *graph.state.lock() = State::default();
        let contents = Arc::new(RwLock::new(Contents::new(Graph::new(space, index.shape))));
        let shared = Shared { core: Arc::clone(&core), graph: Arc::clone(&graph), space, contents };
        let tender = Tender { shared: shared.into(), memory: GraphMemory::default(), changes: 0 };
        let Err(end) = tender.run(links.take()).await;
        let phase = match end {
            End::Rebuild(saved) => {
                links = saved;
                continue;
            }
            End::Blurred => {
                space = space.precise();
                continue;
            }
            End::NoMemory(_) => GraphPhase::NoMemory,
            End::Failed(ref error) => {
                let (index, partition) = (graph.definition.oid, graph.partition);
                tracing::warn!(%error, %index, %partition, "a vector index could not be loaded");
                GraphPhase::Failed
            }
        };
        *graph.state.lock() = State { phase, ..State::default() };
        let needed = if let End::NoMemory(bytes) = end { bytes } else { 0 };
        // Rows may also have been deleted, so it does not wait for the memory for ever.
        for _ in 0..MEMORY_LOOKS {
            tokio::time::sleep(pause).await;
            if GraphMemory::default().cover(needed) {
                break;
            }
        }
        pause = RETRY_MAX.min(2 * pause);
    }
}

impl Tender {
    async fn run(mut self, links: Option<Vec<u8>>) -> Result<!, End> {
        self.load(links).await?;
        loop {
            let has_worked = self.follow().await? | self.remove_unused().await?;
            if self.changes * CHANGED_PART > self.shared.contents.read().graph.len() {
                self.connect().await?;
                self.save().await?;
            }
            if !has_worked {
                self.wait().await;
            }
        }
    }

    async fn load(&mut self, links: Option<Vec<u8>>) -> Result<(), End> {
        let is_stored = links.is_none();
        let saved = match links {
            Some(links) => vec![links],
            None => self.step(|it| saved_links::read(&it.core.engine, &it.graph)).await?.graphs,
        };
        let mut rest = Some(self.shared.graph.range.clone());
        while let Some(range) = rest {
            rest = self.step(|it| it.add_rows(range)).await?;
            self.account()?;
        }
        let restored = self.step(move |it| Ok(it.restore(&saved))).await?;
        let (unlinked, lost) = restored.ok_or(End::Blurred)?;
        let all: Vec<_> = self.shared.contents.read().graph.nodes().collect();
        self.changes = if is_stored { unlinked.len() + lost } else { all.len() };
        if lost > 0 {
            self.each(&all, Graph::repair).await?;
            self.shared.contents.write().graph.free_retired();
        }
        self.shared.graph.state.lock().rows = all.len() - unlinked.len();
        for nodes in unlinked.chunks(16 * STEP_NODES * cores()) {
            self.each(nodes, Graph::link).await?;
            self.shared.graph.state.lock().rows += nodes.len();
            self.account()?;
        }
        self.connect().await?;
        let mut state = self.shared.graph.state.lock();
        (state.phase, state.rows) = (GraphPhase::Ready, self.shared.contents.read().rows());
        state.contents = Some(Arc::clone(&self.shared.contents));
        Ok(())
    }

    /// Adds some pending keys. Returns whether there were any.
    async fn follow(&mut self) -> Result<bool, End> {
        let (rows, keys) = (self.shared.contents.read().rows(), STEP_NODES * cores());
        let taken = {
            let mut state = self.shared.graph.state.lock();
            state.rows = rows;
            state.settle(&self.shared.core.engine);
            state.pending.take(keys)
        };
        let Some(keys) = taken else {
            return Err(End::Rebuild(
                self.step(|it| Ok(Some(it.contents.read().graph.save()))).await?,
            ));
        };
        let has_keys = !keys.is_empty();
        if has_keys {
            let new = self.step(|it| it.add_versions(keys)).await?;
            self.each(&new, Graph::link).await?;
            self.changes += new.len();
        }
        self.account().map(|()| has_keys)
    }

    /// Returns whether versions have expired.
    async fn remove_unused(&mut self) -> Result<bool, End> {
        let (shared, horizon) =
            (Arc::clone(&self.shared), self.shared.core.engine.oldest_snapshot());
        if shared.contents.read().first_end().is_some_and(|end| end < horizon) {
            self.change(move |contents| contents.expire(horizon, STEP_ROWS)).await?;
            return Ok(true);
        }
        let (unused, all) = {
            let contents = shared.contents.read();
            (contents.unused_nodes(), contents.graph.len())
        };
        if unused * CHANGED_PART <= all {
            return Ok(false);
        }
        if 4 * unused > 3 * all {
            return Err(End::Rebuild(None));
        }
        let divide = |it: &Shared| {
            let contents = it.contents.read();
            Ok(contents.graph.nodes().partition(|node| contents.is_unused(*node)))
        };
        let (retired, others): (Vec<_>, Vec<_>) = self.step(divide).await?;
        self.change(move |contents| contents.graph.retire(&retired)).await?;
        for nodes in others.chunks(4 * STEP_NODES * cores()) {
            self.each(nodes, Graph::repair).await?;
            self.follow().await?;
        }
        self.change(|contents| contents.graph.free_retired()).await?;
        self.changes += unused;
        Ok(true)
    }

    async fn connect(&self) -> Result<()> {
        let unreachable = self.step(|it| Ok(it.contents.read().graph.unreachable())).await?;
        self.each(&unreachable, Graph::attach).await
    }

    async fn save(&mut self) -> Result<()> {
        self.changes = 0;
        let prepare = |it: &Shared| {
            let (old, contents) =
                (saved_links::read(&it.core.engine, &it.graph)?, it.contents.read());
            let links = (contents.graph.len() >= SAVED_NODES_MIN).then(|| contents.graph.save());
            Ok((links.unwrap_or_default(), old.keys))
        };
        let (links, old) = self.step(prepare).await?;
        let Shared { core, graph, .. } = &*self.shared;
        // The graph serves without them, also on a full disk.
        if let Err(error) = saved_links::write(core, graph, &links, old).await {
            tracing::debug!(%error, index = %graph.definition.oid, "links could not be saved");
        }
        Ok(())
    }

    async fn wait(&self) {
        let Shared { graph, contents, .. } = &*self.shared;
        let has_ended = contents.read().first_end().is_some();
        let has_pending = {
            let state = graph.state.lock();
            state.pending.has_transactions() || state.pending.backlog() > 0
        };
        let written = graph.written.notified();
        match (has_pending, has_ended) {
            (true, _) => _ = tokio::time::timeout(TRANSACTION_PAUSE, written).await,
            (false, true) => _ = tokio::time::timeout(HORIZON_PAUSE, written).await,
            (false, false) => written.await,
        }
        tokio::time::sleep(GATHERING).await;
    }

    /// Reserves its memory, and checks that its quantization still suits it.
    fn account(&mut self) -> Result<(), End> {
        let (contents, mut state) = (self.shared.contents.read(), self.shared.graph.state.lock());
        let bytes = contents.bytes() + state.pending.bytes();
        state.bytes = bytes;
        drop(state);
        if contents.graph.is_blurred() {
            return Err(End::Blurred);
        }
        if self.memory.cover(bytes) { Ok(()) } else { Err(End::NoMemory(bytes)) }
    }

    async fn step<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Shared) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let (shared, threads) = (Arc::clone(&self.shared), &self.shared.core.graphs.threads);
        let _thread = threads.acquire().await;
        read(false, move || work(&shared)).await
    }

    async fn change(&self, change: impl FnOnce(&mut Contents) + Send + 'static) -> Result<()> {
        self.step(|it| {
            change(&mut it.contents.write());
            Ok(())
        })
        .await
    }

    /// Does something for each node, on all cores.
    async fn each(&self, nodes: &[NodeId], work: fn(&Graph, NodeId)) -> Result<()> {
        let parts: Vec<_> = nodes.chunks(STEP_NODES).map(<[NodeId]>::to_vec).collect();
        let step = |nodes: Vec<NodeId>| {
            self.step(move |it| {
                let contents = it.contents.read();
                nodes.into_iter().for_each(|node| work(&contents.graph, node));
                Ok(())
            })
        };
        stream::iter(parts).map(step).buffer_unordered(cores()).try_collect().await
    }
}

impl Shared {
    /// A row for which the index's expression fails has none. Its build or its writer fails too.
    fn point(&self, row: Option<&[u8]>) -> Option<Point> {
        self.space.point(&self.graph.definition.vector(row?).ok()???)
    }

    fn histories(
        &self,
        KeyRange { lo, hi }: &KeyRange,
        since: Timestamp,
        mut visit: impl FnMut(History) -> ControlFlow<()>,
    ) -> Result<bool> {
        let relation = self.graph.definition.table;
        let range = ScanRange { relation, lo, hi: hi.as_deref(), reverse: false };
        Ok(self.core.engine.view(self.graph.shard).histories(range, since, &mut visit)?)
    }

    /// Adds the newest versions of the first rows of a range, and returns the rest of it.
    fn add_rows(&self, range: KeyRange) -> Result<Option<KeyRange>> {
        let (mut contents, mut count, mut rest) = (self.contents.write(), 0, None);
        self.histories(&range, Timestamp::MIN, |History { key, committed, undecided }| {
            for id in undecided {
                self.graph.state.lock().pending.note(Some(id), key[..].into(), Timestamp(id.0));
            }
            if let Some((at, row)) = committed.first() {
                contents.since = contents.since.max(*at);
                contents.set(key[..].into(), *at, self.point(row.as_deref()));
            }
            count += 1;
            rest = (count == STEP_ROWS).then(|| KeyRange { lo: after(&key), hi: range.hi.clone() });
            if rest.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        Ok(rest)
    }

    /// Adds the versions that keys have got since some timestamps. Returns the new nodes.
    fn add_versions(&self, keys: Vec<(Key, Timestamp)>) -> Result<Vec<NodeId>> {
        let mut points = Vec::with_capacity(keys.len());
        for (key, written) in keys {
            // Without a version, the write was undone, or the row was deleted before the horizon.
            let mut versions = Vec::new();
            for since in [written, Timestamp::MIN] {
                if versions.is_empty() {
                    self.histories(&KeyRange::point(&key), since, |history| {
                        versions = history.committed;
                        ControlFlow::Continue(())
                    })?;
                }
            }
            versions.extend(versions.is_empty().then_some((written, None)));
            for (at, row) in versions.into_iter().rev() {
                points.push((Key::clone(&key), at, self.point(row.as_deref())));
            }
        }
        let mut contents = self.contents.write();
        Ok(points.into_iter().filter_map(|(key, at, point)| contents.set(key, at, point)).collect())
    }

    /// Takes the best of some saved links. Returns the nodes that have none, and how many saved
    /// nodes are gone; `None` if the links are of a graph that quantization did not suit.
    fn restore(&self, saved: &[Vec<u8>]) -> Option<(Vec<NodeId>, usize)> {
        let (graph, shape) = (&mut self.contents.write().graph, self.graph.definition.index.shape);
        let best = saved
            .iter()
            .filter_map(|links| Saved::read(links, shape))
            .filter(|saved| self.space.is_quantized() || !saved.is_quantized)
            .map(|saved| (saved.overlap(graph), saved))
            .filter(|((known, lost), _)| 2 * lost <= *known)
            .max_by_key(|((known, _), _)| *known);
        let (mut unlinked, lost) = match best {
            Some((_, saved)) if saved.is_quantized != self.space.is_quantized() => return None,
            Some(((_, lost), saved)) => (graph.restore(&saved), lost),
            None => (graph.nodes().collect(), 0),
        };
        graph.sort_for_linking(&mut unlinked);
        Some((unlinked, lost))
    }
}
