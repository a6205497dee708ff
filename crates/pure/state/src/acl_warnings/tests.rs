//! Tests that ACL objects accepted by an earlier release still apply on log replay and produce
//! warnings.

use model::Namespace;
use serde_json::{Value, from_value, json};

use crate::{AclCommand, Command, Envelope, FORMAT, RequestId, Store};

fn put_method(name: &str, kind: &str, config: &Value) -> Command {
    let auth_method = from_value(json!({"Name": name, "Type": kind, "Config": config})).unwrap();
    Command::Acl(AclCommand::AuthMethodPut(auth_method))
}

fn put_rule(id: &str, selector: &str, name: &str) -> Command {
    let binding_rule = json!({
        "ID": id, "AuthMethod": "Good", "Selector": selector, "BindType": "policy", "BindName": name,
    });
    let binding_rule = from_value(binding_rule).unwrap();
    Command::Acl(AclCommand::BindingRulePut { rule: binding_rule, create: true })
}

#[test]
fn warns_about_invalid_methods_rules_and_namespaces() {
    let jwt = json!({"JWTValidationPubKeys": ["k"], "ClaimMappings": {"a": "a"}});
    let aws = json!({
        "BoundIAMPrincipalARNs": ["arn:aws:iam::123456789012:role/*/web"],
        "EnableIAMEntityDetails": true,
    });
    let k8s = json!({"Host": "https://k8s", "CACert": "ca.pem", "ServiceAccountJWT": "eyJhbGciOiJSUzI1NiJ9.e30.c2ln"});
    let acls = from_value(json!({"PolicyDefault": [{"Name": "denies"}]})).unwrap();
    let namespace = Namespace { name: "team".into(), acls, ..Namespace::builtin("default") };
    let commands = [
        put_method("Good", "jwt", &jwt),
        put_method("aws", "aws-iam", &aws),
        put_method("k8s", "kubernetes", &k8s),
        put_rule("r1", "value.a matches `^a+$`", "web"),
        put_rule("r2", "value.a matches `(?x) \u{e4}`", "web"),
        put_rule("r3", "", "team/admin"),
        Command::NamespacePut { namespace, create: true },
    ];
    let mut store = Store::default();
    for (index, command) in (2..).zip(commands) {
        let envelope =
            Envelope { format: FORMAT, now: 1, request_id: RequestId(index, 1), command };
        store.apply(index, &envelope);
    }
    let expected = [
        ("the auth method \"aws\": no longer accepted", "Only one wildcard"),
        ("the auth method \"k8s\": ", "contains no PEM certificate"),
        ("the binding rule r2 of the auth method \"Good\": ", "Selector is invalid"),
        ("the binding rule r3 of the auth method \"Good\": ", "invalid bind name"),
        ("the namespace \"team\": ", "ACLs.PolicyDefault"),
    ];
    let warnings = crate::acl_warnings(&store);
    assert_eq!(warnings.len(), expected.len(), "{warnings:#?}");
    for (warning, (title, reason)) in warnings.iter().zip(expected) {
        assert!(warning.starts_with(title) && warning.contains(reason), "{warning}");
        assert!(warning.is_ascii(), "{warning}");
    }
}
