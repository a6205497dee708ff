//! `cargo xtask chaos` and `soak`: the long run of the `chaos` package, with and without faults. It
//! is a separate package so that the other commands do not have to compile the linearizability
//! checker and its dependencies.

use std::path::PathBuf;
use std::process::Command;

use product_tests::binary::{self, Build};
use product_tests::mesh::envoy;
use product_tests::namespace;
use product_tests::random::Random;
use product_tests::scratch::Scratch;

use crate::{arguments, gate, step};

const NO_FAULTS: &str = "none";

/// The differences between the two commands.
#[derive(Debug)]
pub(crate) struct Variant {
    usage: &'static str,
    minutes: u32,
    faults: &'static str,
}

pub(crate) const CHAOS: Variant = Variant {
    usage: "cargo xtask chaos [--minutes=N] [--seed=N] [--faults=KIND,…] [--binary=PATH] [--debug]",
    minutes: 90,
    faults: "all",
};

pub(crate) const SOAK: Variant = Variant {
    usage: "cargo xtask soak [--minutes=N] [--seed=N] [--binary=PATH] [--debug]",
    minutes: 60,
    faults: NO_FAULTS,
};

#[derive(Debug, PartialEq, Eq)]
struct Options<'a> {
    minutes: u32,
    faults: &'a str,
    seed: Option<u64>,
    binary: Option<PathBuf>,
    /// `true` to build an unoptimized binary, or if `binary` is one.
    is_debug: bool,
}

pub(crate) fn run(variant: &Variant, args: &[String]) -> Result<(), String> {
    let options = parse(variant, args)?;
    let seed = options.seed.unwrap_or_else(Random::fresh_seed);
    step::execute(&mut chaos_command(options.faults))?;
    // This installs iptables if it can. The run itself names whatever it still lacks, and unlike
    // the transparent proxy tests it does not need root.
    drop(namespace::prepare());
    let envoy = envoy::prepare()?;
    let file = match &options.binary {
        Some(path) => path.canonicalize().map_err(|e| format!("{}: {e}", path.display()))?,
        None if options.is_debug => step::run_timed("build", || binary::path(Build::Plain))?,
        None => step::run_timed("optimized build", binary::build_optimized)?,
    };
    // Restarts must run the same binary even if the original is rebuilt during the run.
    let scratch =
        Scratch::new("candidate").map_err(|e| format!("cannot create a directory: {e}"))?;
    let consul = gate::stage(&file, file.extension().is_some_and(|it| it == "deb"), scratch.dir())?;
    let last_release = step::run_timed("last release", gate::last_release)?;
    let status = chaos_command(options.faults)
        .args([options.minutes.to_string(), seed.to_string()])
        .args([consul, last_release, envoy])
        .arg(if options.is_debug { "unoptimized" } else { "optimized" })
        .status()
        .map_err(|e| format!("cannot start cargo: {e}"))?;
    if status.success() { Ok(()) } else { Err(format!("the run failed with seed {seed}")) }
}

/// Returns the command that, without further arguments, only validates `faults`.
fn chaos_command(faults: &str) -> Command {
    step::cargo_command(&["run", "--package", "chaos", "--", faults])
}

fn parse<'a>(variant: &Variant, args: &'a [String]) -> Result<Options<'a>, String> {
    let Variant { usage, minutes, faults } = *variant;
    let mut options = Options { minutes, faults, seed: None, binary: None, is_debug: false };
    for (name, value) in arguments::parse(args, &["--debug"], usage)? {
        let unexpected = || arguments::unexpected_argument_error(name, usage);
        match (name, value) {
            ("--debug", None) => options.is_debug = true,
            ("--minutes", Some(value)) => {
                options.minutes = arguments::parse_positive(value).ok_or_else(unexpected)?;
            }
            ("--seed", Some(value)) => {
                options.seed = Some(value.parse().map_err(|_| unexpected())?);
            }
            ("--binary", Some(value)) => options.binary = Some(PathBuf::from(value)),
            ("--faults", Some(value)) if faults != NO_FAULTS => options.faults = value,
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
        let default = |minutes, faults| Options {
            minutes,
            faults,
            seed: None,
            binary: None,
            is_debug: false,
        };
        assert_eq!(parse(&CHAOS, &[]), Ok(default(90, "all")));
        assert_eq!(parse(&SOAK, &[]), Ok(default(60, "none")));
        let args = arguments::split_args("--minutes=5 --seed 9 --binary=a/b --debug --faults=a,b");
        let binary = Some("a/b".into());
        let custom = Options { seed: Some(9), binary, is_debug: true, ..default(5, "a,b") };
        assert_eq!(parse(&CHAOS, &args), Ok(custom));
        assert!(parse(&SOAK, &args).is_err());
        assert!(parse(&SOAK, &args[..5]).is_ok());
        for line in ["--minutes", "--minutes=0", "--seed=x", "--binary", "--loud=1", "--debug=1"] {
            assert!(parse(&CHAOS, &arguments::split_args(line)).is_err(), "{line}");
        }
    }
}
