//! Tests the metric names that dashboards depend on: Consul's, those of earlier releases, and
//! Datadog's.

use product_tests::poll::WAIT_TIMEOUT;
use tokio::{net::UnixDatagram, time::timeout};

use crate::cluster::Cluster;

const PROMETHEUS_PATH: &str = "/v1/agent/metrics?format=prometheus";

/// Returns the values of all series of a metric.
fn metric_values(page: &str, name: &str) -> Vec<f64> {
    let has_name = |line: &&str| line.split(['{', ' ']).next() == Some(name);
    page.lines()
        .filter(has_name)
        .map(|line| line.rsplit(' ').next().unwrap().parse().unwrap())
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn exposes_metrics_used_by_common_dashboards() {
    let cluster = Cluster::with_config("telemetry { prometheus_retention_time = \"60s\" }").await;
    cluster.put("/v1/kv/a", "1").await;
    for path in ["health/service/consul", "health/service/none", "catalog/service/consul"] {
        assert_eq!(cluster.get(&format!("/v1/{path}")).await.status, 200);
    }
    let page = cluster.get(PROMETHEUS_PATH).await.body;
    for line in [
        "consul_fsm_kvs_count{op=\"set\"} 1",
        "consul_health_service_query 2",
        "consul_health_service_not_found 1",
        "consul_catalog_service_query 1",
        "# TYPE process_cpu_seconds_total counter",
    ] {
        assert!(page.lines().any(|found| found == line), "{line} is not in\n{page}");
    }
    let positive = "consul_raft_leader_dispatchLog_count consul_raft_fsm_apply_count \
        consul_fsm_register_count process_cpu_seconds_total process_open_fds process_max_fds \
        process_resident_memory_bytes process_virtual_memory_bytes process_start_time_seconds";
    for name in positive.split(' ') {
        assert!(matches!(*metric_values(&page, name), [value] if value > 0.0), "{name}:\n{page}");
    }
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn gauge_names_are_stable_with_and_without_hostname() {
    for disable in [false, true] {
        let settings = format!(
            "telemetry {{ prometheus_retention_time = \"60s\" disable_hostname = {disable} }}"
        );
        let cluster = Cluster::with_config(&settings).await;
        cluster.put("/v1/kv/a", "1").await;
        let page = cluster.get(PROMETHEUS_PATH).await.body;
        let json = cluster.get("/v1/agent/metrics").await.body;
        for (name, expected) in [
            ("consul.state.nodes", 1.0),
            ("consul.state.service_instances", 1.0),
            ("consul.state.checks", 1.0),
            ("consul.state.kv_entries", 1.0),
            ("consul.state.config_entries", 0.0),
            ("consul.state.peerings", 0.0),
            ("consul.server.isLeader", 1.0),
        ] {
            assert_eq!(
                metric_values(&page, &name.replace('.', "_")),
                [expected],
                "{name}:\n{page}"
            );
            assert!(json.contains(&format!("\"{name}\"")), "{name}: {json}");
        }
        for name in ["consul_raft_applied_index", "consul_raft_last_index"] {
            assert_eq!(metric_values(&page, name).len(), 1, "{name}:\n{page}");
        }
        let count = |suffix: &str| json.matches(&format!(".{suffix}\"")).count();
        let expected = if disable { [2, 2, 1] } else { [1, 1, 2] };
        assert_eq!(
            ["runtime.alloc_bytes", "runtime.num_goroutines", "state.nodes"].map(count),
            expected
        );

        for kind in ["service-defaults", "service-resolver"] {
            cluster.put("/v1/config", &format!(r#"{{"Kind": "{kind}", "Name": "web"}}"#)).await;
        }
        let page = cluster.get(PROMETHEUS_PATH).await.body;
        assert_eq!(metric_values(&page, "consul_state_config_entries").iter().sum::<f64>(), 2.0);
        cluster.agent.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn dogstatsd_unix_socket_gets_gauges_without_hostname() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("dsd.socket");
    let daemon = UnixDatagram::bind(&path).unwrap();
    let settings = format!("telemetry {{ dogstatsd_addr = \"unix://{}\" }}", path.display());
    let cluster = Cluster::with_config(&settings).await;
    let mut packet = vec![0; 2_000];
    let line = loop {
        let length = timeout(WAIT_TIMEOUT, daemon.recv(&mut packet)).await.unwrap().unwrap();
        let text = String::from_utf8_lossy(&packet[..length]);
        if let Some(line) = text.lines().find(|line| line.contains("runtime.alloc_bytes")) {
            break line.to_owned();
        }
    };
    assert!(line.starts_with("consul.runtime.alloc_bytes:"), "{line}");
    cluster.agent.shutdown().await;
}
