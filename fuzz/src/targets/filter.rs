//! Fuzzes filter expressions (`syntax::filter`).

use std::sync::LazyLock;

use serde_json::{Value, json};
use syntax::filter::{Field, Filter, Kind};

use crate::invariant;

/// Tokens that the mutator may insert.
pub const DICTIONARY: &[&str] = &[
    "Node",
    "Meta",
    "Meta.rack",
    "Meta[\"a b\"]",
    "Checks.Status",
    "Tags",
    "Port",
    "Weight",
    "Enabled",
    " == ",
    " != ",
    " in ",
    " not in ",
    " contains ",
    " not contains ",
    " matches ",
    " not matches ",
    " is empty",
    " is not empty",
    " and ",
    " or ",
    "not ",
    "(",
    ")",
    "passing",
    "\"a\"",
    "`a`",
    "1.5",
    "-7",
    "true",
    "\"^w.*$\"",
    "[",
];

static ROW_FIELDS: [Field; 8] = [
    Field::new("Node", Kind::String),
    Field::new("Meta", Kind::Map(&Kind::String)),
    Field::new("Checks", Kind::List(&Kind::Object(&CHECK_FIELDS))),
    Field::new("Tags", Kind::List(&Kind::String)),
    Field::new("Port", Kind::Int),
    Field::new("Weight", Kind::Float),
    Field::new("Enabled", Kind::Bool),
    Field::new("Ports", Kind::List(&Kind::Int)),
];
static CHECK_FIELDS: [Field; 2] =
    [Field::new("Status", Kind::String), Field::new("Node", Kind::String)];

static SAMPLE_ROWS: LazyLock<[Value; 3]> = LazyLock::new(|| {
    [
        json!({
            "Node": "web-1", "Meta": {"rack": "7", "a b": ""}, "Tags": ["a", "v1"], "Port": 80, "Weight": 1.5,
            "Enabled": true, "Ports": [1, 2],
            "Checks": [{"Status": "critical", "Node": "web-1"}, {"Status": "passing", "Node": ""}],
        }),
        json!({"Node": 7, "Meta": null, "Checks": {}, "Port": "80"}),
        json!(null),
    ]
});

/// Checks that negating an expression inverts its result and that parentheses do not change the
/// result. Also checks that each error is a single line that starts with Consul's error prefix.
///
/// # Panics
/// Panics if an invariant is violated.
pub fn run(data: &[u8]) {
    let Some(text) = invariant::as_utf8(data) else { return };
    let filter = match Filter::new(text, &ROW_FIELDS) {
        Ok(filter) => filter,
        Err(error) => {
            let error = error.to_string();
            assert!(
                error.starts_with("Failed to create boolean expression evaluator: "),
                "{error}"
            );
            return invariant::assert_one_line(&error, data);
        }
    };
    let evaluate =
        |filter: &Filter| SAMPLE_ROWS.iter().map(|row| filter.matches(row)).collect::<Vec<_>>();
    let results = evaluate(&filter);
    if text.is_empty() {
        assert!(results.iter().all(|matched| *matched), "an empty filter must match every row");
        return;
    }
    // The wrapped expression may exceed the depth or length limit, so a parse error is ignored.
    if let Ok(parenthesized) = Filter::new(&format!("({text})"), &ROW_FIELDS) {
        assert_eq!(evaluate(&parenthesized), results, "parentheses must not change the result");
    }
    if let Ok(negated) = Filter::new(&format!("not ({text})"), &ROW_FIELDS) {
        assert!(
            evaluate(&negated).iter().zip(&results).all(|(a, b)| a != b),
            "`not` must invert the result"
        );
    }
}
