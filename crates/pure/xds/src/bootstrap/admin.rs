//! Envoy's admin API: its access log, and the static listeners that expose single paths of it.
//!
//! The whole API can stop Envoy and reveals the token, so it stays on its own address.

use std::net::SocketAddr;

use model::catalog::AccessLogs;
use serde_json::{Value, json};

use super::proxy_config::{BootstrapError, ProxyConfig};
use crate::render::DEFAULT_ACCESS_LOG_FORMAT;

const ADMIN_CLUSTER: &str = "self_admin";

/// Options of the listener at `envoy_prometheus_bind_addr`.
#[derive(Debug, Clone)]
pub struct Prometheus {
    pub scrape_path: String,
    /// Port at the admin address that serves the metrics in place of Envoy.
    pub backend_port: Option<u16>,
    /// TLS for this listener and, as in Consul, for the stats and readiness listeners.
    pub tls: Option<PrometheusTls>,
}

#[derive(Debug, Clone)]
pub struct PrometheusTls {
    pub cert_file: String,
    pub key_file: String,
    pub ca: PrometheusCa,
}

#[derive(Debug, Clone)]
pub enum PrometheusCa {
    File(String),
    Directory(String),
}

#[derive(Debug)]
pub(super) struct StaticResources {
    pub(super) clusters: Vec<Value>,
    pub(super) listeners: Vec<Value>,
    pub(super) secrets: Vec<Value>,
}

/// A listener that forwards the requests for one path or prefix.
struct Exposure<'a> {
    name: &'static str,
    address: Option<SocketAddr>,
    /// Field of Envoy's route match, and its value.
    matcher: (&'static str, &'a str),
    admin_path: &'static str,
    cluster: (&'static str, SocketAddr),
}

impl StaticResources {
    pub(super) fn expose_admin(
        &mut self,
        config: &ProxyConfig,
        admin: SocketAddr,
        ready: Option<SocketAddr>,
        prometheus: &Prometheus,
    ) -> Result<(), BootstrapError> {
        let backend = |port| ("prometheus_backend", SocketAddr::new(admin.ip(), port));
        let exposures = [
            Exposure {
                name: "envoy_prometheus_metrics",
                address: config.bind_address("envoy_prometheus_bind_addr")?,
                matcher: ("path", &prometheus.scrape_path),
                admin_path: "/stats/prometheus",
                cluster: prometheus.backend_port.map_or((ADMIN_CLUSTER, admin), backend),
            },
            Exposure {
                name: "envoy_metrics",
                address: config.bind_address("envoy_stats_bind_addr")?,
                matcher: ("prefix", "/stats"),
                admin_path: "/stats",
                cluster: (ADMIN_CLUSTER, admin),
            },
            Exposure {
                name: "envoy_ready",
                address: ready,
                matcher: ("path", "/ready"),
                admin_path: "/ready",
                cluster: (ADMIN_CLUSTER, admin),
            },
        ];
        for exposure in exposures {
            let Some(address) = exposure.address else { continue };
            let (name, target) = exposure.cluster;
            if !self.clusters.iter().any(|cluster| cluster["name"] == name) {
                if target.port() == 0 {
                    let problem = "needs a fixed port for the metrics and readiness listeners";
                    return Err(BootstrapError::new("-admin-bind", problem));
                }
                self.clusters.push(cluster(name, "5s", "http_protocol_options", &socket(target)));
            }
            self.listeners.push(exposure.listener(address, prometheus.tls.is_some()));
            self.secrets = prometheus.tls.iter().flat_map(PrometheusTls::secrets).collect();
        }
        Ok(())
    }

    pub(super) fn into_json(self) -> Value {
        let Self { clusters, listeners, secrets } = self;
        let lists = [("clusters", clusters), ("listeners", listeners), ("secrets", secrets)];
        lists.into_iter().filter(|(_, list)| !list.is_empty()).collect()
    }
}

impl Exposure<'_> {
    fn listener(&self, address: SocketAddr, has_tls: bool) -> Value {
        let (field, value) = self.matcher;
        let action = json!({"cluster": self.cluster.0, "prefix_rewrite": self.admin_path});
        let routes = json!([
            {"match": {field: value}, "route": action},
            {"match": {"prefix": "/"}, "direct_response": {"status": 404}},
        ]);
        let manager = "extensions.filters.network.http_connection_manager.v3.HttpConnectionManager";
        let router = json!({
            "name": "envoy.filters.http.router",
            "typedConfig": {"@type": type_url("extensions.filters.http.router.v3.Router")},
        });
        let mut chain = json!({"filters": [{
            "name": "envoy.filters.network.http_connection_manager",
            "typedConfig": {
                "@type": type_url(manager),
                "stat_prefix": self.name,
                "codec_type": "HTTP1",
                "route_config": {
                    "name": "self_admin_route",
                    "virtual_hosts": [{"name": ADMIN_CLUSTER, "domains": ["*"], "routes": routes}],
                },
                "http_filters": [router],
            },
        }]});
        if has_tls {
            chain["transportSocket"] = json!({"name": "tls", "typedConfig": {
                "@type": type_url("extensions.transport_sockets.tls.v3.DownstreamTlsContext"),
                "commonTlsContext": {
                    "tlsCertificateSdsSecretConfigs": [{"name": "prometheus_cert"}],
                    "validationContextSdsSecretConfig": {"name": "prometheus_validation_context"},
                },
            }});
        }
        let name = format!("{}_listener", self.name);
        json!({"name": name, "address": socket(address), "filter_chains": [chain]})
    }
}

impl PrometheusTls {
    fn secrets(&self) -> [Value; 2] {
        let certificate = json!({
            "certificateChain": {"filename": self.cert_file},
            "privateKey": {"filename": self.key_file},
        });
        let validation = match &self.ca {
            PrometheusCa::File(file) => json!({"trustedCa": {"filename": file}}),
            PrometheusCa::Directory(path) => json!({"watchedDirectory": {"path": path}}),
        };
        [
            json!({"name": "prometheus_cert", "tlsCertificate": certificate}),
            json!({"name": "prometheus_validation_context", "validationContext": validation}),
        ]
    }
}

/// Returns the admin API's access log: the log of `proxy-defaults` if that is enabled, or else
/// the file `path`.
///
/// # Errors
/// Fails if the JSON format is not an object.
pub fn admin_access_log(logs: &AccessLogs, path: &str) -> Result<Value, BootstrapError> {
    const FILE_LOG: &str = "extensions.access_loggers.file.v3.FileAccessLog";
    if !logs.enabled {
        let config = json!({"@type": type_url(FILE_LOG), "path": path});
        return Ok(json!({"name": "envoy.access_loggers.file", "typed_config": config}));
    }
    let format = match (&*logs.json_format, &*logs.text_format) {
        ("", "") => json!({"jsonFormat": Value::from_iter(DEFAULT_ACCESS_LOG_FORMAT)}),
        ("", text) => {
            let line = format!("{}\n", text.strip_suffix('\n').unwrap_or(text));
            json!({"textFormatSource": {"inlineString": line}})
        }
        (text, _) => {
            let fields = serde_json::from_str::<Value>(text).ok().filter(Value::is_object);
            let invalid = || BootstrapError::new("AccessLogs.JSONFormat", "must be a JSON object");
            json!({"jsonFormat": fields.ok_or_else(invalid)?})
        }
    };
    let mut config = match &*logs.sink {
        "file" => json!({"@type": type_url(FILE_LOG), "path": &*logs.path}),
        "stderr" => {
            json!({"@type": type_url("extensions.access_loggers.stream.v3.StderrAccessLog")})
        }
        _ => json!({"@type": type_url("extensions.access_loggers.stream.v3.StdoutAccessLog")}),
    };
    config["logFormat"] = format;
    Ok(json!({"name": "Consul Listener Filter Log", "typedConfig": config}))
}

/// Returns a cluster of one endpoint. `protocol` is a field of Envoy's `ExplicitHttpConfig`.
pub(super) fn cluster(name: &str, connect_timeout: &str, protocol: &str, address: &Value) -> Value {
    json!({
        "name": name,
        "ignore_health_on_host_removal": false,
        "connect_timeout": connect_timeout,
        "type": "STATIC",
        "typed_extension_protocol_options": {
            "envoy.extensions.upstreams.http.v3.HttpProtocolOptions": {
                "@type": type_url("extensions.upstreams.http.v3.HttpProtocolOptions"),
                "explicit_http_config": {protocol: {}},
            },
        },
        "loadAssignment": {
            "clusterName": name,
            "endpoints": [{"lbEndpoints": [{"endpoint": {"address": address}}]}],
        },
    })
}

pub(super) fn socket(address: SocketAddr) -> Value {
    json!({"socket_address": {"address": address.ip().to_string(), "port_value": address.port()}})
}

pub(super) fn type_url(message: &str) -> String {
    format!("type.googleapis.com/envoy.{message}")
}
