//! The plan of one proxy: everything that it has to know but its own key.

use std::time::Duration;

use model::{Str, Tenancy, acl::Required};
use serde::{Deserialize, Serialize};

use crate::{
    authorize::{Decision, DefaultPolicy, authorize},
    rule::Rule,
    sidecar::{Application, Listen, Wanted, to_follow},
    trust::Trust,
};

/// What a proxy does. Plans that say the same are equal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Plan {
    /// The service whose certificate it shows.
    pub service: Str,
    /// Where that is.
    pub tenancy: Tenancy,
    /// Who is let in; `None` for a proxy that only calls.
    pub inbound: Option<Inbound>,
    /// Who is called.
    pub upstreams: Vec<Upstream>,
    /// Whose certificates count.
    pub trust: Trust,
    /// Parts of the registration that have no effect, for the proxy's log.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

impl Plan {
    /// The rights to it, the same as to the plan of a [`Sidecar`](crate::Sidecar) that asks for
    /// the same.
    pub fn requires(&self) -> Required {
        to_follow(&self.tenancy, &self.service, self.upstreams.iter().map(|called| &called.wanted))
    }
}

/// Who is let in, and to what.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Inbound {
    /// Where other proxies call.
    pub listen: Listen,
    /// What they are let through to.
    pub application: Application,
    /// How long connecting to it may take.
    pub application_timeout: Duration,
    /// How long a handshake may take.
    pub handshake_timeout: Duration,
    /// The intentions about this service, the one that decides first.
    pub rules: Vec<Rule>,
    /// What holds without any.
    pub default: DefaultPolicy,
}

/// A service that is called.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Upstream {
    /// Which one, and where its callers find it.
    pub wanted: Wanted,
    /// Who can take the calls, healthy ones only.
    pub callees: Vec<Callee>,
    /// Why there is nobody.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<Obstacle>,
}

/// Instances that are called by one server name and answer with one identity. They are verified by
/// the roots of `Wanted::peer`, see [`Trust::of_called`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Callee {
    /// The server name to ask for.
    pub sni: Str,
    /// The SPIFFE URIs of which one must be in the answering certificate; never empty.
    pub ids: Vec<Str>,
    /// Where they are; never empty.
    pub endpoints: Vec<Endpoint>,
}

/// A sidecar, a gateway or an instance that speaks mutual TLS itself.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Endpoint {
    /// IP address or host name.
    pub address: Str,
    /// Port.
    pub port: u16,
    /// Its share of the calls, beside those of the others; never 0.
    pub weight: u16,
}

/// Why a service cannot be called.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "PascalCase")]
pub enum Obstacle {
    /// No prepared query has this name or ID.
    #[error("no prepared query matches this name: see GET /v1/query")]
    NoQuery,
    /// The prepared query finds nothing.
    #[error("the prepared query finds no healthy instance with a sidecar")]
    EmptyQuery,
    /// ACLs hide instances, and the visible ones cannot be called.
    #[error(
        "ACLs hide its instances: the proxy's token needs service:read on the service and its \
         sidecar, and node:read on their nodes"
    )]
    Hidden,
    /// It is in another datacenter.
    #[error("it is in another datacenter: peer the clusters and set destination_peer")]
    OtherDatacenter,
    /// There is no such peering, or it is being deleted.
    #[error("there is no such peer: see `consul peering list`")]
    NoPeer,
    /// The peer's roots have not come yet.
    #[error("the peer has not sent its CA roots yet")]
    NoBundle,
    /// The peer's roots cannot be trusted.
    #[error("the peer claims to be this cluster: its CA roots are refused")]
    FalseBundle,
    /// Nobody takes calls through the mesh.
    #[error("it has no instance with a sidecar; from a peer it must be exported to this cluster")]
    NoInstance,
    /// All are critical.
    #[error("none of its instances is healthy")]
    Unhealthy,
}

impl Plan {
    /// Decides about a connection by the URI of the caller's certificate.
    pub fn authorize(&self, uri: &str) -> Decision {
        match &self.inbound {
            Some(inbound) => authorize(&inbound.rules, uri, &self.trust, inbound.default),
            None => {
                Decision { allowed: false, reason: "This proxy lets nobody in".into(), rule: None }
            }
        }
    }
}
