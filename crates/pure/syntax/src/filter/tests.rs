//! Tests against results from go-bexpr 0.1.2.

use proptest::prelude::*;
use serde_json::json;

use super::*;

static ROW: [Field; 11] = [
    Field::new("Node", Kind::String),
    Field::new("Port", Kind::Int),
    Field::new("Native", Kind::Bool),
    Field::new("Weight", Kind::Float),
    Field::new("Tags", Kind::List(&Kind::String)),
    Field::new("Ports", Kind::List(&Kind::Int)),
    Field::new("Meta", Kind::Map(&Kind::String)),
    Field::new("Checks", Kind::List(&Kind::Object(&CHECK))),
    Field::new("Proxy", Kind::Object(&PROXY)),
    Field::new("Lists", Kind::List(&Kind::List(&Kind::String))),
    Field::new("PeerName", Kind::String),
];
static CHECK: [Field; 2] =
    [Field::new("Status", Kind::String), Field::new("Tags", Kind::List(&Kind::String))];
static PROXY: [Field; 1] = [Field::new("Upstreams", Kind::Map(&Kind::Object(&CHECK)))];

fn row() -> Value {
    json!({
        "Node": "web-1",
        "Port": 8080,
        "Native": true,
        "Weight": 1.5,
        "Tags": ["primary", "v2"],
        "Ports": [80, 443],
        "Meta": { "env": "prod", "rack no": "7" },
        "Checks": [{ "Status": "passing", "Tags": ["a"] }, { "Status": "critical" }],
        "Proxy": { "Upstreams": { "db": { "Status": "warning" } } },
        "Lists": [["a"], ["b"]],
        "PeerName": "cluster-02",
    })
}

fn error_message(text: &str) -> String {
    let error = Filter::new(text, &ROW).expect_err(text).to_string();
    let prefix = "Failed to create boolean expression evaluator: ";
    error.strip_prefix(prefix).unwrap_or_else(|| panic!("{error}")).to_owned()
}

fn assert_matches_row(cases: &[(&str, bool)], row: &Value) {
    for (text, expected) in cases {
        let filter = Filter::new(text, &ROW).unwrap_or_else(|error| panic!("{text}: {error}"));
        assert_eq!(filter.matches(row), *expected, "{text}");
    }
}

#[test]
fn compares_scalars() {
    assert_matches_row(
        &[
            ("", true),
            (r#"Node == "web-1""#, true),
            ("Node==`web-1`", true),
            ("Node != web", true),
            ("Port == 8080", true),
            (r#"Port == "0x1f90""#, true),
            ("Native == true", true),
            ("Native == T and Native != 0", true),
            ("Weight == 1.5", true),
            (r#"Weight == "15e-1""#, true),
            ("PeerName == `cluster-02`", true),
            ("web in Node", true),
            ("Node contains b", true),
            ("Node not contains web", false),
            ("Node matches `^web-[0-9]+$`", true),
            ("Node matches eb", true),
            ("Node not matches `(?i)WEB`", false),
        ],
        &row(),
    );
}

#[test]
fn traverses_lists_and_maps() {
    assert_matches_row(
        &[
            ("Checks.Status == passing", true),
            ("Checks.Status != passing", true),
            ("Checks.Status == warning", false),
            ("not Checks.Status == critical", false),
            ("a in Checks.Tags", true),
            ("Checks.Tags is empty", true),
            ("Checks is not empty", true),
            ("primary in Tags", true),
            ("Tags contains v1", false),
            ("v1 not in Tags", true),
            ("443 in Ports", true),
            ("81 not in Ports", true),
            ("env in Meta", true),
            ("prod in Meta", false),
            ("Meta.env == prod", true),
            (r#"Meta["rack no"] == 7"#, true),
            ("Meta[ `rack no` ] matches `\\d`", true),
            ("Meta is empty", false),
            ("Proxy.Upstreams.db.Status == warning", true),
            ("Lists is not empty", true),
        ],
        &row(),
    );
}

#[test]
fn missing_map_key_matches_go_bexpr() {
    assert_matches_row(
        &[
            ("Meta.x == y", false),
            ("Meta.x != y", true),
            ("y in Meta.x", false),
            ("y not in Meta.x", true),
            ("Meta.x matches y", true),
            ("Meta.x not matches y", true),
            ("Proxy.Upstreams.x.Tags is empty", true),
            ("Proxy.Upstreams.x.Tags is not empty", false),
        ],
        &row(),
    );
}

#[test]
fn missing_field_is_zero_value() {
    for row in
        [json!({}), json!(null), json!({ "Node": null, "Port": "x", "Tags": {}, "Meta": [] })]
    {
        assert_matches_row(
            &[
                (r#"Node == """#, true),
                ("Port == 0", true),
                ("Port != 1", true),
                ("Native == false", true),
                ("Weight == 0", true),
                ("Tags is empty", true),
                ("a not in Tags", true),
                ("Meta is empty", true),
                ("Meta.env == prod", false),
                ("Checks.Status != passing", false),
                ("Checks is empty", true),
                ("Node matches `^$`", true),
            ],
            &row,
        );
    }
}

#[test]
fn respects_precedence_and_parentheses() {
    assert_matches_row(
        &[
            ("Port == 1 and Port == 2 or Port == 8080", true),
            ("Port == 8080 or Port == 1 and Port == 2", true),
            ("(Port == 8080 or Port == 1) and Port == 2", false),
            ("not Port == 1 and Port == 2", false),
            ("not (Port == 1 and Port == 2)", true),
            ("not not Port == 8080", true),
            (" ( ( Port == 8080 ) )\n", true),
            ("not in Tags", false),
            ("is in Tags or not in Node or Node != or", true),
        ],
        &row(),
    );
}

#[test]
fn reports_syntax_errors() {
    let word = |column: usize, word: &str| {
        format!(
            "at character {column}: unexpected {word:?}: quote values that are not a single \
             word or number, and combine conditions with \"and\" or \"or\""
        )
    };
    let operator =
        "expected an operator: ==, !=, in, contains, matches, is empty, or a negated form";
    for (text, expected) in [
        ("Node == invalid-value", word(16, "-value")),
        ("(Node == a)or(Node == b)", word(12, "or(Node")),
        ("Node == a Node == b", word(11, "Node")),
        (" ", "at character 2: expected a field name or a value".to_owned()),
        ("Node == ", "at character 9: expected a field name or a value".to_owned()),
        ("Node", format!("at character 5: {operator}")),
        ("Node = a", format!("at character 5: {operator}")),
        ("é in Tags", "at character 1: expected a field name or a value".to_owned()),
        ("é == a", "at character 1: expected a field name or a value".to_owned()),
        ("(Node == a", "at character 11: expected a closing parenthesis".to_owned()),
        ("a in 7", "at character 6: expected a field name".to_owned()),
        ("Meta[a] == 1", "at character 6: expected a quoted map key".to_owned()),
        ("Meta[`a` == 1", "at character 10: expected a closing bracket".to_owned()),
        (r#"Node == "a"#, "at character 9: unterminated string".to_owned()),
        (
            "Port == 007",
            "at character 9: invalid number 007: put it in quotes if it is text".to_owned(),
        ),
        (
            "Node == 10.0.0.1",
            "at character 9: invalid number 10.0.0.1: put it in quotes if it is text".to_owned(),
        ),
        (
            r#"Node == "\q""#,
            "at character 9: invalid string: it contains a newline or an unknown escape; use \
             backticks for a raw string"
                .to_owned(),
        ),
    ] {
        assert_eq!(error_message(text), expected, "{text}");
    }
}

#[test]
fn reports_schema_errors() {
    for (text, expected) in [
        ("Checks.Nope == 1", r#"selector "Checks.Nope" is not valid: use one of Status, Tags"#),
        ("Node.x == 1", r#"selector "Node.x" is not valid"#),
        ("Tags.x == 1", r#"selector "Tags.x" is not valid"#),
        ("Node is empty", r#"operator "is empty" cannot be used with selector "Node""#),
        ("Tags == a", r#"operator "==" cannot be used with selector "Tags""#),
        ("Proxy is empty", r#"operator "is empty" cannot be used with selector "Proxy""#),
        ("Port not matches 1", r#"operator "not matches" cannot be used with selector "Port""#),
        ("a in Checks", r#"operator "in" cannot be used with selector "Checks""#),
        ("Port == x", r#"value "x" for selector "Port" is not a valid integer"#),
        ("1.5 in Ports", r#"value "1.5" for selector "Ports" is not a valid integer"#),
        ("Native == yes", r#"value "yes" for selector "Native" is not a valid boolean"#),
        ("Weight == x", r#"value "x" for selector "Weight" is not a valid number"#),
        (
            "Node matches `(`",
            r#"value "(" for selector "Node" is not a valid regular expression: unclosed group"#,
        ),
    ] {
        assert_eq!(error_message(text), expected, "{text}");
    }
    assert!(
        error_message("Nope == 1")
            .starts_with(r#"selector "Nope" is not valid: use one of Node, "#)
    );
}

#[test]
fn size_and_depth_are_bounded() {
    let deep = "(".repeat(30_000);
    assert_eq!(error_message(&deep), "the expression nests deeper than 100 levels");
    let nots = "not ".repeat(15_000);
    assert_eq!(error_message(&nots), "the expression nests deeper than 100 levels");
    let long = vec!["Port == 1"; 20_000].join(" or ");
    assert_eq!(error_message(&long), "the expression is longer than 65536 bytes");
    let many = vec!["Node matches a"; 33].join(" or ");
    assert_eq!(error_message(&many), "the expression has more than 32 patterns");
    let deep = |levels| format!("Node matches `{}a{}`", "(".repeat(levels), ")".repeat(levels));
    assert!(Filter::new(&deep(50), &ROW).is_ok());
    assert!(error_message(&deep(240)).contains("nest"), "{}", error_message(&deep(240)));
    let heavy = error_message(r"Node matches `(\w{500}){500}`");
    assert!(heavy.contains("is not a valid regular expression"), "{heavy}");
    let at_limit = format!("{}Port == 8080{}", "(".repeat(MAX_DEPTH), ")".repeat(MAX_DEPTH));
    assert_matches_row(
        &[(&at_limit, true), (&vec!["Port == 1"; 5_000].join(" or "), false)],
        &row(),
    );
}

#[test]
fn parses_integers_like_go() {
    for (text, expected) in [
        ("0", Some(0)),
        ("-12", Some(-12)),
        ("+12", Some(12)),
        ("1_000", Some(1000)),
        ("0x1F", Some(31)),
        ("0X_1f", Some(31)),
        ("0b101", Some(5)),
        ("0o17", Some(15)),
        ("017", Some(15)),
        ("0_17", Some(15)),
        ("9223372036854775807", Some(i64::MAX)),
        ("-9223372036854775808", Some(i64::MIN)),
        ("9223372036854775808", None),
        ("08", None),
        ("0x", None),
        ("_1", None),
        ("1__0", None),
        ("1_", None),
        ("+-1", None),
        ("", None),
        ("1.0", None),
        ("é", None),
    ] {
        assert_eq!(literal::parse_int(text), expected, "{text}");
    }
}

/// Tokens from which valid and invalid expressions are generated.
const TOKENS: [&str; 34] = [
    "Node",
    "Port",
    "Meta",
    "Checks",
    "Tags",
    ".",
    "[",
    "]",
    "\"",
    "`",
    "(",
    ")",
    " ",
    " ",
    " ",
    "==",
    "!=",
    " in ",
    " not ",
    "not ",
    " contains ",
    " matches ",
    " is empty",
    " or ",
    " and ",
    "a",
    "1",
    "-",
    "\\",
    "0x",
    "é",
    "\n",
    "Status",
    "\\u12",
];

proptest! {
    #[test]
    fn arbitrary_input_never_panics(text: String) {
        if let Ok(filter) = Filter::new(&text, &ROW) {
            filter.matches(&row());
        }
    }

    #[test]
    fn arbitrary_token_sequences_never_panic(words in prop::collection::vec(prop::sample::select(&TOKENS[..]), 0..24)) {
        if let Ok(filter) = Filter::new(&words.concat(), &ROW) {
            filter.matches(&row());
        }
    }

    #[test]
    fn quoted_values_round_trip(text in "[^`\r]*") {
        let row = json!({ "Node": text });
        let filter = Filter::new(&format!("Node == `{text}`"), &ROW).expect("expression should be valid");
        prop_assert!(filter.matches(&row));
        let escaped: String = text.chars().map(|c| format!("\\U{:08x}", u32::from(c))).collect();
        let filter = Filter::new(&format!("Node == \"{escaped}\""), &ROW).expect("expression should be valid");
        prop_assert!(filter.matches(&row));
    }

    #[test]
    fn not_inverts_result(port: i64, operand: i64, name in "[a-c]{0,3}") {
        let row = json!({ "Port": port, "Node": name });
        let text = format!("(Port == {operand} or Node contains a)");
        let plain = Filter::new(&text, &ROW).expect("expression should be valid").matches(&row);
        let negated = Filter::new(&format!("not {text}"), &ROW).expect("expression should be valid");
        prop_assert_eq!(negated.matches(&row), !plain);
        prop_assert_eq!(plain, port == operand || name.contains('a'));
    }
}
