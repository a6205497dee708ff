//! The hops of reachability and certificates, evaluated from an agent's own connections.

use std::time::Duration;

use mesh::HostPort;
use model::peering::TunnelSummary;

use super::{target::Target, trail::Verdict, vantage::Vantage};
use crate::{
    address::{is_link_local, is_loopback},
    clock::{self, DateError},
    report::{Code, Finding, Status},
    tunnels,
};

/// Maximum number of one cluster's endpoints that are dialed, all at once.
const MAX_DIALS: usize = 32;
/// Maximum time for the TCP connection, and again for the TLS handshake.
pub const TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout of a handshake from a site to its hub, which may wait for a forward proxy. It is shorter
/// than that of the gateway, whose reset would hide that the handshake has stalled.
pub const SITE_TIMEOUT: Duration = Duration::from_millis(8_500);
const RESTART_FROZEN: &str = "It is frozen or out of file descriptors, so restart it.";

/// Reduces `addresses` to those that a trace dials.
pub fn select(addresses: &mut Vec<HostPort>) {
    addresses.retain(|it| !is_link_local(&it.address));
    addresses.truncate(MAX_DIALS);
}

/// The result of one connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The TCP connection was made, and no handshake was attempted.
    Connected,
    /// The server proved the expected identity, and kept the connection open.
    Verified,
    /// The peer's mesh gateway proved its identity, and passed a request on.
    Relayed,
    /// The peer's mesh gateway proved its identity, and a request had this result.
    NotRelayed(String),
    /// The TCP connection failed, for this reason.
    Unreachable(String),
    TimedOut,
    /// The server closed the connection or stayed silent, without presenting a certificate.
    NoHandshake,
    /// The server reacts to a connection without data, but the handshake times out.
    Stalled,
    /// The server does not speak TLS, or no common version of it.
    InvalidHandshake(String),
    /// The server's certificate failed verification.
    Untrusted(String),
    /// The server sent this TLS alert.
    Alert(String),
    /// The server was verified, and then closed the connection without sending data.
    Closed,
    /// The handshake did not select the port with this name.
    PortRefused(model::Str),
}

impl Outcome {
    const fn is_after_handshake(&self) -> bool {
        matches!(self, Self::Closed | Self::NotRelayed(_))
    }

    const fn lacks_handshake(&self) -> bool {
        matches!(self, Self::NoHandshake | Self::Stalled)
    }

    const fn is_success(&self) -> bool {
        matches!(self, Self::Connected | Self::Verified | Self::Relayed)
    }
}

/// The dials to the healthy endpoints of one cluster.
#[derive(Clone, Debug)]
pub struct Dials<'d> {
    pub target: &'d Target,
    pub is_local_gateway: bool,
    pub vantage: Vantage<'d>,
    /// Set if the caller runs on another machine than the agent, and so may see another network.
    pub is_caller_elsewhere: bool,
    pub outcomes: Vec<(HostPort, Outcome)>,
    /// Number of healthy endpoints that [`select`] left out, or whose names are link-local.
    pub skipped: usize,
}

impl Dials<'_> {
    /// Returns a gateway that accepted a connection and did not pass it on.
    pub fn stuck_gateway(&self) -> Option<&HostPort> {
        let stuck = self.outcomes.iter().find(|(_, outcome)| outcome.lacks_handshake());
        stuck
            .filter(|it| self.is_local_gateway && !self.may_differ_for_caller(&it.0, &it.1))
            .map(|it| &it.0)
    }

    /// Reports a handshake that stalls although the local mesh gateway responds. `self` holds the
    /// direct dials to the gateway's next hops, and `frozen` is a hop that does not react at all.
    pub fn behind_gateway(&self, frozen: Option<&HostPort>) -> Verdict {
        let target = self.target;
        let all = |test: fn(&Outcome) -> bool| {
            !self.outcomes.is_empty() && self.outcomes.iter().all(|(_, outcome)| test(outcome))
        };
        let addresses: Vec<String> = self.outcomes.iter().map(|(it, _)| it.to_string()).collect();
        let addresses = addresses.join(", ");
        let (place, advice, actor) = if let Some(address) = frozen {
            (
                format!("the peer's proxy at {address} does not respond"),
                RESTART_FROZEN,
                &*target.peer,
            )
        } else if all(Outcome::is_success) {
            (
                format!("it fails between the local mesh gateway and {addresses}"),
                "Both respond, and a direct handshake succeeds, so check the firewall and the \
                 MTU between their nodes, and the local gateway's log.",
                "",
            )
        } else if self.outcomes.iter().any(|(_, outcome)| outcome.lacks_handshake()) {
            (
                format!("it fails behind the peer's gateway at {addresses}"),
                "Both gateways respond, so restart the destination's proxy if it is frozen, or \
                 else check the MTU of the path.",
                &*target.peer,
            )
        } else {
            (
                format!("the local mesh gateway responds, but does not reach {addresses}"),
                "Allow TCP from its node to there, or have the peer correct its -wan-address.",
                "",
            )
        };
        let summary = format!("no handshake with {target} completes: {place}");
        Verdict::symptom(Finding::new(Code::ReachNoHandshake, summary).fix(advice).in_peer(actor))
    }

    pub fn verdicts(&self) -> Vec<Verdict> {
        let failures = self.outcomes.iter().filter(|(_, outcome)| !outcome.is_success());
        let first = failures.clone().min_by_key(|(_, outcome)| outcome.is_after_handshake());
        let Some((address, outcome)) = first else {
            return self.successes().into_iter().map(Verdict::Final).collect();
        };
        let mut context = Vec::new();
        let failed = failures.clone().count();
        let total = self.outcomes.len();
        if total > 1 {
            context.push(format!("{failed} of the {total} endpoints that were dialed failed."));
            let others = failures.filter(|(other, _)| other != address);
            let others: Vec<String> = others.map(|(other, _)| other.to_string()).collect();
            context.extend((failed > 1).then(|| format!("The others: {}.", others.join(", "))));
        }
        let mut verdict = self.failure(address, outcome);
        if self.may_differ_for_caller(address, outcome) {
            let (Verdict::Final(finding) | Verdict::Symptom { finding, .. }) = &mut verdict;
            finding.set_status(Status::Unknown);
            context.push("The source runs on another node, where the result may differ.".into());
        } else if is_loopback(&address.address)
            && !self.vantage.is_loopback()
            && self.target.is_local()
            && !outcome.is_after_handshake()
        {
            context.push("A loopback address works only for callers on the same machine.".into());
        }
        vec![verdict.with_context(&context)]
    }

    fn may_differ_for_caller(&self, address: &HostPort, outcome: &Outcome) -> bool {
        let depends_on_machine = match outcome {
            Outcome::Unreachable(_) | Outcome::TimedOut => true,
            _ => !outcome.is_after_handshake() && is_loopback(&address.address),
        };
        self.is_caller_elsewhere && depends_on_machine && !self.is_misexported(address)
    }

    fn successes(&self) -> Vec<Finding> {
        let target = self.target;
        let from = self.vantage.node;
        let addresses = match &self.outcomes[..] {
            [] => {
                return vec![Finding::new(Code::ReachSkipped, format!("{target} was not dialed"))];
            }
            [(only, _)] => only.to_string(),
            all => format!("{} addresses", all.len()),
        };
        let summary = format!("{} is reachable at {addresses} from node {from}", self.subject());
        let mut findings = vec![Finding::new(Code::Reach, summary)];
        if let Some((address, _)) = self.outcomes.iter().find(|(it, _)| self.is_misexported(it)) {
            findings.push(self.loopback(address).with_status(Status::Warning));
        }
        if self.outcomes.iter().all(|(_, outcome)| *outcome == Outcome::Verified) {
            findings.push(Finding::new(Code::Certificate, format!("{target} proved its identity")));
        }
        if self.outcomes.iter().all(|(_, outcome)| *outcome == Outcome::Relayed) {
            let summary =
                format!("the mesh gateway of {target} proved its identity, and relayed a request");
            findings.push(Finding::new(Code::Certificate, summary));
        }
        if self.skipped > 0 {
            let summary = format!("{} more endpoints of {target} were not dialed", self.skipped);
            findings.push(Finding::new(Code::ReachSkipped, summary));
        }
        findings
    }

    fn failure(&self, address: &HostPort, outcome: &Outcome) -> Verdict {
        let subject = self.subject();
        let from = self.vantage.node;
        let target = self.target;
        let peer = &*target.peer;
        let owner = if self.is_local_gateway { "" } else { peer };
        let at = format!("{subject} at {address}");
        let unreachable = |code: Code, reason: &str, seen: &str, advice: &str| {
            if self.is_misexported(address) {
                self.loopback(address).evidence(format!("From node {from}: {reason}."))
            } else {
                Finding::new(code, format!("node {from} cannot connect to {at}: {reason}"))
                    .evidence(seen)
                    .fix(advice)
                    .in_peer(owner)
            }
        };
        let finding = match outcome {
            Outcome::Unreachable(reason) => unreachable(
                Code::ReachFailed,
                reason,
                "The catalog lists the address as healthy.",
                "Start it, or check that it listens on the address that it is registered with.",
            ),
            Outcome::TimedOut => unreachable(
                Code::ReachTimeout,
                &format!("no response within {TIMEOUT:?}"),
                "A firewall or a missing route drops the packets.",
                &format!("Allow TCP to {address} from node {from}."),
            ),
            Outcome::Untrusted(reason) if self.is_imported_loopback(address) => {
                self.loopback(address).evidence(format!("Another proxy answers there: {reason}."))
            }
            Outcome::Untrusted(reason) => return Verdict::symptom(self.untrusted(address, reason)),
            Outcome::InvalidHandshake(reason) => Finding::new(
                Code::CertificateNotTls,
                format!("{at} does not speak the mesh's TLS to node {from}: {reason}"),
            )
            .in_peer(owner),
            Outcome::NoHandshake | Outcome::Stalled => {
                let advice = if *outcome == Outcome::NoHandshake {
                    "The process on that port is frozen or out of file descriptors, so restart it, \
                     with a higher limit (LimitNOFILE) if its log names that cause."
                } else if target.is_local() && !self.is_local_gateway {
                    "The path drops large packets, so lower the MTU, or allow ICMP on it."
                } else {
                    "It reacts to small packets, so allow TCP to its next hop, or lower the MTU."
                };
                let summary =
                    format!("{at} accepts connections from node {from}, but no handshake");
                let mut finding = Finding::new(Code::ReachNoHandshake, summary).in_peer(owner);
                let hint = "A gateway does this if it cannot reach the next hop.";
                finding.evidence.extend((!target.is_local()).then(|| hint.to_owned()));
                return Verdict::symptom(finding.fix(advice));
            }
            // The agent dials only with a certificate that is valid by its own clock.
            Outcome::Alert(alert) if DateError::of(alert).is_some() => {
                let summary = format!("the clocks of {target} and of node {from} disagree");
                let finding = Finding::new(Code::ClockSkew, summary).with_status(Status::Broken);
                let evidence = format!("At {address}, it rejects a current certificate: {alert}.");
                finding.evidence(evidence).in_peer(peer)
            }
            Outcome::Alert(alert) => {
                let summary = format!("{target} rejects the caller's TLS handshake: {alert}");
                let finding = Finding::new(Code::CertificateRejected, summary)
                    .evidence(format!("Node {from} dialed {address}."));
                return Verdict::Symptom { finding: finding.in_peer(peer), may_be_denial: true };
            }
            Outcome::PortRefused(port) => {
                let summary = format!("{at} does not select port {port} in its handshake");
                Finding::new(Code::ReachPortRefused, summary).in_peer(peer)
            }
            Outcome::NotRelayed(result) => return Verdict::symptom(self.not_relayed(result)),
            Outcome::Closed | Outcome::Connected | Outcome::Verified | Outcome::Relayed => {
                return Verdict::Symptom { finding: self.closed(address), may_be_denial: true };
            }
        };
        // A stopped proxy stays healthy in a catalog that its servers cannot write.
        let is_unreachable = matches!(outcome, Outcome::Unreachable(_) | Outcome::TimedOut);
        if is_unreachable && !self.is_local_gateway && !self.is_misexported(address) {
            Verdict::symptom(finding)
        } else {
            Verdict::Final(finding)
        }
    }

    /// Reports a probe request that the peer's mesh gateway did not relay. The finding is
    /// inconclusive, because the application may treat the probe differently from real requests.
    fn not_relayed(&self, result: &str) -> Finding {
        let summary =
            format!("`OPTIONS /` through the mesh gateway of {} got {result}", self.target);
        Finding::new(Code::GatewayNotRelayed, summary).in_peer(&*self.target.peer)
    }

    fn untrusted(&self, address: &HostPort, reason: &str) -> Finding {
        let target = self.target;
        let from = self.vantage.node;
        let way = if self.is_local_gateway { "through the local mesh gateway at" } else { "at" };
        let summary = format!(
            "the certificate of {target} {way} {address} is rejected by node {from}: {reason}"
        );
        Finding::new(Code::CertificateUntrusted, summary)
            .fix(clock::advice(reason).unwrap_or(
                "Check that each of its sidecars in the catalog has the address and port of this \
                 service's own sidecar, because a gateway may choose any of them.",
            ))
            .in_peer(&*target.peer)
    }

    fn closed(&self, address: &HostPort) -> Finding {
        let summary = format!("{} closes the connection after the handshake", self.target);
        Finding::new(Code::DestinationClosed, summary)
            .evidence(format!("Node {} dialed {address}.", self.vantage.node))
            .in_peer(&*self.target.peer)
    }

    fn loopback(&self, address: &HostPort) -> Finding {
        let summary = format!("{} is exported with the loopback address {address}", self.target);
        Finding::new(Code::ImportLoopback, summary).in_peer(&*self.target.peer)
    }

    fn is_imported_loopback(&self, address: &HostPort) -> bool {
        !self.target.is_local() && !self.is_local_gateway && is_loopback(&address.address)
    }

    fn is_misexported(&self, address: &HostPort) -> bool {
        self.is_imported_loopback(address) && !self.vantage.is_loopback()
    }

    fn subject(&self) -> String {
        if self.is_local_gateway {
            "the local mesh gateway".to_owned()
        } else {
            self.target.to_string()
        }
    }
}

/// Reports a handshake that stalls behind the local gateway, in a peering with a site.
pub fn stalled_between_gateways(target: &Target, summary: &TunnelSummary) -> Verdict {
    let gateways = tunnels::describe(summary);
    if let Some(cause) = tunnels::cause(&target.peer, summary) {
        return Verdict::Final(cause.evidence_lines(gateways));
    }
    let text = format!("no handshake with {target} completes behind the local mesh gateway");
    Verdict::symptom(Finding::new(Code::ReachNoHandshake, text).evidence_lines(gateways))
}

pub fn frozen_gateway(address: &HostPort) -> Verdict {
    let summary =
        format!("the local mesh gateway at {address} accepts connections, but does not respond");
    Verdict::Final(Finding::new(Code::ReachNoHandshake, summary).fix(RESTART_FROZEN))
}
