//! The requests that a standby makes of Consul's servers.

use std::{collections::BTreeMap, net::SocketAddr};

use consul_format::{GoValue, Value, go};
use futures_util::future::{BoxFuture, join_all};
use migration::ConsulServer;
use model::{
    Secret,
    member::{Member, MemberStatus, Members, tag},
};
use server::{ConsulAuthority, RpcError};
use tokio::sync::watch;

use super::connection::{CALLS, CallError, Connection, SNAPSHOT};

/// The resources on which a migration requires write access.
const RESOURCES: [&str; 2] = ["acl", "operator"];

/// The connections to Consul's servers. They stay open between probes, so that a broken connection
/// reveals that its server has restarted.
pub(super) type Connections = BTreeMap<SocketAddr, Connection>;

/// A client of the Consul servers in the gossip pool.
#[derive(Clone, Debug)]
pub(super) struct ConsulServers {
    pub(super) rpc: rpc::Client,
    pub(super) members: watch::Receiver<Members>,
    pub(super) acls_enabled: bool,
}

/// Returns the RPC address of a server of either program.
pub(super) fn rpc_address(member: &Member) -> Option<SocketAddr> {
    Some(SocketAddr::new(member.address.ip(), member.tag(tag::RPC_PORT)?.parse().ok()?))
}

impl ConsulServers {
    /// Returns the servers that are alive, or failed but still connected.
    fn addresses(&self, connections: &Connections) -> Vec<SocketAddr> {
        let members = self.members.borrow();
        let servers = members.values().filter(|member| member.is_consul_server());
        let reachable = servers.filter_map(|member| {
            let is_alive = member.status == MemberStatus::Alive;
            rpc_address(member).filter(|address| is_alive || connections.contains_key(address))
        });
        reachable.collect()
    }

    /// Describes the servers that respond.
    pub(super) async fn probe(&self, connections: &mut Connections) -> Vec<ConsulServer> {
        let addresses = self.addresses(connections);
        let mut previous = std::mem::take(connections);
        let probes = addresses.into_iter().map(|it| self.probe_one(it, previous.remove(&it)));
        let mut servers = Vec::new();
        for (address, connection, server) in join_all(probes).await.into_iter().flatten() {
            connections.insert(address, connection);
            servers.extend(server);
        }
        servers
    }

    async fn probe_one(
        &self,
        address: SocketAddr,
        connection: Option<Connection>,
    ) -> Option<(SocketAddr, Connection, Option<ConsulServer>)> {
        let log = |error: &CallError| tracing::debug!(%address, %error, "failed to probe Consul");
        let mut connection = match connection {
            Some(connection) => connection,
            None => Connection::open(&self.rpc, address, CALLS).await.inspect_err(log).ok()?,
        };
        match describe(address, &mut connection).await.inspect_err(log) {
            Err(CallError::Broken(_)) => None,
            described => Some((address, connection, described.ok())),
        }
    }

    /// Confirms that Consul has a working leader, with a consistent read that needs no token. The
    /// read succeeds only once the leader has applied all earlier terms and has heard from a
    /// quorum.
    pub(super) async fn read_consistently(&self, address: SocketAddr) -> Result<(), String> {
        let hello = self.rpc.hello();
        let request = go! {
            "Datacenter": &hello.datacenter, "Node": &hello.node_name, "RequireConsistent": true
        };
        let read = self.call(address, "Catalog.NodeServices", request, |_| Some(())).await;
        read.map_err(|error| format!("failed to confirm that {address} leads Consul: {error}"))
    }

    /// Returns the Connect roots in PEM, from the first server that has them.
    pub(super) async fn roots(&self) -> Option<Vec<String>> {
        for address in self.addresses(&Connections::new()) {
            let request = self.stale_request(&Secret::default());
            let roots = self.call(address, "ConnectCA.Roots", request, |body| {
                let roots = body.field("Roots").items().iter();
                Some(roots.map(|root| root.text("RootCert").to_owned()).collect::<Vec<_>>())
            });
            match roots.await {
                Ok(roots) if roots.is_empty() => {}
                Ok(roots) => return Some(roots),
                Err(error) => tracing::debug!(%address, %error, "failed to read Consul's CA roots"),
            }
        }
        None
    }

    async fn authorize_at(
        &self,
        address: SocketAddr,
        token: &Secret<String>,
    ) -> Result<(), RpcError> {
        let checks = RESOURCES.map(|resource| go! { "Resource": resource, "Access": "write" });
        let request = self.stale_request(token).with("Requests", GoValue::list(checks));
        match self.call(address, "ACL.Authorize", request, |body| Some(denied(body))).await {
            Ok(_) if !self.acls_enabled => Err(RpcError::Conflict(
                "Consul enforces ACLs and this server would not; set acl.enabled on it".into(),
            )),
            Ok(None) => Ok(()),
            Ok(Some(resource)) => Err(RpcError::PermissionDenied(format!(
                "Permission denied: the token lacks permission '{resource}:write'"
            ))),
            Err(CallError::Rejected(text)) if text.contains("ACL not found") => {
                Err(RpcError::TokenNotFound { is_bootstrapped: true })
            }
            Err(CallError::Rejected(text))
                if !self.acls_enabled && text.contains("ACL support disabled") =>
            {
                Ok(())
            }
            Err(error) => Err(RpcError::Unavailable(format!(
                "Consul's server at {address} failed to authorize the token: {error}"
            ))),
        }
    }

    /// Returns the node ID of each Consul server. Fails if one is not a voter, because the cutover
    /// counts its majority among `Status.Peers`, which also lists non-voters.
    pub(super) async fn voters(
        &self,
        address: SocketAddr,
        token: &Secret<String>,
    ) -> Result<BTreeMap<SocketAddr, String>, String> {
        let request = self.stale_request(token);
        let servers = self.call(address, "Operator.RaftGetConfiguration", request, |body| {
            let servers = body.get("Servers")?.items().iter().map(|it| {
                Some((
                    parse_address(it.field("Address"))?,
                    it.text("ID").to_owned(),
                    it.flag("Voter"),
                ))
            });
            servers.collect::<Option<Vec<_>>>()
        });
        let servers = servers.await.map_err(|error| {
            format!("failed to read Consul's Raft configuration at {address}: {error}")
        })?;
        if let Some((server, ..)) = servers.iter().find(|(_, _, is_voter)| !is_voter) {
            return Err(format!(
                "the server at {server} is no voter; run Consul on it until it is, or remove it"
            ));
        }
        Ok(servers.into_iter().map(|(address, id, _)| (address, id)).collect())
    }

    /// Takes a snapshot of the server's own state. Returns its index, and the archive unless that
    /// index is `known`.
    pub(super) async fn snapshot(
        &self,
        address: SocketAddr,
        token: &Secret<String>,
        known: Option<u64>,
    ) -> Result<(u64, Option<Vec<u8>>), CallError> {
        let mut connection = Connection::open(&self.rpc, address, SNAPSHOT).await?;
        let index = connection.start_snapshot(self.stale_request(token).with("Op", 0u64)).await?;
        if known == Some(index) {
            return Ok((index, None));
        }
        Ok((index, Some(connection.read_archive().await?)))
    }

    fn stale_request(&self, token: &Secret<String>) -> GoValue {
        go! { "Datacenter": &self.rpc.hello().datacenter, "Token": token.expose(), "AllowStale": true }
    }

    pub(super) async fn call<T>(
        &self,
        address: SocketAddr,
        method: &'static str,
        request: GoValue,
        decode: fn(&Value<'_>) -> Option<T>,
    ) -> Result<T, CallError> {
        Connection::open(&self.rpc, address, CALLS).await?.call(method, request, decode).await
    }
}

impl ConsulAuthority for ConsulServers {
    /// Requires every live server to authorize the token, so that a member that only claims to be a
    /// server cannot overrule a real one.
    fn authorize<'a>(&'a self, token: &'a Secret<String>) -> BoxFuture<'a, Result<(), RpcError>> {
        Box::pin(async move {
            let addresses = self.addresses(&Connections::new());
            let checks =
                join_all(addresses.into_iter().map(|it| self.authorize_at(it, token))).await;
            checks.into_iter().reduce(Result::and).unwrap_or_else(|| {
                let cause = "no Consul server is alive to authorize the token; start Consul again";
                Err(RpcError::Unavailable(cause.into()))
            })
        })
    }

    fn has_leader(&self) -> BoxFuture<'_, bool> {
        Box::pin(
            async move { self.probe(&mut Connections::new()).await.iter().any(|it| it.is_leader) },
        )
    }
}

async fn describe(
    address: SocketAddr,
    connection: &mut Connection,
) -> Result<ConsulServer, CallError> {
    let empty = || GoValue::Map(Vec::new());
    let leader = connection.call("Status.Leader", empty(), |body| match body.bytes()? {
        [] => Some(None),
        _ => parse_address(body).map(Some),
    });
    let is_leader = leader.await? == Some(address);
    let peers = connection
        .call("Status.Peers", empty(), |body| body.items().iter().map(parse_address).collect())
        .await?;
    let term = connection
        .call("Status.RaftStats", empty(), |body| body.field("LastTerm").number())
        .await?;
    Ok(ConsulServer { address, connection: connection.id, is_leader, term, peers })
}

fn parse_address(value: &Value<'_>) -> Option<SocketAddr> {
    str::from_utf8(value.bytes()?).ok()?.parse().ok()
}

/// Returns a resource on which the response of `ACL.Authorize` does not grant write access.
fn denied(response: &Value<'_>) -> Option<&'static str> {
    RESOURCES.into_iter().find(|resource| {
        !response.items().iter().any(|it| {
            it.text("Resource") == *resource && it.text("Access") == "write" && it.flag("Allow")
        })
    })
}
