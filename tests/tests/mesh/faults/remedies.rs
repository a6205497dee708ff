//! Proxies that run, but with the wrong token or with a configuration that they reject.

use product_tests::mesh::{self, GatewaySpec, Proxy};
use product_tests::scratch::Scratch;
use serde_json::json;

use super::caller::printed_token;
use super::fault::{Fault, plant_each};
use super::report::expect_output;
use super::system::Side::{Caller, Destination};
use super::system::{Side, System};

const FOR_API: &str = "consul acl token create -partition=";
const FOR_GATEWAY: &str = "-service-identity=mesh-gateway -policy-name=";
const MESH: &str = "lacks the mesh permission";

fn use_other_token(system: &mut System, side: Side) {
    let token = system.cluster(side).create_token(&["billing"], "");
    system.restart_sidecar_with(side, token);
}

fn drop_mesh_rule(system: &mut System, side: Side) {
    let token = system.cluster(side).create_token(&["mesh-gateway"], "");
    system.restart_gateway_with(side, token);
}

fn sidecar_tokens() -> Vec<Fault> {
    vec![
        Fault::new("the caller has another service's token", |it| use_other_token(it, Caller))
            .broken(Caller, "proxy.token-rejected", &["lacks service:write on web"])
            .fixed_by("consul acl token create -partition=")
            .followed_by(|it, output| it.restart_sidecar_with(Caller, printed_token(output))),
        Fault::new("the destination has another token", |it| use_other_token(it, Destination))
            .broken(Destination, "sidecar.token", &["lacks service:write on api"])
            .also(Destination, "troubleshoot proxies", &["lacks service:write on api", FOR_API])
            .peering_doctor(Destination, &["lacks service:write on api", FOR_API])
            .fixed_by(FOR_API)
            .followed_by(|it, output| it.restart_sidecar_with(Destination, printed_token(output))),
    ]
}

fn gateway_tokens() -> Vec<Fault> {
    vec![
        Fault::new("the local gateway has no mesh rule", |it| drop_mesh_rule(it, Caller))
            .broken(Caller, "local-gateway.unhealthy", &[MESH])
            .fixed_by("consul acl policy create")
            .followed_by(|it, output| it.restart_gateway_with(Caller, printed_token(output))),
        Fault::new("the peer's gateway has no mesh rule", |it| drop_mesh_rule(it, Destination))
            .broken(Destination, "gateway.token", &[MESH, "mesh:write"])
            .also(Destination, "troubleshoot proxies", &[MESH, FOR_GATEWAY])
            .peering_doctor(Destination, &[MESH, FOR_GATEWAY])
            .fixed_by("consul acl policy create"),
    ]
}

fn rejections() -> Vec<Fault> {
    vec![
        Fault::new("the access log's directory is missing", |system| {
            let logs = json!({"Enabled": true, "Type": "file", "Path": "/nonexistent/access.log"});
            let entry = json!({"Kind": "proxy-defaults", "Name": "global", "AccessLogs": logs});
            system.add_config(Destination, entry);
        })
        .broken(Destination, "gateway.config", &["AccessLogs.Path"])
        .also(Destination, "troubleshoot proxies", &["/nonexistent", "AccessLogs.Path"])
        .peering_doctor(Destination, &["AccessLogs.Path"]),
    ]
}

#[test]
fn remedies_for_envoy_follow_from_the_cause() {
    let scratch = Scratch::new("remedies-envoy").unwrap();
    let mut system = System::peered(&scratch, Proxy::Envoy);
    system.add_gateways();
    plant_each(&mut system, &[sidecar_tokens, gateway_tokens, rejections]);

    let east = system.cluster(Destination);
    let spec = GatewaySpec { rules: String::new(), ..GatewaySpec::mesh().id("unverified") };
    let _gateway = east.start_gateway(&spec, Proxy::BuiltIn);
    mesh::wait("a gateway that is not in use is explained too", || {
        expect_output(east.agent(), "peering doctor", Some(0), &[MESH, FOR_GATEWAY])
    });
}

#[test]
fn built_in_proxy_with_another_token_is_not_reported_as_stopped() {
    let scratch = Scratch::new("remedies-built-in").unwrap();
    plant_each(&mut System::local(&scratch, Proxy::BuiltIn), &[sidecar_tokens]);
}
