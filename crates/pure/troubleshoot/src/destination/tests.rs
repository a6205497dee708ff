//! Tests that each fault at a destination is named, and that a peer learns nothing else.

use std::{
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
};

use mesh::DefaultPolicy;
use model::{
    CheckServiceNode, ConfigEntry, QualifiedName, Str, Tenancy, Timestamp,
    acl::{self, Authorizer, Rules},
    agent::ScopedId,
    intention::{Caller, Service},
    mesh::proxy_status::{ConfigState, ProxyStatus, ReportedStatus, WithdrawnProxy},
    mesh::traffic::{Flow, Traffic},
    peering::StoredPeering,
};
use proptest::prelude::*;
use serde_json::{Value, json};
use state::{
    Command, Envelope, FORMAT, Reader, Reply, RequestId, Store,
    query::{LeaderView, Query},
};

use super::{disclosure::MAX_REPLY_BYTES, *};
use crate::report::{Finding, Status};

mod features;
mod groups;
mod hidden;
mod observed;
mod ports;

const DENY: DefaultPolicy = DefaultPolicy::Implied(false);

/// The cluster `east`, which runs `api` and calls its peer `west`.
/// Every proxy has the same status, and the flows that are listed with its ID.
#[derive(Default)]
struct East(Store, Option<ProxyStatus>, Vec<(&'static str, Flow)>);

impl LeaderView for East {
    fn now(&self) -> Timestamp {
        Timestamp::default()
    }

    fn with_live_state(&self, row: &StoredPeering) -> StoredPeering {
        row.clone()
    }

    fn with_stream_status(&self, row: &Arc<StoredPeering>) -> Arc<StoredPeering> {
        Arc::clone(row)
    }

    fn proxy_status(&self, _: &CheckServiceNode) -> Option<ReportedStatus> {
        self.report()
    }

    fn proxy_traffic(&self, proxy: &CheckServiceNode) -> Option<Traffic> {
        let own = self.2.iter().filter(|(id, _)| **id == *proxy.service.id);
        Some(Traffic { flows: own.map(|(_, flow)| flow.clone()).collect(), is_truncated: false })
    }

    fn withdrawn_proxies(&self, _: &str) -> Vec<(Str, ScopedId, ReportedStatus)> {
        let report = self.report().filter(|report| report.status.withdrawn.is_some());
        Vec::from_iter(report.map(|it| ("n1".into(), ScopedId::new("default", "envoy-7"), it)))
    }
}

fn check(id: &str, service: &str, status: &str) -> Value {
    json!({
        "Node": "n1", "CheckID": id, "Name": id, "Status": status, "ServiceID": service,
        "Output": "dial 10.9.9.9: no route", "Notes": "new disks",
    })
}

fn caller(peer: &str) -> Caller {
    Caller { peer: peer.into(), service: Service::in_default_tenancy("web") }
}

fn subject(source_peer: &str, peer: &str) -> Subject {
    let destination = Service::in_default_tenancy("api");
    Subject { source: caller(source_peer), destination, peer: peer.into(), port: None }
}

fn query(peer: &str) -> DestinationQuery {
    let source = caller(peer);
    let destination = Service::in_default_tenancy("api");
    DestinationQuery { source, destination, port: None, datacenter: "dc1".into(), default: DENY }
}

fn last(findings: &[Finding]) -> &Finding {
    findings.last().unwrap()
}

impl East {
    fn healthy() -> Self {
        let mut east = Self::default();
        east.application(&[check("alive", "api-1", "passing")]);
        east.sidecar(8080, "", &[]);
        east.export("west");
        let sources = json!([
            {"Name": "web", "Action": "allow"},
            {"Name": "web", "Peer": "west", "Action": "allow"},
        ]);
        east.intentions(&sources);
        east
    }

    fn apply(&mut self, command: Command) {
        let index = self.0.index() + 1;
        let request_id = RequestId(index, 1);
        let envelope = Envelope { format: FORMAT, now: index, request_id, command };
        let reply = self.0.apply(index, &envelope).reply;
        assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
    }

    fn register(&mut self, service: &Value, checks: &[Value]) {
        let command = json!({"Register": {
            "scope": {"partition": "default", "peer": ""},
            "node": {"Node": "n1", "Address": "10.9.0.1"}, "service": service, "checks": checks,
        }});
        self.apply(serde_json::from_value(command).unwrap());
    }

    fn application(&mut self, checks: &[Value]) {
        self.register(&json!({"ID": "api-1", "Service": "api", "Port": 8080}), checks);
    }

    fn sidecar(&mut self, local_port: u16, address: &str, checks: &[Value]) {
        let service = json!({
            "Kind": "connect-proxy", "ID": "envoy-7", "Service": "api-sidecar-proxy",
            "Address": address, "Port": 21000,
            "Proxy": {
                "DestinationServiceName": "api", "DestinationServiceID": "api-1",
                "LocalServicePort": local_port,
            },
        });
        self.register(&service, checks);
    }

    fn gateway(&mut self, status: &str) {
        let service = json!({"Kind": "mesh-gateway", "ID": "gw", "Service": "gw", "Port": 8443});
        self.register(&service, &[check("gw", "gw", status)]);
    }

    fn write(&mut self, entry: &Value) {
        let mut entry = ConfigEntry::decode(entry).unwrap();
        let tenancy = Tenancy::default();
        entry.set_tenancy(&tenancy);
        entry.normalize().unwrap();
        self.apply(Command::ConfigPut { tenancy, entry, cas: None });
    }

    fn export(&mut self, peer: &str) {
        let services = json!([{"Name": "api", "Consumers": [{"Peer": peer}]}]);
        self.write(&json!({"Kind": "exported-services", "Name": "default", "Services": services}));
    }

    fn intentions(&mut self, sources: &Value) {
        self.write(&json!({"Kind": "service-intentions", "Name": "api", "Sources": sources}));
    }

    fn use_http(&mut self) {
        let config = json!({"protocol": "http"});
        self.write(&json!({"Kind": "proxy-defaults", "Name": "global", "Config": config}));
    }

    fn report(&self) -> Option<ReportedStatus> {
        let status = Arc::new(self.1.clone()?);
        Some(ReportedStatus { status, reported_at: self.now(), is_expired: false })
    }

    fn facts(&self, peer: &str) -> Facts {
        query(peer).run(&Reader::new(&self.0), self)
    }

    fn facts_for_token(&self, rules: &str) -> Facts {
        let authorizer = Authorizer::new(Rules::parse(rules).unwrap(), acl::DefaultPolicy::Deny);
        query("").run(&Reader::with_authorizer(&self.0, &authorizer), self)
    }

    /// Returns what an operator of `east` sees about a source in `peer`.
    fn own_view(&self, peer: &str) -> Vec<Finding> {
        self.facts(peer).findings(&subject(peer, ""))
    }

    fn reply(&self) -> String {
        let name = QualifiedName::in_default_namespace;
        let inquiry = Inquiry {
            source: name("web"),
            destination: name("api"),
            port: None,
            is_passive: false,
        };
        let inquiry = Inquiry::decode(&inquiry.encode()).unwrap();
        let (facts, _) =
            inquiry.read(&self.0, self, ("default".into(), "west".into()), "dc1".into(), DENY);
        String::from_utf8(facts.to_reply()).unwrap()
    }

    fn peer_view(&self) -> Vec<Finding> {
        Facts::from_reply(self.reply().as_bytes()).unwrap().findings(&subject("", "east"))
    }
}

#[test]
fn healthy_destination_passes_every_hop() {
    let mut east = East::healthy();
    let codes = |findings: Vec<Finding>| {
        assert_eq!(Status::of(&findings), Status::Ok, "{findings:?}");
        findings.into_iter().map(|finding| finding.code).collect::<Vec<_>>()
    };
    assert_eq!(codes(east.own_view("")), ["sidecar", "application", "intention"]);
    east.gateway("passing");
    let expected = ["export", "gateway", "sidecar", "application", "intention"];
    assert_eq!(codes(east.peer_view()), expected);
}

#[test]
fn names_each_failing_check_and_keeps_its_text_from_the_peer() {
    let mut alias = check("alias", "envoy-7", "critical");
    alias["Type"] = json!("alias");
    for (id, service, code, evidence) in [
        ("tcp", "envoy-7", "sidecar.down", "no route"),
        ("_proxy_config:envoy-7", "envoy-7", "sidecar.config", "no route"),
        ("alive", "api-1", "application.down", "no route"),
        ("serfHealth", "", "node.down", "no route"),
        ("_node_maintenance", "", "node.maintenance", "Reason: new disks"),
        ("_service_maintenance:api-1", "api-1", "application.maintenance", "Reason: new disks"),
    ] {
        let mut east = East::healthy();
        east.sidecar(8080, "", &[alias.clone(), check(id, service, "critical")]);
        let own = east.own_view("");
        let theirs = east.peer_view();
        assert_eq!((last(&own).code.as_str(), last(&own).status), (code, Status::Broken));
        assert!(last(&own).details().concat().contains(evidence), "{own:?}");
        assert_eq!((last(&theirs).code.as_str(), &*last(&theirs).remedy.peer), (code, "east"));
        assert_eq!(last(&theirs).remedy.commands(), last(&own).remedy.commands());
        for secret in ["10.9.", "disks", "envoy-7", "8080"] {
            assert!(!east.reply().contains(secret), "{}", east.reply());
        }
    }
}

#[test]
fn reply_does_not_reveal_an_unexported_service() {
    let mut east = East::healthy();
    east.export("north");
    assert_eq!(east.reply(), East::default().reply());
    let command = "consul services export -partition default -namespace default -name api -consumer-peers west";
    assert_eq!(last(&east.peer_view()).remedy.commands(), [command]);
    assert_eq!(last(&east.own_view("west")).evidence[0], "It is exported only to: north.");
}

#[test]
fn tells_missing_sidecar_from_missing_instance() {
    let mut east = East::default();
    east.export("west");
    assert_eq!(last(&east.peer_view()).code, "destination.unregistered");
    east.application(&[]);
    assert_eq!(last(&east.peer_view()).code, "sidecar.missing");
}

#[test]
fn lists_near_misses_only_in_the_destination_cluster() {
    let mut east = East::healthy();
    east.intentions(&json!([{"Name": "billing", "Action": "allow"}]));
    let unrelated = east.reply();
    east.intentions(&json!([
        {"Name": "web", "Action": "allow"},
        {"Name": "web", "Peer": "north", "Action": "allow"},
        {"Name": "webb", "Peer": "west", "Action": "allow"},
        {"Name": "billing", "Peer": "west", "Action": "allow"},
    ]));
    assert_eq!(east.reply(), unrelated);
    let details = last(&east.own_view("west")).details().concat();
    for expected in ["lacks Peer", "names peer north, not west", "names the source webb"] {
        assert!(details.contains(expected), "{details}");
    }
    assert!(!details.contains("billing"), "{details}");
    let command = "consul intention create -replace peer:west/default/web default/default/api";
    assert_eq!(last(&east.peer_view()).remedy.commands(), [command]);
}

#[test]
fn l7_intention_is_never_ok() {
    let mut east = East::healthy();
    east.use_http();
    for (action, status) in [("allow", Status::Unknown), ("deny", Status::Broken)] {
        let http = json!({"PathPrefix": "/v1", "Header": [{"Name": "key", "Exact": "hunter2"}]});
        east.intentions(
            &json!([{"Name": "web", "Permissions": [{"Action": action, "HTTP": http}]}]),
        );
        let findings = east.own_view("");
        let details = last(&findings).details().concat();
        assert_eq!(last(&findings).status, status);
        assert!(
            last(&findings).remedy.commands().is_empty(),
            "an allow would drop the permissions"
        );
        assert!(details.contains("path prefix /v1") && !details.contains("hunter2"), "{details}");
    }
}

#[test]
fn loopback_address_breaks_only_direct_calls_from_a_peer() {
    let mut east = East::healthy();
    east.sidecar(8080, "127.0.0.1", &[]);
    assert_eq!(last(&east.peer_view()).code, "sidecar.loopback");
    assert_eq!(Status::of(&east.own_view("")), Status::Ok);
    east.register(&json!({"ID": "consul", "Service": "consul"}), &[]);
    assert_eq!(Status::of(&east.peer_view()), Status::Ok, "both may share the server's machine");
    east.gateway("critical");
    assert_eq!(last(&east.peer_view()).code, "gateway.down");
}

#[test]
fn gateway_with_partial_configuration_is_unknown() {
    let mut east = East::healthy();
    east.gateway("passing");
    east.sidecar(8080, "", &[check("_proxy_config:gw", "gw", "warning")]);
    let findings = east.peer_view();
    assert_eq!(Status::of(&findings), Status::Unknown);
    assert!(findings.iter().any(|finding| finding.code == "gateway.config"), "{findings:?}");
}

#[test]
fn chain_target_stays_anonymous_to_the_peer() {
    let mut east = East::healthy();
    east.gateway("passing");
    east.use_http();
    let redirect = json!({"Service": "ledger"});
    east.write(&json!({"Kind": "service-resolver", "Name": "api", "Redirect": redirect}));
    assert_eq!(last(&east.peer_view()).code, "destination.unregistered");
    assert!(!east.reply().contains("ledger"));
    assert!(last(&east.own_view("west")).summary.contains("ledger"));
}

#[test]
fn dials_application_only_on_its_own_machine() {
    let mut east = East::healthy();
    east.sidecar(9090, "", &[]);
    let facts = east.facts("");
    let host = |last| Host { node: "other".into(), address: Ipv4Addr::new(10, 9, 0, last).into() };
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 9090));
    assert_eq!(facts.applications_on(&host(2)), []);
    assert_eq!(facts.applications_on(&host(1)), [address]);
    assert_eq!(Status::of(&facts.findings(&subject("", ""))), Status::Unknown);
    for (is_accepted, code) in [(true, "intention"), (false, "application.port")] {
        let mut facts = facts.clone();
        facts.record_dial(&host(1), address, is_accepted);
        assert_eq!(last(&facts.findings(&subject("", ""))).code, code);
    }
}

#[test]
fn denied_peer_causes_no_dial() {
    let mut east = East::healthy();
    let host = Host { node: "n1".into(), address: Ipv4Addr::new(10, 9, 0, 1).into() };
    assert_eq!(east.facts("west").applications_on(&host).len(), 1);
    east.intentions(&json!([{"Name": "web", "Action": "allow"}]));
    assert_eq!(east.facts("west").applications_on(&host), []);
}

#[test]
fn application_behind_a_mapped_port_is_not_dialed() {
    let mut east = East::healthy();
    let proxy = json!({
        "DestinationServiceName": "api", "DestinationServiceID": "api-1", "LocalServicePort": 8080,
        "Config": {"bind_address": "0.0.0.0", "bind_port": 25000},
    });
    let sidecar = json!({
        "Kind": "connect-proxy", "ID": "envoy-7", "Service": "api-sidecar-proxy", "Port": 25000,
        "Proxy": proxy,
    });
    east.register(&sidecar, &[]);
    let host = Host { node: "n1".into(), address: Ipv4Addr::new(10, 9, 0, 1).into() };
    assert_eq!(east.facts("").applications_on(&host), []);
}

#[test]
fn sidecar_that_passes_its_checks_is_evaluated_by_its_status() {
    let mut east = East::healthy();
    for (state, code, status) in [
        (ConfigState::Disconnected, "sidecar.disconnected", Status::Unknown),
        (ConfigState::Unresponsive, "sidecar.unresponsive", Status::Broken),
        (ConfigState::Current, "sidecar", Status::Ok),
    ] {
        east.1 = Some(ProxyStatus { state, ..ProxyStatus::default() });
        let findings = east.peer_view();
        assert_eq!(Status::of(&findings), status, "{findings:?}");
        assert!(findings.iter().any(|finding| finding.code == code), "{findings:?}");
    }
}

#[test]
fn sidecar_that_listens_only_on_loopback_is_inconclusive() {
    for (bound, expected) in [("127.0.0.1", true), ("0.0.0.0", false), ("::", false)] {
        let mut east = East::healthy();
        let proxy = json!({
            "DestinationServiceName": "api", "LocalServicePort": 8080,
            "Config": {"bind_address": bound},
        });
        let sidecar = json!({
            "Kind": "connect-proxy", "ID": "envoy-7", "Service": "api-sidecar-proxy", "Port": 21000,
            "Proxy": proxy,
        });
        east.register(&sidecar, &[]);
        let is_inconclusive = east.peer_view().iter().any(|it| it.code == "sidecar.bind-address");
        assert_eq!(is_inconclusive, expected, "{bound}");
    }
}

#[test]
fn denial_of_every_path_hides_later_permissions() {
    let mut east = East::healthy();
    east.write(&json!({"Kind": "service-defaults", "Name": "api", "Protocol": "http"}));
    let deny = json!({"Action": "deny", "HTTP": {"PathPrefix": "/"}});
    let allow = json!({"Action": "allow", "HTTP": {"PathPrefix": "/v1"}});
    for (order, code) in
        [([&deny, &allow], "intention.l7-denied"), ([&allow, &deny], "intention.l7")]
    {
        east.intentions(&json!([{"Name": "web", "Peer": "west", "Permissions": order}]));
        assert_eq!(last(&east.peer_view()).code, code);
    }
}

#[test]
fn withdrawn_sidecar_is_not_missing() {
    let mut east = East::default();
    east.application(&[]);
    east.export("west");
    let name = "api-sidecar-proxy".into();
    let kind = "connect-proxy".into();
    let service = "api".into();
    let withdrawn = Some(Box::new(WithdrawnProxy { name, kind, service }));
    east.1 = Some(ProxyStatus { withdrawn, ..ProxyStatus::default() });
    assert!(last(&east.peer_view()).summary.contains("its token was rejected"));
}

#[test]
fn names_empty_subset_only_in_the_destination_cluster() {
    let mut east = East::healthy();
    east.gateway("passing");
    east.write(&json!({
        "Kind": "service-resolver", "Name": "api", "DefaultSubset": "v2",
        "Subsets": {"v2": {"Filter": "Service.Meta.version == two"}},
    }));
    assert_eq!(last(&east.peer_view()).code, "destination.empty-subset");
    assert!(!east.reply().contains("v2") && !east.reply().contains("two"));
    assert!(last(&east.own_view("west")).evidence[0].starts_with("Subset v2 of service-resolver"));
}

#[test]
fn ignores_chain_targets_that_get_no_calls() {
    let mut east = East::healthy();
    east.gateway("passing");
    east.use_http();
    let splits = json!([{"Weight": 100}, {"Weight": 0, "Service": "canary"}]);
    east.write(&json!({"Kind": "service-splitter", "Name": "api", "Splits": splits}));
    let route = |prefix: &str, service: &str| {
        let matching = json!({"HTTP": {"PathPrefix": prefix}});
        json!({"Match": matching, "Destination": {"Service": service}})
    };
    for (first, status) in [("/", Status::Ok), ("/v1", Status::Broken)] {
        let routes = [route(first, "api"), route("/v2", "gone")];
        east.write(&json!({"Kind": "service-router", "Name": "api", "Routes": routes}));
        assert_eq!(Status::of(&east.peer_view()), status, "{:?}", east.peer_view());
    }
}

#[test]
fn offers_no_command_that_would_grant_more_than_the_call() {
    let east = East::healthy();
    for peer in ["north,west", "*"] {
        let findings = east.own_view(peer);
        assert_eq!(
            (last(&findings).code.as_str(), last(&findings).remedy.commands().len()),
            ("export.missing", 0)
        );
    }
    let mut subject = subject("", "");
    subject.source.service.name = "team/web".into();
    let query = DestinationQuery { source: subject.source.clone(), ..query("") };
    let findings = query.run(&Reader::new(&east.0), &east).findings(&subject);
    assert_eq!(
        (last(&findings).code.as_str(), last(&findings).remedy.commands().len()),
        ("intention.missing", 0)
    );
}

#[test]
fn intention_is_shown_only_with_intention_read() {
    let mut east = East::healthy();
    east.intentions(&json!([{"Name": "*", "Action": "deny"}]));
    for (intentions, text) in [("read", "Intention: "), ("deny", "needs intention:read")] {
        let rules = format!(r#"service "api" {{ policy = "read" intentions = "{intentions}" }}"#);
        let findings = east.facts_for_token(&rules).findings(&subject("", ""));
        assert!(last(&findings).evidence[0].contains(text), "{findings:?}");
    }
}

#[test]
fn advice_names_the_tenancy_of_the_peer_only_if_it_is_plain() {
    let commands = |partition: &str| {
        let no_reply =
            NoReply { reason: Unchecked::Unsupported, remote_partition: partition.into() };
        no_reply.finding(&subject("", "east")).remedy.commands().to_vec()
    };
    let exports = "consul config read -partition team -kind exported-services -name team";
    assert_eq!(commands("team")[1], exports);
    assert_eq!(commands("a; echo"), commands("default"));
}

#[test]
fn hidden_rows_are_unknown() {
    let mut east = East::healthy();
    east.sidecar(8080, "", &[check("tcp", "envoy-7", "critical")]);
    let facts = east.facts_for_token(r#"service "api" { policy = "read" }"#);
    assert!(!format!("{facts:?}").contains("n1"));
    let findings = facts.findings(&subject("", ""));
    assert_eq!(
        (findings[0].code.as_str(), Status::of(&findings)),
        ("destination.unreadable", Status::Unknown)
    );
}

#[test]
fn drops_text_and_odd_names_from_a_reply() {
    let mut east = East::healthy();
    east.application(&[check("alive", "api-1", "critical")]);
    let mut reply = serde_json::to_value(east.facts("west")).unwrap();
    reply["Consumer"] = json!("west; echo");
    reply["Targets"][0]["Paths"]["Listed"][0]["Node"] = json!("\u{1b}[2J");
    let facts = Facts::from_reply(reply.to_string().as_bytes()).unwrap();
    let text = format!("{:?}", facts.findings(&subject("", "east")));
    assert!(text.contains("ApplicationDown"), "{text}");
    assert!(["echo", "[2J", "no route"].iter().all(|it| !text.contains(it)), "{text}");
    let padded = format!("{reply}{}", " ".repeat(MAX_REPLY_BYTES));
    assert_eq!(Facts::from_reply(padded.as_bytes()), None);
    assert_eq!(Facts::from_reply(b"{}"), None);
}

#[test]
fn rejects_inquiry_with_wildcard() {
    let name = QualifiedName::in_default_namespace;
    let inquiry =
        Inquiry { source: name("web"), destination: name("*"), port: None, is_passive: false };
    assert_eq!(Inquiry::decode(&inquiry.encode()), None);
}

proptest! {
    #[test]
    fn damaged_reply_yields_no_control_character(damage: Vec<(prop::sample::Index, u8)>) {
        let mut bytes = East::healthy().reply().into_bytes();
        for (position, byte) in damage.iter().take(3) {
            *position.get_mut(&mut bytes) = *byte;
        }
        drop(Inquiry::decode(&bytes));
        let facts = Facts::from_reply(&bytes);
        for finding in facts.iter().flat_map(|facts| facts.findings(&subject("", "east"))) {
            let text = [finding.details().concat(), finding.remedy.commands().concat(), finding.summary];
            prop_assert!(!text.concat().contains(char::is_control));
        }
    }
}
