//! Sizes as an operator writes and reads them, such as `512MiB`.

use std::{fmt, str::FromStr};

/// The units, largest first.
const UNITS: [(&str, u64); 5] =
    [("TiB", 1 << 40), ("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10), ("B", 1)];

/// A number of bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ByteSize(pub u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected a whole number of bytes, KiB, MiB, GiB or TiB, such as 512MiB")]
pub struct InvalidByteSize;

impl FromStr for ByteSize {
    type Err = InvalidByteSize;

    fn from_str(text: &str) -> Result<Self, InvalidByteSize> {
        let split = UNITS.iter().find_map(|(name, unit)| Some((text.strip_suffix(name)?, *unit)));
        let (number, unit) = split.unwrap_or((text, 1));
        let number = number.trim_end().parse::<u64>().ok();
        number.and_then(|number| number.checked_mul(unit)).map(Self).ok_or(InvalidByteSize)
    }
}

impl fmt::Display for ByteSize {
    /// Formats in the largest unit that fits. An inexact size is rounded down to one decimal.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, unit) = UNITS.into_iter().find(|(_, unit)| self.0 >= *unit).unwrap_or(("B", 1));
        match self.0 % unit {
            0 => write!(f, "{}{name}", self.0 / unit),
            rest => write!(f, "{}.{}{name}", self.0 / unit, rest * 10 / unit),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn rejects_ambiguous_and_overflowing_sizes() {
        for text in ["", "MiB", "-1", "1MB", "1.5GiB", "16777216TiB"] {
            assert_eq!(text.parse::<ByteSize>(), Err(InvalidByteSize), "{text}");
        }
    }

    #[test]
    fn marks_inexact_sizes_with_a_decimal() {
        let texts = [0, 1024, 1025, 1536].map(|bytes| ByteSize(bytes).to_string());
        assert_eq!(texts, ["0B", "1KiB", "1.0KiB", "1.5KiB"]);
    }

    proptest! {
        #[test]
        fn whole_units_round_trip(number in 0..1024_u64, power in 0..5_u32) {
            let size = ByteSize(number << (10 * power));
            prop_assert_eq!(size.to_string().parse(), Ok(size));
        }
    }
}
