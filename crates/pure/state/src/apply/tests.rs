//! Tests for applying commands, and the fixtures that they share.

mod acl;
mod autopilot;
mod awaited_nodes;
mod change_record;
mod churn;
mod config_growth;
mod config_history;
mod feed;
mod former_groups;
mod growth;
mod host_services;
mod imports;
mod invariants;
mod mesh_invariants;
mod node_ids;
mod partition_shares;
mod peer_groups;
mod peering_terms;
mod peering_tombstones;
mod prepared_queries;
mod probe;
mod removals;
mod restored_peers;
mod service_exports;
mod sessions;
mod tenancies;
mod tunnels;
mod txns;
mod virtual_addresses;

use std::sync::Arc;

use model::{
    CheckServiceNode, ConfigEntry, HealthCheck, KvEntry, Node, NodeService, PeeringState, Scope,
    Secret, Tenancy,
    catalog::Registration,
    connect::CaState,
    peering::{RemoteInfo, StoredPeering, TrustBundle},
};
use serde_json::json;

use super::*;
use crate::{ImportedService, Key, RequestId, ServiceQuery, query};

fn envelope(index: u64, command: Command) -> Envelope {
    Envelope { format: crate::FORMAT, now: index * 1_000, request_id: RequestId(index, 1), command }
}

/// Returns the next log index. Commands start at 2, because an empty store reports index 1.
fn next_index(store: &Store) -> u64 {
    store.index().max(1) + 1
}

fn apply(store: &mut Store, command: Command) -> Applied {
    let index = next_index(store);
    store.apply(index, &envelope(index, command))
}

fn node(name: &str) -> Node {
    serde_json::from_value(json!({"Node": name, "Address": "10.0.0.1", "Datacenter": "dc1"}))
        .unwrap()
}

fn instance(node_name: &str, service: &str, id: &str, status: &str) -> CheckServiceNode {
    let mut check = HealthCheck::new(node_name.into(), format!("{id}:overall-check").into());
    check.service_id = id.into();
    check.status = status.into();
    CheckServiceNode {
        node: Arc::new(node(node_name)),
        service: Arc::new(NodeService::new(id.into(), service.into())),
        checks: vec![Arc::new(check)],
    }
}

fn register(node_name: &str, service: &str, id: &str, status: &str) -> Command {
    let instance = instance(node_name, service, id, status);
    Command::Register(Registration {
        scope: Scope::default(),
        node: Node::clone(&instance.node),
        skip_node_update: false,
        service: Some(NodeService::clone(&instance.service)),
        checks: instance.checks.iter().map(|check| HealthCheck::clone(check)).collect(),
    })
}

fn kv_put(key: &str, value: &str) -> Command {
    let entry = serde_json::from_value::<KvEntry>(json!({"Key": key, "Value": null})).unwrap();
    Command::KvPut { entry: KvEntry { value: value.into(), ..entry }, cas: None }
}

fn peering(name: &str, id: &str) -> StoredPeering {
    StoredPeering {
        peering: serde_json::from_value(json!({"ID": id, "Name": name})).unwrap(),
        manual_addresses: Vec::new(),
        tunnel: None,
        live: None,
    }
}

fn secret(text: &str) -> Secret<String> {
    Secret::new(text.to_owned())
}

fn generate_token(store: &mut Store, name: &str, id: &str, token: &str) -> Reply {
    let command = Command::PeeringGenerate {
        peering: peering(name, id),
        establishment: secret(token),
        expires_at: None,
        group: None,
    };
    apply(store, command).reply
}

/// Creates a peering with a running stream and returns its epoch.
fn start_peering(store: &mut Store, name: &str, id: &str) -> u64 {
    generate_token(store, name, id, "token");
    match apply(store, Command::ImportBegin { id: id.into(), peer_id: None }).reply {
        Reply::Index(epoch) => epoch,
        other => panic!("{other:?}"),
    }
}

fn import(id: &str, epoch: u64, name: &str, instances: Vec<CheckServiceNode>) -> Command {
    let services = vec![ImportedService {
        namespace: "default".into(),
        name: name.into(),
        instances,
        from: None,
        until: None,
    }];
    Command::ReplaceImported { id: id.into(), epoch, services }
}

fn instances(store: &Store, scope: Scope, service: &str) -> Vec<(String, String)> {
    let query = ServiceQuery {
        scope,
        namespace: "default".into(),
        name: service.into(),
        connect: false,
        tags: Vec::new(),
    };
    let rows = store.query(&query);
    rows.iter().map(|row| (row.service.id.to_string(), row.status().to_string())).collect()
}

#[test]
fn a_retried_request_is_applied_once() {
    let mut store = Store::default();
    let put = envelope(1, kv_put("a", "1"));
    assert_eq!(store.apply(1, &put).reply, Reply::Bool(true));
    apply(&mut store, kv_put("a", "2"));
    let again = store.apply(3, &put);
    assert_eq!((again.reply, again.touched.len()), (Reply::Bool(true), 0));
    let key = store.query(&query::KvGet { tenancy: Tenancy::default(), key: "a".into() }).unwrap();
    assert_eq!(key.value, b"2");
}

#[test]
fn rejected_command_changes_nothing() {
    let mut store = Store::default();
    let Command::Register(mut registration) = register("n", "web", "web-1", "passing") else {
        panic!("not a registration")
    };
    registration.checks[0].service_id = "other".into();
    let before = store.query_tracked(&query::NodeList { scope: Scope::default() });
    let applied = apply(&mut store, Command::Register(registration));
    assert!(matches!(applied.reply, Reply::Rejected(ApplyError::UnknownService { .. })));
    assert_eq!(store.query_tracked(&query::NodeList { scope: Scope::default() }), before);
}

/// Regression test for peering/T-36 in `tests/inventory/peering.md`.
#[test]
fn secrets_are_used_once_and_superseded() {
    let mut store = Store::default();
    let exchange = |with: &str, pending: &str| Command::PeeringExchange {
        id: "id-1".into(),
        establishment: secret(with),
        pending: secret(pending),
    };
    generate_token(&mut store, "beta", "id-1", "first");
    generate_token(&mut store, "beta", "id-ignored", "second");
    let rejected = Reply::Rejected(ApplyError::InvalidEstablishmentSecret);
    assert_eq!(apply(&mut store, exchange("first", "p")).reply, rejected, "superseded");
    assert_eq!(apply(&mut store, exchange("second", "p")).reply, Reply::Done);
    assert_eq!(apply(&mut store, exchange("second", "q")).reply, rejected, "used");
    assert_eq!(apply(&mut store, exchange("", "q")).reply, rejected, "empty");

    let promote = |pending: &str| Command::PeeringPromote {
        id: "id-1".into(),
        pending: secret(pending),
        remote: RemoteInfo { partition: "".into(), datacenter: "dc2".into(), locality: None },
    };
    assert_eq!(
        apply(&mut store, promote("q")).reply,
        Reply::Rejected(ApplyError::InvalidStreamSecret)
    );
    assert_eq!(apply(&mut store, promote("p")).reply, Reply::Done);
    let secrets = store.peering_secrets("id-1").unwrap();
    assert!(
        secrets.active.as_ref().unwrap().constant_time_eq(&secret("p"))
            && secrets.pending.is_none()
    );
    assert_eq!(&*store.peering_by_id("id-1").unwrap().peering.remote.datacenter, "dc2");
}

/// Regression test for peering/T-11 in `tests/inventory/peering.md`.
#[test]
fn rejects_role_change_and_token_for_terminated_acceptor() {
    let mut store = Store::default();
    let mut dialer = peering("beta", "id-2");
    dialer.peering.peer_server_addresses = vec!["127.0.0.1:8503".into()];
    let establish = |row: &StoredPeering| Command::PeeringEstablish {
        peering: row.clone(),
        active: secret("a"),
        group: None,
    };
    assert_eq!(apply(&mut store, establish(&dialer)).reply, Reply::Done);
    let rejected = generate_token(&mut store, "beta", "id-3", "t");
    assert_eq!(rejected, Reply::Rejected(ApplyError::IsDialer("beta".into())));

    generate_token(&mut store, "gamma", "id-4", "t");
    dialer.peering.name = "gamma".into();
    let rejected = apply(&mut store, establish(&dialer)).reply;
    assert_eq!(rejected, Reply::Rejected(ApplyError::IsAcceptor("gamma".into())));
    apply(&mut store, Command::PeeringTerminate { id: "id-4".into(), epoch: None });
    let rejected = generate_token(&mut store, "gamma", "id-5", "t");
    assert_eq!(rejected, Reply::Rejected(ApplyError::Terminated("gamma".into())));
}

/// Regression test for peering/T-38 in `tests/inventory/peering.md`.
#[test]
fn import_is_diffed_and_isolated_from_local_rows() {
    let mut store = Store::default();
    apply(&mut store, register("n1", "web", "web-1", "passing"));
    let epoch = start_peering(&mut store, "beta", "id-1");
    let two =
        vec![instance("n1", "web", "web-1", "critical"), instance("n2", "web", "web-2", "passing")];
    apply(&mut store, import("id-1", epoch, "web", two));
    let peer = Scope::peer("default", "beta");
    assert_eq!(instances(&store, Scope::default(), "web"), [("web-1".into(), "passing".into())]);
    assert_eq!(instances(&store, peer.clone(), "web").len(), 2);

    let same =
        vec![instance("n1", "web", "web-1", "critical"), instance("n2", "web", "web-2", "passing")];
    assert_eq!(apply(&mut store, import("id-1", epoch, "web", same)).touched, []);

    let one = vec![instance("n1", "web", "web-1", "passing")];
    apply(&mut store, import("id-1", epoch, "web", one));
    assert_eq!(instances(&store, peer.clone(), "web"), [("web-1".into(), "passing".into())]);
    let nodes = store.query(&query::NodeList { scope: peer.clone() });
    assert_eq!(nodes.len(), 1, "the node that became empty is gone");

    let retain = Command::RetainImported { id: "id-1".into(), epoch, services: Vec::new() };
    apply(&mut store, retain);
    assert_eq!(instances(&store, peer, "web"), []);
    assert_eq!(instances(&store, Scope::default(), "web").len(), 1);
}

/// Older Consul releases send a node's checks with each instance instead of merging them into a
/// single check.
#[test]
fn removes_imported_node_check_no_longer_sent() {
    let mut store = Store::default();
    let epoch = start_peering(&mut store, "beta", "id-1");
    let with_disk = |checked: bool| {
        let mut row = instance("n", "web", "web-1", "passing");
        if checked {
            let mut disk = HealthCheck::new("n".into(), "disk".into());
            disk.status = "critical".into();
            row.checks.push(disk.into());
        }
        import("id-1", epoch, "web", vec![row])
    };
    let status = |store: &Store| instances(store, Scope::peer("default", "beta"), "web");
    apply(&mut store, with_disk(true));
    assert_eq!(status(&store), [("web-1".into(), "critical".into())]);
    apply(&mut store, with_disk(false));
    assert_eq!(status(&store), [("web-1".into(), "passing".into())]);
}

#[test]
fn partial_import_replaces_only_its_range() {
    let mut store = Store::default();
    let epoch = start_peering(&mut store, "beta", "id-1");
    let rows = |ids: &[&str]| ids.iter().map(|id| instance("n", "web", id, "passing")).collect();
    apply(&mut store, import("id-1", epoch, "web", rows(&["a", "b", "c", "d"])));
    let middle = Some(("n".into(), "c".into()));
    let part = |from, until, ids: &[&str]| Command::ReplaceImported {
        id: "id-1".into(),
        epoch,
        services: vec![ImportedService {
            namespace: "default".into(),
            name: "web".into(),
            instances: rows(ids),
            from,
            until,
        }],
    };
    let ids = |store: &Store| -> Vec<String> {
        let rows = instances(store, Scope::peer("default", "beta"), "web");
        rows.into_iter().map(|(id, _)| id).collect()
    };
    apply(&mut store, part(None, middle.clone(), &["b"]));
    assert_eq!(ids(&store), ["b", "c", "d"]);
    apply(&mut store, part(middle, None, &["d", "e"]));
    assert_eq!(ids(&store), ["b", "d", "e"]);
}

#[test]
fn rejects_check_for_another_node() {
    let mut store = Store::default();
    let Command::Register(mut registration) = register("n1", "web", "web-1", "passing") else {
        panic!("not a registration")
    };
    registration.checks[0].node = "n2".into();
    let applied = apply(&mut store, Command::Register(registration));
    assert!(matches!(applied.reply, Reply::Rejected(ApplyError::Registration(_))), "{applied:?}");
}

#[test]
fn rejects_stream_to_previous_peer_cluster() {
    let mut store = Store::default();
    let row = |peer_id: &str| {
        let mut row = peering("beta", "id-2");
        row.peering.peer_server_addresses = vec!["127.0.0.1:8503".into()];
        row.peering.peer_id = peer_id.into();
        Command::PeeringEstablish { peering: row, active: secret("s"), group: None }
    };
    let begin =
        |peer_id: &str| Command::ImportBegin { id: "id-2".into(), peer_id: Some(peer_id.into()) };
    apply(&mut store, row("one"));
    let Reply::Index(epoch) = apply(&mut store, begin("one")).reply else { panic!("no epoch") };
    apply(&mut store, row("two"));
    let stale = Reply::Rejected(ApplyError::StaleEpoch);
    assert_eq!(apply(&mut store, begin("one")).reply, stale);
    assert_eq!(apply(&mut store, import("id-2", epoch, "web", Vec::new())).reply, stale);
    // A termination from the first cluster must not end the peering with the second.
    let late = Command::PeeringTerminate { id: "id-2".into(), epoch: Some(epoch) };
    assert_eq!(apply(&mut store, late).reply, Reply::Bool(false));
    assert!(matches!(apply(&mut store, begin("two")).reply, Reply::Index(_)));
}

#[test]
fn rejects_stale_epoch_and_deletes_imports_with_peering() {
    let mut store = Store::default();
    let old = start_peering(&mut store, "beta", "id-1");
    let epoch = start_peering(&mut store, "beta", "id-1");
    let stale = Reply::Rejected(ApplyError::StaleEpoch);
    let rows = || vec![instance("n1", "web", "web-1", "passing")];
    assert_eq!(apply(&mut store, import("id-1", old, "web", rows())).reply, stale);
    apply(&mut store, import("id-1", epoch, "web", rows()));
    let bundle = TrustBundle { root_pems: vec!["PEM".into()], ..TrustBundle::default() };
    apply(&mut store, Command::TrustBundlePut { id: "id-1".into(), epoch, bundle });
    assert_eq!(store.peering_by_id("id-1").unwrap().peering.peer_ca_pems, ["PEM\n"]);

    let delete = Command::PeeringDelete { partition: "default".into(), name: "BETA".into() };
    assert_eq!(apply(&mut store, delete).reply, Reply::Bool(true));
    let row = store.peering_by_id("id-1").unwrap();
    assert_eq!(row.peering.state, PeeringState::Deleting);
    assert!(row.peering.deleted_at.is_some() && store.peering_secrets("id-1").is_none());
    assert_eq!(apply(&mut store, import("id-1", epoch, "web", rows())).reply, stale);
    assert_eq!(
        generate_token(&mut store, "beta", "id-9", "t"),
        Reply::Rejected(ApplyError::MarkedForDeletion)
    );

    let cleanup = Command::PeeringCleanup { id: "id-1".into() };
    assert_eq!(apply(&mut store, cleanup).reply, Reply::Bool(false));
    assert!(store.peering_by_id("id-1").is_none());
    assert_eq!(instances(&store, Scope::peer("default", "beta"), "web"), []);
    assert_eq!(
        generate_token(&mut store, "beta", "id-9", "t"),
        Reply::Done,
        "the name is free again"
    );
}

/// Peering names are lowercase, so a consumer with uppercase letters matches no peer
/// (peering/T-21 in `tests/inventory/peering.md`).
#[test]
fn export_consumer_match_is_case_sensitive() {
    let mut store = Store::default();
    start_peering(&mut store, "beta", "id-1");
    apply(&mut store, register("n1", "web", "web-1", "passing"));
    for (consumer, exported) in [("Beta", 0), ("beta", 1)] {
        let json = json!({"Kind": "exported-services", "Services": [
            {"Name": "web", "Consumers": [{"Peer": consumer}]},
        ]});
        let mut entry = ConfigEntry::decode(&json).unwrap();
        entry.normalize().unwrap();
        let tenancy = Tenancy::default();
        apply(&mut store, Command::ConfigPut { tenancy, entry, cas: None });
        let names = crate::Reader::new(&store).exports("default").to_peer("beta");
        assert_eq!(names.len(), exported, "{consumer}");
    }
}

#[test]
fn enforces_per_peer_import_budget() {
    let mut store = Store::default();
    let epoch = start_peering(&mut store, "beta", "id-1");
    let large_import = |name: &str, bytes: usize| {
        let mut row = instance("n", name, name, "passing");
        let mut service = NodeService::clone(&row.service);
        service.tags = ["x".repeat(bytes).into()].into();
        row.service = Arc::new(service);
        import("id-1", epoch, name, vec![row])
    };
    // Each of these imports counts as about 40 MiB against the per-peer size limit.
    let bytes = 20 * 1024 * 1024;
    let rejected =
        |reply: &Reply| matches!(reply, Reply::Rejected(ApplyError::PeerTooLarge { .. }));
    let mut names = (0..100).map(|number| format!("s{number}"));
    let accepted: Vec<String> = names
        .by_ref()
        .take_while(|name| !rejected(&apply(&mut store, large_import(name, bytes)).reply))
        .collect();
    assert!((5..20).contains(&accepted.len()), "{}", accepted.len());
    let count =
        |store: &Store| instances(store, Scope::peer("default", "beta"), &accepted[0]).len();
    assert_eq!(count(&store), 1);
    // Importing a service again does not add to the peer's total size, and removing a service
    // reduces the total.
    assert!(!rejected(&apply(&mut store, large_import(&accepted[0], bytes)).reply));
    let services =
        accepted[1..].iter().map(|name| model::QualifiedName::in_default_namespace(name)).collect();
    apply(&mut store, Command::RetainImported { id: "id-1".into(), epoch, services });
    assert_eq!(count(&store), 0);
    assert!(!rejected(&apply(&mut store, large_import("late", bytes)).reply));
    // Data imported by an earlier stream still counts against the size limit of a new stream.
    let epoch = match apply(&mut store, Command::ImportBegin { id: "id-1".into(), peer_id: None }) {
        Applied { reply: Reply::Index(epoch), .. } => epoch,
        other => panic!("{other:?}"),
    };
    let Command::ReplaceImported { services, .. } = large_import("more", bytes) else { panic!() };
    let again = Command::ReplaceImported { id: "id-1".into(), epoch, services };
    assert!(rejected(&apply(&mut store, again).reply));
}

/// Cleanup of a terminated peering is incremental, and the dialer may reconnect before the last
/// step.
#[test]
fn interrupted_cleanup_releases_import_budget() {
    let mut store = Store::default();
    let establish = |store: &mut Store| {
        let mut row = peering("beta", "id-1");
        row.peering.peer_server_addresses = vec!["127.0.0.1:8503".into()];
        apply(store, Command::PeeringEstablish { peering: row, active: secret("s"), group: None });
        match apply(store, Command::ImportBegin { id: "id-1".into(), peer_id: None }).reply {
            Reply::Index(epoch) => epoch,
            other => panic!("{other:?}"),
        }
    };
    let epoch = establish(&mut store);
    for number in 100..300 {
        let node = format!("n{number}");
        let service = format!("s{number}");
        let rows = vec![instance(&node, &service, "id", "passing")];
        apply(&mut store, import("id-1", epoch, &service, rows));
    }
    apply(&mut store, Command::PeeringTerminate { id: "id-1".into(), epoch: None });
    let needs_cleanup =
        |store: &Store| peering::needs_cleanup(store, &store.peering_by_id("id-1").unwrap());
    let cleanup = || Command::PeeringCleanup { id: "id-1".into() };
    assert!(needs_cleanup(&store));
    assert_eq!(apply(&mut store, cleanup()).reply, Reply::Bool(true), "there is more to do");

    let epoch = establish(&mut store);
    let retain_none = Command::RetainImported { id: "id-1".into(), epoch, services: Vec::new() };
    assert_eq!(apply(&mut store, retain_none).reply, Reply::Done);
    assert_eq!(store.nodes.rows.len(), 0);
    assert_eq!(store.import_bytes.rows.len(), 0);

    // After a second termination, the re-established peering is cleaned up as well.
    apply(&mut store, import("id-1", epoch, "web", vec![instance("n", "web", "id", "passing")]));
    assert!(!needs_cleanup(&store));
    apply(&mut store, Command::PeeringTerminate { id: "id-1".into(), epoch: None });
    assert!(needs_cleanup(&store));
    assert_eq!(apply(&mut store, cleanup()).reply, Reply::Bool(false));
    assert!(!needs_cleanup(&store));
}

#[test]
fn ca_replace_is_check_and_set() {
    let mut store = Store::default();
    let id = "5090d317-eb97-c17c-debe-b4d8243f97f6";
    let ca = |leaf_ttl: &str| CaState {
        cluster_id: id.to_owned(),
        roots: Vec::new(),
        private_key: secret("k"),
        config: [("LeafCertTTL".into(), leaf_ttl.into())].into(),
        retired: Default::default(),
        vault: None,
        written: Default::default(),
        create_index: 0,
    };
    let replace = |ca, index| Command::CaReplace { ca, index };
    assert_eq!(apply(&mut store, replace(ca("1h"), 0)).reply, Reply::Bool(false));
    apply(&mut store, Command::CaInitialise(ca("2h")));
    let first = store.ca_index();
    assert_eq!(apply(&mut store, replace(ca("3h"), first)).reply, Reply::Bool(true));
    assert_eq!(apply(&mut store, replace(ca("4h"), first)).reply, Reply::Bool(false));
    let stored = store.ca_state().unwrap();
    assert_eq!((&stored.config["LeafCertTTL"], stored.create_index), (&"3h".into(), first));
}
