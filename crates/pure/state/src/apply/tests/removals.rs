//! Tests of host IDs, and of the records of removed hosts and former peers.

mod unverified;

use model::{
    Timestamp,
    acl::NodeIdentity,
    agent_ca::{AgentCa, AgentCaChange},
    catalog::Deregistration,
    join::{
        Denial, HostId, HostToken, MAX_REMOVALS, Removal, RemovalChange, RemovalKind, RemovalOrder,
        TokenPurpose, Workloads,
    },
};

use super::*;
use crate::{
    Reader,
    apply::{hosts, removals, reserved_names::MAX_RESERVED_NAMES, restore::replace_store},
    keys::removal_key,
    query::shared_ca::SharedCa,
};

const HOUR: u64 = 3_600_000;

pub(super) fn ca(leaf_ttl: &str, root: &str) -> CaState {
    let root = json!({
        "ID": root, "Name": "", "SerialNumber": 1, "SigningKeyID": "", "ExternalTrustDomain": "",
        "NotBefore": "2020-01-01T00:00:00Z", "NotAfter": "2040-01-01T00:00:00Z", "RootCert": root,
        "Active": true, "PrivateKeyType": "ec", "PrivateKeyBits": 256,
    });
    let config = json!({"LeafCertTTL": leaf_ttl});
    let ca = json!({"cluster_id": "home", "roots": [root], "private_key": "k", "config": config});
    serde_json::from_value(ca).unwrap()
}

pub(super) fn set_ca(store: &mut Store, ca: CaState) {
    let index = store.ca_index();
    assert_eq!(apply(store, Command::CaReplace { ca, index }).reply, Reply::Bool(true));
}

pub(super) fn cluster(version: u32) -> Store {
    let mut store = Store::default();
    apply(&mut store, Command::RaiseApplyVersion { version });
    apply(&mut store, Command::CaInitialise(ca("72h", "first")));
    store
}

pub(super) fn set_agent_ca(store: &mut Store, generation: u64) {
    let previous = (generation > 1).then(String::new);
    let ca = Box::new(AgentCa { generation, previous, ..AgentCa::default() });
    assert_eq!(apply(store, Command::AgentCa(AgentCaChange::Replace(ca))).reply, Reply::Bool(true));
}

fn node_id(number: usize) -> String {
    format!("00000000-0000-0000-0000-{number:012}")
}

fn register_agent(store: &mut Store, name: &str, number: usize) -> Reply {
    let Command::Register(mut rows) = register(name, "web", "web", "passing") else { panic!() };
    rows.node.id = node_id(number).into();
    apply(store, Command::Register(rows)).reply
}

fn deregister(store: &mut Store, name: &str) {
    let deregistration = Deregistration {
        scope: Scope::default(),
        node: name.into(),
        namespace: "default".into(),
        service_id: "".into(),
        check_id: "".into(),
    };
    apply(store, Command::Deregister(deregistration));
}

/// Joins a host that runs `web`. Its tokens have the secrets `NUMBER-0` to `NUMBER-2`.
pub(super) fn join_host(store: &mut Store, name: &str, number: usize) {
    let identity = NodeIdentity { node_name: name.into(), datacenter: "dc1".into() };
    let purposes = TokenPurpose::all(&Workloads { services: vec!["web".into()], gateway: false });
    let tokens = purposes.into_iter().enumerate().map(|(index, purpose)| {
        let accessor_id = format!("accessor-{number}-{index}").into();
        let token =
            HostToken { purpose, accessor_id, secret_id: secret(&format!("{number}-{index}")) };
        token.propose(&identity, &"default".into(), Timestamp(0))
    });
    let tokens = tokens.collect();
    let join =
        Command::HostJoin { partition: "default".into(), node: name.into(), claim: None, tokens };
    assert_eq!(apply(store, join).reply, Reply::Done);
    assert_eq!(register_agent(store, name, number), Reply::Bool(true));
}

/// Returns the host ID in each valid token of the host `number`.
fn marks(store: &Store, number: usize) -> Vec<Option<HostId>> {
    let token = |index| store.acl_token(&format!("{number}-{index}"), Timestamp(0));
    (0..3).filter_map(token).map(|token| token.host).collect()
}

pub(super) fn remove(store: &mut Store, name: &str, kind: RemovalKind) -> Reply {
    let order = RemovalOrder {
        partition: "default".into(),
        node: name.into(),
        kind,
        node_id: "".into(),
        raft_ids: Default::default(),
        is_confined: false,
    };
    apply(store, Command::Removal(RemovalChange::Remove(order))).reply
}

fn denials(store: &Store) -> Vec<Denial> {
    query::live_denials(&Reader::new(store))
}

fn expire_at(store: &mut Store, now: u64) {
    expire_by_clock(store, now, now);
}

fn expire_by_clock(store: &mut Store, wall_clock: u64, log_time: u64) {
    store.now = log_time;
    let was_due = removals::has_expired(store, Timestamp::from_millis(wall_clock), log_time);
    let index = next_index(store);
    let envelope = envelope(index, Command::Removal(RemovalChange::Expire));
    let annotations = Annotations { wall_clock: Some(wall_clock), ..Annotations::default() };
    let applied = store.apply_annotated(index, &envelope, &annotations);
    assert_eq!(was_due, !applied.touched.is_empty());
}

fn restore(store: &mut Store, snapshot: &Store) {
    replace_store(&mut Transaction::new(store), snapshot.clone()).unwrap();
}

#[test]
fn upgrade_gives_existing_hosts_and_their_tokens_an_id() {
    let mut store = cluster(8);
    join_host(&mut store, "a", 1);
    assert_eq!(marks(&store, 1), [None; 3]);
    let old = store.clone();
    apply(&mut store, Command::RaiseApplyVersion { version: 9 });
    let id = join::host(&store, "default", "a").unwrap().id;
    assert!(id.is_some());
    assert_eq!(marks(&store, 1), [id; 3]);
    restore(&mut store, &old);
    assert_eq!(marks(&store, 1), [id; 3], "certificates issued meanwhile keep their meaning");

    join_host(&mut store, "b", 2);
    for (name, has_unmarked) in [("a", true), ("b", false)] {
        remove(&mut store, name, RemovalKind::Removed);
        let record = removals::latest(&store, "default", name).unwrap();
        assert_eq!(record.unmarked_until.is_some(), has_unmarked, "{name}");
    }
}

#[test]
fn removal_ends_tokens_and_instances_and_frees_the_name() {
    let mut store = cluster(9);
    join_host(&mut store, "a", 1);
    join_host(&mut store, "b", 2);
    let id = marks(&store, 1)[0].unwrap();
    assert_eq!(remove(&mut store, "unknown", RemovalKind::Removed), Reply::Bool(false));
    assert_eq!(remove(&mut store, "A", RemovalKind::Left), Reply::Bool(true));
    assert_eq!((marks(&store, 1).len(), marks(&store, 2).len()), (0, 3));
    assert_eq!(instances(&store, Scope::default(), "web").len(), 1);
    let [denial] = &denials(&store)[..] else { panic!("expected one denial") };
    assert_eq!((denial.host, denial.drains), (id, false));
    assert!(denial.services.covers("default", "web") && !denial.services.covers("default", "db"));
    let late = register_agent(&mut store, "a", 1);
    assert!(matches!(late, Reply::Rejected(_)), "a write from before the removal: {late:?}");

    for kind in [RemovalKind::Removed, RemovalKind::KeepConnections] {
        assert_eq!(remove(&mut store, "a", kind), Reply::Bool(true));
        assert!(denials(&store)[0].drains && denials(&store)[0].index > denial.index);
    }
    join_host(&mut store, "a", 3);
    assert_ne!(marks(&store, 3)[0], Some(id));
    assert!(removals::of_member(&store, "a", &node_id(1)).is_some());
    assert!(removals::of_member(&store, "a", &node_id(3)).is_none());
}

#[test]
fn host_that_left_the_catalog_is_recognized_until_it_joins_again() {
    let mut store = cluster(9);
    join_host(&mut store, "a", 1);
    deregister(&mut store, "a");
    remove(&mut store, "a", RemovalKind::Removed);
    let record = removals::of_member(&store, "A", &node_id(1)).unwrap();
    assert_eq!(&*record.address, "10.0.0.1");
    assert_eq!(store.query(&query::ExcludedHosts).len(), 1);
    join_host(&mut store, "a", 1);
    assert!(removals::of_member(&store, "a", &node_id(1)).is_none());
    assert_eq!(store.query(&query::ExcludedHosts).len(), 0);
}

#[test]
fn removal_spares_the_agent_whose_node_id_the_host_took() {
    let mut store = cluster(9);
    register_agent(&mut store, "manual", 1);
    deregister(&mut store, "manual");
    join_host(&mut store, "hostile", 1);
    remove(&mut store, "hostile", RemovalKind::Removed);
    assert!(removals::of_member(&store, "manual", &node_id(1)).is_none());
    assert_eq!(register_agent(&mut store, "manual", 1), Reply::Bool(true));
    assert!(removals::of_member(&store, "hostile", &node_id(1)).is_some());
}

#[test]
fn removal_omits_a_node_id_that_may_belong_to_a_namesake_in_another_partition() {
    let mut store = cluster(9);
    let partition = json!({"PartitionPut": {"partition": {"Name": "team"}}});
    apply(&mut store, serde_json::from_value(partition).unwrap()).reply.into_result().unwrap();
    store.reserved_names.put(1, crate::keys::node_key(&Scope::local("team"), "a"), ());
    for (name, number, expected) in [("a", 1, String::new()), ("b", 2, node_id(2))] {
        join_host(&mut store, name, number);
        remove(&mut store, name, RemovalKind::Removed);
        let record = removals::latest(&store, "default", name).unwrap();
        assert_eq!((&*record.node_id, record.is_denied), (expected.as_str(), true));
    }
}

#[test]
fn removal_in_one_partition_excludes_no_agent_of_another() {
    for id in [node_id(1), String::new()] {
        let mut store = cluster(9);
        join_host(&mut store, "a", 1);
        let partition = json!({"PartitionPut": {"partition": {"Name": "team"}}});
        let twin = json!({"Register": {
            "scope": {"partition": "team", "peer": ""}, "skip_node_update": false, "checks": [],
            "node": {"Node": "a", "ID": id, "Address": "10.0.0.9"}, "service": null,
        }});
        let removal = json!({"Removal": {"Remove": {
            "partition": "team", "node": "a", "kind": "removed", "node_id": id, "raft_ids": [],
        }}});
        for command in [partition, twin, removal] {
            apply(&mut store, serde_json::from_value(command).unwrap())
                .reply
                .into_result()
                .unwrap();
        }
        assert_eq!(&*removals::latest(&store, "team", "a").unwrap().node_id, "");
        assert!(removals::of_member(&store, "a", &node_id(1)).is_none());
    }
}

#[test]
fn record_names_the_proxies_whose_tokens_were_made_by_hand() {
    let mut store = cluster(9);
    join_host(&mut store, "a", 1);
    for name in ["web", "db"] {
        let service = json!({
            "Kind": "connect-proxy", "ID": format!("{name}-proxy"), "Service": format!("{name}-proxy"),
            "Port": 1, "Proxy": {"DestinationServiceName": name},
        });
        let Command::Register(mut rows) = register("a", "x", "x", "passing") else { panic!() };
        (rows.service, rows.checks) = (serde_json::from_value(service).unwrap(), Vec::new());
        assert_eq!(apply(&mut store, Command::Register(rows)).reply, Reply::Bool(true));
    }
    remove(&mut store, "a", RemovalKind::Removed);
    let record = removals::latest(&store, "default", "a").unwrap();
    assert_eq!(record.other_services, ["db".into()].into());
}

#[test]
fn denial_covers_a_certificate_for_another_service() {
    let mut store = cluster(9);
    join_host(&mut store, "a", 1);
    let id = marks(&store, 1)[0].unwrap();
    let certify =
        |store: &Store, name| hosts::certify(store, id, Some((&Tenancy::default(), name)));
    assert_eq!(certify(&store, "web"), None);
    let widen = certify(&store, "db").unwrap();
    assert_eq!(apply(&mut store, widen).reply, Reply::Bool(true));
    assert_eq!(certify(&store, "db"), None);
    remove(&mut store, "a", RemovalKind::Removed);
    assert!(denials(&store)[0].services.covers("default", "db"));
    let late = certify(&store, "web").unwrap();
    assert_eq!(apply(&mut store, late).reply, Reply::Bool(false));
}

#[test]
fn denial_outlasts_the_longest_leaf_lifetime_and_its_record_thirty_days_more() {
    for is_restored in [false, true] {
        let mut store = cluster(9);
        join_host(&mut store, "a", 1);
        set_ca(&mut store, ca("1h", "first"));
        let snapshot = store.clone();
        set_ca(&mut store, ca("500h", "first"));
        if is_restored {
            restore(&mut store, &snapshot);
        } else {
            set_ca(&mut store, ca("1h", "first"));
        }
        remove(&mut store, "a", RemovalKind::Removed);
        for (hours, denied, records) in [(500, 1, 1), (502, 0, 1), (1_220, 0, 1), (1_222, 0, 0)] {
            expire_at(&mut store, hours * HOUR);
            let found = (denials(&store).len(), removals::all(&store).count());
            assert_eq!(found, (denied, records), "after {hours} hours");
        }
    }
}

#[test]
fn removal_ends_only_once_both_the_clock_and_the_running_time_have_passed() {
    for (version, clock, running, expected) in [
        (9, 9_000, 1, (0, 0)),
        (10, 9_000, 72, (1, 1)),
        (10, 72, 9_000, (1, 1)),
        (10, 9_000, 74, (0, 1)),
        (10, 9_000, 794, (0, 0)),
    ] {
        let mut store = cluster(version);
        join_host(&mut store, "a", 1);
        remove(&mut store, "a", RemovalKind::Removed);
        expire_by_clock(&mut store, clock * HOUR, running * HOUR);
        let found = (denials(&store).len(), removals::all(&store).count());
        assert_eq!(found, expected, "version {version} at hour {clock}, after {running} hours");
    }
}

#[test]
fn running_time_of_another_clusters_removal_counts_from_the_restore() {
    let mut lost = cluster(10);
    join_host(&mut lost, "a", 1);
    remove(&mut lost, "a", RemovalKind::Removed);
    let mut store = cluster(10);
    store.now = 9_000 * HOUR;
    restore(&mut store, &lost);
    for (hours, denied) in [(9_072, 1), (9_074, 0)] {
        expire_at(&mut store, hours * HOUR);
        assert_eq!(denials(&store).len(), denied, "at hour {hours}");
    }
}

#[test]
fn removal_ends_the_connections_of_a_host_whose_certificates_have_expired_since_it_left() {
    let mut store = cluster(9);
    join_host(&mut store, "a", 1);
    remove(&mut store, "a", RemovalKind::Left);
    expire_at(&mut store, 100 * HOUR);
    remove(&mut store, "a", RemovalKind::KeepConnections);
    assert!(denials(&store).is_empty());
    remove(&mut store, "a", RemovalKind::Removed);
    expire_at(&mut store, 100 * HOUR + HOUR / 2);
    assert!(denials(&store).first().is_some_and(|denial| denial.drains));
    expire_at(&mut store, 102 * HOUR);
    remove(&mut store, "a", RemovalKind::Removed);
    assert!(denials(&store).is_empty());
}

#[test]
fn record_of_a_server_lasts_until_its_agent_ca_is_no_longer_trusted() {
    let mut store = cluster(9);
    set_agent_ca(&mut store, 1);
    apply(&mut store, Command::AgentCa(AgentCaChange::AddServer("s".into())));
    remove(&mut store, "s", RemovalKind::Removed);
    set_agent_ca(&mut store, 2);
    expire_at(&mut store, 9_000 * HOUR);
    assert_eq!(removals::all(&store).count(), 1);
    let finish = AgentCaChange::Finish { generation: 2, ready: Default::default() };
    apply(&mut store, Command::AgentCa(finish));
    expire_at(&mut store, 9_001 * HOUR);
    assert_eq!(removals::all(&store).count(), 0);
}

#[test]
fn full_table_evicts_ended_denials_and_then_leaves_but_no_forced_removal() {
    let mut store = cluster(9);
    join_host(&mut store, "model", 0);
    remove(&mut store, "model", RemovalKind::Removed);
    let model = removals::all(&store).next().unwrap().clone();
    for number in 1..MAX_REMOVALS {
        let kind = if number == 1 { RemovalKind::Left } else { RemovalKind::Removed };
        let host = HostId(number as u64);
        let record = Removal { host, kind, is_denied: number != 2, ..model.clone() };
        store.removals.put(1, removal_key(&record), record);
    }
    let has = |store: &Store, id| removals::all(store).any(|it| it.host == HostId(id));
    for (number, expected) in
        [(1, (true, false, true)), (2, (false, false, true)), (3, (false, false, false))]
    {
        let name = format!("h{number}");
        join_host(&mut store, &name, number);
        remove(&mut store, &name, RemovalKind::Removed);
        let is_recorded = removals::latest(&store, "default", &name).is_some();
        assert_eq!((has(&store, 1), has(&store, 2), is_recorded), expected, "{name}");
        assert_eq!((removals::all(&store).count(), marks(&store, number).len()), (MAX_REMOVALS, 0));
    }
}

#[test]
fn operator_ends_the_connections_that_outlast_a_confined_denial() {
    let mut store = cluster(10);
    join_host(&mut store, "a", 1);
    remove(&mut store, "a", RemovalKind::Removed);
    let record = removals::all(&store).next().unwrap().clone();
    let ended = Removal { is_confined: true, is_denied: false, ..record };
    store.removals.put(1, removal_key(&ended), ended);
    remove(&mut store, "a", RemovalKind::Removed);
    assert!(denials(&store).iter().any(|it| it.drains));
}

#[test]
fn confined_removal_displaces_only_records_of_its_partition() {
    let share = removals::MAX_CONFINED_RECORDS;
    for (owner, count, is_denied, is_recorded) in [
        ("other", MAX_REMOVALS, false, false),
        ("default", share, true, false),
        ("default", share, false, true),
    ] {
        let mut store = cluster(10);
        join_host(&mut store, "model", 0);
        remove(&mut store, "model", RemovalKind::Removed);
        let model = removals::all(&store).next().unwrap().clone();
        for number in 1..count {
            let host = HostId(number as u64);
            let record = Removal { host, partition: owner.into(), is_denied, ..model.clone() };
            store.removals.put(1, removal_key(&record), record);
        }
        assert_eq!(removals::has_confined_capacity(&store, "default"), is_recorded);
        join_host(&mut store, "a", 1);
        let leave = json!({"Removal": {"Remove": {
            "partition": "default", "node": "a", "kind": "left", "node_id": "", "raft_ids": [],
            "is_confined": true,
        }}});
        apply(&mut store, serde_json::from_value(leave).unwrap());
        assert_eq!(removals::latest(&store, "default", "a").is_some(), is_recorded, "{owner}");
        assert_eq!((removals::all(&store).count(), marks(&store, 1).len()), (count, 0));
    }
}

#[test]
fn restore_of_an_older_snapshot_revives_no_removed_host() {
    for version in [8, 9] {
        let mut store = cluster(version);
        join_host(&mut store, "a", 1);
        join_host(&mut store, "b", 2);
        let snapshot = store.clone();
        apply(&mut store, Command::RaiseApplyVersion { version: 9 });
        remove(&mut store, "a", RemovalKind::Removed);
        join_host(&mut store, "a", 3);
        let before = denials(&store);
        let with_successor = store.clone();
        restore(&mut store, &with_successor);
        assert_eq!(
            (marks(&store, 3).len(), instances(&store, Scope::default(), "web").len()),
            (3, 2)
        );
        restore(&mut store, &snapshot);
        assert_eq!((marks(&store, 1).len(), marks(&store, 2).len()), (0, 3));
        assert_eq!(instances(&store, Scope::default(), "web").len(), 1);
        assert!(join::host(&store, "default", "a").is_none());
        assert_eq!(denials(&store), before);
    }
}

#[test]
fn hosts_of_a_lost_cluster_are_denied_only_when_they_are_removed() {
    let mut lost = cluster(9);
    join_host(&mut lost, "s", 1);
    apply(&mut lost, register("s", "consul", "consul", "passing"));
    set_agent_ca(&mut lost, 1);
    apply(&mut lost, Command::AgentCa(AgentCaChange::AddServer("s".into())));
    let id = marks(&lost, 1)[0];
    let mut store = cluster(9);
    set_agent_ca(&mut store, 1);
    let warnings = restore_access::keep(&mut lost, &store, None, Timestamp::from_millis(store.now));
    assert!(warnings.iter().any(|line| line.contains("stay valid until")), "{warnings:?}");
    restore(&mut store, &lost);
    assert_eq!((marks(&store, 1).len(), denials(&store).len()), (0, 0));
    assert!(removals::of_member(&store, "s", &node_id(1)).is_none());
    assert_eq!(remove(&mut store, "s", RemovalKind::Removed), Reply::Bool(true));
    assert_eq!(denials(&store).first().map(|denial| denial.host), id);
    let record = removals::latest(&store, "default", "s").unwrap();
    assert!(record.server.is_some() && !removals::has_trusted_key(&store, record));
}

#[test]
fn restore_of_a_newer_snapshot_denies_a_host_that_was_only_omitted() {
    let mut lost = cluster(9);
    join_host(&mut lost, "s", 1);
    apply(&mut lost, register("s", "consul", "consul", "passing"));
    set_agent_ca(&mut lost, 1);
    apply(&mut lost, Command::AgentCa(AgentCaChange::AddServer("s".into())));
    let id = marks(&lost, 1)[0].unwrap();
    let older = lost.clone();
    apply(&mut lost, Command::Removal(RemovalChange::CertifyAny(id)));
    remove(&mut lost, "s", RemovalKind::Removed);

    let mut store = cluster(9);
    set_agent_ca(&mut store, 1);
    for (mut archive, is_denied) in [(older.clone(), false), (lost, true), (older, true)] {
        restore_access::keep(&mut archive, &store, None, Timestamp::from_millis(store.now));
        restore(&mut store, &archive);
        let record = removals::latest(&store, "default", "s").unwrap();
        let kind = if is_denied { RemovalKind::Removed } else { RemovalKind::Omitted };
        assert_eq!((record.host, record.kind), (id, kind));
        assert_eq!((record.is_denied, record.services.any), (is_denied, is_denied));
    }
}

#[test]
fn strays_are_still_found_after_the_removal() {
    for (version, is_confined, expected) in [(8, true, 1), (9, false, 1), (9, true, 0)] {
        let mut store = cluster(version);
        join_host(&mut store, "a", 1);
        apply(&mut store, Command::RaiseApplyVersion { version: 9 });
        apply(&mut store, register("external", "web", "web", "passing"));
        // The certificates from before the upgrade expire, but the instance stays.
        expire_at(&mut store, 100 * HOUR);
        let strays = |store: &Store| hosts::strays(store, "default", "a", is_confined).len();
        assert_eq!(strays(&store), expected);
        remove(&mut store, "a", RemovalKind::Left);
        assert_eq!(strays(&store), expected, "version {version}");
        deregister(&mut store, "external");
        assert_eq!(strays(&store), 0);
    }
}

#[test]
fn record_has_each_join_token_of_the_host_once() {
    let mut store = cluster(9);
    for id in ["t1", "t2", "t3", "t4"] {
        let put = json!({"JoinTokenPut": {"secret_hash": "h", "info": {
            "ID": id, "Role": "client", "Partition": "default", "Description": "", "Uses": 9,
            "Services": [], "Gateway": false, "Used": 0, "Revoked": false,
            "CreateTime": "1970-01-01T00:00:00Z", "ExpirationTime": "2036-01-01T00:00:00Z",
        }}});
        assert_eq!(apply(&mut store, serde_json::from_value(put).unwrap()).reply, Reply::Done);
    }
    let identity = NodeIdentity { node_name: "a".into(), datacenter: "dc1".into() };
    for id in ["t1", "t2", "t3", "t2", "t2", "t4"] {
        let claim =
            json!({"token_id": id, "secret_hash": "h", "attempt_hash": "a", "role": "client"});
        let purpose = TokenPurpose::Agent;
        let token = HostToken { purpose, accessor_id: "agent".into(), secret_id: secret("1-0") };
        let join = Command::HostJoin {
            partition: "default".into(),
            node: "a".into(),
            claim: serde_json::from_value(claim).unwrap(),
            tokens: vec![token.propose(&identity, &"default".into(), Timestamp(0))],
        };
        assert_eq!(apply(&mut store, join).reply, Reply::Done);
    }
    remove(&mut store, "a", RemovalKind::Removed);
    let record = removals::latest(&store, "default", "a").unwrap();
    let ids: Vec<&str> = record.join_tokens().map(|id| &**id).collect();
    assert_eq!(ids, ["t1", "t4", "t3", "t2"]);
}

#[test]
fn oldest_reserved_names_are_released_at_the_limit() {
    let mut store = cluster(9);
    set_agent_ca(&mut store, 1);
    let key = |name: &str| crate::keys::node_key(&Scope::default(), name);
    for number in 0..MAX_RESERVED_NAMES {
        store.reserved_names.put(1, key(&format!("n{number}")), ());
    }
    register_agent(&mut store, "a", 1);
    deregister(&mut store, "a");
    assert!(store.reserved_names.rows.len() <= MAX_RESERVED_NAMES);
    assert!(store.reserved_names.get(&key("a")).is_some());
}

#[test]
fn peer_with_our_ca_is_recorded_until_that_root_is_dropped() {
    let former = |store: &Store| {
        let shared = SharedCa::read_all(&Reader::new(store));
        shared.iter().filter(|ca| ca.spans_clusters()).map(|ca| ca.former.len()).sum::<usize>()
    };
    for (domain, expected) in [("HOME.consul", 1), ("far.consul", 0)] {
        let mut store = cluster(9);
        let before_peering = store.clone();
        let epoch = start_peering(&mut store, "two", "id");
        let bundle = TrustBundle { trust_domain: domain.into(), ..TrustBundle::default() };
        apply(&mut store, Command::TrustBundlePut { id: "id".into(), epoch, bundle });
        assert_eq!(former(&store), 0);
        let mut restored = store.clone();
        restore(&mut restored, &before_peering);
        assert_eq!(former(&restored), expected, "a restore ends the peering");
        apply(&mut store, Command::PeeringTerminate { id: "id".into(), epoch: None });
        apply(&mut store, Command::PeeringCleanup { id: "id".into() });
        restore(&mut store, &before_peering);
        expire_at(&mut store, 9_000 * HOUR);
        assert_eq!(former(&store), expected);
        set_ca(&mut store, ca("72h", "second"));
        assert_eq!(former(&store), 0);
        expire_at(&mut store, 9_001 * HOUR);
        assert!(store.former_peers.rows.is_empty());
    }
}
