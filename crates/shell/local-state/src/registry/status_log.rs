//! Logging of check status transitions.

use std::time::Duration;

use checks::Outcome;
use model::{
    CheckStatus,
    agent::{CheckDefinition, CheckKind, ScopedId},
};
use tokio::time::Instant;

use super::CheckEntry;

/// Maximum number of output characters in a log line.
const MAX_OUTPUT_CHARS: usize = 300;
/// Time for a proxy to start listening, which it can do only once it is registered.
const PROXY_START: Duration = Duration::from_secs(5);

/// Logs a result that `entry` does not have yet, unless it repeats what was logged.
pub(super) fn log_result(
    id: &ScopedId,
    entry: &mut CheckEntry,
    is_proxy: bool,
    outcome: &Outcome,
    now: Instant,
) {
    let is_same = entry.row.status == outcome.status;
    // Checks start as critical, so a first critical result leaves the status unchanged.
    let is_first_failure =
        is_same && outcome.status == CheckStatus::Critical && entry.critical_since.is_none();
    let is_overdue = entry.is_starting
        && entry.critical_since.is_some_and(|since| now.duration_since(since) >= PROXY_START);
    // Postpone the warning for a new proxy, which may not listen yet. No failure is lost: a TCP
    // check runs again, and the check that an alias follows logs its own warning.
    let kind = entry.definition.as_deref().and_then(CheckDefinition::kind);
    if is_first_failure && is_proxy && matches!(kind, Some(CheckKind::Tcp | CheckKind::Alias)) {
        entry.is_starting = true;
        let output = to_single_line(&outcome.output);
        tracing::info!(check = %id, output = output, "Check of a new proxy does not pass yet");
    } else if !is_same || is_first_failure || is_overdue {
        entry.is_starting = false;
        log_status_change(id, outcome);
    }
}

fn log_status_change(id: &ScopedId, outcome: &Outcome) {
    let output = to_single_line(&outcome.output);
    match outcome.status {
        CheckStatus::Critical => {
            failures::notice!(warn, check = %id, output = output, "Check is now critical");
        }
        CheckStatus::Warning => {
            failures::notice!(warn, check = %id, output = output, "Check is now warning")
        }
        _ => tracing::info!(check = %id, "Check is now passing"),
    }
}

/// Collapses whitespace and truncates the text for logging.
fn to_single_line(text: &str) -> String {
    let joined = text.split_whitespace().collect::<Vec<_>>().join(" ");
    match joined.char_indices().nth(MAX_OUTPUT_CHARS) {
        Some((end, _)) => format!("{}...", &joined[..end]),
        None => joined,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn collapses_and_truncates_output() {
        assert_eq!(
            to_single_line("HTTP GET x: 500\n\n  Output: oh\r\n"),
            "HTTP GET x: 500 Output: oh"
        );
        let long = to_single_line(&"\u{e9}".repeat(MAX_OUTPUT_CHARS + 1));
        assert_eq!(long, "\u{e9}".repeat(MAX_OUTPUT_CHARS) + "...");
        assert_eq!(to_single_line(&"x".repeat(MAX_OUTPUT_CHARS)), "x".repeat(MAX_OUTPUT_CHARS));
    }
}
