//! The trace, `peering doctor` and the topology reach the same verdict from the same facts.
//!
//! Each case changes a cluster in which `app` of the peer `ams1` can call `db`. Nothing is dialed.

use mesh::DefaultPolicy;
use model::{
    PeerName, PeeringState,
    intention::{Caller, Service},
    mesh::proxy_status::{ConfigState, ProxyStatus},
    peering::{Diagnosis, Finding, Verdict},
};
use serde_json::{Value, json};
use state::{
    Reader,
    query::{LeaderView, PeeringGet, Query},
};
use troubleshoot::{
    call::{
        Target,
        peering::{self, PeeringFacts},
    },
    destination::{DestinationQuery, Subject},
    peerings::{self, ConnectionProbe, DiagnosisInput, Observations},
    report::Status,
};

use super::{
    sample::SampleCluster,
    sample_mesh::{call, mesh_service, register, running, upstream},
};

const PEER: &str = "ams1";

type Change = fn(&mut SampleCluster);

fn application(sample: &mut SampleCluster, status: &str) {
    register(sample, json!({"ID": "db", "Service": "db", "Port": 80}), status);
}

fn sidecar(sample: &mut SampleCluster, id: &str, status: &str) {
    let proxy = json!({"DestinationServiceName": "db", "DestinationServiceID": "db",
        "LocalServicePort": 80});
    let service = json!({"ID": id, "Service": "db-sidecar-proxy", "Kind": "connect-proxy",
        "Port": 21_000, "Proxy": proxy});
    register(sample, service, status);
    sample.proxies.insert(id.to_owned(), running());
}

fn gateway(sample: &mut SampleCluster, status: &str) {
    let service = json!({"ID": "edge", "Service": "edge", "Kind": "mesh-gateway", "Port": 8_443});
    register(sample, service, status);
    sample.proxies.insert("edge".to_owned(), running());
}

fn report(sample: &mut SampleCluster, id: &str, state: ConfigState) {
    sample.proxies.insert(id.to_owned(), ProxyStatus { state, ..running() });
}

fn export(sample: &mut SampleCluster, peer: &str) {
    sample.write_config_entry(&json!({"Kind": "exported-services", "Name": "default",
        "Services": [{"Name": "db", "Consumers": [{"Peer": peer}]}]}));
}

fn intention(action: &str) -> Value {
    json!({"Kind": "service-intentions", "Name": "db",
        "Sources": [{"Name": "app", "Peer": PEER, "Action": action}]})
}

fn require_jwt(sample: &mut SampleCluster) {
    sample.write_config_entry(&json!({"Kind": "jwt-provider", "Name": "sso",
        "JSONWebKeySet": {"Local": {"Filename": "keys.json"}}}));
    let mut entry = intention("allow");
    entry["JWT"] = json!({"Providers": [{"Name": "sso"}]});
    sample.write_config_entry(&entry);
}

fn freeze_gateway(sample: &mut SampleCluster) {
    gateway(sample, "passing");
    report(sample, "edge", ConfigState::Unresponsive);
}

fn freeze_second_sidecar(sample: &mut SampleCluster) {
    sidecar(sample, "second", "passing");
    report(sample, "second", ConfigState::Unresponsive);
}

fn select_empty_subset(sample: &mut SampleCluster) {
    gateway(sample, "passing");
    sample.write_config_entry(&json!({"Kind": "service-resolver", "Name": "db",
        "DefaultSubset": "v2", "Subsets": {"v2": {"Filter": "Service.Meta.version == \"2\""}}}));
}

fn cluster(change: Change) -> SampleCluster {
    let mut sample = SampleCluster::new();
    application(&mut sample, "passing");
    sidecar(&mut sample, "first", "passing");
    export(&mut sample, PEER);
    sample.write_config_entry(&intention("allow"));
    change(&mut sample);
    sample
}

/// Returns the status of the trace, and the code of its first finding that is not OK.
fn trace(sample: &SampleCluster) -> (Status, String) {
    let query = DestinationQuery {
        source: Caller { peer: PEER.into(), service: Service::in_default_tenancy("app") },
        destination: Service::in_default_tenancy("db"),
        datacenter: "fra1".into(),
        default: DefaultPolicy::Explicit(false),
    };
    let facts = query.run(&Reader::new(&sample.store), sample);
    let DestinationQuery { source, destination, .. } = query;
    let findings = facts.findings(&Subject { source, destination, peer: PeerName::local() });
    let cause = findings.iter().find(|finding| finding.status != Status::Ok);
    (Status::of(&findings), cause.map(|finding| finding.code.clone()).unwrap_or_default())
}

fn doctor(sample: &SampleCluster) -> Diagnosis {
    let query = PeeringGet { partition: "default".into(), name: PEER.into() };
    peerings::diagnose(&DiagnosisInput {
        store: &sample.store,
        row: &sample.store.query(&query).unwrap(),
        probe: ConnectionProbe::Responsive,
        address_problems: Vec::new(),
        gateway_problem: None,
        observed: Observations::default(),
        leader: sample,
        local_name: "fra1",
        domain: "consul",
        default_allow: false,
        now: sample.now(),
    })
}

/// A peering is healthy although a service is not exported or not allowed, but its report says so.
fn reports_failing_call(diagnosis: &Diagnosis) -> bool {
    let names_call = |finding: &Finding| {
        matches!(finding, Finding::ExportsUncallable { .. } | Finding::NoAllowingIntention { .. })
    };
    !diagnosis.verdict.is_healthy()
        || diagnosis.exported.is_empty()
        || diagnosis.findings.iter().any(names_call)
}

fn topology(sample: &SampleCluster) -> String {
    let row = call(&sample.html("fra1/topology"), "app in ams1 → calls db");
    row.split(' ').next().unwrap().to_owned()
}

#[test]
fn all_three_agree_on_whether_calls_fail() {
    // The change, whether calls fail, and the cause that the trace names.
    let cases: [(Change, bool, &str); 14] = [
        (|_| {}, false, ""),
        (|it| gateway(it, "passing"), false, ""),
        (|it| sidecar(it, "second", "passing"), false, ""),
        (|it| export(it, "billing"), true, "export.missing"),
        (|it| export(it, "AMS1"), true, "export.missing"),
        (|it| it.write_config_entry(&intention("deny")), true, "intention.denied"),
        (|it| application(it, "critical"), true, "application.down"),
        (|it| sidecar(it, "first", "critical"), true, "sidecar.down"),
        (|it| report(it, "first", ConfigState::Unresponsive), true, "sidecar.unresponsive"),
        (freeze_second_sidecar, true, "sidecar.unresponsive"),
        (|it| gateway(it, "critical"), true, "gateway.down"),
        (freeze_gateway, true, "gateway.unresponsive"),
        (select_empty_subset, true, "destination.empty-subset"),
        (require_jwt, true, "listener.closed"),
    ];
    for (index, (change, fails, cause)) in cases.into_iter().enumerate() {
        let sample = cluster(change);
        let status = if fails { Status::Broken } else { Status::Ok };
        assert_eq!(trace(&sample), (status, cause.to_owned()), "case {index}");

        let diagnosis = doctor(&sample);
        assert_eq!(reports_failing_call(&diagnosis), fails, "case {index}: {diagnosis:?}");
        assert!(fails || peerings::status(&diagnosis) == Status::Ok, "{diagnosis:?}");

        let state = topology(&sample);
        let expected: &[&str] = if fails { &["Broken", "Blocked"] } else { &["Available"] };
        assert!(expected.contains(&state.as_str()), "case {index}: {state}");
    }
}

#[test]
fn none_reports_a_disconnected_sidecar_as_healthy() {
    let sample = cluster(|it| report(it, "first", ConfigState::Disconnected));
    assert_eq!(trace(&sample).0, Status::Unknown);
    assert_eq!(peerings::status(&doctor(&sample)), Status::Warning);
    assert_eq!(topology(&sample), "Degraded");
}

#[test]
fn fault_that_only_the_shared_rules_find_keeps_the_released_verdict() {
    let diagnosis = doctor(&cluster(require_jwt));
    assert_eq!(diagnosis.verdict, Verdict::Ok);
    assert_eq!(peerings::label(&diagnosis), "WARNING");
}

#[test]
fn all_three_warn_about_a_stopped_sidecar_if_another_works() {
    let sample = cluster(|it| {
        register(it, json!({"ID": "db-2", "Service": "db", "Port": 81}), "passing");
        let proxy = json!({"DestinationServiceName": "db", "DestinationServiceID": "db-2"});
        let second = json!({"ID": "second", "Service": "db-sidecar-proxy", "Kind": "connect-proxy",
            "Port": 21_001, "Proxy": proxy});
        register(it, second, "critical");
    });
    assert_eq!(trace(&sample), (Status::Warning, "sidecar.down".to_owned()));
    assert_eq!(peerings::status(&doctor(&sample)), Status::Warning);
    assert_eq!(topology(&sample), "Degraded");
}

#[test]
fn failing_peering_without_imports_breaks_the_trace_and_the_topology() {
    let peer = "warehouse-gdansk";
    let target = Target { peer: peer.into(), service: Service::in_default_tenancy("nosuch") };
    let facts = PeeringFacts { state: Some(PeeringState::Failing), ..PeeringFacts::default() };
    assert_eq!(peering::check(&target, &facts).status, Status::Broken);

    let mut sample = SampleCluster::new();
    mesh_service(&mut sample, "web", "passing", &json!([upstream("nosuch", peer)]));
    let row = call(&sample.html("fra1/topology"), &format!("web → calls nosuch in {peer}"));
    assert!(row.starts_with("Broken") && row.contains("is failing"), "{row}");
}
