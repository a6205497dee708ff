//! Details of services, nodes and checks that Consul's UI also shows.

use serde_json::json;

use super::{
    sample::SampleCluster,
    sample_mesh::register,
    text::{row, rows},
};

#[test]
fn service_names_the_system_that_registered_it() {
    let mut sample = SampleCluster::empty();
    register(&mut sample, json!({"ID": "db", "Service": "db"}), "passing");
    assert!(!sample.html("fra1/services/db").contains("Registered by"));
    let meta = json!({"external-source": "kubernetes"});
    register(&mut sample, json!({"ID": "web", "Service": "web", "Meta": meta}), "passing");
    assert_eq!(
        rows(&sample.html("fra1/services?filter=kube")),
        ["web fra1 Passing 1 via Kubernetes"]
    );
    assert!(sample.html("fra1/services/web").contains("Registered by</dt><dd>Kubernetes<"));
}

#[test]
fn linked_service_is_in_the_mesh_once_its_gateway_is_registered() {
    let mut sample = SampleCluster::empty();
    register(&mut sample, json!({"ID": "db", "Service": "db"}), "passing");
    sample.write_config_entry(
        &json!({"Kind": "terminating-gateway", "Name": "egress", "Services": [{"Name": "db"}]}),
    );
    assert_eq!(row(&sample.html("fra1/services"), "db"), "db fra1 Passing 1");
    let gateway = json!({"ID": "egress", "Service": "egress", "Kind": "terminating-gateway"});
    register(&mut sample, gateway, "passing");
    assert_eq!(row(&sample.html("fra1/services"), "db"), "db fra1 Passing 1 Through a gateway");
    for tab in ["", "/topology", "/routing"] {
        let html = sample.html(&format!("fra1/services/egress{tab}"));
        assert!(html.contains(r#"<span class="pill">Terminating gateway<"#), "{tab}");
    }
}

#[test]
fn output_of_a_failing_check_is_expanded() {
    let mut sample = SampleCluster::empty();
    for (status, is_open) in [("passing", false), ("critical", true)] {
        register(&mut sample, json!({"ID": "db", "Service": "db"}), status);
        let html = sample.html("fra1/services/db");
        assert_eq!(html.contains("<details open><summary><code>first line"), is_open, "{status}");
    }
}

#[test]
fn long_list_of_imported_services_can_be_searched() {
    let mut sample = SampleCluster::new();
    let path = "fra1/peers/ams1/imported-services";
    assert!(!sample.html(path).contains("Search name or tag"));
    for index in 0..10 {
        let status = if index == 3 { "critical" } else { "passing" };
        sample.register("ams1", "n1", &format!("app{index}"), status);
    }
    assert!(sample.html(path).contains(&format!(r#"data-search="/ui/{path}""#)));
    for query in ["filter=APP3", "status=critical"] {
        let found = rows(&sample.html(&format!("{path}?{query}")));
        assert_eq!(found, ["app3 Critical 0 of 1 core, v12"], "{query}");
    }
    assert!(sample.html(&format!("{path}?filter=none")).contains("No matching services."));
}
