//! The agent's membership of the LAN gossip pool.
//!
//! [`LanPool`] configures a [`Serf`] member and adds Consul's rules to it:
//!
//! - `tags` describes this agent, and `role` hides a server from a Consul cluster in the same pool.
//! - `addresses` resolves names, and `retry_join` joins until another server is known.
//! - `former_members` persists the members that a restarted agent contacts again.
//! - `key_servers` persists the servers that manage the keys.
//! - `search` looks for a running cluster before an empty server starts a new one.
//! - `wan` runs a server's member of the WAN pool.
//!
//! A lone agent without `retry_join` runs no timer and writes no file.

pub(crate) mod addresses;
mod consul_servers;
mod consul_snapshot;
mod former_members;
pub(crate) mod key_servers;
mod retry_join;
mod role;
mod search;
mod tags;
pub(crate) mod wan;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

use addresses::{MAX_CONCURRENT_JOINS, OwnAddresses};
use config::{AgentConfig, JoinConfig};
use former_members::FormerMembers;
use futures_util::{StreamExt, future::BoxFuture, stream};
use key_servers::KeyServers;
use metrics::Metrics;
use model::{
    Keyring, Str,
    member::{Member, MemberStatus, Members},
};
use parking_lot::Mutex;
use role::Role;
use serf::{PoolState, Serf, SerfOptions, Timing};
use tokio::{
    net::{TcpListener, UdpSocket},
    sync::watch,
    time::Instant,
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use crate::{StartError, storage::keyrings::KeyringFiles};

pub use addresses::JoinFailure;

/// Time for which a join can select the cluster that a client agent follows. It is long enough for
/// gossip to detect that the former servers have failed.
const JOIN_VALIDITY: Duration = Duration::from_secs(60);
const MAX_LAST_TARGETS: usize = 16;

/// A condition under which the agent must exit, because it cannot be a member.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PoolFailure {
    #[error("agent: max join LAN retry exhausted, exiting")]
    RetriesExhausted,
    #[error("the node name {0:?} belongs to another member of the cluster; change node_name")]
    NameLost(Str),
    #[error(
        "the cluster's servers run HashiCorp Consul, which a Proconsul client agent cannot use; \
         start Consul on this node again, and replace the servers first (consul migrate run)"
    )]
    ConsulServers,
}

/// Handle to this agent's member of the LAN pool. Clones share it.
#[derive(Clone, Debug)]
pub struct LanPool(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    serf: Serf,
    name: Str,
    own: OwnAddresses,
    /// `true` if another process has the advertised ports, so that this agent must not join.
    is_isolated: bool,
    join: JoinConfig,
    role: Role,
    /// The gossip addresses that `retry_join` or an operator's `join` reached, and when.
    joined: Mutex<BTreeMap<SocketAddr, Instant>>,
    join_error: Mutex<Option<String>>,
    /// The addresses that the last attempts to join have contacted, the latest first.
    last_targets: Mutex<Vec<SocketAddr>>,
    retries_exhausted: CancellationToken,
    /// Cancelled when the agent leaves or stops.
    stop_joining: CancellationToken,
    stop: CancellationToken,
    tasks: TaskTracker,
}

/// Returns `true` if the agent would contact other members after a restart.
pub(crate) fn has_former_members(config: &AgentConfig) -> bool {
    !FormerMembers::load(config.state_dir(), true).members().is_empty()
}

/// Returns `true` if a server must look for a running cluster before it elects itself.
pub(crate) fn may_find_cluster(config: &AgentConfig) -> bool {
    !config.dev && (!config.join.targets.is_empty() || has_former_members(config))
}

impl LanPool {
    /// Starts to accept gossip and to contact former members. `retry_join` waits for
    /// [`Self::start_joining`].
    pub(crate) fn start(
        config: &AgentConfig,
        node_id: &str,
        udp: UdpSocket,
        tcp: TcpListener,
        is_isolated: bool,
        metrics: &Arc<Metrics>,
    ) -> Result<Self, StartError> {
        let (keyring, files) = KeyringFiles::open(&config.gossip_keys, config.data_dir.as_deref())?;
        let former = FormerMembers::load(config.state_dir(), config.join.rejoin_after_leave);
        let is_migrating = config.server && config.state_dir().is_some_and(server::has_consul_data);
        let role =
            Role::new(tags::build(config, node_id), former.had_consul_server(), is_migrating);
        let options = SerfOptions {
            keyring,
            keyring_store: files.map(|files| Arc::new(files) as _),
            is_managed: !KeyServers::load(config).servers.is_empty(),
            verify_incoming: config.gossip.verify_incoming,
            verify_outgoing: config.gossip.verify_outgoing,
            rejoin: former.members().to_vec(),
            data_dir: config.data_dir.clone(),
            ..SerfOptions::new(member_config(config, role.tags()), Arc::clone(metrics))
        };
        let stop = CancellationToken::new();
        let shared = Arc::new(Shared {
            serf: Serf::start(options, udp, tcp)?,
            name: config.node.name.as_str().into(),
            own: OwnAddresses::lan(&config.cluster),
            is_isolated,
            join: config.join.clone(),
            role,
            joined: Mutex::default(),
            join_error: Mutex::default(),
            last_targets: Mutex::default(),
            retries_exhausted: CancellationToken::new(),
            stop_joining: stop.child_token(),
            stop,
            tasks: TaskTracker::new(),
        });
        shared.tasks.spawn(former.persist(shared.serf.clone(), shared.stop.clone()));
        let task = Arc::clone(&shared);
        shared.tasks.spawn(async move {
            task.stop.run_until_cancelled(task.role.follow_members(&task.serf)).await;
        });
        Ok(Self(shared))
    }

    /// Starts `retry_join`, if it is configured. `retry_max` does not apply to a server that
    /// `leads_alone`, because its exit would stop a working cluster.
    pub(crate) fn start_joining(&self, leads_alone: bool) {
        if self.0.join.targets.is_empty() {
            return;
        }
        let pool = self.clone();
        self.0.tasks.spawn(async move {
            let Shared { serf, name, join, stop_joining, retries_exhausted, .. } = &*pool.0;
            let max_retries = if leads_alone { 0 } else { join.max_retries };
            let join = &JoinConfig { max_retries, ..join.clone() };
            let attempt = || Box::pin(pool.join_targets());
            let retrying = retry_join::run(join, name, serf.members(), attempt);
            if stop_joining.run_until_cancelled(retrying).await.is_some() {
                retries_exhausted.cancel();
            }
        });
    }

    /// Returns the member, for keyring operations, events, coordinates and statistics.
    pub fn serf(&self) -> &Serf {
        &self.0.serf
    }

    /// Returns all members, including this agent.
    pub fn members(&self) -> Members {
        self.0.serf.members().borrow().clone()
    }

    pub fn local_member(&self) -> Option<Arc<Member>> {
        self.members().get(&self.0.name).cloned()
    }

    pub(crate) fn set_stale(&self, is_stale: bool) {
        self.0.role.set_stale(&self.0.serf, is_stale);
    }

    pub(crate) fn set_failed_checks(&self, digests: &[u32]) {
        self.0.role.set_failed_checks(&self.0.serf, digests);
    }

    /// Returns `true` if no other member is alive.
    pub fn is_alone(&self) -> bool {
        let is_other =
            |it: &Arc<Member>| it.name != self.0.name && it.status == MemberStatus::Alive;
        !self.members().values().any(is_other)
    }

    /// Joins every address of `target`, an IP address or DNS name with an optional port.
    ///
    /// # Errors
    /// Fails if no agent was reached.
    pub fn join<'a>(&'a self, target: &'a str) -> BoxFuture<'a, Result<(), JoinFailure>> {
        Box::pin(async move {
            if self.0.is_isolated {
                return Err(JoinFailure(vec![format!(
                    "Failed to join {target}: ports.server or ports.serf_lan was in use when this \
                 agent started; choose free ports and restart it"
                )]));
            }
            tracing::info!(lan_addresses = target, "(LAN) joining");
            let joined = self.join_all(&[target.to_owned()], Vec::new()).await;
            *self.0.join_error.lock() = joined.as_ref().err().map(|error| error.0.join("; "));
            match &joined {
                Ok(number_of_nodes) => tracing::info!(number_of_nodes, "(LAN) joined"),
                Err(error) => {
                    failures::notice!(warn, error = error.0.join("; "), "(LAN) couldn't join")
                }
            }
            joined.map(drop)
        })
    }

    /// Makes one attempt to join the values of `retry_join`.
    pub(crate) async fn join_targets(&self) -> Result<usize, String> {
        let (targets, errors) = addresses::discover(&self.0.join.targets).await;
        let joined = if targets.is_empty() && errors.is_empty() {
            Err("No servers to join".to_owned())
        } else {
            self.join_all(&targets, errors).await.map_err(|failure| failure.0.join("; "))
        };
        *self.0.join_error.lock() = joined.as_ref().err().cloned();
        joined
    }

    /// Returns the error of the last join, unless this agent has found other members since.
    pub(crate) fn join_error(&self) -> Option<String> {
        let error = self.0.join_error.lock().clone();
        error.filter(|_| self.is_alone())
    }

    /// Returns the number of agents reached. `errors` holds the failures to find more targets.
    pub(crate) async fn join_all(
        &self,
        targets: &[String],
        mut errors: Vec<String>,
    ) -> Result<usize, JoinFailure> {
        let Shared { serf, own, role, .. } = &*self.0;
        let found = own.resolve_all(targets, &mut errors).await;
        let (local, others): (Vec<_>, Vec<_>) = found.into_iter().partition(|it| own.contains(*it));
        self.record_targets(&others);
        let _first_contact = (!others.is_empty()).then(|| role.begin_join(serf));
        let join = |address: SocketAddr| async move {
            let joined = serf.join(address).await;
            role.update(serf);
            self.valid_joins().extend(joined.is_ok().then(|| (address, Instant::now())));
            joined.map_err(|error| format!("Failed to join {address}: {error}"))
        };
        let joins = stream::iter(others).map(join).buffer_unordered(MAX_CONCURRENT_JOINS);
        let outcomes: Vec<Result<(), String>> = joins.collect().await;
        let joined = outcomes.iter().filter(|outcome| outcome.is_ok()).count();
        errors.extend(outcomes.into_iter().filter_map(Result::err));
        if joined == 0 && !errors.is_empty() {
            if local.is_empty() {
                return Err(JoinFailure(errors));
            }
            failures::notice!(
                warn,
                error = errors.join("; "),
                "(LAN) reached no agent but this one"
            );
        }
        Ok(joined + local.len())
    }

    fn record_targets(&self, addresses: &[SocketAddr]) {
        let mut targets = self.0.last_targets.lock();
        targets.retain(|target| !addresses.contains(target));
        *targets = addresses.iter().chain(&*targets).take(MAX_LAST_TARGETS).copied().collect();
    }

    /// Returns the gossip addresses that this agent has last tried to join.
    pub(crate) fn last_targets(&self) -> Vec<SocketAddr> {
        self.0.last_targets.lock().clone()
    }

    /// Contacts servers in the background, if this agent is set to find its cluster by itself.
    pub(crate) fn rejoin(&self, mut addresses: Vec<SocketAddr>) {
        addresses.retain(|address| !self.0.own.contains(*address));
        let is_wanted = self.0.join.rejoin_after_leave || self.may_retry_join();
        if addresses.is_empty() || self.0.is_isolated || !is_wanted {
            return;
        }
        let shared = Arc::clone(&self.0);
        self.0.tasks.spawn(async move {
            let joins: Vec<_> = addresses.into_iter().map(|it| shared.serf.join(it)).collect();
            // Ignore failures, because the caller repeats while it knows no server.
            shared.stop_joining.run_until_cancelled(futures_util::future::join_all(joins)).await;
        });
    }

    /// Returns the gossip addresses that recent joins reached, with the times.
    pub(crate) fn valid_joins(&self) -> parking_lot::MutexGuard<'_, BTreeMap<SocketAddr, Instant>> {
        let now = Instant::now();
        let mut joined = self.0.joined.lock();
        joined.retain(|_, at| now < *at + JOIN_VALIDITY);
        joined
    }

    /// Returns `true` if `retry_join` is set and the agent has not begun to leave.
    pub(crate) fn may_retry_join(&self) -> bool {
        !self.0.join.targets.is_empty() && !self.0.stop_joining.is_cancelled()
    }

    /// Tells the other members that this agent is leaving, and waits until the news has spread.
    pub(crate) async fn leave(&self) {
        self.0.stop_joining.cancel();
        self.0.serf.leave().await;
    }

    /// Resolves when the agent must exit.
    pub async fn failure(&self) -> PoolFailure {
        let mut state = self.0.serf.state();
        // The sender lives as long as `self`, so the wait does not fail.
        let name_lost = async { state.wait_for(|it| *it == PoolState::NameLost).await.is_ok() };
        let is_client = self.local_member().is_some_and(|own| own.server_address().is_none());
        tokio::select! {
            true = consul_servers::detect(self.0.serf.members()), if is_client => PoolFailure::ConsulServers,
            () = self.0.retries_exhausted.cancelled() => PoolFailure::RetriesExhausted,
            true = name_lost => PoolFailure::NameLost(self.0.name.clone()),
        }
    }

    /// Stops gossip. Unless [`Self::leave`] came first, the other members see a failure.
    pub(crate) async fn shutdown(&self) {
        self.0.stop.cancel();
        self.0.tasks.close();
        self.0.tasks.wait().await;
        self.0.serf.shutdown().await;
    }
}

impl server::Gossip for LanPool {
    fn members(&self) -> watch::Receiver<Members> {
        self.0.serf.members()
    }

    fn search(&self) -> BoxFuture<'_, server::JoinOutcome> {
        Box::pin(search::run(&self.0.serf, &self.0.join, &self.0.own, &self.0.role))
    }

    fn unknown_left(&self) -> Vec<Str> {
        self.0.serf.unknown_left()
    }

    fn remove_failed(&self, name: &str) {
        if let Err(error) = self.0.serf.force_leave(name, false) {
            tracing::debug!(%error, "did not mark the member as left");
        }
    }

    fn set_standby(&self, is_standby: bool) {
        self.0.role.set_standby(&self.0.serf, is_standby);
    }

    fn keys(&self) -> Vec<model::GossipKey> {
        self.0.serf.installed_keys()
    }

    fn send_keys<'a>(
        &'a self,
        keys: &'a Keyring,
        targets: BTreeMap<Str, SocketAddr>,
    ) -> BoxFuture<'a, BTreeSet<Str>> {
        Box::pin(self.0.serf.send_keys(keys, targets))
    }

    fn fire_event(&self, name: &str, payload: &[u8]) {
        if let Err(error) = self.0.serf.user_event(name, payload) {
            failures::notice!(warn, event = name, %error, "failed to broadcast event");
        }
    }
}

fn member_config(config: &AgentConfig, tags: serf::Tags) -> serf::Config {
    let gossip = &config.gossip;
    let name = config.node.name.as_str().into();
    serf::Config {
        timing: Timing {
            gossip_interval: gossip.gossip_interval,
            gossip_nodes: gossip.gossip_nodes as usize,
            probe_interval: gossip.probe_interval,
            probe_timeout: gossip.probe_timeout,
            suspicion_mult: gossip.suspicion_mult,
            retransmit_mult: gossip.retransmit_mult,
            ..Timing::default()
        },
        allowed_networks: gossip.allowed_networks.clone(),
        reconnect_timeout: gossip.reconnect_timeout,
        resolve_name_conflicts: !config.server,
        coordinates: config.coordinates,
        ..serf::Config::new(name, config.cluster.serf_lan_advertise, tags)
    }
}
