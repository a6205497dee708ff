//! Export of same-named services in several namespaces, to peers with and without namespace
//! support.

use model::NodeService;
use peering::{Event, Link, LinkOptions, Role};
use wire::Message;
use wire::peerstream::ExportedService;
use wire::peerstream::replication_message::{Payload, Response};
use wire::type_url;

use crate::catalog::FakeCatalog;
use crate::scripted::subscription;
use crate::simulation::Simulation;

const TEAM_WEB: &str = "default/team/web";

/// Builds a catalog that exports `web` from the `default` and `team` namespaces, with the same
/// instance ID in both. Only the service in `team` has a proxy.
fn catalog() -> FakeCatalog {
    let mut catalog = FakeCatalog::new("west");
    catalog.export("web", 1);
    let row =
        NodeService { namespace: "team".into(), ..NodeService::new("web-1".into(), "web".into()) };
    let row = catalog.build_instance("west-node", row, &[("check", "passing")]);
    catalog.instances.insert(TEAM_WEB.into(), vec![row]);
    catalog.exported.insert(TEAM_WEB.into());
    catalog.add_to_mesh(TEAM_WEB);
    catalog.register_gateway("west-node", ("203.0.113.7", 8443));
    catalog
}

#[test]
fn rows_keep_their_names_between_proconsul_clusters() {
    let mut sim = Simulation::new(FakeCatalog::new("east"), catalog(), 20);
    sim.run_until(1_000);
    let dialer = &sim.dialer;
    let names: Vec<&str> = dialer.services.keys().map(|name| &**name).collect();
    assert_eq!(names, ["team/web", "team/web-sidecar-proxy", "web"]);
    let row = &dialer.services["team/web"][0].service;
    assert_eq!((&*row.namespace, &*row.service, &*row.id), ("team", "web", "web-1"));
    let proxy = &dialer.services["team/web-sidecar-proxy"][0].service;
    assert_eq!((&*proxy.namespace, &*proxy.service), ("team", "web-sidecar-proxy"));
    assert_eq!(dialer.link.status().last_nack, None);

    sim.change_acceptor_exports(|catalog| catalog.unexport(TEAM_WEB));
    sim.run_until(2_000);
    let names: Vec<&str> = sim.dialer.services.keys().map(|name| &**name).collect();
    assert_eq!(names, ["web"]);
}

/// Returns the responses sent to an importer whose subscription does not advertise namespace
/// support.
fn responses_without_namespace_support() -> Vec<Response> {
    let catalog = catalog();
    let options = LinkOptions {
        role: Role::Acceptor,
        peer_name: "cluster-02".into(),
        partition: "default".into(),
    };
    let mut link = Link::new(options, 0);
    link.handle(Event::Frame(subscription(type_url::EXPORTED_SERVICE)), 0);
    let frames = std::iter::from_fn(|| link.poll_transmit(0, &catalog));
    frames
        .filter_map(|frame| match frame.payload {
            Some(Payload::Response(response)) => Some(response),
            _ => None,
        })
        .collect()
}

#[test]
fn flattens_names_for_peer_without_namespaces() {
    let mut rows = Vec::new();
    for response in responses_without_namespace_support() {
        if response.resource_url != type_url::EXPORTED_SERVICE {
            continue;
        }
        let payload = response.resource.expect("a payload");
        for node in ExportedService::decode(&*payload.value).expect("sound").nodes {
            let service = node.service.expect("a service");
            // An importer without namespace support looks up a service's rows by the full resource
            // ID.
            assert_eq!(service.service, response.resource_id);
            assert!(node.checks.iter().all(|check| check.service_id == service.id));
            rows.push((service.service, service.id));
        }
    }
    rows.sort();
    let expected = [
        ("default/team/web", "default/team/web-1"),
        ("default/team/web-sidecar-proxy", "default/team/web-sidecar-proxy-instance-0"),
        ("web", "web-1"),
    ];
    assert_eq!(rows, expected.map(|(name, id)| (name.to_owned(), id.to_owned())));
}
