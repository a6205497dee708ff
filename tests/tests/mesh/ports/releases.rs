//! Named ports with a program on the path that does not know them: the last release, or Consul.

use std::path::Path as FilePath;

use product_tests::agent::{self, Role};
use product_tests::binary;
use product_tests::mesh::{
    self, ClusterSpec, GatewaySpec, MeshCluster, Proxy, RunningProxy, Service,
};
use product_tests::process::Process;
use product_tests::scratch::Scratch;
use serde_json::json;

use super::fixture::{Application, Caller, MAIN, Path, protocol, to};
use super::{PORTS, proxy_of, start_clusters, start_gateway};

const SERVICES: [&str; 2] = ["tcp-envoy", "http-envoy"];
const OLD_AGENT: &str = "old";

fn start_services(
    application: &Application,
    cluster: &MeshCluster,
    ports: &[(&str, &str)],
) -> [RunningProxy; 2] {
    let services = SERVICES.map(|it| application.register(cluster, it, protocol(it), ports));
    cluster.export(&SERVICES, "west");
    services.map(|service| cluster.start_sidecar(&service, Proxy::Envoy))
}

/// Starts callers of [`SERVICES`], whose names end with their proxies.
fn start_callers(
    cluster: &MeshCluster,
    names: &[&str],
    mode: Option<&str>,
    ports: &[&'static str],
) -> (Vec<RunningProxy>, Vec<Path>) {
    let mut proxies = Vec::new();
    let mut paths = Vec::new();
    for name in names {
        let caller = Caller { name, proxy: proxy_of(name), mode, destinations: &SERVICES, ports };
        let (service, own) = caller.register(cluster);
        proxies.push(cluster.start_sidecar(&service, caller.proxy));
        paths.extend(own);
    }
    (proxies, paths)
}

/// Peers `east` and `west`, of which `other` runs `program`. Consul exports only through a gateway.
fn start_peers(other: &str, program: &FilePath) -> ([MeshCluster; 2], RunningProxy) {
    let scratch = Scratch::new(&format!("ports-other-{other}")).unwrap();
    let [east, west] = ["east", "west"].map(|name| {
        let spec = ClusterSpec::new(name).with_hcl("disable_update_check = true");
        if name == other { spec.with_binary(program) } else { spec }.start(&scratch)
    });
    let gateway = start_gateway(&east, Proxy::Envoy);
    mesh::peer(&east, &west);
    ([east, west], gateway)
}

fn import_from(program: &FilePath) {
    let ([east, west], _gateway) = start_peers("east", program);
    let application = Application::start();
    let _sidecars = start_services(&application, &east, &[]);
    let names = ["web-envoy", "web-builtin"];
    let (_callers, paths) = start_callers(&west, &names, Some("remote"), &["", "admin"]);
    application.reach(to(&paths, ""), MAIN);
    application.assert_failure(to(&paths, "admin"));
}

fn export_to(program: &FilePath, callers: &[&str]) {
    let ([east, west], _gateway) = start_peers("west", program);
    let application = Application::start();
    let _sidecars = start_services(&application, &east, &PORTS);
    let (_callers, paths) = start_callers(&west, callers, Some("remote"), &[""]);
    application.reach(&paths, MAIN);
    assert_rejects_ports(&west);
}

/// An agent that ignored these fields would send a call for a named port to the default one.
fn assert_rejects_ports(cluster: &MeshCluster) {
    let upstream =
        json!({"DestinationName": "api", "DestinationPort": "admin", "LocalBindPort": 1});
    let port = json!({"Name": MAIN, "Port": 1, "Default": true});
    for proxy in [json!({"Upstreams": [upstream]}), json!({"LocalServicePorts": [port]})] {
        let body =
            json!({"Name": "new", "Port": 1, "Connect": {"SidecarService": {"Proxy": proxy}}});
        let reply = cluster.agent().request("PUT", "/v1/agent/service/register", &body.to_string());
        assert_eq!(reply.unwrap().status, 400, "{body}");
    }
}

#[test]
#[ignore = "release: upgrade"]
fn exporter_of_the_last_release_serves_only_its_default_port() {
    import_from(&binary::last_release());
}

#[test]
#[ignore = "release: consul"]
fn consul_as_exporter_serves_only_its_default_port() {
    import_from(&binary::oracle());
}

#[test]
#[ignore = "release: upgrade"]
fn importer_of_the_last_release_calls_the_default_port() {
    export_to(&binary::last_release(), &["web-envoy", "web-builtin"]);
}

#[test]
#[ignore = "release: consul"]
fn consul_as_importer_calls_the_default_port() {
    // Consul's built-in proxy cannot call a peer.
    export_to(&binary::oracle(), &["web-envoy"]);
}

#[test]
#[ignore = "release: upgrade"]
fn client_agent_of_the_last_release_carries_no_call_to_a_wrong_port() {
    let [mut east, west] = start_clusters("ports-old-agent");
    let application = Application::start();
    let _sidecars = start_services(&application, &east, &PORTS);
    let spec = east.datacenter.define(OLD_AGENT, Role::Client);
    spec.binary = binary::last_release();
    spec.grpc_port = Some(product_tests::ports::free_port());
    east.datacenter.launch(OLD_AGENT);
    east.node = OLD_AGENT.to_owned();
    east.wait_for("/v1/connect/ca/roots", |roots| roots["Roots"][0]["Active"] == true);
    assert_rejects_ports(&east);
    let names = ["web-envoy", "web-builtin"];
    let (_local_callers, local) = start_callers(&east, &names, None, &[""]);
    application.reach(&local, MAIN);

    mesh::peer(&east, &west);
    let (_callers, paths) = start_callers(&west, &names, Some("remote"), &["", "admin", "unknown"]);
    for proxy in Proxy::ALL {
        let gateway = east.start_gateway(&GatewaySpec::mesh().id(&format!("{proxy:?}")), proxy);
        for service in SERVICES {
            let path = format!("/v1/health/connect/{service}?peer=east");
            west.wait_for(&path, |rows| rows[0]["Service"]["Port"] == gateway.port);
        }
        // The gateway passes the ClientHello of a TCP call through, and terminates an HTTP one.
        let is_tcp = |path: &&Path| path.description.contains("tcp");
        application.reach(to(&paths, "admin").filter(is_tcp), "first");
        application.reach(to(&paths, ""), MAIN);
        application.wait_for_failure(to(&paths, "admin").filter(|path| !is_tcp(path)));
        application.assert_failure(to(&paths, "unknown"));
        east.deregister(&gateway.id);
    }
}

/// Runs the built-in proxy of the last release at an agent of this one, as during an upgrade.
pub(crate) fn start_released_sidecar(cluster: &MeshCluster, service: &Service) -> Process {
    let mut command = agent::consul_command(&binary::last_release());
    command.env("CONSUL_HTTP_ADDR", format!("127.0.0.1:{}", cluster.agent().spec.http_port));
    command.args(["connect", "proxy", "-sidecar-for", &service.id]);
    cluster.scratch.spawn(&format!("released-{}", service.id), command).unwrap()
}

#[test]
#[ignore = "release: upgrade"]
fn running_proxy_of_the_last_release_carries_no_call_to_a_wrong_port() {
    let scratch = Scratch::new("ports-old-proxy").unwrap();
    let cluster = ClusterSpec::new("east").start(&scratch);
    let application = Application::start();

    // As a caller, it cannot select a port.
    let _sidecars = start_services(&application, &cluster, &PORTS);
    let ports = &["", "admin"];
    let caller =
        Caller { name: "web", proxy: Proxy::BuiltIn, mode: None, destinations: &SERVICES, ports };
    let (web, paths) = caller.register(&cluster);
    let _web = start_released_sidecar(&cluster, &web);
    application.reach(to(&paths, ""), MAIN);
    application.assert_failure(to(&paths, "admin"));

    // As a sidecar, it cannot tell the ports apart, so a list closes it.
    let destinations = &["tcp-old", "http-old"];
    let services = destinations.map(|it| application.register(&cluster, it, protocol(it), &[]));
    let _old = services.each_ref().map(|service| start_released_sidecar(&cluster, service));
    let mut paths = Vec::new();
    let _callers = ["new-envoy", "new-builtin"].map(|name| {
        let proxy = proxy_of(name);
        let (service, own) = Caller { name, proxy, destinations, ..caller }.register(&cluster);
        paths.extend(own);
        cluster.start_sidecar(&service, proxy)
    });
    application.reach(to(&paths, ""), MAIN);
    services.iter().for_each(|service| application.set_ports(&cluster, service, &PORTS));
    application.wait_for_failure(to(&paths, ""));
    application.assert_failure(to(&paths, "admin"));
    services.iter().for_each(|service| application.set_ports(&cluster, service, &[]));
    application.reach(to(&paths, ""), MAIN);
}
