//! `/v1/operator/…`: diagnosis, Raft membership and catalog usage counts.

use std::time::Duration;

use model::{
    Caller, Tenancy,
    acl::{Access, Permission, Resource},
    error_phrase::UNDECODABLE_REQUEST,
    tenancy::{ALL_NAMESPACES, default_name},
};
use server::{
    ApproveServer, ClusterClient, CompareState, RemoveServer, RpcError, TransferLeadership,
};
use state::query::{CatalogOverview, CatalogRows, PartitionUsageList};

use crate::{
    call::{Call, read::with_effective_consistency},
    error::HttpError,
    response::reply::Reply,
    shape::{raft::RaftConfiguration, usage::Usage},
};

/// `GET /v1/operator/raft/configuration`: with `?stale`, returns the view of the responding server,
/// which needs no leader.
pub(super) async fn raft_configuration(call: Call) -> Result<Reply, HttpError> {
    call.require_datacenter()?;
    let is_stale = call.params.has("stale");
    call.json(&read_raft_configuration(call.cluster(), &call.caller, is_stale).await?)
}

/// Maximum time for which a stale read of the Raft configuration waits for the leader's view.
const LEADER_TIMEOUT: Duration = Duration::from_millis(500);

/// Returns the Raft configuration. A stale read needs no leader, but takes the log indexes from one
/// that responds promptly, because a follower knows only its own.
///
/// # Errors
/// Fails without `operator:read`, or without a leader unless the read is stale.
pub async fn read_raft_configuration(
    cluster: &ClusterClient,
    caller: &Caller,
    is_stale: bool,
) -> Result<RaftConfiguration, RpcError> {
    if !is_stale {
        return Ok(cluster.raft_configuration(caller).await?.into());
    }
    let permission = Permission::unnamed(Resource::Operator, Access::Read, &Tenancy::default());
    cluster.require(caller, &permission)?;
    let mut status = cluster.status().await?;
    if status.leader.is_some()
        && let Ok(Ok(led)) =
            tokio::time::timeout(LEADER_TIMEOUT, cluster.raft_configuration(caller)).await
    {
        for server in &mut status.servers {
            let known = led.servers.iter().find(|it| it.id == server.id);
            server.last_index = known.map_or(server.last_index, |it| it.last_index);
        }
    }
    Ok(status.into())
}

/// `GET /v1/operator/doctor`: diagnoses the cluster. The status is 200 whatever the findings are.
pub(super) async fn doctor(call: Call) -> Result<Reply, HttpError> {
    call.require_datacenter()?;
    let allow_cached = call.params.has("cached");
    let diagnose = if call.params.has("agents-only") {
        agent::diagnose_agents
    } else {
        agent::diagnose_cluster
    };
    let report = diagnose(call.api.agent(), &call.caller, allow_cached).await?;
    call.json(&report)
}

/// `GET /v1/operator/usage`: returns node and service counts. Imported nodes and services are
/// counted only with `?peer=`. `?by-partition` adds the rows and bytes of each partition.
pub(super) async fn usage(call: Call) -> Result<Reply, HttpError> {
    let scope = call.scope().catalog_scope()?;
    let is_by_partition = call.flag_param("by-partition")?;
    let query = CatalogOverview { scope, namespace: ALL_NAMESPACES.into() };
    let request = call.read_options()?;
    let (CatalogRows { nodes, instances, .. }, meta) =
        call.query(&query, request).await?.into_parts();
    let mut meta = with_effective_consistency(meta, request);
    let mut usage = Usage::new(call.datacenter(), nodes.len(), &instances, &meta);
    if is_by_partition {
        let of_cluster = Permission::unnamed(Resource::Operator, Access::Read, &Tenancy::default());
        meta.filtered_by_acls = call.cluster().require(&call.caller, &of_cluster).is_err();
        let partition = if meta.filtered_by_acls { query.scope.partition } else { default_name() };
        let query = PartitionUsageList { partition };
        // Never block on this query, because every write would repeat its scan of the store.
        let (rows, _) = Box::pin(call.read_non_blocking(&query)).await?.into_parts();
        usage.set_partitions(rows, meta.filtered_by_acls);
    }
    Ok(call.json(&usage)?.with_meta(&meta))
}

/// `DELETE /v1/operator/raft/peer?id=…` or `?address=…`: removes a server from the Raft
/// configuration.
pub(super) async fn remove_peer(call: Call) -> Result<Reply, HttpError> {
    call.require_datacenter()?;
    let param = |name: &str| call.params.has(name).then(|| call.params.get(name));
    let request = match (param("id"), param("address")) {
        (Some(id), None) => RemoveServer::ById(id.into()),
        (None, Some(address)) => RemoveServer::ByAddress(address.into()),
        (None, None) => {
            return Err(HttpError::bad_request(
                "Must specify either ?id with the server's ID or ?address with IP:port of peer to remove",
            ));
        }
        (Some(_), Some(_)) => {
            return Err(HttpError::bad_request("Must specify only one of ?id or ?address"));
        }
    };
    call.operate(request).await?;
    Ok(Reply::empty_ok())
}

/// `POST /v1/operator/raft/approve-peer?address=…`: admits a server that has no credential.
pub(super) async fn approve_peer(call: Call) -> Result<Reply, HttpError> {
    call.require_datacenter()?;
    let address = call.params.get("address").parse().map_err(|_| {
        HttpError::bad_request("Must specify ?address with the IP:port of the server to approve")
    })?;
    call.operate(ApproveServer { address }).await?;
    Ok(Reply::empty_ok())
}

/// `PUT /v1/operator/raft/compare`: compares the servers' state. The status is 200 whatever the
/// result is.
pub(super) async fn compare_state(call: Call) -> Result<Reply, HttpError> {
    call.require_datacenter()?;
    match call.operate(CompareState {}).await {
        Err(RpcError::InvalidRequest(text)) if text.contains(UNDECODABLE_REQUEST) => {
            Err(HttpError::internal(
                "the leader or another server runs a release before 0.5.0, which cannot compare \
                 its state; upgrade all servers first",
            ))
        }
        compared => call.json(&compared?),
    }
}

/// `POST /v1/operator/raft/transfer-leader?id=…`
pub(super) async fn transfer_leader(call: Call) -> Result<Reply, HttpError> {
    let to = call.params.value("id").filter(|id| !id.is_empty()).map(Into::into);
    call.operate(TransferLeadership { to }).await?;
    call.json(&serde_json::json!({"Success": true}))
}
