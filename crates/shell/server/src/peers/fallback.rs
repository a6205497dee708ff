//! Dials the addresses that last led to a peer, once the ones that it advertises have failed.
//!
//! A peer can advertise a wrong address over a working stream. After that stream breaks, the dialer
//! could never learn of the correction. Consul also omits a restarted server for a while, and if
//! that server becomes the leader meanwhile, all advertised servers reject the stream.
//!
//! The addresses are in the leader's memory only.

use model::{Str, peering::PeerRoute};

use super::{PeeringManager, dial_order::DialAddress, pending_routes::PendingRoute};

/// Maximum number of addresses that are cached for one peering.
const MAX_ADDRESSES: usize = 16;

/// The addresses of a peer, of which at least one led to the most recent stream.
#[derive(Clone, Debug, Default)]
pub(super) struct WorkingAddresses {
    /// ID of the peering at the peer. A new token can lead to another cluster.
    remote_id: Str,
    addresses: Vec<Str>,
}

impl WorkingAddresses {
    /// Records a stream that was opened at `dialed`, while the peer's addresses were `advertised`.
    /// A local gateway does not reveal which of the `candidates` it chose.
    pub(super) fn new(
        remote_id: &Str,
        dialed: &DialAddress,
        advertised: &[Str],
        candidates: &[Str],
    ) -> Self {
        let used = if dialed.is_local_gateway {
            candidates
        } else {
            std::slice::from_ref(&dialed.address)
        };
        let others = advertised.iter().filter(|it| !used.contains(it));
        let addresses = used.iter().chain(others).take(MAX_ADDRESSES).cloned().collect();
        Self { remote_id: remote_id.clone(), addresses }
    }

    /// Returns the addresses that the peer no longer advertises.
    pub(super) fn former(mut self, remote_id: &Str, advertised: &[Str]) -> Vec<Str> {
        self.addresses.retain(|it| self.remote_id == *remote_id && !advertised.contains(it));
        self.addresses
    }
}

/// Makes the local gateways forward to all of `addresses`, until the result is dropped. Returns
/// `None` on failure, after which the next attempt tries again.
pub(super) async fn route(
    peerings: &PeeringManager,
    server_name: &str,
    addresses: &[Str],
) -> Option<PendingRoute> {
    let PeeringManager { pending_routes, replica, streams, .. } = peerings;
    let route = PeerRoute::new(server_name, addresses)?;
    pending_routes.add_fallback(replica, streams, route).await.unwrap_or_else(|error| {
        tracing::debug!(%error, "failed to route the peer's former addresses; retrying");
        None
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_withdrawn_address_of_the_same_peer_is_a_fallback() {
        let [peer, other, a, b, wrong] = ["peer", "other", "a:1", "b:1", "wrong:1"].map(Str::from);
        let candidates = [a.clone(), b.clone()];
        let working = |address: &str, is_local_gateway| {
            let dialed = DialAddress { address: address.into(), is_local_gateway };
            WorkingAddresses::new(&peer, &dialed, &candidates[1..], &candidates)
        };
        let advertised = [wrong, b];
        assert_eq!(working("a:1", false).former(&peer, &advertised), candidates[..1]);
        assert_eq!(working("gateway:1", true).former(&peer, &advertised), [a]);
        assert!(working("b:1", false).former(&peer, &advertised).is_empty());
        assert!(working("a:1", false).former(&other, &advertised).is_empty());
    }

    #[test]
    fn server_that_was_withdrawn_during_the_stream_is_a_fallback() {
        let peer = Str::from("peer");
        let servers = ["restarted:1", "leader:1", "follower:1"].map(Str::from);
        let dialed = DialAddress { address: "leader:1".into(), is_local_gateway: false };
        let working = WorkingAddresses::new(&peer, &dialed, &servers, &servers);
        assert_eq!(working.former(&peer, &servers[1..]), servers[..1]);
    }
}
