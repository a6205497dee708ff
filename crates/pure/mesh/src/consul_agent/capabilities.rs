//! The protective settings that each version of Consul's agent understands.

use serde::{Deserialize, Serialize};

/// Ordered by version. The default is an unknown version, which is assumed to understand none.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Capabilities {
    pub(super) jwt: bool,
    pub(super) certificate_files: bool,
    /// `Contains` and `IgnoreCase` in the header conditions of intentions.
    pub(super) loose_headers: bool,
}

impl Capabilities {
    /// Parses a version such as `1.20.1` or `1.22.0dev:9f62fb41`.
    pub fn of_version(version: &str) -> Self {
        let numbers = version.split(|c: char| !c.is_ascii_digit()).take(3);
        let numbers: Vec<u32> = numbers.map_while(|number| number.parse().ok()).collect();
        let is_at_least = |first: [u32; 3]| numbers.as_slice() >= first.as_slice();
        Self {
            // 1.16.0 accepts a JWT regardless of the caller's identity.
            jwt: is_at_least([1, 16, 1]),
            certificate_files: is_at_least([1, 19, 0]),
            loose_headers: is_at_least([1, 20, 1]),
        }
    }
}
