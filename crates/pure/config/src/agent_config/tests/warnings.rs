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
