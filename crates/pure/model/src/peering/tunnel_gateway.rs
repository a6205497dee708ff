//! The keys of a mesh gateway's `Proxy.Config` that concern tunnels.

use serde_json::Value;

use crate::NodeService;

/// Key that marks a gateway which peers cannot dial.
pub const OUTBOUND_ONLY: &str = "outbound_only";
/// Key of the port on which a hub's gateway accepts local calls to outbound-only peers.
pub const TUNNEL_PORT: &str = "tunnel_port";
pub const DEFAULT_TUNNEL_PORT: u16 = 8446;

pub fn is_outbound_only(gateway: &NodeService) -> bool {
    gateway.proxy.config.get(OUTBOUND_ONLY).is_some_and(|value| *value == true || *value == "true")
}

/// Returns the gateway's [`TUNNEL_PORT`], or `None` if the value is not a port.
pub fn tunnel_port(gateway: &NodeService) -> Option<u16> {
    let port: u16 = match gateway.proxy.config.get(TUNNEL_PORT) {
        None | Some(Value::Null) => DEFAULT_TUNNEL_PORT,
        Some(Value::String(text)) => text.parse().ok()?,
        // Go's encoders may write an integer as `8446.0`, which Rust prints without the fraction.
        Some(number) => number.as_f64()?.to_string().parse().ok()?,
    };
    (port != 0).then_some(port)
}
