//! The filter chains of a listener, and the handle through which a connection follows its chain.

use std::{
    collections::{BTreeMap, HashMap},
    future::pending,
    net::IpAddr,
    sync::Arc,
    time::Duration,
};

use ipnet::IpNet;
use mesh::{
    Trust,
    plan::{ChainMatch, DownstreamTls, FilterChain, Forwarding, Listener, Plan},
};
use model::{Str, mesh::traffic::Reason};
use parking_lot::Mutex;
use throttle::TokenBucket;
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

use crate::{
    flows::FlowSpec,
    http_rules::HttpRules,
    stats::{Gauge, GaugeGuard, ListenerStats},
    suspension::Suspension,
    tls::{Leaves, ServerTls},
};

/// A filter chain with everything that its connections need from the plan. An update replaces it
/// only if one of these parts changed.
#[derive(Debug)]
pub(crate) struct Chain {
    pub(crate) config: FilterChain,
    /// The local roots, and those of the peers whose callers the chain accepts.
    pub(crate) trust: Trust,
    pub(crate) stats: Arc<ListenerStats>,
    pub(crate) tls: Option<ServerTls>,
    pub(crate) http: Option<HttpRules>,
    /// The reason that the chain carries no traffic.
    pub(crate) closed: Option<String>,
    /// Connections that count towards `max_connections`, including those of earlier versions.
    open: Gauge,
    /// The state of `max_rate`. Versions with the same rate share it.
    buckets: Option<Arc<Mutex<RateBuckets>>>,
    /// `None` if the chain's calls are not counted.
    pub(crate) flow: Option<FlowSpec>,
    partition: Str,
}

#[derive(Debug)]
struct RateBuckets {
    calls: TokenBucket,
    /// Limits the returned tokens, so that a caller cannot start handshakes without end.
    refunds: TokenBucket,
}

fn flow_spec(plan: &Plan, listener: &Listener, chain: Option<&FilterChain>) -> Option<FlowSpec> {
    let key = plan.flow(listener, chain)?;
    let is_http = chain.is_some_and(|chain| matches!(chain.forwarding, Forwarding::Http(_)));
    Some(FlowSpec { is_http, reaches_application: plan.reaches_application(key.direction), key })
}

impl Chain {
    fn new(
        plan: &Plan,
        listener: &Listener,
        config: &FilterChain,
        leaves: &Leaves,
        stats: &Arc<ListenerStats>,
        previous: Option<&Arc<Self>>,
    ) -> Arc<Self> {
        let trust = match &config.tls {
            Some(DownstreamTls::Mutual { peers, .. }) => plan.trust_for(peers),
            _ => Trust { local: Arc::clone(&plan.trust.local), ..Trust::default() },
        };
        let tls = ServerTls::new(plan, config, leaves);
        let closed = mesh::builtin::closed_reason(plan, config);
        let flow = flow_spec(plan, listener, Some(config));
        let is_same = |previous: &&Arc<Self>| {
            (&previous.config, &previous.trust, &previous.tls, &previous.closed, &previous.flow)
                == (config, &trust, &tls, &closed, &flow)
        };
        if let Some(previous) = previous.filter(is_same) {
            return Arc::clone(previous);
        }
        let buckets = match previous.filter(|it| it.config.max_rate == config.max_rate) {
            Some(previous) => previous.buckets.clone(),
            None => config.max_rate.map(|rate| {
                let full = TokenBucket::full(rate.into(), rate.into(), Instant::now());
                Arc::new(Mutex::new(RateBuckets { calls: full, refunds: full }))
            }),
        };
        Arc::new(Self {
            buckets,
            config: config.clone(),
            http: HttpRules::new(config, &trust, previous.and_then(|it| it.http.as_ref())),
            trust,
            stats: Arc::clone(stats),
            tls,
            closed,
            flow,
            partition: plan.tenancy.partition.clone(),
            open: previous.map(|previous| previous.open.clone()).unwrap_or_default(),
        })
    }

    /// Counts a connection as open until the guard is dropped, or names the limit that it exceeds.
    pub(crate) fn open_connection(&self) -> Result<GaugeGuard, Reason> {
        let max = self.config.max_connections.filter(|max| *max > 0).map(u64::from);
        let open = self.open.acquire(max).ok_or(Reason::ConnectionLimit)?;
        // The rate of an HTTP chain counts its requests instead.
        (self.http.is_some() || self.take_token()).then_some(open).ok_or(Reason::RateLimited)
    }

    /// Counts a call towards `max_rate`. Returns `false` if it must be refused.
    pub(crate) fn take_token(&self) -> bool {
        self.buckets.as_ref().is_none_or(|it| it.lock().calls.try_take(Instant::now()))
    }

    /// Returns the token of a connection that has ended before it could carry a call.
    pub(crate) fn refund_token(&self) {
        if let Some(mut buckets) = self.buckets.as_ref().map(|it| it.lock())
            && buckets.refunds.try_take(Instant::now())
        {
            buckets.calls.put_back();
        }
    }

    /// Returns the name of the setting that has rejected a connection.
    pub(crate) fn limit_name(&self, reason: Reason) -> &'static str {
        match reason {
            Reason::RateLimited => "the peer's -max-rate",
            _ if self.config.authorization.is_some() => "MaxInboundConnections",
            _ => "the peer's -max-connections",
        }
    }

    /// Returns `true` if the client with `uri` is a limited peer, and has used another's name.
    pub(crate) fn denies_name(&self, uri: &str, server_name: &str) -> bool {
        self.config.required_names.iter().any(|it| it.denies(uri, server_name))
    }

    /// Returns the flow of the client with `uri`, which is empty without a certificate.
    pub(crate) fn flow_of(&self, uri: &str, forwarded_uri: Option<&str>) -> Option<FlowSpec> {
        let mut flow = self.flow.clone()?;
        if flow.key.source.is_none() {
            flow.key.source =
                mesh::traffic::caller(&self.trust, &self.partition, uri, forwarded_uri);
        }
        Some(flow)
    }

    /// Returns `true` if the application relies on the proxy to parse every request.
    pub(crate) fn guards_caller_header(&self) -> bool {
        self.http.as_ref().is_some_and(|rules| !rules.caller_header.is_ignored())
    }

    /// Returns `true` if a connection that `other` accepted was set up as this chain requires.
    fn has_same_tls_mode(&self, other: &Self) -> bool {
        let kind = |chain: &Self| chain.config.tls.as_ref().map(std::mem::discriminant);
        kind(self) == kind(other)
    }
}

/// The properties of a connection that choose its filter chain.
#[derive(Clone, Debug, Default)]
pub(crate) struct ChainKey {
    /// In lowercase.
    pub(crate) server_name: Option<String>,
    pub(crate) source: Option<IpAddr>,
    /// The named port that the ClientHello selects.
    pub(crate) port: Option<Str>,
}

/// Filter chains, indexed by their matches.
#[derive(Debug, Default)]
struct ChainIndex {
    by_server_name: HashMap<Str, Arc<Chain>>,
    by_source: Vec<(IpNet, Arc<Chain>)>,
    fallback: Option<Arc<Chain>>,
}

impl ChainIndex {
    /// Returns the chain that a new one with `matching` replaces.
    fn predecessor(&self, matching: &ChainMatch) -> Option<&Arc<Chain>> {
        match matching {
            ChainMatch::Any => self.fallback.as_ref(),
            ChainMatch::ServerNames(names) => self.by_server_name.get(names.first()?),
            _ => {
                let mut chains = self.by_source.iter().map(|(.., chain)| chain);
                chains.find(|chain| chain.config.matching == *matching)
            }
        }
    }

    fn insert(&mut self, chain: &Arc<Chain>) {
        match &chain.config.matching {
            ChainMatch::Any => self.fallback = Some(Arc::clone(chain)),
            ChainMatch::ServerNames(names) => {
                let entries = names.iter().map(|name| (name.clone(), Arc::clone(chain)));
                self.by_server_name.extend(entries);
            }
            ChainMatch::Source(networks) => {
                let networks = networks.iter().flat_map(|(ip, bits)| IpNet::new(*ip, *bits));
                self.by_source.extend(networks.map(|network| (network, Arc::clone(chain))));
            }
            // `mesh::builtin::unsupported` reports the matches of redirected connections.
            _ => {}
        }
    }

    fn find(&self, key: &ChainKey) -> Option<&Arc<Chain>> {
        let by_name = || self.by_server_name.get(key.server_name.as_deref()?);
        let by_source = || {
            let source = key.source?.to_canonical();
            let matching = self.by_source.iter().filter(|(network, _)| network.contains(&source));
            matching.max_by_key(|(network, _)| network.prefix_len()).map(|(_, chain)| chain)
        };
        by_name().or_else(by_source).or(self.fallback.as_ref())
    }
}

/// The filter chains of one listener.
#[derive(Debug, Default)]
pub(crate) struct ChainTable {
    /// The chains without a named port.
    unnamed: ChainIndex,
    by_port: BTreeMap<Str, ChainIndex>,
    pub(crate) handshake_timeout: Duration,
    pub(crate) unmatched_flow: Option<FlowSpec>,
}

impl ChainTable {
    /// Builds the table for a new plan, reusing the chains of `self` that have not changed.
    pub(crate) fn next(
        &self,
        plan: &Plan,
        listener: &Listener,
        leaves: &Leaves,
        stats: &Arc<ListenerStats>,
    ) -> Self {
        let mut next = Self {
            handshake_timeout: listener.handshake_timeout,
            unmatched_flow: flow_spec(plan, listener, None),
            ..Self::default()
        };
        for config in &listener.filter_chains {
            let (old, new) = match &config.port {
                Some(port) => {
                    (self.by_port.get(port), next.by_port.entry(port.clone()).or_default())
                }
                None => (Some(&self.unnamed), &mut next.unnamed),
            };
            let previous = old.and_then(|index| index.predecessor(&config.matching));
            new.insert(&Chain::new(plan, listener, config, leaves, stats, previous));
        }
        next
    }

    /// Returns `true` if the ClientHello must be read first. A gateway without exports has no chain
    /// and reads it all the same, which distinguishes a misdirected call from a health check.
    pub(crate) fn needs_client_hello(&self) -> bool {
        let ChainIndex { by_server_name, by_source, fallback } = &self.unnamed;
        !by_server_name.is_empty()
            || !self.by_port.is_empty()
            || (by_source.is_empty() && fallback.is_none())
    }

    pub(crate) fn find(&self, key: &ChainKey) -> Option<&Arc<Chain>> {
        let chain = self.find_default(key)?;
        // A chain that passes TLS through leaves the port to the proxy that terminates it.
        let Some(port) = key.port.as_ref().filter(|_| chain.config.tls.is_some()) else {
            return Some(chain);
        };
        let named = self.by_port.get(port).and_then(|index| index.find(key));
        // A closed chain serves nothing, and its reason explains why the port is missing too.
        let closed = chain.closed.is_some().then_some(chain);
        named.filter(|it| it.config.matching == chain.config.matching).or(closed)
    }

    /// Returns the chain that would serve the connection if it selected no port.
    pub(crate) fn find_default(&self, key: &ChainKey) -> Option<&Arc<Chain>> {
        self.unnamed.find(key)
    }
}

/// A connection's view of its filter chain, which follows the updates of the plan.
#[derive(Clone, Debug)]
pub(crate) struct ChainHandle {
    table: watch::Receiver<Arc<ChainTable>>,
    key: ChainKey,
    accepted_by: Arc<Chain>,
    suspension: Suspension,
}

impl ChainHandle {
    pub(crate) const fn new(
        table: watch::Receiver<Arc<ChainTable>>,
        key: ChainKey,
        accepted_by: Arc<Chain>,
        suspension: Suspension,
    ) -> Self {
        Self { table, key, accepted_by, suspension }
    }

    /// Returns the chain that decides a new request. `None` means that it must be refused.
    pub(crate) fn current(&self) -> Option<Arc<Chain>> {
        self.configured().filter(|_| !self.suspension.is_active())
    }

    /// Like [`Chain::flow_of`], but still returns a flow after the chain has been closed.
    pub(crate) fn flow_of(&self, uri: &str) -> Option<FlowSpec> {
        self.configured().as_ref().unwrap_or(&self.accepted_by).flow_of(uri, None)
    }

    pub(crate) const fn client_ip(&self) -> Option<IpAddr> {
        self.key.source
    }

    pub(crate) fn server_name(&self) -> Option<&str> {
        self.key.server_name.as_deref()
    }

    /// Like [`Self::current`], but ignores a suspension.
    pub(crate) fn configured(&self) -> Option<Arc<Chain>> {
        let table = self.table.borrow();
        let chain = table.find(&self.key)?;
        (chain.closed.is_none() && chain.has_same_tls_mode(&self.accepted_by))
            .then(|| Arc::clone(chain))
    }

    /// Waits until [`Self::current`] may have changed.
    pub(crate) async fn changed(&mut self) {
        tokio::select! {
            Ok(()) = self.table.changed() => {}
            Ok(()) = self.suspension.0.changed() => {}
            else => pending().await,
        }
    }

    /// Waits until the plan has had no chain that satisfies `is_usable` for the duration `grace`.
    pub(crate) async fn wait_until_gone_for(
        mut self,
        grace: Duration,
        is_usable: fn(&Chain) -> bool,
    ) {
        loop {
            self.wait_for(false, is_usable).await;
            if timeout(grace, self.wait_for(true, is_usable)).await.is_err() {
                return;
            }
        }
    }

    async fn wait_for(&mut self, is_present: bool, is_usable: fn(&Chain) -> bool) {
        while self.configured().is_some_and(|chain| is_usable(&chain)) != is_present {
            self.changed().await;
        }
    }
}
