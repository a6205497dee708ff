//! Faults of the caller's sidecar, upstream, discovery chain and tokens.

use product_tests::mesh::Proxy;
use serde_json::json;

use super::fault::Fault;
use super::system::Side::Caller;
use super::system::{self, Hop, System};
use crate::backend::HttpBackend;

pub(super) fn sidecar() -> Vec<Fault> {
    vec![
        Fault::new("the caller has no sidecar", |system| system.remove_sidecar(Caller)).broken(
            Caller,
            "source.no-sidecar",
            &["web has no sidecar", "sidecar_service"],
        ),
        Fault::new("the caller's sidecar is stopped", |system| system.stop(Hop::Sidecar(Caller)))
            .broken(Caller, "proxy.disconnected", &["is disconnected", "Start it on that node"])
            .also(Caller, "troubleshoot proxies", &["web-sidecar-proxy", "is disconnected"]),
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
        .broken(Caller, "proxy.rejected", &["already in use"])
        .also(Caller, "troubleshoot proxies", &["web-sidecar-proxy", "already in use"]),
        Fault::new("the caller's sidecar has an unsupported setting", |system| {
            let config = json!({"xds_fetch_timeout_ms": 100});
            system.edit_sidecar(Caller, |sidecar| sidecar["Proxy"]["Config"] = config);
        })
        .warning(Caller, "proxy.unsupported", &["xds_fetch_timeout_ms has no effect"]),
    ]
}

/// Envoy goes on calling its upstreams when its token is rejected.
pub(super) fn built_in() -> Vec<Fault> {
    vec![
        Fault::new("the caller's token is deleted", |system| {
            assert_eq!(system.kind(), Proxy::BuiltIn);
            system.delete_token(Hop::Sidecar(Caller));
        })
        .broken(Caller, "proxy.token-rejected", &["has a rejected token"])
        .also(Caller, "troubleshoot proxies", &["web-sidecar-proxy", "rejected token"]),
    ]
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
        .broken(
            Caller,
            "token.upstream-hidden",
            &["may not read api", "-service-identity=web"],
        ),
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
        .broken(
            Caller,
            "route.missing-target",
            &["gone is not registered", "service-resolver"],
        ),
        Fault::new("the default subset is empty", |system| {
            let resolver = json!({
                "Kind": "service-resolver", "Name": "api", "DefaultSubset": "v2",
                "Subsets": {"v2": {"Filter": "Service.Meta.version == v2"}},
            });
            system.add_config(Caller, resolver);
        })
        .broken(
            Caller,
            "route.empty-subset",
            &["version == v2", "Correct its service-resolver"],
        ),
        Fault::new("a router sends one path to a missing service", |system| {
            system.use_http(&["api", "gone"]);
            let router = json!({"Kind": "service-router", "Name": "api", "Routes": [
                {"Match": {"HTTP": {"PathPrefix": "/orders"}}, "Destination": {"Service": "gone"}},
            ]});
            system.add_config(Caller, router);
        })
        .broken(
            Caller,
            "route.missing-target",
            &["requests for /orders to gone", "-router"],
        ),
    ]
}

pub(super) fn tokens() -> Vec<Fault> {
    vec![
        Fault::new("the operator's token may read nothing", |system| {
            let token = system.cluster(Caller).create_token(&[], "");
            system.set_flags(format!("-token={}", token.secret));
        })
        .unknown(Caller, "source.hidden", &["needs service:read", "ACLs may hide"])
        .call_succeeds(),
        Fault::new("DNS has no token", |system| {
            system.cluster(Caller).request("PUT", "/v1/agent/token/dns", &json!({"Token": ""}));
            system.on_restore(|system| system::grant_dns_token(system.cluster(Caller)));
            system.set_flags("-dns".to_owned());
        })
        .broken(Caller, "dns.token", &["may not read api", "NXDOMAIN"])
        .peering_doctor(Caller, &["DNS token"])
        .fixed_by("consul acl token create"),
    ]
}
