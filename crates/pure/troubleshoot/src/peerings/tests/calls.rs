//! Tests the findings about calls across a peering, and that only certain ones change the verdict.

use std::{net::Ipv4Addr, time::Duration};

use model::{
    CheckServiceNode,
    agent::ScopedId,
    import_quota::QuotaStatus,
    mesh::proxy_status::{ConfigState, ProxyStatus, ReportedStatus, WithdrawnProxy},
    mesh::traffic::{Counts, Direction, Flow, FlowEnd, FlowKey, Reason, Traffic},
};

use super::*;
use crate::report::{Code, Status};

/// The leader's memory, in which every proxy has the same status.
#[derive(Default)]
pub(super) struct Leader {
    pub(super) is_peer_consul: bool,
    pub(super) peer_period: model::peering::Period,
    pub(super) status: Option<ProxyStatus>,
    pub(super) flows: Vec<Flow>,
    pub(super) import_quota: Option<Box<QuotaStatus>>,
    pub(super) export_quota: Option<Box<QuotaStatus>>,
    pub(super) gateway_problem: Option<Finding>,
    pub(super) peer_reply: Option<Arc<[u8]>>,
}

impl Leader {
    fn report(&self) -> Option<ReportedStatus> {
        let status = Arc::new(self.status.clone()?);
        Some(ReportedStatus { status, reported_at: self.now(), is_expired: false })
    }
}

impl LeaderView for Leader {
    fn now(&self) -> Timestamp {
        Timestamp::from_millis(NOW_MS)
    }

    fn with_live_state(&self, row: &StoredPeering) -> StoredPeering {
        row.clone()
    }

    fn with_stream_status(&self, row: &Arc<StoredPeering>) -> Arc<StoredPeering> {
        Arc::clone(row)
    }

    fn proxy_status(&self, _: &CheckServiceNode) -> Option<ReportedStatus> {
        self.report()
    }

    fn proxy_traffic(&self, _: &CheckServiceNode) -> Option<Traffic> {
        (!self.flows.is_empty())
            .then(|| Traffic { flows: self.flows.clone(), ..Traffic::default() })
    }

    fn peer_reply(&self, _: &Str, _: &[u8]) -> Option<Arc<[u8]>> {
        self.peer_reply.clone()
    }

    fn withdrawn_proxies(&self, _: &str) -> Vec<(Str, ScopedId, ReportedStatus)> {
        let report = self.report().filter(|report| report.status.withdrawn.is_some());
        Vec::from_iter(report.map(|it| ("vm".into(), ScopedId::new("default", "envoy"), it)))
    }
}

pub(super) fn sidecar(id: &str, address: &str) -> Value {
    json!({
        "Kind": "connect-proxy", "ID": id, "Service": "envoy", "Port": 21000, "Address": address,
        "Proxy": {"DestinationServiceName": "web", "LocalServicePort": 8080},
    })
}

impl Fixture {
    pub(super) fn exporting_web() -> Self {
        let mut fixture = Self::new();
        fixture.register("web", "passing", "");
        fixture.export(&["web"]);
        fixture
    }

    /// Asserts the verdict, and returns the summary with the details.
    #[track_caller]
    fn expect(&self, peer: &str, verdict: Verdict) -> (String, String) {
        let diagnosis = self.diagnose(peer, PeeringState::Active, ConnectionProbe::Responsive);
        assert_eq!(diagnosis.verdict, verdict, "{diagnosis:?}");
        (diagnosis.summary, diagnosis.details.concat())
    }

    pub(super) fn register_on(&mut self, node: &Value, service: &Value, checks: &[Value]) {
        self.apply(&json!({"Register": {
            "scope": {"partition": "default", "peer": ""}, "node": node,
            "service": service, "checks": checks,
        }}));
    }

    pub(super) fn register_sidecar(&mut self, id: &str, address: &str, status: &str) {
        self.register_on(&node(), &sidecar(id, address), &[check(id, status, "refused")]);
    }

    fn register_server(&mut self) {
        self.register_on(&node(), &service("consul"), &[]);
    }

    pub(super) fn import_sidecar(&mut self, node_address: &str, address: &str) {
        let Reply::Index(epoch) = self.apply(&json!({"ImportBegin": {"id": "a"}})) else {
            panic!()
        };
        let mut proxy = sidecar("envoy", address);
        proxy["Service"] = json!("web-sidecar-proxy");
        let node = json!({"Node": "far", "Address": node_address});
        let instances = json!([{"Node": node, "Service": proxy, "Checks": []}]);
        let service =
            json!({"namespace": "default", "name": "web-sidecar-proxy", "instances": instances});
        self.apply(&json!({"ReplaceImported": {"id": "a", "epoch": epoch, "services": [service]}}));
    }

    pub(super) fn write(&mut self, entry: &Value) {
        let mut entry = model::ConfigEntry::decode(entry).unwrap();
        entry.set_tenancy(&model::Tenancy::default());
        entry.normalize().unwrap();
        let tenancy = json!({"partition": "default", "namespace": "default"});
        self.apply(&json!({"ConfigPut": {"tenancy": tenancy, "entry": entry}}));
    }

    pub(super) fn allow_shop(&mut self) {
        let sources = json!([{"Name": "shop", "Peer": "cluster-b", "Action": "allow"}]);
        self.write(&json!({"Kind": "service-intentions", "Name": "web", "Sources": sources}));
    }

    /// Lets every dial from a leader at 10.9.0.`leader` fail.
    pub(super) fn fail_dials(&mut self, leader: u8) {
        self.dial(leader, &DialOutcome::Failed { reason: "timed out".into() });
    }

    pub(super) fn dial(&mut self, leader: u8, outcome: &DialOutcome) {
        let row = self.store.peering_by_id("a").unwrap();
        let address = Ipv4Addr::new(10, 9, 0, leader).into();
        let endpoints = imported_endpoints(&self.store, &self.overview(), &row, address);
        self.observed.dials = endpoints.into_iter().map(|it| (it, outcome.clone())).collect();
    }
}

#[test]
fn leader_that_cannot_write_impairs_both_sides() {
    let mut fixture = Fixture::new();
    let none = Observations::default;
    for (observed, text) in [
        (Observations { write_failure: Some("full".into()), ..none() }, "leader cannot write"),
        (Observations { peer_cannot_write: true, ..none() }, "leader of cluster-a cannot write"),
    ] {
        fixture.observed = observed;
        let (summary, _) = fixture.expect("cluster-a", Verdict::Impaired);
        assert!(summary.contains(text) && !summary.contains("verified"), "{summary}");
    }
}

#[test]
fn dns_token_impairs_only_where_dns_is_used() {
    let mut fixture = Fixture::new();
    fixture.import("web", "passing");
    fixture.observed.is_dns_denied = true;
    assert!(fixture.expect("cluster-a", Verdict::Ok).1.contains("DNS token cannot read"));
    fixture.observed.is_dns_required = true;
    assert!(fixture.expect("cluster-a", Verdict::Impaired).0.contains("DNS token"));
}

#[test]
fn failed_dial_impairs_only_if_a_caller_shares_the_leaders_machine() {
    let mut fixture = Fixture::new();
    fixture.import_sidecar("10.8.0.1", "");
    fixture.fail_dials(1);
    assert_eq!(fixture.observed.dials, [], "no proxy could call it");

    let mut caller = sidecar("caller", "");
    caller["Proxy"]["Upstreams"] =
        json!([{"DestinationName": "web", "DestinationPeer": "cluster-a", "LocalBindPort": 9}]);
    fixture.register_on(&node(), &caller, &[]);
    fixture.fail_dials(1);
    let (summary, details) = fixture.expect("cluster-a", Verdict::Impaired);
    assert!(summary.contains("unreachable") && details.contains("10.8.0.1:21000"), "{details}");

    fixture.fail_dials(2);
    let (summary, details) = fixture.expect("cluster-a", Verdict::Ok);
    assert!(summary.ends_with("; reachability of 1 imported endpoint unknown"), "{summary}");
    assert!(details.contains("10.8.0.1:21000 (timed out)"), "{details}");
    let unchecked =
        fixture.diagnose("cluster-a", PeeringState::Active, ConnectionProbe::Responsive);
    assert_eq!(label(&unchecked), "UNKNOWN");

    let gateway = json!({"Kind": "mesh-gateway", "ID": "gw", "Service": "gw", "Port": 8443});
    fixture.register_on(&json!({"Node": "edge", "Address": "10.9.0.3"}), &gateway, &[]);
    for (leader, verdict) in [(1, Verdict::Ok), (3, Verdict::Impaired)] {
        fixture.fail_dials(leader);
        fixture.expect("cluster-a", verdict);
    }
}

#[test]
fn silent_endpoint_impairs_wherever_its_callers_run() {
    let mut fixture = Fixture::new();
    fixture.import_sidecar("10.8.0.1", "");
    let gateway = json!({"Kind": "mesh-gateway", "ID": "gw", "Service": "gw", "Port": 8443});
    fixture.register_on(&json!({"Node": "edge", "Address": "10.9.0.3"}), &gateway, &[]);
    let silent = DialOutcome::NoHandshake { reason: "no response".into() };
    for (leader, outcome, verdict, text) in [
        (1, &silent, Verdict::Impaired, "web: no TLS handshake with 10.8.0.1:21000 (no response)"),
        (1, &DialOutcome::Closed, Verdict::Ok, "10.8.0.1:21000 (it closes the connection)"),
        (3, &DialOutcome::Closed, Verdict::Impaired, "it closes the connection"),
    ] {
        fixture.dial(leader, outcome);
        let (_, details) = fixture.expect("cluster-a", verdict);
        assert!(details.contains(text), "{details}");
    }
}

#[test]
fn restarting_or_frozen_gateway_of_a_peer_is_a_warning_if_another_responds() {
    let mut fixture = Fixture::new();
    fixture.import_sidecar("10.8.0.1", "");
    let gateway = json!({"Kind": "mesh-gateway", "ID": "gw", "Service": "gw", "Port": 8443});
    fixture.register_on(&json!({"Node": "edge", "Address": "10.9.0.3"}), &gateway, &[]);
    for outcome in [DialOutcome::Closed, DialOutcome::NoHandshake { reason: "silent".into() }] {
        for (other, expected) in
            [(DialOutcome::Responded, Status::Warning), (outcome.clone(), Status::Broken)]
        {
            fixture.dial(3, &outcome);
            let second = ImportedEndpoint { port: 1, ..fixture.observed.dials[0].0.clone() };
            fixture.observed.dials.push((second, other));
            let found =
                fixture.diagnose("cluster-a", PeeringState::Active, ConnectionProbe::Responsive);
            assert_eq!([status(&found), finding(&found).unwrap().status], [expected; 2]);
            assert!(found.details.concat().contains("10.8.0.1:21000"), "{found:?}");
        }
    }
}

#[test]
fn link_local_endpoint_is_not_dialable() {
    for (host, expected) in [
        ("169.254.0.9", false),
        ("::ffff:169.254.0.9", false),
        ("fe80::9", false),
        ("10.0.0.9", true),
    ] {
        let host = host.into();
        let service = "web".into();
        let server_name = "".into();
        let endpoint =
            ImportedEndpoint { host, port: 1, service, server_name, has_caller_on_leader: true };
        assert_eq!(endpoint.is_dialable(), expected, "{endpoint:?}");
    }
}

#[test]
fn loopback_address_impairs_only_across_machines() {
    let mut fixture = Fixture::exporting_web();
    fixture.register_sidecar("envoy", "127.0.0.1", "passing");
    fixture.import_sidecar("10.9.0.1", "127.0.0.1");
    for peer in ["cluster-a", "cluster-b"] {
        assert!(fixture.expect(peer, Verdict::Impaired).0.contains("a loopback address"));
    }
    fixture.register_server();
    assert!(!fixture.expect("cluster-a", Verdict::Ok).0.contains("loopback"));
    assert!(fixture.expect("cluster-b", Verdict::Ok).0.contains("is given a loopback address"));
}

#[test]
fn names_stopped_sidecar_even_if_another_works() {
    let mut fixture = Fixture::exporting_web();
    fixture.allow_shop();
    fixture.register_sidecar("envoy", "", "critical");
    assert!(fixture.expect("cluster-b", Verdict::Impaired).1.contains("envoy on vm: check"));
    fixture.register_sidecar("other", "", "passing");
    let (summary, details) = fixture.expect("cluster-b", Verdict::Ok);
    assert!(
        summary.ends_with("sidecar of web on node vm is down") && details.contains("refused"),
        "{summary}"
    );
    fixture.register_sidecar("envoy", "", "passing");
    assert!(!fixture.expect("cluster-b", Verdict::Ok).0.contains(';'));
}

#[test]
fn names_sidecar_whose_checks_miss_its_fault() {
    let mut fixture = Fixture::exporting_web();
    let name = "envoy".into();
    let kind = "connect-proxy".into();
    let service = "web".into();
    let withdrawn = Some(Box::new(WithdrawnProxy { name, kind, service }));
    fixture.leader.status = Some(ProxyStatus { withdrawn, ..ProxyStatus::default() });
    assert!(fixture.expect("cluster-b", Verdict::Impaired).0.ends_with("its token was rejected"));

    fixture.register_sidecar("envoy", "", "passing");
    for (state, verdict) in [
        (ConfigState::Disconnected, Verdict::Impaired),
        (ConfigState::Unresponsive, Verdict::Impaired),
        (ConfigState::NeverConnected, Verdict::Ok),
    ] {
        fixture.leader.status = Some(ProxyStatus { state, ..ProxyStatus::default() });
        fixture.expect("cluster-b", verdict);
    }
}

#[test]
fn intention_without_sidecar_is_mentioned_but_does_not_impair() {
    let mut fixture = Fixture::exporting_web();
    fixture.allow_shop();
    assert!(fixture.expect("cluster-b", Verdict::Ok).0.ends_with("the intentions of 1 export"));
}

#[test]
fn denied_export_is_a_warning_only_if_the_peer_can_use_no_other() {
    let mut fixture = Fixture::exporting_web();
    fixture.register_sidecar("envoy", "", "passing");
    fixture.register("api", "passing", "");
    for (exports, expected) in [(&["web"][..], "WARNING"), (&["web", "api"][..], "OK")] {
        fixture.export(exports);
        let found =
            fixture.diagnose("cluster-b", PeeringState::Active, ConnectionProbe::Responsive);
        assert_eq!(found.findings, [Finding::NoAllowingIntention { services: vec!["web".into()] }]);
        assert_eq!(label(&found), expected);
        assert_eq!(found.summary.contains("no intention"), expected == "WARNING", "{found:?}");
    }
}

#[test]
fn names_upstreams_without_a_mesh_endpoint_at_the_peer() {
    let mut fixture = Fixture::new();
    let call = |fixture: &mut Fixture, field: &str, value: &str| {
        let mut upstream =
            json!({"DestinationName": "web", "DestinationPeer": "cluster-a", "LocalBindPort": 81});
        upstream[field] = json!(value);
        let mut caller = sidecar("caller", "");
        caller["Proxy"] = json!({"DestinationServiceName": "shop", "Upstreams": [upstream]});
        fixture.register_on(&node(), &caller, &[]);
    };
    call(&mut fixture, "DestinationPeer", "cluster-a");
    let (summary, details) = fixture.expect("cluster-a", Verdict::Ok);
    assert!(summary.ends_with("nothing is imported for 1 upstream"), "{summary}");
    assert!(details.contains("web: not imported"), "{details}");

    fixture.import("web", "passing");
    for (field, value) in [("DestinationPeer", "Cluster-A"), ("DestinationPartition", "default")] {
        call(&mut fixture, field, value);
        let (summary, details) = fixture.expect("cluster-a", Verdict::Impaired);
        assert_eq!(summary, "cluster-a exports no sidecar for 1 upstream");
        assert!(details.contains("web: imported without a sidecar"), "{details}");
    }
    assert!(fixture.expect("cluster-a", Verdict::Impaired).1.contains("needs a mesh gateway"));
    call(&mut fixture, "DestinationNamespace", "team");
    assert!(fixture.expect("cluster-a", Verdict::Ok).1.contains("team/web: not imported"));
    for (field, value) in [
        ("DestinationPeer", ""),
        ("DestinationPeer", "cluster-b"),
        ("DestinationPartition", "other"),
        ("DestinationType", "prepared_query"),
    ] {
        call(&mut fixture, field, value);
        let (summary, _) = fixture.expect("cluster-a", Verdict::Ok);
        assert!(!summary.contains("upstream"), "{field}: {summary}");
    }

    let redirect = json!({"Service": "web", "Peer": "cluster-a"});
    fixture.write(&json!({"Kind": "service-resolver", "Name": "web", "Redirect": redirect}));
    fixture.expect("cluster-a", Verdict::Ok);
    call(&mut fixture, "DestinationPeer", "");
    fixture.expect("cluster-a", Verdict::Impaired);

    fixture.import_sidecar("10.8.0.1", "");
    assert!(!fixture.expect("cluster-a", Verdict::Ok).0.contains("upstream"));
}

#[test]
fn upstream_of_a_sidecar_with_a_rejected_token_impairs_without_any_call() {
    let mut fixture = Fixture::new();
    fixture.import_sidecar("10.8.0.1", "");
    for name in ["shop", "till"] {
        let upstream =
            json!({"DestinationName": "web", "DestinationPeer": "cluster-a", "LocalBindPort": 81});
        let mut caller = sidecar(name, "");
        caller["Proxy"] = json!({"DestinationServiceName": name, "Upstreams": [upstream]});
        fixture.register_on(&node(), &caller, &[]);
    }
    fixture.expect("cluster-a", Verdict::Ok);
    fixture.leader.status =
        Some(ProxyStatus { state: ConfigState::Denied, ..ProxyStatus::default() });
    let found = fixture.diagnose("cluster-a", PeeringState::Active, ConnectionProbe::Responsive);
    assert_eq!((found.verdict, status(&found)), (Verdict::Impaired, Status::Broken));
    assert_eq!(found.summary, "calls fail: sidecar shop on node vm has a rejected token");
    let advice = Code::ProxyTokenRejected.advice();
    assert_eq!(found.details.iter().filter(|it| **it == advice).count(), 1, "{found:?}");
    assert_eq!(found.findings.len(), 2, "{found:?}");
}

#[test]
fn failures_of_a_removed_export_end_with_its_calls() {
    let mut fixture = Fixture::exporting_web();
    fixture.allow_shop();
    fixture.register_sidecar("envoy", "", "passing");
    let end = |peer: &str, name| Some(FlowEnd::new(&peer.into(), "default", "default", name));
    let key = FlowKey {
        direction: Direction::Inbound,
        source: end("cluster-b", "shop"),
        destination: end("", "web"),
        port: None,
    };
    let failures = [(Reason::ConnectFailed, 50)].into();
    let counts = Counts { calls: 50, failures, ..Counts::default() };
    let mut flow = crate::traffic::tests::healthy();
    (flow.key, flow.recent, flow.latest) = (key, counts.clone(), counts);
    flow.last_call_age = Duration::from_secs(10);
    fixture.leader.flows = vec![flow];
    assert!(fixture.expect("cluster-b", Verdict::Impaired).0.starts_with("calls fail"));
    fixture.export(&["api"]);
    fixture.register("api", "passing", "");
    let found = fixture.diagnose("cluster-b", PeeringState::Active, ConnectionProbe::Responsive);
    assert_eq!(label(&found), "OK", "{found:?}");
}

#[test]
fn cause_of_unidentified_calls_is_given_only_in_the_default_namespace() {
    for namespace in ["default", "shop"] {
        let mut fixture = Fixture::new();
        let shop = json!({"Name": "shop", "Partition": "default", "ModifyIndex": 0});
        fixture.apply(&json!({"NamespacePut": {"namespace": shop}}));
        for mut row in [service("web"), sidecar("envoy", "")] {
            row["Namespace"] = json!(namespace);
            fixture.register_on(&node(), &row, &[]);
        }
        fixture.export_to("cluster-b", &[(namespace, "web")]);
        let mut flow = crate::traffic::tests::healthy();
        let destination = Some(FlowEnd::new(&"".into(), "default", namespace, "web"));
        flow.key = FlowKey { direction: Direction::Inbound, source: None, destination, port: None };
        flow.latest.failures = [(Reason::ConnectFailed, flow.latest.calls)].into();
        fixture.leader.flows = vec![flow];
        let found =
            fixture.diagnose("cluster-b", PeeringState::Active, ConnectionProbe::Responsive);
        let text = format!("{found:?}");
        assert!(text.contains("among unidentified callers"), "{text}");
        assert_eq!(text.contains("Seen by envoy"), namespace == "default", "{text}");
    }
}

#[test]
fn only_what_needs_action_is_a_finding_of_the_cluster() {
    let mut fixture = Fixture::exporting_web();
    for (check, expected) in [("passing", None), ("critical", Some(Status::Broken))] {
        fixture.register_sidecar("envoy", "", check);
        let found =
            fixture.diagnose("cluster-b", PeeringState::Active, ConnectionProbe::Responsive);
        assert_eq!(finding(&found).map(|it| it.status), expected, "{found:?}");
    }
    fixture.export(&["weeb"]);
    let found = fixture.diagnose("cluster-b", PeeringState::Active, ConnectionProbe::Responsive);
    let found = finding(&found).unwrap();
    assert_eq!((&found.code, found.status), (&Code::DestinationUnregistered, Status::Warning));
    assert_eq!(found.remedy.commands(), [FIX_EXPORT_COMMANDS[0]]);
    assert!(found.remedy.text.contains("then delete the name"), "{found:?}");
}

#[test]
fn call_that_fails_without_a_stream_has_the_code_of_the_trace() {
    let mut fixture = Fixture::new();
    let upstream =
        json!({"DestinationName": "web", "DestinationPeer": "cluster-a", "LocalBindPort": 81});
    let mut caller = sidecar("caller", "");
    caller["Proxy"] = json!({"DestinationServiceName": "shop", "Upstreams": [upstream]});
    fixture.register_on(&node(), &caller, &[]);
    let codes = |fixture: &Fixture| {
        let found = fixture.diagnose_dial_failure(Finding::StreamSilent);
        assert_eq!(found.verdict, Verdict::Broken);
        found.findings.iter().map(code).collect::<Vec<_>>()
    };
    assert_eq!(codes(&fixture), [Code::PeeringDisconnected]);
    let end = |peer: &str, name| Some(FlowEnd::new(&peer.into(), "default", "default", name));
    let (source, destination) = (end("", "shop"), end("cluster-a", "web"));
    let failures = [(Reason::NoHealthyEndpoint, 50)].into();
    let counts = Counts { calls: 50, failures, ..Counts::default() };
    let mut flow = crate::traffic::tests::healthy();
    flow.key = FlowKey { direction: Direction::Outbound, source, destination, port: None };
    (flow.recent, flow.latest) = (counts.clone(), counts);
    fixture.leader.flows = vec![flow];
    assert_eq!(codes(&fixture), [Code::PeeringDown, Code::PeeringDisconnected]);
}

#[test]
fn names_dead_end_of_a_chain_unless_it_gets_no_calls() {
    let mut fixture = Fixture::exporting_web();
    fixture.register_sidecar("envoy", "", "passing");
    let gateway = json!({"Kind": "mesh-gateway", "ID": "gw", "Service": "gw", "Port": 8443});
    fixture.register_on(&node(), &gateway, &[]);
    let http = json!({"protocol": "http"});
    fixture.write(&json!({"Kind": "proxy-defaults", "Name": "global", "Config": http}));
    let mut split = |weight: u8, verdict| {
        let splits = json!([{"Weight": 100 - weight}, {"Weight": weight, "Service": "canary"}]);
        fixture.write(&json!({"Kind": "service-splitter", "Name": "web", "Splits": splits}));
        fixture.expect("cluster-b", verdict).0
    };
    assert!(split(10, Verdict::Impaired).contains("no instance of canary (a target of web)"));
    split(0, Verdict::Ok);
}

#[test]
fn consul_peer_is_given_a_command_that_it_has() {
    let mut fixture = Fixture::new();
    fixture.import("web", "critical");
    for (is_peer_consul, command) in
        [(false, "consul peering doctor"), (true, "consul watch -type checks -state critical")]
    {
        fixture.leader.is_peer_consul = is_peer_consul;
        let probe = ConnectionProbe::Responsive;
        let diagnosis = fixture.diagnose("cluster-a", PeeringState::Active, probe);
        assert_eq!(suggested_commands(&diagnosis), [command]);
    }
}

#[test]
fn prints_maintenance_reason() {
    let mut fixture = Fixture::exporting_web();
    let mut maintenance = check("web", "critical", "");
    maintenance["CheckID"] = json!("_service_maintenance:web");
    maintenance["Notes"] = json!("new disks");
    fixture.register_on(&node(), &service("web"), &[maintenance]);
    assert!(fixture.expect("cluster-b", Verdict::Impaired).1.contains("new disks"));
}

#[test]
fn current_calls_verify_the_only_address_of_an_import() {
    let mut fixture = Fixture::new();
    fixture.import_sidecar("10.8.0.1", "");
    fixture.register_sidecar("envoy", "", "passing");
    let end = |peer: &str| Some(FlowEnd::new(&peer.into(), "default", "default", "web"));
    for (age, has_second, is_unknown) in [(0, false, false), (0, true, true), (50, false, true)] {
        let mut flow = crate::traffic::tests::healthy();
        flow.key = FlowKey {
            direction: Direction::Outbound,
            source: end(""),
            destination: end("cluster-a"),
            port: None,
        };
        flow.last_call_age = Duration::from_secs(age);
        fixture.leader.flows = vec![flow];
        fixture.fail_dials(2);
        let mut second = fixture.observed.dials[0].clone();
        second.0.port = 1;
        fixture.observed.dials.extend(has_second.then_some(second));
        let (_, details) = fixture.expect("cluster-a", Verdict::Ok);
        assert_eq!(details.contains("Reachability is unknown"), is_unknown, "{details}");
    }
}

#[test]
fn upstream_makes_only_its_own_call_known() {
    use crate::doctor::{causes::folded_end, unobserved::is_known_call};

    let mut fixture = Fixture::new();
    let mut caller = sidecar("caller", "");
    caller["Proxy"]["Upstreams"] =
        json!([{"DestinationName": "api", "DestinationPeer": "cluster-a", "LocalBindPort": 9}]);
    fixture.register_on(&node(), &caller, &[]);
    let reader = Reader::new(&fixture.store);
    let end = |peer: &str, name: &str| folded_end(&peer.into(), "default", "default", name);
    for (source, peer, destination, expected) in [
        ("web", "cluster-a", "api", true),
        ("job", "cluster-a", "api", false),
        ("web", "cluster-b", "api", false),
        ("web", "cluster-a", "db", false),
    ] {
        let from = end("", source);
        let to = end(peer, destination);
        let is_known = is_known_call(&reader, &fixture.leader, &"dc1".into(), &from, &to, None);
        assert_eq!(is_known, expected, "{from} -> {to}");
    }
}
