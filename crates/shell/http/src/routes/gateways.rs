//! The services behind a gateway, with their instances and intentions.

use std::collections::BTreeSet;

use model::{
    GatewayService, Scope, Str, Tenancy,
    acl::{Access, Names, Resource, Right},
    intention::{Intention as Written, Service, sorted, unsorted},
};
use state::query;

use super::ui_rows::finish;
use crate::{
    call::Call,
    error::Failure,
    response::reply::Reply,
    shape::{intention::Intention, ui_service::behind_gateway},
};

const MISSING_GATEWAY: &str = "Missing gateway name";

/// `/v1/catalog/gateway-services/NAME`
pub(super) async fn services(call: Call) -> Result<Reply, Failure> {
    let (services, meta) = call.read_telling(&behind(&call)?).await?.into_parts();
    Ok(call.json(&services)?.with_meta(&meta))
}

/// `/v1/internal/ui/gateway-services-nodes/NAME`: a summary of each service behind the gateway,
/// with its external addresses.
pub(super) async fn service_rows(call: Call) -> Result<Reply, Failure> {
    let partition = call.partition()?;
    let everywhere = Tenancy::everywhere(&partition).namespace;
    let instances = query::InstanceList { scope: Scope::local(&partition), namespace: everywhere };
    let ((mut gateways, instances), meta) =
        call.read(&(behind(&call)?, instances)).await?.into_parts();
    // Services without instances are shown only to callers who can read all nodes.
    let (resource, tenancy) = (Resource::Node, Tenancy::of_partition(&partition));
    let all_nodes = Right { resource, access: Access::Read, names: Names::Every, tenancy };
    if !call.identity()?.allows(&all_nodes) {
        let seen: BTreeSet<_> =
            instances.iter().map(|row| (&row.service.namespace, &row.service.service)).collect();
        gateways.retain(|link| seen.contains(&(&link.service.namespace, &link.service.name)));
    }
    let dns = &call.api.agent().config().dns;
    let domains = [Some(&dns.domain), dns.alt_domain.as_ref()].into_iter().flatten();
    let domains = domains.map(|domain| format!("{}.{domain}", call.datacenter()));
    let rows = behind_gateway(&instances, &gateways, &domains.collect::<Vec<_>>());
    finish(&call, call.json(&rows)?, &meta).await
}

/// `/v1/internal/ui/gateway-intentions/NAME`: the distinct intentions whose destination is behind
/// the gateway.
pub(super) async fn intentions(call: Call) -> Result<Reply, Failure> {
    let everywhere = Tenancy::everywhere(&call.partition()?);
    let query = (behind(&call)?, query::IntentionList { tenancy: everywhere });
    let ((services, entries), meta) = call.read(&query).await?.into_parts();
    let services: Vec<Service> = services.into_iter().map(called).collect();
    let all = unsorted(entries.iter().map(|entry| &**entry));
    let is_meant = |one: &Written<'_>| services.iter().any(|service| one.is_to(service));
    let printed: Vec<Intention> =
        sorted(all.filter(is_meant)).iter().map(Intention::from).collect();
    Ok(call.json(&printed)?.with_meta(&meta))
}

fn behind(call: &Call) -> Result<query::GatewayServices, Failure> {
    let gateway: Str = call.named(MISSING_GATEWAY)?;
    Ok(query::GatewayServices { tenancy: call.tenancy()?, gateway })
}

fn called(row: GatewayService) -> Service {
    let (partition, namespace) = (row.service.partition, row.service.namespace);
    Service { name: row.service.name, tenancy: Tenancy { partition, namespace } }
}
