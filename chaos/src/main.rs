//! Fault injection against real processes: `cargo xtask chaos` (`docs/internals/chaos.md`).
//!
//! The program starts itself again in new namespaces (`sandbox`) and gives each `node` a link to a
//! router (`network`). `run` peers two clusters and applies a seeded schedule of `faults` under a
//! `kv` and a `catalog` load. It then checks the KV `history`, the catalogs and `memory`.
#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a command-line tool prints its output"
)]

mod catalog;
mod faults;
mod history;
mod kv;
mod memory;
mod network;
mod node;
mod run;
mod sandbox;
mod testbed;

use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

const USAGE: &str = "usage: chaos MINUTES SEED BINARY";

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    match start(&args) {
        Ok(()) => ExitCode::SUCCESS,
        Err(message) => {
            eprintln!("{message}");
            ExitCode::FAILURE
        }
    }
}

fn start(args: &[String]) -> Result<(), String> {
    let [minutes, seed, binary] = args else { return Err(USAGE.to_owned()) };
    let minutes: u16 = minutes.parse().ok().filter(|minutes| *minutes > 0).ok_or(USAGE)?;
    let seed = seed.parse().map_err(|_| USAGE)?;
    if !sandbox::is_inside() {
        return sandbox::run_inside(args);
    }
    println!("{minutes} minutes with seed {seed}");
    run::run(Duration::from_secs(60 * u64::from(minutes)), seed, Path::new(binary))
}
