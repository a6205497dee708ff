//! Checks the status and the liveness of one of the source's sidecars.
//!
//! A status changes only with the configuration, so it stays current while the proxy is frozen. The
//! agent therefore also sends a TLS ClientHello to the sidecar's public listener.

use mesh::HostPort;
use model::{
    CheckServiceNode, ServiceKind, Str,
    mesh::proxy_status::{ConfigState, ProxyStatus},
};

use super::{dial::TIMEOUT, target::Target, vantage::Vantage};
use crate::{
    address::{is_link_local, is_loopback},
    commands::Command,
    report::{Code, Finding, Status},
};

/// The response of a sidecar's public listener to a ClientHello.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Liveness {
    /// The process answered, or closed the connection.
    Responds,
    /// The kernel accepted the connection, and the process did not answer.
    Silent,
    /// The probe was skipped or inconclusive, for this reason.
    Unproven(String),
}

/// Returns the address of the sidecar's public listener, if the agent can dial it.
pub fn public_address(sidecar: &CheckServiceNode, vantage: Vantage<'_>) -> Option<HostPort> {
    let (address, port) = sidecar.dial_address(false);
    dialable(sidecar, vantage, address, port)
}

pub(super) fn dialable(
    sidecar: &CheckServiceNode,
    vantage: Vantage<'_>,
    address: &Str,
    port: u16,
) -> Option<HostPort> {
    let is_meaningful = vantage.shares_machine(&sidecar.node) || !is_loopback(address);
    (port != 0 && is_meaningful && !is_link_local(address))
        .then(|| HostPort { address: address.clone(), port })
}

#[derive(Clone, Copy, Debug)]
pub struct SidecarFacts<'f> {
    pub source: &'f Target,
    pub sidecar: &'f CheckServiceNode,
    /// `None` if it is unknown.
    pub status: Option<&'f ProxyStatus>,
    pub liveness: &'f Liveness,
    pub vantage: Vantage<'f>,
    pub acls_enabled: bool,
    /// Set if the sidecar's agent is known to have no gRPC listener.
    pub lacks_grpc: bool,
}

impl SidecarFacts<'_> {
    /// Adapts the findings of the sidecar's status to its outbound calls.
    pub fn evaluate(&self, mut findings: Vec<Finding>) -> Vec<Finding> {
        let CheckServiceNode { node, service, .. } = self.sidecar;
        let role = if self.is_gateway() { "gateway" } else { "sidecar" };
        let subject = format!("{role} {} on node {}", service.id, node.node);
        // In these states, another program may have the port.
        let may_lack_port = self.status.is_none_or(|status| {
            matches!(status.state, ConfigState::NeverConnected | ConfigState::Rejected)
        });
        if *self.liveness == Liveness::Silent && !may_lack_port {
            let summary = format!("{subject} accepts connections, but does not respond");
            let seen = format!("It did not react to a connection within {TIMEOUT:?}.");
            return vec![
                Finding::new(Code::ProxyFrozen, summary).evidence(seen).on_host(node.node.as_str()),
            ];
        }
        findings.iter_mut().for_each(|finding| self.adapt(finding));
        // A sidecar on another machine is reported by `Vantage::untested` instead.
        if let Liveness::Unproven(reason) = self.liveness
            && self.vantage.shares_machine(node)
            && Status::of(&findings).exit_code() == 0
        {
            let summary = format!("{subject} was not seen to respond: {reason}");
            let finding = Finding::new(Code::ProxyUnverified, summary).on_host(node.node.as_str());
            findings.push(finding.fix("If its calls hang, restart it."));
        }
        findings
    }

    fn is_gateway(&self) -> bool {
        self.sidecar.service.kind != ServiceKind::ConnectProxy
    }

    fn adapt(&self, finding: &mut Finding) {
        match finding.code {
            // Treat a gateway's warning as inconclusive. The trace's token may see more than the
            // gateway's, so the trace may have planned a route that the gateway lacks.
            Code::ProxyClosed | Code::ProxyUnsupported
                if self.is_gateway() && finding.status == Status::Warning =>
            {
                finding.set_status(Status::Unknown);
            }
            Code::ProxyClosed if self.is_gateway() => {}
            // Only warn of a sidecar's closed listener: outbound calls do not use the public
            // listener, and the upstream's hop reports a closed upstream listener.
            Code::ProxyClosed if self.status.is_some_and(|status| status.leaf.is_some()) => {
                finding.set_status(Status::Warning);
            }
            Code::ProxyClosed => finding.set_status(Status::Broken),
            // The upstream's hop is broken if the rejection names its listener.
            Code::ProxyRejected => finding.set_status(Status::Unknown),
            Code::ProxyNeverConnected if self.lacks_grpc => {
                finding.summary.push_str(", which has no gRPC port");
                let advice = "Set ports.grpc = 8502 and restart the agent for Envoy, or start the \
                              built-in proxy, which needs no such port.";
                finding.remedy.clear_commands();
                *finding =
                    std::mem::take(finding).fix(advice).on_host(self.sidecar.node.node.as_str());
            }
            Code::ProxyNeverConnected if self.acls_enabled => finding.evidence.push(
                "ACLs may hide the registration from a proxy without -token-file, which then \
                 reports that no sidecar is registered."
                    .to_owned(),
            ),
            Code::ProxyTokenRejected => {
                self.downgrade_if_running(finding);
                // Suggest a new service token only for an agent's sidecar. A dataplane gets its
                // token by logging in, and a gateway needs more than a service identity.
                if finding.remedy.commands().is_empty()
                    && !self.is_gateway()
                    && self.status.is_none_or(|it| it.server.is_none())
                {
                    *finding = with_new_token(std::mem::take(finding), self.source);
                }
            }
            Code::ProxyDisconnected => self.downgrade_if_running(finding),
            _ => {}
        }
    }

    fn downgrade_if_running(&self, finding: &mut Finding) {
        if *self.liveness == Liveness::Responds {
            finding.set_status(Status::Unknown);
            let state = "It still runs its last configuration, so its calls may work until the \
                         destination moves or its leaf certificate expires.";
            finding.evidence.push(state.to_owned());
        }
    }
}

/// Adds the remedy for a sidecar whose token does not suffice.
pub(super) fn with_new_token(finding: Finding, source: &Target) -> Finding {
    let services: &[&str] = &[source.service.name.as_str()];
    finding
        .fix("Restart the sidecar with the SecretID of the token that the command creates.")
        .command(Command::CreateToken { scope: source.command_scope(), services, policy: "" })
}
