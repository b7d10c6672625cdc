//! Chooses the links of nodes.

use std::sync::atomic::Ordering::Relaxed;

use super::{Graph, NONE, Near, NodeId, Search};

/// A node is blurred if quantization hardly separates it from this many others.
const DISTINGUISHED_NODES: usize = 8;
/// A search among retired nodes is widened up to this factor to find live ones.
const WIDENING_MAX: usize = 64;

impl Graph {
    /// Gives a live node links to its nearest ones, and them links back.
    pub fn link(&self, id: NodeId) {
        if self.entry.compare_exchange(NONE, id, Relaxed, Relaxed).is_ok() {
            return;
        }
        let point = &self.node(id).point;
        let (mut search, mut chosen) = (Search::at_entry(self, point), Vec::new());
        for layer in (0..self.layers(id)).rev() {
            if !search.descend_to(self, layer) {
                continue;
            }
            let candidates = self.candidates(&mut search, id);
            if let (0, Some(other)) = (layer, candidates.get(DISTINGUISHED_NODES)) {
                let is_blurred = self.space.blurs(point, &self.node(other.node()).point);
                self.blurred.fetch_add(usize::from(is_blurred), Relaxed);
            }
            let _changing = self.node(id).lock.lock();
            self.choose(id, layer, candidates);
            chosen.extend(self.links(id, layer).map(|other| (layer, other)));
        }
        // Only now may a search come to it: it has its way on in every layer.
        chosen.iter().rev().for_each(|(layer, other)| self.link_back(*other, *layer, id));
        self.linked.fetch_add(1, Relaxed);
        let is_higher = |entry| point.fingerprint < self.node(entry).point.fingerprint;
        _ = self.entry.try_update(Relaxed, Relaxed, |entry| is_higher(entry).then_some(id));
    }

    /// Gives an [unreachable](Self::unreachable) node a link from the nearest one that has room.
    pub fn attach(&self, id: NodeId) {
        let mut search = Search::at_entry(self, &self.node(id).point);
        search.descend_to(self, 0);
        for other in self.candidates(&mut search, id).into_iter().map(Near::node) {
            let _changing = self.node(other).lock.lock();
            if self.try_append(other, 0, id) {
                return;
            }
        }
    }

    /// Replaces a live node's links to retired ones.
    pub fn repair(&self, id: NodeId) {
        let is_retired = |other: &NodeId| !self.node(*other).is_live;
        // The links of so many lost neighbours are a poor substitute for a search.
        if 3 * self.links(id, 0).filter(is_retired).count() > self.links(id, 0).count() {
            self.link(id);
        }
        for layer in 0..self.layers(id) {
            let changing = self.node(id).lock.lock();
            let (lost, kept): (Vec<_>, Vec<_>) = self.links(id, layer).partition(is_retired);
            if lost.is_empty() {
                continue;
            }
            let beyond = lost.iter().flat_map(|lost| self.links(*lost, layer));
            let mut candidates: Vec<Near> = beyond
                .filter(|other| *other != id && !is_retired(other) && !kept.contains(other))
                .map(|other| self.near(&self.node(id).point, other))
                .collect();
            candidates.sort_unstable();
            candidates.dedup();
            candidates.truncate(self.shape.ef_construction);
            let count = kept.len() + lost.len();
            let links = self.spread(kept.clone(), &candidates, count, count.min(self.shape.m));
            self.set_links(id, layer, links.iter().copied());
            drop(changing);
            links[kept.len()..].iter().for_each(|other| self.link_back(*other, layer, id));
        }
    }

    /// The nearest other live nodes in the search's layer, in order.
    fn candidates(&self, search: &mut Search<'_>, id: NodeId) -> Vec<Near> {
        let (wanted, mut factor) = (self.shape.ef_construction, 1);
        loop {
            search.expand(self, wanted * factor, Near::FARTHEST);
            let mut found = search.nearest(wanted * factor).to_vec();
            let is_last = found.len() < wanted * factor || factor == WIDENING_MAX;
            found.retain(|near| near.node() != id && self.node(near.node()).is_live);
            if is_last || 4 * found.len() >= 3 * wanted {
                found.sort_unstable();
                return found;
            }
            factor *= 2;
        }
    }

    fn link_back(&self, from: NodeId, layer: usize, to: NodeId) {
        let _changing = self.node(from).lock.lock();
        if !self.try_append(from, layer, to) {
            self.choose(from, layer, vec![self.near(&self.node(from).point, to)]);
        }
    }

    /// Returns whether the link exists now. The caller has locked the node.
    fn try_append(&self, from: NodeId, layer: usize, to: NodeId) -> bool {
        let mut slots = self.slots(from, layer).iter();
        let slot = slots.find(|slot| [NONE, to].contains(&slot.load(Relaxed)));
        slot.map(|slot| slot.store(to, Relaxed)).is_some()
    }

    /// Chooses a locked node's links among those that it has and some candidates.
    fn choose(&self, id: NodeId, layer: usize, mut candidates: Vec<Near>) {
        let own = self.links(id, layer).filter(|other| self.node(*other).is_live);
        own.clone().for_each(|other| self.node(other).point.prefetch(2));
        candidates.extend(own.map(|other| self.near(&self.node(id).point, other)));
        candidates.sort_unstable();
        candidates.dedup();
        let room = self.slots(id, layer).len();
        let links = self.spread(Vec::with_capacity(room), &candidates, room, room / 2);
        self.set_links(id, layer, links.into_iter());
    }

    /// Adds sorted candidates to a node's links, up to `most` links. One that is nearer to a chosen
    /// node is reached through that, and is taken only to have `least` links.
    fn spread(
        &self,
        mut links: Vec<NodeId>,
        candidates: &[Near],
        most: usize,
        least: usize,
    ) -> Vec<NodeId> {
        let mut passed = Vec::with_capacity(candidates.len());
        for near in candidates {
            if links.len() >= most {
                break;
            }
            let covers = |link: &NodeId| self.near(&self.node(*link).point, near.node()) < *near;
            if links.iter().any(covers) { &mut passed } else { &mut links }.push(near.node());
        }
        links.extend(passed.into_iter().take(least.saturating_sub(links.len())));
        links
    }
}
