//! Tests for the import writer, in virtual time.

use model::peering::{StoredPeering, TrustBundle};
use model::{CheckServiceNode, Node, NodeService, QualifiedName};
use serde_json::json;
use state::{Envelope, FORMAT, ImportedService, Reply, RequestId};

use super::*;

/// A store with one peering, its import writer, and a virtual clock in milliseconds.
struct World {
    store: Store,
    writer: ImportWriter,
    now: u128,
    tickets: u64,
}

/// Simplified form of an [`ImportStep`], for assertions.
#[derive(Clone, Debug, PartialEq)]
enum Seen {
    /// Names of the services in a command.
    Write(Vec<String>),
    Told(u64, Result<(), String>),
    Deleted,
    End(Code, String),
}

impl World {
    fn new() -> Self {
        let mut store = Store::default();
        let peering = StoredPeering {
            peering: serde_json::from_value(json!({"ID": "id", "Name": "east"})).unwrap(),
            manual_addresses: Vec::new(),
            live: None,
        };
        let establishment = model::Secret::new("token".to_owned());
        apply(&mut store, Command::PeeringGenerate { peering, establishment });
        let begin = Command::ImportBegin { id: "id".into(), peer_id: None };
        let Reply::Index(epoch) = apply(&mut store, begin) else { panic!("no epoch") };
        let writer = ImportWriter::new(ImportWriterOptions {
            id: "id".into(),
            epoch,
            partition: "default".into(),
            peer_name: "east".into(),
            check_roots: |pems| match pems {
                [] => Err("no roots".into()),
                _ => Ok(()),
            },
        });
        Self { store, writer, now: 0, tickets: 0 }
    }

    fn take(&mut self, request: ImportRequest) {
        self.writer.take(Ticket(self.tickets), request);
        self.tickets += 1;
    }

    /// Queues a service with one instance on each of `nodes`.
    fn take_service(&mut self, name: &str, nodes: &[&str]) {
        self.take(ImportRequest::Service(service(name, nodes)));
    }

    fn take_list(&mut self, names: &[&str]) {
        self.take(ImportRequest::List(names.iter().copied().map(QualifiedName::plain).collect()));
    }

    /// Returns the next step, advancing the clock by its delay.
    fn step(&mut self) -> Option<Seen> {
        Some(match self.writer.next_step(&self.store)? {
            ImportStep::Write(attempt) => {
                self.now += attempt.wait.as_millis();
                Seen::Write(names(&attempt.command))
            }
            ImportStep::Tell(Event::Imported { ticket, result }) => Seen::Told(ticket.0, result),
            ImportStep::Tell(Event::LocalDelete) => Seen::Deleted,
            ImportStep::Tell(event) => panic!("{event:?}"),
            ImportStep::End { code, message } => Seen::End(code, message),
        })
    }

    fn written(&mut self, result: Result<(), WriteError>) {
        self.writer.written(result, &self.store);
    }

    /// Commits every command until the writer is idle.
    fn commit_all(&mut self) {
        while let Some(step) = self.writer.next_step(&self.store) {
            if let ImportStep::Write(attempt) = step {
                apply(&mut self.store, attempt.command);
                self.written(Ok(()));
            }
        }
    }
}

fn apply(store: &mut Store, command: Command) -> Reply {
    let index = store.index() + 1;
    let envelope =
        Envelope { format: FORMAT, now: index, request_id: RequestId(index, 1), command };
    let reply = store.apply(index, &envelope).reply;
    assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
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

fn names(command: &Command) -> Vec<String> {
    match command {
        Command::ReplaceImported { services, .. } => {
            services.iter().map(|service| service.name.to_string()).collect()
        }
        other => vec![other.name().to_owned()],
    }
}

fn write(names: &[&str]) -> Option<Seen> {
    Some(Seen::Write(names.iter().map(ToString::to_string).collect()))
}

fn told(ticket: u64) -> Option<Seen> {
    Some(Seen::Told(ticket, Ok(())))
}

fn too_large() -> WriteError {
    Refusal::PeerTooLarge { bytes: 2, limit: 1 }.into()
}

fn refused(ticket: u64, error: &WriteError) -> Option<Seen> {
    Some(Seen::Told(ticket, Err(error.to_string())))
}

#[test]
fn batches_queued_services_and_preserves_order() {
    let mut world = World::new();
    assert_eq!(world.step(), None);
    world.take_service("web", &["a"]);
    world.take_service("api", &["a"]);
    assert_eq!(world.step(), write(&["web", "api"]));
    world.take_service("db", &["a"]);
    assert_eq!(world.step(), None, "one command at a time");
    world.written(Ok(()));
    assert_eq!([world.step(), world.step()], [told(0), told(1)]);
    assert_eq!(world.step(), write(&["db"]));
    assert_eq!(world.now, 0);
}

/// peering/T-35
#[test]
fn retries_import_before_ending_stream() {
    let busy = || Err(WriteError::Unable("full".into()));
    let mut world = World::new();
    world.take_service("web", &["a"]);
    for due in [0, 100, 300] {
        assert_eq!((world.step(), world.now), (write(&["web"]), due));
        world.written(busy());
    }
    assert_eq!((world.step(), world.now), (write(&["web"]), 700));
    world.written(Ok(()));
    assert_eq!(world.step(), told(0));
    // The retry count resets for the next import.
    world.now = 0;
    world.take_service("api", &["a"]);
    for due in [0, 100, 300, 700, 1_500, 3_100] {
        assert_eq!((world.step(), world.now), (write(&["api"]), due));
        world.written(busy());
    }
    assert_eq!(world.step(), Some(Seen::End(Code::Unavailable, "full".into())));
    assert_eq!(world.step(), None);
}

#[test]
fn rejected_import_is_reported_without_ending_stream() {
    let mut world = World::new();
    let rule = WriteError::Refused(Refusal::Registration("no such port".into()));
    let entry = WriteError::TooLarge("larger than an entry".into());
    for (ticket, error) in (0..).zip([rule, entry, too_large()]) {
        world.take_service("web", &["a"]);
        assert_eq!(world.step(), write(&["web"]));
        world.written(Err(error.clone()));
        assert_eq!((world.step(), world.step()), (refused(ticket, &error), None));
    }
    assert_eq!(world.now, 0);
}

#[test]
fn rejects_only_the_oversized_service_of_a_batch() {
    let mut world = World::new();
    for name in ["web", "huge", "api"] {
        world.take_service(name, &["a"]);
    }
    assert_eq!(world.step(), write(&["web", "huge", "api"]));
    world.written(Err(too_large()));
    assert_eq!(world.step(), write(&["web"]));
    world.written(Ok(()));
    assert_eq!((world.step(), world.step()), (told(0), write(&["huge"])));
    world.written(Err(too_large()));
    assert_eq!((world.step(), world.step()), (refused(1, &too_large()), write(&["api"])));
    world.written(Ok(()));
    assert_eq!((world.step(), world.step()), (told(2), None));
}

#[test]
fn falls_back_to_full_write_when_narrowed_is_too_large() {
    let nodes = ["a", "b", "c", "d", "e", "f"];
    let mut world = World::new();
    world.take_service("web", &nodes);
    world.commit_all();
    world.take_service("web", &nodes[1..]);
    let instances = |world: &mut World| {
        let Some(ImportStep::Write(attempt)) = world.writer.next_step(&world.store) else {
            panic!("nothing to write")
        };
        let Command::ReplaceImported { services, .. } = attempt.command else {
            panic!("{:?}", attempt.command)
        };
        services.iter().map(|service| service.instances.len()).sum::<usize>()
    };
    assert_eq!(instances(&mut world), 0, "only the removed instance's node is written");
    world.written(Err(too_large()));
    assert_eq!(instances(&mut world), 5);
    world.written(Ok(()));
    assert_eq!(world.step(), told(1));
}

#[test]
fn writes_service_in_full_after_a_rejection() {
    let nodes = ["a", "b", "c", "d", "e", "f"];
    let mut world = World::new();
    world.take_service("web", &nodes);
    world.commit_all();
    world.take_service("api", &["a"]);
    assert_eq!(world.step(), write(&["api"]));
    world.written(Err(too_large()));
    assert_eq!(world.step(), refused(1, &too_large()));
    // The service is unchanged, so a narrowed command would be empty.
    world.take_service("web", &nodes);
    assert_eq!(world.step(), write(&["web"]));
    world.written(Ok(()));
    assert_eq!(world.step(), told(2));
    world.take_service("web", &nodes);
    assert_eq!(world.step(), write(&[]));
}

#[test]
fn superseded_stream_ends() {
    let mut world = World::new();
    world.take_service("web", &["a"]);
    world.step();
    world.written(Err(Refusal::StaleEpoch.into()));
    let message = "superseded by a newer stream".to_owned();
    assert_eq!(world.step(), Some(Seen::End(Code::Aborted, message)));
}

#[test]
fn deleted_peering_notifies_the_link() {
    for error in [Refusal::StaleEpoch, Refusal::UnknownPeering("id".into())] {
        let mut world = World::new();
        world.take_service("web", &["a"]);
        world.step();
        world.take_service("api", &["a"]);
        apply(&mut world.store, Command::PeeringTerminate { id: "id".into(), epoch: None });
        world.written(Err(error.into()));
        assert_eq!((world.step(), world.step()), (Some(Seen::Deleted), None));
    }
}

#[test]
fn rejects_unusable_roots_without_writing() {
    let mut world = World::new();
    world.take(ImportRequest::TrustBundle(TrustBundle::default()));
    assert_eq!(world.step(), Some(Seen::Told(0, Err("no roots".into()))));
    let root_pems = vec!["a root".to_owned()];
    world.take(ImportRequest::TrustBundle(TrustBundle { root_pems, ..TrustBundle::default() }));
    assert_eq!(world.step(), write(&["TrustBundlePut"]));
}

#[test]
fn list_without_removals_needs_no_write() {
    let mut world = World::new();
    world.take_service("web", &["a"]);
    world.commit_all();
    world.take_list(&["new", "web"]);
    assert_eq!((world.step(), world.step()), (told(1), None));
    let many = (0..20_000).map(|number| QualifiedName::plain(&format!("service-{number}")));
    world.take(ImportRequest::List(many.clone().chain([QualifiedName::plain("web")]).collect()));
    assert_eq!((world.step(), world.step()), (told(2), None));
    world.take(ImportRequest::List(many.collect()));
    assert_eq!(world.step(), write(&["web"]), "the service is removed by name");
}

#[test]
fn later_list_removes_dropped_and_never_listed_services() {
    let mut world = World::new();
    world.take_list(&["api", "web"]);
    for name in ["api", "web", "web-sidecar-proxy", "Unlisted"] {
        world.take_service(name, &["a"]);
    }
    world.commit_all();
    world.take_list(&["API"]);
    assert_eq!(world.step(), write(&["unlisted", "web", "web-sidecar-proxy"]));
}

#[test]
fn next_list_retries_rejected_removals() {
    let mut world = World::new();
    world.take_service("web", &["a"]);
    world.take_list(&["web"]);
    world.commit_all();
    world.take_list(&[]);
    assert_eq!(world.step(), write(&["web"]));
    world.written(Err(too_large()));
    assert_eq!(world.step(), refused(2, &too_large()));
    world.take_list(&["api"]);
    assert_eq!(world.step(), write(&["web"]));
}

#[test]
fn removes_only_proxies_that_are_stored() {
    let mut world = World::new();
    world.take_service("web-sidecar-proxy", &["a"]);
    world.commit_all();
    world.take(ImportRequest::Unproxied(["api", "web"].map(QualifiedName::plain).into()));
    assert_eq!(world.step(), write(&["web-sidecar-proxy"]));
}

#[test]
fn rejects_conflicting_trust_bundle_and_continues() {
    let mut world = World::new();
    let root = json!({
        "ID": "r", "Name": "r", "SerialNumber": 8, "SigningKeyID": "cc", "ExternalTrustDomain": "home",
        "NotBefore": "2026-01-02T03:04:05Z", "NotAfter": "2036-01-02T03:04:05Z", "RootCert": "h",
        "IntermediateCerts": null, "Active": true, "PrivateKeyType": "ec", "PrivateKeyBits": 256,
    });
    let ca = json!({"cluster_id": "home", "roots": [root], "private_key": "k"});
    apply(&mut world.store, serde_json::from_value(json!({"CaInitialise": ca})).unwrap());
    let roots = vec!["x".to_owned()];
    let bundle =
        TrustBundle { trust_domain: "home.consul".into(), root_pems: roots, ..Default::default() };
    world.take(ImportRequest::TrustBundle(bundle));
    world.take_service("web", &["a"]);
    let Some(Seen::Told(0, Err(why))) = world.step() else { panic!("stored") };
    assert!(why.contains("belongs to this cluster"), "{why}");
    assert_eq!(world.step(), write(&["web"]));
}
