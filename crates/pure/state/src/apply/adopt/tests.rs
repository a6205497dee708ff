//! Tests for importing snapshots taken by several Consul releases.

mod reported;

use model::Tenancy;

use super::import_consul_snapshot;
use crate::{Archive, ArchiveError, consul_snapshot::kinds, query};

const ARCHIVES: [&[u8]; 4] = [
    include_bytes!("../../../tests/archives/1.16-accepts.snap"),
    include_bytes!("../../../tests/archives/1.16-dials.snap"),
    include_bytes!("../../../tests/archives/1.22-accepts.snap"),
    include_bytes!("../../../tests/archives/1.22-dials.snap"),
];

#[test]
fn imports_archives_of_several_consul_releases() {
    for packed in ARCHIVES {
        let archive = Archive::read(packed).unwrap();
        let restored = archive.to_store().unwrap();
        let store = &restored.store;
        assert!(store.index() >= archive.meta().index);
        let ca = store.ca_state().unwrap();
        assert!(ca.active_root().is_some() && !ca.private_key.expose().is_empty());
        let imported = store.services.rows.values().filter(|row| !row.value.peer_name.is_local());
        assert_eq!(store.import_usage.total.instances, imported.count() as u64);
        assert_eq!(store.import_usage, crate::backfill::count_imports(store));
        assert!(!store.all_peerings().is_empty());
        for row in store.all_peerings() {
            assert!(store.peering_secrets(&row.peering.id).is_some());
        }
        let skipped_prefix = "skipped records that this release does not support: ";
        assert!(
            restored.warnings.iter().all(
                |warning| warning.starts_with(skipped_prefix) || warning.contains("(NearestN)")
            ),
            "{restored:?}"
        );
    }
}

/// Checks that the import keeps the time at which a root was rotated out. An end-to-end test cannot
/// check this, because a running server prunes retired roots based on the current date.
#[test]
fn imports_retired_root_with_rotation_time() {
    for packed in [ARCHIVES[0], ARCHIVES[2]] {
        let store = Archive::read(packed).unwrap().to_store().unwrap().store;
        let ca = store.ca_state().unwrap();
        let former = ca.roots.iter().find(|root| !root.active).unwrap();
        assert!(ca.retired[&former.id] >= former.not_before);
    }
}

/// Covers cluster/C-40.
#[test]
fn rows_keep_their_indexes_and_bytes() {
    let store = Archive::read(ARCHIVES[2]).unwrap().to_store().unwrap().store;
    let query = query::KvGet { tenancy: Tenancy::default(), key: "app/binary".into() };
    let key = store.query(&query).unwrap();
    assert_eq!((key.flags, key.create_index, key.modify_index), (u64::MAX, 54, 54));
    assert_eq!(key.value, (0..=255).collect::<Vec<u8>>());
}

/// Builds a `state.bin` with a single record.
fn encode_state(kind: u8, row: &[u8]) -> Vec<u8> {
    [b"\x81\xa9LastIndex\x01", &[kind][..], row].concat()
}

#[test]
fn keeps_a_vault_ca_even_if_its_login_is_unsupported() {
    let root = serde_json::json!({
        "ID": "aa", "Name": "", "SerialNumber": 1, "SigningKeyID": "bb", "ExternalTrustDomain": "c",
        "NotBefore": "2026-01-01T00:00:00Z", "NotAfter": "2036-01-01T00:00:00Z", "RootCert": "root",
        "IntermediateCerts": ["signer"], "Active": true, "PrivateKeyType": "ec",
        "PrivateKeyBits": 256,
    });
    for (login, warnings) in [("jwt", 0), ("oci", 1)] {
        let config = serde_json::json!({"ClusterID": "c", "Provider": "vault", "Config": {
            "Address": "https://v", "RootPKIPath": "r", "IntermediatePKIPath": "i", "Unknown": 1,
            "LeafCertTTL": "2h",
            "auth_method": {"type": login, "params": {"role": "ca", "jwt": "hunter2"}},
        }});
        let mut state = encode_state(kinds::CA_ROOT, &rmp_serde::to_vec_named(&root).unwrap());
        state.push(kinds::CA_CONFIG);
        state.extend(rmp_serde::to_vec_named(&config).unwrap());
        let restored = import_consul_snapshot(1, &state).unwrap();
        assert_eq!(restored.warnings.iter().filter(|it| it.contains("CA")).count(), warnings);
        let ca = restored.store.ca_state().unwrap();
        assert_eq!(ca.active_root().unwrap().intermediate_certs, ["signer"]);
        assert_eq!(ca.settings().leaf_cert_ttl.to_string(), "2h0m0s");
        assert_eq!(ca.settings().vault.unwrap().param("jwt"), Some("hunter2"));
        let shown = restored.store.query(&query::CaConfigurationGet).unwrap();
        assert!(shown.uses_vault && !format!("{shown:?} {ca:?}").contains("hunter2"));
        assert_eq!(crate::Command::CaInitialise((*ca).clone()).since(), crate::VAULT_CA_VERSION);
    }
}

/// Regression test for acl/A-42 in `tests/inventory/acl.md`.
#[test]
fn skips_token_without_accessor() {
    let token = serde_json::json!({"SecretID": "anonymous", "Type": "client"});
    let state = encode_state(kinds::ACL_TOKEN, &rmp_serde::to_vec_named(&token).unwrap());
    let restored = import_consul_snapshot(1, &state).unwrap();
    assert!(restored.store.acl_token("anonymous", model::Timestamp(0)).is_none());
    let text = ": 1 legacy (pre-1.4) tokens without an accessor ID";
    assert!(
        restored.warnings.iter().any(|warning| warning.ends_with(text)),
        "{:?}",
        restored.warnings
    );
}

/// Covers cluster/C-30.
#[test]
fn rejects_non_map_records() {
    // The msgpack encodings of a string, a number, an array and nil.
    for row in [&b"\xa1x"[..], b"\x07", b"\x90", b"\xc0"] {
        for kind in 0..=u8::MAX {
            let adopted = import_consul_snapshot(1, &encode_state(kind, row));
            if [kinds::REGISTER, kinds::KEY, kinds::SESSION, kinds::ACL_TOKEN].contains(&kind) {
                assert!(matches!(adopted, Err(ArchiveError::Damaged(_))), "{kind}: {adopted:?}");
            }
        }
    }
}
