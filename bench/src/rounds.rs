//! Runs every case on every binary in interleaved rounds, so that background noise affects all
//! equally.

use std::io::Write;

use crate::arguments::{ENVOY, Plan};
use crate::bed::{Bed, Maker};
use crate::cases;
use crate::results::Results;

/// Runs the plan, writing progress to `say`. A failed case is recorded and the run continues.
pub fn run(plan: &Plan, bed: &Bed, say: &mut dyn Write) -> Result<Results, String> {
    let mut makers = Vec::new();
    for subject in &plan.subjects {
        let binary = subject.binary.canonicalize();
        let binary = binary.map_err(|e| format!("{}: {e}", subject.binary.display()))?;
        let name = subject.name.clone();
        makers.push(match name.as_str() {
            ENVOY => Maker::Envoy(name, binary),
            _ => Maker::Consul(name, binary),
        });
    }
    makers.push(Maker::Limit);
    let mut results = Results::new(plan.subjects.iter().map(|subject| subject.name.clone()));
    let runtime = runtime()?;
    for round in 1..=plan.rounds {
        for case in &plan.cases {
            for maker in makers.iter().filter(|maker| maker.runs(*case)) {
                let place = format!("round {round}, {}, {}", case.name(), maker.name());
                let line = match runtime.block_on(cases::run(*case, bed, maker)) {
                    Ok(numbers) => {
                        let line = format!("{place}: {}", listed(&numbers));
                        results.add(*case, maker.name(), numbers);
                        line
                    }
                    Err(why) => {
                        let why = format!("{place}: {why}");
                        results.add_failure(why.clone());
                        why
                    }
                };
                writeln!(say, "{line}").map_err(|e| format!("cannot print: {e}"))?;
            }
            // Rotate the order so that no binary always runs first.
            makers.rotate_left(1);
        }
    }
    Ok(results)
}

/// Builds a single-threaded runtime, leaving the other core to the server.
pub(crate) fn runtime() -> Result<tokio::runtime::Runtime, String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(|e| format!("cannot start the runtime: {e}"))
}

fn listed(numbers: &[(&'static str, f64)]) -> String {
    let parts: Vec<String> = numbers.iter().map(|(id, n)| format!("{id} {n:.2}")).collect();
    parts.join(", ")
}
