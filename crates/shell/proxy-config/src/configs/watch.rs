//! The stream of updates for one proxy and token.

use std::{future::pending, sync::Arc, time::Duration};

use config::AgentConfig;
use failures::Failure;
use mesh::{
    plan::{StreamError, Update},
    planner::{Implementation, PlanQuery, Protections, ProxyRef},
};
use model::{
    Caller, Str,
    agent::ScopedId,
    mesh::proxy_status::{ConfigState, ReportGap},
};
use server::{Identity, ReadOptions, RpcError};
use tokio::{
    sync::watch::Receiver,
    time::{Instant, sleep_until, timeout},
};

use super::{
    ProxyConfigs,
    assembly::Assembly,
    proxy_key::{ProxyKey, ProxySource},
    status::{Delivery, Reporter},
};

/// Time after which a configuration that is still incomplete is logged.
const SLOW_ASSEMBLY: Duration = Duration::from_secs(15);
const WARNING_INTERVAL: Duration = Duration::from_secs(300);
/// Interval at which the token of a retained configuration is checked for expiry.
const TOKEN_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A watch on one proxy's configuration. Dropping it retains or releases the feeds.
#[derive(Debug)]
pub struct ConfigWatch {
    configs: ProxyConfigs,
    source: ProxySource,
    implementation: Implementation,
    envoy_version: Option<Str>,
    supports_named_ports: bool,
    assembly: Assembly,
    /// Set if the query must be derived again from the registration and the agent's settings.
    is_query_outdated: bool,
    /// Closes when the registration changes.
    registration: Option<Receiver<()>>,
    config: Receiver<Arc<AgentConfig>>,
    /// `true` if the servers deny calls by default. It is watched separately, because a server that
    /// restarts with another default changes no index, and so wakes no blocking query.
    servers_deny: Receiver<bool>,
    /// The proxy's resolved token, on a server. The stream watches it for changes of permissions,
    /// because a feed that several tokens share would not notice them.
    identity: Option<Arc<Identity>>,
    reporter: Option<Reporter>,
    warn_at: Option<Instant>,
    /// Set once the configuration has been incomplete for [`SLOW_ASSEMBLY`].
    is_slow: bool,
    /// `true` from the first update until an error.
    is_authorized: bool,
}

impl ProxyConfigs {
    /// Starts to watch a proxy. `software` names its program and version, for the status.
    pub fn watch(
        &self,
        caller: Caller,
        source: ProxySource,
        implementation: Implementation,
        software: String,
    ) -> ConfigWatch {
        let subscriber = self.shared.feeds.subscriber(caller);
        let envoy_version = software.strip_prefix("envoy ").map(Str::from);
        let status = match &source {
            ProxySource::Local(id) => Some((&self.shared.statuses, ProxyKey::Local(id.clone()))),
            ProxySource::Catalog(proxy) if self.shared.is_server => {
                Some((&self.shared.catalog_statuses, ProxyKey::Catalog(proxy.clone())))
            }
            ProxySource::Catalog(_) | ProxySource::Other(_) => None,
        };
        let reporter = status.map(|(board, proxy)| {
            board.reporter(proxy, subscriber.id(), subscriber.token().clone(), software)
        });
        let mut assembly = Assembly::new(subscriber);
        assembly.follows_removals = true;
        ConfigWatch {
            configs: self.clone(),
            source,
            implementation,
            envoy_version,
            supports_named_ports: true,
            assembly,
            is_query_outdated: true,
            registration: None,
            config: self.shared.config.clone(),
            servers_deny: self.shared.servers_deny.clone(),
            identity: None,
            reporter,
            warn_at: None,
            is_slow: false,
            is_authorized: false,
        }
    }

    /// Returns the settings of a local sidecar that a server of 0.6.0 would ignore.
    pub fn protections(&self, id: &ScopedId) -> Protections {
        let found = self.shared.local.watch_proxy(id);
        found.map(|it| Protections::of_registration(&it.service)).unwrap_or_default()
    }

    /// Returns an error if the servers do not know the token. A deregistered proxy has no plan
    /// whose query would reveal that, yet it keeps admitting callers.
    async fn revocation(&self, caller: &Caller) -> Option<StreamError> {
        // A query of public data would not check the token, so this asks for a plan that is absent.
        let (tenancy, node, id) = Default::default();
        let query = self.plan_query(ProxyRef::Registered { tenancy, node, id });
        match self.shared.cluster.query(caller, &query, ReadOptions::default()).await {
            Err(error @ RpcError::TokenNotFound { .. }) => {
                Some(StreamError::UnknownToken(error.to_string()))
            }
            _ => None,
        }
    }
}

impl ConfigWatch {
    pub(crate) const fn source(&self) -> &ProxySource {
        &self.source
    }

    pub(crate) fn agent_config(&self) -> Receiver<Arc<AgentConfig>> {
        self.config.clone()
    }

    pub(crate) fn record_traffic(&self, batches: Vec<mesh::traffic::Batch>) {
        self.configs.record_traffic(&self.source, batches);
    }

    /// Records whether the proxy reports its calls. If it does, an absence of reports means that it
    /// has no calls.
    pub(crate) fn set_reporting(&self, is_reporting: bool, gap: Option<ReportGap>) {
        if let Some(reporter) = &self.reporter {
            reporter.set_reporting(is_reporting, gap);
        }
    }

    /// Waits for the next update. The first is complete, and each later one holds everything that
    /// changed since the previous call. Cancellation loses nothing.
    ///
    /// # Errors
    /// Fails if the proxy is not registered, or the token lacks `service:write` on its service. The
    /// watch must then be dropped. An outage of the servers is not an error.
    pub async fn next(&mut self) -> Result<Update, StreamError> {
        let result = self.wait_for_update().await;
        let was_authorized = std::mem::replace(&mut self.is_authorized, result.is_ok());
        if self.is_authorized
            && !was_authorized
            && let Some(retained) = &self.configs.shared.retained
        {
            retained.release(&self.retention_key());
        }
        match (&mut self.reporter, &result) {
            (Some(reporter), Ok(update)) => {
                reporter.observe(update);
                reporter.set_awaited_leaf(self.assembly.leaf_error());
            }
            (Some(reporter), Err(error)) => reporter.end(error),
            (None, _) => {}
        }
        result
    }

    /// Records what the proxy made of the updates, and derives its health.
    pub fn report(&mut self, delivery: Delivery) {
        if let Some(reporter) = &mut self.reporter {
            reporter.report(delivery);
        }
    }

    /// Replaces the list of settings that have no effect on this proxy.
    pub fn set_warnings(&mut self, warnings: Vec<String>) {
        if let Some(reporter) = &mut self.reporter {
            reporter.set_warnings(warnings);
        }
    }

    /// Returns `true` if the proxy's configuration has a critical problem.
    pub(crate) fn is_critical(&self) -> bool {
        self.reporter.as_ref().is_some_and(Reporter::is_critical)
    }

    /// Makes the status follow the acknowledgements that name `key`. Call it before
    /// [`Self::next`].
    pub fn expect_acknowledgements(&mut self, key: u64) {
        if let Some(reporter) = &mut self.reporter {
            reporter.ack_key = Some(key);
        }
    }

    /// States that the proxy has leaf certificates from an earlier stream. The first update may
    /// then omit those that the CA has yet to sign. Call it before [`Self::next`].
    pub const fn resume(&mut self) {
        self.assembly.is_resumed = true;
    }

    /// States that the proxy would ignore named ports and `caller_header`, so that the listeners
    /// with them are closed. Call it before [`Self::next`].
    pub const fn assume_no_named_ports(&mut self) {
        self.supports_named_ports = false;
    }

    /// States that a reload has replaced the stream's process, which then affects neither the
    /// proxy's status nor its check. Call it before [`Self::next`].
    pub const fn retire(&mut self) {
        if let Some(reporter) = &mut self.reporter {
            reporter.is_retired = true;
        }
    }

    pub(crate) fn set_state(&mut self, state: ConfigState) {
        if let Some(reporter) = &mut self.reporter {
            reporter.set_state(state);
        }
    }

    /// Records that Envoy has begun to drain connections after a denial.
    pub(crate) fn record_drain(&self, drain_time: Duration) {
        if let Some(reporter) = &self.reporter {
            reporter.record_drain(drain_time);
        }
    }

    /// Records that Envoy enforces the removals of hosts up to a Raft index.
    pub(crate) fn record_removals(&self, index: u64) {
        if let Some(reporter) = &self.reporter {
            reporter.record_removals(index);
        }
    }

    pub(crate) fn record_acknowledgement(&self) {
        self.reporter.iter().for_each(Reporter::record_acknowledgement);
    }

    pub(crate) fn record_rejection(&self, resource_type: String, message: String) {
        if let Some(reporter) = &self.reporter {
            reporter.record_rejection(resource_type, message);
        }
    }

    fn retention_key(&self) -> (ProxySource, Str) {
        (self.source.clone(), self.assembly.subscriber().token().clone())
    }

    /// Keeps the feeds complete until the proxy is deregistered or its token is rejected.
    async fn follow_without_proxy(mut self) {
        while !matches!(timeout(TOKEN_CHECK_INTERVAL, self.wait_for_update()).await, Ok(Err(_))) {
            let identity =
                self.configs.shared.cluster.identify(self.assembly.subscriber().caller());
            if matches!(identity, Err(RpcError::TokenNotFound { .. })) {
                return;
            }
        }
    }

    async fn wait_for_update(&mut self) -> Result<Update, StreamError> {
        loop {
            if self.is_query_outdated {
                match self.query() {
                    Ok(query) => self.assembly.set_query(query),
                    Err(error) => {
                        let caller = self.assembly.subscriber().caller();
                        return Err(Box::pin(self.configs.revocation(caller))
                            .await
                            .unwrap_or(error));
                    }
                }
                self.is_query_outdated = false;
            }
            self.follow_permissions();
            let now = Instant::now();
            if let Some(update) = self.assembly.collect(now)? {
                return Ok(update);
            }
            self.warn_if_slow(now);
            if let Some(reporter) = &mut self.reporter {
                reporter.set_stalled(self.is_slow || self.assembly.is_stalled());
                reporter.set_awaited_leaf(self.assembly.leaf_error());
            }
            let warn_at = self.warn_at.filter(|at| *at > now);
            let deadline = self.assembly.deadline(now).into_iter().chain(warn_at).min();
            let registration_changed = async {
                match &mut self.registration {
                    Some(registration) => drop(registration.changed().await),
                    None => pending().await,
                }
            };
            let token_changed = async {
                match &self.identity {
                    Some(identity) => identity.changed().await,
                    None => pending().await,
                }
            };
            self.is_query_outdated = tokio::select! {
                () = token_changed => false,
                () = self.assembly.subscriber().changed() => false,
                () = registration_changed => true,
                Ok(()) = self.config.changed() => true,
                Ok(()) = self.servers_deny.changed() => true,
                () = sleep_until(deadline.unwrap_or(now)), if deadline.is_some() => false,
            };
        }
    }

    /// Moves to other shared feeds if the token's permissions have changed. A client agent shares
    /// no feeds between tokens, because its copy of a token may be outdated.
    fn follow_permissions(&mut self) {
        let shared = &self.configs.shared;
        if !shared.is_server || self.identity.as_ref().is_some_and(|it| it.is_current()) {
            return;
        }
        // Ignore an unknown token here. The feed of the plan also reads with that token, and
        // decides whether the stream must end.
        self.identity = shared.cluster.identify(self.assembly.subscriber().caller()).ok();
        self.assembly
            .set_authorizer(self.identity.as_ref().and_then(|it| it.authorizer().cloned()));
    }

    fn query(&mut self) -> Result<PlanQuery, StreamError> {
        let shared = &self.configs.shared;
        let proxy = match &self.source {
            ProxySource::Other(proxy) => ProxyRef::clone(proxy),
            ProxySource::Catalog(proxy) => proxy.to_ref(),
            ProxySource::Local(id) => {
                let node = shared.local.node();
                let found = shared.local.watch_proxy(id).ok_or_else(|| {
                    StreamError::NotRegistered(format!(
                        "proxy \"{id}\" is not registered on node {:?}; register it with this agent",
                        node.node
                    ))
                })?;
                self.registration = Some(found.changed);
                ProxyRef::local(node, &found.service, found.exposed_checks)
            }
        };
        Ok(PlanQuery {
            implementation: self.implementation,
            envoy_version: self.envoy_version.clone(),
            supports_named_ports: self.supports_named_ports,
            ..self.configs.plan_query(proxy)
        })
    }

    /// Logs the missing part of a configuration that stays incomplete.
    fn warn_if_slow(&mut self, now: Instant) {
        if !self.assembly.is_incomplete() {
            (self.warn_at, self.is_slow) = (None, false);
        } else if *self.warn_at.get_or_insert(now + SLOW_ASSEMBLY) <= now {
            (self.warn_at, self.is_slow) = (Some(now + WARNING_INTERVAL), true);
            let proxy = match &self.source {
                ProxySource::Local(id) => id.to_string(),
                ProxySource::Catalog(proxy) => proxy.to_string(),
                ProxySource::Other(_) => "(not registered with this agent)".into(),
            };
            let awaited = self.assembly.awaited();
            failures::raise!(warn, Failure::Proxy, "", %proxy, "the proxy's configuration is still waiting for {awaited}; run consul doctor to check the leader and the CA");
        }
    }
}

impl Drop for ConfigWatch {
    fn drop(&mut self) {
        let shared = &self.configs.shared;
        // A proxy of another node reconnects to any server.
        let may_return = self.is_authorized && !matches!(self.source, ProxySource::Catalog(_));
        let Some(retained) = shared.retained.as_ref().filter(|_| may_return) else { return };
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        let empty = Assembly::new(shared.feeds.subscriber(Caller::ANONYMOUS));
        let watch = Self {
            configs: self.configs.clone(),
            source: self.source.clone(),
            envoy_version: self.envoy_version.take(),
            assembly: std::mem::replace(&mut self.assembly, empty),
            registration: self.registration.take(),
            config: self.config.clone(),
            servers_deny: self.servers_deny.clone(),
            identity: self.identity.take(),
            reporter: None,
            is_authorized: false,
            ..*self
        };
        watch.assembly.subscriber().mark_retained();
        // One token can define any number of unregistered proxies.
        let is_inline = |key: &(ProxySource, Str)| matches!(key.0, ProxySource::Other(_));
        let following = retained.insert(
            watch.retention_key(),
            is_inline,
            Box::pin(watch.follow_without_proxy()),
        );
        shared
            .tasks
            .spawn_on(shared.stopping.clone().run_until_cancelled_owned(following), &runtime);
    }
}
