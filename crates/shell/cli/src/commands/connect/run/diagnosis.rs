//! Diagnoses a sidecar that has started, its application and its upstreams.

use std::time::Duration;

use model::FullName;
use model::tenancy::DEFAULT;
use serde_json::Value;
use syntax::shell::quoted;
use tokio::time::{Instant, sleep};
use troubleshoot::call::CallReport;
use troubleshoot::commands::{Command, tenancy_flag, tenancy_flags};
use troubleshoot::report::{Code, Finding, Status};

use super::registration::{node_without_port, sidecar_id};
use super::settings::Ports;
use super::upstream::Upstream;
use crate::client::Client;
use crate::commands::connect::readiness;
use crate::outcome::Outcome;
use crate::report::{Failure, ResultExt};

/// Time for a new registration's checks to run, or for its state to reach the servers.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(3);

/// Adds the findings and the next steps. Fails only if the sidecar itself does not work.
pub(super) async fn diagnose(
    client: &Client,
    name: &str,
    ports: &Ports,
    outcome: &mut Outcome,
) -> Result<(), Failure> {
    let id = sidecar_id(name);
    readiness::wait_until_configured(client, &id).await?;
    let [partition, namespace] = registered_tenancy(client, name).await?;
    let source = FullName { peer: "", partition: &partition, namespace: &namespace, name };
    let critical = readiness::critical_check(client, &[name, &id], CONVERGENCE_TIMEOUT).await?;
    outcome.finding(match critical {
        None if !ports.accepts_calls() => {
            let summary = format!("the sidecar of {name} is healthy; without -port, it only calls");
            Finding::new(Code::Application, summary)
        }
        None if ports.omits_check => {
            let summary = format!("the sidecar of {name} is healthy; {name} itself is not checked");
            Finding::new(Code::Application, summary)
        }
        None => Finding::new(Code::Application, format!("{name} and its sidecar are healthy")),
        Some(check) => {
            let summary = format!("{name} gets no calls until the check {:?} passes", check.name);
            let mut finding =
                Finding::new(Code::ApplicationDown, summary).with_status(Status::Warning);
            finding.evidence.extend(check.output.lines().take(1).map(str::to_owned));
            let mut numbers = ports.application.numbers().into_iter();
            if let Some(port) = numbers.find(|port| check.name == ports.check_name(name, *port)) {
                finding = finding.fix(format!("Start the application on {}.", ports.target(port)));
            }
            finding
        }
    });
    if let Some(node) = node_without_port(client, name).await {
        let summary = format!("{name} has no port on node {node}, so the calls sent there fail");
        let advice = "Repeat `consul connect install` or `run` with -port and -replace.";
        outcome.finding(
            Finding::new(Code::ApplicationPort, summary)
                .with_status(Status::Warning)
                .fix(advice)
                .on_host(node),
        );
    }
    let deadline = Instant::now() + CONVERGENCE_TIMEOUT;
    let mut reported = Vec::new();
    let mut failing: Vec<&Upstream> = Vec::new();
    // A trace without a port reports the worst of all the ports that the service calls, so it says
    // nothing about the default port after a named one has failed.
    let mut upstreams = Vec::from_iter(ports.upstreams.iter().filter(|it| it.local_bind_port != 0));
    upstreams.sort_by_key(|upstream| upstream.destination_port.is_empty());
    for upstream in upstreams {
        let is_masked = upstream.destination_port.is_empty()
            && failing.iter().any(|it| it.destination() == upstream.destination());
        if upstream.is_service() && !is_masked {
            let findings = trace(client, source, upstream, deadline).await;
            if findings.iter().any(Finding::is_broken) {
                failing.push(upstream);
            }
            for finding in findings {
                // Skip duplicates, because each upstream's trace repeats the findings about the
                // sidecar.
                if !reported.contains(&finding) {
                    reported.push(finding.clone());
                    outcome.finding(finding);
                }
            }
        }
        let url = quoted(&format!("http://{}/", upstream.address()));
        outcome.next(format!("Call {}, for example", upstream.label()), format!("curl {url}"));
    }
    if ports.accepts_calls() {
        let flags = tenancy_flags(&partition, &namespace);
        let flag = tenancy_flag("partition=", &partition);
        let export = FullName::in_namespace(&namespace, name);
        outcome.next(
            "With the management token, allow a caller in this cluster",
            format!("consul intention create{flags} -allow CALLER {name}"),
        );
        outcome.next(
            "Or allow a caller in a new peer",
            format!(
                "consul peering generate-token{flag} -name PEER -export {export} -allow CALLER"
            ),
        );
    }
    // Print these last, because `connect install` exits with 0 despite them.
    for upstream in failing {
        let destination = upstream.label();
        outcome.next(
            format!("The sidecar runs, but {name} cannot call {destination}. After the fix, check"),
            command(source, upstream).to_string(),
        );
    }
    Ok(())
}

/// Returns the partition and the namespace that the agent chose for the service.
pub(super) async fn registered_tenancy(
    client: &Client,
    name: &str,
) -> Result<[String; 2], Failure> {
    let services = client.get("/v1/agent/services").fetch::<Value>().await;
    let services = services.context("Error reading the registration")?;
    let part = |field: &str| services[name][field].as_str().unwrap_or(DEFAULT).to_owned();
    Ok([part("Partition"), part("Namespace")])
}

fn command<'a>(source: FullName<'a>, upstream: &'a Upstream) -> Command<'a> {
    let destination = upstream.full_name().or_tenancy(source.partition, source.namespace);
    Command::trace_port(source, destination, &upstream.destination_port)
}

/// Traces the call until it works or `deadline` passes, and returns the findings that need action.
async fn trace(
    client: &Client,
    source: FullName<'_>,
    upstream: &Upstream,
    deadline: Instant,
) -> Vec<Finding> {
    let name = source.name;
    let destination = upstream.label();
    loop {
        let request = client.get("/v1/agent/troubleshoot/call").query("source", name);
        let request = request.query("destination", upstream.destination());
        let mut findings =
            match request.query_if_set("port", &upstream.destination_port).fetch().await {
                Ok(CallReport { findings, .. }) => findings,
                Err(error) => {
                    let summary = format!("the call to {destination} was not traced: {error}");
                    vec![Finding::new(Code::UpstreamUnknown, summary)]
                }
            };
        // Drop the finding that the peer's side is unreadable. It is expected, because a service's
        // token gets a peer's reply only if it belongs to a joined host.
        let is_peers_side = |finding: &Finding| {
            !upstream.destination_peer.is_empty() && finding.code == Code::DestinationUnreadable
        };
        let is_partial = findings.iter().any(is_peers_side);
        findings.retain(|finding| finding.status != Status::Ok && !is_peers_side(finding));
        if findings.is_empty() && is_partial {
            return vec![without_peers_side(client, source, upstream).await];
        }
        let (rules, mut others): (Vec<_>, Vec<_>) =
            findings.iter().cloned().partition(is_request_rule);
        if !rules.is_empty() && Status::of(&others).exit_code() == 0 {
            let rules = Vec::from_iter(rules.into_iter().map(|it| it.summary));
            others.push(connected(source, upstream, &rules.join(", and ")));
            return others;
        }
        if findings.is_empty() {
            return vec![Finding::new(Code::Upstream, format!("{name} can call {destination}"))];
        }
        if Instant::now() >= deadline {
            return findings;
        }
        sleep(readiness::POLL_INTERVAL * 3).await;
    }
}

/// Reports an imported upstream that accepted the trace's connection, without a reply from the
/// peer. That proves access only to a TCP service, which closes a denied connection. An HTTP
/// service may still deny each request.
async fn without_peers_side(client: &Client, source: FullName<'_>, upstream: &Upstream) -> Finding {
    let request = client.get(&format!("/v1/health/connect/{}", upstream.destination_name));
    let request = request.override_query("ns", &upstream.destination_namespace);
    let instances = request.query("peer", &upstream.destination_peer).fetch::<Vec<Value>>().await;
    let is_tcp = |it: &Value| it["Service"]["Connect"]["PeerMeta"]["Protocol"] == "tcp";
    if !instances.is_ok_and(|all| !all.is_empty() && all.iter().all(is_tcp)) {
        return connected(source, upstream, "the peer's intentions decide each request");
    }
    let summary = format!("{} accepted a test connection from {}", upstream.label(), source.name);
    Finding::new(Code::Upstream, summary)
        .fix("Check the peer's intentions.")
        .command(command(source, upstream))
}

/// Returns `true` for a rule that is in order, but whose effect only a request would show.
fn is_request_rule(finding: &Finding) -> bool {
    finding.status == Status::Unknown
        && matches!(
            finding.code,
            Code::IntentionL7
                | Code::IntentionJwt
                | Code::ExtensionInbound
                | Code::ExtensionOutbound
        )
}

/// Reports an HTTP upstream whose path works, and claims nothing about its requests. Starting a
/// sidecar must not send one, because the application would act on it.
fn connected(source: FullName<'_>, upstream: &Upstream, caveat: &str) -> Finding {
    let summary = format!("{} can connect to {}; {caveat}", source.name, upstream.label());
    Finding::new(Code::Upstream, summary)
        .fix("To test a request, add -path / to the trace.")
        .command(command(source, upstream))
}
