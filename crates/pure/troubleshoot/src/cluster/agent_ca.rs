//! Findings about the agent CA that the servers manage.

use model::{
    Timestamp,
    agent_ca::{AgentCa, ServerProgress},
};

use crate::commands::{Command, Scope};
use crate::report::{Code, Finding};

/// Time after which an unfinished rotation of the agent CA is reported as stuck, in nanoseconds.
/// Running servers complete a rotation sooner.
const ROTATION_NANOS: i64 = 5_000_000_000;

/// Returns the findings of a leader with `agent_ca.enabled`.
pub fn findings(ca: Option<&AgentCa>, servers: &[ServerProgress], now: Timestamp) -> Vec<Finding> {
    let Some(ca) = ca else {
        let summary = "The cluster's data has no agent CA, so no server can renew its certificate";
        let remedy = "Restore a snapshot of this cluster from after its last CA rotation.";
        return vec![Finding::new(Code::AgentCaMissing, summary).fix(remedy)];
    };
    let is_stuck = ca.previous.is_some() && now.0.saturating_sub(ca.created_at.0) > ROTATION_NANOS;
    servers.iter().filter(|_| is_stuck).filter_map(waiting).collect()
}

/// Describes a server that holds up a rotation.
pub fn waiting(server: &ServerProgress) -> Option<Finding> {
    let ServerProgress { name, pending, .. } = server;
    let summary =
        format!("The rotation of the agent CA waits for {name}, which {}", pending.as_ref()?);
    let finding = Finding::new(Code::AgentCaRotation, summary)
        .effect("The previous CA stays trusted until then. The rotation ends by itself.")
        .fix(format!("Start or repair {name}. If it is gone for good, remove it."));
    Some(finding.command(Command::RemoveHost {
        scope: Scope::partition(""),
        node: name,
        force: false,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_a_missing_ca_and_only_a_lasting_wait() {
        let servers = [None, Some("does not respond".to_owned())].map(|pending| ServerProgress {
            name: "s2".into(),
            member: true,
            pending,
        });
        let codes = |ca: Option<&AgentCa>, millis| -> Vec<String> {
            let found = findings(ca, &servers, Timestamp::from_millis(millis));
            found.into_iter().map(|it| it.code.to_string()).collect()
        };
        let rotating = AgentCa { previous: Some(String::new()), ..AgentCa::default() };
        assert_eq!(codes(None, 0), ["agent-ca.missing"]);
        assert_eq!(codes(Some(&rotating), 9_000), ["agent-ca.rotation"]);
        assert!(codes(Some(&rotating), 1_000).is_empty());
        assert!(codes(Some(&AgentCa::default()), 9_000).is_empty());
    }
}
