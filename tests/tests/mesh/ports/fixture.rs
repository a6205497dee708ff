//! An application with three ports, its registrations, and its callers.
//!
//! The default port is the decoy: every call that names another port checks that it did not arrive
//! there.

use product_tests::mesh::{self, MeshCluster, Proxy, Service, ServiceSpec};
use serde_json::{Value, json};

use crate::backend::HttpBackend;
use crate::call::{self, marker};

/// The name of the default port, and of its backend.
pub(super) const MAIN: &str = "main";
/// A gRPC message with a short string has this many bytes before the string.
const MESSAGE_PREFIX_BYTES: usize = 7;

/// The backends `main`, `first` and `second`, whose responses suit HTTP and gRPC clients.
pub(super) struct Application([(&'static str, HttpBackend); 3]);

impl Application {
    pub(super) fn start() -> Self {
        Self([MAIN, "first", "second"].map(|name| {
            let length = u8::try_from(name.len()).unwrap();
            let message =
                format!("\0\0\0\0{}\n{}{name}", char::from(length + 2), char::from(length));
            (name, HttpBackend::start(&message))
        }))
    }

    fn backend(&self, name: &str) -> &HttpBackend {
        &self.0.iter().find(|(own, _)| *own == name).unwrap().1
    }

    /// Returns `LocalServicePorts` for pairs of a port's name and its backend.
    fn list(&self, ports: &[(&str, &str)]) -> Value {
        let entry = |&(name, backend): &(&str, &str)| json!({"Name": name, "Port": self.backend(backend).port, "Default": name == MAIN});
        ports.iter().map(entry).collect()
    }

    /// Registers a service that `west` may call. Without `ports`, any program accepts it.
    pub(super) fn register(
        &self,
        cluster: &MeshCluster,
        name: &str,
        protocol: &str,
        ports: &[(&str, &str)],
    ) -> Service {
        cluster.set_protocol(name, protocol);
        cluster.allow(name, &["*", "west/*"]);
        let spec = ServiceSpec::new(name, self.backend(MAIN).port);
        if ports.is_empty() {
            return cluster.register(spec);
        }
        cluster.register(spec.proxy("LocalServicePorts", self.list(ports)))
    }

    pub(super) fn set_ports(
        &self,
        cluster: &MeshCluster,
        service: &Service,
        ports: &[(&str, &str)],
    ) {
        let mut registration = service.registration.clone();
        registration["Connect"]["SidecarService"]["Proxy"]["LocalServicePorts"] = self.list(ports);
        cluster.request("PUT", "/v1/agent/service/register", &registration);
    }

    /// Makes one call, and returns the name of the backend that has answered. Panics if it names
    /// another port than the default one and has reached the decoy.
    pub(super) fn call(&self, path: &Path) -> Result<String, String> {
        let marker = marker();
        let reply = path.send(&marker);
        let is_misled =
            !["", MAIN].contains(&path.port) && self.backend(MAIN).has_received(&marker);
        assert!(!is_misled, "{path:?} has reached the default port");
        reply
    }

    #[track_caller]
    pub(super) fn reach<'p>(&self, paths: impl IntoIterator<Item = &'p Path>, backend: &str) {
        for path in paths {
            mesh::wait_eq(&format!("{path:?} reaches {backend}"), backend, || self.call(path));
        }
    }

    #[track_caller]
    pub(super) fn wait_for_failure<'p>(&self, paths: impl IntoIterator<Item = &'p Path>) {
        for path in paths {
            mesh::wait_eq(&format!("{path:?} fails"), true, || Ok(self.call(path).is_err()));
        }
    }

    #[track_caller]
    pub(super) fn assert_failure<'p>(&self, paths: impl IntoIterator<Item = &'p Path>) {
        for path in paths {
            assert_eq!(self.call(path).ok(), None, "{path:?}");
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Client {
    Http,
    Grpc,
}

/// One client's way to one port of one service.
#[derive(Debug)]
pub(super) struct Path {
    pub(super) caller: Proxy,
    /// The caller's name, an arrow and the service's, which starts with its protocol.
    pub(super) description: String,
    /// The upstream's `DestinationPort`.
    pub(super) port: &'static str,
    client: Client,
    local_port: u16,
}

impl Path {
    /// Like [`Application::call`], but without a check of the decoy.
    pub(super) fn send(&self, marker: &str) -> Result<String, String> {
        match self.client {
            Client::Http => {
                let body = call::http(self.local_port, &format!("/{marker}"))?;
                Ok(body[MESSAGE_PREFIX_BYTES..].to_owned())
            }
            Client::Grpc => call::grpc(self.local_port, marker),
        }
    }
}

/// Selects the paths that name `port`.
pub(super) fn to<'p>(paths: &'p [Path], port: &'p str) -> impl Iterator<Item = &'p Path> {
    paths.iter().filter(move |path| path.port == port)
}

/// A service to register, with an upstream for each port of each destination.
#[derive(Clone, Copy)]
pub(super) struct Caller<'a> {
    pub(super) name: &'a str,
    pub(super) proxy: Proxy,
    /// The mesh gateway mode for the destinations at the peer `east`, or `None` for local ones.
    pub(super) mode: Option<&'a str>,
    pub(super) destinations: &'a [&'a str],
    /// The empty name stands for an upstream without `DestinationPort`.
    pub(super) ports: &'a [&'static str],
}

impl Caller<'_> {
    pub(super) fn register(self, cluster: &MeshCluster) -> (Service, Vec<Path>) {
        let mut spec = ServiceSpec::client(self.name);
        let mut paths = Vec::new();
        for destination in self.destinations {
            for &port in self.ports {
                let local_port = product_tests::ports::free_port();
                let mut upstream =
                    json!({"DestinationName": destination, "LocalBindPort": local_port});
                if !port.is_empty() {
                    upstream["DestinationPort"] = json!(port);
                }
                if let Some(mode) = self.mode {
                    upstream["DestinationPeer"] = json!("east");
                    upstream["MeshGateway"] = json!({"Mode": mode});
                }
                spec = spec.upstream_with("", upstream);
                let clients: &[Client] = match protocol(destination) {
                    "tcp" => &[Client::Http, Client::Grpc],
                    "http" => &[Client::Http],
                    _ => &[Client::Grpc],
                };
                paths.extend(clients.iter().map(|&client| Path {
                    caller: self.proxy,
                    description: format!("{} -> {destination}", self.name),
                    port,
                    client,
                    local_port,
                }));
            }
        }
        (cluster.register(spec), paths)
    }
}

/// Returns the protocol with which a service's name starts.
pub(super) fn protocol(service: &str) -> &str {
    service.split_once('-').map_or(service, |(protocol, _)| protocol)
}
