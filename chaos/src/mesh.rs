//! The peerings, config entries and registrations that connect the permanent services.

use product_tests::peers::exported_services_entry;
use serde_json::{Value, json};

use crate::node::{Cluster, Node};
use crate::service::{Route, Service};
use crate::testbed::{Program, Release, Testbed, text};

/// Creates a peering. Each side is a cluster with the name that the other side gives it.
pub(crate) fn peer(
    testbed: &Testbed,
    (acceptor, acceptor_name): (Cluster, &str),
    (dialer, dialer_name): (Cluster, &str),
) -> Result<(), String> {
    let post = |cluster: Cluster, path: &str, body: Value| {
        testbed.operate(cluster.first_server(), "POST", path, &body.to_string())
    };
    let token = post(acceptor, "/v1/peering/token", json!({"PeerName": dialer_name}))?;
    let body = json!({"PeerName": acceptor_name, "PeeringToken": token["PeeringToken"]});
    post(dialer, "/v1/peering/establish", body).map(drop)
}

pub(crate) fn check_active(testbed: &Testbed, node: Node, peer: &str) -> Result<(), String> {
    match text(&testbed.get(node, &format!("/v1/peering/{peer}"))?["State"]) {
        "ACTIVE" => Ok(()),
        state => Err(format!("{node} reports the peering with {peer} as {state}, not ACTIVE")),
    }
}

/// Exports all services to the permanent peers, and to the `temporary` one.
pub(crate) fn export(
    testbed: &Testbed,
    cluster: Cluster,
    temporary: Option<&str>,
) -> Result<(), String> {
    let permanent = cluster.peers(testbed.has_site()).into_iter().map(|peer| peer.to_string());
    let peers: Vec<String> = permanent.chain(temporary.map(str::to_owned)).collect();
    let entry = exported_services_entry(&["*"], &peers);
    testbed.send(cluster.first_server(), "PUT", "/v1/config", &entry).map(drop)
}

/// Writes the protocols, intentions and exports for the peers that exist so far.
pub(crate) fn configure(testbed: &Testbed, cluster: Cluster) -> Result<(), String> {
    for service in Service::of(cluster) {
        let name = service.to_string();
        let entry =
            json!({"Kind": "service-defaults", "Name": name, "Protocol": service.protocol()});
        write_entry(testbed, cluster, &entry)?;
    }
    write_intentions(testbed, cluster, OtherCallers::DeniedByDefault)?;
    testbed.wait(&format!("the exports of {cluster}"), || export(testbed, cluster, None))
}

/// The treatment of the callers for which [`Service::may_call`] is false.
#[derive(Debug, Clone, Copy)]
pub(crate) enum OtherCallers {
    DeniedByDefault,
    DeniedByName,
    Allowed,
}

pub(crate) fn write_intentions(
    testbed: &Testbed,
    cluster: Cluster,
    others: OtherCallers,
) -> Result<(), String> {
    for &destination in Service::of(cluster) {
        let mut sources = Vec::new();
        for peer in cluster.peers(testbed.has_site()) {
            for source in Service::of(peer) {
                let action = match (source.may_call(destination), others) {
                    (true, _) | (false, OtherCallers::Allowed) => "allow",
                    (false, OtherCallers::DeniedByName) => "deny",
                    (false, OtherCallers::DeniedByDefault) => continue,
                };
                let name = source.to_string();
                sources.push(json!({"Name": name, "Peer": peer.to_string(), "Action": action}));
            }
        }
        let name = destination.to_string();
        let entry = json!({"Kind": "service-intentions", "Name": name, "Sources": sources});
        write_entry(testbed, cluster, &entry)?;
    }
    Ok(())
}

fn write_entry(testbed: &Testbed, cluster: Cluster, entry: &Value) -> Result<(), String> {
    let write = || testbed.put(cluster.first_server(), "/v1/config", entry).map(drop);
    testbed.wait(&format!("a write of {} in {cluster}", text(&entry["Kind"])), write)
}

/// Registers the services of a host with the tokens of its join, and starts the sidecars that are
/// not running yet.
pub(crate) fn run_services(testbed: &Testbed, node: Node, release: Release) -> Result<(), String> {
    for &service in Service::on(node) {
        let token = testbed.read_token(node, &service.token_file())?;
        let body = definition(testbed, node, service).to_string();
        let register =
            || testbed.send_as(node, &token, ("PUT", "/v1/agent/service/register", body.as_str()));
        testbed.wait(&format!("the registration of {service} on {node}"), register)?;
        if !testbed.programs(node).contains(&Program::Sidecar(service)) {
            testbed.start(node, Program::Sidecar(service), release);
        }
    }
    Ok(())
}

fn definition(testbed: &Testbed, node: Node, service: Service) -> Value {
    let upstream = |route: Route| {
        json!({
            "DestinationPeer": route.peer.to_string(),
            "DestinationName": route.destination.to_string(),
            "LocalBindPort": route.local_port(),
        })
    };
    let routes = Route::of_instance(node, service, testbed.has_site());
    let upstreams: Vec<Value> = routes.into_iter().map(upstream).collect();
    let check = |address: String| json!({"TCP": address, "Interval": "3s"});
    let sidecar = json!({
        "Port": service.sidecar_port(),
        "Check": check(format!("{}:{}", testbed.host(node).address, service.sidecar_port())),
        "Proxy": {"Upstreams": upstreams},
    });
    json!({
        "ID": service.instance_id(node),
        "Name": service.to_string(),
        "Port": service.port(),
        "Check": check(format!("127.0.0.1:{}", service.port())),
        "Connect": {"SidecarService": sidecar},
    })
}
