//! An agent's connections to the other agents of its cluster. The agent implements gossip, so that
//! a server can also be tested without it.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt, io,
    net::SocketAddr,
    sync::{Arc, OnceLock, atomic::AtomicU64},
    time::Duration,
};

use futures_util::future::BoxFuture;
use model::{
    GossipKey, Keyring, Secret, Str,
    agent_ca::{AgentCa, ServerProgress},
    member::Members,
};
use parking_lot::Mutex;
use raft::rt::channel::watch;

use crate::{key_confirmations::KeyConfirmations, node_dials::NodeDials};

/// The gossip event that makes every agent run anti-entropy. Its payload is the sender's name.
pub(crate) const NEW_LEADER_EVENT: &str = "consul:new-leader";

/// The result of contacting all addresses at which an agent may find its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JoinOutcome {
    /// Another agent has shared its members, or there is no other agent to contact.
    Complete,
    /// No agent responded. Holds the causes.
    Unanswered(String),
    /// An agent is running at a join address, but refuses this agent. Holds the cause.
    Rejected(String),
}

/// The LAN gossip pool.
pub trait Gossip: Send + Sync + 'static {
    /// Subscribes to the members, including this agent.
    fn members(&self) -> watch::Receiver<Members>;

    /// Contacts the join addresses and former members once, and updates [`Self::members`].
    fn search(&self) -> BoxFuture<'_, JoinOutcome> {
        Box::pin(async { JoinOutcome::Complete })
    }

    /// Returns the names that have recently left without being among [`Self::members`], whose
    /// receivers a new name wakes.
    fn unknown_left(&self) -> Vec<Str> {
        Vec::new()
    }

    /// Marks a failed member as left, like `consul force-leave`.
    fn remove_failed(&self, name: &str);

    /// Broadcasts an event, such as `consul:new-leader`, without waiting for its delivery.
    fn fire_event(&self, name: &str, payload: &[u8]);

    /// Tells the other members whether this server serves nothing because of a migration.
    fn set_standby(&self, _is_standby: bool) {}

    /// Returns the installed encryption keys, the primary key first.
    fn keys(&self) -> Vec<GossipKey> {
        Vec::new()
    }

    /// Makes the keys of the members at these addresses equal `keys`, by queries that no other
    /// member sees. Returns the members that have confirmed it.
    fn send_keys<'a>(
        &'a self,
        _keys: &'a Keyring,
        _targets: BTreeMap<Str, SocketAddr>,
    ) -> BoxFuture<'a, BTreeSet<Str>> {
        Box::pin(async { BTreeSet::new() })
    }
}

/// The secret with which the servers of a cluster recognize each other.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub struct ClusterSecret {
    pub value: Secret<String>,
    /// Set once every member holds it. It never changes afterwards.
    pub is_enforced: bool,
}

/// Durable storage for the [`ClusterSecret`]. The methods may block.
pub trait SecretStore: Send + Sync + 'static {
    fn load(&self) -> Result<Option<ClusterSecret>, String>;

    /// Replaces or deletes the stored secret.
    fn save(&self, secret: Option<&ClusterSecret>) -> Result<(), String>;
}

/// The state of `agent_ca` that a server shares with its agent, which owns the files.
#[derive(Debug, Default)]
pub struct AgentCaLink {
    pub cert_ttl: Duration,
    pub ca_ttl: Duration,
    /// `agent_ca.manage_keyring`.
    pub manages_keyring: bool,
    /// The CA from `consul cluster init`, until the store has one.
    pub first: Mutex<Option<AgentCa>>,
    /// The management token from `consul cluster init`, until the store has a CA.
    pub bootstrap_token: Mutex<Option<Secret<String>>>,
    /// The revision of the trusted CAs that this server uses and has saved, with its certificate.
    pub applied: AtomicU64,
    /// The result of the leader's last poll during a rotation.
    pub progress: Mutex<Vec<ServerProgress>>,
}

/// A source of the current agent token, which can change at run time.
pub type AgentToken = Arc<dyn Fn() -> Option<Secret<String>> + Send + Sync>;

type DefaultAllow = Box<dyn Fn() -> bool + Send + Sync>;

/// The RPC client and the gossip pool of an agent. Clones share both.
#[derive(Clone)]
pub struct ClusterLinks {
    pub rpc: rpc::Client,
    pub gossip: Arc<dyn Gossip>,
    /// `None` keeps the cluster secret in memory.
    pub secret_store: Option<Arc<dyn SecretStore>>,
    /// `disable_server_admission`.
    pub admits_any_server: bool,
    /// Set on a server with `agent_ca.enabled`.
    pub agent_ca: Option<Arc<AgentCaLink>>,
    /// Saves a backup before this server, as the leader, raises the apply version.
    pub upgrade_hook: Option<Arc<dyn raft::UpgradeHook>>,
    agent_token: Option<AgentToken>,
    pub(crate) peer_dial: PeerDial,
    pub(crate) node_dials: NodeDials,
    pub(crate) key_confirmations: KeyConfirmations,
    default_allow: Arc<OnceLock<DefaultAllow>>,
}

impl ClusterLinks {
    pub fn new(rpc: rpc::Client, gossip: Arc<dyn Gossip>) -> Self {
        Self {
            rpc,
            gossip,
            secret_store: None,
            admits_any_server: false,
            agent_ca: None,
            upgrade_hook: None,
            agent_token: None,
            peer_dial: PeerDial::default(),
            node_dials: NodeDials::default(),
            key_confirmations: KeyConfirmations::default(),
            default_allow: Arc::default(),
        }
    }

    /// Returns the links of an agent that knows no other agent.
    pub fn standalone() -> Self {
        let hello = rpc::Hello {
            datacenter: "".into(),
            node_id: "".into(),
            node_name: "".into(),
            is_server: true,
        };
        let rpc = rpc::Client::new(hello, Arc::new(rpc::TcpDial), rpc::Tls::disabled());
        Self::new(rpc, Arc::new(NoGossip::default()))
    }

    /// Sets the token with which the agent's own writes reach a leader on another machine. Without
    /// it they are anonymous, unless the connection has a verified server certificate.
    #[must_use]
    pub fn with_agent_token(self, agent_token: AgentToken) -> Self {
        Self { agent_token: Some(agent_token), ..self }
    }

    /// Opens the connections to peered clusters through `dial`, for example on a simulated network.
    /// Their addresses must then be IP addresses.
    #[must_use]
    pub fn with_peer_dial(self, dial: Arc<dyn rpc::Dial>) -> Self {
        Self { peer_dial: PeerDial { simulated: Some(dial), is_direct: true }, ..self }
    }

    /// Makes the connections to peered clusters ignore `HTTPS_PROXY`.
    pub const fn dial_peers_directly(&mut self) {
        self.peer_dial.is_direct = true;
    }

    /// Sets, for all clones, the source that says whether `default_intention_policy` is `allow`.
    /// Only the first call has an effect.
    pub fn set_default_allow(&self, current: impl Fn() -> bool + Send + Sync + 'static) {
        drop(self.default_allow.set(Box::new(current)));
    }

    /// Returns `true` if a peer's service may make calls that match no intention.
    pub(crate) fn allows_peers_by_default(&self) -> bool {
        self.default_allow.get().is_some_and(|current| current())
    }

    pub(crate) fn agent_token(&self) -> Option<Secret<String>> {
        self.agent_token.as_ref().and_then(|current| current())
    }
}

impl fmt::Debug for ClusterLinks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClusterLinks").field("rpc", &self.rpc).finish_non_exhaustive()
    }
}

/// The source of connections to peered clusters: TCP, unless it has been replaced.
#[derive(Clone, Default)]
pub(crate) struct PeerDial {
    simulated: Option<Arc<dyn rpc::Dial>>,
    is_direct: bool,
}

impl PeerDial {
    /// Returns `true` if `HTTPS_PROXY` does not apply.
    pub(crate) const fn is_direct(&self) -> bool {
        self.is_direct
    }

    pub(crate) async fn connect(&self, host: &str, port: u16) -> io::Result<Box<dyn rpc::Io>> {
        if let Some(dial) = &self.simulated {
            let address = SocketAddr::new(host.parse().map_err(io::Error::other)?, port);
            return dial.connect(address).await;
        }
        let tcp = connector::connect((host, port)).await?;
        tcp.set_nodelay(true)?;
        Ok(Box::new(tcp))
    }

    /// Like [`Self::connect`], but never to a link-local address.
    pub(crate) async fn probe(&self, host: &str, port: u16) -> io::Result<Box<dyn rpc::Io>> {
        if self.simulated.is_some() {
            return self.connect(host, port).await;
        }
        Ok(Box::new(connector::connect_routable((host, port)).await?))
    }
}

impl fmt::Debug for PeerDial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PeerDial").finish_non_exhaustive()
    }
}

/// A pool without members.
#[derive(Default)]
struct NoGossip(watch::Sender<Members>);

impl Gossip for NoGossip {
    fn members(&self) -> watch::Receiver<Members> {
        self.0.subscribe()
    }

    fn remove_failed(&self, _: &str) {}

    fn fire_event(&self, _: &str, _: &[u8]) {}
}
