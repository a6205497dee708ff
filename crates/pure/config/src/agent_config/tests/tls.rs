//! Tests of the `tls` sections: fallback to defaults, errors and warnings.

use super::*;

const HTTPS_SERVER_HCL: &str = "server = true data_dir = \"/d\" ports { https = 8501 }\n";

fn build_tls(tls: &str) -> (TlsConfig, Vec<String>) {
    let (config, warnings) = build(&[], &format!("{HTTPS_SERVER_HCL}{tls}")).unwrap();
    (config.tls, warnings)
}

fn tls_error(tls: &str) -> String {
    build(&[], &format!("{HTTPS_SERVER_HCL}{tls}")).unwrap_err().to_string()
}

fn tls_file(key: &'static str, path: &str) -> TlsFile {
    TlsFile { key, path: path.into() }
}

#[test]
fn sections_override_defaults() {
    let (tls, warnings) = build_tls(
        "tls {
           defaults { ca_path = \"/ca\" cert_file = \"/c\" key_file = \"/k\" verify_incoming = true tls_min_version = \"TLSv1_3\" }
           https { cert_file = \"/c2\" key_file = \"/k2\" verify_incoming = false tls_min_version = \"\" }
           grpc { ca_file = \"/ca.pem\" use_auto_cert = true }
           internal_rpc { verify_server_hostname = true }
         }",
    );
    let certificate = tls_file("tls.https.cert_file", "/c2");
    let key = tls_file("tls.https.key_file", "/k2");
    let authority = TlsAuthority::Directory(tls_file("tls.defaults.ca_path", "/ca"));
    assert_eq!(
        tls.https,
        TlsSection {
            identity: Some(TlsIdentity { certificate, key }),
            authority: Some(authority.clone()),
            verify_incoming: false,
            min_version: TlsVersion::V1_2,
            cipher_suites: vec![],
        }
    );
    let identity = TlsIdentity {
        certificate: tls_file("tls.defaults.cert_file", "/c"),
        key: tls_file("tls.defaults.key_file", "/k"),
    };
    assert_eq!(tls.grpc.identity, Some(identity));
    assert_eq!(
        tls.grpc.authority,
        Some(TlsAuthority::File(tls_file("tls.grpc.ca_file", "/ca.pem")))
    );
    assert!(tls.grpc.verify_incoming && tls.internal_rpc.verify_incoming);
    assert_eq!(tls.grpc.min_version, TlsVersion::V1_3);
    assert_eq!(tls.internal_rpc.authority, Some(authority));
    assert_eq!(warnings, Vec::<String>::new());
}

#[test]
fn deprecated_keys_map_to_sections() {
    let (tls, warnings) = build_tls(
        "ca_file = \"/ca\" cert_file = \"/c\" key_file = \"/k\" verify_incoming_https = true tls_min_version = \"tls13\"",
    );
    assert!(tls.https.verify_incoming && !tls.grpc.verify_incoming);
    assert_eq!(tls.https.min_version, TlsVersion::V1_3);
    let text = "'tls_min_version' value 'tls13' is deprecated, please specify 'TLSv1_3' instead";
    assert_eq!(warnings, [text]);
}

/// Applying the deprecated `verify_incoming` to gRPC would reject proxies that have no client
/// certificate.
#[test]
fn deprecated_verify_incoming_does_not_apply_to_grpc() {
    let files = "cert_file = \"/c\" key_file = \"/k\" ca_file = \"/ca\"";
    let verify_incoming_by_section = |extra_hcl: &str| {
        let (tls, _) = build_tls(&format!("{files}\n{extra_hcl}"));
        [tls.https, tls.internal_rpc, tls.grpc].map(|section| section.verify_incoming)
    };
    let grpc = |on| format!("verify_incoming = true tls {{ grpc {{ verify_incoming = {on} }} }}");
    assert_eq!(verify_incoming_by_section("verify_incoming = true"), [true, true, false]);
    assert_eq!(verify_incoming_by_section(&grpc(true)), [true, true, true]);
    assert_eq!(
        verify_incoming_by_section("tls { defaults { verify_incoming = true } }"),
        [true, true, true]
    );
}

#[test]
fn parses_cipher_suite_names() {
    let (ecdsa, rsa) =
        ("TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384");
    let cbc = "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA";
    let suites = |section: &str, text: &str| {
        format!(
            "tls {{ {section} {{ tls_cipher_suites = \"{text}\" }} https {{ cert_file = \"/c\" key_file = \"/k\" }} }}"
        )
    };
    let (tls, warnings) = build_tls(&suites("grpc", &format!(" {ecdsa}, {rsa} ")));
    assert_eq!((tls.grpc.cipher_suites, tls.https.cipher_suites), (vec![ecdsa, rsa], vec![]));
    assert_eq!(warnings, Vec::<String>::new());
    let (tls, warnings) = build_tls(&suites("defaults", &format!("{cbc},{rsa}")));
    assert_eq!(tls.https.cipher_suites, [rsa]);
    assert_eq!(
        warnings,
        [format!("tls.defaults.tls_cipher_suites: ignoring unsupported CBC cipher suites: {cbc}")]
    );
    assert!(build_tls(&suites("defaults", "")).0.https.cipher_suites.is_empty());
    assert_eq!(
        tls_error(&suites("grpc", &format!("A,{rsa},B"))),
        "tls.grpc.tls_cipher_suites: invalid TLS cipher suites: no matching Consul Agent TLS cipher suite found for A,B"
    );
    assert!(
        tls_error(&suites("grpc", cbc)).starts_with("tls.grpc.tls_cipher_suites: none of these")
    );
}

#[test]
fn cipher_suites_apply_only_to_tls_1_2() {
    let suite = "tls_cipher_suites = \"TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384\"";
    for section in ["https", "defaults"] {
        let same_section =
            format!("tls {{ {section} {{ tls_min_version = \"TLSv1_3\" {suite} }} }}");
        assert_eq!(
            tls_error(&same_section),
            format!("tls.{section}.tls_cipher_suites: TLS 1.3 cipher suites are not configurable")
        );
    }
    let other =
        format!("tls {{ defaults {{ {suite} }} https {{ tls_min_version = \"TLSv1_3\" }} }}");
    let (tls, _) = build_tls(&other);
    assert_eq!((tls.https.cipher_suites.len(), tls.grpc.cipher_suites.len()), (0, 1));
}

#[test]
fn rejects_invalid_tls_settings() {
    for (tls, expected) in [
        ("grpc { verify_outgoing = false }", "verify_outgoing is not valid in the tls.grpc stanza"),
        ("https { verify_server_hostname = true }", "verify_server_hostname is only valid in"),
        (
            "defaults { use_auto_cert = false }",
            "use_auto_cert is only valid in the tls.grpc stanza",
        ),
        (
            "https { verify_incoming = true }",
            "VerifyIncoming set but no CA certificates were provided: set tls.https.ca_file",
        ),
        ("defaults { verify_incoming = true }", "VerifyIncoming set but no CA"),
        (
            "https { verify_incoming = true ca_file = \"/c\" }",
            "VerifyIncoming requires a Cert and Key pair",
        ),
        ("defaults { verify_outgoing = true }", "VerifyOutgoing set but no CA"),
        ("internal_rpc { verify_server_hostname = true }", "VerifyOutgoing set but no CA"),
        (
            "https { cert_file = \"/c\" }",
            "tls.https: tls.https.cert_file is set and key_file is not",
        ),
        ("defaults { key_file = \"/k\" }", "tls.defaults.key_file is set and cert_file is not"),
        (
            "https { tls_min_version = \"TLSv1_1\" }",
            "tls.https.tls_min_version: TLSv1_1 is not supported",
        ),
        (
            "defaults { tls_min_version = \"ssl\" }",
            "no matching TLS version found for ssl, please specify one of [TLS_AUTO, TLSv1_2, TLSv1_3]",
        ),
    ] {
        let text = tls_error(&format!("tls {{ {tls} }}"));
        assert!(text.contains(expected), "{tls}: {text}");
    }
}

#[test]
fn warns_about_ineffective_tls_settings() {
    let https_disabled =
        "server = true data_dir = \"/d\" ca_file = \"/ca\" cert_file = \"/c\" key_file = \"/k\"
        tls { internal_rpc { verify_incoming = true verify_server_hostname = true } }";
    let (_, warnings) = build(&[], https_disabled).unwrap();
    assert_eq!(
        warnings,
        ["tls.defaults does not apply to the HTTP API: HTTPS is disabled; set ports.https to \
             enable it"
            .to_owned(),]
    );
    let (_, warnings) = build_tls("");
    assert!(warnings[0].starts_with("the HTTPS API is using the cluster's internal certificate"));
}

#[test]
fn server_warns_unless_it_can_identify_other_servers() {
    for (verify, missing) in
        [("verify_outgoing", "verify_incoming"), ("verify_incoming", "verify_server_hostname")]
    {
        let hcl = format!(
            r#"server = true data_dir = "/d"
            tls {{ internal_rpc {{ ca_file = "/a" cert_file = "/c" key_file = "/k" {verify} = true }} }}"#
        );
        let (config, warnings) = build(&[], &hcl).unwrap();
        assert!(config.tls.verify_outgoing);
        let expected = format!("tls.internal_rpc.{missing} is not set");
        assert!(warnings.iter().any(|warning| warning.starts_with(&expected)), "{warnings:?}");
    }
}

#[test]
fn auto_encrypt_replaces_the_certificate_but_not_the_ca() {
    let hcl = r#"data_dir = "/d" auto_encrypt { tls = true ip_san = ["10.0.0.1"] }
        tls { defaults { ca_file = "/a" verify_incoming = true } }"#;
    let tls = build(&[], hcl).unwrap().0.tls;
    assert!(tls.verify_outgoing && tls.auto_encrypt.ip_san.len() == 1);
    for (hcl, expected) in [
        ("auto_encrypt { tls = true }", "unverified server"),
        ("auto_encrypt { allow_tls = true }", "only be used on a server"),
        ("server = true auto_encrypt { tls = true }", "only be used on a client"),
        ("server = true auto_encrypt { allow_tls = true }", "requires a server certificate"),
        (r#"http_config { block_endpoints = ["v1/acl"] }"#, "block_endpoints"),
        (r#"http_config { allow_write_http_from = ["10.0.0.0/33"] }"#, "allow_write_http_from"),
        (r#"unix_sockets { mode = "0680" }"#, "unix_sockets.mode"),
    ] {
        let error = build(&["-data-dir", "/d"], hcl).unwrap_err().to_string();
        assert!(error.contains(expected), "{hcl}: {error}");
    }
}
