//! Tests of a leader that is new, paused, out of disk space, or given costly config entries.

use raft::{SimulatedDisk, rt};

use super::*;
use crate::{Bootstrap, CreateSession, test_cluster::wait_for};

#[tokio::test(start_paused = true)]
async fn lapse_of_the_lease_restarts_no_task_or_timer() {
    let cluster = TestCluster::start(3).await;
    let leader = cluster.leader().await;
    let replica = cluster.replica(leader);
    let session = json!({"ID": "", "Node": TestCluster::name(leader), "TTL": "10s", "LockDelay": 0, "NodeChecks": []});
    let session = CreateSession(from_json(session));
    let id = cluster.client(leader).operate(ANONYMOUS, session).await.unwrap();
    rt::sleep(15 * SECOND).await;
    let elections = cluster.gossip.events.lock().len();
    cluster.isolate(leader);
    wait_for("a lapse", || (!replica.is_leader()).then_some(())).await;
    cluster.network.heal();
    rt::sleep(7 * SECOND).await;
    assert_eq!(cluster.gossip.events.lock().len(), elections);
    assert!(replica.store().session(&Tenancy::default(), &id).is_none());
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn writes_are_held_while_a_leader_with_a_full_disk_hands_over() {
    let disks: Arc<[SimulatedDisk; 3]> = Arc::default();
    let mounted = Arc::clone(&disks);
    let cluster = TestCluster::start_with(3, move |options| {
        let number = (0..3).position(|it| TestCluster::name(it) == options.node_name).unwrap();
        mounted[number]
            .mount(options.data_dir.insert(format!("/simulated/{number}").into()).clone());
    })
    .await;
    let leader = cluster.leader().await;
    let local = cluster.client(leader);
    let follower = cluster.client(cluster.followers().await[0]);
    disks[usize::from(leader)].set_full();
    let (first, second) = tokio::join!(
        local.command(ANONYMOUS, create("a")),
        follower.command(ANONYMOUS, create("b"))
    );
    assert!(first.unwrap().is_success() && second.unwrap().is_success());
    assert_ne!(cluster.leader().await, leader);
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn leader_is_named_once_a_write_is_acknowledged() {
    let mut cluster = TestCluster::new(|options| options.bootstrap = Bootstrap::Alone);
    let disk = SimulatedDisk::default();
    disk.set_commit_delay(SECOND / 10);
    disk.mount("/simulated/first");
    cluster.add_server(0, |options| options.data_dir = Some("/simulated/first".into())).await;
    let client = cluster.client(0);
    client.command(ANONYMOUS, put("ready", 1)).await.unwrap();
    assert_eq!(client.known_status().leader, None, "the initial state is incomplete");
    assert!(client.status().await.unwrap().leader.is_some());
    assert!(cluster.server(0).store().ca_state().is_some());
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn costly_config_entries_are_checked_outside_the_log() {
    let cluster = TestCluster::start(1).await;
    let write = async |entry: Value| cluster.client(0).command(ANONYMOUS, configure(&entry)).await;
    let splitter =
        |name, splits: Value| json!({"Kind": "service-splitter", "Name": name, "Splits": splits});
    let global =
        json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}});
    write(global).await.unwrap();
    let inner = (0..10).map(|number| json!({"Weight": 10, "Service": format!("v{number}")}));
    write(splitter("shared", inner.collect())).await.unwrap();
    let headers: Value = (0..899).map(|number| format!("x-{number}")).collect();
    let names = ["a", "b", "c", "d", "e", "f", "g", "h"];
    for name in names {
        let split =
            json!({"Weight": 100, "Service": "shared", "RequestHeaders": {"Remove": headers}});
        write(splitter(name, json!([split]))).await.unwrap();
    }
    let rules = names.map(|name| json!({"Services": [{"Name": name}]}));
    write(json!({"Kind": "http-route", "Name": "large", "Rules": rules})).await.unwrap();
    rt::sleep(5 * SECOND).await;
    let store = cluster.server(0).store();
    let route = query::ConfigEntryGet {
        tenancy: Tenancy::default(),
        kind: "http-route".into(),
        name: "large".into(),
    };
    assert_eq!(&*store.query(&route).unwrap().status().unwrap().conditions[0].reason, "Accepted");

    let resolver = json!({"Kind": "service-resolver", "Name": "shared", "ConnectTimeout": "1s"});
    let error = write(resolver).await.unwrap_err();
    assert!(error.to_string().contains("too many large discovery chains"), "{error}");
    assert_eq!(cluster.server(0).store().index(), store.index());
    cluster.shutdown().await;
}
