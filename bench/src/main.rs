//! `bench`: benchmarks `consul` binaries side by side, or profiles one of them.
#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a command-line tool prints to the terminal"
)]

use std::process::ExitCode;

use bench::arguments::{BenchPlan, Invocation};
use bench::harness::Harness;
use bench::instructions::{self, CountPlan};
use bench::{baseline, cases, profile, rounds};
use product_tests::project;

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let outcome = match Invocation::parse(&args) {
        Ok(Invocation::Run(plan)) => run(&plan),
        Ok(Invocation::Profile(plan)) => run_profile(&plan),
        Ok(Invocation::Instructions(args)) => {
            bench_binary().and_then(|bench| instructions::run(&args, &bench, &output_dir()))
        }
        Ok(Invocation::Count(plan)) => count(&plan),
        Ok(Invocation::Serve(http, udp, output_dir)) => baseline::serve(http, udp, &output_dir),
        Ok(Invocation::QuickStart(consul)) => {
            println!("{}", cases::time_quick_start(&consul).as_secs_f64());
            Ok(())
        }
        Ok(Invocation::SlowLink(consul, window)) => {
            cases::measure_slow_link(&consul, window).iter().for_each(|it| println!("{it}"));
            Ok(())
        }
        Err(error) => Err(error),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn run(plan: &BenchPlan) -> Result<(), String> {
    let results = rounds::run(plan, &create_harness(plan)?, &mut std::io::stderr())?;
    println!("{}", results.render_table());
    match results.failures().len() {
        0 => Ok(()),
        failures => Err(format!("{failures} runs failed")),
    }
}

fn run_profile(plan: &BenchPlan) -> Result<(), String> {
    let report = profile::run(plan, &create_harness(plan)?, &output_dir())?;
    println!("{report}");
    Ok(())
}

fn count(plan: &CountPlan) -> Result<(), String> {
    let runtime = rounds::build_runtime()?;
    runtime.block_on(instructions::count(plan, &bench_binary()?, &mut std::io::stdout()))
}

fn bench_binary() -> Result<std::path::PathBuf, String> {
    std::env::current_exe()
        .map_err(|e| format!("cannot determine the path of this executable: {e}"))
}

/// Returns the directory for benchmark data and output. It lies under `target`, so it is on a real
/// disk and ignored by git.
fn output_dir() -> std::path::PathBuf {
    project::path("target/bench")
}

fn create_harness(plan: &BenchPlan) -> Result<Harness, String> {
    Harness::new(&output_dir(), &bench_binary()?, plan.window, plan.size)
}
