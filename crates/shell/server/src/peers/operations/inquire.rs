//! Asks a peer for the state of a call's hops in its cluster.

use model::{
    Str, Tenancy,
    acl::{Access::Read, Permission, Required, Resource},
};
use serde::{Deserialize, Serialize};
use state::query::PeeringGet;
use troubleshoot::destination::{Facts, Inquiry, Unchecked};

use crate::peers::PeeringManager;

/// A request to send an inquiry over a peering's stream.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct InquireOfPeer {
    /// Partition of the peering and of the source.
    pub partition: Str,
    pub peer: Str,
    pub inquiry: Inquiry,
}

impl InquireOfPeer {
    pub(crate) fn required_permissions(&self) -> Required {
        let (partition, source) = (Tenancy::of_partition(&self.partition), &self.inquiry.source);
        let tenancy = Tenancy { namespace: source.namespace.clone(), ..partition.clone() };
        Required::All(vec![
            Permission::unnamed(Resource::Peering, Read, &partition),
            Permission::named(Resource::Service, Read, &tenancy, &source.name),
        ])
    }
}

pub(crate) async fn inquire_of_peer(
    peerings: &PeeringManager,
    InquireOfPeer { partition, peer, inquiry }: InquireOfPeer,
) -> Result<Facts, Unchecked> {
    let row = peerings.replica.store().query(&PeeringGet { partition, name: peer });
    let id = row.ok_or(Unchecked::NotConnected)?.peering.id.clone();
    // The peer's subscriptions say whether it supports inquiries.
    let link = peerings.streams.record(&id).and_then(|record| record.link);
    link.and_then(|link| link.last_ack).ok_or(Unchecked::NotConnected)?;
    peerings.inquiries.ask(&id, &inquiry).await
}
