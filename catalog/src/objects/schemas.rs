//! Schemas, and comments on objects.

use common::ids::Oid;
use serde::{Deserialize, Serialize};

/// A namespace.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Schema {
    pub oid: Oid,
    pub name: String,
    /// The session whose temporary objects are in it.
    #[serde(default)]
    pub owner: Option<SchemaOwner>,
    #[serde(default = "crate::objects::databases::first")]
    pub database: Oid,
}

/// COMMENT ON an object, or a column of it.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Comment {
    pub object: Oid,
    /// The column; 0 for the object itself.
    pub attnum: i16,
    pub text: String,
}

/// The session to which a schema belongs.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SchemaOwner {
    /// The coordinator's name.
    pub node: String,
    /// The session's number, which no other session of the cluster has.
    pub session: i32,
}
