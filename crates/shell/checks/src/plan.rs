//! Converts a check definition into a plan: probe, interval, timeout and thresholds.

use std::time::Duration;

use model::agent::{CheckDefinition, CheckKind, SIDECAR_LISTENING_CHECK_NAME};
use syntax::duration::GoDuration;

use crate::{
    Outcome, Thresholds,
    docker::DockerProbe,
    grpc::GrpcProbe,
    h2ping::H2PingProbe,
    http::HttpProbe,
    os_service::OsServiceProbe,
    script::ScriptProbe,
    tcp::TcpProbe,
    tls::{AgentTls, TlsOptions},
    udp::UdpProbe,
    url,
};

/// Minimum interval between runs.
pub const MIN_INTERVAL: Duration = Duration::from_secs(1);
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
const DEFAULT_SCRIPT_TIMEOUT: Duration = Duration::from_secs(30);

/// The operation that a check performs on each run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Probe {
    Http(HttpProbe),
    Tcp(TcpProbe),
    Grpc(GrpcProbe),
    Script(ScriptProbe),
    Udp(UdpProbe),
    H2Ping(H2PingProbe),
    Docker(DockerProbe),
    OsService(OsServiceProbe),
}

/// Execution plan of a periodic check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    pub probe: Probe,
    /// Time between the end of one run and the start of the next.
    pub interval: Duration,
    /// Interval after a run that did not pass.
    pub interval_after_failure: Duration,
    /// Maximum duration of a run.
    pub timeout: Duration,
    /// Consecutive results required to change the status.
    pub thresholds: Thresholds,
    /// Omits the random delay before the first run.
    pub starts_at_once: bool,
}

/// Interval between runs of a sidecar's listening check while it fails. The interval is short
/// because the probe is local, and because the service is unreachable until the check passes.
const SIDECAR_RETRY_INTERVAL: Duration = Duration::from_millis(500);

impl Plan {
    /// Builds the plan for a definition, or returns `None` for kinds without a probe (TTL, alias).
    /// Output is limited to `max_output` bytes or the definition's lower limit.
    pub fn from_definition(
        definition: &CheckDefinition,
        max_output: usize,
        agent_tls: Option<&AgentTls>,
    ) -> Option<Self> {
        let max_output = output_limit(definition, max_output);
        let tls = TlsOptions {
            skip_verify: definition.tls_skip_verify,
            server_name: (!definition.tls_server_name.is_empty())
                .then(|| definition.tls_server_name.clone()),
            agent: agent_tls.cloned(),
        };
        let probe = match definition.kind()? {
            CheckKind::Ttl | CheckKind::Alias => return None,
            CheckKind::Http => Probe::Http(HttpProbe {
                url: definition.http.clone(),
                has_secret_url: false,
                method: definition.method.clone(),
                header: definition.header.clone(),
                body: definition.body.clone(),
                follow_redirects: !definition.disable_redirects,
                tls,
                max_output,
            }),
            CheckKind::Tcp => Probe::Tcp(TcpProbe {
                address: definition.tcp.clone(),
                tls: definition.tcp_use_tls.then_some(tls),
            }),
            CheckKind::Grpc => Probe::Grpc(GrpcProbe {
                target: definition.grpc.clone(),
                tls: definition.grpc_use_tls.then_some(tls),
            }),
            CheckKind::Script => {
                Probe::Script(ScriptProbe { args: definition.script_args.clone(), max_output })
            }
            CheckKind::Udp => Probe::Udp(UdpProbe { address: definition.udp.clone() }),
            CheckKind::H2Ping => Probe::H2Ping(H2PingProbe {
                address: definition.h2ping.clone(),
                tls: definition.h2ping_use_tls.then_some(tls),
            }),
            CheckKind::Docker => Probe::Docker(DockerProbe {
                container: definition.docker_container_id.clone(),
                args: definition.script_args.clone(),
                max_output,
            }),
            CheckKind::OsService => {
                Probe::OsService(OsServiceProbe { name: definition.os_service.clone() })
            }
        };
        let script = matches!(probe, Probe::Script(_) | Probe::Docker(_) | Probe::OsService(_));
        let default = if script { DEFAULT_SCRIPT_TIMEOUT } else { DEFAULT_TIMEOUT };
        let interval = positive_duration(definition.interval).unwrap_or_default().max(MIN_INTERVAL);
        let is_sidecar = &*definition.name == SIDECAR_LISTENING_CHECK_NAME;
        Some(Self {
            probe,
            interval,
            interval_after_failure: if is_sidecar {
                interval.min(SIDECAR_RETRY_INTERVAL)
            } else {
                interval
            },
            timeout: positive_duration(definition.timeout).unwrap_or(default),
            thresholds: Thresholds::from(definition),
            starts_at_once: false,
        })
    }

    /// Runs the probe once.
    pub(crate) async fn run(&self) -> Outcome {
        match &self.probe {
            Probe::Http(probe) => probe.run(self.timeout).await,
            Probe::Tcp(probe) => probe.run(self.timeout).await,
            Probe::Grpc(probe) => probe.run(self.timeout).await,
            Probe::Script(probe) => probe.run(self.timeout).await,
            Probe::Udp(probe) => probe.run(self.timeout).await,
            Probe::H2Ping(probe) => probe.run(self.timeout).await,
            Probe::Docker(probe) => probe.run(self.timeout).await,
            Probe::OsService(probe) => probe.run(self.timeout).await,
        }
    }

    /// Returns the reason why the check can never pass on this host, if any.
    pub(crate) fn unavailable_reason(&self) -> Option<String> {
        match &self.probe {
            Probe::Http(probe) => url::parse(&probe.url).err(),
            Probe::Docker(_) => DockerProbe::unavailable_reason(),
            Probe::OsService(_) => OsServiceProbe::unavailable_reason(),
            Probe::Tcp(_)
            | Probe::Grpc(_)
            | Probe::Script(_)
            | Probe::Udp(_)
            | Probe::H2Ping(_) => None,
        }
    }
}

/// Returns a check's maximum output size in bytes: the lower of the agent's limit and the
/// definition's.
pub fn output_limit(definition: &CheckDefinition, agent_limit: usize) -> usize {
    match usize::try_from(definition.output_max_size) {
        Ok(check_limit @ 1..) => check_limit.min(agent_limit),
        _ => agent_limit,
    }
}

fn positive_duration(span: GoDuration) -> Option<Duration> {
    span.to_std().filter(|span| !span.is_zero())
}

#[cfg(test)]
mod tests {
    use model::agent::CheckDefinition;
    use serde_json::{Value, json};

    use super::*;

    fn plan(json: Value) -> Option<Plan> {
        Plan::from_definition(&CheckDefinition::decode(&json).unwrap(), 4096, None)
    }

    #[test]
    fn applies_default_timeout_and_minimum_interval() {
        let times = |json| plan(json).map(|plan| (plan.interval, plan.timeout)).unwrap();
        let seconds = Duration::from_secs;
        assert_eq!(times(json!({"TCP": "a:1", "Interval": "1ms"})), (seconds(1), seconds(10)));
        let script = json!({"Args": ["true"], "Interval": "5s"});
        assert_eq!(times(script), (seconds(5), seconds(30)));
        let explicit = json!({"HTTP": "http://a", "Interval": "5s", "Timeout": "3s"});
        assert_eq!(times(explicit), (seconds(5), seconds(3)));
        let negative = json!({"HTTP": "http://a", "Interval": "5s", "Timeout": "-3s"});
        assert_eq!(times(negative), (seconds(5), seconds(10)));
    }

    #[test]
    fn detects_unrunnable_checks_up_front() {
        let unavailable_reason = |json| plan(json).unwrap().unavailable_reason();
        let http = |url: &str| unavailable_reason(json!({"HTTP": url, "Interval": "5s"}));
        assert!(http("127.0.0.1:9/health").unwrap().contains("http://127.0.0.1:9/health"));
        assert_eq!(http("http://127.0.0.1:9/health"), None);
        assert_eq!(unavailable_reason(json!({"UDP": "127.0.0.1:9", "Interval": "5s"})), None);
    }

    #[test]
    fn ttl_and_alias_checks_have_no_plan() {
        assert_eq!(plan(json!({"TTL": "1s"})), None);
        assert_eq!(plan(json!({"AliasService": "web"})), None);
        assert_eq!(plan(json!({"Name": "nothing"})), None);
    }

    #[test]
    fn definition_can_only_lower_output_limit() {
        let limit = |size: i64| {
            let json = json!({"TTL": "1s", "OutputMaxSize": size});
            output_limit(&CheckDefinition::decode(&json).unwrap(), 100)
        };
        assert_eq!((limit(0), limit(7), limit(1000)), (100, 7, 100));
    }
}
