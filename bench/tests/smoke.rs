//! Runs every case briefly on a debug build to keep the benchmarks working. The measurements are
//! meaningless here.

use std::path::Path;
use std::time::Duration;

use bench::arguments::{Plan, Subject};
use bench::bed::Bed;
use bench::case::Case;
use bench::metric::METRICS;
use bench::rounds;
use product_tests::binary::{self, Build};

#[test]
fn every_case_succeeds_and_reports_all_metrics() {
    let own = Path::new(env!("CARGO_BIN_EXE_bench"));
    let binary = binary::path(Build::Plain).unwrap_or_else(|why| panic!("{why}"));
    let subjects = vec![Subject { name: "ours".to_owned(), binary }];
    let window = Duration::from_millis(150);
    let plan = Plan { subjects, cases: Case::ALL.to_vec(), rounds: 1, window, size: 2 };
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("bench");
    let bed = Bed::new(&folder, own, window, plan.size).unwrap_or_else(|why| panic!("{why}"));
    let mut said = Vec::new();
    let results = rounds::run(&plan, &bed, &mut said).unwrap_or_else(|why| panic!("{why}"));
    let said = String::from_utf8_lossy(&said);
    assert_eq!(results.failures(), [] as [String; 0], "{said}");
    for metric in METRICS {
        assert_eq!(results.count(metric.case, metric.id, "ours"), 1, "{metric:?}\n{said}");
        let limit = usize::from(metric.has_limit());
        assert_eq!(results.count(metric.case, metric.id, "limit"), limit, "{metric:?}\n{said}");
    }
}
