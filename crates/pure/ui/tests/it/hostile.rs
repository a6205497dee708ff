//! HTML escaping: no name, tag, check output or value can inject an element or attribute.

use proptest::prelude::*;
use serde_json::Value;
use ui::{Facts, Page};

use super::{
    sample::{Sample, shell},
    written::PAGES,
};

/// A payload that breaks out of any HTML context and opens its own element.
const EVIL: &str =
    r#"'"`></textarea></script></pre>--><evil evil=1 onclick=evil><!--[--><a href='javascript:"#;

/// Tokenizes a page, supporting only the HTML that our templates produce, and returns everything
/// suspicious.
fn problems(html: &str) -> Vec<String> {
    let mut found = Vec::new();
    let mut rest = html;
    while let Some(at) = rest.find('<') {
        rest = &rest[at..];
        if let Some(comment) = rest.strip_prefix("<!--") {
            let end = comment.find("-->").unwrap_or(comment.len());
            if comment[..end].contains("evil") {
                found.push(format!("a comment: {}", &comment[..end]));
            }
            rest = comment.get(end + 3..).unwrap_or_default();
            continue;
        }
        let (tag, after) = tag(&rest[1..]);
        found.extend(tag.into_iter().filter(|word| is_wrong(word)));
        rest = after;
    }
    found
}

/// Splits a tag into its name and `name=value` pairs, and returns the remaining input.
fn tag(text: &str) -> (Vec<String>, &str) {
    let (mut words, mut word, mut is_quoted) = (Vec::new(), String::new(), false);
    for (at, c) in text.char_indices() {
        match c {
            '"' => is_quoted = !is_quoted,
            '>' if !is_quoted => {
                words.push(word);
                return (words, &text[at + 1..]);
            }
            c if c.is_whitespace() && !is_quoted => words.push(std::mem::take(&mut word)),
            c => word.push(c),
        }
    }
    (vec![format!("evil: unclosed tag: {text:.100}")], "")
}

fn is_wrong(word: &str) -> bool {
    let (name, value) = word.split_once('=').unwrap_or((word, ""));
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-/!".contains(c);
    let is_address = ["href", "src", "data-send", "data-then"].contains(&name);
    let leads_away = is_address && value.trim_start().starts_with("javascript:");
    name.contains("evil") || !name.chars().all(is_plain) || name.starts_with("on") || leads_away
}

/// Calls `change` on every string in a JSON value, including the keys of metadata maps.
fn texts(value: &mut Value, change: &mut dyn FnMut(&mut String)) {
    match value {
        Value::String(text) => change(text),
        Value::Array(items) => items.iter_mut().for_each(|item| texts(item, change)),
        Value::Object(map) => {
            for (key, item) in map {
                texts(item, change);
                if let ("Meta" | "meta", Value::Object(pairs)) = (key.as_str(), item) {
                    let renamed = std::mem::take(pairs).into_iter().map(|(mut name, value)| {
                        change(&mut name);
                        (name, value)
                    });
                    *pairs = renamed.collect();
                }
            }
        }
        _ => {}
    }
}

/// Replaces the selected strings in the page data with `text`. Returns `None` if the result does
/// not deserialize, as with an enum field.
fn with(facts: &Value, text: &str, is_chosen: impl Fn(usize) -> bool) -> Option<Facts> {
    let (mut facts, mut place) = (facts.clone(), 0);
    texts(&mut facts, &mut |old| {
        if is_chosen(place) {
            text.clone_into(old);
        }
        place += 1;
    });
    serde_json::from_value(facts).ok()
}

fn count(facts: &Value) -> usize {
    let mut count = 0;
    texts(&mut facts.clone(), &mut |_| count += 1);
    count
}

#[test]
fn page_data_round_trips_through_json() {
    let sample = Sample::new();
    for path in PAGES {
        let facts = sample.facts(path);
        let json = serde_json::to_value(&facts).unwrap();
        assert_eq!(serde_json::from_value::<Facts>(json).unwrap(), facts, "{path}");
    }
}

#[test]
fn every_string_in_page_data_is_escaped() {
    let sample = Sample::new();
    for path in PAGES {
        let facts = serde_json::to_value(sample.facts(path)).unwrap();
        let free: Vec<bool> = (0..count(&facts))
            .map(|place| with(&facts, EVIL, |one| one == place).is_some())
            .collect();
        let evil = with(&facts, EVIL, |place| free[place]).unwrap_or_else(|| panic!("{path}"));
        let html = evil.html(&shell());
        assert!(html.contains("evil=1 onclick=evil"), "{path} does not display the payload");
        assert_eq!(problems(&html), Vec::<String>::new(), "{path}");
    }
}

#[test]
fn scanner_detects_injected_markup() {
    assert_eq!(problems("<p class=\"a b\" hidden>x</p>"), Vec::<String>::new());
    for html in
        ["<p><evil>", "<p evil=\"1\">", "<p onclick=\"x\">", "<a href=\"javascript:x\">", "<p '>"]
    {
        assert_ne!(problems(html), Vec::<String>::new(), "{html}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 100, ..ProptestConfig::default() })]
    #[test]
    fn arbitrary_text_in_any_field_is_escaped(
        page in 0..PAGES.len(),
        place in any::<prop::sample::Index>(),
        text in r#"([<>"'&=/ -]|evil|<!--|\PC){0,20}"#,
    ) {
        let facts = serde_json::to_value(Sample::new().facts(PAGES[page])).unwrap();
        let place = place.index(count(&facts));
        if let Some(changed) = with(&facts, &text, |one| one == place) {
            prop_assert_eq!(problems(&changed.html(&shell())), Vec::<String>::new());
        }
    }
    #[test]
    fn arbitrary_url_renders_safely_or_is_rejected(
        topic in "(peers|services|nodes|intentions|kv|acls/(tokens|policies|roles|auth-methods))?",
        rest in r#"([/%<>"'&=?:_~. -]|[a-z0-9]|create|edit|\PC){0,20}"#,
        query in r#"([/%<>"'&=+]|add|delete|clone|peer|status|source|filter|sort|\PC){0,20}"#,
    ) {
        if let Some(page) = Page::parse(&format!("fra1/{topic}{rest}"), &query) {
            let html = Sample::empty().facts_of(&page).html(&shell());
            prop_assert_eq!(problems(&html), Vec::<String>::new());
        }
    }
}
