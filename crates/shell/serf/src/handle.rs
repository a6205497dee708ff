//! The handle through which the agent uses its gossip pool.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use gossip::{
    ConfigError, EventTooLarge, ForceLeaveError, KeyOperation, KeyReport, PoolState, QueryError,
    Stats, Tags, UserEvent,
};
use model::{Keyring, NodeName, Str, coordinate::Coordinate, member::Members};
use tokio::{
    net::{TcpListener, UdpSocket},
    sync::{broadcast, watch},
    time::Instant,
};

use crate::{
    driver,
    error::JoinError,
    keyring,
    options::{KnownMember, SerfOptions, SharedKeys},
    rejoin,
    requests::{self, Responder},
    shared::Shared,
    stream,
};

/// Time in which a member must answer to prevent a forced leave.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const UDP_TEST_ATTEMPTS: usize = 10;
const UDP_TEST_INTERVAL: Duration = Duration::from_millis(250);

/// A running member of a gossip pool. Clones share the member, which runs until
/// [`Serf::shutdown`].
#[derive(Clone, Debug)]
pub struct Serf(Arc<Shared>);

impl Serf {
    /// Starts a pool that holds only this member. Must be called inside a Tokio runtime.
    pub fn start(
        options: SerfOptions,
        udp: UdpSocket,
        tcp: TcpListener,
    ) -> Result<Self, ConfigError> {
        let (shared, queues) = Shared::new(options, udp)?;
        shared.spawn(driver::run(shared.clone()));
        shared.spawn(stream::accept(shared.clone(), tcp));
        shared.spawn(stream::dial_requested(shared.clone(), queues.dials));
        shared.spawn(keyring::serve(shared.clone(), queues.key_queries));
        shared.spawn(rejoin::run(shared.clone()));
        Ok(Self(shared))
    }

    /// Returns all members, including this one. Changes that gossip brings are coalesced for up to
    /// 50 ms; those made through this handle are visible when the call returns.
    pub fn members(&self) -> watch::Receiver<Members> {
        self.0.members.subscribe()
    }

    /// Returns this member's state. [`PoolState::NameLost`] means that gossip has stopped.
    pub fn state(&self) -> watch::Receiver<PoolState> {
        self.0.pool_state.subscribe()
    }

    /// Returns the members to persist and pass as [`SerfOptions::rejoin`] after a restart: all
    /// others that have not left, and former members that have yet to be contacted.
    pub fn known_members(&self) -> Vec<KnownMember> {
        rejoin::known_members(&self.0)
    }

    /// Exchanges state with the member at `address`, which merges the two pools. Takes at most 10
    /// seconds. User events from before the first join are not delivered.
    pub async fn join(&self, address: SocketAddr) -> Result<(), JoinError> {
        stream::join(&self.0, address).await
    }

    /// Announces a graceful leave and waits until it has spread: about two seconds, at most
    /// eleven, and no time without other living members. Call [`Serf::shutdown`] afterwards.
    pub async fn leave(&self) {
        self.0.update_and_publish(|pool, now| pool.leave(now));
        let mut state = self.state();
        let left = state.wait_for(|state| matches!(state, PoolState::Left | PoolState::NameLost));
        self.0.stop.run_until_cancelled(left).await;
    }

    /// Marks a failed member as left on all members. With `prune`, they also forget it.
    pub fn force_leave(&self, name: &str, prune: bool) -> Result<(), ForceLeaveError> {
        self.0.update_and_publish(|pool, now| pool.force_leave(name, prune, now))
    }

    /// Like [`Self::force_leave`], and also accepts a member whose failure has yet to be detected.
    pub async fn probe_and_force_leave(
        &self,
        name: &str,
        prune: bool,
    ) -> Result<(), ForceLeaveError> {
        if let Some((address, ping)) = self.0.update(|pool, _| pool.ping_for(name))
            && !Box::pin(stream::is_acked(&self.0, address, ping, PROBE_TIMEOUT)).await
        {
            self.0.update_and_publish(|pool, now| pool.force_leave_unresponsive(name, prune, now));
            return Ok(());
        }
        self.force_leave(name, prune)
    }

    /// See [`gossip::Pool::unknown_left`]. A new name wakes the receivers of [`Self::members`].
    pub fn unknown_left(&self) -> Vec<Str> {
        self.0.update(|pool, now| pool.unknown_left(now))
    }

    /// Replaces all of this member's tags.
    pub fn set_tags(&self, tags: Tags) -> Result<(), ConfigError> {
        self.0.update_and_publish(|pool, now| pool.set_tags(tags, now))
    }

    /// Broadcasts an event to all members, including this one. The name is sent as given, so the
    /// caller adds Consul's `consul:event:` prefix.
    pub fn user_event(&self, name: &str, payload: &[u8]) -> Result<(), EventTooLarge> {
        self.0.update(|pool, _| pool.user_event(name, payload))
    }

    /// Subscribes to user events. A receiver that falls 512 events behind loses the oldest.
    pub fn events(&self) -> broadcast::Receiver<UserEvent> {
        self.0.events.subscribe()
    }

    /// Runs a keyring operation on all living members; see [`KeyReport::error`] for the outcome.
    /// [`KeyOperation::Use`] changes nothing unless every living member confirms that it has the
    /// key. Each response is also sent through `relay_factor` other members.
    pub async fn keyring(
        &self,
        operation: KeyOperation,
        relay_factor: u8,
    ) -> Result<KeyReport, QueryError> {
        keyring::run(&self.0, operation, relay_factor).await
    }

    /// Lists the keys of the members that respond within `limit`.
    pub async fn list_keys(&self, limit: Duration) -> Result<KeyReport, QueryError> {
        keyring::list(&self.0, limit).await
    }

    /// Installs the keys that the servers manage, and keeps the `excluded` names and node IDs out
    /// of the pool. Empty `keys` end the management, and leave the installed keys in place.
    ///
    /// # Errors
    /// Fails if the keys cannot be saved. They take effect anyway, and the next call retries.
    pub async fn manage(
        &self,
        keys: Keyring,
        excluded: Vec<(NodeName, Str)>,
    ) -> Result<(), String> {
        self.0.update_and_publish(|pool, now| pool.exclude(excluded, now));
        keyring::manage(&self.0, keys).await
    }

    /// Returns `true` if the servers manage the keys, so that gossip can neither change nor read
    /// them.
    pub fn is_managed(&self) -> bool {
        self.0.is_managed.load(Ordering::Acquire)
    }

    /// Makes the keys of the members at these addresses equal `keys`, by queries that no other
    /// member sees. Returns the members that have confirmed it.
    pub async fn send_keys(
        &self,
        keys: &Keyring,
        targets: BTreeMap<Str, SocketAddr>,
    ) -> BTreeSet<Str> {
        keyring::send(&self.0, keys, targets).await
    }

    /// Serves the [requests](Self::request) of other members. Only the first call has an effect.
    pub fn set_responder(&self, responder: Arc<dyn Responder>) {
        self.0.responder.get_or_init(|| responder);
    }

    /// Returns the response of the member at `address`, or `None` if it serves no requests.
    pub async fn request(
        &self,
        address: SocketAddr,
        payload: &[u8],
        limit: Duration,
    ) -> Result<Option<Vec<u8>>, JoinError> {
        let response =
            Box::pin(stream::exchange(&self.0, address, || requests::wrap(payload), limit)).await;
        requests::read_response(address, response.map(|it| it.message))
    }

    /// Returns `true` if a living member acknowledges a ping over TCP within `limit`.
    pub async fn responds(&self, name: &str, limit: Duration) -> bool {
        let Some((address, ping)) = self.0.update(|pool, _| pool.ping_for(name)) else {
            return false;
        };
        Box::pin(stream::is_acked(&self.0, address, ping, limit)).await
    }

    /// Returns the target of each recent probe that was acknowledged only over TCP.
    pub fn udp_failures(&self) -> Vec<String> {
        self.0.warnings.udp_failures(self.0.options.config.timing.probe_interval)
    }

    /// Returns this member's network coordinate, or `None` if coordinates are disabled.
    pub fn coordinate(&self) -> Option<Coordinate> {
        self.0.read(|pool| pool.coordinate().cloned())
    }

    /// Returns the figures of the `serf_lan` section of `consul info`.
    pub fn stats(&self) -> Stats {
        self.0.read(gossip::Pool::stats)
    }

    /// Returns a view of the keys that follows every change, for [`SerfOptions::key_source`].
    pub fn keys(&self) -> SharedKeys {
        self.0.keys.clone()
    }

    pub fn is_encrypted(&self) -> bool {
        self.0.envelope().cipher.is_some()
    }

    /// Returns the installed keys, the primary key first.
    pub fn installed_keys(&self) -> Vec<model::GossipKey> {
        self.0.keyring().keys().to_vec()
    }

    /// Returns the number of installed keys.
    pub fn key_count(&self) -> usize {
        self.0.envelope().cipher.as_ref().map_or(0, |cipher| cipher.keyring.keys().len())
    }

    /// Returns up to 16 addresses whose gossip could not be decrypted in the last 90 seconds.
    pub fn undecryptable_senders(&self) -> Vec<IpAddr> {
        self.0.undecryptable.recent(Instant::now())
    }

    /// Tests UDP to a host that is about to join: sends it a datagram, and returns `true` if the
    /// host echoes it to the gossip port. The datagram is not encrypted, because the host has no
    /// key yet.
    pub async fn test_udp(&self, host: SocketAddr) -> bool {
        let nonce: [u8; 16] = rand::random();
        let mut echoes = self.0.udp_echoes.subscribe();
        for _ in 0..UDP_TEST_ATTEMPTS {
            self.0.send_packet(host, &[model::join::UDP_TEST_PREFIX, nonce.as_slice()].concat());
            let echo = async { while echoes.recv().await != Ok(nonce) {} };
            if tokio::time::timeout(UDP_TEST_INTERVAL, echo).await.is_ok() {
                return true;
            }
        }
        false
    }

    /// Stops all tasks without announcing a leave. The UDP socket closes with the last handle.
    pub async fn shutdown(&self) {
        self.0.stop.cancel();
        self.0.tasks.close();
        self.0.tasks.wait().await;
    }
}
