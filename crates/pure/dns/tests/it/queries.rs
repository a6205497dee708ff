//! Prepared query lookups.

use std::cell::RefCell;

use dns::{PreparedQueryCall, RecordType, Step, Transport};
use model::Scope;
use serde_json::json;
use state::{Executed, ServiceQuery};

use crate::{
    fixture::{Fixture, Instance},
    reply::{Edns, Reply, encode_query},
};

/// Builds a catalog with `web` on two local nodes and on one node imported from the peer `east`.
fn sample_catalog() -> Fixture {
    let mut fixture = Fixture::new();
    fixture.register(&Instance::new("n1", "10.0.0.1", "web", ""));
    fixture.register(&Instance::new("n2", "10.0.0.2", "web", ""));
    fixture.import("east", "web", &[Instance::new("e1", "10.9.0.1", "web", "")]);
    fixture
}

/// Sends a DNS query, with the prepared query `geo` stubbed to return the instances of `web` in
/// `scope`. Returns the reply and the arguments that the stub received.
fn query_with_stub(
    fixture: &Fixture,
    scope: &Scope,
    name: &str,
    kind: RecordType,
    edns: Edns,
) -> (Reply, String) {
    let call_args = RefCell::new(String::new());
    let execute = |call: &PreparedQueryCall<'_>| {
        let PreparedQueryCall { partition, name, subnet } = call;
        *call_args.borrow_mut() = format!("{partition}/{name} {subnet:?}");
        let query = ServiceQuery {
            scope: scope.clone(),
            namespace: "default".into(),
            name: "web".into(),
            connect: false,
            tags: Vec::new(),
        };
        let mut nodes = fixture.store.query(&query);
        nodes.reverse();
        let executed = json!({
            "service": "web", "namespace": "default", "nodes": [], "ttl": "7s", "scope": scope,
            "failovers": 0,
        });
        let executed: Executed = serde_json::from_value(executed).unwrap();
        (*name == "geo").then_some(Executed { nodes, ..executed })
    };
    let packet = encode_query(name, kind, edns);
    let step = fixture.with_responder(|responder| {
        responder.with_prepared_queries(&execute).respond(&packet, Transport::Udp)
    });
    let Step::Reply(bytes) = step else { panic!("{step:?}") };
    (Reply::decode(&bytes), call_args.into_inner())
}

#[test]
fn uses_order_and_ttl_of_prepared_query() {
    let (fixture, local) = (sample_catalog(), Scope::default());
    for name in ["geo.query.consul", "geo.query.dc1.consul"] {
        let (reply, call_args) =
            query_with_stub(&fixture, &local, name, RecordType::A, Edns::Size(1232));
        let line = |ip: &str| format!("{name}. 7 IN A {ip}");
        assert_eq!(reply.answers(), [line("10.0.0.2"), line("10.0.0.1")]);
        assert_eq!(call_args, "default/geo None");
    }
    let srv = "_geo._tcp.query.consul";
    let (reply, _) = query_with_stub(&fixture, &local, srv, RecordType::Srv, Edns::Size(1232));
    assert_eq!(reply.values(), ["1 1 8080 n1.node.dc1.consul.", "1 1 8080 n2.node.dc1.consul."]);
}

#[test]
fn srv_targets_of_peer_instances_name_the_peer() {
    let (fixture, east) = (sample_catalog(), Scope::peer("default", "east"));
    let (reply, _) =
        query_with_stub(&fixture, &east, "geo.query.consul", RecordType::Srv, Edns::Size(1232));
    assert_eq!(reply.values(), ["1 1 8080 e1.node.east.peer.consul."]);
}

#[test]
fn answer_is_scoped_to_client_subnet() {
    let (fixture, local) = (sample_catalog(), Scope::default());
    let network = [192, 0, 2, 0].into();
    let edns = Edns::Subnet(network);
    let (reply, call_args) =
        query_with_stub(&fixture, &local, "geo.query.consul", RecordType::A, edns);
    assert_eq!(reply.subnet(), Some((network, 24, 24)));
    assert_eq!(call_args, "default/geo Some(192.0.2.0)");
    let (reply, _) = query_with_stub(&fixture, &local, "none.query.consul", RecordType::A, edns);
    assert_eq!((reply.status(), reply.subnet()), ("NXDOMAIN".to_owned(), Some((network, 24, 0))));
}

#[test]
fn empty_or_unknown_query_is_nxdomain() {
    let (fixture, unknown_peer) = (sample_catalog(), Scope::peer("default", "west"));
    for (scope, name) in [
        (&unknown_peer, "geo.query.consul"),
        (&Scope::default(), "other.query.consul"),
        (&Scope::default(), "geo.query.dc9.consul"),
    ] {
        let (reply, _) = query_with_stub(&fixture, scope, name, RecordType::A, Edns::Size(1232));
        assert_eq!(reply.status(), "NXDOMAIN", "{name}");
    }
}
