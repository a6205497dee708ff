//! The proxy plan: the complete configuration of one proxy, except for its leaf certificate and
//! key.

use std::time::Duration;

use model::{Str, Tenancy, acl::Required};
use serde::{Deserialize, Serialize};

pub use crate::plan::UpstreamError;
use crate::{
    authorize::{Decision, DefaultPolicy, authorize},
    rule::Rule,
    sidecar::{ApplicationAddress, HostPort, UpstreamSpec, plan_permissions},
    trust::Trust,
};

/// Complete configuration of a proxy. Plans that describe the same configuration compare equal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Plan {
    /// Service whose certificate the proxy presents.
    pub service: Str,
    /// Partition and namespace of the service.
    pub tenancy: Tenancy,
    /// Inbound listener; `None` for an outbound-only proxy.
    pub inbound: Option<Inbound>,
    /// Services that the proxy connects to.
    pub upstreams: Vec<Upstream>,
    /// Trusted CA roots.
    pub trust: Trust,
    /// Warnings about ignored parts of the registration, for the proxy's log.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

impl Plan {
    /// Returns the ACL permissions required to read this plan. They equal the permissions for the
    /// [`Sidecar`](crate::Sidecar) that the plan was built from.
    pub fn required_permissions(&self) -> Required {
        plan_permissions(
            &self.tenancy,
            &self.service,
            self.upstreams.iter().map(|upstream| &upstream.spec),
        )
    }
}

/// Configuration of a proxy's inbound listener.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Inbound {
    /// Address on which other proxies connect.
    pub listen: HostPort,
    /// Address to which authorized connections are forwarded.
    pub application: ApplicationAddress,
    /// Timeout for connecting to the application.
    pub application_timeout: Duration,
    /// Timeout for the TLS handshake.
    pub handshake_timeout: Duration,
    /// Intentions for this service, in precedence order.
    pub rules: Vec<Rule>,
    /// Policy for connections that match no intention.
    pub default: DefaultPolicy,
}

/// An upstream with its resolved endpoints.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Upstream {
    /// The upstream's destination and local listener.
    #[serde(rename = "Wanted")]
    pub spec: UpstreamSpec,
    /// Healthy endpoints, grouped by identity.
    #[serde(rename = "Callees")]
    pub endpoint_groups: Vec<EndpointGroup>,
    /// Reason that the upstream has no endpoints, or `None` if it has some.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "Obstacle")]
    pub error: Option<UpstreamError>,
}

/// Endpoints that share an SNI and a set of SPIFFE IDs. Their certificates are verified against the
/// CA roots of the upstream's peer; see [`Trust::upstream_bundle`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct EndpointGroup {
    /// Server name to send in the TLS handshake.
    pub sni: Str,
    /// SPIFFE IDs that the endpoints may present. The server's certificate must contain one of
    /// them. The list is never empty.
    #[serde(rename = "Ids")]
    pub spiffe_ids: Vec<Str>,
    /// Addresses to connect to. Never empty.
    pub endpoints: Vec<Endpoint>,
}

/// Address of a sidecar, gateway or Connect-native instance.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Endpoint {
    /// IP address or host name.
    pub address: Str,
    pub port: u16,
    /// Relative load balancing weight. Never 0.
    pub weight: u16,
}

impl Plan {
    /// Authorizes an inbound connection by the URI in the caller's certificate.
    pub fn authorize(&self, uri: &str) -> Decision {
        match &self.inbound {
            Some(inbound) => authorize(&inbound.rules, uri, &self.trust, inbound.default),
            None => Decision {
                allowed: false,
                reason: "This proxy has no inbound listener".into(),
                rule: None,
            },
        }
    }
}
