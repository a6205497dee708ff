//! Diagnosis of a peering, as shown by `consul peering doctor`.
//!
//! The caller probes the peer first, so that the result is current, and passes the outcome in as
//! [`DiagnosisInput`]. [`diagnose`] checks the connection and, only if that is healthy, the
//! imported and exported services. The resulting findings determine the verdict and are rendered as
//! a summary, detail lines and suggested commands. This module does no I/O.

mod access;
mod addresses;
mod calls;
mod exports;
mod faults;
mod group;
mod imports;
mod instances;
mod overview;
mod partner;
mod report;
mod shared_credentials;
mod status;
mod steps;

use model::{
    PeeringState, Scope, Str, Timestamp,
    peering::{
        Diagnosis, Finding, Freshness, ServiceHealth, StoredPeering, TunnelRole, Verdict,
        referenced_group,
    },
};
use state::{Reader, Store, query::LeaderView};
use syntax::spelling::closest;

pub use access::{AccessReport, AccessSubject};
pub use addresses::{DialOutcome, ImportedEndpoint, imported_endpoints};
pub use calls::inquiries;
pub use faults::PeeringFault;
pub use group::diagnose_group;
pub use overview::Overview;
pub use report::{NO_GATEWAY_WARNING, peering_command};
pub use status::{code, effect_on_calls, finding, label, status};

use crate::{
    commands::{self, Command, PeeringVerb},
    quota, tunnels,
};
use report::{Report, join_names, render_connection, render_quota, with_export_steps};
use status::is_informational;

/// Stored state, probe result and local settings from which a peering is diagnosed.
#[derive(Clone)]
pub struct DiagnosisInput<'a> {
    pub store: &'a Store,
    /// Read from `store`, for the peering's partition.
    pub overview: &'a Overview,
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
    /// The local datacenter, which is suggested as this cluster's name to a new peer.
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
    /// Without it, no changes are listed.
    pub requester: Option<crate::changes::Requester>,
    /// `true` if the report of an outage must not list the imports that are still served.
    pub hides_imports: bool,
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
    /// The names of the client agents that run Consul.
    pub consul_agents: Vec<String>,
}

/// The findings about one peering, each with its text.
struct Findings<'a> {
    context: &'a ReportContext<'a>,
    /// Findings that decide the verdict, unless they are informational.
    conclusive: Vec<(Finding, Report)>,
    /// Findings that also occur in systems that work as intended. They change the [`label`] and
    /// appear in the summary, but never change the verdict, because scripts depend on it.
    inconclusive: Vec<(Finding, Report)>,
}

impl Findings<'_> {
    fn add(&mut self, finding: Finding, is_conclusive: bool, report: Report) {
        let list = if is_conclusive { &mut self.conclusive } else { &mut self.inconclusive };
        list.push((finding, report));
    }

    /// Like [`Self::add`], and ends the report with the remedy of the finding's [`code`].
    fn add_with_remedy(&mut self, finding: Finding, is_conclusive: bool, report: Report) {
        let report = report.with_detail(code(&finding).advice());
        self.add(finding, is_conclusive, report);
    }

    fn add_connection(&mut self, findings: impl IntoIterator<Item = Finding>) {
        for finding in findings {
            if let Finding::CompetingDialers { reason } = &finding {
                shared_credentials::add_competing_dialers(reason, self);
            } else {
                let report = render_connection(&finding, self.context);
                self.add(finding, true, report);
            }
        }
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
    let imports = imports::read(&reader, peering);
    let mut exports =
        exports::read(&reader, &peering.partition, input.overview.exports(&peering.name));
    if input.row.tunnel == Some(TunnelRole::OneWay) {
        exports.clear();
    }
    let tunnel = state::tunnels::summary(&reader, input.leader, input.row);
    let imported = imports::list(&imports, &peering.name, input.domain);
    let exported = exports.iter().map(|(name, all)| instances::health(name, all, Str::default()));
    let exported: Vec<_> = exported.collect();
    let connection = connection_findings(input);
    let outage = connection_verdict(&connection);
    let live = input.row.live.as_ref();
    let broken_for_ms = outage_millis(input).filter(|_| outage == Some(Verdict::Broken));
    let context = ReportContext {
        store: input.store,
        peer: &peering.name,
        partition: &peering.partition,
        remote_partition: &peering.remote.partition,
        local_name: input.local_name,
        is_dialer: input.row.is_dialer(),
        is_peer_consul: outage.is_none()
            && live.is_some_and(|it| it.last_verified_request.is_none()),
        is_dns_denied: input.observed.is_dns_denied && !imported.is_empty(),
        broken_for_ms,
        freshness: live.and_then(|live| live.freshness),
        now: input.now,
        hides_imports: input.observed.hides_imports,
        imported: &imported,
        exported: &exported,
    };
    let mut found =
        Findings { context: &context, conclusive: Vec::new(), inconclusive: Vec::new() };
    let is_open = if outage.is_some() {
        partner::add_outage(input, tunnel.as_ref(), connection, &mut found);
        false
    } else {
        partner::add_findings(input, tunnel.as_ref(), &exports, &mut found)
    };
    if let Some(reason) = input.observed.write_failure.clone() {
        let report = Report::new("this cluster's leader cannot write".into())
            .with_detail(format!("Error: {reason}."))
            .with_step_in("", Command::Doctor, "shows each server's disk");
        found.add_with_remedy(Finding::CannotWrite { reason }, true, report);
    }
    if let Some(Finding::CompetingDialers { reason }) = &input.observed.competing_dialers {
        shared_credentials::add_competing_dialers(reason, &mut found);
    }
    let mut calls = calls::Activity::default();
    let verdict = outage.unwrap_or_else(|| {
        add_stream_findings(input, &mut found);
        if !is_open {
            return Verdict::Impaired;
        }
        let upstreams = input.overview.upstreams(&peering.name);
        // The calls come first, because their findings have the cause from the peer.
        calls = calls::add_findings(input, &exports, upstreams, &mut found);
        // Without a tunnel, every import from a site is critical.
        if !state::tunnels::lacks_tunnel(&reader, &Scope::peer(&peering.partition, &peering.name)) {
            imports::add_findings(input, &imports, &mut found);
        }
        imports::add_upstreams(input, upstreams, &mut found);
        exports::add_findings(input, &exports, &calls.working, &mut found);
        shared_credentials::add_findings(input, &mut found);
        addresses::add_findings(&input.observed.dials, &calls.reached, &mut found);
        let is_ok = found.conclusive.iter().all(|(it, _)| is_informational(it));
        if is_ok { Verdict::Ok } else { Verdict::Impaired }
    });
    // An unused group fails no call by itself, so it follows the findings about calls.
    group::add_findings(&reader, input.overview, peering, &mut found);
    // Put the caveat in the summary, because the details of a peering without findings are printed
    // only on request.
    let caveat = calls.caveat.filter(|_| verdict == Verdict::Ok && found.inconclusive.is_empty());
    let (mut report, mut findings) = report::render(verdict, found);
    if let Some(call) = outage.and_then(|_| calls::during_outage(input))
        && findings.first().map(code) != Some(code(&call))
    {
        findings.insert(0, call);
    }
    report.summary.extend(caveat.map(|it| format!(", {it}")));
    let details = &mut report.details;
    details.extend(calls.line);
    let gateways = tunnel.iter().flat_map(tunnels::describe);
    details.extend(gateways.filter(|line| !details.contains(line)).collect::<Vec<_>>());
    let mut diagnosis = Diagnosis {
        findings,
        state: Some(peering.state),
        addresses: input.row.dial_addresses().to_vec(),
        broken_for_ms: context.broken_for_ms,
        imported,
        exported,
        ..report.into_diagnosis(&peering.partition, peering.name.as_shared(), verdict)
    };
    // The details of a faulty peering are also shown to joined hosts, which may not read terms.
    if outage.is_none() && finding(&diagnosis).is_none() {
        diagnosis.details.extend(group::describe(&reader, input.overview, peering, &exports));
    }
    diagnosis
}

/// Returns the time for which this leader has had no stream. An acceptor sees no error after an
/// election or a clean end, so it counts from the election or the last contact.
fn outage_millis(input: &DiagnosisInput<'_>) -> Option<u64> {
    let live = input.row.live.as_ref()?;
    let age = |since: Timestamp| input.now.0.saturating_sub(since.0) / 1_000_000;
    let contact = live.freshness.map(|it| it.age_millis(input.now));
    let waited = contact.into_iter().chain(live.unverified_since.map(age)).min();
    let waited = waited.filter(|_| input.probe == ConnectionProbe::AwaitingDialer);
    Some(live.outage_started_at.map(age).or(waited)?.max(0).cast_unsigned())
}

/// Adds the findings about what a connected stream carries, and about the local DNS token.
fn add_stream_findings(input: &DiagnosisInput<'_>, found: &mut Findings<'_>) {
    let context = found.context;
    let peer = context.peer;
    let live = input.row.live.as_ref();
    // A quota and a peer that cannot write have findings of their own, so ignore their trouble.
    let trouble =
        live.filter(|it| it.trouble != it.quota_trouble()).and_then(|it| it.trouble.clone());
    if input.observed.peer_cannot_write {
        let report = Report::new(format!("the leader of {peer} cannot write"))
            .with_detail("Its catalog is frozen, so failed instances still appear healthy.")
            .with_step_in(peer, Command::Doctor, "shows each server's disk");
        found.add(Finding::PeerCannotWrite, true, report);
    } else if let Some(reason) = trouble {
        let report = Report::new("an update was rejected".to_owned())
            .with_detail(format!("{}.", reason.trim_end_matches('.')))
            .with_detail("The data that it names is missing or outdated in the importing cluster.");
        found.add(Finding::ResourceRejected { reason }, true, report);
    }
    found.add_connection(input.gateway_problem.clone());
    for finding in live.into_iter().flat_map(|it| quota::peering_findings(input.store, it)) {
        let is_exceeded = matches!(finding, Finding::QuotaExceeded { .. });
        let report = render_quota(&finding, context);
        found.add(finding, is_exceeded, report);
    }
    if context.is_dns_denied && input.observed.is_dns_required {
        let command = Command::SetDnsToken(commands::Scope::partition(context.partition));
        let report = Report::new("this agent's DNS token cannot read the imported services".into())
            .with_detail("DNS answers NXDOMAIN for them.")
            .with_step("To let DNS look up every service:", command, "");
        found.add(Finding::DnsTokenDenied, true, report);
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
    hides_imports: bool,
    imported: &'a [ServiceHealth],
    exported: &'a [ServiceHealth],
}

impl ReportContext<'_> {
    /// Explains `-name NAME` in a command for the peer. A guess would create a peering that has
    /// none of this one's exports, intentions and terms.
    fn unknown_name_notice(&self) -> String {
        format!("NAME is the name that {} uses for this cluster, which is unknown here.", self.peer)
    }
}

/// Builds the diagnosis for a peer name that matches no peering, listing any services exported to
/// that name, or for a group without members.
pub fn diagnose_unknown_peer(
    store: &Store,
    partition: &Str,
    name: &Str,
    peerings: &[Str],
) -> Diagnosis {
    if referenced_group(name).is_some() {
        // Only warn, because a group is defined before its first member joins.
        return Diagnosis { verdict: Verdict::Ok, ..diagnose_group(partition, name, Vec::new()) };
    }
    let services = Reader::new(store).exports(partition).to_peer(name);
    let meant = closest(name, peerings.iter().map(|peering| &**peering));
    let names = join_names(services.iter());
    let hint = meant.map(|it| format!("; did you mean {it}?")).unwrap_or_default();
    let report = Report::new(match services.len() {
        0 => format!("there is no such peering{hint}"),
        1 => format!("{names} is exported to it, but there is no such peering{hint}"),
        _ => format!("{names} are exported to it, but there is no such peering{hint}"),
    });
    let generate = peering_command(store, PeeringVerb::GenerateToken, partition, name);
    let report = match meant {
        Some(peer) => with_export_steps(report, store, partition, &services, peer),
        None => report.with_step("To create the peering:", generate, ""),
    };
    let exported = services.iter().map(instances::shown).collect();
    let suggestion = meant.map(Str::from);
    let findings = vec![Finding::ExportedToUnknownPeer { exported, suggestion }];
    Diagnosis { findings, ..report.into_diagnosis(partition, name, Verdict::Missing) }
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
