//! The errors that keep an agent from joining its cluster, or from getting a certificate.

use super::{ClusterReport, quorum::NO_SERVERS};

/// Maximum length of a quoted error, in characters.
const MAX_ERROR_CHARS: usize = 600;
/// Parts of errors, each with a cause that names no node, address or token.
const CAUSES: [(&str, &str); 7] = [
    ("node name \"", "its node name is in use; set another node_name"),
    ("node ID ", "its node ID is in use; was its data directory copied?"),
    ("wrong datacenter", "it names another datacenter"),
    (
        "Permission denied",
        "its agent token lacks node:write on its node in this datacenter and partition; if it sets \
         partition, create that partition, and create the token with -partition",
    ),
    ("ACL not found", "its agent token does not exist"),
    ("auto_encrypt.allow_tls", "the servers do not set auto_encrypt.allow_tls"),
    ("TLS handshake failed", "the TLS handshake fails; compare the tls.internal_rpc settings"),
];

/// The errors of an agent's last attempts. `None` after a success, or without an attempt.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AdmissionErrors {
    pub join: Option<String>,
    pub auto_encrypt: Option<String>,
}

impl AdmissionErrors {
    pub const fn is_empty(&self) -> bool {
        self.join.is_none() && self.auto_encrypt.is_none()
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
            let cause = CAUSES.iter().find(|(part, _)| error.contains(part));
            let cause = match (may_read, cause) {
                (true, _) => {
                    format!(": {}", String::from_iter(error.chars().take(MAX_ERROR_CHARS)))
                }
                (false, Some((_, cause))) => format!(": {cause}"),
                (false, None) => ".".to_owned(),
            };
            lines.push(format!("Its last {step} failed{cause}"));
        }
        if !may_read && !self.is_empty() {
            let advice = "The full error is in its log. To see it here, use a token with \
                          agent:read that needs no server: acl.tokens.agent_recovery.";
            lines.push(advice.to_owned());
        }
        finding.details.splice(0..0, lines);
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
    fn quotes_errors_only_with_agent_read() {
        let join = "Failed to join 10.0.0.1:8301: node name \"c1\" is in use at 10.0.0.4:8301";
        let auto_encrypt = Some("no route to 10.0.0.1".to_owned());
        let errors = AdmissionErrors { join: Some(join.into()), auto_encrypt };
        let quoted = details(&errors, true);
        assert_eq!(quoted[0], format!("Its last join failed: {join}"));
        assert_eq!(quoted[1], "Its last auto_encrypt request failed: no route to 10.0.0.1");
        let withheld = details(&errors, false).concat();
        assert!(withheld.contains("its node name is in use"), "{withheld}");
        assert!(withheld.contains("agent_recovery") && !withheld.contains("10.0."), "{withheld}");
        assert!(details(&AdmissionErrors::default(), false)[0].starts_with("Start the servers"));
    }
}
