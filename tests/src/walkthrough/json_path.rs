//! Minimal JSON paths such as `0.Service.Port`. `*` matches any element and `.` is the root.

use serde_json::Value;

/// Returns all values that match `path`.
pub(super) fn select<'a>(value: &'a Value, path: &str) -> Vec<&'a Value> {
    let mut found = vec![value];
    for segment in path.split('.').filter(|segment| !segment.is_empty()) {
        found = found.into_iter().flat_map(|value| select_children(value, segment)).collect();
    }
    found
}

fn select_children<'a>(value: &'a Value, segment: &str) -> Vec<&'a Value> {
    match (value, segment) {
        (Value::Array(items), "*") => items.iter().collect(),
        (Value::Object(fields), "*") => fields.values().collect(),
        (Value::Array(items), index) => {
            index.parse::<usize>().ok().and_then(|index| items.get(index)).into_iter().collect()
        }
        (Value::Object(fields), name) => fields.get(name).into_iter().collect(),
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn selects_values_by_path() {
        let value = json!([{"A": {"B": 1}}, {"A": {"B": 2}}]);
        assert_eq!(select(&value, "1.A.B"), [&json!(2)]);
        assert_eq!(select(&value, "*.A.B"), [&json!(1), &json!(2)]);
        assert_eq!(select(&value, "."), [&value]);
        assert!(select(&value, "0.A.C").is_empty());
        assert!(select(&value, "7.A").is_empty());
    }
}
