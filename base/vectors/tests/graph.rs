//! Graphs find what an exact search finds, also after removals and from saved links.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeMap;

use common::vectors::VectorKind;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use vectors::distance::{Metric, Operands, Target};
use vectors::graph::{Graph, Near, NodeId, Saved, Search, Shape};
use vectors::space::Space;

const SHAPE: Shape = Shape { m: 16, ef_construction: 64 };
const DIMENSIONS: usize = 70;
const SINGLE: Operands = Operands::Vectors(VectorKind::Single);

/// Values in a subspace of 10 dimensions, whose first element is moved by `shift`.
fn values(operands: Operands, seed: u64, count: usize, shift: f32) -> Vec<Vec<u8>> {
    let basis: [[f32; 10]; DIMENSIONS] = StdRng::seed_from_u64(0).random();
    let value = |weights: [f32; 10]| {
        let mut elements: [f32; DIMENSIONS] =
            basis.map(|row| row.iter().zip(weights).map(|(a, b)| (a - 0.5) * (b - 0.5)).sum());
        elements[0] += shift;
        match operands {
            Operands::Vectors(kind) => kind.store(DIMENSIONS, (0..).zip(elements)),
            Operands::Bits => elements.map(|it| b'0' + u8::from(it > 0.0)).into(),
        }
    };
    StdRng::seed_from_u64(seed).random_iter().take(count).map(value).collect()
}

struct Indexed {
    graph: Graph,
    values: BTreeMap<NodeId, Vec<u8>>,
}

impl Indexed {
    fn new(space: Space) -> Self {
        Self { graph: Graph::new(space, SHAPE), values: BTreeMap::new() }
    }

    fn add(&mut self, values: &[Vec<u8>]) -> Vec<NodeId> {
        let add = |value: &Vec<u8>| {
            let (node, is_new) = self.graph.add(self.graph.space().point(value).unwrap());
            self.values.insert(node, value.clone());
            is_new.then_some(node)
        };
        values.iter().filter_map(add).collect()
    }

    fn insert(&mut self, values: &[Vec<u8>]) {
        let (new, graph) = (self.add(values), &self.graph);
        std::thread::scope(|scope| {
            for part in new.chunks(new.len().div_ceil(3)) {
                scope.spawn(|| part.iter().for_each(|node| graph.link(*node)));
            }
        });
    }

    fn repair(&mut self) {
        self.graph.nodes().for_each(|node| self.graph.repair(node));
        self.graph.free_retired();
        self.graph.unreachable().into_iter().for_each(|node| self.graph.attach(node));
    }

    fn recall(&self, shift: f32) -> f64 {
        let (space, mut found) = (self.graph.space(), 0);
        for query in values(space.operands, 99, 30, shift) {
            let target = Target::new(space.metric, space.operands, &query);
            let distance = |node: &NodeId| target.distance(&self.values[node]).unwrap();
            let mut all: Vec<f64> = self.values.keys().map(distance).collect();
            all.sort_by(f64::total_cmp);
            let point = space.point(&query).unwrap();
            let mut search = Search::new(&self.graph, &point);
            search.expand(&self.graph, 4, Near::FARTHEST);
            search.expand(&self.graph, 40, Near::FARTHEST);
            found += search.nearest(10).iter().filter(|it| distance(&it.node()) <= all[9]).count();
        }
        found as f64 / 300.0
    }
}

#[test]
fn every_metric_finds_the_nearest() {
    let [_, half, sparse] = VectorKind::ALL.map(Operands::Vectors);
    for (metric, operands) in [
        (Metric::Euclidean, SINGLE),
        (Metric::InnerProduct, SINGLE),
        (Metric::Cosine, half),
        (Metric::Taxicab, half),
        (Metric::Cosine, sparse),
        (Metric::Hamming, Operands::Bits),
        (Metric::Jaccard, Operands::Bits),
    ] {
        let mut indexed = Indexed::new(Space::new(metric, operands, DIMENSIONS));
        indexed.insert(&values(operands, 1, 1_000, 0.0));
        let recall = indexed.recall(0.0);
        assert!(recall > 0.97 && !indexed.graph.is_blurred(), "{metric:?} {operands:?}: {recall}");
    }
}

#[test]
fn recall_and_memory_hold_while_nodes_are_replaced() {
    let mut indexed = Indexed::new(Space::new(Metric::Euclidean, SINGLE, DIMENSIONS));
    indexed.insert(&values(SINGLE, 1, 2_000, 0.0));
    let (bytes, mut random) = (indexed.graph.bytes(), StdRng::seed_from_u64(1));
    for (seed, share) in (2..).zip([0.1, 0.5, 0.2, 0.75, 0.1, 0.1]) {
        let gone = indexed.values.extract_if(.., |_, _| random.random_bool(share));
        let gone: Vec<NodeId> = gone.map(|(node, _)| node).collect();
        indexed.graph.retire(&gone);
        indexed.repair();
        assert!(indexed.recall(0.0) > 0.97 && indexed.graph.unreachable().is_empty(), "{share}");
        indexed.insert(&values(SINGLE, seed, gone.len(), 0.0));
    }
    assert!(indexed.graph.bytes() < bytes + bytes / 50);
}

#[test]
fn saved_links_serve_a_graph_with_other_nodes() {
    let (space, all) =
        (Space::new(Metric::Cosine, SINGLE, DIMENSIONS), values(SINGLE, 1, 1_500, 0.0));
    let (mut old, mut new) = (Indexed::new(space), Indexed::new(space));
    old.insert(&all[..1_400]);
    let links = old.graph.save();
    assert!(Saved::read(&links[..links.len() - 1], SHAPE).is_none());
    assert!(Saved::read(&links, Shape { m: 8, ..SHAPE }).is_none());
    let (saved, nodes) = (Saved::read(&links, SHAPE).unwrap(), new.add(&all[300..]));
    assert_eq!(saved.overlap(&new.graph), (1_100, 300));
    let unlinked = new.graph.restore(&saved);
    assert_eq!(unlinked, nodes[1_100..]);
    new.repair();
    unlinked.into_iter().for_each(|node| new.graph.link(node));
    assert!(new.recall(0.0) > 0.97);
}

#[test]
fn values_that_quantization_blurs_are_noticed() {
    let space = Space::new(Metric::Euclidean, SINGLE, DIMENSIONS);
    let [quantized, precise] = [space, space.precise()].map(|space| {
        let mut indexed = Indexed::new(space);
        indexed.insert(&values(SINGLE, 1, 500, 300.0));
        indexed
    });
    assert!(quantized.graph.is_blurred() && quantized.recall(300.0) < 0.9);
    assert!(!precise.graph.is_blurred() && precise.recall(300.0) > 0.97);
}
