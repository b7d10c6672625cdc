//! The share of a column's values within a constraint, by its common values and its histogram.

use batch::access::constraints::allows;
use batch::statistics::ColumnStatistics;
use common::datum::Datum;
use partition::prune::Constraint;

/// The values of a longer list are taken to be of average frequency.
pub(super) const LISTED_MAX: usize = 32;

pub(super) fn share(column: &ColumnStatistics, constraint: &Constraint) -> f64 {
    let share = match constraint {
        Constraint::OneOf(values) if values.len() > LISTED_MAX => {
            values.len() as f64 * average_share(column)
        }
        Constraint::OneOf(values) => values.iter().map(|value| share_of_value(column, value)).sum(),
        Constraint::Between { lo, hi } => {
            let common = column.common.iter().filter(|(value, _)| allows(constraint, value));
            let below = |bound: &Option<(Datum, bool)>| {
                bound.as_ref().map(|(value, _)| share_below(&column.histogram, value))
            };
            let between = (below(hi).unwrap_or(1.0) - below(lo).unwrap_or(0.0)).max(0.0);
            common.map(|(_, share)| share).sum::<f64>()
                + between * uncommon_share(column)
                + rare_share(column)
        }
    };
    share.min(1.0)
}

/// Of a value that is not known.
pub(super) fn average_share(column: &ColumnStatistics) -> f64 {
    (1.0 - column.null_share) / column.distinct.max(1.0)
}

/// Of a value that is not among the common ones.
pub(super) fn rare_share(column: &ColumnStatistics) -> f64 {
    uncommon_share(column) / (column.distinct - column.common.len() as f64).max(1.0)
}

fn uncommon_share(column: &ColumnStatistics) -> f64 {
    (1.0 - column.null_share - column.common.iter().map(|(_, share)| share).sum::<f64>()).max(0.0)
}

fn share_of_value(column: &ColumnStatistics, value: &Datum) -> f64 {
    match column.common.iter().find(|(common, _)| common == value) {
        _ if value.is_null() => column.null_share,
        Some((_, share)) => *share,
        None => rare_share(column),
    }
}

fn share_below(bounds: &[Datum], value: &Datum) -> f64 {
    match bounds.partition_point(|bound| bound.sql_cmp(value).is_le()) {
        _ if bounds.len() < 2 => 0.5,
        0 => 0.0,
        after if after == bounds.len() => 1.0,
        after => {
            let within = match [&bounds[after - 1], value, &bounds[after]].map(number) {
                [Some(lo), Some(value), Some(hi)] if lo < hi => (value - lo) / (hi - lo),
                _ => 0.5,
            };
            ((after - 1) as f64 + within) / (bounds.len() - 1) as f64
        }
    }
}

fn number(value: &Datum) -> Option<f64> {
    let number = match value {
        Datum::Int2(value) => f64::from(*value),
        Datum::Int4(value) | Datum::Date(value) => f64::from(*value),
        Datum::Int8(value) | Datum::Time(value) | Datum::Timestamp(value) => *value as f64,
        Datum::Float4(value) => f64::from(*value),
        Datum::Float8(value) => *value,
        Datum::Numeric(value) => types::numeric::decimal::to_float8(value).ok()?,
        _ => return None,
    };
    number.is_finite().then_some(number)
}
