//! Executes prepared queries, with failover to other targets.

use std::{collections::BTreeSet, net::IpAddr, time::Duration};

use model::{
    CheckServiceNode, CheckStatus, PeeringState, PreparedQuery, Scope, Secret, Str,
    acl::Required,
    coordinate::Distances,
    prepared_query::{NEAR_ADDRESS, NEAR_AGENT, WantedService},
    shuffle::Sequence,
};
use serde::{Deserialize, Serialize};
use syntax::duration::GoDuration;

use crate::{
    Reader, ServiceQuery, Store,
    query::{KeyListPolicy, LeaderView, NoQuery, NodeList, Query},
};

/// Request to execute a prepared query.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Execution {
    pub partition: Str,
    /// Query ID or name.
    pub query: Str,
    /// Maximum number of instances; 0 for no limit.
    pub limit: usize,
    /// If `true`, returns mesh-capable instances regardless of the query's setting.
    pub connect: bool,
    /// Node to sort by proximity to, overriding the query's `Near`. May be empty.
    pub near: Str,
    /// Node name of the agent that received the request.
    pub agent: Str,
    /// The client's address, if it is known.
    pub address: Option<IpAddr>,
    /// Seed for shuffling equally ranked instances.
    pub seed: u64,
}

/// Result of executing a prepared query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Executed {
    /// The service that was looked for.
    pub service: Str,
    pub namespace: Str,
    /// The instances, the best first.
    pub nodes: Vec<CheckServiceNode>,
    /// DNS TTL as a Go duration. May be empty.
    pub ttl: Str,
    /// Scope of the instances: local or imported from a peer.
    pub scope: Scope,
    /// Number of failover targets tried.
    pub failovers: usize,
}

impl Executed {
    /// Returns the DNS TTL, if the query sets one.
    pub fn ttl(&self) -> Option<Duration> {
        self.ttl.parse().ok().and_then(GoDuration::to_std)
    }
}

impl Query for Execution {
    type Output = Result<Executed, NoQuery>;

    fn run(&self, reader: &Reader<'_>, leader: &dyn LeaderView) -> Self::Output {
        // Not filtered: reading imported services does not require `peering:read`.
        let is_active = |scope: &Scope| {
            let row = reader.peering(&scope.partition, &scope.peer);
            row.is_some_and(|row| {
                leader.with_live_state(&row).peering.state == PeeringState::Active
            })
        };
        reader.execute(self, &is_active)
    }

    fn required_permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn is_filtered(&self) -> bool {
        true
    }

    /// Each execution has its own seed, so no two are equal.
    fn is_cacheable(&self) -> bool {
        false
    }

    /// The rows are watched one by one, and so are charged already.
    fn row_count(_: &Self::Output) -> usize {
        0
    }

    fn token_override(&self, store: &Store) -> Option<Secret<String>> {
        store.token_of_query(&self.partition, &self.query)
    }
}

/// A scope and namespace in which to look for instances.
struct Place {
    scope: Scope,
    namespace: Str,
    is_first: bool,
}

impl Reader<'_> {
    /// Executes a prepared query with the reader's ACL permissions. `is_healthy` reports whether a
    /// peer's imported data is current; unhealthy peers are tried last, because their instances may
    /// be stale.
    ///
    /// # Errors
    /// Returns [`NoQuery`] if the query cannot be resolved.
    pub fn execute(
        &self,
        wanted: &Execution,
        is_well: &dyn Fn(&Scope) -> bool,
    ) -> Result<Executed, NoQuery> {
        let query = self.query_for(&wanted.partition, &wanted.query)?;
        let mut places = places(&query);
        places.sort_by_key(|place| !place.scope.is_local() && !is_well(&place.scope));
        let mut failovers = 0;
        let mut tried = None;
        for place in places {
            failovers += usize::from(!place.is_first);
            let mut nodes = instances_at(self, &place, &query.service, wanted.connect);
            Sequence::new(wanted.seed).shuffle(&mut nodes);
            if place.scope.is_local() {
                bring_near(self, &mut nodes, &place.scope, &query.service.near, wanted);
            }
            if wanted.limit > 0 {
                nodes.truncate(wanted.limit);
            }
            let has_found = !nodes.is_empty();
            tried = Some((place, nodes));
            if has_found {
                break;
            }
        }
        // There is always at least the primary target.
        let (Place { scope, namespace, .. }, nodes) = tried.ok_or(NoQuery::Unknown)?;
        let (service, ttl) = (query.service.service.clone(), query.dns.ttl.clone());
        Ok(Executed { service, namespace, nodes, ttl, scope, failovers })
    }
}

fn instances_at(
    reader: &Reader<'_>,
    place: &Place,
    wanted: &WantedService,
    connect: bool,
) -> Vec<CheckServiceNode> {
    let query = ServiceQuery {
        scope: place.scope.clone(),
        namespace: place.namespace.clone(),
        name: wanted.service.clone(),
        connect: connect || wanted.connect,
        tags: Vec::new(),
    };
    let mut instances = reader.query(&query);
    instances.retain(|instance| is_wanted(instance, wanted));
    instances
}

/// Sorts instances by distance from the `near` node, with those on that node first.
fn bring_near(
    reader: &Reader<'_>,
    nodes: &mut [CheckServiceNode],
    scope: &Scope,
    own: &Str,
    wanted: &Execution,
) {
    let near = if wanted.near.is_empty() { own } else { &wanted.near };
    let near = match &**near {
        NEAR_AGENT => Some(wanted.agent.clone()),
        NEAR_ADDRESS => wanted.address.and_then(|address| node_at(reader, scope, address)),
        "" => None,
        _ => Some(near.clone()),
    };
    let Some(near) = near.filter(|_| nodes.len() > 1) else { return };
    let named = nodes.iter().map(|instance| &*instance.node.node);
    let concerned: BTreeSet<String> = named.chain([&*near]).map(str::to_lowercase).collect();
    let known =
        concerned.iter().flat_map(|node| reader.coordinates_of_node(&scope.partition, node));
    if let Some(distances) = Distances::new(&near, &known.collect::<Vec<_>>()) {
        distances.sort(nodes, |instance| &instance.node.node);
    }
    nodes.sort_by_key(|instance| instance.node.node.to_lowercase() != near.to_lowercase());
}

fn node_at(reader: &Reader<'_>, scope: &Scope, address: IpAddr) -> Option<Str> {
    let nodes = reader.query_unfiltered(&NodeList { scope: scope.clone() });
    let has_it = |text: &str| text.parse() == Ok(address.to_canonical());
    nodes.iter().find(|node| has_it(&node.address)).map(|node| node.node.clone())
}

/// Returns the primary target, then the failover targets in order. Other datacenters are
/// unreachable and are skipped.
fn places(query: &PreparedQuery) -> Vec<Place> {
    let scope = |partition: &Str, peer: &Str| {
        let partition = if partition.is_empty() { &query.partition } else { partition };
        Scope::peer(&partition.to_lowercase(), peer)
    };
    let wanted = &query.service;
    let first = Place {
        scope: scope(&wanted.partition, &wanted.peer),
        namespace: wanted.namespace(),
        is_first: true,
    };
    let targets = wanted.failover.targets.iter().filter(|target| target.datacenter.is_empty());
    let others = targets.map(|target| Place {
        scope: scope(&target.partition, &target.peer),
        namespace: target.namespace(),
        is_first: false,
    });
    std::iter::once(first).chain(others).collect()
}

/// Returns `true` if the instance is healthy and matches the query's tags and metadata.
fn is_wanted(instance: &CheckServiceNode, wanted: &WantedService) -> bool {
    let counting =
        instance.checks.iter().filter(|check| !wanted.ignore_check_ids.contains(&check.check_id));
    let mut states = counting.map(|check| CheckStatus::parse(&check.status));
    let is_well = states.all(|status| match status {
        Some(CheckStatus::Passing) => true,
        Some(CheckStatus::Critical | CheckStatus::Maintenance) => false,
        Some(CheckStatus::Warning) | None => !wanted.only_passing,
    });
    let (node, service) = (&instance.node, &instance.service);
    let has_tag = |tag: &str| service.tags.iter().any(|own| own.eq_ignore_ascii_case(tag));
    let mut tags = wanted.tags.iter();
    is_well
        && tags.all(|tag| match tag.strip_prefix('!') {
            Some(forbidden) => !has_tag(forbidden),
            None => has_tag(tag),
        })
        && wanted.node_meta.iter().all(|(key, value)| node.meta.get(key) == Some(value))
        && wanted.service_meta.iter().all(|(key, value)| service.meta.get(key) == Some(value))
}

#[cfg(test)]
mod tests;
