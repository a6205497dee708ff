//! Release numbers of Consul.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

/// A Consul release, 1.14 or later. A version without a patch number, such as 1.16, means 1.16.0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ConsulVersion(u16, u16, u16);

/// The minor and patch numbers of the 1.x releases that introduced a feature, oldest first. All but
/// the last are backports. Empty if the community edition lacks the feature.
pub(super) type Since = &'static [(u16, u16)];

impl ConsulVersion {
    pub const OLDEST: Self = Self(1, 14, 0);

    pub const fn new(major: u16, minor: u16, patch: u16) -> Self {
        Self(major, minor, patch)
    }

    /// Parses a release number, also one before 1.14. A suffix such as `-dev` or `:REVISION` is
    /// ignored.
    pub fn parse_any(text: &str) -> Option<Self> {
        let text = text.strip_prefix('v').unwrap_or(text);
        let numbers = text.split(|c: char| c != '.' && !c.is_ascii_digit()).next()?;
        let numbers: Option<Vec<u16>> = numbers.split('.').map(|part| part.parse().ok()).collect();
        match numbers?[..] {
            [major, minor] => Some(Self(major, minor, 0)),
            [major, minor, patch] => Some(Self(major, minor, patch)),
            _ => None,
        }
    }

    pub(super) fn has(self, since: Since) -> bool {
        let is_reached = |&(minor, patch): &(u16, u16)| self >= Self(1, minor, patch);
        since.last().is_some_and(is_reached)
            || since.iter().any(|release| release.0 == self.1 && is_reached(release))
    }
}

impl Default for ConsulVersion {
    fn default() -> Self {
        Self(1, 22, 0)
    }
}

impl FromStr for ConsulVersion {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::parse_any(text).filter(|version| *version >= Self::OLDEST).ok_or_else(|| {
            let text = model::sanitize_name(text);
            format!(
                "\"{text}\" is not a supported Consul version; use 1.14 or later, such as 1.16.7"
            )
        })
    }
}

impl fmt::Display for ConsulVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.0, self.1, self.2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backport_applies_only_within_its_series() {
        let has = |text: &str| text.parse::<ConsulVersion>().unwrap().has(&[(14, 7), (15, 3)]);
        assert!(["1.14.7", "v1.15.3", "1.16", "1.22.0dev:abc", "2.0.1+ent"].into_iter().all(has));
        assert!(!["1.14", "1.14.6", "1.15.2"].into_iter().any(has));
    }

    #[test]
    fn rejects_old_and_malformed_versions() {
        for text in ["1.13.9", "1", "", "1.x", "1.14.1.1", "1.99999"] {
            assert!(text.parse::<ConsulVersion>().is_err(), "{text}");
        }
    }
}
