//! The errors that keep an agent from joining its cluster, or from getting a certificate.

use syntax::shell::quoted;

use super::{
    ClusterReport,
    error_cause::{JoinCause, is_network_error, known_remedy},
    one_line,
};
use crate::{
    clock::DateError,
    commands::Scope,
    report::{Code, Finding, Status},
};

const WRONG_KEY: &str =
    "Set encrypt to the pool's key, delete serf/local.keyring in its data_dir, and restart it.";
/// Remedy for a server that responds to gossip but not to RPC. It mentions startup, because a
/// server gossips while it is still loading its data.
const PORT_BLOCKED: &str = "Unless the server is still starting, the RPC port (ports.server, 8300) \
                            is blocked. Allow TCP connections to it in the firewalls on the way.";
const NO_CERTIFICATE: &str = "It has no certificate from auto_encrypt yet, which needs a leader. It \
                              retries within 15 s; if this lasts, read its log.";

/// The errors of an agent's last attempts. `None` after a success, or without an attempt.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AdmissionErrors {
    pub join: Option<String>,
    pub auto_encrypt: Option<String>,
    /// The error of an RPC connection. Set only if every server that responds to gossip is
    /// unreachable over RPC.
    pub connection: Option<String>,
    /// The partition and the name of a client agent that uses the tokens from `cluster join`.
    pub joined_host: Option<(String, String)>,
}

/// Returns the remedy for a joined client whose tokens are gone. A token that is set by hand is not
/// the host's: it is never rotated, and brings back no token of a sidecar or a gateway.
pub(super) fn rejoin_remedy(partition: &str, node: &str) -> String {
    let scope = Scope::partition(partition).without_defaults();
    format!(
        "Its host's tokens were deleted, or its files are from before their rotation. Run `consul \
         cluster remove -force{scope} {}` with a management token, and `sudo consul cluster leave \
         -force` on that host. Then join it with a new join token.",
        quoted(node)
    )
}

/// Returns the remedy for a failed RPC connection to a server that is known to run.
pub(super) fn connection_remedy(error: &str) -> &'static str {
    known_remedy(error).unwrap_or(PORT_BLOCKED)
}

impl AdmissionErrors {
    pub const fn is_empty(&self) -> bool {
        self.join.is_none() && self.auto_encrypt.is_none() && self.connection.is_none()
    }

    /// Returns the remedy for `cause`, if it shows that a joined host has lost its tokens.
    fn rejoin(&self, cause: JoinCause) -> Option<String> {
        let host = self.joined_host.as_ref().filter(|_| cause == JoinCause::UnknownToken);
        host.map(|(partition, node)| rejoin_remedy(partition, node))
    }

    /// Reports an agent that reaches the servers through gossip but not over RPC. The finding does
    /// not quote the error's text.
    pub fn disconnected(&self, name: &str) -> Option<Finding> {
        let error = self.connection.as_ref()?;
        // Blame the port only if the connection failed in the network. The auto_encrypt error
        // cannot show that: it may be a server's response, or date from before the server started.
        let fallback = if is_network_error(error) { PORT_BLOCKED } else { NO_CERTIFICATE };
        let remedy = match self.auto_encrypt.as_deref() {
            Some(error) => match JoinCause::of(error) {
                // Classify a failed handshake like a connection error, because `known_remedy`
                // tells which side's certificate is at fault.
                Some(JoinCause::Handshake) | None => {
                    known_remedy(error).unwrap_or(fallback).to_owned()
                }
                Some(cause) => self.rejoin(cause).unwrap_or_else(|| {
                    format!("It gets no certificate from auto_encrypt: {}.", cause.describe())
                }),
            },
            None => connection_remedy(error).to_owned(),
        };
        let summary =
            format!("{name} cannot connect to any server, although they are alive in gossip");
        Some(
            Finding::new(Code::AgentDisconnected, summary)
                .effect("Changes to its services and checks do not reach the catalog.")
                .fix(remedy),
        )
    }

    /// Adds the errors to the finding that the agent reaches no server. Like the agent's log, their
    /// text needs `agent:read`. Without it, only the kind of the cause is given.
    pub fn explain(&self, report: &mut ClusterReport, may_read: bool) {
        let Some(finding) = report.findings.iter_mut().find(|it| it.code == Code::QuorumNoServers)
        else {
            return;
        };
        let mut lines = Vec::new();
        for (step, error) in [("join", &self.join), ("auto_encrypt request", &self.auto_encrypt)] {
            let Some(error) = error else { continue };
            let cause = match (may_read, JoinCause::of(error)) {
                (true, _) => format!(": {}", one_line(error)),
                (false, Some(cause)) if self.rejoin(cause).is_none() => {
                    format!(": {}", cause.describe())
                }
                (false, _) => ".".to_owned(),
            };
            lines.push(format!("Its last {step} failed{cause}"));
        }
        // If the agent is known to be disconnected from the servers, replace the finding's general
        // advice with that cause.
        let disconnected = self.disconnected(&report.agent);
        if let Some(cause) = &disconnected {
            *finding = cause.clone().restated(Code::QuorumNoServers, &cause.summary);
            lines.retain(|_| may_read);
            let error = self.connection.as_ref().filter(|_| may_read && lines.is_empty());
            lines.extend(error.map(|error| format!("Cause: {}", one_line(error))));
        } else if let Some(cause) =
            self.join.iter().chain(&self.auto_encrypt).find_map(|error| JoinCause::of(error))
        {
            finding.evidence.clear();
            finding.remedy.text = self
                .rejoin(cause)
                .unwrap_or_else(|| format!("Correct the agent's set-up: {}.", cause.describe()));
            finding.remedy.host.clone_from(&report.agent);
        }
        let join_cause = self.join.as_deref().and_then(JoinCause::of);
        if matches!(join_cause, Some(JoinCause::OtherGossipKey | JoinCause::OneSidedGossipKey)) {
            WRONG_KEY.clone_into(&mut finding.remedy.text);
        }
        if !may_read && !self.is_empty() {
            let note = "The full error is in its log, and is shown to acl.tokens.agent_recovery.";
            lines.push(note.to_owned());
        }
        finding.evidence.splice(0..0, lines);
        if disconnected.is_some() {
            let consequences = [Code::ServerUnreachable, Code::AgentTokenNotChecked];
            report.findings.retain(|it| !consequences.contains(&it.code));
            for server in &mut report.servers {
                server.status = Status::Unknown;
            }
        }
        // Without a connection no clocks are compared, but the error shows that this one is wrong.
        let mut errors = self.connection.iter().chain(&self.auto_encrypt);
        if errors.any(|error| DateError::of(error) == Some(DateError::NotYetValid)) {
            let summary = format!(
                "the clock of {} is behind: the servers' certificates are not valid yet by its time",
                report.agent
            );
            let finding = Finding::new(Code::ClockSkew, summary).with_status(Status::Broken);
            let other =
                "If its date -u is right, the certificates come from a clock that is ahead.";
            report.findings.insert(0, finding.evidence(other));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{Outage, unverified};

    fn details(errors: &AdmissionErrors, may_read: bool) -> Vec<String> {
        let mut report = unverified("c1", Outage::NoServers);
        errors.explain(&mut report, may_read);
        report.findings.remove(0).details()
    }

    #[test]
    fn blames_the_port_only_while_the_servers_cannot_be_reached() {
        let refused = "Connection refused (os error 111)";
        for (request, connection, remedy) in [
            ("No cluster leader", "received fatal alert: CertificateRequired", NO_CERTIFICATE),
            (refused, "received fatal alert: CertificateRequired", NO_CERTIFICATE),
            (refused, refused, PORT_BLOCKED),
        ] {
            let [auto_encrypt, connection] = [request, connection].map(|it| Some(it.to_owned()));
            let errors = AdmissionErrors { auto_encrypt, connection, ..Default::default() };
            assert_eq!(errors.disconnected("c1").unwrap().remedy.text, remedy);
        }
    }

    #[test]
    fn joined_host_with_an_unknown_token_is_told_only_to_join_again() {
        for connection in [None, Some("received fatal alert: CertificateRequired".to_owned())] {
            let errors = AdmissionErrors {
                join: None,
                auto_encrypt: Some("ACL not found".into()),
                connection,
                joined_host: Some(("default".into(), "c1".into())),
            };
            let text = details(&errors, false).concat();
            assert!(text.contains("`consul cluster remove -force c1`"), "{text}");
            assert!(!text.contains("set a valid one"), "{text}");
        }
    }

    #[test]
    fn clock_that_is_behind_comes_first_and_no_ca_is_blamed() {
        let error = "TLS handshake failed: invalid peer certificate: certificate not valid yet";
        let errors = AdmissionErrors { connection: Some(error.into()), ..Default::default() };
        let mut report = unverified("c1", Outage::NoServers);
        errors.explain(&mut report, false);
        assert_eq!(report.findings[0].code, Code::ClockSkew);
        assert!(!format!("{report:?}").contains("ca_file"), "{report:?}");
    }

    #[test]
    fn quotes_errors_only_with_agent_read() {
        let join = "Failed to join 10.0.0.1:8301: node name \"c1\" is in use at 10.0.0.4:8301";
        let auto_encrypt = Some("no route to 10.0.0.1".to_owned());
        let errors =
            AdmissionErrors { join: Some(join.into()), auto_encrypt, ..Default::default() };
        let quoted = details(&errors, true);
        assert_eq!(quoted[0], format!("Its last join failed: {join}"));
        assert_eq!(quoted[1], "Its last auto_encrypt request failed: no route to 10.0.0.1");
        let withheld = details(&errors, false).concat();
        assert!(withheld.contains("its node name is in use"), "{withheld}");
        assert!(withheld.contains("agent_recovery") && !withheld.contains("10.0."), "{withheld}");
        assert!(details(&AdmissionErrors::default(), false)[1].starts_with("Start the servers"));
    }
}
