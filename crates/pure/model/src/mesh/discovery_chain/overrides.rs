//! Per-request overrides of a discovery chain's configuration.

use serde::{Deserialize, Serialize};
use syntax::{decoder::Fields, duration::GoDuration};

use crate::{
    MeshGatewayMode, Protocol,
    shape::is_zero,
    struct_hash::{StructHash, hash_i64, hash_str},
};

/// Overrides that apply to a whole chain. Empty or zero fields keep the configured values.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Overrides {
    /// Mesh gateway mode for all targets.
    pub mesh_gateway: MeshGatewayMode,
    /// Protocol of all services. A non-HTTP protocol disables routers and splitters.
    pub protocol: Protocol,
    /// Connect timeout, in nanoseconds.
    pub connect_timeout: i64,
}

impl Overrides {
    /// Reads the overrides in any spelling that Consul accepts.
    pub fn read(fields: &mut Fields<'_, '_>) -> Self {
        let gateway = fields.nested("OverrideMeshGateway", |fields| fields.text("Mode"));
        Self {
            mesh_gateway: gateway.unwrap_or_default().into(),
            protocol: fields.text("OverrideProtocol").into(),
            connect_timeout: fields.duration("OverrideConnectTimeout").unwrap_or_default().0,
        }
    }

    /// Validates the mesh gateway mode, with Consul's error message.
    pub fn validate(&self) -> Result<(), &'static str> {
        match self.mesh_gateway {
            MeshGatewayMode::Other(_) => Err("Invalid OverrideMeshGateway.Mode parameter"),
            _ => Ok(()),
        }
    }

    /// Returns the first eight hex digits of the hash that Consul computes for the overrides, or an
    /// empty string if no override is set.
    pub(super) fn hash(&self) -> String {
        if is_zero(self) {
            return String::new();
        }
        let gateway = StructHash::named("MeshGatewayConfig")
            .field("Mode", hash_str(self.mesh_gateway.as_str()));
        let hash = StructHash::named("")
            .field("OverrideMeshGateway", gateway.hash)
            .field("OverrideProtocol", hash_str(self.protocol.as_str()))
            .field("OverrideConnectTimeout", hash_i64(self.connect_timeout))
            .hash;
        let digits = format!("{hash:x}");
        digits.get(..8).unwrap_or(&digits).to_owned()
    }

    pub(super) fn connect_timeout(&self) -> Option<GoDuration> {
        (self.connect_timeout > 0).then_some(GoDuration(self.connect_timeout))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hash_matches_consul() {
        let overrides = Overrides {
            mesh_gateway: "local".into(),
            protocol: "grpc".into(),
            connect_timeout: 22_000_000_000,
        };
        assert_eq!(overrides.hash(), "98809527");
        assert_eq!(Overrides::default().hash(), "");
    }
}
