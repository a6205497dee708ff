//! Tests that restoring a Consul archive reports skipped and changed rows, and imports all other
//! rows.

use rmpv::Value as MsgpackValue;
use serde_json::{Value as Json, json};

use super::import_consul_snapshot;
use crate::{Archive, Restored, consul_snapshot::kinds};

/// Converts JSON to msgpack. `¤` in a string becomes the byte 0xE9, which is invalid UTF-8.
fn to_msgpack(value: &Json) -> MsgpackValue {
    match value {
        Json::Null => MsgpackValue::Nil,
        Json::Bool(flag) => MsgpackValue::from(*flag),
        Json::Number(number) => MsgpackValue::from(number.as_u64().unwrap()),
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
    assert!(secondary.store.ca_state().is_none());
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
fn inspection_redacts_ca_config() {
    let state = encode_state(&ca_records("", &json!({"PrivateKey": "hunter2"})));
    let meta = json!({"Version": 1, "Size": state.len()}).to_string();
    let mut records = Vec::new();
    let archive = Archive::from_parts(meta.as_bytes(), state).unwrap();
    archive.each_record(|record| records.push(record.data)).unwrap();
    assert_eq!(records[2], "has a secret");
}
