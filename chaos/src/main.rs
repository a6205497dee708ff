//! The long run with real processes: `cargo xtask chaos` and `soak` (`docs/internals/chaos.md`).
//!
//! The program starts itself again in new namespaces (`sandbox`), where the `testbed` gives each
//! `node` a host behind a `firewall`. `run` has the steps:
//!
//! 1. `setup` creates two clusters with the last release, and `mesh` connects each `service`.
//! 2. The `load` begins: `kv`, `calls`, `churn`, `peerings` and `bad_clients`.
//! 3. `upgrade` replaces every process, and an outbound-only site is added.
//! 4. Each round applies the `faults` that the `schedule` chooses, including those of `clock`,
//!    `damage` and `paths`, and then checks `health`, `replicas`, each `catalog` and `doctor`.
//! 5. The final checks cover the KV `history`, the calls that arrived and resource `usage`.
#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a command-line tool prints its output"
)]

mod bad_clients;
mod calls;
mod catalog;
mod churn;
mod clock;
mod damage;
mod doctor;
mod faults;
mod firewall;
mod health;
mod history;
mod kv;
mod load;
mod mesh;
mod node;
mod paths;
mod peerings;
mod progress;
mod replicas;
mod run;
mod sandbox;
mod schedule;
mod service;
mod settings;
mod setup;
mod storage;
mod testbed;
mod upgrade;
mod usage;

use std::process::ExitCode;

use schedule::Kind;
use settings::Settings;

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
    // `xtask` has the list of faults validated before it spends minutes on builds.
    if let [faults] = args {
        return Kind::parse_list(faults).map(drop);
    }
    let settings = Settings::parse(args)?;
    if sandbox::is_inside() { run::run(settings) } else { sandbox::run_inside(args) }
}
