//! `consul troubleshoot proxy`.

use std::time::{SystemTime, UNIX_EPOCH};

use model::Timestamp;
use model::mesh::proxy_status::{ConfigState, ProxyStatus};
use troubleshoot::proxies::{envoy, local_findings, upstreams};
use troubleshoot::report::{Code, Finding, Status};

use super::source::{EnvoyAdmin, Source, SourceFlags, agent_status, agent_upstreams};
use crate::client::{Client, flag_or_env};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

const REJECTIONS: &str = "update_rejected";
const CONNECT_FAILURES: &str = "upstream_cx_connect_fail";
const CONNECTED: &str = "control_plane.connected_state";

#[derive(Default)]
pub(crate) struct Proxy {
    source: SourceFlags,
    upstream_id: String,
    upstream_ip: String,
}

impl Subcommand for Proxy {
    const PAGE: HelpPage = HelpPage {
        path: "troubleshoot proxy",
        synopsis: "Check a local proxy's configuration for one upstream",
        usage: &["[options]"],
        about: &[
            "Check a proxy's certificates and status, and the listener, routes, clusters and \
             endpoints of one upstream. `consul troubleshoot upstreams` lists the upstreams. For \
             an explicit and a transparent upstream of Envoy:",
            "$ consul troubleshoot proxy -upstream-envoy-id db",
            "$ consul troubleshoot proxy -upstream-ip 240.0.0.1",
            "For any proxy on the local agent, including the built-in one:",
            "$ consul troubleshoot proxy -sidecar-for web -upstream-envoy-id db",
            "As in Consul, the exit code is 0 whenever the checks could be run.",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.source.bind(set);
        set.string(
            &mut self.upstream_id,
            "upstream-envoy-id",
            "Identifier of an explicit upstream. Environment: UPSTREAM_ENVOY_ID.",
        );
        set.string(
            &mut self.upstream_ip,
            "upstream-ip",
            "IP address of a transparent upstream. Environment: UPSTREAM_IP.",
        );
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let Self { source, upstream_id, upstream_ip } = self;
        let flag = [upstream_id, upstream_ip].into_iter().find(|value| !value.is_empty());
        let upstream = flag_or_env(&flag, call.environment, "UPSTREAM_ENVOY_ID")
            .or_else(|| flag_or_env(&None, call.environment, "UPSTREAM_IP"))
            .filter(|upstream| !upstream.is_empty())
            .ok_or_else(|| {
                Failure::new(
                    "-upstream-envoy-id OR -upstream-ip is required; run `consul troubleshoot \
                     upstreams` to list them",
                )
            })?;
        let findings = match source.resolve(call).await? {
            Source::Envoy(admin) => {
                let agent = call.try_client(&source.http).map_err(|error| error.to_string());
                Box::pin(check_envoy(&admin, agent, &upstream)).await?
            }
            Source::Agent(client, id) => check_through_agent(&client, &id, &upstream).await?,
        };
        Ok(Report::lines(format_validation(&findings)))
    }
}

/// Checks what Envoy runs. The agent only adds causes, so the checks work without access to it.
async fn check_envoy(
    admin: &EnvoyAdmin,
    agent: Result<Client, String>,
    upstream: &str,
) -> Result<Vec<Finding>, Failure> {
    let (dump, listed) = admin.upstreams().await?;
    let certificates = admin.page("/certs", "").await?;
    let stats = admin.page("/stats", &[REJECTIONS, CONNECT_FAILURES, CONNECTED].join("|")).await?;
    let (id, namespace) = envoy::proxy_id(&dump).unwrap_or_default();
    let status = match agent {
        Ok(client) => agent_status(&client, id, namespace).await,
        Err(reason) => Err(reason),
    };
    // Each node may have a proxy with this ID, and the admin interface may be another node's.
    let status = status.and_then(|status| {
        let expiry = status.leaf.map(|leaf| leaf.valid_before.to_string());
        if expiry.is_none_or(|expiry| envoy::has_leaf(&certificates, &expiry)) {
            Ok(status)
        } else {
            Err(format!(
                "This Envoy lacks the certificate that the agent sent to {id}. Set -http-addr to \
                 the agent of this Envoy"
            ))
        }
    });
    let mut findings = vec![envoy::certificates(&certificates, &now().to_string())];
    findings.push(rejections(envoy::total(&stats, REJECTIONS), status.as_ref().ok()));
    let failures = envoy::total(&stats, CONNECT_FAILURES);
    let summary = format!("Envoy has detected {failures} connection failure(s)");
    findings.push(Finding::new(Code::Connections, summary));
    let is_disconnected = envoy::values(&stats, CONNECTED).any(|value| value == 0);
    findings.extend(match &status {
        Ok(status) if !(is_disconnected && status.connected) => local_findings(id, status, now()),
        Err(reason) if !is_disconnected => {
            let summary = "The agent could not confirm that the configuration is current";
            vec![
                Finding::new(Code::ProxyUnreadable, summary)
                    .evidence(reason)
                    .fix("Check that the agent runs, and that the token may read the proxy"),
            ]
        }
        _ => {
            let summary = "Envoy is not connected to its agent, so it gets no updates";
            let advice = "Check that the agent runs, and see Envoy's log";
            vec![Finding::new(Code::ProxyDisconnected, summary).fix(advice)]
        }
    });
    findings.extend(upstreams::validate(&listed, upstream));
    Ok(findings)
}

/// Judges Envoy's count of rejections, which includes those that it has recovered from.
fn rejections(count: u64, status: Option<&ProxyStatus>) -> Finding {
    let summary = format!("Envoy has {count} rejected configurations");
    match status {
        _ if count == 0 => Finding::new(Code::Rejections, summary),
        Some(status) if status.state == ConfigState::Current => Finding::new(
            Code::Rejections,
            format!("{summary}, and has since accepted a complete one"),
        ),
        _ => Finding::new(Code::RejectionsCounted, summary),
    }
}

async fn check_through_agent(
    client: &Client,
    id: &str,
    upstream: &str,
) -> Result<Vec<Finding>, Failure> {
    let status = agent_status(client, id, "").await.context("Error reading the proxy's status")?;
    let mut findings = local_findings(id, &status, now());
    if status.leaf.is_some_and(|leaf| leaf.valid_before > now()) {
        findings.insert(0, Finding::new(Code::Certificate, "Certificates are valid"));
    }
    findings.extend(match agent_upstreams(client, id).await? {
        Some(listed) if status.state == ConfigState::Current => {
            upstreams::validate(&listed, upstream)
        }
        // The agent knows only what it sent, which the proxy may not run.
        listed => {
            let sent = listed.iter().flat_map(|listed| upstreams::validate(listed, upstream));
            let summary = format!("Whether the proxy serves upstream {upstream:?} is unknown");
            let unknown = Finding::new(Code::UpstreamUnconfirmed, summary);
            sent.filter(Finding::is_broken).chain([unknown]).collect()
        }
    });
    Ok(findings)
}

fn now() -> Timestamp {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Timestamp(i64::try_from(since_epoch.as_nanos()).unwrap_or(i64::MAX))
}

/// Formats findings in the layout of Consul's command.
fn format_validation(findings: &[Finding]) -> Vec<String> {
    let mut lines = vec!["==> Validation".to_owned()];
    for finding in findings {
        let mark = match finding.status {
            Status::Ok => '✓',
            Status::Warning | Status::Broken => '!',
            Status::Unknown => '?',
        };
        lines.push(format!(" {mark} {}", finding.summary));
        let details = finding.details().into_iter().chain(finding.remedy.instruction());
        lines.extend(details.map(|detail| format!("  -> {detail}")));
        lines.extend(finding.remedy.commands().iter().map(|command| format!("       {command}")));
    }
    if !findings.iter().any(Finding::is_broken) {
        lines.push("  These checks do not cover intentions or the destination:".to_owned());
        lines.push("  -> Run `consul troubleshoot call SOURCE DESTINATION`".to_owned());
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn earlier_rejections_are_ok_only_if_the_agent_confirms_the_recovery() {
        let status = |state| ProxyStatus { state, ..ProxyStatus::default() };
        assert_eq!(rejections(0, None).status, Status::Ok);
        assert_eq!(rejections(2, None).status, Status::Warning);
        assert_eq!(rejections(2, Some(&status(ConfigState::Rejected))).status, Status::Warning);
        assert_eq!(rejections(2, Some(&status(ConfigState::Current))).status, Status::Ok);
    }

    #[test]
    fn marks_each_finding_like_consul() {
        let findings =
            [Finding::new(Code::Listener, "a"), Finding::new(Code::RouteMissing, "b").fix("c")];
        assert_eq!(format_validation(&findings), ["==> Validation", " ✓ a", " ! b", "  -> c"]);
    }
}
