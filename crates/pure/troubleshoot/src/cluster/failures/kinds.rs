//! The kinds of logged failures.

use crate::report::{Code, Finding};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rule {
    /// The failure is reported while its event keeps repeating.
    Repeating,
    /// The failure is reported for a fixed time, because the agent may never learn of the recovery.
    Recent,
    /// Like `Recent`, but for longer, because Consul's agents retry only every one to two minutes.
    Retried,
    UntilRecovered,
}

#[derive(Debug)]
pub(super) struct Kind {
    pub(super) code: Code,
    pub(super) rule: Rule,
    /// Modules whose events have this kind unless they name another.
    modules: &'static [&'static str],
    /// Codes of the findings that explain this failure.
    causes: &'static [Code],
    /// The summary, after the agent's name.
    pub(super) summary: &'static str,
}

const OUTAGE: &[Code] = &[Code::QuorumNoLeader, Code::QuorumNoServers];

/// Modules whose events are ignored unless they name a kind.
const IGNORED_MODULES: &[&str] = &[
    // These modules log notices about an application, or about a request whose sender gets the
    // error. Neither is a failure of the agent.
    "agent::agent::reload",
    "agent::gossip",
    "agent::local::register",
    "agent::local::status_log",
    "consul::agent_command",
    "http_api::call",
    "http_api::dispatch",
    "server::archives",
    "server::leader::tasks::acl_warnings",
    "server::leader::tasks::chain_warnings",
    "server::leader_tasks",
    // These modules log conditions that the diagnosis reads from the current state instead, because
    // the state shows a recovery at once.
    "agent::agent::coordinate",
    "agent::agent::proxy_reports",
    "agent::local::blocked",
    "agent::local::sync",
    "openraft",
    "proxy_config::configs::status",
    "raft::clock",
    "raft::failure",
    "raft::network",
    "server::ca::vault",
    "server::membership::admission",
    "server::peers::dialer",
    "server::peers::operations",
    "server::peers::pump",
    "server::remote_backend::tokens",
];

/// All kinds of failures. The first is the fallback for events that match no other.
pub(super) const KINDS: &[Kind] = &[
    Kind {
        code: Code::FailureRepeated,
        rule: Rule::Repeating,
        modules: &[],
        causes: OUTAGE,
        summary: "keeps logging a failure",
    },
    Kind {
        code: Code::FailureSync,
        rule: Rule::UntilRecovered,
        modules: &[],
        causes: &[
            Code::QuorumNoLeader,
            Code::QuorumNoServers,
            Code::ServerLink,
            Code::ServerCannotWrite,
        ],
        summary: "cannot sync its services and checks to the catalog",
    },
    Kind {
        code: Code::FailureJoin,
        rule: Rule::UntilRecovered,
        modules: &[],
        causes: OUTAGE,
        summary: "cannot join the addresses in its retry_join",
    },
    Kind {
        code: Code::JoinRefused,
        rule: Rule::Recent,
        modules: &[],
        causes: &[],
        summary: "refuses an agent that tries to join",
    },
    Kind {
        code: Code::FailureGossip,
        rule: Rule::Repeating,
        modules: &["serf"],
        causes: &[
            Code::GossipUdpBlocked,
            Code::GossipUndecryptable,
            Code::GossipKeyMissing,
            Code::MemberFailed,
        ],
        summary: "has errors in gossip",
    },
    Kind {
        code: Code::FailureRpc,
        rule: Rule::Repeating,
        modules: &["rpc", "agent::net::rpc"],
        causes: &[Code::AgentDisconnected, Code::ServerUnreachable, Code::ServerLink],
        summary: "rejects connections to its RPC port",
    },
    Kind {
        code: Code::FailureMembership,
        rule: Rule::Recent,
        modules: &[],
        causes: &[],
        summary: "cannot add a member to the cluster",
    },
    Kind {
        code: Code::FailureAgentCa,
        rule: Rule::UntilRecovered,
        modules: &[],
        causes: &[],
        summary: "cannot renew its certificate files",
    },
    Kind {
        code: Code::FailureTokenRotation,
        rule: Rule::UntilRecovered,
        modules: &[],
        causes: OUTAGE,
        summary: "cannot finish the rotation of its host's ACL tokens",
    },
    Kind {
        code: Code::FailureReload,
        rule: Rule::UntilRecovered,
        modules: &[],
        causes: &[],
        summary: "could not reload, and runs with its previous configuration",
    },
    Kind {
        code: Code::FailureRestartNeeded,
        rule: Rule::UntilRecovered,
        modules: &[],
        causes: &[],
        summary: "has changed settings that are not in effect",
    },
    Kind {
        code: Code::FailureDefinition,
        rule: Rule::UntilRecovered,
        modules: &[],
        causes: &[],
        summary: "could not apply a definition from its configuration",
    },
    Kind {
        code: Code::FailureStartup,
        rule: Rule::UntilRecovered,
        modules: &[],
        causes: &[],
        summary: "runs without a part of its configuration",
    },
    Kind {
        code: Code::FailureCheck,
        rule: Rule::UntilRecovered,
        modules: &[],
        causes: &[],
        summary: "cannot run a health check",
    },
    Kind {
        code: Code::FailureRecursors,
        rule: Rule::Recent,
        modules: &[],
        causes: &[],
        summary: "gets no result from its DNS recursors",
    },
    Kind {
        code: Code::FailureWatch,
        rule: Rule::UntilRecovered,
        modules: &[],
        causes: OUTAGE,
        summary: "cannot read the data of a watch",
    },
    Kind {
        code: Code::FailureWatchHandler,
        rule: Rule::UntilRecovered,
        modules: &[],
        causes: &[],
        summary: "cannot run the handler of a watch",
    },
    Kind {
        code: Code::FailureAudit,
        rule: Rule::UntilRecovered,
        modules: &[],
        causes: &[],
        summary: "drops lines of its audit log",
    },
    Kind {
        code: Code::FailureTelemetry,
        rule: Rule::UntilRecovered,
        modules: &[],
        causes: &[],
        summary: "cannot send its metrics",
    },
    Kind {
        code: Code::FailureStorage,
        rule: Rule::UntilRecovered,
        modules: &[],
        causes: &[],
        summary: "cannot write a file in its data_dir",
    },
    Kind {
        code: Code::FailureAutoEncrypt,
        rule: Rule::UntilRecovered,
        modules: &[],
        causes: OUTAGE,
        summary: "cannot obtain its certificate from the servers",
    },
    Kind {
        code: Code::FailureLeaf,
        rule: Rule::UntilRecovered,
        modules: &[],
        causes: &[Code::QuorumNoLeader, Code::QuorumNoServers, Code::CaCannotSign],
        summary: "cannot renew the certificates of its services",
    },
    Kind {
        code: Code::FailureProxy,
        rule: Rule::Repeating,
        modules: &["proxy_config", "agent::ads"],
        causes: OUTAGE,
        summary: "cannot configure a proxy",
    },
    Kind {
        code: Code::FailureProxyToken,
        rule: Rule::Retried,
        modules: &[],
        causes: &[],
        summary: "rejects the token of an Envoy at a Consul agent, which may still admit callers \
                  that intentions deny",
    },
    Kind {
        code: Code::FailureConnections,
        rule: Rule::Recent,
        modules: &["http_api::transport::overload"],
        causes: &[],
        summary: "rejects HTTP connections over its limit",
    },
    Kind {
        code: Code::FailureAuthMethod,
        rule: Rule::Recent,
        modules: &["server::acl::provider_keys"],
        causes: &[],
        summary: "cannot reach the provider of an auth method",
    },
];

impl Kind {
    pub(super) fn is_explained_by(&self, findings: &[Finding]) -> bool {
        findings.iter().any(|finding| self.causes.contains(&finding.code))
    }
}

/// Returns `None` for an event that is never a finding.
pub(super) fn of_event(target: &str, code: Option<&str>) -> Option<&'static Kind> {
    let contains = |module: &&str| {
        target.strip_prefix(*module).is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
    };
    let kind = match code {
        Some("none") => return None,
        Some(code) => KINDS.iter().find(|kind| kind.code.as_str() == code),
        None if IGNORED_MODULES.iter().any(contains) => return None,
        None => KINDS.iter().find(|kind| kind.modules.iter().any(contains)),
    };
    kind.or(KINDS.first())
}
