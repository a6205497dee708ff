//! Regressions found by the randomized tests in `tests/pair`: case variants, proxy names, and
//! proxies left by an earlier stream.

use peering::{Effect, Event, ImportRequest};
use wire::peerstream::ExportedServiceList;
use wire::type_url;

use crate::catalog::FakeCatalog;
use crate::rules::acceptor_link;
use crate::scripted::{subscription, upsert};
use crate::simulation::Simulation;

fn new_simulation(acceptor: FakeCatalog) -> Simulation {
    Simulation::new(FakeCatalog::new("east"), acceptor, 20)
}

fn catalog_with_gateway(services: &[&str]) -> FakeCatalog {
    let mut catalog = FakeCatalog::new("west");
    for service in services {
        catalog.export(service, 1);
    }
    catalog.register_gateway("west-node", ("203.0.113.7", 8443));
    catalog
}

/// The catalog has no regular instances under a synthetic proxy's name. Sending that name as a
/// service would replace the peer's proxy with an empty instance list.
#[test]
fn proxy_name_is_not_sent_as_a_service() {
    let mut catalog = catalog_with_gateway(&["web"]);
    catalog.add_to_mesh("web");
    catalog.exported.insert("web-sidecar-proxy".into());
    let mut sim = new_simulation(catalog);
    sim.run_until(1_000);
    assert_eq!(sim.dialer.services["web-sidecar-proxy"].len(), 1);
    assert_eq!(sim.dialer.list.as_deref(), Some(["web".into()].as_slice()));
}

#[test]
fn case_variants_are_one_service() {
    let mut catalog = catalog_with_gateway(&["web", "Web"]);
    catalog.add_to_mesh("web");
    catalog.add_to_mesh("Web");
    let mut sim = new_simulation(catalog);
    sim.run_until(1_000);
    let services = ["Web", "Web-sidecar-proxy", "exported-service-list"];
    let sent = sim.acceptor.sent_ids(0);
    assert!(services.iter().all(|id| sent.iter().any(|sent| sent == id)), "{sent:?}");
    assert!(!sent.iter().any(|id| id.starts_with("web")), "{sent:?}");

    // The proxy with the old spelling must be withdrawn first. Otherwise the withdrawal would also
    // remove the newly spelled proxy at the peer.
    let before = sim.acceptor.sent.len();
    sim.change_acceptor_exports(|catalog| catalog.unexport("Web"));
    sim.run_until(2_000);
    let sent = sim.acceptor.sent_ids(before);
    assert_eq!(sent, ["Web-sidecar-proxy", "web-sidecar-proxy", "web", "exported-service-list"]);
}

#[test]
fn unexported_variant_withdraws_its_proxy() {
    let mut catalog = catalog_with_gateway(&["web", "Web"]);
    catalog.add_to_mesh("Web");
    let mut sim = new_simulation(catalog);
    sim.run_until(1_000);
    let before = sim.acceptor.sent.len();
    sim.change_acceptor_exports(|catalog| catalog.unexport("Web"));
    sim.run_until(2_000);
    assert!(sim.acceptor.sent_ids(before).contains(&"Web-sidecar-proxy".to_owned()));
}

/// The importer must remove the stale proxy itself. The exporter withdraws only proxies that it
/// sent on the current stream, and applying a service list keeps the proxies of listed services.
#[test]
fn removes_proxy_withdrawn_while_disconnected() {
    let catalog = catalog_with_gateway(&["web", "api"]);
    let row = catalog.instances["web"].clone();
    let mut sim = new_simulation(catalog);
    sim.acceptor.catalog.add_to_mesh("api");
    for proxy in ["web-sidecar-proxy", "api-sidecar-proxy"] {
        sim.dialer.services.insert(proxy.into(), row.clone());
    }
    sim.run_until(1_000);
    let names: Vec<&str> = sim.dialer.services.keys().map(|name| &**name).collect();
    assert_eq!(names, ["api", "api-sidecar-proxy", "web"]);
}

/// Consul sends its service list before its proxies, so a proxy that has not arrived by the first
/// list may still exist.
#[test]
fn first_list_from_consul_removes_no_proxies() {
    let mut link = acceptor_link(0);
    link.handle(Event::Frame(subscription(type_url::EXPORTED_SERVICE)), 0);
    let list = ExportedServiceList { services: vec!["web".into()] };
    let frame = upsert(type_url::EXPORTED_SERVICE_LIST, "00000001", "", &list);
    link.handle(Event::Frame(frame), 1);
    assert!(matches!(link.poll_effect(), Some(Effect::Import(_, ImportRequest::List(_)))));
    assert_eq!(link.poll_effect(), None);
}
