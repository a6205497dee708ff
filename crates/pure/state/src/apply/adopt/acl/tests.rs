//! Tests that restoring a Consul snapshot never widens a token's permissions, and that it reports
//! failures and changes.

use model::{
    Tenancy, Timestamp,
    acl::{Access, Authorizer, DefaultPolicy, Names, Permission, Resource, Rules},
};
use serde_json::{Value, json};

use crate::{Restored, apply::adopt::import_consul_snapshot, consul_snapshot::kinds, query};

fn import_records(rows: &[(u8, Value)]) -> Restored {
    let mut state = b"\x81\xa9LastIndex\x01".to_vec();
    for (kind, row) in rows {
        state.push(*kind);
        state.extend(rmp_serde::to_vec_named(row).unwrap());
    }
    import_consul_snapshot(1, &state).unwrap()
}

fn policy_record(name: &str, rules: &str) -> (u8, Value) {
    (kinds::ACL_POLICY, json!({"ID": name, "Name": name, "Rules": rules}))
}

fn token_record(mut fields: Value) -> (u8, Value) {
    (fields["AccessorID"], fields["SecretID"]) = ("accessor".into(), "secret".into());
    (kinds::ACL_TOKEN, fields)
}

/// Returns `true` if the token may write the named resource in `dc1`.
fn may_write(restored: &Restored, resource: Resource, name: &str) -> bool {
    let query =
        query::TokenGetExpanded { tenancy: Tenancy::default(), accessor: "accessor".into() };
    let Some(token) = restored.store.query(&query) else { panic!() };
    let policies = token.policies.iter().filter(|policy| policy.applies_in("dc1"));
    let rules: Vec<Rules> = policies.map(|policy| policy.load_rules().unwrap()).collect();
    let access = Access::Write;
    let names = Names::One(name.into());
    let tenancy = Tenancy::default();
    let authorizer = Authorizer::new(Rules::merged(&rules), DefaultPolicy::Deny);
    authorizer.allows(&Permission { resource, access, names, tenancy })
}

fn assert_warnings(restored: &Restored, expected: &[&str]) {
    assert_eq!(restored.warnings.len(), expected.len(), "{:#?}", restored.warnings);
    for (warning, expected) in restored.warnings.iter().zip(expected) {
        assert!(warning.contains(expected), "{warning}");
    }
}

#[test]
fn policies_keep_consul_semantics() {
    let blocks = r#"key "own" { policy = "write" }
        namespace_prefix "" { key_prefix "" { policy = "write" } }"#;
    let restored = import_records(&[
        policy_record("blocks", blocks),
        policy_record("nameless", r#"key_prefix { policy = "write" }"#),
        policy_record("comma", r#"{"key": {"comma": {"policy": "write"},}}"#),
        token_record(json!({"Policies": [{"ID": "blocks"}, {"ID": "nameless"}, {"ID": "comma"}]})),
    ]);
    for (key, expected) in [("own", true), ("comma", true), ("policy-1", true), ("other", false)] {
        assert_eq!(may_write(&restored, Resource::Key, key), expected, "{key}");
    }
    assert_warnings(&restored, &["\"blocks\" was rewritten", "\"nameless\" was rewritten"]);
    assert_eq!(crate::acl_warnings(&restored.store), [""; 0]);
}

#[test]
fn warns_about_unusable_objects() {
    let method = |name: &str, kind: &str| {
        let config = json!({"BoundIAMPrincipalARNs": ["arn:aws:iam::1234567890:role/a"]});
        (kinds::ACL_AUTH_METHOD, json!({"Name": name, "Type": kind, "Config": config}))
    };
    let rule = json!({
        "ID": "r", "AuthMethod": "aws", "Selector": "(", "BindType": "role", "BindName": "a",
    });
    let query = json!({
        "ID": "q", "Name": "geo-", "Service": {"Service": "web"},
        "Template": {"Type": "name_prefix_match", "Regexp": "("},
    });
    let restored = import_records(&[
        policy_record("bytes", r#"key "\xff" { policy = "deny" }"#),
        method("aws", "aws-iam"),
        method("other", "testing"),
        (kinds::ACL_BINDING_RULE, rule),
        token_record(json!({"TemplatedPolicies": [{"TemplateName": "builtin/later"}]})),
        (kinds::PREPARED_QUERY, query),
    ]);
    assert_warnings(
        &restored,
        &[
            "the policy \"bytes\": tokens with this policy are rejected",
            "the auth method \"other\": logins fail",
            "the binding rule r of the auth method \"aws\"",
            "the token accessor: no such ACL templated policy",
            "the prepared query \"geo-\"",
        ],
    );
    assert_eq!(crate::acl_warnings(&restored.store), restored.warnings[..3]);
}

#[test]
fn duplicate_identity_or_template_gains_no_datacenter() {
    let identity = |datacenters: &[&str]| json!({"ServiceIdentities": [{"ServiceName": "web", "Datacenters": datacenters}]});
    let template = |datacenters: &[&str]| {
        json!({"TemplatedPolicies": [{
            "TemplateName": "builtin/service", "TemplateVariables": {"Name": "web"},
            "Datacenters": datacenters,
        }]})
    };
    for (mut token_fields, mut role, expected) in [
        (identity(&[]), identity(&["dc2"]), false),
        (identity(&["dc2"]), identity(&["dc1"]), true),
        (template(&["dc2"]), template(&["dc1"]), false),
        (template(&[]), template(&["dc2"]), true),
    ] {
        (role["ID"], role["Name"]) = ("role".into(), "role".into());
        token_fields["Roles"] = json!([{"ID": "role"}]);
        let restored = import_records(&[(kinds::ACL_ROLE, role), token_record(token_fields)]);
        assert_eq!(may_write(&restored, Resource::Service, "web"), expected);
        assert_warnings(
            &restored,
            if expected { &[] } else { &["were replaced by their contents"] },
        );
    }
}

#[test]
fn skips_token_of_non_default_namespace() {
    let restored = import_records(&[token_record(json!({"Namespace": "team"}))]);
    assert!(restored.store.acl_token("secret", Timestamp(0)).is_none());
    assert_warnings(&restored, &["1 tokens of other namespaces"]);
}

#[test]
fn auth_method_with_namespace_rules_is_skipped() {
    for (rules, kept) in [(json!([{"BindNamespace": "team"}]), 0), (Value::Null, 1)] {
        let method = json!({"Name": "m", "Type": "testing", "NamespaceRules": rules});
        let restored = import_records(&[(kinds::ACL_AUTH_METHOD, method)]);
        assert_eq!(restored.store.acl_auth_methods.rows.values().count(), kept);
        assert_eq!(restored.losses.iter().any(|it| it.contains("NamespaceRules")), kept == 0);
    }
}
