//! The endpoints that the proxies on a pair's path avoid, and their part in its verdict.

use model::mesh::traffic::{Counts, FailedDial, Flow, FlowEnd, FlowState, LastError, Reason};

use super::{Assessment, Hop};
use crate::report::{Code, Finding};

/// Maximum number of endpoints that the verdict on one pair names.
pub(super) const MAX_NAMED: usize = 16;
/// Number of failures from which an ejection lasts: its start, and one trial call.
const LASTING_COUNT: u64 = 2;

/// Returns `true` if the endpoint accepts connections, and is avoided for its responses.
fn is_ejected(dial: &FailedDial) -> bool {
    dial.reason == Reason::ErrorResponse
}

/// Returns `true` unless `flow` is that of a gateway which the calls of `flows` do not pass.
fn is_on_path(flow: &Flow, flows: &[(Hop, &Flow)]) -> bool {
    let mut ends = flows.iter().flat_map(|(_, it)| &it.key.source).chain(&flow.key.destination);
    flow.key.source.is_some() || ends.any(|end: &FlowEnd| !end.peer.is_local())
}

/// Returns the late dial for which the last failed call may have waited. An endpoint stays in
/// `failed_dials` while it is avoided, which says nothing about the calls to the others.
fn awaited_dial(flow: &Flow) -> Option<&FailedDial> {
    // A dial to a host that is off fails only after seconds.
    let is_late = |it: Reason| matches!(it, Reason::ConnectTimeout | Reason::ConnectFailed);
    let error = flow.last_error.as_ref().filter(|error| {
        (error.reason == Reason::Canceled || is_late(error.reason))
            && flow.recent.failed_for(error.reason) > 0
    })?;
    let mut late = flow.failed_dials.iter().filter(|it| is_late(it.reason));
    late.find(|it| error.endpoint.is_empty() || it.endpoint == error.endpoint)
}

/// Returns `flows` with a local caller's cancellations counted as connect timeouts, if a dial on
/// the path is late and the calls do not arrive. Envoy and proxies of release 0.6.0 report only
/// that the caller left.
pub(super) fn blame_late_dials(flows: &[(Hop, &Flow)]) -> Option<Vec<(Hop, Flow)>> {
    let canceled = |at: Hop| {
        let own = flows.iter().filter(|(hop, flow)| *hop == at && flow.key.source.is_some());
        own.map(|(_, it)| it.recent.failed_for(Reason::Canceled)).fold(0, u64::saturating_add)
    };
    if canceled(Hop::Destination).saturating_mul(2) >= canceled(Hop::Source) {
        return None;
    }
    let is_dialing = |&(hop, flow): &(Hop, &Flow)| {
        hop != Hop::Destination
            && flow.is_current()
            && is_on_path(flow, flows)
            && (awaited_dial(flow).is_some()
                || (flow.failed_dials.is_empty()
                    && flow.recent.failed_for(Reason::ConnectTimeout) > 0))
    };
    let last = flows.iter().filter(|it| is_dialing(it)).map(|(hop, _)| *hop).max()?;
    let revise = |seen: &(Hop, &Flow)| {
        let hop = seen.0;
        let mut flow = seen.1.clone();
        if hop < last || is_dialing(seen) {
            let history = flow.history.iter_mut().map(|it| &mut it.counts);
            for counts in history.chain([&mut flow.recent, &mut flow.latest]) {
                let moved = counts.failures.remove(&Reason::Canceled);
                let failures = moved.map(|it| (Reason::ConnectTimeout, it)).into_iter().collect();
                counts.add(&Counts { failures, ..Counts::default() });
            }
            if let Some(error) = flow.last_error.take_if(|it| it.reason == Reason::Canceled) {
                let endpoint =
                    awaited_dial(seen.1).map_or(error.endpoint, |it| it.endpoint.clone());
                flow.last_error =
                    Some(LastError { reason: Reason::ConnectTimeout, endpoint, ..error });
            }
        }
        (hop, flow)
    };
    Some(flows.iter().map(revise).collect())
}

impl Assessment {
    /// Adds the endpoints that mesh gateways avoid, which do not know the source of every call, and
    /// notes the ejections that last.
    pub(super) fn with_avoided(mut self, flows: &[(Hop, &Flow)]) -> Self {
        for &(hop, flow) in flows.iter().filter(|(_, flow)| flow.is_current()) {
            if hop == Hop::Gateway && is_on_path(flow, flows) {
                self.failed_dials.extend_from_slice(&flow.failed_dials);
            }
            // A proxy drops an instance whose check fails, so this one's check passes.
            self.keeps_ejected |= hop == Hop::Source
                && flow.failed_dials.iter().any(|it| is_ejected(it) && it.count >= LASTING_COUNT);
        }
        let key = |it: &FailedDial| (!is_ejected(it), it.endpoint.clone());
        self.failed_dials.sort_by_key(key);
        self.failed_dials.dedup_by_key(|it| key(it));
        self.failed_dials.truncate(MAX_NAMED);
        if !self.failed_dials.is_empty() {
            self.state = self.state.max(FlowState::Degraded);
        }
        self
    }

    /// Returns `true` if the avoided endpoints, and not the failed calls, decide the status.
    pub(crate) fn is_about_endpoints(&self) -> bool {
        let is_failing = self.is_failing() && !self.is_at_most_warning;
        let has_errors = self.cause.is_some() || self.has_mostly_client_errors();
        let is_trial = |reason| matches!(reason, Reason::Application | Reason::ErrorResponse);
        let has_only_trials = self.failed_dials.iter().any(is_ejected)
            && self.cause.is_some_and(|cause| is_trial(cause.reason));
        !self.failed_dials.is_empty()
            && if self.is_harmless {
                // Refused and stray connections can be the very dials that have failed.
                self.keeps_ejected
                    || self.failed_dials.iter().any(|it| it.reason == Reason::ConnectTimeout)
            } else {
                !is_failing && (self.keeps_ejected || has_only_trials || !has_errors)
            }
    }

    /// Returns the finding that names the avoided endpoints, with a remedy for each reason.
    pub(crate) fn avoided(&self) -> Option<Finding> {
        let (ejected, unreachable): (Vec<_>, Vec<_>) =
            self.failed_dials.iter().partition(|it| is_ejected(it));
        let code = if ejected.is_empty() { Code::TrafficFailedDials } else { Code::TrafficEjected };
        let mut parts = Vec::new();
        if !ejected.is_empty() {
            let names = Vec::from_iter(ejected.iter().map(|it| &*it.endpoint)).join(", ");
            parts.push(format!("calls avoid {names} after repeated HTTP errors"));
        }
        if !unreachable.is_empty() {
            let names = unreachable.iter().map(|it| format!("{} ({})", it.endpoint, it.reason));
            parts.push(format!("dials to {} fail", Vec::from_iter(names).join(", ")));
        }
        let mut remedies = Vec::new();
        for text in self.failed_dials.iter().map(|it| remedy(it.reason)) {
            if !remedies.contains(&text) {
                remedies.push(text);
            }
        }
        (!parts.is_empty())
            .then(|| Finding::new(code, parts.join(", and ")).fix(remedies.join(" ")))
    }
}

fn remedy(reason: Reason) -> String {
    let text = match reason {
        Reason::ErrorResponse => return Code::TrafficEjected.advice(),
        Reason::ConnectTimeout => {
            "Allow TCP from the proxy to the address that times out, and restart the host or the \
             proxy there if it is down or frozen."
        }
        Reason::Tls => {
            "Where TLS fails, check the clock and the proxy's certificate, and that no other \
             program has its port."
        }
        Reason::Reset => {
            "See the log of the proxy that resets the connections. It may be stopping, at a \
             limit, or unable to reach its own next hop."
        }
        _ => return Code::TrafficFailedDials.advice(),
    };
    text.to_owned()
}
