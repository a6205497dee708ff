//! The tasks that keep feeds current.

use std::{
    sync::{Arc, Once},
    time::Duration,
};

use failures::Failure;
use mesh::{
    plan::{
        Endpoints, EndpointsQuery, Identity, Leaf, Plan, ProxyKind, RemovedHosts, StreamError,
        UpstreamError,
    },
    planner::{PlanError, PlanQuery, Protections, ProxyRef},
};
use model::{ConfigEntry, Str, Tenancy, mesh::caller_header};
use server::{ClusterClient, Consistency, ReadOptions, RpcError, RpcQuery};
use state::query::{ConfigEntryGet, DeniedHosts};
use throttle::{Backoff, jitter};
use tokio::{
    sync::Semaphore,
    time::{Instant, sleep, timeout},
};

use super::feed::{Feed, Topic, Value};
use crate::leaf_certs::LeafCertCache;

/// Maximum duration of one blocking read.
const WAIT: Duration = Duration::from_secs(300);
/// Minimum times between two reads. The first change of a burst is read at once, and the others
/// together.
const PLAN_PAUSE: Duration = Duration::from_millis(50);
const PAUSE: Duration = Duration::from_millis(10);
const BACKOFF: Backoff = Backoff::from_millis(100, 2_000);
/// Time for which reads may fail, as in an election, before a feed's proxies are not current.
const FAILURE_GRACE: Duration = Duration::from_secs(5);
/// Interval at which a leaf certificate is requested again after a denial.
const DENIED_RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of endpoints queries that block on a client agent. Each takes one of the 65,536
/// streams of the connection to its server. Further queries are polled.
const MAX_CLIENT_WATCHES: usize = 32_768;
const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// Interval at which servers that know no removals or named ports are asked again.
const UPGRADE_INTERVAL: Duration = Duration::from_secs(5);
const UPGRADE_SERVERS: &str = "upgrade the servers";

#[derive(Debug)]
pub(super) struct Sources {
    cluster: ClusterClient,
    leaf_certs: LeafCertCache,
    watch_permits: Semaphore,
    limit_warning: Once,
}

/// The position of one query's reads.
struct Cursor {
    options: ReadOptions,
    failures: u32,
    failing_since: Option<Instant>,
}

impl Sources {
    pub(super) fn new(cluster: ClusterClient, leaf_certs: LeafCertCache, is_server: bool) -> Self {
        let permits = if is_server { Semaphore::MAX_PERMITS } else { MAX_CLIENT_WATCHES };
        let watch_permits = Semaphore::new(permits);
        let limit_warning = Once::new();
        Self { cluster, leaf_certs, watch_permits, limit_warning }
    }

    pub(super) async fn follow(self: Arc<Self>, feed: Arc<Feed>) {
        let (feed, stop) = (&*feed, &feed.stop);
        // Boxed, so that each task is only as large as its own kind needs.
        match feed.topic() {
            Topic::Plan(query) => stop.run_until_cancelled(Box::pin(self.plan(feed, query))).await,
            Topic::Endpoints(query) => {
                stop.run_until_cancelled(Box::pin(self.endpoints(feed, query))).await
            }
            Topic::Leaf(subject) => {
                stop.run_until_cancelled(Box::pin(self.leaf(feed, subject))).await
            }
            Topic::RemovedHosts(partition) => {
                stop.run_until_cancelled(Box::pin(self.removed_hosts(feed, partition))).await
            }
        };
    }

    async fn plan(&self, feed: &Feed, query: &PlanQuery) {
        // A server of 0.6.0 builds a plan without these, and does not say so.
        let protections = match &query.proxy {
            ProxyRef::Local(proxy) => Protections::of_registration(&proxy.service),
            ProxyRef::Registered { .. } | ProxyRef::Inline(_) => Protections::default(),
        };
        // The agent adds the `caller_header` of `proxy-defaults` to a registration only once it has
        // read that entry, and never to a proxy without a registration.
        let mut checks_defaults = query.merges_central_config
            && match &query.proxy {
                // Only the string "false" exempts a sidecar from that entry.
                ProxyRef::Local(it) => {
                    it.service.proxy.config.get(caller_header::KEY).is_none_or(|it| !it.is_string())
                }
                ProxyRef::Inline(_) => true,
                ProxyRef::Registered { .. } => false,
            };
        let mut cursor = Cursor::new();
        loop {
            let consistency = cursor.options.consistency;
            let result = match cursor.read(&self.cluster, feed, query).await {
                Ok(Ok(mut plan)) => {
                    protections.enforce(&mut plan, UPGRADE_SERVERS);
                    if checks_defaults {
                        match self.enforce_proxy_defaults(feed, consistency, &mut plan).await {
                            // Removing the key need not change an older server's plan.
                            Ok(true) => cursor.options.wait = UPGRADE_INTERVAL,
                            Ok(false) => {
                                checks_defaults = matches!(query.proxy, ProxyRef::Inline(_))
                            }
                            Err(_) => {
                                cursor.options.min_index = 0;
                                sleep(backoff(1)).await;
                                continue;
                            }
                        }
                    }
                    Some(Ok(Arc::new(plan)))
                }
                Ok(Err(PlanError::CaNotInitialized)) => None,
                Ok(Err(PlanError::Denied(access))) => {
                    // A client agent's copy of the token may still allow what the server denied.
                    let checked = self.cluster.require(&feed.caller, &access.required_permission());
                    Some(Err(StreamError::Denied(match checked {
                        Err(RpcError::PermissionDenied(message)) => message,
                        _ => "Permission denied: the token lacks service:write on the proxy's \
                              service"
                            .into(),
                    })))
                }
                Ok(Err(error)) => Some(Err(StreamError::NotRegistered(error.to_string()))),
                Err(RpcError::PermissionDenied(message)) => Some(Err(StreamError::Denied(message))),
                Err(error @ RpcError::TokenNotFound { .. }) => {
                    Some(Err(StreamError::UnknownToken(error.to_string())))
                }
                Err(_) => None,
            };
            if let Some(result) = result {
                feed.publish(Value::Plan(result));
            }
            sleep(cursor.delay(PLAN_PAUSE)).await;
        }
    }

    /// Closes the listeners at which `plan` ignores the `caller_header` of `proxy-defaults`.
    /// Returns `true` if there were any.
    async fn enforce_proxy_defaults(
        &self,
        feed: &Feed,
        consistency: Consistency,
        plan: &mut Plan,
    ) -> Result<bool, RpcError> {
        if plan.kind != ProxyKind::Sidecar {
            return Ok(false);
        }
        let tenancy = Tenancy::of_partition(&plan.tenancy.partition);
        let query =
            ConfigEntryGet { tenancy, kind: "proxy-defaults".into(), name: "global".into() };
        let options = ReadOptions { consistency, ..ReadOptions::STALE };
        let mut cursor = Cursor { options, ..Cursor::new() };
        let entry = cursor.read(&self.cluster, feed, &query).await?;
        let Some(ConfigEntry::ProxyDefaults(entry)) = entry.as_deref() else { return Ok(false) };
        if entry.config.as_ref().is_none_or(|it| caller_header::is_requested(it) == Ok(false)) {
            return Ok(false);
        }
        let received = plan.clone();
        let required = Protections { has_caller_header: true, ..Protections::default() };
        required.enforce(plan, UPGRADE_SERVERS);
        Ok(*plan != received)
    }

    /// Follows an endpoints query. An error leaves the last value in place; if the token is at
    /// fault, the plan's feed ends the stream.
    async fn endpoints(&self, feed: &Feed, query: &EndpointsQuery) {
        let mut cursor = Cursor::new();
        let mut permit = None;
        loop {
            let read: Result<Endpoints, _> = cursor.read(&self.cluster, feed, query).await;
            match read {
                Ok(endpoints) => _ = feed.publish(Value::Endpoints(Arc::new(endpoints))),
                // While servers are upgraded, an older one may get a query of a newer one's plan.
                // Without a value, the whole plan would be held back.
                Err(error) if is_from_older_server(feed, &error) => {
                    let none = Endpoints::unavailable(UpstreamError::UnknownPort);
                    feed.publish(Value::Endpoints(Arc::new(none)));
                    feed.set_failing(false);
                    cursor = Cursor::new();
                    sleep(UPGRADE_INTERVAL).await;
                }
                Err(_) => {}
            }
            permit = permit.or_else(|| self.watch_permits.try_acquire().ok());
            if permit.is_some() {
                sleep(cursor.delay(PAUSE)).await;
                continue;
            }
            self.limit_warning.call_once(|| {
                failures::raise!(warn, Failure::Proxy, "", "the proxies of this client agent watch more than {MAX_CLIENT_WATCHES} sets of endpoints, so the others are updated only every {POLL_INTERVAL:?}; move proxies to other agents");
            });
            cursor = Cursor::new();
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Follows the removed hosts. An error leaves the last value in place.
    async fn removed_hosts(&self, feed: &Feed, partition: &Str) {
        let query = DeniedHosts { partition: partition.clone() };
        let mut cursor = Cursor::new();
        let mut index = 0;
        loop {
            let is_stale = cursor.options.consistency == Consistency::Stale;
            match cursor.read(&self.cluster, feed, &query).await {
                // A lagging server must not readmit a host, so only the leader can go back.
                Ok(_) if is_stale && cursor.options.min_index < index => cursor = Cursor::new(),
                Ok(clusters) => {
                    index = cursor.options.min_index;
                    let hosts = RemovedHosts::new(index, clusters);
                    feed.publish(Value::RemovedHosts(Arc::new(hosts)));
                }
                // No host is removed while the cluster has a server that lacks the query.
                Err(error) if is_from_older_server(feed, &error) => {
                    if feed.value().is_none() {
                        feed.publish(Value::RemovedHosts(Arc::default()));
                    }
                    feed.set_failing(false);
                    cursor = Cursor::new();
                    sleep(UPGRADE_INTERVAL).await;
                }
                Err(_) => {}
            }
            sleep(cursor.delay(PLAN_PAUSE)).await;
        }
    }

    async fn leaf(&self, feed: &Feed, subject: &Identity) {
        let caller = &feed.caller;
        let mut index = None;
        let mut failures = 0;
        loop {
            self.cluster.prepare(caller).await;
            let result = match index.take() {
                None => self.leaf_certs.get(caller, subject).await,
                Some(index) => self.leaf_certs.get_blocking(caller, subject, index, WAIT).await,
            };
            let token = self.cluster.identify(caller).ok().filter(|token| !token.is_unresolved());
            match (result, token) {
                (Ok(leaf), _) => {
                    let chain_pem = leaf.chain_pem.clone();
                    let key_pem = leaf.private_key.clone();
                    feed.publish(Value::Leaf(Some(Arc::new(Leaf { chain_pem, key_pem }))));
                    (index, failures) = (Some(leaf.index), 0);
                    sleep(PAUSE).await;
                }
                (
                    Err(RpcError::PermissionDenied(cause) | RpcError::InvalidRequest(cause)),
                    Some(token),
                ) => {
                    if feed.publish(Value::Leaf(None)) {
                        failures::raise!(
                            warn,
                            Failure::Proxy,
                            "",
                            "no leaf certificate for {subject}: {cause}"
                        );
                    }
                    drop(timeout(DENIED_RETRY_INTERVAL, token.changed()).await);
                }
                // This includes a denial by `acl.down_policy`, which no server has confirmed.
                (Err(error), _) => {
                    log_failure(&error, failures);
                    feed.set_error(error.to_string());
                    failures = failures.saturating_add(1);
                    sleep(backoff(failures)).await;
                }
            }
        }
    }
}

impl Cursor {
    /// Starts with a read that the leader confirms. A server that has just restarted may hold older
    /// data than the proxy already has.
    fn new() -> Self {
        Self { options: ReadOptions::default(), failures: 0, failing_since: None }
    }

    /// Returns the first result, and from then on waits for the next.
    async fn read<Q: RpcQuery>(
        &mut self,
        cluster: &ClusterClient,
        feed: &Feed,
        query: &Q,
    ) -> Result<Q::Output, RpcError> {
        let reading = match &feed.authorizer {
            Some(authorizer) => cluster.query_with(authorizer, query.erased(), self.options),
            None => cluster.query_any(&feed.caller, query.erased(), self.options),
        };
        match reading.await.and_then(|read| read.downcast::<Q::Output>()) {
            Ok(read) => {
                // Stale reads stay blocked through an election.
                let consistency = Consistency::Stale;
                self.options = ReadOptions { min_index: read.index, wait: WAIT, consistency };
                (self.failures, self.failing_since) = (0, None);
                feed.set_failing(false);
                Ok(read.result.into_value())
            }
            Err(error) if is_from_older_server(feed, &error) => Err(error),
            Err(error) => {
                log_failure(&error, self.failures);
                self.failures = self.failures.saturating_add(1);
                let now = Instant::now();
                if now.duration_since(*self.failing_since.get_or_insert(now)) >= FAILURE_GRACE {
                    feed.set_failing(true);
                }
                self.options.min_index = 0;
                if error == RpcError::NoLeader {
                    self.options.consistency = Consistency::Stale;
                }
                Err(error)
            }
        }
    }

    fn delay(&self, pause: Duration) -> Duration {
        if self.failures == 0 { pause } else { backoff(self.failures) }
    }
}

/// Returns `true` if a server cannot decode a query that is always valid.
fn is_from_older_server(feed: &Feed, error: &RpcError) -> bool {
    matches!(error, RpcError::InvalidRequest(_))
        && matches!(
            feed.topic(),
            Topic::RemovedHosts(_) | Topic::Endpoints(EndpointsQuery::NamedPort { .. })
        )
}

/// Logs the first failure of a series. Outages and rejected tokens affect all of a proxy's feeds
/// and are reported once elsewhere.
fn log_failure(error: &RpcError, earlier_failures: u32) {
    let is_expected = error.is_retry_safe()
        || matches!(error, RpcError::TokenNotFound { .. } | RpcError::PermissionDenied(_));
    match (earlier_failures, is_expected) {
        (0, true) => tracing::debug!(%error, "cannot read a proxy's configuration; will retry"),
        (0, false) => {
            failures::raise!(warn, Failure::Proxy, "", %error, "cannot read a proxy's configuration; will retry")
        }
        _ => {}
    }
}

fn backoff(failures: u32) -> Duration {
    jitter(BACKOFF.delay(failures), 0.5..1.0, rand::random())
}
