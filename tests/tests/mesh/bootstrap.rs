//! `consul connect envoy` up to the start of Envoy, and `consul connect expose`. Before a
//! release, Consul's command runs against the same agent and must have the same result.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Output;

use product_tests::agent;
use product_tests::mesh::{ClusterSpec, MeshCluster, ServiceSpec, envoy};
use product_tests::random::Random;
use product_tests::scratch::Scratch;
use serde_json::{Value, json};

const CA: &str = "dc1-tls/consul-agent-ca.pem";

/// Runs `consul connect ARGS` with only the agent's HTTP address and `variables` set.
fn connect(cluster: &MeshCluster, binary: &Path, args: &str, variables: &[(&str, &str)]) -> Output {
    let mut command = agent::consul_command(binary);
    command.arg("connect").args(args.split_whitespace()).current_dir(cluster.scratch.dir());
    command.env("CONSUL_HTTP_ADDR", format!("127.0.0.1:{}", cluster.agent().spec.http_port));
    command.envs(variables.iter().copied()).output().unwrap()
}

fn stdout(output: &Output) -> String {
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// The alternatives of each independent group of flags.
fn flag_groups() -> Vec<Vec<String>> {
    let certificate = "-prometheus-cert-file dc1-tls/dc1-client-consul-0.pem \
                       -prometheus-key-file dc1-tls/dc1-client-consul-0-key.pem";
    let groups: [&[&str]; 7] = [
        &[
            "-sidecar-for plain",
            "-sidecar-for metrics",
            "-proxy-id custom-sidecar-proxy",
            "-proxy-id metrics-sidecar-proxy -node-name dc1-s1",
            "-sidecar-for metrics -no-central-config",
            "-mesh-gateway -register -address 127.0.0.1:8443 -wan-address 127.0.0.1:8444",
            "-gateway mesh -register -address 10.9.9.9:1 -bind-address all=0.0.0.0:8443",
            "-gateway mesh",
            "-gateway terminating -register -service out -proxy-id out-1 \
             -wan-address gateway.example:443 -deregister-after-critical 1h",
            "-proxy-id out-1",
            "-gateway ingress -register -address 127.0.0.1:8888",
        ],
        &[
            &format!("-grpc-ca-file {CA}"),
            "-grpc-addr localhost:8502",
            "-grpc-addr http://[::1]:8502",
            &format!("-grpc-addr https://127.0.0.1:8503 -ca-file {CA}"),
            "-grpc-addr unix://alloc/tmp/grpc.sock",
            &format!("-grpc-addr unix:///run/grpc.sock -grpc-ca-file {CA}"),
        ],
        &["", "-admin-bind 127.0.0.2:19001", "-admin-access-log-path admin.log"],
        &["", "-omit-deprecated-tags"],
        &["", "-token 0b1c2d3e-0000-4000-8000-000000000001", "-token-file token"],
        &["", "-prometheus-scrape-path /m", "-prometheus-backend-port 20100"],
        &[
            "",
            "-envoy-ready-bind-address 127.0.0.1 -envoy-ready-bind-port 21000",
            &format!("{certificate} -prometheus-ca-file {CA}"),
            &format!("{certificate} -prometheus-ca-path dc1-tls"),
        ],
    ];
    groups.map(|group| group.iter().map(|flags| (*flags).to_owned()).collect()).into()
}

fn register_services(cluster: &MeshCluster) {
    let sink = json!({"name": "extra", "typed_config": {
        "@type": "type.googleapis.com/envoy.config.metrics.v3.StatsdSink",
        "tcp_cluster_name": "a",
    }});
    let listener = json!({
        "name": "extra", "filter_chains": [{}],
        "address": {"socket_address": {"address": "127.0.0.1", "port_value": 9999}},
    });
    let tracing = json!({"http": {"name": "zipkin", "typed_config": {
        "@type": "type.googleapis.com/envoy.config.trace.v3.ZipkinConfig",
        "collector_cluster": "a", "collector_endpoint": "/", "collector_endpoint_version": "HTTP_JSON",
    }}});
    let metrics = json!({
        "envoy_prometheus_bind_addr": "0.0.0.0:9102",
        "envoy_statsd_url": "udp://${HOST_IP}:8125",
        "envoy_dogstatsd_url": "$SINK",
        "envoy_stats_tags": ["Canary", "local_cluster=other"],
        "envoy_stats_flush_interval": "10s",
    });
    let custom = json!({
        "envoy_stats_bind_addr": "127.0.0.1:9103",
        "envoy_stats_config_json": r#"{"use_all_default_tags": false}"#,
        "envoy_extra_static_clusters_json": r#"{"name": "a"}, {"name": "b"}"#,
        "envoy_extra_static_listeners_json": listener.to_string(),
        "envoy_extra_stats_sinks_json": sink.to_string(),
        "envoy_tracing_json": tracing.to_string(),
    });
    for (name, config) in [("plain", json!({})), ("metrics", metrics), ("custom", custom)] {
        cluster.register(ServiceSpec::client(name).proxy("Config", config));
    }
    cluster.wait_for("/v1/catalog/service/metrics-sidecar-proxy", |rows| rows[0].is_object());
}

/// Covers mesh/E-19.
#[test]
fn generated_bootstraps_are_valid() {
    check_generated_bootstraps(None);
}

#[test]
#[ignore = "release: consul"]
fn generated_bootstraps_are_valid_and_equal_consuls() {
    check_generated_bootstraps(Some(&product_tests::binary::oracle()));
}

fn check_generated_bootstraps(oracle: Option<&Path>) {
    let scratch = Scratch::new("bootstrap").unwrap();
    let cluster = ClusterSpec::new("dc1").with_grpc_tls().start(&scratch);
    let ours = cluster.agent().spec.binary.clone();
    register_services(&cluster);
    scratch.write("token", "from-a-file\n").unwrap();
    let variables = [("HOST_IP", "127.0.0.1"), ("SINK", "unix:///run/dogstatsd.sock")];
    let access_logs = [
        json!({}),
        json!({"Enabled": true}),
        json!({"Enabled": true, "Type": "stderr", "TextFormat": "%START_TIME%"}),
        json!({"Enabled": true, "Type": "file", "Path": "a.log", "JSONFormat": r#"{"a": "b"}"#}),
    ];
    let (groups, mut random) = (flag_groups(), Random::seeded(26));
    let (cases, mut compared) = (groups[0].len() * if oracle.is_some() { 3 } else { 1 }, 0);
    for case in 0..cases {
        // The first group is taken in order, because a gateway is registered before it is found.
        let mut line = format!("envoy -bootstrap {}", groups[0][case % groups[0].len()]);
        for group in &groups[1..] {
            line = format!("{line} {}", group[random.below(group.len() as u64) as usize]);
        }
        let logs = &access_logs[case % access_logs.len()];
        cluster
            .write_config(&json!({"Kind": "proxy-defaults", "Name": "global", "AccessLogs": logs}));
        let text = stdout(&connect(&cluster, &ours, &line, &variables));
        let mut bootstrap: Value = serde_json::from_str(&text).unwrap();
        let file = scratch.write("bootstrap.json", &text).unwrap();
        envoy::validate(&file).unwrap_or_else(|error| panic!("{line}: {error}"));
        // With TLS and two listeners, Consul prints its secrets twice, which Envoy rejects.
        let resources = &bootstrap["static_resources"];
        let has_duplicates =
            resources["secrets"].is_array() && resources["listeners"][1].is_object();
        let Some(oracle) = oracle.filter(|_| !has_duplicates) else { continue };
        let registrations = cluster.get("/v1/agent/services");
        let expected = stdout(&connect(&cluster, oracle, &line, &variables));
        let service = &mut bootstrap["dynamic_resources"]["ads_config"]["grpc_services"];
        service["envoy_grpc"].as_object_mut().unwrap().remove("retry_policy").unwrap();
        service["initial_metadata"].as_array_mut().unwrap().truncate(1);
        assert_eq!(bootstrap, serde_json::from_str::<Value>(&expected).unwrap(), "{line}");
        assert_eq!(registrations, cluster.get("/v1/agent/services"), "{line}");
        compared += 1;
    }
    assert!(oracle.is_none() || compared > cases / 2, "{compared} of {cases}");
}

#[test]
fn explains_what_is_missing_and_never_refuses_a_new_envoy() {
    let scratch = Scratch::new("envoy-command").unwrap();
    let mut cluster = ClusterSpec::new("dc1").start(&scratch);
    let binary = cluster.agent().spec.binary.clone();
    cluster.register(ServiceSpec::client("web"));
    let template = json!({"envoy_bootstrap_json_tpl": "{}"});
    cluster.register(ServiceSpec::client("templated").proxy("Config", template));
    let script = "#!/bin/sh\n[ \"$1\" = --version ] && echo \"envoy version: 0/$VERSION/Clean\" && exit\n\
                  echo \"$@\"; cat \"$2\"; exit 7\n";
    let fake = scratch.write("fake-envoy", script).unwrap();
    std::fs::set_permissions(fake, PermissionsExt::from_mode(0o755)).unwrap();

    let line = "envoy -envoy-binary ./fake-envoy -- --drain-time-s 5";
    let variables =
        [("VERSION", "2.99.0"), ("CONNECT_SIDECAR_FOR", "web"), ("CONSUL_HTTP_TOKEN", "hush")];
    let output = connect(&cluster, &binary, line, &variables);
    let text = String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(7), "{output:?}");
    let (arguments, bootstrap) = text.split_once('\n').unwrap();
    assert_eq!(arguments, "--config-path /dev/fd/0 --drain-time-s 5");
    let port = cluster.agent().spec.grpc_port.unwrap().to_string();
    assert!(bootstrap.contains("\"hush\"") && bootstrap.contains(&port), "{bootstrap}");

    scratch.write("empty", "\n").unwrap();
    for command in ["envoy -bootstrap", "proxy"] {
        let line = format!("{command} -sidecar-for hidden -token-file empty");
        let errors = String::from_utf8(connect(&cluster, &binary, &line, &[]).stderr).unwrap();
        assert!(errors.contains("the token file \"empty\" is empty"), "{errors}");
    }

    let assert_error = |cluster: &MeshCluster, flags: &str, expected: &str| {
        let variables = [("VERSION", "1.20.7"), ("PATH", "/nowhere")];
        let output = connect(cluster, &binary, &format!("envoy {flags}"), &variables);
        let error = String::from_utf8_lossy(&output.stderr);
        assert_eq!((output.status.code(), error.lines().count()), (Some(1), 1), "{flags}: {error}");
        assert!(error.contains(expected), "{flags}: {error}");
    };
    for (flags, expected) in [
        ("", "One of -proxy-id, -sidecar-for, or -gateway"),
        ("-gateway mesh -register", "install Envoy or set -envoy-binary"),
        ("-sidecar-for web -envoy-binary ./fake-envoy", "Envoy 1.20 is too old"),
        ("-bootstrap -sidecar-for db", "No sidecar proxy registered for db"),
        ("-bootstrap -proxy-id web", "not a Connect proxy or gateway"),
        ("-bootstrap -gateway mesh", "add -register"),
        ("-bootstrap -sidecar-for templated", "envoy_bootstrap_json_tpl is not supported"),
        ("-bootstrap -sidecar-for web -grpc-addr https://127.0.0.1:1", "set -grpc-ca-file"),
        ("-bootstrap -sidecar-for web -prometheus-cert-file a", "-prometheus-key-file"),
        ("-bootstrap -sidecar-for web -admin-bind 19000", "Invalid -admin-bind"),
    ] {
        assert_error(&cluster, flags, expected);
    }
    let client = cluster.datacenter.add_client("no-grpc", "ports { grpc_tls = -1 }");
    cluster.node = client.spec.node.clone();
    assert_error(&cluster, "-bootstrap -gateway mesh -register", "set ports.grpc = 8502");
}

#[test]
fn expose_adds_listeners_and_keeps_http_permissions() {
    let scratch = Scratch::new("expose").unwrap();
    let cluster = ClusterSpec::new("dc1").start(&scratch);
    let binary = cluster.agent().spec.binary.clone();
    let expose = |flags: &str| {
        connect(&cluster, &binary, &format!("expose -ingress-gateway edge {flags}"), &[])
    };
    for service in ["api", "admin"] {
        cluster.set_protocol(service, "http");
    }
    let permissions = json!([{"Action": "allow", "HTTP": {"PathPrefix": "/public"}}]);
    cluster.set_intentions("admin", &json!([{"Name": "edge", "Permissions": permissions}]));

    let expected = "Successfully updated config entry for ingress service \"edge\"\n\
                    Successfully set up intention for \"edge\" -> \"db\"\n";
    assert_eq!(stdout(&expose("-service db -port 5432")), expected);
    stdout(&expose("-service api -port 80 -protocol http -host old.example"));
    let updated = stdout(&expose("-service api -port 80 -protocol http -host api.example"));
    assert!(updated.starts_with("Updating service") && updated.contains("already exists"));
    assert!(stdout(&expose("-service admin -port 80 -protocol http")).contains("already exists"));
    let conflict = expose("-service db -port 80");
    assert!(String::from_utf8_lossy(&conflict.stderr).contains("conflicting protocol \"http\""));

    let listeners = &cluster.get("/v1/config/ingress-gateway/edge")["Listeners"];
    assert_eq!(listeners[0]["Port"], 5432);
    assert_eq!(listeners[1]["Services"][0]["Hosts"], json!(["api.example"]));
    assert_eq!(listeners[1]["Services"][1]["Name"], "admin");
    let source = |name: &str| {
        cluster.get(&format!("/v1/config/service-intentions/{name}"))["Sources"][0].clone()
    };
    assert_eq!(source("db")["Action"], "allow");
    assert_eq!(source("admin")["Permissions"], permissions);
}
