//! Aggregation of checks into service and node health.

use model::{
    HealthCheck, NodeService, Scope,
    catalog::{Registration, stale_health::STALE_HEALTH_NOTES},
};
use serde_json::json;
use state::Command;

use super::{
    sample::SampleCluster,
    text::{row, rows},
};

fn header_after_title(html: &str) -> &str {
    html.split_once("</h1>").unwrap().1.split_once("</header>").unwrap().0
}

#[test]
fn critical_sidecar_degrades_its_service() {
    let mut sample = SampleCluster::empty();
    for node in ["n1", "n2"] {
        sample.register("", node, "web", "passing");
    }
    assert_eq!(row(&sample.html("fra1/services"), "web"), "web fra1 Passing 2 core, v12");
    sample.register_sidecar("n1", "web", "passing");
    sample.register_sidecar("n2", "web", "critical");
    assert_eq!(
        row(&sample.html("fra1/services"), "web"),
        "web fra1 Degraded 1 of 2 Yes core, v12 Sidecar: listener on n2"
    );
    let page = sample.html("fra1/services/web");
    assert!(
        header_after_title(&page).contains("Degraded") && page.contains("1 of 2 healthy"),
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

#[test]
fn down_service_precedes_a_degraded_one_and_all_pages_count_alike() {
    let mut sample = SampleCluster::empty();
    // In the order of the list.
    let cases = [
        ("c", ["critical", "critical"], "Critical", "0 of 2"),
        ("b", ["passing", "critical"], "Degraded", "1 of 2"),
        ("a", ["passing", "warning"], "Warning", "2"),
    ];
    for (name, [first, second], ..) in cases {
        sample.register("", "n1", name, first);
        sample.register("", "n2", name, second);
    }
    let list = rows(&sample.html("fra1/services"));
    for (healthy, (name, _, word, count)) in cases.into_iter().enumerate() {
        assert!(list[healthy].starts_with(&format!("{name} fra1 {word} {count} ")), "{list:?}");
        let card = format!("{word}</span> <span>{healthy} of 2<");
        assert!(sample.html(&format!("fra1/services/{name}/topology")).contains(&card), "{name}");
        assert!(
            sample.html("fra1/overview").contains(&format!("{word}</span> <b>1</b>")),
            "{name}"
        );
    }
}

#[test]
fn overview_labels_the_total_of_each_list() {
    let sample = SampleCluster::new();
    for list in ["services", "nodes"] {
        let total = rows(&sample.html(&format!("fra1/{list}?all=1"))).len();
        assert!(sample.html("fra1/overview").contains(&format!("{list}\">{total} with imported")));
    }
}

#[test]
fn health_that_an_agent_cannot_sync_is_stale() {
    let mut sample = SampleCluster::empty();
    sample.register("", "n1", "web", "passing");
    sample.register("", "n2", "db", "passing");
    let mut check = HealthCheck::new("n1".into(), "serfHealth".into());
    check.status = "passing".into();
    check.notes = STALE_HEALTH_NOTES.into();
    sample.apply(Command::Register(Registration {
        scope: Scope::default(),
        node: serde_json::from_value(json!({"Node": "n1", "Address": "10.1.4.21"})).unwrap(),
        skip_node_update: true,
        service: None,
        checks: vec![check],
    }));
    for (page, name) in
        [("nodes", "n1"), ("nodes/n1", "web"), ("services", "web"), ("services/web", "web-1")]
    {
        assert!(row(&sample.html(&format!("fra1/{page}")), name).contains(" Stale "), "{page}");
    }
    for page in ["fra1/nodes/n1", "fra1/services/web/instances/n1/web-1"] {
        let html = sample.html(page);
        assert!(
            header_after_title(&html).contains("Stale") && html.contains("health is stale."),
            "{page}"
        );
    }
    assert!(sample.html("fra1/overview").contains("Stale</span> <b>1</b>"));
    assert!(row(&sample.html("fra1/nodes"), "n2").contains("Passing"));
}
