//! Explains why the source's proxy fails calls: the setting that is involved, and the remedy.

use model::mesh::traffic::{Flow, Reason};

use super::settings::Settings;
use crate::report::{Code, Finding};

pub(super) const TLS_KEYS: &[&str] = &["TLSMinVersion", "TLSMaxVersion", "CipherSuites"];
pub(super) const TLS_ADVICE: &str = "Give TLS.Outgoing of the caller's mesh entry a version and a \
    cipher suite that TLS.Incoming of the destination's allows, and that suit the CA's key type.";
pub(super) const REWRITE_KEYS: &[&str] = &["PrefixRewrite", "URLRewrite", "Host", "Remove"];
pub(super) const REWRITE_ADVICE: &str =
    "If the application accepts the request as it was sent, correct or remove that setting.";

/// Sets the code of a failure at the source's proxy, and adds its settings and remedy.
pub(super) fn explain(mut finding: Finding, reason: Reason, settings: &Settings) -> Finding {
    let (code, default_advice) = without_setting(reason);
    finding.code = code;
    let (keys, advice) = with_setting(reason);
    let lines = settings.find(keys);
    let advice = if lines.is_empty() { default_advice } else { advice };
    finding.details.extend(lines);
    finding.detail(advice)
}

/// Explains that the local mesh gateway `name` does not pass the calls of `flow` on to the peer.
pub(super) fn at_local_gateway(name: &str, flow: &Flow, reason: Reason) -> Finding {
    let endpoint = flow.last_error.as_ref().map(|error| &*error.endpoint);
    let endpoint = endpoint.filter(|it| !it.is_empty()).unwrap_or("the address that it exports");
    let (result, advice) = match reason {
        Reason::ConnectTimeout => ("times out", "A firewall or a missing route drops the packets."),
        Reason::ConnectFailed => ("fails", "A firewall or a route rejects it, or nothing listens."),
        _ => {
            let summary = format!("the local gateway {name} does not forward the calls: {reason}");
            return Finding::new(Code::LocalGatewayNotForwarded, summary).detail(
                "Its token needs service:read on all services and node:read on all nodes.",
            );
        }
    };
    let summary =
        format!("the connection from the local gateway {name} to the peer at {endpoint} {result}");
    let errors = flow.last_error.iter().filter(|error| !error.detail.is_empty());
    let details = errors.map(|error| format!("Last error: {}", error.detail)).collect();
    Finding { details, ..Finding::new(Code::LocalGatewayCannotReach, summary) }.detail(advice).detail(
        "Allow TCP from the gateway's node to that address. If the address is wrong, the peer must \
         correct the -wan-address of its gateway.",
    )
}

/// Returns the fields that can cause `reason`, and the advice if one of them is set.
const fn with_setting(reason: Reason) -> (&'static [&'static str], &'static str) {
    const RAISE: &str = "Raise or remove that timeout, unless the destination should be faster.";
    match reason {
        Reason::RequestTimeout => (&["RequestTimeout"], RAISE),
        Reason::IdleTimeout => (&["IdleTimeout"], RAISE),
        Reason::ConnectTimeout => (&["ConnectTimeout", "ConnectTimeoutMs"], RAISE),
        Reason::UpstreamLimit => (
            &["MaxConnections", "MaxPendingRequests", "MaxConcurrentRequests"],
            "Raise or remove that limit, or make fewer calls at once.",
        ),
        Reason::NoHealthyEndpoint => (
            &["PassiveHealthCheck"],
            "The proxy has ejected the instances after errors. Fix those errors, or raise \
             MaxFailures and lower MaxEjectionPercent.",
        ),
        Reason::Tls => (TLS_KEYS, TLS_ADVICE),
        Reason::Protocol => (
            &["Protocol"],
            "Give the upstream and the destination the protocol that the application speaks.",
        ),
        Reason::InvalidRequest => (
            &["Protocol"],
            "The caller must send plaintext requests of that protocol, with headers of ordinary \
             size. If it sends TLS or another protocol, set the protocol to \"tcp\".",
        ),
        Reason::NoRoute => (
            &["Hosts", "Hostnames"],
            "Send one of these as the Host header, or add the caller's host and path to a route.",
        ),
        _ => (&[], ""),
    }
}

const fn without_setting(reason: Reason) -> (Code, &'static str) {
    match reason {
        Reason::RequestTimeout => (
            Code::TrafficRequestTimeout,
            "The default is 15s. Find out why the application is slow, or set RequestTimeout in \
             its service-resolver.",
        ),
        Reason::IdleTimeout => (
            Code::TrafficIdleTimeout,
            "Send data more often, or set IdleTimeout in the destination's service-router.",
        ),
        Reason::ConnectTimeout | Reason::ConnectFailed => (
            Code::TrafficConnect,
            "Allow TCP from the proxy's user and network namespace to that endpoint.",
        ),
        Reason::UpstreamLimit | Reason::ConnectionLimit | Reason::RateLimited => (
            Code::TrafficLimit,
            "Make fewer calls at once, or raise the Limits in UpstreamConfig of the source's \
             service-defaults.",
        ),
        Reason::NoHealthyEndpoint => (
            Code::TrafficNoEndpoint,
            "The proxy had no instance, or had ejected them all after errors. Compare its view \
             with the catalog: `consul troubleshoot upstreams`.",
        ),
        Reason::Tls => (
            Code::TrafficTls,
            "Compare the clocks of both nodes, and restart the proxy to renew its certificates.",
        ),
        Reason::CallerTls => (
            Code::TrafficTls,
            "The listener expects TLS. Make the client use it, and trust the listener's CA.",
        ),
        Reason::Protocol | Reason::InvalidRequest => (
            Code::TrafficProtocol,
            "Set Protocol in the destination's service-defaults to what both applications speak.",
        ),
        Reason::NoRoute => {
            (Code::TrafficNoRoute, "Send a Host header and a path that one of the routes matches.")
        }
        Reason::Canceled => (
            Code::TrafficCanceled,
            "Find out why the destination is slow to respond, or raise the caller's own timeout.",
        ),
        Reason::Extension => (
            Code::TrafficExtension,
            "Correct or remove it in EnvoyExtensions of the source's service-defaults or of \
             proxy-defaults, and check that any server that it calls is running.",
        ),
        Reason::JwtRejected | Reason::Denied => (
            Code::TrafficRejected,
            "Send a JWT that meets the requirements of the gateway's listener and route.",
        ),
        Reason::Application => {
            (Code::TrafficApplication, "The mesh delivers the calls. See the application's log.")
        }
        Reason::ErrorResponse | Reason::Reset => (
            Code::TrafficFailing,
            "The failure is behind the source's proxy, and no later proxy has reported its reason. \
             See the log of the proxy at that endpoint.",
        ),
        Reason::Other => (Code::TrafficFailing, "See the log of the source's proxy."),
    }
}
