//! The window of recent calls, and the flows that plans name.

use std::time::Duration;

use mesh::{
    plan::Plan,
    traffic::{Batch, Histogram, Window, caller, response_failure},
};
use model::{
    PeerName,
    mesh::traffic::{Direction, FlowEnd, FlowKey, FlowState, LastError, Reason, Traffic, WINDOW},
};
use proptest::{collection::vec, prelude::*};
use serde_json::json;

use crate::{gateway_fixture::*, sidecar::with_upstream};

const fn at(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn error(reason: Reason, detail: &str) -> LastError {
    LastError { reason, age: at(0), http_status: None, endpoint: "".into(), detail: detail.into() }
}

fn calls(service: &str, count: u64, reason: Option<Reason>) -> Batch {
    let destination = Some(FlowEnd::new(&PeerName::local(), "default", "default", service));
    let mut batch = Batch::new(
        FlowKey { direction: Direction::Inbound, source: None, destination, port: None },
        true,
    );
    batch.add(count, Some(Duration::from_millis(3)), reason.map(|reason| error(reason, "")));
    batch
}

#[test]
fn fault_and_repair_show_within_seconds_and_only_changes_wake() {
    let mut window = Window::default();
    let mut changes = Vec::new();
    for second in 0..120 {
        let reason = (70..80).contains(&second).then_some(Reason::Reset);
        if window.record([calls("db", 100, reason)], at(second)) {
            changes.push((second, window.traffic(at(second)).flows[0].state()));
        }
    }
    assert_eq!(
        changes,
        [(0, FlowState::Succeeding), (70, FlowState::Failing), (83, FlowState::Succeeding)]
    );
    let flow = window.traffic(at(120)).flows.remove(0);
    assert_eq!((flow.recent.calls, flow.recent.failed(), flow.period), (5_000, 1_000, at(50)));
    assert_eq!(flow.last_error.unwrap().age, at(41));
    assert_eq!(window.traffic(at(130)).flows[0].last_error, None);
    assert_eq!(window.traffic(at(179)), Traffic::default());
}

fn open(count: u64, reason: Option<Reason>) -> Batch {
    let mut batch = calls("db", 0, None);
    batch.add_open(count, reason.map(|reason| error(reason, "")));
    batch
}

/// Records a batch in each second, and returns the changes of the flow's state.
fn changes(seconds: u64, batch: impl Fn(u64) -> Option<Batch>) -> Vec<(u64, FlowState)> {
    let mut window = Window::default();
    let mut states = Vec::new();
    for second in 0..seconds {
        window.record(batch(second), at(second));
        states.push((second, window.traffic(at(second)).flows[0].state()));
    }
    states.dedup_by_key(|(_, state)| *state);
    states
}

#[test]
fn stall_shows_for_as_long_as_it_lasts() {
    let found = changes(220, |second| match second {
        0 => Some(calls("db", 100, None)),
        10..200 => Some(open(1, Some(Reason::Unanswered))),
        200 => Some(open(1, None)),
        _ => None,
    });
    assert_eq!(
        found,
        [(0, FlowState::Succeeding), (10, FlowState::Failing), (200, FlowState::Succeeding)]
    );
}

#[test]
fn working_pool_does_not_hide_that_new_connections_fail() {
    let found = changes(30, |second| match second {
        10 => Some(calls("db", 1, Some(Reason::Tls))),
        20 => Some(calls("db", 1, None)),
        _ => Some(open(50, None)),
    });
    assert_eq!(
        found,
        [(0, FlowState::Succeeding), (10, FlowState::Failing), (20, FlowState::Succeeding)]
    );
}

#[test]
fn unreachable_address_degrades_a_flow_until_it_is_reached_or_forgotten() {
    let found = changes(70, |second| {
        let mut batch = calls("db", 1, None);
        match second {
            10 | 30 => batch.add_failed_dial("10.0.0.2:21000".into(), Reason::ConnectTimeout, 1),
            20 => batch.reached.push("10.0.0.2:21000".into()),
            _ => {}
        }
        Some(batch)
    });
    let seconds: Vec<_> = found.iter().map(|(second, _)| *second).collect();
    assert_eq!((seconds, found[1].1), (vec![0, 10, 20, 30, 51], FlowState::Degraded));
}

#[test]
fn flow_is_slow_only_in_comparison_with_its_own_past() {
    let timed = |fast, slow| {
        let mut batch = calls("db", fast, None);
        batch.add(slow, Some(Duration::from_millis(2_500)), None);
        Some(batch)
    };
    let found = changes(400, |it| if (30..300).contains(&it) { timed(0, 2) } else { timed(9, 0) });
    assert_eq!(
        found,
        [(0, FlowState::Succeeding), (32, FlowState::Degraded), (300, FlowState::Succeeding)]
    );
    assert_eq!(changes(60, |_| timed(0, 2)), [(0, FlowState::Succeeding)]);
    let long_polls = changes(60, |second| timed(if second < 30 { 9 } else { 0 }, 1));
    assert_eq!(long_polls, [(0, FlowState::Succeeding)]);
    let rare_long_polls = changes(60, |second| {
        let mut batch = calls("db", if second < 30 { 900 } else { 0 }, None);
        batch.add(1, Some(at(30)), None);
        Some(batch)
    });
    assert_eq!(rare_long_polls, [(0, FlowState::Succeeding)]);
}

#[test]
fn shrinking_keeps_failing_and_recent_flows_and_reports_the_loss() {
    let mut window = Window::default();
    window.record([calls("c", 1, Some(Reason::Tls))], at(0));
    window.record([calls("b", 1, None)], at(1));
    window.record([calls("a", 1, None)], at(2));
    let bytes = window.bytes();
    window.shrink_to(bytes, at(2));
    assert!(!window.traffic(at(2)).is_truncated);
    window.shrink_to(bytes - 1, at(2));
    let Traffic { flows, is_truncated } = window.traffic(at(2));
    let names: Vec<_> = flows.iter().filter_map(|flow| flow.key.names().last()).collect();
    assert_eq!((names, is_truncated), (vec!["a", "c"], true));
}

#[test]
fn window_is_truncated_for_as_long_as_a_dropped_failure_would_be_reported() {
    let [mut whole, mut shrunk] = [Window::default(), Window::default()];
    for window in [&mut whole, &mut shrunk] {
        // Only a flow with both ends has a history of failures.
        let mut batch = calls("db", 3, Some(Reason::Tls));
        batch.key.source = Some(FlowEnd::new(&PeerName::local(), "default", "default", "web"));
        window.record([batch], at(10));
    }
    shrunk.shrink_to(0, at(11));
    for (second, is_reported) in [(120, true), (909, true), (910, false)] {
        assert_eq!(whole.traffic(at(second)).flows.len(), usize::from(is_reported));
        assert_eq!(shrunk.traffic(at(second)).is_truncated, is_reported);
    }
}

#[test]
fn failing_flows_survive_truncation() {
    let mut window = Window::default();
    window.record([calls("early", 1, Some(Reason::Tls))], at(0));
    window.record((0..1_000).map(|number| calls(&number.to_string(), 1, None)), at(1));
    window.record([calls("late", 1, Some(Reason::Tls))], at(2));
    let Traffic { flows, is_truncated } = window.traffic(at(3));
    let failing = flows.iter().filter(|flow| flow.state() == FlowState::Failing).count();
    assert_eq!((flows.len(), failing, is_truncated), (Traffic::MAX_FLOWS, 2, true));
    assert!(!window.traffic(at(62)).is_truncated);
}

#[test]
fn status_is_classified_by_its_sender() {
    let own = Some(Reason::Application);
    let relayed = Some(Reason::ErrorResponse);
    for (status, grpc, expected) in [
        (404, None, [None, None]),
        (403, None, [None, relayed]),
        (503, Some(0), [own, relayed]),
        (200, Some(5), [None, None]),
        (200, Some(7), [None, relayed]),
        (200, Some(14), [own, relayed]),
    ] {
        assert_eq!(
            [true, false].map(|it| response_failure(status, grpc, it)),
            expected,
            "{status}"
        );
    }
}

proptest! {
    #[test]
    fn percentiles_are_close(samples in vec((any::<u32>(), 0..32_u32), 1..200)) {
        let mut samples: Vec<u32> = samples.iter().map(|(bits, shift)| bits >> shift).collect();
        let mut histogram = Histogram::default();
        samples.iter().for_each(|it| histogram.record(Duration::from_micros((*it).into()), 3));
        samples.sort_unstable();
        let found = histogram.percentiles().unwrap();
        for (percent, found) in [(50, found.p50), (95, found.p95), (99, found.p99)] {
            let exact = samples[(samples.len() * percent).div_ceil(100) - 1];
            prop_assert!(found.abs_diff(exact) <= exact / 8, "{found} for {exact}");
        }
    }

    #[test]
    fn any_report_yields_consistent_and_printable_flows(
        reports in vec((0..40_u64, any::<[u64; 3]>(), vec(any::<(u8, u32)>(), 0..9)), 1..9),
        name in "[a\n]{0,2}|a{300}",
        detail in "[é\x1b]{0,300}",
    ) {
        let mut window = Window::default();
        let mut now = at(0);
        for (delay, [total, failed, client_errors], buckets) in reports {
            now += at(delay);
            let mut batch = calls(&name, failed, Some(Reason::Other));
            (batch.counts.calls, batch.counts.client_errors) = (total, client_errors);
            batch.latency = serde_json::from_value(json!(buckets)).unwrap();
            batch.last_error = Some(error(Reason::Other, &detail));
            window.record([batch], now);
        }
        let traffic = window.traffic(now);
        prop_assert_eq!(traffic.flows.is_empty(), traffic.is_truncated);
        for flow in traffic.flows {
            prop_assert!(flow.recent.failed() + flow.recent.client_errors <= flow.recent.calls);
            prop_assert!(flow.period <= WINDOW);
            for text in flow.key.names().chain([&*flow.last_error.unwrap().detail]) {
                prop_assert!(text.len() <= 256 && !text.contains(char::is_control));
            }
        }
    }
}

/// Returns the flow of each filter chain that has one.
fn flows(plan: &Plan) -> Vec<String> {
    let keys = plan.listeners.iter().flat_map(|listener| {
        listener.filter_chains.iter().filter_map(|chain| plan.flow(listener, Some(chain)))
    });
    let name = |end: Option<FlowEnd>| end.map_or_else(|| "?".into(), |end| end.to_string());
    keys.map(|key| format!("{:?} {} {}", key.direction, name(key.source), name(key.destination)))
        .collect()
}

#[test]
fn sidecar_names_an_upstream_as_its_application_does() {
    let mut cluster = with_upstream(json!({"DestinationName": "db.v2"}));
    cluster.write_config_entry(
        &json!({"Kind": "service-resolver", "Name": "db.v2", "Redirect": {"Service": "db"}}),
    );
    assert_eq!(flows(&crate::sidecar::plan(&cluster)), ["Inbound ? web", "Outbound web db.v2"]);
    let cluster = with_upstream(json!({"DestinationName": "db", "DestinationPeer": "east"}));
    assert_eq!(flows(&crate::sidecar::plan(&cluster))[1], "Outbound web peer:east/db");
}

#[test]
fn edge_gateways_name_their_services_unless_reporting_is_off() {
    let mut cluster = cluster_with("ingress-gateway");
    set_protocol(&mut cluster, "api", "http");
    cluster.write_config_entry(&json!({"Kind": "ingress-gateway", "Name": "gw", "Listeners": [
        {"Port": 1, "Protocol": "http", "Services": [{"Name": "api"}]},
        {"Port": 2, "Protocol": "tcp", "Services": [{"Name": "db"}]},
    ]}));
    let found = plan(&cluster);
    assert_eq!(flows(&found), ["Outbound gw ?", "Outbound gw db"]);
    let host = &*http(&found.listeners[0].filter_chains[0]).virtual_hosts[0].name;
    assert_eq!(found.destinations.unwrap().of_route(Some(host), None).unwrap().to_string(), "api");

    let kind = "terminating-gateway";
    let mut cluster = cluster_with(kind);
    cluster.write_config_entry(&json!({"Kind": kind, "Name": "gw", "Services": [{"Name": "ext"}]}));
    register_gateway(&mut cluster, kind, &json!({"Proxy": {"Config": {"report_traffic": "no"}}}));
    assert_eq!(flows(&plan(&cluster)), ["Inbound ? ext"]);
    assert!(warns(&plan(&cluster), "report_traffic"));
    register_gateway(&mut cluster, kind, &json!({"Proxy": {"Config": {"report_traffic": false}}}));
    assert_eq!(flows(&plan(&cluster)), [""; 0]);
}

#[test]
fn only_a_local_gateway_names_another_caller() {
    let mut cluster = cluster_with("mesh-gateway");
    cluster.add_peer("east", "east.consul");
    cluster.register("node-2", &sidecar("db"), "passing");
    cluster.export_db_to("east");
    cluster
        .write_config_entry(&json!({"Kind": "mesh", "Peering": {"PeerThroughMeshGateways": true}}));
    set_protocol(&mut cluster, "db", "http");
    assert_eq!(flows(&plan(&cluster)), ["Inbound ? db"]);

    let trust = plan(&cluster).trust_for(&["east".into()].into());
    let web = |domain| format!("spiffe://{domain}.consul/ns/default/dc/dc1/svc/web");
    let gateway = |domain| format!("spiffe://{domain}.consul/gateway/mesh/dc/dc1");
    for (uri, forwarded, expected) in [
        (web("home"), web("east"), Some("web")),
        (web("east"), web("home"), Some("peer:east/web")),
        (web("unknown"), web("east"), None),
        (gateway("home"), web("east"), Some("peer:east/web")),
        (gateway("home"), web("home"), None),
        (gateway("east"), web("east"), None),
    ] {
        let found = caller(&trust, "default", &uri, Some(&forwarded)).map(|end| end.to_string());
        assert_eq!(found.as_deref(), expected, "{uri} for {forwarded}");
    }
}
