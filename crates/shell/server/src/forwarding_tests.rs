//! Tests of the request path in a cluster of three servers, on virtual time.

mod guards;
mod leadership;
mod memory;
mod messages;
mod quarantine;
mod reads;
mod snapshots;
mod untrusted;
mod writes;

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use model::{
    Caller, KvEntry, Secret, Tenancy,
    acl::{AclSettings, DefaultPolicy},
};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use state::{Command, query};

use crate::{
    ClusterClient, Consistency, QueryResult, ReadOptions, RpcError, ServerOptions,
    forward::{Forwarder, Route, ServerRoute},
    remote_backend::writes::RemoteWrites,
    test_cluster::TestCluster,
};

const ANONYMOUS: &Caller = &Caller::ANONYMOUS;
const ROOT_TOKEN: &str = "7a1c0de0-0000-4000-8000-000000000001";
const SECOND: Duration = Duration::from_secs(1);
/// Number of the client agent.
const CLIENT: u8 = 9;

fn with_acls(options: &mut ServerOptions) {
    options.acl = AclSettings {
        enabled: true,
        default_policy: DefaultPolicy::Deny,
        initial_management: Some(Secret::new(ROOT_TOKEN.to_owned())),
        ..AclSettings::default()
    };
}

fn root() -> Caller {
    Caller::Client(Some(Secret::new(ROOT_TOKEN.to_owned())))
}

fn from_json<T: DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).unwrap()
}

/// Returns an entry that is told apart from others by its flags.
fn entry(key: &str, flags: u64) -> KvEntry {
    from_json(json!({"Key": key, "Flags": flags, "Value": "/wA="}))
}

fn put(key: &str, flags: u64) -> Command {
    Command::KvPut { entry: entry(key, flags), cas: None }
}

/// Returns a write that fails if it is applied a second time.
fn create(key: &str) -> Command {
    Command::KvPut { entry: entry(key, 1), cas: Some(0) }
}

fn register(node: &str, service: model::NodeService) -> Command {
    Command::Register(model::catalog::Registration {
        scope: model::Scope::default(),
        node: from_json(json!({"Node": node, "Address": "10.1.1.1"})),
        skip_node_update: false,
        service: Some(service),
        checks: Vec::new(),
    })
}

fn configure(entry: &Value) -> Command {
    let mut entry = model::ConfigEntry::decode(entry).unwrap();
    entry.set_tenancy(&Tenancy::default());
    entry.normalize().unwrap();
    Command::ConfigPut { tenancy: Tenancy::default(), entry, cas: None }
}

type Read = QueryResult<Option<Arc<KvEntry>>>;

fn mode(consistency: Consistency) -> ReadOptions {
    ReadOptions { consistency, ..ReadOptions::default() }
}

async fn get(
    client: &ClusterClient,
    caller: &Caller,
    key: &str,
    options: ReadOptions,
) -> Result<Read, RpcError> {
    let query = query::KvGet { tenancy: Tenancy::default(), key: key.into() };
    client.query(caller, &query, options).await
}

fn flags(read: &Read) -> Option<u64> {
    read.result.value().as_ref().map(|entry| entry.flags)
}

/// The route of a client agent that knows one server.
struct OneServer(SocketAddr, AtomicU64);

impl Route for OneServer {
    type Target = SocketAddr;

    fn target(&self) -> Option<SocketAddr> {
        Some(self.0)
    }
}

impl ServerRoute for OneServer {
    fn known_index(&self) -> u64 {
        self.1.load(Ordering::Relaxed)
    }

    fn observe_index(&self, index: u64) {
        self.1.fetch_max(index, Ordering::Relaxed);
    }
}

fn forwarder(cluster: &TestCluster, is_server: bool) -> Forwarder {
    Forwarder::new(cluster.links(CLIENT, is_server), 7 * SECOND, Arc::default())
}

fn client_agent(cluster: &TestCluster, server: u8) -> RemoteWrites<OneServer> {
    let route = OneServer(TestCluster::address(server), AtomicU64::new(0));
    RemoteWrites::new(forwarder(cluster, false), route)
}
