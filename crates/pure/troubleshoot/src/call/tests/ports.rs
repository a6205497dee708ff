//! Tests the choice among the upstreams to one destination, and among their reports.

use serde_json::json;

use super::cluster::{Cluster, target};
use crate::{
    call::{
        CallReport,
        endpoints::{Circumstances, unusable},
        upstream::{UpstreamFacts, declared_ports},
    },
    report::{Code, Finding},
};

#[test]
fn each_port_has_its_own_upstream_and_an_unknown_one_lists_the_others() {
    let upstream = |port: &str, number: u16| {
        json!({
            "DestinationName": "api", "DestinationPort": port, "LocalBindPort": number,
        })
    };
    let upstreams = json!([upstream("gRPC", 9_001), upstream("", 9_000), upstream("typo", 9_002)]);
    let mut cluster = Cluster::with_upstreams(&upstreams);
    cluster.register_ports("api", &["http", "grpc"]);
    let sidecars = cluster.instances("web", true);
    let destination = &target("", "api");
    let declared = declared_ports(&sidecars, destination);
    assert_eq!(declared, [None, Some("grpc".into()), Some("typo".into())].into());
    assert_eq!(declared_ports(&sidecars, &target("", "db")), [None].into());

    let plan = &cluster.plan("web-sidecar-proxy");
    let sidecar = &sidecars[0];
    let facts =
        |port| UpstreamFacts { sidecar, plan, destination, port, known: &[], virtual_ip: None };
    let listeners = [None, Some("grpc")].map(|port| facts(port).find().unwrap().listener.unwrap());
    assert_eq!(listeners, ["127.0.0.1:9000", "127.0.0.1:9001"]);

    let proxies = cluster.instances("api", true);
    assert!(facts(Some("http")).find().is_none());
    assert_eq!(facts(None).missing_port("http", &proxies).code, Code::UpstreamMissing);
    let asked = facts(None).missing_port("typo", &proxies);
    assert_eq!(asked.summary, "api offers no port typo; its ports are: grpc, http");
    assert_eq!(asked.evidence, ["Not listed by api-sidecar-proxy on node node-1."]);

    let found = facts(Some("typo")).find().unwrap();
    let member = &found.branches[0].members[0];
    let error = cluster.endpoints(member).error.unwrap();
    let known = Circumstances { proxies, ..Circumstances::default() };
    assert_eq!(*unusable(destination, member, error, &known).finding(), asked);
}

#[test]
fn broken_port_decides_the_report() {
    let report = |port: Option<&str>, code| {
        let finding = Finding::new(code, "hop");
        let port = port.map(Into::into);
        CallReport {
            port,
            status: finding.status,
            findings: vec![finding],
            ..CallReport::default()
        }
    };
    let fine = report(None, Code::Traffic);
    assert_eq!(CallReport::worst(vec![fine.clone()]), Some(fine.clone()));
    let worst = CallReport::worst(vec![fine, report(Some("grpc"), Code::ExportMissing)]).unwrap();
    assert_eq!(worst.findings[0].summary, "this trace is of port grpc; the default port is OK");
    assert!(worst.findings[1].is_broken() && worst.port.as_deref() == Some("grpc"));
}
