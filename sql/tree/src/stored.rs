//! The storage format of trees: MessagePack with named fields. Variants and fields with a default
//! may be added, and nothing may be renamed.
//!
//! Users alter their objects, and a copy of a database renumbers them. So a stored tree holds no
//! definition and no oid of theirs:
//!
//! | in a tree | as it is stored |
//! | --- | --- |
//! | the oid of a user's object | the first user oid plus its position in `StoredTree::objects` |
//! | a user-defined or anonymous type | `unknown`, whose modifier is a position in `Body::types` |
//! | a constant of a composite type | the array of its fields |
//! | a row constructor of a composite type | its entries; `Body::fields` has their positions |
//! | a column of an expression's row | its position in `StoredTree::columns`, from 1 |
//! | the types that an item takes from a relation | `unknown`: the binder looks them up |
//!
//! A query is stored as a subquery.

mod decode;
mod encode;
mod format;

pub use self::decode::{Decoded, decode};
pub use self::encode::{encode, encode_query};
