//! Limits comment lines to 100 columns, as rustfmt does for code.

use super::Finding;
use super::comments::extract_comments;
use super::files::SourceFile;

const MAX_COLUMNS: usize = 100;

/// Crates that are exempt from this rule. Do not add entries.
pub(super) const EXEMPT: &[&str] = &[];

pub(super) fn check(files: &[SourceFile], exempt: &[&str]) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut used = vec![false; exempt.len()];
    for file in files.iter().filter(|f| f.is_rust()) {
        let lines: Vec<&str> = file.text.lines().collect();
        let wide = extract_comments(&file.text)
            .into_iter()
            .flat_map(|comment| comment.line_of(0)..=comment.line_of(usize::MAX))
            .filter(|number| is_too_wide(lines[number - 1]));
        for number in wide {
            match exempt.iter().position(|krate| file.is_in(krate)) {
                Some(index) => used[index] = true,
                None => findings.push(Finding::new(
                    format!("{}:{number}", file.path),
                    format!("comment exceeds {MAX_COLUMNS} columns: wrap it"),
                )),
            }
        }
    }
    for (krate, _) in exempt.iter().zip(used).filter(|(_, used)| !used) {
        findings
            .push(Finding::new(*krate, "remove the unused exemption from the comment width rule"));
    }
    findings
}

/// Returns `true` if the line is too long and can be wrapped. A line that holds a single long word,
/// such as a URL, cannot be wrapped.
fn is_too_wide(line: &str) -> bool {
    line.chars().count() > MAX_COLUMNS && line.split_whitespace().count() > 2
}

#[cfg(test)]
mod tests {
    use super::*;

    fn locations(text: &str, exempt: &[&str]) -> Vec<String> {
        let file = SourceFile::new("crates/pure/a/src/b.rs", text);
        check(&[file], exempt).into_iter().map(|finding| finding.location).collect()
    }

    #[test]
    fn reports_overlong_comment() {
        let fits = format!("// {}é\n", "x ".repeat(48));
        assert_eq!(fits.trim_end().chars().count(), MAX_COLUMNS);
        assert_eq!(locations(&fits, &[]), [""; 0]);
        let wide = format!("/// Short.\n/// {}xx\n", "x ".repeat(48));
        assert_eq!(locations(&wide, &[]), ["crates/pure/a/src/b.rs:2"]);
        assert_eq!(locations(&format!("let a = 1; {wide}"), &[]).len(), 1);
    }

    #[test]
    fn literals_and_single_words_may_be_wide() {
        let words = "x ".repeat(60);
        assert_eq!(locations(&format!("let a = \"// {words}\";\n"), &[]), [""; 0]);
        assert_eq!(locations(&format!("// https://{}\n", "x".repeat(120)), &[]), [""; 0]);
    }

    #[test]
    fn exemption_is_per_crate_and_must_be_used() {
        let wide = format!("// {}\n", "x ".repeat(60));
        assert_eq!(locations(&wide, &["crates/pure/a"]), [""; 0]);
        assert_eq!(locations(&wide, &["crates/pure"]).len(), 0);
        assert_eq!(locations(&wide, &["crates/pure/ab"]).len(), 2);
        assert_eq!(locations("// fine\n", &["crates/pure/a"]), ["crates/pure/a"]);
    }
}
