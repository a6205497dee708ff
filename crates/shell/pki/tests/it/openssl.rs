//! Interoperability tests with OpenSSL.

use std::{env, fs, io::ErrorKind, path::PathBuf, process::Command, time::Duration};

use model::{Secret, connect::CaSettings};
use pki::{attach_cross_signed, issue_server_leaf, new_root, trust_domain};

use crate::{CLUSTER_ID, leaf, now, root};

/// A temporary directory, removed on drop.
struct TempDir(PathBuf);

impl TempDir {
    fn new(test: &str) -> Self {
        let path = env::temp_dir().join(format!("pki-{test}-{}", std::process::id()));
        fs::create_dir_all(&path).unwrap();
        Self(path)
    }

    fn write(&self, name: &str, text: &str) -> String {
        let path = self.0.join(name);
        fs::write(&path, text).unwrap();
        path.to_str().unwrap().to_owned()
    }
}

impl Drop for TempDir {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// Runs `openssl` and returns its combined stdout and stderr.
fn run_openssl(arguments: &[&str]) -> String {
    let output = match Command::new("openssl").args(arguments).output() {
        // The search reports a denial if `PATH` has a directory that this user cannot read.
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied) => {
            project::skip("openssl is not installed")
        }
        output => output.unwrap(),
    };
    let text = [output.stdout, output.stderr].concat();
    let text = String::from_utf8_lossy(&text).into_owned();
    assert!(output.status.success(), "openssl {arguments:?}: {text}");
    text
}

/// Covers `peering/T-43` in `tests/inventory/peering.md`.
#[test]
fn openssl_verifies_root_and_leaf() {
    let dir = TempDir::new("verify");
    let root = root();
    let leaf = leaf(&root, "dc1");
    let root_file = dir.write("root.pem", &root.root.root_cert);
    let leaf_file = dir.write("leaf.pem", &leaf.chain_pem);
    for purpose in ["sslserver", "sslclient"] {
        let verified = run_openssl(&[
            "verify",
            "-x509_strict",
            "-purpose",
            purpose,
            "-verify_hostname",
            &leaf.server_name,
            "-CAfile",
            &root_file,
            &leaf_file,
        ]);
        assert!(verified.contains("leaf.pem: OK"), "{verified}");
    }
}

/// Generates a key and a root certificate with `openssl`, and returns CA settings that contain
/// them.
fn generate_openssl_root(dir: &TempDir, subject: &str, extra_args: &[&str]) -> CaSettings {
    let key_file = dir.write("key.pem", "");
    let root_file = dir.write("root.pem", "");
    run_openssl(&["ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", &key_file]);
    let request = ["req", "-x509", "-new", "-key", &key_file, "-subj", subject, "-out", &root_file];
    run_openssl(&[&request, extra_args].concat());
    let key = fs::read_to_string(&key_file).unwrap();
    assert!(
        key.starts_with("-----BEGIN EC PRIVATE KEY-----"),
        "expected openssl to write a SEC 1 key"
    );
    CaSettings {
        private_key: Some(Secret::new(key)),
        root_cert: Some(fs::read_to_string(&root_file).unwrap()),
        ..CaSettings::default()
    }
}

#[test]
fn imported_root_with_sec1_key_signs_and_is_cross_signed() {
    let dir = TempDir::new("sec1");
    let subject = "/C=CH/O=Example Org/CN=Root of ours";
    let settings = generate_openssl_root(&dir, subject, &[]);
    // Issue the leaf one minute in the future, so that its backdated validity does not start before
    // the root's validity.
    let time = now() + 60;
    let (old, mut imported) = (root(), new_root(CLUSTER_ID, &settings, time).unwrap());
    attach_cross_signed(&old.root, &old.private_key, &mut imported.root, time).unwrap();
    let (domain, hour) = (trust_domain(CLUSTER_ID), Duration::from_secs(3600));
    let leaf = issue_server_leaf(&imported.root, &imported.private_key, "dc1", &domain, time, hour)
        .unwrap();
    let leaf_file = dir.write("leaf.pem", &leaf.chain_pem);
    let imported_file = dir.write("own.pem", &imported.root.root_cert);
    let old_file = dir.write("old.pem", &old.root.root_cert);
    run_openssl(&["verify", "-CAfile", &imported_file, &leaf_file]);
    run_openssl(&["verify", "-CAfile", &old_file, "-untrusted", &leaf_file, &leaf_file]);
}

#[test]
fn rejects_unusable_roots_with_reason() {
    let dir = TempDir::new("unfit");
    let no_ca = ["-addext", "basicConstraints=critical,CA:FALSE"];
    let no_ca = generate_openssl_root(&dir, "/CN=x", &no_ca);
    let error_message = |settings: &CaSettings, time| {
        new_root(CLUSTER_ID, settings, time).map(drop).unwrap_err().to_string()
    };
    let time = now() + 60;
    assert!(error_message(&no_ca, time).starts_with("the root certificate is not a CA"));
    let imported = generate_openssl_root(&dir, "/CN=x", &[]);
    let other = CaSettings { private_key: no_ca.private_key, ..imported.clone() };
    assert!(error_message(&other, time).contains("does not match"));
    assert!(
        error_message(&imported, time + 365 * 86_400)
            .contains("(Unix time), but the current time is")
    );
    let repeated_attribute = generate_openssl_root(&dir, "/DC=com/DC=example/CN=x", &[]);
    let expected = "the root certificate cannot be used for signing: unsupported subject";
    assert!(error_message(&repeated_attribute, time).starts_with(expected));
    let no_signer = ["-addext", "keyUsage=critical,digitalSignature"];
    let no_signer = generate_openssl_root(&dir, "/CN=x", &no_signer);
    assert!(error_message(&no_signer, time).starts_with("the root certificate is not a CA"));
}

/// Checks that extra PEM blocks are ignored: a key appended to the root certificate, and the EC
/// parameters that `openssl ecparam` writes before a key.
#[test]
fn ignores_extra_pem_blocks() {
    let dir = TempDir::new("around");
    let imported = generate_openssl_root(&dir, "/CN=x", &[]);
    let (key, root) = (imported.private_key.clone().unwrap(), imported.root_cert.clone().unwrap());
    let parameters =
        "-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----\n";
    let settings = CaSettings {
        private_key: Some(Secret::new(parameters.to_owned() + key.expose())),
        root_cert: Some(root.clone() + key.expose()),
        ..imported
    };
    let created = new_root(CLUSTER_ID, &settings, now() + 60).unwrap();
    assert_eq!(created.root.root_cert, root);
    assert_eq!(created.private_key, key);
}
