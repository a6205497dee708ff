//! Routes by which mesh gateways forward this cluster's peering connections.

use serde::{Deserialize, Serialize};

use crate::Str;

/// Maximum length of a TLS server name, in bytes.
const MAX_SERVER_NAME_LEN: usize = 253;

/// The addresses to which a mesh gateway forwards connections with one TLS server name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PeerRoute {
    /// `server.<datacenter>.peering.<trust domain>`, in lowercase.
    pub server_name: Str,
    /// Addresses as `host:port`. An IPv6 host may lack its brackets. Never empty.
    pub addresses: Vec<Str>,
}

impl PeerRoute {
    /// Returns `None` unless there are addresses and `server_name` is a peering server name. The
    /// name comes from another cluster, and must not capture a gateway's other traffic.
    pub fn new(server_name: &str, addresses: &[Str]) -> Option<Self> {
        let name = server_name.to_ascii_lowercase();
        let is_label = |label: &&str| {
            !label.is_empty()
                && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
        };
        let labels: Vec<&str> = name.split('.').collect();
        let is_valid = name.len() <= MAX_SERVER_NAME_LEN
            && matches!(labels[..], ["server", _, "peering", _, _])
            && labels.iter().all(is_label);
        (is_valid && !addresses.is_empty())
            .then(|| Self { server_name: name.as_str().into(), addresses: addresses.to_vec() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn routes_only_peering_server_names() {
        let addresses = [Str::from("10.0.0.1:8443")];
        let route = PeerRoute::new("server.DC_1.peering.abc.consul", &addresses).unwrap();
        assert_eq!(&*route.server_name, "server.dc_1.peering.abc.consul");
        assert_eq!(PeerRoute::new(&route.server_name, &[]), None);
        for name in [
            "server.dc1.consul",
            "server.*.peering.abc.consul",
            "server.default.peering.east.external.abc.consul",
        ] {
            assert_eq!(PeerRoute::new(name, &addresses), None, "{name}");
        }
    }
}
