//! The `ingress-gateway` config entry, which exposes mesh services to external traffic.

mod tls;

use std::collections::{BTreeMap, BTreeSet};

pub use tls::{GatewayTls, GatewayTlsSds, IngressServiceTls};

use super::{
    HeaderModifiers, InvalidEntry, PassiveHealthCheck,
    hostname::is_domain_name,
    settings::{entry, settings},
    validation::{reject, validate_entry_meta},
};
use crate::{Nullable, Protocol, ServiceName, Str, shape::is_zero};

/// Wildcard that matches every service or host.
const WILDCARD: &str = "*";

entry! {
    /// An `ingress-gateway` config entry. The entry's name is the gateway's service name.
    pub struct IngressGateway {
        /// Default TLS settings for all listeners.
        tls: GatewayTls as "TLS",
        listeners: Nullable<Vec<IngressListener>> as "Listeners",
        /// Default limits for all upstream services.
        defaults: Option<IngressDefaults> as "Defaults" unless "is_zero",
    }
}

settings! {
    /// Limits on traffic from a gateway to each service. Zero selects the default.
    pub struct IngressDefaults {
        max_connections: u32 as "MaxConnections",
        /// Maximum number of requests waiting for a connection.
        max_pending_requests: u32 as "MaxPendingRequests",
        max_concurrent_requests: u32 as "MaxConcurrentRequests",
        /// Outlier detection settings.
        passive_health_check: Option<PassiveHealthCheck> as "PassiveHealthCheck" unless "is_zero",
    }

    /// A listener of an ingress gateway.
    pub struct IngressListener {
        port: i64 as "Port",
        /// Listener protocol: `tcp`, `http`, `http2` or `grpc`.
        protocol: Protocol as "Protocol",
        /// Overrides the gateway's TLS settings.
        tls: Option<GatewayTls> as "TLS" unless "is_zero",
        /// Upstream services. A `tcp` listener has exactly one.
        services: Nullable<Vec<IngressService>> as "Services",
    }

    /// A service exposed on a listener.
    pub struct IngressService {
        /// Service name, or `*` for all services.
        name: ServiceName as "Name",
        /// Hostnames routed to this service.
        hosts: Nullable<Vec<Str>> as "Hosts",
        /// Certificate settings for `hosts`.
        tls: Option<IngressServiceTls> as "TLS" unless "is_zero",
        request_headers: Option<HeaderModifiers> as "RequestHeaders" unless "is_zero",
        response_headers: Option<HeaderModifiers> as "ResponseHeaders" unless "is_zero",
        /// Maximum number of connections. Zero selects the gateway's default.
        max_connections: u32 as "MaxConnections" unless "is_zero",
        /// Maximum number of requests waiting for a connection.
        max_pending_requests: u32 as "MaxPendingRequests" unless "is_zero",
        /// Maximum number of concurrent requests.
        max_concurrent_requests: u32 as "MaxConcurrentRequests" unless "is_zero",
        /// Outlier detection settings.
        passive_health_check: Option<PassiveHealthCheck> as "PassiveHealthCheck" unless "is_zero",
        meta: BTreeMap<Str, Str> as "Meta" unless "is_zero",
        /// Namespace of the service. Defaults to the gateway's namespace.
        namespace: Str as "Namespace" unless "is_zero",
        /// Partition of the service. Defaults to the gateway's partition.
        partition: Str as "Partition" unless "is_zero",
    }
}

impl IngressGateway {
    pub(super) fn normalize(&mut self) -> Result<(), InvalidEntry> {
        for listener in &mut *self.listeners {
            listener.protocol = match &listener.protocol {
                Protocol::Unset => Protocol::Tcp,
                protocol => protocol.as_str().to_lowercase().into(),
            };
        }
        validate_entry_meta(&self.meta)?;
        let problem = self.tls.problem().or_else(|| {
            let mut ports = BTreeSet::new();
            self.listeners.iter().find_map(|listener| {
                let port = listener.port;
                let is_new = ports.insert(port);
                let duplicate = (!is_new).then(|| format!("port {port} declared on two listeners"));
                duplicate.or_else(|| listener.problem()).or_else(|| self.services_problem(listener))
            })
        });
        problem.map_or(Ok(()), reject)
    }

    /// Returns the first validation error among a listener's services.
    fn services_problem(&self, listener: &IngressListener) -> Option<String> {
        let mut names = BTreeSet::new();
        let mut hosts = BTreeSet::new();
        let port = listener.port;
        for service in &*listener.services {
            if let Some(direction) = service.unsupported_header_direction(listener) {
                let name = &*service.name;
                return Some(format!(
                    "{direction} headers only valid for http, http2 and grpc protocols \
                     (service {name:?} on listener on port {port})"
                ));
            }
            if let Some(problem) = service.problem(listener) {
                return Some(format!("{problem} (listener on port {port})"));
            }
            let name = &*service.name;
            if !names.insert((&*service.partition, &*service.namespace, name)) {
                return Some(format!(
                    "Service {name} cannot be added multiple times (listener on port {port})"
                ));
            }
            if let Some(problem) = tls::certificate_problem(&self.tls, listener, service) {
                return Some(problem);
            }
            for host in &*service.hosts {
                if !hosts.insert(host) {
                    return Some(format!(
                        "Hosts must be unique within a specific listener (listener on port {port})"
                    ));
                }
                if let Some(problem) = host_problem(self.tls.enabled, host) {
                    return Some(problem);
                }
            }
        }
        None
    }
}

impl IngressListener {
    fn problem(&self) -> Option<String> {
        let port = self.port;
        let protocol = &self.protocol;
        if *protocol != Protocol::Tcp && !protocol.is_http_like() {
            return Some(format!(
                "protocol must be 'tcp', 'http', 'http2', or 'grpc'. '{protocol}' is an unsupported protocol"
            ));
        }
        if self.services.is_empty() {
            return Some(format!("No service declared for listener with port {port}"));
        }
        if *protocol == Protocol::Tcp && self.services.len() > 1 {
            return Some(format!(
                "Multiple services per listener are only supported for L7 protocols, 'http', 'grpc' and 'http2' \
                 (listener on port {port})"
            ));
        }
        self.tls.as_ref().and_then(GatewayTls::problem)
    }
}

impl IngressService {
    /// Returns `"request"` or `"response"` if the service modifies headers in that direction
    /// although the listener's protocol is not HTTP-based.
    fn unsupported_header_direction(&self, listener: &IngressListener) -> Option<&'static str> {
        let headers = [("request", &self.request_headers), ("response", &self.response_headers)];
        let is_set = |headers: &Option<HeaderModifiers>| {
            headers.as_ref().is_some_and(|headers| !is_zero(headers))
        };
        let modified = headers.into_iter().find(|(_, headers)| is_set(headers));
        modified.filter(|_| !listener.protocol.is_http_like()).map(|(direction, _)| direction)
    }

    /// Returns an error message if the service is invalid on `listener`. The caller appends the
    /// listener's port to the message.
    fn problem(&self, listener: &IngressListener) -> Option<String> {
        let name = &*self.name;
        let is_tcp = listener.protocol == Protocol::Tcp;
        let text = if is_tcp && name == WILDCARD {
            "Wildcard service name is only valid for protocol = 'http'"
        } else if is_tcp && !self.hosts.is_empty() {
            "Associating hosts to a service is not supported for the tcp protocol"
        } else if name.is_empty() {
            "Service name cannot be blank"
        } else if name == WILDCARD && !self.hosts.is_empty() {
            "Associating hosts to a wildcard service is not supported"
        } else if &*self.namespace == WILDCARD {
            "Wildcard namespace is not supported for ingress services"
        } else {
            return None;
        };
        Some(text.to_owned())
    }
}

fn host_problem(has_tls: bool, host: &str) -> Option<String> {
    let is_wildcard = host == WILDCARD;
    if is_wildcard && has_tls {
        let text = "Host '*' is not allowed when TLS is enabled, all hosts must be valid DNS \
                    records to add as a DNSSAN";
        return Some(text.to_owned());
    }
    if !is_wildcard && !is_domain_name(host) {
        return Some(format!("Host {host:?} must be a valid DNS hostname"));
    }
    let rest = host.strip_prefix("*.").unwrap_or(host);
    (!is_wildcard && rest.contains('*')).then(|| {
        format!(
            "Host {host:?} is not valid, a wildcard specifier is only allowed as the leftmost label"
        )
    })
}
