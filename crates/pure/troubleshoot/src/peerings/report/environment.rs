//! Renders diagnostic findings about disks, addresses and the DNS token.

use model::{Str, peering::Finding};
use syntax::shell::quoted;

use super::{
    Report, ReportContext,
    commands::{DNS_TOKEN_FLAGS, agent_token_command},
    connection::split_host_port,
    join_names, pluralize,
};

const LOOPBACK_ADVICE: &str = "A caller on another machine dials itself. Register an address that \
    it can reach, or none to use the node's.";

pub(super) fn render_finding(finding: &Finding, context: &ReportContext<'_>) -> Report {
    let peer = context.peer;
    let names = |services: &[Str]| join_names(services.iter().map(|name| &**name));
    match finding {
        Finding::CannotWrite { reason } => Report::new("this cluster's leader cannot write".into())
            .with_detail(format!("Error: {reason}."))
            .with_detail(format!(
                "Health changes reach neither this catalog nor {peer}, and nothing is imported."
            ))
            .with_step("Here:", "consul doctor", "shows each server's disk"),
        Finding::PeerCannotWrite => Report::new(format!("the leader of {peer} cannot write"))
            .with_detail(
                "Its catalog is frozen, so imported services may appear healthy when they are not.",
            )
            .with_step(&format!("On {peer}:"), "consul doctor", "shows each server's disk"),
        Finding::EndpointUnreachable { address, services, reason } => {
            let services = names(services);
            let (host, port) = split_host_port(address);
            let command = format!("nc -vz -w 5 -- {} {}", quoted(host), quoted(port));
            Report::new("an imported sidecar or mesh gateway is unreachable".into())
                .with_detail(format!("{services}: cannot connect to {address} ({reason})."))
                .with_detail(format!(
                    "Its checks pass in {peer}: check the firewall and the address."
                ))
                .with_step("From a caller's machine:", command, "tests TCP connectivity")
        }
        Finding::EndpointUnresponsive { address, services, reason } => {
            let services = names(services);
            Report::new("an imported sidecar or mesh gateway does not respond".into())
                .with_detail(format!("{services}: no TLS handshake with {address} ({reason})."))
                .with_detail(format!(
                    "A proxy in {peer} is frozen, another program has its port, a gateway cannot \
                     reach the sidecar, or the application is down. See the proxies' logs there."
                ))
                .with_detail(
                    "If a firewall admits only the callers, run `consul troubleshoot call` on one.",
                )
        }
        Finding::EndpointsUnchecked { count, reason } => {
            let endpoints = pluralize(*count, "imported endpoint");
            Report::new(format!("reachability of {endpoints} unknown"))
                .with_detail(format!("Reachability is unknown: {reason}."))
                .with_detail("To test it, run `consul troubleshoot call` on a caller's machine.")
        }
        Finding::LoopbackExported { services } => {
            Report::new(format!("{peer} is given a loopback address"))
                .with_detail(format!("Exported with a loopback address: {}.", names(services)))
                .with_detail(LOOPBACK_ADVICE)
        }
        Finding::LoopbackImported { services } => {
            Report::new(format!("{peer} exports a loopback address"))
                .with_detail(format!("Imported with a loopback address: {}.", names(services)))
                .with_detail(format!("Fix this in {peer}. {LOOPBACK_ADVICE}"))
        }
        Finding::ExportsOutsideMesh { services } => Report::new(format!(
            "{} no sidecar",
            match services.len() {
                1 => "1 export with an intention has".to_owned(),
                count => format!("{count} exports with intentions have"),
            }
        ))
        .with_detail(format!(
            "{}: {peer} can only connect directly, and intentions do not apply. Register a \
             sidecar, link it to a terminating gateway, or delete the intention.",
            names(services)
        )),
        Finding::DnsTokenDenied => Report::new(
            "this agent's DNS token cannot read the imported services".into(),
        )
        .with_detail(
            "DNS answers NXDOMAIN for them. The token needs read access to all services and nodes.",
        )
        .with_step(
            "To let DNS look up every service:",
            agent_token_command("dns", DNS_TOKEN_FLAGS),
            "",
        ),
        _ => Report::default(),
    }
}
