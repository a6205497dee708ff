//! Tests that type coercion matches Consul's.

use proptest::{prelude::*, sample::select};
use serde_json::{Value, json};

use super::*;

/// A function that reads the key `X` as a particular type and formats the result.
type Probe = fn(&mut Fields<'_, '_>) -> String;

const PROBES: [(&str, Probe); 8] = [
    ("text", |fields| fields.text("X").to_string()),
    ("number", |fields| fields.number::<i64>("X").to_string()),
    ("flag", |fields| fields.flag("X").unwrap_or_default().to_string()),
    ("duration", |fields| fields.duration("X").unwrap_or_default().to_string()),
    ("texts", |fields| format!("{:?}", fields.strings("X"))),
    ("map", |fields| format!("{:?}", fields.string_map("X"))),
    ("object", |fields| fields.nested("X", |x| x.text("A")).unwrap_or_default().to_string()),
    ("objects", |fields| format!("{:?}", fields.objects("X", |x| x.text("A")))),
];

/// Runs every probe on `value` and returns a comma-separated list of the names and results of those
/// that succeed.
fn describe_successful_probes(
    value: &Value,
    read: impl Fn(&Value, Probe) -> Option<String>,
) -> String {
    let body = json!({"X": value});
    let results =
        PROBES.iter().filter_map(|(kind, probe)| Some(format!("{kind} {}", read(&body, *probe)?)));
    results.collect::<Vec<_>>().join(", ")
}

fn probe_strict(value: Value) -> String {
    describe_successful_probes(&value, |body, probe| decode(body, probe).ok())
}

fn probe_weak(value: Value) -> String {
    describe_successful_probes(&value, |body, probe| {
        let mut problems = Vec::new();
        let read = read_object("", body, &mut problems, probe);
        problems.is_empty().then_some(read)
    })
}

#[test]
fn bodies_and_definitions_are_strictly_typed() {
    assert_eq!(probe_strict(json!("7")), "text 7");
    assert_eq!(probe_strict(json!(7)), "number 7, duration 7ns");
    assert_eq!(probe_strict(json!(7.5)), "duration 7ns");
    assert_eq!(probe_strict(json!(true)), "flag true");
    assert_eq!(probe_strict(json!(["a"])), r#"texts ["a"]"#);
    assert_eq!(probe_strict(json!([null])), r#"texts [""], objects [""]"#);
    assert_eq!(probe_strict(json!([{"A": "a"}])), r#"objects ["a"]"#);
    assert_eq!(probe_strict(json!({"A": "a"})), r#"map {"A": "a"}, object a"#);
    assert_eq!(probe_strict(json!({"A": 1})), "");
    let defaults =
        r#"text , number 0, flag false, duration 0s, texts [], map {}, object , objects []"#;
    assert_eq!(probe_strict(json!(null)), defaults);
}

#[test]
fn config_entries_are_weakly_typed() {
    assert_eq!(probe_weak(json!("7")), r#"text 7, number 7, texts ["7"]"#);
    assert_eq!(probe_weak(json!("")), r#"text , number 0, flag false, duration 0s, texts [""]"#);
    assert_eq!(probe_weak(json!(7)), r#"text 7, number 7, flag true, duration 7ns, texts ["7"]"#);
    assert_eq!(
        probe_weak(json!(7.5)),
        r#"text 7.5, number 7, flag true, duration 7ns, texts ["7.5"]"#
    );
    assert_eq!(probe_weak(json!(true)), r#"text 1, number 1, flag true, texts ["1"]"#);
    assert_eq!(probe_weak(json!(["a"])), r#"text a, texts ["a"]"#);
    assert_eq!(probe_weak(json!([])), "texts [], map {}, objects []");
    assert_eq!(probe_weak(json!([{"A": "a"}])), r#"map {"A": "a"}, object a, objects ["a"]"#);
    assert_eq!(probe_weak(json!({"A": 1})), r#"map {"A": "1"}, object 1, objects ["1"]"#);
    assert_eq!(probe_weak(json!({})), "texts [], map {}, object , objects []");
}

#[test]
fn errors_include_path_and_expected_type() {
    let error = |value: Value| {
        let read =
            |fields: &mut Fields<'_, '_>| fields.objects("Checks", |check| check.duration("TTL"));
        decode(&value, read).unwrap_err().to_string()
    };
    let text = r#""Checks[0].TTL" expected a duration such as "10s", got a boolean"#;
    assert_eq!(error(json!({"Checks": [{"TTL": true}]})), text);
    let text = r#""checks[0].ttl": time: missing unit in duration "1""#;
    assert_eq!(error(json!({"checks": [{"ttl": "1"}]})), text);
    assert_eq!(error(json!([])), "expected an object, got a list");
}

/// Generates JSON text with repeated keys, several spellings, escapes and extreme numbers.
fn json_text() -> impl Strategy<Value = String> {
    const SCALARS: &str = r#"null true 0 -0 7 7.0 -1 1e2 18446744073709551616 "" "7" "1s" "\né""#;
    const KEYS: &str = r"X X X x _x_ \u0058 A A a Axa _ é $serde_json::private::RawValue";
    let one_of = |words: &'static str| select(words.split(' ').collect::<Vec<_>>());
    let object = move |value: BoxedStrategy<String>| {
        let entry = (one_of(KEYS), value).prop_map(|(key, value)| format!("\"{key}\":{value}"));
        prop::collection::vec(entry, 0..3).prop_map(|entries| format!("{{{}}}", entries.join(",")))
    };
    let value = one_of(SCALARS).prop_map(String::from).prop_recursive(3, 8, 2, move |inner| {
        let items = prop::collection::vec(inner.clone(), 0..3);
        prop_oneof![items.prop_map(|items| format!("[{}]", items.join(","))), object(inner)]
    });
    object(value.boxed())
}

fn assert_text_decodes_like_value(text: &str) {
    let parse = |json: &[u8]| serde_json::from_slice::<Value>(json).map_err(|_| None);
    let raw: Probe = |fields| format!("{:?}", fields.take("X"));
    for probe in PROBES.iter().map(|(_, probe)| *probe).chain([raw]) {
        let expected = parse(text.as_bytes()).and_then(|value| decode(&value, probe).map_err(Some));
        assert_eq!(decode_json(text.as_bytes(), parse, probe), expected, "{text}");
    }
}

proptest! {
    #[test]
    fn text_decodes_like_its_value(text in json_text()) {
        assert_text_decodes_like_value(&text);
    }
}

#[test]
fn text_has_same_limits_as_value() {
    assert_text_decodes_like_value("{} {}");
    for size in [32, 33, 126, 127] {
        let list = "[".repeat(size) + &"]".repeat(size);
        assert_text_decodes_like_value(&format!(r#"{{"X":{list}}}"#));
        let map: Value = (0..size).map(|key| (key.to_string(), "")).collect();
        assert_text_decodes_like_value(&json!({"X": map}).to_string());
    }
}

#[test]
fn ordinary_text_needs_no_value() {
    let json = br#"{"service_tags": ["a\n"]}"#;
    let tags = decode_json(json, |_| Err(None), |fields| fields.strings("ServiceTags"));
    assert_eq!(tags, Ok(vec!["a\n".into()]));
}
