//! Tests of registry transitions, on virtual time.

use model::agent::{CheckDefinition, ScopedId, ServiceDefinition};
use serde_json::{Value, json};

use super::*;

fn time_at(start: Instant, seconds: u64) -> ChangeTime {
    let defer_output = Duration::from_secs(300);
    ChangeTime { now: start + Duration::from_secs(seconds), defer_output }
}

struct Fixture {
    state: Registry,
    start: Instant,
}

impl Fixture {
    fn new() -> Self {
        Self { state: Registry::new("n".into()), start: Instant::now() }
    }

    /// Registers a service with its checks, as `Local` does.
    fn register(&mut self, body: Value) -> Vec<Option<Generation>> {
        let definition = ServiceDefinition::decode(&body).unwrap();
        let row = definition.instance();
        let change_time = time_at(self.start, 0);
        let checks = definition.planned_checks("n", &row);
        let sidecar = row.id.ends_with("-sidecar-proxy");
        let entry = ServiceEntry {
            token: None,
            row: Arc::new(row),
            source: Source::Api,
            sidecar,
            has_empty_tags: false,
        };
        self.state.put_service(entry, change_time);
        checks.into_iter().map(|check| self.put_check(check.row, check.definition)).collect()
    }

    fn register_check(&mut self, body: Value) -> Option<Generation> {
        let definition = CheckDefinition::decode(&body).unwrap();
        let service =
            self.state.services.get(&definition.service_row_id()).map(|e| Arc::clone(&e.row));
        self.put_check(definition.row("n", service.as_deref()), definition)
    }

    fn put_check(&mut self, row: HealthCheck, definition: CheckDefinition) -> Option<Generation> {
        let definition = Some(definition);
        let new = NewCheck { token: None, row, definition, source: Source::Api };
        self.state.put_check(new, None, time_at(self.start, 0))
    }

    fn set_status(&mut self, id: &str, status: CheckStatus, output: &str, seconds: u64) {
        let outcome = Outcome { status, output: output.to_owned() };
        self.state.set_status(
            &ScopedId::in_default_namespace(id),
            outcome,
            time_at(self.start, seconds),
        );
    }

    fn status_and_output(&self, id: &str) -> (&str, &str) {
        let row = &self.state.checks[&ScopedId::in_default_namespace(id)].row;
        (row.status.as_str(), &row.output)
    }
}

fn web_definition() -> Value {
    json!({"Name": "web", "Tags": ["a"], "Check": {"TTL": "10s"}})
}

#[test]
fn reregistering_keeps_status_output_and_runner() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.register(web_definition()), [Some(1)]);
    fixture.set_status("service:web", CheckStatus::Passing, "well", 1);
    assert_eq!(fixture.register(web_definition()), [None]);
    assert_eq!(fixture.status_and_output("service:web"), ("passing", "well"));
    let other = json!({"Name": "web", "Check": {"TTL": "20s", "Status": "warning"}});
    assert_eq!(fixture.register(other), [Some(2)]);
    assert_eq!(fixture.status_and_output("service:web"), ("passing", "well"));
}

#[test]
fn restored_state_applies_only_to_new_check() {
    let mut fixture = Fixture::new();
    fixture.register(json!({"Name": "web"}));
    let definition = CheckDefinition::decode(&json!({"Name": "c", "TTL": "10s"})).unwrap();
    let new = || NewCheck {
        token: None,
        row: definition.row("n", None),
        definition: Some(definition.clone()),
        source: Source::Api,
    };
    let change_time = time_at(fixture.start, 0);
    fixture.state.put_check(new(), Some(("passing".into(), "old".into())), change_time);
    assert_eq!(fixture.status_and_output("c"), ("passing", "old"));
    fixture.set_status("c", CheckStatus::Warning, "now", 1);
    fixture.state.put_check(new(), Some(("passing".into(), "old".into())), change_time);
    assert_eq!(fixture.status_and_output("c"), ("warning", "now"));
}

#[test]
fn version_increases_only_when_sync_is_needed() {
    let mut fixture = Fixture::new();
    fixture.register(web_definition());
    let mut version = fixture.state.version();
    let mut version_increased = |fixture: &Fixture| {
        std::mem::replace(&mut version, fixture.state.version()) < fixture.state.version()
    };
    fixture.set_status("service:web", CheckStatus::Passing, "", 1);
    assert!(version_increased(&fixture), "a status change must be synced");
    fixture.set_status("service:web", CheckStatus::Passing, "", 2);
    assert!(!version_increased(&fixture), "an identical result must not be synced");
    fixture.set_status("service:web", CheckStatus::Passing, "chatty", 3);
    assert!(!version_increased(&fixture), "an output-only change must be deferred");
    assert_eq!(fixture.status_and_output("service:web").1, "chatty");
    fixture.state.tick(time_at(fixture.start, 3 + 299));
    // The TTL has expired in the meantime, so the status has changed and must be synced.
    assert!(version_increased(&fixture));
}

#[test]
fn defers_output_only_changes() {
    let mut fixture = Fixture::new();
    fixture
        .register_check(json!({"Name": "c", "TCP": "x:1", "Interval": "1s", "Status": "passing"}));
    fixture.set_status("c", CheckStatus::Passing, "one", 10);
    fixture.set_status("c", CheckStatus::Passing, "two", 100);
    let version = fixture.state.version();
    let deferred = |fixture: &Fixture| {
        fixture.state.checks[&ScopedId::in_default_namespace("c")].output_deferred_until.is_some()
    };
    assert_eq!(
        fixture.state.tick(time_at(fixture.start, 309)),
        Some(fixture.start + Duration::from_secs(310))
    );
    assert!(deferred(&fixture) && fixture.state.version() == version);
    assert_eq!(fixture.state.tick(time_at(fixture.start, 310)), None);
    assert!(!deferred(&fixture) && fixture.state.version() > version);
    fixture.set_status("c", CheckStatus::Passing, "three", 400);
    fixture.set_status("c", CheckStatus::Critical, "four", 401);
    assert!(!deferred(&fixture), "a status change must also sync the deferred output");
}

#[test]
fn syncs_first_failure_output_immediately() {
    let mut fixture = Fixture::new();
    fixture.register_check(json!({"Name": "c", "TCP": "x:1", "Interval": "1s"}));
    let version = fixture.state.version();
    fixture.set_status("c", CheckStatus::Critical, "connection refused", 1);
    let synced_version = fixture.state.version();
    assert!(synced_version > version);
    fixture.set_status("c", CheckStatus::Critical, "no route", 2);
    assert_eq!(fixture.state.version(), synced_version, "later output changes must be deferred");
}

#[test]
fn ttl_check_expires_and_recovers() {
    let mut fixture = Fixture::new();
    fixture.register(web_definition());
    let due = |seconds| Some(fixture.start + Duration::from_secs(seconds));
    assert_eq!(fixture.state.tick(time_at(fixture.start, 0)), due(10));
    let outcome = Outcome::passing("well");
    let ttl = fixture.state.renew_ttl(
        &ScopedId::in_default_namespace("service:web"),
        outcome,
        time_at(fixture.start, 5),
    );
    assert_eq!(ttl, Some(Duration::from_secs(10)));
    assert_eq!(fixture.state.tick(time_at(fixture.start, 14)), due(15));
    assert_eq!(fixture.status_and_output("service:web"), ("passing", "well"));
    fixture.state.tick(time_at(fixture.start, 15));
    let expired = "TTL expired (last output before timeout follows): well";
    assert_eq!(fixture.status_and_output("service:web"), ("critical", expired));
    fixture.state.take_deadlines_moved();
    fixture.state.renew_ttl(
        &ScopedId::in_default_namespace("service:web"),
        Outcome::passing("again"),
        time_at(fixture.start, 60),
    );
    assert!(fixture.state.take_deadlines_moved(), "the timer must be notified of the new deadline");
    assert_eq!(fixture.status_and_output("service:web"), ("passing", "again"));
}

#[test]
fn aliases_update_immediately() {
    let mut fixture = Fixture::new();
    fixture.register(json!({"Name": "web", "Check": {"TTL": "10s", "Status": "passing"}}));
    fixture.register(
        json!({"Name": "p", "ID": "web-sidecar-proxy", "Check": {"AliasService": "web"}}),
    );
    fixture.register_check(
        json!({"Name": "chain", "ServiceID": "web", "AliasService": "web-sidecar-proxy"}),
    );
    let alias = "service:web-sidecar-proxy";
    assert_eq!(fixture.status_and_output(alias), ("passing", "All checks passing."));
    fixture.set_status("service:web", CheckStatus::Critical, "down", 1);
    assert_eq!(fixture.status_and_output(alias).0, "critical");
    assert!(fixture.status_and_output(alias).1.contains("down"));
    assert_eq!(fixture.status_and_output("chain").0, "critical");
}

#[test]
fn alias_cycle_terminates() {
    let mut fixture = Fixture::new();
    fixture.register(json!({"Name": "a", "Check": {"AliasService": "b"}}));
    fixture.register(json!({"Name": "b", "Check": {"AliasService": "a"}}));
    fixture
        .register_check(json!({"Name": "c", "ServiceID": "a", "TTL": "10s", "Status": "passing"}));
    fixture.set_status("c", CheckStatus::Critical, "down", 1);
    assert_eq!(fixture.status_and_output("service:b").0, "critical");
}

#[test]
fn aliases_reflect_node_checks_and_missing_services() {
    let mut fixture = Fixture::new();
    fixture.register_check(json!({"Name": "alias", "AliasService": "web"}));
    assert_eq!(fixture.status_and_output("alias").1, "Service web could not be found on node n");
    fixture.register(json!({"Name": "web"}));
    assert_eq!(fixture.status_and_output("alias"), ("passing", "No checks found."));
    fixture.register_check(json!({"Name": "mem", "TTL": "10s"}));
    assert_eq!(
        fixture.status_and_output("alias").0,
        "critical",
        "node-level checks must affect the alias"
    );
    fixture.state.remove_check(&ScopedId::in_default_namespace("mem"), time_at(fixture.start, 1));
    assert_eq!(fixture.status_and_output("alias").0, "passing");
    fixture.state.remove_service(&ScopedId::in_default_namespace("web"), time_at(fixture.start, 1));
    assert_eq!(fixture.status_and_output("alias").0, "critical");
    fixture.register_check(json!({"Name": "far", "AliasService": "web", "AliasNode": "other"}));
    assert!(fixture.status_and_output("far").1.contains("another node"));
}

#[test]
fn removing_service_removes_checks_and_sidecar() {
    let mut fixture = Fixture::new();
    fixture.register(web_definition());
    fixture.register(json!({"Name": "p", "ID": "web-sidecar-proxy", "Check": {"TTL": "1s"}}));
    fixture.register(json!({"Name": "db", "Check": {"TTL": "1s"}}));
    let removal = fixture
        .state
        .remove_service(&ScopedId::in_default_namespace("web"), time_at(fixture.start, 1));
    assert_eq!(removal.services, ["web", "web-sidecar-proxy"].map(ScopedId::in_default_namespace));
    let checks: Vec<&str> = fixture.state.checks.keys().map(|id| &*id.id).collect();
    assert_eq!(checks, ["service:db"]);
    assert_eq!(
        fixture
            .state
            .remove_service(&ScopedId::in_default_namespace("web"), time_at(fixture.start, 1)),
        Removal::default()
    );
    assert_eq!(fixture.state.by_service.len(), 1);
}

#[test]
fn replace_keeps_listed_and_maintenance_checks() {
    let mut fixture = Fixture::new();
    fixture.register(json!({"Name": "web", "Checks": [{"CheckID": "a", "TTL": "1s"}, {"CheckID": "b", "TTL": "1s"}]}));
    fixture.register_check(
        json!({"Name": "_service_maintenance:web", "ServiceID": "web", "TTL": "1s"}),
    );
    let retained = BTreeSet::from([ScopedId::in_default_namespace("a")]);
    assert_eq!(
        fixture.state.replaced_checks(&ScopedId::in_default_namespace("web"), &retained),
        [ScopedId::in_default_namespace("b")]
    );
}

#[test]
fn overdue_only_after_sustained_critical_results() {
    let mut fixture = Fixture::new();
    fixture.register(json!({"Name": "web", "Check": {
        "TTL": "1h", "DeregisterCriticalServiceAfter": "90s"}}));
    fixture.register_check(
        json!({"Name": "node", "TTL": "1h", "DeregisterCriticalServiceAfter": "90s"}),
    );
    fixture.set_status("node", CheckStatus::Critical, "", 0);
    let overdue = |fixture: &Fixture, seconds| {
        fixture
            .state
            .overdue_services(time_at(fixture.start, seconds).now)
            .into_keys()
            .collect::<Vec<_>>()
    };
    assert!(overdue(&fixture, 1_000).is_empty(), "the initial critical status must not count");
    fixture.set_status("service:web", CheckStatus::Critical, "", 1_000);
    fixture.set_status("service:web", CheckStatus::Critical, "other", 1_050);
    assert!(overdue(&fixture, 1_090).is_empty());
    assert_eq!(overdue(&fixture, 1_091), [ScopedId::in_default_namespace("web")]);
    fixture.set_status("service:web", CheckStatus::Warning, "", 1_092);
    assert!(overdue(&fixture, 5_000).is_empty());
}

#[test]
fn adopts_catalog_tags_only_with_tag_override() {
    let mut fixture = Fixture::new();
    fixture.register(json!({"Name": "web", "EnableTagOverride": true, "Check": {"TTL": "1s"}}));
    fixture.register(json!({"Name": "db", "Check": {"TTL": "1s"}}));
    for id in ["web", "db"] {
        fixture.state.adopt_tags(&ScopedId::in_default_namespace(id), ["x".into()].into());
    }
    let tags =
        |id: &str| fixture.state.services[&ScopedId::in_default_namespace(id)].row.tags.len();
    assert_eq!((tags("web"), tags("db")), (1, 0));
    assert_eq!(
        fixture.state.checks[&ScopedId::in_default_namespace("service:web")].row.service_tags.len(),
        1
    );
}
