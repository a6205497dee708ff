//! Deltas between real stores: their size, their turns, repairs, and the shared cache.

use std::{sync::Arc, task::Poll};

use model::{CheckStatus, Scope};
use peering::delta::{instance_hash, key_hash};
use peering::{Event, ExportCache, ExportSource, StoreExports, export::service_payload};
use serde_json::json;
use wire::Message;
use wire::peerstream::replication_message::{Mismatch, Payload, Resend};

use crate::scripted::{frame, nack};
use crate::store_pair::{Cluster, StorePair};

const KIB: usize = 1024;

/// Exports services, each given by its name, its number of instances and their added bytes.
fn exporting(services: &[(&str, usize, usize)]) -> StorePair {
    let mut pair = StorePair::new();
    for &(name, instances, padding) in services {
        let fields = if padding > 0 { json!({"Tags": ["x".repeat(padding)]}) } else { json!({}) };
        for number in 0..instances {
            pair.exporter.register(name, &format!("{name}-{number}"), "passing", &fields);
        }
    }
    pair.exporter.export(&services.iter().map(|service| service.0).collect::<Vec<_>>());
    pair
}

fn run_to_second_part(pair: &mut StorePair) {
    while !pair.sent.iter().any(|sent| sent.delta.as_ref().is_some_and(|delta| delta.part > 0)) {
        assert!(pair.step());
    }
}

#[track_caller]
fn assert_costs_at_most(pair: &mut StorePair, limit: usize) {
    let bytes = pair.run();
    assert!(bytes <= limit, "{bytes} bytes");
    assert!(pair.is_proven(), "{:?}", pair.importer.link.status());
}

fn payload(source: &StoreExports<'_>) -> Vec<u8> {
    let Poll::Ready(service) = source.instances("web", false, None) else { panic!("pending") };
    service.payload()
}

#[test]
fn traffic_among_10_000_instances_is_proportional_to_the_change() {
    let mut pair = exporting(&[("web", 10_000, 0)]);
    let _lease = pair.exporter.source().lease("web");
    pair.run();
    pair.exporter.register("web", "web-17", "critical", &json!({}));
    assert_costs_at_most(&mut pair, 2 * KIB);
    pair.exporter.deregister("web-18");
    pair.exporter.register("web", "new", "passing", &json!({}));
    assert_costs_at_most(&mut pair, 2 * KIB);
    pair.reconnect();
    pair.exporter.deregister("web-19");
    assert_costs_at_most(&mut pair, 32 * KIB);
    pair.assert_synced("web");
}

#[test]
fn stored_rows_hash_like_the_exported_ones() {
    let mut pair = exporting(&[("web", 20, KIB)]);
    let fields = json!({
        "Port": 0, "Ports": [{"Name": "http", "Port": 80, "Default": true}],
        "Locality": {"Region": "eu", "Zone": "a"}, "Connect": {"Native": true},
        "TaggedAddresses": {"wan": {"Address": "192.0.2.1", "Port": 1}},
    });
    pair.exporter.register("WEB", "Upper", "warning", &fields);
    pair.run();
    pair.assert_synced("web");
    pair.reconnect();
    assert_costs_at_most(&mut pair, 4 * KIB);
}

/// The values follow from "Digests" in docs/internals/peering-protocol.md.
#[test]
fn hashes_match_the_specification() {
    let mut pair = exporting(&[("web", 1, 0)]);
    pair.run();
    assert_eq!(instance_hash(&pair.imported("web")[0]), 0x948b_af43_a47f_e5ad_8581_5f0f_8a82_af7c);
    assert_eq!(key_hash("Web-0", "ID"), 0xd17f_f282_7e78_cc68);
}

#[test]
fn small_service_overtakes_large_ones() {
    let large = ["a", "b", "c", "d", "e"].map(|name| (name, 20, 10 * KIB));
    let mut pair = exporting(&[&large[..], &[("small", 1, 0)]].concat());
    run_to_second_part(&mut pair);
    pair.exporter.register("small", "small-0", "critical", &json!({}));
    let before = pair.bytes;
    while pair.imported("small").iter().all(|row| row.status() != CheckStatus::Critical) {
        assert!(pair.step());
    }
    assert!(pair.bytes - before <= 256 * KIB, "{}", pair.bytes - before);
    assert!(pair.imported("a").is_empty() && pair.importer.link.status().verified.is_none());
    pair.run();
    for (name, ..) in large {
        pair.assert_synced(name);
    }
}

#[test]
fn instance_that_moves_during_an_update_ends_in_its_new_service() {
    let mut pair = exporting(&[("large", 30, 10 * KIB), ("small", 1, 0)]);
    run_to_second_part(&mut pair);
    pair.exporter.register("small", "large-9", "passing", &json!({}));
    pair.run();
    pair.assert_synced("small");
    pair.assert_synced("large");
}

#[test]
fn nothing_of_a_service_is_sent_after_its_export_ends() {
    let mut pair = exporting(&[("web", 30, 10 * KIB), ("small", 1, 0)]);
    run_to_second_part(&mut pair);
    pair.exporter.export(&["small"]);
    let sent = std::mem::take(&mut pair.sent);
    for response in sent.iter().filter(|response| response.resource_id == "web") {
        let mut reply = nack(&response.resource_url, &response.nonce, "differs");
        if let Some(Payload::Request(request)) = &mut reply.payload {
            request.mismatch = Some(Mismatch { ranges: vec![0; 16] });
        }
        let resend = frame(Payload::Resend(Resend { resource_id: "web".into() }));
        pair.step();
        pair.exporter.link.handle(Event::Frame(reply), 0);
        pair.exporter.link.handle(Event::Frame(resend), 0);
    }
    pair.run();
    assert!(pair.sent.iter().all(|response| response.resource_id != "web"));
    assert!(pair.imported("web").is_empty() && pair.is_proven());
    pair.exporter.export(&["web"]);
    pair.run();
    pair.assert_synced("web");
}

#[test]
fn failing_repairs_end_in_an_error_until_the_next_change() {
    let mut pair = exporting(&[("web", 20, KIB)]);
    pair.run();
    pair.corrupt = |response| response.resource.as_mut().unwrap().value.clear();
    pair.exporter.register("web", "web-1", "critical", &json!({}));
    pair.run();
    assert!(!pair.is_proven() && pair.exporter.link.status().last_nack.is_some());
    pair.corrupt = |_| ();
    pair.exporter.register("web", "web-2", "critical", &json!({}));
    pair.run();
    pair.assert_synced("web");
    assert_eq!(pair.exporter.link.status().last_nack, None);
}

#[test]
fn large_proxy_is_prepared_by_jobs_and_then_changes_by_deltas() {
    const PROXY: &str = "web-sidecar-proxy";
    let mut pair = exporting(&[("web", 1, 0)]);
    pair.exporter.cache = ExportCache::with_jobs();
    let sidecar = json!({"Kind": "connect-proxy", "Proxy": {"DestinationServiceName": "web"}});
    for number in 0..260 {
        pair.exporter.register(PROXY, &format!("n{number}"), "passing", &sidecar);
    }
    pair.run();
    assert_eq!(pair.imported("web").len(), 1);
    assert!(pair.exporter.link.status().exported.is_empty() && !pair.is_proven());
    while let Some(job) = pair.exporter.cache.take_job() {
        job.run();
        pair.run();
    }
    pair.exporter.register(PROXY, "first", "warning", &sidecar);
    assert_costs_at_most(&mut pair, 2 * KIB);
    pair.assert_synced(PROXY);
    let meta = pair.imported(PROXY)[0].service.connect.peer_meta.clone().unwrap();
    assert_eq!((meta.sni.len(), meta.spiffe_id.len()), (1, 2));
    assert!(meta.sni[0].starts_with("web.default.default.east.external"), "{meta:?}");

    // Changes that the peer does not see outpace the jobs of both of the proxy's views.
    for round in 0..5 {
        let jobs: Vec<_> = std::iter::from_fn(|| pair.exporter.cache.take_job()).collect();
        let mut fields = sidecar.clone();
        fields["Tags"] = json!([round.to_string()]);
        for number in 0..260 {
            let status = if round >= 2 && number == 0 { "critical" } else { "passing" };
            pair.exporter.register(PROXY, &format!("n{number}"), status, &fields);
        }
        jobs.into_iter().for_each(peering::ExportJob::run);
        pair.run();
    }
    assert!(pair.imported(PROXY).iter().any(|row| row.status() == CheckStatus::Critical));
}

#[test]
fn service_that_changes_faster_than_its_jobs_is_still_sent() {
    let mut pair = exporting(&[("web", 261, 0), ("api", 1, 0)]);
    pair.exporter.cache = ExportCache::with_jobs();
    pair.run();
    for port in 1..=3 {
        let job = pair.exporter.cache.take_job().unwrap();
        for number in 0..260 {
            pair.exporter.register(
                "web",
                &format!("web-{number}"),
                "passing",
                &json!({"Port": port}),
            );
        }
        if port == 3 {
            // The job's version still has this instance.
            pair.exporter.register("api", "web-260", "passing", &json!({}));
            pair.run();
        }
        job.run();
        pair.run();
        assert_eq!(pair.exporter.link.status().exported.len(), 2);
        assert_eq!(pair.importer.link.status().verified, None);
    }
    assert_eq!(pair.imported("web")[0].service.port, 2);
    assert_eq!(pair.imported("api").len(), 2);
    pair.exporter.cache.take_job().unwrap().run();
    pair.run();
    pair.assert_synced("web");
}

#[test]
fn patched_encodings_equal_a_full_read() {
    let mut pair = exporting(&[("web", 1, 0)]);
    let mut seed = 1u32;
    for round in 0..40 {
        for _ in 0..round {
            seed = seed.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            let number = (seed >> 16) % 400;
            let node = format!("{}{number}", if number < 200 { "a" } else { "B" });
            pair.exporter.register("web", &node, "passing", &json!({"Port": round}));
            if seed >> 30 == 0 {
                pair.exporter.deregister(&node);
            }
        }
        pair.run();
        let rows = pair.exporter.rows(Scope::local("default"), "web");
        assert!(payload(&pair.exporter.source()) == service_payload(&rows).encode_to_vec());
    }
    pair.assert_synced("web");
    assert_eq!(pair.importer.link.status().repairs, 0);
}

#[test]
fn lagging_stream_sees_no_instance_registered_after_its_export_ended() {
    let mut cluster = Cluster::new();
    cluster.register("web", "public", "passing", &json!({}));
    cluster.export(&["web"]);
    let _lease = cluster.source().lease("web");
    let exported = payload(&cluster.source());
    let store = Arc::new(cluster.store.clone());
    cluster.export(&["other"]);
    cluster.register("web", "private", "passing", &json!({}));
    assert_ne!(payload(&cluster.source()), exported);
    assert_eq!(payload(&StoreExports { store, ..cluster.source() }), exported);
}
