//! `cargo xtask storm`: the crash-loop test. Repeatedly kills a server with SIGKILL while it
//! handles writes, and checks its first responses after each restart. Runs with a single server or
//! with two peered servers.

use product_tests::binary::{self, Build};
use product_tests::random::Random;
use product_tests::storm::{self, Settings};

use crate::arguments;

const USAGE: &str = "cargo xtask storm [--peered] [--rounds=N] [--seed=N]";
const DEFAULT_ROUNDS: u32 = 200;

#[derive(Debug, PartialEq, Eq)]
struct Options {
    peered: bool,
    rounds: u32,
    seed: Option<u64>,
}

/// Runs the crash-loop test. Fails on data loss or if peers do not converge. A long run also fails
/// for insufficient coverage if it never took a snapshot or never killed a server during a full
/// sync.
pub(crate) fn run(args: &[String]) -> Result<(), String> {
    let options = parse(args)?;
    let seed = options.seed.unwrap_or_else(Random::fresh_seed);
    println!("Building consul …");
    let settings = Settings { binary: binary::path(Build::Plain)?, rounds: options.rounds, seed };
    println!("{} rounds with seed {seed}", options.rounds);
    let mut out = std::io::stdout().lock();
    let report = if options.peered {
        storm::run_peered(&settings, storm::DEFAULT_SERVICE_COUNT, &mut out)?
    } else {
        storm::run(&settings, &mut out)?
    };
    drop(out);
    println!("\n{report}");
    report.verdict()
}

fn parse(args: &[String]) -> Result<Options, String> {
    let mut options = Options { peered: false, rounds: DEFAULT_ROUNDS, seed: None };
    for (name, value) in arguments::parse(args, &["--peered"], USAGE)? {
        let unexpected = || arguments::unexpected_argument_error(name, USAGE);
        match (name, value) {
            ("--peered", None) => options.peered = true,
            ("--rounds", Some(value)) => {
                options.rounds = arguments::parse_positive(value).ok_or_else(unexpected)?;
            }
            ("--seed", Some(value)) => {
                options.seed = Some(value.parse().map_err(|_| unexpected())?);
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
        let parse = |line| parse(&arguments::split_args(line));
        assert_eq!(parse(""), Ok(Options { peered: false, rounds: 200, seed: None }));
        let options = Options { peered: true, rounds: 7, seed: Some(9) };
        assert_eq!(parse("--rounds=7 --peered --seed 9"), Ok(options));
        for line in [
            "--rounds",
            "--rounds=0",
            "--rounds=x",
            "--seed=-1",
            "--loud=1",
            "--loud",
            "--peered=1",
        ] {
            assert!(parse(line).is_err(), "{line}");
        }
    }
}
