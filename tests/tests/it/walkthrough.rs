//! Runs docs/start/walkthrough.md, both as written and with the first cluster migrated from Consul.
//! The `peering` and `with_acls` modules run the pages about peering in the same way.

mod first_steps;
mod moved_in;
mod peering;
mod with_acls;

use product_tests::binary::{self, Build};
use product_tests::project;
use product_tests::random::Random;
use product_tests::walkthrough::{self, Failure, Outcome, Settings};

/// Reads a page or a fixture by its path in the repository.
fn read(path: &str) -> String {
    std::fs::read_to_string(project::path(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

fn read_page() -> String {
    read("docs/start/walkthrough.md")
}

fn run_page(
    page: String,
    build: Build,
    env: &[(&str, &str)],
) -> (Result<Outcome, Failure>, String) {
    run(&settings(page, build, env))
}

fn settings(page: String, build: Build, env: &[(&str, &str)]) -> Settings {
    Settings {
        page,
        consul: binary::path(build).unwrap_or_else(|error| panic!("{error}")),
        serve_http: format!("'{}'", env!("CARGO_BIN_EXE_serve-http")),
        envoy: None,
        seed: Random::fresh_seed(),
        env: env.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect(),
        keep_running: false,
    }
}

fn run(settings: &Settings) -> (Result<Outcome, Failure>, String) {
    let mut output = Vec::new();
    let outcome = walkthrough::run(settings, &mut output);
    (outcome, format!("seed {}\n{}", settings.seed, String::from_utf8_lossy(&output)))
}

/// Asserts that every command on the page produces the output shown.
fn assert_page_passes(page: String) {
    let (outcome, output) = run_page(page, Build::Plain, &[]);
    let outcome = outcome.unwrap_or_else(|failure| panic!("{output}\nThe walkthrough {failure}"));
    assert!(outcome.commands > 40, "only {} commands were run", outcome.commands);
}

#[test]
fn every_command_matches_the_page() {
    assert_page_passes(read_page());
}

/// Verifies that the walkthrough can fail.
#[test]
fn fails_at_export_when_replication_is_blocked() {
    let page = read_page();
    let (before, after) = page.split_at(page.find("## Export a service").unwrap());
    let page = before.to_owned() + &after.replace("within 60s", "within 10s");
    let (outcome, output) =
        run_page(page, Build::Failpoints, &[("FAILPOINTS", "peering-export=return")]);
    let Err(Failure { section, logs, .. }) = outcome else {
        panic!("{output}\nThe walkthrough unexpectedly succeeded")
    };
    assert!(section.contains("Export"), "{output}\nIt stopped at {section:?}");
    logs.map(std::fs::remove_dir_all);
}
