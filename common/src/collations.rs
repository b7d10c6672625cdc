//! Collations: which order texts have, and which texts are equal.
//!
//! The database's own order, and that of `C` and its like, is by code points, which is how values
//! compare everywhere else. A collation with a locale sorts by that locale's rules;
//! `types::text::collation` knows these.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::LazyLock;

use serde::{Deserialize, Serialize};

use crate::ids::Oid;
use crate::interned::{Definition, Fnv, Interned, Pool};

/// The oid of the first locale's collation in [`built_in`]; the others follow.
const FIRST_LOCALE_OID: u32 = 12342;
/// `pg_catalog`, where the collations are that the server is born with.
const PG_CATALOG: Oid = Oid(11);

/// A definition.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct CollationDefinition {
    pub oid: Oid,
    pub schema: Oid,
    pub name: String,
    /// The language tag by whose rules texts are sorted; `None` for the order of code points.
    pub locale: Option<String>,
    /// Whether only texts of the same bytes are equal.
    pub is_deterministic: bool,
    /// Whether only `A` to `Z` are letters, as in `C`.
    #[serde(default)]
    pub is_ascii: bool,
}

impl CollationDefinition {
    /// Whether the comparison of texts for equality is one of bytes.
    pub fn compares_bytes(&self) -> bool {
        self.locale.is_none() || self.is_deterministic
    }
}

/// An interned definition.
pub type Collation = Interned<CollationDefinition>;

impl Definition for CollationDefinition {
    fn oids(&self) -> (Oid, Oid) {
        (self.oid, self.oid)
    }

    fn display_name(&self) -> &str {
        &self.name
    }

    fn hash_all(&self, hasher: &mut Fnv) {
        self.hash(hasher);
    }

    fn is_same(&self, other: &Self) -> bool {
        self == other
    }

    fn pool() -> &'static Pool<Self> {
        static POOL: LazyLock<Pool<CollationDefinition>> = LazyLock::new(Pool::default);
        &POOL
    }
}

struct BuiltIn {
    all: Vec<Collation>,
    by_name: HashMap<&'static str, Collation>,
}

static BUILT_IN: LazyLock<BuiltIn> = LazyLock::new(|| {
    let by_bytes =
        [(100, "default"), (950, "C"), (951, "POSIX"), (12340, "ucs_basic"), (12341, "C.utf8")];
    let by_bytes = by_bytes.into_iter().map(|(oid, name)| (oid, name.to_owned(), None));
    let locales = include_str!("collations/icu_locales.txt").split_whitespace();
    let by_rules = (FIRST_LOCALE_OID..)
        .zip(locales)
        .map(|(oid, tag)| (oid, format!("{tag}-x-icu"), Some(tag.to_owned())));
    let define = |(oid, name, locale): (u32, String, _)| {
        let is_ascii = matches!(name.as_str(), "C" | "POSIX" | "ucs_basic");
        Collation::intern(CollationDefinition {
            oid: Oid(oid),
            schema: PG_CATALOG,
            name,
            locale,
            is_deterministic: true,
            is_ascii,
        })
    };
    let all: Vec<Collation> = by_bytes.chain(by_rules).map(define).collect();
    let by_name =
        all.iter().map(|collation| (collation.definition().name.as_str(), *collation)).collect();
    BuiltIn { all, by_name }
});

/// The collations that the server is born with, by oid.
pub fn built_in() -> &'static [Collation] {
    &BUILT_IN.all
}

/// One of them by name.
pub fn built_in_named(name: &str) -> Option<Collation> {
    BUILT_IN.by_name.get(name).copied()
}

/// The collation that the type name has.
pub fn of_names() -> Collation {
    static C: LazyLock<Collation> = LazyLock::new(|| BUILT_IN.all[1]);
    *C
}

/// A citext as it is compared, and as keys store it.
pub fn folded(text: &str) -> String {
    if text.is_ascii() {
        text.to_ascii_lowercase()
    } else {
        text.chars().map(|c| c.to_lowercase().next().unwrap_or(c)).collect()
    }
}
