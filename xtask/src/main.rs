//! `cargo xtask <verb>`: the project's own commands. It needs Rust, a C compiler, git and, for the
//! demo, curl; `browser` says what it needs.
#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a command line tool talks to its user"
)]

mod arguments;
mod bench;
mod browser;
mod clients;
mod demo;
mod docs;
mod gate;
mod manual;
mod package;
mod soak;
mod step;
mod storm;
mod tidy;

use std::process::ExitCode;

const USAGE: &str = "\
Usage: cargo xtask <verb>

  demo [--keep] [--seed N] [--fail-at=export]
               start two clusters and walk through docs/start/walkthrough.md
  test [--quick]
               what CI runs: fmt --check, tidy, linters, clippy, all tests, the web UI in a browser,
               published clients; --quick leaves out the linters, the slow suites, and
               test binaries that passed before and have not changed
  lint         linters for JavaScript, Python, Go and shell, a part of test
  browser      the web UI of two clusters in a real browser, a part of test
  clients      published clients in Go, Python and JavaScript, Prometheus and HAProxy, a part of test
  screenshot [FOLDER]
               make the picture of the README, or pictures of all pages in FOLDER
  storm [--peered] [--rounds=200] [--seed=N]
               kill -9 a writing server again and again: nothing acknowledged may be lost; with --peered two
               servers, in the middle of a full sync: in the end each holds what the other exports
  soak [--minutes=60] [--seed=N] [--binary=PATH | --debug]
               two peered clusters under churn: nothing may grow or be left over
  bench NAME=PATH [NAME=PATH …] [--cases=kv,dns] [--rounds=5] [--seconds=3]
               measure consul binaries side by side and print a table (docs/reference/benchmarks.md)
  profile CASE NAME=PATH [--seconds=3]
               where a server spends its CPU time under a case of bench
  package [--binary=PATH]
               a .deb and a .tar.gz below target/package/ (docs/start/install.md)
  verify       everything that only looks: fmt --check, tidy, clippy, docs
  fix          what can be mended by a tool: fmt, clippy --fix
  tidy         the project's own rules about its files
  docs         regenerate the reference pages that are derived from the code
  manual [FILE]
               the manual page consul(1), made of the commands' own help
  serve-http PORT
               a small HTTP service: GET /fail makes it answer 503, GET /ok 200 again";

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let rest = args.get(1..).unwrap_or_default();
    let outcome = match args.first().map(String::as_str) {
        Some("demo") => demo::run(rest),
        Some("test") => gate::test(rest),
        Some("lint") => no_arguments(rest).and_then(|()| gate::lint()),
        Some("browser") => no_arguments(rest).and_then(|()| browser::run()),
        Some("clients") => no_arguments(rest).and_then(|()| clients::run()),
        Some("screenshot") => browser::screenshot(rest),
        Some("storm") => storm::run(rest),
        Some("soak") => soak::run(rest),
        Some("bench") => bench::run(rest),
        Some("profile") => bench::profile(rest),
        Some("package") => package::run(rest),
        Some("verify") => no_arguments(rest).and_then(|()| gate::verify()),
        Some("fix") => no_arguments(rest).and_then(|()| gate::fix()),
        Some("tidy") => no_arguments(rest).and_then(|()| tidy::run()),
        Some("docs") => no_arguments(rest).and_then(|()| docs::run()),
        Some("manual") => manual::run(rest),
        Some("serve-http") => serve_http(rest),
        Some("help" | "-h" | "--help") => {
            println!("{USAGE}");
            Ok(())
        }
        Some(other) => Err(format!("unknown verb \"{other}\"\n\n{USAGE}")),
        None => Err(USAGE.to_owned()),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(message) => {
            eprintln!("{message}");
            ExitCode::FAILURE
        }
    }
}

fn no_arguments(rest: &[String]) -> Result<(), String> {
    match rest.first() {
        Some(extra) => Err(format!("unexpected argument \"{extra}\"\n\n{USAGE}")),
        None => Ok(()),
    }
}

fn serve_http(rest: &[String]) -> Result<(), String> {
    let [port] = rest else { return Err("usage: cargo xtask serve-http PORT".to_owned()) };
    let port = port.parse().map_err(|_| format!("\"{port}\" is not a port number"))?;
    product_tests::serve_http::run(port).map_err(|e| format!("port {port}: {e}"))
}
