//! The cards, boxes and edges of the topology graph.

use model::mesh::traffic::{Direction::Outbound, Reason};
use serde_json::{Value, json};

use super::{
    sample::{SampleCluster, shell},
    sample_mesh::{call, flow, mesh_service, shop, upstream},
};

const BRANCHES: &str = "<ul class=\"branches\">";

/// Registers services with their upstreams, each named `[PEER/]NAME`, and reports successful calls.
fn add(sample: &mut SampleCluster, services: &[(&str, &[&str])]) {
    for (name, targets) in services {
        let ends = targets.iter().map(|it| it.split_once('/').unwrap_or(("", it)));
        let upstreams: Value = ends.map(|(peer, name)| upstream(name, peer)).collect();
        mesh_service(sample, name, "passing", &upstreams);
        let flows = targets.iter().map(|to| flow(Outbound, [name, to], &[]));
        sample.flows.insert(format!("{name}-sidecar-proxy"), flows.collect());
    }
}

fn fail(sample: &mut SampleCluster, ends: [&str; 2], reason: Reason, count: u64) {
    let flows = sample.flows.get_mut(&format!("{}-sidecar-proxy", ends[0])).unwrap();
    flows[0] = flow(Outbound, ends, &[(reason, count)]);
}

/// Returns the edges that are not dimmed, as `FROM>TO STATE`.
fn edges(html: &str) -> Vec<String> {
    let tags = html.split("<g class=\"edge\"").skip(1).map(|it| it.split_once('>').unwrap().0);
    let describe = |tag: &str| {
        let value = |name| tag.split_once(name).unwrap().1.split('"').nth(1).unwrap();
        let [from, to] = ["data-from", "data-to"].map(|it| value(it).rsplit('-').next().unwrap());
        format!("{from}>{to} {}", value("data-state"))
    };
    tags.filter(|tag| !tag.contains("data-dimmed")).map(describe).collect()
}

fn store() -> SampleCluster {
    let mut sample = shop();
    add(
        &mut sample,
        &[
            ("web", &["cart", "search"]),
            ("cart", &["ams1/stock", "tax"]),
            ("tax", &["cart"]),
            ("search", &["search"]),
        ],
    );
    sample
}

/// Returns a tree of 200 services, in which each calls up to three others.
fn large() -> SampleCluster {
    let mut sample = SampleCluster::empty();
    let names: Vec<String> = (0..200).map(|index| format!("s{index}")).collect();
    for (index, name) in names.iter().enumerate() {
        let targets: Vec<&str> = names.iter().skip(3 * index + 1).take(3).map(|it| &**it).collect();
        add(&mut sample, &[(name, &targets)]);
    }
    sample
}

/// Renders a page on which three peers are in one group.
fn grouped(sample: &SampleCluster, path: &str) -> String {
    let mut data = sample.data(path);
    for peer in &mut data.peers {
        let is_member = peer.name.starts_with("warehouse") || &*peer.name == "store-porto";
        peer.group = is_member.then(|| "group:sites".into());
    }
    data.html(&shell())
}

fn allow_tills(sample: &mut SampleCluster) {
    let peers = ["warehouse-leipzig", "warehouse-gdansk", "store-porto"];
    let sources = peers.map(|peer| json!({"Name": "till", "Peer": peer, "Action": "allow"}));
    sample.write_config_entry(&json!({"Kind": "service-intentions", "Name": "cart",
        "Sources": sources}));
    sample.write_config_entry(&json!({"Kind": "exported-services", "Name": "default",
        "Services": [{"Name": "cart", "Consumers": peers.map(|peer| json!({"Peer": peer}))}]}));
}

#[test]
fn selection_follows_paths_through_a_cycle_and_into_a_peer() {
    let html = store().html("fra1/topology?focus=node--cart");
    assert_eq!(edges(&html), ["cart>tax OK", "cart>stock OK", "tax>cart OK", "web>cart OK"]);
    for name in ["web", "cart", "tax", "search", "stock"] {
        let (drawing, _) = html.split_once(BRANCHES).unwrap();
        assert_eq!(drawing.matches(&format!("\"><b>{name}</b>")).count(), 1, "{name}");
    }
    let html = store().html("fra1/topology?focus=nosuch");
    assert!(html.contains("has none of these calls"));
    assert!(edges(&html).contains(&"search>search OK".to_owned()));
}

#[test]
fn phone_has_a_branch_for_each_highlighted_edge_and_faults_first() {
    let callers = |html: String| -> Vec<String> {
        let list = html.split_once(BRANCHES).unwrap().1.split_once("<figcaption").unwrap().0;
        let names = |part: &str| {
            let names = part.split("<b>").skip(1).map(|it| it.split_once('<').unwrap().0);
            Vec::from_iter(names).join(" ")
        };
        list.split("<li id=\"from-").skip(1).map(names).collect()
    };
    let mut sample = SampleCluster::empty();
    add(&mut sample, &[("web", &["cart", "ads"]), ("cart", &["db"]), ("db", &[]), ("ads", &[])]);
    assert_eq!(callers(sample.html("fra1/topology")), ["web ads cart", "cart db"]);
    assert_eq!(callers(sample.html("fra1/topology?focus=node--db")), ["web cart", "cart db"]);
    fail(&mut sample, ["cart", "db"], Reason::ConnectFailed, 100);
    assert_eq!(callers(sample.html("fra1/topology")), ["cart db", "web ads cart"]);
}

#[test]
fn peer_group_is_one_box_whose_edge_shows_the_worst_member() {
    let mut sample = store();
    allow_tills(&mut sample);
    let html = grouped(&sample, "fra1/topology?filter=till");
    assert_eq!(edges(&html), ["till>cart Warning"]);
    assert_eq!(html.matches("<div class=\"group\"><b title=\"group:sites\"").count(), 1);
    assert!(html.contains("class=\"rate figure\">1 of 3 peers<"));
    let html = grouped(&sample, "fra1/topology?filter=till&peer=warehouse-leipzig");
    assert_eq!(edges(&html), ["till>cart OK"]);
}

#[test]
fn large_graph_draws_or_counts_every_failure() {
    let mut sample = large();
    assert!(sample.html("fra1/topology").contains("13 of 199 calls, those nearest to s1."));
    fail(&mut sample, ["s60", "s181"], Reason::ConnectFailed, 100);
    assert_eq!(edges(&sample.html("fra1/topology")), ["s19>s60 OK", "s60>s181 Broken"]);
    let html = sample.html("fra1/topology?focus=node--s199");
    assert_eq!(edges(&html), ["s21>s66 OK", "s66>s199 OK"]);
    assert!(html.contains("?status=broken#calls\"><b>1</b>") && html.contains("<b>196</b>"));
}

#[test]
fn edge_has_the_status_of_the_overview() {
    for (action, reason, count, status) in [
        ("allow", Reason::Other, 0, "OK"),
        ("allow", Reason::RequestTimeout, 2, "Warning"),
        ("allow", Reason::ConnectFailed, 100, "Broken"),
        ("deny", Reason::Denied, 100, "OK"),
    ] {
        let mut sample = SampleCluster::empty();
        add(&mut sample, &[("web", &["db"]), ("db", &[])]);
        sample.write_config_entry(&json!({"Kind": "service-intentions", "Name": "db",
            "Sources": [{"Name": "web", "Action": action}]}));
        fail(&mut sample, ["web", "db"], reason, count);
        let row = call(&sample.html("fra1/overview"), "web → calls db");
        assert!(row.starts_with(status), "{reason:?}: {row}");
        assert_eq!(edges(&sample.html("fra1/topology")), [format!("web>db {status}")]);
    }
}

#[test]
fn dead_upstream_is_a_warning_only_if_it_is_known_to_be_unused() {
    let mut sample = SampleCluster::empty();
    mesh_service(&mut sample, "web", "passing", &json!([upstream("db", "")]));
    assert_eq!(edges(&sample.html("fra1/topology")), ["web>db Broken"]);
    sample.flows.insert("web-sidecar-proxy".to_owned(), Vec::new());
    assert_eq!(edges(&sample.html("fra1/topology")), ["web>db Warning"]);
}
