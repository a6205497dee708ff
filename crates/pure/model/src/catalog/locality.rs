//! Locality of a node or service instance.

use std::fmt;

use serde::{Deserialize, Serialize};
use syntax::decoder::Fields;

use crate::Str;

/// Maximum length of a region or zone that is exchanged with peers, in bytes.
const MAX_NAME_LEN: usize = 255;

/// An operator-defined region and zone.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Locality {
    /// The region, such as `us-west-1`.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub region: Str,
    /// The zone within the region, such as `us-west-1a`.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub zone: Str,
}

/// The distance of an instance from a caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Proximity {
    Zone,
    Region,
    /// Another region, or an unknown one.
    Elsewhere,
}

impl Proximity {
    pub const NEAREST_FIRST: [Self; 3] = [Self::Zone, Self::Region, Self::Elsewhere];
}

impl Locality {
    /// Returns `None` if there is no region, or a name is too long or has a control character.
    pub fn checked(region: &str, zone: &str) -> Option<Self> {
        let is_valid = |name: &str| name.len() <= MAX_NAME_LEN && !name.contains(char::is_control);
        (!region.is_empty() && is_valid(region) && is_valid(zone))
            .then(|| Self { region: region.into(), zone: zone.into() })
    }

    /// Returns the locality of an instance: its own, or else its node's.
    pub fn inherited<'l>(service: Option<&'l Self>, node: Option<&'l Self>) -> Option<&'l Self> {
        service.into_iter().chain(node).find(|locality| !locality.region.is_empty())
    }

    /// Compares zones only within a region, because regions may use the same zone names.
    pub fn proximity(&self, other: Option<&Self>) -> Proximity {
        match other.filter(|other| other.region == self.region) {
            Some(other) if !self.zone.is_empty() && other.zone == self.zone => Proximity::Zone,
            Some(_) => Proximity::Region,
            None => Proximity::Elsewhere,
        }
    }

    /// Decodes a `Locality` object, accepting the same key spellings as Consul.
    pub fn read(fields: &mut Fields<'_, '_>) -> Self {
        Self { region: fields.text("Region"), zone: fields.text("Zone") }
    }

    /// Returns an error message if a zone is set without a region.
    pub fn problem(&self) -> Option<&'static str> {
        let zone_without_region = self.region.is_empty() && !self.zone.is_empty();
        zone_without_region.then_some("zone cannot be set without region")
    }
}

impl fmt::Display for Locality {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separator = if self.zone.is_empty() { "" } else { "/" };
        write!(f, "{}{separator}{}", self.region.escape_debug(), self.zone.escape_debug())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zones_match_only_within_a_region() {
        let from = |own: &str, region, zone| {
            Locality::checked("r", own).unwrap().proximity(Locality::checked(region, zone).as_ref())
        };
        assert_eq!(from("a", "r", "a"), Proximity::Zone);
        assert_eq!([from("a", "r", "b"), from("", "r", "")], [Proximity::Region; 2]);
        assert_eq!([from("a", "s", "a"), from("a", "", "")], [Proximity::Elsewhere; 2]);
    }

    #[test]
    fn rejects_long_names_and_control_characters() {
        assert_eq!(Locality::checked(&"r".repeat(256), ""), None);
        assert_eq!(Locality::checked("r", "\x1b[2J"), None);
    }

    #[test]
    fn zone_requires_region() {
        let problem = |region: &str, zone: &str| {
            Locality { region: region.into(), zone: zone.into() }.problem()
        };
        assert_eq!(problem("", "z"), Some("zone cannot be set without region"));
        assert_eq!((problem("r", "z"), problem("r", ""), problem("", "")), (None, None, None));
    }
}
