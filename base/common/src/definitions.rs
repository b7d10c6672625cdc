//! How the catalog holds the query of a view, a default, a condition or an indexed expression.
//!
//! The typed tree is opaque here (`tree::stored` has its format), so the catalog reads, copies and
//! renumbers a definition without recursion, and without knowing the types in it.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize, Serializer};
use xxhash_rust::xxh3::Xxh3;

use crate::ids::{Oid, REFERENCE};

/// A stored definition.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Stored {
    /// SQL in which objects are [`Oid::reference`]s, as formats 1 to 13 have it.
    Text(#[serde(serialize_with = "serialize_text")] String),
    Tree(Arc<StoredTree>),
}

/// The name by which a serializer recognises a [`Stored::Text`]. It is not written.
pub const DEFINITION_TEXT: &str = "DefinitionText";

fn serialize_text<S: Serializer>(text: &str, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_newtype_struct(DEFINITION_TEXT, text)
}

/// An encoded tree, with what it refers to.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StoredTree {
    /// The user-defined objects, which the tree has by their positions here.
    pub objects: Vec<Oid>,
    /// The functions, operators and text search objects among them, and the types of casts and
    /// constants.
    pub named: Vec<Oid>,
    /// The values of its `regclass` constants.
    pub classes: Vec<Oid>,
    /// Of an expression over a row: the columns that it reads, also by their positions here. They
    /// are names, because inheritance, partitions and LIKE match columns by name.
    pub columns: Vec<String>,
    pub body: Bytes,
}

impl Stored {
    /// Whether it has yet to be converted.
    pub fn is_text(&self) -> bool {
        matches!(self, Self::Text(_))
    }

    /// Its size in bytes.
    pub fn size(&self) -> usize {
        match self {
            Self::Text(text) => text.len(),
            Self::Tree(tree) => tree.body.len(),
        }
    }

    /// See [`StoredTree::named`].
    pub fn named(&self) -> Vec<Oid> {
        let reference = |after: &str| {
            let (number, rest) = after.split_at(after.find(['"', '\''])?);
            // A relation has no name after it.
            number
                .parse()
                .ok()
                .filter(|_| rest.starts_with("\".") || rest.starts_with('\''))
                .map(Oid)
        };
        match self {
            Self::Text(text) => text.split(REFERENCE).skip(1).filter_map(reference).collect(),
            Self::Tree(tree) => tree.named.clone(),
        }
    }

    /// See [`StoredTree::classes`].
    pub fn classes(&self) -> Vec<Oid> {
        let number = |before: &str| before.rsplit_once('\'')?.1.parse().ok().map(Oid);
        match self {
            Self::Text(text) => {
                text.to_ascii_lowercase().split("'::regclass").filter_map(number).collect()
            }
            Self::Tree(tree) => tree.classes.clone(),
        }
    }
}

/// Its place in the text of a built-in statement, which is the key of the statement cache.
impl fmt::Display for Stored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) => write!(f, "({text})"),
            Self::Tree(tree) => {
                let mut hasher = Xxh3::new();
                std::hash::Hash::hash(&(&tree.objects, &tree.columns, &tree.body), &mut hasher);
                write!(f, "{{definition {:x}}}", hasher.digest128())
            }
        }
    }
}
