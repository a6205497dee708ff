//! Questions to the cluster. A question may be about more than one row or list of the store. It is
//! answered from one version of the store and has one index. Waiting for it means waiting for
//! everything that it read, and readers who ask the same share the answer.

use std::sync::Arc;

use model::{
    PeeringState, Scope, Str, Tenancy, Timestamp,
    intention::Service,
    peering::StoredPeering,
    rights::{
        Access::{List, Read},
        Authorizer, Required, Resource, Right,
    },
};
use serde::{Deserialize, Serialize};
use state::{Answer as Rows, Executed, Execution, NoQuery, Query, Reader};

/// What a kept page counts for, in rows: it shows some hundred, and knows more.
const ROWS_OF_A_PAGE: usize = 1_000;

/// A question. It is a value, so that an agent without a store can pass it on.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Question {
    /// One query of the store. Yields [`Answer::One`].
    Store(Query),
    /// Several questions at once. Yields [`Answer::Several`], in their order.
    All(Vec<Self>),
    /// The same rows of several clusters. Yields [`Answer::Several`]: our own rows if they are
    /// asked for, then those of each peer.
    Catalogs {
        /// The clusters whose rows are asked for.
        of: Clusters,
        /// Our partition.
        partition: Str,
        /// The namespace of the instances, or [`model::tenancy::ALL_NAMESPACES`].
        namespace: Str,
        /// Which rows of each cluster.
        rows: RowSet,
    },
    /// What there is of everything, to be counted. Yields [`Answer::Several`]: the queries of
    /// [`RowSet::Everything`].
    Overview {
        /// Whose rows.
        scope: Scope,
        /// The namespace of the instances, or [`model::tenancy::ALL_NAMESPACES`].
        namespace: Str,
    },
    /// What a prepared query finds. Yields [`Answer::Executed`]. Asked alone, and never waited for.
    Execute(Box<Execution>),
    /// What a proxy of the service mesh does. Yields [`Answer::Plan`]. Asked alone.
    Plan(Box<mesh::Question>),
    /// Who may call a service. Yields [`Answer::Callers`]. Asked alone.
    Callers(Service),
    /// How the peering stands that rows of this scope come by. Yields [`Answer::PeerState`]. Asked
    /// alone.
    PeerState(Scope),
    /// Everything that a page of the web UI says. Yields [`Answer::Page`].
    Page(Box<ui::Page>),
}

/// Whose rows are asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Clusters {
    /// This cluster and its peers.
    All,
    /// Only the peers.
    Peers,
}

/// Which rows of a catalog are asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum RowSet {
    /// Instances, with their nodes and checks.
    Instances,
    /// Nodes, instances and checks, in this order.
    Everything,
    /// What was imported of services, without the rest of the catalog.
    Imported,
}

/// The answer to a [`Question`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// The answer to one query.
    One(Rows),
    /// The answers to several.
    Several(Vec<Rows>),
    /// What the query found, or why there is no such query.
    Executed(Box<Result<Executed, NoQuery>>),
    /// What the proxy does, or why nobody can say.
    Plan(Box<Result<mesh::Plan, mesh::NoPlan>>),
    /// What decides about the calls.
    Callers(Arc<mesh::Callers>),
    /// The peering without its `StreamStatus`, whose lists of services may be long.
    PeerState(Option<Arc<StoredPeering>>),
    /// The facts of a page.
    Page(Box<ui::Facts>),
}

impl Answer {
    /// How many rows it holds, about: what it costs to keep it.
    pub(crate) fn rows(&self) -> usize {
        match self {
            Self::One(rows) => count(rows),
            Self::Several(all) => all.iter().map(count).sum(),
            // What these are made of is watched, row by row, and so counted already.
            Self::Executed(_) | Self::Plan(_) | Self::Callers(_) => 0,
            Self::PeerState(_) => 1,
            Self::Page(_) => ROWS_OF_A_PAGE,
        }
    }
}

fn count(rows: &Rows) -> usize {
    match rows {
        Rows::Keys(rows) => rows.len(),
        Rows::Listed(rows) => rows.len(),
        Rows::Sessions(rows) => rows.len(),
        Rows::PreparedQueries(rows) => rows.len(),
        Rows::Coordinates(rows) => rows.len(),
        Rows::Nodes(rows) => rows.len(),
        Rows::ServiceNames(rows) => rows.len(),
        Rows::Node(row) => row.as_ref().map_or(0, |(_, services)| services.len() + 1),
        Rows::Instances(rows) | Rows::Imported(Some(rows)) => rows.len(),
        Rows::Checks(rows) => rows.len(),
        Rows::Entries(rows) => rows.len(),
        Rows::Peerings(rows) => rows.len(),
        Rows::Exported(rows) => rows.len(),
        Rows::GatewayServices(rows) => rows.len(),
        Rows::ServiceExports(rows) => rows.len(),
        Rows::AclPolicies(rows) => rows.len(),
        Rows::AclRoles(rows) => rows.len(),
        Rows::AclTokens(rows) => rows.len(),
        Rows::AclBindingRules(rows) => rows.len(),
        Rows::Imported(None)
        | Rows::PreparedQuery(_)
        | Rows::AclExpandedToken(_)
        | Rows::AclAuthMethods(_)
        | Rows::Entry(_)
        | Rows::Peering(_)
        | Rows::Partitions(_)
        | Rows::Namespaces(_)
        | Rows::Roots(_)
        | Rows::CaConfiguration(_)
        | Rows::TrustBundle(_)
        | Rows::Autopilot(_)
        | Rows::VirtualAddress(_) => 1,
        Rows::Chain(chain) => match &**chain {
            Ok(chain) => chain.nodes.len(),
            Err(_) => 1,
        },
    }
}

/// What the leader knows beyond its store: how its streams stand, and the time.
pub(crate) trait Leader {
    /// The same rows with the live states of their peerings.
    fn with_live_streams(&self, rows: Rows) -> Rows;
    /// The same for one peering, but without its `StreamStatus`.
    fn with_live_state(&self, row: &StoredPeering) -> StoredPeering;
    /// The leader's clock.
    fn now(&self) -> Timestamp;
}

/// The query for the peering that rows of this scope come by.
fn peering_of(scope: &Scope) -> Query {
    Query::Peering { partition: scope.partition.clone(), name: scope.peer.clone() }
}

/// That peering as it stands now, whatever the reader's rights: who sees services of a peer need
/// not see the peering.
fn peer_state(reader: &Reader<'_>, leader: &impl Leader, scope: &Scope) -> Option<StoredPeering> {
    match reader.whole(&peering_of(scope)) {
        Rows::Peering(Some(row)) => Some(leader.with_live_state(&row)),
        _ => None,
    }
}

impl RowSet {
    /// The queries for these rows of one cluster.
    pub fn of(self, scope: &Scope, namespace: &Str) -> Vec<Query> {
        let (scope, namespace) = (scope.clone(), namespace.clone());
        let instances = Query::AllInstances { scope: scope.clone(), namespace: namespace.clone() };
        match self {
            Self::Instances => vec![instances],
            Self::Imported => {
                let Scope { partition, peer } = scope;
                vec![Query::Imported { partition, namespace, peer }]
            }
            Self::Everything => vec![
                Query::Nodes(scope.clone()),
                instances,
                Query::ChecksInState { scope, namespace, state: "any".into() },
            ],
        }
    }
}

impl Question {
    pub(crate) fn answer(&self, reader: &Reader<'_>, leader: &impl Leader) -> Answer {
        match self {
            Self::Store(query) => Answer::One(reader.answer(query)),
            Self::Page(page) => {
                let partition = page.place.tenancy.partition.clone();
                let stored = reader.answer(&Query::Peerings { partition });
                let live = match leader.with_live_streams(stored) {
                    Rows::Peerings(rows) => ui::Live::new(rows),
                    _ => ui::Live::default(),
                };
                Answer::Page(Box::new(page.facts(reader, &live, leader.now())))
            }
            Self::All(_) | Self::Catalogs { .. } | Self::Overview { .. } => {
                Answer::Several(self.rows(reader))
            }
            Self::Execute(wanted) => {
                let is_well = |scope: &Scope| {
                    peer_state(reader, leader, scope)
                        .is_some_and(|row| row.peering.state == PeeringState::Active)
                };
                Answer::Executed(Box::new(reader.execute(wanted, &is_well)))
            }
            Self::PeerState(scope) => {
                Answer::PeerState(peer_state(reader, leader, scope).map(Arc::new))
            }
            Self::Plan(question) => Answer::Plan(Box::new(mesh::plan(reader, question))),
            Self::Callers(service) => Answer::Callers(Arc::new(mesh::Callers::of(reader, service))),
        }
    }

    fn rows(&self, reader: &Reader<'_>) -> Vec<Rows> {
        match self {
            Self::Store(query) => vec![reader.answer(query)],
            Self::All(questions) => {
                questions.iter().flat_map(|question| question.rows(reader)).collect()
            }
            Self::Catalogs { of, partition, namespace, rows } => {
                // Who sees services of peers need not see the peerings.
                let peerings = reader.whole(&Query::Peerings { partition: partition.clone() });
                let mut scopes = Vec::new();
                if *of == Clusters::All {
                    scopes.push(Scope::local(partition));
                }
                if let Rows::Peerings(peerings) = &peerings {
                    let peers = peerings.iter().map(|row| &row.peering.name);
                    scopes.extend(peers.map(|name| Scope::peer(partition, name)));
                }
                let queries = scopes.iter().flat_map(|scope| rows.of(scope, namespace));
                queries.map(|query| reader.answer(&query)).collect()
            }
            Self::Overview { scope, namespace } => {
                let queries = RowSet::Everything.of(scope, namespace).into_iter();
                queries.map(|query| reader.answer(&query)).collect()
            }
            // They are made of rows, but have none to show among others.
            Self::Execute(_)
            | Self::Plan(_)
            | Self::Callers(_)
            | Self::PeerState(_)
            | Self::Page(_) => Vec::new(),
        }
    }

    /// The rights that the caller needs.
    pub(crate) fn requires(&self) -> Required {
        match self {
            Self::Store(query) => query.requires(),
            Self::All(questions) => Required::All(questions.iter().map(Self::requires).collect()),
            Self::Catalogs { .. } | Self::Execute(_) => Required::Nothing,
            Self::Overview { scope, .. } => {
                Right::to_all(Resource::Operator, Read, &Tenancy::of_partition(&scope.partition))
            }
            Self::Plan(question) => match &question.who {
                mesh::Who::Described(sidecar) => sidecar.requires(),
                // The service is known only from the catalog: `mesh::plan` checks the permissions.
                mesh::Who::Registered { .. } => Required::Nothing,
            },
            Self::Callers(Service { name, tenancy }) => {
                Right::to(Resource::Service, Read, tenancy, name)
            }
            Self::PeerState(scope) => peering_of(scope).requires(),
            Self::Page(page) => page.requires(),
        }
    }

    /// The rights that the caller needs in addition where listing keys needs one of its own.
    pub(crate) fn requires_of_lists(&self) -> Required {
        match self {
            Self::Store(
                Query::KvPrefix { tenancy, prefix } | Query::KvListing { tenancy, prefix, .. },
            ) => Right::to(Resource::Key, List, tenancy, prefix),
            Self::All(questions) => {
                Required::All(questions.iter().map(Self::requires_of_lists).collect())
            }
            Self::Page(page) => page.requires_of_lists(),
            _ => Required::Nothing,
        }
    }

    /// Whether the answer may hold something that not everybody who may ask may see.
    pub(crate) fn is_cut_by_rights(&self) -> bool {
        match self {
            Self::Store(query) => query.is_cut_by_rights(),
            Self::All(questions) => questions.iter().any(Self::is_cut_by_rights),
            Self::Catalogs { .. } | Self::Execute(_) | Self::Plan(_) | Self::Page(_) => true,
            Self::Overview { .. } | Self::Callers(_) | Self::PeerState(_) => false,
        }
    }

    /// Whether it is plain that somebody with these rights, who may ask, sees all of this answer.
    pub(crate) fn is_seen_whole(&self, answer: &Answer, rights: &Authorizer) -> bool {
        match (self, answer) {
            (Self::Store(_), Answer::One(rows)) => rows.is_seen_whole(rights),
            _ => false,
        }
    }

    /// Whether the answer is kept for others, and its rows are watched, even if nobody waits for a
    /// change. This is not worth it for a single row, which is found as fast as a kept answer.
    pub(crate) fn is_worth_sharing(&self) -> bool {
        match self {
            Self::Store(query) => matches!(
                query,
                Query::Service(_)
                    | Query::ServiceNames { .. }
                    | Query::AllInstances { .. }
                    | Query::Imported { .. }
                    | Query::ChecksOfService { .. }
                    | Query::Chain(_)
                    | Query::Configured(_)
                    | Query::GatewayServices { .. }
                    | Query::AllGatewayServices { .. }
                    | Query::Ingress { .. }
            ),
            Self::All(questions) => questions.iter().any(Self::is_worth_sharing),
            // Each execution has an order of its own, and a peer's state is that of the moment.
            Self::Execute(_) | Self::PeerState(_) => false,
            Self::Catalogs { .. }
            | Self::Overview { .. }
            | Self::Plan(_)
            | Self::Callers(_)
            | Self::Page(_) => true,
        }
    }

    /// Whether the answer says how streams with peers stand, which is not in the store.
    pub(crate) const fn is_about_streams(&self) -> bool {
        matches!(self, Self::PeerState(_) | Self::Page(_))
    }
}

impl From<Query> for Question {
    fn from(query: Query) -> Self {
        Self::Store(query)
    }
}

impl FromIterator<Query> for Question {
    fn from_iter<I: IntoIterator<Item = Query>>(queries: I) -> Self {
        Self::All(queries.into_iter().map(Self::Store).collect())
    }
}
