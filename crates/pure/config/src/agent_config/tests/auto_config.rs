//! Tests of the `auto_config` section.

use super::*;

pub(super) const CLIENT: &str = r#"data_dir = "/d" tls { internal_rpc { ca_file = "/ca" } }
    auto_config { enabled = true server_addresses = ["a"] }"#;

pub(super) fn server(rules: &str) -> String {
    format!(
        r#"data_dir = "/d" server = true tls {{ internal_rpc {{ cert_file = "/c" key_file = "/k" }} }}
        auto_config {{ authorization {{ enabled = true static {{ {rules} }} }} }}"#
    )
}

#[test]
fn rejects_unsafe_or_incomplete_settings() {
    let valid = server(r#"jwks_url = "u""#);
    for (hcl, expected) in [
        (format!("{CLIENT} server = true"), "only for client agents"),
        (format!("{CLIENT} auto_encrypt {{ tls = true }}"), "remove auto_encrypt.tls"),
        (CLIENT.replace("/ca", ""), "unverified server"),
        (CLIENT.replace("\"a\"", ""), "server_addresses is empty"),
        (valid.replace("server = true", ""), "only for servers"),
        (valid.replace("/c", "").replace("/k", ""), "requires TLS"),
        (server(""), "exactly one of 'jwt_validation_pub_keys', 'jwks_url'"),
        (server(r#"jwks_url = "u" claim_assertion = ["a"]"#), "claim_assertion is not a setting"),
        (server(r#"jwks_url = "u" claim_assertions = ["a =="]"#), "\"a ==\" is invalid"),
        (server(r#"jwks_url = "u" jwks_ca_cert = "/ca""#), "jwks_ca_cert is not PEM"),
        (server(r#"oidc_discovery_url = "u" oidc_discovery_ca_cert = "/ca""#), "not its path"),
        (server(r#"jwks_url = "u" clock_skew_leeway = "x""#), "clock_skew_leeway"),
    ] {
        let error = build(&[], &hcl).unwrap_err().to_string();
        assert!(error.starts_with("auto_config.") && error.contains(expected), "{hcl}: {error}");
    }
}

#[test]
fn authorization_does_not_enable_auto_encrypt() {
    let settings = build(&[], &server(r#"jwks_url = "u""#)).unwrap().0.tls.auto_encrypt;
    assert!(settings.issues_certificates && !settings.allow_tls);
}

#[test]
fn warns_unless_an_assertion_names_the_node() {
    for (operand, warns) in [("web", true), ("${node}", false)] {
        let rules = format!(r#"jwks_url = "u" claim_assertions = ["value.a == `{operand}`"]"#);
        let warnings = build(&[], &server(&rules)).unwrap().1;
        assert_eq!(warnings.iter().any(|it| it.contains("any valid intro token")), warns);
    }
}

#[test]
fn client_always_verifies_the_server() {
    let hcl = format!("{CLIENT} tls {{ defaults {{ verify_outgoing = false }} }}");
    assert!(build(&[], &hcl).unwrap().0.tls.verify_outgoing);
}
