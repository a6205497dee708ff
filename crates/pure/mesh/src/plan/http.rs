//! HTTP handling and routes of a filter chain.

use std::time::Duration;

use model::{
    Str,
    config_entry::{
        HashPolicy, HeaderModifiers, HttpRouteMatch, JwtRequirement, RequestNormalization,
    },
};
use serde::{Deserialize, Serialize};

use super::cluster::Protocol;
use crate::jwt::Provider;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Http {
    /// Never [`Protocol::Tcp`].
    pub protocol: Protocol,
    /// Consul's name for the route configuration. Filter chains of a plan that share the name also
    /// have the same virtual hosts.
    pub route_name: Str,
    pub virtual_hosts: Vec<VirtualHost>,
    pub client_cert_header: ClientCertHeader,
    #[serde(default, skip_serializing_if = "CallerHeader::is_ignored")]
    pub caller_header: CallerHeader,
    /// Applied before intentions and routes see a request. `None` leaves requests as they are.
    pub normalization: Option<RequestNormalization>,
    /// `envoy_listener_tracing_json`.
    pub tracing_json: Option<Str>,
    /// Maximum size of a request's headers, in KiB.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_request_headers_kb: Option<u32>,
    /// The providers that [`Route::jwt`] names. `None` unless the proxy is an API gateway.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub jwt_providers: Option<Vec<Provider>>,
    /// Set at a listener for clients outside the mesh, which appends the client's address to
    /// `x-forwarded-for`: the number of trusted proxies in front of it. With 0, it also overwrites
    /// `x-forwarded-proto`. `None` forwards both headers as they arrive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trusted_hops: Option<u32>,
}

/// Treatment of `x-forwarded-client-cert` in the forwarded request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClientCertHeader {
    /// Removes the header, but only after authorization has read it.
    Sanitize,
    /// Replaces the header with the client's certificate, as a mesh gateway must.
    SanitizeSet,
    /// Appends the client's certificate.
    AppendForward,
}

/// Treatment of [`model::mesh::caller_header::NAME`] in the forwarded request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum CallerHeader {
    /// Forwards it like any other header.
    #[default]
    Ignore,
    /// Removes it in any spelling, also from trailers. Nothing is relayed unparsed.
    Remove,
    /// Like `Remove`, and then sets it to the identity that the intention check used. Only for the
    /// built-in proxy.
    Set,
}

impl CallerHeader {
    pub const fn is_ignored(&self) -> bool {
        matches!(self, Self::Ignore)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct VirtualHost {
    pub name: Str,
    /// In Envoy's syntax; `*` matches every host. A request for no listed host gets 404.
    pub domains: Vec<Str>,
    /// The first match applies. A request without one gets 404.
    pub routes: Vec<Route>,
    pub request_headers: HeaderModifiers,
    pub response_headers: HeaderModifiers,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Route {
    /// The default matches every request.
    pub matching: HttpRouteMatch,
    /// The clusters that share the route's requests. Empty only if `failure` is set.
    pub clusters: Vec<WeightedCluster>,
    /// Replacement for the matched prefix of the path. If empty, the path is not rewritten.
    pub prefix_rewrite: Str,
    /// Sets `Host` to the host name of the chosen endpoint.
    pub rewrites_host: bool,
    /// `None` selects Envoy's default of 15 seconds, and zero disables the timeout.
    pub timeout: Option<Duration>,
    /// `None` selects the proxy's default, and zero disables the timeout.
    pub idle_timeout: Option<Duration>,
    /// Envoy's retry conditions. Without any, nothing is retried.
    pub retry_on: Vec<Str>,
    pub retry_status_codes: Vec<u32>,
    /// Zero selects Envoy's default of one.
    pub num_retries: u32,
    pub request_headers: HeaderModifiers,
    pub response_headers: HeaderModifiers,
    pub hash_policies: Vec<HashPolicy>,
    /// An API gateway's requirements. A request that does not meet all of them gets 403.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub jwt: Vec<JwtRequirement>,
    /// The reason for which an API gateway responds with 503 instead of forwarding.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct WeightedCluster {
    pub cluster: Str,
    /// Share of the route's requests, in hundredths of a percent.
    pub weight: u32,
    pub request_headers: HeaderModifiers,
    pub response_headers: HeaderModifiers,
}

impl Route {
    /// Creates a route that sends every request to `cluster`.
    pub fn to_cluster(cluster: Str) -> Self {
        let only = WeightedCluster { cluster, weight: 10_000, ..WeightedCluster::default() };
        Self { clusters: vec![only], ..Self::default() }
    }

    /// Returns `true` if the rewrite also replaces a slash that follows the matched prefix, which
    /// it would otherwise double: with `/v1` rewritten to `/`, `/v1/a` becomes `/a`.
    pub fn rewrite_absorbs_slash(&self) -> bool {
        let prefix = &self.matching.path_prefix;
        self.prefix_rewrite.ends_with('/') && !prefix.is_empty() && !prefix.ends_with('/')
    }
}

impl Http {
    /// Creates a configuration with one virtual host, `host_name`, for all domains.
    pub fn new(protocol: Protocol, route_name: Str, host_name: Str, routes: Vec<Route>) -> Self {
        let host = VirtualHost {
            name: host_name,
            domains: vec!["*".into()],
            routes,
            request_headers: HeaderModifiers::default(),
            response_headers: HeaderModifiers::default(),
        };
        Self {
            protocol,
            route_name,
            virtual_hosts: vec![host],
            client_cert_header: ClientCertHeader::Sanitize,
            caller_header: CallerHeader::Ignore,
            normalization: None,
            tracing_json: None,
            max_request_headers_kb: None,
            jwt_providers: None,
            trusted_hops: None,
        }
    }
}
