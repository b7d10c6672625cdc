//! The objects of one kind, as a persistent map with a secondary index.
//!
//! A copy costs a pointer, a change costs a path through the tree, and copies share everything
//! else. Two related collections are compared in time proportional to their difference.

use std::any::Any;
use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use imbl::OrdMap;
use imbl::ordmap::DiffItem;

use crate::state::terms::{Indexed, Term};

/// What objects are stored under. The default is the smallest key.
pub(crate) trait Key: Ord + Clone + Default {}

impl<K: Ord + Clone + Default> Key for K {}

/// Objects by key, and by the terms that they give.
pub(crate) struct Collection<K, T> {
    slots: OrdMap<K, Slot>,
    by_term: OrdMap<(Term, K), ()>,
    /// Each slot holds an `Arc<T>`.
    kind: PhantomData<fn() -> T>,
}

/// An object as it was inserted. Equality is identity: comparing values would cost time, and miss a
/// new version of a user-defined type.
///
/// The object's type is erased, so that the map is compiled once for each type of key, and not for
/// each of the forty kinds of object.
#[derive(Clone)]
struct Slot(Arc<Inserted<dyn Any + Send + Sync>>);

struct Inserted<O: ?Sized> {
    stamp: u64,
    terms: Box<[Term]>,
    object: O,
}

impl Slot {
    fn object<T: 'static>(&self) -> &Arc<T> {
        self.0.object.downcast_ref().expect("a collection holds objects of one kind")
    }
}

/// An object that differs between two collections.
pub(crate) struct Difference<'a, K, T> {
    pub(crate) key: &'a K,
    pub(crate) old: Option<&'a Arc<T>>,
    pub(crate) new: Option<&'a Arc<T>>,
}

impl<'a, K, T> Difference<'a, K, T> {
    /// The old and the new object, as far as they exist.
    pub(crate) fn both(self) -> impl Iterator<Item = &'a Arc<T>> {
        self.old.into_iter().chain(self.new)
    }
}

/// A number above 0 that this process gives out once.
pub(crate) fn new_stamp() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

impl<K: Key, T: 'static> Collection<K, T> {
    pub(crate) fn get(&self, key: &K) -> Option<&Arc<T>> {
        self.slots.get(key).map(Slot::object)
    }

    pub(crate) fn contains_key(&self, key: &K) -> bool {
        self.slots.contains_key(key)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    /// What identifies the present definition of an object within this process; 0 when there is
    /// none.
    pub(crate) fn stamp(&self, key: &K) -> u64 {
        self.slots.get(key).map_or(0, |slot| slot.0.stamp)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&K, &Arc<T>)> {
        self.slots.iter().map(|(key, slot)| (key, slot.object()))
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &Arc<T>> {
        self.slots.values().map(Slot::object)
    }

    /// The keys of the objects that give a term, in order.
    pub(crate) fn keys_of(&self, term: Term) -> impl DoubleEndedIterator<Item = &K> {
        self.by_term
            .range((term, K::default())..(term.successor(), K::default()))
            .map(|((_, key), ())| key)
    }

    /// The objects that give a term, by key.
    pub(crate) fn find(&self, term: Term) -> impl DoubleEndedIterator<Item = &Arc<T>> {
        self.keys_of(term).filter_map(|key| self.get(key))
    }

    /// Whether any object gives a term.
    pub(crate) fn has(&self, term: Term) -> bool {
        self.keys_of(term).next().is_some()
    }

    /// What was inserted or removed on the way from `old` to this collection, by key.
    pub(crate) fn differences<'a>(
        &'a self,
        old: &'a Self,
    ) -> impl Iterator<Item = Difference<'a, K, T>> {
        old.slots.diff(&self.slots).map(|item| match item {
            DiffItem::Add(key, new) => Difference { key, old: None, new: Some(new.object()) },
            DiffItem::Update { old: (_, old), new: (key, new) } => {
                Difference { key, old: Some(old.object()), new: Some(new.object()) }
            }
            DiffItem::Remove(key, old) => Difference { key, old: Some(old.object()), new: None },
        })
    }

    /// The keys of these differences.
    pub(crate) fn changed_keys<'a>(&'a self, old: &'a Self) -> impl Iterator<Item = &'a K> {
        self.differences(old).map(|difference| difference.key)
    }

    pub(crate) fn differs_from(&self, old: &Self) -> bool {
        self.differences(old).next().is_some()
    }

    pub(crate) fn remove(&mut self, key: &K) -> Option<Arc<T>> {
        self.replace(key, None)
    }

    /// Removes the objects that give a term, and returns them.
    pub(crate) fn remove_all(&mut self, term: Term) -> Vec<Arc<T>> {
        let keys: Vec<K> = self.keys_of(term).cloned().collect();
        keys.iter().filter_map(|key| self.remove(key)).collect()
    }

    /// Takes over what `source` has under each of the keys, or nothing where `is_kept` refuses it.
    pub(crate) fn copy_from<'a>(
        &mut self,
        source: &Self,
        keys: impl IntoIterator<Item = &'a K>,
        is_kept: impl Fn(&T) -> bool,
    ) where
        K: 'a,
    {
        for key in keys {
            self.replace(
                key,
                source.slots.get(key).filter(|slot| is_kept(slot.object::<T>())).cloned(),
            );
        }
    }

    fn replace(&mut self, key: &K, new: Option<Slot>) -> Option<Arc<T>> {
        let old = self.slots.get(key).cloned();
        if old != new {
            let old_terms = old.as_ref().map_or(&[][..], |slot| &slot.0.terms);
            let new_terms = new.as_ref().map_or(&[][..], |slot| &slot.0.terms);
            for term in old_terms.iter().filter(|term| new_terms.binary_search(term).is_err()) {
                self.by_term.remove(&(*term, key.clone()));
            }
            for term in new_terms.iter().filter(|term| old_terms.binary_search(term).is_err()) {
                self.by_term.insert((*term, key.clone()), ());
            }
            match new {
                Some(slot) => self.slots.insert(key.clone(), slot),
                None => self.slots.remove(key),
            };
        }
        old.map(|slot| Arc::clone(slot.object()))
    }
}

impl<K: Key, T: Indexed> Collection<K, T> {
    /// Inserts or replaces an object, and returns the previous one.
    pub(crate) fn insert(&mut self, key: K, object: T) -> Option<Arc<T>> {
        let mut terms = object.terms();
        terms.sort_unstable();
        terms.dedup();
        self.replace(
            &key,
            Some(Slot(Arc::new(Inserted {
                object: Arc::new(object),
                stamp: new_stamp(),
                terms: terms.into(),
            }))),
        )
    }

    /// Replaces an object, if it exists, with an edited copy.
    pub(crate) fn edit(&mut self, key: &K, edit: impl FnOnce(&mut T))
    where
        T: Clone,
    {
        if let Some(mut object) = self.get(key).map(|object| T::clone(object)) {
            edit(&mut object);
            self.insert(key.clone(), object);
        }
    }
}

impl<K, T> Default for Collection<K, T> {
    fn default() -> Self {
        Self { slots: OrdMap::new(), by_term: OrdMap::new(), kind: PhantomData }
    }
}

impl<K, T> Clone for Collection<K, T> {
    fn clone(&self) -> Self {
        Self { slots: self.slots.clone(), by_term: self.by_term.clone(), kind: PhantomData }
    }
}

impl<K: Key + std::fmt::Debug, T: std::fmt::Debug + 'static> std::fmt::Debug for Collection<K, T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

impl PartialEq for Slot {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}
