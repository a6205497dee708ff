//! The order in which a dialer tries addresses: the local mesh gateways if the servers peer through
//! them, then the peer's own addresses, unless the cluster is outbound-only.

use model::{Str, peering::StoredPeering};
use state::Store;
use tonic::Code;

use super::gateways;

/// Maximum number of consecutive attempts at one gateway that end at a follower of the peer.
const MAX_FOLLOWER_RETRIES: usize = 16;
/// Maximum number of addresses that race against the current one.
const MAX_ALTERNATIVES: usize = 4;

/// An address to dial.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct DialAddress {
    pub(super) address: Str,
    pub(super) is_local_gateway: bool,
}

/// Returns the addresses for a peering, in order. `is_routable` is `true` if gateways have a route
/// to the peer.
pub(super) fn dial_order(store: &Store, is_routable: bool, direct: &[Str]) -> Vec<DialAddress> {
    let gateways = if is_routable { gateways::local_addresses(store) } else { Vec::new() };
    let direct = if !gateways.is_empty() && gateways::are_only_route(store) { &[] } else { direct };
    let gateways = gateways.into_iter().map(|address| (address, true));
    let all = gateways.chain(direct.iter().map(|address| (address.clone(), false)));
    all.map(|(address, is_local_gateway)| DialAddress { address, is_local_gateway }).collect()
}

pub(super) fn dial_order_of(store: &Store, row: &StoredPeering) -> Vec<DialAddress> {
    dial_order(store, row.gateway_route().is_some(), row.dial_addresses())
}

/// A position in the dial order, which may change between attempts.
#[derive(Debug, Default)]
pub(super) struct DialCursor {
    position: usize,
    follower_retries: usize,
    /// `true` if a server has rejected the stream since it was last stable. That server could win
    /// every race, so the addresses then take turns.
    was_rejected: bool,
}

impl DialCursor {
    pub(super) fn current(&self, order: &[DialAddress]) -> Option<DialAddress> {
        order.get(self.position.checked_rem(order.len())?).cloned()
    }

    /// Returns the addresses that may overtake the current one. A direct address never overtakes a
    /// gateway, because it is only a fallback.
    pub(super) fn alternatives(&self, order: &[DialAddress]) -> Vec<DialAddress> {
        let Some(current) = self.current(order).filter(|_| !self.was_rejected) else {
            return Vec::new();
        };
        let later =
            order.iter().cycle().skip(self.position % order.len() + 1).take(order.len() - 1);
        later
            .filter(|it| it.is_local_gateway == current.is_local_gateway)
            .take(MAX_ALTERNATIVES)
            .cloned()
            .collect()
    }

    pub(super) fn move_to(&mut self, order: &[DialAddress], address: &DialAddress) {
        if self.current(order).as_ref() != Some(address) {
            self.position = order.iter().position(|it| it == address).unwrap_or(self.position);
        }
    }

    /// Moves on after an attempt that ended with `code`. `was_stable` is `true` if its stream had
    /// been open for some time.
    pub(super) fn advance(&mut self, order: &[DialAddress], code: Code, was_stable: bool) {
        self.was_rejected = !was_stable && (self.was_rejected || code == Code::FailedPrecondition);
        let is_gateway = self.current(order).is_some_and(|it| it.is_local_gateway);
        // A gateway balances over the peer's servers, and Consul's followers reject streams.
        if is_gateway
            && code == Code::FailedPrecondition
            && self.follower_retries < MAX_FOLLOWER_RETRIES
        {
            self.follower_retries += 1;
            return;
        }
        self.follower_retries = 0;
        // The direct addresses are only a fallback, and probably time out.
        let restarts = was_stable && order.first().is_some_and(|it| it.is_local_gateway);
        self.position = if restarts { 0 } else { self.position.wrapping_add(1) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_of_one_kind_race_until_a_follower_wins() {
        let order =
            [("gateway", true), ("a", false), ("b", false)].map(|(address, is_local_gateway)| {
                DialAddress { address: address.into(), is_local_gateway }
            });
        let mut cursor = DialCursor::default();
        assert!(cursor.alternatives(&order).is_empty());
        cursor.move_to(&order, &order[2]);
        assert_eq!(cursor.alternatives(&order), order[1..2]);
        cursor.move_to(&order, &order[1]);
        cursor.advance(&order, Code::FailedPrecondition, false);
        assert!(cursor.alternatives(&order).is_empty());
    }

    #[test]
    fn leaves_a_gateway_only_when_it_fails() {
        let order = [("gateway", true), ("peer", false)].map(|(address, is_local_gateway)| {
            DialAddress { address: address.into(), is_local_gateway }
        });
        let mut cursor = DialCursor::default();
        let mut next = |code, was_stable| {
            cursor.advance(&order, code, was_stable);
            cursor.current(&order).unwrap().address.to_string()
        };
        assert_eq!(next(Code::Unavailable, true), "gateway");
        for _ in 0..MAX_FOLLOWER_RETRIES {
            assert_eq!(next(Code::FailedPrecondition, false), "gateway");
        }
        assert_eq!(next(Code::FailedPrecondition, false), "peer");
        assert_eq!(next(Code::FailedPrecondition, false), "gateway");
        assert_eq!(next(Code::Unavailable, false), "peer");
    }
}
