//! What is serialised beside the tree.

use common::composites::RowType;
use common::ids::Oid;
use common::types::{Scalar, SqlType};
use serde::{Deserialize, Serialize};

use crate::expr::Expr;

/// `StoredTree::body`.
#[derive(Serialize, Deserialize)]
pub(super) struct Body {
    pub(super) root: Expr,
    /// Each refers only to those before it.
    pub(super) types: Vec<StoredType>,
    /// The oid that each collation has in the tree, and its object.
    pub(super) collations: Vec<(u32, Oid)>,
    /// Each composite type that a row constructor is cast to, and the positions of the fields that
    /// it had then. Format 14 lacks them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) fields: Vec<(Oid, Vec<usize>)>,
}

/// The type of a row, if it is a composite type or that of a table.
pub(super) fn named_row(ty: SqlType) -> Option<RowType> {
    let Scalar::Row(row) = ty.scalar else { return None };
    (!ty.is_array && !row.definition().is_anonymous()).then_some(row)
}

#[derive(PartialEq, Serialize, Deserialize)]
pub(super) struct StoredType {
    pub(super) base: Base,
    pub(super) is_array: bool,
    pub(super) typmod: i32,
    pub(super) domain: Option<Oid>,
}

#[derive(PartialEq, Serialize, Deserialize)]
pub(super) enum Base {
    BuiltIn(Scalar),
    Object(Oid),
    /// A domain over arrays, as the elements of an array.
    Arrays(Oid),
    Record(Vec<(String, SqlType)>),
}
