//! Diagnosis of a peering, as shown by `consul peering doctor`.
//!
//! The caller probes the peer first, so that the result is current, and passes the outcome in as
//! [`DiagnosisInput`]. [`diagnose`] checks the connection and, only if that is healthy, the
//! imported and exported services. The resulting findings determine the verdict and are rendered as
//! a summary, detail lines and suggested commands. This module does no I/O.

mod access;
mod addresses;
mod calls;
mod codes;
mod delivery;
mod intentions;
mod mesh;
mod proxies;
mod report;
mod services;
mod shared_credentials;
mod status;
mod upstreams;

use model::{
    PeeringState, Str, Timestamp,
    peering::{Diagnosis, Finding, Freshness, ServiceHealth, StoredPeering, Verdict},
};
use state::{Reader, Store, query::LeaderView};
use syntax::spelling::closest;

pub use access::{AccessReport, AccessSubject};
pub use addresses::{DialOutcome, ImportedEndpoint, imported_endpoints};
pub use calls::inquiries;
pub use codes::code;
pub use report::{DNS_TOKEN_FLAGS, NO_GATEWAY_WARNING, agent_token_command, peering_command};
pub use status::{effect_on_calls, label, status};

use crate::quota;
use report::Report;
use status::is_informational;

/// Stored state, probe result and local settings from which a peering is diagnosed.
#[derive(Clone)]
pub struct DiagnosisInput<'a> {
    pub store: &'a Store,
    /// The peering to diagnose, including its live stream status.
    pub row: &'a StoredPeering,
    /// Result of probing the connection.
    pub probe: ConnectionProbe,
    /// Problems with the server addresses that this cluster puts in its peering tokens.
    pub address_problems: Vec<String>,
    /// Set if the stream does not use a mesh gateway, although it is configured to.
    pub gateway_problem: Option<Finding>,
    pub observed: Observations,
    /// The source of the proxies' status.
    pub leader: &'a dyn LeaderView,
    /// Peer name that the suggested commands assign to this cluster on the remote side. Equal to
    /// the local datacenter name.
    pub local_name: &'a str,
    /// Local DNS domain, without a trailing dot.
    pub domain: &'a str,
    /// `true` if mesh traffic that matches no intention is allowed.
    pub default_allow: bool,
    /// Current time, from the same clock as the stream timestamps.
    pub now: Timestamp,
}

impl std::fmt::Debug for DiagnosisInput<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DiagnosisInput").field("probe", &self.probe).finish_non_exhaustive()
    }
}

/// Facts that are neither in the store nor about the stream's connection.
#[derive(Clone, Debug, Default)]
pub struct Observations {
    /// The reason why the local leader cannot write.
    pub write_failure: Option<String>,
    pub peer_cannot_write: bool,
    /// Evidence that several clusters dial this peering.
    pub competing_dialers: Option<Finding>,
    /// `true` if the requesting agent serves DNS with a token that may not read imported services.
    pub is_dns_denied: bool,
    /// `true` if clients depend on the agent's DNS token, so that `is_dns_denied` is a problem.
    pub is_dns_required: bool,
    /// Results of dialing the [`imported_endpoints`].
    pub dials: Vec<(ImportedEndpoint, DialOutcome)>,
    /// A failure of the connections from the mesh gateways to the exports.
    pub unreachable_exports: Option<Finding>,
}

/// The findings about one peering.
#[derive(Default)]
struct Findings {
    /// Findings that decide the verdict, unless they are informational.
    conclusive: Vec<Finding>,
    /// Findings that also occur in systems that work as intended. They change the [`label`] and
    /// appear in the summary, but never change the verdict, because scripts depend on it.
    inconclusive: Vec<Finding>,
}

impl Findings {
    fn add(&mut self, finding: Finding, is_conclusive: bool) {
        if is_conclusive { self.conclusive.push(finding) } else { self.inconclusive.push(finding) }
    }
}

/// Observed state of the connection to a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConnectionProbe {
    /// The peer responded on its stream.
    Responsive,
    /// A stream is open, but the peer did not respond on it.
    Unresponsive,
    /// This cluster is the dialer and could not connect. Holds one finding per failed address.
    DialFailed(Vec<Finding>),
    /// The peer is the dialer and has no open stream.
    AwaitingDialer,
}

pub fn diagnose(input: &DiagnosisInput<'_>) -> Diagnosis {
    let peering = &input.row.peering;
    let reader = Reader::new(input.store);
    let imported = services::imported_service_health(&reader, input);
    let exported = services::exported_service_health(&reader, input);
    let mut found = Findings { conclusive: connection_findings(input), inconclusive: Vec::new() };
    let verdict = connection_verdict(&found.conclusive);
    let observed = &input.observed;
    found
        .conclusive
        .extend(observed.write_failure.clone().map(|reason| Finding::CannotWrite { reason }));
    found.conclusive.extend(observed.competing_dialers.clone());
    let is_connected = verdict.is_none();
    let is_dns_denied = observed.is_dns_denied && !imported.is_empty();
    let mut calls = None;
    let verdict = verdict.unwrap_or_else(|| {
        found.conclusive.extend(observed.peer_cannot_write.then_some(Finding::PeerCannotWrite));
        found.conclusive.extend(input.gateway_problem.clone());
        for finding in input.row.live.iter().flat_map(|it| quota::peering_findings(input.store, it))
        {
            let is_exceeded = matches!(finding, Finding::QuotaExceeded { .. });
            found.add(finding, is_exceeded);
        }
        found.conclusive.extend(services::service_findings(&reader, input));
        intentions::add_findings(&reader, input, &mut found);
        mesh::add_findings(&reader, input, &mut found);
        shared_credentials::add_findings(&reader, input, &mut found);
        proxies::add_findings(&reader, input, &mut found);
        upstreams::add_findings(&reader, input, &mut found);
        addresses::add_findings(&reader, input, &mut found);
        let breaks_dns = is_dns_denied && observed.is_dns_required;
        found.conclusive.extend(breaks_dns.then_some(Finding::DnsTokenDenied));
        delivery::add_findings(&reader, input, &mut found);
        // A failed test connection is inconclusive, because a gateway may retry at another
        // instance. Only failed calls change the verdict.
        found.inconclusive.extend(observed.unreachable_exports.clone());
        calls = calls::add_findings(&reader, input, &mut found);
        if found.conclusive.iter().all(is_informational) { Verdict::Ok } else { Verdict::Impaired }
    });
    let live = input.row.live.as_ref();
    let broken_since = live.and_then(|live| live.outage_started_at);
    let millis = |since: Timestamp| input.now.0.saturating_sub(since.0).max(0) / 1_000_000;
    let broken_for_ms = broken_since.filter(|_| verdict == Verdict::Broken).map(millis);
    let context = ReportContext {
        store: input.store,
        peer: &peering.name,
        partition: &peering.partition,
        remote_partition: &peering.remote.partition,
        local_name: input.local_name,
        is_dialer: input.row.is_dialer(),
        is_peer_consul: is_connected && live.is_some_and(|it| it.last_verified_request.is_none()),
        is_dns_denied,
        broken_for_ms: broken_for_ms.map(i64::cast_unsigned),
        freshness: live.and_then(|live| live.freshness),
        now: input.now,
        imported: &imported,
        exported: &exported,
    };
    let Report { mut summary, mut details, steps } = report::render(verdict, &found, &context);
    // Put the caveat in the summary, because the details of a peering without findings are printed
    // only on request.
    if verdict == Verdict::Ok
        && found.inconclusive.is_empty()
        && let Some(caveat) = calls.as_ref().and_then(|it| it.caveat)
    {
        summary += &format!(", {caveat}");
    }
    details.extend(calls.map(|it| it.line));
    Diagnosis {
        name: peering.name.clone().into(),
        partition: peering.partition.clone(),
        verdict,
        summary,
        details,
        steps,
        findings: [found.conclusive, found.inconclusive].concat(),
        state: Some(peering.state),
        addresses: input.row.dial_addresses().to_vec(),
        broken_for_ms: context.broken_for_ms,
        imported,
        exported,
    }
}

/// Context needed to render findings as text.
struct ReportContext<'a> {
    store: &'a Store,
    peer: &'a str,
    partition: &'a str,
    /// Partition of this peering in the peer cluster; empty if not yet known.
    remote_partition: &'a str,
    local_name: &'a str,
    is_dialer: bool,
    /// `true` if the peer is connected but sends no proofs. It then runs Consul, and must not be
    /// advised to use Proconsul's commands.
    is_peer_consul: bool,
    is_dns_denied: bool,
    broken_for_ms: Option<u64>,
    freshness: Option<Freshness>,
    now: Timestamp,
    imported: &'a [ServiceHealth],
    exported: &'a [ServiceHealth],
}

/// Builds the diagnosis for a peer name that matches no peering, listing any services exported to
/// that name.
pub fn diagnose_unknown_peer(
    store: &Store,
    partition: &Str,
    name: &Str,
    peerings: &[Str],
) -> Diagnosis {
    let exported = Reader::new(store).exports(partition).to_peer(name);
    let exported = exported.iter().map(|service| service.to_string().into()).collect();
    let suggestion = closest(name, peerings.iter().map(|peering| &**peering)).map(Str::from);
    let conclusive = vec![Finding::ExportedToUnknownPeer { exported, suggestion }];
    let found = Findings { conclusive, inconclusive: Vec::new() };
    let context = ReportContext {
        store,
        peer: name,
        partition,
        remote_partition: "",
        local_name: "",
        is_dialer: false,
        is_peer_consul: false,
        is_dns_denied: false,
        broken_for_ms: None,
        freshness: None,
        now: Timestamp::default(),
        imported: &[],
        exported: &[],
    };
    let Report { summary, details, steps } = report::render(Verdict::Missing, &found, &context);
    Diagnosis {
        name: name.clone(),
        partition: partition.clone(),
        verdict: Verdict::Missing,
        summary,
        details,
        steps,
        findings: found.conclusive,
        state: None,
        addresses: Vec::new(),
        broken_for_ms: None,
        imported: Vec::new(),
        exported: Vec::new(),
    }
}

/// Returns the findings about the peering's state and its connection to the peer.
fn connection_findings(input: &DiagnosisInput<'_>) -> Vec<Finding> {
    let address_problems = || {
        let problems = input.address_problems.iter();
        problems.map(|reason| Finding::UnusableAdvertisedAddresses { reason: reason.clone() })
    };
    match (input.row.peering.state, &input.probe) {
        (PeeringState::Deleting, _) => vec![Finding::DeletedLocally],
        (PeeringState::Terminated, _) => vec![Finding::DeletedByPeer],
        (_, ConnectionProbe::Responsive) => Vec::new(),
        (_, ConnectionProbe::Unresponsive) => vec![Finding::StreamSilent],
        (_, ConnectionProbe::DialFailed(failures)) if failures.is_empty() => {
            vec![Finding::StreamSilent]
        }
        (_, ConnectionProbe::DialFailed(failures)) => failures.clone(),
        (PeeringState::Pending, ConnectionProbe::AwaitingDialer) => {
            [Finding::TokenUnused].into_iter().chain(address_problems()).collect()
        }
        (_, ConnectionProbe::AwaitingDialer) => {
            [Finding::DialerDisconnected].into_iter().chain(input.gateway_problem.clone()).collect()
        }
    }
}

/// Returns the verdict implied by the connection findings, or `None` if the connection is healthy.
fn connection_verdict(findings: &[Finding]) -> Option<Verdict> {
    Some(match findings.first()? {
        Finding::DeletedLocally | Finding::DeletedByPeer | Finding::UnknownToPeer { .. } => {
            Verdict::Ended
        }
        Finding::TokenUnused => Verdict::Waiting,
        _ => Verdict::Broken,
    })
}

#[cfg(test)]
mod tests;
