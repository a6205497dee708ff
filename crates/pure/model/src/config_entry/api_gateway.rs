//! The `api-gateway` config entry, which defines the listeners that routes bind to.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    InvalidEntry, ResourceReference, Status,
    mesh::tls_problem,
    service_intentions::JwtRequirement,
    settings::{entry, settings},
    validation::{reject, validate_entry_meta},
};
use crate::{Nullable, Protocol, Str, shape::is_zero};

/// Entry kinds that hold a certificate.
const CERTIFICATE_KINDS: [&str; 2] = ["inline-certificate", "file-system-certificate"];

entry! {
    /// An `api-gateway` config entry. The entry's name is the gateway's service name.
    pub struct ApiGateway {
        listeners: Nullable<Vec<ApiGatewayListener>> as "Listeners",
        /// Reconciliation status, written by the servers.
        status: Status as "Status",
    }
}

settings! {
    /// A listener of an API gateway.
    pub struct ApiGatewayListener {
        /// Listener name, referenced by routes.
        name: Str as "Name",
        /// Hostname to match. Empty matches any host.
        hostname: Str as "Hostname",
        port: i64 as "Port",
        /// Listener protocol: `http` or `tcp`.
        protocol: Protocol as "Protocol",
        tls: ApiGatewayTls as "TLS",
        /// Policy that takes precedence over route settings.
        overrides: Option<ApiGatewayPolicy> as "Override" unless "is_zero",
        /// Policy that applies unless a route overrides it.
        defaults: Option<ApiGatewayPolicy> as "Default" unless "is_zero",
        /// Maximum size of a request's headers, in KiB. It overrides the proxy's setting.
        max_request_headers_kb: Option<u32> as "MaxRequestHeadersKB" unless "is_zero",
    }

    /// TLS settings of a listener.
    pub struct ApiGatewayTls {
        /// References to certificate entries. If there are none, the listener uses the gateway's
        /// leaf certificate if another TLS setting is present, and no TLS otherwise.
        certificates: Nullable<Vec<ResourceReference>> as "Certificates",
        /// Maximum TLS version: empty, `TLS_AUTO`, or `TLSv1_0` to `TLSv1_3`.
        max_version: Str as "MaxVersion",
        /// Minimum TLS version, with the same values as `max_version`.
        min_version: Str as "MinVersion",
        /// IANA cipher suite names. Applies only to TLS 1.2 and older.
        cipher_suites: Nullable<Vec<Str>> as "CipherSuites",
    }

    /// Authentication policy for requests to a listener.
    pub struct ApiGatewayPolicy {
        /// JWT authentication requirements.
        jwt: Option<JwtRequirement> as "JWT" unless "is_zero",
    }
}

impl ApiGateway {
    pub(super) fn normalize(&mut self) -> Result<(), InvalidEntry> {
        for listener in &mut *self.listeners {
            listener.protocol = listener.protocol.as_str().to_lowercase().into();
            for certificate in &mut *listener.tls.certificates {
                certificate.set_default_kind(CERTIFICATE_KINDS[0]);
            }
        }
        validate_entry_meta(&self.meta)?;
        if self.listeners.is_empty() {
            return reject("api gateway must have at least one listener");
        }
        let mut requirements = self.listeners.iter().flat_map(ApiGatewayListener::jwt_requirements);
        requirements.try_for_each(JwtRequirement::validate)?;
        let problem = self.listener_name_problem().or_else(|| self.shared_port_problem());
        let problem = problem.or_else(|| self.listeners.iter().find_map(|l| l.problem()));
        problem.map_or(Ok(()), reject)
    }

    fn listener_name_problem(&self) -> Option<String> {
        let mut names = BTreeSet::new();
        self.listeners.iter().map(|listener| &*listener.name).find_map(|name| {
            if !is_listener_name(name) {
                return Some(format!(
                    "listener name {name:?} is invalid, must be at least 1 character and contain only letters, \
                     numbers, or dashes"
                ));
            }
            let is_new = names.insert(name);
            (!is_new).then(|| format!("found multiple listeners with the name {name:?}"))
        })
    }

    /// Returns an error message if two listeners on the same port differ in hostname or protocol.
    /// Such listeners cannot be merged.
    fn shared_port_problem(&self) -> Option<String> {
        let mut ports: BTreeMap<i64, &ApiGatewayListener> = BTreeMap::new();
        self.listeners.iter().find_map(|listener| {
            let other = ports.insert(listener.port, listener)?;
            let is_mergeable =
                other.hostname == listener.hostname && other.protocol == listener.protocol;
            (!is_mergeable).then(|| {
                let other = &*other.name;
                let name = &*listener.name;
                format!("listeners {other:?} and {name:?} cannot be merged")
            })
        })
    }
}

impl ApiGatewayListener {
    pub fn jwt_requirements(&self) -> impl Iterator<Item = &JwtRequirement> {
        self.overrides.iter().chain(&self.defaults).filter_map(|policy| policy.jwt.as_ref())
    }

    /// Returns `true` if the listener's hostname covers `host`, a hostname of a route.
    pub fn serves_host(&self, host: &str) -> bool {
        match self.hostname.strip_prefix('*') {
            Some(suffix) => host.ends_with(suffix),
            None => self.hostname.is_empty() || *self.hostname == *host,
        }
    }

    fn problem(&self) -> Option<String> {
        let protocol = &self.protocol;
        let host = &*self.hostname;
        let port = self.port;
        if !matches!(protocol, Protocol::Http | Protocol::Tcp) {
            return Some(format!(
                "unsupported listener protocol {protocol:?}, must be one of 'tcp', or 'http'"
            ));
        }
        if *protocol == Protocol::Tcp && !host.is_empty() {
            return Some("hostname specification is not supported when using TCP".to_owned());
        }
        if !(1..=65535).contains(&port) {
            return Some(format!("listener port {port} not in the range 1-65535"));
        }
        if host.strip_prefix("*.").unwrap_or(host).contains('*') {
            return Some(format!(
                "host {host:?} is not valid, a wildcard specifier is only allowed as the left-most label"
            ));
        }
        for certificate in &*self.tls.certificates {
            let kind = &*certificate.kind;
            if !CERTIFICATE_KINDS.contains(&kind) {
                return Some(format!(
                    "unsupported certificate kind: {kind:?}, must be 'file-system-certificate' or 'inline-certificate'"
                ));
            }
            if certificate.name.is_empty() {
                return Some("certificate reference must have a name".to_owned());
            }
        }
        tls_problem(&self.tls.min_version, &self.tls.max_version, &self.tls.cipher_suites)
    }
}

/// Returns `true` for dot-separated labels of lowercase letters, digits and inner dashes.
fn is_listener_name(name: &str) -> bool {
    let is_alphanumeric = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    name.split('.').all(|label| {
        label.starts_with(is_alphanumeric)
            && label.ends_with(is_alphanumeric)
            && label.chars().all(|c| is_alphanumeric(c) || c == '-')
    })
}
