//! Renders diagnostic findings about connection failures.

use std::net::IpAddr;

use model::{
    CheckServiceNode, Elapsed, Scope, ServiceKind, Timestamp, peering::Finding, tenancy::DEFAULT,
};
use state::{Reader, query::InstancesOfKind, tunnels::lacks_tunnel};

use super::{Report, ReportContext, join_names, pluralize};
use crate::{
    commands::{self, Command, PeeringVerb},
    health::is_critical,
    report::Code,
};

/// Warning for servers that should peer through mesh gateways, but have none.
pub const NO_GATEWAY_WARNING: &str = "PeerThroughMeshGateways has no effect, because no mesh gateway is registered, so the servers peer directly; start one with `consul connect proxy -gateway=mesh -register`, or remove the setting from the mesh config entry";

/// Returns a notice about the imported services while the peer is disconnected, or `None` if
/// nothing is imported. `is_gateway_cut_off` is `true` at a site whose gateway cannot dial the hub.
pub(super) fn imports_notice(
    context: &ReportContext<'_>,
    is_gateway_cut_off: bool,
) -> Option<String> {
    let names = context.imported.iter().map(|service| &*service.name);
    let count = names.len();
    if count == 0 || context.hides_imports {
        return None;
    }
    let peer = context.peer;
    let services = pluralize(count, "service");
    let names = join_names(names);
    let scope = Scope { partition: context.partition.into(), peer: peer.into() };
    if lacks_tunnel(&Reader::new(context.store), &scope) {
        return Some(format!("Until {peer} has a tunnel, calls to {services} fail: {names}."));
    }
    if is_gateway_cut_off {
        return Some(format!(
            "Until the mesh gateway reaches {peer}, its calls to {services} fail: {names}."
        ));
    }
    let verb = if count == 1 { "is" } else { "are" };
    let subject = if count == 1 { "it was" } else { "they were" };
    let age = context.freshness.map(|fresh| fresh.age_millis(context.now).cast_unsigned());
    let as_of =
        age.map_or_else(|| "at the last contact".to_owned(), |age| format!("{} ago", Elapsed(age)));
    Some(format!("Until it reconnects, {services} {verb} served as {subject} {as_of}: {names}."))
}

pub(in crate::peerings) fn render_finding(
    finding: &Finding,
    context: &ReportContext<'_>,
) -> Report {
    let peer = context.peer;
    match finding {
        Finding::ConnectionRefused { address } if is_peer_gateway(address, context) => {
            Report::new(format!("the mesh gateway of {peer} is not listening at {address}"))
                .with_detail("The connection is refused, so the gateway is down or has moved.")
                .with_step_in(peer, Command::Proxies, "gives the cause")
        }
        Finding::ConnectionRefused { address } => render_connection_refused(address, peer),
        Finding::ConnectTimeout { address } => render_connection_timeout(address, peer),
        Finding::Unreachable { address, reason } => {
            Report::new(format!("{address} cannot be reached ({reason})"))
                .with_detail("This machine has no route to that address, or a router or firewall rejects the connection.")
        }
        Finding::NoSuchHost { address, reason } => {
            let (host, _) = split_host_port(address);
            Report::new(format!("cannot resolve {host} ({reason})"))
                .with_detail(format!("The address {address} came from a peering token of {peer} or from an \
                     operator."))
        }
        Finding::ClockSkew { address, not_before, local_time } => {
            let skew = not_before.0.saturating_sub(local_time.0).max(0).cast_unsigned() / 1_000_000;
            Report::new(format!("the clocks differ by about {}", format_approx_duration(skew)))
                .with_detail(format!(
                    "The certificate of {address} is not valid before {}; the local time is {}.",
                    format_minute(*not_before),
                    format_minute(*local_time)
                ))
                .with_detail("One of the two clocks is wrong. Once it is corrected, the peering reconnects within minutes.")
                .with_detail("`timedatectl` shows the clock of each server.")
        }
        Finding::CertificateExpired { address, not_after, local_time } => {
            Report::new(format!("the certificate of {address} has expired"))
                .with_detail(format!("It expired on {}; the local time is {}.", format_minute(*not_after), format_minute(*local_time)))
                .with_detail("Servers renew it well in advance, so one of the two clocks is wrong or the peer's CA cannot sign.")
                .with_detail("`timedatectl` shows the clock of each server.")
                .with_step_in(peer, Command::Doctor, "shows whether its CA can sign")
        }
        Finding::UntrustedCertificate { address, reason } => {
            Report::new(format!("the server at {address} is not {peer}"))
                .with_detail(format!("Its certificate was not issued by {peer} ({reason})."))
                .with_detail(Code::PeeringUntrusted.advice())
        }
        Finding::PeerStarting { address } => {
            Report::new(format!("the server at {address} has just started"))
                .with_detail("It has no certificate yet; try again shortly. If this lasts, its CA cannot sign.")
        }
        Finding::PeeringUnsupported { address, reason } => {
            Report::new(format!("{address} is not a peering endpoint"))
                .with_detail(format!("Error: {reason}."))
                .with_detail("Something else is listening there. The peering port is ports.grpc_tls, 8503 by default.")
        }
        Finding::UnknownToPeer { .. } => with_reestablish_steps(
            Report::new(format!("{peer} no longer recognizes this peering"))
                .with_detail("It is reachable, but the peering was deleted there while this server was disconnected, or an older snapshot was restored.")
                .with_detail("If it restores one that has the peering, the stream resumes without a new token.")
                .with_lines(describe_remaining_imports(context)),
            context,
        ),
        Finding::DeletedByPeer => {
            with_reestablish_steps(Report::new(format!("{peer} has deleted this peering")), context)
        }
        Finding::Superseded { .. } => with_reestablish_steps(
            Report::new(format!("{peer} no longer accepts this cluster's secret"))
                .with_detail("Another cluster used a newer token for this peering and has replaced this cluster."),
            context,
        ),
        Finding::StreamRejected { address, reason } => Report::new(format!("{peer} rejects the stream: {reason}"))
            .with_detail(format!("Its server is reachable at {address}."))
            .with_step_in(peer, context.remote_command(PeeringVerb::Doctor, ""), "shows the peer's diagnosis"),
        Finding::StreamLost { address, reason } => {
            Report::new(format!("the stream to {address} keeps failing: {reason}"))
                .with_detail("Its server is reachable, but the stream cannot be opened or closes immediately.")
                .with_step_in("", Command::Monitor, "logs each connection attempt")
                .with_step_in(peer, context.remote_command(PeeringVerb::Doctor, ""), "shows the peer's diagnosis")
        }
        Finding::DialerDisconnected => render_absent_dialer(context),
        Finding::StreamSilent => Report::new(format!("the stream is open, but {peer} is not responding"))
            .with_detail("Its server is hung, or packets are being dropped. After two minutes without a message the stream is closed.")
            .with_step_in(peer, Command::Members, "checks that the server is responding"),
        Finding::TokenUnused => {
            // The other cluster has no name for this one yet, so any will do.
            let (scope, name) = (commands::Scope::NONE, context.local_name);
            let establish = Command::Peering { verb: PeeringVerb::Establish, scope, name };
            Report::new("the other cluster has not used its token yet".to_owned())
                .with_step("On the other cluster:", establish, "")
                .in_peer(peer)
                .with_step("If the token is lost:", context.local_command(PeeringVerb::GenerateToken), "")
        }
        Finding::UnusableAdvertisedAddresses { reason } => {
            Report::default().with_detail(format!("Unless external addresses were given, {reason}."))
        }
        Finding::LocalGatewayFailed { address, reason } => render_gateway_failure(address, reason, context),
        Finding::ProxyFailed { address, proxy, reason } => {
            Report::new(format!("the proxy {proxy} opens no tunnel to {address} ({reason})"))
                .with_detail("HTTPS_PROXY names this proxy in the leader's environment. Status 401 or 407 means wrong or missing credentials, 403 that the proxy forbids the address or port, and 500 or 502 to 504 that it cannot reach the peer.")
                .with_detail("A rejected password pauses dialing for minutes; `consul peering retry` tries it once more.")
                .with_detail("To connect directly, set peering.use_https_proxy = false on the servers, or add the address to NO_PROXY, and restart them.")
        }
        Finding::NoMeshGateway => Report::default().with_detail(format!("Warning: {NO_GATEWAY_WARNING}.")),
        Finding::GatewayBypassed { reason } => {
            Report::new("the stream does not pass through a mesh gateway".to_owned())
                .with_detail(format!("Reason: {reason}."))
        }
        Finding::DeletedLocally => {
            Report::new("it was deleted here, and its imported services are being removed".to_owned())
        }
        _ => Report::new("unknown finding (not supported by this version)".to_owned()),
    }
}

/// Returns `true` if imported proxies have the address, which a server never shares with one.
fn is_peer_gateway(address: &str, context: &ReportContext<'_>) -> bool {
    let scope = Scope { partition: context.partition.into(), peer: context.peer.into() };
    let query = InstancesOfKind { scope, kind: ServiceKind::ConnectProxy };
    context.store.query(&query).iter().any(|proxy| has_address(proxy, address, true))
}

fn has_address(proxy: &CheckServiceNode, address: &str, from_peer: bool) -> bool {
    let (host, port) = proxy.dial_address(from_peer);
    split_host_port(address) == (&**host, port.to_string().as_str())
}

fn render_absent_dialer(context: &ReportContext<'_>) -> Report {
    let peer = context.peer;
    let reader = Reader::new(context.store);
    let gateways = reader.mesh_gateways(DEFAULT);
    if reader.peers_through_gateways() && !gateways.is_empty() && gateways.iter().all(is_critical) {
        let nodes = join_names(gateways.iter().map(|gateway| gateway.node.node.as_str()));
        // The caller may read the nodes of only the peering's own partition.
        let nodes = if context.partition == DEFAULT { nodes } else { "its node".to_owned() };
        return Report::new(format!(
            "{peer} is not connected: the mesh gateway on {nodes} is down"
        ))
        .with_detail("The peer dials the servers through it. Repair it, and the peer reconnects.")
        .with_step_in("", Command::Proxies, "gives the cause");
    }
    Report::new(format!("{peer} is not connected"))
        .with_detail("The peer is the dialer, so the cause can only be diagnosed there.")
        .with_step_in(
            peer,
            context.remote_command(PeeringVerb::Doctor, ""),
            "shows why it cannot connect",
        )
}

fn render_gateway_failure(address: &str, reason: &str, context: &ReportContext<'_>) -> Report {
    let peer = context.peer;
    let summary = format!("{peer} cannot be reached through the local mesh gateway at {address}");
    let report = Report::new(summary).with_detail(format!("Error: {reason}."));
    let gateways = Reader::new(context.store).mesh_gateways(DEFAULT);
    let gateway = gateways.iter().find(|it| has_address(it, address, false));
    let (detail, place) = match gateway {
        Some(gateway) if is_critical(gateway) => ("The gateway is down.".to_owned(), ""),
        Some(gateway) if gateway.checks.iter().any(|check| !check.service_id.is_empty()) => {
            let rest =
                format!("the servers of {peer} are down, or a firewall or HTTP proxy blocks them");
            (format!("The gateway passes its checks. The gateway or {rest}."), peer)
        }
        _ => (format!("The gateway is not running, or it cannot reach {peer}."), ""),
    };
    report.with_detail(detail).with_step_in(place, Command::Doctor, "names a gateway that is down")
}

/// Returns a notice about new addresses if no address leads to the peer, which then has no way to
/// announce a correction.
pub(super) fn new_token_notice(
    findings: &[Finding],
    context: &ReportContext<'_>,
) -> Option<String> {
    let is_unreachable = |finding: &Finding| {
        matches!(
            finding,
            Finding::ConnectionRefused { .. }
                | Finding::ConnectTimeout { .. }
                | Finding::Unreachable { .. }
                | Finding::NoSuchHost { .. }
                | Finding::PeeringUnsupported { .. }
                | Finding::LocalGatewayFailed { .. }
                | Finding::ProxyFailed { .. }
        )
    };
    findings.iter().all(is_unreachable).then(|| {
        format!(
            "If {} has other addresses now, generate a new token there and run `{}` here.",
            context.peer,
            context.local_command(PeeringVerb::Establish)
        )
    })
}

fn render_connection_refused(address: &str, peer: &str) -> Report {
    let report = Report::new(format!("nothing is listening at {address} (connection refused)"))
        .with_detail("The host is reachable but the port is closed: the server or its mesh gateway is stopped, or listens on another address.")
        .with_step_in(peer, Command::Members, "checks that the server is running");
    match split_host_port(address).0.parse::<IpAddr>() {
        Ok(ip) if !ip.is_loopback() => {
            let setting = format!("addresses {{ grpc_tls = \"{ip}\" }}");
            report.with_detail(format!("A server listens there with `{setting}`."))
        }
        _ => report,
    }
}

fn render_connection_timeout(address: &str, peer: &str) -> Report {
    let (host, port) = split_host_port(address);
    Report::new(format!("no response from {address}"))
        .with_detail("The connection timed out: the host is down, or a firewall between the clusters drops the packets.")
        .with_step_in(peer, Command::Members, "checks that the server is running")
        .with_step("From here:", Command::TestPort { host, port }, "tests TCP connectivity")
}

/// Appends the steps to re-establish or delete a peering that has ended.
fn with_reestablish_steps(report: Report, context: &ReportContext<'_>) -> Report {
    let peer = context.peer;
    let generate = context.remote_command(PeeringVerb::SaveToken, "NAME");
    report
        .with_detail(context.unknown_name_notice())
        .with_step("To peer again:", generate, "")
        .at(peer)
        .with_step("", context.local_command(PeeringVerb::Establish), "")
        .at("")
        .with_step("To remove it:", context.local_command(PeeringVerb::Delete), "")
}

fn describe_remaining_imports(context: &ReportContext<'_>) -> Option<String> {
    match join_names(context.imported.iter().map(|service| &*service.name)).as_str() {
        "" => Some("No services imported from it are served here.".to_owned()),
        _ if context.hides_imports => None,
        names => Some(format!("Services imported from it are still served here: {names}.")),
    }
}

/// Splits an address into host and port, stripping IPv6 brackets.
pub(in crate::peerings) fn split_host_port(address: &str) -> (&str, &str) {
    let (host, port) = address.rsplit_once(':').unwrap_or((address, "8503"));
    (host.trim_start_matches('[').trim_end_matches(']'), port)
}

/// Formats a timestamp to the minute: `2026-12-20 15:57 UTC`.
fn format_minute(timestamp: Timestamp) -> String {
    let text = timestamp.to_string();
    let part = |range| text.get(range).unwrap_or_default();
    format!("{} {} UTC", part(0..10), part(11..16))
}

/// Formats an approximate duration: `2 days`, `3 h`, `12 min`.
fn format_approx_duration(millis: u64) -> String {
    let minutes = (millis / 1_000 + 30) / 60;
    match minutes {
        0..2 => Elapsed(millis).to_string(),
        2..90 => format!("{minutes} min"),
        90..2_160 => format!("{} h", (minutes + 30) / 60),
        _ => format!("{} days", (minutes + 720) / 1_440),
    }
}
