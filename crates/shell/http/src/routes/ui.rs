//! `/v1/internal/ui/…`: catalog summaries for UIs. Lists include both local and imported data. With
//! `?peer=`, they include only the data imported from that peer.

use http::StatusCode;
use model::{NodeName, Scope, Tenancy};
use state::query::{self, CatalogRows, CatalogTables};

use super::ui_rows::{self, with_meta_headers};
use crate::{
    call::Call,
    error::HttpError,
    filter::fields::CHECK_SERVICE_NODE,
    response::reply::Reply,
    shape::{
        ui_node::{NODE_ROW, NodeRow, group_by_node},
        ui_overview::CatalogOverview,
        ui_service::{link_gateways, summarize_services},
    },
};

/// `/v1/internal/ui/services`. `?filter=` applies to instances, before they are summarized.
pub(super) async fn services(call: Call) -> Result<Reply, HttpError> {
    let tenancy = call.scope().tenancy_for_list()?;
    let gateways = query::AllGatewayServices { partition: tenancy.partition.clone() };
    let instances = ui_rows::catalog_query(&call, &tenancy, CatalogTables::Instances);
    let query = (instances, gateways);
    let call = &call;
    let (reply, meta) =
        ui_rows::read_and_serialize(call, query, "summaries", |(rows, gateways)| async move {
            let mut services =
                summarize_services(&call.apply_filter(rows.instances, CHECK_SERVICE_NODE).await?);
            link_gateways(&mut services, &gateways);
            call.serialize_json(&services)
        })
        .await?;
    with_meta_headers(call, reply, &meta).await
}

/// `/v1/internal/ui/nodes`: local nodes, then imported ones.
pub(super) async fn nodes(call: Call) -> Result<Reply, HttpError> {
    let query =
        ui_rows::catalog_query(&call, &call.scope().tenancy_for_list()?, CatalogTables::All);
    let call = &call;
    let (reply, meta) = ui_rows::read_and_serialize(call, query, "nodes", |rows| async move {
        let CatalogRows { nodes, instances, checks } = rows;
        call.serialize_json(
            &call.apply_filter(group_by_node(nodes, instances, checks), NODE_ROW).await?,
        )
    })
    .await?;
    with_meta_headers(call, reply, &meta).await
}

/// `/v1/internal/ui/node/NAME`: responds with an empty 404 for an unknown node.
pub(super) async fn node(call: Call) -> Result<Reply, HttpError> {
    let ((scope, namespace), node) = (
        call.scope().catalog_namespace_for_list()?,
        NodeName::from(call.required_suffix("Missing node name")?),
    );
    let query = (
        query::NodeServices {
            scope: scope.clone(),
            namespace: namespace.clone(),
            node: node.clone(),
        },
        query::NodeChecks { scope, namespace, node },
    );
    let ((found, checks), mut meta) = call.read(&query).await?.into_parts();
    // If the node is hidden, omit the `X-Consul-Results-Filtered-By-ACLs` header, because it would
    // reveal that the node exists.
    meta.filtered_by_acls &= found.is_some();
    let reply = match found {
        Some((node, services)) => call.json(&NodeRow::new(node, services, checks))?,
        None => Reply::from_status(StatusCode::NOT_FOUND),
    };
    with_meta_headers(&call, reply, &meta).await
}

/// `/v1/internal/ui/catalog-overview`: counts local nodes, services and checks, or with `?peer=`
/// those imported from that peer. Never blocks.
pub(super) async fn catalog_overview(call: Call) -> Result<Reply, HttpError> {
    let Tenancy { partition, namespace } = call.scope().tenancy_or_all_namespaces()?;
    let scope = Scope { partition, peer: call.peer().into() };
    let query = query::CatalogOverview { scope, namespace };
    let (CatalogRows { nodes, instances, checks }, meta) =
        call.read_non_blocking(&query).await?.into_parts();
    let overview = CatalogOverview::new(&nodes, &instances, &checks);
    call.with_peer_meta(call.json(&overview)?, &meta).await
}
