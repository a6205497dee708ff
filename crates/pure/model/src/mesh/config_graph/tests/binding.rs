//! Tests for the status of API gateways and routes.

use serde_json::{Value, json};

use super::TestEntries;
use crate::{Tenancy, Timestamp, mesh::config_graph::reconcile_gateway_status};

const NOON: Timestamp = Timestamp(43_200_000_000_000);

impl TestEntries {
    /// Writes an entry and reconciles all statuses.
    fn put_and_reconcile(&mut self, now: Timestamp, json: &Value) {
        assert_eq!(self.put(json), "fine", "{json}");
        for entry in reconcile_gateway_status(&self.clone(), now) {
            let key = (Tenancy::default(), entry.kind().to_owned(), entry.name().to_string());
            self.entries.insert(key, entry);
        }
        assert_eq!(
            reconcile_gateway_status(self, Timestamp(0)),
            [],
            "reconciliation is idempotent"
        );
    }

    /// Returns an entry's conditions, one per line.
    fn status(&self, kind: &str, name: &str) -> String {
        let entry = &self.entries[&(Tenancy::default(), kind.to_owned(), name.to_owned())];
        let conditions = entry.status().unwrap().conditions.iter();
        let line = |condition: &crate::config_entry::Condition| {
            let [status, reason, message] =
                [&condition.status, &condition.reason, &condition.message].map(|text| &**text);
            let part = &*condition.resource.section_name;
            format!("{status} {reason} {part}: {message}\n")
        };
        conditions.map(line).collect()
    }
}

fn api_gateway_entry(certificates: &Value) -> Value {
    json!({"Kind": "api-gateway", "Name": "edge", "Listeners": [
        {"Name": "web", "Port": 443, "Protocol": "http", "Hostname": "*.example.com",
            "TLS": {"Certificates": certificates}},
        {"Name": "db", "Port": 5432, "Protocol": "tcp"},
    ]})
}

fn tcp_route(name: &str, section: &str) -> Value {
    json!({"Kind": "tcp-route", "Name": name, "Services": [{"Name": "db"}],
        "Parents": [{"Name": "edge", "SectionName": section}]})
}

#[test]
fn route_binds_once_gateway_is_valid() {
    let mut store = TestEntries::default();
    store.put_and_reconcile(NOON, &tcp_route("db", "db"));
    let valid = "True Accepted : route is valid\n";
    let absent = format!("{valid}False GatewayNotFound db: gateway was not found\n");
    assert_eq!(store.status("tcp-route", "db"), absent);

    store.put_and_reconcile(
        NOON,
        &api_gateway_entry(&json!([{"Kind": "file-system-certificate", "Name": "files"}])),
    );
    assert_eq!(
        store.status("api-gateway", "edge"),
        "False InvalidCertificates : gateway references invalid certificates\n\
         False NoConflict web: listener has no route conflicts\n\
         False NoConflict db: listener has no route conflicts\n\
         False InvalidCertificateRef web: certificate \"files\" not found\n\
         True ResolvedRefs db: resolved refs\n"
    );
    let unbound = "False FailedToBind db: failed to bind route to gateway edge: gateway has not been accepted\n";
    assert_eq!(store.status("tcp-route", "db"), format!("{valid}{unbound}"));

    store.put_and_reconcile(NOON, &json!({"Kind": "file-system-certificate", "Name": "files"}));
    assert!(store.status("api-gateway", "edge").starts_with("True Accepted : gateway is valid\n"));
    let bound = format!("{valid}True Bound db: successfully bound route\n");
    assert_eq!(store.status("tcp-route", "db"), bound);
}

#[test]
fn tcp_listener_with_two_routes_is_conflicted() {
    let mut store = TestEntries::default();
    store.put_and_reconcile(NOON, &api_gateway_entry(&json!([])));
    store.put_and_reconcile(NOON, &tcp_route("one", ""));
    assert!(!store.status("api-gateway", "edge").contains("RouteConflict"));
    store.put_and_reconcile(NOON, &tcp_route("two", "db"));
    let conflict = "True RouteConflict db: TCP-based listeners currently only support";
    assert!(store.status("api-gateway", "edge").contains(conflict));
    assert!(store.status("tcp-route", "one").contains("True Bound "));
}

#[test]
fn status_explains_why_route_is_not_bound() {
    let mut store = TestEntries::default();
    store.put_and_reconcile(NOON, &api_gateway_entry(&json!([])));
    let mut route = |section: &str, host: &str, service: &str| {
        let services: Vec<Value> =
            service.split_terminator(' ').map(|name| json!({ "Name": name })).collect();
        let entry = json!({"Kind": "http-route", "Name": "r", "Hostnames": [host],
            "Parents": [{"Name": "edge", "SectionName": section}], "Rules": [{"Services": services}]});
        store.put_and_reconcile(NOON, &entry);
        store.status("http-route", "r")
    };
    let failure = route("web", "a.example.com", "web");
    assert!(failure.contains("InvalidDiscoveryChain : route protocol does not match"), "{failure}");
    let failure = route("web", "a.example.com", "");
    assert!(failure.contains("NoUpstreamServicesTargeted : route must target"), "{failure}");
    assert!(failure.contains("FailedToBind web: failed to bind route to gateway edge: route has"));
    let defaults = json!({"Kind": "service-defaults", "Name": "web", "Protocol": "http"});
    assert_eq!(store.put(&defaults), "fine");
    let mut route = |section: &str, host: &str| {
        let entry = json!({"Kind": "http-route", "Name": "r", "Hostnames": [host],
            "Parents": [{"Name": "edge", "SectionName": section}],
            "Rules": [{"Services": [{"Name": "web"}]}]});
        store.put_and_reconcile(NOON, &entry);
        let status = store.status("http-route", "r");
        status.lines().nth(1).unwrap().to_owned()
    };
    assert_eq!(route("", "a.example.com"), "True Bound : successfully bound route");
    let failed = |section: &str, reason: &str| {
        format!("False FailedToBind {section}: failed to bind route to gateway edge: {reason}")
    };
    let no_host = "listener web does not match any of the route's hostnames";
    assert_eq!(route("web", "example.org"), failed("web", no_host));
    assert_eq!(route("db", "a.example.com"), failed("db", "listener db is not a http listener"));
    assert_eq!(route("no", "a.example.com"), failed("no", "no listener named \"no\""));
}

#[test]
fn faulty_backend_is_named_and_its_route_stays_bound() {
    let mut store = TestEntries::default();
    store.put_and_reconcile(NOON, &api_gateway_entry(&json!([])));
    assert_eq!(store.put_service_defaults("shop", &json!({"Protocol": "http"})), "fine");
    let rules = ["rpc", "shop"].map(|name| json!({"Services": [{"Name": name}]}));
    let route =
        json!({"Kind": "http-route", "Name": "r", "Parents": [{"Name": "edge"}], "Rules": rules});
    store.put_and_reconcile(NOON, &route);
    assert_eq!(
        store.status("http-route", "r"),
        "True Accepted : route is valid\n\
         True InvalidDiscoveryChain : backend \"rpc\": route protocol does not match targeted service protocol\n\
         True Bound : successfully bound route\n"
    );
}

#[test]
fn transition_time_changes_only_with_the_condition() {
    let mut store = TestEntries::default();
    store.put_and_reconcile(Timestamp(1), &api_gateway_entry(&json!([])));
    store.put_and_reconcile(Timestamp(2), &tcp_route("db", "db"));
    store.put_and_reconcile(Timestamp(3), &tcp_route("more", "db"));
    let key = (Tenancy::default(), "api-gateway".to_owned(), "edge".to_owned());
    let conditions = &store.entries[&key].status().unwrap().conditions;
    let times = conditions.iter().map(|condition| condition.last_transition_time.unwrap().0);
    assert_eq!(times.collect::<Vec<_>>(), [1, 1, 3, 1, 1]);
}

#[test]
fn rejects_protocol_change_that_breaks_ingress() {
    let mut store = TestEntries::default();
    let http = json!({"Protocol": "http"});
    assert_eq!(store.put_service_defaults("web", &http), "fine");
    let listener = |port: u16, protocol: &str, service: &str| json!({"Port": port, "Protocol": protocol, "Services": [{"Name": service}]});
    let listeners = json!([listener(80, "http", "web"), listener(81, "tcp", "db")]);
    let ingress = json!({"Kind": "ingress-gateway", "Name": "in", "Listeners": listeners});
    assert_eq!(store.put(&ingress), "fine");
    let failure = |service: &str, actual_protocol: &str, expected: &str| {
        format!(
            "service {service:?} has protocol {actual_protocol:?}, which does not match defined listener protocol {expected:?}"
        )
    };
    assert_eq!(store.put_service_defaults("web", &json!({})), failure("web", "tcp", "http"));
    assert_eq!(store.delete("service-defaults", "web"), failure("web", "tcp", "http"));
    // A `tcp` listener accepts a service of any protocol, unless the service has a router or
    // splitter.
    assert_eq!(store.put_service_defaults("db", &http), "fine");
    let splits = json!([{"Weight": 100}]);
    let splitter = json!({"Kind": "service-splitter", "Name": "db", "Splits": splits});
    assert_eq!(store.put(&splitter), failure("db", "http", "tcp"));
}
