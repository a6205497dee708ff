//! Findings about the tunnels between an outbound-only cluster (the site) and its peer (the hub).

use model::{
    Timestamp,
    peering::{GatewayTunnels, TunnelProblem, TunnelRole, TunnelSummary},
    tunnel::{TunnelError, TunnelFailure},
};

use crate::report::{Code, Finding};

/// Number of failures in a row from which a tunnel that is up again counts as unstable.
const MIN_UNSTABLE_REPEATS: u32 = 5;
/// Time after its last failure for which a tunnel counts as unstable, in seconds.
const UNSTABLE_SECONDS: u64 = 60;
/// Maximum number of gateways that a finding describes.
const MAX_LISTED: usize = 8;

/// Returns the reason why the hub cannot call the site, or a warning if only some tunnels fail.
pub fn finding(peer: &str, summary: &TunnelSummary, now: Timestamp) -> Option<Finding> {
    let finding = match summary.problem {
        Some(problem) => {
            let named = (problem == TunnelProblem::NoTunnel).then(|| cause(peer, summary));
            named.flatten().unwrap_or_else(|| {
                let code = match problem {
                    TunnelProblem::NoTunnel | TunnelProblem::Unknown => Code::TunnelMissing,
                    _ => Code::TunnelUnsupported,
                };
                let text = problem.to_string();
                let (reason, fix) = text.split_once("; ").unwrap_or((&text, ""));
                let finding = Finding::new(code, format!("no tunnel with {peer}: {reason}"));
                match (problem, summary.role) {
                    (TunnelProblem::NoTunnel, TunnelRole::Hub) => {
                        finding.fix(format!("For the cause, {fix}.")).in_peer(peer)
                    }
                    (TunnelProblem::NoTunnel, _) => finding,
                    (TunnelProblem::PeerUnsupported, _) => {
                        finding.fix(format!("To fix it, {fix}.")).in_peer(peer)
                    }
                    _ => finding.fix(format!("To fix it, {fix}.")),
                }
            })
        }
        None => {
            // Envoy at the hub reports nothing and gets no tunnelled calls, which is no fault.
            let is_idle = |it: &GatewayTunnels| {
                !it.is_used && (it.status.is_some() || summary.role != TunnelRole::Hub)
            };
            let is_unstable = |it: &GatewayTunnels| {
                let seconds = (now.0 / 1_000_000_000).unsigned_abs();
                last_error(it).is_some_and(|error| {
                    error.repeats >= MIN_UNSTABLE_REPEATS
                        && !is_past_outage(error)
                        && seconds.saturating_sub(error.at) <= UNSTABLE_SECONDS
                })
            };
            let text = if summary.gateways.iter().any(is_idle) {
                format!("some mesh gateways have no tunnel with {peer}")
            } else if summary.gateways.iter().any(is_unstable) {
                format!("tunnels with {peer} keep failing")
            } else {
                return full_link(peer, summary);
            };
            Finding::new(Code::TunnelDegraded, text)
        }
    };
    Some(finding.evidence_lines(describe(summary)))
}

/// Returns a warning if transfers fill a direction of the link.
fn full_link(peer: &str, summary: &TunnelSummary) -> Option<Finding> {
    let statuses = || summary.gateways.iter().filter_map(|it| it.status.as_ref());
    let sent = statuses().filter_map(|it| it.full_send_rate).reduce(u64::saturating_add);
    let received = statuses().filter_map(|it| it.full_receive_rate).reduce(u64::saturating_add);
    let megabits = sent.max(received)? as f64 / 125_000.0;
    let link = match (summary.role == TunnelRole::Hub, sent > received) {
        (true, false) => "uplink of",
        (true, true) => "link to",
        (false, true) => "uplink to",
        (false, false) => "link from",
    };
    let text = format!("the {link} {peer} is full: the tunnels carry {megabits:.1} Mbit/s");
    Some(Finding::new(Code::TunnelLinkFull, text).evidence_lines(describe(summary)))
}

/// Returns `true` if dials failed and now succeed. Their repeats count the attempts during an
/// outage, not lost tunnels.
const fn is_past_outage(error: &TunnelError) -> bool {
    error.is_resolved
        && matches!(
            error.cause,
            TunnelFailure::ProxyUnreachable
                | TunnelFailure::ProxyUnauthorized
                | TunnelFailure::ProxyRefused
                | TunnelFailure::HubUnreachable
        )
}

/// Returns the cause that a gateway has identified, unless another gateway has a tunnel.
pub fn cause(peer: &str, summary: &TunnelSummary) -> Option<Finding> {
    summary.problem?;
    let errors = summary.gateways.iter().filter_map(last_error).filter(|it| !it.is_resolved);
    let mut named = errors.filter_map(|error| {
        let (code, text) = match error.cause {
            TunnelFailure::IdentityRejected => {
                (Code::TunnelIdentityRejected, "the certificate of its gateway is rejected")
            }
            TunnelFailure::RejectedByPeer => {
                (Code::TunnelIdentityRejected, "it rejects the certificate of the local gateway")
            }
            TunnelFailure::ProxyUnreachable => {
                (Code::TunnelProxyUnreachable, "the HTTP proxy is unreachable")
            }
            TunnelFailure::ProxyUnauthorized => {
                (Code::TunnelProxyUnauthorized, "the HTTP proxy wants other credentials")
            }
            TunnelFailure::ProxyRefused => {
                (Code::TunnelProxyRefused, "the HTTP proxy refuses CONNECT")
            }
            TunnelFailure::HubUnreachable => {
                (Code::TunnelHubUnreachable, "its mesh gateway is unreachable")
            }
            TunnelFailure::NotAccepted if summary.role != TunnelRole::Hub => {
                (Code::TunnelNotAccepted, "the connection is closed during the handshake")
            }
            TunnelFailure::TlsIntercepted if summary.role != TunnelRole::Hub => {
                (Code::TunnelTlsIntercepted, "TLS is intercepted on the way")
            }
            _ => return None,
        };
        Some(Finding::new(code, format!("no tunnel with {peer}: {text}")))
    });
    let mut finding = named.next()?;
    // Anyone can present a certificate to the hub, so it need not have come from the site.
    if summary.role == TunnelRole::Hub {
        finding.evidence.push(format!("`consul peering doctor` in {peer} shows its view."));
    }
    Some(finding)
}

/// Returns a line for each gateway, those without a tunnel first.
pub fn describe(summary: &TunnelSummary) -> Vec<String> {
    let mut gateways: Vec<&GatewayTunnels> = summary.gateways.iter().collect();
    gateways.sort_by_key(|gateway| gateway.is_used);
    let line = |gateway: &GatewayTunnels| {
        let error = last_error(gateway).map(|it| format!(" Last error: {}", it.detail));
        let GatewayTunnels { id, node, .. } = gateway;
        format!("Gateway {id} on {node}: {}.{}", state(gateway), error.unwrap_or_default())
    };
    gateways.into_iter().take(MAX_LISTED).map(line).collect()
}

/// Describes a gateway's tunnels, such as `2 tunnels, round trip 1.5 ms`.
pub fn state(gateway: &GatewayTunnels) -> String {
    let Some(status) = &gateway.status else { return "no report of tunnels".to_owned() };
    let Some(micros) = status.round_trip_micros else { return "no tunnel".to_owned() };
    let plural = if status.tunnels == 1 { "" } else { "s" };
    let unused = if gateway.is_used { "" } else { ", not in use" };
    let millis = format!("{}.{}", micros / 1_000, micros % 1_000 / 100);
    format!("{} tunnel{plural}, round trip {millis} ms{unused}", status.tunnels)
}

pub fn last_error(gateway: &GatewayTunnels) -> Option<&TunnelError> {
    gateway.status.as_ref()?.last_error.as_ref()
}
