//! The one finding about a pair's calls, with their cause and its remedy.

use model::mesh::traffic::{FlowState, LastError, Reason};

use super::settings::{REWRITE_KEYS, Settings, TLS_KEYS};
use crate::{
    destination::{Facts, Subject},
    report::{Code, Finding, Status},
    traffic::{Assessment, Cause, Hop, assess, is_wait},
};

/// Explains an assessment by the facts about the services that get the calls, and by the settings
/// of the caller's side. The finding has the status of the assessment.
pub fn explain(
    seen: &Assessment,
    destinations: &[(Subject, Facts)],
    settings: &Settings,
) -> Finding {
    let finding = match seen.cause {
        _ if seen.stale_node.is_some() => {
            Finding::new(Code::TrafficStale, seen.summary()).with_remedy()
        }
        _ if seen.state == FlowState::Idle => {
            Finding::new(Code::TrafficIdle, "no recent calls were seen")
        }
        _ if seen.status() == Status::Ok => Finding::new(Code::Traffic, seen.summary()),
        Some(cause) => {
            let mut finding = failure(seen, cause, destinations, settings);
            finding.details.splice(..0, seen.count_failures());
            finding
        }
        None if seen.has_mostly_client_errors() => client_errors(seen, destinations, settings),
        None if seen.failed_dials.is_empty() => {
            Finding::new(Code::TrafficSlow, seen.summary()).with_remedy()
        }
        None => Finding::new(Code::TrafficFailedDials, seen.summary()).with_remedy(),
    };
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
        found.details.splice(..0, lines);
        return found;
    }
    let mut finding = hop.failure(reason, hop.names(), seen.last_error.as_ref());
    finding.details.append(&mut lines);
    // A destination that reports all of its calls would also have seen the caller wait.
    let is_observed = !destinations.is_empty() && destinations.iter().all(|it| it.1.is_reporting());
    let arrivals = assess(destinations.iter().flat_map(|(_, facts)| facts.flows()));
    if hop == Hop::Source && is_wait(reason) && is_observed {
        if reason == Reason::Canceled && !arrivals.is_now() && seen.is_now() {
            finding.summary += ", and the calls do not reach the destination";
            finding.details.extend(settings.find(&["MeshGateway"]));
            return finding.detail("Allow TCP to that endpoint, or restart its proxy if frozen.");
        }
        let line = "The destination's proxies report no failure.";
        finding.details.extend(arrivals.cause.is_none().then(|| line.to_owned()));
    }
    if is_identified { finding } else { finding.with_remedy() }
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
        return finding.detail(
            "The peer's mesh gateway or its application is slow or frozen. Ask the peer to run \
             consul doctor.",
        );
    }
    finding.with_remedy()
}

fn client_errors(
    seen: &Assessment,
    destinations: &[(Subject, Facts)],
    settings: &Settings,
) -> Finding {
    let mut finding = Finding::new(Code::TrafficClientErrors, seen.summary());
    finding.details = settings.find(REWRITE_KEYS);
    let mut at_peers = destinations.iter().filter(|(subject, _)| !subject.peer.is_local());
    if let Some((Subject { destination, peer, .. }, _)) = at_peers.find(|it| it.1.has_rewrite) {
        let line = format!("The service-router of {} in {peer} rewrites paths.", destination.name);
        finding = finding.detail(line).actor(&**peer);
    }
    finding.with_remedy()
}
