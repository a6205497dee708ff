//! How much each client address has: handshakes under way, and open connections.

use std::{
    collections::{BTreeMap, HashMap},
    net::{IpAddr, Ipv6Addr},
    sync::Arc,
};

use parking_lot::{Mutex, MutexGuard};
use tokio_util::sync::CancellationToken;

use crate::limits::Limits;

/// All clients that have anything.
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
    /// Oldest first.
    half_open: BTreeMap<u64, CancellationToken>,
    open: usize,
}

/// A client that has yet to show who it is. Gives its place back when dropped.
#[derive(Debug)]
pub(crate) struct Newcomer {
    clients: Arc<Clients>,
    address: IpAddr,
    number: u64,
    /// Cancelled when it has to make room for another.
    pub(crate) evicted: CancellationToken,
}

/// A client that was let in. Gives its place back when dropped.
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

    /// A place for one more handshake, if need be that of the client's oldest one. `None` when the
    /// client has as many open connections as it may.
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
    /// It has shown who it is.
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

/// One client may have 2^64 addresses of IPv6: they count as one.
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
    fn the_oldest_handshake_makes_room() {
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
    fn one_connection_too_many_is_refused_until_another_ends() {
        let clients = clients();
        let [address, neighbour] = ["2001:db8::1", "2001:db8::2"].map(|text| text.parse().unwrap());
        let guest = clients.enter(address).unwrap().let_in();
        assert!(clients.enter(neighbour).is_none());
        drop(guest);
        drop(clients.enter(neighbour).unwrap());
        assert!(clients.locked().clients.is_empty());
    }
}
