//! State store fixture for the fuzz targets: a store loaded from a recorded snapshot with rows in
//! every table, plus some extra services.

use std::sync::LazyLock;

use model::Scope;
use serde_json::{Value, json};
use state::{
    Command, Envelope, FORMAT, Reply, RequestId, Store,
    query::{self, CatalogRows},
};

/// Snapshot written by the first release, with two peerings.
const RECORDED_SNAPSHOT: &[u8] =
    include_bytes!("../../../crates/pure/state/tests/data/release-0.1/snapshot.msgpack");

/// ID of the fixture's peering in which the local cluster is the acceptor.
pub(super) const ACCEPTOR_PEERING_ID: &str = "1b7d6ac2-94b3-4a35-9b34-2a2b2ff9f0c1";
/// Peer name of the peering identified by `ACCEPTOR_PEERING_ID`.
pub(super) const PEER_NAME: &str = "beta";

/// Applies a command at the next log index.
pub(super) fn apply(store: &mut Store, command: Command) -> Reply {
    let index = store.index() + 1;
    let request_id = RequestId(index, 1);
    let envelope = Envelope { format: FORMAT, now: 1_795_381_589_000, request_id, command };
    store.apply(index, &envelope).reply
}

fn register_command(node: &str, address: &str, service: Value) -> Value {
    json!({"Register": {
        "scope": {"partition": "default", "peer": ""},
        "node": {"Node": node, "Address": address, "Datacenter": "dc1", "Meta": {"rack": "7", "rfc1035-a": "b"}},
        "skip_node_update": false, "service": service, "checks": [],
    }})
}

static STORE: LazyLock<Store> = LazyLock::new(|| {
    let mut store = Store::read_snapshot(RECORDED_SNAPSHOT).expect("the recorded snapshot decodes");
    let proxy = json!({
        "ID": "db-proxy", "Service": "db-sidecar-proxy", "Port": 21000, "Kind": "connect-proxy",
        "Proxy": {"DestinationServiceName": "db"},
    });
    let many = (0..40).map(|number| {
        let service = json!({"ID": format!("many-{number}"), "Service": "many", "Tags": ["a.b"], "Port": number});
        register_command(&format!("node-{number}"), &format!("10.1.0.{number}"), service)
    });
    let commands = [
        register_command(
            "node-2",
            "10.0.0.9",
            json!({"ID": "db", "Service": "db", "Address": "db.example.com", "Port": 5432}),
        ),
        register_command(
            "node-3",
            "2001:db8::7",
            json!({"ID": "db2", "Service": "db", "Tags": ["primary"], "Port": 1}),
        ),
        register_command("node-2", "10.0.0.9", proxy),
    ];
    for command in commands.into_iter().chain(many) {
        let command = serde_json::from_value(command).expect("valid command");
        assert!(!matches!(apply(&mut store, command), Reply::Rejected(_)));
    }
    store
});

/// Returns a copy of the fixture store.
pub(super) fn store() -> Store {
    STORE.clone()
}

/// Returns all local nodes, service instances and checks.
pub(super) fn local_rows(store: &Store) -> CatalogRows {
    let scope = || Scope::local("default");
    CatalogRows {
        nodes: store.query(&query::NodeList { scope: scope() }),
        instances: store.query(&query::InstanceList { scope: scope(), namespace: "*".into() }),
        checks: store.query(&query::ChecksInState {
            scope: scope(),
            namespace: "*".into(),
            state: "any".into(),
        }),
    }
}
