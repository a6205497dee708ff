//! What a caller sees of an answer: the rows for which there is a right. Rows that are left out
//! still count for the answer's index, and wake whoever waits, so that neither tells what is
//! hidden.

mod acl;
mod prepared_query;

use std::{collections::BTreeMap, sync::Arc};

use model::{
    Caller, CheckServiceNode, Scope, Str, Tenancy,
    catalog::ServiceName,
    config_entry::{EntryKind, ServiceIntentions, rights::to_read as to_read_entry},
    discovery_chain::NoChain,
    rights::{
        Access::{Read, Write},
        Authorizer, Required, Resource, Right,
    },
    tenancy::{ALL_NAMESPACES, ALL_PARTITIONS, DEFAULT},
};

use super::of_rows::{Seen, to_read};
use crate::{Answer, NoQuery, Query, Reader, answer::listed};

impl Query {
    /// Whether there may be rows in the answer that need rights of their own. The others are
    /// answered whole to whoever may ask at all.
    pub fn is_cut_by_rights(&self) -> bool {
        match self {
            Self::KvPrefix { .. }
            | Self::KvListing { .. }
            | Self::Nodes(_)
            | Self::AwaitedNodes { .. }
            | Self::ServiceNames { .. }
            | Self::Node { .. }
            | Self::AllInstances { .. }
            | Self::Service(_)
            | Self::OfKind { .. }
            | Self::Imported { .. }
            | Self::NodeByNameOrId { .. }
            | Self::ChecksOfNode { .. }
            | Self::ChecksOfService { .. }
            | Self::ChecksInState { .. }
            | Self::Session { .. }
            | Self::SessionsOfNode { .. }
            | Self::Sessions(_)
            | Self::PreparedQuery { .. }
            | Self::PreparedQueryFor { .. }
            | Self::PreparedQueries { .. }
            | Self::Coordinates { .. }
            | Self::Entries { .. }
            | Self::Intentions(_)
            | Self::IntentionsTo(_)
            | Self::ExportedTo { .. }
            | Self::GatewayServices { .. }
            | Self::AllGatewayServices { .. }
            | Self::ServiceExports { .. }
            | Self::Ingress { .. }
            | Self::Partition { .. }
            | Self::Partitions
            | Self::Namespace(_)
            | Self::Namespaces { .. } => true,
            Self::Configured(query) => query.is_cut_by_rights(),
            Self::Acl(query) => query.is_about_others(),
            Self::Peerings { partition } => &**partition == ALL_PARTITIONS,
            Self::Kv { .. }
            | Self::Entry { .. }
            | Self::CoordinatesOfNode { .. }
            | Self::Peering { .. }
            | Self::Roots
            | Self::CaConfiguration
            | Self::TrustBundle { .. }
            | Self::Chain(_)
            | Self::VirtualAddress { .. }
            | Self::Autopilot
            | Self::Exported { .. } => false,
        }
    }
}

impl Reader<'_> {
    /// Answers a query for somebody with these rights. Who may not even ask gets an empty answer:
    /// doors refuse such a query, but it may be a part of a larger question.
    pub(crate) fn permitted(&self, query: &Query, rights: &Authorizer) -> Answer {
        let may_ask = |required: Required| {
            required.is_met(&Caller::ANONYMOUS, &|right: &Right| rights.allows(right))
        };
        let answer = self.whole(query);
        if !may_ask(query.requires()) {
            self.cut(true);
            return answer.emptied();
        }
        let sight = Sight { reader: self, rights };
        match answer {
            Answer::Keys(rows) => Answer::Keys(sight.seen(rows)),
            Answer::Listed(_) => match query {
                Query::KvListing { tenancy, prefix, separator } => {
                    // A folder is seen by those who see a key in it.
                    let keys = sight.seen(self.keys(tenancy, prefix));
                    Answer::Listed(listed(keys, prefix, separator))
                }
                _ => Answer::Listed(Vec::new()),
            },
            Answer::Nodes(rows) => Answer::Nodes(sight.seen(rows)),
            Answer::ServiceNames(names) => Answer::ServiceNames(match query {
                Query::ServiceNames { scope, namespace } => sight.names(names, scope, namespace),
                _ => BTreeMap::new(),
            }),
            Answer::Node(found) => Answer::Node(found.and_then(|(node, services)| {
                let is_seen = node.is_seen_with(rights);
                self.cut(!is_seen);
                let services = sight.seen(services);
                is_seen.then_some((node, services))
            })),
            Answer::Instances(rows) => Answer::Instances(sight.instances(rows)),
            Answer::Imported(rows) => Answer::Imported(rows.map(|rows| sight.instances(rows))),
            Answer::Sessions(rows) => Answer::Sessions(sight.seen(rows)),
            Answer::PreparedQuery(found) => {
                let by_name = matches!(query, Query::PreparedQueryFor { .. });
                Answer::PreparedQuery(found.and_then(|row| sight.prepared_query(row, by_name)))
            }
            Answer::PreparedQueries(rows) => Answer::PreparedQueries(sight.prepared_queries(rows)),
            Answer::Coordinates(rows) => Answer::Coordinates(sight.seen(rows)),
            Answer::Checks(rows) => Answer::Checks(sight.seen(rows)),
            Answer::Entries(rows)
                if matches!(query, Query::Intentions(_) | Query::IntentionsTo(_)) =>
            {
                Answer::Entries(rows.into_iter().filter_map(|row| sight.intentions(row)).collect())
            }
            Answer::Entries(rows) => Answer::Entries(sight.kept(rows, |entry| {
                let place = entry.tenancy();
                let tenancy = Tenancy {
                    partition: place.partition().clone(),
                    namespace: place.namespace().clone(),
                };
                may_ask(to_read_entry(&tenancy, entry.kind(), entry.name()))
            })),
            Answer::Exported(rows) if matches!(query, Query::ExportedTo { .. }) => {
                Answer::Exported(sight.kept(rows, |row| {
                    let scope = Scope::local(&row.partition);
                    let mesh = Tenancy::of_partition(&row.partition);
                    may_ask(Right::to_all(Resource::Mesh, Write, &mesh))
                        || rights.sees_service(&scope, &row.namespace, &row.service)
                }))
            }
            Answer::GatewayServices(rows) => Answer::GatewayServices(sight.kept(rows, |row| {
                let ServiceName { name, namespace, partition } = &row.service;
                rights.sees_service(&Scope::local(partition), namespace, name)
            })),
            Answer::ServiceExports(rows) => Answer::ServiceExports(sight.kept(rows, |row| {
                let scope = Scope::local(&row.partition);
                row.services.iter().all(|name| rights.sees_service(&scope, &row.namespace, name))
            })),
            Answer::Peerings(rows) => Answer::Peerings(sight.kept(rows, |row| {
                let place = Tenancy::of_partition(&row.peering.partition);
                may_ask(Right::to_all(Resource::Peering, Read, &place))
            })),
            Answer::Partitions(rows) => Answer::Partitions(sight.kept(rows, |row| {
                let all = Right::to_all(Resource::Operator, Read, &Tenancy::default());
                &*row.name == DEFAULT || may_ask(all) || rights.speaks_about(&row.name, None)
            })),
            Answer::Namespaces(rows) => Answer::Namespaces(sight.kept(rows, |row| {
                let place = Tenancy::of_partition(&row.partition);
                &*row.name == DEFAULT
                    || may_ask(Right::to_all(Resource::Operator, Read, &place))
                    || rights.speaks_about(&row.partition, Some(&row.name))
            })),
            // Who may ask may see all of it.
            answer @ (Answer::Entry(_)
            | Answer::Peering(_)
            | Answer::Roots(_)
            | Answer::CaConfiguration(_)
            | Answer::TrustBundle(_)
            | Answer::Chain(_)
            | Answer::VirtualAddress(_)
            | Answer::Autopilot(_)
            | Answer::Exported(_)) => answer,
            answer @ (Answer::AclPolicies(_)
            | Answer::AclRoles(_)
            | Answer::AclTokens(_)
            | Answer::AclExpandedToken(_)
            | Answer::AclAuthMethods(_)
            | Answer::AclBindingRules(_)) => match query {
                Query::Acl(query) if query.is_about_others() => sight.acl(answer),
                _ => answer,
            },
        }
    }
}

impl Answer {
    /// Whether somebody with these rights, who may ask, sees each row. Only the most frequent
    /// answers can say so by themselves; `false` of others says nothing.
    pub fn is_seen_whole(&self, rights: &Authorizer) -> bool {
        fn all<T: Seen>(rows: &[Arc<T>], rights: &Authorizer) -> bool {
            rows.iter().all(|row| row.is_seen_with(rights))
        }
        match self {
            Self::Keys(rows) => all(rows, rights),
            Self::Nodes(rows) => all(rows, rights),
            Self::Checks(rows) => all(rows, rights),
            Self::Instances(rows) => rows.iter().all(|row| row.is_seen_with(rights)),
            _ => false,
        }
    }

    /// The answer of a cluster where there is nothing of the kind.
    fn emptied(self) -> Self {
        match self {
            Self::Keys(_) => Self::Keys(Vec::new()),
            Self::Listed(_) => Self::Listed(Vec::new()),
            Self::Nodes(_) => Self::Nodes(Vec::new()),
            Self::ServiceNames(_) => Self::ServiceNames(BTreeMap::new()),
            Self::Node(_) => Self::Node(None),
            Self::Instances(_) => Self::Instances(Vec::new()),
            Self::Imported(_) => Self::Imported(None),
            Self::Checks(_) => Self::Checks(Vec::new()),
            Self::Sessions(_) => Self::Sessions(Vec::new()),
            Self::PreparedQuery(_) => Self::PreparedQuery(Err(NoQuery::Hidden)),
            Self::PreparedQueries(_) => Self::PreparedQueries(Vec::new()),
            Self::Coordinates(_) => Self::Coordinates(Vec::new()),
            Self::Entry(_) => Self::Entry(None),
            Self::Entries(_) => Self::Entries(Vec::new()),
            Self::Peering(_) => Self::Peering(None),
            Self::Peerings(_) => Self::Peerings(Vec::new()),
            Self::Partitions(_) => Self::Partitions(Vec::new()),
            Self::Namespaces(_) => Self::Namespaces(Vec::new()),
            Self::Roots(_) => Self::Roots(None),
            Self::CaConfiguration(_) => Self::CaConfiguration(None),
            Self::TrustBundle(_) => Self::TrustBundle(None),
            Self::Exported(_) => Self::Exported(Vec::new()),
            Self::Chain(_) => Self::Chain(Box::new(Err(NoChain::Hidden))),
            Self::GatewayServices(_) => Self::GatewayServices(Vec::new()),
            Self::VirtualAddress(_) => Self::VirtualAddress(None),
            Self::ServiceExports(_) => Self::ServiceExports(Vec::new()),
            Self::Autopilot(_) => Self::Autopilot(None),
            Self::AclPolicies(_) => Self::AclPolicies(Vec::new()),
            Self::AclRoles(_) => Self::AclRoles(Vec::new()),
            Self::AclTokens(_) => Self::AclTokens(Vec::new()),
            Self::AclExpandedToken(_) => Self::AclExpandedToken(None),
            Self::AclAuthMethods(_) => Self::AclAuthMethods(Vec::new()),
            Self::AclBindingRules(_) => Self::AclBindingRules(Vec::new()),
        }
    }
}

/// The rows of one answer as somebody sees them.
struct Sight<'r, 's> {
    reader: &'r Reader<'s>,
    rights: &'r Authorizer,
}

impl Sight<'_, '_> {
    fn kept<T>(&self, mut rows: Vec<T>, is_seen: impl Fn(&T) -> bool) -> Vec<T> {
        let all = rows.len();
        rows.retain(is_seen);
        self.reader.cut(rows.len() < all);
        rows
    }

    /// The rows that are seen.
    fn seen<T: Seen>(&self, rows: Vec<Arc<T>>) -> Vec<Arc<T>> {
        self.kept(rows, |row| row.is_seen_with(self.rights))
    }

    fn instances(&self, rows: Vec<CheckServiceNode>) -> Vec<CheckServiceNode> {
        self.kept(rows, |row| row.is_seen_with(self.rights))
    }

    /// Names of services of which an instance is seen, with the tags of those.
    fn names(
        &self,
        names: BTreeMap<Str, Vec<Str>>,
        scope: &Scope,
        namespace: &Str,
    ) -> BTreeMap<Str, Vec<Str>> {
        let all = names.len();
        let is_simple = scope.is_local() && &**namespace != ALL_NAMESPACES;
        let seen: BTreeMap<Str, Vec<Str>> =
            if is_simple && self.rights.sees_nodes_of(scope, namespace) {
                let sees = |name: &Str| self.rights.sees_service(scope, namespace, name);
                names.into_iter().filter(|(name, _)| sees(name)).collect()
            } else {
                let mut seen: BTreeMap<Str, Vec<Str>> = BTreeMap::new();
                for row in self.instances(self.reader.all_instances(scope, namespace)) {
                    let tags = seen.entry(row.service.service.clone()).or_default();
                    tags.extend(row.service.tags.iter().cloned());
                }
                for tags in seen.values_mut() {
                    tags.sort();
                    tags.dedup();
                }
                seen
            };
        self.reader.cut(seen.len() < all);
        seen
    }

    /// The intentions of an entry for which the caller has a right to either end.
    fn intentions(&self, row: Arc<model::ConfigEntry>) -> Option<Arc<model::ConfigEntry>> {
        let entry = ServiceIntentions::of(&row)?;
        let sees = |partition: &Str, namespace: &Str, name: &Str| {
            self.rights.allows(&to_read(Resource::Intention, partition, namespace, name))
        };
        let place = &entry.tenancy;
        if sees(place.partition(), place.namespace(), &entry.name) {
            return Some(row);
        }
        let mut entry = entry.clone();
        let or = |named: &Str, own: &Str| if named.is_empty() { own } else { named }.clone();
        entry.sources = self.kept(entry.sources, |source| {
            let (partition, namespace) = (
                or(&source.partition, place.partition()),
                or(&source.namespace, place.namespace()),
            );
            source.peer.is_empty() && sees(&partition, &namespace, &source.name)
        });
        (!entry.sources.is_empty()).then(|| Arc::new(model::ConfigEntry::ServiceIntentions(entry)))
    }
}

#[cfg(test)]
mod tests;
