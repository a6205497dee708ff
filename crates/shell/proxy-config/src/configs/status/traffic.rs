//! The window of recent calls in each proxy's record. It outlasts the proxy's streams.

use std::time::Duration;

use mesh::{
    plan::Destinations,
    traffic::{Batch, Report},
};
use model::mesh::{
    proxy_status::ReportGap,
    traffic::{Direction, Flow, Traffic, WINDOW},
};
use tokio::time::Instant;

use super::{Record, Reporter, StatusBoard, callers::UpstreamUse};
use crate::configs::proxy_key::ProxyKey;

/// Time without a report after which a built-in proxy counts as not reporting. A working one sends
/// reports even while it is idle.
pub(super) const REPORT_TIMEOUT: Duration = Duration::from_secs(9);

/// Returns `true` for the failures of an upstream or a backend that has since been corrected or
/// removed. No later call can show that repair, because none goes to that destination.
fn is_obsolete(flow: &Flow, destinations: &Destinations) -> bool {
    let Destinations { chains, hosts, clusters, ports } = destinations;
    let port = flow.key.port.as_ref();
    let chains = chains.iter().filter(|(prefix, _)| ports.get(*prefix) == port).map(|(_, to)| to);
    let routes = hosts.values().chain(clusters.values()).filter(|_| port.is_none());
    let mut current = chains.chain(routes);
    flow.key.direction == Direction::Outbound
        && flow.latest.failed() > 0
        && flow.key.destination.as_ref().is_some_and(|old| !current.any(|it| it.matches(old)))
}

impl Record {
    fn traffic(&mut self, now: Duration) -> Option<Traffic> {
        let mut traffic = self.calls.traffic(now);
        let stream = self.streams.values().next_back().filter(|it| it.is_reporting());
        if let Some(destinations) = stream.and_then(|it| it.plan.as_ref()?.destinations.as_ref()) {
            traffic.flows.retain(|flow| !is_obsolete(flow, destinations));
        }
        let is_overdue = stream.is_some_and(|it| it.ack_key.is_some())
            && now > self.reported_at + REPORT_TIMEOUT;
        if is_overdue {
            // Keep only the failing flows, because earlier successes say nothing about the calls
            // that the proxy has failed to report.
            traffic.flows.retain(|flow| flow.latest.main_reason().is_some());
            traffic.is_truncated = true;
        }
        let is_reporting = stream.is_some() && !is_overdue;
        // A proxy that has stopped makes no call that could resolve its earlier failures.
        traffic.flows.retain(|flow| is_reporting || flow.last_call_age < WINDOW);
        if !is_reporting && !self.status.stopped && !self.upstream_use.is_called() {
            self.upstream_use = UpstreamUse::Unknown;
        }
        // An idle Envoy sends no report that would end the use.
        if stream.is_some_and(|it| it.ack_key.is_none()) && self.upstream_use.is_called() {
            self.upstream_use.observe_no_calls(now);
        }
        // After a clean exit, the report is complete only if no calls can be failing unseen.
        let is_final = self.status.stopped
            && self.streams.is_empty()
            && !matches!(self.upstream_use, UpstreamUse::Unknown | UpstreamUse::Observing(_));
        traffic.is_truncated |= is_final && self.upstream_use.is_called();
        (is_reporting || is_final || !traffic.flows.is_empty()).then_some(traffic)
    }
}

impl Reporter {
    pub(crate) fn set_reporting(&self, is_reporting: bool, gap: Option<ReportGap>) {
        self.edit_progress(|progress| {
            progress.can_report = is_reporting;
            progress.report_gap = gap;
        });
        self.board.notify_traffic(&self.proxy);
    }
}

impl StatusBoard {
    /// Returns `false` unless the proxy has a stream with `ack_key`. Envoy's streams have no key.
    pub(crate) fn record_traffic(
        &self,
        proxy: &ProxyKey,
        ack_key: Option<u64>,
        mut report: Report,
    ) -> bool {
        let mut records = self.records.lock();
        let streams =
            records.by_proxy.get(proxy).map(|it| it.retired.values().chain(it.streams.values()));
        let stream = streams.and_then(|mut all| all.rfind(|it| it.ack_key == ack_key));
        let plan = stream.and_then(|it| it.plan.clone());
        if let Some(plan) = &plan {
            records.add_usage(proxy, plan, &report.batches);
        }
        // Bytes on a pooled connection are a use too.
        let has_calls = report.batches.iter().any(|it| it.key.direction == Direction::Outbound);
        report.batches.retain(Batch::has_outcomes);
        let Some(record) = records.by_proxy.get_mut(proxy) else { return false };
        let Record { streams, retired, calls, reported_at, listeners, upstream_use, .. } = record;
        let stream = streams.values_mut().rfind(|it| it.ack_key == ack_key);
        if stream.is_none() && !retired.values().any(|it| it.ack_key == ack_key) {
            return false;
        }
        let now = Instant::now().duration_since(self.started_at);
        if let Some(plan) = stream.as_ref().and_then(|it| it.plan.as_ref()) {
            if ack_key.is_some() && now > *reported_at + REPORT_TIMEOUT {
                upstream_use.resume(now);
            }
            upstream_use.observe(plan, has_calls, now);
        } else if let Some(plan) = plan.filter(|_| has_calls) {
            // After a reload, the application's connection pool stays on the retired process.
            upstream_use.observe(&plan, true, now);
        }
        if report.is_truncated {
            calls.mark_truncated(now);
        }
        let starts_reporting = stream.is_some_and(|stream| {
            let is_first = !std::mem::replace(&mut stream.can_report, true);
            let was_overdue = now > std::mem::replace(reported_at, now) + REPORT_TIMEOUT;
            is_first || was_overdue && ack_key.is_some()
        });
        let bytes_before = calls.bytes();
        if calls.record(report.batches, now) || starts_reporting {
            self.notify_traffic(proxy);
        }
        if listeners.has_losses() {
            listeners.prune(&calls.traffic(now), now);
        }
        let growth = calls.bytes().saturating_sub(bytes_before);
        self.charge_flows(&mut records, growth, now);
        true
    }

    pub(crate) fn traffic(&self, proxy: &ProxyKey) -> Option<Traffic> {
        self.records
            .lock()
            .by_proxy
            .get_mut(proxy)?
            .traffic(Instant::now().duration_since(self.started_at))
    }
}

#[cfg(test)]
mod tests {
    use model::mesh::traffic::{Counts, FlowEnd, FlowKey, Reason};

    use super::*;

    #[test]
    fn call_of_an_idle_envoy_expires_without_a_report() {
        use crate::configs::{assembly::tests::plan, progress::Progress};

        let plan = mesh::plan::Plan { destinations: Some(Destinations::default()), ..plan(&[]) };
        let mut record = Record::default();
        record.upstream_use.observe(&plan, true, Duration::ZERO);
        let mut stream = Progress::new("envoy".into(), None);
        stream.can_report = true;
        stream.plan = Some(plan.into());
        record.streams.insert(1, Box::new(stream));
        for (now, expected) in [(WINDOW / 2, true), (WINDOW, false)] {
            record.traffic(now);
            assert_eq!(record.upstream_use.is_called(), expected);
        }
    }

    #[test]
    fn only_outbound_failures_to_a_former_destination_are_obsolete() {
        let end = |peer: &str| FlowEnd::new(&peer.into(), "default", "default", "db");
        let chains = [("db".into(), end("east"))].into();
        let destinations = Destinations { chains, ..Destinations::default() };
        for (direction, peer, failed, expected) in [
            (Direction::Outbound, "", 1, true),
            (Direction::Outbound, "", 0, false),
            (Direction::Outbound, "east", 1, false),
            (Direction::Inbound, "", 1, false),
        ] {
            let key = FlowKey { direction, source: None, destination: Some(end(peer)), port: None };
            let failures = [(Reason::NoHealthyEndpoint, failed)].into();
            let latest = Counts { calls: 1, failures, ..Counts::default() };
            let flow = Flow { latest, ..Flow::new(key, false) };
            assert_eq!(is_obsolete(&flow, &destinations), expected, "{flow:?}");
            let key = FlowKey { port: Some("former".into()), ..flow.key.clone() };
            let is_failing = direction == Direction::Outbound && failed > 0;
            assert_eq!(is_obsolete(&Flow { key, ..flow }, &destinations), is_failing);
        }
    }
}
