//! Tests that a service or an instance that cannot be imported is reported, and affects no other.

use serde_json::json;
use wire::{Message, peerstream::ExportedService};

use crate::store_pair::StorePair;

#[test]
fn odd_name_is_reported_while_the_other_exports_stay_current() {
    for odd in ["x".repeat(1_100), "apps/default/web".to_owned(), "default/team/web".to_owned()] {
        let mut pair = StorePair::new();
        pair.exporter.register("web", "a", "passing", &json!({}));
        pair.exporter.register("db", "b", "passing", &json!({}));
        pair.exporter.export(&["*"]);
        pair.run();
        pair.exporter.register(&odd, "c", "passing", &json!({}));
        pair.exporter.deregister("b");
        // The first round updates the list by name, and the second reads all of it.
        for _ in 0..2 {
            pair.run();
            pair.assert_synced("web");
            assert_eq!(pair.importer.link.status().imported.display_names(), ["web".into()]);
            let problem = pair.exporter.link.status().omitted_exports.clone().unwrap();
            assert!(problem.starts_with("1 of") && problem.contains(&odd[..16]), "{problem}");
            pair.reconnect();
        }
        pair.run();
        pair.exporter.deregister("c");
        pair.run();
        assert_eq!(pair.exporter.link.status().omitted_exports, None);
    }
}

/// One instance is sent whole, and 200 are sent as deltas in several parts.
#[test]
fn invalid_instance_is_reported_while_the_others_stay_current() {
    for count in [1, 200] {
        let mut pair = StorePair::new();
        let odd = "n".repeat(1_100);
        for node in (0..=count).map(|number| number.to_string()) {
            pair.exporter.register("web", &node, "passing", &json!({}));
        }
        pair.exporter.register("web", &odd, "passing", &json!({}));
        pair.exporter.export(&["web"]);
        let assert_reported = |pair: &mut StorePair, imported: usize| {
            pair.run();
            assert_eq!(pair.imported("web").len(), imported);
            let statuses = [pair.exporter.link.status(), pair.importer.link.status()];
            for record in [&statuses[0].last_nack, &statuses[1].last_rejection] {
                let message = &record.as_ref().unwrap().message;
                assert!(message.contains("Node.Node is longer than 1024 bytes"), "{message}");
            }
            assert_eq!(statuses[1].repairs, 0);
        };
        assert_reported(&mut pair, count + 1);
        pair.exporter.deregister("0");
        assert_reported(&mut pair, count);
        pair.reconnect();
        assert_reported(&mut pair, count);

        pair.exporter.deregister(&odd);
        pair.run();
        pair.assert_synced("web");
        assert_eq!(pair.importer.link.status().last_rejection, None);
        assert_eq!(pair.exporter.link.status().last_nack, None);
    }
}

#[test]
fn delta_removes_an_instance_that_becomes_invalid() {
    let mut pair = StorePair::new();
    for node in (0..20).map(|number| number.to_string()) {
        pair.exporter.register("web", &node, "passing", &json!({}));
    }
    pair.exporter.export(&["web"]);
    pair.run();
    pair.corrupt = |response| {
        let payload = &mut response.resource.as_mut().unwrap().value;
        let mut service = ExportedService::decode(&payload[..]).unwrap();
        service.nodes[0].service.as_mut().unwrap().port = -1;
        *payload = service.encode_to_vec();
    };
    pair.exporter.register("web", "7", "critical", &json!({}));
    pair.run();
    assert!(pair.sent.last().unwrap().delta.is_some());
    let imported = pair.imported("web");
    assert!(imported.len() == 19 && imported.iter().all(|row| row.node.node != "7"));
}
