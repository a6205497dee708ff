//! Faults that only a call between peers can have.

use product_tests::{mesh, ports};
use serde_json::{Value, json};

use super::caller::WRITE_ENTRY;
use super::disk;
use super::fault::Fault;
use super::system::Side::{Caller, Destination};
use super::system::{Hop, System};

const EXPORT: &str =
    "consul services export -partition default -namespace default -name api -consumer-peers west";

fn omit_peer(system: &mut System) {
    system.edit_upstream(|upstream| upstream["DestinationPeer"] = json!(""));
    system.set_destination("api");
}

fn redirect_to_peer(system: &mut System) {
    omit_peer(system);
    let redirect = json!({"Service": "api", "Peer": "east"});
    let resolver = json!({"Kind": "service-resolver", "Name": "api", "Redirect": redirect});
    system.add_config(Caller, resolver);
}

fn unexport(system: &System) {
    system.cluster(Destination).delete_config("exported-services", "default");
}

pub(super) fn upstream() -> Vec<Fault> {
    vec![
        Fault::new("destination_peer is omitted", |system| {
            omit_peer(system);
            // The remedy writes this entry.
            system.on_restore(|it| it.cluster(Caller).delete_config("service-resolver", "api"));
        })
        .broken(Caller, "upstream.peer-omitted", &["imported from east: set destination_peer"])
        .fixed_by(WRITE_ENTRY),
        Fault::new("a resolver redirects to the peer", redirect_to_peer).harmless(),
        Fault::new("destination_peer is misspelled", |system| {
            system.edit_upstream(|upstream| upstream["DestinationPeer"] = json!("eastt"));
        })
        .broken(
            Caller,
            "upstream.other-target",
            &["peer eastt", "Correct its destination_peer"],
        ),
        Fault::new("a resolver redirects to a peer that does not export", |system| {
            unexport(system);
            redirect_to_peer(system);
        })
        .broken(Destination, "export.missing", &["api is not exported by east"])
        .fixed_by(EXPORT),
    ]
}

pub(super) fn exports() -> Vec<Fault> {
    vec![
        Fault::new("the service is not exported", |system| unexport(system))
            .broken(Destination, "export.missing", &["api is not exported by east"])
            .fixed_by(EXPORT),
        Fault::new("the service is exported to another peer", |system| {
            system.cluster(Destination).export(&["api"], "north");
        })
        .broken(Destination, "export.missing", &["api is not exported by east"])
        .explained(&["exported only to: north"])
        .fixed_by(EXPORT),
        Fault::new("the export is misspelled", |system| {
            system.cluster(Destination).export(&["apii"], "west");
        })
        .broken(Destination, "export.missing", &["api is not exported by east"])
        .explained(&["Near miss: apii"])
        .fixed_by(EXPORT),
        Fault::new("the export is not registered", System::deregister_destination).broken(
            Destination,
            "destination.unregistered",
            &["no instance of api is registered", "consul services register"],
        ),
        Fault::new("the service is registered with 127.0.0.1", register_on_loopback)
            .broken(Destination, "import.loopback", &["loopback address", "a routable address"])
            .peering_doctor(Destination, &["api: exported with a loopback address"])
            .peering_doctor(Caller, &["api: east exports it with a loopback address"]),
    ]
}

/// Moves `api` to a node on another machine, with an address at which callers find their own
/// sidecar. The node's own address is never dialed.
fn register_on_loopback(system: &mut System) {
    system.deregister_destination();
    let application = json!({"Service": "api", "Address": "127.0.0.1", "Port": ports::free_port()});
    let sidecar = json!({
        "Kind": "connect-proxy", "Service": "api-sidecar-proxy",
        "Address": "127.0.0.1", "Port": system.web.public_port,
        "Proxy": {"DestinationServiceName": "api", "DestinationServiceID": "api"},
    });
    for service in [application, sidecar] {
        let registration = json!({"Node": "far", "Address": "192.0.2.7", "Service": service});
        system.cluster(Destination).request("PUT", "/v1/catalog/register", &registration);
    }
    system.on_restore(|system| {
        let node = json!({"Node": "far"});
        system.cluster(Destination).request("PUT", "/v1/catalog/deregister", &node);
    });
}

pub(super) fn servers() -> Vec<Fault> {
    vec![
        Fault::new("the exporter's disk is full, and then its sidecar stops", |system| {
            disk::fill(system.cluster(Destination).agent());
            system.stop(Hop::Sidecar(Destination));
            system.on_restore(|system| {
                let server = system.cluster(Destination).agent();
                disk::free(server);
                mesh::wait("writes resume", || server.request_json("PUT", "/v1/kv/key", "value"));
            });
        })
        .broken(Destination, "destination.cannot-write", &["east cannot write", "Free disk space"])
        .also(Destination, "doctor", &["east-s1 cannot write"])
        .peering_doctor(Destination, &["cannot write"])
        .peering_doctor(Caller, &["cannot write"]),
        Fault::new("the peer deleted the peering", |system| {
            system.cluster(Destination).request("DELETE", "/v1/peering/west", &Value::Null);
            system.on_restore(|system| {
                let (east, west) = (system.cluster(Destination), system.cluster(Caller));
                west.request("DELETE", "/v1/peering/east", &Value::Null);
                for cluster in [east, west] {
                    cluster.wait_for("/v1/peerings", |rows| rows[0].is_null());
                }
                mesh::peer(east, west);
            });
        })
        .broken(Caller, "peering.ended", &["is TERMINATED", "a new peering token"])
        .peering_doctor(Caller, &["ENDED"]),
    ]
}

/// Envoy authorizes calls itself, so they do not wait for a frozen agent.
pub(super) fn silent_peer() -> Vec<Fault> {
    vec![
        Fault::new("the peer's server is frozen", |system| {
            system.cluster(Destination).agent().process.send_signal("STOP").unwrap();
            system.on_restore(|system| {
                system.cluster(Destination).agent().process.send_signal("CONT").unwrap();
            });
        })
        .unknown(
            Destination,
            "destination.unchecked",
            &["in east is unknown", "check that api is exported"],
        )
        .call_succeeds(),
    ]
}
