//! Validation tests for the `mesh` entry.

use serde_json::json;

use super::*;

#[test]
fn name_is_implicit() {
    assert_eq!(&**valid_entry(json!({"Kind": "mesh"})).name(), "mesh");
    let error = ConfigEntry::decode(&json!({"Kind": "mesh", "Name": "mesh"})).unwrap_err();
    assert_eq!(error.to_string(), "1 error occurred:\n\t* invalid config key \"Name\"\n\n");
    let bytes = rmp_serde::to_vec_named(&valid_entry(json!({"Kind": "mesh"}))).unwrap();
    let decoded: ConfigEntry = rmp_serde::from_slice(&bytes).unwrap();
    assert_eq!(&**decoded.name(), "mesh");
}

#[test]
fn peering_through_gateways_is_opt_in() {
    let uses_gateways = |json: Value| match valid_entry(json) {
        ConfigEntry::Mesh(mesh) => mesh.peer_through_mesh_gateways(),
        other => panic!("{other:?}"),
    };
    assert!(!uses_gateways(json!({"Kind": "mesh"})));
    assert!(!uses_gateways(json!({"Kind": "mesh", "Peering": {}})));
    assert!(uses_gateways(
        json!({"Kind": "mesh", "peering": [{"peer_through_mesh_gateways": "true"}]})
    ));
}

#[test]
fn rejects_invalid_tls_versions_and_cipher_suites() {
    let tls = |direction: &str, tls: Value| {
        validation_error(json!({"Kind": "mesh", "TLS": {direction: tls}}))
    };
    assert_eq!(
        tls("Incoming", json!({"TLSMinVersion": "tls1"})),
        "error in incoming TLS configuration: no matching TLS version found for tls1, please specify one of \
         [TLS_AUTO, TLSv1_0, TLSv1_1, TLSv1_2, TLSv1_3]"
    );
    assert_eq!(
        tls("Outgoing", json!({"TLSMinVersion": "TLSv1_3", "TLSMaxVersion": "TLSv1_2"})),
        "error in outgoing TLS configuration: configuring max version TLSv1_2 less than the configured min version \
         TLSv1_3 is invalid"
    );
    assert_eq!(
        tls(
            "Incoming",
            json!({"TLSMinVersion": "TLSv1_3", "CipherSuites": "TLS_RSA_WITH_AES_128_CBC_SHA"})
        ),
        "error in incoming TLS configuration: configuring CipherSuites is only applicable to connections negotiated \
         with TLS 1.2 or earlier, TLSMinVersion is set to TLSv1_3"
    );
    assert_eq!(
        tls("Incoming", json!({"CipherSuites": ["a", "TLS_RSA_WITH_AES_128_CBC_SHA", "b"]})),
        "error in incoming TLS configuration: no matching Envoy TLS cipher suite found for a,b"
    );
}

#[test]
fn rejects_unknown_normalization_actions() {
    let error_for = |key: &str| {
        let rules = json!({key: "NOPE"});
        validation_error(
            json!({"Kind": "mesh", "HTTP": {"Incoming": {"RequestNormalization": rules}}}),
        )
    };
    let prefix = "error in HTTP incoming request normalization configuration: no matching ";
    assert_eq!(
        error_for("path_with_escaped_slashes_action"),
        format!(
            "{prefix}PathWithEscapedSlashesAction value found for NOPE, please specify one of \
             [IMPLEMENTATION_SPECIFIC_DEFAULT, KEEP_UNCHANGED, REJECT_REQUEST, UNESCAPE_AND_REDIRECT, UNESCAPE_AND_FORWARD]"
        )
    );
    assert_eq!(
        error_for("HeadersWithUnderscoresAction"),
        format!(
            "{prefix}HeadersWithUnderscoresAction value found for NOPE, please specify one of \
             [ALLOW, REJECT_REQUEST, DROP_HEADER]"
        )
    );
}
