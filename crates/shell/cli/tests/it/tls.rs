//! `consul keygen` and `consul tls`, which need no agent.

use std::os::unix::fs::PermissionsExt;

use base64::Engine as _;

use crate::run::{Run, failure, success};

#[test]
fn keygen_returns_unique_32_byte_keys() {
    let key = || Run::default().consul(&["keygen"]).stdout.trim().to_owned();
    let bytes = base64::engine::general_purpose::STANDARD.decode(key()).unwrap();
    assert_eq!(bytes.len(), 32);
    assert_ne!(key(), key());
}

#[test]
fn tls_uses_consul_file_names_and_never_overwrites() {
    let folder = tempfile::tempdir().unwrap();
    let run = Run::default().directory(folder.path().to_owned());
    let absent = run.consul(&["tls", "cert", "create", "-server"]);
    assert!(absent.stderr.ends_with("create one with `consul tls ca create`\n"), "{absent:?}");

    let saved = "==> Saved consul-agent-ca.pem\n==> Saved consul-agent-ca-key.pem\n";
    assert_eq!(run.consul(&["tls", "ca", "create"]), success(saved));
    let again = failure(1, "consul-agent-ca.pem already exists.\n");
    assert_eq!(run.consul(&["tls", "ca", "create"]), again);

    for (kind, number) in [("client", 0), ("client", 1), ("cli", 0), ("server", 0)] {
        let line = ["tls", "cert", "create", &format!("-{kind}"), "-dc=west"];
        let done = run.consul(&line);
        let name = format!("west-{kind}-consul-{number}");
        let saved = format!(
            "==> Using consul-agent-ca.pem and consul-agent-ca-key.pem\n\
             ==> Saved {name}.pem\n==> Saved {name}-key.pem\n"
        );
        assert!(done.exit == 0 && done.stdout.ends_with(&saved), "{done:?}");
        assert_eq!(done.stdout.starts_with("==> WARNING"), kind == "server");
        let mode = |file: String| {
            std::fs::metadata(folder.path().join(file)).unwrap().permissions().mode() & 0o777
        };
        assert_eq!(mode(format!("{name}-key.pem")), 0o600);
        let pem = std::fs::read_to_string(folder.path().join(format!("{name}.pem"))).unwrap();
        assert!(pem.starts_with("-----BEGIN CERTIFICATE-----\n"), "{pem}");
    }
}

#[test]
fn tls_rejects_invalid_flags_before_writing() {
    let folder = tempfile::tempdir().unwrap();
    let run = Run::default().directory(folder.path().to_owned());
    let either = "Please provide either -server, -client, or -cli";
    for (line, text) in [
        (&["cert", "create"][..], either),
        (&["cert", "create", "-server", "-cli"], either),
        (&["cert", "create", "-cli", "-node=a"], "-node requires -server"),
        (&["cert", "create", "-cli", "-days=0"], "-days is 0: it must be at least 1"),
        (
            &["cert", "create", "-client", "-additional-ipaddress=a"],
            "-additional-ipaddress \"a\" is not an IP address",
        ),
        (
            &["ca", "create", "-domain=../x"],
            "-domain is \"../x\": use letters, digits, - and _, with dots between",
        ),
    ] {
        let outcome = run.consul(&[&["tls"], line].concat());
        assert_eq!(outcome, failure(1, &format!("{text}\n")), "{line:?}");
    }
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
}
