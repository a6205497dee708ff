//! Tests that every page shows and changes only its own partition and namespace.

use model::{
    Namespace, NodeService, Partition, Scope, Tenancy, catalog::Registration, join::VIEWER_RULES,
};
use serde_json::json;
use state::Command;

use super::{
    mesh_pages,
    rendered::PAGES,
    sample::{SampleCluster, shell},
    sample_mesh::shop,
};

/// Parts of the requests and commands whose object belongs to a whole partition.
const PARTITION_WIDE: &[&str] = &[
    "/v1/catalog/nodes",
    "/v1/operator/peering-group/",
    "/v1/operator/peering-terms/",
    "/v1/peering/establish",
    "/v1/peering/retry/",
    "/v1/peering/warehouse-",
    "/v1/peerings",
    "consul catalog nodes",
    "consul cluster hosts",
    "consul peering delete",
    "consul peering doctor",
    "consul peering establish",
    "consul peering exported-services",
    "consul peering list",
    "consul peering read",
    "consul peering terms",
];

/// Commands that take no partition, or that run in the other cluster.
const WITHOUT_TENANCY: &[&str] =
    &["consul doctor", "consul operator autopilot state", "consul peering establish -name fra1 "];

/// Returns the API paths of a page's forms, buttons and `curl` commands.
fn requests(html: &str) -> Vec<&str> {
    let is_request = |offset: &usize| {
        let word = html[..*offset].trim_end().rsplit(' ').next().unwrap();
        word.starts_with("data-") && !word.contains('{') || word.ends_with(":8500")
    };
    let offsets = html.match_indices("/v1/").map(|(offset, _)| offset).filter(is_request);
    offsets.map(|offset| html[offset..].split(['"', '<']).next().unwrap()).collect()
}

fn commands(html: &str) -> Vec<&str> {
    let blocks = html.split("<pre>\n").filter(|block| block.starts_with("consul "));
    blocks.map(|block| block.split_once("</pre>").unwrap().0).collect()
}

fn assert_states_tenancy(path: &str, text: &str, Tenancy { partition, namespace }: &Tenancy) {
    let has = |part: &str| text.contains(part);
    let has_partition =
        has(&format!("partition={partition}")) || has(&format!(" -partition {partition}"));
    let has_namespace = has(&format!("ns={namespace}")) || has(&format!(" -namespace {namespace}"));
    let has_full_names = has(&format!(" {namespace}/checkout peer:ams1/{namespace}/stock"))
        || has("/default/picking default/orders")
        || has("%2Fdefault%2Fpicking") && has("destination=default%2Forders");
    let is_partition_wide = path.ends_with("/export") || PARTITION_WIDE.iter().copied().any(has);
    assert!(
        has_partition && (has_namespace || has_full_names || is_partition_wide)
            || WITHOUT_TENANCY.iter().copied().any(has),
        "{path} in {partition}/{namespace}: {text}"
    );
}

#[test]
fn every_request_and_command_states_the_tenancy_of_its_page() {
    let billing =
        |partition: &str| Tenancy { partition: partition.into(), namespace: "billing".into() };
    let mut command_count = 0;
    for (sample, pages) in [(SampleCluster::new(), PAGES), (shop(), mesh_pages::PAGES)] {
        for path in pages {
            let mut data = sample.data(path);
            for tenancy in [Tenancy::default(), billing("default"), billing("finance")] {
                data.page.location.tenancy.clone_from(&tenancy);
                let html = data.html(&shell());
                let requests = requests(&html);
                for form in html.split(" data-send=\"").skip(1) {
                    let target = form.split([' ', '"']).nth(1).unwrap();
                    assert!(requests.contains(&target), "{path}: {target} is not checked");
                }
                let commands = commands(&html);
                command_count += commands.len();
                for text in requests.into_iter().chain(commands) {
                    assert_states_tenancy(path, text, &tenancy);
                }
            }
        }
    }
    assert!(command_count > PAGES.len(), "found only {command_count} commands");
}

/// Adds the partition `finance`, and the namespace `billing` in both partitions.
fn with_team(mut sample: SampleCluster) -> SampleCluster {
    let partition = Partition { name: "finance".into(), ..Partition::builtin() };
    sample.apply(Command::PartitionPut { partition, create: true });
    for partition in ["default", "finance"] {
        let namespace = Namespace { name: "billing".into(), ..Namespace::builtin(partition) };
        sample.apply(Command::NamespacePut { namespace, create: true });
    }
    sample
}

/// The sample's objects are the decoys: they are in `default`, and the paths name them.
#[test]
fn no_page_shows_or_links_to_the_decoys_in_default() {
    let without_decoys = with_team(SampleCluster::empty());
    let content = |sample: &SampleCluster, path: &str| {
        let html = sample.html(path);
        html.split_once("<main").unwrap().1.to_owned()
    };
    for (sample, pages) in [(SampleCluster::new(), PAGES), (shop(), mesh_pages::PAGES)] {
        let sample = with_team(sample);
        for page in pages.iter().filter(|page| !page.starts_with('_')) {
            let mut prefixes = vec!["_finance/", "_finance/~billing/"];
            // The other sections also show objects of the whole partition.
            if ["fra1/kv", "fra1/sessions", "fra1/acls"].iter().any(|it| page.starts_with(*it)) {
                prefixes.push("~billing/");
            }
            for prefix in prefixes {
                let path = format!("{prefix}{page}");
                let html = content(&sample, &path);
                assert_eq!(html, content(&without_decoys, &path), "{path}");
                assert!(!html.contains("\"/ui/fra1/"), "{path}: {html}");
            }
        }
    }
}

#[test]
fn changes_in_default_are_not_listed_in_other_tenancies() {
    let sample = with_team(super::changes::recorded());
    for prefix in ["", "~billing/", "_finance/", "_finance/~billing/"] {
        let html = sample.html(&format!("{prefix}fra1/changes"));
        assert!(html.contains("<h1>Changes</h1>"), "{prefix}");
        assert_eq!(html.contains("service-defaults web"), prefix.is_empty(), "{prefix}");
    }
}

fn register_api(sample: &mut SampleCluster, scope: Scope, namespace: &str) {
    let mut service = NodeService::new("api".into(), "api".into());
    service.namespace = namespace.into();
    sample.apply(Command::Register(Registration {
        scope,
        node: serde_json::from_value(json!({"Node": "n9", "Address": "10.1.4.29"})).unwrap(),
        skip_node_update: false,
        service: Some(service),
        checks: Vec::new(),
    }));
}

#[test]
fn permissions_on_the_partition_count_in_its_namespaces() {
    let sample = with_team(SampleCluster::new());
    let permissions = |page: &str, rules: &str| {
        sample.data_with_rules(&format!("~billing/fra1/{page}"), rules).permissions
    };
    for page in ["overview", "services", "nodes", "peers"] {
        let viewer = permissions(page, VIEWER_RULES);
        assert!(viewer.missing_reads.is_empty() && !viewer.is_partial, "{page}: {viewer:?}");
        assert!(!permissions(page, "").missing_reads.is_empty(), "{page}");
    }
    assert!(permissions("peers/ams1/export", r#"mesh = "write""#).missing_permission.is_empty());
}

#[test]
fn prefix_rule_lists_and_opens_the_namespace() {
    let sample = with_team(SampleCluster::empty());
    let rules = r#"namespace_prefix "bill" { service_prefix "" { policy = "read" } }"#;
    assert!(sample.data_with_rules("~billing/fra1/services", rules).is_found());
    let html = sample.data_with_rules("fra1/services", rules).html(&shell());
    assert!(html.contains(r#"<a href="/ui/~billing/fra1/services">billing</a>"#), "{html}");
}

#[test]
fn peering_pages_name_and_link_services_with_their_namespaces() {
    let mut sample = with_team(SampleCluster::new());
    register_api(&mut sample, Scope::default(), "default");
    register_api(&mut sample, Scope::default(), "billing");
    // Unlike an import, a registration needs the namespace to exist here.
    let namespace = Namespace { name: "shop".into(), ..Namespace::builtin("default") };
    sample.apply(Command::NamespacePut { namespace, create: true });
    register_api(&mut sample, Scope::peer("default", "ams1"), "shop");
    let tenancy = Tenancy { partition: "default".into(), namespace: "shop".into() };
    sample.apply(Command::NamespaceDelete { tenancy });
    let namespace = Some("shop".into());
    sample.apply(Command::TenancyCleanup { partition: "default".into(), namespace });
    let form = sample.html("fra1/peers/ams1/export");
    for label in [">api</label>", ">billing/api</label>", ">All services in billing "] {
        assert!(form.contains(label), "{label}: {form}");
    }
    sample.write_config_entry(
        &json!({"Kind": "exported-services", "Name": "default", "Services": [
            {"Name": "api", "Namespace": "billing", "Consumers": [{"Peer": "ams1"}]},
        ]}),
    );
    let peer = sample.html("fra1/peers/ams1");
    for link in [
        r#""/ui/~billing/fra1/services/api" title="billing/api""#,
        r#""/ui/~shop/:ams1/fra1/services/api" title="shop/api""#,
        "/ui/~billing/fra1/intentions?source-peer=ams1",
    ] {
        assert!(peer.contains(link), "{link}: {peer}");
    }
    let imported = sample.data("~shop/:ams1/fra1/services/api");
    assert!(imported.is_found());
    assert!(!imported.html(&shell()).contains("/ui/~shop/fra1/peers"));
}

#[test]
fn peering_dialog_says_that_other_partitions_have_no_tunnels() {
    let sample = with_team(SampleCluster::empty());
    let has_note = |path: &str| sample.html(path).contains("default partition has tunnels");
    assert!(has_note("_finance/fra1/peers?add=establish") && !has_note("fra1/peers?add=establish"));
}

#[test]
fn intention_whose_name_has_a_slash_cannot_be_deleted_as_another() {
    for (source, can_delete) in [("web", true), ("billing/web", false)] {
        let mut sample = SampleCluster::empty();
        let sources = json!([{"Name": source, "Action": "allow"}]);
        sample.write_config_entry(
            &json!({"Kind": "service-intentions", "Name": "db", "Sources": sources}),
        );
        assert_eq!(sample.html("fra1/intentions").contains("intentions?delete="), can_delete);
    }
}
