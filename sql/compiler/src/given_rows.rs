//! Rows that a plan reads and its executor has: what an earlier part of the statement returned, the
//! rows that it is about to write, or those that it has locked.

use std::sync::Arc;

use arrow::datatypes::{Field, Schema, SchemaRef};
use common::types::SqlType;

/// The schema of given rows of these types.
pub fn schema_of(types: &[SqlType]) -> SchemaRef {
    let field = |(at, ty): (usize, &SqlType)| Field::new(at.to_string(), ty.arrow(), true);
    Arc::new(Schema::new(types.iter().enumerate().map(field).collect::<Vec<_>>()))
}

const LOCKED: &str = "\u{1}locked";

/// The name of the rows of the statement's `number`-th locking query.
pub fn locked_rows(number: usize) -> String {
    format!("{LOCKED}{number}")
}

/// The reverse.
pub fn locking_number(name: &str) -> Option<usize> {
    name.strip_prefix(LOCKED)?.parse().ok()
}
