//! Aggregation of checks into service and node health.

use model::{NodeService, Scope, catalog::Registration};
use serde_json::json;
use state::Command;

use super::{sample::SampleCluster, text::row};

fn header_after_title(html: &str) -> &str {
    html.split_once("</h1>").unwrap().1.split_once("</header>").unwrap().0
}

#[test]
fn critical_sidecar_makes_service_critical() {
    let mut sample = SampleCluster::empty();
    for node in ["n1", "n2"] {
        sample.register("", node, "web", "passing");
    }
    assert_eq!(row(&sample.html("fra1/services"), "web"), "web fra1 Passing 2 core, v12");
    sample.register_sidecar("n1", "web", "passing");
    sample.register_sidecar("n2", "web", "critical");
    assert_eq!(
        row(&sample.html("fra1/services"), "web"),
        "web fra1 Critical 1 of 2 Yes core, v12 Sidecar: listener on n2"
    );
    let page = sample.html("fra1/services/web");
    assert!(
        header_after_title(&page).contains("Critical") && page.contains("1 of 2 pass"),
        "{page}"
    );
    assert!(row(&page, "web-1").starts_with("web-1 Critical Critical n2"), "{page}");
    assert!(row(&page, "listener").starts_with("listener web-sidecar-proxy Critical"), "{page}");
}

#[test]
fn service_or_node_without_checks_is_not_passing() {
    let mut sample = SampleCluster::empty();
    sample.apply(Command::Register(Registration {
        scope: Scope::default(),
        node: serde_json::from_value(json!({"Node": "n1", "Address": "10.0.0.1"})).unwrap(),
        skip_node_update: false,
        service: Some(NodeService::new("db".into(), "db".into())),
        checks: Vec::new(),
    }));
    assert_eq!(row(&sample.html("fra1/services"), "db"), "db fra1 No checks 1");
    assert_eq!(row(&sample.html("fra1/nodes"), "n1"), "n1 fra1 No checks 1 10.0.0.1");
    assert!(header_after_title(&sample.html("fra1/services/db")).contains("No checks"));
}

#[test]
fn failing_instance_does_not_fail_its_node() {
    let mut sample = SampleCluster::empty();
    sample.register("", "n1", "web", "critical");
    sample.register("", "n1", "db", "passing");
    assert_eq!(
        row(&sample.html("fra1/nodes"), "n1"),
        "n1 fra1 Passing 1 of 2 10.1.4.21 1 failing instance"
    );
    let page = sample.html("fra1/nodes/n1");
    assert!(header_after_title(&page).contains("Passing"), "{page}");
    assert!(row(&page, "web").starts_with("web Critical"), "{page}");
    assert!(row(&page, "db").starts_with("db Passing"), "{page}");
}
