//! The kinds of logged failures.

use crate::report::Finding;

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
    pub(super) code: &'static str,
    pub(super) rule: Rule,
    /// Modules whose events have this kind unless they name another.
    modules: &'static [&'static str],
    /// Codes of the findings that explain this failure.
    causes: &'static [&'static str],
    /// The summary, after the agent's name.
    pub(super) summary: &'static str,
    pub(super) remedy: &'static str,
}

const OUTAGE: &[&str] = &["quorum.no-leader", "quorum.no-servers"];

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
        code: "failure.repeated",
        rule: Rule::Repeating,
        modules: &[],
        causes: OUTAGE,
        summary: "keeps logging a failure",
        remedy: "Fix the cause that the message gives. consul monitor on that agent shows its \
                 context.",
    },
    Kind {
        code: "failure.sync",
        rule: Rule::UntilRecovered,
        modules: &[],
        causes: &["quorum.no-leader", "quorum.no-servers", "server.link", "server.cannot-write"],
        summary: "cannot sync its services and checks to the catalog",
        remedy: "Fix the cause that the message gives. The agent retries by itself.",
    },
    Kind {
        code: "failure.join",
        rule: Rule::UntilRecovered,
        modules: &[],
        causes: OUTAGE,
        summary: "cannot join the addresses in its retry_join",
        remedy: "Fix the cause that the message gives, or correct retry_join and restart the \
                 agent.",
    },
    Kind {
        code: "join.refused",
        rule: Rule::Recent,
        modules: &[],
        causes: &[],
        summary: "refuses an agent that tries to join",
        remedy: "That agent is not a member, and its services are not in the catalog. Correct \
                 it and restart it, or stop it.",
    },
    Kind {
        code: "failure.gossip",
        rule: Rule::Repeating,
        modules: &["serf"],
        causes: &[
            "gossip.udp-blocked",
            "gossip.undecryptable",
            "gossip.key-missing",
            "member.failed",
        ],
        summary: "has errors in gossip",
        remedy: "Allow TCP and UDP on the gossip port between all agents, and keep other \
                 programs off it.",
    },
    Kind {
        code: "failure.rpc",
        rule: Rule::Repeating,
        modules: &["rpc", "agent::net::rpc"],
        causes: &["agent.disconnected", "server.unreachable", "server.link"],
        summary: "rejects connections to its RPC port",
        remedy: "Correct or stop the agent or program at the address that the message names.",
    },
    Kind {
        code: "failure.membership",
        rule: Rule::Recent,
        modules: &[],
        causes: &[],
        summary: "cannot add a member to the cluster",
        remedy: "Fix the cause that the message gives. The servers retry by themselves.",
    },
    Kind {
        code: "failure.agent-ca",
        rule: Rule::UntilRecovered,
        modules: &[],
        causes: &[],
        summary: "cannot renew its certificate files",
        remedy: "Fix the cause that the message gives. The agent retries by itself.",
    },
    Kind {
        code: "failure.token-rotation",
        rule: Rule::UntilRecovered,
        modules: &[],
        causes: OUTAGE,
        summary: "cannot finish the rotation of its host's ACL tokens",
        remedy: "Fix the cause that the message gives. The agent retries by itself.",
    },
    Kind {
        code: "failure.reload",
        rule: Rule::UntilRecovered,
        modules: &[],
        causes: &[],
        summary: "could not reload, and runs with its previous configuration",
        remedy: "A restart may fail too. Correct the files, and run consul reload on that \
                 agent.",
    },
    Kind {
        code: "failure.restart-needed",
        rule: Rule::UntilRecovered,
        modules: &[],
        causes: &[],
        summary: "has changed settings that are not in effect",
        remedy: "Restart that agent, or undo the change and run consul reload.",
    },
    Kind {
        code: "failure.definition",
        rule: Rule::UntilRecovered,
        modules: &[],
        causes: &[],
        summary: "could not apply a definition from its configuration",
        remedy: "Fix the cause that the message gives, and run consul reload on that agent.",
    },
    Kind {
        code: "failure.startup",
        rule: Rule::UntilRecovered,
        modules: &[],
        causes: &[],
        summary: "runs without a part of its configuration",
        remedy: "Fix the cause that the message gives, and restart that agent.",
    },
    Kind {
        code: "failure.check",
        rule: Rule::UntilRecovered,
        modules: &[],
        causes: &[],
        summary: "cannot run a health check",
        remedy: "Correct the check or the agent's settings, and register the check again.",
    },
    Kind {
        code: "failure.recursors",
        rule: Rule::Recent,
        modules: &[],
        causes: &[],
        summary: "gets no result from its DNS recursors",
        remedy: "Names outside Consul's domain fail. Correct recursors and run consul reload, \
                 or allow DNS traffic to them.",
    },
    Kind {
        code: "failure.watch",
        rule: Rule::UntilRecovered,
        modules: &[],
        causes: OUTAGE,
        summary: "cannot read the data of a watch",
        remedy: "Correct the watch or its token in watches, and run consul reload on that \
                 agent.",
    },
    Kind {
        code: "failure.watch-handler",
        rule: Rule::UntilRecovered,
        modules: &[],
        causes: &[],
        summary: "cannot run the handler of a watch",
        remedy: "Repair the program or endpoint, or correct it in watches. consul reload runs \
                 it again.",
    },
    Kind {
        code: "failure.audit",
        rule: Rule::UntilRecovered,
        modules: &[],
        causes: &[],
        summary: "drops lines of its audit log",
        remedy: "Free space or repair the disk at the path in audit.sink.",
    },
    Kind {
        code: "failure.telemetry",
        rule: Rule::UntilRecovered,
        modules: &[],
        causes: &[],
        summary: "cannot send its metrics",
        remedy: "Start the collector, or correct its address in telemetry and restart the \
                 agent.",
    },
    Kind {
        code: "failure.storage",
        rule: Rule::UntilRecovered,
        modules: &[],
        causes: &[],
        summary: "cannot write a file in its data_dir",
        remedy: "Free space there, and let the agent's user write to it. The next successful \
                 write of that file ends this finding.",
    },
    Kind {
        code: "failure.auto-encrypt",
        rule: Rule::UntilRecovered,
        modules: &[],
        causes: OUTAGE,
        summary: "cannot obtain its certificate from the servers",
        remedy: "It loses its connection when its current certificate expires. Fix the cause \
                 that the message gives.",
    },
    Kind {
        code: "failure.leaf",
        rule: Rule::UntilRecovered,
        modules: &[],
        causes: &["quorum.no-leader", "quorum.no-servers", "ca.cannot-sign"],
        summary: "cannot renew the certificates of its services",
        remedy: "Calls fail when they expire. Fix the cause that the message gives; consul \
                 troubleshoot proxies shows the time left.",
    },
    Kind {
        code: "failure.proxy",
        rule: Rule::Repeating,
        modules: &["proxy_config", "agent::ads"],
        causes: OUTAGE,
        summary: "cannot configure a proxy",
        remedy: "consul troubleshoot proxies names the proxy and the remedy.",
    },
    Kind {
        code: "failure.proxy-token",
        rule: Rule::Retried,
        modules: &[],
        causes: &[],
        summary: "rejects the token of an Envoy at a Consul agent, which may still admit callers \
                  that intentions deny",
        remedy: "Register the proxy again with a valid token and restart Envoy with it, or stop \
                 Envoy and deregister it. This finding ends 3 minutes after the last message.",
    },
    Kind {
        code: "failure.connections",
        rule: Rule::Recent,
        modules: &["http_api::transport::overload"],
        causes: &[],
        summary: "rejects HTTP connections over its limit",
        remedy: "Fix that client, or raise limits.http_max_conns_per_client and run consul \
                 reload.",
    },
    Kind {
        code: "failure.auth-method",
        rule: Rule::Recent,
        modules: &["server::acl::provider_keys"],
        causes: &[],
        summary: "cannot reach the provider of an auth method",
        remedy: "Logins fail when the cached keys expire. Restore the provider, or correct the \
                 auth method.",
    },
];

impl Kind {
    pub(super) fn is_explained_by(&self, findings: &[Finding]) -> bool {
        findings.iter().any(|finding| self.causes.contains(&finding.code.as_str()))
    }
}

/// Returns `None` for an event that is never a finding.
pub(super) fn of_event(target: &str, code: Option<&str>) -> Option<&'static Kind> {
    let contains = |module: &&str| {
        target.strip_prefix(*module).is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
    };
    let kind = match code {
        Some("none") => return None,
        Some(code) => KINDS.iter().find(|kind| kind.code == code),
        None if IGNORED_MODULES.iter().any(contains) => return None,
        None => KINDS.iter().find(|kind| kind.modules.iter().any(contains)),
    };
    kind.or(KINDS.first())
}
