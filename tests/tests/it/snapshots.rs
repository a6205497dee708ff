//! Tests `consul snapshot` against real agents. A restored cluster must resume its peerings.

use product_tests::agent::{Agent, AgentSpec};
use product_tests::peers::{self, Cluster};
use product_tests::poll::{self, WAIT_TIMEOUT};
use product_tests::scratch::Scratch;
use serde_json::json;

use crate::consul_binary;

/// Saves a snapshot of `original`, replaces its server with an empty one named `node` on the same
/// ports, and restores the snapshot.
fn replace_from_snapshot(scratch: &Scratch, original: Cluster, node: &str) -> Cluster {
    let saved = original.agent.cli(&["snapshot", "save", "backup.snap"]).unwrap();
    assert!(saved.status.success(), "{saved:?}");
    let spec = AgentSpec { node: node.to_owned(), ..original.agent.spec.clone() };
    let peer = original.peer;
    drop(original);
    let agent = Agent::start(scratch, spec).unwrap();
    let restored = agent.cli(&["snapshot", "restore", "backup.snap"]).unwrap();
    assert_eq!(String::from_utf8_lossy(&restored.stdout), "Restored snapshot\n", "{restored:?}");
    Cluster { agent, peer }
}

/// Runs a command and returns both of its outputs.
fn run(cluster: &Cluster, command: &str) -> String {
    let output = cluster.agent.cli(&command.split(' ').collect::<Vec<_>>()).unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

#[track_caller]
fn assert_prints(cluster: &Cluster, command: &str, expected: &str) {
    let output = run(cluster, command);
    assert!(output.contains(expected), "{command}: {output}");
}

#[track_caller]
fn wait_for_doctor(cluster: &Cluster, expected: &str) {
    let check = || {
        let output = cluster.agent.cli_exits(&["peering", "doctor"], 1)?;
        output.contains(expected).then_some(()).ok_or(output)
    };
    poll::until(WAIT_TIMEOUT, check).unwrap();
}

#[test]
fn restored_copy_gets_no_stream_and_a_new_token_retires_its_secret() {
    let scratch = Scratch::new("restored-copy").unwrap();
    let acceptor = Cluster::start(&scratch, &consul_binary(), "north", "to-south");
    let dialer = Cluster::start(&scratch, &consul_binary(), "south", "to-north");
    let copy = Cluster::start(&scratch, &consul_binary(), "copy", "to-north");
    peers::connect(&acceptor, &dialer);
    acceptor.register("web", 8080);
    acceptor.export(&["web"]);
    dialer.wait_for_imported("web", "passing");
    run(&dialer, "snapshot save backup.snap");

    assert_prints(&copy, "snapshot restore -omit-dialing-peerings backup.snap", "dial: to-north");
    assert_eq!(copy.request_json("GET", "/v1/peerings", ""), json!([]));
    copy.wait_for_removed("web");

    assert_prints(&copy, "snapshot restore backup.snap", "cluster: to-north;");
    wait_for_doctor(&copy, "another cluster holds this peering");
    wait_for_doctor(&acceptor, "has the secret of cluster");

    dialer.establish(&acceptor.generate_token());
    wait_for_doctor(&copy, "no longer accepts this cluster's secret");
    acceptor.set_check("web", "fail");
    dialer.wait_for_imported("web", "critical");

    // A new leader knows the holder, and the age of the imports, without hearing from it.
    run(&dialer, "snapshot save backup.snap");
    drop(dialer);
    let acceptor = acceptor.kill_and_restart();
    acceptor.wait_for("/v1/agent/metrics", "the proof has an age", |metrics| {
        metrics.to_string().contains("seconds_since_proof")
    });
    run(&copy, "snapshot restore backup.snap");
    wait_for_doctor(&copy, "another cluster holds this peering");
}

#[test]
fn warns_about_the_access_that_comes_with_a_peer_name() {
    let scratch = Scratch::new("peer-name").unwrap();
    let acceptor = Cluster::start(&scratch, &consul_binary(), "north", "to-south");
    let dialer = Cluster::start(&scratch, &consul_binary(), "south", "to-north");
    run(&acceptor, "snapshot save ca.snap");
    run(&dialer, "snapshot restore ca.snap");
    let generate = "peering generate-token -name to-south";
    assert!(!run(&acceptor, generate).contains("peer to-south"));
    peers::connect(&acceptor, &dialer);
    acceptor.export(&["web"]);
    let sources = json!([{"Name": "app", "Peer": "to-south", "Action": "allow"}]);
    let entry = json!({"Kind": "service-intentions", "Name": "web", "Sources": sources});
    acceptor.request_json("PUT", "/v1/config", &entry.to_string());
    let grants = "to-south: exports web; intentions app => web";
    assert_prints(
        &acceptor,
        generate,
        "replaces the existing peer to-south (datacenter \"dc-south",
    );
    assert_prints(&acceptor, generate, grants);
    scratch.write("token", &acceptor.generate_token()).unwrap();
    let establish = "peering establish -name to-north -peering-token @token";
    assert_prints(&dialer, establish, "replaces the existing peer to-north");
    acceptor.assert_synced();
    let deleted = run(&acceptor, "peering delete -name to-south");
    assert!(deleted.contains(grants) && deleted.contains("has the CA of"), "{deleted}");
}

/// Covers cluster/C-35.
#[test]
fn restored_cluster_resumes_peering_without_new_token() {
    let scratch = Scratch::new("snapshots").unwrap();
    let acceptor = Cluster::start(&scratch, &consul_binary(), "north", "to-south");
    let dialer = Cluster::start(&scratch, &consul_binary(), "south", "to-north");
    peers::connect(&acceptor, &dialer);
    acceptor.register("web", 8080);
    acceptor.export(&["web"]);
    dialer.wait_for_imported("web", "passing");

    let acceptor = replace_from_snapshot(&scratch, acceptor, "north-2");
    acceptor.wait_for_state("ACTIVE");
    acceptor.register("api", 9090);
    acceptor.export(&["web", "api"]);
    dialer.wait_for_imported("api", "passing");

    // Another cluster would have to wait for the takeover, which `peering::takeover` tests.
    run(&dialer, "snapshot save dialer.snap");
    assert!(run(&dialer, "snapshot restore dialer.snap").contains("Restored snapshot"));
    dialer.wait_for_state("ACTIVE");
    dialer.wait_for_imported("api", "passing");
    acceptor.export(&["api"]);
    dialer.wait_for_removed("web");
}
