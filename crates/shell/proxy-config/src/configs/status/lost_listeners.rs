//! The listeners and gateway routes that a proxy lost while they had calls.
//!
//! Later calls to a lost listener are refused before they reach a proxy, and those to a lost route
//! look like stray requests. Only the change of the plan shows that they used to work.

use std::{collections::BTreeSet, time::Duration};

use mesh::{
    BindAddress,
    plan::{self, Forwarding, Plan, ProxyKind},
};
use model::{
    ServiceName, Str, Tenancy,
    agent::ScopedId,
    mesh::traffic::{CURRENT_AGE, Direction, Flow, FlowEnd, Traffic},
};
use tokio::time::Instant;
use troubleshoot::report::{Code, Finding};

use super::{Reporter, StatusBoard};
use crate::configs::proxy_key::ProxyKey;

/// Time after which a loss counts as deliberate.
const RETENTION: Duration = Duration::from_secs(15 * 60);
/// Time after a loss in which a proxy may still report calls from before it.
const REPORT_DELAY: Duration = Duration::from_secs(4);
const MAX_LOSSES: usize = 16;

/// One way in which callers reach a destination through a proxy.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Entrance {
    address: BindAddress,
    /// The host of a gateway's HTTP route.
    host: Option<Str>,
    destination: FlowEnd,
    port: Option<Str>,
}

#[derive(Debug)]
struct Loss {
    entrance: Entrance,
    /// Time since the board's start.
    at: Duration,
}

#[derive(Debug, Default)]
pub(super) struct Listeners {
    /// `None` until the first plan.
    service: Option<(Tenancy, ServiceName)>,
    addresses: BTreeSet<BindAddress>,
    entrances: BTreeSet<Entrance>,
    losses: Vec<Loss>,
}

fn entrances(plan: &Plan) -> BTreeSet<Entrance> {
    let mut all = BTreeSet::new();
    let Some(destinations) = &plan.destinations else { return all };
    for listener in plan.listeners.iter().filter(|it| it.direction == plan::Direction::Outbound) {
        for chain in &listener.filter_chains {
            let mut add = |host: Option<&Str>, destination: Option<&FlowEnd>| {
                all.extend(destination.map(|destination| Entrance {
                    address: listener.address.clone(),
                    host: host.filter(|_| plan.kind != ProxyKind::Sidecar).cloned(),
                    destination: destination.clone(),
                    port: destinations.ports.get(&chain.stat_prefix).cloned(),
                }));
            };
            let own = destinations.chains.get(&chain.stat_prefix);
            match &chain.forwarding {
                Forwarding::Http(http) if own.is_none() => {
                    for host in &http.virtual_hosts {
                        for target in host.routes.iter().flat_map(|route| &route.clusters) {
                            let to =
                                destinations.of_route(Some(&*host.name), Some(&*target.cluster));
                            add(host.domains.first(), to);
                        }
                    }
                }
                Forwarding::Tcp { cluster, .. } if own.is_none() => {
                    add(None, destinations.clusters.get(cluster));
                }
                _ => add(None, own),
            }
        }
    }
    all
}

fn calls_to<'t>(traffic: &'t Traffic, to: &'t Entrance) -> impl Iterator<Item = &'t Flow> {
    traffic.flows.iter().filter(move |flow| {
        flow.key.direction == Direction::Outbound
            && flow.key.destination.as_ref().is_some_and(|it| it.matches(&to.destination))
            && flow.key.port == to.port
    })
}

impl Listeners {
    fn update(&mut self, plan: &Plan, traffic: &Traffic, now: Duration) {
        self.service = Some((plan.tenancy.clone(), plan.service.clone()));
        self.addresses = plan.listeners.iter().map(|it| it.address.clone()).collect();
        let former = std::mem::replace(&mut self.entrances, entrances(plan));
        // A proxy sees the calls to a listener that remains, and attributes them unless they need
        // a route.
        let is_lost = |entrance: &Entrance| {
            !self.addresses.contains(&entrance.address)
                || entrance.host.is_some() && !self.entrances.contains(entrance)
        };
        self.losses.retain(|loss| is_lost(&loss.entrance));
        for entrance in former.into_iter().filter(is_lost) {
            let had_calls =
                calls_to(traffic, &entrance).any(|flow| flow.recent.failed() < flow.recent.calls);
            if had_calls && self.losses.len() < MAX_LOSSES {
                self.losses.push(Loss { entrance, at: now });
            }
        }
    }

    pub(super) const fn has_losses(&self) -> bool {
        !self.losses.is_empty()
    }

    /// Forgets the old losses, and those whose callers have found another way to the destination.
    pub(super) fn prune(&mut self, traffic: &Traffic, now: Duration) {
        self.losses.retain(|loss| {
            let age = now.saturating_sub(loss.at);
            let is_later = |flow: &Flow| flow.last_call_age.saturating_add(REPORT_DELAY) < age;
            age < RETENTION && !calls_to(traffic, &loss.entrance).any(is_later)
        });
    }

    fn findings(&self, proxy: &str, traffic: &Traffic) -> Vec<Finding> {
        let has_unrouted = traffic.flows.iter().any(|flow| {
            flow.key.direction == Direction::Outbound
                && flow.key.destination.is_none()
                && flow.last_call_age < CURRENT_AGE
        });
        let describe = |loss: &Loss| {
            let Entrance { address, host, destination, port } = &loss.entrance;
            let (lost, effect) = match host.as_ref().filter(|_| self.addresses.contains(address)) {
                Some(_) if !has_unrouted => return None,
                Some(host) => (
                    format!("its route for {host} at {address} was removed"),
                    "Requests that match no route now get status 404.",
                ),
                None => (
                    format!("its listener at {address} was removed"),
                    "Calls to that address are refused before a proxy can report them.",
                ),
            };
            let moved = self.entrances.iter().find(|it| {
                it.destination == *destination && it.port == *port && it.address != *address
            });
            let destination = troubleshoot::ports::label(destination, port.as_deref());
            let moved = moved.map(|it| {
                format!("It now listens for {destination} at {}, and gets no calls.", it.address)
            });
            let summary = format!("{proxy} had calls to {destination} until {lost}");
            Some(Finding::new(Code::UpstreamRemoved, summary).effect(effect).evidence_lines(moved))
        };
        let mut findings: Vec<Finding> = self.losses.iter().filter_map(describe).collect();
        findings.dedup_by(|a, b| a.summary == b.summary);
        findings
    }
}

impl Reporter {
    /// Compares `plan` with the proxy's previous one, which may have had another stream.
    pub(super) fn compare_listeners(&self, plan: &Plan) {
        if !matches!(self.proxy, ProxyKey::Local(_)) {
            return;
        }
        let now = Instant::now().duration_since(self.board.started_at);
        let mut records = self.board.records.lock();
        let all = &mut records.by_proxy;
        let mut previous = self.proxy.clone();
        // A deployment may register the proxy under a new ID.
        if all.get(&self.proxy).is_some_and(|record| record.listeners.service.is_none()) {
            let service = Some((plan.tenancy.clone(), plan.service.clone()));
            let replaced = all.iter().find(|(key, record)| {
                record.listeners.service == service && self.board.is_deregistered(key)
            });
            if let Some((key, _)) = replaced {
                previous = key.clone();
            }
        }
        let Some(record) = all.get_mut(&previous) else { return };
        let mut listeners = std::mem::take(&mut record.listeners);
        listeners.update(plan, &record.calls.traffic(now), now);
        if let Some(record) = all.get_mut(&self.proxy) {
            record.listeners = listeners;
        }
    }
}

impl StatusBoard {
    pub(crate) fn lost_listeners(&self, id: &ScopedId, subject: &str) -> Vec<Finding> {
        let now = Instant::now().duration_since(self.started_at);
        let mut records = self.records.lock();
        let record = records.by_proxy.get_mut(&ProxyKey::Local(id.clone()));
        let Some(record) = record.filter(|it| it.listeners.has_losses()) else { return Vec::new() };
        let traffic = record.calls.traffic(now);
        record.listeners.prune(&traffic, now);
        record.listeners.findings(subject, &traffic)
    }
}

#[cfg(test)]
mod tests {
    use mesh::{
        HostPort,
        plan::{ChainMatch, Destinations, FilterChain, Listener},
    };
    use model::mesh::traffic::{Counts, FlowKey};

    use super::*;
    use crate::configs::assembly::tests::plan;

    const LOST: &str = "web had calls to db until its listener at 127.0.0.1:9200 was removed";
    const LATER: Duration = Duration::from_secs(10);

    fn db() -> FlowEnd {
        FlowEnd::new(&"".into(), "default", "default", "db")
    }

    fn address(port: u16) -> BindAddress {
        BindAddress::Tcp(HostPort { address: "127.0.0.1".into(), port })
    }

    fn listening(ports: &[u16]) -> Plan {
        let listener = |port: &u16| Listener {
            name: "db".into(),
            address: address(*port),
            direction: plan::Direction::Outbound,
            filter_chains: vec![FilterChain {
                matching: ChainMatch::Any,
                tls: None,
                authorization: None,
                stat_prefix: "db".into(),
                max_connections: None,
                max_rate: None,
                required_names: Vec::new(),
                forwarding: Forwarding::Tcp { cluster: "db".into(), idle_timeout: None },
                port: None,
            }],
            handshake_timeout: Duration::ZERO,
            balances_connections: false,
        };
        let chains = [("db".into(), db())].into();
        let destinations = Some(Destinations { chains, ..Destinations::default() });
        Plan { listeners: ports.iter().map(listener).collect(), destinations, ..plan(&[]) }
    }

    fn called(destination: Option<FlowEnd>, last_call_age: Duration) -> Traffic {
        let key = FlowKey { direction: Direction::Outbound, source: None, destination, port: None };
        let recent = Counts { calls: 1, ..Counts::default() };
        let flow = Flow { recent, last_call_age, ..Flow::new(key, false) };
        Traffic { flows: vec![flow], is_truncated: false }
    }

    fn changed(ports: &[u16], traffic: &Traffic) -> Listeners {
        let mut listeners = Listeners::default();
        listeners.update(&listening(&[9200]), traffic, Duration::ZERO);
        listeners.update(&listening(ports), traffic, Duration::ZERO);
        listeners
    }

    fn summaries(listeners: &mut Listeners, traffic: &Traffic, now: Duration) -> Vec<String> {
        listeners.prune(traffic, now);
        listeners.findings("web", traffic).into_iter().map(|it| it.summary).collect()
    }

    #[test]
    fn removed_listener_is_reported_if_it_had_calls_until_it_returns_or_expires() {
        let busy = called(Some(db()), Duration::ZERO);
        let idle = Traffic::default();
        assert!(!changed(&[], &idle).has_losses());
        assert!(!changed(&[9200], &busy).has_losses());
        let mut listeners = changed(&[], &busy);
        assert_eq!(summaries(&mut listeners, &idle, RETENTION / 2), [LOST]);
        listeners.update(&listening(&[9200]), &idle, RETENTION / 2);
        assert!(!listeners.has_losses());
        assert!(summaries(&mut changed(&[], &busy), &idle, RETENTION).is_empty());
    }

    #[test]
    fn moved_listener_is_reported_until_the_calls_follow_it() {
        let busy = called(Some(db()), Duration::ZERO);
        let mut listeners = changed(&[9201], &busy);
        assert_eq!(summaries(&mut listeners, &called(Some(db()), LATER), LATER), [LOST]);
        assert!(summaries(&mut listeners, &busy, LATER).is_empty());
    }

    #[test]
    fn removed_route_is_reported_only_while_requests_match_none() {
        let route = Entrance {
            address: address(9200),
            host: Some("a.example".into()),
            destination: db(),
            port: None,
        };
        let mut listeners = Listeners { entrances: [route].into(), ..Listeners::default() };
        listeners.update(&listening(&[9200]), &called(Some(db()), Duration::ZERO), Duration::ZERO);
        assert!(summaries(&mut listeners, &Traffic::default(), LATER).is_empty());
        assert_eq!(
            summaries(&mut listeners, &called(None, Duration::ZERO), LATER),
            ["web had calls to db until its route for a.example at 127.0.0.1:9200 was removed"]
        );
    }
}
