//! Logging of check status transitions.

use checks::Outcome;
use model::{CheckStatus, agent::ScopedId};

/// Maximum number of output characters in a log line.
const MAX_OUTPUT_CHARS: usize = 300;

/// Logs the new status of check `id`.
pub(super) fn log_status_change(id: &ScopedId, outcome: &Outcome) {
    let output = to_single_line(&outcome.output);
    match outcome.status {
        CheckStatus::Critical => {
            tracing::warn!(check = %id, output = output, "Check is now critical");
        }
        CheckStatus::Warning => {
            tracing::warn!(check = %id, output = output, "Check is now warning")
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
