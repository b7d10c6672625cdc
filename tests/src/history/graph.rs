//! Directed graphs whose edges have kinds: is there a cycle of certain kinds, and which is a short
//! one?

use std::collections::VecDeque;

/// Why one transaction comes before another.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Edge {
    WriteWrite,
    WriteRead,
    ReadWrite,
    RealTime,
}

/// Which edges a cycle may have.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Kinds {
    pub(crate) write_read: bool,
    pub(crate) real_time: bool,
    pub(crate) read_write: ReadWrites,
}

/// How many rw edges a cycle may have.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ReadWrites {
    None,
    /// Any number, but no two that follow one another.
    Apart,
    Any,
}

impl Kinds {
    fn takes(self, edge: Edge, after_read_write: bool) -> bool {
        match edge {
            Edge::WriteWrite => true,
            Edge::WriteRead => self.write_read,
            Edge::RealTime => self.real_time,
            Edge::ReadWrite => match self.read_write {
                ReadWrites::None => false,
                ReadWrites::Apart => !after_read_write,
                ReadWrites::Any => true,
            },
        }
    }
}

/// Nodes are numbers from 0.
#[derive(Clone, Debug, Default)]
pub(crate) struct Graph {
    edges: Vec<Vec<(usize, Edge)>>,
}

/// A node, and whether an rw edge led there: what may follow depends on it.
type Place = usize;

impl Graph {
    pub(crate) fn new(nodes: usize) -> Self {
        Self { edges: vec![Vec::new(); nodes] }
    }

    pub(crate) fn add(&mut self, from: usize, to: usize, edge: Edge) {
        if from != to && !self.edges[from].contains(&(to, edge)) {
            self.edges[from].push((to, edge));
        }
    }

    fn next(&self, place: Place, kinds: Kinds) -> impl Iterator<Item = (Place, Edge)> + '_ {
        let edges = self.edges[place / 2]
            .iter()
            .filter(move |(_, edge)| kinds.takes(*edge, place % 2 == 1));
        edges.map(|(to, edge)| (to * 2 + usize::from(*edge == Edge::ReadWrite), *edge))
    }

    /// A short cycle of these kinds, as edges from node to node; `None`: there is none.
    pub(crate) fn cycle(&self, kinds: Kinds) -> Option<Vec<(usize, Edge, usize)>> {
        let components = self.components(kinds);
        let mut sizes = vec![0_usize; self.edges.len() * 2];
        components.iter().for_each(|component| sizes[*component] += 1);
        let smallest = sizes
            .iter()
            .enumerate()
            .filter(|(_, size)| **size > 1)
            .min_by_key(|(_, size)| **size)?
            .0;
        let places = (0..components.len()).filter(|place| components[*place] == smallest);
        // A component may be large; a few of its places are enough to find a cycle that can be
        // read.
        const TRIED: usize = 200;
        places
            .take(TRIED)
            .filter_map(|place| self.shortest(place, kinds, &components))
            .min_by_key(Vec::len)
    }

    /// The shortest way from a place back to it.
    fn shortest(
        &self,
        start: Place,
        kinds: Kinds,
        components: &[usize],
    ) -> Option<Vec<(usize, Edge, usize)>> {
        let mut came_from: Vec<Option<(Place, Edge)>> = vec![None; components.len()];
        let mut queue = VecDeque::from([start]);
        while let Some(place) = queue.pop_front() {
            for (next, edge) in
                self.next(place, kinds).filter(|(next, _)| components[*next] == components[start])
            {
                if came_from[next].is_none() {
                    came_from[next] = Some((place, edge));
                    queue.push_back(next);
                }
            }
        }
        let mut way = Vec::new();
        let mut at = start;
        loop {
            let (from, edge) = came_from[at]?;
            way.push((from / 2, edge, at / 2));
            at = from;
            if at == start {
                way.reverse();
                return Some(way);
            }
        }
    }

    /// The strongly connected component of each place (Tarjan, without recursion).
    fn components(&self, kinds: Kinds) -> Vec<usize> {
        const UNSEEN: usize = usize::MAX;
        let count = self.edges.len() * 2;
        let (mut index, mut low, mut component) =
            (vec![UNSEEN; count], vec![0; count], vec![UNSEEN; count]);
        let (mut stack, mut next_index, mut next_component) = (Vec::new(), 0, 0);
        for root in 0..count {
            if index[root] != UNSEEN {
                continue;
            }
            let mut work = vec![(root, self.next(root, kinds))];
            (index[root], low[root]) = (next_index, next_index);
            next_index += 1;
            stack.push(root);
            while let Some((place, edges)) = work.last_mut() {
                let place = *place;
                if let Some((next, _)) = edges.next() {
                    if index[next] == UNSEEN {
                        (index[next], low[next]) = (next_index, next_index);
                        next_index += 1;
                        stack.push(next);
                        work.push((next, self.next(next, kinds)));
                    } else if component[next] == UNSEEN {
                        low[place] = low[place].min(index[next]);
                    }
                    continue;
                }
                work.pop();
                if let Some((parent, _)) = work.last() {
                    low[*parent] = low[*parent].min(low[place]);
                }
                if low[place] == index[place] {
                    while let Some(member) = stack.pop() {
                        component[member] = next_component;
                        if member == place {
                            break;
                        }
                    }
                    next_component += 1;
                }
            }
        }
        component
    }
}
