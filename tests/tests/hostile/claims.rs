//! Tests with a peer that exports excessive amounts of data or uses names that collide with local
//! or other peers' names.

use wire::peerstream::ExportedServiceList;
use wire::service::HealthCheck;
use wire::type_url::{EXPORTED_SERVICE, EXPORTED_SERVICE_LIST};

use crate::guarded::GuardedCluster;
use crate::payload::{REMOTE_ADDRESS, exported_service, single_instance_service, spoofed_instance};

const LARGE_SERVICE_COUNT: usize = 100_000;

/// Covers peering/T-38 and peering/T-42 in `tests/inventory/peering.md`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn imported_names_are_scoped_to_their_peer() {
    let guarded = GuardedCluster::start("names");
    let mut mallory = guarded.dial_as_mallory().await;
    // The peer reuses local node, instance and server names, as well as names imported from another
    // peer. Some names differ only in case or separators.
    for (nonce, service, id) in [
        ("1", "web", "web-1"),
        ("2", "consul", "consul"),
        ("3", "default/default/web-b", "web-1"),
        ("4", "beta/default/WEB", "web-1"),
        ("5", "web\0beta\0web", "web-1"),
    ] {
        let name = service.rsplit('/').next().unwrap();
        let nodes =
            ["alpha", "BETA", "\0beta\0beta"].map(|node| spoofed_instance(node, name, id)).to_vec();
        mallory.upsert(EXPORTED_SERVICE, nonce, service, &exported_service(nodes)).await;
        assert_eq!(mallory.wait_for_ack(nonce).await, None, "{service}");
    }
    let consul = guarded.imported_instances("mallory", "consul");
    assert_eq!(consul.len(), 3, "{consul:?}");
    assert!(consul.iter().all(|row| row.contains(REMOTE_ADDRESS)), "{consul:?}");
    // Server addresses in tokens come from local catalog entries only.
    let token = guarded.generate_token("delta");
    assert!(
        token.server_addresses.iter().all(|address| !address.contains(REMOTE_ADDRESS)),
        "{token:?}"
    );
    // The peer's deletions also affect only the data imported from it.
    let empty_list = ExportedServiceList::default();
    mallory.upsert(EXPORTED_SERVICE_LIST, "6", "exported-service-list", &empty_list).await;
    assert_eq!(mallory.wait_for_ack("6").await, None);
    assert_eq!(guarded.imported_service_count("mallory"), 0);
    guarded.wait_for_state("mallory", "ACTIVE");
    guarded.assert_unaffected(64);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn accepts_export_list_with_100k_names() {
    let guarded = GuardedCluster::start("long-list");
    let mut mallory = guarded.dial_as_mallory().await;
    let _heartbeats = mallory.keep_alive();
    let services = ["service-7", "service-7-sidecar-proxy", "gone", "gone-sidecar-proxy"];
    for service in services {
        mallory.upsert(EXPORTED_SERVICE, service, service, &single_instance_service(service)).await;
        assert_eq!(mallory.wait_for_ack(service).await, None);
    }
    let list = ExportedServiceList {
        services: (0..LARGE_SERVICE_COUNT).map(|n| format!("service-{n}")).collect(),
    };
    mallory.upsert(EXPORTED_SERVICE_LIST, "1", "exported-service-list", &list).await;
    assert_eq!(mallory.wait_for_ack("1").await, None);
    assert_eq!(
        services.map(|service| guarded.imported_instances("mallory", service).len()),
        [1, 1, 0, 0]
    );
    guarded.wait_for_state("mallory", "ACTIVE");
    guarded.assert_unaffected(192);
}

/// A very large import does not disrupt local data or other peerings, and is removed when its
/// peering is deleted.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn imports_100k_services_and_removes_them_with_peering() {
    let guarded = GuardedCluster::start("many");
    let mut mallory = guarded.dial_as_mallory().await;
    let _heartbeats = mallory.keep_alive();
    let make_resource = |number: usize| {
        let name = format!("service-{number}");
        let node = format!("node-{}", number % 1_000);
        let payload = exported_service(vec![spoofed_instance(&node, &name, &name)]);
        (name, payload)
    };
    let rejections = mallory.upsert_all(EXPORTED_SERVICE, LARGE_SERVICE_COUNT, make_resource).await;
    assert_eq!(rejections, []);
    assert_eq!(guarded.imported_service_count("mallory"), LARGE_SERVICE_COUNT);
    guarded.delete_peering("mallory");
    guarded.assert_unaffected(384);
}

/// A Raft entry holds at most 576 KiB. An instance that does not fit is rejected with an error that
/// states the size limit, regardless of which field is oversized.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejects_only_the_resource_with_oversized_instance() {
    let guarded = GuardedCluster::start("heavy");
    let mut mallory = guarded.dial_as_mallory().await;
    let _heartbeats = mallory.keep_alive();
    let text = || "x".repeat(700 * 1024);
    let check = |id: String| HealthCheck { check_id: id, ..HealthCheck::default() };
    let large = "Nodes[1] is larger than 524288 bytes";
    let mut oversized = [large, large, large, large, "", ""]
        .map(|expected| (spoofed_instance("n", "web", "web-1"), expected));
    oversized[0].0.service.as_mut().unwrap().tags = vec![text()];
    oversized[1].0.node.as_mut().unwrap().address = text();
    oversized[2].0.service.as_mut().unwrap().socket_path = text();
    oversized[3].0.checks = vec![HealthCheck { status: text(), ..check("c".into()) }];
    // This instance is small on the wire but large when stored, because each stored check repeats
    // the node name.
    oversized[4].0.node.as_mut().unwrap().node = "n".repeat(1_000);
    oversized[4].0.checks = (0..5_000).map(|number| check(format!("{number}"))).collect();
    oversized[4].1 = "Nodes[1] is larger than 1048576 bytes";
    // Names have a lower size limit than other fields, because names appear in many index keys.
    oversized[5].0.node.as_mut().unwrap().node = "n".repeat(1_025);
    oversized[5].1 = "Nodes[1].Node.Node is longer than 1024 bytes";
    for (number, (oversized, expected)) in oversized.into_iter().enumerate() {
        let (nonce, neighbor) = (format!("heavy-{number}"), format!("beside-{number}"));
        let small = spoofed_instance("n", "web", "web-0");
        mallory
            .upsert(EXPORTED_SERVICE, &nonce, "web", &exported_service(vec![small, oversized]))
            .await;
        mallory
            .upsert(EXPORTED_SERVICE, &neighbor, &neighbor, &single_instance_service(&neighbor))
            .await;
        let rejection = mallory.wait_for_ack(&nonce).await.expect("refused").message;
        assert_eq!(mallory.wait_for_ack(&neighbor).await, None);
        assert!(rejection.contains(expected), "{nonce}: {rejection}");
        guarded.wait_for_peering_error("mallory", "ACTIVE", expected);
        assert_eq!(guarded.imported_instances("mallory", &neighbor).len(), 1);
        // The small instance is imported without the oversized one.
        assert_eq!(guarded.imported_instances("mallory", "web").len(), 1);
    }
    // An instance just under the size limit is accepted and stored in a separate Raft entry.
    let mut large = spoofed_instance("n", "web", "web-1");
    large.node.as_mut().unwrap().address = "x".repeat(500 * 1024);
    mallory.upsert(EXPORTED_SERVICE, "1", "web", &exported_service(vec![large])).await;
    assert_eq!(mallory.wait_for_ack("1").await, None);
    assert_eq!(guarded.imported_instances("mallory", "web").len(), 1);
    guarded.assert_unaffected(96);
}

/// A peering may import at most 512 MiB in total, regardless of which fields contain the data.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "release: repetitions"]
async fn rejects_imports_beyond_per_peer_quota() {
    /// Number of services. At 0.5 MiB each, they total 600 MiB.
    const SERVICE_COUNT: usize = 1_200;
    let guarded = GuardedCluster::start("share");
    let mut mallory = guarded.dial_as_mallory().await;
    let _heartbeats = mallory.keep_alive();
    let rejections = mallory
        .upsert_all(EXPORTED_SERVICE, SERVICE_COUNT, |number| {
            let name = format!("service-{number}");
            let mut large = spoofed_instance("n", &name, &name);
            large.service.as_mut().unwrap().socket_path = "x".repeat(512 * 1024 - 1_000);
            (name, exported_service(vec![large]))
        })
        .await;
    let expected = "exceeds the import quota (for this peering: 536870912 bytes)";
    assert!(
        (150..250).contains(&rejections.len()),
        "{} of {SERVICE_COUNT} rejected",
        rejections.len()
    );
    assert!(
        rejections.iter().all(|rejection| rejection.message.contains(expected)),
        "{:?}",
        rejections[0]
    );
    guarded.wait_for_peering_error("mallory", "ACTIVE", "import quota rejects instances of");
    guarded.delete_peering("mallory");
    // The memory limit accounts for the imported rows, a copy of them during a snapshot, and
    // overhead from the Raft log and the allocator.
    guarded.assert_unaffected(2_048);
}
