//! Tests the reports about a destination with named ports.

use std::collections::BTreeSet;

use model::mesh::traffic::{
    Counts,
    Direction::{self, Inbound, Outbound},
    FlowEnd, Reason,
};

use super::{observed::flow, *};
use crate::{
    doctor::unobserved::{Unobserved, UnobservedQuery},
    pairs::TrafficQuery,
    report::Code,
    topology::{CallContext, CallState, Calls, Links, evaluate},
};

impl East {
    /// Gives `api` the ports `http` and `grpc`.
    fn with_ports() -> Self {
        let mut east = Self::healthy();
        east.apply(Command::RaiseApplyVersion { version: state::APPLY_VERSION });
        let ports = json!([
            {"Name": "http", "Port": 8080, "Default": true}, {"Name": "grpc", "Port": 9090},
        ]);
        east.proxy(
            "envoy-7",
            "api",
            &json!({"DestinationServiceID": "api-1", "LocalServicePorts": ports}),
        );
        east
    }

    fn proxy(&mut self, id: &str, service: &str, fields: &Value) {
        let mut proxy = fields.clone();
        proxy["DestinationServiceName"] = json!(service);
        proxy["LocalServicePort"] = json!(8080);
        let name = format!("{service}-sidecar-proxy");
        let row = json!({
            "Kind": "connect-proxy", "ID": id, "Service": name, "Port": 21000, "Proxy": proxy,
        });
        self.register(&row, &[]);
    }

    /// Adds `web`, with an upstream for each of the `ports` of `api`.
    fn add_caller(&mut self, ports: &[&str]) {
        let upstream = |(number, port): (u16, &&str)| {
            json!({
                "DestinationName": "api", "DestinationPort": port, "LocalBindPort": number,
            })
        };
        let upstreams: Vec<Value> = (9_000..).zip(ports).map(upstream).collect();
        self.register(&json!({"ID": "web", "Service": "web"}), &[]);
        self.proxy("w", "web", &json!({ "Upstreams": upstreams }));
    }

    fn port_facts(&self, peer: &str, port: &str) -> Facts {
        DestinationQuery { port: Some(port.into()), ..query(peer) }.run(&Reader::new(&self.0), self)
    }

    fn rows(&self) -> Vec<(Option<Str>, Status, u64, Option<Code>)> {
        let query = TrafficQuery {
            partition: "default".into(),
            datacenter: "dc1".into(),
            ..TrafficQuery::default()
        };
        let pairs = query.run(&Reader::new(&self.0), self).pairs.into_iter();
        pairs.map(|it| (it.port, it.status, it.calls, it.finding.map(|it| it.code))).collect()
    }

    /// Returns the state, the first code and the number of calls of the topology's only call.
    fn edge(&self) -> (CallState, Code, u64) {
        let reader = &Reader::new(&self.0);
        let links = Links::read(reader, &Tenancy::default(), &"dc1".into(), None).all;
        let local = links.into_iter().filter(|it| it.source.peer.is_local());
        let [link] = Vec::from_iter(local).try_into().unwrap();
        let call = Calls::new(reader, self, &"default".into(), &"dc1".into()).resolve(reader, link);
        let context = CallContext {
            destination: "api",
            allows_by_default: false,
            peering: None,
            is_peering_degraded: false,
        };
        let first = evaluate(&call, &context).remove(0);
        (first.state, first.code, call.recent.unwrap().calls)
    }

    fn unobserved(&self) -> Unobserved {
        let query = UnobservedQuery { partition: "default".into(), datacenter: "dc1".into() };
        query.run(&Reader::new(&self.0), self)
    }
}

fn connected() -> Option<ProxyStatus> {
    Some(ProxyStatus { state: ConfigState::Current, connected: true, ..ProxyStatus::default() })
}

fn busy(direction: Direction, source: &str) -> Flow {
    let counts = Counts { calls: 1_000_000, ..Counts::default() };
    Flow {
        recent: counts.clone(),
        latest: counts,
        last_error: None,
        ..flow(direction, source, "api", Reason::Other)
    }
}

fn at(port: &str, mut flow: Flow) -> Flow {
    flow.key.port = Some(port.into());
    flow
}

#[test]
fn busy_port_hides_neither_a_failing_one_nor_its_calls() {
    let mut east = East::with_ports();
    east.1 = connected();
    east.add_caller(&["", "grpc"]);
    east.2 = vec![
        ("w", busy(Outbound, "web")),
        ("envoy-7", busy(Inbound, "web")),
        ("w", at("grpc", flow(Outbound, "web", "api", Reason::ErrorResponse))),
        ("envoy-7", at("grpc", flow(Inbound, "web", "api", Reason::ConnectFailed))),
    ];
    let rows = [
        (Some("grpc".into()), Status::Broken, 4_321, Some(Code::InboundConnect)),
        (None, Status::Ok, 1_000_000, None),
    ];
    assert_eq!(east.rows(), rows);
    assert_eq!(east.edge(), (CallState::Broken, Code::InboundConnect, 1_004_321));

    // The default port's calls now arrive at another service, and the named port's stay.
    east.use_http();
    east.proxy("v2", "v2", &json!({}));
    east.write(&json!({"Kind": "service-resolver", "Name": "api", "Redirect": {"Service": "v2"}}));
    east.2[1].0 = "v2";
    east.2[1].1.key.destination = Some(FlowEnd::new(&"".into(), "default", "default", "v2"));
    assert_eq!(east.rows(), rows);
}

#[test]
fn idle_upstream_to_an_unknown_port_is_reported_beside_a_busy_one() {
    let mut east = East::with_ports();
    east.1 = connected();
    east.add_caller(&["", "typo"]);
    east.2 = vec![("w", busy(Outbound, "web"))];
    assert_eq!(east.edge(), (CallState::Broken, Code::EndpointsUnknownPort, 1_000_000));
    let [call] = east.unobserved().calls.try_into().unwrap();
    assert_eq!(call.port.as_deref(), Some("typo"));
    assert_eq!(call.finding.summary, "api offers no port typo; its ports are: grpc, http");

    east.2.push(("w", at("typo", flow(Outbound, "web", "api", Reason::NoHealthyEndpoint))));
    assert_eq!(east.rows()[0].3, Some(Code::EndpointsUnknownPort));
}

#[test]
fn checks_the_application_at_the_named_port() {
    let mut east = East::with_ports();
    let host = Host { node: "n1".into(), address: [10, 9, 0, 1].into() };
    let status = |facts: &Facts, port: &str| {
        Status::of(&facts.findings(&subject("", "").at_port(Some(port.into()))))
    };
    assert_eq!(status(&east.port_facts("", "http"), "http"), Status::Ok);
    let mut facts = east.port_facts("", "grpc");
    assert_eq!(status(&facts, "grpc"), Status::Unknown);
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 9_090));
    assert_eq!(facts.applications_on(&host), [address]);
    facts.record_dial(&host, address, false);
    let refused = facts.findings(&subject("", "").at_port(Some("grpc".into()))).pop().unwrap();
    assert!(refused.is_broken() && refused.summary.ends_with("is not listening at port grpc"));

    let mut alive = check("alive", "api-1", "passing");
    alive["Output"] = json!("TCP connect 127.0.0.1:9090: Success");
    east.application(&[alive]);
    assert_eq!(status(&east.port_facts("", "grpc"), "grpc"), Status::Ok);
}

#[test]
fn only_the_exporter_learns_why_a_port_is_withheld() {
    let mut east = East::with_ports();
    east.gateway("passing");
    east.proxy("old", "api", &json!({}));
    let facts = east.port_facts("west", "grpc");
    let host = Host { node: "n1".into(), address: [10, 9, 0, 1].into() };
    assert!(facts.applications_on(&host).is_empty());
    let own = facts.findings(&subject("west", "").at_port(Some("grpc".into())));
    assert_eq!(last(&own).code, Code::EndpointsUnknownPort);
    assert_eq!(last(&own).evidence[0], "Not listed by old on node n1.");
    assert!(last(&own).evidence[1].starts_with("It is withheld from peers: not all instances"));
    assert_eq!(facts.to_reply(), east.port_facts("west", "never-listed").to_reply());
}

#[test]
fn reply_of_an_earlier_release_is_not_about_the_port() {
    let mut east = East::healthy();
    east.2 = vec![("envoy-7", busy(Inbound, "west/web"))];
    let call = subject("", "east").at_port(Some("grpc".into()));
    let facts = Facts::from_reply(east.reply().as_bytes()).unwrap();
    assert_eq!(facts.flows().count(), 1);
    let facts = facts.about(&call);
    assert_eq!(facts.flows().count(), 0);
    assert_eq!(last(&facts.findings(&call)).code, Code::EndpointsUnknownPort);
}

#[test]
fn reports_caller_header_only_at_an_agent_that_ignores_it() {
    let mut east = East::with_ports();
    let summary = |east: &East, node: &str| {
        let unaware = BTreeSet::from([node.into()]);
        east.unobserved().caller_headers.finding(&unaware, |_| true).map(|it| it.summary)
    };
    assert_eq!(summary(&east, "n1"), None);
    east.proxy("w", "web", &json!({"Config": {"caller_header": true}}));
    assert_eq!(summary(&east, "n1").unwrap(), "caller_header has no effect at w on node n1");
    assert_eq!(summary(&east, "n2"), None);
    east.proxy("w", "web", &json!({"Config": {"caller_header": false}}));
    let config = json!({"protocol": "http", "caller_header": true});
    east.write(&json!({"Kind": "proxy-defaults", "Name": "global", "Config": config}));
    assert_eq!(summary(&east, "n1").unwrap(), "caller_header has no effect at envoy-7 on node n1");
    east.1 = connected().map(|it| ProxyStatus { problem_is_critical: true, ..it });
    assert_eq!(summary(&east, "n1"), None);
}

#[test]
fn rules_for_a_peer_apply_in_any_partition() {
    let mut east = East::default();
    let tenancy = Tenancy { partition: "team".into(), namespace: "default".into() };
    let create = json!({"PartitionPut": {"partition": {"Name": "team"}, "create": true}});
    east.apply(serde_json::from_value(create).unwrap());
    let sources = json!([
        {"Name": "web", "Peer": "west", "Action": "allow"},
        {"Name": "job", "Peer": "west", "Action": "deny"},
    ]);
    let entry = json!({"Kind": "service-intentions", "Name": "api", "Sources": sources});
    let mut entry = ConfigEntry::decode(&entry).unwrap();
    entry.set_tenancy(&tenancy);
    entry.normalize().unwrap();
    east.apply(Command::ConfigPut { tenancy, entry, cas: None });
    let end = |peer: &str, name| FlowEnd::new(&peer.into(), "team", "default", name);
    let [web, job] = ["web", "job"].map(|it| Subject::between(&end("west", it), &end("", "api")));
    let reader = &Reader::new(&east.0);
    assert!(!is_forbidden(reader, &web.source, &web.destination));
    assert!(is_denied_by_name(reader, &job.source, &job.destination));
}
