//! Rejects product code that searches a message for words (STYLE.md, rule 12), because rewording
//! the message would silently change its behaviour.

use super::Finding;
use super::files::SourceFile;
use super::mask::{line_of, literal_end, mask, test_ranges};

const SEARCHES: [&str; 7] = [
    ".contains(",
    ".starts_with(",
    ".ends_with(",
    ".strip_prefix(",
    ".strip_suffix(",
    ".split_once(",
    ".replace(",
];
/// Receivers for which any search by a literal is suspect, even for a single word.
const FORMATTED_ERRORS: [&str; 3] =
    ["error.to_string()", "failure.to_string()", "problem.to_string()"];

/// The files that may search text, each with the origin of that text.
pub(super) const BOUNDARIES: &[(&str, &str)] = &[
    ("crates/pure/state/src/consul_snapshot/rows.rs", "serde"),
    ("crates/pure/state/src/msgpack.rs", "serde"),
    ("crates/pure/troubleshoot/src/destination/paths.rs", "Consul's output of a TCP check"),
    ("crates/pure/troubleshoot/src/destination/wording.rs", "Consul's output of a failed check"),
    ("crates/shell/agent/src/cutover/consul_servers.rs", "Consul's RPC"),
    ("crates/shell/cli/src/client/error.rs", "Consul's HTTP API"),
    ("crates/shell/cli/src/commands/migrate/single.rs", "Consul's HTTP API"),
    ("crates/shell/serf/src/log.rs", "our own messages, only to rename the pool in them"),
];

pub(super) fn check(files: &[SourceFile], boundaries: &[(&str, &str)]) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut unused: Vec<&str> = boundaries.iter().map(|(path, _)| *path).collect();
    let is_checked =
        |file: &&SourceFile| file.is_production_code() && !file.path.contains("_tests");
    for file in files.iter().filter(is_checked) {
        let lines = find_searches(&file.text);
        if !boundaries.iter().any(|(path, _)| *path == file.path) {
            findings.extend(lines.into_iter().map(|line| {
                Finding::new(
                    format!("{}:{line}", file.path),
                    "branches on the wording of a message: use an error variant, or a constant of \
                     `model::error_phrase` if only text crosses the wire",
                )
            }));
        } else if !lines.is_empty() {
            unused.retain(|path| *path != file.path);
        }
    }
    let stale = |path| Finding::new(path, "searches no text: remove it from `BOUNDARIES`");
    findings.extend(unused.into_iter().map(stale));
    findings
}

/// Returns the lines, outside tests, that search for a phrase or search a formatted error.
fn find_searches(source: &str) -> Vec<usize> {
    let masked = mask(source);
    let mut tests = test_ranges(&masked);
    // Some files end with test functions that have no module.
    tests.extend(masked.find("\n#[test]").map(|start| start..masked.len()));
    let mut lines = Vec::new();
    for (at, call) in SEARCHES.iter().flat_map(|call| masked.match_indices(call)) {
        let Some((literal, rest)) = first_literal(source, at + call.len()) else { continue };
        // With one argument, this is the method of a `Cell` or an `Option`.
        if call == ".replace(" && rest.starts_with(')') {
            continue;
        }
        let receiver = masked[..at].trim_end();
        let is_error = FORMATTED_ERRORS.iter().any(|name| receiver.ends_with(name));
        if (is_error || is_phrase(literal)) && !tests.iter().any(|test| test.contains(&at)) {
            lines.push(line_of(&masked, at));
        }
    }
    lines
}

/// Returns the string literal with which the arguments at `start` begin, and the text after it.
fn first_literal(source: &str, start: usize) -> Option<(&str, &str)> {
    let arguments = source[start..].trim_start();
    let arguments = arguments.strip_prefix("&format!(").unwrap_or(arguments);
    let end = literal_end(arguments.as_bytes(), 0).filter(|_| arguments.starts_with('"'))?;
    arguments.split_at_checked(end)
}

/// Returns `true` for two or more words. Markers of file formats, such as PEM's, have no lowercase.
fn is_phrase(literal: &str) -> bool {
    let has_two_words = literal.as_bytes().windows(3).any(|window| {
        matches!(window, [before, b' ', after]
            if before.is_ascii_alphabetic() && after.is_ascii_alphabetic())
    });
    has_two_words && literal.contains(|c: char| c.is_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    const PATH: &str = "crates/shell/a/src/b.rs";

    fn count_findings(text: &str, boundaries: &[(&str, &str)]) -> usize {
        check(&[SourceFile::new(PATH, text)], boundaries).len()
    }

    #[test]
    fn finds_searches_for_phrases_and_in_formatted_errors() {
        for (code, expected) in [
            (r#"if cause.contains("lacks permission") {}"#, 1),
            ("cause.starts_with(\n    \"Envoy rejected\",\n)", 1),
            (r#"cause.ends_with(&format!("in use by {name}"))"#, 1),
            (r#"error.to_string().replace("create`", flag)"#, 1),
            ("\n#[test]\nfn f() { cause.contains(\"lacks permission\") }", 0),
            ("cause.contains(LACKS_PERMISSION)", 0),
            (r#"label.replace("Reading snapshot")"#, 0),
            (r#"line.strip_prefix("import ")"#, 0),
            (r#"pem.contains("-----BEGIN CERTIFICATE-----")"#, 0),
            (r#"// cause.contains("lacks permission")"#, 0),
            ("#[cfg(test)]\nmod tests { fn f() { cause.contains(\"lacks permission\") } }", 0),
        ] {
            assert_eq!(count_findings(code, &[]), expected, "{code}");
        }
    }

    #[test]
    fn boundary_is_exempt_only_while_it_searches() {
        let boundaries = [(PATH, "Consul")];
        assert_eq!(count_findings(r#"text.contains("ACL not found")"#, &boundaries), 0);
        assert_eq!(count_findings("fn f() {}", &boundaries), 1);
    }
}
