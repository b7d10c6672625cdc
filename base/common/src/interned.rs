//! Definitions of user-defined types, interned for the life of the process: types stay plain
//! copies, and each carries its definition with it to wherever it goes. A changed type is a new
//! definition; the old ones stay, which costs a few hundred bytes for each ALTER TYPE.

use std::cmp::Ordering;
use std::collections::HashMap;
use std::hash::{Hash, Hasher};
use std::sync::{PoisonError, RwLock};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::ids::Oid;

/// A definition that can be interned.
pub trait Definition: Serialize + DeserializeOwned + Send + Sync + 'static {
    /// The identifier of the type and of its arrays' type.
    fn oids(&self) -> (Oid, Oid);
    /// Those of other types that it defines.
    fn further_oids(&self) -> Vec<Oid> {
        Vec::new()
    }
    /// The name as SQL writes it.
    fn display_name(&self) -> &str;
    /// Feeds everything that distinguishes the definition from others.
    fn hash_all(&self, hasher: &mut Fnv);
    /// Whether nothing distinguishes them.
    fn is_same(&self, other: &Self) -> bool;
    /// Where those of this kind are.
    fn pool() -> &'static Pool<Self>;
}

/// An interned definition. Versions of one type are the same type: they compare equal.
pub struct Interned<D: 'static>(&'static Entry<D>);

struct Entry<D> {
    definition: D,
    fingerprint: u64,
}

/// All interned definitions of a kind.
pub struct Pool<D: 'static>(RwLock<Known<D>>);

struct Known<D: 'static> {
    by_fingerprint: HashMap<u64, Interned<D>>,
    /// The last of each type, by the type's oid and by that of its arrays.
    newest: HashMap<Oid, Interned<D>>,
}

impl<D> Default for Pool<D> {
    fn default() -> Self {
        Self(RwLock::new(Known { by_fingerprint: HashMap::new(), newest: HashMap::new() }))
    }
}

impl<D: Definition> Interned<D> {
    /// The definition as a type.
    pub fn intern(definition: D) -> Self {
        let mut hasher = Fnv(0xcbf2_9ce4_8422_2325);
        definition.hash_all(&mut hasher);
        let mut known = D::pool().0.write().unwrap_or_else(PoisonError::into_inner);
        let mut fingerprint = hasher.finish();
        let (oid, array_oid) = definition.oids();
        let found = loop {
            match known.by_fingerprint.get(&fingerprint) {
                Some(found) if found.0.definition.is_same(&definition) => break *found,
                // Another definition has this fingerprint.
                Some(_) => fingerprint = fingerprint.wrapping_add(1),
                None => {
                    let ty = Self(Box::leak(Box::new(Entry { definition, fingerprint })));
                    known.by_fingerprint.insert(fingerprint, ty);
                    break ty;
                }
            }
        };
        known.newest.extend(
            [oid, array_oid]
                .into_iter()
                .chain(found.definition().further_oids())
                .map(|oid| (oid, found)),
        );
        found
    }

    /// What stands for the definition in the names of functions; see [`Self::by_fingerprint`].
    pub fn fingerprint(self) -> u64 {
        self.0.fingerprint
    }

    /// The definition that has been interned under a fingerprint.
    pub fn by_fingerprint(fingerprint: u64) -> Option<Self> {
        D::pool()
            .0
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .by_fingerprint
            .get(&fingerprint)
            .copied()
    }

    /// The definition of a type that was interned last, by the type's oid or that of its arrays.
    pub fn newest(oid: Oid) -> Option<Self> {
        D::pool().0.read().unwrap_or_else(PoisonError::into_inner).newest.get(&oid).copied()
    }

    /// The definition.
    pub fn definition(self) -> &'static D {
        &self.0.definition
    }

    fn oid(self) -> Oid {
        self.0.definition.oids().0
    }
}

/// A hash that is the same on every node.
pub struct Fnv(u64);

impl Hasher for Fnv {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = (self.0 ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        }
    }
}

impl<D> Clone for Interned<D> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<D> Copy for Interned<D> {}

impl<D: Definition> PartialEq for Interned<D> {
    fn eq(&self, other: &Self) -> bool {
        self.oid() == other.oid()
    }
}

impl<D: Definition> Eq for Interned<D> {}

impl<D: Definition> PartialOrd for Interned<D> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<D: Definition> Ord for Interned<D> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.oid().cmp(&other.oid())
    }
}

impl<D: Definition> Hash for Interned<D> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.oid().hash(state);
    }
}

impl<D: Definition> std::fmt::Debug for Interned<D> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.0.definition.display_name())
    }
}

impl<D: Definition> Serialize for Interned<D> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.definition.serialize(serializer)
    }
}

impl<'de, D: Definition> Deserialize<'de> for Interned<D> {
    fn deserialize<R: Deserializer<'de>>(deserializer: R) -> Result<Self, R::Error> {
        D::deserialize(deserializer).map(Self::intern)
    }
}
