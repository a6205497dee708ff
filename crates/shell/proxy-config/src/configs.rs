//! The source of proxy configurations, and of the status of the proxies.

mod assembly;
mod catalog_statuses;
mod feed;
mod follow;
mod progress;
mod proxy_key;
mod retained;
mod status;
mod traffic;
mod watch;

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use config::AgentConfig;
use mesh::{
    DefaultPolicy,
    plan::Acknowledgement,
    planner::{PlanQuery, ProxyRef},
};
use model::{
    Str, acl,
    agent::ScopedId,
    intention::Service,
    mesh::proxy_status::{ConfigState, ProxyStatus},
    tunnel::TunnelStatus,
};
use server::ClusterClient;
use tokio::{sync::watch::Receiver, time::Instant};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use troubleshoot::proxies::upstreams::Upstream;

use self::{feed::Feeds, follow::Sources, retained::Retained, status::StatusBoard};
use crate::{leaf_certs::LeafCertCache, registry::ProxyRegistry};

pub use self::{
    proxy_key::{CatalogProxy, ProxySource},
    status::{Delivery, usage::PeerUsage},
    watch::ConfigWatch,
};

/// The source of proxy configurations. Clones share it.
#[derive(Clone, Debug)]
pub struct ProxyConfigs {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    cluster: ClusterClient,
    feeds: Arc<Feeds>,
    /// Keyed by the proxy and its token's fingerprint.
    /// `None` if `acl.down_policy` grants nothing without a server.
    retained: Option<Retained<(ProxySource, Str)>>,
    tasks: TaskTracker,
    stopping: CancellationToken,
    statuses: Arc<StatusBoard>,
    /// The status of the proxies of other nodes. It is separate from `statuses`, because the server
    /// reports these proxies to the leader without using the agent token.
    catalog_statuses: Arc<StatusBoard>,
    is_server: bool,
    /// Set while reports do not reach the leader. Feeds do not show that: their reads may be stale.
    is_cut_off: AtomicBool,
    local: Arc<dyn ProxyRegistry>,
    config: Receiver<Arc<AgentConfig>>,
    datacenter: Str,
    acls_deny_by_default: bool,
    servers_deny: Receiver<bool>,
    merges_central_config: bool,
}

impl ProxyConfigs {
    /// Creates the source. `config` must still hold the startup configuration.
    pub fn new(
        cluster: ClusterClient,
        leaf_certs: LeafCertCache,
        local: Arc<dyn ProxyRegistry>,
        config: Receiver<Arc<AgentConfig>>,
        tasks: TaskTracker,
        stopping: CancellationToken,
    ) -> Self {
        let startup = Arc::clone(&config.borrow());
        let sources = Arc::new(Sources::new(cluster.clone(), leaf_certs, startup.server));
        let board =
            || Arc::new(StatusBoard::new(Arc::clone(&local), tasks.clone(), stopping.clone()));
        let statuses = board();
        let catalog_statuses = board();
        let feed_tasks = tasks.clone();
        let feeds = Feeds::new(stopping.clone(), move |feed| {
            feed_tasks.spawn(Arc::clone(&sources).follow(feed));
        });
        let denies_in_outage = startup.acl.enabled && startup.acl.down_policy == "deny";
        let shared = Shared {
            servers_deny: cluster.watch_default_denial(),
            cluster,
            feeds,
            retained: (!denies_in_outage).then(Retained::new),
            tasks,
            stopping,
            statuses,
            catalog_statuses,
            is_server: startup.server,
            is_cut_off: AtomicBool::new(false),
            local,
            config,
            datacenter: startup.node.datacenter.as_str().into(),
            acls_deny_by_default: startup.acl.enabled
                && startup.acl.default_policy == acl::DefaultPolicy::Deny,
            merges_central_config: startup.central_service_config,
        };
        Self { shared: Arc::new(shared) }
    }

    /// Returns `default_intention_policy` if set, or else the policy implied by this agent's ACL
    /// settings and by the servers.
    pub fn default_policy(&self) -> DefaultPolicy {
        let own = match self.shared.config.borrow().default_intention_policy {
            Some(policy) => DefaultPolicy::Explicit(policy.is_allow()),
            None => DefaultPolicy::Implied(!self.shared.acls_deny_by_default),
        };
        own.with_servers_default(*self.shared.servers_deny.borrow())
    }

    /// Returns the query for a proxy's plan under the agent's current settings.
    pub fn plan_query(&self, proxy: ProxyRef) -> PlanQuery {
        PlanQuery {
            merges_central_config: self.shared.merges_central_config,
            ..PlanQuery::new(proxy, self.shared.datacenter.clone(), self.default_policy())
        }
    }

    /// Returns the size of the values that proxies watch, or that are retained for them.
    pub fn feeds_size(&self) -> metrics::CacheSize {
        self.shared.feeds.size()
    }

    pub fn has_connected_proxy(&self) -> bool {
        self.shared.statuses.has_connected_proxy()
    }

    /// Returns `true` if a proxy that is configured by flags runs for `service`.
    pub fn has_unregistered_proxy(&self, service: &Service) -> bool {
        self.shared.feeds.has_inline_plan(service)
    }

    /// Returns `true` if a proxy of `service` was deregistered, and has recently been running.
    pub fn has_deregistered_proxy(&self, service: &Service) -> bool {
        self.shared.statuses.has_deregistered_proxy(service)
    }

    /// Returns the status of a local proxy. It is empty until the proxy connects.
    pub fn status(&self, id: &ScopedId) -> ProxyStatus {
        let mut status = self.status_for_leader(id);
        if status.state == ConfigState::Current && self.shared.is_cut_off.load(Relaxed) {
            status.state = ConfigState::Pending;
        }
        status
    }

    /// Like [`Self::status`], but for a report, whose arrival proves that the agent is not cut off.
    pub fn status_for_leader(&self, id: &ScopedId) -> ProxyStatus {
        self.shared.statuses.get(id)
    }

    pub fn set_cut_off(&self, is_cut_off: bool) {
        self.shared.is_cut_off.store(is_cut_off, Relaxed);
    }

    /// Returns the upstreams that a local proxy was sent; `None` unless it is connected.
    pub fn upstreams(&self, id: &ScopedId) -> Option<Vec<Upstream>> {
        self.shared.statuses.upstreams(id)
    }

    /// Records a built-in proxy's acknowledgement. Returns `false` if its stream has ended.
    pub fn acknowledge(&self, id: &ScopedId, ack: Acknowledgement) -> bool {
        self.shared.statuses.acknowledge(id, ack)
    }

    /// Adds a built-in mesh gateway's tunnels to its status, if it is connected.
    pub fn record_tunnels(&self, id: &ScopedId, tunnels: Vec<TunnelStatus>) {
        self.shared.statuses.record_tunnels(id, tunnels);
    }

    /// Returns the next time at which a status may change without an event.
    pub fn status_deadline(&self) -> Option<Instant> {
        self.shared.statuses.deadline(Instant::now())
    }

    /// Waits until a status may have changed since the previous call. Only one task may wait.
    pub async fn status_changed(&self) {
        self.shared.statuses.changed.notified().await;
    }
}
