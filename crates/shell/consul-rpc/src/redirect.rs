//! Moves an agent's gRPC calls from a server that is not active to another one.
//!
//! Consul's releases need opposite treatment. Consul 1.14 changes servers only if it cannot
//! connect, so its connections are closed. Later releases change servers only if a call fails on an
//! established connection, so their connections stay open and their calls fail.

use std::{future::pending, net::IpAddr, time::Duration};

use agent::Agent;
use model::member::{MemberStatus, tag};
use server::{RpcError, Standby};
use tonic::{Status, metadata::MetadataValue};

const MEMBER_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Returns the status that makes an agent repeat a call on its next server.
///
/// The status disables the agent's back-off. During a back-off, the agent would answer a health
/// query with an empty list once the query's `wait` has passed.
pub(crate) fn retry_elsewhere() -> Status {
    let mut status = Status::resource_exhausted(RpcError::NoLeader.to_string());
    status.metadata_mut().insert("grpc-retry-pushback-ms", MetadataValue::from_static("0"));
    status
}

/// Resolves if the gRPC connection from `remote` must be closed, because the agent runs Consul 1.14
/// and this server is not active.
///
/// If the agent's version is known, the future is ready on its first poll. The connection must
/// close before the HTTP/2 handshake completes, or the agent would count it as successful.
pub(crate) async fn must_close(agent: &Agent, standby: &Standby, remote: IpAddr) {
    while !standby.is_serving() {
        match is_consul_1_14(agent, remote.to_canonical()) {
            Some(true) => return,
            Some(false) => break,
            // Wait for the members: agents reconnect before a restarted server has joined gossip.
            None => tokio::time::sleep(MEMBER_POLL_INTERVAL).await,
        }
    }
    pending().await
}

/// Returns `true` if every live Consul client agent at `remote` runs 1.14.
///
/// If no such agent has the address `remote`, as behind NAT, every live Consul client agent in the
/// gossip pool must run 1.14. Returns `None` if the pool has no live Consul client agent.
fn is_consul_1_14(agent: &Agent, remote: IpAddr) -> Option<bool> {
    let members = agent.pool().members();
    let clients = members.values().filter(|it| {
        it.status == MemberStatus::Alive && !it.is_proconsul() && !it.is_consul_server()
    });
    let is_member = clients.clone().any(|it| it.address.ip() == remote);
    let candidates = clients.filter(|it| !is_member || it.address.ip() == remote);
    candidates.map(|it| it.tag(tag::BUILD).is_some_and(|build| build.starts_with("1.14."))).min()
}
