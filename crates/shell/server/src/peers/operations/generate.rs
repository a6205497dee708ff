//! Peering token generation.

use std::{collections::BTreeMap, time::Duration};

use model::{
    PeerName, PeeringToken, Secret, Str, Timestamp,
    peering::{
        Peering, PeeringState, RemoteInfo, StoredPeering, StreamStatus, TokenRemoteInfo,
        is_server_address,
    },
    tenancy::DEFAULT,
};
use peering::identity::wire_tenancy_name;
use serde::{Deserialize, Serialize};
use state::{
    Command, Reader, RequestId, exports::is_outbound_only, query, tunnels::accepts_tunnels,
};
use troubleshoot::peerings::NO_GATEWAY_WARNING;
use uuid::Uuid;

use super::establish::clean_up_terminated;
use crate::{
    RpcError,
    peers::{
        PeeringManager,
        addresses::{container_warning, peering_address_lister, reachability_warnings},
        gateways,
    },
};

/// A request to generate a peering token.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct GenerateToken {
    /// Local name of the peer that will use the token.
    pub peer_name: PeerName,
    pub partition: Str,
    /// User-defined metadata; ignored if the peering exists.
    pub meta: BTreeMap<Str, Str>,
    /// Addresses for the peer to dial instead of the servers' catalog addresses.
    pub server_external_addresses: Vec<String>,
    /// Time within which the token must be used. A leader of an earlier release ignores it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_in: Option<Duration>,
    /// The peer group to join. A leader of an earlier release ignores it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<Str>,
}

/// A peering token, with warnings for the operator.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct GeneratedToken {
    /// The encoded token.
    pub token: Secret<String>,
    /// Warnings about why the other cluster may be unable to use the token, one line each.
    pub warnings: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<Timestamp>,
}

/// Validates a request, and returns the server addresses for its token and the warnings.
///
/// # Errors
/// The first error in Consul's order of checks: the request, the configuration, the CA, and the
/// addresses.
pub(super) async fn check_request(
    peerings: &PeeringManager,
    params: &GenerateToken,
) -> Result<(Vec<String>, Vec<String>), RpcError> {
    let GenerateToken { peer_name, partition, meta, server_external_addresses, .. } = params;
    peerings.validate_peering_request(partition, peer_name, meta)?;
    super::upgrade::check_group(params.group.as_deref())?;
    // Validate the addresses in the generating cluster, where the operator can fix them, rather
    // than failing later in the dialing cluster.
    if let Some(invalid) = server_external_addresses.iter().find(|a| !is_server_address(a)) {
        let text = format!(
            "{invalid:?} in ServerExternalAddresses is not a host:port; use the ports.grpc_tls port, such as 8503, or a port that forwards to it"
        );
        return Err(RpcError::InvalidRequest(text));
    }
    peerings.replica.wait_ready().await?;
    let options = peerings.replica.options();
    if !options.connect {
        return Err(RpcError::InvalidRequest(
            "connect.enabled must be set to true in the server's configuration when generating peering tokens"
                .into(),
        ));
    }
    if options.grpc_tls_port.is_none() && options.grpc_port.is_none() {
        return Err(RpcError::InvalidRequest(
            "TLS for gRPC must be enabled when generating peering tokens: set ports.grpc_tls"
                .into(),
        ));
    }
    peerings.ca.wait_for_ca().await?;
    let store = peerings.replica.store();
    if is_unreachable(&Reader::new(&store), partition) {
        return Err(RpcError::InvalidRequest(
            "this cluster's mesh gateways are outbound-only, so no peer could use its token; generate the token in the other cluster, and run `consul peering establish` here; tunnels stay in the default partition"
                .into(),
        ));
    }
    let server_addresses = peering_address_lister(options)(&store);
    if server_addresses.is_empty() {
        return Err(RpcError::InvalidRequest(
            "a grpc bind port must be specified in the configuration for all servers".into(),
        ));
    }

    // Operator-supplied addresses are not checked, because they may belong to a proxy.
    let mut warnings = if server_external_addresses.is_empty() {
        let mut warnings = reachability_warnings(options, &store, &server_addresses);
        warnings.extend(container_warning(&options.container_addresses, &server_addresses));
        warnings
    } else {
        Vec::new()
    };
    if gateways::is_missing(&store) {
        warnings.insert(0, NO_GATEWAY_WARNING.to_owned());
    }
    Ok((server_addresses, warnings))
}

/// Returns `true` if a peer of this partition would have to reach an outbound-only gateway. The
/// servers are behind the default partition's gateways.
fn is_unreachable(reader: &Reader<'_>, partition: &str) -> bool {
    is_outbound_only(reader, DEFAULT) && (partition == DEFAULT || reader.peers_through_gateways())
}

/// Generates a token whose secret replaces that of any earlier token. Nothing is written if
/// validation fails (T-23).
pub(crate) async fn generate_token(
    peerings: &PeeringManager,
    request: RequestId,
    params: GenerateToken,
) -> Result<GeneratedToken, RpcError> {
    let (server_addresses, warnings) = check_request(peerings, &params).await?;
    let GenerateToken { peer_name, partition, meta, server_external_addresses, expires_in, group } =
        params;
    let options = peerings.replica.options();
    let ca = peerings.ca.wait_for_ca().await?;
    if gateways::is_missing(&peerings.replica.store()) {
        failures::notice!(warn, %peer_name, "{NO_GATEWAY_WARNING}");
    }
    Box::pin(clean_up_terminated(peerings, &partition, &peer_name)).await?;
    let command = Command::PeeringGenerate {
        peering: new_acceptor_row(&peer_name, &partition, meta),
        establishment: Secret::new(Uuid::new_v4().to_string()),
        expires_at: expires_in
            .map(|lifetime| expiry(peerings.replica.cluster_time().estimate, lifetime)),
        group,
    };
    peerings.replica.commit(request, command).await?;
    tracing::info!("generated a peering token for {peer_name}");
    // If the peering already existed, the token must carry the stored row's ID.
    let stored = query::PeeringGet { partition: partition.clone(), name: peer_name };
    let Some(stored) = peerings.replica.store().query(&stored) else {
        return Err(RpcError::Conflict("the peering was deleted concurrently; try again".into()));
    };
    // Put the stored secret in the token. It may differ from the secret generated above if it was
    // written by an earlier attempt of this request or by a concurrent request.
    let secrets = peerings.replica.store().peering_secrets(&stored.peering.id);
    let expires_at = secrets.as_ref().and_then(|secrets| secrets.expires_at);
    let secret = secrets.and_then(|secrets| secrets.establishment.clone());
    let secret = secret.ok_or_else(|| {
        RpcError::Conflict("the token was used concurrently; generate a new one".into())
    })?;
    let token = PeeringToken {
        ca: ca.roots.iter().map(|root| root.root_cert.clone()).collect(),
        manual_server_addresses: server_external_addresses,
        server_addresses,
        server_name: pki::peering_server_name(&options.datacenter, &ca.trust_domain()),
        peer_id: stored.peering.id.to_string(),
        establishment_secret: secret,
        tunnels: accepts_tunnels(&Reader::new(&peerings.replica.store()), &partition),
        remote: Some(TokenRemoteInfo {
            // The default partition is sent as an empty name, as in Consul builds without
            // partitions.
            partition: wire_tenancy_name(&partition),
            datacenter: options.datacenter.to_string(),
            locality: options.locality.clone(),
        }),
    };
    Ok(GeneratedToken { token: Secret::new(token.encode()), warnings, expires_at })
}

fn expiry(now: Timestamp, lifetime: Duration) -> Timestamp {
    let nanos = now.0.saturating_add(i64::try_from(lifetime.as_nanos()).unwrap_or(i64::MAX));
    // Round up to a whole second, because users read this time.
    let fraction = nanos.rem_euclid(1_000_000_000);
    Timestamp(nanos.saturating_add((1_000_000_000 - fraction) % 1_000_000_000))
}

fn new_acceptor_row(name: &PeerName, partition: &Str, meta: BTreeMap<Str, Str>) -> StoredPeering {
    StoredPeering {
        peering: Peering {
            id: Uuid::new_v4().to_string().into(),
            name: name.clone(),
            partition: partition.clone(),
            deleted_at: None,
            meta,
            state: PeeringState::Pending,
            peer_id: "".into(),
            peer_ca_pems: Vec::new(),
            peer_server_name: "".into(),
            peer_server_addresses: Vec::new(),
            stream_status: StreamStatus::default(),
            create_index: 0,
            modify_index: 0,
            remote: RemoteInfo::default(),
        },
        manual_addresses: Vec::new(),
        tunnel: None,
        live: None,
    }
}
