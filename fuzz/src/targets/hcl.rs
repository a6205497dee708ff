//! Fuzzes arbitrary HCL and JSON text (`syntax::hcl`).

use serde_json::Value;
use syntax::hcl::{HclError, as_list, as_object, parse};

use crate::invariant;

/// Tokens that the mutator may insert.
pub const DICTIONARY: &[&str] = &[
    "<<EOF\n",
    "<<-EOF\n",
    "\nEOF\n",
    "# c\n",
    "// c\n",
    "/* c */",
    "${",
    "= {",
    "key",
    "\"label\"",
    "0x1F",
    "1e3",
    "0644",
    "-1",
    "true",
    "[ ",
    " ]",
    "{ ",
    " }\n",
    "\\U0001F600",
    "\\101",
    "\r\n",
];

/// Checks that a parsed value, once serialized to JSON, parses identically with the HCL parser and
/// `serde_json`, and that error positions lie within the input.
///
/// # Panics
///
/// Panics if an invariant is violated.
pub fn run(data: &[u8]) {
    let Some(text) = invariant::as_utf8(data) else { return };
    match parse(text) {
        Ok(value) => check_value(&value, data),
        Err(error) => check_error(&error, text),
    }
}

fn check_value(value: &Value, data: &[u8]) {
    assert!(value.is_object(), "the root must be an object");
    let json = value.to_string();
    invariant::assert_bounded("JSON", json.len(), data);
    // The JSON parsers may reject a value that is nested as deeply as HCL allows. Skip the
    // comparison in that case.
    if let (Ok(reparsed), Ok(plain)) = (parse(&json), serde_json::from_str::<Value>(&json)) {
        // Compare the results of the two JSON parsers rather than comparing with the original
        // value, because floats may round differently.
        assert_eq!(reparsed, plain, "reparsing must not change the shape");
    }
    check_accessors(value);
}

fn check_accessors(value: &Value) {
    for item in as_list(value) {
        if !std::ptr::eq(item, value) {
            check_accessors(item);
        }
    }
    if let Some(object) = as_object(value) {
        assert!(!object.is_empty() || value != &Value::Null);
    }
    if let Value::Object(object) = value {
        object.values().for_each(check_accessors);
    }
}

fn check_error(error: &HclError, text: &str) {
    invariant::assert_one_line(&error.to_string(), text.as_bytes());
    let lines = text.split('\n').count();
    assert!((1..=lines).contains(&error.line), "line {} of {lines}", error.line);
    let max_line_len = text.split('\n').map(str::len).max().unwrap_or_default();
    assert!(
        (1..=max_line_len + 2).contains(&error.column),
        "column {} of {max_line_len}",
        error.column
    );
}
