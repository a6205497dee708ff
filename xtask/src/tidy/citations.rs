//! Checks that the pages, headings and trap IDs (rows in the tables of known pitfalls) cited in
//! comments exist in the repository. Comments must state a reason rather than cite a section of an
//! external document.

use super::Finding;
use super::comments::{Comment, extract_comments};
use super::files::SourceFile;
use super::traps::Page;

/// Crates that are exempt from this rule. Do not add entries.
pub(super) const EXEMPT: &[&str] = &[];

/// Names of documents outside the repository, whose numbered sections must not be cited.
const EXTERNAL_DOCUMENTS: [&str; 13] = [
    "acl",
    "agent-protocol",
    "api-tests",
    "architecture",
    "cli",
    "cluster",
    "decision",
    "decisions",
    "http-api",
    "mesh",
    "peering-protocol",
    "protocol",
    "spec",
];

pub(super) fn check(files: &[SourceFile], exempt: &[&str]) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut used = vec![false; exempt.len()];
    for file in files.iter().filter(|f| f.is_rust()) {
        for comment in extract_comments(&file.text) {
            for (offset, text) in unresolved_citations(&comment, files) {
                match exempt.iter().position(|krate| file.is_in(krate)) {
                    Some(index) => used[index] = true,
                    None => findings.push(Finding::new(
                        format!("{}:{}", file.path, comment.line_of(offset)),
                        text,
                    )),
                }
            }
        }
    }
    for (krate, _) in exempt.iter().zip(used).filter(|(_, used)| !used) {
        findings.push(Finding::new(*krate, "remove the unused exemption from the citation rule"));
    }
    findings
}

/// Returns the offset and error message of each unresolved citation.
fn unresolved_citations(comment: &Comment, files: &[SourceFile]) -> Vec<(usize, String)> {
    let mut found = Vec::new();
    let mut before = "";
    for (offset, word) in words_with_offsets(&comment.text) {
        if is_section_number(word) && EXTERNAL_DOCUMENTS.contains(&&*before.to_lowercase()) {
            found.push((
                offset,
                format!(
                    "cites \"{before} {word}\", which is not in the repository: state the \
                     reason instead"
                ),
            ));
        } else if let Some((traps, row)) = parse_trap_citation(word)
            && !has_row(files, traps, row)
        {
            found.push((offset, format!("cites {word}, and {traps} has no row {row}")));
        } else if word.ends_with(".md") || word.contains(".md#") {
            found.extend(
                check_page_citation(word, &comment.text[offset..], files)
                    .map(|text| (offset, text)),
            );
        }
        before = word;
    }
    found
}

/// Yields the words of `text` without surrounding punctuation, each with its byte offset.
fn words_with_offsets(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut from = 0;
    text.split_whitespace().filter_map(move |word| {
        let start = from + text[from..].find(word)?;
        from = start + word.len();
        let inner = word.trim_matches(|c: char| !c.is_alphanumeric());
        (!inner.is_empty()).then(|| (start + word.find(inner).unwrap_or(0), inner))
    })
}

/// Returns `true` for a section number such as `3` or `3.12`.
fn is_section_number(word: &str) -> bool {
    word.split('.').all(|part| !part.is_empty() && part.bytes().all(|b| b.is_ascii_digit()))
}

/// Parses a citation of a known pitfall (trap), and returns the path of its page and its row ID. A
/// citation is a hyphenated ID, optionally prefixed with the page name, such as `peering/`. With
/// any other prefix, the whole word is returned as the ID, so that the lookup fails.
fn parse_trap_citation(word: &str) -> Option<(&'static str, &str)> {
    let (name, id) = word.split_once('/').unwrap_or(("", word));
    let letter = id.chars().next()?;
    let page = Page::for_letter(letter)?;
    let number = id.strip_prefix(letter)?;
    let plain = number.strip_prefix('-').unwrap_or(number);
    let is_number = !plain.is_empty() && plain.bytes().all(|b| b.is_ascii_digit());
    // A word such as `T1`, with neither a hyphen nor a page prefix, is not treated as a citation.
    let cited = is_number && (number != plain || !name.is_empty());
    let matches_page = name.is_empty() || name == page.name;
    cited.then_some((page.path, if matches_page { id } else { word }))
}

fn has_row(files: &[SourceFile], traps: &str, id: &str) -> bool {
    let row = format!("| {id} |");
    file_text(files, traps).is_some_and(|text| text.lines().any(|line| line.starts_with(&row)))
}

/// Returns an error message if the cited page or heading does not exist. `rest` is the comment text
/// from `word` onward. The heading either follows a `#` in `word`, or appears in quotes after the
/// path in `rest`.
fn check_page_citation(word: &str, rest: &str, files: &[SourceFile]) -> Option<String> {
    let (path, anchor) = word.split_once('#').map_or((word, None), |(path, a)| (path, Some(a)));
    let Some(text) = file_text(files, path) else {
        return Some(format!("cites {path}, which does not exist"));
    };
    let after = rest[word.len()..].trim_start_matches('`').strip_prefix(',').map(str::trim_start);
    let quoted = after.and_then(|after| after.strip_prefix('"')?.split_once('"'));
    let heading = anchor.or_else(|| quoted.map(|(heading, _)| heading))?;
    let headings = text.lines().filter_map(|line| line.strip_prefix('#'));
    let known = headings
        .map(|line| heading_to_anchor(line.trim_start_matches('#')))
        .any(|h| h == heading_to_anchor(heading));
    (!known).then(|| format!("cites {path}, which has no heading \"{heading}\""))
}

fn file_text<'a>(files: &'a [SourceFile], path: &str) -> Option<&'a str> {
    files.iter().find(|f| f.path == path).map(|f| f.text.as_str())
}

/// Converts a heading to its anchor: `Use it` becomes `use-it`.
fn heading_to_anchor(heading: &str) -> String {
    let words: Vec<String> = heading.split([' ', '\n', '-']).map(str::to_lowercase).collect();
    let plain = |word: &String| word.chars().filter(|c| c.is_alphanumeric()).collect::<String>();
    words.iter().map(plain).filter(|word| !word.is_empty()).collect::<Vec<_>>().join("-")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings(comment: &str, exempt: &[&str]) -> Vec<String> {
        let files = [
            SourceFile::new("tests/inventory/peering.md", "| id |\n| T-7 | x |\n"),
            SourceFile::new("tests/inventory/acl.md", "| id |\n| A-7 | x |\n"),
            SourceFile::new("docs/x.md", "# X\n\n## Use it, now\n"),
            SourceFile::new("crates/pure/a/src/b.rs", comment),
        ];
        check(&files, exempt).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn accepts_resolvable_citations() {
        for good in [
            "// T-7, (trap `peering/T-7`), acl/A-7, a T1 line, RFC 1035 section 4.1, 5 decisions",
            "// As docs/x.md and `docs/x.md` say (docs/x.md#use-it-now).",
            "// See docs/x.md, \"Use it,\n// now\".",
            "let a = \"// decision 7\";",
        ] {
            assert_eq!(findings(good, &[]), [""; 0], "{good}");
        }
    }

    #[test]
    fn reports_unresolvable_citations() {
        for (bad, words) in [
            ("// x\n// (protocol 3.6)", "b.rs:2: cites \"protocol 3.6\""),
            ("// In order (Decisions\n// 19, 22).", "b.rs:2: cites \"Decisions 19\""),
            ("/// (mesh/T27)", "cites mesh/T27, and"),
            ("//! T-8", "has no row T-8"),
            ("x // peering/I-7.", "has no row I-7"),
            ("// acl/A-8", "tests/inventory/acl.md has no row A-8"),
            ("// acl/T-7", "has no row acl/T-7"),
            ("// `docs/y.md`", "cites docs/y.md, which does not exist"),
            ("// docs/x.md, \"Lost\"", "has no heading \"Lost\""),
            ("// docs/x.md#lost", "has no heading \"lost\""),
        ] {
            let found = findings(bad, &[]);
            assert!(found.len() == 1 && found[0].contains(words), "{bad}: {found:?}");
        }
    }

    #[test]
    fn exemption_is_per_crate_and_must_be_used() {
        assert_eq!(findings("// decision 7", &["crates/pure/a"]), [""; 0]);
        assert_eq!(findings("// decision 7", &["crates/pure/b"]).len(), 2);
        assert_eq!(findings("// fine", &["crates/pure/a"]).len(), 1);
    }
}
