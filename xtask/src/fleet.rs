//! `cargo xtask fleet`: migrates a Consul fleet under load, and rolls it back.

use std::process::Command;

use product_tests::binary::{self, BINARY_ENV, Build};
use product_tests::mesh::envoy;
use product_tests::scratch::Scratch;
use product_tests::{log, poll};

use crate::{arguments, step};

const USAGE: &str =
    "CONSUL_ORACLE=PATH cargo xtask fleet [--servers=1|3|5] [--rounds=N] [--preload]";

#[derive(Debug, PartialEq, Eq)]
struct Options<'a> {
    servers: &'a str,
    rounds: u32,
    preload: bool,
}

pub(crate) fn run(args: &[String]) -> Result<(), String> {
    let options = parse(args)?;
    let oracle = binary::path_from_env("CONSUL_ORACLE")
        .ok_or("set CONSUL_ORACLE to a binary of Consul 1.14 to 1.22")??;
    // The preload measures the write pauses, which needs an optimized build.
    let consul = binary::path_from_env(BINARY_ENV).unwrap_or_else(|| {
        if options.preload { binary::build_optimized() } else { binary::path(Build::Plain) }
    })?;
    let mut test = step::cargo_command(&["test", "--workspace", "--test", "migration", "--"]);
    test.args(["--ignored", "--test-threads=1", "fleet::"]);
    test.env("CONSUL_ORACLE", oracle).env(BINARY_ENV, consul);
    // The test has no network from which to install Envoy.
    test.env(envoy::BINARY_ENV, envoy::prepare()?);
    test.env("FLEET_SERVERS", options.servers);
    test.envs(options.preload.then_some(("FLEET_PRELOAD", "1")));
    for (round, dialer) in (1..=options.rounds).zip(["west", "east"].into_iter().cycle()) {
        test.env("FLEET_INSTALL_SECONDS", if round % 3 == 0 { "8" } else { "0" });
        let title = format!("round {round} of {}, {dialer} dials", options.rounds);
        step::run_timed(&title, || run_round(test.env("FLEET_DIALER", dialer)))?;
    }
    Ok(())
}

/// Runs the test and prints its report as it grows, because its namespace hides its output.
fn run_round(test: &mut Command) -> Result<(), String> {
    let scratch = Scratch::new("fleet-report").map_err(|error| error.to_string())?;
    let report = scratch.path("report");
    let child = test.env("FLEET_REPORT", &report).spawn();
    let mut child = child.map_err(|error| format!("cannot start cargo: {error}"))?;
    let mut printed = 0;
    poll::repeat_while(|| {
        let is_running = matches!(child.try_wait(), Ok(None));
        let text = log::read(&report);
        print!("{}", text.get(printed..).unwrap_or_default());
        printed = text.len();
        is_running
    });
    // Cargo also succeeds if no test has the name.
    let has_passed = child.wait().is_ok_and(|status| status.success()) && printed > 0;
    if has_passed { Ok(()) } else { Err("the fleet test failed".to_owned()) }
}

fn parse(args: &[String]) -> Result<Options<'_>, String> {
    let mut options = Options { servers: "3", rounds: 1, preload: false };
    for (name, value) in arguments::parse(args, &["--preload"], USAGE)? {
        let unexpected = || arguments::unexpected_argument_error(name, USAGE);
        match (name, value) {
            ("--preload", None) => options.preload = true,
            ("--servers", Some(count @ ("1" | "3" | "5"))) => options.servers = count,
            ("--rounds", Some(value)) => {
                options.rounds = arguments::parse_positive(value).ok_or_else(unexpected)?;
            }
            _ => return Err(unexpected()),
        }
    }
    Ok(options)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_arguments_and_rejects_unknown_ones() {
        let args = arguments::split_args("--servers 5 --preload --rounds=2");
        assert_eq!(parse(&args), Ok(Options { servers: "5", rounds: 2, preload: true }));
        for line in ["--servers=2", "--rounds=0", "--preload=1"] {
            assert!(parse(&arguments::split_args(line)).is_err(), "{line}");
        }
    }
}
