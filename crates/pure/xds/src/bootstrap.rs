//! Envoy's bootstrap configuration: its identity, the connection to the agent's xDS server, and
//! the settings that xDS cannot change, such as the admin API and metrics.
//!
//! The JSON has the names and the key spelling of Consul's, because dashboards parse the names
//! and scripts patch the output of `consul connect envoy -bootstrap`.

mod admin;
mod proxy_config;
mod stats;

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;

use model::catalog::AccessLogs;
use model::{Secret, Tenancy};
use serde_json::{Map, Value, json};

pub use admin::{Prometheus, PrometheusCa, PrometheusTls, admin_access_log};
pub use proxy_config::{BootstrapError, ProxyConfig};

use admin::StaticResources;

use crate::release::{Feature, Release};
use crate::traffic::AGENT_CLUSTER;

/// Key of [`Bootstrap::credential`] in the metadata of the xDS stream.
pub const CREDENTIAL_KEY: &str = "x-consul-xds-credential";
/// Key of [`Bootstrap::drain_seconds`] in the metadata of the node.
pub const DRAIN_TIME_KEY: &str = "drain_time_s";

/// The address of the agent's gRPC listener.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AgentAddress {
    Tcp(SocketAddr),
    Unix(String),
}

impl fmt::Display for AgentAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(address) => address.fmt(f),
            Self::Unix(path) => write!(f, "unix://{path}"),
        }
    }
}

/// The protection of the connection to the agent, which carries the token and private keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AgentTls {
    None,
    /// TLS with the PEM certificates of the CAs to trust.
    Verified(String),
    Unverified,
}

/// The inputs of a bootstrap configuration.
#[derive(Debug, Clone)]
pub struct Bootstrap {
    /// The Envoy that reads it, which does not start if it has an unknown field.
    pub envoy: Release,
    pub proxy_id: String,
    /// Envoy's local cluster name.
    pub cluster: String,
    /// The service that the proxy represents.
    pub service: String,
    /// The proxy's node, or empty if the proxy is registered with the agent that it connects to.
    pub node_name: String,
    pub tenancy: Tenancy,
    pub datacenter: String,
    pub token: Secret<String>,
    /// The credential that lets an Envoy on another machine use xDS without a token.
    pub credential: Option<Secret<String>>,
    /// Envoy's `--drain-time-s`, if it is known. The agent needs it for the proxy's status.
    pub drain_seconds: Option<u32>,
    pub agent_address: AgentAddress,
    pub agent_tls: AgentTls,
    pub admin_address: SocketAddr,
    /// File for the admin API's access log, unless `access_logs` is enabled.
    pub admin_log_path: String,
    pub access_logs: AccessLogs,
    /// Address of a listener that serves only `/ready`.
    pub ready_address: Option<SocketAddr>,
    pub prometheus: Prometheus,
    pub omit_deprecated_tags: bool,
    pub config: ProxyConfig,
}

impl Bootstrap {
    /// Renders the configuration, which contains the token. `variables` is the environment, to
    /// which the StatsD URLs may refer.
    ///
    /// # Errors
    /// Fails if a key of the proxy's configuration is invalid or replaces the whole bootstrap.
    pub fn render(&self, variables: &BTreeMap<String, String>) -> Result<Value, BootstrapError> {
        let config = &self.config;
        config.reject_template()?;
        let mut resources = StaticResources {
            clusters: vec![self.agent_cluster()],
            listeners: config.json_list("envoy_extra_static_listeners_json")?,
            secrets: Vec::new(),
        };
        resources.clusters.extend(config.json_list("envoy_extra_static_clusters_json")?);
        resources.expose_admin(config, self.admin_address, self.ready_address, &self.prometheus)?;
        let stats_config = match config.json_object("envoy_stats_config_json")? {
            Some(custom) => custom,
            None => stats::config(config, &self.source_tags(), self.omit_deprecated_tags)?,
        };
        let sinks = stats::sinks(config, variables)?;
        let access_log = admin_access_log(&self.access_logs, &self.admin_log_path)?;
        // The regular expressions of RBAC rules exceed Envoy's default limit.
        let runtime = json!({"re2.max_program_size.error_level": 1_048_576});
        let admin =
            json!({"access_log": [access_log], "address": admin::socket(self.admin_address)});
        let fields = [
            ("admin", Some(admin)),
            ("node", Some(self.node())),
            (
                "layered_runtime",
                Some(json!({"layers": [{"name": "base", "static_layer": runtime}]})),
            ),
            ("static_resources", Some(resources.into_json())),
            ("stats_sinks", (!sinks.is_empty()).then(|| sinks.into())),
            ("stats_config", Some(stats_config)),
            ("stats_flush_interval", config.text("envoy_stats_flush_interval")?.map(Value::from)),
            ("tracing", config.json_object("envoy_tracing_json")?),
            ("dynamic_resources", Some(self.dynamic_resources())),
        ];
        Ok(fields.into_iter().filter_map(|(name, value)| Some((name, value?))).collect())
    }

    fn node(&self) -> Value {
        let mut metadata = Map::new();
        if !self.node_name.is_empty() {
            metadata.insert("node_name".to_owned(), json!(self.node_name));
        }
        if let Some(seconds) = self.drain_seconds {
            metadata.insert(DRAIN_TIME_KEY.to_owned(), json!(seconds.to_string()));
        }
        metadata.insert("namespace".to_owned(), json!(&*self.tenancy.namespace));
        metadata.insert("partition".to_owned(), json!(&*self.tenancy.partition));
        json!({"cluster": self.cluster, "id": self.proxy_id, "metadata": metadata})
    }

    fn source_tags(&self) -> [(&'static str, &str); 5] {
        [
            ("local_cluster", &*self.cluster),
            ("consul.source.service", &*self.service),
            ("consul.source.namespace", &*self.tenancy.namespace),
            ("consul.source.partition", &*self.tenancy.partition),
            ("consul.source.datacenter", &*self.datacenter),
        ]
    }

    fn agent_cluster(&self) -> Value {
        let address = match &self.agent_address {
            AgentAddress::Tcp(address) => admin::socket(*address),
            AgentAddress::Unix(path) => json!({"pipe": {"path": path}}),
        };
        let mut cluster = admin::cluster(AGENT_CLUSTER, "1s", "http2_protocol_options", &address);
        let context = match &self.agent_tls {
            AgentTls::None => return cluster,
            AgentTls::Verified(pem) => {
                json!({"validation_context": {"trusted_ca": {"inline_string": pem}}})
            }
            AgentTls::Unverified => json!({}),
        };
        let kind = admin::type_url("extensions.transport_sockets.tls.v3.UpstreamTlsContext");
        cluster["transport_socket"] =
            json!({"name": "tls", "typed_config": {"@type": kind, "common_tls_context": context}});
        cluster
    }

    fn dynamic_resources(&self) -> Value {
        // Without a timeout, Envoy is not ready until it has its configuration.
        let source =
            json!({"ads": {}, "initial_fetch_timeout": "0s", "resource_api_version": "V3"});
        let mut agent = json!({"cluster_name": AGENT_CLUSTER});
        if self.envoy.has(Feature::XdsBackoff) {
            // Envoy's default maximum backoff is 30 s, during which its RBAC rules would be stale.
            agent["retry_policy"] =
                json!({"retry_back_off": {"base_interval": "0.25s", "max_interval": "2s"}});
        }
        let mut metadata = vec![json!({"key": "x-consul-token", "value": self.token.expose()})];
        if let Some(credential) = &self.credential {
            metadata.push(json!({"key": CREDENTIAL_KEY, "value": credential.expose()}));
        }
        json!({
            "lds_config": source,
            "cds_config": source,
            "ads_config": {
                "api_type": "DELTA_GRPC",
                "transport_api_version": "V3",
                "grpc_services": {
                    "initial_metadata": metadata,
                    "envoy_grpc": agent,
                },
            },
        })
    }
}

#[cfg(test)]
mod tests;
