//! A hierarchical navigable small world graph (Malkov and Yashunin, 2016).
//!
//! A node is a distinct point. It has links to near nodes in layer 0, and one node in `m` also in
//! the next layer. Its fingerprint decides on the number of its layers, so no random source is
//! needed. A [`Search`] descends from the *entry*, the node with the lowest fingerprint.
//!
//! Only adding and freeing nodes needs `&mut`. Links are atomics, so any number of threads link
//! nodes while others search. A search that meets a list while it changes sees some old links and
//! some new ones.
//!
//! Nodes are removed in three steps: [`Graph::retire`] them, [`Graph::repair`] all others, and
//! [`Graph::free_retired`].

mod linking;
mod saved;
mod search;

use std::collections::HashMap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU32, AtomicUsize};

use parking_lot::Mutex;

pub use self::saved::Saved;
pub use self::search::{Near, Search};
use crate::space::{Point, Space};

/// A node's position in its graph. That of a freed node is used again.
pub type NodeId = u32;

/// Ends a list of links.
const NONE: NodeId = NodeId::MAX;
const LAYERS_MAX: usize = 16;
/// A node's part of the two tables, which are up to half empty, and the rounding of allocations.
const NODE_OVERHEAD: usize = 2 * (size_of::<Node>() + 16) + 32;
/// Quantization does not suit a graph if it blurs more than one in so many of its nodes.
const BLURRED_PART: usize = 50;

/// How dense a graph is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Shape {
    /// The links of a node in an upper layer, from 2 to 100. Layer 0 has twice as many.
    pub m: usize,
    /// The nearest nodes among which a new one chooses its links.
    pub ef_construction: usize,
}

#[derive(Default)]
#[repr(align(64))]
struct Node {
    point: Point,
    /// Layer after layer. Empty for a free node.
    links: Box<[AtomicU32]>,
    /// Held while its links are changed.
    lock: Mutex<()>,
    /// Otherwise it is free or retired. A retired node guides searches, but gets no more links.
    is_live: bool,
}

/// See the module.
pub struct Graph {
    space: Space,
    shape: Shape,
    nodes: Vec<Node>,
    /// The live nodes.
    by_fingerprint: HashMap<u64, NodeId>,
    free: Vec<NodeId>,
    entry: AtomicU32,
    bytes: usize,
    /// How many nodes were linked, and how many of them are [blurred](Space::blurs).
    linked: AtomicUsize,
    blurred: AtomicUsize,
}

impl Node {
    fn bytes(&self) -> usize {
        self.point.bytes() * 9 / 8 + size_of_val(&*self.links)
    }
}

impl Graph {
    pub fn new(space: Space, shape: Shape) -> Self {
        let (nodes, by_fingerprint, free, bytes, linked, blurred) = Default::default();
        let entry = AtomicU32::new(NONE);
        Self { space, shape, nodes, by_fingerprint, free, entry, bytes, linked, blurred }
    }

    pub fn space(&self) -> &Space {
        &self.space
    }

    /// The number of live nodes.
    pub fn len(&self) -> usize {
        self.by_fingerprint.len()
    }

    pub fn is_empty(&self) -> bool {
        self.by_fingerprint.is_empty()
    }

    /// About how much memory it takes.
    pub fn bytes(&self) -> usize {
        self.bytes + self.nodes.len() * NODE_OVERHEAD
    }

    /// The live nodes.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> {
        (0..).zip(&self.nodes).filter(|(_, node)| node.is_live).map(|(id, _)| id)
    }

    /// Whether its points are too close to each other for their quantization.
    pub fn is_blurred(&self) -> bool {
        self.blurred.load(Relaxed) * BLURRED_PART > self.linked.load(Relaxed).max(self.len())
    }

    /// The node of a point, and whether it is new. A new one must be [linked](Self::link).
    pub fn add(&mut self, point: Point) -> (NodeId, bool) {
        if let Some(known) = self.by_fingerprint.get(&point.fingerprint) {
            return (*known, false);
        }
        let slots = (self.shape.layers(point.fingerprint) + 1) * self.shape.m;
        let links = (0..slots).map(|_| AtomicU32::new(NONE)).collect();
        let id = self.free.pop().unwrap_or_else(|| {
            self.nodes.push(Node::default());
            self.nodes.len() as NodeId - 1
        });
        self.by_fingerprint.insert(point.fingerprint, id);
        self.nodes[id as usize] = Node { point, links, lock: Mutex::new(()), is_live: true };
        self.bytes += self.node(id).bytes();
        (id, true)
    }

    /// Puts nodes into the order in which they are best linked: the upper layers first, and
    /// otherwise at random.
    pub fn sort_for_linking(&self, nodes: &mut [NodeId]) {
        nodes.sort_by_cached_key(|id| self.node(*id).point.fingerprint);
    }

    /// Begins the removal of live nodes.
    pub fn retire(&mut self, nodes: &[NodeId]) {
        for id in nodes {
            let node = &mut self.nodes[*id as usize];
            node.is_live = false;
            self.by_fingerprint.remove(&node.point.fingerprint);
        }
        let linked = self.nodes().filter(|id| self.links(*id, 0).next().is_some());
        let entry = linked.min_by_key(|id| self.node(*id).point.fingerprint);
        self.entry = entry.unwrap_or(NONE).into();
    }

    /// Ends the removal, once no live node has a link to a retired one.
    pub fn free_retired(&mut self) {
        for (id, node) in (0..).zip(&mut self.nodes) {
            if !node.is_live && !node.links.is_empty() {
                self.bytes -= std::mem::take(node).bytes();
                self.free.push(id);
            }
        }
    }

    /// The live nodes to which no path leads from the entry. [`Self::attach`] gives them one.
    pub fn unreachable(&self) -> Vec<NodeId> {
        let mut is_reached = vec![false; self.nodes.len()];
        let mut open = Vec::from_iter(self.entry());
        open.iter().for_each(|entry| is_reached[*entry as usize] = true);
        while let Some(id) = open.pop() {
            let is_new = |next: &NodeId| !std::mem::replace(&mut is_reached[*next as usize], true);
            open.extend(self.links(id, 0).filter(is_new));
        }
        self.nodes().filter(|id| !is_reached[*id as usize]).collect()
    }

    fn entry(&self) -> Option<NodeId> {
        Some(self.entry.load(Relaxed)).filter(|entry| *entry != NONE)
    }

    #[inline]
    fn node(&self, id: NodeId) -> &Node {
        &self.nodes[id as usize]
    }

    fn layers(&self, id: NodeId) -> usize {
        (self.node(id).links.len() / self.shape.m).saturating_sub(1)
    }

    /// Empty for a layer that the node is not in.
    #[inline]
    fn slots(&self, id: NodeId, layer: usize) -> &[AtomicU32] {
        let m = self.shape.m;
        let start = if layer == 0 { 0 } else { (layer + 1) * m };
        self.node(id).links.get(start..(layer + 2) * m).unwrap_or_default()
    }

    #[inline]
    fn links(&self, id: NodeId, layer: usize) -> impl Iterator<Item = NodeId> + Clone {
        self.slots(id, layer).iter().map(|slot| slot.load(Relaxed)).take_while(|id| *id != NONE)
    }

    fn set_links(&self, id: NodeId, layer: usize, mut links: impl Iterator<Item = NodeId>) {
        for slot in self.slots(id, layer) {
            slot.store(links.next().unwrap_or(NONE), Relaxed);
        }
    }

    #[inline]
    fn near(&self, point: &Point, id: NodeId) -> Near {
        Near::new(self.space.estimate(point, &self.node(id).point), id)
    }
}

impl Shape {
    fn layers(self, fingerprint: u64) -> usize {
        let limits = std::iter::successors(Some(u64::MAX), |limit| Some(limit / self.m as u64));
        limits.take(LAYERS_MAX).take_while(|limit| fingerprint <= *limit).count()
    }
}
