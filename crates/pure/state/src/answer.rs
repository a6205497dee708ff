//! Queries and their answers. A query is a value that an agent can forward; answering it reads one
//! version of the store through a [`Reader`], which yields the index and what the answer depends
//! on.

mod acl;
mod autopilot;
mod catalog;
mod config;
mod coordinate;
mod gateway;
mod kv;
mod mesh;
mod peering;
mod prepared_query;
mod session;
mod tenancy;

use std::{collections::BTreeMap, sync::Arc};

use model::{
    AutopilotConfig, CheckServiceNode, ConfigEntry, GatewayService, HealthCheck, KvEntry,
    Namespace, Node, NodeCoordinate, NodeService, Partition, PreparedQuery, Scope, ServiceExport,
    Session, Str, Tenancy,
    acl::{AuthMethod, BindingRule, Policy, Role, Token},
    catalog::{INGRESS_GATEWAY, VirtualAddress},
    connect::{CaConfiguration, CaRoots},
    discovery_chain::{Chain, ChainRequest, NoChain},
    intention::Service,
    peering::{StoredPeering, TrustBundle},
};
use serde::{Deserialize, Serialize};

pub use acl::{AclQuery, ExpandedToken, TokenFilter};
pub use kv::Listed;
pub(crate) use kv::listed;
pub use prepared_query::NoQuery;

use crate::{Dependency, Reader, Store, exports::Exported, service_query::ServiceQuery};

/// A question to the store.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Query {
    /// One key → [`Answer::Keys`] with at most one.
    Kv {
        /// Where.
        tenancy: Tenancy,
        /// Which.
        key: Str,
    },
    /// All keys that begin with a text → [`Answer::Keys`].
    KvPrefix {
        /// Where.
        tenancy: Tenancy,
        /// Their beginning.
        prefix: Str,
    },
    /// What stands directly below the beginning of keys → [`Answer::Listed`].
    KvListing {
        /// Where.
        tenancy: Tenancy,
        /// Their beginning.
        prefix: Str,
        /// Ends a folder; empty if there are none.
        separator: Str,
    },
    /// One session → [`Answer::Sessions`] with at most one.
    Session {
        /// Where.
        tenancy: Tenancy,
        /// Its id.
        id: Str,
    },
    /// The sessions of a node → [`Answer::Sessions`].
    SessionsOfNode {
        /// Where; with [`model::tenancy::ALL_NAMESPACES`] in the whole partition.
        tenancy: Tenancy,
        /// The node's name.
        node: Str,
    },
    /// All sessions → [`Answer::Sessions`]; with [`model::tenancy::ALL_NAMESPACES`] those of the
    /// whole partition.
    Sessions(Tenancy),
    /// One prepared query → [`Answer::PreparedQuery`].
    PreparedQuery {
        /// Its partition.
        partition: Str,
        /// Its id.
        id: Str,
    },
    /// The prepared query that answers a name, completed for that name if it is a template →
    /// [`Answer::PreparedQuery`].
    PreparedQueryFor {
        /// Its partition.
        partition: Str,
        /// The name, or the query's id.
        name: Str,
    },
    /// All prepared queries → [`Answer::PreparedQueries`].
    PreparedQueries {
        /// Their partition.
        partition: Str,
    },
    /// Where all nodes are in the network → [`Answer::Coordinates`].
    Coordinates {
        /// Their partition.
        partition: Str,
    },
    /// Where one node is → [`Answer::Coordinates`], one for each network segment.
    CoordinatesOfNode {
        /// Its partition.
        partition: Str,
        /// The node's name.
        node: Str,
    },
    /// All nodes → [`Answer::Nodes`].
    Nodes(Scope),
    /// Restored nodes whose agents have not joined yet → [`Answer::Nodes`].
    AwaitedNodes {
        /// Their partition.
        partition: Str,
    },
    /// Names of services with the tags of their instances → [`Answer::ServiceNames`].
    ServiceNames {
        /// Whose rows.
        scope: Scope,
        /// Their namespace, or [`model::tenancy::ALL_NAMESPACES`].
        namespace: Str,
    },
    /// A node with its instances → [`Answer::Node`].
    Node {
        /// Whose rows.
        scope: Scope,
        /// The instances' namespace, or [`model::tenancy::ALL_NAMESPACES`].
        namespace: Str,
        /// The node's name.
        node: Str,
    },
    /// Like [`Self::Node`], but without a node of that name, the only one whose ID starts so.
    NodeByNameOrId {
        /// Partition and peer.
        scope: Scope,
        /// The instances' namespace, or [`model::tenancy::ALL_NAMESPACES`].
        namespace: Str,
        /// A name, an ID, or at least two characters of the start of an ID.
        node: Str,
    },
    /// All instances, in the order of node name and service id → [`Answer::Instances`].
    AllInstances {
        /// Whose rows.
        scope: Scope,
        /// The instances' namespace, or [`model::tenancy::ALL_NAMESPACES`].
        namespace: Str,
    },
    /// Instances of a service → [`Answer::Instances`].
    Service(ServiceQuery),
    /// All instances of a kind such as `mesh-gateway` → [`Answer::Instances`].
    OfKind {
        /// Whose rows.
        scope: Scope,
        /// The kind.
        kind: Str,
    },
    /// All instances imported from one peer → [`Answer::Imported`]. `/v1/health/service/?peer=NAME`
    /// asks so whether the connection with the peer is healthy.
    Imported {
        /// Our partition.
        partition: Str,
        /// The instances' namespace, or [`model::tenancy::ALL_NAMESPACES`].
        namespace: Str,
        /// Our name for the peer.
        peer: Str,
    },
    /// Checks of a node and of its instances → [`Answer::Checks`].
    ChecksOfNode {
        /// Whose rows.
        scope: Scope,
        /// The instances' namespace, or [`model::tenancy::ALL_NAMESPACES`].
        namespace: Str,
        /// The node's name.
        node: Str,
    },
    /// Checks of a service's instances → [`Answer::Checks`].
    ChecksOfService {
        /// Whose rows.
        scope: Scope,
        /// Its namespace.
        namespace: Str,
        /// Its name.
        service: Str,
    },
    /// Checks in a state, or in any → [`Answer::Checks`].
    ChecksInState {
        /// Whose rows.
        scope: Scope,
        /// The instances' namespace, or [`model::tenancy::ALL_NAMESPACES`]; checks of nodes are in
        /// every namespace.
        namespace: Str,
        /// The state, or `any`.
        state: Str,
    },
    /// One config entry → [`Answer::Entry`].
    Entry {
        /// Where.
        tenancy: Tenancy,
        /// Its kind.
        kind: Str,
        /// Its name.
        name: Str,
    },
    /// All config entries of a kind → [`Answer::Entries`].
    Entries {
        /// Where; with [`model::tenancy::ALL_NAMESPACES`] in the whole partition.
        tenancy: Tenancy,
        /// Their kind.
        kind: Str,
    },
    /// All intentions of one namespace or of all → [`Answer::Entries`] of the kind
    /// `service-intentions`. Who may see only one end of an intention sees that one.
    Intentions(Tenancy),
    /// The same, but only the entries about calls to these services: their own, and those of `*`.
    IntentionsTo(Vec<Service>),
    /// One peering → [`Answer::Peering`].
    Peering {
        /// Its partition.
        partition: Str,
        /// Its name in any case.
        name: Str,
    },
    /// All peerings of a partition, or with `*` of every one → [`Answer::Peerings`].
    Peerings {
        /// Their partition.
        partition: Str,
    },
    /// One partition → [`Answer::Partitions`] with at most one.
    Partition {
        /// Its name.
        name: Str,
    },
    /// All partitions → [`Answer::Partitions`].
    Partitions,
    /// One namespace → [`Answer::Namespaces`] with at most one.
    Namespace(Tenancy),
    /// All namespaces of a partition → [`Answer::Namespaces`].
    Namespaces {
        /// The partition.
        partition: Str,
    },
    /// The CA roots → [`Answer::Roots`].
    Roots,
    /// The CA's settings → [`Answer::CaConfiguration`].
    CaConfiguration,
    /// A peer's CA roots → [`Answer::TrustBundle`].
    TrustBundle {
        /// Our partition.
        partition: Str,
        /// Our name for the peer.
        peer: Str,
    },
    /// Which services which peers see → [`Answer::Exported`].
    Exported {
        /// The exporting partition.
        partition: Str,
    },
    /// Which services one peer sees → [`Answer::Exported`].
    ExportedTo {
        /// The exporting partition.
        partition: Str,
        /// Our name for the peer.
        peer: Str,
    },
    /// Where calls to a service go by the config entries → [`Answer::Chain`].
    Chain(ChainRequest),
    /// The same rows as for another query, but proxies with all that `proxy-defaults` and
    /// `service-defaults` say.
    Configured(Box<Self>),
    /// The services behind a gateway → [`Answer::GatewayServices`].
    GatewayServices {
        /// Where.
        tenancy: Tenancy,
        /// The gateway's service.
        gateway: Str,
    },
    /// The services behind all gateways of a partition → [`Answer::GatewayServices`].
    AllGatewayServices {
        /// The partition.
        partition: Str,
    },
    /// The ingress gateways in front of a service → [`Answer::Instances`].
    Ingress {
        /// Where.
        tenancy: Tenancy,
        /// The service.
        service: Str,
    },
    /// What answers for a service of the mesh, whatever its instances are →
    /// [`Answer::VirtualAddress`].
    VirtualAddress {
        /// Whose service.
        scope: Scope,
        /// Its namespace.
        namespace: Str,
        /// Its name.
        service: Str,
    },
    /// Exports of the v2 API → [`Answer::ServiceExports`].
    ServiceExports {
        /// Where; with [`model::tenancy::ALL_NAMESPACES`] in the whole partition.
        tenancy: Tenancy,
        /// The beginning of their names, or with `is_exact` all of it.
        name: Str,
        /// Whether at most one is asked for.
        is_exact: bool,
    },
    /// The settings of autopilot → [`Answer::Autopilot`].
    Autopilot,
    /// The objects of access control.
    Acl(AclQuery),
}

/// What a [`Query`] yields. Rows are shared with the store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "each is named by the queries that yield it")]
pub enum Answer {
    Keys(Vec<Arc<KvEntry>>),
    Listed(Vec<Listed>),
    Sessions(Vec<Arc<Session>>),
    PreparedQuery(Result<Arc<PreparedQuery>, NoQuery>),
    PreparedQueries(Vec<Arc<PreparedQuery>>),
    Coordinates(Vec<Arc<NodeCoordinate>>),
    Nodes(Vec<Arc<Node>>),
    ServiceNames(BTreeMap<Str, Vec<Str>>),
    Node(Option<(Arc<Node>, Vec<Arc<NodeService>>)>),
    Instances(Vec<CheckServiceNode>),
    /// `None`: there is no such peering.
    Imported(Option<Vec<CheckServiceNode>>),
    Checks(Vec<Arc<HealthCheck>>),
    Entry(Option<Arc<ConfigEntry>>),
    Entries(Vec<Arc<ConfigEntry>>),
    Peering(Option<Arc<StoredPeering>>),
    Peerings(Vec<Arc<StoredPeering>>),
    Partitions(Vec<Arc<Partition>>),
    Namespaces(Vec<Arc<Namespace>>),
    /// `None`: the CA has not been initialised.
    Roots(Option<CaRoots>),
    /// `None`: the CA has not been initialised.
    CaConfiguration(Option<CaConfiguration>),
    TrustBundle(Option<Arc<TrustBundle>>),
    Exported(Vec<Exported>),
    Chain(Box<Result<Chain, NoChain>>),
    GatewayServices(Vec<GatewayService>),
    VirtualAddress(Option<Arc<VirtualAddress>>),
    ServiceExports(Vec<Arc<ServiceExport>>),
    /// `None`: the leader has not written them yet.
    Autopilot(Option<Arc<AutopilotConfig>>),
    AclPolicies(Vec<Arc<Policy>>),
    AclRoles(Vec<Arc<Role>>),
    AclTokens(Vec<Arc<Token>>),
    AclExpandedToken(Option<ExpandedToken>),
    AclAuthMethods(Vec<Arc<AuthMethod>>),
    AclBindingRules(Vec<Arc<BindingRule>>),
}

impl Store {
    /// Answers a query: the answer, its index, and what it depends on.
    pub fn answer(&self, query: &Query) -> (Answer, u64, Vec<Dependency>) {
        let reader = Reader::new(self);
        let answer = reader.answer(query);
        let (index, dependencies) = reader.finish();
        (answer, index, dependencies)
    }
}

impl Reader<'_> {
    /// Answers a query as a part of a larger question, which then depends on all that this one
    /// read. A reader with limited rights leaves out what may not be seen with them.
    pub fn answer(&self, query: &Query) -> Answer {
        match self.rights {
            Some(rights) => self.permitted(query, rights),
            None => self.whole(query),
        }
    }

    /// Answers a query whatever the rights, for what is looked up but not shown.
    pub fn whole(&self, query: &Query) -> Answer {
        match query {
            Query::Kv { tenancy, key } => Answer::Keys(self.key(tenancy, key)),
            Query::KvPrefix { tenancy, prefix } => Answer::Keys(self.keys(tenancy, prefix)),
            Query::KvListing { tenancy, prefix, separator } => {
                Answer::Listed(self.listing(tenancy, prefix, separator))
            }
            Query::Session { tenancy, id } => Answer::Sessions(self.session(tenancy, id)),
            Query::SessionsOfNode { tenancy, node } => {
                Answer::Sessions(self.sessions_of_node(tenancy, node))
            }
            Query::Sessions(tenancy) => Answer::Sessions(self.sessions(tenancy)),
            Query::PreparedQuery { partition, id } => {
                Answer::PreparedQuery(self.prepared_query(partition, id))
            }
            Query::PreparedQueryFor { partition, name } => {
                Answer::PreparedQuery(self.query_for(partition, name))
            }
            Query::PreparedQueries { partition } => {
                Answer::PreparedQueries(self.prepared_queries(partition))
            }
            Query::Coordinates { partition } => Answer::Coordinates(self.coordinates(partition)),
            Query::CoordinatesOfNode { partition, node } => {
                Answer::Coordinates(self.coordinates_of_node(partition, node))
            }
            Query::Nodes(scope) => Answer::Nodes(self.nodes(scope)),
            Query::AwaitedNodes { partition } => Answer::Nodes(self.awaited_nodes(partition)),
            Query::ServiceNames { scope, namespace } => {
                Answer::ServiceNames(self.service_names(scope, namespace))
            }
            Query::Node { scope, namespace, node } => {
                Answer::Node(self.node_with_services(scope, namespace, node))
            }
            Query::NodeByNameOrId { scope, namespace, node } => {
                Answer::Node(self.node_by_name_or_id(scope, namespace, node))
            }
            Query::AllInstances { scope, namespace } => {
                Answer::Instances(self.all_instances(scope, namespace))
            }
            Query::Service(query) => Answer::Instances(self.reached_instances(query)),
            Query::OfKind { scope, kind } => Answer::Instances(self.instances_of_kind(scope, kind)),
            Query::Imported { partition, namespace, peer } => {
                Answer::Imported(self.imported(partition, namespace, peer))
            }
            Query::ChecksOfNode { scope, namespace, node } => {
                Answer::Checks(self.checks_of_node(scope, namespace, node))
            }
            Query::ChecksOfService { scope, namespace, service } => {
                Answer::Checks(self.checks_of_service(scope, namespace, service))
            }
            Query::ChecksInState { scope, namespace, state } => {
                Answer::Checks(self.checks_in_state(scope, namespace, state))
            }
            Query::Entry { tenancy, kind, name } => Answer::Entry(self.entry(tenancy, kind, name)),
            Query::Entries { tenancy, kind } => Answer::Entries(self.entries(tenancy, kind)),
            Query::Peering { partition, name } => Answer::Peering(self.peering(partition, name)),
            Query::Peerings { partition } => Answer::Peerings(self.peerings(partition)),
            Query::Partition { name } => Answer::Partitions(self.partition(name)),
            Query::Partitions => Answer::Partitions(self.partitions()),
            Query::Namespace(tenancy) => Answer::Namespaces(self.namespace(tenancy)),
            Query::Namespaces { partition } => Answer::Namespaces(self.namespaces(partition)),
            Query::Roots => Answer::Roots(self.ca().map(|ca| ca.public())),
            Query::CaConfiguration => Answer::CaConfiguration(self.ca_configuration()),
            Query::TrustBundle { partition, peer } => {
                Answer::TrustBundle(self.trust_bundle(partition, peer))
            }
            Query::Intentions(tenancy) => {
                Answer::Entries(self.entries(tenancy, "service-intentions"))
            }
            Query::IntentionsTo(services) => Answer::Entries(self.intentions_to(services)),
            Query::Exported { partition } => Answer::Exported(self.exported(partition)),
            Query::ExportedTo { partition, peer } => {
                let mut exported = self.exported(partition);
                exported.retain(|service| service.consumers.peers.contains(peer));
                Answer::Exported(exported)
            }
            Query::Chain(request) => Answer::Chain(Box::new(self.chain(request))),
            Query::Configured(query) => self.configured(self.whole(query)),
            Query::GatewayServices { tenancy, gateway } => {
                Answer::GatewayServices(self.gateway_services(tenancy, gateway))
            }
            Query::AllGatewayServices { partition } => {
                Answer::GatewayServices(self.all_gateway_services(partition))
            }
            Query::Ingress { tenancy, service } => {
                Answer::Instances(self.gateways_to(INGRESS_GATEWAY, tenancy, service))
            }
            Query::VirtualAddress { scope, namespace, service } => {
                Answer::VirtualAddress(self.virtual_address(scope, namespace, service))
            }
            Query::ServiceExports { tenancy, name, is_exact } => {
                Answer::ServiceExports(self.service_exports(tenancy, name, *is_exact))
            }
            Query::Autopilot => Answer::Autopilot(self.autopilot()),
            Query::Acl(query) => self.acl(query),
        }
    }
}
