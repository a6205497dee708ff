//! Records and restores the parts of a row's encoding that the store does not distinguish.
//!
//! Hints are a sparse copy of the row that the agent sent: only the values that differ from our
//! encoding of it. A hint is restored only while it means the same as the stored value, so outdated
//! or forged hints cannot change what a row says.

use consul_format::{GoValue, Value};
use model::catalog::EncodingHints;

/// Fields that an agent derives and compares, but that no server reads.
const AGENT_ONLY_FIELDS: [&str; 4] =
    ["MutualTLSMode", "ParsedFromCheck", "IngressHosts", "OutputMaxSize"];

/// The placeholder for a list item without hints.
const UNCHANGED: GoValue = GoValue::Bool(false);

/// Returns the hints that turn `encoded` back into `sent`.
pub(super) fn record(sent: &Value<'_>, encoded: &GoValue) -> EncodingHints {
    let encoded = encoded.to_bytes();
    let stored = Value::read(&mut &encoded[..]).ok();
    let hints = stored.and_then(|stored| difference("", sent, &stored));
    hints.map_or(EncodingHints::NONE, |hints| EncodingHints::new(hints.to_bytes()))
}

pub(super) fn restore(encoded: GoValue, hints: &EncodingHints) -> GoValue {
    let Some(Ok(hints)) = hints.bytes().map(|mut bytes| Value::read(&mut bytes)) else {
        return encoded;
    };
    let bytes = encoded.to_bytes();
    Value::read(&mut &bytes[..]).map_or(encoded, |stored| overlay("", &hints, &stored))
}

type Fields<'v, 'b> = std::collections::BTreeMap<&'b str, &'v Value<'b>>;

/// Indexes a map by key. The sender decides how many keys the map has, so a linear search for each
/// key could take quadratic time.
fn fields<'v, 'b>(value: &'v Value<'b>) -> Fields<'v, 'b> {
    let Value::Map(entries) = value else { return Fields::new() };
    entries.iter().filter_map(|(key, value)| Some((str::from_utf8(key).ok()?, value))).collect()
}

fn difference(name: &str, sent: &Value<'_>, stored: &Value<'_>) -> Option<GoValue> {
    if sent == stored {
        return None;
    }
    match (sent, stored) {
        _ if is_equivalent(name, sent, stored) => Some(sent.into()),
        (Value::Map(_), Value::Map(_) | Value::Nil) => {
            let stored = fields(stored);
            let hints = fields(sent).into_iter().filter_map(|(name, sent)| {
                let stored = stored.get(name).copied().unwrap_or(&Value::Nil);
                Some((name, difference(name, sent, stored)?))
            });
            let hints: Vec<_> = hints.collect();
            (!hints.is_empty()).then(|| GoValue::map(hints))
        }
        (Value::List(sent), Value::List(stored)) => {
            let hints: Vec<_> = sent
                .iter()
                .zip(stored)
                .map(|(sent, stored)| difference("", sent, stored))
                .collect();
            let has_hints = hints.iter().any(Option::is_some);
            has_hints.then(|| GoValue::list(hints.into_iter().map(|it| it.unwrap_or(UNCHANGED))))
        }
        _ => None,
    }
}

fn overlay(name: &str, hints: &Value<'_>, stored: &Value<'_>) -> GoValue {
    match (hints, stored) {
        _ if is_equivalent(name, hints, stored) => hints.into(),
        (Value::Map(_), Value::Map(_) | Value::Nil) => {
            let mut stored = fields(stored);
            let mut entries = Vec::new();
            for (name, hints) in fields(hints) {
                let stored = stored.remove(name).unwrap_or(&Value::Nil);
                entries.push((name, overlay(name, hints, stored)));
            }
            entries.extend(stored.into_iter().map(|(name, value)| (name, GoValue::from(value))));
            GoValue::map(entries)
        }
        (Value::List(hints), Value::List(stored)) if hints.len() == stored.len() => {
            GoValue::list(hints.iter().zip(stored).map(|(hints, item)| overlay("", hints, item)))
        }
        _ => stored.into(),
    }
}

fn is_equivalent(name: &str, sent: &Value<'_>, stored: &Value<'_>) -> bool {
    match (sent, stored) {
        _ if is_empty(sent) && is_empty(stored) => true,
        _ if AGENT_ONLY_FIELDS.contains(&name) && is_zero(stored) => !is_zero(sent),
        // A port beyond 16 bits is stored as none.
        (Value::Number(port), _) if name.ends_with("Port") && is_zero(stored) => {
            u16::try_from(*port).is_err()
        }
        (Value::Float(float), Value::Number(integer))
        | (Value::Number(integer), Value::Float(float)) => *float == *integer as f64,
        (Value::Bytes(sent), Value::Bytes(stored)) => {
            String::from_utf8_lossy(sent).as_bytes() == *stored
        }
        _ => false,
    }
}

fn is_empty(value: &Value<'_>) -> bool {
    match value {
        Value::List(items) => items.is_empty(),
        Value::Map(entries) => entries.is_empty(),
        other => other.is_nil(),
    }
}

fn is_zero(value: &Value<'_>) -> bool {
    matches!(value, Value::Nil | Value::Bool(false) | Value::Number(0) | Value::Bytes([]))
}
