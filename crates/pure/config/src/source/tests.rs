//! Tests of source parsing and its errors.

use super::*;
use proptest::prelude::*;
use serde_json::json;

fn parse(text: &str) -> Source {
    Source::parse("t.hcl", text, Format::Hcl).unwrap()
}

fn parse_error(text: &str, format: Format) -> String {
    Source::parse("t.x", text, format).unwrap_err().to_string()
}

fn values(source: &Source) -> Vec<(&str, Value)> {
    source.settings.iter().map(|setting| (setting.path.as_str(), setting.value.clone())).collect()
}

#[test]
fn settings_record_path_value_and_origin() {
    let source = parse("server = \"true\"\nports {\n  http = 1\n}\nnode_meta { rack = \"7\" }\n");
    assert_eq!(
        values(&source),
        [("server", json!(true)), ("ports.http", json!(1)), ("node_meta", json!({"rack": "7"}))]
    );
    assert_eq!(source.settings[1].origin.to_string(), "t.hcl line 3");
}

#[test]
fn rejects_values_that_might_not_be_read_back() {
    let error = |config: &str| {
        parse_error(&["service { proxy { config { ", config, " } } }"].concat(), Format::Hcl)
    };
    assert!(error(r#"a { "$serde_json::private::RawValue" = 1 }"#).contains("is reserved"));
    assert!(error(&["a {".repeat(60), "}".repeat(60)].concat()).contains("deeper than 118"));
}

#[test]
fn escapes_newline_in_unknown_key() {
    let text = parse_error(r#"{"a\nb": 1}"#, Format::Json);
    assert!(text.contains("* invalid config key a\\nb"), "{text}");
}

#[test]
fn json_and_hcl_are_equivalent() {
    let json = r#"{"Ports": {"HTTP": 1}, "services": [{"name": "a", "check": {"ttl": "1s"}}], "segments": null}"#;
    let hcl = r#"ports { http = 1 } services { name = "a" check { ttl = "1s" } }"#;
    let from_json = Source::parse("t.json", json, Format::Json).unwrap();
    assert_eq!(values(&from_json), values(&parse(hcl)));
    assert_eq!(
        values(&parse(json)),
        values(&from_json),
        "input that starts with a brace should be parsed as JSON"
    );
}

#[test]
fn empty_input_and_sections_yield_no_settings() {
    for text in
        ["", "\n", "addresses {}", "acl { tokens {} }", "{\"addresses\": null, \"acl\": []}"]
    {
        assert!(parse(text).settings.is_empty(), "{text}");
    }
}

#[test]
fn lists_all_unknown_keys_with_position_and_suggestion() {
    assert_eq!(
        parse_error("bootstrap_expct = 1\nports { htpp = 1 }\nnonsense = 1\n", Format::Hcl),
        "failed to parse t.x: 3 errors occurred:\n\
         \t* invalid config key bootstrap_expct (line 1, column 1; did you mean bootstrap_expect?)\n\
         \t* invalid config key ports.htpp (line 2, column 9; did you mean ports.http?)\n\
         \t* invalid config key nonsense (line 3, column 1)\n\n"
    );
}

#[test]
fn single_unknown_key_matches_consul_format() {
    assert_eq!(
        parse_error("{\"nonsense\": 1}", Format::Json),
        "failed to parse t.x: 1 error occurred:\n\t* invalid config key nonsense (line 1, column 2)\n\n"
    );
}

#[test]
fn type_errors_state_expected_type() {
    assert_eq!(
        parse_error("datacenter = 1\nports = 2\n", Format::Hcl),
        "failed to parse t.x: 2 errors occurred:\n\
         \t* datacenter must be a string, not a number (line 1, column 1)\n\
         \t* ports must be an object, not a number (line 2, column 1)\n\n"
    );
}

#[test]
fn syntax_errors_report_position() {
    assert_eq!(
        parse_error("a = \"x", Format::Hcl),
        "failed to parse t.x: At 1:7: literal not terminated"
    );
    assert!(
        parse_error("{\n\"server\" true}", Format::Json)
            .starts_with("failed to parse t.x: At 2:10: expected `:`")
    );
    assert!(
        parse_error("server = true", Format::Json).starts_with("failed to parse t.x: At 1:1: ")
    );
    assert_eq!(
        parse_error("[1]", Format::Json),
        "failed to parse t.x: At 1:1: expected an object at the top level, found a list"
    );
}

#[test]
fn deprecated_keys_map_to_replacements() {
    let source = parse(
        "ui = true\nstart_join = [\"a\"]\nretry_join = [\"b\"]\nacl { tokens { master = \"x\" } }\n",
    );
    assert_eq!(
        values(&source),
        [
            ("retry_join", json!(["b", "a"])),
            ("ui_config.enabled", json!(true)),
            ("acl.tokens.initial_management", json!("x")),
        ]
    );
    let lines: Vec<String> = source.warnings.iter().map(ToString::to_string).collect();
    assert_eq!(
        lines,
        [
            "The 'ui' field is deprecated. Use the 'ui_config.enabled' field instead.",
            "The 'start_join' field is deprecated. Use the 'retry_join' field instead.",
            "The 'acl.tokens.master' field is deprecated. Use the 'acl.tokens.initial_management' field instead.",
        ]
    );
}

#[test]
fn new_key_overrides_deprecated_key() {
    let source = parse("ui = true\nui_config { enabled = false }\n");
    assert_eq!(values(&source), [("ui_config.enabled", json!(false))]);
}

#[test]
fn warns_about_obsolete_keys() {
    let source = parse("acl_enforce_version_8 = true");
    assert_eq!(
        source.warnings[0].to_string(),
        "config key \"acl_enforce_version_8\" is deprecated and should be removed"
    );
}

#[test]
fn single_definitions_are_appended_to_lists() {
    let source =
        parse("service { name = \"a\" }\nservices = [ { name = \"b\" } ]\ncheck { id = \"c\" }\n");
    assert_eq!(
        values(&source),
        [("services", json!([{"name": "b"}, {"name": "a"}])), ("checks", json!([{"id": "c"}]))]
    );
}

#[test]
fn every_default_parses() {
    for dev in [false, true] {
        let expected = keys::all()
            .filter(|key| !key.default.is_empty() || (dev && !key.dev.is_empty()))
            .count();
        assert_eq!(Source::defaults(dev).settings.len(), expected);
    }
}

proptest! {
    #[test]
    fn arbitrary_text_never_panics(text in ".{0,200}", json: bool) {
        let _ = Source::parse("t", &text, if json { Format::Json } else { Format::Hcl });
    }

    #[test]
    fn arbitrary_token_sequences_never_panic(
        tokens in prop::collection::vec(
            prop::sample::select(vec![
                "server", "ports", "http", "acl", "tokens", "service", "ui", "node_meta", "\"x\"", "{", "}", "[", "]",
                "=", ":", ",", "1", "-1", "true", "null", "\n", "<<E\n", "E\n", "#", "/*", "*/", "${",
            ]),
            0..40,
        ),
    ) {
        let text = tokens.join(" ");
        let _ = Source::parse("t", &text, Format::Hcl);
        let _ = Source::parse("t", &text, Format::Json);
    }
}

#[test]
fn type_error_names_the_element() {
    for (text, expected) in [
        (r#"{"node_meta": {"z": "", "a": null}}"#, "node_meta.a must be a string, not null"),
        (r#"{"retry_join": ["a", 1]}"#, "retry_join[1] must be a string, not a number"),
    ] {
        let error = Source::parse("a.json", text, Format::Json).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}
