//! Asks a peer for the state of a call's hops in its cluster.

use model::{
    PeerName, Str, Tenancy,
    acl::{Access::Read, Names, Permission, Required, Resource},
};
use serde::{Deserialize, Serialize};
use state::query::PeeringGet;
use troubleshoot::destination::{Facts, Inquiry, NoReply, Unchecked};

use crate::peers::PeeringManager;

/// A request to send an inquiry over a peering's stream.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct InquireOfPeer {
    /// Partition of the peering and of the source.
    pub partition: Str,
    pub peer: PeerName,
    pub inquiry: Inquiry,
}

impl InquireOfPeer {
    /// A reply names instances and nodes of the peer, so the token must be able to read imports.
    pub(crate) fn required_permissions(&self) -> Required {
        let partition = Tenancy::of_partition(&self.partition);
        let every = |resource| {
            let tenancy = Tenancy::all_namespaces(&self.partition);
            Required::Permission(Permission {
                resource,
                access: Read,
                names: Names::Every,
                tenancy,
            })
        };
        Required::All(vec![
            Permission::unnamed(Resource::Peering, Read, &partition),
            every(Resource::Service),
            every(Resource::Node),
        ])
    }
}

pub(crate) async fn inquire_of_peer(
    peerings: &PeeringManager,
    InquireOfPeer { partition, peer, inquiry }: InquireOfPeer,
) -> Result<Facts, NoReply> {
    let row = peerings.replica.store().query(&PeeringGet { partition, name: peer });
    let remote_partition = row.as_ref().map(|row| row.peering.remote.partition.clone());
    let asking = async {
        let id = row.ok_or(Unchecked::NotConnected)?.peering.id.clone();
        // The peer's subscriptions say whether it supports inquiries.
        let link = peerings.streams.record(&id).and_then(|record| record.link);
        link.and_then(|link| link.last_ack).ok_or(Unchecked::NotConnected)?;
        peerings.inquiries.ask(&id, &inquiry).await
    };
    let remote_partition = remote_partition.unwrap_or_default();
    asking.await.map_err(|reason| NoReply { reason, remote_partition })
}
