//! The trace, `peering doctor` and the topology reach the same verdict from the same facts.
//!
//! Each case changes a cluster in which `app` of the peer `ams1` can call `db`, and `web` can call
//! the peer's `api`. Nothing is dialed. The last tests show the intended differences.

mod codes;
mod edges;
mod ended;
mod traffic;

use std::sync::Arc;

use mesh::{DefaultPolicy, plan::UpstreamError};
use model::{
    HealthCheck, PeerName, PeeringState, QualifiedName, Scope,
    catalog::Registration,
    import_quota::{ImportLimits, OverQuota, QuotaStatus},
    intention::{Caller, Service},
    mesh::proxy_status::{ConfigState, ProxyStatus},
    peering::{Diagnosis, LiveStatus, StoredPeering},
};
use serde_json::{Value, json};
use state::{
    Command, Reader,
    query::{LeaderView, PeeringGet, Query},
};
use troubleshoot::{
    call::{
        Target,
        peering::{self, PeeringFacts},
    },
    destination::{DestinationQuery, Facts, Subject},
    peerings::{self, ConnectionProbe, DiagnosisInput, Observations},
    quota,
    report::Status::{self, Broken, Unknown, Warning},
};
use ui::{IntentionPolicy, Shell};

use super::{
    sample::{SampleCluster, shell},
    sample_mesh::{call, mesh_service, register, running, upstream},
};

const PEER: &str = "ams1";
const INBOUND: &str = "app in ams1 → calls db";
const FROM_ANY: &str = "All services (*) in ams1 → calls db";
const OUTBOUND: &str = "web → calls api in ams1";
/// The doctor's label for a connected peering with exit code 1.
const IMPAIRED: &str = "CONNECTED, BUT";

type Change = fn(&mut SampleCluster);

fn application(sample: &mut SampleCluster, status: &str) {
    register(sample, json!({"ID": "db", "Service": "db", "Port": 80}), status);
}

fn sidecar(sample: &mut SampleCluster, id: &str, status: &str) {
    edited_sidecar(sample, id, status, |_| {});
}

fn edited_sidecar(sample: &mut SampleCluster, id: &str, status: &str, edit: fn(&mut Value)) {
    let proxy = json!({"DestinationServiceName": "db", "DestinationServiceID": "db",
        "LocalServicePort": 80});
    let mut service = json!({"ID": id, "Service": "db-sidecar-proxy", "Kind": "connect-proxy",
        "Port": 21_000, "Proxy": proxy});
    edit(&mut service);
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
    sample.write_config_entry(&json!({"Kind": "jwt-provider", "Name": "sso", "Issuer": "sso",
        "JSONWebKeySet": {"Local": {"Filename": "keys.json"}}}));
    let mut entry = intention("allow");
    entry["JWT"] = json!({"Providers": [{"Name": "sso"}]});
    sample.write_config_entry(&entry);
}

fn require_jwt_over_http(sample: &mut SampleCluster) {
    sample
        .write_config_entry(&json!({"Kind": "service-defaults", "Name": "db", "Protocol": "http"}));
    require_jwt(sample);
}

fn add_lua(sample: &mut SampleCluster, service: &str, listener: &str) {
    let lua = json!({"Name": "builtin/lua", "Arguments": {"Listener": listener, "Script": "--"}});
    sample.write_config_entry(&json!({"Kind": "service-defaults", "Name": service,
        "Protocol": "http", "EnvoyExtensions": [lua]}));
}

fn deny_dataplane(sample: &mut SampleCluster) {
    let status = ProxyStatus { state: ConfigState::Denied, server: Some("s1".into()), ..running() };
    sample.proxies.insert("first".to_owned(), status);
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

fn stop_second_gateway(sample: &mut SampleCluster) {
    gateway(sample, "passing");
    let service = json!({"ID": "spare", "Service": "edge", "Kind": "mesh-gateway", "Port": 8_444});
    register(sample, service, "critical");
}

fn stop_sidecar_of_second_instance(sample: &mut SampleCluster) {
    register(sample, json!({"ID": "db-2", "Service": "db", "Port": 80}), "passing");
    edited_sidecar(sample, "second", "critical", serve_second_instance);
}

fn serve_second_instance(sidecar: &mut Value) {
    sidecar["Proxy"]["DestinationServiceID"] = json!("db-2");
}

fn add_instance_without_check(sample: &mut SampleCluster) {
    let service = json!({"ID": "db-2", "Service": "db", "Port": 80});
    sample.apply(Command::Register(Registration {
        scope: Scope::default(),
        node: serde_json::from_value(json!({"Node": "n1", "Address": "10.1.4.21"})).unwrap(),
        skip_node_update: true,
        service: Some(serde_json::from_value(service).unwrap()),
        checks: Vec::new(),
    }));
    edited_sidecar(sample, "second", "passing", serve_second_instance);
}

fn fail_second_node(sample: &mut SampleCluster) {
    sample.register("", "n2", "db", "passing");
    sample.register_sidecar("n2", "db", "passing");
    let mut check = HealthCheck::new("n2".into(), "disk".into());
    check.status = "critical".into();
    sample.apply(Command::Register(Registration {
        scope: Scope::default(),
        node: serde_json::from_value(json!({"Node": "n2", "Address": "10.1.4.21"})).unwrap(),
        skip_node_update: true,
        service: None,
        checks: vec![check],
    }));
}

fn warn_without_weight(sample: &mut SampleCluster) {
    let edit = |it: &mut Value| it["Weights"] = json!({"Passing": 1, "Warning": 0});
    edited_sidecar(sample, "first", "warning", edit);
}

fn forward_to_other_port(sample: &mut SampleCluster) {
    edited_sidecar(sample, "first", "passing", |it| it["Proxy"]["LocalServicePort"] = json!(81));
}

fn bind_to_loopback(sample: &mut SampleCluster) {
    let edit = |it: &mut Value| it["Proxy"]["Config"] = json!({"bind_address": "127.0.0.1"});
    edited_sidecar(sample, "first", "passing", edit);
}

fn disconnect(sample: &mut SampleCluster) {
    report(sample, "first", ConfigState::Disconnected);
}

fn freeze_sidecar(sample: &mut SampleCluster) {
    report(sample, "first", ConfigState::Unresponsive);
}

/// Gives `app` one action for `db`, and another of lower precedence for all services.
fn override_wildcard(sample: &mut SampleCluster, exact: &str, wildcard: &str) {
    sample.write_config_entry(&intention(exact));
    let mut entry = intention(wildcard);
    entry["Name"] = json!("*");
    sample.write_config_entry(&entry);
}

fn permission(sample: &mut SampleCluster, action: &str, path: &str) {
    sample
        .write_config_entry(&json!({"Kind": "service-defaults", "Name": "db", "Protocol": "http"}));
    let permissions = json!([{"Action": action, "HTTP": {"PathPrefix": path}}]);
    sample.write_config_entry(&json!({"Kind": "service-intentions", "Name": "db",
        "Sources": [{"Name": "app", "Peer": PEER, "Permissions": permissions}]}));
}

/// Returns a cluster that imports one sidecar of `api` with each status.
fn importer(statuses: &[&str]) -> SampleCluster {
    let mut sample =
        cluster(|it| mesh_service(it, "web", "passing", &json!([upstream("api", PEER)])));
    for (index, status) in statuses.iter().enumerate() {
        let meta = json!({"SNI": ["api.external"], "SpiffeID": ["spiffe://far/api"]});
        let sidecar = json!({"ID": format!("api-{index}"), "Service": "api-sidecar-proxy",
            "Kind": "connect-proxy", "PeerName": PEER, "Port": 21_000 + index,
            "Proxy": {"DestinationServiceName": "api"}, "Connect": {"PeerMeta": meta}});
        register(&mut sample, sidecar, status);
    }
    sample.peer_reply = Some(facts(&cluster(|_| {}), false).1.to_reply().into());
    sample
}

fn api() -> Target {
    Target { peer: PEER.into(), service: Service::in_default_tenancy("api") }
}

fn row(sample: &SampleCluster, state: PeeringState) -> StoredPeering {
    let query = PeeringGet { partition: "default".into(), name: PEER.into() };
    let mut row = Arc::unwrap_or_clone(sample.store.query(&query).unwrap());
    row.peering.state = state;
    row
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

fn facts(sample: &SampleCluster, default_allow: bool) -> (Subject, Facts) {
    let query = DestinationQuery {
        port: None,
        source: Caller { peer: PEER.into(), service: Service::in_default_tenancy("app") },
        destination: Service::in_default_tenancy("db"),
        datacenter: "fra1".into(),
        default: DefaultPolicy::Explicit(default_allow),
    };
    let facts = query.run(&Reader::new(&sample.store), sample);
    let DestinationQuery { source, destination, .. } = query;
    (Subject { source, destination, peer: PeerName::local(), port: None }, facts)
}

/// Returns a cluster whose `web` calls a peer that replies with the facts of `exporter`.
fn caller_of(exporter: &SampleCluster) -> SampleCluster {
    let mut sample = importer(&["passing"]);
    sample.peer_reply = Some(facts(exporter, false).1.to_reply().into());
    sample
}

/// Returns the status of the trace, and the code of its first finding that is not OK.
fn trace(sample: &SampleCluster, default_allow: bool) -> (Status, String) {
    let (subject, facts) = facts(sample, default_allow);
    let findings = facts.findings(&subject);
    let cause = findings.iter().find(|finding| finding.status != Status::Ok);
    (Status::of(&findings), cause.map(|finding| finding.code.to_string()).unwrap_or_default())
}

fn doctor(sample: &SampleCluster, default_allow: bool) -> Diagnosis {
    diagnose(sample, &row(sample, PeeringState::Active), default_allow)
}

fn diagnose(sample: &SampleCluster, row: &StoredPeering, default_allow: bool) -> Diagnosis {
    peerings::diagnose(&DiagnosisInput {
        overview: &peerings::Overview::read(
            &sample.store,
            sample,
            &row.peering.partition,
            &"fra1".into(),
        ),
        store: &sample.store,
        row,
        probe: match row.peering.state {
            PeeringState::Active => ConnectionProbe::Responsive,
            _ => ConnectionProbe::AwaitingDialer,
        },
        address_problems: Vec::new(),
        gateway_problem: None,
        observed: Observations::default(),
        leader: sample,
        local_name: "fra1",
        domain: "consul",
        default_allow,
        now: sample.now(),
    })
}

/// Returns the status of the calls across a connected peering. The doctor cannot know that the peer
/// wants a service that is not exported, so it only lists the exports.
fn effect(diagnosis: &Diagnosis) -> Status {
    let export = if diagnosis.exported.is_empty() { Broken } else { Status::Ok };
    diagnosis.findings.iter().map(peerings::effect_on_calls).fold(export, Status::worse)
}

fn topology(sample: &SampleCluster, start: &str, allows_peers: bool) -> Status {
    let intention_policy = IntentionPolicy { allows_local: false, allows_peers };
    // Only the page of an export shows a peer that no intention names.
    let page = if start == FROM_ANY { "fra1/services/db/topology" } else { "fra1/topology" };
    let html = sample.data(page).html(&Shell { intention_policy, ..shell() });
    let row = call(&html, start);
    match row.split(' ').next().unwrap() {
        "OK" => Status::Ok,
        "Unknown" => Unknown,
        "Warning" => Warning,
        "Broken" | "Blocked" => Broken,
        _ => panic!("{row}"),
    }
}

/// Returns the status of the call to `db` in the trace, the doctor and the topology.
fn verdicts(sample: &SampleCluster, default_allow: bool) -> [Status; 3] {
    [
        trace(sample, default_allow).0,
        effect(&doctor(sample, default_allow)),
        topology(sample, INBOUND, default_allow),
    ]
}

#[test]
fn all_three_agree_on_a_call_to_an_export() {
    // The change, the status of the call, the cause that the trace names, and the doctor's label.
    let cases: &[(Change, Status, &str, &str)] = &[
        (|_| {}, Status::Ok, "", "OK"),
        (|it| gateway(it, "passing"), Status::Ok, "", "OK"),
        (|it| sidecar(it, "second", "passing"), Status::Ok, "", "OK"),
        (|it| export(it, "billing"), Broken, "export.missing", "OK"),
        (|it| export(it, "AMS1"), Broken, "export.missing", "OK"),
        // Failing hops.
        (|it| application(it, "critical"), Broken, "application.down", IMPAIRED),
        (|it| sidecar(it, "first", "critical"), Broken, "sidecar.down", IMPAIRED),
        (warn_without_weight, Broken, "sidecar.down", IMPAIRED),
        (freeze_sidecar, Broken, "sidecar.unresponsive", IMPAIRED),
        (freeze_second_sidecar, Broken, "sidecar.unresponsive", IMPAIRED),
        (|it| gateway(it, "critical"), Broken, "gateway.down", IMPAIRED),
        (freeze_gateway, Broken, "gateway.unresponsive", IMPAIRED),
        (select_empty_subset, Broken, "destination.empty-subset", IMPAIRED),
        (require_jwt, Broken, "listener.closed", IMPAIRED),
        (deny_dataplane, Broken, "sidecar.config", IMPAIRED),
        // Partial health.
        (|it| application(it, "warning"), Status::Ok, "", "OK"),
        (|it| sidecar(it, "first", "warning"), Status::Ok, "", "OK"),
        (|it| gateway(it, "warning"), Status::Ok, "", "OK"),
        (|it| sidecar(it, "second", "critical"), Warning, "sidecar.down", "WARNING"),
        (stop_sidecar_of_second_instance, Warning, "sidecar.down", "WARNING"),
        (fail_second_node, Warning, "node.down", "WARNING"),
        (stop_second_gateway, Warning, "gateway.down", "WARNING"),
        // Inconclusive facts.
        (add_instance_without_check, Unknown, "application.unchecked", "UNKNOWN"),
        (forward_to_other_port, Unknown, "application.unchecked", "UNKNOWN"),
        (bind_to_loopback, Unknown, "sidecar.bind-address", "UNKNOWN"),
        (disconnect, Unknown, "sidecar.disconnected", IMPAIRED),
        (|it| add_lua(it, "db", "inbound"), Unknown, "extension.inbound", "UNKNOWN"),
        (|it| add_lua(it, "db", "outbound"), Status::Ok, "", "OK"),
        // Intentions.
        (|it| it.write_config_entry(&intention("deny")), Broken, "intention.denied", "WARNING"),
        (|it| override_wildcard(it, "deny", "allow"), Broken, "intention.denied", "WARNING"),
        (|it| override_wildcard(it, "allow", "deny"), Status::Ok, "", "OK"),
        (|it| permission(it, "deny", "/"), Broken, "intention.l7-denied", "WARNING"),
        (|it| permission(it, "deny", "/admin"), Broken, "intention.l7-denied", "WARNING"),
    ];
    for (index, &(change, status, cause, label)) in cases.iter().enumerate() {
        let sample = cluster(change);
        let diagnosis = doctor(&sample, false);
        assert_eq!(verdicts(&sample, false), [status; 3], "case {index}: {diagnosis:?}");
        assert_eq!(topology(&caller_of(&sample), OUTBOUND, false), status, "caller {index}");
        assert_eq!(trace(&sample, false).1, cause, "case {index}");
        assert_eq!(peerings::label(&diagnosis), label, "case {index}: {diagnosis:?}");
        assert_eq!(diagnosis.verdict.is_healthy(), label != IMPAIRED, "case {index}");
    }
}

#[test]
fn all_three_agree_on_the_default_policy() {
    // The peer whose services are all denied, the default policy, and the status of the call.
    for (denied, default_allow, status) in
        [("billing", false, Broken), ("billing", true, Status::Ok), (PEER, true, Broken)]
    {
        let mut sample = cluster(|_| {});
        sample.write_config_entry(&json!({"Kind": "service-intentions", "Name": "db",
            "Sources": [{"Name": "*", "Peer": denied, "Action": "deny"}]}));
        let found = [
            trace(&sample, default_allow).0,
            effect(&doctor(&sample, default_allow)),
            topology(&sample, FROM_ANY, default_allow),
        ];
        assert_eq!(found, [status; 3], "{denied}, {default_allow}");
    }
}

#[test]
fn all_three_agree_on_a_call_to_an_import() {
    // The imported sidecars, the same facts at the exporter, the status, and the doctor's label.
    let cases: [(&[&str], Change, Status, &str); 5] = [
        (&["passing"], |_| {}, Status::Ok, "OK"),
        (&["warning"], |it| sidecar(it, "first", "warning"), Status::Ok, "OK"),
        (&["passing", "critical"], |it| sidecar(it, "second", "critical"), Warning, "WARNING"),
        (&["critical"], |it| sidecar(it, "first", "critical"), Broken, IMPAIRED),
        (&[], |it| export(it, "billing"), Broken, "WARNING"),
    ];
    for (statuses, at_exporter, status, label) in cases {
        let sample = importer(statuses);
        let diagnosis = doctor(&sample, false);
        // A trace reads the endpoints as the caller's proxy does, and then asks the exporter.
        let endpoints = api().endpoints_query().read(&Reader::new(&sample.store));
        assert_eq!(endpoints.error.is_some(), status == Broken, "{statuses:?}");
        let traced = trace(&cluster(at_exporter), false).0;
        let found = [traced, effect(&diagnosis), topology(&sample, OUTBOUND, false)];
        assert_eq!(found, [status; 3], "{statuses:?}: {diagnosis:?}");
        assert_eq!(peerings::label(&diagnosis), label, "{statuses:?}");
    }
}

#[test]
fn all_three_agree_on_the_state_of_the_peering() {
    use PeeringState::{Active, Deleting, Establishing, Failing, Pending, Terminated};

    // The state, the stream's error, whether `api` is imported, the status of the call, and the
    // labels of the doctor, which is about the stream, and of the graph.
    for (state, trouble, has_instances, status, label, edge) in [
        (Active, None, true, Status::Ok, "OK", "hide\">OK<"),
        (Active, Some("too large"), true, Warning, IMPAIRED, "Peer degraded"),
        (Failing, Some("refused"), true, Warning, "BROKEN", "Peer offline"),
        (Failing, Some("refused"), false, Broken, "BROKEN", "No peering"),
        (Pending, None, true, Warning, "WAITING", "Peer offline"),
        (Pending, None, false, Broken, "WAITING", "No peering"),
        (Establishing, None, true, Warning, "BROKEN", "Peer offline"),
        (Terminated, None, true, Broken, "ENDED", "No peering"),
        (Deleting, None, true, Broken, "ENDED", "No peering"),
    ] {
        let case = format!("{state}, {trouble:?}, {has_instances}");
        let mut sample = importer(if has_instances { &["passing"] } else { &[] });
        let trouble = trouble.map(str::to_owned);
        let mut row = row(&sample, state);
        row.live = Some(LiveStatus { trouble: trouble.clone(), ..LiveStatus::default() });
        sample.set_peering(&row);

        let facts =
            PeeringFacts { state: Some(state), trouble, has_instances, ..PeeringFacts::default() };
        assert_eq!(peering::check(&api(), &facts).status, status, "{case}");
        assert_eq!(peerings::label(&diagnose(&sample, &row, false)), label, "{case}");
        assert_eq!(topology(&sample, OUTBOUND, false), status, "{case}");
        let html = sample.html("fra1/services/web/topology");
        assert!(html.contains(edge), "{case}");
        assert_eq!(call(&html, OUTBOUND).contains("is FAILING"), state == Failing, "{case}");
    }
}

#[test]
fn all_three_name_the_import_quota() {
    let services = vec![QualifiedName::in_default_namespace("api-sidecar-proxy")];
    let rejected = Some(OverQuota { services, service_count: 1, ..OverQuota::default() });
    let exceeded = QuotaStatus { rejected, ..QuotaStatus::default() };
    let limits = ImportLimits { max_bytes_per_second: Some(1 << 20), ..ImportLimits::default() };
    let throttled = QuotaStatus { limits, throttled: true, ..QuotaStatus::default() };
    for (limit, has_instances, status, label) in [
        (&exceeded, false, Broken, IMPAIRED),
        (&exceeded, true, Warning, IMPAIRED),
        (&throttled, true, Warning, "WARNING"),
    ] {
        let mut sample = importer(if has_instances { &["passing"] } else { &[] });
        let mut live =
            LiveStatus { import_quota: Some(Box::new(limit.clone())), ..LiveStatus::default() };
        live.trouble = live.quota_trouble();
        let hop = quota::import_hop(&live, PEER, &api().service, has_instances).unwrap();
        let row = StoredPeering { live: Some(live), ..row(&sample, PeeringState::Active) };
        sample.set_peering(&row);

        assert_eq!([hop.status, topology(&sample, OUTBOUND, false)], [status; 2], "{hop:?}");
        assert_eq!(topology(&sample, INBOUND, false), Status::Ok, "the exports are unaffected");
        assert!(call(&sample.html("fra1/topology"), OUTBOUND).contains("import quota"), "{hop:?}");
        let diagnosis = diagnose(&sample, &row, false);
        assert_eq!(peerings::label(&diagnosis), label, "{diagnosis:?}");
        assert_eq!(diagnosis.findings.len(), 1, "{diagnosis:?}");
        assert!(diagnosis.summary.contains("import quota"), "{diagnosis:?}");
    }
}

#[test]
fn topology_names_an_outbound_extension() {
    let mut sample = importer(&["passing"]);
    add_lua(&mut sample, "web", "outbound");
    assert!(call(&sample.html("fra1/topology"), OUTBOUND).contains("runs builtin/lua"));
}

#[test]
fn topology_shows_the_routes_of_an_api_gateway() {
    let mut sample = cluster(require_jwt_over_http);
    assert!(sample.html("fra1/intentions").contains("Requests need a JWT from sso."));
    sample.write_config_entry(&json!({"Kind": "service-intentions", "Name": "db",
        "Sources": [{"Name": "edge", "Action": "allow"}]}));
    register(
        &mut sample,
        json!({"ID": "edge", "Service": "edge", "Kind": "api-gateway"}),
        "passing",
    );
    sample.proxies.insert("edge".to_owned(), running());
    sample.write_config_entry(&json!({"Kind": "api-gateway", "Name": "edge",
        "Listeners": [{"Name": "http", "Port": 8080, "Protocol": "http"}]}));
    sample.write_config_entry(
        &json!({"Kind": "service-defaults", "Name": "docs", "Protocol": "http"}),
    );
    sample.write_config_entry(&json!({"Kind": "service-router", "Name": "db",
        "Routes": [{"Match": {"HTTP": {"PathPrefix": "/d"}}, "Destination": {"Service": "docs"}}]}));
    let jwt = json!({"JWT": {"Providers": [{"Name": "sso"}]}});
    for (listener, filters, state) in
        [("http", json!({}), "OK"), ("http", jwt, "Unknown"), ("other", json!({}), "Broken")]
    {
        sample.write_config_entry(&json!({"Kind": "http-route", "Name": "all",
            "Parents": [{"Name": "edge", "SectionName": listener}],
            "Rules": [{"Filters": filters, "Services": [{"Name": "db"}]}]}));
        let row = call(&sample.html("fra1/services/db/topology"), "edge → calls db");
        assert!(row.starts_with(state), "{row}");
        let is_routed = sample.html("fra1/services/edge/topology").contains("routed from db");
        assert_eq!(is_routed, listener == "http");
    }
}

#[test]
fn stale_import_without_a_healthy_endpoint_is_broken() {
    let mut sample = importer(&["critical"]);
    sample.set_peering(&row(&sample, PeeringState::Failing));
    let endpoints = api().endpoints_query().read(&Reader::new(&sample.store));
    assert_eq!(endpoints.error, Some(UpstreamError::Unhealthy));
    assert_eq!(topology(&sample, OUTBOUND, false), Broken);
}

/// The doctor asks whether the peer can call at all, and the others whether every request succeeds.
#[test]
fn only_the_doctor_accepts_an_l7_intention_that_allows_some_requests() {
    let changes: [Change; 2] = [|it| permission(it, "allow", "/v1"), require_jwt_over_http];
    for sample in changes.map(cluster) {
        assert_eq!(verdicts(&sample, false), [Unknown, Status::Ok, Unknown]);
        assert_eq!(topology(&caller_of(&sample), OUTBOUND, false), Unknown);
    }
}

/// The caller's trace and doctor dial the sidecar. The topology has only its status.
#[test]
fn only_the_topology_needs_a_report_from_the_sidecar() {
    let sample = cluster(|it| it.proxies.clear());
    assert_eq!(verdicts(&sample, false), [Status::Ok, Status::Ok, Unknown]);
}
