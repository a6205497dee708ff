//! The wire format of queries and their results, generated from one list.
//!
//! A query's variant name and field names are its encoding between agents and servers. UI pages are
//! queries too, but belong to a higher layer; see [`crate::ClusterClient::serve_pages`].

use serde::{Deserialize, Serialize};
use state::query::{self, Query};

use crate::RpcError;

/// Maximum number of queries in a batch that is sent to a server.
pub const MAX_BATCH_QUERIES: usize = 256;
/// Maximum size of an encoded read request, in bytes. The largest legitimate request lists the
/// names of all nodes.
pub(crate) const MAX_READ_BYTES: usize = 4 << 20;

/// A query that can be sent to a server.
pub trait RpcQuery: Query + Into<QueryRequest> {
    /// Wraps a result for the wire.
    fn into_response(output: Self::Output) -> QueryResponse;

    /// Unwraps a result; `None` if the server responded to a different kind of query.
    fn from_response(response: QueryResponse) -> Option<Self::Output>;
}

/// A function that is generic over the type of a query.
pub(crate) trait VisitQuery {
    type Output;

    fn visit<Q: RpcQuery>(self, query: Q) -> Self::Output;
}

/// The queries needed to compute a service's topology. The first tuple reads intentions,
/// `service-defaults` and `proxy-defaults`. The second reads gateway services (for a local
/// service), local instances (for an imported one), and a catalog dump.
pub type TopologyQuery = (
    (query::IntentionList, query::ConfigEntryGet, query::ConfigEntryGet),
    (Option<query::AllGatewayServices>, Option<query::InstanceList>, query::CatalogDump),
);

macro_rules! rpc_queries {
    ($($name:ident: $query:ty,)*) => {
        /// Any [`RpcQuery`].
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        pub enum QueryRequest {
            $($name(Box<$query>),)*
        }

        /// The result of the [`QueryRequest`] variant with the same name.
        #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
        pub enum QueryResponse {
            $($name(Box<<$query as Query>::Output>),)*
        }

        impl QueryRequest {
            pub(crate) fn visit<V: VisitQuery>(self, visitor: V) -> V::Output {
                match self {
                    $(Self::$name(query) => visitor.visit(*query),)*
                }
            }
        }

        #[cfg(test)]
        const VARIANTS: &[&str] = &[$(stringify!($name)),*];

        $(
            impl From<$query> for QueryRequest {
                fn from(query: $query) -> Self {
                    Self::$name(Box::new(query))
                }
            }

            impl RpcQuery for $query {
                fn into_response(output: Self::Output) -> QueryResponse {
                    QueryResponse::$name(Box::new(output))
                }

                fn from_response(response: QueryResponse) -> Option<Self::Output> {
                    match response {
                        QueryResponse::$name(output) => Some(*output),
                        _ => None,
                    }
                }
            }
        )*
    };
}

rpc_queries! {
    PolicyList: query::PolicyList,
    PolicyGet: query::PolicyGet,
    PolicyGetByName: query::PolicyGetByName,
    RoleList: query::RoleList,
    RoleGet: query::RoleGet,
    RoleGetByName: query::RoleGetByName,
    TokenList: query::TokenList,
    TokenGet: query::TokenGet,
    TokenGetSelf: query::TokenGetSelf,
    TokenGetExpanded: query::TokenGetExpanded,
    AuthMethodList: query::AuthMethodList,
    AuthMethodGet: query::AuthMethodGet,
    BindingRuleList: query::BindingRuleList,
    BindingRuleGet: query::BindingRuleGet,
    AutopilotGet: query::AutopilotGet,
    NodeList: query::NodeList,
    AwaitedNodes: query::AwaitedNodes,
    ServiceList: query::ServiceList,
    NodeServices: query::NodeServices,
    NodeServicesByNameOrId: query::NodeServicesByNameOrId,
    InstanceList: query::InstanceList,
    ServiceInstances: state::ServiceQuery,
    InstancesOfKind: query::InstancesOfKind,
    ImportedInstances: query::ImportedInstances,
    NodeChecks: query::NodeChecks,
    ServiceChecks: query::ServiceChecks,
    ChecksInState: query::ChecksInState,
    ConfigEntryGet: query::ConfigEntryGet,
    ConfigEntryList: query::ConfigEntryList,
    IntentionList: query::IntentionList,
    IntentionGet: query::IntentionGet,
    IntentionsTo: query::IntentionsTo,
    ExportedServices: query::ExportedServices,
    ExportedToPeer: query::ExportedToPeer,
    ServiceExportList: query::ServiceExportList,
    CoordinateList: query::CoordinateList,
    NodeCoordinates: query::NodeCoordinates,
    NodesByDistance: query::NodesByDistance,
    GatewayServices: query::GatewayServices,
    AllGatewayServices: query::AllGatewayServices,
    IngressInstances: query::IngressInstances,
    KvGet: query::KvGet,
    KvList: query::KvList,
    KvListKeys: query::KvListKeys,
    DiscoveryChain: model::mesh::discovery_chain::ChainRequest,
    VirtualAddressGet: query::VirtualAddressGet,
    CatalogDump: query::CatalogDump,
    CatalogOverview: query::CatalogOverview,
    AllImportedInstances: query::AllImportedInstances,
    PeeringGet: query::PeeringGet,
    PeeringList: query::PeeringList,
    PeerState: query::PeerState,
    ImportSources: query::ImportSources,
    TrustBundleGet: query::TrustBundleGet,
    CaRootsGet: query::CaRootsGet,
    CaConfigurationGet: query::CaConfigurationGet,
    PreparedQueryGet: query::PreparedQueryGet,
    PreparedQueryResolve: query::PreparedQueryResolve,
    PreparedQueryList: query::PreparedQueryList,
    SessionGet: query::SessionGet,
    SessionList: query::SessionList,
    NodeSessions: query::NodeSessions,
    PartitionGet: query::PartitionGet,
    PartitionList: query::PartitionList,
    NamespaceGet: query::NamespaceGet,
    NamespaceList: query::NamespaceList,
    PreparedQueryExecute: state::ExecuteRequest,
    ProxyPlan: mesh::planner::PlanQuery,
    ProxyEndpoints: mesh::plan::EndpointsQuery,
    ReleasedProxyPlan: mesh::released::ReleasedPlanQuery,
    ProxyStatusList: troubleshoot::proxies::ProxyStatusQuery,
    ServiceCallers: mesh::CallersQuery,
    CallDestination: troubleshoot::destination::DestinationQuery,
    MergedServiceInstances: query::MergeCentralConfig<state::ServiceQuery>,
    MergedIngressInstances: query::MergeCentralConfig<query::IngressInstances>,
    MergedNodeServices: query::MergeCentralConfig<query::NodeServicesByNameOrId>,
    ConfigEntryLists: Vec<query::ConfigEntryList>,
    ServicesOfNodes: Vec<query::NodeServices>,
    NodeWithChecks: (query::NodeServices, query::NodeChecks),
    ServicesAndNodes: (query::ServiceList, query::NodeList),
    ServicesAndPeerings: (query::ServiceList, query::PeeringList),
    GatewayAndInstances: (query::GatewayServices, query::InstanceList),
    GatewayAndIntentions: (query::GatewayServices, query::IntentionList),
    CatalogAndGateways: (query::CatalogDump, query::AllGatewayServices),
    ServiceTopology: TopologyQuery,
}

impl QueryRequest {
    /// Rejects a batch of more than [`MAX_BATCH_QUERIES`], because each query adds to the result.
    pub(crate) fn check_batch_size(&self) -> Result<(), RpcError> {
        let count = match self {
            Self::ConfigEntryLists(batch) => batch.len(),
            Self::ServicesOfNodes(batch) => batch.len(),
            _ => 1,
        };
        match count {
            ..=MAX_BATCH_QUERIES => Ok(()),
            _ => Err(RpcError::TooLarge(format!(
                "the batch contains too many queries ({count} > {MAX_BATCH_QUERIES}); split it"
            ))),
        }
    }
}

#[cfg(test)]
mod tests;
