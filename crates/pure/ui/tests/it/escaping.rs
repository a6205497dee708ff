//! Tests that HTML escaping prevents names, tags, check output and values from injecting elements
//! or attributes.

use proptest::prelude::*;
use serde_json::Value;
use ui::{Page, PageData};

use super::{
    rendered::PAGES,
    sample::{SampleCluster, shell},
};

/// A payload that breaks out of any HTML context and opens its own element.
pub(crate) const XSS_PAYLOAD: &str =
    r#"'"`></textarea></script></pre>--><evil evil=1 onclick=evil><!--[--><a href='javascript:"#;

/// Scans a page and returns every tag, attribute or comment that looks injected. The scanner
/// supports only the HTML that the UI's templates produce.
pub(crate) fn find_injections(html: &str) -> Vec<String> {
    let mut found = Vec::new();
    let mut rest = html;
    while let Some(offset) = rest.find('<') {
        rest = &rest[offset..];
        if let Some(comment) = rest.strip_prefix("<!--") {
            let end = comment.find("-->").unwrap_or(comment.len());
            if comment[..end].contains("evil") {
                found.push(format!("a comment: {}", &comment[..end]));
            }
            rest = comment.get(end + 3..).unwrap_or_default();
            continue;
        }
        let (tokens, after) = split_tag(&rest[1..]);
        found.extend(tokens.into_iter().filter(|token| is_suspicious(token)));
        rest = after;
    }
    found
}

/// Splits a tag into its name and `name=value` pairs. Returns them with the remaining input.
fn split_tag(text: &str) -> (Vec<String>, &str) {
    let (mut tokens, mut token, mut is_quoted) = (Vec::new(), String::new(), false);
    for (offset, c) in text.char_indices() {
        match c {
            '"' => is_quoted = !is_quoted,
            '>' if !is_quoted => {
                tokens.push(token);
                return (tokens, &text[offset + 1..]);
            }
            c if c.is_whitespace() && !is_quoted => tokens.push(std::mem::take(&mut token)),
            c => token.push(c),
        }
    }
    (vec![format!("evil: unclosed tag: {text:.100}")], "")
}

fn is_suspicious(token: &str) -> bool {
    let (name, value) = token.split_once('=').unwrap_or((token, ""));
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-/!".contains(c);
    let is_url_attribute = ["href", "src", "data-send", "data-then"].contains(&name);
    let is_script_url = is_url_attribute && value.trim_start().starts_with("javascript:");
    name.contains("evil") || !name.chars().all(is_plain) || name.starts_with("on") || is_script_url
}

/// Calls `change` on every string in a JSON value, including the keys of metadata maps.
fn visit_strings(value: &mut Value, change: &mut dyn FnMut(&mut String)) {
    match value {
        Value::String(text) => change(text),
        Value::Array(items) => items.iter_mut().for_each(|item| visit_strings(item, change)),
        Value::Object(map) => {
            for (key, item) in map {
                visit_strings(item, change);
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
/// not deserialize, for example because an enum variant name was replaced.
fn replace_strings(
    data: &Value,
    text: &str,
    should_replace: impl Fn(usize) -> bool,
) -> Option<PageData> {
    let (mut data, mut position) = (data.clone(), 0);
    visit_strings(&mut data, &mut |old| {
        if should_replace(position) {
            text.clone_into(old);
        }
        position += 1;
    });
    serde_json::from_value(data).ok()
}

fn count_strings(data: &Value) -> usize {
    let mut count = 0;
    visit_strings(&mut data.clone(), &mut |_| count += 1);
    count
}

#[test]
fn page_data_round_trips_through_json() {
    let sample = SampleCluster::new();
    for path in PAGES {
        let data = sample.data(path);
        let json = serde_json::to_value(&data).unwrap();
        assert_eq!(serde_json::from_value::<PageData>(json).unwrap(), data, "{path}");
    }
}

/// A client agent sends the page to a server and receives its data.
#[test]
fn page_data_round_trips_through_msgpack() {
    let sample = SampleCluster::new();
    for path in PAGES {
        let data = sample.data(path);
        let bytes = state::msgpack::write(Vec::new(), &data).unwrap();
        assert_eq!(state::msgpack::read::<PageData>(&bytes).unwrap(), data, "{path}");
    }
}

#[test]
fn every_string_in_page_data_is_escaped() {
    assert_every_string_is_escaped(&SampleCluster::new(), PAGES);
}

pub(crate) fn assert_every_string_is_escaped(sample: &SampleCluster, pages: &[&str]) {
    for path in pages {
        let data = serde_json::to_value(sample.data(path)).unwrap();
        let is_replaceable: Vec<bool> = (0..count_strings(&data))
            .map(|position| {
                replace_strings(&data, XSS_PAYLOAD, |index| index == position).is_some()
            })
            .collect();
        let poisoned = replace_strings(&data, XSS_PAYLOAD, |position| is_replaceable[position])
            .unwrap_or_else(|| panic!("{path}"));
        let html = poisoned.html(&shell());
        assert!(html.contains("evil=1 onclick=evil"), "{path} does not display the payload");
        assert_eq!(find_injections(&html), Vec::<String>::new(), "{path}");
    }
}

#[test]
fn scanner_detects_injected_markup() {
    assert_eq!(find_injections("<p class=\"a b\" hidden>x</p>"), Vec::<String>::new());
    for html in
        ["<p><evil>", "<p evil=\"1\">", "<p onclick=\"x\">", "<a href=\"javascript:x\">", "<p '>"]
    {
        assert_ne!(find_injections(html), Vec::<String>::new(), "{html}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 100, ..ProptestConfig::default() })]
    #[test]
    fn arbitrary_text_in_any_field_is_escaped(
        page in 0..PAGES.len(),
        position in any::<prop::sample::Index>(),
        text in r#"([<>"'&=/ -]|evil|<!--|\PC){0,20}"#,
    ) {
        let data = serde_json::to_value(SampleCluster::new().data(PAGES[page])).unwrap();
        let position = position.index(count_strings(&data));
        if let Some(changed) = replace_strings(&data, &text, |index| index == position) {
            prop_assert_eq!(find_injections(&changed.html(&shell())), Vec::<String>::new());
        }
    }
    #[test]
    fn arbitrary_url_renders_safely_or_is_rejected(
        topic in "(overview|changes|call|search|peers|services|nodes|intentions|kv|acls/(tokens|policies|roles|auth-methods))?",
        rest in r#"([/%<>"'&=?:_~. -]|[a-z0-9]|create|edit|\PC){0,20}"#,
        query in r#"([/%<>"'&=+]|add|delete|clone|peer|status|source|filter|sort|\PC){0,20}"#,
    ) {
        if let Some(page) = Page::parse(&format!("fra1/{topic}{rest}"), &query) {
            let html = SampleCluster::empty().data_for_page(&page).html(&shell());
            prop_assert_eq!(find_injections(&html), Vec::<String>::new());
        }
    }
}
