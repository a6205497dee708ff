//! Flags for the listeners of the bootstrap: the admin API, readiness and Prometheus.

use std::net::{IpAddr, SocketAddr};

use xds::bootstrap::{Prometheus, PrometheusCa, PrometheusTls};

use super::grpc::resolve_address;
use crate::commands::connect::gateway::{Gateway, GatewayKind};
use crate::goflag::FlagSet;
use crate::report::{Failure, ResultExt};
use crate::subcommand::Invocation;

const DEFAULT_SCRAPE_PATH: &str = "/metrics";

pub(super) struct ListenerFlags {
    admin: String,
    ready_address: String,
    ready_port: i64,
    scrape_path: String,
    backend_port: String,
    ca_file: String,
    ca_path: String,
    cert_file: String,
    key_file: String,
}

impl Default for ListenerFlags {
    fn default() -> Self {
        Self {
            admin: "localhost:19000".to_owned(),
            ready_address: String::new(),
            ready_port: 0,
            scrape_path: DEFAULT_SCRAPE_PATH.to_owned(),
            backend_port: String::new(),
            ca_file: String::new(),
            ca_path: String::new(),
            cert_file: String::new(),
            key_file: String::new(),
        }
    }
}

impl ListenerFlags {
    pub(super) fn bind<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        set.string(
            &mut self.admin,
            "admin-bind",
            "Address of Envoy's admin API, which must differ for each Envoy on a host. The API \
             has no authentication, can stop Envoy and reveals the token.",
        );
        set.string(
            &mut self.ready_address,
            "envoy-ready-bind-address",
            "IP address of a listener that serves only /ready. Requires -envoy-ready-bind-port.",
        );
        set.int(&mut self.ready_port, "envoy-ready-bind-port", "Port of the readiness listener.");
        set.string(
            &mut self.scrape_path,
            "prometheus-scrape-path",
            "Path of the metrics on the listener that envoy_prometheus_bind_addr configures.",
        );
        set.string(
            &mut self.backend_port,
            "prometheus-backend-port",
            "Local port that serves the metrics for that listener, in place of Envoy's admin API.",
        );
        set.string(
            &mut self.cert_file,
            "prometheus-cert-file",
            "Path to a certificate with which the metrics and readiness listeners serve TLS. \
             Requires a key and a CA.",
        );
        set.string(&mut self.key_file, "prometheus-key-file", "Path to that certificate's key.");
        set.string(
            &mut self.ca_file,
            "prometheus-ca-file",
            "Path to the CA for the certificates that clients of those listeners may present.",
        );
        set.string(
            &mut self.ca_path,
            "prometheus-ca-path",
            "Path to a directory, as an alternative to -prometheus-ca-file.",
        );
    }

    pub(super) async fn admin_address(&self) -> Result<SocketAddr, Failure> {
        resolve_address(&self.admin).await.context("Invalid -admin-bind")
    }

    /// Returns the address of the readiness listener. An ingress gateway always has one, because
    /// its check must pass before any listener is configured.
    pub(super) fn ready_address(
        &self,
        gateway: Option<&Gateway>,
        call: &mut Invocation<'_>,
    ) -> Result<Option<SocketAddr>, Failure> {
        match (&*self.ready_address, self.ready_port) {
            ("", 0) => {}
            ("", _) | (_, 0) => call.print_stderr(
                "Warning: -envoy-ready-bind-address and -envoy-ready-bind-port have no effect \
                 unless both are given",
            ),
            (ip, port) => {
                let ip = ip.trim_matches(['[', ']']).parse::<IpAddr>();
                return Ok(Some(SocketAddr::new(
                    ip.context("Invalid -envoy-ready-bind-address")?,
                    u16::try_from(port).context("Invalid -envoy-ready-bind-port")?,
                )));
            }
        }
        let ingress = gateway.filter(|gateway| gateway.kind == GatewayKind::Ingress);
        let address = ingress.map(|gateway| gateway.address.or_loopback().to_string().parse());
        address.transpose().context("The -address of an ingress gateway must be an IP address")
    }

    pub(super) fn has_prometheus_flags(&self) -> bool {
        self.scrape_path != DEFAULT_SCRAPE_PATH
            || !self.backend_port.is_empty()
            || !self.cert_file.is_empty()
    }

    pub(super) fn prometheus(&self) -> Result<Prometheus, Failure> {
        let ca = match (&*self.ca_file, &*self.ca_path) {
            ("", "") => None,
            (file, "") => Some(PrometheusCa::File(file.to_owned())),
            (_, path) => Some(PrometheusCa::Directory(path.to_owned())),
        };
        let tls = match (ca, self.cert_file.clone(), self.key_file.clone()) {
            (None, cert_file, key_file) if cert_file.is_empty() && key_file.is_empty() => None,
            (Some(ca), cert_file, key_file) if !cert_file.is_empty() && !key_file.is_empty() => {
                Some(PrometheusTls { cert_file, key_file, ca })
            }
            _ => {
                return Err(Failure::new(
                    "TLS for Prometheus needs -prometheus-cert-file, -prometheus-key-file, and \
                     -prometheus-ca-file or -prometheus-ca-path",
                ));
            }
        };
        let backend_port = (!self.backend_port.is_empty()).then(|| self.backend_port.parse());
        let backend_port = backend_port.transpose().context("Invalid -prometheus-backend-port")?;
        if !self.scrape_path.starts_with('/') {
            return Err(Failure::new("-prometheus-scrape-path must start with /"));
        }
        Ok(Prometheus { scrape_path: self.scrape_path.clone(), backend_port, tls })
    }
}
