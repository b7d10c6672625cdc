//! Types that CREATE TYPE … AS ENUM makes.
//!
//! A value of an enum is a number whose order is the labels' order, so that it compares, sorts and
//! is a key as any bigint is. The definition gives the label of a number.

use std::hash::Hash;
use std::sync::LazyLock;

use serde::{Deserialize, Serialize};

use crate::ids::Oid;
use crate::interned::{Definition, Fnv, Interned, Pool};

/// How far apart labels are that nothing comes between: so often can one be put before another.
pub const LABEL_DISTANCE: i64 = 1 << 32;

/// One label.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct EnumLabel {
    /// The identifier in pg_enum.
    pub oid: Oid,
    /// The value that stands for it.
    pub value: i64,
    pub name: String,
}

/// A definition.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct EnumDefinition {
    pub oid: Oid,
    pub array_oid: Oid,
    pub name: String,
    /// The name as SQL writes it: quoted and qualified where that is needed.
    pub display_name: String,
    /// In the order of their values.
    pub labels: Vec<EnumLabel>,
}

impl EnumDefinition {
    /// The label of a value.
    pub fn label(&self, value: i64) -> Option<&EnumLabel> {
        self.labels
            .binary_search_by_key(&value, |label| label.value)
            .ok()
            .map(|at| &self.labels[at])
    }

    /// The label of a name; [`Oid::reference`] names one too, as definitions do.
    pub fn label_named(&self, name: &str) -> Option<&EnumLabel> {
        match Oid::of_reference(name) {
            Some(oid) => self.labels.iter().find(|label| label.oid == oid),
            None => self.labels.iter().find(|label| label.name == name),
        }
    }
}

/// An interned definition.
pub type EnumType = Interned<EnumDefinition>;

impl Definition for EnumDefinition {
    fn oids(&self) -> (Oid, Oid) {
        (self.oid, self.array_oid)
    }

    fn display_name(&self) -> &str {
        &self.display_name
    }

    fn hash_all(&self, hasher: &mut Fnv) {
        self.hash(hasher);
    }

    fn is_same(&self, other: &Self) -> bool {
        self == other
    }

    fn pool() -> &'static Pool<Self> {
        static POOL: LazyLock<Pool<EnumDefinition>> = LazyLock::new(Pool::default);
        &POOL
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mood(labels: &[&str]) -> EnumDefinition {
        let labels = labels.iter().zip(1..).map(|(name, at)| EnumLabel {
            oid: Oid(100),
            value: at * LABEL_DISTANCE,
            name: (*name).into(),
        });
        EnumDefinition {
            oid: Oid(1),
            array_oid: Oid(2),
            name: "mood".into(),
            display_name: "mood".into(),
            labels: labels.collect(),
        }
    }

    #[test]
    fn versions_are_one_type_with_definitions_of_their_own() {
        let (old, new) = (EnumType::intern(mood(&["sad"])), EnumType::intern(mood(&["sad", "ok"])));
        assert_eq!(old, new);
        assert_ne!(old.fingerprint(), new.fingerprint());
        assert_eq!(
            EnumType::by_fingerprint(new.fingerprint()).unwrap().definition().labels.len(),
            2
        );
        assert_eq!(new.definition().label(2 * LABEL_DISTANCE).unwrap().name, "ok");
        assert_eq!(EnumType::intern(mood(&["sad"])).fingerprint(), old.fingerprint());
    }
}
