//! Establishes a peering: exchanges the token's secret, then writes the dialer's row. The row is
//! written only after the exchange, so a failure leaves nothing behind.

use std::{collections::BTreeMap, sync::Arc};

use model::{
    PeerName, PeeringState, PeeringToken, Secret, Str,
    error_phrase::SAME_CLUSTER,
    peering::{Peering, RemoteInfo, StoredPeering, StreamStatus, TunnelRole},
};
use serde::{Deserialize, Serialize};
use state::{
    ApplyError, Command, Reader, RequestId, Store, TUNNELS_VERSION, exports::is_outbound_only,
    query,
};
use uuid::Uuid;

use super::exchange::exchange_secret;
use crate::{
    RpcError,
    peers::{PeeringManager, gateways, pending_routes::PendingRoute, streams::Control},
};

/// A request to peer with the cluster that generated a token.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Establish {
    /// Local name of the peer.
    pub peer_name: PeerName,
    pub partition: Str,
    /// The encoded peering token.
    pub peering_token: Secret<String>,
    /// User-defined metadata.
    pub meta: BTreeMap<Str, Str>,
    /// If `true`, this outbound-only cluster calls the peer, but exports nothing to it.
    #[serde(default)]
    pub one_way: bool,
    /// The peer group to join. A leader of an earlier release ignores it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<Str>,
}

/// Establishes a peering. The stream opens shortly after this returns.
///
/// # Errors
/// The first error in Consul's order of checks: the request, the token, local state, and the secret
/// exchange.
pub(crate) async fn establish(
    peerings: &PeeringManager,
    request: RequestId,
    params: Establish,
) -> Result<(), RpcError> {
    let Establish { peer_name, partition, peering_token, meta, one_way, group } = params;
    peerings.validate_peering_request(&partition, &peer_name, &meta)?;
    super::upgrade::check_group(group.as_deref())?;
    let token = parse_token(peering_token.expose())?;
    peerings.replica.wait_ready().await?;
    if peerings.replica.is_applied(request)? {
        return Ok(());
    }
    reject_self_peering_token(peerings, &token).await?;
    require_name_available(peerings, &partition, &peer_name)?;
    let tunnel = tunnel_role(&peerings.replica.store(), &partition, &token, one_way)?;
    // The exchange consumes the token, so fail early if the log cannot accept writes.
    if let Some(reason) = peerings.replica.consensus().health().borrow().rejection_reason() {
        return Err(RpcError::Unavailable(reason.to_string()));
    }
    Box::pin(clean_up_terminated(peerings, &partition, &peer_name)).await?;
    let mut peering = new_dialer_row(peer_name.clone(), partition.clone(), meta, &token);
    // A site that has added an inbound gateway keeps its tunnels with a new token too.
    let keeps_tunnels = token.tunnels
        && stored_peering(peerings, &partition, &peer_name).is_some_and(|it| it.dials_tunnel())
        && state::tunnels::has_outbound_gateway(&Reader::new(&peerings.replica.store()));
    peering.tunnel = if keeps_tunnels && !one_way { Some(TunnelRole::Site) } else { tunnel };
    // The route is held until the peering's row provides the same one.
    let (gateways, _route) = Box::pin(route_through_gateways(peerings, &peering)).await?;
    let active = Box::pin(exchange_secret(peerings, &token, &gateways)).await?;
    let before = stored_peering(peerings, &partition, &peer_name);
    let peer_id = peering.peering.peer_id.clone();
    let name = peering.peering.name.clone();
    let command = Command::PeeringEstablish { peering, active, group };
    peerings.replica.commit(request, command).await.map_err(into_non_retryable)?;
    tracing::info!("established the peering with {name}");
    if let Some(before) = before.filter(|before| before.peering.peer_id != peer_id) {
        peerings.streams.reset_stream_record(&before.peering.id);
        // Close the old stream now. Otherwise it could still deliver the previous peer's final
        // message, which would terminate the new peering and delay its dial.
        peerings.streams.send_control(&before.peering.id, Control::Replaced);
    }
    Ok(())
}

/// Returns this cluster's role if it is outbound-only. Fails if the peer could not call it.
fn tunnel_role(
    store: &Store,
    partition: &str,
    token: &PeeringToken,
    one_way: bool,
) -> Result<Option<TunnelRole>, RpcError> {
    let problem = match (is_outbound_only(&Reader::new(store), partition), one_way) {
        (false, false) => return Ok(None),
        (false, true) if partition != model::tenancy::DEFAULT => {
            "-one-way is only for outbound-only gateways, which like their tunnels stay in the default partition; omit it, and export nothing to the peer"
        }
        (false, true) => {
            "-one-way is only for a cluster whose mesh gateways are all outbound-only; omit it, and export nothing to the peer"
        }
        _ if store.apply_version() < TUNNELS_VERSION => {
            "this cluster's mesh gateways are outbound-only, which some of its servers do not support; upgrade all servers, and remove raft_max_apply_version"
        }
        (true, true) => return Ok(Some(TunnelRole::OneWay)),
        (true, false) if token.tunnels => return Ok(Some(TunnelRole::Site)),
        (true, false) => {
            "this cluster is outbound-only, and the token's cluster accepts no tunnels, so it could not call services here; there, peer through a built-in mesh gateway of Proconsul 0.5 or later and generate a new token in the default partition, which alone has tunnels, or pass -one-way here to call the peer and export nothing"
        }
    };
    Err(RpcError::InvalidRequest(format!("{problem} (the token was not used)")))
}

/// Returns the local mesh gateways to exchange the secret through, and their route to the peer.
async fn route_through_gateways(
    peerings: &PeeringManager,
    peering: &StoredPeering,
) -> Result<(Vec<Str>, Option<PendingRoute>), RpcError> {
    let PeeringManager { pending_routes, replica, streams, .. } = peerings;
    let gateways = gateways::local_addresses(&replica.store());
    let route = match peering.gateway_route().filter(|_| !gateways.is_empty()) {
        Some(route) => pending_routes.add(replica, streams, route).await?,
        None => None,
    };
    Ok((if route.is_some() { gateways } else { Vec::new() }, route))
}

/// Converts a retryable commit error into a non-retryable error. The peer accepts a peering token
/// only once, so a retry after the secret exchange would fail.
fn into_non_retryable(error: RpcError) -> RpcError {
    if !error.is_retry_safe() {
        return error;
    }
    RpcError::Internal(format!(
        "{error}; the peer has consumed the peering token, so generate a new one"
    ))
}

async fn reject_self_peering_token(
    peerings: &PeeringManager,
    token: &PeeringToken,
) -> Result<(), RpcError> {
    let ca = peerings.ca.wait_for_ca().await?;
    let local_name =
        pki::peering_server_name(&peerings.replica.options().datacenter, &ca.trust_domain());
    if token.server_name != local_name {
        return Ok(());
    }
    Err(RpcError::InvalidRequest(format!(
        "cannot create a peering {SAME_CLUSTER} {local_name:?}. Refer to the `exported-services` documentation if you want to export between partitions without peering"
    )))
}

fn stored_peering(
    peerings: &PeeringManager,
    partition: &Str,
    name: &PeerName,
) -> Option<Arc<StoredPeering>> {
    let query = query::PeeringGet { partition: partition.clone(), name: name.clone() };
    peerings.replica.store().query(&query)
}

/// Checks that the peer name is available, so that a name conflict fails before the secret exchange
/// consumes the token.
fn require_name_available(
    peerings: &PeeringManager,
    partition: &Str,
    name: &PeerName,
) -> Result<(), RpcError> {
    let store = peerings.replica.store();
    let rejection = match state::peering::check_can_establish(&store, partition, name) {
        Ok(()) => return Ok(()),
        Err(rejection) => rejection,
    };
    let stored = stored_peering(peerings, partition, name);
    let secrets = stored.and_then(|stored| store.peering_secrets(&stored.peering.id));
    let is_unused = secrets.is_some_and(|secrets| {
        secrets.establishment.is_some() && secrets.active.is_none() && secrets.pending.is_none()
    });
    match rejection {
        ApplyError::IsAcceptor(_) if is_unused => Err(RpcError::InvalidRequest(format!(
            "{rejection}: {name} has an unused token here; use that token in the other cluster, or delete it with {}",
            troubleshoot::peerings::peering_command(
                &store,
                troubleshoot::commands::PeeringVerb::Delete,
                partition,
                name
            )
        ))),
        rejection => Err(rejection.into()),
    }
}

/// Removes the data of a terminated peering with this name, before the name is reused.
pub(super) async fn clean_up_terminated(
    peerings: &PeeringManager,
    partition: &Str,
    name: &PeerName,
) -> Result<(), RpcError> {
    match stored_peering(peerings, partition, name) {
        Some(stored) if stored.peering.state == PeeringState::Terminated => {
            peerings.remove_imported(&stored.peering.id).await
        }
        _ => Ok(()),
    }
}

/// Decodes and validates a peering token, including its CA certificates.
fn parse_token(text: &str) -> Result<PeeringToken, RpcError> {
    let invalid = |text: String| RpcError::InvalidRequest(text);
    let token = PeeringToken::decode(text).map_err(|error| invalid(error.to_string()))?;
    pki::check_ca_pems(&token.ca).map_err(|error| invalid(error.to_string()))?;
    token.validate().map_err(|error| invalid(error.to_string()))?;
    Ok(token)
}

fn new_dialer_row(
    name: PeerName,
    partition: Str,
    meta: BTreeMap<Str, Str>,
    token: &PeeringToken,
) -> StoredPeering {
    let token = token.clone();
    let shared = |list: Vec<String>| list.into_iter().map(Str::from).collect();
    let remote = token.remote.unwrap_or_default();
    StoredPeering {
        peering: Peering {
            id: Uuid::new_v4().to_string().into(),
            name,
            partition,
            deleted_at: None,
            meta,
            state: PeeringState::Establishing,
            peer_id: token.peer_id.into(),
            peer_ca_pems: token.ca,
            peer_server_name: token.server_name.into(),
            peer_server_addresses: shared(token.server_addresses),
            stream_status: StreamStatus::default(),
            create_index: 0,
            modify_index: 0,
            remote: RemoteInfo {
                partition: remote.partition.into(),
                datacenter: remote.datacenter.into(),
                locality: remote.locality,
            },
        },
        manual_addresses: shared(token.manual_server_addresses),
        tunnel: None,
        live: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commit_error_after_exchange_is_never_retry_safe() {
        let error = into_non_retryable(RpcError::NoLeader);
        assert!(!error.is_retry_safe());
        assert!(error.to_string().starts_with("No cluster leader; "), "{error}");
        let unknown = RpcError::OutcomeUnknown("disk failed".into());
        assert_eq!(into_non_retryable(unknown.clone()), unknown);
    }
}
