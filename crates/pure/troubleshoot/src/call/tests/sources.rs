//! The source, its sidecars, and the nodes on which they run.

use model::{
    Timestamp,
    mesh::proxy_status::{ConfigState, LeafValidity, ProxyStatus},
};
use serde_json::{Value, json};

use super::cluster::{Cluster, ELSEWHERE, HERE, codes, request, target};
use crate::call::{
    CallRequest, Vantage,
    sidecar::{Liveness, SidecarFacts},
    source::{self, MAX_SIDECARS, Next, SourceFacts},
};
use crate::proxies::local_findings;
use crate::report::{Code, Finding, Status};

const NOW: Timestamp = Timestamp::from_millis(1_000);

fn without_sidecar(service: &Value) -> SourceFacts {
    let mut cluster = Cluster::with_upstreams(&json!([]));
    cluster.register(service, "passing");
    SourceFacts { instances: cluster.instances("web", false), ..SourceFacts::default() }
}

fn evaluate_source(vantage: Vantage<'_>, facts: SourceFacts) -> (String, Status, Next) {
    let (mut findings, next) = source::check(&request(), vantage, facts);
    let finding = findings.remove(0);
    (finding.code.to_string(), finding.status, next)
}

fn in_state(state: ConfigState) -> ProxyStatus {
    let valid_before = Timestamp::from_millis(9_000);
    let leaf = Some(LeafValidity { valid_after: Timestamp(0), valid_before });
    ProxyStatus { state, leaf, ..ProxyStatus::default() }
}

fn evaluate_sidecar(status: &ProxyStatus, liveness: &Liveness) -> Vec<Finding> {
    let facts = SidecarFacts {
        lacks_grpc: false,
        source: &target("", "web"),
        sidecar: &Cluster::with_upstreams(&json!([])).instances("web", true).remove(0),
        status: Some(status),
        liveness,
        vantage: HERE,
        acls_enabled: true,
    };
    facts.evaluate(local_findings("web-sidecar-proxy", status, NOW))
}

#[test]
fn absent_sidecar_is_broken_only_if_nothing_can_stand_in_for_it() {
    let registered = without_sidecar(&json!({"ID": "web", "Service": "web", "Port": 80}));
    let evaluate = |vantage, facts| {
        let (code, status, _) = evaluate_source(vantage, facts);
        format!("{status} {code}")
    };
    assert_eq!(evaluate(HERE, registered.clone()), "BROKEN source.no-sidecar");
    assert_eq!(evaluate(ELSEWHERE, registered.clone()), "UNKNOWN source.no-sidecar");
    assert_eq!(evaluate(HERE, SourceFacts::default()), "UNKNOWN source.missing");
    let running = SourceFacts { has_deregistered_proxy: true, ..registered.clone() };
    assert_eq!(evaluate(HERE, running), "UNKNOWN source.no-sidecar");
    let by_flags = SourceFacts { has_unregistered_proxy: true, ..registered.clone() };
    assert_eq!(evaluate(HERE, by_flags), "UNKNOWN source.not-a-sidecar");
    let filtered = SourceFacts { may_be_filtered: true, ..registered };
    assert_eq!(evaluate(HERE, filtered), "UNKNOWN source.hidden");
}

#[test]
fn native_source_ignores_the_chain_and_a_misspelled_one_ends_the_trace() {
    let native = json!({"ID": "web", "Service": "web", "Port": 80, "Connect": {"Native": true}});
    let next = evaluate_source(HERE, without_sidecar(&native)).2;
    assert_eq!(next, Next::Destination { follows_chain: false });
    let misspelled = SourceFacts { local_names: vec!["webb".into()], ..SourceFacts::default() };
    assert_eq!(evaluate_source(HERE, misspelled).2, Next::Stop);
}

#[test]
fn sidecars_beyond_the_limit_are_unknown() {
    let sidecar = Cluster::with_upstreams(&json!([])).instances("web", true).remove(0);
    let proxies = vec![sidecar.clone(); MAX_SIDECARS + 1];
    let facts = SourceFacts { proxies, ..SourceFacts::default() };
    let (findings, next) = source::check(&request(), HERE, facts.clone());
    assert_eq!(Status::of(&findings), Status::Unknown);
    assert_eq!(next, Next::Sidecars(vec![sidecar; MAX_SIDECARS]));
    let elsewhere = CallRequest { node: "node-2".into(), ..request() };
    assert_eq!(codes(&source::check(&elsewhere, HERE, facts).0), ["source.missing"]);
}

#[test]
fn sidecar_is_ok_only_if_it_is_current_and_responds() {
    let refused = Liveness::Unproven("refused".into());
    for (state, liveness, expected) in [
        (ConfigState::Current, &Liveness::Responds, "OK proxy"),
        (ConfigState::Current, &Liveness::Silent, "BROKEN proxy.frozen"),
        (ConfigState::Current, &refused, "UNKNOWN proxy.unverified"),
        (ConfigState::Disconnected, &refused, "BROKEN proxy.disconnected"),
        (ConfigState::Disconnected, &Liveness::Responds, "UNKNOWN proxy.disconnected"),
        (ConfigState::Denied, &refused, "BROKEN proxy.token-rejected"),
        (ConfigState::Denied, &Liveness::Responds, "UNKNOWN proxy.token-rejected"),
        (ConfigState::Rejected, &Liveness::Silent, "UNKNOWN proxy.rejected"),
    ] {
        let Finding { status, code, .. } =
            evaluate_sidecar(&in_state(state), liveness).pop().unwrap();
        assert_eq!(format!("{status} {code}"), expected, "{state} and {liveness:?}");
    }
}

#[test]
fn closed_listener_stops_no_call_but_a_missing_or_expired_certificate_does() {
    let status = |status: ProxyStatus| Status::of(&evaluate_sidecar(&status, &Liveness::Responds));
    let closed = ProxyStatus {
        problem: Some("listener closes connections".into()),
        problem_is_critical: true,
        ..in_state(ConfigState::Current)
    };
    assert_eq!(status(closed.clone()), Status::Warning);
    let unsigned = ProxyStatus { leaf: None, problem_is_critical: false, ..closed };
    assert_eq!(status(unsigned), Status::Broken);
    let leaf = Some(LeafValidity { valid_after: Timestamp(0), valid_before: NOW });
    assert_eq!(status(ProxyStatus { leaf, ..in_state(ConfigState::Current) }), Status::Broken);
}

#[test]
fn network_of_another_machine_is_unknown() {
    let node = Cluster::with_upstreams(&json!([])).instances("web", true).remove(0).node;
    let mut request = request();
    assert_eq!(HERE.untested(&request, [&*node], &[]), None);
    assert_eq!(
        Vantage { address: HERE.address, ..ELSEWHERE }.untested(&request, [&*node], &[]),
        None
    );
    request.source.tenancy.namespace = "shop".into();
    let finding = ELSEWHERE.untested(&request, [&*node], &[]).unwrap();
    assert_eq!(finding.status, Status::Unknown);
    let command = "consul troubleshoot call -node=node-1 default/shop/web peer:east/default/api";
    assert_eq!(finding.remedy.commands(), [command]);
    assert_eq!(finding.remedy.host, "node-1");

    let synthetic =
        json!({"Node": "k-virtual", "Address": "127.0.0.1", "Meta": {"synthetic-node": "true"}});
    let synthetic: model::Node = serde_json::from_value(synthetic).unwrap();
    let finding = ELSEWHERE.untested(&request, [&*node, &synthetic], &[&node]).unwrap();
    assert_eq!((finding.status, finding.remedy.commands().len()), (Status::Unknown, 0));
}

#[test]
fn names_the_missing_grpc_port_of_a_sidecar_that_never_connected() {
    let facts = SidecarFacts {
        source: &target("", "web"),
        sidecar: &Cluster::with_upstreams(&json!([])).instances("web", true)[0],
        status: None,
        liveness: &Liveness::Unproven(String::new()),
        vantage: HERE,
        acls_enabled: true,
        lacks_grpc: true,
    };
    let found = facts.evaluate(vec![Finding::new(Code::ProxyNeverConnected, "")]);
    assert!(found[0].remedy.text.contains("ports.grpc"), "{found:?}");
}
