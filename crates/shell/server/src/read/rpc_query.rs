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

/// Minor version of the first release whose agents send queries to servers.
const FIRST_RPC_RELEASE: u32 = 3;

/// Declares the queries. `since 5` means that servers answer the query from release 0.5.0 on. The
/// optional text after `else` completes "a server …" in the error for an older server.
macro_rules! rpc_queries {
    (@lack $name:ident) => { concat!("does not support the query ", stringify!($name)) };
    (@lack $name:ident $lack:literal) => { $lack };
    ($($name:ident since $since:literal $(else $lack:literal)?: $query:ty,)*) => {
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

        impl QueryRequest {
            /// Returns the minor version that added the query, and what an older server lacks.
            const fn since(&self) -> (u32, &'static str) {
                match self {
                    $(Self::$name(_) => ($since, rpc_queries!(@lack $name $($lack)?)),)*
                }
            }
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
    PolicyList since 3: query::PolicyList,
    PolicyGet since 3: query::PolicyGet,
    PolicyGetByName since 3: query::PolicyGetByName,
    RoleList since 3: query::RoleList,
    RoleGet since 3: query::RoleGet,
    RoleGetByName since 3: query::RoleGetByName,
    TokenList since 3: query::TokenList,
    TokenGet since 3: query::TokenGet,
    TokenGetSelf since 3: query::TokenGetSelf,
    TokenGetExpanded since 3: query::TokenGetExpanded,
    AuthMethodList since 3: query::AuthMethodList,
    AuthMethodGet since 3: query::AuthMethodGet,
    BindingRuleList since 3: query::BindingRuleList,
    BindingRuleGet since 3: query::BindingRuleGet,
    AutopilotGet since 3: query::AutopilotGet,
    NodeList since 3: query::NodeList,
    AwaitedNodes since 3: query::AwaitedNodes,
    ServiceList since 3: query::ServiceList,
    NodeServices since 3: query::NodeServices,
    NodeServicesByNameOrId since 3: query::NodeServicesByNameOrId,
    InstanceList since 3: query::InstanceList,
    ServiceInstances since 3: query::ServiceInstances,
    GroupInstances since 4 else "does not support lookups by sameness group": query::GroupInstances,
    InstancesOfKind since 3: query::InstancesOfKind,
    ImportedInstances since 3: query::ImportedInstances,
    NodeChecks since 3: query::NodeChecks,
    ServiceChecks since 3: query::ServiceChecks,
    ChecksInState since 3: query::ChecksInState,
    ConfigEntryGet since 3: query::ConfigEntryGet,
    ConfigEntryList since 3: query::ConfigEntryList,
    ConfigHistoryGet since 7 else "keeps no history of config entries": query::ConfigHistoryGet,
    IntentionList since 3: query::IntentionList,
    IntentionGet since 3: query::IntentionGet,
    IntentionsTo since 3: query::IntentionsTo,
    ExportedServices since 3: query::ExportedServices,
    ExportedToPeer since 3: query::ExportedToPeer,
    ServiceExportList since 3: query::ServiceExportList,
    CoordinateList since 3: query::CoordinateList,
    NodeCoordinates since 3: query::NodeCoordinates,
    NodesByDistance since 3: query::NodesByDistance,
    GatewayServices since 3: query::GatewayServices,
    AllGatewayServices since 3: query::AllGatewayServices,
    IngressInstances since 3: query::IngressInstances,
    KvGet since 3: query::KvGet,
    KvList since 3: query::KvList,
    KvListKeys since 3: query::KvListKeys,
    DiscoveryChain since 3: model::mesh::discovery_chain::ChainRequest,
    VirtualAddressGet since 3: query::VirtualAddressGet,
    CatalogDump since 3: query::CatalogDump,
    CatalogOverview since 3: query::CatalogOverview,
    AllImportedInstances since 3: query::AllImportedInstances,
    PeeringGet since 3: query::PeeringGet,
    PeeringList since 3: query::PeeringList,
    PeerGroupGet since 6 else "has no peer groups": query::PeerGroupGet,
    PeeringTermsGet since 5 else "has no peering terms": query::PeeringTermsGet,
    PeeringTermsList since 5 else "has no peering terms": query::PeeringTermsList,
    PeerState since 3: query::PeerState,
    ImportSources since 3: query::ImportSources,
    ImportQuotaGet since 4 else "does not support import quotas": query::ImportQuotaGet,
    ChangeList since 6 else "does not record changes": query::ChangeList,
    PathChanges since 6 else "does not record changes": troubleshoot::changes::PathChanges,
    JoinTokenList since 4 else "does not support join tokens": query::JoinTokenList,
    ExcludedHosts since 5 else "does not list hosts": query::ExcludedHosts,
    HostList since 5 else "does not list hosts": query::HostList,
    TrustBundleGet since 3: query::TrustBundleGet,
    DeniedHosts since 5: query::DeniedHosts,
    OwnHostTokens since 5: query::OwnHostTokens,
    TrustedCasGet since 4: query::TrustedCasGet,
    CaRootsGet since 3: query::CaRootsGet,
    CaConfigurationGet since 3: query::CaConfigurationGet,
    PreparedQueryGet since 3: query::PreparedQueryGet,
    PreparedQueryResolve since 3: query::PreparedQueryResolve,
    PreparedQueryList since 3: query::PreparedQueryList,
    SessionGet since 3: query::SessionGet,
    SessionList since 3: query::SessionList,
    NodeSessions since 3: query::NodeSessions,
    PartitionGet since 3: query::PartitionGet,
    PartitionList since 3: query::PartitionList,
    PartitionUsageList since 7 else "does not report usage by partition": query::PartitionUsageList,
    NamespaceGet since 3: query::NamespaceGet,
    NamespaceList since 3: query::NamespaceList,
    PreparedQueryExecute since 3: state::ExecuteRequest,
    PreparedQueryWatch since 4
        else "does not support blocking on the execution of a prepared query":
        state::ExecutionWatch,
    ProxyPlan since 3: mesh::planner::PlanQuery,
    ProxyEndpoints since 3: mesh::plan::EndpointsQuery,
    ReleasedProxyPlan since 3: mesh::released::ReleasedPlanQuery,
    ProxyStatusList since 3: troubleshoot::proxies::ProxyStatusQuery,
    TrafficList since 4: troubleshoot::pairs::TrafficQuery,
    MissingReferences since 5: state::references::CheckReferences,
    ConfigurationCheck since 5 else "lacks this check": state::references::CheckConfiguration,
    PartitionExportList since 7: state::references::PartitionExportList,
    StandbyList since 5 else "lacks this check": mesh::failover::StandbyQuery,
    ServiceCallers since 3: mesh::CallersQuery,
    BoundGateways since 4: mesh::consul_agent::BoundGateways,
    CentralConfig since 4: mesh::consul_agent::CentralConfig,
    DefaultDependentRules since 4: mesh::consul_agent::DefaultDependentRules,
    EnforcedIntentions since 4: mesh::consul_agent::EnforcedIntentions,
    MeshServices since 4: mesh::consul_agent::MeshServices,
    TrustBundles since 4: mesh::consul_agent::TrustBundles,
    CallDestination since 3: troubleshoot::destination::DestinationQuery,
    MergedServiceInstances since 3: query::MergeCentralConfig<query::ServiceInstances>,
    MergedGroupInstances since 4 else "does not support lookups by sameness group":
        query::MergeCentralConfig<query::GroupInstances>,
    MergedIngressInstances since 3: query::MergeCentralConfig<query::IngressInstances>,
    MergedNodeServices since 3: query::MergeCentralConfig<query::NodeServicesByNameOrId>,
    ConfigEntryLists since 3: Vec<query::ConfigEntryList>,
    ServicesOfNodes since 3: Vec<query::NodeServices>,
    NodeWithChecks since 3: (query::NodeServices, query::NodeChecks),
    ServicesAndNodes since 3: (query::ServiceList, query::NodeList),
    ServicesAndPeerings since 3: (query::ServiceList, query::PeeringList),
    GatewayAndInstances since 3: (query::GatewayServices, query::InstanceList),
    GatewayAndIntentions since 3: (query::GatewayServices, query::IntentionList),
    CatalogAndGateways since 3: (query::CatalogDump, query::AllGatewayServices),
    ServiceTopology since 3: TopologyQuery,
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
    /// servers of an earlier release lack.
    pub(crate) fn unsupported_error(&self) -> Option<RpcError> {
        let (since, lack) = self.since();
        (since > FIRST_RPC_RELEASE).then(|| {
            RpcError::InvalidRequest(format!(
                "a server {lack}; upgrade all servers to Proconsul 0.{since}.0 or later"
            ))
        })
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
