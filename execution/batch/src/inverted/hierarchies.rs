//! The positions of ltree paths and of networks. A value's descendants are one range of positions,
//! and each of its ancestors is looked up by itself.
//!
//! The position of a path has a dot after each label. That of a network is its stored form: the
//! family, the network's first address, the length of the mask, and the address.

use common::datum::Datum;
use partition::range::{KeyRange, successor};
use types::network::Inet;

use super::{POSITION_BYTES_MAX, Search};

/// The position of a path.
pub(super) fn of_path(path: &[u8]) -> Vec<u8> {
    if path.is_empty() { Vec::new() } else { [path, b"."].concat() }
}

/// The positions of all paths that match a value, or any element of an array. `None`: any may.
pub(super) fn sought_paths(search: Search, value: &Datum) -> Option<Vec<KeyRange>> {
    let position = match value {
        Datum::Bytea(text) => of_path(text),
        Datum::Array(elements) => {
            let each = elements.iter().map(|element| sought_paths(search, element));
            return Some(each.collect::<Option<Vec<_>>>()?.concat());
        }
        _ => return None,
    };
    Some(match search {
        Search::Within => vec![KeyRange::prefix(&position)],
        Search::Contains => (0..=position.len().min(POSITION_BYTES_MAX))
            .filter(|end| [0, POSITION_BYTES_MAX].contains(end) || position[end - 1] == b'.')
            .map(|end| KeyRange::point(&position[..end]))
            .collect(),
        Search::Matches => vec![of_query(&position)?],
        _ => vec![KeyRange::point(&position)],
    })
}

/// The paths that begin with the leading plain labels of an lquery, and with a `prefix*` after
/// these. Each step of the query ends with a dot.
fn of_query(query: &[u8]) -> Option<KeyRange> {
    let Some(special) = query.iter().position(|byte| b"*!|{%@".contains(byte)) else {
        return Some(KeyRange::point(query));
    };
    let end = match query[special..].starts_with(b"*.") {
        true => special,
        false => query[..special].iter().rposition(|byte| *byte == b'.')? + 1,
    };
    (end > 0).then(|| KeyRange::prefix(&query[..end]))
}

/// The positions of all networks that match.
pub(super) fn sought_networks(search: Search, value: &Datum) -> Option<Vec<KeyRange>> {
    let Datum::Bytea(bytes) = value else { return None };
    let network = Inet::from_bytes(bytes)?;
    let without_address = |network: Inet| {
        let mut position = network.to_bytes();
        position.truncate(position.len() - usize::from(network.width() / 8));
        position
    };
    let last = Inet { mask: network.width(), ..network.broadcast() };
    let within =
        KeyRange { lo: without_address(network).into(), hi: successor(&without_address(last)) };
    let around =
        (0..=network.mask).map(|mask| KeyRange::prefix(&without_address(Inet { mask, ..network })));
    Some(match search {
        Search::Within => vec![within],
        Search::Contains => around.collect(),
        Search::Overlaps => around.chain([within]).collect(),
        _ => vec![KeyRange::point(bytes)],
    })
}
