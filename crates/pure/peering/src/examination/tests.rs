//! Checks that each fault is named in the summary and that the suggested commands can be pasted
//! into a shell.

use std::sync::Arc;

use model::peering::Live;
use serde_json::{Value, json};
use state::{Command, Envelope, FORMAT, Reply, RequestId, query};

use super::*;

/// 2026-12-18T15:58:00Z
const NOW: u64 = 1_797_609_480_000;
const ADDRESS: &str = "10.9.0.1:8503";
const EXPORT_WEB_INSTEAD: [&str; 3] = [
    "consul services export -name web -consumer-peers cluster-b",
    "consul config read -kind exported-services -name default > exports.json",
    "consul config write exports.json",
];

/// A cluster that dials `cluster-a` and is dialed by `cluster-b`.
struct World {
    store: Store,
}

impl World {
    fn new() -> Self {
        let mut world = Self { store: Store::default() };
        let dialer = json!({
            "ID": "a", "Name": "cluster-a", "State": "ESTABLISHING", "PeerID": "far",
            "PeerServerAddresses": [ADDRESS],
        });
        world.run(&json!({"PeeringEstablish": {"peering": {"peering": dialer}, "active": "s"}}));
        let acceptor = json!({"ID": "b", "Name": "cluster-b", "State": "PENDING"});
        world.run(
            &json!({"PeeringGenerate": {"peering": {"peering": acceptor}, "establishment": "t"}}),
        );
        world
    }

    fn run(&mut self, command: &Value) -> Reply {
        let index = self.store.index() + 1;
        let command: Command = serde_json::from_value(command.clone()).unwrap();
        let request_id = RequestId(index, 1);
        let envelope = Envelope { format: FORMAT, now: NOW, request_id, command };
        let reply = self.store.apply(index, &envelope).reply;
        assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
        reply
    }

    /// Imports a service with one instance from `cluster-a`.
    fn import(&mut self, name: &str, status: &str) {
        let Reply::Index(epoch) = self.run(&json!({"ImportBegin": {"id": "a"}})) else { panic!() };
        let instance =
            json!({"Node": node(), "Service": service(name), "Checks": [check(name, status, "")]});
        let service = json!({"namespace": "default", "name": name, "instances": [instance]});
        self.run(&json!({"ReplaceImported": {"id": "a", "epoch": epoch, "services": [service]}}));
    }

    fn register(&mut self, name: &str, status: &str, output: &str) {
        self.run(&json!({"Register": {
            "scope": {"partition": "default", "peer": ""}, "node": node(),
            "service": service(name), "checks": [check(name, status, output)],
        }}));
    }

    fn export(&mut self, names: &[&str]) {
        let names: Vec<_> = names.iter().map(|name| ("default", *name)).collect();
        self.export_to("cluster-b", &names);
    }

    /// Exports `names`, given as (namespace, service) pairs, to `peer`.
    fn export_to(&mut self, peer: &str, names: &[(&str, &str)]) {
        let export = |(namespace, name): &(&str, &str)| {
            let consumers = json!([{"Peer": peer}]);
            json!({"Name": name, "Namespace": namespace, "Consumers": consumers})
        };
        let services: Vec<Value> = names.iter().map(export).collect();
        let entry = json!({"Kind": "exported-services", "Name": "default", "Services": services});
        let tenancy = json!({"partition": "default", "namespace": "default"});
        self.run(&json!({"ConfigPut": {"tenancy": tenancy, "entry": entry}}));
    }

    fn examine(&self, peer: &str, state: PeeringState, line: Line) -> Diagnosis {
        self.examine_with(peer, state, line, None)
    }

    fn examine_with(
        &self,
        peer: &str,
        state: PeeringState,
        line: Line,
        trouble: Option<&str>,
    ) -> Diagnosis {
        let query = query::PeeringGet { partition: "default".into(), name: peer.into() };
        let Some(row) = self.store.query(&query) else { panic!("{peer}") };
        let mut row = Arc::unwrap_or_clone(row);
        row.peering.state = state;
        let ago = |seconds: u64| Timestamp::from_millis(NOW - seconds * 1_000);
        let seconds = if line == Line::Answers { 4 } else { 166 };
        row.live = Some(Live {
            freshness: Some(Freshness::Verified { at: ago(seconds), index: 9 }),
            broken_since: (line != Line::Answers).then(|| ago(151)),
            trouble: trouble.map(str::to_owned),
            ..Live::default()
        });
        examine(&Facts {
            store: &self.store,
            row: &row,
            line,
            own_addresses: vec!["the token names 127.0.0.1:8503 only".to_owned()],
            own_name: "dc2",
            domain: "consul",
            calls_are_open: false,
            now: Timestamp::from_millis(NOW),
        })
    }

    fn stopped(&self, by: Finding) -> Diagnosis {
        self.examine("cluster-a", PeeringState::Failing, Line::Stopped(vec![by]))
    }
}

fn node() -> Value {
    json!({"Node": "vm", "Address": "10.9.0.1"})
}

fn service(name: &str) -> Value {
    json!({"ID": name, "Service": name, "Port": 8080})
}

fn check(name: &str, status: &str, output: &str) -> Value {
    json!({
        "Node": "vm", "CheckID": format!("service:{name}"), "Name": format!("Service '{name}' check"),
        "Status": status, "Output": output, "ServiceID": name, "ServiceName": name,
    })
}

fn commands(diagnosis: &Diagnosis) -> Vec<&str> {
    diagnosis.steps.iter().map(|step| step.command.as_str()).collect()
}

#[test]
fn distinguishes_connection_refused_from_timeout() {
    let mut world = World::new();
    world.import("web", "passing");
    let found = world.stopped(Finding::NobodyListens { address: ADDRESS.into() });
    assert_eq!(
        (found.verdict, found.summary.as_str()),
        (
            Verdict::Broken,
            "nothing is listening at 10.9.0.1:8503 (connection refused), for 2 min 31 s"
        )
    );
    assert_eq!(
        found.details[1],
        "Until it reconnects, 1 service is served as it was 2 min 46 s ago: web."
    );
    assert_eq!(
        commands(&found),
        [
            "consul members",
            "addresses { grpc_tls = \"10.9.0.1\" }",
            "consul peering retry -name cluster-a"
        ]
    );
    let both = [ADDRESS, "10.9.0.1:8502"]
        .map(|address| Finding::NobodyListens { address: address.into() })
        .to_vec();
    let both = world.examine("cluster-a", PeeringState::Failing, Line::Stopped(both));
    assert_eq!(both.summary, found.summary);
    assert_eq!(
        both.details[1],
        "Also, nothing is listening at 10.9.0.1:8502 (connection refused)."
    );
    assert_eq!(both.details.len(), found.details.len() + 1, "{both:?}");
    let found = world.stopped(Finding::NoAnswer { address: ADDRESS.into() });
    assert_eq!(found.summary, "no response from 10.9.0.1:8503, for 2 min 31 s");
    assert!(found.details[0].contains("a firewall between the clusters drops the packets"));
    assert!(commands(&found).contains(&"nc -vz -w 5 10.9.0.1 8503"));
}

#[test]
fn clock_skew_reports_both_times() {
    let (begins, here) = (NOW + 172_709_000, NOW);
    let found = World::new().stopped(Finding::ClocksDiffer {
        address: ADDRESS.into(),
        begins: Timestamp::from_millis(begins),
        here: Timestamp::from_millis(here),
    });
    assert_eq!(found.summary, "the clocks differ by about 2 days, for 2 min 31 s");
    assert_eq!(
        found.details[0],
        "The certificate of 10.9.0.1:8503 is not valid before 2026-12-20 15:56 UTC; the local time is 2026-12-18 15:58 UTC."
    );
    assert_eq!(commands(&found)[0], "timedatectl");
}

#[test]
fn remotely_deleted_peering_suggests_delete_or_reestablish() {
    let mut world = World::new();
    world.import("web", "passing");
    let text = "initial subscription for unknown PeerID: 60a1";
    let found = world.stopped(refusal(ADDRESS, text));
    assert_eq!(
        (found.verdict, found.summary.as_str()),
        (Verdict::Ended, "cluster-a no longer recognizes this peering")
    );
    assert!(
        found.details.contains(&"Services imported from it are still served here: web.".to_owned())
    );
    let remedies = [
        "consul peering delete -name cluster-a",
        "consul peering generate-token -name dc2 > token",
        "consul peering establish -name cluster-a -peering-token @token",
    ];
    assert_eq!(commands(&found), remedies);
    let found = world.examine("cluster-a", PeeringState::Terminated, Line::Awaited);
    assert_eq!(
        (found.verdict, found.summary.as_str()),
        (Verdict::Ended, "cluster-a has deleted this peering")
    );
    assert_eq!(commands(&found), remedies);
}

#[test]
fn classifies_stream_rejections() {
    let address: Str = ADDRESS.into();
    let superseded = Finding::Superseded { address: address.clone() };
    assert_eq!(refusal(ADDRESS, "invalid peering stream secret"), superseded);
    let reason = "peering must be enabled to use this endpoint".to_owned();
    let refused = Finding::Refused { address, reason: reason.clone() };
    assert_eq!(refusal(ADDRESS, &reason), refused);
}

#[test]
fn unregistered_export_suggests_closest_service() {
    let mut world = World::new();
    world.register("web", "passing", "");
    world.export(&["weeb"]);
    let found = world.examine("cluster-b", PeeringState::Active, Line::Answers);
    assert_eq!(
        (found.verdict, found.summary.as_str()),
        (Verdict::Impaired, "1 of 1 exports has no service")
    );
    assert_eq!(found.details, ["weeb   is exported, but not registered. Did you mean: web?"]);
    assert_eq!(commands(&found), EXPORT_WEB_INSTEAD);
}

#[test]
fn critical_service_shows_check_output_only_on_exporter() {
    let mut world = World::new();
    world.register("web", "critical", "\nconnection refused at 127.0.0.1:8080\nmore");
    world.register("api", "warning", "");
    world.export(&["web", "api"]);
    let found = world.examine("cluster-b", PeeringState::Active, Line::Answers);
    assert_eq!(found.summary, "1 of 2 exports has no healthy instance");
    assert_eq!(
        found.details,
        ["web on vm: check \"Service 'web' check\" fails: connection refused at 127.0.0.1:8080"]
    );
    world.import("web", "critical");
    let found = world.examine("cluster-a", PeeringState::Active, Line::Answers);
    assert_eq!(found.summary, "1 of 1 services has no healthy instance");
    assert_eq!(
        found.details,
        [
            "web   1 instance, critical: vm (10.9.0.1:8080). DNS answers NXDOMAIN until one is healthy."
        ]
    );
    assert_eq!(found.steps[0].purpose, "To see the cause, run this on cluster-a:");
}

#[test]
fn healthy_peering_lists_dns_names() {
    let mut world = World::new();
    world.import("web", "passing");
    let found = world.examine("cluster-a", PeeringState::Active, Line::Answers);
    assert_eq!(
        (found.verdict, found.summary.as_str()),
        (Verdict::Ok, "1 service, verified complete 4 s ago")
    );
    assert_eq!(found.details, ["web   1 of 1 healthy   web.service.cluster-a.peer.consul"]);
    assert!(found.steps.is_empty() && found.findings.is_empty());
    let refused = Some("import refused: too many");
    let found = world.examine_with("cluster-a", PeeringState::Active, Line::Answers, refused);
    assert_eq!(found.summary, "an update was rejected");
    assert_eq!(found.details[0], "import refused: too many.");
}

#[test]
fn acceptor_refers_to_dialer_for_cause() {
    let world = World::new();
    let found = world.examine("cluster-b", PeeringState::Failing, Line::Awaited);
    assert_eq!(found.summary, "cluster-b is not connected, for 2 min 31 s");
    assert_eq!(found.steps[0].purpose, "On cluster-b:");
    let found = world.examine("cluster-b", PeeringState::Pending, Line::Awaited);
    assert_eq!(found.verdict, Verdict::Waiting);
    assert_eq!(
        commands(&found),
        [
            "consul peering establish -name dc2 -peering-token @token",
            "consul peering generate-token -name cluster-b"
        ]
    );
    assert!(found.details[0].contains("127.0.0.1:8503 only"));
}

#[test]
fn export_to_unknown_peer_is_reported_missing() {
    let peerings = [Str::from("cluster-b")];
    let mut world = World::new();
    world.export_to("clustr-b", &[("default", "web")]);
    let found = unused_name(&world.store, &"default".into(), &"clustr-b".into(), &peerings);
    assert_eq!(
        (found.verdict, found.summary.as_str()),
        (
            Verdict::Missing,
            "web is exported to it, but there is no such peering; did you mean cluster-b?"
        )
    );
    assert_eq!(commands(&found), EXPORT_WEB_INSTEAD);
    let found = unused_name(&world.store, &"default".into(), &"elsewhere".into(), &peerings);
    assert_eq!(found.summary, "there is no such peering");
}

/// Without `-partition`, the first command would delete the default partition's peering of the same
/// name.
#[test]
fn commands_include_partition_of_each_side() {
    let row = json!({"peering": {
        "ID": "c", "Name": "cluster-a", "Partition": "team", "State": "TERMINATED",
        "Remote": {"Partition": "far; away", "Datacenter": "dc1"},
    }});
    let found = examine(&Facts {
        store: &World::new().store,
        row: &serde_json::from_value(row).unwrap(),
        line: Line::Awaited,
        own_addresses: Vec::new(),
        own_name: "dc2",
        domain: "consul",
        calls_are_open: false,
        now: Timestamp::from_millis(NOW),
    });
    let remedies = [
        "consul peering delete -partition team -name cluster-a",
        "consul peering generate-token -partition 'far; away' -name dc2 > token",
        "consul peering establish -partition team -name cluster-a -peering-token @token",
    ];
    assert_eq!(commands(&found), remedies);
}

#[test]
fn export_command_uses_correct_namespace() {
    let mut world = World::new();
    let shop = json!({"Name": "shop", "Partition": "default", "ModifyIndex": 0});
    world.run(&json!({"NamespacePut": {"namespace": shop}}));
    world.export_to("clusterb", &[("default", "shop/db"), ("shop", "my web")]);
    let found =
        unused_name(&world.store, &"default".into(), &"clusterb".into(), &["cluster-b".into()]);
    let exports = [
        "consul services export -namespace default -name shop/db -consumer-peers cluster-b",
        "consul services export -namespace shop -name 'my web' -consumer-peers cluster-b",
    ];
    assert_eq!(commands(&found)[..2], exports);
}

#[test]
fn commands_name_default_partition_when_others_exist() {
    let mut world = World::new();
    world.run(&json!({"PartitionPut": {"partition": {"Name": "team", "ModifyIndex": 0}}}));
    let found = world.examine("cluster-a", PeeringState::Terminated, Line::Awaited);
    assert_eq!(commands(&found)[0], "consul peering delete -partition default -name cluster-a");
}

#[test]
fn commands_quote_peer_supplied_address() {
    let (address, reason) = ("a;$(b):8503".into(), "unknown".into());
    let found = World::new().stopped(Finding::NoSuchHost { address, reason });
    assert_eq!(commands(&found)[0], "getent hosts 'a;$(b)'");
}
