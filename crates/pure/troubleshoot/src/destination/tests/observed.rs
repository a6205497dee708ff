//! Tests the explanation of observed failures, and who may see and report which calls.

use std::time::Duration;

use model::mesh::traffic::{
    Counts,
    Direction::{self, Inbound, Outbound},
    FlowEnd, FlowKey, LastError, Reason,
};

use super::*;
use crate::{
    pairs::{Settings, TrafficQuery, explain},
    proxies::ProxyStatusQuery,
};

/// Returns a flow of 4,321 failed calls. An end is `[PEER/]NAME`, or empty if it is unknown.
pub(super) fn flow(direction: Direction, source: &str, destination: &str, reason: Reason) -> Flow {
    let end = |text: &str| {
        let (peer, name) = text.split_once('/').unwrap_or(("", text));
        (!text.is_empty()).then(|| FlowEnd::new(&peer.into(), "default", "default", name))
    };
    let counts = Counts { calls: 4_321, failures: [(reason, 4_321)].into(), ..Counts::default() };
    let age = Duration::ZERO;
    let key = FlowKey { direction, source: end(source), destination: end(destination), port: None };
    Flow {
        recent: counts.clone(),
        period: Duration::from_secs(60),
        latest: counts,
        last_error: Some(LastError {
            reason,
            age,
            http_status: Some(503),
            endpoint: "10.9.7.7:80".into(),
            detail: "via 10.9.7.8".into(),
        }),
        ..Flow::new(key, true)
    }
}

impl East {
    fn add_sidecar(&mut self, id: &str, service: &str, port: u16) {
        let proxy = json!({"DestinationServiceName": service});
        let name = format!("{service}-sidecar-proxy");
        let row = json!({
            "Kind": "connect-proxy", "ID": id, "Service": name, "Port": port, "Proxy": proxy,
        });
        self.register(&row, &[]);
    }

    fn explanation_for_peer(&mut self, reason: Reason) -> Finding {
        self.2 = vec![("envoy-7", flow(Inbound, "west/web", "api", reason))];
        let facts = Facts::from_reply(self.reply().as_bytes()).unwrap();
        facts.explain(&subject("", "east"), 0, reason).unwrap()
    }

    fn only_finding(&self) -> Option<Finding> {
        let query = TrafficQuery {
            partition: "default".into(),
            datacenter: "dc1".into(),
            ..TrafficQuery::default()
        };
        let [pair] = query.run(&Reader::new(&self.0), self).pairs.try_into().unwrap();
        assert_eq!(pair.status, Status::of(&pair.finding));
        pair.finding
    }

    fn pairs(&self, reader: &Reader<'_>) -> Vec<String> {
        let query = TrafficQuery {
            partition: "default".into(),
            datacenter: "dc1".into(),
            ..TrafficQuery::default()
        };
        let pairs = query.run(reader, self).pairs.into_iter();
        pairs
            .map(|it| {
                format!(
                    "{}>{} {} {}",
                    it.source.unwrap_or_default(),
                    it.destination.unwrap(),
                    it.calls,
                    it.reason.unwrap()
                )
            })
            .collect()
    }
}

#[test]
fn names_the_setting_in_effect_and_its_entry() {
    let mut east = East::healthy();
    let config = json!({"local_request_timeout_ms": 9, "local_idle_timeout_ms": 7});
    east.write(&json!({"Kind": "proxy-defaults", "Name": "global", "Config": config}));
    east.write(&json!({
        "Kind": "service-defaults", "Name": "api", "Protocol": "grpc", "LocalRequestTimeoutMs": 5,
        "MaxInboundConnections": 2,
    }));
    for (reason, text, kind) in [
        (Reason::RequestTimeout, "LocalRequestTimeoutMs = 5", "service-defaults"),
        (Reason::IdleTimeout, "Config.local_idle_timeout_ms = 7", "proxy-defaults"),
        (Reason::Protocol, "Protocol = \"grpc\"", "service-defaults"),
        (Reason::ConnectionLimit, "MaxInboundConnections = 2", "service-defaults"),
        (Reason::UpstreamLimit, "MaxInboundConnections = 2", "service-defaults"),
    ] {
        let finding = east.explanation_for_peer(reason);
        assert!(finding.summary.contains(text) && finding.summary.contains(kind), "{finding:?}");
        assert!(finding.remedy.commands()[0].contains(kind), "{finding:?}");
        assert_eq!(finding.remedy.peer, "east");
    }
}

#[test]
fn names_an_application_that_listens_only_on_the_nodes_address() {
    let mut east = East::healthy();
    let is_named = |it: &Finding| it.summary.contains("listens on the node's address");
    assert!(!is_named(&east.explanation_for_peer(Reason::ConnectFailed)));
    let mut alive = check("alive", "api-1", "passing");
    alive["Output"] = json!("TCP connect 10.9.0.1:8080: Success");
    east.application(&[alive]);
    assert!(is_named(&east.explanation_for_peer(Reason::ConnectFailed)));

    let mut facts = east.facts("");
    let host = Host { node: "n1".into(), address: [10, 9, 0, 1].into() };
    let address = facts.applications_on(&host)[0];
    facts.record_dial(&host, address, false);
    facts.record_listener_at_node_address(&host, address);
    assert!(is_named(last(&facts.findings(&subject("", "")))));
}

#[test]
fn peer_learns_only_about_its_own_calls() {
    let mut east = East::healthy();
    for source in ["web", "north/web", "west/batch"] {
        east.2.push(("envoy-7", flow(Inbound, source, "api", Reason::Reset)));
    }
    east.2.push(("envoy-7", flow(Outbound, "api", "db", Reason::Reset)));
    east.2.push(("envoy-7", flow(Inbound, "", "api", Reason::ConnectionLimit)));
    let reply = east.reply();
    assert!(reply.contains("connection-limit"), "{reply}");
    assert!(!reply.contains("4321") && !reply.contains("reset"), "{reply}");

    east.intentions(&json!([{"Name": "web", "Peer": "west", "Action": "deny"}]));
    east.2.push(("envoy-7", flow(Inbound, "west/web", "api", Reason::Denied)));
    let reply = east.reply();
    assert!(reply.contains("4321") && !reply.contains("connection-limit"), "{reply}");
    assert!(!reply.contains("10.9."), "{reply}");

    let unrestricted = serde_json::to_string(&east.facts("west")).unwrap();
    assert!(unrestricted.contains("10.9.7.8"));
    assert!(
        !format!("{:?}", Facts::from_reply(unrestricted.as_bytes()).unwrap()).contains("10.9.")
    );
}

#[test]
fn sidecar_cannot_report_the_calls_of_other_services() {
    let mut east = East::healthy();
    for (direction, source, destination) in [
        (Outbound, "web", "db"),
        (Inbound, "web", "db"),
        (Outbound, "west/api", "db"),
        (Outbound, "api", "db"),
    ] {
        east.2.push(("envoy-7", flow(direction, source, destination, Reason::Reset)));
    }
    east.gateway("passing");
    east.2.push(("gw", flow(Inbound, "web", "db", Reason::Reset)));
    assert_eq!(east.pairs(&Reader::new(&east.0)), ["api>db 4321 reset"]);
}

#[test]
fn token_sees_no_service_or_address_that_it_may_not_read() {
    let mut east = East::healthy();
    for destination in ["api-db", "vault", "north/api"] {
        east.2.push(("envoy-7", flow(Outbound, "api", destination, Reason::Reset)));
    }
    east.2.push(("envoy-7", flow(Inbound, "vault", "api", Reason::Reset)));
    let rules = r#"service_prefix "api" { policy = "read" } node "n1" { policy = "read" }"#;
    let authorizer = Authorizer::new(Rules::parse(rules).unwrap(), acl::DefaultPolicy::Deny);
    let reader = Reader::with_authorizer(&east.0, &authorizer);
    assert_eq!(east.pairs(&reader), ["api>api-db 4321 reset"]);
    assert!(reader.filtered_by_acls());
    let query = ProxyStatusQuery { tenancy: Tenancy::default(), service: Some("api".into()) };
    for secret in ["vault", "north", "10.9.7"] {
        assert!(format!("{:?}", query.run(&Reader::new(&east.0), &east)).contains(secret));
        assert!(!format!("{:?}", query.run(&reader, &east)).contains(secret));
    }
}

#[test]
fn call_counts_once_under_the_name_that_the_caller_uses() {
    let mut east = East::healthy();
    east.add_sidecar("w", "web", 21_001);
    east.write(&json!({"Kind": "service-resolver", "Name": "old", "Redirect": {"Service": "api"}}));
    for name in ["api", "old"] {
        east.2 = vec![
            ("w", flow(Outbound, "web", name, Reason::ErrorResponse)),
            ("envoy-7", flow(Inbound, "web", "api", Reason::Application)),
        ];
        assert_eq!(east.pairs(&Reader::new(&east.0)), [format!("web>{name} 4321 application")]);
    }
}

#[test]
fn gateways_dial_every_proxy_but_only_for_an_admitted_source() {
    let mut east = East::healthy();
    east.gateway("passing");
    for port in 1..20 {
        east.add_sidecar(&format!("p{port}"), "api", port);
    }
    let read = |east: &East| query("west").read_without_export_hints(&Reader::new(&east.0), east);
    let (mut facts, dials) = read(&east);
    assert_eq!((dials.nodes().len(), dials.addresses().len()), (1, 21));
    for (frozen, code) in [(0, "sidecar.unresponsive"), (20, "gateway.unresponsive")] {
        let mut results = vec![DialResult::Connected; 21];
        results[frozen] = DialResult::Unresponsive;
        assert_eq!(dials.evaluate(&[results]).restricted().finding("api").unwrap().code, code);
    }
    let results = [vec![DialResult::Connected; 19], vec![DialResult::Timeout]].concat();
    facts.record_reachability(dials.evaluate(&[results]));
    assert!(last(&facts.findings(&subject("west", ""))).summary.contains("at 10.9.0.1:21000"));
    let told = Facts::from_reply(&facts.to_reply()).unwrap().findings(&subject("", "east"));
    assert!(last(&told).summary.ends_with("of api on node n1: the connection times out"));

    east.intentions(&json!([{"Name": "web", "Peer": "west", "Action": "deny"}]));
    assert!(read(&east).1.nodes().is_empty());
}

#[test]
fn names_a_terminating_gateways_misspelled_link_and_missing_permission() {
    let mut east = East::default();
    east.application(&[check("alive", "api-1", "passing")]);
    east.export("west");
    east.register(&json!({"Kind": "terminating-gateway", "Service": "out", "Port": 1}), &[]);
    let entry =
        |it| json!({"Kind": "terminating-gateway", "Name": "out", "Services": [{"Name": it}]});
    east.write(&entry("apii"));
    assert!(last(&east.own_view("")).evidence[0].contains("out links apii, not api"));
    east.write(&entry("api"));
    for name in ["api", "db"] {
        let warning =
            format!("{name} is not served: the gateway's token needs service:write on it");
        east.1 = Some(ProxyStatus { warnings: vec![warning], ..ProxyStatus::default() });
        assert_eq!(last(&east.peer_view()).summary.contains("lacks service:write"), name == "api");
    }
}

#[test]
fn notes_a_failing_check_of_another_port() {
    for port in [8080, 8081] {
        let mut east = East::healthy();
        let mut alive = check("alive", "api-1", "critical");
        alive["Output"] = json!(format!("dial tcp [::1]:{port}: connect: connection refused"));
        east.application(&[alive]);
        assert_eq!(last(&east.own_view("")).evidence[0].contains("has port 8080"), port != 8080);
    }
}

#[test]
fn stopped_proxy_is_not_idle() {
    let mut east = East::healthy();
    let query = TrafficQuery { partition: "default".into(), ..TrafficQuery::default() };
    for (connected, silent) in [(true, 0), (false, 1)] {
        east.1 = Some(ProxyStatus { connected, ..ProxyStatus::default() });
        assert_eq!(query.run(&Reader::new(&east.0), &east).proxies_not_reporting, silent);
    }
}

#[test]
fn denial_is_not_blamed_on_an_intention_that_allows() {
    let finding = East::healthy().explanation_for_peer(Reason::Denied);
    assert!(finding.summary.contains("although the intentions allow them"), "{finding:?}");
}

#[test]
fn pair_has_the_cause_that_a_trace_finds() {
    let mut east = East::healthy();
    east.write(&json!({"Kind": "service-defaults", "Name": "api", "LocalRequestTimeoutMs": 5}));
    east.2 = vec![("envoy-7", flow(Inbound, "web", "api", Reason::RequestTimeout))];
    assert!(east.only_finding().unwrap().summary.contains("LocalRequestTimeoutMs = 5"));

    east.intentions(&json!([{"Name": "web", "Action": "deny"}]));
    east.2 = vec![("envoy-7", flow(Inbound, "web", "api", Reason::Denied))];
    assert_eq!(east.only_finding(), None);
    east.2[0].1.recent.calls += 1;
    assert_eq!(east.only_finding().unwrap().status, Status::Warning);

    east.2[0].1.recent.calls -= 1;
    for (name, code) in [("*", "intention.denied"), ("other", "intention.missing")] {
        east.intentions(&json!([{"Name": name, "Action": "deny"}]));
        let finding = east.only_finding().unwrap();
        assert_eq!((finding.code.as_str(), finding.status), (code, Status::Broken));
    }
}

#[test]
fn pair_is_unknown_once_its_reporter_has_failed() {
    let mut east = East::healthy();
    let mut calls = flow(Outbound, "api", "db", Reason::Other);
    calls.latest.failures.clear();
    east.2 = vec![("envoy-7", calls)];
    assert_eq!(east.only_finding(), None);
    east.application(&[check("serfHealth", "", "critical")]);
    let finding = east.only_finding().unwrap();
    assert_eq!((finding.code.as_str(), finding.status), ("traffic.stale", Status::Unknown));
}

#[test]
fn gateway_without_file_descriptors_is_broken_until_it_accepts_again() {
    let mut east = East::healthy();
    east.gateway("passing");
    east.2 = vec![("gw", flow(Inbound, "", "", Reason::FileLimit))];
    assert_eq!(east.only_finding().unwrap().code, "traffic.file-limit");
    east.2[0].1.last_call_age = Duration::from_secs(9);
    assert!(east.pairs(&Reader::new(&east.0)).is_empty());
}

#[test]
fn calls_that_never_arrive_are_not_blamed_on_a_slow_destination() {
    let mut east = East::healthy();
    east.add_sidecar("w", "web", 21_001);
    east.2 = vec![("w", flow(Outbound, "web", "api", Reason::Canceled))];
    assert!(east.only_finding().unwrap().summary.ends_with("do not reach the destination"));
    east.2.push(("envoy-7", flow(Inbound, "web", "api", Reason::Canceled)));
    assert_eq!(east.only_finding().unwrap().code, "inbound.slow");
}

#[test]
fn mesh_gateway_does_not_get_the_remedies_of_a_sidecar() {
    let mut east = East::healthy();
    east.gateway("passing");
    for (reason, start) in [
        (Reason::ConnectTimeout, "Allow "),
        (Reason::Canceled, "Allow TCP from the gateway to 10.9.7.7:80"),
        (Reason::Reset, "Check that proxy"),
        (Reason::RateLimited, "Raise the limit of the calling peer or its group"),
        (Reason::NoHealthyEndpoint, "Check that the service, and each target"),
    ] {
        let calls = flow(Inbound, "west/web", "api", reason);
        let seen = crate::traffic::assess([(crate::traffic::Hop::Gateway, &calls)]);
        east.2 = vec![("gw", calls)];
        let with_facts = east.facts("west").explain(&subject("west", ""), 0, reason).unwrap();
        for finding in [with_facts, explain(&seen, &[], &Settings::default())] {
            assert!(finding.remedy.text.starts_with(start), "{finding:?}");
        }
    }
}

#[test]
fn refused_check_may_dial_the_wrong_address() {
    let mut east = East::healthy();
    for (output, is_refused) in [("connect: connection refused", true), ("status 500", false)] {
        let mut alive = check("alive", "api-1", "critical");
        alive["Output"] = json!(output);
        east.application(&[alive]);
        let findings = east.own_view("");
        let is_named = findings.iter().any(|it| it.remedy.text.contains("another address"));
        assert_eq!(is_named, is_refused, "{findings:?}");
    }
}

#[test]
fn importer_learns_of_a_rewrite() {
    let mut east = East::healthy();
    east.use_http();
    east.gateway("passing");
    let route =
        json!({"Match": {"HTTP": {"PathPrefix": "/"}}, "Destination": {"PrefixRewrite": "/v9"}});
    east.write(&json!({"Kind": "service-router", "Name": "api", "Routes": [route]}));
    assert!(!east.reply().contains("v9"));
    let mut calls = crate::traffic::tests::healthy();
    calls.latest.client_errors = 100;
    let facts = Facts::from_reply(east.reply().as_bytes()).unwrap();
    let seen = crate::traffic::assess([(crate::traffic::Hop::Source, &calls)]);
    let finding = explain(&seen, &[(subject("", "east"), facts)], &Settings::default());
    assert_eq!(finding.evidence[0], "The service-router of api in east rewrites paths.");
    assert!(finding.remedy.text.starts_with("Correct or remove the route"), "{finding:?}");
    assert_eq!(finding.remedy.peer, "east");
}

#[test]
fn names_the_only_instance_that_fails() {
    let mut east = East::healthy();
    east.add_sidecar("second", "api", 21_001);
    let failing = flow(Inbound, "web", "api", Reason::Application);
    let mut working = failing.clone();
    working.latest.failures.clear();
    for (second, is_alone) in [(working, true), (failing.clone(), false)] {
        east.2 = vec![("envoy-7", failing.clone()), ("second", second)];
        let details = east.only_finding().unwrap().details().concat();
        assert_eq!(details.contains("Other instances succeed"), is_alone, "{details}");
    }
}

#[test]
fn failed_dials_confirm_a_suspect_bind_address() {
    let mut east = East::healthy();
    east.add_sidecar("caller", "web", 21_001);
    let proxy = json!({
        "DestinationServiceName": "api", "LocalServicePort": 8080,
        "Config": {"bind_address": "127.0.0.1"},
    });
    let sidecar = json!({
        "Kind": "connect-proxy", "ID": "envoy-7", "Service": "api-sidecar-proxy", "Port": 21000,
        "Proxy": proxy,
    });
    east.register(&sidecar, &[]);
    east.2 = vec![("caller", flow(Outbound, "web", "api", Reason::ConnectFailed))];
    assert_eq!(east.only_finding().unwrap().code.as_str(), "sidecar.bind-address");
}

#[test]
fn tests_an_application_for_tls_only_if_its_requests_fail() {
    let mut east = East::healthy();
    assert!(!east.facts("").may_expect_tls());
    east.2 = vec![("envoy-7", flow(Inbound, "web", "api", Reason::Reset))];
    let mut facts = east.facts("");
    assert!(facts.may_expect_tls());
    let host = Host { node: "n1".into(), address: [10, 9, 0, 1].into() };
    let address = facts.applications_on(&host)[0];
    facts.record_tls(&host, address);
    assert_eq!(last(&facts.findings(&subject("", ""))).code, "application.tls");
}

proptest! {
    #[test]
    fn any_numbers_in_a_reply_are_assessed_without_a_panic(
        count in prop_oneof![Just(0), Just(u64::MAX), any::<u64>()],
        seconds in prop_oneof![Just(0), Just(u64::MAX), 0..99_u64],
    ) {
        let mut east = East::healthy();
        east.2 = vec![("envoy-7", flow(Inbound, "west/web", "api", Reason::Reset)); 9];
        let reply = east.reply().replace("4321", &count.to_string());
        let reply = reply.replace("\"secs\":0", &format!("\"secs\":{seconds}"));
        let facts = Facts::from_reply(reply.as_bytes()).unwrap();
        prop_assert_eq!(facts.flows().count(), 4);
        let found = crate::traffic::assess(facts.flows());
        prop_assert!(found.success().is_none_or(|share| share <= 1.0), "{}", found.summary());
    }
}

#[test]
fn error_that_identifies_the_cause_leads_with_its_remedy() {
    let mut east = East::healthy();
    east.use_http();
    for (reason, endpoint, detail, cause, remedy) in [
        (Reason::InvalidRequest, "", "http1.unexpected_underscore", "underscore", "UnderscoresAct"),
        (Reason::InvalidRequest, "", "a header name contains an underscore", "underscore", "ALLOW"),
        (Reason::InvalidRequest, "", "path_normalization_failed", "slash", "EscapedSlashes"),
        (Reason::InvalidRequest, "", "http1.headers_too_large", "size limits", "60 KiB"),
        (Reason::InvalidRequest, "", "low_version", "HTTP/1.0", "HTTP/1.1"),
        (Reason::Protocol, "", "message head is too large", "exceed", "smaller headers"),
        (Reason::ConnectFailed, "/run/a.sock", "No such file", "Unix", "local_service_socket_path"),
        (Reason::Tls, "", "verify_cert_failed:_SAN_matcher,_certificate", "SNI", "Set SNI"),
        (Reason::Tls, "", "unable_to_get_local_issuer_certificate", "CAFile", "Put that CA"),
        (Reason::Tls, "", "OPENSSL_internal:WRONG_VERSION_NUMBER", "plaintext", "remove CAFile"),
        (Reason::Tls, "", "TLSV1_ALERT_UNKNOWN_CA", "client certificate", "CertFile"),
        (Reason::Tls, "", "TLSV1_ALERT_PROTOCOL_VERSION", "TLS version", "TLS 1.2"),
        (Reason::CallerTls, "", "OPENSSL_internal:HTTP_REQUEST", "plain HTTP", "HTTPS"),
        (Reason::CallerTls, "", "OPENSSL_internal:NO_SHARED_CIPHER", "cipher", "CipherSuites"),
    ] {
        let mut failing = flow(Inbound, "web", "api", reason);
        let error = failing.last_error.as_mut().unwrap();
        error.endpoint = endpoint.into();
        error.detail = detail.into();
        // Between two proxies, the remedies about a service or an application do not apply.
        let is_general = !matches!(reason, Reason::Tls | Reason::ConnectFailed);
        let at_source = crate::traffic::Hop::Source.identify(reason, Some(&*error));
        assert_eq!(at_source.is_some(), is_general, "{detail}");
        east.2 = vec![("envoy-7", failing)];
        let finding = east.facts("").explain(&subject("", ""), 0, reason).unwrap();
        assert!(finding.summary.contains(cause), "{finding:?}");
        assert!(finding.evidence.len() == 1 && finding.remedy.text.contains(remedy), "{finding:?}");
        assert!(finding.remedy.commands().is_empty(), "{finding:?}");
    }
}

#[test]
fn protocol_error_without_details_names_the_limit_of_headers() {
    let finding = East::healthy().explanation_for_peer(Reason::Protocol);
    assert!(finding.summary.contains("oversized headers"), "{finding:?}");
    assert!(finding.details().concat().contains("60 KiB"), "{finding:?}");
}

#[test]
fn failed_node_has_one_summary_for_all_of_its_services() {
    for (id, summary) in [
        ("serfHealth", "node n1 is unreachable, or its agent has stopped"),
        ("disk", "the sidecar of api gets no calls, because a check of node n1 fails"),
    ] {
        let mut east = East::healthy();
        east.sidecar(8080, "", &[check(id, "", "critical")]);
        assert_eq!(last(&east.peer_view()).summary, summary);
    }
}

#[test]
fn peer_is_told_that_an_unreachable_proxy_has_a_loopback_address() {
    for (address, is_named) in [("127.0.0.1", true), ("::1", true), ("10.9.0.1", false)] {
        let mut east = East::healthy();
        east.sidecar(8080, address, &[]);
        let gateway = json!({"Register": {
            "scope": {"partition": "default", "peer": ""},
            "node": {"Node": "n2", "Address": "10.9.0.2"}, "checks": [],
            "service": {"Kind": "mesh-gateway", "ID": "gw", "Service": "gw", "Port": 8443},
        }});
        east.apply(serde_json::from_value(gateway).unwrap());
        let dials = query("west").read_without_export_hints(&Reader::new(&east.0), &east).1;
        let told = dials.evaluate(&[vec![DialResult::Refused]]).restricted();
        let finding = told.finding("api").unwrap();
        assert_eq!(finding.summary.contains("loopback"), is_named, "{finding:?}");
        assert_eq!(
            finding.details().concat().contains("routable address"),
            is_named,
            "{finding:?}"
        );
    }
}

#[test]
fn silent_tunnel_port_is_named_with_its_host() {
    let mut east = East::healthy();
    east.gateway("passing");
    east.add_sidecar("w", "web", 21_001);
    let mut calls = flow(Outbound, "web", "api", Reason::Canceled);
    calls.last_error.as_mut().unwrap().endpoint = "10.9.0.1:8446".into();
    east.2 = vec![("w", calls)];
    let found = east.only_finding().unwrap();
    assert!(found.summary.ends_with("the tunnel port of the mesh gateway on n1"), "{found:?}");
    assert!(found.remedy.text.starts_with("Allow TCP port 8446 from n1"), "{found:?}");
    assert_eq!(found.remedy.host, "n1");
}
