//! Tests that each warning names the setting that caused it.

use super::*;

#[test]
fn open_api_warning_names_responsible_settings() {
    let https = "ports { https = 8501 } addresses { https = \"0.0.0.0\" }";
    for (hcl, keys) in [
        (https.to_owned(), "addresses.https"),
        ("client_addr = \"0.0.0.0\" ports { https = 8501 }".to_owned(), "client_addr"),
        ("addresses { http = \"0.0.0.0\" }".to_owned(), "addresses.http"),
        (format!("client_addr = \"0.0.0.0\" {https}"), "client_addr and addresses.https"),
    ] {
        let (_, warnings) = build(&["-data-dir", "/d"], &hcl).unwrap();
        let advice = format!("; set {keys} to \"127.0.0.1\"");
        assert!(warnings.iter().any(|warning| warning.contains(&advice)), "{warnings:?}");
    }
}

#[test]
fn warns_about_audit_log_without_sink() {
    let (config, warnings) = build(&["-data-dir", "/d"], "audit { enabled = true }").unwrap();
    assert!(config.audit.is_empty());
    assert!(
        warnings.iter().any(|warning| warning.contains("no audit log will be written")),
        "{warnings:?}"
    );
}

#[test]
fn ignores_dashboard_that_is_unused_or_no_web_address() {
    for (entry, is_used) in [
        ("service = \"https://grafana/{{Service.Name}}\"", true),
        ("service = \"javascript:alert(1)\"", false),
        ("node = \"https://grafana\"", false),
    ] {
        let hcl = format!("ui_config {{ dashboard_url_templates {{ {entry} }} }}");
        let (config, warnings) = build(&["-data-dir", "/d"], &hcl).unwrap();
        assert_eq!(config.ui.service_dashboard.is_some(), is_used, "{entry}");
        let has_warning = warnings.iter().any(|text| text.contains("dashboard_url_templates"));
        assert_eq!(has_warning, !is_used, "{warnings:?}");
    }
}

#[test]
fn unusable_values_fall_back_with_a_warning() {
    let flags = ["-data-dir", "/d", "-server"];
    let expected = build(&flags, "").unwrap().0;
    for (hcl, key) in [
        ("retry_max = -1", "retry_max"),
        ("limits { rpc_max_burst = -1 }", "limits.rpc_max_burst"),
        ("gossip_lan { gossip_nodes = 0 }", "gossip_lan.gossip_nodes"),
        ("gossip_lan { suspicion_mult = -1 }", "gossip_lan.suspicion_mult"),
        ("gossip_lan { retransmit_mult = 0 }", "gossip_lan.retransmit_mult"),
        ("gossip_lan { gossip_interval = \"0s\" }", "gossip_lan.gossip_interval"),
        ("gossip_lan { probe_interval = \"-1s\" }", "gossip_lan.probe_interval"),
        ("gossip_lan { probe_timeout = \"0\" }", "gossip_lan.probe_timeout"),
        ("auto_encrypt { ip_san = [\"x\"] }", "auto_encrypt.ip_san"),
        ("advertise_reconnect_timeout = \"1h\"", "advertise_reconnect_timeout"),
    ] {
        let (config, warnings) = build(&flags, hcl).unwrap();
        assert_eq!(AgentConfig { settings: expected.settings.clone(), ..config }, expected);
        let start = format!("{key} (a.hcl line 1) ");
        assert!(warnings.iter().any(|text| text.starts_with(&start)), "{hcl}: {warnings:?}");
    }
}

#[test]
fn expecting_one_server_is_not_mistaken_for_bootstrap() {
    let hcl = "bootstrap_expect = 1 retry_join = [\"a\"]";
    let (_, warnings) = build(&["-data-dir", "/d", "-server"], hcl).unwrap();
    assert!(warnings.iter().all(|text| !text.contains("replace bootstrap")), "{warnings:?}");
}
