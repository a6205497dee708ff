//! Peering between clusters of several servers.

use product_tests::agent::Agent;
use product_tests::cluster::Datacenter;
use product_tests::peers::exported_services_entry;
use product_tests::scratch::Scratch;
use product_tests::{agent::Role, mirror};
use serde_json::{Value, json};

use crate::consul_binary;

fn send(agent: &Agent, method: &str, path: &str, body: &Value) -> Value {
    agent.request_json(method, path, &body.to_string()).unwrap_or_else(|error| panic!("{error}"))
}

fn register(agent: &Agent, service: &str, port: u16) {
    let service = json!({"Service": service, "Port": port});
    let body = json!({"Node": "external", "Address": "192.0.2.1", "Service": service});
    send(agent, "PUT", "/v1/catalog/register", &body);
}

/// Starts three servers and a client agent that export all services to `peer`.
fn start(scratch: &Scratch, name: &str, peer: &str) -> Datacenter {
    let mut datacenter = Datacenter::start(scratch, &consul_binary(), name, 3, "");
    let client = datacenter.add_client(&format!("{name}-c1"), "");
    client.request_json("PUT", "/v1/config", &exported_services_entry(&["*"], &[peer])).unwrap();
    register(client, &format!("{name}-web"), 80);
    datacenter
}

/// Changes a service on each side, and waits until every agent of the other side has the change and
/// reports a synchronized peering.
fn assert_replicates(east: &Datacenter, west: &Datacenter, port: u16) {
    for (exporter, importer, peer) in [(east, west, "east"), (west, east, "west")] {
        let source = exporter.agent(&format!("{peer}-c1"));
        register(source, &format!("{peer}-web"), port);
        for agent in importer.agents() {
            importer.wait(&format!("{} is synchronized", agent.spec.node), || {
                mirror::check_all_services(source, agent, peer)?;
                let reply = agent.request("GET", &format!("/v1/peering/{peer}"), "")?;
                let headers = ["state", "freshness", "synced"]
                    .map(|name| reply.header(&format!("x-consul-peer-{name}")));
                let imported = &reply.json()["StreamStatus"]["ImportedServices"];
                let is_synced = headers == [Some("ACTIVE"), Some("verified"), Some("true")]
                    && *imported == json!([format!("{peer}-web")]);
                is_synced.then_some(()).ok_or_else(|| format!("{headers:?} {}", reply.body))
            });
        }
    }
}

/// Covers cluster/C-26, cluster/C-27, peering/I-6 and peering/I-7.
#[test]
fn peering_works_from_any_agent_and_survives_elections_on_both_sides() {
    let scratch = Scratch::new("cluster-peering").unwrap();
    let (mut east, mut west) = (start(&scratch, "east", "west"), start(&scratch, "west", "east"));
    let addresses = |west: &Datacenter| {
        let peering = west.agent("west-c1").request_json("GET", "/v1/peering/east", "")?;
        Ok::<_, String>(peering["PeerServerAddresses"].as_array().map_or(0, Vec::len))
    };

    // The only address is a follower's, as if a load balancer had chosen it.
    let follower = format!("127.0.0.1:{}", east.followers()[0].spec.grpc_tls_port);
    let peer = |request: Value, east: &Datacenter, west: &Datacenter| {
        let token = send(east.agent("east-c1"), "POST", "/v1/peering/token", &request);
        let body = json!({"PeerName": "east", "PeeringToken": token["PeeringToken"]});
        send(west.agent("west-c1"), "POST", "/v1/peering/establish", &body);
    };
    peer(json!({"PeerName": "west", "ServerExternalAddresses": [follower]}), &east, &west);
    assert_replicates(&east, &west, 81);
    for agent in west.agents() {
        west.wait("the peering is healthy", || {
            agent.cli_exits(&["peering", "doctor", "-name", "east"], 0)
        });
    }

    peer(json!({"PeerName": "west"}), &east, &west);
    let killed = [east.kill_leader(), west.kill_leader()];
    assert_replicates(&east, &west, 82);

    // The dialer learns the address of a new server.
    east.launch(&killed[0]);
    west.launch(&killed[1]);
    east.define("east-s4", Role::Server);
    east.launch("east-s4");
    west.wait("the dialer knows four servers", || match addresses(&west)? {
        4 => Ok(()),
        count => Err(format!("it knows {count}")),
    });

    // A paused leader keeps its connections open.
    east.wait_for_voters(4);
    let leader = east.leader().spec.node.clone();
    let paused = east.take(&leader);
    paused.process.send_signal("STOP").unwrap();
    assert_replicates(&east, &west, 83);
    paused.process.send_signal("CONT").unwrap();
    east.put_back(paused);
    assert_replicates(&east, &west, 84);

    // A server without a quorum must not keep reporting the leader's last status.
    let survivor = west.followers()[0].spec.node.clone();
    let others: Vec<String> = west.servers().map(|server| server.spec.node.clone()).collect();
    others.iter().filter(|node| **node != survivor).for_each(|node| west.kill(node));
    west.wait("the survivor reports a failing peering", || {
        let path = "/v1/health/service/east-web?peer=east&stale";
        let reply = west.agent(&survivor).request("GET", path, "")?;
        let state = reply.header("x-consul-peer-state");
        (state == Some("FAILING")).then_some(()).ok_or_else(|| format!("{state:?} {}", reply.body))
    });
}
