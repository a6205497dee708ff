//! Asks a peer for the state of a call's hops in its cluster.

use model::{
    PeerName, Scope, Str, Tenancy,
    acl::{Access, Names, Permission, Required, Resource},
    join::HostId,
};
use serde::{Deserialize, Serialize};
use state::{
    Reader,
    query::{KeyListPolicy, PeeringGet, Query},
};
use troubleshoot::{
    destination::{DestinationQuery, Facts, Inquiry, NoReply, Reachability, Unchecked},
    doctor::{causes::folded_end, unobserved::is_known_call},
    observed::catalog_permissions,
};

use crate::{Identity, peers::PeeringManager};

/// A request to send an inquiry over a peering's stream.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct InquireOfPeer {
    /// Partition of the peering and of the source.
    pub partition: Str,
    pub peer: PeerName,
    pub inquiry: Inquiry,
}

impl InquireOfPeer {
    pub(crate) fn required_permissions(&self) -> Required {
        Inquiry::required_permissions(&self.partition)
    }

    /// Returns `true` if `caller` is a joined host's token for the source. `consul doctor` gives it
    /// the peer's cause for that service's calls, so it may use [`Self::run_for_host`].
    pub(crate) fn is_from_source_host(&self, caller: &Identity) -> bool {
        let Inquiry { source, destination, .. } = &self.inquiry;
        let tenancy =
            Tenancy { partition: self.partition.clone(), namespace: source.namespace.clone() };
        let write = Permission {
            resource: Resource::Service,
            access: Access::Write,
            names: Names::One(source.name.as_shared().clone()),
            tenancy,
        };
        let imports = Scope::peer(&self.partition, &self.peer);
        caller
            .token()
            .is_some_and(|it| it.host.is_some() && it.tenancy().partition == self.partition)
            && caller.allows(&write)
            && caller.can_read_service(&imports, &destination.namespace, &destination.name)
    }

    /// Returns the cached reply to the passive inquiry, so that a host can neither make the peer
    /// dial nor use up its rate limit. Returns `None` unless the source calls the destination.
    pub(crate) async fn run_for_host(
        &self,
        peerings: &PeeringManager,
    ) -> Option<Result<Facts, NoReply>> {
        if !self.is_about_known_call(peerings) {
            return None;
        }
        let query = PeeringGet { partition: self.partition.clone(), name: self.peer.clone() };
        let row = peerings.replica.store().query(&query);
        let remote_partition =
            row.as_ref().map(|row| row.peering.remote.partition.clone()).unwrap_or_default();
        let result = match row.filter(|row| is_subscribed(peerings, &row.peering.id)) {
            Some(row) => peerings.replies.wait(&row.peering.id, &self.inquiry).await,
            None => Err(Unchecked::NotConnected),
        };
        Some(result.map_err(|reason| NoReply { reason, remote_partition }))
    }

    fn is_about_known_call(&self, peerings: &PeeringManager) -> bool {
        let Inquiry { source, destination, port, .. } = &self.inquiry;
        let from = folded_end(&PeerName::local(), &self.partition, &source.namespace, &source.name);
        let to = folded_end(&self.peer, &self.partition, &destination.namespace, &destination.name);
        let store = peerings.replica.store();
        let datacenter = &peerings.replica.options().datacenter;
        is_known_call(
            &Reader::new(&store),
            &*peerings.leader_view(),
            datacenter,
            &from,
            &to,
            port.as_deref(),
        )
    }
}

/// A request from an operator of the exporting cluster to test the connections from its mesh
/// gateways to a service's proxies. A peer's inquiry triggers the same test.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DialFromGateways(pub DestinationQuery);

impl DialFromGateways {
    /// Requires the permissions of the query, and also read access to the catalog, because the
    /// result names the nodes and addresses of any service to which a discovery chain leads.
    pub(crate) fn required_permissions(&self) -> Required {
        let catalog = catalog_permissions(&self.0.destination.tenancy.partition);
        Required::All(vec![self.0.required_permissions(KeyListPolicy::Disabled), catalog])
    }

    /// Tests nothing for a joined `host`, which could scan through the addresses of its proxies.
    pub(crate) async fn run(self, peerings: &PeeringManager, host: Option<HostId>) -> Reachability {
        if host.is_some() {
            return Reachability::default();
        }
        let store = peerings.replica.store();
        let (_, dials) =
            self.0.read_without_export_hints(&Reader::new(&store), &*peerings.leader_view());
        // Release the store before waiting for the dials.
        drop(store);
        peerings.replica.options().links.node_dials.run(&dials).await
    }
}

/// Returns `true` once the peer's subscriptions have said whether it supports inquiries.
fn is_subscribed(peerings: &PeeringManager, id: &Str) -> bool {
    let link = peerings.streams.record(id).and_then(|record| record.link);
    link.is_some_and(|link| link.last_ack.is_some())
}

pub(crate) async fn inquire_of_peer(
    peerings: &PeeringManager,
    InquireOfPeer { partition, peer, inquiry }: InquireOfPeer,
) -> Result<Facts, NoReply> {
    let row = peerings.replica.store().query(&PeeringGet { partition, name: peer });
    let remote_partition = row.as_ref().map(|row| row.peering.remote.partition.clone());
    let asking = async {
        let id = row.ok_or(Unchecked::NotConnected)?.peering.id.clone();
        if !is_subscribed(peerings, &id) {
            return Err(Unchecked::NotConnected);
        }
        peerings.inquiries.ask(&id, &inquiry).await
    };
    let remote_partition = remote_partition.unwrap_or_default();
    asking.await.map_err(|reason| NoReply { reason, remote_partition })
}
