//! What a caller needs to ask a question.

use model::{
    Tenancy,
    config_entry::rights::to_read,
    discovery_chain::{ChainRequest, ServiceId},
    rights::{Access, Required, Resource, Right},
    tenancy::ALL_PARTITIONS,
};

use crate::Query;

impl Query {
    /// The rights without which the question is refused. Lists are open to everybody: of those,
    /// the caller sees the rows that it may read.
    pub fn requires(&self) -> Required {
        use Access::{Read, Write};
        let partition = Tenancy::of_partition;
        match self {
            Self::Kv { tenancy, key } => Right::to(Resource::Key, Read, tenancy, key),
            Self::Entry { tenancy, kind, name } => to_read(tenancy, kind, name),
            // Of those of all partitions, the caller sees the ones that it may read.
            Self::Peerings { partition: name } if &**name == ALL_PARTITIONS => Required::Nothing,
            Self::Peering { partition: name, .. } | Self::Peerings { partition: name } => {
                Right::to_all(Resource::Peering, Read, &partition(name))
            }
            Self::Autopilot => Right::to_all(Resource::Operator, Read, &Tenancy::default()),
            // The configuration may hold what the operator's key is kept with.
            Self::CaConfiguration => Right::to_all(Resource::Operator, Write, &Tenancy::default()),
            Self::Exported { partition: name } => {
                Right::to_all(Resource::Mesh, Read, &partition(name))
            }
            // Who may not see the service does not hear where its proxies are either.
            Self::Service(query) if query.connect && query.scope.peer.is_empty() => {
                let (partition, namespace) = (&query.scope.partition, &query.namespace);
                let tenancy =
                    Tenancy { partition: partition.clone(), namespace: namespace.clone() };
                Right::to(Resource::Service, Read, &tenancy, &query.name).quietly()
            }
            Self::TrustBundle { partition: name, .. } => {
                Right::to_all(Resource::Mesh, Read, &partition(name))
            }
            Self::Chain(ChainRequest { service: ServiceId { tenancy, name }, .. })
            | Self::GatewayServices { tenancy, gateway: name } => {
                Right::to(Resource::Service, Read, tenancy, name)
            }
            Self::Ingress { tenancy, service } => {
                Right::to(Resource::Service, Read, tenancy, service).quietly()
            }
            Self::VirtualAddress { scope, namespace, service } => {
                let (partition, namespace) = (scope.partition.clone(), namespace.clone());
                Right::to(Resource::Service, Read, &Tenancy { partition, namespace }, service)
            }
            Self::Configured(query) => query.requires(),
            Self::Acl(query) => query.requires(),
            Self::CoordinatesOfNode { partition: name, node } => {
                Right::to(Resource::Node, Read, &partition(name), node)
            }
            Self::KvPrefix { .. }
            | Self::KvListing { .. }
            | Self::Session { .. }
            | Self::SessionsOfNode { .. }
            | Self::Sessions(_)
            | Self::PreparedQuery { .. }
            | Self::PreparedQueryFor { .. }
            | Self::PreparedQueries { .. }
            | Self::Coordinates { .. }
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
            | Self::Entries { .. }
            | Self::Intentions(_)
            | Self::IntentionsTo(_)
            | Self::AllGatewayServices { .. }
            | Self::ServiceExports { .. }
            | Self::ExportedTo { .. }
            | Self::Partition { .. }
            | Self::Partitions
            | Self::Namespace(_)
            | Self::Namespaces { .. }
            | Self::Roots => Required::Nothing,
        }
    }
}
