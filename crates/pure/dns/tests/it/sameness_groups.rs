//! Lookups by sameness group.

use std::cell::OnceCell;

use dns::{
    ReadFailure,
    RecordType::{A, Aaaa, Srv},
    Step, Transport,
};
use model::{ConfigEntry, Tenancy};
use serde_json::{Value, json};
use state::{APPLY_VERSION, Command};

use crate::{
    fixture::{Fixture, Instance},
    reply::{Edns, Reply, encode_query},
};

const FAILOVER: &str = "db.service.regions.sg.consul";
const ALL: &str = "db.service.regions.sg-all.consul";

/// Returns an instance whose node has the same name at every member.
fn db(address: &str) -> Instance {
    Instance::new("n1", address, "db", "")
}

fn put_entry(fixture: &mut Fixture, json: &Value) {
    let mut entry = ConfigEntry::decode(json).unwrap();
    let tenancy = Tenancy::of_partition(json["Partition"].as_str().unwrap_or("default"));
    entry.normalize().unwrap();
    fixture.apply(Command::ConfigPut { tenancy, entry, cas: None });
}

fn regions() -> Fixture {
    let mut fixture = Fixture::new();
    fixture.apply(Command::RaiseApplyVersion { version: APPLY_VERSION });
    fixture.partition("team");
    fixture.register(&db("10.0.0.1"));
    fixture.import("west", "db", &[db("10.0.0.2").status("warning")]);
    fixture.import("east", "db", &[db("10.0.0.3").tags(&["v2"])]);
    fixture.import("other", "db", &[db("10.0.0.9")]);
    fixture.register_in("team", "default", &db("10.0.0.4"));
    let group = json!({"Kind": "sameness-group", "Name": "regions", "IncludeLocal": true,
        "Members": [{"Peer": "west"}, {"Peer": "east"}, {"Partition": "team"}]});
    put_entry(&mut fixture, &group);
    fixture
}

#[test]
fn fails_over_to_the_first_member_with_a_matching_healthy_instance() {
    let mut fixture = regions();
    for name in [FAILOVER, "DB.service.Regions.SG.default.ns.default.ap.dc1.dc.consul"] {
        assert_eq!(fixture.query(name, A).values(), ["10.0.0.1"], "{name}");
    }
    assert_eq!(fixture.query(&format!("v2.{FAILOVER}"), A).values(), ["10.0.0.3"]);
    assert_eq!(fixture.query(FAILOVER, Aaaa).status(), "NOERROR");
    fixture.register(&db("10.0.0.1").status("critical"));
    assert_eq!(fixture.query(FAILOVER, A).values(), ["10.0.0.2"]);
    fixture.config.only_passing = true;
    assert_eq!(fixture.query(FAILOVER, A).values(), ["10.0.0.3"]);
    assert_eq!(fixture.query("db.service.consul", A).status(), "NXDOMAIN");
}

#[test]
fn merged_srv_targets_name_each_peer() {
    let reply = regions().query(ALL, Srv);
    let target = |cluster| format!("1 1 8080 n1.node.{cluster}.consul.");
    assert_eq!(reply.values(), ["dc1", "east.peer", "west.peer"].map(target));
    assert_eq!(reply.additionals().len(), 3);
}

#[test]
fn another_partition_must_export_the_service() {
    let mut fixture = regions();
    for (service, consumer, is_included) in [
        ("db", json!({"Partition": "default"}), true),
        ("web", json!({"Partition": "default"}), false),
        ("*", json!({"Partition": "default"}), true),
        ("*", json!({"Peer": "default"}), false),
    ] {
        let exports = json!({"Kind": "exported-services", "Name": "team", "Partition": "team",
            "Services": [{"Name": service, "Consumers": [consumer]}]});
        put_entry(&mut fixture, &exports);
        let addresses = fixture.query(ALL, A).values();
        assert_eq!(addresses.contains(&"10.0.0.4".to_owned()), is_included, "{exports}");
    }
}

#[test]
fn disconnected_peers_are_the_last_resort() {
    let mut fixture = regions();
    fixture.register(&db("10.0.0.1").status("critical"));
    for (disconnected, first, all) in [
        (&["west"][..], "10.0.0.3", &["10.0.0.3"][..]),
        (&["west", "east"], "10.0.0.2", &["10.0.0.2", "10.0.0.3"]),
        (&["east"], "10.0.0.2", &["10.0.0.2"]),
    ] {
        let ids = disconnected.iter().map(|peer| format!("id-of-{peer}").into()).collect();
        fixture.apply(Command::PeeringOutages { ids });
        assert_eq!(fixture.query(FAILOVER, A).values(), [first], "{disconnected:?}");
        assert_eq!(fixture.query(ALL, A).values(), all, "{disconnected:?}");
    }
}

#[test]
fn outdated_service_of_a_connected_peer_is_the_last_resort() {
    let mut fixture = regions();
    fixture.register(&db("10.0.0.1").status("critical"));
    for (outdated, first) in [("DB", "10.0.0.3"), ("web", "10.0.0.2")] {
        let service = model::QualifiedName::in_default_namespace(outdated);
        let ids = [state::peering_outages::service_id("id-of-west", &service)].into();
        fixture.apply(Command::PeeringOutages { ids });
        assert_eq!(fixture.query(FAILOVER, A).values(), [first], "{outdated}");
    }
}

#[test]
fn failures_state_their_cause() {
    let fixture = regions();
    let unknown = fixture.query("db.service.absent.sg.consul", A);
    assert_eq!(unknown.status(), "NXDOMAIN");
    assert_eq!(unknown.hint().unwrap(), "the sameness group does not exist in this partition");

    let failure = OnceCell::from(ReadFailure::Rejected("upgrade the servers".into()));
    let packet = encode_query(FAILOVER, A, Edns::Size(1232));
    let step = fixture.with_responder(|responder| {
        responder.with_read_failure(&failure).respond(&packet, Transport::Udp)
    });
    let Step::Reply(bytes) = step else { panic!("{step:?}") };
    let rejected = Reply::decode(&bytes);
    assert_eq!(rejected.status(), "SERVFAIL");
    assert_eq!(rejected.hint().unwrap(), "upgrade the servers");
}
