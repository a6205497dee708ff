//! Tests for ACL commands: unique names, links, expiration and cascading deletes.

use model::{
    Timestamp,
    acl::{Grants, Link, NodeIdentity, Policy, Role, ServiceIdentity, Token},
};
use proptest::prelude::*;

use super::*;
use crate::{
    AclApplyError, AclCommand, ApplyError,
    query::{self, TokenFilter},
};

fn apply_acl(store: &mut Store, command: AclCommand) -> Result<(), String> {
    let accepted = apply(store, Command::Acl(command)).reply.into_result();
    accepted.map(|_| ()).map_err(|error| error.to_string())
}

fn policy(id: &str, name: &str, rules: &str) -> Policy {
    let id = id.into();
    let name = name.into();
    let rules = rules.into();
    Policy { id, name, rules, ..Policy::new(&Tenancy::default()) }
}

fn put_policy(store: &mut Store, id: &str, name: &str) -> Result<(), String> {
    let command = AclCommand::PolicyPut { policy: policy(id, name, name), create: true };
    apply_acl(store, command)
}

fn link(id: &str, name: &str) -> Link {
    Link { id: id.into(), name: name.into() }
}

/// Builds a token whose secret is its accessor prefixed with `s`.
fn token(accessor: &str, policies: &[Link]) -> Token {
    let secret = Secret::new(format!("s{accessor}"));
    let mut token = Token::new(&Tenancy::default(), accessor.into(), secret);
    token.grants.policies = policies.to_vec();
    token
}

fn put_token(store: &mut Store, token: Token) -> Result<(), String> {
    apply_acl(store, AclCommand::TokenPut { token, create: true })
}

#[test]
fn new_namespace_gets_its_management_policy_once() {
    let mut store = Store::default();
    let policies_after_put = |store: &mut Store, name: &str| {
        apply(store, tenancies::namespace_put("default", name));
        store.query(&query::PolicyList { tenancy: tenancies::tenancy("default", name) })
    };
    apply(&mut store, Command::RaiseApplyVersion { version: 9 });
    assert!(policies_after_put(&mut store, "old").is_empty());
    apply(&mut store, Command::RaiseApplyVersion { version: 10 });
    assert!(policies_after_put(&mut store, "old").is_empty());
    let policy = policies_after_put(&mut store, "new").remove(0);
    assert!(policy.is_namespace_management() && model::acl::is_uuid(&policy.id));
    assert!(policy.warnings().is_empty());
    assert_ne!(policies_after_put(&mut store, "other")[0].id, policy.id);
    let delete = AclCommand::PolicyDelete { tenancy: policy.tenancy(), id: policy.id.clone() };
    apply_acl(&mut store, delete).unwrap();
    assert!(policies_after_put(&mut store, "new").is_empty());
}

/// Returns a store with the namespace `team`, and that namespace's initial policy.
fn store_with_initial_policy(version: u32) -> (Store, Policy) {
    let mut store = Store::default();
    apply(&mut store, Command::RaiseApplyVersion { version });
    apply(&mut store, tenancies::namespace_put("default", "team"));
    let policies =
        store.query(&query::PolicyList { tenancy: tenancies::tenancy("default", "team") });
    (store, Policy::clone(&policies[0]))
}

fn defaults_put(link: &serde_json::Value) -> Command {
    let namespace = json!({"Name": "team", "ACLs": {"PolicyDefaults": [link]}});
    Command::NamespacePut { namespace: serde_json::from_value(namespace).unwrap(), create: false }
}

#[test]
fn own_policy_replaces_the_initial_policy_once_from_version_11() {
    for (version, name, is_renamed) in [
        (10, "namespace-management", false),
        (11, "namespace-management", false),
        (11, "Namespace-Management", false),
        (11, "namespace-management", true),
    ] {
        let (mut store, initial) = store_with_initial_policy(version);
        apply(&mut store, defaults_put(&json!({"Name": name}))).reply.into_result().unwrap();
        let mut put = |id: &str, name: &str, create| {
            let policy = Policy { id: id.into(), name: name.into(), ..initial.clone() };
            apply_acl(&mut store, AclCommand::PolicyPut { policy, create })
        };
        if is_renamed {
            put("1", "other", true).unwrap();
        }
        assert_eq!(put("1", name, !is_renamed).is_ok(), version == 11);
        assert!(put("2", name, true).unwrap_err().ends_with("already exists"));
        let stored = store.query(&query::PolicyList { tenancy: initial.tenancy() });
        let ids: Vec<&str> = stored.iter().map(|it| &*it.id).collect();
        assert_eq!(ids, [if version == 11 { "1" } else { &*initial.id }]);
    }
}

#[test]
fn edited_or_used_initial_policy_keeps_its_name() {
    let (store, initial) = store_with_initial_policy(11);
    let tenancy = initial.tenancy();
    let links = [link("", &initial.name)];
    let edit = |policy| Command::Acl(AclCommand::PolicyPut { policy, create: false });
    let mut role = Role { id: "r".into(), name: "r".into(), ..Role::new(&tenancy) };
    role.grants.policies = links.to_vec();
    let token = token("t", &links).with_tenancy(&tenancy);
    for command in [
        edit(Policy { rules: "".into(), ..initial.clone() }),
        edit(Policy { description: "ours".into(), ..initial.clone() }),
        edit(Policy { datacenters: vec!["dc1".into()], ..initial.clone() }),
        Command::Acl(AclCommand::RolePut { role, create: true }),
        Command::Acl(AclCommand::TokenPut { token, create: true }),
        defaults_put(&json!({"ID": initial.id})),
    ] {
        let mut store = store.clone();
        apply(&mut store, command.clone()).reply.into_result().unwrap();
        let policy = policy("1", &initial.name, "").with_tenancy(&tenancy);
        let result = apply_acl(&mut store, AclCommand::PolicyPut { policy, create: true });
        assert!(result.is_err_and(|it| it.ends_with("already exists")), "{command:?}");
    }
}

#[test]
fn rejected_update_leaves_the_initial_policy() {
    let (mut store, initial) = store_with_initial_policy(11);
    let policy = Policy { id: "absent".into(), ..initial.clone() };
    assert!(apply_acl(&mut store, AclCommand::PolicyPut { policy, create: false }).is_err());
    assert_eq!(*store.query(&query::PolicyList { tenancy: initial.tenancy() })[0], initial);
}

#[test]
fn objects_that_span_a_partition_wait_for_every_server() {
    for (partition, rules, since) in [
        ("finance", r#"namespace_prefix "" { acl = "read" }"#, 10),
        ("finance", r#"namespace "billing" {}"#, 10),
        ("finance", r#"namespace "default" { acl = "read" }"#, 4),
        ("default", r#"namespace_prefix "" { acl = "read" }"#, 4),
    ] {
        let policy = policy("1", "p", rules).with_tenancy(&Tenancy::of_partition(partition));
        let command = Command::Acl(AclCommand::PolicyPut { policy, create: true });
        assert_eq!(command.since(), since, "{partition}: {rules}");
    }
    let method = r#"{"Name": "m", "Type": "jwt", "NamespaceRules": [{"BindNamespace": "a"}]}"#;
    let method = AclCommand::AuthMethodPut(serde_json::from_str(method).unwrap());
    assert_eq!(Command::Acl(method).since(), 10);
}

fn tokens(store: &Store) -> Vec<Arc<Token>> {
    let query = query::TokenList { tenancy: Tenancy::default(), filter: TokenFilter::default() };
    store.query(&query)
}

fn effective_rules(store: &Store, accessor: &str, datacenter: &str) -> Vec<String> {
    let query = query::TokenGetExpanded { tenancy: Tenancy::default(), accessor: accessor.into() };
    let Some(found) = store.query(&query) else { panic!("{accessor}") };
    let applicable = found.policies.iter().filter(|policy| policy.applies_in(datacenter));
    applicable.map(|policy| policy.rules.to_string()).collect()
}

#[test]
fn names_are_unique_and_released_on_rename() {
    let mut store = Store::default();
    assert_eq!(put_policy(&mut store, "1", "readers"), Ok(()));
    let taken = put_policy(&mut store, "2", "Readers").unwrap_err();
    assert_eq!(taken, "Invalid Policy: A Policy with Name \"Readers\" already exists");
    let renamed = AclCommand::PolicyPut { policy: policy("1", "writers", ""), create: false };
    assert_eq!(apply_acl(&mut store, renamed), Ok(()));
    assert_eq!(put_policy(&mut store, "2", "readers"), Ok(()));
    let absent = AclCommand::PolicyPut { policy: policy("9", "x", ""), create: false };
    assert_eq!(apply_acl(&mut store, absent).unwrap_err(), "cannot find policy 9");
    let role = |id: &str, name: &str| Role {
        id: id.into(),
        name: name.into(),
        ..Role::new(&Tenancy::default())
    };
    assert_eq!(
        apply_acl(&mut store, AclCommand::RolePut { role: role("1", "a"), create: true }),
        Ok(())
    );
    let duplicate = AclCommand::RolePut { role: role("2", "a"), create: true };
    assert!(
        apply_acl(&mut store, duplicate)
            .unwrap_err()
            .contains("A Role with Name \"a\" already exists")
    );
}

#[test]
fn links_resolve_by_name_and_follow_renames() {
    let mut store = Store::default();
    put_policy(&mut store, "1", "readers").unwrap();
    let links = [link("", "readers"), link("1", "")];
    put_token(&mut store, token("a", &links)).unwrap();
    assert_eq!(tokens(&store)[0].grants.policies, [link("1", "readers")]);
    let renamed = AclCommand::PolicyPut { policy: policy("1", "all", ""), create: false };
    apply_acl(&mut store, renamed).unwrap();
    assert_eq!(tokens(&store)[0].grants.policies, [link("1", "all")]);
    let absent = put_token(&mut store, token("b", &[link("", "absent")])).unwrap_err();
    assert_eq!(absent, "No such ACL policy with name \"absent\"");
    let absent = put_token(&mut store, token("b", &[link("7", "")])).unwrap_err();
    assert_eq!(absent, "No such ACL policy with ID \"7\"");
}

#[test]
fn permissions_combine_policies_roles_and_identities_by_datacenter() {
    let mut store = Store::default();
    let elsewhere = Policy { datacenters: vec!["dc2".into()], ..policy("1", "far", "far") };
    apply_acl(&mut store, AclCommand::PolicyPut { policy: elsewhere, create: true }).unwrap();
    put_policy(&mut store, "2", "near").unwrap();
    let grants = Grants {
        policies: vec![link("2", "")],
        node_identities: vec![NodeIdentity { node_name: "n1".into(), datacenter: "dc2".into() }],
        ..Grants::default()
    };
    let role = Role { id: "r".into(), name: "r".into(), grants, ..Role::new(&Tenancy::default()) };
    apply_acl(&mut store, AclCommand::RolePut { role, create: true }).unwrap();
    let mut token = token("a", &[link("1", "")]);
    token.roles = vec![link("", "r")];
    token.grants.service_identities =
        vec![ServiceIdentity { service_name: "web".into(), datacenters: Vec::new() }];
    put_token(&mut store, token).unwrap();
    let local_rules = effective_rules(&store, "a", "dc1");
    assert!(
        local_rules.len() == 2
            && local_rules[0].contains("service \"web\"")
            && local_rules[1] == "near",
        "{local_rules:?}"
    );
    assert_eq!(effective_rules(&store, "a", "dc2").len(), 4);
    apply_acl(&mut store, AclCommand::RoleDelete { tenancy: Tenancy::default(), id: "r".into() })
        .unwrap();
    assert_eq!(effective_rules(&store, "a", "dc1").len(), 1);
}

/// Regression test for acl/A-39 in `tests/inventory/acl.md`.
#[test]
fn accessor_and_secret_ids_are_distinct_and_jointly_unique() {
    let mut store = Store::default();
    put_token(&mut store, token("a", &[])).unwrap();
    let now = Timestamp(0);
    assert!(store.acl_token("sa", now).is_some() && store.acl_token("a", now).is_none());
    assert!(store.acl_token_by_accessor("sa", now).is_none());
    let taken = put_token(&mut store, token("sa", &[])).unwrap_err();
    assert_eq!(taken, "Invalid Token: AccessorID is already in use");
    let mut colliding = token("b", &[]);
    colliding.secret_id = Secret::new("a".to_owned());
    let taken = put_token(&mut store, colliding).unwrap_err();
    assert_eq!(taken, "Invalid Token: SecretID is already in use");
    assert!(store.acl_token_by_accessor("b", now).is_none(), "the rejected token was stored");
}

#[test]
fn bootstrap_succeeds_once_or_with_reset_index() {
    let mut store = Store::default();
    let bootstrap = |accessor, reset| AclCommand::Bootstrap { token: token(accessor, &[]), reset };
    assert!(!store.acl_is_bootstrapped());
    apply_acl(&mut store, bootstrap("a", None)).unwrap();
    let index = store.index();
    assert!(store.acl_is_bootstrapped());
    for reset in [None, Some(index + 1)] {
        let rejected = apply(&mut store, Command::Acl(bootstrap("b", reset))).reply.into_result();
        assert_eq!(rejected, Err(ApplyError::Acl(AclApplyError::Bootstrapped(index))));
    }
    apply_acl(&mut store, bootstrap("b", Some(index))).unwrap();
    assert!(
        apply_acl(&mut store, bootstrap("c", Some(index))).is_err(),
        "a reset index works only once"
    );
    assert_eq!(tokens(&store).len(), 2);
}

/// Regression test for acl/A-34 in `tests/inventory/acl.md`.
#[test]
fn expired_tokens_are_removed_in_order() {
    let mut store = Store::default();
    let expiring = |accessor, seconds: i64| Token {
        expiration_time: Some(Timestamp(seconds * 1_000_000_000)),
        ..token(accessor, &[])
    };
    // The test clock advances one second per command.
    put_token(&mut store, expiring("late", 1_000)).unwrap();
    put_token(&mut store, expiring("soon", 5)).unwrap();
    put_token(&mut store, token("never", &[])).unwrap();
    assert_eq!(
        store.acl_tokens_by_expiration().next().unwrap().expiration_time,
        Some(Timestamp(5_000_000_000))
    );
    assert!(store.acl_token("ssoon", Timestamp(4_999_999_999)).is_some());
    assert!(
        store.acl_token("ssoon", Timestamp(5_000_000_000)).is_none(),
        "a token is invalid from its expiration time"
    );
    let change = AclCommand::TokenPut { token: expiring("soon", 5), create: false };
    assert_eq!(apply_acl(&mut store, change).unwrap_err(), "Cannot find token \"soon\"");
    apply_acl(&mut store, AclCommand::Expire).unwrap();
    assert_eq!(tokens(&store).len(), 2);
    assert_eq!(
        store.acl_tokens_by_expiration().next().unwrap().expiration_time,
        Some(Timestamp(1_000_000_000_000))
    );
    put_token(&mut store, token("soon", &[])).unwrap();
}

/// Regression test for acl/A-35 in `tests/inventory/acl.md`.
#[test]
fn expired_tokens_are_removed_in_batches() {
    let mut store = Store::default();
    for number in 0..4_100 {
        let token = token(&number.to_string(), &[]);
        let token = Token { expiration_time: Some(Timestamp(0)), ..token };
        put_token(&mut store, token).unwrap();
    }
    let expire = Command::Acl(AclCommand::Expire);
    for (has_more, remaining) in [(true, 4), (false, 0)] {
        assert_eq!(apply(&mut store, expire.clone()).reply, Reply::Bool(has_more));
        assert_eq!(tokens(&store).len(), remaining);
    }
}

/// Regression test for acl/A-36 in `tests/inventory/acl.md`.
#[test]
fn rejects_login_without_permissions() {
    let mut store = Store::default();
    let login = |roles: &[Link]| {
        let roles = roles.to_vec();
        Token { auth_method: "m".into(), roles, ..token("a", &[link("", "absent")]) }
    };
    let rejected = put_token(&mut store, login(&[link("", "absent")]));
    assert_eq!((rejected.unwrap_err(), tokens(&store).len()), ("Permission denied".into(), 0));
    let role = Role { id: "r".into(), name: "r".into(), ..Role::new(&Tenancy::default()) };
    apply_acl(&mut store, AclCommand::RolePut { role, create: true }).unwrap();
    put_token(&mut store, login(&[link("", "absent"), link("", "r")])).unwrap();
    assert_eq!(tokens(&store)[0].roles, [link("r", "r")]);
}

/// Regression test for acl/A-40 in `tests/inventory/acl.md`.
#[test]
fn rejects_deleting_anonymous_or_own_token() {
    let mut store = Store::default();
    put_token(&mut store, token(model::acl::ANONYMOUS_ACCESSOR, &[])).unwrap();
    put_token(&mut store, token("a", &[])).unwrap();
    let delete = |accessor: &str, secret: &str| AclCommand::TokenDelete {
        tenancy: Tenancy::default(),
        accessor: accessor.into(),
        caller_fingerprint: Some(model::acl::fingerprint(secret)),
    };
    let anonymous =
        apply_acl(&mut store, delete(model::acl::ANONYMOUS_ACCESSOR, "sa")).unwrap_err();
    assert_eq!(anonymous, "Delete operation not permitted on the anonymous token");
    let self_delete = apply_acl(&mut store, delete("a", "sa")).unwrap_err();
    assert_eq!(self_delete, "Deletion of the request's authorization token is not permitted");
    assert_eq!(apply_acl(&mut store, delete("a", "sb")), Ok(()));
    assert_eq!(apply_acl(&mut store, delete("a", "sb")).unwrap_err(), "ACL not found");
}

/// Regression test for acl/A-37 in `tests/inventory/acl.md`.
#[test]
fn deleting_auth_method_deletes_its_rules_and_tokens() {
    use model::acl::{AuthMethod, BindingRule};
    let mut store = Store::default();
    let tenancy = Tenancy::default();
    let method = |name: &str| AuthMethod { name: name.into(), ..AuthMethod::new(&tenancy) };
    for name in ["m", "other"] {
        apply_acl(&mut store, AclCommand::AuthMethodPut(method(name))).unwrap();
        let rule =
            BindingRule { id: name.into(), auth_method: name.into(), ..BindingRule::new(&tenancy) };
        apply_acl(&mut store, AclCommand::BindingRulePut { rule, create: true }).unwrap();
        let mut token = Token { auth_method: name.into(), ..token(name, &[]) };
        assert_eq!(put_token(&mut store, token.clone()).unwrap_err(), "Permission denied");
        token.grants.node_identities =
            vec![NodeIdentity { node_name: "n".into(), datacenter: "dc1".into() }];
        put_token(&mut store, token).unwrap();
    }
    // Writing the method with a differently cased name updates the existing method. Its binding
    // rules and tokens are kept.
    apply_acl(&mut store, AclCommand::AuthMethodPut(method("M"))).unwrap();
    let rule =
        BindingRule { id: "m2".into(), auth_method: "M".into(), ..BindingRule::new(&tenancy) };
    apply_acl(&mut store, AclCommand::BindingRulePut { rule, create: true }).unwrap();
    put_token(&mut store, token("made", &[])).unwrap();
    let logout = |accessor: &str| AclCommand::Logout {
        secret_fingerprint: model::acl::fingerprint(&format!("s{accessor}")),
    };
    assert!(
        apply_acl(&mut store, logout("made")).unwrap_err().contains("wasn't created via login")
    );
    apply_acl(
        &mut store,
        AclCommand::AuthMethodDelete { tenancy: tenancy.clone(), name: "m".into() },
    )
    .unwrap();
    let remaining: Vec<_> =
        tokens(&store).iter().map(|token| token.accessor_id.to_string()).collect();
    assert_eq!(remaining, ["made", "other"]);
    let rules = query::BindingRuleList { tenancy, method: "".into() };
    let rules = store.query(&rules);
    assert_eq!(rules.len(), 1);
    assert_eq!(apply_acl(&mut store, logout("other")), Ok(()));
    assert_eq!(apply_acl(&mut store, logout("other")).unwrap_err(), "ACL not found");
}

#[derive(Clone, Debug)]
enum Step {
    PutPolicy(u8),
    DeletePolicy(u8),
    PutToken(u8, u8, u8),
    DeleteToken(u8),
}

fn step() -> impl Strategy<Value = Step> {
    let id = 0..4_u8;
    prop_oneof![
        id.clone().prop_map(Step::PutPolicy),
        id.clone().prop_map(Step::DeletePolicy),
        (id.clone(), id.clone(), id.clone()).prop_map(|(a, s, p)| Step::PutToken(a, s, p)),
        id.prop_map(Step::DeleteToken),
    ]
}

proptest! {
    #[test]
    fn deleted_policies_are_unlinked_and_token_ids_never_collide(
        steps in prop::collection::vec(step(), 0..40),
    ) {
        let mut store = Store::default();
        let tenancy = Tenancy::default();
        let mut policies = std::collections::BTreeSet::new();
        for step in steps {
            match step {
                Step::PutPolicy(id) => {
                    policies.insert(id.to_string());
                    let _ = put_policy(&mut store, &id.to_string(), &format!("p{id}"));
                }
                Step::DeletePolicy(id) => {
                    policies.remove(&id.to_string());
                    let (tenancy, id) = (tenancy.clone(), id.to_string().into());
                    let _ = apply_acl(&mut store, AclCommand::PolicyDelete { tenancy, id });
                }
                Step::PutToken(accessor, secret, policy) => {
                    let mut token = token(&accessor.to_string(), &[link(&policy.to_string(), "")]);
                    token.secret_id = Secret::new(secret.to_string());
                    let _ = put_token(&mut store, token);
                }
                Step::DeleteToken(id) => {
                    let (tenancy, accessor) = (tenancy.clone(), id.to_string().into());
                    let command = AclCommand::TokenDelete { tenancy, accessor, caller_fingerprint: None };
                    let _ = apply_acl(&mut store, command);
                }
            }
            let tokens = tokens(&store);
            for token in &tokens {
                for link in &token.grants.policies {
                    prop_assert!(policies.contains(&*link.id));
                }
                let secret = token.secret_id.expose();
                prop_assert!(tokens.iter().all(|other| *other.accessor_id != **secret));
                let found = store.acl_token(secret, Timestamp(0)).unwrap();
                prop_assert_eq!(&found.accessor_id, &token.accessor_id);
            }
        }
        let bytes = store.write_snapshot().unwrap();
        let restored = Store::read_snapshot(&bytes).unwrap();
        prop_assert_eq!(tokens(&store), tokens(&restored));
        prop_assert_eq!(restored.write_snapshot().unwrap(), bytes);
    }
}
