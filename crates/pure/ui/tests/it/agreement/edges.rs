//! Compares the topology's edges, for each cause and each viewer, with `edges.txt`.
//!
//! A line has an edge, the letters of its [`VIEWERS`], and its reasons. An edge that a cause leaves
//! unchanged is omitted. Each text is listed once, at the end, under its hash. A failure prints
//! the new content of the file.

use std::collections::{BTreeMap, BTreeSet};

use model::mesh::traffic::{Direction, Reason};
use sha2::{Digest, Sha256};
use troubleshoot::topology::{CallContext, evaluate};
use ui::data::{Body, MeshData};

use super::{
    codes::{Fault, plant, plant_at_destination},
    *,
};
use crate::sample_mesh::flow;

const SERVICES: &str = r#"service_prefix "" { policy = "read" }"#;
const NODES: &str = r#"node_prefix "" { policy = "read" }"#;
const MESH: &str = "mesh = \"read\"\npeering = \"read\"";
const WEB: &str = r#"service_prefix "web" { policy = "read" }"#;
const DB: &str = r#"service "db" { policy = "read" }"#;
/// The viewer whose server sends no causes, as in release 0.5.0.
const WITHOUT_CAUSES: char = 'O';
const VIEWERS: [(char, &[&str]); 6] = [
    ('F', &[SERVICES, NODES, MESH]),
    (WITHOUT_CAUSES, &[SERVICES, NODES, MESH]),
    ('C', &[SERVICES, NODES]),
    ('S', &[SERVICES, MESH]),
    ('D', &[WEB, DB, NODES]),
    ('W', &[WEB, NODES]),
];

/// Returns the lines of each edge, and adds the texts of its reasons to `texts`.
fn edges(sample: &SampleCluster, texts: &mut BTreeSet<String>) -> BTreeMap<String, String> {
    let mut viewers = BTreeMap::<(String, String), String>::new();
    for (viewer, rules) in VIEWERS {
        let data = sample.data_with_rules("fra1/topology", &rules.join("\n"));
        let Body::Mesh(MeshData::Topology(page)) = data.body else { panic!("no topology") };
        for mut call in page.calls.into_iter().chain(page.local_calls) {
            call.causes.retain(|_| viewer != WITHOUT_CAUSES);
            let peer = call.peer().and_then(|name| data.peers.iter().find(|it| *it.name == **name));
            let context = CallContext {
                destination: &call.destination.service.name,
                allows_by_default: false,
                peering: peer.map(|it| it.state),
                is_peering_degraded: peer.is_some_and(|it| it.is_degraded()),
            };
            let mut reasons = String::new();
            for reason in evaluate(&call, &context) {
                let text = format!("{} {}", reason.code, reason.text);
                let hash = hex::encode(&Sha256::digest(&text)[..3]);
                reasons += &format!(" {:?}/{}/{hash}", reason.state, reason.label);
                texts.insert(format!("{text} [{hash}]\n"));
            }
            let [from, to] = [&call.source, &call.destination]
                .map(|it| format!("{}/{}", it.service.peer, it.service.name));
            viewers.entry((format!("{from}>{to}"), reasons)).or_default().push(viewer);
        }
    }
    let mut lines = BTreeMap::<String, String>::new();
    for ((edge, reasons), viewers) in viewers {
        let line = format!("  {edge} {viewers}:{reasons}\n");
        lines.entry(edge).or_default().push_str(&line);
    }
    lines
}

/// Returns a cluster in which the peer's `app` calls `db`, and `web` calls `db` and the peer's
/// `api`. The peer replies with this cluster's facts about `db`.
fn changed(imports: &[&str], change: impl Fn(&mut SampleCluster)) -> SampleCluster {
    let mut sample = importer(imports);
    call_from_web(&mut sample, "passing", &upstream("db", ""));
    let sources = json!([{"Name": "web", "Action": "allow"}]);
    for name in ["*", "orders", "products"] {
        sample.write_config_entry(&json!({"Kind": "service-intentions", "Name": name,
            "Sources": sources}));
    }
    change(&mut sample);
    sample.peer_reply = sample.peer_reply.take().map(|_| facts(&sample, false).1.to_reply().into());
    sample
}

fn call_from_web(sample: &mut SampleCluster, status: &str, other: &Value) {
    let mut api = upstream("api", PEER);
    api["LocalBindPort"] = json!(9_192);
    mesh_service(sample, "web", status, &json!([api, other]));
}

fn use_local_gateway(sample: &mut SampleCluster) {
    let mut api = upstream("api", PEER);
    api["MeshGateway"] = json!({"Mode": "local"});
    mesh_service(sample, "web", "passing", &json!([api]));
}

fn fail_over(sample: &mut SampleCluster) {
    call_from_web(sample, "passing", &upstream("cache", ""));
    sample.write_config_entry(&json!({"Kind": "service-resolver", "Name": "cache",
        "Failover": {"*": {"Service": "spare"}}}));
}

fn mark_health_stale(sample: &mut SampleCluster) {
    let mut check = HealthCheck::new("n1".into(), "sync".into());
    check.status = "passing".into();
    check.notes = model::catalog::stale_health::STALE_HEALTH_NOTES.into();
    sample.apply(Command::Register(Registration {
        scope: Scope::default(),
        node: serde_json::from_value(json!({"Node": "n1", "Address": "10.1.4.21"})).unwrap(),
        skip_node_update: true,
        service: None,
        checks: vec![check],
    }));
}

fn set_stream(sample: &mut SampleCluster, state: PeeringState, trouble: Option<&str>) {
    let live = LiveStatus { trouble: trouble.map(str::to_owned), ..LiveStatus::default() };
    sample.set_peering(&StoredPeering { live: Some(live), ..row(sample, state) });
}

fn exceed_quotas(sample: &mut SampleCluster) {
    let services = ["api", "db"].map(QualifiedName::in_default_namespace).into();
    let rejected = Some(OverQuota { services, service_count: 2, ..OverQuota::default() });
    let quota = Some(Box::new(QuotaStatus { rejected, ..QuotaStatus::default() }));
    let mut live =
        LiveStatus { import_quota: quota.clone(), export_quota: quota, ..LiveStatus::default() };
    live.trouble = live.quota_trouble();
    sample.set_peering(&StoredPeering { live: Some(live), ..row(sample, PeeringState::Active) });
}

fn observe(sample: &mut SampleCluster, failed: u64) {
    let flows = ["db", "ams1/api"]
        .map(|to| flow(Direction::Outbound, ["web", to], &[(Reason::Reset, failed)]));
    sample.flows.insert("web-sidecar-proxy".to_owned(), flows.into());
}

const REJECT_SOURCE: Change = |it| report(it, "web-sidecar-proxy", ConfigState::Denied);
const CAUSES: &[(&str, &[Change])] = &[
    ("source down", &[|it| call_from_web(it, "critical", &upstream("db", ""))]),
    ("source's token rejected", &[REJECT_SOURCE]),
    ("no proxy reports", &[|it| it.proxies.clear()]),
    ("outbound extension", &[|it| add_lua(it, "web", "outbound")]),
    ("inbound extension", &[|it| add_lua(it, "db", "inbound")]),
    ("unknown peer", &[|it| call_from_web(it, "passing", &upstream("api", "nosuch"))]),
    ("outside the mesh", &[|it| call_from_web(it, "passing", &upstream("checkout", ""))]),
    ("absent failover", &[fail_over]),
    ("no reply", &[|it| it.peer_reply = None]),
    ("update rejected", &[|it| set_stream(it, PeeringState::Active, Some("too large"))]),
    ("peering ended", &[|it| set_stream(it, PeeringState::Terminated, None)]),
    ("quotas", &[exceed_quotas]),
    ("not exported", &[|it| export(it, "billing")]),
    ("no gateway", &[use_local_gateway]),
    ("gateway down", &[use_local_gateway, |it| gateway(it, "critical")]),
    ("one gateway down", &[use_local_gateway, stop_second_gateway]),
    ("gateway frozen", &[use_local_gateway, freeze_gateway]),
    ("application down", &[|it| application(it, "critical")]),
    ("check warns", &[|it| application(it, "warning")]),
    ("no check", &[add_instance_without_check]),
    ("one node down", &[fail_second_node]),
    ("one sidecar down", &[|it| sidecar(it, "second", "critical")]),
    ("sidecar frozen", &[freeze_sidecar]),
    ("sidecar disconnected", &[disconnect]),
    ("stale health", &[mark_health_stale]),
    ("empty subset", &[select_empty_subset]),
    ("denied", &[|it| it.write_config_entry(&intention("deny"))]),
    ("L7", &[|it| permission(it, "allow", "/v1")]),
    ("JWT", &[require_jwt_over_http]),
    ("listener closed", &[require_jwt]),
    ("calls fail", &[|it| observe(it, 100)]),
    ("calls succeed, application down", &[|it| observe(it, 0), |it| application(it, "critical")]),
    ("calls succeed, source's token rejected", &[|it| observe(it, 0), REJECT_SOURCE]),
    ("calls succeed, sidecar disconnected", &[|it| observe(it, 0), disconnect]),
    ("calls succeed, no proxy reports", &[|it| observe(it, 0), |it| it.proxies.clear()]),
];

#[test]
fn each_viewer_sees_the_recorded_edges() {
    use Fault::*;

    let mut texts = BTreeSet::new();
    let healthy = edges(&changed(&["passing"], |_| {}), &mut texts);
    let mut text = format!("healthy\n{}", healthy.values().cloned().collect::<String>());
    let mut record = |name: &str, sample: SampleCluster| {
        let mut found = edges(&sample, &mut texts);
        for edge in healthy.keys() {
            found.entry(edge.clone()).or_insert_with(|| format!("  {edge} is not shown\n"));
        }
        found.retain(|edge, lines| healthy.get(edge) != Some(lines));
        text += &format!("{name}\n{}", found.into_values().collect::<String>());
    };
    for (name, changes) in CAUSES {
        record(name, changed(&["passing"], |it| changes.iter().for_each(|change| change(it))));
    }
    for fault in [Suspended, EndedByPeer, NotAllowed, Withheld, NoTunnel, NoTunnelAtSite, NoStream]
    {
        record(&format!("{fault:?}"), changed(&["passing"], |it| drop(plant(it, &[fault], PEER))));
    }
    for fault in [ScaledToZero, Maintenance, StoppedSidecar, NoIntention] {
        record(
            &format!("{fault:?}"),
            changed(&["passing"], |it| plant_at_destination(it, &[fault])),
        );
    }
    for imports in [&[][..], &["critical"], &["critical", "passing"]] {
        for state in [PeeringState::Active, PeeringState::Failing] {
            record(
                &format!("imports {imports:?}, {state}"),
                changed(imports, |it| set_stream(it, state, None)),
            );
        }
    }
    text.push('\n');
    text.extend(texts);
    assert!(text == include_str!("edges.txt"), "edges.txt differs from:\n{text}(end)");
}
