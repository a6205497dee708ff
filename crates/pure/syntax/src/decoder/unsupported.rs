//! Handling of known but unsupported fields from newer Consul releases.

use serde_json::Value;

use super::{Fields, Problem};

/// Returns `true` if `value` is the JSON form of a Go zero value.
pub fn is_zero_value(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(flag) => !flag,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.values().all(is_zero_value),
    }
}

impl Fields<'_, '_> {
    /// Consumes the field `name`, and reports it as unsupported unless it is absent or has a zero
    /// value.
    pub fn reject_if_set(&mut self, name: &'static str) {
        if let Some((path, _)) = self.take(name).filter(|(_, value)| !is_zero_value(value)) {
            self.problems.push(Problem::Unsupported { path });
        }
    }
}
