//! A limit on what all unauthorized callers may hold together: bytes of requests, or connections.
//!
//! A caller takes a [`Reservation`], grows it as data arrives, and drops it once it is authorized.
//! Rejecting newcomers at the limit would let one client lock out all others. The budget therefore
//! revokes the largest reservation of the address that holds the most, and the oldest among equals.

use std::{cmp::Reverse, collections::BTreeMap, net::IpAddr, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

/// Maximum size of all unauthorized requests together, in bytes.
pub const MAX_UNAUTHORIZED_BYTES: usize = 64 << 20;
/// Bytes to reserve for the task and the buffers of a request, in addition to its content.
pub const REQUEST_OVERHEAD_BYTES: usize = 16 << 10;
/// Maximum time to wait for an unauthorized request.
pub const UNAUTHORIZED_TIMEOUT: Duration = Duration::from_secs(15);

/// The error of a reservation that was revoked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("too many unfinished requests from this address; retry later")]
pub struct Revoked;

/// A shared limit. Clones draw on the same total.
#[derive(Clone, Debug)]
pub struct Budget(Arc<Mutex<Usage>>);

#[derive(Debug, Default)]
struct Usage {
    limit: usize,
    total: usize,
    last_id: u64,
    clients: BTreeMap<IpAddr, ClientUsage>,
}

#[derive(Debug, Default)]
struct ClientUsage {
    total: usize,
    reservations: BTreeMap<u64, (usize, CancellationToken)>,
}

impl Usage {
    fn remove(&mut self, address: IpAddr, id: u64) -> Option<CancellationToken> {
        let client = self.clients.get_mut(&address)?;
        let (amount, revoked) = client.reservations.remove(&id)?;
        client.total -= amount;
        self.total -= amount;
        if client.reservations.is_empty() {
            self.clients.remove(&address);
        }
        Some(revoked)
    }

    fn remove_largest(&mut self) -> Option<CancellationToken> {
        let (&address, client) = self.clients.iter().max_by_key(|(_, client)| {
            (client.total, Reverse(client.reservations.keys().next().copied()))
        })?;
        let (&id, _) =
            client.reservations.iter().max_by_key(|(id, (amount, _))| (*amount, Reverse(**id)))?;
        self.remove(address, id)
    }
}

impl Default for Budget {
    fn default() -> Self {
        Self::new(MAX_UNAUTHORIZED_BYTES)
    }
}

impl Budget {
    pub fn new(limit: usize) -> Self {
        Self(Arc::new(Mutex::new(Usage { limit, ..Usage::default() })))
    }

    /// Returns an empty reservation. If it is revoked, `revoked` is cancelled, and the caller must
    /// free what it holds without waiting for more input.
    pub fn reserve(&self, address: IpAddr, revoked: CancellationToken) -> Reservation {
        let address = match address.to_canonical() {
            // One host can use every address of its /64.
            IpAddr::V6(ip) => IpAddr::V6((ip.to_bits() & (u128::MAX << 64)).into()),
            ip => ip,
        };
        let mut usage = self.0.lock();
        usage.last_id += 1;
        let id = usage.last_id;
        usage.clients.entry(address).or_default().reservations.insert(id, (0, revoked));
        Reservation { budget: self.clone(), address, id }
    }

    /// Returns the sum of all reservations.
    pub fn used(&self) -> usize {
        self.0.lock().total
    }
}

/// A share of a [`Budget`], returned on drop.
#[derive(Debug)]
pub struct Reservation {
    budget: Budget,
    address: IpAddr,
    id: u64,
}

impl Reservation {
    /// Adds `amount`, and revokes reservations until the total is within the limit.
    ///
    /// # Errors
    /// Fails if this reservation is revoked, now or earlier.
    pub fn grow(&self, amount: usize) -> Result<(), Revoked> {
        let mut usage = self.budget.0.lock();
        let amount = amount.min(usize::MAX - usage.total);
        let client = usage.clients.get_mut(&self.address).ok_or(Revoked)?;
        client.reservations.get_mut(&self.id).ok_or(Revoked)?.0 += amount;
        client.total += amount;
        usage.total += amount;
        while usage.total > usage.limit
            && let Some(revoked) = usage.remove_largest()
        {
            revoked.cancel();
        }
        let client = usage.clients.get(&self.address).ok_or(Revoked)?;
        if client.reservations.contains_key(&self.id) { Ok(()) } else { Err(Revoked) }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.budget.0.lock().remove(self.address, self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reserve(budget: &Budget, host: u8, amount: usize) -> (Reservation, CancellationToken) {
        let revoked = CancellationToken::new();
        let reservation = budget.reserve([192, 0, 2, host].into(), revoked.clone());
        assert_eq!(reservation.grow(amount).is_err(), revoked.is_cancelled());
        (reservation, revoked)
    }

    #[test]
    fn revokes_largest_reservation_of_address_that_holds_most() {
        let budget = Budget::new(100);
        let held = [(1, 40), (2, 10), (2, 25), (2, 25), (3, 5)]
            .map(|(host, amount)| reserve(&budget, host, amount));
        let revoked = held.each_ref().map(|(_, revoked)| revoked.is_cancelled());
        assert_eq!(revoked, [false, false, true, false, false]);
        assert_eq!(held[2].0.grow(1), Err(Revoked));
        assert_eq!(budget.used(), 80);
        drop(held);
        assert_eq!(budget.used(), 0);
        assert!(budget.0.lock().clients.is_empty());
    }

    #[test]
    fn oversized_reservation_revokes_only_itself() {
        let budget = Budget::new(100);
        let _small = reserve(&budget, 1, 10);
        assert!(reserve(&budget, 1, usize::MAX).1.is_cancelled());
        assert_eq!(budget.used(), 10);
    }

    #[test]
    fn ipv6_network_counts_as_one_address() {
        let budget = Budget::default();
        let _held = ["2001:db8::1", "2001:db8::2", "2001:db8:0:1::1"]
            .map(|ip| budget.reserve(ip.parse().unwrap(), CancellationToken::new()));
        assert_eq!(budget.0.lock().clients.len(), 2);
    }
}
