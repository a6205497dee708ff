//! A compact histogram with sum, minimum, maximum and approximate quantiles.

use std::collections::HashMap;

use foldhash::fast::FixedState;

/// Number of mantissa bits that select a bucket, giving 64 buckets per power of two. A bucket's
/// relative width is at most 1.6 %, and integers below 128 are exact.
const BUCKET_BITS: u32 = 6;
/// Number of explicit mantissa bits of an [`f64`].
const FRACTION_BITS: u32 = f64::MANTISSA_DIGITS - 1;

/// Summary statistics and distribution of a set of values.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Histogram {
    count: u64,
    sum: f64,
    sum_of_squares: f64,
    min: f64,
    max: f64,
    /// Number of values in each bucket.
    buckets: HashMap<u64, u64, FixedState>,
}

impl Histogram {
    pub(super) fn add(&mut self, value: f64) {
        let is_first = self.count == 0;
        self.count += 1;
        self.sum += value;
        self.sum_of_squares += value * value;
        self.min = if is_first { value } else { self.min.min(value) };
        self.max = if is_first { value } else { self.max.max(value) };
        *self.buckets.entry(bucket(value)).or_default() += 1;
    }

    /// Merges another histogram into this one.
    pub(super) fn merge(&mut self, other: &Self) {
        if other.count == 0 {
            return;
        }
        let is_first = self.count == 0;
        self.count += other.count;
        self.sum += other.sum;
        self.sum_of_squares += other.sum_of_squares;
        self.min = if is_first { other.min } else { self.min.min(other.min) };
        self.max = if is_first { other.max } else { self.max.max(other.max) };
        for (bucket, count) in &other.buckets {
            *self.buckets.entry(*bucket).or_default() += count;
        }
    }

    pub const fn count(&self) -> u64 {
        self.count
    }

    pub const fn sum(&self) -> f64 {
        self.sum
    }

    /// Returns the minimum; 0 if empty.
    pub const fn min(&self) -> f64 {
        self.min
    }

    /// Returns the maximum; 0 if empty.
    pub const fn max(&self) -> f64 {
        self.max
    }

    /// Returns the mean; 0 if empty.
    pub fn mean(&self) -> f64 {
        self.sum / self.count_f64().max(1.0)
    }

    /// Returns the sample standard deviation; 0 for fewer than two values.
    pub fn std_dev(&self) -> f64 {
        let count = self.count_f64();
        if count < 2.0 {
            return 0.0;
        }
        let variance =
            (count * self.sum_of_squares - self.sum * self.sum) / (count * (count - 1.0));
        variance.max(0.0).sqrt()
    }

    /// Returns the quantile, accurate to a few percent; `None` if empty.
    pub fn quantile(&self, fraction: f64) -> Option<f64> {
        let rank = (fraction * self.count_f64()).ceil().max(1.0) as u64;
        let mut cumulative = 0;
        let mut buckets: Vec<_> = self.buckets.iter().collect();
        buckets.sort_unstable();
        let found = buckets.into_iter().find(|(_, count)| {
            cumulative += **count;
            cumulative >= rank
        });
        found.map(|(bucket, _)| lower_bound(*bucket).clamp(self.min, self.max))
    }

    #[allow(clippy::cast_precision_loss, reason = "counts stay below 2^52")]
    const fn count_f64(&self) -> f64 {
        self.count as f64
    }
}

/// Returns a value's bucket: its exponent and leading mantissa bits. Non-positive values share
/// bucket 0.
fn bucket(value: f64) -> u64 {
    if value > 0.0 { value.to_bits() >> (FRACTION_BITS - BUCKET_BITS) } else { 0 }
}

/// Returns the lower bound of a bucket.
const fn lower_bound(bucket: u64) -> f64 {
    f64::from_bits(bucket << (FRACTION_BITS - BUCKET_BITS))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn histogram_from(values: impl IntoIterator<Item = u32>) -> Histogram {
        let mut histogram = Histogram::default();
        values.into_iter().for_each(|value| histogram.add(value.into()));
        histogram
    }

    #[test]
    fn computes_summary_statistics() {
        let histogram = histogram_from([1, 3]);
        assert_eq!(
            (histogram.count(), histogram.sum(), histogram.min(), histogram.max()),
            (2, 4.0, 1.0, 3.0)
        );
        assert!((histogram.mean() - 2.0).abs() < 1e-9);
        assert!((histogram.std_dev() - 2.0_f64.sqrt()).abs() < 1e-9);
        assert_eq!((histogram_from([]).mean(), histogram_from([5]).std_dev()), (0.0, 0.0));
    }

    #[test]
    fn merging_equals_recording_together() {
        let mut merged = histogram_from([4, 9]);
        merged.merge(&histogram_from([1, 20]));
        merged.merge(&histogram_from([]));
        assert_eq!(merged, histogram_from([4, 9, 1, 20]));
        let mut first = histogram_from([]);
        first.merge(&histogram_from([7]));
        assert_eq!(first, histogram_from([7]));
    }

    #[test]
    fn quantiles_are_accurate_within_three_percent() {
        let histogram = histogram_from(1..=1000);
        for (fraction, expected) in [(0.5, 500.0), (0.9, 900.0), (0.99, 990.0)] {
            let found = histogram.quantile(fraction).unwrap();
            assert!((found / expected - 1.0).abs() < 0.03, "{fraction}: {found}");
        }
        assert_eq!(
            (histogram_from([]).quantile(0.5), histogram_from([0, 0]).quantile(0.5)),
            (None, Some(0.0))
        );
        assert_eq!(histogram_from([7]).quantile(0.99), Some(7.0));
    }
}
