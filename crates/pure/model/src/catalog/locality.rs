//! Locality of a node or service instance.

use serde::{Deserialize, Serialize};
use syntax::decoder::Fields;

use crate::Str;

/// An operator-defined region and zone.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Locality {
    /// The region, such as `us-west-1`.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub region: Str,
    /// The zone within the region, such as `us-west-1a`.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub zone: Str,
}

impl Locality {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zone_requires_region() {
        let problem = |region: &str, zone: &str| {
            Locality { region: region.into(), zone: zone.into() }.problem()
        };
        assert_eq!(problem("", "z"), Some("zone cannot be set without region"));
        assert_eq!((problem("r", "z"), problem("r", ""), problem("", "")), (None, None, None));
    }
}
