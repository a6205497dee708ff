//! Tests for decoding and validating CA settings.

use serde_json::json;

use super::*;

fn read_settings(config: Value) -> Result<CaSettings, String> {
    CaSettings::read("Config", &config).map_err(|error| error.to_string())
}

#[test]
fn unset_values_use_consul_defaults() {
    let settings = CaSettings::default();
    assert_eq!(read_settings(json!(default_config())).unwrap(), settings);
    assert_eq!(
        read_settings(json!({})).unwrap(),
        CaSettings { config: BTreeMap::new(), ..settings.clone() }
    );
    assert_eq!(settings.leaf_cert_ttl.to_string(), "72h0m0s");
    assert_eq!(settings.root_cert_ttl.to_string(), "87600h0m0s");
    assert_eq!(settings.key_kind.type_and_bits(), ("ec", 256));
    assert_eq!(settings.private_key, None);
}

#[test]
fn accepts_snake_case_keys_and_go_client_numbers() {
    let settings = read_settings(json!({
        "leaf_cert_ttl": "1h", "IntermediateCertTTL": 25_920_000_000_000_000_i64, "private_key_bits": "384",
        "PrivateKey": "", "RootCert": null, "csr_max_per_second": 50,
    }));
    let settings = settings.unwrap();
    assert_eq!(settings.leaf_cert_ttl, GoDuration::from_secs(3600));
    assert_eq!(settings.intermediate_cert_ttl, GoDuration::from_secs(300 * 24 * 3600));
    assert_eq!(settings.key_kind, CaKeyKind::P384);
    assert_eq!((settings.private_key, settings.root_cert), (None, None));
}

#[test]
fn effective_config_includes_defaults_and_round_trips() {
    let settings = read_settings(json!({ "LeafCertTTL": "5h" })).unwrap();
    let returned = settings.effective_config(("ec", 384));
    let expected = json!({
        "IntermediateCertTTL": "8760h0m0s", "LeafCertTTL": "5h", "PrivateKeyBits": 384,
        "PrivateKeyType": "ec", "RootCertTTL": "87600h0m0s",
    });
    assert_eq!(json!(returned), expected);
    assert_eq!(read_settings(json!(returned)).unwrap().effective_config(("rsa", 2048)), returned);
    assert_eq!(settings.root_overlap().to_string(), "10h0m0s");
    let with_key =
        read_settings(json!({ "PrivateKey": "x" })).unwrap().effective_config(("ec", 256));
    assert!(!with_key.contains_key("PrivateKeyType"));
}

#[test]
fn returns_ignored_settings_unchanged() {
    let input = json!({ "RotationPeriod": "2160h", "CSRMaxPerSecond": 50 });
    assert_eq!(json!(read_settings(input.clone()).unwrap().config), input);
}

#[test]
fn rate_limit_takes_precedence_over_concurrency() {
    for (input, limit) in [
        (json!({}), SigningLimit::PerSecond(50.0)),
        (json!({ "CSRMaxPerSecond": "0.5", "CSRMaxConcurrent": 3 }), SigningLimit::PerSecond(0.5)),
        (json!({ "csr_max_per_second": 0, "CSRMaxConcurrent": 3 }), SigningLimit::Concurrent(3)),
        (json!({ "CSRMaxPerSecond": 0 }), SigningLimit::None),
        (json!({ "CSRMaxPerSecond": -1, "CSRMaxConcurrent": -1 }), SigningLimit::None),
    ] {
        assert_eq!(read_settings(input).unwrap().signing_limit(), limit);
    }
    assert!(read_settings(json!({ "CSRMaxPerSecond": "many" })).is_err());
}

#[test]
fn errors_name_the_setting_and_valid_range() {
    let cases = [
        (
            json!({"LeafCertTLL": "1h"}),
            "invalid config key \"Config.LeafCertTLL\"; did you mean LeafCertTTL?",
        ),
        (json!({"LeafCertTTL": "59m"}), "LeafCertTTL is 59m0s: it must be between 1h and 8760h"),
        (
            json!({"LeafCertTTL": "5h", "IntermediateCertTTL": "14h"}),
            "IntermediateCertTTL is 14h0m0s: it must be at least 3h and at least three times LeafCertTTL (5h0m0s)",
        ),
        (
            json!({"RootCertTTL": "8759h"}),
            "RootCertTTL is 8759h0m0s: it must be at least IntermediateCertTTL (8760h0m0s)",
        ),
        (
            json!({"PrivateKeyBits": 224}),
            "PrivateKeyType \"\" with PrivateKeyBits 224 is not supported: P-224 cannot be used with TLS 1.3; use 256, 384 or 521",
        ),
        (
            json!({"PrivateKeyType": "rsa", "PrivateKeyBits": 256}),
            "PrivateKeyType \"rsa\" with PrivateKeyBits 256 is not supported: an \"rsa\" key must have 2048 or 4096 bits",
        ),
        (
            json!({"RootCert": "x"}),
            "must provide a private key when providing a root cert: set PrivateKey as well",
        ),
    ];
    for (config, expected) in cases {
        assert_eq!(read_settings(config), Err(expected.to_owned()));
    }
}

#[test]
fn private_key_is_never_exposed() {
    const ROOT: &str = "-----BEGIN CERTIFICATE-----\nr\n-----END CERTIFICATE-----";
    const KEY: &str = "-----BEGIN PRIVATE KEY-----\nhunter2\n-----END PRIVATE KEY-----";
    // Either setting may hold a PEM bundle that contains both the key and the certificate.
    let both = format!("{KEY}\n{ROOT}\n{KEY}\n");
    let input = json!({"private_key": both, "root_cert": both, "LeafCertTTL": "2h"});
    let settings = read_settings(input).unwrap();
    assert_eq!(settings.root_cert.as_deref(), Some(ROOT));
    let returned = json!(settings.config);
    assert_eq!(
        returned,
        json!({"PrivateKey": KEY_PLACEHOLDER, "RootCert": ROOT, "LeafCertTTL": "2h"})
    );
    assert_eq!(
        json!(read_settings(returned.clone()).unwrap().config),
        returned,
        "the returned config can be written back"
    );
    assert!(!format!("{settings:?}").contains("hunter2"));
    for non_string in [json!(1), json!([both]), json!({"a": both})] {
        let returned = read_settings(json!({"PrivateKey": non_string, "RootCert": non_string}));
        assert!(!format!("{returned:?}").contains("hunter2"), "{returned:?}");
    }
}

#[test]
fn stored_configuration_loses_only_the_rejected_keys() {
    for (name, value) in [
        ("DisableCrossSigning", json!(true)),
        ("CSRMaxPerSecond", json!("many")),
        ("IntermediateCertTTL", json!("1h")),
        ("root_cert_ttl", json!("1h")),
        ("PrivateKeyBits", json!(224)),
        ("RootCert", json!("x")),
    ] {
        let stored = BTreeMap::from([("LeafCertTTL".into(), json!("24h")), (name.into(), value)]);
        let (settings, dropped) = CaSettings::read_stored(&stored);
        assert_eq!(settings, read_settings(json!({"LeafCertTTL": "24h"})).unwrap(), "{name}");
        assert_eq!(dropped, [Str::from(name)]);
    }
}
