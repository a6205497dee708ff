//! Effective intention decisions on pages, and prefilling of the intention form.

use serde_json::{Value, json};
use ui::{IntentionPolicy, Shell};

use super::{
    sample::{SampleCluster, shell},
    text::{row, rows},
};

const EXPORTED_PATH: &str = "fra1/peers/ams1/exported-services";

fn write_intentions(sample: &mut SampleCluster, name: &str, sources: &Value) {
    sample.write_config_entry(
        &json!({"Kind": "service-intentions", "Name": name, "Sources": sources}),
    );
}

fn shell_with_policy(allows_local: bool, allows_peers: bool) -> Shell {
    Shell { intention_policy: IntentionPolicy { allows_local, allows_peers }, ..shell() }
}

fn caller_rows(html: &str) -> Vec<String> {
    let (_, section) = html.split_once("id=\"callers\"").unwrap();
    rows(section.split_once("</section>").unwrap().0)
}

fn intention_form(html: &str) -> &str {
    html.split_once("<form id=\"rule\"").unwrap().1.split_once("</form>").unwrap().0
}

#[test]
fn shows_overridden_intentions_and_default_policy_last() {
    let mut sample = SampleCluster::empty();
    sample.register("", "n1", "api", "passing");
    sample.register("", "n1", "db", "passing");
    write_intentions(&mut sample, "api", &json!([{"Name": "*", "Action": "deny"}]));
    write_intentions(&mut sample, "*", &json!([{"Name": "prometheus", "Action": "allow"}]));
    assert_eq!(
        caller_rows(&sample.html("fra1/services/api")),
        [
            "All services (*) fra1 Deny * → api (deny)",
            "prometheus fra1 Deny prometheus → * (allow) is overridden by * → api (deny)",
            "Other namespaces fra1 Allow Default policy",
        ]
    );
    for (allows, default) in [(true, "Allow"), (false, "Deny")] {
        let html = sample.data("fra1/services/db").html(&shell_with_policy(allows, false));
        let last = format!("Any other source fra1 {default} Default policy");
        assert_eq!(caller_rows(&html), ["prometheus fra1 Allow prometheus → * (allow)", &last]);
    }
}

#[test]
fn denies_peer_if_service_is_not_exported() {
    let mut sample = SampleCluster::new();
    let sources = json!([{"Name": "web", "Peer": "ams1", "Action": "allow"}]);
    write_intentions(&mut sample, "invoices", &sources);
    let html = sample.data("fra1/services/invoices").html(&shell_with_policy(true, true));
    assert_eq!(
        caller_rows(&html),
        [
            "web ams1 Deny Not exported to ams1; web → invoices (allow) has no effect",
            "Any other source fra1 Allow Default policy",
            "Any other source Peers Deny Not exported to any peer",
        ]
    );
}

#[test]
fn omits_intentions_hidden_by_acls_and_shows_notice() {
    let mut sample = SampleCluster::empty();
    sample.register("", "n1", "api", "passing");
    write_intentions(&mut sample, "api", &json!([{"Name": "intruder", "Action": "deny"}]));
    let rules = r#"service "api" { policy = "read" intentions = "deny" }
        node_prefix "" { policy = "read" }"#;
    let html = sample.data_with_rules("fra1/services/api", rules).html(&shell());
    assert!(html.contains("ACLs hide some intentions") && !html.contains("intruder"), "{html}");
}

#[test]
fn export_without_sidecar_is_shown_as_outside_mesh() {
    let mut sample = SampleCluster::new();
    let outside = "products Not in the mesh: intentions do not apply";
    assert_eq!(row(&sample.html(EXPORTED_PATH), "products"), outside);
    assert!(!sample.html("fra1/peers/ams1").contains("No service in the peer may call"));
    assert!(sample.html("fra1/services/products").contains("intentions do not apply"));
    sample.register_sidecar("fra1-app-04", "products", "passing");
    assert_eq!(row(&sample.html(EXPORTED_PATH), "products"), "products none");
    assert!(sample.html("fra1/peers/ams1").contains("No service in the peer may call products"));
    assert!(!sample.html("fra1/services/products").contains("intentions do not apply"));
}

#[test]
fn export_callers_follow_precedence_and_default_policy() {
    let mut sample = SampleCluster::new();
    sample.register_sidecar("fra1-app-04", "products", "passing");
    let from = |name, action| json!({"Name": name, "Peer": "ams1", "Action": action});
    let callers_cell = |sample: &SampleCluster, allows_peers| {
        row(&sample.data(EXPORTED_PATH).html(&shell_with_policy(true, allows_peers)), "products")
    };
    assert_eq!(callers_cell(&sample, true), "products all services");
    write_intentions(&mut sample, "*", &json!([from("audit", "allow")]));
    write_intentions(&mut sample, "products", &json!([from("batch", "deny")]));
    assert_eq!(callers_cell(&sample, false), "products audit");
    assert_eq!(callers_cell(&sample, true), "products all services except batch");
    write_intentions(&mut sample, "products", &json!([from("*", "deny")]));
    assert_eq!(callers_cell(&sample, false), "products none");
    assert_eq!(callers_cell(&sample, true), "products services outside the default namespace");
    let wildcard_deny = json!([{"Name": "*", "Namespace": "*", "Peer": "ams1", "Action": "deny"}]);
    write_intentions(&mut sample, "*", &json!([from("audit", "deny")]));
    write_intentions(&mut sample, "products", &wildcard_deny);
    assert_eq!(callers_cell(&sample, true), "products none");
    let html =
        sample.data_with_rules(EXPORTED_PATH, r#"peering = "read" mesh = "read""#).html(&shell());
    assert_eq!(row(&html, "products"), "products Unknown: needs intention:read");
}

#[test]
fn form_is_prefilled_from_stored_intention() {
    let mut sample = SampleCluster::empty();
    let sources = json!([
        {"Name": "web", "Action": "deny", "Description": "incident"},
        {"Name": "web", "Peer": "unlisted", "Action": "allow", "Description": "partner"},
    ]);
    write_intentions(&mut sample, "db", &sources);
    let html = sample.html("fra1/intentions?source=web&destination=db");
    let local = intention_form(&html);
    assert!(local.contains(r#"value="deny" checked"#) && local.contains(r#"value="incident""#));
    assert!(!local.contains(r#"value="allow" checked"#), "{local}");
    let html = sample.html("fra1/intentions?source-peer=unlisted&source=web&destination=db");
    for field in [r#"value="allow" checked"#, r#"value="partner""#, r#"value="unlisted" selected"#]
    {
        assert!(intention_form(&html).contains(field), "{field}: {}", intention_form(&html));
    }
}

#[test]
fn intention_from_other_tenancy_is_not_editable() {
    let mut sample = SampleCluster::empty();
    let sources = json!([
        {"Name": "own", "Action": "deny"},
        {"Name": "web", "Namespace": "team", "Action": "deny"},
        {"Name": "web", "Partition": "finance", "Action": "deny"},
    ]);
    write_intentions(&mut sample, "db", &sources);
    let html = sample.html("fra1/intentions");
    assert!(html.contains("?source=own") && !html.contains("?source=web"), "{html}");
    let html = sample.html("fra1/intentions?delete=rp-finance-default-web-default-db");
    assert!(html.contains("exact?source=finance%2Fdefault%2Fweb"), "{html}");
}
