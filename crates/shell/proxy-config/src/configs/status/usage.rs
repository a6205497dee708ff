//! The totals of each peer's calls to the services of this agent's proxies.
//!
//! The proxies of one service share a counter, so that a total does not fall when one of them
//! leaves. A counter is freed once no proxy's plan admits its peer to its service.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use mesh::{
    plan::{DownstreamTls, Plan},
    traffic::Batch,
};
use model::{PeerName, Tenancy, intention::Service};
use parking_lot::Mutex;

use super::{Records, Reporter, StatusBoard};
use crate::configs::proxy_key::ProxyKey;

/// Maximum number of pairs of a peer and a service that are counted for one proxy.
const MAX_COUNTERS: usize = 4_096;

/// A calling peer, and the service at which its calls end.
type Pair = (PeerName, Service);
pub(super) type Counters = BTreeMap<Pair, Arc<Mutex<PeerUsage>>>;

/// Totals since the first call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PeerUsage {
    pub calls: u64,
    pub received_bytes: u64,
    pub sent_bytes: u64,
}

impl PeerUsage {
    const fn add(&mut self, other: Self) {
        self.calls = self.calls.saturating_add(other.calls);
        self.received_bytes = self.received_bytes.saturating_add(other.received_bytes);
        self.sent_bytes = self.sent_bytes.saturating_add(other.sent_bytes);
    }
}

/// The peers that may call each service of a sidecar or a terminating gateway.
struct Admitted<'p>(BTreeMap<&'p Service, &'p BTreeSet<PeerName>>);

impl<'p> Admitted<'p> {
    fn of(plan: &'p Plan) -> Self {
        let chains = plan.listeners.iter().flat_map(|listener| &listener.filter_chains);
        let services = chains.filter_map(|chain| match (&chain.authorization, &chain.tls) {
            (Some(it), Some(DownstreamTls::Mutual { peers, .. })) => Some((&it.destination, peers)),
            _ => None,
        });
        Self(services.collect())
    }

    fn contains(&self, (peer, service): &Pair) -> bool {
        self.0.get(service).is_some_and(|peers| peers.contains(peer))
    }
}

fn pair_of(batch: &Batch) -> Option<Pair> {
    let source = batch.key.source.as_ref().filter(|_| batch.is_from_peer())?;
    let end = batch.key.destination.clone()?;
    let tenancy = Tenancy { partition: end.partition, namespace: end.service.namespace };
    Some((source.peer.clone(), Service { name: end.service.name, tenancy }))
}

impl Records {
    /// Adds the calls of `proxy`. Its plan bounds the names, so a report cannot invent a series.
    pub(super) fn add_usage(&mut self, proxy: &ProxyKey, plan: &Plan, batches: &[Batch]) {
        let mut admitted = None;
        for batch in batches {
            let Some(pair) = pair_of(batch) else { continue };
            let Some(own) = self.by_proxy.get(proxy).map(|record| &record.usage) else { return };
            let mut counter = own.get(&pair).cloned();
            if counter.is_none()
                && own.len() < MAX_COUNTERS
                && admitted.get_or_insert_with(|| Admitted::of(plan)).contains(&pair)
            {
                let shared = self.by_proxy.values().find_map(|record| record.usage.get(&pair));
                let shared = shared.cloned().unwrap_or_default();
                if let Some(record) = self.by_proxy.get_mut(proxy) {
                    record.usage.insert(pair, Arc::clone(&shared));
                }
                counter = Some(shared);
            }
            if let Some(counter) = counter {
                let Batch { received_bytes, sent_bytes, .. } = *batch;
                let calls = batch.counts.calls;
                counter.lock().add(PeerUsage { calls, received_bytes, sent_bytes });
            }
        }
    }
}

impl Reporter {
    /// Drops the proxy's counters of the peers and services that `plan` no longer connects.
    pub(super) fn prune_usage(&self, plan: &Plan) {
        let mut records = self.board.records.lock();
        let record = records.by_proxy.get_mut(&self.proxy);
        if let Some(record) = record.filter(|record| !record.usage.is_empty()) {
            let admitted = Admitted::of(plan);
            record.usage.retain(|pair, _| admitted.contains(pair));
        }
    }
}

impl StatusBoard {
    pub(crate) fn add_usage_to(&self, totals: &mut BTreeMap<(PeerName, Service), PeerUsage>) {
        let records = self.records.lock();
        let used = records.by_proxy.iter().filter(|(_, record)| !record.usage.is_empty());
        let current = used.filter(|(proxy, _)| !self.is_deregistered(proxy));
        let distinct: BTreeMap<_, _> = current.flat_map(|(_, record)| &record.usage).collect();
        for (pair, counter) in distinct {
            totals.entry(pair.clone()).or_default().add(*counter.lock());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use mesh::{
        BindAddress, DefaultPolicy,
        plan::{Authorization, ChainMatch, Direction, FilterChain, Forwarding, Identity, Listener},
    };
    use model::{
        agent::ScopedId,
        mesh::traffic::{self, FlowEnd, FlowKey},
    };

    use super::*;
    use crate::configs::assembly::tests::plan;

    fn plan_that_admits(peer: &str) -> Plan {
        let destination = Service::in_default_tenancy("db");
        let identity = Identity::Service(destination.clone());
        let default = DefaultPolicy::Explicit(true);
        let chain = FilterChain {
            matching: ChainMatch::Any,
            tls: Some(DownstreamTls::Mutual { identity, peers: [peer.into()].into() }),
            authorization: Some(Authorization {
                destination,
                rules: Vec::new(),
                default,
                jwt_providers: Vec::new(),
            }),
            stat_prefix: "public".into(),
            max_connections: None,
            max_rate: None,
            required_names: Vec::new(),
            forwarding: Forwarding::Tcp { cluster: "app".into(), idle_timeout: None },
            port: None,
        };
        let listener = Listener {
            name: "public".into(),
            address: BindAddress::Tcp(mesh::HostPort { address: "127.0.0.1".into(), port: 1 }),
            direction: Direction::Inbound,
            filter_chains: vec![chain],
            handshake_timeout: Duration::ZERO,
            balances_connections: false,
        };
        Plan { listeners: vec![listener], ..plan(&[]) }
    }

    #[test]
    fn proxies_share_a_counter_and_cannot_add_one_outside_their_plan() {
        let batches = [("west", "db"), ("north", "db"), ("west", "other"), ("", "db")].map(
            |(peer, service)| {
                let source = Some(FlowEnd::new(&peer.into(), "default", "default", "web"));
                let destination =
                    Some(FlowEnd::new(&PeerName::local(), "default", "default", service));
                let key = FlowKey {
                    direction: traffic::Direction::Inbound,
                    source,
                    destination,
                    port: None,
                };
                Batch { sent_bytes: 5, ..Batch::new(key, false) }
            },
        );
        let proxies = ["a", "b"].map(|id| ProxyKey::Local(ScopedId::in_default_namespace(id)));
        let mut records = Records::default();
        for proxy in &proxies {
            records.by_proxy.entry(proxy.clone()).or_default();
            records.add_usage(proxy, &plan_that_admits("west"), &batches);
        }
        records.by_proxy.remove(&proxies[0]);
        let counters = records.by_proxy[&proxies[1]].usage.values();
        assert_eq!(counters.map(|it| it.lock().sent_bytes).collect::<Vec<_>>(), [10]);
    }
}
