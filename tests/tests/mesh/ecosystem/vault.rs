//! The Vault CA provider, with a real Vault and calls between peers.

mod logins;
mod oracle;
mod pair;
pub(crate) mod server;

use product_tests::mesh::{self, ClusterSpec, Proxy, ServiceSpec};
use product_tests::scratch::Scratch;
use serde_json::json;

use pair::{
    CONFIGURATION, ROOTS, Services, active_root, assert_hidden, cli, restart, sign,
    wait_for_finding, wait_until_synced,
};
use server::{POLICY, Vault, text};

#[test]
#[ignore = "release: ecosystem"]
fn no_call_fails_while_the_provider_changes_in_both_directions() {
    let scratch = Scratch::new("vault-change").unwrap();
    let vault = Vault::start(&scratch);
    let east = ClusterSpec::new("east").with_acls().with_servers(3).with_client_agent();
    let east = east.with_hcl("gossip_lan { suspicion_mult = 60 }").start(&scratch);
    let mut west = ClusterSpec::new("west").start(&scratch);
    mesh::peer(&east, &west);
    let mut services = [Services::start(&east, "west"), Services::start(&west, "east")];
    let traffic = services.each_ref().map(Services::start_traffic);
    let before = east.get(ROOTS);

    let denied = vault.provider(&json!({"Token": vault.create_token("1h", "0")}));
    let reply = east.agent().request("PUT", CONFIGURATION, &denied.to_string()).unwrap();
    assert!(reply.body.contains("create that PKI mount"), "{reply:?}");
    assert_eq!(east.get(ROOTS), before);

    let token = &vault.root_token;
    let providers = [
        vault.provider(&json!({"Token": token})),
        vault.provider(&json!({"Token": "(kept)", "RootPKIPath": "b", "PrivateKeyType": "rsa"})),
        json!({"Provider": "consul", "Config": {}}),
        vault.provider(&json!({"Token": token})),
    ];
    for provider in providers {
        let previous = active_root(&east);
        east.request("PUT", CONFIGURATION, &provider);
        services[0].renew(&east);
        assert_ne!(active_root(&east)["ID"], previous["ID"]);
        let stored = east.get(CONFIGURATION);
        assert_eq!(stored["Provider"], provider["Provider"]);
        east.request("PUT", CONFIGURATION, &stored);
        assert_eq!(east.get(CONFIGURATION), stored, "the same configuration changes nothing");
        traffic.iter().for_each(|traffic| traffic.wait_for_calls(5));
        wait_until_synced(&west, "east");
    }
    traffic.into_iter().for_each(mesh::Traffic::assert_no_failures);
    assert_eq!(east.get(ROOTS)["TrustDomain"], before["TrustDomain"]);

    // A new leader keeps the intermediate, and a new stream verifies the servers' certificate.
    let root = active_root(&east);
    mesh::wait("the leader changes", || cli(&east, &["operator", "raft", "transfer-leader"]));
    restart(&mut west);
    wait_until_synced(&west, "east");
    mesh::wait("the new leader signs", || sign(&east));
    assert_eq!(active_root(&east), root);
    assert_hidden(&east, token);
}

#[test]
#[ignore = "release: ecosystem"]
fn sealed_vault_blocks_only_signing_even_after_a_restart() {
    let scratch = Scratch::new("vault-sealed").unwrap();
    let vault = Vault::start(&scratch);
    vault.create_mounts();
    let token = vault.create_token("1h", "0");
    let mut east = ClusterSpec::new("east").with_hcl(&vault.hcl(&token)).start(&scratch);
    let west = ClusterSpec::new("west").start(&scratch);
    let root = active_root(&east);
    for chain in [text(&root["RootCert"]), sign(&east).unwrap()] {
        assert_eq!(chain.matches("BEGIN CERTIFICATE").count(), 2, "{chain}");
    }
    mesh::peer(&east, &west);
    let services = [Services::start(&east, "west"), Services::start(&west, "east")];
    let traffic = services.each_ref().map(Services::start_traffic);

    vault.seal();
    wait_for_finding(&east, "is sealed; unseal it");
    traffic.into_iter().for_each(mesh::Traffic::assert_no_failures);
    restart(&mut east);
    assert_eq!(east.request("PUT", "/v1/kv/key", &json!(1)), true);
    wait_until_synced(&west, "east");
    services.iter().for_each(Services::wait_for_calls);
    services[0].check_intentions(&east, "west", &services[1]);
    let error = sign(&east).unwrap_err();
    assert!(error.contains("is sealed; unseal it"), "{error}");
    wait_for_finding(&east, "is sealed; unseal it");

    // A new sidecar runs, and needs only the certificate.
    let late = east.register(ServiceSpec::client("late"));
    let _sidecar = east.start_sidecar(&late, Proxy::BuiltIn);
    let report = mesh::wait("the sidecar waits for its certificate", || {
        let report = east.agent().cli_exits(&["troubleshoot", "proxies"], 1)?;
        if report.contains("waits for its certificate") { Ok(report) } else { Err(report) }
    });
    assert!(report.contains("is sealed; unseal it") && !report.contains("Start it"), "{report}");

    vault.unseal();
    sign(&east).unwrap();
    mesh::wait("the finding disappears", || {
        let report = cli(&east, &["doctor"])?;
        if report.contains("is sealed") { Err(report) } else { Ok(()) }
    });
    assert_eq!(active_root(&east), root);

    // An intermediate that is past half of its life is replaced, under the same root.
    let aged = vault.create_issuer("leaves", "root", "100h", "200h");
    east.wait_for(ROOTS, |roots| roots["Roots"][0]["SigningKeyID"] != root["SigningKeyID"]);
    let renewed = active_root(&east);
    assert_eq!(renewed["ID"], root["ID"]);
    let chain = sign(&east).unwrap();
    assert!(chain.contains(&text(&renewed["IntermediateCerts"][0])) && !chain.contains(&aged));
    services.iter().for_each(Services::wait_for_calls);
    assert_hidden(&east, &token);
}

#[test]
#[ignore = "release: ecosystem"]
fn token_is_renewed_until_it_expires_and_is_replaced_without_a_restart() {
    let scratch = Scratch::new("vault-token").unwrap();
    let vault = Vault::start(&scratch);
    vault.create_mounts();
    let east = ClusterSpec::new("east").start(&scratch);
    let token = vault.create_token("30s", "40s");
    east.request("PUT", CONFIGURATION, &vault.provider(&json!({"Token": token})));
    let root = active_root(&east);
    mesh::wait("the token is renewed", || {
        let found = vault.try_write("auth/token/lookup", &json!({"token": token}))?;
        found["data"]["last_renewal_time"].as_u64().ok_or_else(|| "not renewed".to_owned())
    });
    wait_for_finding(&east, "rejects the token");
    let error = sign(&east).unwrap_err();
    assert!(error.contains("set a new Token") && !error.contains(&token), "{error}");

    let provider = vault.provider(&json!({"Token": vault.create_token("1h", "0")}));
    let file = scratch.write("ca.json", &provider.to_string()).unwrap();
    let args = ["connect", "ca", "set-config", "-config-file", file.to_str().unwrap()];
    assert_eq!(cli(&east, &args).unwrap(), "Configuration updated!");
    sign(&east).unwrap();
    assert_eq!(active_root(&east), root);
    assert_hidden(&east, &token);

    // The built-in CA needs Vault only to cross-sign its root.
    vault.seal();
    let mut built_in = json!({"Provider": "consul", "Config": {}});
    let reply = east.agent().request("PUT", CONFIGURATION, &built_in.to_string()).unwrap();
    assert!(reply.body.contains("ForceWithoutCrossSigning"), "{reply:?}");
    built_in["ForceWithoutCrossSigning"] = json!(true);
    east.request("PUT", CONFIGURATION, &built_in);
    sign(&east).unwrap();
}

#[test]
#[ignore = "release: ecosystem"]
fn new_default_issuer_of_the_root_mount_is_reported_and_blocks_no_update() {
    let scratch = Scratch::new("vault-issuer").unwrap();
    let vault = Vault::start(&scratch);
    vault.create_mounts();
    let token = vault.create_token("1h", "0");
    let east = ClusterSpec::new("east").with_hcl(&vault.hcl(&token)).start(&scratch);
    let root = active_root(&east);
    vault.create_issuer("root", "corporate", "4000h", "1h");
    let wait_until_reported = |expected: bool| {
        mesh::wait("the finding follows the mount", || {
            let report = cli(&east, &["doctor"])?;
            if report.contains("default issuer") == expected { Ok(()) } else { Err(report) }
        });
    };
    wait_until_reported(true);

    let settings = json!({"Token": vault.create_token("1h", "0"), "LeafCertTTL": "24h"});
    let mut provider = vault.provider(&settings);
    east.request("PUT", CONFIGURATION, &provider);
    assert_eq!(east.get(CONFIGURATION)["Config"]["LeafCertTTL"], "24h");
    assert_eq!(active_root(&east)["ID"], root["ID"]);
    sign(&east).unwrap();
    let reply = east.agent().request("PUT", CONFIGURATION, &provider.to_string()).unwrap();
    assert!(reply.body.contains("ForceWithoutCrossSigning"), "{reply:?}");

    provider["ForceWithoutCrossSigning"] = json!(true);
    east.request("PUT", CONFIGURATION, &provider);
    assert_ne!(active_root(&east)["ID"], root["ID"]);
    sign(&east).unwrap();
    wait_until_reported(false);
}

#[test]
#[ignore = "release: ecosystem"]
fn certificate_of_a_host_has_its_id() {
    let scratch = Scratch::new("vault-host").unwrap();
    let vault = Vault::start(&scratch);
    let east = ClusterSpec::new("east").with_acls().with_hcl(&vault.hcl(&vault.root_token));
    let east = east.start(&scratch);
    let tokens = east.request("PUT", "/v1/cluster/host/web-1", &json!({"Services": ["web"]}));
    let token = text(&tokens[2]["SecretID"]);
    let port = east.agent().spec.http_port;
    let leaf = mesh::wait("Vault signs", || {
        let path = "/v1/agent/connect/ca/leaf/web";
        let reply = product_tests::http::request_with_token(Some(&token), port, "GET", path, "")?;
        if reply.status == 200 { Ok(reply.json()) } else { Err(reply.body) }
    });
    assert!(pki::pem_host(&text(&leaf["CertPEM"])).is_some(), "{leaf}");
}

#[test]
#[ignore = "release: ecosystem"]
fn role_with_an_organization_is_refused_only_where_hosts_have_joined() {
    let scratch = Scratch::new("vault-role").unwrap();
    let vault = Vault::start(&scratch);
    vault.create_mounts();
    let policy = format!(r#"{POLICY} path "leaves/roles/*" {{ capabilities = ["read"] }}"#);
    vault.write("sys/policies/acl/ca", &json!({"policy": policy}));
    let write_role = |organization: &[&str]| {
        let role = json!({
            "allow_any_name": true, "allowed_uri_sans": "spiffe://*", "key_type": "any",
            "require_cn": false, "organization": organization,
        });
        vault.write("leaves/roles/leaf-cert", &role);
    };
    write_role(&["Example"]);
    let east = ClusterSpec::new("east").with_acls().start(&scratch);
    let settings = json!({"Token": vault.create_token("1h", "0"), "TLSSkipVerify": false});
    let mut provider = vault.provider(&settings);
    east.request("PUT", CONFIGURATION, &provider);
    provider["Config"]["Token"] = json!("(kept)");
    assert_eq!(east.get(CONFIGURATION)["Config"], provider["Config"]);

    east.request("PUT", "/v1/cluster/host/web-1", &json!({"Services": ["web"]}));
    let reply = east.agent().request("PUT", CONFIGURATION, &provider.to_string()).unwrap();
    assert!(reply.body.contains("such as organization"), "{reply:?}");
    wait_for_finding(&east, "joined hosts get no certificate");
    write_role(&[]);
    east.request("PUT", CONFIGURATION, &provider);
}
