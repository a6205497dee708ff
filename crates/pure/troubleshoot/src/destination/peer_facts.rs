//! Reads the facts in a peer's cached reply. Queries use them, because a query cannot wait for the
//! peer to respond to an inquiry.

use model::{
    Str, Tenancy,
    acl::{Access::Read, Permission, Required, Resource},
};
use state::{
    Reader,
    query::{LeaderView, PeeringGet},
};

use super::{disclosure::Inquiry, facts::Facts, wording::Subject};
use crate::observed::catalog_permissions;

impl Inquiry {
    /// Returns the permissions for seeing a peer's reply: `peering:read`, and read access to all
    /// services and nodes, because a reply names instances and nodes of the peer.
    pub fn required_permissions(partition: &Str) -> Required {
        let peering =
            Permission::unnamed(Resource::Peering, Read, &Tenancy::of_partition(partition));
        Required::All(vec![peering, catalog_permissions(partition)])
    }
}

/// Returns the facts in the peer's latest reply about a call. The server repeats the inquiry for as
/// long as queries ask for the reply.
///
/// Returns `None` before the first reply, and if the peer cannot be asked or ACLs forbid it.
pub fn cached_peer_facts(
    reader: &Reader<'_>,
    leader: &dyn LeaderView,
    subject: &Subject,
) -> Option<Facts> {
    let partition = subject.destination.tenancy.partition.clone();
    if reader.missing_permission(&Inquiry::required_permissions(&partition)).is_some() {
        return None;
    }
    let row = reader.query_unfiltered(&PeeringGet { partition, name: subject.peer.clone() })?;
    Facts::from_reply(&leader.peer_reply(&row.peering.id, &Inquiry::about(subject, true).encode())?)
}
