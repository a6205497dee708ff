//! One source's recent calls at the destination's proxies, and the part that a peer may see.

use std::{collections::BTreeMap, time::Duration};

use model::{
    NodeName, PeerName, QualifiedName, Str,
    mesh::traffic::{Counts, Direction, Flow, FlowEnd, FlowKey, LastError, Reason},
};
use serde::{Deserialize, Serialize};

use super::{clues::Clue, names::plain_name, proxies::PathKind};

/// Maximum number of observations in a group. Each kind of proxy has two groups: one for the calls
/// with a known source, and one for those without.
const MAX_PER_GROUP: usize = 4;
/// Maximum number of observations: two groups for each of mesh gateways, sidecars and terminating
/// gateways.
const MAX_LISTED: usize = 6 * MAX_PER_GROUP;
/// Maximum difference between the ages of two proxies' last calls for their latest counts to be
/// summed. Beyond it, only the newer counts are used.
const MAX_LAG: Duration = Duration::from_secs(15);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Observations {
    /// `true` if every sidecar and terminating gateway in service reports all of its calls.
    pub(super) is_complete: bool,
    pub(super) listed: Vec<Observation>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Observation {
    pub(super) kind: PathKind,
    /// Empty if withheld, or if the flow is the sum of several proxies'.
    pub(super) node: NodeName,
    /// `true` if the source's peer imports `node`.
    pub(super) is_replicated: bool,
    /// `true` if the service behind the proxy is the destination itself, and not another target of
    /// its discovery chain.
    pub(super) is_destination: bool,
    /// The service behind the proxy. Never sent to a peer.
    pub(super) service: Option<QualifiedName>,
    pub(super) flow: Flow,
    /// The configuration behind the reasons for which the latest calls failed.
    pub(super) clues: BTreeMap<Reason, Clue>,
}

impl Observations {
    /// Lists the proxies with the most failures individually, and sums the others into the last
    /// entry of their group, so that the share of failed calls still covers all proxies.
    pub(super) fn new(mut all: Vec<Observation>, is_complete: bool) -> Self {
        all.sort_by_key(|it| std::cmp::Reverse((it.flow.state(), it.flow.latest.failed())));
        let mut listed: Vec<Observation> = Vec::new();
        let group = |it: &Observation| (it.kind, it.flow.key.source.is_some());
        for next in all {
            match listed.iter_mut().filter(|it| group(it) == group(&next)).nth(MAX_PER_GROUP - 1) {
                Some(sum) => sum.add(next),
                None => listed.push(next),
            }
        }
        Self { is_complete, listed }
    }

    pub(super) fn restricted(&self) -> Self {
        // A flow with neither a source nor a failure is listed only for its avoided endpoints.
        let listed = self
            .listed
            .iter()
            .filter(|it| it.flow.key.source.is_some() || it.flow.latest.failed() > 0);
        let listed = listed.take(MAX_LISTED).map(Observation::restricted).collect();
        Self { is_complete: self.is_complete, listed }
    }
}

impl Observation {
    fn add(&mut self, Self { flow: other, clues, .. }: Self) {
        let flow = &mut self.flow;
        if flow.last_call_age.abs_diff(other.last_call_age) <= MAX_LAG {
            flow.latest.add(&other.latest);
        } else if other.last_call_age < flow.last_call_age {
            flow.latest = other.latest;
        }
        flow.recent.add(&other.recent);
        flow.coverage = flow.coverage.intersection(other.coverage);
        flow.period = flow.period.max(other.period);
        flow.last_call_age = flow.last_call_age.min(other.last_call_age);
        self.clues.extend(clues);
        self.node = NodeName::default();
    }

    /// Returns the part of the observation that a peer may see. Every field is listed, so that a
    /// new one is not disclosed by default.
    fn restricted(&self) -> Self {
        let flow = &self.flow;
        let is_own = flow.key.source.is_some();
        // A flow without a source may hold other callers' connections. Disclose its main failure
        // reason, which would affect the peer's calls too, but not its number of calls.
        let counts = |counts: &Counts| {
            let failures = flow.latest.main_reason().map(|reason| (reason, 1)).into_iter();
            if is_own {
                counts.clone()
            } else {
                Counts { calls: 1, failures: failures.collect(), ..Counts::default() }
            }
        };
        let error = |error: &LastError| LastError {
            reason: error.reason,
            age: error.age,
            http_status: error.http_status,
            endpoint: Str::default(),
            detail: Str::default(),
        };
        // Leave the source's name empty, because the peer gave it in the inquiry.
        let source = is_own.then(|| FlowEnd::new(&PeerName::local(), "", "", ""));
        let latest = counts(&flow.latest);
        let clues = self.clues.iter().filter(|(reason, _)| latest.failed_for(**reason) > 0);
        Self {
            kind: self.kind,
            node: plain_name(if self.is_replicated { &self.node } else { "" }).into(),
            is_replicated: self.is_replicated,
            is_destination: self.is_destination,
            service: None,
            clues: clues.map(|(reason, clue)| (*reason, clue.restricted())).collect(),
            flow: Flow {
                key: FlowKey {
                    direction: Direction::Inbound,
                    source,
                    destination: None,
                    port: None,
                },
                is_http: flow.is_http,
                recent: counts(&flow.recent),
                period: if is_own { flow.period } else { Duration::ZERO },
                latest,
                last_call_age: flow.last_call_age,
                latency: flow.latency.filter(|_| is_own),
                last_error: flow.last_error.as_ref().filter(|_| is_own).map(error),
                failed_dials: Vec::new(),
                slowdown: flow.slowdown.filter(|_| is_own),
                coverage: flow.coverage,
                history: flow.history.clone().filter(|_| is_own),
            },
        }
    }
}
