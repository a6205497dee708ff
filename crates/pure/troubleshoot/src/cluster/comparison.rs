//! Reports the servers whose state differs or has differed from that of the others.
//!
//! A server's own record decides, because the last comparison may precede its repair. With ACLs, a
//! quarantined server makes no report, so the leader's copy of that record is used, or else the
//! last comparison.

use model::{
    Str,
    comparison::{Comparison, Divergence, HistoryFork, StateStatus},
};

use super::{agents::Probe, list_names, one_line};
use crate::report::{Code, Finding};

/// Reports a fork of one server's history, its quarantine, or its repair.
pub(super) fn server_finding(probes: &[Probe], probe: &Probe) -> Option<Finding> {
    let name = probe.name.as_str();
    if let Some(fork) = probe.report().and_then(|it| it.comparison.as_ref()?.fork.as_ref()) {
        return Some(forked(name, fork));
    }
    let Divergence { found_at, tables, is_repaired, error, copy, .. } = match probe.report() {
        Some(report) => report.comparison.as_ref()?.divergence.clone()?,
        None => seen_by_others(probes, name)?,
    };
    // The tables are unknown if the server could not read its record.
    let found = (!tables.is_empty()).then(|| format!("Found at {found_at} in {}.", named(&tables)));
    let finding = if is_repaired {
        let copy = one_line(&copy?);
        let summary = format!("the state of server {name} differed, and was repaired");
        Finding::new(Code::ServerRepaired, summary)
            .evidence_lines(found)
            .evidence(format!("Its earlier state is in {copy} on {name}."))
    } else {
        let failure = error.map(|error| format!("The repair fails: {}", one_line(&error)));
        quarantined(name).evidence_lines(found).evidence_lines(failure)
    };
    Some(finding.on_host(name))
}

fn forked(name: &str, HistoryFork { leader, index }: &HistoryFork) -> Finding {
    let leader = one_line(leader);
    let summary = format!("server {name} has committed writes that the leader {leader} lacks");
    Finding::new(Code::ServerHistoryDiffers, summary)
        .evidence(format!(
            "Their logs differ from index {index} on, so it does not follow {leader}."
        ))
        .evidence(format!("{name} may have the last copy of those writes."))
        .on_host(name)
}

/// Reports the files that a server's repairs have left.
pub(super) fn file_findings(probe: &Probe) -> Vec<Finding> {
    let Some(state) = probe.report().and_then(|it| it.comparison.as_ref()) else {
        return Vec::new();
    };
    let name = &probe.name;
    // The finding about the last repair names its copy.
    let named = state.divergence.as_ref().and_then(|it| it.copy.as_ref());
    let kinds = [
        (
            Code::ServerStateSaved,
            "keeps an earlier state, which may have writes that the cluster lacks",
            &state.saved_states,
        ),
        (Code::ServerFilesDamaged, "had damaged Raft files", &state.damaged_files),
    ];
    let findings = kinds.into_iter().filter_map(|(code, summary, paths)| {
        let paths = paths.iter().filter(|path| Some(*path) != named);
        let lines: Vec<_> = paths.map(|it| format!("See {} on {name}.", one_line(it))).collect();
        let finding = Finding::new(code, format!("server {name} {summary}"));
        (!lines.is_empty()).then(|| finding.evidence_lines(lines).on_host(name))
    });
    findings.collect()
}

pub(super) fn quarantined(name: &str) -> Finding {
    let summary = format!("the state of server {name} differs from the other servers");
    Finding::new(Code::ServerQuarantined, summary)
        .effect("It serves no reads and does not lead until it has repaired itself.")
}

/// Reports differences that no server repairs, because no state has a majority.
pub(super) fn undecided_finding(probes: &[Probe]) -> Option<Finding> {
    let last = newest(probes).filter(|last| !last.has_majority)?;
    let names: Vec<&str> = last.differing().map(|server| &*server.name).collect();
    let summary = format!("the states of {} differ, and none has a majority", list_names(&names));
    let lines = last.servers.iter().filter_map(|server| match server.status {
        StateStatus::Equal => None,
        StateStatus::Different => {
            Some(format!("{} differs in {}.", server.name, named(&server.tables)))
        }
        StateStatus::Unknown => {
            Some(format!("{} was not compared: {}", server.name, one_line(&server.reason)))
        }
    });
    let finding = Finding::new(Code::ServerStateDiffers, summary)
        .effect("Reads depend on the server.")
        .evidence(format!("Found at {}.", last.compared_at))
        .evidence_lines(lines);
    (!names.is_empty()).then_some(finding)
}

fn seen_by_others(probes: &[Probe], name: &str) -> Option<Divergence> {
    let mut reports = probes.iter().filter_map(Probe::report);
    if let Some(record) = reports.find_map(|report| report.quarantined_servers.get(name)) {
        return Some(record.clone());
    }
    let last = newest(probes).filter(|last| last.has_majority)?;
    let tables = last.differing().find(|server| *server.name == *name)?.tables.clone();
    Some(Divergence { found_at: last.compared_at, tables, ..Divergence::default() })
}

/// Returns the newest comparison that any server has. A server may have missed the later ones.
fn newest(probes: &[Probe]) -> Option<&Comparison> {
    let known =
        probes.iter().filter_map(|probe| probe.report()?.comparison.as_ref()?.last.as_ref());
    known.max_by_key(|last| last.index)
}

fn named(tables: &[Str]) -> String {
    format!("the table{} {}", if tables.len() == 1 { "" } else { "s" }, list_names(tables))
}
