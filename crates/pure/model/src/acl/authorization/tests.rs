//! Tests of rule evaluation against Consul's observed decisions.

use proptest::prelude::*;

use super::*;

mod defects;
mod generated;
mod recorded;

fn parse_permission(text: &str) -> Permission {
    let (head, name) = text.split_once(' ').unwrap_or((text, ""));
    let (resource, access) = head.split_once(':').unwrap();
    let resources = [
        Resource::Acl,
        Resource::Agent,
        Resource::Event,
        Resource::Intention,
        Resource::Key,
        Resource::Keyring,
        Resource::Mesh,
        Resource::Node,
        Resource::Operator,
        Resource::Peering,
        Resource::Query,
        Resource::Service,
        Resource::Session,
    ];
    let resource = resources.into_iter().find(|candidate| candidate.as_str() == resource).unwrap();
    let name = Str::from(name);
    let (access, names) = match access {
        "read" => (Access::Read, Names::One(name)),
        "list" => (Access::List, Names::One(name)),
        "write" => (Access::Write, Names::One(name)),
        "write-prefix" => (Access::Write, Names::Prefix(name)),
        "write-any" => (Access::Write, Names::Any),
        "read-every" => (Access::Read, Names::Every),
        other => panic!("{other}"),
    };
    let unnamed =
        [Resource::Acl, Resource::Keyring, Resource::Mesh, Resource::Operator, Resource::Peering];
    let names = if unnamed.contains(&resource) { Names::Unnamed } else { names };
    Permission { resource, access, names, tenancy: Tenancy::default() }
}

fn decide(texts: &[&str], request: &str) -> Option<bool> {
    let all: Vec<Rules> = texts.iter().map(|text| Rules::parse(text).unwrap()).collect();
    Authorizer::new(Rules::merged(&all), DefaultPolicy::Deny).decide(&parse_permission(request))
}

#[test]
fn any_needs_one_permission_and_all_needs_each() {
    let node =
        || Permission::named(Resource::Node, Access::Write, &Tenancy::default(), &"n".into());
    let service =
        || Permission::named(Resource::Service, Access::Write, &Tenancy::default(), &"web".into());
    let only_nodes = |permission: &Permission| permission.resource == Resource::Node;
    let met = |required: Required| required.is_met(&Caller::ANONYMOUS, &only_nodes);
    assert!(met(node()) && !met(service()));
    assert!(met(Required::Any(vec![service(), node()])));
    assert!(!met(Required::All(vec![service(), node()])));
    assert!(met(Required::Nothing));
}

#[test]
fn server_only_and_agent_only_ignore_acl_permissions() {
    let is_met = |caller| Required::ServerOnly.is_met(&caller, &|_| true);
    assert!(is_met(Caller::Server));
    assert!(!is_met(Caller::Agent) && !is_met(Caller::ANONYMOUS));
    let is_met = |caller| Required::AgentOnly.is_met(&caller, &|_| true);
    assert!(is_met(Caller::Server) && is_met(Caller::Agent) && !is_met(Caller::ANONYMOUS));
}

/// Covers acl/A-1, acl/A-2 in `tests/inventory/acl.md`.
#[test]
fn exact_or_longest_prefix_match_decides() {
    let rules = r#"service "foo" { policy = "write" } service_prefix "fo" { policy = "read" }
        service_prefix "foot" { policy = "read" } service "football" { policy = "deny" }"#;
    for (name, read, write) in [
        ("foo", Some(true), Some(true)),
        ("food", Some(true), Some(false)),
        ("for", Some(true), Some(false)),
        ("fo", Some(true), Some(false)),
        ("foot2", Some(true), Some(false)),
        ("football", Some(false), Some(false)),
        ("bar", None, None),
        ("Foo", None, None),
    ] {
        let decide_access = |access: &str| decide(&[rules], &format!("service:{access} {name}"));
        assert_eq!((decide_access("read"), decide_access("write")), (read, write), "{name}");
    }
    // The exact rule decides, even though the prefix rule would grant more.
    let weaker = r#"key "a" { policy = "read" } key_prefix "" { policy = "write" }"#;
    assert_eq!(decide(&[weaker], "key:write a"), Some(false));
}

/// Covers acl/A-13 in `tests/inventory/acl.md`.
#[test]
fn letter_case_neither_bypasses_denials_nor_grants_access() {
    let rules = r#"service_prefix "" { policy = "write" intentions = "write" }
        service "payments" { policy = "deny" } service "Shop" { policy = "read" }
        node_prefix "" { policy = "write" } node "db1" { policy = "read" }
        session_prefix "" { policy = "write" } session "db1" { policy = "deny" }
        key_prefix "" { policy = "write" } key "a" { policy = "deny" }"#;
    for (request, expected) in [
        ("service:read PAYMENTS", false),
        ("intention:write Payments", false),
        ("service:write shop", false),
        ("service:read shop", true),
        ("service:write other", true),
        ("node:write DB1", false),
        ("node:read DB1", true),
        ("session:read Db1", false),
        ("key:write A", true),
    ] {
        assert_eq!(decide(&[rules], request), Some(expected), "{request}");
    }
    let default_allow = Rules::parse(r#"service "payments" { policy = "deny" }"#).unwrap();
    let default_allow = Authorizer::new(default_allow, DefaultPolicy::Allow);
    assert!(!default_allow.allows(&parse_permission("service:read PAYMENTS")));
    assert_eq!(decide(&[r#"service "web" { policy = "write" }"#], "service:write Web"), None);
}

/// Covers acl/A-3 in `tests/inventory/acl.md`.
#[test]
fn policies_are_merged_before_names_are_looked_up() {
    let rule = |kind: &str, label: &str, level: &str| {
        format!("{kind} \"{label}\" {{ policy = \"{level}\" }}")
    };
    for (first, second, request, expected) in [
        (("key_prefix", "a/", "read"), ("key_prefix", "a/", "write"), "key:write a/b", true),
        (("key_prefix", "a/", "write"), ("key_prefix", "a/", "deny"), "key:read a/b", false),
        (("key_prefix", "a/", "write"), ("key", "a/b", "read"), "key:write a/b", false),
        (("key_prefix", "a/", "write"), ("key", "a/b", "read"), "key:write a/c", true),
        (
            ("service_prefix", "", "write"),
            ("service_prefix", "web", "read"),
            "service:write web-1",
            false,
        ),
        (("key", "a", "deny"), ("key_prefix", "", "write"), "key:read a", false),
        (("key_prefix", "", "deny"), ("key_prefix", "a", "write"), "key:write ab", true),
    ] {
        let [first, second] = [first, second].map(|(kind, label, level)| rule(kind, label, level));
        assert_eq!(
            decide(&[&first, &second], request),
            Some(expected),
            "{first} {second} {request}"
        );
        assert_eq!(
            decide(&[&second, &first], request),
            Some(expected),
            "{second} {first} {request}"
        );
    }
}

/// The management policy is merged like any other policy (acl/A-4 in
/// `tests/inventory/acl.md`).
#[test]
fn specific_rule_overrides_management_policy() {
    let [management, _] = crate::acl::builtin_policies();
    let management = Rules::parse(&management.rules).unwrap().for_all_tenancies();
    let limited = Rules::parse(r#"service "web" { policy = "read" }"#).unwrap();
    let both = Authorizer::new(Rules::merged([&management, &limited]), DefaultPolicy::Deny);
    assert!(
        both.allows(&parse_permission("service:write api"))
            && both.allows(&parse_permission("acl:write"))
    );
    assert!(
        both.allows(&parse_permission("service:read web"))
            && !both.allows(&parse_permission("service:write web"))
    );
}

/// Covers acl/A-8 in `tests/inventory/acl.md`.
#[test]
fn intention_access_is_implied_by_service_rule_unless_explicit() {
    let (implicit, explicit) = (
        r#"service "w" { policy = "write" }"#,
        r#"service "w" { policy = "read" intentions = "write" }"#,
    );
    assert_eq!(decide(&[implicit], "intention:read w"), Some(true));
    assert_eq!(decide(&[implicit], "intention:write w"), Some(false));
    assert_eq!(decide(&[implicit, explicit], "intention:write w"), Some(true));
    assert_eq!(decide(&[implicit, explicit], "service:write w"), Some(true));
    let denied = r#"service "w" { policy = "deny" }"#;
    assert_eq!(decide(&[denied], "intention:read w"), Some(false));
}

/// Covers acl/A-12 in `tests/inventory/acl.md`.
#[test]
fn any_and_every_consider_all_rules() {
    let one = r#"service "foo" { policy = "write" }"#;
    assert_eq!(decide(&[one], "service:write-any"), Some(true));
    assert_eq!(decide(&[one], "service:read-every"), None);
    let all_denied_but_one = r#"service_prefix "" { policy = "deny" }
        service "foo" { policy = "write" intentions = "write" }"#;
    assert_eq!(decide(&[all_denied_but_one], "service:write-any"), Some(true));
    assert_eq!(decide(&[all_denied_but_one], "intention:read *"), Some(true));
    assert_eq!(decide(&[all_denied_but_one], "intention:write *"), Some(false));
    let all_but_one = r#"service_prefix "" { policy = "read" } service "x" { policy = "deny" }"#;
    assert_eq!(decide(&[all_but_one], "service:read-every"), Some(false));
    assert_eq!(
        decide(&[r#"service_prefix "" { policy = "read" }"#], "service:write-any"),
        Some(false)
    );
}

/// Covers acl/A-5, acl/A-6 in `tests/inventory/acl.md`.
#[test]
fn prefix_write_requires_every_rule_under_it_to_allow() {
    let rules = r#"key_prefix "a/" { policy = "write" } key "a/b/c" { policy = "read" }"#;
    for (prefix, expected) in
        [("a/", Some(false)), ("a/x", Some(true)), ("a/b", Some(false)), ("b", None)]
    {
        assert_eq!(decide(&[rules], &format!("key:write-prefix {prefix}")), expected, "{prefix}");
    }
    // An exact rule for a key ending in `/` does not cover the keys under it.
    assert_eq!(decide(&[r#"key "app/" { policy = "write" }"#], "key:write-prefix app/"), None);
}

/// Covers acl/A-15, acl/A-17, acl/A-18 in `tests/inventory/acl.md`.
#[test]
fn imported_rows_require_service_write_or_read_on_all() {
    let can_read = |rules: &str| {
        let authorizer = Authorizer::new(Rules::parse(rules).unwrap(), DefaultPolicy::Deny);
        let imported = crate::Scope::peer("default", "east");
        (
            authorizer.can_read_node(&imported, &"n".into()),
            authorizer.can_read_service(&imported, &"default".into(), &"far".into()),
        )
    };
    assert_eq!(
        can_read(r#"service "far" { policy = "read" } node "n" { policy = "read" }"#),
        (false, false)
    );
    assert_eq!(can_read(r#"service "anything" { policy = "write" }"#), (true, true));
    assert_eq!(can_read(r#"service_prefix "" { policy = "read" }"#), (false, true));
    let but_one = r#"service_prefix "" { policy = "read" } service "x" { policy = "deny" }"#;
    assert_eq!(can_read(but_one), (false, false));
    assert_eq!(can_read(r#"peering = "write" mesh = "write" operator = "write""#), (false, false));
}

/// Covers acl/A-10, acl/A-11 in `tests/inventory/acl.md`.
#[test]
fn default_allow_does_not_grant_acl_access() {
    let default_allow = Authorizer::new(Rules::default(), DefaultPolicy::Allow);
    let allows = |request: &str| default_allow.allows(&parse_permission(request));
    assert!(allows("operator:write") && allows("key:write a") && allows("service:write-any"));
    assert!(allows("mesh:write") && allows("peering:write"));
    assert!(!allows("acl:read") && !allows("acl:write"));
}

/// Covers acl/A-49 in `tests/inventory/acl.md`.
#[test]
fn recovery_token_is_limited_to_its_agent() {
    let recovery = Authorizer::recovery("n1");
    let allows = |request: &str| recovery.allows(&parse_permission(request));
    assert!(allows("agent:write n1") && allows("node:read n2"));
    for request in ["agent:read n2", "node:write n1", "service:read web", "key:read a", "acl:read"]
    {
        assert!(!allows(request), "{request}");
    }
}

/// Covers acl/A-60 in `tests/inventory/acl.md`.
#[test]
fn most_specific_tenancy_block_decides() {
    let text = r#"
        service_prefix "" { policy = "read" }
        namespace_prefix "" { service_prefix "" { policy = "read" } key "k" { policy = "write" } }
        namespace "team" { service_prefix "" { policy = "write" } }
        partition "p" { mesh = "write" namespace "n" { key_prefix "" { policy = "read" } } }"#;
    let authorizer = Authorizer::new(Rules::parse(text).unwrap(), DefaultPolicy::Deny);
    let allows = |partition: &str, namespace: &str, request: &str| {
        let tenancy = Tenancy { partition: partition.into(), namespace: namespace.into() };
        authorizer.allows(&Permission { tenancy, ..parse_permission(request) })
    };
    assert!(!allows("default", "default", "service:write web"));
    assert!(allows("default", "team", "service:write web"));
    // The block for namespace `team` has no key rule, so the `namespace_prefix` block decides.
    assert!(allows("default", "team", "key:write k") && !allows("default", "team", "key:write l"));
    assert!(allows("p", "default", "mesh:write") && !allows("default", "default", "mesh:write"));
    assert!(allows("p", "n", "key:read k") && !allows("p", "default", "key:read k"));
}

/// Covers acl/A-59 in `tests/inventory/acl.md`.
#[test]
fn namespaced_policy_applies_only_to_its_namespace() {
    let team = Tenancy { namespace: "team".into(), ..Tenancy::default() };
    let rules = Rules::parse_in(r#"key_prefix "" { policy = "write" }"#, &team).unwrap();
    let authorizer = Authorizer::new(rules, DefaultPolicy::Deny);
    assert!(
        authorizer.allows(&Permission { tenancy: team.clone(), ..parse_permission("key:write a") })
    );
    assert!(!authorizer.allows(&parse_permission("key:write a")));
    for text in [r#"operator = "write""#, r#"namespace "default" { acl = "write" }"#] {
        assert!(Rules::parse_in(text, &team).is_err(), "{text}");
    }
}

#[test]
fn policy_in_a_default_namespace_covers_only_its_partition() {
    let finance = Tenancy::of_partition("finance");
    let all = r#"namespace_prefix "" { acl = "write" }"#;
    for text in [all.to_owned(), format!("partition \"finance\" {{ {all} }}")] {
        let rules = Rules::parse_in(&text, &finance).unwrap();
        let authorizer = Authorizer::new(rules, DefaultPolicy::Deny);
        let allows = |partition: &str| {
            let tenancy = Tenancy { partition: partition.into(), namespace: "billing".into() };
            authorizer.allows(&Permission { tenancy, ..parse_permission("acl:write") })
        };
        assert_eq!(["finance", "finance-eu", "default"].map(allows), [true, false, false]);
    }
    for block in [r#"partition "default""#, r#"partition_prefix "finance""#] {
        let error = Rules::load(&format!("{block} {{ {all} }}"), &finance).unwrap_err().to_string();
        assert!(error.contains(block) && error.ends_with("in default/default"), "{error}");
    }
    let billing = Tenancy { namespace: "billing".into(), ..finance };
    assert!(Rules::load(all, &billing).unwrap_err().to_string().ends_with("in finance/default"));
}

#[test]
fn prefix_block_reveals_the_tenancies_in_which_it_grants_access() {
    let sees = |level: &str, partition: &str, namespace: Option<&str>| {
        let rule = format!(r#"service "api" {{ policy = "{level}" }}"#);
        let text = format!(r#"partition_prefix "fin" {{ namespace_prefix "bill" {{ {rule} }} }}"#);
        let authorizer = Authorizer::new(Rules::parse(&text).unwrap(), DefaultPolicy::Deny);
        authorizer.has_rules_for(partition, namespace)
    };
    assert!(sees("read", "finance", None) && sees("read", "finance", Some("billing")));
    assert!(!sees("read", "hr", None) && !sees("read", "finance", Some("audit")));
    assert!(!sees("deny", "finance", None) && !sees("deny", "finance", Some("billing")));
}

/// Covers acl/A-28 in `tests/inventory/acl.md`.
#[test]
fn denial_messages_match_consul() {
    let denial = |request: &str, accessor: &str| {
        MissingPermission::Permission(parse_permission(request)).message(accessor)
    };
    assert_eq!(
        denial("service:read web", "1"),
        "Permission denied: token with AccessorID '1' lacks permission 'service:read' on \"web\""
    );
    assert_eq!(
        denial("operator:read", ANONYMOUS),
        "Permission denied: anonymous token lacks permission 'operator:read'. The anonymous token is used implicitly when a request does not specify a token."
    );
    assert!(denial("key:list", "1").ends_with("lacks permission 'key:list'"));
    assert!(denial("node:read-every", "1").ends_with("'node:read' on \"all nodes\""));
}

fn any_rules() -> impl Strategy<Value = Rules> {
    let levels = prop::sample::select(vec!["read", "write", "deny"]);
    let kinds = prop::sample::select(vec!["service", "service_prefix", "key", "key_prefix"]);
    let rule = (kinds, "[ab]{0,2}", levels.clone(), prop::option::of(levels.clone()));
    let text = |(kind, label, level, intentions): (&str, String, &str, Option<&str>)| {
        let intentions = intentions.map(|level| format!("intentions = \"{level}\""));
        let intentions = intentions.unwrap_or_default();
        format!("{kind} \"{label}\" {{ policy = \"{level}\" {intentions} }}\n")
    };
    (prop::collection::vec(rule, 0..5), prop::option::of(levels)).prop_map(move |(rules, mesh)| {
        let mesh = mesh.map(|level| format!("mesh = \"{level}\"")).unwrap_or_default();
        let text: String = rules.into_iter().map(text).chain([mesh]).collect();
        Rules::parse(&text).unwrap()
    })
}

proptest! {
    /// Covers acl/A-9 in `tests/inventory/acl.md`.
    #[test]
    fn merging_does_not_depend_on_order_or_repetition(
        a in any_rules(),
        b in any_rules(),
        c in any_rules(),
    ) {
        let original = a.clone();
        let merged = Rules::merged([&a, &b]);
        prop_assert_eq!(&merged, &Rules::merged([&b, &a]));
        prop_assert_eq!(Rules::merged([&merged, &c]), Rules::merged([&a, &Rules::merged([&b, &c])]));
        prop_assert_eq!(&Rules::merged([&merged, &a]), &merged);
        // Merging must not modify its inputs, because parsed policies are shared between tokens.
        prop_assert_eq!(&a, &original);
    }

    #[test]
    fn finds_longest_prefix_match(labels in prop::collection::vec("[aäb]{0,4}", 0..12), name in "[aäb]{0,5}") {
        let mut rules = labels::LabelRules::default();
        for label in &labels {
            rules.add(true, &label.as_str().into(), if label.len() % 2 == 0 { Level::Read } else { Level::Write });
        }
        let longest = labels.iter().filter(|label| name.starts_with(*label)).max_by_key(|label| label.len());
        let expected = longest.map(|label| if label.len() % 2 == 0 { Level::Read } else { Level::Write });
        prop_assert_eq!(rules.level_for(&name), expected);
    }
}
