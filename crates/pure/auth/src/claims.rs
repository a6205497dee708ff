//! Validation of JWT claims and their mapping to identity attributes.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use syntax::{
    decoder::Fields,
    duration::GoDuration,
    filter::{Field, Kind},
};

use super::Attributes;
use model::Str;

/// Default leeway used to derive a missing `exp` or `nbf` claim, in seconds.
const DEFAULT_LEEWAY_SECS: i64 = 150;
/// Default clock skew tolerance, in seconds.
const DEFAULT_CLOCK_SKEW_SECS: i64 = 60;

/// Maximum magnitude of a numeric claim, 2^53 - 1. Consul rounds larger numbers, so a selector
/// would see different values in Consul and in Proconsul.
const MAX_SAFE_INTEGER: f64 = 9_007_199_254_740_991.0;

const SELECTOR_FIELDS: &[Field] = &[
    Field::new("value", Kind::Map(&Kind::String)),
    Field::new("list", Kind::Map(&Kind::List(&Kind::String))),
];

/// Mappings from claims to attribute names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClaimMappings {
    /// Scalar claims, exposed as `value.NAME`.
    pub values: BTreeMap<Str, Str>,
    /// List claims, exposed as `list.NAME`.
    pub lists: BTreeMap<Str, Str>,
}

impl ClaimMappings {
    pub(super) fn read(fields: &mut Fields<'_, '_>) -> Self {
        Self {
            values: fields.string_map("ClaimMappings"),
            lists: fields.string_map("ListClaimMappings"),
        }
    }
}

/// Leeways for time claim validation. Zero selects the default; a negative value disables the
/// leeway.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Leeways {
    /// Assumed lifetime of a token without `exp`.
    pub expiration_leeway: GoDuration,
    /// Validity period of a token that has neither `nbf` nor `iat`. Such a token becomes valid this
    /// long before `exp`.
    pub not_before_leeway: GoDuration,
    /// Tolerated clock skew.
    pub clock_skew_leeway: GoDuration,
}

fn leeway_secs(leeway: GoDuration, default: i64) -> i64 {
    match leeway.0 {
        0 => default,
        nanoseconds => (nanoseconds / 1_000_000_000).max(0),
    }
}

/// Returns a time claim in seconds since the Unix epoch, or `None` if it is missing or null.
pub(super) fn time_claim(claims: &Value, name: &str) -> Result<Option<i64>, String> {
    let Some(value) = claims.get(name).filter(|value| !value.is_null()) else { return Ok(None) };
    let time = value.as_f64().filter(|time| time.abs() <= MAX_SAFE_INTEGER);
    time.map(|time| Some(time as i64))
        .ok_or_else(|| format!("the claim {name:?} is not a timestamp"))
}

/// Checks the types of the registered string claims (RFC 7519, 4.1). A malformed `aud` must not be
/// treated as absent. As in Consul, a null `aud` is accepted only with OIDC discovery.
pub(super) fn check_registered_claims(claims: &Value, uses_discovery: bool) -> Result<(), String> {
    let is_malformed = |name: &&str| !(claims[*name].is_null() || claims[*name].is_string());
    if let Some(name) = ["iss", "sub", "jti"].into_iter().find(is_malformed) {
        return Err(format!("error validating claims: the claim {name:?} must be a string"));
    }
    match claims.get("aud") {
        None | Some(Value::String(_)) => Ok(()),
        Some(Value::Null) if uses_discovery => Ok(()),
        Some(Value::Array(all)) if all.iter().all(Value::is_string) => Ok(()),
        Some(_) => {
            Err("error validating claims: the claim \"aud\" must be a string or a list of strings"
                .to_owned())
        }
    }
}

impl Leeways {
    /// Checks that the claims are valid at `now`, in seconds since the Unix epoch.
    pub(super) fn check_time_claims(self, claims: &Value, now: i64) -> Result<(), String> {
        let claim_or_zero = |name: &str| time_claim(claims, name).map(Option::unwrap_or_default);
        let issued = claim_or_zero("iat")?;
        let not_before = claim_or_zero("nbf")?;
        let expires = claim_or_zero("exp")?;
        if issued == 0 && not_before == 0 && expires == 0 {
            let text = "no issue time, notbefore, or expiration time encoded in token";
            return Err(text.to_owned());
        }
        let expires = match expires {
            0 => issued
                .max(not_before)
                .saturating_add(leeway_secs(self.expiration_leeway, DEFAULT_LEEWAY_SECS)),
            expires => expires,
        };
        let not_before = match (not_before, issued) {
            (0, 0) => {
                expires.saturating_sub(leeway_secs(self.not_before_leeway, DEFAULT_LEEWAY_SECS))
            }
            (0, issued) => issued,
            (not_before, _) => not_before,
        };
        let skew = leeway_secs(self.clock_skew_leeway, DEFAULT_CLOCK_SKEW_SECS);
        let invalid = |reason: &str| Err(format!("error validating claims: {reason}"));
        if now.saturating_add(skew) < not_before {
            return invalid("token not valid yet (nbf)");
        }
        // `now` is rounded down to whole seconds, so the token has already expired if the two
        // values are equal.
        if now.saturating_sub(skew) >= expires {
            return invalid("token is expired (exp)");
        }
        if now.saturating_add(skew) < issued {
            return invalid("token issued in the future (iat)");
        }
        Ok(())
    }
}

/// Checks the `aud` claim against the bound audiences. If `strict` is set and no audiences are
/// bound, a token that has an audience is rejected.
pub(super) fn check_audience(claims: &Value, bound: &[Str], strict: bool) -> Result<(), String> {
    let audience: Vec<&str> = match claims.get("aud") {
        Some(Value::String(audience_name)) => vec![audience_name],
        Some(Value::Array(all)) => all.iter().filter_map(Value::as_str).collect(),
        _ => Vec::new(),
    };
    let reason = match bound {
        [] if audience.is_empty() || !strict => return Ok(()),
        [] => "audience claim found in JWT but no audiences are bound",
        bound if bound.iter().any(|name| audience.contains(&&**name)) => return Ok(()),
        _ => "aud claim does not match any bound audience",
    };
    Err(format!("error validating claims: {reason}"))
}

/// Maps claims to attributes. Selectors treat a missing or null claim as absent, while `${…}`
/// interpolation replaces it with an empty string.
pub(crate) fn map_claims(claims: &Value, rules: &ClaimMappings) -> Result<Attributes, String> {
    let mut values: BTreeMap<&str, String> = BTreeMap::new();
    for (claim, name) in &rules.values {
        let Some(value) = find_claim(claims, claim)? else { continue };
        let text = claim_to_string(value).ok_or_else(|| {
            format!("error converting claim '{claim}' to string: it is {}", describe_type(value))
        })?;
        values.insert(name, text);
    }
    let mut lists: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (claim, name) in &rules.lists {
        let Some(value) = find_claim(claims, claim)? else { continue };
        let items = match value {
            Value::Array(items) => items.as_slice(),
            single => std::slice::from_ref(single),
        };
        let texts: Option<Vec<String>> = items.iter().map(claim_to_string).collect();
        let texts = texts
            .ok_or_else(|| format!("{claim:?} list claim could not be converted to string list"))?;
        lists.insert(name, texts.into_iter().filter(|text| !text.is_empty()).collect());
    }
    let variable =
        |name: &Str| (format!("value.{name}"), values.get(&**name).cloned().unwrap_or_default());
    Ok(Attributes {
        selector_document: json!({"value": values, "list": lists}),
        fields: SELECTOR_FIELDS,
        values: rules.values.values().map(variable).collect(),
    })
}

/// Looks up a claim by name or JSON pointer. Returns `None` if it is missing or null.
fn find_claim<'c>(claims: &'c Value, name: &str) -> Result<Option<&'c Value>, String> {
    let found =
        if name.starts_with('/') { resolve_pointer(claims, name)? } else { claims.get(name) };
    Ok(found.filter(|value| !value.is_null()))
}

/// Resolves a JSON pointer, and fails on a list index that is not a plain decimal number. Consul
/// accepts `01`, `+1`, `0x1` and the empty string as indexes. Treating such a claim as absent could
/// satisfy a `not in` selector that is false in Consul.
fn resolve_pointer<'c>(claims: &'c Value, pointer: &str) -> Result<Option<&'c Value>, String> {
    for (offset, _) in pointer.match_indices('/') {
        let (parent, rest) = pointer.split_at(offset);
        let index = rest.split('/').nth(1).unwrap_or_default();
        let is_numeric = index.chars().next().is_none_or(|c| matches!(c, '0'..='9' | '+' | '-'));
        let is_plain = index.parse::<usize>().is_ok_and(|number| number.to_string() == index);
        if is_numeric && !is_plain && claims.pointer(parent).is_some_and(Value::is_array) {
            return Err(format!(
                "the claim mapping {pointer:?} has an invalid list index {index:?}; use a plain decimal number such as 0 or 1"
            ));
        }
    }
    Ok(claims.pointer(pointer))
}

fn claim_to_string(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Bool(flag) => Some(flag.to_string()),
        Value::Number(number) => {
            let exact = number.as_f64().filter(|number| number.abs() <= MAX_SAFE_INTEGER);
            exact.map(|number| (number as i64).to_string())
        }
        _ => None,
    }
}

const fn describe_type(value: &Value) -> &'static str {
    match value {
        Value::Array(_) => "a list",
        Value::Object(_) => "an object",
        Value::Number(_) => "a number beyond 2^53 - 1; have the provider send it as a string",
        _ => "not a string",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Covers acl/A-56 in `tests/inventory/acl.md`.
    #[test]
    fn validates_time_claims_with_one_minute_skew() {
        let check = |claims: Value| Leeways::default().check_time_claims(&claims, 10_000);
        for good in [
            json!({"iat": 9_990, "exp": 10_600}),
            json!({"iat": 9_000, "exp": 9_950}),
            json!({"iat": 9_950}),
            json!({"exp": 10_100}),
        ] {
            assert_eq!(check(good.clone()), Ok(()), "{good}");
        }
        for (bad, reason) in [
            (json!({}), "no issue time"),
            (json!({"iat": 9_000, "exp": 9_930}), "expired (exp)"),
            (json!({"iat": 9_000, "nbf": 10_070, "exp": 20_000}), "not valid yet (nbf)"),
            (json!({"iat": 6_400}), "expired (exp)"),
            // Without `nbf` and `iat`, validity starts 150 s before `exp`.
            (json!({"exp": 13_600}), "not valid yet (nbf)"),
            (json!({"exp": "soon"}), "is not a timestamp"),
        ] {
            let error = check(bad).unwrap_err();
            assert!(error.contains(reason), "{error}");
        }
    }

    #[test]
    fn rejects_unbound_audience() {
        let check = |claims: Value, bound: &[&str], strict| {
            let bound: Vec<Str> = bound.iter().map(|name| (*name).into()).collect();
            check_audience(&claims, &bound, strict).is_ok()
        };
        assert!(check(json!({"aud": ["x", "consul"]}), &["consul"], true));
        assert!(check(json!({"aud": "consul"}), &["consul"], true) && check(json!({}), &[], true));
        assert!(!check(json!({"aud": "x"}), &["consul"], true));
        assert!(!check(json!({}), &["consul"], true) && !check(json!({"aud": "x"}), &[], true));
        assert!(check(json!({"aud": "x"}), &[], false));
    }

    #[test]
    fn maps_claims_to_string_attributes() {
        let rules = ClaimMappings {
            values: [
                ("/team/lead".into(), "lead".into()),
                ("age".into(), "age".into()),
                ("boss".into(), "boss".into()),
                ("absent".into(), "absent".into()),
            ]
            .into(),
            lists: [("one".into(), "one".into())].into(),
        };
        let claims = json!({"team": {"lead": "Ann"}, "age": 42.9, "boss": true, "one": "single"});
        let attributes = map_claims(&claims, &rules).unwrap();
        let value = |name: &str| attributes.values[&format!("value.{name}")].clone();
        assert_eq!([value("lead"), value("age"), value("boss")], ["Ann", "42", "true"]);
        assert_eq!(
            (value("absent"), &attributes.selector_document["list"]["one"]),
            ("".into(), &json!(["single"]))
        );
        assert!(map_claims(&json!({"age": [1]}), &rules).is_err());
        assert!(map_claims(&json!({"one": {}}), &rules).is_err());
    }
}
