//! Extended statistics (CREATE STATISTICS). The catalog stores and shows their definitions; the
//! planner does not use them.

use common::ids::Oid;
use serde::{Deserialize, Serialize};

/// Statistics of a table.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Statistics {
    pub oid: Oid,
    pub schema: Oid,
    pub name: String,
    pub table: Oid,
    /// In order.
    pub columns: Vec<i16>,
    /// As pg_statistic_ext has them: `d` for distinct values, `f` for dependencies, `m` for common
    /// values.
    pub kinds: String,
    /// ALTER STATISTICS … SET STATISTICS.
    pub target: Option<i32>,
}
