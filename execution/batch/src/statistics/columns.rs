//! The distribution of one column's values, derived from a uniform sample.

use std::cmp::Reverse;

use common::datum::Datum;

/// Common values of a column, and buckets of its histogram.
const COMMON_MAX: usize = 100;
const BUCKETS_MAX: usize = 100;
/// A wider value is in neither.
const VALUE_BYTES_MAX: usize = 1_024;
/// A value is common if its count in the sample is so many standard deviations above the mean, and
/// at least [`COMMON_COUNT_MIN`]: among thousands of values, some come up a few times by chance.
const COMMON_DEVIATIONS: f64 = 5.0;
const COMMON_COUNT_MIN: f64 = 10.0;
/// Plans are made again when a share of the rows changes by this much.
const MATERIAL_SHARE: f64 = 0.05;

/// What is known of one column. Values are compared by [`Datum::sql_cmp`], whatever the column's
/// collation, and all shares are of all the table's rows.
#[derive(Clone, Debug, Default)]
pub struct ColumnStatistics {
    pub null_share: f64,
    /// The number of different values in the table, without NULL.
    pub distinct: f64,
    /// The same, divided by the rows that the table had when it was sampled.
    pub distinct_share: f64,
    /// The mean stored bytes of a value that is not NULL.
    pub width: f64,
    /// The values that are clearly more frequent than the average, or all if there are few, with
    /// their shares. The most common is first.
    pub common: Vec<(Datum, f64)>,
    /// Ascending bounds of buckets with equally many of the rows whose values are not in `common`.
    /// Empty if there are not two such values.
    pub histogram: Vec<Datum>,
}

impl ColumnStatistics {
    /// From at least one sampled value, each with its stored bytes.
    pub(super) fn of(mut values: Vec<(Datum, usize)>, table_rows: f64) -> Self {
        let sampled = values.len() as f64;
        values.retain(|(value, _)| !value.is_null());
        if values.is_empty() {
            return Self { null_share: 1.0, ..Self::default() };
        }
        values.sort_unstable_by(|left, right| left.0.sql_cmp(&right.0));
        let mut runs: Vec<&[(Datum, usize)]> =
            values.chunk_by(|left, right| left.0.sql_cmp(&right.0).is_eq()).collect();
        let (present, seen) = (values.len() as f64, runs.len() as f64);
        let once = runs.iter().filter(|run| run.len() == 1).count() as f64;
        let mean = present / seen;
        let least = if runs.len() <= COMMON_MAX && once < seen {
            0.0
        } else {
            (mean + COMMON_DEVIATIONS * mean.sqrt()).max(COMMON_COUNT_MIN)
        };
        runs.retain(|run| run[0].1 <= VALUE_BYTES_MAX);
        let mut ranked: Vec<usize> =
            (0..runs.len()).filter(|at| runs[*at].len() as f64 >= least).collect();
        ranked.sort_by_key(|at| Reverse(runs[*at].len()));
        ranked.truncate(COMMON_MAX);
        let common: Vec<_> = ranked.iter().map(|at| std::mem::take(&mut runs[*at])).collect();
        runs.retain(|run| !run.is_empty());

        // The estimator of Haas and Stokes assumes similar frequencies, so it is given only the
        // values that are not frequent.
        let frequent = || common.iter().filter(|run| run.len() as f64 >= COMMON_COUNT_MIN);
        let known = frequent().count() as f64;
        let rest = present - frequent().map(|run| run.len() as f64).sum::<f64>();
        let share = sampled / table_rows.max(sampled);
        let factor = if rest > 0.0 { rest / (rest - once + once * share) } else { 1.0 };
        let distinct = (known + (seen - known) * factor).round();
        Self {
            null_share: 1.0 - present / sampled,
            distinct,
            distinct_share: distinct / table_rows.max(sampled),
            width: values.iter().map(|(_, bytes)| *bytes as f64).sum::<f64>() / present,
            common: common
                .iter()
                .map(|run| (run[0].0.clone(), run.len() as f64 / sampled))
                .collect(),
            histogram: histogram(&runs),
        }
    }

    /// Whether a plan that was made with the other might be a different one.
    pub(super) fn differs_from(&self, other: &Self) -> bool {
        (self.null_share - other.null_share).abs() > MATERIAL_SHARE
            || self.exceeds(other)
            || other.exceeds(self)
    }

    fn exceeds(&self, other: &Self) -> bool {
        let is_more_common = |(value, share): &(Datum, f64)| {
            let same = other.common.iter().find(|(known, _)| known.sql_cmp(value).is_eq());
            share - same.map_or(0.0, |(_, share)| *share) > MATERIAL_SHARE
        };
        let median = self.histogram.get(self.histogram.len() / 2);
        let quartile = other.histogram.get(other.histogram.len() * 3 / 4);
        self.distinct > 2.0 * other.distinct
            || self.common.iter().any(is_more_common)
            || median.zip(quartile).is_some_and(|(own, theirs)| own.sql_cmp(theirs).is_gt())
    }

    /// Its memory, roughly.
    pub(super) fn bytes(&self) -> usize {
        let value = size_of::<(Datum, f64)>() + (self.width as usize).min(VALUE_BYTES_MAX);
        size_of::<Self>() + (self.common.len() + self.histogram.len()) * value
    }
}

/// Of ascending runs of equal values.
fn histogram(runs: &[&[(Datum, usize)]]) -> Vec<Datum> {
    if runs.len() < 2 {
        return Vec::new();
    }
    let values: Vec<&Datum> = runs.iter().copied().flatten().map(|(value, _)| value).collect();
    let buckets = (runs.len() - 1).min(BUCKETS_MAX);
    (0..=buckets).map(|bound| values[bound * (values.len() - 1) / buckets].clone()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sampled(value: fn(i32) -> i32) -> ColumnStatistics {
        ColumnStatistics::of((0..2_000).map(|row| (Datum::Int4(value(row)), 4)).collect(), 1e6)
    }

    #[test]
    fn distinct_values_of_a_sample() {
        assert_eq!((sampled(|row| row % 7).distinct, sampled(|row| row).distinct), (7.0, 1e6));
        // 20 values twice, as 100,000 would give.
        assert!((80_000.0..120_000.0).contains(&sampled(|row| row % 1_980).distinct));
    }

    #[test]
    fn a_common_value_does_not_hide_the_rare_ones() {
        let skewed = sampled(|row| if row % 10 == 0 { row } else { -1 });
        assert_eq!(skewed.common, [(Datum::Int4(-1), 0.9)]);
        assert_eq!((skewed.distinct, &skewed.histogram[0]), (100_001.0, &Datum::Int4(0)));
    }

    #[test]
    fn only_another_distribution_is_a_material_change() {
        let unique = sampled(|row| row);
        assert!(!unique.differs_from(&sampled(|row| row + 50)));
        assert!(unique.differs_from(&sampled(|row| row + 1_000)));
        assert!(sampled(|row| row % 2).differs_from(&sampled(|row| i32::from(row % 9 == 0))));
    }
}
