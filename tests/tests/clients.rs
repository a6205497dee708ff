//! Clients that are not written in Rust: a browser with the web UI, and Consul's published clients.

use product_tests::binary::{self, Build};
use product_tests::{browser, clients};

fn run_in_browser(script: &str) {
    let browser = browser::prepare().unwrap_or_else(|missing| project::skip(&missing));
    browser.run(script, &[], &binary::path(Build::Plain).unwrap()).unwrap();
}

#[test]
fn peering_tutorials_work_in_a_browser() {
    run_in_browser("tutorials.js");
}

#[test]
fn team_peers_from_its_partition_in_a_browser() {
    run_in_browser("team.js");
}

#[test]
fn web_ui_works_in_a_browser() {
    run_in_browser("test.js");
}

#[test]
fn published_clients_work_unchanged() {
    // Unlike `prepare`, this tells a compile error from a missing program.
    clients::dataplane();
    let clients = clients::prepare().unwrap_or_else(|missing| project::skip(&missing));
    clients.run(&binary::path(Build::Plain).unwrap()).unwrap();
}
