//! The recent calls of a partition, for each pair of services.
//!
//! Up to four proxies see one call. Their flows are grouped by pair and port, and
//! [`crate::traffic::assess`] takes the figures from the first hop that saw it, so no call is
//! counted twice.

mod called;
mod ended;
mod flows;
mod verdict;

use std::collections::{BTreeMap, BTreeSet};

use model::{
    Str,
    acl::Required,
    mesh::traffic::{FlowEnd, FlowState, LATEST_PERIOD, Latency, Reason},
};
use serde::{Deserialize, Serialize};
use state::{
    Reader,
    query::{KeyListPolicy, LeaderView, Query},
};

use self::ended::Ended;
pub(crate) use self::flows::{PairPort, worst_of};
pub use self::{called::CalledNames, flows::PairFlows, verdict::Verdict};
use crate::{
    call::StoredPaths,
    changes::with_changes,
    observed::sees_namespace,
    ports,
    report::{Code, Finding, Status},
    traffic::Hop,
};
pub use crate::{
    call::{settings::Settings, symptom::explain},
    observed::{Pair, folded},
};

/// Maximum number of pairs in a result.
const MAX_PAIRS: usize = 10_000;
/// Maximum number of pairs in a result whose cause is sought in the store.
const MAX_EXPLAINED: usize = 50;

/// Query for the pairs of services with recent calls, or with calls that a change has ended. Those
/// with the worst state are first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct TrafficQuery {
    pub partition: Str,
    /// The agent's datacenter, which the store does not record.
    pub datacenter: Str,
    /// Filters: `namespace`, `service`, `source`, `destination` and `peer` each select the pairs
    /// that have a matching end.
    ///
    /// An empty filter selects all pairs. A service is given by its name alone, or as the result
    /// formats it.
    pub namespace: Str,
    pub service: Str,
    pub source: Str,
    pub destination: Str,
    pub peer: Str,
    /// Selects the pairs whose status is not OK.
    pub only_failing: bool,
    /// Adds the preceding changes to the findings. Not for a read on behalf of another token.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub lists_changes: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct TrafficList {
    pub pairs: Vec<PairTraffic>,
    pub omitted_pairs: usize,
    /// Number of pairs whose assessment lacks a peer's report that could change it.
    pub pairs_without_peer_reply: u32,
    /// Number of proxies in the partition that the caller may read.
    pub proxies: usize,
    /// Number of the `proxies` that report none, or only some, of their calls.
    pub proxies_not_reporting: usize,
    /// `true` if ACLs filtered the result, but hid no proxy or call of the selected namespace.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub namespace_complete: bool,
}

impl TrafficList {
    /// Returns `true` if a pair is broken whatever the peers report. A connection that a peer
    /// closes is not, because the source sees a deliberate denial of TCP calls in the same way.
    pub fn has_certain_fault(&self) -> bool {
        let may_be_denied = |pair: &PairTraffic| {
            pair.reason == Some(Reason::Reset)
                && pair.failed_at != Some(Hop::Destination)
                && pair.ends.1.as_ref().is_some_and(|end| !end.peer.is_local())
        };
        self.pairs.iter().any(|pair| pair.status == Status::Broken && !may_be_denied(pair))
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PairTraffic {
    /// The caller, in the form that `consul troubleshoot call` accepts. `None` if the proxy did not
    /// identify it.
    pub source: Option<String>,
    /// `None` for calls that matched no service.
    pub destination: Option<String>,
    /// The port that the calls name. A pair has one row for each port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<Str>,
    pub status: Status,
    pub state: FlowState,
    pub summary: String,
    pub measured_at: Hop,
    /// `false` if the calls are connections.
    #[serde(rename = "HTTP")]
    pub is_http: bool,
    pub calls: u64,
    pub failures: BTreeMap<Reason, u64>,
    pub calls_per_second: f64,
    /// Share of the calls that succeeded, from 0 to 1.
    pub success: Option<f64>,
    pub latency_microseconds: Option<Latency>,
    pub last_call_seconds: u64,
    /// The reason for most of the latest failures, and the hop that reported it.
    pub reason: Option<Reason>,
    pub failed_at: Option<Hop>,
    /// The cause and the remedy, if the status is not OK. Release 0.4.0 sends none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub finding: Option<Finding>,
    /// A sentence about the faults that the pair's proxies would not report.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub blind_spots: Option<String>,
    /// The case-folded ends. Only the server that ran the query has them.
    #[serde(skip)]
    pub ends: Pair,
}

impl PairTraffic {
    /// Returns `None` for a pair without calls.
    fn new(verdict: Verdict<'_>, finding: Option<Finding>) -> Option<Self> {
        let status = verdict.status();
        let Verdict { pair, port, assessment: found, .. } = verdict;
        let (source, destination) = &pair;
        let cause = found.cause.or(found.denial);
        Some(Self {
            source: source.as_ref().map(ToString::to_string),
            destination: destination.as_ref().map(ToString::to_string),
            port,
            status,
            state: found.state,
            summary: found.summary(),
            measured_at: found.measured_at?,
            is_http: found.is_http,
            calls: found.recent.calls,
            calls_per_second: found.rate,
            success: found.success(),
            latency_microseconds: found.latency,
            last_call_seconds: found.last_call_age?.as_secs(),
            reason: cause.map(|cause| cause.reason),
            failed_at: cause.map(|cause| cause.hop),
            finding,
            blind_spots: found.blind_spots(),
            ends: pair,
            failures: found.recent.failures,
        })
    }

    /// Describes a pair without figures, because those of its last calls would look like success.
    fn ended((pair, port): PairPort, Ended { finding, is_http, last_call_age }: Ended) -> Self {
        let (source, destination) = &pair;
        let is_inbound = source.as_ref().is_some_and(|it| !it.peer.is_local());
        Self {
            source: source.as_ref().map(ToString::to_string),
            destination: destination.as_ref().map(ToString::to_string),
            port,
            status: finding.status,
            state: FlowState::Idle,
            summary: finding.summary.clone(),
            measured_at: if is_inbound { Hop::Destination } else { Hop::Source },
            is_http,
            calls: 0,
            failures: BTreeMap::new(),
            calls_per_second: 0.0,
            success: None,
            latency_microseconds: None,
            last_call_seconds: last_call_age.as_secs(),
            reason: None,
            failed_at: None,
            finding: Some(finding),
            blind_spots: None,
            ends: pair,
        }
    }

    /// Returns `true` if the pair is listed because this cluster no longer allows its calls.
    pub fn has_ended(&self) -> bool {
        self.finding.as_ref().is_some_and(|it| it.code == Code::TrafficEnded)
    }

    /// Returns the finding with the names of the pair in front of its summary.
    pub fn to_finding(&self) -> Finding {
        let bare = || Finding::new(Code::Traffic, &*self.summary).with_status(self.status);
        let finding = self.finding.clone().unwrap_or_else(bare);
        let names =
            [&self.source, &self.destination].map(|it| it.as_deref().unwrap_or("(unknown)"));
        let names = ports::label(names.join(" to "), self.port.as_deref());
        Finding { summary: format!("{names}: {}", finding.summary), ..finding }
    }
}

impl TrafficQuery {
    fn selects(&self, (source, destination): &Pair) -> bool {
        let is_named = |end: Option<&FlowEnd>, name: &str| {
            name.is_empty()
                || end.is_some_and(|it| {
                    it.service.name.matches(name) || it.to_string().eq_ignore_ascii_case(name)
                })
        };
        let ends = || source.iter().chain(destination);
        is_named(source.as_ref(), &self.source)
            && is_named(destination.as_ref(), &self.destination)
            && (self.service.is_empty() || ends().any(|end| is_named(Some(end), &self.service)))
            && (self.peer.is_empty() || ends().any(|end| end.peer.matches(&self.peer)))
            && (self.namespace.is_empty()
                || ends().any(|it| it.service.namespace == self.namespace))
    }
}

impl Query for TrafficQuery {
    type Output = TrafficList;

    const READS_STREAMS: bool = true;

    fn run(&self, reader: &Reader<'_>, leader: &dyn LeaderView) -> TrafficList {
        let all = PairFlows::read(reader, leader, &self.partition, &self.datacenter);
        let selected = all.pairs().filter(|it| self.selects(it));
        let mut verdicts: Vec<_> =
            selected.flat_map(|pair| all.verdicts(reader, leader, pair)).collect();
        let ended = ended::read(reader, leader, self, (&all, &verdicts));
        verdicts.retain(|it| !ended.contains_key(&(it.pair.clone(), it.port.clone())));
        let without_reply = verdicts.iter().filter(|it| it.lacks_peer_reply).count();
        let known =
            verdicts.iter().filter(|it| it.pair.0.is_some() && it.assessment.cause.is_some());
        let explained =
            known.filter_map(|it| Some((it.pair.1.clone()?, it.status() != Status::Ok)));
        let explained: BTreeSet<(FlowEnd, bool)> = explained.collect();
        let endpoints = |verdict: &Verdict<'_>| -> BTreeSet<_> {
            let dials = verdict.assessment.failed_dials.iter();
            dials.map(|it| (verdict.pair.1.clone(), it.endpoint.clone())).collect()
        };
        let listed = verdicts.iter().filter(|it| it.pair.0.is_some() && it.status() != Status::Ok);
        let named: BTreeSet<_> = listed.flat_map(endpoints).collect();
        verdicts.retain(|verdict| {
            let is_listed = match &verdict.pair {
                (Some(_), _) => true,
                (None, Some(_)) if verdict.assessment.is_about_endpoints() => {
                    !endpoints(verdict).is_subset(&named)
                }
                // The failures of unknown sources are probably those that a known source reports.
                // A deliberate denial explains only the connections that a gateway saw reset.
                (None, Some(destination)) => {
                    let is_reset = verdict.assessment.latest.main_reason() == Some(Reason::Reset);
                    let has = |is_fault| explained.contains(&(destination.clone(), is_fault));
                    !(has(true) || (is_reset && has(false)))
                }
                // No call succeeds in this flow, but a proxy retries its accept until one does.
                (None, None) => {
                    verdict.assessment.latest.failed_for(Reason::FileLimit) > 0
                        && verdict.assessment.last_call_age <= Some(2 * LATEST_PERIOD)
                }
            };
            is_listed
                && verdict.assessment.state != FlowState::Idle
                && (!self.only_failing || verdict.status() != Status::Ok)
        });
        verdicts.sort_by_key(|it| std::cmp::Reverse(it.status().severity()));
        let mut paths = StoredPaths::default();
        let omitted_pairs = (verdicts.len() + ended.len()).saturating_sub(MAX_PAIRS);
        let rows = verdicts.into_iter().take(MAX_PAIRS).enumerate().filter_map(|(index, it)| {
            let finding = match it.status() {
                Status::Ok => None,
                _ if index < MAX_EXPLAINED && self.lists_changes => {
                    let finding = it.finding(reader, leader, &mut paths);
                    Some(with_changes(finding, reader, &self.datacenter, &it.pair))
                }
                _ if index < MAX_EXPLAINED => Some(it.finding(reader, leader, &mut paths)),
                status => {
                    Some(explain(&it.assessment, &[], &Settings::default()).with_status(status))
                }
            };
            PairTraffic::new(it, finding)
        });
        let mut pairs: Vec<PairTraffic> = rows.collect();
        pairs.extend(ended.into_iter().enumerate().map(|(index, (key, mut it))| {
            if index < MAX_EXPLAINED && self.lists_changes {
                it.finding = with_changes(it.finding, reader, &self.datacenter, &key.0);
            }
            PairTraffic::ended(key, it)
        }));
        pairs.sort_by_key(|it| std::cmp::Reverse(it.status.severity()));
        pairs.truncate(MAX_PAIRS);
        TrafficList {
            pairs,
            omitted_pairs,
            pairs_without_peer_reply: u32::try_from(without_reply).unwrap_or(u32::MAX),
            proxies: all.proxies,
            proxies_not_reporting: all.unreported.len(),
            namespace_complete: reader.filtered_by_acls()
                && !self.namespace.is_empty()
                && sees_namespace(reader, leader, &self.partition, &self.namespace),
        }
    }

    fn required_permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn is_filtered(&self) -> bool {
        true
    }

    /// Returns `false`, because the proxies' traffic figures change without a write to the store,
    /// so a cached result would not be invalidated.
    fn is_cacheable(&self) -> bool {
        false
    }

    fn row_count(list: &TrafficList) -> usize {
        list.pairs.len()
    }
}

#[cfg(test)]
mod tests {
    use model::PeerName;

    use super::*;

    #[test]
    fn connection_that_a_peer_closes_is_no_certain_fault() {
        let is_certain = |peer: &PeerName, reason, hop| {
            let pair = PairTraffic {
                source: None,
                destination: None,
                port: None,
                status: Status::Broken,
                state: FlowState::Failing,
                summary: String::new(),
                measured_at: Hop::Source,
                is_http: false,
                calls: 1,
                failures: BTreeMap::new(),
                calls_per_second: 1.0,
                success: None,
                latency_microseconds: None,
                last_call_seconds: 0,
                reason: Some(reason),
                failed_at: Some(hop),
                finding: None,
                blind_spots: None,
                ends: (None, Some(FlowEnd::new(peer, "default", "default", "db"))),
            };
            TrafficList { pairs: vec![pair], ..TrafficList::default() }.has_certain_fault()
        };
        let east: PeerName = "east".into();
        assert!(!is_certain(&east, Reason::Reset, Hop::Source));
        assert!(!is_certain(&east, Reason::Reset, Hop::Gateway));
        assert!(is_certain(&east, Reason::Reset, Hop::Destination));
        assert!(is_certain(&east, Reason::ConnectFailed, Hop::Source));
        assert!(is_certain(&PeerName::local(), Reason::Reset, Hop::Source));
    }
}
