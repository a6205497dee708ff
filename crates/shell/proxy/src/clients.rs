//! Per-address limits on pending handshakes and open connections.

use std::{
    collections::{BTreeMap, HashMap},
    net::{IpAddr, Ipv6Addr},
    sync::Arc,
};

use parking_lot::{Mutex, MutexGuard};
use tokio_util::sync::CancellationToken;

use crate::limits::Limits;

/// Connection accounting for all active client addresses.
#[derive(Debug)]
pub(crate) struct Clients {
    half_open: usize,
    open: usize,
    all: Mutex<All>,
}

#[derive(Debug, Default)]
struct All {
    next: u64,
    clients: HashMap<IpAddr, Client>,
}

#[derive(Debug, Default)]
struct Client {
    /// Pending handshakes, oldest first.
    half_open: BTreeMap<u64, CancellationToken>,
    open: usize,
}

/// A slot for a pending handshake, released on drop.
#[derive(Debug)]
pub(crate) struct Newcomer {
    clients: Arc<Clients>,
    address: IpAddr,
    number: u64,
    /// Cancelled when this handshake is evicted by a newer one.
    pub(crate) evicted: CancellationToken,
}

/// A slot for an authorized connection, released on drop.
#[derive(Debug)]
pub(crate) struct Guest {
    clients: Arc<Clients>,
    address: IpAddr,
}

impl Clients {
    pub(crate) fn new(limits: &Limits) -> Arc<Self> {
        let Limits { half_open, open, .. } = *limits;
        Arc::new(Self { half_open: half_open.max(1), open, all: Mutex::default() })
    }

    /// Reserves a handshake slot, evicting the client's oldest handshake if necessary. Returns
    /// `None` if the client is at its connection limit.
    pub(crate) fn enter(self: &Arc<Self>, address: IpAddr) -> Option<Newcomer> {
        let address = whole(address);
        let evicted = CancellationToken::new();
        let mut all = self.locked();
        all.next += 1;
        let number = all.next;
        let client = all.clients.entry(address).or_default();
        if client.open >= self.open {
            return None;
        }
        if client.half_open.len() >= self.half_open
            && let Some((_, oldest)) = client.half_open.pop_first()
        {
            oldest.cancel();
        }
        client.half_open.insert(number, evicted.clone());
        Some(Newcomer { clients: Arc::clone(self), address, number, evicted })
    }

    fn locked(&self) -> MutexGuard<'_, All> {
        self.all.lock()
    }

    fn leave(&self, address: IpAddr, leave: impl FnOnce(&mut Client)) {
        let mut all = self.locked();
        let Some(client) = all.clients.get_mut(&address) else { return };
        leave(client);
        if client.open == 0 && client.half_open.is_empty() {
            all.clients.remove(&address);
        }
    }
}

impl Newcomer {
    /// Converts the handshake slot into a connection slot.
    pub(crate) fn let_in(self) -> Guest {
        let guest = Guest { clients: Arc::clone(&self.clients), address: self.address };
        self.clients.leave(self.address, |client| client.open += 1);
        guest
    }
}

impl Drop for Newcomer {
    fn drop(&mut self) {
        self.clients.leave(self.address, |client| drop(client.half_open.remove(&self.number)));
    }
}

impl Drop for Guest {
    fn drop(&mut self) {
        self.clients.leave(self.address, |client| client.open = client.open.saturating_sub(1));
    }
}

/// Normalizes an address for accounting. An IPv6 /64 counts as one client.
fn whole(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => {
            let [a, b, c, d, ..] = address.segments();
            Ipv6Addr::new(a, b, c, d, 0, 0, 0, 0).into()
        }
        address @ IpAddr::V4(_) => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn clients() -> Arc<Clients> {
        Clients::new(&Limits { half_open: 2, open: 1, ..Limits::default() })
    }

    #[test]
    fn evicts_oldest_handshake() {
        let clients = clients();
        let address = "10.0.0.1".parse().unwrap();
        let first = clients.enter(address).unwrap();
        let second = clients.enter(address).unwrap();
        let other = clients.enter("10.0.0.2".parse().unwrap()).unwrap();
        assert!(!first.evicted.is_cancelled());
        let third = clients.enter(address).unwrap();
        assert!(first.evicted.is_cancelled());
        assert!([&second, &third, &other].iter().all(|one| !one.evicted.is_cancelled()));
    }

    #[test]
    fn rejects_connections_over_limit_until_one_closes() {
        let clients = clients();
        let [address, neighbour] = ["2001:db8::1", "2001:db8::2"].map(|text| text.parse().unwrap());
        let guest = clients.enter(address).unwrap().let_in();
        assert!(clients.enter(neighbour).is_none());
        drop(guest);
        drop(clients.enter(neighbour).unwrap());
        assert!(clients.locked().clients.is_empty());
    }
}
