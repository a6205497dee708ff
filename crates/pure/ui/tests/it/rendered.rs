//! Renders every page to `target/tmp/ui/`, next to `assets/`, for manual inspection.
#![allow(clippy::disallowed_methods, reason = "the test writes pages to disk for inspection")]

use std::{fs, path::Path};

use model::Timestamp;
use serde_json::json;
use ui::{FeatureState, PageData, Shell};

use super::sample::{SampleCluster, shell};

/// The paths of all pages and dialogs for the sample cluster.
pub(crate) const PAGES: &[&str] = &[
    "fra1/overview",
    "fra1/changes",
    "fra1/call",
    "fra1/call?source=checkout&destination=stock&destination-peer=ams1",
    "fra1/search?filter=app-04",
    "fra1/search?filter=currency",
    "fra1/settings",
    "_nosuch/fra1/services",
    "fra1/peers",
    "fra1/peers?add=generate",
    "fra1/peers?add=establish",
    "fra1/peers?add=generate&name=store-porto",
    "fra1/peers?delete=warehouse-leipzig",
    "fra1/peers?filter=nobody",
    "fra1/peers/warehouse-leipzig",
    "fra1/peers/warehouse-leipzig/imported-services",
    "fra1/peers/warehouse-leipzig/exported-services",
    "fra1/peers/warehouse-leipzig/terms",
    "fra1/peers/warehouse-gdansk",
    "fra1/peers/warehouse-gdansk/addresses",
    "fra1/services",
    "fra1/services?status=critical&peer=.",
    "fra1/services/orders",
    ":warehouse-gdansk/fra1/services/labels",
    "fra1/services/nothing",
    "fra1/services/orders/topology",
    "fra1/services/orders/routing",
    "fra1/services/orders/instances/fra1-app-04/orders-1",
    "fra1/topology",
    "fra1/nodes",
    "fra1/nodes/fra1-app-04",
    ":ams1/fra1/nodes/n1",
    "fra1/intentions",
    "fra1/intentions?source-peer=warehouse-leipzig&destination=customers-read",
    "fra1/intentions?delete=r-warehouse.2Dleipzig-default-picking-default-orders",
    "fra1/peers/warehouse-leipzig/export",
    "fra1/peers/store-porto/export",
    "fra1/kv/",
    "fra1/kv/shop/checkout/",
    "fra1/kv/shop/checkout/delivery-fee/edit",
    "fra1/kv/shop/checkout/delivery-fee/edit?delete=1",
    "fra1/kv/shop/create",
    "fra1/kv/readme/edit",
    "fra1/kv/blob/edit",
    "fra1/kv/shop/?delete=1",
    "fra1/kv/?filter=items",
    "fra1/kv/locks/leader/edit?end-session=6d1f0b52",
    "fra1/sessions",
    "fra1/sessions?end-session=6d1f0b52",
    "fra1/intentions?source=web&destination=products",
    "fra1/config",
    "fra1/config?delete=c-service.2Ddefaults-products",
    "fra1/config/service-intentions/products",
    "fra1/config/exported-services/default?delete=1",
    "fra1/config/create?kind=service-router&name=products",
    "fra1/login",
    "fra1/acls/tokens",
    "fra1/acls/tokens/5e4d3c2b-1a0f-4e9d-8c7b-6a5948372612",
    "fra1/acls/tokens/5e4d3c2b-1a0f-4e9d-8c7b-6a5948372612?clone=1",
    "fra1/acls/tokens?delete=5e4d3c2b-1a0f-4e9d-8c7b-6a5948372612",
    "fra1/acls/tokens/create",
    "fra1/acls/policies",
    "fra1/acls/policies/1f0e9d8c-7b6a-4594-8372-615f4e3d2c1b",
    "fra1/acls/policies/create",
    "fra1/acls/roles",
    "fra1/acls/roles/7c6b5a49-3827-4160-9f5e-4d3c2b1a0f9e",
    "fra1/acls/roles/create",
    "fra1/acls/auth-methods",
    "fra1/acls/auth-methods/people",
];

#[test]
fn every_page_renders_within_size_budget() {
    let (dir, sample) = (Path::new(env!("CARGO_TARGET_TMPDIR")).join("ui"), SampleCluster::new());
    fs::create_dir_all(dir.join("assets")).unwrap();
    let mut first_load = 0;
    for name in ["live.js", "icon.svg"] {
        let asset = ui::asset(name).unwrap();
        fs::write(dir.join("assets").join(name), asset.bytes).unwrap();
        first_load += asset.gzip.len();
    }
    assert!(first_load < 50_000, "{first_load} bytes");
    for path in PAGES {
        let html = sample.html(path);
        assert!(html.contains("<h1") && html.ends_with("</html>"), "{path}: {html}");
        fs::write(dir.join(path.replace(['/', '?', '&', '='], "_") + ".html"), html).unwrap();
    }
    let html = SampleCluster::empty().data("fra1/peers").html(&shell());
    fs::write(dir.join("empty.html"), html).unwrap();
    let setting = "peering { enabled = true }".into();
    let off = Shell { peering: FeatureState::Off { setting }, ..shell() };
    let html = SampleCluster::empty().data("fra1/peers").html(&off);
    assert!(html.contains("<code>peering { enabled = true }</code>"));
    assert!(!html.contains("Add peer connection"));
    fs::write(dir.join("off.html"), html).unwrap();
}

#[test]
fn elapsed_time_alone_sends_no_update() {
    let sample = SampleCluster::new();
    for path in PAGES {
        let data = sample.data(path);
        let later = PageData { now: Timestamp(data.now.0 + 100_000_000_000), ..data.clone() };
        let (old, new) = (data.parts(&shell()), later.parts(&shell()));
        assert!(new.iter().count() > 0 && new.changed_since(&old).is_empty(), "{path}");
        assert!(data.html(&shell()).contains(&format!("mark={}\"", old.fingerprint())), "{path}");
    }
}

#[test]
fn shows_lock_holder_on_key_and_sessions_on_node() {
    let mut sample = SampleCluster::empty();
    sample.register("", "n1", "web", "passing");
    let parse_command = |value: serde_json::Value| serde_json::from_value(value).unwrap();
    let session = json!({"ID": "6d1f0b52", "Name": "leader of shop", "Node": "n1", "TTL": "15s"});
    sample.apply(parse_command(json!({"SessionCreate": session})));
    let entry = json!({"Key": "leader", "Value": null, "Session": "6d1f0b52"});
    sample.apply(parse_command(json!({"KvAcquire": {"entry": entry}})));
    let key = sample.html("fra1/kv/leader/edit");
    assert!(key.contains("Locked by <strong>leader of shop</strong>"), "{key}");
    let node = sample.html("fra1/nodes/n1");
    assert!(node.contains("leader of shop") && node.contains("6d1f0b52"), "{node}");
}
