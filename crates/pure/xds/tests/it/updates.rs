//! The resources that each kind of update changes.

use mesh::plan::{ChainMatch, Cluster, Discovery, Forwarding, Route, Update, UpstreamTls};
use serde_json::json;
use xds::{
    ResourceType,
    proto::{self, Message, cluster::DiscoveryType},
};

use crate::fixture::*;

const INTENTIONS: &str = "Extension intentions/tcp/default/default/api";

#[test]
fn rotations_peers_and_intentions_change_no_listener_or_cluster() {
    let mut plan = plan();
    let mut renderer = render(&plan);
    assert_eq!(describe(&renderer.apply(&with_plan(&plan))), [""; 0]);

    let changes = renderer.apply(&Update { leaves: vec![leaf("new")], ..Update::default() });
    assert_eq!(describe(&changes), ["Secret leaf/service/default/default/api"]);

    plan.trust.local = bundle("", "home.consul", "", &[&plan.trust.local.root_pems[0], &root()]);
    let changes = renderer.apply(&with_plan(&plan));
    assert_eq!(describe(&changes), ["Secret callers/public_listener", "Secret roots/local"]);

    add_caller(&mut plan, bundle("east", "east.consul", "", &[&root()]));
    assert_eq!(describe(&renderer.apply(&with_plan(&plan))), ["Secret callers/public_listener"]);

    let source = json!({"Name": "web", "Peer": "east", "Action": "allow"});
    chain(&mut plan).authorization.as_mut().unwrap().rules.push(rule(source));
    assert_eq!(describe(&renderer.apply(&with_plan(&plan))), [INTENTIONS]);
}

#[test]
fn route_change_leaves_the_listener_alone() {
    let mut plan = plan();
    chain(&mut plan).forwarding = http(vec![Route::to_cluster("db".into())]);
    let mut renderer = render(&plan);
    let listener = renderer.resources().get(ResourceType::Listener, LISTENER).unwrap();
    assert_eq!(listener.children, ["routes".into()]);
    chain(&mut plan).forwarding = http(vec![Route::to_cluster("cache".into())]);
    assert_eq!(describe(&renderer.apply(&with_plan(&plan))), ["Route routes"]);
}

/// Covers mesh/M-2.
#[test]
fn new_server_name_keeps_the_other_filter_chains() {
    let chains = |names: &[&str], plan: &mut mesh::plan::Plan| {
        chain(plan).matching =
            ChainMatch::ServerNames(names.iter().map(|&name| name.into()).collect());
        decode::<proto::Listener>(&render(plan), ResourceType::Listener, LISTENER).filter_chains
    };
    let mut plan = plan();
    let before = chains(&["b", "c"], &mut plan);
    let after = chains(&["a", "b", "c"], &mut plan);
    // Each name also has the chain that closes calls for an unknown port.
    assert_eq!(before, after[2..]);
}

/// Covers mesh/M-22.
#[test]
fn endpoints_change_only_the_clusters_that_use_them() {
    let mut plan = plan();
    plan.clusters.insert("exported~db".into(), upstream("db"));
    let mut renderer = render(&plan);
    let empty: proto::ClusterLoadAssignment = decode(&renderer, ResourceType::Endpoints, "db");
    assert_eq!(empty.endpoints[0].lb_endpoints, []);

    let mut set = |addresses: &[&str]| {
        let update = Update { endpoints: vec![endpoints("db", addresses)], ..Update::default() };
        let changes = describe(&renderer.apply(&update));
        let cluster: proto::Cluster = decode(&renderer, ResourceType::Cluster, "db");
        let has_eds = renderer.resources().get(ResourceType::Endpoints, "db").is_some();
        (changes, cluster, has_eds)
    };
    assert_eq!(set(&["10.0.0.1", "[::1]"]).0, ["Endpoints db", "Endpoints exported~db"]);
    assert_eq!(set(&["10.0.0.1", "[::1]"]).0, [""; 0]);

    let (changes, cluster, has_eds) = set(&["10.0.0.1", "a.example", "b.example"]);
    assert_eq!((changes.len(), cluster.r#type(), has_eds), (4, DiscoveryType::StrictDns, false));
    assert_eq!(cluster.load_assignment.unwrap().endpoints[0].lb_endpoints.len(), 3);

    let (changes, cluster, has_eds) = set(&[]);
    assert_eq!((changes.len(), cluster.r#type(), has_eds), (4, DiscoveryType::Eds, true));
}

#[test]
fn last_gateway_of_a_peer_is_ejected_only_for_a_fallback_that_works() {
    let mut plan = plan();
    plan.trust.peers.insert("east".into(), bundle("east", "east.consul", "", &[&root()]));
    let tls = &mut plan.clusters.get_mut("db").unwrap().tls;
    let Some(UpstreamTls::Mutual { peer, .. }) = tls else { panic!() };
    *peer = "east".into();
    let members = Discovery::Failover(vec!["db".into(), "cache".into()]);
    plan.clusters.insert("both".into(), Cluster::new("both".into(), members));
    let mut renderer = render(&plan);
    let mut limit_after = |update: Update| {
        renderer.apply(&update);
        let cluster: proto::Cluster = decode(&renderer, ResourceType::Cluster, "db");
        cluster.outlier_detection.unwrap().max_ejection_percent.unwrap()
    };
    let fallback = |addresses: &[&str]| Update {
        endpoints: vec![endpoints("cache", addresses)],
        ..Update::default()
    };
    assert_eq!(limit_after(fallback(&["10.0.0.1"])), 100);
    assert_eq!(limit_after(fallback(&[])), 50);
    assert_eq!(limit_after(fallback(&["10.0.0.1"])), 100);
    plan.clusters.get_mut("cache").unwrap().is_last_resort = true;
    assert_eq!(limit_after(with_plan(&plan)), 50);
}

#[test]
fn patched_endpoints_have_the_same_encoding_as_a_whole_list() {
    let list = |numbers: std::ops::Range<u8>| {
        let addresses: Vec<String> = numbers.map(|number| format!("10.0.0.{number}")).collect();
        endpoints("db", &addresses.iter().map(String::as_str).collect::<Vec<_>>())
    };
    let mut renderer = render(&plan());
    let mut apply =
        |entry| describe(&renderer.apply(&Update { endpoints: vec![entry], ..Update::default() }));
    let (query, old) = list(100..200);
    apply((query.clone(), old.clone()));
    let whole = list(101..240);
    let patched = old.patched(&whole.1.delta_since(&old).unwrap()).unwrap();
    assert_eq!(apply((query, patched.into())), ["Endpoints db"]);
    assert_eq!(apply(whole), [""; 0]);

    let decoded: proto::ClusterLoadAssignment = decode(&renderer, ResourceType::Endpoints, "db");
    assert_eq!((decoded.endpoints.len(), decoded.endpoints[0].lb_endpoints.len()), (1, 139));
    let resource = renderer.resources().get(ResourceType::Endpoints, "db").unwrap();
    assert_eq!(resource.encoded, decoded.encode_to_vec());
}

#[test]
fn new_plan_keeps_known_endpoints_and_removes_what_it_lacks() {
    let mut plan = plan();
    let mut renderer = render(&plan);
    renderer
        .apply(&Update { endpoints: vec![endpoints("db", &["10.0.0.1"])], ..Update::default() });
    plan.clusters.remove("cache");
    assert_eq!(describe(&renderer.apply(&with_plan(&plan))), ["Cluster cache", "Endpoints cache"]);
    assert_eq!(renderer.resources().of(ResourceType::Cluster).len(), 1);
}

#[test]
fn missing_leaf_closes_its_users_without_naming_a_secret() {
    let plan = plan();
    let mut renderer = render(&plan);
    let complete = renderer.resources().clone();
    renderer.apply(&Update { leaves: vec![(identity(), None)], ..Update::default() });
    let listener: proto::Listener = decode(&renderer, ResourceType::Listener, LISTENER);
    assert_eq!(listener.filter_chains, [proto::FilterChain::default()]);
    let cluster: proto::Cluster = decode(&renderer, ResourceType::Cluster, "db");
    assert_eq!((cluster.r#type(), cluster.load_assignment), (DiscoveryType::Static, None));
    assert_warns(&renderer, "db cannot be called");

    let update = Update { endpoints: vec![endpoints("db", &["10.0.0.1"])], ..Update::default() };
    assert_eq!(describe(&renderer.apply(&update)), [""; 0], "no endpoint without TLS");
    renderer.apply(&Update {
        leaves: vec![leaf("key")],
        endpoints: vec![endpoints("db", &[])],
        plan: None,
        removed_hosts: None,
    });
    assert_eq!((renderer.resources(), renderer.warnings()), (&complete, Vec::new()));
}

#[test]
fn closed_chain_keeps_its_condition_and_drops_its_intentions() {
    let mut plan = plan();
    chain(&mut plan).matching = ChainMatch::ServerNames(vec!["api".into()]);
    chain(&mut plan).forwarding = Forwarding::Closed { reason: "JWT".into() };
    let renderer = render(&plan);
    let listener: proto::Listener = decode(&renderer, ResourceType::Listener, LISTENER);
    let [closed, unknown_port] = &listener.filter_chains[..] else { panic!("{listener:?}") };
    assert!(unknown_port.filters.is_empty());
    assert_eq!(closed.filter_chain_match.as_ref().unwrap().server_names, ["api"]);
    assert!(
        closed.filters.is_empty() && renderer.resources().of(ResourceType::Extension).is_empty()
    );
    assert_warns(&renderer, "closes connections: JWT");
}

#[test]
fn denial_of_all_callers_lasts_until_the_next_plan() {
    let plan = plan();
    let mut renderer = render(&plan);
    assert_eq!(describe(&renderer.deny_all()), [&format!("Listener {LISTENER}"), INTENTIONS]);
    renderer.apply(&Update { leaves: vec![(identity(), None), leaf("new")], ..Update::default() });
    assert!(rbac(&renderer).policies.is_empty());
    assert_eq!(describe(&renderer.apply(&with_plan(&plan))), [INTENTIONS]);
    assert!(!rbac(&renderer).policies.is_empty());
}

#[test]
fn callers_of_an_earlier_stream_are_denied_without_a_plan() {
    let mut denied = render(&plan());
    denied.deny_all();
    let mut renderer = xds::Renderer::default();
    renderer.deny_all_named(&["intentions/tcp/default/default/api".into(), "other".into()]);
    let kind = ResourceType::Extension;
    assert_eq!(renderer.resources().of(kind), denied.resources().of(kind));
}

#[test]
fn keys_stay_out_of_debug_output() {
    let mut renderer = render(&plan());
    renderer.apply(&Update { leaves: vec![leaf("hunter2")], ..Update::default() });
    let name = "leaf/service/default/default/api";
    let secret: proto::Secret = decode(&renderer, ResourceType::Secret, name);
    let resource = renderer.resources().get(ResourceType::Secret, name).unwrap();
    assert!(String::from_utf8_lossy(&resource.encoded).contains("hunter2"));
    let message = resource.to_proto(ResourceType::Secret);
    assert!(!format!("{renderer:?} {secret:?} {message:?}").contains("hunter2"));
}

#[test]
fn an_upstream_takes_under_a_kilobyte() {
    let mut plan = plan();
    let name = |number| {
        format!("s{number}.default.dc1.internal.139d89e0-47a3-a9d3-7201-e29fa6190376.consul")
    };
    plan.clusters =
        (0..100).map(name).map(|name| (name.as_str().into(), upstream(&name))).collect();
    let renderer = render(&plan);
    let all = ResourceType::ALL.into_iter().flat_map(|kind| renderer.resources().of(kind).values());
    let bytes: usize = all.map(|resource| resource.encoded.len()).sum();
    assert!(bytes < 100 * 1024, "{bytes}");
}

#[test]
fn request_skips_the_extensions_of_its_node() {
    // A node with the ID `a` and one extension (field 9) named `b`.
    let encoded = b"\x0a\x08\x0a\x01a\x4a\x03\x0a\x01b";
    let node = proto::DeltaDiscoveryRequest::decode(&encoded[..]).unwrap().node.unwrap();
    let extensions = Some(xds::NodeExtensions::default());
    assert_eq!(node, proto::Node { id: "a".into(), extensions, ..Default::default() });
}
