//! Domains: names for the values of another type.

use std::hash::Hash;
use std::sync::LazyLock;

use serde::{Deserialize, Serialize};

use crate::collations::Collation;
use crate::composites::version_of;
use crate::ids::Oid;
use crate::interned::{Definition, Fnv, Interned, Pool};
use crate::types::{Scalar, SqlType};

/// A definition.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct AliasDefinition {
    pub oid: Oid,
    pub array_oid: Oid,
    pub name: String,
    /// The name as SQL writes it: quoted and qualified where that is needed.
    pub display_name: String,
    /// The values are arrays.
    pub of_arrays: bool,
    /// The type that is reported to clients: for a domain, its base type. The stored name is part
    /// of the catalog's format.
    #[serde(rename = "told")]
    pub reported_oid: Oid,
    /// The collation of its texts, if it is not the database's.
    #[serde(default)]
    pub collation: Option<Collation>,
    /// The modifier that is reported to clients.
    #[serde(default)]
    pub typmod: Option<i32>,
}

/// An interned definition.
pub type TypeAlias = Interned<AliasDefinition>;

/// `refcursor`, the name of a cursor. Its values are text, but routines can be overloaded on it,
/// and clients see its own oid.
pub static REFCURSOR: LazyLock<SqlType> = LazyLock::new(|| {
    let alias = TypeAlias::intern(AliasDefinition {
        oid: Oid(1790),
        array_oid: Oid(2201),
        name: "refcursor".to_owned(),
        display_name: "refcursor".to_owned(),
        of_arrays: false,
        reported_oid: Oid(1790),
        collation: None,
        typmod: None,
    });
    SqlType { alias: Some(alias), ..Scalar::Text.into() }
});

impl Definition for AliasDefinition {
    fn oids(&self) -> (Oid, Oid) {
        (self.oid, self.array_oid)
    }

    fn display_name(&self) -> &str {
        &self.display_name
    }

    fn hash_all(&self, hasher: &mut Fnv) {
        (
            self.oid,
            self.array_oid,
            &self.name,
            &self.display_name,
            self.of_arrays,
            self.reported_oid,
            self.collation,
            self.typmod,
        )
            .hash(hasher);
    }

    fn is_same(&self, other: &Self) -> bool {
        self == other
    }

    fn pool() -> &'static Pool<Self> {
        static POOL: LazyLock<Pool<AliasDefinition>> = LazyLock::new(Pool::default);
        &POOL
    }
}

/// A domain over arrays, as the type of an array's elements: the one way to have arrays in an
/// array.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct InnerArrays {
    pub domain: TypeAlias,
    /// The type of the arrays, without an alias.
    pub base: SqlType,
}

impl Definition for InnerArrays {
    fn oids(&self) -> (Oid, Oid) {
        self.domain.definition().oids()
    }

    fn display_name(&self) -> &str {
        &self.domain.definition().display_name
    }

    fn hash_all(&self, hasher: &mut Fnv) {
        (self.domain.fingerprint(), self.base, version_of(self.base)).hash(hasher);
    }

    fn is_same(&self, other: &Self) -> bool {
        (self.domain.fingerprint(), self.base, version_of(self.base))
            == (other.domain.fingerprint(), other.base, version_of(other.base))
    }

    fn pool() -> &'static Pool<Self> {
        static POOL: LazyLock<Pool<InnerArrays>> = LazyLock::new(Pool::default);
        &POOL
    }
}
