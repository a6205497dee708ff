//! A snapshot of a Consul cluster that uses Vault.

use product_tests::binary;
use product_tests::mesh::{self, ClusterSpec};
use product_tests::scratch::Scratch;
use serde_json::json;

use super::pair::{CONFIGURATION, Services, active_root, assert_hidden, cli, wait_until_synced};
use super::server::Vault;

#[test]
#[ignore = "release: consul-vault"]
fn restored_snapshot_keeps_its_provider_roots_and_peering() {
    let scratch = Scratch::new("vault-restore").unwrap();
    let vault = Vault::start(&scratch);
    vault.create_mounts();
    let old_scratch = Scratch::new("vault-consul").unwrap();
    let old = ClusterSpec::new("east").with_binary(&binary::oracle()).start(&old_scratch);
    let settings = json!({"Token": vault.root_token, "IntermediateCertTTL": "2000h"});
    old.request("PUT", CONFIGURATION, &vault.provider(&settings));
    let west = ClusterSpec::new("west").start(&scratch);
    mesh::peer(&old, &west);
    let root = active_root(&old);
    let file = scratch.write("checked.hcl", "peering { enabled = true }").unwrap();
    let check = || {
        let address = format!("127.0.0.1:{}", old.agent().spec.http_port);
        let file = file.to_str().unwrap();
        let args = ["migrate", "check", "-http-addr", &address, "-config-dir", file];
        format!("{:?}", cli(&west, &args))
    };
    let report = check();
    assert!(report.contains("Blockers:") && !report.contains("Vault"), "{report}");
    vault.seal();
    let report = check();
    assert!(report.contains("is sealed; unseal it"), "{report}");
    vault.unseal();
    let archive = scratch.path("east.snap");
    let archive = archive.to_str().unwrap();
    cli(&old, &["snapshot", "save", archive]).unwrap();

    // The new server takes the port that the peer dials, and has no settings for Vault.
    let mut east = ClusterSpec::new("east").start(&scratch);
    let port = old.agent().spec.grpc_tls_port;
    drop(old);
    east.datacenter.take(&east.node).process.kill().unwrap();
    east.datacenter.specs.get_mut(&east.node).unwrap().grpc_tls_port = port;
    east.datacenter.launch(&east.node);
    east.wait_for("/v1/status/leader", |leader| leader != "");
    let printed = cli(&east, &["snapshot", "restore", archive]).unwrap();
    assert!(!printed.contains("CA"), "{printed}");

    assert_eq!(east.get(CONFIGURATION)["Provider"], "vault");
    let restored = active_root(&east);
    for field in ["ID", "RootCert", "IntermediateCerts", "SigningKeyID", "ExternalTrustDomain"] {
        assert_eq!(restored[field], root[field], "{field}");
    }
    wait_until_synced(&west, "east");
    let services = [Services::start(&east, "west"), Services::start(&west, "east")];
    services.iter().for_each(Services::wait_for_calls);
    assert_hidden(&east, &vault.root_token);
}
