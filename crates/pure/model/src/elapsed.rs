//! Human-readable durations.

use std::fmt;

/// A duration in milliseconds, displayed with at most two units: `4 s`, `2 min 31 s`, `3 h 5 min`,
/// `2 days`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Elapsed(pub u64);

impl fmt::Display for Elapsed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.0 / 1_000;
        let write_units =
            |f: &mut fmt::Formatter<'_>, large: u64, unit: &str, small: u64, small_unit: &str| {
                if small == 0 {
                    write!(f, "{large} {unit}")
                } else {
                    write!(f, "{large} {unit} {small} {small_unit}")
                }
            };
        match seconds {
            0..60 => write!(f, "{seconds} s"),
            60..3_600 => write_units(f, seconds / 60, "min", seconds % 60, "s"),
            3_600..172_800 => write_units(f, seconds / 3_600, "h", seconds / 60 % 60, "min"),
            _ => write!(f, "{} days", seconds / 86_400),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Elapsed;

    #[test]
    fn displays_at_most_two_units() {
        for (seconds, text) in [
            (0, "0 s"),
            (59, "59 s"),
            (60, "1 min"),
            (151, "2 min 31 s"),
            (3_600, "1 h"),
            (11_150, "3 h 5 min"),
            (172_799, "47 h 59 min"),
            (172_800, "2 days"),
        ] {
            assert_eq!(Elapsed(seconds * 1_000 + 999).to_string(), text);
        }
    }
}
