//! Tests that restoring a Consul archive reports skipped and changed rows, and imports all other
//! rows.

use rmpv::Value as MsgpackValue;
use serde_json::{Value as Json, json};

use super::import_consul_snapshot;
use crate::{Archive, ArchiveError, Restored, consul_snapshot::kinds, query};

/// Converts JSON to msgpack. `¤` in a string becomes the byte 0xE9, which is invalid UTF-8.
fn to_msgpack(value: &Json) -> MsgpackValue {
    match value {
        Json::Null => MsgpackValue::Nil,
        Json::Bool(flag) => MsgpackValue::from(*flag),
        Json::Number(number) => MsgpackValue::from(number.as_i64().unwrap()),
        Json::String(text) => {
            MsgpackValue::Binary(text.split('¤').map(str::as_bytes).collect::<Vec<_>>().join(&0xe9))
        }
        Json::Array(items) => MsgpackValue::Array(items.iter().map(to_msgpack).collect()),
        Json::Object(fields) => MsgpackValue::Map(
            fields.iter().map(|(name, value)| (name.as_str().into(), to_msgpack(value))).collect(),
        ),
    }
}

fn encode_msgpack(value: &MsgpackValue) -> Vec<u8> {
    let mut bytes = Vec::new();
    rmpv::encode::write_value(&mut bytes, value).unwrap();
    bytes
}

fn encode_state(rows: &[(u8, Json)]) -> Vec<u8> {
    let mut state = encode_msgpack(&to_msgpack(&json!({"LastIndex": 9})));
    for (kind, row) in rows {
        state.push(*kind);
        state.extend(encode_msgpack(&match *kind {
            kinds::CONFIG_ENTRY => {
                let parts = [&row["Kind"], &json!({"Entry": row})];
                MsgpackValue::Binary(parts.map(|part| encode_msgpack(&to_msgpack(part))).concat())
            }
            _ => to_msgpack(row),
        }));
    }
    state
}

fn import_records(rows: &[(u8, Json)]) -> Restored {
    import_consul_snapshot(9, &encode_state(rows)).unwrap()
}

#[test]
fn skips_and_reports_non_utf8_key() {
    let Restored { store, warnings, .. } = import_records(&[
        (kinds::KEY, json!({"Key": "menu/caf¤ 100%", "Value": "x"})),
        (kinds::KEY, json!({"Key": "menu/tea", "Value": "th¤"})),
    ]);
    let stored = store.kv.rows.values().map(|row| (&*row.value.key, &row.value.value[..]));
    assert_eq!(stored.collect::<Vec<_>>(), [("menu/tea", &b"th\xe9"[..])]);
    assert_eq!(
        warnings,
        [
            "skipped: the key menu/caf%E9%20100%25: its name (percent-encoded here) is not UTF-8; recreate it with a UTF-8 name"
        ]
    );
}

#[test]
fn skips_non_utf8_catalog_names_and_repairs_other_text() {
    let on_node = |field: &str, row| (kinds::REGISTER, json!({"Node": "n", field: row}));
    let check = |id: &str, service: &str, output: &str| {
        let check = json!({
            "Node": "n", "CheckID": id, "Status": "passing", "ServiceID": service, "Output": output
        });
        on_node("Check", check)
    };
    let Restored { store, warnings, .. } = import_records(&[
        on_node("Address", json!("10.0.0.1")),
        on_node("Service", json!({"ID": "w¤b", "Service": "web"})),
        check("alive", "w¤b", ""),
        check("disk", "", "d¤j¤ vu"),
    ]);
    assert_eq!((store.nodes.rows.len(), store.services.rows.len()), (1, 0));
    let outputs: Vec<&str> = store.checks.rows.values().map(|row| &*row.value.output).collect();
    assert_eq!(outputs, ["d\u{fffd}j\u{fffd} vu"]);
    let expected = [
        "skipped: the service instance w%E9b of service web of node n: ",
        "skipped: the check alive of service instance w%E9b of node n: ",
        "changed: the check disk of node n: invalid UTF-8 in Output was replaced",
    ];
    assert_eq!(warnings.len(), 3, "{warnings:?}");
    assert!(
        warnings.iter().zip(expected).all(|(warning, start)| warning.starts_with(start)),
        "{warnings:?}"
    );
}

#[test]
fn keeps_empty_strings_in_user_maps() {
    let empty = json!({"a": "", "b": "x"});
    let headers = json!({"Add": empty, "Set": empty});
    let config = json!({"prefix": "", "nested": empty});
    let Restored { store, warnings, .. } = import_records(&[
        (
            kinds::CONFIG_ENTRY,
            json!({"Kind": "proxy-defaults", "Name": "global", "Mode": "", "Meta": empty, "Config": config}),
        ),
        (
            kinds::CONFIG_ENTRY,
            json!({"Kind": "service-router", "Name": "web", "Routes": [
                {"Destination": {"Service": "api", "PrefixRewrite": "", "RequestHeaders": headers}}
            ]}),
        ),
    ]);
    assert_eq!(warnings, [""; 0]);
    let entries: Vec<Json> = store.config.rows.values().map(|row| json!(row.value)).collect();
    assert_eq!((&entries[0]["Meta"], &entries[0]["Config"]), (&empty, &config));
    let stored = &entries[1]["Routes"][0]["Destination"]["RequestHeaders"];
    assert_eq!((&stored["Add"], &stored["Set"]), (&empty, &empty));
}

fn ca_records(intermediate: &str, config: &Json) -> Vec<(u8, Json)> {
    let root = json!({
        "ID": "aa", "Name": "root", "SerialNumber": 7, "SigningKeyID": "bb",
        "ExternalTrustDomain": "id", "NotBefore": "2020-01-01T00:00:00Z",
        "NotAfter": "2040-01-01T00:00:00Z", "RootCert": "ROOT", "Active": true,
        "PrivateKeyType": "ec", "PrivateKeyBits": 256,
    });
    let provider =
        json!({"PrivateKey": "KEY", "RootCert": "ROOT", "IntermediateCert": intermediate});
    vec![
        (kinds::CA_ROOT, root),
        (kinds::CA_PROVIDER, provider),
        (kinds::CA_CONFIG, json!({"ClusterID": "id", "Provider": "consul", "Config": config})),
    ]
}

#[test]
fn skips_and_reports_secondary_datacenter_ca() {
    let primary = import_records(&ca_records("", &json!({})));
    assert_eq!(primary.store.ca_state().unwrap().private_key.expose(), "KEY");
    assert_eq!(primary.warnings, [""; 0]);
    let secondary = import_records(&ca_records("INTERMEDIATE", &json!({})));
    assert!(secondary.store.ca_state().is_none() && secondary.replaces_ca && !primary.replaces_ca);
    assert_eq!(
        secondary.warnings,
        [
            "the archive is from a secondary datacenter, and the private key of its CA root is in the primary datacenter: this cluster uses a new CA, and peers need new peering tokens"
        ]
    );
}

#[test]
fn reports_unreadable_ca_roots_and_config() {
    let mut rows = ca_records("", &json!({"LeafCertTTL": "soon"}));
    rows.push((kinds::CA_ROOT, json!({"ID": "cc"})));
    let Restored { store, warnings, .. } = import_records(&rows);
    assert_eq!(store.ca_state().unwrap().roots.len(), 1);
    assert_eq!(warnings[0], "skipped: the CA root cc: missing field `Name`");
    assert!(warnings[1].starts_with("changed: the CA configuration is not valid"), "{warnings:?}");
}

#[test]
fn imported_ca_config_shows_only_effective_keys_and_no_private_key() {
    let config = json!({"DisableCrossSigning": true, "LeafCertTTL": "24h", "PrivateKey": "KEY"});
    let Restored { store, warnings, .. } = import_records(&ca_records("", &config));
    assert!(warnings[0].contains("no effect: DisableCrossSigning;"), "{warnings:?}");
    let shown = store.query(&query::CaConfigurationGet).unwrap();
    assert_eq!(json!(shown.config), json!({"LeafCertTTL": "24h", "PrivateKey": "(kept)"}));
}

#[test]
fn inspection_redacts_ca_config() {
    let state = encode_state(&ca_records("", &json!({"PrivateKey": "hunter2"})));
    let meta = json!({"Version": 1, "Size": state.len()}).to_string();
    let mut records = Vec::new();
    let archive = Archive::from_parts(meta.as_bytes(), state).unwrap();
    archive.each_record(|record| records.push(record.data)).unwrap();
    assert_eq!(records[2], "has a secret");
}

/// Returns the record of the node `n`, or of a service or check on it.
fn on_node(field: &str, row: &Json) -> (u8, Json) {
    (kinds::REGISTER, json!({"Node": "n", field: row}))
}

fn entries(restored: &Restored) -> Vec<Json> {
    restored.store.config.rows.values().map(|row| json!(row.value)).collect()
}

#[track_caller]
fn assert_starts(lines: &[String], expected: &[&str]) {
    assert_eq!(lines.len(), expected.len(), "{lines:#?}");
    assert!(lines.iter().zip(expected).all(|(line, it)| line.starts_with(it)), "{lines:#?}");
}

#[test]
fn numbers_beyond_our_types_are_changed_without_a_loss() {
    let proxy = json!({"Upstreams": [{"LocalBindPort": 70_000}], "Config": {"BindPort": -1}});
    let service = json!({
        "ID": "w", "Service": "web", "Port": -1, "Weights": {"Passing": 70_000, "Warning": -1},
        "TaggedAddresses": {"lan": {"Port": 70_000}, "wan": {"Port": 65_535}}, "Proxy": proxy,
    });
    let Restored { store, warnings, losses, .. } = import_records(&[
        on_node("Address", &json!("10.0.0.1")),
        on_node("Service", &service),
        on_node("Check", &json!({"Node": "n", "CheckID": "c", "ExposedPort": -1})),
        (kinds::SESSION, json!({"ID": "i", "Node": "n", "LockDelay": -5})),
    ]);
    assert_starts(&losses, &[]);
    assert_starts(&warnings, &["changed: the service instance w of service web of node n: "]);
    assert!(warnings[0].contains("Port -1 becomes 0"), "{warnings:?}");
    let service = &store.services.rows.values().next().unwrap().value;
    assert_eq!((service.port, service.weights.passing, service.weights.warning), (0, 65_535, 0));
    assert_eq!(service.tagged_addresses["lan"].port, 0);
    assert_eq!(service.tagged_addresses["wan"].port, 65_535);
    assert_eq!(service.proxy.config["BindPort"], -1);
    assert_eq!((store.checks.rows.len(), store.sessions.rows.len()), (1, 1));
}

#[test]
fn instance_with_the_reserved_key_is_skipped_and_named() {
    let config = json!({"a": {"b": 1, "$serde_json::private::RawValue": "1"}});
    let Restored { store, losses, .. } = import_records(&[
        on_node("Address", &json!("10.0.0.1")),
        on_node("Service", &json!({"ID": "p", "Service": "p", "Proxy": {"Config": config}})),
        on_node("Service", &json!({"ID": "db", "Service": "db"})),
    ]);
    assert_starts(&losses, &["skipped: the service instance p of service p of node n: the key"]);
    assert_eq!(store.services.rows.len(), 1);
}

#[test]
fn unreadable_instances_are_named_and_a_skipped_check_counts_as_critical() {
    let nested = (0..70).fold(json!(1), |inner, _| json!({"a": inner}));
    let check = json!({"Node": "n", "CheckID": "c", "ServiceID": "db", "Notes": 1});
    let Restored { store, losses, .. } = import_records(&[
        on_node("Address", &json!("10.0.0.1")),
        on_node("Service", &json!({"ID": "odd", "Tags": 1})),
        on_node("Service", &json!({"ID": "deep", "Proxy": {"Config": nested}})),
        on_node("Service", &json!({"ID": "db", "Service": "db", "AI": {"Role": "agent"}})),
        on_node("Check", &check),
    ]);
    assert_starts(
        &losses,
        &[
            "skipped: the service instance odd of node n: ",
            "skipped: a proxy whose Config is nested too deeply",
            "changed: the service instance db of service db of node n loses AI",
            "skipped: the check c of service instance db of node n: ",
        ],
    );
    assert_eq!(store.services.rows.len(), 1);
    let check = &store.checks.rows.values().next().unwrap().value;
    assert_eq!((&*check.service_id, check.status.as_str()), ("db", "critical"));
}

#[test]
fn sidecars_keep_valid_named_ports_and_gain_none() {
    let ports = |name: &str| json!([{"Name": name, "Port": 80, "Default": true}]);
    let sidecar = |id: &str, ports: Json, proxy: Json| {
        let row = json!({"ID": id, "Service": "p", "Kind": "connect-proxy", "Port": 20000,
            "Ports": ports, "Proxy": proxy});
        on_node("Service", &row)
    };
    let upstreams = json!([{"DestinationName": "api", "DestinationPort": "admin"}]);
    let Restored { store, losses, .. } = import_records(&[
        on_node("Address", &json!("10.0.0.1")),
        sidecar(
            "a",
            Json::Null,
            json!({"LocalServicePorts": ports("http"), "Upstreams": upstreams}),
        ),
        sidecar("b", ports("http"), json!({})),
        sidecar("c", ports("http"), json!({"LocalServicePort": 80})),
        sidecar("d", Json::Null, json!({"LocalServicePorts": ports("a_b")})),
    ]);
    assert_starts(
        &losses,
        &["changed: the service instance d of service p of node n loses its named"],
    );
    let proxies: Vec<_> = store.services.rows.values().map(|row| &row.value.proxy).collect();
    let lists = proxies.iter().map(|it| (it.local_service_port, it.local_service_ports.len()));
    assert_eq!(lists.collect::<Vec<_>>(), [(80, 1), (80, 1), (80, 0), (80, 0)]);
    assert_eq!(&*proxies[0].upstreams[0].destination_port, "admin");
}

#[test]
fn token_is_skipped_with_anything_that_may_restrict_it() {
    let token = |id: &str, field: &str, value: Json| {
        (kinds::ACL_TOKEN, json!({"AccessorID": id, "SecretID": format!("{id}!"), field: value}))
    };
    let Restored { store, losses, .. } = import_records(&[
        (kinds::ACL_POLICY, json!({"ID": "p", "Name": "denials", "Datacenters": 1})),
        (kinds::ACL_ROLE, json!({"ID": "r", "Name": "staff", "Policies": [{"ID": "p"}]})),
        token("a", "Policies", json!([{"ID": "p"}])),
        token("b", "Roles", json!([{"ID": "r"}])),
        token("c", "Rules", json!("key \"\" { policy = \"deny\" }")),
        token("kept", "Policies", json!([{"ID": "deleted"}])),
    ]);
    let skipped = ["policy denials", "role staff", "token a", "token b", "token c"];
    let expected = skipped.map(|name| format!("skipped: the {name}: "));
    assert_starts(&losses, &expected.each_ref().map(String::as_str));
    assert_eq!(store.acl_tokens.rows.len(), 1);
    let anonymous = token(model::acl::ANONYMOUS_ACCESSOR, "Rules", json!("operator = \"deny\""));
    let refused = import_consul_snapshot(9, &encode_state(&[anonymous]));
    assert!(matches!(refused, Err(ArchiveError::Unconvertible(_))), "{refused:?}");
}

#[test]
fn login_is_skipped_with_anything_that_may_restrict_it() {
    let method = |name: &str| (kinds::ACL_AUTH_METHOD, json!({"Name": name, "Type": "testing"}));
    let rule = |id: &str, method: &str, kind: Json| {
        let rule = json!({"ID": id, "AuthMethod": method, "BindType": kind, "BindName": "a"});
        (kinds::ACL_BINDING_RULE, rule)
    };
    let Restored { store, losses, .. } = import_records(&[
        (kinds::ACL_POLICY, json!({"ID": "p", "Name": "denials", "Datacenters": 1})),
        method("staff"),
        rule("a", "staff", json!("policy")),
        rule("b", "staff", json!("service")),
        method("odd"),
        rule("c", "odd", json!([1])),
        rule("d", "odd", json!("service")),
        method("pods"),
        rule("kept", "pods", json!("service")),
    ]);
    let kept = store.acl_binding_rules.rows.values().map(|row| row.value.id.to_string());
    assert_eq!(kept.collect::<Vec<_>>(), ["kept"]);
    assert_eq!(losses.len(), 5, "{losses:#?}");
}

#[test]
fn legacy_intentions_become_config_entries() {
    let intention = |namespace: &str, source: &str, action: &str, precedence: u8| {
        let record = json!({
            "ID": format!("id-{precedence}"), "SourceNS": namespace, "SourceName": source,
            "DestinationNS": "default", "DestinationName": "db", "Action": action,
            "Precedence": precedence, "CreateIndex": precedence, "ModifyIndex": precedence,
        });
        (kinds::LEGACY_INTENTION, record)
    };
    let restored = import_records(&[
        intention("default", "*", "deny", 8),
        intention("*", "*", "allow", 7),
        intention("default", "web", "allow", 9),
        intention("team", "api", "allow", 9),
    ]);
    assert_starts(&restored.warnings, &["skipped records that this release does not support: 1 "]);
    let entry = &entries(&restored)[0];
    let sources = entry["Sources"].as_array().unwrap().iter();
    let sources: Json =
        sources.map(|it| json!([it["Name"], it["Action"], it["LegacyID"]])).collect();
    assert_eq!(sources, json!([["web", "allow", "id-9"], ["*", "deny", "id-8"]]));
    assert_eq!(
        json!([entry["Name"], entry["CreateIndex"], entry["ModifyIndex"]]),
        json!(["db", 8, 9])
    );
}

#[test]
fn entries_of_a_newer_release_keep_what_is_known() {
    let restored = import_records(
        &[
            json!({"Kind": "mesh", "TLS": {"Incoming": {"TLSMinVersion": "TLSv1_3", "New": ["x"]}}}),
            json!({"Kind": "service-defaults", "Name": "db", "MaxRequestHeadersKB": 96, "New": 0}),
            json!({"Kind": "tcp-route", "Name": "r", "Services": [{"Name": "db", "Limits": {}}]}),
        ]
        .map(|entry| (kinds::CONFIG_ENTRY, entry)),
    );
    assert_starts(
        &restored.losses,
        &["changed: the config entry mesh/", "changed: the config entry tcp-route/r loses"],
    );
    assert!(restored.losses[0].contains("TLS.Incoming.New"), "{:?}", restored.losses);
    let entries = entries(&restored);
    let find = |kind: &str| entries.iter().find(|entry| entry["Kind"] == kind).unwrap();
    assert_eq!(find("mesh")["TLS"]["Incoming"]["TLSMinVersion"], "TLSv1_3");
    assert_eq!(find("service-defaults")["MaxRequestHeadersKB"], 96);
    assert_eq!(find("tcp-route")["Services"][0]["Name"], "db");
}

#[test]
fn entries_with_unknown_restrictions_fail_closed() {
    let listeners = json!([{"Name": "l", "Port": 80, "Protocol": "http"}]);
    let rules = json!([{"Filters": {"ExtAuthz": {"Enabled": true}}}]);
    let sources = json!([{"Name": "web", "Peer": "east", "Action": "allow", "OnlyIf": "x"}]);
    let restored = import_records(
        &[
            json!({"Kind": "api-gateway", "Name": "edge", "Listeners": listeners}),
            json!({"Kind": "api-gateway", "Name": "other", "Listeners": listeners}),
            json!({"Kind": "http-route", "Name": "r", "Parents": [{"Name": "EDGE"}], "Rules": rules}),
            json!({"Kind": "service-intentions", "Name": "db", "Sources": sources}),
        ]
        .map(|entry| (kinds::CONFIG_ENTRY, entry)),
    );
    assert_starts(
        &restored.losses,
        &[
            "skipped: the config entry http-route/r: ",
            "changed: the config entry service-intentions/db denies all callers: ",
            "skipped: the config entry api-gateway/edge: ",
        ],
    );
    let entries = entries(&restored);
    assert_eq!(
        entries.iter().map(|it| it["Name"].clone()).collect::<Json>(),
        json!(["other", "db"])
    );
    let sources = entries[1]["Sources"].as_array().unwrap().iter();
    let sources: Json = sources.map(|it| json!([it["Name"], it["Peer"], it["Action"]])).collect();
    assert_eq!(sources, json!([["*", null, "deny"], ["*", "east", "deny"]]));
}

#[test]
fn names_the_enabled_feature_gates() {
    let features = json!({"localized-dns": {"EffectiveEnabled": true}, "off": {}});
    let gates = json!({"Status": {"Features": features}});
    let header = json!({"LastIndex": 9, "FeatureGates": gates});
    for state in [
        encode_msgpack(&to_msgpack(&header)),
        encode_state(&[(kinds::SYSTEM_METADATA, json!({"Value": gates.to_string()}))]),
        encode_state(&[(kinds::FEATURE_GATES, gates)]),
    ] {
        let Restored { warnings, losses, .. } = import_consul_snapshot(9, &state).unwrap();
        assert_starts(&warnings, &["changed: the feature gate localized-dns is dropped"]);
        assert_starts(&losses, &[]);
    }
}
