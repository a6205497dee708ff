//! Tests for `service-router`, `service-splitter` and `jwt-provider` entries.

use serde_json::{Value, json};

use super::{decode_hcl, valid_entry, validation_error};

const ROUTER: &str = r#"
Kind = "service-router"
Name = "web"
Routes = [
  {
    Match {
      HTTP {
        PathPrefix = "/admin"
        Header = [{ Name = "x-debug" Exact = "1" }]
        QueryParam = [{ Name = "x-debug" Present = true }]
        Methods = ["get", "POST"]
      }
    }
    Destination {
      Service = "admin"
      PrefixRewrite = "/"
      RequestTimeout = "15s"
      NumRetries = 3
      RetryOnStatusCodes = [503, 504]
      RequestHeaders { Add { x-from = "web" } Remove = ["x-secret"] }
    }
  },
  {
    match { http { path_exact = "/old" case_insensitive = true } }
    destination { service_subset = "v1" idle_timeout = "1m" retry_on = ["5xx", "reset"] }
  },
  { Match { HTTP { PathRegex = "/.*[.]png" } } }
]
Meta { team = "shop" }
"#;

const SPLITTER: &str = r#"
kind = "service-splitter"
name = "web"
splits = [
  { weight = 90 service_subset = "v1" response_headers { set { x-version = "1" } } },
  { weight = 6.67 service_subset = "v2" },
  { weight = 3.33 service = "web-rewrite" },
]
"#;

const REMOTE_JWT_PROVIDER: &str = r#"
Kind = "jwt-provider"
Name = "okta"
Issuer = "okta"
Audiences = ["api"]
JSONWebKeySet = {
  Remote = {
    URI = "https://okta.example.com/.well-known/jwks.json"
    RequestTimeoutMs = 1500
    CacheDuration = "30m"
    FetchAsynchronously = true
    RetryPolicy = { NumRetries = 2 RetryPolicyBackOff = { BaseInterval = "1s" MaxInterval = "10s" } }
    JWKSCluster = { DiscoveryType = "STATIC" TLSCertificates = { TrustedCA = { Filename = "/ca.pem" } } }
  }
}
Locations = [
  { Header = { Name = "Authorization" ValuePrefix = "Bearer " Forward = true } },
  { QueryParam = { Name = "token" } }, { Cookie = { Name = "token" } }
]
Forwarding = { HeaderName = "x-token" }
CacheConfig = { Size = 100 }
"#;

const LOCAL_JWT_PROVIDER: &str = r#"
kind = "jwt-provider"
name = "local"
json_web_key_set { local { jwks = "eyJrZXlzIjogW119" } }
clock_skew_seconds = 15
"#;

pub(super) const ALL: [&str; 4] = [ROUTER, SPLITTER, REMOTE_JWT_PROVIDER, LOCAL_JWT_PROVIDER];

/// Returns an entry's JSON without the hash and indexes.
pub(super) fn to_json(text: &str) -> Value {
    let mut entry = decode_hcl(text).unwrap();
    entry.normalize().unwrap();
    let mut json = serde_json::to_value(entry).unwrap();
    let fields = json.as_object_mut().unwrap();
    for name in ["Hash", "CreateIndex", "ModifyIndex"] {
        fields.shift_remove(name).unwrap();
    }
    json
}

#[test]
fn router_serializes_with_consul_keys() {
    assert_eq!(
        to_json(ROUTER),
        json!({"Kind": "service-router", "Name": "web", "Routes": [
            {
                "Match": {"HTTP": {"PathPrefix": "/admin", "Header": [{"Name": "x-debug", "Exact": "1"}],
                    "QueryParam": [{"Name": "x-debug", "Present": true}], "Methods": ["GET", "POST"]}},
                "Destination": {"Service": "admin", "PrefixRewrite": "/", "RequestTimeout": "15s",
                    "NumRetries": 3, "RetryOnStatusCodes": [503, 504],
                    "RequestHeaders": {"Add": {"x-from": "web"}, "Remove": ["x-secret"]}},
            },
            {
                "Match": {"HTTP": {"PathExact": "/old", "CaseInsensitive": true}},
                "Destination": {"ServiceSubset": "v1", "IdleTimeout": "1m0s", "RetryOn": ["5xx", "reset"]},
            },
            {"Match": {"HTTP": {"PathRegex": "/.*[.]png"}}},
        ], "Meta": {"team": "shop"}})
    );
}

#[test]
fn route_errors_match_consul() {
    let route = |http: Value, destination: Value| {
        validation_error(json!({"Kind": "service-router", "Name": "web",
            "Routes": [{"Match": {"HTTP": http}, "Destination": destination}]}))
    };
    for (http, destination, text) in [
        (json!({"PathPrefix": "x"}), json!({}), "PathPrefix doesn't start with '/': \"x\""),
        (
            json!({"PathPrefix": "/", "PathRegex": "x"}),
            json!({}),
            "should only contain at most one of PathExact, PathPrefix, or PathRegex",
        ),
        (json!({"Header": [{"Exact": "a"}]}), json!({}), "Header[0] missing required Name field"),
        (
            json!({"Header": [{"Name": "a", "Exact": "a", "Present": true}]}),
            json!({}),
            "Header[0] should only contain one of Present, Exact, Prefix, Suffix, or Regex",
        ),
        (
            json!({"QueryParam": [{"Name": "a"}]}),
            json!({}),
            "QueryParam[0] should only contain one of Present, Exact, or Regex",
        ),
        (json!({"Methods": ["fetch"]}), json!({}), "Methods contains an invalid method \"FETCH\""),
        (json!({"Methods": ["get", "GET"]}), json!({}), "Methods contains \"GET\" more than once"),
        (
            json!({}),
            json!({"PrefixRewrite": "/"}),
            "cannot make use of PrefixRewrite without configuring either PathExact or PathPrefix",
        ),
        (json!({}), json!({"RetryOn": ["x"]}), "contains an invalid retry condition: \"x\""),
    ] {
        assert_eq!(route(http, destination), format!("Route[0] {text}"));
    }
    assert_eq!(validation_error(json!({"Kind": "service-router"})), "Name is required");
}

#[test]
fn splitter_weights_are_percentages() {
    assert_eq!(
        to_json(SPLITTER),
        json!({"Kind": "service-splitter", "Name": "web", "Splits": [
            {"Weight": 90, "ServiceSubset": "v1", "ResponseHeaders": {"Set": {"x-version": "1"}}},
            {"Weight": 6.67, "ServiceSubset": "v2"},
            {"Weight": 3.33, "Service": "web-rewrite"},
        ]})
    );
    let split = |splits: Value| {
        validation_error(json!({"Kind": "service-splitter", "Name": "web", "Splits": splits}))
    };
    assert_eq!(
        split(json!([{"Weight": 99.5}])),
        "the sum of all split weights must be 100, not 99.500000"
    );
    assert_eq!(split(json!([])), "no splits configured");
    assert_eq!(
        split(json!([{"Weight": 50}, {"Weight": 50, "Service": "web"}])),
        "split destination occurs more than once: service=\"web\", subset=\"\", namespace=\"\", partition=\"\""
    );
    // A split that modifies headers is not a duplicate.
    let marked = json!({"Weight": 50, "RequestHeaders": {"Set": {"x-new": "1"}}});
    valid_entry(
        json!({"Kind": "service-splitter", "Name": "web", "Splits": [{"Weight": 50}, marked]}),
    );
}

#[test]
fn jwt_provider_serializes_with_consul_keys_and_defaults() {
    let json = to_json(REMOTE_JWT_PROVIDER);
    assert_eq!(json["ClockSkewSeconds"], 30);
    assert_eq!(json["JSONWebKeySet"]["Remote"]["CacheDuration"], 1_800_000_000_000_i64);
    assert_eq!(json["JSONWebKeySet"]["Remote"]["JWKSCluster"]["DiscoveryType"], "STATIC");
    assert_eq!(
        json["Forwarding"],
        json!({"HeaderName": "x-token", "PadForwardPayloadHeader": false})
    );
    assert_eq!(
        to_json(LOCAL_JWT_PROVIDER),
        json!({"Kind": "jwt-provider", "Name": "local", "ClockSkewSeconds": 15,
            "JSONWebKeySet": {"Local": {"JWKS": "eyJrZXlzIjogW119"}}})
    );
}

#[test]
fn jwt_provider_errors_match_consul() {
    let issuer = |keys: Value, locations: Value| {
        validation_error(json!({"Kind": "jwt-provider", "Name": "x", "JSONWebKeySet": keys,
            "Locations": locations}))
    };
    let none = json!([]);
    for (keys, text) in [
        (Value::Null, "JSONWebKeySet is required"),
        (json!({}), "must specify exactly one of Local or Remote JSON Web key set"),
        (json!({"Local": {}}), "must specify exactly one of String or filename for local keyset"),
        (json!({"Local": {"JWKS": "{}"}}), "JWKS must be valid base64 encoded string"),
        (json!({"Remote": {"UseSNI": true}}), "Remote JWKS URI is required"),
        (
            json!({"Remote": {"URI": "x"}}),
            "Remote JWKS URI is invalid: parse \"x\": invalid URI for request, uri: x",
        ),
    ] {
        assert_eq!(issuer(keys, none.clone()), text);
    }
    assert_eq!(
        issuer(json!({"Local": {"Filename": "/x"}}), json!([{"Header": {"Forward": true}}, {}])),
        super::error_list(&[
            "JWT location header name must be specified",
            "must set exactly one of: JWT location header, query param or cookie",
        ])
    );
}

#[test]
fn warns_about_entries_without_effect() {
    let warning = |text: &str| decode_hcl(text).unwrap().no_effect_warning();
    assert_eq!(warning(SPLITTER), None);
    for text in [REMOTE_JWT_PROVIDER, LOCAL_JWT_PROVIDER].into_iter().chain(super::gateways::ALL) {
        let is_ignored = warning(text).is_some_and(|text| text.contains("has no effect"));
        assert!(!is_ignored, "{text}");
    }
    let route = json!({"Kind": "http-route", "Name": "r", "Rules": [{"Filters": {"JWT": {}}}]});
    assert!(valid_entry(route).no_effect_warning().unwrap().contains("add Providers"));
    let others = ["mesh", "proxy-defaults", "exported-services"];
    assert!(
        others.iter().all(|kind| valid_entry(json!({"Kind": kind})).no_effect_warning().is_none())
    );
}
