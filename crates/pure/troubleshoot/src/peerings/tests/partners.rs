//! Tests that terms and tunnels are named before the faults that they cause.

use std::net::Ipv4Addr;

use model::{
    mesh::proxy_status::ProxyStatus,
    peering::Period,
    tunnel::{TunnelError, TunnelFailure, TunnelStatus},
};

use super::*;
use crate::report::Status;

const DAY_MS: u64 = 86_400_000;

impl Fixture {
    pub(super) fn upgraded() -> Self {
        let mut fixture = Self::new();
        let command = Command::RaiseApplyVersion { version: state::TUNNELS_VERSION };
        fixture.apply(&json!(command));
        fixture
    }

    pub(super) fn set_terms(&mut self, peer: &str, mut terms: Value) {
        terms["Partition"] = "default".into();
        terms["Name"] = peer.into();
        self.apply(&json!({"PeeringTermsPut": {"terms": terms}}));
    }

    fn add_service(&mut self, service: &Value) {
        let scope = json!({"partition": "default", "peer": ""});
        let row = json!({"scope": scope, "node": node(), "service": service, "checks": []});
        self.apply(&json!({"Register": row}));
    }

    fn add_gateway(&mut self, is_outbound_only: bool) {
        self.add_service(&json!({
            "Kind": "mesh-gateway", "ID": "edge", "Service": "edge", "Port": 8443,
            "Proxy": {"Config": {"outbound_only": is_outbound_only}},
        }));
    }

    fn add_caller_of(&mut self, peer: &str) {
        let upstream =
            json!({"DestinationName": "api", "DestinationPeer": peer, "LocalBindPort": 1});
        self.add_service(&json!({
            "Kind": "connect-proxy", "ID": "envoy", "Service": "envoy", "Port": 21000,
            "Proxy": {"DestinationServiceName": "shop", "Upstreams": [upstream]},
        }));
    }

    /// Returns a site whose gateway has this many tunnels to `cluster-a`.
    pub(super) fn site(tunnels: u32, last_error: Option<TunnelError>) -> Self {
        let mut fixture = Self::upgraded();
        fixture.add_gateway(true);
        let status = TunnelStatus {
            peering_id: "a".into(),
            tunnels,
            round_trip_micros: (tunnels > 0).then_some(1_500),
            last_error,
            ..TunnelStatus::default()
        };
        fixture.leader.status = Some(ProxyStatus { tunnels: vec![status], ..Default::default() });
        fixture
    }

    pub(super) fn connected(&self, peer: &str) -> Diagnosis {
        self.diagnose(peer, PeeringState::Active, ConnectionProbe::Responsive)
    }
}

fn codes(diagnosis: &Diagnosis) -> Vec<String> {
    diagnosis.findings.iter().map(|it| code(it).to_string()).collect()
}

#[test]
fn site_names_the_cause_of_a_missing_tunnel_with_and_without_a_stream() {
    for (cause, expected) in [
        (TunnelFailure::ProxyUnreachable, "tunnel.proxy-unreachable"),
        (TunnelFailure::ProxyUnauthorized, "tunnel.proxy-unauthorized"),
        (TunnelFailure::ProxyRefused, "tunnel.proxy-refused"),
        (TunnelFailure::HubUnreachable, "tunnel.hub-unreachable"),
        (TunnelFailure::NotAccepted, "tunnel.not-accepted"),
        (TunnelFailure::TlsIntercepted, "tunnel.tls-intercepted"),
        (TunnelFailure::IdentityRejected, "tunnel.identity-rejected"),
        (TunnelFailure::RejectedByPeer, "tunnel.identity-rejected"),
    ] {
        let error = TunnelError { cause, detail: "evidence".into(), ..TunnelError::default() };
        let site = Fixture::site(0, Some(error));
        let symptom = Finding::LocalGatewayFailed { address: ADDRESS.into(), reason: "eof".into() };
        for diagnosis in [site.connected("cluster-a"), site.diagnose_dial_failure(symptom)] {
            assert_eq!(codes(&diagnosis), [expected]);
            assert!(diagnosis.summary.starts_with("no tunnel with cluster-a"), "{diagnosis:?}");
            assert_eq!(diagnosis.details.concat().matches("Last error: evidence").count(), 1);
            let has_retry = suggested_commands(&diagnosis).concat().contains("peering retry");
            assert!(!has_retry || !expected.starts_with("tunnel.proxy-"), "{diagnosis:?}");
            let finding = finding(&diagnosis).unwrap();
            assert_eq!((finding.code.as_str(), finding.status), (expected, Status::Broken));
        }
        let answer = site.diagnose_dial_failure(Finding::Superseded { address: ADDRESS.into() });
        assert_eq!(codes(&answer), ["peering.rejected"]);
    }
    assert_eq!(codes(&Fixture::site(0, None).connected("cluster-a")), ["tunnel.missing"]);
}

#[test]
fn site_with_a_tunnel_is_healthy_unless_that_keeps_failing() {
    for (repeats, age, expected) in
        [(1, 0, Status::Ok), (5, 0, Status::Warning), (5, 61, Status::Ok)]
    {
        let at = NOW_MS / 1_000 - age;
        let error = TunnelError { at, repeats, is_resolved: true, ..TunnelError::default() };
        let diagnosis = Fixture::site(2, Some(error)).connected("cluster-a");
        assert_eq!((diagnosis.verdict, status(&diagnosis)), (Verdict::Ok, expected));
        assert!(diagnosis.details.concat().contains("edge on vm: 2 tunnels, round trip 1.5 ms"));
    }
}

#[test]
fn site_names_its_full_uplink() {
    let mut site = Fixture::site(2, None);
    site.leader.status.as_mut().unwrap().tunnels[0].full_send_rate = Some(600_000);
    let diagnosis = site.connected("cluster-a");
    assert_eq!(codes(&diagnosis), ["tunnel.link-full"]);
    assert_eq!(status(&diagnosis), Status::Warning);
    let expected = "the uplink to cluster-a is full: the tunnels carry 4.8 Mbit/s";
    assert!(format!("{diagnosis:?}").contains(expected), "{diagnosis:?}");
}

#[test]
fn site_is_healthy_after_an_outage_of_its_proxy() {
    let at = NOW_MS / 1_000;
    for (is_resolved, expected) in [(true, Status::Ok), (false, Status::Warning)] {
        let cause = TunnelFailure::ProxyUnreachable;
        let error = TunnelError { cause, at, repeats: 9, is_resolved, ..TunnelError::default() };
        assert_eq!(status(&Fixture::site(2, Some(error)).connected("cluster-a")), expected);
    }
}

#[test]
fn site_dials_no_import() {
    let mut fixture = Fixture::upgraded();
    let Reply::Index(epoch) = fixture.apply(&json!({"ImportBegin": {"id": "a"}})) else { panic!() };
    let name = "api-sidecar-proxy";
    let proxy = json!({
        "Kind": "connect-proxy", "ID": name, "Service": name, "Port": 443,
        "Proxy": {"DestinationServiceName": "api"},
    });
    let instance = json!({"Node": node(), "Service": proxy, "Checks": []});
    let service = json!({"namespace": "default", "name": name, "instances": [instance]});
    fixture.apply(&json!({"ReplaceImported": {"id": "a", "epoch": epoch, "services": [service]}}));
    for (is_outbound_only, expected) in [(false, 1), (true, 0)] {
        fixture.add_gateway(is_outbound_only);
        let row = fixture.store.peering_by_id("a").unwrap();
        let endpoints = imported_endpoints(
            &fixture.store,
            &fixture.overview(),
            &row,
            Ipv4Addr::LOCALHOST.into(),
        );
        assert_eq!(endpoints.len(), expected);
    }
}

#[test]
fn hub_names_an_incapable_gateway_and_the_callers_on_consul() {
    let mut hub = Fixture::upgraded();
    hub.add_gateway(false);
    hub.add_caller_of("cluster-b");
    hub.observed.consul_agents = vec!["VM".to_owned()];
    assert!(!codes(&hub.connected("cluster-b")).concat().contains("tunnel."));
    hub.apply(&json!({"PeeringTunnel": {"id": "b", "is_site": true}}));
    let diagnosis = hub.connected("cluster-b");
    assert_eq!(codes(&diagnosis)[..2], ["tunnel.unsupported", "tunnel.consul-agent"]);
    assert!(diagnosis.details.concat().contains("envoy on vm"), "{diagnosis:?}");
}

#[test]
fn hub_names_a_caller_on_consul_that_a_redirect_sends_to_a_site() {
    let mut hub = Fixture::upgraded();
    hub.add_caller_of("");
    hub.observed.consul_agents = vec!["vm".to_owned()];
    hub.apply(&json!({"PeeringTunnel": {"id": "b", "is_site": true}}));
    for (peer, is_named) in [("cluster-a", false), ("cluster-b", true)] {
        let redirect = json!({"Service": "api", "Peer": peer});
        hub.write(&json!({"Kind": "service-resolver", "Name": "api", "Redirect": redirect}));
        let found = codes(&hub.connected("cluster-b")).concat();
        assert_eq!(found.contains("tunnel.consul-agent"), is_named, "{found}");
    }
}

#[test]
fn hub_does_not_claim_to_serve_the_imports_of_a_site_without_a_tunnel() {
    let mut hub = Fixture::upgraded();
    let Reply::Index(epoch) = hub.apply(&json!({"ImportBegin": {"id": "b"}})) else { panic!() };
    let instance = json!({"Node": node(), "Service": service("web"), "Checks": []});
    let web = json!({"namespace": "default", "name": "web", "instances": [instance]});
    hub.apply(&json!({"ReplaceImported": {"id": "b", "epoch": epoch, "services": [web]}}));
    let details = |hub: &Fixture| {
        let probe = ConnectionProbe::AwaitingDialer;
        hub.diagnose("cluster-b", PeeringState::Failing, probe).details.concat()
    };
    assert!(details(&hub).contains("1 service is served as it was"));
    hub.apply(&json!({"PeeringTunnel": {"id": "b", "is_site": true}}));
    let text = details(&hub);
    assert!(text.contains("Until cluster-b has a tunnel, calls to 1 service fail: web."), "{text}");
    assert!(!text.contains("is served"), "{text}");
}

#[test]
fn site_does_not_claim_to_serve_the_imports_that_its_gateway_cannot_reach() {
    for cause in [TunnelFailure::ProxyUnreachable, TunnelFailure::HubUnreachable] {
        let mut site = Fixture::site(0, Some(TunnelError { cause, ..TunnelError::default() }));
        site.import("web", "passing");
        let symptom = Finding::LocalGatewayFailed { address: ADDRESS.into(), reason: "eof".into() };
        let text = site.diagnose_dial_failure(symptom).details.concat();
        assert!(text.contains("reaches cluster-a, its calls to 1 service fail: web."), "{text}");
        assert!(!text.contains("is served"), "{text}");
    }
}

#[test]
fn exports_to_a_one_way_peer_are_a_warning() {
    let mut fixture = Fixture::upgraded();
    let dialer = json!({
        "ID": "c", "Name": "cluster-c", "State": "ESTABLISHING", "PeerID": "other",
        "PeerServerAddresses": ["10.9.0.3:8503"],
    });
    let row = json!({"peering": dialer, "tunnel": "one-way"});
    fixture.apply(&json!({"PeeringEstablish": {"peering": row, "active": "u"}}));
    fixture.register("web", "passing", "");
    assert_eq!(status(&fixture.connected("cluster-c")), Status::Ok);
    fixture.export_to("cluster-c", &[("default", "web")]);
    let diagnosis = fixture.connected("cluster-c");
    assert_eq!(codes(&diagnosis), ["tunnel.one-way"]);
    assert_eq!((diagnosis.verdict, status(&diagnosis)), (Verdict::Ok, Status::Warning));
    assert!(diagnosis.exported.is_empty(), "{diagnosis:?}");
}

#[test]
fn suspension_replaces_the_findings_that_it_causes() {
    let mut fixture = Fixture::upgraded();
    fixture.add_caller_of("cluster-a");
    fixture.set_terms("cluster-a", json!({"Suspended": true}));
    let diagnosis = fixture.connected("cluster-a");
    assert_eq!(codes(&diagnosis), ["terms.suspended"]);
    assert_eq!((diagnosis.verdict, status(&diagnosis)), (Verdict::Impaired, Status::Warning));
    assert_eq!(
        suggested_commands(&diagnosis),
        ["consul peering resume -partition default -name cluster-a"]
    );
}

#[test]
fn end_dates_of_both_sides_are_reported() {
    let mut fixture = Fixture::upgraded();
    for (suspended, end, expected, verdict) in [
        (false, NOW_MS + 15 * DAY_MS, "", Verdict::Ok),
        (false, NOW_MS + DAY_MS, "terms.ending", Verdict::Ok),
        (false, NOW_MS, "terms.overdue", Verdict::Ok),
        (true, NOW_MS, "terms.ended", Verdict::Impaired),
        (true, NOW_MS + DAY_MS, "terms.suspended", Verdict::Impaired),
    ] {
        let ends_at = Some(Timestamp::from_millis(end));
        fixture.leader.peer_period = Period { suspended, ends_at };
        let diagnosis = fixture.connected("cluster-a");
        assert_eq!((codes(&diagnosis).concat().as_str(), diagnosis.verdict), (expected, verdict));
        assert_eq!(finding(&diagnosis).is_some(), !expected.is_empty());
    }
    fixture.leader.peer_period = Period::default();
    fixture.set_terms("cluster-a", json!({"EndsAt": Timestamp::from_millis(NOW_MS + DAY_MS)}));
    let summary = fixture.connected("cluster-a").summary;
    assert!(summary.starts_with("the peering with cluster-a ends at 2026-12-19"), "{summary}");
}

#[test]
fn refreshed_overview_has_the_current_upstreams() {
    let mut fixture = Fixture::upgraded();
    let mut overview = fixture.overview();
    assert!(overview.upstreams(&"cluster-a".into()).is_empty());
    fixture.add_caller_of("cluster-a");
    for state in ["changed", "unchanged"] {
        overview = overview.refreshed(&fixture.store, &fixture.leader, &"dc2".into());
        assert!(!overview.upstreams(&"cluster-a".into()).is_empty(), "{state}");
    }
}

#[test]
fn upstream_outside_the_allow_list_is_not_blamed_on_the_exporter() {
    let mut fixture = Fixture::upgraded();
    fixture.add_caller_of("cluster-a");
    for (allowed, expected, other) in
        [("db", "terms.not-allowed", "import.missing"), ("API", "import.missing", "terms.")]
    {
        fixture.set_terms("cluster-a", json!({"Imports": [allowed]}));
        let codes = codes(&fixture.connected("cluster-a")).concat();
        assert!(codes.contains(expected) && !codes.contains(other), "{codes}");
    }
}

#[test]
fn hidden_instances_need_a_gateway_and_sidecars() {
    let mut fixture = Fixture::upgraded();
    fixture.register("web", "passing", "");
    fixture.export(&["web"]);
    fixture.set_terms("cluster-b", json!({"HideInstances": true}));
    assert_eq!(codes(&fixture.connected("cluster-b")), ["terms.no-gateway"]);
    fixture.add_gateway(false);
    assert_eq!(codes(&fixture.connected("cluster-b")), ["terms.hidden-instances"]);
}

#[test]
fn expired_token_is_not_awaited() {
    for (end, expected) in [(NOW_MS + 1, "peering.token-unused"), (NOW_MS, "peering.token-expired")]
    {
        let mut fixture = Fixture::upgraded();
        let peering = json!({"peering": {"ID": "b", "Name": "cluster-b", "State": "PENDING"}});
        let expires_at = Timestamp::from_millis(end);
        let token = json!({"peering": peering, "establishment": "u", "expires_at": expires_at});
        fixture.apply(&json!({"PeeringGenerate": token}));
        let diagnosis =
            fixture.diagnose("cluster-b", PeeringState::Pending, ConnectionProbe::AwaitingDialer);
        assert_eq!(codes(&diagnosis)[0], expected);
    }
}

#[test]
fn remedies_name_the_group_only_for_inherited_terms() {
    let mut hub = Fixture::upgraded();
    hub.apply(
        &json!({"PeerGroupPut": {"partition": "default", "name": "cluster-b", "group": "g"}}),
    );
    assert_eq!(codes(&hub.connected("cluster-b")), ["peering.group-unused"]);
    hub.set_terms("group:g", json!({"Imports": ["api"]}));
    let diagnosis = hub.connected("cluster-b");
    assert!(diagnosis.details.concat().contains("Imports: api (from group:g)"), "{diagnosis:?}");

    for (own, shared) in [(true, false), (false, true), (true, true)] {
        hub.set_terms("cluster-b", json!({"Suspended": own}));
        hub.set_terms("group:g", json!({"Suspended": shared, "Imports": []}));
        let commands = suggested_commands(&hub.connected("cluster-b")).concat();
        assert_eq!(
            commands.contains("resume -partition default -name cluster-b"),
            own,
            "{commands}"
        );
        assert_eq!(
            commands.contains("resume -partition default -name group:g"),
            shared,
            "{commands}"
        );
    }
    let ends = |days: u64| json!({"EndsAt": Timestamp::from_millis(NOW_MS + days * DAY_MS)});
    hub.set_terms("group:g", ends(2));
    for (days, is_inherited) in [(1, false), (3, true)] {
        hub.set_terms("cluster-b", ends(days));
        let details = hub.connected("cluster-b").details.concat();
        assert_eq!(details.contains(" -name group:g"), is_inherited, "{details}");
    }
}

#[test]
fn meta_that_names_another_group_is_a_warning() {
    let mut hub = Fixture::upgraded();
    let meta = json!({model::peering::GROUP_META_KEY: "shops"});
    let row = json!({"ID": "c", "Name": "acme", "State": "PENDING", "Meta": meta});
    hub.apply(&json!({"PeeringGenerate": {"peering": {"peering": row}, "establishment": "u"}}));
    for group in ["shops", "banks"] {
        hub.set_terms(&format!("group:{group}"), json!({"Imports": []}));
    }
    let warning = |hub: &Fixture| finding(&hub.connected("acme"));
    let outside = warning(&hub).unwrap();
    assert_eq!((outside.code.as_str(), outside.status), ("peering.group-meta", Status::Warning));
    assert!(outside.summary.ends_with("\"shops\", but it is in no group"), "{outside:?}");
    hub.apply(&json!({"PeerGroupPut": {"partition": "default", "name": "acme", "group": "banks"}}));
    assert!(warning(&hub).unwrap().summary.ends_with("but it is in group:banks"));
    hub.apply(&json!({"PeerGroupPut": {"partition": "default", "name": "acme", "group": "shops"}}));
    assert_eq!(warning(&hub), None);
}

#[test]
fn group_without_members_is_a_warning_and_no_unknown_peer() {
    let mut hub = Fixture::upgraded();
    hub.set_terms("group:a", json!({"Imports": []}));
    hub.export_to("group:b", &[("default", "web")]);
    let empty =
        |hub: &Fixture| Vec::from_iter(crate::groups::without_members(&hub.store, "default"));
    assert_eq!(empty(&hub).join(" "), "group:a group:b");
    let diagnosis = diagnose_unknown_peer(&hub.store, &"default".into(), &"group:b".into(), &[]);
    assert_eq!(codes(&diagnosis), ["peering.group-empty"]);
    assert_eq!(status(&diagnosis), Status::Warning);
    hub.apply(
        &json!({"PeerGroupPut": {"partition": "default", "name": "cluster-b", "group": "b"}}),
    );
    assert_eq!(empty(&hub).join(" "), "group:a");
}

#[test]
fn group_is_as_unhealthy_as_its_worst_member() {
    let hub = Fixture::upgraded();
    let silent = hub.diagnose("cluster-b", PeeringState::Active, ConnectionProbe::Unresponsive);
    let members = vec![hub.connected("cluster-a"), silent];
    let group = diagnose_group(&"default".into(), &"group:g".into(), members);
    assert_eq!((group.verdict, &*group.summary), (Verdict::Impaired, "2 members, 1 with findings"));
    assert!(group.details[0].starts_with("cluster-b"), "{group:?}");
    let empty = diagnose_group(&"default".into(), &"group:typo".into(), Vec::new());
    assert_eq!(empty.verdict, Verdict::Missing);
}
