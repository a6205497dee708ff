//! Runs docs/start/walkthrough.md, both as written and with the first cluster migrated from Consul.

mod moved_in;
mod with_acls;

use product_tests::binary::{self, Build};
use product_tests::project;
use product_tests::random::Random;
use product_tests::walkthrough::{self, Outcome, Settings, Stop};

fn page() -> String {
    std::fs::read_to_string(project::root().join("docs/start/walkthrough.md"))
        .expect("the walkthrough")
}

fn walk(page: String, build: Build, env: &[(&str, &str)]) -> (Result<Outcome, Stop>, String) {
    let settings = Settings {
        page,
        consul: binary::path(build).unwrap_or_else(|why| panic!("{why}")),
        serve_http: format!("'{}'", env!("CARGO_BIN_EXE_serve-http")),
        seed: Random::fresh_seed(),
        env: env.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect(),
        keep: false,
    };
    let mut said = Vec::new();
    let outcome = walkthrough::run(&settings, &mut said);
    (outcome, format!("seed {}\n{}", settings.seed, String::from_utf8_lossy(&said)))
}

/// Asserts that every command on the page produces the output shown.
fn holds(page: String) {
    let (outcome, said) = walk(page, Build::Plain, &[]);
    let outcome = outcome.unwrap_or_else(|stop| panic!("{said}\nThe walkthrough {stop}"));
    assert!(outcome.commands > 40, "only {} commands were run", outcome.commands);
}

#[test]
fn every_command_matches_the_page() {
    holds(page());
}

/// Verifies that the walkthrough can fail.
#[test]
fn fails_at_export_when_replication_is_blocked() {
    let page = page();
    let (before, after) = page.split_at(page.find("## Export a service").unwrap());
    let page = before.to_owned() + &after.replace("within 60s", "within 10s");
    let (outcome, said) = walk(page, Build::Failpoints, &[("FAILPOINTS", "peering-export=return")]);
    let Err(Stop { section, logs, .. }) = outcome else {
        panic!("{said}\nThe walkthrough unexpectedly succeeded")
    };
    assert!(section.contains("Export"), "{said}\nIt stopped at {section:?}");
    logs.map(std::fs::remove_dir_all);
}
