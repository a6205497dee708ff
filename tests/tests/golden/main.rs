//! Golden tests: replay a session recorded from two Consul clusters against two agents of the
//! binary under test, and compare each response with the recording. Known differences are listed in
//! `tests/data/golden/differences.md`.

mod step;

mod data;
mod names;
mod token;
mod transcript;

mod client_keys;
mod compare;
mod difference;
mod dns;
mod json;
mod mask;
mod unordered;

mod barrier;
mod pair;
mod replay;
mod report;
mod servers;
mod table;

mod consul_clients;

#[cfg(test)]
mod recordings;

use product_tests::binary::{self, Build};

use names::NameSet;
use pair::ClusterPair;
use report::Report;
use step::{Cluster, Request, Response};
use table::KnownDifferences;

/// Covers peering/I-2 and peering/I-29 in `tests/inventory/peering.md`.
#[test]
fn replay_matches_recording() {
    assert_matches_recording(NameSet::A);
}

#[test]
#[ignore = "release: repetitions"]
fn replay_with_alternate_names_matches_recording() {
    assert_matches_recording(NameSet::B);
}

fn assert_matches_recording(names: NameSet) {
    let report = run_replay(names).unwrap_or_else(|error| panic!("{error}"));
    // Print the per-chapter step counts even if the test passes.
    product_tests::print_notice(format!("golden/{}:\n{report}", names.dir_name()).trim_end());
    assert!(report.is_clean(), "golden/{}: responses differ from the recording", names.dir_name());
}

fn run_replay(names: NameSet) -> Result<Report, String> {
    let steps = data::load_steps(names)?;
    let pair = ClusterPair::start(binary::path(Build::Plain)?, names)?;
    let table = if is_proconsul(&pair)? {
        KnownDifferences::parse(&data::load_known_differences()?)?
    } else {
        KnownDifferences::default()
    };
    let outcomes = replay::replay(&pair, names, &steps, &table);
    Ok(Report::new(&outcomes, table))
}

/// Returns `true` if the binary under test is Proconsul. The known differences do not apply to any
/// other binary.
fn is_proconsul(pair: &ClusterPair) -> Result<bool, String> {
    let version = Request::Command(vec!["version".to_owned()]);
    let response = pair.execute(Cluster::Alpha, &version)?;
    Ok(matches!(response, Response::Command { stdout, .. } if stdout.contains("Proconsul")))
}
