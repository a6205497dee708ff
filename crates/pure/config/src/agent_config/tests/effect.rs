//! Checks that every key marked as supported affects the configuration.

use super::*;
use crate::key::{Kind, Support};
use crate::keys;
use crate::setting::{Origin, Setting};
use crate::source::Source;
use proptest::prelude::*;
use serde_json::{Value, json};

/// Returns a valid value for the key at `path` that differs from `current`.
fn different_value(path: &str, kind: Kind, current: Option<&Value>) -> Value {
    match path {
        "log_level" => json!("trace"),
        "skip_leave_on_interrupt" => json!(false),
        "default_intention_policy" => json!("allow"),
        "acl.default_policy" => json!("deny"),
        "limits.txn_max_req_len" => json!(16 << 20),
        "dns_config.recursor_strategy" => json!("random"),
        "limits.request_limits.mode" => json!("enforcing"),
        "bootstrap_expect" | "performance.raft_multiplier" => json!(3),
        "ports.sidecar_max_port" => json!(22_000),
        "agent_ca.token_rotation_period" => json!("48h"),
        "connect.ca_config.leaf_cert_ttl" => json!("2h"),
        "connect.ca_config.intermediate_cert_ttl" => json!("8000h"),
        "connect.ca_config.root_cert_ttl" => json!("9000h"),
        "connect.ca_config.private_key_type" => json!("rsa"),
        "connect.ca_config.private_key_bits" => json!(384),
        "connect.ca_provider" => json!("consul"),
        "connect.ca_config.address" => json!("https://other"),
        "connect.ca_config.auth_method" => json!({"type": "aws", "mount_path": "other"}),
        "node_id" => json!("99999999-2222-3333-4444-555555555555"),
        "acl.down_policy" => json!("deny"),
        "serf_lan_allowed_cidrs" | "serf_wan_allowed_cidrs" => json!(["10.0.0.0/8"]),
        "http_config.allow_write_http_from" => json!(["10.0.0.0/8"]),
        "http_config.block_endpoints" => json!(["/other"]),
        "xds.allowed_cidrs" => json!(["10.0.0.0/8"]),
        "syslog_facility" => json!("daemon"),
        "auto_config.authorization.static.jwks_ca_cert"
        | "auto_config.authorization.static.oidc_discovery_ca_cert" => {
            json!("-----BEGIN CERTIFICATE-----")
        }
        "auto_config.authorization.static.jwt_supported_algs" => json!(["ES256"]),
        "auto_config.authorization.static.claim_assertions" => json!(["value.a == b"]),
        path if path.ends_with("_leeway") => json!("-1s"),
        "auto_encrypt.ip_san" | "auto_config.ip_sans" => json!(["10.9.8.7"]),
        "unix_sockets.mode" => json!("0600"),
        "recursors" => json!(["8.8.8.8"]),
        "ui_config.metrics_proxy.base_url" => json!("http://other"),
        "ui_config.metrics_proxy.path_allowlist" => json!(["/other"]),
        "ui_config.dashboard_url_templates" => json!({"service": "https://other"}),
        "encrypt" => json!("pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvDwy7Cu5s="),
        "watches" => json!([{"type": "nodes", "args": ["other"]}]),
        "telemetry.prefix_filter" => json!(["-other"]),
        "audit.sink" => json!({"s": {"path": "/other"}}),
        "dns_config.service_ttl" => json!({"web": "1s"}),
        "advertise_addr_ipv6" | "advertise_addr_wan_ipv6" => json!("2001:db8::1"),
        "bind_addr" | "client_addr" | "serf_lan" | "serf_wan" => json!("10.9.8.7"),
        path if path.ends_with(".tls_min_version") => json!("TLSv1_3"),
        path if path.ends_with(".tls_cipher_suites") => {
            json!("TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256")
        }
        path if path.starts_with("addresses.") || path.starts_with("advertise_addr") => {
            json!("10.9.8.7")
        }
        _ => match kind {
            Kind::Bool => json!(!current.and_then(Value::as_bool).unwrap_or(false)),
            Kind::Int | Kind::Port => json!(1234),
            Kind::Float => json!(0.5),
            Kind::String | Kind::Secret | Kind::Any => json!("other"),
            Kind::Duration => json!("1234s"),
            Kind::StringList => json!(["other"]),
            Kind::StringMap => json!({"other": "value"}),
            Kind::Blocks => json!([{"name": "other"}]),
        },
    }
}

fn base_settings() -> Settings {
    // Enable every listener so that a changed address is visible in each.
    settings(
        &[],
        Format::Hcl,
        "data_dir = \"/d\" server = true ports { https = 8501 grpc = 8502 }
         log_file = \"/l\" connect { ca_config { private_key = \"k\" } }
         locality { region = \"r\" } enable_syslog = true backup { directory = \"/b\" }
         audit { enabled = true sink \"s\" { path = \"/a\" } }
         tls { defaults { ca_path = \"/ca\" cert_file = \"/c\" key_file = \"/k\" } }",
    )
}

/// Returns settings under which the key at `path` is read.
fn settings_for(path: &str) -> Settings {
    if path.starts_with("agent_ca.") {
        let text = r#"data_dir = "/d" agent_ca { enabled = true } auto_encrypt { tls = true } tls {
            internal_rpc { ca_file = "/d/agent-tls/ca.pem" verify_server_hostname = true } }"#;
        return settings(&[], Format::Hcl, text);
    }
    if path.starts_with("auto_config.") {
        let text = match path.strip_prefix("auto_config.authorization.") {
            None => auto_config::CLIENT.to_owned(),
            Some(key) if key.contains("jwks") => auto_config::server(r#"jwks_url = "u""#),
            Some(key) if key.contains("oidc") => auto_config::server(r#"oidc_discovery_url = "u""#),
            Some(_) => auto_config::server(r#"jwt_validation_pub_keys = ["k"]"#),
        };
        return settings(&[], Format::Hcl, &text);
    }
    let credentials = match path.strip_prefix("connect.ca_config.").unwrap_or(path) {
        "token" | "connect.ca_provider" => r#"token = "t""#,
        name if connect::VAULT_KEYS.contains(&name) => r#"auth_method { type = "aws" }"#,
        _ => return base_settings(),
    };
    let text = format!(
        r#"data_dir = "/d" connect {{ ca_provider = "vault" ca_config {{ {credentials}
           address = "https://v" root_pki_path = "r" intermediate_pki_path = "i"
           cert_file = "/c" key_file = "/k" }} }}"#
    );
    settings(&[], Format::Hcl, &text)
}

fn effective_config(settings: Settings) -> AgentConfig {
    let mut config = AgentConfig::build(settings, &test_environment()).unwrap().0;
    config.settings = Settings::new(false);
    config
}

#[test]
fn every_supported_key_has_an_effect() {
    for key in
        keys::all().filter(|key| key.support == Support::Supported && key.forwards_to.is_empty())
    {
        let mut changed = settings_for(key.path);
        if matches!(key.path, "advertise_reconnect_timeout" | "auto_encrypt.tls") {
            changed.replace("server", json!(false));
        }
        let before = effective_config(changed.clone());
        let value = different_value(
            key.path,
            key.kind,
            changed.get(key.path).map(|setting| &setting.value),
        );
        let setting =
            Setting { key, path: key.path.to_owned(), value, origin: Origin::Flag("test") };
        changed.overlay(Source { settings: vec![setting], warnings: vec![] });
        assert_ne!(
            effective_config(changed),
            before,
            "{} is marked as supported but has no effect",
            key.path
        );
    }
}

proptest! {
    #[test]
    fn build_never_panics(
        index in any::<prop::sample::Index>(),
        text in ".{0,20}",
        number: i64,
        dev: bool,
    ) {
        let all_keys: Vec<_> = keys::all().filter(|key| key.forwards_to.is_empty()).collect();
        let key = all_keys[index.index(all_keys.len())];
        let value = match key.kind {
            Kind::Bool => json!(number % 2 == 0),
            Kind::Int | Kind::Port | Kind::Float => json!(number),
            Kind::String | Kind::Secret | Kind::Duration | Kind::Any => json!(text),
            Kind::StringList => json!([text]),
            Kind::StringMap => json!({text: "x"}),
            Kind::Blocks => json!([{text: 1}]),
        };
        let mut changed = if dev { settings(&["-dev"], Format::Hcl, "") } else { base_settings() };
        let (path, origin) = (key.path.to_owned(), Origin::Flag("test"));
        let setting = Setting { key, path, value, origin };
        changed.overlay(Source { settings: vec![setting], warnings: vec![] });
        if let Err(error) = AgentConfig::build(changed, &test_environment()) {
            prop_assert!(!error.to_string().is_empty());
        }
    }
}
