//! Plants one fault at a time in the facts of a cluster that is ready.

use config::{AgentArgs, AgentConfig, Environment, Format, SourceText};
use consul_format::{GoValue, encode, go};
use model::Timestamp;
use serde_json::{Value, from_value, json};
use state::{Archive, consul_snapshot::kinds};

use super::*;

type Record = (u8, GoValue);
type Fault = fn(&mut Facts);

/// Returns the facts of three healthy servers whose snapshot has `records`.
fn cluster(records: &[Record]) -> Facts {
    let mut state = go! { "LastIndex": 9 }.to_bytes();
    let nodes = ["s1", "c1"].map(|node| register(node, "Datacenter", json!("dc1")));
    let serf = register(
        "c1",
        "Check",
        json!({"Node": "c1", "CheckID": "serfHealth", "Status": "passing"}),
    );
    for (kind, value) in nodes.iter().chain([&serf]).chain(records) {
        state.push(*kind);
        value.write(&mut state);
    }
    let meta = json!({"Version": 1, "Index": 9, "Size": state.len()}).to_string();
    let names = ["s1", "s2", "s3"];
    let settings = |name| {
        json!({
            "NodeName": name, "Datacenter": "dc1", "PrimaryDatacenter": "dc1", "DevMode": false,
            "LeaveOnTerm": false, "PeeringEnabled": true, "ACLsEnabled": false,
            "ACLResolverSettings": {"ACLDefaultPolicy": "allow"},
        })
    };
    let member = |name| json!({"Name": name, "Status": 1, "Tags": {"build": "1.14.11:abc"}});
    let mut facts = Facts {
        now: Timestamp(0),
        datacenters: vec!["dc1".into()],
        servers: names.map(|name| ConsulServer { node: name.into(), voter: true }).into(),
        health: Ok(names.map(|name| (name.to_owned(), true)).into()),
        members: ["s1", "s2", "s3", "c1"].map(|name| from_value(member(name)).unwrap()).into(),
        settings: names.map(|name| Ok(from_value(settings(name)).unwrap())).into(),
        files: None,
        certificate_problems: Ok(Vec::new()),
        is_raft_mounted: false,
        restored: Archive::from_parts(meta.as_bytes(), state).unwrap().to_store().unwrap(),
        nodes: Vec::new(),
        state_bytes: 100_000_000,
        is_ca_usable: true,
        vault: VaultTrial::NotNeeded,
    };
    configure(&mut facts, "");
    facts
}

fn configure(facts: &mut Facts, hcl: &str) {
    let hcl = format!("encrypt = \"AAAAAAAAAAAAAAAAAAAAAA==\"\n{hcl}");
    let text = format!("server = true\ndata_dir = \"d\"\nbind_addr = \"127.0.0.1\"\n{hcl}");
    let source = SourceText { name: "consul.hcl", text: &text, format: Format::Hcl };
    let (settings, mut warnings) = config::assemble(&AgentArgs::default(), &[source]).unwrap();
    let (config, more) = AgentConfig::build(settings, &Environment::example()).unwrap();
    warnings.extend(more);
    facts.files = Some(Ok((config, warnings)));
}

fn register(node: &str, field: &'static str, value: Value) -> Record {
    (kinds::REGISTER, go! { "Node": node, "Address": "10.0.0.1" }.with(field, value))
}

fn sidecar(node: &str, mut proxy: Value) -> Record {
    proxy["DestinationServiceName"] = "db".into();
    register(
        node,
        "Service",
        json!({"Kind": "connect-proxy", "ID": "p", "Service": "p", "Proxy": proxy}),
    )
}

fn entry(entry: &Value) -> Record {
    let request = go! { "Entry": encode::config_entry_json(entry) };
    (kinds::CONFIG_ENTRY, GoValue::packed([GoValue::of(&entry["Kind"]), request]))
}

fn intentions(name: &str, source: &Value) -> Record {
    entry(&json!({"Kind": "service-intentions", "Name": name, "Sources": [source]}))
}

/// Returns the exit code and the codes of the findings.
fn verdict(facts: &Facts) -> String {
    let readiness = Readiness::evaluate(facts);
    let codes =
        readiness.findings.iter().map(|finding| finding.code.as_str().replace("migration.", " "));
    format!("{}{}", readiness.status.exit_code(), codes.collect::<String>())
}

#[test]
fn each_fault_of_the_servers_has_its_finding() {
    let cases: [(&str, Fault); 21] = [
        ("0", |_| {}),
        ("1 federated", |it| it.datacenters.push("dc2".into())),
        ("1 federated", |it| it.settings[1].as_mut().unwrap().primary_datacenter = "dc0".into()),
        ("1 even-voters non-voter", |it| it.servers[2].voter = false),
        ("1 single-server", |it| it.servers.truncate(1)),
        ("0", |it| {
            it.servers.truncate(1);
            it.members[0].tags.insert("build".into(), "1.15.0:abc".into());
        }),
        ("1 unhealthy-server", |it| _ = it.health.as_mut().unwrap().insert("s2".into(), false)),
        ("1 old-agent", |it| _ = it.members[3].tags.insert("build".into(), "1.9.17:abc".into())),
        ("1 enterprise", |it| _ = it.members[3].tags.insert("build".into(), "1.20.1+ent:a".into())),
        ("1 leave-on-terminate", |it| it.settings[2].as_mut().unwrap().leave_on_term = true),
        ("1 leave-on-terminate", |it| configure(it, "leave_on_terminate = true")),
        ("1 setting-unsupported", |it| configure(it, "ui_config { dir = \"/ui\" }")),
        ("0 setting-warning", |it| configure(it, "raft_logstore { backend = \"wal\" }")),
        ("0 unprotected", |it| configure(it, "encrypt_verify_incoming = false")),
        ("0 unprotected", |it| {
            it.files.iter_mut().flatten().for_each(|it| it.0.gossip_keys.initial_key = None)
        }),
        ("1 ca-unusable", |it| it.is_ca_usable = false),
        ("1 raft-mounted", |it| it.is_raft_mounted = true),
        ("3 health-unknown", |it| it.health = Err("denied".into())),
        ("3 version-unknown", |it| it.members.truncate(3)),
        ("3 settings-unknown", |it| it.settings.truncate(1)),
        ("3 files-unknown", |it| it.files = None),
    ];
    for (expected, plant) in cases {
        let mut facts = cluster(&[]);
        plant(&mut facts);
        assert_eq!(verdict(&facts), expected, "{:?}", Readiness::evaluate(&facts));
    }
}

#[test]
fn newer_releases_and_stricter_rules_are_named() {
    let cases: [(&str, Fault); 8] = [
        ("0", |it| _ = it.members[3].tags.insert("build".into(), "1.22.7:a".into())),
        ("0 untested-release", |it| {
            _ = it.members[3].tags.insert("build".into(), "2.1.3:a".into())
        }),
        ("3 untested-release", |it| {
            _ = it.members[3].tags.insert("build".into(), "2.2.0:a".into())
        }),
        ("0 setting-warning", |it| configure(it, "http_config { read_timeout = \"9s\" }")),
        ("1 setting-unsupported", |it| {
            configure(it, "connect { virtual_ip_cidr_v4 = \"10.0.0.0/8\" }")
        }),
        ("1 certificate", |it| it.certificate_problems = Ok(vec!["version 1".into()])),
        ("3 certificate", |it| it.certificate_problems = Err("unreadable".into())),
        ("0 value-limit", |it| it.settings[1].as_mut().unwrap().kv_max_value_size = Some(1 << 20)),
    ];
    for (expected, plant) in cases {
        let mut facts = cluster(&[]);
        plant(&mut facts);
        assert_eq!(verdict(&facts), expected, "{:?}", Readiness::evaluate(&facts));
    }
    let mut facts = cluster(&[(kinds::KEY, go! { "Key": "k", "Value": &b"1234"[..] })]);
    configure(&mut facts, "limits { kv_max_value_size = 4 }");
    assert_eq!(verdict(&facts), "0");
    configure(&mut facts, "limits { kv_max_value_size = 3 }");
    assert_eq!(verdict(&facts), "0 value-limit");
}

#[test]
fn each_fault_in_the_snapshot_has_its_finding() {
    let session =
        |node: &str, ttl: &str| (kinds::SESSION, go! { "ID": "i", "Node": node, "TTL": ttl });
    let alias = |name: &str| {
        register(
            "c1",
            "Check",
            json!({"Node": "c1", "CheckID": "a", "Name": name, "Type": "alias"}),
        )
    };
    let source = |to: &str, from: &str| intentions(to, &json!({"Name": from, "Action": "deny"}));
    let custom = json!({"Config": {"envoy_public_listener_json": "{}"}});
    let peering = from_value(json!({"ID": "i", "Name": "east"})).unwrap();
    let deny_all = intentions("db", &json!({"Name": "*", "Action": "deny"}));
    for (expected, records) in [
        ("1 data-lost", vec![(64, go! {})]),
        ("1 data-lost", vec![(kinds::CA_CONFIG, go! { "Provider": "aws-pca" })]),
        (
            "1 peering-disabled",
            vec![(kinds::PEERING, GoValue::Raw(encode::peering(&peering, &[])))],
        ),
        ("0 alias-check", vec![alias("db")]),
        ("0", vec![alias("Connect Sidecar Aliasing db")]),
        ("0 intention-spelling", vec![source("db", "web"), source("api", "WEB")]),
        ("0 intention-spelling old-envoy", vec![source("api", "DB"), sidecar("c1", json!({}))]),
        ("0 old-envoy", vec![source("api", "db"), sidecar("c1", json!({}))]),
        ("0 server-session", vec![session("s1", "")]),
        ("0 session-ttl", vec![session("c1", "10s")]),
        ("0", vec![session("c1", "15s")]),
        ("1 proxy-unsupported server-service old-envoy", vec![sidecar("s1", custom.clone())]),
        ("0 proxy-needs-consul old-envoy", vec![sidecar("c1", custom)]),
        (
            "0 intention-precedence",
            vec![deny_all, intentions("*", &json!({"Name": "a", "Action": "allow"}))],
        ),
        ("0 rollback-partial", vec![entry(&json!({"Kind": "mesh", "ValidateClusters": true}))]),
    ] {
        assert_eq!(verdict(&cluster(&records)), expected);
    }
}

#[test]
fn names_the_locality_of_a_node_without_an_agent() {
    let mut facts = cluster(&[]);
    for (name, expected) in [("c1", "0"), ("external", "0 node-locality")] {
        facts.nodes = vec![from_value(json!({"Node": name, "Locality": {"Region": "r"}})).unwrap()];
        assert_eq!(verdict(&facts), expected);
    }
}

#[test]
fn peer_that_relies_on_the_default_policy_is_a_blocker() {
    let services = json!([{"Name": "db", "Consumers": [{"Peer": "east"}]}]);
    let export =
        entry(&json!({"Kind": "exported-services", "Name": "default", "Services": services}));
    let allowing = |name: &str, peer: &str| {
        let source = json!({"Name": name, "Peer": peer, "Action": "allow"});
        let mut facts =
            cluster(&[export.clone(), sidecar("c1", json!({})), intentions("db", &source)]);
        // This release accepts no old Envoy, so the sidecar causes no finding.
        facts.members[3].tags.insert("build".into(), "1.19.0:abc".into());
        facts
    };
    assert_eq!(verdict(&allowing("*", "east")), "0");
    assert_eq!(verdict(&allowing("web", "east")), "0 peer-intention-partial");
    let mut facts = allowing("*", "");
    assert_eq!(verdict(&facts), "1 peer-intention");
    facts.settings.iter_mut().flatten().for_each(|it| it.default_intention_policy = "allow".into());
    assert_eq!(verdict(&facts), "0");
    facts.settings.clear();
    assert_eq!(verdict(&facts), "3 settings-unknown peer-intention");
}

#[test]
fn names_each_reference_to_another_datacenter() {
    let resolver = |name: &str, datacenter: &str| {
        entry(
            &json!({"Kind": "service-resolver", "Name": name, "Redirect": {"Service": "db", "Datacenter": datacenter}}),
        )
    };
    let query = json!({"ID": "secret-id", "Session": "s", "Service": {"Service": "cache", "Failover": {"Datacenters": ["dc3"]}}});
    let upstreams = json!({"Upstreams": [{"DestinationName": "x", "Datacenter": "dc2"}]});
    let facts = cluster(&[
        resolver("far", "dc2"),
        resolver("near", "dc1"),
        (kinds::PREPARED_QUERY, query.into()),
        sidecar("c1", upstreams),
    ]);
    let warnings = &facts.restored.warnings;
    let objects: Vec<_> = warnings.iter().filter_map(|it| it.split(" refers to").next()).collect();
    assert_eq!(
        objects,
        [
            "an unnamed prepared query for \"cache\"",
            "an upstream of \"db\"",
            "the service-resolver \"far\""
        ]
    );
    assert_eq!(Readiness::evaluate(&facts).findings[0].evidence, *warnings);
}

#[test]
fn names_an_edge_gateway() {
    let gateway = json!({"ID": "edge", "Service": "edge", "Kind": "ingress-gateway"});
    let findings = Readiness::evaluate(&cluster(&[register("c1", "Service", gateway)])).findings;
    let finding = findings.iter().find(|it| it.code == "migration.forwarded-headers");
    assert_eq!(finding.unwrap().evidence, ["edge"]);
}
