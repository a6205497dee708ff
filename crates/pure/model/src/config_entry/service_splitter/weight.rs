//! Split weights: percentages with two decimal places.

use std::{num::ParseFloatError, str::FromStr};

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use syntax::decoder::Fields;

use crate::config_entry::settings::Setting;

/// A weight in hundredths of a percent, serialized as a percentage such as `33.33`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Weight(i32);

impl Weight {
    /// Returns the weight in hundredths of a percent, or 0 if it is negative.
    pub fn hundredths(self) -> u32 {
        u32::try_from(self.0).unwrap_or(0)
    }

    /// Converts a percentage, rounding to two decimal places.
    fn from_percent(percent: f64) -> Self {
        Self((percent * 100.0).round() as i32)
    }

    /// Returns this percentage of `whole`, rounded.
    pub(crate) fn percentage_of(self, whole: Self) -> Self {
        let product = i64::from(self.0) * i64::from(whole.0);
        let rounded = (product + 5_000).div_euclid(10_000);
        Self(i32::try_from(rounded).unwrap_or(i32::MAX))
    }

    /// Returns the total weight, in percent.
    pub fn sum(weights: impl Iterator<Item = Self>) -> f64 {
        weights.map(|Self(hundredths)| i64::from(hundredths)).sum::<i64>() as f64 / 100.0
    }
}

impl FromStr for Weight {
    type Err = ParseFloatError;

    fn from_str(text: &str) -> Result<Self, ParseFloatError> {
        text.parse().map(Self::from_percent)
    }
}

impl Setting for Weight {
    fn read(fields: &mut Fields<'_, '_>, name: &'static str) -> Self {
        fields.number(name)
    }
}

impl Serialize for Weight {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match (self.0 / 100, self.0 % 100) {
            (whole, 0) => serializer.serialize_i32(whole),
            _ => serializer.serialize_f64(f64::from(self.0) / 100.0),
        }
    }
}

impl<'de> Deserialize<'de> for Weight {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        f64::deserialize(deserializer).map(Self::from_percent)
    }
}
