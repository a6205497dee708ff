//! Rates, errors and history on the overview, the service pages and the dialog that deletes a
//! peering.

use model::mesh::{
    history::{PairHistory, STEPS, Sample},
    traffic::{
        Direction::{Inbound, Outbound},
        FlowEnd, Reason,
    },
};

use super::{
    sample::{SampleCluster, shell},
    sample_mesh::{call, flow, shop},
    text::{row, rows},
};

/// Returns a cluster in which `web` calls a peer's `stock`, fails to call `api`, and called
/// `admin` earlier.
fn busy() -> SampleCluster {
    let mut sample = shop();
    let flows = vec![
        flow(Outbound, ["web", "ams1/stock"], &[]),
        flow(Outbound, ["web", "api"], &[(Reason::ConnectFailed, 100)]),
    ];
    sample.flows.insert("web-sidecar-proxy".to_owned(), flows);
    for (destination, rate) in [("api", 20.0), ("admin", 77.0)] {
        let end = |name| FlowEnd::new(&"".into(), "default", "default", name);
        let mut samples = vec![None; STEPS];
        samples[30] = Some(Sample::new(rate, 100, 25, Some(5_000)));
        sample.histories.push(PairHistory {
            source: end("web"),
            destination: Some(end(destination)),
            is_http: true,
            samples,
        });
    }
    sample
}

#[test]
fn service_list_has_rates_and_names_failing_calls() {
    let html = busy().html("fra1/services");
    let api = row(&html, "api");
    assert!(api.contains("10 req/s 100%") && api.ends_with("Calls from web fail"), "{api}");
    assert!(row(&html, "web").ends_with("Calls to api fail"));
    let position = |name: &str| rows(&html).iter().position(|row| row.starts_with(name));
    assert!(position("web ") < position("admin "));
    assert!(!shop().html("fra1/services").contains(">Rate<"));
}

#[test]
fn failing_pair_comes_first_with_its_last_hour() {
    let sample = busy();
    for path in ["fra1/overview", "fra1/services/web"] {
        let html = sample.html(path);
        let first = rows(&html).remove(0);
        let figures =
            "web → calls api Broken 10 req/s peak 20 req/s 100% peak 100% 12 ms peak 12 ms";
        assert!(first.starts_with(figures), "{first}");
        assert!(html.contains("20 req/s in total, 50% errors"), "{html}");
        assert!(html.contains("Rate in the last hour: peak 20 req/s, no data for 58 min"));
    }
    let earlier = call(&sample.html("fra1/services/admin"), "web → calls admin");
    assert!(earlier.starts_with("No recent calls peak 77 req/s peak 25% peak 5.0 ms"), "{earlier}");
}

#[test]
fn deliberate_denials_are_no_errors_of_a_service() {
    let mut sample = shop();
    sample.write_config_entry(&serde_json::json!({
        "Kind": "service-intentions", "Name": "admin",
        "Sources": [{"Name": "api", "Action": "deny"}],
    }));
    let denied = flow(Inbound, ["api", "admin"], &[(Reason::Denied, 100)]);
    sample.flows.insert("admin-sidecar-proxy".to_owned(), vec![denied]);
    let admin = row(&sample.html("fra1/services"), "admin");
    assert!(admin.contains("10 req/s 0%") && !admin.contains("Calls from"), "{admin}");
}

#[test]
fn history_needs_both_services_and_every_node() {
    let sample = busy();
    let shows_history = |services: &str, nodes: &str| {
        let rules = format!(
            r#"service_prefix "{services}" {{ policy = "read" }}
            node_prefix "{nodes}" {{ policy = "read" }}"#
        );
        sample.data_with_rules("fra1/services/admin", &rules).html(&shell()).contains("77 req/s")
    };
    assert!(shows_history("", ""));
    assert!(!shows_history("admin", ""));
    assert!(!shows_history("", "n1"));
}

#[test]
fn topology_lists_calls_without_a_route() {
    let mut sample = busy();
    assert!(!sample.html("fra1/topology").contains("Calls without a route"));
    let mut unrouted = flow(Outbound, ["web", "none"], &[(Reason::NoRoute, 100)]);
    unrouted.key.destination = None;
    sample.flows.insert("web-sidecar-proxy".to_owned(), vec![unrouted]);
    for path in ["fra1/topology", "fra1/services/web/topology", "fra1/services/web"] {
        assert!(call(&sample.html(path), "web → calls No route").contains("10 req/s"), "{path}");
    }
}

#[test]
fn deleting_a_peering_lists_its_calls() {
    let sample = busy();
    let calls = "Calls from web to peer:ams1/stock will fail: now 10 req/s.";
    for path in ["fra1/peers?delete=ams1", "fra1/peers/ams1?delete=ams1"] {
        let html = sample.html(path);
        assert!(html.contains(calls) && !html.contains("to api will fail"), "{html}");
    }
    assert!(!sample.html("fra1/peers?delete=billing").contains("will fail"));
}
