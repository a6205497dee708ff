//! The peering, DNS, and the trail of findings.

use model::peering::PeeringState;
use serde_json::json;

use super::cluster::{Cluster, codes, nearby, request, target};
use crate::call::{
    Nearby, Stopped, Trail,
    dns::{self, DnsAccess},
    explain,
    peering::{self, PeeringFacts},
};
use crate::report::{Code, Finding, Status};

#[test]
fn trail_ends_at_the_first_broken_hop() {
    let mut trail = Trail::default();
    let findings = [
        Finding::new(Code::Source, ""),
        Finding::new(Code::Source, ""),
        Finding::new(Code::UpstreamHidden, ""),
        Finding::new(Code::ExportMissing, ""),
    ];
    assert_eq!(trail.extend(findings), Err(Stopped));
    assert_eq!(trail.push(Finding::new(Code::Reach, "")), Err(Stopped));
    let report = trail.into_report(&request());
    let expected = vec!["source", "upstream.hidden", "export.missing"];
    assert_eq!((codes(&report.findings), report.status), (expected, Status::Broken));
    assert_eq!(report.destination, "api at peer east");
    assert_eq!(Trail::default().into_report(&request()).status, Status::Unknown);
}

#[test]
fn symptom_gives_way_only_to_a_cause_that_can_produce_it() {
    let symptom = || Finding::new(Code::EndpointsUnhealthy, "no healthy instance");
    let hops = |last: Finding| vec![Finding::new(Code::Export, ""), last];
    let explained = explain(symptom(), false, hops(Finding::new(Code::SidecarDown, "")));
    assert_eq!(codes(&explained), ["sidecar.down"]);
    assert_eq!(explained[0].evidence, ["As a result, no healthy instance."]);

    let denied = || hops(Finding::new(Code::IntentionDenied, ""));
    assert_eq!(codes(&explain(symptom(), false, denied())), ["endpoints.unhealthy"]);
    assert_eq!(codes(&explain(symptom(), true, denied())), ["intention.denied"]);
    let down = || hops(Finding::new(Code::ApplicationDown, ""));
    assert_eq!(codes(&explain(symptom(), false, down())), ["application.down"]);
    let dropped = Finding::new(Code::ReachTimeout, "");
    assert_eq!(codes(&explain(dropped, false, down())), ["reach.timeout"]);
    let unasked = explain(symptom(), true, hops(Finding::new(Code::DestinationUnchecked, "")));
    assert_eq!(codes(&unasked), ["destination.unchecked", "endpoints.unhealthy"]);
}

#[test]
fn closed_connection_is_no_alarm_if_the_destination_is_sound() {
    let status = |hops| Status::of(&explain(Finding::new(Code::DestinationClosed, ""), true, hops));
    let sound = vec![Finding::new(Code::Application, ""), Finding::new(Code::Intention, "")];
    assert_eq!(status(sound), Status::Unknown);
    assert_eq!(status(vec![Finding::new(Code::DestinationUnchecked, "")]), Status::Broken);
}

#[test]
fn failing_peering_breaks_the_call_only_without_imports() {
    let evaluate = |state, has_instances, is_visible| {
        let facts = PeeringFacts { state, has_instances, is_visible, ..PeeringFacts::default() };
        peering::check(&target("east", "api"), &facts).status
    };
    assert_eq!(evaluate(Some(PeeringState::Active), false, true), Status::Ok);
    assert_eq!(evaluate(Some(PeeringState::Failing), true, true), Status::Warning);
    assert_eq!(evaluate(Some(PeeringState::Failing), false, true), Status::Broken);
    assert_eq!(evaluate(Some(PeeringState::Terminated), true, true), Status::Broken);
    assert_eq!(evaluate(None, false, true), Status::Broken);
    assert_eq!(evaluate(None, false, false), Status::Unknown);
}

#[test]
fn dns_token_is_broken_only_if_the_call_needs_dns() {
    let evaluate =
        |access, is_required| dns::token(&target("", "api"), "n", "team", access, is_required);
    let denied = evaluate(DnsAccess::Unset, true);
    assert!(denied.is_broken() && denied.summary.contains("NXDOMAIN"), "{denied:?}");
    assert!(denied.remedy.commands()[0].ends_with("| consul acl set-agent-token dns -)"));
    // Without this condition, a failure to create the token would clear the agent's.
    assert!(
        denied.remedy.commands()[0].contains("builtin/dns -partition=team) && printf"),
        "{:?}",
        denied.remedy.commands()
    );
    let restricted = evaluate(DnsAccess::Denied, true);
    let disproves = |code| dns::is_disproved(&restricted, &Finding::new(code, ""));
    assert!(disproves(Code::Dns) && !disproves(Code::DnsEmpty));
    assert!(restricted.is_broken() && restricted.remedy.commands().is_empty(), "{restricted:?}");
    assert_eq!(evaluate(DnsAccess::UnknownToken, false).status, Status::Warning);
    assert_eq!(evaluate(DnsAccess::Allowed, true).status, Status::Ok);
}

#[test]
fn dns_call_reports_the_failing_check_and_dials_nothing() {
    let mut cluster = Cluster::with_upstreams(&json!([]));
    cluster.register(&json!({"ID": "api", "Service": "api", "Port": 80}), "critical");
    let (api, instances) = (target("", "api"), cluster.instances("api", false));
    let verdict = dns::instances(&api, &instances, &nearby(&["api"], &[]));
    let detail = r#"api on node node-1: check "alive" is critical: kernel upgrade"#;
    assert_eq!(verdict.finding().evidence, [detail]);
    assert!(dns::addresses(&instances).is_empty());
    assert_eq!(dns::instances(&api, &[], &Nearby::default()).finding().status, Status::Unknown);
}

#[test]
fn stale_health_of_several_hops_is_one_finding() {
    let stale = |summary| Finding::new(Code::HealthStale, summary);
    let mut trail = Trail::default();
    trail.extend(["gateways", "v1", "v2", "gateways", "v2"].map(stale)).unwrap();
    let in_peer = stale("v1").in_peer("west");
    trail.push(in_peer.clone()).unwrap();
    let merged = stale("gateways").evidence("Also, v1.").evidence("Also, v2.");
    assert_eq!(trail.findings(), [merged, in_peer]);
}
