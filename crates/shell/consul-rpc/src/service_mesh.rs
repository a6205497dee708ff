//! The methods for the service mesh and for peerings.

pub(crate) mod ca;
mod config_entries;
mod federation;
mod intentions;
mod peerings;
mod proxies;
mod relayed;
mod request;
mod resources;

use crate::method::{GrpcMethod, Method, methods};

pub(crate) const METHODS: &[Method] = methods! { Method:
    Read "Catalog.GatewayServices" => proxies::gateway_services,
    Read "Catalog.VirtualIPForService" => proxies::virtual_ip,
    Write "ConfigEntry.Apply" => config_entries::apply,
    Write "ConfigEntry.Delete" => config_entries::delete,
    Read "ConfigEntry.Get" => config_entries::get,
    Read "ConfigEntry.List" => config_entries::list,
    Read "ConfigEntry.ResolveServiceConfig" => proxies::service_config,
    Read "ConnectCA.ConfigurationGet" => ca::configuration,
    Write "ConnectCA.ConfigurationSet" => ca::configure,
    Read "ConnectCA.Roots" => ca::roots,
    Write "ConnectCA.Sign" => ca::sign,
    Read "DiscoveryChain.Get" => proxies::discovery_chain,
    Read "FederationState.Get" => federation::get,
    Read "FederationState.List" => federation::list,
    Read "FederationState.ListMeshGateways" => federation::mesh_gateways,
    Write "Intention.Apply" => intentions::apply,
    Read "Intention.Check" => intentions::check,
    Read "Intention.Get" => intentions::get,
    Read "Intention.List" => intentions::list,
    Read "Intention.Match" => intentions::matches,
    Write "Internal.AssignManualServiceVIPs" => proxies::assign_virtual_ips,
    Read "Internal.ExportedPeeredServices" => proxies::exports,
    Read "Internal.ExportedServicesForPeer" => proxies::exports_to_peer,
    Read "Internal.GatewayIntentions" => intentions::of_gateway,
    Read "Internal.IntentionUpstreams" => proxies::upstreams,
    Read "Internal.IntentionUpstreamsDestination" => proxies::destinations,
    Read "Internal.PeeredUpstreams" => proxies::imports,
    Read "Internal.ServiceGateways" => proxies::service_gateways,
};

pub(crate) const GRPC_METHODS: &[GrpcMethod] = methods! { GrpcMethod:
    Write "/hashicorp.consul.acl.ACLService/Login" => relayed::log_in,
    Write "/hashicorp.consul.acl.ACLService/Logout" => relayed::log_out,
    Write "/hashicorp.consul.connectca.ConnectCAService/Sign" => relayed::sign,
    Read "/hashicorp.consul.connectca.ConnectCAService/WatchRoots" => relayed::watch_roots,
    Read "/hashicorp.consul.internal.configentry.ConfigEntryService/GetImportedServices"
        => peerings::imported_services,
    Read "/hashicorp.consul.internal.configentry.ConfigEntryService/GetResolvedExportedServices"
        => peerings::exported_services,
    Write "/hashicorp.consul.internal.peering.PeeringService/Establish" => peerings::establish,
    Write "/hashicorp.consul.internal.peering.PeeringService/GenerateToken" => peerings::token,
    Write "/hashicorp.consul.internal.peering.PeeringService/PeeringDelete" => peerings::delete,
    Read "/hashicorp.consul.internal.peering.PeeringService/PeeringList" => peerings::list,
    Read "/hashicorp.consul.internal.peering.PeeringService/PeeringRead" => peerings::read,
    Read "/hashicorp.consul.internal.peering.PeeringService/TrustBundleListByService"
        => peerings::caller_bundles,
    Read "/hashicorp.consul.internal.peering.PeeringService/TrustBundleRead" => peerings::bundle,
    Write "/hashicorp.consul.resource.ResourceService/Delete" => resources::delete,
    Read "/hashicorp.consul.resource.ResourceService/List" => resources::list,
    Read "/hashicorp.consul.resource.ResourceService/Read" => resources::read,
    Write "/hashicorp.consul.resource.ResourceService/Write" => resources::write,
};
