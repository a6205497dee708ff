//! Telling the operator that a check turned, and why.

use model::{CheckStatus, agent::RowId};

use crate::checks::Outcome;

/// Number of characters of an output that a line of the log has at most.
const LONGEST: usize = 300;

/// Logs that the check called `id` has another status.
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

/// The beginning of a text, its line ends and other space as single spaces.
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
    fn an_output_is_one_line_that_ends() {
        assert_eq!(
            on_one_line("HTTP GET x: 500\n\n  Output: oh\r\n"),
            "HTTP GET x: 500 Output: oh"
        );
        let long = on_one_line(&"\u{e9}".repeat(LONGEST + 1));
        assert_eq!(long, "\u{e9}".repeat(LONGEST) + "...");
        assert_eq!(on_one_line(&"x".repeat(LONGEST)), "x".repeat(LONGEST));
    }
}
