//! Endpoints that list the services linked to a gateway, with their instances and intentions.

use std::collections::BTreeSet;

use model::{
    CheckServiceNode, GatewayService, Scope, Str, Tenancy,
    acl::{Access, Names, Permission, Resource},
    intention::{Intention as StoredIntention, Service, iter_intentions, sort_intentions},
};
use server::Identity;
use state::query;

use super::ui_rows::with_meta_headers;
use crate::{
    call::Call,
    error::HttpError,
    response::reply::Reply,
    shape::{intention::Intention, ui_service::gateway_service_rows},
};

const MISSING_GATEWAY_MESSAGE: &str = "Missing gateway name";

/// `/v1/catalog/gateway-services/NAME`
pub(super) async fn services(call: Call) -> Result<Reply, HttpError> {
    let (services, meta) =
        call.read_with_consistency(&gateway_services_query(&call)?).await?.into_parts();
    Ok(call.json(&services)?.with_meta(&meta))
}

/// `/v1/internal/ui/gateway-services-nodes/NAME`: a summary of each service linked to the gateway,
/// with its external addresses.
pub(super) async fn service_rows(call: Call) -> Result<Reply, HttpError> {
    let partition = call.partition()?;
    let wildcard = Tenancy::all_namespaces(&partition).namespace;
    let instances = query::InstanceList { scope: Scope::local(&partition), namespace: wildcard };
    let ((mut gateways, instances), meta) =
        call.read(&(gateway_services_query(&call)?, instances)).await?.into_parts();
    retain_visible_links(&mut gateways, &instances, &*call.identity()?, &partition);
    let dns = &call.api.agent().config().dns;
    let domains = [Some(&dns.domain), dns.alt_domain.as_ref()].into_iter().flatten();
    let domains = domains.map(|domain| format!("{}.{domain}", call.datacenter()));
    let rows = gateway_service_rows(&instances, &gateways, &domains.collect::<Vec<_>>());
    with_meta_headers(&call, call.json(&rows)?, &meta).await
}

/// `/v1/internal/ui/gateway-intentions/NAME`: the deduplicated intentions whose destination is a
/// service linked to the gateway.
pub(super) async fn intentions(call: Call) -> Result<Reply, HttpError> {
    let wildcard = Tenancy::all_namespaces(&call.partition()?);
    let query = (
        gateway_services_query(&call)?,
        query::IntentionList { tenancy: wildcard, keep_groups: false },
    );
    let ((services, entries), meta) = call.read(&query).await?.into_parts();
    let services: Vec<Service> = services.into_iter().map(to_destination).collect();
    let all = iter_intentions(entries.iter().map(|entry| &**entry));
    let is_relevant = |intention: &StoredIntention<'_>| {
        services.iter().any(|service| intention.matches_destination(service))
    };
    let intentions: Vec<Intention> =
        sort_intentions(all.filter(is_relevant)).iter().map(Intention::from).collect();
    Ok(call.json(&intentions)?.with_meta(&meta))
}

fn gateway_services_query(call: &Call) -> Result<query::GatewayServices, HttpError> {
    let gateway = call.required_suffix(MISSING_GATEWAY_MESSAGE)?.into();
    Ok(query::GatewayServices { tenancy: call.tenancy()?, gateway })
}

fn to_destination(row: GatewayService) -> Service {
    let (partition, namespace) = (row.service.partition, row.service.namespace);
    Service { name: row.service.name, tenancy: Tenancy { partition, namespace } }
}

/// Removes the links to services without visible instances, unless the caller can read all nodes.
pub fn retain_visible_links(
    links: &mut Vec<GatewayService>,
    instances: &[CheckServiceNode],
    identity: &Identity,
    partition: &Str,
) {
    let (resource, tenancy) = (Resource::Node, Tenancy::of_partition(partition));
    let all_nodes = Permission { resource, access: Access::Read, names: Names::Every, tenancy };
    if !identity.allows(&all_nodes) {
        let visible: BTreeSet<_> =
            instances.iter().map(|row| (&row.service.namespace, &row.service.service)).collect();
        links.retain(|link| visible.contains(&(&link.service.namespace, &link.service.name)));
    }
}
