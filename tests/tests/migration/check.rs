//! Tests `consul migrate check`.

use std::process::Output;

use product_tests::agent::consul_command;
use product_tests::binary::{self, Build};
use product_tests::mesh::{self, ClusterSpec, MANAGEMENT_TOKEN, MeshCluster};
use product_tests::scratch::Scratch;
use serde_json::Value;

fn check(cluster: &MeshCluster, token: &str, flags: &[String]) -> Output {
    let mut command = consul_command(&binary::path(Build::Plain).unwrap());
    command.env("CONSUL_HTTP_ADDR", format!("127.0.0.1:{}", cluster.agent().spec.http_port));
    command.env("CONSUL_HTTP_TOKEN", token).args(["migrate", "check", "-format=json"]);
    command.args(flags).output().unwrap()
}

/// Returns the exit code, and the codes of the findings other than warnings.
fn verdict(output: &Output) -> String {
    let report: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
    let findings = report["Findings"].as_array().into_iter().flatten();
    let codes =
        findings.filter(|it| it["Status"] != "warning").filter_map(|it| it["Code"].as_str());
    let codes: String = codes.map(|code| code.replace("migration.", " ")).collect();
    format!("{}{codes}", output.status.code().unwrap())
}

#[test]
fn cannot_run_without_a_token_or_on_proconsul() {
    let scratch = Scratch::new("check-own").unwrap();
    let cluster = ClusterSpec::new("east").with_acls().start(&scratch);
    for (token, cause) in [("", "Permission denied"), (MANAGEMENT_TOKEN, "already run Proconsul")] {
        let output = check(&cluster, token, &[]);
        assert_eq!(verdict(&output), "2");
        assert!(String::from_utf8_lossy(&output.stderr).contains(cause), "{output:?}");
    }
}

#[test]
#[ignore = "release: consul"]
fn consul_cluster_is_ready_only_when_everything_was_read() {
    let scratch = Scratch::new("check").unwrap();
    let spec = ClusterSpec::new("east").with_binary(&binary::oracle()).with_servers(3).with_acls();
    let mut cluster = spec.start(&scratch);
    // Autopilot would remove the server that is killed below, possibly before a check sees it.
    let mut autopilot = cluster.get("/v1/operator/autopilot/configuration");
    autopilot["CleanupDeadServers"] = false.into();
    cluster.request("PUT", "/v1/operator/autopilot/configuration", &autopilot);
    std::fs::create_dir(scratch.path("consul.d")).unwrap();
    let hcl = cluster.agent().spec.render_config(&cluster.datacenter.data_dir("east-s1"));
    scratch.write("consul.d/consul.hcl", &hcl).unwrap();
    let ports = cluster.datacenter.servers().map(|server| server.spec.http_port);
    let mut flags: Vec<_> =
        ports.map(|port| format!("-server-http-addr=127.0.0.1:{port}")).collect();
    flags.push(format!("-config-dir={}", scratch.path("consul.d").display()));
    let expect = |cluster: &MeshCluster, token: &str, flags: &[String], expected: &str| {
        mesh::wait_eq("the verdict", expected, || Ok(verdict(&check(cluster, token, flags))));
    };

    expect(&cluster, MANAGEMENT_TOKEN, &flags, "0");
    expect(&cluster, MANAGEMENT_TOKEN, &[], "3 settings-unknown files-unknown");
    let minimal = cluster.create_token(&[], "acl = \"write\"\noperator = \"read\"").secret;
    expect(&cluster, &minimal, &flags, "3 version-unknown settings-unknown");
    scratch
        .write("consul.d/tls.hcl", "tls { defaults { tls_min_version = \"TLSv1_0\" } }")
        .unwrap();
    cluster.datacenter.kill("east-s3");
    expect(
        &cluster,
        MANAGEMENT_TOKEN,
        &flags,
        "1 unhealthy-server config-invalid settings-unknown",
    );
}
