//! Routing and failover by locality, with Envoy and the built-in proxy as callers.

use std::collections::BTreeSet;

use product_tests::mesh::{
    self, ClusterSpec, MeshCluster, Proxy, RunningProxy, Service, ServiceSpec,
};
use product_tests::scratch::Scratch;
use serde_json::{Value, json};

use crate::backend::TcpBackend;
use crate::call::tcp;

fn start_cluster(scratch: &Scratch, name: &str, region: &str) -> MeshCluster {
    let hcl = format!("locality {{ region = {region:?} zone = \"a\" }}");
    ClusterSpec::new(name).with_hcl(&hcl).start(scratch)
}

/// Starts an instance of `api` that responds with `id`.
fn start_api(
    cluster: &MeshCluster,
    id: &str,
    locality: Value,
) -> (Service, TcpBackend, RunningProxy) {
    let backend = TcpBackend::start(id);
    let service =
        cluster.register(ServiceSpec::new("api", backend.port).id(id).field("Locality", locality));
    let proxy = cluster.start_sidecar(&service, Proxy::BuiltIn);
    (service, backend, proxy)
}

#[test]
fn calls_leave_the_zone_the_region_and_the_cluster_in_that_order() {
    let scratch = Scratch::new("locality").unwrap();
    let home = start_cluster(&scratch, "home", "eu");
    let near = start_cluster(&scratch, "near", "eu");
    let far = start_cluster(&scratch, "far", "us");
    // A dialer reports its region when it opens the stream, and an acceptor in its token.
    mesh::peer(&home, &near);
    mesh::peer(&far, &home);
    home.wait_for("/v1/peering/near", |it| it["Remote"]["Locality"]["Region"] == "eu");
    home.wait_for("/v1/peering/far", |it| it["Remote"]["Locality"]["Region"] == "us");

    let instances = [
        (&home, "zone", Value::Null),
        (&home, "region", json!({"Region": "eu", "Zone": "b"})),
        (&home, "elsewhere", json!({"Region": "us", "Zone": "a"})),
        (&near, "near", Value::Null),
        (&far, "far", Value::Null),
    ]
    .map(|(cluster, id, locality)| (cluster, start_api(cluster, id, locality)));
    for peer in [&near, &far] {
        peer.export(&["api"], "home");
        peer.set_intentions("api", &json!([{"Name": "web", "Peer": "home", "Action": "allow"}]));
        home.wait_for_passing(&format!("{}/api-sidecar-proxy", peer.name), 1);
    }
    home.allow("api", &["web"]);
    home.wait_for_passing("api-sidecar-proxy", 3);
    home.write_config(&json!({
        "Kind": "service-resolver", "Name": "api", "PrioritizeByLocality": {"Mode": "failover"},
        "Failover": {"*": {
            "Targets": [{"Peer": "far"}, {"Peer": "near"}], "Policy": {"Mode": "order-by-locality"},
        }},
    }));
    let callers = Proxy::ALL.map(|proxy| {
        let spec = ServiceSpec::client("web").id(&format!("web-{proxy:?}").to_lowercase());
        let service = home.register(spec.upstream("api"));
        (service.upstream("api"), home.start_sidecar(&service, proxy))
    });
    let wait_for_only = |id: &str| {
        for (port, proxy) in &callers {
            let expected = BTreeSet::from([id.to_owned()]);
            mesh::wait_eq(&format!("{} calls one instance", proxy.id), expected, || {
                (0..15).map(|_| tcp(*port)).collect::<Result<BTreeSet<_>, _>>()
            });
        }
    };

    for (cluster, (service, ..)) in &instances {
        wait_for_only(&service.id);
        cluster.set_check(service, "fail");
    }
    for (cluster, (service, ..)) in instances.iter().rev() {
        cluster.set_check(service, "pass");
        wait_for_only(&service.id);
    }

    // Without an instance in the zone, the others move up one priority.
    home.deregister("zone");
    wait_for_only("region");
    callers[0].1.assert_no_rejections();
}
