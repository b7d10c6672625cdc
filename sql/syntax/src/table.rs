//! Statements about tables and indexes.
//!
//! | module | subject |
//! | --- | --- |
//! | [`create`], [`constraint`] | CREATE TABLE, with its columns and constraints |
//! | [`action`], `alter`, `alter_column`, `storage_hints` | ALTER TABLE: its tree, and its rules |
//! | [`partition_clause`] | PARTITION BY, and the bounds of partitions |
//! | `index` | CREATE INDEX |

pub mod action;
pub(crate) mod alter;
mod alter_column;
pub mod constraint;
pub mod create;
mod index;
pub mod partition_clause;
mod storage_hints;

pub use action::{AlterTable, TableAction};

pub use create::CreateTable;
pub(crate) use create::create;
pub use index::CreateIndex;
pub(crate) use index::create_index;

use crate::ast::RelationName;
use crate::parser::{Parsed, Parser};

/// TRUNCATE.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Truncate {
    pub tables: Vec<RelationName>,
    pub restarts_identity: bool,
    pub cascade: bool,
}

pub(crate) fn truncate(parser: &mut Parser<'_>) -> Parsed<Truncate> {
    parser.expect("truncate")?;
    parser.take("table");
    let tables = parser.list(Parser::relation_name)?;
    let restarts_identity =
        !parser.clause("continue identity")? && parser.clause("restart identity")?;
    Ok(Truncate { tables, restarts_identity, cascade: parser.cascades() })
}
