//! Implicit locks: the write intent of a new row stands for its lock, so that a load of any size
//! takes bounded memory.
//!
//! A transaction that holds very many locks takes those of its further inserts out of the table
//! once their intents are stored. While there is such a transaction, a request for a free row of a
//! relation that it writes looks for an intent, and if there is one enters the lock for it again.
//! Both happen under the mutex of the lock's shard. A request of that transaction enters nothing.
//!
//! A prepared transaction that is recovered with very many writes gets implicit locks too.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use common::ids::{RelationId, ShardId, Timestamp, TransactionId};
use parking_lot::{Mutex, RwLock, RwLockWriteGuard};
use rpc::locks::LockMode;
use storage::{Engine, StorageError};

use super::entry::{Entry, Owner};
use super::shard::{LockId, Shard};

/// The transactions that have implicit locks. Locked after a shard.
#[derive(Debug, Default)]
pub(super) struct ImplicitLocks {
    loaders: RwLock<Vec<Loader>>,
    has_any: AtomicBool,
}

#[derive(Debug)]
struct Loader {
    id: TransactionId,
    engine: Arc<Engine>,
    places: BTreeSet<(RelationId, ShardId)>,
    restored: Mutex<Vec<Restored>>,
}

/// A lock that was entered again.
#[derive(Debug)]
struct Restored {
    id: LockId,
    relation: RelationId,
    key: Box<[u8]>,
    /// When the last intent of the row was written. There may be older ones.
    written: Timestamp,
}

impl Loader {
    fn intent(&self, relation: RelationId, key: &[u8]) -> Result<Option<Timestamp>, StorageError> {
        let places = self.places.range((relation, ShardId(0))..=(relation, ShardId(u32::MAX)));
        let of_shard =
            |(_, shard): &(_, _)| self.engine.view(*shard).intent(relation, key, self.id);
        places.map(of_shard).find_map(Result::transpose).transpose()
    }
}

impl ImplicitLocks {
    /// From now on the transaction's intents in these places are locks.
    pub(super) fn add(
        &self,
        id: TransactionId,
        engine: &Arc<Engine>,
        places: BTreeSet<(RelationId, ShardId)>,
    ) {
        let mut loaders = self.loaders.write();
        self.has_any.store(true, Ordering::SeqCst);
        match loaders.iter_mut().find(|loader| loader.id == id) {
            Some(loader) => loader.places.extend(places),
            None => loaders.push(Loader {
                id,
                engine: Arc::clone(engine),
                places,
                restored: Mutex::default(),
            }),
        }
    }

    /// Enters the lock of a row into its shard if it is implicit, unless it is the `asker`'s.
    /// Returns whether it is.
    #[inline]
    pub(super) fn restore(
        &self,
        shard: &mut Shard,
        id: LockId,
        (relation, key): (RelationId, &[u8]),
        asker: Option<Owner>,
    ) -> Result<bool, StorageError> {
        if !self.has_any.load(Ordering::SeqCst) || shard.has(id) {
            return Ok(false);
        }
        for loader in self.loaders.read().iter() {
            let Some(written) = loader.intent(relation, key)? else { continue };
            let holder = Owner::Transaction(loader.id);
            if asker == Some(holder) {
                return Ok(true);
            }
            shard.insert(id, Entry::new(holder, LockMode::ForUpdate));
            loader.restored.lock().push(Restored { id, relation, key: key.into(), written });
            break;
        }
        Ok(false)
    }

    /// Returns the locks to release because the store has undone the intents above `after`. A lock
    /// stays if its row has an older intent, or cannot be read.
    pub(super) fn undo(&self, id: TransactionId, after: Timestamp) -> Vec<LockId> {
        // The exclusive guard waits for requests that have read an intent before it was undone.
        let loaders = RwLockWriteGuard::downgrade(self.loaders.write());
        let Some(loader) = loaders.iter().find(|loader| loader.id == id) else {
            return Vec::new();
        };
        let is_undone = |lock: &mut Restored| {
            lock.written > after && matches!(loader.intent(lock.relation, &lock.key), Ok(None))
        };
        loader.restored.lock().extract_if(.., is_undone).map(|lock| lock.id).collect()
    }

    /// Returns the locks to release because the transaction has ended.
    pub(super) fn end(&self, id: TransactionId) -> Vec<LockId> {
        let mut loaders = self.loaders.write();
        let ended = loaders.extract_if(.., |loader| loader.id == id);
        let ids =
            ended.flat_map(|loader| loader.restored.into_inner()).map(|lock| lock.id).collect();
        self.has_any.store(!loaders.is_empty(), Ordering::SeqCst);
        ids
    }
}
