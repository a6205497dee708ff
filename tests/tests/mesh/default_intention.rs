//! The servers' default intention at the proxies of a client agent that does not repeat it.

use product_tests::mesh::{ClusterSpec, MeshCluster, Proxy, ServiceSpec};
use product_tests::scratch::Scratch;

use crate::backend::TcpBackend;
use crate::call;

fn restart_with_policy(cluster: &mut MeshCluster, node: &str, policy: &str) {
    cluster.datacenter.kill(node);
    let hcl = &mut cluster.datacenter.specs.get_mut(node).unwrap().extra_hcl;
    hcl.push_str(&format!("\ndefault_intention_policy = {policy:?}\n"));
    cluster.datacenter.launch(node);
}

#[test]
fn servers_denial_applies_unless_the_client_agent_allows_explicitly() {
    const CHECK: &str = "/v1/connect/intentions/check?source=db&destination=db";
    let scratch = Scratch::new("default-intention").unwrap();
    let mut cluster = ClusterSpec::new("dc").with_client_agent().start(&scratch);
    let backend = TcpBackend::start("db");
    let db = cluster.register(ServiceSpec::new("db", backend.port).upstream("db"));
    let _sidecar = cluster.start_sidecar(&db, Proxy::BuiltIn);
    call::wait_for_tcp(db.upstream("db"), "db");

    restart_with_policy(&mut cluster, "dc-s1", "deny");
    call::wait_for_tcp_denial(db.upstream("db"), &backend);
    cluster.wait_for(CHECK, |check| check["Allowed"] == false);
    cluster.wait_for("/v1/operator/doctor", |report| {
        report["Findings"].to_string().contains("only because their server does: dc-c1")
    });

    restart_with_policy(&mut cluster, "dc-c1", "allow");
    cluster.wait_for(CHECK, |check| check["Allowed"] == true);
    call::wait_for_tcp(db.upstream("db"), "db");
}
