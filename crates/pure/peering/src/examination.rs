//! Diagnosis of a peering, as shown by `consul peering doctor`.
//!
//! The caller probes the peer first, so that the result is current, and passes the outcome in as
//! [`Facts`]. [`examine`] checks the connection and, only if that is healthy, the imported and
//! exported services. The resulting findings determine the verdict and are rendered as a summary,
//! detail lines and suggested commands. This module does no I/O.

mod refusal;
mod services;
mod words;

use model::{
    PeeringState, Str, Timestamp,
    peering::{Diagnosis, Finding, Freshness, ServiceHealth, StoredPeering, Verdict},
};
use state::{Reader, Store};
use syntax::spelling::closest;

pub use refusal::refusal;
pub use words::peering_command;

use words::Told;

/// Inputs for diagnosing one peering.
#[derive(Clone, Debug)]
pub struct Facts<'a> {
    pub store: &'a Store,
    /// The peering as returned by reads, including its stream status.
    pub row: &'a StoredPeering,
    /// Result of probing the connection.
    pub line: Line,
    /// Problems with the server addresses that this cluster puts in its peering tokens.
    pub own_addresses: Vec<String>,
    /// Name to suggest to the peer for this cluster in a new token: the local datacenter.
    pub own_name: &'a str,
    /// Local DNS domain, without a trailing dot.
    pub domain: &'a str,
    /// `true` if mesh traffic that matches no intention is allowed.
    pub calls_are_open: bool,
    /// Current time, from the same clock as the stream timestamps.
    pub now: Timestamp,
}

/// Observed state of the connection to a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Line {
    /// The peer responded on its stream.
    Answers,
    /// A stream is open, but the peer did not respond on it.
    Silent,
    /// This cluster is the dialer and could not connect. Holds the cause for each address.
    Stopped(Vec<Finding>),
    /// The peer is the dialer and has no open stream.
    Awaited,
}

/// Diagnoses a peering.
pub fn examine(facts: &Facts<'_>) -> Diagnosis {
    let peering = &facts.row.peering;
    let reader = Reader::new(facts.store);
    let imported = services::imported(&reader, facts);
    let exported = services::exported(&reader, facts);
    let mut findings = link(facts);
    let verdict = verdict_of(&findings).unwrap_or_else(|| {
        findings.extend(services::findings(&reader, facts));
        match findings.iter().all(is_a_remark) {
            true => Verdict::Ok,
            false => Verdict::Impaired,
        }
    });
    let live = facts.row.live.as_ref();
    let missed_since = live.and_then(|live| live.broken_since);
    let millis = |since: Timestamp| facts.now.0.saturating_sub(since.0).max(0) / 1_000_000;
    let broken_for_ms = missed_since.filter(|_| verdict == Verdict::Broken).map(millis);
    let known = Known {
        store: facts.store,
        peer: &peering.name,
        partition: &peering.partition,
        remote_partition: &peering.remote.partition,
        own_name: facts.own_name,
        dials: facts.row.is_dialer(),
        broken_for_ms: broken_for_ms.map(i64::cast_unsigned),
        freshness: live.and_then(|live| live.freshness),
        now: facts.now,
        imported: &imported,
        exported: &exported,
    };
    let Told { summary, details, steps } = words::tell(verdict, &findings, &known);
    Diagnosis {
        name: peering.name.clone(),
        partition: peering.partition.clone(),
        verdict,
        summary,
        details,
        steps,
        findings,
        state: Some(peering.state),
        addresses: facts.row.dial_addresses().to_vec(),
        broken_for_ms: known.broken_for_ms,
        imported,
        exported,
    }
}

/// Context needed to render findings as text.
struct Known<'a> {
    store: &'a Store,
    peer: &'a str,
    partition: &'a str,
    /// The peer's name for its own partition of this peering; empty if not yet known.
    remote_partition: &'a str,
    own_name: &'a str,
    dials: bool,
    broken_for_ms: Option<u64>,
    freshness: Option<Freshness>,
    now: Timestamp,
    imported: &'a [ServiceHealth],
    exported: &'a [ServiceHealth],
}

/// Diagnoses a peer name that matches no peering, listing any services exported to it.
pub fn unused_name(store: &Store, partition: &Str, name: &Str, peerings: &[Str]) -> Diagnosis {
    let exported = Reader::new(store).exports_to(partition, name);
    let exported = exported.iter().map(|service| service.to_string().into()).collect();
    let meant = closest(name, peerings.iter().map(|peering| &**peering)).map(Str::from);
    let findings = vec![Finding::NoPeering { exported, meant }];
    let known = Known {
        store,
        peer: name,
        partition,
        remote_partition: "",
        own_name: "",
        dials: false,
        broken_for_ms: None,
        freshness: None,
        now: Timestamp::default(),
        imported: &[],
        exported: &[],
    };
    let Told { summary, details, steps } = words::tell(Verdict::Missing, &findings, &known);
    Diagnosis {
        name: name.clone(),
        partition: partition.clone(),
        verdict: Verdict::Missing,
        summary,
        details,
        steps,
        findings,
        state: None,
        addresses: Vec::new(),
        broken_for_ms: None,
        imported: Vec::new(),
        exported: Vec::new(),
    }
}

/// Returns the findings about the connection itself.
fn link(facts: &Facts<'_>) -> Vec<Finding> {
    let own_addresses = || {
        let found = facts.own_addresses.iter();
        found.map(|reason| Finding::OwnAddresses { reason: reason.clone() })
    };
    match (facts.row.peering.state, &facts.line) {
        (PeeringState::Deleting, _) => vec![Finding::DeletedHere],
        (PeeringState::Terminated, _) => vec![Finding::DeletedThere],
        (_, Line::Answers) => Vec::new(),
        (_, Line::Silent) => vec![Finding::Silent],
        (_, Line::Stopped(stops)) if stops.is_empty() => vec![Finding::Silent],
        (_, Line::Stopped(stops)) => stops.clone(),
        (PeeringState::Pending, Line::Awaited) => {
            [Finding::TokenUnused].into_iter().chain(own_addresses()).collect()
        }
        (_, Line::Awaited) => vec![Finding::Away],
    }
}

/// Returns the verdict implied by the connection findings, or `None` if the connection is healthy.
fn verdict_of(link: &[Finding]) -> Option<Verdict> {
    Some(match link.first()? {
        Finding::DeletedHere | Finding::DeletedThere | Finding::Forgotten { .. } => Verdict::Ended,
        Finding::TokenUnused => Verdict::Waiting,
        _ => Verdict::Broken,
    })
}

/// Returns `true` if the finding may be intentional and so does not affect the verdict.
const fn is_a_remark(finding: &Finding) -> bool {
    matches!(finding, Finding::NobodyMayCall { .. })
}

#[cfg(test)]
mod tests;
