//! Tests of the bootstrap. The process tests compare it with Consul's and give it to Envoy.

use proptest::prelude::*;

use super::*;

fn bootstrap(config: Value) -> Bootstrap {
    Bootstrap {
        envoy: Release::default(),
        proxy_id: "web-sidecar-proxy".to_owned(),
        cluster: "web".to_owned(),
        service: "web".to_owned(),
        node_name: String::new(),
        tenancy: Tenancy::default(),
        datacenter: "dc1".to_owned(),
        token: Secret::new("a \"quoted\" token".to_owned()),
        credential: None,
        drain_seconds: None,
        agent_address: AgentAddress::Unix("tmp/grpc.sock".to_owned()),
        agent_tls: AgentTls::None,
        admin_address: "127.0.0.1:19000".parse().unwrap(),
        admin_log_path: "/dev/null".to_owned(),
        access_logs: AccessLogs::default(),
        ready_address: None,
        prometheus: Prometheus { scrape_path: "/m".to_owned(), backend_port: None, tls: None },
        omit_deprecated_tags: false,
        config: ProxyConfig(serde_json::from_value(config).unwrap()),
    }
}

fn render(bootstrap: &Bootstrap) -> Result<Value, String> {
    let variables = [("HOST_IP", "10.0.0.1"), ("SINK", "unix:///run/sink"), ("TOKEN", "hidden")];
    let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
    bootstrap.render(&variables.into()).map_err(|error| error.to_string())
}

#[test]
fn backoff_is_omitted_for_an_envoy_that_lacks_the_field() {
    for (minor, has_backoff) in [(25, false), (26, true)] {
        let rendered = render(&Bootstrap { envoy: Release(1, minor), ..bootstrap(json!({})) });
        assert_eq!(rendered.unwrap().to_string().contains("retry_policy"), has_backoff);
    }
}

fn names(list: &Value) -> Vec<&str> {
    list.as_array().unwrap().iter().map(|item| item["name"].as_str().unwrap()).collect()
}

#[test]
fn token_reaches_the_metadata_but_not_debug_output() {
    let bootstrap = bootstrap(json!({}));
    let service = &render(&bootstrap).unwrap()["dynamic_resources"]["ads_config"]["grpc_services"];
    assert_eq!(service["initial_metadata"][0]["value"], "a \"quoted\" token");
    assert!(!format!("{bootstrap:?}").contains("quoted"));
}

#[test]
fn listeners_share_their_cluster_and_secrets() {
    let mut bootstrap = bootstrap(json!({
        "Envoy_Prometheus_Bind_Addr": ":9102",
        "envoy_stats_bind_addr": "[::1]:9103",
        "envoy_extra_static_clusters_json": r#"{"name": "a"}, {"name": "b"}"#,
    }));
    bootstrap.ready_address = Some("127.0.0.1:9104".parse().unwrap());
    bootstrap.prometheus.backend_port = Some(20100);
    let cert_file = "c.pem".to_owned();
    let key_file = "k.pem".to_owned();
    let ca = PrometheusCa::File("ca.pem".to_owned());
    bootstrap.prometheus.tls = Some(PrometheusTls { cert_file, key_file, ca });
    let resources = &render(&bootstrap).unwrap()["static_resources"];
    let clusters = ["local_agent", "a", "b", "prometheus_backend", "self_admin"];
    assert_eq!(names(&resources["clusters"]), clusters);
    assert_eq!(names(&resources["listeners"]).len(), 3);
    assert_eq!(resources["listeners"][0]["address"]["socket_address"]["address"], "0.0.0.0");
    assert_eq!(names(&resources["secrets"]), ["prometheus_cert", "prometheus_validation_context"]);
}

#[test]
fn sink_urls_expand_variables() {
    let config =
        json!({"envoy_statsd_url": "udp://${HOST_IP}:8125", "envoy_dogstatsd_url": "$SINK"});
    let sinks = &render(&bootstrap(config)).unwrap()["stats_sinks"];
    assert_eq!(sinks[0]["typedConfig"]["address"]["socket_address"]["address"], "10.0.0.1");
    assert_eq!(sinks[1]["typedConfig"]["address"]["pipe"]["path"], "/run/sink");
}

#[test]
fn custom_tags_replace_source_tags() {
    let config = json!({"envoy_stats_tags": ["Canary", "local_cluster=a=b"]});
    let rendered = render(&bootstrap(config)).unwrap();
    let tags = rendered["stats_config"]["stats_tags"].as_array().unwrap();
    let values = |name: &str| -> Vec<&Value> {
        tags.iter().filter(|tag| tag["tag_name"] == name).map(|tag| &tag["fixed_value"]).collect()
    };
    assert_eq!(values("canary"), ["1"]);
    assert_eq!(values("local_cluster"), ["a=b"]);
    assert_eq!(values("consul.source.datacenter"), ["dc1"]);
}

#[test]
fn errors_name_the_key_and_omit_the_value() {
    for (key, value, problem) in [
        ("envoy_statsd_url", json!("$TOKEN"), "must be udp://"),
        ("envoy_statsd_url", json!("udp://${TOKEN}:1"), "must be udp://"),
        ("envoy_dogstatsd_url", json!("$UNSET"), "UNSET, which is not set"),
        ("envoy_prometheus_bind_addr", json!("hidden:9102"), "must be IP:PORT"),
        ("envoy_tracing_json", json!("{\"hidden\""), "is not valid JSON"),
        ("envoy_tracing_json", json!("{}, {}"), "a single JSON object"),
        ("envoy_extra_static_listeners_json", json!("[{}]"), "must hold JSON objects"),
        ("envoy_stats_tags", json!([{}]), "must be a string"),
        ("envoy_bootstrap_json_tpl", json!("{}"), "is not supported"),
    ] {
        let error = render(&bootstrap(json!({key: value}))).unwrap_err();
        assert!(error.starts_with(key) && error.contains(problem), "{error}");
        assert!(!error.contains("hidden"), "{error}");
    }
}

#[test]
fn warns_about_the_telemetry_collector() {
    let config = json!({"envoy_telemetry_collector_bind_socket_dir": "/run"});
    assert_eq!(bootstrap(config).config.warnings().len(), 1);
    assert_eq!(bootstrap(json!({"protocol": "http"})).config.warnings().len(), 0);
}

proptest! {
    #[test]
    fn no_value_changes_the_connection_to_the_agent(
        key in prop::sample::select(vec![
            "envoy_statsd_url", "envoy_stats_tags", "envoy_stats_bind_addr", "envoy_tracing_json",
            "envoy_stats_flush_interval", "envoy_extra_static_clusters_json",
        ]),
        value in r#"(udp://|unix://|\$|\{"a":)?[\[\]{}",:$/1aé\\]{0,12}"#,
    ) {
        let plain = render(&bootstrap(json!({}))).unwrap();
        if let Ok(rendered) = render(&bootstrap(json!({key: value}))) {
            for pointer in ["/dynamic_resources", "/node", "/static_resources/clusters/0"] {
                prop_assert_eq!(rendered.pointer(pointer), plain.pointer(pointer));
            }
        }
    }
}
