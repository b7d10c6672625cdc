//! A histogram of durations, with buckets that double.

use std::time::Duration;

/// The first bucket ends at 2 to this power, in microseconds.
const FIRST_SHIFT: u32 = 5;
/// The last one has no end; the one before it ends after about a minute.
const BUCKETS: usize = 23;

/// How many durations there were in each bucket.
#[derive(Clone, Copy, Debug, Default)]
pub struct Latencies {
    counts: [u64; BUCKETS],
    pub total: Duration,
}

impl Latencies {
    /// One more.
    pub fn observe(&mut self, took: Duration) {
        let bits = u128::BITS - (took.as_micros() >> FIRST_SHIFT).leading_zeros();
        self.counts[(bits as usize).min(BUCKETS - 1)] += 1;
        self.total += took;
    }

    /// Adds those of another.
    pub fn add(&mut self, other: &Self) {
        self.counts.iter_mut().zip(other.counts).for_each(|(count, more)| *count += more);
        self.total += other.total;
    }

    /// Those that have come since an earlier copy.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> Self {
        Self {
            counts: std::array::from_fn(|at| self.counts[at] - earlier.counts[at]),
            total: self.total - earlier.total,
        }
    }

    /// How many there are.
    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// Each bucket's end in seconds, and its count.
    pub fn buckets(&self) -> impl Iterator<Item = (f64, u64)> {
        let end = |at: usize| {
            if at + 1 < BUCKETS {
                f64::from(1_u32 << FIRST_SHIFT << at) / 1e6
            } else {
                f64::INFINITY
            }
        };
        self.counts.into_iter().enumerate().map(move |(at, count)| (end(at), count))
    }

    /// The seconds that this share of them has stayed below, interpolated within its bucket.
    pub fn quantile(&self, share: f64) -> Option<f64> {
        let (mut rank, mut start) = (share * self.count() as f64, 0.0);
        for (end, count) in self.buckets() {
            if count > 0 && rank <= count as f64 {
                return Some(if end.is_infinite() {
                    start
                } else {
                    start + (end - start) * rank / count as f64
                });
            }
            (rank, start) = (rank - count as f64, end);
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quantile_lies_in_the_bucket_of_its_duration() {
        let mut all = Latencies::default();
        assert_eq!(all.quantile(0.5), None);
        (0..98).for_each(|_| all.observe(Duration::from_micros(100)));
        let earlier = all;
        (0..2).for_each(|_| all.observe(Duration::from_millis(50)));
        assert!((0.000_064..=0.000_128).contains(&all.quantile(0.5).unwrap()));
        assert!((0.032..=0.066).contains(&all.quantile(0.99).unwrap()));
        all.observe(Duration::from_secs(3_600));
        assert_eq!(
            (all.since(&earlier).count(), all.quantile(1.0).map(f64::round)),
            (3, Some(67.0))
        );
    }
}
