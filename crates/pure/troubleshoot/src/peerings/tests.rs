//! Tests that each fault is named in the summary and that the suggested commands can be pasted into
//! a shell.

use std::sync::Arc;

use model::peering::LiveStatus;
use peering::classify_rejection;
use serde_json::{Value, json};
use state::{Command, Envelope, FORMAT, Reply, RequestId, query};

use super::*;

mod calls;
mod gateways;
mod partners;
mod recorded;

/// The current time in these tests, 2026-12-18T15:58:00Z, in Unix milliseconds.
const NOW_MS: u64 = 1_797_609_480_000;
const ADDRESS: &str = "10.9.0.1:8503";
const FIX_EXPORT_COMMANDS: [&str; 3] = [
    "consul services export -name web -consumer-peers cluster-b",
    "consul config read -kind exported-services -name default > exports.json",
    "consul config write exports.json",
];

/// A cluster that dials `cluster-a` and is dialed by `cluster-b`.
struct Fixture {
    store: Store,
    observed: Observations,
    leader: calls::Leader,
}

impl Fixture {
    fn new() -> Self {
        let (store, observed, leader) = Default::default();
        let mut fixture = Self { store, observed, leader };
        let dialer = json!({
            "ID": "a", "Name": "cluster-a", "State": "ESTABLISHING", "PeerID": "far",
            "PeerServerAddresses": [ADDRESS],
        });
        fixture
            .apply(&json!({"PeeringEstablish": {"peering": {"peering": dialer}, "active": "s"}}));
        let acceptor = json!({"ID": "b", "Name": "cluster-b", "State": "PENDING"});
        fixture.apply(
            &json!({"PeeringGenerate": {"peering": {"peering": acceptor}, "establishment": "t"}}),
        );
        fixture
    }

    /// Adds the peers `east`, in `datacenter`, and `west`, in `dc3`, which have one CA.
    fn sharing_a_ca(datacenter: &str) -> Self {
        let mut fixture = Self::new();
        for (name, datacenter) in [("east", datacenter), ("west", "dc3")] {
            let row = json!({"ID": name, "Name": name, "Remote": {"Datacenter": datacenter}});
            fixture.apply(
                &json!({"PeeringGenerate": {"peering": {"peering": row}, "establishment": "t"}}),
            );
            let Reply::Index(epoch) = fixture.apply(&json!({"ImportBegin": {"id": name}})) else {
                panic!()
            };
            let bundle = json!({"TrustDomain": "one.consul", "PeerName": name, "RootPEMs": ["r"]});
            fixture
                .apply(&json!({"TrustBundlePut": {"id": name, "epoch": epoch, "bundle": bundle}}));
        }
        fixture
    }

    fn apply(&mut self, command: &Value) -> Reply {
        let index = self.store.index() + 1;
        let command: Command = serde_json::from_value(command.clone()).unwrap();
        let request_id = RequestId(index, 1);
        let envelope = Envelope { format: FORMAT, now: NOW_MS, request_id, command };
        let reply = self.store.apply(index, &envelope).reply;
        assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
        reply
    }

    /// Imports a service with one instance from `cluster-a`.
    fn import(&mut self, name: &str, status: &str) {
        let Reply::Index(epoch) = self.apply(&json!({"ImportBegin": {"id": "a"}})) else {
            panic!()
        };
        let instance =
            json!({"Node": node(), "Service": service(name), "Checks": [check(name, status, "")]});
        let service = json!({"namespace": "default", "name": name, "instances": [instance]});
        self.apply(&json!({"ReplaceImported": {"id": "a", "epoch": epoch, "services": [service]}}));
    }

    fn register(&mut self, name: &str, status: &str, output: &str) {
        self.apply(&json!({"Register": {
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
        self.apply(&json!({"ConfigPut": {"tenancy": tenancy, "entry": entry}}));
    }

    fn diagnose(&self, peer: &str, state: PeeringState, probe: ConnectionProbe) -> Diagnosis {
        self.diagnose_with(peer, state, probe, None)
    }

    fn diagnose_with(
        &self,
        peer: &str,
        state: PeeringState,
        probe: ConnectionProbe,
        trouble: Option<&str>,
    ) -> Diagnosis {
        let query = query::PeeringGet { partition: "default".into(), name: peer.into() };
        let Some(row) = self.store.query(&query) else { panic!("{peer}") };
        let mut row = Arc::unwrap_or_clone(row);
        row.peering.state = state;
        let ago = |seconds: u64| Timestamp::from_millis(NOW_MS - seconds * 1_000);
        let seconds = if probe == ConnectionProbe::Responsive { 4 } else { 166 };
        row.live = Some(LiveStatus {
            freshness: Some(Freshness::Verified { at: ago(seconds), index: 9 }),
            outage_started_at: (probe != ConnectionProbe::Responsive).then(|| ago(151)),
            last_verified_request: (!self.leader.is_peer_consul).then_some(1),
            trouble: trouble.map(str::to_owned),
            terms: Reader::new(&self.store).peering_terms("default", peer),
            member_terms: crate::groups::member_terms(&Reader::new(&self.store), "default", peer),
            peer_period: self.leader.peer_period,
            import_quota: self.leader.import_quota.clone(),
            export_quota: self.leader.export_quota.clone(),
            ..LiveStatus::default()
        });
        diagnose(&DiagnosisInput {
            store: &self.store,
            overview: &self.overview(),
            row: &row,
            probe,
            address_problems: vec!["the token names 127.0.0.1:8503 only".to_owned()],
            gateway_problem: self.leader.gateway_problem.clone(),
            observed: self.observed.clone(),
            leader: &self.leader,
            local_name: "dc2",
            domain: "consul",
            default_allow: false,
            now: Timestamp::from_millis(NOW_MS),
        })
    }

    fn overview(&self) -> Overview {
        Overview::read(&self.store, &self.leader, &"default".into(), &"dc2".into())
    }

    fn diagnose_dial_failure(&self, cause: Finding) -> Diagnosis {
        self.diagnose("cluster-a", PeeringState::Failing, ConnectionProbe::DialFailed(vec![cause]))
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

fn suggested_commands(diagnosis: &Diagnosis) -> Vec<&str> {
    diagnosis.steps.iter().map(|step| step.command.as_str()).collect()
}

#[test]
fn outage_can_omit_only_the_line_that_lists_the_imports() {
    for failure in [
        Finding::ConnectionRefused { address: ADDRESS.into() },
        Finding::UnknownToPeer { address: ADDRESS.into() },
    ] {
        let mut fixture = Fixture::new();
        fixture.import("private", "passing");
        let mut expected = fixture.diagnose_dial_failure(failure.clone());
        assert_eq!(expected.details.extract_if(.., |it| it.contains("private")).count(), 1);
        fixture.observed.hides_imports = true;
        assert_eq!(fixture.diagnose_dial_failure(failure), expected);
    }
}

#[test]
fn distinguishes_connection_refused_from_timeout() {
    let mut fixture = Fixture::new();
    fixture.import("web", "passing");
    let diagnosis =
        fixture.diagnose_dial_failure(Finding::ConnectionRefused { address: ADDRESS.into() });
    assert_eq!(
        (diagnosis.verdict, diagnosis.summary.as_str()),
        (
            Verdict::Broken,
            "nothing is listening at 10.9.0.1:8503 (connection refused), for 2 min 31 s"
        )
    );
    assert_eq!(
        diagnosis.details[2],
        "Until it reconnects, 1 service is served as it was 2 min 46 s ago: web."
    );
    assert_eq!(
        suggested_commands(&diagnosis),
        ["consul members", "consul peering retry -name cluster-a"]
    );
    let both = [ADDRESS, "10.9.0.1:8502"]
        .map(|address| Finding::ConnectionRefused { address: address.into() })
        .to_vec();
    let both =
        fixture.diagnose("cluster-a", PeeringState::Failing, ConnectionProbe::DialFailed(both));
    assert_eq!(both.summary, diagnosis.summary);
    assert_eq!(
        both.details[2],
        "Also, nothing is listening at 10.9.0.1:8502 (connection refused)."
    );
    assert_eq!(both.details.len(), diagnosis.details.len() + 1, "{both:?}");
    let diagnosis =
        fixture.diagnose_dial_failure(Finding::ConnectTimeout { address: ADDRESS.into() });
    assert_eq!(diagnosis.summary, "no response from 10.9.0.1:8503, for 2 min 31 s");
    assert!(diagnosis.details[0].contains("a firewall between the clusters drops the packets"));
    assert!(suggested_commands(&diagnosis).contains(&"nc -vz -w 5 10.9.0.1 8503"));
}

#[test]
fn names_a_refusing_proxy_and_suggests_a_token_only_if_the_peer_is_unreachable() {
    let fixture = Fixture::new();
    let suggests_token =
        |diagnosis: &Diagnosis| diagnosis.details.iter().any(|line| line.contains("a new token"));
    let refused = fixture.diagnose_dial_failure(Finding::ProxyFailed {
        address: ADDRESS.into(),
        proxy: "proxy:3128".into(),
        reason: "status 403".into(),
    });
    assert_eq!(
        refused.summary,
        "the proxy proxy:3128 opens no tunnel to 10.9.0.1:8503 (status 403), for 2 min 31 s"
    );
    assert!(suggests_token(&refused));
    assert!(refused.details.iter().any(|line| line.contains("peering.use_https_proxy = false")));
    let starting = fixture.diagnose_dial_failure(Finding::PeerStarting { address: ADDRESS.into() });
    assert!(!suggests_token(&starting));
}

#[test]
fn clock_skew_reports_both_times() {
    let begins = NOW_MS + 172_709_000;
    let here = NOW_MS;
    let diagnosis = Fixture::new().diagnose_dial_failure(Finding::ClockSkew {
        address: ADDRESS.into(),
        not_before: Timestamp::from_millis(begins),
        local_time: Timestamp::from_millis(here),
    });
    assert_eq!(diagnosis.summary, "the clocks differ by about 2 days, for 2 min 31 s");
    assert_eq!(
        diagnosis.details[0],
        "The certificate of 10.9.0.1:8503 is not valid before 2026-12-20 15:56 UTC; the local time is 2026-12-18 15:58 UTC."
    );
    assert!(diagnosis.details.concat().contains("timedatectl"));
}

#[test]
fn remotely_deleted_peering_suggests_delete_or_reestablish() {
    let mut fixture = Fixture::new();
    fixture.import("web", "passing");
    let text = "initial subscription for unknown PeerID: 60a1";
    let diagnosis = fixture.diagnose_dial_failure(classify_rejection(ADDRESS, text));
    assert_eq!(
        (diagnosis.verdict, diagnosis.summary.as_str()),
        (Verdict::Ended, "cluster-a no longer recognizes this peering")
    );
    assert!(
        diagnosis
            .details
            .contains(&"Services imported from it are still served here: web.".to_owned())
    );
    let remedies = [
        "consul peering generate-token -name NAME > token",
        "consul peering establish -name cluster-a -peering-token @token",
        "consul peering delete -name cluster-a",
    ];
    assert_eq!(suggested_commands(&diagnosis), remedies);
    let diagnosis =
        fixture.diagnose("cluster-a", PeeringState::Terminated, ConnectionProbe::AwaitingDialer);
    assert_eq!(
        (diagnosis.verdict, diagnosis.summary.as_str()),
        (Verdict::Ended, "cluster-a has deleted this peering")
    );
    assert_eq!(suggested_commands(&diagnosis), remedies);
}

#[test]
fn foreign_certificate_is_remedied_by_an_exemption_from_inspection() {
    let cause = Finding::UntrustedCertificate { address: ADDRESS.into(), reason: "issuer".into() };
    let diagnosis = Fixture::new().diagnose_dial_failure(cause);
    assert_eq!(suggested_commands(&diagnosis), ["consul peering retry -name cluster-a"]);
    assert!(finding(&diagnosis).unwrap().remedy.text.starts_with("Exempt"));
}

#[test]
fn steps_become_commands_only_if_they_have_one_known_place() {
    let fixture = Fixture::new();
    let at = |state| fixture.diagnose("cluster-b", state, ConnectionProbe::AwaitingDialer);
    let mut down = at(PeeringState::Failing);
    let remedy = finding(&down).unwrap().remedy;
    assert_eq!(remedy.commands(), ["consul peering doctor"]);
    assert_eq!(remedy.peer, "cluster-b");
    // Release 0.5.0 sends neither field.
    down.steps[0].peer.clear();
    down.steps[0].credential = None;
    for diagnosis in [down, at(PeeringState::Pending), at(PeeringState::Terminated)] {
        let remedy = finding(&diagnosis).unwrap().remedy;
        assert!(remedy.commands().is_empty(), "{remedy:?}");
        assert!(remedy.text.contains(&diagnosis.steps[0].command), "{remedy:?}");
    }
}

#[test]
fn steps_are_those_of_the_first_cause_and_never_this_report() {
    use crate::report::{Code, Finding as Hop};

    let store = Fixture::new().store;
    let command = |verb| peering_command(&store, verb, "default", "a");
    let hops = [
        Hop::new(Code::PeeringDown, "down").command(command(PeeringVerb::Doctor)),
        Hop::new(Code::PeeringDown, "").command(command(PeeringVerb::Retry)),
        Hop::new(Code::TermsSuspended, "").command(command(PeeringVerb::Resume)),
    ];
    let merged = report::merge_reports(hops.iter().map(|it| (it.code.clone(), Report::of(it))));
    let steps: Vec<_> = merged.steps.iter().map(|it| it.command.as_str()).collect();
    assert_eq!(steps, ["consul peering retry -name a"]);
    assert_eq!(merged.details, ["Here: `consul peering resume -name a`"]);
}

#[test]
fn classifies_stream_rejections() {
    let address: Str = ADDRESS.into();
    let superseded = Finding::Superseded { address: address.clone() };
    assert_eq!(classify_rejection(ADDRESS, "invalid peering stream secret"), superseded);
    let reason = "peering must be enabled to use this endpoint".to_owned();
    let rejected = Finding::StreamRejected { address, reason: reason.clone() };
    assert_eq!(classify_rejection(ADDRESS, &reason), rejected);
}

#[test]
fn unregistered_export_suggests_closest_service() {
    let mut fixture = Fixture::new();
    fixture.register("web", "passing", "");
    fixture.export(&["weeb"]);
    let diagnosis =
        fixture.diagnose("cluster-b", PeeringState::Active, ConnectionProbe::Responsive);
    assert_eq!(
        (diagnosis.verdict, diagnosis.summary.as_str()),
        (Verdict::Impaired, "1 of 1 exports has no service")
    );
    assert_eq!(diagnosis.details, ["weeb   is exported, but not registered. Did you mean: web?"]);
    assert_eq!(suggested_commands(&diagnosis), FIX_EXPORT_COMMANDS);
}

#[test]
fn critical_service_shows_check_output_only_on_exporter() {
    let mut fixture = Fixture::new();
    fixture.register("web", "critical", "\nconnection refused at 127.0.0.1:8080\nmore");
    fixture.register("api", "warning", "");
    fixture.export(&["web", "api"]);
    let diagnosis =
        fixture.diagnose("cluster-b", PeeringState::Active, ConnectionProbe::Responsive);
    assert_eq!(diagnosis.summary, "1 of 2 exports has no healthy instance");
    assert_eq!(
        diagnosis.details,
        ["web on vm: check \"Service 'web' check\" fails: connection refused at 127.0.0.1:8080"]
    );
    fixture.import("web", "critical");
    let diagnosis =
        fixture.diagnose("cluster-a", PeeringState::Active, ConnectionProbe::Responsive);
    assert_eq!(diagnosis.summary, "1 of 1 services has no healthy instance");
    assert_eq!(
        diagnosis.details,
        [
            "web   1 instance, critical: vm (10.9.0.1:8080). DNS answers NXDOMAIN until one is healthy."
        ]
    );
    assert_eq!(diagnosis.steps[0].purpose, "To see the cause, run this on cluster-a:");
}

#[test]
fn healthy_peering_lists_dns_names() {
    let mut fixture = Fixture::new();
    fixture.import("web", "passing");
    let diagnosis =
        fixture.diagnose("cluster-a", PeeringState::Active, ConnectionProbe::Responsive);
    assert_eq!(
        (diagnosis.verdict, diagnosis.summary.as_str()),
        (Verdict::Ok, "1 service, verified complete 4 s ago")
    );
    assert_eq!(diagnosis.details, ["web   1 of 1 healthy   web.service.cluster-a.peer.consul"]);
    assert!(diagnosis.steps.is_empty() && diagnosis.findings.is_empty());
    let rejected = Some("import refused: too many");
    let diagnosis = fixture.diagnose_with(
        "cluster-a",
        PeeringState::Active,
        ConnectionProbe::Responsive,
        rejected,
    );
    assert_eq!(diagnosis.summary, "an update was rejected");
    assert_eq!(diagnosis.details[0], "import refused: too many.");
}

#[test]
fn acceptor_refers_to_dialer_for_cause() {
    let fixture = Fixture::new();
    let diagnosis =
        fixture.diagnose("cluster-b", PeeringState::Failing, ConnectionProbe::AwaitingDialer);
    assert_eq!(diagnosis.summary, "cluster-b is not connected, for 2 min 31 s");
    assert_eq!(diagnosis.steps[0].purpose, "On cluster-b:");
    let diagnosis =
        fixture.diagnose("cluster-b", PeeringState::Pending, ConnectionProbe::AwaitingDialer);
    assert_eq!(diagnosis.verdict, Verdict::Waiting);
    assert_eq!(
        suggested_commands(&diagnosis),
        [
            "consul peering establish -name dc2 -peering-token @token",
            "consul peering generate-token -name cluster-b"
        ]
    );
    assert!(diagnosis.details[0].contains("127.0.0.1:8503 only"));
}

#[test]
fn export_to_unknown_peer_is_reported_missing() {
    let peerings = [Str::from("cluster-b")];
    let mut fixture = Fixture::new();
    fixture.export_to("clustr-b", &[("default", "web")]);
    let diagnosis =
        diagnose_unknown_peer(&fixture.store, &"default".into(), &"clustr-b".into(), &peerings);
    assert_eq!(
        (diagnosis.verdict, diagnosis.summary.as_str()),
        (
            Verdict::Missing,
            "web is exported to it, but there is no such peering; did you mean cluster-b?"
        )
    );
    assert_eq!(suggested_commands(&diagnosis), FIX_EXPORT_COMMANDS);
    let diagnosis =
        diagnose_unknown_peer(&fixture.store, &"default".into(), &"elsewhere".into(), &peerings);
    assert_eq!(diagnosis.summary, "there is no such peering");
}

/// Without `-partition`, the suggested `consul peering delete` would delete the peering of the same
/// name in the default partition.
#[test]
fn commands_include_partition_of_each_side() {
    let row = json!({"peering": {
        "ID": "c", "Name": "cluster-a", "Partition": "team", "State": "TERMINATED",
        "Remote": {"Partition": "far; away", "Datacenter": "dc1"},
    }});
    let diagnosis = diagnose(&DiagnosisInput {
        store: &Fixture::new().store,
        overview: &Fixture::new().overview(),
        row: &serde_json::from_value(row).unwrap(),
        probe: ConnectionProbe::AwaitingDialer,
        address_problems: Vec::new(),
        gateway_problem: None,
        observed: Observations::default(),
        leader: &calls::Leader::default(),
        local_name: "dc2",
        domain: "consul",
        default_allow: false,
        now: Timestamp::from_millis(NOW_MS),
    });
    let remedies = [
        "consul peering generate-token -partition 'far; away' -name NAME > token",
        "consul peering establish -partition team -name cluster-a -peering-token @token",
        "consul peering delete -partition team -name cluster-a",
    ];
    assert_eq!(suggested_commands(&diagnosis), remedies);
}

#[test]
fn export_command_uses_correct_namespace() {
    let mut fixture = Fixture::new();
    let shop = json!({"Name": "shop", "Partition": "default", "ModifyIndex": 0});
    fixture.apply(&json!({"NamespacePut": {"namespace": shop}}));
    fixture.export_to("clusterb", &[("default", "shop/db"), ("shop", "my web")]);
    let diagnosis = diagnose_unknown_peer(
        &fixture.store,
        &"default".into(),
        &"clusterb".into(),
        &["cluster-b".into()],
    );
    let exports = [
        "consul services export -namespace default -name shop/db -consumer-peers cluster-b",
        "consul services export -namespace shop -name 'my web' -consumer-peers cluster-b",
    ];
    assert_eq!(suggested_commands(&diagnosis)[..2], exports);
}

#[test]
fn commands_name_default_partition_when_others_exist() {
    let mut fixture = Fixture::new();
    fixture.apply(&json!({"PartitionPut": {"partition": {"Name": "team", "ModifyIndex": 0}}}));
    let diagnosis =
        fixture.diagnose("cluster-a", PeeringState::Terminated, ConnectionProbe::AwaitingDialer);
    assert_eq!(
        suggested_commands(&diagnosis)[2],
        "consul peering delete -partition default -name cluster-a"
    );
}

#[test]
fn commands_quote_peer_supplied_address() {
    let address = "a;$(b):8503".into();
    let diagnosis = Fixture::new().diagnose_dial_failure(Finding::ConnectTimeout { address });
    assert_eq!(suggested_commands(&diagnosis)[1], "nc -vz -w 5 'a;$(b)' 8503");
}

#[test]
fn names_peers_that_share_a_ca() {
    let peers = || vec![Str::from("west")];
    let shared = || Finding::SharedCa { peers: peers(), is_local: false };
    for (datacenter, expected, text) in [
        ("dc2", vec![shared()], "impersonate"),
        ("DC3", vec![Finding::IndistinguishablePeers { peers: peers() }], "admits all"),
        ("a|b", vec![Finding::UnidentifiablePeer, shared()], "establish the peering again"),
    ] {
        let fixture = Fixture::sharing_a_ca(datacenter);
        let found = fixture.diagnose("east", PeeringState::Active, ConnectionProbe::Responsive);
        assert_eq!(found.findings, expected);
        assert!(found.details.concat().contains(text), "{found:?}");
    }
}
