//! Runs the benchmark cases briefly on a debug build, to check that the benchmarks still work. The
//! measured values are not meaningful. The cluster cases take too long, and are left out.
//!
//! Also compares the instruction counts of a release with the stored ones.

use std::path::Path;
use std::time::Duration;

use bench::arguments::{BenchPlan, NamedBinary};
use bench::case::Case;
use bench::harness::Harness;
use bench::metric::METRICS;
use bench::{instructions, rounds};
use product_tests::binary::{self, Build};

#[test]
#[ignore = "release: instructions"]
fn no_operation_needs_more_instructions_than_its_baseline() {
    let binary = binary::required_path(binary::BINARY_ENV);
    let args = [format!("ours={}", binary.display())];
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join("bench");
    instructions::run(&args, Path::new(env!("CARGO_BIN_EXE_bench")), &dir)
        .unwrap_or_else(|error| panic!("{error}"));
}

#[test]
#[ignore = "release: harness"]
fn every_single_server_case_succeeds_and_reports_all_metrics() {
    let bench_binary = Path::new(env!("CARGO_BIN_EXE_bench"));
    let binary = binary::path(Build::Plain).unwrap_or_else(|error| panic!("{error}"));
    let subjects = vec![NamedBinary { name: "ours".to_owned(), binary }];
    let window = Duration::from_millis(150);
    let cases = Case::ALL.into_iter().filter(|case| !case.needs_cluster()).collect();
    let plan = BenchPlan { subjects, cases, rounds: 1, window, size: 2 };
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join("bench");
    let harness = Harness::new(&dir, bench_binary, window, plan.size)
        .unwrap_or_else(|error| panic!("{error}"));
    let mut output = Vec::new();
    let results =
        rounds::run(&plan, &harness, &mut output).unwrap_or_else(|error| panic!("{error}"));
    let output = String::from_utf8_lossy(&output);
    assert_eq!(results.failures(), [] as [String; 0], "{output}");
    for metric in METRICS.iter().filter(|metric| !metric.case.needs_cluster()) {
        assert_eq!(results.round_count(metric.case, metric.id, "ours"), 1, "{metric:?}\n{output}");
        let limit = usize::from(metric.has_baseline());
        assert_eq!(
            results.round_count(metric.case, metric.id, "limit"),
            limit,
            "{metric:?}\n{output}"
        );
    }
}
