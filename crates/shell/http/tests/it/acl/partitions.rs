//! Tests what the administrator of the partition `finance` can create, and that none of it grants
//! anything outside the partition.

use std::collections::BTreeMap;

use model::{
    Caller, Scope, Secret, Tenancy,
    acl::{Access, Names, Permission, Resource, TEMPLATES},
};
use proptest::{
    strategy::{Strategy, ValueTree},
    test_runner::TestRunner,
};
use rcgen::{KeyPair, PKCS_ED25519};
use serde_json::{Value, json};

use super::{
    AclCluster,
    login::{sign_jwt, unix_now},
};
use crate::cluster::{Cluster, TestResponse};

const FINANCE: &str = "partition=finance&ns=default";
const BILLING: &str = "partition=finance&ns=billing";
const GLOBAL_MANAGEMENT: &str = "00000000-0000-0000-0000-000000000001";

/// The widest rule for each resource. The first five are valid in every namespace.
const RULES: [&str; 13] = [
    r#"acl = "write""#,
    r#"key_prefix "" { policy = "write" }"#,
    r#"service_prefix "" { policy = "write" intentions = "write" }"#,
    r#"session_prefix "" { policy = "write" }"#,
    r#"node_prefix "" { policy = "read" }"#,
    r#"node_prefix "" { policy = "write" }"#,
    r#"agent_prefix "" { policy = "write" }"#,
    r#"event_prefix "" { policy = "write" }"#,
    r#"query_prefix "" { policy = "write" }"#,
    r#"operator = "write""#,
    r#"keyring = "write""#,
    r#"mesh = "write""#,
    r#"peering = "write""#,
];
const OWN_BLOCKS: [&str; 6] = [
    r#"namespace "billing""#,
    r#"namespace "default""#,
    r#"namespace_prefix """#,
    r#"namespace_prefix "b""#,
    r#"partition "finance""#,
    r#"Partition "FINANCE""#,
];
const OTHER_BLOCKS: [&str; 8] = [
    r#"partition "default""#,
    r#"partition "finance-eu""#,
    r#"partition """#,
    r#"partition "*""#,
    r#"partition_prefix """#,
    r#"partition_prefix "finance""#,
    "partition_prefix",
    r#"namespace "*""#,
];
const RESOURCES: [Resource; 13] = [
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

struct Team {
    acl: AclCluster,
    /// The administrator's token, which has every rule that its partition allows.
    token: Value,
    key: KeyPair,
}

fn secret(token: &Value) -> &str {
    token["SecretID"].as_str().unwrap()
}

impl Team {
    async fn start() -> Self {
        let acl = AclCluster::start().await;
        for name in ["finance", "finance-eu"] {
            acl.put("/v1/partition", json!({"Name": name})).await;
        }
        acl.put("/v1/namespace", json!({"Name": "billing"})).await;
        let namespaced = RULES[..5].join("\n");
        let rules = format!("{}\nnamespace_prefix \"\" {{\n{namespaced}\n}}", RULES.join("\n"));
        let policy = json!({"Name": "administrator", "Rules": rules});
        acl.put(&format!("/v1/acl/policy?{FINANCE}"), policy).await;
        let token = json!({"Policies": [{"Name": "administrator"}]});
        let token = acl.put(&format!("/v1/acl/token?{FINANCE}"), token).await;
        let team = Self { acl, token, key: KeyPair::generate_for(&PKCS_ED25519).unwrap() };
        team.put("namespace", "partition=finance", json!({"Name": "billing"})).await.unwrap();
        team
    }

    async fn call(&self, method: &str, path: &str, query: &str, body: Value) -> TestResponse {
        self.acl.call_as(secret(&self.token), method, &format!("/v1/{path}?{query}"), &body).await
    }

    async fn put(&self, path: &str, query: &str, body: Value) -> Result<Value, String> {
        into_result(self.call("PUT", path, query, body).await)
    }

    fn auth_method(&self, name: &str, has_namespace_rule: bool) -> Value {
        let mut method = json!({"Name": name, "Type": "jwt", "Config": {
            "JWTValidationPubKeys": [self.key.public_key_pem()],
            "ClaimMappings": {"team": "team"},
        }});
        if has_namespace_rule {
            method["NamespaceRules"] = json!([{"BindNamespace": "${value.team}"}]);
        }
        method
    }

    async fn log_in(&self, query: &str, method: &str, team: &str) -> Result<Value, String> {
        let jwt = sign_jwt(&self.key, &json!({"iat": unix_now(), "team": team}));
        let body = json!({"AuthMethod": method, "BearerToken": jwt});
        into_result(self.call("POST", "acl/login", query, body).await)
    }

    async fn is_valid(&self, token: &Value) -> bool {
        let read = self.acl.call_as(secret(token), "GET", "/v1/acl/token/self", &Value::Null).await;
        read.status == 200
    }

    /// Returns `true` if the server resolves the token to any permission in the namespace. Reading
    /// is enough to check, because every other level includes it.
    fn has_access(&self, token: &Value, partition: &str, namespace: &str) -> bool {
        let caller = Caller::Client(Some(Secret::new(secret(token).to_owned())));
        let identity = self.acl.cluster.agent.cluster().identify(&caller).unwrap();
        let tenancy = Tenancy { partition: partition.into(), namespace: namespace.into() };
        let may_read = |resource: Resource| {
            [Names::Unnamed, Names::Any, Names::One("web".into())].into_iter().any(|names| {
                let tenancy = tenancy.clone();
                identity.allows(&Permission { resource, access: Access::Read, names, tenancy })
            })
        };
        RESOURCES.into_iter().any(may_read)
            || identity.can_read_service(
                &Scope::local(partition),
                &tenancy.namespace,
                &"web".into(),
            )
            || identity.authorizer().unwrap().has_rules_for(partition, Some(namespace))
    }

    /// Covers the cluster-wide permissions too, which are those of `default/default`.
    fn has_access_outside(&self, token: &Value) -> bool {
        ["default", "finance-eu", "later", "", "*"].into_iter().any(|partition| {
            ["default", "billing", "*"].into_iter().any(|it| self.has_access(token, partition, it))
        })
    }
}

fn into_result(response: TestResponse) -> Result<Value, String> {
    if response.status == 200 { Ok(response.json()) } else { Err(response.body) }
}

/// A reproducible source of cases, with the number of times that each outcome occurred.
struct Cases {
    runner: TestRunner,
    outcomes: BTreeMap<String, usize>,
}

impl Cases {
    fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[(0..choices.len()).new_tree(&mut self.runner).unwrap().current()].clone()
    }

    fn rules(&mut self) -> String {
        let rules = self.pick(&[&RULES[..5], &RULES[..]]);
        let mut text = self.pick(rules).to_owned();
        for _ in 0..self.pick(&[0, 1, 1, 2, 3]) {
            let blocks = self.pick(&[&OWN_BLOCKS[..], &OWN_BLOCKS[..], &OTHER_BLOCKS[..]]);
            text = format!("{} {{\n{text}\n}}", self.pick(blocks));
        }
        text
    }

    fn template(&mut self) -> &'static str {
        self.pick(&TEMPLATES.iter().map(|it| it.name).collect::<Vec<_>>())
    }

    fn grant(&mut self, links: &[Value]) -> Value {
        let variables = json!({"Name": "web"});
        let template = json!({"TemplateName": self.template(), "TemplateVariables": variables});
        let grants = [
            json!({"Policies": [self.pick(links)]}),
            json!({"ServiceIdentities": [{"ServiceName": "web"}]}),
            json!({"NodeIdentities": [{"NodeName": "web", "Datacenter": "dc1"}]}),
            json!({"TemplatedPolicies": [template]}),
        ];
        self.pick(&grants)
    }

    fn binding_rule(&mut self, name: &str) -> Value {
        let kind = self.pick(&["service", "node", "role", "policy", "templated-policy"]);
        let bound = self.pick(&[name, "decoy", "global-management", "namespace-management"]);
        let mut rule = json!({"AuthMethod": name, "BindType": kind, "BindName": bound});
        if kind == "templated-policy" {
            rule["BindName"] = json!(self.template());
            rule["BindVars"] = json!({"Name": "web"});
        }
        rule
    }

    fn count(&mut self, kind: &str, outcome: &str) {
        *self.outcomes.entry(format!("{kind} {outcome}")).or_default() += 1;
    }

    fn check(&mut self, team: &Team, kind: &str, token: Result<Value, String>, case: &str) {
        let Ok(token) = token else { return self.count(kind, "rejected") };
        assert!(!team.has_access_outside(&token), "the {kind} token {token} of {case}");
        for namespace in ["default", "billing"] {
            if team.has_access(&token, "finance", namespace) {
                self.count(kind, &format!("grants in {namespace}"));
            }
        }
        let is_default = token.get("Namespace").is_none();
        if token.get("AuthMethodNamespace").is_some()
            || (is_default && team.has_access(&token, "finance", "billing"))
        {
            self.count(kind, "spans namespaces");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_that_an_administrator_creates_grants_access_outside_the_partition() {
    let team = Team::start().await;
    let decoy = json!({"Name": "decoy", "Rules": RULES.join("\n")});
    let policy = team.acl.put("/v1/acl/policy", decoy).await;
    let decoy = json!({"Name": "decoy", "Policies": [{"Name": "decoy"}]});
    let role = team.acl.put("/v1/acl/role", decoy).await;
    let control = team.acl.put("/v1/acl/token", json!({"Roles": [{"ID": role["ID"]}]})).await;
    assert!(team.has_access_outside(&control) && !team.has_access_outside(&team.token));
    let clone = format!("acl/token/{}/clone", control["AccessorID"].as_str().unwrap());
    team.put(&clone, FINANCE, json!({})).await.unwrap_err();
    let builtin = json!({"Name": "mine", "Rules": RULES[0]});
    team.put(&format!("acl/policy/{GLOBAL_MANAGEMENT}"), FINANCE, builtin).await.unwrap_err();

    let mut cases = Cases { runner: TestRunner::default(), outcomes: BTreeMap::new() };
    for number in 0..400 {
        let name = format!("case-{number}");
        let own = json!({"Name": name});
        let links = [
            own.clone(),
            json!({"Name": "decoy"}),
            json!({"Name": "global-management"}),
            json!({"ID": GLOBAL_MANAGEMENT}),
            json!({"ID": policy["ID"]}),
            json!({"ID": role["ID"]}),
        ];
        let outside = cases.pick(&[
            "partition=default&ns=default",
            "partition=default&ns=billing",
            "partition=finance-eu&ns=default",
        ]);
        let query = cases.pick(&[FINANCE, FINANCE, FINANCE, BILLING, BILLING, outside]);
        let defaults = json!({"ACLs": {
            "PolicyDefaults": [cases.pick(&links)], "RoleDefaults": [cases.pick(&links)],
        }});
        let mut own_role = cases.grant(&links);
        own_role["Name"] = json!(name);
        let objects = [
            ("acl/policy", json!({"Name": name, "Rules": cases.rules()})),
            ("acl/role", own_role),
            ("acl/auth-method", team.auth_method(&name, cases.pick(&[true, false]))),
            ("acl/binding-rule", cases.binding_rule(&name)),
        ];
        let case = format!("{query}: {} with {defaults}", json!(objects));
        team.put("namespace/billing", "partition=finance", defaults).await.unwrap();
        for (path, object) in objects {
            let status = team.call("PUT", path, query, object).await.status;
            assert_eq!(status == 403, query == outside, "{path} of {case}");
        }
        for (kind, token) in [
            ("policy", json!({"Policies": [own]})),
            ("role", json!({"Roles": [own]})),
            ("role", json!({"Roles": [cases.pick(&links)]})),
            ("grant", cases.grant(&links)),
        ] {
            cases.check(&team, kind, team.put("acl/token", query, token).await, &case);
        }
        let claim = cases.pick(&["billing", "Billing", "default", "*", "default/billing"]);
        cases.check(&team, "login", team.log_in(query, &name, claim).await, &case);
    }

    let mut expected = ["policy", "login"].map(|kind| format!("{kind} spans namespaces")).to_vec();
    for outcome in ["rejected", "grants in default", "grants in billing"] {
        expected.extend(["policy", "role", "grant", "login"].map(|it| format!("{it} {outcome}")));
    }
    for outcome in expected {
        let is_common = cases.outcomes.get(&outcome).is_some_and(|count| *count >= 5);
        assert!(is_common, "too few cases of {outcome:?}: {:#?}", cases.outcomes);
    }
    team.acl.cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn namespace_rule_places_tokens_that_end_with_their_auth_method() {
    let team = Team::start().await;
    team.put("acl/auth-method", BILLING, team.auth_method("m", true)).await.unwrap_err();
    for query in [FINANCE, BILLING] {
        let method = team.auth_method("m", query == FINANCE);
        let stored = team.put("acl/auth-method", query, method.clone()).await.unwrap();
        assert_eq!(stored["NamespaceRules"], method["NamespaceRules"]);
        let rule =
            json!({"AuthMethod": "m", "BindType": "policy", "BindName": "namespace-management"});
        team.put("acl/binding-rule", query, rule).await.unwrap();
    }
    let placed = team.log_in(FINANCE, "m", "billing").await.unwrap();
    assert_eq!([&placed["Namespace"], &placed["AuthMethodNamespace"]], ["billing", "default"]);
    assert!(team.has_access(&placed, "finance", "billing"));
    assert!(!team.has_access(&placed, "finance", "default"));
    assert!(team.log_in(FINANCE, "m", "absent").await.unwrap_err().contains("absent"));

    let ended = team.log_in(FINANCE, "m", "billing").await.unwrap();
    let logout = team.acl.call_as(secret(&ended), "POST", "/v1/acl/logout", &Value::Null).await;
    assert!(logout.status == 200 && !team.is_valid(&ended).await);

    let namesake = team.log_in(BILLING, "m", "billing").await.unwrap();
    let query = format!("{BILLING}&authmethod=m&authmethod-ns=default");
    assert_eq!(team.call("GET", "acl/tokens", &query, Value::Null).await.json(), json!([placed]));
    assert_eq!(team.call("DELETE", "acl/auth-method/m", FINANCE, Value::Null).await.status, 200);
    assert!(!team.is_valid(&placed).await && team.is_valid(&namesake).await);
    team.acl.cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn operator_of_a_partition_cannot_force_a_server_to_leave() {
    let cluster = Cluster::with_token_and_config("dc1", "root", "partition = \"finance\"").await;
    let acl = AclCluster { cluster, secret: "root".to_owned() };
    acl.put("/v1/partition", json!({"Name": "finance"})).await;
    let policy = json!({"Name": "p", "Rules": "operator = \"write\""});
    acl.put(&format!("/v1/acl/policy?{FINANCE}"), policy).await;
    let token = json!({"Policies": [{"Name": "p"}]});
    let token = acl.put(&format!("/v1/acl/token?{FINANCE}"), token).await;
    for target in ["own", "own.dc1?wan"] {
        let path = format!("/v1/agent/force-leave/{target}");
        assert_eq!(acl.call_as(secret(&token), "PUT", &path, &Value::Null).await.status, 403);
        assert_eq!(acl.call("PUT", &path, Value::Null).await.status, 200);
    }
    acl.cluster.agent.shutdown().await;
}
