//! A pair whose calls a change has ended is a warning in `traffic`, `doctor` and the overview.

use std::{collections::BTreeSet, time::Duration};

use model::{
    acl::{self, Authorizer, Rules},
    mesh::{
        history::KnownPair,
        traffic::{Direction::Inbound, FAILURE_RETENTION, FlowEnd, Reason},
    },
};
use troubleshoot::{
    doctor::causes::{Call, Causes, Support},
    pairs::{CalledNames, PairFlows, PairTraffic, TrafficQuery},
    report::Code,
};

use super::{
    codes::{Fault, plant, plant_at_destination},
    *,
};
use crate::{sample_mesh::flow, text::visible};

/// An end is `[PEER/]NAME`.
fn known([source, destination]: [&str; 2]) -> KnownPair {
    let key = flow(Inbound, [source, destination], &[]).key;
    let destination = key.destination.unwrap();
    KnownPair {
        source: key.source.unwrap(),
        called: Some(destination.service.clone()),
        destination,
        port: None,
        is_http: true,
        success_age: Duration::from_secs(30),
    }
}

/// Returns a cluster in which the peer's `app` called `db` until half a minute ago.
fn called(change: Change) -> SampleCluster {
    let mut sample = cluster(change);
    let mut last = flow(Inbound, ["ams1/app", "db"], &[]);
    last.last_call_age = Duration::from_secs(30);
    sample.flows.insert("first".to_owned(), vec![last]);
    sample.known_pairs.push(known(["ams1/app", "db"]));
    sample
}

fn listed_for(sample: &SampleCluster, reader: &Reader<'_>) -> Vec<PairTraffic> {
    let query = TrafficQuery {
        partition: "default".into(),
        datacenter: "fra1".into(),
        only_failing: true,
        ..TrafficQuery::default()
    };
    query.run(reader, sample).pairs
}

fn listed(sample: &SampleCluster) -> Vec<PairTraffic> {
    listed_for(sample, &Reader::new(&sample.store))
}

fn unexport(sample: &mut SampleCluster) {
    export(sample, "billing");
}

fn deny(sample: &mut SampleCluster) {
    sample.write_config_entry(&intention("deny"));
}

fn suspend(sample: &mut SampleCluster) {
    plant(sample, &[Fault::Suspended], PEER);
}

fn delete_peering(sample: &mut SampleCluster) {
    let delete = json!({"PeeringDelete": {"partition": "default", "name": PEER}});
    sample.apply(serde_json::from_value(delete).unwrap());
}

#[test]
fn each_change_that_ends_calls_is_a_warning_with_the_way_back() {
    assert_eq!(listed(&called(|_| {})), []);
    let cases: [(Change, &str, &str); 5] = [
        (unexport, "db is no longer exported", "rollback -kind exported-services -name default"),
        (deny, "intentions of db no longer", "rollback -kind service-intentions -name db"),
        (|it| permission(it, "deny", "/"), "intentions of db", "history -kind service-intentions"),
        (suspend, "is suspended", "consul peering resume"),
        (delete_peering, "peering with ams1 was deleted", "generate-token"),
    ];
    for (change, cause, remedy) in cases {
        let mut sample = called(change);
        // The proxy forgets the calls after a minute.
        for _ in 0..2 {
            let [pair] = listed(&sample).try_into().unwrap();
            assert_eq!((pair.status, pair.success, pair.last_call_seconds), (Warning, None, 30));
            let text = visible(&sample.html("fra1/overview"));
            assert!(text.contains(cause) && text.contains(remedy), "{text}");
            sample.flows.clear();
        }
        sample.known_pairs[0].success_age = FAILURE_RETENTION;
        assert_eq!(listed(&sample), []);
    }
}

#[test]
fn warning_ends_with_the_undo_and_spares_calls_that_still_succeed() {
    let mut sample = called(unexport);
    export(&mut sample, PEER);
    assert_eq!(listed(&sample), []);

    let mut sample = called(deny);
    sample.flows.insert("first".to_owned(), vec![flow(Inbound, ["ams1/app", "db"], &[])]);
    assert_eq!(listed(&sample), []);

    assert_eq!(listed(&called(|it| permission(it, "allow", "/orders"))), []);
    // These are the peer's decisions.
    assert_eq!(listed(&called(|it| drop(plant(it, &[Fault::EndedByPeer], PEER)))), []);
    let terminate = |it: &mut SampleCluster| {
        let id = row(it, PeeringState::Active).peering.id;
        it.apply(Command::PeeringTerminate { id, epoch: None });
    };
    assert_eq!(listed(&called(terminate)), []);
}

#[test]
fn removed_intention_counts_once_a_denial_shows_the_default_policy() {
    let mut sample = called(|it| plant_at_destination(it, &[Fault::NoIntention]));
    assert_eq!(listed(&sample), []);
    let mut denied = flow(Inbound, ["ams1/app", "db"], &[(Reason::Denied, 100)]);
    denied.last_call_age = Duration::from_secs(300);
    let counts = denied.latest.clone();
    let history =
        model::mesh::traffic::FailureHistory { counts, consecutive: 100, ..Default::default() };
    denied.history = Some(Box::new(history));
    sample.flows.insert("first".to_owned(), vec![denied]);
    assert!(listed(&sample)[0].has_ended());
}

#[test]
fn local_caller_counts_while_it_is_registered() {
    let mut sample = cluster(|it| {
        let sources = json!([{"Name": "web", "Action": "deny"}]);
        it.write_config_entry(
            &json!({"Kind": "service-intentions", "Name": "db", "Sources": sources}),
        );
    });
    sample.known_pairs.extend([known(["job", "ams1/api"]), known(["web", "db"])]);
    delete_peering(&mut sample);
    let sources = |sample: &SampleCluster| {
        Vec::from_iter(listed(sample).into_iter().filter_map(|it| it.source)).join(" ")
    };
    mesh_service(&mut sample, "web", "passing", &json!([upstream("db", "")]));
    assert_eq!(sources(&sample), "web");
    mesh_service(&mut sample, "job", "passing", &json!([upstream("api", PEER)]));
    assert_eq!(sources(&sample), "job web");
}

#[test]
fn former_target_of_an_exported_chain_needs_no_export() {
    let mut sample = cluster(|it| gateway(it, "passing"));
    mesh_service(&mut sample, "canary", "passing", &json!([]));
    let resolver = |target: &str| json!({"Kind": "service-resolver", "Name": "db", "Redirect": {"Service": target}});
    for name in ["db", "canary"] {
        let defaults = json!({"Kind": "service-defaults", "Name": name, "Protocol": "http"});
        sample.write_config_entry(&defaults);
    }
    sample.write_config_entry(&resolver("canary"));
    // A gateway need not learn the source.
    let mut routed = flow(Inbound, ["ams1/app", "db"], &[]);
    routed.key.source = None;
    sample.flows.insert("edge".to_owned(), vec![routed]);
    let arrived = flow(Inbound, ["ams1/app", "canary"], &[]);
    let pair = (arrived.key.source.clone(), arrived.key.destination.clone());
    sample.flows.insert("canary-sidecar-proxy".to_owned(), vec![arrived]);
    let called_name = |sample: &SampleCluster| {
        let reader = Reader::new(&sample.store);
        let all = PairFlows::read(&reader, sample, "default", &"fra1".into());
        CalledNames::read(&reader, &all).of(&pair, None)
    };
    let called = called_name(&sample);
    assert_eq!(called, Some(QualifiedName::in_default_namespace("db")));

    sample.write_config_entry(&json!({"Kind": "service-resolver", "Name": "db"}));
    assert_eq!(called_name(&sample), None);
    sample.flows.clear();
    sample.known_pairs.push(KnownPair { called, ..known(["ams1/app", "canary"]) });
    assert_eq!(listed(&sample), []);
    unexport(&mut sample);
    assert!(listed(&sample)[0].summary.contains("db is no longer exported"));
}

#[test]
fn doctor_has_one_finding_for_all_callers_of_a_dropped_export() {
    let mut sample = called(|it| export(it, "store-porto"));
    sample.known_pairs.push(known(["billing/app", "db"]));
    let call = |pair: PairTraffic| {
        let (source, destination): (Option<FlowEnd>, _) = pair.ends;
        let call = Call::predicted(source.unwrap(), destination.unwrap(), pair.finding.unwrap());
        Call { symptom: Some(pair.summary), ..call }
    };
    let calls = listed(&sample).into_iter().map(call).collect();
    let mut causes = Causes::new(&[], &Support::default(), calls, sample.now());
    causes.merge(0);
    let [finding] = causes.into_findings(&BTreeSet::new()).try_into().unwrap();
    assert_eq!((finding.code, finding.status), (Code::TrafficEnded, Warning));
    assert!(finding.effect.starts_with("Affects peer:ams1/app -> db, peer:billing/app -> db."));
}

#[test]
fn acls_hide_the_pair_or_its_cause() {
    let mut sample = called(unexport);
    sample.flows.clear();
    let services = r#"service_prefix "" { policy = "read" }"#;
    let nodes = r#"node_prefix "" { policy = "read" }"#;
    for (rules, expected) in [
        (vec![services], None),
        (vec![nodes, r#"service "web" { policy = "read" }"#], None),
        (vec![services, nodes], Some("no longer allows them")),
        (vec![services, nodes, r#"mesh = "read""#], Some("no longer exported to their peer")),
    ] {
        let rules = Rules::parse(&rules.join("\n")).unwrap();
        let authorizer = Authorizer::new(rules, acl::DefaultPolicy::Deny);
        let reader = Reader::with_authorizer(&sample.store, &authorizer);
        match (listed_for(&sample, &reader).pop(), expected) {
            (Some(pair), Some(cause)) => assert!(pair.summary.ends_with(cause), "{pair:?}"),
            (None, None) => assert!(reader.filtered_by_acls()),
            (found, _) => panic!("expected {expected:?}, found {found:?}"),
        }
    }
}

#[test]
fn intention_of_another_partition_matches_the_peers_caller() {
    let has_ended = |action: &str| {
        let tenancy = json!({"partition": "team", "namespace": "default"});
        let sources = json!([
            {"Name": "app", "Peer": PEER, "Action": action},
            {"Name": "*", "Peer": PEER, "Action": "deny"},
        ]);
        let entry = json!({"Kind": "service-intentions", "Name": "db", "Sources": sources});
        let services = json!([{"Name": "db", "Consumers": [{"Peer": PEER}]}]);
        let exports = json!({"Kind": "exported-services", "Name": "team", "Services": services});
        let row = json!({"ID": "p", "Name": PEER, "Partition": "team", "State": "PENDING"});
        let sidecar = json!({
            "Kind": "connect-proxy", "ID": "p", "Service": "p", "Port": 1, "Partition": "team",
            "Proxy": {"DestinationServiceName": "db"},
        });
        let mut sample = SampleCluster::empty();
        for command in [
            json!({"PartitionPut": {"partition": {"Name": "team"}, "create": true}}),
            json!({"PeeringGenerate": {"peering": {"peering": row}, "establishment": "t"}}),
            json!({"Register": {
                "scope": {"partition": "team", "peer": ""}, "service": sidecar, "checks": [],
                "node": {"Node": "vm", "Address": "10.9.0.1", "Partition": "team"},
            }}),
            json!({"ConfigPut": {"tenancy": tenancy, "entry": entry}}),
            json!({"ConfigPut": {"tenancy": tenancy, "entry": exports}}),
        ] {
            let mut command: Command = serde_json::from_value(command).unwrap();
            if matches!(command, Command::ConfigPut { .. }) {
                command.validate(None).unwrap();
            }
            sample.apply(command);
        }
        let mut pair = known(["ams1/app", "db"]);
        pair.source.partition = "team".into();
        pair.destination.partition = "team".into();
        sample.known_pairs.push(pair);
        let query = TrafficQuery { partition: "team".into(), ..TrafficQuery::default() };
        query.run(&Reader::new(&sample.store), &sample).pairs.iter().any(PairTraffic::has_ended)
    };
    assert!(!has_ended("allow"));
    assert!(has_ended("deny"));
}
