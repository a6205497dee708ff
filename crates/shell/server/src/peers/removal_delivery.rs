//! Reports which peers have stored the denial of a removed host.

use model::{
    PeerName,
    join::{HostId, PeerDelivery},
};
use state::{
    peering::has_ever_connected,
    query::{PeeringList, denials_for_peers},
};

use super::PeeringManager;

impl PeeringManager {
    /// Returns the progress towards each peer of `partition` that may trust the host's
    /// certificates. The result is empty if peers need no denial. Only the leader has the status.
    pub(crate) fn removal_delivery(
        &self,
        partition: &str,
        host: HostId,
    ) -> Vec<(PeerName, PeerDelivery)> {
        let store = self.replica.store();
        let denials = denials_for_peers(&store, partition);
        let Some(denied) = denials.iter().find(|it| it.host == host) else { return Vec::new() };
        let mut deliveries = Vec::new();
        for row in store.query(&PeeringList { partition: partition.into() }) {
            let record = self.streams.record(&row.peering.id).unwrap_or_default();
            let has_connected = record.link.is_some() || has_ever_connected(&store, &row.peering);
            if !row.peering.state.is_live() || !has_connected {
                continue;
            }
            let delivery = match record.link.and_then(|link| link.removals) {
                Some(status) => status.delivery(denied, record.connected),
                None if record.connected => PeerDelivery::Pending,
                None => PeerDelivery::Disconnected,
            };
            deliveries.push((row.peering.name.clone(), delivery));
        }
        // A peer that has yet to learn that its peering was deleted still trusts this cluster. Only
        // a dialer can tell, because an acceptor keeps its tombstone either way.
        let unnotified = state::peering_tombstones::all(&store).filter(|it| it.secret.is_some());
        let deleted = unnotified.map(|it| &it.row.peering).filter(|it| &*it.partition == partition);
        deliveries.extend(deleted.map(|it| (it.name.clone(), PeerDelivery::Disconnected)));
        deliveries
    }
}
