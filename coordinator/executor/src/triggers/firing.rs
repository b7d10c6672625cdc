//! One call of a trigger's function, and the transition tables that it can read.

use std::collections::HashMap;

use catalog::objects::View;
use catalog::objects::triggers::Trigger;
use common::composites::RowType;
use common::datum::Datum;
use common::ids::Oid;
use logical::GivenRows;
use schema::target_table::TargetTable;

/// The tables of REFERENCING while a trigger's function runs.
#[derive(Clone, Default)]
pub struct TransitionTables {
    /// The type of their rows, by name.
    pub rows: HashMap<String, RowType>,
    /// The rows, as plans name them.
    pub sources: HashMap<String, GivenRows>,
}

/// What a trigger belongs to.
#[derive(Clone, Copy)]
pub struct Relation<'a> {
    pub oid: Oid,
    pub name: &'a str,
    pub schema: &'a str,
    pub view: Option<&'a View>,
}

impl<'a> Relation<'a> {
    /// A table that is being written.
    pub fn of(target: &'a TargetTable) -> Self {
        Self {
            oid: target.table.oid,
            name: &target.table.name,
            schema: &target.schema_name,
            view: None,
        }
    }
}

/// One call of a trigger's function.
pub struct Firing<'a> {
    pub trigger: &'a Trigger,
    pub relation: Relation<'a>,
    /// `INSERT`, `UPDATE`, `DELETE` or `TRUNCATE`.
    pub operation: &'static str,
    /// Visible rows.
    pub old: Option<&'a [Datum]>,
    pub new: Option<&'a [Datum]>,
    pub stage: FiringStage,
}

/// What a firing runs. An AFTER trigger tests its condition long before it calls its function.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FiringStage {
    Whole,
    /// The firing returns a row if the condition holds, and NULL otherwise.
    Condition,
    Function,
}
