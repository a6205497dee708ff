//! What a caller wants otherwise than the config entries say.

use serde::{Deserialize, Serialize};
use syntax::{decoder::Fields, duration::GoDuration};

use crate::{
    Str,
    shape::is_zero,
    struct_hash::{Struct, number, text},
};

/// Settings for all of a chain. What has no value is as configured.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Overrides {
    /// Through which mesh gateways targets are called.
    pub mesh_gateway: Str,
    /// What all services speak. Without HTTP, routers and splitters do not count.
    pub protocol: Str,
    /// How long a new connection may take, in nanoseconds.
    pub connect_timeout: i64,
}

impl Overrides {
    /// Reads them in any official spelling.
    pub fn read(fields: &mut Fields<'_, '_>) -> Self {
        let gateway = fields.nested("OverrideMeshGateway", |fields| fields.text("Mode"));
        Self {
            mesh_gateway: gateway.unwrap_or_default(),
            protocol: fields.text("OverrideProtocol"),
            connect_timeout: fields.duration("OverrideConnectTimeout").unwrap_or_default().0,
        }
    }

    /// Refuses ways to mesh gateways that nobody knows.
    ///
    /// # Errors
    /// Why, in the official words.
    pub fn check(&self) -> Result<(), &'static str> {
        match &*self.mesh_gateway {
            "" | "none" | "local" | "remote" => Ok(()),
            _ => Err("Invalid OverrideMeshGateway.Mode parameter"),
        }
    }

    /// Tells a chain with these overrides from others: the first eight digits of the official hash.
    /// Empty if there are none.
    pub(super) fn hash(&self) -> String {
        if is_zero(self) {
            return String::new();
        }
        let gateway = Struct::named("MeshGatewayConfig").field("Mode", text(&self.mesh_gateway));
        let hash = Struct::named("")
            .field("OverrideMeshGateway", gateway.hash)
            .field("OverrideProtocol", text(&self.protocol))
            .field("OverrideConnectTimeout", number(self.connect_timeout))
            .hash;
        let digits = format!("{hash:x}");
        digits.get(..8).unwrap_or(&digits).to_owned()
    }

    /// The connect timeout, if there is one.
    pub(super) fn connect_timeout(&self) -> Option<GoDuration> {
        (self.connect_timeout > 0).then_some(GoDuration(self.connect_timeout))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hash_is_the_official_one() {
        let overrides = Overrides {
            mesh_gateway: "local".into(),
            protocol: "grpc".into(),
            connect_timeout: 22_000_000_000,
        };
        assert_eq!(overrides.hash(), "98809527");
        assert_eq!(Overrides::default().hash(), "");
    }
}
