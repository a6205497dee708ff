//! Faults of a call that passes through a mesh gateway in each cluster.

use product_tests::ports;
use serde_json::{Value, json};

use super::fault::Fault;
use super::report;
use super::system::Side::{Caller, Destination};
use super::system::{Hop, System};

const REMOTE: Hop = Hop::Gateway(Destination);

/// Faults of the gateways themselves.
pub(super) fn own() -> Vec<Fault> {
    vec![
        Fault::new("the local gateway is stopped", |system| system.stop(Hop::Gateway(Caller)))
            .broken(Caller, "local-gateway.unhealthy", &["no local mesh gateway", "-gateway=mesh"])
            .also(Caller, "troubleshoot proxies", &["mesh-gateway", "is disconnected"]),
        Fault::new("the peer's gateway is stopped", |system| system.stop(REMOTE))
            .broken(Destination, "gateway.down", &["mesh gateway", "is down", "consul-gateway"])
            .peering_doctor(Destination, &["mesh gateway"]),
        Fault::new("the peer's gateway is frozen", |system| system.freeze(REMOTE))
            .broken(Destination, "gateway.unresponsive", &["mesh gateway", "frozen"])
            .peering_doctor(Caller, &["no TLS handshake", "frozen"]),
        Fault::new("the token of the peer's gateway is deleted", |it| it.delete_token(REMOTE))
            .broken(Destination, "gateway.config", &["token was rejected", "restart it"])
            .also(Destination, "troubleshoot proxies", &["mesh-gateway", "rejected token"]),
    ]
}

/// Faults of the gateways' registrations, which are the same for either proxy.
pub(super) fn registrations() -> Vec<Fault> {
    vec![
        Fault::new("the local gateway is in maintenance", |system| {
            system.start_maintenance(Caller, "-service=mesh-gateway");
        })
        .broken(Caller, "local-gateway.unhealthy", &["no local mesh gateway", "kernel-upgrade"])
        .fixed_by("CONSUL_NAMESPACE=default consul maint -disable -service mesh-gateway"),
        Fault::new("the peer's gateway is in maintenance", |system| {
            system.start_maintenance(Destination, "-service=mesh-gateway");
        })
        .broken(Destination, "gateway.maintenance", &["is in maintenance", "end it"])
        .explained(&["kernel-upgrade", "consul maint -disable -service mesh-gateway"]),
        Fault::new("the WAN address of the peer's gateway is closed", close_wan_address).broken(
            Destination,
            "reach.failed",
            &["cannot connect", "refused", "address that it is registered with"],
        ),
    ]
}

fn close_wan_address(system: &mut System) {
    let gateway = json!({
        "Kind": "mesh-gateway", "Name": "mesh-gateway",
        "Address": "127.0.0.1", "Port": system.proxy(REMOTE).port,
        "TaggedAddresses": {"wan": {"Address": "127.0.0.1", "Port": ports::free_port()}},
    });
    system.cluster(Destination).request("PUT", "/v1/agent/service/register", &gateway);
    system.on_restore(|system| system.start_proxy(REMOTE));
}

/// Makes the peer's gateway terminate TLS.
fn export_http(system: &mut System) {
    system.use_http(&["api"]);
    let is_http = |rows: &Value| rows[0]["Service"]["Connect"]["PeerMeta"]["Protocol"] == "http";
    system.cluster(Caller).wait_for("/v1/health/connect/api?peer=east", is_http);
    // The caller may switch before the gateway, and then pools a connection that bypasses HTTP.
    let agent = system.cluster(Destination).agent();
    report::wait_until_healthy(agent, "troubleshoot proxies").unwrap();
    system.end_pooled_connections();
    system.wait_until_settled().unwrap();
}

/// Faults that the peer's gateway hides from the caller.
pub(super) fn behind() -> Vec<Fault> {
    vec![
        Fault::new("the sidecar behind the gateway is stopped", |system| {
            system.stop(Hop::Sidecar(Destination));
        })
        .broken(
            Destination,
            "sidecar.down",
            &["sidecar of api", "is down", "consul-proxy@api"],
        ),
        Fault::new("the gateway cannot reach the sidecar", |it| it.misdirect(ports::free_port()))
            .broken(Destination, "gateway.cannot-reach", &["cannot reach the proxy of api"])
            .peering_doctor(Caller, &["api: no TLS handshake", "cannot reach the sidecar"]),
    ]
}

/// Faults behind a gateway that terminates TLS.
pub(super) fn http() -> Vec<Fault> {
    vec![
        Fault::new("the export uses HTTP", export_http).harmless(),
        Fault::new("the gateway cannot forward requests to the sidecar", |system| {
            export_http(system);
            system.misdirect(ports::free_port());
        })
        .broken(Destination, "gateway.cannot-reach", &["status 503", "Allow connections"]),
        Fault::new("the sidecar behind an HTTP gateway is frozen", |system| {
            export_http(system);
            system.freeze(Hop::Sidecar(Destination));
        })
        // The agent notices first if the sidecar has yet to acknowledge a change.
        .broken(
            Destination,
            "inbound.slow|inbound.connect|sidecar.unresponsive",
            &["frozen"],
        ),
        Fault::new("the exporter's resolver redirects to a missing service", |system| {
            // The chain of a TCP export may not have other targets.
            system.use_http(&["api", "gone"]);
            let resolver =
                json!({"Kind": "service-resolver", "Name": "api", "Redirect": {"Service": "gone"}});
            system.add_config(Destination, resolver);
        })
        .broken(Destination, "destination.unregistered", &["a target of api", "Register it"])
        .explained(&["gone (a target of api)"]),
        Fault::new("no intention allows a request that the gateway forwards", |system| {
            system.use_http(&["api"]);
            system.cluster(Destination).delete_config("service-intentions", "api");
            system.end_pooled_connections();
        })
        .broken(Destination, "intention.missing", &["no intention allows web to call api"])
        .fixed_by("consul intention create"),
    ]
}
