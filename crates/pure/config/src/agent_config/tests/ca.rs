//! Tests of the `connect.ca_config` section.

use super::client_config;

#[test]
fn ca_config_takes_the_names_and_types_of_the_api() {
    let ca = |provider: &str, keys: &str| {
        let hcl = format!("connect {{ ca_provider = {provider:?} ca_config {{ {keys} }} }}");
        client_config(&hcl).connect.ca
    };
    assert_eq!(
        ca("consul", r#"RootCert = "c" PrivateKey = "k" LeafCertTTL = "2h" CSRMaxConcurrent = -1"#),
        ca(
            "consul",
            r#"root_cert = "c" private_key = "k" leaf_cert_ttl = "2h" csr_max_concurrent = -1"#
        )
    );
    let weak = ca(
        "vault",
        r#"Address = "https://v" Token = 7 RootPKIPath = "r" IntermediatePKIPath = "i"
        TLSSkipVerify = 1 LeafCertTTL = 7200000000000 PrivateKeyBits = """#,
    );
    assert_eq!(weak.leaf_cert_ttl.to_string(), "2h0m0s");
    let vault = weak.vault.unwrap();
    assert!(vault.tls_skip_verify);
    assert_eq!((&**vault.token.expose(), vault.root_mount().1), ("7", "r"));
}
