//! `cargo xtask chaos`: runs the `chaos` package. It is a separate package so that the other
//! commands do not have to compile the linearizability checker and its dependencies.

use std::path::PathBuf;

use product_tests::binary;
use product_tests::random::Random;

use crate::{arguments, step};

const USAGE: &str = "cargo xtask chaos [--minutes=N] [--seed=N] [--binary=PATH]";
const DEFAULT_MINUTES: u16 = 30;

#[derive(Debug, PartialEq, Eq)]
struct Options {
    minutes: u16,
    seed: Option<u64>,
    binary: Option<PathBuf>,
}

pub(crate) fn run(args: &[String]) -> Result<(), String> {
    let options = parse(args)?;
    let seed = options.seed.unwrap_or_else(Random::fresh_seed);
    let binary = match options.binary {
        Some(path) => path.canonicalize().map_err(|e| format!("{}: {e}", path.display()))?,
        None => {
            println!("Building consul for release …");
            binary::build_optimized()?
        }
    };
    let status = step::cargo_command(&["run", "--package", "chaos", "--"])
        .args([options.minutes.to_string(), seed.to_string()])
        .arg(binary)
        .status()
        .map_err(|e| format!("cannot start cargo: {e}"))?;
    if status.success() { Ok(()) } else { Err(format!("chaos failed with seed {seed}")) }
}

fn parse(args: &[String]) -> Result<Options, String> {
    let mut options = Options { minutes: DEFAULT_MINUTES, seed: None, binary: None };
    for (name, value) in arguments::parse(args, &[], USAGE)? {
        let unexpected = || arguments::unexpected_argument_error(name, USAGE);
        match (name, value) {
            ("--minutes", Some(value)) => {
                options.minutes = arguments::parse_positive(value).ok_or_else(unexpected)?;
            }
            ("--seed", Some(value)) => {
                options.seed = Some(value.parse().map_err(|_| unexpected())?);
            }
            ("--binary", Some(value)) => options.binary = Some(PathBuf::from(value)),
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
        assert_eq!(parse(""), Ok(Options { minutes: 30, seed: None, binary: None }));
        let custom = Options { minutes: 5, seed: Some(9), binary: Some("a/b".into()) };
        assert_eq!(parse("--minutes=5 --seed 9 --binary=a/b"), Ok(custom));
        for line in ["--minutes", "--minutes=0", "--seed=x", "--binary", "--loud=1"] {
            assert!(parse(line).is_err(), "{line}");
        }
    }
}
