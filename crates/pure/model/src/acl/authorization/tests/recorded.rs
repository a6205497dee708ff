//! Tests that compare the handling of policy text with Consul's recorded behavior.

use super::*;

/// Policies that Consul accepts, as (policy text, granted permissions, denied permissions).
const ACCEPTED: [(&str, &str, &str); 21] = [
    ("", "", "acl:read,key:read a"),
    ("{}", "", "acl:read"),
    ("acl = \"\"", "", "acl:read"),
    (
        r#"{"service": {"a": {"policy": "write"}}}"#,
        "service:write a,intention:read a",
        "intention:write a",
    ),
    (
        r#"{"service": [{"a": {"policy": "write"}}, {"b": {"policy": "read"}}]}"#,
        "service:write a,service:read b",
        "service:write b",
    ),
    (r#"{"service": {"a": {"policy": "read"}, "a": {"policy": "write"}}}"#, "service:write a", ""),
    (r#"service "a" { policy = "WRITE" }"#, "service:write a", "intention:read a"),
    (r#"Service "a" { Policy = "write" }"#, "service:write a", ""),
    (r#"service "" { policy = "write" }"#, "", "service:write a"),
    (r#"service "*" { policy = "write" }"#, "service:write *", "service:write a"),
    (
        "service \"a\" { policy = \"read\" }\nservice \"a\" { policy = \"write\" }",
        "service:write a",
        "",
    ),
    (
        "service \"a\" { policy = \"write\" }\nservice \"a\" { policy = \"deny\" }",
        "",
        "service:read a",
    ),
    (r#"service "a" { policy = "read" nope = "x" }"#, "service:read a", "service:write a"),
    (
        "servise \"a\" { policy = \"write\" }\nkey \"a\" { policy = \"read\" }",
        "key:read a",
        "service:write a",
    ),
    (r#"nope = "read""#, "", "service:read a"),
    (r#"identity "a" { policy = "write" }"#, "", "service:read a"),
    (r#"key_prefix "a" { policy = "write" sentinel { code = "x" } }"#, "key:write ab", ""),
    (r#"operator = "write""#, "mesh:write,peering:write", "keyring:read,acl:read"),
    (
        "operator = \"write\"\nmesh = \"read\"\npeering = \"deny\"",
        "mesh:read,operator:write",
        "mesh:write,peering:read",
    ),
    (
        r#"key_prefix "a/" { policy = "list" }"#,
        "key:read a/b,key:list a/",
        "key:list a,key:write a/b",
    ),
    (
        r#"service_prefix "" { policy = "deny" } service "foo" { policy = "read" intentions = "write" }"#,
        "intention:read *,intention:write foo",
        "intention:write *,intention:read bar",
    ),
];

/// Policies that Consul rejects, as (policy text, expected prefix of the error message).
const REJECTED: [(&str, &str); 14] = [
    ("nonsense", "Failed to parse ACL rules: At 1:"),
    ("service \"a\" {", "Failed to parse ACL rules: At 1:"),
    ("acl = \"list\"", "Invalid acl policy: \"list\""),
    ("acl = \"nope\"", "Invalid acl policy: \"nope\""),
    (r#"service "a" { }"#, "Invalid service policy: "),
    (r#"service "a" { policy = "" }"#, "Invalid service policy: "),
    (r#"service "a" { intentions = "write" }"#, "Invalid service policy: "),
    (r#"service "a" { policy = "list" }"#, "Invalid service policy: "),
    (
        r#"service "a" { policy = "read" intentions = "nope" }"#,
        "Invalid service intentions policy: ",
    ),
    ("service = \"write\"", "Failed to parse ACL rules: "),
    (r#"key "a" "b" { policy = "read" }"#, "Invalid key policy: "),
    (r#"key_prefix "a" { policy = "nope" }"#, "Invalid key_prefix policy: "),
    (
        "acl = \"read\"\nacl = \"write\"",
        "Failed to parse ACL rules: The argument \"acl\" at 2:1 was already set. Each argument can only be defined once",
    ),
    (
        r#"service "a" { policy = "read" policy = "write" }"#,
        "Failed to parse ACL rules: The argument \"policy\" at 1:31 was already set.",
    ),
];

/// Covers acl/A-7, acl/A-11 in `tests/inventory/acl.md`.
#[test]
fn accepted_policies_match_consul() {
    for (text, granted, denied) in ACCEPTED {
        let rules = Rules::parse(text).unwrap_or_else(|error| panic!("{text}: {error}"));
        let authorizer = Authorizer::new(rules, DefaultPolicy::Deny);
        for (list, expected) in [(granted, true), (denied, false)] {
            for request in list.split(',').filter(|request| !request.is_empty()) {
                assert_eq!(
                    authorizer.allows(&parse_permission(request)),
                    expected,
                    "{text}: {request}"
                );
            }
        }
    }
}

#[test]
fn parse_errors_match_consul() {
    for (text, expected) in REJECTED {
        let error = Rules::parse(text).unwrap_err().to_string();
        assert!(error.starts_with(expected), "{text}: {error}");
        assert!(!error.contains('\n'), "{error}");
    }
}
