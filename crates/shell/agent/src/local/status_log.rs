//! Logging of check status transitions.

use model::{CheckStatus, agent::RowId};

use crate::checks::Outcome;

/// Maximum number of output characters in a log line.
const LONGEST: usize = 300;

/// Logs the new status of check `id`.
pub(super) fn report(id: &RowId, outcome: &Outcome) {
    let why = on_one_line(&outcome.output);
    match outcome.status {
        CheckStatus::Critical => {
            tracing::warn!(check = %id, output = why, "Check is now critical");
        }
        CheckStatus::Warning => tracing::warn!(check = %id, output = why, "Check is now warning"),
        _ => tracing::info!(check = %id, "Check is now passing"),
    }
}

/// Collapses whitespace and truncates the text for logging.
fn on_one_line(text: &str) -> String {
    let joined = text.split_whitespace().collect::<Vec<_>>().join(" ");
    match joined.char_indices().nth(LONGEST) {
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
            on_one_line("HTTP GET x: 500\n\n  Output: oh\r\n"),
            "HTTP GET x: 500 Output: oh"
        );
        let long = on_one_line(&"\u{e9}".repeat(LONGEST + 1));
        assert_eq!(long, "\u{e9}".repeat(LONGEST) + "...");
        assert_eq!(on_one_line(&"x".repeat(LONGEST)), "x".repeat(LONGEST));
    }
}
