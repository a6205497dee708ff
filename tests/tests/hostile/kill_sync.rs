//! Tests that kill either side with SIGKILL during a sync. Acknowledged imports must persist, the
//! sync must complete, and other peerings must be unaffected.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Instant;

use product_tests::peers::Cluster;
use product_tests::poll::{self, WAIT_TIMEOUT};
use serde_json::{Value, json};
use wire::peerstream::ExportedServiceList;
use wire::peerstream::replication_message::Payload;
use wire::type_url::{EXPORTED_SERVICE, EXPORTED_SERVICE_LIST};

use crate::consul_binary;
use crate::fake_dialer::{exchange_secret, open_stream};
use crate::guarded::{GuardedCluster, establish};
use crate::payload::single_instance_service;

/// Number of services per side, enough for a sync to span many Raft entries.
const SERVICE_COUNT: usize = 300;

fn service_names(prefix: &str) -> Vec<String> {
    (0..SERVICE_COUNT).map(|number| format!("{prefix}-{number:03}")).collect()
}

/// Registers services with distinct payloads of about 20 KiB each.
fn register_services(cluster: &Cluster, names: &[String]) {
    for name in names {
        let service = json!({ "Service": name, "Tags": [name.repeat(20_000 / name.len())] });
        let row = json!({ "Node": "far", "Address": "192.0.2.1", "Service": service });
        cluster.request_json("PUT", "/v1/catalog/register", &row.to_string());
    }
}

/// Starts a real server with the node name "gamma" and "alpha" as its peer name.
fn start_gamma(guarded: &GuardedCluster, binary: &Path) -> Cluster {
    Cluster::start(&guarded.scratch, binary, "gamma", "alpha")
}

/// Waits until the importer has the same tags as the exporter for every service in `names`.
fn wait_for_convergence(exporter: &Cluster, importer: &Cluster, peer: &str, names: &[String]) {
    let services = |cluster: &Cluster, query: &str| {
        let services =
            cluster.agent.request_json("GET", &format!("/v1/catalog/services{query}"), "")?;
        let tags = names.iter().map(|name| (name.clone(), services[name].clone()));
        Ok::<Vec<(String, Value)>, String>(tags.collect())
    };
    let check_converged = || {
        let (exported, imported) =
            (services(exporter, "")?, services(importer, &format!("?peer={peer}"))?);
        let missing =
            exported.iter().zip(&imported).filter(|(expected, actual)| expected != actual).count();
        if missing == 0 { Ok(()) } else { Err(format!("{missing} of {} differ", names.len())) }
    };
    poll::until(WAIT_TIMEOUT, check_converged).unwrap_or_else(|error| panic!("{peer}: {error}"));
}

/// Returns the names of the services imported from `peer`.
fn imported_names(cluster: &Cluster, peer: &str) -> BTreeSet<String> {
    let services = cluster.request_json("GET", &format!("/v1/catalog/services?peer={peer}"), "");
    services.as_object().into_iter().flatten().map(|(name, _)| name.clone()).collect()
}

/// Waits until a sync is partially complete and returns the names of the services imported so far.
/// Triggers another sync if this one completes before it is observed.
fn wait_for_partial_sync(
    exporter: &Cluster,
    importer: &Cluster,
    peer: &str,
    names: &[String],
) -> BTreeSet<String> {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        let found = imported_names(importer, peer);
        if (1..SERVICE_COUNT).contains(&found.len()) {
            return found;
        }
        assert!(
            Instant::now() < deadline,
            "{} services imported: never observed a sync in progress",
            found.len()
        );
        if !found.is_empty() {
            exporter.export(&[""; 0]);
            let path = format!("/v1/catalog/services?peer={peer}");
            importer.wait_for(&path, "nothing is imported", |services| *services == json!({}));
            exporter.export(names);
        }
    }
}

/// The importer acknowledges a resource only after the resource is durable.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_imports_survive_sigkill() {
    let mut guarded = GuardedCluster::start("kill-importer");
    let token = guarded.generate_token("mallory");
    let secret = exchange_secret(&token).await.unwrap();
    for round in 0..3 {
        let mut mallory = open_stream(&token, &token.peer_id, &secret).await.unwrap();
        let name = |number: usize| format!("round-{round}-{number:03}");
        let mut acknowledged = Vec::new();
        // All 60 resources fit in the flow-control window. Wait for half of the ACKs.
        for number in 0..60 {
            let name = name(number);
            mallory.upsert(EXPORTED_SERVICE, &name, &name, &single_instance_service(&name)).await;
        }
        while acknowledged.len() < 30 {
            if let Payload::Request(request) = mallory.next_frame().await.unwrap()
                && !request.response_nonce.is_empty()
            {
                assert_eq!(request.error, None);
                acknowledged.push(request.response_nonce);
            }
        }
        guarded = guarded.kill_and_restart();
        let stored = imported_names(&guarded.alpha, "mallory");
        let lost = acknowledged.iter().filter(|name| !stored.contains(*name)).count();
        assert_eq!(lost, 0, "some of {} acknowledged imports were lost", acknowledged.len());
    }
    // The same secret reopens the stream, and the service list removes stale imports.
    let mut mallory = open_stream(&token, &token.peer_id, &secret).await.unwrap();
    mallory.upsert(EXPORTED_SERVICE, "1", "last", &single_instance_service("last")).await;
    let list = ExportedServiceList { services: vec!["last".into()] };
    mallory.upsert(EXPORTED_SERVICE_LIST, "2", "exported-service-list", &list).await;
    assert_eq!(mallory.wait_for_ack("2").await, None);
    assert_eq!(imported_names(&guarded.alpha, "mallory"), BTreeSet::from(["last".to_owned()]));
    guarded.wait_for_state("mallory", "ACTIVE");
    guarded.assert_unaffected(96);
}

/// The remote peer, which is the acceptor, is killed while both clusters are importing.
#[test]
fn converges_after_sigkill_of_peer() {
    let (local_services, remote_services) = (service_names("ours"), service_names("theirs"));
    let guarded =
        GuardedCluster::start_with("kill-peer", |alpha| register_services(alpha, &local_services));
    let mut gamma = start_gamma(&guarded, &consul_binary());
    register_services(&gamma, &remote_services);
    guarded.export(&["gamma"], &local_services);
    gamma.export(&remote_services);
    guarded.establish("gamma", &gamma.generate_token()).unwrap();
    let partial_import = wait_for_partial_sync(&gamma, &guarded.alpha, "gamma", &remote_services);
    gamma = gamma.kill_and_restart();
    // An imported service that is unexported while the stream is down must be removed as well.
    let (unexported, still_exported): (Vec<String>, Vec<String>) =
        remote_services.into_iter().partition(|name| Some(name) == partial_import.first());
    gamma.export(&still_exported);
    wait_for_convergence(&guarded.alpha, &gamma, "alpha", &local_services);
    wait_for_convergence(&gamma, &guarded.alpha, "gamma", &still_exported);
    let remaining = || {
        let remaining = imported_names(&guarded.alpha, "gamma");
        unexported.iter().find(|name| remaining.contains(*name)).map_or(Ok(()), Err)
    };
    poll::until(WAIT_TIMEOUT, remaining).unwrap_or_else(|name| panic!("{name} is still imported"));
    guarded.wait_for_peering_error("gamma", "ACTIVE", "");
    guarded.assert_unaffected(192);
}

/// The server under test is killed, and the peer redials it.
#[test]
#[ignore = "release: repetitions"]
fn converges_after_sigkill_of_local_server() {
    let (local_services, remote_services) = (service_names("ours"), service_names("theirs"));
    let guarded =
        GuardedCluster::start_with("kill-here", |alpha| register_services(alpha, &local_services));
    let gamma = start_gamma(&guarded, &consul_binary());
    register_services(&gamma, &remote_services);
    guarded.export(&["gamma"], &local_services);
    gamma.export(&remote_services);
    establish(&gamma, "alpha", &guarded.generate_token("gamma").encode()).unwrap();
    wait_for_partial_sync(&gamma, &guarded.alpha, "gamma", &remote_services);
    let guarded = guarded.kill_and_restart();
    wait_for_convergence(&gamma, &guarded.alpha, "gamma", &remote_services);
    wait_for_convergence(&guarded.alpha, &gamma, "alpha", &local_services);
    guarded.wait_for_peering_error("gamma", "ACTIVE", "");
    guarded.assert_unaffected(192);
}
