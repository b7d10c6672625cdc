//! The extensions that are compiled in. Creating one in a database makes its names visible there.
//!
//! Their types, functions and operators have fixed oids below those of user-defined objects, so
//! stored values and plans never depend on where an extension was created.

use serde::{Deserialize, Serialize};

use crate::ids::Oid;
use crate::types::Scalar;

/// An extension that CREATE EXTENSION accepts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum Extension {
    Bloom,
    BtreeGin,
    BtreeGist,
    Citext,
    Fuzzystrmatch,
    Hstore,
    Ltree,
    PgStatStatements,
    PgTrgm,
    Pgcrypto,
    TsmSystemRows,
    Unaccent,
    UuidOssp,
    Vector,
}

/// Name, version and comment of each, in the order of the variants.
const DESCRIPTIONS: [(Extension, &str, &str, &str); 14] = [
    (Extension::Bloom, "bloom", "1.0", "bloom access method - signature file based index"),
    (Extension::BtreeGin, "btree_gin", "1.3", "support for indexing common datatypes in GIN"),
    (Extension::BtreeGist, "btree_gist", "1.7", "support for indexing common datatypes in GiST"),
    (Extension::Citext, "citext", "1.6", "data type for case-insensitive character strings"),
    (
        Extension::Fuzzystrmatch,
        "fuzzystrmatch",
        "1.1",
        "determine similarities and distance between strings",
    ),
    (Extension::Hstore, "hstore", "1.8", "data type for storing sets of (key, value) pairs"),
    (Extension::Ltree, "ltree", "1.2", "data type for hierarchical tree-like structures"),
    (
        Extension::PgStatStatements,
        "pg_stat_statements",
        "1.10",
        "calls, times and partitions of statements",
    ),
    (
        Extension::PgTrgm,
        "pg_trgm",
        "1.6",
        "text similarity measurement and index searching based on trigrams",
    ),
    (Extension::Pgcrypto, "pgcrypto", "1.3", "cryptographic functions"),
    (Extension::TsmSystemRows, "tsm_system_rows", "1.0", "TABLESAMPLE by a number of rows"),
    (Extension::Unaccent, "unaccent", "1.1", "text search dictionary that removes accents"),
    (Extension::UuidOssp, "uuid-ossp", "1.1", "generate universally unique identifiers (UUIDs)"),
    (Extension::Vector, "vector", "0.8.1", "vector data type and ivfflat and hnsw access methods"),
];

impl Extension {
    /// All of them, by name.
    pub fn all() -> impl Iterator<Item = Self> {
        DESCRIPTIONS.into_iter().map(|description| description.0)
    }

    /// The extension with this name.
    pub fn named(name: &str) -> Option<Self> {
        Self::all().find(|extension| extension.name() == name)
    }

    /// The extension that defines a type.
    pub fn of_type(scalar: Scalar) -> Option<Self> {
        match scalar {
            Scalar::Citext => Some(Self::Citext),
            Scalar::Hstore => Some(Self::Hstore),
            Scalar::Ltree | Scalar::Lquery | Scalar::Ltxtquery => Some(Self::Ltree),
            Scalar::Vector(_) => Some(Self::Vector),
            _ => None,
        }
    }

    /// The extension that defines an access method.
    pub fn of_method(name: &str) -> Option<Self> {
        match name {
            "bloom" => Some(Self::Bloom),
            "hnsw" | "ivfflat" => Some(Self::Vector),
            _ => None,
        }
    }

    /// pg_extension.extname.
    pub fn name(self) -> &'static str {
        DESCRIPTIONS[self as usize].1
    }

    /// pg_extension.extversion.
    pub fn version(self) -> &'static str {
        DESCRIPTIONS[self as usize].2
    }

    /// The comment that it is created with.
    pub fn comment(self) -> &'static str {
        DESCRIPTIONS[self as usize].3
    }
}

/// An extension that was created in a database.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct InstalledExtension {
    pub oid: Oid,
    pub database: Oid,
    /// One of the database's, or `pg_catalog`.
    pub schema: Oid,
    pub extension: Extension,
}

/// A set of extensions.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Extensions(u16);

impl Extensions {
    /// Every extension.
    pub const ALL: Self = Self(u16::MAX);

    /// Whether it has the extension; it always has what belongs to none.
    pub fn has(self, extension: Option<Extension>) -> bool {
        extension.is_none_or(|extension| self.0 & (1 << extension as u16) != 0)
    }
}

impl FromIterator<Extension> for Extensions {
    fn from_iter<T: IntoIterator<Item = Extension>>(extensions: T) -> Self {
        Self(extensions.into_iter().fold(0, |bits, extension| bits | (1 << extension as u16)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn descriptions_are_in_the_order_of_the_variants() {
        assert!(
            DESCRIPTIONS.iter().enumerate().all(|(at, description)| description.0 as usize == at)
        );
    }
}
