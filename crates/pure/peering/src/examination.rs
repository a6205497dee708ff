//! Why a peering is not well: facts in, findings out, with their words. Whoever asks has dialed the
//! peer before, so that the answer is about now.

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

/// What is known of one peering when it is examined.
#[derive(Clone, Debug)]
pub struct Facts<'a> {
    /// The cluster as it is.
    pub store: &'a Store,
    /// The peering as readers see it, with what is known of its stream.
    pub row: &'a StoredPeering,
    /// What became of the connection when it was looked at.
    pub line: Line,
    /// What is wrong with the addresses that tokens of this cluster name.
    pub own_addresses: Vec<String>,
    /// What the other cluster may call this one in a new token: our datacenter.
    pub own_name: &'a str,
    /// The domain of DNS here, without a dot at its end.
    pub domain: &'a str,
    /// Whether calls are allowed that no intention speaks of.
    pub calls_are_open: bool,
    /// The time, by the clock of the streams.
    pub now: Timestamp,
}

/// The connection with a peer, as it was found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Line {
    /// The peer has answered on its stream.
    Answers,
    /// There is a stream, and the peer has not answered on it.
    Silent,
    /// This side dials, and was stopped: for each address, by what.
    Stopped(Vec<Finding>),
    /// The other side dials, and there is no stream.
    Awaited,
}

/// Examines a peering.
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

/// What the words are made of, besides the findings.
struct Known<'a> {
    store: &'a Store,
    peer: &'a str,
    partition: &'a str,
    /// The peering's partition at the peer, as the peer names it; empty while unknown.
    remote_partition: &'a str,
    own_name: &'a str,
    dials: bool,
    broken_for_ms: Option<u64>,
    freshness: Option<Freshness>,
    now: Timestamp,
    imported: &'a [ServiceHealth],
    exported: &'a [ServiceHealth],
}

/// A name that services are exported to, though no peering has it.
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

/// What is wrong with the connection itself.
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

/// What findings about the connection amount to; `None` if it stands.
fn verdict_of(link: &[Finding]) -> Option<Verdict> {
    Some(match link.first()? {
        Finding::DeletedHere | Finding::DeletedThere | Finding::Forgotten { .. } => Verdict::Ended,
        Finding::TokenUnused => Verdict::Waiting,
        _ => Verdict::Broken,
    })
}

/// Whether this may be as it should be.
const fn is_a_remark(finding: &Finding) -> bool {
    matches!(finding, Finding::NobodyMayCall { .. })
}

#[cfg(test)]
mod tests;
