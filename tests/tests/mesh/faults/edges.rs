//! Calls whose ends are not two plain sidecars: gateways, prepared queries and other proxy modes.

use std::net::{Ipv4Addr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use product_tests::mesh::{GatewaySpec, Proxy, RunningProxy};
use product_tests::ports;
use serde_json::{Value, json};

use super::fault::Fault;
use super::system::Side::{Caller, Destination};
use super::system::System;
use crate::backend;

pub(super) fn sources() -> Vec<Fault> {
    vec![
        Fault::new("the caller's proxy is configured by flags", start_proxy_with_flags)
            .unknown(Caller, "source.not-a-sidecar", &["configured by flags", "-upstream"])
            .call_succeeds(),
        Fault::new("the caller is an ingress gateway", |system| {
            let gateway = start_ingress_gateway(system);
            system.on_restore(move |_| drop(gateway));
        })
        .unknown(Caller, "proxy.unverified", &["gateway edge", "not seen to respond"])
        .call_succeeds(),
        Fault::new("the ingress gateway is stopped", |system| {
            let mut gateway = start_ingress_gateway(system);
            gateway.wait("it serves the call", |_| system.call());
        })
        .broken(Caller, "proxy.disconnected", &["gateway edge", "-gateway ingress"]),
        Fault::new("traffic is not redirected to a transparent proxy", |system| {
            let settings = json!({"OutboundListenerPort": ports::free_port()});
            let proxy = json!({"Mode": "transparent", "TransparentProxy": settings});
            system.edit_sidecar(Caller, |sidecar| sidecar["Proxy"] = proxy);
        })
        .unknown(
            Caller,
            "upstream.transparent",
            &["has a route to api", "redirect-traffic"],
        ),
        Fault::new("the caller also runs on another machine", register_far_caller)
            .unknown(Caller, "reach.other-node", &["network from node far was not tested"])
            .call_succeeds(),
    ]
}

fn start_proxy_with_flags(system: &mut System) {
    system.remove_sidecar(Caller);
    let (cluster, port) = (system.cluster(Caller), system.web.upstream("api"));
    let token = cluster.create_token(&["web"], "");
    let flags = ["-service", "web", "-upstream", &format!("api:{port}")];
    let proxy = cluster.start_proxy("web-flags", port, Proxy::BuiltIn, &flags, Some(token));
    system.on_restore(move |_| drop(proxy));
}

fn start_ingress_gateway(system: &mut System) -> RunningProxy {
    let port = ports::free_port();
    let listeners = json!([{"Port": port, "Protocol": "tcp", "Services": [{"Name": "api"}]}]);
    let entry = json!({"Kind": "ingress-gateway", "Name": "edge", "Listeners": listeners});
    system.add_config(Caller, entry);
    system.set_intentions(&json!([{"Name": "edge", "Action": "allow"}]));
    system.set_source("edge", port);
    system.on_restore(|system| system.cluster(Caller).deregister("edge"));
    system.cluster(Caller).start_gateway(&GatewaySpec::ingress("edge"), Proxy::Envoy)
}

/// The sidecar has a loopback address, so the node's own address is never dialed.
fn register_far_caller(system: &mut System) {
    let upstreams = json!([{"DestinationName": "api", "LocalBindPort": ports::free_port()}]);
    let sidecar = json!({
        "Kind": "connect-proxy", "Service": "web-sidecar-proxy",
        "Address": "127.0.0.1", "Port": ports::free_port(),
        "Proxy": {"DestinationServiceName": "web", "Upstreams": upstreams},
    });
    let registration = json!({"Node": "far", "Address": "192.0.2.7", "Service": sidecar});
    system.cluster(Caller).request("PUT", "/v1/catalog/register", &registration);
    system.on_restore(|system| {
        system.cluster(Caller).request("PUT", "/v1/catalog/deregister", &json!({"Node": "far"}));
    });
}

pub(super) fn queries() -> Vec<Fault> {
    vec![
        Fault::new("the upstream is a prepared query", |it| call_through_query(it, &[])).harmless(),
        Fault::new("the prepared query matches nothing", |it| call_through_query(it, &["v2"]))
            .broken(Caller, "upstream.empty-query", &["no healthy instance", "the query's tags"]),
        Fault::new("the prepared query does not exist", |system| {
            system.edit_upstream(|upstream| upstream["DestinationType"] = json!("prepared_query"));
        })
        .broken(Caller, "upstream.unknown-query", &["no prepared query", "/v1/query"]),
    ]
}

fn call_through_query(system: &mut System, tags: &[&str]) {
    let query = json!({"Name": "nearest", "Service": {"Service": "api", "Tags": tags}});
    let created = system.cluster(Caller).request("POST", "/v1/query", &query);
    let path = format!("/v1/query/{}", created["ID"].as_str().unwrap());
    system.on_restore(move |it| drop(it.cluster(Caller).request("DELETE", &path, &Value::Null)));
    system.edit_upstream(|upstream| {
        upstream["DestinationType"] = json!("prepared_query");
        upstream["DestinationName"] = json!("nearest");
    });
}

pub(super) fn destinations() -> Vec<Fault> {
    vec![
        Fault::new("the destination is behind a terminating gateway", |system| {
            let gateway = start_terminating_gateway(system);
            system.on_restore(move |_| drop(gateway));
        })
        .harmless(),
        Fault::new("the terminating gateway is stopped", |system| {
            let mut gateway = start_terminating_gateway(system);
            gateway.wait("it serves the call", |_| system.call());
        })
        .broken(Destination, "gateway.down", &["terminating gateway of api", "is down"]),
        Fault::new("the terminating gateway denies the caller", |system| {
            let gateway = start_terminating_gateway(system);
            system.on_restore(move |_| drop(gateway));
            system.cluster(Destination).delete_config("service-intentions", "api");
        })
        .broken(Destination, "intention.missing", &["no intention allows web to call api"])
        .fixed_by("consul intention create"),
        Fault::new("the application closes every connection", close_every_connection).broken(
            Destination,
            "inbound.reset",
            &["closes the connections", "application's log"],
        ),
    ]
}

fn start_terminating_gateway(system: &mut System) -> RunningProxy {
    system.remove_sidecar(Destination);
    let services = json!([{"Name": "api"}]);
    let entry = json!({"Kind": "terminating-gateway", "Name": "egress", "Services": services});
    system.add_config(Destination, entry);
    system.on_restore(|system| system.cluster(Destination).deregister("egress"));
    let gateway = GatewaySpec::terminating("egress", &["api"]);
    system.cluster(Destination).start_gateway(&gateway, system.kind())
}

fn close_every_connection(system: &mut System) {
    system.stop_application();
    let address = (Ipv4Addr::LOCALHOST, system.application_port());
    let listener = backend::listen(address.1);
    let is_over = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&is_over);
    let server = std::thread::spawn(move || {
        listener.incoming().take_while(|_| !flag.load(Ordering::SeqCst)).for_each(drop);
    });
    system.on_restore(move |_| {
        is_over.store(true, Ordering::SeqCst);
        drop(TcpStream::connect(address));
        server.join().unwrap();
    });
}
