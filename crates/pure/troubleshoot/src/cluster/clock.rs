//! Compares the system clocks of the agents that responded.

use super::{
    ClusterFacts, MAX_LISTED,
    agents::{Outcome, Probe},
    format_span,
};
use crate::report::{Code, Finding, Status};

/// Difference at which a follower also logs a warning.
const WARNING_SKEW_MS: u64 = 10_000;
/// Difference at which a certificate that was just issued may not be valid yet.
const BROKEN_SKEW_MS: u64 = 60_000;

/// An agent's clock relative to that of the asking agent.
struct Reading<'a> {
    probe: &'a Probe,
    offset_ms: i64,
    /// Half of the round trip, during which the clock was read at an unknown moment.
    error_ms: u64,
}

impl<'a> Reading<'a> {
    fn of(probe: &'a Probe) -> Option<Self> {
        let Outcome::Responded { report, sent_ms, received_ms } = &probe.outcome else {
            return None;
        };
        let offset_ms = report.clock_ms.saturating_sub(sent_ms.midpoint(*received_ms));
        Some(Self { probe, offset_ms, error_ms: sent_ms.abs_diff(*received_ms).div_ceil(2) })
    }

    /// Returns the difference that the delays of the network cannot explain.
    const fn proven_skew_ms(&self, other: &Self) -> u64 {
        let error_ms = self.error_ms.saturating_add(other.error_ms);
        self.offset_ms.abs_diff(other.offset_ms).saturating_sub(error_ms)
    }
}

/// Reports the agents that disagree with the majority. A tie is decided in favor of the leader.
///
/// The readings of the client agents are relative to the server that collected them, so that
/// server's own offset is added to each. Only the other readings decide the majority.
pub(super) fn findings(facts: &ClusterFacts, leader: Option<&str>) -> Vec<Finding> {
    let readings: Vec<Reading<'_>> = facts.probes.iter().filter_map(Reading::of).collect();
    let Some(reference) = majority(&readings, leader) else { return Vec::new() };
    let server = readings.iter().find(|it| it.probe.name == facts.clients.server);
    let others = facts.clients.probes.iter().filter(|probe| probe.name != facts.agent);
    let compare = |reading: Reading<'_>| {
        let offset_ms = reading.offset_ms.saturating_add(server?.offset_ms);
        let error_ms = reading.error_ms.saturating_add(server?.error_ms);
        finding(&Reading { offset_ms, error_ms, ..reading }, reference)
    };
    let clients = others.filter_map(Reading::of).filter_map(compare).take(MAX_LISTED);
    readings.iter().filter_map(|reading| finding(reading, reference)).chain(clients).collect()
}

fn majority<'a>(readings: &'a [Reading<'a>], leader: Option<&str>) -> Option<&'a Reading<'a>> {
    readings.iter().max_by_key(|reading| {
        let agreeing = readings.iter().filter(|it| it.proven_skew_ms(reading) < WARNING_SKEW_MS);
        (agreeing.count(), leader == Some(reading.probe.name.as_str()))
    })
}

fn finding(reading: &Reading<'_>, reference: &Reading<'_>) -> Option<Finding> {
    let status = match reading.proven_skew_ms(reference) {
        ..WARNING_SKEW_MS => return None,
        WARNING_SKEW_MS..BROKEN_SKEW_MS => Status::Warning,
        _ => Status::Broken,
    };
    let name = &reading.probe.name;
    let other = &reference.probe.name;
    let span = format_span(reading.offset_ms.abs_diff(reference.offset_ms) / 1_000);
    let direction = if reading.offset_ms > reference.offset_ms { "ahead of" } else { "behind" };
    let summary = format!("the clock of {name} is {span} {direction} the clock of {other}");
    Some(
        Finding::new(Code::ClockSkew, summary)
            .with_status(status)
            .effect("Tokens expire at the wrong time, and new certificates can be rejected.")
            .on_host(name),
    )
}
