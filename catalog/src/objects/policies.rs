//! Row security policies: which rows of a table a role can read and write.

use common::ids::Oid;
use serde::{Deserialize, Serialize};

use crate::objects::ViewQuery;

/// A policy of a table. It counts only while the table's row security is on
/// ([`crate::objects::roles::ObjectPrivileges::row_security`]).
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Policy {
    pub oid: Oid,
    pub name: String,
    pub table: Oid,
    /// As pg_policy has it: `r`, `a`, `w`, `d` for SELECT, INSERT, UPDATE and DELETE; `*` for all.
    pub command: char,
    /// One of the permissive ones must hold; restrictive ones must all.
    pub is_permissive: bool,
    /// [`crate::objects::privileges::PUBLIC`] for everybody.
    pub roles: Vec<Oid>,
    /// The condition on rows that are there: that of `SELECT 1 FROM table WHERE …`.
    pub using: Option<ViewQuery>,
    /// The same on new rows.
    pub check: Option<ViewQuery>,
}

/// Whether policies count for a table.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RowSecurity {
    pub is_enabled: bool,
    /// For the table's owner too.
    pub is_forced: bool,
}
