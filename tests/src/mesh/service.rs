//! Registers a service with a sidecar and checks that react within a second.

use serde_json::{Value, json};

use super::cluster::MeshCluster;
use crate::ports;

/// Interval of the proxies' TCP checks. Consul raises it to one second.
pub(super) const CHECK_INTERVAL: &str = "500ms";

/// A service instance to register.
#[derive(Debug, Clone)]
pub struct ServiceSpec {
    name: String,
    port: u16,
    /// Fields of the registration that override the generated ones.
    fields: Value,
    /// The sidecar's `Proxy` object, without its upstreams.
    proxy: Value,
    upstreams: Vec<(String, Value)>,
    has_sidecar: bool,
}

impl ServiceSpec {
    /// Describes an instance whose application listens on the loopback port `port`.
    pub fn new(name: &str, port: u16) -> Self {
        Self {
            name: name.to_owned(),
            port,
            fields: json!({}),
            proxy: json!({}),
            upstreams: Vec::new(),
            has_sidecar: true,
        }
    }

    /// Describes an instance that only makes calls.
    pub fn client(name: &str) -> Self {
        Self::new(name, ports::free_port())
    }

    /// Sets the instance's ID, which defaults to the service name.
    pub fn id(self, id: &str) -> Self {
        self.field("ID", json!(id))
    }

    /// Sets a field of the registration, such as `Meta`, `Tags` or `Checks`.
    pub fn field(mut self, name: &str, value: Value) -> Self {
        self.fields[name] = value;
        self
    }

    /// Sets a field of the sidecar's `Proxy`, such as `Config`, `MeshGateway`, `Mode` or `Expose`.
    pub fn proxy(mut self, name: &str, value: Value) -> Self {
        self.proxy[name] = value;
        self
    }

    pub fn upstream(self, service: &str) -> Self {
        self.upstream_with(service, json!({"DestinationName": service}))
    }

    pub fn peer_upstream(self, service: &str, peer: &str) -> Self {
        self.upstream_with(service, json!({"DestinationName": service, "DestinationPeer": peer}))
    }

    /// Adds an upstream whose port [`Service::upstream`] returns for `label`. `LocalBindPort` is
    /// allocated unless the upstream has a `LocalBindSocketPath`.
    pub fn upstream_with(mut self, label: &str, mut upstream: Value) -> Self {
        if upstream["LocalBindPort"].is_null() && upstream["LocalBindSocketPath"].is_null() {
            upstream["LocalBindPort"] = json!(ports::free_port());
        }
        self.upstreams.push((label.to_owned(), upstream));
        self
    }

    /// Leaves out the sidecar, as for a service behind a terminating gateway.
    pub fn without_sidecar(self) -> Self {
        Self { has_sidecar: false, ..self }
    }
}

/// A registered service instance.
#[derive(Debug, Clone)]
pub struct Service {
    pub name: String,
    pub id: String,
    /// Service ID of the sidecar.
    pub proxy_id: String,
    /// Port of the sidecar's public listener.
    pub public_port: u16,
    /// The registration as it was sent, for tests that change and repeat it.
    pub registration: Value,
    upstreams: Vec<(String, Value)>,
}

impl Service {
    /// Returns the local port of the upstream with this service name or label.
    #[track_caller]
    pub fn upstream(&self, label: &str) -> u16 {
        let upstream = self.upstreams.iter().find(|(name, _)| name == label);
        let port = upstream.and_then(|(_, upstream)| upstream["LocalBindPort"].as_u64());
        let port = port.and_then(|port| u16::try_from(port).ok());
        port.unwrap_or_else(|| panic!("{} has no upstream port for {label}", self.id))
    }
}

impl MeshCluster {
    /// Registers an instance with a passing TTL check. Its sidecar has a TCP check of the public
    /// listener and an alias check of the instance.
    #[track_caller]
    pub fn register(&self, spec: ServiceSpec) -> Service {
        let ServiceSpec { name, port, fields, mut proxy, upstreams, has_sidecar } = spec;
        let id = fields["ID"].as_str().unwrap_or(&name).to_owned();
        let public_port = ports::free_port();
        let mut registration = json!({
            "Name": name, "ID": id, "Address": "127.0.0.1", "Port": port,
            "Check": {"CheckID": format!("service:{id}"), "TTL": "10h", "Status": "passing"},
        });
        if has_sidecar {
            proxy["Upstreams"] = upstreams.iter().map(|(_, upstream)| upstream.clone()).collect();
            let address = format!("127.0.0.1:{public_port}");
            let checks = json!([
                {"Name": "Sidecar listening", "TCP": address, "Interval": CHECK_INTERVAL},
                {"Name": "Sidecar aliasing", "AliasService": id},
            ]);
            registration["Connect"] =
                json!({"SidecarService": {"Port": public_port, "Proxy": proxy, "Checks": checks}});
        }
        for (field, value) in fields.as_object().into_iter().flatten() {
            registration[field] = value.clone();
        }
        self.request("PUT", "/v1/agent/service/register", &registration);
        let proxy_id = format!("{id}-sidecar-proxy");
        Service { name, id, proxy_id, public_port, registration, upstreams }
    }

    #[track_caller]
    pub fn deregister(&self, id: &str) {
        self.request("PUT", &format!("/v1/agent/service/deregister/{id}"), &Value::Null);
    }

    /// Updates the instance's TTL check. `verb` is `pass`, `warn` or `fail`.
    #[track_caller]
    pub fn set_check(&self, service: &Service, verb: &str) {
        let path = format!("/v1/agent/check/{verb}/service:{}", service.id);
        self.request("PUT", &path, &Value::Null);
    }

    /// Waits until the catalog has `count` passing instances of `service`, which may be the name
    /// of a gateway or `NAME-sidecar-proxy`. `PEER/SERVICE` names an imported service.
    #[track_caller]
    pub fn wait_for_passing(&self, service: &str, count: usize) {
        let path = match service.split_once('/') {
            Some((peer, name)) => format!("/v1/health/service/{name}?passing&peer={peer}"),
            None => format!("/v1/health/service/{service}?passing"),
        };
        self.wait_for(&path, |rows| rows.as_array().is_some_and(|rows| rows.len() == count));
    }
}
