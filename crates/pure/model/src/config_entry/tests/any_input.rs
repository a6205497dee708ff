//! Property tests: entries are untrusted input and must never cause a panic.

use proptest::{collection::vec, prelude::*, sample::select};
use serde_json::{Map, Value};

use super::{ConfigEntry, KINDS, samples};

const SAMPLE_STRINGS: [&str; 11] =
    ["", "*", "allow", "web", "5s", "-1s", "-1", "maglev", "file", "1.2.3.4", "TLSv1_3"];

/// Returns every JSON key that occurs in the sample entries, plus a few keys that the samples lack.
fn known_keys() -> Vec<String> {
    fn collect_keys(value: &Value, keys: &mut Vec<String>) {
        match value {
            Value::Object(map) => map.iter().for_each(|(key, value)| {
                keys.push(key.clone());
                collect_keys(value, keys);
            }),
            Value::Array(items) => items.iter().for_each(|item| collect_keys(item, keys)),
            _ => {}
        }
    }
    let mut keys = vec!["Nope".to_owned(), "Partition".to_owned(), "RateLimits".to_owned()];
    for entry in samples::all() {
        collect_keys(&serde_json::to_value(&entry).unwrap(), &mut keys);
    }
    keys.sort();
    keys.dedup();
    keys
}

fn any_value() -> impl Strategy<Value = Value> {
    let single = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        any::<f64>().prop_map(Value::from),
        (-2_i64..3).prop_map(Value::from),
        select(&SAMPLE_STRINGS[..]).prop_map(Value::from),
        any::<String>().prop_map(Value::from),
    ];
    single.prop_recursive(4, 24, 3, |inner| {
        let object = vec((select(known_keys()), inner.clone()), 0..5)
            .prop_map(|pairs| Value::Object(Map::from_iter(pairs)));
        prop_oneof![3 => object, 1 => vec(inner, 0..3).prop_map(Value::Array)]
    })
}

/// Generates the JSON of a sample entry in which one value is replaced by an arbitrary value.
fn any_mutated_sample() -> impl Strategy<Value = Value> {
    let samples: Vec<Value> =
        samples::all().iter().map(|entry| serde_json::to_value(entry).unwrap()).collect();
    (select(samples), any::<prop::sample::Index>(), any_value()).prop_map(
        |(mut json, index, new)| {
            let mut paths = Vec::new();
            collect_json_pointers("", &json, &mut paths);
            if let Some(value) = json.pointer_mut(index.get::<String>(&paths)) {
                *value = new;
            }
            json
        },
    )
}

fn collect_json_pointers(path: &str, value: &Value, paths: &mut Vec<String>) {
    match value {
        Value::Object(map) => map.iter().for_each(|(key, value)| {
            let key = key.replace('~', "~0").replace('/', "~1");
            collect_json_pointers(&format!("{path}/{key}"), value, paths);
        }),
        Value::Array(items) => items.iter().enumerate().for_each(|(i, item)| {
            collect_json_pointers(&format!("{path}/{i}"), item, paths);
        }),
        _ => {}
    }
    paths.push(path.to_owned());
}

/// Checks that decoding does not panic, and that a valid entry round-trips through MessagePack and
/// JSON.
fn assert_round_trips_if_valid(json: &Value) {
    let Ok(mut entry) = ConfigEntry::decode(json) else { return };
    if entry.normalize().is_err() {
        return;
    }
    let bytes = rmp_serde::to_vec_named(&entry).unwrap();
    assert_eq!(rmp_serde::from_slice::<ConfigEntry>(&bytes).unwrap(), entry);
    let mut again = ConfigEntry::decode(&serde_json::to_value(&entry).unwrap()).unwrap();
    again.normalize().unwrap();
    assert_eq!(again.kind(), entry.kind());
    let mut twice = entry.clone();
    twice.normalize().unwrap();
    assert_eq!(twice, entry, "normalize is idempotent");
}

proptest! {
    #[test]
    fn arbitrary_objects_never_panic(kind in select(&KINDS[..]), value in any_value()) {
        let mut json = value;
        if let Some(map) = json.as_object_mut() {
            map.insert("Kind".to_owned(), kind.into());
        }
        assert_round_trips_if_valid(&json);
    }

    #[test]
    fn mutated_entries_fail_cleanly_or_round_trip(json in any_mutated_sample()) {
        assert_round_trips_if_valid(&json);
    }
}
