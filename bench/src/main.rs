//! `bench`: benchmarks `consul` binaries side by side, or profiles one of them.
#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a command-line tool prints to the terminal"
)]

use std::process::ExitCode;

use bench::arguments::{Plan, Request};
use bench::bed::Bed;
use bench::{limit, profile, rounds};
use product_tests::project::root;

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let outcome = match Request::parse(&words) {
        Ok(Request::Run(plan)) => run(&plan),
        Ok(Request::Profile(plan)) => show(&plan),
        Ok(Request::Serve(http, udp, folder)) => limit::serve(http, udp, &folder),
        Err(why) => Err(why),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("{why}");
            ExitCode::FAILURE
        }
    }
}

fn run(plan: &Plan) -> Result<(), String> {
    let results = rounds::run(plan, &bed(plan)?, &mut std::io::stderr())?;
    println!("{}", results.table());
    match results.failures().len() {
        0 => Ok(()),
        failures => Err(format!("{failures} runs failed")),
    }
}

fn show(plan: &Plan) -> Result<(), String> {
    let report = profile::run(plan, &bed(plan)?, &folder())?;
    println!("{report}");
    Ok(())
}

/// Returns a directory under `target`, which is on a real disk and ignored by git.
fn folder() -> std::path::PathBuf {
    root().join("target/bench")
}

fn bed(plan: &Plan) -> Result<Bed, String> {
    let own = std::env::current_exe().map_err(|e| format!("cannot find this program: {e}"))?;
    Bed::new(&folder(), &own, plan.window, plan.size)
}
