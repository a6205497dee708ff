//! Exports stores, and reads the records back.

use std::collections::BTreeSet;

use model::{
    ConfigEntry, Secret, Tenancy,
    acl::{Link, Policy, TemplatedPolicy, Token},
};
use serde_json::Value as Json;
use state::{
    APPLY_VERSION, AclCommand, Archive, Command, Envelope, FORMAT, Reply, RequestId,
    consul_snapshot::kinds, table_view::Tables,
};

use super::*;
use crate::{Value, decode};

const ARCHIVES: [(&str, &[u8]); 3] = [
    ("1.22", include_bytes!("../../../state/tests/archives/1.22-accepts.snap")),
    ("1.22", include_bytes!("../../../state/tests/archives/1.22-dials.snap")),
    ("1.16.7", include_bytes!("../../../state/tests/archives/1.16-accepts.snap")),
];

struct Cluster(Store);

impl Cluster {
    fn new() -> Self {
        let mut cluster = Self(Store::default());
        cluster.apply(Command::RaiseApplyVersion { version: APPLY_VERSION });
        cluster.write(
            &json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}}),
        );
        cluster
    }

    fn restore(archive: &[u8]) -> Self {
        Self(Archive::read(archive).unwrap().to_store().unwrap().store)
    }

    fn apply(&mut self, command: Command) {
        let index = self.0.index() + 1;
        let envelope =
            Envelope { format: FORMAT, now: index, request_id: RequestId(index, 1), command };
        let reply = self.0.apply(index, &envelope).reply;
        assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
    }

    fn apply_json(&mut self, command: Json) {
        self.apply(serde_json::from_value(command).unwrap());
    }

    fn write(&mut self, entry: &Json) {
        let mut entry = ConfigEntry::decode(entry).unwrap();
        entry.normalize().unwrap();
        self.apply(Command::ConfigPut { tenancy: Tenancy::default(), entry, cas: None });
    }

    fn next_id(&self) -> Str {
        format!("10000000-0000-4000-8000-{:012}", self.0.index()).into()
    }

    /// Creates a token with one policy for each of `rules`.
    fn create_token(&mut self, rules: &[&str], templates: Vec<TemplatedPolicy>) {
        let secret = Secret::new(self.next_id().replace('1', "a"));
        let mut token = Token::new(&Tenancy::default(), self.next_id(), secret);
        token.grants.templated_policies = templates;
        for (number, rules) in rules.iter().enumerate() {
            let policy =
                json!({"ID": self.next_id(), "Name": format!("p{number}"), "Rules": rules});
            let policy: Policy = serde_json::from_value(policy).unwrap();
            token.grants.policies.push(Link { id: policy.id.clone(), name: policy.name.clone() });
            self.apply(Command::Acl(AclCommand::PolicyPut { policy, create: true }));
        }
        self.apply(Command::Acl(AclCommand::TokenPut { token, create: true }));
    }

    fn export(&self, version: &str, omit_unsupported: bool) -> Result<Export, ExportError> {
        let version = version.parse().unwrap();
        let options = ExportOptions {
            version,
            omit_unsupported,
            datacenter: "amber".into(),
            now: Timestamp(0),
        };
        Export::new(&self.0, &options)
    }
}

fn records(export: &Export, kind: u8) -> Vec<Value<'_>> {
    let mut rest = &export.state[..];
    Value::read(&mut rest).unwrap();
    let mut found = Vec::new();
    while let Some(next_kind) = rest.split_off_first() {
        let value = Value::read(&mut rest).unwrap();
        found.extend((*next_kind == kind).then_some(value));
    }
    found
}

fn entries(export: &Export, kind: &str) -> Vec<Json> {
    let records = records(export, kinds::CONFIG_ENTRY);
    let entries = records.iter().map(|record| decode::config_request(record).unwrap());
    entries.filter(|entry| entry.0 == kind).map(|entry| entry.2.json().unwrap()).collect()
}

#[test]
fn consul_archives_survive_an_export_and_a_second_import() {
    for (version, archive) in ARCHIVES {
        let original = Cluster::restore(archive);
        let mut packed = Vec::new();
        original.export(version, false).unwrap().write_archive(&mut packed).unwrap();
        let copy = Cluster::restore(&packed);
        macro_rules! compare {
            ($($table:ident)*) => {$(assert_eq!(
                Vec::from_iter(Tables::of(&copy.0).$table.entries()),
                Vec::from_iter(Tables::of(&original.0).$table.entries()),
            );)*};
        }
        compare!(nodes services checks kv sessions config prepared_queries coordinates autopilot);
        compare!(acl_policies acl_roles acl_tokens acl_auth_methods acl_binding_rules);
        compare!(acl_bootstrap ca peerings secrets trust_bundles virtual_addresses);
    }
}

#[test]
fn writes_the_records_whose_absence_consul_accepts_silently() {
    let mut cluster = Cluster::restore(ARCHIVES[0].1);
    cluster.apply_json(json!({"KvPut": {"entry": {"Key": "gone"}}}));
    cluster.apply_json(json!({"KvDelete": {"tenancy": Tenancy::default(), "key": "gone"}}));
    let export = cluster.export("1.22", false).unwrap();

    let policies = records(&export, kinds::ACL_POLICY);
    let hashes: BTreeSet<_> = policies.iter().map(|policy| policy.field("Hash").bytes()).collect();
    assert_eq!(hashes.len(), policies.len());
    let indexes = records(&export, kinds::INDEX);
    let index = |key| indexes.iter().find(|it| it.text("Key") == key).unwrap().unsigned("Value");
    assert_eq!(index("acl-token-bootstrap"), 6);
    assert_eq!(index("peer.~:service.web"), export.index);
    // This is the ID that Consul itself has stored in the archive.
    assert!(records(&export, kinds::CA_PROVIDER)[0].text("ID").starts_with("c9:ef:f7:86:8e:57"));
    let counter = records(&export, kinds::FREE_VIRTUAL_ADDRESS).pop().unwrap();
    assert!(counter.flag("IsCounter"));
    assert_eq!(counter.field("IP").bytes().unwrap()[10..], [255, 255, 0, 0, 0, 8]);
    let tombstone = records(&export, kinds::TOMBSTONE)[0].json().unwrap();
    assert_eq!(tombstone, json!({"Key": "gone", "ModifyIndex": export.index}));
}

#[test]
fn raft_snapshot_has_the_voters_and_the_checksum() {
    let export =
        Export { state: b"123456789".to_vec(), ..Cluster::new().export("1.22", false).unwrap() };
    let snapshot = export.raft_snapshot(&[("id".into(), "10.0.0.1:8300".into())]);
    let meta: Json = serde_json::from_slice(&snapshot.meta).unwrap();
    // The published check value of CRC-64/XZ.
    assert_eq!(meta["CRC"], STANDARD.encode(0x995d_c9bb_df19_39fa_u64.to_be_bytes()));
    assert_eq!(
        meta["Configuration"]["Servers"],
        json!([{"Suffrage": 0, "ID": "id", "Address": "10.0.0.1:8300"}])
    );
}

#[test]
fn other_namespace_fails_by_name_and_is_never_merged() {
    let mut cluster = Cluster::new();
    cluster.apply_json(json!({"NamespacePut": {"namespace": {"Name": "team"}, "create": true}}));
    cluster.apply_json(json!({"KvPut": {"entry": {"Key": "secret", "Namespace": "team"}}}));
    let targets = json!([{"Service": "db", "Namespace": "team"}, {"Service": "spare"}]);
    cluster.write(&json!({"Kind": "service-resolver", "Name": "web", "Failover": {"*": {"Targets": targets}}}));
    let sources = json!([{"Name": "web", "Namespace": "team", "Action": "allow"}]);
    cluster.write(&json!({"Kind": "service-intentions", "Name": "db", "Sources": sources}));

    let names = cluster.export("1.22", false).unwrap_err().unsupported;
    assert_eq!(names[0], "the namespace \"team\" (keys: 1)");
    assert_eq!(names.len(), 3, "{names:?}");
    let export = cluster.export("1.22", true).unwrap();
    assert_eq!(export.omitted, names);
    assert!(records(&export, kinds::KEY).is_empty());
    assert!(entries(&export, "service-intentions").is_empty());
    assert_eq!(
        entries(&export, "service-resolver")[0]["Failover"]["*"]["Targets"],
        json!([{"Service": "spare"}])
    );
}

#[test]
fn auth_method_with_namespace_rules_is_omitted() {
    let mut cluster = Cluster::new();
    let method = json!({"Name": "m", "Type": "jwt", "NamespaceRules": [{"BindNamespace": "team"}]});
    cluster.apply_json(json!({"Acl": {"AuthMethodPut": method}}));
    let export = cluster.export("1.22", true).unwrap();
    assert_eq!(export.omitted, ["the auth method \"m\", which has namespace rules"]);
    assert!(records(&export, kinds::ACL_AUTH_METHOD).is_empty());
}

#[test]
fn sameness_group_is_replaced_by_its_members() {
    let mut cluster = Cluster::new();
    cluster.write(&json!({"Kind": "sameness-group", "Name": "g", "Members": [{"Peer": "east"}]}));
    let sources = json!([{"Name": "web", "SamenessGroup": "g", "Action": "deny"}]);
    cluster.write(&json!({"Kind": "service-intentions", "Name": "db", "Sources": sources}));
    let services = json!([{"Name": "db", "Consumers": [{"SamenessGroup": "g"}]}]);
    cluster.write(&json!({"Kind": "exported-services", "Name": "default", "Services": services}));
    let export = cluster.export("1.14", true).unwrap();
    assert_eq!(export.omitted, ["the sameness-group \"g\""]);
    let source = &entries(&export, "service-intentions")[0]["Sources"][0];
    assert_eq!([&source["Peer"], &source["Action"]], ["east", "deny"]);
    assert_eq!(
        entries(&export, "exported-services")[0]["Services"][0]["Consumers"],
        json!([{"Peer": "east"}])
    );
}

#[test]
fn restriction_that_the_target_lacks_is_never_omitted() {
    let intentions =
        |source| json!({"Kind": "service-intentions", "Name": "db", "Sources": [source]});
    let permission = |permission| intentions(json!({"Name": "web", "Permissions": [permission]}));
    let jwt = json!({"Providers": [{"Name": "idp"}]});
    let split = json!({"Weight": 100, "Namespace": "team"});
    let header = json!({"Header": [{"Name": "x", "Contains": "y"}]});
    let listener = json!({"Name": "l", "Port": 80, "Protocol": "http", "Override": {"JWT": jwt}});
    let lua = json!({"Name": "builtin/lua", "Arguments": {"ProxyType": "connect-proxy", "Listener": "inbound", "Script": "-- x"}});
    for (version, name, entry) in [
        (
            "1.22",
            "Redirect",
            json!({"Kind": "service-resolver", "Name": "db", "Redirect": {"Namespace": "team"}}),
        ),
        ("1.22", "Splits", json!({"Kind": "service-splitter", "Name": "db", "Splits": [split]})),
        (
            "1.22",
            "east/team/web",
            intentions(
                json!({"Name": "web", "Peer": "east", "Namespace": "team", "Action": "deny"}),
            ),
        ),
        (
            "1.22",
            "Override.JWT",
            json!({"Kind": "api-gateway", "Name": "g", "Listeners": [listener]}),
        ),
        ("1.20", "Header.Contains", permission(json!({"Action": "deny", "HTTP": header}))),
        (
            "1.19",
            "HTTP.Incoming",
            json!({"Kind": "mesh", "HTTP": {"Incoming": {"RequestNormalization": {"MergeSlashes": true}}}}),
        ),
        (
            "1.15",
            "Permissions.JWT",
            permission(json!({"Action": "allow", "HTTP": {"PathPrefix": "/"}, "JWT": jwt})),
        ),
        (
            "1.14",
            "EnvoyExtensions",
            json!({"Kind": "service-defaults", "Name": "db", "EnvoyExtensions": [lua]}),
        ),
    ] {
        let mut cluster = Cluster::new();
        let keys = json!({"Remote": {"URI": "https://idp.test/keys"}});
        cluster.write(
            &json!({"Kind": "jwt-provider", "Name": "idp", "Issuer": "i", "JSONWebKeySet": keys}),
        );
        cluster.write(&entry);
        let error = cluster.export(version, true).unwrap_err();
        assert!(error.protective[0].contains(name), "{error}");
        assert_eq!(cluster.export("1.22", false).is_ok(), version != "1.22", "{name}");
    }
}

#[test]
fn names_manual_virtual_ips_because_consul_does_not_restore_them() {
    let mut cluster = Cluster::new();
    cluster.write(&json!({"Kind": "service-resolver", "Name": "db"}));
    cluster.apply(Command::VirtualAddressesPut {
        tenancy: Tenancy::default(),
        service: "db".into(),
        addresses: vec!["10.0.0.1".into()],
    });
    let warnings = cluster.export("1.22", false).unwrap().warnings;
    assert!(warnings[0].contains("the manual virtual IPs of the service \"db\""), "{warnings:?}");
}

#[test]
fn denials_that_consul_would_ignore_are_rewritten() {
    for rules in [
        r#"namespace "default" { key "a" { policy = "deny" } } namespace "b" { acl = "write" }"#,
        r#"namespace_prefix "" { key "a" { policy = "deny" } }"#,
        r#"key "a" { policy = "DENY" }"#,
        r#"key "a" { Policy = "deny" policy = "write" }"#,
    ] {
        let mut cluster = Cluster::new();
        cluster.create_token(&[rules], Vec::new());
        let export = cluster.export("1.22", true).unwrap();
        assert_eq!(
            records(&export, kinds::ACL_POLICY)[0].text("Rules"),
            "key \"a\" { policy = \"deny\" }\n"
        );
        assert_eq!(export.omitted.len() + export.warnings.len(), 1, "{rules}");
    }
}

#[test]
fn viewer_policy_is_exported_without_an_omission() {
    let mut cluster = Cluster::new();
    cluster.create_token(&[model::join::VIEWER_RULES], Vec::new());
    let export = cluster.export("1.22", false).unwrap();
    let policies = records(&export, kinds::ACL_POLICY);
    let rules = policies[0].text("Rules");
    assert!(rules.contains("service_prefix") && !rules.contains("namespace"), "{rules}");
}

#[test]
fn token_whose_policies_would_combine_differently_is_refused() {
    for rules in [
        [
            r#"namespace_prefix "" { key "a/b" { policy = "write" } }"#,
            r#"key_prefix "a/" { policy = "deny" }"#,
        ],
        [r#"namespace_prefix "" { acl = "write" }"#, r#"acl = "read""#],
    ] {
        let mut cluster = Cluster::new();
        cluster.create_token(&rules, Vec::new());
        let error = cluster.export("1.22", true).unwrap_err();
        assert!(
            matches!(&error.protective[..], [name] if name.contains("of the token")),
            "{error}"
        );
    }
}

#[test]
fn templated_policy_becomes_a_policy_for_an_older_release() {
    let template = TemplatedPolicy::new("builtin/service", Some("web"));
    let mut cluster = Cluster::new();
    cluster.create_token(&[], vec![template.clone()]);
    let export = cluster.export("1.16", false).unwrap();
    let policy = decode::policy(&records(&export, kinds::ACL_POLICY)[0]).unwrap();
    assert_eq!(*policy.rules, template.rules());
    assert_eq!(
        decode::token(&records(&export, kinds::ACL_TOKEN)[0]).unwrap().grants.policies[0].id,
        policy.id
    );
    assert!(records(&cluster.export("1.17", false).unwrap(), kinds::ACL_POLICY).is_empty());
}

#[test]
fn values_that_would_stop_consul_are_left_out() {
    // The catalog API rejects these values, so they are restored instead.
    let node = crate::go! { "Node": "n", "ID": "not-a-uuid" };
    let service = json!({"ID": "web", "Service": "web", "Meta": {"consul-x": "1", "kept": "1"}});
    let check = node.clone().with("Check", json!({"Node": "n", "CheckID": ""}));
    let parts = [crate::go! { "LastIndex": 1 }, node.clone(), node.with("Service", service), check];
    let state = parts.map(|part| part.to_bytes()).join(&kinds::REGISTER);
    let mut packed = Vec::new();
    state::write_consul_archive(String::new(), 1, &state, &mut packed).unwrap();
    let mut cluster = Cluster::restore(&packed);
    cluster.write(&json!({"Kind": "file-system-certificate", "Name": "c", "Certificate": "/c", "PrivateKey": "/k"}));
    cluster.write(&json!({"Kind": "terminating-gateway"}));
    cluster.write(&json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": {}, "a": [1, null]}}));
    let export = cluster.export("1.18", true).unwrap();
    assert_eq!(export.omitted.len(), 7, "{:?}", export.omitted);
    let record = records(&export, kinds::REGISTER).pop().unwrap().json().unwrap();
    assert_eq!((&record["ID"], &record["Service"]["Meta"]), (&Json::Null, &json!({"kept": "1"})));
    assert!(entries(&export, "file-system-certificate").is_empty());
}

#[test]
fn named_ports_survive_a_restore_and_an_export() {
    let ports = json!([{"Name": "http", "Port": 8080, "Default": true}]);
    let node = crate::go! { "Node": "n" };
    let service = json!({"ID": "shop", "Service": "shop", "Port": 0, "Ports": ports});
    let parts = [crate::go! { "LastIndex": 1 }, node.clone(), node.with("Service", service)];
    let state = parts.map(|part| part.to_bytes()).join(&kinds::REGISTER);
    let mut packed = Vec::new();
    state::write_consul_archive(String::new(), 1, &state, &mut packed).unwrap();
    let cluster = Cluster::restore(&packed);
    let export = cluster.export("1.22", false).unwrap();
    let record = records(&export, kinds::REGISTER).pop().unwrap().json().unwrap();
    assert_eq!((&record["Service"]["Port"], &record["Service"]["Ports"]), (&json!(8080), &ports));
    let omitted = cluster.export("1.21", true).unwrap().omitted;
    assert_eq!(omitted, [r#"Ports of the service "shop""#]);
}

#[test]
fn mesh_ports_are_unsupported_and_their_upstreams_are_omitted() {
    let mut cluster = Cluster::new();
    let proxy = json!({
        "LocalServicePorts": [{"Name": "http", "Port": 80, "Default": true}],
        "Upstreams": [{"DestinationName": "db", "DestinationPort": "a"}, {"DestinationName": "mq"}],
    });
    cluster.apply_json(json!({"Register": {
        "scope": {"partition": "default", "peer": ""}, "checks": [],
        "node": {"Node": "n", "Address": "10.0.0.1"},
        "service": {"ID": "p", "Service": "p", "Kind": "connect-proxy", "Proxy": proxy},
    }}));
    assert!(cluster.export("1.22", false).is_err());
    let export = cluster.export("1.22", true).unwrap();
    let upstream = r#"the upstream "db" with a DestinationPort of the service "p""#;
    assert_eq!(export.omitted, [r#"LocalServicePorts of the service "p""#, upstream]);
    let record = records(&export, kinds::REGISTER).pop().unwrap().json().unwrap();
    let proxy = &record["Service"]["Proxy"];
    assert_eq!(
        (&proxy["LocalServicePort"], &proxy["LocalServicePorts"]),
        (&json!(80), &Json::Null)
    );
    assert_eq!(proxy["Upstreams"].as_array().unwrap().len(), 1);
    assert_eq!(proxy["Upstreams"][0]["DestinationName"], "mq");
}

#[test]
fn terms_prevent_an_export_and_only_limits_can_be_omitted() {
    for (field, value, is_protective) in [
        ("Suspended", json!(true), true),
        ("EndsAt", json!("2030-01-01T00:00:00Z"), true),
        ("Imports", json!([]), true),
        ("HideInstances", json!(true), true),
        ("MaxRate", json!(1), false),
        ("MaxConnections", json!(1), false),
    ] {
        let mut cluster = Cluster::new();
        let terms = json!({"Partition": "default", "Name": "acme", field: value});
        cluster.apply_json(json!({"PeeringTermsPut": {"terms": terms}}));
        let error = cluster.export("1.22", false).unwrap_err().to_string();
        assert!(error.contains("in the terms of the peer \"acme\""), "{field}: {error}");
        assert_eq!(cluster.export("1.22", true).is_err(), is_protective, "{field}");
    }
}

#[test]
fn an_unused_token_that_expires_is_invalidated() {
    let mut cluster = Cluster::new();
    for (name, expires_at) in [("brief", json!("2030-01-01T00:00:00Z")), ("open", Json::Null)] {
        let peering = json!({"peering": {"ID": cluster.next_id(), "Name": name}});
        cluster.apply_json(json!({"PeeringGenerate": {
            "peering": peering, "establishment": format!("secret-{name}"), "expires_at": expires_at,
        }}));
    }
    let export = cluster.export("1.22", false).unwrap();
    let state = String::from_utf8_lossy(&export.state);
    assert!(state.contains("secret-open") && !state.contains("secret-brief"));
    assert!(export.warnings.iter().any(|it| it.contains("\"brief\" is invalidated")));
}

#[test]
fn tunnel_must_be_omitted_explicitly() {
    let mut cluster = Cluster::restore(ARCHIVES[0].1);
    cluster.apply(Command::RaiseApplyVersion { version: APPLY_VERSION });
    let rows = cluster.0.all_peerings();
    let row = rows.iter().find(|row| !row.is_dialer() && row.peering.state.is_live()).unwrap();
    cluster.apply(Command::PeeringTunnel { id: row.peering.id.clone(), is_site: true });
    let error = cluster.export("1.22", false).unwrap_err();
    assert!(error.unsupported[0].starts_with("the tunnel of the peer"), "{error}");
    assert_eq!(cluster.export("1.22", true).unwrap().omitted, error.unsupported);
}

#[test]
fn exports_that_a_one_way_peering_withholds_prevent_an_export() {
    let mut cluster = Cluster::new();
    let peering = json!({"ID": cluster.next_id(), "Name": "hub"});
    let row = json!({"peering": peering, "manual_addresses": ["hub:443"], "tunnel": "one-way"});
    cluster.apply_json(json!({"PeeringEstablish": {"peering": row, "active": "s"}}));
    assert!(cluster.export("1.22", false).is_err() && cluster.export("1.22", true).is_ok());
    let services = json!([{"Name": "web", "Consumers": [{"Peer": "hub"}]}]);
    cluster.write(&json!({"Kind": "exported-services", "Name": "default", "Services": services}));
    assert_eq!(cluster.export("1.22", true).unwrap_err().protective.len(), 1);
}

#[test]
fn peer_groups_are_replaced_by_their_members() {
    let mut cluster = Cluster::new();
    let row = json!({"peering": {"ID": cluster.next_id(), "Name": "acme"}});
    let generate = json!({"peering": row, "establishment": "s", "group": "shops"});
    cluster.apply_json(json!({"PeeringGenerate": generate}));
    let services = json!([{"Name": "db", "Consumers": [{"Peer": "group:shops"}]}]);
    cluster.write(&json!({"Kind": "exported-services", "Name": "default", "Services": services}));
    let sources = json!([{"Name": "web", "Peer": "group:shops", "Action": "deny"}]);
    cluster.write(&json!({"Kind": "service-intentions", "Name": "db", "Sources": sources}));
    let export = cluster.export("1.22", false).unwrap();
    for kind in ["exported-services", "service-intentions"] {
        let text = entries(&export, kind)[0].to_string();
        assert!(text.contains("acme") && !text.contains("group:"), "{text}");
    }

    for (name, peer, action) in [("db", "group:shops", "allow"), ("*", "acme", "deny")] {
        let sources = json!([{"Name": "web", "Peer": peer, "Action": action}]);
        cluster.write(&json!({"Kind": "service-intentions", "Name": name, "Sources": sources}));
    }
    let export = cluster.export("1.22", false).unwrap();
    assert_eq!(entries(&export, "service-intentions").len(), 1, "only the denial remains");
}
