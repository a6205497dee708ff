//! Clients that are not written in Rust: a browser with the web UI, and Consul's published clients.

use product_tests::binary::{self, Build};
use product_tests::{browser, clients, notice};

#[test]
fn web_ui_works_in_a_browser() {
    match browser::prepare() {
        Ok(browser) => browser.run("test.js", &[], &binary::path(Build::Plain).unwrap()).unwrap(),
        Err(missing) => notice::skip(&missing),
    }
}

#[test]
fn published_clients_work_unchanged() {
    match clients::prepare() {
        Ok(clients) => clients.run(&binary::path(Build::Plain).unwrap()).unwrap(),
        Err(missing) => notice::skip(&missing),
    }
}
