//! A client agent's choice of server, and the highest index that it has seen.
//!
//! The live servers from gossip form a queue. The first is in use, the second has a connection
//! ready, and one that fails moves to the end.

use std::{
    collections::{BTreeSet, VecDeque},
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

use model::{
    Str,
    member::{MemberStatus, Members, tag},
};
use parking_lot::{Mutex, MutexGuard};
use raft::rt::{self, Instant, channel::watch};

use crate::{
    RpcError,
    forward::{Route, ServerRoute},
};

/// Time for which a healthy server may finish its requests after the agent has chosen another.
const DRAIN_TIME: Duration = Duration::from_secs(1);

/// Clones share the queue and the position.
#[derive(Clone, Debug)]
pub(super) struct Servers(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    datacenter: Str,
    queue: Mutex<Queue>,
    in_use: watch::Sender<Option<SocketAddr>>,
    position: Mutex<Position>,
}

#[derive(Debug)]
struct Queue {
    members: watch::Receiver<Members>,
    addresses: VecDeque<SocketAddr>,
    /// The last server that was replaced although it was healthy, and the end of its drain time.
    draining: Option<(SocketAddr, Instant)>,
}

/// The progress of the cluster's log, as far as this agent knows it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Position {
    /// Incremented when the log turns out to be shorter than it was, as after the recovery of a
    /// cluster that lost its quorum. Indexes of different epochs are not comparable.
    pub(super) epoch: u64,
    /// The highest index in any reply.
    pub(super) seen: u64,
    /// The highest index in a reply to a write.
    pub(super) written: u64,
}

impl Servers {
    pub(super) fn new(datacenter: Str, mut members: watch::Receiver<Members>) -> Self {
        members.mark_changed();
        Self(Arc::new(Shared {
            datacenter,
            queue: Mutex::new(Queue { members, addresses: VecDeque::new(), draining: None }),
            in_use: watch::Sender::default(),
            position: Mutex::default(),
        }))
    }

    /// Returns the servers in order of preference.
    pub(super) fn all(&self) -> Vec<SocketAddr> {
        self.queue().addresses.iter().copied().collect()
    }

    pub(super) fn count(&self) -> usize {
        self.queue().addresses.len()
    }

    /// Returns the preferred server other than `server`.
    pub(super) fn alternative(&self, server: SocketAddr) -> Option<SocketAddr> {
        self.queue().addresses.iter().copied().find(|other| *other != server)
    }

    /// Returns the server in use.
    pub(super) fn require(&self) -> Result<SocketAddr, RpcError> {
        self.target().ok_or(RpcError::NoServers)
    }

    pub(super) fn prefer(&self, server: SocketAddr) {
        let mut queue = self.queue();
        if let Some(position) = queue.addresses.iter().position(|other| *other == server) {
            queue.addresses.rotate_left(position);
            self.publish(&queue);
        }
    }

    /// Like [`Self::prefer`], but gives the requests in flight `DRAIN_TIME` to finish on the
    /// previous server before they are resent.
    pub(super) fn drain_to(&self, server: SocketAddr) {
        let replaced = self.target().filter(|in_use| *in_use != server);
        self.queue().draining = replaced.map(|replaced| (replaced, rt::now() + DRAIN_TIME));
        self.prefer(server);
    }

    /// Resolves when the server in use is not `server`.
    pub(super) async fn replaced(&self, server: Option<SocketAddr>) {
        drop(self.0.in_use.subscribe().wait_for(|in_use| *in_use != server).await);
    }

    pub(super) fn position(&self) -> Position {
        *self.0.position.lock()
    }

    /// Records the applied index in the reply to a read that was sent at position `sent`, and
    /// returns the reply's epoch. `is_current` is set if the server had every acknowledged write.
    pub(super) fn observe_read(&self, sent: Position, applied: u64, is_current: bool) -> u64 {
        let mut position = self.0.position.lock();
        if sent.epoch != position.epoch {
            return if is_current { position.epoch } else { sent.epoch };
        }
        if is_current && applied < sent.seen {
            tracing::warn!(
                index = applied,
                highest_index_seen = sent.seen,
                "the cluster's index went backwards; its servers were recovered or replaced"
            );
            *position = Position { epoch: sent.epoch + 1, seen: applied, written: applied };
        }
        position.seen = position.seen.max(applied);
        position.epoch
    }

    /// Locks the queue, after bringing it up to date with gossip.
    fn queue(&self) -> MutexGuard<'_, Queue> {
        let mut queue = self.0.queue.lock();
        if queue.members.has_changed().unwrap_or(false) {
            let mut live = live_servers(&queue.members.borrow_and_update(), &self.0.datacenter);
            queue.addresses.retain(|address| live.remove(address));
            // A random position spreads the agents over the servers. The server in use stays.
            let fixed = usize::from(!queue.addresses.is_empty());
            for address in live {
                let position = fixed + random_below(queue.addresses.len() + 1 - fixed);
                queue.addresses.insert(position, address);
            }
            self.publish(&queue);
        }
        queue
    }

    fn publish(&self, queue: &Queue) {
        let first = queue.addresses.front().copied();
        if self.0.in_use.send_if_modified(|in_use| std::mem::replace(in_use, first) != first) {
            tracing::debug!(server = ?first, "changed the server in use");
        }
    }
}

impl Route for Servers {
    type Target = SocketAddr;

    fn target(&self) -> Option<SocketAddr> {
        self.queue().addresses.front().copied()
    }

    fn changed(&self) -> impl Future<Output = ()> + Send {
        self.replaced(*self.0.in_use.borrow())
    }

    fn address(&self, server: &SocketAddr) -> Option<SocketAddr> {
        Some(*server)
    }

    fn is_draining(&self, server: &SocketAddr) -> bool {
        self.queue().draining.is_some_and(|(draining, end)| draining == *server && rt::now() < end)
    }

    fn failed(&self, server: &SocketAddr) {
        let mut queue = self.queue();
        // Fail over only from the current server, so that concurrent failures rotate once.
        if queue.addresses.front() == Some(server) {
            queue.addresses.rotate_left(1);
            self.publish(&queue);
        }
    }

    fn no_target(&self) -> RpcError {
        RpcError::NoServers
    }

    fn unreachable(&self, cause: &str) -> RpcError {
        RpcError::Unavailable(format!("the write was not sent: {cause}"))
    }
}

impl ServerRoute for Servers {
    fn known_index(&self) -> u64 {
        self.position().seen
    }

    fn observe_index(&self, index: u64) {
        let mut position = self.0.position.lock();
        position.seen = position.seen.max(index);
        position.written = position.written.max(index);
    }
}

fn live_servers(members: &Members, datacenter: &str) -> BTreeSet<SocketAddr> {
    let usable = members.values().filter(|member| {
        member.status == MemberStatus::Alive && member.tag(tag::DATACENTER) == Some(datacenter)
    });
    usable.filter_map(|member| member.server_address()).collect()
}

/// Returns a random number below `bound`, or 0 if `bound` is 0.
pub(super) fn random_below(bound: usize) -> usize {
    usize::try_from(rt::random() >> 32).unwrap_or(0).checked_rem(bound).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use model::member::{IMPLEMENTATION, Member, SERVER_ROLE};

    use super::*;

    fn server(host: u8, status: MemberStatus, changes: &[(&str, &str)]) -> (Str, Arc<Member>) {
        let tags = [
            (tag::ROLE, SERVER_ROLE),
            (tag::IMPLEMENTATION, IMPLEMENTATION),
            (tag::DATACENTER, "dc1"),
            (tag::RPC_PORT, "8300"),
        ];
        let tags = tags.iter().chain(changes).map(|&(name, value)| (name.into(), value.into()));
        let (name, address) = (Str::from(host.to_string()), ([10, 0, 0, host], 8301).into());
        let member = Member { name, address, tags: tags.collect(), status, versions: [0; 6] };
        (member.name.clone(), Arc::new(member))
    }

    #[test]
    fn uses_only_live_proconsul_servers_of_its_datacenter() {
        let members = watch::Sender::<Members>::default();
        let servers = Servers::new("dc1".into(), members.subscribe());
        assert_eq!(servers.require(), Err(RpcError::NoServers));
        members.send_replace(Arc::new(
            [
                server(1, MemberStatus::Alive, &[]),
                server(2, MemberStatus::Failed, &[]),
                server(3, MemberStatus::Leaving, &[]),
                server(4, MemberStatus::Alive, &[(tag::IMPLEMENTATION, "")]),
                server(5, MemberStatus::Alive, &[(tag::DATACENTER, "dc2")]),
                server(6, MemberStatus::Alive, &[(tag::ROLE, "node"), (tag::RPC_PORT, "")]),
            ]
            .into(),
        ));
        assert_eq!(servers.all(), [SocketAddr::from(([10, 0, 0, 1], 8300))]);
    }

    #[test]
    fn simultaneous_failures_change_the_server_once() {
        let alive =
            |count| Arc::new((1..=count).map(|n| server(n, MemberStatus::Alive, &[])).collect());
        let members = watch::Sender::<Members>::new(alive(3));
        let servers = Servers::new("dc1".into(), members.subscribe());
        let order = servers.all();
        servers.failed(&order[0]);
        servers.failed(&order[0]);
        assert_eq!(servers.all(), [order[1], order[2], order[0]]);
        members.send_replace(alive(50));
        assert_eq!(servers.require(), Ok(order[1]), "new servers do not displace the one in use");
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_healthy_server_drains_and_only_briefly() {
        let alive = (1..=3).map(|n| server(n, MemberStatus::Alive, &[])).collect();
        let members = watch::Sender::<Members>::new(Arc::new(alive));
        let servers = Servers::new("dc1".into(), members.subscribe());
        let order = servers.all();
        servers.failed(&order[0]);
        assert!(!servers.is_draining(&order[0]));
        servers.drain_to(order[2]);
        assert_eq!(servers.require(), Ok(order[2]));
        assert!(servers.is_draining(&order[1]));
        rt::sleep(DRAIN_TIME).await;
        assert!(!servers.is_draining(&order[1]));
    }

    #[test]
    fn only_a_current_server_can_lower_the_position() {
        let servers = Servers::new("dc1".into(), watch::Sender::default().subscribe());
        servers.observe_index(100);
        let sent = servers.position();
        assert_eq!((servers.observe_read(sent, 90, false), servers.known_index()), (0, 100));
        assert_eq!((servers.observe_read(sent, 7, true), servers.known_index()), (1, 7));
        assert_eq!((servers.observe_read(sent, 100, false), servers.known_index()), (0, 7));
    }
}
