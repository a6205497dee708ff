//! Config entry fields that exist in Consul's Go client v1.34.5 but that Proconsul does not
//! support.
//!
//! The Go client sends some of these fields even when they are unset, so unset fields are dropped.
//! An entry that sets such a field is rejected, because ignoring `ExtAuthz` or `Invert` would
//! change which requests are allowed.

use std::borrow::Cow;

use serde_json::Value;
use syntax::decoder::{Problem, is_spelling_of, is_zero_value};

/// Entry kinds that the Go client defines but that are not supported.
pub(super) const NEWER_KINDS: [&str; 1] = ["rate-limit"];

/// The unsupported fields. Each row holds an entry kind, the dotted paths of the enclosing objects,
/// and the field names. If a path passes through a list, it applies to every element of the list.
const NEWER_FIELDS: &[(&str, &[&str], &[&str])] = &[
    ("api-gateway", &[""], &["TLS", "Defaults", "ExtAuthz"]),
    ("api-gateway", &["Listeners.TLS"], &["SDS"]),
    ("http-route", &["Rules.Filters", "Rules.Services.Filters"], &["ExtProc", "ExtAuthz"]),
    ("http-route", &["Rules.Matches.Headers"], &["Invert"]),
    ("http-route", &["Rules.Services"], &["TLS", "Limits"]),
    ("mesh", &["TLS.Incoming", "TLS.Outgoing"], &["ECDHCurves"]),
    ("tcp-route", &["Services"], &["TLS", "Limits"]),
    (
        "ingress-gateway",
        &["Defaults.PassiveHealthCheck", "Listeners.Services.PassiveHealthCheck"],
        OUTLIER_DETECTION_FIELDS,
    ),
    (
        "service-defaults",
        &["UpstreamConfig.Defaults.Limits", "UpstreamConfig.Overrides.Limits"],
        &["PassiveHealthCheck"],
    ),
    (
        "service-defaults",
        &[
            "UpstreamConfig.Defaults.PassiveHealthCheck",
            "UpstreamConfig.Overrides.PassiveHealthCheck",
        ],
        OUTLIER_DETECTION_FIELDS,
    ),
];

const OUTLIER_DETECTION_FIELDS: &[&str] =
    &["Consecutive5xx", "ConsecutiveGatewayFailure", "EnforcingConsecutiveGatewayFailure"];

/// Unsupported fields whose zero value means "not set". The others are pointers in Go, so even `0`
/// or `{"Enabled": false}` counts as set.
const UNSET_WHEN_ZERO: [&str; 4] = ["TLS", "ECDHCurves", "ExtProc", "Invert"];

/// Strips the unsupported fields from `entry`, reporting a problem for each one that is set.
pub(super) fn without_newer_fields<'v>(
    kind: &str,
    entry: &'v Value,
    problems: &mut Vec<Problem>,
) -> Cow<'v, Value> {
    let mut entry = Cow::Borrowed(entry);
    for (_, parents, names) in NEWER_FIELDS.iter().filter(|row| row.0 == kind) {
        for parent in *parents {
            let steps: Vec<&str> = parent.split_terminator('.').collect();
            remove_fields(entry.to_mut(), &steps, names, "", problems);
        }
    }
    entry
}

/// Follows the keys in `steps` down from `value` and removes the fields `names` from the objects
/// found there. Reports a problem for each removed field that was set. `path` is the location of
/// `value`, for error messages.
fn remove_fields(
    value: &mut Value,
    steps: &[&str],
    names: &[&str],
    path: &str,
    problems: &mut Vec<Problem>,
) {
    let child_path =
        |key: &str| if path.is_empty() { key.to_owned() } else { format!("{path}.{key}") };
    match (value, steps.split_first()) {
        (Value::Array(items), _) => {
            for (index, item) in items.iter_mut().enumerate() {
                remove_fields(item, steps, names, &format!("{path}[{index}]"), problems);
            }
        }
        (Value::Object(fields), Some((step, rest))) => {
            for (key, inner) in fields.iter_mut().filter(|(key, _)| is_spelling_of(key, step)) {
                remove_fields(inner, rest, names, &child_path(key), problems);
            }
        }
        (Value::Object(fields), None) => fields.retain(|key, value| {
            let Some(name) = names.iter().find(|name| is_spelling_of(key, name)) else {
                return true;
            };
            if !(value.is_null() || UNSET_WHEN_ZERO.contains(name) && is_zero_value(value)) {
                problems.push(Problem::Unsupported { path: child_path(key) });
            }
            false
        }),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::config_entry::ConfigEntry;

    #[test]
    fn accepts_unset_unsupported_fields() {
        let filters = json!({"Headers": null, "JWT": null, "ExtProc": null, "ExtAuthz": null});
        let rule = json!({"Filters": filters, "Services": [{"Name": "web", "Filters": filters}]});
        for (newer, older) in [
            (
                json!({"Kind": "api-gateway", "Name": "g", "TLS": {"Enabled": false}}),
                json!({"Kind": "api-gateway", "Name": "g"}),
            ),
            (
                json!({"Kind": "http-route", "Name": "r", "Rules": [rule]}),
                json!({"Kind": "http-route", "Name": "r", "Rules": [{"Services": [{"Name": "web"}]}]}),
            ),
        ] {
            assert_eq!(ConfigEntry::decode(&newer).unwrap(), ConfigEntry::decode(&older).unwrap());
        }
    }

    #[test]
    fn rejects_set_unsupported_fields() {
        let check = json!({"passive_health_check": {"consecutive_5xx": 0}});
        for (kind, mut entry, path) in [
            ("api-gateway", json!({"TLS": {"Enabled": true}}), "TLS"),
            ("api-gateway", json!({"ExtAuthz": {"Enabled": false}}), "ExtAuthz"),
            ("api-gateway", json!({"Listeners": [{"TLS": {"SDS": {}}}]}), "Listeners[0].TLS.SDS"),
            (
                "http-route",
                json!({"Rules": [{"Matches": [{"Headers": [{"Invert": true}]}]}]}),
                "Rules[0].Matches[0].Headers[0].Invert",
            ),
            (
                "mesh",
                json!({"TLS": {"Incoming": {"ECDHCurves": ["X25519"]}}}),
                "TLS.Incoming.ECDHCurves",
            ),
            ("tcp-route", json!({"Services": [{"Limits": {}}]}), "Services[0].Limits"),
            (
                "ingress-gateway",
                json!({"defaults": check}),
                "defaults.passive_health_check.consecutive_5xx",
            ),
        ] {
            entry["Kind"] = json!(kind);
            let error = ConfigEntry::decode(&entry).unwrap_err().to_string();
            let expected = format!("1 error occurred:\n\t* \"{path}\" is not supported; remove it");
            assert_eq!(error.trim_end(), expected);
        }
        let error = ConfigEntry::decode(&json!({"Kind": "rate-limit"})).unwrap_err();
        assert_eq!(error.to_string(), "config entries of kind \"rate-limit\" are not supported");
    }
}
