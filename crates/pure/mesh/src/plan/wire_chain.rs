//! The encoding of a filter chain, which fails closed for the agents and proxies of 0.3 and 0.4.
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

#[derive(Serialize, Deserialize)]
#[serde(rename = "FilterChain", rename_all = "PascalCase")]
struct WireChain {
    matching: ChainMatch,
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
}

impl Serialize for FilterChain {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self {
            matching,
            mut tls,
            authorization,
            stat_prefix,
            max_connections,
            max_rate,
            required_names,
            mut forwarding,
        } = self.clone();
        let mut close = |reason: &str| {
            std::mem::replace(&mut forwarding, Forwarding::Closed { reason: reason.into() })
        };
        let limited_forwarding = max_rate.map(|_| close(RATE_NEEDS_UPGRADE));
        let has_jwt = authorization.as_ref().is_some_and(|it| !it.jwt_providers.is_empty());
        let protected_forwarding = has_jwt.then(|| close(NEEDS_UPGRADE));
        if let Some(DownstreamTls::Mutual { peers, .. }) = &mut tls {
            peers.retain(|peer| required_names.iter().all(|it| !it.peers.contains(peer)));
        }
        let wire = WireChain {
            matching,
            tls,
            authorization,
            stat_prefix,
            max_connections,
            max_rate,
            required_names,
            forwarding,
            protected_forwarding,
            limited_forwarding,
        };
        wire.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for FilterChain {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut wire = WireChain::deserialize(deserializer)?;
        if let Some(DownstreamTls::Mutual { peers, .. }) = &mut wire.tls {
            peers.extend(wire.required_names.iter().flat_map(|it| &it.peers).cloned());
        }
        let real = wire.limited_forwarding.or(wire.protected_forwarding);
        Ok(Self {
            matching: wire.matching,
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
