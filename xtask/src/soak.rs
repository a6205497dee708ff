//! `cargo xtask soak`: runs two peered clusters under churn and checks for resource growth and
//! leaks. Ctrl-C stops the run and prints a partial report.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use product_tests::binary::{self, Build};
use product_tests::random::Random;
use product_tests::soak::{self, Settings, StopSignal};
use signal_hook::consts::SIGINT;

use crate::arguments;

const USAGE: &str = "cargo xtask soak [--minutes=N] [--seed=N] [--binary=PATH | --debug]";
const DEFAULT_MINUTES: u64 = 60;

/// The binary to test.
#[derive(Debug, PartialEq, Eq)]
enum Binary {
    Optimized,
    Debug,
    Path(PathBuf),
}

#[derive(Debug, PartialEq, Eq)]
struct Options {
    minutes: u64,
    seed: Option<u64>,
    binary: Binary,
}

/// Runs the soak test. Fails on resource growth, leaks, divergence or data loss.
pub(crate) fn run(args: &[String]) -> Result<(), String> {
    let options = parse(args)?;
    let seed = options.seed.unwrap_or_else(Random::fresh_seed);
    let binary = match options.binary {
        Binary::Path(path) => {
            path.canonicalize().map_err(|e| format!("{}: {e}", path.display()))?
        }
        Binary::Debug => {
            println!("Building consul …");
            binary::path(Build::Plain)?
        }
        Binary::Optimized => {
            println!("Building consul for release …");
            binary::build_optimized()?
        }
    };
    let duration = Duration::from_secs(60 * options.minutes);
    println!("{} minutes with seed {seed}", options.minutes);
    let settings = Settings { binary, duration, seed, stop: install_interrupt_handler()? };
    let report = soak::run(&settings, &mut std::io::stdout().lock())?;
    println!("\n{report}");
    report.verdict()
}

/// Installs a Ctrl-C handler. The first signal stops the run so that its report is printed; the
/// second exits immediately.
fn install_interrupt_handler() -> Result<StopSignal, String> {
    let failed = |e| format!("cannot install the Ctrl-C handler: {e}");
    let interrupted = Arc::new(AtomicBool::new(false));
    // Register the shutdown handler before the handler that sets the flag. Otherwise the first
    // signal would find the flag already set and exit immediately.
    signal_hook::flag::register_conditional_shutdown(SIGINT, 130, Arc::clone(&interrupted))
        .map_err(failed)?;
    signal_hook::flag::register(SIGINT, Arc::clone(&interrupted)).map_err(failed)?;
    Ok(StopSignal::with_flag(interrupted))
}

fn parse(args: &[String]) -> Result<Options, String> {
    let mut options = Options { minutes: DEFAULT_MINUTES, seed: None, binary: Binary::Optimized };
    for (name, value) in arguments::parse(args, &["--debug"], USAGE)? {
        let unexpected = || arguments::unexpected_argument_error(name, USAGE);
        match (name, value) {
            ("--debug", None) => options.binary = Binary::Debug,
            ("--minutes", Some(value)) => {
                options.minutes = arguments::parse_positive(value).ok_or_else(unexpected)?;
            }
            ("--seed", Some(value)) => {
                options.seed = Some(value.parse().map_err(|_| unexpected())?);
            }
            ("--binary", Some(value)) => options.binary = Binary::Path(PathBuf::from(value)),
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
        let default = Options { minutes: 60, seed: None, binary: Binary::Optimized };
        assert_eq!(parse(""), Ok(default));
        let custom = Options { minutes: 5, seed: Some(9), binary: Binary::Path("a/b".into()) };
        assert_eq!(parse("--minutes=5 --seed 9 --binary=a/b"), Ok(custom));
        assert_eq!(parse("--debug").map(|options| options.binary), Ok(Binary::Debug));
        for line in ["--minutes", "--minutes=0", "--seed=x", "--binary", "--loud=1", "--loud"] {
            assert!(parse(line).is_err(), "{line}");
        }
    }
}
