//! The status and the shared endpoints of proxies that are only registered in the catalog.

use product_tests::mesh::{self, ClusterSpec, MeshCluster, Proxy, RunningProxy, Token};
use product_tests::ports;
use product_tests::scratch::Scratch;
use serde_json::{Value, json};

const NODE: &str = "Virtual";

/// Registers a sidecar on a node without an agent, and returns its port.
fn register(cluster: &MeshCluster, node: &str, id: &str, proxy: &Value) -> u16 {
    let port = ports::free_port();
    let service = json!({"Kind": "connect-proxy", "Service": id, "Address": "127.0.0.1", "Port": port, "Proxy": proxy});
    let body = json!({"Node": node, "Address": "127.0.0.1", "Service": service});
    cluster.request("PUT", "/v1/catalog/register", &body);
    port
}

/// Adds an instance of `db`, and returns the text by which Envoy lists it.
fn add_db(cluster: &MeshCluster, node: &str) -> String {
    let port = register(cluster, node, "db-proxy", &json!({"DestinationServiceName": "db"}));
    format!("::127.0.0.1:{port}::")
}

/// Starts a replica of `web` with a token of its own, and waits until every server reports it.
fn start_web(cluster: &MeshCluster, id: &str) -> RunningProxy {
    let upstream = json!({"DestinationName": "db", "LocalBindPort": ports::free_port()});
    let proxy =
        json!({"DestinationServiceName": "web", "LocalServicePort": 1, "Upstreams": [upstream]});
    let port = register(cluster, NODE, id, &proxy);
    let grants = json!({"ServiceIdentities": [{"ServiceName": "web"}]});
    let created = cluster.request("PUT", "/v1/acl/token", &grants);
    let field = |name: &str| created[name].as_str().unwrap().to_owned();
    let token = Token { accessor: field("AccessorID"), secret: field("SecretID") };
    let flags = ["-proxy-id", id, "-node-name", NODE];
    let envoy = cluster.start_proxy(id, port, Proxy::Envoy, &flags, Some(token));
    wait_for_state(cluster, id, "current");
    envoy
}

#[track_caller]
fn wait_for_state(cluster: &MeshCluster, id: &str, state: &str) {
    for server in cluster.datacenter.servers() {
        mesh::wait_eq(
            &format!("{} reports {id}", server.spec.node),
            json!([state, cluster.node]),
            || {
                let list = server.request_json("GET", "/v1/connect/proxy-status", "")?;
                let entry = list.as_array().into_iter().flatten().find(|entry| entry["ID"] == id);
                let report = &entry.ok_or("it is not listed")?["LastReport"];
                Ok(json!([report["State"], report["Server"]]))
            },
        );
    }
}

/// Waits until Envoy has an endpoint, and returns all of its endpoints.
#[track_caller]
fn wait_for_endpoint(envoy: &mut RunningProxy, endpoint: &str) -> String {
    envoy.wait(&format!("it has {endpoint}"), |envoy| {
        let clusters = envoy.admin("/clusters")?;
        if clusters.contains(endpoint) { Ok(clusters) } else { Err(clusters) }
    })
}

#[test]
fn servers_report_each_stream_and_share_endpoints_only_under_equal_permissions() {
    let scratch = Scratch::new("agentless").unwrap();
    let mut cluster = ClusterSpec::new("dc").with_servers(2).with_acls().start(&scratch);
    let leader = cluster.datacenter.leader().spec.node.clone();
    cluster.node = if leader == "dc-s1" { "dc-s2" } else { "dc-s1" }.to_owned();
    add_db(&cluster, "initial");
    let mut first = start_web(&cluster, "first");
    let mut second = start_web(&cluster, "second");

    // The token that opened the shared feed loses a permission, and is then deleted.
    let policy = json!({"Name": "hide", "Rules": r#"node "hidden" { policy = "deny" }"#});
    cluster.request("PUT", "/v1/acl/policy", &policy);
    let token = first.token.take().unwrap();
    let grants =
        json!({"ServiceIdentities": [{"ServiceName": "web"}], "Policies": [{"Name": "hide"}]});
    cluster.request("PUT", &format!("/v1/acl/token/{}", token.accessor), &grants);
    let hidden = add_db(&cluster, "hidden");
    let visible = add_db(&cluster, "visible");
    assert!(wait_for_endpoint(&mut second, &visible).contains(&hidden));
    assert!(!wait_for_endpoint(&mut first, &visible).contains(&hidden));
    cluster.delete_token(&token);
    wait_for_state(&cluster, "first", "denied");
    let late = add_db(&cluster, "late");
    wait_for_endpoint(&mut second, &late);
    assert!(!wait_for_endpoint(&mut first, &visible).contains(&late));
    assert_eq!(cluster.get(&format!("/v1/health/node/{NODE}")), json!([]));

    drop(second);
    wait_for_state(&cluster, "second", "disconnected");
    cluster.node = leader;
    start_web(&cluster, "second").assert_no_rejections();
}
