//! A graph's links as bytes, without its points. Numbers are little-endian.
//!
//! | bytes | meaning |
//! | --- | --- |
//! | 1 | the version, 1 |
//! | 1 | `m` |
//! | 1 | 1 if the points were quantized |
//! | 4 | the number of nodes; for each of them follow: |
//! | 8 | its fingerprint, which gives the number of its layers; for each of those follow: |
//! | 1 + 4 n | the number of links, and the position of each among these nodes |

use super::{Graph, NONE, NodeId, Shape};
use crate::space::Point;

const VERSION: u8 = 1;

/// Links that [`Graph::save`] has written.
pub struct Saved<'a> {
    pub is_quantized: bool,
    /// For each node its fingerprint, and its lists of links.
    nodes: Vec<(u64, &'a [u8])>,
}

fn take_links<'a>(bytes: &mut &'a [u8]) -> Option<impl Iterator<Item = usize> + use<'a>> {
    let count = usize::from(*bytes.split_off_first()?);
    let links = bytes.split_off(..4 * count)?.as_chunks().0;
    Some(links.iter().map(|link| u32::from_le_bytes(*link) as usize))
}

impl<'a> Saved<'a> {
    /// `None` if they are incomplete, or not for a graph of this shape.
    pub fn read(bytes: &'a [u8], shape: Shape) -> Option<Self> {
        let ([version, m, quantized, count @ ..], mut rest) = bytes.split_first_chunk::<7>()?;
        if *version != VERSION || usize::from(*m) != shape.m {
            return None;
        }
        let (count, mut nodes) = (u32::from_le_bytes(*count) as usize, Vec::new());
        for _ in 0..count {
            let fingerprint = u64::from_le_bytes(rest.split_off(..8)?.try_into().ok()?);
            nodes.push((fingerprint, rest));
            for _ in 0..shape.layers(fingerprint) {
                take_links(&mut rest)?.all(|link| link < count).then_some(())?;
            }
        }
        rest.is_empty().then_some(Self { is_quantized: *quantized == 1, nodes })
    }

    /// How many of its nodes a graph has, and how many it lacks.
    pub fn overlap(&self, graph: &Graph) -> (usize, usize) {
        let known = self.nodes.iter().filter(|it| graph.by_fingerprint.contains_key(&it.0)).count();
        (known, self.nodes.len() - known)
    }
}

impl Graph {
    /// The links between its live nodes.
    pub fn save(&self) -> Vec<u8> {
        let mut positions = vec![NONE; self.nodes.len()];
        (0..).zip(self.nodes()).for_each(|(position, id)| positions[id as usize] = position);
        let mut out = vec![VERSION, self.shape.m as u8, self.space.is_quantized().into()];
        out.extend((self.len() as u32).to_le_bytes());
        for id in self.nodes() {
            out.extend(self.node(id).point.fingerprint.to_le_bytes());
            for layer in 0..self.layers(id) {
                let count = out.len();
                out.push(0);
                let links = self.links(id, layer).map(|other| positions[other as usize]);
                out.extend(links.filter(|link| *link != NONE).flat_map(u32::to_le_bytes));
                out[count] = ((out.len() - count) / 4) as u8;
            }
        }
        out
    }

    /// Gives saved links to a graph that has none. Saved nodes that it lacks become retired ones.
    /// Returns the nodes that must still be linked.
    pub fn restore(&mut self, saved: &Saved<'_>) -> Vec<NodeId> {
        let ids: Vec<_> = saved.nodes.iter().map(|node| self.add(Point::unknown(node.0))).collect();
        for (&(id, _), &(_, mut lists)) in ids.iter().zip(&saved.nodes) {
            for layer in 0..self.layers(id) {
                let links = take_links(&mut lists).into_iter().flatten();
                self.set_links(id, layer, links.map(|link| ids[link].0));
            }
        }
        self.retire(&Vec::from_iter(ids.iter().filter(|(_, is_new)| *is_new).map(|it| it.0)));
        self.nodes().filter(|id| self.links(*id, 0).next().is_none()).collect()
    }
}
