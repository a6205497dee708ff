//! Limits on pending handshakes and open connections, per client and in total.

use std::{
    collections::{BTreeMap, HashMap},
    net::{IpAddr, Ipv6Addr},
    sync::Arc,
};

use parking_lot::{Mutex, MutexGuard};
use tokio_util::sync::CancellationToken;

use crate::limits::Limits;

/// The key under which connections are counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Client {
    Address(IpAddr),
    /// The streams of a peering's tunnels. Several peerings may share a forward proxy's address.
    Peering(u64),
}

/// Connection accounting for all active clients.
#[derive(Debug)]
pub(crate) struct ClientLimiter {
    max_handshakes: usize,
    max_total_handshakes: usize,
    max_connections: usize,
    table: Mutex<ClientTable>,
}

#[derive(Debug, Default)]
struct ClientTable {
    next_id: u64,
    clients: HashMap<Client, ClientState>,
    /// The pending handshakes of all clients, oldest first.
    pending_handshakes: BTreeMap<u64, CancellationToken>,
}

#[derive(Debug, Default)]
struct ClientState {
    /// Cancellation tokens of this client's pending handshakes, keyed by increasing ID so that the
    /// oldest comes first.
    pending_handshakes: BTreeMap<u64, CancellationToken>,
    open_connections: usize,
}

/// A slot for a pending handshake, released on drop.
#[derive(Debug)]
pub(crate) struct HandshakePermit {
    clients: Arc<ClientLimiter>,
    key: Client,
    id: u64,
    /// Cancellation token that fires when this handshake is evicted by a newer one.
    pub(crate) evicted: CancellationToken,
}

/// A slot for an authorized connection, released on drop.
#[derive(Debug)]
pub(crate) struct ConnectionPermit {
    clients: Arc<ClientLimiter>,
    key: Client,
}

impl ClientLimiter {
    pub(crate) fn new(limits: &Limits) -> Arc<Self> {
        let Limits { max_handshakes, max_total_handshakes, max_connections, .. } = *limits;
        Arc::new(Self {
            max_handshakes: max_handshakes.max(1),
            max_total_handshakes: max_total_handshakes.max(1),
            max_connections,
            table: Mutex::default(),
        })
    }

    /// Reserves a handshake slot, evicting the client's oldest handshake if necessary. Returns
    /// `None` if the client is at its connection limit.
    pub(crate) fn begin_handshake(
        self: &Arc<Self>,
        client: impl Into<Client>,
    ) -> Option<HandshakePermit> {
        let key = client.into();
        let evicted = CancellationToken::new();
        let mut table = self.lock();
        table.next_id += 1;
        let id = table.next_id;
        let client = table.clients.entry(key).or_default();
        if client.open_connections >= self.max_connections {
            return None;
        }

        // Evict the client's own oldest handshake if it is at its limit. Otherwise, if the proxy is
        // at its total limit, evict the oldest handshake of any client.
        let is_full = client.pending_handshakes.len() >= self.max_handshakes;
        let own_oldest = is_full.then(|| client.pending_handshakes.pop_first()).flatten();
        client.pending_handshakes.insert(id, evicted.clone());
        let pending = &mut table.pending_handshakes;
        let is_full = pending.len() >= self.max_total_handshakes;
        if let Some((id, oldest)) = own_oldest.or_else(|| is_full.then(|| pending.pop_first())?) {
            pending.remove(&id);
            oldest.cancel();
        }
        pending.insert(id, evicted.clone());
        Some(HandshakePermit { clients: Arc::clone(self), key, id, evicted })
    }

    fn lock(&self) -> MutexGuard<'_, ClientTable> {
        self.table.lock()
    }

    fn update(&self, key: Client, change: impl FnOnce(&mut ClientState)) {
        let mut table = self.lock();
        let Some(client) = table.clients.get_mut(&key) else { return };
        change(client);
        if client.open_connections == 0 && client.pending_handshakes.is_empty() {
            table.clients.remove(&key);
        }
    }
}

impl HandshakePermit {
    /// Converts the handshake slot into a connection slot.
    pub(crate) fn into_connection_permit(self) -> ConnectionPermit {
        let permit = ConnectionPermit { clients: Arc::clone(&self.clients), key: self.key };
        self.clients.update(self.key, |client| client.open_connections += 1);
        permit
    }
}

impl Drop for HandshakePermit {
    fn drop(&mut self) {
        self.clients.lock().pending_handshakes.remove(&self.id);
        self.clients.update(self.key, |client| drop(client.pending_handshakes.remove(&self.id)));
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        self.clients.update(self.key, |client| {
            client.open_connections = client.open_connections.saturating_sub(1)
        });
    }
}

/// All IPv6 addresses in one /64 prefix count as a single client.
impl From<IpAddr> for Client {
    fn from(address: IpAddr) -> Self {
        Self::Address(match address.to_canonical() {
            IpAddr::V6(address) => {
                let [a, b, c, d, ..] = address.segments();
                Ipv6Addr::new(a, b, c, d, 0, 0, 0, 0).into()
            }
            address @ IpAddr::V4(_) => address,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn clients() -> Arc<ClientLimiter> {
        ClientLimiter::new(&Limits { max_handshakes: 2, max_connections: 1, ..Limits::default() })
    }

    #[test]
    fn evicts_oldest_handshake() {
        let clients = clients();
        let address = IpAddr::from([10, 0, 0, 1]);
        let first = clients.begin_handshake(address).unwrap();
        let second = clients.begin_handshake(address).unwrap();
        let other = clients.begin_handshake(IpAddr::from([10, 0, 0, 2])).unwrap();
        assert!(!first.evicted.is_cancelled());
        let third = clients.begin_handshake(address).unwrap();
        assert!(first.evicted.is_cancelled());
        assert!([&second, &third, &other].iter().all(|permit| !permit.evicted.is_cancelled()));
    }

    #[test]
    fn bounds_handshakes_of_all_addresses() {
        let clients = ClientLimiter::new(&Limits { max_total_handshakes: 3, ..Limits::default() });
        let begin = |host| clients.begin_handshake(IpAddr::from([10, 0, 0, host])).unwrap();
        let permits = [1, 2, 3, 4, 5].map(begin);
        let evicted = permits.each_ref().map(|permit| permit.evicted.is_cancelled());
        assert_eq!(evicted, [true, true, false, false, false]);
        drop(permits);
        assert!(clients.lock().pending_handshakes.is_empty());
    }

    #[test]
    fn rejects_connections_over_limit_until_one_closes() {
        let clients = clients();
        let [address, neighbour] =
            ["2001:db8::1", "2001:db8::2"].map(|text| text.parse::<IpAddr>().unwrap());
        let permit = clients.begin_handshake(address).unwrap().into_connection_permit();
        assert!(clients.begin_handshake(neighbour).is_none());
        drop(permit);
        drop(clients.begin_handshake(neighbour).unwrap());
        assert!(clients.lock().clients.is_empty());
    }
}
