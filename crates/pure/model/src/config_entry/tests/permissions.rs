//! Validation tests for `service-intentions` entries.

use serde_json::json;

use super::*;

fn source_error(source: Value) -> String {
    validation_error(json!({"Kind": "service-intentions", "Name": "api", "Sources": [source]}))
}

fn http_permission_error(http: Value) -> String {
    let permission = json!({"Action": "allow", "HTTP": http});
    let text = source_error(json!({"Name": "web", "Permissions": [permission]}));
    text.strip_prefix("Sources[0].Permissions[0].HTTP").unwrap_or(&text).to_owned()
}

#[test]
fn rejects_invalid_sources() {
    let web = |key: &str, value: Value| {
        let mut web = json!({"Name": "web", "Action": "allow"});
        web[key] = value;
        source_error(web)
    };
    assert_eq!(web("Name", json!("")), "Sources[0].Name is required");
    assert_eq!(
        web("Name", json!("w*")),
        "Sources[0].Name: wildcard character '*' cannot be used with partial values"
    );
    assert_eq!(
        web("SamenessGroup", json!("*")),
        "Sources[0].SamenessGroup: cannot use wildcard '*' in sameness group"
    );
    assert_eq!(
        web("Description", json!("x".repeat(513))),
        "Sources[0].Description exceeds maximum length 512"
    );
    assert_eq!(web("LegacyMeta", json!({"a": "b"})), "Sources[0].LegacyMeta must be omitted");
    assert_eq!(web("Type", json!("vm")), "Sources[0].Type must be set to 'consul'");
    assert_eq!(web("Action", json!("log")), "Sources[0].Action must be set to 'allow' or 'deny'");
    let permissions = json!([{"Action": "allow", "HTTP": {"PathExact": "/"}}]);
    let conflict = "Sources[0].Action must be omitted if Permissions are specified";
    assert_eq!(web("Permissions", permissions.clone()), conflict);
    let unknown_action = json!({"Name": "web", "Action": "log", "Permissions": permissions});
    assert_eq!(source_error(unknown_action), conflict);
}

#[test]
fn rejects_invalid_destinations() {
    let entry_error = |name: &str, overrides: Value| {
        let mut json = json!({"Kind": "service-intentions", "Name": name});
        json.as_object_mut().unwrap().extend(overrides.as_object().unwrap().clone());
        validation_error(json)
    };
    let allow = json!({"Sources": [{"Name": "web", "Action": "allow"}]});
    assert_eq!(entry_error("", allow.clone()), "Name is required");
    assert_eq!(
        entry_error("a*", allow),
        "Name: wildcard character '*' cannot be used with partial values"
    );
    assert_eq!(entry_error("api", json!({})), "At least one source is required");
    assert_eq!(
        entry_error(
            "*",
            json!({"Sources": [{"Name": "a", "Permissions": [{"Action": "deny", "HTTP": {"PathExact": "/"}}]}]})
        ),
        "Sources[0].Permissions cannot be specified on intentions with wildcarded destinations"
    );
    assert_eq!(
        entry_error("api", json!({"JWT": {"Providers": [{"Name": ""}, {"Name": "a"}, {}]}})),
        error_list(&["JWT provider name is required", "JWT provider name is required"])
    );
    assert_eq!(
        entry_error(
            "api",
            json!({"Sources": [
                {"Name": "web", "Peer": "east", "Action": "deny"},
                {"Name": "web", "Action": "deny"},
                {"Name": "web", "Peer": "east", "Action": "deny"},
            ]})
        ),
        "Sources[2] defines peer(\"east\") \"web\" more than once"
    );
}

#[test]
fn error_indexes_refer_to_sorted_sources() {
    let sources = json!([{"Name": "*", "Action": "deny"}, {"Name": "web"}]);
    assert_eq!(
        validation_error(json!({"Kind": "service-intentions", "Name": "api", "Sources": sources})),
        "Sources[0].Action must be set to 'allow' or 'deny'"
    );
}

#[test]
fn rejects_invalid_http_permissions() {
    let permission = |permission: Value| {
        source_error(
            json!({"Name": "web", "Permissions": [{"Action": "deny", "HTTP": {"PathExact": "/"}}, permission]}),
        )
    };
    assert_eq!(
        permission(json!({"Action": "log"})),
        "Sources[0].Permissions[1].Action must be set to 'allow' or 'deny'"
    );
    assert_eq!(
        permission(json!({"Action": "allow"})),
        "Sources[0].Permissions[1].HTTP is required"
    );
    assert_eq!(
        permission(
            json!({"Action": "allow", "HTTP": {"PathExact": "/"}, "JWT": {"Providers": [{}]}})
        ),
        error_list(&["JWT provider name is required"])
    );
    assert_eq!(http_permission_error(json!({})), " should not be empty");
    assert_eq!(
        http_permission_error(json!({"PathExact": "x"})),
        r#".PathExact doesn't start with '/': "x""#
    );
    assert_eq!(
        http_permission_error(json!({"PathPrefix": "x"})),
        r#".PathPrefix doesn't start with '/': "x""#
    );
    assert_eq!(
        http_permission_error(json!({"PathPrefix": "/", "PathRegex": "x"})),
        " should only contain at most one of PathExact, PathPrefix, or PathRegex"
    );
    assert_eq!(
        http_permission_error(json!({"Methods": ["get", "brew"]})),
        r#".Methods contains an invalid method "BREW""#
    );
    assert_eq!(
        http_permission_error(json!({"Methods": ["get", "GET"]})),
        r#".Methods contains "GET" more than once"#
    );
}

#[test]
fn header_requires_exactly_one_matcher() {
    let header = |header: Value| {
        http_permission_error(json!({"Header": [{"Name": "x", "Exact": "y"}, header]}))
    };
    assert_eq!(header(json!({"Exact": "y"})), ".Header[1] missing required Name field");
    let exactly_one =
        ".Header[1] should only contain one of Present, Exact, Prefix, Suffix, Contains, or Regex";
    assert_eq!(header(json!({"Name": "x"})), exactly_one);
    assert_eq!(header(json!({"Name": "x", "Present": true, "Suffix": "y"})), exactly_one);
    assert_eq!(
        header(json!({"Name": "x", "Regex": "y", "ignore_case": true})),
        ".Header[1] should set one of Exact, Prefix, Suffix, or Contains when using IgnoreCase"
    );
}

#[test]
fn clears_legacy_fields_and_validates_their_timestamps() {
    let entry_json = |time: &str| {
        json!({"Kind": "service-intentions", "Name": "api", "Sources": [
            {"Name": "web", "Action": "allow", "legacy_id": "x", "LegacyUpdateTime": time}]})
    };
    let ConfigEntry::ServiceIntentions(intentions) =
        valid_entry(entry_json("2020-01-02T03:04:05Z"))
    else {
        panic!("wrong kind")
    };
    assert_eq!(&*intentions.sources[0].legacy_id, "");
    assert_eq!(intentions.sources[0].legacy_update_time, None);
    assert_eq!(
        ConfigEntry::decode(&entry_json("yesterday")).unwrap_err().to_string(),
        error_list(&[
            "\"Sources[0].LegacyUpdateTime\" expected an RFC 3339 timestamp, got a string"
        ])
    );
}

#[test]
fn collects_referenced_jwt_providers() {
    let ConfigEntry::ServiceIntentions(intentions) =
        samples::parse_sample(samples::SERVICE_INTENTIONS)
    else {
        panic!("wrong kind")
    };
    let providers: Vec<&str> = intentions.jwt_providers().iter().map(|name| &***name).collect();
    assert_eq!(providers, ["auth0", "okta"]);
}
