//! Tests that filter evaluation is bounded, and that exhausting the budget never produces a match.

use serde_json::json;

use super::*;

static ROW: [Field; 2] =
    [Field::new("Name", Kind::String), Field::new("Tags", Kind::List(&Kind::String))];

#[test]
fn over_budget_selector_never_matches_even_when_negated() {
    let (short, long) = (json!({"Name": "ab"}), json!({"Name": "ab".repeat(10_000)}));
    for (text, matches_short) in [
        ("Name matches `[ab]{900}c|a`", true),
        ("Name not matches `[ab]{900}c`", true),
        ("not Name matches `[ab]{900}c`", true),
        ("not (Name matches `[ab]{900}c` and Name == x)", true),
        ("not not Name matches `[ab]{900}c`", false),
    ] {
        let filter = Filter::new(text, &ROW).unwrap();
        assert_eq!(filter.matches(&short), matches_short, "{text}");
        assert!(!filter.matches(&long), "{text}");
        assert_eq!(filter.evaluate(&long, 1_000), Err(BudgetExceeded(1_000)), "{text}");
    }
}

#[test]
fn plain_comparisons_consume_budget() {
    let filter = Filter::new(&vec!["x in Tags"; 100].join(" or "), &ROW).unwrap();
    let row = json!({"Tags": vec!["a"; 100]});
    assert_eq!(filter.evaluate(&row, 20_000), Ok(false));
    assert_eq!(filter.evaluate(&row, 5_000), Err(BudgetExceeded(5_000)));
}

#[test]
fn patterns_share_one_size_limit() {
    let repeated = |count| vec![r"Name matches `\pL{18}`"; count].join(" or ");
    assert!(Filter::for_listing(&repeated(1), &ROW, MAX_PATTERN_BYTES).is_ok());
    let error = Filter::for_listing(&repeated(32), &ROW, MAX_PATTERN_BYTES).unwrap_err();
    assert!(error.to_string().contains("exceed the size limit"), "{error}");
}

#[test]
fn selectors_accept_only_go_regex_syntax() {
    let text = "not Name matches `(?x) a`";
    assert!(Filter::new(text, &ROW).is_err());
    let filter = Filter::for_listing(text, &ROW, MAX_PATTERN_BYTES).unwrap();
    assert!(filter.matches(&json!({"Name": "b"})) && !filter.matches(&json!({"Name": "a"})));
}
