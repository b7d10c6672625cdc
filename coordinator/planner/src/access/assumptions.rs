//! What a plan assumes of its parameters. An execution for which one does not hold needs another
//! variant of the plan.

use std::sync::Arc;

use batch::statistics::{TableStatistics, Tracked};
use catalog::objects::Table;
use catalog::state::CatalogState;
use common::datum::Datum;
use common::ids::Oid;

use super::distribution;
use super::restriction::{Restriction, members};
use crate::operand::{Arguments, Operand};

/// Up to so many rows are one size class. Each further class is `CLASS_FACTOR` times as large.
const SMALLEST_CLASS_ROWS: f64 = 256.0;
const CLASS_FACTOR: f64 = 8.0;

pub(crate) enum Assumption {
    /// A condition has this value. The plan's answer depends on that.
    Truth(Operand, Datum),
    /// Pruning leaves these partitions. The plan's answer depends on that.
    Members(Arc<Table>, Vec<Restriction>, Vec<Oid>),
    /// A limit is of this size class, or NULL.
    Count(Operand, Option<u32>),
    /// The rows within a restriction are of this size class.
    Rows(Arc<Tracked>, Restriction, Option<u32>),
}

impl Assumption {
    pub(crate) fn holds(&self, arguments: &Arguments<'_>, catalog: &CatalogState) -> bool {
        match self {
            Self::Truth(condition, truth) => {
                condition.value(arguments).is_ok_and(|value| *value == *truth)
            }
            Self::Members(table, restrictions, oids) => {
                let constraints =
                    restrictions.iter().map(|one| (one.position, one.evaluate(arguments)));
                members(catalog, table, constraints, arguments)
                    .iter()
                    .map(|member| &member.oid)
                    .eq(oids)
            }
            Self::Count(count, class) => count_of(count, arguments).map(size_class) == *class,
            Self::Rows(tracked, restriction, class) => {
                let Some(statistics) = tracked.current() else { return false };
                share_of(&statistics, restriction, arguments)
                    .map(|share| size_class(share * statistics.rows))
                    == *class
            }
        }
    }
}

pub(super) fn size_class(rows: f64) -> u32 {
    if rows <= SMALLEST_CLASS_ROWS {
        0
    } else {
        (rows / SMALLEST_CLASS_ROWS).log(CLASS_FACTOR) as u32 + 1
    }
}

pub(super) fn count_of(count: &Operand, arguments: &Arguments<'_>) -> Option<f64> {
    match *count.value(arguments).ok()? {
        Datum::Int2(count) => Some(count.max(0).into()),
        Datum::Int4(count) => Some(count.max(0).into()),
        Datum::Int8(count) => Some(count.max(0) as f64),
        _ => None,
    }
}

pub(super) fn share_of(
    statistics: &TableStatistics,
    restriction: &Restriction,
    arguments: &Arguments<'_>,
) -> Option<f64> {
    Some(distribution::share(
        statistics.column(restriction.position)?,
        &restriction.evaluate(arguments)?,
    ))
}
