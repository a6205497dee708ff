//! The one finding about a pair's calls, with their cause and its remedy.

use std::net::SocketAddr;

use model::{
    CheckServiceNode,
    mesh::traffic::{FlowState, LastError, Reason},
    peering::tunnel_port,
};

use super::settings::{REWRITE_KEYS, Settings, TLS_KEYS};
use crate::{
    address::no_local_port,
    destination::{Facts, Subject},
    report::{Code, Finding, Status},
    traffic::{Assessment, Cause, Hop, assess, is_wait},
};

const NOT_ARRIVING: &str = ", and the calls do not reach the destination";

/// Explains an assessment by the facts about the services that get the calls, and by the settings
/// of the caller's side. The finding has the status of the assessment.
pub fn explain(
    seen: &Assessment,
    destinations: &[(Subject, Facts)],
    settings: &Settings,
) -> Finding {
    let avoided =
        seen.avoided().filter(|_| seen.stale_node.is_none() && seen.status() != Status::Ok);
    if let Some(finding) = avoided.clone().filter(|_| seen.is_about_endpoints()) {
        return finding.with_status(seen.status());
    }
    let mut finding = match seen.cause {
        _ if seen.stale_node.is_some() => Finding::new(Code::TrafficStale, seen.summary()),
        _ if seen.state == FlowState::Idle => {
            Finding::new(Code::TrafficIdle, "no recent calls were seen")
        }
        _ if seen.status() == Status::Ok => Finding::new(Code::Traffic, seen.summary()),
        Some(cause) => failure(seen, cause, destinations, settings)
            .effect(seen.count_failures().unwrap_or_default()),
        None if seen.has_mostly_client_errors() => client_errors(seen, destinations, settings),
        None => Finding::new(Code::TrafficSlow, seen.summary()),
    };
    if let Some(avoided) = avoided {
        finding.absorb("Also", &avoided);
    }
    finding.with_status(seen.status())
}

fn failure(
    seen: &Assessment,
    cause: Cause,
    destinations: &[(Subject, Facts)],
    settings: &Settings,
) -> Finding {
    let Cause { hop, reason, .. } = cause;
    let candidates = destinations.iter().flat_map(|(subject, facts)| {
        facts.flows().enumerate().map(move |(index, (at, flow))| (subject, facts, index, at, flow))
    });
    let witness = candidates
        .filter(|(.., at, flow)| *at == hop && flow.latest.failed_for(reason) > 0)
        .max_by_key(|(.., flow)| (flow.key.source.is_some(), flow.latest.failed_for(reason)));
    let is_identified = hop.identify(reason, seen.last_error.as_ref()).is_some();
    let mut lines = settings.find(if is_identified { &[] } else { keys(hop, reason) });
    if seen.fails_at_local_gateway {
        return at_local_gateway(reason, seen.last_error.as_ref());
    }
    if let Some(mut found) = witness.and_then(|it| it.1.explain(it.0, it.2, reason)) {
        found.evidence.splice(..0, lines);
        return found;
    }
    let mut finding = hop.failure(reason, hop.names(), seen.last_error.as_ref());
    finding.evidence.append(&mut lines);
    if finding.remedy.text.is_empty() {
        finding.remedy.text = hop.remedy(reason, seen.last_error.as_ref()).unwrap_or_default();
    }
    // A destination that reports all of its calls would also have seen the caller wait.
    let is_observed = !destinations.is_empty() && destinations.iter().all(|it| it.1.is_reporting());
    let arrivals = assess(destinations.iter().flat_map(|(_, facts)| facts.flows()));
    if hop == Hop::Source && is_wait(reason) && is_observed {
        if reason == Reason::Canceled && !arrivals.is_now() && seen.is_now() {
            finding.summary += NOT_ARRIVING;
            finding.evidence.extend(settings.find(&["MeshGateway"]));
            let endpoint = seen.last_error.as_ref().map(|it| &*it.endpoint);
            let endpoint = endpoint.filter(|it| !it.is_empty()).unwrap_or("the next proxy");
            return finding.fix(format!("Allow TCP to {endpoint}, or restart it if it is frozen."));
        }
        let line = "The destination's proxies report no failure.";
        finding.evidence.extend(arrivals.cause.is_none().then(|| line.to_owned()));
    }
    finding
}

/// Names the hosts in a `finding` about the calls that the proxy on `node` has seen fail.
///
/// An error has an endpoint only for a reader of the whole catalog, who may know the `gateways`.
pub(crate) fn name_hosts(
    mut finding: Finding,
    seen: &Assessment,
    node: &str,
    gateways: &[CheckServiceNode],
) -> Finding {
    let error = seen.last_error.as_ref();
    let lacks_ports = error
        .and_then(|it| no_local_port(&it.detail))
        .is_some_and(|[_, remedy]| finding.remedy.text == remedy);
    let is_unplaced = finding.remedy.peer.is_empty() && finding.remedy.host.is_empty();
    if is_unplaced && (lacks_ports || finding.code == Code::TrafficFileLimit) {
        return finding.on_host(node);
    }
    let endpoint = error.and_then(|it| it.endpoint.parse::<SocketAddr>().ok());
    let Some(endpoint) = endpoint.filter(|_| finding.summary.ends_with(NOT_ARRIVING)) else {
        return finding;
    };
    let (ip, port) = (endpoint.ip().to_string(), endpoint.port());
    let Some(gateway) = gateways.iter().find(|it| {
        [&*it.service.address, &*it.node.address].contains(&ip.as_str())
            && (it.service.port == port || tunnel_port(&it.service) == Some(port))
    }) else {
        return finding;
    };
    let host = &*gateway.node.node;
    let part = if gateway.service.port == port { "" } else { "the tunnel port of " };
    finding.summary = format!("{node} gets no response from {part}the mesh gateway on {host}");
    let fix = format!("Allow TCP port {port} from {node}, or restart the gateway if it is frozen.");
    finding.fix(fix).on_host(host)
}

/// Returns the fields of the caller's side that can make `hop` fail calls for `reason`.
const fn keys(hop: Hop, reason: Reason) -> &'static [&'static str] {
    match (hop, reason) {
        (_, Reason::InvalidRequest) | (Hop::Source, Reason::Protocol) => &["Protocol"],
        (_, Reason::Application) => REWRITE_KEYS,
        (Hop::Gateway | Hop::Destination, _) => &[],
        (_, Reason::RequestTimeout) => &["RequestTimeout"],
        (_, Reason::IdleTimeout) => &["IdleTimeout"],
        (_, Reason::ConnectTimeout) => &["ConnectTimeout", "ConnectTimeoutMs"],
        (_, Reason::UpstreamLimit) => {
            &["MaxConnections", "MaxPendingRequests", "MaxConcurrentRequests"]
        }
        (_, Reason::NoHealthyEndpoint) => &["PassiveHealthCheck", "DefaultSubset", "Filter"],
        (_, Reason::Tls) => TLS_KEYS,
        (_, Reason::NoRoute) => &["Hosts", "Hostnames", "Path"],
        _ => &[],
    }
}

/// Explains that a local mesh gateway does not pass the calls on to the peer.
pub(crate) fn at_local_gateway(reason: Reason, error: Option<&LastError>) -> Finding {
    let endpoint = error.map(|error| &*error.endpoint).filter(|it| !it.is_empty());
    let peer = format!("the peer at {}", endpoint.unwrap_or("the address that it exports"));
    let mut finding = Hop::Gateway.failure(reason, ("the local mesh gateway", &peer), error);
    if matches!(reason, Reason::ConnectFailed | Reason::ConnectTimeout) {
        finding.code = Code::LocalGatewayCannotReach;
    } else if matches!(reason, Reason::NoRoute | Reason::NoHealthyEndpoint) {
        finding.code = Code::LocalGatewayNotForwarded;
    } else if reason == Reason::Canceled {
        return finding
            .evidence("The peer's mesh gateway or its application is slow or frozen.")
            .fix("Ask the peer to run `consul doctor`.");
    } else if reason == Reason::Reset && finding.remedy.text.is_empty() {
        return finding.fix(
            "Ask the peer to run `consul doctor`. If it finds nothing, check the firewalls and \
             the MTU between the two mesh gateways.",
        );
    }
    finding
}

fn client_errors(
    seen: &Assessment,
    destinations: &[(Subject, Facts)],
    settings: &Settings,
) -> Finding {
    let mut finding = Finding::new(Code::TrafficClientErrors, seen.summary());
    finding.evidence = settings.find(REWRITE_KEYS);
    let mut at_peers = destinations.iter().filter(|(subject, _)| !subject.peer.is_local());
    if let Some((Subject { destination, peer, .. }, _)) = at_peers.find(|it| it.1.has_rewrite) {
        let line = format!("The service-router of {} in {peer} rewrites paths.", destination.name);
        finding = finding.evidence(line).in_peer(&**peer);
    }
    // A rewritten path does not explain a status such as 401 or 429.
    let status = seen.last_error.as_ref().and_then(|it| it.http_status);
    let has_rewrite = !finding.remedy.peer.is_empty()
        || !settings.find(&["PrefixRewrite", "URLRewrite"]).is_empty();
    if has_rewrite && matches!(status, None | Some(400 | 404 | 405 | 500..)) {
        return finding.fix(
            "Correct or remove the route that rewrites the paths. If the application serves the \
             rewritten paths, see the status in the application's log.",
        );
    }
    finding
}

#[test]
fn local_gateway_without_ephemeral_ports_keeps_that_remedy() {
    let error = LastError {
        reason: Reason::ConnectFailed,
        age: std::time::Duration::ZERO,
        http_status: None,
        endpoint: "10.0.0.1:21000".into(),
        detail: "Cannot assign requested address".into(),
    };
    let advice = at_local_gateway(error.reason, Some(&error)).advice();
    assert!(advice.is_some_and(|it| it.contains("ip_local_port_range")));
}

#[test]
fn reset_between_gateways_is_not_blamed_on_the_application() {
    let advice = at_local_gateway(Reason::Reset, None).advice().unwrap();
    assert!(advice.contains("MTU") && !advice.contains("application"), "{advice}");
}
