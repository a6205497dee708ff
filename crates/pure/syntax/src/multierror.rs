//! Formatting of multiple errors as one message, in Consul's list format.

use std::fmt::Display;

/// Formats `errors` as a heading with their count (`2 errors occurred:`), followed by one bulleted
/// line per error and an empty line.
pub fn format_errors<T: Display>(errors: &[T]) -> String {
    let plural = if errors.len() == 1 { "error" } else { "errors" };
    let list: String = errors.iter().map(|error| format!("\t* {error}\n")).collect();
    format!("{} {plural} occurred:\n{list}\n", errors.len())
}
