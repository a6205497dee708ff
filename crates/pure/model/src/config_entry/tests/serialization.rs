//! Tests for the content hash, serialization and warnings of config entries.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{
    KINDS,
    samples::{all, parse_sample},
    valid_entry, *,
};
use crate::Indexed;

fn from_msgpack<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> T {
    rmp_serde::from_slice(bytes).unwrap()
}

#[test]
fn every_kind_round_trips_through_msgpack() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Outer {
        Put { entry: ConfigEntry, cas: Option<u64> },
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Tagged {
        Put { entry: Box<ConfigEntry> },
    }
    let entries = all();
    let kinds: BTreeSet<&str> = entries.iter().map(ConfigEntry::kind).collect();
    assert_eq!(kinds, BTreeSet::from(KINDS), "a sample of every kind");
    for entry in entries {
        let bytes = rmp_serde::to_vec_named(&entry).unwrap();
        assert_eq!(from_msgpack::<ConfigEntry>(&bytes), entry);
        // The pattern includes the MessagePack prefix of a four-byte string, so the key
        // `HashPolicies` does not match.
        assert!(!bytes.windows(5).any(|window| window == b"\xa4Hash"), "the hash is not stored");
        let outer = Outer::Put { entry: entry.clone(), cas: Some(7) };
        assert_eq!(from_msgpack::<Outer>(&rmp_serde::to_vec_named(&outer).unwrap()), outer);
        let tagged = Tagged::Put { entry: Box::new(entry) };
        assert_eq!(from_msgpack::<Tagged>(&rmp_serde::to_vec_named(&tagged).unwrap()), tagged);
    }
}

#[test]
fn intermediate_values_preserve_the_stored_bytes() {
    let opaque = valid_entry(json!({
        "Kind": "proxy-defaults",
        "Meta": {"$serde_json::private::RawValue": "{"},
        "Config": {"z": [1.0, -1, u64::MAX, null], "a": {}},
    }));
    for entry in all().into_iter().chain([opaque]) {
        // The inherent function is the derived encoder, without the intermediate value.
        let mut direct = rmp_serde::Serializer::new(Vec::new()).with_struct_map();
        ConfigEntry::serialize(&entry, &mut direct).unwrap();
        let bytes = direct.into_inner();
        assert_eq!(rmp_serde::to_vec_named(&entry).unwrap(), bytes, "{}", entry.kind());
        assert_eq!(from_msgpack::<ConfigEntry>(&bytes), entry);
    }
}

#[test]
fn deserializes_kind_in_any_position_and_rejects_duplicate_fields() {
    let parse = serde_json::from_str::<ConfigEntry>;
    let entry = parse(r#"{"Name": "web", "Kind": "service-defaults"}"#).unwrap();
    assert_eq!(entry.kind(), "service-defaults");
    let error = parse(r#"{"Kind": "service-defaults", "Name": "a", "Name": "b"}"#).unwrap_err();
    assert!(error.to_string().starts_with("duplicate field `Name`"), "{error}");
}

#[test]
fn legacy_intention_fields_round_trip_through_msgpack() {
    let ConfigEntry::ServiceIntentions(mut intentions) = parse_sample(samples::SERVICE_INTENTIONS)
    else {
        panic!("wrong kind")
    };
    intentions.sources[0].legacy_id = "b40faaf3".into();
    intentions.sources[0].legacy_meta = [("a".into(), "b".into())].into();
    intentions.sources[0].legacy_create_time = Some(crate::Timestamp(1_577_934_245_000_000_007));
    let entry = ConfigEntry::ServiceIntentions(intentions);
    let bytes = rmp_serde::to_vec_named(&entry).unwrap();
    assert_eq!(from_msgpack::<ConfigEntry>(&bytes), entry);
    let json = serde_json::to_value(&entry).unwrap();
    assert_eq!(json["Sources"][0]["LegacyCreateTime"], "2020-01-02T03:04:05.000000007Z");
}

#[test]
fn json_output_decodes_to_the_same_entry() {
    for entry in all() {
        let serialized = serde_json::to_string(&entry).unwrap();
        assert_eq!(serde_json::from_str::<ConfigEntry>(&serialized).unwrap(), entry);
        let mut again = ConfigEntry::decode(&serde_json::from_str(&serialized).unwrap()).unwrap();
        again.normalize().unwrap();
        assert!(entry.same_content(&again), "{serialized}");
        assert_eq!(again.content_hash(), entry.content_hash());
    }
}

#[test]
fn hash_depends_only_on_content() {
    let web = |timeout: &str| {
        valid_entry(json!({"Kind": "service-resolver", "Name": "web", "ConnectTimeout": timeout}))
    };
    let (one, mut same, other) = (web("5s"), web("5000ms"), web("6s"));
    same.set_indexes(7, 8);
    assert_eq!(one.content_hash(), same.content_hash());
    assert_ne!(one.content_hash(), other.content_hash());
    let config = |config: Value| valid_entry(json!({"Kind": "proxy-defaults", "Config": config}));
    let (ab, ba) = (
        config(json!({"a": 1, "b": {"c": 1, "d": 2}})),
        config(json!({"b": {"d": 2, "c": 1}, "a": 1})),
    );
    assert_eq!(ab.content_hash(), ba.content_hash(), "key order does not affect the hash");
    assert_eq!(
        valid_entry(json!({"Kind": "mesh"})).content_hash(),
        fnv1a(br#"{"Kind":"mesh","TransparentProxy":{"MeshDestinationsOnly":false}}"#)
    );
}

fn fnv1a(bytes: &[u8]) -> u64 {
    let mut hash = 14_695_981_039_346_656_037_u64;
    for byte in bytes {
        hash = (hash ^ u64::from(*byte)).wrapping_mul(1_099_511_628_211);
    }
    hash
}

#[test]
fn warns_about_permissive_mtls() {
    let warning_count = |json: Value| valid_entry(json).warnings().len();
    assert_eq!(warning_count(json!({"Kind": "mesh", "AllowEnablingPermissiveMutualTLS": true})), 1);
    for (kind, name) in [("service-defaults", "web"), ("proxy-defaults", "global")] {
        let mode = |mode: &str| json!({"Kind": kind, "Name": name, "MutualTLSMode": mode});
        assert_eq!(
            (
                warning_count(mode("permissive")),
                warning_count(mode("strict")),
                warning_count(mode(""))
            ),
            (1, 0, 0)
        );
    }
    assert_eq!(warning_count(json!({"Kind": "mesh"})), 0);
    assert_eq!(warning_count(json!({"Kind": "exported-services"})), 0);
}
