//! The wire format of queries and their results, generated from one list.
//!
//! A query's variant name and field names are its encoding between agents and servers. UI pages are
//! queries too, but belong to a higher layer; see [`crate::ClusterClient::serve_pages`].

use std::{
    fmt,
    hash::{Hash, Hasher},
};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use state::query::{self, Query};

use super::{
    erased::ErasedQuery,
    result::{Output, WrongQuery},
};
use crate::{
    RpcError,
    forward::{decode, encode},
};

/// Maximum number of queries in a batch that is sent to a server.
pub const MAX_BATCH_QUERIES: usize = 256;
/// Maximum size of an encoded read request, in bytes. The largest legitimate request lists the
/// names of all nodes.
pub(crate) const MAX_READ_BYTES: usize = 4 << 20;

/// A query that can be sent to a server.
pub trait RpcQuery: Query {
    /// Returns the query without its type, for code that is compiled once for all queries.
    fn erased(&self) -> AnyQuery<'_>;
}

/// A reference to any [`RpcQuery`]. Its hash covers the query's type and fields.
#[derive(Clone, Copy)]
pub struct AnyQuery<'q>(pub(crate) &'q dyn ListedQuery);

impl Hash for AnyQuery<'_> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.0.hash_into(hasher);
    }
}

impl fmt::Debug for AnyQuery<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AnyQuery").finish_non_exhaustive()
    }
}

/// The dyn-compatible form of [`RpcQuery`].
pub(crate) trait ListedQuery: ErasedQuery {
    fn to_request(&self) -> QueryRequest;
    fn decoder(&self) -> DecodeOutput;
}

pub(crate) type EncodeOutput = fn(&dyn Output) -> Result<Bytes, RpcError>;
pub(crate) type DecodeOutput = fn(&[u8]) -> Result<Box<dyn Output>, RpcError>;

/// A query from a client agent, with the encoder of its result.
pub(crate) struct ReceivedQuery {
    pub(crate) query: Box<dyn ErasedQuery>,
    pub(crate) encode: EncodeOutput,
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
        pub(crate) enum QueryRequest {
            $($name(Box<$query>),)*
        }

        /// The result of the [`QueryRequest`] variant with the same name.
        #[derive(Deserialize)]
        #[cfg_attr(test, derive(Serialize))]
        pub(crate) enum QueryResponse {
            $($name(Box<<$query as Query>::Output>),)*
        }

        /// A [`QueryResponse`] that borrows a cached result.
        #[derive(Serialize)]
        enum ResponseRef<'r> {
            $($name(&'r <$query as Query>::Output),)*
        }

        impl From<QueryRequest> for ReceivedQuery {
            fn from(request: QueryRequest) -> Self {
                match request {
                    $(QueryRequest::$name(query) => Self {
                        query,
                        encode: |output| encode(&ResponseRef::$name(output.downcast_ref()?)),
                    },)*
                }
            }
        }

        #[cfg(test)]
        const VARIANTS: &[&str] = &[$(stringify!($name)),*];

        $(
            impl RpcQuery for $query {
                // A crate that inlined this would compile every method in the vtable again.
                #[inline(never)]
                fn erased(&self) -> AnyQuery<'_> {
                    AnyQuery(self)
                }
            }

            impl ListedQuery for $query {
                fn to_request(&self) -> QueryRequest {
                    QueryRequest::$name(Box::new(self.clone()))
                }

                fn decoder(&self) -> DecodeOutput {
                    |body| match decode(body)? {
                        QueryResponse::$name(output) => Ok(output),
                        _ => Err(WrongQuery.into()),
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
    ServiceInstances: query::ServiceInstances,
    GroupInstances: query::GroupInstances,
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
    PeerGroupGet: query::PeerGroupGet,
    PeeringTermsGet: query::PeeringTermsGet,
    PeeringTermsList: query::PeeringTermsList,
    PeerState: query::PeerState,
    ImportSources: query::ImportSources,
    ImportQuotaGet: query::ImportQuotaGet,
    JoinTokenList: query::JoinTokenList,
    ExcludedHosts: query::ExcludedHosts,
    HostList: query::HostList,
    TrustBundleGet: query::TrustBundleGet,
    DeniedHosts: query::DeniedHosts,
    OwnHostTokens: query::OwnHostTokens,
    TrustedCasGet: query::TrustedCasGet,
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
    PreparedQueryWatch: state::ExecutionWatch,
    ProxyPlan: mesh::planner::PlanQuery,
    ProxyEndpoints: mesh::plan::EndpointsQuery,
    ReleasedProxyPlan: mesh::released::ReleasedPlanQuery,
    ProxyStatusList: troubleshoot::proxies::ProxyStatusQuery,
    TrafficList: troubleshoot::pairs::TrafficQuery,
    MissingReferences: state::references::CheckReferences,
    ConfigurationCheck: state::references::CheckConfiguration,
    StandbyList: mesh::failover::StandbyQuery,
    ServiceCallers: mesh::CallersQuery,
    BoundGateways: mesh::consul_agent::BoundGateways,
    CentralConfig: mesh::consul_agent::CentralConfig,
    DefaultDependentRules: mesh::consul_agent::DefaultDependentRules,
    EnforcedIntentions: mesh::consul_agent::EnforcedIntentions,
    MeshServices: mesh::consul_agent::MeshServices,
    TrustBundles: mesh::consul_agent::TrustBundles,
    CallDestination: troubleshoot::destination::DestinationQuery,
    MergedServiceInstances: query::MergeCentralConfig<query::ServiceInstances>,
    MergedGroupInstances: query::MergeCentralConfig<query::GroupInstances>,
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

impl RpcQuery for state::ServiceQuery {
    #[inline(never)]
    fn erased(&self) -> AnyQuery<'_> {
        AnyQuery(self)
    }
}

/// Reads [`query::ServiceInstances`] into a plain list. The request accepts no delta, which also
/// gives it a separate entry in a client agent's cache.
impl ListedQuery for state::ServiceQuery {
    fn to_request(&self) -> QueryRequest {
        query::ServiceInstances(self.clone()).to_request()
    }

    fn decoder(&self) -> DecodeOutput {
        |body| match decode(body)? {
            QueryResponse::ServiceInstances(instances) => Ok(Box::new(instances.to_vec())),
            _ => Err(WrongQuery.into()),
        }
    }
}

impl QueryRequest {
    /// Returns the error to report if a server cannot decode this query, for the queries that
    /// servers of the previous release lack.
    pub(crate) fn unsupported_error(&self) -> Option<RpcError> {
        if matches!(self, Self::ExcludedHosts(_) | Self::HostList(_)) {
            let text =
                "a server does not list hosts; upgrade all servers to Proconsul 0.5.0 or later";
            return Some(RpcError::InvalidRequest(text.to_owned()));
        }
        if matches!(self, Self::ConfigurationCheck(_) | Self::StandbyList(_)) {
            let text = "a server lacks this check; upgrade all servers to Proconsul 0.5.0 or later";
            return Some(RpcError::InvalidRequest(text.to_owned()));
        }
        if matches!(self, Self::PeeringTermsGet(_) | Self::PeeringTermsList(_)) {
            let text =
                "a server has no peering terms; upgrade all servers to Proconsul 0.5.0 or later";
            return Some(RpcError::InvalidRequest(text.to_owned()));
        }
        if matches!(self, Self::PeerGroupGet(_)) {
            let text =
                "a server has no peer groups; upgrade all servers to Proconsul 0.6.0 or later";
            return Some(RpcError::InvalidRequest(text.to_owned()));
        }
        let feature = match self {
            Self::GroupInstances(_) | Self::MergedGroupInstances(_) => "lookups by sameness group",
            Self::PreparedQueryWatch(_) => "blocking on the execution of a prepared query",
            Self::ImportQuotaGet(_) => "import quotas",
            Self::JoinTokenList(_) => "join tokens",
            _ => return None,
        };
        Some(RpcError::InvalidRequest(format!(
            "a server does not support {feature}; upgrade all servers to Proconsul 0.4.0 or later"
        )))
    }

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
