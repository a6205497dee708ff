//! The encoding of a filter chain, which fails closed for agents and proxies of 0.3.
//!
//! They ignore unknown fields, and keep their previous plan if they cannot decode a new one. A
//! chain with a protection that they do not know is therefore encoded as closed, with its real
//! forwarding in another field.

use model::Str;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::listener::{Authorization, ChainMatch, DownstreamTls, FilterChain, Forwarding};

const NEEDS_UPGRADE: &str =
    "a setting that protects the service needs version 0.4; upgrade the agent and the proxy";

#[derive(Serialize, Deserialize)]
#[serde(rename = "FilterChain", rename_all = "PascalCase")]
struct WireChain {
    matching: ChainMatch,
    tls: Option<DownstreamTls>,
    authorization: Option<Authorization>,
    stat_prefix: Str,
    max_connections: Option<u32>,
    forwarding: Forwarding,
    /// The real forwarding of a chain that is encoded as closed. It takes precedence over
    /// `forwarding`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    protected_forwarding: Option<Forwarding>,
}

fn needs_new_reader(chain: &FilterChain) -> bool {
    chain.authorization.as_ref().is_some_and(|it| !it.jwt_providers.is_empty())
}

impl Serialize for FilterChain {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self { matching, tls, authorization, stat_prefix, max_connections, mut forwarding } =
            self.clone();
        let protected_forwarding = needs_new_reader(self).then(|| {
            std::mem::replace(&mut forwarding, Forwarding::Closed { reason: NEEDS_UPGRADE.into() })
        });
        let wire = WireChain {
            matching,
            tls,
            authorization,
            stat_prefix,
            max_connections,
            forwarding,
            protected_forwarding,
        };
        wire.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for FilterChain {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let wire = WireChain::deserialize(deserializer)?;
        Ok(Self {
            matching: wire.matching,
            tls: wire.tls,
            authorization: wire.authorization,
            stat_prefix: wire.stat_prefix,
            max_connections: wire.max_connections,
            forwarding: wire.protected_forwarding.unwrap_or(wire.forwarding),
        })
    }
}
