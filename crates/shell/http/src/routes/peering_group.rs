//! `/v1/operator/peering-group`: the membership of peer groups. It is separate from the terms, so
//! that a client which replaces those cannot remove it.

use std::collections::BTreeMap;

use http::Method;
use model::{
    PeerName, Str,
    peering::{GroupStatus, group_reference, requested_group, validate_group},
};
use server::{RequirePeerGroups, RpcError};
use state::{Command, query};
use syntax::decoder::Fields;

use crate::{call::Call, error::HttpError, response::reply::Reply};

/// `GET`, `PUT`, `DELETE /v1/operator/peering-group/NAME`
pub(super) async fn handle(call: Call) -> Result<Reply, HttpError> {
    let name = peer_name(&call)?;
    let partition = call.partition()?;
    if call.method == Method::GET {
        // An unknown name is not an error, so that status 404 identifies an agent without groups.
        let query = query::PeerGroupGet { partition, name };
        let (status, meta) = call.read(&query).await?.into_parts();
        return Ok(call.json(&status)?.with_meta(&meta));
    }
    let group = decode(&call)?;
    let warnings = Box::pin(prepare(&call, &partition, &name, group.as_ref())).await?;
    let command = Command::PeerGroupPut { partition, name: name.clone(), group };
    if !call.apply_command(command).await?.is_success() {
        return Err(HttpError::bad_request(format!(
            "there is no peering {name:?}, or it has ended; pass -group to `consul peering \
             generate-token` or `consul peering establish`"
        )));
    }
    Ok(warnings.iter().fold(call.json(&true)?, |reply, warning| reply.with_warning(warning)))
}

/// Returns the command of a write, without applying it.
pub(super) async fn plan(call: &Call) -> Result<Command, HttpError> {
    let name = peer_name(call)?;
    let partition = call.partition()?;
    let group = decode(call)?;
    Box::pin(prepare(call, &partition, &name, group.as_ref())).await?;
    Ok(Command::PeerGroupPut { partition, name, group })
}

/// Returns the peer or group that the path of a request about terms or groups names.
pub(super) fn peer_name(call: &Call) -> Result<PeerName, HttpError> {
    call.require_datacenter()?;
    Ok(PeerName::from(call.required_suffix("Must specify the name of a peer.")?).folded())
}

/// Returns the group of a `PUT`, or `None` for a `DELETE`.
fn decode(call: &Call) -> Result<Option<Str>, HttpError> {
    let read = |fields: &mut Fields<'_, '_>| fields.text("Group");
    let decode = || call.decode_body("Error parsing the peer group: ", read);
    (call.method == Method::PUT).then(decode).transpose()
}

/// Reads the optional `Group` of a request that creates a peering.
pub(super) fn read_field(fields: &mut Fields<'_, '_>) -> Option<Str> {
    Some(fields.text("Group")).filter(|group| !group.is_empty())
}

/// Returns the group that such a request names, in that field or in its `Meta`.
pub(super) fn requested(
    field: Option<Str>,
    meta: &BTreeMap<Str, Str>,
) -> Result<Option<Str>, HttpError> {
    requested_group(field, meta).map_err(|error| HttpError::bad_request(error.to_string()))
}

/// Checks the `Group` of a request that creates a peering, and returns the warnings.
pub(super) async fn before_peering(
    call: &Call,
    partition: &Str,
    name: &PeerName,
    group: Option<&Str>,
) -> Result<Vec<String>, HttpError> {
    if group.is_some() {
        // Apply `block_endpoints`, or the request would bypass it.
        let path = format!("/v1/operator/peering-group/{name}");
        if call.api.agent().startup_config().http_access.blocks(path.as_bytes()) {
            return Err(HttpError::blocked());
        }
        return prepare(call, partition, name, group).await;
    }
    let GroupStatus { group, former_group, former_group_restricts, .. } =
        status(call, partition, name).await;
    // The leader denies the request itself too, but cannot say why it needs this permission.
    if let Some(former) = former_group.as_ref().filter(|_| former_group_restricts)
        && let Err(RpcError::PermissionDenied(denial)) =
            call.operate(RequirePeerGroups { partition: partition.clone() }).await
    {
        return Err(HttpError::from(RpcError::PermissionDenied(format!(
            "{denial}; {name} was in group:{former}, whose terms or denials restrict it. Use a \
             token with mesh:write, and pass -group {former} to keep them"
        ))));
    }
    let current = group.map(|group| format!("{name} stays in group:{group}"));
    let former = former_group.map(|group| {
        format!(
            "{name} left group:{group} when its peering ended, so that group's terms and denials \
             do not apply; add it with `consul peering terms set -group`"
        )
    });
    Ok(current.into_iter().chain(former).collect())
}

/// Fails unless the caller and the servers can set a peer's group. Returns the warnings.
async fn prepare(
    call: &Call,
    partition: &Str,
    name: &PeerName,
    group: Option<&Str>,
) -> Result<Vec<String>, HttpError> {
    if let Some(group) = group {
        validate_group(group).map_err(|error| HttpError::bad_request(error.to_string()))?;
    }
    let check = RequirePeerGroups { partition: partition.clone() };
    match call.operate(check).await.map_err(RequirePeerGroups::explain) {
        Err(RpcError::InvalidRequest(text)) => return Err(HttpError::bad_request(text)),
        result => result?,
    }
    let mut warnings = Vec::new();
    if let Some(left) = status(call, partition, name).await.group.filter(|it| Some(it) != group) {
        warnings.push(format!("{name} leaves group:{left}, whose terms and denials stop applying"));
    }
    if let Some(group) = group {
        let joined = status(call, partition, &group_reference(group)).await;
        warnings.extend(joined.warning().filter(|_| joined.unused));
        let notice = joined.terms.and_then(|terms| terms.period().notice(call.cluster().now()));
        warnings.extend(notice.map(|notice| format!("in group:{group}, the peering {notice}")));
    }
    Ok(warnings)
}

/// Reads a status for a warning. An error yields no group, as a server of 0.5.0 has none.
pub(super) async fn status(call: &Call, partition: &Str, name: &PeerName) -> GroupStatus {
    let query = query::PeerGroupGet { partition: partition.clone(), name: name.clone() };
    let read = Box::pin(call.read_non_blocking(&query)).await;
    read.ok().and_then(|read| read.into_parts().0).unwrap_or_default()
}
