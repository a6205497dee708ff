//! The trace and the topology reach the same verdict from the same recent calls, in both clusters.

use std::time::Duration;

use model::mesh::traffic::{
    Direction::{Inbound, Outbound},
    Flow,
    Reason::{Application, ConnectFailed, ErrorResponse, Other, RequestTimeout},
};
use troubleshoot::call::evidence::Evidence;

use super::*;
use crate::sample_mesh::flow;

fn traced(subject: Subject, facts: Facts, outbound: Option<Flow>) -> Status {
    let findings = facts.findings(&subject);
    let outbound = outbound.into_iter().map(|flow| (flow, String::new())).collect();
    let evidence =
        Evidence { outbound, destinations: vec![(subject, facts)], ..Evidence::default() };
    Status::of(&evidence.conclude(findings))
}

/// Returns the verdicts of the trace and the topology in the cluster that makes the calls.
fn at_importer(exporter: &SampleCluster, sent: Flow) -> [Status; 2] {
    let mut sample = caller_of(exporter);
    let subject =
        Subject::between(sent.key.source.as_ref().unwrap(), sent.key.destination.as_ref().unwrap());
    let facts = Facts::from_reply(sample.peer_reply.as_ref().unwrap()).unwrap();
    sample.flows.insert("web-sidecar-proxy".to_owned(), vec![sent.clone()]);
    [traced(subject, facts, Some(sent)), topology(&sample, OUTBOUND, false)]
}

#[test]
fn both_clusters_agree_on_calls_that_reach_the_destination() {
    // The failures among 100 calls, the 4xx responses, the age in seconds, and the status.
    for case @ (reason, failed, client_errors, age, status) in [
        (Other, 0, 0, 0, Status::Ok),
        (Other, 0, 90, 0, Warning),
        (Other, 100, 0, 0, Broken),
        (RequestTimeout, 2, 0, 0, Warning),
        (RequestTimeout, 100, 0, 0, Broken),
        (RequestTimeout, 100, 0, 30, Warning),
        (RequestTimeout, 100, 0, 60, Status::Ok),
        (Application, 20, 0, 0, Warning),
        (Application, 100, 0, 0, Broken),
    ] {
        let seen = |direction, ends, reason| {
            let mut seen = flow(direction, ends, &[(reason, failed)]);
            seen.last_call_age = Duration::from_secs(age);
            seen.latest.client_errors = client_errors;
            seen
        };
        let mut exporter = cluster(|_| {});
        exporter.flows.insert("first".to_owned(), vec![seen(Inbound, ["ams1/app", "db"], reason)]);
        let (subject, facts) = facts(&exporter, false);
        let at_exporter = [traced(subject, facts, None), topology(&exporter, INBOUND, false)];
        let sent = seen(Outbound, ["web", "ams1/api"], ErrorResponse);
        // A peer's requests can provoke the application's errors. A trace is about that very call.
        let shown = if reason == Application { Warning } else { status };
        assert_eq!(
            [at_exporter, at_importer(&exporter, sent)],
            [[status, shown], [status; 2]],
            "{case:?}"
        );
    }
}

#[test]
fn both_let_the_calls_overrule_the_peers_prediction() {
    let ends = ["web", "ams1/api"];
    let unreachable = flow(Outbound, ends, &[(ConnectFailed, 100)]);
    assert_eq!(at_importer(&cluster(|_| {}), unreachable), [Broken; 2]);
    let denying = cluster(|it| it.write_config_entry(&intention("deny")));
    assert_eq!(at_importer(&denying, flow(Outbound, ends, &[])), [Unknown; 2]);
    let earlier = Flow { last_call_age: Duration::from_secs(15), ..flow(Outbound, ends, &[]) };
    assert_eq!(at_importer(&denying, earlier), [Broken; 2]);
}

#[test]
fn both_report_an_avoided_endpoint() {
    for (reason, status) in [(ConnectFailed, Warning), (ErrorResponse, Broken)] {
        let mut sent = flow(Outbound, ["web", "ams1/api"], &[]);
        let endpoint = "10.0.0.3:21000".into();
        sent.failed_dials.push(model::mesh::traffic::FailedDial { endpoint, reason, count: 2 });
        assert_eq!(at_importer(&cluster(|_| {}), sent), [status; 2], "{reason}");
    }
}

#[test]
fn deliberate_denial_of_a_peer_is_ok_and_labeled() {
    let mut sample = cluster(|it| it.write_config_entry(&intention("deny")));
    let failures = [(model::mesh::traffic::Reason::Denied, 100)];
    sample.flows.insert("first".to_owned(), vec![flow(Inbound, ["ams1/app", "db"], &failures)]);
    assert_eq!(topology(&sample, INBOUND, false), Status::Ok);
    assert!(sample.html("fra1/topology").contains("</svg>Denied</span>"));
}

#[test]
fn successful_calls_settle_a_rule_that_decides_each_request() {
    let changes: [Change; 3] = [
        |it| permission(it, "allow", "/v1"),
        require_jwt_over_http,
        |it| add_lua(it, "db", "inbound"),
    ];
    for mut sample in changes.map(cluster) {
        sample.flows.insert("first".to_owned(), vec![flow(Inbound, ["ams1/app", "db"], &[])]);
        assert_eq!(topology(&sample, INBOUND, false), Status::Ok);
        assert_eq!(peerings::label(&doctor(&sample, false)), "OK");
    }
}

#[test]
fn exporter_gives_one_remedy_for_all_callers_that_fail() {
    let mut sample = cluster(|it| {
        it.write_config_entry(&json!({"Kind": "service-intentions",
        "Name": "db", "Sources": [{"Name": "*", "Peer": PEER, "Action": "allow"}]}))
    });
    let failing = |source| flow(Inbound, [source, "db"], &[(RequestTimeout, 100)]);
    sample.flows.insert("first".to_owned(), vec![failing("ams1/app"), failing("ams1/cron")]);
    let found = doctor(&sample, false);
    assert_eq!(peerings::label(&found), IMPAIRED);
    assert_eq!(peerings::status(&found), Broken);
    let count = |text: &str| found.details.iter().filter(|line| line.contains(text)).count();
    assert_eq!([count(" to db: "), count("Raise")], [2, 1], "{found:?}");
    assert!(call(&sample.html("fra1/topology"), INBOUND).contains("Raise"));
}
