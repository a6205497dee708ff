//! Tests of the dispatcher against a real replica. Nothing dispatches in the background.

use futures_util::FutureExt;
use model::{ConfigEntry, Scope, Tenancy};
use peering::LinkStatus;
use serde_json::{Value, json};
use state::Command;

use super::*;
use crate::test_cluster::TestCluster;

struct Hub {
    cluster: TestCluster,
    dispatcher: Arc<Dispatcher>,
}

impl Hub {
    async fn start() -> Self {
        let cluster = TestCluster::start(1).await;
        // The clock is paused, so this returns once the leader's first writes are done.
        raft::rt::sleep(std::time::Duration::from_secs(30)).await;
        let replica = cluster.replica(0);
        Self { cluster, dispatcher: Arc::new(Dispatcher::new(replica, Arc::default())) }
    }

    fn inbox(&self, peer: &str) -> Inbox {
        self.dispatcher.subscribe(&peer.into(), &DEFAULT.into(), &peer.into())
    }

    async fn commit(&self, command: Command) {
        self.dispatcher.replica.command(command).await.unwrap();
    }

    async fn configure(&self, entry: Value) {
        let tenancy = Tenancy::default();
        let mut entry = ConfigEntry::decode(&entry).unwrap();
        entry.set_tenancy(&tenancy);
        entry.normalize().unwrap();
        self.commit(Command::ConfigPut { tenancy, entry, cas: None }).await;
    }

    async fn export(&self, exports: &[(&str, &str)]) {
        let export =
            |(name, peer): &(&str, &str)| json!({"Name": name, "Consumers": [{"Peer": peer}]});
        let services: Vec<Value> = exports.iter().map(export).collect();
        self.configure(
            json!({"Kind": "exported-services", "Name": "default", "Services": services}),
        )
        .await;
    }

    async fn register(&self, service: &str, port: u16) {
        let command = json!({"Register": {
            "scope": Scope::default(),
            "node": {"Node": service, "Address": "10.0.0.1"},
            "service": {"ID": service, "Service": service, "Port": port},
        }});
        self.commit(serde_json::from_value(command).unwrap()).await;
    }
}

/// Returns the changed services if the stream was woken.
fn woken(inbox: &Inbox) -> Option<String> {
    let (_, change) = inbox.take();
    inbox.changed().now_or_never().map(|()| Vec::from_iter(change.names).join(" "))
}

#[tokio::test(start_paused = true)]
async fn wakes_only_the_consumers_of_a_service() {
    let hub = Hub::start().await;
    hub.export(&[("Web", "a"), ("*", "b")]).await;
    let inboxes = ["a", "b", "c"].map(|peer| hub.inbox(peer));
    let assert_woken = |expected: [Option<&str>; 3]| {
        assert_eq!(inboxes.each_ref().map(woken), expected.map(|names| names.map(String::from)));
    };
    hub.register("web", 1).await;
    assert_woken([Some("web"), Some("web"), None]);
    hub.register("db", 1).await;
    assert_woken([None, Some("db"), None]);
    hub.export(&[("*", "b"), ("db", "c")]).await;
    assert_woken([Some(""), None, Some("db")]);
    hub.register("web", 2).await;
    assert_woken([None, Some("web"), None]);
    hub.configure(json!({"Kind": "mesh"})).await;
    assert_woken([Some(""); 3]);
    drop(inboxes);
    assert!(!hub.dispatcher.catch_up());
    hub.cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn reports_a_change_between_revocation_and_export() {
    let hub = Hub::start().await;
    for (pattern, port) in [("web", 1), ("*", 2)] {
        hub.export(&[(pattern, "a")]).await;
        let inbox = hub.inbox("a");
        hub.export(&[]).await;
        hub.register("web", port).await;
        hub.export(&[(pattern, "a")]).await;
        let (_, change) = inbox.take();
        assert!(change.list && change.names.contains("web"), "{change:?}");
    }
    hub.cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_sleeping_stream_is_current_until_a_commit_affects_it() {
    let hub = Hub::start().await;
    hub.export(&[("web", "a")]).await;
    let inbox = hub.inbox("a");
    let Dispatcher { streams, replica, .. } = &*hub.dispatcher;
    let _control = streams.begin(&"a".into(), 1);
    let handle_changes = || {
        let status = LinkStatus { notified_index: inbox.take().1.index, ..LinkStatus::default() };
        streams.update(&"a".into(), 1, &status);
    };
    let is_current = || {
        hub.dispatcher.catch_up();
        streams.record("a").unwrap().link.unwrap().notified_index >= replica.store().index()
    };
    handle_changes();
    let mirrored = streams.changes_since(0).version;
    hub.register("db", 1).await;
    assert!(is_current() && streams.changes_since(mirrored).streams.is_empty());
    assert_eq!(inbox.take().1.index, replica.store().index());
    hub.register("web", 1).await;
    assert!(!is_current() && streams.changes_since(mirrored).streams.len() == 1);
    handle_changes();
    assert!(is_current());
    hub.cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn joining_or_leaving_a_group_wakes_no_other_member() {
    let hub = Hub::start().await;
    hub.export(&[("web", "group:all")]).await;
    // Membership ignores case, so the group's exports reach the stream of `B` too.
    let inboxes = ["a", "B"].map(|peer| hub.inbox(peer));
    let assert_woken = |expected: [Option<&str>; 2]| {
        assert_eq!(inboxes.each_ref().map(woken), expected.map(|names| names.map(String::from)));
    };
    for (name, expected) in [("a", [Some("web"), None]), ("b", [None, Some("web")])] {
        let row = json!({"ID": name, "Name": name, "Partition": DEFAULT, "State": "PENDING"});
        let fields = json!({"peering": {"peering": row}, "establishment": "none", "group": "all"});
        hub.commit(serde_json::from_value(json!({"PeeringGenerate": fields})).unwrap()).await;
        assert_woken(expected);
    }
    hub.register("web", 1).await;
    assert_woken([Some("web"); 2]);
    let terms = json!({"Partition": DEFAULT, "Name": "group:all", "MaxRate": 1});
    hub.commit(serde_json::from_value(json!({"PeeringTermsPut": {"terms": terms}})).unwrap()).await;
    assert_woken([Some("web"); 2]);
    let leave = Command::PeerGroupPut { partition: DEFAULT.into(), name: "a".into(), group: None };
    hub.commit(leave).await;
    assert_woken([Some(""), None]);
    hub.register("web", 2).await;
    assert_woken([None, Some("web")]);
    hub.export(&[]).await;
    assert_woken([None, Some("")]);
    hub.export(&[("web", "group:all")]).await;
    assert_woken([None, Some("web")]);
    hub.cluster.shutdown().await;
}
