//! Files and requests that operators prepare by hand, sent through a follower.

use std::process::Command;

use product_tests::cluster::Datacenter;
use product_tests::project;
use product_tests::scratch::Scratch;
use serde_json::{Value, json};

use crate::consul_binary;

/// Covers acl/A-43.
#[test]
fn bootstrap_reset_file_counts_only_on_the_leader() {
    let scratch = Scratch::new("bootstrap-reset").unwrap();
    let dc = Datacenter::start(&scratch, &consul_binary(), "dc1", 3, "acl { enabled = true }\n");
    let follower = dc.followers()[0];
    let bootstrap = || follower.request("PUT", "/v1/acl/bootstrap", "").unwrap();
    let first = dc.wait("ACLs are ready", || follower.request_json("PUT", "/v1/acl/bootstrap", ""));
    let write_reset_file = |node: &str| {
        let index = first["CreateIndex"].to_string();
        std::fs::write(dc.data_dir(node).join("acl-bootstrap-reset"), index).unwrap();
    };

    write_reset_file(&follower.spec.node);
    assert_eq!(bootstrap().status, 403);
    write_reset_file(&dc.leader().spec.node);
    assert_ne!(bootstrap().json()["SecretID"], first["SecretID"]);
    assert_eq!(bootstrap().status, 403);
}

/// Covers cluster/C-32, cluster/C-39 and cluster/C-44.
#[test]
fn follower_accepts_edited_archive_and_null_in_proxy_config() {
    let scratch = Scratch::new("edited-archive").unwrap();
    let dc = Datacenter::start(&scratch, &consul_binary(), "dc1", 3, "");
    let follower = dc.followers()[0];

    let config = json!({"list": [1, null]});
    let proxy = json!({"DestinationServiceName": "web", "Config": config});
    let service = json!({"Service": "p", "Kind": "connect-proxy", "Port": 1, "Proxy": proxy});
    let registration = json!({"Node": "n", "Address": "127.0.0.1", "Service": service});
    follower.request_json("PUT", "/v1/catalog/register", &registration.to_string()).unwrap();
    let rows: Value = follower.request_json("GET", "/v1/catalog/service/p", "").unwrap();
    assert_eq!(rows[0]["ServiceProxy"]["Config"], config);

    // Pads the metadata, and appends an empty map as a record of Enterprise type 64. The archive is
    // an acceptor's, so the restored cluster dials no peer.
    let script = r#"tar -xzf "$0" && printf '  \n\n' >>meta.json && printf '\100\200' >>state.bin &&
        sed -i "s/\"Size\":[0-9]*/\"Size\":$(wc -c <state.bin)/" meta.json &&
        sha256sum meta.json state.bin >SHA256SUMS &&
        tar -czf edited.snap meta.json state.bin SHA256SUMS"#;
    let original = project::path("crates/pure/state/tests/archives/1.22-accepts.snap");
    let mut edit = Command::new("sh");
    edit.args(["-c", script]).arg(original).current_dir(scratch.path(""));
    assert!(edit.status().unwrap().success());
    let edited = scratch.path("edited.snap");
    let output = follower.cli(&["snapshot", "restore", edited.to_str().unwrap()]).unwrap();
    let warnings = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && warnings.contains("Enterprise records"), "{output:?}");
}
