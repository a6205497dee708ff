//! Intentions that deny the call, or that nearly allow it.

use serde_json::{Value, json};

use super::fault::Fault;
use super::system::Side::Destination;
use super::system::System;

const CREATE: &str = "consul intention create";

fn set_action(system: &System, source: &str, action: &str) {
    system.set_intentions(&json!([system.source(source, &json!({"Action": action}))]));
}

fn set_permission(system: &mut System, permission: &Value) {
    system.use_http(&["api"]);
    system.set_intentions(&json!([system.source("web", &json!({"Permissions": [permission]}))]));
    system.end_pooled_connections();
    // The protocol cannot change back while an intention has permissions.
    system.on_restore(|system| system.allow_web());
}

pub(super) fn l4() -> Vec<Fault> {
    vec![
        Fault::new("no intention exists", |system| {
            system.cluster(Destination).delete_config("service-intentions", "api");
        })
        .broken(Destination, "intention.missing", &["no intention allows web to call api"])
        .fixed_by(CREATE),
        Fault::new("an intention denies the caller", |system| set_action(system, "web", "deny"))
            .broken(Destination, "intention.denied", &["an intention forbids web to call api"])
            .fixed_by(CREATE),
        Fault::new("a wildcard denies the caller", |system| set_action(system, "*", "deny"))
            .broken(Destination, "intention.denied", &["an intention forbids web to call api"])
            .explained(&["Intention: "])
            .fixed_by(CREATE),
        Fault::new("the intention's source is misspelled", |system| {
            set_action(system, "webb", "allow");
        })
        .broken(Destination, "intention.missing", &["no intention allows web to call api"])
        .explained(&["Near miss", "names the source webb, not web"])
        .fixed_by(CREATE),
    ]
}

pub(super) fn l7() -> Vec<Fault> {
    vec![
        Fault::new("an L7 intention denies every request", |system| {
            set_permission(system, &json!({"Action": "deny", "HTTP": {"PathPrefix": "/"}}));
        })
        .broken(
            Destination,
            "intention.l7-denied",
            &["allows no request", "Add a permission"],
        ),
        Fault::new("an L7 intention allows only another path", |system| {
            set_permission(system, &json!({"Action": "allow", "HTTP": {"PathPrefix": "/health"}}));
        })
        .broken(Destination, "inbound.denied", &["denies the calls", "intention explain"])
        .explained(&["path prefix /health", "Any other request is denied"]),
        Fault::new("an intention requires a JWT", |system| {
            let provider = json!({
                "Kind": "jwt-provider", "Name": "sso", "Issuer": "sso",
                "JSONWebKeySet": {"Local": {"Filename": "keys.json"}},
            });
            system.add_config(Destination, provider);
            system.cluster(Destination).write_config(&json!({
                "Kind": "service-intentions", "Name": "api",
                "JWT": {"Providers": [{"Name": "sso"}]},
                "Sources": [system.source("web", &json!({"Action": "allow"}))],
            }));
            system.on_restore(|system| system.allow_web());
        })
        .broken(Destination, "listener.closed", &["requires a JWT", "Remove JWT"]),
    ]
}

pub(super) fn peers() -> Vec<Fault> {
    vec![
        Fault::new("the intention lacks Peer", |system| {
            system.set_intentions(&json!([{"Name": "web", "Action": "allow"}]));
        })
        .broken(Destination, "intention.missing", &["only if its Peer names the peer"])
        .explained(&["Near miss", "lacks Peer"])
        .fixed_by(CREATE),
        Fault::new("the intention names another peer", |system| {
            system.set_intentions(&json!([{"Name": "web", "Peer": "north", "Action": "allow"}]));
        })
        .broken(Destination, "intention.missing", &["only if its Peer names the peer"])
        .explained(&["Near miss", "names peer north, not west"])
        .fixed_by(CREATE),
    ]
}
