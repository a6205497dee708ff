//! Tests that compare sequences of writes and deletes with Consul's responses.

mod binding;
mod old_faults;

use std::{cell::Cell, collections::BTreeMap, rc::Rc};

use serde_json::{Value, json};

use super::{ReverseLookup, check_change, check_ingress};
use crate::{ConfigEntry, Tenancy, config_entry::Entries, tenancy::DEFAULT};

type Key = (Tenancy, String, String);

#[derive(Clone, Default)]
struct TestEntries {
    entries: BTreeMap<Key, ConfigEntry>,
    /// Number of entries read.
    reads: Rc<Cell<usize>>,
}

impl ReverseLookup for TestEntries {}

impl Entries for TestEntries {
    fn entry(&self, tenancy: &Tenancy, kind: &str, name: &str) -> Option<&ConfigEntry> {
        self.reads.set(self.reads.get() + 1);
        self.entries.get(&(tenancy.clone(), kind.to_owned(), name.to_owned()))
    }

    fn entries(&self, kind: &str) -> Vec<&ConfigEntry> {
        let entries = self.entries.iter().filter(|((_, entry_kind, _), _)| entry_kind == kind);
        let entries: Vec<&ConfigEntry> = entries.map(|(_, entry)| entry).collect();
        self.reads.set(self.reads.get() + entries.len());
        entries
    }
}

impl TestEntries {
    fn put(&mut self, json: &Value) -> String {
        let mut entry = ConfigEntry::decode(json).unwrap();
        let name_or_default = |part: &str| json[part].as_str().unwrap_or(DEFAULT).into();
        let tenancy = Tenancy {
            partition: name_or_default("Partition"),
            namespace: name_or_default("Namespace"),
        };
        entry.set_tenancy(&tenancy);
        entry.normalize().unwrap();
        let key = (tenancy, entry.kind().to_owned(), entry.name().to_string());
        let mut after = self.clone();
        after.entries.insert(key.clone(), entry);
        self.commit_if_valid(after, &key)
    }

    fn delete(&mut self, kind: &str, name: &str) -> String {
        let key = (Tenancy::default(), kind.to_owned(), name.to_owned());
        let mut after = self.clone();
        after.entries.remove(&key).unwrap();
        self.commit_if_valid(after, &key)
    }

    fn commit_if_valid(&mut self, after: Self, (tenancy, kind, name): &Key) -> String {
        let name = name.as_str().into();
        let checked = check_change(self, &after, tenancy, kind, &name)
            .and_then(|()| check_ingress(self, &after, tenancy, kind, &name));
        match checked {
            Ok(()) => {
                *self = after;
                "fine".to_owned()
            }
            Err(error) => error.to_string(),
        }
    }

    fn put_resolver(&mut self, name: &str, rest: &Value) -> String {
        self.put(&merge_json(json!({"Kind": "service-resolver", "Name": name}), rest))
    }

    fn put_service_defaults(&mut self, name: &str, rest: &Value) -> String {
        self.put(&merge_json(json!({"Kind": "service-defaults", "Name": name}), rest))
    }

    fn put_global_protocol(&mut self, protocol: &str) -> String {
        self.put(&json!({"Kind": "proxy-defaults", "Name": "global",
            "Config": {"protocol": protocol}}))
    }

    fn put_exports(&mut self, names: &[&str]) -> String {
        let service = |name: &&str| json!({"Name": name, "Consumers": [{"Peer": "x"}]});
        let services: Vec<Value> = names.iter().map(service).collect();
        self.put(&json!({"Kind": "exported-services", "Name": "default", "Services": services}))
    }
}

/// Simulates a namespace deletion, which removes its entries without checking references to them.
fn delete_namespace(store: &mut TestEntries, namespace: &str) {
    store.entries.retain(|(tenancy, ..), _| *tenancy.namespace != *namespace);
}

fn merge_json(mut json: Value, rest: &Value) -> Value {
    json.as_object_mut().unwrap().extend(rest.as_object().unwrap().clone());
    json
}

fn redirect_to(service: &str) -> Value {
    json!({"Redirect": {"Service": service}})
}

#[test]
fn switching_to_permissive_mtls_requires_mesh_opt_in() {
    let mut store = TestEntries::default();
    let mode = json!({"MutualTLSMode": "permissive"});
    let error = "cannot set MutualTLSMode=permissive because AllowEnablingPermissiveMutualTLS=false in the mesh config entry";
    assert_eq!(store.put_service_defaults("a", &mode), error);
    let global = merge_json(json!({"Kind": "proxy-defaults", "Name": "global"}), &mode);
    assert_eq!(store.put(&global), error);
    store.put(&json!({"Kind": "mesh", "AllowEnablingPermissiveMutualTLS": true}));
    assert_eq!(store.put_service_defaults("a", &mode), "fine");
    assert_eq!(store.delete("mesh", "mesh"), "fine");
    assert_eq!(
        store.put_service_defaults("a", &merge_json(mode.clone(), &json!({"Meta": {"x": "y"}}))),
        "fine"
    );
    assert_eq!(store.put_service_defaults("b", &mode), error);
}

#[test]
fn intentions_reject_missing_jwt_providers() {
    let json = json!({"Kind": "service-intentions", "Name": "a",
        "JWT": {"Providers": [{"Name": "okta"}, {"Name": "auth0"}]},
        "Sources": [{"Name": "b", "Action": "allow"}]});
    let error = "2 errors occurred:\n\
        \t* Referenced JWT Provider does not exist. Provider Name: auth0\n\
        \t* Referenced JWT Provider does not exist. Provider Name: okta\n\n";
    assert_eq!(TestEntries::default().put(&json), error);
}

#[test]
fn rejects_circular_redirects() {
    let mut store = TestEntries::default();
    let cycle =
        |ids: &[&str]| format!("detected circular resolver redirect: [{}]", ids.join(" -> "));
    let [a, b, c] = ["a", "b", "c"].map(|name| format!("{name}.default.default.dc1"));
    assert_eq!(store.put_resolver("a", &redirect_to("b")), "fine");
    assert_eq!(store.put_resolver("b", &redirect_to("a")), cycle(&[&b, &a, &b]));
    assert_eq!(store.put_resolver("b", &redirect_to("c")), "fine");
    assert_eq!(store.put_resolver("c", &redirect_to("a")), cycle(&[&c, &a, &b, &c]));
    assert_eq!(store.put_resolver("d", &redirect_to("d")), "fine");
    let to_peer = json!({"Redirect": {"Service": "b", "Peer": "x"}});
    assert_eq!(store.put_resolver("d", &to_peer), "fine");
    let cross_datacenter = json!({"Redirect": {"Service": "d", "Datacenter": "dc2"}});
    let ids = [&c, "d.default.default.dc2", "b.default.default.external.x", &c];
    assert_eq!(store.put_resolver("c", &cross_datacenter), cycle(&ids));
}

#[test]
fn referenced_subsets_must_exist() {
    let mut store = TestEntries::default();
    let missing_subset =
        |subset: &str| format!("service \"b\" does not have a subset named {subset:?}");
    let subset = json!({"Redirect": {"Service": "b", "ServiceSubset": "v1"}});
    assert_eq!(store.put_resolver("a", &subset), missing_subset("v1"));
    assert_eq!(store.put_resolver("b", &json!({"Subsets": {"v1": {}}})), "fine");
    assert_eq!(store.put_resolver("a", &subset), "fine");
    assert_eq!(store.put_resolver("b", &json!({"Subsets": {"v2": {}}})), missing_subset("v1"));
    assert_eq!(store.delete("service-resolver", "b"), missing_subset("v1"));
    let target = json!({"Service": "b", "ServiceSubset": "v9"});
    assert_eq!(store.put_resolver("c", &json!({"Failover": {"*": target}})), missing_subset("v9"));
    assert_eq!(
        store.put_resolver("c", &json!({"Failover": {"*": {"Targets": [target]}}})),
        missing_subset("v9")
    );
    let remote_targets = json!([{"Service": "b", "Peer": "x"}, {"Datacenter": "dc2"}]);
    assert_eq!(
        store.put_resolver("c", &json!({"Failover": {"*": {"Targets": remote_targets}}})),
        "fine"
    );
    assert_eq!(
        store.put_resolver("d", &json!({"Subsets": {"v1": {}}, "DefaultSubset": "v1"})),
        "fine"
    );
}

#[test]
fn chain_requires_a_consistent_protocol() {
    let mut store = TestEntries::default();
    let mismatch = |of: &str, other: &str| {
        format!(
            "discovery chain \"a\" uses inconsistent protocols; service \"b\" has {of:?} which is not {other:?}"
        )
    };
    store.put_service_defaults("b", &json!({"Protocol": "http"}));
    assert_eq!(store.put_resolver("a", &redirect_to("b")), mismatch("http", "tcp"));
    let failover = json!({"Failover": {"*": {"Service": "b"}}});
    assert_eq!(store.put_resolver("a", &failover), mismatch("http", "tcp"));
    assert_eq!(store.put_service_defaults("a", &json!({"Protocol": "http"})), "fine");
    assert_eq!(store.put_resolver("a", &redirect_to("b")), "fine");
    assert_eq!(
        store.put_service_defaults("b", &json!({"Protocol": "grpc"})),
        mismatch("grpc", "http")
    );
    assert_eq!(store.delete("service-defaults", "b"), mismatch("tcp", "http"));
    assert_eq!(store.put_global_protocol("http"), "fine");
    assert_eq!(store.delete("service-defaults", "b"), "fine");
    assert_eq!(store.put_global_protocol("grpc"), mismatch("grpc", "http"));
    assert_eq!(store.delete("proxy-defaults", "global"), mismatch("tcp", "http"));
    // A `service-defaults` entry without a protocol means `tcp` and overrides the protocol in
    // `proxy-defaults`.
    assert_eq!(store.put_service_defaults("b", &json!({})), mismatch("tcp", "http"));
}

#[test]
fn external_services_reject_resolver_features() {
    let mut store = TestEntries::default();
    store.put_service_defaults("a", &json!({"ExternalSNI": "x.example"}));
    let external = |what: &str| {
        format!("service \"a\" has an external SNI set; cannot define {what} for external services")
    };
    assert_eq!(store.put_resolver("a", &redirect_to("a")), external("redirects"));
    assert_eq!(store.put_resolver("a", &json!({"Subsets": {"v1": {}}})), external("subsets"));
    let failover = json!({"Failover": {"*": {"Service": "b"}}});
    assert_eq!(store.put_resolver("a", &failover), external("failover"));
    assert_eq!(store.put_resolver("a", &redirect_to("b")), "fine");
}

#[test]
fn l7_permissions_require_http_protocol() {
    let mut store = TestEntries::default();
    let permission = json!({"Action": "allow", "HTTP": {"PathPrefix": "/"}});
    let intentions = json!({"Kind": "service-intentions", "Name": "a",
        "Sources": [{"Name": "b", "Permissions": [permission]}]});
    let error = r#"service "a" has protocol "tcp", which is incompatible with L7 intentions permissions; set Protocol to http in its service-defaults, or remove the Permissions"#;
    assert_eq!(store.put(&intentions), error);
    assert_eq!(store.put_service_defaults("a", &json!({"Protocol": "http"})), "fine");
    assert_eq!(store.put(&intentions), "fine");
    assert_eq!(store.put_service_defaults("a", &json!({"Protocol": "tcp"})), error);
    assert_eq!(store.delete("service-defaults", "a"), error);
    assert_eq!(store.delete("service-intentions", "a"), "fine");
    assert_eq!(store.delete("service-defaults", "a"), "fine");
}

#[test]
fn exported_services_must_resolve_locally() {
    let mut store = TestEntries::default();
    let contains = |what: &str| format!("peer exported service \"a\" contains {what}");
    store.put_resolver("a", &json!({"Redirect": {"Datacenter": "dc2"}}));
    assert_eq!(store.put_exports(&["a"]), contains("cross-datacenter resolver redirect"));
    store.put_resolver("a", &json!({"Redirect": {"Service": "b", "Peer": "y"}}));
    assert_eq!(store.put_exports(&["*"]), contains("cross-peer resolver redirect"));
    let all = json!({"Name": "*", "Namespace": "*", "Consumers": [{"Peer": "x"}]});
    let all = json!({"Kind": "exported-services", "Name": "default", "Services": [all]});
    assert_eq!(store.put(&all), contains("cross-peer resolver redirect"));
    store.put_resolver("a", &json!({"Failover": {"*": {"Datacenters": ["dc2"]}}}));
    assert_eq!(store.put_exports(&["a"]), contains("cross-datacenter failover"));
    assert_eq!(store.delete("service-resolver", "a"), "fine");
    assert_eq!(store.put_exports(&["a", "d"]), "fine");
    let cross_datacenter = json!({"Failover": {"*": {"Targets": [{"Datacenter": "dc2"}]}}});
    assert_eq!(store.put_resolver("a", &cross_datacenter), contains("cross-datacenter failover"));
}

#[test]
fn exported_tcp_service_cannot_change_identity() {
    let mut store = TestEntries::default();
    store.put_exports(&["a"]);
    let error = |target: &str| {
        format!(
            "peer exported service \"a\" uses protocol=\"tcp\" and cannot introduce new discovery chain targets like {target:?}"
        )
    };
    assert_eq!(store.put_resolver("a", &redirect_to("b")), error("b.default.default.dc1"));
    assert_eq!(store.put_resolver("b", &json!({"Subsets": {"v1": {}}})), "fine");
    let subset = json!({"Service": "b", "ServiceSubset": "v1"});
    let redirect = json!({"Redirect": subset});
    assert_eq!(store.put_resolver("a", &redirect), error("v1.b.default.default.dc1"));
    assert_eq!(store.put_resolver("a", &json!({"Failover": {"*": subset}})), "fine");
    assert_eq!(store.put_global_protocol("http"), "fine");
    assert_eq!(store.put_resolver("a", &redirect), "fine");
    assert_eq!(
        store.put_resolver("b", &json!({"Redirect": {"Datacenter": "dc3"}})),
        "service \"b\" does not have a subset named \"v1\""
    );
    assert_eq!(store.delete("proxy-defaults", "global"), "fine");
}

#[test]
fn chains_distinguish_namespaces_and_partitions() {
    let mut store = TestEntries::default();
    let redirect = json!({"Redirect": {"Service": "a", "Namespace": "team", "Partition": "p2"}});
    assert_eq!(store.put_resolver("a", &redirect), "fine");
    let back = json!({"Namespace": "team", "Partition": "p2",
        "Redirect": {"Service": "a", "Namespace": "default", "Partition": "default"}});
    assert_eq!(
        store.put_resolver("a", &back),
        "detected circular resolver redirect: [a.team.p2.dc1 -> a.default.default.dc1 -> a.team.p2.dc1]"
    );
    let http = json!({"Namespace": "team", "Partition": "p2", "Protocol": "http"});
    assert_eq!(
        store.put_service_defaults("a", &http),
        r#"discovery chain "a" uses inconsistent protocols; service "p2/team/a" has "http" which is not "tcp""#
    );
    assert_eq!(
        store.put_exports(&["a"]),
        "peer exported service \"a\" contains cross-partition resolver redirect"
    );
}

/// Builds a store with a broken chain. The HTTP service `a` redirects to a subset of service `b` in
/// namespace `team`, and that namespace is then deleted.
fn store_with_broken_chain() -> TestEntries {
    let mut store = TestEntries::default();
    let team = json!({"Namespace": "team", "Protocol": "http"});
    assert_eq!(store.put_service_defaults("b", &team), "fine");
    assert_eq!(
        store.put_resolver("b", &json!({"Namespace": "team", "Subsets": {"v1": {}}})),
        "fine"
    );
    assert_eq!(store.put_service_defaults("a", &json!({"Protocol": "http"})), "fine");
    let redirect =
        json!({"Redirect": {"Service": "b", "Namespace": "team", "ServiceSubset": "v1"}});
    assert_eq!(store.put_resolver("a", &redirect), "fine");
    delete_namespace(&mut store, "team");
    store
}

#[test]
fn chain_broken_by_namespace_deletion_does_not_block_writes() {
    let mut store = store_with_broken_chain();
    assert_eq!(store.put(&json!({"Kind": "proxy-defaults", "Name": "global"})), "fine");
    assert_eq!(store.delete("proxy-defaults", "global"), "fine");
    assert_eq!(store.put_service_defaults("c", &json!({"Protocol": "http"})), "fine");
    let redirect =
        json!({"Redirect": {"Service": "b", "Namespace": "team", "ServiceSubset": "v1"}});
    assert_eq!(
        store.put_resolver("a", &merge_json(redirect, &json!({"Meta": {"k": "v"}}))),
        "fine"
    );
    assert_eq!(
        store.put_resolver("d", &redirect_to("a")),
        "discovery chain \"d\" uses inconsistent protocols; service \"a\" has \"http\" which is not \"tcp\"",
        "a new chain must be valid"
    );
    // The two missing entries can be restored in either order, although the chain is still broken
    // after the first write.
    let subset = json!({"Namespace": "team", "Subsets": {"v1": {}}});
    let protocol = json!({"Namespace": "team", "Protocol": "http"});
    let mut other = store.clone();
    assert_eq!(store.put_resolver("b", &subset), "fine");
    assert_eq!(store.put_service_defaults("b", &protocol), "fine");
    assert_eq!(other.put_service_defaults("b", &protocol), "fine");
    assert_eq!(other.put_resolver("b", &subset), "fine");
    assert_eq!(
        other.put_resolver("b", &json!({"Namespace": "team"})),
        "service \"b\" does not have a subset named \"v1\"",
        "the repaired chain is validated again"
    );
}

#[test]
fn rejects_new_error_in_already_broken_chain() {
    let mut store = store_with_broken_chain();
    assert_eq!(
        store.put_resolver("a", &redirect_to("z")),
        "discovery chain \"a\" uses inconsistent protocols; service \"z\" has \"tcp\" which is not \"http\""
    );
    assert_eq!(store.put_resolver("a", &json!({})), "fine");
}

#[test]
fn broken_exported_chain_can_be_fixed_or_deleted() {
    let mut store = TestEntries::default();
    let subset = json!({"Namespace": "team", "Subsets": {"v1": {}}});
    store.put_resolver("b", &subset);
    let redirect =
        json!({"Redirect": {"Service": "b", "Namespace": "team", "ServiceSubset": "v1"}});
    assert_eq!(store.put_resolver("a", &redirect), "fine");
    assert_eq!(store.put_exports(&["a"]), "fine");
    delete_namespace(&mut store, "team");
    assert_eq!(store.clone().delete("service-resolver", "a"), "fine");
    assert_eq!(store.clone().put_resolver("b", &subset), "fine");
    assert_eq!(store.put(&json!({"Kind": "proxy-defaults", "Name": "global"})), "fine");
    let cross_datacenter = json!({"Redirect": {"Datacenter": "dc2"}});
    assert_eq!(
        store.put_resolver("a", &cross_datacenter),
        "peer exported service \"a\" contains cross-datacenter resolver redirect"
    );
}

#[test]
fn existing_l7_protocol_violation_does_not_block_writes() {
    let mut store = TestEntries::default();
    let permission = json!({"Action": "allow", "HTTP": {"PathPrefix": "/"}});
    let intentions = |action: &str| {
        json!({"Kind": "service-intentions", "Name": "b", "Namespace": "team",
            "Sources": [{"Name": "x", "Permissions": [permission]}, {"Name": "y", "Action": action}]})
    };
    store.put_service_defaults("b", &json!({"Namespace": "team", "Protocol": "http"}));
    assert_eq!(store.put(&intentions("allow")), "fine");
    // Simulate a partially deleted namespace.
    store.entries.retain(|(_, kind, _), _| kind == "service-intentions");
    assert_eq!(store.put_service_defaults("c", &json!({"Protocol": "http"})), "fine");
    assert_eq!(store.put(&intentions("deny")), "fine");
    assert_eq!(
        store.put_global_protocol("http2"),
        "fine",
        "http2 is compatible with L7 permissions"
    );
    let error = "service \"default/team/b\" has protocol \"tcp\", which is incompatible with L7 intentions permissions; set Protocol to http in its service-defaults, or remove the Permissions";
    assert_eq!(store.delete("proxy-defaults", "global"), error);
}

/// Returns the number of entries that `write` reads from a store that holds `count` unrelated
/// intentions and exports.
fn count_reads(count: usize, write: impl FnOnce(&mut TestEntries) -> String) -> usize {
    let mut store = TestEntries::default();
    let names: Vec<String> = (0..count).map(|number| format!("other-{number}")).collect();
    for name in &names {
        let sources = json!([{"Name": "web", "Action": "allow"}]);
        let intention = json!({"Kind": "service-intentions", "Name": name, "Sources": sources});
        assert_eq!(store.put(&intention), "fine");
    }
    assert_eq!(store.put_exports(&names.iter().map(String::as_str).collect::<Vec<_>>()), "fine");
    store.reads.set(0);
    assert_eq!(write(&mut store), "fine");
    store.reads.get()
}

#[test]
fn validation_cost_is_independent_of_unrelated_entries() {
    let intention = |store: &mut TestEntries| {
        let sources = json!([{"Name": "web", "Action": "deny"}]);
        store.put(&json!({"Kind": "service-intentions", "Name": "db", "Sources": sources}))
    };
    let defaults =
        |store: &mut TestEntries| store.put_service_defaults("db", &json!({"Protocol": "http"}));
    assert_eq!(count_reads(3, intention), count_reads(300, intention));
    assert_eq!(count_reads(3, defaults), count_reads(300, defaults));
}

#[test]
fn protocol_change_is_validated_against_referring_chains() {
    let mut store = TestEntries::default();
    for name in ["a", "b", "c"] {
        assert_eq!(store.put_service_defaults(name, &json!({"Protocol": "http"})), "fine");
    }
    for (name, target) in [("b", "c"), ("a", "b")] {
        assert_eq!(store.put_resolver(name, &json!({"Redirect": {"Service": target}})), "fine");
    }
    let permissions = json!([{"Action": "allow", "HTTP": {"PathExact": "/"}}]);
    let sources = json!([{"Name": "web", "Permissions": permissions}]);
    let intention = json!({"Kind": "service-intentions", "Name": "a", "Sources": sources});
    assert_eq!(store.put(&intention), "fine");
    let error = store.put_service_defaults("c", &json!({"Protocol": "tcp"}));
    assert!(error.contains("inconsistent protocols"), "{error}");
}

#[test]
fn routers_and_splitters_require_http_targets() {
    let mut store = TestEntries::default();
    let split = |name: &str, target: &str| json!({"Kind": "service-splitter", "Name": name, "Splits": [{"Weight": 60}, {"Weight": 40, "Service": target}]});
    let route = json!({"Kind": "service-router", "Name": "web", "Routes": [{"Destination": {"Service": "admin", "ServiceSubset": "v1"}}]});
    let tcp = "discovery chain \"web\" uses a protocol \"tcp\" that does not permit advanced routing or splitting behavior";
    assert_eq!(store.put(&split("web", "canary")), tcp);
    let http = json!({"Protocol": "http"});
    assert_eq!(store.put_service_defaults("web", &http), "fine");
    let mixed = store.put(&split("web", "canary"));
    assert!(mixed.starts_with("discovery chain \"web\" uses inconsistent protocols;"), "{mixed}");
    assert_eq!(store.put_service_defaults("canary", &http), "fine");
    assert_eq!(store.put(&split("web", "canary")), "fine");
    let cycle = store.put(&split("canary", "web"));
    assert!(cycle.starts_with("detected circular reference: [splitter:"), "{cycle}");
    let error = store.put_service_defaults("canary", &json!({"Protocol": "tcp"}));
    assert!(error.starts_with("discovery chain \"web\" uses inconsistent protocols;"), "{error}");
    assert_eq!(store.put_service_defaults("admin", &http), "fine");
    assert_eq!(store.put(&route), "service \"admin\" does not have a subset named \"v1\"");
    assert_eq!(store.put_resolver("admin", &json!({"Subsets": {"v1": {}}})), "fine");
    assert_eq!(store.put(&route), "fine");
    assert_eq!(store.delete("service-splitter", "web"), "fine");
}

#[test]
fn ingress_gateway_checks_protocols_and_name_clashes() {
    let mut store = TestEntries::default();
    let ingress = json!({"Kind": "ingress-gateway", "Name": "edge", "Listeners": [
        {"Port": 80, "Protocol": "http", "Services": [{"Name": "web"}, {"Name": "*"}]}]});
    assert_eq!(
        store.put(&ingress),
        "service \"web\" has protocol \"tcp\", which does not match defined listener protocol \"http\""
    );
    assert_eq!(store.put_service_defaults("web", &json!({"Protocol": "http"})), "fine");
    assert_eq!(store.put(&ingress), "fine");
    assert_eq!(
        store.put(&json!({"Kind": "terminating-gateway", "Name": "edge"})),
        "cannot create a \"terminating-gateway\" config entry with name \"edge\", a \"ingress-gateway\" config entry \
         with that name already exists"
    );
}

#[test]
fn cannot_delete_referenced_jwt_provider() {
    let mut store = TestEntries::default();
    let issuer = json!({"Kind": "jwt-provider", "Name": "okta", "JSONWebKeySet": {"Local": {"Filename": "/x"}}});
    let intention = json!({"Kind": "service-intentions", "Name": "api", "JWT": {"Providers": [{"Name": "okta"}]},
        "Sources": [{"Name": "web", "Action": "allow"}]});
    assert_eq!(store.put(&issuer), "fine");
    assert_eq!(store.put(&intention), "fine");
    assert_eq!(
        store.delete("jwt-provider", "okta"),
        "cannot delete jwt provider config entry referenced by an intention. Provider name: okta, intention name: api"
    );
    assert_eq!(store.delete("service-intentions", "api"), "fine");
    assert_eq!(store.delete("jwt-provider", "okta"), "fine");
}
