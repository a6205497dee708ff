//! Constructors for frames that do not depend on link state.

use std::collections::VecDeque;

use model::{Timestamp, peering::Period};
use wire::peering::RemoteInfo;
use wire::peerstream::ReplicationMessage;
use wire::peerstream::replication_message::{
    Abilities, Heartbeat, Open, Oversized, Payload, Proof, Quota, Request, Response, Terminated,
};

use super::Role;
use crate::identity::wire_tenancy_name;
use crate::{Resource, StoredServices};

const ABILITIES: Abilities = Abilities {
    namespaces: true,
    proofs: true,
    inquiries: true,
    quotas: true,
    deltas: true,
    removals: true,
    tunnels: false,
};

/// Returns the first frames of a stream: an `Open` message (dialer only), then the subscriptions in
/// the order that Consul uses. An acceptor must not subscribe to server addresses, because a
/// peering with stored addresses is treated as a dialer (`peering/T-33` in
/// `tests/inventory/peering.md`).
pub(super) fn initial_frames(
    role: &Role,
    partition: &str,
    stored: &StoredServices,
) -> VecDeque<ReplicationMessage> {
    let mut resources =
        vec![Resource::ExportedService, Resource::ExportedServiceList, Resource::TrustBundle];
    let mut frames = VecDeque::new();
    let mut peer_id = String::new();
    if let Role::Dialer { remote_id, secret, datacenter } = role {
        resources.push(Resource::ServerAddresses);
        peer_id = remote_id.to_string();
        frames.push_back(frame(Payload::Open(Open {
            peer_id: peer_id.clone(),
            stream_secret_id: secret.expose().clone(),
            remote: Some(RemoteInfo {
                partition: wire_tenancy_name(partition),
                datacenter: datacenter.to_string(),
                locality: None,
            }),
            ..Open::default()
        })));
    }
    frames.extend(resources.into_iter().map(|resource| {
        let mut subscription = Request {
            peer_id: peer_id.clone(),
            resource_url: resource.url().to_owned(),
            abilities: Some(ABILITIES),
            ..Request::default()
        };
        if resource == Resource::ExportedService {
            stored.encode(&mut subscription);
        }
        request(subscription)
    }));
    frames
}

/// Announces the ability `Removals` after the subscriptions. A peer that does not know it takes the
/// frame for an acknowledgement of nothing.
pub(super) fn late_subscription() -> ReplicationMessage {
    let resource_url = Resource::TrustBundle.url().to_owned();
    request(Request { resource_url, abilities: Some(ABILITIES), ..Request::default() })
}

pub(super) fn heartbeat(
    proof: Option<Proof>,
    oversized: Vec<Oversized>,
    cannot_write: bool,
    quota: Option<Quota>,
    period: Period,
) -> ReplicationMessage {
    frame(Payload::Heartbeat(Heartbeat {
        proof,
        ask: 0,
        oversized,
        cannot_write,
        quota,
        suspended: period.suspended,
        ends_at: period.ends_at.map(|at| at.0),
        restart: false,
        lost: false,
    }))
}

pub(super) fn announced_period(heartbeat: &Heartbeat) -> Period {
    Period { suspended: heartbeat.suspended, ends_at: heartbeat.ends_at.map(Timestamp) }
}

/// Builds a heartbeat that asks the peer for an immediate freshness proof.
pub(super) const fn proof_request(number: u64) -> ReplicationMessage {
    frame(Payload::Heartbeat(Heartbeat {
        proof: None,
        ask: number,
        oversized: Vec::new(),
        cannot_write: false,
        quota: None,
        suspended: false,
        ends_at: None,
        restart: false,
        lost: false,
    }))
}

/// Builds the last frame before a deliberate restart. A gRPC status could not replace it, because a
/// dialer cannot send one.
pub fn restart_notice() -> ReplicationMessage {
    frame(Payload::Heartbeat(Heartbeat { restart: true, ..Heartbeat::default() }))
}

/// Builds the last frame for a peering that a restore has removed.
pub fn loss_notice() -> ReplicationMessage {
    frame(Payload::Heartbeat(Heartbeat { lost: true, ..Heartbeat::default() }))
}

pub(super) const fn terminated() -> ReplicationMessage {
    frame(Payload::Terminated(Terminated {}))
}

pub(super) const fn request(request: Request) -> ReplicationMessage {
    frame(Payload::Request(request))
}

pub(super) const fn response(response: Response) -> ReplicationMessage {
    frame(Payload::Response(response))
}

pub(super) const fn frame(payload: Payload) -> ReplicationMessage {
    ReplicationMessage { payload: Some(payload) }
}
