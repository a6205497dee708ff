//! Finds the setting that makes a destination's proxy fail calls, such as a timeout or a port.

use model::{
    Tenancy,
    config_entry::{Entries, ServiceDefaults, TerminatingGateway},
    envoy_extension::Traffic,
    intention::Service,
    mesh::traffic::Reason,
};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use state::Reader;

use super::proxies::{PathKind, Proxy};
use crate::extensions::Filters;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Clue {
    pub(super) setting: Setting,
    pub(super) origin: Origin,
    pub(super) number: Option<u64>,
    /// Details for this cluster's operator. They are never sent to a peer.
    pub(super) evidence: Option<String>,
}

/// The setting that may cause a failure. The variants' names are part of the protocol between
/// peers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Setting {
    RequestTimeout,
    ConnectTimeout,
    IdleTimeout,
    MaxConnections,
    Extensions,
    Tcp,
    Http,
    Http2,
    Grpc,
    /// The sidecar forwards to loopback, and the application's checks pass at the node's address.
    NodeAddress,
    /// The sidecar forwards to a port that is not the instance's.
    OtherPort,
    /// A terminating gateway opens TLS connections to the service.
    GatewayTls,
    #[default]
    #[serde(other)]
    Other,
}

/// The source of a setting's value. The names are part of the protocol between peers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Origin {
    Registration,
    ServiceDefaults,
    ProxyDefaults,
    #[default]
    #[serde(other)]
    Unset,
}

impl Setting {
    /// Returns the key in a proxy's `Config`, and the field of `service-defaults`. Either is empty
    /// if the setting cannot be made there.
    pub(super) const fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::RequestTimeout => ("local_request_timeout_ms", "LocalRequestTimeoutMs"),
            Self::ConnectTimeout => ("local_connect_timeout_ms", "LocalConnectTimeoutMs"),
            Self::IdleTimeout => ("local_idle_timeout_ms", ""),
            Self::MaxConnections => ("max_inbound_connections", "MaxInboundConnections"),
            Self::Extensions => ("", "EnvoyExtensions"),
            Self::Tcp | Self::Http | Self::Http2 | Self::Grpc => ("protocol", "Protocol"),
            Self::NodeAddress | Self::OtherPort | Self::GatewayTls | Self::Other => ("", ""),
        }
    }

    pub(super) const fn protocol(self) -> Option<&'static str> {
        match self {
            Self::Tcp => Some("tcp"),
            Self::Http => Some("http"),
            Self::Http2 => Some("http2"),
            Self::Grpc => Some("grpc"),
            _ => None,
        }
    }
}

impl Clue {
    /// Finds the setting that may make `proxy` fail calls for `reason`. The token must be able to
    /// read `proxy` and `service`, which also entitles it to their config entries.
    pub(super) fn read(
        reader: &Reader<'_>,
        proxy: &Proxy,
        service: &Service,
        reason: Reason,
    ) -> Option<Self> {
        let defaults = reader.service_defaults(&service.tenancy, &service.name);
        let config = Config { reader, proxy, service, defaults };
        let is_sidecar = proxy.kind == PathKind::Sidecar;
        match reason {
            _ if proxy.kind == PathKind::MeshGateway => None,
            Reason::Protocol | Reason::InvalidRequest => Some(config.protocol()),
            Reason::Reset => config.gateway_tls().or_else(|| Some(config.protocol())),
            Reason::Tls | Reason::ConnectTimeout | Reason::NoRoute | Reason::Other
                if !is_sidecar =>
            {
                config.gateway_tls()
            }
            _ if !is_sidecar => None,
            Reason::RequestTimeout => {
                Some(config.number(Setting::RequestTimeout, |it| it.local_request_timeout_ms))
            }
            Reason::ConnectTimeout => {
                Some(config.number(Setting::ConnectTimeout, |it| it.local_connect_timeout_ms))
            }
            Reason::IdleTimeout => Some(config.number(Setting::IdleTimeout, |_| 0)),
            Reason::ConnectionLimit => {
                Some(config.number(Setting::MaxConnections, |it| it.max_inbound_connections))
            }
            // The same setting limits the sidecar's connections to its application.
            Reason::UpstreamLimit => {
                Some(config.number(Setting::MaxConnections, |it| it.max_inbound_connections))
                    .filter(|it| it.number.is_some())
            }
            Reason::RateLimited | Reason::Extension | Reason::Other => config.extensions(),
            Reason::ConnectFailed => config.address(),
            _ => None,
        }
    }

    pub(super) const fn restricted(&self) -> Self {
        Self { setting: self.setting, origin: self.origin, number: self.number, evidence: None }
    }

    fn noting(setting: Setting, evidence: String) -> Self {
        Self { setting, evidence: Some(evidence), ..Self::default() }
    }
}

struct Config<'a, 's> {
    reader: &'a Reader<'s>,
    proxy: &'a Proxy,
    service: &'a Service,
    defaults: Option<&'a ServiceDefaults>,
}

impl Config<'_, '_> {
    /// Returns the effective value of `setting` and its origin. `in_defaults` is the value in
    /// `service-defaults`, if there is one.
    fn lookup(&self, setting: Setting, in_defaults: Option<Value>) -> (Origin, Value) {
        let (key, _) = setting.names();
        let global = self.reader.proxy_defaults(&self.service.tenancy.partition);
        let global = global.and_then(|it| it.config.as_ref()?.get(key).cloned());
        let central = (in_defaults.map(|it| (Origin::ServiceDefaults, it)))
            .or_else(|| global.map(|it| (Origin::ProxyDefaults, it)))
            .unwrap_or_default();
        // Attribute the value to the registration only if it differs from the central one, because
        // an agent may have merged the central value into the registration.
        match self.proxy.row.service.proxy.config.get(key) {
            Some(own) if *own != central.1 && self.proxy.kind == PathKind::Sidecar => {
                (Origin::Registration, own.clone())
            }
            _ => central,
        }
    }

    fn number(&self, setting: Setting, field: fn(&ServiceDefaults) -> i64) -> Clue {
        let (origin, value) =
            self.lookup(setting, self.defaults.map(field).filter(|it| *it > 0).map(Value::from));
        let number = value.as_u64().or_else(|| value.as_str()?.parse().ok());
        Clue { setting, origin, number, evidence: None }
    }

    fn protocol(&self) -> Clue {
        let name = self.defaults.map(|it| it.protocol.as_str()).filter(|it| !it.is_empty());
        let (origin, value) = self.lookup(Setting::Tcp, name.map(Value::from));
        let name = value.as_str().map(str::to_ascii_lowercase);
        let mut known = [Setting::Http, Setting::Http2, Setting::Grpc].into_iter();
        let setting = known.find(|it| it.protocol() == name.as_deref()).unwrap_or(Setting::Tcp);
        Clue { setting, origin, ..Clue::default() }
    }

    fn extensions(&self) -> Option<Clue> {
        let names = Filters::read(self.reader, self.service)
            .names(&self.proxy.row.service, Traffic::Inbound)?;
        let global = self.reader.proxy_defaults(&self.service.tenancy.partition);
        let origin = if self.defaults.is_some_and(|it| !it.envoy_extensions.is_empty()) {
            Origin::ServiceDefaults
        } else if global.is_some_and(|it| !it.envoy_extensions.is_empty()) {
            Origin::ProxyDefaults
        } else {
            Origin::Registration
        };
        Some(Clue { origin, ..Clue::noting(Setting::Extensions, format!("It runs {names}.")) })
    }

    fn address(&self) -> Option<Clue> {
        let port = self.proxy.row.service.proxy.local_service_port;
        if let Some(registered) = self.proxy.other_registered_port {
            let text =
                format!("local_service_port is {port}, and the instance's port is {registered}.");
            return Some(Clue::noting(Setting::OtherPort, text));
        }
        // The application probably listens only on the node's address. That is not certain, because
        // its checks also keep passing for a while after it stops.
        let text = format!("Its checks pass at {}.", self.proxy.row.node.address);
        (self.proxy.is_in_service && self.proxy.is_checked_only_at_node_address)
            .then(|| Clue::noting(Setting::NodeAddress, text))
    }

    fn gateway_tls(&self) -> Option<Clue> {
        if self.proxy.kind != PathKind::TerminatingGateway {
            return None;
        }
        let gateway = &self.proxy.row.service;
        let tenancy =
            Tenancy { partition: gateway.partition.clone(), namespace: gateway.namespace.clone() };
        let entry: &TerminatingGateway = self.reader.entry_as(&tenancy, &gateway.service)?;
        let links = entry.services.iter().filter(|link| {
            let namespace =
                if link.namespace.is_empty() { &tenancy.namespace } else { &link.namespace };
            *namespace == self.service.tenancy.namespace
                && (link.name.is_wildcard() || link.name.matches(&self.service.name))
        });
        let link = links.min_by_key(|link| link.name.is_wildcard())?;
        let text = format!(
            "terminating-gateway/{} has CAFile = {:?}, SNI = {:?} and CertFile = {:?} for {}.",
            gateway.service, link.ca_file, link.sni, link.cert_file, link.name
        );
        (!link.ca_file.is_empty()).then(|| Clue::noting(Setting::GatewayTls, text))
    }
}
