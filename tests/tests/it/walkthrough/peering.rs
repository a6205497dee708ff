//! Runs the pages that create, use and diagnose a peering, each after the fixtures that it assumes.

use product_tests::binary::Build;
use product_tests::ports;

use super::{read, run_page};

const CLUSTERS: &str = "tests/data/pages/clusters.md";
const PEERING: &str = "tests/data/pages/peering.md";

/// Asserts that every command of the page at `path` runs, and produces the output shown.
fn assert_runs(fixtures: &[&str], path: &str) {
    assert_runs_after(fixtures.iter().copied().map(read).collect(), path);
}

fn assert_runs_after(mut text: String, path: &str) {
    text.push_str(&read(path));
    assert!(!text.contains("<!-- not run -->\n```sh"), "{path} skips a command");
    let (outcome, transcript) = run_page(text, Build::Plain, &[]);
    if let Err(failure) = outcome {
        panic!("{transcript}\n{path} {failure}");
    }
}

#[test]
fn page_on_creating_a_peering_runs_as_written() {
    assert_runs(&[CLUSTERS], "docs/peering/create.md");
}

#[test]
fn page_on_exports_runs_as_written() {
    assert_runs(&[CLUSTERS, PEERING], "docs/peering/export.md");
}

#[test]
fn page_on_terms_runs_as_written() {
    assert_runs(&[CLUSTERS, PEERING], "docs/peering/terms.md");
}

#[test]
fn page_on_peer_groups_runs_as_written() {
    // The agents assign the sidecars' ports, and share this machine with other tests.
    let with_own_port = |text: String, http: &str| {
        let port = ports::free_port();
        text.replace(http, &format!("{http} sidecar_min_port = {port}, sidecar_max_port = {port},"))
    };
    let clusters = ["http = 8500,", "http = 9500,"].into_iter().fold(read(CLUSTERS), with_own_port);
    assert_runs_after(clusters, "docs/peering/groups.md");
}

#[test]
fn page_on_previews_and_rollbacks_runs_as_written() {
    let sidecars = "tests/data/pages/sidecars.md";
    assert_runs(&[CLUSTERS, PEERING, sidecars], "docs/operations/changes.md");
}

#[test]
fn page_on_shared_data_runs_as_written() {
    assert_runs(&[CLUSTERS, PEERING], "docs/peering/data.md");
}

#[test]
fn page_on_diagnosing_a_peering_runs_as_written() {
    assert_runs(&[CLUSTERS, PEERING], "docs/diagnosis/peering.md");
}
