//! Compares JSON values: objects by key regardless of order, arrays by position.

use serde_json::Value;

use crate::difference::Difference;
use crate::mask::Normalizer;

/// Keys whose values vary between runs, such as Raft indexes, hashes, serial numbers and network
/// coordinates. They are compared by JSON type rather than by value.
const VOLATILE_KEYS: [&str; 15] = [
    "CreateIndex",
    "ModifyIndex",
    "LockIndex",
    "LastIndex",
    "Index",
    "LastTerm",
    "Hash",
    "ContentHash",
    "LTime",
    "SerialNumber",
    "Coord",
    "Prerelease",
    "Revision",
    "SHA",
    "envoy",
];

/// Compares two JSON values and appends each difference to `differences`. `location` is the path of
/// the values within the response. `normalizer` is applied to the `replayed` value only.
pub(crate) fn compare(
    location: &str,
    golden: &Value,
    replayed: &Value,
    normalizer: &Normalizer,
    differences: &mut Vec<Difference>,
) {
    match (golden, replayed) {
        (Value::Object(expected), Value::Object(actual)) => {
            for (key, value) in expected {
                let location = format!("{location}.{key}");
                match actual.get(key) {
                    None => differences.push(Difference::missing(&location, &abbreviate(value))),
                    // The first heartbeat is sent after 15 seconds, so `LastHeartbeat` may or may
                    // not be set, depending on the speed of the replay.
                    Some(Value::Null | Value::String(_)) if key == "LastHeartbeat" => {}
                    Some(other) if VOLATILE_KEYS.contains(&key.as_str()) => {
                        compare_types(&location, value, other, differences)
                    }
                    Some(other) => compare(&location, value, other, normalizer, differences),
                }
            }
            for (key, value) in actual.iter().filter(|(key, _)| !expected.contains_key(*key)) {
                differences
                    .push(Difference::extra(&format!("{location}.{key}"), &abbreviate(value)));
            }
        }
        (Value::Array(expected), Value::Array(actual)) => {
            if expected.len() != actual.len() {
                let (expected, actual) = (expected.len().to_string(), actual.len().to_string());
                differences.push(Difference::changed(
                    &format!("{location} rows"),
                    &expected,
                    &actual,
                ));
            }
            for (row, (value, other)) in expected.iter().zip(actual).enumerate() {
                compare(&format!("{location}[{row}]"), value, other, normalizer, differences);
            }
        }
        (Value::String(expected), Value::String(actual)) => {
            let (expected, actual) =
                (Normalizer::default().mask(expected), normalizer.mask(actual));
            let (expected, actual) =
                (mask_connection_refused(&expected), mask_connection_refused(&actual));
            if expected != actual {
                differences.push(Difference::changed(
                    location,
                    &format!("{expected:?}"),
                    &format!("{actual:?}"),
                ));
            }
        }
        (Value::Number(expected), Value::Number(actual)) => {
            let mapped = actual.as_u64().map(|number| normalizer.map_port(number));
            let same = expected == actual || (mapped.is_some() && mapped == expected.as_u64());
            if !same {
                differences.push(Difference::changed(
                    location,
                    &expected.to_string(),
                    &actual.to_string(),
                ));
            }
        }
        _ if golden == replayed => {}
        _ => differences.push(Difference::changed(
            location,
            &abbreviate(golden),
            &abbreviate(replayed),
        )),
    }
}

/// Returns an empty string if `text` is a "connection refused" check output, and `text` otherwise.
/// A sidecar's first TCP check may or may not have run when the response is read.
fn mask_connection_refused(text: &str) -> &str {
    let refused = text.starts_with("dial tcp ") && text.ends_with("connect: connection refused");
    if refused { "" } else { text }
}

/// Reports a difference only if the JSON types differ, or if one number is zero and the other is
/// not.
fn compare_types(
    location: &str,
    golden: &Value,
    replayed: &Value,
    differences: &mut Vec<Difference>,
) {
    let same = match (golden, replayed) {
        (Value::Number(expected), Value::Number(actual)) => {
            (expected.as_f64() == Some(0.0)) == (actual.as_f64() == Some(0.0))
        }
        _ => std::mem::discriminant(golden) == std::mem::discriminant(replayed),
    };
    if !same {
        differences.push(Difference::changed(location, &abbreviate(golden), &abbreviate(replayed)));
    }
}

fn abbreviate(value: &Value) -> String {
    let text = value.to_string();
    match text.char_indices().nth(80) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn differences(golden: Value, replayed: Value) -> Vec<String> {
        let mut differences = Vec::new();
        compare("body", &golden, &replayed, &Normalizer::default(), &mut differences);
        differences.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn ignores_key_order_and_masked_values() {
        let golden = json!({"A": 1, "ID": "6453a2b1-8aa5-51b1-7d99-d17922300309", "ModifyIndex": 7, "Output": ""});
        let refused = "dial tcp 127.0.0.1:21000: connect: connection refused";
        let replayed = json!({"ModifyIndex": 90, "Output": refused, "ID": "00000000-8aa5-51b1-7d99-d17922300309", "A": 1});
        assert_eq!(differences(golden, replayed), Vec::<String>::new());
    }

    #[test]
    fn reports_every_kind_of_difference() {
        let golden =
            json!({"A": 1, "B": "x", "C": [1, 2], "D": null, "E": {"F": true}, "ModifyIndex": 3});
        let replayed =
            json!({"A": 2, "B": "y", "C": [2], "D": [], "E": {"G": true}, "ModifyIndex": 0});
        let expected = [
            "body.A: 1 became 2",
            "body.B: \"x\" became \"y\"",
            "body.C rows: 2 became 1",
            "body.C[0]: 1 became 2",
            "body.D: null became []",
            "body.E.F: true is missing",
            "body.E.G: true is new",
            "body.ModifyIndex: 3 became 0",
        ];
        assert_eq!(differences(golden, replayed), expected);
    }
}
