//! `GetEnvoyBootstrapParams`, from which `consul-dataplane` writes Envoy's bootstrap file.

use model::{
    Caller, Node, NodeName, NodeService, Scope, ServiceKind, Tenancy, acl::MissingPermission,
    mesh::central_config::merge_central_config,
};
use server::{ReadOptions, Server};
use state::{Reader, query::NodeServicesByNameOrId};
use tonic::Status;
use wire::dataplane::{GetEnvoyBootstrapParamsRequest, GetEnvoyBootstrapParamsResponse};
use xds::{bootstrap::admin_access_log, proto::json_struct};

use super::tenancy;
use crate::net::grpc::admission::{Admission, to_status};

pub(super) async fn parameters(
    admission: &Admission,
    server: &Server,
    caller: &Caller,
    request: GetEnvoyBootstrapParamsRequest,
) -> Result<GetEnvoyBootstrapParamsResponse, Status> {
    let known = admission.identify(caller).await.ok();
    let tenancy = tenancy::parse(server, known.as_deref(), &request.partition, &request.namespace)?;
    let GetEnvoyBootstrapParamsRequest { node_id, node_name, service_id, proxy_id, .. } = &request;
    let wanted_node = if node_id.is_empty() { node_name.as_str() } else { node_id.as_str() };
    let wanted_id = if service_id.is_empty() { proxy_id.as_str() } else { service_id.as_str() };
    if wanted_node.is_empty() {
        return Err(Status::invalid_argument("Node ID or name required to lookup the service"));
    }
    let query = NodeServicesByNameOrId {
        scope: Scope::local(&tenancy.partition),
        namespace: tenancy.namespace.clone(),
        node: wanted_node.into(),
    };
    // Avoid a stale read, because the dataplane exits on any error, also on "not found". Read as
    // the agent, because the query would otherwise require `node:read` of the caller.
    let read = admission.cluster.query(&Caller::Agent, &query, ReadOptions::default()).await;
    let rows = read.map_err(to_status)?.result.into_value();
    // Identify the caller again, because the read may have waited for a revocation.
    let identity = admission.identify(caller).await?;
    // Require an exact match, because the query also accepts a prefix of a node ID.
    let rows = rows.filter(|(node, _)| {
        if node_id.is_empty() {
            node.node.matches(node_name)
        } else {
            node.id.eq_ignore_ascii_case(node_id)
        }
    });
    let found = rows.as_ref().and_then(|(node, services)| {
        Some((node, services.iter().find(|service| service.id.eq_ignore_ascii_case(wanted_id))?))
    });
    let scope = &query.scope;
    match found {
        Some((node, proxy))
            if identity.can_read_service(scope, &tenancy.namespace, &proxy.service) =>
        {
            describe(server, &tenancy, node, proxy)
        }
        // Respond "not found" only to a token that may read the node, because that response reveals
        // which services the node has.
        None if identity.can_read_node(scope, &NodeName::from(&query.node)) => {
            Err(Status::not_found(if rows.is_some() {
                "Service not found"
            } else {
                "node not found"
            }))
        }
        _ => Err(Status::permission_denied(format!(
            "{}: the token lacks permission 'service:read' on the proxy, or the proxy is not \
             registered",
            MissingPermission::Concealed(tenancy).message(identity.accessor()),
        ))),
    }
}

fn describe(
    server: &Server,
    tenancy: &Tenancy,
    node: &Node,
    registered: &NodeService,
) -> Result<GetEnvoyBootstrapParamsResponse, Status> {
    let merged = merge_central_config(&Reader::new(&server.store()), registered);
    let NodeService { kind, service, proxy, .. } = merged.as_ref().unwrap_or(registered);
    let is_sidecar = *kind == ServiceKind::ConnectProxy;
    let identity = if is_sidecar { &proxy.destination_service_name } else { service };
    let log = proxy.access_logs.enabled.then(|| admin_access_log(&proxy.access_logs, ""));
    let log = log.transpose().map_err(|error| Status::failed_precondition(error.to_string()))?;
    Ok(GetEnvoyBootstrapParamsResponse {
        service: identity.to_string(),
        identity: identity.to_string(),
        namespace: tenancy.namespace.to_string(),
        partition: tenancy.partition.to_string(),
        datacenter: server.options().datacenter.to_string(),
        config: Some(json_struct(&proxy.config)),
        node_name: node.node.to_string(),
        access_logs: log.iter().map(ToString::to_string).collect(),
    })
}
