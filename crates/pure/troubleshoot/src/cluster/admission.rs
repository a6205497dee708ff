//! The errors that keep an agent from joining its cluster, or from getting a certificate.

use super::{ClusterReport, one_line, quorum::NO_SERVERS};
use crate::report::Finding;

const WRONG_KEY: &str =
    "Set encrypt to the pool's key, delete serf/local.keyring in its data_dir, and restart it.";
/// A server answers gossip before it has loaded its data and serves RPC.
const PORT_BLOCKED: &str = "Unless the server is still starting, the RPC port (ports.server, 8300) \
                            is blocked. Allow TCP connections to it in the firewalls on the way.";
const NO_CERTIFICATE: &str = "It has no certificate from auto_encrypt yet, which needs a leader. It \
                              retries within 15 s; if this lasts, read its log.";
/// Parts of the errors of a connection that reached no server, in lowercase.
const NETWORK_ERRORS: [&str; 5] =
    ["refused", "no response", "timed out", "unreachable", "no route"];
/// Parts of the errors of an RPC connection, each with its remedy. The first match applies.
const CONNECTION_REMEDIES: [(&str, &str); 11] = [
    (
        "CertificateExpired",
        "The agent's certificate has expired. Replace it, and run consul reload.",
    ),
    (
        "not valid for name",
        "The server's certificate lacks the name server.DATACENTER.consul. Create one with consul \
         tls cert create -server -dc DATACENTER, and run consul reload on the server.",
    ),
    ("certificate expired", "The server's certificate has expired. Renew it, or fix the clock."),
    (
        "invalid peer certificate",
        "The agent does not trust the server's certificate. Its tls.internal_rpc.ca_file must \
         hold the CA that signed it.",
    ),
    (
        "received fatal alert",
        "The server rejects the agent's certificate. It must be valid, and signed by a CA in the \
         server's tls.internal_rpc.ca_file.",
    ),
    (
        "requires TLS",
        "The servers require TLS. Set verify_outgoing, ca_file, cert_file and key_file in the \
         agent's tls.internal_rpc, or use auto_encrypt.",
    ),
    ("TLS", "The TLS handshake fails. Make the tls.internal_rpc settings of both agents agree."),
    (
        "another cluster",
        "The agent follows another cluster. If that one is gone for good, run consul join on the \
         agent with the address of a server.",
    ),
    ("not joined a cluster", "The servers have not formed a cluster. Run consul doctor on one."),
    ("not admitted", "The server is not admitted. Run consul doctor on the leader."),
    ("Too many open files", "The agent is out of file descriptors. Raise its limit."),
];
/// Parts of errors, each with a cause that names no node, address or token.
const CAUSES: [(&str, &str); 10] = [
    ("No installed keys", "it has another gossip key"),
    ("encryption is not configured", "only one side has a gossip key"),
    ("state is not encrypted", "only one side has a gossip key"),
    ("node name \"", "its node name is in use; set another node_name"),
    ("node ID ", "its node ID is in use; if its data directory is a copy, delete node-id there"),
    ("wrong datacenter", "it names another datacenter; correct datacenter or retry_join"),
    (
        "Permission denied",
        "its agent token lacks node:write on its node in this datacenter and partition; if it sets \
         partition, create that partition, and create the token with -partition",
    ),
    ("ACL not found", "its agent token does not exist; set a valid one as acl.tokens.agent"),
    ("auto_encrypt.allow_tls", "the servers do not set auto_encrypt.allow_tls"),
    ("TLS handshake failed", "the TLS handshake fails; compare the tls.internal_rpc settings"),
];

/// The errors of an agent's last attempts. `None` after a success, or without an attempt.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AdmissionErrors {
    pub join: Option<String>,
    pub auto_encrypt: Option<String>,
    /// The error of the RPC connection to a server that responds to gossip, if all such fail.
    pub connection: Option<String>,
}

/// Returns the remedy for a failed RPC connection to a server that is known to run.
pub(super) fn connection_remedy(error: &str) -> &'static str {
    known_remedy(error).unwrap_or(PORT_BLOCKED)
}

fn known_remedy(error: &str) -> Option<&'static str> {
    CONNECTION_REMEDIES.iter().find(|(part, _)| error.contains(part)).map(|(_, remedy)| *remedy)
}

fn known_cause(error: &str) -> Option<&'static str> {
    CAUSES.iter().find(|(part, _)| error.contains(part)).map(|(_, cause)| *cause)
}

impl AdmissionErrors {
    pub const fn is_empty(&self) -> bool {
        self.join.is_none() && self.auto_encrypt.is_none() && self.connection.is_none()
    }

    /// Describes an agent that reaches the servers only through gossip. It quotes no error.
    pub fn disconnected(&self, name: &str) -> Option<Finding> {
        let error = self.connection.as_ref()?;
        // The error of auto_encrypt may be a server's response, or precede that server's start.
        let is_unreachable = NETWORK_ERRORS.iter().any(|part| error.to_lowercase().contains(part));
        let fallback = if is_unreachable { PORT_BLOCKED } else { NO_CERTIFICATE };
        let remedy = match self.auto_encrypt.as_deref() {
            Some(error) => match known_cause(error).filter(|_| !error.contains("TLS handshake")) {
                Some(cause) => format!("It gets no certificate from auto_encrypt: {cause}."),
                None => known_remedy(error).unwrap_or(fallback).to_owned(),
            },
            None => connection_remedy(error).to_owned(),
        };
        let summary =
            format!("{name} cannot connect to any server, although they are alive in gossip");
        Some(
            Finding::broken("agent.disconnected", summary)
                .detail("Changes to its services and checks do not reach the catalog.")
                .detail(remedy),
        )
    }

    /// Adds the errors to the finding that the agent reaches no server. Like the agent's log, their
    /// text needs `agent:read`. Without it, only the kind of the cause is given.
    pub fn explain(&self, report: &mut ClusterReport, may_read: bool) {
        let Some(finding) = report.findings.iter_mut().find(|it| it.code == NO_SERVERS) else {
            return;
        };
        let mut lines = Vec::new();
        for (step, error) in [("join", &self.join), ("auto_encrypt request", &self.auto_encrypt)] {
            let Some(error) = error else { continue };
            let cause = match (may_read, known_cause(error)) {
                (true, _) => {
                    format!(": {}", one_line(error))
                }
                (false, Some(cause)) => format!(": {cause}"),
                (false, None) => ".".to_owned(),
            };
            lines.push(format!("Its last {step} failed{cause}"));
        }
        // A known cause replaces the general advice.
        let disconnected = self.disconnected(&report.agent);
        if let Some(cause) = &disconnected {
            finding.summary.clone_from(&cause.summary);
            finding.details.clear();
            lines.retain(|_| may_read);
            let error = self.connection.as_ref().filter(|_| may_read && lines.is_empty());
            lines.extend(error.map(|error| format!("Cause: {}", one_line(error))));
            lines.extend(cause.details.iter().cloned());
        } else if [&self.join, &self.auto_encrypt]
            .into_iter()
            .flatten()
            .any(|it| known_cause(it).is_some())
        {
            finding.details.clear();
        }
        if self.join.as_deref().and_then(known_cause).is_some_and(|it| it.ends_with("gossip key")) {
            lines.push(WRONG_KEY.to_owned());
        }
        if !may_read && !self.is_empty() {
            let advice = "The full error is in its log. To see it here, use a token with \
                          agent:read that needs no server: acl.tokens.agent_recovery.";
            lines.push(advice.to_owned());
        }
        finding.details.splice(0..0, lines);
        if disconnected.is_some() {
            let consequences = ["server.unreachable", "agent-token.not-checked"];
            report.findings.retain(|it| !consequences.contains(&it.code.as_str()));
            for server in &mut report.servers {
                server.status = crate::report::Status::Unknown;
            }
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
        report.findings.remove(0).details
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
            let errors = AdmissionErrors { join: None, auto_encrypt, connection };
            assert_eq!(errors.disconnected("c1").unwrap().details[1], remedy);
        }
    }

    #[test]
    fn quotes_errors_only_with_agent_read() {
        let join = "Failed to join 10.0.0.1:8301: node name \"c1\" is in use at 10.0.0.4:8301";
        let auto_encrypt = Some("no route to 10.0.0.1".to_owned());
        let errors = AdmissionErrors { join: Some(join.into()), auto_encrypt, connection: None };
        let quoted = details(&errors, true);
        assert_eq!(quoted[0], format!("Its last join failed: {join}"));
        assert_eq!(quoted[1], "Its last auto_encrypt request failed: no route to 10.0.0.1");
        let withheld = details(&errors, false).concat();
        assert!(withheld.contains("its node name is in use"), "{withheld}");
        assert!(withheld.contains("agent_recovery") && !withheld.contains("10.0."), "{withheld}");
        assert!(details(&AdmissionErrors::default(), false)[0].starts_with("Start the servers"));
    }
}
