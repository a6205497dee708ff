//! Runs every case on every binary in interleaved rounds, so that background noise affects all
//! binaries equally.

use std::io::Write;

use crate::arguments::{BenchPlan, ENVOY_BINARY_NAME};
use crate::cases;
use crate::harness::{Harness, Target};
use crate::results::Results;

/// Runs the plan, writing progress to `progress`. A failed case is recorded and the run continues.
pub fn run(
    plan: &BenchPlan,
    harness: &Harness,
    progress: &mut dyn Write,
) -> Result<Results, String> {
    let mut targets = Vec::new();
    for subject in &plan.subjects {
        let binary = subject.binary.canonicalize();
        let binary = binary.map_err(|e| format!("{}: {e}", subject.binary.display()))?;
        let name = subject.name.clone();
        targets.push(match name.as_str() {
            ENVOY_BINARY_NAME => {
                harness.envoy.replace(Some(binary.clone()));
                Target::Envoy(name, binary)
            }
            _ => Target::Consul(name, binary),
        });
    }
    let first_consul = targets.iter().find(|target| matches!(target, Target::Consul(..)));
    harness.control_plane.replace(first_consul.cloned());
    targets.push(Target::Baseline);
    let mut results = Results::new(plan.subjects.iter().map(|subject| subject.name.clone()));
    let runtime = build_runtime()?;
    for round in 1..=plan.rounds {
        for case in &plan.cases {
            for target in targets.iter().filter(|target| target.supports(*case)) {
                let context = format!("round {round}, {}, {}", case.name(), target.name());
                let line = match runtime.block_on(cases::run(*case, harness, target)) {
                    Ok(measurements) => {
                        let line = format!("{context}: {}", format_measurements(&measurements));
                        results.record(*case, target.name(), measurements);
                        line
                    }
                    Err(error) => {
                        let error = format!("{context}: {error}");
                        results.add_failure(error.clone());
                        error
                    }
                };
                writeln!(progress, "{line}").map_err(|e| format!("cannot write progress: {e}"))?;
            }
            // Rotate the order so that no binary always runs first.
            targets.rotate_left(1);
        }
    }
    Ok(results)
}

/// Builds a single-threaded runtime, so that the remaining CPU cores are available to the server.
pub fn build_runtime() -> Result<tokio::runtime::Runtime, String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(|e| format!("cannot start the runtime: {e}"))
}

fn format_measurements(measurements: &[(&'static str, f64)]) -> String {
    let parts: Vec<String> = measurements.iter().map(|(id, n)| format!("{id} {n:.2}")).collect();
    parts.join(", ")
}
