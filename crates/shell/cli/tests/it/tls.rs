//! Tests for `consul keygen` and `consul tls`, which run without an agent.

use std::os::unix::fs::PermissionsExt;

use base64::Engine as _;

use crate::run::{CliRunner, failure, success};

#[test]
fn keygen_returns_unique_32_byte_keys() {
    let key = || CliRunner::default().consul(&["keygen"]).stdout.trim().to_owned();
    let bytes = base64::engine::general_purpose::STANDARD.decode(key()).unwrap();
    assert_eq!(bytes.len(), 32);
    assert_ne!(key(), key());
}

#[test]
fn tls_uses_consul_file_names_and_never_overwrites() {
    let dir = tempfile::tempdir().unwrap();
    let run = CliRunner::default().directory(dir.path().to_owned());
    let without_ca = run.consul(&["tls", "cert", "create", "-server"]);
    assert!(
        without_ca.stderr.ends_with("create one with `consul tls ca create`\n"),
        "{without_ca:?}"
    );

    let saved = "==> Saved consul-agent-ca.pem\n==> Saved consul-agent-ca-key.pem\n";
    assert_eq!(run.consul(&["tls", "ca", "create"]), success(saved));
    let exists_error = failure(1, "consul-agent-ca.pem already exists.\n");
    assert_eq!(run.consul(&["tls", "ca", "create"]), exists_error);

    for (kind, number) in [("client", 0), ("client", 1), ("cli", 0), ("server", 0)] {
        let line = ["tls", "cert", "create", &format!("-{kind}"), "-dc=west"];
        let outcome = run.consul(&line);
        let name = format!("west-{kind}-consul-{number}");
        let saved = format!(
            "==> Using consul-agent-ca.pem and consul-agent-ca-key.pem\n\
             ==> Saved {name}.pem\n==> Saved {name}-key.pem\n"
        );
        assert!(outcome.exit == 0 && outcome.stdout.ends_with(&saved), "{outcome:?}");
        assert_eq!(outcome.stdout.starts_with("==> WARNING"), kind == "server");
        let mode = |file: String| {
            std::fs::metadata(dir.path().join(file)).unwrap().permissions().mode() & 0o777
        };
        assert_eq!(mode(format!("{name}-key.pem")), 0o600);
        let pem = std::fs::read_to_string(dir.path().join(format!("{name}.pem"))).unwrap();
        assert!(pem.starts_with("-----BEGIN CERTIFICATE-----\n"), "{pem}");
    }
}

#[test]
fn tls_rejects_invalid_flags_before_writing() {
    let dir = tempfile::tempdir().unwrap();
    let run = CliRunner::default().directory(dir.path().to_owned());
    let kind_error = "Please provide either -server, -client, or -cli";
    for (line, text) in [
        (&["cert", "create"][..], kind_error),
        (&["cert", "create", "-server", "-cli"], kind_error),
        (&["cert", "create", "-cli", "-node=a"], "-node requires -server"),
        (&["cert", "create", "-cli", "-days=0"], "invalid -days 0: must be at least 1"),
        (
            &["cert", "create", "-client", "-additional-ipaddress=a"],
            "-additional-ipaddress \"a\" is not an IP address",
        ),
        (
            &["ca", "create", "-domain=../x"],
            "invalid -domain \"../x\": use dot-separated labels of letters, digits, - and _",
        ),
    ] {
        let outcome = run.consul(&[&["tls"], line].concat());
        assert_eq!(outcome, failure(1, &format!("{text}\n")), "{line:?}");
    }
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
}
