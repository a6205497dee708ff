//! Rejects sleeps in tests, which must poll with a deadline or use virtual time.

use super::Finding;
use super::files::SourceFile;
use super::mask::{line_of, mask, test_ranges};

/// The file with the polling helper, which is allowed to sleep between attempts.
const POLL_HELPER_PATH: &str = "tests/src/poll.rs";
/// Harnesses whose Tokio clock is paused by the tests that use them.
const VIRTUAL_TIME_PATHS: [&str; 2] =
    ["crates/shell/raft/src/tests/cluster.rs", "crates/shell/server/src/test_cluster.rs"];

pub(super) fn check(files: &[SourceFile]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for file in files.iter().filter(|f| f.is_rust() && f.path != POLL_HELPER_PATH) {
        let masked = mask(&file.text);
        let virtual_time = VIRTUAL_TIME_PATHS.contains(&&*file.path)
            || masked.contains("start_paused")
            || masked.contains("time::pause(");
        let ranges = if file.is_test() {
            std::iter::once(0..masked.len()).collect()
        } else {
            test_ranges(&masked)
        };
        for range in ranges {
            for (offset, _) in masked[range.clone()].match_indices("sleep(") {
                let at = range.start + offset;
                if is_real_sleep(&masked[..at], virtual_time) {
                    findings.push(Finding::new(
                        format!("{}:{}", file.path, line_of(&masked, at)),
                        "a test sleeps: poll with a deadline, or use virtual time",
                    ));
                }
            }
        }
    }
    findings
}

/// Returns `true` if the sleep call that follows the text `before` waits in real time.
fn is_real_sleep(before: &str, virtual_time: bool) -> bool {
    let is_other_identifier = before.ends_with(|c: char| c.is_alphanumeric() || c == '_');
    !is_other_identifier && (before.ends_with("thread::") || !virtual_time)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count_findings(path: &str, text: &str) -> usize {
        check(&[SourceFile::new(path, text)]).len()
    }

    #[test]
    fn a_sleep_in_a_test_is_found() {
        let sleep = "fn f() { std::thread::sleep(x); }\n";
        assert_eq!(count_findings("crates/a/tests/it/main.rs", sleep), 1);
        assert_eq!(count_findings("crates/a/src/b/tests.rs", sleep), 1);
        assert_eq!(
            count_findings("crates/a/src/b.rs", &format!("#[cfg(test)]\nmod tests {{ {sleep} }}")),
            1
        );
    }

    #[test]
    fn ignores_product_code_comments_and_exempt_file() {
        let sleep = "fn f() { tokio::time::sleep(x).await; }\n";
        assert_eq!(count_findings("crates/a/src/b.rs", sleep), 0);
        assert_eq!(count_findings(POLL_HELPER_PATH, sleep), 0);
        assert_eq!(
            count_findings("crates/a/src/tests.rs", "// do not sleep(x)\nfn f() { oversleep(x) }"),
            0
        );
    }

    #[test]
    fn virtual_time_allows_tokio_sleep_but_not_thread_sleep() {
        let paused = "#[tokio::test(start_paused = true)]\n";
        assert_eq!(
            count_findings(
                "crates/a/src/tests.rs",
                &format!("{paused}fn f() {{ time::sleep(x).await }}")
            ),
            0
        );
        assert_eq!(
            count_findings(
                "crates/a/src/tests.rs",
                &format!("{paused}fn f() {{ thread::sleep(x) }}")
            ),
            1
        );
    }
}
