//! Rejects the words that the glossary in `STYLE.md` retires, in identifiers, comments and pages,
//! and doc comments that open with a question word instead of naming their subject.
//!
//! String literals and code spans are not checked: they hold stored names and Consul's messages.

use super::Finding;
use super::comments::extract_comments;
use super::files::SourceFile;
use super::mask::mask;

/// Retired words, each group with the term to use instead.
const RETIRED: &[(&[&str], &str)] = &[
    (&["door", "doors"], "cluster client"),
    (&["duty", "duties"], "leader task"),
    // The plural is the stored name of a table.
    (&["farewell"], "tombstone"),
    (&["patience"], "timeout"),
    (&["rights"], "permissions"),
    (&["refusal", "refusals"], "error or rejection"),
    (&["intake", "outlet"], "importer or exporter"),
    (&["seat", "seats", "crowd"], "permit or connection limit"),
    (&["stranger", "strangers"], "untrusted client or input"),
    (&["law", "laws"], "invariant or property"),
    (&["noun", "nouns"], "type"),
    (&["mend", "mends", "mended"], "fix"),
    (&["somebody", "whoever", "anybody", "everybody"], "the client, token or leader that is meant"),
    (&["official"], "Consul"),
];

/// Parts of constant names that stand for `MAX` or `MIN`.
const RETIRED_LIMITS: [&str; 6] = ["MOST", "LONGEST", "LARGEST", "DEEPEST", "SHORTEST", "FEWEST"];

const QUESTION_WORDS: [&str; 9] =
    ["What", "Who", "Whom", "Whose", "Where", "Whether", "Which", "How", "Why"];

/// Files that list the retired words.
const EXEMPT: [&str; 2] = ["STYLE.md", "xtask/src/tidy/vocabulary.rs"];

pub(super) fn check(files: &[SourceFile]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for file in files.iter().filter(|file| !EXEMPT.contains(&file.path.as_str())) {
        let mut problems = Vec::new();
        if file.is_rust() {
            check_rust(&file.text, &mut problems);
        } else if file.path.ends_with(".md") {
            problems.extend(retired_words(&without_code_spans(&file.text), 1));
        }
        let located = |(line, text)| Finding::new(format!("{}:{line}", file.path), text);
        findings.extend(problems.into_iter().map(located));
    }
    findings
}

fn check_rust(source: &str, problems: &mut Vec<(usize, String)>) {
    let code = mask(source);
    // `ScmRights` is the name of the kernel's message that passes file descriptors.
    problems.extend(retired_words(&code.replace("ScmRights", ""), 1));
    for comment in extract_comments(source) {
        problems.extend(retired_words(&without_code_spans(&comment.text), comment.line_of(0)));
    }
    let mut in_doc = false;
    for (index, (line, code)) in source.lines().zip(code.lines()).enumerate() {
        if let Some(limit) = constant_name(code).and_then(retired_limit) {
            problems.push((index + 1, format!("`{limit}` is retired: use `MAX` or `MIN`")));
        }
        let line = line.trim_start();
        let doc = line.strip_prefix("///").or_else(|| line.strip_prefix("//!"));
        let opening = doc.filter(|_| !in_doc).and_then(|doc| doc.split_whitespace().next());
        if let Some(word) = opening.filter(|word| QUESTION_WORDS.contains(word)) {
            let text = format!("doc comment starts with \"{word}\": start with a noun or a verb");
            problems.push((index + 1, text));
        }
        in_doc = doc.is_some();
    }
}

fn constant_name(code: &str) -> Option<&str> {
    let (_, declaration) = code.split_once("const ")?;
    declaration.split_once(':').map(|(name, _)| name)
}

fn retired_limit(name: &str) -> Option<&str> {
    name.split('_').find(|part| RETIRED_LIMITS.contains(part))
}

/// Returns a line number and a message for each retired word in `text`.
fn retired_words(text: &str, first_line: usize) -> Vec<(usize, String)> {
    let mut found = Vec::new();
    for (line, number) in text.lines().zip(first_line..) {
        for word in split_words(line).split_whitespace() {
            if let Some((_, term)) = RETIRED.iter().find(|(words, _)| words.contains(&word)) {
                found.push((number, format!("`{word}` is retired: use {term} (see STYLE.md)")));
            }
        }
    }
    found
}

/// Lowercases `line` and separates its words by spaces, also within `CamelCase` and `snake_case`.
fn split_words(line: &str) -> String {
    let mut words = String::with_capacity(line.len());
    let mut previous = ' ';
    for current in line.chars() {
        if current.is_uppercase() && previous.is_lowercase() {
            words.push(' ');
        }
        words.push(if current.is_alphabetic() { current.to_ascii_lowercase() } else { ' ' });
        previous = current;
    }
    words
}

/// Removes the text between backticks, keeping line breaks.
fn without_code_spans(text: &str) -> String {
    let mut in_span = false;
    text.chars()
        .filter(|&current| {
            in_span ^= current == '`';
            !in_span || current == '\n'
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(path: &str, text: &str) -> Vec<String> {
        let findings = check(&[SourceFile::new(path, text)]);
        findings.into_iter().map(|finding| finding.location.replace(path, "")).collect()
    }

    #[test]
    fn finds_retired_words_in_identifiers_comments_and_pages() {
        let source = "struct DoorError;\nconst DIAL_PATIENCE: u8 = 1;\n// Fine.\n// Somebody.\n";
        assert_eq!(lines("a.rs", source), [":1", ":2", ":4"]);
        assert_eq!(lines("a.md", "```\nofficial\n```\nThe official agent.\n"), [":4"]);
    }

    #[test]
    fn allows_literals_code_spans_and_longer_words() {
        let source = "/// Stored as `Farewell`.\n#[serde(rename = \"Farewell\")]\nstruct Flaw;\n";
        assert_eq!(lines("a.rs", source), [""; 0]);
    }

    #[test]
    fn finds_superlatives_in_constant_names_only() {
        assert_eq!(lines("a.rs", "pub const MOST_KEYS: u8 = 1;\nlet longest = 2;\n"), [":1"]);
    }

    #[test]
    fn finds_question_words_only_at_the_start_of_a_doc_comment() {
        let source =
            "/// What it is.\nstruct A;\n/// Size.\n/// Where needed, padded.\nstruct B;\n";
        assert_eq!(lines("a.rs", source), [":1"]);
    }

    #[test]
    fn style_guide_lists_every_retired_word() {
        let guide = include_str!("../../../STYLE.md");
        for word in RETIRED.iter().map(|(words, _)| words[0]).chain(RETIRED_LIMITS) {
            assert!(guide.contains(word), "STYLE.md does not list `{word}`");
        }
    }
}
