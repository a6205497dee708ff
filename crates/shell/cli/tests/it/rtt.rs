//! `consul rtt`.

use serde_json::{Value, json};

use crate::run::{CliRunner, failure, success};
use crate::server::{MockResponse, MockServer};

fn node_coordinate(node: &str, position: f64) -> Value {
    let vec = [position, 0.0, 0.0, 0.0, 0.0, 0.0, 0.0, 0.0];
    let coordinate = json!({"Vec": vec, "Error": 1.5, "Adjustment": 0, "Height": 0.0005});
    json!({"Node": node, "Segment": "", "Coord": coordinate})
}

fn start_coordinate_server() -> MockServer {
    let datacenter =
        |name: &str, row: Value| json!({"Datacenter": name, "AreaID": "wan", "Coordinates": [row]});
    MockServer::start(vec![
        MockResponse::get(
            "/v1/coordinate/nodes",
            json!([node_coordinate("n1", 0.0), node_coordinate("n2", 0.002)]),
        ),
        MockResponse::get(
            "/v1/coordinate/datacenters",
            json!([
                datacenter("dc1", node_coordinate("n1", 0.0)),
                datacenter("dc2", node_coordinate("n1", 0.05))
            ]),
        ),
        MockResponse::get(
            "/v1/agent/self",
            json!({"Config": {"NodeName": "n1", "Datacenter": "dc1"}}),
        ),
    ])
}

#[test]
fn estimates_lan_and_wan_round_trip_time() {
    let server = start_coordinate_server();
    let run = CliRunner::against(&server);
    let estimate = |text: &str| success(&format!("Estimated {text} coordinates)\n"));
    assert_eq!(run.consul(&["rtt", "N2", "n1"]), estimate("N2 <-> n1 rtt: 3.000 ms (using LAN"));
    assert_eq!(run.consul(&["rtt", "n2"]), estimate("n2 <-> n1 rtt: 3.000 ms (using LAN"));
    let wan_estimate = estimate("n1.dc2 <-> n1.dc1 rtt: 51.000 ms (using WAN");
    assert_eq!(run.consul(&["rtt", "-wan", "n1.dc2"]), wan_estimate);
}

#[test]
fn reports_unknown_nodes_and_bad_arguments() {
    let server = start_coordinate_server();
    let run = CliRunner::against(&server);
    for (arguments, text) in [
        (&["rtt"][..], "One or two node names must be specified"),
        (&["rtt", "n1", "n3"], "Could not find a coordinate for node \"n3\""),
        (&["rtt", "n3"], "Could not find a coordinate for node \"n3\""),
        (
            &["rtt", "-wan", "n1"],
            "Node names must be specified as <node name>.<datacenter> with -wan",
        ),
    ] {
        assert_eq!(run.consul(arguments), failure(1, &format!("{text}\n")));
    }
}

#[test]
fn uses_agent_coordinate_before_it_is_published() {
    let agent_self =
        json!({"Config": {"NodeName": "n1"}, "Coord": node_coordinate("n1", 0.0)["Coord"]});
    let server = MockServer::start(vec![
        MockResponse::get("/v1/coordinate/nodes", json!([node_coordinate("n2", 0.002)])),
        MockResponse::get("/v1/agent/self", agent_self),
    ]);
    let estimate = success("Estimated n2 <-> n1 rtt: 3.000 ms (using LAN coordinates)\n");
    assert_eq!(CliRunner::against(&server).consul(&["rtt", "n2"]), estimate);
}
