//! Tests of Go compatibility and resource limits.

use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;

fn compile_go(text: &str) -> Result<Pattern, PatternError> {
    Compiler::new(Dialect::Go, 2 * MAX_AUTOMATON_BYTES).compile(text)
}

#[test]
fn matches_are_unanchored() {
    let pattern = Pattern::new("^web|api").unwrap();
    assert!(pattern.is_match("web-1") && pattern.is_match("old-api"));
    assert!(!pattern.is_match("old-web"));
}

#[test]
fn syntax_and_semantics_match_go() {
    for (pattern, matching, other) in [
        (r"^[\w-.]+$", "a-b.c", "a,b"),
        (r"^\Qa.b\E+$", "a.bb", "axb"),
        (r"^x{y$", "x{y", "xy"),
        (r"^x{,3}$", "x{,3}", "xx"),
        (r"^x{01}$", "x{01}", "x"),
        (r"^[[a-z]+$", "[a", "]"),
        (r"^[a-c&&b]+$", "a&", "d"),
        (r"^[+--a]+$", ",a", "b"),
        (r"^[a~~b]$", "~", "c"),
        (r"^\w+$", "web_1", "wéb"),
        (r"^\d$", "7", "٣"),
        (r"^\s$", "\t", "\u{a0}"),
        (r"\bé", "aé", " é"),
        (r"\B", "ab", "aéa"),
        (r"aéa|\B", "aéa", "a"),
        (r"^\<a\>$", "<a>", "a"),
        (r"^\101\x42\x{43}$", "ABC", "abc"),
        (r"^(?i)\W$", "-", "\u{212a}"),
        (r"^(a(?i)b|c)d$", "Cd", "CD"),
        (r"^\p{^Greek}$", "a", "α"),
    ] {
        for compiled in [compile_go(pattern).unwrap(), Pattern::new(pattern).unwrap()] {
            assert!(compiled.is_match(matching), "{pattern} on {matching}");
            assert!(!compiled.is_match(other), "{pattern} on {other}");
        }
    }
}

/// Compares matching against results that `tests/tests/it/regexps.rs` recorded from Consul.
///
/// Each line of the data file holds a pattern and its results. The results are `null` if Consul
/// rejects the pattern. Otherwise they are a list of input strings, each with its capture groups,
/// or with `null` if the input does not match. Trailing empty groups are omitted.
#[test]
fn generated_patterns_match_recorded_consul_results() {
    let (mut valid, mut matches, mut mismatches) = (0, 0, Vec::new());
    for line in include_str!("../../tests/data/regexps.jsonl").lines() {
        let (text, results): (String, Option<Vec<(String, Value)>>) =
            serde_json::from_str(line).unwrap();
        let strict = compile_go(&text);
        if strict.is_ok() != results.is_some() {
            mismatches.push(format!("{text:?}: {:?}", strict.as_ref().map(drop)));
        }
        let (Ok(strict), Some(results)) = (strict, results) else { continue };
        valid += 1;
        let pattern = Pattern::new(&text).unwrap();
        for (subject, expected) in results {
            let mut groups = Some(pattern.groups(&subject)).filter(|groups| !groups.is_empty());
            while groups.as_mut().and_then(|all| all.pop_if(|last| last.is_empty())).is_some() {}
            matches += usize::from(groups.is_some());
            if strict.is_match(&subject) != groups.is_some() || json!(groups) != expected {
                mismatches.push(format!("{text:?} on {subject:?}: {groups:?}, not {expected}"));
            }
        }
    }
    assert!(mismatches.is_empty(), "{} differences:\n{}", mismatches.len(), mismatches.join("\n"));
    assert!(valid > 300 && matches > 500, "the sample has {valid} patterns, {matches} matches");
}

#[test]
fn rust_only_syntax_works_outside_selectors() {
    for (pattern, matching) in
        [(r"(?x) w e b", "web"), (r"\u{e9}", "é"), ("^a++$", "aa"), (r"\p{Alphabetic}", "a")]
    {
        assert!(matches!(compile_go(pattern), Err(PatternError::Syntax(_))), "{pattern}");
        assert_eq!(Pattern::new(pattern).unwrap().groups(matching), [matching], "{pattern}");
    }
}

#[test]
fn rejects_invalid_and_deeply_nested_patterns() {
    let error = Pattern::new("a(").unwrap_err().to_string();
    assert_eq!(error, "unclosed group");
    assert!(Pattern::new("a{1000}{1000}{1000}").is_err());
    assert_eq!(Pattern::new(&"(".repeat(500)).unwrap_err(), PatternError::TooDeep);
    assert_eq!(
        compile_go(&format!("a{}", "*(?i)".repeat(500))).unwrap_err(),
        PatternError::TooDeep
    );
}

#[test]
fn patterns_share_one_budget() {
    let mut compiler = Compiler::new(Dialect::Go, 2 * MAX_AUTOMATON_BYTES);
    let compiled = (0..32).take_while(|_| compiler.compile(r"\pL{10}").is_ok()).count();
    assert!((1..8).contains(&compiled), "{compiled}");
    let mut compiler = Compiler::new(Dialect::Go, 2 * MAX_AUTOMATON_BYTES);
    assert!((0..32).all(|_| compiler.compile(r"(?i)^web-[\w.]{1,63}$").is_ok()));
}

#[test]
fn rejects_patterns_costly_to_parse_or_capture() {
    for text in [
        r"(?i)[\x00-\x{10FFFF}]{0}".repeat(500),
        r"\pL{0}".repeat(5_000),
        "(a)".repeat(2_000),
        "a".repeat(MAX_LENGTH + 1),
    ] {
        assert_eq!(Pattern::new(&text).unwrap_err(), PatternError::TooLarge);
    }
    assert!(Pattern::new(&format!("(?xi){}", r"\p{Any}{0}".repeat(100))).is_err());
}

proptest! {
    #[test]
    fn no_pattern_panics(
        pattern in r"(\\[pPxQEbBdw0-9]|\(\?|\[:|:\]|[\[\](){}|*+?^$\\,:<>iaé01-]){0,12}",
        text in "[aé1 ]{0,6}",
    ) {
        if let Ok(pattern) = Pattern::new(&pattern) {
            prop_assert_eq!(pattern.groups(&text).is_empty(), !pattern.is_match(&text));
        }
    }
}
