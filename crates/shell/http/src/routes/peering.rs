//! `/v1/peering…`: generates peering tokens, and establishes, reads and deletes peerings.

mod access;
mod name_reuse;
mod upgrade;

use http::Method;
use model::{
    PeerName, Secret,
    peering::{Peering, headers::VERIFY_REQUESTED},
};
use server::{
    DeletePeering, Establish, GenerateToken, GeneratedToken, GrantPeerAccess, RequestProof,
    RpcQuery,
};
use state::query;
use syntax::decoder::Fields;

use self::access::AccessFields;
use super::peering_group;
use crate::{
    call::{Call, peer_meta::with_full_peering_headers, read::ReadResult},
    endpoint::UNKNOWN_ENDPOINT,
    error::HttpError,
    response::reply::Reply,
    shape::{peering_details::PeeringDetails, peering_token::PeeringTokenResponse},
};

/// The query parameter that adds stream details to each peering.
const DETAILS_PARAM: &str = "details";

const DECODE_FAILED: &str = "Body decoding failed: ";

/// `POST /v1/peering/token`
pub(super) async fn generate_token(call: Call) -> Result<Reply, HttpError> {
    let read_request = |fields: &mut Fields<'_, '_>| GenerateToken {
        peer_name: read_peer_name(fields),
        partition: fields.text("Partition"),
        meta: fields.string_map("Meta"),
        server_external_addresses: fields
            .strings("ServerExternalAddresses")
            .iter()
            .map(ToString::to_string)
            .collect(),
        expires_in: fields.duration("ExpiresIn").map(|it| it.to_std().unwrap_or_default()),
        group: peering_group::read_field(fields),
    };
    let (mut request, extra) = call
        .decode_body(DECODE_FAILED, |fields| (read_request(fields), AccessFields::read(fields)))?;
    let must_expire = request.expires_in.is_some();
    if request.expires_in.is_some_and(|lifetime| lifetime.as_secs() == 0) {
        return Err(HttpError::bad_request(
            "ExpiresIn must be at least 1s; omit it for a token that never expires",
        ));
    }
    if request.peer_name.is_empty() {
        return Err(HttpError::bad_request(
            "PeerName is required in the payload when generating a new peering token.",
        ));
    }
    request.partition = call.scope().partition_with_body(&request.partition)?;
    if must_expire {
        let remedy = "omit it (in the UI, empty \"Token expires in\") for a token without expiry";
        Box::pin(upgrade::require(&call, &request.partition, "ExpiresIn", remedy)).await?;
    }
    request.group = peering_group::requested(request.group, &request.meta)?;
    let group = request.group.as_ref();
    let check = peering_group::before_peering(&call, &request.partition, &request.peer_name, group);
    let membership = Box::pin(check).await?;
    let reuse = name_reuse::before_peering(&call, &request.partition, &request.peer_name).await;
    let ignored_meta = Box::pin(ignored_meta_warning(&call, &request)).await;
    let origin = loopback_origin(&call).filter(|_| request.server_external_addresses.is_empty());
    let (token, mut warnings, report, expires_at) =
        if let Some(access) = extra.resolve(&call, &request.partition)? {
            let request = GrantPeerAccess { token: request, access, dry_run: extra.dry_run };
            let granted = *call.operate(request).await?;
            (granted.token, granted.warnings, Some(granted.report), granted.expires_at)
        } else {
            let GeneratedToken { token, warnings, expires_at } = call.operate(request).await?;
            (Some(token), warnings, None, expires_at)
        };
    if must_expire && token.is_some() && expires_at.is_none() {
        // The reply has the stored secret, which may be that of a concurrent request.
        let granted = if report.is_some() { ", and Export and Allow were applied" } else { "" };
        return Err(HttpError::internal(format!(
            "the token is withheld, because the leader did not record its expiry; any earlier \
             token was replaced{granted}. Repeat the request"
        )));
    }
    if let Some((warning, origin)) = warnings.first_mut().zip(origin) {
        warning.push_str(&origin);
    }
    warnings.extend(reuse);
    warnings.extend(ignored_meta);
    warnings.extend(membership);
    let peering_token = token.map(|token| token.expose().clone());
    let reply = call.json(&PeeringTokenResponse { peering_token, expires_at, report })?;
    Ok(warnings.iter().fold(reply, |reply, warning| reply.with_warning(warning)))
}

/// Warns that a new token leaves the metadata of an existing peering as it is, as in Consul.
async fn ignored_meta_warning(call: &Call, request: &GenerateToken) -> Option<String> {
    if request.meta.is_empty() {
        return None;
    }
    let query =
        query::PeeringGet { partition: request.partition.clone(), name: request.peer_name.clone() };
    let stored = call.read_non_blocking(&query).await.ok()?.into_parts().0?;
    let Peering { name, state, meta, .. } = &stored.peering;
    let is_ignored = request.meta.iter().any(|(key, value)| meta.get(key) != Some(value));
    (state.is_live() && is_ignored).then(|| {
        format!(
            "Meta (-meta) is not stored, because the peering {name} exists and keeps its own; to \
             change it, delete the peering and peer again"
        )
    })
}

/// Names the configuration file that makes this server advertise a loopback address, because that
/// file may be overriding the one that the operator has edited.
fn loopback_origin(call: &Call) -> Option<String> {
    let config = call.api.agent().startup_config();
    let address = config.cluster.advertise_wan;
    let setting = config.peering_address_setting()?;
    let is_from_file = matches!(setting.origin, config::Origin::Text { .. });
    (config.server && address.is_loopback() && is_from_file).then(|| {
        // Escape the file's name, because the warning is sent in a header, which holds only ASCII.
        let origin = setting.origin.to_string();
        format!(" ({} sets {} to {address})", origin.escape_default(), setting.path)
    })
}

/// Reads `PeerName`, or its alias `Peer`, which some guides use.
fn read_peer_name(fields: &mut Fields<'_, '_>) -> PeerName {
    let (peer_name, peer) = (fields.text("PeerName"), fields.text("Peer"));
    if !peer.is_empty() && !peer_name.is_empty() && peer != peer_name {
        fields.report_conflict("PeerName", "Peer");
    }
    PeerName::from(if peer_name.is_empty() { peer } else { peer_name })
}

/// `POST /v1/peering/establish`
pub(super) async fn establish(call: Call) -> Result<Reply, HttpError> {
    let read_request = |fields: &mut Fields<'_, '_>| Establish {
        peer_name: read_peer_name(fields),
        partition: fields.text("Partition"),
        peering_token: Secret::new(fields.text("PeeringToken").to_string()),
        meta: fields.string_map("Meta"),
        one_way: fields.flag("OneWay").unwrap_or_default(),
        group: peering_group::read_field(fields),
    };
    let (mut request, extra) = call.decode_body(DECODE_FAILED, |fields| {
        (read_request(fields), AccessFields::read_names(fields))
    })?;
    let missing = |key: &str| {
        let text = format!("{key} is required in the payload when establishing a peering.");
        Err(HttpError::bad_request(text))
    };
    if request.peer_name.is_empty() {
        return missing("PeerName");
    }
    if request.peering_token.expose().is_empty() {
        return missing("PeeringToken");
    }
    request.partition = call.scope().partition_with_body(&request.partition)?;
    if request.one_way {
        let remedy = "omit it and export nothing to the peer";
        Box::pin(upgrade::require(&call, &request.partition, "OneWay", remedy)).await?;
    }
    request.group = peering_group::requested(request.group, &request.meta)?;
    let group = request.group.as_ref();
    let check = peering_group::before_peering(&call, &request.partition, &request.peer_name, group);
    let membership = Box::pin(check).await?;
    let mut warnings =
        name_reuse::before_peering(&call, &request.partition, &request.peer_name).await;
    warnings.extend(membership);
    let report = Box::pin(extra.establish(&call, request)).await?;
    let reply =
        call.json(&PeeringTokenResponse { peering_token: None, report, expires_at: None })?;
    Ok(warnings.iter().fold(reply, |reply, warning| reply.with_warning(warning)))
}

/// `GET`, `DELETE /v1/peering/NAME`
pub(super) async fn get_or_delete(call: Call) -> Result<Reply, HttpError> {
    let (partition, name) = addressed(&call)?;
    if call.method == Method::DELETE {
        let warnings = name_reuse::before_deletion(&call, &partition, &name).await;
        call.operate(DeletePeering { partition, name }).await?;
        return Ok(warnings.iter().fold(Reply::empty_ok(), |reply, text| reply.with_warning(text)));
    }
    let query = query::PeeringGet { partition, name: name.clone() };
    let (stored, meta) = read_from_leader(&call, &query).await?.into_parts();
    match stored {
        Some(stored) => {
            let reply = if call.params.has(DETAILS_PARAM) {
                call.json(&PeeringDetails::new(&stored, meta.now))?
            } else {
                call.json(&stored.peering)?
            };
            let reply = reply.with_meta(&meta);
            let reply = with_full_peering_headers(reply, &stored, meta.now);
            if !call.params.has("verify") {
                return Ok(reply);
            }
            let peering = &stored.peering;
            let verification_id = call
                .operate(RequestProof {
                    partition: peering.partition.clone(),
                    peering_id: peering.id.clone(),
                })
                .await?;
            Ok(reply.with_header(VERIFY_REQUESTED, &verification_id.to_string()))
        }
        None => Err(HttpError::not_found(format!("Peering not found for {name:?}"))),
    }
}

/// Returns the partition and the name of the peering that the path names.
pub(super) fn addressed(call: &Call) -> Result<(model::Str, PeerName), HttpError> {
    let name = PeerName::from(call.required_suffix("Must specify a name to fetch.")?);
    call.cluster().require_peering()?;
    Ok((call.partition()?, name))
}

/// `GET /v1/peerings`, with or without a trailing slash. `?partition=*` lists the peerings of all
/// partitions.
pub(super) async fn list(call: Call) -> Result<Reply, HttpError> {
    if !call.path_suffix.is_empty() {
        return Err(HttpError::not_found(UNKNOWN_ENDPOINT));
    }
    call.cluster().require_peering()?;
    let query = query::PeeringList { partition: call.scope().partition_for_list()? };
    let (stored, meta) = read_from_leader(&call, &query).await?.into_parts();
    if call.params.has(DETAILS_PARAM) {
        let all: Vec<_> =
            stored.iter().map(|peering| PeeringDetails::new(peering, meta.now)).collect();
        return Ok(call.json(&all)?.with_meta(&meta));
    }
    let peerings: Vec<&Peering> = stored.iter().map(|stored| &stored.peering).collect();
    Ok(call.json(&peerings)?.with_meta(&meta))
}

/// Reads from the leader, because only the leader has the state of the peering streams. `?stale`
/// and `?consistent` are ignored.
async fn read_from_leader<Q: RpcQuery>(
    call: &Call,
    query: &Q,
) -> Result<ReadResult<Q::Output>, HttpError> {
    call.query(query, call.read_options()?.on_leader()).await
}
