//! Tests for the import writer, in virtual time.

mod deltas;
mod differences;

use model::peering::{StoredPeering, TrustBundle};
use model::{CheckServiceNode, Node, NodeService, QualifiedName};
use serde_json::json;
use state::{Envelope, FORMAT, ImportedService, MAX_IMPORT_BYTES, Reply, RequestId};

use super::*;

/// A store with one peering, its import writer, and a virtual clock in milliseconds.
struct Fixture {
    store: Store,
    writer: ImportWriter,
    now: u128,
    next_ticket: u64,
}

/// Simplified form of an [`ImportStep`], for assertions.
#[derive(Clone, Debug, PartialEq)]
enum Observed {
    /// A write command, represented by the names of its services.
    Write(Vec<String>),
    Reported(u64, Result<(), String>),
    /// Number of instances that exceeded the quota.
    OverQuota(u64),
    Deleted,
    End(Code, String),
}

impl Fixture {
    fn new() -> Self {
        Self::at_version(state::APPLY_VERSION)
    }

    fn at_version(version: u32) -> Self {
        let mut store = Store::default();
        apply(&mut store, Command::RaiseApplyVersion { version });
        let peering = StoredPeering {
            peering: serde_json::from_value(json!({"ID": "id", "Name": "east"})).unwrap(),
            manual_addresses: Vec::new(),
            tunnel: None,
            live: None,
        };
        let establishment = model::Secret::new("token".to_owned());
        apply(
            &mut store,
            Command::PeeringGenerate { peering, establishment, expires_at: None, group: None },
        );
        let writer = new_writer(&mut store);
        Self { store, writer, now: 0, next_ticket: 0 }
    }

    fn enqueue(&mut self, request: ImportRequest) {
        self.writer.enqueue(Ticket(self.next_ticket), request, 0);
        self.next_ticket += 1;
    }

    /// Queues a service with one instance on each of `nodes`.
    fn enqueue_service(&mut self, name: &str, nodes: &[&str]) {
        self.enqueue(ImportRequest::Service(service(name, nodes)));
    }

    fn enqueue_list(&mut self, names: &[&str]) {
        self.enqueue(ImportRequest::List(
            names.iter().copied().map(QualifiedName::in_default_namespace).collect(),
        ));
    }

    /// Returns the next step other than a reading of the quota.
    fn next_step(&mut self) -> Option<ImportStep> {
        std::iter::from_fn(|| self.writer.next_step(&self.store, 0))
            .find(|step| !matches!(step, ImportStep::Notify(Event::QuotaChanged(_))))
    }

    /// Returns the next step, advancing the clock by its delay.
    fn step(&mut self) -> Option<Observed> {
        Some(match self.next_step()? {
            ImportStep::Write(attempt) => {
                self.now += attempt.wait.as_millis();
                Observed::Write(service_names(&attempt.command))
            }
            ImportStep::Notify(Event::Imported { ticket, result }) => {
                Observed::Reported(ticket.0, result)
            }
            ImportStep::Notify(Event::OverQuota { withheld, .. }) => {
                Observed::OverQuota(withheld.instances)
            }
            ImportStep::Notify(Event::LocalDelete) => Observed::Deleted,
            ImportStep::Notify(event) => panic!("{event:?}"),
            ImportStep::End { code, message } => Observed::End(code, message),
        })
    }

    fn on_write_result(&mut self, result: Result<(), WriteError>) {
        self.writer.on_write_result(result.map(|()| Accepted::Done), &self.store);
    }

    /// Commits every command until the writer is idle, and returns the number of bytes logged.
    fn commit_all(&mut self) -> usize {
        let mut bytes = 0;
        while let Some(step) = self.next_step() {
            if let ImportStep::Write(attempt) = step {
                let request_id = RequestId(u64::MAX, 1);
                let entry = Envelope {
                    format: FORMAT,
                    now: u64::MAX,
                    request_id,
                    command: attempt.command,
                };
                bytes += entry.encode().unwrap().len();
                let reply = apply(&mut self.store, entry.command).into_result().unwrap();
                self.writer.on_write_result(Ok(reply), &self.store);
            }
        }
        bytes
    }
}

/// Starts an import epoch.
fn new_writer(store: &mut Store) -> ImportWriter {
    let begin = Command::ImportBegin { id: "id".into(), peer_id: None };
    let Reply::Index(epoch) = apply(store, begin) else { panic!("no epoch") };
    ImportWriter::new(ImportWriterOptions {
        id: "id".into(),
        epoch,
        partition: "default".into(),
        peer_name: "east".into(),
        max_entry_bytes: MAX_IMPORT_BYTES,
        check_roots: |pems| match pems {
            [] => Err("no roots".into()),
            _ => Ok(()),
        },
    })
}

fn apply(store: &mut Store, command: Command) -> Reply {
    let index = store.index() + 1;
    let envelope =
        Envelope { format: FORMAT, now: index, request_id: RequestId(index, 1), command };
    let reply = store.apply(index, &envelope).reply;
    assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
    reply
}

fn service(name: &str, nodes: &[&str]) -> ImportedService {
    let instance = |node: &&str| {
        let node: Node = serde_json::from_value(json!({
            "Node": node, "Address": "10.0.0.1", "Partition": "default", "PeerName": "east",
        }))
        .unwrap();
        let mut service = NodeService::new(name.into(), name.into());
        service.peer_name = "east".into();
        CheckServiceNode { node: node.into(), service: service.into(), checks: Vec::new() }
    };
    ImportedService {
        namespace: "default".into(),
        name: name.into(),
        instances: nodes.iter().map(instance).collect(),
        from: None,
        until: None,
    }
}

fn service_names(command: &Command) -> Vec<String> {
    match command {
        Command::ReplaceImported { services, .. } => {
            services.iter().map(|service| service.name.to_string()).collect()
        }
        Command::PatchImported { services, .. } => {
            services.iter().map(|service| service.name.to_string()).collect()
        }
        other => vec![other.name().to_owned()],
    }
}

fn expected_write(names: &[&str]) -> Option<Observed> {
    Some(Observed::Write(names.iter().map(ToString::to_string).collect()))
}

fn expected_success(ticket: u64) -> Option<Observed> {
    Some(Observed::Reported(ticket, Ok(())))
}

fn too_large_error() -> WriteError {
    ApplyError::PeerTooLarge { bytes: 2, limit: 1 }.into()
}

fn expected_rejection(ticket: u64, error: &WriteError) -> Option<Observed> {
    Some(Observed::Reported(ticket, Err(error.to_string())))
}

#[test]
fn batches_queued_services_and_preserves_order() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.step(), None);
    fixture.enqueue_service("web", &["a"]);
    fixture.enqueue_service("api", &["a"]);
    assert_eq!(fixture.step(), expected_write(&["web", "api"]));
    fixture.enqueue_service("db", &["a"]);
    assert_eq!(fixture.step(), None, "one command at a time");
    fixture.on_write_result(Ok(()));
    assert_eq!([fixture.step(), fixture.step()], [expected_success(0), expected_success(1)]);
    assert_eq!(fixture.step(), expected_write(&["db"]));
    assert_eq!(fixture.now, 0);
}

/// Covers `peering/T-35` in `tests/inventory/peering.md`.
#[test]
fn retries_import_before_ending_stream() {
    let busy = || Err(WriteError::Transient("full".into()));
    let mut fixture = Fixture::new();
    fixture.enqueue_service("web", &["a"]);
    for due in [0, 100, 300] {
        assert_eq!((fixture.step(), fixture.now), (expected_write(&["web"]), due));
        fixture.on_write_result(busy());
    }
    assert_eq!((fixture.step(), fixture.now), (expected_write(&["web"]), 700));
    fixture.on_write_result(Ok(()));
    assert_eq!(fixture.step(), expected_success(0));
    // The retry count resets for the next import.
    fixture.now = 0;
    fixture.enqueue_service("api", &["a"]);
    for due in [0, 100, 300, 700, 1_500, 3_100] {
        assert_eq!((fixture.step(), fixture.now), (expected_write(&["api"]), due));
        fixture.on_write_result(busy());
    }
    assert_eq!(fixture.step(), Some(Observed::End(Code::Unavailable, "full".into())));
    assert_eq!(fixture.step(), None);
}

#[test]
fn rejected_import_is_reported_without_ending_stream() {
    let mut fixture = Fixture::new();
    let rule = WriteError::Rejected(ApplyError::Registration("no such port".into()));
    let entry = WriteError::TooLarge("larger than an entry".into());
    for (ticket, error) in (0..).zip([rule, entry, too_large_error()]) {
        fixture.enqueue_service("web", &["a"]);
        assert_eq!(fixture.step(), expected_write(&["web"]));
        fixture.on_write_result(Err(error.clone()));
        assert_eq!((fixture.step(), fixture.step()), (expected_rejection(ticket, &error), None));
    }
    assert_eq!(fixture.now, 0);
}

#[test]
fn rejects_only_the_oversized_service_of_a_batch() {
    let mut fixture = Fixture::at_version(IMPORT_PATCHES_VERSION - 1);
    for name in ["web", "huge", "api"] {
        fixture.enqueue_service(name, &["a"]);
    }
    assert_eq!(fixture.step(), expected_write(&["web", "huge", "api"]));
    fixture.on_write_result(Err(too_large_error()));
    assert_eq!(fixture.step(), expected_write(&["web"]));
    fixture.on_write_result(Ok(()));
    assert_eq!((fixture.step(), fixture.step()), (expected_success(0), expected_write(&["huge"])));
    fixture.on_write_result(Err(too_large_error()));
    assert_eq!(
        (fixture.step(), fixture.step()),
        (expected_rejection(1, &too_large_error()), expected_write(&["api"]))
    );
    fixture.on_write_result(Ok(()));
    assert_eq!((fixture.step(), fixture.step()), (expected_success(2), None));
}

#[test]
fn superseded_stream_ends() {
    let mut fixture = Fixture::new();
    fixture.enqueue_service("web", &["a"]);
    fixture.step();
    fixture.on_write_result(Err(ApplyError::StaleEpoch.into()));
    let message = "superseded by a newer stream".to_owned();
    assert_eq!(fixture.step(), Some(Observed::End(Code::Aborted, message)));
}

#[test]
fn deleted_peering_notifies_the_link() {
    for error in [ApplyError::StaleEpoch, ApplyError::UnknownPeering("id".into())] {
        let mut fixture = Fixture::new();
        fixture.enqueue_service("web", &["a"]);
        fixture.step();
        fixture.enqueue_service("api", &["a"]);
        apply(&mut fixture.store, Command::PeeringTerminate { id: "id".into(), epoch: None });
        fixture.on_write_result(Err(error.into()));
        assert_eq!((fixture.step(), fixture.step()), (Some(Observed::Deleted), None));
    }
}

#[test]
fn rejects_unusable_roots_without_writing() {
    let mut fixture = Fixture::new();
    fixture.enqueue(ImportRequest::TrustBundle(TrustBundle::default(), None));
    assert_eq!(fixture.step(), Some(Observed::Reported(0, Err("no roots".into()))));
    let root_pems = vec!["a root".to_owned()];
    fixture.enqueue(ImportRequest::TrustBundle(
        TrustBundle { root_pems, ..TrustBundle::default() },
        None,
    ));
    assert_eq!(fixture.step(), expected_write(&["TrustBundlePut"]));
}

#[test]
fn list_without_removals_needs_no_write() {
    let mut fixture = Fixture::new();
    fixture.enqueue_service("web", &["a"]);
    fixture.commit_all();
    fixture.enqueue_list(&["new", "web"]);
    assert_eq!((fixture.step(), fixture.step()), (expected_success(1), None));
    let many =
        (0..20_000).map(|number| QualifiedName::in_default_namespace(&format!("service-{number}")));
    fixture.enqueue(ImportRequest::List(
        many.clone().chain([QualifiedName::in_default_namespace("web")]).collect(),
    ));
    assert_eq!((fixture.step(), fixture.step()), (expected_success(2), None));
    fixture.enqueue(ImportRequest::List(many.collect()));
    assert_eq!(fixture.step(), expected_write(&["web"]), "the service is removed by name");
}

#[test]
fn later_list_removes_dropped_and_never_listed_services() {
    let mut fixture = Fixture::new();
    fixture.enqueue_list(&["api", "web"]);
    for name in ["api", "web", "web-sidecar-proxy", "Unlisted"] {
        fixture.enqueue_service(name, &["a"]);
    }
    fixture.commit_all();
    fixture.enqueue_list(&["API"]);
    assert_eq!(fixture.step(), expected_write(&["unlisted", "web", "web-sidecar-proxy"]));
}

#[test]
fn next_list_retries_rejected_removals() {
    let mut fixture = Fixture::new();
    fixture.enqueue_service("web", &["a"]);
    fixture.enqueue_list(&["web"]);
    fixture.commit_all();
    fixture.enqueue_list(&[]);
    assert_eq!(fixture.step(), expected_write(&["web"]));
    fixture.on_write_result(Err(too_large_error()));
    assert_eq!(fixture.step(), expected_rejection(2, &too_large_error()));
    fixture.enqueue_list(&["api"]);
    assert_eq!(fixture.step(), expected_write(&["web"]));
}

#[test]
fn removes_only_proxies_that_are_stored() {
    let mut fixture = Fixture::new();
    fixture.enqueue_service("web-sidecar-proxy", &["a"]);
    fixture.commit_all();
    fixture.enqueue(ImportRequest::RemoveProxies(
        ["api", "web"].map(QualifiedName::in_default_namespace).into(),
    ));
    assert_eq!(fixture.step(), expected_write(&["web-sidecar-proxy"]));
}

#[test]
fn rejects_conflicting_trust_bundle_and_continues() {
    let mut fixture = Fixture::new();
    let root = json!({
        "ID": "r", "Name": "r", "SerialNumber": 8, "SigningKeyID": "cc", "ExternalTrustDomain": "home",
        "NotBefore": "2026-01-02T03:04:05Z", "NotAfter": "2036-01-02T03:04:05Z", "RootCert": "h",
        "IntermediateCerts": null, "Active": true, "PrivateKeyType": "ec", "PrivateKeyBits": 256,
    });
    let ca = json!({"cluster_id": "home", "roots": [root], "private_key": "k"});
    apply(&mut fixture.store, serde_json::from_value(json!({"CaInitialise": ca})).unwrap());
    let roots = vec!["x".to_owned()];
    let bundle =
        TrustBundle { trust_domain: "home.consul".into(), root_pems: roots, ..Default::default() };
    fixture.enqueue(ImportRequest::TrustBundle(bundle, None));
    fixture.enqueue_service("web", &["a"]);
    let Some(Observed::Reported(0, Err(message))) = fixture.step() else { panic!("stored") };
    assert!(message.contains("belongs to this cluster"), "{message}");
    assert_eq!(fixture.step(), expected_write(&["web"]));
}

#[test]
fn write_that_a_restore_has_replaced_is_not_acknowledged() {
    let mut fixture = Fixture::new();
    let bytes = model::Secret::new(state::pack_for_log(&fixture.store).unwrap().into());
    fixture.enqueue_service("web", &["a"]);
    assert_eq!(fixture.step(), Some(Observed::Write(vec!["web".into()])));
    apply(&mut fixture.store, Command::RestorePart { restore: "r".into(), number: 0, bytes });
    apply(&mut fixture.store, Command::Restore { restore: "r".into(), parts: 1, node_grace: 0 });
    fixture.on_write_result(Ok(()));
    assert!(matches!(fixture.step(), Some(Observed::End(Code::FailedPrecondition, _))));
    assert_eq!(fixture.step(), None);
}
