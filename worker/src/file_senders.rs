//! Lets one sender at a time write the pieces of [table files](storage::ingestion) for a relation
//! in a shard, since the first piece of a file discards those of any other there.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use common::ids::{RelationId, ShardId};
use tokio::sync::{Mutex, OwnedMutexGuard};

/// A relation in a shard.
pub(crate) type Place = (ShardId, RelationId);

/// The right to write and to judge the pieces of one place. Each job that changes them, or relies
/// on a look at them, keeps a clone until it is applied: its sender may be cancelled meanwhile.
pub(crate) type SenderTurn = Arc<OwnedMutexGuard<()>>;

/// The places whose turn is held or awaited.
#[derive(Debug, Default)]
pub(crate) struct FileSenders(parking_lot::Mutex<BTreeMap<Place, Weak<Mutex<()>>>>);

impl FileSenders {
    pub(crate) async fn turn(&self, place: Place) -> SenderTurn {
        Arc::new(self.mutex(place).lock_owned().await)
    }

    pub(crate) fn try_turn(&self, place: Place) -> Option<SenderTurn> {
        self.mutex(place).try_lock_owned().ok().map(Arc::new)
    }

    fn mutex(&self, place: Place) -> Arc<Mutex<()>> {
        let mut places = self.0.lock();
        places.retain(|_, mutex| mutex.strong_count() > 0);
        let mutex = places.get(&place).and_then(Weak::upgrade).unwrap_or_default();
        places.insert(place, Arc::downgrade(&mutex));
        mutex
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_turn_holds_up_only_its_own_place_and_lasts_as_long_as_a_clone() {
        let senders = FileSenders::default();
        let place = |shard, relation| (ShardId(shard), RelationId(relation));
        let turn = senders.try_turn(place(0, 1)).unwrap();
        assert!(senders.try_turn(place(0, 2)).is_some() && senders.try_turn(place(1, 1)).is_some());
        let of_job = Arc::clone(&turn);
        drop(turn);
        assert!(senders.try_turn(place(0, 1)).is_none());
        drop(of_job);
        assert!(senders.try_turn(place(0, 1)).is_some());
        assert_eq!(senders.0.lock().len(), 1);
    }
}
