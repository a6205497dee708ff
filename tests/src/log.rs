//! Helpers for reading process logs.

use std::path::Path;

/// Returns the whole log, or an empty string if it does not exist yet.
pub fn read(path: &Path) -> String {
    let bytes = std::fs::read(path).unwrap_or_default();
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Joins the lines that the CLI has wrapped in a finding, so that a test can search for a phrase.
pub fn unwrap_findings(text: &str) -> String {
    let indent = " ".repeat(14);
    let mut joined = String::new();
    let mut is_field = false;
    for line in text.split_inclusive('\n') {
        is_field &= line.starts_with(' ');
        is_field |= ["  Effect  ", "  Evidence  ", "  Fix  "].iter().any(|it| line.starts_with(it));
        match line.strip_prefix(&indent) {
            Some(rest) if is_field && !rest.starts_with(' ') => {
                joined.pop();
                joined.extend([" ", rest]);
            }
            _ => joined.push_str(line),
        }
    }
    joined
}

/// Applies [`unwrap_findings`] to a command's standard output, if that is text.
pub fn unwrap_output(mut output: std::process::Output) -> std::process::Output {
    if let Ok(text) = str::from_utf8(&output.stdout) {
        output.stdout = unwrap_findings(text).into_bytes();
    }
    output
}

/// Returns the last `lines` lines of `text`.
pub fn tail(text: &str, lines: usize) -> String {
    let all: Vec<&str> = text.lines().collect();
    all[all.len().saturating_sub(lines)..].join("\n")
}

/// Returns the first line that indicates a panic, allocation failure or stack overflow.
pub fn find_panic_line(text: &str) -> Option<&str> {
    text.lines().find(|line| {
        line.contains("panicked at")
            || line.contains("RUST_BACKTRACE")
            || line.contains("stack overflow")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_panic_line_and_tail() {
        let text = "one\nthread 'main' panicked at src/main.rs:1\nthree";
        assert_eq!(find_panic_line(text), Some("thread 'main' panicked at src/main.rs:1"));
        assert_eq!(find_panic_line("all is well"), None);
        assert_eq!(tail(text, 1), "three");
        assert_eq!(tail("", 3), "");
    }
}
