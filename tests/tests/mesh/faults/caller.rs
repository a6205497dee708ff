//! Faults of the caller's sidecar, upstream, discovery chain and tokens.

use product_tests::mesh::{Proxy, Token};
use serde_json::json;

use super::fault::Fault;
use super::system::Side::{Caller, Destination};
use super::system::{self, Hop, System};
use crate::backend::HttpBackend;

const CREATE_TOKEN: &str = "consul acl token create -partition=";
/// Start of a command that pipes an entry into `consul config write`.
pub(super) const WRITE_ENTRY: &str = "printf %s '{";

pub(super) fn sidecar() -> Vec<Fault> {
    vec![
        Fault::new("the caller has no sidecar", |system| system.remove_sidecar(Caller)).broken(
            Caller,
            "source.no-sidecar",
            &["web has no sidecar", "sidecar_service"],
        ),
        Fault::new("the caller's sidecar is stopped", |system| system.stop(Hop::Sidecar(Caller)))
            .broken(Caller, "proxy.disconnected", &["is disconnected", "Start it on that node"])
            .fixed_by("consul connect ")
            .followed_by(|system, _| system.start_proxy(Hop::Sidecar(Caller)))
            .also(Caller, "troubleshoot proxies", &["web-sidecar-proxy", "is disconnected"]),
        Fault::new("the caller's sidecar is frozen", |system| system.freeze(Hop::Sidecar(Caller)))
            .broken(Caller, "proxy.frozen", &["web-sidecar-proxy", "not respond", "restart it"]),
        Fault::new("the caller's sidecar has no token", start_sidecar_without_token).broken(
            Caller,
            "proxy.never-connected",
            &["never connected", "ACLs may hide", "-token-file"],
        ),
        Fault::new("another program has the upstream's port", |system| {
            system.stop(Hop::Sidecar(Caller));
            let other = HttpBackend::start_on("another program", system.web.upstream("api"));
            system.start_proxy(Hop::Sidecar(Caller));
            system.on_restore(move |_| drop(other));
        })
        .broken(Caller, "upstream.rejected", &["already in use", "another local_bind_port"])
        .also(Caller, "troubleshoot proxies", &["web-sidecar-proxy", "already in use"]),
        Fault::new("another program has the port of another upstream", |system| {
            let other = HttpBackend::start("another program");
            let upstream = json!({"DestinationName": "db", "LocalBindPort": other.port});
            system.on_restore(move |_| drop(other));
            system.edit_sidecar(Caller, |sidecar| {
                sidecar["Proxy"]["Upstreams"].as_array_mut().unwrap().push(upstream);
            });
        })
        .unknown(Caller, "proxy.rejected", &["already in use"])
        .call_succeeds(),
        Fault::new("the caller's sidecar has an unsupported setting", |system| {
            let config = json!({"xds_fetch_timeout_ms": 100});
            system.edit_sidecar(Caller, |sidecar| sidecar["Proxy"]["Config"] = config);
        })
        .warning(Caller, "proxy.unsupported", &["xds_fetch_timeout_ms has no effect"]),
    ]
}

/// Envoy goes on calling its upstreams when its token is rejected.
pub(super) fn envoy() -> Vec<Fault> {
    vec![
        Fault::new("the caller's token is deleted", |it| it.delete_token(Hop::Sidecar(Caller)))
            .unknown(Caller, "proxy.token-rejected", &["rejected token", "its calls may work"])
            .call_succeeds()
            .fixed_by(CREATE_TOKEN)
            .followed_by(restart_with_printed_token),
    ]
}

pub(super) fn built_in() -> Vec<Fault> {
    vec![
        Fault::new("the caller's token is deleted", |system| {
            assert_eq!(system.kind(), Proxy::BuiltIn);
            system.delete_token(Hop::Sidecar(Caller));
        })
        .broken(Caller, "proxy.token-rejected", &["has a rejected token"])
        .also(Caller, "troubleshoot proxies", &["web-sidecar-proxy", "rejected token"])
        .fixed_by(CREATE_TOKEN)
        .followed_by(restart_with_printed_token),
    ]
}

fn restart_with_printed_token(system: &mut System, output: &str) {
    system.restart_sidecar_with(Caller, printed_token(output));
}

pub(super) fn printed_token(output: &str) -> Token {
    let field = |name: &str| {
        output.lines().find_map(|line| line.strip_prefix(name)).unwrap().trim().to_owned()
    };
    Token { accessor: field("AccessorID:"), secret: field("SecretID:") }
}

/// Makes the calls from a second instance, whose sidecar has never had a configuration.
fn start_sidecar_without_token(system: &mut System) {
    let cluster = system.cluster(Caller);
    let web = cluster.register(system::web_spec(system.is_peered()).id("web-2"));
    let flags = ["-sidecar-for", "web-2"];
    let sidecar = cluster.start_proxy(&web.proxy_id, web.public_port, system.kind(), &flags, None);
    let first = std::mem::replace(&mut system.web, web);
    system.on_restore(move |system| {
        drop(sidecar);
        system.cluster(Caller).deregister("web-2");
        system.web = first;
    });
}

pub(super) fn upstream() -> Vec<Fault> {
    vec![
        Fault::new("the upstream names a port that the destination lacks", |system| {
            let number = system.application_port();
            system.edit_sidecar(Destination, |sidecar| {
                sidecar["Proxy"]["LocalServicePorts"] =
                    json!([{"Name": "http", "Port": number, "Default": true}]);
            });
            system.edit_upstream(|upstream| upstream["DestinationPort"] = json!("grpc"));
        })
        .broken(
            Caller,
            "endpoints.unknown-port",
            &["no port grpc; its ports are: http", "destination_port"],
        )
        .also(Caller, "troubleshoot traffic", &["port grpc", "its ports are: http"]),
        Fault::new("the caller has no upstream", |system| {
            system.edit_sidecar(Caller, |sidecar| sidecar["Proxy"]["Upstreams"] = json!([]));
        })
        .broken(
            Caller,
            "upstream.missing",
            &["has no upstream for api", "destination_name"],
        ),
        Fault::new("the upstream is misspelled", |system| {
            system.edit_upstream(|upstream| upstream["DestinationName"] = json!("apii"));
        })
        .broken(
            Caller,
            "upstream.missing",
            &["apii may be a misspelling", "destination_name"],
        ),
    ]
}

/// Faults that only a destination in the caller's cluster can have.
pub(super) fn local() -> Vec<Fault> {
    vec![
        Fault::new("the destination is not registered", System::deregister_destination).broken(
            Caller,
            "destination.missing",
            &["api is not registered", "consul services register"],
        ),
        Fault::new("the upstream names another namespace", |system| {
            system.edit_upstream(|upstream| upstream["DestinationNamespace"] = json!("team"));
        })
        .broken(Caller, "upstream.other-target", &["for team/api, not api", "_namespace"]),
        Fault::new("DNS omits a service in maintenance", |system| {
            system.start_maintenance(Destination, "-service=api");
            system.set_flags("-dns".to_owned());
        })
        .broken(Caller, "instances.unhealthy", &["no healthy instance", "kernel-upgrade"])
        .fixed_by("CONSUL_NAMESPACE=default consul maint -disable -service api"),
        Fault::new("the upstream names another datacenter", |system| {
            system.edit_upstream(|upstream| upstream["Datacenter"] = json!("north"));
        })
        .broken(
            Caller,
            "route.other-datacenter",
            &["other datacenters", "destination_peer"],
        ),
        Fault::new("the sidecar's token cannot read its upstream", |system| {
            let rules = r#"service_prefix "web" { policy = "write" }"#;
            let token = system.cluster(Caller).create_token(&[], rules);
            system.restart_sidecar_with(Caller, token);
        })
        .broken(Caller, "token.upstream-hidden", &["may not read api", "Restart the sidecar"])
        .fixed_by(CREATE_TOKEN)
        .followed_by(restart_with_printed_token),
        Fault::new("another service's sidecar has the destination's address", |system| {
            system.misdirect(system.web.public_port);
        })
        .broken(
            Caller,
            "certificate.untrusted",
            &["is rejected", "this service's own sidecar"],
        ),
    ]
}

pub(super) fn routing() -> Vec<Fault> {
    vec![
        Fault::new("a resolver redirects to a missing service", |system| {
            let resolver =
                json!({"Kind": "service-resolver", "Name": "api", "Redirect": {"Service": "gone"}});
            system.add_config(Caller, resolver);
        })
        .broken(Caller, "route.missing-target", &["gone is not registered", "service-resolver"])
        .fixed_by(WRITE_ENTRY),
        Fault::new("the default subset is empty", |system| {
            let resolver = json!({
                "Kind": "service-resolver", "Name": "api", "DefaultSubset": "v2",
                "Subsets": {"v2": {"Filter": "Service.Meta.version == v2"}},
            });
            system.add_config(Caller, resolver);
        })
        .broken(Caller, "route.empty-subset", &["version == v2", "Correct its service-resolver"])
        .fixed_by(WRITE_ENTRY),
        Fault::new("a splitter sends requests to a missing service", |system| {
            system.use_http(&["api", "gone"]);
            let splits = json!([{"Weight": 99.5, "Service": "gone"}, {"Weight": 0.5}]);
            let splitter = json!({"Kind": "service-splitter", "Name": "api", "Splits": splits});
            system.add_config(Caller, splitter);
        })
        .broken(Caller, "route.missing-target", &["99.5% of requests to gone", "removes the split"])
        .fixed_by(WRITE_ENTRY),
        Fault::new("a router sends one path to a missing service", |system| {
            system.use_http(&["api", "gone"]);
            let router = json!({"Kind": "service-router", "Name": "api", "Routes": [
                {"Match": {"HTTP": {"PathPrefix": "/orders"}}, "Destination": {"Service": "gone"}},
            ]});
            system.add_config(Caller, router);
        })
        .broken(Caller, "route.missing-target", &["requests for /orders to gone", "-router"])
        .fixed_by(WRITE_ENTRY),
    ]
}

pub(super) fn tokens() -> Vec<Fault> {
    vec![
        Fault::new("the operator's token may read nothing", |system| {
            let token = system.cluster(Caller).create_token(&[], "");
            system.set_flags(format!("-token={}", token.secret));
        })
        .unknown(Caller, "source.hidden", &["needs service:read", "consul cluster login"])
        .call_succeeds(),
        Fault::new("DNS has no token", |system| {
            system.cluster(Caller).request("PUT", "/v1/agent/token/dns", &json!({"Token": ""}));
            system.on_restore(|system| system::grant_dns_token(system.cluster(Caller)));
            system.set_flags("-dns".to_owned());
        })
        .broken(Caller, "dns.token", &["may not read api", "NXDOMAIN"])
        .peering_doctor(Caller, &["DNS token"])
        .fixed_by("(token=$(consul acl token create"),
    ]
}
