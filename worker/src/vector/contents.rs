//! A graph, and the versions of rows that its nodes stand for. Rows with equal vectors share a
//! node, so that many copies of one cannot fill each other's links.

use std::collections::{BTreeMap, VecDeque};

use common::ids::Timestamp;
use vectors::graph::{Graph, NodeId};
use vectors::space::Point;

use super::Key;

/// What a version takes in the tables, beside its key.
const VERSION_OVERHEAD: usize = 160;

/// A row has had a node's vector since a timestamp.
type Version = (NodeId, Key, Timestamp);

pub(super) struct Contents {
    pub(super) graph: Graph,
    /// An earlier snapshot may see versions that are not here.
    pub(super) since: Timestamp,
    /// Each with its end, which is [`Timestamp::MAX`] for the current ones.
    versions: BTreeMap<Version, Timestamp>,
    current: BTreeMap<Key, (NodeId, Timestamp)>,
    /// Nearly in the order of their ends.
    ended: VecDeque<(Timestamp, Version)>,
    used_nodes: usize,
    bytes: usize,
}

impl Contents {
    pub(super) fn new(graph: Graph) -> Self {
        let (versions, current, ended, used_nodes, bytes) = Default::default();
        Self { graph, since: Timestamp::MIN, versions, current, ended, used_nodes, bytes }
    }

    /// Records a row's version, perhaps not for the first time. Returns a node that must be linked.
    pub(super) fn set(&mut self, key: Key, at: Timestamp, point: Option<Point>) -> Option<NodeId> {
        let old = self.current.get(&key).copied();
        if old.is_some_and(|(_, begin)| at < begin) {
            return None;
        }
        let new = point.map(|point| self.graph.add(point));
        if old.map(|old| old.0) == new.map(|new| new.0) {
            return None;
        }
        if let Some((key, (node, begin))) = self.current.remove_entry(&key) {
            self.versions.insert((node, Key::clone(&key), begin), at);
            self.ended.push_back((at, (node, key, begin)));
        }
        let (node, is_new) = new?;
        self.used_nodes += usize::from(is_new || self.is_unused(node));
        if self.versions.insert((node, Key::clone(&key), at), Timestamp::MAX).is_none() {
            self.bytes += key.len() + VERSION_OVERHEAD;
        }
        self.current.insert(key, (node, at));
        is_new.then_some(node)
    }

    /// When the next version that can [expire](Self::expire) has ended.
    pub(super) fn first_end(&self) -> Option<Timestamp> {
        self.ended.front().map(|(end, _)| *end)
    }

    /// Forgets up to `count` versions that no snapshot from `horizon` on can see.
    pub(super) fn expire(&mut self, horizon: Timestamp, count: usize) {
        for _ in 0..count {
            let Some((end, version)) = self.ended.pop_front_if(|it| it.0 < horizon) else { break };
            if self.versions.get(&version) == Some(&end) {
                self.versions.remove(&version);
                self.bytes -= version.1.len() + VERSION_OVERHEAD;
                self.used_nodes -= usize::from(self.is_unused(version.0));
            }
        }
    }

    /// The keys of the rows that have a node's vector at a snapshot, in order.
    pub(super) fn keys(&self, node: NodeId, at: Timestamp) -> impl Iterator<Item = &Key> {
        let all = self.versions_of(node);
        all.filter(move |((.., begin), end)| (*begin..**end).contains(&at)).map(|(it, _)| &it.1)
    }

    fn versions_of(&self, node: NodeId) -> impl Iterator<Item = (&Version, &Timestamp)> {
        let from = self.versions.range((node, Key::default(), Timestamp::MIN)..);
        from.take_while(move |(version, _)| version.0 == node)
    }

    pub(super) fn is_unused(&self, node: NodeId) -> bool {
        self.versions_of(node).next().is_none()
    }

    pub(super) fn unused_nodes(&self) -> usize {
        self.graph.len() - self.used_nodes
    }

    pub(super) fn rows(&self) -> usize {
        self.current.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes + self.graph.bytes()
    }
}
