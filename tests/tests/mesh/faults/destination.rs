//! Faults of the destination's sidecar and application, in the caller's cluster or in a peer.

use product_tests::ports;
use serde_json::{Value, json};

use super::caller::printed_token;
use super::fault::Fault;
use super::system::Side::{Caller, Destination};
use super::system::{Hop, System};

const SIDECAR: Hop = Hop::Sidecar(Destination);

pub(super) fn sidecar() -> Vec<Fault> {
    vec![
        Fault::new("the destination has no sidecar", |system| system.remove_sidecar(Destination))
            .broken(Destination, "sidecar.missing", &["api has no sidecar", "sidecar_service"])
            .peering_doctor(Caller, &["api: imported without a sidecar"]),
        Fault::new("the destination's sidecar is stopped", |system| system.stop(SIDECAR))
            .broken(Destination, "sidecar.down", &["sidecar of api", "is down", "consul-proxy@api"])
            .also(Destination, "troubleshoot proxies", &["api-sidecar-proxy", "is disconnected"])
            .peering_doctor(Destination, &["api-sidecar-proxy"]),
        Fault::new("the destination's sidecar is frozen", |system| system.freeze(SIDECAR))
            .broken(Destination, "reach.no-handshake", &["no handshake", "frozen"])
            .peering_doctor(Caller, &["no TLS handshake", "frozen"]),
        Fault::new("the destination's token is deleted", |system| system.delete_token(SIDECAR))
            .broken(Destination, "sidecar.config", &["token was rejected", "restart it", "-token-file"])
            .fixed_by("consul acl token create -partition=")
            .followed_by(|it, output| it.restart_sidecar_with(Destination, printed_token(output)))
            .also(Destination, "troubleshoot proxies", &["api-sidecar-proxy", "rejected token"]),
        Fault::new("an authorizing Envoy extension closes the listener", |system| {
            let config = json!({"GrpcService": {"Target": {"Service": {"Name": "policy"}}}});
            let extensions = json!([{
                "Name": "builtin/ext-authz", "ConsulVersion": "< 1", "Arguments": {"Config": config},
            }]);
            let defaults =
                json!({"Kind": "service-defaults", "Name": "api", "EnvoyExtensions": extensions});
            system.add_config(Destination, defaults);
        })
        .broken(Destination, "listener.closed", &["closes every connection", "Remove it"])
        .explained(&["builtin/ext-authz"]),
    ]
}

pub(super) fn application() -> Vec<Fault> {
    vec![
        Fault::new("the application fails its check", |system| {
            let path = "/v1/agent/check/fail/service:api?note=out-of-memory";
            system.cluster(Destination).request("PUT", path, &Value::Null);
            system.on_restore(|system| system.cluster(Destination).set_check(&system.api, "pass"));
        })
        .broken(Destination, "application.down", &["fails its health check", "Start the app"])
        .explained(&["out-of-memory"]),
        Fault::new("the application is down while its check passes", System::stop_application)
            .broken(Destination, "application.refused", &["is not listening", "Start the app"]),
        Fault::new("the sidecar forwards to the wrong port", |system| {
            let port = json!(ports::free_port());
            system.edit_sidecar(Destination, |sidecar| sidecar["Proxy"]["LocalServicePort"] = port);
        })
        .broken(
            Destination,
            "application.port",
            &["a closed port", "Correct `local_service_port`"],
        ),
        Fault::new("the service is in maintenance", |system| {
            system.start_maintenance(Destination, "-service=api");
        })
        .broken(Destination, "application.maintenance", &["api on node", "is in maintenance"])
        .explained(&["kernel-upgrade"])
        .peering_doctor(Destination, &["kernel-upgrade"])
        .fixed_by("CONSUL_NAMESPACE=default consul maint -disable -service api"),
        Fault::new("the node is in maintenance", |system| {
            system.start_maintenance(Destination, "")
        })
        .broken(Destination, "node.maintenance", &["is in maintenance"])
        .explained(&["kernel-upgrade"])
        .fixed_by("consul maint -disable"),
    ]
}
