//! Directed graphs with typed edges, and the search for a short cycle of given edge kinds.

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
type SearchState = usize;

impl Graph {
    pub(crate) fn new(nodes: usize) -> Self {
        Self { edges: vec![Vec::new(); nodes] }
    }

    pub(crate) fn add(&mut self, from: usize, to: usize, edge: Edge) {
        if from != to && !self.edges[from].contains(&(to, edge)) {
            self.edges[from].push((to, edge));
        }
    }

    fn next(
        &self,
        state: SearchState,
        kinds: Kinds,
    ) -> impl Iterator<Item = (SearchState, Edge)> + '_ {
        let edges = self.edges[state / 2]
            .iter()
            .filter(move |(_, edge)| kinds.takes(*edge, state % 2 == 1));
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
        let states = (0..components.len()).filter(|state| components[*state] == smallest);
        // A component may be large; a few of its states are enough to find a readable cycle.
        const TRIED: usize = 200;
        states
            .take(TRIED)
            .filter_map(|state| self.shortest(state, kinds, &components))
            .min_by_key(Vec::len)
    }

    /// The shortest path from a state back to itself.
    fn shortest(
        &self,
        start: SearchState,
        kinds: Kinds,
        components: &[usize],
    ) -> Option<Vec<(usize, Edge, usize)>> {
        let mut came_from: Vec<Option<(SearchState, Edge)>> = vec![None; components.len()];
        let mut queue = VecDeque::from([start]);
        while let Some(state) = queue.pop_front() {
            for (next, edge) in
                self.next(state, kinds).filter(|(next, _)| components[*next] == components[start])
            {
                if came_from[next].is_none() {
                    came_from[next] = Some((state, edge));
                    queue.push_back(next);
                }
            }
        }
        let mut path = Vec::new();
        let mut at = start;
        loop {
            let (from, edge) = came_from[at]?;
            path.push((from / 2, edge, at / 2));
            at = from;
            if at == start {
                path.reverse();
                return Some(path);
            }
        }
    }

    /// The strongly connected component of each state (Tarjan, without recursion).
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
            while let Some((state, edges)) = work.last_mut() {
                let state = *state;
                if let Some((next, _)) = edges.next() {
                    if index[next] == UNSEEN {
                        (index[next], low[next]) = (next_index, next_index);
                        next_index += 1;
                        stack.push(next);
                        work.push((next, self.next(next, kinds)));
                    } else if component[next] == UNSEEN {
                        low[state] = low[state].min(index[next]);
                    }
                    continue;
                }
                work.pop();
                if let Some((parent, _)) = work.last() {
                    low[*parent] = low[*parent].min(low[state]);
                }
                if low[state] == index[state] {
                    while let Some(member) = stack.pop() {
                        component[member] = next_component;
                        if member == state {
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
