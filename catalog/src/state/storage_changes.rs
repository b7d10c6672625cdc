//! What old snapshots read of a table that has got another key space.
//!
//! The new key space lacks the row versions from before it was filled, so an older snapshot would
//! find it empty. Whichever statement has replaced the storage, the new map therefore says from
//! which snapshot on it is complete. Older ones read the previous key space ([`Origin`]) if its
//! rows have the same columns, and otherwise fail with 40001.

use std::sync::Arc;

use crate::objects::{Origin, PartitionMap, Table};
use crate::state::contents::Contents;

/// The earlier key spaces of a table that old snapshots can read.
const ORIGINS_MAX: usize = 3;

/// Marks the maps of the tables whose key spaces differ between two states.
pub(super) fn note_replaced(old: &Contents, next: &mut Contents) {
    let replaced: Vec<(Arc<Table>, Arc<Table>)> = (next.tables.differences(&old.tables))
        .filter_map(|changed| changed.old.zip(changed.new))
        .filter(|(before, now)| before.storage != now.storage && !now.is_mirror())
        // No other transaction has a snapshot of a key space that was never committed.
        .filter(|(before, _)| !old.pending.contains_key(&before.storage))
        .map(|(before, now)| (Arc::clone(before), Arc::clone(now)))
        .collect();
    for (before, now) in replaced {
        // A mirror has been complete for a while, and brings its own origin.
        let of_mirror = next.maps.get(&now.storage).and_then(|map| map.origin.clone());
        let origin = of_mirror.or_else(|| origin(old, next, &before, &now));
        let made_at = next.made_at;
        let complete_from = origin.as_ref().map_or(made_at, |origin| origin.complete_from);
        next.maps.edit(&now.storage, |map| {
            (map.origin, map.complete_from, map.raised_at) = (origin, complete_from, made_at);
            shorten(map, ORIGINS_MAX);
        });
        let indexes: Vec<_> = next.indexes_of(&now).map(|index| index.storage).collect();
        for index in indexes {
            next.maps.edit(&index, |map| map.complete_from = complete_from);
        }
    }
}

/// The previous key space, if its rows can be read by the table's new definition.
fn origin(old: &Contents, next: &Contents, before: &Table, now: &Table) -> Option<Arc<Origin>> {
    let is_temporary = next.schemas.get(&now.schema).is_some_and(|schema| schema.owner.is_some());
    let mut map = PartitionMap::clone(old.maps.get(&before.storage)?);
    // The same commit may have raised the epochs, as for an index, before it dropped the key space.
    let last = next.dropped.get(&before.storage).and_then(|dropped| dropped.epoch);
    while map.partitions.iter().map(|it| it.epoch).max().is_some_and(|own| Some(own) < last) {
        map.raise_epochs();
    }
    (before.columns == now.columns && !is_temporary).then(|| {
        Arc::new(Origin {
            complete_from: next.made_at,
            partitioning: before.partitioning.clone(),
            map,
        })
    })
}

/// Keeps only the last `count` origins of a map.
fn shorten(map: &mut PartitionMap, count: usize) {
    let Some(origin) = &mut map.origin else { return };
    map.complete_from = origin.complete_from;
    match count.checked_sub(1) {
        Some(count) => shorten(&mut Arc::make_mut(origin).map, count),
        None => map.origin = None,
    }
}
