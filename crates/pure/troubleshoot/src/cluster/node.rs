//! The checks that an agent makes on itself: disk, certificates, agent tokens and settings.
//!
//! The findings also feed the `doctor.findings` gauge, so that alerts and `consul doctor` agree.

pub use model::certificate::Validity;
use model::{Timestamp, byte_size::ByteSize, certificate::MANUAL_NOTICE_SECONDS};

use super::{
    admission::rejoin_remedy, error_cause::write_remedy, format_span, list_names,
    network::REPLACE_KEY,
};
use crate::{
    certificates::certificate_finding,
    commands::{Command, Credential, Scope},
    report::{Code, Finding, Status},
};

/// The codes for which every agent reports a gauge.
pub const GAUGE_CODES: [Code; 21] = [
    Code::ServerCannotWrite,
    Code::DiskLow,
    Code::DiskUnwritable,
    Code::DiskNotChecked,
    Code::CertificateExpiring,
    Code::CertificateInvalid,
    Code::CaCannotSign,
    Code::CaAtRisk,
    Code::TokenExpiring,
    Code::AgentTokenExpiring,
    Code::AgentTokenRejected,
    Code::AgentTokenDns,
    Code::AgentTokenDenied,
    Code::LimitsOpenFiles,
    Code::LimitsRequestRate,
    Code::GossipUndecryptable,
    Code::SettingsApiExposed,
    Code::SettingsXdsExposed,
    Code::SettingsRpcUnverified,
    Code::SettingsGossipUnencrypted,
    Code::SettingsRemoteScripts,
];

const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;
/// Time for which a rejection by the rate limit is reported.
const RATE_LIMIT_SECONDS: u64 = 60;

/// An agent's observations of itself.
#[derive(Clone, Debug, Default)]
pub struct NodeFacts {
    pub name: String,
    pub datacenter: String,
    pub partition: String,
    pub now: Timestamp,
    /// The reason why this server rejects writes.
    pub write_failure: Option<String>,
    /// `None` without a data directory.
    pub disk: Option<Result<Disk, String>>,
    /// The error with which the operating system denies writing to the data directory.
    pub write_denial: Option<String>,
    /// `None` if the process has no limit, or the OS does not list its descriptors.
    pub open_files: Option<OpenFiles>,
    /// Seconds since `limits.request_limits` last rejected a request.
    pub rate_limited_ago: Option<u64>,
    /// Its rates, each as `read_rate = 100`. Empty if the caller lacks `agent:read` on this node.
    pub request_limits: Vec<String>,
    /// Addresses whose gossip could not be decrypted recently.
    pub undecryptable: Vec<String>,
    /// Validity of the active root of the mesh CA; reported only by the leader.
    pub mesh_root: Option<Validity>,
    /// `None` if the caller lacks `agent:read` on this node.
    pub configuration: Option<Configuration>,
}

/// The file system of the data directory. Space that is reserved for root is not available.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Disk {
    pub available_bytes: u64,
    pub total_bytes: u64,
    pub available_inodes: u64,
    /// Zero if the file system has no fixed number of inodes.
    pub total_inodes: u64,
}

/// The file descriptors of the agent's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenFiles {
    pub used: u64,
    pub limit: u64,
}

/// A wrong name, chain or key usage of a configured certificate.
#[derive(Clone, Debug)]
pub struct CertificateDefect {
    pub file: String,
    pub defect: String,
    /// Advice that ends by referring to `command`.
    pub remedy: &'static str,
    pub command: String,
    pub is_conclusive: bool,
}

/// The facts that follow from an agent's configuration.
#[derive(Clone, Debug, Default)]
pub struct Configuration {
    /// Certificate and CA files, each named by its setting and path.
    pub certificates: Vec<(String, Validity)>,
    pub certificate_defects: Vec<CertificateDefect>,
    /// `auto_reload_config`, which suggests that a program renews the certificates.
    pub reloads_automatically: bool,
    /// The agent tokens that are set, by their key in `acl.tokens`.
    pub tokens: Vec<(&'static str, TokenState)>,
    /// `true` if DNS is in use although its token can read no service or no node.
    pub is_dns_denied: bool,
    /// `true` on a client agent whose token lacks `node:write` on its own node.
    pub is_node_denied: bool,
    /// `true` on a client agent whose agent token is the one that it got from `cluster join`, or a
    /// successor of that.
    pub has_host_token: bool,
    pub exposure: Exposure,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenState {
    Valid,
    /// The remaining lifetime, in seconds.
    Expiring(u64),
    Rejected,
    /// No server could be asked.
    Unverified,
}

/// The settings that decide what other machines can do. Addresses are never loopback addresses.
#[derive(Clone, Debug, Default)]
pub struct Exposure {
    pub has_acls: bool,
    pub denies_by_default: bool,
    /// Addresses of the HTTP API that need no client certificate.
    pub api: Vec<String>,
    /// Addresses at which xDS is served without any credential.
    pub xds: Vec<String>,
    /// Address of a server's RPC port, unless TLS tells servers from other callers.
    pub unverified_rpc: Option<String>,
    /// Address of the gossip port, if it accepts plaintext.
    pub plaintext_gossip: Option<String>,
    pub has_other_members: bool,
    /// `enable_script_checks` without `allow_write_http_from`.
    pub accepts_scripts: bool,
}

/// Returns the agent's problems.
pub fn findings(facts: &NodeFacts) -> Vec<Finding> {
    let NodeFacts { name, now, .. } = facts;
    let mut findings = Vec::from_iter(facts.write_failure.as_ref().map(|reason| {
        Finding::new(Code::ServerCannotWrite, format!("server {name} cannot write: {reason}"))
            .effect("While it leads, no change of health reaches the catalog or the peers.")
            .fix(write_remedy(reason))
    }));
    findings.extend(facts.write_denial.as_ref().map(|error| {
        Finding::new(Code::DiskUnwritable, format!("{name} cannot write to its data_dir: {error}"))
            .effect("It can save no registration, certificate or snapshot.")
            .fix(write_remedy(error))
    }));
    findings.extend(match &facts.disk {
        Some(Ok(disk)) => disk_finding(name, *disk),
        Some(Err(cause)) => {
            let summary = format!("the free disk space of {name} is unknown: {cause}");
            Some(Finding::new(Code::DiskNotChecked, summary))
        }
        None => None,
    });
    findings.extend(facts.open_files.and_then(|files| open_files_finding(name, files)));
    if let Some(ago) = facts.rate_limited_ago.filter(|ago| *ago < RATE_LIMIT_SECONDS) {
        let summary = format!("{name} rejects requests over its rate limit, last {ago} s ago");
        let rates = facts.request_limits.iter().map(|it| format!("It now has {it} per second."));
        findings.push(Finding::new(Code::LimitsRequestRate, summary).evidence_lines(rates));
    }
    for finding in &mut findings {
        finding.remedy.host.clone_from(name);
    }
    if !facts.undecryptable.is_empty() {
        let senders = list_names(&facts.undecryptable);
        let summary = format!("{name} could not decrypt recent gossip from {senders}");
        findings.push(
            Finding::new(Code::GossipUndecryptable, summary)
                .evidence("If the sender is an agent, the two have different gossip keys.")
                .evidence("This finding ends 90 s after the last such message.")
                .fix(REPLACE_KEY),
        );
    }
    if let Some(root) = facts.mesh_root {
        let remedy =
            "Rotate it with `consul connect ca set-config` and a new private key or key type.";
        let finding = certificate_finding("the root certificate of the mesh CA", root, *now, 0);
        findings.extend(finding.map(|finding| finding.fix(remedy)));
    }
    match &facts.configuration {
        Some(configuration) => findings.extend(configuration_findings(facts, configuration)),
        None => {
            let subject = format!("the state of the certificates, tokens and settings of {name}");
            findings.push(Finding::needs(Code::SettingsNotChecked, &subject, "agent:read"));
        }
    }
    findings
}

fn disk_finding(name: &str, disk: Disk) -> Option<Finding> {
    let Disk { available_bytes, total_bytes, available_inodes, total_inodes } = disk;
    // The threshold combines a percentage with a size: a percentage alone warns too early on a
    // large disk, and a fixed size may exceed a small one.
    let min_bytes = (total_bytes / 10).min(2 * GIB).max((total_bytes / 50).min(20 * GIB));
    let has_no_inode = total_inodes > 0 && available_inodes == 0;
    let (is_exhausted, remainder) = if available_bytes < min_bytes && !has_no_inode {
        let [available, total] = [available_bytes, total_bytes].map(ByteSize);
        (available_bytes < MIB, format!("{available} of {total} are free"))
    } else if has_no_inode || available_inodes < (total_inodes / 50).min(10_000) {
        (has_no_inode, format!("{available_inodes} of {total_inodes} inodes are free"))
    } else {
        return None;
    };
    let (status, extent) =
        if is_exhausted { (Status::Broken, "full") } else { (Status::Warning, "almost full") };
    Some(
        Finding::new(Code::DiskLow, format!("the disk of {name} is {extent}: {remainder}"))
            .with_status(status),
    )
}

fn open_files_finding(name: &str, OpenFiles { used, limit }: OpenFiles) -> Option<Finding> {
    let (status, state) = if used >= limit {
        (Status::Broken, format!("is out of file descriptors (limit {limit})"))
    } else if used >= limit - limit / 10 {
        (Status::Warning, format!("uses {used} of {limit} file descriptors"))
    } else {
        return None;
    };
    let finding = Finding::new(Code::LimitsOpenFiles, format!("{name} {state}"));
    Some(finding.with_status(status))
}

fn configuration_findings(node: &NodeFacts, facts: &Configuration) -> Vec<Finding> {
    let name = &node.name;
    let now = node.now;
    let mut findings = Vec::new();
    let min_notice = if facts.reloads_automatically { 0 } else { MANUAL_NOTICE_SECONDS };
    for (file, validity) in &facts.certificates {
        let subject = format!("the certificate of {name} in {file}");
        let action = if now.0 < validity.not_before.0 {
            "If the clock is wrong, synchronize it with NTP. Otherwise replace"
        } else {
            "Replace"
        };
        let remedy = format!("{action} the file, then run `consul reload`.");
        let finding = certificate_finding(&subject, *validity, now, min_notice);
        findings.extend(finding.map(|finding| finding.fix(remedy)));
    }
    for it in &facts.certificate_defects {
        let summary = format!("the certificate of {name} in {} {}", it.file, it.defect);
        let code =
            if it.is_conclusive { Code::CertificateInvalid } else { Code::CertificateOtherCa };
        let remedy = format!("First {} this command. Then run `consul reload`.", it.remedy);
        let mut finding = Finding::new(code, summary).fix(remedy);
        finding.remedy.set_received(vec![it.command.clone()], Credential::Unknown);
        findings.push(finding);
    }
    let must_rejoin =
        facts.has_host_token && facts.tokens.contains(&("agent", TokenState::Rejected));
    for (kind, state) in &facts.tokens {
        let is_host_token = matches!(*kind, "agent" | "dns");
        findings.extend(token_finding(node, kind, *state, must_rejoin && is_host_token));
    }
    if facts.is_node_denied {
        let summary = format!("the agent token of {name} lacks node:write on {name}");
        let identity = format!("{name}:{}", node.datacenter);
        let mut remedy =
            vec![format!("Set acl.tokens.agent to a token with the node identity {identity}.")];
        remedy.extend(super::sync::partition_advice(&node.partition));
        findings.push(
            Finding::new(Code::AgentTokenDenied, summary)
                .effect("Changes to its node, and the status of its proxies, reach no server.")
                .fix(remedy.join(" ")),
        );
    }
    if facts.is_dns_denied {
        let summary = format!("DNS on {name} finds no services: its token cannot read them");
        let finding = Finding::new(Code::AgentTokenDns, summary).fix(
            "Set acl.tokens.dns to a token with the templated policy builtin/dns, and run \
             `consul reload`.",
        );
        findings.push(offer_token(finding, node, "dns"));
    }
    findings.extend(exposure_findings(name, &facts.exposure));
    findings.into_iter().map(|finding| finding.on_host(name)).collect()
}

/// Adds the command that sets a new agent token, for the kinds that have standard permissions.
fn offer_token(mut finding: Finding, node: &NodeFacts, kind: &str) -> Finding {
    let scope = Scope::partition(&node.partition);
    let command = match kind {
        "dns" => Command::SetDnsToken(scope),
        "agent" => Command::SetAgentToken { scope, node: &node.name, datacenter: &node.datacenter },
        _ => return finding,
    };
    finding.remedy.text.push_str(
        " A token from `consul acl set-agent-token` survives a reload or a restart only with \
         acl.enable_token_persistence.",
    );
    finding.command(command)
}

fn token_finding(
    node: &NodeFacts,
    kind: &str,
    state: TokenState,
    must_rejoin: bool,
) -> Option<Finding> {
    let name = &node.name;
    let subject = format!("the {kind} token of {name}");
    let finding = match state {
        TokenState::Valid => return None,
        TokenState::Unverified => {
            let summary = format!("{subject} was not checked: no server verified it");
            return Some(Finding::new(Code::AgentTokenNotChecked, summary));
        }
        TokenState::Expiring(seconds) => {
            let summary = format!("{subject} expires in {}", format_span(seconds));
            Finding::new(Code::AgentTokenExpiring, summary)
        }
        TokenState::Rejected => Finding::new(
            Code::AgentTokenRejected,
            format!("{subject} has expired or does not exist"),
        ),
    };
    if must_rejoin && state == TokenState::Rejected {
        return Some(finding.fix(rejoin_remedy(&node.partition, name)));
    }
    let finding =
        finding.fix(format!("Set acl.tokens.{kind} to a new token, and run `consul reload`."));
    // A token that still works may have more permissions than the standard ones.
    Some(if finding.is_broken() { offer_token(finding, node, kind) } else { finding })
}

fn exposure_findings(name: &str, exposure: &Exposure) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut add = |code: Code, summary: String, effect: &str| {
        findings.push(Finding::new(code, summary).effect(effect));
    };
    if !exposure.denies_by_default && !exposure.api.is_empty() {
        let addresses = exposure.api.join(", ");
        add(
            Code::SettingsApiExposed,
            format!("the HTTP API of {name} listens on {addresses} without access control"),
            "Any client that reaches it can read and change all data.",
        );
    }
    if !exposure.xds.is_empty() {
        add(
            Code::SettingsXdsExposed,
            format!("xDS on {name} listens on {} without access control", exposure.xds.join(", ")),
            "Any client in xds.allowed_cidrs gets the private keys of the proxies.",
        );
    }
    if let Some(address) = exposure.unverified_rpc.as_ref().filter(|_| exposure.has_acls) {
        add(
            Code::SettingsRpcUnverified,
            format!("ACLs are on, but {name} accepts RPC on {address} without verified TLS"),
            "A host that intercepts that traffic can read tokens and act as a server.",
        );
    }
    if let Some(address) = exposure.plaintext_gossip.as_ref().filter(|_| exposure.has_other_members)
    {
        add(
            Code::SettingsGossipUnencrypted,
            format!("{name} accepts unencrypted gossip on {address}"),
            "Other hosts can join the pool, declare members failed, and read doctor's findings.",
        );
    }
    if exposure.accepts_scripts && !exposure.denies_by_default {
        add(
            Code::SettingsRemoteScripts,
            format!("{name} runs script checks that are registered without a token"),
            "Any client of its HTTP API can run programs on that machine.",
        );
    }
    findings
}

#[cfg(test)]
mod tests;
