//! Searches the graphs of several partitions as if they were one.
//!
//! A narrow search of each graph shows how far the nearest nodes of all are. Then each goes on
//! only up to that bound. The search is widened for the nodes that have no wanted row.

use std::sync::Arc;

use parking_lot::RwLock;
use vectors::graph::{Near, Search};

use super::ranking::{Halt, Ranking};
use super::{NearestReader, Part};
use crate::vector::contents::Contents;

/// Of the narrow search.
pub(super) const FIRST_WIDTH_MIN: usize = 4;
/// The width grows by so much for each near node without a wanted row.
const WIDTH_PER_MISS: usize = 3;
/// Estimates can swap close rows, so one more row is read for so much of the width.
const WIDTH_PER_SURPLUS: usize = 16;

type Searched<'a> = (Part<'a>, Arc<RwLock<Contents>>);

/// Adds the rows of the nearest nodes. Returns whether they are enough.
pub(super) fn rank(
    reader: &NearestReader,
    graphs: &[Searched<'_>],
    ranking: &mut Ranking<'_>,
) -> Result<bool, Halt> {
    let (mut points, mut searches) = ([None, None], Vec::with_capacity(graphs.len()));
    for (_, contents) in graphs {
        let space = *contents.read().graph.space();
        let point = &mut points[usize::from(space.is_quantized())];
        *point = point.take().or_else(|| space.point(&reader.nearest.target));
    }
    for (_, contents) in graphs {
        let graph = &contents.read().graph;
        let Some(point) = &points[usize::from(graph.space().is_quantized())] else {
            return Ok(false);
        };
        searches.push(Search::new(graph, point));
    }
    let asked = (reader.nearest.width as usize).max(ranking.limit);
    let wanted = ranking.limit + 1 + asked.min(4 * ranking.limit) / WIDTH_PER_SURPLUS;
    let (mut width, mut keys) = (asked, Vec::new());
    while width <= (reader.nearest.width_max as usize).max(4 * asked) {
        reader.allow(width)?;
        let nodes = nearest(graphs, &mut searches, width, width.max(wanted));
        let (mut found, mut misses) = (0, 0);
        // Equally near rows are ranked by their keys, so each of their nodes may have the first.
        for ties in nodes.chunk_by(|a, b| a.0.is_tied_with(b.0)) {
            let Some(lacking @ 1..) = wanted.checked_sub(found) else { break };
            for (near, at) in ties {
                let ((part, contents), enough) = (&graphs[*at], found + lacking);
                let contents = contents.read();
                let own = contents.keys(near.node(), ranking.at).filter(|key| part.has(key));
                keys.extend(own.take(width.max(wanted)).cloned());
                drop(contents);
                misses += usize::from(keys.is_empty());
                for key in keys.drain(..) {
                    found += usize::from(found < enough && ranking.add_key(part, key)?);
                }
            }
        }
        let (is_full, needed) = (found >= ranking.limit, asked + WIDTH_PER_MISS * misses);
        if nodes.len() < width || is_full && width >= needed {
            return Ok(is_full);
        }
        width = if is_full { needed } else { needed.max(2 * width) };
    }
    Ok(false)
}

/// Searches with a width, and returns the `count` nearest nodes in order, each with its graph.
fn nearest(
    graphs: &[Searched<'_>],
    searches: &mut [Search<'_>],
    width: usize,
    count: usize,
) -> Vec<(Near, usize)> {
    let mut expand = |width: usize, bound: Near| {
        let mut all = Vec::new();
        for (at, (search, (_, contents))) in searches.iter_mut().zip(graphs).enumerate() {
            search.expand(&contents.read().graph, width, bound);
            let near = search.nearest(count).iter().filter(|near| **near <= bound);
            all.extend(near.map(|near| (*near, at)));
        }
        if all.len() > count {
            all.select_nth_unstable(count);
            all.truncate(count);
        }
        all.sort_unstable();
        all
    };
    let mut bound = Near::FARTHEST;
    if graphs.len() > 1 {
        // Measured to give about the recall that one graph of all rows has.
        let first = FIRST_WIDTH_MIN.max((2 * width * width / (graphs.len() + 1)).isqrt());
        bound = expand(first, bound).get(count - 1).map_or(bound, |last| last.0);
    }
    expand(width, bound)
}
