//! A compact histogram with sum, minimum, maximum and approximate quantiles.

use std::collections::BTreeMap;

/// Mantissa bits that select a bucket, giving 64 buckets per power of two. A bucket is at most 1.6
/// % wide, and integers below 128 are exact.
const CLASS_BITS: u32 = 6;
/// Number of explicit mantissa bits of an [`f64`].
const FRACTION_BITS: u32 = f64::MANTISSA_DIGITS - 1;

/// Summary statistics and distribution of a set of values.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Quantity {
    count: u64,
    sum: f64,
    squares: f64,
    min: f64,
    max: f64,
    /// Number of values in each bucket.
    classes: BTreeMap<u64, u64>,
}

impl Quantity {
    pub(super) fn add(&mut self, value: f64) {
        let is_first = self.count == 0;
        self.count += 1;
        self.sum += value;
        self.squares += value * value;
        self.min = if is_first { value } else { self.min.min(value) };
        self.max = if is_first { value } else { self.max.max(value) };
        *self.classes.entry(class(value)).or_default() += 1;
    }

    /// Merges another histogram into this one.
    pub(super) fn join(&mut self, other: &Self) {
        if other.count == 0 {
            return;
        }
        let is_first = self.count == 0;
        self.count += other.count;
        self.sum += other.sum;
        self.squares += other.squares;
        self.min = if is_first { other.min } else { self.min.min(other.min) };
        self.max = if is_first { other.max } else { self.max.max(other.max) };
        for (class, count) in &other.classes {
            *self.classes.entry(*class).or_default() += count;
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
        self.sum / self.number().max(1.0)
    }

    /// Returns the sample standard deviation; 0 for fewer than two values.
    pub fn deviation(&self) -> f64 {
        let count = self.number();
        if count < 2.0 {
            return 0.0;
        }
        let variance = (count * self.squares - self.sum * self.sum) / (count * (count - 1.0));
        variance.max(0.0).sqrt()
    }

    /// Returns the quantile, accurate to a few percent; `None` if empty.
    pub fn quantile(&self, share: f64) -> Option<f64> {
        let wanted = (share * self.number()).ceil().max(1.0) as u64;
        let mut seen = 0;
        let found = self.classes.iter().find(|(_, count)| {
            seen += **count;
            seen >= wanted
        });
        found.map(|(class, _)| lowest(*class).clamp(self.min, self.max))
    }

    #[allow(clippy::cast_precision_loss, reason = "counts stay below 2^52")]
    const fn number(&self) -> f64 {
        self.count as f64
    }
}

/// Returns a value's bucket: its exponent and leading mantissa bits. Non-positive values share
/// bucket 0.
fn class(value: f64) -> u64 {
    if value > 0.0 { value.to_bits() >> (FRACTION_BITS - CLASS_BITS) } else { 0 }
}

/// Returns the lower bound of a bucket.
const fn lowest(class: u64) -> f64 {
    f64::from_bits(class << (FRACTION_BITS - CLASS_BITS))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(values: impl IntoIterator<Item = u32>) -> Quantity {
        let mut quantity = Quantity::default();
        values.into_iter().for_each(|value| quantity.add(value.into()));
        quantity
    }

    #[test]
    fn computes_summary_statistics() {
        let some = of([1, 3]);
        assert_eq!((some.count(), some.sum(), some.min(), some.max()), (2, 4.0, 1.0, 3.0));
        assert!((some.mean() - 2.0).abs() < 1e-9);
        assert!((some.deviation() - 2.0_f64.sqrt()).abs() < 1e-9);
        assert_eq!((of([]).mean(), of([5]).deviation()), (0.0, 0.0));
    }

    #[test]
    fn merging_equals_recording_together() {
        let mut joined = of([4, 9]);
        joined.join(&of([1, 20]));
        joined.join(&of([]));
        assert_eq!(joined, of([4, 9, 1, 20]));
        let mut first = of([]);
        first.join(&of([7]));
        assert_eq!(first, of([7]));
    }

    #[test]
    fn quantiles_are_accurate_within_three_percent() {
        let some = of(1..=1000);
        for (share, right) in [(0.5, 500.0), (0.9, 900.0), (0.99, 990.0)] {
            let found = some.quantile(share).unwrap();
            assert!((found / right - 1.0).abs() < 0.03, "{share}: {found}");
        }
        assert_eq!((of([]).quantile(0.5), of([0, 0]).quantile(0.5)), (None, Some(0.0)));
        assert_eq!(of([7]).quantile(0.99), Some(7.0));
    }
}
