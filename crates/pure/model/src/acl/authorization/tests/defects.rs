//! Tests for malformed, misspelled and ambiguous policies: rejection, behavior when already stored,
//! and warnings.

use super::*;
use crate::acl::{Policy, TemplatedPolicy};

fn authorizer_from_stored(texts: &[&str], default: DefaultPolicy) -> Authorizer {
    let load = |text: &&str| Rules::load(text, &Tenancy::default()).expect(text);
    Authorizer::new(Rules::merged(&texts.iter().map(load).collect::<Vec<_>>()), default)
}

fn allows(texts: &[&str], request: &str) -> bool {
    authorizer_from_stored(texts, DefaultPolicy::Deny).allows(&parse_permission(request))
}

fn warnings(text: &str) -> Vec<String> {
    Rules::warnings(text, &Tenancy::default())
}

#[test]
fn unlabeled_rule_is_rejected_and_grants_nothing_when_stored() {
    for (text, request) in [
        (r#"service_prefix { name = "web" policy = "write" }"#, "service:read billing"),
        (r#"service_prefix { name = "web" policy = "write" }"#, "service:read policy"),
        (r#"key_prefix { prefix = "app/" policy = "write" }"#, "key:read billing"),
        (r#"{"key_prefix":[{"segment":"app/","policy":"write"}]}"#, "key:read billing"),
        (r#"key_prefix { policy = "write" }"#, "key:read billing"),
        (r#"key_prefix { policy = "write" sentinel { code = "x" } }"#, "key:read billing"),
        (r#"node_prefix = { policy = "write" }"#, "node:read billing"),
        (r#"{"service_prefix":{"policy":"write"}}"#, "service:read billing"),
        (r#"service { policy = "write" }"#, "service:read "),
        (r#"namespace_prefix { acl = "write" }"#, "acl:read"),
        (r#"namespace "default" { key_prefix { policy = "write" } }"#, "key:read billing"),
    ] {
        let error = Rules::parse(text).unwrap_err().to_string();
        assert!(error.contains(" has no label; write "), "{text}: {error}");
        assert!(!allows(&[text], request), "{text}");
        assert!(warnings(text)[0].contains("may grant less"), "{text}");
    }
}

#[test]
fn stored_unlabeled_rule_still_restricts() {
    let denial = r#"key_prefix { prefix = "secret/" policy = "deny" }"#;
    assert!(!allows(&[denial, r#"key_prefix "" { policy = "write" }"#], "key:read secret/a"));
    assert!(allows(&[denial, r#"key_prefix "app/" { policy = "write" }"#], "key:write app/a"));
    let default_allow =
        authorizer_from_stored(&[r#"key_prefix { policy = "read" }"#], DefaultPolicy::Allow);
    assert!(
        default_allow.allows(&parse_permission("key:read a"))
            && !default_allow.allows(&parse_permission("key:write a"))
    );
}

#[test]
fn restrict_only_rule_overrides_broader_rules() {
    let (operator, mesh) = (r#"operator = "write""#, r#"mesh = "READ""#);
    assert!(allows(&[operator, mesh], "mesh:read") && !allows(&[operator, mesh], "mesh:write"));
    assert!(allows(&[mesh, r#"mesh = "write""#], "mesh:write"));
    assert!(allows(&[r#"operator = "READ" mesh = "write""#], "mesh:write"));
    // Rules from `without_grants`, used for a policy that lists its datacenter in uppercase, behave
    // the same way.
    let narrow = Rules::parse(r#"key_prefix "secret/" { policy = "read" }"#).unwrap();
    let broad = Rules::parse(r#"key_prefix "" { policy = "write" }"#).unwrap();
    let rules = Rules::merged([&narrow.without_grants(), &broad]);
    let authorizer = Authorizer::new(rules, DefaultPolicy::Deny);
    let requests = ["key:write a", "key:read secret/a", "key:write secret/a"];
    assert_eq!(
        requests.map(|requests| authorizer.allows(&parse_permission(requests))),
        [true, true, false]
    );
}

#[test]
fn key_spelling_variants_neither_erase_denials_nor_grant_silently() {
    assert!(!allows(&[r#"acl = "deny" ACL = """#, r#"acl = "write""#], "acl:read"));
    let service = r#"service "a" { policy = "read" intentions = "deny" Intentions = "" }"#;
    assert!(!allows(&[service], "intention:read a"));
    assert_eq!(
        warnings("\u{212a}ey \"a\" { policy = \"write\" }"),
        ["At 1:1: \"\\u{212a}ey\" is read as \"key\"; write it in ASCII"]
    );
}

#[test]
fn rejects_overlong_namespace_label() {
    let text = |length| format!(r#"namespace "{}" {{ acl = "read" }}"#, "a".repeat(length));
    assert!(Rules::parse(&text(1_024)).is_ok());
    let error = Rules::parse(&text(1_025)).unwrap_err().to_string();
    assert!(error.contains("longer than 1024 bytes"), "{error}");
}

#[test]
fn json_is_as_lenient_as_in_consul() {
    for (text, is_warned) in [
        (r#"{"key_prefix": {"": {"policy": "write",},},}"#, false),
        (r#"{"key_prefix": [{"": [{"policy": "write"},]},], "acl": null}"#, false),
        (r#"{"key_prefix": {"\x61": {"policy": "write"}}}"#, false),
        (r#"{"key_prefix": {"": {"policy": "write"}}"#, true),
        (r#"{"key_prefix": {"": {"policy": "write"}}} and more"#, true),
        (r#"{"key_prefix": {"": {"policy": "write"}} "acl": "write"}"#, true),
    ] {
        assert_eq!(decide(&[text], "key:write a"), Some(true), "{text}");
        assert_eq!(decide(&[text], "acl:read"), None, "{text}");
        assert_eq!(!warnings(text).is_empty(), is_warned, "{text}");
    }
}

#[test]
fn accepts_unambiguous_legacy_forms_with_warning() {
    for (text, request) in [
        (r#"{"key": {"a\/b": {"policy": "read"}}}"#, "key:read a/b"),
        (r#"{"key": {"\ud83d\ude00": {"policy": "read"}}}"#, "key:read \u{1f600}"),
        (r#"key = [{ a = { policy = "read" } }]"#, "key:read a"),
        (r#"key { a = [{ policy = "read" }] }"#, "key:read a"),
        (r#"key = { a = { policy = "read" } } key = { b = { policy = "read" } }"#, "key:read a"),
    ] {
        assert!(Rules::parse(text).is_ok(), "{text}");
        assert!(allows(&[text], request), "{text}");
        assert!(warnings(text)[0].contains("Consul rejects this form"), "{text}");
    }
}

#[test]
fn duplicate_setting_is_rejected_but_loads_when_stored() {
    let text = r#"acl = "deny" acl = "read""#;
    assert!(Rules::parse(text).is_err());
    assert!(allows(&[text], "acl:read"));
    assert!(warnings(text)[0].starts_with("no longer accepted"));
    // Consul does not treat the `E` on the second line as the end of the heredoc, so the text is
    // invalid.
    assert!(Rules::load("a = <<-E\nE\nacl = \"write\"\n", &Tenancy::default()).is_err());
}

#[test]
fn case_variants_grant_no_more_than_in_consul() {
    let (weak, read) = (r#"key "a" { policy = "WRITE" }"#, r#"key "a" { policy = "read" }"#);
    assert!(allows(&[weak], "key:write a"));
    assert!(!allows(&[weak, read], "key:write a") && !allows(&[read, weak], "key:write a"));
    assert!(!allows(&[r#"acl = "WRITE""#], "acl:read"));
    assert!(!allows(&[r#"acl = "write" ACL = "read""#], "acl:write"));
    assert!(!allows(&[r#"key "a" { policy = "write" Policy = "read" }"#], "key:write a"));
    assert!(!allows(&[r#"key "a" { policy = "read" Policy = "write" }"#], "key:write a"));
    assert!(!allows(&[read, "\u{212a}ey \"a\" { policy = \"deny\" }"], "key:read a"));
    assert!(allows(
        &[r#"service "a" { policy = "WRITE" intentions = "WRITE" }"#],
        "intention:write a"
    ));
}

#[test]
fn warns_about_identity_rules_except_the_grant_of_consul_k8s() {
    assert!(warnings(r#"identity_prefix "" { policy = "write" intentions = "write" }"#).is_empty());
    assert_eq!(
        warnings(r#"identity_prefix "" { policy = "write" intentions = "deny" }"#),
        ["At 1:1: identity_prefix rules have no effect"]
    );
}

#[test]
fn warns_about_misspelled_keywords() {
    for (text, expected) in [
        (
            "key_prefix \"\" { policy = \"read\" }\nkey_prefx \"secret/\" { policy = \"deny\" }",
            "At 2:1: unknown rule \"key_prefx\" has no effect; did you mean key_prefix?",
        ),
        (
            r#"service "web" { policy = "write" intention = "write" }"#,
            "At 1:34: unknown service setting \"intention\" has no effect; did you mean intentions?",
        ),
        (
            r#"{"peerings": "write"}"#,
            "At 1:2: unknown rule \"peerings\" has no effect; did you mean peering?",
        ),
        (
            r#"namespace "n" { "schlüssel" = "deny" }"#,
            "At 1:17: unknown rule \"schl\\u{fc}ssel\" has no effect",
        ),
        (
            r#"key "secret/*" { policy = "deny" }"#,
            "At 1:1: \"*\" in key \"secret/*\" is not a wildcard; use a prefix",
        ),
    ] {
        assert!(Rules::parse(text).is_ok(), "{text}");
        assert_eq!(warnings(text), [expected]);
    }
    let many: String = (0..1_000).map(|n| format!("word{n} = 1\n")).collect();
    assert_eq!(warnings(&many).len(), 11);
    assert!(warnings(&crate::acl::builtin_policies()[0].rules).is_empty());
}

#[test]
fn default_allow_hides_imported_rows_from_token_with_denials() {
    let imported = crate::Scope::peer("default", "east");
    let can_read = |text: &str| {
        let authorizer = authorizer_from_stored(&[text], DefaultPolicy::Allow);
        let name = Str::from("x");
        (
            authorizer.can_read_node(&imported, &name.clone().into()),
            authorizer.can_read_service(&imported, &"default".into(), &name.into()),
        )
    };
    assert_eq!(can_read(""), (true, true));
    assert_eq!(can_read(r#"node_prefix "" { policy = "deny" }"#), (false, true));
    assert_eq!(can_read(r#"service "x" { policy = "deny" }"#), (true, false));
}

#[test]
fn uppercase_datacenter_name_only_restricts() {
    let policy = Policy { datacenters: vec!["DC1".into()], ..Policy::new(&Tenancy::default()) };
    assert!(!policy.applies_in("dc1") && policy.only_restricts_in("dc1"));
    assert!(policy.warnings()[0].contains("\"DC1\""));
}

#[test]
fn template_variable_cannot_inject_rules() {
    let name = "x\" { policy = \"read\" }\nacl = \"write\"\nservice \"${y";
    let rules = TemplatedPolicy::new("builtin/api-gateway", Some(name)).rules();
    assert!(!allows(&[&rules], "acl:read"));
    assert!(allows(&[&rules], &format!("service:write {name}")));
}

fn any_policy_text() -> impl Strategy<Value = String> {
    let words = [
        "{",
        "}",
        "[",
        "]",
        ",",
        ":",
        "=",
        " ",
        "\n",
        "\"",
        "\\",
        "\\ud83d",
        "\"key\"",
        "key",
        "service_prefix",
        "namespace",
        "\"a\"",
        "\"policy\"",
        "policy",
        "\"write\"",
        "null",
        "1",
        "<<-E\n",
        "E",
        "ü",
        "\0",
    ];
    prop::collection::vec(prop::sample::select(words.to_vec()), 0..40)
        .prop_map(|words| words.concat())
}

proptest! {
    #[test]
    fn warnings_are_bounded_ascii_and_rewrites_parse(text in any_policy_text(), is_json: bool) {
        let text = if is_json { format!("{{{text}") } else { text };
        let warnings = warnings(&text);
        prop_assert!(warnings.len() <= 21);
        prop_assert!(warnings.iter().all(|line| line.bytes().all(|byte| (b' '..=b'~').contains(&byte))));
        prop_assert!(Rules::parse(&text).is_ok() || !warnings.is_empty());
        if let Some(rewritten) = Rules::rewrite_from_consul(&text) {
            prop_assert!(Rules::parse(&rewritten.text).is_ok(), "{}", rewritten.text);
        }
    }

    #[test]
    fn quoted_label_round_trips(label in "[a$\\{\\}\"\\\\\n\u{0}\u{e123}ü]{0,8}") {
        let text = format!("key {} {{ policy = \"read\" }}", quoted_label(&label));
        prop_assert_eq!(decide(&[&text], &format!("key:read {label}")), Some(true));
    }
}

#[test]
fn deep_nesting_is_an_error() {
    for text in
        ["a {".repeat(10_000), "{\"a\":".repeat(10_000), format!("a = {}", "[".repeat(10_000))]
    {
        assert!(Rules::parse(&text).unwrap_err().to_string().contains("nested deeper"));
    }
}
