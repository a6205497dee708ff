//! Tests of the `agent_ca` section.

use super::*;

const SERVER: &str = r#"data_dir = "/d" server = true agent_ca { enabled = true }
    tls { internal_rpc { ca_file = "/d/agent-tls/ca.pem" cert_file = "/d/agent-tls/server.pem"
    key_file = "/d/agent-tls/server.pem" verify_incoming = true verify_server_hostname = true } }"#;

#[test]
fn defaults_equal_the_lifetimes_of_the_first_certificates() {
    let settings = build(&[], SERVER).unwrap().0.agent_ca.unwrap();
    assert_eq!(settings.cert_ttl, model::agent_ca::DEFAULT_CERT_TTL);
    assert_eq!(settings.ca_ttl, model::agent_ca::DEFAULT_CA_TTL);
}

#[test]
fn downtime_is_limited_only_on_request() {
    let limit = |hcl: &str| build(&[], hcl).unwrap().0.raft.rejoin_age_max.as_secs();
    assert_eq!(limit(SERVER), 0);
    assert_eq!(limit(&format!("{SERVER} server_rejoin_age_max = \"9h\"")), 9 * 3_600);
}

#[test]
fn rejects_other_files_and_missing_verification() {
    for (from, to, expected) in [
        ("ca.pem", "own.pem", "ca_file = \"/d/agent-tls/ca.pem\""),
        ("server.pem", "own.pem", "cert_file and key_file"),
        ("verify_incoming = true", "", "verify_incoming"),
        ("verify_server_hostname = true", "", "verify_server_hostname"),
        ("server = true", "", "auto_encrypt.tls"),
        ("internal_rpc", "defaults", "HTTPS and gRPC"),
        ("enabled = true", "enabled = true cert_ttl = \"1s\"", "4s"),
        ("enabled = true", "enabled = true ca_ttl = \"900000h\"", "at most"),
    ] {
        let error = build(&[], &SERVER.replace(from, to)).unwrap_err().to_string();
        assert!(error.contains("agent_ca") && error.contains(expected), "{error}");
    }
}

#[test]
fn token_rotation_can_be_changed_or_turned_off() {
    let period = |setting: &str| {
        let hcl = SERVER.replace("enabled = true", &format!("enabled = true {setting}"));
        let (config, _) = build(&[], &hcl).map_err(|error| error.to_string())?;
        Ok::<_, String>(config.agent_ca.unwrap().token_rotation_period)
    };
    assert_eq!(period(""), Ok(Some(model::join::DEFAULT_ROTATION_PERIOD)));
    assert_eq!(period("token_rotation_period = \"24h\"").unwrap().unwrap().as_secs(), 86_400);
    assert_eq!(period("token_rotation_period = \"0s\""), Ok(None));
    assert!(period("token_rotation_period = \"23h\"").unwrap_err().contains("0s for never"));
}
