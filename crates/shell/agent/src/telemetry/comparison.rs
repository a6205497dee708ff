//! The gauges of the comparison of the servers' state.
//!
//! With ACLs, a quarantined server cannot be scraped, so every server names all that differ.

use model::{Str, comparison::ComparisonState};
use server::Server;

use super::gauges::Gauge;

pub(super) fn comparison_gauges(server: &Server) -> Vec<Gauge> {
    let comparisons = server.comparisons();
    let mut gauges = state_gauges(&server.options().node_name, &comparisons.state());
    let age = comparisons.complete_age();
    gauges.extend(age.map(|age| Gauge::new("raft.comparison.age", age.as_secs())));
    gauges
}

fn state_gauges(local: &str, state: &ComparisonState) -> Vec<Gauge> {
    let mut different: Vec<(&str, &[Str])> = Vec::new();
    let mut repaired: Vec<(&str, &[Str])> = Vec::new();
    if let Some(last) = &state.last {
        // If there is a majority, this server's own record is newer than the comparison.
        let servers = last.differing().filter(|it| !last.has_majority || *it.name != *local);
        different.extend(servers.map(|server| (&*server.name, server.tables.as_slice())));
    }
    match &state.divergence {
        Some(own) if !own.is_repaired => different.push((local, own.tables.as_slice())),
        Some(own) if own.copy.is_some() => repaired.push((local, own.tables.as_slice())),
        _ => {}
    }
    let mut gauges = table_gauges("raft.comparison.different", &different);
    gauges.extend(table_gauges("raft.comparison.repaired", &repaired));
    gauges
}

/// Returns a series for each server and table, or a single 0 if there is no server.
fn table_gauges(name: &str, servers: &[(&str, &[Str])]) -> Vec<Gauge> {
    let mut series: Vec<(&str, &str)> = Vec::new();
    for (server, tables) in servers {
        series.extend(tables.iter().map(|table| (*server, &**table)));
        series.extend(tables.is_empty().then_some((*server, "unknown")));
    }
    if series.is_empty() {
        return vec![Gauge::new(name, 0_u64)];
    }
    // A series must be unique.
    series.sort_unstable();
    series.dedup();
    let gauge = |(server, table): (&str, &str)| {
        Gauge::new(name, 1_u64).with_label("server", server).with_label("table", table)
    };
    series.into_iter().map(gauge).collect()
}

#[cfg(test)]
mod tests {
    use model::{
        Timestamp,
        comparison::{ComparedServer, Comparison, ComparisonStatus, Divergence, StateStatus},
    };

    use super::*;

    /// Returns the series whose value is 1.
    fn raised(local: &str, state: &ComparisonState) -> String {
        let describe = |gauge: Gauge| {
            let labels: Vec<_> = gauge.labels.into_iter().map(|(_, value)| value).collect();
            format!("{} {}", gauge.name.trim_start_matches("raft.comparison."), labels.join(" "))
        };
        let gauges = state_gauges(local, state).into_iter().filter(|gauge| gauge.value == 1);
        gauges.map(describe).collect::<Vec<_>>().join(", ")
    }

    #[test]
    fn every_server_names_the_one_that_differs_until_it_knows_of_the_repair() {
        let mut state = ComparisonState::default();
        assert_eq!((state_gauges("s1", &state).len(), &*raised("s1", &state)), (2, ""));
        let tables: Vec<Str> = vec!["kv".into()];
        let differing = ComparedServer {
            name: "s2".into(),
            status: StateStatus::Different,
            tables: tables.clone(),
            reason: String::new(),
        };
        state.last = Some(Comparison {
            index: 7,
            compared_at: Timestamp(0),
            status: ComparisonStatus::Different,
            has_majority: true,
            servers: vec![differing],
        });
        assert_eq!(raised("s1", &state), "different s2 kv");
        state.divergence = Some(Divergence::default());
        assert_eq!(raised("s2", &state), "different s2 unknown");
        let copy = Some("copy".to_owned());
        state.divergence =
            Some(Divergence { tables, is_repaired: true, copy, ..Divergence::default() });
        assert_eq!(raised("s2", &state), "repaired s2 kv");
    }
}
