//! The access that a removed host keeps. Each *gap* is a finding with its end and its remedy.
//!
//! [`known_gaps`] follow from the removal itself, so a dry run has them too. [`evaluate`] adds
//! those that depend on proxies, peers, servers and the gossip key. Only what a party has confirmed
//! is reported as OK.

use model::{
    PeerName, Str, Timestamp,
    join::{HostRemoval, PeerDelivery, Removal, RemovalKind, Unrecorded},
    keyring::{KeyringStatus, list_members as list},
    mesh::proxy_status::Enforcement,
};
use serde::{Deserialize, Serialize};

use crate::{
    commands::{Command, PeeringVerb, Scope},
    report::{Code, Finding, Status},
};

const UNSEEN: &str = "Not checked: proxies that are not in the catalog, peers' own proxies, \
                      former dialers unaware that their peering was deleted, and Envoy's open \
                      connections to the host on a former route or at a peer.";

/// The leader's observations about one removal.
#[derive(Clone, Debug, Default)]
pub struct Facts {
    /// Every registered sidecar and gateway, as `NODE/ID`.
    pub proxies: Vec<(Str, Enforcement)>,
    /// The instances that authorize their callers themselves, as `SERVICE/ID`.
    pub native_instances: Vec<Str>,
    pub peers: Vec<(PeerName, PeerDelivery)>,
    /// The servers that have not confirmed that they store the removal.
    pub servers_behind: Vec<Str>,
    pub keyring: KeyringStatus,
    /// IDs of the host's join tokens that can still be used.
    pub active_join_tokens: Vec<Str>,
    /// Accessor ID and expiration of each valid token from `cluster login` on the host.
    pub logins: Vec<(Str, Timestamp)>,
    /// `true` with `acl.default_policy = "allow"`.
    pub allows_by_default: bool,
    /// `true` with `auto_config.authorization.enabled`.
    pub has_auto_config: bool,
}

/// The response of `/v1/cluster/removal/NODE`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RemovalReport {
    /// `false` while a gap is about to close by itself.
    pub settled: bool,
    pub findings: Vec<Finding>,
}

fn gap(code: Code, summary: String, ends: &str) -> Finding {
    let advice = code.advice();
    Finding::new(code, summary).evidence(format!("This ends {ends}.")).fix(advice)
}

fn at_expiry(time: Timestamp) -> String {
    format!(
        "by {time}, when the certificates have expired, except for earlier connections \
         and their TLS sessions"
    )
}

/// Lists the gaps that follow from the result of removing `node`.
pub fn known_gaps(node: &str, result: &HostRemoval, now: Timestamp) -> Vec<Finding> {
    let record = result.record.as_deref();
    let mut findings = match record {
        Some(removal) => recorded_gaps(removal, now),
        None if result.found => vec![unrecorded(node, result.unrecorded)],
        None => {
            let summary = format!("The cluster has no record of {node}, so nothing was withdrawn");
            vec![Finding::new(Code::RemovalUnknownHost, summary)]
        }
    };
    if result.has_ca_key || record.is_some_and(|removal| removal.server.is_some()) {
        findings.push(gap(
            Code::RemovalServer,
            format!(
                "{node} was a server, so its disk has every secret of the cluster, including all ACL \
                 tokens and the service mesh's CA key"
            ),
            "when its disk is erased, or when you have replaced those secrets",
        ));
    }
    if !result.strays.is_empty() {
        findings.push(gap(
            Code::RemovalStrays,
            format!("{node} may have registered these instances: {}", list(&result.strays)),
            "when you deregister them",
        ));
    }
    findings
}

fn unrecorded(node: &str, cause: Option<Unrecorded>) -> Finding {
    let (summary, cause) = match cause {
        Some(Unrecorded::TableFull) => {
            ("keeps", "The cluster already denies the maximum number of hosts.")
        }
        Some(Unrecorded::ApplyVersion) => (
            "keeps",
            "Denials need apply version 9: upgrade all servers, without raft_max_apply_version.",
        ),
        Some(Unrecorded::UnknownName) | None => {
            ("may keep", "The leader or this agent runs a release that reports no denial.")
        }
    };
    gap(
        Code::RemovalNotDenied,
        format!("{node} {summary} its certificates and the gossip key, so its sidecars can call"),
        "for calls when the certificates expire, after 72 hours by default, and for gossip when \
         you replace the key with `consul keyring`",
    )
    .evidence(cause)
}

fn recorded_gaps(removal: &Removal, now: Timestamp) -> Vec<Finding> {
    let node = &removal.node;
    let mut findings = Vec::new();
    if !removal.is_denied && now < removal.denied_until {
        findings.push(gap(
            Code::RemovalNotDenied,
            format!(
                "{node} did not join with a token, so its services' ACL tokens and certificates \
                 are unknown, and stay valid"
            ),
            "when you have deleted those tokens and the certificates have expired",
        ));
    }
    if !removal.other_services.is_empty() && now < removal.denied_until {
        let names: Vec<Str> = removal.other_services.iter().cloned().collect();
        findings.push(gap(
            Code::RemovalNotDenied,
            format!(
                "{node} ran {} with tokens that were made by hand, which stay valid",
                list(&names)
            ),
            "when you have deleted those tokens and the certificates have expired",
        ));
    }
    if let Some(until) = removal.unmarked_until.filter(|until| now < *until) {
        findings.push(gap(
            Code::RemovalOlderCertificates,
            format!("The certificates that {node} got before the upgrade are not refused"),
            &at_expiry(until),
        ));
    }
    if removal.services.any {
        let finding = gap(
            Code::RemovalGateway,
            format!(
                "{node} had a gateway's token or a wider one, so it may have changed any config \
                 entry of the service mesh, and read the private keys of inline certificates"
            ),
            "when you have reviewed those entries and replaced those keys",
        );
        let scope = Scope::partition(&removal.partition);
        findings.push(finding.command(Command::ListConfig { scope, kind: "proxy-defaults" }));
    }
    let drains = removal.kind == RemovalKind::Removed;
    if (!drains || removal.is_confined) && !removal.services.is_empty() {
        let ends = if drains { "other partitions" } else { "services" };
        let finding = gap(
            Code::RemovalOpenConnections,
            format!("The open connections of {node} to and from {ends} are not closed"),
            "when either end closes them",
        );
        let scope = Scope::partition(&removal.partition);
        findings.push(finding.command(Command::RemoveHost { scope, node, force: false }));
    }
    findings
}

/// Returns `true` if proxies and peers have anything to refuse.
pub fn has_certificates(removal: &Removal) -> bool {
    removal.is_denied && !removal.services.is_empty()
}

pub fn evaluate(removal: &Removal, facts: &Facts) -> RemovalReport {
    let node = &removal.node;
    let summary = format!("The ACL tokens that the cluster has issued to {node} are deleted");
    let limit = "Tokens that were created by hand or copied to the host are not tracked. They and \
                 their certificates stay valid.";
    let writes = "The config entries that it has written remain.";
    let mut findings = vec![
        Finding::new(Code::RemovalTokens, summary)
            .evidence(limit)
            .evidence(writes)
            .evidence(UNSEEN),
    ];
    let mut settled = facts.keyring.is_settled();
    if has_certificates(removal) {
        findings.extend(proxy_findings(removal, facts));
        findings.extend(peer_findings(removal, &facts.peers));
        let is_closing =
            |it: &Enforcement| matches!(it, Enforcement::Pending | Enforcement::Draining(_));
        settled &= !facts.proxies.iter().any(|(_, it)| is_closing(it))
            && !facts.peers.iter().any(|(_, it)| matches!(it, PeerDelivery::Pending));
    }
    let keyring_gaps = facts.keyring.gaps(node);
    if keyring_gaps.is_empty() {
        let replaced = Finding::new(Code::RemovalGossipKey, "The gossip key has been replaced")
            .with_status(Status::Ok);
        let limit = "A former server can fetch the new key with the ACL tokens on its disk.";
        findings.push(if removal.server.is_some() { replaced.evidence(limit) } else { replaced });
    }
    findings.extend(keyring_gaps.into_iter().map(|it| {
        let finding = Finding::new(Code::RemovalGossipKey, it.summary);
        finding.evidence(format!("This ends {}.", it.ends)).fix(it.remedy)
    }));
    if !facts.servers_behind.is_empty() {
        findings.push(gap(
            Code::RemovalServers,
            format!(
                "These servers have not confirmed the removal, and may serve their old data to \
                 {node} while they find no leader: {}",
                list(&facts.servers_behind)
            ),
            "when they reach the leader",
        ));
    }
    if facts.allows_by_default {
        findings.push(gap(
            Code::RemovalDefaultAllow,
            format!("ACLs allow by default, so {node} can get new certificates and keys"),
            "when ACLs deny by default",
        ));
    }
    if facts.has_auto_config {
        findings.push(gap(
            Code::RemovalAutoConfig,
            format!(
                "auto_config is enabled, so with an intro token {node} may get a new agent token, \
                 a certificate and the gossip key"
            ),
            "when its intro tokens have expired, and it can get no new one",
        ));
    }
    for id in &facts.active_join_tokens {
        let finding = gap(
            Code::RemovalJoinToken,
            format!("{node} can join again with its join token, which has uses left"),
            "when the token expires",
        );
        let scope = Scope::partition(&removal.partition);
        let command = Command::RevokeJoinToken { scope, id };
        findings.push(finding.command(command));
    }
    for (accessor, expiration) in &facts.logins {
        let finding = gap(
            Code::RemovalLogin,
            format!("{node} may still have a management token from `consul cluster login`"),
            &format!("at {expiration}, when the token expires"),
        );
        let command = Command::DeleteToken { scope: Scope::new("", ""), accessor };
        findings.push(finding.command(command));
    }
    RemovalReport { settled, findings }
}

/// Returns the names whose state is selected, as a list for a message, unless there are none.
fn names<N: Clone + Into<Str>, S>(
    rows: &[(N, S)],
    is_selected: impl Fn(&S) -> bool,
) -> Option<String> {
    let selected = rows.iter().filter(|(_, state)| is_selected(state));
    let names: Vec<Str> = selected.map(|(name, _)| name.clone().into()).collect();
    (!names.is_empty()).then(|| list(&names))
}

fn proxy_findings(removal: &Removal, facts: &Facts) -> Vec<Finding> {
    let node = &removal.node;
    let proxies = &facts.proxies;
    let expiry = at_expiry(removal.denied_until);
    let mut findings = Vec::new();
    let enforcing = proxies.iter().filter(|(_, it)| *it == Enforcement::Enforced).count();
    if enforcing > 0 {
        let summary = format!(
            "{enforcing} of {} proxies refuse calls with the certificates of {node}",
            proxies.len()
        );
        let limit = "Envoy still accepts them from a host that takes over an instance's address.";
        findings.push(
            Finding::new(Code::RemovalProxies, summary).with_status(Status::Ok).evidence(limit),
        );
    }
    let drains = proxies.iter().filter_map(|(_, state)| match state {
        Enforcement::Draining(until) => Some(*until),
        _ => None,
    });
    if let Some((until, names)) =
        drains.max().zip(names(proxies, |it| matches!(it, Enforcement::Draining(_))))
    {
        findings.push(gap(
            Code::RemovalDraining,
            format!("{node} may still use its open connections to these proxies: {names}"),
            &format!("by {until}, with Envoy's drain time"),
        ));
    }
    if let Some(names) =
        names(proxies, |it| matches!(it, Enforcement::Pending | Enforcement::Unknown))
    {
        let finding = gap(
            Code::RemovalProxies,
            format!("These proxies have not confirmed the removal, and may admit {node}: {names}"),
            &format!("when they reach a server, or {expiry}"),
        );
        findings.push(finding.command(Command::Proxies));
    }
    if let Some(names) = names(proxies, |it| *it == Enforcement::Unsupported) {
        let summary = format!(
            "These proxies, or their agents, are Consul's or too old to refuse {node}: {names}"
        );
        findings.push(gap(Code::RemovalOlderProxies, summary, &expiry));
    }
    if !facts.native_instances.is_empty() {
        let names = list(&facts.native_instances);
        let summary = format!("These native integrations may still admit {node}: {names}");
        findings.push(gap(Code::RemovalNative, summary, &expiry));
    }
    findings
}

fn peer_findings(removal: &Removal, peers: &[(PeerName, PeerDelivery)]) -> Vec<Finding> {
    let node = &removal.node;
    let expiry = at_expiry(removal.denied_until);
    let mut findings = Vec::new();
    if let Some(names) = names(peers, |it| matches!(it, PeerDelivery::Stored)) {
        let summary = format!("These peers have stored the removal: {names}");
        let limit = "Their proxies enforce it unless they are disconnected, Consul's or too old, \
                     which this cluster cannot see.";
        findings.push(
            Finding::new(Code::RemovalPeers, summary).with_status(Status::Ok).evidence(limit),
        );
    }
    if let Some(names) =
        names(peers, |it| !matches!(it, PeerDelivery::Stored | PeerDelivery::Unsupported))
    {
        let finding = gap(
            Code::RemovalPeers,
            format!("These peers have not confirmed the removal, and may admit {node}: {names}"),
            &format!("when their peering works again, or {expiry}"),
        );
        let doctor = Command::Peering { verb: PeeringVerb::Doctor, scope: Scope::NONE, name: "" };
        findings.push(finding.command(doctor));
    }
    if let Some(names) = names(peers, |it| matches!(it, PeerDelivery::Unsupported)) {
        let summary = format!("These peers are Consul's or too old to refuse {node}: {names}");
        findings.push(gap(Code::RemovalOlderPeers, summary, &expiry));
    }
    findings
}

#[cfg(test)]
mod tests;
