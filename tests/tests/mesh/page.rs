//! Runs the commands of a page of the manual, with Envoy in the `PATH` if they use it.

use product_tests::binary::{self, Build};
use product_tests::mesh::envoy;
use product_tests::project;
use product_tests::random::Random;
use product_tests::walkthrough::{self, Settings};

/// Reads a page by its path in the repository.
pub(crate) fn read(path: &str) -> String {
    std::fs::read_to_string(project::path(path)).unwrap()
}

/// Asserts that every command produces the output shown, and returns the number of commands.
pub(crate) fn run(page: String) -> usize {
    let runs_envoy = |line: &str| line.contains("consul connect envoy") && !line.contains('`');
    let envoy = page.lines().any(runs_envoy).then(envoy::binary);
    let settings = Settings {
        page,
        consul: binary::path(Build::Plain).unwrap(),
        serve_http: format!("'{}'", env!("CARGO_BIN_EXE_serve-http")),
        envoy,
        seed: Random::fresh_seed(),
        env: Vec::new(),
        keep_running: false,
    };
    let mut output = Vec::new();
    match walkthrough::run(&settings, &mut output) {
        Ok(outcome) => outcome.commands,
        Err(failure) => panic!("{}\nThe page {failure}", String::from_utf8_lossy(&output)),
    }
}
