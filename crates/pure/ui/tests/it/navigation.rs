//! The tenancy switcher, global search, pagination and peer setup steps.

use model::{Namespace, Partition};
use serde_json::json;
use state::Command;
use ui::{Page, data::Body, page::PageKind};

use super::{
    sample::{SampleCluster, shell},
    text::{row, rows},
};

fn with_tenancies() -> SampleCluster {
    let mut sample = SampleCluster::new();
    let partition: Partition = serde_json::from_value(json!({"Name": "finance"})).unwrap();
    let namespace: Namespace = serde_json::from_value(json!({"Name": "team"})).unwrap();
    sample.apply(Command::PartitionPut { partition, create: true });
    sample.apply(Command::NamespacePut { namespace, create: true });
    sample
}

#[test]
fn switcher_shows_current_tenancy_and_keeps_the_section() {
    let html = with_tenancies().html("_finance/fra1/nodes");
    assert!(html.contains(r#"Partition</span> <b>finance</b>"#), "{html}");
    assert!(html.contains(r#"<a href="/ui/fra1/nodes">default</a>"#), "{html}");
    assert!(!html.contains(">team<"), "another partition's namespace is listed");
    let html = with_tenancies().html("fra1/services/orders");
    assert!(html.contains(r#"<a href="/ui/~team/fra1/services">team</a>"#), "{html}");
}

#[test]
fn unknown_and_hidden_tenancies_are_not_found() {
    let sample = with_tenancies();
    let not_found =
        |kind: &str, name: &str| Body::NotFound { kind: kind.into(), name: name.into() };
    assert!(sample.data("~team/fra1/services").is_found());
    assert_eq!(sample.data("_nosuch/fra1/services").body, not_found("partition", "nosuch"));
    assert_eq!(sample.data("_finance/~team/fra1/kv/").body, not_found("namespace", "team"));
    let hidden = sample.data_with_rules("_finance/fra1/services", "");
    assert_eq!(hidden.body, not_found("partition", "finance"));
    assert_eq!(hidden.tenancies, sample.data_with_rules("_nosuch/fra1/services", "").tenancies);
    assert!(!sample.data_with_rules("fra1/services", "").html(&shell()).contains("finance"));
    assert!(sample.data_with_rules("_finance/fra1/login", "").is_found());
}

#[test]
fn search_finds_nested_keys_and_services_by_node_or_address() {
    let sample = SampleCluster::new();
    let html = sample.html("fra1/search?filter=ITEMS");
    assert_eq!(rows(&html), ["shop/checkout/limits/items Key fra1"]);
    assert!(html.contains("/ui/fra1/kv/shop/checkout/limits/items/edit"));
    let html = sample.html("fra1/search?filter=app-04");
    assert_eq!(row(&html, "products"), "products Service fra1 Passing fra1-app-04");
    assert_eq!(rows(&html).len(), 3, "two services and their node");
    let names = |path| -> Vec<String> {
        rows(&sample.html(path)).iter().map(|row| row.split(' ').next().unwrap().into()).collect()
    };
    assert_eq!(names("fra1/services?filter=app-04"), ["orders", "products"]);
    assert_eq!(names("fra1/services?filter=10.1.4.21:8080&peer=ams1").len(), 3);
    assert!(names("fra1/services?filter=10.9").is_empty());
}

#[test]
fn search_omits_what_the_token_cannot_read() {
    let sample = SampleCluster::new();
    let rules = r#"key_prefix "shop/checkout/limits/" { policy = "read" }"#;
    let html = sample.data_with_rules("fra1/search?filter=checkout", rules).html(&shell());
    assert_eq!(rows(&html), ["shop/checkout/limits/items Key fra1"]);
    let mut page = Page::parse("fra1/search", "filter=items").unwrap();
    page.topic = PageKind::Search { includes_keys: false };
    let html = sample.data_for_page(&page).html(&shell());
    assert!(rows(&html).is_empty() && html.contains("Keys were not searched"), "{html}");
}

#[test]
fn pages_cover_a_list_once_and_keep_its_filter() {
    let mut sample = SampleCluster::empty();
    for number in 0..230 {
        sample.register("", "n1", &format!("web{number:03}"), "passing");
    }
    let html = |page: usize| sample.html(&format!("fra1/services?filter=web&page={page}"));
    let listed: Vec<String> = (1..=5).flat_map(|page| rows(&html(page))).collect();
    assert_eq!(listed.len(), 230);
    for (number, row) in listed.iter().enumerate() {
        assert!(row.starts_with(&format!("web{number:03} ")), "{row}");
    }
    let second = html(2);
    assert!(second.contains("51–100 of 230"), "{second}");
    assert!(second.contains(r#"href="/ui/fra1/services?filter=web">Previous"#), "{second}");
    assert!(second.contains(r#"page=3">Next"#), "{second}");
    assert_eq!(second.matches("page=2\"").count(), 0, "changing a filter starts at page 1");
    assert!(html(5).contains("disabled>Next"));
    let all = sample.html("fra1/services?all=1");
    assert!(rows(&all).len() == 230 && !all.contains(">Next"));
}

#[test]
fn imported_services_are_listed_without_peering_read() {
    let rules = r#"service "orders" { policy = "write" }"#;
    let html = SampleCluster::new().data_with_rules("fra1/services", rules).html(&shell());
    assert!(row(&html, "labels").contains("needs peering:read"), "{html}");
    let html = SampleCluster::new().data_with_rules("fra1/services", "").html(&shell());
    assert!(!html.contains("ams1"), "{html}");
}

#[test]
fn only_a_failing_peer_has_red_lanes() {
    let sample = SampleCluster::new();
    let is_red = |path| sample.html(path).contains(r#"data-way="in" data-tone="bad""#);
    assert!(is_red("fra1/peers/warehouse-gdansk"));
    assert!(!is_red("fra1/peers/store-porto") && !is_red("fra1/peers/ams1"));
}

#[test]
fn exporting_is_optional_for_a_peer_that_only_imports() {
    let sample = SampleCluster::new();
    assert!(!sample.html("fra1/peers/billing").contains("setup steps"));
    assert!(sample.html("fra1/peers/store-porto").contains("Choose the services to export"));
}

#[test]
fn narrow_window_omits_only_menus_without_a_choice() {
    let omitted = |html: String| html.matches(" data-only-default>").count();
    assert_eq!(omitted(SampleCluster::empty().html("fra1/nodes")), 2);
    assert_eq!(omitted(with_tenancies().html("fra1/nodes")), 0);
    assert_eq!(omitted(with_tenancies().html("_finance/fra1/nodes")), 1);
}
