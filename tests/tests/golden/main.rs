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
mod table;

#[cfg(test)]
mod recordings;

use product_tests::binary::{self, Build};

use names::Names;
use pair::Pair;
use report::Report;
use step::{Answer, Cluster, Request};
use table::Table;

/// peering/I-2, peering/I-29
#[test]
fn replay_matches_recording() {
    tell(Names::A);
}

#[test]
fn replay_with_alternate_names_matches_recording() {
    tell(Names::B);
}

fn tell(names: Names) {
    let report = run(names).unwrap_or_else(|why| panic!("{why}"));
    // Print the counts even on success.
    product_tests::tell(format!("golden/{}:\n{report}", names.folder()).trim_end());
    assert!(report.is_clean(), "golden/{}: responses differ from the recording", names.folder());
}

fn run(names: Names) -> Result<Report, String> {
    let steps = data::steps(names)?;
    let pair = Pair::start(binary::path(Build::Plain)?, names)?;
    let table =
        if is_ours(&pair)? { Table::read(&data::differences()?)? } else { Table::default() };
    let outcomes = replay::replay(&pair, names, &steps, &table);
    Ok(Report::new(&outcomes, table))
}

/// Returns `true` if the binary under test is Proconsul. The known differences do not apply to any
/// other binary.
fn is_ours(pair: &Pair) -> Result<bool, String> {
    let version = Request::Command(vec!["version".to_owned()]);
    let answer = pair.ask(Cluster::Alpha, &version)?;
    Ok(matches!(answer, Answer::Command { stdout, .. } if stdout.contains("Proconsul")))
}
