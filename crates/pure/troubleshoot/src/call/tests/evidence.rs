//! Tests of the hops that rest on real calls, requests and sockets.

use std::sync::Arc;

use model::{
    ConfigEntry,
    mesh::traffic::{FailedDial, Flow, Reason},
};
use proptest::proptest;
use serde_json::json;

use super::cluster::codes;
use crate::{
    call::settings::Settings,
    call::{evidence::Evidence, listener, request::RequestPath},
    report::{Code, Finding, Status},
    traffic::tests::{aged, flow, healthy},
};

fn conclude(flow: Flow, earlier: Finding) -> Vec<Finding> {
    let evidence = Evidence { outbound: vec![(flow, "web-1".into())], ..Evidence::default() };
    evidence.conclude(vec![earlier])
}

#[test]
fn unforeseen_failure_is_broken_and_replaces_guesses() {
    let found = conclude(flow(100, Reason::Other, 503), Finding::new(Code::GatewayNotRelayed, ""));
    assert_eq!((codes(&found), Status::of(&found)), (vec!["traffic.failing"], Status::Broken));
    assert_eq!(found[0].evidence[0], "Seen by web-1.");
    assert_eq!(found[0].details()[2], "Last error: status 503, 10.0.0.2:21000, its own words");
}

#[test]
fn broken_hop_stays_the_only_cause_unless_calls_succeed_now() {
    for (flow, code, status) in [
        (flow(100, Reason::Reset, 503), "intention.denied", Status::Broken),
        (healthy(), "intention.denied", Status::Unknown),
        (aged(healthy(), 9), "intention.denied", Status::Broken),
        (healthy(), "proxy.frozen", Status::Broken),
    ] {
        let found = conclude(flow, Finding::new(Code::decode(code), ""));
        assert_eq!((codes(&found), Status::of(&found)), (vec![code], status));
    }
}

#[test]
fn failed_dial_is_a_warning_only_while_calls_succeed_elsewhere() {
    let dial =
        FailedDial { endpoint: "10.0.0.3:1".into(), reason: Reason::ConnectTimeout, count: 1 };
    for (calls, hop, status) in [
        (healthy(), Code::ReachTimeout, Status::Warning),
        (healthy(), Code::IntentionDenied, Status::Unknown),
        (aged(healthy(), 9), Code::ReachTimeout, Status::Broken),
        (flow(50, Reason::ConnectTimeout, 503), Code::ReachTimeout, Status::Broken),
    ] {
        let found = conclude(Flow { failed_dials: vec![dial.clone()], ..calls }, hop.into());
        assert_eq!(Status::of(&found), status, "{found:?}");
        assert!(format!("{found:?}").contains("10.0.0.3:1"), "{found:?}");
    }
}

#[test]
fn failure_that_a_probe_disproves_fades_with_its_age() {
    for (age, status) in
        [(0, Status::Broken), (9, Status::Unknown), (30, Status::Warning), (60, Status::Ok)]
    {
        let failed = aged(flow(100, Reason::ConnectFailed, 503), age);
        assert_eq!(
            Status::of(&conclude(failed, Finding::new(Code::Certificate, ""))),
            status,
            "{age}"
        );
    }
    let retried = flow(50, Reason::NoHealthyEndpoint, 503);
    assert_eq!(Status::of(&conclude(retried, Finding::new(Code::Reach, ""))), Status::Warning);
}

#[test]
fn disproved_failure_leaves_an_unchecked_hop_unknown() {
    let outbound = vec![(flow(50, Reason::NoHealthyEndpoint, 503), String::new())];
    let hops = vec![Finding::new(Code::Reach, ""), Finding::new(Code::IntentionL7, "")];
    let found = Evidence { outbound, ..Evidence::default() }.conclude(hops);
    assert_eq!(Status::of(&found), Status::Unknown);
}

#[test]
fn current_successes_overrule_a_rule_that_may_deny() {
    for (flow, status) in [
        (healthy(), Status::Ok),
        (aged(healthy(), 21), Status::Unknown),
        (flow(50, Reason::ErrorResponse, 403), Status::Ok),
        (aged(flow(50, Reason::ErrorResponse, 403), 5), Status::Unknown),
    ] {
        assert_eq!(Status::of(&conclude(flow, Finding::new(Code::IntentionL7, ""))), status);
    }
}

#[test]
fn one_routed_request_leaves_the_unrouted_ones_broken() {
    let mut unrouted = flow(100, Reason::NoRoute, 404);
    unrouted.key.destination = None;
    let mut probe = healthy();
    probe.latest.calls = 1;
    let outbound = vec![(probe.clone(), String::new())];
    let evidence = Evidence { outbound, at_gateway: vec![unrouted, probe], ..Evidence::default() };
    assert_eq!(codes(&evidence.conclude(vec![])), ["traffic", "traffic.no-route"]);
}

#[test]
fn report_of_the_local_gateway_replaces_the_guesses_about_a_probe() {
    let mut blocked = Flow { is_http: false, ..flow(100, Reason::ConnectTimeout, 0) };
    blocked.key.source = None;
    blocked.key.destination.as_mut().unwrap().peer = "east".into();
    for outbound in [vec![], vec![(flow(100, Reason::ConnectTimeout, 503), String::new())]] {
        let local_gateways = vec![blocked.clone()];
        let evidence = Evidence { outbound, local_gateways, ..Evidence::default() };
        let found = evidence.conclude(vec![Finding::new(Code::ReachNoHandshake, "")]);
        assert_eq!(codes(&found), ["local-gateway.cannot-reach"]);
        assert!(found[0].summary.ends_with("timeout for the peer at 10.0.0.2:21000"), "{found:?}");
    }
}

#[test]
fn refused_connection_confirms_a_suspect_bind_address() {
    let suspect = Finding::new(Code::SidecarBindAddress, "");
    let hops = vec![suspect, Finding::new(Code::GatewayCannotReach, "")];
    let found = Evidence::default().conclude(hops);
    assert_eq!((codes(&found), Status::of(&found)), (vec!["sidecar.bind-address"], Status::Broken));
}

#[test]
fn proxy_that_does_not_report_is_not_idle() {
    let silent = Evidence { unreported: vec!["web-1".into()], ..Evidence::default() };
    assert_eq!(codes(&silent.conclude(vec![])), ["traffic.unreported"]);
    assert_eq!(codes(&Evidence::default().conclude(vec![])), ["traffic.idle"]);
}

#[test]
fn hidden_calls_are_not_idle() {
    let hidden = Evidence { may_be_filtered: true, ..Evidence::default() };
    assert_eq!(hidden.conclude(vec![]), []);
}

#[test]
fn only_current_successes_of_every_remote_proxy_test_its_network() {
    for (second, code) in [
        (Some(aged(healthy(), 5)), "reach"),
        (Some(aged(healthy(), 6)), "reach.other-node"),
        (Some(flow(5, Reason::ConnectTimeout, 503)), "reach.other-node"),
        (None, "reach.other-node"),
    ] {
        let remote = vec!["web-1".to_owned(), "web-2".to_owned()];
        let outbound = std::iter::once(healthy()).chain(second).zip(remote.clone()).collect();
        let evidence = Evidence { outbound, remote, ..Evidence::default() };
        let found = evidence.conclude(vec![Finding::new(Code::ReachOtherNode, "")]);
        assert_eq!(found[0].code, code);
    }
}

#[test]
fn names_only_the_settings_for_the_destination() {
    let overrides = ["db", "api"].map(|name| json!({"Name": name, "ConnectTimeoutMs": 1}));
    let entry = json!({
        "Kind": "service-defaults", "Name": "web", "Protocol": "http",
        "UpstreamConfig": {"Overrides": overrides},
    });
    let entries = [Arc::new(ConfigEntry::decode(&entry).unwrap())];
    assert_eq!(
        Settings::new(&entries, &[], &[&"api".into()]).find(&["ConnectTimeoutMs", "Protocol"]),
        ["service-defaults/web sets UpstreamConfig.Overrides[1].ConnectTimeoutMs = 1."]
    );
}

#[test]
fn finds_a_port_that_another_process_shares() {
    let parse = |port: &str, state: &str| {
        listener::parse_listening(&format!(" 0: 00000000:{port} 00000000:0000 {state} 0:0"))
    };
    let [upstream, public] = ["0050", "5208"].map(|port| parse(port, "0A").unwrap());
    assert_eq!(parse("0050", "01"), None);
    assert!(listener::shared(upstream, 21_000, &[upstream, public]).is_none());
    assert!(listener::shared(upstream, 21_000, &[upstream, upstream, public]).is_some());
}

proptest! {
    #[test]
    fn path_cannot_leave_the_request_line(text in "[/a?% \r\n#é\\\\]{0,6}") {
        let is_safe = text.starts_with('/') && !text.contains([' ', '\r', '\n', '#', 'é', '\\']);
        assert_eq!(text.parse::<RequestPath>().is_ok(), is_safe);
    }
}
