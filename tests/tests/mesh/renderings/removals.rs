//! Removed hosts in real Envoy.

use std::net::TcpStream;
use std::sync::Arc;

use mesh::plan::RemovedHosts;
use model::join::{DeniedHost, HostId, ServiceHash};
use serde_json::Value;

use super::*;

const CASES: &str = include_str!("../../../../crates/pure/mesh/tests/data/calls.json");

/// Returns an update with the removed hosts of the cases.
fn removed_hosts(table: &Value, drains: bool) -> Update {
    let mut removed = RemovedHosts::default();
    for row in table["removals"]["hosts"].as_array().unwrap() {
        let names = row["services"].as_array().unwrap().iter();
        let services = names.map(|name| ServiceHash::of("default", name.as_str().unwrap()));
        let host = row["host"].as_str().unwrap().parse().unwrap();
        let hosts = removed.by_peer.entry(row["peer"].as_str().unwrap().into()).or_default();
        Arc::make_mut(hosts).push(DeniedHost { host, services: services.collect(), drains });
    }
    Update { removed_hosts: Some(Arc::new(removed)), ..Update::default() }
}

#[test]
fn removed_hosts_of_the_call_table_are_refused_among_thousands() {
    let table: Value = serde_json::from_str(CASES).unwrap();
    for release in [Release::default(), Release::OLDEST] {
        let mut mesh = Inbound::start_as(release);
        let sources = ["", "east"].into_iter().flat_map(|peer| {
            ["web", "api"].map(|name| json!({"Name": name, "Peer": peer, "Action": "allow"}))
        });
        let authorization = intentions(sources.collect());
        for listener in &mut mesh.plan.listeners[..2] {
            listener.filter_chains[0].authorization.clone_from(&authorization);
        }
        // The local list needs a second expression.
        let mut removed = removed_hosts(&table, true).removed_hosts.unwrap();
        let local = Arc::make_mut(Arc::make_mut(&mut removed).by_peer.get_mut("").unwrap());
        let more = (0..3_000).map(|number| HostId::derive(&number.to_string()));
        local.extend(more.map(|host| DeniedHost { host, services: vec![], drains: true }));
        local.sort_by_key(|it| it.host);
        let last = format!("CN={}", local.last().unwrap().host.common_name());
        mesh.envoy
            .apply(&Update { removed_hosts: Some(removed), ..update(&mesh.plan, &mesh.home) });

        let web = service_uri(HOME, "web");
        let bystander = mesh.home.client(&[&web]);
        wait_eq("web is allowed", (true, 200, 403), || Ok(mesh.outcomes(&bystander, "")));
        assert_eq!(mesh.outcomes(&mesh.home.client(&[&web, &last]), ""), (false, 403, 403));
        let other_caller = mesh.home.client(&[&service_uri(HOME, "other_caller")]);
        assert_eq!(mesh.outcomes(&other_caller, ""), (false, 403, 403));
        for case in table["removals"]["calls"].as_array().unwrap() {
            let uri = case["caller"].as_str().unwrap().replace('{', "").replace('}', ".consul");
            let subject = case["subject"].as_str().map(|name| format!("CN={name}"));
            let names: Vec<&str> = [&*uri].into_iter().chain(subject.as_deref()).collect();
            let is_peer = uri.contains(EAST);
            let client = if is_peer { mesh.east.client(&names) } else { mesh.home.client(&names) };
            // Only a peer's callers pass the gateway, which alone sees their certificates.
            let expected = if case["allowed"] == true {
                (true, 200, if is_peer { 200 } else { 403 })
            } else {
                (false, 403, 403)
            };
            assert_eq!(mesh.outcomes(&client, ""), expected, "{release}: {case}");
        }
    }
}

#[test]
fn removal_ends_open_connections_from_and_to_the_host_unless_it_keeps_them() {
    let table: Value = serde_json::from_str(CASES).unwrap();
    let scratch = Scratch::new("removal").unwrap();
    let [home, east] = ["home", "east"].map(TestCa::new);
    let backend = TcpBackend::start("app");
    let mut plan = empty_plan(&home, &east);
    let mut serve = |name: &str, source: Value| {
        let authorization = intentions(json!([source]));
        let public = FilterChain { tls: mutual(api()), authorization, ..chain(name, tcp("app")) };
        listen(&mut plan, name, vec![public])
    };
    let inbound = serve("web", json!({"Name": "web", "Peer": "east", "Action": "allow"}));
    let callee = serve("api", json!({"Name": "api", "Action": "allow"}));
    let outbound = listen(&mut plan, "outbound", vec![chain("outbound", tcp("api"))]);
    plan.clusters.insert("app".into(), application(backend.port));
    plan.clusters.insert("api".into(), verified(callee, api(), "", &service_uri(HOME, "api")));
    let flags = ["--drain-time-s", "1"];
    let mut envoy = Envoy::start_with(&scratch, &update(&plan, &home), &flags);
    let web = east.client(&[&service_uri(EAST, "web"), "CN=h-00000000000000e1"]);
    let mut from_host = Connection::open(&web, inbound);
    let stream = TcpStream::connect(("127.0.0.1", outbound)).unwrap();
    let mut to_host = Connection(BufReader::new(Box::new(stream)));
    assert_eq!([from_host.send("a\n"), to_host.send("a\n")], ["app:a\n"; 2]);

    envoy.apply(&removed_hosts(&table, false));
    wait_eq("new connections fail", true, || Ok(web.send(inbound, "api", &marker()).is_err()));
    assert_eq!([from_host.send("b\n"), to_host.send("b\n")], ["app:b\n"; 2]);
    assert_eq!(envoy.proxy.stats().unwrap()["listener_manager.listener_modified"], 0);

    envoy.apply(&removed_hosts(&table, true));
    assert_eq!(envoy.proxy.stats().unwrap()["listener_manager.listener_modified"], 3);
    wait_eq("both connections have ended", true, || {
        Ok(from_host.send("c\n").is_empty() && to_host.send("c\n").is_empty())
    });
}
