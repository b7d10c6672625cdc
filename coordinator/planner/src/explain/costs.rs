//! The estimates of a whole plan, which end the first line of EXPLAIN. Programs read them there:
//! `postgres_fdw` to plan its joins, and applications to count rows cheaply.

use std::fmt;

use arrow::datatypes::DataType;

use crate::cost::{ROUND, SEEK, TABLE_ROW};
use crate::steps::RowPlan;

const START: &str = "  (cost=0.00..";
/// What PostgreSQL charges for a row of a table, so that costs of both servers can be compared.
const ROW_COST: f64 = 0.01;
/// The bytes that a value of variable length is taken to have.
const USUAL_WIDTH: usize = 32;
/// What a plan shows whose estimates could reveal hidden rows.
const UNKNOWN_ROWS: f64 = 1000.0;
/// Larger estimates are cut, so that they stay numbers.
const ESTIMATE_MAX: f64 = 1e100;

/// The estimates of a plan.
#[derive(Clone, Copy, Debug)]
pub struct Costs {
    /// The cost of all rows.
    pub total: f64,
    pub rows: f64,
    /// The bytes of one row.
    pub width: usize,
}

impl Costs {
    /// Those of a lookup of one row by its key.
    pub fn of_point(columns: &[DataType]) -> Self {
        Self::new(ROUND + SEEK, 1.0, columns.iter())
    }

    /// Those of a plan whose estimated cost in the planner's unit is `cost`.
    pub(crate) fn of_plan(plan: &RowPlan, cost: f64) -> Self {
        let columns = plan.schema.fields().iter().map(|field| field.data_type());
        if plan.has_barriers {
            return Self::new(UNKNOWN_ROWS * TABLE_ROW, UNKNOWN_ROWS, columns);
        }
        Self::new(cost, plan.root.body.last().map_or(1.0, |stage| stage.rows), columns)
    }

    fn new<'t>(cost: f64, rows: f64, columns: impl Iterator<Item = &'t DataType>) -> Self {
        let width = |ty: &DataType| match ty {
            DataType::Boolean => 1,
            _ => ty.primitive_width().unwrap_or(USUAL_WIDTH),
        };
        Self {
            total: (cost / TABLE_ROW * ROW_COST).min(ESTIMATE_MAX),
            rows: rows.min(ESTIMATE_MAX).round().max(1.0),
            width: columns.map(width).sum(),
        }
    }

    /// A line without the costs at its end, and these.
    pub fn split(line: &str) -> (&str, Option<Self>) {
        let parts = || {
            let (text, costs) = line.strip_suffix(')')?.rsplit_once(START)?;
            let (total, rest) = costs.split_once(" rows=")?;
            let (rows, width) = rest.split_once(" width=")?;
            let (total, rows) = (total.parse().ok()?, rows.parse().ok()?);
            Some((text, Some(Self { total, rows, width: width.parse().ok()? })))
        };
        parts().unwrap_or((line, None))
    }
}

impl fmt::Display for Costs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{START}{:.2} rows={:.0} width={})", self.total, self.rows, self.width)
    }
}
