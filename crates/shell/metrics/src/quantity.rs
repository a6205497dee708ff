//! Many numbers in little room: their sum, their limits, and about where most of them lie.

use std::collections::BTreeMap;

/// Between a power of two and the next one there are as many classes as this number of bits tells
/// apart: 64. So a class is at most 1.6 % wide, and whole numbers below 128 have one each.
const CLASS_BITS: u32 = 6;
/// Number of bits after the first one of a [`f64`].
const FRACTION_BITS: u32 = f64::MANTISSA_DIGITS - 1;

/// Numbers that were measured.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Quantity {
    count: u64,
    sum: f64,
    squares: f64,
    min: f64,
    max: f64,
    /// How many numbers lie in each class.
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

    /// Adds what was measured elsewhere.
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

    /// How many there are.
    pub const fn count(&self) -> u64 {
        self.count
    }

    /// Their sum.
    pub const fn sum(&self) -> f64 {
        self.sum
    }

    /// The least; 0 if there is none.
    pub const fn min(&self) -> f64 {
        self.min
    }

    /// The greatest; 0 if there is none.
    pub const fn max(&self) -> f64 {
        self.max
    }

    /// Their average; 0 if there is none.
    pub fn mean(&self) -> f64 {
        self.sum / self.number().max(1.0)
    }

    /// Their standard deviation, as of a sample; 0 for a single one.
    pub fn deviation(&self) -> f64 {
        let count = self.number();
        if count < 2.0 {
            return 0.0;
        }
        let variance = (count * self.squares - self.sum * self.sum) / (count * (count - 1.0));
        variance.max(0.0).sqrt()
    }

    /// The number below which this share of them lies, within a few percent; `None` if there is
    /// none.
    pub fn quantile(&self, share: f64) -> Option<f64> {
        let wanted = (share * self.number()).ceil().max(1.0) as u64;
        let mut seen = 0;
        let found = self.classes.iter().find(|(_, count)| {
            seen += **count;
            seen >= wanted
        });
        found.map(|(class, _)| lowest(*class).clamp(self.min, self.max))
    }

    #[allow(clippy::cast_precision_loss, reason = "nobody measures 2^52 times")]
    const fn number(&self) -> f64 {
        self.count as f64
    }
}

/// The class of a number: its exponent, and the first bits after it. Those that are not positive
/// share the lowest one.
fn class(value: f64) -> u64 {
    if value > 0.0 { value.to_bits() >> (FRACTION_BITS - CLASS_BITS) } else { 0 }
}

/// The lowest number of a class.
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
    fn numbers_are_summed_up() {
        let some = of([1, 3]);
        assert_eq!((some.count(), some.sum(), some.min(), some.max()), (2, 4.0, 1.0, 3.0));
        assert!((some.mean() - 2.0).abs() < 1e-9);
        assert!((some.deviation() - 2.0_f64.sqrt()).abs() < 1e-9);
        assert_eq!((of([]).mean(), of([5]).deviation()), (0.0, 0.0));
    }

    #[test]
    fn numbers_that_were_measured_apart_are_those_that_were_measured_together() {
        let mut joined = of([4, 9]);
        joined.join(&of([1, 20]));
        joined.join(&of([]));
        assert_eq!(joined, of([4, 9, 1, 20]));
        let mut first = of([]);
        first.join(&of([7]));
        assert_eq!(first, of([7]));
    }

    #[test]
    fn quantiles_are_right_within_a_few_percent() {
        let some = of(1..=1000);
        for (share, right) in [(0.5, 500.0), (0.9, 900.0), (0.99, 990.0)] {
            let found = some.quantile(share).unwrap();
            assert!((found / right - 1.0).abs() < 0.03, "{share}: {found}");
        }
        assert_eq!((of([]).quantile(0.5), of([0, 0]).quantile(0.5)), (None, Some(0.0)));
        assert_eq!(of([7]).quantile(0.99), Some(7.0));
    }
}
