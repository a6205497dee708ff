//! The state that the handle and the tasks share, and the execution of the pool's outputs.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    sync::{Arc, OnceLock, atomic::AtomicBool},
    time::Duration,
};

use gossip::{
    ConfigError, Dial, IncomingQuery, Output, Pool, PoolState, QueryError, QueryResult, UserEvent,
    codec::Envelope,
};
use model::{Keyring, member::Members};
use parking_lot::{Mutex, RwLock};
use socket2::SockRef;
use tokio::{
    net::UdpSocket,
    sync::{Notify, Semaphore, broadcast, mpsc, oneshot, watch},
    time::Instant,
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tracing::{debug, error};

use crate::{
    cipher::AesGcm,
    log::{self, Warnings},
    options::{KnownMember, SerfOptions, SharedKeys},
    requests::Responder,
    undecryptable::UndecryptableSenders,
};

/// Minimum time between two publications of the members, each of which copies the map once.
const PUBLISH_INTERVAL: Duration = Duration::from_millis(50);
const MAX_QUEUED_DIALS: usize = 16;
const MAX_QUEUED_KEY_QUERIES: usize = 64;
const MAX_QUEUED_ECHOES: usize = 64;
const MAX_QUEUED_EVENTS: usize = 512;
/// Maximum number of bytes that all incoming streams together may buffer.
const MAX_BUFFERED_BYTES: usize = 64 << 20;
/// Requested size of the socket's receive buffer, which must hold the responses to a query.
const RECEIVE_BUFFER_LEN: usize = 2 << 20;

#[derive(Debug)]
pub(crate) struct Shared {
    /// The options at the start, without the keys and the former members.
    pub(crate) options: SerfOptions,
    state: Mutex<State>,
    pub(crate) keys: SharedKeys,
    pub(crate) udp: UdpSocket,
    pub(crate) local_ip: Option<IpAddr>,
    epoch: Instant,
    /// Wakes the driver when a timer is due earlier than it expects.
    pub(crate) wake: Notify,
    pub(crate) members: watch::Sender<Members>,
    pub(crate) pool_state: watch::Sender<PoolState>,
    pub(crate) events: broadcast::Sender<UserEvent>,
    dials: mpsc::Sender<Dial>,
    key_queries: mpsc::Sender<IncomingQuery>,
    /// Members from before a restart that have yet to reappear.
    pub(crate) former_members: Mutex<Vec<KnownMember>>,
    /// One permit for each byte that incoming streams may buffer.
    pub(crate) buffer_budget: Arc<Semaphore>,
    /// Serializes the encoding and decoding of large states, which bounds their memory.
    pub(crate) codec_permit: Arc<Semaphore>,
    /// Serializes keyring operations, so that none changes keys that another has just checked.
    pub(crate) keyring_permit: Semaphore,
    /// Locked while the keys change. Holds `false` if the keys in use have not been saved.
    pub(crate) is_keyring_saved: tokio::sync::Mutex<bool>,
    pub(crate) is_managed: AtomicBool,
    pub(crate) warnings: Warnings,
    pub(crate) responder: OnceLock<Arc<dyn Responder>>,
    pub(crate) undecryptable: UndecryptableSenders,
    /// The nonces that hosts have returned to [`crate::Serf::test_udp`].
    pub(crate) udp_echoes: broadcast::Sender<[u8; 16]>,
    pub(crate) tasks: TaskTracker,
    pub(crate) stop: CancellationToken,
}

#[derive(Debug)]
struct State {
    pool: Pool,
    members: Members,
    has_unpublished_changes: bool,
    next_publication: Duration,
    /// The time until which the driver sleeps.
    scheduled: Option<Duration>,
    query_waiters: BTreeMap<u32, oneshot::Sender<QueryResult>>,
}

impl State {
    fn next_deadline(&self) -> Option<Duration> {
        let publication = self.has_unpublished_changes.then_some(self.next_publication);
        self.pool.next_deadline().into_iter().chain(publication).min()
    }
}

/// Work that the pool hands to tasks.
pub(crate) struct Queues {
    pub(crate) dials: mpsc::Receiver<Dial>,
    pub(crate) key_queries: mpsc::Receiver<IncomingQuery>,
}

impl Shared {
    pub(crate) fn new(
        mut options: SerfOptions,
        udp: UdpSocket,
    ) -> Result<(Arc<Self>, Queues), ConfigError> {
        let pool = Pool::new(options.config.clone(), rand::random(), Duration::ZERO)?;
        if let Err(error) = SockRef::from(&udp).set_recv_buffer_size(RECEIVE_BUFFER_LEN) {
            debug!("memberlist: failed to enlarge the UDP receive buffer: {error}");
        }
        let (dials, queued_dials) = mpsc::channel(MAX_QUEUED_DIALS);
        let (key_queries, queued_key_queries) = mpsc::channel(MAX_QUEUED_KEY_QUERIES);
        let keyring = std::mem::take(&mut options.keyring);
        let shared = Arc::new(Self {
            state: Mutex::new(State {
                pool,
                members: Members::default(),
                has_unpublished_changes: false,
                next_publication: Duration::ZERO,
                scheduled: None,
                query_waiters: BTreeMap::new(),
            }),
            keys: options
                .key_source
                .clone()
                .unwrap_or_else(|| SharedKeys(Arc::new(RwLock::new(envelope(&options, keyring))))),
            local_ip: udp.local_addr().ok().map(|address| address.ip()),
            udp,
            epoch: Instant::now(),
            wake: Notify::new(),
            members: watch::Sender::default(),
            pool_state: watch::Sender::new(PoolState::Alive),
            events: broadcast::Sender::new(MAX_QUEUED_EVENTS),
            dials,
            key_queries,
            former_members: Mutex::new(std::mem::take(&mut options.rejoin)),
            buffer_budget: Arc::new(Semaphore::new(MAX_BUFFERED_BYTES)),
            codec_permit: Arc::new(Semaphore::new(1)),
            keyring_permit: Semaphore::new(1),
            is_keyring_saved: tokio::sync::Mutex::new(true),
            is_managed: options.is_managed.into(),
            warnings: Warnings::new(options.config.is_wan()),
            undecryptable: UndecryptableSenders::default(),
            udp_echoes: broadcast::Sender::new(MAX_QUEUED_ECHOES),
            responder: OnceLock::new(),
            tasks: TaskTracker::new(),
            stop: CancellationToken::new(),
            options,
        });
        shared.update_and_publish(|_, _| ());
        Ok((shared, Queues { dials: queued_dials, key_queries: queued_key_queries }))
    }

    /// Runs a task until it ends or the member shuts down.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(self.stop.clone().run_until_cancelled_owned(task));
    }

    pub(crate) fn envelope(&self) -> Arc<Envelope<AesGcm>> {
        self.keys.0.read().clone()
    }

    pub(crate) fn keyring(&self) -> Keyring {
        self.envelope().cipher.as_ref().map(|cipher| cipher.keyring.clone()).unwrap_or_default()
    }

    pub(crate) fn set_keyring(&self, keyring: Keyring) {
        *self.keys.0.write() = envelope(&self.options, keyring);
    }

    pub(crate) fn read<T>(&self, read: impl FnOnce(&Pool) -> T) -> T {
        read(&self.state.lock().pool)
    }

    /// Calls the pool with the current time and carries out its outputs.
    pub(crate) fn update<T>(&self, call: impl FnOnce(&mut Pool, Duration) -> T) -> T {
        self.with_state(|state, now| call(&mut state.pool, now))
    }

    /// Like [`Self::update`], but publishes changed members at once.
    pub(crate) fn update_and_publish<T>(&self, call: impl FnOnce(&mut Pool, Duration) -> T) -> T {
        self.with_state(|state, now| {
            state.next_publication = now;
            call(&mut state.pool, now)
        })
    }

    /// Returns the time until which the driver may sleep.
    pub(crate) fn schedule(&self) -> Option<Instant> {
        let mut state = self.state.lock();
        state.scheduled = state.next_deadline();
        state.scheduled.map(|deadline| self.epoch + deadline)
    }

    /// Waits up to `limit` for the responses to the query that `start` sends.
    pub(crate) async fn query(
        &self,
        start: impl FnOnce(&mut Pool, Duration) -> Result<u32, QueryError>,
        limit: Duration,
    ) -> Result<QueryResult, QueryError> {
        let (sender, result) = oneshot::channel();
        self.with_state(|state, now| {
            let id = start(&mut state.pool, now)?;
            state.pool.limit_query(id, now.saturating_add(limit));
            state.query_waiters.insert(id, sender);
            Ok(())
        })?;
        self.stop.run_until_cancelled(result).await.and_then(Result::ok).ok_or(QueryError::Stopped)
    }

    fn with_state<T>(&self, call: impl FnOnce(&mut State, Duration) -> T) -> T {
        let state = &mut *self.state.lock();
        let now = Instant::now().saturating_duration_since(self.epoch);
        let result = call(state, now);
        while let Some(output) = state.pool.poll_output() {
            self.execute(state, output);
        }
        if state.has_unpublished_changes && state.next_publication <= now {
            state.has_unpublished_changes = false;
            state.next_publication = now + PUBLISH_INTERVAL;
            self.members.send_replace(state.members.clone());
        }
        let current = state.pool.state();
        let has_changed =
            self.pool_state.send_if_modified(|s| std::mem::replace(s, current) != current);
        if has_changed && current == PoolState::NameLost {
            error!(
                "serf: gossip has stopped because another agent holds this node name; set another \
                 node_name and restart"
            );
        }
        if state.next_deadline().is_some_and(|due| state.scheduled.is_none_or(|at| due < at)) {
            self.wake.notify_one();
        }
        result
    }

    fn execute(&self, state: &mut State, output: Output) {
        // A full queue or a missing receiver loses the item, as the network may.
        match output {
            Output::Send { to, payload } => self.send(to, payload),
            Output::Dial(dial) => drop(self.dials.try_send(dial)),
            Output::Member(member) => {
                let members = Arc::make_mut(&mut state.members);
                let old = members.insert(member.name.clone(), member.clone());
                log::member_changed(self.options.config.is_wan(), old.as_deref(), &member);
                state.has_unpublished_changes = true;
            }
            Output::Forgotten(name) => {
                Arc::make_mut(&mut state.members).remove(&name);
                log::member_forgotten(self.options.config.is_wan(), &name);
                state.has_unpublished_changes = true;
            }
            Output::UnknownLeft => state.has_unpublished_changes = true,
            Output::Event(event) => drop(self.events.send(event)),
            Output::Query(query) => drop(self.key_queries.try_send(query)),
            Output::QueryFinished(result) => {
                if let Some(waiter) = state.query_waiters.remove(&result.id) {
                    drop(waiter.send(result));
                }
            }
            Output::Notice(notice) => self.warnings.notice(&notice),
            Output::Count(name) => self.options.metrics.count(name),
        }
    }

    fn send(&self, to: SocketAddr, payload: Vec<u8>) {
        let Some(packet) = self.envelope().seal_packet(payload) else {
            return self.warnings.warn(format_args!("failed to encrypt a packet for {to}"));
        };
        self.send_packet(to, &packet);
    }

    pub(crate) fn send_packet(&self, to: SocketAddr, packet: &[u8]) {
        let target = match (self.local_ip, to.ip()) {
            (Some(IpAddr::V6(_)), IpAddr::V4(ip)) => (ip.to_ipv6_mapped(), to.port()).into(),
            _ => to,
        };
        // Tokio's `try_send_to` fails until the reactor has first reported the socket as writable.
        match SockRef::from(&self.udp).send_to(packet, &target.into()) {
            Ok(len) => self.options.metrics.add("memberlist.udp.sent", len as f64),
            Err(error) => {
                self.warnings.warn(format_args!("failed to send a packet to {to}: {error}"))
            }
        }
    }
}

fn envelope(options: &SerfOptions, keyring: Keyring) -> Arc<Envelope<AesGcm>> {
    let SerfOptions { verify_incoming, verify_outgoing, .. } = *options;
    Arc::new(Envelope { verify_incoming, verify_outgoing, ..Envelope::new(AesGcm::new(keyring)) })
}
