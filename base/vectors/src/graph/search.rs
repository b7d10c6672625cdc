//! A best-first search, which can be widened after it has ended.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::{Graph, NodeId};
use crate::kernels::prefetch;
use crate::space::Point;

/// In a graph with no more nodes, a search compares all.
const COMPARED_NODES_MAX: usize = 128;
/// The cache lines that are requested of all of a node's neighbours, and then of the next one.
const FIRST_LINES: usize = 2;
const NEXT_LINES: usize = 32;
const SIGN: u32 = 1 << 31;

/// A node with its estimated distance. Nearer ones are less, also between graphs of one metric.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Near(u64);

impl Near {
    pub const FARTHEST: Self = Self(u64::MAX);

    #[inline]
    pub(super) fn new(estimate: f32, node: NodeId) -> Self {
        let bits = estimate.to_bits();
        let rank = if bits & SIGN == 0 { bits | SIGN } else { !bits };
        Self(u64::from(rank) << 32 | u64::from(node))
    }

    pub fn is_tied_with(self, other: Self) -> bool {
        self.0 >> 32 == other.0 >> 32
    }

    #[inline]
    pub fn node(self) -> NodeId {
        self.0 as NodeId
    }
}

/// The search for the nodes near one point. The graph may change between its steps.
pub struct Search<'a> {
    point: &'a Point,
    layer: usize,
    visited: Vec<u64>,
    /// All nodes that were compared.
    found: Vec<Near>,
    /// Those whose links in this layer were not followed yet.
    frontier: BinaryHeap<Reverse<Near>>,
    neighbours: Vec<NodeId>,
}

impl<'a> Search<'a> {
    /// Descends to layer 0, where [`Self::expand`] goes on.
    pub fn new(graph: &Graph, point: &'a Point) -> Self {
        let mut search = Self::at_entry(graph, point);
        search.descend_to(graph, 0);
        search.visit(graph, graph.by_fingerprint.get(&point.fingerprint).copied().into_iter());
        if graph.len() <= COMPARED_NODES_MAX {
            search.visit(graph, graph.nodes());
        }
        search
    }

    pub(super) fn at_entry(graph: &Graph, point: &'a Point) -> Self {
        let entry = graph.entry();
        let mut search = Self {
            point,
            layer: entry.map_or(0, |entry| graph.layers(entry) - 1),
            visited: vec![0; graph.nodes.len().div_ceil(64)],
            found: Vec::with_capacity(512),
            frontier: BinaryHeap::with_capacity(512),
            neighbours: Vec::with_capacity(2 * graph.shape.m),
        };
        search.visit(graph, entry.into_iter());
        search
    }

    /// Goes greedily through the layers above one. Returns whether the graph has that layer.
    pub(super) fn descend_to(&mut self, graph: &Graph, layer: usize) -> bool {
        while self.layer > layer {
            self.expand(graph, 1, Near::FARTHEST);
            self.layer -= 1;
            self.frontier.clear();
            self.frontier.extend(self.found.iter().copied().map(Reverse));
        }
        self.layer == layer
    }

    /// Follows links until those of the `width` nearest nodes are all followed, or of those up to
    /// `bound`.
    pub fn expand(&mut self, graph: &Graph, width: usize, bound: Near) {
        self.visited.resize(graph.nodes.len().div_ceil(64), 0);
        let mut best: BinaryHeap<Near> = self.nearest(width).iter().copied().collect();
        while let Some(&Reverse(next)) = self.frontier.peek()
            && next <= bound
            && (best.len() < width || Some(&next) <= best.peek())
        {
            self.frontier.pop();
            if let Some(Reverse(after)) = self.frontier.peek() {
                graph.slots(after.node(), self.layer).iter().step_by(16).for_each(prefetch);
            }
            let known = self.found.len();
            self.visit(graph, graph.links(next.node(), self.layer));
            for near in &self.found[known..] {
                if best.len() < width {
                    best.push(*near);
                } else if let Some(mut last) = best.peek_mut().filter(|last| *near < **last) {
                    *last = *near;
                }
            }
        }
    }

    /// So many of the nearest nodes that were found, in no order.
    pub fn nearest(&mut self, count: usize) -> &[Near] {
        if count < self.found.len() {
            self.found.select_nth_unstable(count);
        }
        &self.found[..count.min(self.found.len())]
    }

    /// Compares those of some nodes that are new.
    #[inline]
    fn visit(&mut self, graph: &Graph, nodes: impl Iterator<Item = NodeId>) {
        self.neighbours.clear();
        for id in nodes {
            let (word, bit) = (&mut self.visited[id as usize / 64], 1 << (id % 64));
            if *word & bit == 0 {
                *word |= bit;
                prefetch(graph.node(id));
                self.neighbours.push(id);
            }
        }
        self.neighbours.iter().for_each(|id| graph.node(*id).point.prefetch(FIRST_LINES));
        for (at, id) in self.neighbours.iter().enumerate() {
            if let Some(next) = self.neighbours.get(at + 1) {
                graph.node(*next).point.prefetch(NEXT_LINES);
            }
            let near = graph.near(self.point, *id);
            self.found.push(near);
            self.frontier.push(Reverse(near));
        }
    }
}
