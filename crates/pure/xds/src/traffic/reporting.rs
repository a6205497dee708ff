//! The settings with which one Envoy reports.

use std::{collections::BTreeMap, net::SocketAddr, time::Duration};

use model::Secret;

use super::sampling::{HostId, Sampling};

/// Name of the agent's cluster in the bootstrap. It is the `:authority` of the xDS stream.
pub const AGENT_CLUSTER: &str = "local_agent";
pub const EXPORT_PATH: &str = "/opentelemetry.proto.collector.logs.v1.LogsService/Export";
/// Path of the health check with which Envoy proves that it reaches a [`Target::Address`].
pub const CHECK_PATH: &str = "/opentelemetry.proto.collector.logs.v1.LogsService/Check";
/// Name of the cluster for the periodic entries about open calls.
pub const OPEN_CALLS_CLUSTER: &str = "consul_report_open";
/// Header that carries [`Reporting::key`].
pub const KEY_HEADER: &str = "x-consul-report-key";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reporting {
    /// The minor number of Envoy's version. It selects the fields of the log format, because Envoy
    /// rejects fields that it does not know.
    pub envoy_minor: u32,
    pub target: Target,
    /// A random value that authorizes the reports of one xDS stream, and nothing else.
    pub key: Secret<String>,
    /// While this is set, Envoy discards the log of all calls.
    pub pauses_calls: bool,
    pub pauses_failures: bool,
    pub pauses_open_calls: bool,
    /// Interval of the health check of a [`Target::Address`].
    pub check_interval: Duration,
    /// The sampling of each host. A host whose requests are all logged has no entry.
    pub sampling: BTreeMap<HostId, Sampling>,
}

/// The route from Envoy to the agent that holds its xDS stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// The cluster of the agent in Envoy's bootstrap.
    Bootstrap,
    /// The agent's gRPC port. With TLS, `certificate` is the SHA-256 hash of its certificate.
    Address { address: SocketAddr, certificate: Option<[u8; 32]> },
}

impl Reporting {
    pub const MIN_CHECK_INTERVAL: Duration = Duration::from_secs(10);

    pub const fn new(envoy_minor: u32, target: Target, key: Secret<String>) -> Self {
        Self {
            envoy_minor,
            target,
            key,
            pauses_calls: false,
            pauses_failures: false,
            pauses_open_calls: false,
            check_interval: Self::MIN_CHECK_INTERVAL,
            sampling: BTreeMap::new(),
        }
    }

    /// Returns `true` if Envoy's reason for rejecting a resource names a part of reporting.
    pub fn is_cause_of(rejection: &str) -> bool {
        let parts = [
            "consul_report",
            "OpenTelemetryAccessLog",
            "ExpressionFilter",
            "filter expression",
            "field in StreamInfo",
        ];
        parts.iter().any(|part| rejection.contains(part))
    }
}
