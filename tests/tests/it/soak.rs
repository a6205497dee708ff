//! Runs a short soak test, and checks that the soak test reports a failure when it should.

use std::time::Duration;

use product_tests::soak::{self, Settings, StopSignal};

use crate::consul_binary;

fn settings(seconds: u64) -> Settings {
    let duration = Duration::from_secs(seconds);
    Settings { binary: consul_binary(), duration, seed: 7, stop: StopSignal::default() }
}

#[test]
#[ignore = "release: harness"]
fn short_churn_leaks_nothing_and_converges() {
    let mut output = Vec::new();
    let report = soak::run(&settings(20), &mut output).unwrap();
    let output = String::from_utf8_lossy(&output);
    assert_eq!(report.verdict(), Ok(()), "{output}\n{report}");
    assert!(report.errors.is_empty(), "{report}");
    let last = report.minutes.last().unwrap();
    let counts = last.counts;
    let totals = [counts.writes, counts.reads, counts.aborted_connections, counts.peerings];
    assert!(totals.iter().all(|count| *count > 0), "{report}");
    for (side, before) in last.sides.iter().zip(report.baseline) {
        assert!(
            side.resident > 0 && side.log_bytes > 0 && side.data_bytes >= side.log_bytes,
            "{report}"
        );
        assert!(side.tasks > before.tasks, "blocking readers should add tasks: {report}");
    }

    // The same report with a simulated leak must fail.
    let mut leak = report.clone();
    let idle = &mut leak.final_state.as_mut().unwrap().idle[1];
    (idle.open_files, idle.tasks) = (leak.baseline[1].open_files + 1, leak.baseline[1].tasks + 2);
    let error = leak.verdict().unwrap_err();
    assert!(error.contains("right: file descriptors") && error.contains("right: tasks"), "{error}");
}

#[test]
#[ignore = "release: harness"]
fn interrupted_run_reports_partial_results_and_fails() {
    let settings = settings(3600);
    settings.stop.set();
    let report = soak::run(&settings, &mut Vec::new()).unwrap();
    assert_eq!((report.minutes.len(), &report.final_state), (1, &None), "{report}");
    assert!(report.verdict().unwrap_err().contains("the run was interrupted"), "{report}");
}
