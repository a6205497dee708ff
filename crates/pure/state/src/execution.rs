//! Executes prepared queries, with failover to other targets.

use std::{collections::BTreeSet, net::IpAddr, time::Duration};

use model::{
    CheckServiceNode, CheckStatus, NodeName, PeerName, PeeringState, PreparedQuery, Scope, Secret,
    ServiceName, Str,
    acl::{Authorizer, Required},
    config_entry::{Entries, GroupMember},
    coordinate::Distances,
    peering::DatacenterAliases,
    prepared_query::{NEAR_AGENT, NEAR_IP, PreparedQueryService},
    shuffle::SplitMix64,
};
use serde::{Deserialize, Serialize};
use syntax::duration::GoDuration;

use crate::{
    Reader, ServiceQuery, Store,
    query::{KeyListPolicy, LeaderView, NodeList, Query, QueryLookupError},
};

/// Request to execute a prepared query.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ExecuteRequest {
    pub partition: Str,
    /// Query ID or name.
    pub query: Str,
    /// Maximum number of instances; 0 for no limit.
    pub limit: usize,
    /// If `true`, returns mesh-capable instances regardless of the query's setting.
    pub connect: bool,
    /// Node to sort the results by distance from. If not empty, it overrides the query's `Near`.
    pub near: Str,
    /// Node name of the agent that received the request.
    pub agent: Str,
    /// The client's address, if it is known.
    pub address: Option<IpAddr>,
    /// Seed for shuffling equally ranked instances.
    pub seed: u64,
    /// If `true`, the result's index also covers the targets that were not tried, so that it can be
    /// passed to an [`ExecutionWatch`].
    #[serde(default)]
    pub tracks_all_targets: bool,
    /// The aliases of the agent that received the request.
    #[serde(default, skip_serializing_if = "DatacenterAliases::is_empty")]
    pub aliases: DatacenterAliases,
}

impl ExecuteRequest {
    /// Returns the query on which a blocking execution waits.
    pub fn watch(&self) -> ExecutionWatch {
        ExecutionWatch {
            partition: self.partition.clone(),
            query: self.query.clone(),
            connect: self.connect,
            aliases: self.aliases.clone(),
        }
    }
}

/// Query without a result, whose index rises when a prepared query may select other instances.
///
/// Unlike an execution of the prepared query, it has no random seed, so all blocked readers of one
/// prepared query can share it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ExecutionWatch {
    partition: Str,
    query: Str,
    connect: bool,
    #[serde(default, skip_serializing_if = "DatacenterAliases::is_empty")]
    aliases: DatacenterAliases,
}

impl Query for ExecutionWatch {
    type Output = ();

    /// Reads every failover target, because the target that an execution selects depends on the
    /// caller's ACLs.
    fn run(&self, reader: &Reader<'_>, _: &dyn LeaderView) {
        let Ok(query) = reader.resolve_prepared_query(&self.partition, &self.query) else { return };
        for target in query_targets(reader, &query, (!self.connect).then_some(&self.aliases)) {
            reader.is_disconnected(&target.scope);
            let lookup = target.lookup(&query.service, self.connect);
            lookup.is_outdated(reader);
            reader.query_unfiltered(&lookup);
        }
    }

    fn required_permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    /// Returns `true`, so that a change of permissions ends the wait.
    fn is_filtered(&self) -> bool {
        true
    }

    fn is_cacheable(&self) -> bool {
        true
    }

    fn row_count((): &()) -> usize {
        0
    }

    fn is_fully_visible(&self, (): &(), _: &Authorizer) -> bool {
        true
    }

    fn token_override(&self, store: &Store) -> Option<Secret<String>> {
        store.prepared_query_token(&self.partition, &self.query)
    }
}

/// Result of executing a prepared query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Executed {
    /// Name of the queried service.
    pub service: ServiceName,
    pub namespace: Str,
    /// Matching instances, in order of preference.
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

impl Query for ExecuteRequest {
    type Output = Result<Executed, QueryLookupError>;

    fn run(&self, reader: &Reader<'_>, leader: &dyn LeaderView) -> Self::Output {
        if self.tracks_all_targets {
            self.watch().run(reader, leader);
        }
        // Read the peering without ACL filtering, because reading imported services does not
        // require `peering:read`.
        let is_active = |scope: &Scope| {
            let row = reader.peering(&scope.partition, &scope.peer);
            row.is_some_and(|row| {
                leader.with_live_state(&row).peering.state == PeeringState::Active
            })
        };
        // Also check the recorded outage. A follower can apply an outage, which wakes blocked
        // readers, before it learns from the leader that the peering is no longer active.
        reader.execute(self, &|scope| is_active(scope) && !reader.is_disconnected(scope))
    }

    fn required_permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn is_filtered(&self) -> bool {
        true
    }

    /// Returns `false`: each execution has its own shuffle seed, so no two requests are equal.
    fn is_cacheable(&self) -> bool {
        false
    }

    /// Returns 0. Each returned row is already tracked as a separate dependency, so it must not be
    /// counted twice.
    fn row_count(_: &Self::Output) -> usize {
        0
    }

    fn token_override(&self, store: &Store) -> Option<Secret<String>> {
        store.prepared_query_token(&self.partition, &self.query)
    }
}

/// A scope and namespace in which to look for instances.
struct Target {
    scope: Scope,
    namespace: Str,
    is_primary: bool,
}

impl Target {
    fn lookup(&self, criteria: &PreparedQueryService, connect: bool) -> ServiceQuery {
        ServiceQuery {
            scope: self.scope.clone(),
            namespace: self.namespace.clone(),
            name: criteria.service.clone(),
            connect: connect || criteria.connect,
            tags: Vec::new(),
        }
    }
}

impl Reader<'_> {
    /// Executes a prepared query with the reader's ACL permissions. `is_healthy` reports whether a
    /// peer's imported data is current; unhealthy peers are tried last, because their instances may
    /// be stale.
    ///
    /// # Errors
    /// Returns [`QueryLookupError`] if the query cannot be resolved.
    pub fn execute(
        &self,
        execution: &ExecuteRequest,
        is_healthy: &dyn Fn(&Scope) -> bool,
    ) -> Result<Executed, QueryLookupError> {
        let query = self.resolve_prepared_query(&execution.partition, &execution.query)?;
        let aliases = (!execution.connect).then_some(&execution.aliases);
        let mut failover_targets = query_targets(self, &query, aliases);
        failover_targets.sort_by_key(|target| {
            !target.scope.is_local()
                && (!is_healthy(&target.scope)
                    || target.lookup(&query.service, execution.connect).is_outdated(self))
        });
        let mut failovers = 0;
        let mut tried = None;
        for target in failover_targets {
            failovers += usize::from(!target.is_primary);
            let mut nodes = matching_instances(self, &target, &query.service, execution.connect);
            SplitMix64::new(execution.seed).shuffle(&mut nodes);
            if target.scope.is_local() {
                sort_by_proximity(self, &mut nodes, &target.scope, &query.service.near, execution);
            }
            if execution.limit > 0 {
                nodes.truncate(execution.limit);
            }
            let has_found = !nodes.is_empty();
            tried = Some((target, nodes));
            if has_found {
                break;
            }
        }
        // The primary target is always tried, so `tried` is never `None`.
        let (Target { scope, namespace, .. }, nodes) = tried.ok_or(QueryLookupError::Unknown)?;
        let service = query.service.service.clone();
        let ttl = query.dns.ttl.clone();
        Ok(Executed { service, namespace, nodes, ttl, scope, failovers })
    }

    /// Returns the mesh lookups that a prepared query tries, in order, without reading instances.
    ///
    /// # Errors
    /// Returns [`QueryLookupError`] if the query cannot be resolved.
    pub fn prepared_query_targets(
        &self,
        partition: &str,
        name: &str,
    ) -> Result<Vec<ServiceQuery>, QueryLookupError> {
        let query = self.resolve_prepared_query(partition, name)?;
        let lookup = |target: Target| target.lookup(&query.service, true);
        Ok(query_targets(self, &query, None).into_iter().map(lookup).collect())
    }

    /// Returns the criteria of a prepared query, for [`matches_criteria`].
    ///
    /// # Errors
    /// Returns [`QueryLookupError`] if the query cannot be resolved.
    pub fn prepared_query_criteria(
        &self,
        partition: &str,
        name: &str,
    ) -> Result<PreparedQueryService, QueryLookupError> {
        Ok(self.resolve_prepared_query(partition, name)?.service.clone())
    }
}

fn matching_instances(
    reader: &Reader<'_>,
    target: &Target,
    criteria: &PreparedQueryService,
    connect: bool,
) -> Vec<CheckServiceNode> {
    let mut instances = reader.query(&target.lookup(criteria, connect));
    instances.retain(|instance| matches_criteria(instance, criteria));
    instances
}

/// Sorts instances by distance from the `near` node, with those on that node first.
fn sort_by_proximity(
    reader: &Reader<'_>,
    nodes: &mut [CheckServiceNode],
    scope: &Scope,
    default_near: &Str,
    execution: &ExecuteRequest,
) {
    let near = if execution.near.is_empty() { default_near } else { &execution.near };
    let near = match &**near {
        NEAR_AGENT => Some(NodeName::from(&execution.agent)),
        NEAR_IP => {
            execution.address.and_then(|address| find_node_by_address(reader, scope, address))
        }
        "" => None,
        _ => Some(near.into()),
    };
    let Some(near) = near.filter(|_| nodes.len() > 1) else { return };
    let named = nodes.iter().map(|instance| &instance.node.node);
    let node_names: BTreeSet<_> = named.chain([&near]).map(<NodeName>::key).collect();
    let coordinates =
        node_names.iter().flat_map(|node| reader.coordinates_of_node(&scope.partition, node));
    if let Some(distances) = Distances::new(&near, &coordinates.collect::<Vec<_>>()) {
        distances.sort(nodes, |instance| &instance.node.node);
    }
    nodes.sort_by_key(|instance| !instance.node.node.matches(&near));
}

fn find_node_by_address(reader: &Reader<'_>, scope: &Scope, address: IpAddr) -> Option<NodeName> {
    let nodes = reader.query_unfiltered(&NodeList { scope: scope.clone() });
    let matches_address = |text: &str| text.parse() == Ok(address.to_canonical());
    nodes.iter().find(|node| matches_address(&node.address)).map(|node| node.node.clone())
}

/// Returns the targets of a prepared query in failover order. `aliases` is `None` for a mesh
/// lookup, because datacenter aliases do not apply to the mesh.
fn query_targets(
    reader: &Reader<'_>,
    query: &PreparedQuery,
    aliases: Option<&DatacenterAliases>,
) -> Vec<Target> {
    let aliases = aliases.filter(|_| !query.service.connect);
    group_targets(reader, query).unwrap_or_else(|| failover_targets(query, aliases))
}

/// Returns the members of the query's sameness group, or `None` if it has none or it is missing.
fn group_targets(reader: &Reader<'_>, query: &PreparedQuery) -> Option<Vec<Target>> {
    let service = &query.service;
    if service.sameness_group.is_empty() {
        return None;
    }
    let home = if service.partition.is_empty() { &query.partition } else { &service.partition };
    let home = home.to_lowercase();
    let members = reader.sameness_group(&home, &service.sameness_group)?.all_members();
    let target = |(position, GroupMember { partition, peer }): (usize, GroupMember)| Target {
        scope: if peer.is_local() { Scope::local(&partition) } else { Scope::peer(&home, &peer) },
        namespace: service.namespace(),
        is_primary: position == 0,
    };
    (!members.is_empty()).then(|| members.into_iter().enumerate().map(target).collect())
}

/// Returns the query's primary target, followed by its failover targets in order. Targets in other
/// datacenters are skipped unless they have an alias.
fn failover_targets(query: &PreparedQuery, aliases: Option<&DatacenterAliases>) -> Vec<Target> {
    let scope = |partition: &Str, peer: &PeerName| {
        let partition = if partition.is_empty() { &query.partition } else { partition };
        Scope::peer(&partition.to_lowercase(), peer)
    };
    let service = &query.service;
    let first = Target {
        scope: scope(&service.partition, &service.peer),
        namespace: service.namespace(),
        is_primary: true,
    };
    let failover = &service.failover;
    let listed = failover.targets.iter().filter_map(|target| {
        let peer = match &*target.datacenter {
            "" => &target.peer,
            datacenter => aliases?.peer(datacenter)?,
        };
        Some((scope(&target.partition, peer), target.namespace()))
    });
    // `NearestN` selects the first N aliases by name, because peers have no network coordinates by
    // which to measure their distance.
    let nearest = aliases.into_iter().flat_map(DatacenterAliases::peers);
    let nearest = nearest.take(usize::try_from(failover.nearest_n).unwrap_or_default());
    let named = failover.datacenters.iter().filter_map(|datacenter| aliases?.peer(datacenter));
    let mut seen = BTreeSet::new();
    let aliased = nearest.chain(named).filter(|peer| seen.insert(*peer));
    let aliased = aliased.map(|peer| (scope(&service.partition, peer), service.namespace()));
    let others = listed.chain(aliased).map(|(scope, namespace)| Target {
        scope,
        namespace,
        is_primary: false,
    });
    std::iter::once(first).chain(others).collect()
}

/// Returns `true` if the instance is healthy and matches the query's tags and metadata.
pub fn matches_criteria(instance: &CheckServiceNode, criteria: &PreparedQueryService) -> bool {
    let relevant_checks =
        instance.checks.iter().filter(|check| !criteria.ignore_check_ids.contains(&check.check_id));
    let mut states = relevant_checks.map(|check| check.status.known());
    let is_healthy = states.all(|status| match status {
        Some(CheckStatus::Passing) => true,
        Some(CheckStatus::Critical | CheckStatus::Maintenance) => false,
        Some(CheckStatus::Warning) | None => !criteria.only_passing,
    });
    let node = &instance.node;
    let service = &instance.service;
    let has_tag =
        |tag: &str| service.tags.iter().any(|candidate| candidate.eq_ignore_ascii_case(tag));
    let mut tags = criteria.tags.iter();
    is_healthy
        && tags.all(|tag| match tag.strip_prefix('!') {
            Some(forbidden) => !has_tag(forbidden),
            None => has_tag(tag),
        })
        && criteria.node_meta.iter().all(|(key, value)| node.meta.get(key) == Some(value))
        && criteria.service_meta.iter().all(|(key, value)| service.meta.get(key) == Some(value))
}

#[cfg(test)]
mod tests;
