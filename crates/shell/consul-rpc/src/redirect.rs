//! Moves an agent's gRPC calls from a server that is not active to another one.
//!
//! The releases need opposite treatment. Consul 1.14 changes servers only if it cannot connect.
//! Later releases change servers only if a call fails on an established connection.

use std::{future::pending, net::IpAddr, time::Duration};

use agent::Agent;
use model::member::{MemberStatus, tag};
use server::{RpcError, Standby};
use tonic::{Status, metadata::MetadataValue};

const MEMBER_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Returns the status after which an agent repeats any call at once on its next server. During the
/// default back-off, it would answer a health query whose `wait` ends with an empty list.
pub(crate) fn retry_elsewhere() -> Status {
    let mut status = Status::resource_exhausted(RpcError::NoLeader.to_string());
    status.metadata_mut().insert("grpc-retry-pushback-ms", MetadataValue::from_static("0"));
    status
}

/// Resolves if the gRPC connection from `remote` must be closed. For a known agent it does so on
/// the first poll, because a completed HTTP/2 handshake counts as a successful connection.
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

/// Returns `true` if all of Consul's client agents at `remote` run 1.14. If none has that address,
/// as behind NAT, it considers all of them. Returns `None` if the pool has none.
fn is_consul_1_14(agent: &Agent, remote: IpAddr) -> Option<bool> {
    let members = agent.pool().members();
    let clients = members.values().filter(|it| {
        it.status == MemberStatus::Alive && !it.is_proconsul() && !it.is_consul_server()
    });
    let is_member = clients.clone().any(|it| it.address.ip() == remote);
    let candidates = clients.filter(|it| !is_member || it.address.ip() == remote);
    candidates.map(|it| it.tag(tag::BUILD).is_some_and(|build| build.starts_with("1.14."))).min()
}
