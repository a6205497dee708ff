//! `/v1/cluster/`: join tokens, and the ACL tokens of hosts.

use std::time::Duration;

use agent::ForceLeaveError;
use http::{Method, StatusCode};
use model::{
    NodeName, Secret,
    join::{CreatedJoinToken, HostRemoval, HostToken, JoinTokenInfo, NameOwner, RemovalKind},
    member::{MemberStatus, Members},
};
use serde::de::DeserializeOwned;
use serde_json::json;
use server::{CreateJoinToken, IssueHostTokens, RemoveHost, RpcError};
use state::{
    ApplyError, Command,
    query::{HostList, JoinTokenList},
};

use super::{acl::require_acls_enabled, membership::authorize_for_member};
use crate::{call::Call, error::HttpError, response::reply::Reply};

const LEAVE_TIMEOUT: Duration = Duration::from_secs(45);

/// `PUT /v1/cluster/join-token`
pub(super) async fn create_token(call: Call) -> Result<Reply, HttpError> {
    require_acls_enabled(&call)?;
    let dry_run = call.flag_param("dry-run")?;
    let secret = Secret::new(uuid::Uuid::new_v4().simple().to_string());
    let request =
        CreateJoinToken { partition: call.partition()?, spec: body(&call)?, secret, dry_run };
    let (token, info) = *call.operate(request).await.map_err(to_http_error)?;
    let token = if dry_run { String::new() } else { token.encode().expose().clone() };
    call.json(&CreatedJoinToken { token, info })
}

/// `GET /v1/cluster/join-tokens`
pub(super) async fn list_tokens(call: Call) -> Result<Reply, HttpError> {
    require_acls_enabled(&call)?;
    let query = JoinTokenList { partition: call.partition()? };
    let (tokens, _) = call.read_non_blocking(&query).await?.into_parts();
    // Servers of release 0.4 do not list hosts. The absent field tells callers so.
    let hosts = call.read_non_blocking(&HostList { partition: call.partition()? }).await.ok();
    let hosts = hosts.map(|hosts| hosts.into_parts().0);
    let now = call.cluster().now();
    let with_status = |token: &JoinTokenInfo| {
        let mut value = json!(token);
        value["Status"] = token.status(now).as_str().into();
        if let Some(hosts) = &hosts {
            let current = hosts.iter().filter(|host| host.removal.is_none());
            let joined = current.filter(|host| host.join_tokens.contains(&token.id));
            value["Hosts"] = json!(joined.map(|host| &host.node).collect::<Vec<_>>());
        }
        value
    };
    call.json(&tokens.iter().map(with_status).collect::<Vec<_>>())
}

/// `GET /v1/cluster/hosts`
pub(super) async fn list_hosts(call: Call) -> Result<Reply, HttpError> {
    require_acls_enabled(&call)?;
    let query = HostList { partition: call.partition()? };
    let (hosts, _) = call.read_non_blocking(&query).await?.into_parts();
    call.json(&hosts.iter().collect::<Vec<_>>())
}

/// `DELETE /v1/cluster/join-token/ID`
pub(super) async fn revoke_token(call: Call) -> Result<Reply, HttpError> {
    require_acls_enabled(&call)?;
    if call.params.has("dry-run") {
        return Err(HttpError::bad_request("this route has no ?dry-run; list the tokens instead"));
    }
    let id = call.path_suffix.as_str();
    if !JoinTokenInfo::is_id(id) {
        return Err(HttpError::bad_request("expected a join token's ID of 12 hexadecimal digits"));
    }
    let command = Command::JoinTokenRevoke { partition: call.partition()?, id: id.into() };
    if !call.apply_command(command).await?.is_success() {
        return Err(HttpError::not_found("the partition has no join token with this ID"));
    }
    call.json(&true)
}

/// `PUT`, `DELETE /v1/cluster/host/NODE`
pub(super) async fn host(call: Call) -> Result<Reply, HttpError> {
    require_acls_enabled(&call)?;
    let node = NodeName::from(&*call.required_suffix("Missing node name")?);
    let partition = call.partition()?;
    let dry_run = call.flag_param("dry-run")?;
    if call.method == Method::DELETE {
        let keeps_connections = call.flag_param("keep-connections")?;
        let kind =
            if keeps_connections { RemovalKind::KeepConnections } else { RemovalKind::Removed };
        let request = RemoveHost { partition, node, dry_run, kind, ..RemoveHost::default() };
        return remove(&call, request).await;
    }
    let request = IssueHostTokens { partition, node, workloads: body(&call)?, dry_run };
    let tokens = call.operate(request).await.map_err(to_http_error)?;
    let expose = |HostToken { purpose, accessor_id, secret_id }| json!({"Purpose": purpose, "AccessorID": accessor_id, "SecretID": secret_id.expose()});
    call.json(&tokens.into_iter().map(expose).collect::<Vec<_>>())
}

async fn remove(call: &Call, mut request: RemoveHost) -> Result<Reply, HttpError> {
    let force = call.flag_param("force")?;
    // Start with a dry run, so that the leader checks the permissions before gossip is changed.
    let plan = call.operate(RemoveHost { dry_run: true, ..request.clone() }).await?;
    let is_known = plan.found || plan.record.is_some();
    // Keep the node ID, which the leader may know only from the member that is pruned below.
    request.node_id = plan.record.map(|record| record.node_id).unwrap_or_default();
    // With `?force`, delete the host's tokens before removing it from gossip, because a compromised
    // host can prolong that removal.
    let mut first = HostRemoval::default();
    if force && !request.dry_run {
        let request = RemoveHost { is_running: true, ..request.clone() };
        first = call.operate(request).await?;
    }
    let serf = call.api.agent().pool().serf();
    let members = serf.members().borrow().clone();
    let mut is_running = false;
    for member in members.values().filter(|member| request.node.matches(&member.name)) {
        if member.partition() != &*request.partition {
            // Remove a known host even if its gossip tags name another partition. The host sets
            // those tags itself, and must not be able to prevent the deletion of its tokens.
            if is_known {
                continue;
            }
            let text =
                format!("the node is in partition {:?}; name that partition", member.partition());
            return Err(HttpError::bad_request(text));
        }
        if authorize_for_member(call, &member.name, false).is_err() {
            // The member claims to be a server. Its tags must not prevent a forced removal either.
            is_running = true;
            continue;
        }
        is_running |= if request.dry_run {
            member.status == MemberStatus::Alive
        } else {
            let outcome = serf.probe_and_force_leave(&member.name, true).await;
            matches!(outcome, Err(ForceLeaveError::Alive { .. }))
                || !has_left(call, &member.name).await
        };
    }
    if is_running && !force {
        return Err(HttpError::new(
            StatusCode::CONFLICT,
            "the host's agent is running, or its failure is not confirmed yet; run `consul leave` \
             there and retry, or use -force to delete its ACL tokens now",
        ));
    }
    let mut removal = call.operate(RemoveHost { is_running, ..request }).await?;
    removal.found |= plan.found;
    removal.raised |= plan.raised;
    removal.has_ca_key |= plan.has_ca_key;
    removal.deleted_tokens.extend(first.deleted_tokens);
    removal.strays = plan.strays;
    if first.unrecorded.is_some() {
        (removal.record, removal.unrecorded) = (None, first.unrecorded);
    }
    if is_running {
        removal.name_held_by = Some(NameOwner::Gossip);
    }
    call.json(&removal)
}

/// Waits while gossip confirms a member's failure. Until then the member can refute its removal,
/// and its name is in use.
async fn has_left(call: &Call, name: &str) -> bool {
    let status = |members: &Members| members.get(name).map(|member| member.status);
    let mut members = call.api.agent().pool().serf().members();
    let decided = members.wait_for(|members| status(members) != Some(MemberStatus::Leaving));
    let decided = tokio::time::timeout(LEAVE_TIMEOUT, decided).await;
    matches!(decided, Ok(Ok(members)) if status(&members) != Some(MemberStatus::Alive))
}

fn body<T: DeserializeOwned>(call: &Call) -> Result<T, HttpError> {
    let bytes = call.body_bytes()?;
    // Require an object, because Serde would also read a struct from an array.
    if !bytes.trim_ascii_start().starts_with(b"{") {
        return Err(HttpError::bad_request("expected a JSON object; send {} for the defaults"));
    }
    serde_json::from_slice(bytes)
        .map_err(|error| HttpError::decode_failed("Request decode failed: ", &error))
}

/// Reports invalid input as 400. Consul's routes use 500 for what a server rejects.
pub(super) fn to_http_error(error: RpcError) -> HttpError {
    match error {
        RpcError::InvalidRequest(_)
        | RpcError::Rejected(
            ApplyError::Join(_)
            | ApplyError::UnknownPartition(_)
            | ApplyError::UnknownNamespace { .. },
        ) => HttpError::bad_request(error.to_string()),
        _ => error.into(),
    }
}
