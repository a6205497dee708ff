//! `GetSupportedDataplaneFeatures` and `WatchServers`, with which a client chooses its server.

use std::sync::Arc;

use futures_util::{StreamExt, stream};
use model::{Caller, acl::ANONYMOUS_ACCESSOR};
use rand::seq::SliceRandom;
use server::Identity;
use tokio::sync::watch::Receiver;
use tonic::{Code, Status};
use wire::{
    Message,
    dataplane::{
        DataplaneFeatureSupport, DataplaneFeatures, GetSupportedDataplaneFeaturesResponse,
    },
    serverdiscovery::{Server, WatchServersRequest, WatchServersResponse},
};

use super::framing::Messages;
use crate::net::{
    connections::{ConnectionPermit, Connections},
    grpc::{
        admission::{Admission, GrpcCall},
        availability::HealthyServer,
    },
};

/// Maximum number of streams from one address. All pods behind a load balancer can share it.
const MAX_WATCHES_PER_CLIENT: usize = 16_384;

pub(super) async fn features(
    admission: &Admission,
    caller: &Caller,
    has_proxies: bool,
) -> Result<GetSupportedDataplaneFeaturesResponse, Status> {
    // Succeed even without a leader. After a failure the client drops its connection, and so loses
    // DNS, which needs no leader.
    admission.availability.check_stale()?;
    match admission.identify(caller).await {
        // Accept an unknown token, since the features are public. A dataplane whose token was
        // deleted must stay connected, because only its xDS stream can make Envoy deny callers. The
        // exception is a cluster without proxies: it may have lost its data, and must not make
        // Envoy deny all calls before it is restored.
        Err(status) if has_proxies && status.code() == Code::Unauthenticated => {}
        identity => drop(reject_anonymous(identity?)?),
    }
    let features = [
        (DataplaneFeatures::WatchServers, true),
        (DataplaneFeatures::EdgeCertificateManagement, true),
        (DataplaneFeatures::EnvoyBootstrapConfiguration, true),
        (DataplaneFeatures::Fips, false),
    ]
    .map(|(name, supported)| DataplaneFeatureSupport { feature_name: name.into(), supported });
    Ok(GetSupportedDataplaneFeaturesResponse { supported_dataplane_features: features.into() })
}

pub(super) async fn watch(
    admission: &Admission,
    watches: &Connections,
    call: &GrpcCall,
    request: WatchServersRequest,
) -> Result<Messages, Status> {
    admission.availability.check()?;
    let caller = Caller::Client(call.token.clone());
    let identity = require_token(admission, &caller).await?;
    let permit = watches.try_acquire(call.client.ip, MAX_WATCHES_PER_CLIENT).ok_or_else(|| {
        Status::resource_exhausted(format!(
            "this address has {MAX_WATCHES_PER_CLIENT} server watches open; try another server"
        ))
    })?;
    call.permit.mark_authorized();
    let mut servers = admission.availability.servers();
    servers.mark_changed();
    let admission = admission.clone();
    let watch =
        ServerWatch { admission, caller, identity, servers, wan: request.wan, _permit: permit };
    Ok(stream::unfold(watch, |mut watch| async move { Some((watch.next_list().await, watch)) })
        .boxed())
}

struct ServerWatch {
    admission: Admission,
    caller: Caller,
    identity: Arc<Identity>,
    servers: Receiver<Vec<HealthyServer>>,
    wan: bool,
    _permit: ConnectionPermit,
}

impl ServerWatch {
    async fn next_list(&mut self) -> Result<Vec<u8>, Status> {
        loop {
            tokio::select! {
                biased;
                status = self.admission.availability.ended() => return Err(status),
                () = self.identity.changed() => {}
                Ok(()) = self.servers.changed() => break,
            }
            self.identity = require_token(&self.admission, &self.caller).await?;
        }
        let wan = self.wan;
        let describe = |server: &HealthyServer| {
            let wan_address = server.wan_address.as_deref().filter(|_| wan);
            Server {
                id: server.id.to_string(),
                address: wan_address.map_or_else(|| server.address.to_string(), str::to_owned),
                version: server.version.clone(),
            }
        };
        let mut servers: Vec<_> = self.servers.borrow_and_update().iter().map(describe).collect();
        // Shuffle the list, so that clients that take the first entry do not all move to one
        // server.
        servers.shuffle(&mut rand::rng());
        Ok(WatchServersResponse { servers }.encode_to_vec())
    }
}

/// Returns `true` for the anonymous token. Without ACLs, no caller is anonymous.
pub(super) fn is_anonymous(identity: &Identity) -> bool {
    **identity.accessor() == *ANONYMOUS_ACCESSOR
}

async fn require_token(admission: &Admission, caller: &Caller) -> Result<Arc<Identity>, Status> {
    reject_anonymous(admission.identify(caller).await?)
}

pub fn reject_anonymous(identity: Arc<Identity>) -> Result<Arc<Identity>, Status> {
    if is_anonymous(&identity) {
        return Err(Status::unauthenticated(
            "An ACL token must be provided (via the `x-consul-token` metadata field) to call this \
             endpoint",
        ));
    }
    Ok(identity)
}
