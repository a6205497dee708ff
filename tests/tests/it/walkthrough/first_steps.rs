//! The README's first steps: `cargo xtask demo --keep`, and two clusters on one machine.

use std::net::TcpStream;

use product_tests::binary::Build;
use product_tests::walkthrough::{PAGES_WITH_TRAFFIC, Settings};
use product_tests::{log, namespace, poll};

use super::{read, run, settings};

/// Converts the README's section to a walkthrough that waits only where the text says to.
fn readme_as_walkthrough() -> String {
    let readme = read("README.md").replace("\\\n", "");
    let section = readme.split("\n## ").find(|it| it.starts_with("Peer two clusters")).unwrap();
    let step = |line: &str| format!("**Terminal 1**\n```sh\n{line}\n```\n");
    let wait_for = |text: &str| format!("<!-- expect within 60s\ncontains {text}\n-->\n");
    let mut page = String::new();
    for (index, rest) in section.split("```sh\n").skip(1).enumerate() {
        for line in rest.lines().take_while(|it| *it != "```").filter(|it| !it.starts_with('#')) {
            page += &step(line);
        }
        if index == 0 {
            for host in ["127.0.0.1", "127.0.0.2"] {
                page += &step(&format!("curl http://{host}:8500/v1/connect/ca/roots"));
                page += &wait_for("CERTIFICATE");
            }
        }
    }
    page + &wait_for("Directory listing")
}

#[test]
fn readme_peers_two_clusters_on_one_machine() {
    // Any build must happen outside the namespace, which frees the default ports for the README.
    let settings = settings(readme_as_walkthrough(), Build::Plain, &[]);
    namespace::isolate_unprivileged(|| {
        let (outcome, output) = run(&settings);
        outcome.unwrap_or_else(|failure| panic!("{output}\n{failure}"));
    });
}

#[test]
fn kept_demo_keeps_calling_and_cleans_up() {
    let page = PAGES_WITH_TRAFFIC.map(read).concat();
    let (outcome, output) =
        run(&Settings { keep_running: true, ..settings(page, Build::Plain, &[]) });
    let running = outcome.unwrap_or_else(|failure| panic!("{output}\n{failure}")).running.unwrap();
    let dir = running.dir().to_owned();
    for name in ["calls.log", "web-calls.log", "cart-calls.log"] {
        let calls = || log::read(&dir.join(name));
        let successes = || calls().matches("ok from port").count();
        let goal = successes() + 2;
        poll::until(poll::WAIT_TIMEOUT, || (successes() >= goal).then_some(()).ok_or_else(calls))
            .unwrap_or_else(|calls| panic!("{name}: {calls}"));
    }
    let addresses: Vec<&str> = output
        .lines()
        .filter_map(|line| line.split_once("web UI at http://")?.1.strip_suffix("/ui/"))
        .collect();
    assert_eq!(addresses.len(), 2, "{output}");
    for address in &addresses {
        namespace::shell(&format!("curl --noproxy '*' --fail --location http://{address}/ui/"));
    }
    drop(running);
    assert!(!dir.exists());
    assert!(addresses.iter().all(|address| TcpStream::connect(address).is_err()));
}
