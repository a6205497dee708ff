//! The encoding of a filter chain, which fails closed for the agents and proxies of 0.3 to 0.6.
//!
//! They ignore unknown fields, and keep their previous plan if they cannot decode a new one. A
//! chain with a protection that they do not know is therefore encoded as closed, with its real
//! forwarding in another field. A protection that concerns only some peers closes it only to them.

use model::Str;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::listener::{
    Authorization, ChainMatch, DownstreamTls, FilterChain, Forwarding, RequiredName,
};

const NEEDS_UPGRADE: &str =
    "a setting that protects the service needs version 0.4; upgrade the agent and the proxy";
const RATE_NEEDS_UPGRADE: &str =
    "a peer's rate limit needs a version after 0.4; upgrade the agent and the gateway";
const PORT_NEEDS_UPGRADE: &str =
    "named ports and caller_header need a version after 0.6; upgrade the agent and the proxy";

#[derive(Serialize, Deserialize)]
#[serde(rename = "FilterChain", rename_all = "PascalCase")]
struct WireChain {
    matching: ChainMatch,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    port: Option<Str>,
    /// Lacks the peers of `required_names`.
    tls: Option<DownstreamTls>,
    authorization: Option<Authorization>,
    stat_prefix: Str,
    max_connections: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    max_rate: Option<u32>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    required_names: Vec<RequiredName>,
    forwarding: Forwarding,
    /// The real forwarding of a chain that is closed for 0.3. It takes precedence over
    /// `forwarding`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    protected_forwarding: Option<Forwarding>,
    /// The same for a chain that is also closed for 0.4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    limited_forwarding: Option<Forwarding>,
    /// The same for a chain that is closed up to 0.6.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    port_forwarding: Option<Forwarding>,
}

/// Serializes a listener's chains. A chain that those of named ports follow is also closed up to
/// 0.6, which would use it for the callers of every port.
pub(super) fn serialize_all<S: Serializer>(
    chains: &[FilterChain],
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(chains.iter().enumerate().map(|(index, chain)| {
        WireChain::new(chain, chains.get(index + 1).is_some_and(|next| next.port.is_some()))
    }))
}

impl Serialize for FilterChain {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        WireChain::new(self, false).serialize(serializer)
    }
}

impl WireChain {
    fn new(chain: &FilterChain, precedes_port: bool) -> Self {
        let FilterChain {
            matching,
            port,
            mut tls,
            authorization,
            stat_prefix,
            max_connections,
            max_rate,
            required_names,
            mut forwarding,
        } = chain.clone();
        let has_header =
            matches!(&forwarding, Forwarding::Http(it) if !it.caller_header.is_ignored());
        let mut close = |reason: &str| {
            std::mem::replace(&mut forwarding, Forwarding::Closed { reason: reason.into() })
        };
        let port_forwarding =
            (precedes_port || port.is_some() || has_header).then(|| close(PORT_NEEDS_UPGRADE));
        let limited_forwarding = max_rate.map(|_| close(RATE_NEEDS_UPGRADE));
        let has_jwt = authorization.as_ref().is_some_and(|it| !it.jwt_providers.is_empty());
        let protected_forwarding = has_jwt.then(|| close(NEEDS_UPGRADE));
        if let Some(DownstreamTls::Mutual { peers, .. }) = &mut tls {
            peers.retain(|peer| required_names.iter().all(|it| !it.peers.contains(peer)));
        }
        Self {
            matching,
            port,
            tls,
            authorization,
            stat_prefix,
            max_connections,
            max_rate,
            required_names,
            forwarding,
            protected_forwarding,
            limited_forwarding,
            port_forwarding,
        }
    }
}

impl<'de> Deserialize<'de> for FilterChain {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut wire = WireChain::deserialize(deserializer)?;
        if let Some(DownstreamTls::Mutual { peers, .. }) = &mut wire.tls {
            peers.extend(wire.required_names.iter().flat_map(|it| &it.peers).cloned());
        }
        let real = wire.port_forwarding.or(wire.limited_forwarding).or(wire.protected_forwarding);
        Ok(Self {
            matching: wire.matching,
            port: wire.port,
            tls: wire.tls,
            authorization: wire.authorization,
            stat_prefix: wire.stat_prefix,
            max_connections: wire.max_connections,
            max_rate: wire.max_rate,
            required_names: wire.required_names,
            forwarding: real.unwrap_or(wire.forwarding),
        })
    }
}
