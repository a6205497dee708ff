//! The failover targets of discovery chains, which no call tests before an outage.

use std::collections::{BTreeMap, BTreeSet};

use model::{
    PeerName, QualifiedName, Scope, ServiceKind, Str, Tenancy,
    acl::{Authorizer, Required},
    config_entry::{Action, Entries, EntryKind, ServiceIntentions, ServiceResolver},
    intention::Service,
    mesh::discovery_chain::{Chain, ChainNode, ChainTarget},
};
use serde::{Deserialize, Serialize};
use state::{
    Reader, ServiceQuery,
    exports::export_chain,
    query::{self, KeyListPolicy, LeaderView, Query},
    references::Reference,
};

use crate::plan::{EndpointsQuery, UpstreamError};

/// Maximum number of targets in a result, and of the sources of each.
const MAX_STANDBYS: usize = 2_000;
const MAX_SOURCES: usize = 32;

/// Query for the failover targets of the services that have callers.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct StandbyQuery {
    /// The agent's datacenter, which the store does not record.
    pub datacenter: Str,
    /// `None` selects all partitions.
    pub partition: Option<Str>,
}

/// A service to which calls fail over.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standby {
    /// The service that is called.
    pub destination: Service,
    pub sources: Vec<Service>,
    /// For an imported target, its partition is the local one that holds the peering.
    pub target: Service,
    pub peer: PeerName,
    /// The reason why the target has no healthy endpoint.
    pub error: Option<UpstreamError>,
    /// `true` if the target gets the calls now, because the preferred one is unhealthy.
    pub is_serving: bool,
}

impl Query for StandbyQuery {
    type Output = Vec<Standby>;

    fn run(&self, reader: &Reader<'_>, _: &dyn LeaderView) -> Vec<Standby> {
        self.read(reader)
    }

    fn required_permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn is_filtered(&self) -> bool {
        true
    }

    fn is_cacheable(&self) -> bool {
        false
    }

    fn row_count(standbys: &Vec<Standby>) -> usize {
        standbys.len()
    }
}

impl StandbyQuery {
    /// Omits the targets that do not exist. [`state::references`] reports those that an entry
    /// names, and the members of a sameness group need not have every service.
    pub fn read(&self, reader: &Reader<'_>) -> Vec<Standby> {
        let mut all: Vec<Standby> = Vec::new();
        for partition in reader.query(&query::PartitionList) {
            let partition = &partition.name;
            if self.partition.as_ref().is_some_and(|it| it != partition)
                || !has_failover(reader, partition)
            {
                continue;
            }
            for (destination, sources) in callers(reader, partition) {
                let Service { name, tenancy } = destination.clone();
                let readable = |acl: &Authorizer| {
                    acl.can_read_service(&Scope::local(partition), &tenancy.namespace, &name)
                };
                if !query::is_allowed(reader, readable) {
                    reader.mark_filtered(true);
                    continue;
                }
                let service = QualifiedName { namespace: tenancy.namespace, name };
                if let Some(chain) = export_chain(reader, partition, &service, &self.datacenter) {
                    all.extend(self.standbys(reader, &chain, &destination, &sources));
                }
            }
        }
        all.sort_by_key(|it| it.error.is_none() && !it.is_serving);
        all.truncate(MAX_STANDBYS);
        all
    }

    fn standbys(
        &self,
        reader: &Reader<'_>,
        chain: &Chain,
        destination: &Service,
        sources: &BTreeSet<Service>,
    ) -> Vec<Standby> {
        let mut all: Vec<Standby> = Vec::new();
        for node in chain.nodes.values() {
            let ChainNode::Resolver { resolver, .. } = node else { continue };
            let Some(failover) = &resolver.failover else { continue };
            let primary = chain.targets.get(&resolver.target);
            let mut is_needed = primary.is_some_and(|it| {
                endpoints_error(reader, &scope_of(chain, it), it) == Some(UpstreamError::Unhealthy)
            });
            for target in failover.targets.iter().filter_map(|id| chain.targets.get(id)) {
                if target.peer.is_local() && target.datacenter != self.datacenter {
                    continue;
                }
                let scope = scope_of(chain, target);
                let error = endpoints_error(reader, &scope, target);
                if error == Some(UpstreamError::FilteredByAcls)
                    || error.is_some() && !exists(reader, &scope, target)
                {
                    continue;
                }
                let Scope { partition, peer } = scope;
                let tenancy = Tenancy { partition, namespace: target.namespace.clone() };
                let standby = Standby {
                    destination: destination.clone(),
                    sources: sources.iter().take(MAX_SOURCES).cloned().collect(),
                    target: Service { name: target.service.clone(), tenancy },
                    peer,
                    error,
                    is_serving: is_needed && error.is_none(),
                };
                is_needed &= error.is_some();
                if !all.contains(&standby) {
                    all.push(standby);
                }
            }
        }
        all
    }
}

fn has_failover(reader: &Reader<'_>, partition: &str) -> bool {
    let resolvers = reader.all_of_kind::<ServiceResolver>();
    resolvers.iter().any(|it| !it.failover.is_empty())
        || !reader.sameness_groups(partition).is_empty()
}

/// Returns the sources of each local destination: the sidecars that have it as an upstream, and the
/// registered services that an intention admits, which covers gateways and transparent proxies.
fn callers(reader: &Reader<'_>, partition: &Str) -> BTreeMap<Service, BTreeSet<Service>> {
    let service = |namespace: &Str, name| {
        let tenancy = Tenancy { partition: partition.clone(), namespace: namespace.clone() };
        Service { name, tenancy }
    };
    let mut all: BTreeMap<Service, BTreeSet<Service>> = BTreeMap::new();
    let mut proxied = BTreeSet::new();
    for kind in [ServiceKind::ConnectProxy, ServiceKind::ApiGateway, ServiceKind::IngressGateway] {
        for proxy in reader.query(&query::InstancesOfKind { scope: Scope::local(partition), kind })
        {
            let row = &proxy.service;
            let own = &row.proxy.destination_service_name;
            let source =
                service(&row.namespace, if own.is_empty() { &row.service } else { own }.clone());
            for reference in Reference::of_upstreams(&source.tenancy, &row.proxy.upstreams) {
                if let Reference::Service { scope, service: to, .. } = reference
                    && scope == Scope::local(partition)
                {
                    all.entry(service(&to.namespace, to.name)).or_default().insert(source.clone());
                }
            }
            proxied.insert(source);
        }
    }
    let tenancy = Tenancy::all_namespaces(partition);
    let entries = reader.query(&query::IntentionList { tenancy, keep_groups: true });
    for entry in entries.iter().filter_map(|entry| ServiceIntentions::of(entry)) {
        let home = entry.tenancy.namespace();
        let destination = service(home, (&entry.name).into());
        for from in entry.sources.iter().filter(|it| it.action != Some(Action::Deny)) {
            let namespace = if from.namespace.is_empty() { home } else { &from.namespace };
            let source = service(namespace, from.name.clone());
            let is_local = from.peer.is_local() && from.partition.is_empty();
            if is_local && !destination.name.is_wildcard() && proxied.contains(&source) {
                all.entry(destination.clone()).or_default().insert(source);
            }
        }
    }
    all
}

fn scope_of(chain: &Chain, target: &ChainTarget) -> Scope {
    let partition = if target.peer.is_local() { &target.partition } else { &chain.partition };
    Scope::peer(partition, &target.peer)
}

fn endpoints_error(
    reader: &Reader<'_>,
    scope: &Scope,
    target: &ChainTarget,
) -> Option<UpstreamError> {
    let query = EndpointsQuery::Connect {
        scope: scope.clone(),
        namespace: target.namespace.clone(),
        name: target.service.clone(),
        filter: target.subset.filter.clone(),
        only_passing: target.subset.only_passing,
    };
    query.read(reader).error
}

/// Returns `true` if the reader sees an instance or a sidecar of the target's service.
fn exists(reader: &Reader<'_>, scope: &Scope, target: &ChainTarget) -> bool {
    [false, true].into_iter().any(|connect| {
        let scope = scope.clone();
        let namespace = target.namespace.clone();
        let name = target.service.clone();
        let query = ServiceQuery { scope, namespace, name, connect, tags: Vec::new() };
        !reader.query(&query).is_empty()
    })
}
